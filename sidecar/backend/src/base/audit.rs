//! The audit lines of denied and destructive calls.
//!
//! Each namespace has one budget of lines for either kind. So a flood of denials hides neither the lines of another
//! tenant nor a deletion.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::net::IpAddr;
use std::sync::Mutex;

use coterie_core::rights::Action;
use coterie_core::tenancy::ClientIdentity;
use coterie_env::Env;

use crate::base::limits::{AUDIT_BUDGETS_MAX, AUDIT_FIELD_BYTES_MAX, AUDIT_LINES_MAX, AUDIT_WINDOW_MS};

/// Who has called what.
pub(crate) struct AuditedCall<'a> {
    pub(crate) sidecar: Option<&'a str>,
    pub(crate) identity: Option<&'a ClientIdentity>,
    /// `None` for an application of this sidecar.
    pub(crate) from: Option<IpAddr>,
    pub(crate) action: Action,
    pub(crate) partition_group: &'a str,
    pub(crate) target: &'a str,
    pub(crate) is_denied: bool,
}

/// Writes the audit lines of one sidecar.
pub(crate) struct AuditLog {
    env: Env,
    budgets: Mutex<LineBudgets>,
}

impl AuditLog {
    pub(crate) fn new(env: &Env) -> Self {
        Self { env: env.clone(), budgets: Mutex::default() }
    }

    /// Logs a call, or counts it if its budget is spent.
    pub(crate) fn record(&self, call: &AuditedCall<'_>) {
        let AuditedCall { sidecar, identity, from, action, partition_group, target, is_denied } = *call;
        let (action, partition_group, target) = (action.phrase(), field(partition_group), field(target));
        let namespace = identity.map(|identity| identity.namespace.as_str());
        let service_account = identity.map(|identity| identity.service_account.as_str());

        let hasher = BuildHasherDefault::<DefaultHasher>::new();
        let denial = is_denied.then(|| hasher.hash_one((sidecar, from, action, partition_group, target)));
        let now_ms = self.env.clock.monotonic_ms();
        let spent = self.budgets.lock().expect("no panic while the lock is held").spend(namespace, denial, now_ms);
        let Some(suppressed) = spent else { return };

        let (from, suppressed) = (from.map(tracing::field::display), (suppressed > 0).then_some(suppressed));
        if is_denied {
            tracing::warn!(
                sidecar,
                namespace,
                service_account,
                from,
                action,
                partition_group,
                primitive = target,
                suppressed,
                "audit: call denied"
            );
        } else {
            tracing::info!(
                sidecar,
                namespace,
                service_account,
                from,
                action,
                partition_group,
                primitive = target,
                suppressed,
                "audit: destructive call"
            );
        }
    }
}

/// Bounds a text that the caller has chosen. An empty one is left out.
fn field(text: &str) -> Option<&str> {
    (!text.is_empty()).then(|| &text[..text.floor_char_boundary(AUDIT_FIELD_BYTES_MAX)])
}

/// The budgets by namespace, and by whether they are for denials.
#[derive(Default)]
struct LineBudgets(BTreeMap<(Option<String>, bool), LineBudget>);

#[derive(Default)]
struct LineBudget {
    until_ms: u64,
    lines: usize,
    /// The hashes of the denials that have a line in this window. Sidecars repeat keep-alives and watches.
    denials: BTreeSet<u64>,
    suppressed: u64,
}

impl LineBudgets {
    /// Takes one line, and returns how many were suppressed before it. Returns `None` if this one is suppressed.
    fn spend(&mut self, namespace: Option<&str>, denial: Option<u64>, now_ms: u64) -> Option<u64> {
        let mut key = (namespace.map(str::to_owned), denial.is_some());
        if self.0.len() >= AUDIT_BUDGETS_MAX && !self.0.contains_key(&key) {
            self.0.retain(|_, budget| now_ms < budget.until_ms);
            key.0.take_if(|_| self.0.len() >= AUDIT_BUDGETS_MAX);
        }

        let budget = self.0.entry(key).or_default();
        if now_ms >= budget.until_ms {
            *budget = LineBudget {
                until_ms: now_ms + AUDIT_WINDOW_MS,
                suppressed: budget.suppressed,
                ..LineBudget::default()
            };
        }

        if budget.lines >= AUDIT_LINES_MAX || denial.is_some_and(|denial| !budget.denials.insert(denial)) {
            budget.suppressed += 1;
            return None;
        }
        budget.lines += 1;
        Some(std::mem::take(&mut budget.suppressed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_denials_is_counted_and_hides_neither_a_deletion_nor_another_namespace() {
        let mut budgets = LineBudgets::default();
        let lines = (0..1_000).filter_map(|denial| budgets.spend(Some("noisy"), Some(denial), 0)).count();
        assert_eq!(lines, AUDIT_LINES_MAX);

        assert_eq!(budgets.spend(Some("noisy"), None, 0), Some(0));
        assert_eq!(budgets.spend(Some("quiet"), Some(1), 0), Some(0));
        assert_eq!(budgets.spend(Some("noisy"), Some(1), AUDIT_WINDOW_MS), Some(1_000 - lines as u64));
    }

    #[test]
    fn a_repeated_denial_has_one_line_in_a_window() {
        let mut budgets = LineBudgets::default();
        assert_eq!([1, 1, 1, 2].map(|denial| budgets.spend(None, Some(denial), 0)), [Some(0), None, None, Some(2)]);
    }

    #[test]
    fn namespaces_beyond_the_limit_share_one_budget() {
        let mut budgets = LineBudgets::default();
        let lines = (0..1_000).filter_map(|number: u32| budgets.spend(Some(&number.to_string()), None, 0));
        assert_eq!(lines.count(), AUDIT_BUDGETS_MAX + AUDIT_LINES_MAX);
    }
}
