//! The Rust SDK for Coterie: membership, leader election, shards, task queues, messages, maps and locks, through the
//! local sidecar.
//!
//! ```no_run
//! # async fn example() -> Result<(), coterie_client::Error> {
//! use coterie_client::{Client, JoinOptions};
//!
//! let client = Client::from_env()?;
//! let member = client.group("workers").join(JoinOptions::default()).await?;
//! // The closure runs while this process leads, and is cancelled when leadership ends.
//! member.lead(|term| async move { println!("leads in term {term}") }).await
//! # }
//! ```
//!
//! | task | start with |
//! |---|---|
//! | connect to the sidecar | [`Client`], [`ClientOptions`] |
//! | join, read or configure a group | [`Group`], [`JoinOptions`], [`GroupInfo`] |
//! | act as leader | [`Member::lead`], [`Member::guard`], [`Leadership`], [`SessionState`] |
//! | divide work among the members | [`Group::own_shards`], [`Shard`], [`Group::owner`], [`Group::watch_shards`], [`Messages::send_to_owner`] |
//! | stop the tasks and threads that work has started | [`Run`] |
//! | follow a group's changes | [`Watch`], [`Event`], [`Listener`], [`Group::on_leader`] |
//! | keep an up-to-date member list | [`View`] |
//! | run tasks with retries, replies and dead letters | [`Queue`], [`Submitted`], [`Consumer`], [`Task`], [`WaitingTasks`], [`DeadLetters`] |
//! | run handlers for tasks, with typed values | [`Worker`], [`HandlerError`], [`TypedQueue`], [`Json`], [`Raw`] |
//! | run tasks in order for each key | [`Queue::in_sequence`], [`Task::fence`] |
//! | submit a task at each due time | [`Queue::set_schedule`], [`ScheduleOptions`] |
//! | send messages to members | [`Messages`], [`Receiver`], [`Message`] |
//! | store, compare-and-set and watch keys | [`Map`], [`Entry`], [`Pages`], [`MapWatch`], [`Fence`] |
//! | let entries expire | [`Map::with_ttl`], [`Map::ephemeral`], [`Map::touch`] |
//! | change several entries at once | [`Map::transact`], [`Condition`], [`Change`], [`MapWatch::next_batch`] |
//! | count, limit a rate, or wait for others | [`Counter`], [`RateLimiter`], [`Latch`], [`Barrier`] |
//! | take a fair lock with a fencing token | [`Lock`], [`LockGuard`], [`Token`] |
//! | share a lock | [`Semaphore`], [`ReadWriteLock`], [`Share`] |
//! | list what a cluster stores | [`Client::list_groups`], [`Client::list_maps`], [`Client::list_locks`], [`Client::list_queues`] |
//! | handle errors | [`Error`], [`Refusal`], [`Retry`], [`RetryPolicy`] |
//!
//! # Connections
//! A client's operations on maps, locks, tasks and messages share one stream to the sidecar, so thousands of concurrent
//! calls are cheap. Clone the client instead of connecting again. Watches resume automatically after a broken
//! connection.
//!
//! # Retries
//! Until its timeout, the SDK repeats a call while the sidecar is unreachable, starting, stopping or overloaded. It also
//! repeats a write whose outcome is unknown, with the same request ID, and the cluster applies it once. It never repeats
//! a message or [`Client::status`].
//!
//! # Logs
//! The SDK logs the failures of handlers and callbacks with `tracing`, at the level WARN. It logs each lost
//! leadership, shard, lock and task with its cause, under [`LOSS_LOG_TARGET`].
//!
//! # Environment
//! The SDK reads `COTERIE_TOKEN` and, in [`Client::from_env`], `COTERIE_SOCKET` and `COTERIE_ENDPOINT`. It reads no
//! other configuration. It measures leases with a clock that keeps running while the machine is suspended; see
//! [`Deadline`].
//!
//! With the feature `opentelemetry`, each call inside a span of the application gets a span from the global tracer
//! provider of `opentelemetry` 0.33, and the sidecar continues the trace.

pub use barrier::Barrier;
pub use catalog::{ListOptions, LockSummary, LookAlikeNames, MapSummary, QueueSummary};
pub use clock::Deadline;
pub use codec::{CodecError, Decode, Encode, Json, Raw};
pub use connection::{Client, ClientOptions};
pub use counter::Counter;
pub use counter::latch::Latch;
pub use counter::rate_limiter::RateLimiter;
pub use error::{Error, Refusal, Retry};
pub use fence::Fence;
pub use group::Group;
pub use lock::guard::{LockGuard, LossReason};
pub use lock::share::{ReadWriteLock, Semaphore, Share};
pub use lock::{Lock, LockInfo};
pub use loss::LOSS_LOG_TARGET;
pub use map::Map;
pub use map::add::Added;
pub use map::expiry::{Expiry, Touched};
pub use map::pages::{Page, Pages};
pub use map::transaction::{Change, ChangeResult, Condition, Transacted};
pub use map::types::{Changed, Entry, Found, MapBatch, MapEvent, MapEventKind, Part};
pub use map::watch::MapWatch;
pub use member::Member;
pub use member::leadership::Leadership;
pub use member::options::{JoinOptions, JoinPresence};
pub use message::{Message, Messages, Receiver};
pub use queue::dead::{DeadLetter, DeadLetters, QueueConfig};
pub use queue::schedule::{Missed, Schedule, ScheduleOptions};
pub use queue::typed::TypedQueue;
pub use queue::waiting::{WaitingTask, WaitingTasks};
pub use queue::{CompleteWhen, Consumer, MemberEnd, Queue, QueueInfo, SubmitOptions, Submitted, Task, To};
pub use request_id::RequestId;
pub use retry::RetryPolicy;
pub use shards::owners::{OwningMember, ShardFailure, ShardOwner, Shards, ShardsEvent, ShardsWatch};
pub use shards::shard::Shard;
pub use shards::shard_of;
pub use shards::worker::ShardWorker;
pub use status::{QuotaUsage, SlowPart, Status, StatusMember, StatusPartition, StatusPartitionGroup, WrongClock};
pub use subscription::Subscription;
pub use supervisor::{Run, RunGuard};
pub use terms::TermRecord;
pub use types::{
    Consistency, Event, EventKind, GroupConfig, GroupInfo, LeaveReason, MemberId, MemberInfo, Presence, Replication,
    Revision, SessionState, Term, Token,
};
pub use view::View;
pub use watch::{Elected, Left, Listener, Watch};
pub use worker::Worker;
pub use worker::handler::HandlerError;

mod auth;
mod backoff;
mod barrier;
mod catalog;
mod client;
mod client_id_slots;
mod clock;
mod codec;
mod connection;
mod counter;
mod entry_owner;
mod error;
mod fence;
mod follow;
mod group;
mod handle;
mod lock;
mod loss;
mod map;
mod member;
mod message;
mod operations;
mod queue;
mod reconnect;
mod request_id;
mod resend;
mod resume;
mod retry;
mod shards;
mod status;
mod subscription;
mod supervisor;
mod terms;
pub mod testing;
#[cfg_attr(not(feature = "opentelemetry"), path = "traces_off.rs")]
mod traces;
mod types;
mod version_check;
mod view;
mod watch;
mod worker;
