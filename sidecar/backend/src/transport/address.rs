//! Dials a peer by its name, or at its last known IP address while DNS is slow or down.
//!
//! Every dial asks DNS, because a replaced pod has another address. Concurrent dials share one lookup. The lookup outlives
//! them, so a late answer serves the next dial.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use coterie_env::{Env, Stream};
use futures_util::FutureExt as _;
use futures_util::future::{ready, select_ok};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

/// How long a dial by name may take before it also tries the last known address.
const LOOKUP_HEAD_START: Duration = Duration::from_millis(250);
/// How long the duration of a finished lookup is reported.
const LOOKUP_REPORTED: Duration = Duration::from_secs(30);
/// The pause before a slow lookup is repeated to learn whether DNS has recovered.
const LOOKUP_RECHECK: Duration = Duration::from_secs(5);

/// The address of one peer. Clones share what is known about it.
#[derive(Clone)]
pub(super) struct PeerAddress {
    /// `host:port`.
    name: String,
    state: watch::Sender<AddressState>,
}

#[derive(Default)]
struct AddressState {
    /// The latest news: the source of the peer's last hello, or a changed result of a lookup. A cache may repeat an old one.
    known: Vec<SocketAddr>,
    last_resolved: Vec<SocketAddr>,
    /// The start of the lookup in flight.
    resolving_since: Option<Instant>,
    last_lookup: Option<Lookup>,
}

struct Lookup {
    ended: Instant,
    duration: Duration,
    result: Result<Vec<SocketAddr>, String>,
}

/// An open TCP connection.
pub(super) struct DialledStream {
    pub(super) stream: Box<dyn Stream>,
    pub(super) round_trip: Duration,
    /// DNS has not confirmed the address, so another process may have it by now.
    pub(super) is_from_memory: bool,
}

impl PeerAddress {
    pub(super) fn new(name: &str) -> Self {
        Self { name: name.to_owned(), state: watch::Sender::default() }
    }

    /// Records the source address of the peer's hello.
    pub(super) fn remember(&self, ip: IpAddr) {
        if let Some(port) = self.name.rsplit_once(':').and_then(|(_, port)| port.parse().ok()) {
            self.state.send_modify(|state| state.known = vec![SocketAddr::new(ip, port)]);
        }
    }

    pub(super) fn is_remembered(&self) -> bool {
        !self.state.borrow().known.is_empty()
    }

    /// Returns how long a recent lookup took, or how long the one in flight has taken if that is longer.
    pub(super) fn lookup_time(&self) -> Duration {
        let state = self.state.borrow();
        let recent = state.last_lookup.as_ref().filter(|lookup| lookup.ended.elapsed() < LOOKUP_REPORTED);
        recent.map(|lookup| lookup.duration).max(state.resolving_since.map(|since| since.elapsed())).unwrap_or_default()
    }

    /// Repeats a slow lookup now and then, so that [`Self::lookup_time`] stays current without a dial.
    pub(super) fn recheck(&self, env: &Env) {
        let is_due = |lookup: &Lookup| lookup.duration > LOOKUP_HEAD_START && lookup.ended.elapsed() > LOOKUP_RECHECK;
        if self.state.borrow().last_lookup.as_ref().is_some_and(is_due) {
            self.start_lookup(env);
        }
    }

    pub(super) async fn dial(&self, env: &Env) -> io::Result<DialledStream> {
        if let Ok(literal) = self.name.parse() {
            return connect(env, &[literal], false).await;
        }

        let head_start = if self.lookup_time() > LOOKUP_HEAD_START { Duration::ZERO } else { LOOKUP_HEAD_START };
        self.start_lookup(env);
        let mut by_name = async { connect(env, &self.resolved().await?, false).await }.boxed();
        match timeout(head_start, &mut by_name).await {
            Ok(Err(error)) if error.kind() != io::ErrorKind::ConnectionRefused => by_name = ready(Err(error)).boxed(),
            Ok(result) => return result,
            Err(_) => {}
        }

        let resolved = self.resolved().now_or_never().and_then(Result::ok).unwrap_or_default();
        let mut known = self.state.borrow().known.clone();
        known.retain(|address| !resolved.contains(address));
        if known.is_empty() {
            return by_name.await;
        }

        let from_memory = async move {
            match connect(env, &known, true).await {
                // The peer's process is down. Its callers must learn that without waiting for DNS.
                Err(error) if resolved.is_empty() && error.kind() == io::ErrorKind::ConnectionRefused => Ok(Err(error)),
                other => other.map(Ok),
            }
        };
        select_ok([by_name.map(|dialled| dialled.map(Ok)).boxed(), from_memory.boxed()]).await?.0
    }

    /// Starts a lookup, unless one is in flight.
    fn start_lookup(&self, env: &Env) {
        let started = Instant::now();
        let claim = |state: &mut AddressState| {
            let is_idle = state.resolving_since.is_none();
            state.resolving_since.get_or_insert(started);
            is_idle
        };
        if !self.state.send_if_modified(claim) {
            return;
        }

        let (Self { name, state }, network) = (self.clone(), env.network.clone());
        let lookup = async move {
            let result = network.resolve(&name).await.map_err(|error| format!("look up {name}: {error}"));
            state.send_modify(|state| {
                if let Some(resolved) = result.as_ref().ok().filter(|resolved| **resolved != state.last_resolved) {
                    state.last_resolved.clone_from(resolved);
                    state.known.clone_from(resolved);
                }
                state.resolving_since = None;
                state.last_lookup = Some(Lookup { ended: Instant::now(), duration: started.elapsed(), result });
            });
        };
        env.spawn.spawn("lookup", Box::pin(lookup));
    }

    /// Waits for the result of the lookup that was started last.
    async fn resolved(&self) -> io::Result<Vec<SocketAddr>> {
        let mut states = self.state.subscribe();
        let state = states.wait_for(|state| state.resolving_since.is_none()).await.expect("`self` has the sender");
        state.last_lookup.as_ref().expect("a lookup was started").result.clone().map_err(io::Error::other)
    }
}

/// Connects to the first of the addresses that accepts.
async fn connect(env: &Env, addresses: &[SocketAddr], is_from_memory: bool) -> io::Result<DialledStream> {
    let mut failure = io::Error::new(io::ErrorKind::AddrNotAvailable, "the name resolves to no address");
    for address in addresses {
        let started = Instant::now();
        match env.network.connect(&address.to_string()).await {
            Ok(stream) => return Ok(DialledStream { stream, round_trip: started.elapsed(), is_from_memory }),
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use coterie_env::{Listener, Network};

    use super::*;

    /// Resolves every name to 192.0.2.1, and drops what is not sent to `listening`.
    struct FakeNetwork {
        lookup_time: Duration,
        listening: &'static str,
    }

    #[async_trait::async_trait]
    impl Network for FakeNetwork {
        async fn connect(&self, address: &str) -> io::Result<Box<dyn Stream>> {
            if address == self.listening { Ok(Box::new(tokio::io::empty())) } else { std::future::pending().await }
        }

        async fn resolve(&self, _: &str) -> io::Result<Vec<SocketAddr>> {
            tokio::time::sleep(self.lookup_time).await; // plays a slow name server
            Ok(vec![([192, 0, 2, 1], 7301).into()])
        }

        async fn listen(&self, _: &str) -> io::Result<Box<dyn Listener>> {
            Err(io::ErrorKind::Unsupported.into())
        }
    }

    async fn time_to_dial(address: &PeerAddress, lookup_time: Duration, listening: &'static str) -> Duration {
        let env = Env { network: Arc::new(FakeNetwork { lookup_time, listening }), ..coterie_env::real() };
        let start = Instant::now();
        timeout(Duration::from_secs(60), address.dial(&env)).await.expect("it does not hang").expect("it connects");
        start.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_first_dial_waits_for_slow_dns() {
        let (address, slow) = (PeerAddress::new("member:7301"), Duration::from_secs(3));
        assert_eq!(time_to_dial(&address, slow, "192.0.2.1:7301").await, slow);
        assert!(time_to_dial(&address, slow, "192.0.2.1:7301").await < LOOKUP_HEAD_START);
    }

    #[tokio::test(start_paused = true)]
    async fn a_moved_peer_is_dialled_at_the_source_of_its_hello_while_dns_repeats_the_old_address() {
        let address = PeerAddress::new("member:7301");
        time_to_dial(&address, Duration::ZERO, "192.0.2.1:7301").await;
        address.remember([192, 0, 2, 2].into());
        assert_eq!(time_to_dial(&address, Duration::ZERO, "192.0.2.2:7301").await, LOOKUP_HEAD_START);
    }
}
