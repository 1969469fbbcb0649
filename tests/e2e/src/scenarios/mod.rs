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

use entry::scenario;
pub(crate) use entry::{Needs, Scenario};
pub(crate) use rights::used_and_denied;

/// Every scenario, in the order in which they run.
pub(crate) const SCENARIOS: &[Scenario] = &[
    scenario(
        "helm_install_apply_elect",
        true,
        30,
        Needs::NoOperator,
        examples::helm_install_apply_elect,
        "after helm install and kubectl apply of the examples, one application leads, and columns and status show it",
    ),
    scenario(
        "sidecars_alone",
        false,
        20,
        Needs::Operator,
        examples::sidecars_alone,
        "the example Cluster without a template becomes ready",
    ),
    scenario(
        "client_sidecar_deployment",
        true,
        45,
        Needs::Operator,
        examples::client_sidecar_deployment,
        "a Deployment with a client sidecar and a labeled Job see the Cluster's groups",
    ),
    scenario(
        "examples_in_three_languages",
        true,
        70,
        Needs::Nodes,
        languages::examples_in_three_languages,
        "applications in Go and Python lead and run tasks; `coterie lead` runs a command in one pod, and then in another",
    ),
    scenario(
        "spring_job_runs_in_one_pod",
        false,
        240,
        Needs::Nodes,
        spring::spring_job_runs_in_one_pod,
        "three replicas of the Spring Boot example: its scheduled method never runs in two pods while pods are killed",
    ),
    scenario(
        "delete_leader_pod",
        true,
        40,
        Needs::Operator,
        failover::delete_leader_pod,
        "kubectl delete pod: the next leader is known within 1 s of the release, no read fails for longer than 1 s",
    ),
    scenario(
        "kill_leader_application",
        true,
        55,
        Needs::Nodes,
        failover::kill_leader_application,
        "after SIGKILL of the leader's application, leadership is released without waiting for a timeout",
    ),
    scenario(
        "pod_address_changed",
        false,
        45,
        Needs::Operator,
        failover::pod_address_changed,
        "every pod in turn gets a new address and becomes ready again",
    ),
    scenario(
        "node_killed",
        true,
        50,
        Needs::Nodes,
        nodes::node_killed,
        "a node dies, with or without the partition's leader: a new leader within 7 s, and the pod rejoins by itself",
    ),
    scenario(
        "all_nodes_killed",
        true,
        40,
        Needs::Nodes,
        nodes::all_nodes_killed,
        "all nodes die at once: every acknowledged write survives, and terms keep rising",
    ),
    scenario(
        "histories_while_nodes_fail",
        true,
        80,
        Needs::Nodes,
        histories::histories_while_nodes_fail,
        "nodes are disconnected, killed and drained: the clients' histories of locks, leaders, watches and keys are valid",
    ),
    scenario(
        "nodes_drained_in_turn",
        false,
        75,
        Needs::Nodes,
        histories::nodes_drained_in_turn,
        "every node is drained in turn: the clients' histories are valid",
    ),
    scenario(
        "quota_and_limits",
        false,
        30,
        Needs::Operator,
        first_week::quota_and_limits,
        "a ResourceQuota and a LimitRange block pods: a condition and an event name them; without them the Cluster becomes ready",
    ),
    scenario(
        "another_sidecar",
        false,
        20,
        Needs::Operator,
        first_week::another_sidecar,
        "another native sidecar, like that of a service mesh, runs beside Coterie's and can use it",
    ),
    scenario(
        "sidecar_out_of_memory",
        false,
        30,
        Needs::Nodes,
        first_week::sidecar_out_of_memory,
        "a sidecar runs out of memory and restarts; the application keeps running, and a condition reports it",
    ),
    scenario(
        "primary_killed_under_load",
        true,
        50,
        Needs::Nodes,
        histories::primary_killed_under_load,
        "the node of an in-memory partition's primary is killed: writes resume, and no acknowledged write is lost",
    ),
    scenario(
        "scaled_under_load",
        true,
        120,
        Needs::Nodes,
        histories::scaled_under_load,
        "kubectl scale to five pods and back to three: partitions move, and the clients' histories are valid",
    ),
    scenario(
        "leader_has_a_service",
        true,
        25,
        Needs::Nodes,
        leaders::leader_has_a_service,
        "a Service routes to a group's leader within 200 ms of its election; a Lease, a label and an event name it",
    ),
    scenario(
        "image_rolled_out_under_load",
        false,
        140,
        Needs::Nodes,
        rollouts::image_rolled_out_under_load,
        "a new image is rolled out to three and to five members: only a leader that goes first or is slow moves twice, and the clients' histories are valid",
    ),
    scenario(
        "operator_killed_in_rollouts",
        false,
        140,
        Needs::Nodes,
        rollouts::operator_killed_in_rollouts,
        "the active operator is killed at ten steps of rollouts: they complete, and the clients' histories are valid",
    ),
    scenario(
        "certificates_rotate_under_load",
        false,
        720,
        Needs::Nodes,
        rollouts::certificates_rotate_under_load,
        "two-minute certificates rotate for ten minutes: no pod restarts, no leader changes, and the clients' histories are valid",
    ),
    scenario(
        "bad_specs_refused",
        true,
        15,
        Needs::Operator,
        validation::bad_specs_refused,
        "the API server rejects invalid resources with field, rule and fix",
    ),
    scenario(
        "bad_spec_that_slips_through",
        true,
        25,
        Needs::Operator,
        conditions::bad_spec_that_slips_through,
        "an invalid spec that the API server accepts gets a condition and an event; the operator applies the corrected spec",
    ),
    scenario(
        "no_default_storage_class",
        false,
        35,
        Needs::Operator,
        conditions::no_default_storage_class,
        "a condition and an event report the missing default class; with one, the Cluster becomes ready by itself",
    ),
    scenario(
        "foreign_objects_untouched",
        false,
        45,
        Needs::Operator,
        changes::foreign_objects_untouched,
        "a foreign object with a name that the operator needs is reported and left unchanged; deleting it unblocks the Cluster",
    ),
    scenario(
        "template_rolled_out_under_reads",
        true,
        65,
        Needs::Operator,
        changes::template_rolled_out_under_reads,
        "a new template is rolled out pod by pod, leaders last; a wrong image stops at the first pod; reads and writes continue",
    ),
    scenario(
        "changes_followed",
        true,
        45,
        Needs::Operator,
        changes::changes_followed,
        "NetworkPolicy on and off; paused, only certificates are renewed; volumes grow where their class allows it",
    ),
    scenario(
        "partition_group_without_cluster",
        true,
        20,
        Needs::Operator,
        conditions::partition_group_without_cluster,
        "a condition and an event report the missing Cluster; the active operator is killed, and another reconciles the Cluster",
    ),
    scenario(
        "two_partition_groups_one_name",
        false,
        20,
        Needs::Operator,
        conditions::two_partition_groups_one_name,
        "a second PartitionGroup with the same name gets a condition and an event, and changes nothing",
    ),
    scenario(
        "scale_down_blocked",
        false,
        20,
        Needs::Operator,
        conditions::scale_down_blocked,
        "fewer replicas than voters: the pods stay, a condition and an event say why",
    ),
    scenario(
        "clocks_apart",
        false,
        35,
        Needs::Nodes,
        first_week::clocks_apart,
        "the members' clocks are ahead of the operator's: a condition reports the skew, and the Cluster becomes ready",
    ),
    outages::API_SERVER_AWAY,
    outages::VOLUME_FULL,
    scenario(
        "one_member_becomes_three",
        false,
        60,
        Needs::Operator,
        votes::one_member_becomes_three,
        "a Cluster grows from one voter to three while it serves, survives a pod's deletion, and shrinks again with its data",
    ),
    scenario(
        "second_partition_group",
        false,
        120,
        Needs::Operator,
        migration::second_partition_group,
        "with both example PartitionGroups, applications keep their leader and default partition group; a new default waits for an upgrade",
    ),
    scenario(
        "two_budgets",
        false,
        45,
        Needs::Operator,
        migration::two_budgets,
        "a second PodDisruptionBudget is reported as a conflict; with disruptionBudget External, the rollout completes",
    ),
    scenario(
        "lead_with_probes",
        false,
        30,
        Needs::Operator,
        migration::lead_with_probes,
        "pods that wait in `coterie lead` pass their probes, and one takes over without a restart",
    ),
    scenario(
        "chart_moves_in",
        false,
        100,
        Needs::Nodes,
        migration::chart_moves_in,
        "docs/operations/migrating.md on the chart of `helm create`: no request fails, and the Cluster is never degraded",
    ),
    scenario(
        "quick_start_page",
        false,
        30,
        Needs::Operator,
        manual::quick_start_page,
        "the manifests and commands of docs/quickstart-kubernetes.md give a Deployment a leader, and replace it",
    ),
    scenario(
        "operations_pages",
        false,
        150,
        Needs::Operator,
        manual::operations_pages,
        "the commands of docs/operations inspect a Cluster, add a client, a Service, memory and a token, and delete it",
    ),
    scenario(
        "recovery_page",
        false,
        70,
        Needs::Operator,
        manual::recovery_page,
        "the commands of the page replace a lost volume, and recover from the loss of the two others",
    ),
    scenario(
        "upgrade_and_scaling_pages",
        false,
        100,
        Needs::Operator,
        manual::upgrade_and_scaling_pages,
        "the commands of the pages upgrade the chart, roll out a pinned image, add pods and remove the operator",
    ),
    scenario(
        "previous_release_upgraded",
        false,
        450,
        Needs::Nodes,
        previous_release::previous_release_upgraded,
        "the previous release's chart and Clusters are upgraded; one goes back and up again under load, and its histories are valid",
    ),
    scenario(
        "clusters_upgraded_in_turn",
        false,
        160,
        Needs::Operator,
        upgrade::clusters_upgraded_in_turn,
        "three Clusters take a new image one by one and list old clients; a wrong image stops at the first, which goes back",
    ),
    scenario(
        "upgrade_waits_for_window",
        false,
        120,
        Needs::Operator,
        maintenance::upgrade_waits_for_window,
        "a new image and a new template wait for the maintenance window, which the status names",
    ),
    scenario(
        "hibernated_and_resumed",
        false,
        120,
        Needs::Operator,
        hibernation::hibernated_and_resumed,
        "all pods stop and come back with the durable data; leaders, clients and PartitionGroups follow",
    ),
    scenario(
        "copied_volumes",
        false,
        150,
        Needs::Nodes,
        copies::copied_volumes,
        "copies of all volumes continue in another namespace as a new cluster, with higher terms",
    ),
    scenario(
        "volumes_come_along",
        false,
        40,
        Needs::Operator,
        migration::volumes_come_along,
        "a StatefulSet's claim is adopted, and a size that the class cannot reach can be reverted",
    ),
    scenario(
        "events_name_each_leader",
        false,
        35,
        Needs::Operator,
        reporting::events_name_each_leader,
        "each leader of the management group gets an event and a log line of its own",
    ),
    scenario(
        "quorum_loss_is_reported",
        false,
        35,
        Needs::Operator,
        reporting::quorum_loss_is_reported,
        "two of three members are down: metrics, log and status report it",
    ),
    scenario(
        "alerts_and_dashboard",
        false,
        370,
        Needs::Local,
        monitoring::alerts_and_dashboard,
        "Prometheus scrapes by the chart's PodMonitors: every dashboard query has data, and every alert is caused and fires",
    ),
    scenario(
        "placement_warnings",
        false,
        35,
        Needs::Operator,
        reporting::placement_warnings,
        "voters on one node and a CPU limit from a LimitRange are warnings",
    ),
    scenario(
        "one_bad_night",
        false,
        130,
        Needs::Nodes,
        reporting::one_bad_night,
        "a node is lost, then an image is wrong, then the majority is lost: prints status, events and logs",
    ),
    scenario(
        "delete_partition_group_with_data",
        true,
        25,
        Needs::Operator,
        data::delete_partition_group_with_data,
        "the deletion is blocked with a condition and an event, until deletionPolicy is Delete",
    ),
    scenario(
        "cluster_recreated_with_retained_volumes",
        true,
        35,
        Needs::Operator,
        data::cluster_recreated_with_retained_volumes,
        "a deleted and recreated Cluster keeps its identity and data, and terms keep rising",
    ),
    scenario(
        "lost_volume_replaced",
        true,
        50,
        Needs::Nodes,
        data::lost_volume_replaced,
        "a member's volume is deleted: it rejoins with an empty one, receives all data, and its vote counts",
    ),
    scenario(
        "quorum_lost_and_recovered",
        true,
        50,
        Needs::Operator,
        data::quorum_lost_and_recovered,
        "two of three volumes are lost at once: a Recovery proposes a plan, and the Cluster resumes once that is confirmed",
    ),
    scenario(
        "nodes_lost_for_good",
        false,
        75,
        Needs::Nodes,
        data::nodes_lost_for_good,
        "two of three nodes never come back: a Recovery deletes their pods and claims, and the Cluster resumes",
    ),
    scenario(
        "scheduled_backups",
        false,
        130,
        Needs::Operator,
        backups::scheduled_backups,
        "the page of backups: late definitions, a schedule with retention, failures, and a restore that never repeats",
    ),
    restore::RESTORED_ELSEWHERE,
    restore::RESTORE_REPEATED,
    clients::CLIENT_ADMISSION,
    clients::CLIENTS_AFTER_RESTORE,
    clients::FORCED_RELEASE,
    clients::OPERATOR_MEMORY,
    clients::CLIENTS_AFTER_REINSTALL,
    clients::CHANGED_CLIENT_PODS,
    shards::SHARDS_ROLLOUT,
    controller::SHARDED_CONTROLLER,
    patroni::PATRONI,
    tenants::TENANTS,
    tenants::TENANTS_ADDED_LATER,
    tenants::life::TENANT_LIFE,
    platform::ASSIGNED_USER,
    platform::CRASH_LOOP_DRAIN,
    plugin::KUBECTL_PLUGIN,
    plugin::KUBECTL_PLUGIN_DEAD_NODES,
    plugin::KUBECTL_PLUGIN_FOR_TEAMS,
    scenario(
        "dedicated_partition_group",
        true,
        90,
        Needs::Nodes,
        dedicated::dedicated_partition_group,
        "a PartitionGroup has dedicated pods; its replicas follow zones that are set later, and leave a pod before it stops",
    ),
    scenario(
        "helm_upgrade_and_uninstall_keep_crds",
        true,
        65,
        Needs::Operator,
        release::helm_upgrade_and_uninstall_keep_crds,
        "upgrade changes the CRDs; uninstall keeps CRDs, resources and running pods; a new installation takes over",
    ),
    outages::DEFAULT_DENY,
    scenario(
        "rights_are_needed",
        false,
        5,
        Needs::Local,
        rights::rights_are_needed,
        "after all other scenarios: the operator has used each permission of the chart, and was denied none",
    ),
];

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
