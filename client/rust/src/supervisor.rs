//! Runs the application's code for a leader, a shard, a message or a task.
//!
//! ```text
//!  running ──▶ cancelled: it should return ──▶ ended: its futures are dropped ──▶ idle: nothing of it is left
//! ```
//! Only a shard stays cancelled for a while. A run that has ended and does not become idle hangs: it blocks a thread in
//! a poll or a drop, or keeps a [`RunGuard`].

use std::any::Any;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use futures_util::FutureExt as _;
use tokio::task::JoinHandle;
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::task_tracker::{TaskTracker, TaskTrackerToken};

/// How long the run of a leader or a task may take to become idle, before it counts as hanging.
const RETURN_TIMEOUT: Duration = Duration::from_secs(1);

tokio::task_local! {
    static CURRENT: Run;
}

/// One call of your code by [`crate::Member::lead`], a [`crate::ShardWorker`] or a [`crate::Worker`]. Cheap to clone.
///
/// The SDK stops your code by dropping its future, which does not stop what it has given to `tokio::spawn` or to a
/// thread. Tie those to the run. The SDK then waits for them before it releases a leadership or a shard, or runs its
/// work again. It waits a second for them before it settles a task.
///
/// ```no_run
/// # async fn example(member: coterie_client::Member) -> Result<(), coterie_client::Error> {
/// let leading = member.lead(|_term| async {
///     let run = coterie_client::Run::current();
///     run.spawn(async { /* is dropped when the run ends */ });
///
///     let guard = run.guard();
///     std::thread::spawn(move || {
///         while !run.is_cancelled() { /* one step of blocking work */ }
///         drop(guard);
///     });
///     std::future::pending().await
/// });
/// leading.await
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Run(Scope);

/// Makes a run count as unfinished until it is dropped. Returned by [`Run::guard`].
#[derive(Debug)]
#[must_use = "the SDK waits only while the guard exists"]
pub struct RunGuard {
    _tokens: Vec<TaskTrackerToken>,
}

impl Run {
    /// Returns the run of the calling work or handler, or of a task from [`Run::spawn`].
    ///
    /// # Panics
    /// If other code calls it.
    pub fn current() -> Self {
        Self::try_current().expect("only the work of a leader or a shard, or a handler, has a current run")
    }

    /// Like [`Run::current`], but returns `None` outside a run.
    pub fn try_current() -> Option<Self> {
        CURRENT.try_with(Self::clone).ok()
    }

    /// Waits until the run should return, or has ended in any way. Cancel safe.
    pub async fn cancelled(&self) {
        self.0.cancelled.cancelled().await;
    }

    /// Returns whether [`Run::cancelled`] has completed.
    pub fn is_cancelled(&self) -> bool {
        self.0.cancelled.is_cancelled()
    }

    /// Spawns a Tokio task that is dropped when the run ends. Its result is then `None`.
    pub fn spawn<T: Send + 'static>(&self, task: impl Future<Output = T> + Send + 'static) -> JoinHandle<Option<T>> {
        let (scope, guard) = (self.0.clone(), self.guard());
        tokio::spawn(async move {
            let _guard = guard;
            scope.until_ended(task).await
        })
    }

    /// Returns a guard for work that cannot be dropped, such as a thread or a process. Drop it when that has stopped.
    pub fn guard(&self) -> RunGuard {
        self.0.guard()
    }
}

/// How the application's code has ended.
pub(crate) enum RunOutcome<T> {
    Returned(T),
    Panicked(Box<dyn Any + Send>),
    Dropped,
}

/// One run, or a tree of runs that are cancelled, ended and awaited together.
#[derive(Clone, Debug)]
pub(crate) struct Scope {
    pub(crate) cancelled: CancellationToken,
    pub(crate) ended: CancellationToken,
    /// Its own tracker, and then those of its ancestors.
    trackers: Vec<TaskTracker>,
}

impl Scope {
    pub(crate) fn root() -> Self {
        Self { cancelled: CancellationToken::new(), ended: CancellationToken::new(), trackers: Vec::new() }.child()
    }

    pub(crate) fn child(&self) -> Self {
        let tracker = TaskTracker::new();
        // A closed tracker still gives tokens, and its `wait` returns whenever it has none.
        tracker.close();
        let trackers = std::iter::once(tracker).chain(self.trackers.iter().cloned()).collect();
        Self { cancelled: self.cancelled.child_token(), ended: self.ended.child_token(), trackers }
    }

    pub(crate) fn end(&self) {
        self.ended.cancel();
        self.cancelled.cancel();
    }

    pub(crate) fn end_on_drop(&self) -> [DropGuard; 2] {
        [self.ended.clone().drop_guard(), self.cancelled.clone().drop_guard()]
    }

    pub(crate) fn guard(&self) -> RunGuard {
        RunGuard { _tokens: self.trackers.iter().map(TaskTracker::token).collect() }
    }

    /// Waits until nothing runs in this scope.
    pub(crate) async fn idle(&self) {
        self.trackers[0].wait().await;
    }

    /// Ends the scope, and returns whether it becomes idle in time.
    pub(crate) async fn shut_down(&self) -> bool {
        self.end();
        tokio::time::timeout(RETURN_TIMEOUT, self.idle()).await.is_ok()
    }

    /// Runs the application's code as this scope, which ends with it. The run counts from this call on.
    ///
    /// Each poll asks `is_valid`, because after a pause of this process the code may wake before the timer that ends it.
    pub(crate) fn supervise<F: Future>(
        self,
        is_valid: impl Fn() -> bool,
        start: impl FnOnce() -> F,
    ) -> impl Future<Output = RunOutcome<F::Output>> {
        let (guard, ends) = (self.guard(), self.end_on_drop());
        let running = async move {
            // These drop in reverse order, so a drop that blocks sees the cancellation and counts as running.
            let _guard = guard;
            let mut work = pin!(async move { start().await });
            let _ends = ends;

            let checked = std::future::poll_fn(move |context| match is_valid() {
                true => work.as_mut().poll(context).map(RunOutcome::Returned),
                false => Poll::Ready(RunOutcome::Dropped),
            });
            // Code that blocks may return because of the end, which is no result.
            self.until_ended(checked).await.filter(|_| !self.ended.is_cancelled()).unwrap_or(RunOutcome::Dropped)
        };
        AssertUnwindSafe(running).catch_unwind().map(|outcome| outcome.unwrap_or_else(RunOutcome::Panicked))
    }

    async fn until_ended<F: Future>(&self, future: F) -> Option<F::Output> {
        tokio::select! {
            biased;
            () = self.ended.cancelled() => None,
            output = CURRENT.scope(Run(self.clone()), future) => Some(output),
        }
    }
}
