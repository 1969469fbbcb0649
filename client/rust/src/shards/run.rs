//! The task of one shard: runs its work and its message handlers, and then releases it.
//!
//! ```text
//!  wait for the earlier run ─▶ wait for a start ─▶ work ── returns ──▶ pause, and run again
//!                                                    └──── fails ────▶ stop the handlers ─▶ FailShard ─▶ pause, or give up
//! ```

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use coterie_proto::v1;
use coterie_proto::v1::operation::Request;
use coterie_proto::v1::result::Response;
use futures_util::future::BoxFuture;
use tokio::sync::oneshot;

use super::shard::{Ownership, Shard};
use crate::backoff;
use crate::clock::limit_from_ms;
use crate::error::{Error, panic_message};
use crate::group::Group;
use crate::message::Message;
use crate::operations::OperationClass;
use crate::supervisor::{RunOutcome, Scope};
use crate::worker::handler::HandlerError;

/// The pause before work that has returned is run again.
const RESTART_PAUSE: Duration = Duration::from_secs(1);
/// How long a run waits for the shard's earlier one, and a failure for the handlers. It is the default release timeout.
const EARLIER_RUN_TIMEOUT: Duration = Duration::from_secs(5);

type Running = BoxFuture<'static, Result<(), HandlerError>>;
pub(super) type Work = Arc<dyn Fn(Shard) -> Running + Send + Sync>;
pub(super) type MessageHandler = Arc<dyn Fn(Shard, Message) -> Running + Send + Sync>;
type Report = Arc<dyn Fn(Option<&Shard>, &HandlerError) + Send + Sync>;

/// Starts the tasks of a worker's shards. It outlives the memberships, as a run can.
pub(super) struct ShardRunner {
    pub(super) group: Group,
    pub(super) report: Option<Report>,
    pub(super) waits_for_ready: bool,
    work: Work,
    /// Each shard's last ownership that was allowed to run.
    latest: Mutex<BTreeMap<u32, Arc<Ownership>>>,
}

impl ShardRunner {
    pub(super) fn new(group: Group, work: Work) -> Self {
        Self { group, report: None, waits_for_ready: false, work, latest: Mutex::default() }
    }

    /// Starts the task of a shard.
    pub(super) fn start(self: Arc<Self>, ownership: Arc<Ownership>) {
        let guard = ownership.member.scope.guard();
        tokio::spawn(async move {
            if self.take_turn(&ownership).await {
                self.repeat_work(&ownership).await;
            }
            *ownership.receiving() = None;
            ownership.scope.idle().await;

            // A shard whose promise has run out is kept, so that an outage moves nothing.
            if ownership.is_held() {
                ownership.scope.end();
                // A stop does not wait for the release.
                drop(guard);
                release(&ownership).await;
            }
        });
    }

    /// Starts the handler of a message. If the shard takes none, the sender's sidecar tries again.
    pub(super) fn handle(self: Arc<Self>, ownership: &Arc<Ownership>, message: Message, handler: MessageHandler) {
        // Under the lock, a failure or a release cannot miss this handler.
        let receiving = ownership.receiving();
        let Some(handlers) = receiving.as_ref().filter(|_| ownership.is_active()) else { return message.pass_on() };
        let (shard, guard) = (Shard::for_handler(ownership.clone(), handlers), handlers.guard());

        tokio::spawn(async move {
            let _guard = guard;
            if !shard.is_held() {
                message.pass_on();
            } else if let Err(error) = call(&shard, || handler(shard.clone(), message)).await {
                self.report(Some(&shard), &error, "shard message handler failed");
            }
        });
    }

    pub(super) fn report(&self, shard: Option<&Shard>, error: &HandlerError, event: &str) {
        tracing::warn!(
            group = self.group.name(),
            shard = shard.map(Shard::index),
            error = error.to_string(),
            "{event}"
        );
        self.notify(shard, error);
    }

    pub(super) fn notify(&self, shard: Option<&Shard>, error: &HandlerError) {
        if let Some(report) = &self.report {
            // The work must go on even if the callback panics.
            let _ = catch_unwind(AssertUnwindSafe(|| report(shard, error)));
        }
    }

    /// Waits for the shard's earlier ownership, and returns whether this one may run.
    async fn take_turn(&self, ownership: &Arc<Ownership>) -> bool {
        let lock = || self.latest.lock().expect("nothing panics under this lock");
        let earlier = lock().get(&ownership.index).cloned();
        if let Some(earlier) = earlier {
            // Only a new token fences a run that hangs, so the shard must be released.
            let hangs = self.wait_for_earlier(ownership, &earlier.scope).await.is_err();
            if earlier.token == ownership.token && (hangs || earlier.is_given_up.load(Ordering::Acquire)) {
                return false;
            }
        }

        // The check is under the lock, so that an ownership that has ended cannot replace its successor.
        let mut latest = lock();
        let is_held = ownership.is_held();
        if is_held {
            latest.insert(ownership.index, ownership.clone());
        }
        is_held
    }

    /// Waits until `earlier` is idle or the ownership has ended. Reports a run that hangs.
    async fn wait_for_earlier(&self, ownership: &Arc<Ownership>, earlier: &Scope) -> Result<(), HandlerError> {
        let idle = ownership.scope.ended.run_until_cancelled(earlier.idle());
        if tokio::time::timeout(EARLIER_RUN_TIMEOUT, idle).await.is_ok() {
            return Ok(());
        }

        let error = "an earlier run has not returned".into();
        self.report(Some(&Shard::for_handler(ownership.clone(), earlier)), &error, "earlier shard work hangs");
        Err(error)
    }

    /// Runs the work until the shard is cancelled or given up.
    async fn repeat_work(&self, ownership: &Arc<Ownership>) {
        let cancelled = &ownership.scope.cancelled;
        while let Err(error) = self.work_until_failure(ownership).await
            && let Some(pause) = cancelled.run_until_cancelled(fail(ownership, &error)).await.flatten()
        {
            let _ = tokio::time::timeout(pause, cancelled.cancelled()).await;
        }
    }

    /// Runs the work again whenever it returns, while its messages go on. After an error, no [`Shard`] is held.
    async fn work_until_failure(&self, ownership: &Arc<Ownership>) -> Result<(), HandlerError> {
        self.wait_for_earlier(ownership, &ownership.scope).await?;
        let handlers = ownership.scope.child();

        let error = loop {
            if !wait_for_start(ownership).await {
                return Ok(());
            }
            let shard = Shard::for_work(ownership.clone(), ownership.scope.child(), handlers.clone());
            *ownership.receiving() = (!self.waits_for_ready).then(|| handlers.clone());

            if let Err(error) = call(&shard, || (self.work)(shard.clone())).await {
                self.report(Some(&shard), &error, "shard work failed");
                break error;
            }
            if let Err(error) = self.wait_for_earlier(ownership, &shard.run).await {
                break error;
            }
            let _ = tokio::time::timeout(RESTART_PAUSE, ownership.scope.cancelled.cancelled()).await;
        };
        if !ownership.is_active() {
            return Ok(());
        }

        *ownership.receiving() = None;
        let _ = tokio::time::timeout(EARLIER_RUN_TIMEOUT, ownership.scope.idle()).await;
        handlers.shut_down().await;
        Err(error)
    }
}

/// Waits until the sidecar allows a start. Returns false if the shard is cancelled first.
async fn wait_for_start(ownership: &Ownership) -> bool {
    let (start, allowed) = oneshot::channel();
    // If the membership has ended, so has the shard.
    let _ = ownership.member.starts.send(start);
    ownership.scope.cancelled.run_until_cancelled(allowed).await;
    ownership.is_active()
}

/// Runs the application's code while the shard is held. A panic and a missed release become errors.
async fn call(shard: &Shard, start: impl FnOnce() -> Running) -> Result<(), HandlerError> {
    match shard.run.clone().supervise(|| shard.is_held(), start).await {
        RunOutcome::Returned(result) => result,
        RunOutcome::Panicked(panic) => Err(format!("it panicked: {}", panic_message(&*panic)).into()),
        RunOutcome::Dropped if shard.ownership.release_by.get().is_some_and(|deadline| deadline.is_past()) => {
            Err("it was cancelled, but did not finish within the group's release timeout".into())
        }
        RunOutcome::Dropped => Ok(()),
    }
}

/// Reports a failure, and returns the pause before the next run. `None`: this token never runs again.
async fn fail(ownership: &Ownership, error: &HandlerError) -> Option<Duration> {
    let ((group, partition_group), member) = (ownership.member.group.address(), ownership.member.id.0);
    let (shard, token) = (ownership.index, ownership.token.0);
    let request = v1::FailShardRequest { group, partition_group, member, shard, token, error: error.short_reason() };

    ownership.is_given_up.store(true, Ordering::Release);
    let Ok(Response::FailShard(response)) = send(ownership, Request::FailShard(request)).await else { return None };
    let pause = limit_from_ms(response.retry_ms)?;
    ownership.is_given_up.store(false, Ordering::Release);
    Some(pause)
}

/// Releases a shard whose work has returned. The end of the membership does that too.
async fn release(ownership: &Ownership) {
    let member = &ownership.member;
    let (group, partition_group) = member.group.address();
    let shards = vec![v1::ShardToken { shard: ownership.index, token: ownership.token.0 }];
    let request = v1::ReleaseShardsRequest { group, partition_group, member: member.id.0, shards };

    // After a permanent error, the release timeout frees the shard.
    let _ = member.scope.ended.run_until_cancelled(send(ownership, Request::ReleaseShards(request))).await;
}

/// Repeats a call through an outage. It is boxed, so that the task of an idle shard stays small.
async fn send(ownership: &Ownership, request: Request) -> Result<Response, Error> {
    let operations = ownership.member.group.client().operations();
    Box::pin(backoff::repeat(|| operations.write(request.clone(), None, OperationClass::Settle(0)))).await
}
