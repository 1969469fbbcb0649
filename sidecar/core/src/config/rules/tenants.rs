//! Validates the `clients` of the partition groups.

use std::collections::BTreeMap;

use super::Rules;
use crate::config::builder::Security;
use crate::tenancy::{RuleProblem, Tenancy};

impl Rules<'_> {
    pub(super) fn client_rules(&mut self) {
        let has_certificates = matches!(self.builder.security, Security::Certificates { .. } | Security::Issued(_));
        let mut defaults = BTreeMap::new();
        for (name, group) in &self.builder.partition_groups {
            let tenancy = group.tenancy.applied_to(&Tenancy::default());
            for RuleProblem { field, cause, fix } in tenancy.problems() {
                self.invalid(format!("partition-groups.{name}.{field}"), cause, fix);
            }

            let key = format!("partition-groups.{name}.clients");
            if tenancy.clients.is_some() && !has_certificates {
                let cause = "cannot be enforced, because without certificates every caller counts as a member";
                self.invalid(&key, cause, "give `ca`, `certificate` and `key` under `security`");
            }
            for namespace in tenancy.default_namespaces() {
                if let Some(other) = defaults.insert(namespace.to_owned(), name).filter(|other| *other != name) {
                    let cause = format!("the namespace `{namespace}` has the default `{other}` already");
                    self.invalid(&key, cause, "keep `default: true` in one of the two groups");
                }
            }
        }
    }
}
