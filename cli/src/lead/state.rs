//! Lets `coterie probe` learn whether the command runs: `coterie lead` writes its state to each connection of a Unix
//! socket. Unlike a file, a socket stops responding when its process is dead or stuck.

use std::io::ErrorKind;
use std::os::unix::fs::FileTypeExt as _;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::watch;

/// The environment variable with the socket's path.
pub(crate) const SOCKET: &str = "COTERIE_LEAD_SOCKET";
/// A `coterie lead` that takes longer to respond counts as stuck.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The delay after a failed accept.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(500);

#[derive(Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(crate) enum LeadState {
    Waiting,
    Running { uptime: Duration },
}

/// Serves the state, if a socket is configured. `started` holds the start time of the command while it runs.
pub(super) async fn serve(started: watch::Receiver<Option<Instant>>) -> anyhow::Result<()> {
    let Some(path) = std::env::var_os(SOCKET) else { return Ok(()) };
    // The first `coterie lead` of a container owns the socket. Later ones come from its command or from `kubectl exec`.
    if UnixStream::connect(&path).await.is_ok() {
        return Ok(());
    }
    let listener = bind(path.as_ref()).with_context(|| format!("{SOCKET}: listen at {}", path.display()))?;
    tokio::spawn(async move {
        loop {
            let Ok((mut stream, _)) = listener.accept().await else {
                tokio::time::sleep(ACCEPT_BACKOFF).await;
                continue;
            };
            let state = started.borrow().map_or(LeadState::Waiting, |at| LeadState::Running { uptime: at.elapsed() });
            // The probe may have given up.
            let _ = stream.write_all(&serde_json::to_vec(&state).expect("the state is plain data")).await;
        }
    });
    Ok(())
}

/// Replaces the socket that an earlier process left behind.
fn bind(path: &Path) -> std::io::Result<UnixListener> {
    if path.metadata().is_ok_and(|file| file.file_type().is_socket()) {
        std::fs::remove_file(path)?;
    }
    UnixListener::bind(path)
}

/// Reads the state. Returns `None` if no `coterie lead` runs.
pub(crate) async fn query() -> anyhow::Result<Option<LeadState>> {
    let Some(path) = std::env::var_os(SOCKET) else { return Ok(None) };
    let mut response = Vec::new();
    let read = async { UnixStream::connect(&path).await?.read_to_end(&mut response).await };
    match tokio::time::timeout(TIMEOUT, read).await.context("`coterie lead` does not respond")? {
        Ok(_) => serde_json::from_slice(&response).map(Some).context("read the state of `coterie lead`"),
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::ConnectionRefused) => Ok(None),
        Err(error) => Err(error).with_context(|| format!("{SOCKET}: connect to {}", path.display())),
    }
}
