//! The table of all calls of the API, with their requests and the state that they need.
//!
//! A request is a list of `field=value`. A value may be one of these variables:
//!
//! | variable | value |
//! |---|---|
//! | `$name`, `$own` | the name that all calls of a load share; a name for this call alone |
//! | `$tag` | a consumer tag that all calls of a load share |
//! | `$key`, `$new_key` | one of the keys that fit the load's state; a key for this call alone |
//! | `$value`, `$payload`, `$metadata` | the load's size, as a value, a schedule's payload or a member's metadata |
//! | `$changes` | as many puts of that size as fit one transaction |
//! | `$shards`, `$page` | the load's number of shards, and its page size |
//! | one of [`RECORDED`] | a number from the responses of the steps; the calls take turns |

use Step::{Answer, Collect, Each, Fill, Later, Leave, Once, Repeat};

/// The fields of responses that later requests can use.
pub(crate) const RECORDED: [&str; 7] = ["id", "term", "token", "shard", "task", "attempt", "message"];

/// One step towards the state that a call needs. It names other calls of the table.
#[derive(Clone, Copy)]
pub(crate) enum Step {
    /// Writes every `$key`, in transactions.
    Fill,
    /// Makes the call once.
    Once(&'static str),
    /// Makes the call for each call of the load, as far as the state may grow.
    Each(&'static str),
    /// Like `Each`, but leaves the calls open.
    Leave(&'static str),
    /// Opens the stream, runs the steps, and records the events that follow.
    Collect(&'static str, &'static [Step]),
    /// Opens the first call's stream, and answers each of its events with the second call.
    Answer(&'static str, &'static str),
    /// Repeats the call until the burst ends.
    Repeat(&'static str),
    /// Like `Repeat`, after a pause in which the load opens its streams.
    Later(&'static str),
}

/// One way to use a method of the API.
pub(crate) struct Call {
    /// The field of `Operation.request`, if the method has one. A variant follows after a `/`.
    pub(crate) name: &'static str,
    /// The gRPC method, as `Service.Method`.
    pub(crate) method: &'static str,
    /// The `operationId` in the OpenAPI document. Empty: the call is not made over HTTP.
    pub(crate) route: &'static str,
    pub(crate) request: &'static str,
    pub(crate) steps: &'static [Step],
}

impl Call {
    /// Returns the call with this name.
    pub(crate) fn named(name: &str) -> &'static Self {
        CALLS.iter().find(|call| call.name == name).unwrap_or_else(|| panic!("the table has no call {name}"))
    }
}

const fn call(
    name: &'static str,
    method: &'static str,
    route: &'static str,
    request: &'static str,
    steps: &'static [Step],
) -> Call {
    Call { name, method, route, request, steps }
}

const MEMBERS: Step = Each("join_lease");
const OWNER: Step = Once("join_lease/owner");
const OWNED: Step = Once("self_shards");
const LOCKS: Step = Each("acquire");
const GROUP: Step = Once("create_group/shared");
const WAITING: &[Step] = &[GROUP, Each("submit")];
const HELD: &[Step] = &[GROUP, Collect("consume", &[Each("submit")])];
const DEAD: &[Step] = &[GROUP, Answer("consume", "fail"), Each("submit/once")];
const SCHEDULES: &[Step] = &[GROUP, Each("set_schedule")];

#[rustfmt::skip]
pub(crate) static CALLS: &[Call] = &[
    call("status", "ClusterInfo.Status", "getStatus", "", &[]),

    call("create_map", "Maps.Create", "createMap", "map=$own", &[]),
    call("put", "Maps.Put", "putEntry", "map=$name key=$key value=$value", &[]),
    call("put/new", "Maps.Put", "putEntry", "map=$name key=$new_key value=$value", &[]),
    call("put/expiring", "Maps.Put", "putEntry", "map=$name key=$new_key value=$value ttl_ms=1000", &[]),
    call("put/ephemeral", "Maps.Put", "putEntry", "map=$name key=$key value=$value ephemeral=true", &[]),
    call("put/spread", "Maps.Put", "putEntry", "map=$own key=a value=$value ttl_ms=1000", &[]),
    call("get", "Maps.Get", "getEntry", "map=$name key=$key", &[Fill]),
    call("get/stale", "Maps.Get", "getEntry", "map=$name key=$key consistency=stale", &[Fill]),
    call("get_fenced", "Maps.GetFenced", "getFenced", "map=$name key=$key fence.lock=$name fence.token=$token", &[Fill, Once("acquire/shared")]),
    call("delete", "Maps.Delete", "deleteEntry", "map=$name key=$key", &[Fill]),
    call("list", "Maps.List", "listEntries", "map=$name limit=$page", &[Fill, Repeat("transact")]),
    call("watch", "Maps.Watch", "watchMap", "map=$name", &[Fill, Repeat("transact")]),
    call("watch/empty", "Maps.Watch", "watchMap", "map=$name", &[Later("put")]),
    call("watch/spread", "Maps.Watch", "watchMap", "map=$own", &[Later("put/spread")]),
    call("watch/quiet", "Maps.Watch", "watchMap", "map=$name prefix=$own", &[Fill, Repeat("transact")]),
    call("drop_map", "Maps.Drop", "dropMap", "map=$name", &[Fill]),
    call("list_maps", "Maps.ListMaps", "listMaps", "limit=$page", &[Each("put/spread"), Fill]),
    call("touch", "Maps.Touch", "touchEntry", "map=$name key=$key ttl_ms=60000", &[Fill]),
    call("add", "Maps.Add", "addToEntry", "map=$name key=counter by=1", &[]),
    call("transact", "Maps.Transact", "transact", "map=$name changes=$changes", &[]),
    call("keep_ephemeral", "Maps.KeepEphemeral", "", "owner=$own", &[]),
    call("end_ephemeral", "Maps.EndEphemeral", "", "owner=$own", &[]),
    call("take_permits", "Maps.TakePermits", "takePermits", "map=$name key=rate permits=1 limit=100 period_ms=1000 wait_ms=2000", &[]),
    call("wait_for_number", "Maps.WaitForNumber", "waitForNumber", "map=$name key=counter min=10 wait_ms=10000", &[Repeat("add")]),

    call("create_lock", "Locks.Create", "createLock", "lock=$own", &[]),
    call("acquire", "Locks.Acquire", "acquireLock", "lock=$own ttl_ms=30000", &[]),
    call("acquire/shared", "Locks.Acquire", "acquireLock", "lock=$name ttl_ms=1000 wait_ms=2000", &[]),
    call("acquire/permit", "Locks.Acquire", "acquireLock", "lock=$name ttl_ms=5000 permits=1 of=10000", &[]),
    call("renew_lock", "Locks.Renew", "renewLock", "lock=$own token=$token", &[LOCKS]),
    call("release_lock", "Locks.Release", "releaseLock", "lock=$own token=$token", &[LOCKS]),
    call("get_lock", "Locks.Get", "getLock", "lock=$own", &[LOCKS]),
    call("list_locks", "Locks.ListLocks", "listLocks", "limit=$page", &[LOCKS]),

    call("create_group", "Groups.Create", "createGroup", "group=$own", &[]),
    call("create_group/shared", "Groups.Create", "createGroup", "group=$name", &[]),
    call("get_group", "Groups.Get", "getGroup", "group=$name", &[MEMBERS]),
    call("get_group/paged", "Groups.Get", "getGroup", "group=$name page=first", &[MEMBERS]),
    call("list_groups/paged", "Groups.List", "listGroups", "limit=$page paged=true", &[MEMBERS]),
    call("list_groups", "Groups.List", "listGroups", "limit=$page", &[MEMBERS]),
    call("configure_group", "Groups.Configure", "configureGroup", "group=$name config.max_members=16000", &[MEMBERS]),
    call("delete_group", "Groups.Delete", "deleteGroup", "group=$name", &[MEMBERS]),
    call("join_lease", "Groups.Join", "joinGroup", "group=$name metadata=$metadata ttl_ms=600000 brief=true", &[]),
    call("join_lease/whole", "Groups.Join", "joinGroup", "group=$name metadata=$metadata ttl_ms=600000", &[]),
    call("join_lease/owner", "Groups.Join", "joinGroup", "group=$name metadata=$metadata ttl_ms=600000 shards=$shards brief=true", &[]),
    call("join", "Groups.JoinStream", "joinGroupWithEventSource", "group=$name", &[MEMBERS, Repeat("set_metadata")]),
    call("join/owner", "Groups.JoinStream", "joinGroupWithEventSource", "group=$name shards=$shards", &[]),
    call("renew", "Groups.Renew", "renewMember", "group=$name member=$id", &[MEMBERS]),
    call("leave", "Groups.Leave", "leaveGroup", "group=$name member=$id", &[MEMBERS]),
    call("set_metadata", "Groups.SetMetadata", "setMetadata", "group=$name member=$id metadata=$metadata", &[MEMBERS]),
    call("step_down", "Groups.StepDown", "stepDown", "group=$name", &[MEMBERS]),
    call("release", "Groups.Release", "release", "group=$name term=$term", &[Once("join_lease"), Once("step_down")]),
    call("promote", "Groups.Promote", "promote", "group=$name member=$id", &[MEMBERS]),
    call("evict", "Groups.Evict", "evict", "group=$name member=$id", &[MEMBERS]),
    call("set_candidate", "Groups.SetCandidate", "setCandidate", "group=$name member=$id candidate=false", &[MEMBERS]),
    call("watch_group/paged", "Groups.Watch", "watchGroup", "group=$name paged=true", &[MEMBERS, Repeat("set_metadata")]),
    call("watch_group", "Groups.Watch", "watchGroup", "group=$name", &[MEMBERS, Repeat("set_metadata")]),
    call("self_state", "Groups.Self", "getSelf", "group=$name", &[MEMBERS]),
    call("wait_for_members", "Groups.WaitForMembers", "waitForMembers", "group=$name members=10 wait_ms=10000", &[GROUP, Repeat("join_lease")]),
    call("list_terms", "Groups.ListTerms", "listTerms", "group=$name", &[MEMBERS]),
    call("take_shards", "Groups.TakeShards", "takeShards", "group=$name member=$id shards=$shards", &[MEMBERS]),
    call("self_shards", "Groups.SelfShards", "getOwnedShards", "group=$name member=$id", &[OWNER]),
    call("release_shards", "Groups.ReleaseShards", "releaseShards", "group=$name member=$id shards.shard=$shard shards.token=$token", &[OWNER, OWNED]),
    call("fail_shard", "Groups.FailShard", "failShard", "group=$name member=$id shard=$shard token=$token error=careless", &[OWNER, OWNED]),
    call("get_shards", "Groups.GetShards", "getShards", "group=$name", &[Each("join_lease/owner")]),
    call("watch_shards", "Groups.WatchShards", "watchShards", "group=$name", &[Each("join_lease/owner"), Repeat("join_lease/owner")]),

    call("submit", "Tasks.Submit", "submitTask", "group=$name queue=q value=$value complete_when=accepted", &[GROUP]),
    call("submit/once", "Tasks.Submit", "submitTask", "group=$name queue=q value=$value complete_when=accepted max_attempts=1", &[GROUP]),
    call("submit/replied", "Tasks.Submit", "submitTask", "group=$name queue=q value=x complete_when=replied", &[GROUP, Answer("consume", "ack")]),
    call("submit/detached", "Tasks.Submit", "submitTask", "group=$name queue=q value=x complete_when=replied detached=true", &[GROUP]),
    call("submit_in_sequence", "Tasks.SubmitInSequence", "", "group=$name queue=q value=$value sequence=$key complete_when=accepted", &[GROUP]),
    call("wait_task", "Tasks.Wait", "waitTask", "group=$name queue=q task=$task", &[GROUP, Each("submit/detached"), Answer("consume", "ack")]),
    call("consume", "Tasks.Consume", "consumeTasks", "group=$name queue=q credit=256 tag=$tag", &[GROUP, Each("submit"), Repeat("submit")]),
    call("drain", "Tasks.Drain", "drainConsumers", "tag=$tag", HELD),
    call("start", "Tasks.Start", "startTask", "group=$name queue=q task=$task attempt=$attempt", HELD),
    call("heartbeat", "Tasks.Heartbeat", "heartbeat", "tag=$tag", HELD),
    call("ack", "Tasks.Ack", "ackTask", "group=$name queue=q task=$task attempt=$attempt reply=$value", HELD),
    call("fail", "Tasks.Fail", "failTask", "group=$name queue=q task=$task attempt=$attempt reason=careless", HELD),
    call("requeue", "Tasks.Requeue", "requeueTask", "group=$name queue=q task=$task attempt=$attempt", HELD),
    call("extend", "Tasks.Extend", "extendTask", "group=$name queue=q task=$task attempt=$attempt hold_ms=60000", HELD),
    call("get_queue", "Tasks.Get", "getQueue", "group=$name queue=q", WAITING),
    call("configure_queue", "Tasks.ConfigureQueue", "configureQueue", "group=$name queue=q halt_on_dead_letter=false", WAITING),
    call("list_queues", "Tasks.ListQueues", "listQueues", "limit=$page", WAITING),
    call("list_dead", "Tasks.ListDead", "listDead", "group=$name queue=q limit=$page", DEAD),
    call("redrive", "Tasks.Redrive", "redriveDead", "group=$name queue=q all=true", DEAD),
    call("purge", "Tasks.Purge", "purgeDead", "group=$name queue=q all=true", DEAD),
    call("list_waiting", "Tasks.ListWaiting", "listWaiting", "group=$name queue=q limit=$page", WAITING),
    call("cancel_task", "Tasks.CancelTask", "cancelTask", "group=$name queue=q task=$task", WAITING),
    call("purge_waiting", "Tasks.PurgeWaiting", "purgeWaiting", "group=$name queue=q", WAITING),
    call("set_schedule", "Tasks.SetSchedule", "setSchedule", "group=$name queue=q schedule=$own interval_ms=3600000 value=$payload", &[GROUP]),
    call("set_exclusive_schedule", "Tasks.SetExclusiveSchedule", "", "group=$name queue=q schedule=$own interval_ms=100 value=$payload forbid_overlap=true", &[GROUP]),
    call("delete_schedule", "Tasks.DeleteSchedule", "deleteSchedule", "group=$name queue=q schedule=$own", SCHEDULES),
    call("list_schedules", "Tasks.ListSchedules", "listSchedules", "group=$name queue=q limit=$page", SCHEDULES),

    call("send", "Messages.Send", "sendMessage", "group=$name member=$id connection=c value=x", &[OWNER, Answer("receive", "reply")]),
    call("send/large", "Messages.Send", "sendMessage", "group=$name member=$id connection=c value=$value", &[OWNER, Answer("receive", "reply")]),
    call("send_to_owner", "Messages.SendToOwner", "sendToOwner", "group=$name key=$new_key connection=c value=x", &[OWNER, Answer("receive", "reply")]),
    call("receive", "Messages.Receive", "receiveMessages", "group=$name member=$id connection=c", &[MEMBERS, Repeat("send/large")]),
    call("reply", "Messages.Reply", "replyMessage", "message=$message value=$value", &[OWNER, Collect("receive", &[Leave("send")])]),
];
