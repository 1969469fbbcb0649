//! Keeps incoming connections from the file descriptors that the log and the outgoing connections need, and those of
//! applications within their memory.

use std::time::Duration;

use coterie_env::Env;

use super::limits::{BACKOFF_MS_MAX, SPARE_DESCRIPTORS_MAX};

/// Those who connect to a listener.
#[derive(Clone, Copy, Debug)]
pub enum Callers {
    /// They leave descriptors for the peers too.
    Applications,
    /// Members and client sidecars.
    Peers,
    /// Those of the health port. A probe that waited would get the sidecar killed.
    Probes,
}

impl Callers {
    /// Returns how many of `limit` descriptors their connections leave free.
    fn spare(self, limit: u64) -> u64 {
        let for_applications = (limit / 4).min(SPARE_DESCRIPTORS_MAX);
        match self {
            Self::Applications => for_applications,
            Self::Peers => for_applications / 2,
            Self::Probes => for_applications / 4,
        }
    }

    /// Waits until one more of their connections may be accepted. It waits in the listener's backlog meanwhile.
    pub async fn wait_for_room(self, env: &Env) {
        let open = &env.budgets.open;
        if matches!(self, Self::Applications) && !open.has_room() {
            tracing::warn!(
                mib = open.size() >> 20,
                "connections and watches fill their memory, further connections wait"
            );
            open.room().await;
        }

        let exhausted = || env.network.descriptors().filter(|it| it.lowest_free + self.spare(it.limit) >= it.limit);
        let Some(descriptors) = exhausted() else { return };

        tracing::warn!(callers = ?self, limit = descriptors.limit, "too many open files, further connections wait");
        while exhausted().is_some() {
            tokio::time::sleep(Duration::from_millis(BACKOFF_MS_MAX)).await;
        }
    }
}
