//! Joins a group, and keeps the membership alive with a stream or a lease.

use std::time::Duration;

use coterie_proto::v1;
use coterie_proto::v1::group_event::Kind as Change;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;
use tonic::Streaming;

use super::options::{JoinOptions, JoinPresence};
use crate::clock::limit_ms;
use crate::error::{CallKind, Error, Retry};
use crate::group::Group;
use crate::request_id::RequestId;
use crate::resend;
use crate::resume::{self, EventReceiver, EventRole, WatchSource};
use crate::types::{MemberId, SessionState};
use crate::watch::GroupPart;

/// The delay before a failed Self call or renewal is retried.
pub(crate) const RETRY_DELAY: Duration = Duration::from_millis(250);
const FAILED_JOIN_PAUSE: Duration = Duration::from_secs(1);
/// The longest that a sidecar accepts. The time to live of a lease already limits its member's silence.
const LEASE_CONFIRM_TIMEOUT: Duration = Duration::from_secs(3_600);

/// What a member does when its sidecar drains.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum OnDrain {
    Leave,
    Stay,
}

/// What keeps the membership alive.
pub(crate) enum PresenceSource {
    /// The membership ends with this stream.
    Stream(Box<Streaming<v1::JoinStreamResponse>>),
    /// The membership ends unless the lease is renewed.
    Lease {
        /// Reports changes that call for a Self call.
        watch: EventReceiver<PresenceEvent>,
        _watching: AbortOnDropHandle<()>,
        /// The time to live that the sidecar granted.
        ttl: Duration,
        /// The time of the next renewal.
        renew: Instant,
    },
}

/// Repeats a join while it lacks a sidecar, a quorum or a partition group. Reports each failure, and logs each new cause.
pub(crate) async fn keep_joining<T, F: Future<Output = Result<T, Error>>>(
    group: &Group,
    join: impl Fn() -> F,
    report: impl Fn(Error),
) -> Result<T, Error> {
    let can_join_later = |error: &Error| {
        error.retry() != Retry::Never || error.is_member_gone() || error.code() == "partition_group_unknown"
    };
    let mut logged = String::new();
    loop {
        let error = match Box::pin(join()).await {
            Err(error) if can_join_later(&error) => error,
            result => return result,
        };

        if logged != error.code() {
            tracing::warn!(group = group.name(), error = error.to_string(), "join failed, retrying");
            error.code().clone_into(&mut logged);
        }
        report(error);
        tokio::time::sleep(FAILED_JOIN_PAUSE).await;
    }
}

pub(crate) async fn join_stream(
    group: &Group,
    options: JoinOptions,
    on_drain: OnDrain,
) -> Result<(v1::JoinResponse, PresenceSource), Error> {
    let (client, message) = (group.client(), join_request(group, options, on_drain, 0));
    let (deadline, mut own_request) = (client.deadline(), group.own_request());
    // The end of its stream undoes a join. So each attempt is a new request, and a failure is reported like a read's.
    let open = |id| {
        let request = client.with_ids(message.clone(), id);
        let opening = async move {
            let mut stream = client.groups_api().join_stream(request).await?.into_inner();
            let first = stream.message().await?;
            Ok(tonic::Response::new((stream, first)))
        };
        Box::pin(client.response_by(opening, CallKind::Read, deadline))
    };

    let attempt = || {
        let mut given = own_request.take();
        resend::with_new_ids(move || open(given.take().unwrap_or_else(RequestId::numbered)))
    };
    let (stream, first) = resend::until(deadline, attempt).await?;
    match first.and_then(|first| first.kind) {
        Some(v1::join_stream_response::Kind::Joined(joined)) => Ok((joined, PresenceSource::Stream(Box::new(stream)))),
        _ => Err(Error::Protocol { missing: "joined" }),
    }
}

pub(super) async fn join_lease(
    group: &Group,
    options: JoinOptions,
    on_drain: OnDrain,
    ttl: Duration,
) -> Result<(v1::JoinResponse, PresenceSource), Error> {
    let message = join_request(group, options, on_drain, u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX));
    let joined = group.write(|mut api, request| async move { api.join(request).await }, message).await?;
    let ttl = Duration::from_millis(joined.ttl_ms);
    let member = MemberId(joined.member.as_ref().ok_or(Error::Protocol { missing: "member" })?.id);
    let (watch, _watching) =
        resume::start(group.client().clone(), LeaseWatch { group: group.clone(), member }, String::new());
    let source = PresenceSource::Lease { watch, _watching, ttl, renew: Instant::now() + ttl / 3 };
    Ok((joined, source))
}

fn join_request(group: &Group, options: JoinOptions, on_drain: OnDrain, ttl_ms: u64) -> v1::JoinRequest {
    let JoinOptions { metadata, zone, presence, declines } = options;
    let confirm_timeout = group.confirm_timeout.or((presence != JoinPresence::Stream).then_some(LEASE_CONFIRM_TIMEOUT));
    let (group, partition_group) = group.address();
    v1::JoinRequest {
        group,
        partition_group,
        metadata: metadata.into_iter().collect(),
        zone: zone.unwrap_or_default(),
        ttl_ms,
        candidate: Some(!declines),
        brief: true,
        confirm_timeout_ms: Some(limit_ms(confirm_timeout)),
        outlasts_drain: on_drain == OnDrain::Stay,
        ..Default::default()
    }
}

/// An event of a [`PresenceSource`].
pub(crate) enum PresenceEvent {
    /// The sidecar pushed this member's state.
    SelfState(v1::SelfState),
    /// The session's state, from a push or a renewal.
    Session(SessionState),
    /// The group changed in a way that may affect this member.
    Changed,
    /// The event does not affect this member.
    Irrelevant,
    /// The membership has ended.
    Ended,
}

impl PresenceSource {
    /// Returns the next event, and renews a lease when that is due. Cancel safe: the next call repeats a cancelled
    /// renewal.
    pub(crate) async fn next(&mut self, group: &Group, member: MemberId) -> PresenceEvent {
        match self {
            Self::Stream(stream) => match stream.message().await {
                Ok(Some(v1::JoinStreamResponse { kind: Some(kind) })) => from_stream(kind),
                Ok(Some(v1::JoinStreamResponse { kind: None })) => PresenceEvent::Irrelevant,
                Ok(None) | Err(_) => PresenceEvent::Ended,
            },
            Self::Lease { watch, ttl, renew, .. } => tokio::select! {
                event = watch.recv() => event.and_then(Result::ok).unwrap_or(PresenceEvent::Ended),
                () = tokio::time::sleep_until(*renew) => {
                    let response = renew_lease(group, member, *ttl / 3).await;
                    *renew = Instant::now() + response.as_ref().map_or(RETRY_DELAY.min(*ttl / 6), |_| *ttl / 3);
                    match response {
                        Ok(response) => PresenceEvent::Session(response.session().into()),
                        Err(error) if error.is_member_gone() => PresenceEvent::Ended,
                        Err(_) => PresenceEvent::Session(SessionState::Suspended),
                    }
                }
            },
        }
    }
}

fn from_stream(kind: v1::join_stream_response::Kind) -> PresenceEvent {
    use v1::join_stream_response::Kind;
    match kind {
        Kind::Self_(state) => PresenceEvent::SelfState(state),
        Kind::Session(state) => {
            PresenceEvent::Session(v1::SessionState::try_from(state).unwrap_or(v1::SessionState::Unspecified).into())
        }
        Kind::OwnedShards(_) => PresenceEvent::Changed,
        Kind::Joined(_) | Kind::Event(_) => PresenceEvent::Irrelevant,
    }
}

async fn renew_lease(group: &Group, member: MemberId, timeout: Duration) -> Result<v1::RenewResponse, Error> {
    let (name, partition_group) = group.address();
    let client = group.client();
    let mut api = client.groups_api();
    let message = v1::RenewRequest { group: name, partition_group, member: member.0 };
    let call = client.read_once(|request| api.renew(request), message);
    tokio::time::timeout(timeout, call).await.map_err(|_| Error::timeout(CallKind::Read))?
}

/// Watches only one lease membership, so that the joins of other members cost it nothing.
struct LeaseWatch {
    group: Group,
    member: MemberId,
}

impl WatchSource for LeaseWatch {
    type Wire = v1::GroupEvent;
    type Event = PresenceEvent;

    async fn open(&self, after: String) -> Result<Streaming<v1::GroupEvent>, Error> {
        crate::watch::open(&self.group, after, GroupPart::Membership(self.member)).await
    }

    fn decode(&mut self, event: v1::GroupEvent) -> Result<Option<PresenceEvent>, Error> {
        // The watch of one membership carries nothing but its states.
        let Some(Change::SelfState(state)) = event.kind else { return Ok(None) };
        Ok(Some(PresenceEvent::SelfState(state)))
    }

    fn role(_: &PresenceEvent) -> EventRole<'_> {
        // Every watch starts with the current state, so there is no position to resume from.
        EventRole::Change("")
    }

    fn connection(_: SessionState) -> PresenceEvent {
        PresenceEvent::Changed
    }
}
