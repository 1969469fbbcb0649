//! Paces the starts of a member's shards. Pure: callers pass the time.
//!
//! Work often blocks its event loop while it loads its state. If many shards start at once, the application misses its
//! confirmation, cancels them all, and starts them all again. So starts come in rounds, like the slow start of TCP.
//!
//! | the calls of a round that used all its starts | the next round has |
//! |---|---|
//! | came on time | twice as many |
//! | came late | as many as would block for [`BLOCKED_MS_MAX`], and no more than before |
//!
//! A round lasts while fenced reads are in flight, because work blocks after it has read its checkpoint. Work that waits for
//! anything else, or follows quick starts, is noticed too late. Once that has cost a validity, rounds are longer and smaller.

use coterie_core::limits::SHARDS_MAX;

/// The starts of the first round.
const STARTS_FIRST: u32 = 8;
/// A little less than the pause between the calls of an application whose starts are waiting.
const ROUND_MS: u64 = 45;
/// Fenced reads extend a round by at most this, because an application may make them all the time.
const READS_WAIT_MS_MAX: u64 = 1_000;
/// A call is on time if it follows the last one within this.
const ON_TIME_MS_MAX: u64 = 150;
/// For how long the starts of one round may block.
const BLOCKED_MS_MAX: u64 = 500;
/// Starts may have caused a silence that begins within this time.
const RECENT_START_MS: u64 = 10_000;
/// A shorter pause between calls is normal, even if the promise has ended meanwhile.
const SILENCE_MS_MIN: u64 = 2_000;
/// Each level of caution has rounds that are this much longer and smaller.
const CAUTION_FACTOR: u32 = 4;
const CAUTION_LEVEL_MAX: u32 = 3;
const CAUTION_MS: u64 = 600_000;

/// How often starts have lately blocked the application. It belongs to the sidecar, because a member may not survive that,
/// and the groups of a pod share its event loop.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Caution {
    level: u32,
    /// The limit of a round.
    starts_max: u32,
    until_ms: u64,
}

impl Caution {
    pub(super) fn level(self, now_ms: u64) -> u32 {
        if now_ms < self.until_ms { self.level } else { 0 }
    }
}

/// The current round of one member.
#[derive(Debug, Default)]
pub(super) struct StartPacer {
    allowed: u32,
    started: u32,
    round_ends_ms: u64,
    /// The most starts in a round since the last silence.
    largest_round: u32,
    longest_gap_ms: u64,
    called_ms: u64,
    promised_until_ms: u64,
    /// When a start was last reported.
    started_ms: Option<u64>,
}

impl StartPacer {
    /// Records a call that reports `started` runs and is promised `valid_ms`. Returns how many more may start.
    pub(super) fn allow(
        &mut self,
        caution: &mut Caution,
        started: u32,
        is_reading: bool,
        valid_ms: u64,
        now_ms: u64,
    ) -> u32 {
        let gap_ms = now_ms.saturating_sub(self.called_ms);
        self.started = self.started.saturating_add(started);
        self.largest_round = self.largest_round.max(self.started);
        self.started_ms = if started > 0 { Some(now_ms) } else { self.started_ms };
        self.longest_gap_ms = self.longest_gap_ms.max(gap_ms);

        if now_ms > self.promised_until_ms && gap_ms >= SILENCE_MS_MIN {
            self.record_silence(caution, now_ms);
        }
        let reads_wait_ms = if is_reading && self.started > 0 { READS_WAIT_MS_MAX } else { 0 };
        if now_ms >= self.round_ends_ms + reads_wait_ms {
            self.begin_round(*caution, now_ms);
        }

        (self.called_ms, self.promised_until_ms) = (now_ms, now_ms + valid_ms);
        self.allowed.saturating_sub(self.started)
    }

    /// Records that the application has let its promise end.
    pub(super) fn record_silence(&mut self, caution: &mut Caution, now_ms: u64) {
        // Its first starts may have kept it from reporting them.
        let has_called = self.allowed > 0;
        if has_called && self.started_ms.is_none_or(|started_ms| self.called_ms < started_ms + RECENT_START_MS) {
            let level = CAUTION_LEVEL_MAX.min(caution.level(now_ms) + 1);
            // A pod with few shards may get many later, so only the highest level goes down to single starts.
            let starts_max = (self.largest_round / CAUTION_FACTOR).max(CAUTION_FACTOR.pow(CAUTION_LEVEL_MAX - level));
            *caution = Caution { level, starts_max, until_ms: now_ms + CAUTION_MS };
        }
        (self.started, self.largest_round, self.round_ends_ms) = (0, 0, 0);
    }

    fn begin_round(&mut self, caution: Caution, now_ms: u64) {
        let level = caution.level(now_ms);
        let factor = CAUTION_FACTOR.pow(level);
        let allowed = if self.started == 0 || self.started < self.allowed {
            STARTS_FIRST / factor
        } else if self.longest_gap_ms <= ON_TIME_MS_MAX {
            2 * self.allowed
        } else {
            (u64::from(self.allowed) * BLOCKED_MS_MAX / self.longest_gap_ms.max(BLOCKED_MS_MAX)) as u32
        };

        self.allowed = allowed.clamp(1, if level == 0 { SHARDS_MAX } else { caution.starts_max });
        (self.started, self.longest_gap_ms) = (0, 0);
        self.round_ends_ms = now_ms + ROUND_MS * u64::from(factor);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    const VALID_MS: u64 = 3_300;
    const POLL_MS: u64 = 50;

    /// An event loop whose runs each wait, and then block it.
    #[derive(Default)]
    struct Application {
        shards: u32,
        /// So many start first, and neither wait nor block.
        quick_shards: u32,
        waits_for_fenced_read: bool,
        wait_ms: u64,
        block_ms: u64,
    }

    impl Application {
        /// Returns how often the validity ended before all shards had loaded, and the time that they took.
        fn load(&self) -> (u32, u64) {
            let (mut pacer, mut caution, mut loading) = (StartPacer::default(), Caution::default(), VecDeque::new());
            let (mut waiting, mut started, mut lapses, mut now_ms) = (self.shards, 0, 0, 0);
            while (waiting > 0 || !loading.is_empty()) && lapses < 10 {
                let called_ms = now_ms;
                let is_reading = self.waits_for_fenced_read && !loading.is_empty();
                started = pacer.allow(&mut caution, started, is_reading, VALID_MS, now_ms).min(waiting);
                waiting -= started;
                let slow = started.min((self.shards - waiting).saturating_sub(self.quick_shards));
                loading.extend((0..slow).map(|_| now_ms + self.wait_ms));

                now_ms += POLL_MS;
                while loading.pop_front_if(|due_ms| *due_ms <= now_ms).is_some() {
                    now_ms += self.block_ms;
                }
                if now_ms > called_ms + VALID_MS {
                    (waiting, lapses) = (self.shards, lapses + 1);
                    loading.clear();
                }
            }
            (lapses, now_ms)
        }
    }

    #[test]
    fn shards_that_do_not_block_all_start_within_ten_rounds() {
        assert_eq!(Application { shards: SHARDS_MAX, ..Default::default() }.load(), (0, 10 * POLL_MS));
    }

    #[test]
    fn shards_that_block_at_their_start_keep_their_validity() {
        for (shards, wait_ms) in [(64, 0), (64, 100), (640, 20)] {
            assert_eq!(
                Application { shards, wait_ms, block_ms: 100, ..Default::default() }.load().0,
                0,
                "{shards} shards wait {wait_ms} ms"
            );
        }
    }

    #[test]
    fn shards_that_block_after_a_slow_read_of_their_checkpoints_keep_their_validity() {
        for wait_ms in [200, 500, 1_000] {
            let reader =
                Application { shards: 64, quick_shards: 0, waits_for_fenced_read: true, wait_ms, block_ms: 100 };
            assert_eq!(reader.load().0, 0, "reads take {wait_ms} ms");
        }
    }

    #[test]
    fn slow_shards_that_follow_quick_ones_all_load_after_a_few_lapses() {
        for (shards, block_ms) in [(128, 200), (256, 100), (1_024, 100)] {
            let (lapses, _) = Application { shards, quick_shards: shards - 64, block_ms, ..Default::default() }.load();
            assert!((1..=CAUTION_LEVEL_MAX).contains(&lapses), "{lapses} lapses of {shards} shards");
        }
    }

    #[test]
    fn shards_that_block_for_long_or_late_all_load_after_a_few_lapses() {
        for (wait_ms, block_ms) in [(0, 1_000), (0, 3_000), (500, 100), (2_000, 100), (2_000, 1_000)] {
            let (lapses, _) = Application { shards: 64, wait_ms, block_ms, ..Default::default() }.load();
            assert!((1..=CAUTION_LEVEL_MAX).contains(&lapses), "{lapses} lapses with {wait_ms} and {block_ms} ms");
        }
    }
}
