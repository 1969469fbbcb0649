//! The handle to a group, and its unary calls. Other modules add joining, watching, queues and messages to [`Group`].

use std::time::Duration;

use coterie_proto::v1;

use crate::connection::{Call, Client, GroupsApi};
use crate::error::Error;
use crate::handle::Handle;
use crate::request_id::RequestId;
use crate::types::{Consistency, GroupConfig, GroupInfo, MemberId, MemberInfo, Replication, Term};

/// A handle to a group: a set of members with at most one leader. The handle is cheap to clone and holds no membership.
///
/// ```no_run
/// # async fn example(client: coterie_client::Client) -> Result<(), coterie_client::Error> {
/// let group = client.group("workers");
/// group.create(None).await?;
/// let mut watch = group.watch();
/// while let Some(event) = watch.next().await {
///     println!("{:?}", event?.kind);
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Group {
    handle: Handle,
    pub(crate) confirm_timeout: Option<Duration>,
}

impl Group {
    pub(crate) fn new(client: Client, name: String) -> Self {
        Self { handle: Handle::new(client, name), confirm_timeout: None }
    }

    /// Returns a handle to the group of the same name in another partition group.
    #[must_use]
    pub fn in_partition_group(&self, partition_group: &str) -> Self {
        Self { handle: self.handle.in_partition_group(partition_group), ..*self }
    }

    /// Returns a handle whose writes carry this request ID. Use it to retry the one write that returned
    /// [`Error::Unknown`], so that the write is applied once. Do not use the handle for other writes.
    #[must_use]
    pub fn with_request(&self, request: RequestId) -> Self {
        Self { handle: self.handle.with_request(request), ..*self }
    }

    /// Returns a handle whose members and workers may be silent for this long, as in a debugger, before their work
    /// moves: 1 s to 1 h. It applies to [`Group::join`], [`Group::lead`], [`Group::own_shards`] and [`Group::worker`].
    ///
    /// By default, a leader may be silent for the session timeout of 5 s, and an owner of shards or a worker for 15 s.
    #[must_use]
    pub fn with_confirm_timeout(&self, timeout: impl Into<Option<Duration>>) -> Self {
        Self { confirm_timeout: timeout.into(), ..self.clone() }
    }

    /// Returns the group's name.
    pub fn name(&self) -> &str {
        &self.handle.name
    }

    /// Returns the client that created this handle.
    pub fn client(&self) -> &Client {
        &self.handle.client
    }

    /// Creates the group if it does not exist. With `None`, a new group gets the default configuration and an existing
    /// group keeps its own.
    ///
    /// # Errors
    /// `exists_differently` if the group exists with a configuration other than the given one.
    pub async fn create(&self, config: Option<GroupConfig>) -> Result<GroupInfo, Error> {
        self.create_replicated(config, Replication::default()).await
    }

    /// Creates the group like [`Group::create`], and overrides the replication settings of its partition group.
    ///
    /// # Errors
    /// `exists_differently` if the group exists with another configuration or other replication settings.
    pub async fn create_replicated(
        &self,
        config: Option<GroupConfig>,
        replication: Replication,
    ) -> Result<GroupInfo, Error> {
        let (group, partition_group) = self.address();
        let (config, replication) = (config.map(Into::into), Some(replication.into()));
        let message = v1::CreateGroupRequest { group, partition_group, config, replication };
        self.change(|mut api, request| async move { api.create(request).await }, message).await
    }

    /// Reads the group's members, leader and term.
    pub async fn get(&self, consistency: Consistency) -> Result<GroupInfo, Error> {
        self.complete(v1::Group { next_page: "first".to_owned(), ..Default::default() }, consistency).await
    }

    /// Makes a write that returns the group.
    async fn change<Q: Clone, F: Call<v1::Group>>(
        &self,
        call: impl Fn(GroupsApi, tonic::Request<Q>) -> F,
        message: Q,
    ) -> Result<GroupInfo, Error> {
        let read = self.complete(self.write(call, message).await?, Consistency::Linearizable).await;
        read.map_err(|error| {
            Error::rejected("incomplete", format!("the change is applied, but reading its group failed: {error}"))
        })
    }

    /// Reads the pages of members that a response has left out.
    pub(crate) async fn complete(&self, mut so_far: v1::Group, consistency: Consistency) -> Result<GroupInfo, Error> {
        let consistency = v1::Consistency::from(consistency).into();
        while !so_far.next_page.is_empty() {
            let (group, partition_group) = self.address();
            let message = v1::GetGroupRequest { group, partition_group, consistency, page: so_far.next_page };
            let get = |request| async move { self.client().groups_api().get(request).await };
            so_far = add_page(so_far.members, self.client().read(get, message).await?);
        }
        Ok(so_far.into())
    }

    /// Reads the members, in join order. The read is linearizable.
    pub async fn members(&self) -> Result<Vec<MemberInfo>, Error> {
        Ok(self.get(Consistency::Linearizable).await?.members)
    }

    /// Reads the current leader, if there is one. The read is linearizable.
    pub async fn leader(&self) -> Result<Option<MemberInfo>, Error> {
        Ok(self.get(Consistency::Linearizable).await?.leading().cloned())
    }

    /// Reads the current term, which is 0 before the first election. The read is linearizable.
    pub async fn term(&self) -> Result<Term, Error> {
        Ok(self.get(Consistency::Linearizable).await?.term)
    }

    /// Replaces the group's configuration. A condition that is `None` is not checked.
    ///
    /// # Errors
    /// - `revision_mismatch` if the configuration was not last changed at `if_config_revision`.
    /// - `stale_term` if `if_term` is older than the current term.
    pub async fn configure(
        &self,
        config: GroupConfig,
        if_config_revision: Option<u64>,
        if_term: Option<Term>,
    ) -> Result<GroupInfo, Error> {
        let (group, partition_group) = self.address();
        let message = v1::ConfigureGroupRequest {
            group,
            partition_group,
            config: Some(config.into()),
            if_config_revision: wire_condition("if_config_revision", if_config_revision)?,
            if_term: wire_term(if_term)?,
        };
        self.change(|mut api, request| async move { api.configure(request).await }, message).await
    }

    /// Deletes the group and ends all its memberships. If the group is created again, its terms continue to increase.
    pub async fn delete(&self) -> Result<(), Error> {
        let (group, partition_group) = self.address();
        let message = v1::DeleteGroupRequest { group, partition_group };
        self.write(|mut api, request| async move { api.delete(request).await }, message).await?;
        Ok(())
    }

    /// Asks the leader to release leadership. The next member is elected once the leader has released or the group's
    /// release timeout has passed.
    ///
    /// With `if_term`, the request applies only to the leader of that term. Watchers see `reason` in
    /// [`crate::EventKind::Releasing`]; an empty reason becomes `requested`.
    pub async fn step_down(&self, if_term: Option<Term>, reason: &str) -> Result<GroupInfo, Error> {
        let (group, partition_group) = self.address();
        let (if_term, reason) = (wire_term(if_term)?, reason.to_owned());
        let message = v1::StepDownRequest { group, partition_group, if_term, reason };
        self.change(|mut api, request| async move { api.step_down(request).await }, message).await
    }

    /// Makes this member the next leader, ahead of candidates that have waited longer. Has no effect if it already
    /// leads.
    pub async fn promote(&self, member: MemberId, reason: &str) -> Result<GroupInfo, Error> {
        let (group, partition_group) = self.address();
        let message = v1::PromoteRequest { group, partition_group, member: member.0, reason: reason.to_owned() };
        self.change(|mut api, request| async move { api.promote(request).await }, message).await
    }

    /// Removes a member. A leader is first asked to release, as with [`Group::step_down`], and is removed once it has.
    pub async fn evict(&self, member: MemberId, reason: &str) -> Result<GroupInfo, Error> {
        let (group, partition_group) = self.address();
        let message = v1::EvictRequest { group, partition_group, member: member.0, reason: reason.to_owned() };
        self.change(|mut api, request| async move { api.evict(request).await }, message).await
    }

    /// Sets whether a member can be elected. A leader that stops being a candidate is asked to release.
    pub async fn set_candidate(&self, member: MemberId, candidate: bool) -> Result<MemberInfo, Error> {
        let (group, partition_group) = self.address();
        let message = v1::SetCandidateRequest { group, partition_group, member: member.0, candidate };
        Ok(self.write(|mut api, request| async move { api.set_candidate(request).await }, message).await?.into())
    }

    /// Removes any member immediately. If that member leads, the next one is elected at once, possibly before the old
    /// leader learns of it: only the term fences it. Prefer [`Group::evict`], which asks a leader to release first.
    pub async fn remove(&self, member: MemberId) -> Result<(), Error> {
        let (group, partition_group) = self.address();
        let message = v1::LeaveRequest { group, partition_group, member: member.0 };
        self.write(|mut api, request| async move { api.leave(request).await }, message).await?;
        Ok(())
    }

    pub(crate) fn address(&self) -> (String, String) {
        self.handle.address()
    }

    /// Returns the request ID that was set with [`Group::with_request`].
    pub(crate) fn own_request(&self) -> Option<RequestId> {
        self.handle.request
    }

    /// Sends a write to the groups service, with this handle's request ID or a new one.
    pub(crate) async fn write<Q: Clone, A, F: Call<A>>(
        &self,
        call: impl Fn(GroupsApi, tonic::Request<Q>) -> F,
        message: Q,
    ) -> Result<A, Error> {
        self.client().write(|request| call(self.client().groups_api(), request), message, self.handle.request).await
    }
}

pub(crate) fn wire_term(term: Option<Term>) -> Result<Option<u64>, Error> {
    wire_condition("if_term", term.map(|term| term.0))
}

/// Encodes a term or a revision that must still be current.
fn wire_condition(field: &str, expected: Option<u64>) -> Result<Option<u64>, Error> {
    match expected {
        Some(0) => Err(Error::invalid(field, "is 0; give the expected number, or `None` for no condition")),
        _ => Ok(expected),
    }
}

/// Returns a page of a group with the members of the pages that it continues.
pub(crate) fn add_page(mut earlier: Vec<v1::Member>, mut page: v1::Group) -> v1::Group {
    if page.continues {
        earlier.append(&mut page.members);
        page.members = earlier;
    }
    page
}
