//! One membership of a shard worker.
//!
//! ```text
//!  join ─▶ open the receivers ─▶ TakeShards ─▶ follow ── stop ──▶ TakeShards(max 0) ─▶ the work returns ─▶ leave
//! ```
//! As for a leader, a push only triggers a `SelfShards` call, and the promise counts from before that call.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use coterie_proto::v1;
use futures_util::stream::{self, BoxStream, SelectAll, StreamExt as _};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::owned::ShardTable;
use super::run::{MessageHandler, ShardRunner};
use super::shard::ShardMember;
use crate::backoff;
use crate::clock::{Deadline, milliseconds};
use crate::error::{CallKind, Error};
use crate::loss::{self, LastConfirmation};
use crate::member::monitor::{SELF_TIMEOUT, confirm_interval};
use crate::member::options::JoinOptions;
use crate::member::presence::{self, OnDrain, PresenceEvent, PresenceSource, RETRY_DELAY};
use crate::message::{Message, Receiver};
use crate::supervisor::Scope;
use crate::types::{MemberId, SessionState};

/// How long a stop waits for the cluster to confirm the maximum of 0. Before that, a released shard could come back.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a stop waits for the cluster to confirm the leave. The end of the join stream completes it.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause before the next call, once all starts are used.
const START_PAUSE: Duration = Duration::from_millis(50);

/// The settings of a shard worker's memberships.
#[derive(Default)]
pub(super) struct ShardOptions {
    pub(super) count: u32,
    pub(super) max_shards: Option<u32>,
    pub(super) rebalance_delay: Option<Duration>,
    pub(super) join: JoinOptions,
    pub(super) handlers: BTreeMap<String, MessageHandler>,
}

pub(super) struct ShardMembership {
    member: Arc<ShardMember>,
    runner: Arc<ShardRunner>,
    presence: PresenceSource,
    messages: SelectAll<BoxStream<'static, (Message, MessageHandler)>>,
    table: ShardTable,
    next_query: Instant,
    confirmation: LastConfirmation,
    waiting: mpsc::UnboundedReceiver<oneshot::Sender<()>>,
    /// How many runs may start before the next response.
    starts_left: u32,
    /// How many runs have started since the last call.
    started: u32,
}

impl ShardMembership {
    /// Joins and takes shards, whose work runs in `scope`.
    pub(super) async fn open(options: &ShardOptions, runner: Arc<ShardRunner>, scope: Scope) -> Result<Self, Error> {
        let group = &runner.group;
        let (joined, presence) =
            presence::join_stream(group, options.join.clone().declines_to_lead(), OnDrain::Leave).await?;
        let id = MemberId(joined.member.ok_or(Error::Protocol { missing: "member" })?.id);
        let valid_until = Mutex::new(Deadline::now());
        let (starts, waiting) = mpsc::unbounded_channel();
        let member =
            Arc::new(ShardMember { group: group.clone(), id, count: options.count, valid_until, scope, starts });

        let mut messages = SelectAll::new();
        for (connection, handler) in &options.handlers {
            let receiver = group.messages(connection).register(id).await?;
            messages.push(deliveries(receiver, handler.clone()));
        }
        take_shards(&member, options.max_shards, options.rebalance_delay).await?;

        let table = ShardTable::new(member.clone(), runner.clone());
        Ok(Self {
            member,
            runner,
            presence,
            messages,
            table,
            next_query: Instant::now(),
            confirmation: LastConfirmation::new(Duration::ZERO),
            waiting,
            starts_left: 0,
            started: 0,
        })
    }

    /// Runs until the membership is lost, or `all_work` has returned after `stop`.
    pub(super) async fn run(mut self, stop: &CancellationToken, all_work: &Scope) {
        let member = self.member.clone();
        let stopped = async {
            stop.cancelled().await;
            // The task outlasts the timeout: only the requests to release put a limit on work that does not return.
            let _ = tokio::time::timeout(DRAIN_TIMEOUT, tokio::spawn(drain(member.clone()))).await;
            // Shards that are granted afterwards are released without a run.
            member.scope.cancelled.cancel();
            all_work.idle().await;
        };
        let has_stopped = tokio::select! {
            () = stopped => true,
            () = self.follow() => false,
        };

        if !has_stopped {
            self.table.clear(&self.confirmation.explain(loss::MEMBERSHIP_ENDED));
        }
        member.scope.end();
        if has_stopped {
            let _ = tokio::time::timeout(LEAVE_TIMEOUT, member.group.remove(member.id)).await;
        }
    }

    /// Keeps the table current, until the membership is lost.
    async fn follow(&mut self) {
        let mut query = None;
        loop {
            if query.is_none() && self.next_query <= Instant::now() {
                let started = std::mem::take(&mut self.started);
                query = Some(Box::pin(query_shards(self.member.clone(), self.table.cursor(), started)));
                // The response brings this forward, and so does a push that arrives before it.
                self.next_query = Instant::now() + SELF_TIMEOUT;
            }
            let expiry = self.table.next_expiry().map(Deadline::remaining);

            tokio::select! {
                (asked, response) = async { query.as_mut().expect("guarded by the condition").await }, if query.is_some() => {
                    query = None;
                    if is_lost(&response) {
                        return;
                    }
                    self.on_response(asked, response.ok());
                }
                () = tokio::time::sleep_until(self.next_query), if query.is_none() => {}
                () = tokio::time::sleep(expiry.unwrap_or_default()), if expiry.is_some() => self.table.expire(&self.confirmation),
                event = self.presence.next(&self.member.group, self.member.id) => match event {
                    PresenceEvent::Ended | PresenceEvent::Session(SessionState::Lost) => return,
                    PresenceEvent::Changed | PresenceEvent::Session(_) => self.next_query = Instant::now(),
                    PresenceEvent::SelfState(_) | PresenceEvent::Irrelevant => {}
                },
                Some((message, handler)) = self.messages.next() => self.on_message(message, handler),
                Some(start) = self.waiting.recv(), if self.starts_left > 0 => self.allow(start),
            }
        }
    }

    fn on_response(&mut self, asked: Deadline, response: Option<v1::OwnedShards>) {
        let mut interval = RETRY_DELAY;
        self.table.expire(&self.confirmation);
        if let Some(response) = &response {
            self.table.apply(asked, response, &self.confirmation);
            self.starts_left = response.starts.unwrap_or_default().saturating_sub(self.started);
            interval = match (response.valid_ms, self.table.cursor()) {
                // A push announces the next promise.
                (0, _) => SELF_TIMEOUT,
                _ if self.starts_left == 0 => START_PAUSE,
                (_, None) => RETRY_DELAY,
                (valid_ms, Some(_)) => confirm_interval(Duration::from_millis(valid_ms)),
            };
        }

        self.next_query = self.next_query.min(Instant::now() + interval);
        self.confirmation.record(response.is_some(), interval);
    }

    fn allow(&mut self, start: oneshot::Sender<()>) {
        if start.send(()).is_ok() {
            self.starts_left -= 1;
            self.started += 1;
        }
        if self.starts_left == 0 {
            self.next_query = self.next_query.min(Instant::now() + START_PAUSE);
        }
    }

    fn on_message(&mut self, message: Message, handler: MessageHandler) {
        let (index, token) = message.shard();
        if message.key().is_none() {
            let error = "a message has no key, and so no shard; send it to a key's owner".into();
            self.runner.report(None, &error, "message dropped");
        } else if let Some(ownership) = self.table.get(index, token) {
            self.runner.clone().handle(ownership, message, handler);
        } else {
            // It may have overtaken the news of its shard, and then comes again.
            message.pass_on();
            self.next_query = Instant::now();
        }
    }
}

fn is_lost(response: &Result<v1::OwnedShards, Error>) -> bool {
    response.as_ref().map_or_else(Error::is_member_gone, |owned| owned.session() == v1::SessionState::Lost)
}

fn deliveries(receiver: Receiver, handler: MessageHandler) -> BoxStream<'static, (Message, MessageHandler)> {
    let messages = stream::unfold(receiver, |mut receiver| async move {
        let message = receiver
            .next()
            .await?
            .inspect_err(|error| tracing::warn!(error = error.to_string(), "shard receiver failed"));
        Some((message.ok()?, receiver))
    });
    messages.map(move |message| (message, handler.clone())).boxed()
}

async fn take_shards(member: &ShardMember, max_shards: Option<u32>, delay: Option<Duration>) -> Result<(), Error> {
    let (group, partition_group) = member.group.address();
    let message = v1::TakeShardsRequest {
        group,
        partition_group,
        member: member.id.0,
        shards: member.count,
        max_shards,
        rebalance_delay_ms: delay.map(milliseconds),
    };
    member.group.write(|mut api, request| async move { api.take_shards(request).await }, message).await.map(drop)
}

/// Tells the cluster that the member takes no shards, unless the membership ends first.
async fn drain(member: Arc<ShardMember>) {
    let _ = member.scope.ended.run_until_cancelled(backoff::repeat(|| take_shards(&member, Some(0), None))).await;
}

/// Calls `SelfShards`, and also returns the time before the call. It bypasses the stream that the work's calls can fill.
async fn query_shards(
    member: Arc<ShardMember>,
    after: Option<u64>,
    started: u32,
) -> (Deadline, Result<v1::OwnedShards, Error>) {
    let (group, partition_group) = member.group.address();
    let (after, started) = (after.unwrap_or(0), Some(started));
    let message = v1::SelfShardsRequest { group, partition_group, member: member.id.0, after, started };
    let client = member.group.client();
    let mut api = client.groups_api();

    let asked = Deadline::now();
    let call = tokio::time::timeout(SELF_TIMEOUT, client.read_once(|request| api.self_shards(request), message));
    (asked, call.await.unwrap_or_else(|_| Err(Error::timeout(CallKind::Read))))
}
