//! Applications whose streams stay open while they do not work.

use coterie_conformance::harness::clients;
use coterie_conformance::wire::{JoinParams, StreamMembership};
use coterie_conformance::{Wire, all_wires, eventually, unique_name};
use coterie_proto::v1;

use crate::tasks::create_queue;

const SHORT_MS: u64 = 1_000;
/// Longer than any test.
const NEVER_MS: u64 = 600_000;

async fn join<W: Wire>(wire: &W, group: &str, confirm_timeout_ms: Option<u64>) -> StreamMembership {
    wire.join_stream(group, JoinParams { confirm_timeout_ms, ..JoinParams::default() }).await.expect("join")
}

/// Confirms until the member leads, and returns its state.
async fn confirm_until_leading<W: Wire>(wire: &W, group: &str, member: u64) -> v1::SelfState {
    eventually("the member leads", || async {
        let state = wire.confirm(group, member, 0).await.expect("confirm");
        if state.leads { Ok(state) } else { Err(format!("{state:?}")) }
    })
    .await
}

/// Removes the leader, and returns why the group's only other member is not elected.
async fn suspension_after_leave<W: Wire>(wire: &W, group: &str, leader: u64) -> String {
    wire.leave(group, leader).await.expect("leave");
    let mut view = wire.get(group).await.expect("read");
    assert_eq!((view.leader, view.members[0].candidate), (0, false));
    view.members.remove(0).suspension
}

all_wires! {
    async fn s190_a_silent_leader_is_replaced_and_is_not_elected_until_it_confirms<W: Wire>() {
        let ([a, b, _], group) = (clients::<W>().await, unique_name("silent"));
        let silent = join(&a, &group, Some(SHORT_MS)).await;
        let mut plain = join(&b, &group, None).await;
        let term = plain.leads().await;

        assert!(!a.get_self(&group).await.expect("read").leads, "a mere read is no confirmation");
        assert!(suspension_after_leave(&b, &group, plain.id()).await.contains("stopped confirming"));

        let state = confirm_until_leading(&a, &group, silent.id()).await;
        assert!(state.term > term && state.valid_ms <= SHORT_MS && state.suspension.is_empty(), "{state:?}");
    }

    async fn s191_a_member_with_unfinished_work_is_no_candidate_until_that_has_returned<W: Wire>() {
        let ([a, b, _], group) = (clients::<W>().await, unique_name("unfinished"));
        let config = v1::GroupConfig { release_timeout_ms: Some(SHORT_MS), max_members: None };
        a.create(&group, Some(config)).await.expect("create");
        let mut hung = join(&a, &group, Some(NEVER_MS)).await;
        let (term, mut other) = (hung.leads().await, join(&b, &group, None).await);

        a.confirm(&group, hung.id(), term).await.expect("confirm");
        let next_term = other.leads().await;
        let suspension = suspension_after_leave(&b, &group, other.id()).await;
        assert_eq!(suspension, format!("the work of term {term} has not returned"));

        assert!(confirm_until_leading(&a, &group, hung.id()).await.term > next_term);
    }

    async fn s191_unfinished_work_keeps_its_time_to_release_and_gets_no_further_term<W: Wire>() {
        let ([a, _, _], group) = (clients::<W>().await, unique_name("releasing"));
        let config = v1::GroupConfig { release_timeout_ms: Some(NEVER_MS), max_members: None };
        a.create(&group, Some(config)).await.expect("create");
        let mut slow = join(&a, &group, Some(0)).await;
        let (term, member) = (slow.leads().await, slow.id());

        eventually("it is suspended, and still leads while it releases", || async {
            let state = a.confirm(&group, member, term).await.expect("confirm");
            if state.leads && state.releasing && !state.suspension.is_empty() { Ok(()) } else { Err(format!("{state:?}")) }
        })
        .await;
        eventually("its silence ends the term, and nobody is elected", || async {
            let view = a.get(&group).await.expect("read");
            if (view.leader, view.term) == (0, term) { Ok(()) } else { Err(format!("{view:?}")) }
        })
        .await;
    }

    async fn s192_the_task_of_a_silent_consumer_goes_to_another_although_it_has_no_hold_time<W: Wire>() {
        let ([a, b, _], queue) = create_queue::<W>().await;
        let options = |timeout_ms| v1::ConsumeRequest { confirm_timeout_ms: Some(timeout_ms), ..Default::default() };
        let refusal = a.consume_with(&queue, options(5)).await.expect_err("it is too short");
        assert_eq!(refusal.code, "invalid_argument");

        let mut silent = a.consume_with(&queue, options(SHORT_MS)).await.expect("consume");
        b.submit(queue.task_in("a", "work")).await.expect("submit");
        let first = silent.task().await;
        assert_eq!(first.heartbeat_timeout_ms, SHORT_MS);

        let second = b.consume(&queue, 1).await.expect("consume").task().await;
        assert_eq!((second.task, second.attempt, second.hold_ms), (first.task, 2, 0));
        silent.end().await;
    }
}
