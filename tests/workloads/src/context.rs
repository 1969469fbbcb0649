//! The context in which the clients of one sidecar run.

use std::future::Future;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use coterie_env::Clock;
use tonic::transport::Channel;
use tonic::{Response, Status};

use crate::call::pace;
use crate::history::{History, Observations};
use crate::progress::Activity;
use crate::rng::SeededRng;

/// Everything that the clients of one sidecar need.
#[derive(Clone)]
pub struct ClientContext {
    /// The sidecar's member name, which prefixes the clients' names.
    pub member: String,
    /// How often the clients have restarted. Each run draws different random numbers.
    pub run: u32,
    /// The seed of the test.
    pub seed: u64,
    /// The clock of the clients' machine.
    pub clock: Arc<dyn Clock>,
    /// Returns a channel to the sidecar that connects lazily and reconnects.
    pub connect: Arc<dyn Fn() -> Channel + Send + Sync>,
    /// The shared history.
    pub history: History,
}

/// One client: its name in the history, its random numbers and its context.
pub(crate) struct Actor {
    pub(crate) name: String,
    pub(crate) rng: SeededRng,
    pub(crate) context: ClientContext,
}

impl ClientContext {
    /// Creates a client.
    pub(crate) fn client(&self, what: &str) -> Arc<Actor> {
        let name = format!("{}.{what}", self.member);
        let rng = SeededRng::new(self.seed, &format!("{name}-{}", self.run));
        Arc::new(Actor { name, rng, context: self.clone() })
    }

    /// Returns a channel to the sidecar.
    pub(crate) fn channel(&self) -> Channel {
        (self.connect)()
    }
}

impl Actor {
    /// Returns the monotonic time of the client's machine.
    pub(crate) fn now_ms(&self) -> u64 {
        self.context.clock.monotonic_ms()
    }

    /// Pauses between two actions: for a random time in this range, and for the common backoff.
    pub(crate) async fn rest(&self, min_ms: u64, max_ms: u64) {
        let backoff = self.observations().backoff;
        pace(self.rng.millis(min_ms, max_ms) + backoff).await;
    }

    /// Adds a line to the trace.
    pub(crate) fn note(&self, what: &str) {
        self.context.history.note(&self.name, what);
    }

    /// Locks and returns the observations.
    pub(crate) fn observations(&self) -> MutexGuard<'_, Observations> {
        self.context.history.observations()
    }

    /// Records that an activity took place through this client's sidecar.
    pub(crate) fn record_progress(&self, activity: Activity) {
        self.observations().progress.insert((self.context.member.clone(), activity));
    }

    /// Awaits a call. Returns `None` and adds a line to the trace if the call fails or takes 1.5 times its timeout.
    pub(crate) async fn call<A>(
        &self,
        what: &str,
        timeout: Duration,
        call: impl Future<Output = Result<Response<A>, Status>>,
    ) -> Option<A> {
        let why = match tokio::time::timeout(timeout + timeout / 2, call).await {
            Ok(Ok(response)) => return Some(response.into_inner()),
            Ok(Err(status)) => status.message().to_owned(),
            Err(_) => "no response".to_owned(),
        };
        self.note(&format!("{what}: {why}"));
        None
    }
}

/// Counts a write as in flight whose effect the end of a run awaits: a task, an entry that ends, a schedule or a
/// claim to be removed. The clients that observe those effects keep running until none is left.
pub(crate) struct Submitting(Arc<Actor>);

impl Submitting {
    /// Returns `None` if the clients must stop.
    pub(crate) fn begin(actor: &Arc<Actor>) -> Option<Self> {
        let mut observations = actor.observations();
        if observations.is_stopping {
            return None;
        }
        observations.submitting += 1;
        drop(observations);
        Some(Self(actor.clone()))
    }
}

impl Drop for Submitting {
    fn drop(&mut self) {
        self.0.observations().submitting -= 1;
    }
}
