//! Chooses the route to one peer. One task runs for each peer that is dialled.
//!
//! | route | event | next route | the former route |
//! |---|---|---|---|
//! | any | it is silent, and the peer answers on a new connection, directly or through a relay | the first that answers | closes at once |
//! | relayed | the peer answers several direct pings in a row | direct | closes once its calls are answered |
//! | any | it is silent, and so is every other one, or the topology reports the peer as down | the same; on a client sidecar, one that is not connected | stays; closes |
//!
//! [`crate::transport::liveness`] says when a route is checked. A slow route that still delivers bytes is not silent.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use crate::base::limits;
use crate::transport::client::Peers;
use crate::transport::liveness::{Liveness, RouteTimers};
use crate::transport::route::{Destination, PingResult, Route};

const IDLE: Duration = Duration::from_millis(limits::ROUTE_IDLE_MS);
/// How long a silent route is kept after another has answered. A peer that was only paused answers on all of them at once.
const HEAD_START: Duration = Duration::from_millis(50);

/// Keeps a working route to the peer of `route`, until the peer's address changes or is forgotten.
pub(super) async fn run(peers: Peers, mut route: Arc<Route>, liveness: Arc<Liveness>) {
    loop {
        let (next, is_silent) = tokio::select! {
            biased;
            () = route.main.monitor.closed.cancelled() => return,
            next = replacement(&peers, &route, &liveness) => (next, true),
            next = stable_direct(&peers, &route.destination), if !route.is_direct() => (next, false),
        };
        if !peers.replace_route(&route, &next) {
            return;
        }
        let Destination { member, address, relay } = &next.destination;
        match relay {
            Some(relay) => tracing::warn!(%member, address, %relay, "peer does not answer directly, using a relay"),
            None if !next.is_alive() => tracing::debug!(%member, "peer does not answer, closing its connection"),
            None if route.is_direct() => {
                tracing::info!(%member, "connection to peer is silent, using a new one");
                peers.suspect_others(member);
            }
            None => tracing::info!(%member, "peer answers directly, leaving the relay"),
        }
        let former = std::mem::replace(&mut route, next);
        match is_silent {
            true => former.close(),
            false => peers.0.env.spawn.spawn("drain-route", Box::pin(drain(former))),
        }
    }
}

/// Waits until `route` is silent while another route answers, and returns that one.
async fn replacement(peers: &Peers, route: &Arc<Route>, liveness: &Liveness) -> Arc<Route> {
    // A relay closes a tunnel that moves nothing.
    let timers = if route.is_direct() { peers.0.timers } else { RouteTimers::MEMBER };
    let (monitor, mut since) = (&route.main.monitor, Instant::now());
    loop {
        if timers.is_quiet {
            let is_call_late = liveness.check_due(timers, || monitor.last_read()).await;
            if is_call_late && monitor.carries_bulk() && peers.spread().patience().is_zero() {
                peers.open_spare(route);
            }

            since = Instant::now();
            let patience = peers.spread().patience();
            if !patience.is_zero() {
                sleep(peers.spread().slot_after(patience)).await;
            }
            if liveness.is_reported_down() && monitor.last_read().is_none() {
                continue;
            }
        } else {
            sleep_until(since + timers.idle()).await;
            // A member's spare must be ready before the first large entry.
            if !peers.0.timers.is_quiet && route.is_alive() {
                peers.open_spare(route);
            }
        }

        let found = tokio::select! {
            biased;
            () = monitor.read_after(since) => None,
            found = async { Box::pin(search(peers, route, liveness, timers)).await } => found,
        };
        if let Some(next) = found {
            return next;
        }
        since = monitor.last_read().filter(|read| *read > since).unwrap_or_else(Instant::now);
    }
}

/// Pings a silent route, and then looks for another in rounds. The probes of a round go on during the next ones, because a
/// slow link takes several round trips to connect.
///
/// A client sidecar has no HTTP/2 pings that would end the streams of a silent route. So it gives that up after a few rounds,
/// even if no other answers. It keeps a route that is still connecting, and returns `None` then.
async fn search(peers: &Peers, route: &Arc<Route>, liveness: &Liveness, timers: RouteTimers) -> Option<Arc<Route>> {
    let (monitor, spread) = (&route.main.monitor, peers.spread());
    let ping_time = || monitor.with_round_trips(timers.ping()) + spread.period() / 2 + spread.patience();
    peers.ping_in_background(route);
    // Bulk fills the queues of a slow link, where TCP then loses packets and waits.
    let carries_bulk = route.connections().any(|it| it.monitor.carries_bulk());
    sleep(ping_time() + if carries_bulk { IDLE } else { Duration::ZERO }).await;

    // Sidecars start with different relays, which spreads the load.
    let mut first_relay = usize::from(peers.sender().run.to_le_bytes()[0]);
    let mut probes = FuturesUnordered::new();
    let rounds = if peers.0.timers.is_quiet { limits::RELAY_SEARCHES_MAX } else { usize::MAX };
    for _ in 0..rounds {
        liveness.silent.notify_waiters();
        spread.expect_busy();
        if liveness.is_reported_down() {
            break;
        }

        let mut candidates = candidates(peers, route, &mut first_relay);
        // A member that is only busy must not get several handshakes from each client of a fleet.
        candidates.retain(|relay| relay.is_some() || probes.is_empty() || !spread.is_fleet());
        probes.extend(candidates.into_iter().map(|relay| probe(peers, &route.destination, relay)));
        peers.ping_in_background(route);

        let round_ends =
            Instant::now() + spread.slot_after(monitor.with_round_trips(timers.idle()) + spread.patience());
        while let Ok(Some(probed)) = timeout_at(round_ends, probes.next()).await {
            if probed.is_some() {
                sleep(HEAD_START).await;
                return probed;
            }
        }
        sleep_until(round_ends).await;
    }
    monitor.last_read().map(|_| peers.open_route(Destination { relay: None, ..route.destination.clone() }))
}

/// Returns the relays to try, and `None` for a new direct connection. The next call starts after the relays of this one.
fn candidates(peers: &Peers, route: &Route, first_relay: &mut usize) -> Vec<Option<Arc<Route>>> {
    let mut relays = peers.live_direct_routes();
    relays.retain(|relay| relay.destination.member != route.destination.member);
    *first_relay %= relays.len().max(1);
    relays.rotate_left(*first_relay);
    relays.truncate(limits::RELAYS_ASKED_MAX);
    *first_relay += relays.len();

    // A direct route whose ping has failed dials again by itself.
    let direct = (!route.is_direct() || route.is_pinging.load(Ordering::Relaxed)).then_some(None);
    direct.into_iter().chain(relays.into_iter().map(Some)).collect()
}

/// Opens a new route, direct or through `relay`, and returns it if the peer answers on it.
async fn probe(peers: &Peers, to: &Destination, relay: Option<Arc<Route>>) -> Option<Arc<Route>> {
    let limit = peers.spread().stall_timeout();
    if let Some(relay) = &relay
        && relay.ping(Some(&to.member), limit).await != (PingResult::Answered { can_relay: true })
    {
        return None;
    }
    let relay = relay.map(|relay| relay.destination.member.clone());
    let route = peers.open_route(Destination { relay, ..to.clone() });
    route.ping(None, limit).await.is_answered().then_some(route)
}

/// Waits until a direct route has answered several pings in a row: a link that flaps stays relayed.
async fn stable_direct(peers: &Peers, to: &Destination) -> Arc<Route> {
    'reconnect: loop {
        let route = peers.open_route(Destination { relay: None, ..to.clone() });
        for _ in 0..limits::DIRECT_PINGS {
            sleep(IDLE).await;
            if !route.answers_promptly().await {
                continue 'reconnect;
            }
        }
        return route;
    }
}

/// Closes a replaced route once no response can arrive on it. Append streams, watches and snapshots then resume on the
/// new route.
async fn drain(route: Arc<Route>) {
    if route.is_alive() {
        // Hellos and other unary calls do not use the link, so give them time too.
        sleep(IDLE).await;
        while route.connections().any(|it| it.link.has_calls()) && route.answers_promptly().await {
            sleep(IDLE).await;
        }
    }
    route.close();
}
