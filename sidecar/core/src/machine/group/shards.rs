//! The commands, views and events of a group's shards. [`Assignment`] decides who owns them.

use std::collections::BTreeSet;

use super::{Group, RemovedMember};
use crate::code::{Rejection, limit_reached};
use crate::command::{
    EventKind, FailedShard, MemberView, Outcome, Refusal, Reply, ShardEvent, ShardOp, ShardRelease, ShardSelection,
    ShardView, ShardsView, shard_of,
};
use crate::generation;
use crate::ids::{MemberId, Revision, Token};
use crate::limits::{REBALANCE_DELAY_MS_DEFAULT, SHARDS_OF_PARTITION_MAX};
use crate::machine::assignment::{Assignment, Reassignment};
use crate::machine::context::ApplyContext;
use crate::validate;

impl Group {
    /// Applies [`ShardOp::Take`] in a partition that has `partition_shards`.
    pub(super) fn take_shards(
        &mut self,
        context: &mut ApplyContext,
        member: MemberId,
        (count, max): (u32, Option<u32>),
        rebalance_delay_ms: Option<u64>,
        partition_shards: u64,
    ) -> Outcome {
        validate::shards(count, max, rebalance_delay_ms)?;
        self.member(member)?;
        let is_first = self.shards.is_none();
        if is_first && partition_shards + u64::from(count) > SHARDS_OF_PARTITION_MAX {
            return Err(limit_reached(format!(
                "shards: is {count}, and the groups of the partition have {partition_shards} of at most \
                 {SHARDS_OF_PARTITION_MAX}; choose fewer, or delete a group that is not used"
            )));
        }

        let fixed = self.shards.get_or_insert_with(|| Box::new(Assignment::new(count))).count();
        if fixed != count {
            return Ok(Reply::Refused(Refusal::OtherShardCount { group: self.name.clone(), requested: count, fixed }));
        }

        self.reassign(context, |shards| {
            if is_first {
                shards.report(0..count);
            }
            if let Some(delay_ms) = rebalance_delay_ms {
                shards.set_rebalance_delay(delay_ms);
            }
            shards.take(member, max.unwrap_or(count));
        });
        Ok(Reply::Done)
    }

    /// Frees shards, and continues the eviction of a member that has released its last one.
    pub(super) fn release_shards(
        &mut self,
        context: &mut ApplyContext,
        member: MemberId,
        released: &[(u32, Token)],
    ) -> Result<Option<RemovedMember>, Rejection> {
        self.reassign(context, |shards| released.iter().for_each(|shard| shards.release(member, *shard)));
        self.continue_eviction(context, member)
    }

    /// Like [`Group::release_shards`], for shards whose work keeps failing.
    pub(super) fn give_up_shards(
        &mut self,
        context: &mut ApplyContext,
        member: MemberId,
        failed: &[FailedShard],
    ) -> Result<Option<RemovedMember>, Rejection> {
        failed.iter().try_for_each(|shard| validate::label("error", &shard.error))?;
        let Some(owner) = self.members.get(&member).map(|owner| owner.view.clone()) else { return Ok(None) };

        let failed_ms = context.proposed_ms;
        self.reassign(context, |shards| failed.iter().for_each(|shard| shards.give_up(&owner, shard, failed_ms)));
        self.continue_eviction(context, member)
    }

    fn continue_eviction(
        &mut self,
        context: &mut ApplyContext,
        member: MemberId,
    ) -> Result<Option<RemovedMember>, Rejection> {
        match self.shards.as_ref().and_then(|shards| shards.due_eviction(member)) {
            Some(reason) => self.evict(context, member, &reason),
            None => Ok(None),
        }
    }

    /// Evicts a member once it has released its shards. Meanwhile it gets no others, and is not elected.
    pub(super) fn evict_after_shards(
        &mut self,
        context: &mut ApplyContext,
        member: MemberId,
        reason: &str,
    ) -> Result<Option<RemovedMember>, Rejection> {
        self.member(member)?;
        self.reassign(context, |shards| shards.evict(member, reason));
        if !self.owns_shards(member) {
            return self.evict(context, member, reason);
        }

        if self.leader == Some(member) {
            self.step_down(context, reason);
        }
        self.set_candidate(context, member, false).map(|()| None)
    }

    /// Sends an owner's new metadata to the watchers of its shards.
    pub(super) fn report_owner(&mut self, context: &mut ApplyContext, member: MemberId) {
        let Some(shards) = &self.shards else { return };
        let kept: Vec<_> = shards.owned_by(member).filter(|it| it.release.is_none()).map(|it| it.shard).collect();
        self.reassign(context, |shards| shards.report(kept));
    }

    /// Changes the assignment, if the group has shards, and publishes all consequences as one event.
    pub(super) fn reassign(&mut self, context: &mut ApplyContext, change: impl FnOnce(&mut Reassignment<'_>)) {
        let Some(shards) = &mut self.shards else { return };
        let former_delay_ms = shards.rebalance_delay_ms;
        let release = ShardRelease { timeout_ms: self.config.release_timeout_ms };
        let mut reassignment = shards.begin(generation::token(self.terms_from, context.revision), context, release);
        change(&mut reassignment);
        let changes = reassignment.finish();

        let (count, rebalance_delay_ms) = (shards.count(), shards.rebalance_delay_ms);
        if !changes.is_empty() || rebalance_delay_ms != former_delay_ms {
            let members = self.owners(changes.iter().map(|change| &change.shard));
            let event = ShardEvent { count, rebalance_delay_ms, changes, members };
            // It is not the group's last event, because watchers of the group never receive it.
            context.emit((&self.name).into(), EventKind::Shards(Box::new(event)));
        }
    }

    pub(in crate::machine) fn owns_shards(&self, member: MemberId) -> bool {
        self.shards.as_ref().is_some_and(|shards| shards.owned_by(member).next().is_some())
    }

    /// Returns whether an operation would end an ownership, or begin a member's stop.
    pub(in crate::machine) fn gives_up_shards(&self, op: &ShardOp) -> bool {
        self.shards.as_ref().is_some_and(|shards| match op {
            ShardOp::Take { member, count, max, rebalance_delay_ms: _ } => {
                (*count, *max) == (shards.count(), Some(0)) && shards.accepts_shards(*member)
            }
            ShardOp::Release { member, shards: released } => released.iter().any(|shard| shards.owns(*member, *shard)),
            ShardOp::GiveUp { member, shards: failed } => {
                failed.iter().any(|it| shards.owns(*member, (it.shard, it.token)))
            }
            ShardOp::Rebalance => false,
        })
    }

    /// Returns the selected shards. The cost is linear in the result. `revision` is the partition's.
    pub(in crate::machine) fn shards_view(&self, selection: &ShardSelection, revision: Revision) -> ShardsView {
        let Some(all) = &self.shards else {
            let rebalance_delay_ms = REBALANCE_DELAY_MS_DEFAULT;
            let (shards, members, failures) = Default::default();
            return ShardsView { count: 0, rebalance_delay_ms, shards, members, revision, failures };
        };

        let count = all.count();
        let shards = match selection {
            ShardSelection::All => all.shards().to_vec(),
            ShardSelection::Key(key) | ShardSelection::Route(key) => vec![all.shards()[shard_of(key, count) as usize]],
            ShardSelection::Member(member) => all.owned_by(*member).collect(),
        };
        let mut members = self.owners(shards.iter());
        if matches!(selection, ShardSelection::Route(_)) {
            members.iter_mut().for_each(|member| member.metadata = Default::default());
        }
        let failures = shards.iter().filter_map(|view| all.failure(view.shard)).cloned().collect();
        ShardsView { count, rebalance_delay_ms: all.rebalance_delay_ms, shards, members, revision, failures }
    }

    fn owners<'a>(&self, shards: impl Iterator<Item = &'a ShardView>) -> Vec<MemberView> {
        let ids: BTreeSet<_> = shards.filter_map(|shard| shard.owner).collect();
        ids.iter().filter_map(|id| self.members.get(id)).map(|member| member.view.clone()).collect()
    }
}
