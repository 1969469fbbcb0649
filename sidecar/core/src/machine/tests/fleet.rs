//! Many pods that come and go.

use super::*;
use crate::limits::{
    ACTIVE_CLIENTS_MAX, CLIENTS_MAX, DEADLINE_MS_MAX, GROUP_MEMBERS_DEFAULT, GROUP_MEMBERS_MAX, RESULT_AGE_MS_MAX,
};
use crate::machine::dedup::FLOORS_KEPT;

/// Lets the retry window pass without a request, as the leader's timers do.
fn idle(partition: &mut Partition) {
    partition.now_ms += RESULT_AGE_MS_MAX + DEADLINE_MS_MAX;
    while partition.machine.are_results_due(partition.now_ms, partition.now_ms) {
        partition.unwitnessed(None, Command::ExpireResults).unwrap();
    }
}

fn write(partition: &mut Partition, client: usize, issued_ms: u64) -> Outcome {
    partition.unwitnessed(Some(request(client as u128, issued_ms, 1)), put("m", "k", "v"))
}

#[test]
fn an_idle_partition_forgets_the_pods_that_are_gone() {
    let mut partition = Partition::newest();
    for pod in 0..20_000 {
        partition.now_ms += 1;
        let [opening, joining] = [1, 2].map(|number| Some(request(pod, partition.now_ms, number)));
        let session = session_of(&partition.unwitnessed(opening, open(&format!("pod-{pod}"), 1)).unwrap());
        partition.unwitnessed(joining, join("workers", session)).unwrap();
        let end = if pod % 2 == 0 { Command::CloseSession(session) } else { Command::ExpireSessions(vec![session]) };
        partition.unwitnessed(None, end).unwrap();
    }
    assert!(!partition.machine.are_results_due(partition.now_ms, partition.now_ms));

    idle(&mut partition);
    assert_eq!(partition.machine.dedup.records(), FLOORS_KEPT);
    assert!(chunks(&partition.machine).concat().len() < 32 * 1024);
    partition.assert_restorable();

    partition.now_ms = 1_001;
    let retry = partition.unwitnessed(Some(request(0, 1_001, 1)), open("pod-0", 1));
    assert_eq!(retry.unwrap_err().code, ErrorCode::Expired, "also under a clock that was set back");
}

#[test]
fn requests_from_a_clock_that_was_far_ahead_do_not_expire_those_of_others() {
    let mut partition = Partition::newest();
    let (right_ms, wrong_ms) = (partition.now_ms, 100 * RESULT_AGE_MS_MAX);
    partition.now_ms = wrong_ms;
    write(&mut partition, 1, wrong_ms).unwrap();
    idle(&mut partition);

    partition.now_ms = right_ms;
    write(&mut partition, 2, right_ms).unwrap();
}

#[test]
fn a_fleet_that_writes_at_once_keeps_its_results_up_to_a_limit() {
    let mut partition = Partition::newest();
    let now_ms = partition.now_ms;
    let first = write(&mut partition, 0, now_ms).unwrap();
    for client in 1..ACTIVE_CLIENTS_MAX {
        write(&mut partition, client, now_ms).unwrap();
    }
    assert_eq!(write(&mut partition, 0, now_ms), Ok(first));

    write(&mut partition, ACTIVE_CLIENTS_MAX, now_ms).unwrap();
    assert_eq!(write(&mut partition, 0, now_ms).unwrap_err().code, ErrorCode::Expired);
}

#[test]
fn clients_that_are_idle_for_the_longest_deadline_make_room() {
    let mut partition = Partition::newest();
    for client in 0..2 * CLIENTS_MAX {
        let now_ms = partition.now_ms + 10;
        partition.now_ms = now_ms;
        write(&mut partition, client, now_ms).unwrap();
    }
    assert_eq!(partition.machine.dedup.clients().len(), CLIENTS_MAX);
}

#[test]
fn from_version_8_a_group_of_ten_thousand_can_make_room_for_a_surge() {
    let allow = |max_members| configure("workers", GroupConfig { max_members, ..GroupConfig::default() });
    let mut partition = Partition::new();
    partition.ok(Command::RaiseVersion(version::LARGE_GROUPS - 1));
    let session = partition.session("pod");
    partition.ok(create("workers"));
    assert_eq!(partition.rejected(allow(12_500)).message, "config.max_members: is 12500; choose 1 to 10000");

    partition.ok(Command::RaiseVersion(version::LARGE_GROUPS));
    let beyond = Rejection::new(ErrorCode::InvalidArgument, "config.max_members: is 16001; choose 1 to 16000");
    assert_eq!(partition.rejected(allow(GROUP_MEMBERS_MAX + 1)), beyond);

    let (metadata, zone, presence) = (BTreeMap::new(), String::new(), Presence::Stream);
    let join = op("workers", GroupOp::JoinBrief { session, metadata, zone, presence, candidate: true });
    for _ in 0..GROUP_MEMBERS_DEFAULT {
        partition.unwitnessed(None, join.clone()).unwrap();
    }
    assert_limit_reached(&partition.unwitnessed(None, join.clone()).unwrap_err(), GROUP_MEMBERS_DEFAULT);

    partition.unwitnessed(None, allow(GROUP_MEMBERS_MAX)).unwrap();
    for _ in GROUP_MEMBERS_DEFAULT..GROUP_MEMBERS_MAX {
        partition.unwitnessed(None, join.clone()).unwrap();
    }
    assert_limit_reached(&partition.unwitnessed(None, join).unwrap_err(), GROUP_MEMBERS_MAX);
    partition.assert_restorable();
}

#[test]
fn a_held_lock_keeps_no_room_for_waiters_that_are_gone() {
    let mut partition = Partition::newest();
    let sessions: Vec<_> = (0..100).map(|pod| partition.session(&format!("pod-{pod}"))).collect();
    for session in &sessions {
        partition.ok(lock("l", LockOp::Acquire { session: *session, wait: true }));
    }

    partition.ok(Command::ExpireSessions(sessions[1..].to_vec()));
    assert!(partition.machine.locks.get(&LockName::from("l")).unwrap().queue.capacity() <= 4);
}
