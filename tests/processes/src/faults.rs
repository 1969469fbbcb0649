//! The kinds of faults, their order and their durations.

use std::time::Duration;

use coterie_workloads::rng::SeededRng;

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum FaultKind {
    /// SIGKILL of a member.
    Kill,
    /// SIGKILL of the sidecar of a group's leader.
    KillLeader,
    /// SIGKILL of all members at once.
    KillAll,
    /// SIGSTOP of a member, and SIGCONT some time later.
    Stop,
    /// SIGSTOP of the sidecar of a group's leader, for longer than its session timeout.
    StopLeader,
    /// SIGTERM of a member, which stops gracefully.
    Terminate,
    /// A volume is full.
    FullDisk,
    /// SIGKILL of a client sidecar.
    KillClient,
    /// SIGTERM of a client sidecar.
    TerminateClient,
    /// A client sidecar is cut off from all members.
    IsolateClient,
    /// The links between a client sidecar and all members are cut in one direction.
    OneWayClient,
    /// A client sidecar is cut off from one member.
    CutClient,
}

impl FaultKind {
    const ALL: [Self; 12] = [
        Self::Kill,
        Self::KillLeader,
        Self::KillAll,
        Self::Stop,
        Self::StopLeader,
        Self::Terminate,
        Self::FullDisk,
        Self::KillClient,
        Self::TerminateClient,
        Self::IsolateClient,
        Self::OneWayClient,
        Self::CutClient,
    ];

    /// Returns each kind `rounds` times, in random order.
    pub(crate) fn schedule(rng: &SeededRng, rounds: usize) -> Vec<Self> {
        let mut schedule: Vec<Self> = Self::ALL.into_iter().cycle().take(Self::ALL.len() * rounds).collect();
        for last in (1..schedule.len()).rev() {
            let other = usize::try_from(rng.below(last as u64 + 1)).expect("below the length of a list");
            schedule.swap(last, other);
        }
        schedule
    }

    /// Returns a random duration for the fault.
    pub(crate) fn duration(self, rng: &SeededRng) -> Duration {
        match self {
            Self::Kill | Self::KillLeader | Self::KillAll | Self::Terminate => rng.millis(0, 4_000),
            Self::KillClient | Self::TerminateClient => rng.millis(0, 1_000),
            Self::IsolateClient | Self::OneWayClient | Self::CutClient => rng.millis(1_000, 7_000),
            Self::Stop => rng.millis(50, 6_000),
            Self::StopLeader => rng.millis(6_000, 10_000),
            Self::FullDisk => rng.millis(500, 5_000),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_happens_in_every_round_and_another_seed_has_another_order() {
        let schedule = |seed| FaultKind::schedule(&SeededRng::new(seed, "faults"), 3);
        for kind in FaultKind::ALL {
            assert_eq!(schedule(1).into_iter().filter(|it| *it == kind).count(), 3, "{kind:?}");
        }
        assert_eq!(schedule(1), schedule(1));
        assert_ne!(schedule(1), schedule(2));
    }
}
