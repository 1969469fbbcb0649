//! Operations on groups.

use coterie_core::command::{Command, GroupConfig, GroupOp, GroupView, Query, QueryResult, Reply, WatchScope};
use coterie_core::machine::Ownership;
use coterie_core::{ErrorCode, EventId, MemberId, PrimitiveKind, Rejection, Revision, Term, validate};
use coterie_proto::v1;
use coterie_proto::v1::group_event::Kind as Change;
use coterie_replication::ReadKind;
use futures_util::stream::{self, BoxStream, StreamExt as _};
use tokio::time::Instant;

use super::{Caller, OperationClass, Ops, Result, is_unanswered, read_kind, unconfirmed_absence, unexpected_reply};
use crate::applications::presence::SelfState;
use crate::applications::presence::state::position_of;
use crate::base::deadline::Deadline;
use crate::base::rejections::invalid;
use crate::routing::location::PrimitiveLocation;
use crate::routing::router::group_reads::{GroupRead, MemberSelection, PageCursor};
use crate::routing::watch::WatchUpdate;
use crate::services::api::call::ParsedMetadata;
use crate::services::api::convert;
use crate::services::api::feed::{self, EventOrder, GroupFeed, ViewKind};
use crate::services::api::watch_permit::WatchPermit;

/// The `page` that starts to read a group in pages.
pub(super) const FIRST_PAGE: &str = "first";

impl Ops {
    /// Creates a group.
    pub async fn create(&self, call: ParsedMetadata, request: v1::CreateGroupRequest) -> Result<v1::Group> {
        self.run("create", call, OperationClass::Ordinary, async |caller| {
            let v1::CreateGroupRequest { group, partition_group, config, replication } = request;
            let config = config.map(|config| convert::config_over(&config, GroupConfig::default()));
            config.as_ref().map_or(Ok(()), |config| self.validate_config(config))?;
            let wanted = convert::wanted(replication)?;
            let location = self.known_group_location(&group, &partition_group)?;
            let location = self.backend().router.record_as(&location, wanted, caller.deadline).await?;
            self.change(&caller, &location, GroupOp::Create { config }).await
        })
        .await
    }

    /// Reads a group.
    pub async fn get(&self, call: ParsedMetadata, request: v1::GetGroupRequest) -> Result<v1::Group> {
        self.run("get", call, OperationClass::Ordinary, async |caller| self.read_group(&caller, &request).await).await
    }

    /// Reads a group for an admitted request.
    pub(in crate::services::api) async fn read_group(
        &self,
        caller: &Caller,
        request: &v1::GetGroupRequest,
    ) -> Result<v1::Group> {
        let (kind, selection) = (read_kind(request.consistency)?, page_selection(&request.page)?);
        let location = self.locate_group(&request.group, &request.partition_group, caller.deadline).await?;
        let read = self.read(&location, selection, kind, caller.deadline).await?;
        Ok(convert::group_page(&read, location.partition.group.as_str(), kind))
    }

    /// Lists a group's recent terms.
    pub async fn list_terms(
        &self,
        call: ParsedMetadata,
        request: v1::ListTermsRequest,
    ) -> Result<v1::ListTermsResponse> {
        self.run("list_terms", call, OperationClass::Ordinary, async |caller| {
            let location = self.locate_group(&request.group, &request.partition_group, caller.deadline).await?;

            let (router, query) = (&self.backend().router, Query::Terms(location.group_name()));
            let read = router.read(&location.partition, query, ReadKind::Linearizable, caller.deadline).await?;
            let QueryResult::Terms(terms) = read.answer else { return Err(unexpected_reply()) };
            Ok(v1::ListTermsResponse { terms: terms.into_iter().rev().map(convert::term_record).collect() })
        })
        .await
    }

    /// Changes a group's configuration. Absent fields keep their value, and make the change conditional on the
    /// configuration that they were read from.
    pub async fn configure(&self, call: ParsedMetadata, request: v1::ConfigureGroupRequest) -> Result<v1::Group> {
        self.run("configure", call, OperationClass::Ordinary, async |caller| {
            let requested = request.config.ok_or_else(|| invalid("config", "is missing"))?;
            let location = self.locate_group(&request.group, &request.partition_group, caller.deadline).await?;
            let mut if_config_revision =
                convert::nonzero("if_config_revision", request.if_config_revision)?.map(Revision);
            let partial = requested.release_timeout_ms.is_none() || requested.max_members.is_none();
            let current = if partial {
                let view =
                    self.read(&location, MemberSelection::Leader, ReadKind::Linearizable, caller.deadline).await?.view;
                if_config_revision = if_config_revision.or(Some(view.config_revision));
                view.config
            } else {
                GroupConfig::default()
            };
            let config = convert::config_over(&requested, current);
            self.validate_config(&config)?;
            let if_term = convert::nonzero("if_term", request.if_term)?.map(Term);
            self.change(&caller, &location, GroupOp::Configure { config, if_config_revision, if_term }).await
        })
        .await
    }

    fn validate_config(&self, config: &GroupConfig) -> Result<()> {
        validate::config(config, self.backend().router.machine_version())
    }

    /// Deletes a group.
    pub async fn delete(
        &self,
        call: ParsedMetadata,
        request: v1::DeleteGroupRequest,
    ) -> Result<v1::DeleteGroupResponse> {
        self.run("delete", call, OperationClass::Ordinary, async |caller| {
            let location = self.locate_group(&request.group, &request.partition_group, caller.deadline).await?;
            let command = Command::Group { name: location.group_name(), op: GroupOp::Delete };
            let router = &self.backend().router;
            let (revision, _) = router.write(caller.request, &location.partition, command, caller.deadline).await?;
            if let Err(rejection) = router.forget(&location, caller.deadline).await {
                tracing::debug!(group = %location.primitive.name, %rejection, "removing a deleted group from the registry failed");
            }
            Ok(v1::DeleteGroupResponse { revision: revision.0 })
        })
        .await
    }

    /// Renews the lease of a local membership.
    pub async fn renew(&self, call: ParsedMetadata, request: v1::RenewRequest) -> Result<v1::RenewResponse> {
        self.run("renew", call, OperationClass::Renewal, async |caller| {
            let location = self.locate_group(&request.group, &request.partition_group, caller.deadline).await?;
            let presences = &self.backend().presences;
            let (ttl_ms, session) = presences.renew_lease(&location.group_address(), MemberId(request.member))?;
            Ok(v1::RenewResponse { ttl_ms, session: convert::session_state(session) })
        })
        .await
    }

    /// Removes a member from its group.
    pub async fn leave(&self, call: ParsedMetadata, request: v1::LeaveRequest) -> Result<v1::LeaveResponse> {
        self.run("leave", call, OperationClass::Upkeep, async |Caller { request: id, minted: _, deadline }| {
            let location = self.locate_group(&request.group, &request.partition_group, deadline).await?;
            let member = MemberId(request.member);
            let presences = &self.backend().presences;
            let revision = presences.leave(&location.group_address(), member, id, deadline).await?;
            Ok(v1::LeaveResponse { revision: revision.0 })
        })
        .await
    }

    /// Replaces a member's metadata.
    pub async fn set_metadata(&self, call: ParsedMetadata, request: v1::SetMetadataRequest) -> Result<v1::Member> {
        self.run("set_metadata", call, OperationClass::Ordinary, async |caller| {
            let metadata = request.metadata.into_iter().collect();
            validate::metadata(&metadata)?;
            let location = self.locate_group(&request.group, &request.partition_group, caller.deadline).await?;
            let if_term = convert::nonzero("if_term", request.if_term)?.map(Term);
            let op = GroupOp::SetMetadata { member: MemberId(request.member), metadata, if_term };
            changed_member(self.change(&caller, &location, op).await?, request.member)
        })
        .await
    }

    /// Sets whether a member may be elected.
    pub async fn set_candidate(&self, call: ParsedMetadata, request: v1::SetCandidateRequest) -> Result<v1::Member> {
        self.run("set_candidate", call, OperationClass::Ordinary, async |caller| {
            let location = self.locate_group(&request.group, &request.partition_group, caller.deadline).await?;
            let op = GroupOp::SetCandidate { member: MemberId(request.member), candidate: request.candidate };
            changed_member(self.change(&caller, &location, op).await?, request.member)
        })
        .await
    }

    /// Makes a member the next leader.
    pub async fn promote(&self, call: ParsedMetadata, request: v1::PromoteRequest) -> Result<v1::Group> {
        let op = GroupOp::Promote { member: MemberId(request.member), reason: request.reason };
        self.run_change("promote", call, &request.group, &request.partition_group, op).await
    }

    /// Evicts a member. A leader is evicted once it has released.
    pub async fn evict(&self, call: ParsedMetadata, request: v1::EvictRequest) -> Result<v1::Group> {
        let op = GroupOp::Evict { member: MemberId(request.member), reason: request.reason };
        self.run_change("evict", call, &request.group, &request.partition_group, op).await
    }

    /// Asks the leader to release.
    pub async fn step_down(&self, call: ParsedMetadata, request: v1::StepDownRequest) -> Result<v1::Group> {
        let reason = if request.reason.is_empty() { "requested".to_owned() } else { request.reason };
        // The operation reports the error, so that it is counted.
        let call = call.and_then(|call| convert::nonzero("if_term", request.if_term).map(|_| call));
        let op = GroupOp::StepDown { if_term: request.if_term.map(Term), reason };
        self.run_change("step_down", call, &request.group, &request.partition_group, op).await
    }

    /// Reports that the leader has stopped acting.
    pub async fn release(&self, call: ParsedMetadata, request: v1::ReleaseRequest) -> Result<v1::Group> {
        self.run("release", call, OperationClass::Upkeep, async |Caller { request: id, minted: _, deadline }| {
            if request.term == 0 {
                return Err(invalid("term", "is missing; give the term that is released"));
            }
            let location = self.locate_group(&request.group, &request.partition_group, deadline).await?;
            let presences = &self.backend().presences;
            let (_, reply) = presences.release(&location.group_address(), Term(request.term), id, deadline).await?;
            group_of(reply, &location)
        })
        .await
    }

    /// Watches a group, or one membership in it.
    pub async fn watch(
        &self,
        call: ParsedMetadata,
        request: v1::WatchRequest,
    ) -> Result<BoxStream<'static, v1::GroupEvent>> {
        self.run("watch", call, OperationClass::Ordinary, async |caller| {
            let permit = self.watch_permit()?;
            let location = self.locate_group(&request.group, &request.partition_group, caller.deadline).await?;
            if request.member != 0 {
                let (address, member) = (location.group_address(), MemberId(request.member));
                let states = self.backend().presences.watch_member(&address, member)?;
                let clock = self.backend().env.clock.clone();
                let events = states.map(move |state| feed::self_event(&state, clock.monotonic_ms()));
                return Ok(self.stream_with_permit(events, permit));
            }
            let selection = match (request.brief, request.paged) {
                (true, _) => MemberSelection::Leader,
                (false, true) => MemberSelection::Page(None),
                (false, false) => MemberSelection::All,
            };
            if request.after.is_empty() {
                return self.watch_from_now(&location, selection, Change::Snapshot, permit, caller.deadline).await;
            }
            let after =
                self.backend().router.resume_position(&location.partition, &request.after, caller.deadline).await?;
            if after.is_some() {
                let events = self.events(&location, selection, after, EventOrder::after(after, None)).await?;
                return Ok(events.into_stream(permit));
            }
            match self.watch_from_now(&location, selection, Change::Resync, permit, caller.deadline).await {
                Err(rejection) if rejection.code == ErrorCode::GroupUnknown => {
                    Ok(stream::once(std::future::ready(feed::gone())).boxed())
                }
                watch => watch,
            }
        })
        .await
    }

    /// Starts a watch with a linearizable snapshot, so that it includes every acknowledged change even if the local
    /// replica lags. Without a quorum the snapshot comes from a replica and is marked stale.
    async fn watch_from_now(
        &self,
        location: &PrimitiveLocation,
        selection: MemberSelection,
        change: ViewKind,
        permit: WatchPermit,
        deadline: Deadline,
    ) -> Result<BoxStream<'static, v1::GroupEvent>> {
        let read = match selection {
            MemberSelection::Leader => Box::pin(self.read_election(location, self.half_deadline(deadline))).await,
            _ => self.read(location, selection, ReadKind::Linearizable, self.half_deadline(deadline)).await,
        };
        let (read, kind) = match read {
            Err(rejection) if is_unanswered(&rejection) => {
                let stale = self.read(location, selection, ReadKind::Stale, deadline).await;
                (stale.map_err(|rejection| unconfirmed_absence(rejection, location))?, ReadKind::Stale)
            }
            read => (read?, ReadKind::Linearizable),
        };

        let at = Some(position_of(&read.view));
        let mut events = self.events(location, selection, at, EventOrder::default()).await?;
        let first = events.send_view(&read, kind, change);
        Ok(stream::once(std::future::ready(first)).chain(events.into_stream(permit)).boxed())
    }

    /// Returns whether a local application leads. Works in every state: without a cluster, no member leads.
    pub async fn self_state(&self, call: ParsedMetadata, request: v1::SelfRequest) -> Result<v1::SelfResponse> {
        let started = Instant::now();
        let span = self.tracer().request("self", call.as_ref().ok().and_then(|call| call.trace));
        let result = self.read_self_state(call, &request).await;
        span.finish(&result);
        self.count("self", started.elapsed(), &result);
        result
    }

    async fn read_self_state(&self, call: ParsedMetadata, request: &v1::SelfRequest) -> Result<v1::SelfResponse> {
        let call = call?;
        let deadline = Deadline::after_ms(&self.backend().env, call.timeout_ms);
        let location = match self.known_group_location(&request.group, &request.partition_group) {
            Ok(location) => location,
            Err(rejection) if rejection.code == ErrorCode::WaitingForManagementGroup => {
                return Ok(v1::SelfResponse::default());
            }
            Err(rejection) => return Err(rejection),
        };
        let only = (request.member != 0).then_some(MemberId(request.member));
        let unfinished_term = (request.unfinished_term != 0).then_some(Term(request.unfinished_term));
        if request.confirms {
            let member =
                only.ok_or_else(|| invalid("member", "is missing; give the ID of the member that confirms"))?;
            self.backend().presences.confirm(&location.group_address(), member, unfinished_term);
        } else if unfinished_term.is_some() {
            return Err(invalid("unfinished_term", "applies only to a confirmation; set `confirms` too"));
        }

        let own = self.backend().presences.list(&location.group_address(), only);
        let mut response = self_response(&own, self.backend().env.clock.monotonic_ms());
        if own.is_empty() && self.check_state(OperationClass::Ordinary).is_ok() {
            let known = Box::pin(self.replica_election(&location, self.half_deadline(deadline))).await;
            response.term = known.map_or(0, |view| view.term.0);
        }
        Ok(response)
    }

    /// Reads a group's leader linearizably. A replica that is current answers, and the partition's leader otherwise.
    async fn read_election(&self, location: &PrimitiveLocation, deadline: Deadline) -> Result<GroupRead> {
        let router = &self.backend().router;
        let committed = router.read(&location.partition, Query::Revision, ReadKind::Linearizable, deadline).await?;
        match self.replica_election(location, self.half_deadline(deadline)).await {
            Some(view) if view.revision >= committed.revision => Ok(GroupRead::complete(view, 0)),
            Some(_) | None => self.read(location, MemberSelection::Leader, ReadKind::Linearizable, deadline).await,
        }
    }

    /// Returns the watched replica's view of a group's election.
    async fn replica_election(&self, location: &PrimitiveLocation, deadline: Deadline) -> Option<GroupView> {
        let router = &self.backend().router;
        let mut watch = router.lazy_watch(&location.partition, &location.primitive, WatchScope::Election, None);
        loop {
            let update = tokio::time::timeout(deadline.remaining(&self.backend().env), watch.next()).await.ok()??;
            match update.group()? {
                WatchUpdate::Snapshot(view) => return Some(view),
                WatchUpdate::Resync(view) => return view,
                WatchUpdate::Event(_) | WatchUpdate::Connection(_) | WatchUpdate::NewLineage(_) => {}
            }
        }
    }

    /// Returns a group's confirmed location.
    pub(super) async fn locate_group(
        &self,
        group: &str,
        partition_group: &str,
        deadline: Deadline,
    ) -> Result<PrimitiveLocation> {
        self.backend().router.confirm_location(self.known_group_location(group, partition_group)?, deadline).await
    }

    /// Returns a group's location according to the cluster view.
    pub(super) fn known_group_location(&self, group: &str, partition_group: &str) -> Result<PrimitiveLocation> {
        self.locate(PrimitiveKind::Group, group, partition_group)
    }

    /// Runs an operation that only locates a group and changes it.
    async fn run_change(
        &self,
        name: &'static str,
        call: ParsedMetadata,
        group: &str,
        partition_group: &str,
        op: GroupOp,
    ) -> Result<v1::Group> {
        self.run(name, call, OperationClass::Ordinary, async |caller| {
            let location = self.locate_group(group, partition_group, caller.deadline).await?;
            self.change(&caller, &location, op).await
        })
        .await
    }

    async fn change(&self, caller: &Caller, location: &PrimitiveLocation, op: GroupOp) -> Result<v1::Group> {
        let command = Command::Group { name: location.group_name(), op };
        let router = &self.backend().router;
        let audit = router.begin_audit(&location.partition, &command, |claim| {
            let is_local = self.backend().presences.holds(&location.group_address(), claim);
            if is_local { Ownership::Own } else { Ownership::Foreign }
        });

        let written = router.write(caller.request, &location.partition, command, caller.deadline).await;
        if let Some(audit) = audit {
            audit.finish(&written);
        }
        let changed = group_of(written?.1, location)?;
        if changed.next_page.is_empty() {
            return Ok(changed);
        }

        // Callers expect all members, and need not know pages.
        match Box::pin(self.read(location, MemberSelection::All, ReadKind::Linearizable, caller.deadline)).await {
            Ok(read) => Ok(convert::group_page(&read, location.partition.group.as_str(), ReadKind::Linearizable)),
            Err(rejection) if rejection.code == ErrorCode::TooLarge => Ok(changed),
            Err(rejection) => {
                let message = format!(
                    "the change is applied, but its group could not be read; retry with the same request ID. The cause is \
                     {rejection}"
                );
                Err(Rejection::new(ErrorCode::Unknown, message))
            }
        }
    }

    pub(super) async fn read(
        &self,
        location: &PrimitiveLocation,
        selection: MemberSelection,
        kind: ReadKind,
        deadline: Deadline,
    ) -> Result<GroupRead> {
        self.backend().router.read_group(&location.partition, &location.group_name(), selection, kind, deadline).await
    }

    async fn events(
        &self,
        location: &PrimitiveLocation,
        selection: MemberSelection,
        after: Option<EventId>,
        order: EventOrder,
    ) -> Result<GroupFeed> {
        let scope = if selection == MemberSelection::Leader { WatchScope::Election } else { WatchScope::Whole };
        let watch = self.backend().router.watch(&location.partition, &location.primitive, scope, after).await?;
        let (partition, group) = (location.partition.clone(), location.group_name());
        let feed = GroupFeed::new(self.backend().clone(), partition, group, watch, order, None, &self.inner.fan_out);
        Ok(feed.selecting(selection))
    }
}

fn page_selection(page: &str) -> Result<MemberSelection> {
    let problem = "is neither `first` nor the `next_page` of a page; pass that unchanged, or leave it out";
    match page {
        "" => Ok(MemberSelection::All),
        FIRST_PAGE => Ok(MemberSelection::Page(None)),
        _ => Ok(MemberSelection::Page(Some(PageCursor::parse(page).ok_or_else(|| invalid("page", problem))?))),
    }
}

/// Returns the changed member from the reply's group.
fn changed_member(group: v1::Group, member: u64) -> Result<v1::Member> {
    // The reply to a resent request shows the current group, which the member may have left.
    group.members.into_iter().find(|other| other.id == member).ok_or_else(|| member_gone(member, &group.name))
}

pub(super) fn member_gone(member: u64, group: &str) -> Rejection {
    Rejection::new(ErrorCode::MemberUnknown, format!("member {member} is no longer in group `{group}`: join again"))
}

fn group_of(reply: Reply, location: &PrimitiveLocation) -> Result<v1::Group> {
    let Reply::Group(view) = reply else { return Err(unexpected_reply()) };
    let group = convert::group(&view, location.partition.group.as_str());
    Ok(match view.omits_members {
        true => v1::Group { members: Vec::new(), next_page: FIRST_PAGE.to_owned(), ..group },
        false => group,
    })
}

/// Builds the response to *Self*. Its term is that of the leading membership, or else the newest known.
fn self_response(own: &[SelfState], now_ms: u64) -> v1::SelfResponse {
    let members: Vec<v1::SelfState> = own.iter().map(|state| convert::self_state(state, now_ms)).collect();
    let leading = members.iter().find(|member| member.leads);
    let leads = leading.is_some();
    let newest = members.iter().map(|member| member.term).max().unwrap_or(0);
    let term = leading.map_or(newest, |member| member.term);
    v1::SelfResponse { members, leads, term }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::session_state::SessionState;

    fn state(member: u64, leads: bool, term: u64) -> SelfState {
        SelfState {
            member: MemberId(member),
            leads,
            term: Term(term),
            valid_until_ms: if leads { 1_500 } else { 0 },
            session: SessionState::Live,
            releasing: false,
            elected_at: EventId::default(),
            suspension: None,
        }
    }

    #[test]
    fn s40_self_says_the_term_of_the_member_that_leads() {
        let own = [state(3, false, 9), state(4, true, 9), state(5, false, 9)];
        let response = self_response(&own, 1_000);
        assert!(response.leads);
        assert_eq!(response.term, 9);
        assert_eq!(response.members.iter().map(|member| member.valid_ms).collect::<Vec<_>>(), [0, 500, 0]);
        let late = self_response(&own, 1_500);
        assert!(!late.leads && late.term == 9);
    }

    #[test]
    fn d12_without_a_quorum_a_group_that_a_replica_does_not_know_may_exist() {
        let location = PrimitiveLocation {
            partition: coterie_core::PartitionId { group: "data".into(), index: 1 },
            primitive: (&coterie_core::GroupName::from("g")).into(),
            is_recorded: true,
            is_settled: true,
            is_asynchronous: false,
        };
        let unknown = Rejection::new(ErrorCode::GroupUnknown, "there is no group");
        assert_eq!(unconfirmed_absence(unknown, &location).code, ErrorCode::NoQuorum);
        let other = Rejection::new(ErrorCode::PartitionGroupUnknown, "there is no partition group");
        assert_eq!(unconfirmed_absence(other.clone(), &location), other);
    }
}
