//! The checks of one Cluster: first what its members report, then the operator's conditions.

use coterie_core::version::{OLDEST_SERVED, STEP_FROM_OLDER};
use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::finding::Outcome::{Failed, Skipped, Warning};
use super::finding::{Finding, Outcome};
use crate::kubernetes::object::{self, text};
use crate::kubernetes::observed::{ObservedCluster, ObservedMember};
use crate::kubernetes::quorum::{self, Quorum};
use crate::status::describe_slow_part;

/// The share of the memory budget from which a member gets a warning.
const MEMORY_WARNING: f64 = 0.8;
/// The share of a volume's free space that its reserve may be before the member gets a warning.
const VOLUME_WARNING: f64 = 0.5;

/// The conditions beside readiness: the check's ID, the type, and the status that is a problem.
const CONDITIONS: [(&str, &str, &str, Outcome); 11] = [
    ("certificates", "CertificatesExpiring", "True", Failed),
    ("injection", "PodsNotInjected", "True", Failed),
    ("client-pods", "ClientsNotReady", "True", Failed),
    ("evictions", "EvictionsBlocked", "True", Warning),
    ("scale-down", "ScaleDownBlocked", "True", Warning),
    ("paused", "ReconciliationPaused", "True", Warning),
    ("upgraded", "Upgraded", "False", Warning),
    ("network-policy", "PortsOpen", "True", Warning),
    ("warnings", "Warning", "True", Warning),
    ("data-at-risk", "DataAtRisk", "True", Warning),
    ("deletion", "DeletionBlocked", "True", Warning),
];

/// Returns what the reference advises for a reason. The table is generated, because `coterie-crds` is not published.
fn fix(reason: &str) -> &'static str {
    // The reference also says how to unblock a deletion, which would read as advice to delete a Cluster in an outage.
    if reason == "ClusterNotReady" {
        return "Fix the Cluster's own problems first.";
    }
    let found = include_str!("fixes.tsv").lines().find_map(|line| line.strip_prefix(reason)?.strip_prefix('\t'));
    found.unwrap_or("Look the reason up in docs/reference/resources.md of the operator's release.")
}

pub(super) fn running(observed: &ObservedCluster) -> Vec<Finding> {
    let cluster = &observed.cluster;
    let (quorum, message) = quorum::judge(observed);
    let mut findings = vec![match quorum {
        Quorum::Available => Finding::ok("quorum", message),
        Quorum::Lost => Finding::problem("quorum", Failed, message, fix("PartitionsWithoutQuorum")),
        Quorum::Forming => Finding::problem("quorum", Failed, message, fix("Forming")),
        Quorum::Unknown => Finding::problem("quorum", Failed, message, fix("NoMemberAnswers")),
        Quorum::Hibernated => {
            let fix =
                format!("Run `kubectl coterie resume {} -n {}`.", object::name(cluster), object::namespace(cluster));
            return vec![Finding::problem("quorum", Warning, message, &fix)];
        }
    }];
    findings.extend(members(observed));
    if quorum == Quorum::Available {
        findings.extend(replicas(observed));
    }
    findings.extend(slow_parts(observed));
    findings.extend([memory(observed), volumes(observed), ready("ready", cluster)]);
    findings.extend(conditions(cluster));
    if let Some(count @ 1..) = cluster["status"]["outdatedClients"]["count"].as_u64() {
        let fix = "Restart the workloads of the pods in `status.outdatedClients`.";
        findings.push(Finding::problem(
            "clients",
            Warning,
            format!("client sidecars with another image: {count}"),
            fix,
        ));
    }
    match &observed.partition_groups {
        Ok(groups) => findings.extend(groups.iter().flat_map(partition_group)),
        Err(cause) => findings.push(Finding::unlisted("partition-group", "partitiongroups", cause)),
    }
    findings.extend(backups(observed));
    findings
}

/// Checks a Cluster for an upgrade to a release with this machine version.
pub(super) fn before_upgrade(observed: &ObservedCluster, machine_version: u32) -> Vec<Finding> {
    let mut findings = running(observed);
    // An upgrade stops a member, so none may be missing, even by plan.
    for finding in findings.iter_mut().filter(|it| it.outcome == Warning && ["ready", "replicas"].contains(&it.id)) {
        finding.outcome = Failed;
    }
    let sidecar = &observed.cluster["spec"]["sidecar"];
    if let Some(image) = sidecar["image"].as_str() {
        let fix = "Change or remove `spec.sidecar.image` after the chart's upgrade.";
        findings.push(Finding::problem("image", Warning, format!("the Cluster stays on {image}"), fix));
    }

    let active = observed.cluster["status"]["machineVersion"].as_u64().unwrap_or_default();
    let supported = u64::from(machine_version);
    let next = sidecar["maxMachineVersion"].as_u64().unwrap_or(supported).min(supported);
    const ID: &str = "machine-version";
    findings.push(if active > supported {
        let message = format!("the machine version is {active}, and this release supports only {supported}");
        Finding::problem(ID, Failed, message, "Choose a newer release.")
    } else if active < OLDEST_SERVED.into() {
        let message =
            format!("the Cluster has not reached machine version {OLDEST_SERVED}, which a rolling upgrade needs");
        Finding::problem(ID, Failed, message, &format!("Do not roll this release out: {STEP_FROM_OLDER}."))
    } else if next > active {
        let fix = "To keep the way back open, set `spec.sidecar.maxMachineVersion` (docs/operations/upgrade.md).";
        Finding::problem(ID, Warning, format!("the machine version rises to {next}, which cannot be undone"), fix)
    } else {
        Finding::ok(ID, format!("the machine version stays {active}"))
    });
    findings
}

/// Returns how serious a missing member is: a rollout stops members by plan.
fn outage(object: &Value) -> Outcome {
    let is_planned =
        object::is_true(object, "Progressing") || object::condition(object, "Ready")["reason"] == "RollingOut";
    if is_planned && !object::is_true(object, "Degraded") { Warning } else { Failed }
}

fn members(observed: &ObservedCluster) -> Vec<Finding> {
    const ID: &str = "members";
    let cluster = &observed.cluster;
    let problem = |member: &ObservedMember| {
        let name = member.name();
        let describe = format!("See `kubectl describe pod {name} -n {}`.", object::namespace(cluster));
        let reported = &object::find(&[&cluster["status"]["members"]], "name", name)["problem"];
        let known_fix = reported["reason"].as_str().map(fix);
        let (outcome, cause, fix) = match &member.status {
            Ok(status) if status.state == "running" => return None,
            Ok(status) if status.state == "refused" => (Failed, status.reason.clone(), fix("MembersRefused")),
            Ok(status) => {
                let cause = format!("{} {}", status.state, status.reason);
                (outage(cluster), cause, "Wait. If it lasts, read `kubectl coterie logs`.")
            }
            Err(cause) if member.is_running() => {
                let fix = "Check the pod's node, your permission to create pods/portforward, and the API token.";
                (Skipped, cause.clone(), known_fix.unwrap_or(fix))
            }
            Err(cause) => (outage(cluster), cause.clone(), known_fix.unwrap_or(&describe)),
        };
        Some(Finding::problem(ID, outcome, format!("{name}: {}", cause.trim_end()), fix))
    };
    let mut findings: Vec<_> = observed.members.iter().filter_map(problem).collect();
    for name in observed.missing_pods() {
        let (set, namespace) = (object::name(cluster), object::namespace(cluster));
        let fix = format!("See `kubectl describe statefulset {set} -n {namespace}`. Keep the pod's volume.");
        findings.push(Finding::problem(ID, outage(cluster), format!("{name}: there is no pod"), &fix));
    }
    if findings.is_empty() && !observed.members.is_empty() {
        findings.push(Finding::ok(ID, format!("{0} of {0} sidecars run and respond", observed.members.len())));
    }
    findings
}

fn replicas(observed: &ObservedCluster) -> Option<Finding> {
    const ID: &str = "replicas";
    let partitions = quorum::partitions(observed);
    if let Some(view) = partitions.iter().find(|view| !view.partition.read_only.is_empty()) {
        let message = format!("{} rejects writes: {}", view.name, view.partition.read_only);
        return Some(Finding::problem(ID, Failed, message, fix("WritesRefused")));
    }
    let down: BTreeSet<_> = partitions.iter().flat_map(|view| view.unreachable()).collect();
    if down.is_empty() {
        return (!partitions.is_empty())
            .then(|| Finding::ok(ID, "every replica is reachable, and writes are accepted"));
    }
    let message = format!("the replicas on {} are unreachable", Vec::from_iter(down).join(", "));
    Some(Finding::problem(ID, outage(&observed.cluster), message, fix("ReplicasLag")))
}

/// Warns once of each part that any member finds slow.
fn slow_parts(observed: &ObservedCluster) -> Vec<Finding> {
    let reported = observed.members.iter().flat_map(|member| &member.slow_parts);
    let distinct: BTreeMap<_, _> = reported.map(|slow| ((&slow.member, &slow.part), slow)).collect();
    let fix = "Check that member's volume, node and CPU limit, or the DNS (docs/alerts/CoterieMemberSlow.md).";
    distinct.into_values().map(|slow| Finding::problem("slow", Warning, describe_slow_part(slow), fix)).collect()
}

/// Returns the member with the highest ratio of two gauges, and their values in MiB.
fn fullest<'a>(observed: &'a ObservedCluster, part: &str, whole: &str) -> Option<(&'a str, f64, f64)> {
    const MIB: f64 = 1024.0 * 1024.0;
    let all = observed.members.iter().filter_map(|it| Some((it.name(), it.gauge(part)? / MIB, it.gauge(whole)? / MIB)));
    all.max_by(|a, b| (a.1 / a.2).total_cmp(&(b.1 / b.2)))
}

fn capacity(id: &'static str, share: f64, warning: f64, message: String, fix: &str) -> Finding {
    match share {
        1.0.. => Finding::problem(id, Failed, message, fix),
        _ if share >= warning => Finding::problem(id, Warning, message, fix),
        _ => Finding::ok(id, message),
    }
}

fn memory(observed: &ObservedCluster) -> Finding {
    let Some((name, data, budget)) = fullest(observed, "coterie_memory_data_bytes", "coterie_memory_budget_bytes")
    else {
        let fix = "Check that the members respond and have a memory limit (docs/operations/capacity.md).";
        return Finding::problem("memory", Skipped, "no member reports a memory budget", fix);
    };
    let message = format!("the fullest member, {name}, holds {data:.0} MiB of a budget of {budget:.0} MiB");
    capacity("memory", data / budget, MEMORY_WARNING, message, "Raise the sidecar's memory limit, or delete data.")
}

fn volumes(observed: &ObservedCluster) -> Finding {
    let Some((name, reserve, free)) = fullest(observed, "coterie_volume_reserved_bytes", "coterie_volume_free_bytes")
    else {
        let fix = "Check that the members respond, or look at the volumes yourself (docs/operations/capacity.md).";
        return Finding::problem("volumes", Skipped, "no member reports its free space", fix);
    };
    let message = format!("the fullest volume, of {name}, has {free:.0} MiB free and needs {reserve:.0} MiB");
    capacity("volumes", reserve / free, VOLUME_WARNING, message, "Raise `storage.size`, or delete data.")
}

fn ready(id: &'static str, object: &Value) -> Finding {
    let ready = object::condition(object, "Ready");
    if ready.is_null() || !object::is_current(object) {
        let fix = "Wait a moment. If it lasts, check the operator, and read `kubectl coterie logs --operator`.";
        Finding::problem(id, Failed, "the operator has not reported on the current spec", fix)
    } else if object::is_true(object, "Degraded") {
        // Its message lists every finding, and that of Ready only the first.
        condition_problem(id, Failed, object::condition(object, "Degraded"))
    } else if ready["status"] == "True" {
        Finding::ok(id, format!("the operator last reported: {}", text(&ready["message"])))
    } else {
        condition_problem(id, outage(object), ready)
    }
}

fn conditions(object: &Value) -> impl Iterator<Item = Finding> {
    CONDITIONS.into_iter().filter_map(|(id, kind, bad, outcome)| {
        let condition = object::condition(object, kind);
        // Batch workloads wait for nodes as a matter of course.
        let outcome = if condition["reason"] == "ClientsUnschedulable" { Warning } else { outcome };
        match condition["status"].as_str()? {
            status if status == bad => Some(condition_problem(id, outcome, condition)),
            "Unknown" => None,
            _ => Some(Finding::ok(id, text(&condition["message"]))),
        }
    })
}

fn condition_problem(id: &'static str, outcome: Outcome, condition: &Value) -> Finding {
    let reason = text(&condition["reason"]);
    Finding::problem(id, outcome, format!("{reason}: {}", text(&condition["message"])), fix(reason))
}

/// Judges each schedule, and the newest Backup that has ended. A Cluster need not have any.
fn backups(observed: &ObservedCluster) -> Vec<Finding> {
    if let Err(cause) = &observed.backups {
        return vec![Finding::unlisted("backup", "backups and scheduledbackups", cause)];
    }
    let judge = |id, object: &Value, kind| {
        let condition = object::condition(object, kind);
        let mut finding = match condition["status"].as_str() {
            Some("True") => Finding::ok(id, text(&condition["message"])),
            Some(_) => condition_problem(id, Warning, condition),
            None => ready(id, object),
        };
        finding.message = format!("{}: {}", object::name(object), finding.message);
        finding
    };
    let has_ended = |backup: &&Value| ["Completed", "Failed"].contains(&text(&backup["status"]["phase"]));
    let newest = observed.backups_of_kind("Backup").find(has_ended).map(|it| judge("backup", it, "Complete"));
    observed.backups_of_kind("ScheduledBackup").map(|it| judge("backup-schedule", it, "Ready")).chain(newest).collect()
}

fn partition_group(group: &Value) -> impl Iterator<Item = Finding> {
    let problems = conditions(group).filter(|finding| finding.outcome != Outcome::Ok);
    [ready("partition-group", group)].into_iter().chain(problems).map(|mut finding| {
        finding.message = format!("{}: {}", object::name(group), finding.message);
        finding
    })
}
