//! Audits the destructive calls of this sidecar's own applications.

use coterie_core::command::Command;
use coterie_core::machine::{ClaimRef, Ownership};
use coterie_core::rights::{Action, Intent, command_target};
use coterie_core::{ErrorCode, PartitionId, Rejection};

use super::Router;
use crate::base::audit::{AuditLog, AuditedCall};

/// A destructive call in flight. Dropping it writes the line, because a cancelled call may still be applied.
pub struct PendingAudit<'a> {
    router: &'a Router,
    action: Action,
    partition: &'a PartitionId,
    target: String,
    is_denied: bool,
}

impl PendingAudit<'_> {
    /// Writes the line, unless a member has denied the call and has logged that.
    pub fn finish<T>(mut self, result: &Result<T, Rejection>) {
        self.is_denied = result.as_ref().is_err_and(|rejection| rejection.code == ErrorCode::Forbidden);
        drop(self);
    }
}

impl Drop for PendingAudit<'_> {
    fn drop(&mut self) {
        if !self.is_denied {
            self.router.audit(self.action, self.partition, &self.target);
        }
    }
}

impl Router {
    /// Returns this sidecar's audit log.
    pub(crate) fn audit_log(&self) -> &AuditLog {
        &self.0.audit_log
    }

    /// Writes the audit line for a destructive call of a local application. No other sidecar checks a member's calls.
    pub(crate) fn audit(&self, action: Action, partition: &PartitionId, target: &str) {
        let (sidecar, partition_group) = (Some(self.0.own.as_str()), partition.group.as_str());
        let call =
            AuditedCall { sidecar, identity: None, from: None, action, partition_group, target, is_denied: false };
        self.0.audit_log.record(&call);
    }

    /// Starts the audit of a command, if it is destructive. `owner` tells whether this sidecar holds a claim.
    pub fn begin_audit<'a>(
        &'a self,
        partition: &'a PartitionId,
        command: &Command,
        owner: impl Fn(ClaimRef<'_>) -> Ownership,
    ) -> Option<PendingAudit<'a>> {
        let action = Some(Intent::of_command(command, owner).action).filter(|action| action.is_destructive())?;
        Some(PendingAudit { router: self, action, partition, target: command_target(command), is_denied: false })
    }
}
