//! A partition with its leader's admission, and seeded applications that use it.

use std::collections::BTreeMap;

use bytes::Bytes;
use coterie_core::command::*;
use coterie_core::machine::Machine;
use coterie_core::quota::{Admission, Allowance, ChargedMemory, Retention};
use coterie_core::tenancy::Quota;
use coterie_core::version::MACHINE_VERSION;
use coterie_core::*;

pub(crate) const QUOTA_BYTES: u64 = 128 * 1024;
/// Far less than a real one, so that a few commands exceed it.
pub(crate) const ALLOWANCE: Allowance = Allowance { bytes: 32 * 1024 };
/// The commands between two measurements.
const IN_FLIGHT: u64 = 16;

pub(crate) struct Tenant {
    pub(crate) machine: Machine,
    /// `None` admits everything.
    admission: Option<Admission>,
    chance: u64,
    sent: u64,
    /// The client IDs that requests use in turn; 0 for requests without an ID.
    pub(crate) clients: u64,
    /// The length of new names, and the greatest length of values.
    pub(crate) text_bytes: usize,
    /// The name of the group, map, lock and queue that commands address.
    pub(crate) name: String,
    pub(crate) session: SessionId,
    // The newest of each that a reply or an event has named.
    pub(crate) member: MemberId,
    pub(crate) term: Term,
    pub(crate) token: Token,
    pub(crate) consumer: ConsumerId,
    pub(crate) task: TaskId,
    pub(crate) attempt: u32,
    pub(crate) shard: (u32, Token),
}

impl Tenant {
    pub(crate) fn new(seed: u64, text_bytes: usize) -> Self {
        Self::at_version(MACHINE_VERSION, seed, text_bytes)
    }

    pub(crate) fn at_version(version: u32, seed: u64, text_bytes: usize) -> Self {
        let mut tenant = Self {
            machine: Machine::new(0),
            admission: None,
            chance: seed,
            sent: 0,
            clients: 0,
            text_bytes,
            name: String::new(),
            session: SessionId(0),
            member: MemberId(0),
            term: Term(0),
            token: Token(0),
            consumer: ConsumerId(0),
            task: TaskId(0),
            attempt: 0,
            shard: (0, Token(0)),
        };
        tenant.send(Command::RaiseVersion(version));
        tenant.open_session();
        tenant.rename().group(GroupOp::Create { config: None });
        tenant
    }

    pub(crate) fn with_quota(self) -> Self {
        Self { admission: Some(self.measure()), ..self }
    }

    pub(crate) fn measure(&self) -> Admission {
        let used = ALLOWANCE.charge(self.machine.footprint());
        Admission { quota_bytes: QUOTA_BYTES, used, in_flight: ChargedMemory::default() }
    }

    /// Draws a number with Knuth's linear congruential generator.
    pub(crate) fn below(&mut self, end: usize) -> usize {
        self.chance = self.chance.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.chance >> 33) as usize % end
    }

    pub(crate) fn text(&mut self) -> String {
        format!("{:08x}", self.below(1 << 31)) + &"x".repeat(self.text_bytes - 8)
    }

    pub(crate) fn value(&mut self) -> Bytes {
        vec![b'v'; self.below(self.text_bytes)].into()
    }

    pub(crate) fn metadata(&mut self, pairs: usize) -> BTreeMap<String, String> {
        (0..pairs).map(|key| (key.to_string(), self.text())).collect()
    }

    pub(crate) fn rename(&mut self) -> &mut Self {
        self.name = self.text();
        self
    }

    pub(crate) fn now_ms(&self) -> u64 {
        1_000 + self.sent
    }

    pub(crate) fn envelope(&mut self, command: Command) -> Envelope {
        self.sent += 1;
        let request = u128::from(self.now_ms()) << 80;
        Envelope {
            request: self.sent.checked_rem(self.clients).map(|it| RequestId { client: it.into(), request }),
            command,
        }
    }

    /// Applies a command if it is admitted. Returns whether it has succeeded.
    pub(crate) fn send(&mut self, command: Command) -> bool {
        let envelope = self.envelope(command);
        if self.admission.is_some() && self.sent.is_multiple_of(IN_FLIGHT) {
            self.trim();
            self.admission = Some(self.measure());
        }

        if let Some(admission) = &mut self.admission {
            let Ok(added) = admission.admit(&envelope, &self.machine) else { return false };
            admission.in_flight = admission.in_flight + added;
        }
        self.apply(&envelope).is_ok()
    }

    /// Does the periodic work of the partition's leader.
    pub(crate) fn trim(&mut self) {
        let retention = Retention::under(&Quota { memory_bytes: Some(QUOTA_BYTES), ..Quota::default() }, 1);
        let Retention { unused_names, result_bytes } = retention.expect("there is a quota");
        let trim = self.machine.trim_due(unused_names, result_bytes).map(Command::Trim);
        for command in trim.into_iter().chain(self.machine.forgetting_due(ALLOWANCE.outcomes_bytes_max(QUOTA_BYTES))) {
            self.apply(&Envelope { request: None, command }).expect("trim");
        }
    }

    pub(crate) fn apply(&mut self, envelope: &Envelope) -> Outcome {
        // As on a replica, the state shares no allocation with the sender.
        let envelope = decode("command", &envelope.encode()).expect("decode");
        self.machine.set_time(self.now_ms());
        let applied =
            self.machine.apply(Revision(self.machine.revision().0 + 1), self.now_ms(), &envelope).expect("apply");

        match &applied.outcome {
            Ok(Reply::Session(session)) => self.session = *session,
            Ok(Reply::Joined(joined)) => self.member = joined.0,
            Ok(Reply::LockRequest(request)) => self.token = request.token,
            Ok(Reply::Consumer { consumer, .. }) => self.consumer = *consumer,
            _ => {}
        }
        for event in &applied.events {
            match &event.kind {
                EventKind::Group(GroupEvent::Term(term)) => self.term = *term,
                EventKind::Queue(event) => {
                    (self.task, self.attempt) =
                        event.delivery().map_or((self.task, self.attempt), |(it, _)| (it.task, it.attempt));
                }
                EventKind::Shards(event) => {
                    let granted = event.changes.iter().map(|it| &it.shard).find(|it| it.owner == Some(self.member));
                    self.shard = granted.map_or(self.shard, |it| (it.shard, it.token));
                }
                _ => {}
            }
        }
        applied.outcome
    }

    pub(crate) fn open_session(&mut self) {
        let member = MemberName(self.text());
        assert!(self.send(Command::OpenSession { member, incarnation: 1, ttl_ms: 5_000 }));
    }

    pub(crate) fn queue_id(&self) -> QueueId {
        QueueId { group: self.name.as_str().into(), queue: self.name.as_str().into() }
    }

    pub(crate) fn group(&mut self, op: GroupOp) -> bool {
        self.send(Command::Group { name: self.name.as_str().into(), op })
    }

    pub(crate) fn shards(&mut self, op: ShardOp) -> bool {
        self.group(GroupOp::Shards(op))
    }

    pub(crate) fn map(&mut self, op: MapOp) -> bool {
        self.send(Command::Map { name: self.name.as_str().into(), op })
    }

    pub(crate) fn lock(&mut self, op: LockOp) -> bool {
        self.send(Command::Lock { name: self.name.as_str().into(), op })
    }

    pub(crate) fn queue(&mut self, op: QueueOp) -> bool {
        self.send(Command::Queue { id: self.queue_id(), op })
    }

    pub(crate) fn settle(&mut self, settlement: Settlement) -> bool {
        self.queue(QueueOp::Settle { task: self.task, attempt: self.attempt, settlement })
    }

    pub(crate) fn schedule(&mut self, op: ScheduleOp) -> bool {
        self.send(Command::Schedule { queue: self.queue_id(), name: "nightly".into(), op })
    }

    pub(crate) fn fenced(&self, token: u64, op: MapOp) -> Command {
        let source =
            FenceSource { partition_group: "shop".into(), primitive: (&LockName::from("import")).into(), task: None };
        Command::FencedMap { name: self.name.as_str().into(), fence: Fence { source, token }, op }
    }

    pub(crate) fn put(&mut self) -> MapOp {
        MapOp::Put { key: self.text().into(), value: self.value(), condition: Condition::Always }
    }

    pub(crate) fn transaction(&mut self, changes: usize, change: &EntryChange) -> MapOp {
        let changes = (0..changes).map(|_| (self.text().into(), change.clone())).collect();
        MapOp::Transact(Box::new(Transaction {
            conditions: Vec::new(),
            changes,
            session: Some(self.session),
            is_single: false,
        }))
    }

    pub(crate) fn join(&mut self, pairs: usize) -> GroupOp {
        let (session, metadata, zone) = (self.session, self.metadata(pairs), "zone-a".to_owned());
        GroupOp::JoinBrief { session, metadata, zone, presence: Presence::Stream, candidate: true }
    }

    pub(crate) fn submission(&mut self) -> Submission {
        let (to, awaits, times) = (Addressee::Anyone, AwaitMode::Nothing, TaskTimes::default());
        Submission { to, value: self.value(), priority: 0, attempts_max: 5, awaits, times, key: "".into() }
    }

    pub(crate) fn spec(&mut self) -> Box<ScheduleSpec> {
        Box::new(ScheduleSpec {
            recurrence: Recurrence::Interval(1_000),
            missed: MissedPolicy::One,
            grace_ms: 0,
            value: self.value().repeat(20).into(),
            priority: 0,
            attempts_max: 5,
            times: TaskTimes::default(),
            forbids_overlap: false,
        })
    }

    pub(crate) fn due_step(&self) -> ScheduleOp {
        let due = self.machine.schedules_due(u64::MAX).find(|((queue, _), _)| queue.group.as_str() == self.name);
        let step = ScheduleStep { handled_ms: self.now_ms() + 1, submits: true, wake_ms: 0 };
        ScheduleOp::Advance { if_revision: due.map_or(Revision(0), |(_, it)| it.revision), step }
    }
}

/// Sends an operation that is made from the tenant: `send!(tenant.map(tenant.put()))`.
macro_rules! send {
    ($tenant:ident.$method:ident($op:expr)) => {{
        let op = $op;
        $tenant.$method(op)
    }};
}
pub(crate) use send;
