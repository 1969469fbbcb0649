//! What applications do with the shards of their members: take them, ask for them, and release them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use coterie_core::command::{Command, GroupOp, ShardOp};
use coterie_core::{ErrorCode, GroupName, MemberId, Rejection, RequestId, Revision, Token};
use futures_util::stream::{self, BoxStream, StreamExt as _};

use super::membership::{MemberShards, Membership};
use super::shard_ledger::{OwnedShards, ShardValidity};
use super::{MembershipGuard, Presences, is_already_gone};
use crate::base::deadline::Deadline;
use crate::base::session_state::SessionState;
use crate::routing::location::GroupAddress;

/// The terms on which a member takes shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShardClaim {
    /// The group's number of shards.
    pub count: u32,
    /// How many the member owns at most.
    pub max: Option<u32>,
    /// A new rebalance delay for the group.
    pub rebalance_delay_ms: Option<u64>,
}

/// The shards of all members on this sidecar.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShardCounts {
    /// How many they own.
    pub owned: usize,
    /// How many they have not released in time, since the process started.
    pub timed_out_releases: u64,
}

impl Presences {
    /// Lets a local member own shards, or changes its maximum.
    ///
    /// # Errors
    /// `member_unknown`; `shutting_down` while draining; any rejection from the partition.
    pub async fn take_shards(
        &self,
        address @ (partition, group): &GroupAddress,
        member: MemberId,
        ShardClaim { count, max, rebalance_delay_ms }: ShardClaim,
        request: RequestId,
        deadline: Deadline,
    ) -> Result<Revision, Rejection> {
        let membership = self.find(address, member).ok_or_else(|| not_local(member, group))?;
        if self.table().is_closed && max != Some(0) {
            return Err(Rejection::new(ErrorCode::ShuttingDown, "the sidecar is shutting down and takes no shards"));
        }

        // The write may be applied even if this call fails or is cancelled.
        self.start_shard_keeper(&membership);
        let op = GroupOp::Shards(ShardOp::Take { member, count, max, rebalance_delay_ms });
        let command = Command::Group { name: group.clone(), op };
        let (revision, _) = self.0.router.write(request, partition, command, deadline).await?;

        let keeper = self.shard_keeper(&membership).expect("it was started above");
        keeper.try_refresh(deadline).await;
        keeper.shards.count.get_or_init(|| count);
        if membership.confirmations.is_some() {
            keeper.confirm();
        }
        membership.notify_shards();
        Ok(revision)
    }

    fn start_shard_keeper(&self, membership: &Arc<Membership>) {
        if membership.shards.set(Box::new(MemberShards::new(&self.0.env, membership.id))).is_ok() {
            let (this, membership) = (self.clone(), Arc::clone(membership));
            self.spawn("presence-shards", async move {
                this.shard_keeper(&membership).expect("its shards were set above").run().await;
            });
        }
    }

    /// Returns, as a promise, the changes of a local member's shards after a cursor, or all its shards.
    ///
    /// # Errors
    /// `member_unknown`.
    pub fn own_shards(
        &self,
        address: &GroupAddress,
        member: MemberId,
        after: u64,
        started: Option<u32>,
    ) -> Result<OwnedShards, Rejection> {
        let membership = self.find(address, member).ok_or_else(|| not_local(member, &address.1))?;
        let mut owned = membership.promise_shards(after);
        if let Some(keeper) = self.shard_keeper(&membership).filter(|keeper| keeper.shards.count.get().is_some()) {
            keeper.confirm();
            let is_reading = Arc::strong_count(&self.0.fenced_reads) > 1;
            owned.starts = started.map(|started| {
                keeper.pace(|pacer, caution, now_ms| pacer.allow(caution, started, is_reading, owned.valid_ms, now_ms))
            });
        }
        Ok(owned)
    }

    /// Slows the starts of shards until the result is dropped.
    pub fn begin_fenced_read(&self) -> Arc<()> {
        Arc::clone(&self.0.fenced_reads)
    }

    /// Records that a local member's work on a shard has failed. Returns when it should start again, unless the ownership is over.
    ///
    /// # Errors
    /// `member_unknown`.
    pub fn fail_shard(
        &self,
        address @ (_, group): &GroupAddress,
        member: MemberId,
        grant @ (shard, token): (u32, Token),
        error: &str,
    ) -> Result<Option<u64>, Rejection> {
        let membership = self.find(address, member).ok_or_else(|| not_local(member, group))?;
        let Some(shards) = membership.shards.get() else { return Ok(None) };

        let (mut was_working, mut retry_ms) = (false, None);
        shards.ledger.send_modify(|ledger| {
            was_working = ledger.working_token(shard) == Some(token);
            retry_ms = ledger.fail(grant, error, self.0.env.clock.monotonic_ms());
        });

        if was_working && retry_ms.is_none() {
            tracing::warn!(%group, member = member.0, shard, error, "shard work keeps failing, giving the shard up");
        }
        Ok(retry_ms)
    }

    /// Like [`MembershipGuard::shard_updates`], for any local member.
    ///
    /// # Errors
    /// `member_unknown`.
    pub fn watch_own_shards(
        &self,
        address: &GroupAddress,
        member: MemberId,
    ) -> Result<BoxStream<'static, OwnedShards>, Rejection> {
        self.find(address, member).map(shard_updates).ok_or_else(|| not_local(member, &address.1))
    }

    /// Returns the token of a shard that could be promised to a local member, unless it was asked to release it.
    pub fn shard_token(&self, address: &GroupAddress, member: MemberId, shard: u32) -> Option<(Token, SessionState)> {
        let membership = self.find(address, member)?;
        let ShardValidity { session, until_ms } = membership.shard_validity();
        let token = membership.shards.get()?.ledger.borrow().working_token(shard)?;
        (self.0.env.clock.monotonic_ms() < until_ms).then_some((token, session))
    }

    /// Releases the shards that a member owns under these tokens. The sidecar commits that whether or not the call waits.
    ///
    /// # Errors
    /// `member_unknown` if the owner is on another sidecar and so may still act. After `unknown` or a rejection from the
    /// partition the local release holds, and is completed in the background.
    pub async fn release_shards(
        &self,
        address: &GroupAddress,
        member: MemberId,
        shards: &[(u32, Token)],
        waits_for_commit: bool,
        deadline: Deadline,
    ) -> Result<(), Rejection> {
        let Some(membership) = self.find(address, member) else {
            return self.check_not_owned(address, member, shards, deadline).await;
        };
        let Some(keeper) = self.shard_keeper(&membership) else { return Ok(()) };

        let ledger = &keeper.shards.ledger;
        let release =
            || ledger.send_modify(|ledger| shards.iter().for_each(|(shard, token)| ledger.release(*shard, *token)));
        // The application may have a token from a read that was ahead of the watch.
        let has_unseen = shards.iter().any(|(shard, token)| ledger.borrow().is_unseen(*shard, *token));
        release();
        if has_unseen {
            keeper.refresh(deadline).await?;
            release();
        }
        if !waits_for_commit {
            return Ok(());
        }

        tokio::select! {
            biased;
            committed = keeper.shards.wait_committed() => committed,
            () = membership.wait_end() => Ok(()),
            () = tokio::time::sleep(deadline.remaining(&self.0.env)) => {
                let message = "the release is not committed yet; the sidecar completes it when the partition responds";
                Err(Rejection::new(ErrorCode::Unknown, message))
            }
        }
    }

    /// Tells a late release, which is no error, from one that went to the wrong sidecar.
    async fn check_not_owned(
        &self,
        (partition, group): &GroupAddress,
        member: MemberId,
        shards: &[(u32, Token)],
        deadline: Deadline,
    ) -> Result<(), Rejection> {
        let owned: BTreeSet<_> = match self.read_shards(partition, group, member, deadline).await {
            Ok(view) => view.shards.iter().map(|view| (view.shard, view.token)).collect(),
            Err(rejection) if is_already_gone(rejection.code) => return Ok(()),
            Err(rejection) => return Err(rejection),
        };
        if shards.iter().any(|shard| owned.contains(shard)) { Err(not_local(member, group)) } else { Ok(()) }
    }

    /// Counts the shards of all local members.
    pub fn shard_counts(&self) -> ShardCounts {
        let memberships = self.all_memberships();
        let shards = memberships.iter().filter_map(|membership| membership.shards.get());
        ShardCounts {
            owned: shards.map(|shards| shards.ledger.borrow().owned_count()).sum(),
            timed_out_releases: self.0.timed_out_releases.load(Ordering::Relaxed),
        }
    }
}

impl MembershipGuard {
    /// Returns the member's shards once it takes any, and then each change and extension, as promises. The last item
    /// lists none.
    pub fn shard_updates(&self) -> BoxStream<'static, OwnedShards> {
        shard_updates(Arc::clone(&self.membership))
    }
}

/// What a stream of updates has last sent.
#[derive(Clone, Copy)]
struct ShardReport {
    cursor: u64,
    validity: ShardValidity,
}

fn shard_updates(membership: Arc<Membership>) -> BoxStream<'static, OwnedShards> {
    let updates = stream::unfold(Some((membership, None::<ShardReport>)), |following| async move {
        let (membership, last) = following?;
        // Boxed, because most join streams never get this far.
        let news = async { Box::pin(wait_for_news(&membership, membership.shards.wait().await, last)).await };
        let validity = tokio::select! {
            biased;
            () = membership.wait_end() => return last.map(|_| (membership.promise_shards(0), None)),
            validity = news => validity,
        };

        let owned = membership.promise_shards(last.map_or(0, |last| last.cursor));
        let report = ShardReport { cursor: owned.cursor, validity };
        Some((owned, Some((membership, Some(report)))))
    });
    updates.fuse().boxed()
}

/// Waits until there is more to report than `last`. An extension is no news to a member without shards.
async fn wait_for_news(membership: &Membership, shards: &MemberShards, last: Option<ShardReport>) -> ShardValidity {
    let (mut changes, mut session) = (shards.ledger.subscribe(), membership.session_status());
    loop {
        let validity = membership.shard_validity();
        let is_news = |last: ShardReport| {
            let ledger = shards.ledger.borrow();
            ledger.cursor() != last.cursor || ledger.owned_count() > 0 && validity != last.validity
        };
        if shards.count.get().is_some() && last.is_none_or(is_news) {
            return validity;
        }

        tokio::select! {
            biased;
            _ = changes.changed() => {}
            Ok(()) = session.changed() => {}
        }
    }
}

fn not_local(member: MemberId, group: &GroupName) -> Rejection {
    let message = format!(
        "member: this sidecar does not hold member {member} of group `{group}`: use the sidecar where it joined; if that \
         is this one, the member has left: join again"
    );
    Rejection::new(ErrorCode::MemberUnknown, message)
}
