//! The quotas on what the registry records: names and client sidecars.

use std::collections::BTreeMap;

use super::stems::stem;
use crate::code::{Rejection, limit_reached};
use crate::ids::{MemberName, PartitionGroupName, PrimitiveKind};
use crate::registry::{ClusterRegistry, PrimitiveAddress};
use crate::tenancy::{Access, ClientIdentity};

/// The names from which a rejection finds the most common stem.
const SAMPLED_NAMES: usize = 100;

impl ClusterRegistry {
    /// Checks that one more name fits its partition group's quota. Groups can always take a quarter of it, so that
    /// many maps stop no election.
    ///
    /// # Errors
    /// `limit_reached`.
    pub fn check_names_quota(&self, new: &PrimitiveAddress) -> Result<(), Rejection> {
        let group = &new.partition_group;
        let used = self.primitive_count(group);
        let Some(quota) = self.quota(group).names.filter(|quota| used >= *quota as usize) else { return Ok(()) };

        let live = || self.primitives.of_group(group).filter(|(_, record)| !record.is_deleted);
        let is_group = |address: &PrimitiveAddress| address.kind == PrimitiveKind::Group.label();
        let reserve = quota.div_ceil(4) as usize;
        if is_group(new) && live().filter(|(address, _)| is_group(address)).take(reserve).count() < reserve {
            return Ok(());
        }

        let step = used / SAMPLED_NAMES + 1;
        let mut by_stem = BTreeMap::new();
        for (address, _) in live().step_by(step) {
            by_stem.entry((&address.kind, stem(&address.name))).or_insert((0, address)).0 += step;
        }
        let commonest = match by_stem.into_values().max() {
            Some((count, it)) if count > step => {
                format!(", about {} like the {} `{}`", count.min(used), it.kind, it.name)
            }
            Some((_, it)) => format!(", such as the {} `{}`", it.kind, it.name),
            None => String::new(),
        };
        Err(limit_reached(format!(
            "partition group `{group}` has reached its quota of {quota} names: it holds {used}{commonest}; delete groups or \
             maps, or raise its `quota.names`"
        )))
    }

    /// Returns the client sidecars that count against a partition group's quota.
    pub fn client_count(&self, group: &PartitionGroupName) -> usize {
        self.charged_clients(group).map(|(_, count)| count).sum()
    }

    /// Checks that a client sidecar fits the quotas that it counts against. One that restarts takes no further place.
    pub(super) fn check_client_quotas(&self, name: &MemberName, identity: &ClientIdentity) -> Result<(), Rejection> {
        let recorded = self.client_identities.get(name);
        for (group, tenancy) in &self.tenancies {
            let is_added =
                || self.is_charged(group, identity) && !recorded.is_some_and(|it| self.is_charged(group, it));
            let Some(quota) = tenancy.quota.client_sidecars.filter(|_| is_added()) else { continue };
            let used = self.client_count(group);
            if used < quota as usize {
                continue;
            }

            let largest = self.charged_clients(group).max_by_key(|(_, count)| *count);
            let largest =
                largest.map(|(it, count)| format!(", {count} with the ServiceAccount `{it}`")).unwrap_or_default();
            return Err(limit_reached(format!(
                "partition group `{group}` has reached its quota of {quota} client sidecars: it has {used}{largest}; stop \
                 some, or raise its `quota.clientSidecars` (`quota.client-sidecars` in a configuration file)"
            )));
        }
        Ok(())
    }

    fn charged_clients(&self, group: &PartitionGroupName) -> impl Iterator<Item = (&ClientIdentity, usize)> {
        self.client_identities.counts().filter(move |(identity, _)| self.is_charged(group, identity))
    }

    /// A sidecar that can use its default counts only there, and a reader nowhere. So a guest neither takes a tenant's
    /// places, nor is kept out of the cluster by a full tenant.
    fn is_charged(&self, group: &PartitionGroupName, identity: &ClientIdentity) -> bool {
        let can_use = |group: &PartitionGroupName| self.access(group, Some(identity)) >= Access::Use;
        if group.is_system() || !can_use(group) {
            return false;
        }
        let default = self.namespace_default(&identity.namespace).or(self.default_group.as_ref());
        default.is_none_or(|default| default == group || !can_use(default))
    }
}
