//! Clients that use each key of a map as a register. They read, and write and delete with or without a condition, and
//! record every operation.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coterie_proto::v1::maps_client::MapsClient;
use coterie_proto::v1::{self, Consistency};
use tonic::transport::Channel;

use crate::call::{self, TIMEOUT, pace};
use crate::checkers::exactly_once::Repeated;
use crate::checkers::linearizability::{Call, OperationOutcome, WriteCondition};
use crate::context::{Actor, ClientContext};
use crate::retries::{self, AttemptResult, RequestIds};

/// The name of the map.
pub const MAP: &str = "registers";
/// The number of writing clients for each sidecar.
const CLIENTS: usize = 2;
/// The number of keys in use at a time.
const KEYS: u64 = 3;
/// The clients move to new keys at this interval, which limits the unknown outcomes that the checker faces for each
/// key.
const KEYS_CHANGE_MS: u64 = 4_000;
/// The timeout of the client that makes only leased reads, which the leader serves locally.
const READER_TIMEOUT: Duration = Duration::from_millis(60);

/// Starts the register clients for one sidecar, including the one for the final reads.
pub fn start(context: &ClientContext) {
    for number in 1..=CLIENTS {
        tokio::spawn(Client::new(context, &number.to_string()).run());
    }
    tokio::spawn(Client { timeout: READER_TIMEOUT, ..Client::new(context, "reader") }.read_often());
    tokio::spawn(Client::new(context, "end").read_final_values());
}

struct Client {
    actor: Arc<Actor>,
    maps: MapsClient<Channel>,
    /// The timeout of a request.
    timeout: Duration,
    ids: RequestIds,
    /// The last revision seen of each key, for use in conditions.
    revisions: BTreeMap<String, u64>,
    /// A write whose outcome is still unknown.
    unknown_write: Option<IdentifiedOperation>,
    /// A completed write and its outcome.
    completed_write: Option<(IdentifiedOperation, OperationOutcome)>,
}

/// An operation with its IDs. Every retry sends the same values.
#[derive(Clone)]
struct IdentifiedOperation {
    key: String,
    call: Call,
    ids: [u128; 2],
    /// The operation's index in the history.
    number: usize,
}

impl Client {
    fn new(context: &ClientContext, name: &str) -> Self {
        let actor = context.client(name);
        Self {
            ids: RequestIds::new(&actor.rng),
            actor,
            maps: MapsClient::new(context.channel()),
            timeout: TIMEOUT,
            revisions: BTreeMap::new(),
            unknown_write: None,
            completed_write: None,
        }
    }

    /// Performs the final reads, until this client or that of another sidecar has read every key.
    async fn read_final_values(mut self) {
        loop {
            pace(self.actor.rng.millis(5, 20)).await;
            let unread: Vec<String> = self.actor.observations().unread_keys.iter().cloned().collect();
            if unread.is_empty() {
                continue;
            }
            let key = self.actor.rng.choose(&unread);
            if self.operate(&key, Call::Read).await.is_some() {
                self.actor.observations().unread_keys.remove(&key);
            }
        }
    }

    /// Makes frequent leased reads with a short timeout, because a deposed leader keeps its lease only for a fraction
    /// of a second.
    async fn read_often(mut self) {
        loop {
            self.actor.rest(20, 80).await;
            if self.actor.observations().is_stopping {
                return;
            }
            let (key, call) = (self.key(), Call::Read);
            let number = self.actor.context.history.record_call(&self.actor.name, &key, call);
            let operation = IdentifiedOperation { key, call, ids: self.ids.next(&self.actor), number };
            match attempt(self.maps.clone(), self.timeout, &operation, Consistency::Leased).await {
                AttemptResult::Answered(outcome) => self.actor.context.history.record_outcome(number, outcome),
                // A read without a response constrains nothing.
                AttemptResult::NotApplied(_) | AttemptResult::Unknown(_) => {
                    self.actor.context.history.record_not_applied(number)
                }
            }
        }
    }

    /// Returns one of the keys in use.
    fn key(&self) -> String {
        format!("{}-{}", self.actor.now_ms() / KEYS_CHANGE_MS, self.actor.rng.below(KEYS))
    }

    async fn run(mut self) {
        loop {
            // These clients do not back off, because their writes show a test that the cluster works.
            pace(self.actor.rng.millis(1, 60)).await;
            if self.actor.observations().is_stopping {
                return;
            }
            match self.actor.rng.below(8) {
                0 if self.unknown_write.is_some() => self.retry_unknown().await,
                1 if self.completed_write.is_some() => self.repeat().await,
                _ => self.random_operation().await,
            }
        }
    }

    /// Performs a new random operation.
    async fn random_operation(&mut self) {
        let key = self.key();
        let condition = match (self.actor.rng.below(4), self.revisions.get(&key)) {
            (0, _) => WriteCondition::IfAbsent,
            (1 | 2, Some(revision)) => WriteCondition::IfRevision(*revision),
            _ => WriteCondition::Always,
        };
        let call = match self.actor.rng.below(10) {
            0..4 => Call::Read,
            4..9 => Call::Write(self.actor.context.history.next(), condition),
            _ => Call::Delete(if condition == WriteCondition::IfAbsent { WriteCondition::Always } else { condition }),
        };
        match self.operate(&key, call).await {
            Some(OperationOutcome::Value(Some((_, revision)))) => drop(self.revisions.insert(key, revision)),
            // A deleted key has no revision, so the next condition on this revision must fail.
            Some(OperationOutcome::Changed { revision, .. }) => drop(self.revisions.insert(key, revision)),
            Some(OperationOutcome::Value(None)) => drop(self.revisions.remove(&key)),
            Some(OperationOutcome::Rejected) | None => {}
        }
    }

    /// Retries the write with the unknown outcome, after other requests have come in between.
    async fn retry_unknown(&mut self) {
        let Some(operation) = self.unknown_write.take() else { return };
        self.actor.note(&format!("{} {:?} AGAIN", operation.key, operation.call));
        match self.attempt_with_retries(&operation).await {
            AttemptResult::Answered(outcome) => self.actor.context.history.record_outcome(operation.number, outcome),
            // `NotApplied` covers only these attempts. An earlier one may have been applied.
            AttemptResult::NotApplied(_) | AttemptResult::Unknown(_) => self.unknown_write = Some(operation),
        }
    }

    /// Resends a completed write. If it gets a response, the outcome must be the same (D11).
    async fn repeat(&mut self) {
        let Some((operation, outcome)) = self.completed_write.take() else { return };
        let IdentifiedOperation { key, call, .. } = &operation;
        if let AttemptResult::Answered(again) = self.attempt_with_retries(&operation).await {
            self.actor.note(&format!("{key} {call:?} REPEATED {again:?}"));
            let (client, key) = (self.actor.name.clone(), key.clone());
            self.actor.observations().repeated.push(Repeated { client, key, call: *call, first: outcome, again });
        }
    }

    /// Performs and records one operation. Returns its outcome, if that is known.
    async fn operate(&mut self, key: &str, call: Call) -> Option<OperationOutcome> {
        let number = self.actor.context.history.record_call(&self.actor.name, key, call);
        let operation = IdentifiedOperation { key: key.to_owned(), call, ids: self.ids.next(&self.actor), number };
        let is_change = call != Call::Read;
        match self.attempt_with_retries(&operation).await {
            AttemptResult::Answered(outcome) => {
                self.actor.context.history.record_outcome(number, outcome);
                if is_change {
                    self.completed_write = Some((operation, outcome));
                }
                Some(outcome)
            }
            AttemptResult::NotApplied(_) => {
                self.actor.context.history.record_not_applied(number);
                None
            }
            AttemptResult::Unknown(_) => {
                if is_change {
                    self.unknown_write = Some(operation);
                }
                None
            }
        }
    }

    /// Makes a random number of attempts, until one returns an outcome.
    async fn attempt_with_retries(&mut self, operation: &IdentifiedOperation) -> AttemptResult<OperationOutcome> {
        // All simulated clocks run at the same rate, so both consistencies guarantee the same.
        let consistency = || self.actor.rng.choose(&[Consistency::Linearizable, Consistency::Leased]);
        let once = || attempt(self.maps.clone(), self.timeout, operation, consistency());
        self.ids.retry(&self.actor, &format!("{} {:?}", operation.key, operation.call), once).await
    }
}

async fn attempt(
    mut maps: MapsClient<Channel>,
    timeout: Duration,
    operation: &IdentifiedOperation,
    consistency: Consistency,
) -> AttemptResult<OperationOutcome> {
    let IdentifiedOperation { ref key, call, ids, .. } = *operation;
    let (map, key, partition_group) = (MAP.to_owned(), key.clone(), String::new());
    let request_fields = |condition| match condition {
        WriteCondition::Always => (None, false),
        WriteCondition::IfAbsent => (None, true),
        WriteCondition::IfRevision(revision) => (Some(revision), false),
    };
    let send = async {
        match call {
            Call::Read => {
                let consistency = consistency.into();
                let message = v1::GetEntryRequest { map, partition_group, key, consistency, fence: None };
                let entry = maps.get(call::request(message, timeout)).await?.into_inner().entry;
                let held = entry.map(|entry| (number(&entry.value), entry.revision));
                Ok(OperationOutcome::Value(held))
            }
            Call::Write(value, condition) => {
                let (if_revision, if_absent) = request_fields(condition);
                let value = value.to_be_bytes().to_vec().into();
                let message =
                    v1::PutRequest { map, partition_group, key, value, if_revision, if_absent, ..Default::default() };
                let v1::PutResponse { revision, previous_revision } =
                    maps.put(call::with_request_id(call::request(message, timeout), ids)).await?.into_inner();
                Ok(OperationOutcome::Changed { revision, previous: previous_revision })
            }
            Call::Delete(condition) => {
                let (if_revision, if_absent) = request_fields(condition);
                let message = v1::DeleteEntryRequest { map, partition_group, key, if_revision, if_absent, fence: None };
                let deleted =
                    maps.delete(call::with_request_id(call::request(message, timeout), ids)).await?.into_inner();
                Ok(OperationOutcome::Changed { revision: deleted.revision, previous: deleted.previous_revision })
            }
        }
    };
    let rejected =
        |code: &str| matches!(code, "revision_mismatch" | "entry_unknown").then_some(OperationOutcome::Rejected);
    retries::attempt(timeout, send, rejected).await
}

pub(crate) fn number(value: &[u8]) -> u64 {
    value.try_into().map(u64::from_be_bytes).expect("values are eight bytes")
}
