//! Restarts the members of `coterie up` that exit.

use std::time::{Duration, Instant};

use serde_json::json;

use crate::local::LocalCluster;
use crate::output::Format;

const POLL: Duration = Duration::from_millis(100);
/// The bounds of the delay for a member that fails by itself.
const BACKOFF_MIN: Duration = Duration::from_secs(1);
const BACKOFF_MAX: Duration = Duration::from_secs(30);

/// The last exit of a member.
#[derive(Clone, Default)]
struct Outage {
    /// `None` while the member runs.
    since: Option<Instant>,
    delay: Duration,
}

/// Restarts members forever. It ignores output errors, so that the cluster outlives a reader that only waited for
/// `ready`.
pub(super) async fn run(cluster: &LocalCluster, delay: Duration, format: Format) {
    let mut outages = vec![Outage::default(); cluster.members().len()];
    loop {
        for (index, outage) in outages.iter_mut().enumerate() {
            let member = cluster.member(index);
            let name = &member.name;
            let (cause, has_failed) = if let Some(status) = cluster.exit_status(index) {
                // Forgets the process ID, which the system may reuse.
                let _ = cluster.kill(index);
                (status.to_string(), status.code().is_some_and(|code| code != 0))
            } else if outage.since.take_if(|since| since.elapsed() >= outage.delay).is_none() {
                continue;
            } else if let Err(error) = cluster.spawn(index) {
                (format!("{error:#}"), true)
            } else {
                let pid = cluster.pid(index).unwrap_or_default();
                let restarted = json!({"event": "restarted", "member": name, "pid": pid});
                let _ = format.event(format_args!("{name} restarted with pid {pid}"), &restarted);
                continue;
            };
            let backoff = outage.delay.saturating_mul(2).clamp(BACKOFF_MIN, BACKOFF_MAX);
            let delay = if has_failed { delay.max(backoff) } else { delay };
            *outage = Outage { since: Some(Instant::now()), delay };
            let log = member.log_file().display().to_string();
            let _ = format.event(
                format_args!("{name} exited ({cause}); restarting it with its data in {delay:?}; log: {log}"),
                &json!({"event": "exited", "member": name, "cause": cause, "restart_ms": delay.as_millis().to_string()}),
            );
        }
        tokio::time::sleep(POLL).await;
    }
}
