//! What the hellos say about claims: whether a majority backs this member, and how long a promise may last.

use std::collections::BTreeMap;
use std::sync::MutexGuard;
use std::time::Duration;

use coterie_core::MemberName;
use coterie_core::limits::SESSION_TTL_MS_MAX;
use coterie_proto::peer;

use super::PeerMonitor;
use crate::base::limits;

/// The longest session timeouts that this run knows. Each is passed on twice at most, so restarts forget an old one.
#[derive(Clone, Copy, Default)]
pub(super) struct SessionTimeouts {
    /// Of this sidecar, and of the client sidecars that have sent it a hello.
    pub(super) direct_ms: u64,
    /// Among the direct ones of other members.
    pub(super) heard_ms: u64,
    /// Among those that other members have heard.
    indirect_ms: u64,
}

impl SessionTimeouts {
    pub(super) fn new(own_ms: u64) -> Self {
        Self { direct_ms: own_ms, ..Self::default() }
    }

    pub(super) fn record(&mut self, from: &peer::Identity) {
        let raise = |known_ms: &mut u64, ms: u64| *known_ms = ms.min(SESSION_TTL_MS_MAX).max(*known_ms);
        if from.voter {
            raise(&mut self.heard_ms, from.session_timeout_ms);
            raise(&mut self.indirect_ms, from.heard_session_timeout_ms);
        } else {
            raise(&mut self.direct_ms, from.session_timeout_ms);
        }
    }
}

impl PeerMonitor {
    /// Returns the longest time for which a sidecar of this cluster is known to promise a claim.
    pub(crate) fn longest_promise_ms(&self) -> u64 {
        let SessionTimeouts { direct_ms, heard_ms, indirect_ms } = *self.session_timeouts();
        direct_ms.max(heard_ms).max(indirect_ms)
    }

    /// Returns once the promises of a cluster that has stopped before this call have ended.
    pub(crate) async fn outwait_promises(&self) {
        tokio::time::sleep(Duration::from_millis(self.longest_promise_ms())).await;
    }

    /// Returns until when `quorum` members of an in-memory management group back the fork that this member follows.
    pub(crate) fn majority_until_ms(&self, quorum: u32) -> u64 {
        let is_listed = self.0.fork.lock().expect("no panic while the lock is held").is_some();
        let Some(position) = (quorum as usize).checked_sub(1 + usize::from(is_listed)) else { return u64::MAX };

        let mut sent_ms: Vec<u64> = self.backers().values().copied().collect();
        sent_ms.sort_unstable();
        sent_ms.iter().rev().nth(position).map_or(0, |sent_ms| sent_ms + limits::MAJORITY_LEASE_MS)
    }

    /// Records a member's answer to the hello of `sent_ms`, if that member is in the epoch `epoch_id` too.
    pub(super) fn record_backer(&self, from: &peer::Identity, epoch_id: u64, sent_ms: u64) {
        if from.fork.as_ref().and_then(|fork| fork.leader_epoch).is_some_and(|epoch| epoch.id == epoch_id) {
            self.backers().insert(MemberName(from.member.clone()), sent_ms);
        }
    }

    pub(super) fn session_timeouts(&self) -> MutexGuard<'_, SessionTimeouts> {
        self.0.session_timeouts.lock().expect("no panic while the lock is held")
    }

    fn backers(&self) -> MutexGuard<'_, BTreeMap<MemberName, u64>> {
        self.0.backers.lock().expect("no panic while the lock is held")
    }
}
