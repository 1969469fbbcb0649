//! The watchers of one group's shards.

use std::collections::BTreeMap;
use std::sync::Arc;

use coterie_core::MemberId;
use coterie_core::command::{Event, EventKind, ShardChange, ShardEvent, WatchScope};

use super::{EncodedEvent, Queue, Queues};

#[derive(Debug, Default)]
pub(super) struct ShardAudience {
    all: Queues,
    by_member: BTreeMap<MemberId, Queues>,
}

impl ShardAudience {
    /// Returns where a watcher belongs, if its scope is one of shards.
    pub(super) fn queues_of(&mut self, scope: &WatchScope) -> Option<&mut Queues> {
        if let WatchScope::ShardsOf(member) = scope {
            return Some(self.by_member.entry(*member).or_default());
        }
        (*scope == WatchScope::Shards).then_some(&mut self.all)
    }

    pub(super) fn remove(&mut self, scope: &WatchScope, id: u64) {
        let Some(queues) = self.queues_of(scope) else { return };
        queues.remove(&id);
        if let WatchScope::ShardsOf(member) = scope
            && queues.is_empty()
        {
            self.by_member.remove(member);
        }
    }

    pub(super) fn queues(&self) -> impl Iterator<Item = &Arc<Queue>> {
        self.all.values().chain(self.by_member.values().flat_map(BTreeMap::values))
    }

    /// Splits the event in one pass. Narrowing it for each watcher would cost the number of shards times that of members.
    pub(super) fn publish(&self, shards: &ShardEvent, event: &Arc<EncodedEvent>) {
        self.all.values().for_each(|queue| queue.push(event));

        let mut parts: BTreeMap<MemberId, Vec<ShardChange>> = BTreeMap::new();
        for &ShardChange { shard, former } in &shards.changes {
            let members = shard.owner.into_iter().chain(former.filter(|_| former != shard.owner));
            for member in members.filter(|member| self.by_member.contains_key(member)) {
                parts.entry(member).or_default().push(ShardChange { shard, former });
            }
        }

        for (member, changes) in parts {
            let kind = EventKind::Shards(Box::new(ShardEvent { changes, members: Vec::new(), ..*shards }));
            let part = Arc::new(EncodedEvent::new(Event { id: event.id, primitive: event.primitive.clone(), kind }));
            self.by_member[&member].values().for_each(|queue| queue.push(&part));
        }
    }
}
