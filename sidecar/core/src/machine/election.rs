//! Leader election in a group.
//!
//! ```text
//!                elect: Term(n+1), Elected
//!   no leader ─────────────────────────────► leads ──── step down: Releasing ───► leads, releasing
//!      ▲                                      │  │                                     │
//!      │        leaves: Left, Vacated         │  │ release: Vacated                    │ release or timeout: Vacated
//!      └──────────────────────────────────────┘  └────────────► no leader ◄────────────┘
//! ```
//! A group is without a leader only within one command, or while it has no candidate. The longest-standing candidate is
//! elected (D3), unless another was promoted. A leader that releases goes to the end of the queue. A term starts only
//! together with its leader (S31, S32).

use std::collections::BTreeSet;

use coterie_mutants::{Mutant, is_on};

use super::context::ApplyContext;
use super::group::{Group, PendingRelease, ReleaseRequest, RemovedMember, Suspension};
use crate::code::Rejection;
use crate::command::{GroupEvent, LeaveReason};
use crate::ids::{MemberId, Term};
use crate::validate;

impl Group {
    /// Elects the next candidate in a new term, if the group has no leader.
    pub(super) fn elect(&mut self, context: &mut ApplyContext) {
        if self.leader.is_some() {
            return;
        }
        let next =
            if is_on(Mutant::ElectOutOfTurn) { self.candidates.keys().last() } else { self.candidates.keys().next() };
        let Some(&(_, _, leader)) = next else { return };
        let reused = is_on(Mutant::ReuseTerm) && self.term > Term(0);
        let term = if reused { self.term } else { Term(self.term.max(self.terms_from).0 + 1) };
        assert!(term > self.term || reused, "terms rise");
        self.term = term;
        self.leader = Some(leader);
        self.emit(context, GroupEvent::Term(term));
        self.emit(context, GroupEvent::Elected { term, leader });
    }

    /// Ends the current leadership. The term stays current until the next election.
    pub(super) fn vacate(&mut self, context: &mut ApplyContext) {
        self.releasing = None;
        if let Some(leader) = self.leader.take() {
            self.emit(context, GroupEvent::Vacated { term: self.term, leader });
        }
    }

    /// Asks the leader to release (D16). No effect if there is no leader, or it is already releasing.
    pub(super) fn step_down(&mut self, context: &mut ApplyContext, reason: &str) {
        let Some(leader) = self.leader else { return };
        if self.releasing.is_some() {
            return;
        }
        // The timeout in the event applies, even if the configuration changes meanwhile.
        let timeout_ms = self.config.release_timeout_ms;
        self.releasing = Some(ReleaseRequest { timeout_ms, evicted: None });
        self.emit(context, GroupEvent::Releasing { term: self.term, leader, timeout_ms, reason: reason.to_owned() });
    }

    /// Ends the leadership of `term` and elects the next leader. The old one goes to the end of the queue, or is
    /// removed if it was evicted. No effect in another term.
    pub(super) fn release(&mut self, context: &mut ApplyContext, term: Term) -> Option<RemovedMember> {
        let leader = self.leader_of(term)?;
        let evicted = self.releasing.take().and_then(|releasing| releasing.evicted);
        self.vacate(context);
        let member =
            self.requeue(leader, |member| (member.candidate_since, member.promoted) = (context.revision, None));
        let session = member.view.session;
        let removed = evicted.map(|reason| {
            self.remove(context, &BTreeSet::from([leader]), &LeaveReason::Evicted(reason));
            (leader, session)
        });
        self.elect(context);
        removed
    }

    /// Acts like [`Group::release`] if the leader was asked to release. Only then does a timeout run.
    pub(super) fn release_timed_out(&mut self, context: &mut ApplyContext, term: Term) -> Option<RemovedMember> {
        self.releasing.is_some().then(|| self.release(context, term)).flatten()
    }

    /// Moves a candidate to the front of the queue.
    pub(super) fn promote(&mut self, context: &mut ApplyContext, id: MemberId, reason: &str) -> Result<(), Rejection> {
        if let Some(Suspension { reason, candidate: _ }) = self.suspensions.get(&id) {
            return Err(validate::invalid("member", format_args!("{id} is suspended: {reason}; choose another")));
        }

        let leads = self.leader == Some(id);
        let member = self.member(id)?;
        if !member.view.candidate {
            return Err(validate::invalid("member", format_args!("{id} declines to lead; make it a candidate first")));
        }
        if !leads {
            self.requeue(id, |member| member.promoted = Some(context.revision));
            self.emit(context, GroupEvent::Promoted { member: id, reason: reason.to_owned() });
        }
        Ok(())
    }

    /// Removes a member. A leader is asked to release first, and is removed when it has.
    pub(super) fn evict(
        &mut self,
        context: &mut ApplyContext,
        id: MemberId,
        reason: &str,
    ) -> Result<Option<RemovedMember>, Rejection> {
        let session = self.member(id)?.view.session;
        if self.leader != Some(id) {
            self.remove(context, &BTreeSet::from([id]), &LeaveReason::Evicted(reason.to_owned()));
            return Ok(Some((id, session)));
        }
        self.step_down(context, reason);
        let releasing = self.releasing.as_mut().expect("step_down has set it");
        releasing.evicted.get_or_insert_with(|| reason.to_owned());
        Ok(None)
    }

    /// Sets a member's candidacy. A new candidate goes to the end of the queue, and a leader that withdraws is asked to
    /// release.
    pub(super) fn set_candidate(
        &mut self,
        context: &mut ApplyContext,
        id: MemberId,
        candidate: bool,
    ) -> Result<(), Rejection> {
        if let Some(suspension) = self.suspensions.get_mut(&id) {
            suspension.candidate = candidate;
            return Ok(());
        }

        let member = self.member(id)?;
        if member.view.candidate == candidate {
            return Ok(());
        }
        let member = self.requeue(id, |member| {
            member.view.candidate = candidate;
            (member.candidate_since, member.promoted) = (context.revision, None);
        });
        let view = member.view.clone();
        self.emit(context, GroupEvent::Updated(view));
        if self.leader == Some(id) && !candidate {
            self.step_down(context, "declined");
        }
        self.elect(context);
        Ok(())
    }

    /// Applies [`crate::command::GroupOp::Suspend`]. An evicted leader is removed.
    pub(super) fn suspend(
        &mut self,
        context: &mut ApplyContext,
        id: MemberId,
        reason: &str,
        working_term: Option<Term>,
    ) -> Result<Option<RemovedMember>, Rejection> {
        validate::label("reason", reason)?;
        let is_candidate = self.member(id)?.view.candidate;
        let candidate = self.suspensions.remove(&id).map_or(is_candidate, |earlier| earlier.candidate);

        let leads = self.leader == Some(id);
        if leads {
            self.step_down(context, reason);
        }
        self.set_candidate(context, id, false)?;
        self.suspensions.insert(id, Suspension { reason: reason.to_owned(), candidate });

        Ok(if leads && working_term != Some(self.term) { self.release(context, self.term) } else { None })
    }

    /// Ends a member's suspension, if it has one.
    pub(super) fn resume(&mut self, context: &mut ApplyContext, id: MemberId) -> Result<(), Rejection> {
        self.suspensions.remove(&id).map_or(Ok(()), |suspension| self.set_candidate(context, id, suspension.candidate))
    }

    /// Returns the leader if `term` is the current term.
    fn leader_of(&self, term: Term) -> Option<MemberId> {
        self.leader.filter(|_| self.term == term)
    }

    /// Returns the release that the partition's leader must time.
    pub(super) fn pending_release(&self) -> Option<PendingRelease> {
        let timeout_ms = self.releasing.as_ref()?.timeout_ms;
        let session = self.members.get(&self.leader?)?.view.session;
        Some(PendingRelease { group: self.name.clone(), term: self.term, timeout_ms, session })
    }
}
