//! Watches of a part of a primitive.

use coterie_core::command::{
    Command, Condition, EventKind, GroupEvent, GroupOp, LockOp, LockRequestState, MapOp, Presence, PrimitiveView,
    Reply, ShardOp, WatchScope,
};
use coterie_core::limits::EVENTS_KEPT;
use coterie_core::{EventId, MemberId, Primitive, SessionId, Term, version};
use coterie_replication::{WatchItem, Watcher};

use crate::common::*;

fn watch(cluster: &Cluster, key: &str, scope: WatchScope, after: Option<EventId>) -> Watcher {
    cluster.replica(1).watch_scope(&Primitive::parse(key).expect("a key"), scope, after)
}

fn events(watcher: &mut Watcher) -> Vec<EventKind> {
    let items = watcher.drain().0.into_iter();
    items.filter_map(|item| if let WatchItem::Event(event) = item { Some(event.kind.clone()) } else { None }).collect()
}

fn view(watcher: &mut Watcher) -> PrimitiveView {
    match &watcher.drain().0[..] {
        [WatchItem::Snapshot(view) | WatchItem::Resync(Some(view))] => view.clone(),
        other => panic!("{other:?} is not one view"),
    }
}

async fn session(cluster: &Cluster, pod: &str) -> SessionId {
    SessionId(cluster.commit(Command::OpenSession { member: pod.into(), incarnation: 1, ttl_ms: 5_000 }).await.0.0)
}

/// Joins one member on each of `count` sidecars, which then watch the group.
async fn pods(cluster: &Cluster, count: usize) -> Vec<(MemberId, Watcher)> {
    let mut pods = Vec::new();
    for pod in (0..count).map(|number| format!("pod-{number}")) {
        let (session, (metadata, zone)) = (session(cluster, &pod).await, Default::default());
        let op = GroupOp::Join { session, metadata, zone, presence: Presence::Stream, candidate: true };
        let id = MemberId(cluster.commit(Command::Group { name: "g".into(), op }).await.0.0);
        let mut watcher = watch(cluster, "group/g", WatchScope::Sidecar(pod.as_str().into()), None);
        assert!(
            matches!(view(&mut watcher), PrimitiveView::Group(view) if view.members.iter().map(|it| it.id).eq([id]))
        );
        pods.push((id, watcher));
    }
    pods
}

async fn leave(cluster: &Cluster, member: MemberId) {
    cluster.commit(Command::Group { name: "g".into(), op: GroupOp::Leave(member) }).await;
}

#[tokio::test(start_paused = true)]
async fn a_put_reaches_exactly_the_watchers_of_its_prefixes() {
    let cluster = Cluster::formed(1).await;
    let prefixes = ["", "a", "aa", "ab", "aba", "abc", "b", "ä"];
    let mut watchers = prefixes.map(|prefix| watch(&cluster, "map/m", WatchScope::of_prefix(prefix), None));
    for key in ["0", "a", "abb", "abcd", "ac", "c", "ä1", "ö"] {
        let op = MapOp::Put { key: key.into(), value: "1".into(), condition: Condition::Always };
        cluster.commit(Command::Map { name: "m".into(), op }).await;
        let expected = prefixes.map(|prefix| usize::from(key.starts_with(prefix)));
        assert_eq!(watchers.each_mut().map(|watcher| events(watcher).len()), expected, "{key}");
    }

    let mut resumed = watch(&cluster, "map/m", WatchScope::of_prefix("ab"), Some(EventId::default()));
    assert_eq!(events(&mut resumed).len(), 2);
}

#[tokio::test(start_paused = true)]
async fn the_hand_over_of_a_lock_reaches_only_the_former_and_the_next_holder() {
    let cluster = Cluster::formed(1).await;
    let (session, mut requests) = (session(&cluster, "pod").await, Vec::new());
    for state in [LockRequestState::Granted, LockRequestState::Waiting, LockRequestState::Waiting] {
        let (_, reply) =
            cluster.commit(Command::Lock { name: "l".into(), op: LockOp::Acquire { session, wait: true } }).await;
        let Reply::LockRequest(request) = reply else { panic!("{reply:?}") };
        let mut watcher = watch(&cluster, "lock/l", WatchScope::Token(request.token), None);
        let PrimitiveView::Lock(view) = view(&mut watcher) else { panic!("not a lock") };
        assert_eq!((view.request_state(request.token), view.held_tokens().len() + view.waiting.len()), (state, 1));
        requests.push((request.token, watcher));
    }

    cluster.commit(Command::Lock { name: "l".into(), op: LockOp::Release(requests[0].0) }).await;
    assert_eq!(Vec::from_iter(requests.iter_mut().map(|(_, watcher)| events(watcher).len())), [1, 1, 0]);
}

#[tokio::test(start_paused = true)]
async fn a_join_or_a_departure_reaches_no_other_sidecar_and_no_watcher_of_the_election() {
    let cluster = Cluster::formed(1).await;
    let mut election = watch(&cluster, "group/g", WatchScope::Election, None);
    let mut pods = pods(&cluster, 3).await;
    leave(&cluster, pods[1].0).await;
    assert_eq!(Vec::from_iter(pods.iter_mut().map(|(_, watcher)| events(watcher).len())), [0, 1, 0]);
    assert!(matches!(
        events(&mut election)[..],
        [EventKind::Group(GroupEvent::Term(_)), EventKind::Group(GroupEvent::Elected { .. })]
    ));
}

#[tokio::test(start_paused = true)]
async fn in_a_large_group_each_new_leader_is_told_at_once_and_the_followers_once_for_many_elections() {
    const REPLACED: usize = 5;
    let cluster = Cluster::formed(1).await;
    let mut pods = pods(&cluster, 40).await;
    let (_, mut follower) = pods.pop().expect("there are pods");
    let mut newest = Term(0);
    for oldest in 0..REPLACED {
        leave(&cluster, pods[oldest].0).await;
        let (next, watcher) = &mut pods[oldest + 1];
        let Some(EventKind::Group(GroupEvent::Elected { term, leader })) = events(watcher).pop() else {
            panic!("not told")
        };
        assert_eq!(leader, *next);
        assert_eq!(events(&mut follower).is_empty(), oldest > 0);
        newest = term;
    }

    cluster.replica(1).advance_watches(1_000);
    assert!(matches!(view(&mut follower), PrimitiveView::Group(view) if view.term == newest));
    cluster.replica(1).advance_watches(1_000);
    assert_eq!(follower.try_next(), None);
}

#[tokio::test(start_paused = true)]
async fn a_prefix_watch_resumes_from_before_the_kept_events_unless_it_missed_one() {
    let cluster = Cluster::formed(1).await;
    let change = async |op| cluster.commit(Command::Map { name: "m".into(), op }).await.0;
    let put = |key: &str| MapOp::Put { key: key.into(), value: "1".into(), condition: Condition::Always };
    let after = EventId { revision: change(put("quiet/key")).await, ordinal: u32::MAX };
    change(put("written/key")).await;
    change(put("removed/key")).await;
    change(MapOp::Delete { key: "removed/key".into(), condition: Condition::Always }).await;
    for _ in 0..EVENTS_KEPT {
        change(put("busy/key")).await;
    }

    let resume = |prefix| watch(&cluster, "map/m", WatchScope::of_prefix(prefix), Some(after));
    for missed in ["written/", "removed/"] {
        assert!(matches!(resume(missed).try_next(), Some(Some(WatchItem::Resync(_)))), "{missed}");
    }
    let mut quiet = resume("quiet/");
    assert_eq!(quiet.try_next(), None);
    change(put("quiet/key")).await;
    assert_eq!(events(&mut quiet).len(), 1);
}

#[tokio::test(start_paused = true)]
async fn one_observer_of_a_large_group_is_sent_every_election() {
    let cluster = Cluster::formed(1).await;
    let members = pods(&cluster, 4).await;
    let scopes = (0..100).map(|pod| WatchScope::Sidecar(format!("{pod}").as_str().into()));
    let _followers: Vec<_> = scopes.map(|scope| watch(&cluster, "group/g", scope, None)).collect();
    let mut observer = watch(&cluster, "group/g", WatchScope::Election, None);
    for (member, _) in &members[..3] {
        leave(&cluster, *member).await;
        assert!(!events(&mut observer).is_empty());
    }
}

#[tokio::test]
async fn thousands_of_followers_learn_the_last_of_many_elections_from_one_view_within_seconds() {
    let cluster = Cluster::formed(1).await;
    let members = pods(&cluster, 4).await;
    let scopes =
        (0..1_000).flat_map(|pod| [WatchScope::Election, WatchScope::Sidecar(format!("{pod}").as_str().into())]);
    let mut followers: Vec<_> = scopes.map(|scope| watch(&cluster, "group/g", scope, None)).collect();
    leave(&cluster, members[0].0).await;
    assert!(followers.iter_mut().all(|follower| !events(follower).is_empty()));

    leave(&cluster, members[1].0).await;
    leave(&cluster, members[2].0).await;
    assert!(followers.iter_mut().all(|follower| follower.try_next().is_none()));

    cluster.replica(1).advance_watches(3_000);
    for follower in &mut followers {
        assert!(matches!(view(follower), PrimitiveView::Group(view) if view.leader == Some(members[3].0)));
    }
}

#[tokio::test(start_paused = true)]
async fn a_move_of_shards_reaches_only_their_watchers_and_each_owner_gets_its_own_part() {
    let cluster = Cluster::formed(1).await;
    cluster.commit(Command::RaiseVersion(version::OLDEST_SERVED)).await;
    let members: Vec<_> = pods(&cluster, 4).await.into_iter().map(|(id, _)| id).collect();
    for (member, max) in members.iter().copied().zip([6, 4, 2, 0]) {
        let op = GroupOp::Shards(ShardOp::Take { member, count: 6, max: Some(max), rebalance_delay_ms: None });
        cluster.commit(Command::Group { name: "g".into(), op }).await;
    }

    let scopes = [
        (WatchScope::Shards, vec![6]),
        (WatchScope::ShardsOf(members[1]), vec![4]),
        (WatchScope::ShardsOf(members[3]), vec![]),
        (WatchScope::Whole, vec![]),
        (WatchScope::Election, vec![]),
        (WatchScope::Sidecar("pod-1".into()), vec![]),
    ];
    let watchers = scopes.map(|(scope, expected)| (watch(&cluster, "group/g", scope, None), expected));
    leave(&cluster, members[0]).await;

    let replayed = (watch(&cluster, "group/g", WatchScope::Whole, Some(EventId::default())), vec![]);
    for (index, (mut watcher, expected)) in watchers.into_iter().chain([replayed]).enumerate() {
        let size = |event| if let EventKind::Shards(event) = event { Some(event.changes.len()) } else { None };
        assert_eq!(Vec::from_iter(events(&mut watcher).into_iter().filter_map(size)), expected, "watcher {index}");
    }
}
