//! Derives what a run must achieve from the delays of its condition. The bounds count the steps that the protocols need,
//! each at the pace of the slowest member. They depend on no timeout of an exchange.

use coterie_core::limits::SESSION_TTL_MS_DEFAULT as SESSION_MS;

use super::condition::{BACKLOG, Condition, Event, LARGE_VALUE, OVERLOAD, SlowMembers};
use crate::cluster::StorageMode;
use crate::progress::Bulk;
use crate::slow_network::{BYTES_PER_MBIT_MS, Dns};

/// The pause of an application between two calls.
pub(super) const PACE_MS: u64 = 250;
/// The time in which leadership must leave a much slower member.
pub(super) const EVICTION_MS: u64 = 20_000;
/// Covers the sidecar's polling intervals and backoffs.
const SLACK_MS: u64 = 500;
/// The leader's lease with default timing, and the longest election timeout.
const LEASE_MS: u64 = 400;
/// The period of hedged keep-alives.
const HEDGE_MS: u64 = SESSION_MS / 15;
/// The campaigns of one election: the vote may split twice.
const CAMPAIGNS: u64 = 3;
/// The time after an overload in which service must be normal again.
const RECOVERY_MS: u64 = 3_000;
/// The commits between an empty disk and a leading pod: two memberships, the registry with three members, two machine
/// versions, a session and a join.
const FORMATION_COMMITS: u64 = 10;

/// The most that a run may take or lose.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bounds {
    /// Between two acknowledged writes of a pod.
    pub write_ms: u64,
    /// Between two answered reads of a pod.
    pub read_ms: u64,
    /// How long the event may interrupt both.
    pub outage_ms: u64,
    /// From the leader's crash to the first commit of the next.
    pub election_ms: u64,
    /// From the leading pod's death to the lead of another.
    pub expiry_ms: u64,
    /// From the start until every pod is served.
    pub formation_ms: u64,
    pub large_value_ms: u64,
    pub catch_up_ms: u64,
    /// New terms in any one partition.
    pub terms: u64,
    /// Whether healthy pods must keep their sessions, and so get their claims back after a lapse.
    pub keeps_sessions: bool,
    /// Whether the guarantees of their locks and leads must also have no gap.
    pub keeps_guarantees: bool,
}

impl Bounds {
    pub fn derive(condition: &Condition, storage: StorageMode) -> Self {
        let Condition { slow, flush_ms, round_trip_ms, mbit, pause_ms, pod_round_trip_ms, dns, event, .. } = *condition;

        // A request and its response may each find their receiver paused.
        let exchange = round_trip_ms + 2 * pause_ms;
        let pod_exchange = pod_round_trip_ms.max(round_trip_ms) + pause_ms;
        // An append waits for the flush in progress, and then for its own.
        let commit = exchange + 2 * flush_ms;
        // A write may wait for the batch before it, and a quorum's confirmation for the round before it.
        let write = pod_exchange + 2 * commit;
        let confirmation = pod_exchange + 2 * exchange;
        // TCP, a hello and a redirect to the leader.
        let reconnect = 3 * pod_exchange + SLACK_MS;
        // The bytes may cross a thin link twice: to the leader, and from it.
        let transfer = |bulk: Bulk| {
            mbit.map_or(0, |mbit| 2 * (bulk.writers * bulk.value_bytes) as u64 / (mbit * BYTES_PER_MBIT_MS))
        };

        // A timeout, a pre-vote, and a vote that the candidate and then the voter flush.
        let campaign = LEASE_MS + 2 * exchange + 2 * flush_ms;
        // A new primary also needs a write to the management group, whose leader may have died with the old one.
        let promotion = if storage == StorageMode::OnDisk { 0 } else { exchange + 2 * commit };
        let election = LEASE_MS + CAMPAIGNS * campaign + commit + promotion + SLACK_MS;

        // Where members differ, leadership may move to a faster one, once and at any time.
        let moves = u64::from(slow != SlowMembers::All);
        let may_elect = matches!(event, Some(Event::LeaderCrash | Event::FullReset));
        let may_move_data = slow == SlowMembers::Leader || (may_elect && moves > 0);
        let handover = if may_move_data { campaign + commit } else { 0 };

        // How long the event may hold up writes, and how long keep-alives.
        let (outage, unconfirmed) = match event {
            None
            | Some(Event::Formation | Event::FollowerDown | Event::Eviction | Event::CatchUp | Event::WrongClocks) => {
                (0, 0)
            }
            Some(Event::LeaderCrash | Event::FullReset) => (election + reconnect, election + reconnect),
            Some(Event::PodReset) => (reconnect, reconnect),
            // Only the missing answer to a keep-alive may reveal the silence.
            Some(Event::Silence) => (2 * SESSION_MS / 3 + reconnect, SESSION_MS / 3 + reconnect),
            Some(Event::LargeValue) => (transfer(LARGE_VALUE) + commit, 0),
            Some(Event::Overload) => (OVERLOAD.duration_ms + RECOVERY_MS, 0),
        };

        // A guarantee counts from the sending of a keep-alive. The next is sent a third of the timeout later, or after
        // the answer, and must be answered in the remaining time.
        let renewal = (SESSION_MS / 3).max(confirmation) + confirmation + PACE_MS;
        // Keep-alives whose confirmation is slow are hedged: one goes to every replica in each period. The guarantee must
        // then last for one campaign, with the period and the confirmation before and after it.
        let period = if round_trip_ms > HEDGE_MS { HEDGE_MS } else { SESSION_MS / 3 };
        let failover = 2 * LEASE_MS + 3 * exchange + 4 * flush_ms + promotion;
        let outlasts_failover = event == Some(Event::LeaderCrash)
            && period + pod_exchange + exchange + failover + handover + HEDGE_MS + PACE_MS + SLACK_MS < SESSION_MS;
        // No session expires while there is no leader.
        let unheard = if event == Some(Event::LeaderCrash) { 0 } else { unconfirmed.min(SESSION_MS / 3 + reconnect) };
        // A new leader starts every session's timeout again.
        let timeouts = 1 + u64::from(may_move_data);
        let lookup = if let Dns::Slow(ms) = dns { ms } else { 0 };
        // A large value is the first of its map, which the pod looks up and then records in the management group. It takes a
        // connection of its own, which needs the handshakes of TCP and of HTTP/2.
        let before_upload = confirmation + write + 2 * pod_exchange;

        Self {
            write_ms: PACE_MS + write + handover + SLACK_MS,
            // A read also waits until the leader has applied what is committed.
            read_ms: PACE_MS + confirmation + commit + handover + SLACK_MS,
            outage_ms: outage,
            election_ms: election,
            expiry_ms: timeouts * (SESSION_MS + SLACK_MS) + outage + handover + confirmation + write,
            formation_ms: 2 * (lookup + reconnect + election) + FORMATION_COMMITS * (pod_exchange + commit),
            large_value_ms: before_upload + transfer(LARGE_VALUE) + commit + write + handover + SLACK_MS,
            catch_up_ms: reconnect + transfer(BACKLOG) + write,
            terms: moves + if may_elect { CAMPAIGNS } else { 0 },
            keeps_sessions: unheard == 0 || renewal + unheard < SESSION_MS,
            keeps_guarantees: outlasts_failover || renewal + unconfirmed + handover < SESSION_MS,
        }
    }
}
