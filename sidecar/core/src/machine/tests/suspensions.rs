//! Members whose applications cannot lead.

use super::*;
use crate::command::{Absence, TermEnd};

const REASON: &str = "is frozen";

fn suspend(member: MemberId, working_term: Option<Term>) -> Command {
    op("g", GroupOp::Suspend { member, reason: REASON.to_owned(), working_term })
}

fn resume(member: MemberId) -> Command {
    op("g", GroupOp::Resume(member))
}

fn two_members() -> (Partition, [MemberId; 2]) {
    let mut partition = Partition::newest();
    let session = partition.session("pod");
    let members = [(); 2].map(|()| partition.join("g", session));
    (partition, members)
}

#[test]
fn a_suspended_leader_is_replaced_at_once_and_leads_again_only_after_it_resumes() {
    let (mut partition, [first, second]) = two_members();
    assert_eq!(group_of(&partition.ok(suspend(first, None))).leader, Some(second));
    let ended = &partition.machine.recent_terms(&"g".into())[0];
    assert_eq!((ended.end.unwrap().1, &*ended.reason), (TermEnd::Absent(Absence::LeaseExpired), REASON));

    partition.ok(leave("g", second));
    partition.ok(set_candidate("g", first, true));
    assert!(partition.rejected(promote("g", first)).message.contains(REASON));
    assert_eq!(partition.leader("g"), (Term(2), None));
    partition.assert_restorable();

    partition.ok(resume(first));
    assert_eq!(partition.leader("g"), (Term(3), Some(first)));
}

#[test]
fn a_leader_whose_work_still_runs_keeps_its_release_timeout() {
    let (mut partition, [first, second]) = two_members();
    partition.ok(suspend(first, Some(Term(1))));
    assert_eq!((partition.leader("g"), partition.view("g").releasing), ((Term(1), Some(first)), true));

    partition.ok(op("g", GroupOp::ReleaseTimedOut(Term(1))));
    assert_eq!(partition.leader("g"), (Term(2), Some(second)));
}

#[test]
fn a_member_that_declines_during_its_suspension_stays_no_candidate() {
    let (mut partition, [_, second]) = two_members();
    for command in [suspend(second, None), set_candidate("g", second, false), suspend(second, None), resume(second)] {
        partition.ok(command);
    }
    assert!(!partition.view("g").members[1].candidate);
}

#[test]
fn the_suspension_of_an_evicted_leader_removes_it() {
    let (mut partition, [first, second]) = two_members();
    partition.ok(evict("g", first));
    partition.ok(suspend(first, None));
    assert_eq!((partition.view("g").members.len(), partition.leader("g").1), (1, Some(second)));
    partition.assert_restorable();
}
