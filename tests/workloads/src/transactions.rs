//! Clients of counters and of transactions. One adds to a counter within bounds. The other moves amounts between a few
//! keys, and puts and deletes them under conditions. Both retry with the same request ID.

use std::collections::BTreeMap;
use std::sync::Arc;

use coterie_proto::v1;
use coterie_proto::v1::maps_client::MapsClient;
use tonic::Status;
use tonic::transport::Channel;

use crate::call::{TIMEOUT, request, text, with_request_id};
use crate::checkers::transactions::{Addition, Call, Change, KEYS, Numbers, Outcome, TransactionRecord};
use crate::context::{Actor, ClientContext};
use crate::retries::{self, AttemptResult, RequestIds};
use crate::rng::SeededRng;
use crate::watches::describe_change;

/// The name of the map.
pub const MAP: &str = "numbers";
/// The clients move to a new object at this interval, which limits the unknown outcomes that the checker faces.
const OBJECT_CHANGE_MS: u64 = 4_000;
/// The upper bound of every sum. It is low, so that many additions reach it.
const SUM_MAX: i64 = 6;

/// Draws a write from the numbers that the client last read.
type RandomWrite = fn(&SeededRng, &Numbers) -> Call;

/// Starts the clients for one sidecar.
pub fn start(context: &ClientContext) {
    let add: RandomWrite = |rng, _| Call::Add(addition(rng.choose(&[-3, -1, 1, 2, 3])));
    for (name, write) in [("counter", add), ("transfers", random_transaction)] {
        let (actor, maps) = (context.client(name), MapsClient::new(context.channel()));
        tokio::spawn(Client { ids: RequestIds::new(&actor.rng), actor, maps }.run(name, write));
    }
}

/// Returns the event that each acknowledged write must produce, by revision.
pub(crate) fn acknowledged<'a>(records: impl Iterator<Item = &'a TransactionRecord>) -> BTreeMap<u64, String> {
    let event = |record: &TransactionRecord| {
        let Some((_, Outcome::Applied { revision, numbers, missing })) = &record.response else { return None };
        let changed = record.call.changes().into_iter().zip(numbers).filter(|((index, _), _)| !missing.contains(index));
        let changes: Vec<_> =
            changed.map(|((index, _), number)| describe_change(&key(&record.object, index), *number)).collect();
        (!changes.is_empty()).then(|| (*revision, changes.join(", ")))
    };
    records.filter_map(event).collect()
}

fn key(object: &str, index: usize) -> String {
    format!("{object}/{index}")
}

fn addition(by: i64) -> Addition {
    Addition { by, min: 0, max: SUM_MAX }
}

fn random_transaction(rng: &SeededRng, seen: &Numbers) -> Call {
    let [first, second, third] = rng.choose(&[[0, 1, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]]);
    let (amount, put) = (rng.choose(&[1, 2]), || Change::Put(rng.choose(&[1, 2, 3, 4, 5])));
    let (compared, changes) = match rng.below(4) {
        0 => (vec![], vec![(first, Change::Add(addition(amount))), (second, Change::Add(addition(-amount)))]),
        1 => (vec![first, second], vec![(first, put()), (second, put())]),
        2 => (vec![first], vec![(first, Change::Delete), (second, put()), (third, Change::Add(addition(amount)))]),
        _ => (vec![third], vec![(first, put()), (second, Change::Delete)]),
    };
    Call::Transact { conditions: compared.into_iter().map(|key| (key, seen[key])).collect(), changes }
}

struct Client {
    actor: Arc<Actor>,
    maps: MapsClient<Channel>,
    ids: RequestIds,
}

impl Client {
    async fn run(mut self, name: &str, write: RandomWrite) {
        let mut seen = Numbers::default();
        // The last write, by its index in the history.
        let mut last = None;
        while !self.actor.observations().is_stopping {
            self.actor.rest(10, 200).await;
            let object = format!("{name}-{}", self.actor.now_ms() / OBJECT_CHANGE_MS);
            match (self.actor.rng.below(8), last) {
                (0, Some((number, ids))) => drop(self.send(number, ids).await),
                (1..4, _) => {
                    let (number, ids) = (self.record_call(object, Call::Read), self.ids.next(&self.actor));
                    match self.send(number, ids).await {
                        AttemptResult::Answered(Outcome::Read(numbers)) => seen = numbers,
                        // A read without a response constrains nothing.
                        _ => self.actor.observations().transactions[number] = None,
                    }
                }
                _ => {
                    let number = self.record_call(object, write(&self.actor.rng, &seen));
                    let ids = self.ids.next(&self.actor);
                    match self.send(number, ids).await {
                        AttemptResult::NotApplied(_) => self.actor.observations().transactions[number] = None,
                        AttemptResult::Answered(_) | AttemptResult::Unknown(_) => last = Some((number, ids)),
                    }
                }
            }
        }
    }

    /// Returns the operation's index in the history.
    fn record_call(&self, object: String, call: Call) -> usize {
        let (client, called) = (self.actor.name.clone(), self.actor.context.history.next());
        let records = &mut self.actor.observations().transactions;
        records.push(Some(TransactionRecord { client, object, call, called, response: None }));
        records.len() - 1
    }

    /// Sends a recorded operation, for the first time or again. All answers must be the same (D11).
    async fn send(&mut self, number: usize, ids: [u128; 2]) -> AttemptResult<Outcome> {
        let record = self.actor.observations().transactions[number].clone().expect("it may have been applied");
        let TransactionRecord { object, call, response, .. } = &record;
        let rejected = |code: &str| match code {
            "revision_mismatch" => Some(Outcome::Mismatch),
            "out_of_range" => Some(Outcome::OutOfRange),
            _ => None,
        };
        let what = format!("{object} {call:?}");
        let once = || retries::attempt(TIMEOUT, call_once(self.maps.clone(), object, call, ids), rejected);
        let result = self.ids.retry(&self.actor, &what, once).await;
        let AttemptResult::Answered(outcome) = &result else { return result };
        self.actor.note(&format!("{what} {outcome:?}"));
        let history = &self.actor.context.history;
        match response {
            Some((_, first)) if first == outcome => {}
            Some((_, first)) => {
                let violation = format!("{what} was retried and returned {outcome:?} instead of {first:?}");
                history.record_violation(&self.actor.name, violation);
            }
            None => {
                let response = Some((history.next(), outcome.clone()));
                history.observations().transactions[number] = Some(TransactionRecord { response, ..record });
            }
        }
        result
    }
}

async fn call_once(
    mut maps: MapsClient<Channel>,
    object: &str,
    call: &Call,
    ids: [u128; 2],
) -> Result<Outcome, Status> {
    let map = MAP.to_owned();
    match call {
        Call::Read => {
            let message = v1::ListEntriesRequest { map, prefix: format!("{object}/"), ..Default::default() };
            let entries = maps.list(request(message, TIMEOUT)).await?.into_inner().entries;
            let number = |index| {
                let entry = entries.iter().find(|entry| entry.key == key(object, index))?;
                Some(text(&entry.value).parse().expect("the clients write only numbers"))
            };
            Ok(Outcome::Read(std::array::from_fn::<_, KEYS, _>(number)))
        }
        &Call::Add(Addition { by, min, max }) => {
            let (key, by, min, max) = (key(object, 0), Some(by), Some(min), Some(max));
            let message = v1::AddRequest { map, key, by, min, max, ..Default::default() };
            let added = maps.add(with_request_id(request(message, TIMEOUT), ids)).await?.into_inner();
            Ok(Outcome::Applied { revision: added.revision, numbers: vec![Some(added.value)], missing: Vec::new() })
        }
        Call::Transact { conditions, changes } => {
            let message = v1::TransactRequest {
                map,
                conditions: conditions.iter().map(|(index, number)| condition(key(object, *index), *number)).collect(),
                changes: changes.iter().map(|(index, it)| change(key(object, *index), *it)).collect(),
                ..Default::default()
            };
            let applied = maps.transact(with_request_id(request(message, TIMEOUT), ids)).await?.into_inner();
            let (mut numbers, mut missing) = (Vec::new(), Vec::new());
            for ((index, change), result) in changes.iter().zip(applied.results) {
                numbers.push(match change {
                    Change::Put(number) => Some(*number),
                    Change::Add(_) => Some(result.sum),
                    Change::Delete => None,
                });
                missing.extend((*change == Change::Delete && result.previous_revision == 0).then_some(*index));
            }
            Ok(Outcome::Applied { revision: applied.revision, numbers, missing })
        }
    }
}

fn condition(key: String, number: Option<i64>) -> v1::EntryCondition {
    let if_text = number.map(|number| number.to_string());
    v1::EntryCondition { key, if_absent: number.is_none(), if_text, ..Default::default() }
}

fn change(key: String, change: Change) -> v1::EntryChange {
    let of_key = v1::EntryChange { key, ..Default::default() };
    match change {
        Change::Put(number) => v1::EntryChange { text: Some(number.to_string()), ..of_key },
        Change::Add(Addition { by, min, max }) => {
            v1::EntryChange { add: Some(by), min: Some(min), max: Some(max), ..of_key }
        }
        Change::Delete => v1::EntryChange { delete: true, ..of_key },
    }
}
