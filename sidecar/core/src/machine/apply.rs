//! Applies one command: checks its version, deduplicates it, and passes it to its primitive.

use super::context::ApplyContext;
use super::dedup::Verdict;
use super::{Machine, request_fingerprint, term_history};
use crate::code::ErrorCode;
use crate::command::{Command, Envelope, Event, EventKind, GroupEvent, LeaveReason, Outcome, Reply};
use crate::ids::{GroupName, PartitionGroupName, Revision};
use crate::version;

/// The result of applying one command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    /// The outcome for the caller.
    pub outcome: Outcome,
    /// The events for watchers, in order.
    pub events: Vec<Event>,
}

impl Machine {
    /// Applies one command at `revision`. `proposed_ms` is the leader's wall-clock timestamp.
    ///
    /// A retried request returns its stored outcome without events. A group view or the state of a lock request in that
    /// outcome is current (see [`GroupView::revision`]). A request ID that was used for a different request is rejected
    /// with `invalid_argument`.
    ///
    /// # Errors
    /// The command raises the version beyond what this binary supports. Nothing has changed, and the replica must apply
    /// no further commands.
    ///
    /// # Panics
    /// If `revision` is not above the previous one. Applying a command twice would make replicas diverge.
    pub fn apply(
        &mut self,
        revision: Revision,
        proposed_ms: u64,
        envelope: &Envelope,
    ) -> Result<Applied, version::UnknownMachineVersion> {
        self.apply_in(None, revision, proposed_ms, envelope)
    }

    /// Like [`Machine::apply`], for a partition of this partition group. It checks the tokens of its own groups and locks.
    ///
    /// # Errors
    /// See [`Machine::apply`].
    pub fn apply_in(
        &mut self,
        group: Option<&PartitionGroupName>,
        revision: Revision,
        proposed_ms: u64,
        envelope: &Envelope,
    ) -> Result<Applied, version::UnknownMachineVersion> {
        self.check_supported(&envelope.command)?;
        #[cfg(coterie_mutants)]
        self.count();
        assert!(revision > self.revision, "command {revision} comes after command {}", self.revision);
        self.revision = revision;
        if let Err(rejection) = version::require("the command", envelope.command.version(), self.version) {
            // An older binary cannot decode the command and skips it, so nothing else may change here either.
            return Ok(Applied { outcome: Err(rejection), events: Vec::new() });
        }
        if self.must_rewind_schedules(proposed_ms) {
            self.schedules.rewind(proposed_ms, revision);
        }
        self.now_ms =
            if self.version >= version::CORRECTED_CLOCKS { proposed_ms } else { self.now_ms.max(proposed_ms) };
        let mut context = ApplyContext {
            version: self.version,
            revision,
            term_floor: self.term_floor,
            now_ms: self.now_ms,
            proposed_ms,
            time_ms: self.time_ms,
            events: Vec::new(),
        };
        let outcome = match envelope.request {
            None => self.execute(group, &mut context, &envelope.command),
            Some(request) => {
                let fingerprint = request_fingerprint::fingerprint(&envelope.command);
                match self.dedup.admit(request, fingerprint, &context) {
                    Verdict::Rejected(rejection) => Err(rejection),
                    Verdict::Applied(outcome) => self.refresh(&envelope.command, outcome),
                    Verdict::New => {
                        let outcome = self.execute(group, &mut context, &envelope.command);
                        if !needs_new_session(&envelope.command, &outcome) {
                            self.dedup.store(request, fingerprint, &context, &outcome);
                        }
                        outcome
                    }
                }
            }
        };
        let outcome = match outcome {
            Ok(Reply::Refused(refusal)) => Err(refusal.into()),
            other => other,
        };

        debug_assert!(outcome.is_ok() || context.has_only_expiries(), "a rejected command changes nothing itself");
        self.index_releases(&context.events);
        self.record_terms(&context, term_history::cause_of(&envelope.command));
        Ok(Applied { outcome, events: context.events })
    }

    /// Consumes the revision of a command that cannot be decoded, so that the next command has the same revision on all
    /// replicas.
    pub fn skip(&mut self) -> Revision {
        self.skip_revisions(1)
    }

    /// Skips revisions that an asynchronous primary may have issued before it failed.
    pub fn skip_revisions(&mut self, revisions: u64) -> Revision {
        self.revision = Revision(self.revision.0 + revisions);
        self.revision
    }

    /// Updates the index of pending releases. Each starts and ends with an event.
    pub(super) fn index_releases(&mut self, events: &[Event]) {
        for Event { id: _, primitive, kind } in events {
            let EventKind::Group(event) = kind else { continue };
            let group = || GroupName::from(&*primitive.name);
            match event {
                GroupEvent::Releasing { .. } => {
                    let release = self.groups.get(&group()).and_then(|group| group.pending_release());
                    self.releasing.extend(release.map(|release| (group(), release)));
                }
                GroupEvent::Vacated { .. } | GroupEvent::Deleted if !self.releasing.is_empty() => {
                    self.releasing.remove(&group());
                }
                GroupEvent::Vacated { .. }
                | GroupEvent::Deleted
                | GroupEvent::Joined(_)
                | GroupEvent::Left { .. }
                | GroupEvent::Updated(_)
                | GroupEvent::Term(_)
                | GroupEvent::Elected { .. }
                | GroupEvent::Promoted { .. }
                | GroupEvent::Config { .. } => {}
            }
        }
    }

    fn execute(
        &mut self,
        group: Option<&PartitionGroupName>,
        context: &mut ApplyContext,
        command: &Command,
    ) -> Outcome {
        match command {
            Command::OpenSession { member, incarnation, ttl_ms } => {
                self.open_session(context, member, *incarnation, *ttl_ms)
            }
            Command::OpenSubsession { parent, key } => self.open_subsession(context, *parent, *key),
            Command::CloseSession(session) => {
                self.end_sessions(context, &[*session], &LeaveReason::SessionClosed);
                Ok(Reply::Done)
            }
            Command::ExpireSessions(sessions) => {
                self.end_sessions(context, sessions, &LeaveReason::SessionExpired);
                Ok(Reply::Done)
            }
            Command::Group { name, op } => self.change_group(context, name, op),
            Command::Registry(op) => self.change_registry(context, op),
            Command::Map { name, op } => self.change_map(context, name, op, None),
            Command::FencedMap { name, fence, op } => match self.check_token_is_issued(group, name, fence) {
                Some(refusal) => Ok(Reply::Refused(refusal)),
                None => self.change_fenced_map(context, name, fence, op),
            },
            Command::Lock { name, op } => self.change_lock(context, name, op),
            Command::RaiseVersion(to) => self.raise_version(*to),
            Command::Queue { id, op } => self.change_queue(context, id, op),
            Command::RaiseTerms(generation) => self.raise_terms(*generation),
            Command::Succeed { known, generation } => self.succeed(*known, *generation),
            Command::Recover(recovery) => self.recover(context, *recovery),
            Command::ExpireResults => {
                self.dedup.expire(context);
                Ok(Reply::Done)
            }
            Command::Trim(trim) => self.trim(context, trim),
            Command::ForgetOutcomes { clients } => Ok(self.dedup.forget(*clients)),
            Command::ExpireEntries => {
                self.maps.expire(context);
                Ok(Reply::Done)
            }
            Command::Schedule { queue, name, op } => self.change_schedule(context, (queue.clone(), name.clone()), op),
        }
    }
}

/// Returns whether a write to a map has met a session that has ended. Its sidecar then sends it again with a new session
/// and the same request ID, so that it is applied once however many sessions and sidecars it takes.
fn needs_new_session(command: &Command, outcome: &Outcome) -> bool {
    outcome.as_ref().is_err_and(|rejection| rejection.code == ErrorCode::SessionUnknown)
        && matches!(command, Command::Map { .. } | Command::FencedMap { .. })
}
