//! Barriers and leader callbacks.

use coterie_client::{Group, JoinOptions};
use coterie_conformance::{run, unique_name};
use futures_util::future::join_all;

use crate::connect::{becomes, client, code, in_time};

async fn wait_for_members(group: &Group, count: usize) {
    becomes("the group has its members", count, || async { Ok(group.members().await?.len()) }).await;
}

#[test]
fn a_barrier_holds_until_it_is_full_and_does_not_count_a_member_that_gave_up() {
    run(async {
        let group = client(0).await.group(unique_name("sdk-barrier-open"));
        let enter = || {
            let barrier = group.barrier(2);
            tokio::spawn(async move { barrier.enter(JoinOptions::default()).await })
        };
        let barrier = client(1).await.group(group.name()).barrier(2);
        let observer = tokio::spawn(async move { barrier.wait().await });
        let cancelled = enter();
        wait_for_members(&group, 1).await;
        cancelled.abort();
        wait_for_members(&group, 0).await;

        let removed = enter();
        wait_for_members(&group, 1).await;
        group.remove(group.members().await.expect("members")[0].id).await.expect("remove");
        assert_eq!(code(in_time("the wait ends", removed).await.expect("no panic")), "member_unknown");

        assert!(!observer.is_finished());
        let members = in_time("both pass", join_all([enter(), enter()])).await;
        assert!(members.iter().all(|member| matches!(member, Ok(Ok(_)))), "{members:?}");
        assert_eq!(in_time("the observer passes", observer).await.expect("no panic").expect("wait").members.len(), 2);
    });
}

#[test]
fn a_barrier_for_no_members_is_open_even_without_its_group() {
    run(async {
        let barrier = client(0).await.group(unique_name("sdk-barrier-empty")).barrier(0);
        assert!(in_time("the observer passes", barrier.wait()).await.expect("wait").members.is_empty());
        in_time("a member passes", barrier.enter(JoinOptions::default())).await.expect("enter");
    });
}

#[test]
fn a_callback_learns_of_each_leader_in_order_until_it_is_stopped() {
    run(async {
        let group = client(0).await.group(unique_name("sdk-on-leader"));
        let (sender, mut calls) = tokio::sync::mpsc::unbounded_channel();
        let subscription = group.on_leader(move |leader, term| sender.send((leader, term)).expect("the test listens"));
        let mut next = async || in_time("a call", calls.recv()).await;
        group.create(None).await.expect("create");
        assert_eq!(next().await.expect("a call").0, None);

        let first = group.join(JoinOptions::default()).await.expect("join");
        let second = group.join(JoinOptions::default()).await.expect("join");
        let (leader, term) = next().await.expect("a call");
        assert_eq!(leader, Some(first.id()));
        first.leave().await.expect("leave");
        assert_eq!(next().await, Some((None, term)));
        assert_eq!(next().await, Some((Some(second.id()), group.term().await.expect("term"))));

        subscription.stop().await;
        assert_eq!(next().await, None);
    });
}
