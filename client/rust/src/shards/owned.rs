//! The table of one member's shards. A response costs what it lists, and a timer what it ends.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use coterie_proto::v1;
use tokio::sync::mpsc;

use super::run::{Delivery, ShardRunner};
use super::shard::{Shard, ShardMember};
use crate::clock::Deadline;
use crate::types::Token;

pub(super) struct ShardTable {
    member: Arc<ShardMember>,
    runner: Arc<ShardRunner>,
    /// Each shard with its inbox. A released one stays until it is reported as lost, so that no response starts it again.
    shards: BTreeMap<u32, (Shard, mpsc::Sender<Delivery>)>,
    /// When the shards that are asked for end.
    releases: BTreeSet<(Deadline, u32)>,
    /// The cursor of the last response. `None`: the table is empty, and needs a whole one.
    cursor: Option<u64>,
    is_stopping: bool,
}

impl ShardTable {
    pub(super) fn new(member: Arc<ShardMember>, runner: Arc<ShardRunner>) -> Self {
        Self { member, runner, shards: BTreeMap::new(), releases: BTreeSet::new(), cursor: None, is_stopping: false }
    }

    pub(super) fn cursor(&self) -> Option<u64> {
        self.cursor
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.is_stopping
    }

    /// Applies the response to a `SelfShards` call that began at `asked`.
    pub(super) fn apply(&mut self, asked: Deadline, response: &v1::OwnedShards) {
        // Under the lock, no work sees the new promise on a shard that it does not cover, or one that had run out.
        let member = self.member.clone();
        let mut valid_until = member.valid_until();
        let promised = asked.after(Duration::from_millis(response.valid_ms));
        if valid_until.is_past() || promised.is_past() {
            self.clear();
        }
        if promised.is_past() || (self.cursor.is_none() && !response.whole) {
            return;
        }

        let mut lost = response.lost.clone();
        if response.whole {
            let listed: BTreeSet<_> = response.shards.iter().map(|owned| owned.shard).collect();
            lost.extend(self.shards.keys().filter(|index| !listed.contains(index)));
        }
        for index in lost {
            self.remove(index);
        }
        for owned in &response.shards {
            self.update(asked, owned);
        }

        self.cursor = Some(response.cursor);
        *valid_until = promised;
    }

    /// Returns when [`ShardTable::expire`] is due.
    pub(super) fn next_expiry(&self) -> Option<Deadline> {
        let promise = self.cursor.map(|_| *self.member.valid_until());
        self.releases.first().map(|(deadline, _)| *deadline).into_iter().chain(promise).min()
    }

    /// Ends the shards whose time is up.
    pub(super) fn expire(&mut self) {
        if self.member.valid_until().is_past() {
            self.clear();
        }
        while let Some(&(deadline, index)) = self.releases.first()
            && deadline.is_past()
        {
            self.releases.pop_first();
            self.shards[&index].0.end();
        }
    }

    /// Cancels all work. Shards that are granted afterwards are released without a run.
    pub(super) fn stop(&mut self) {
        self.is_stopping = true;
        for (shard, _) in self.shards.values() {
            shard.cancel();
        }
    }

    /// Gives a message to the task of its shard. Returns it if the table does not have that shard with that token.
    pub(super) fn deliver(&self, delivery: Delivery) -> Option<Delivery> {
        let (index, token) = delivery.message.shard();
        let Some((_, inbox)) = self.shards.get(&index).filter(|(shard, _)| shard.token() == token) else {
            return Some(delivery);
        };
        if let Err(refused) = inbox.try_send(delivery) {
            refused.into_inner().message.pass_on();
        }
        None
    }

    fn update(&mut self, asked: Deadline, owned: &v1::OwnedShard) {
        let (index, token) = (owned.shard, Token(owned.token));
        let known = self.shards.get(&index).map(|(shard, _)| shard.clone()).filter(|shard| shard.token() == token);
        let is_new = known.is_none();
        let shard = known.unwrap_or_else(|| {
            self.remove(index);
            Shard::new(self.member.clone(), index, token)
        });

        if owned.releasing {
            let deadline = shard.request_release(asked.after(Duration::from_millis(owned.release_ms)));
            self.releases.insert((deadline, index));
        } else if self.is_stopping {
            shard.cancel();
        }

        if is_new {
            self.shards.insert(index, (shard.clone(), self.runner.start(shard)));
        }
    }

    fn remove(&mut self, index: u32) {
        let Some((shard, _)) = self.shards.remove(&index) else { return };
        shard.end();
        if let Some(deadline) = shard.release_by() {
            self.releases.remove(&(deadline, index));
        }
    }

    /// Ends all shards, because their promise has run out. The next whole response starts those that are still owned.
    fn clear(&mut self) {
        if !self.shards.is_empty() {
            let (group, shards) = (self.member.group.name(), self.shards.len());
            tracing::warn!(group, shards, "shards not confirmed in time, stopping their work");
        }
        for (shard, _) in std::mem::take(&mut self.shards).into_values() {
            shard.end();
        }
        self.releases.clear();
        self.cursor = None;
    }
}
