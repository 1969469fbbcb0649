//! Checks the callers of the peer port against the [table of rights](coterie_core::rights).

use std::sync::{Arc, OnceLock};

use coterie_core::registry::Exclusion;
use coterie_core::rights::{self, Action, Right};
use coterie_core::tenancy::Access;
use coterie_core::{ErrorCode, PartitionGroupName, Rejection};
use coterie_mutants::{Mutant, is_on};

use crate::base::audit::AuditedCall;
use crate::base::partitions::Partitions;
use crate::base::rejections::invalid;
use crate::cluster::tenancy::RulesLease;
use crate::routing::router::Router;
use crate::transport::connection::Caller;

/// What the rights of callers are checked against.
pub(crate) struct Authorizer {
    pub(crate) rules_lease: Arc<RulesLease>,
    pub(crate) partitions: Partitions,
    /// Has the audit log.
    pub(crate) router: Router,
}

/// What a caller may do, for the time of one call.
pub(super) struct Rights<'a> {
    authorizer: &'a Authorizer,
    caller: &'a Caller,
    group: Option<&'a PartitionGroupName>,
    /// The caller's access to `group`. A whole batch costs one lookup.
    access: OnceLock<Result<Result<Access, Exclusion>, Rejection>>,
}

impl<'a> Rights<'a> {
    /// Returns the rights outside any partition group.
    pub(super) fn new(authorizer: &'a Authorizer, caller: &'a Caller) -> Self {
        Self { authorizer, caller, group: None, access: OnceLock::new() }
    }

    /// Returns the same caller's rights in a partition group.
    pub(super) fn in_group(&self, group: &'a PartitionGroupName) -> Self {
        Self { group: Some(group), ..Self::new(self.authorizer, self.caller) }
    }

    /// Checks an action, and writes its audit line if it has one. `target` names its primitive.
    pub(super) fn authorize(&self, action: Action, target: impl FnOnce() -> String) -> Result<(), Rejection> {
        let checked = self.check(action);

        let is_denied = checked.as_ref().is_err_and(|rejection| rejection.code == ErrorCode::Forbidden);
        if is_denied || (checked.is_ok() && action.is_destructive()) {
            self.authorizer.router.audit_log().record(&AuditedCall {
                sidecar: self.caller.sidecar(),
                identity: self.caller.identity(),
                from: self.caller.from,
                action,
                partition_group: self.group.map_or("", PartitionGroupName::as_str),
                target: &target(),
                is_denied,
            });
        }
        checked
    }

    /// Checks an action without an audit line.
    ///
    /// # Errors
    /// `forbidden`; `no_quorum` if this member may lack the rules.
    pub(super) fn check(&self, action: Action) -> Result<(), Rejection> {
        let roles = self.caller.roles;
        let (has_role, whose) = match action.right() {
            Right::Access(needed) if roles.client && !roles.member => return self.check_access(action, needed),
            Right::Access(_) | Right::Sidecar => (roles.client, "a member's or a client sidecar's"),
            Right::Member => (roles.member, "a member's"),
            Right::Backup => (roles.backup, "a backup's or the operator's"),
            Right::Operator => (roles.operator, "the operator's"),
            Right::Nobody => (false, "that sidecar's own"),
        };
        if has_role {
            return Ok(());
        }

        let who = self.caller.sidecar().map_or("this caller".to_owned(), |name| format!("sidecar `{name}`"));
        let message = format!("{who} may not {}: that takes {whose} certificate", action.phrase());
        Err(Rejection::new(ErrorCode::Forbidden, message))
    }

    fn check_access(&self, action: Action, needed: Access) -> Result<(), Rejection> {
        let group = self.group.ok_or_else(|| invalid("partition", "is missing; name the partition"))?;
        let granted = self.access.get_or_init(|| self.look_up(group)).clone()?;
        let granted = granted.map_err(|why| rights::excluded(self.caller.identity(), action, group, why))?;
        if granted >= needed || (is_on(Mutant::LetReaderWrite) && (granted, needed) == (Access::Read, Access::Use)) {
            return Ok(());
        }
        Err(rights::lacks_access(self.caller.identity(), action, group, needed, granted))
    }

    fn look_up(&self, group: &PartitionGroupName) -> Result<Result<Access, Exclusion>, Rejection> {
        let view = self.authorizer.rules_lease.current_view()?;
        let registry = &view.registry;

        // The management group holds no primitive, and its log is shared by all tenants.
        if group.is_system() && registry.has_rules() {
            return Ok(Ok(Access::None));
        }

        // A new group may have rules that this view lacks, and the replicas of a deleted one outlast its rules.
        let is_unknown = !group.is_system() && !registry.partition_groups.contains_key(group);
        let has_replica = || self.authorizer.partitions.all().iter().any(|(id, _)| id.group == *group);
        if is_unknown && (registry.has_rules() || has_replica()) {
            let message = format!("partition group {group} is not formed, or was just deleted");
            return Err(Rejection::new(ErrorCode::NoQuorum, message));
        }
        Ok(registry.sidecar_access(group, self.caller.identity(), self.caller.sidecar()))
    }
}
