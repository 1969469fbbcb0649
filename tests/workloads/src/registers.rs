//! Clients that use each key of a map as a register. They read, and write and delete with or without a condition, and
//! record every operation.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coterie_proto::v1::maps_client::MapsClient;
use coterie_proto::v1::{self, Consistency};
use tonic::Status;
use tonic::transport::Channel;

use crate::call::{self, TIMEOUT, pace};
use crate::checkers::exactly_once::Repeated;
use crate::checkers::linearizability::{Call, OperationOutcome, WriteCondition};
use crate::context::{Actor, ClientContext};
use crate::rng::SeededRng;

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
/// The maximum number of consecutive attempts of a request, all with the same request ID.
const ATTEMPTS_MAX: u64 = 3;
/// The gRPC error message when the connection is refused.
const NOT_CONNECTED: &str = "tcp connect error";
/// The sidecar's error message for a request ID from a clock that is ahead.
const CLOCK_AHEAD: &str = "ahead of the partition's time";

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
    /// The client ID, by which the cluster deduplicates its writes (D11).
    id: u128,
    /// The last request ID. IDs rise even if the clock steps back.
    last_request_id: u128,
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
    client: u128,
    request: u128,
    /// The operation's index in the history.
    number: usize,
}

/// The result of several attempts.
enum RetryResult {
    Answer(OperationOutcome),
    NotApplied,
    Unknown,
}

/// The result of one attempt.
enum AttemptResult {
    Answered(OperationOutcome),
    /// The operation was certainly not applied.
    NotApplied(String),
    /// The operation may have been applied, or may still be.
    Unknown(String),
}

impl Client {
    fn new(context: &ClientContext, name: &str) -> Self {
        let actor = context.client(name);
        Self {
            id: client_id(&actor.rng),
            actor,
            maps: MapsClient::new(context.channel()),
            timeout: TIMEOUT,
            last_request_id: 0,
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
            pace(self.actor.rng.millis(20, 80)).await;
            if self.actor.observations().is_stopping {
                return;
            }
            let (key, call) = (self.key(), Call::Read);
            let number = self.actor.context.history.record_call(&self.actor.name, &key, call);
            let operation = IdentifiedOperation { key, call, client: self.id, request: self.next_request_id(), number };
            match self.attempt(&operation, Consistency::Leased).await {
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
            RetryResult::Answer(outcome) => self.actor.context.history.record_outcome(operation.number, outcome),
            // `NotApplied` covers only these attempts. An earlier one may have been applied.
            RetryResult::NotApplied | RetryResult::Unknown => self.unknown_write = Some(operation),
        }
    }

    /// Resends a completed write. If it gets a response, the outcome must be the same (D11).
    async fn repeat(&mut self) {
        let Some((operation, outcome)) = self.completed_write.take() else { return };
        let IdentifiedOperation { key, call, .. } = &operation;
        if let RetryResult::Answer(again) = self.attempt_with_retries(&operation).await {
            self.actor.note(&format!("{key} {call:?} REPEATED {again:?}"));
            let (client, key) = (self.actor.name.clone(), key.clone());
            self.actor.observations().repeated.push(Repeated { client, key, call: *call, first: outcome, again });
        }
    }

    /// Performs and records one operation. Returns its outcome, if that is known.
    async fn operate(&mut self, key: &str, call: Call) -> Option<OperationOutcome> {
        let number = self.actor.context.history.record_call(&self.actor.name, key, call);
        let operation =
            IdentifiedOperation { key: key.to_owned(), call, client: self.id, request: self.next_request_id(), number };
        let is_change = call != Call::Read;
        match self.attempt_with_retries(&operation).await {
            RetryResult::Answer(outcome) => {
                self.actor.context.history.record_outcome(number, outcome);
                if is_change {
                    self.completed_write = Some((operation, outcome));
                }
                Some(outcome)
            }
            RetryResult::NotApplied => {
                self.actor.context.history.record_not_applied(number);
                None
            }
            RetryResult::Unknown => {
                if is_change {
                    self.unknown_write = Some(operation);
                }
                None
            }
        }
    }

    /// Makes a random number of attempts, until one returns an outcome.
    async fn attempt_with_retries(&mut self, operation: &IdentifiedOperation) -> RetryResult {
        let mut result = RetryResult::NotApplied;
        for _ in 0..=self.actor.rng.below(ATTEMPTS_MAX) {
            // All simulated clocks run at the same rate, so both consistencies guarantee the same.
            let consistency = self.actor.rng.choose(&[Consistency::Linearizable, Consistency::Leased]);
            let why = match self.attempt(operation, consistency).await {
                AttemptResult::Answered(outcome) => return RetryResult::Answer(outcome),
                AttemptResult::NotApplied(why) => why,
                AttemptResult::Unknown(why) => {
                    result = RetryResult::Unknown;
                    why
                }
            };
            self.actor.note(&format!("{} {:?}: {why}", operation.key, operation.call));
            if why.contains(CLOCK_AHEAD) && issued_ms(self.last_request_id) > self.actor.context.clock.wall_ms() {
                // The request IDs stay ahead after the clock is corrected, so the client restarts with new IDs.
                self.id = client_id(&self.actor.rng);
                self.last_request_id = 0;
            }
            pace(self.actor.rng.millis(20, 300)).await;
        }
        result
    }

    async fn attempt(&mut self, operation: &IdentifiedOperation, consistency: Consistency) -> AttemptResult {
        let IdentifiedOperation { key, call, client, request: id, .. } = operation;
        let (map, key, partition_group) = (MAP.to_owned(), key.clone(), String::new());
        let ids = [*client, *id];
        let request_fields = |condition| match condition {
            WriteCondition::Always => (0, false),
            WriteCondition::IfAbsent => (0, true),
            WriteCondition::IfRevision(revision) => (revision, false),
        };
        let mut maps = self.maps.clone();
        let timeout = self.timeout;
        let send = async {
            match *call {
                Call::Read => {
                    let consistency = consistency.into();
                    let message = v1::GetEntryRequest { map, partition_group, key, consistency };
                    let entry = maps.get(call::request(message, timeout)).await?.into_inner().entry;
                    let held = entry.map(|entry| (number(&entry.value), entry.revision));
                    Ok(OperationOutcome::Value(held))
                }
                Call::Write(value, condition) => {
                    let (if_revision, if_absent) = request_fields(condition);
                    let value = value.to_be_bytes().to_vec().into();
                    let message = v1::PutRequest {
                        map,
                        partition_group,
                        key,
                        value,
                        if_revision,
                        if_absent,
                        ..Default::default()
                    };
                    let v1::PutResponse { revision, previous_revision } =
                        maps.put(call::with_request_id(call::request(message, timeout), ids)).await?.into_inner();
                    Ok(OperationOutcome::Changed { revision, previous: previous_revision })
                }
                Call::Delete(condition) => {
                    let (if_revision, if_absent) = request_fields(condition);
                    let message =
                        v1::DeleteEntryRequest { map, partition_group, key, if_revision, if_absent, fence: None };
                    let deleted =
                        maps.delete(call::with_request_id(call::request(message, timeout), ids)).await?.into_inner();
                    Ok(OperationOutcome::Changed { revision: deleted.revision, previous: deleted.previous_revision })
                }
            }
        };
        match tokio::time::timeout(timeout + timeout / 2, send).await {
            Ok(Ok(outcome)) => AttemptResult::Answered(outcome),
            Ok(Err(status)) => classify_error(&status),
            Err(_) => AttemptResult::Unknown("no response".to_owned()),
        }
    }

    /// Returns a request ID that is larger than all earlier ones.
    fn next_request_id(&mut self) -> u128 {
        self.last_request_id = self.actor.rng.uuid_v7(self.actor.context.clock.wall_ms()).max(self.last_request_id + 1);
        self.last_request_id
    }
}

/// Returns a random client ID, never the nil UUID.
fn client_id(rng: &SeededRng) -> u128 {
    u128::from(rng.next_u64() | 1) << 64
}

/// Returns the timestamp of a request ID, by the client's clock.
fn issued_ms(request: u128) -> u64 {
    (request >> 80) as u64
}

fn classify_error(status: &Status) -> AttemptResult {
    let code = status.metadata().get("coterie-code").and_then(|code| code.to_str().ok());
    let why = format!("{} {}", code.unwrap_or("-"), status.message());
    match code {
        Some("revision_mismatch" | "entry_unknown") => AttemptResult::Answered(OperationOutcome::Rejected),
        // An error without a code comes from the transport. If the connection was refused, nothing was sent.
        None if status.message() == NOT_CONNECTED => AttemptResult::NotApplied(why),
        Some("unknown" | "expired") | None => AttemptResult::Unknown(why),
        Some(_) => AttemptResult::NotApplied(why),
    }
}

pub(crate) fn number(value: &[u8]) -> u64 {
    value.try_into().map(u64::from_be_bytes).expect("values are eight bytes")
}
