//! Rules in the registry, and the defaults of namespaces below machine version 13.

use super::registry::{create_partition_group, delete, first_use, member, record, register};
use super::*;
use crate::command::{RestoreOp, RestorePlan};
use crate::limits::{CLIENT_RULES_MAX, NAMESPACES_MAX, TENANCIES_MAX};
use crate::registry::MemberKind;
use crate::tenancy::{Access, ClientIdentity, ClientRule, Tenancy};
use crate::timeline::Timeline;

/// Returns a cluster with the partition groups `shared`, which is its default, `shop` and `next`.
pub(super) fn cluster() -> Partition {
    let mut cluster = Partition::management();
    cluster.ok(register(member("m", MemberKind::Persistent, 1, 1, 1)));
    cluster.ok(Command::RaiseVersion(version::TENANTS));
    for name in ["shared", "shop", "next"] {
        cluster.ok(create_partition_group(record(name, 1, &[("m", 1)])));
    }
    cluster.ok(registry(RegistryOp::SetDefaultGroup { name: "shared".into(), is_initial: false }));
    cluster
}

/// Returns the command that admits only these namespaces to a group, as their default.
pub(super) fn give(group: &str, namespaces: &[&str]) -> Command {
    let rules = namespaces.iter().map(|name| ClientRule { is_default: true, ..ClientRule::new(*name, Access::Use) });
    let tenancy = Tenancy { clients: Some(rules.collect()), ..Tenancy::default() };
    registry(RegistryOp::SetTenancy { partition_group: group.into(), tenancy })
}

pub(super) fn start(pod: &str, namespace: &str) -> Command {
    let record = Box::new(member(pod, MemberKind::Ephemeral, 0, 0, 7));
    registry(RegistryOp::RegisterClient { record, identity: ClientIdentity::new(namespace, pod) })
}

pub(super) fn stop(pod: &str) -> Command {
    registry(RegistryOp::ForgetMember(pod.into()))
}

fn access(cluster: &Partition, group: &str, namespace: &str) -> Access {
    cluster.machine.registry().access(&group.into(), Some(&ClientIdentity::new(namespace, "web")))
}

/// Asserts the default that the namespace `team` is shown after each command, and that a snapshot loses nothing.
pub(super) fn assert_defaults(steps: impl IntoIterator<Item = (Command, &'static str)>) {
    let mut cluster = cluster();
    for (step, (command, expected)) in steps.into_iter().enumerate() {
        cluster.ok(command);
        let shown = cluster.machine.registry().shown_to(Some(&ClientIdentity::new("team", "web")));
        assert_eq!(shown.default_group, Some(expected.into()), "step {step}");
        cluster.assert_restorable();
    }
}

#[test]
fn a_namespace_gets_its_new_default_when_its_last_sidecar_has_stopped() {
    assert_defaults([
        (start("old", "team"), "shared"),
        (start("neighbour", "team-2"), "shared"),
        (give("shop", &["team"]), "shared"),
        (start("old", "team"), "shared"),
        (start("new", "team"), "shared"),
        (stop("old"), "shared"),
        (stop("new"), "shop"),
    ]);
}

#[test]
fn neither_a_withdrawal_nor_a_deletion_sends_running_sidecars_to_the_shared_group() {
    assert_defaults([
        (give("shop", &["team"]), "shop"),
        (start("pod", "team"), "shop"),
        (give("shop", &[]), "shop"),
        (give("next", &["team"]), "shop"),
        (give("next", &[]), "shop"),
        (give("shop", &["team"]), "shop"),
        (delete("shop", true), "shop"),
        (give("next", &["other"]), "shop"),
        (give("next", &["team"]), "next"),
    ]);
}

#[test]
fn a_default_changes_at_once_only_for_sidecars_that_could_never_use_the_former() {
    let (close, run, assign) = (give("shared", &[]), start("pod", "team"), give("shop", &["team"]));
    assert_defaults([(close.clone(), "shared"), (run.clone(), "shared"), (assign.clone(), "shop")]);
    assert_defaults([(run, "shared"), (close, "shared"), (assign, "shared")]);
}

#[test]
fn a_withdrawn_default_stays_without_sidecars_until_a_rule_names_another() {
    assert_defaults([
        (give("shop", &["team"]), "shop"),
        (give("shop", &[]), "shop"),
        (start("pod", "team"), "shop"),
        (stop("pod"), "shop"),
        (give("next", &["team"]), "next"),
        (delete("next", true), "shared"),
    ]);
}

#[test]
fn a_sidecar_without_an_identity_holds_the_default_of_each_namespace_that_it_may_belong_to() {
    for (name, default) in [("pod", "shared"), ("pod.team", "shared"), ("pod.other", "shop")] {
        let start = register(member(name, MemberKind::Ephemeral, 0, 0, 7));
        assert_defaults([(start, "shared"), (give("shop", &["team"]), default), (stop(name), "shop")]);
    }
}

#[test]
fn a_namespace_has_one_default() {
    let mut cluster = cluster();
    cluster.ok(give("shop", &["team"]));
    let rejection = cluster.rejected(give("next", &["team"]));
    assert_eq!(rejection.code, ErrorCode::ExistsDifferently);
    assert!(rejection.message.contains("`team` has the default partition group `shop`"), "{rejection}");
}

#[test]
fn rules_need_their_machine_version_and_are_bounded() {
    let mut cluster = Partition::management();
    cluster.ok(Command::RaiseVersion(version::TENANTS - 1));
    assert_eq!(cluster.rejected(give("shop", &[])).code, ErrorCode::NotInThisVersion);

    cluster.ok(Command::RaiseVersion(version::TENANTS));
    assert_eq!(cluster.rejected(give("system", &[])).code, ErrorCode::InvalidArgument);
    for number in 0..TENANCIES_MAX {
        cluster.ok(give(&format!("group-{number}"), &[]));
    }
    assert_limit_reached(&cluster.rejected(give("shop", &[])), TENANCIES_MAX);

    cluster.ok(delete("group-0", false));
    cluster.ok(give("shop", &[]));
}

#[test]
fn a_command_that_a_withdrawal_overtakes_is_applied_alike_from_the_log_and_after_a_snapshot() {
    let mut leader = cluster();
    leader.ok(give("shop", &["team"]));
    leader.ok(start("pod", "team"));
    leader.ok(give("shop", &[]));
    let mut follower = Partition::with(restore(&chunks(&leader.machine)).unwrap());

    assert_eq!(leader.ok(first_use("shop", "workers")), follower.ok(first_use("shop", "workers")));
    assert_eq!(chunks(&leader.machine), chunks(&follower.machine));
}

#[test]
fn rules_survive_a_recovery_and_copied_volumes() {
    let mut cluster = cluster();
    cluster.ok(start("pod", "team"));
    cluster.ok(give("shop", &["team"]));
    let copy = Partition::with(continued(cluster.machine.clone()));
    cluster.ok(Command::Recover(1));

    for (cluster, default) in [(cluster, "shared"), (copy, "shop")] {
        assert_eq!((access(&cluster, "shop", "team"), access(&cluster, "shop", "other")), (Access::Use, Access::None));
        assert_eq!(cluster.machine.registry().namespace_default("team"), Some(&default.into()));
        cluster.assert_restorable();
    }
}

#[test]
fn one_command_restores_groups_and_rules_and_undoes_no_later_withdrawal() {
    let mut backup = cluster();
    backup.ok(give("shop", &["dismissed"]));
    backup.ok(give("next", &["left-before"]));
    backup.ok(give("next", &["team"]));
    let backup = backup.machine.registry();

    let mut cluster = cluster();
    cluster.ok(give("shop", &["left-since"]));
    cluster.ok(give("shop", &["team"]));
    let begun = cluster.ok(registry(RegistryOp::Restore(RestoreOp::Begin(Timeline(1)))));
    let Reply::Count(generation) = begun else { panic!("{begun:?}") };
    let groups = backup.partition_groups.values().cloned().collect();
    let plan = RestorePlan { generation, groups, runs: BTreeMap::new(), default_group: None };
    let finish = RestoreOp::FinishWithTenancies(plan, backup.tenancies.clone(), backup.withdrawn_defaults());
    cluster.ok(registry(RegistryOp::Restore(finish)));

    assert_eq!(access(&cluster, "shop", "dismissed"), Access::None);
    assert_eq!((access(&cluster, "next", "team"), access(&cluster, "next", "other")), (Access::Use, Access::None));
    for (namespace, group) in [("team", "shop"), ("dismissed", "shop"), ("left-before", "next"), ("left-since", "shop")]
    {
        assert_eq!(cluster.machine.registry().namespace_default(namespace), Some(&group.into()), "{namespace}");
    }
}

#[test]
fn a_tenant_is_shown_no_name_rule_or_sidecar_of_another() {
    let mut cluster = cluster();
    for (group, namespace) in [("shop", "team"), ("next", "secret")] {
        cluster.ok(give(group, &[namespace]));
        cluster.ok(start(&format!("{namespace}-pod"), namespace));
        cluster.ok(first_use(group, &format!("{namespace}-workers")));
    }

    let shown = |viewer: Option<ClientIdentity>| format!("{:?}", cluster.machine.registry().shown_to(viewer.as_ref()));
    let (team, nameless) = (shown(Some(ClientIdentity::new("team", "web"))), shown(None));
    assert!(team.contains("team-pod") && team.contains("team-workers") && !team.contains("secret"), "{team}");
    assert!(!nameless.contains("team") && !nameless.contains("secret"), "{nameless}");
}

#[test]
fn the_rules_of_a_partition_group_are_bounded() {
    let validate = |count: usize| {
        let rules = (0..count).map(|number| ClientRule::new(format!("team-{number}"), Access::Use));
        Tenancy { clients: Some(rules.collect()), ..Tenancy::default() }.validate()
    };
    validate(CLIENT_RULES_MAX).unwrap();

    let rejection = validate(CLIENT_RULES_MAX + 1).unwrap_err();
    assert_eq!(rejection.code, ErrorCode::InvalidArgument);
    assert!(rejection.message.contains("257 namespaces and ServiceAccounts; name at most 256"), "{rejection}");
}

#[test]
fn no_further_namespace_gets_a_default_while_too_many_keep_a_former_one() {
    let mut cluster = cluster();
    cluster.ok(Command::RaiseVersion(version::NAMESPACE_MOVES));
    let former = (0..NAMESPACES_MAX).map(|number| (format!("gone-{number}"), PartitionGroupName::from("next")));
    cluster.machine.registry.held_defaults.extend(former);

    assert_limit_reached(&cluster.unwitnessed(None, give("shop", &["team"])).unwrap_err(), NAMESPACES_MAX);
}
