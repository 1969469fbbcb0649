//! The watchers of one primitive, indexed by scope, so that an event costs nothing for those that it does not concern.
//!
//! | event | reaches, besides the watchers of the whole |
//! |---|---|
//! | of a map | the prefixes of its keys |
//! | of a lock | its token |
//! | a join, a departure | the member's sidecar |
//! | a request to release | the leader's sidecar, and the watchers of the election |
//! | a configuration | the watchers of the election |
//! | an election | the sidecars of the former and the new leader; all others unless broadcasts are paused |
//! | a deletion | everybody |
//!
//! An event of shards reaches only the watchers of shards. Others may be sidecars that cannot decode it.
//!
//! A rollout that replaces the oldest pod first has an election for each pod. So in a large group each broadcast starts
//! a pause, at whose end one view tells the followers the newest term.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use coterie_core::command::{EventKind, GroupEvent, MapEvent, PrimitiveView, WatchScope};
use coterie_core::{MemberId, MemberName, Revision};

use super::shard_audience::ShardAudience;
use super::{EncodedEvent, Queue, Queues};

/// Up to this many followers are sent every election. That costs about as much as the write that causes it.
const UNPACED_FOLLOWERS_MAX: usize = 32;
/// The pause after a broadcast, for each follower.
const PAUSE_MS_PER_FOLLOWER: u64 = 10;
/// The longest time for which a follower is wrong. Broadcasts at this interval cost about as much as keep-alives.
const PAUSE_MS_MAX: u64 = 3_000;

/// The watchers of one primitive.
#[derive(Debug, Default)]
pub(super) struct Audience {
    whole: Queues,
    election: Queues,
    /// By [`index_key`].
    scoped: BTreeMap<Vec<u8>, Queues>,
    /// The group's members on sidecars that watch it.
    sidecars: BTreeMap<MemberId, MemberName>,
    pause: Option<BroadcastPause>,
    shards: ShardAudience,
}

#[derive(Debug)]
struct BroadcastPause {
    /// The command whose election started the pause. All its events are broadcast.
    revision: Revision,
    left_ms: u64,
    has_withheld: bool,
    /// Whether the watchers of the election are so many that they wait too.
    includes_election: bool,
}

fn index_key(scope: &WatchScope) -> Option<Vec<u8>> {
    match scope {
        WatchScope::Whole
        | WatchScope::WholeFromLeader
        | WatchScope::Election
        | WatchScope::Shards
        | WatchScope::ShardsOf(_) => None,
        WatchScope::Prefix(text) | WatchScope::Sidecar(MemberName(text)) => Some(text.as_bytes().to_vec()),
        WatchScope::Token(token) => Some(token.0.to_be_bytes().to_vec()),
    }
}

impl Audience {
    pub(super) fn add(&mut self, scope: &WatchScope, id: u64, queue: Arc<Queue>) {
        if let Some(queues) = self.shards.queues_of(scope) {
            queues.insert(id, queue);
            return;
        }
        match index_key(scope) {
            None if *scope == WatchScope::Election => self.election.insert(id, queue),
            None => self.whole.insert(id, queue),
            Some(key) => self.scoped.entry(key).or_default().insert(id, queue),
        };
    }

    pub(super) fn remove(&mut self, scope: &WatchScope, id: u64) {
        self.whole.remove(&id);
        self.election.remove(&id);
        self.shards.remove(scope, id);
        if let Some(key) = index_key(scope)
            && let Some(queues) = self.scoped.get_mut(&key)
            && queues.remove(&id).is_some()
            && queues.is_empty()
        {
            self.scoped.remove(&key);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.whole.is_empty()
            && self.election.is_empty()
            && self.scoped.is_empty()
            && self.shards.queues().next().is_none()
    }

    pub(super) fn queues(&self) -> impl Iterator<Item = &Arc<Queue>> {
        self.whole.values().chain(self.scoped_queues()).chain(self.shards.queues())
    }

    /// Returns the queues of all who watch less than the whole, except shards.
    fn scoped_queues(&self) -> impl Iterator<Item = &Arc<Queue>> {
        self.election.values().chain(self.scoped.values().flat_map(BTreeMap::values))
    }

    /// Learns a sidecar's members from the view that its watcher is given.
    pub(super) fn learn_members(&mut self, scope: &WatchScope, view: &PrimitiveView) {
        if let (WatchScope::Sidecar(sidecar), PrimitiveView::Group(view)) = (scope, view) {
            self.sidecars.extend(view.members.iter().map(|member| (member.id, sidecar.clone())));
        }
    }

    /// Makes all watchers resync.
    pub(super) fn reset(&mut self) {
        self.sidecars.clear();
        self.queues().for_each(|queue| queue.mark_lost());
    }

    pub(super) fn publish(&mut self, event: &Arc<EncodedEvent>) {
        if WatchScope::Whole.may_include(event) {
            self.whole.values().for_each(|queue| queue.push(event));
        }
        match &event.kind {
            EventKind::Shards(change) => self.shards.publish(change, event),
            EventKind::Map(MapEvent::Dropped) | EventKind::Queue(_) => self.broadcast(event),
            EventKind::Map(change) => {
                change.changes().for_each(|(key, _)| self.send_to_prefixes(key.as_bytes(), event))
            }
            EventKind::Lock(change) => self.send(&change.token().0.to_be_bytes(), event),
            EventKind::Group(change) => self.publish_of_group(change, event),
        }
    }

    fn publish_of_group(&mut self, change: &GroupEvent, event: &Arc<EncodedEvent>) {
        match change {
            GroupEvent::Joined(member) => {
                if self.scoped.contains_key(member.sidecar.0.as_bytes()) {
                    self.sidecars.insert(member.id, member.sidecar.clone());
                }
                self.send_to_member(member.id, event);
            }
            GroupEvent::Left { member, reason: _ } => {
                self.send_to_member(*member, event);
                self.sidecars.remove(member);
            }
            GroupEvent::Releasing { leader, .. } => {
                self.send_to_member(*leader, event);
                self.send_to_election(event);
            }
            GroupEvent::Config { .. } => self.send_to_election(event),
            GroupEvent::Elected { leader, term: _ } | GroupEvent::Vacated { leader, term: _ } => {
                self.send_to_member(*leader, event);
                self.broadcast_election(event);
            }
            GroupEvent::Term(_) => self.broadcast_election(event),
            GroupEvent::Deleted => self.queues().for_each(|queue| queue.push(event)),
            GroupEvent::Updated(_) | GroupEvent::Promoted { .. } => {}
        }
    }

    /// No event overtakes a withheld election. The view at the end of the pause includes both.
    fn send_to_election(&self, event: &Arc<EncodedEvent>) {
        if !self.pause.as_ref().is_some_and(|pause| pause.has_withheld && pause.includes_election) {
            self.election.values().for_each(|queue| queue.push(event));
        }
    }

    fn broadcast_election(&mut self, event: &Arc<EncodedEvent>) {
        match &mut self.pause {
            Some(pause) if pause.revision != event.id.revision => {
                pause.has_withheld = true;
                self.send_to_election(event);
            }
            Some(_) | None => {
                self.broadcast(event);
                self.start_pause(event.id.revision);
            }
        }
    }

    fn start_pause(&mut self, revision: Revision) {
        let followers = self.scoped.len().max(self.election.len());
        let left_ms = PAUSE_MS_MAX.min(followers as u64 * PAUSE_MS_PER_FOLLOWER);
        let includes_election = self.election.len() > UNPACED_FOLLOWERS_MAX;
        let pause = BroadcastPause { revision, left_ms, has_withheld: false, includes_election };
        self.pause = (followers > UNPACED_FOLLOWERS_MAX).then_some(pause);
    }

    pub(super) fn is_paused(&self) -> bool {
        self.pause.is_some()
    }

    /// Counts the pause down. Returns whether broadcasts are still paused.
    pub(super) fn advance(&mut self, elapsed_ms: u64) -> bool {
        let ended = self.pause.take_if(|pause| {
            pause.left_ms = pause.left_ms.saturating_sub(elapsed_ms);
            pause.left_ms == 0
        });
        if let Some(pause) = ended.filter(|pause| pause.has_withheld) {
            let election = self.election.values().filter(|_| pause.includes_election);
            self.scoped.values().flat_map(BTreeMap::values).chain(election).for_each(|queue| queue.mark_lost());
            self.start_pause(pause.revision);
        }
        self.is_paused()
    }

    /// Walks from the longest watched prefix of `key` to the shortest. Each step shortens the key.
    fn send_to_prefixes(&self, mut key: &[u8], event: &Arc<EncodedEvent>) {
        while let Some((nearest, _)) =
            self.scoped.range::<[u8], _>((Bound::Unbounded, Bound::Included(key))).next_back()
        {
            let common = nearest.iter().zip(key).take_while(|(left, right)| left == right).count();
            key = &key[..common];
            if common == nearest.len() {
                self.send(key, event);
                let Some((_, shorter)) = key.split_last() else { return };
                key = shorter;
            }
        }
    }

    fn send_to_member(&self, member: MemberId, event: &Arc<EncodedEvent>) {
        if let Some(sidecar) = self.sidecars.get(&member) {
            self.send(sidecar.0.as_bytes(), event);
        }
    }

    fn send(&self, key: &[u8], event: &Arc<EncodedEvent>) {
        self.scoped.get(key).into_iter().flat_map(BTreeMap::values).for_each(|queue| queue.push(event));
    }

    fn broadcast(&self, event: &Arc<EncodedEvent>) {
        self.scoped_queues().for_each(|queue| queue.push(event));
    }
}
