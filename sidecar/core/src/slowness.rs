//! Decides from the members' measurements which of their parts are slow, and which members should not lead.
//!
//! | verdict | holds when, for [`LASTING_MS`] | effect |
//! |---|---|---|
//! | a part is slow | its delay reaches the part's threshold | it is named |
//! | a member is an outlier | that delay is also [`OUTLIER_FACTOR`] times that of half the others | it transfers its leaderships |

use std::collections::BTreeMap;

use crate::ids::MemberName;

#[cfg(test)]
mod tests;

/// How long a condition must hold. The hiccups of a busy machine are shorter.
pub const LASTING_MS: u64 = 8_000;
/// How many times slower than the others an outlier is.
pub const OUTLIER_FACTOR: u64 = 3;
/// The most that one observation counts for. The observer itself may have been paused.
const STEP_MS_MAX: u64 = 1_000;
/// How long a verdict outlives its last measurement. An idle disk gives none.
const UNMEASURED_MS_MAX: u64 = 60_000;
/// How long a former outlier gets no leadership. Its load may have made it slow, and would do so again.
const QUARANTINE_MS: u64 = 600_000;

/// A part of a member that can be slow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum MemberPart {
    /// The flushes of its log.
    Disk,
    /// Its round trips to the nearest majority.
    Link,
    /// The lateness of its timers, which shows throttling.
    Cpu,
    /// Its lookups of other members' names.
    Dns,
}

impl MemberPart {
    const ALL: [Self; 4] = [Self::Disk, Self::Link, Self::Cpu, Self::Dns];
    /// A lookup delays only new connections.
    const DELAYING_WRITES: [Self; 3] = [Self::Disk, Self::Link, Self::Cpu];

    /// Returns the name in the status, the log and the metrics.
    pub fn label(self) -> &'static str {
        match self {
            Self::Disk => "disk",
            Self::Link => "link",
            Self::Cpu => "cpu",
            Self::Dns => "dns",
        }
    }

    fn threshold_ms(self) -> u64 {
        match self {
            // Network volumes, zones and the regions of one continent stay below this.
            Self::Disk | Self::Link => 100,
            // Half the period in which Linux enforces a CPU limit.
            Self::Cpu => 50,
            Self::Dns => 500,
        }
    }
}

/// The latest measurements of one member.
#[derive(Clone, Debug, Default)]
pub struct MemberDelays {
    /// The time of a flush. `None` if the log is idle.
    pub flush_ms: Option<u64>,
    /// The round trip to each peer that responds.
    pub round_trips_ms: BTreeMap<MemberName, u64>,
    /// How late a timer fired.
    pub timer_lag_ms: u64,
    /// The time of a DNS lookup.
    pub lookup_ms: u64,
}

/// A condition with hysteresis. Its score falls half as fast as it rises, so an intermittent condition counts too.
#[derive(Default)]
struct LastingCondition {
    score_ms: u64,
    is_on: bool,
}

impl LastingCondition {
    fn observe(&mut self, holds: bool, step_ms: u64) {
        self.score_ms = match holds {
            true => (self.score_ms + step_ms).min(LASTING_MS),
            false => self.score_ms.saturating_sub(step_ms / 2),
        };
        self.is_on = self.score_ms == LASTING_MS || (self.is_on && self.score_ms > 0);
    }
}

#[derive(Default)]
struct PartHistory {
    slow: LastingCondition,
    measured_at_ms: u64,
    latest_ms: u64,
    /// The latest slow measurement while the part has a score, or else the latest.
    typical_ms: u64,
    /// While the part is slow, this follows only a doubling: each change costs a message to every client sidecar.
    reported_ms: u64,
}

impl PartHistory {
    fn observe(&mut self, part: MemberPart, delay_ms: u64, now_ms: u64, step_ms: u64) {
        if !self.slow.is_on || delay_ms / 2 >= self.reported_ms {
            self.reported_ms = delay_ms;
        }

        let is_slow = delay_ms >= part.threshold_ms();
        self.slow.observe(is_slow, step_ms);
        (self.latest_ms, self.measured_at_ms) = (delay_ms, now_ms);
        if is_slow || self.slow.score_ms == 0 {
            self.typical_ms = delay_ms;
        }
    }
}

#[derive(Default)]
struct MemberHistory {
    parts: BTreeMap<MemberPart, PartHistory>,
    slower_than_others: LastingCondition,
    quarantined_until_ms: u64,
    is_reporting: bool,
}

impl MemberHistory {
    fn write_path(&self) -> impl Iterator<Item = (&MemberPart, &PartHistory)> {
        self.parts.iter().filter(|(part, _)| MemberPart::DELAYING_WRITES.contains(part))
    }

    fn typical_ms(&self) -> u64 {
        self.write_path().map(|(_, history)| history.typical_ms).max().unwrap_or_default()
    }

    fn is_much_slower_than(&self, other_ms: u64) -> bool {
        self.write_path()
            .any(|(part, it)| it.latest_ms >= part.threshold_ms() && it.latest_ms / OUTLIER_FACTOR >= other_ms)
    }

    fn is_outlier(&self) -> bool {
        self.slower_than_others.is_on && self.write_path().any(|(_, history)| history.slow.is_on)
    }
}

/// One member's verdicts on all members.
#[derive(Default)]
pub struct SlownessDetector {
    members: BTreeMap<MemberName, MemberHistory>,
    now_ms: u64,
}

impl SlownessDetector {
    /// Takes the latest measurements of the reachable members. Call it at least once a second.
    pub fn observe(&mut self, now_ms: u64, reports: &BTreeMap<MemberName, MemberDelays>) {
        let step_ms = now_ms.saturating_sub(self.now_ms).min(STEP_MS_MAX);
        self.now_ms = now_ms;

        for (member, delays) in reports {
            let parts = &mut self.members.entry(member.clone()).or_default().parts;
            for part in MemberPart::ALL {
                let delay_ms = match part {
                    MemberPart::Disk => delays.flush_ms,
                    MemberPart::Link => majority_round_trip_ms(member, reports),
                    MemberPart::Cpu => Some(delays.timer_lag_ms),
                    MemberPart::Dns => Some(delays.lookup_ms),
                };
                if let Some(delay_ms) = delay_ms {
                    parts.entry(part).or_default().observe(part, delay_ms, now_ms, step_ms);
                }
            }
        }

        self.members.retain(|member, history| {
            history.is_reporting = reports.contains_key(member);
            history.parts.retain(|_, part| now_ms < part.measured_at_ms + UNMEASURED_MS_MAX);
            !history.parts.is_empty()
        });

        let typical: Vec<_> = self.reporting().map(|(member, it)| (member.clone(), it.typical_ms())).collect();
        for (member, history) in self.members.iter_mut().filter(|(_, history)| history.is_reporting) {
            let others_ms = lower_median(typical.iter().filter(|(other, _)| other != member).map(|(_, ms)| *ms));
            let is_slower = others_ms.is_some_and(|others_ms| history.is_much_slower_than(others_ms));
            history.slower_than_others.observe(is_slower, step_ms);
            if history.is_outlier() {
                history.quarantined_until_ms = now_ms + QUARANTINE_MS;
            }
        }
    }

    /// Returns the slow parts, each with its delay in milliseconds.
    pub fn slow_parts(&self) -> impl Iterator<Item = (&MemberName, MemberPart, u64)> {
        self.reporting().flat_map(|(member, history)| {
            let slow = history.parts.iter().filter(|(_, it)| it.slow.is_on);
            slow.map(move |(part, it)| (member, *part, it.reported_ms))
        })
    }

    /// Returns whether a member should get no leadership, because it is an outlier or was one recently.
    pub fn is_quarantined(&self, member: &MemberName) -> bool {
        self.members.get(member).is_some_and(|history| self.now_ms < history.quarantined_until_ms)
    }

    /// Returns the members to which `leader` should transfer its leaderships. Empty if it should keep them.
    pub fn successors(&self, leader: &MemberName) -> Vec<MemberName> {
        let Some(own) = self.members.get(leader).filter(|own| own.is_outlier()) else { return Vec::new() };
        let faster = self.reporting().filter(|(_, other)| own.is_much_slower_than(other.typical_ms()));
        faster.map(|(member, _)| member).filter(|member| !self.is_quarantined(member)).cloned().collect()
    }

    fn reporting(&self) -> impl Iterator<Item = (&MemberName, &MemberHistory)> {
        self.members.iter().filter(|(_, history)| history.is_reporting)
    }
}

/// Returns the time in which a member hears from a majority, so that one slow peer casts no blame on it.
fn majority_round_trip_ms(member: &MemberName, reports: &BTreeMap<MemberName, MemberDelays>) -> Option<u64> {
    // A throttled member sends only while it runs, so only its peers see the delay.
    let links = reports.get(member)?.round_trips_ms.iter().map(|(peer, &outbound_ms)| {
        let inbound_ms = reports.get(peer).and_then(|theirs| theirs.round_trips_ms.get(member));
        outbound_ms.max(inbound_ms.copied().unwrap_or_default())
    });
    lower_median(links)
}

fn lower_median(values: impl Iterator<Item = u64>) -> Option<u64> {
    let mut values: Vec<_> = values.collect();
    values.sort_unstable();
    values.get(values.len().checked_sub(1)? / 2).copied()
}
