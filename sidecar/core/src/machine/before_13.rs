//! The rules that only old logs still meet, and the conversions of the state that they have left. See [`crate::version`].
//!
//! A later rule that merely does not apply yet stays with its subject, behind a comparison with its version.
//!
//! Without moves of namespaces, a change of the rules treats a namespace's default partition group like this:
//!
//! | the namespace's registered sidecars | its default |
//! |---|---|
//! | there are none, or none could use the former default | changes at once |
//! | any could use it, and it is replaced or withdrawn | is *held* |
//! | the last has unregistered, or the change is undone | follows the rules again |
//!
//! A withdrawn default stays until a rule names another. Otherwise the namespace's next pod would share the cluster's.

use std::collections::{BTreeMap, BTreeSet};

use super::Machine;
use crate::ids::{PartitionGroupName, PrimitiveKind};
use crate::limits::NAMESPACES_MAX;
use crate::registry::{ClusterRegistry, PartitionSet, PrimitiveRecord, ReplicationOptions};
use crate::serving::{self, DefaultRecords as _, Requester};
use crate::tenancy::{Access, ClientIdentity, Tenancy};
use crate::version;

/// The results of one queue, while the first release's log is replayed. The newest is always kept. Exceeded: the oldest are dropped.
pub(super) const V1_RESULTS_BYTES_MAX: usize = 1024 * 1024;
/// The results of one partition, while the first release's log is replayed. Exceeded: the oldest are dropped.
pub(super) const V1_PARTITION_RESULTS_BYTES_MAX: usize = 64 * 1024 * 1024;

impl Machine {
    /// Converts the state for each feature that a raise `activates`.
    pub(super) fn convert_state_before_13(&mut self, activates: impl Fn(u32) -> bool) {
        if activates(version::BEGUN_TASKS) {
            self.queues.adopt_deliveries();
        }
        if activates(version::UNRECORDED_LOCKS) {
            self.registry.drop_default_lock_records();
        }
        if activates(version::UNUSED_NAMES) {
            self.registry.complete_options();
        }
        if activates(version::CLIENT_FLEETS) {
            self.registry.separate_clients();
        }
        if activates(version::NAMESPACE_MOVES) {
            self.registry.note_held_users();
        }
    }
}

impl ClusterRegistry {
    /// Changes a tenancy by the table at the top of this file.
    pub(super) fn replace_tenancy_without_moves(&mut self, name: &PartitionGroupName, tenancy: Option<&Tenancy>) {
        let mut held = self.usable_defaults();
        held.append(&mut self.held_defaults);

        let before: BTreeSet<&str> =
            self.tenancies.get(name).into_iter().flat_map(|it| it.default_namespaces()).collect();
        let after: BTreeSet<&str> = tenancy.into_iter().flat_map(Tenancy::default_namespaces).collect();
        for &withdrawn in before.difference(&after).take(NAMESPACES_MAX.saturating_sub(held.len())) {
            held.entry(withdrawn.to_owned()).or_insert_with(|| name.clone());
        }
        for &added in after.difference(&before).filter(|added| self.unidentified_client(added).is_some()) {
            if let Some(former) =
                self.next_default(added).filter(|it| *it != name && self.access(it, None) >= Access::Use)
            {
                held.entry(added.to_owned()).or_insert_with(|| former.clone());
            }
        }

        self.store_tenancy(name, tenancy);

        let usable = self.usable_defaults();
        held.retain(|namespace, group| {
            // Nobody leads in a deleted group. It is held only to keep its sidecars out of the cluster's default.
            let is_replaced = !self.partition_groups.contains_key(group) && self.default_by_rule(namespace).is_some();
            usable.get(namespace) != Some(group) && !is_replaced
        });
        self.held_defaults = held;
    }

    pub(super) fn must_hold(&self, namespace: &str, group: &PartitionGroupName) -> bool {
        self.client_identities.count_in(namespace) > 0
            || self.is_withdrawn_default(namespace, group)
            || self.access(group, None) >= Access::Use && self.unidentified_client(namespace).is_some()
    }

    /// Returns the defaults by the current rules, for the namespaces in which a registered sidecar can use its default.
    fn usable_defaults(&self) -> BTreeMap<String, PartitionGroupName> {
        let usable = self.client_identities.counts().filter_map(|(identity, _)| {
            let group = self.next_default(&identity.namespace)?;
            self.can_use(group, Some(identity)).then(|| (identity.namespace.clone(), group.clone()))
        });
        usable.collect()
    }

    /// Holds the defaults of a backup: those of its rules, and those that it held.
    pub(super) fn restore_holds_without_moves<'a>(
        &mut self,
        by_rule: impl Iterator<Item = (&'a str, &'a PartitionGroupName)>,
        held_defaults: &'a BTreeMap<String, PartitionGroupName>,
    ) {
        let former = by_rule.chain(held_defaults.iter().map(|(name, group)| (name.as_str(), group)));
        for (namespace, group) in former.take(NAMESPACES_MAX.saturating_sub(self.held_defaults.len())) {
            self.held_defaults.entry(namespace.to_owned()).or_insert_with(|| group.clone());
        }
        self.held_defaults = self.withdrawn_defaults();
    }

    /// Ends the hold that a client sidecar with this `former` identity was the reason for.
    pub(super) fn release_hold_without_moves(&mut self, former: Option<ClientIdentity>, version: u32) {
        let Some(former) = former else { return self.release_defaults(version) };
        if self.held_defaults.get(&former.namespace).is_some_and(|group| !self.must_hold(&former.namespace, group)) {
            self.held_defaults.remove(&former.namespace);
        }
    }

    /// Takes over the holds from below machine version 13, where one on the cluster's default is never a dismissal.
    pub(super) fn note_held_users(&mut self) {
        for (namespace, held) in self.held_defaults.clone() {
            if serving::group_of(self, Requester::Cluster) == Some(&held) {
                self.remember_user(&namespace);
            }
        }
        self.retain_holds(Self::awaits_move);
    }

    /// Drops the records of locks without replication options. These locks stay in their partitions.
    pub(super) fn drop_default_lock_records(&mut self) {
        self.primitives.retain(|address, record| {
            address.kind != PrimitiveKind::Lock.label() || record.options != ReplicationOptions::default()
        });
    }

    /// Gives options to the records that have none and live outside their default set, so that none is taken for
    /// ordinary. Below machine version 8, a name that is deleted and used again gets such a record.
    pub(super) fn complete_options(&mut self) {
        let records = self.primitives.clone();
        for (address, record) in records.iter().filter(|(address, record)| record.is_default(address)) {
            let Some(group) = self.partition_groups.get(&address.partition_group) else { continue };
            if record.set != record.options.set_index(group, &address.kind)
                && let Some(PartitionSet { backups, is_asynchronous }) = group.sets().nth(record.set as usize)
            {
                let options = ReplicationOptions { backups, is_asynchronous: Some(is_asynchronous) };
                self.primitives.insert(address.clone(), PrimitiveRecord { options, ..*record });
            }
        }
    }
}
