use coterie_core::MapName;
use coterie_core::command::{Entry, EventKind, MapEvent};
use coterie_core::limits::WATCHER_QUEUE_BYTES_MAX;

use super::*;
use crate::routing::watch_sources::inbox::SourceUpdate;

fn after(revision: u64) -> Option<EventId> {
    Some(EventId { revision: Revision(revision), ordinal: 0 })
}

fn put(revision: u64) -> UpstreamInput {
    let entry = Entry { value: "value".into(), revision: Revision(revision), task: None };
    let kind = EventKind::Map(MapEvent::Put { key: revision.to_string().into(), entry });
    UpstreamInput::Event(Event { id: after(revision).unwrap(), primitive: (&MapName::from("m")).into(), kind })
}

fn empty_map() -> UpstreamInput {
    let view = MapView { entries: Default::default(), revision: Revision(1), last_event: EventId::default() };
    UpstreamInput::View(Some(PrimitiveView::Map(view)), None)
}

fn add(upstreams: &mut Upstreams, id: u64, after: Option<EventId>) -> (Arc<Inbox>, Option<UpstreamRequest>) {
    let inbox = Arc::default();
    (Arc::clone(&inbox), upstreams.add(id, inbox, after, "one".into(), false))
}

fn receive(upstreams: &mut Upstreams, id: u64, inputs: impl IntoIterator<Item = UpstreamInput>) {
    inputs.into_iter().for_each(|input| upstreams.receive(id, input, &UpstreamBudgets::default()));
}

fn read(inbox: &Inbox) -> Vec<String> {
    let described = std::iter::from_fn(|| inbox.pop()).filter_map(|update| match update {
        SourceUpdate::Opened => None,
        SourceUpdate::Item(WatchItem::Event(event)) => Some(event.id.revision.to_string()),
        SourceUpdate::Item(WatchItem::Snapshot(PrimitiveView::Map(view))) => {
            Some(format!("{} entries at {}", view.entries.len(), view.revision))
        }
        other => Some(format!("{other:?}")),
    });
    described.collect()
}

#[test]
fn a_late_watcher_gets_the_copy_only_with_what_the_replica_has_since_applied() {
    let upstreams = &mut Upstreams::default();
    let (early, _) = add(upstreams, 1, None);
    receive(upstreams, 1, [UpstreamInput::Opened, empty_map(), UpstreamInput::CaughtUp(Revision(1)), put(2)]);

    let (late, Some(request)) = add(upstreams, 2, None) else { panic!("the copy may be outdated") };
    assert_eq!(request.after, after(2));
    receive(upstreams, 2, [UpstreamInput::Opened, put(3), UpstreamInput::CaughtUp(Revision(7))]);
    assert!(request.unused.is_cancelled());

    receive(upstreams, 1, [put(3), put(8)]);
    assert_eq!(read(&early), ["0 entries at 1", "2", "3", "8"]);
    assert_eq!(read(&late), ["2 entries at 7", "8"]);
}

#[test]
fn a_watcher_that_resumes_from_the_past_shares_the_stream_once_it_has_caught_up() {
    let upstreams = &mut Upstreams::default();
    let shared = add(upstreams, 1, after(5)).1.unwrap();
    receive(upstreams, 1, [UpstreamInput::Opened]);
    let (behind, _) = add(upstreams, 2, after(3));
    let (ahead, None) = add(upstreams, 3, after(6)) else { panic!("its events are still to come") };

    receive(upstreams, 2, [UpstreamInput::Opened, put(4), put(5), put(6)]);
    receive(upstreams, 1, [put(6), put(7)]);
    assert_eq!(read(&behind), ["4", "5", "6", "7"]);
    assert_eq!(read(&ahead), ["7"]);

    (1..=3).for_each(|id| upstreams.remove(id));
    assert!(upstreams.is_empty() && shared.unused.is_cancelled());
}

#[test]
fn a_slow_watcher_overflows_alone() {
    let upstreams = &mut Upstreams::default();
    let [slow, fast] = [1, 2].map(|id| add(upstreams, id, after(0)).0);
    for revision in 1..=(WATCHER_QUEUE_BYTES_MAX / size_of::<Event>()) as u64 {
        receive(upstreams, 1, [put(revision)]);
        assert_eq!(read(&fast), [revision.to_string()]);
    }
    assert_eq!(read(&slow), ["Ended(Overflowed)"]);
}
