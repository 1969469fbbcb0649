//! What counts against a quota, what it rejects, and what is trimmed.

use super::registry::{first_use, member, of_one_replica, record_primitive, register};
use super::*;
use crate::command::{AwaitMode, Fence, FenceSource, QueueOp, Settlement, Submission, TaskStatus};
use crate::limits::{MEMBER_RECORDS_MAX, NAMES_PER_TRIM, QUOTA_ALLOWANCE_PER_SIDECAR_BYTES};
use crate::quota::{Admission, Allowance, ChargedMemory};
use crate::registry::{MemberKind, ReplicationOptions};
use crate::tenancy::{Access, ClientIdentity, ClientRule, Quota, Tenancy};

fn charged(partition: &Partition) -> ChargedMemory {
    Allowance::UNLIMITED.charge(partition.machine.footprint())
}

fn set_tenancy(group: &str, clients: Option<Vec<ClientRule>>, quota: Quota) -> Command {
    registry(RegistryOp::SetTenancy { partition_group: group.into(), tenancy: Tenancy { clients, quota } })
}

fn management() -> Partition {
    let (mut management, _) = of_one_replica();
    management.ok(Command::RaiseVersion(MACHINE_VERSION));
    management
}

#[test]
fn a_full_map_stops_data_and_only_a_flood_of_claims_stops_claims() {
    const QUOTA: u64 = 40_000;
    let mut partition = Partition::newest();
    let session = partition.session("a");
    let admits = |partition: &Partition, command| {
        let admission = Admission { quota_bytes: QUOTA, used: charged(partition), in_flight: ChargedMemory::default() };
        admission.admit(&Envelope { request: None, command }, &partition.machine).is_ok()
    };
    let growth = |partition: &Partition| {
        [put("m", "k", "v"), join("g", session), acquire("l", session)].map(|command| admits(partition, command))
    };
    assert_eq!(growth(&partition), [true; 3]);

    let value = vec![0; 10 * QUOTA as usize].into();
    partition.ok(map("m", MapOp::Put { key: "k".into(), value, condition: Condition::Always }));
    assert_eq!(growth(&partition), [false, true, true]);

    for number in 0..30 {
        partition.ok(acquire(&format!("lock-{number}"), session));
    }
    assert_eq!(growth(&partition), [false; 3]);
    for repeated in [
        delete("m", "gone", Condition::Always),
        map("gone", MapOp::Drop),
        lock("gone", LockOp::Release(Token(1))),
        leave("gone", MemberId(1)),
        op("gone", GroupOp::Delete),
        step_down("gone"),
    ] {
        assert!(admits(&partition, repeated.clone()), "{repeated:?}");
    }

    let source = FenceSource { partition_group: "data".into(), primitive: (&GroupName::from("g")).into(), task: None };
    let fence = Fence { source, token: 1 };
    let fenced = |name: &str, op| Command::FencedMap { name: name.into(), fence: fence.clone(), op };
    assert!(admits(&partition, fenced("m", MapOp::Drop)));
    for op in [MapOp::Drop, MapOp::Delete { key: "k".into(), condition: Condition::Always }] {
        assert!(admits(&partition, fenced("missing", op)), "fences have a reserve of their own");
    }

    partition.ok(delete("m", "k", Condition::Always));
    assert_eq!(growth(&partition), [true; 3]);
    partition.join("g", session);
    partition.ok(Command::CloseSession(session));
    assert_eq!(charged(&partition), ChargedMemory::default(), "the empty map and group are not charged");
}

#[test]
fn a_drained_queue_is_charged_only_for_requested_replies_which_no_trim_drops() {
    let (mut partition, session) = queues::raised();
    partition.ok(Command::RaiseVersion(MACHINE_VERSION));
    let consumer = partition.consumer(session);
    partition.credit(consumer, 1);
    let complete = |partition: &mut Partition, submission: Submission| {
        let reply = (submission.awaits == AwaitMode::Reply).then(|| "reply".into());
        let task = partition.submit(submission);
        partition.ok(queues::queue(QueueOp::Settle { task, attempt: 1, settlement: Settlement::Done(reply) }));
        task
    };
    let idle = charged(&partition);

    let [read, unread] = ["read", "unread"].map(|value| complete(&mut partition, queues::submission(value)));
    partition.ok(queues::queue(QueueOp::MarkRead([read].into())));
    assert_eq!(charged(&partition), idle);
    let requested = complete(&mut partition, Submission { awaits: AwaitMode::Reply, ..queues::submission("asks") });
    assert!(charged(&partition).bytes > idle.bytes);

    partition.ok(Command::Trim(partition.machine.trim_due(0, 0).unwrap()));
    let kept = [read, unread, requested].map(|task| matches!(partition.task(task), TaskStatus::Settled(_)));
    assert_eq!(kept, [false, false, true]);
    assert_eq!(partition.machine.trim_due(0, 0), None);
    partition.assert_restorable();
}

#[test]
fn a_trim_drops_the_oldest_unused_names_but_none_that_is_used_again() {
    let mut partition = Partition::newest();
    let session = partition.session("a");
    for name in (0..=NAMES_PER_TRIM).map(|number| format!("job-{number}")) {
        for command in [create(&name), put(&name, "k", "v"), delete(&name, "k", Condition::Always)] {
            partition.unwitnessed(None, command).unwrap();
        }
    }
    assert_eq!(partition.machine.trim_due(NAMES_PER_TRIM + 1, 0), None);

    for racing in [join("job-0", session), put("job-0", "k", "v")] {
        let trim = partition.machine.trim_due(NAMES_PER_TRIM, 0).unwrap();
        partition.unwitnessed(None, racing).unwrap();
        partition.unwitnessed(None, Command::Trim(trim)).unwrap();
    }
    let left: Vec<_> = partition.machine.names_after(None).map(|it| it.name.to_string()).collect();
    let newest = format!("job-{NAMES_PER_TRIM}");
    assert_eq!(left, ["job-0", &newest, "job-0", &newest]);
    partition.assert_restorable();
}

#[test]
fn a_deleted_name_frees_its_place_and_needs_one_to_return() {
    let mut management = management();
    management.ok(set_tenancy("data", None, Quota { names: Some(3), ..Quota::default() }));
    for name in ["workers", "job-1", "job-2", "job-2"] {
        management.ok(first_use("data", name));
    }
    let message = management.rejected(first_use("data", "job-3")).message;
    assert!(message.contains("it holds 3, about 2 like the group `job-1`"), "{message}");

    let address = PrimitiveAddress { partition_group: "data".into(), kind: "group".into(), name: "job-1".into() };
    management.ok(registry(RegistryOp::ForgetPrimitive(address)));
    management.ok(first_use("data", "job-3"));
    assert_eq!(management.rejected(first_use("data", "job-1")).code, ErrorCode::LimitReached);
}

#[test]
fn a_client_sidecar_counts_for_its_default_or_else_for_the_groups_that_it_can_use() {
    let mut management = management();
    management.ok(registry(RegistryOp::SetDefaultGroup { name: "data".into(), is_initial: false }));
    management.ok(set_tenancy("data", Some(Vec::new()), Quota::default()));
    let at_home = |namespace| ClientRule { is_default: true, ..ClientRule::new(namespace, Access::Use) };
    let mut rules = vec![at_home("shop"), ClientRule::new("reader", Access::Read)];
    rules.extend(["mail", "guest"].map(|namespace| ClientRule::new(namespace, Access::Use)));
    management.ok(set_tenancy("shop", Some(rules), Quota { client_sidecars: Some(2), ..Quota::default() }));
    management.ok(set_tenancy("mail", Some(vec![at_home("mail")]), Quota::default()));
    let register = |name, namespace, run| {
        let record = Box::new(member(name, MemberKind::Ephemeral, 0, 0, run));
        registry(RegistryOp::RegisterClient { record, identity: ClientIdentity::new(namespace, "app") })
    };

    for namespace in ["shop", "guest", "mail", "reader", "stranger"] {
        management.ok(register(namespace, namespace, 1));
    }
    assert_eq!(management.machine.registry().client_count(&"shop".into()), 2);
    assert_eq!(management.rejected(register("more", "shop", 1)).code, ErrorCode::LimitReached);
    management.ok(register("shop", "shop", 2));

    management.ok(registry(RegistryOp::ForgetMember("guest".into())));
    management.ok(register("more", "shop", 1));

    assert_eq!(management.rejected(register("guest", "guest", 2)).code, ErrorCode::LimitReached);
    management.ok(set_tenancy("data", None, Quota::default()));
    management.ok(register("guest", "guest", 2));
}

#[test]
fn maps_that_fill_the_quota_of_names_leave_a_quarter_for_groups() {
    let mut management = management();
    management.ok(set_tenancy("data", None, Quota { names: Some(3), ..Quota::default() }));
    let mut fits = |kind, name| {
        management.send(record_primitive(kind, "data", name, ReplicationOptions::default(), &[])).outcome.is_ok()
    };
    assert_eq!(["a", "b", "c", "d"].map(|name| fits("map", name)), [true, true, true, false]);
    assert_eq!(["workers", "more"].map(|name| fits("group", name)), [true, false]);
}

#[test]
fn the_allowance_counts_the_sidecars_that_can_write_and_no_retired_member() {
    let mut management = management();
    let sidecars =
        |it: &Partition| Allowance::of(it.machine.registry(), &"data".into()).bytes / QUOTA_ALLOWANCE_PER_SIDECAR_BYTES;
    let before = sidecars(&management);
    management.ok(register(member("spare", MemberKind::Persistent, 77, 1, 77)));
    management.ok(register(member("pod", MemberKind::Ephemeral, 0, 0, 78)));
    assert_eq!(sidecars(&management), before + 2);

    management.ok(registry(RegistryOp::Retire { member: "spare".into(), is_retired: true }));
    assert_eq!(sidecars(&management), before + 1);
    management.ok(set_tenancy("data", Some(Vec::new()), Quota::default()));
    assert_eq!(sidecars(&management), 2, "the members `a` and `b`");
}

#[test]
fn the_records_of_retired_members_are_bounded_and_their_names_stay_usable() {
    let mut management = management();
    let record = |number: usize| member(&format!("m-{number}"), MemberKind::Persistent, 100 + number as u64, 1, 99);
    let members = &mut management.machine.registry.members;
    for retired in (members.len() + 1..MEMBER_RECORDS_MAX).map(record) {
        members.insert(retired.name.clone(), MemberRecord { is_retired: true, ..retired });
    }

    let outcomes = [0, 1, MEMBER_RECORDS_MAX - 1].map(|it| management.unwitnessed(None, register(record(it))));
    assert_limit_reached(outcomes[1].as_ref().unwrap_err(), MEMBER_RECORDS_MAX);
    assert_eq!(outcomes.map(|it| it.err().map(|it| it.code)), [None, Some(ErrorCode::LimitReached), None]);
}
