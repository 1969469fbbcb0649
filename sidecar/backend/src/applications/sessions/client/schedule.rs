//! Decides, without I/O, when each session's keep-alive is sent and to which member.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use coterie_core::{MemberName, PartitionId, SessionId};
use tokio::time::Instant;

use crate::applications::sessions::tracker::KeepAliveResult;
use crate::base::limits;

/// The keep-alives of one message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct KeepAliveBatch {
    pub(super) member: MemberName,
    pub(super) sessions: Vec<(PartitionId, SessionId)>,
}

/// The keep-alive schedule of all sessions of a sidecar.
#[derive(Debug)]
pub(super) struct KeepAliveSchedule {
    /// The first tick. The others follow every `interval`.
    first: Instant,
    interval: Duration,
    sessions: BTreeMap<PartitionId, ScheduledSession>,
    /// The sessions without a keep-alive in flight, by when the next one is due.
    due: BTreeSet<(Instant, PartitionId)>,
}

/// Adds a session to the schedule, or reschedules it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ScheduleRequest {
    /// The session's partition.
    pub(super) partition: PartitionId,
    /// The session's ID.
    pub(super) id: SessionId,
    /// How long ago a new session was requested; its guarantee counts from then. With `None`, a keep-alive is due at once.
    pub(super) age: Option<Duration>,
}

#[derive(Debug)]
struct ScheduledSession {
    id: SessionId,
    next: NextTarget,
    /// The number of consecutive keep-alives that no leader answered.
    failed: usize,
}

/// Where the next keep-alive goes.
#[derive(Clone, Debug, PartialEq, Eq)]
enum NextTarget {
    /// To the partition's leader, batched with its other sessions.
    Batched,
    /// Alone, to the member that the last response named as leader.
    Hinted(MemberName),
    /// Alone, to one replica after another.
    RoundRobin,
}

impl KeepAliveSchedule {
    /// Creates a schedule that ticks at `now + phase` and then every `interval`.
    pub(super) fn new(now: Instant, phase: Duration, interval: Duration) -> Self {
        Self { first: now + phase, interval, sessions: BTreeMap::new(), due: BTreeSet::new() }
    }

    /// Schedules a session, replacing any other on its partition. A late request of a lost session is ignored if its
    /// successor `is_open`.
    pub(super) fn add(
        &mut self,
        ScheduleRequest { partition, id, age }: ScheduleRequest,
        now: Instant,
        is_open: impl Fn(&PartitionId, SessionId) -> bool,
    ) {
        if self.sessions.get(&partition).is_some_and(|other| other.id != id && is_open(&partition, other.id)) {
            return;
        }
        let scheduled = ScheduledSession { id, next: NextTarget::Batched, failed: 0 };
        if self.sessions.insert(partition.clone(), scheduled).is_some() {
            self.due.retain(|(_, of)| *of != partition);
        }

        let wait_max = age.map_or(Duration::ZERO, |age| self.interval.saturating_sub(age));
        self.due.insert((self.next_tick(now).min(now + wait_max), partition));
    }

    /// Makes a session's keep-alive due at once if its last one has failed or is unanswered, because another member leads.
    pub(super) fn retry_at_new_leader(&mut self, partition: &PartitionId, now: Instant) {
        let is_in_flight = || self.due.iter().all(|(_, of)| of != partition);
        if let Some(session) = self.sessions.get(partition).filter(|session| session.failed > 0 || is_in_flight()) {
            self.add(ScheduleRequest { partition: partition.clone(), id: session.id, age: None }, now, |_, _| true);
        }
    }

    /// Returns when the next keep-alive is due, if any is scheduled.
    pub(super) fn first_due(&self) -> Option<Instant> {
        self.due.first().map(|(due, _)| *due)
    }

    /// Takes the keep-alives that are due. `is_open` tells whether a session still exists, and `candidate` which member
    /// to try in a given round.
    pub(super) fn take_due(
        &mut self,
        now: Instant,
        own: &MemberName,
        is_open: impl Fn(&PartitionId, SessionId) -> bool,
        candidate: impl Fn(&PartitionId, usize) -> MemberName,
    ) -> Vec<KeepAliveBatch> {
        let (mut by_member, mut batches) = (BTreeMap::<MemberName, Vec<_>>::new(), Vec::new());
        while let Some((due, partition)) = self.due.pop_first() {
            if due > now {
                self.due.insert((due, partition));
                break;
            }
            let Some(ScheduledSession { id, next, failed }) = self.sessions.get(&partition) else { continue };
            if !is_open(&partition, *id) {
                self.sessions.remove(&partition);
                continue;
            }
            let member = match next {
                NextTarget::Hinted(member) => member.clone(),
                NextTarget::Batched | NextTarget::RoundRobin => candidate(&partition, *failed),
            };
            let session = (partition.clone(), *id);
            if *next == NextTarget::Batched && member != *own {
                by_member.entry(member).or_default().push(session);
            } else {
                batches.push(KeepAliveBatch { member, sessions: vec![session] });
            }
        }
        for (member, sessions) in by_member {
            let chunks = sessions.chunks(limits::KEEP_ALIVES_MAX);
            batches
                .extend(chunks.map(|sessions| KeepAliveBatch { member: member.clone(), sessions: sessions.to_vec() }));
        }
        batches
    }

    /// Schedules a session's next keep-alive after a result from `member`. `slot_after` extends a pause to this sidecar's
    /// next slot. Returns false for an unknown session.
    pub(super) fn record_result(
        &mut self,
        member: &MemberName,
        partition: &PartitionId,
        id: SessionId,
        result: &KeepAliveResult,
        now: Instant,
        slot_after: impl Fn(Duration) -> Duration,
    ) -> bool {
        let next_tick = self.next_tick(now);
        let Some(scheduled) = self.sessions.get_mut(partition).filter(|scheduled| scheduled.id == id) else {
            return false;
        };
        let due = match result {
            KeepAliveResult::Alive(_) => {
                (scheduled.next, scheduled.failed) = (NextTarget::Batched, 0);
                next_tick
            }
            KeepAliveResult::Lost => {
                self.sessions.remove(partition);
                return true;
            }
            KeepAliveResult::NotLeader(named) => {
                scheduled.failed += 1;
                let is_named = matches!(scheduled.next, NextTarget::Hinted(_));
                let at_once = !is_named && named.as_ref() == Some(member);
                // Following one hint at a time avoids a loop between two members that name each other.
                scheduled.next = named.clone().filter(|_| !is_named).map_or(NextTarget::RoundRobin, NextTarget::Hinted);
                let backoff = Duration::from_millis(limits::BACKOFF_MS_MAX).min(self.interval);
                match named {
                    // During an election a whole fleet retries.
                    None => now + slot_after(backoff),
                    Some(_) if at_once => now,
                    Some(_) => now + backoff,
                }
            }
        };
        self.due.insert((due, partition.clone()));
        true
    }

    /// Returns the first tick after `now`.
    fn next_tick(&self, now: Instant) -> Instant {
        match now.checked_duration_since(self.first) {
            None => self.first,
            Some(since) => {
                let past = u32::try_from(since.as_nanos() / self.interval.as_nanos()).unwrap_or(u32::MAX - 1);
                self.first + self.interval * (past + 1)
            }
        }
    }
}

/// Picks the member for a keep-alive after `failed` failures. A silent one does not cost two timeouts in a row.
pub(super) fn next_member(
    failed: usize,
    in_round: impl Fn(usize) -> MemberName,
    is_silent: impl Fn(&MemberName) -> bool,
) -> MemberName {
    let member = in_round(failed);
    // The odd rounds take the replicas in turn.
    if failed == 1 && is_silent(&member) { in_round(3) } else { member }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTERVAL: Duration = Duration::from_millis(900);
    const PAUSE: Duration = Duration::from_millis(limits::BACKOFF_MS_MAX);

    fn alive() -> KeepAliveResult {
        KeepAliveResult::Alive(Vec::new())
    }

    struct Fixture {
        schedule: KeepAliveSchedule,
        started: Instant,
        until_slot: Duration,
    }

    fn partition(index: u32) -> PartitionId {
        PartitionId { group: "data".into(), index }
    }

    fn opened(index: u32, id: u64) -> ScheduleRequest {
        ScheduleRequest { partition: partition(index), id: SessionId(id), age: Some(Duration::ZERO) }
    }

    /// `a` leads the odd partitions and `b` the even ones; odd rounds try `c`.
    fn candidate(partition: &PartitionId, round: usize) -> MemberName {
        match (round % 2, partition.index % 2) {
            (0, 1) => "a".into(),
            (0, _) => "b".into(),
            _ => "c".into(),
        }
    }

    impl Fixture {
        /// Creates sessions on partitions 1 to `sessions`, each with its partition's number as ID.
        fn with(sessions: u32) -> Self {
            let started = Instant::now();
            let mut schedule = KeepAliveSchedule::new(started, Duration::from_millis(100), INTERVAL);
            (1..=sessions).for_each(|index| schedule.add(opened(index, index.into()), started, |_, _| true));
            Self { schedule, started, until_slot: Duration::ZERO }
        }

        fn ms(&self, at: Instant) -> u128 {
            (at - self.started).as_millis()
        }

        /// Returns the time of the next due keep-alives, and the member and partitions of each batch.
        fn next(&mut self) -> (u128, Vec<(String, Vec<u32>)>) {
            let due = self.schedule.first_due().expect("something is due");
            let batches = self.schedule.take_due(due, &"own".into(), |_, _| true, candidate).into_iter();
            let batches = batches.map(|KeepAliveBatch { member, sessions }| {
                (member.0, sessions.into_iter().map(|(partition, _)| partition.index).collect())
            });
            (self.ms(due), batches.collect())
        }

        fn record_result(&mut self, member: &str, index: u32, result: &KeepAliveResult, at_ms: u64) -> bool {
            let at = self.started + Duration::from_millis(at_ms);
            let slot_after = |pause| pause + self.until_slot;
            self.schedule.record_result(
                &member.into(),
                &partition(index),
                SessionId(index.into()),
                result,
                at,
                slot_after,
            )
        }
    }

    fn batches<const N: usize>(batches: [(&str, &[u32]); N]) -> Vec<(String, Vec<u32>)> {
        batches.map(|(member, sessions)| (member.to_owned(), sessions.to_vec())).to_vec()
    }

    #[test]
    fn sessions_of_one_leader_share_a_message_at_every_tick() {
        let mut fixture = Fixture::with(3);
        assert_eq!(fixture.next(), (100, batches([("a", &[1, 3]), ("b", &[2])])));
        assert_eq!(fixture.schedule.first_due(), None, "nothing is due while keep-alives are in flight");
        fixture.record_result("a", 1, &alive(), 150);
        fixture.record_result("a", 3, &alive(), 150);
        fixture.record_result("b", 2, &alive(), 990);
        assert_eq!(fixture.next(), (1_000, batches([("a", &[1, 3]), ("b", &[2])])));
    }

    #[test]
    fn a_session_that_is_opened_between_ticks_waits_for_the_next_one() {
        let mut fixture = Fixture::with(0);
        assert_eq!(fixture.schedule.first_due(), None);
        for (at_ms, due_ms) in [(0, 100), (99, 100), (100, 1_000), (1_500, 1_900)] {
            let at = fixture.started + Duration::from_millis(at_ms);
            fixture.schedule.add(opened(1, 1), at, |_, _| true);
            assert_eq!(fixture.schedule.first_due().map(|due| fixture.ms(due)), Some(due_ms), "opened at {at_ms}");
        }
    }

    #[test]
    fn the_time_to_open_a_session_counts_towards_its_first_keep_alive() {
        let mut fixture = Fixture::with(0);
        for (age_ms, due_ms) in [(700, 100), (850, 50), (4_000, 0)] {
            let request = ScheduleRequest { age: Some(Duration::from_millis(age_ms)), ..opened(1, 1) };
            fixture.schedule.add(request, fixture.started, |_, _| true);
            assert_eq!(fixture.next().0, due_ms, "opened in {age_ms} ms");
        }
    }

    #[test]
    fn s22_a_session_that_was_opened_earlier_gets_a_keep_alive_at_once() {
        let mut fixture = Fixture::with(1);
        let now = fixture.started + Duration::from_millis(30);
        fixture.schedule.add(ScheduleRequest { age: None, ..opened(2, 2) }, now, |_, _| true);
        assert_eq!(fixture.next(), (30, batches([("b", &[2])])));
        fixture.record_result("b", 2, &alive(), 40);
        assert_eq!(fixture.next(), (100, batches([("a", &[1]), ("b", &[2])])), "and then with the others");
    }

    #[test]
    fn a_failed_keep_alive_is_retried_alone_and_delays_no_other() {
        let mut fixture = Fixture::with(3);
        fixture.next();
        fixture.record_result("a", 1, &alive(), 110);
        fixture.record_result("a", 3, &KeepAliveResult::NotLeader(None), 110);
        assert_eq!(fixture.next(), (210, batches([("c", &[3])])), "the next round");
        fixture.record_result("c", 3, &KeepAliveResult::NotLeader(None), 220);
        assert_eq!(fixture.next(), (320, batches([("a", &[3])])));
        fixture.record_result("a", 3, &alive(), 330);
        assert_eq!(fixture.next(), (1_000, batches([("a", &[1, 3])])), "and then with the others");
    }

    #[test]
    fn a_hinted_member_is_tried_next_and_at_once_if_it_named_itself() {
        let mut fixture = Fixture::with(1);
        fixture.next();
        fixture.record_result("a", 1, &KeepAliveResult::NotLeader(Some("a".into())), 110);
        assert_eq!(fixture.next(), (110, batches([("a", &[1])])));
        fixture.record_result("a", 1, &KeepAliveResult::NotLeader(Some("a".into())), 120);
        let (due_ms, sent) = fixture.next();
        assert_eq!((due_ms, sent), (220, batches([("a", &[1])])), "the second round, after a backoff");
        fixture.record_result("a", 1, &KeepAliveResult::NotLeader(Some("d".into())), 230);
        assert_eq!(fixture.next(), (330, batches([("d", &[1])])));
        fixture.record_result("d", 1, &KeepAliveResult::NotLeader(Some("a".into())), 340);
        assert_eq!(fixture.next(), (440, batches([("a", &[1])])), "by its turn, and not by the hint");
        fixture.record_result("a", 1, &KeepAliveResult::NotLeader(None), 450);
        assert_eq!(fixture.next(), (450 + PAUSE.as_millis(), batches([("c", &[1])])));
    }

    #[test]
    fn a_retry_waits_for_its_slot_only_while_no_leader_is_named() {
        let mut fixture = Fixture { until_slot: Duration::from_millis(500), ..Fixture::with(2) };
        fixture.next();
        fixture.record_result("a", 1, &KeepAliveResult::NotLeader(None), 110);
        fixture.record_result("b", 2, &KeepAliveResult::NotLeader(Some("d".into())), 110);
        assert_eq!([fixture.next(), fixture.next()], [(210, batches([("d", &[2])])), (710, batches([("c", &[1])]))]);
    }

    #[test]
    fn a_silent_leader_does_not_get_the_first_retry() {
        let in_round = |round: usize| MemberName::from(["a", "a", "a", "b"][round]);
        assert_eq!([0, 1, 2].map(|failed| next_member(failed, in_round, |it| it.as_str() == "a").0), ["a", "b", "a"]);
        assert_eq!(next_member(1, in_round, |_| false).0, "a");
    }

    #[test]
    fn a_new_leader_gets_the_failed_and_unanswered_keep_alives_at_once() {
        let mut fixture = Fixture::with(3);
        fixture.next();
        fixture.record_result("a", 1, &alive(), 110);
        fixture.record_result("a", 3, &KeepAliveResult::NotLeader(None), 110);

        let now = fixture.started + Duration::from_millis(120);
        (1..=3).for_each(|index| fixture.schedule.retry_at_new_leader(&partition(index), now));
        assert_eq!(fixture.next(), (120, batches([("a", &[3]), ("b", &[2])])));
        assert_eq!(fixture.next(), (1_000, batches([("a", &[1])])));
    }

    #[test]
    fn a_lost_session_ends_alone_and_a_result_for_a_replaced_one_is_ignored() {
        let mut fixture = Fixture::with(3);
        fixture.next();
        assert!(fixture.record_result("a", 1, &KeepAliveResult::Lost, 110));
        assert!(fixture.record_result("a", 3, &alive(), 110));
        assert!(!fixture.record_result("a", 1, &alive(), 120), "the lost session is unscheduled");
        let now = fixture.started + Duration::from_millis(130);
        fixture.schedule.add(opened(2, 22), now, |_, id| id.0 != 2);
        assert!(!fixture.record_result("b", 2, &KeepAliveResult::Lost, 140), "a new session replaced it");
        assert_eq!(fixture.next(), (1_000, batches([("a", &[3]), ("b", &[2])])));
    }

    #[test]
    fn a_late_request_of_a_lost_session_leaves_its_successor_scheduled() {
        let mut fixture = Fixture::with(0);
        let (now, is_open) = (fixture.started, |_: &PartitionId, id: SessionId| id.0 == 2);
        fixture.schedule.add(opened(1, 2), now, is_open);
        fixture.schedule.add(ScheduleRequest { age: None, ..opened(1, 1) }, now, is_open);
        let sent = fixture.schedule.take_due(now + INTERVAL, &"own".into(), is_open, candidate);
        assert_eq!(sent, [KeepAliveBatch { member: "a".into(), sessions: vec![(partition(1), SessionId(2))] }]);
    }

    #[test]
    fn local_keep_alives_are_not_batched_and_batches_respect_their_limit() {
        let mut fixture = Fixture::with(2 * u32::try_from(limits::KEEP_ALIVES_MAX).expect("small") + 2);
        let due = fixture.started + INTERVAL;
        let odd = |_: &PartitionId, id: SessionId| id.0 % 2 == 1;
        let sent = fixture.schedule.take_due(due, &"own".into(), odd, candidate);
        let counts: Vec<_> = sent.iter().map(|batch| batch.sessions.len()).collect();
        assert_eq!(counts, [limits::KEEP_ALIVES_MAX, 1], "closed sessions get no keep-alive");
        let mut fixture = Fixture::with(3);
        let sent = fixture.schedule.take_due(due, &"a".into(), |_, _| true, candidate);
        let counts: Vec<_> = sent.iter().map(|batch| (batch.member.as_str(), batch.sessions.len())).collect();
        assert_eq!(counts, [("a", 1), ("a", 1), ("b", 1)]);
    }
}
