//! Finds the members whose wall clocks differ from the majority's, and keeps this member's dates to the majority.

use coterie_core::limits::CLOCK_SKEW_MS_MAX;
use coterie_core::{MemberName, clocks};
use coterie_proto::{peer, v1};

use super::diagnosis::Diagnosis;
use super::parts::{LocalSidecar, PeerNetwork};

/// Sets this member's [majority clock](coterie_env::MajorityClock). Returns the reachable members whose clocks are wrong.
pub(super) fn compare(sidecar: &LocalSidecar, network: &PeerNetwork) -> Vec<peer::WrongClock> {
    let env = &sidecar.env;
    let own_ms = env.clock.wall_ms().wrapping_sub(env.clock.monotonic_ms()).cast_signed();
    let mut all = network.peer_monitor.clocks();
    all.insert(sidecar.name().clone(), own_ms..=own_ms);

    let majority_against = |member: &MemberName| {
        clocks::majority(all.iter().filter(|(other, _)| *other != member).map(|(_, offsets)| offsets))
    };
    env.majority_clock.set(majority_against(sidecar.name()), CLOCK_SKEW_MS_MAX);

    let wrong = all.iter().filter(|(member, _)| network.is_up(member)).filter_map(|(member, offsets)| {
        let error_ms = clocks::error_ms(offsets, &majority_against(member)?)?;
        // Each change is sent to all client sidecars, so the jitter of the measurement must not show.
        Some(peer::WrongClock {
            member: member.0.clone(),
            ahead_seconds: error_ms.saturating_add(500).div_euclid(1_000),
        })
    });
    wrong.collect()
}

pub(super) fn log_changes(before: &[peer::WrongClock], after: &[peer::WrongClock]) {
    let lacks = |all: &[peer::WrongClock], clock: &peer::WrongClock| all.iter().all(|it| it.member != clock.member);
    for peer::WrongClock { member, ahead_seconds } in after.iter().filter(|it| lacks(before, it)) {
        tracing::warn!(%member, ahead_seconds, "clock differs from the majority");
    }
    for peer::WrongClock { member, .. } in before.iter().filter(|it| lacks(after, it)) {
        tracing::info!(%member, "clock no longer counts as wrong");
    }
}

/// Returns the wrong clocks, for the status.
pub(super) fn list(diagnosis: &Diagnosis) -> Vec<v1::WrongClock> {
    let clocks = diagnosis.findings().wrong_clocks.clone().into_iter();
    clocks.map(|peer::WrongClock { member, ahead_seconds }| v1::WrongClock { member, ahead_seconds }).collect()
}
