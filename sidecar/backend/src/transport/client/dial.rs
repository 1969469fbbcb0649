//! Opens routes and their connections: TCP or a tunnel, then TLS, then HTTP/2.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use coterie_core::MemberName;
use coterie_core::config::Address;
use coterie_proto::peer::Opening;
use coterie_proto::peer::peer_client::PeerClient;
use hyper_util::rt::TokioIo;
use tokio::sync::Notify;
use tonic::transport::{Channel, Endpoint, Uri};

use super::{Peers, no_address, tunnel};
use crate::base::limits;
use crate::transport::address::DialledStream;
use crate::transport::link::client::Link;
use crate::transport::monitor::Monitor;
use crate::transport::route::{Destination, PeerConnection, Route};
use crate::transport::tls;

/// A link takes the next number each time that it connects, and must stay below those of the next route.
const NUMBERS_PER_ROUTE: u64 = 1 << 32;

/// Whether a connection closes by itself when it is silent.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Http2Pings {
    On,
    /// For the connection of uploads, where a ping waits behind a large value.
    Patient,
    Off,
}

impl Peers {
    /// Creates a route, which connects when it is first used.
    pub(super) fn open_route(&self, destination: Destination) -> Arc<Route> {
        let number = self.0.routes.fetch_add(NUMBERS_PER_ROUTE, Ordering::Relaxed);
        let main = self.open_connection(&destination, number, Monitor::default(), self.usual_pings());
        Arc::new(Route {
            destination,
            number,
            main,
            spare: OnceLock::new(),
            for_uploads: OnceLock::new(),
            is_pinging: AtomicBool::new(false),
            ping_answered: Notify::new(),
        })
    }

    /// Connects a route's spare, unless it is connected.
    pub(super) fn open_spare(&self, route: &Route) {
        route.spare.get_or_init(|| self.open_secondary(route, Http2Pings::On)).link.open();
    }

    pub(super) fn open_secondary(&self, route: &Route, pings: Http2Pings) -> PeerConnection {
        self.open_connection(&route.destination, route.number, route.main.monitor.secondary(), pings)
    }

    fn usual_pings(&self) -> Http2Pings {
        if self.0.timers.is_quiet { Http2Pings::Off } else { Http2Pings::On }
    }

    fn open_connection(&self, to: &Destination, route: u64, monitor: Monitor, pings: Http2Pings) -> PeerConnection {
        let (channel, link) = (self.channel(to.clone(), monitor.clone(), pings), self.new_link());
        let is_for_uploads = pings == Http2Pings::Patient;
        let dialled = BuildHasherDefault::<DefaultHasher>::default().hash_one((&to.member, is_for_uploads));
        let opening = Opening { route, dialled, ..self.0.sender.opening() };
        self.0.env.spawn.spawn("link", Box::pin(link.clone().run(channel.clone(), opening, self.0.spread.clone())));
        PeerConnection { client: client_of(channel.clone()), channel, link, monitor }
    }

    pub(super) fn grpc_client(&self, to: Destination, monitor: Monitor, pings: Http2Pings) -> PeerClient<Channel> {
        client_of(self.channel(to, monitor, pings))
    }

    pub(super) fn new_link(&self) -> Link {
        Link::new(self.0.fork.clone(), self.0.env.budgets.answers.clone())
    }

    fn channel(&self, to: Destination, monitor: Monitor, pings: Http2Pings) -> Channel {
        let peers = self.clone();
        let mut endpoint = Endpoint::from_static("http://peer.coterie.internal");
        let interval_ms = match pings {
            Http2Pings::On => Some(limits::PEER_KEEP_ALIVE_MS),
            Http2Pings::Patient => Some(limits::STALL_MS),
            Http2Pings::Off => None,
        };
        if let Some(interval) = interval_ms.map(Duration::from_millis) {
            endpoint =
                endpoint.http2_keep_alive_interval(interval).keep_alive_timeout(interval).keep_alive_while_idle(true);
        }

        endpoint
            // Frames that were under way to a dropped watch count as errors, and by default 1,024 close the connection.
            .http2_max_local_error_reset_streams(None)
            .initial_stream_window_size(1 << 20)
            // Only the streams' own windows apply backpressure, so unread streams do not stop the link.
            .initial_connection_window_size(1 << 30)
            .connect_with_connector_lazy(tower::service_fn(move |_: Uri| {
                let (peers, to, monitor) = (peers.clone(), to.clone(), monitor.clone());
                async move {
                    let connecting = monitor.clone().attach(Box::pin(peers.connect(&to, &monitor)));
                    tokio::time::timeout(peers.spread().stall_timeout(), connecting).await?.map(TokioIo::new)
                }
            }))
    }

    pub(super) async fn connect_direct(&self, member: &MemberName) -> io::Result<DialledStream> {
        let address = self.known().get(member).map(|known| known.address.clone());
        address.ok_or_else(|| io::Error::other(no_address(member)))?.dial(&self.0.env).await
    }

    /// Opens the connection below TLS, directly or through a relay.
    async fn dial(&self, to: &Destination, monitor: &Monitor) -> io::Result<Box<dyn coterie_env::Stream>> {
        let Some(relay) = &to.relay else {
            let DialledStream { stream, round_trip, is_from_memory } = self.connect_direct(&to.member).await?;
            monitor.set_round_trip(round_trip);
            if is_from_memory && let Some(route) = self.route(&to.member) {
                // The response names the member that has the address.
                self.ping_in_background(&route);
            }
            return Ok(stream);
        };

        let relay = self.route(relay).ok_or_else(|| io::Error::other(no_address(relay)))?.destination.clone();
        // A tunnel gets its own connection, so that a stalled one blocks no other traffic to the relay.
        let client = self.grpc_client(Destination { relay: None, ..relay }, monitor.secondary(), self.usual_pings());
        tunnel::open(&self.0.env, client, &to.member).await
    }

    async fn connect(&self, to: &Destination, monitor: &Monitor) -> io::Result<Box<dyn coterie_env::Stream>> {
        let address = &to.address;
        let Some(tls) = &self.0.tls else {
            if !self.0.plaintext && !address.parse::<Address>().is_ok_and(|address| address.is_loopback()) {
                let why = format!("{address} is not a loopback address and there are no certificates: set `security`");
                return Err(io::Error::other(why));
            }
            return self.dial(to, monitor).await;
        };
        let connector = tokio_rustls::TlsConnector::from(tls.current().client);
        let stream = self.dial(to, monitor).await?;
        let handshake = connector.connect(tls::server_name(), stream).await;
        Ok(Box::new(handshake.inspect_err(|error| tls.note_failed_handshake(address, error))?))
    }
}

fn client_of(channel: Channel) -> PeerClient<Channel> {
    PeerClient::new(channel)
        .max_decoding_message_size(limits::PEER_MESSAGE_BYTES_MAX)
        .max_encoding_message_size(limits::PEER_MESSAGE_BYTES_MAX)
}
