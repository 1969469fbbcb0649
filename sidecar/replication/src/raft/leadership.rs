//! Monitors Raft's leadership, drives heartbeats and the election timer, and transfers leadership.

use std::cmp::Reverse;
use std::sync::Arc;

use coterie_core::MemberName;
use coterie_mutants::{Mutant, Point, is_on, rarely};
use openraft::ServerState;
use openraft::async_runtime::Instant as _;
use openraft::async_runtime::WatchReceiver;
use tokio::sync::watch;
use tokio::time::Instant;

use super::RaftEngine;
use crate::status::Leadership;
use crate::ticker::Ticker;
use crate::timing::{FULL_VOLUME_TRANSFER_INTERVAL, SILENT_HEARTBEATS, with_round_trips};

/// Raft's state at one moment.
pub(super) struct RaftObservation {
    leadership: Leadership,
    /// Whether this replica is the Raft leader, even if the first entry of its term is not applied yet.
    raft_leader: bool,
    /// Whether the partition has exactly one voter.
    is_only_voter: bool,
    /// Whether the joint configuration removes this replica from the voters.
    is_departing: bool,
    silent_ms: u64,
}

impl RaftEngine {
    pub(super) fn observe(&self) -> RaftObservation {
        let Self { raft, timing, .. } = self;
        let server = raft.server_metrics().borrow_watched().clone();
        let raft_leader = server.state == ServerState::Leader;
        let membership = server.membership_config.membership();
        let leader = server.current_leader.and_then(|leader| membership.get_node(&leader));
        let leader = leader.map(|raft_node| MemberName(raft_node.member.clone()));
        let is_only_voter = has_one_voter(membership);
        let is_departing = matches!(&membership.get_joint_config()[..], [_, .., later] if !later.contains(&server.id));

        // The replica can apply an entry before the metrics have the quorum's ack of it. So both come from the metrics,
        // the ack last. Otherwise a new leader would seem to have no quorum.
        let applied = raft.metrics().borrow_watched().last_applied;
        let silent_ms = self.measure_silence_ms();
        let lease_ms = u64::try_from(timing.lease().as_millis()).unwrap_or(u64::MAX);
        let is_in_contact =
            || raft_leader && self.is_in_contact(server.vote.leader_id.term) && !is_on(Mutant::PauseClockWithoutLease);
        let has_quorum = leader.is_some() && (silent_ms < lease_ms || is_in_contact());

        // The leader writes the first entry of its term. Once that entry is applied, all earlier ones are too.
        let own_term = server.vote.committed && applied.is_some_and(|id| id.leader_id == server.vote.leader_id);
        let leadership =
            Leadership { leader, term: server.vote.leader_id.term, leading: raft_leader && own_term, has_quorum };
        RaftObservation { leadership, raft_leader, is_only_voter, is_departing, silent_ms }
    }

    /// Returns how long a leader has not heard from a majority, or a follower from its leader; 0 within a leader's lease.
    pub(super) fn measure_silence_ms(&self) -> u64 {
        let (raft_leader, term, is_only_voter) = {
            let metrics = self.raft.server_metrics();
            let server = metrics.borrow_watched();
            let is_only_voter = has_one_voter(server.membership_config.membership());
            (server.state == ServerState::Leader, server.vote.leader_id.term, is_only_voter)
        };
        match raft_leader.then(|| self.quorum_ack_age(term)).flatten() {
            _ if raft_leader && is_only_voter => 0,
            Some(age) if age < self.timing.lease() => 0,
            Some(age) => u64::try_from(age.as_millis()).unwrap_or(u64::MAX),
            None => self.replica.leader_silence_ms(),
        }
    }

    /// Publishes the [`Leadership`], sends heartbeats, and runs the election timer only while it is needed. Returns
    /// when the replica is closed or Raft has stopped.
    pub(super) async fn monitor_leadership(self: Arc<Self>, mut ticker: Ticker, sender: watch::Sender<Leadership>) {
        let Self { raft, replica, timing, holdoff, log, quorum_override, lease, .. } = &*self;
        let mut closed = self.closed.clone();
        let mut server = raft.server_metrics();
        let mut metrics = raft.metrics();
        let applied = replica.applied();
        let mut last_transfer = None;
        let mut quorum_lost: Option<Instant> = None;
        loop {
            drop(metrics.borrow_and_update());
            quorum_override.update_voters(server.borrow_watched().membership_config.membership().get_joint_config());
            let mut now = self.observe();
            now.leadership.leading &= !quorum_override.awaits_counter_jump(replica.state().machine.recoveries());
            if now.raft_leader && now.silent_ms == 0 {
                replica.note_leader_contact();
            }
            if now.leadership.leading && now.silent_ms == 0 {
                let index = applied.borrow().index;
                replica.note_committed(index);
            }
            let waits_for_barrier = now.raft_leader && !now.leadership.leading;
            let leads = now.raft_leader;
            quorum_lost = (leads && !now.leadership.has_quorum).then(|| quorum_lost.unwrap_or_else(Instant::now));
            let pauses = quorum_lost.is_some_and(|since| timing.pauses_heartbeats(since.elapsed()));
            lease.are_heartbeats_paused.send_if_modified(|paused| std::mem::replace(paused, pauses) != pauses);
            // A follower that hears its leader needs no election timer. After two missed heartbeats, openraft's timer
            // still starts before the lease expires.
            let silent = now.silent_ms > SILENT_HEARTBEATS * timing.heartbeat_ms && !is_on(Mutant::TrustSilentLeader)
                || rarely(Point::EarlyTimer);
            // An unreadable log stops the replica through another path.
            let lacks_dropped_log = log.missing_dropped_log().is_ok_and(|id| id.is_some());
            // A departing voter would have to transfer leadership again, so the other voters campaign first.
            let defers_to_others = now.is_departing && u128::from(now.silent_ms) < 2 * timing.lease().as_millis();
            let must_not_campaign =
                (holdoff.is_active() && !now.is_only_voter) || lacks_dropped_log || defers_to_others;
            let may_campaign = !leads && !must_not_campaign && (silent || now.leadership.leader.is_none());
            // Every call wakes Raft's core.
            if raft.runtime_config().is_elect_enabled() != may_campaign {
                raft.runtime_config().elect(may_campaign);
            }
            now.leadership.publish(&sender);
            tokio::select! {
                biased;
                _ = closed.changed() => break,
                changed = server.changed() => if changed.is_err() { break },
                changed = metrics.changed(), if waits_for_barrier => if changed.is_err() { break },
                () = ticker.tick() => {
                    if leads && raft.trigger().heartbeat().await.is_err() {
                        break;
                    }
                    if leads && let Some(target) = self.full_volume_successor(&mut last_transfer) {
                        tracing::info!(target, "volume full, transferring leadership to a replica with free space");
                        if raft.trigger().transfer_leader(target).await.is_err() {
                            break;
                        }
                    }
                }
            }
        }
        let term = sender.borrow().term;
        Leadership { term, ..Leadership::default() }.publish(&sender);
        replica.with_state_and_hub(|_, hub| hub.close());
    }

    /// Returns the follower that is to take over, if this leader has recently rejected writes because its volume is
    /// full. `last` is the time of the previous such transfer.
    fn full_volume_successor(&self, last: &mut Option<u64>) -> Option<u64> {
        let now_ms = self.env.clock.monotonic_ms();
        let interval_ms = u64::try_from(FULL_VOLUME_TRANSFER_INTERVAL.as_millis()).unwrap_or(u64::MAX);
        if last.is_some_and(|last| now_ms < last + interval_ms) || !self.follower_space.take_rejected() {
            return None;
        }
        let target = self.successor(|node| self.follower_space.is_ample(node, now_ms))?;
        *last = Some(now_ms);
        Some(target)
    }

    /// Transfers leadership to the best voter for which `is_eligible` holds, and waits until another replica leads.
    pub(super) async fn transfer_to_eligible(&self, is_eligible: impl Fn(u64) -> bool) -> bool {
        let raft = &self.raft;
        let mut target = None;
        if raft.is_leader() {
            let is_available = |node| is_eligible(node) && !self.quorum_override.is_lost(node);
            target = self.successor(is_available);
            if target.is_none() {
                return false;
            }
        }

        // Callers go on with the published leadership, which follows Raft's metrics.
        let mut leadership = self.leadership.clone();
        let mut other_leads = async || {
            leadership.wait_for(|now| now.leader.as_ref().is_some_and(|leader| *leader != self.member)).await.is_ok()
        };
        let transfer = async {
            loop {
                // Repeat the request: this replica has stopped serving, and the message may be lost.
                if let Some(target) = target.filter(|_| raft.is_leader())
                    && raft.trigger().transfer_leader(target).await.is_err()
                {
                    return false;
                }
                if let Ok(led) = tokio::time::timeout(self.timing.heartbeat(), other_leads()).await {
                    return led;
                }
            }
        };
        // The successor and its voters each flush a vote.
        let limit = with_round_trips(self.timing.failover_max(), self.lease.acks.borrow().append_time(target));
        tokio::time::timeout(limit, transfer).await.unwrap_or(false)
    }

    /// Returns the eligible, responsive voter with the longest log, other than this replica.
    fn successor(&self, is_eligible: impl Fn(u64) -> bool) -> Option<u64> {
        let metrics = self.raft.metrics().borrow_watched().clone();
        let is_responsive = |node: &u64| {
            let heard = metrics.heartbeat.as_ref().and_then(|heard| heard.get(node).copied().flatten());
            heard.is_some_and(|at| at.elapsed() < self.timing.lease())
        };
        let replication = metrics.replication.as_ref()?;
        metrics
            .membership_config
            .voter_ids()
            .filter(|node| *node != self.node.0 && is_responsive(node) && is_eligible(*node))
            .map(|node| (replication.get(&node).copied().flatten(), Reverse(node)))
            .max()
            .map(|(_, Reverse(node))| node)
    }
}

fn has_one_voter(membership: &crate::types::Membership) -> bool {
    let mut voters = membership.get_joint_config().iter().flatten();
    voters.next().is_some_and(|first| voters.all(|voter| voter == first))
}
