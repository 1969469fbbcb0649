//! Keeps each namespace on its default partition group until an administrator moves it, from machine version 13 on.
//!
//! | event | the namespace's default |
//! |---|---|
//! | it gets its first rule with `default`, and has never used the cluster's default | follows the rule |
//! | it gets that rule, and has used the cluster's default | is *held* |
//! | the rule is withdrawn, or its partition group is deleted | is *held* |
//! | sidecars start or stop | stays |
//! | the change is undone | follows the rules again |
//! | the held group is gone, and the group of a new rule is created | follows the rule |
//! | it is moved, which takes that it has no sidecar | follows the rules |

use std::collections::{BTreeMap, BTreeSet};

use crate::code::{ErrorCode, Rejection, limit_reached};
use crate::command::{Outcome, Refusal, Reply};
use crate::ids::{MemberName, PartitionGroupName};
use crate::limits::NAMESPACES_MAX;
use crate::registry::ClusterRegistry;
use crate::serving::{self, DefaultRecords as _, Requester};
use crate::tenancy::{Access, ClientIdentity, Tenancy};
use crate::version;

impl ClusterRegistry {
    /// Returns the namespaces that use the cluster's default in a backup of this machine version.
    pub fn users_to_restore(&self, version: u32) -> BTreeSet<String> {
        let mut registry = self.clone();
        if version < version::NAMESPACE_MOVES {
            registry.note_held_users();
        }
        registry.note_default_users(version::NAMESPACE_MOVES);
        registry.default_users.keys().cloned().collect()
    }

    /// Returns the namespaces of a backup to which this cluster's newer rules give other names.
    pub fn moved_by_restore(&self, backup: &Self, users: &BTreeSet<String>) -> Vec<&str> {
        let is_moved = |namespace: &&str| {
            let rule = self.default_by_rule(namespace);
            (users.contains(*namespace) || backup.namespace_default(namespace).is_some())
                && rule != backup.default_by_rule(namespace)
                && rule != serving::group_of(backup, Requester::Client(namespace))
        };
        self.tenancies.values().flat_map(|tenancy| tenancy.default_namespaces()).filter(is_moved).collect()
    }

    pub(in crate::machine) fn remember_user(&mut self, namespace: &str) {
        if !self.is_default_user(namespace) {
            self.default_users.insert(namespace.to_owned(), ());
        }
    }

    /// Forgets the users of the cluster's default that a rule serves. Losing that rule dismisses them like any tenant.
    fn forget_served_users(&mut self) {
        for namespace in self.tenancies.values().flat_map(|tenancy| tenancy.default_namespaces()) {
            if !self.held_defaults.contains_key(namespace) {
                self.default_users.remove(namespace);
            }
        }
    }

    /// Remembers the namespaces whose running sidecars use the cluster's default, before that evidence changes.
    pub(in crate::machine) fn note_default_users(&mut self, version: u32) {
        if version >= version::NAMESPACE_MOVES {
            for (identity, _) in self.client_identities.clone().counts() {
                self.note_default_user(identity.clone());
            }
        }
    }

    /// Remembers a sidecar's namespace if it uses the cluster's default. A CronJob has data, but mostly no sidecar.
    pub(super) fn note_default_user(&mut self, identity: ClientIdentity) {
        let is_new =
            !self.is_default_user(&identity.namespace) && self.namespace_default(&identity.namespace).is_none();
        let default = serving::group_of(self, Requester::Cluster);
        if is_new && default.is_some_and(|group| self.can_use(group, Some(&identity))) {
            self.default_users.insert(identity.namespace, ());
        }
    }

    /// While the record is full, every namespace counts.
    fn is_default_user(&self, namespace: &str) -> bool {
        self.default_users.len() >= NAMESPACES_MAX || self.default_users.contains_key(namespace)
    }

    pub(in crate::machine) fn can_use(&self, group: &PartitionGroupName, identity: Option<&ClientIdentity>) -> bool {
        self.partition_groups.contains_key(group) && self.access(group, identity) >= Access::Use
    }

    /// A sidecar with a certificate of an earlier release has no identity. Outside its Cluster's namespace it is named
    /// `POD.NAMESPACE`, and any other may belong to every namespace.
    pub(in crate::machine) fn unidentified_client(&self, namespace: &str) -> Option<&MemberName> {
        if self.client_identities.len() >= self.clients.len() {
            return None;
        }
        let may_belong = |name: &MemberName| name.as_str().split_once('.').is_none_or(|(_, own)| own == namespace);
        self.clients.keys().find(|name| may_belong(name) && self.client_identities.get(*name).is_none())
    }

    /// Limits the namespaces that get a rule. A withdrawal must neither fail nor forget one.
    pub(super) fn check_room_for_holds(&self, tenancy: &Tenancy) -> Result<(), Rejection> {
        let is_new = |namespace| self.namespace_default(namespace).is_none();
        if self.held_defaults.len() >= NAMESPACES_MAX && tenancy.default_namespaces().any(is_new) {
            return Err(limit_reached(format!(
                "clients: {NAMESPACES_MAX} namespaces keep a former default, which is the limit; move those that are gone"
            )));
        }
        Ok(())
    }

    /// Holds the defaults that the `next` rules of a partition group could change.
    pub(super) fn hold_defaults(&mut self, name: &PartitionGroupName, next: Option<&Tenancy>) {
        let present = self.tenancies.get(name).cloned();
        for namespace in present.as_deref().into_iter().chain(next).flat_map(Tenancy::default_namespaces) {
            let Some(group) = serving::group_of(self, Requester::Client(namespace)) else { continue };
            let is_tenant = self.namespace_default(namespace).is_some();
            let may_have_used = self.is_default_user(namespace)
                || (self.can_use(group, None) && self.unidentified_client(namespace).is_some());
            if is_tenant || may_have_used {
                self.held_defaults.insert(namespace.to_owned(), group.clone());
            }
            if !is_tenant && may_have_used {
                self.remember_user(namespace);
            }
        }
    }

    /// Returns whether a hold makes a difference. A tenant's group may happen to be the cluster's default, and its
    /// dismissed namespaces must not follow when that default changes.
    pub(in crate::machine) fn awaits_move(&self, namespace: &str, held: &PartitionGroupName) -> bool {
        let is_dismissed = self.default_by_rule(namespace).is_none() && !self.default_users.contains_key(namespace);
        is_dismissed || self.next_default(namespace) != Some(held)
    }

    pub(in crate::machine) fn retain_holds(&mut self, keeps: impl Fn(&Self, &str, &PartitionGroupName) -> bool) {
        let mut held = std::mem::take(&mut self.held_defaults);
        held.retain(|namespace, group| keeps(self, namespace, group));
        self.held_defaults = held;
        self.forget_served_users();
    }

    /// Returns whether a new tenant may have had terms in the cluster's default before its use was remembered.
    pub(super) fn may_succeed_default(&self, tenant: &PartitionGroupName) -> bool {
        let is_open = |group| self.can_use(group, None) && self.primitive_count(group) > 0;
        self.tenancies.get(tenant).is_some_and(|tenancy| tenancy.default_namespaces().next().is_some())
            && serving::group_of(self, Requester::Cluster).is_some_and(is_open)
    }

    /// Returns whether a rule with `default` would take a namespace from the cluster's default to an existing group.
    /// Its terms must rise first, because a namespace whose use is not remembered gets no hold.
    pub fn would_leave_default(&self, namespace: &str, to: &PartitionGroupName) -> bool {
        self.partition_groups.contains_key(to)
            && self.namespace_default(namespace).is_none()
            && serving::group_of(self, Requester::Cluster).is_some_and(|default| default != to)
    }

    /// Gives a new partition group the namespaces of its rules whose held group is gone. They leave nothing behind, and
    /// the deletion has ended the generation of their terms.
    pub(super) fn adopt_removed_tenants(&mut self, created: &PartitionGroupName) {
        self.retain_holds(|registry, namespace, held| {
            registry.partition_groups.contains_key(held) || registry.default_by_rule(namespace) != Some(created)
        });
    }

    /// Keeps the namespaces of a backup where they were, except those to which this cluster's rules give a newer default.
    pub(super) fn restore_holds(
        &mut self,
        by_rule: &BTreeMap<&str, &PartitionGroupName>,
        held: &BTreeMap<String, PartitionGroupName>,
    ) {
        let held = held.iter().map(|(namespace, group)| (namespace.as_str(), group));
        for (namespace, group) in held.chain(by_rule.clone()) {
            if self.default_by_rule(namespace).is_none_or(|rule| by_rule.get(namespace) == Some(&rule)) {
                self.held_defaults.entry(namespace.to_owned()).or_insert_with(|| group.clone());
            }
        }
        self.retain_holds(Self::awaits_move);
    }

    /// Checks that a namespace can move to a partition group, or is there already.
    ///
    /// # Errors
    /// What the administrator must do first.
    pub fn check_move(&self, namespace: &str, to: &PartitionGroupName) -> Result<(), Refusal> {
        if self.next_default(namespace) != Some(to) {
            return Err(Refusal::NotNextDefault { namespace: namespace.to_owned(), to: to.clone() });
        }
        let Some(held) = self.held_default(namespace).filter(|held| *held != to) else { return Ok(()) };

        let identified = self.client_identities.iter().find(|(_, it)| it.namespace == namespace).map(|(name, _)| name);
        match identified.or_else(|| self.unidentified_client(namespace).filter(|_| self.can_use(held, None))) {
            Some(name) => Err(Refusal::NamespaceRunning { namespace: namespace.to_owned(), sidecar: name.clone() }),
            None => Ok(()),
        }
    }

    pub(super) fn move_namespace(&mut self, namespace: &str, to: &PartitionGroupName, generation: u64) -> Outcome {
        if let Err(refusal) = self.check_move(namespace, to) {
            return Ok(Reply::Refused(refusal));
        }
        // The former group may have reached a later generation meanwhile.
        if self.held_defaults.contains_key(namespace) && generation != self.ended_generations {
            return Err(Rejection::new(ErrorCode::Overloaded, "the cluster changed during the move; retry"));
        }

        if self.held_defaults.remove(namespace).is_some() {
            self.remember_user(namespace);
            self.forget_served_users();
        }
        Ok(Reply::Done)
    }
}
