//! The exit statuses by which a script tells an expected outcome from a failure.

use std::time::Duration;

/// The arguments are invalid, as clap reports it.
pub(crate) const USAGE: u8 = 2;
/// The entry, task or schedule does not exist.
pub(crate) const NOT_FOUND: u8 = 3;
/// A condition does not hold, or a sum is out of range.
pub(crate) const CONDITION_FAILED: u8 = 4;
/// The awaited task has failed.
const TASK_FAILED: u8 = 5;
/// `EX_TEMPFAIL` of sysexits.h: the same command may succeed later.
pub(crate) const TEMPORARY_FAILURE: u8 = 75;

/// An outcome that has its own exit status.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
struct Outcome {
    status: u8,
    message: String,
}

/// Returns an error that ends the program with this status and message.
pub(crate) fn with(status: u8, message: impl Into<String>) -> anyhow::Error {
    Outcome { status, message: message.into() }.into()
}

/// Waits for at most `limit`. `missing` says what is the case if the time passes.
pub(crate) async fn within<T>(
    limit: Option<Duration>,
    missing: &str,
    wait: impl Future<Output = T>,
) -> anyhow::Result<T> {
    let Some(limit) = limit else { return Ok(wait.await) };
    tokio::time::timeout(limit, wait).await.map_err(|_| with(TEMPORARY_FAILURE, format!("{missing} after {limit:?}")))
}

/// Returns the exit status for an error.
pub fn status(error: &anyhow::Error) -> u8 {
    match error.downcast_ref().map(coterie_client::Error::code) {
        Some("entry_unknown" | "task_unknown") => NOT_FOUND,
        Some("revision_mismatch" | "out_of_range") => CONDITION_FAILED,
        Some("task_failed") => TASK_FAILED,
        _ => error.downcast_ref::<Outcome>().map_or(1, |outcome| outcome.status),
    }
}
