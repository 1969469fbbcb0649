//! The waits of rate limiters, latches and barriers.

use std::pin::pin;
use std::time::Duration;

use coterie_core::command::{EventKind, GroupView, MapEvent, Query, WatchScope, number_in};
use coterie_core::limits::{DEADLINE_MS_DEFAULT, DEADLINE_MS_MAX, LOCK_WAIT_MS_MAX};
use coterie_core::{ErrorCode, MemberId, PrimitiveKind, Rejection, validate};
use coterie_proto::v1;
use coterie_replication::ReadKind;
use tokio_util::sync::CancellationToken;

use super::fences::checked_fence;
use super::{OperationClass, Ops, Result, unexpected_reply};
use crate::applications::rate_limiters::{LimiterAddress, PermitRequest};
use crate::applications::sessions::client::shutting_down;
use crate::base::deadline::Deadline;
use crate::base::rejections::invalid;
use crate::base::retry::Backoff;
use crate::routing::location::PrimitiveLocation;
use crate::routing::router::group_reads::MemberSelection;
use crate::routing::watch::WatchUpdate;
use crate::services::api::call::{ParsedMetadata, TIMEOUT_MS};
use crate::services::api::map_feed::position_of;

mod barrier;

use barrier::{Barrier, BarrierState};

/// Adds to the rejection of a wait that the request's deadline has ended it, and the fix.
pub(super) fn cut_short(Rejection { code, message, .. }: Rejection) -> Rejection {
    let fix = format!("send a longer `{TIMEOUT_MS}`, of up to {DEADLINE_MS_MAX}, or ask again");
    Rejection::new(code, format!("{message}; the request's deadline ended the wait: {fix}"))
}

/// The state of one wait.
struct Wait {
    /// The deadline of its next read.
    deadline: Deadline,
    backoff: Backoff,
    has_begun: CancellationToken,
}

impl Wait {
    /// Lets `wait_ms` end the call. It does not end the first read, so that even a short wait finds an open latch.
    fn begin(&self) {
        self.has_begun.cancel();
    }

    /// Pauses before the next read.
    async fn pause(&mut self, ops: &Ops) {
        self.backoff.wait(&ops.backend().stopping).await;
        self.deadline = self.deadline.reset(&ops.backend().env, DEADLINE_MS_DEFAULT);
    }
}

impl Ops {
    /// Takes permits of a rate limiter.
    pub async fn take_permits(
        self,
        call: ParsedMetadata,
        request: v1::TakePermitsRequest,
    ) -> Result<v1::TakePermitsResponse> {
        let v1::TakePermitsRequest { map, partition_group, key, permits, limit, period_ms, wait_ms, mut fence } =
            request;
        let missed = "no window had the permits in time";
        self.run_wait("take_permits", call, wait_ms, missed, async |ops, wait| {
            let (deadline, patience) = (wait.deadline, wait.deadline.remaining(&ops.backend().env));
            let location = ops.locate(PrimitiveKind::Map, &map, &partition_group)?;
            validate::key("key", &key)?;
            let request = PermitRequest::new(permits.max(1), limit, period_ms)?.waiting(wait_ms.min(LOCK_WAIT_MS_MAX));
            ops.resolve_fence(&mut fence, deadline).await?;

            let location = ops.backend().router.record(location, deadline).await?;
            let request = request.fenced(fence.map(|fence| checked_fence(&location, fence)).transpose()?);
            let address = LimiterAddress { map: location.map_name(), partition: location.partition, key: key.into() };

            // The leader ends the wait, because only it knows whether the permits are being granted.
            let mut taking = pin!(ops.backend().rate_limiters.take(&address, &request, patience));
            let is_taken = match tokio::time::timeout(deadline.remaining(&ops.backend().env), &mut taking).await {
                Ok(is_taken) => is_taken?,
                Err(_) => {
                    wait.begin();
                    taking.await?
                }
            };
            is_taken
                .then_some(v1::TakePermitsResponse {})
                .ok_or_else(|| Rejection::new(ErrorCode::DeadlineExceeded, missed))
        })
        .await
    }

    /// Waits until the number in an entry is within bounds.
    pub async fn wait_for_number(
        self,
        call: ParsedMetadata,
        request: v1::WaitForNumberRequest,
    ) -> Result<v1::WaitForNumberResponse> {
        let v1::WaitForNumberRequest { map, partition_group, key, min, max, wait_ms } = request;
        self.run_wait("wait_for_number", call, wait_ms, "the number was not reached in time", async |ops, mut wait| {
            validate::key("key", &key)?;
            let bounds = min.unwrap_or(i64::MIN)..=max.unwrap_or(i64::MAX);
            if min.or(max).is_none() || bounds.is_empty() {
                return Err(invalid("min", "give `min`, `max`, or both with `min` at most `max`"));
            }

            loop {
                let location = ops.locate(PrimitiveKind::Map, &map, &partition_group)?;
                let location = ops.backend().router.confirm_location(location, wait.deadline).await?;
                if let Some(value) = ops.follow_number(location, &key, |number| bounds.contains(&number), &wait).await?
                {
                    return Ok(v1::WaitForNumberResponse { value });
                }
                wait.pause(ops).await;
            }
        })
        .await
    }

    /// Reads a number, and follows it until `is_awaited` holds. Returns `None` if it must be read again.
    async fn follow_number(
        &self,
        location: PrimitiveLocation,
        key: &str,
        is_awaited: impl Fn(i64) -> bool,
        wait: &Wait,
    ) -> Result<Option<i64>> {
        let router = &self.backend().router;
        let query = Query::Entry { map: location.map_name(), key: key.into() };
        let read = router.read(&location.partition, query, ReadKind::Linearizable, wait.deadline).await?;
        wait.begin();
        let (entry, _) = read.answer.into_entry().ok_or_else(unexpected_reply)?;
        let mut number = number_in(key, entry.as_ref())?;

        let after = Some(position_of(read.revision));
        let mut watch = router.lazy_watch(&location.partition, &location.primitive, WatchScope::of_prefix(key), after);
        while !is_awaited(number) {
            let update = tokio::select! {
                update = watch.next() => update.and_then(WatchUpdate::entries),
                () = router.lives_elsewhere(location.clone()), if !location.is_settled => None,
            };
            match update {
                Some(WatchUpdate::Event(event)) if event.id.revision > read.revision => match &event.kind {
                    EventKind::Map(MapEvent::Dropped) => number = 0,
                    EventKind::Map(change) => {
                        if let Some((_, entry)) = change.changes().find(|(changed, _)| &***changed == key) {
                            number = number_in(key, entry)?;
                        }
                    }
                    EventKind::Group(_) | EventKind::Lock(_) | EventKind::Queue(_) | EventKind::Shards(_) => {}
                },
                Some(WatchUpdate::Snapshot(view) | WatchUpdate::Resync(Some(view)))
                    if view.revision >= read.revision =>
                {
                    let first = view.entries.range(key, "").next();
                    number = number_in(key, first.filter(|(found, _)| &***found == key).map(|(_, entry)| entry))?;
                }
                // A lagging replica repeats what the read has shown.
                Some(WatchUpdate::Event(_) | WatchUpdate::Snapshot(_) | WatchUpdate::Resync(Some(_))) => {}
                Some(WatchUpdate::Connection(_)) => {}
                Some(WatchUpdate::Resync(None) | WatchUpdate::NewLineage(_)) | None => return Ok(None),
            }
        }
        Ok(Some(number))
    }

    /// Waits until a group has a number of members.
    pub async fn wait_for_members(
        self,
        call: ParsedMetadata,
        request: v1::WaitForMembersRequest,
    ) -> Result<v1::WaitForMembersResponse> {
        let v1::WaitForMembersRequest { group, partition_group, members, member, wait_ms } = request;
        let entrant = Some(MemberId(member)).filter(|member| member.0 != 0);
        self.run_wait("wait_for_members", call, wait_ms, "too few members joined in time", async |ops, mut wait| {
            if members == 0 {
                return Err(invalid("members", "is 0 or missing; give the number of members to wait for"));
            }

            loop {
                let location = ops.locate_group(&group, &partition_group, wait.deadline).await?;
                let read = ops.read(&location, MemberSelection::Outline, ReadKind::Linearizable, wait.deadline).await;
                wait.begin();
                let state = match read {
                    Ok(read) => ops.follow_barrier(&location, read.view, members, entrant).await,
                    Err(rejection) if rejection.code != ErrorCode::GroupUnknown => return Err(rejection),
                    Err(_) if entrant.is_some() => BarrierState::EntrantLeft,
                    Err(_) => BarrierState::Closed,
                };
                match state {
                    BarrierState::Open => return Ok(v1::WaitForMembersResponse {}),
                    BarrierState::Closed => wait.pause(ops).await,
                    BarrierState::EntrantLeft => {
                        let message =
                            format!("member {member} left group `{group}` before it had {members} members: join again");
                        return Err(Rejection::new(ErrorCode::MemberUnknown, message));
                    }
                }
            }
        })
        .await
    }

    /// Follows a group from a linearizable view. The barrier is still closed if the group must be read again.
    async fn follow_barrier(
        &self,
        location: &PrimitiveLocation,
        view: GroupView,
        members: u32,
        entrant: Option<MemberId>,
    ) -> BarrierState {
        let mut barrier = Barrier::new(members, entrant, &view);
        drop(view);

        let after = Some(barrier.watch_after());
        let mut watch =
            self.backend().router.lazy_watch(&location.partition, &location.primitive, WatchScope::Whole, after);
        while barrier.state() == BarrierState::Closed {
            match watch.next().await.and_then(WatchUpdate::group) {
                Some(WatchUpdate::Event(event)) if barrier.apply(event.id, &event.kind) => {}
                Some(WatchUpdate::Snapshot(view) | WatchUpdate::Resync(Some(view))) if view.omits_members => {
                    let (router, group) = (&self.backend().router, &view.name);
                    match router.find_group(&location.partition, group, MemberSelection::Outline).await {
                        Ok(Some(read)) => barrier.resync(&read.view),
                        Ok(None) | Err(_) => break,
                    }
                }
                Some(WatchUpdate::Snapshot(view) | WatchUpdate::Resync(Some(view))) => barrier.resync(&view),
                Some(WatchUpdate::Connection(_)) => {}
                Some(WatchUpdate::Event(_) | WatchUpdate::Resync(None) | WatchUpdate::NewLineage(_)) | None => break,
            }
        }
        barrier.state()
    }

    /// Runs a wait for `wait_ms`, or until its deadline. `missed` is the message if it does not end by then.
    async fn run_wait<T>(
        mut self,
        op: &'static str,
        call: ParsedMetadata,
        wait_ms: u64,
        missed: &str,
        serve: impl AsyncFnOnce(&Self, Wait) -> Result<T>,
    ) -> Result<T> {
        // A waiter gives up the permit under which its HTTP body was read.
        self.permit = None;
        self.run_without_id(op, call, OperationClass::Wait, async |_, deadline| {
            let (left, wanted) =
                (deadline.remaining(&self.backend().env), Duration::from_millis(wait_ms.min(LOCK_WAIT_MS_MAX)));
            let ends_at_deadline = wait_ms == 0 || (!self.is_stream && wanted > left);

            let has_begun = CancellationToken::new();
            let wait = Wait { deadline, backoff: Backoff::default(), has_begun: has_begun.clone() };
            let time_is_over = async {
                tokio::time::sleep(if ends_at_deadline { left } else { wanted }).await;
                has_begun.cancelled().await;
            };
            tokio::select! {
                biased;
                () = self.backend().stopping.cancelled() => Err(shutting_down()),
                served = serve(&self, wait) => served,
                () = time_is_over => {
                    let rejection = Rejection::new(ErrorCode::DeadlineExceeded, missed);
                    Err(if ends_at_deadline && !self.is_stream { cut_short(rejection) } else { rejection })
                }
            }
        })
        .await
    }
}
