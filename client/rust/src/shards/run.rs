//! The task of one shard: runs its work and its message handlers, and then releases it.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use coterie_proto::v1;
use coterie_proto::v1::operation::Request;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use tokio::sync::mpsc;
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

use super::shard::Shard;
use crate::backoff;
use crate::error::panic_message;
use crate::group::Group;
use crate::message::Message;
use crate::operations::OperationClass;
use crate::types::Token;
use crate::worker::handler::HandlerError;

/// The pause before work that has ended is run again.
const RESTART_PAUSE: Duration = Duration::from_secs(1);
/// How long a run waits for the shard's earlier one. It equals the default release timeout.
const EARLIER_RUN_TIMEOUT: Duration = Duration::from_secs(5);
/// How many messages wait for a shard's task, which an earlier run that hangs can delay. Their senders retry further ones.
const INBOX_MAX: usize = 1_024;

type Running = BoxFuture<'static, Result<(), HandlerError>>;
pub(super) type Work = Arc<dyn Fn(Shard) -> Running + Send + Sync>;
pub(super) type MessageHandler = Arc<dyn Fn(Shard, Message) -> Running + Send + Sync>;
pub(super) type Report = Arc<dyn Fn(Option<&Shard>, &HandlerError) + Send + Sync>;

/// A message with the handler of its connection.
pub(super) struct Delivery {
    pub(super) message: Box<Message>,
    pub(super) handler: MessageHandler,
}

#[derive(Clone)]
struct StartedRun {
    token: Token,
    returned: CancellationToken,
}

/// Starts the tasks of a worker's shards. It outlives the memberships, as a run can.
pub(super) struct ShardRunner {
    group: Group,
    work: Work,
    report: Option<Report>,
    /// Each shard's last run that has started.
    latest: Vec<Mutex<Option<StartedRun>>>,
    runs: TaskTracker,
}

impl ShardRunner {
    pub(super) fn new(group: Group, count: u32, work: Work, report: Option<Report>) -> Self {
        let runs = TaskTracker::new();
        // A closed tracker still takes tasks, and its `wait` returns whenever it is empty.
        runs.close();
        Self { group, work, report, latest: (0..count).map(|_| Mutex::new(None)).collect(), runs }
    }

    /// Starts the task of a shard, and returns its inbox.
    pub(super) fn start(self: &Arc<Self>, shard: Shard) -> mpsc::Sender<Delivery> {
        let (sender, inbox) = mpsc::channel(INBOX_MAX);
        self.runs.spawn(self.clone().run(shard, inbox));
        sender
    }

    /// Waits until no work and no handler runs. Releases may still be in flight.
    pub(super) async fn idle(&self) {
        self.runs.wait().await;
    }

    pub(super) fn report(&self, shard: Option<&Shard>, error: &HandlerError, event: &str) {
        tracing::warn!(group = self.group.name(), shard = shard.map(Shard::index), %error, "{event}");
        if let Some(report) = &self.report {
            // The work must go on even if the callback panics.
            let _ = catch_unwind(AssertUnwindSafe(|| report(shard, error)));
        }
    }

    async fn run(self: Arc<Self>, shard: Shard, mut inbox: mpsc::Receiver<Delivery>) {
        let turn = self.take_turn(&shard).await;

        let tasks = TaskTracker::new();
        if turn.is_some() {
            tasks.spawn(self.clone().repeat_work(shard.clone()));
            loop {
                tokio::select! {
                    biased;
                    () = shard.cancelled() => break,
                    Some(delivery) = inbox.recv() => { tasks.spawn(self.clone().handle(shard.clone(), delivery)); }
                }
            }
        }

        inbox.close();
        while let Some(delivery) = inbox.recv().await {
            delivery.message.pass_on();
        }
        tasks.close();
        tasks.wait().await;

        // A shard whose promise has run out is kept, so that an outage moves nothing.
        if shard.is_held() {
            shard.end();
            tokio::spawn(release(shard));
        }
    }

    /// Waits for the shard's earlier run. If this one may start, returns the guard for which the next one waits.
    async fn take_turn(&self, shard: &Shard) -> Option<DropGuard> {
        let lock = || self.latest[shard.index() as usize].lock().expect("nothing panics under this lock");
        let earlier = lock().clone();
        if let Some(earlier) = earlier {
            let waiting = tokio::time::timeout(EARLIER_RUN_TIMEOUT, earlier.returned.cancelled());
            if shard.while_held(waiting).await?.is_err() {
                self.report(Some(shard), &"an earlier run blocks its thread".into(), "earlier shard work hangs");
                // Only a new token fences it, so the shard must be released.
                if earlier.token == shard.token() {
                    return None;
                }
            }
        }

        // The check is under the lock, so that a run that has ended cannot replace its successor.
        let mut latest = lock();
        shard.is_held().then(|| {
            let returned = CancellationToken::new();
            *latest = Some(StartedRun { token: shard.token(), returned: returned.clone() });
            returned.drop_guard()
        })
    }

    async fn repeat_work(self: Arc<Self>, shard: Shard) {
        while shard.is_active() {
            if let Err(error) = call(&shard, || (self.work)(shard.clone())).await {
                self.report(Some(&shard), &error, "shard work failed");
            }
            let _ = tokio::time::timeout(RESTART_PAUSE, shard.cancelled()).await;
        }
    }

    async fn handle(self: Arc<Self>, shard: Shard, Delivery { message, handler }: Delivery) {
        if !shard.is_active() {
            return message.pass_on();
        }
        if let Err(error) = call(&shard, || handler(shard.clone(), *message)).await {
            self.report(Some(&shard), &error, "shard message handler failed");
        }
    }
}

/// Runs the application's code while the shard is held. A panic and a missed release become errors.
async fn call(shard: &Shard, start: impl FnOnce() -> Running) -> Result<(), HandlerError> {
    let running = shard.while_held(async { start().await });
    match AssertUnwindSafe(running).catch_unwind().await {
        Ok(Some(result)) => result,
        Ok(None) if shard.release_by().is_some_and(|deadline| deadline.is_past()) => {
            Err("it was cancelled, but did not finish within the group's release timeout".into())
        }
        Ok(None) => Ok(()),
        Err(panic) => Err(format!("it panicked: {}", panic_message(&*panic)).into()),
    }
}

/// Releases a shard whose work has returned. The end of the membership does that too.
async fn release(shard: Shard) {
    let member = shard.member();
    let (group, partition_group) = member.group.address();
    let shards = vec![v1::ShardToken { shard: shard.index(), token: shard.token().0 }];
    let request = v1::ReleaseShardsRequest { group, partition_group, member: member.id.0, shards };

    let operations = member.group.client().operations();
    let send = || operations.write(Request::ReleaseShards(request.clone()), None, OperationClass::Settle(0));
    // After a permanent error, the release timeout frees the shard.
    let _ = member.ended.run_until_cancelled(backoff::repeat(send)).await;
}
