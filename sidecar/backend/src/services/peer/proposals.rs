//! Checks the commands of a client sidecar before they are proposed. Each has its own verdict.
//!
//! A batch of routine commands that the caller may send passes at once. Any other is judged by a confirmed leader, which
//! knows every claim that was acknowledged. So a follower neither denies a call by mistake, nor repeats its audit line.

use std::time::Duration;

use bytes::Bytes;
use coterie_core::command::{self, Command, Envelope, GroupOp, Outcome};
use coterie_core::machine::Machine;
use coterie_core::rights::{Action, Intent, command_target};
use coterie_core::{ErrorCode, Rejection, Revision};
use coterie_replication::{Partition, ProposeError};

use crate::services::rights::Rights;
use crate::transport::connection::Caller;

/// The revision and the outcome of one command, or why it has none.
pub(super) type CommandResult = Result<(Revision, Outcome), ProposeError>;

/// Judges the commands of one caller at one replica.
pub(super) struct ProposalCheck<'a> {
    pub(super) caller: &'a Caller,
    /// The caller's rights in the replica's partition group.
    pub(super) rights: Rights<'a>,
    pub(super) local: &'a Partition,
}

impl ProposalCheck<'_> {
    /// Removes the commands that must not be proposed. Returns their results with their positions, in order.
    pub(super) async fn take_refused(
        &self,
        bodies: &mut Vec<Bytes>,
        timeout: Duration,
    ) -> Result<Vec<(usize, CommandResult)>, ProposeError> {
        if self.caller.roles.member || bodies.iter().all(|body| self.is_routine(body)) {
            return Ok(Vec::new());
        }
        if !self.local.leads_by_lease() {
            Box::pin(self.local.confirm_leadership(timeout)).await?;
        }

        let mut refused = Vec::new();
        for (position, mut body) in std::mem::take(bodies).into_iter().enumerate() {
            match self.judge(&mut body) {
                Ok(None) => bodies.push(body),
                Ok(Some(unissued)) => {
                    refused.push((position, Ok((self.local.with_machine(Machine::revision), Err(unissued)))))
                }
                Err(rejection) => refused.push((position, Err(rejection.into()))),
            }
        }
        Ok(refused)
    }

    fn is_routine(&self, body: &[u8]) -> bool {
        let Ok(envelope) = decode(body) else { return false };
        let Intent { action, partition_group, if_issued } = self.intent(&envelope);
        let checked = match partition_group {
            Some(group) => self.rights.in_group(group).check(action),
            None => self.rights.check(action),
        };
        checked.is_ok() && !action.is_destructive() && if_issued.is_none() && !self.needs_term(&envelope.command)
    }

    /// Returns whether a command would depose the leader of any term, although the caller may not.
    fn needs_term(&self, command: &Command) -> bool {
        matches!(command, Command::Group { op: GroupOp::StepDown { if_term: None, .. }, .. })
            && self.rights.check(Action::DeposeForeignLeader).is_err()
    }

    /// Authorizes a command. If it names a claim that is not issued yet, returns what the state machine would answer at
    /// this moment: once proposed, the command might meet that claim as another sidecar's.
    fn judge(&self, body: &mut Bytes) -> Result<Option<Rejection>, Rejection> {
        let mut envelope = decode(body)?;
        if self.needs_term(&envelope.command) {
            self.local.with_machine(|machine| machine.pin_step_down(&mut envelope.command));
            *body = envelope.encode().into();
        }

        let Intent { action, partition_group, if_issued } = self.intent(&envelope);
        let elsewhere = partition_group.map(|group| self.rights.in_group(group));
        let rights = elsewhere.as_ref().unwrap_or(&self.rights);
        rights.authorize(action, || command_target(&envelope.command))?;

        let message =
            "the partition has not issued this ID, token, term or attempt; give one that a response has returned";
        Ok(if_issued
            .filter(|(foreign, _)| rights.check(*foreign).is_err())
            .map(|(_, code)| Rejection::new(code, message)))
    }

    fn intent<'a>(&self, envelope: &'a Envelope) -> Intent<'a> {
        let intent = Intent::of_command(&envelope.command, |claim| {
            self.local.with_machine(|machine| machine.ownership(claim, |sidecar| self.caller.may_be(sidecar.as_str())))
        });

        let is_undo = intent.action.is_destructive() && self.local.with_machine(|machine| machine.is_undo(envelope));
        if is_undo { Action::Write.into() } else { intent }
    }
}

fn decode(body: &[u8]) -> Result<Envelope, Rejection> {
    command::decode::<Envelope>("command", body).map_err(|error| {
        let code = if error.is_unknown_version() { ErrorCode::NotInThisVersion } else { ErrorCode::InvalidArgument };
        Rejection::new(code, error.to_string())
    })
}
