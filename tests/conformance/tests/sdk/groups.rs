//! Group handles, listeners and futures (D21).

use std::time::Duration;

use coterie_client::{
    Client, ClientOptions, Consistency, Error, EventKind, GroupConfig, JoinOptions, MemberId, Presence, RequestId, Term,
};
use coterie_conformance::{eventually, run, shared_sidecars, unique_name};

use crate::connect::client;

/// Waits for the next item of a listener.
macro_rules! next {
    ($listener:expr) => {
        tokio::time::timeout(Duration::from_secs(20), $listener.next())
            .await
            .expect("an event in time")
            .expect("the listener continues")
            .expect("no stream error")
    };
}

#[test]
fn s3_s4_join_completes_with_a_member_whose_id_is_readable() {
    run(async {
        let group = client(0).await.group(unique_name("sdk-s4"));
        let member = group.join(JoinOptions::default().zone("eu-1a").metadata("url", "x")).await.expect("join");
        let listed = group.get(Consistency::Linearizable).await.expect("get");
        let seen = listed.member(member.id()).expect("the member is listed");
        assert_eq!((seen.zone.as_str(), seen.metadata["url"].as_str()), ("eu-1a", "x"));
        assert_eq!(seen.presence, Some(Presence::Stream));
    });
}

#[test]
fn s5_s6_s10_several_listeners_on_one_handle_each_fire() {
    run(async {
        let group = client(0).await.group(unique_name("sdk-s6"));
        group.create(None).await.expect("create");
        let mut joins = [group.on_join(), group.on_join()];
        let mut leaves = [group.on_leave(), group.on_leave()];
        // A listener receives only the events after the start of its watch, and each listener has its own watch.
        let mut watches = [group.watch(), group.watch()];
        for watch in &mut watches {
            assert!(matches!(next!(watch).kind, EventKind::Snapshot(_)));
        }
        let elsewhere = client(1).await.group(group.name());
        let anchor = elsewhere.join(JoinOptions::default()).await.expect("join");
        let member = elsewhere.join(JoinOptions::default()).await.expect("join");
        let id = member.id();
        for listener in &mut joins {
            let received = next!(listener).id;
            assert!(received == anchor.id() || received == id);
        }
        member.leave().await.expect("leave");
        for listener in &mut leaves {
            assert_eq!(next!(listener).member, id);
        }
    });
}

#[test]
fn s8_s11_a_member_object_that_is_dropped_leaves() {
    run(async {
        let group = client(0).await.group(unique_name("sdk-s8"));
        for options in [JoinOptions::default(), JoinOptions::default().lease(Duration::from_secs(3_600))] {
            let member = group.join(options).await.expect("join");
            let mut view = client(1).await.group(group.name()).view().await.expect("view");
            drop(member);
            view.wait_for(|group| group.members.is_empty()).await.expect("the member leaves");
        }
    });
}

#[test]
fn s14_s15_s17_the_member_list_of_a_view_updates_automatically() {
    run(async {
        let group = client(0).await.group(unique_name("sdk-s14"));
        group.create(None).await.expect("create");
        let mut view = client(2).await.group(group.name()).view().await.expect("view");
        assert!(view.members().is_empty());
        let first = group.join(JoinOptions::default()).await.expect("join");
        let second = group.join(JoinOptions::default()).await.expect("join");
        let seen = view.wait_for(|group| group.members.len() == 2).await.expect("joins");
        assert_eq!(seen.leader, Some(first.id()));
        let id = second.id();
        first.leave().await.expect("leave");
        let seen = view.wait_for(|group| group.leader == Some(id)).await.expect("the view shows the leave");
        assert_eq!(seen.members.iter().map(|member| member.id).collect::<Vec<_>>(), vec![id]);
        drop(second);
        view.wait_for(|group| group.members.is_empty()).await.expect("the view shows the failure");
    });
}

#[test]
fn s20_d21_options_belong_to_a_client_and_configuration_to_the_group() {
    run(async {
        let options = ClientOptions::default().timeout(Duration::from_millis(2_500));
        let client_a = Client::connect_with(&shared_sidecars().await[0].endpoint(), options.clone()).expect("connect");
        assert_eq!(client_a.options(), &options);
        let group = client_a.group(unique_name("sdk-s20"));
        let config = GroupConfig { release_timeout: Some(Duration::from_millis(750)), max_members: Some(9) };
        let created = group.create(Some(config)).await.expect("create");
        let elsewhere = client(1).await.group(group.name());
        assert_eq!(elsewhere.get(Consistency::Linearizable).await.expect("get").config, config);
        let new = GroupConfig { max_members: Some(8), ..config };
        elsewhere.configure(new, Some(created.config_revision), None).await.expect("configure");
        let error =
            group.configure(config, Some(created.config_revision), None).await.expect_err("the revision has changed");
        assert_eq!(error.code(), "revision_mismatch", "{error}");
    });
}

#[test]
fn s22_s28_the_guard_holds_only_for_the_leader_and_fails_after_a_release() {
    run(async {
        let group = client(0).await.group(unique_name("sdk-s22"));
        let first = group.join(JoinOptions::default()).await.expect("join");
        let second = client(1).await.group(group.name()).join(JoinOptions::default()).await.expect("join");
        first.leadership().wait_for(|now| now.leads).await.expect("the member leads");
        let term = first.guard().expect("the guard returns a term");
        assert_eq!(second.guard(), None);
        assert_eq!(first.leadership().borrow().term, term);
        let refused = [
            group.step_down(Some(Term(0)), "").await.err(),
            group.configure(GroupConfig::default(), Some(0), None).await.err(),
            group.messages("chat").send(MemberId(0), "").await.err(),
        ];
        for error in refused {
            assert_eq!(error.expect("0 means neither any term nor the leader").code(), "invalid_argument");
        }
        group.step_down(Some(term), "").await.expect("step down");
        first.leadership().wait_for(|now| now.releasing).await.expect("the client is notified");
        first.release(term).await.expect("release");
        assert_eq!(first.guard(), None, "the guard fails from the moment of the release");
        second.leadership().wait_for(|now| now.leads).await.expect("the next member leads");
        assert!(second.guard().expect("the guard returns a term") > term);
        second.leave().await.expect("leave");
        first.leadership().wait_for(|now| now.leads).await.expect("the first member leads again");
        assert!(first.guard().expect("the guard returns a term") > term);
    });
}

#[test]
fn s22_d20_a_member_with_a_lease_leads_and_the_sdk_renews_it() {
    run(async {
        let group = client(0).await.group(unique_name("sdk-lease"));
        let member = group.join(JoinOptions::default().lease(Duration::from_secs(1))).await.expect("join");
        member.leadership().wait_for(|now| now.leads).await.expect("the member leads");
        let id = member.id();
        let joined = std::time::Instant::now();
        // Waits well beyond the time to live.
        eventually("three lease periods have passed", || async {
            let members = group.members().await.map_err(|error| error.to_string())?;
            assert!(members.iter().any(|member| member.id == id), "the lease is renewed");
            if joined.elapsed() > Duration::from_secs(3) { Ok(()) } else { Err(format!("{:?}", joined.elapsed())) }
        })
        .await;
        assert!(member.guard().is_some());
    });
}

#[test]
fn s29_s30_d2_a_late_listener_receives_the_current_term_and_leader_and_then_each_change() {
    run(async {
        let group = client(0).await.group(unique_name("sdk-d2"));
        let first = group.join(JoinOptions::default()).await.expect("join");
        let second = group.join(JoinOptions::default()).await.expect("join");
        let elsewhere = client(2).await.group(group.name());
        let (mut terms, mut elections) = (elsewhere.on_term(), elsewhere.on_election());
        let term = next!(terms);
        assert_eq!(term, group.term().await.expect("term"));
        let elected = next!(elections);
        assert_eq!((elected.term, elected.leader), (term, first.id()));
        first.leave().await.expect("leave");
        let new = next!(terms);
        assert!(new > term);
        let elected = next!(elections);
        assert_eq!((elected.term, elected.leader), (new, second.id()));
    });
}

#[test]
fn s39_a_write_with_an_older_term_is_rejected() {
    run(async {
        let group = client(0).await.group(unique_name("sdk-s39"));
        let first = group.join(JoinOptions::default()).await.expect("join");
        let second = group.join(JoinOptions::default()).await.expect("join");
        let old = group.term().await.expect("term");
        first.leave().await.expect("leave");
        let error = second.set_metadata(Default::default(), Some(old)).await.expect_err("the term is stale");
        assert_eq!(error.code(), "stale_term", "{error}");
        let now = group.term().await.expect("term");
        second.set_metadata(Default::default(), Some(now)).await.expect("the current term is accepted");
    });
}

#[test]
fn s40_term_and_leader_are_readable_on_demand() {
    run(async {
        let group = client(0).await.group(unique_name("sdk-s40"));
        let member = group.join(JoinOptions::default()).await.expect("join");
        assert_eq!(group.leader().await.expect("leader").map(|leader| leader.id), Some(member.id()));
        assert!(group.term().await.expect("term").0 > 0);
    });
}

#[test]
fn d11_a_write_is_repeated_with_its_own_request_id() {
    run(async {
        let options = ClientOptions::default();
        let connect =
            async |index: usize| Client::connect_with(&shared_sidecars().await[index].endpoint(), options.clone());
        let (a, b) = (connect(0).await.expect("connect"), connect(1).await.expect("connect"));
        let group = unique_name("sdk-d11");
        let created = a.group(&group).create(None).await.expect("create");
        let request = RequestId::mint();
        let config = GroupConfig { release_timeout: Some(Duration::from_millis(9)), max_members: None };
        let conditions = Some(created.config_revision);
        let first = a.group(&group).with_request(request).configure(config, conditions, None).await.expect("configure");
        let again = b
            .group(&group)
            .with_request(request)
            .configure(config, conditions, None)
            .await
            .expect("the same request succeeds");
        assert_eq!(again.config_revision, first.config_revision);
        let error = b.group(&group).configure(config, conditions, None).await.expect_err("another request");
        assert_eq!(error.code(), "revision_mismatch", "{error}");
    });
}

#[test]
fn an_unknown_group_is_an_error_of_watch_and_view() {
    run(async {
        let group = client(0).await.group(unique_name("sdk-none"));
        let error = group.view().await.expect_err("the group does not exist");
        assert!(matches!(&error, Error::Refused(rejection) if rejection.code == "group_unknown"), "{error}");
        let error = group.watch().next().await.expect("an item").expect_err("the group does not exist");
        assert_eq!(error.code(), "group_unknown", "{error}");
    });
}
