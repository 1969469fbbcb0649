//! Watchers of the maps and the groups. Each resumes after its last event, even after its machine was down, like an
//! application that stores the event ID.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;

use coterie_proto::v1;
use coterie_proto::v1::group_event;
use coterie_proto::v1::groups_client::GroupsClient;
use coterie_proto::v1::map_event::Kind;
use coterie_proto::v1::maps_client::MapsClient;
use tokio::time::{Instant, timeout_at};

use crate::call::{TIMEOUT, request, text};
use crate::checkers::linearizability::{Call, Operation, OperationOutcome};
use crate::checkers::watches::{WatchRecord, parse_event_id};
use crate::context::{Actor, ClientContext};
use crate::groups::{self, GROUPS};
use crate::history::Observations;
use crate::registers::MAP;
use crate::transactions;

/// Starts the watchers for one sidecar.
pub fn start(context: &ClientContext) {
    for primitive in [MAP, transactions::MAP].into_iter().chain(GROUPS) {
        let actor = context.client(&client_name(primitive));
        tokio::spawn(Watcher { primitive, actor }.run());
    }
}

/// Formats a change of an entry for the history.
pub(crate) fn describe_change(key: &str, value: Option<impl Display>) -> String {
    value.map_or_else(|| format!("deleted {key}"), |value| format!("{key}={value}"))
}

/// Returns the name of a member's watcher of a primitive.
fn name(member: &str, primitive: &str) -> String {
    format!("{member}.{}", client_name(primitive))
}

fn client_name(primitive: &str) -> String {
    format!("watch-{primitive}")
}

impl Observations {
    /// Returns whether the register watchers of these members have received the last acknowledged write, and so all
    /// earlier ones.
    pub fn have_watchers_caught_up(&self, members: &[&str]) -> bool {
        let acknowledged = acknowledged(self.operations.iter().flatten());
        let last = acknowledged.last_key_value().map_or(0, |(revision, _)| *revision);
        members.iter().all(|member| {
            let position = self.last_event_ids.get(&name(member, MAP)).and_then(|id| parse_event_id(id));
            position.is_some_and(|(revision, _)| revision >= last)
        })
    }
}

/// Returns the event that each acknowledged write must produce, by revision.
pub(crate) fn acknowledged<'a>(operations: impl IntoIterator<Item = &'a Operation>) -> BTreeMap<u64, String> {
    let change = |operation: &Operation| {
        let (_, OperationOutcome::Changed { revision, previous }) = operation.response? else { return None };
        let value = match operation.call {
            Call::Write(value, _) => Some(value),
            // Deleting an absent key produces no event.
            Call::Delete(_) if previous > 0 => None,
            Call::Delete(_) | Call::Read => return None,
        };
        Some((revision, describe_change(&operation.key, value)))
    };
    operations.into_iter().filter_map(change).collect()
}

struct Watcher {
    primitive: &'static str,
    actor: Arc<Actor>,
}

impl Watcher {
    async fn run(mut self) {
        loop {
            self.actor.rest(5, 200).await;
            let end = Instant::now() + self.actor.rng.millis(100, 5_000);
            if GROUPS.contains(&self.primitive) {
                self.watch_group(end).await;
            } else {
                self.watch_map(end).await;
            }
        }
    }

    /// Records the changes of one transaction as one event, which is how an application must see them.
    async fn watch_map(&mut self, end: Instant) {
        let message = v1::WatchMapRequest { map: self.primitive.to_owned(), after: self.after(), ..Default::default() };
        let mut maps = MapsClient::new(self.actor.context.channel());
        let call = maps.watch(request(message, TIMEOUT));
        let Some(mut stream) = self.actor.call("watch", TIMEOUT, call).await else { return };
        let mut changes = Vec::new();
        while let Ok(Ok(Some(v1::MapEvent { id, revision, kind: Some(kind), more, .. }))) =
            timeout_at(end, stream.message()).await
        {
            changes.push(match kind {
                Kind::Snapshot(entries) | Kind::Resync(entries) if entries.last => {
                    self.record(id, WatchRecord::Snapshot(revision));
                    continue;
                }
                Kind::Put(entry) if self.primitive == MAP => {
                    describe_change(&entry.key, entry.value.as_ref().try_into().map(u64::from_be_bytes).ok())
                }
                Kind::Put(entry) => describe_change(&entry.key, Some(text(&entry.value))),
                Kind::Deleted(key) => describe_change(&key, None::<u64>),
                Kind::Dropped(_) => "dropped".to_owned(),
                Kind::Snapshot(_) | Kind::Resync(_) | Kind::Connection(_) => continue,
            });
            if !more {
                self.event(id, std::mem::take(&mut changes).join(", "));
            }
        }
    }

    async fn watch_group(&mut self, end: Instant) {
        let message = v1::WatchRequest { group: self.primitive.to_owned(), after: self.after(), ..Default::default() };
        let mut groups = GroupsClient::new(self.actor.context.channel());
        let call = groups.watch(request(message, TIMEOUT));
        let Some(mut stream) = self.actor.call("watch", TIMEOUT, call).await else { return };
        while let Ok(Ok(Some(v1::GroupEvent { id, revision, kind: Some(kind) }))) =
            timeout_at(end, stream.message()).await
        {
            match kind {
                group_event::Kind::Snapshot(_) | group_event::Kind::Resync(_) => {
                    self.record(id, WatchRecord::Snapshot(revision))
                }
                kind => {
                    if let group_event::Kind::Left(left) = &kind {
                        self.left(left);
                    }
                    if let Some(what) = groups::describe(&kind) {
                        self.event(id, what);
                    }
                }
            }
        }
    }

    fn left(&self, left: &v1::MemberLeft) {
        if left.reason == groups::SESSION_EXPIRED {
            let now_ms = self.actor.now_ms();
            self.actor.observations().sessions.expired(self.primitive, left.member, now_ms);
        }
    }

    fn event(&self, id: String, what: String) {
        let at = parse_event_id(&id).unwrap_or_default();
        self.record(id, WatchRecord::Event(at, what));
    }

    fn record(&self, id: String, record: WatchRecord) {
        self.actor.note(&format!("{id} {record:?}"));
        let mut observations = self.actor.observations();
        observations
            .watch_records
            .entry(self.primitive.to_owned())
            .or_default()
            .entry(self.actor.name.clone())
            .or_default()
            .push(record);
        observations.last_event_ids.insert(self.actor.name.clone(), id);
    }

    /// Returns the event ID after which the watch resumes.
    fn after(&self) -> String {
        self.actor.observations().last_event_ids.get(&self.actor.name).cloned().unwrap_or_default()
    }
}
