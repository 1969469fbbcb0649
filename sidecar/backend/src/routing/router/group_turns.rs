//! Bounds the writes in flight whose reply is the view of one group.
//!
//! The reply to a write cannot be withheld, as the answer to a read can. But it is about as large as the previous one. So
//! each such write reserves that size, and a burst of joins has few copies of a large group at a time.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use coterie_core::command::{Command, GroupOp, GroupView};
use coterie_core::{ErrorCode, GroupName, PartitionId, Rejection};
use coterie_env::{Budget, Charge, Env};
use tokio::time::timeout;

use super::Router;
use crate::base::deadline::Deadline;
use crate::base::limits::STALLED_READER_MS;
use crate::base::rejections::no_room;

/// The size of the views of one group that may be on their way.
const VIEWS_BYTES_MAX: usize = 2 * 1024 * 1024;
/// What a write reserves before any has returned, so that two go ahead.
const UNKNOWN_BYTES: usize = VIEWS_BYTES_MAX / 2;
/// The least that a write reserves. It allows for the members that the writes in flight add.
const VIEW_BYTES_MIN: usize = VIEWS_BYTES_MAX / 32;

type Address = (PartitionId, GroupName);

/// The groups with such writes in flight.
#[derive(Clone, Default)]
pub(super) struct GroupTurns(Arc<Mutex<BTreeMap<Address, Arc<GroupWrites>>>>);

struct GroupWrites {
    budget: Budget,
    /// The size of the last reply; 0 before the first.
    view_bytes: AtomicUsize,
    /// When a write last got its turn.
    moved_ms: AtomicU64,
}

/// One write's turn.
pub(crate) struct GroupTurn {
    turns: GroupTurns,
    address: Address,
    writes: Option<Arc<GroupWrites>>,
    charge: Option<Charge>,
}

/// Returns the group whose view an application's command gets as its reply. Releases of a leadership never wait, and a
/// join takes its turn earlier, while it can still be cancelled.
pub(super) fn viewed_group(command: &Command) -> Option<&GroupName> {
    let Command::Group { name, op } = command else { return None };
    let is_viewed = matches!(
        op,
        GroupOp::Create { .. }
            | GroupOp::Configure { .. }
            | GroupOp::StepDown { .. }
            | GroupOp::Promote { .. }
            | GroupOp::Evict { .. }
    );
    is_viewed.then_some(name)
}

impl Router {
    /// Waits until a write whose reply is the view of this group may be sent.
    pub(crate) async fn group_turn(&self, address: Address, deadline: Deadline) -> Result<GroupTurn, Rejection> {
        Box::pin(self.0.group_turns.take(address, &self.0.env, deadline)).await
    }
}

impl GroupTurns {
    async fn take(&self, address: Address, env: &Env, deadline: Deadline) -> Result<GroupTurn, Rejection> {
        let writes = self.line_of(&address, env.clock.monotonic_ms());
        let mut turn = GroupTurn { turns: self.clone(), address, writes: Some(writes), charge: None };
        let writes = turn.writes.as_deref().expect("it was just set");

        let (answers, view_bytes) = (&env.budgets.answers, || writes.view_bytes.load(Ordering::Relaxed));
        timeout(deadline.remaining(env), writes.budget.room()).await.map_err(|_| match view_bytes() {
            0 => {
                Rejection::new(ErrorCode::NoQuorum, "earlier writes to this group have no answer; nothing was applied")
            }
            _ => no_room("answers", answers),
        })?;
        writes.moved_ms.store(env.clock.monotonic_ms(), Ordering::Relaxed);
        let charge = writes.budget.charge(if view_bytes() == 0 { UNKNOWN_BYTES } else { view_bytes() });

        let room = answers.room_for(view_bytes().saturating_sub(VIEW_BYTES_MIN));
        timeout(deadline.remaining(env), room).await.map_err(|_| no_room("answers", answers))?;
        turn.charge = Some(charge);
        Ok(turn)
    }

    /// Starts a new line if the present one stands still, because its writes may belong to a frozen process.
    fn line_of(&self, address: &Address, now_ms: u64) -> Arc<GroupWrites> {
        let mut groups = self.groups();
        let moves = |line: &&Arc<GroupWrites>| now_ms < line.moved_ms.load(Ordering::Relaxed) + STALLED_READER_MS;
        if let Some(line) = groups.get(address).filter(moves) {
            return Arc::clone(line);
        }

        let (budget, view_bytes, moved_ms) = (Budget::new(VIEWS_BYTES_MAX), 0.into(), now_ms.into());
        let line = Arc::new(GroupWrites { budget, view_bytes, moved_ms });
        groups.insert(address.clone(), Arc::clone(&line));
        line
    }

    fn groups(&self) -> MutexGuard<'_, BTreeMap<Address, Arc<GroupWrites>>> {
        self.0.lock().expect("no panic while the lock is held")
    }
}

impl GroupTurn {
    /// Notes the size of the write's reply.
    pub(crate) fn finish(self, view: &GroupView) {
        if let Some(writes) = &self.writes {
            writes.view_bytes.store(VIEW_BYTES_MIN + view.memory_bytes(), Ordering::Relaxed);
        }
    }
}

impl Drop for GroupTurn {
    fn drop(&mut self) {
        let mut groups = self.turns.groups();
        self.writes = None;
        if groups.get(&self.address).is_some_and(|writes| Arc::strong_count(writes) == 1) {
            groups.remove(&self.address);
        }
    }
}
