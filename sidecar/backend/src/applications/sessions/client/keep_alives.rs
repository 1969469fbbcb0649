//! Sends keep-alives: one message for all sessions whose partitions one member is thought to lead.
//!
//! A session whose last keep-alive succeeded is batched with the others of its leader. After a failure it is sent
//! alone, so a partition without a quorum delays no other.
//!
//! A keep-alive that is overdue counts as failed, so the next one tries another member. Its confirmation still counts when it
//! arrives, from the time of sending. So does that of a [hedged](super::hedges) one.
//!
//! A member that has left a keep-alive unanswered gets the next only once it has answered an empty one. A sidecar that
//! hears no confirmations promises nothing, so its keep-alives would only keep its claims from passing on. While the
//! sessions are guaranteed, that applies only to a silent member: on slow links, the empty one would use up their time.

use std::collections::BTreeMap;
use std::time::Duration;

use coterie_core::machine::PendingRelease;
use coterie_core::{ErrorCode, GroupName, MemberName, PartitionId, SessionId, Term};
use coterie_mutants::{Mutant, Point, is_on, rarely};
use coterie_proto::peer;
use coterie_proto::peer::frame::Body;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::hedges::HedgeSchedule;
use super::schedule::{KeepAliveBatch, KeepAliveSchedule, ScheduleRequest, next_member};
use super::{SessionStatus, Sessions};
use crate::applications::sessions::tracker::{KeepAlive, KeepAliveResult, ReleaseAck};
use crate::base::session_state::SessionState;
use crate::transport::CallError;
use crate::transport::client::{leader_of, to_wire};

/// A batch of keep-alives with its results.
struct KeepAliveResponse {
    batch: KeepAliveBatch,
    sent_ms: u64,
    /// In the order of the batch. `None` if no replica has answered.
    results: Option<Vec<KeepAliveResult>>,
}

/// A timer that is later than this shows that the process has not run.
const PAUSE_MIN: Duration = Duration::from_millis(20);
/// No further hedges are sent while this many are in flight. Members that answer so late are busy or gone.
const HEDGES_IN_FLIGHT_MAX: usize = 256;

impl Sessions {
    /// Keeps all sessions alive until the process stops.
    pub(super) async fn send_keep_alives(&self, mut requests: mpsc::UnboundedReceiver<ScheduleRequest>) {
        let parts = &self.parts;
        let interval = Duration::from_millis(parts.ttl_ms / 3);
        // A random phase keeps sidecars that start together from sending together.
        let phase = interval.mul_f64((parts.env.random.next_u64() >> 11) as f64 / (1_u64 << 53) as f64);
        let mut schedule = KeepAliveSchedule::new(Instant::now(), phase, interval);
        let mut hedges = HedgeSchedule::new(interval);
        // The schedule does not wait for overdue and hedged keep-alives.
        let (mut in_flight, mut unscheduled) = (FuturesUnordered::new(), FuturesUnordered::new());
        let (mut leaders, mut terms) = (parts.cluster_view.subscribe_to_leaders(), BTreeMap::new());
        let mut views = parts.cluster_view.subscribe();
        let is_open = |partition: &PartitionId, id| self.current(partition).is_some_and(|session| session.id == id);
        let (mut woke, mut answered_by) = (Instant::now(), Instant::now());
        loop {
            let due = schedule.first_due().into_iter().chain(hedges.due()).min();
            let answered = (!in_flight.is_empty()).then_some(answered_by);
            let wakes_by = due.into_iter().chain(answered).min().map(|at| at.max(woke));
            let (mut response, mut late_response) = (None, None);
            let is_due = async {
                match due {
                    Some(due) => tokio::time::sleep_until(due).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                () = parts.stopping.cancelled() => return,
                next = in_flight.next(), if !in_flight.is_empty() => response = next,
                next = unscheduled.next(), if !unscheduled.is_empty() => late_response = next,
                Some(request) = requests.recv() => schedule.add(request, Instant::now(), is_open),
                Ok(()) = leaders.changed() => {
                    // Only an election counts, and not a hint.
                    for (partition, leader) in parts.cluster_view.leaders().into_iter().filter(|(_, it)| it.term > 0) {
                        if terms.insert(partition.clone(), leader.term).is_some_and(|before| before < leader.term) {
                            schedule.retry_at_new_leader(&partition, Instant::now());
                        }
                    }
                }
                () = is_due => {}
                Ok(()) = views.changed() => {
                    let partitions: Vec<_> = self.lock().sessions.keys().cloned().collect();
                    partitions.iter().for_each(|partition| self.lose_if_outdated(partition));
                }
            }

            woke = Instant::now();
            if let Some(late) = wakes_by.map(|at| woke.saturating_duration_since(at)).filter(|late| *late >= PAUSE_MIN)
            {
                let paused_ms = u64::try_from(late.as_millis()).unwrap_or(u64::MAX);
                self.lock().sessions.values().for_each(|slot| slot.session.report.note_pause(paused_ms));
            }
            if let Some((response, exchange)) = response {
                self.handle_response(&mut schedule, &mut hedges, response, Option::is_some(&exchange));
                unscheduled.extend(exchange);
            }
            if let Some(response) = late_response {
                self.handle_late_response(response);
            }

            let candidate = |partition: &PartitionId, failed| {
                let in_round = |round| parts.cluster_view.candidate(partition, &parts.own, round);
                next_member(failed, in_round, |member| self.lock().unanswered.contains(member))
            };
            for batch in schedule.take_due(Instant::now(), &parts.own, is_open, candidate) {
                let timeout = parts.peers.keep_alive_timeout(&batch.member, interval);
                answered_by = answered_by.max(woke + timeout);
                batch.sessions.iter().for_each(|(partition, _)| hedges.record_sent(partition, woke));
                in_flight.push(self.send_batch(batch, timeout));
            }

            let due_hedges = self.take_due_hedges(&mut hedges);
            if unscheduled.len() < HEDGES_IN_FLIGHT_MAX {
                unscheduled.extend(due_hedges.into_iter().map(|batch| self.exchange(batch, woke).boxed()));
            }
        }
    }

    /// Returns a keep-alive for each replica of the hedged sessions. Each goes alone, because the leader may have no lease.
    fn take_due_hedges(&self, hedges: &mut HedgeSchedule) -> Vec<KeepAliveBatch> {
        // A member that answers a fleet slowly is busy, and more keep-alives would keep it so.
        let may_help = |partition: &PartitionId| {
            !self.parts.peers.spread().is_fleet() && self.current(partition).is_some_and(|it| !it.report.is_denied())
        };

        let mut batches = Vec::new();
        for partition in hedges.take_due(Instant::now(), may_help) {
            let Some(session) = self.current(&partition) else { continue };
            let replicas = self.parts.cluster_view.replicas(&partition).into_iter();
            for member in replicas.filter(|member| !self.lock().unanswered.contains(member)) {
                batches.push(KeepAliveBatch { member, sessions: vec![(partition.clone(), session.id)] });
            }
        }
        batches
    }

    /// Returns the response. After `timeout` it returns a failure instead, and the exchange that may still bring one.
    async fn send_batch(
        &self,
        batch: KeepAliveBatch,
        timeout: Duration,
    ) -> (KeepAliveResponse, Option<BoxFuture<'_, KeepAliveResponse>>) {
        if rarely(Point::LateKeepAlive) {
            tokio::time::sleep(Duration::from_millis(self.parts.ttl_ms / 3)).await;
        }
        let sent_ms = self.parts.env.clock.monotonic_ms();
        let mut exchange = Box::pin(self.exchange(batch.clone(), Instant::now() + timeout));
        if let Ok(response) = tokio::time::timeout(timeout, &mut exchange).await {
            return (response, None);
        }

        if batch.member != self.parts.own && (!self.parts.peers.is_alive(&batch.member) || self.has_lapsed_session()) {
            self.lock().unanswered.insert(batch.member.clone());
        }
        (KeepAliveResponse { batch, sent_ms, results: None }, Some(exchange))
    }

    async fn exchange(&self, batch: KeepAliveBatch, overdue: Instant) -> KeepAliveResponse {
        // A confirmation that takes longer promises nothing.
        let timeout = Duration::from_millis(self.parts.ttl_ms);
        let is_deleted = matches!(&*batch.sessions, [(partition, _)] if self.is_deleted(partition));
        let is_unanswered = !is_deleted && self.lock().unanswered.contains(&batch.member);
        let is_silent = is_unanswered && self.call(&batch.member, Vec::new(), timeout).await.is_none();

        let sent_ms = self.parts.env.clock.monotonic_ms();
        let results = match &*batch.sessions {
            _ if is_deleted => Some(vec![KeepAliveResult::Lost]),
            // Once this exchange is overdue, another has taken its place.
            _ if is_silent || (is_unanswered && Instant::now() > overdue) => None,
            [session] if batch.member == self.parts.own => {
                self.keep_alive_locally(session, timeout).await.map(|it| vec![it])
            }
            _ => self.keep_alive_remotely(&batch, timeout).await,
        };
        KeepAliveResponse { batch, sent_ms, results }
    }

    fn has_lapsed_session(&self) -> bool {
        let now_ms = self.parts.env.clock.monotonic_ms();
        self.lock().sessions.values().any(|slot| slot.status.borrow().valid_until_ms <= now_ms)
    }

    /// Returns the acks for the releases that this sidecar knows of.
    fn acks(&self, partition: &PartitionId) -> Vec<ReleaseAck> {
        let now_ms = self.parts.env.clock.monotonic_ms();
        self.current(partition).map(|session| session.releases.acks(now_ms)).unwrap_or_default()
    }

    /// Returns whether the partition group was deleted, and its sessions with it.
    fn is_deleted(&self, partition: &PartitionId) -> bool {
        let cluster_view = &self.parts.cluster_view;
        !partition.group.is_system() && cluster_view.view().is_ok() && cluster_view.generation(partition).is_none()
    }

    async fn keep_alive_locally(
        &self,
        (partition, id): &(PartitionId, SessionId),
        timeout: Duration,
    ) -> Option<KeepAliveResult> {
        let parts = &self.parts;
        let (local, tracker) = (parts.partitions.get(partition)?, parts.trackers.get(partition)?);

        let release_acks = self.acks(partition);
        let keep_alive =
            KeepAlive { session: *id, member: parts.own.clone(), incarnation: parts.incarnation, release_acks };
        Some(tracker.keep_alive(&local, &keep_alive, timeout).await)
    }

    async fn keep_alive_remotely(
        &self,
        KeepAliveBatch { member, sessions }: &KeepAliveBatch,
        timeout: Duration,
    ) -> Option<Vec<KeepAliveResult>> {
        let named = |(partition, id): &(PartitionId, SessionId)| peer::SessionRef {
            partition: Some(to_wire(partition)),
            session: id.0,
            // The wire's name for release acks.
            heard: self.acks(partition).into_iter().map(ack_to_wire).collect(),
        };
        let answers = self.call(member, sessions.iter().map(named).collect(), timeout).await;
        let answers = answers.filter(|answers| answers.len() == sessions.len())?;
        let result = |(mut alive, (partition, id)): (peer::SessionAlive, &(PartitionId, SessionId))| {
            let session = self.current(partition).filter(|session| session.id == *id);
            if let (Some(session), Some(peer::session_alive::Result::Failure(failure))) = (&session, &alive.result)
                && failure.code == ErrorCode::Forbidden.label()
            {
                session.report.note_denial(&failure.message);
            }
            if let Some((session, claims)) = session.zip(alive.claims.take()) {
                session.claims.update(claims);
            }
            result_from_wire(alive, *id)
        };
        Some(answers.into_iter().zip(sessions).map(result).collect())
    }

    /// Sends one message of keep-alives, and notes whether the member answers.
    async fn call(
        &self,
        member: &MemberName,
        sessions: Vec<peer::SessionRef>,
        timeout: Duration,
    ) -> Option<Vec<peer::SessionAlive>> {
        // `incarnation` is the wire's name for this process's run.
        let request =
            peer::KeepAliveRequest { member: self.parts.own.0.clone(), incarnation: self.parts.incarnation, sessions };
        match self.parts.peers.call_idempotent(member, Body::KeepAlive(request), timeout).await {
            Ok(Body::KeptAlive(response)) => {
                self.lock().unanswered.remove(member);
                Some(response.sessions)
            }
            Ok(_) | Err(CallError::Unanswered(_)) => {
                if self.has_lapsed_session() {
                    self.lock().unanswered.insert(member.clone());
                }
                None
            }
            Err(CallError::NeverSent(_)) => None,
        }
    }

    fn handle_response(
        &self,
        schedule: &mut KeepAliveSchedule,
        hedges: &mut HedgeSchedule,
        KeepAliveResponse { batch: KeepAliveBatch { member, sessions }, sent_ms, results }: KeepAliveResponse,
        is_overdue: bool,
    ) {
        let parts = &self.parts;
        // A fleet's timeouts are as spread out as its keep-alives, so a wait for the slot would only use up the session.
        let slot_after = |pause| if is_overdue { pause } else { parts.peers.spread().slot_after(pause) };
        let is_answered = results.is_some();
        let took = Duration::from_millis(parts.env.clock.monotonic_ms().saturating_sub(sent_ms));
        let results = results.unwrap_or_else(|| vec![KeepAliveResult::NotLeader(None); sessions.len()]);
        for ((partition, id), mut result) in sessions.into_iter().zip(results) {
            if let KeepAliveResult::NotLeader(named) = &result
                && let Some(session) = self.current(&partition).filter(|session| session.id == id)
            {
                session.report.note_failure(is_answered.then_some(named.is_none()));
            }
            let is_denied = || is_answered && self.current(&partition).is_some_and(|it| it.report.is_denied());
            match &result {
                KeepAliveResult::NotLeader(Some(named)) if parts.cluster_view.is_just_deposed(&partition, named) => {
                    result = KeepAliveResult::NotLeader(None);
                }
                KeepAliveResult::NotLeader(_) if parts.partitions.knows_leader(&partition) => {}
                KeepAliveResult::NotLeader(Some(leader)) => parts.cluster_view.record_leader_hint(&partition, leader),
                // A denial is no sign that the partition has lost its leader.
                KeepAliveResult::NotLeader(None) if is_denied() => {}
                KeepAliveResult::NotLeader(None) => parts.cluster_view.forget_leader(&partition, &member),
                KeepAliveResult::Alive(_) if parts.cluster_view.leader(&partition).is_none() => {
                    parts.cluster_view.record_leader_hint(&partition, &member);
                }
                KeepAliveResult::Alive(_) | KeepAliveResult::Lost => {}
            }
            if schedule.record_result(&member, &partition, id, &result, Instant::now(), slot_after) {
                self.apply_result(&partition, id, sent_ms, &result);
                if matches!(result, KeepAliveResult::Alive(_)) {
                    hedges.record_confirmation(&partition, took);
                }
            }
        }
    }

    /// Applies what a leader has decided. The schedule has moved on without this response.
    fn handle_late_response(&self, KeepAliveResponse { batch, sent_ms, results }: KeepAliveResponse) {
        for ((partition, id), result) in batch.sessions.iter().zip(results.unwrap_or_default()) {
            if matches!(result, KeepAliveResult::Alive(_)) && !self.parts.partitions.knows_leader(partition) {
                self.parts.cluster_view.record_leader_hint(partition, &batch.member);
            }
            if !matches!(result, KeepAliveResult::NotLeader(_)) {
                self.apply_result(partition, *id, sent_ms, &result);
            }
        }
    }

    /// Updates a session with the result of the keep-alive that was sent at `sent_ms`.
    fn apply_result(&self, partition: &PartitionId, id: SessionId, sent_ms: u64, result: &KeepAliveResult) {
        let now_ms = self.parts.env.clock.monotonic_ms();
        let mut table = self.lock();
        let Some(slot) = table.sessions.get(partition).filter(|slot| slot.session.id == id) else { return };
        let (report, is_past_deadline) = (&slot.session.report, slot.status.borrow().valid_until_ms <= now_ms);
        let is_overtaken = self.status_after_keep_alive(sent_ms).valid_until_ms < slot.status.borrow().valid_until_ms;
        match result {
            KeepAliveResult::Alive(_) if is_overtaken || self.parts.peers.fork().epoch().lacks_majority => {}
            KeepAliveResult::Alive(releases) => {
                if is_past_deadline && *slot.status.borrow() != SessionStatus::UNCONFIRMED {
                    report.suspended();
                }
                report.confirmed(sent_ms);
                slot.publish(self.status_after_keep_alive(sent_ms), now_ms);
                if slot.session.releases.set_pending(releases, sent_ms, now_ms) {
                    slot.session.send_keep_alive_now();
                }
            }
            KeepAliveResult::Lost => {
                report.lost(!is_past_deadline);
                slot.lose(now_ms);
                table.sessions.remove(partition);
            }
            KeepAliveResult::NotLeader(None)
                if is_on(Mutant::TrustUnansweredKeepAlive) && self.parts.partitions.get(partition).is_none() =>
            {
                slot.publish(self.status_after_keep_alive(sent_ms), now_ms);
            }
            KeepAliveResult::NotLeader(_) => {
                let mut status = *slot.status.borrow();
                // Two keep-alives in a row are overdue: two thirds of the timeout have passed.
                let overdue = now_ms + self.parts.ttl_ms / 3 >= status.valid_until_ms;
                if overdue && status.state == SessionState::Live {
                    report.suspended();
                    status.state = SessionState::Suspended;
                    slot.publish(status, now_ms);
                }
            }
        }
    }
}

fn ack_to_wire(ReleaseAck { group, term, left_ms }: ReleaseAck) -> peer::Release {
    peer::Release { group: group.to_string(), term: term.0, ms: left_ms }
}

fn result_from_wire(
    peer::SessionAlive { result, releases, claims: _ }: peer::SessionAlive,
    session: SessionId,
) -> KeepAliveResult {
    use peer::session_alive::Result as Answer;
    let release = |peer::Release { group, term, ms }| PendingRelease {
        group: GroupName::from(&*group),
        term: Term(term),
        timeout_ms: ms,
        session,
    };
    match result {
        Some(Answer::Alive(_)) => KeepAliveResult::Alive(releases.into_iter().map(release).collect()),
        Some(Answer::Lost(_)) => KeepAliveResult::Lost,
        Some(Answer::NotLeader(elsewhere)) => KeepAliveResult::NotLeader(leader_of(elsewhere)),
        Some(Answer::Failure(_)) | None => KeepAliveResult::NotLeader(None),
    }
}
