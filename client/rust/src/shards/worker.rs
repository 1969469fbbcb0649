//! Runs work for each shard that this process owns.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use tokio_util::sync::CancellationToken;

use super::membership::{ShardMembership, ShardOptions};
use super::run::ShardRunner;
use super::shard::Shard;
use crate::error::Error;
use crate::group::Group;
use crate::member::presence::keep_joining;
use crate::message::Message;
use crate::supervisor::Scope;
use crate::worker::handler::HandlerError;

/// The most shards that a group can have.
const SHARDS_MAX: u32 = 4_096;

/// Runs work for each shard that this process owns. Returned by [`Group::own_shards`].
///
/// | event | the work |
/// |---|---|
/// | the shard is granted | starts as a Tokio task, after any earlier run for that shard has ended. Many shards start a few at a time. |
/// | the earlier run blocks its thread for 5 s more | starts beside it, always with a higher token: a shard whose token is unchanged is released first |
/// | the shard is asked for, or the worker stops | sees [`Shard::cancelled`]. It can make a last fenced write, and must return. The shard then moves. |
/// | the shard is lost, the sidecar does not confirm it in time, or the group's release timeout passes | is dropped |
/// | the work returns without being cancelled | starts again after a second |
/// | the work fails or panics | starts again after a second. After three failures in a row, another member gets the shard. |
///
/// Start further tasks with [`crate::Run::spawn`], so that they end with their run.
///
/// ```no_run
/// # async fn example(client: coterie_client::Client) -> Result<(), coterie_client::Error> {
/// let states = client.map("states");
/// let worker = client.group("tenants").own_shards(64, move |shard| {
///     let (states, key) = (states.fenced(shard.fence()), shard.index().to_string());
///     async move {
///         states.put(&key, "running").await?;
///         shard.cancelled().await;
///         states.put(&key, "stopped").await?;
///         Ok(())
///     }
/// });
/// worker.run_until(tokio::signal::ctrl_c()).await
/// # }
/// ```
#[must_use = "a worker does nothing until it runs"]
pub struct ShardWorker {
    options: ShardOptions,
    runner: ShardRunner,
}

impl Group {
    /// Returns a worker that joins the group and runs `work` for each shard that it owns. Sends no request.
    ///
    /// `count` is the group's number of shards, 1 to 4,096. The first member fixes it until the group is deleted.
    pub fn own_shards<F>(&self, count: u32, work: impl Fn(Shard) -> F + Send + Sync + 'static) -> ShardWorker
    where
        F: Future<Output = Result<(), HandlerError>> + Send + 'static,
    {
        let options = ShardOptions { count, ..ShardOptions::default() };
        ShardWorker { options, runner: ShardRunner::new(self.clone(), Arc::new(move |shard| Box::pin(work(shard)))) }
    }
}

impl ShardWorker {
    /// Sets how many shards this worker owns at most. Default: no limit.
    pub fn max_shards(mut self, max_shards: impl Into<Option<u32>>) -> Self {
        self.options.max_shards = max_shards.into();
        self
    }

    /// Sets how long a new member of the group waits before shards are taken from living owners for it. Default: the
    /// group's delay stays, which is 30 s at first.
    pub fn rebalance_delay(mut self, delay: impl Into<Option<Duration>>) -> Self {
        self.options.rebalance_delay = delay.into();
        self
    }

    /// Makes a shard's messages wait, within their senders' timeouts, until the current run calls [`Shard::ready`].
    pub fn wait_for_ready(mut self) -> Self {
        self.runner.waits_for_ready = true;
        self
    }

    /// Adds one entry to the member's metadata, which [`Group::owner`] returns.
    pub fn metadata(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.options.join.metadata.insert(key.into(), value.into());
        self
    }

    /// Sets the handler for the messages of [`crate::Messages::send_to_owner`] with this connection name. It must reply
    /// to each message, or acknowledge it.
    ///
    /// Handlers run concurrently. Like the work, they delay their shard's release, and are dropped when it is lost.
    /// After the work has failed, they have 5 s to finish.
    pub fn receive<F>(
        mut self,
        connection: impl Into<String>,
        handler: impl Fn(Shard, Message) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<(), HandlerError>> + Send + 'static,
    {
        let handlers = &mut self.options.handlers;
        handlers.insert(connection.into(), Arc::new(move |shard, message| Box::pin(handler(shard, message))));
        self
    }

    /// Calls `report` with each failure that the worker outlasts: of a shard's work or handler, or, without a shard, of
    /// a join. The worker also logs them, with `tracing`.
    pub fn on_error(mut self, report: impl Fn(Option<&Shard>, &HandlerError) + Send + Sync + 'static) -> Self {
        self.runner.report = Some(Arc::new(report));
        self
    }

    /// Runs until a permanent error. Dropping the future drops all work, and the member then leaves.
    ///
    /// # Errors
    /// The same as [`ShardWorker::run_until`].
    pub async fn run(self) -> Result<(), Error> {
        self.run_until(std::future::pending::<()>()).await
    }

    /// Runs until `stop` completes. It then cancels all work, releases each shard as its work returns, and leaves. The
    /// stop needs no quorum.
    ///
    /// Like [`Group::lead`], it waits for a sidecar or a quorum, and joins again whenever the membership ends. The member
    /// is no candidate for leader.
    ///
    /// # Errors
    /// - `exists_differently` if the group has another number of shards.
    /// - Those of [`Group::join`] that no retry can mend.
    pub async fn run_until(self, stop: impl Future) -> Result<(), Error> {
        let count = self.options.count;
        if !(1..=SHARDS_MAX).contains(&count) {
            return Err(Error::invalid("shards", format_args!("is {count}; choose 1 to {SHARDS_MAX}")));
        }

        // The task keeps the membership until the work has ended, also if the caller drops this future.
        let scope = Scope::root();
        let (stopping, _running) = (scope.ended.child_token(), scope.end_on_drop());
        let mut serving = tokio::spawn(self.serve(stopping.clone(), scope));

        let served = tokio::select! {
            served = &mut serving => served,
            () = async { drop(stop.await) } => {
                stopping.cancel();
                serving.await
            }
        };
        served.map_err(|error| Error::Disconnected { message: error.to_string() })?
    }

    async fn serve(self, stopping: CancellationToken, scope: Scope) -> Result<(), Error> {
        let (options, runner) = (self.options, Arc::new(self.runner));
        let join = || ShardMembership::open(&options, runner.clone(), scope.child());
        let report = |error: Error| runner.notify(None, &error.into());

        let served = loop {
            match stopping.run_until_cancelled(keep_joining(&runner.group, join, report)).await {
                None => break Ok(()),
                Some(Ok(membership)) => Box::pin(membership.run(&stopping, &scope)).await,
                Some(Err(error)) => break Err(error),
            }
        };
        scope.idle().await;
        served
    }
}

impl fmt::Debug for ShardWorker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ShardWorker")
            .field("group", &self.runner.group.name())
            .field("count", &self.options.count)
            .finish_non_exhaustive()
    }
}
