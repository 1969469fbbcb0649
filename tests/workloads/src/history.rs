//! The record of everything that clients observed in a run.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use crate::checkers::broadcasts::BroadcastTask;
use crate::checkers::exactly_once::Repeated;
use crate::checkers::fences::Fenced;
use crate::checkers::leaders::LeaderClaim;
use crate::checkers::lifetimes::Lifetimes;
use crate::checkers::linearizability::{Call, Operation, OperationOutcome};
use crate::checkers::locks::Hold;
use crate::checkers::messages::Messages;
use crate::checkers::removals::RemovableClaim;
use crate::checkers::schedules::Schedules;
use crate::checkers::sequences::Sequences;
use crate::checkers::sessions::Sessions;
use crate::checkers::shards::Shards;
use crate::checkers::tasks::Tasks;
use crate::checkers::transactions::TransactionRecord;
use crate::checkers::watches::RecordsByWatcher;
use crate::progress::{Activity, Progress};

/// The record of a run, shared by all clients and the test driver. It outlives crashes of the clients.
#[derive(Clone)]
pub struct History {
    observations: Arc<Mutex<Observations>>,
    now_ms: Arc<dyn Fn() -> u64 + Send + Sync>,
}

/// Everything that the clients observed.
#[derive(Default)]
pub struct Observations {
    /// One line for each event, in order.
    pub trace: String,
    /// The violations that were detected during the run.
    pub violations: Vec<String>,
    /// The operations on registers. `None` marks one that was certainly not applied.
    pub operations: Vec<Option<Operation>>,
    /// The number of acknowledged writes, by the member that the clients used.
    pub acknowledged_writes: BTreeMap<String, usize>,
    /// The writes that completed and were sent again.
    pub repeated: Vec<Repeated>,
    /// The additions, transactions and reads of numbers. `None` marks one that was certainly not applied.
    pub transactions: Vec<Option<TransactionRecord>>,
    /// The entries that end.
    pub lifetimes: Lifetimes,
    /// The tasks of schedules.
    pub schedules: Schedules,
    /// The grants of locks and of their shares.
    pub holds: Vec<Hold>,
    /// The periods in which group members could act as the leader.
    pub claims: Vec<LeaderClaim>,
    /// The writes with a fence.
    pub fenced: Vec<Fenced>,
    /// The session states that members and watchers observed.
    pub sessions: Sessions,
    /// The claims that wait for their forced removal, by sequence number.
    pub removable: BTreeMap<u64, RemovableClaim>,
    /// The activities since the test driver last cleared them.
    pub progress: Progress,
    /// The tasks.
    pub tasks: Tasks,
    /// The tasks in sequences.
    pub sequences: Sequences,
    /// The shards and their owners.
    pub shards: Shards,
    /// The messages.
    pub messages: Messages,
    /// The tasks for everyone, by value.
    pub broadcasts: BTreeMap<String, BroadcastTask>,
    /// The number of writes in flight that start something for which the end of the run must wait.
    pub submitting: usize,
    /// The records of the watchers, by primitive.
    pub watch_records: BTreeMap<String, RecordsByWatcher>,
    /// The last event ID of each watcher.
    pub last_event_ids: BTreeMap<String, String>,
    /// The keys whose final read has not completed.
    pub unread_keys: BTreeSet<String>,
    /// What the clients add to the pause between their actions. It is zero unless writers measure the cluster's latency.
    pub backoff: Duration,
    /// Whether the clients must stop.
    pub is_stopping: bool,
    /// The last sequence number.
    number: u64,
}

/// A condition on the observations, given the names of the members.
pub type EndCondition = fn(&Observations, &[&str]) -> bool;

/// What a run awaits, in this order, between the stop of its clients and the check of its history.
pub const END_CONDITIONS: [(&str, EndCondition); 5] = [
    ("a final read of every key", |observed, _| observed.unread_keys.is_empty()),
    ("every task to finish", |observed, _| observed.are_tasks_done()),
    ("every entry to end", |observed, _| observed.lifetimes.have_ended()),
    ("the task of every due time", |observed, _| observed.schedules.is_drained()),
    ("watchers to catch up", Observations::have_watchers_caught_up),
];

impl Observations {
    /// Returns whether every accepted task has a result, and no submission is in flight.
    pub fn are_tasks_done(&self) -> bool {
        self.submitting == 0 && self.tasks.open().is_empty()
    }

    /// Returns whether the run stops, and every task of a sequence that can have its turn has had it.
    pub fn are_sequences_drained(&self) -> bool {
        self.is_stopping && self.submitting == 0 && self.sequences.open() == 0
    }

    /// Returns the operations that were or may have been applied.
    pub fn known_operations(&self) -> Vec<Operation> {
        self.operations.iter().flatten().cloned().collect()
    }
}

impl History {
    /// Creates an empty history. `now_ms` returns the milliseconds since the start of the run, for the trace.
    pub fn new(now_ms: impl Fn() -> u64 + Send + Sync + 'static) -> Self {
        Self { observations: Arc::default(), now_ms: Arc::new(now_ms) }
    }

    /// Adds a line to the trace.
    pub fn note(&self, source: &str, what: &str) {
        let now_ms = (self.now_ms)();
        writeln!(self.observations().trace, "{now_ms:>7} {source:<11} {what}")
            .expect("writing to a string cannot fail");
    }

    /// Records a violation.
    pub fn record_violation(&self, source: &str, violation: String) {
        self.note(source, &format!("VIOLATION {violation}"));
        self.observations().violations.push(violation);
    }

    /// Returns the next sequence number.
    pub fn next(&self) -> u64 {
        let mut observations = self.observations();
        observations.number += 1;
        observations.number
    }

    /// Records the call of a register operation. Returns the operation's index.
    pub fn record_call(&self, client: &str, key: &str, call: Call) -> usize {
        let called = self.next();
        self.note(client, &format!("{key} {call:?}"));
        let mut observations = self.observations();
        let (client, key) = (client.to_owned(), key.to_owned());
        observations.operations.push(Some(Operation { client, key, call, called, response: None }));
        observations.operations.len() - 1
    }

    /// Records the outcome of a register operation.
    pub fn record_outcome(&self, number: usize, outcome: OperationOutcome) {
        let at = self.next();
        let mut observations = self.observations();
        let operation = observations.operations[number].as_mut().expect("the client has an open call");
        operation.response = Some((at, outcome));
        let line = format!("{} {:?} {outcome:?}", operation.key, operation.call);
        let client = operation.client.clone();
        if matches!(outcome, OperationOutcome::Changed { .. }) {
            let member = client.split('.').next().unwrap_or_default().to_owned();
            *observations.acknowledged_writes.entry(member).or_default() += 1;
        }
        drop(observations);
        self.note(&client, &line);
    }

    /// Stops the clients, and requests a final read of every key that they used.
    pub fn stop_clients(&self) {
        let mut observations = self.observations();
        observations.is_stopping = true;
        observations.unread_keys =
            observations.operations.iter().flatten().map(|operation| operation.key.clone()).collect();
    }

    /// Returns whether the clients of each member have had `count` more writes acknowledged than in `before`.
    pub fn have_acknowledged_writes(&self, members: &[&str], count: usize, before: &BTreeMap<String, usize>) -> bool {
        let observations = self.observations();
        let of = |changed: &BTreeMap<String, usize>, member: &str| changed.get(member).copied().unwrap_or_default();
        members.iter().all(|member| of(&observations.acknowledged_writes, member) >= of(before, member) + count)
    }

    /// Returns whether an activity took place through a sidecar.
    pub fn has_progressed(&self, sidecar: &str, activity: Activity) -> bool {
        self.observations().progress.contains(&(sidecar.to_owned(), activity))
    }

    /// Records that an operation was certainly not applied.
    pub fn record_not_applied(&self, number: usize) {
        self.observations().operations[number] = None;
    }

    /// Locks and returns the observations.
    pub fn observations(&self) -> MutexGuard<'_, Observations> {
        self.observations.lock().expect("no panic while the lock is held")
    }
}
