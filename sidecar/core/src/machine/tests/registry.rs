//! Members, partition groups and primitives of the management group.

use super::*;
use crate::command::ReplicaMove;
use crate::ids::{NodeId, PartitionId};
use crate::limits::{EXTRA_PARTITION_SETS_MAX, PARTITION_GROUPS_MAX, PARTITIONS_MAX};
use crate::primary_backup::{Change, ChangeRequest, Configuration};
use crate::registry::{MemberKind, PartitionRecord, Protocol, Replication, ReplicationOptions, STARTS_PER_DATA_DIR};

pub(super) fn member(name: &str, kind: MemberKind, node: u64, start_counter: u64, run: u64) -> MemberRecord {
    MemberRecord {
        name: name.into(),
        kind,
        address: format!("{name}:7301"),
        zone: String::new(),
        node: NodeId(node),
        start_counter,
        run,
        machine_version: MACHINE_VERSION,
        version: "0.1.0".to_owned(),
        lost_data_dirs: Vec::new(),
        is_retired: false,
        is_dedicated: false,
    }
}

pub(super) fn register(record: MemberRecord) -> Command {
    registry(RegistryOp::RegisterMember(record))
}

fn persistent(node: u64, start_counter: u64, run: u64) -> Command {
    register(member("m", MemberKind::Persistent, node, start_counter, run))
}

pub(super) fn record(name: &str, partitions: usize, replicas: &[(&str, u64)]) -> PartitionGroupRecord {
    let on = replicas.iter().map(|(name, node)| (MemberName::from(*name), NodeId(*node))).collect();
    PartitionGroupRecord {
        name: name.into(),
        protocol: Protocol::Raft,
        partitions: vec![PartitionRecord::new(on); partitions],
        replicas: replicas.len() as u32,
        is_asynchronous: false,
        extra_sets: Vec::new(),
        members: Vec::new(),
        min_in_sync: 1,
        generation: 0,
    }
}

pub(super) fn create_partition_group(record: PartitionGroupRecord) -> Command {
    registry(RegistryOp::CreatePartitionGroup(record))
}

pub(super) fn delete(name: &str, force: bool) -> Command {
    registry(RegistryOp::DeletePartitionGroup { name: name.into(), force })
}

fn address(partition_group: &str, name: &str) -> PrimitiveAddress {
    PrimitiveAddress { partition_group: partition_group.into(), kind: "group".to_owned(), name: name.to_owned() }
}

pub(super) fn first_use(partition_group: &str, name: &str) -> Command {
    record_primitive("group", partition_group, name, ReplicationOptions::default(), &[])
}

/// Returns a command that records a primitive with these options, and the placement of a new partition set.
pub(super) fn record_primitive(
    kind: &str,
    partition_group: &str,
    name: &str,
    options: ReplicationOptions,
    new_partitions: &[PartitionRecord],
) -> Command {
    let address = PrimitiveAddress { kind: kind.to_owned(), ..address(partition_group, name) };
    registry(RegistryOp::RecordPrimitive { address, options, new_partitions: new_partitions.to_vec() })
}

/// Returns a management group with the persistent members `a` and `b` (identities 1 and 2), and the ephemeral `e`.
pub(super) fn cluster() -> Partition {
    let mut partition = Partition::management();
    for (name, node) in [("a", 1), ("b", 2)] {
        partition.ok(register(member(name, MemberKind::Persistent, node, 1, 1)));
    }
    partition.ok(register(member("e", MemberKind::Ephemeral, 0, 0, 1)));
    partition
}

#[test]
fn d14_an_identity_is_recorded_at_the_first_registration() {
    let mut partition = Partition::management();
    partition.ok(persistent(7, 1, 100));
    let QueryResult::Registry(found) = partition.machine.query(&Query::Registry).unwrap() else { panic!() };
    assert_eq!(found.members[&MemberName::from("m")], member("m", MemberKind::Persistent, 7, 1, 100));
    assert_eq!(found.as_ref(), partition.machine.registry());
}

#[test]
fn d14_the_same_run_may_change_its_record_and_a_restart_raises_the_counter() {
    let mut partition = Partition::management();
    partition.ok(persistent(7, 5, 100));
    let mut moved = member("m", MemberKind::Persistent, 7, 5, 100);
    moved.address = "elsewhere:7301".to_owned();
    partition.ok(register(moved.clone()));
    assert_eq!(partition.machine.registry().members[&MemberName::from("m")], moved);
    partition.ok(persistent(7, 6, 101));
    assert_eq!(partition.machine.registry().members[&MemberName::from("m")].start_counter, 6);
}

#[test]
fn d14_a_rolled_back_copied_or_replaced_data_directory_is_refused_with_its_cause() {
    let mut partition = Partition::management();
    partition.ok(persistent(7, 5, 100));
    let cases = [
        (persistent(7, 4, 101), ErrorCode::DirectoryRolledBack, "rolled back or copied"),
        (persistent(7, 5, 101), ErrorCode::DirectoryCopied, "rolled back or copied"),
        (persistent(8, 9, 101), ErrorCode::DirectoryReplaced, "identity 7, its data directory presents 8"),
        (persistent(8, 5, 100), ErrorCode::DirectoryReplaced, "comes back as a new one"),
    ];
    for (command, code, expected) in cases {
        let rejection = partition.rejected(command);
        assert_eq!(rejection.code, code);
        assert!(rejection.message.contains("member `m`") && rejection.message.contains(expected), "{rejection}");
    }
    let recorded = &partition.machine.registry().members[&MemberName::from("m")];
    assert_eq!((recorded.node, recorded.start_counter, recorded.run), (NodeId(7), 5, 100), "the record is unchanged");
}

#[test]
fn d14_an_empty_data_directory_replaces_a_lost_one_which_stays_refused() {
    let mut partition = cluster();
    partition.ok(create_partition_group(record("data", 2, &[("a", 1), ("b", 2)])));
    let replace_of = |name: &str, lost, node| {
        let replacement = member(name, MemberKind::Persistent, node, 1, 60);
        registry(RegistryOp::ReplaceDataDir { lost: NodeId(lost), replacement })
    };
    let replace = |lost, node| replace_of("b", lost, node);
    partition.ok(replace(2, 9));
    partition.ok(replace(2, 9));
    let beaten = partition.rejected(replace(2, 10));
    assert_eq!(beaten.code, ErrorCode::DirectoryReplaced, "{beaten}");
    let taken_in = partition.machine.registry().members[&MemberName::from("b")].clone();
    assert_eq!(
        (taken_in.node, taken_in.start_counter, taken_in.has_registered()),
        (NodeId(9), STARTS_PER_DATA_DIR, false)
    );

    let started = |node, start_counter| register(member("b", MemberKind::Persistent, node, start_counter, 70));
    assert_eq!(partition.rejected(started(2, 2)).code, ErrorCode::DirectoryReplaced);
    assert_eq!(
        partition.rejected(started(9, 1)).code,
        ErrorCode::DirectoryRolledBack,
        "the member has not seen its replacement yet"
    );
    partition.ok(started(9, STARTS_PER_DATA_DIR + 1));
    assert!(partition.machine.registry().members[&MemberName::from("b")].has_registered());

    assert_eq!(
        partition.rejected(replace(9, 2)).code,
        ErrorCode::DirectoryReplaced,
        "a lost data directory never returns"
    );

    let voters = |nodes: [u64; 2]| vec![("a".into(), NodeId(nodes[0])), ("b".into(), NodeId(nodes[1]))];
    let recorded = |partition: &Partition, index: usize| {
        partition.machine.registry().partition_groups[&PartitionGroupName::from("data")].partitions[index].clone()
    };
    for index in 0..2 {
        let record = recorded(&partition, index);
        assert_eq!((&record.replicas[..], record.initial_voters()), (&voters([1, 9])[..], &voters([1, 2])[..]));
    }
    let another = partition.rejected(replace_of("a", 1, 8));
    assert_eq!(another.code, ErrorCode::Overloaded, "{another}");
    let settle = |index, nodes| {
        registry(RegistryOp::ConfirmVoters {
            partition: PartitionId { group: "data".into(), index },
            replicas: voters(nodes),
        })
    };
    for (index, nodes) in [(3, [1, 9]), (1, [1, 2]), (1, [1, 9]), (2, [1, 9])] {
        assert!(partition.rejected(replace_of("a", 1, 8)).code == ErrorCode::Overloaded);
        partition.ok(settle(index, nodes));
    }
    assert_eq!(recorded(&partition, 0).previous_voters, None);
    partition.ok(replace_of("a", 1, 8));
    partition.ok(replace_of("a", 8, 7));
    assert_eq!(
        recorded(&partition, 0).initial_voters(),
        &voters([1, 9])[..],
        "the previous voters stay until the leader confirms"
    );

    assert_eq!(partition.rejected(replace_of("e", 0, 3)).code, ErrorCode::DirectoryReplaced);
    partition.ok(replace_of("never-registered", 5, 6));
    assert!(!partition.machine.registry().members[&MemberName::from("never-registered")].has_registered());
}

#[test]
fn d14_the_start_counter_never_falls_within_one_run() {
    let mut partition = Partition::management();
    partition.ok(persistent(7, 5, 100));
    partition.ok(persistent(7, 4, 100));
    assert_eq!(partition.machine.registry().members[&MemberName::from("m")].start_counter, 5);
}

#[test]
fn d6_ephemeral_members_register_and_are_removed_freely() {
    let mut partition = Partition::management();
    for run in [1, 2, 1] {
        partition.ok(register(member("e", MemberKind::Ephemeral, 0, 0, run)));
    }
    for _ in 0..2 {
        partition.ok(registry(RegistryOp::ForgetMember("e".into())));
    }
    assert!(partition.machine.registry().members.is_empty());
}

#[test]
fn d14_the_identity_of_a_persistent_member_is_not_forgotten() {
    let mut partition = Partition::management();
    partition.ok(persistent(7, 5, 100));
    let forget = partition.rejected(registry(RegistryOp::ForgetMember("m".into())));
    assert_eq!(forget.code, ErrorCode::InvalidArgument);
    let takeover = partition.rejected(register(member("m", MemberKind::Ephemeral, 0, 0, 1)));
    assert_eq!(takeover.code, ErrorCode::ExistsDifferently);
}

#[test]
fn d14_a_persistent_member_has_an_identity() {
    let rejection = Partition::management().rejected(persistent(0, 1, 1));
    assert!(rejection.message.starts_with("node: is 0"), "{rejection}");
}

#[test]
fn only_the_management_group_has_the_registry() {
    let mut partition = Partition::new();
    assert_eq!(partition.rejected(persistent(1, 1, 1)).code, ErrorCode::InvalidArgument);
    assert_eq!(partition.machine.query(&Query::Registry).unwrap_err().code, ErrorCode::InvalidArgument);
}

#[test]
fn s83_a_partition_group_is_created_once_and_keeps_its_placement() {
    let mut partition = cluster();
    let Reply::PartitionGroup(made) = partition.ok(create_partition_group(record("data", 2, &[("a", 1)]))) else {
        panic!()
    };
    assert_eq!(*made, record("data", 2, &[("a", 1)]));
    let Reply::PartitionGroup(again) = partition.ok(create_partition_group(record("data", 2, &[("b", 2)]))) else {
        panic!()
    };
    assert_eq!(again, made, "another placement of the same shape: the recorded one counts");
    for other in [record("data", 3, &[("a", 1)]), record("data", 2, &[("a", 1), ("b", 2)])] {
        let rejection = partition.rejected(create_partition_group(other));
        assert_eq!(rejection.code, ErrorCode::ExistsDifferently);
        assert!(rejection.message.contains("2 partitions and 1 replicas"), "{rejection}");
    }
}

#[test]
fn d4_a_partition_group_created_after_a_deletion_has_a_later_generation() {
    let mut partition = cluster();
    for generation in 0..3 {
        let request = PartitionGroupRecord { generation: 77, ..record("data", 1, &[("a", 1)]) };
        let Reply::PartitionGroup(made) = partition.ok(create_partition_group(request)) else { panic!() };
        assert_eq!(made.generation, generation, "the machine sets it");
        for _ in 0..2 {
            partition.ok(delete("data", false));
        }
    }
    assert_eq!(partition.machine.registry().ended_generations, 3, "deleting a missing group ends no generation");
}

#[test]
fn s105_s107_invalid_partition_groups_are_rejected_with_the_field() {
    let mut partition = cluster();
    let mut uneven = record("data", 2, &[("a", 1), ("b", 2)]);
    uneven.partitions[1].replicas.pop();
    let cases = [
        (record("system", 1, &[("a", 1)]), ErrorCode::InvalidArgument, "name: the name `system` is reserved"),
        (record("", 1, &[("a", 1)]), ErrorCode::InvalidArgument, "name: is empty"),
        (record("data", 0, &[]), ErrorCode::InvalidArgument, "partitions: is 0; choose 1 to 128"),
        (
            record("data", PARTITIONS_MAX as usize + 1, &[("a", 1)]),
            ErrorCode::InvalidArgument,
            "partitions: is 129; choose 1 to 128",
        ),
        (record("data", 1, &[]), ErrorCode::InvalidArgument, "partitions[1].replicas: is empty"),
        (uneven, ErrorCode::InvalidArgument, "partitions[2].replicas: has 1 members"),
        (
            record("data", 1, &[("a", 1), ("a", 1)]),
            ErrorCode::InvalidArgument,
            "partitions[1].replicas: lists `a` twice",
        ),
        (record("data", 1, &[("x", 1)]), ErrorCode::InvalidArgument, "partitions[1].replicas: `x` is not a member"),
        (
            record("data", 1, &[("e", 0)]),
            ErrorCode::InvalidArgument,
            "partitions[1].replicas: `e` is an ephemeral member",
        ),
        (record("data", 1, &[("a", 9)]), ErrorCode::InvalidArgument, "partitions[1].replicas: `a` has identity 1"),
    ];
    for (request, code, expected) in cases {
        let rejection = partition.rejected(create_partition_group(request));
        assert_eq!(rejection.code, code, "{rejection}");
        assert!(rejection.message.starts_with(expected), "{rejection} is not {expected}");
    }
    assert!(partition.machine.registry().partition_groups.is_empty());
}

#[test]
fn s80_partition_groups_are_bounded() {
    let mut partition = cluster();
    for number in 0..PARTITION_GROUPS_MAX {
        partition.ok(create_partition_group(record(&format!("data-{number}"), 1, &[("a", 1)])));
    }
    let rejection = partition.rejected(create_partition_group(record("more", 1, &[("a", 1)])));
    assert_limit_reached(&rejection, PARTITION_GROUPS_MAX);
    partition.ok(create_partition_group(record("data-0", 1, &[("a", 1)])));
}

#[test]
fn s94_d15_a_primitive_is_recorded_with_its_first_use() {
    let mut partition = cluster();
    partition.ok(create_partition_group(record("data", 1, &[("a", 1)])));
    partition.ok(first_use("data", "workers"));
    let since = Revision(partition.revision);
    partition.ok(first_use("data", "workers"));
    let record = PrimitiveRecord { since, options: ReplicationOptions::default(), set: 0, is_deleted: false };
    assert!(partition.machine.registry().primitives.iter().eq([(&address("data", "workers"), &record)]));
    for _ in 0..2 {
        partition.ok(registry(RegistryOp::ForgetPrimitive(address("data", "workers"))));
    }
    assert!(partition.machine.registry().primitives.is_empty());
}

/// Returns a registry with a primary-backup group on `a`, and a placement on both members.
pub(super) fn of_one_replica() -> (Partition, Vec<PartitionRecord>) {
    let mut partition = cluster();
    let group = PartitionGroupRecord { protocol: Protocol::PrimaryBackup, ..record("data", 2, &[("a", 1)]) };
    partition.ok(create_partition_group(group));
    (partition, record("data", 2, &[("a", 1), ("b", 2)]).partitions)
}

pub(super) const ONE_BACKUP: ReplicationOptions = ReplicationOptions { backups: Some(1), is_asynchronous: None };
const ASYNCHRONOUS: ReplicationOptions = ReplicationOptions { backups: None, is_asynchronous: Some(true) };

#[test]
fn the_replication_settings_of_a_partition_group_are_bounded() {
    let (mut partition, _) = of_one_replica();
    let members: Vec<(&str, u64)> = ["a", "b", "m3", "m4", "m5", "m6", "m7", "m8", "m9"].into_iter().zip(1..).collect();
    for &(name, node) in &members[2..] {
        partition.ok(register(member(name, MemberKind::Persistent, node, 1, 1)));
    }
    let with_backups = |backups: usize| {
        let options = ReplicationOptions { backups: Some(backups as u32), is_asynchronous: None };
        let placed = record("data", 2, &members[..=backups]).partitions;
        record_primitive("map", "data", &format!("map-{backups}"), options, &placed)
    };
    for backups in 1..=EXTRA_PARTITION_SETS_MAX {
        partition.ok(with_backups(backups));
    }

    // The message also counts the partition group's own setting.
    assert_limit_reached(&partition.rejected(with_backups(EXTRA_PARTITION_SETS_MAX + 1)), 1 + EXTRA_PARTITION_SETS_MAX);
}

#[test]
fn s116_s118_s120_a_primitive_keeps_its_first_replication_and_lives_in_a_matching_set() {
    let (mut partition, new_partitions) = of_one_replica();
    let set_of = |reply: Reply| match reply {
        Reply::Primitive(record) => record.set,
        other => panic!("{other:?}"),
    };
    assert_eq!(set_of(partition.ok(record_primitive("map", "data", "plain", ReplicationOptions::default(), &[]))), 0);
    assert_eq!(set_of(partition.ok(record_primitive("map", "data", "safe", ONE_BACKUP, &new_partitions))), 1);
    assert_eq!(
        set_of(partition.ok(record_primitive("lock", "data", "safe", ONE_BACKUP, &[]))),
        1,
        "the set exists already"
    );
    let alone = record("data", 2, &[("a", 1)]).partitions;
    assert_eq!(set_of(partition.ok(record_primitive("map", "data", "fast", ASYNCHRONOUS, &alone))), 2);
    // Empty options accept any record, and explicit options may repeat the group's replication.
    assert_eq!(set_of(partition.ok(record_primitive("map", "data", "safe", ReplicationOptions::default(), &[]))), 1);
    let none = ReplicationOptions { backups: Some(0), is_asynchronous: Some(false) };
    assert_eq!(set_of(partition.ok(record_primitive("map", "data", "plain", none, &[]))), 0);

    let otherwise = partition.rejected(record_primitive("map", "data", "safe", ASYNCHRONOUS, &[]));
    assert_eq!(otherwise.code, ErrorCode::ExistsDifferently);
    assert!(otherwise.message.contains("has 1 backups, synchronous"), "{otherwise}");
    let lock = partition.rejected(record_primitive("lock", "data", "fast", ASYNCHRONOUS, &[]));
    assert_eq!(lock.code, ErrorCode::InvalidArgument);
    assert!(lock.message.contains("only maps may be"), "{lock}");

    let group = &partition.machine.registry().partition_groups[&"data".into()];
    assert_eq!((group.partitions_per_set(), group.partitions.len()), (2, 6));
    let replication = |index| group.replication_of(index);
    assert_eq!(replication(2), Replication { replicas: 1, is_asynchronous: false });
    assert_eq!(replication(3), Replication { replicas: 2, is_asynchronous: false });
    assert_eq!(replication(6), Replication { replicas: 1, is_asynchronous: true });
    let of_first = group.generation_of(&group.partitions[0]);
    assert!(of_first < group.generation_of(&group.partitions[2]), "terms and tokens rise (D4)");
}

#[test]
fn s27_d4_a_deleted_name_is_recreated_in_the_same_partition_set() {
    let (mut partition, new_partitions) = of_one_replica();
    partition.ok(record_primitive("map", "data", "safe", ONE_BACKUP, &new_partitions));
    let of_map = PrimitiveAddress { kind: "map".to_owned(), ..address("data", "safe") };
    partition.ok(registry(RegistryOp::ForgetPrimitive(of_map.clone())));
    assert_eq!(partition.machine.registry().primitive_count(&"data".into()), 0);
    let rejected = partition.rejected(record_primitive("map", "data", "safe", ASYNCHRONOUS, &[]));
    assert!(rejected.message.contains("was deleted and had 1 backups"), "{rejected}");
    partition.ok(record_primitive("map", "data", "safe", ReplicationOptions::default(), &[]));
    assert_eq!(partition.machine.registry().primitives.get(&of_map).map(|it| it.set), Some(1));
    assert_eq!(partition.machine.registry().primitive_count(&"data".into()), 1);
}

#[test]
fn s120_a_primitive_of_a_raft_group_has_no_replication_of_its_own() {
    let mut partition = cluster();
    partition.ok(create_partition_group(record("data", 1, &[("a", 1)])));
    let rejected = partition.rejected(record_primitive("map", "data", "m", ONE_BACKUP, &[]));
    assert_eq!(rejected.code, ErrorCode::InvalidArgument);
    assert!(rejected.message.starts_with("replication: "), "{rejected}");
}

#[test]
fn s99_d15_a_primitive_needs_an_existing_partition_group() {
    let mut partition = cluster();
    let none = partition.rejected(first_use("data", "workers"));
    assert_eq!(none.code, ErrorCode::PartitionGroupUnknown);
    assert!(none.message.contains("a management group alone holds no primitives"), "{none}");
    partition.ok(create_partition_group(record("data", 1, &[("a", 1)])));
    let unknown = partition.rejected(first_use("other", "workers"));
    assert_eq!(unknown.code, ErrorCode::PartitionGroupUnknown);
    assert!(unknown.message.contains("`data`"), "{unknown}");
    assert_eq!(partition.rejected(first_use("system", "workers")).code, ErrorCode::InvalidArgument);
    assert_eq!(partition.rejected(first_use("data", "a/b")).code, ErrorCode::InvalidArgument);
}

#[test]
fn a_partition_group_that_holds_primitives_is_deleted_by_force_only() {
    let mut partition = cluster();
    for name in ["data", "more"] {
        partition.ok(create_partition_group(record(name, 1, &[("a", 1)])));
        partition.ok(first_use(name, "workers"));
    }
    let rejection = partition.rejected(delete("data", false));
    assert_eq!(rejection.code, ErrorCode::NotEmpty);
    assert!(rejection.message.contains("1 primitives"), "{rejection}");
    partition.ok(delete("data", true));
    let left: Vec<_> = partition.machine.registry().primitives.keys().cloned().collect();
    assert_eq!(left, [address("more", "workers")]);
    assert_eq!(partition.rejected(delete("system", true)).code, ErrorCode::InvalidArgument);
}

fn in_memory(partition: &mut Partition) -> Configuration {
    let group = PartitionGroupRecord { protocol: Protocol::PrimaryBackup, ..record("data", 1, &[("a", 1), ("b", 2)]) };
    let Reply::PartitionGroup(made) = partition.ok(create_partition_group(group)) else {
        panic!("expected a partition group")
    };
    made.partitions[0].configuration.clone().expect("it is a primary-backup partition")
}

fn reconfigure(partition: &mut Partition, version: u64, change: Change) -> Configuration {
    let request = ChangeRequest { version, change };
    let of = PartitionId { group: "data".into(), index: 1 };
    let Reply::Configuration(recorded) = partition.ok(registry(RegistryOp::Reconfigure { partition: of, request }))
    else {
        panic!("expected the recorded configuration")
    };
    *recorded
}

/// Returns a management group with the persistent members `a` and `b` (runs 11 and 12).
fn running() -> Partition {
    let mut partition = Partition::management();
    for (name, node, run) in [("a", 1, 11), ("b", 2, 12)] {
        partition.ok(register(member(name, MemberKind::Persistent, node, 1, run)));
    }
    partition
}

#[test]
fn s95_s110_the_first_change_for_a_version_wins_and_the_other_one_sees_what_is_recorded() {
    let mut partition = running();
    let first = in_memory(&mut partition);
    assert_eq!((first.primary, first.in_sync.len()), (Run(11), 2));
    let taken = reconfigure(&mut partition, first.version, Change::TakeOver(Run(12)));
    assert_eq!((taken.primary, taken.epoch), (Run(12), first.epoch + 1));
    assert_eq!(reconfigure(&mut partition, first.version, Change::RemoveFromInSync(Run(12))), taken, "too late");
}

#[test]
fn writes_acknowledged_in_a_discarded_fork_are_counted_as_lost() {
    let mut partition = running();
    let first = in_memory(&mut partition);
    let led_partitions = || vec![PartitionId { group: "data".into(), index: 1 }];
    let drop = |run| registry(RegistryOp::DiscardFork { run, led_partitions: led_partitions() });
    partition.ok(drop(Run(11)));
    let with_all = in_memory(&mut partition);
    assert_eq!((with_all.losses, with_all.in_sync.len()), (0, first.in_sync.len() - 1), "run 12 has all of it");
    partition.ok(drop(Run(10)));
    assert_eq!(in_memory(&mut partition).losses, 1, "the run led the partition in the other fork");
}

#[test]
fn s117_a_restarted_process_leaves_the_in_sync_set_and_the_last_one_loses_the_data() {
    let mut partition = running();
    let first = in_memory(&mut partition);
    partition.ok(register(member("a", MemberKind::Persistent, 1, 2, 21)));
    let after = reconfigure(&mut partition, 0, Change::StartEmpty(Run(12)));
    assert_eq!((after.in_sync.clone(), after.losses), ([Run(12)].into(), 0));
    let rejected = reconfigure(&mut partition, after.version, Change::StartEmpty(Run(21)));
    assert_eq!(rejected, after, "run 12 still has everything");
    partition.ok(register(member("b", MemberKind::Persistent, 2, 2, 22)));
    let lost = reconfigure(&mut partition, 0, Change::StartEmpty(Run(21)));
    assert_eq!((lost.in_sync.len(), lost.losses, lost.generation), (0, 1, first.generation));
    let again = reconfigure(&mut partition, lost.version, Change::StartEmpty(Run(21)));
    assert_eq!((again.primary, again.losses), (Run(21), 1));
    assert!(again.generation > first.generation && again.epoch > after.epoch, "terms and tokens keep rising (D4)");
    partition.ok(delete("data", true));
    assert!(in_memory(&mut partition).generation > again.generation);
}

fn voters(names: &[(&str, u64)]) -> Vec<(MemberName, NodeId)> {
    names.iter().map(|(name, node)| (MemberName::from(*name), NodeId(*node))).collect()
}

fn place(from: &[(&str, u64)], to: &[(&str, u64)]) -> Command {
    let partition = PartitionId { group: "data".into(), index: 1 };
    registry(RegistryOp::MoveReplicas(ReplicaMove { partition, from: voters(from), to: voters(to) }))
}

/// Returns a management group with the members `a`, `b` and `c` (runs 11 to 13).
fn running_three() -> Partition {
    let mut partition = running();
    partition.ok(register(member("c", MemberKind::Persistent, 3, 1, 13)));
    partition
}

fn first_of_data(partition: &Partition) -> &PartitionRecord {
    partition
        .machine
        .registry()
        .partition_groups
        .values()
        .next()
        .expect("there is one")
        .partition(1)
        .expect("it has one")
}

#[test]
fn a_raft_partition_moves_only_from_its_current_replicas_and_until_its_leader_confirms() {
    let mut partition = running_three();
    partition.ok(create_partition_group(record("data", 1, &[("a", 1), ("b", 2)])));
    partition.ok(place(&[("a", 1), ("c", 3)], &[("b", 2), ("c", 3)]));
    assert_eq!(first_of_data(&partition).replicas, voters(&[("a", 1), ("b", 2)]), "the move expects other replicas");
    partition.ok(place(&[("a", 1), ("b", 2)], &[("a", 1), ("c", 3)]));
    partition.ok(place(&[("a", 1), ("c", 3)], &[("b", 2), ("c", 3)]));
    let now = first_of_data(&partition);
    assert_eq!(
        (now.replicas.clone(), now.initial_voters().to_vec()),
        (voters(&[("a", 1), ("c", 3)]), voters(&[("a", 1), ("b", 2)]))
    );
    assert_eq!(now.leaving_members(&partition.machine.registry().members), [&MemberName::from("b")]);
    let id = PartitionId { group: "data".into(), index: 1 };
    partition.ok(registry(RegistryOp::ConfirmVoters { partition: id, replicas: voters(&[("a", 1), ("c", 3)]) }));
    partition.ok(place(&[("a", 1), ("c", 3)], &[("b", 2), ("c", 3)]));
    assert_eq!(first_of_data(&partition).replicas, voters(&[("b", 2), ("c", 3)]));
    for wrong in [&[("b", 2), ("b", 2)][..], &[("b", 9)], &[("x", 4)], &[]] {
        let id = PartitionId { group: "data".into(), index: 1 };
        partition.ok(registry(RegistryOp::ConfirmVoters { partition: id, replicas: voters(&[("b", 2), ("c", 3)]) }));
        assert_eq!(
            partition.rejected(place(&[("b", 2), ("c", 3)], wrong)).code,
            ErrorCode::InvalidArgument,
            "{wrong:?}"
        );
    }
}

#[test]
fn s79_the_management_group_is_recorded_by_its_leader_and_placed_like_others() {
    let mut partition = running_three();
    let system = || PartitionId::system();
    let spread = |replicas| {
        registry(RegistryOp::SetReplication { partition_group: system().group, replicas, members: Vec::new() })
    };
    let settle = |on: &[(&str, u64)]| registry(RegistryOp::ConfirmVoters { partition: system(), replicas: voters(on) });
    assert_eq!(
        partition.rejected(spread(1)).code,
        ErrorCode::PartitionGroupUnknown,
        "its leader has not confirmed the voters"
    );
    partition.ok(settle(&[("a", 1), ("b", 2)]));
    partition.ok(settle(&[("a", 1), ("c", 3)]));
    let now = |partition: &Partition| partition.machine.registry().partition(&system()).expect("recorded").1.clone();
    assert_eq!(now(&partition).replicas, voters(&[("a", 1), ("b", 2)]), "only once");
    partition.ok(spread(1));
    let (from, to) = (voters(&[("a", 1), ("b", 2)]), voters(&[("a", 1)]));
    partition.ok(registry(RegistryOp::MoveReplicas(ReplicaMove { partition: system(), from, to })));
    assert_eq!(now(&partition).previous_voters, Some(voters(&[("a", 1), ("b", 2)])));
    partition.machine = restore(&chunks(&partition.machine)).expect("it is whole");
    partition.ok(settle(&[("a", 1)]));
    assert_eq!(now(&partition), PartitionRecord::new(voters(&[("a", 1)])));
}

#[test]
fn an_in_memory_partition_moves_back_to_a_process_only_in_a_new_epoch() {
    let mut partition = running_three();
    let first = in_memory(&mut partition);
    partition.ok(place(&[("a", 1), ("b", 2)], &[("a", 1), ("c", 3)]));
    assert!(!first_of_data(&partition).is_settled(&partition.machine.registry().members));
    let admitted = reconfigure(&mut partition, first.version + 1, Change::AddToInSync(Run(13)));
    let dropped = reconfigure(&mut partition, admitted.version, Change::RemoveFromInSync(Run(12)));
    assert_eq!(dropped.in_sync, [Run(11), Run(13)].into());
    assert!(first_of_data(&partition).is_settled(&partition.machine.registry().members));
    assert_eq!(
        reconfigure(&mut partition, dropped.version, Change::AddToInSync(Run(12))),
        dropped,
        "the replica may be closed"
    );
    let back = place(&[("a", 1), ("c", 3)], &[("b", 2), ("c", 3)]);
    partition.ok(back);
    let again = reconfigure(&mut partition, dropped.version, Change::AddToInSync(Run(12)));
    assert_eq!(
        (again.epoch, again.in_sync.len()),
        (dropped.epoch + 1, 2),
        "the new epoch invalidates the old replica's progress"
    );
    assert!(reconfigure(&mut partition, again.version, Change::AddToInSync(Run(12))).in_sync.contains(&Run(12)));
    assert_eq!(first_of_data(&partition).replicas, voters(&[("b", 2), ("c", 3)]));
}

#[test]
fn a_retired_member_without_replicas_does_not_block_a_version_raise() {
    let mut partition = running_three();
    let old = MemberRecord { machine_version: MACHINE_VERSION - 1, ..member("old", MemberKind::Persistent, 4, 1, 14) };
    partition.machine.registry.members.insert(old.name.clone(), old);
    assert_eq!(partition.rejected(Command::RaiseVersion(MACHINE_VERSION)).code, ErrorCode::NotInThisVersion);
    let retire = |is_retired| registry(RegistryOp::Retire { member: "old".into(), is_retired });
    partition.ok(retire(true));
    partition.ok(Command::RaiseVersion(MACHINE_VERSION));
    assert_eq!(partition.rejected(retire(false)).code, ErrorCode::NotInThisVersion);
    partition.ok(create_partition_group(record("data", 1, &[("a", 1)])));
    partition.ok(registry(RegistryOp::Retire { member: "b".into(), is_retired: true }));
    assert!(partition.rejected(place(&[("a", 1)], &[("b", 2)])).message.contains("retired"));
    assert!(
        partition
            .rejected(registry(RegistryOp::Retire { member: "x".into(), is_retired: true }))
            .message
            .contains("`x`")
    );
}

#[test]
fn a_record_from_before_the_previous_release_blocks_only_a_raise_to_that_release() {
    let mut partition = running_three();
    let old =
        MemberRecord { machine_version: version::OLDEST_SERVED - 1, ..member("old", MemberKind::Persistent, 4, 1, 14) };
    partition.machine.registry.members.insert(old.name.clone(), old);
    assert_eq!(partition.rejected(Command::RaiseVersion(version::OLDEST_SERVED)).code, ErrorCode::NotInThisVersion);
    partition.ok(Command::RaiseVersion(MACHINE_VERSION));
}

#[test]
fn the_replica_count_and_the_members_of_a_partition_group_can_change() {
    let mut partition = running_three();
    partition.ok(create_partition_group(record("data", 1, &[("a", 1)])));
    let spread = |replicas, members: &[&str]| {
        let members = members.iter().map(|name| MemberName::from(*name)).collect();
        registry(RegistryOp::SetReplication { partition_group: "data".into(), replicas, members })
    };
    partition.ok(spread(3, &[]));
    partition.ok(spread(2, &["a", "b"]));
    assert!(partition.rejected(spread(3, &["a", "b"])).message.contains("at most 2"));
    assert!(partition.rejected(spread(0, &[])).message.contains("at least 1"));
    let again = PartitionGroupRecord { replicas: 2, ..record("data", 1, &[("a", 1), ("b", 2)]) };
    partition.ok(create_partition_group(again));
}

#[test]
fn s121_a_zone_that_is_set_for_a_member_survives_its_restarts() {
    let mut partition = cluster();
    let on = |zone: &str, start, run| MemberRecord {
        zone: zone.to_owned(),
        ..member("a", MemberKind::Persistent, 1, start, run)
    };
    let zone = |partition: &Partition| partition.machine.registry().members[&"a".into()].zone.clone();
    partition.ok(register(on("/host-1", 2, 2)));
    let locate = |zone: &str| registry(RegistryOp::SetZone { member: "a".into(), zone: zone.to_owned() });
    partition.ok(locate("x"));
    assert_eq!(zone(&partition), "x/host-1");
    partition.ok(register(on("/host-2", 3, 3)));
    assert_eq!(zone(&partition), "x/host-2");
    partition.ok(register(on("y/host-2", 4, 4)));
    assert_eq!(zone(&partition), "y/host-2", "the member's own zone wins");
    assert!(partition.rejected(locate("x/y")).message.starts_with("zone: "));
}
