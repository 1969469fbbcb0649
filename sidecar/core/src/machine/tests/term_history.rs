//! The recent terms of groups.

use super::*;
use crate::command::{Absence, TermEnd};
use crate::limits::{TERM_HISTORIES_KEPT, TERMS_KEPT};

fn change(op: GroupOp) -> Command {
    Command::Group { name: "g".into(), op }
}

fn ends(partition: &Partition) -> Vec<Option<TermEnd>> {
    partition.machine.recent_terms(&"g".into()).iter().map(|record| record.end.map(|(_, cause)| cause)).collect()
}

#[test]
fn each_way_to_end_a_term_is_recorded_with_its_cause_and_reason() {
    type Commands = fn(SessionId, MemberId, Term) -> Vec<Command>;
    fn step_down() -> Command {
        change(GroupOp::StepDown { if_term: None, reason: "why".to_owned() })
    }
    let cases: [(TermEnd, &str, Commands); 8] = [
        (TermEnd::Left, "", |_, member, _| vec![change(GroupOp::Leave(member))]),
        (TermEnd::Absent(Absence::LeaseExpired), "", |_, member, _| {
            vec![change(GroupOp::LeaveAbsent { member, cause: Absence::LeaseExpired })]
        }),
        (TermEnd::SessionExpired, "", |session, _, _| vec![Command::ExpireSessions(vec![session])]),
        (TermEnd::SessionClosed, "", |session, _, _| vec![Command::CloseSession(session)]),
        (TermEnd::SteppedDown, "why", |_, _, term| vec![step_down(), change(GroupOp::Release(term))]),
        (TermEnd::ReleaseTimedOut, "why", |_, _, term| vec![step_down(), change(GroupOp::ReleaseTimedOut(term))]),
        (TermEnd::Evicted, "stuck", |_, member, term| {
            let evict = change(GroupOp::Evict { member, reason: "stuck".to_owned() });
            vec![step_down(), evict, change(GroupOp::ReleaseTimedOut(term))]
        }),
        (TermEnd::Recovered, "", |_, _, _| vec![Command::Recover(1)]),
    ];
    for (cause, reason, commands) in cases {
        let mut partition = Partition::newest();
        let (first, second) = (partition.session("a"), partition.session("b"));
        let leader = partition.join("g", first);
        partition.join("g", second);

        partition.now_ms = 5_000;
        for command in commands(first, leader, partition.leader("g").0) {
            partition.unwitnessed(None, command).unwrap();
        }

        let record = &partition.machine.recent_terms(&"g".into())[0];
        assert_eq!((record.leader, record.sidecar.as_str(), record.elected_ms), (leader, "a", 1_000));
        assert_eq!((record.end, &*record.reason), (Some((5_000, cause)), reason));
        partition.assert_restorable();
    }
}

#[test]
fn only_the_last_terms_are_kept_and_they_end_with_their_group() {
    let mut partition = Partition::newest();
    let session = partition.session("a");
    partition.join("g", session);
    for _ in 0..2 * TERMS_KEPT {
        partition.ok(change(GroupOp::Release(partition.leader("g").0)));
    }
    assert_eq!(ends(&partition), [vec![Some(TermEnd::SteppedDown); TERMS_KEPT - 1], vec![None]].concat());

    partition.ok(change(GroupOp::Delete));
    assert_eq!(ends(&partition), []);
    partition.assert_restorable();
}

#[test]
fn the_group_with_the_oldest_election_loses_its_history_first() {
    let mut partition = Partition::newest();
    let session = partition.session("a");
    partition.join("g", session);
    for number in 0..TERM_HISTORIES_KEPT {
        assert_eq!(ends(&partition), [None]);
        partition.unwitnessed(None, join(&number.to_string(), session)).unwrap();
    }
    assert_eq!(ends(&partition), []);
}

#[test]
fn an_earlier_machine_version_records_no_terms() {
    let mut partition = Partition::new();
    partition.ok(Command::RaiseVersion(version::TERM_HISTORY - 1));
    let session = partition.session("a");
    partition.join("g", session);
    assert_eq!(ends(&partition), []);
}
