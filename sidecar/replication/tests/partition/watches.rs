//! Watches: order, resuming, resyncing.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::common::*;
use coterie_core::command::{
    Command, Condition, EventKind, GroupEvent, GroupOp, GroupView, MapEvent, MapOp, MapView, Presence, PrimitiveView,
    Reply,
};
use coterie_core::limits::{EVENTS_KEPT, WATCHER_QUEUE_BYTES_MAX};
use coterie_core::{EventId, GroupName, MapName, Primitive, SessionId};
use coterie_replication::{EncodedEvent, WatchItem, Watcher};

async fn session(cluster: &Cluster) -> SessionId {
    let open = Command::OpenSession { member: member(9), incarnation: 1, ttl_ms: 5_000 };
    let (_, reply) = cluster.commit(open).await;
    let Reply::Session(session) = reply else { panic!("{reply:?}") };
    session
}

fn join(session: SessionId, group: &str) -> Command {
    let op = GroupOp::Join {
        session,
        metadata: BTreeMap::new(),
        zone: String::new(),
        presence: Presence::Stream,
        candidate: true,
    };
    Command::Group { name: group.into(), op }
}

async fn next(watcher: &mut Watcher) -> WatchItem {
    within(watcher.next()).await.expect("the replica runs")
}

async fn event(watcher: &mut Watcher) -> Arc<EncodedEvent> {
    match next(watcher).await {
        WatchItem::Event(event) => event,
        other => panic!("expected an event, got {other:?}"),
    }
}

/// Returns the group state with which a watch starts.
async fn snapshot(watcher: &mut Watcher) -> GroupView {
    match next(watcher).await {
        WatchItem::Snapshot(PrimitiveView::Group(view)) => view,
        other => panic!("expected a snapshot, got {other:?}"),
    }
}

/// Returns the group state of the next item, which must be a resync.
async fn resync(watcher: &mut Watcher) -> GroupView {
    match next(watcher).await {
        WatchItem::Resync(Some(PrimitiveView::Group(view))) => view,
        other => panic!("expected a resync, got {other:?}"),
    }
}

fn name(group: &str) -> Primitive {
    (&GroupName::from(group)).into()
}

fn put(key: u64, bytes: usize) -> Command {
    let op = MapOp::Put { key: format!("{key:05}").into(), value: vec![7; bytes].into(), condition: Condition::Always };
    Command::Map { name: "m".into(), op }
}

#[tokio::test(start_paused = true)]
async fn s34_a_watch_starts_with_the_group_and_delivers_every_event_once_and_in_order() {
    let cluster = Cluster::formed(1).await;
    let session = session(&cluster).await;
    cluster.commit(join(session, "g")).await;
    let replica = cluster.replica(1);
    let mut watcher = replica.watch(&name("g"), None);
    let view = snapshot(&mut watcher).await;
    assert_eq!(view.members.len(), 1);
    assert_eq!(view.last_event, crate::common::view(&replica, "g").unwrap().last_event);

    let mut last = view.last_event;
    for index in 0..50 {
        cluster.commit(join(session, if index % 2 == 0 { "g" } else { "another" })).await;
    }
    for _ in 0..25 {
        let event = event(&mut watcher).await;
        assert!(event.id > last);
        assert_eq!(event.primitive, name("g"));
        assert!(matches!(event.kind, EventKind::Group(GroupEvent::Joined(_))));
        last = event.id;
    }
}

#[tokio::test(start_paused = true)]
async fn a_watch_resumes_after_any_event_without_gap_and_without_duplicate_on_any_replica() {
    let cluster = Cluster::formed(3).await;
    let session = session(&cluster).await;
    let mut revision = Default::default();
    for _ in 0..20 {
        revision = cluster.commit(join(session, "g")).await.0;
    }
    let mut all = Vec::new();
    for node in cluster.nodes() {
        cluster.applied(node, revision).await;
        let mut watcher = cluster.replica(node).watch(&name("g"), Some(EventId::default()));
        let mut events = Vec::new();
        while events.last().is_none_or(|event: &Arc<EncodedEvent>| event.id.revision < revision) {
            events.push(event(&mut watcher).await);
        }
        all.push(events);
    }
    // The first join gives Joined, Term and Elected. Each later join gives Joined.
    assert_eq!(all[0].len(), 22);
    assert!(all.iter().all(|events| *events == all[0]));
    for (index, from) in all[0].iter().enumerate() {
        let mut watcher = cluster.replica(2).watch(&name("g"), Some(from.id));
        for expected in &all[0][index + 1..] {
            assert_eq!(event(&mut watcher).await, *expected);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_watch_waits_for_an_unapplied_resume_point_and_repeats_no_event() {
    let cluster = Cluster::formed(1).await;
    let session = session(&cluster).await;
    let (revision, _) = cluster.commit(join(session, "g")).await;
    // Resume as if another replica had delivered the first event of the next revision.
    let after = EventId { revision: coterie_core::Revision(revision.0 + 1), ordinal: 0 };
    let mut watcher = cluster.replica(1).watch(&name("g"), Some(after));
    cluster.commit(join(session, "g")).await;
    let (third, _) = cluster.commit(join(session, "g")).await;
    assert_eq!(event(&mut watcher).await.id.revision, third);
}

#[tokio::test(start_paused = true)]
async fn events_survive_a_restart_as_long_as_the_log_holds_them() {
    let mut cluster = Cluster::formed(1).await;
    let session = session(&cluster).await;
    let (first, _) = cluster.commit(join(session, "g")).await;
    let (second, _) = cluster.commit(join(session, "g")).await;
    cluster.crash(1).await;
    cluster.start(1).await;
    cluster.applied(1, second).await;
    let after = EventId { revision: first, ordinal: u32::MAX };
    let mut watcher = cluster.replica(1).watch(&name("g"), Some(after));
    assert_eq!(event(&mut watcher).await.id.revision, second);
}

#[tokio::test(start_paused = true)]
async fn a_watch_with_an_old_resume_point_resyncs_and_continues() {
    let cluster = Cluster::formed(1).await;
    let session = session(&cluster).await;
    let (first, _) = cluster.commit(join(session, "g")).await;
    cluster.commit(join(session, "quiet")).await;
    let replica = cluster.replica(1);
    let quiet = view(&replica, "quiet").unwrap().last_event;
    for _ in 0..EVENTS_KEPT / 512 {
        let writes = (0..512).map(|_| replica.propose(body(None, join(session, "g")), WAIT_TIMEOUT));
        for result in futures_util::future::join_all(writes).await {
            result.unwrap().1.unwrap();
        }
    }
    let mut watcher = replica.watch(&name("g"), Some(EventId { revision: first, ordinal: 0 }));
    let view = resync(&mut watcher).await;
    assert_eq!(view.members.len(), EVENTS_KEPT + 1);
    let (revision, _) = cluster.commit(join(session, "g")).await;
    assert_eq!(event(&mut watcher).await.id.revision, revision);
    // The quiet group has had no event since, so the watcher missed nothing, however old its position is.
    let mut watcher = replica.watch(&name("quiet"), Some(quiet));
    let (revision, _) = cluster.commit(join(session, "quiet")).await;
    assert_eq!(event(&mut watcher).await.id.revision, revision);
}

#[tokio::test(start_paused = true)]
async fn a_slow_watcher_gets_its_view_and_more_events_than_the_partition_keeps() {
    let cluster = Cluster::formed(1).await;
    cluster.commit(put(0, 1)).await;
    let replica = cluster.replica(1);
    let mut slow = replica.watch(&(&MapName::from("m")).into(), None);
    let mut revisions = Vec::new();
    for _ in 0..2 * EVENTS_KEPT / 512 {
        let writes = (0..512).map(|key| replica.propose(body(None, put(key, 1)), WAIT_TIMEOUT));
        revisions.extend(futures_util::future::join_all(writes).await.into_iter().map(|it| it.unwrap().0));
    }

    assert!(matches!(next(&mut slow).await, WatchItem::Snapshot(_)));
    revisions.sort();
    for revision in revisions {
        assert_eq!(event(&mut slow).await.id.revision, revision);
    }
}

#[tokio::test(start_paused = true)]
async fn a_watch_of_a_missing_group_reports_that_and_sees_its_creation() {
    let mut cluster = Cluster::formed(1).await;
    let session = session(&cluster).await;
    let mut watcher = cluster.replica(1).watch(&name("g"), None);
    assert_eq!(next(&mut watcher).await, WatchItem::Resync(None));
    cluster.commit(join(session, "g")).await;
    assert!(matches!(event(&mut watcher).await.kind, EventKind::Group(GroupEvent::Joined(_))));
    assert!(matches!(event(&mut watcher).await.kind, EventKind::Group(GroupEvent::Term(_))));
    assert!(matches!(event(&mut watcher).await.kind, EventKind::Group(GroupEvent::Elected { .. })));
    cluster.stop(1).await;
    assert_eq!(within(watcher.next()).await, None);
}

#[tokio::test(start_paused = true)]
async fn d17_a_watch_of_a_map_starts_with_its_entries_and_delivers_every_change_on_any_replica() {
    let cluster = Cluster::formed(3).await;
    let (first, _) = cluster.commit(put(1, 10)).await;
    let map = (&MapName::from("m")).into();
    for node in cluster.nodes() {
        cluster.applied(node, first).await;
    }
    let mut watchers: Vec<_> =
        cluster.nodes().into_iter().map(|node| cluster.replica(node).watch(&map, None)).collect();
    for watcher in &mut watchers {
        let WatchItem::Snapshot(PrimitiveView::Map(MapView { entries, revision, .. })) = next(watcher).await else {
            panic!()
        };
        assert_eq!((entries.len(), revision), (1, first));
    }
    let mut expected = Vec::new();
    for key in 2..20 {
        expected.push(cluster.commit(put(key, 10)).await.0);
    }
    for watcher in &mut watchers {
        for revision in &expected {
            let event = event(watcher).await;
            assert_eq!(event.id.revision, *revision);
            assert!(matches!(event.kind, EventKind::Map(MapEvent::Put { .. })));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_watcher_resyncs_before_large_pending_values_fill_the_memory() {
    let cluster = Cluster::formed(1).await;
    cluster.commit(put(0, 1)).await;
    let mut slow = cluster.replica(1).watch(&(&MapName::from("m")).into(), None);
    next(&mut slow).await;
    let bytes = 256 * 1024;
    let number = (WATCHER_QUEUE_BYTES_MAX / bytes + 1) as u64;
    for key in 1..=number {
        cluster.commit(put(key, bytes)).await;
    }
    let WatchItem::Resync(Some(PrimitiveView::Map(view))) = next(&mut slow).await else { panic!("no resync") };
    assert_eq!(view.entries.len() as u64, number + 1);
    let (revision, _) = cluster.commit(put(0, 1)).await;
    assert_eq!(event(&mut slow).await.id.revision, revision);
}
