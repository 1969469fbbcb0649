//! Applies the commands of groups.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use coterie_mutants::{Mutant, is_on};

use super::{Group, Member, RemovedMember, unknown};
use crate::code::{ErrorCode, Rejection, limit_reached};
use crate::command::{GroupConfig, GroupEvent, GroupOp, LeaveReason, MemberView, Outcome, Presence, Reply, ShardOp};
use crate::ids::{GroupName, MemberId, SessionId};
use crate::limits::GROUPS_MAX;
use crate::machine::Machine;
use crate::machine::context::ApplyContext;
use crate::machine::sessions::SessionResource;
use crate::{validate, version};

/// The parameters of a join.
struct JoinRequest<'a> {
    session: SessionId,
    metadata: &'a BTreeMap<String, String>,
    zone: &'a str,
    presence: Presence,
    candidate: bool,
    is_brief: bool,
}

impl Machine {
    pub(in crate::machine) fn change_group(
        &mut self,
        context: &mut ApplyContext,
        name: &GroupName,
        op: &GroupOp,
    ) -> Outcome {
        self.check_holds_primitives()?;
        validate::name("group", name.as_str())?;

        let (before, count) = (self.groups.get(name).and_then(|group| group.empty_key()), self.groups.len());
        let reply = self.apply_to_group(context, name, op)?;

        if let Some(before) = before {
            self.empty_groups.remove(&before);
        }
        let group = self.groups.get(name);
        self.empty_groups.extend(group.and_then(|group| group.empty_key()));
        self.shard_index.update(name, group.and_then(|group| group.shards.as_deref()));
        if self.groups.len() > count {
            self.evict_empty_group(context);
        }
        Ok(reply)
    }

    fn apply_to_group(&mut self, context: &mut ApplyContext, name: &GroupName, op: &GroupOp) -> Outcome {
        match op {
            GroupOp::Create { config } => self.create_group(context, name, *config),
            GroupOp::Shards(op) => self.change_shards(context, name, op),
            GroupOp::Delete => self.delete_group(context, name),
            GroupOp::Join { session, metadata, zone, presence, candidate }
            | GroupOp::JoinBrief { session, metadata, zone, presence, candidate } => {
                let is_brief = matches!(op, GroupOp::JoinBrief { .. });
                let (session, presence, candidate) = (*session, *presence, *candidate);
                self.join(context, name, &JoinRequest { session, metadata, zone, presence, candidate, is_brief })
            }
            GroupOp::Leave(member) | GroupOp::LeaveAbsent { member, cause: _ } => self.leave(context, name, *member),
            GroupOp::Configure { config, if_config_revision, if_term } => {
                self.with_group(context, name, |group, context| {
                    group.configure(context, *config, *if_config_revision, *if_term)
                })
            }
            GroupOp::SetMetadata { member, metadata, if_term } => {
                let group = self.existing_group(name)?;
                group.set_metadata(context, *member, metadata, *if_term)?;
                Ok(Reply::Group(Box::new(group.member_view(*member, context.revision))))
            }
            GroupOp::StepDown { if_term, reason } => self.with_group(context, name, |group, context| {
                validate::label("reason", reason)?;
                group.check_term_is(*if_term)?;
                group.step_down(context, reason);
                Ok(())
            }),
            GroupOp::StepDownOwn { term, reason } => self.with_group(context, name, |group, context| {
                validate::label("reason", reason)?;
                if group.term == *term {
                    group.step_down(context, reason);
                }
                Ok(())
            }),
            GroupOp::Release(term) => {
                self.with_group_removing(context, name, |group, context| Ok(group.release(context, *term)))
            }
            GroupOp::ReleaseTimedOut(term) => {
                self.with_group_removing(context, name, |group, context| Ok(group.release_timed_out(context, *term)))
            }
            GroupOp::Promote { member, reason } => self.with_group(context, name, |group, context| {
                validate::label("reason", reason)?;
                group.promote(context, *member, reason)
            }),
            GroupOp::Evict { member, reason } => self.with_group_removing(context, name, |group, context| {
                validate::label("reason", reason)?;
                group.evict_after_shards(context, *member, reason)
            }),
            GroupOp::Suspend { member, reason, working_term } => {
                let group = self.existing_group(name)?;
                let evicted = group.suspend(context, *member, reason, *working_term)?;
                let election = group.view_of(None, context.revision);
                self.forget_member(name, evicted);
                Ok(Reply::Group(Box::new(election)))
            }
            GroupOp::Resume(member) => self.existing_group(name)?.resume(context, *member).map(|()| Reply::Done),
            GroupOp::SetCandidate { member, candidate } => {
                let group = self.existing_group(name)?;
                group.set_candidate(context, *member, *candidate)?;
                Ok(Reply::Group(Box::new(group.member_view(*member, context.revision))))
            }
        }
    }

    fn existing_group(&mut self, name: &GroupName) -> Result<&mut Group, Rejection> {
        self.groups.get_mut(name).map(Arc::make_mut).ok_or_else(|| unknown(name))
    }

    /// Acts like [`Machine::with_group`], for a change that may remove a member and returns it.
    fn with_group_removing(
        &mut self,
        context: &mut ApplyContext,
        name: &GroupName,
        change: impl FnOnce(&mut Group, &mut ApplyContext) -> Result<Option<RemovedMember>, Rejection>,
    ) -> Outcome {
        let mut removed = None;
        let reply = self.with_group(context, name, |group, context| {
            removed = change(group, context)?;
            Ok(())
        });
        self.forget_member(name, removed);
        reply
    }

    fn forget_member(&mut self, name: &GroupName, removed: Option<RemovedMember>) {
        if let Some((member, session)) = removed {
            self.sessions.detach(session, SessionResource::Member(name.clone(), member));
            self.members_left(name, std::iter::once(member));
        }
    }

    fn change_shards(&mut self, context: &mut ApplyContext, name: &GroupName, op: &ShardOp) -> Outcome {
        match (op, self.groups.get_mut(name).map(Arc::make_mut)) {
            (&ShardOp::Take { member, count, max, rebalance_delay_ms }, group) => {
                let group = group.ok_or_else(|| unknown(name))?;
                return group.take_shards(context, member, (count, max), rebalance_delay_ms, self.shard_index.total());
            }
            (ShardOp::Release { member, shards }, Some(group)) => {
                let evicted = group.release_shards(context, *member, shards)?;
                self.forget_member(name, evicted);
            }
            (ShardOp::GiveUp { member, shards }, Some(group)) => {
                let evicted = group.give_up_shards(context, *member, shards)?;
                self.forget_member(name, evicted);
            }
            (ShardOp::Rebalance, Some(group)) => group.reassign(context, |_| ()),
            (ShardOp::Release { .. } | ShardOp::GiveUp { .. } | ShardOp::Rebalance, None) => {}
        }
        Ok(Reply::Done)
    }

    /// Changes a group that must exist, and replies with its new view.
    fn with_group(
        &mut self,
        context: &mut ApplyContext,
        name: &GroupName,
        change: impl FnOnce(&mut Group, &mut ApplyContext) -> Result<(), Rejection>,
    ) -> Outcome {
        let group = self.existing_group(name)?;
        change(group, context)?;
        Ok(group_reply(group, context))
    }

    fn create_group(&mut self, context: &mut ApplyContext, name: &GroupName, config: Option<GroupConfig>) -> Outcome {
        if let Some(config) = &config {
            validate::config(config, context.version)?;
        }
        if let Some(group) = self.groups.get(name) {
            let differs = config.is_some_and(|config| config != group.config);
            return if differs { Err(exists_differently(group)) } else { Ok(group_reply(group, context)) };
        }
        self.check_groups_limit()?;
        let group = Group::new(context, name, config.unwrap_or_default(), self.term_floor);
        let reply = group_reply(&group, context);
        self.groups.insert(name.clone(), Arc::new(group));
        Ok(reply)
    }

    pub(in crate::machine) fn delete_group(&mut self, context: &mut ApplyContext, name: &GroupName) -> Outcome {
        let mut group = Arc::unwrap_or_clone(self.groups.remove(name).ok_or_else(|| unknown(name))?);
        self.delete_queues(context, name);
        let members = std::mem::take(&mut group.members);
        for (id, member) in members.iter() {
            self.sessions.detach(member.view.session, SessionResource::Member(name.clone(), *id));
            group.emit(context, GroupEvent::Left { member: *id, reason: LeaveReason::GroupDeleted });
        }
        group.vacate(context);
        group.emit(context, GroupEvent::Deleted);
        // Every new group starts above this, so a re-created group never reuses a term (D4).
        self.term_floor = self.term_floor.max(group.term);
        Ok(Reply::Done)
    }

    fn join(&mut self, context: &mut ApplyContext, name: &GroupName, joining: &JoinRequest<'_>) -> Outcome {
        validate::metadata(joining.metadata)?;
        validate::label("zone", joining.zone)?;
        let sidecar = self.sessions.get(joining.session)?.member.clone();
        match self.groups.get(name) {
            Some(group) => check_members_limit(group)?,
            None => self.check_groups_limit()?,
        }
        let floor = self.term_floor;
        let new = || Arc::new(Group::new(context, name, GroupConfig::default(), floor));
        let group = Arc::make_mut(self.groups.get_or_insert_with(name, new));
        let id = match is_on(Mutant::ReuseMemberIdentity) {
            true => MemberId(group.members.keys().last().map_or(1, |last| last.0 + 1)),
            false => MemberId(context.revision.0),
        };
        let view = MemberView {
            id,
            session: joining.session,
            sidecar,
            metadata: joining.metadata.clone().into(),
            zone: joining.zone.to_owned(),
            presence: joining.presence,
            candidate: joining.candidate,
            joined_ms: context.now_ms,
        };
        let is_newest =
            group.push_member(Member { view: view.clone(), candidate_since: context.revision, promoted: None });
        debug_assert!(is_newest, "member IDs rise");
        self.sessions.attach(joining.session, SessionResource::Member(name.clone(), id));
        group.emit(context, GroupEvent::Joined(view));
        group.elect(context);
        Ok(group.join_reply(id, joining.is_brief, context.version, context.revision))
    }

    fn leave(&mut self, context: &mut ApplyContext, name: &GroupName, id: MemberId) -> Outcome {
        let group = self.existing_group(name)?;
        let session = group.member(id)?.view.session;
        group.remove(context, &BTreeSet::from([id]), &LeaveReason::Left);
        self.sessions.detach(session, SessionResource::Member(name.clone(), id));
        self.members_left(name, std::iter::once(id));
        Ok(Reply::Done)
    }

    fn check_groups_limit(&self) -> Result<(), Rejection> {
        let exempt = if self.version >= version::UNUSED_NAMES { self.empty_groups.len() } else { 0 };
        if self.groups.len() - exempt < GROUPS_MAX {
            return Ok(());
        }
        Err(limit_reached(format!(
            "the partition has {GROUPS_MAX} groups, which is the limit; delete one that is not used"
        )))
    }
}

fn group_reply(group: &Group, context: &ApplyContext) -> Reply {
    Reply::Group(Box::new(group.bounded_view(context.version, context.revision)))
}

fn exists_differently(group: &Group) -> Rejection {
    let GroupConfig { release_timeout_ms, max_members } = group.config;
    Rejection::new(
        ErrorCode::ExistsDifferently,
        format!(
            "config: group `{}` exists with release_timeout_ms {release_timeout_ms} and max_members {max_members}; \
             configure it instead, or create it without a config",
            group.name
        ),
    )
}

fn check_members_limit(group: &Group) -> Result<(), Rejection> {
    let max = group.config.max_members;
    if group.members.len() < usize::try_from(max).unwrap_or(usize::MAX) {
        return Ok(());
    }
    Err(limit_reached(format!(
        "group `{}` has {max} members, which is its max_members; raise that, or join when one has left",
        group.name
    )))
}
