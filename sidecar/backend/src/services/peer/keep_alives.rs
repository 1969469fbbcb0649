//! Serves the keep-alives of other sidecars.
//!
//! The session of a caller that has lost its access is neither renewed nor ended. Its claims are promised until its
//! timeout, so it expires as if the caller had fallen silent. Only then does the caller hear that it is lost.

use std::time::Duration;

use coterie_core::command::{Command, Envelope};
use coterie_core::machine::PendingRelease;
use coterie_core::rights::Action;
use coterie_core::{GroupName, MemberName, SessionId, Term};
use coterie_mutants::{Mutant, is_on};
use coterie_proto::peer;
use coterie_proto::peer::session_alive::Result as Answer;
use coterie_replication::ProposeError;

use super::{Service, not_leader};
use crate::applications::sessions::ReleaseAck;
use crate::applications::sessions::tracker::{KeepAlive, KeepAliveResult};
use crate::base::limits;
use crate::transport::connection::Caller;
use crate::transport::link::failures::failure;

impl Service {
    pub(super) async fn keep_alive_all(&self, by: &Caller, request: peer::KeepAliveRequest) -> peer::KeepAliveResponse {
        let peer::KeepAliveRequest { member, incarnation, sessions } = request;
        if sessions.len() > limits::KEEP_ALIVES_MAX {
            return peer::KeepAliveResponse::default();
        }
        if !by.may_be(&member)
            && let Err(rejection) = self.rights(by).authorize(Action::ActForSidecar, String::new)
        {
            return peer::KeepAliveResponse { sessions: vec![not_renewed(rejection.into()); sessions.len()] };
        }

        let quorum_timeout = (sessions.len() == 1).then_some(Duration::from_millis(limits::STALL_MS));
        let (session, member) = (SessionId(0), MemberName(member));
        let mut keep_alive = KeepAlive { session, member, incarnation, release_acks: Vec::new() };
        let mut answers = Vec::with_capacity(sessions.len());
        for peer::SessionRef { partition, session, heard } in sessions {
            keep_alive.session = SessionId(session);
            keep_alive.release_acks = heard.into_iter().take(limits::RELEASES_MAX).map(release_ack_from_wire).collect();
            let answer = Box::pin(self.keep_alive_here(by, partition, &keep_alive, quorum_timeout)).await;
            answers.push(answer.unwrap_or_else(not_renewed));
        }
        peer::KeepAliveResponse { sessions: answers }
    }

    /// Handles one keep-alive. Without a leader lease, it waits up to `quorum_timeout` for a majority to confirm the
    /// leadership.
    async fn keep_alive_here(
        &self,
        by: &Caller,
        partition: Option<peer::Partition>,
        keep_alive: &KeepAlive,
        quorum_timeout: Option<Duration>,
    ) -> Result<peer::SessionAlive, ProposeError> {
        // A later generation answers that the session is lost.
        let (id, local) = self.local(partition, None)?;
        let allowed = self.rights(by).in_group(&id.group).authorize(Action::HoldSession, String::new);
        let allowed = if is_on(Mutant::ConfirmDeniedKeepAlive) { Ok(()) } else { allowed };
        if let Err(rejection) = &allowed
            && local.with_machine(|machine| machine.has_session(keep_alive.session))
        {
            if is_on(Mutant::EndWithdrawnSession) {
                let expiry = Envelope { request: None, command: Command::ExpireSessions(vec![keep_alive.session]) };
                Box::pin(local.propose(expiry.encode().into(), Duration::from_millis(limits::STALL_MS))).await.ok();
            }
            return Err(rejection.clone().into());
        }

        let tracker = self.host.session_trackers.get(&id).ok_or(ProposeError::NotLeader(None))?;
        let leader = || {
            let leadership = local.leadership().borrow().clone();
            KeepAliveResult::NotLeader(leadership.leader.filter(|_| leadership.has_quorum))
        };
        let result = match quorum_timeout {
            Some(quorum_timeout) => tracker.keep_alive(&local, keep_alive, quorum_timeout).await,
            None => tracker.keep_alive_by_lease(&local, keep_alive).unwrap_or_else(leader),
        };

        match result {
            KeepAliveResult::Alive(pending) => {
                // A new leader may have learned of the session only just now.
                allowed?;
                let claims = local.with_machine(|machine| peer::SessionClaims {
                    revision: machine.revision().0,
                    ids: machine.claim_ids(keep_alive.session),
                });
                let releases = pending.into_iter().map(release_to_wire).collect();
                Ok(peer::SessionAlive { result: Some(Answer::Alive(true)), releases, claims: Some(claims) })
            }
            KeepAliveResult::Lost => Ok(peer::SessionAlive { result: Some(Answer::Lost(true)), ..Default::default() }),
            KeepAliveResult::NotLeader(leader) => Err(ProposeError::NotLeader(leader)),
        }
    }
}

fn not_renewed(error: ProposeError) -> peer::SessionAlive {
    let result = match error {
        ProposeError::NotLeader(leader) => Answer::NotLeader(not_leader(leader)),
        ProposeError::Rejected(rejection) => Answer::Failure(failure(&rejection)),
    };
    peer::SessionAlive { result: Some(result), ..Default::default() }
}

fn release_ack_from_wire(peer::Release { group, term, ms }: peer::Release) -> ReleaseAck {
    ReleaseAck { group: GroupName::from(&*group), term: Term(term), left_ms: ms }
}

fn release_to_wire(PendingRelease { group, term, timeout_ms, session: _ }: PendingRelease) -> peer::Release {
    peer::Release { group: group.to_string(), term: term.0, ms: timeout_ms }
}
