//! `Member::lead`, which runs work only while the member leads.

use std::rc::Rc;

use coterie_client::{Group, JoinOptions, Member, Term};
use coterie_conformance::{run, shared_sidecars, unique_name};
use tokio::sync::watch;

use crate::connect::{client, code, connect_patiently, in_time};
use crate::proxy::Proxy;

async fn join(group: &Group) -> Member {
    group.join(JoinOptions::default()).await.expect("join")
}

#[test]
fn work_stops_before_the_successor_leads_and_restarts_on_reelection() {
    run(async {
        let group = client(0).await.group(unique_name("sdk-lead"));
        let first = join(&group).await;
        let second = join(&client(1).await.group(group.name())).await;
        // Running work holds a clone of `work`.
        let (work, started_terms) = (Rc::new(()), watch::Sender::new(Vec::new()));
        let leading = first.lead(|term| {
            let works = work.clone();
            started_terms.send_modify(|terms| terms.push(term));
            async move {
                std::future::pending::<()>().await;
                drop(works);
            }
        });
        let meanwhile = async {
            let mut started_terms = started_terms.subscribe();
            let Term(term) = started_terms.wait_for(|terms| terms.len() == 1).await.expect("the sender exists")[0];
            group.step_down(None, "").await.expect("step down");
            let next = second.lead(|term| std::future::ready((term, Rc::strong_count(&work))));
            assert_eq!(
                next.await.expect("the member leads"),
                (Term(term + 1), 1),
                "the first member's work has stopped"
            );
            let terms = started_terms.wait_for(|terms| terms.len() == 2).await.expect("the sender exists").clone();
            assert_eq!(terms, [Term(term), Term(term + 2)]);
            term
        };
        let term = tokio::select! {
            ended = leading => panic!("the work does not end: {ended:?}"),
            term = in_time("the first member is elected again", meanwhile) => term,
        };
        assert_eq!(Rc::strong_count(&work), 1, "dropping the future stops the work");
        let next = in_time("the next member leads", second.lead(std::future::ready)).await.expect("the member leads");
        assert_eq!(next, Term(term + 3));
    });
}

#[test]
fn work_stops_when_the_connection_of_its_membership_breaks() {
    run(async {
        let proxy = Proxy::start(&shared_sidecars().await[0].endpoint()).await;
        let member = join(&connect_patiently(&proxy.endpoint()).group(unique_name("sdk-lead"))).await;
        let leading = member.lead(|_| {
            proxy.cut();
            std::future::pending::<()>()
        });
        let error = in_time("the client is notified", leading).await.expect_err("the membership has ended");
        assert_eq!(error.code(), "member_unknown", "{error}");
        assert_eq!(member.guard(), None);
    });
}

#[test]
fn only_a_leader_has_a_fence_and_a_map_rejects_a_former_leaders_fence() {
    run(async {
        let group = client(0).await.group(unique_name("sdk-fence"));
        let map = group.client().map(group.name());
        let (first, second) = (join(&group).await, join(&group).await);
        assert_eq!(second.fence(), None);
        let old = first.lead(|_| std::future::ready(first.fence())).await.expect("lead").expect("a fence");
        let new = second.lead(|_| std::future::ready(second.fence())).await.expect("lead").expect("a fence");
        assert_eq!(code(map.get_fenced("plan").await), "invalid_argument");
        map.fenced(new).put("plan", "new").await.expect("put");
        assert_eq!(map.fenced(old).put("plan", "old").await.expect_err("fenced off").code(), "stale_term");
    });
}
