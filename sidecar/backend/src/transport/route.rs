//! One route to a peer, which is direct or runs through a relay.
//!
//! A route has a main connection. No priority overtakes the bytes that TCP already has, so while that connection carries
//! bulk, heartbeats, votes, hellos and keep-alives take a *spare* one. Large writes to a slow peer take a third connection.

use std::sync::OnceLock;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use coterie_core::MemberName;
use coterie_proto::peer::PingRequest;
use coterie_proto::peer::peer_client::PeerClient;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};
use tonic::transport::Channel;

use crate::base::limits;
use crate::transport::link::client::Link;
use crate::transport::monitor::Monitor;

/// A route to a peer. Dropping it closes it.
pub(super) struct Route {
    pub(super) destination: Destination,
    /// Rises with each route of this run.
    pub(super) number: u64,
    pub(super) main: PeerConnection,
    pub(super) spare: OnceLock<PeerConnection>,
    pub(super) for_uploads: OnceLock<PeerConnection>,
    /// A ping in the background awaits its response.
    pub(super) is_pinging: AtomicBool,
    /// Notified when the peer has answered a ping in the background.
    pub(super) ping_answered: Notify,
}

/// A connection that opens when it is first used, and the link on it.
pub(super) struct PeerConnection {
    pub(super) client: PeerClient<Channel>,
    /// The same connection, for the streams that last.
    pub(super) channel: Channel,
    pub(super) link: Link,
    pub(super) monitor: Monitor,
}

/// Where a connection goes.
#[derive(Clone)]
pub(super) struct Destination {
    pub(super) member: MemberName,
    pub(super) address: String,
    /// The member that carries the connection; `None` if it is direct.
    pub(super) relay: Option<MemberName>,
}

/// The result of a ping.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum PingResult {
    Answered {
        can_relay: bool,
    },
    /// Another member has the peer's address.
    WrongMember,
    Failed,
}

impl PingResult {
    pub(super) fn is_answered(self) -> bool {
        matches!(self, Self::Answered { .. })
    }
}

impl Route {
    /// Fails every call and stream on this route at once, without waiting for a TCP or HTTP/2 timeout.
    pub(super) fn close(&self) {
        self.connections().for_each(|connection| connection.link.close());
        self.main.monitor.closed.cancel();
    }

    pub(super) fn connections(&self) -> impl Iterator<Item = &PeerConnection> {
        [self.spare.get(), self.for_uploads.get(), Some(&self.main)].into_iter().flatten()
    }

    pub(super) fn is_direct(&self) -> bool {
        self.destination.relay.is_none()
    }

    /// Returns whether the peer has sent anything recently.
    pub(super) fn is_alive(&self) -> bool {
        let limit =
            self.main.monitor.with_round_trips(Duration::from_millis(limits::ROUTE_IDLE_MS + limits::ROUTE_PING_MS));
        self.main.monitor.last_read().is_some_and(|read| read.elapsed() < limit)
    }

    /// Picks the connection for a request that must not wait behind bulk. A spare that has fallen silent is left alone.
    pub(super) fn for_urgent_request(&self) -> &PeerConnection {
        let is_usable = |spare: &&PeerConnection| {
            let silence_max = self.main.monitor.with_round_trips(Duration::from_millis(limits::ROUTE_PING_MS));
            spare.link.is_connected() && spare.monitor.note_request() < silence_max
        };
        self.spare.get().filter(|_| self.main.monitor.carries_bulk()).filter(is_usable).unwrap_or(&self.main)
    }

    /// Returns whether the peer answers a ping without a long silence.
    pub(super) async fn answers_promptly(&self) -> bool {
        tokio::select! {
            biased;
            result = self.ping(None, Duration::from_millis(limits::STALL_MS)) => result.is_answered(),
            () = self.main.monitor.silence(Duration::from_millis(limits::PEER_CONNECT_MS_MAX), || ()) => false,
        }
    }

    /// Pings the peer, measures the round trip, and asks whether the peer would relay to another member.
    pub(super) async fn ping(&self, relay_to: Option<&MemberName>, limit: Duration) -> PingResult {
        let PeerConnection { client, monitor, link: _, channel: _ } = &self.main;
        let request = PingRequest { relay_to: relay_to.map(|member| member.0.clone()).unwrap_or_default() };
        let (was_connected, sent) = (monitor.last_read().is_some(), Instant::now());
        let can_relay = match timeout(limit, client.clone().ping(request)).await {
            Ok(Ok(response)) if response.get_ref().member == self.destination.member.0 => response.get_ref().can_relay,
            Ok(Ok(_)) => return PingResult::WrongMember,
            Ok(Err(_)) | Err(_) => return PingResult::Failed,
        };

        if was_connected {
            monitor.set_round_trip(sent.elapsed());
        }
        PingResult::Answered { can_relay }
    }
}

impl Drop for Route {
    fn drop(&mut self) {
        self.close();
    }
}
