//! Who leads, and giving the lead away.

use std::cmp::Reverse;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use coterie_core::{MemberName, NodeId};
use coterie_env::Env;
use coterie_mutants::{Mutant, Point, is_on, rarely};
use openraft::ServerState;
use openraft::async_runtime::Instant as _;
use openraft::async_runtime::WatchReceiver;
use tokio::sync::watch;
use tokio::time::Instant;

use super::engine::Durable;
use super::{Engine, Partition};
use crate::lease::{Lease, Restarted};
use crate::log_storage::LogStorage;
use crate::lost::Lost;
use crate::replica::Replica;
use crate::room::Rooms;
use crate::ticker::Ticker;
use crate::timing::{HAND_OVER_PAUSE, SILENT_HEARTBEATS, Timing};
use crate::types::Raft;

/// Who leads the partition, as this replica knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    /// The last leader that this replica heard of; it may be gone. `None` before the first, and during elections.
    pub leader: Option<MemberName>,
    /// Raft's term. Terms only rise, and two terms of one number never both commit.
    pub term: u64,
    /// This replica leads and has applied everything that was committed before its term: timers of sessions may run
    /// here. Another replica may already lead without this one knowing; only a commit or a confirmation proves it.
    pub leading: bool,
    /// On the leader: a majority has answered within the lease. Elsewhere: the leader was heard of lately.
    pub has_quorum: bool,
}

/// What is observed at one moment.
struct Observed {
    leadership: Leadership,
    /// Leads, with or without having applied its barrier.
    raft_leader: bool,
    /// The only voter.
    alone: bool,
    /// Votes for the last time: others will.
    leaves: bool,
    silent_ms: u64,
}

fn observe(raft: &Raft, replica: &Replica, timing: &Timing) -> Observed {
    let server = raft.server_metrics().borrow_watched().clone();
    let raft_leader = server.state == ServerState::Leader;
    let membership = server.membership_config.membership();
    let leader = server.current_leader.and_then(|leader| membership.get_node(&leader));
    let leader = leader.map(|seat| MemberName(seat.member.clone()));
    let alone = server.membership_config.voter_ids().count() == 1;
    let leaves = matches!(&membership.get_joint_config()[..], [_, .., later] if !later.contains(&server.id));
    let acked = raft.data_metrics().borrow_watched().last_quorum_acked.map(|at| at.elapsed());
    let silent_ms = match acked.filter(|_| raft_leader) {
        _ if raft_leader && alone => 0,
        Some(ago) if ago < timing.lease() => 0,
        Some(ago) => u64::try_from(ago.as_millis()).unwrap_or(u64::MAX),
        None => replica.unheard_ms(),
    };
    let lease_ms = u64::try_from(timing.lease().as_millis()).unwrap_or(u64::MAX);
    let has_quorum = leader.is_some() && silent_ms < lease_ms;
    let applied = replica.state().last;
    // The first entry of a term is its leader's: applied, everything before it is too.
    let own_term = server.vote.committed && applied.is_some_and(|id| id.leader_id == server.vote.leader_id);
    Observed {
        leadership: Leadership {
            leader,
            term: server.vote.leader_id.term,
            leading: raft_leader && own_term,
            has_quorum,
        },
        raft_leader,
        alone,
        leaves,
        silent_ms,
    }
}

/// What says when a replica beats, and when it campaigns.
pub(super) struct Times {
    pub(super) timing: Timing,
    pub(super) ticker: Ticker,
    pub(super) restarted: Restarted,
    pub(super) log: LogStorage,
    pub(super) lost: Lost,
    pub(super) lease: Arc<Lease>,
}

/// Keeps what [`Partition::leadership`] shows up to date, and the timers where they are needed.
pub(super) fn spawn(
    env: &Env,
    raft: Raft,
    replica: Arc<Replica>,
    times: Times,
    room: HandsOver,
    mut closed: watch::Receiver<bool>,
) -> watch::Receiver<Leadership> {
    let Times { timing, mut ticker, restarted, log, lost, lease } = times;
    let (sender, receiver) = watch::channel(Leadership::default());
    let task = async move {
        let mut server = raft.server_metrics();
        let mut applied = replica.applied();
        let mut handed_over = None;
        let mut quorum_lost: Option<Instant> = None;
        loop {
            applied.mark_unchanged();
            lost.vote(server.borrow_watched().membership_config.membership().get_joint_config());
            let mut now = observe(&raft, &replica, &timing);
            now.leadership.leading &= !lost.is_awaited(replica.state().machine.recoveries());
            if now.raft_leader && now.silent_ms == 0 {
                replica.heard();
            }
            if now.leadership.leading && now.silent_ms == 0 {
                let index = applied.borrow().index;
                replica.note_committed(index);
            }
            let waits_for_barrier = now.raft_leader && !now.leadership.leading;
            let leads = now.raft_leader;
            quorum_lost = (leads && !now.leadership.has_quorum).then(|| quorum_lost.unwrap_or_else(Instant::now));
            let pauses = quorum_lost.is_some_and(|since| timing.pauses_heartbeats(since.elapsed()));
            lease.are_heartbeats_paused.store(pauses, Ordering::Relaxed);
            // A leader that is heard of needs no election, and one that leads none of its own timer: the ticker sends its
            // heartbeats. After two that are missing openraft's timer still comes in time for the lease.
            let silent = now.silent_ms > SILENT_HEARTBEATS * timing.heartbeat_ms && !is_on(Mutant::TrustSilentLeader)
                || rarely(Point::EarlyTimer);
            // A log that cannot be read ends the replica elsewhere.
            let owes = log.owes().is_ok_and(|held| held.is_some());
            // It would only have to hand over again, so the others have the first turn.
            let is_others_turn = now.leaves && u128::from(now.silent_ms) < 2 * timing.lease().as_millis();
            let keeps_still = (restarted.keeps_still() && !now.alone) || owes || is_others_turn;
            raft.runtime_config().tick(!leads && !keeps_still && (silent || now.leadership.leader.is_none()));
            publish(&sender, now.leadership);
            tokio::select! {
                biased;
                _ = closed.changed() => break,
                changed = server.changed() => if changed.is_err() { break },
                _ = applied.changed(), if waits_for_barrier => {}
                () = ticker.tick() => {
                    if leads && raft.trigger().heartbeat().await.is_err() {
                        break;
                    }
                    if leads && let Some(target) = room.target(&raft, &replica, &timing, &mut handed_over) {
                        tracing::info!(target, "the volume is full: the lead goes to a replica that has room");
                        if raft.trigger().transfer_leader(target).await.is_err() {
                            break;
                        }
                    }
                }
            }
        }
        let term = sender.borrow().term;
        publish(&sender, Leadership { term, ..Leadership::default() });
        replica.with_state_and_hub(|_, hub| hub.close());
    };
    env.spawn.spawn("leadership", Box::pin(task));
    receiver
}

/// What a leader without room does: one that has refused growth lately gives the lead away.
pub(super) struct HandsOver {
    pub(super) own: u64,
    pub(super) rooms: Arc<Rooms>,
}

impl HandsOver {
    /// To whom the lead is to go, if it is time. `last` is when it went the last time.
    fn target(&self, raft: &Raft, replica: &Replica, timing: &Timing, last: &mut Option<u64>) -> Option<u64> {
        let now_ms = replica.env.clock.monotonic_ms();
        let pause_ms = u64::try_from(HAND_OVER_PAUSE.as_millis()).unwrap_or(u64::MAX);
        if last.is_some_and(|last| now_ms < last + pause_ms) || !self.rooms.take_refused() {
            return None;
        }
        let target = successor(raft, self.own, timing, |node| self.rooms.is_ample(node, now_ms))?;
        *last = Some(now_ms);
        Some(target)
    }
}

fn publish(sender: &watch::Sender<Leadership>, now: Leadership) {
    sender.send_if_modified(|shown| {
        let changed = *shown != now;
        *shown = now;
        changed
    });
}

impl Partition {
    /// Who leads, as it changes; looked at once per heartbeat and whenever Raft's state changes. Once the replica has
    /// failed or was stopped it shows that nobody leads, and the channel is closed.
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.inner.leadership.clone()
    }

    /// Sets whether this replica logs the elections that it applies. If only the leader does, neither followers nor the replay of a log
    /// repeat a line.
    pub fn log_elections(&self, is_on: bool) {
        self.inner.replica.with_state_and_hub(|_, hub| hub.logs_elections_of = is_on.then(|| self.inner.id.clone()));
    }

    /// How long the leader has given no sign of life, in milliseconds; 0 on a leader that a majority follows.
    pub fn silent_ms(&self) -> u64 {
        match &self.inner.engine {
            Engine::Raft(durable) => observe(&durable.raft, &self.inner.replica, &self.inner.timing).silent_ms,
            Engine::Memory(memory) => memory.silent_ms(),
        }
    }

    /// Gives the lead to the follower that has the most of the log and was heard of lately, and waits until another
    /// replica leads: a few milliseconds, at most four leases. `true` if, in the end, another one is known to lead; also
    /// when this one never did.
    pub async fn transfer_away(&self) -> bool {
        match &self.inner.engine {
            Engine::Raft(durable) => self.transfer_to_one(durable, |_| true).await,
            Engine::Memory(memory) => memory.transfer_away(None).await,
        }
    }

    /// As [`Partition::transfer_away`], to the replica of this member, if it keeps up and has room: who leads stops at once, and the
    /// partition serves again when the next one has the whole log.
    pub async fn transfer_to(&self, member: &MemberName) -> bool {
        match &self.inner.engine {
            Engine::Raft(durable) => {
                let replicas = self.membership().replicas;
                let to = replicas.iter().find(|(_, replica)| replica.member == *member);
                let Some((&NodeId(to), _)) = to else { return false };
                let now_ms = self.inner.env.clock.monotonic_ms();
                durable.rooms.is_ample(to, now_ms)
                    && self.keeps_up(durable, to).await
                    && self.transfer_to_one(durable, |node| node == to).await
            }
            Engine::Memory(memory) => memory.transfer_away(Some(member)).await,
        }
    }

    /// As [`Partition::transfer_away`], to one of the voters that are fit for it.
    pub(super) async fn transfer_to_one(&self, durable: &Durable, is_fit: impl Fn(u64) -> bool) -> bool {
        let raft = &durable.raft;
        let mut target = None;
        if raft.is_leader() {
            let is_there = |node| is_fit(node) && !durable.lost.contains(node);
            target = successor(raft, self.inner.node.0, &self.inner.timing, is_there);
            if target.is_none() {
                return false;
            }
        }
        let own = self.inner.node.0;
        let mut server = raft.server_metrics();
        let mut other_leads = async || {
            loop {
                if server.borrow_watched().current_leader.is_some_and(|leader| leader != own) {
                    return true;
                }
                if server.changed().await.is_err() {
                    return false;
                }
            }
        };
        let handed_over = async {
            loop {
                // Again and again: this one serves no more, and what was said may be lost.
                if let Some(target) = target.filter(|_| raft.is_leader())
                    && raft.trigger().transfer_leader(target).await.is_err()
                {
                    return false;
                }
                if let Ok(led) = tokio::time::timeout(self.inner.timing.heartbeat(), other_leads()).await {
                    return led;
                }
            }
        };
        tokio::time::timeout(self.inner.timing.failover_max(), handed_over).await.unwrap_or(false)
    }
}

/// Who should lead after `own`, of those that are fit for it.
fn successor(raft: &Raft, own: u64, timing: &Timing, is_fit: impl Fn(u64) -> bool) -> Option<u64> {
    let metrics = raft.metrics().borrow_watched().clone();
    let lately = |node: &u64| {
        let heard = metrics.heartbeat.as_ref().and_then(|heard| heard.get(node).copied().flatten());
        heard.is_some_and(|at| at.elapsed() < timing.lease())
    };
    let replication = metrics.replication.as_ref()?;
    metrics
        .membership_config
        .voter_ids()
        .filter(|node| *node != own && lately(node) && is_fit(*node))
        .map(|node| (replication.get(&node).copied().flatten(), Reverse(node)))
        .max()
        .map(|(_, Reverse(node))| node)
}
