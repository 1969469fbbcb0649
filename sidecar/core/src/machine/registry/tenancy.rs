//! Records rules, quotas and the identities of client sidecars, from machine version 11 on. No command is checked
//! against the rules here: the member that serves a call does that.
//!
//! Sidecars of one namespace with different defaults would elect a leader each. Rejecting the change would block a
//! withdrawal, so the rules change at once and the default follows later. [`super::namespaces`] says when.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::check_not_reserved;
use crate::code::limit_reached;
use crate::command::{Outcome, Refusal, Reply};
use crate::ids::{MemberName, PartitionGroupName};
use crate::limits::TENANCIES_MAX;
use crate::registry::{ClusterRegistry, MemberRecord};
use crate::serving::DefaultRecords as _;
use crate::tenancy::{ClientIdentity, Quota, Tenancy};
use crate::version;

impl ClusterRegistry {
    pub(super) fn set_tenancy(&mut self, name: &PartitionGroupName, tenancy: &Tenancy, version: u32) -> Outcome {
        check_not_reserved("partition_group", name)?;
        for namespace in tenancy.default_namespaces() {
            if let Some(other) = self.default_by_rule(namespace).filter(|other| *other != name) {
                let (namespace, partition_group) = (namespace.to_owned(), other.clone());
                return Ok(Reply::Refused(Refusal::SecondDefault { namespace, partition_group }));
            }
        }

        if version >= version::NAMESPACE_MOVES {
            self.check_room_for_holds(tenancy)?;
        }

        let tenancy = Some(tenancy).filter(|tenancy| **tenancy != Tenancy::default());
        if tenancy.is_some() && !self.tenancies.contains_key(name) && self.tenancies.len() >= TENANCIES_MAX {
            return Err(limit_reached(format!(
                "{TENANCIES_MAX} partition groups have rules or a quota, which is the limit; delete one that was never created"
            )));
        }

        self.replace_tenancy(name, tenancy, version);
        if tenancy.is_some_and(|tenancy| tenancy.clients.is_some()) {
            self.end_sharing(name);
        }
        Ok(Reply::Done)
    }

    pub(super) fn replace_tenancy(&mut self, name: &PartitionGroupName, tenancy: Option<&Tenancy>, version: u32) {
        if self.tenancies.get(name).map(Arc::as_ref) == tenancy {
            return;
        }

        if version >= version::NAMESPACE_MOVES {
            self.note_default_users(version);
            self.hold_defaults(name, tenancy);
            self.store_tenancy(name, tenancy);
        } else {
            self.replace_tenancy_without_moves(name, tenancy);
        }
        self.release_defaults(version);
    }

    pub(in crate::machine) fn store_tenancy(&mut self, name: &PartitionGroupName, tenancy: Option<&Tenancy>) {
        match tenancy {
            Some(tenancy) => self.tenancies.insert(name.clone(), Arc::new(tenancy.clone())),
            None => self.tenancies.remove(name),
        };
    }

    /// Ends the holds that have no reason left.
    pub(in crate::machine) fn release_defaults(&mut self, version: u32) {
        self.retain_holds(if version >= version::NAMESPACE_MOVES { Self::awaits_move } else { Self::must_hold });
    }

    /// Adds the tenancies of a backup. What this cluster has been told is newer, and wins.
    pub(super) fn restore_tenancies(
        &mut self,
        restored: &BTreeMap<PartitionGroupName, Arc<Tenancy>>,
        held_defaults: &BTreeMap<String, PartitionGroupName>,
        version: u32,
    ) {
        for (name, restored) in restored {
            let mut restored = Tenancy::clone(restored);
            for rule in restored.clients.iter_mut().flatten() {
                rule.is_default &= self.default_by_rule(&rule.namespace).is_none();
            }

            let own = Arc::make_mut(self.tenancies.entry(name.clone()).or_default());
            if own.clients.is_none() {
                own.clients = restored.clients;
            }
            if own.quota == Quota::default() {
                own.quota = restored.quota;
            }
        }

        // A default of the backup's rules is withdrawn too if the newer rules lack it.
        let by_rule = restored.iter().flat_map(|(group, it)| it.default_namespaces().map(move |name| (name, group)));
        if version >= version::NAMESPACE_MOVES {
            return self.restore_holds(&by_rule.collect(), held_defaults);
        }

        self.restore_holds_without_moves(by_rule, held_defaults);
    }

    pub(super) fn register_identified_client(
        &mut self,
        record: &MemberRecord,
        identity: &ClientIdentity,
        version: u32,
    ) -> Outcome {
        self.check_client_quotas(&record.name, identity)?;
        let reply = self.register_member(record, version)?;
        let is_client = self.clients.contains_key(&record.name);
        self.set_client_identity(&record.name, is_client.then(|| identity.clone()), version);
        Ok(reply)
    }

    pub(super) fn set_client_identity(&mut self, name: &MemberName, identity: Option<ClientIdentity>, version: u32) {
        let former = self.client_identities.set(name, identity);
        if version >= version::NAMESPACE_MOVES {
            if let Some(former) = former {
                self.note_default_user(former);
            }
            return;
        }

        self.release_hold_without_moves(former, version);
    }
}
