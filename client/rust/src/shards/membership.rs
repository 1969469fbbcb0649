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
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::owned::ShardTable;
use super::run::{Delivery, MessageHandler, ShardRunner};
use super::shard::ShardMember;
use crate::backoff;
use crate::clock::{Deadline, milliseconds};
use crate::error::{CallKind, Error};
use crate::group::Group;
use crate::member::monitor::{SELF_TIMEOUT, confirm_interval};
use crate::member::options::JoinOptions;
use crate::member::presence::{self, PresenceEvent, PresenceSource, RETRY_DELAY};
use crate::message::Receiver;
use crate::types::{MemberId, SessionState};

/// How long a stop waits for the cluster to confirm the maximum of 0. Before that, a released shard could come back.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a stop waits for the cluster to confirm the leave. The end of the join stream completes it.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(2);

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
    messages: SelectAll<BoxStream<'static, Delivery>>,
    table: ShardTable,
    next_query: Instant,
    /// Messages that have overtaken the news of their shard, each with the time of its arrival.
    early: Vec<(Deadline, Delivery)>,
}

impl ShardMembership {
    /// Joins and takes shards. Cancelling `ended` ends all shards at once.
    pub(super) async fn open(
        group: &Group,
        options: &ShardOptions,
        runner: Arc<ShardRunner>,
        ended: CancellationToken,
    ) -> Result<Self, Error> {
        let (joined, presence) = presence::join_stream(group, options.join.clone().declines_to_lead()).await?;
        let id = MemberId(joined.member.ok_or(Error::Protocol { missing: "member" })?.id);
        let valid_until = Mutex::new(Deadline::now());
        let member = Arc::new(ShardMember { group: group.clone(), id, count: options.count, valid_until, ended });

        let mut messages = SelectAll::new();
        for (connection, handler) in &options.handlers {
            let receiver = group.messages(connection).register(id).await?;
            messages.push(deliveries(receiver, handler.clone()));
        }
        take_shards(&member, options.max_shards, options.rebalance_delay).await?;

        let table = ShardTable::new(member.clone(), runner.clone());
        Ok(Self { member, runner, presence, messages, table, next_query: Instant::now(), early: Vec::new() })
    }

    /// Runs until the membership is lost, or has stopped gracefully after `stop`.
    pub(super) async fn run(mut self, stop: &CancellationToken) {
        let member = self.member.clone();
        let drained = async {
            stop.cancelled().await;
            // The task outlasts the timeout: only the requests to release put a limit on work that does not return.
            let _ = tokio::time::timeout(DRAIN_TIMEOUT, tokio::spawn(drain(member.clone()))).await;
        };
        let has_stopped = self.follow(drained).await;

        member.ended.cancel();
        for (_, delivery) in self.early.drain(..) {
            delivery.message.pass_on();
        }
        if has_stopped {
            let _ = tokio::time::timeout(LEAVE_TIMEOUT, member.group.remove(member.id)).await;
        }
    }

    /// Keeps the table current. Returns true once all work has returned after `drained`, and false after a loss.
    async fn follow(&mut self, drained: impl Future<Output = ()>) -> bool {
        let mut drained = std::pin::pin!(drained);
        let mut query = None;
        loop {
            if query.is_none() && self.next_query <= Instant::now() {
                query = Some(Box::pin(query_shards(self.member.clone(), self.table.cursor())));
                // The response brings this forward, and so does a push that arrives before it.
                self.next_query = Instant::now() + SELF_TIMEOUT;
            }
            let expiry = self.table.next_expiry().map(Deadline::remaining);

            tokio::select! {
                (asked, response) = async { query.as_mut().expect("guarded by the condition").await }, if query.is_some() => {
                    query = None;
                    if is_lost(&response) {
                        return false;
                    }
                    self.on_response(asked, response.ok());
                }
                () = tokio::time::sleep_until(self.next_query), if query.is_none() => {}
                () = tokio::time::sleep(expiry.unwrap_or_default()), if expiry.is_some() => self.table.expire(),
                event = self.presence.next(&self.member.group, self.member.id) => match event {
                    PresenceEvent::Ended | PresenceEvent::Session(SessionState::Lost) => return false,
                    PresenceEvent::Changed | PresenceEvent::Session(_) => self.next_query = Instant::now(),
                    PresenceEvent::SelfState(_) | PresenceEvent::Irrelevant => {}
                },
                Some(delivery) = self.messages.next() => self.on_message(delivery),
                () = &mut drained, if !self.table.is_stopping() => self.table.stop(),
                () = self.runner.idle(), if self.table.is_stopping() => return true,
            }
        }
    }

    fn on_response(&mut self, asked: Deadline, response: Option<v1::OwnedShards>) {
        let mut interval = RETRY_DELAY;
        if let Some(response) = response {
            self.table.apply(asked, &response);
            interval = match (response.valid_ms, self.table.cursor()) {
                // A push announces the next promise.
                (0, _) => SELF_TIMEOUT,
                (_, None) => RETRY_DELAY,
                (valid_ms, Some(_)) => confirm_interval(Duration::from_millis(valid_ms)),
            };
        }
        self.next_query = self.next_query.min(Instant::now() + interval);

        for (arrived, delivery) in std::mem::take(&mut self.early) {
            match self.table.deliver(delivery) {
                Some(delivery) if arrived <= asked => delivery.message.pass_on(),
                Some(delivery) => self.early.push((arrived, delivery)),
                None => {}
            }
        }
    }

    fn on_message(&mut self, delivery: Delivery) {
        if delivery.message.key().is_none() {
            let error = "a message has no key, and so no shard; send it to a key's owner".into();
            self.runner.report(None, &error, "message dropped");
        } else if let Some(delivery) = self.table.deliver(delivery) {
            self.early.push((Deadline::now(), delivery));
            self.next_query = Instant::now();
        }
    }
}

/// Returns whether an error says that the membership has ended.
pub(super) fn is_member_gone(error: &Error) -> bool {
    matches!(error.code(), "member_unknown" | "group_unknown")
}

fn is_lost(response: &Result<v1::OwnedShards, Error>) -> bool {
    response.as_ref().map_or_else(is_member_gone, |owned| owned.session() == v1::SessionState::Lost)
}

fn deliveries(receiver: Receiver, handler: MessageHandler) -> BoxStream<'static, Delivery> {
    let messages = stream::unfold(receiver, |mut receiver| async move {
        let message = receiver.next().await?.inspect_err(|error| tracing::warn!(%error, "shard receiver failed"));
        Some((Box::new(message.ok()?), receiver))
    });
    messages.map(move |message| Delivery { message, handler: handler.clone() }).boxed()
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
    let _ = member.ended.run_until_cancelled(backoff::repeat(|| take_shards(&member, Some(0), None))).await;
}

/// Calls `SelfShards`, and also returns the time before the call. It bypasses the stream that the work's calls can fill.
async fn query_shards(member: Arc<ShardMember>, after: Option<u64>) -> (Deadline, Result<v1::OwnedShards, Error>) {
    let (group, partition_group) = member.group.address();
    let message =
        v1::SelfShardsRequest { group, partition_group, member: member.id.0, after: after.unwrap_or(0), started: None };
    let client = member.group.client();
    let mut api = client.groups_api();

    let asked = Deadline::now();
    let call = tokio::time::timeout(SELF_TIMEOUT, client.read_once(|request| api.self_shards(request), message));
    (asked, call.await.unwrap_or_else(|_| Err(Error::timeout(CallKind::Read))))
}
