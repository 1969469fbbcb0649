//! The session and release deadlines of one partition, in order of expiry. Pure: callers pass the time.
//!
//! Deadlines use the *tracker clock*, which pauses while no keep-alive could arrive: while this process is stalled, and
//! without a quorum. So a short outage expires no live session, and an abandoned session expires even if there is an
//! outage every few seconds.
//!
//! A check costs only the sessions opened since the last one and those that expired, regardless of the number of
//! sessions or of other writes. A session's ID is the revision that opened it, so new sessions sort after the newest
//! known one. Whether a session was closed is checked only when its deadline comes.

use std::collections::{BTreeMap, BTreeSet};

use coterie_core::command::Command;
use coterie_core::limits::SESSION_TTL_MS_MIN;
use coterie_core::machine::PendingRelease;
use coterie_core::{GroupName, SessionId, Term};
use coterie_mutants::{Mutant, is_on};

use crate::base::limits;

/// A session client leaves one part in this many of the timeout unused, to allow for clocks with different rates.
pub const RATE_MARGIN: u64 = 100;

/// How long the tracker clock stays paused after a quorum returns. The quorum was lost some time before that was
/// noticed, and session clients need time to retry.
const SETTLE_MS: u64 = SESSION_TTL_MS_MIN;
/// A loss of the quorum that follows another within this time adds only its own length to the pause. Otherwise a quorum that
/// lapses every second would stop the clock for good.
const REPEATED_LOSS_MS: u64 = 5 * SETTLE_MS;
/// Closed sessions are swept only when there are more than this many.
const SWEEP_MIN: usize = 1_024;

/// The deadlines of one partition, while this member leads it.
#[derive(Default)]
pub(super) struct Deadlines {
    /// The term of the current or last leadership.
    term: Option<u64>,
    /// Whether this member still leads in that term.
    leads: bool,
    /// The time of the last check, by the monotonic clock.
    checked_ms: u64,
    /// The time of the last check, by the tracker clock.
    tick_ms: u64,
    paused_until_ms: u64,
    /// The time of the last check that found a quorum.
    quorum_ms: u64,
    /// The newest session that has been loaded; 0 if none.
    newest: SessionId,
    /// What a new leader adds to every session's timeout: the longest election after the previous leader's lease has
    /// ended, unless votes are split.
    election_ms: u64,
    /// Added to the timeout of each session that the current check loads.
    grace_ms: u64,
    sessions: DeadlineQueue<SessionId>,
    /// Has the same keys as `sessions`.
    renewed_ms: BTreeMap<SessionId, u64>,
    expiring: BTreeMap<SessionId, ProposalState>,
    releases: DeadlineQueue<(GroupName, Term)>,
    /// Whether the last expired timers are being proposed.
    proposing: bool,
}

/// Whether the expiry of a session may be in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ProposalState {
    /// It is not in the log and will not get there.
    NotProposed,
    /// It is in the log, or may get there.
    Unknown,
}

/// The timers that have expired.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct ExpiredTimers {
    /// The term of the leader that expired them.
    pub(super) term: u64,
    pub(super) sessions: Vec<SessionId>,
    pub(super) releases: Vec<(GroupName, Term)>,
    /// The commands for timers that the state machine keeps itself: those of tasks, entries and schedules.
    pub(super) commands: Vec<Command>,
}

/// The items of the state machine that have a timer.
pub(super) struct MachineTimers {
    /// The sessions after [`Deadlines::newest`], ordered by ID, with their timeouts.
    pub(super) opened: Vec<(SessionId, u64)>,
    /// All pending releases.
    pub(super) releases: Vec<PendingRelease>,
}

/// The result of renewing a session's deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Renewal {
    Alive,
    /// The session's expiry is due, and may be in the log.
    Expiring,
    /// Another member leads.
    NotLeading,
}

impl Deadlines {
    /// Creates the deadlines of a partition whose elections take at most `election_ms`.
    pub(super) fn new(election_ms: u64) -> Self {
        Self { election_ms, ..Self::default() }
    }

    /// Renews a session's deadline after a keep-alive.
    pub(super) fn renew(&mut self, session: SessionId, now_ms: u64, ttl_ms: u64) -> Renewal {
        if !self.leads {
            return Renewal::NotLeading;
        }
        if self.expiring.contains_key(&session) {
            return Renewal::Expiring;
        }
        let ttl_ms = if is_on(Mutant::ExpireEarly) { ttl_ms / 8 } else { ttl_ms };
        self.sessions.set(session, self.tracker_time_ms(now_ms) + ttl_ms);
        self.renewed_ms.insert(session, now_ms);
        Renewal::Alive
    }

    /// Returns when a session was last renewed or, before that, loaded. The time is that of the monotonic clock.
    pub(super) fn renewed_ms(&self, session: SessionId) -> Option<u64> {
        self.renewed_ms.get(&session).copied()
    }

    /// Returns whether a session has missed a keep-alive. One is due every third of the timeout, and may be a little late.
    pub(super) fn has_missed_keep_alive(&self, session: SessionId, now_ms: u64, ttl_ms: u64) -> bool {
        self.renewed_ms(session).is_some_and(|renewed_ms| now_ms > renewed_ms + ttl_ms * 2 / 5)
    }

    /// Returns the time by the tracker clock, which never runs faster than the monotonic clock.
    fn tracker_time_ms(&self, now_ms: u64) -> u64 {
        self.tick_ms + now_ms.saturating_sub(self.checked_ms).min(limits::LATE_TICK_MS)
    }

    /// Advances the tracker clock. A previous leader may have confirmed any session up to this moment, so a new leader
    /// gives each a full timeout, except those whose expiry may be in the log of this same term.
    pub(super) fn advance(&mut self, term: u64, has_quorum: bool, now_ms: u64) {
        let new_leader = !self.leads || self.term != Some(term);
        if self.term != Some(term) {
            self.expiring.clear();
            self.proposing = false;
        }
        if new_leader {
            let (expiring, proposing) = (std::mem::take(&mut self.expiring), self.proposing);
            *self = Self { term: Some(term), leads: true, expiring, proposing, ..Self::new(self.election_ms) };
        }

        if has_quorum {
            self.quorum_ms = now_ms;
        } else {
            self.pause(now_ms);
        }
        if has_quorum && !new_leader && now_ms >= self.paused_until_ms {
            self.tick_ms = self.tracker_time_ms(now_ms);
        }
        self.grace_ms = if new_leader { self.election_ms } else { 0 };
        self.checked_ms = now_ms;
    }

    fn pause(&mut self, now_ms: u64) {
        let is_repeated = self.paused_until_ms > 0 && now_ms < self.paused_until_ms + REPEATED_LOSS_MS;
        let settle_ms = match is_repeated && !is_on(Mutant::PauseClockWithoutLease) {
            true => now_ms.saturating_sub(self.quorum_ms).clamp(1, SETTLE_MS),
            false => SETTLE_MS,
        };
        self.paused_until_ms = self.paused_until_ms.max(now_ms + settle_ms);
    }

    /// Records that this member does not lead.
    pub(super) fn resign(&mut self) {
        self.leads = false;
    }

    /// Returns the newest session that has been loaded.
    pub(super) fn newest(&self) -> SessionId {
        self.newest
    }

    /// Loads timers from the state machine. A new session gets its full timeout.
    pub(super) fn load(&mut self, timers: MachineTimers) {
        let MachineTimers { opened, releases } = timers;
        if self.newest == SessionId(0) && !self.expiring.is_empty() {
            // After a reset, `opened` lists all sessions.
            let live: BTreeSet<SessionId> = opened.iter().map(|(id, _)| *id).collect();
            self.expiring.retain(|id, _| live.contains(id));
        }
        for (id, ttl_ms) in opened {
            // An expiring session is confirmed no more in this term, so there is nothing to wait for.
            let left_ms = if self.expiring.contains_key(&id) { 0 } else { ttl_ms + self.grace_ms };
            self.sessions.set_new(id, self.tick_ms + left_ms);
            self.renewed_ms.entry(id).or_insert(self.checked_ms);
            self.newest = self.newest.max(id);
        }
        if self.releases.is_empty() {
            return;
        }
        let pending: BTreeSet<_> = releases.into_iter().map(|release| (release.group, release.term)).collect();
        self.releases.retain(|key| pending.contains(key));
    }

    /// Starts the timer of a pending release that the leader's sidecar has acked with a promise of `left_ms`. Only the
    /// first ack counts. The caller has checked that the release is pending.
    pub(super) fn start_release_timer(&mut self, release: (GroupName, Term), left_ms: u64, now_ms: u64) {
        if self.leads {
            let now_ms = self.tracker_time_ms(now_ms);
            self.releases.set_new(release, now_ms + left_ms + left_ms.div_ceil(RATE_MARGIN));
        }
    }

    /// Drops closed sessions once they outnumber the `live` ones, so that those with long timeouts do not pile up.
    pub(super) fn sweep(&mut self, live: usize, is_live: impl Fn(SessionId) -> bool) {
        if self.sessions.len() > 2 * live + SWEEP_MIN {
            self.sessions.retain(|id| is_live(*id));
            self.renewed_ms.retain(|id, _| is_live(*id));
            self.expiring.retain(|id, _| is_live(*id));
        }
    }

    /// Returns the expired timers to propose, longest overdue first. Returns nothing until [`Deadlines::proposed`]
    /// reports the last proposal. A timer stays due until its item is gone, or is renewed before it was proposed.
    pub(super) fn due(
        &mut self,
        commands: impl FnOnce() -> Vec<Command>,
        is_live: impl Fn(SessionId) -> bool,
    ) -> ExpiredTimers {
        if self.proposing {
            return ExpiredTimers::default();
        }
        let (term, commands) = (self.term.unwrap_or_default(), commands());
        if self.checked_ms < self.paused_until_ms {
            self.proposing = !commands.is_empty();
            return ExpiredTimers { term, commands, ..ExpiredTimers::default() };
        }
        let mut sessions = Vec::new();
        let mut gone = Vec::new();
        for session in self.sessions.until(self.tick_ms).copied() {
            match is_live(session) {
                true if sessions.len() == limits::EXPIRE_BATCH_MAX => break,
                true => sessions.push(session),
                false => gone.push(session),
            }
        }
        for session in gone {
            self.sessions.remove(&session);
            self.renewed_ms.remove(&session);
            self.expiring.remove(&session);
        }
        for session in &sessions {
            self.expiring.entry(*session).or_insert(ProposalState::NotProposed);
        }
        let due =
            ExpiredTimers { term, sessions, releases: self.releases.until(self.tick_ms).cloned().collect(), commands };
        self.proposing = !due.is_empty();
        due
    }

    /// Records the outcome of proposing the expiry of `sessions` in `term`. A session may be renewed again only if none
    /// of its expiries may be in the log.
    pub(super) fn proposed(&mut self, term: u64, sessions: &[SessionId], outcome: ProposalState) {
        if self.term != Some(term) {
            return;
        }
        self.proposing = false;
        for session in sessions {
            match (outcome, self.expiring.get_mut(session)) {
                (ProposalState::Unknown, Some(so_far)) => *so_far = ProposalState::Unknown,
                (ProposalState::NotProposed, Some(ProposalState::NotProposed)) => {
                    self.expiring.remove(session);
                }
                (ProposalState::NotProposed, Some(ProposalState::Unknown)) | (_, None) => {}
            }
        }
    }
}

impl ExpiredTimers {
    pub(super) fn is_empty(&self) -> bool {
        self.sessions.is_empty() && self.releases.is_empty() && self.commands.is_empty()
    }
}

/// Deadlines by key and by time. A session's deadline is renewed three times per timeout, so a postponed deadline is
/// re-sorted only when its old time comes.
struct DeadlineQueue<K> {
    deadlines: BTreeMap<K, QueuedDeadline>,
    /// Sorted by [`QueuedDeadline::sorted_ms`].
    order: BTreeSet<(u64, K)>,
}

struct QueuedDeadline {
    at_ms: u64,
    /// Its time in `order`: at most `at_ms`.
    sorted_ms: u64,
}

impl<K> Default for DeadlineQueue<K> {
    fn default() -> Self {
        Self { deadlines: BTreeMap::new(), order: BTreeSet::new() }
    }
}

impl<K: Ord + Clone> DeadlineQueue<K> {
    fn set(&mut self, key: K, at_ms: u64) {
        if let Some(deadline) = self.deadlines.get_mut(&key)
            && deadline.sorted_ms <= at_ms
        {
            deadline.at_ms = at_ms;
            return;
        }
        self.remove(&key);
        self.deadlines.insert(key.clone(), QueuedDeadline { at_ms, sorted_ms: at_ms });
        self.order.insert((at_ms, key));
    }

    fn set_new(&mut self, key: K, at_ms: u64) {
        if !self.deadlines.contains_key(&key) {
            self.set(key, at_ms);
        }
    }

    fn remove(&mut self, key: &K) {
        if let Some(QueuedDeadline { sorted_ms, .. }) = self.deadlines.remove(key) {
            self.order.remove(&(sorted_ms, key.clone()));
        }
    }

    fn len(&self) -> usize {
        self.deadlines.len()
    }

    fn is_empty(&self) -> bool {
        self.deadlines.is_empty()
    }

    fn retain(&mut self, keeps: impl Fn(&K) -> bool) {
        self.deadlines.retain(|key, _| keeps(key));
        self.order.retain(|(_, key)| keeps(key));
    }

    /// Returns the expired keys, longest overdue first.
    fn until(&mut self, now_ms: u64) -> impl Iterator<Item = &K> {
        let sorted = self.order.iter().take_while(|(sorted_ms, _)| *sorted_ms <= now_ms);
        let moved: Vec<(u64, K)> =
            sorted.filter(|(sorted_ms, key)| self.deadlines[key].at_ms > *sorted_ms).cloned().collect();
        for (sorted_ms, key) in moved {
            let deadline = self.deadlines.get_mut(&key).expect("every key in the order has a deadline");
            deadline.sorted_ms = deadline.at_ms;
            let at_ms = deadline.at_ms;
            self.order.remove(&(sorted_ms, key.clone()));
            self.order.insert((at_ms, key));
        }
        self.order.iter().take_while(move |(at_ms, _)| *at_ms <= now_ms).map(|(_, key)| key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TTL_MS: u64 = 5_000;
    const ELECTION_MS: u64 = 400;
    const NONE: [u64; 0] = [];

    /// Deadlines, and the sessions in the state machine.
    #[derive(Default)]
    struct Fixture {
        deadlines: Deadlines,
        live: BTreeSet<SessionId>,
    }

    impl std::ops::Deref for Fixture {
        type Target = Deadlines;

        fn deref(&self) -> &Deadlines {
            &self.deadlines
        }
    }

    impl std::ops::DerefMut for Fixture {
        fn deref_mut(&mut self) -> &mut Deadlines {
            &mut self.deadlines
        }
    }

    impl Fixture {
        /// Loads a state machine with these sessions.
        fn load_sessions(&mut self, live: impl IntoIterator<Item = u64>) {
            self.live = live.into_iter().map(SessionId).collect();
            let opened = self.live.iter().filter(|id| **id > self.deadlines.newest()).map(|id| (*id, TTL_MS)).collect();
            self.deadlines.load(MachineTimers { opened, releases: Vec::new() });
        }

        fn due(&mut self) -> ExpiredTimers {
            let Self { deadlines, live } = self;
            deadlines.sweep(live.len(), |id| live.contains(&id));
            deadlines.due(Vec::new, |id| live.contains(&id))
        }
    }

    /// Returns a leader of term 1 that loaded these sessions at time 0.
    fn leading(sessions: impl IntoIterator<Item = u64>) -> Fixture {
        let mut fixture = Fixture { deadlines: Deadlines::new(ELECTION_MS), live: BTreeSet::new() };
        fixture.advance(1, true, 0);
        fixture.load_sessions(sessions);
        fixture
    }

    /// Ticks like a tracker up to `until_ms`, and returns the sessions whose expiry is then proposed.
    fn propose(fixture: &mut Fixture, until_ms: u64) -> Vec<u64> {
        let term = fixture.term.expect("it leads");
        while fixture.checked_ms < until_ms {
            let now_ms = until_ms.min(fixture.checked_ms + limits::EXPIRY_TICK_MS);
            fixture.advance(term, true, now_ms);
        }
        fixture.due().sessions.into_iter().map(|id| id.0).collect()
    }

    /// Like `propose`, with an unknown outcome.
    fn tick(fixture: &mut Fixture, until_ms: u64) -> Vec<u64> {
        let due = propose(fixture, until_ms);
        end(fixture, &due, ProposalState::Unknown);
        due
    }

    fn end(deadlines: &mut Deadlines, sessions: &[u64], outcome: ProposalState) {
        let sessions: Vec<_> = sessions.iter().copied().map(SessionId).collect();
        deadlines.proposed(deadlines.term.expect("it leads"), &sessions, outcome);
    }

    #[test]
    fn a_session_has_missed_a_keep_alive_soon_after_that_was_due() {
        let (mut fixture, renewed, silent) = (leading([1, 2]), SessionId(1), SessionId(2));
        let missed = |fixture: &Fixture, now_ms| {
            [renewed, silent].map(|session| fixture.has_missed_keep_alive(session, now_ms, TTL_MS))
        };

        let due_ms = TTL_MS / 3;
        assert_eq!(missed(&fixture, due_ms + 100), [false, false]);
        fixture.renew(renewed, due_ms + 100, TTL_MS);
        assert_eq!(missed(&fixture, TTL_MS / 2), [false, true]);
    }

    /// Returns a leader of term 1 whose proposal to expire session 1 is in flight, and the time.
    fn expiring() -> (Fixture, u64) {
        let now_ms = TTL_MS + ELECTION_MS;
        let mut deadlines = leading([1]);
        assert_eq!(propose(&mut deadlines, now_ms), [1]);
        (deadlines, now_ms)
    }

    #[test]
    fn a_session_that_is_kept_alive_stays_and_the_others_expire_in_the_order_of_their_deadlines() {
        let mut deadlines = leading([1, 2, 3]);
        assert_eq!(tick(&mut deadlines, 1_000), NONE);
        assert_eq!(deadlines.renew(SessionId(1), 1_000, TTL_MS), Renewal::Alive);
        assert_eq!(tick(&mut deadlines, 2_000), NONE);
        assert_eq!(deadlines.renew(SessionId(2), 2_000, TTL_MS), Renewal::Alive);
        // A new leader adds its grace period.
        assert_eq!(tick(&mut deadlines, TTL_MS + ELECTION_MS - 1), NONE);
        assert_eq!(tick(&mut deadlines, TTL_MS + ELECTION_MS), [3]);
        assert_eq!(tick(&mut deadlines, 7_000), [3, 1, 2], "it stays due until it is gone");
        assert_eq!(deadlines.renew(SessionId(1), 7_000, TTL_MS), Renewal::Expiring);
        deadlines.load_sessions([2]);
        assert_eq!(tick(&mut deadlines, 7_050), [2]);
    }

    #[test]
    fn a_new_leader_gives_every_session_its_full_timeout_plus_an_election() {
        let mut deadlines = leading([1]);
        tick(&mut deadlines, 4_850);
        deadlines.advance(2, true, 4_900);
        assert_eq!(deadlines.newest(), SessionId(0), "a new leader reloads all sessions");
        deadlines.load_sessions([1]);
        assert_eq!(tick(&mut deadlines, 4_900 + TTL_MS + ELECTION_MS - 1), NONE);
        assert_eq!(tick(&mut deadlines, 4_900 + TTL_MS + ELECTION_MS), [1], "and no more than that");
    }

    #[test]
    fn only_stalls_and_time_without_a_quorum_pause_the_tracker_clock() {
        const AWAY_MS: u64 = 60_000;
        for has_quorum in [true, false] {
            let mut deadlines = leading([1]);
            assert_eq!(tick(&mut deadlines, 4_000), NONE);
            assert_eq!(deadlines.renew(SessionId(1), 4_000, TTL_MS), Renewal::Alive);
            assert_eq!(tick(&mut deadlines, 5_000), NONE);
            // One late tick, or many ticks without a quorum.
            let step_ms = if has_quorum { AWAY_MS } else { limits::EXPIRY_TICK_MS };
            for now_ms in (5_000..=5_000 + AWAY_MS).step_by(step_ms as usize).skip(1) {
                deadlines.advance(1, has_quorum, now_ms);
            }
            let paused_ms =
                if has_quorum { AWAY_MS - limits::LATE_TICK_MS } else { AWAY_MS + SETTLE_MS - limits::EXPIRY_TICK_MS };
            let end_ms = 4_000 + TTL_MS + paused_ms;
            assert_eq!(tick(&mut deadlines, end_ms - 1), NONE, "{has_quorum}");
            assert_eq!(tick(&mut deadlines, end_ms), [1], "{has_quorum}");
        }
    }

    #[test]
    fn s12_after_a_short_loss_of_the_majority_there_is_time_to_keep_the_shortest_session_alive() {
        let mut deadlines = leading([]);
        deadlines.load_sessions([1]);
        assert_eq!(deadlines.renew(SessionId(1), 0, SESSION_TTL_MS_MIN), Renewal::Alive);
        // The quorum is lost at once and noticed much later. The session expires in between, but that cannot be
        // proposed.
        assert_eq!(propose(&mut deadlines, SESSION_TTL_MS_MIN), [1]);
        deadlines.advance(1, false, SESSION_TTL_MS_MIN + 50);
        end(&mut deadlines, &[1], ProposalState::NotProposed);
        let kept_ms = SESSION_TTL_MS_MIN + 1_000;
        assert_eq!(tick(&mut deadlines, kept_ms), NONE);
        assert_eq!(deadlines.renew(SessionId(1), kept_ms, SESSION_TTL_MS_MIN), Renewal::Alive);
        assert_eq!(tick(&mut deadlines, kept_ms + SESSION_TTL_MS_MIN - 1), NONE);
    }

    #[test]
    fn s12_a_session_without_keep_alives_expires_despite_frequent_outages() {
        let mut deadlines = leading([1]);
        let mut now_ms = 0;
        // Every second tick is late, and every tenth finds no quorum.
        for number in 1.. {
            assert!(now_ms < 6 * TTL_MS, "the session never expires");
            now_ms += if number % 2 == 0 { limits::LATE_TICK_MS + 100 } else { limits::EXPIRY_TICK_MS };
            deadlines.advance(1, number % 10 != 0, now_ms);
            if !deadlines.due().sessions.is_empty() {
                break;
            }
        }
        assert!(now_ms >= TTL_MS);
    }

    #[test]
    fn a_keep_alive_that_comes_before_a_late_tick_counts_for_the_full_time_from_then_on() {
        for after_ms in [10, 300, 900] {
            let mut deadlines = leading([1]);
            assert_eq!(deadlines.renew(SessionId(1), after_ms, TTL_MS), Renewal::Alive);
            deadlines.advance(1, true, after_ms + 20);
            assert_eq!(tick(&mut deadlines, after_ms + TTL_MS - 1), NONE, "{after_ms}");
        }
    }

    #[test]
    fn s12_s22_a_session_whose_expiry_may_be_in_the_log_is_never_called_alive_again_in_that_term() {
        // A lost quorum or a late tick, each while the proposal is in flight and after an unknown outcome.
        for (has_quorum, late_ms, answered) in
            [(false, 50, false), (true, limits::LATE_TICK_MS + 1, false), (false, 50, true), (true, 1_000, true)]
        {
            let (mut deadlines, now_ms) = expiring();
            if answered {
                end(&mut deadlines, &[1], ProposalState::Unknown);
            }
            deadlines.advance(1, has_quorum, now_ms + late_ms);
            assert_eq!(deadlines.renew(SessionId(1), now_ms + late_ms, TTL_MS), Renewal::Expiring);
            deadlines.load_sessions([1]);
            assert_eq!(deadlines.renew(SessionId(1), now_ms + late_ms, TTL_MS), Renewal::Expiring);
            end(&mut deadlines, &[1], ProposalState::Unknown);
            let settled_ms = now_ms + late_ms + SETTLE_MS;
            assert_eq!(tick(&mut deadlines, settled_ms), [1], "no more time: its client knows that it is lost");
            deadlines.load_sessions([2]);
            assert_eq!(tick(&mut deadlines, settled_ms), NONE);
            assert!(deadlines.expiring.is_empty(), "it is gone");
        }
    }

    #[test]
    fn s12_an_expiry_that_was_never_proposed_lets_its_session_live_and_one_with_an_unknown_outcome_does_not() {
        let (mut deadlines, now_ms) = expiring();
        end(&mut deadlines, &[1], ProposalState::NotProposed);
        assert_eq!(deadlines.renew(SessionId(1), now_ms, TTL_MS), Renewal::Alive);
        assert_eq!(propose(&mut deadlines, now_ms + TTL_MS), [1]);
        end(&mut deadlines, &[1], ProposalState::Unknown);
        assert_eq!(propose(&mut deadlines, now_ms + TTL_MS), [1]);
        end(&mut deadlines, &[1], ProposalState::NotProposed);
        assert_eq!(
            deadlines.renew(SessionId(1), now_ms + TTL_MS, TTL_MS),
            Renewal::Expiring,
            "the first may be in the log"
        );
    }

    #[test]
    fn s12_a_new_term_starts_over_and_ignores_the_proposals_of_the_last() {
        let (mut deadlines, now_ms) = expiring();
        deadlines.resign();
        assert_eq!(deadlines.renew(SessionId(1), now_ms, TTL_MS), Renewal::NotLeading);
        deadlines.advance(3, true, now_ms);
        deadlines.load_sessions([1]);
        assert_eq!(deadlines.renew(SessionId(1), now_ms, TTL_MS), Renewal::Alive, "what was in the log is settled");
        assert_eq!(propose(&mut deadlines, now_ms + TTL_MS), [1]);
        deadlines.proposed(1, &[SessionId(1)], ProposalState::NotProposed);
        assert_eq!(deadlines.renew(SessionId(1), now_ms + TTL_MS, TTL_MS), Renewal::Expiring);
    }

    #[test]
    fn a_member_that_leads_again_in_the_same_term_still_knows_what_it_has_proposed() {
        let (mut deadlines, now_ms) = expiring();
        deadlines.resign();
        deadlines.advance(1, true, now_ms);
        assert_eq!(deadlines.renew(SessionId(1), now_ms, TTL_MS), Renewal::Expiring);
    }

    #[test]
    fn nothing_is_proposed_while_the_last_proposal_is_in_flight() {
        let (mut deadlines, now_ms) = expiring();
        assert_eq!(propose(&mut deadlines, now_ms + 900), NONE);
        end(&mut deadlines, &[1], ProposalState::Unknown);
        assert_eq!(propose(&mut deadlines, now_ms + 900), [1]);
    }

    #[test]
    fn a_member_that_does_not_lead_renews_no_session() {
        assert_eq!(Deadlines::default().renew(SessionId(1), 0, TTL_MS), Renewal::NotLeading);
    }

    #[test]
    fn a_check_of_ten_thousand_sessions_touches_only_new_and_due_ones() {
        let mut deadlines = leading(1..=10_000);
        for now_ms in (50..60_000).step_by(50) {
            deadlines.advance(1, true, now_ms);
            assert_eq!(deadlines.newest(), SessionId(10_000), "none is new, whatever is written meanwhile");
            // 125 per tick renew all sessions in 4 s, within their timeout.
            for id in 0..125 {
                let session = SessionId((now_ms / 50 * 125 + id) % 10_000 + 1);
                assert_eq!(deadlines.renew(session, now_ms, TTL_MS), Renewal::Alive);
            }
            let due = deadlines.deadlines.due(Vec::new, |id| panic!("{id} was checked before its deadline"));
            assert!(due.is_empty());
        }
        assert_eq!(deadlines.sessions.order.len(), 10_000, "one deadline per session");
        // Half of the sessions close. They are dropped at their deadline, without a proposal.
        deadlines.load_sessions(1..=5_000);
        for id in 1..=5_000 {
            assert_eq!(deadlines.renew(SessionId(id), 60_000, TTL_MS), Renewal::Alive);
        }
        assert_eq!(tick(&mut deadlines, 64_999), NONE);
        assert_eq!(deadlines.sessions.len(), 5_000);
        assert_eq!(tick(&mut deadlines, 65_000).len(), limits::EXPIRE_BATCH_MAX, "one batch at a time");
    }

    #[test]
    fn closed_sessions_do_not_pile_up_before_their_deadlines() {
        let mut deadlines = leading([]);
        for id in 1..=100_000 {
            deadlines.load_sessions([id]);
            assert!(deadlines.due().is_empty());
            assert!(deadlines.sessions.len() <= 2 + SWEEP_MIN);
        }
        assert!(deadlines.sessions.deadlines.contains_key(&SessionId(100_000)), "the live session stays");
    }

    #[test]
    fn d16_a_release_times_out_only_after_its_ack_and_while_it_is_pending() {
        let mut deadlines = leading([]);
        let release = PendingRelease { group: "g".into(), term: Term(3), timeout_ms: 100, session: SessionId(1) };
        let take = |deadlines: &mut Fixture| {
            deadlines.load(MachineTimers { opened: Vec::new(), releases: vec![release.clone()] });
        };
        take(&mut deadlines);
        tick(&mut deadlines, 400);
        assert_eq!(deadlines.due().releases, [], "the release is not acked yet");
        deadlines.start_release_timer(("g".into(), Term(3)), 100, 400);
        deadlines.start_release_timer(("g".into(), Term(3)), 900, 450);
        take(&mut deadlines);
        tick(&mut deadlines, 500);
        assert_eq!(deadlines.due().releases, [], "clocks may run at different rates");
        tick(&mut deadlines, 501);
        assert_eq!(deadlines.due().releases, [("g".into(), Term(3))], "the first ack counts");
        end(&mut deadlines, &[], ProposalState::Unknown);
        deadlines.load_sessions([]);
        assert!(deadlines.due().is_empty());
    }

    #[test]
    fn s12_a_session_expires_although_the_quorum_lapses_twice_a_second() {
        let mut deadlines = leading([1]);
        let expired_ms = (1..400).map(|tick| tick * limits::EXPIRY_TICK_MS).find(|now_ms| {
            deadlines.advance(1, now_ms % 500 != 0, *now_ms);
            !deadlines.due().sessions.is_empty()
        });
        assert!(expired_ms.is_some_and(|at_ms| (TTL_MS..2 * TTL_MS).contains(&at_ms)), "{expired_ms:?}");
    }
}
