//! Measures this member's delays, and finds the slow parts and the stalled partitions of the cluster.
//!
//! ```text
//! each member measures ── hellos ──▶ each member judges all ── topology ──▶ client sidecars
//! ```

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coterie_core::slowness::MemberDelays;
use coterie_core::{MemberName, PartitionId};
use coterie_proto::{peer, v1};
use tokio::time::{Instant, sleep_until};

use super::diagnosis::Diagnosis;
use super::parts::{LocalSidecar, PeerNetwork, ReplicaHost};
use super::wrong_clocks;
use crate::transport::client::to_wire;

/// The timers of one measurement. A single one would fall into step with some period of throttling, and fire whenever the
/// process runs. The first is no multiple of the 100 ms in which Linux enforces a CPU limit.
const MEASURE_TIMERS: [Duration; 2] = [Duration::from_millis(130), Duration::from_millis(400)];
/// A partition is stalled when writes have waited this long without a commit. Flushes of a second commit sooner.
const STALL: Duration = Duration::from_secs(4);

/// Keeps the diagnosis of a member current, and logs its changes.
pub(crate) async fn watch(
    sidecar: Arc<LocalSidecar>,
    host: Arc<ReplicaHost>,
    network: Arc<PeerNetwork>,
    diagnosis: Arc<Diagnosis>,
) {
    loop {
        let mut timer_lag = Duration::ZERO;
        for timer in MEASURE_TIMERS {
            let due = Instant::now() + timer;
            sleep_until(due).await;
            timer_lag = timer_lag.max(due.elapsed());
        }

        let own = measure(&sidecar, &host, &network, timer_lag);
        let mut reports = network.peer_monitor.exchange_delays(own.clone());
        reports.insert(sidecar.name().clone(), own);

        let after = diagnose(&sidecar, &network, &diagnosis, reports);
        let before = std::mem::replace(&mut *diagnosis.findings(), after.clone());
        log_changes(&before, &after);
        wrong_clocks::log_changes(&before.wrong_clocks, &after.wrong_clocks);
    }
}

fn measure(sidecar: &LocalSidecar, host: &ReplicaHost, network: &PeerNetwork, timer_lag: Duration) -> peer::Delays {
    let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    let round_trips = network.peer_monitor.round_trips().into_iter();
    let stalled = host.partitions.all().into_iter().filter(|(_, replica)| replica.commit_wait() >= STALL);
    peer::Delays {
        flush_ms: sidecar.store().and_then(|store| store.log.flush_time()).map(millis),
        round_trips: round_trips.map(|(to, time)| peer::RoundTrip { member: to.0, time_ms: millis(time) }).collect(),
        timer_lag_ms: millis(timer_lag),
        lookup_ms: millis(network.peers.lookup_time()),
        stalled: stalled.map(|(id, _)| to_wire(&id)).collect(),
    }
}

fn diagnose(
    sidecar: &LocalSidecar,
    network: &PeerNetwork,
    diagnosis: &Diagnosis,
    reports: BTreeMap<MemberName, peer::Delays>,
) -> peer::Diagnosis {
    let (mut delays, mut stalls) = (BTreeMap::new(), Vec::new());
    for (member, peer::Delays { flush_ms, round_trips, timer_lag_ms, lookup_ms, stalled }) in reports {
        let stall = |peer::Partition { group, index }| peer::Stall { group, index, leader: member.0.clone() };
        stalls.extend(stalled.into_iter().map(stall));
        let round_trips_ms = round_trips.into_iter().map(|it| (MemberName(it.member), it.time_ms)).collect();
        delays.insert(member, MemberDelays { flush_ms, round_trips_ms, timer_lag_ms, lookup_ms });
    }

    let mut detector = diagnosis.slowness();
    detector.observe(sidecar.env.clock.monotonic_ms(), &delays);
    let slow_parts = detector.slow_parts().map(|(member, part, delay_ms)| peer::SlowPart {
        member: member.0.clone(),
        part: part.label().to_owned(),
        delay_ms,
    });
    peer::Diagnosis { slow_parts: slow_parts.collect(), stalls, wrong_clocks: wrong_clocks::compare(sidecar, network) }
}

fn log_changes(before: &peer::Diagnosis, after: &peer::Diagnosis) {
    let lacks = |diagnosis: &peer::Diagnosis, slow: &peer::SlowPart| {
        !diagnosis.slow_parts.iter().any(|it| it.member == slow.member && it.part == slow.part)
    };
    for peer::SlowPart { member, part, delay_ms } in after.slow_parts.iter().filter(|it| lacks(before, it)) {
        tracing::warn!(%member, %part, delay_ms, "member is slow");
    }
    for peer::SlowPart { member, part, .. } in before.slow_parts.iter().filter(|it| lacks(after, it)) {
        tracing::info!(%member, %part, "member no longer counts as slow");
    }

    for peer::Stall { group, index, leader } in after.stalls.iter().filter(|it| !before.stalls.contains(it)) {
        tracing::warn!(partition = format!("{group}/{index}"), %leader, "partition is stalled, writes wait and none commits");
    }
}

/// Returns the slow parts, for the status.
pub(super) fn list(diagnosis: &Diagnosis) -> Vec<v1::SlowPart> {
    let parts = diagnosis.findings().slow_parts.clone().into_iter();
    parts.map(|peer::SlowPart { member, part, delay_ms }| v1::SlowPart { member, part, delay_ms }).collect()
}

/// Describes the stall of a partition under this leader, if there is one. Writes that wait on a deposed leader are none.
pub(crate) fn stall(diagnosis: &Diagnosis, id: &PartitionId, leader: &str) -> Option<String> {
    let diagnosis = diagnosis.findings();
    diagnosis.stalls.iter().find(|it| it.group == id.group.0 && it.index == id.index && it.leader == leader)?;

    let causes = diagnosis.slow_parts.iter().map(|it| format!("; the {} of {} is slow", it.part, it.member));
    Some(format!("{id} is stalled: writes wait on {leader} and none commits{}", String::from_iter(causes)))
}
