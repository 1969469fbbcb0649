//! `Member::lead`, which runs work only while the member leads.

use std::rc::Rc;

use coterie_client::{Group, JoinOptions, Member};
use coterie_conformance::{run, unique_name};
use tokio::sync::Notify;

use crate::connect::{client, code, in_time};

async fn join(group: &Group) -> Member {
    group.join(JoinOptions::default()).await.expect("join")
}

#[test]
fn work_need_not_be_send_and_is_dropped_with_the_future_of_lead() {
    run(async {
        let member = join(&client(0).await.group(unique_name("sdk-lead"))).await;
        // Running work holds a clone of `work`.
        let (work, started) = (Rc::new(()), Notify::new());
        let leading = member.lead(|_| {
            let works = work.clone();
            started.notify_one();
            async move {
                std::future::pending::<()>().await;
                drop(works);
            }
        });

        tokio::select! {
            ended = leading => panic!("the work does not end: {ended:?}"),
            () = in_time("the work starts", started.notified()) => {}
        }
        assert_eq!(Rc::strong_count(&work), 1, "dropping the future stops the work");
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
