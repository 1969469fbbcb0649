//! Changes the voters of a Raft partition to match the registry. The partition's leader does it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use coterie_core::command::RegistryOp;
use coterie_core::registry::{ClusterRegistry, MemberRecord, PartitionRecord};
use coterie_core::{MemberName, NodeId};
use coterie_replication::{Membership, Partition, Target};

use super::parts::LocalSidecar;
use crate::base::limits;
use crate::routing::router::Router;

/// How long one attempt to change a partition's voters may take. A new replica keeps what it has received by then.
const RECONFIGURATION_TIMEOUT: Duration = Duration::from_secs(5);

/// Keeps a Raft partition's voters equal to its recorded placement while this replica leads.
pub(super) async fn keep_voters_current(sidecar: Arc<LocalSidecar>, router: Router, partition: Partition) {
    let mut leadership = partition.leadership();
    let mut registry = router.cluster_view().subscribe();
    let stop = sidecar.stopping();
    let mut failures = FailureStreak::default();
    loop {
        let leads = leadership.borrow_and_update().leading;
        let view = registry.borrow_and_update().clone().filter(|_| leads);
        let result = match view {
            Some(view) => reconcile_voters(&router, &partition, &view.registry).await,
            None => Ok(()),
        };
        if let Some(cause) = failures.observe(&result, sidecar.env.clock.monotonic_ms()) {
            tracing::warn!(partition = %partition.id(), cause, "reconfiguration is stuck, retrying");
        }
        let again = if result.is_ok() { Duration::MAX } else { Duration::from_millis(limits::BACKOFF_MS_MAX) };
        tokio::select! {
            changed = leadership.changed() => if changed.is_err() { return },
            changed = registry.changed() => if changed.is_err() { return },
            () = tokio::time::sleep(again) => {}
            () = stop.cancelled() => return,
        }
    }
}

/// The attempts that have failed since the last success, or since this replica began to lead.
#[derive(Default)]
struct FailureStreak {
    since_ms: Option<u64>,
    is_logged: bool,
}

impl FailureStreak {
    /// Records an attempt. Returns its cause once per streak, when the streak has lasted long enough for a warning.
    fn observe<'a>(&mut self, attempt: &'a Result<(), String>, now_ms: u64) -> Option<&'a str> {
        let Err(cause) = attempt else {
            *self = Self::default();
            return None;
        };
        let is_stuck = now_ms >= *self.since_ms.get_or_insert(now_ms) + limits::RECONFIGURATION_STUCK_MS;
        (is_stuck && !std::mem::replace(&mut self.is_logged, true)).then_some(cause)
    }
}

/// Changes the voters if needed and reports the result to the registry. After an error the caller must retry.
async fn reconcile_voters(router: &Router, partition: &Partition, known: &ClusterRegistry) -> Result<(), String> {
    let id = partition.id();
    let record_in = |registry: &ClusterRegistry| registry.partition(id).map(|(_, partition)| partition.clone());
    let record = record_in(known);
    // The management group's leader records that group's placement.
    let must_report = record.as_ref().map_or(id.group.is_system(), |record| record.previous_voters.is_some());
    if desired_voters(&partition.membership(), record.as_ref(), known).is_none() && !must_report {
        return Ok(());
    }
    // The cluster view may predate a move, and acting on it would undo the move.
    let registry = &super::registry::read_linearizable(router).await.map_err(|rejection| {
        tracing::debug!(partition = %id, %rejection, "registry read failed, retrying");
        format!("read the registry: {rejection}")
    })?;
    let is_known = id.group.is_system() || registry.partition(id).is_some();

    // After a recovery or a cancelled move the record is unconfirmed, and the leader reports the actual voters.
    let mut record = record_in(registry);
    let is_unconfirmed = record.take_if(|record| record.is_unconfirmed).is_some();
    let can_cancel = router.cluster_view().view().is_ok_and(|view| view.is_serving());
    let membership = partition.membership();
    let change = if is_unconfirmed && can_cancel {
        // The report waits for no new data directory. The registry assigns those afterwards.
        change_to(&membership, current_voters(&membership))
    } else {
        desired_voters(&membership, record.as_ref(), registry)
    };
    if let Some(voters) = change {
        if let Err(error) = partition.reconfigure(&voters, RECONFIGURATION_TIMEOUT).await {
            tracing::debug!(partition = %id, %error, "reconfiguration incomplete, retrying");
            return Err(format!("change the voters: {error}"));
        }
        tracing::info!(partition = %id, "reconfiguration complete");
    }
    let replicas = match record {
        Some(PartitionRecord { replicas, previous_voters: Some(_), .. }) => replicas,
        None if is_known => current_voters(&partition.membership()),
        Some(_) | None => return Ok(()),
    };
    // Another replica may have taken over and moved on. Former hosts delete their data once a move is settled.
    let confirmed = partition.confirm_leadership(RECONFIGURATION_TIMEOUT).await;
    confirmed.map_err(|error| format!("confirm the leadership: {error}"))?;
    let membership = partition.membership();
    if membership.is_joint() || !membership.is_committed || !are_voters(&membership, &replicas) {
        let names = Vec::from_iter(replicas.iter().map(|(member, _)| member.as_str())).join(", ");
        return Err(format!("the voters are not yet {names}; one of them may not have registered its data directory"));
    }
    let op = RegistryOp::ConfirmVoters { partition: id.clone(), replicas };
    let reported = router.write_registry(op, router.attempt_deadline()).await;
    reported.map(drop).map_err(|rejection| format!("report the voters to the registry: {rejection}"))
}

/// Returns whether exactly these replicas exist and all of them vote.
fn are_voters(membership: &Membership, replicas: &[(MemberName, NodeId)]) -> bool {
    membership.replicas.len() == replicas.len() && replicas.iter().all(|(_, node)| membership.is_voter(*node))
}

/// Returns the voters, or the incoming voters of a joint configuration.
fn current_voters(membership: &Membership) -> Vec<(MemberName, NodeId)> {
    let nodes = membership.voters.last().into_iter().flatten();
    nodes.filter_map(|node| Some((membership.replicas.get(node)?.member.clone(), *node))).collect()
}

/// Returns the desired voters if they differ from the current ones: the recorded members, or the current ones without a
/// record, each on its latest data directory.
fn desired_voters(
    membership: &Membership,
    record: Option<&PartitionRecord>,
    registry: &ClusterRegistry,
) -> Option<Vec<Target>> {
    let desired: Vec<(MemberName, NodeId)> = record.map_or_else(
        || current_voters(membership),
        |record| {
            // A member whose new directory has not registered yet keeps its former one.
            let has_begun = |name: &MemberName| registry.members.get(name).is_some_and(MemberRecord::has_registered);
            let current = |name: &MemberName| {
                membership.replicas.iter().find(|(_, it)| it.member == *name).map(|(node, _)| *node)
            };
            let voter = |(name, node): &(MemberName, NodeId)| match has_begun(name) {
                true => Some((name.clone(), *node)),
                false => current(name).map(|node| (name.clone(), node)),
            };
            record.replicas.iter().filter_map(voter).collect()
        },
    );
    let desired: BTreeSet<(MemberName, NodeId)> =
        desired.into_iter().map(|(member, node)| (member.clone(), latest_directory(node, &member, registry))).collect();
    change_to(membership, desired.into_iter().collect())
}

/// Returns `desired`, unless the membership consists of exactly these voters.
fn change_to(membership: &Membership, desired: Vec<(MemberName, NodeId)>) -> Option<Vec<Target>> {
    if desired.is_empty() || (!membership.is_joint() && are_voters(membership, &desired)) {
        return None;
    }
    Some(desired.into_iter().map(|(member, node)| Target { node, member }).collect())
}

/// Returns the replacement of a lost data directory once that has registered, or else `node` itself.
fn latest_directory(node: NodeId, member: &MemberName, registry: &ClusterRegistry) -> NodeId {
    let later =
        registry.members.get(member).filter(|record| record.has_registered() && record.lost_data_dirs.contains(&node));
    later.map_or(node, |record| record.node)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reconfiguration_that_keeps_failing_is_logged_once_with_its_latest_cause() {
        const STUCK_MS: u64 = limits::RECONFIGURATION_STUCK_MS;
        let (early, late) = (Err("early".to_owned()), Err("late".to_owned()));
        let mut failures = FailureStreak::default();
        for start_ms in [5, 10 * STUCK_MS] {
            assert_eq!(failures.observe(&early, start_ms), None);
            assert_eq!(failures.observe(&early, start_ms + STUCK_MS - 1), None);
            assert_eq!(failures.observe(&late, start_ms + STUCK_MS), Some("late"));
            assert_eq!(failures.observe(&late, start_ms + 3 * STUCK_MS), None);
            // A success ends the streak, so the next one is timed and logged afresh.
            assert_eq!(failures.observe(&Ok(()), start_ms + 4 * STUCK_MS), None);
        }
    }
}
