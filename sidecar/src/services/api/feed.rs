//! The feeds of groups: the events of a watch, and the join stream that owns a membership.
//!
//! Both protocols read the same feeds. gRPC sends their messages, and HTTP frames them as server-sent events.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use coterie_core::command::{EventKind, GroupEvent, GroupView, LeaveReason};
use coterie_core::{ErrorCode, EventId, GroupName, MemberId, PartitionId};
use coterie_proto::v1;
use coterie_replication::ReadKind;
use futures_util::stream::{self, BoxStream, Fuse, Stream, StreamExt as _};
use tokio::sync::watch;
use tokio::time::{Instant, Sleep};

use super::fan_out::FanOut;
use super::{convert, shard_feed};
use crate::applications::presence::state::position_of;
use crate::applications::presence::{MembershipEnd, MembershipGuard, OwnedShards, SelfState};
use crate::base::deadline::Deadline;
use crate::base::limits::{BACKOFF_MS_MAX, STALE_MS};
use crate::base::lineage::Lineage;
use crate::base::session_state::SessionState;
use crate::routing::router::group_reads::{GroupRead, MemberSelection, PageCursor};
use crate::routing::watch::{Watch, WatchUpdate};
use crate::services::api::backend::Backend;
use crate::services::api::watch_permit::WatchPermit;

/// How long a join stream whose membership has ended waits for the event that reports it.
const LAST_EVENT_MS_MAX: u64 = 1_000;

/// The position and the leader that a watcher has seen. Keeps duplicates and outdated views from it.
#[derive(Clone, Debug, Default)]
pub struct EventOrder {
    /// Every event up to this position was sent, or is included in a view that was sent.
    at: Option<EventId>,
    leader: Option<MemberId>,
}

/// What to do with an update of a watch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OrderVerdict {
    /// Send it.
    Send,
    /// The watcher has already seen it.
    Skip,
    /// It contradicts what the watcher has seen: either the replica lags, or the watcher's position is from another
    /// lineage. The partition's leader must be asked.
    Verify,
}

impl EventOrder {
    /// Starts after position `at`.
    pub fn after(at: Option<EventId>, leader: Option<MemberId>) -> Self {
        Self { at, leader }
    }

    /// Decides whether to send an update.
    pub fn admit(&self, item: &WatchUpdate<GroupView>) -> OrderVerdict {
        let Some(at) = self.at else {
            return if matches!(item, WatchUpdate::Resync(None)) { OrderVerdict::Verify } else { OrderVerdict::Send };
        };
        match item {
            WatchUpdate::Event(event) if event.id > at => OrderVerdict::Send,
            WatchUpdate::Event(_) => OrderVerdict::Skip,
            WatchUpdate::Snapshot(view) | WatchUpdate::Resync(Some(view)) if position_of(view) > at => {
                OrderVerdict::Send
            }
            WatchUpdate::Snapshot(view) | WatchUpdate::Resync(Some(view)) if position_of(view) == at => {
                OrderVerdict::Skip
            }
            WatchUpdate::Snapshot(_) | WatchUpdate::Resync(_) => OrderVerdict::Verify,
            WatchUpdate::Connection(_) | WatchUpdate::NewLineage(_) => OrderVerdict::Send,
        }
    }

    fn view(&mut self, view: &GroupView) {
        self.at = Some(position_of(view));
        self.leader = view.leader;
    }

    fn event(&mut self, id: EventId, kind: &EventKind) {
        self.at = Some(id);
        let EventKind::Group(kind) = kind else { return };
        match kind {
            GroupEvent::Elected { term: _, leader } => self.leader = Some(*leader),
            GroupEvent::Vacated { term: _, leader: _ } | GroupEvent::Term(_) | GroupEvent::Deleted => {
                self.leader = None
            }
            GroupEvent::Joined(_)
            | GroupEvent::Left { member: _, reason: _ }
            | GroupEvent::Updated(_)
            | GroupEvent::Promoted { member: _, reason: _ }
            | GroupEvent::Releasing { term: _, leader: _, timeout_ms: _, reason: _ }
            | GroupEvent::Config { config: _, config_revision: _ } => {}
        }
    }
}

/// A group's events as API messages.
pub struct GroupFeed {
    backend: Arc<Backend>,
    partition: PartitionId,
    group: GroupName,
    /// A stream, and not a future per update, so that a cancelled poll loses nothing.
    items: BoxStream<'static, WatchUpdate<GroupView>>,
    lineage: Lineage,
    order: EventOrder,
    /// Whether the watched replica has not heard from its leader for too long.
    suspended: bool,
    /// The members that a view lists.
    selection: MemberSelection,
    /// The rest of the view that is being sent.
    next_page: Option<Box<(PageCursor, ReadKind, ViewKind)>>,
    /// Whether a view from the watched replica has omitted the members, so that the feed must read them.
    owes_view: bool,
    /// Whether the watcher was told that it is suspended because that read fails.
    is_view_late: bool,
    /// Whether the feed is part of a join stream, which a denial must not end.
    has_member: bool,
    is_finished: bool,
}

/// A message of a [`GroupFeed`] with its position.
pub struct PositionedEvent {
    /// The message.
    pub event: v1::GroupEvent,
    /// The reader has seen every event up to this position.
    pub at: EventId,
}

impl GroupFeed {
    /// Creates a feed from a watch that starts after the position of `order`. A join stream passes its `member`'s state.
    pub fn new(
        backend: Arc<Backend>,
        partition: PartitionId,
        group: GroupName,
        watch: Watch,
        order: EventOrder,
        member: Option<watch::Receiver<SelfState>>,
        fan_out: &FanOut,
    ) -> Self {
        let (lineage, has_member) = (watch.lineage(), member.is_some());
        let items = fan_out.pace(group_updates(watch, member, order.at), changes_members);
        Self {
            backend,
            partition,
            group,
            items,
            lineage,
            order,
            suspended: false,
            selection: MemberSelection::All,
            next_page: None,
            owes_view: false,
            is_view_late: false,
            has_member,
            is_finished: false,
        }
    }

    /// Makes views list only the leader, or come in pages.
    pub fn selecting(self, selection: MemberSelection) -> Self {
        Self { selection, ..self }
    }

    /// Returns the message that carries a view of the group, or a page of it. The feed sends the further pages next.
    pub fn send_view(&mut self, read: &GroupRead, kind: ReadKind, change: ViewKind) -> v1::GroupEvent {
        self.order.view(&read.view);
        self.owes_view = false;
        self.next_page = read.next.map(|cursor| Box::new((cursor, kind, change)));

        let group = convert::group_page(read, self.partition.group.as_str(), kind);
        let id = if read.next.is_none() { self.lineage.id(position_of(&read.view)) } else { String::new() };
        v1::GroupEvent { id, revision: read.view.revision.0, kind: Some(change(group)) }
    }

    /// Turns the feed into a stream, which holds `permit` until it is dropped.
    pub fn into_stream(self, permit: WatchPermit) -> BoxStream<'static, v1::GroupEvent> {
        stream::unfold((self, permit), |(mut events, permit)| async move {
            events.next().await.map(|positioned| (positioned.event, (events, permit)))
        })
        .boxed()
    }

    /// Returns the next message, or `None` after the group was deleted or when the process stops.
    async fn next(&mut self) -> Option<PositionedEvent> {
        while !self.is_finished {
            let event = if let Some(rest) = self.next_page.take() {
                Some(Box::pin(self.send_page(*rest)).await?)
            } else if self.owes_view {
                Some(Box::pin(self.verify()).await?)
            } else if std::mem::take(&mut self.is_view_late) && !self.suspended {
                Some(connection(SessionState::Live))
            } else {
                let item = tokio::select! {
                    biased;
                    () = self.backend.stopping.cancelled() => return None,
                    item = self.items.next() => item?,
                };
                self.handle(item).await
            };
            if let Some(event) = event {
                return Some(PositionedEvent { event, at: self.order.at.unwrap_or_default() });
            }
        }
        None
    }

    async fn handle(&mut self, item: WatchUpdate<GroupView>) -> Option<v1::GroupEvent> {
        if let WatchUpdate::NewLineage(lineage) = item {
            (self.lineage, self.order) = (lineage, EventOrder::default());
            return None;
        }

        match self.order.admit(&item) {
            OrderVerdict::Send if omits_members(&item) => {
                self.owes_view = true;
                None
            }
            OrderVerdict::Send => self.send(item),
            OrderVerdict::Skip => None,
            OrderVerdict::Verify => Box::pin(self.verify()).await,
        }
    }

    fn send(&mut self, item: WatchUpdate<GroupView>) -> Option<v1::GroupEvent> {
        use v1::group_event::Kind;
        Some(match item {
            WatchUpdate::Snapshot(view) => self.send_watched(view, Kind::Snapshot),
            WatchUpdate::Resync(Some(view)) => self.send_watched(view, Kind::Resync),
            WatchUpdate::Resync(None) => self.send_gone(),
            WatchUpdate::Event(event) => {
                self.order.event(event.id, &event.kind);
                self.is_finished = event.kind == EventKind::Group(GroupEvent::Deleted);
                convert::event(&event, self.lineage, self.order.leader)
            }
            WatchUpdate::Connection(state) => {
                self.suspended = state != SessionState::Live;
                connection(state)
            }
            WatchUpdate::NewLineage(_) => return None,
        })
    }

    /// Sends a view from the watched replica, which lags at least as long as its leader has been silent.
    fn send_watched(&mut self, view: GroupView, change: ViewKind) -> v1::GroupEvent {
        let stale_ms = if self.suspended { STALE_MS } else { 0 };
        self.send_view(&GroupRead::complete(view, stale_ms), ReadKind::Stale, change)
    }

    /// Returns `None` if the page cannot be read. The watch then ends, and its reader starts the view again.
    async fn send_page(&mut self, (cursor, kind, change): (PageCursor, ReadKind, ViewKind)) -> Option<v1::GroupEvent> {
        let (page, deadline) = (MemberSelection::Page(Some(cursor)), Deadline::for_request(&self.backend.env));
        let read = self.backend.router.read_group(&self.partition, &self.group, page, kind, deadline).await.ok()?;
        // A stale read may start again on a replica that is behind the watch.
        (Some(position_of(&read.view)) >= self.order.at).then(|| self.send_view(&read, kind, change))
    }

    fn send_gone(&mut self) -> v1::GroupEvent {
        self.is_finished = true;
        gone()
    }

    /// Reads the group from the partition's leader, and sends nothing until that succeeds.
    async fn verify(&mut self) -> Option<v1::GroupEvent> {
        loop {
            match self.backend.router.find_group(&self.partition, &self.group, self.selection).await {
                // The replica lags, and its missing events will follow.
                Ok(Some(read)) if !self.owes_view && self.order.at.is_some_and(|at| position_of(&read.view) >= at) => {
                    return None;
                }
                Ok(Some(read)) => {
                    return Some(self.send_view(&read, ReadKind::Linearizable, v1::group_event::Kind::Resync));
                }
                Ok(None) => return Some(self.send_gone()),
                Err(rejection) if rejection.code == ErrorCode::Forbidden && !self.has_member => {
                    self.is_finished = true;
                    return None;
                }
                Err(rejection) if self.owes_view && !self.is_view_late => {
                    tracing::warn!(group = %self.group, %rejection, "watch suspended until its group can be read");
                    self.is_view_late = true;
                    return Some(connection(SessionState::Suspended));
                }
                Err(rejection) => tracing::debug!(group = %self.group, %rejection, "reading a watched group failed"),
            }
            tokio::select! {
                () = self.backend.stopping.cancelled() => return None,
                () = tokio::time::sleep(Duration::from_millis(BACKOFF_MS_MAX)) => {}
            }
        }
    }
}

/// Returns the updates of a group's watch. Once `member` is elected after `start`, they come from the partition's leader:
/// its leadership is reported only after that event, which another replica may get late.
fn group_updates(
    watch: Watch,
    member: Option<watch::Receiver<SelfState>>,
    start: Option<EventId>,
) -> BoxStream<'static, WatchUpdate<GroupView>> {
    let is_elected = move |state: &SelfState| state.leads && Some(state.elected_at) > start;
    let updates = stream::unfold((watch, member), move |(mut watch, mut member)| async move {
        while let Some(states) = &mut member {
            tokio::select! {
                biased;
                update = watch.next() => return Some((update?.group()?, (watch, member))),
                true = async { states.wait_for(is_elected).await.is_ok() } => watch.move_to_leader(),
            }
            member = None;
        }
        Some((watch.next().await?.group()?, (watch, None)))
    });
    updates.boxed()
}

fn changes_members(item: &WatchUpdate<GroupView>) -> bool {
    let WatchUpdate::Event(event) = item else { return false };
    matches!(event.kind, EventKind::Group(GroupEvent::Joined(_) | GroupEvent::Left { .. } | GroupEvent::Updated(_)))
}

fn connection(state: SessionState) -> v1::GroupEvent {
    without_position(v1::group_event::Kind::Connection(v1::Connection { state: convert::session_state(state) }))
}

fn omits_members(item: &WatchUpdate<GroupView>) -> bool {
    matches!(item, WatchUpdate::Snapshot(view) | WatchUpdate::Resync(Some(view)) if view.omits_members)
}

/// Wraps a view as a snapshot or a resync.
pub type ViewKind = fn(v1::Group) -> v1::group_event::Kind;

/// Returns the last message of a watch on a group that does not exist.
pub fn gone() -> v1::GroupEvent {
    without_position(v1::group_event::Kind::Deleted(v1::Deleted {}))
}

/// Returns the message with which the watch of one membership reports its state as of `now_ms`.
pub fn self_event(state: &SelfState, now_ms: u64) -> v1::GroupEvent {
    without_position(v1::group_event::Kind::SelfState(convert::self_state(state, now_ms)))
}

fn without_position(kind: v1::group_event::Kind) -> v1::GroupEvent {
    v1::GroupEvent { id: String::new(), revision: 0, kind: Some(kind) }
}

/// The join stream, which owns a membership. Dropping it leaves the group.
pub struct JoinFeed {
    backend: Arc<Backend>,
    membership: MembershipGuard,
    events: BoxStream<'static, PositionedEvent>,
    states: watch::Receiver<SelfState>,
    ended: watch::Receiver<Option<MembershipEnd>>,
    shards: Fuse<BoxStream<'static, OwnedShards>>,
    /// Whether the reader may believe that the member owns shards.
    may_own_shards: bool,
    queue: VecDeque<v1::JoinStreamResponse>,
    /// Every event up to this position is queued or sent. `None` if the stream carries no group events.
    at: Option<EventId>,
    reported: Option<SelfState>,
    /// Set when the membership has ended: how long to wait for its last event.
    until: Option<Pin<Box<Sleep>>>,
    is_finished: bool,
}

impl JoinFeed {
    /// Creates the feed. `events` start after `view`, the group as of the join; a brief join has none.
    pub fn new(
        backend: Arc<Backend>,
        membership: MembershipGuard,
        view: &GroupView,
        events: Option<GroupFeed>,
    ) -> Self {
        let at = events.is_some().then(|| position_of(view));
        let next = |mut events: GroupFeed| async move { events.next().await.map(|item| (item, events)) };
        let mut feed = Self {
            events: events.map_or_else(|| stream::pending().boxed(), |events| stream::unfold(events, next).boxed()),
            states: membership.state(),
            ended: membership.ended(),
            shards: membership.shard_updates().fuse(),
            may_own_shards: false,
            queue: VecDeque::new(),
            at,
            reported: None,
            until: None,
            is_finished: false,
            backend,
            membership,
        };
        let joined = joined(&feed.backend, &feed.membership, view);
        feed.push(v1::join_stream_response::Kind::Joined(joined));
        feed.report_state();
        // The membership may have ended before this feed subscribed.
        feed.handle_end();
        feed
    }

    /// Turns the feed into a stream, which holds `permit` until it is dropped.
    pub fn into_stream(self, permit: WatchPermit) -> impl Stream<Item = v1::JoinStreamResponse> + Send {
        stream::unfold((self, permit), |(mut feed, permit)| async move {
            feed.next().await.map(|message| (message, (feed, permit)))
        })
    }

    /// Returns the next message, or `None` once the membership has ended or the process stops.
    async fn next(&mut self) -> Option<v1::JoinStreamResponse> {
        loop {
            if let Some(message) = self.queue.pop_front() {
                return Some(message);
            }
            if self.is_finished {
                return None;
            }
            tokio::select! {
                biased;
                () = self.backend.stopping.cancelled() => self.finish(None),
                Ok(()) = self.states.changed() => self.report_state(),
                Some(owned) = self.shards.next() => self.push_shards(shard_feed::owned_shards(owned)),
                Ok(()) = self.ended.changed() => self.handle_end(),
                positioned = self.events.next() => match positioned {
                    Some(positioned) => self.event(positioned),
                    None => self.finish(None),
                },
                () = async { self.until.as_mut().expect("guarded by the condition").await }, if self.until.is_some() => {
                    self.finish(None);
                }
            }
        }
    }

    fn event(&mut self, positioned: PositionedEvent) {
        self.at = Some(positioned.at);
        let ended = positioned.event.kind.as_ref().and_then(|kind| membership_end(kind, self.membership.id()));
        self.push(v1::join_stream_response::Kind::Event(positioned.event));
        match ended {
            Some(end) => self.finish(Some(end)),
            // A state that waited for this event can be reported.
            None => self.report_state(),
        }
    }

    /// Ends the stream with a state that neither leads nor owns shards. `end` comes from the group's events, which may
    /// be ahead of the membership.
    fn finish(&mut self, end: Option<MembershipEnd>) {
        if let Some(end) = end {
            self.membership.end_externally(end);
        }
        self.is_finished = true;
        let lost = end == Some(MembershipEnd::Lost) || self.membership.promise().session == SessionState::Lost;
        if let Some(last) = final_state(self.reported.as_ref(), lost) {
            self.push_state(last);
        }

        if self.may_own_shards {
            let session = self.reported.as_ref().map_or(SessionState::Lost, |reported| reported.session);
            let session = convert::session_state(session);
            self.push_shards(v1::OwnedShards { whole: true, session, ..Default::default() });
        }
    }

    fn push_shards(&mut self, owned: v1::OwnedShards) {
        self.may_own_shards = !(owned.whole && owned.shards.is_empty());
        self.push(v1::join_stream_response::Kind::OwnedShards(owned));
    }

    /// Reports a change of the membership's state. Leadership is reported after the event that elected the member
    /// (S31), and its loss at once.
    fn report_state(&mut self) {
        self.states.mark_unchanged();
        let now = self.membership.promise();
        let at = self.at.unwrap_or(now.elected_at);
        let next = reportable_state(self.reported.as_ref(), now, at);
        if self.reported.as_ref() != Some(&next) {
            self.push_state(next);
        }
    }

    fn push_state(&mut self, next: SelfState) {
        if self.reported.as_ref().is_none_or(|reported| reported.session != next.session) {
            self.push(v1::join_stream_response::Kind::Session(convert::session_state(next.session)));
        }
        let now_ms = self.backend.env.clock.monotonic_ms();
        self.push(v1::join_stream_response::Kind::Self_(convert::self_state(&next, now_ms)));
        self.reported = Some(next);
    }

    fn handle_end(&mut self) {
        let end = *self.ended.borrow_and_update();
        match end {
            Some(MembershipEnd::Left | MembershipEnd::Gone) if self.at.is_some() => {
                self.report_state();
                let until = Instant::now() + Duration::from_millis(LAST_EVENT_MS_MAX);
                self.until.get_or_insert_with(|| Box::pin(tokio::time::sleep_until(until)));
            }
            Some(_) => {
                self.report_state();
                self.finish(None);
            }
            None => {}
        }
    }

    fn push(&mut self, kind: v1::join_stream_response::Kind) {
        self.queue.push_back(v1::JoinStreamResponse { kind: Some(kind) });
    }
}

/// Returns how an event or a resync ends a membership, if it does.
fn membership_end(kind: &v1::group_event::Kind, own: MemberId) -> Option<MembershipEnd> {
    use v1::group_event::Kind;
    match kind {
        Kind::Left(left) if left.member == own.0 => {
            let of_session = [LeaveReason::SessionExpired, LeaveReason::SessionClosed];
            let lost = of_session.iter().any(|reason| convert::leave_reason(reason) == left.reason);
            Some(if lost { MembershipEnd::Lost } else { MembershipEnd::Gone })
        }
        Kind::Resync(group) if group.members.iter().all(|member| member.id != own.0) => Some(MembershipEnd::Gone),
        Kind::Deleted(_) => Some(MembershipEnd::Gone),
        _ => None,
    }
}

/// Returns the state to report after a membership has ended, unless the reader already knows that it does not lead and
/// whether its session is lost.
fn final_state(reported: Option<&SelfState>, lost: bool) -> Option<SelfState> {
    let reported = reported?;
    Some(reported.ended(lost)).filter(|last| reported.leads || reported.session != last.session)
}

/// Returns the state to report to a reader that has seen every event up to `at`.
fn reportable_state(reported: Option<&SelfState>, now: SelfState, at: EventId) -> SelfState {
    if !now.leads || now.elected_at <= at {
        return now;
    }
    let term = reported.map_or(coterie_core::Term(0), |reported| reported.term);
    SelfState { leads: false, valid_until_ms: 0, releasing: false, term, elected_at: EventId::default(), ..now }
}

/// Returns the response to a join.
pub fn joined(backend: &Backend, membership: &MembershipGuard, view: &GroupView) -> v1::JoinResponse {
    let own = view.members.iter().find(|member| member.id == membership.id());
    let partition_group = membership.partition().group.as_str();
    let ttl_ms = match membership.ttl_ms() {
        0 => backend.session_timeout_ms,
        ttl_ms => ttl_ms,
    };
    v1::JoinResponse {
        member: own.map(|member| convert::member(member, view.leader)),
        group: Some(convert::group(view, partition_group)),
        ttl_ms,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use coterie_core::command::{Event, GroupConfig};
    use coterie_core::{Revision, Term};
    use coterie_replication::EncodedEvent;

    use super::*;

    fn id(revision: u64, ordinal: u32) -> EventId {
        EventId { revision: Revision(revision), ordinal }
    }

    fn event(at: EventId, kind: GroupEvent) -> WatchUpdate<GroupView> {
        WatchUpdate::Event(Arc::new(EncodedEvent::new(Event {
            id: at,
            primitive: (&GroupName::from("g")).into(),
            kind: EventKind::Group(kind),
        })))
    }

    fn view(revision: u64) -> GroupView {
        GroupView {
            name: "g".into(),
            term: Term(1),
            leader: None,
            releasing: false,
            members: Vec::new(),
            config: GroupConfig::default(),
            config_revision: Revision(1),
            revision: Revision(revision),
            last_event: id(revision, 0),
            suspensions: [].into(),
            omits_members: false,
        }
    }

    fn state(leads: bool, elected_at: EventId) -> SelfState {
        SelfState {
            member: MemberId(4),
            leads,
            term: Term(2),
            valid_until_ms: if leads { 50 } else { 0 },
            session: SessionState::Live,
            releasing: false,
            elected_at,
            suspension: None,
        }
    }

    #[test]
    fn s34_events_that_were_seen_are_not_sent_again() {
        let order = EventOrder::after(Some(id(5, 2)), None);
        assert_eq!(order.admit(&event(id(5, 2), GroupEvent::Deleted)), OrderVerdict::Skip);
        assert_eq!(order.admit(&event(id(4, 9), GroupEvent::Deleted)), OrderVerdict::Skip);
        assert_eq!(order.admit(&event(id(5, 3), GroupEvent::Deleted)), OrderVerdict::Send);
        assert_eq!(order.admit(&event(id(6, 0), GroupEvent::Deleted)), OrderVerdict::Send);
    }

    #[test]
    fn d17_a_resync_is_sent_only_if_it_shows_something_new() {
        let order = EventOrder::after(Some(id(5, u32::MAX)), None);
        assert_eq!(order.admit(&WatchUpdate::Resync(Some(view(6)))), OrderVerdict::Send);
        assert_eq!(order.admit(&WatchUpdate::Resync(Some(view(5)))), OrderVerdict::Skip);
        assert_eq!(order.admit(&WatchUpdate::Resync(Some(view(4)))), OrderVerdict::Verify);
        assert_eq!(order.admit(&WatchUpdate::Resync(None)), OrderVerdict::Verify);
        assert_eq!(EventOrder::default().admit(&WatchUpdate::Snapshot(view(1))), OrderVerdict::Send);
        assert_eq!(EventOrder::default().admit(&WatchUpdate::Resync(Some(view(1)))), OrderVerdict::Send);
        assert_eq!(
            EventOrder::default().admit(&WatchUpdate::Resync(None)),
            OrderVerdict::Verify,
            "the replica may lag"
        );
    }

    #[test]
    fn s31_leadership_is_reported_after_the_election_event() {
        let early = reportable_state(None, state(true, id(9, 2)), id(9, 1));
        assert!(!early.leads && early.valid_until_ms == 0 && early.term == Term(0));
        let due = reportable_state(None, state(true, id(9, 2)), id(9, 2));
        assert!(due.leads && due.term == Term(2));
    }

    #[test]
    fn s38_the_final_state_of_a_leader_does_not_lead() {
        let leading = state(true, id(3, 0));
        let removed = final_state(Some(&leading), false).unwrap();
        assert!(!removed.leads && removed.valid_until_ms == 0 && removed.session == SessionState::Live);
        let lost = final_state(Some(&leading), true).unwrap();
        assert!(!lost.leads && lost.session == SessionState::Lost);
        assert_eq!(final_state(Some(&lost), true), None);
        let follower = state(false, EventId::default());
        assert_eq!(final_state(Some(&follower), false), None);
        assert_eq!(final_state(Some(&follower), true).unwrap().session, SessionState::Lost);
    }

    #[test]
    fn s11_a_membership_ends_with_its_own_leaving_or_its_group_and_says_why() {
        use v1::group_event::Kind;
        let left = |member, reason: &str| {
            Kind::Left(v1::MemberLeft { member, reason: reason.to_owned(), note: String::new() })
        };
        assert_eq!(membership_end(&left(4, "session_expired"), MemberId(4)), Some(MembershipEnd::Lost));
        assert_eq!(membership_end(&left(4, "session_closed"), MemberId(4)), Some(MembershipEnd::Lost));
        assert_eq!(membership_end(&left(4, "left"), MemberId(4)), Some(MembershipEnd::Gone));
        assert_eq!(membership_end(&left(5, "session_expired"), MemberId(4)), None);
        assert_eq!(membership_end(&Kind::Deleted(v1::Deleted {}), MemberId(4)), Some(MembershipEnd::Gone));
        assert_eq!(membership_end(&Kind::Resync(v1::Group::default()), MemberId(4)), Some(MembershipEnd::Gone));
        assert_eq!(membership_end(&Kind::Term(3), MemberId(4)), None);
    }

    #[test]
    fn s38_the_loss_of_leadership_is_reported_at_once() {
        let gone = reportable_state(Some(&state(true, id(3, 0))), state(false, id(9, 2)), id(3, 0));
        assert!(!gone.leads);
    }
}
