//! Groups: their members and configuration.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::assignment::Assignment;
use super::context::ApplyContext;
use crate::chunks::ChunkedMap;
use crate::code::{ErrorCode, Rejection};
use crate::command::{EventKind, GroupConfig, GroupEvent, GroupView, LeaveReason, MemberView};
use crate::ids::{EventId, GroupName, MemberId, Revision, SessionId, Term};
use crate::validate;

mod commands;
mod pages;
mod shards;

/// A member of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Member {
    pub(super) view: MemberView,
    /// Its position in the candidate queue (D3): the revision at which it joined, last stopped leading, or last became
    /// a candidate.
    pub(super) candidate_since: Revision,
    /// The revision of its promotion, if it has not led since. The latest promotion leads next.
    pub(super) promoted: Option<Revision>,
}

/// The sort key of a candidate: the lowest is elected.
type CandidateRank = (Reverse<Option<Revision>>, Revision, MemberId);

impl Member {
    fn rank(&self) -> CandidateRank {
        (Reverse(self.promoted), self.candidate_since, self.view.id)
    }
}

/// A pending request to the leader to release.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ReleaseRequest {
    /// The time that the leader was given.
    pub(super) timeout_ms: u64,
    /// The reason, if the leader is evicted once it has released.
    pub(super) evicted: Option<String>,
}

/// Why a member is no candidate for the moment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Suspension {
    pub(super) reason: String,
    /// The candidacy that the member has afterwards.
    pub(super) candidate: bool,
}

/// A leadership release that the partition's leader must time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PendingRelease {
    /// The group.
    pub group: GroupName,
    /// The term that is ending.
    pub term: Term,
    /// The time that the group's leader has to release.
    pub timeout_ms: u64,
    /// The session of the group's leader.
    pub session: SessionId,
}

/// A group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Group {
    pub(super) name: GroupName,
    pub(super) config: GroupConfig,
    config_revision: Revision,
    /// 0 before the first leader.
    pub(super) term: Term,
    /// All terms of this group are above this one.
    pub(super) terms_from: Term,
    pub(super) leader: Option<MemberId>,
    /// Set while the leader is asked to release.
    pub(super) releasing: Option<ReleaseRequest>,
    /// A snapshot stores them as separate parts.
    #[serde(skip)]
    pub(super) members: ChunkedMap<MemberId, Member>,
    /// An index of the members that may be elected.
    #[serde(skip)]
    pub(super) candidates: ChunkedMap<CandidateRank, ()>,
    /// Before the first event, this is ordinal 0 of the revision that created the group.
    pub(super) last_event: EventId,
    /// Set once a member takes shards. A snapshot stores them as separate parts.
    #[serde(skip)]
    pub(super) shards: Option<Box<Assignment>>,
    /// A snapshot stores them as separate parts.
    #[serde(skip)]
    pub(super) suspensions: BTreeMap<MemberId, Suspension>,
}

/// Returns `group_unknown`.
pub(super) fn unknown(name: &GroupName) -> Rejection {
    Rejection::new(ErrorCode::GroupUnknown, format!("there is no group `{name}`: create it, or join it to make it"))
}

impl Group {
    fn new(context: &ApplyContext, name: &GroupName, config: GroupConfig, terms_from: Term) -> Self {
        Self {
            name: name.clone(),
            config,
            config_revision: context.revision,
            term: Term(0),
            terms_from,
            leader: None,
            releasing: None,
            members: ChunkedMap::default(),
            candidates: ChunkedMap::default(),
            last_event: EventId { revision: context.revision, ordinal: 0 },
            shards: None,
            suspensions: BTreeMap::new(),
        }
    }

    /// Returns whether the group has neither members nor settings. The number of its shards is a setting.
    pub(super) fn is_empty(&self) -> bool {
        self.members.is_empty() && self.config == GroupConfig::default() && self.shards.is_none()
    }

    /// Returns the group's key in the index of empty groups, if it belongs there.
    pub(super) fn empty_key(&self) -> Option<(Revision, GroupName)> {
        self.is_empty().then(|| (self.last_event.revision, self.name.clone()))
    }

    /// Adds the newest member. Returns false if its ID is not the highest.
    pub(super) fn push_member(&mut self, member: Member) -> bool {
        self.candidates.extend(member.view.candidate.then(|| (member.rank(), ())));
        self.members.push(member.view.id, member)
    }

    /// Changes a member's candidacy or its position among the candidates.
    pub(super) fn requeue(&mut self, id: MemberId, change: impl FnOnce(&mut Member)) -> &Member {
        let member = self.members.get_mut(&id).expect("the caller has found the member");
        self.candidates.remove(&member.rank());
        change(member);
        self.candidates.extend(member.view.candidate.then(|| (member.rank(), ())));
        member
    }

    /// Publishes an event of this group.
    pub(super) fn emit(&mut self, context: &mut ApplyContext, event: GroupEvent) {
        self.last_event = context.emit((&self.name).into(), EventKind::Group(event));
    }

    /// Returns the group's view. `revision` is the partition's.
    pub(super) fn view(&self, revision: Revision) -> GroupView {
        self.view_of(self.members.values(), revision)
    }

    pub(super) fn view_of<'a>(&self, members: impl IntoIterator<Item = &'a Member>, revision: Revision) -> GroupView {
        GroupView {
            name: self.name.clone(),
            term: self.term,
            leader: self.leader,
            releasing: self.releasing.is_some(),
            members: members.into_iter().map(|member| member.view.clone()).collect(),
            config: self.config,
            config_revision: self.config_revision,
            revision,
            last_event: self.last_event,
            suspensions: BTreeMap::new(),
            omits_members: false,
        }
    }

    /// Removes members, then elects a new leader if the old one was among them, and grants their shards.
    pub(super) fn remove(&mut self, context: &mut ApplyContext, leaving: &BTreeSet<MemberId>, reason: &LeaveReason) {
        for member in leaving {
            if let Some(removed) = self.members.remove(member) {
                self.candidates.remove(&removed.rank());
                self.suspensions.remove(member);
                self.emit(context, GroupEvent::Left { member: *member, reason: reason.clone() });
            }
        }
        if self.members.is_empty() {
            // Many empty groups are kept, so they give their allocations back.
            (self.members, self.candidates) = Default::default();
        }
        if self.leader.is_some_and(|leader| !self.members.contains_key(&leader)) {
            self.vacate(context);
            self.elect(context);
        }
        self.reassign(context, |shards| leaving.iter().for_each(|member| shards.remove(*member)));
    }

    pub(super) fn member(&mut self, id: MemberId) -> Result<&mut Member, Rejection> {
        self.members.get_mut(&id).ok_or_else(|| {
            Rejection::new(
                ErrorCode::MemberUnknown,
                format!("member {id} is not, or no longer, in group `{}`: join again", self.name),
            )
        })
    }

    /// Rejects a writer whose term is older than the current one (S39).
    fn check_term_not_newer(&self, if_term: Option<Term>) -> Result<(), Rejection> {
        match if_term {
            Some(term) if self.term > term => Err(self.stale_term(term)),
            Some(_) | None => Ok(()),
        }
    }

    /// Rejects any term but the current one.
    fn check_term_is(&self, if_term: Option<Term>) -> Result<(), Rejection> {
        match if_term {
            Some(term) if self.term != term => Err(self.stale_term(term)),
            Some(_) | None => Ok(()),
        }
    }

    fn stale_term(&self, term: Term) -> Rejection {
        let message =
            format!("if_term: is {term}, group `{}` is in term {}: read the group again", self.name, self.term);
        Rejection::new(ErrorCode::StaleTerm, message)
    }

    fn configure(
        &mut self,
        context: &mut ApplyContext,
        config: GroupConfig,
        if_config_revision: Option<Revision>,
        if_term: Option<Term>,
    ) -> Result<(), Rejection> {
        validate::config(&config, context.version)?;
        self.check_term_not_newer(if_term)?;
        if let Some(expected) = if_config_revision.filter(|expected| *expected != self.config_revision) {
            return Err(Rejection::new(
                ErrorCode::RevisionMismatch,
                format!(
                    "if_config_revision: is {expected}, the configuration of group `{}` was last changed at {}: read the \
                     group again",
                    self.name, self.config_revision
                ),
            ));
        }
        self.config = config;
        self.config_revision = context.revision;
        self.emit(context, GroupEvent::Config { config, config_revision: context.revision });
        Ok(())
    }

    fn set_metadata(
        &mut self,
        context: &mut ApplyContext,
        id: MemberId,
        metadata: &BTreeMap<String, String>,
        if_term: Option<Term>,
    ) -> Result<(), Rejection> {
        validate::metadata(metadata)?;
        self.check_term_not_newer(if_term)?;
        let member = self.member(id)?;
        member.view.metadata = metadata.clone().into();
        let view = member.view.clone();
        self.emit(context, GroupEvent::Updated(view));
        self.report_owner(context, id);
        Ok(())
    }
}

/// A removed member, and the session that owned it.
pub(super) type RemovedMember = (MemberId, SessionId);
