//! Compares what a run achieved with its bounds.

use anyhow::{Result, ensure};

use super::bounds::Bounds;
use crate::progress::{Guarantee, PodProgress, Progress};

/// When the condition began, when its event happened, and when the run ended.
#[derive(Clone, Copy)]
pub(super) struct Timeline {
    pub begin_ms: u64,
    pub event_ms: u64,
    /// From when service must be normal again.
    pub recovered_ms: u64,
    pub end_ms: u64,
}

/// The demands that a run met, and those that it missed.
#[derive(Default)]
pub(super) struct Verdict {
    met: Vec<String>,
    missed: Vec<String>,
}

impl Verdict {
    /// Demands that something took at most `bound_ms`. `None` means that it never happened.
    pub fn demand(&mut self, what: &str, took_ms: Option<u64>, bound_ms: u64) {
        match took_ms {
            Some(took_ms) if took_ms <= bound_ms => self.met.push(format!("{what} {took_ms}/{bound_ms} ms")),
            Some(took_ms) => self.missed.push(format!("no {what} within {bound_ms} ms ({took_ms} ms)")),
            None => self.missed.push(format!("no {what} within {bound_ms} ms (never)")),
        }
    }

    /// Demands that each pod's writes and reads keep succeeding, except for the outage that the event may cause.
    pub fn demand_service(&mut self, pods: &[&PodProgress], bounds: &Bounds, timeline: Timeline) {
        let Timeline { begin_ms, recovered_ms, end_ms, .. } = timeline;
        let writes: Vec<&[u64]> = pods.iter().map(|pod| &pod.writes_ms[..]).collect();
        let reads: Vec<&[u64]> = pods.iter().map(|pod| &pod.reads_ms[..]).collect();

        for (what, times, bound_ms) in [("write", writes, bounds.write_ms), ("read", reads, bounds.read_ms)] {
            let longest = |from_ms| times.iter().map(|times| longest_gap_ms(times, from_ms, end_ms)).max();
            self.demand(what, longest(begin_ms), bound_ms + bounds.outage_ms);
            if bounds.outage_ms > 0 {
                self.demand(&format!("later {what}"), longest(recovered_ms), bound_ms);
            }
        }
    }

    /// Demands that the pods keep their claims, as far as the condition allows it.
    pub fn demand_claims(&mut self, pods: &[&PodProgress], bounds: &Bounds, timeline: Timeline) {
        let losses = pods.iter().flat_map(|pod| &pod.losses);
        let lost = losses.filter(|(at_ms, _)| *at_ms >= timeline.begin_ms).count();
        let claims = pods.iter().flat_map(|pod| [&pod.lock, &pod.lead]);
        let lapse_ms = claims.map(|claim| longest_lapse_ms(claim, timeline)).max().unwrap_or_default();

        let (line, is_missed) = match (lost, lapse_ms) {
            (0, 0) => ("claims kept".to_owned(), false),
            (0, _) => (format!("a claim lapsed for {lapse_ms} ms"), bounds.keeps_guarantees),
            _ => (format!("healthy pods lost {lost} claims"), bounds.keeps_sessions),
        };
        if is_missed { self.missed.push(line) } else { self.met.push(line) }
    }

    /// Demands that no partition began more than `most` terms.
    pub fn demand_stable_terms(&mut self, progress: &Progress, most: u64, timeline: Timeline) {
        let begun = progress.partitions.iter().map(|(id, partition)| {
            (partition.terms.values().filter(|at_ms| **at_ms > timeline.begin_ms).count() as u64, id)
        });
        match begun.max() {
            Some((count, id)) if count > most => {
                self.missed.push(format!("{count} new terms in {id} (at most {most})"))
            }
            Some((count, _)) => self.met.push(format!("terms {count}/{most}")),
            None => {}
        }
    }

    /// Returns each measure beside its bound, or fails with the demands that were missed.
    pub fn conclude(&self) -> Result<String> {
        ensure!(self.missed.is_empty(), "{}", self.missed.join("; "));
        Ok(self.met.join(", "))
    }
}

/// Returns the longest part of a period that has none of the ascending `times_ms`.
fn longest_gap_ms(times_ms: &[u64], from_ms: u64, until_ms: u64) -> u64 {
    let within = times_ms.iter().copied().filter(|at_ms| (from_ms..until_ms).contains(at_ms));
    let starts = [from_ms].into_iter().chain(within.clone());
    starts.zip(within.chain([until_ms])).map(|(start_ms, end_ms)| end_ms - start_ms).max().unwrap_or_default()
}

/// Returns the longest time under the condition in which a claim, once granted, had no guarantee.
fn longest_lapse_ms(guarantees: &[Guarantee], timeline: Timeline) -> u64 {
    let renewals_ms = guarantees.iter().skip(1).map(|next| next.from_ms).chain([timeline.end_ms]);
    let (mut covered_ms, mut longest_ms) = (timeline.begin_ms, 0_u64);
    for (guarantee, renewal_ms) in guarantees.iter().zip(renewals_ms) {
        covered_ms = covered_ms.max(guarantee.until_ms);
        longest_ms = longest_ms.max(renewal_ms.saturating_sub(covered_ms));
    }
    longest_ms
}
