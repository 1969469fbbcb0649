//! Counts the memory of what passes through the process, so that callers wait or are refused before it runs out.
//!
//! A charge never fails, because the size of an answer is known only once it exists. So work waits until its budget has any
//! room, and overdraws it by one item at most. An item that is larger than its budget still gets through, alone.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::time::Duration;

use tokio::sync::{Mutex, MutexGuard, Notify};

/// An item up to this size passes the large ones that wait. Elections, locks and most events are far smaller.
pub const SMALL_BYTES: usize = 16 * 1024;
/// How often a waiter looks for room out of turn. The first in line may belong to a stream that nobody reads.
const OVERTAKE_INTERVAL: Duration = Duration::from_millis(50);
/// Leaves room to add to it.
const UNBOUNDED: usize = usize::MAX / 8;

/// The budgets of a process. They are unbounded until the sidecar sizes them by its memory limit.
#[derive(Debug, Default)]
pub struct Budgets {
    /// The applications' requests that are being read or served.
    pub requests: Budget,
    /// The answers to applications, from their read until they are written to a socket.
    pub answers: Budget,
    /// The same for other sidecars.
    pub peer_answers: Budget,
    /// The tasks and messages that are on their way to applications. A handler that makes calls leaves the next ones unread.
    pub deliveries: Budget,
    /// The values of tasks that wait for a local consumer, and recent results. The partition has them too.
    pub task_copies: Budget,
    /// The events that wait for slow watchers.
    pub events: Budget,
    /// The views of maps that have come from another sidecar, and that a watcher has yet to read.
    pub views: Budget,
    /// Connections, watches and calls that wait.
    pub open: Budget,
}

/// A number of bytes that work shares. Clones are the same budget.
#[derive(Clone, Debug)]
pub struct Budget(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    size: AtomicUsize,
    used: AtomicUsize,
    parent: Option<Budget>,
    waiters: AtomicUsize,
    /// Held by the first in line, which alone listens to `freed`.
    turn: Mutex<()>,
    freed: Notify,
}

/// Bytes that count against a budget until this is dropped.
#[derive(Debug)]
pub struct Charge {
    budget: Budget,
    bytes: usize,
}

impl Default for Budget {
    fn default() -> Self {
        Self::new(UNBOUNDED)
    }
}

impl Budget {
    /// Creates a budget of this many bytes.
    pub fn new(bytes: usize) -> Self {
        Self::with_parent(bytes, None)
    }

    /// Creates a part of this budget, for one caller. Only one waiter of each part stands in this budget's line.
    pub fn part(&self, bytes: usize) -> Self {
        Self::with_parent(bytes, Some(self.clone()))
    }

    fn with_parent(bytes: usize, parent: Option<Self>) -> Self {
        let (size, used, waiters) = (bytes.min(UNBOUNDED).into(), 0.into(), 0.into());
        Self(Arc::new(Shared { size, used, parent, waiters, turn: Mutex::new(()), freed: Notify::new() }))
    }

    /// Changes the size. Charges stay.
    pub fn resize(&self, bytes: usize) {
        self.0.size.store(bytes.min(UNBOUNDED), Relaxed);
    }

    /// Returns the size in bytes.
    pub fn size(&self) -> usize {
        self.0.size.load(Relaxed)
    }

    /// Returns the bytes that are charged.
    pub fn used(&self) -> usize {
        self.0.used.load(SeqCst)
    }

    /// Returns the bytes that a newcomer may take: none while others wait.
    pub fn free(&self) -> usize {
        if self.0.waiters.load(SeqCst) > 0 { 0 } else { self.size().saturating_sub(self.used()) }
    }

    /// Returns whether any bytes are left.
    pub fn has_room(&self) -> bool {
        self.used() < self.size()
    }

    /// Returns whether fewer eighths are charged. The rest is then a reserve for more urgent work.
    pub fn is_below_eighths(&self, eighths: usize) -> bool {
        self.used() < self.size() / 8 * eighths
    }

    /// Returns whether twice the size is charged, so that even small items must wait.
    pub fn is_flooded(&self) -> bool {
        self.used() >= 2 * self.size()
    }

    /// Counts bytes, whether or not they fit.
    pub fn charge(&self, bytes: usize) -> Charge {
        self.lineage().for_each(|budget| _ = budget.0.used.fetch_add(bytes, SeqCst));
        Charge { budget: self.clone(), bytes }
    }

    /// Waits until an item of this size may be charged. Charge it without another wait in between.
    pub async fn room_for(&self, bytes: usize) {
        if bytes > SMALL_BYTES {
            return self.room().await;
        }
        while self.is_flooded() {
            Box::pin(tokio::time::sleep(OVERTAKE_INTERVAL)).await;
        }
    }

    /// Returns whether this many bytes are free, or a quarter of the budget at most is charged.
    pub fn can_spare(&self, bytes: usize) -> bool {
        self.used() + bytes.min(self.size() / 4 * 3) <= self.size()
    }

    /// Waits in line until the budget has room. Charge it without another wait in between.
    pub async fn room(&self) {
        if self.lineage().any(|budget| budget.free() == 0) {
            Box::pin(self.wait()).await;
        }
    }

    async fn wait(&self) {
        let in_turn = async {
            let _turn = self.turn_with_room().await;
            if let Some(parent) = &self.0.parent {
                drop(parent.turn_with_room().await);
            }
        };
        let overtaking = async {
            loop {
                tokio::time::sleep(OVERTAKE_INTERVAL).await;
                if self.lineage().all(Self::has_room) {
                    return;
                }
            }
        };
        tokio::select! {
            biased;
            () = in_turn => {}
            () = overtaking => {}
        }
    }

    async fn turn_with_room(&self) -> MutexGuard<'_, ()> {
        self.0.waiters.fetch_add(1, SeqCst);
        let _waiting = scopeguard::guard((), |()| _ = self.0.waiters.fetch_sub(1, SeqCst));
        let turn = self.0.turn.lock().await;
        while !self.has_room() {
            self.0.freed.notified().await;
        }
        turn
    }

    fn release(&self, bytes: usize) {
        for budget in self.lineage() {
            budget.0.used.fetch_sub(bytes, SeqCst);
            if budget.0.waiters.load(SeqCst) > 0 {
                budget.0.freed.notify_one();
            }
        }
    }

    fn lineage(&self) -> impl Iterator<Item = &Self> {
        std::iter::once(self).chain(&self.0.parent)
    }
}

impl Charge {
    /// Returns the bytes that it counts.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Counts another number of bytes.
    pub fn resize(&mut self, bytes: usize) {
        match bytes.checked_sub(self.bytes) {
            Some(0) => {}
            Some(more) => self.budget.lineage().for_each(|budget| _ = budget.0.used.fetch_add(more, SeqCst)),
            None => self.budget.release(self.bytes - bytes),
        }
        self.bytes = bytes;
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.resize(0);
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test that cannot go on has failed")]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use tokio::task::JoinSet;

    use super::*;

    const LARGE: usize = 4 * SMALL_BYTES;

    fn is_ready(future: std::pin::Pin<&mut impl Future>) -> bool {
        future.poll(&mut Context::from_waker(Waker::noop())).is_ready()
    }

    #[tokio::test(start_paused = true)]
    async fn a_caller_with_many_waiters_takes_turns_with_one_that_has_few() {
        let (whole, order) = (Budget::new(LARGE), Arc::<std::sync::Mutex<String>>::default());
        let (blocker, mut waiters) = (whole.charge(LARGE), JoinSet::new());
        for (name, count) in [('a', 5), ('b', 2)] {
            let part = whole.part(LARGE);
            for _ in 0..count {
                let (part, order) = (part.clone(), Arc::clone(&order));
                waiters.spawn(async move {
                    part.room().await;
                    let _charge = part.charge(LARGE);
                    order.lock().unwrap().push(name);
                    tokio::task::yield_now().await;
                });
            }
        }
        tokio::task::yield_now().await;

        drop(blocker);
        waiters.join_all().await;
        assert_eq!(*order.lock().unwrap(), "ababaaa");
        assert_eq!(whole.used(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_waiter_that_is_never_polled_again_blocks_no_other() {
        let budget = Budget::new(LARGE);
        let (blocker, mut frozen) = (budget.charge(LARGE), pin!(budget.room()));
        assert!(!is_ready(frozen.as_mut()));

        drop(blocker);
        tokio::time::timeout(2 * OVERTAKE_INTERVAL, budget.room()).await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn small_items_pass_a_full_budget_until_it_is_flooded() {
        let budget = Budget::new(LARGE);
        let mut charge = budget.charge(LARGE);
        assert!(is_ready(pin!(budget.room_for(SMALL_BYTES))) && !is_ready(pin!(budget.room_for(LARGE))));

        charge.resize(2 * LARGE);
        assert!(!is_ready(pin!(budget.room_for(SMALL_BYTES))));
    }
}
