//! Every bound of the core, with its reason.
//!
//! `tests/reference.rs` generates docs/reference/limits.md from this file: a `// ##` line is a heading, a doc comment
//! is a row, and its sentence `Exceeded: ...` is a column.

// ## Requests

/// The size of one gRPC or HTTP request. Coordination needs an order of magnitude less. Exceeded: `too_large`.
pub const REQUEST_BYTES_MAX: usize = 1024 * 1024;
/// The length of a name, a zone, a reason, a sequence's name or a task's key. It fits a URL, a label and a log line.
/// Exceeded: `invalid_argument`.
pub const NAME_BYTES_MAX: usize = 253;
/// The deadline of a request that states none.
pub const DEADLINE_MS_DEFAULT: u64 = 5_000;
/// The longest deadline. Exceeded: it is shortened.
pub const DEADLINE_MS_MAX: u64 = 60_000;
/// The items on one page of a listing. Exceeded: `invalid_argument`.
pub const PAGE_ENTRIES_MAX: u32 = 1_000;
/// The items on a page whose request states no limit.
pub const PAGE_ENTRIES_DEFAULT: u32 = 100;
/// The keys and values on one page. A page always has at least one item. Exceeded: the page ends with `more`.
pub const PAGE_BYTES_MAX: usize = 1024 * 1024;

// ## Groups

/// The groups of one partition that have members or settings. Exceeded: `limit_reached`.
pub const GROUPS_MAX: usize = 100_000;
/// The groups of one partition that have neither. They fit half of the default memory budget. Exceeded: the longest
/// empty one without a queue or a schedule is deleted.
pub const EMPTY_GROUPS_KEPT: usize = 150_000;
/// The recent terms that are kept for a group, the current one included. Exceeded: the oldest is forgotten.
pub const TERMS_KEPT: usize = 6;
/// The groups of one partition whose recent terms are kept. Exceeded: those of the group with the oldest election are
/// forgotten.
pub const TERM_HISTORIES_KEPT: usize = 10_000;
/// The members of a group that states no `max_members`. Exceeded: `limit_reached`.
pub const GROUP_MEMBERS_DEFAULT: u32 = 10_000;
/// The highest `max_members`: 10,000 pods with the surge of a rollout.
/// Exceeded: `invalid_argument`.
pub const GROUP_MEMBERS_MAX: u32 = 16_000;
/// One group member's metadata, keys and values together. It is in every snapshot and every listing. Exceeded:
/// `too_large`.
pub const METADATA_BYTES_MAX: usize = 16 * 1024;
/// The longest release timeout of a group. Exceeded: `invalid_argument`.
pub const RELEASE_TIMEOUT_MS_MAX: u64 = 3_600_000;

// ## Shards

/// The shards of one group. One event can report them all. Exceeded: `invalid_argument`.
pub const SHARDS_MAX: u32 = 4_096;
/// The shards of all groups of one partition. The end of one session may move them all. Exceeded: `limit_reached`.
pub const SHARDS_OF_PARTITION_MAX: u64 = 100_000;
/// The rebalance delay of a group that states none. A step of a rollout usually takes less.
pub const REBALANCE_DELAY_MS_DEFAULT: u64 = 30_000;
/// The longest rebalance delay. Exceeded: `invalid_argument`.
pub const REBALANCE_DELAY_MS_MAX: u64 = 3_600_000;
/// The backoff of a shard that its owner has given up for the first time. It doubles each time.
pub const SHARD_BACKOFF_MS_FIRST: u64 = 1_000;
/// The longest backoff of a failing shard. Its work resumes within this time once the cause is gone.
pub const SHARD_BACKOFF_MS_MAX: u64 = 30_000;
/// The shortest time without a failure after which a shard or a member counts as healthy again.
pub const SHARD_TRIAL_MS_MIN: u64 = 30_000;
/// For how long a member that has given up a shard gets none from other owners. It doubles with each failed trial.
pub const PROBATION_MS_FIRST: u64 = 60_000;
/// The longest probation of a member. Each trial interrupts one shard.
pub const PROBATION_MS_MAX: u64 = 900_000;
/// The tokens of shards that all maps of one partition remember. Exceeded: `limit_reached`.
pub const SHARD_FENCES_MAX: usize = 1_000_000;

// ## Maps

/// The length of a key. It fits a URL, and a page of keys fits a message. Exceeded: `invalid_argument`.
pub const KEY_BYTES_MAX: usize = 1_024;
/// The size of a map value, a task or a reply. No request can carry more. Exceeded: `too_large`.
pub const VALUE_BYTES_MAX: usize = REQUEST_BYTES_MAX;
/// The maps of one partition that have entries or fences. Exceeded: `limit_reached`.
pub const MAPS_MAX: usize = 100_000;
/// The entries of all maps of one partition. Their keys and indexes stay below a few hundred megabytes. Exceeded:
/// `limit_reached`.
pub const ENTRIES_MAX: usize = 1_000_000;
/// The keys and values of all maps of one partition. A whole snapshot stays below a gigabyte. Exceeded:
/// `limit_reached`.
pub const ENTRIES_BYTES_MAX: usize = 768 * 1024 * 1024;
/// The groups and locks that fence one map. A group counts once with all its shards. Exceeded: `limit_reached`.
pub const FENCES_OF_MAP_MAX: usize = 32;
/// The groups and locks from which a map leaves the tokens of new readers to its partition, as if it were dropped. The
/// rest of its fences are for writers.
pub const READ_FENCES_OF_MAP_MAX: usize = 16;
/// The fences of all maps of one partition. A group or lock counts once for all dropped maps. Exceeded: `limit_reached`.
pub const FENCES_MAX: usize = 100_000;
/// The time for which the token of a group or lock outlives its last dropped map at least. It is the longest lease.
pub const DROPPED_FENCE_KEPT_MS: u64 = SESSION_TTL_MS_MAX;
/// The tokens of dropped maps that a partition remembers beyond that time, one for each group, lock and shard. Exceeded:
/// the oldest of them are dropped.
pub const DROPPED_FENCES_KEPT: usize = 10_000;
/// The sequences and repeated tasks whose tokens guard all maps of a partition. They take about 4 MiB. Exceeded: the
/// oldest token guards only the entries that it wrote last.
pub const TASK_FENCES_KEPT: usize = 50_000;
/// The conditions of one transaction, and its changes. Other commands wait for it. Exceeded: `invalid_argument`.
pub const TRANSACTION_ITEMS_MAX: usize = 128;
/// The keys and values of one transaction. The largest put fits, with a condition. Exceeded: `too_large`.
pub const TRANSACTION_BYTES_MAX: usize = 1026 * 1024;
/// The shortest time to live of an entry. The leader looks for ended entries twice in this time. Exceeded:
/// `invalid_argument`.
pub const ENTRY_TTL_MS_MIN: u64 = 100;
/// The longest time to live of an entry. Exceeded: `invalid_argument`.
pub const ENTRY_TTL_MS_MAX: u64 = 366 * 24 * 3_600_000;
/// The ephemeral entries of one sidecar in a partition. One command deletes them all. Exceeded: `limit_reached`.
pub const EPHEMERAL_ENTRIES_MAX: usize = 10_000;
/// The entries, idempotency keys or fences that one command expires. Other commands wait for it. Exceeded: the rest follow.
pub const EXPIRIES_PER_COMMAND_MAX: usize = 4_096;
/// The unfinished listings of maps and reads of groups whose views one replica pins. Exceeded: an idle one loses its view,
/// and must start again if its map or group has changed.
pub const PINNED_VIEWS_MAX: usize = 256;
/// How long a listing may pause between two pages. Exceeded: it loses its view.
pub const PINNED_VIEW_IDLE_MS_MAX: u64 = 600_000;
/// The replaced and deleted entries that one member keeps for listings. They also stay within an eighth of its memory
/// limit. Exceeded: an idle listing loses its view.
pub const PINNED_VIEWS_BYTES_MAX: u64 = 1024 * 1024 * 1024;
/// The most time to live that a restart of members adds, besides their downtime. A partition whose entries have a time
/// to live writes to its log at least this often.
pub const ENTRY_TIME_LOST_MS_MAX: u64 = 1_000;

// ## Locks

/// The held locks of one partition. Free locks take no memory. Exceeded: `limit_reached`.
pub const LOCKS_MAX: usize = 100_000;
/// The waiters of one lock. A view of its queue stays small. Exceeded: a caller waits at its sidecar for a place.
pub const LOCK_WAITERS_MAX: usize = 1_000;
/// The shares of one lock, held or waiting. Exceeded: `limit_reached`.
pub const LOCK_SHARES_MAX: usize = 10_000;
/// The longest wait for a lock over the operations stream, so that an abandoned request does not stay forever. A single
/// call waits no longer than its deadline.
pub const LOCK_WAIT_MS_MAX: u64 = 366 * 24 * 3_600_000;

// ## Task queues

/// The task queues of one partition. A new queue evicts an unused one if it can. Exceeded: `limit_reached`.
pub const QUEUES_MAX: usize = 1_000;
/// The tasks of all queues of one partition, including dead letters. Exceeded: `limit_reached`.
pub const TASKS_MAX: usize = 1_000_000;
/// The values of the tasks of one partition. Exceeded: `limit_reached`.
pub const TASKS_BYTES_MAX: usize = 256 * 1024 * 1024;
/// The consumers of one queue, and the members that one broadcast task can address. Exceeded: `limit_reached`.
pub const CONSUMERS_MAX: usize = 1_000;
/// The tasks that one consumer holds at once. Their deliveries fit a watcher's queue. Exceeded: `invalid_argument`.
pub const CREDIT_MAX: u32 = 256;
/// The values that one consumer holds at once; the last task may exceed it. Their deliveries fit a watcher's queue.
/// Exceeded: deliveries wait.
pub const HELD_BYTES_MAX: usize = 2 * 1024 * 1024;
/// The longest delay, retention or hold time of a task. Exceeded: `invalid_argument`.
pub const TASK_TIME_MS_MAX: u64 = 366 * 24 * 60 * 60 * 1_000;
/// The shortest hold time. A shorter one would mostly pass in transit. Exceeded: `invalid_argument`.
pub const HOLD_MS_MIN: u64 = 1_000;
/// The tasks that one command delivers. Their events fit a watcher's queue. Exceeded: the rest follow.
pub const DELIVERIES_PER_COMMAND_MAX: usize = 512;
/// The task timers that one command fires, in addition to its deliveries. Exceeded: the rest follow.
pub const TIMERS_PER_COMMAND_MAX: usize = 256;
/// The dead letters that one command redrives or purges. Other commands wait for it. Exceeded: the rest follow.
pub const DEAD_LETTERS_PER_COMMAND_MAX: usize = 10_000;
/// The waiting tasks that one command cancels. Other commands wait for it. Exceeded: the rest follow.
pub const CANCELLATIONS_PER_COMMAND_MAX: usize = DEAD_LETTERS_PER_COMMAND_MAX;
/// The time for which an idempotency key outlives its task at least. It is the longest restart backoff of a container in
/// Kubernetes.
pub const KEY_KEPT_MS: u64 = 300_000;
/// The idempotency keys that one queue remembers beyond that time. Exceeded: the oldest of them are dropped.
pub const KEYS_KEPT: usize = 10_000;
/// The size of those keys. Exceeded: the oldest of them are dropped.
pub const KEYS_BYTES_MAX: usize = 1024 * 1024;
/// The size of the idempotency keys of one partition. Keys beyond their time make room first. Exceeded: `limit_reached`.
pub const KEYS_OF_PARTITION_BYTES_MAX: usize = 64 * 1024 * 1024;
/// The most partition time that is lost when all members restart, in addition to their downtime.
pub const TIME_LOST_MS_MAX: u64 = 60_000;

// ## Schedules

/// The schedules of all queues of one partition. Exceeded: `limit_reached`.
pub const SCHEDULES_MAX: usize = 1_000;
/// The payload of a schedule. All schedules of a partition fit the default memory budget. Exceeded: `too_large`.
pub const SCHEDULE_VALUE_BYTES_MAX: usize = 64 * 1024;
/// The shortest interval of a schedule. The leader looks for due times twice in this time. Exceeded: `invalid_argument`.
pub const INTERVAL_MS_MIN: u64 = 100;
/// The grace of a schedule that states none, unless its following due time comes earlier. A failover takes far less.
pub const GRACE_MS_DEFAULT: u64 = 60_000;
/// The longest grace of a schedule. Exceeded: `invalid_argument`.
pub const GRACE_MS_MAX: u64 = 3_600_000;
/// The pause of a schedule whose task did not fit its queue.
pub const SCHEDULE_RETRY_MS: u64 = 1_000;
/// The most that a member's wall clock may differ from the majority's. Exceeded: the member follows the majority, and is reported.
pub const CLOCK_SKEW_MS_MAX: u64 = 2_000;

// ## Task attempts

/// The attempts that a producer may allow for a task. Exceeded: `invalid_argument`.
pub const ATTEMPTS_MAX: u32 = 1_000;
/// The attempts of a task whose producer states none.
pub const ATTEMPTS_DEFAULT: u32 = 5;
/// The attempts of such a task in a sequence. They span an hour, because its dead letter halts the later tasks.
pub const SEQUENCE_ATTEMPTS_DEFAULT: u32 = 70;
/// The backoff after the first requeue without a delay. It doubles, so the default attempts span 3.75 s.
pub const REQUEUE_BACKOFF_MS_FIRST: u64 = 250;
/// The longest backoff. A task runs this soon after an outage ends.
pub const REQUEUE_BACKOFF_MS_MAX: u64 = 60_000;
/// The consecutive doubtful attempts after which a task is still delivered at once. An attempt is doubtful if its
/// consumer stopped and may not have begun it. Exceeded: the task is parked.
pub const DOUBTFUL_ATTEMPTS_MAX: u8 = 2;
/// The longest wait of a parked task for a new consumer. It is the first restart backoff of a container in Kubernetes.
pub const PARKED_MS: u64 = 10_000;
/// The consecutive times that a task is parked. It may be crashing consumers that are never idle. Exceeded: its
/// doubtful attempts count.
pub const PARKINGS_MAX: u8 = 20;
/// The consumer crashes after which a task is delivered alone. A single crash costs no parallelism.
pub const CRASHES_UNTIL_SUSPECT: u8 = 2;
/// The time for which such a task stays alone. It is short, because consumers that collect batches or run long tasks in
/// parallel wait meanwhile.
pub const ISOLATION_MS: u64 = 1_500;
/// The time for which it stays alone on its last attempt, when a crash that another task causes would make it a dead
/// letter.
pub const ISOLATION_LAST_MS: u64 = 30_000;
/// The hold times that a task waits behind an overdue one before it moves to a responsive consumer. Its own consumer
/// may only be slow.
pub const STRANDED_HOLDS_UNTIL_MOVED: u8 = 3;
/// The hold times before such a task is redelivered to a stalled consumer, which may have dropped it.
pub const STRANDED_HOLDS_UNTIL_REPEATED: u8 = 6;

// ## Task results

/// The largest reply that counts as small: a status or an ID, which many producers never read.
pub const SMALL_REPLY_BYTES_MAX: usize = 256;
/// The unread small results of one partition: 131,072 results without a reply. Producers that never read keep this
/// full, so three partitions of it must fit the default memory budget. Exceeded: the oldest are dropped.
pub const UNREAD_SMALL_BYTES_MAX: usize = 16 * 1024 * 1024;
/// The protected results (unread, and requested, awaited or large) of one partition above which submissions are rejected.
/// Those that are only large are dropped first. Exceeded: `limit_reached`.
pub const PROTECTED_SUBMIT_BYTES_MAX: usize = 64 * 1024 * 1024;
/// The protected results of one partition above which large replies are rejected. The difference is for tasks that are
/// already accepted. Exceeded: `limit_reached`.
pub const PROTECTED_BYTES_MAX: usize = 256 * 1024 * 1024;
/// The age at which a protected result may be evicted, so that a departed producer does not block its queue forever.
pub const UNREAD_KEPT_MS: u64 = 3_600_000;
/// The age at which a protected result is always dropped, so that it does not fill the memory budget forever.
pub const UNREAD_EXPIRES_MS: u64 = 24 * 3_600_000;
/// The results that one queue keeps after they were read, for producers that retry. Exceeded: the oldest are dropped.
pub const READ_RESULTS_KEPT: usize = 10_000;
/// The read results of one partition. Users cannot delete them, so they must fit the default memory budget. Exceeded:
/// the oldest are dropped.
pub const READ_RESULTS_BYTES_MAX: usize = 16 * 1024 * 1024;

// ## Sessions

/// The sessions of one partition. A sidecar that already has one may still open another after a restart. Exceeded:
/// `limit_reached`.
pub const SESSIONS_MAX: usize = 100_000;
/// The sessions of one sidecar in a partition. Those of earlier runs stay until they expire. Exceeded: `limit_reached`.
pub const SESSIONS_PER_MEMBER_MAX: usize = 16;
/// The SDK clients of one sidecar that have put ephemeral entries, and have not closed. Exceeded: `limit_reached`.
pub const SUBSESSIONS_MAX: usize = 1_000;
/// The shortest timeout of a session or lease. Exceeded: `invalid_argument`.
pub const SESSION_TTL_MS_MIN: u64 = 1_000;
/// The default session timeout.
pub const SESSION_TTL_MS_DEFAULT: u64 = 5_000;
/// The longest timeout of a session or lease. Exceeded: `invalid_argument`.
pub const SESSION_TTL_MS_MAX: u64 = 3_600_000;

// ## Retries

/// The results that a partition keeps for the retries of one client ID. Exceeded: an older retry is `expired`.
pub const RESULTS_PER_CLIENT_MAX: usize = 128;
/// The time for which a client's results are kept after its newest request, while the cluster runs.
/// Exceeded: an older retry is `expired`.
pub const RESULT_AGE_MS_MAX: u64 = 600_000;
/// The client IDs that a partition remembers for that time. Exceeded: the retries of the longest idle one are `expired`,
/// once it has been idle for the longest deadline.
pub const CLIENTS_MAX: usize = 10_000;
/// The client IDs that a partition remembers for the longest deadline: ten for each of 10,000 pods. Exceeded: the retries
/// of the longest idle one are `expired`.
pub const ACTIVE_CLIENTS_MAX: usize = 100_000;
/// The results of all client IDs of one partition. Exceeded: the retries of the longest idle one are `expired`.
pub const RESULTS_MAX: usize = 1_280_000;
/// The most that a request ID of your own may be ahead of the members' clocks. Exceeded: `invalid_argument`.
pub const CLIENT_CLOCK_AHEAD_MS_MAX: u64 = 300_000;

// ## Watches

/// The watches and join streams of one sidecar. Exceeded: `limit_reached`.
pub const WATCHES_MAX: usize = 10_000;
/// The events that a partition keeps for watches that resume. Exceeded: an older watch gets `resync`.
pub const EVENTS_KEPT: usize = 4_096;
/// The time for which a partition keeps those events at least. It keeps them at most twice as long.
pub const EVENT_AGE_MS: u64 = 300_000;
/// The newest events of a partition, which it keeps at any age. Exceeded: an older watch gets `resync`.
pub const AGED_EVENTS_KEPT: usize = 256;
/// The size of the events that a partition keeps. Map values may be large. Exceeded: an older watch gets `resync`.
pub const EVENTS_BYTES_MAX: usize = 16 * 1024 * 1024;
/// The entries under a prefix that are checked for changes when its watch is older than those events. If none has changed, it
/// resumes. Exceeded: it gets `resync`.
pub const RESUME_CHECKED_ENTRIES_MAX: usize = 10_000;
/// The maps of a partition whose removed keys that check knows. Exceeded: such a watch of another map may get `resync`.
pub const REMOVAL_MAPS_KEPT: usize = 64;
/// The removed keys of one map that the check tells apart. Exceeded: they are shortened, so a removal near a prefix causes
/// `resync`.
pub const REMOVAL_PREFIXES_KEPT: usize = 64;
/// The start of a removed key that the check compares. Exceeded: a removal near a longer prefix causes `resync`.
pub const REMOVAL_PREFIX_BYTES_MAX: usize = 64;
/// The size of the events that may wait for one watcher, such as those that occur while it reads its view. Each counts about
/// 200 bytes besides its keys and values. Exceeded: it gets `resync`.
pub const WATCHER_QUEUE_BYTES_MAX: usize = 16 * 1024 * 1024;
/// The size of the events that wait for all watchers of one sidecar. They also stay within a sixteenth of its memory limit.
/// Exceeded: those that are furthest behind get `resync`.
pub const BACKLOGS_BYTES_MAX: usize = 64 * 1024 * 1024;

// ## Traffic

/// The size of the large requests that one sidecar serves at once. Its answers, and the views that it passes on, have as
/// much again, and its deliveries twice as much. It also stays within a sixteenth of the memory limit. Exceeded: the call waits, or
/// is `overloaded`.
pub const TRAFFIC_BYTES_MAX: usize = 32 * 1024 * 1024;
/// The least size of each of those budgets, whatever the memory limit.
pub const TRAFFIC_BYTES_MIN: usize = 4 * 1024 * 1024;
/// The size of one answer that has no pages, such as a group that is read in one message. It also stays within an
/// eighth of the memory limit. Exceeded: `too_large`.
pub const ANSWER_BYTES_MAX: usize = 64 * 1024 * 1024;
/// The size of an answer that never waits for that budget. A larger one takes a second round trip while the budget is short.
pub const SMALL_ANSWER_BYTES: usize = 2 * 1024;

// ## Quotas

/// The empty groups, and the empty maps, that a partition may keep under the smallest memory quota. Exceeded: the longest
/// unused ones are deleted.
pub const QUOTA_UNUSED_NAMES_MIN: usize = 1_000;
/// The empty groups or maps that are deleted at once. Each time, client sidecars look their names up again.
pub const NAMES_PER_TRIM: usize = 500;
/// The read results, and the unread small ones, that a partition may keep under the smallest memory quota. Exceeded: the
/// oldest are dropped.
pub const QUOTA_RESULTS_BYTES_MIN: u64 = 256 * 1024;
/// The bookkeeping that a partition keeps beside its memory quota, for each sidecar that can write to it. A busy sidecar
/// has 16,384 remembered outcomes. Exceeded: the rest counts against the quota.
pub const QUOTA_ALLOWANCE_PER_SIDECAR_BYTES: u64 = 4 * 1024 * 1024;
/// That allowance for all sidecars together. The most outcomes that a partition remembers fit, at their usual size.
pub const QUOTA_ALLOWANCE_BYTES_MAX: u64 = 256 * 1024 * 1024;

// ## Cluster

/// The members of one cluster, except retired ones without replicas.
/// Exceeded: `limit_reached`.
pub const CLUSTER_MEMBERS_MAX: usize = 1_000;
/// The member names that a cluster has ever used. A retired member's record detects copies of its data directory.
/// Exceeded: `limit_reached`.
pub const MEMBER_RECORDS_MAX: usize = 10_000;
/// The client sidecars of one cluster. One that has crashed counts for ten session timeouts. Exceeded: `limit_reached`.
pub const CLIENT_SIDECARS_MAX: usize = 50_000;
/// The partition groups of one cluster. Exceeded: `limit_reached`.
pub const PARTITION_GROUPS_MAX: usize = 64;
/// The partition groups with rules or a quota, including those that are not created yet. Exceeded: `limit_reached`.
pub const TENANCIES_MAX: usize = 128;
/// The namespaces and ServiceAccounts that the rules of one partition group name. Exceeded: `invalid_argument`.
pub const CLIENT_RULES_MAX: usize = 256;
/// The namespaces that keep a former default, above which no further one gets a default. Exceeded: `limit_reached`.
pub const NAMESPACES_MAX: usize = 32_768;
/// How long a member follows its rules for client sidecars without news from the management group. Exceeded: `no_quorum`.
pub const RULES_AGE_MS_MAX: u64 = 30_000;
/// The partitions of one partition group. Each costs CPU on every replica. Exceeded: `invalid_argument`.
pub const PARTITIONS_MAX: u32 = 128;
/// The recorded primitives of one cluster: groups, maps, and in-memory locks that were created explicitly. Every member
/// holds the registry. Exceeded: `limit_reached`.
pub const PRIMITIVES_MAX: usize = 100_000;
/// The recorded primitives among which unused groups and maps keep their records. Exceeded: the oldest unused ones lose
/// their records, and stay usable.
pub const PRIMITIVES_KEPT: usize = 95_000;
/// The stems, such as `job-` for `job-17`, that a partition group in memory remembers of names that lost their records. A new
/// group or map with such a stem cannot choose its replication. Exceeded: no new one of that kind can.
pub const STEMS_MAX: usize = 1_000;
/// The replication settings that primitives of one partition group may use in addition to the group's own, so 8 in all.
/// Each adds as many partitions as the group has. Exceeded: `limit_reached`.
pub const EXTRA_PARTITION_SETS_MAX: usize = 7;
/// The lost data directories that are remembered for each member, so that none is mistaken for an empty one. Exceeded:
/// the oldest is dropped.
pub const LOST_DATA_DIRS_MAX: usize = 64;

const _: () = assert!(CLIENTS_MAX * RESULTS_PER_CLIENT_MAX <= RESULTS_MAX);
const _: () = assert!(KEY_BYTES_MAX < PAGE_BYTES_MAX);
const _: () = assert!(VALUE_BYTES_MAX + 2 * KEY_BYTES_MAX <= TRANSACTION_BYTES_MAX);
const _: () = assert!(HELD_BYTES_MAX + VALUE_BYTES_MAX < TRAFFIC_BYTES_MIN);
const _: () = assert!(ANSWER_BYTES_MAX == 2 * TRAFFIC_BYTES_MAX);
const _: () = assert!(METADATA_BYTES_MAX < REQUEST_BYTES_MAX);
const _: () = assert!(SESSION_TTL_MS_MIN <= SESSION_TTL_MS_DEFAULT && SESSION_TTL_MS_DEFAULT <= SESSION_TTL_MS_MAX);
