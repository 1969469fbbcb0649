//! Computes the status of a Cluster. [`coterie_crds::conditions`] lists its conditions and their reasons.

use coterie_core::config::{CONSENSUS_GROUP, DATA_GRID_GROUP};
use coterie_core::placement::zone;
use coterie_crds::cluster::{Cluster, ClusterStatus, Member};
use coterie_crds::conditions::{ConditionStatus, ConditionType};
use coterie_crds::reason::Reason;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use serde_json::json;

use super::observed::ObservedState;
use super::status_input::StatusInput;
use super::validate::{self, ValidatedCluster};
use super::{
    client_pods, eviction, expiry, health, hibernation, maintenance, network_policy, plan, progress, restore, upgrade,
    warnings,
};
use crate::condition::{self, ConditionUpdate};
use crate::issue::{IssuePolicy, IssuerEndpoint};
use crate::members::{Group, SYSTEM};
use crate::names;

/// Returns the status of a Cluster with a valid spec.
pub fn status(input: StatusInput<'_>, now: Timestamp) -> ClusterStatus {
    let StatusInput { cluster, generation, observed, previous, .. } = input;
    let wanted = plan::pod_count(cluster, observed);
    let ready = (0..wanted).filter(|index| observed.is_pod_ready(&names::pod(&cluster.name, *index))).count();
    let blocked = scale_down_blocked(cluster, observed, wanted);
    let (change, available, progressing, hibernated);
    if cluster.hibernated {
        hibernated = hibernation::asleep(observed);
        change = None;
        available = ConditionUpdate::new(ConditionType::Available, false, hibernated.reason, &hibernated.message);
        progressing = progress::while_asleep(observed, &hibernated);
    } else {
        change = progress::planned_change(input, wanted, ready, blocked.status == ConditionStatus::True);
        hibernated = hibernation::awake(change.as_ref(), cluster.paused, cluster.hibernation_refusal.as_deref());
        available = self::available(observed, previous);
        progressing = progress::condition(observed, change.clone(), wanted, ready);
    }
    let (restored, restore) =
        restore::decide(cluster, observed, previous, now).map(|it| (it.condition, it.status)).unzip();
    let findings = health::Findings::collect(input, &available, restored.as_ref(), change.is_some(), now);
    let readiness = findings.ready(change.as_ref(), &available, wanted);
    let upgraded = upgrade::condition(input, readiness.status == ConditionStatus::True);
    let mut updates = vec![
        readiness,
        available,
        progressing,
        findings.degraded(),
        blocked,
        paused(cluster.paused),
        expiry::condition(observed, previous, &cluster.issuer, cluster.issue_policy.certificate_seconds, now),
        warnings::condition(cluster, observed),
        eviction::condition(cluster, observed),
        upgraded,
        hibernated,
    ];
    updates.extend(client_pods::conditions(observed, previous));
    updates.extend(restored);
    updates.extend(network_policy::condition(cluster, observed));
    let conditions = condition::conditions(updates, &previous.conditions, generation, now);
    let phase = phase(cluster, observed, &conditions, previous);
    let base = without_spec(generation, observed, previous);
    let implicit_default = observed.view.implicit_default().map(|group| group.spec.name.as_str());
    ClusterStatus {
        phase: phase.to_owned(),
        ready: format!("{ready}/{}", if cluster.hibernated { 0 } else { wanted }),
        selector: format!("{},!{}", names::selector_text(&cluster.name), names::DEDICATED_LABEL),
        founding_voters: base.cluster_id.as_ref().and_then(|_| i32::try_from(cluster.founders).ok()),
        default_partition_group: match observed.view.knows_members() {
            true => observed.view.default_group().or(implicit_default).map(str::to_owned),
            false => previous.default_partition_group.clone(),
        },
        certificates_expire: expiry::first_member_expiry(observed, cluster.issue_policy.certificate_seconds)
            .or_else(|| previous.certificates_expire.clone().filter(|_| !cluster.hibernated)),
        // The count keeps its last value while no member responds.
        data_losses: data_losses(cluster, observed).max(previous.data_losses),
        machine_version: observed.view.machine_version().map(i64::from).or(previous.machine_version),
        timeline: observed.view.timeline().map(i64::from).max(previous.timeline),
        sidecar: Some(upgrade::sidecar_status(cluster, previous)),
        assigned_ids: cluster.assigned_ids.max(observed.assigned_ids),
        outdated_clients: match observed.are_clients_unknown {
            true => previous.outdated_clients.clone(),
            false => upgrade::outdated_clients(cluster, observed),
        },
        maintenance: maintenance::status(cluster, observed, now),
        restore: restore.flatten(),
        members: members(cluster, observed, wanted, &previous.members),
        conditions,
        observed_generation: base.observed_generation,
        replicas: base.replicas,
        cluster_id: base.cluster_id,
        leader: base.leader,
        term: base.term,
        authority_expires: base.authority_expires,
    }
}

/// Returns the status of a Cluster with an invalid spec. It describes the members of the previous status.
pub fn invalid(
    error: &validate::Error,
    cluster: &Cluster,
    issuer: &IssuerEndpoint,
    observed: &ObservedState,
    previous: &ClusterStatus,
    now: Timestamp,
) -> ClusterStatus {
    let generation = cluster.metadata.generation;
    let IssuePolicy { certificate_seconds, .. } = IssuePolicy::from_spec(&json!(cluster.spec));

    let message = format!("the spec is invalid and is not applied: {error}");
    let mut updates = vec![
        ConditionUpdate::new(ConditionType::Ready, false, Reason::InvalidSpec, &message),
        expiry::ca_rotation(observed)
            .unwrap_or_else(|| ConditionUpdate::new(ConditionType::Progressing, false, Reason::InvalidSpec, &message)),
        ConditionUpdate::new(ConditionType::Degraded, true, Reason::InvalidSpec, message),
    ];
    updates.extend(client_pods::conditions(observed, previous));
    updates.push(expiry::condition(observed, previous, issuer, certificate_seconds, now));
    if !previous.members.is_empty() {
        updates.push(available(observed, previous));
    }
    let mut conditions = condition::conditions(updates, &previous.conditions, generation, now);
    for kept in &previous.conditions {
        if !conditions.iter().any(|condition| condition.type_ == kept.type_) {
            conditions.push(kept.clone());
        }
    }
    let refresh = |before: &Member| member(before.name.clone(), &before.role, observed, &previous.members);
    let members: Vec<Member> = previous.members.iter().map(refresh).collect();
    let ready = members.iter().filter(|member| member.ready).count();
    let ready = if members.is_empty() { previous.ready.clone() } else { format!("{ready}/{}", members.len()) };
    let base = without_spec(generation, observed, previous);
    ClusterStatus { phase: "Invalid".to_owned(), ready, members, conditions, ..base }
}

/// Counts the data losses of the management group and the profiles' groups. A PartitionGroup reports its own.
fn data_losses(cluster: &ValidatedCluster, observed: &ObservedState) -> i64 {
    let of_profiles = [(CONSENSUS_GROUP, cluster.consensus), (DATA_GRID_GROUP, cluster.data_grid)];
    let names = of_profiles.into_iter().filter(|(_, is_enabled)| *is_enabled).map(|(name, _)| name);
    let groups = names.chain([SYSTEM]).filter_map(|name| observed.view.group(name));
    let data_losses: u64 = groups.flat_map(|group| group.states.values()).map(|state| state.data_losses).sum();
    i64::try_from(data_losses).unwrap_or(i64::MAX)
}

/// Returns the previous status, with the fields updated that do not depend on a valid spec.
fn without_spec(generation: Option<i64>, observed: &ObservedState, previous: &ClusterStatus) -> ClusterStatus {
    let management = observed.view.management();
    ClusterStatus {
        observed_generation: generation,
        replicas: i32::try_from(observed.pods.len()).unwrap_or(i32::MAX),
        cluster_id: observed.view.cluster_id().map(str::to_owned).or_else(|| previous.cluster_id.clone()),
        leader: management.filter(|state| state.has_quorum).and_then(|state| state.leader.clone()),
        term: management.map(|state| i64::try_from(state.term).unwrap_or(i64::MAX)).or(previous.term),
        authority_expires: expiry::ca_expiry(observed).or_else(|| previous.authority_expires.clone()),
        ..previous.clone()
    }
}

fn available(observed: &ObservedState, previous: &ClusterStatus) -> ConditionUpdate {
    let view = &observed.view;
    if view.awaits_restore() == Some(true) {
        let message = "the members serve nothing until the backup is restored";
        return ConditionUpdate::new(ConditionType::Available, false, Reason::Restoring, message);
    }
    if view.is_available() {
        return ConditionUpdate::available();
    }
    if !view.has_reports() {
        let failure = |pod: &String| view.report(pod)?.as_ref().err().map(|error| format!("{pod}: {error}"));
        let failures = condition::list_all(observed.pods.keys().filter_map(failure), "; ");
        let cause = failures.as_deref().unwrap_or("no sidecar runs");
        let (reason, message) = (Reason::NoMemberAnswers, format!("no member responds to the operator ({cause})"));
        return ConditionUpdate::new(ConditionType::Available, ConditionStatus::Unknown, reason, message);
    }
    if previous.cluster_id.is_none() && !view.has_management_quorum() {
        let message = "the management group is not formed yet: it waits for every listed member";
        return ConditionUpdate::new(ConditionType::Available, false, Reason::Forming, message);
    }
    let down = view.list_partitions(|state| !state.is_available()).unwrap_or_else(|| "system/1".to_owned());
    let message = format!("partitions have no leader with a quorum ({down})");
    ConditionUpdate::new(ConditionType::Available, false, Reason::PartitionsWithoutQuorum, message)
}

fn scale_down_blocked(cluster: &ValidatedCluster, observed: &ObservedState, wanted: u32) -> ConditionUpdate {
    if cluster.has_fewer_pods_than_voters() {
        let message = format!(
            "spec.replicas is {}, below spec.managementVoters ({}), so the {wanted} pods stay: lower spec.managementVoters too, or set spec.replicas to {} or more",
            cluster.replicas, cluster.voters, cluster.voters
        );
        return ConditionUpdate::new(ConditionType::ScaleDownBlocked, true, Reason::FewerThanVoters, message);
    }
    let remaining = cluster.replicas.min(cluster.data_members);
    let eligible = |group: &Group| {
        let remains = |member: &&String| names::index(&cluster.name, member).is_some_and(|index| index < remaining);
        let listed = group.spec.members.iter().filter(remains).count();
        if group.spec.members.is_empty() { remaining } else { u32::try_from(listed).unwrap_or(u32::MAX) }
    };
    let view = observed.view.for_set(&cluster.name, false);
    let needs_more = |group: &&Group| wanted > cluster.replicas && group.most_replicas() > eligible(group);
    let Some(group) = view.groups().values().find(needs_more) else {
        let message = "spec.replicas is enough for all voters and replicas";
        return ConditionUpdate::new(ConditionType::ScaleDownBlocked, false, Reason::NotAsked, message);
    };
    let message = format!(
        "spec.replicas leaves {} members for partitions of the group `{}`, which have {} replicas: lower the replicas of that PartitionGroup, name other members in its spec.raft.members, or raise spec.replicas",
        eligible(group),
        group.spec.name,
        group.most_replicas()
    );
    ConditionUpdate::new(ConditionType::ScaleDownBlocked, true, Reason::TooFewMembers, message)
}

fn paused(is_paused: bool) -> ConditionUpdate {
    let (reason, message) = match is_paused {
        true => (
            Reason::Paused,
            "spec.paused is true: the operator only renews certificates and publishes leaders; set it to false to resume",
        ),
        false => (Reason::NotPaused, "changes of the spec are applied"),
    };
    ConditionUpdate::new(ConditionType::ReconciliationPaused, is_paused, reason, message)
}

fn phase(
    cluster: &ValidatedCluster,
    observed: &ObservedState,
    conditions: &[Condition],
    previous: &ClusterStatus,
) -> &'static str {
    let was_formed = previous.cluster_id.is_some() || observed.view.cluster_id().is_some();
    let is_available = condition::is_true(conditions, ConditionType::Available);
    let is_degraded = condition::is_true(conditions, ConditionType::Degraded);
    let is_starting = progress::planned_reason(conditions) == Some(Reason::Creating) && !is_degraded;
    if condition::is_true(conditions, ConditionType::Hibernated) {
        "Hibernated"
    } else if cluster.paused {
        "Paused"
    } else if cluster.hibernated {
        "Hibernating"
    } else if progress::planned_reason(conditions) == Some(Reason::Resuming) && !is_degraded {
        "Resuming"
    } else if condition::find(conditions, ConditionType::Restored).is_some_and(|it| it.reason == Reason::Restoring) {
        "Restoring"
    } else if condition::is_true(conditions, ConditionType::Ready) {
        "Running"
    } else if is_available && is_degraded {
        "Degraded"
    } else if is_available && !is_starting {
        "Updating"
    } else if was_formed && !is_starting {
        "Unavailable"
    } else if observed.view.has_reports() {
        "Forming"
    } else {
        "Pending"
    }
}

fn members(cluster: &ValidatedCluster, observed: &ObservedState, wanted: u32, previous: &[Member]) -> Vec<Member> {
    // A member with an empty data directory may form the Cluster again with the voters listed here, so only the
    // management leader's report counts.
    let management = observed.view.recorded_group(SYSTEM).and_then(|group| group.states.values().next());
    let votes = |index: u32| {
        let name = names::pod(&cluster.name, index);
        let before = || previous.iter().find(|member| member.name == name).map(|member| member.role == "Voter");
        management.map_or_else(|| before().unwrap_or(index < cluster.founders), |state| state.replicas.contains(&name))
    };
    let role = |index: u32| match index {
        _ if votes(index) => "Voter",
        _ if cluster.stores_data(index) => "Data",
        _ => "Client",
    };
    (0..wanted).map(|index| member(names::pod(&cluster.name, index), role(index), observed, previous)).collect()
}

fn member(name: String, role: &str, observed: &ObservedState, previous: &[Member]) -> Member {
    let before = previous.iter().find(|member| member.name == name);
    let pod = observed.pods.get(&name);
    let known = observed.view.member(&name);
    let state = match (observed.view.report(&name), pod) {
        (Some(Ok(report)), _) => report.state.clone(),
        (Some(Err(error)), _) => format!("does not respond: {error}"),
        (None, Some(pod)) => pod.problem.as_ref().map_or("starting", |problem| &problem.message).to_owned(),
        (None, None) => "no pod".to_owned(),
    };
    Member {
        role: role.to_owned(),
        // The last known address stays while there is none, so that a change is detected.
        address: pod.and_then(|pod| pod.ip.clone()).or_else(|| before?.address.clone()),
        node: pod.and_then(|pod| pod.node.clone()),
        // A container that crashes in a loop runs between its crashes.
        problem: pod.and_then(|pod| {
            pod.problem.clone().or_else(|| {
                before?.problem.clone().filter(|it| pod.has_restarted && it.reason == Reason::ContainerFailed)
            })
        }),
        zone: known.map(|known| zone::outermost(&known.zone).to_owned()).filter(|zone| !zone.is_empty()),
        node_id: known.map(|known| known.node_id).filter(|id| *id != 0).map(|id| id.to_string()),
        version: known.map(|known| known.version.clone()).filter(|version| !version.is_empty()),
        state,
        ready: observed.is_pod_ready(&name),
        name,
    }
}
