//! A worker: consumes the queues of a group, and runs a handler for each task.
//!
//! ```text
//!  consuming ── stop, or a queue fails ──▶ draining ── handlers finish, or the grace ends ──▶ the consumer closes
//!      └── all handlers hang ──▶ the consumer drains and closes ── one returns ──▶ consuming
//! ```
//! Closing a consumer returns all its tasks, including those whose handlers run. So it stays open while the worker
//! drains. The sidecar is told of the drain, so that it stops the deliveries, and the returned tasks use no attempt.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use coterie_proto::v1;
use coterie_proto::v1::operation::Request;
use futures_util::future::join_all;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use uuid::Uuid;

use crate::backoff::Backoff;
use crate::codec::{Decode, Encode, Json};
use crate::error::{CallKind, Error};
use crate::group::Group;
use crate::loss::LOSS_LOG_TARGET;
use crate::operations::OperationClass;
use crate::queue::{Consumer, Task};
use crate::retry::RetryPolicy;
use crate::supervisor::Scope;
use attempt::{Delivery, FailurePolicy};
use handler::{Handler, HandlerError};
use heartbeat::Heartbeat;

mod attempt;
pub(crate) mod handler;
mod heartbeat;

/// The default grace. It leaves 5 s of the 30 s that Kubernetes gives a pod to stop.
const GRACE: Duration = Duration::from_secs(25);
/// How long a stop waits for the sidecar to confirm the drain. The sidecar completes it in any case.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs handlers for the tasks of a group's queues. Returned by [`Group::worker`].
///
/// | the handler | the task |
/// |---|---|
/// | returns a value | is done, with that reply |
/// | returns an error, or panics | is requeued with a growing pause, and becomes a dead letter with that error after its last attempt |
/// | returns [`HandlerError::permanent`], or the value cannot be decoded | becomes a dead letter with the reason |
/// | is still running | keeps its hold while this process sends heartbeats. If the task goes to another consumer anyway, as after a broken connection, the handler is cancelled. |
/// | is cancelled, but blocks its thread or keeps a [`crate::RunGuard`] | is settled after a second. The handler still counts against the concurrency, and a queue whose handlers all hang gets no tasks. |
///
/// A task can start more than once, so make its effects safe to repeat; see [`Task::fence`].
///
/// ```no_run
/// # async fn example(group: coterie_client::Group) -> Result<(), coterie_client::Error> {
/// let worker = group.worker().handle("sums", 8, |numbers: Vec<u32>, _task| async move {
///     Ok(numbers.iter().sum::<u32>())
/// });
/// worker.run_until(tokio::signal::ctrl_c()).await
/// # }
/// ```
#[must_use = "a worker does nothing until it runs"]
pub struct Worker {
    group: Group,
    /// The concurrency and the handler of each queue.
    handlers: BTreeMap<String, (u32, Handler)>,
    grace: Duration,
    failures: FailurePolicy,
}

impl Group {
    /// Returns a worker without handlers. Sends no request, and the worker does not join the group.
    pub fn worker(&self) -> Worker {
        Worker { group: self.clone(), handlers: BTreeMap::new(), grace: GRACE, failures: FailurePolicy::default() }
    }
}

impl Worker {
    /// Sets the handler of a queue, for at most `concurrency` tasks at once, 1 to 256. Values and replies are JSON.
    ///
    /// The handler also gets the [`Task`], for its attempt, fence and due time. The worker starts and settles the task,
    /// so the handler must not.
    pub fn handle<T, R, F>(
        self,
        queue: impl Into<String>,
        concurrency: u32,
        handler: impl Fn(T, Task) -> F + Send + Sync + 'static,
    ) -> Self
    where
        T: DeserializeOwned,
        R: Serialize,
        F: Future<Output = Result<R, HandlerError>> + Send + 'static,
    {
        self.handle_with(queue, concurrency, Json, handler)
    }

    /// Sets a handler like [`Worker::handle`], with another codec, such as [`crate::Raw`].
    pub fn handle_with<T, R, F>(
        mut self,
        queue: impl Into<String>,
        concurrency: u32,
        codec: impl Decode<T> + Encode<R> + Send + Sync + 'static,
        handler: impl Fn(T, Task) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<R, HandlerError>> + Send + 'static,
    {
        self.handlers.insert(queue.into(), (concurrency, Handler::new(codec, handler)));
        self
    }

    /// Sets how long running handlers may take to finish when the worker stops. Default: 25 s.
    pub fn grace(self, grace: Duration) -> Self {
        Self { grace, ..self }
    }

    /// Takes the pauses before redeliveries from this policy. Default: those of [`Task::requeue`].
    ///
    /// A task becomes a dead letter when the policy's attempts or its own are used up. The total time does not apply.
    pub fn retry(mut self, policy: RetryPolicy) -> Self {
        self.failures.retry = Some(policy);
        self
    }

    /// Calls `report` with each failed attempt. The worker also logs them, with `tracing`.
    pub fn on_error(mut self, report: impl Fn(&Task, &HandlerError) + Send + Sync + 'static) -> Self {
        self.failures.report = Some(Arc::new(report));
        self
    }

    /// Runs until a queue fails permanently. Dropping the future cancels the handlers at once, and their tasks go to
    /// other consumers.
    ///
    /// # Errors
    /// The same as [`Worker::run_until`].
    pub async fn run(self) -> Result<(), Error> {
        self.run_until(std::future::pending::<()>()).await
    }

    /// Runs until `stop` completes, and then stops gracefully. The worker begins no new task, and running handlers may
    /// finish within the grace. It then cancels the others. Their tasks go to other consumers, and so do those that
    /// were delivered but not begun. None of them uses an attempt.
    ///
    /// # Errors
    /// A permanent error of one queue stops the whole worker in the same way. That is `group_unknown` if the group is
    /// deleted. The worker waits for a group that does not exist yet, and broken connections are no error.
    pub async fn run_until(self, stop: impl Future) -> Result<(), Error> {
        if self.handlers.is_empty() {
            return Err(Error::invalid("handlers", "the worker has none; add one with `handle`"));
        }
        let stopping = CancellationToken::new();
        let queues = self
            .handlers
            .iter()
            .map(|(queue, (concurrency, handler))| self.serve(queue, *concurrency, handler, &stopping));
        let mut queues = std::pin::pin!(join_all(queues));
        tokio::select! {
            biased;
            _ = stop => stopping.cancel(),
            ended = &mut queues => return ended.into_iter().collect(),
        }
        queues.await.into_iter().collect()
    }

    /// Consumes one queue until the worker stops.
    async fn serve(
        &self,
        queue: &str,
        concurrency: u32,
        handler: &Handler,
        stopping: &CancellationToken,
    ) -> Result<(), Error> {
        let (mut hanging, mut is_first) = (JoinSet::new(), true);
        while !stopping.is_cancelled() {
            self.consume(queue, concurrency, handler, &mut hanging, stopping, std::mem::take(&mut is_first)).await?;
            stopping.run_until_cancelled(hanging.join_next()).await;
        }
        Ok(())
    }

    /// Runs one consumer, until the worker stops or all its slots are `hanging`. Those tasks end when their handlers return.
    async fn consume(
        &self,
        queue: &str,
        concurrency: u32,
        handler: &Handler,
        hanging: &mut JoinSet<()>,
        stopping: &CancellationToken,
        waits_for_group: bool,
    ) -> Result<(), Error> {
        let tag = Uuid::now_v7();
        let mut consumer = self.group.queue(queue).consume(concurrency).tagged(tag);
        let heartbeat = Heartbeat::default();
        let beating = heartbeat.clone().run(self.group.client().operations().clone(), tag);
        let _beating = AbortOnDropHandle::new(tokio::spawn(beating));
        let handlers = Scope::root();
        let _running = handlers.end_on_drop();

        // A task can arrive before the response to the settlement that has freed its credit.
        let (mut running, mut delivered) = (JoinSet::<Option<Scope>>::new(), VecDeque::<Delivery>::new());
        let mut group_backoff = None;
        let ended = loop {
            let can_begin = !delivered.is_empty() && running.len() + hanging.len() < concurrency as usize;
            tokio::select! {
                biased;
                () = stopping.cancelled() => break Ok(()),
                Some(_) = hanging.join_next() => {}
                Some(attempt) = running.join_next() => if let Ok(Some(run)) = attempt {
                    hanging.spawn(async move { run.idle().await });
                    if hanging.len() == concurrency as usize {
                        break Ok(());
                    }
                },
                Some(delivery) = async { delivered.pop_front() }, if can_begin => {
                    let (run, failures) = (handlers.child(), self.failures.clone());
                    running.spawn(attempt::run(delivery, run, handler.clone(), heartbeat.clone(), failures));
                }
                task = consumer.next() => match task {
                    Some(Ok(task)) => {
                        delivered.retain(|delivery| !delivery.disconnected.is_cancelled());
                        delivered.push_back(Delivery { task, disconnected: consumer.disconnected() });
                    }
                    Some(Err(error)) if waits_for_group && error.code() == "group_unknown" => {
                        let backoff = group_backoff.get_or_insert_with(|| {
                            tracing::warn!(target: LOSS_LOG_TARGET, group = self.group.name(), queue, "waiting for the group");
                            Backoff::default()
                        });
                        stopping.run_until_cancelled(backoff.wait()).await;
                    }
                    Some(Err(error)) => break Err(error),
                    None => break Err(Error::rejected("group_unknown", format!("group `{}` was deleted", self.group.name()))),
                },
            }
        };

        if ended.is_err() {
            stopping.cancel();
        }
        tokio::join!(self.drain(tag), self.finish(&mut running, &mut consumer, &handlers));
        ended
    }

    /// Tells the sidecar that a consumer stops. If that fails, the stop counts like a crash.
    async fn drain(&self, tag: Uuid) {
        let (operations, request) =
            (self.group.client().operations(), Request::Drain(v1::DrainRequest { tag: tag.into() }));
        let drained = operations.call(&request, CallKind::Read, OperationClass::Unlimited, operations.deadline());
        let _ = tokio::time::timeout(DRAIN_TIMEOUT, drained).await;
    }

    /// Waits for the running attempts, and cancels those that outlast the grace.
    async fn finish(&self, running: &mut JoinSet<Option<Scope>>, consumer: &mut Consumer, handlers: &Scope) {
        // Only a read notices the end of the consumer's stream, which cancels the handlers.
        let disconnected = consumer.disconnected();
        let finished = async {
            while !running.is_empty() {
                tokio::select! {
                    biased;
                    _ = running.join_next() => {}
                    () = disconnected.cancelled(), if !disconnected.is_cancelled() => {}
                    Some(Ok(_)) = consumer.next(), if !disconnected.is_cancelled() => {}
                }
            }
        };

        if tokio::time::timeout(self.grace, finished).await.is_err() {
            running.shutdown().await;
            if !handlers.shut_down().await {
                tracing::warn!(target: LOSS_LOG_TARGET, group = self.group.name(), "cancelled work has not returned");
            }
        }
    }
}

impl fmt::Debug for Worker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Worker")
            .field("group", &self.group.name())
            .field("queues", &self.handlers.keys())
            .finish_non_exhaustive()
    }
}
