//! The shards of a group as API messages: a read of their owners, the feed of their changes, and one member's own.

use std::sync::Arc;

use coterie_core::command::{
    Event, EventKind, GroupEvent, MemberView, Query, QueryResult, ShardEvent, ShardFailure, ShardSelection, ShardView,
    ShardsView,
};
use coterie_core::{ErrorCode, EventId, Rejection, Revision};
use coterie_proto::v1;
use coterie_proto::v1::shards_event::Kind;
use coterie_replication::ReadKind;
use futures_util::stream::{self, BoxStream, StreamExt as _};

use super::backend::Backend;
use super::convert;
use crate::applications::presence::{OwnedShard, OwnedShards};
use crate::base::deadline::Deadline;
use crate::base::rejections::unexpected_reply;
use crate::base::retry::{Backoff, is_transient};
use crate::base::session_state::SessionState;
use crate::routing::location::GroupAddress;
use crate::routing::router::Router;
use crate::routing::watch::{Watch, WatchUpdate};

/// The changes of a group's owners.
pub(super) struct ShardFeed {
    backend: Arc<Backend>,
    address: GroupAddress,
    watch: Watch,
    reader: ReaderPosition,
    /// Whether the watched replica has not heard from its leader for too long.
    is_suspended: bool,
    /// Whether the watched replica has sent no view, so that the feed must read one.
    owes_view: bool,
    /// Whether the watcher was told that it is suspended because that read fails.
    is_view_late: bool,
}

impl ShardFeed {
    /// Returns the whole list `first`, and then the changes of a watch that starts after it.
    pub(super) fn start(
        backend: Arc<Backend>,
        address: GroupAddress,
        first: v1::Shards,
        watch: Watch,
    ) -> BoxStream<'static, Kind> {
        let mut reader = ReaderPosition::default();
        let first = reader.whole(first);

        let feed = Self { backend, address, watch, reader, is_suspended: false, owes_view: false, is_view_late: false };
        let changes = stream::unfold(Some(feed), |feed| async move {
            let mut feed = feed?;
            let kind = feed.next().await?;
            let continues = !matches!(kind, Kind::Deleted(_));
            Some((kind, continues.then_some(feed)))
        });
        stream::iter(first).chain(changes).boxed()
    }

    /// Returns the next message, or `None` once the watch is refused. A watcher that opens it again learns why.
    async fn next(&mut self) -> Option<Kind> {
        loop {
            let message = if self.owes_view {
                Box::pin(self.read_view()).await.ok()?
            } else if std::mem::take(&mut self.is_view_late) && !self.is_suspended {
                Some(connection(SessionState::Live))
            } else {
                let update = self.watch.next().await?.shards()?;
                self.handle(update)
            };
            if message.is_some() {
                return message;
            }
        }
    }

    fn handle(&mut self, update: WatchUpdate<ShardsView>) -> Option<Kind> {
        match update {
            WatchUpdate::Event(event) => self.reader.event(&event),
            WatchUpdate::Snapshot(view) | WatchUpdate::Resync(Some(view)) => self.reader.whole(whole(&view)),
            WatchUpdate::Resync(None) => {
                self.owes_view = true;
                None
            }
            WatchUpdate::Connection(state) => {
                self.is_suspended = state != SessionState::Live;
                Some(connection(state))
            }
            WatchUpdate::NewLineage(_) => {
                self.reader.at = None;
                None
            }
        }
    }

    /// Asks the partition's leader for the view. It may be large, or the watched replica may lag and not know the group.
    async fn read_view(&mut self) -> Result<Option<Kind>, Rejection> {
        let Backend { env, router, stopping, .. } = &*self.backend;
        let mut backoff = Backoff::default();
        loop {
            let deadline = Deadline::for_request(env);
            match read(router, &self.address, ShardSelection::All, ReadKind::Linearizable, deadline).await {
                Ok(shards) => {
                    self.owes_view = false;
                    return Ok(self.reader.whole(shards));
                }
                Err(rejection) if rejection.code == ErrorCode::GroupUnknown => {
                    return Ok(Some(Kind::Deleted(v1::Deleted {})));
                }
                Err(rejection) if !is_transient(rejection.code) || stopping.is_cancelled() => return Err(rejection),
                Err(_) if !self.is_view_late && !self.is_suspended => {
                    self.is_view_late = true;
                    return Ok(Some(connection(SessionState::Suspended)));
                }
                Err(_) => backoff.wait(stopping).await,
            }
        }
    }
}

fn connection(state: SessionState) -> Kind {
    Kind::Connection(v1::Connection { state: convert::session_state(state) })
}

/// What a watcher has been sent. Keeps the views and the repeated events of a lagging replica from it.
#[derive(Default)]
struct ReaderPosition {
    at: Option<EventId>,
    count: u32,
}

impl ReaderPosition {
    fn whole(&mut self, shards: v1::Shards) -> Option<Kind> {
        self.advance(position_of(&shards))?;
        self.count = shards.count;
        Some(Kind::Shards(v1::Shards { failures: Vec::new(), ..shards }))
    }

    fn event(&mut self, event: &Event) -> Option<Kind> {
        self.advance(event.id)?;
        let mut shards = match &event.kind {
            EventKind::Shards(changed) => changes(changed, event.id.revision),
            EventKind::Group(GroupEvent::Deleted) => return Some(Kind::Deleted(v1::Deleted {})),
            _ => return None,
        };

        // The command that creates the shards lists them all.
        shards.whole = std::mem::replace(&mut self.count, shards.count) == 0;
        Some(Kind::Shards(shards))
    }

    /// Moves to a position. Returns `None` if the watcher has already seen it.
    fn advance(&mut self, position: EventId) -> Option<()> {
        (Some(position) > self.at).then(|| self.at = Some(position))
    }
}

/// Reads the owners of the selected shards.
pub(super) async fn read(
    router: &Router,
    (partition, group): &GroupAddress,
    selection: ShardSelection,
    kind: ReadKind,
    deadline: Deadline,
) -> Result<v1::Shards, Rejection> {
    let is_whole = selection == ShardSelection::All;
    let read = router.read(partition, Query::Shards { group: group.clone(), selection }, kind, deadline).await?;
    let QueryResult::Shards(view) = read.answer else { return Err(unexpected_reply("reading shards")) };
    let failures = view.failures.iter().map(shard_failure).collect();
    Ok(v1::Shards { failures, whole: is_whole, stale_ms: read.stale_ms, ..whole(&view) })
}

/// Returns the position after all events that a whole list includes.
pub(super) fn position_of(shards: &v1::Shards) -> EventId {
    EventId { revision: Revision(shards.revision), ordinal: u32::MAX }
}

fn whole(ShardsView { count, rebalance_delay_ms, shards, members, revision, failures: _ }: &ShardsView) -> v1::Shards {
    v1::Shards {
        count: *count,
        rebalance_delay_ms: *rebalance_delay_ms,
        whole: true,
        owners: shards.iter().map(shard_owner).collect(),
        members: members.iter().map(owning_member).collect(),
        revision: revision.0,
        stale_ms: 0,
        failures: Vec::new(),
    }
}

fn changes(ShardEvent { count, rebalance_delay_ms, changes, members }: &ShardEvent, revision: Revision) -> v1::Shards {
    v1::Shards {
        count: *count,
        rebalance_delay_ms: *rebalance_delay_ms,
        whole: false,
        owners: changes.iter().map(|change| shard_owner(&change.shard)).collect(),
        members: members.iter().map(owning_member).collect(),
        revision: revision.0,
        stale_ms: 0,
        failures: Vec::new(),
    }
}

fn shard_owner(&ShardView { shard, owner, token, release }: &ShardView) -> v1::ShardOwner {
    let (member, token) = owner.map_or((0, 0), |owner| (owner.0, token.0));
    v1::ShardOwner { shard, member, token, releasing: release.is_some() }
}

fn shard_failure(failure: &ShardFailure) -> v1::ShardFailure {
    let ShardFailure { shard, member, sidecar, error, count, failed_ms } = failure.clone();
    v1::ShardFailure { shard, member: member.0, sidecar: sidecar.0, error, count, failed_ms }
}

fn owning_member(member: &MemberView) -> v1::OwningMember {
    let metadata = (*member.metadata).clone().into_iter().collect();
    v1::OwningMember { id: member.id.0, sidecar: member.sidecar.0.clone(), metadata }
}

/// Converts the promise of one member's shards.
pub(super) fn owned_shards(owned: OwnedShards) -> v1::OwnedShards {
    let OwnedShards { cursor, is_whole, shards, lost, valid_ms, session, starts } = owned;
    let shards = shards.into_iter().map(|OwnedShard { shard, token, release_ms }| v1::OwnedShard {
        shard,
        token: token.0,
        releasing: release_ms.is_some(),
        release_ms: release_ms.unwrap_or(0),
    });

    let session = convert::session_state(session);
    v1::OwnedShards { cursor, whole: is_whole, shards: shards.collect(), lost, valid_ms, session, starts }
}

#[cfg(test)]
mod tests {
    use coterie_core::GroupName;

    use super::*;

    #[test]
    fn s176_a_lagging_replica_does_not_take_a_watcher_back() {
        let view = |revision| v1::Shards { count: 4, whole: true, revision, ..Default::default() };
        let deletion = |revision| Event {
            id: EventId { revision: Revision(revision), ordinal: 0 },
            primitive: (&GroupName::from("g")).into(),
            kind: EventKind::Group(GroupEvent::Deleted),
        };
        let mut reader = ReaderPosition::default();

        assert_eq!(reader.whole(view(9)), Some(Kind::Shards(view(9))));
        assert_eq!(reader.whole(view(5)), None);
        assert_eq!(reader.event(&deletion(6)), None, "an earlier group of this name");
        assert_eq!(reader.event(&deletion(10)), Some(Kind::Deleted(v1::Deleted {})));
    }
}
