//! Chooses the route to one peer. One task runs for each peer that is dialled.
//!
//! | route | event | next route | the former route |
//! |---|---|---|---|
//! | direct | it is silent, and the peer answers through a relay | relayed | closes at once |
//! | relayed | it is silent, and the peer answers directly or through a relay | the first that answers | closes at once |
//! | relayed | the peer answers several direct pings in a row | direct | closes once its calls are answered |
//! | any | it is silent, and so is every other one, or the topology reports the peer as down | the same; on a client sidecar, one that is not connected | stays; closes |
//!
//! [`crate::transport::liveness`] says when a route is checked. A slow route that still delivers bytes is not silent.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use crate::base::limits;
use crate::transport::client::Peers;
use crate::transport::liveness::{Liveness, RouteTimers};
use crate::transport::route::{Destination, Route};
use crate::transport::spread::Spread;

const IDLE: Duration = Duration::from_millis(limits::ROUTE_IDLE_MS);

/// Keeps a working route to the peer of `route`, until the peer's address changes or is forgotten.
pub(super) async fn run(peers: Peers, mut route: Arc<Route>, liveness: Arc<Liveness>) {
    loop {
        let next = tokio::select! {
            biased;
            () = route.monitor.closed.cancelled() => return,
            next = replacement(&peers, &route, &liveness) => next,
            next = stable_direct(&peers, &route.destination), if !route.is_direct() => next,
        };
        if !peers.replace_route(&route, &next) {
            return;
        }
        let Destination { member, address, relay } = &next.destination;
        match relay {
            Some(relay) => tracing::warn!(%member, address, %relay, "peer does not answer directly, using a relay"),
            None if !next.is_alive() => tracing::debug!(%member, "peer does not answer, closing its connection"),
            None => tracing::info!(%member, "peer answers directly, leaving the relay"),
        }
        peers.0.env.spawn.spawn("drain-route", Box::pin(drain(std::mem::replace(&mut route, next))));
    }
}

/// Waits until `route` is silent while another route answers, and returns that one. A client sidecar has no HTTP/2 pings
/// that would end the streams of a silent route, so it gives that up even if no other answers.
async fn replacement(peers: &Peers, route: &Route, liveness: &Liveness) -> Arc<Route> {
    // A relay closes a tunnel that moves nothing.
    let timers = if route.is_direct() { peers.0.timers } else { RouteTimers::MEMBER };
    // Sidecars start with different relays, which spreads the load.
    let mut first_relay = usize::from(peers.sender().run.to_le_bytes()[0]);
    let (mut since, mut searches) = (Instant::now(), 0);
    loop {
        if timers.is_quiet && searches == 0 {
            liveness.check_due(timers, || route.monitor.last_read()).await;
            since = Instant::now();
            let patience = peers.spread().patience();
            if !patience.is_zero() {
                sleep(peers.spread().slot_after(patience)).await;
            }
            if liveness.is_reported_down() && route.monitor.last_read().is_none() {
                continue;
            }
        } else if timers.is_quiet {
            sleep(peers.spread().slot_after(timers.idle())).await;
        } else {
            sleep_until(since + timers.idle()).await;
        }
        if let Some(read) = read_since(route, since, timers, peers.spread()).await {
            (since, searches) = (read, 0);
            continue;
        }
        liveness.silent.notify_waiters();
        peers.spread().expect_busy();

        let unconnected = || peers.open_route(Destination { relay: None, ..route.destination.clone() });
        if liveness.is_reported_down() {
            return unconnected();
        }
        if let Some(next) = search(peers, route, since, &mut first_relay).await {
            return next;
        }
        searches = if route.monitor.last_read() > Some(since) { 0 } else { searches + 1 };
        if peers.0.timers.is_quiet && searches == limits::RELAY_SEARCHES_MAX {
            return unconnected();
        }
        since = Instant::now();
    }
}

/// Returns when the route last received bytes, if that was after `since`. Pings a route that has received none.
async fn read_since(route: &Route, since: Instant, timers: RouteTimers, spread: &Spread) -> Option<Instant> {
    if route.monitor.last_read() <= Some(since) {
        let deadline = Instant::now() + timers.ping() + spread.period() / 2 + spread.patience();
        if timeout_at(deadline, route.answers()).await == Ok(true) && timers.is_quiet {
            return route.monitor.last_read();
        }
        // Any byte that arrives counts.
        sleep_until(deadline).await;
    }
    route.monitor.last_read().filter(|read| *read > since)
}

/// Returns another route on which the peer answers, while `route` has been silent `since`. The next search starts after
/// the relays of this one.
async fn search(peers: &Peers, route: &Route, since: Instant, first_relay: &mut usize) -> Option<Arc<Route>> {
    let mut relays = peers.live_direct_routes();
    relays.retain(|relay| relay.destination.member != route.destination.member);
    *first_relay %= relays.len().max(1);
    relays.rotate_left(*first_relay);
    relays.truncate(limits::RELAYS_ASKED_MAX);
    *first_relay += relays.len();

    let direct = (!route.is_direct()).then_some(None);
    let candidates = direct.into_iter().chain(relays.into_iter().map(Some));
    let mut probes: FuturesUnordered<_> = candidates.map(|relay| probe(peers, &route.destination, relay)).collect();
    while let Some(probed) = probes.next().await {
        // A peer that was only paused answers on all routes at once.
        if probed.is_some() && route.monitor.last_read() <= Some(since) {
            return probed;
        }
    }
    None
}

/// Opens a new route, direct or through `relay`, and returns it if the peer answers on it.
async fn probe(peers: &Peers, to: &Destination, relay: Option<Arc<Route>>) -> Option<Arc<Route>> {
    if let Some(relay) = &relay
        && !relay.relays_to(&to.member).await
    {
        return None;
    }
    let relay = relay.map(|relay| relay.destination.member.clone());
    let route = peers.open_route(Destination { relay, ..to.clone() });
    route.answers().await.then_some(route)
}

/// Waits until a direct route has answered several pings in a row: a link that flaps stays relayed.
async fn stable_direct(peers: &Peers, to: &Destination) -> Arc<Route> {
    'reconnect: loop {
        let route = peers.open_route(Destination { relay: None, ..to.clone() });
        for _ in 0..limits::DIRECT_PINGS {
            sleep(IDLE).await;
            if !route.answers().await {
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
        while route.link.has_calls() && route.answers().await {
            sleep(IDLE).await;
        }
    }
    route.close();
}
