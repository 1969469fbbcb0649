//! The fallback for sidecars and clusters of earlier releases. They have no starts, heartbeats, retry policies or waits,
//! so this module applies those rules in the client.

use std::time::Duration;

use coterie_proto::v1::operation::Request;

use crate::clock::DURATION_MAX;
use crate::error::{CallKind, Error};
use crate::follow::GroupStates;
use crate::group::Group;
use crate::map::Map;
use crate::map::types::MapEventKind;
use crate::queue::Task;
use crate::retry::RetryPolicy;
use crate::types::MemberId;
use crate::watch::GroupPart;

/// The time until the first extension, and the shortest between two. Such a task does not say how long it may be held,
/// so this is a quarter of the shortest hold time.
const EXTEND_INTERVAL_MIN: Duration = Duration::from_millis(250);
/// A recovery or a restore raises attempt numbers by a multiple of this.
const ATTEMPTS_JUMP: u32 = 1 << 20;
/// On how many shards work starts after each response of a sidecar that does not pace the starts.
pub(crate) const SHARD_STARTS: u32 = 16;

/// Returns whether the error of a call asks for the fallback.
pub(crate) fn is_needed_after(error: &Error) -> bool {
    error.code() == "not_in_this_version"
}

/// Extends a task's hold until this consumer has lost it.
pub(crate) async fn extend_until_lost(task: &Task) {
    let mut interval = EXTEND_INTERVAL_MIN;
    loop {
        tokio::time::sleep(interval).await;
        interval = match task.extend(None).await {
            Ok(until) => (until.remaining() / 3).max(EXTEND_INTERVAL_MIN),
            Err(error) if error.is_task_lost() => return,
            Err(_) => EXTEND_INTERVAL_MIN,
        };
    }
}

/// Requeues a task with the policy's pause, or fails it after the policy's last attempt.
pub(crate) async fn retry_or_fail(task: Task, policy: RetryPolicy, reason: String) -> Result<(), Error> {
    let used = task.attempt() % ATTEMPTS_JUMP;
    match policy.has_attempts_after(used) {
        true => task.requeue_after(policy.pause(used).min(DURATION_MAX)).await,
        false => task.fail(reason).await,
    }
}

/// Takes the permits of a rate limiter with adds. `map` has the period as its time to live.
pub(crate) async fn take_permits(mut map: Map, key: &str, permits: i64, limit: i64) -> Result<(), Error> {
    loop {
        match map.add_within(key, permits, ..=limit).await {
            Err(error) if error.code() == "out_of_range" => {}
            added => return added.map(drop),
        }
        // With the ID of the rejected request, the cluster would repeat its rejection.
        map.forget_request();
        wait_for_number(&map, key, |used| used <= limit - permits).await?;
    }
}

/// Watches an entry until its number is `wanted`.
pub(crate) async fn wait_for_number(map: &Map, key: &str, wanted: impl Fn(i64) -> bool) -> Result<(), Error> {
    // A watch ends when its map is dropped.
    loop {
        let mut watch = map.watch(key);
        while let Some(event) = watch.next().await {
            let value = match event?.kind {
                // The key is the first of all that start with it.
                MapEventKind::Snapshot(part) | MapEventKind::Resync(part) if part.first => {
                    part.entries.first().filter(|entry| entry.key == key).map_or(Ok(0), |entry| entry.number())?
                }
                MapEventKind::Put(entry) if entry.key == key => entry.number()?,
                MapEventKind::Deleted(deleted) if deleted == key => 0,
                MapEventKind::Dropped => 0,
                _ => continue,
            };
            if wanted(value) {
                return Ok(());
            }
        }
    }
}

/// Watches a group for a member that enters its barrier.
pub(crate) struct BarrierWatch(GroupStates);

impl BarrierWatch {
    /// Starts a watch if the sidecar does not know `probe`, the shortest wait for members. Call it before the join: a
    /// later watch could miss the only moment at which the group is complete.
    pub(crate) async fn start_if_needed(group: &Group, probe: Request) -> Result<Option<Self>, Error> {
        match group.client().operations().read(probe).await {
            Err(error) if is_needed_after(&error) => {}
            Ok(_) => return Ok(None),
            Err(Error::Refused(refusal)) if refusal.code == "deadline_exceeded" => return Ok(None),
            Err(error) => return Err(error),
        }

        group.create(None).await?;
        let mut states = GroupStates::new(group, GroupPart::Whole);
        let timeout = group.client().options().timeout;
        tokio::time::timeout(timeout, states.next()).await.map_err(|_| Error::timeout(CallKind::Read))??;
        Ok(Some(Self(states)))
    }

    /// Waits until the group has had `members`, including `member`.
    pub(crate) async fn until_complete(mut self, members: usize, member: MemberId) -> Result<(), Error> {
        loop {
            let info = self.0.next().await?;
            if info.members.len() >= members && info.member(member).is_some() {
                return Ok(());
            }
        }
    }
}
