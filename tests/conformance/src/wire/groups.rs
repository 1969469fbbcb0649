//! The API of groups, as part of the trait [`Wire`].

use std::collections::BTreeMap;
use std::time::Duration;

use coterie_proto::v1;
use uuid::Uuid;

use super::messages::Messaging;
use super::primitives::Primitives;
use super::queues::Queues;
use super::response::{CallResult, Events};
use super::shards::{ShardParams, Sharding};

/// An event that follows `joined` on a join stream.
pub type JoinEvent = v1::join_stream_response::Kind;

/// The parameters of a join.
#[derive(Clone, Debug, Default)]
pub struct JoinParams {
    /// The member's metadata.
    pub metadata: BTreeMap<String, String>,
    /// The member's zone, or empty for the sidecar's zone.
    pub zone: String,
    /// The time to live of a lease, or 0 for the default.
    pub ttl_ms: u64,
    /// How the member takes shards, if it does.
    pub shards: Option<ShardParams>,
    /// For how long the member may be silent as the leader, if it confirms.
    pub confirm_timeout_ms: Option<u64>,
    /// Whether the member stays in a drain.
    pub outlasts_drain: bool,
}

impl JoinParams {
    /// Sets the metadata entry `name`.
    pub fn named(name: &str) -> Self {
        Self { metadata: BTreeMap::from([("name".to_owned(), name.to_owned())]), ..Self::default() }
    }

    /// Takes shards with the join.
    pub fn taking(shards: ShardParams) -> Self {
        Self { shards: Some(shards), ..Self::default() }
    }

    /// Sets the time to live of the lease.
    pub fn lease(ttl_ms: u64) -> Self {
        Self { ttl_ms, ..Self::default() }
    }
}

/// A membership that lasts as long as its stream.
#[derive(Debug)]
pub struct StreamMembership {
    /// The first event of the stream.
    pub joined: v1::JoinResponse,
    /// The following events. Dropping this closes the stream.
    pub events: Events<JoinEvent>,
}

impl StreamMembership {
    /// Returns the member ID.
    pub fn id(&self) -> u64 {
        self.joined.member.as_ref().expect("`joined` names the member").id
    }

    /// Waits until the stream reports that this member leads. Returns the term.
    pub async fn leads(&mut self) -> u64 {
        let id = self.id();
        self.events
            .find("the member leads", |event| match event {
                JoinEvent::Self_(state) if state.member == id && state.leads && !state.releasing => Some(state.term),
                _ => None,
            })
            .await
    }
}

/// The conditions of a write. 0 means no condition.
#[derive(Clone, Copy, Debug, Default)]
pub struct Conditions {
    /// The expected revision of the configuration.
    pub config_revision: u64,
    /// The expected term.
    pub term: u64,
}

/// A client of the whole application API over one protocol. Cheap to clone.
#[allow(async_fn_in_trait)]
pub trait Wire: Primitives + Queues + Messaging + Sharding + Clone + 'static {
    /// Creates a client of the sidecar at `http://127.0.0.1:port`. The sidecar assigns client and request IDs.
    fn connect(endpoint: &str) -> Self;
    /// Returns a copy that sends this client ID and request ID (D11).
    fn with_request_id(&self, client: Uuid, request: Uuid) -> Self;
    /// Returns a copy whose calls have this deadline.
    fn with_deadline(&self, deadline: Duration) -> Self;
    /// Returns a client that sends this trace context.
    fn with_traceparent(&self, traceparent: &str) -> Self;
    /// Returns a copy that addresses another partition group (D15).
    fn in_partition_group(&self, name: &str) -> Self;

    /// Creates a group.
    async fn create(&self, group: &str, config: Option<v1::GroupConfig>) -> CallResult<v1::Group>;
    /// Reads a group linearizably.
    async fn get(&self, group: &str) -> CallResult<v1::Group> {
        self.read(group, v1::Consistency::Linearizable).await
    }
    /// Reads a group with this consistency.
    async fn read(&self, group: &str, consistency: v1::Consistency) -> CallResult<v1::Group>;
    /// Lists the groups.
    async fn list(&self) -> CallResult<Vec<v1::Group>>;
    /// Changes a group's configuration.
    async fn configure(&self, group: &str, config: v1::GroupConfig, conditions: Conditions) -> CallResult<v1::Group>;
    /// Deletes a group.
    async fn delete(&self, group: &str) -> CallResult<()>;
    /// Joins with a lease.
    async fn join(&self, group: &str, params: JoinParams) -> CallResult<v1::JoinResponse>;
    /// Joins for as long as the stream stays open.
    async fn join_stream(&self, group: &str, params: JoinParams) -> CallResult<StreamMembership>;
    /// Renews a member's lease.
    async fn renew(&self, group: &str, member: u64) -> CallResult<v1::RenewResponse>;
    /// Removes a member.
    async fn leave(&self, group: &str, member: u64) -> CallResult<()>;
    /// Replaces a member's metadata.
    async fn set_metadata(
        &self,
        group: &str,
        member: u64,
        metadata: BTreeMap<String, String>,
        if_term: u64,
    ) -> CallResult<v1::Member>;
    /// Requests that the leader step down.
    async fn step_down(&self, group: &str, if_term: u64) -> CallResult<v1::Group>;
    /// Makes a member the next leader.
    async fn promote(&self, group: &str, member: u64, reason: &str) -> CallResult<v1::Group>;
    /// Evicts a member.
    async fn evict(&self, group: &str, member: u64, reason: &str) -> CallResult<v1::Group>;
    /// Sets whether a member may be elected.
    async fn set_candidate(&self, group: &str, member: u64, candidate: bool) -> CallResult<v1::Member>;
    /// Releases the leadership of a term.
    async fn release(&self, group: &str, term: u64) -> CallResult<v1::Group>;
    /// Watches a group, after an event ID or, if that is empty, from a snapshot.
    async fn watch(&self, group: &str, after: &str) -> CallResult<Events<v1::GroupEvent>>;
    /// Reads the state of the members that joined through this sidecar.
    async fn get_self(&self, group: &str) -> CallResult<v1::SelfResponse>;
    /// Confirms that a member lives, with the term of its unfinished work or 0.
    async fn confirm(&self, group: &str, member: u64, unfinished_term: u64) -> CallResult<v1::SelfState>;
    /// Reads the sidecar's status.
    async fn status(&self) -> CallResult<v1::StatusResponse>;
}

/// The payload of a group event.
pub type Change = v1::group_event::Kind;

impl Events<v1::GroupEvent> {
    /// Waits for the first change for which `wanted` returns a value.
    pub async fn change<R>(&mut self, what: &str, mut wanted: impl FnMut(&Change) -> Option<R>) -> R {
        self.find(what, |event| event.kind.as_ref().and_then(&mut wanted)).await
    }

    /// Waits for an election in a term above `above`. Returns the term and the leader.
    pub async fn elected(&mut self, above: u64) -> (u64, u64) {
        self.change("a leader is elected", |change| match change {
            Change::Elected(elected) if elected.term > above => Some((elected.term, elected.leader)),
            _ => None,
        })
        .await
    }

    /// Waits until a member leaves. Returns the reason.
    pub async fn left(&mut self, id: u64) -> String {
        self.change("the member leaves", |change| match change {
            Change::Left(left) if left.member == id => Some(left.reason.clone()),
            _ => None,
        })
        .await
    }

    /// Waits until a newly opened watch shows that a member is not in the group.
    pub async fn left_or_absent(mut self, id: u64) {
        self.change("the member is absent", |change| match change {
            Change::Snapshot(group) => (!ids(group).contains(&id)).then_some(()),
            Change::Left(left) => (left.member == id).then_some(()),
            _ => None,
        })
        .await;
    }

    /// Waits for the next join. Returns the new member.
    pub async fn joined(&mut self) -> v1::Member {
        self.change("a member joins", |change| match change {
            Change::Joined(member) => Some(member.clone()),
            _ => None,
        })
        .await
    }

    /// Returns the first event, which must be a snapshot.
    ///
    /// # Panics
    /// If the first event is of another kind.
    pub async fn snapshot(&mut self) -> v1::Group {
        match self.next().await.and_then(|event| event.kind) {
            Some(Change::Snapshot(group)) => group,
            other => panic!("a watch must start with a snapshot, not with {other:?}"),
        }
    }
}

/// Returns the IDs of a group's members, in order.
pub fn ids(group: &v1::Group) -> Vec<u64> {
    group.members.iter().map(|member| member.id).collect()
}
