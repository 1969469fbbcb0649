//! What the applications print, and the figures that follow from it. `tests/bench/generators/go/pod` lists the lines.

use std::collections::BTreeSet;
use std::ops::Range;

/// What a failed write counts as in the median: the applications' timeout.
const FAILED_WRITE_MS: f64 = 5_000.0;

/// One line of an application.
pub(super) struct Event {
    pub(super) at_s: f64,
    pub(super) pod: usize,
    pub(super) kind: String,
    /// The first numbers after the kind, filled with zeros.
    pub(super) values: [f64; 4],
}

impl Event {
    pub(super) fn parse(pod: usize, line: &str) -> Option<Self> {
        let mut words = line.split(' ');
        let (at_s, kind) = (words.next()?.parse().ok()?, words.next()?.to_owned());
        let values = std::array::from_fn(|_| words.next().and_then(|word| word.parse().ok()).unwrap_or_default());
        Some(Self { at_s, pod, kind, values })
    }
}

/// The events of all applications, in the order of time.
pub(super) struct History(Vec<Event>);

impl History {
    pub(super) fn new(mut events: Vec<Event>) -> Self {
        events.sort_by(|one, other| one.at_s.total_cmp(&other.at_s));
        Self(events)
    }

    pub(super) fn since(&self, since_s: f64, kind: &str) -> impl Iterator<Item = &Event> {
        self.0.iter().filter(move |event| event.at_s > since_s && event.kind == kind)
    }

    /// Returns whether a pod holds the `lead` or its `lock` at the end.
    pub(super) fn holds(&self, pod: usize, claim: &str) -> bool {
        let last = self.0.iter().rfind(|event| event.pod == pod && event.kind.starts_with(claim));
        last.is_some_and(|event| event.kind.ends_with('+'))
    }

    /// Returns for how long the number of running leaders met a condition.
    pub(super) fn time_with_leaders_s(&self, window: &Range<f64>, condition: fn(usize) -> bool) -> f64 {
        let (mut leaders, mut last_s, mut total_s) = (BTreeSet::new(), window.start, 0.0);
        for event in &self.0 {
            let at_s = event.at_s.clamp(window.start, window.end);
            if condition(leaders.len()) {
                total_s += at_s - last_s;
            }
            last_s = at_s;
            match event.kind.as_str() {
                "lead+" => leaders.insert(event.pod),
                "lead-" | "frozen" => leaders.remove(&event.pod),
                _ => false,
            };
        }
        if condition(leaders.len()) { total_s + window.end - last_s } else { total_s }
    }

    /// Returns the longest time in which a pod completed no write.
    pub(super) fn stall_s(&self, window: &Range<f64>, pod: usize) -> f64 {
        let writes = self.since(window.start, "wrote").filter(|event| event.pod == pod).map(|event| event.at_s);
        let times: Vec<f64> = [window.start].into_iter().chain(writes).chain([window.end]).collect();
        times.windows(2).map(|pair| pair[1] - pair[0]).fold(0.0, f64::max)
    }

    /// Returns the median time of the writes that began in the window.
    pub(super) fn median_ms(&self, window: &Range<f64>) -> Option<f64> {
        let began = |event: &&Event| window.contains(&(event.at_s - event.values[0] / 1e3));
        let written = self.since(window.start, "wrote").filter(began).map(|event| event.values[0]);
        let failed = self.since(window.start, "failed").filter(began).map(|_| FAILED_WRITE_MS);
        let mut times: Vec<f64> = written.chain(failed).collect();
        times.sort_by(f64::total_cmp);
        times.get(times.len() / 2).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn history(pods: &[&str]) -> History {
        let lines = pods.iter().enumerate().flat_map(|(pod, text)| text.split(", ").map(move |line| (pod, line)));
        History::new(lines.map(|(pod, line)| Event::parse(pod, line).unwrap()).collect())
    }

    #[test]
    fn the_lead_is_vacant_while_its_holder_is_frozen_and_after_the_last_one_stops() {
        let history = history(&["1 lead+, 12 frozen", "17 lead+, 28 lead-"]);
        assert_eq!(history.time_with_leaders_s(&(10.0..30.0), |leaders| leaders == 0), 7.0);
    }

    #[test]
    fn a_write_that_fails_at_once_ends_no_stall_and_counts_as_slow() {
        let history = history(&["11 wrote 4, 12 failed 1 refused, 20 failed 1 refused"]);
        assert_eq!(history.stall_s(&(10.0..30.0), 0), 19.0);
        assert_eq!(history.median_ms(&(10.0..30.0)), Some(FAILED_WRITE_MS));
    }
}
