//! Which client sidecars may use a partition group, and how much of the cluster it may take.
//!
//! The registry stores these types, so their fields and the order of their variants are a released format.

use std::collections::BTreeSet;

use derive_more::Display;
use serde::{Deserialize, Serialize};

use crate::code::{ErrorCode, Rejection};
use crate::limits::{CLIENT_RULES_MAX, NAME_BYTES_MAX};

/// The longest name of a namespace, which is one DNS label.
const NAMESPACE_BYTES_MAX: usize = 63;

/// What a client sidecar may do in a partition group. Each level includes those before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Access {
    /// Nothing.
    None,
    /// Get, list and watch.
    Read,
    /// Write, send messages, and hold claims of its own.
    #[default]
    Use,
    /// Drop maps, delete groups, purge queues, and end the claims of others.
    Administer,
}

impl Access {
    /// All levels, the lowest first.
    pub const ALL: [Self; 4] = [Self::None, Self::Read, Self::Use, Self::Administer];

    /// Returns its name in the configuration file and in the admin service.
    pub fn label(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Read => "read",
            Self::Use => "use",
            Self::Administer => "administer",
        }
    }

    /// Returns the level with this name, in any case.
    pub fn from_label(label: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|access| access.label().eq_ignore_ascii_case(label.trim()))
    }
}

/// Who a client sidecar is, according to its certificate.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Display)]
#[display("{namespace}/{service_account}")]
pub struct ClientIdentity {
    /// The namespace of its pod.
    pub namespace: String,
    /// The ServiceAccount of its pod.
    pub service_account: String,
}

impl ClientIdentity {
    /// Returns the identity of a ServiceAccount.
    pub fn new(namespace: impl Into<String>, service_account: impl Into<String>) -> Self {
        Self { namespace: namespace.into(), service_account: service_account.into() }
    }
}

/// The access of a namespace, or of some of its ServiceAccounts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientRule {
    /// The namespace.
    pub namespace: String,
    /// The ServiceAccounts. Empty stands for all that no other rule names.
    pub service_accounts: Vec<String>,
    /// What they may do.
    pub access: Access,
    /// Whether the partition group is the default of the whole namespace.
    pub is_default: bool,
}

impl ClientRule {
    /// Returns a rule for a whole namespace.
    pub fn new(namespace: impl Into<String>, access: Access) -> Self {
        Self { namespace: namespace.into(), service_accounts: Vec::new(), access, is_default: false }
    }
}

/// The most that a partition group may take. `None` leaves only the cluster's limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quota {
    /// The memory of one replica of all its partitions.
    pub memory_bytes: Option<u64>,
    /// The names of its primitives.
    pub names: Option<u32>,
    /// Its client sidecars.
    pub client_sidecars: Option<u32>,
}

/// The rules and the quota of a partition group. The default has neither.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tenancy {
    /// The rules. An empty list admits no client sidecar. With `None`, the registry decides on their access.
    pub clients: Option<Vec<ClientRule>>,
    /// The quota.
    pub quota: Quota,
}

/// Why a list of rules is invalid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RuleProblem {
    /// `clients`, or one of its items, such as `clients[2]`.
    pub field: String,
    /// What is wrong.
    pub cause: String,
    /// How to fix it.
    pub fix: String,
}

impl Tenancy {
    /// Returns what a client sidecar may do. A rule that names its ServiceAccount wins over that of its namespace. A
    /// certificate without an identity matches no rule.
    pub fn access(&self, identity: Option<&ClientIdentity>) -> Access {
        let Some(rules) = &self.clients else { return Access::Administer };
        let Some(identity) = identity else { return Access::None };

        let mut of_namespace = rules.iter().filter(|rule| rule.namespace == identity.namespace);
        let named = of_namespace.clone().find(|rule| rule.service_accounts.contains(&identity.service_account));
        let rule = named.or_else(|| of_namespace.find(|rule| rule.service_accounts.is_empty()));
        rule.map_or(Access::None, |rule| rule.access)
    }

    /// Iterates over the namespaces that the rules give this partition group as their default.
    pub fn default_namespaces(&self) -> impl Iterator<Item = &str> {
        self.clients.iter().flatten().filter(|rule| rule.is_default).map(|rule| rule.namespace.as_str())
    }

    /// Checks the rules.
    ///
    /// # Errors
    /// `invalid_argument` with the first of [`Tenancy::problems`].
    pub fn validate(&self) -> Result<(), Rejection> {
        let Some(RuleProblem { field, cause, fix }) = self.problems().into_iter().next() else { return Ok(()) };
        Err(Rejection::new(ErrorCode::InvalidArgument, format!("{field}: {cause}; {fix}")))
    }

    /// Returns everything that is wrong with the rules.
    pub fn problems(&self) -> Vec<RuleProblem> {
        let rules = self.clients.as_deref().unwrap_or_default();
        let count: usize = rules.iter().map(|rule| rule.service_accounts.len().max(1)).sum();
        if count > CLIENT_RULES_MAX {
            let cause = format!("names {count} namespaces and ServiceAccounts");
            let fix = format!("name at most {CLIENT_RULES_MAX}: one rule can cover a whole namespace");
            return vec![RuleProblem { field: "clients".to_owned(), cause, fix }];
        }

        let (mut problems, mut covered) = (Vec::new(), BTreeSet::new());
        for (index, ClientRule { namespace, service_accounts, .. }) in rules.iter().enumerate() {
            let mut report = |cause, fix: &str| {
                problems.push(RuleProblem { field: format!("clients[{index}]"), cause, fix: fix.to_owned() });
            };
            if namespace.len() > NAMESPACE_BYTES_MAX || !is_label(namespace) {
                let fix = "name one namespace, in up to 63 lower-case letters, digits and `-`";
                report(format!("{namespace:?} is not the name of a namespace"), fix);
            } else if service_accounts.is_empty() && !covered.insert((namespace, None)) {
                report(format!("is a second rule for the namespace `{namespace}`"), "keep one of the two");
            }

            for account in service_accounts {
                if account.len() > NAME_BYTES_MAX || !account.split('.').all(is_label) {
                    let fix = "use lower-case letters, digits, `-` and `.`, or name none to cover the whole namespace";
                    report(format!("{account:?} is not the name of a ServiceAccount"), fix);
                } else if !covered.insert((namespace, Some(account))) {
                    report(format!("names `{namespace}/{account}` a second time"), "keep one of the two");
                }
            }
        }
        problems
    }
}

fn is_label(label: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    !label.is_empty() && label.bytes().all(is_allowed) && !label.starts_with('-') && !label.ends_with('-')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rule_of_a_service_account_wins_over_that_of_its_namespace_in_either_order() {
        let guest = ClientRule { service_accounts: vec!["guest".to_owned()], ..ClientRule::new("shop", Access::Read) };
        let shop = ClientRule::new("shop", Access::Use);
        for rules in [vec![guest.clone(), shop.clone()], vec![shop, guest]] {
            let tenancy = Tenancy { clients: Some(rules), ..Tenancy::default() };
            let access = |namespace, account| tenancy.access(Some(&ClientIdentity::new(namespace, account)));
            assert_eq!((access("shop", "guest"), access("shop", "web")), (Access::Read, Access::Use));
            assert_eq!((access("blog", "guest"), tenancy.access(None)), (Access::None, Access::None));
        }
    }

    #[test]
    fn no_list_admits_everyone_and_an_empty_list_nobody() {
        let closed = Tenancy { clients: Some(Vec::new()), ..Tenancy::default() };
        assert_eq!(closed.access(Some(&ClientIdentity::new("shop", "web"))), Access::None);
        assert_eq!(Tenancy::default().access(None), Access::Administer);
    }
}
