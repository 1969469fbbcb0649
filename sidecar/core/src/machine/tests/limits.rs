//! Limits of a partition. These tests bypass the witness, which would check every group after every command.

use super::queues::{queue, submission};
use super::*;
use crate::command::{QueueOp, Share, Submission};
use crate::ids::NodeId;
use crate::limits::{
    CLIENT_SIDECARS_MAX, CLUSTER_MEMBERS_MAX, CONSUMERS_MAX, ENTRIES_BYTES_MAX, GROUPS_MAX, LOCK_SHARES_MAX,
    LOCK_WAITERS_MAX, LOCKS_MAX, MAPS_MAX, PRIMITIVES_MAX, SESSIONS_MAX, TASKS_BYTES_MAX, VALUE_BYTES_MAX,
};
use crate::registry::{MemberKind, PartitionRecord, Protocol, ReplicationOptions};

/// Applies `commands`, which must succeed. Then `beyond` must be rejected with `limit`, and `known` must still succeed.
fn check(mut machine: Machine, commands: impl Iterator<Item = Command>, beyond: Command, known: Command, limit: usize) {
    let mut apply = |command| {
        let revision = Revision(machine.revision().0 + 1);
        machine.apply(revision, 0, &Envelope { request: None, command }).unwrap().outcome
    };
    for command in commands {
        apply(command).unwrap();
    }
    let rejection = apply(beyond).unwrap_err();
    assert_limit_reached(&rejection, limit);
    assert!(rejection.message.contains("which is the limit"), "{rejection}");
    apply(known).expect("existing items stay usable");
}

#[test]
fn groups_of_a_partition_are_bounded() {
    let group = |number: usize| create(&format!("group-{number}"));
    check(Machine::new(0), (0..GROUPS_MAX).map(group), group(GROUPS_MAX), group(0), GROUPS_MAX);
}

#[test]
fn a_join_creates_no_group_beyond_the_limit() {
    let groups = (0..GROUPS_MAX).map(|number| create(&format!("group-{number}")));
    let full = std::iter::once(open("pod-1", 1)).chain(groups);
    check(Machine::new(0), full, join("one-more", SessionId(1)), join("group-0", SessionId(1)), GROUPS_MAX);
}

#[test]
fn sessions_of_a_partition_are_bounded() {
    let session = |number: usize| open(&format!("pod-{number}"), 1);
    check(Machine::new(0), (0..SESSIONS_MAX).map(session), session(SESSIONS_MAX), open("pod-0", 2), SESSIONS_MAX);
}

#[test]
fn maps_of_a_partition_are_bounded() {
    let write = |number: usize| put(&format!("map-{number}"), "k", "v");
    check(Machine::new(0), (0..MAPS_MAX).map(write), write(MAPS_MAX), write(0), MAPS_MAX);
}

#[test]
fn bytes_of_a_partitions_maps_are_bounded() {
    let value = bytes::Bytes::from(vec![0; VALUE_BYTES_MAX]);
    let write = |number: usize| {
        map("m", MapOp::Put { key: format!("{number:03}").into(), value: value.clone(), condition: Condition::Always })
    };
    let most = ENTRIES_BYTES_MAX / (VALUE_BYTES_MAX + 3);
    check(Machine::new(0), (0..most).map(write), write(most), write(0), ENTRIES_BYTES_MAX);
}

#[test]
fn held_locks_and_waiters_are_bounded() {
    let first = || std::iter::once(open("pod-1", 1));
    let request_lock = |number: usize| acquire(&format!("lock-{number}"), SessionId(1));
    let full = first().chain((0..LOCKS_MAX).map(request_lock));
    check(Machine::new(0), full, request_lock(LOCKS_MAX), request_lock(0), LOCKS_MAX);
    let wait = || acquire("l", SessionId(1));
    let full = first().chain((0..=LOCK_WAITERS_MAX).map(|_| wait()));
    check(Machine::new(0), full, wait(), acquire("another", SessionId(1)), LOCK_WAITERS_MAX);
}

#[test]
fn shares_of_a_lock_are_bounded() {
    let share = Share { permits: 1, of: None };
    let read = lock("l", LockOp::AcquireShare { session: SessionId(1), wait: true, share });
    let first = [open("pod-1", 1), Command::RaiseVersion(version::SHARES)];
    let full = first.into_iter().chain(std::iter::repeat_n(read.clone(), LOCK_SHARES_MAX));
    check(Machine::new(0), full, read, acquire("another", SessionId(1)), LOCK_SHARES_MAX);
}

#[test]
fn consumers_of_a_queue_are_bounded() {
    let consume = queue(QueueOp::Consume { session: SessionId(1), member: None });
    let full = [open("pod-1", 1), create("g")].into_iter().chain(std::iter::repeat_n(consume.clone(), CONSUMERS_MAX));
    check(Machine::new(0), full, consume, queue(QueueOp::Submit(submission("work"))), CONSUMERS_MAX);
}

#[test]
fn bytes_of_a_partitions_tasks_are_bounded() {
    let mut partition = Partition::newest();
    partition.ok(create("g"));
    let submit = queue(QueueOp::Submit(Submission { value: vec![0; VALUE_BYTES_MAX].into(), ..submission("") }));
    for _ in 0..TASKS_BYTES_MAX / VALUE_BYTES_MAX {
        partition.unwitnessed(None, submit.clone()).unwrap();
    }
    assert_limit_reached(&partition.unwitnessed(None, submit).unwrap_err(), TASKS_BYTES_MAX);
}

#[test]
fn members_and_client_sidecars_of_a_cluster_are_bounded() {
    let register = |number: usize| {
        registry(RegistryOp::RegisterMember(MemberRecord {
            name: MemberName(format!("member-{number}")),
            kind: MemberKind::Ephemeral,
            address: String::new(),
            zone: String::new(),
            node: NodeId(0),
            start_counter: 0,
            run: 1,
            machine_version: MACHINE_VERSION,
            version: String::new(),
            lost_data_dirs: Vec::new(),
            is_retired: false,
            is_dedicated: false,
        }))
    };
    let machine = Machine::management();
    check(
        machine,
        (0..CLUSTER_MEMBERS_MAX).map(register),
        register(CLUSTER_MEMBERS_MAX),
        register(0),
        CLUSTER_MEMBERS_MAX,
    );

    let clients = (0..CLIENT_SIDECARS_MAX).map(register);
    let full = std::iter::once(Command::RaiseVersion(version::CLIENT_FLEETS)).chain(clients);
    let member = registry::register(registry::member("m", MemberKind::Persistent, 7, 1, 1));
    check(Machine::management(), full, register(usize::MAX), member, CLIENT_SIDECARS_MAX);
}

#[test]
fn primitives_of_a_cluster_are_bounded() {
    let mut machine = Machine::management();
    let replicas = vec![(MemberName::from("a"), NodeId(1))];
    let data = PartitionGroupRecord {
        name: "data".into(),
        protocol: Protocol::Raft,
        partitions: vec![PartitionRecord::new(replicas)],
        replicas: 1,
        is_asynchronous: false,
        extra_sets: Vec::new(),
        members: Vec::new(),
        min_in_sync: 1,
        generation: 0,
    };
    machine.registry.partition_groups.insert(data.name.clone(), data);
    let primitive = |number: usize| {
        let (partition_group, kind, name) = ("data".into(), "group".to_owned(), format!("group-{number}"));
        let address = PrimitiveAddress { partition_group, kind, name };
        registry(RegistryOp::RecordPrimitive {
            address,
            options: ReplicationOptions::default(),
            new_partitions: Vec::new(),
        })
    };
    check(machine, (0..PRIMITIVES_MAX).map(primitive), primitive(PRIMITIVES_MAX), primitive(0), PRIMITIVES_MAX);
}

#[test]
fn s8_s25_only_the_first_removal_of_something_that_exists_frees_space() {
    let mut partition = Partition::new();
    let session = partition.session("pod-1");
    let member = partition.join("g", session);
    partition.ok(put("m", "k", "v"));
    let (token, _) = lock_request(&partition.ok(acquire("l", session)));
    let release = |term| op("g", GroupOp::Release(Term(term)));
    let unlock = |token| Command::Lock { name: "l".into(), op: LockOp::Release(token) };
    for grows in [
        join("g", session),
        create("h"),
        step_down("g"),
        put("m", "k", "w"),
        acquire("l", session),
        leave("h", member),
        release(2),
        delete("m", "other", Condition::Always),
        unlock(Token(0)),
    ] {
        assert!(!partition.machine.frees_space(&grows), "{grows:?}");
    }
    for delivered in [release(1), leave("g", member), delete("m", "k", Condition::Always), unlock(token)] {
        assert!(partition.machine.frees_space(&delivered), "{delivered:?}");
        partition.ok(delivered.clone());
        assert!(!partition.machine.frees_space(&delivered), "{delivered:?} a second time");
    }
}
