//! Watches a group across broken connections, and filters its events for listeners.

use std::collections::{BTreeSet, VecDeque};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use coterie_proto::v1;
use futures_util::{Stream, StreamExt};
use serde::Serialize;
use tokio_util::task::AbortOnDropHandle;
use tonic::Streaming;

use crate::error::{CallKind, Error};
use crate::group::Group;
use crate::group::add_page;
use crate::resume::{self, EventReceiver, EventRole, WatchSource};
use crate::types::{Event, EventKind, GroupInfo, LeaveReason, MemberId, MemberInfo, SessionState, Term};

/// An ordered [`Stream`] of a group's events, returned by [`Group::watch`].
///
/// While the sidecar is unreachable, the watch reports [`EventKind::Connection`] with [`SessionState::Suspended`], and
/// then resumes after the last delivered event. It ends after [`EventKind::Deleted`] or a permanent error.
#[derive(Debug)]
pub struct Watch {
    events: EventReceiver<Event>,
    _task: AbortOnDropHandle<()>,
}

impl Group {
    /// Watches the group: first its current state, then every change in order. The watch resumes automatically after a
    /// broken connection. Must be called within a Tokio runtime.
    pub fn watch(&self) -> Watch {
        self.watch_after("")
    }

    /// Watches the changes after the event with this [`Event::id`]. If that event is too old, the watch starts with
    /// [`EventKind::Resync`].
    pub fn watch_after(&self, id: impl Into<String>) -> Watch {
        self.watch_part(GroupPart::Whole, id.into())
    }

    pub(crate) fn watch_part(&self, part: GroupPart, after: String) -> Watch {
        let (events, task) =
            resume::start(self.client().clone(), GroupSource { group: self.clone(), part, members: Vec::new() }, after);
        Watch { events, _task: task }
    }

    /// Listens for members that join after this call.
    pub fn on_join(&self) -> Listener<MemberInfo> {
        Listener::new(self.watch(), report_joins)
    }

    /// Listens for members that leave or fail after this call.
    pub fn on_leave(&self) -> Listener<Left> {
        Listener::new(self.watch(), report_leaves)
    }

    /// Listens for new terms, starting with the current one. Terms arrive in increasing order.
    pub fn on_term(&self) -> Listener<Term> {
        Listener::new(self.watch_part(GroupPart::Election, String::new()), report_terms)
    }

    /// Listens for elected leaders in the order of their terms, starting with the current leader.
    pub fn on_election(&self) -> Listener<Elected> {
        Listener::new(self.watch_part(GroupPart::Election, String::new()), report_elections)
    }
}

impl Watch {
    /// Returns the next event, or `None` when the watch has ended. Cancel safe.
    pub async fn next(&mut self) -> Option<Result<Event, Error>> {
        self.events.recv().await
    }
}

impl Stream for Watch {
    type Item = Result<Event, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.events.poll_recv(context)
    }
}

/// What a watch follows.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum GroupPart {
    Whole,
    Election,
    Membership(MemberId),
}

/// Opens the watch of a group.
pub(crate) async fn open(group: &Group, after: String, part: GroupPart) -> Result<Streaming<v1::GroupEvent>, Error> {
    let client = group.client();
    let (group, partition_group) = group.address();
    let member = if let GroupPart::Membership(member) = part { member.0 } else { 0 };
    let message =
        v1::WatchRequest { group, partition_group, after, member, brief: part == GroupPart::Election, paged: true };
    client.response(client.groups_api().watch(message), CallKind::Read).await
}

/// The source of a group's events.
struct GroupSource {
    group: Group,
    part: GroupPart,
    /// The members of a view whose last page is still to come.
    members: Vec<v1::Member>,
}

impl WatchSource for GroupSource {
    type Wire = v1::GroupEvent;
    type Event = Event;

    async fn open(&self, after: String) -> Result<Streaming<v1::GroupEvent>, Error> {
        open(&self.group, after, self.part).await
    }

    fn decode(&mut self, mut event: v1::GroupEvent) -> Result<Option<Event>, Error> {
        if let Some(v1::group_event::Kind::Snapshot(view) | v1::group_event::Kind::Resync(view)) = &mut event.kind {
            *view = add_page(std::mem::take(&mut self.members), std::mem::take(view));
            if !view.next_page.is_empty() {
                self.members = std::mem::take(&mut view.members);
                return Ok(None);
            }
        }
        event.try_into().map(Some)
    }

    fn role(event: &Event) -> EventRole<'_> {
        match event.kind {
            EventKind::Connection(state) => EventRole::Connection(state),
            EventKind::Deleted => EventRole::End,
            _ => EventRole::Change(&event.id),
        }
    }

    fn connection(state: SessionState) -> Event {
        Event { id: String::new(), revision: 0, kind: EventKind::Connection(state) }
    }
}

/// A member's departure, from [`Group::on_leave`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Left {
    /// The member that left.
    pub member: MemberId,
    /// Why it left; `Other("resync")` if the watch missed the event.
    pub reason: LeaveReason,
}

/// An election result, from [`Group::on_election`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Elected {
    /// The leader's term.
    pub term: Term,
    /// The new leader.
    pub leader: MemberId,
}

/// A [`Stream`] of one kind of group event, returned by [`Group::on_join`], [`Group::on_leave`], [`Group::on_term`] and
/// [`Group::on_election`]. A group can have any number of listeners.
#[derive(Debug)]
pub struct Listener<T> {
    watch: Watch,
    reported: ReportedState,
    filter: fn(&mut ReportedState, EventKind, &mut VecDeque<T>),
    ready: VecDeque<T>,
}

/// What a listener has already reported, so that a resync yields only the differences.
#[derive(Debug, Default)]
struct ReportedState {
    members: BTreeSet<MemberId>,
    term: Term,
    elected: Term,
}

impl ReportedState {
    /// Resets the state if `term` is lower than a reported one. Terms never decrease within a cluster, so the cluster
    /// was recreated.
    fn reset_if_recreated(&mut self, term: Term) {
        if term < self.term.max(self.elected) {
            *self = Self::default();
        }
    }
}

impl<T> Listener<T> {
    fn new(watch: Watch, filter: fn(&mut ReportedState, EventKind, &mut VecDeque<T>)) -> Self {
        Self { watch, reported: ReportedState::default(), filter, ready: VecDeque::new() }
    }

    /// Returns the next item, or `None` when the watch has ended. Cancel safe.
    pub async fn next(&mut self) -> Option<Result<T, Error>>
    where
        T: Unpin,
    {
        StreamExt::next(self).await
    }
}

impl<T: Unpin> Stream for Listener<T> {
    type Item = Result<T, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = &mut *self;
        loop {
            if let Some(item) = this.ready.pop_front() {
                return Poll::Ready(Some(Ok(item)));
            }
            let Some(event) = ready!(this.watch.events.poll_recv(context)?) else { return Poll::Ready(None) };
            (this.filter)(&mut this.reported, event.kind, &mut this.ready);
        }
    }
}

fn report_joins(reported: &mut ReportedState, kind: EventKind, ready: &mut VecDeque<MemberInfo>) {
    match kind {
        EventKind::Snapshot(info) => reported.members = ids(&info),
        EventKind::Resync(info) => {
            let current = ids(&info);
            ready.extend(info.members.into_iter().filter(|member| !reported.members.contains(&member.id)));
            reported.members = current;
        }
        EventKind::Joined(member) if reported.members.insert(member.id) => ready.push_back(member),
        EventKind::Left { member, .. } => {
            reported.members.remove(&member);
        }
        _ => {}
    }
}

fn report_leaves(reported: &mut ReportedState, kind: EventKind, ready: &mut VecDeque<Left>) {
    match kind {
        EventKind::Snapshot(info) => reported.members = ids(&info),
        EventKind::Resync(info) => {
            let current = ids(&info);
            let missed = || LeaveReason::Other("resync".to_owned());
            ready.extend(reported.members.difference(&current).map(|&member| Left { member, reason: missed() }));
            reported.members = current;
        }
        EventKind::Joined(member) => {
            reported.members.insert(member.id);
        }
        EventKind::Left { member, reason } => {
            reported.members.remove(&member);
            ready.push_back(Left { member, reason });
        }
        _ => {}
    }
}

fn report_terms(reported: &mut ReportedState, kind: EventKind, ready: &mut VecDeque<Term>) {
    let term = match kind {
        EventKind::Snapshot(info) | EventKind::Resync(info) => {
            reported.reset_if_recreated(info.term);
            info.term
        }
        EventKind::Term(term) => term,
        _ => return,
    };
    if term > reported.term {
        reported.term = term;
        ready.push_back(term);
    }
}

fn report_elections(reported: &mut ReportedState, kind: EventKind, ready: &mut VecDeque<Elected>) {
    let elected = match kind {
        EventKind::Snapshot(info) | EventKind::Resync(info) => {
            reported.reset_if_recreated(info.term);
            info.leader.map(|leader| Elected { term: info.term, leader })
        }
        EventKind::Elected { term, leader } => Some(Elected { term, leader }),
        _ => None,
    };
    if let Some(elected) = elected.filter(|elected| elected.term > reported.elected) {
        reported.elected = elected.term;
        ready.push_back(elected);
    }
}

fn ids(info: &GroupInfo) -> BTreeSet<MemberId> {
    info.members.iter().map(|member| member.id).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns what a listener reports for these events.
    async fn reported_items<T: Unpin>(
        kinds: &[EventKind],
        filter: fn(&mut ReportedState, EventKind, &mut VecDeque<T>),
    ) -> Vec<T> {
        let (sender, events) = tokio::sync::mpsc::channel(64);
        for kind in kinds {
            let event = Event { id: String::new(), revision: 0, kind: kind.clone() };
            sender.send(Ok(event)).await.expect("the listener has the other end");
        }
        drop(sender);
        let watch = Watch { events, _task: AbortOnDropHandle::new(tokio::spawn(async {})) };
        let mut listener = Listener::new(watch, filter);
        let mut reported_items = Vec::new();
        while let Some(Ok(next)) = listener.next().await {
            reported_items.push(next);
        }
        reported_items
    }

    #[tokio::test]
    async fn s34_d17_listeners_continue_when_a_recreated_cluster_restarts_its_terms() {
        let group = v1::Group { term: 1, leader: 4, config: Some(v1::GroupConfig::default()), ..Default::default() };
        let kind = Some(v1::group_event::Kind::Resync(group));
        let resync = Event::try_from(v1::GroupEvent { kind, ..Default::default() }).expect("a resync").kind;
        let elected = |term, leader| Elected { term: Term(term), leader: MemberId(leader) };
        let election = |term, leader| EventKind::Elected { term: Term(term), leader: MemberId(leader) };
        let kinds = [EventKind::Term(Term(9)), election(9, 7), resync, EventKind::Term(Term(2)), election(2, 5)];
        assert_eq!(reported_items(&kinds, report_elections).await, [elected(9, 7), elected(1, 4), elected(2, 5)]);
        assert_eq!(reported_items(&kinds, report_terms).await, [Term(9), Term(1), Term(2)]);
    }
}
