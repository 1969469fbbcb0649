//! The list of scenarios. Each entry's summary documents its function.

mod backups;
mod changes;
mod clients;
mod conditions;
mod controller;
mod copies;
mod data;
mod dedicated;
mod entry;
mod examples;
mod failover;
mod first_week;
mod hibernation;
mod histories;
mod languages;
mod leaders;
mod maintenance;
mod manual;
mod migration;
mod monitoring;
mod nodes;
mod outages;
mod patroni;
mod platform;
mod plugin;
mod previous_release;
mod release;
mod reporting;
mod restore;
mod rights;
mod rollouts;
mod shards;
mod spring;
mod tenants;
mod upgrade;
mod validation;
mod votes;

pub(crate) use entry::{Needs, Scenario};
pub(crate) use rights::used_and_denied;
use tenants::life;

/// Builds an array of [`Scenario`]. An entry has the function, which names the scenario, the expected seconds, the
/// [`Needs`], any flags and the summary. The flags are the methods of [`Scenario`].
macro_rules! scenarios {
    ($($module:ident :: $name:ident, $expected_s:literal, $needs:ident $(, $flag:ident)* => $summary:literal;)*) => {
        [$(Scenario::new(stringify!($name), $module::$name, $expected_s, Needs::$needs, $summary)$(.$flag())*),*]
    };
}

/// Every scenario, in the order in which one job runs them.
pub(crate) const SCENARIOS: &[Scenario] = &scenarios! {
    examples::helm_install_apply_elect, 30, NoOperator, core =>
        "after helm install and kubectl apply of the examples, one application leads, and columns and status show it";
    examples::sidecars_alone, 20, Operator, shared =>
        "the example Cluster without a template becomes ready";
    examples::client_sidecar_deployment, 45, Operator, core, shared =>
        "a Deployment with a client sidecar and a labeled Job see the Cluster's groups";
    languages::examples_in_three_languages, 70, Nodes, core, shared =>
        "applications in Go and Python lead and run tasks; `coterie lead` runs a command in one pod, and then in another";
    spring::spring_job_runs_in_one_pod, 240, Nodes =>
        "three replicas of the Spring Boot example: its scheduled method never runs in two pods while pods are killed";
    failover::delete_leader_pod, 40, Operator, core =>
        "kubectl delete pod: the next leader is known within 1 s of the release, no read fails for longer than 1 s";
    failover::kill_leader_application, 55, Nodes, core =>
        "after SIGKILL of the leader's application, leadership is released without waiting for a timeout";
    failover::pod_address_changed, 45, Operator, shared =>
        "every pod in turn gets a new address and becomes ready again";
    nodes::node_killed, 50, Nodes, core =>
        "a node dies, with or without the partition's leader: a new leader within 7 s, and the pod rejoins by itself";
    nodes::all_nodes_killed, 40, Nodes, core =>
        "all nodes die at once: every acknowledged write survives, and terms keep rising";
    histories::histories_while_nodes_fail, 80, Nodes, core =>
        "nodes are disconnected, killed and drained: the clients' histories of locks, leaders, watches and keys are valid";
    histories::nodes_drained_in_turn, 75, Nodes =>
        "every node is drained in turn: the clients' histories are valid";
    first_week::quota_and_limits, 30, Operator, shared =>
        "a ResourceQuota and a LimitRange block pods: a condition and an event name them; without them the Cluster becomes ready";
    first_week::another_sidecar, 20, Operator, shared =>
        "another native sidecar, like that of a service mesh, runs beside Coterie's and can use it";
    first_week::sidecar_out_of_memory, 30, Nodes, shared =>
        "a sidecar runs out of memory and restarts; the application keeps running, and a condition reports it";
    histories::primary_killed_under_load, 50, Nodes, core =>
        "the node of an in-memory partition's primary is killed: writes resume, and no acknowledged write is lost";
    histories::scaled_under_load, 120, Nodes, core =>
        "kubectl scale to five pods and back to three: partitions move, and the clients' histories are valid";
    leaders::leader_has_a_service, 25, Nodes, core =>
        "a Service routes to a group's leader within 200 ms of its election; a Lease, a label and an event name it";
    rollouts::image_rolled_out_under_load, 140, Nodes =>
        "a new image is rolled out to three and to five members: only a leader that goes first or is slow moves twice, and the clients' histories are valid";
    rollouts::operator_killed_in_rollouts, 140, Nodes =>
        "the active operator is killed at ten steps of rollouts: they complete, and the clients' histories are valid";
    rollouts::certificates_rotate_under_load, 360, Nodes =>
        "two-minute certificates rotate for five minutes: no pod restarts, no leader changes, and the clients' histories are valid";
    validation::bad_specs_refused, 15, Operator, core, shared =>
        "the API server rejects invalid resources with field, rule and fix";
    conditions::bad_spec_that_slips_through, 25, Operator, core =>
        "an invalid spec that the API server accepts gets a condition and an event; the operator applies the corrected spec";
    conditions::no_default_storage_class, 35, Operator =>
        "a condition and an event report the missing default class; with one, the Cluster becomes ready by itself";
    changes::foreign_objects_untouched, 45, Operator, shared =>
        "a foreign object with a name that the operator needs is reported and left unchanged; deleting it unblocks the Cluster";
    changes::template_rolled_out_under_reads, 65, Operator, core =>
        "a new template is rolled out pod by pod, leaders last; a wrong image stops at the first pod; reads and writes continue";
    changes::changes_followed, 45, Operator, core =>
        "NetworkPolicy on and off; paused, only certificates are renewed; volumes grow where their class allows it";
    conditions::partition_group_without_cluster, 20, Operator, core =>
        "a condition and an event report the missing Cluster; the active operator is killed, and another reconciles the Cluster";
    conditions::two_partition_groups_one_name, 20, Operator, shared =>
        "a second PartitionGroup with the same name gets a condition and an event, and changes nothing";
    conditions::scale_down_blocked, 20, Operator, shared =>
        "fewer replicas than voters: the pods stay, a condition and an event say why";
    first_week::clocks_apart, 35, Nodes =>
        "the members' clocks are ahead of the operator's: a condition reports the skew, and the Cluster becomes ready";
    outages::api_server_away, 75, Nodes =>
        "the API server is disconnected, and a sidecar is killed meanwhile: it restarts, and the clients' histories are valid";
    outages::volume_full, 45, Nodes =>
        "a member's volume is full: a condition reports it, reads continue, and writes resume once space is free";
    votes::one_member_becomes_three, 60, Operator, shared =>
        "a Cluster grows from one voter to three while it serves, survives a pod's deletion, and shrinks again with its data";
    migration::second_partition_group, 120, Operator, shared =>
        "with both example PartitionGroups, applications keep their leader and default partition group; a new default waits for an upgrade";
    migration::two_budgets, 45, Operator, shared =>
        "a second PodDisruptionBudget is reported as a conflict; with disruptionBudget External, the rollout completes";
    migration::lead_with_probes, 30, Operator, shared =>
        "pods that wait in `coterie lead` pass their probes, and one takes over without a restart";
    migration::chart_moves_in, 100, Nodes =>
        "docs/operations/migrating.md on the chart of `helm create`: no request fails, and the Cluster is never degraded";
    manual::quick_start_page, 30, Operator =>
        "the manifests and commands of docs/quickstart-kubernetes.md give a Deployment a leader, and replace it";
    manual::operations_pages, 150, Operator, shared =>
        "the commands of docs/operations inspect a Cluster, add a client, a Service, memory and a token, and delete it";
    manual::recovery_page, 70, Operator, shared =>
        "the commands of the page replace a lost volume, and recover from the loss of the two others";
    manual::upgrade_and_scaling_pages, 100, Operator =>
        "the commands of the pages upgrade the chart, roll out a pinned image, add pods and remove the operator";
    previous_release::previous_release_upgraded, 450, Nodes =>
        "the previous release's chart and Clusters are upgraded; one goes back and up again under load, and its histories are valid";
    upgrade::clusters_upgraded_in_turn, 160, Operator =>
        "three Clusters take a new image one by one and list old clients; a wrong image stops at the first, which goes back";
    maintenance::upgrade_waits_for_window, 120, Operator =>
        "a new image and a new template wait for the maintenance window, which the status names";
    hibernation::hibernated_and_resumed, 120, Operator, shared =>
        "all pods stop and come back with the durable data; leaders, clients and PartitionGroups follow";
    copies::copied_volumes, 150, Nodes, shared =>
        "copies of all volumes continue in another namespace as a new cluster, with higher terms";
    migration::volumes_come_along, 40, Operator, shared =>
        "a StatefulSet's claim is adopted, and a size that the class cannot reach can be reverted";
    reporting::events_name_each_leader, 35, Operator, shared =>
        "each leader of the management group gets an event and a log line of its own";
    reporting::quorum_loss_is_reported, 35, Operator =>
        "two of three members are down: metrics, log and status report it";
    monitoring::alerts_and_dashboard, 370, Local =>
        "Prometheus scrapes by the chart's PodMonitors: every dashboard query has data, and every alert is caused and fires";
    reporting::placement_warnings, 35, Operator =>
        "voters on one node and a CPU limit from a LimitRange are warnings";
    reporting::one_bad_night, 130, Nodes =>
        "a node is lost, then an image is wrong, then the majority is lost: prints status, events and logs";
    data::delete_partition_group_with_data, 25, Operator, core, shared =>
        "the deletion is blocked with a condition and an event, until deletionPolicy is Delete";
    data::cluster_recreated_with_retained_volumes, 35, Operator, core, shared =>
        "a deleted and recreated Cluster keeps its identity and data, and terms keep rising";
    data::lost_volume_replaced, 50, Nodes, core =>
        "a member's volume is deleted: it rejoins with an empty one, receives all data, and its vote counts";
    data::quorum_lost_and_recovered, 50, Operator, core =>
        "two of three volumes are lost at once: a Recovery proposes a plan, and the Cluster resumes once that is confirmed";
    data::nodes_lost_for_good, 75, Nodes =>
        "two of three nodes never come back: a Recovery deletes their pods and claims, and the Cluster resumes";
    backups::scheduled_backups, 130, Operator =>
        "the page of backups: late definitions, a schedule with retention, failures, and a restore that never repeats";
    restore::restored_elsewhere, 180, Nodes =>
        "a backup to S3 under load outlives all volumes; another namespace refuses it damaged, and restores it whole";
    restore::restore_repeated, 80, Operator, shared =>
        "a manifest is applied again after its volumes are lost: each restore continues higher, and a trial leaves no record";
    clients::client_admission, 70, Operator, shared =>
        "more memory for members and an invalid spec stop no client pod; what does stop one is reported with its fix";
    clients::clients_after_restore, 90, Operator, shared =>
        "a running client follows its Cluster through a restore and two re-creations, and logs why";
    clients::forced_release, 30, Operator, shared =>
        "a lock that an injected pod holds is released by force, and its command is stopped";
    clients::operator_memory, 120, Operator =>
        "the operator counts 2,000 client pods within its default memory limit";
    clients::clients_after_reinstall, 120, Operator =>
        "a webhook that loses its CA admits pods again at once, and a client of another namespace renews at a new operator";
    clients::changed_client_pods, 50, Operator, shared =>
        "a debug copy and a pod with probes as Istio rewrites them start; a pod that loses the class Guaranteed is warned";
    shards::shards_rollout, 120, Nodes =>
        "ten pods with 1,000 shards write fenced checkpoints through a rollout, a kill and a pause: few moves, no stale write";
    controller::sharded_controller, 600, Nodes =>
        "three replicas of a controller reconcile 1,000 changing objects through a rollout, a kill and a pause, without overlap";
    patroni::patroni, 240, Nodes, shared =>
        "the guide's manifest runs PostgreSQL with Patroni; a deleted primary hands over to its standby, and rejoins";
    tenants::tenants, 120, Operator, shared =>
        "two namespaces use the same names; each call on the other's is refused and logged, and a full one stops only itself";
    tenants::tenants_added_later, 150, Operator =>
        "a running namespace moves to its own names, and an older backup opens no group";
    life::tenant_life, 150, Operator, shared =>
        "a tenant is added, moved, filled, restored, removed and added again; its neighbour loses no claim and no write";
    platform::assigned_user, 60, Operator, shared =>
        "a policy demands an assigned user: a member keeps its data, and a client, a Job and the operator's pod are admitted";
    platform::crash_loop_drain, 90, Operator, shared =>
        "the application fails in every pod: any one pod can be evicted, never a second, and a corrected template rolls out";
    plugin::kubectl_plugin, 120, Operator =>
        "`kubectl coterie` on a Cluster with an API token: healthy, with few permissions, hibernated, and without a quorum";
    plugin::kubectl_plugin_dead_nodes, 90, Nodes =>
        "two of three nodes lose power: `kubectl coterie status` and `check` say that quorum is lost, until they return";
    plugin::kubectl_plugin_for_teams, 40, Operator, shared =>
        "with rights only on the pods of its own namespace, a team runs `kubectl coterie status` and `leader`";
    dedicated::dedicated_partition_group, 90, Nodes, core =>
        "a PartitionGroup has dedicated pods; its replicas follow zones that are set later, and leave a pod before it stops";
    release::helm_upgrade_and_uninstall_keep_crds, 65, Operator, core =>
        "upgrade changes the CRDs; uninstall keeps CRDs, resources and running pods; a new installation takes over";
    outages::default_deny, 240, Nodes =>
        "a namespace denies all traffic by default: the Cluster reports that it waits, and forms with the documented policies";
    rights::rights_are_needed, 5, Local =>
        "after all other scenarios: the operator has used each permission of the chart, and was denied none";
};

#[cfg(test)]
mod tests {
    use super::*;

    /// `make e2e` is stopped after 1200 s. The difference is a margin for a slow machine.
    const CORE_SECONDS_MAX: u64 = 1100;

    #[test]
    fn core_set_covers_the_chart_lifecycle_and_fits_its_time_limit() {
        let core: Vec<_> = SCENARIOS.iter().filter(|scenario| scenario.core).collect();
        assert!(core.iter().any(|scenario| scenario.name == "helm_upgrade_and_uninstall_keep_crds"));
        let sum: u64 = core.iter().map(|scenario| scenario.expected_s).sum();
        assert!(sum <= CORE_SECONDS_MAX, "{sum} s");
    }
}
