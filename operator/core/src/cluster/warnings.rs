//! The condition Warning: things to change although the Cluster matches its spec.

use coterie_core::config::log_level;
use coterie_crds::reason::Reason;

use super::observed::ObservedState;
use super::validate::ValidatedCluster;
use super::{budget, default_group, placement, probes, qos, quotas, tenant_warnings, volumes};
use crate::condition::{self, ConditionUpdate, Warning};

/// The clock skew above which the operator warns. No guarantee depends on synchronized clocks, but certificates are
/// backdated by only an hour, and people read the times in logs and responses.
const CLOCKS_SECONDS_MAX: i64 = 10;

/// Returns the condition Warning. The message lists every warning, most important first, and the reason is the first
/// one's.
pub(super) fn condition(cluster: &ValidatedCluster, observed: &ObservedState) -> ConditionUpdate {
    let found = [
        out_of_memory(observed),
        clock_skews(observed),
        versions(observed, cluster.operator_version),
        machine_version_limit(cluster),
        survives_no_failure(cluster),
        unwatched_namespaces(cluster),
        default_group::warning(cluster, &observed.view),
        probes::warning(cluster),
        budget::warning(cluster, observed),
        placement::warning(cluster, observed),
        cpu_limit(cluster, observed),
        volumes::warning(cluster, observed),
        unknown_log_level(cluster),
    ];
    let lists = [
        quotas::warnings(cluster, &observed.view),
        tenant_warnings::warnings(cluster, observed),
        qos::warnings(cluster, observed),
    ];
    ConditionUpdate::warning(found.into_iter().flatten().chain(lists.into_iter().flatten()))
}

/// Warns of sidecars that the kernel killed. Kubernetes restarts the sidecar, and the application keeps running.
fn out_of_memory(observed: &ObservedState) -> Option<Warning> {
    let killed = observed.members().filter(|(_, pod)| pod.was_out_of_memory).map(|(name, _)| name);
    let listed = condition::list_all(killed, ", ")?;
    let fix = "raise spec.sidecar.resources.limits.memory, which replaces the pods one by one";
    let message = format!("sidecars were killed for exceeding their memory limit ({listed}): {fix}");
    Some((Reason::SidecarOutOfMemory, message))
}

/// Warns of a CPU limit that the spec does not set. Outdated pods are skipped, because an earlier spec may have set
/// theirs.
fn cpu_limit(cluster: &ValidatedCluster, observed: &ObservedState) -> Option<Warning> {
    let set = observed.stateful_set.as_ref().filter(|_| cluster.sidecar.resources["limits"]["cpu"].is_null())?;
    let mut current = observed.pods.values().filter(|pod| set.is_observed && pod.revision == set.update_revision);
    let limit = current.find_map(|pod| pod.cpu_limit.as_ref())?;
    let message = format!(
        "a LimitRange, a webhook or the pod's resources limit the sidecar to {limit} of CPU, and a throttled sidecar misses heartbeats: remove that limit, or set spec.sidecar.resources.limits.cpu to 1 or more"
    );
    Some((Reason::SidecarCpuLimited, message))
}

/// Warns of an unknown log level. The API server rejects one, except in a Cluster that already has it.
fn unknown_log_level(cluster: &ValidatedCluster) -> Option<Warning> {
    let error = log_level::check(&cluster.sidecar.log_level).err()?;
    Some((Reason::UnknownLogLevel, format!("spec.sidecar.logLevel: {error}")))
}

fn clock_skews(observed: &ObservedState) -> Option<Warning> {
    let apart = observed.view.clock_skews().filter(|(_, ahead)| ahead.abs() > CLOCKS_SECONDS_MAX);
    let listed = condition::list_all(apart.map(|(member, ahead)| format!("{member}: {ahead:+} s")), ", ")?;
    let fix = "synchronize the clocks of their nodes";
    Some((Reason::ClocksApart, format!("members' clocks differ from the operator's ({listed}): {fix}")))
}

fn versions(observed: &ObservedState, operator: &str) -> Option<Warning> {
    let skewed = observed.skewed_members(operator).into_iter();
    let listed = condition::list_all(skewed.map(|member| format!("{}: {}", member.name, member.version)), ", ")?;
    let fix = "upgrade the older of the two; no healthy pod goes back that far to the operator's image";
    let message = format!("sidecars are more than one minor version from the operator's {operator} ({listed}): {fix}");
    Some((Reason::VersionSkew, message))
}

fn machine_version_limit(cluster: &ValidatedCluster) -> Option<Warning> {
    let active = cluster.sidecar.max_machine_version.filter(|_| cluster.sidecar.is_limit_exceeded)?;
    let message = format!(
        "the machine version is already {active}, above spec.sidecar.maxMachineVersion, and cannot be lowered: set the field to {active}, or remove it"
    );
    Some((Reason::MachineVersionAboveLimit, message))
}

fn unwatched_namespaces(cluster: &ValidatedCluster) -> Option<Warning> {
    let message = "the operator watches only this Cluster's namespace, so pods of spec.clients.namespaces get no sidecar: install it without watchNamespace";
    let is_wanted = cluster.issue_policy.namespaces.iter().any(|namespace| *namespace != cluster.namespace);
    (cluster.is_namespace_scoped && is_wanted).then(|| (Reason::NamespacesNotWatched, message.to_owned()))
}

fn survives_no_failure(cluster: &ValidatedCluster) -> Option<Warning> {
    let message = format!(
        "{} pods with one voter survive no failure: without {} there is no leader. Set spec.replicas and spec.managementVoters to 3",
        cluster.replicas,
        cluster.pod(0)
    );
    (cluster.voters == 1 && cluster.replicas > 1).then_some((Reason::SurvivesNoFailure, message))
}
