//! Reports to the partition, in batches, what only this sidecar sees: consumers that ended, and results that were
//! read or waited for.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::MutexGuard;
use std::time::Duration;

use coterie_core::command::QueueOp;
use coterie_core::{ConsumerId, Revision, TaskId, version};
use futures_util::future::join_all;
use tokio_util::sync::CancellationToken;

use super::started_attempts::Attempt;
use super::{QueueAddress, Tasks};
use crate::base::deadline::Deadline;
use crate::base::limits::{CONSUMER_END_BATCH_MS, MARK_READ_BATCH_MS};

/// A submission waits for departures for at most this fraction of its time.
const DEPARTURE_WAIT_DIVISOR: u32 = 10;

/// What the partition must know of a consumer that has ended. By default no delivery reached it.
#[derive(Default)]
pub(super) struct Departure {
    /// No delivery of a later revision reached it.
    pub(super) received: Revision,
    /// The starts that the partition has not been told, if a report is due.
    pub(super) started: Option<BTreeSet<Attempt>>,
}

/// The unsent reports, by queue.
#[derive(Default)]
pub(super) struct Reports {
    leaving: BTreeMap<QueueAddress, BTreeMap<ConsumerId, Departure>>,
    /// Cancelled once the latest batch of `leaving` is applied.
    departures: BTreeMap<QueueAddress, CancellationToken>,
    results: BTreeMap<(QueueAddress, ResultUse), BTreeSet<TaskId>>,
}

/// What a producer has done about the result of a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum ResultUse {
    Read,
    Awaited,
}

impl Tasks {
    /// Reports that a consumer has ended. A silent one ends again with its stream, and only the first report knows its starts.
    pub(super) fn report_departure(&self, address: &QueueAddress, consumer: ConsumerId, departure: Departure) {
        let mut reports = self.reports();
        let is_first = !reports.leaving.contains_key(address);
        reports.leaving.entry(address.clone()).or_default().entry(consumer).or_insert(departure);
        if !is_first {
            return;
        }
        let (tasks, address, applied) = (self.clone(), address.clone(), CancellationToken::new());
        reports.departures.insert(address.clone(), applied.clone());
        drop(reports);
        self.spawn("consumers-leave", async move {
            tokio::time::sleep(Duration::from_millis(CONSUMER_END_BATCH_MS)).await;
            let leaving = tasks.reports().leaving.remove(&address).unwrap_or_default();
            tasks.disconnect(&address, leaving).await;
            applied.cancel();
            tasks.reports().departures.retain(|_, applied| !applied.is_cancelled());
        });
    }

    async fn disconnect(&self, address: &QueueAddress, mut leaving: BTreeMap<ConsumerId, Departure>) {
        let (router, stopping) = (&self.0.router, &self.0.stopping);
        let starts = leaving.iter_mut().filter_map(|(&consumer, departure)| {
            Some(address.command(QueueOp::Working { consumer, attempts: departure.started.take()? }))
        });
        let starts: Vec<_> = starts.collect();
        join_all(starts.iter().map(|command| router.write_until_done(&address.partition, command, stopping))).await;

        let leaving: BTreeMap<_, _> = leaving.into_iter().map(|(id, departure)| (id, departure.received)).collect();
        let disconnect = address.command(QueueOp::Disconnect(leaving));
        router.write_until_done(&address.partition, &disconnect, stopping).await;
    }

    /// Returns whether a consumer has ended here of which the partition may not know yet.
    pub fn has_departures(&self, address: &QueueAddress) -> bool {
        self.reports().departures.contains_key(address)
    }

    /// Waits until the partition knows of the consumers that have ended here, so that it does not pick one for a new
    /// task.
    pub async fn await_departures(&self, address: &QueueAddress, deadline: Deadline) {
        let Some(applied) = self.reports().departures.get(address).cloned() else { return };
        // Giving up is safe: a delivery to such a consumer does not count as an attempt.
        let _ =
            tokio::time::timeout(deadline.remaining(&self.0.env) / DEPARTURE_WAIT_DIVISOR, applied.cancelled()).await;
    }

    /// Reports that a producer has read a task's result. If the report is lost, the result is only kept for longer.
    pub fn mark_read(&self, address: &QueueAddress, task: TaskId) {
        self.report_result(address, task, ResultUse::Read);
    }

    /// Reports that a producer's wait for a result has run out of time, so that the result is kept for its next wait.
    pub(super) fn mark_awaited(&self, address: &QueueAddress, task: TaskId) {
        if self.0.router.machine_version() >= version::AWAITED_RESULTS {
            self.report_result(address, task, ResultUse::Awaited);
        }
    }

    fn report_result(&self, address: &QueueAddress, task: TaskId, usage: ResultUse) {
        let (mut reports, batch_key) = (self.reports(), (address.clone(), usage));
        if let Some(batch) = reports.results.get_mut(&batch_key) {
            batch.insert(task);
            return;
        }
        reports.results.insert(batch_key.clone(), [task].into());
        drop(reports);

        let tasks = self.clone();
        self.spawn("results-used", async move {
            tokio::time::sleep(Duration::from_millis(MARK_READ_BATCH_MS)).await;
            let batch = tasks.reports().results.remove(&batch_key).unwrap_or_default();
            let (address, _) = batch_key;
            let command = address.command(match usage {
                ResultUse::Read => QueueOp::MarkRead(batch),
                ResultUse::Awaited => QueueOp::Await(batch),
            });
            let deadline = Deadline::for_request(&tasks.0.env);
            if let Err(rejection) = tasks.0.router.write_as(None, &address.partition, command, deadline).await {
                tracing::debug!(queue = %address.queue, ?usage, %rejection, "reporting the use of task results failed");
            }
        });
    }

    fn reports(&self) -> MutexGuard<'_, Reports> {
        self.0.reports.lock().expect("no panic while the lock is held")
    }
}
