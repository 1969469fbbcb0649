//! The runtime on which openraft spawns its tasks and draws its election timeouts.

use std::future::Future;

use coterie_env::Env;
#[cfg(not(feature = "sim"))]
use openraft::impls::TokioRuntime;

#[cfg(feature = "sim")]
mod gated;

/// openraft's runtime: tokio.
#[cfg(not(feature = "sim"))]
pub(crate) type Runtime = TokioRuntime;

/// openraft's runtime in the simulator: tokio with seeded randomness, and with tasks that pause with their process.
/// Every call that makes openraft spawn a task or draw a random number must run inside [`seeded`].
#[cfg(feature = "sim")]
pub(crate) type Runtime = openraft::rt::deterministic_rng::DeterministicRng<gated::Gated>;

/// Runs a call into openraft. Outside the simulator openraft uses the thread's random generator, so this only awaits
/// the call.
#[cfg(not(feature = "sim"))]
pub(crate) async fn seeded<F: Future>(_env: &Env, call: F) -> F::Output {
    call.await
}

/// Runs a call into openraft so that the call and the tasks that it spawns draw their randomness from [`Env::random`].
#[cfg(feature = "sim")]
pub(crate) async fn seeded<F: Future>(env: &Env, call: F) -> F::Output {
    Runtime::scope(env.random.next_u64(), call).await
}
