//! Decides how long a call to a peer waits. A peer that sends any bytes is making progress, however slow the call is.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use coterie_core::MemberName;
use coterie_proto::peer::ProposeRequest;
use coterie_proto::peer::frame::Body;
use coterie_replication::Transport as _;
use futures_util::StreamExt as _;
use futures_util::stream::{FuturesUnordered, Stream};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;

use super::Peers;
use super::dial::Http2Pings;
use crate::base::grpc_streams::{self, Messages};
use crate::base::limits;
use crate::transport::link::client::{CallError, Link, is_urgent};
use crate::transport::link::upload::as_upload;
use crate::transport::route::{PingResult, Route};

/// A peer that takes this long to answer may be so distant that TCP needs seconds for a large value.
const SLOW_RESPONSE: Duration = Duration::from_millis(150);

impl Peers {
    /// Sends one request over the link to a peer and waits for its response.
    pub async fn call(&self, member: &MemberName, request: Body, limit: Duration) -> Result<Body, CallError> {
        self.call_until(member, request, sleep(limit)).await
    }

    /// Forwards reads or writes like [`Self::call`], but gives up early on a silent peer if the caller could try another that answers.
    pub(crate) async fn call_unless_silent(
        &self,
        member: &MemberName,
        request: Body,
        limit: Duration,
    ) -> Result<Body, CallError> {
        let is_upload = as_upload(&request).is_some();
        if is_upload && let Some(link) = self.separate_upload_link(member) {
            // This connection closes by itself when it is silent.
            return Box::pin(self.observe(member, link.call(request, limit))).await;
        }

        let since = Instant::now();
        while let Body::Propose(writes) = &request
            && let Some(mut ended) = self.pass_uploads(member, writes)
        {
            if Box::pin(timeout(limit.saturating_sub(since.elapsed()), ended.changed())).await.is_err() {
                return Err(CallError::NeverSent("an earlier write of this client is still under way".to_owned()));
            }
        }

        let silence = Box::pin(timeout(limit.saturating_sub(since.elapsed()), self.silence_beside_others(member)));
        let response = self.call_until(member, request, silence).await?;
        if !is_upload && let Some(known) = self.known().get(member) {
            known.liveness.is_slow.store(since.elapsed() >= SLOW_RESPONSE, Ordering::Relaxed);
        }
        Ok(response)
    }

    /// Returns the link for the next upload, unless it takes the main one. Uploads follow each other, so that no retry
    /// arrives before its first attempt.
    fn separate_upload_link(&self, member: &MemberName) -> Option<Link> {
        let route = self.route(member).filter(|route| route.main.link.uploads().is_empty())?;
        let is_in_use = route.for_uploads.get().is_some_and(|connection| !connection.link.uploads().is_empty());
        let is_slow = self.known().get(member)?.liveness.is_slow.load(Ordering::Relaxed);
        let open = || self.open_secondary(&route, Http2Pings::Patient);
        (is_in_use || is_slow).then(|| route.for_uploads.get_or_init(open).link.clone())
    }

    fn pass_uploads(&self, member: &MemberName, writes: &ProposeRequest) -> Option<watch::Receiver<()>> {
        self.route(member)?.for_uploads.get()?.link.uploads().pass(writes)
    }

    /// Like [`Self::call`], for a request that may arrive twice. It is sent again if a route that answers replaces its own.
    pub(crate) async fn call_idempotent(
        &self,
        member: &MemberName,
        request: Body,
        limit: Duration,
    ) -> Result<Body, CallError> {
        let (first, sent) = (self.route(member), Instant::now());
        let result = self.call(member, request.clone(), limit).await;

        let is_replaced = |(first, next): (Arc<Route>, Arc<Route>)| !Arc::ptr_eq(&first, &next) && next.is_alive();
        match result {
            Err(error) if first.zip(self.route(member)).is_some_and(is_replaced) => {
                self.call(member, request, limit.saturating_sub(sent.elapsed())).await.map_err(|_| error)
            }
            result => result,
        }
    }

    async fn call_until(&self, member: &MemberName, request: Body, given_up: impl Future) -> Result<Body, CallError> {
        let (route, sent) = (self.route(member), Instant::now());
        let link = match &route {
            Some(route) if is_urgent(&request) => route.for_urgent_request().link.clone(),
            Some(route) => route.main.link.clone(),
            None => self.link(member)?,
        };

        let response = self.observe(member, link.call_until(request, given_up)).await?;
        if let Some(route) = route {
            route.main.monitor.bound_round_trip(sent.elapsed());
        }
        Ok(response)
    }

    /// Awaits a gRPC call that the peer answers at once. Fails with `DeadlineExceeded` if the peer is silent or the call stalls.
    pub(crate) fn unless_silent<T>(
        &self,
        member: &MemberName,
        call: impl Future<Output = Result<T, Status>>,
    ) -> impl Future<Output = Result<T, Status>> {
        let bounded = async move {
            let silence = timeout(self.0.spread.stall_timeout(), self.silence(member, self.0.spread.open_timeout()));
            tokio::select! {
                biased;
                result = call => result,
                _ = silence => Err(Status::deadline_exceeded(format!("{member} does not answer"))),
            }
        };
        self.observe(member, Box::pin(bounded))
    }

    /// Opens a stream to a peer that answers at once, as [`Self::unless_silent`] does.
    pub(crate) async fn open_stream<T: prost::Message + Default + 'static>(
        &self,
        member: &MemberName,
        path: &'static str,
        requests: impl Stream<Item: prost::Message> + Send + 'static,
    ) -> Result<Messages<T>, Status> {
        let route = self.route(member).ok_or_else(|| Status::unavailable(super::no_address(member)))?;
        let call = grpc_streams::call(route.main.channel.clone(), path, requests, limits::PEER_MESSAGE_BYTES_MAX);
        drop(route);
        self.unless_silent(member, call).await
    }

    /// Extends a timer that is meant for a fast network by two round trips to the most distant member.
    pub(crate) fn with_round_trips(&self, timer_ms: u64) -> Duration {
        Duration::from_millis(timer_ms) + 2 * self.round_trip()
    }

    async fn silence(&self, member: &MemberName, limit: Duration) {
        match self.route(member) {
            Some(route) => route.main.monitor.silence(limit, || self.ping_in_background(&route)).await,
            None => sleep(limit).await,
        }
    }

    /// Waits until a member is silent while another answers a ping. If all are silent, this sidecar's own network has become
    /// slow or has failed, and the response that is under way remains its best chance.
    async fn silence_beside_others(&self, member: &MemberName) {
        loop {
            self.silence(member, Duration::from_millis(limits::ATTEMPT_MS_MAX)).await;
            let (since, Some(route)) = (Instant::now(), self.route(member)) else { return };

            let others = self.members_by_connection(None, 0).into_iter().filter(|other| other != member);
            let others: Vec<_> = others.filter_map(|other| self.route(&other)).take(limits::RELAYS_ASKED_MAX).collect();
            // Other bytes do not count: on a network that has just become slow, they may have been under way for long.
            let mut answers: FuturesUnordered<_> = others.iter().map(|other| other.ping_answered.notified()).collect();
            others.iter().for_each(|other| self.ping_in_background(other));
            tokio::select! {
                biased;
                () = route.main.monitor.read_after(since) => {}
                Some(()) = answers.next() => return,
                // The pings may have failed, or the routes changed.
                () = sleep(Duration::from_millis(limits::ATTEMPT_MS_MAX)) => {}
            }
        }
    }

    /// Pings a route, unless a ping is in flight. The ping outlives its cause, so a late response still measures the round trip.
    pub(super) fn ping_in_background(&self, route: &Arc<Route>) {
        if route.is_pinging.swap(true, Ordering::Relaxed) {
            return;
        }

        let (peers, route) = (self.clone(), route.clone());
        let ping = async move {
            let (monitor, limit) = (&route.main.monitor, peers.0.spread.stall_timeout());
            let expected = monitor.with_round_trips(peers.0.timers.ping());
            let result = route.ping(None, limit).await;
            match result {
                // A second ping tells a pause that has ended from a link that stays slow.
                PingResult::Answered { .. } if monitor.round_trip() > expected => _ = route.ping(None, limit).await,
                PingResult::WrongMember => peers.forget_seen_address(&route.destination.member),
                PingResult::Answered { .. } | PingResult::Failed => {}
            }
            route.is_pinging.store(false, Ordering::Relaxed);
            if result.is_answered() {
                route.ping_answered.notify_waiters();
            }
        };
        self.spawn_until_stop("ping", Box::pin(ping));
    }
}
