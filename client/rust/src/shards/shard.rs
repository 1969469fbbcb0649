//! One ownership of a shard.
//!
//! ```text
//!  held ── release request, or stop ──▶ cancelled, still held ── the work returns, or the time is up ──▶ ended
//!    └──────────────── lost, or the sidecar's promise runs out ────────────────────────────────────────────┘
//! ```

use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::task::Poll;

use tokio_util::sync::CancellationToken;

use super::shard_of;
use crate::clock::Deadline;
use crate::fence::Fence;
use crate::group::Group;
use crate::types::{MemberId, Token};

/// A member that takes shards. All its shards refer to it, so one store extends them all.
#[derive(Debug)]
pub(super) struct ShardMember {
    pub(super) group: Group,
    pub(super) id: MemberId,
    pub(super) count: u32,
    pub(super) valid_until: Mutex<Deadline>,
    /// Cancelled when the membership ends, which ends all its shards.
    pub(super) ended: CancellationToken,
}

impl ShardMember {
    pub(super) fn valid_until(&self) -> MutexGuard<'_, Deadline> {
        self.valid_until.lock().expect("nothing panics under this lock")
    }
}

/// A shard that this process owns, as the work of [`Group::own_shards`] receives it. It is cheap to clone.
#[derive(Clone, Debug)]
pub struct Shard(Arc<Ownership>);

#[derive(Debug)]
struct Ownership {
    member: Arc<ShardMember>,
    index: u32,
    token: Token,
    release_by: OnceLock<Deadline>,
    /// A child of `ended`.
    cancelled: CancellationToken,
    ended: CancellationToken,
}

impl Shard {
    pub(super) fn new(member: Arc<ShardMember>, index: u32, token: Token) -> Self {
        let ended = member.ended.child_token();
        let cancelled = ended.child_token();
        Self(Arc::new(Ownership { member, index, token, release_by: OnceLock::new(), cancelled, ended }))
    }

    /// Returns the shard's index, from 0.
    pub fn index(&self) -> u32 {
        self.0.index
    }

    /// Returns the group's number of shards.
    pub fn count(&self) -> u32 {
        self.0.member.count
    }

    /// Returns the fencing token, which is greater than those of the shard's earlier owners.
    pub fn token(&self) -> Token {
        self.0.token
    }

    /// Returns the fence of this owner, for [`crate::Map::fenced`]. A map learns a token only from a write, so make a
    /// fenced write before you read what the former owner has left.
    pub fn fence(&self) -> Fence {
        Fence::shard(&self.0.member.group, self.index(), self.token())
    }

    /// Returns whether a key belongs to this shard. See [`shard_of`].
    pub fn contains(&self, key: &str) -> bool {
        shard_of(key, self.count()) == self.index()
    }

    /// Returns whether this process may act on the shard at this moment. That includes the time for a release.
    ///
    /// If your process is paused *after* the check, only the token protects the resource.
    pub fn is_held(&self) -> bool {
        let is_promised = !self.0.member.valid_until().is_past();
        is_promised && !self.0.ended.is_cancelled() && !self.release_by().is_some_and(Deadline::is_past)
    }

    /// Waits until the work should return: the shard is asked for or lost, or its worker stops. Cancel safe.
    pub async fn cancelled(&self) {
        self.0.cancelled.cancelled().await;
    }

    /// Returns whether [`Shard::cancelled`] has completed.
    pub fn is_cancelled(&self) -> bool {
        self.0.cancelled.is_cancelled()
    }

    pub(super) fn member(&self) -> &ShardMember {
        &self.0.member
    }

    /// Returns whether work or a handler may begin.
    pub(super) fn is_active(&self) -> bool {
        self.is_held() && !self.is_cancelled()
    }

    pub(super) fn release_by(&self) -> Option<Deadline> {
        self.0.release_by.get().copied()
    }

    /// Cancels the work, and returns when the shard ends. The first request's deadline counts.
    pub(super) fn request_release(&self, deadline: Deadline) -> Deadline {
        let deadline = *self.0.release_by.get_or_init(|| deadline);
        self.cancel();
        deadline
    }

    pub(super) fn cancel(&self) {
        self.0.cancelled.cancel();
    }

    pub(super) fn end(&self) {
        self.0.ended.cancel();
    }

    /// Runs a future until the shard ends. Each poll reads the clock, because after a pause of this process the future
    /// may be woken before the timer that ends the shard.
    pub(super) async fn while_held<F: Future>(&self, future: F) -> Option<F::Output> {
        let mut future = std::pin::pin!(future);
        let checked = std::future::poll_fn(|context| match self.is_held() {
            true => future.as_mut().poll(context).map(Some),
            false => Poll::Ready(None),
        });
        self.0.ended.run_until_cancelled(checked).await.flatten()
    }
}
