//! Reads and watches the owners of a group's shards.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use coterie_proto::v1;
use coterie_proto::v1::operation::Request;
use coterie_proto::v1::result::Response;
use coterie_proto::v1::shards_event::Kind;
use serde::Serialize;
use tokio_util::task::AbortOnDropHandle;
use tonic::Streaming;

use crate::error::{CallKind, Error};
use crate::group::Group;
use crate::resume::{self, EventReceiver, EventRole, WatchSource};
use crate::types::{MemberId, Revision, SessionState, Token};

/// The owners of a group's shards, or their changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Shards {
    /// The group's number of shards; 0 until a member has taken shards.
    pub count: u32,
    /// How long a new member waits before shards are taken from living owners for it.
    pub rebalance_delay: Duration,
    /// Whether `owners` lists every shard, and so replaces a watcher's state.
    pub whole: bool,
    /// The shards, ordered by index.
    pub owners: Vec<ShardOwner>,
    /// The revision of the change or the read.
    pub revision: Revision,
    /// In a read, the shards that their owners have given up lately, ordered by index.
    pub failures: Vec<ShardFailure>,
}

/// The last time that an owner gave up a shard, because its work kept failing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct ShardFailure {
    /// The shard's index, from 0.
    pub shard: u32,
    /// That owner.
    pub member: MemberId,
    /// The name of its sidecar.
    pub sidecar: String,
    /// The last error of its work.
    pub error: String,
    /// How often in a row the shard was given up.
    pub count: u32,
    /// When it was last given up.
    pub failed: SystemTime,
}

impl From<v1::ShardFailure> for ShardFailure {
    fn from(v1::ShardFailure { shard, member, sidecar, error, count, failed_ms }: v1::ShardFailure) -> Self {
        let failed = SystemTime::UNIX_EPOCH + Duration::from_millis(failed_ms);
        Self { shard, member: MemberId(member), sidecar, error, count, failed }
    }
}

/// Who owns a shard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct ShardOwner {
    /// The shard's index, from 0.
    pub shard: u32,
    /// The owner, if the shard has one.
    pub member: Option<Arc<OwningMember>>,
    /// The owner's fencing token; 0 without an owner.
    pub token: Token,
    /// Whether the owner was asked to release the shard.
    pub releasing: bool,
}

/// A member that owns shards.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct OwningMember {
    /// The member's ID.
    pub id: MemberId,
    /// The name of the member's sidecar.
    pub sidecar: String,
    /// The member's metadata, such as its address.
    pub metadata: BTreeMap<String, String>,
}

impl From<v1::Shards> for Shards {
    fn from(shards: v1::Shards) -> Self {
        let member = |v1::OwningMember { id, sidecar, metadata }| {
            (id, Arc::new(OwningMember { id: MemberId(id), sidecar, metadata: metadata.into_iter().collect() }))
        };
        let members: BTreeMap<_, _> = shards.members.into_iter().map(member).collect();
        let owner = |v1::ShardOwner { shard, member, token, releasing }| ShardOwner {
            shard,
            member: members.get(&member).cloned(),
            token: Token(token),
            releasing,
        };

        Self {
            count: shards.count,
            rebalance_delay: Duration::from_millis(shards.rebalance_delay_ms),
            whole: shards.whole,
            owners: shards.owners.into_iter().map(owner).collect(),
            revision: Revision(shards.revision),
            failures: shards.failures.into_iter().map(Into::into).collect(),
        }
    }
}

impl Group {
    /// Reads the owners of all shards. The read is linearizable.
    pub async fn shards(&self) -> Result<Shards, Error> {
        self.read_shards(None).await
    }

    /// Reads the owner of a key's shard. The read is linearizable.
    ///
    /// # Errors
    /// `invalid_argument` if no member has taken shards yet, because the key's shard depends on their number.
    pub async fn owner(&self, key: &str) -> Result<ShardOwner, Error> {
        self.read_shards(Some(key.to_owned())).await?.owners.pop().ok_or_else(|| {
            Error::invalid("group", format_args!("`{}` has no shards; start a member that takes them", self.name()))
        })
    }

    /// Watches the owners of all shards. Must be called within a Tokio runtime.
    pub fn watch_shards(&self) -> ShardsWatch {
        let (events, _driver) = resume::start(self.client().clone(), ShardsSource(self.clone()), String::new());
        ShardsWatch { events, _driver }
    }

    async fn read_shards(&self, key: Option<String>) -> Result<Shards, Error> {
        let (group, partition_group) = self.address();
        let request = v1::GetShardsRequest { group, partition_group, key, ..Default::default() };
        match self.client().operations().read(Request::GetShards(request)).await? {
            Response::GetShards(shards) => Ok((*shards).into()),
            _ => Err(Error::Protocol { missing: "shards" }),
        }
    }
}

/// An event of a [`ShardsWatch`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub enum ShardsEvent {
    /// All owners at first and after a reconnect, and otherwise those that have changed. See [`Shards::whole`].
    Owners(Shards),
    /// Whether the watch is up to date.
    Connection(SessionState),
    /// The group was deleted, and the watch ends.
    Deleted,
}

/// A watch of the owners, returned by [`Group::watch_shards`]. It reconnects automatically.
#[derive(Debug)]
pub struct ShardsWatch {
    events: EventReceiver<ShardsEvent>,
    _driver: AbortOnDropHandle<()>,
}

impl ShardsWatch {
    /// Returns the next event, or `None` once the watch has ended. Cancel safe.
    ///
    /// # Errors
    /// Permanent errors, such as `group_unknown`. They end the watch.
    pub async fn next(&mut self) -> Option<Result<ShardsEvent, Error>> {
        self.events.recv().await
    }
}

struct ShardsSource(Group);

impl WatchSource for ShardsSource {
    type Wire = v1::ShardsEvent;
    type Event = ShardsEvent;

    async fn open(&self, _after: String) -> Result<Streaming<v1::ShardsEvent>, Error> {
        let (client, (group, partition_group)) = (self.0.client(), self.0.address());
        let message = v1::WatchShardsRequest { group, partition_group, member: 0 };
        client.response(client.groups_api().watch_shards(message), CallKind::Read).await
    }

    fn decode(&mut self, event: v1::ShardsEvent) -> Result<Option<ShardsEvent>, Error> {
        Ok(match event.kind {
            Some(Kind::Shards(shards)) => Some(ShardsEvent::Owners(shards.into())),
            Some(Kind::Connection(connection)) => Some(ShardsEvent::Connection(connection.state().into())),
            Some(Kind::Deleted(_)) => Some(ShardsEvent::Deleted),
            Some(Kind::OwnedShards(_)) | None => None,
        })
    }

    fn role(event: &ShardsEvent) -> EventRole<'_> {
        match event {
            // Every watch starts whole, so there is no position to resume from.
            ShardsEvent::Owners(_) => EventRole::Change(""),
            ShardsEvent::Connection(state) => EventRole::Connection(*state),
            ShardsEvent::Deleted => EventRole::End,
        }
    }

    fn connection(state: SessionState) -> ShardsEvent {
        ShardsEvent::Connection(state)
    }
}
