//! Commands of every kind, for seed inputs.

use coterie_core::command::{
    Addressee, AwaitMode, Command, Condition, DeadLetterSelection, EntryChange, Envelope, Expectation, Fence,
    FenceSource, GroupConfig, GroupOp, LockOp, MapOp, MissedPolicy, Presence, QueueOp, Recurrence, RegistryOp,
    ScheduleOp, ScheduleSpec, ScheduleStep, Settlement, ShardOp, Share, Submission, TaskTimes, Transaction,
};
use coterie_core::machine::{Applied, Machine};
use coterie_core::registry::{
    MemberKind, MemberRecord, PartitionGroupRecord, PartitionRecord, PrimitiveAddress, Protocol, ReplicationOptions,
};
use coterie_core::{
    ConsumerId, MemberId, NodeId, Primitive, PrimitiveKind, QueueId, RequestId, Revision, SessionId, TERM_BITS, TaskId,
    Term, Token,
};

/// The Unix time in the IDs of the requests. A machine rejects a request from too far in its future.
const SENT_MS: u64 = 1_000_000;

/// Returns a log of one partition that exercises the primitives, with two sessions. Most commands succeed. The first
/// has revision 1.
pub fn envelopes() -> Vec<Envelope> {
    let open = |number: u8| Command::OpenSession {
        member: format!("pod-{number}").as_str().into(),
        incarnation: 1,
        ttl_ms: 5_000,
    };
    let group = |op| Command::Group { name: "g".into(), op };
    let map = |op| Command::Map { name: "m".into(), op };
    let primitive = Primitive { kind: PrimitiveKind::Lock, name: "l".into() };
    let source = FenceSource { partition_group: "data".into(), primitive, task: None };
    let fenced = |op| Command::FencedMap { name: "m".into(), fence: Fence { source: source.clone(), token: 3 }, op };
    let lock = |op| Command::Lock { name: "l".into(), op };
    let join = |session| {
        let metadata = [("k".to_owned(), "v".to_owned())].into();
        let (session, zone, presence) = (SessionId(session), "z".to_owned(), Presence::Lease);
        group(GroupOp::Join { session, metadata, zone, presence, candidate: true })
    };
    let put = |key: &str, only| map(MapOp::Put { key: key.into(), value: vec![7; 20].into(), condition: only });
    let config = GroupConfig { release_timeout_ms: 7, max_members: 3 };
    let queue = |op| Command::Queue { id: QueueId { group: "g".into(), queue: "q".into() }, op };
    let submit = |awaits, to| {
        queue(QueueOp::Submit(Submission {
            to,
            value: vec![7; 9].into(),
            priority: 1,
            attempts_max: 1,
            awaits,
            times: TaskTimes { delay_ms: 0, retention_ms: 9, hold_ms: 0 },
            key: "".into(),
        }))
    };
    let settle =
        |task, how| queue(QueueOp::Settle { task: TaskId::from_revision(Revision(task)), attempt: 1, settlement: how });
    let commands = [
        open(1),
        open(2),
        group(GroupOp::Create { config: None }),
        join(1),
        join(2),
        group(GroupOp::Configure { config, if_config_revision: None, if_term: None }),
        group(GroupOp::SetMetadata { member: MemberId(4), metadata: [].into(), if_term: None }),
        group(GroupOp::Promote { member: MemberId(5), reason: "why".to_owned() }),
        group(GroupOp::SetCandidate { member: MemberId(5), candidate: false }),
        group(GroupOp::StepDown { if_term: None, reason: "requested".to_owned() }),
        group(GroupOp::Evict { member: MemberId(4), reason: "why".to_owned() }),
        put("key-1", Condition::Always),
        put("key-2", Condition::Absent),
        fenced(MapOp::Delete { key: "key-2".into(), condition: Condition::Always }),
        map(MapOp::Delete { key: "key-1".into(), condition: Condition::Always }),
        lock(LockOp::Acquire { session: SessionId(1), wait: true }),
        lock(LockOp::Acquire { session: SessionId(2), wait: true }),
        lock(LockOp::Release(Token(12))),
        group(GroupOp::Release(Term(1))),
        group(GroupOp::Leave(MemberId(4))),
        group(GroupOp::ReleaseTimedOut(Term(2))),
        map(MapOp::Drop),
        group(GroupOp::Delete),
        put("key-1", Condition::At(Revision(9))),
        join(2),
        put("key-3", Condition::Always),
        // From the 23rd on: a consumer and the outcomes of its tasks.
        queue(QueueOp::Consume { session: SessionId(2), member: None }),
        queue(QueueOp::Credit { consumer: ConsumerId(23), credit: 2 }),
        submit(AwaitMode::Completion, Addressee::Anyone),
        submit(AwaitMode::Reply, Addressee::Anyone),
        submit(AwaitMode::Nothing, Addressee::Anyone),
        settle(25, Settlement::Failed("no".to_owned())),
        settle(26, Settlement::Done(Some(vec![7; 3].into()))),
        settle(27, Settlement::Requeued),
        queue(QueueOp::Redrive(DeadLetterSelection::All)),
        queue(QueueOp::Purge(DeadLetterSelection::One(TaskId::from_revision(Revision(27))))),
        queue(QueueOp::Leave([ConsumerId(23)].into())),
        // From the 34th on: a member, its consumer, and tasks for it.
        join(2),
        queue(QueueOp::Consume { session: SessionId(2), member: Some(MemberId(34)) }),
        queue(QueueOp::Credit { consumer: ConsumerId(35), credit: 1 }),
        submit(AwaitMode::Completion, Addressee::Everyone),
        submit(AwaitMode::Completion, Addressee::Member(MemberId(34))),
        group(GroupOp::Leave(MemberId(34))),
        queue(QueueOp::AdvanceTime),
        Command::OpenSubsession { parent: SessionId(1), key: 1 },
        Command::CloseSession(SessionId(1)),
        Command::ExpireSessions(vec![SessionId(2)]),
        Command::RaiseVersion(1),
        Command::Recover(1),
        Command::RaiseTerms(1),
        Command::Succeed { known: 1, generation: coterie_core::generation::above(1, 0) },
    ];
    requests(commands.into_iter())
}

/// Returns a log that raises its partition to machine version 7, and uses shares, entries that end, transactions and
/// schedules. Every command succeeds at the Unix time 1,000,000 ms. The first has revision 1.
pub fn version_7_envelopes() -> Vec<Envelope> {
    let session = SessionId(2);
    let share = |permits, of| {
        let op = LockOp::AcquireShare { session, wait: true, share: Share { permits, of } };
        Command::Lock { name: "l".into(), op }
    };
    let transact = |transaction| MapOp::Transact(Box::new(transaction));
    let single = |key: &str, condition, change| Command::Map {
        name: "m".into(),
        op: transact(Transaction::single(key.into(), condition, change)),
    };
    let put = |ttl_ms, is_ephemeral| EntryChange::Put { value: "7".into(), ttl_ms, is_ephemeral };
    let add = |by| EntryChange::Add { by, min: -9, max: 9, ttl_ms: 500 };
    let several = Transaction {
        conditions: vec![
            ("key-1".into(), Expectation::Value("7".into())),
            ("key-2".into(), Expectation::Present),
            ("key-3".into(), Expectation::Revision(Condition::Absent)),
        ],
        changes: vec![
            ("key-1".into(), add(2)),
            ("key-2".into(), EntryChange::Delete),
            ("key-3".into(), put(0, true)),
            ("key-4".into(), put(900, true)),
        ],
        session: Some(session),
        is_single: false,
    };
    let primitive = Primitive { kind: PrimitiveKind::Lock, name: "l".into() };
    let fence = Fence { source: FenceSource { partition_group: "data".into(), primitive, task: None }, token: 3 };
    let queue = QueueId { group: "g".into(), queue: "q".into() };
    let schedule = |name: &str, op| Command::Schedule { queue: queue.clone(), name: name.into(), op };
    let set = |recurrence, missed| {
        let (value, times) = (vec![7; 9].into(), TaskTimes { delay_ms: 0, retention_ms: 0, hold_ms: 0 });
        let spec = ScheduleSpec {
            recurrence,
            missed,
            grace_ms: 9,
            value,
            priority: 1,
            attempts_max: 1,
            times,
            forbids_overlap: false,
        };
        ScheduleOp::Set(Box::new(spec))
    };
    let cron = Recurrence::Cron { expression: "30 2 * * MON".to_owned(), time_zone: "Europe/Berlin".to_owned() };
    let step = ScheduleStep { handled_ms: 2_000_000, submits: true, wake_ms: 2_001_000 };
    let commands = [
        Command::RaiseVersion(7),
        Command::OpenSession { member: "pod-1".into(), incarnation: 1, ttl_ms: 5_000 },
        Command::Group { name: "g".into(), op: GroupOp::Create { config: None } },
        // The 4th, whose revision the step names.
        schedule("often", set(Recurrence::Interval(1_000), MissedPolicy::One)),
        schedule("often", ScheduleOp::Advance { if_revision: Revision(4), step }),
        schedule("weekly", set(cron, MissedPolicy::None)),
        share(1, None),
        share(2, Some(3)),
        share(1, Some(3)),
        single("key-1", Condition::Absent, put(100, false)),
        single("key-1", Condition::Always, EntryChange::Touch { ttl_ms: 200 }),
        single("key-2", Condition::Always, add(-3)),
        Command::FencedMap { name: "m".into(), fence, op: transact(several) },
        Command::ExpireEntries,
        schedule("often", ScheduleOp::Delete),
        Command::CloseSession(session),
    ];
    requests(commands.into_iter())
}

/// Returns a log that ends amid a move of shards. The first command has revision 1, in generation 1.
pub fn shard_envelopes() -> Vec<Envelope> {
    let group = |op| Command::Group { name: "g".into(), op };
    let (session, metadata, zone) = (SessionId(2), [].into(), String::new());
    let join = group(GroupOp::JoinBrief { session, metadata, zone, presence: Presence::Stream, candidate: true });
    let (first, second) = (MemberId(3), MemberId(4));
    let take = |member, max| ShardOp::Take { member, count: 6, max, rebalance_delay_ms: Some(0) };
    let fence = Fence { source: FenceSource::of_shard("data".into(), &"g".into(), 1), token: 5 };
    let put = MapOp::Put { key: "key".into(), value: "7".into(), condition: Condition::Always };

    let commands = [
        Command::RaiseVersion(12),
        Command::OpenSession { member: "pod-1".into(), incarnation: 1, ttl_ms: 5_000 },
        join.clone(),
        join,
        group(GroupOp::Shards(take(first, None))),
        group(GroupOp::Shards(take(second, Some(2)))),
        group(GroupOp::Shards(ShardOp::Release { member: first, shards: vec![(5, Token(1 << TERM_BITS | 5))] })),
        group(GroupOp::Shards(ShardOp::Rebalance)),
        group(GroupOp::Evict { member: first, reason: "r".to_owned() }),
        Command::FencedMap { name: "m".into(), fence, op: put },
    ];
    requests(commands.into_iter())
}

/// Returns a log of the management group.
pub fn registry_commands() -> Vec<Envelope> {
    let member = |name: &str, kind, node| MemberRecord {
        name: name.into(),
        kind,
        address: format!("{name}:7301"),
        zone: String::new(),
        node: NodeId(node),
        start_counter: node,
        run: 1,
        machine_version: 1,
        version: "0.1.0".to_owned(),
        lost_data_dirs: Vec::new(),
        is_retired: false,
        is_dedicated: false,
    };
    let record = PartitionGroupRecord {
        name: "data".into(),
        protocol: Protocol::Raft,
        partitions: vec![PartitionRecord::new(vec![("a".into(), NodeId(1))]); 2],
        replicas: 1,
        is_asynchronous: false,
        extra_sets: Vec::new(),
        members: Vec::new(),
        min_in_sync: 1,
        generation: 0,
    };
    let used = PrimitiveAddress { partition_group: "data".into(), kind: "group".to_owned(), name: "g".to_owned() };
    let commands = [
        RegistryOp::RegisterMember(member("a", MemberKind::Persistent, 1)),
        RegistryOp::RegisterMember(member("e", MemberKind::Ephemeral, 0)),
        RegistryOp::CreatePartitionGroup(record),
        RegistryOp::RecordPrimitive {
            address: used.clone(),
            options: ReplicationOptions::default(),
            new_partitions: Vec::new(),
        },
        RegistryOp::ForgetPrimitive(used),
        RegistryOp::DeletePartitionGroup { name: "data".into(), force: false },
        RegistryOp::ForgetMember("e".into()),
    ];
    requests(commands.into_iter().map(Command::Registry))
}

/// Wraps the commands in envelopes, and gives every second one a request ID.
fn requests(commands: impl Iterator<Item = Command>) -> Vec<Envelope> {
    let request = |number: u128| RequestId { client: 7, request: (u128::from(SENT_MS) << 80) | (7 << 76) | number };
    (0..)
        .zip(commands)
        .map(|(number, command)| Envelope { request: (number % 2 == 1).then(|| request(number)), command })
        .collect()
}

/// Applies one of these envelopes at the time of its request, and after the last revision, since a recovery skips some.
///
/// # Panics
/// If the envelope raises the machine version beyond this release's.
pub fn apply_next(machine: &mut Machine, envelope: &Envelope) -> Applied {
    let next = Revision(machine.revision().0 + 1);
    machine.apply(next, SENT_MS, envelope).expect("the machine version is supported")
}
