//! Presence by probe: an application without any Coterie code is a group member while its probe succeeds.

use std::io;
use std::time::Duration;

use coterie_core::Rejection;
use coterie_core::config::{Application, Probe};
use coterie_env::{Env, Stream};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::{JoinParams, MemberOptions, MembershipGuard, PresenceKind, Presences};
use crate::base::deadline::Deadline;

/// The result of one probe.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ProbeResult {
    /// The application responds as expected.
    Healthy,
    /// Nothing listens on the address.
    Closed(String),
    /// The application is silent or returns an error, and may still act.
    Unhealthy(String),
}

/// What to do after a probe.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ProbeAction {
    /// Join, or stay in the group.
    Join,
    /// Change nothing.
    Wait,
    /// The application is gone: leave at once.
    LeaveNow,
    /// The application may still act: leave once its promise has ended.
    LeaveLater,
}

/// Counts consecutive failures.
#[derive(Debug)]
pub(super) struct FailureCounter {
    failures_max: u32,
    failures: u32,
}

impl FailureCounter {
    pub(super) fn new(failures_max: u32) -> Self {
        Self { failures_max, failures: 0 }
    }

    pub(super) fn observe(&mut self, result: &ProbeResult) -> ProbeAction {
        if *result == ProbeResult::Healthy {
            self.failures = 0;
            return ProbeAction::Join;
        }
        self.failures = self.failures.saturating_add(1);
        match result {
            ProbeResult::Closed(_) if self.failures >= self.failures_max => ProbeAction::LeaveNow,
            ProbeResult::Unhealthy(_) if self.failures >= self.failures_max => ProbeAction::LeaveLater,
            ProbeResult::Healthy | ProbeResult::Closed(_) | ProbeResult::Unhealthy(_) => ProbeAction::Wait,
        }
    }
}

impl Presences {
    /// Starts probing the configured application. Its member joins when it is healthy and leaves when it is not. After
    /// a recovery or a lost session it rejoins, last in the order of succession (D3). Call once.
    pub fn start_probe(&self, application: &Application) {
        let this = self.clone();
        let application = application.clone();
        self.spawn("presence-probe", async move {
            tokio::select! {
                () = this.probe(application) => {}
                () = this.0.probing.cancelled() => {}
            }
        });
    }

    async fn probe(&self, application: Application) {
        let interval = Duration::from_millis(application.interval_ms);
        let mut failures = FailureCounter::new(application.failures);
        let mut membership: Option<MembershipGuard> = None;
        let mut last_failure = None;
        loop {
            let result = probe_once(&self.0.env, &application.probe, interval).await;
            membership = membership.filter(|membership| membership.ended().borrow().is_none());
            match failures.observe(&result) {
                ProbeAction::Join if membership.is_none() => match self.join_probed(&application).await {
                    Ok(joined) => (membership, last_failure) = (Some(joined), None),
                    Err(rejection) => {
                        if last_failure.replace(rejection.code) != Some(rejection.code) {
                            tracing::warn!(group = %application.group, %rejection, "join for the probed application failed, retrying");
                        }
                    }
                },
                ProbeAction::Join | ProbeAction::Wait => {}
                ProbeAction::LeaveNow => {
                    if membership.take().is_some() {
                        tracing::info!(group = %application.group, ?result, "probe refused, leaving group");
                    }
                }
                ProbeAction::LeaveLater => {
                    if let Some(membership) = membership.take() {
                        tracing::info!(group = %application.group, ?result, "probe failed, leaving group once its promise ends");
                        membership.leave_after_promise().await;
                    }
                }
            }
            tokio::time::sleep(interval).await;
        }
    }

    async fn join_probed(&self, application: &Application) -> Result<MembershipGuard, Rejection> {
        let partition_group = application.partition_group.as_ref().map(|name| name.as_str());
        let join = JoinParams {
            location: self.0.router.locate(partition_group, &(&application.group).into())?,
            metadata: application.metadata.clone(),
            zone: String::new(),
            candidate: true,
            kind: PresenceKind::Probe,
            options: MemberOptions::default(),
            is_brief: true,
            request: self.0.router.mint(),
            minted: true,
            deadline: Deadline::for_request(&self.0.env),
        };
        self.join(join).await.map(|(membership, _)| membership)
    }
}

/// Probes once, for at most `limit`.
async fn probe_once(env: &Env, probe: &Probe, limit: Duration) -> ProbeResult {
    let probing = async {
        match probe {
            Probe::Http { address, path } => {
                let stream = env.network.connect(&address.to_string()).await?;
                http_get(stream, &address.to_string(), path).await
            }
            Probe::Tcp(address) => env.network.connect(&address.to_string()).await.map(|_| ProbeResult::Healthy),
            Probe::Socket(path) => tokio::net::UnixStream::connect(path).await.map(|_| ProbeResult::Healthy),
        }
    };
    match tokio::time::timeout(limit, probing).await {
        Ok(Ok(result)) => result,
        Ok(Err(error)) if is_closed(&error) => ProbeResult::Closed(error.to_string()),
        Ok(Err(error)) => ProbeResult::Unhealthy(error.to_string()),
        Err(_) => ProbeResult::Unhealthy("no response in time".to_owned()),
    }
}

/// Returns whether nothing listens on the address, which includes a missing socket file.
fn is_closed(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::ConnectionRefused | io::ErrorKind::NotFound)
}

/// Sends a plain GET and checks only the status. An HTTP library would refuse a response that ends after its status line,
/// as that of a shell script may.
async fn http_get(mut stream: Box<dyn Stream>, host: &str, path: &str) -> io::Result<ProbeResult> {
    let request = format!(
        "GET {path} HTTP/1.1\r\nHost: {host}\r\nUser-Agent: coterie-probe\r\nAccept: */*\r\nConnection: close\r\n\r\n"
    );
    stream.write_all(request.as_bytes()).await?;
    let mut line = Vec::new();
    let mut buffer = [0_u8; STATUS_LINE_BYTES_MAX];
    while !line.contains(&b'\n') && line.len() < STATUS_LINE_BYTES_MAX {
        let read = stream.read(&mut buffer).await?;
        if read == 0 {
            break;
        }
        line.extend_from_slice(&buffer[..read]);
    }
    Ok(classify_response(&line))
}

/// How much of a response is read; the status is in the first few bytes.
const STATUS_LINE_BYTES_MAX: usize = 256;

/// Classifies a response by its status line: 2xx and 3xx are healthy.
pub(super) fn classify_response(answer: &[u8]) -> ProbeResult {
    let text = String::from_utf8_lossy(answer);
    let line = text.lines().next().unwrap_or_default();
    let mut words = line.split(' ');
    let protocol = words.next().unwrap_or_default();
    let status: Option<u16> = words.next().and_then(|status| status.parse().ok());
    match status {
        Some(200..=399) if protocol.starts_with("HTTP/") => ProbeResult::Healthy,
        Some(_) | None => ProbeResult::Unhealthy(format!("responded `{line}`")),
    }
}
