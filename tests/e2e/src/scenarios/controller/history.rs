//! The reconciles that the controller's pods have logged, and the checks on them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use anyhow::{Context as _, Result, ensure};
use jiff::Timestamp;
use serde_json::Value;

/// What controller-runtime's manager logs as it stops the owner of the shards.
const SHUTDOWN_MESSAGE: &str = "Stopping and waiting for non leader election runnables";

/// One call of the reconciler.
#[derive(Debug)]
pub(super) struct Reconcile {
    pub(super) pod: String,
    object: String,
    shard: u64,
    token: u64,
    started: Timestamp,
    pub(super) finished: Option<Timestamp>,
    /// The length of the work that it has begun.
    work_s: Option<u64>,
    /// The generation for which it has sent a status.
    pub(super) generation: Option<u64>,
}

impl Reconcile {
    fn runs_at(&self, time: Timestamp) -> bool {
        self.started <= time && self.finished.is_none_or(|finished| time < finished)
    }
}

/// All reconciles so far.
#[derive(Default)]
pub(super) struct History {
    /// By the ID that controller-runtime gives each.
    reconciles: BTreeMap<String, Reconcile>,
    /// When the process of a pod was frozen, for a kill or a pause. That counts as the end of its running reconciles.
    freezes: BTreeMap<String, Timestamp>,
    /// When a pod began to stop gracefully.
    shutdowns: BTreeMap<String, Timestamp>,
    /// Lines about a reconcile that lack a field, or whose start is missing.
    invalid_lines: Vec<String>,
}

impl History {
    pub(super) fn record_freeze(&mut self, pod: &str, at: Timestamp) {
        self.freezes.insert(pod.to_owned(), at);
    }

    pub(super) fn record_line(&mut self, pod: &str, line: &str) {
        let is_relevant = line.contains("reconcileID") || line.contains(SHUTDOWN_MESSAGE);
        if is_relevant && self.parse_line(pod, line).is_none() {
            self.invalid_lines.push(line.to_owned());
        }
    }

    fn parse_line(&mut self, pod: &str, line: &str) -> Option<()> {
        let line: Value = serde_json::from_str(line).ok()?;
        let time = line["time"].as_str()?.parse().ok()?;
        if line["msg"] == SHUTDOWN_MESSAGE {
            self.shutdowns.insert(pod.to_owned(), time);
            return Some(());
        }

        let id = line["reconcileID"].as_str()?;
        match line["msg"].as_str()? {
            "reconcile started" => {
                let reconcile = Reconcile {
                    pod: pod.to_owned(),
                    object: line["name"].as_str()?.to_owned(),
                    shard: line["shard"].as_u64()?,
                    token: line["token"].as_u64()?,
                    started: time,
                    finished: None,
                    work_s: None,
                    generation: None,
                };
                self.reconciles.insert(id.to_owned(), reconcile);
            }
            "working" => self.reconciles.get_mut(id)?.work_s = Some(line["seconds"].as_u64()?),
            "updating status" => self.reconciles.get_mut(id)?.generation = Some(line["generation"].as_u64()?),
            "reconcile finished" => self.reconciles.get_mut(id)?.finished = Some(time),
            _ => {}
        }
        Some(())
    }

    /// Returns a reconcile in which the pod has begun work of this length.
    pub(super) fn with_work(&self, pod: &str, work_s: u64) -> Result<&Reconcile> {
        let found = self.reconciles.values().find(|each| each.pod == pod && each.work_s == Some(work_s));
        found.with_context(|| format!("{pod} has begun no work of {work_s} s"))
    }

    /// Counts the slow reconciles that ran when their pod began to stop, and still sent a status.
    pub(super) fn drained(&self) -> usize {
        let completed = self.reconciles.values().filter(|each| each.work_s > Some(0) && each.generation.is_some());
        completed.filter(|each| self.shutdowns.get(&each.pod).is_some_and(|at| each.runs_at(*at))).count()
    }

    pub(super) fn has_pod(&self, pod: &str) -> bool {
        self.reconciles.values().any(|each| each.pod == pod)
    }

    /// Returns the pods that have sent a status.
    pub(super) fn writers(&self) -> BTreeSet<&str> {
        self.reconciles.values().filter(|each| each.generation.is_some()).map(|each| each.pod.as_str()).collect()
    }

    /// Checks that every reconcile has ended, and that a recorded one has given each object the status for its spec.
    pub(super) fn check_reconciled(&self, objects: &[Value]) -> Result<()> {
        ensure!(self.invalid_lines.is_empty(), "a log line is invalid: {}", self.invalid_lines[0]);
        let (mut shards, mut writes) = (BTreeMap::new(), BTreeSet::new());
        for each in self.reconciles.values() {
            ensure!(self.end_of(each).is_some(), "a reconcile has not ended: {each:?}");
            ensure!(*shards.entry(&each.object).or_insert(each.shard) == each.shard, "in two shards: {each:?}");
            writes.insert((Some(each.object.as_str()), each.generation, Some(each.pod.as_str())));
        }

        for object in objects {
            let (metadata, status) = (&object["metadata"], &object["status"]);
            let message = format!("Hello, {}", object["spec"]["recipient"].as_str().unwrap_or_default());
            let is_current = status["observedGeneration"] == metadata["generation"] && status["message"] == message;
            ensure!(is_current, "the status is stale: {object}");

            let write = (metadata["name"].as_str(), metadata["generation"].as_u64(), status["reconciledBy"].as_str());
            ensure!(writes.contains(&write), "no recorded reconcile wrote the status: {object}");
        }
        Ok(())
    }

    /// Checks that no former owner of a shard has started a reconcile after its successor, even without an overlap.
    pub(super) fn check_tokens(&self) -> Result<()> {
        let mut reconciles: Vec<_> = self.reconciles.values().collect();
        reconciles.sort_by_key(|each| (each.shard, each.started));

        for pair in reconciles.windows(2).filter(|pair| pair[0].shard == pair[1].shard) {
            ensure!(pair[0].token <= pair[1].token, "a former owner has reconciled: {pair:?}");
        }
        Ok(())
    }

    /// Finds two ended reconciles of one shard that ran in different pods at once. That includes those of one object.
    pub(super) fn overlap(&self) -> Option<(&Reconcile, &Reconcile)> {
        let mut ended: Vec<_> = self.reconciles.values().filter_map(|each| Some((each, self.end_of(each)?))).collect();
        ended.sort_by_key(|(each, _)| (each.shard, each.started));

        ended.iter().enumerate().find_map(|(index, &(first, end))| {
            let later = ended[index + 1..].iter().map(|&(each, _)| each);
            let mut concurrent = later.take_while(|each| each.shard == first.shard && each.started < end);
            Some((first, concurrent.find(|each| each.pod != first.pod)?))
        })
    }

    fn end_of(&self, reconcile: &Reconcile) -> Option<Timestamp> {
        let frozen = self.freezes.get(&reconcile.pod).filter(|at| reconcile.runs_at(**at));
        frozen.copied().or(reconcile.finished)
    }
}

impl fmt::Display for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let grants: BTreeSet<_> = self.reconciles.values().map(|each| (each.shard, each.token)).collect();
        let frozen = self.reconciles.values().filter(|each| self.end_of(each) != each.finished).count();
        let (all, drained, grants) = (self.reconciles.len(), self.drained(), grants.len());
        write!(f, "{all} reconciles ({drained} drained, {frozen} killed or paused) under {grants} grants of shards")
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const NEVER: i64 = -1;

    fn time(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    /// Forges reconciles of one generation, with rising tokens, from their pods, shards, starts and ends.
    fn forge(reconciles: &[(&str, u64, i64, i64)]) -> History {
        let mut history = History::default();
        for (id, &(pod, shard, start, end)) in reconciles.iter().enumerate() {
            let lines = [
                ("reconcile started", start),
                ("working", start),
                ("updating status", start),
                ("reconcile finished", end),
            ];
            for (message, at) in lines.into_iter().filter(|(_, at)| *at != NEVER) {
                let line = json!({
                    "time": time(at).to_string(), "msg": message, "reconcileID": id.to_string(),
                    "name": "world", "shard": shard, "token": id, "generation": 1, "seconds": 5,
                });
                history.record_line(pod, &line.to_string());
            }
        }
        history
    }

    fn greeting(generation: u64, observed: u64, message: &str) -> Value {
        json!({
            "metadata": {"name": "world", "generation": generation}, "spec": {"recipient": "world"},
            "status": {"observedGeneration": observed, "message": message, "reconciledBy": "a"},
        })
    }

    fn assert_rejected(history: &History, objects: &[Value], reason: &str) {
        let error = history.check_reconciled(objects).unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }

    #[test]
    fn only_concurrent_reconciles_of_one_shard_in_two_pods_overlap() {
        let overlaps = |third| forge(&[("a", 0, 10, 20), ("a", 0, 11, 12), third]).overlap().is_some();

        assert!(overlaps(("b", 0, 19, 30)));
        assert!(overlaps(("b", 0, 5, 11)));
        assert!(!overlaps(("b", 0, 21, 30)));
        assert!(!overlaps(("b", 1, 19, 30)));
    }

    #[test]
    fn an_unfinished_reconcile_lasts_until_its_process_is_killed() {
        let mut history = forge(&[("a", 0, 10, NEVER), ("b", 0, 20, 30)]);

        history.record_freeze("a", time(5));
        assert_rejected(&history, &[], "has not ended");
        history.record_freeze("a", time(15));
        assert!(history.check_reconciled(&[]).is_ok() && history.overlap().is_none());
        history.record_freeze("a", time(25));
        assert!(history.overlap().is_some());
    }

    #[test]
    fn a_former_owner_must_not_start_after_its_successor() {
        assert!(forge(&[("a", 0, 10, 20), ("b", 0, 30, 40)]).check_tokens().is_ok());
        assert!(forge(&[("a", 0, 50, 60), ("b", 0, 30, 40)]).check_tokens().is_err());
    }

    #[test]
    fn only_a_reconcile_that_spans_its_pods_shutdown_is_drained() {
        for (pod, at, drained) in [("a", 15, 1), ("a", 25, 0), ("b", 15, 0)] {
            let mut history = forge(&[("a", 0, 10, 20)]);
            history.record_line(pod, &json!({"time": time(at).to_string(), "msg": SHUTDOWN_MESSAGE}).to_string());
            assert_eq!(history.drained(), drained);
        }
    }

    #[test]
    fn an_object_needs_a_current_status_from_a_recorded_reconcile() {
        let history = forge(&[("a", 0, 10, 20)]);

        history.check_reconciled(&[greeting(1, 1, "Hello, world")]).unwrap();
        assert_rejected(&history, &[greeting(2, 1, "Hello, world")], "stale");
        assert_rejected(&history, &[greeting(1, 1, "Hello, moon")], "stale");
        assert_rejected(&history, &[greeting(2, 2, "Hello, world")], "no recorded reconcile");
        assert_rejected(&forge(&[("b", 0, 10, 20)]), &[greeting(1, 1, "Hello, world")], "no recorded reconcile");
    }

    #[test]
    fn a_history_that_could_hide_an_overlap_is_rejected() {
        assert_rejected(&forge(&[("a", 0, NEVER, 20)]), &[], "invalid");
        assert_rejected(&forge(&[("a", 0, 10, NEVER)]), &[], "has not ended");
        assert_rejected(&forge(&[("a", 0, 10, 20), ("b", 1, 10, 20)]), &[], "two shards");
    }
}
