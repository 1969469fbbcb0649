//! Ends the watches and waits of a client sidecar that loses the right to them.
//!
//! The registry changes with every name and every pod. One task filters that, so the watches of a fleet wake only when a
//! rule changes.

use std::sync::Arc;
use std::time::Duration;

use coterie_core::registry::ClusterRegistry;
use coterie_core::rights::Action;
use coterie_core::{PartitionGroupName, Rejection};
use tokio::sync::watch;

use crate::base::limits::RULES_CHECK_MS;
use crate::cluster::tenancy::RulesLease;
use crate::routing::cluster_view::ClusterView;
use crate::services::rights::{Authorizer, Rights};
use crate::transport::connection::Caller;

/// Notifies long calls when the rules change. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct Withdrawals(watch::Sender<()>);

impl Withdrawals {
    /// Follows the rules, and whether this member may rely on them.
    pub(super) async fn run(self, cluster_view: ClusterView, rules_lease: Arc<RulesLease>) {
        let (mut views, mut known) = (cluster_view.subscribe(), None);
        loop {
            let has_rules = views.borrow_and_update().as_ref().is_some_and(|view| view.registry.has_rules());
            let rules = rules_lease.current_view().ok().map(|view| {
                let ClusterRegistry { tenancies, admission, held_defaults, default_group, .. } = &view.registry;
                (tenancies.clone(), admission.clone(), held_defaults.clone(), default_group.clone())
            });
            if rules != known {
                known = rules;
                self.0.send_replace(());
            }

            tokio::select! {
                biased;
                _ = views.changed() => {}
                () = tokio::time::sleep(Duration::from_millis(RULES_CHECK_MS)), if has_rules => {}
            }
        }
    }

    /// Completes, with the reason, once the caller may not go on with an action.
    pub(super) fn wait(
        &self,
        authorizer: &Arc<Authorizer>,
        caller: Caller,
        action: Action,
        group: PartitionGroupName,
    ) -> impl Future<Output = Rejection> + Send + use<> {
        let (sender, authorizer) = (self.0.clone(), authorizer.clone());
        async move {
            let mut changes = sender.subscribe();
            loop {
                if let Err(rejection) =
                    Rights::new(&authorizer, &caller).in_group(&group).authorize(action, String::new)
                {
                    return rejection;
                }
                changes.changed().await.expect("this future holds a sender");
            }
        }
    }
}
