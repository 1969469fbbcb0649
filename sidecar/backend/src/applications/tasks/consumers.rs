//! Registers a consumer, and ends it with its stream.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use coterie_core::command::{QueueOp, Reply, Settlement};
use coterie_core::{ConsumerId, ErrorCode, MemberId, PartitionId, Rejection, Revision, TaskId};
use coterie_env::Charge;
use tokio::sync::mpsc;
use tokio_util::sync::DropGuard;
use uuid::Uuid;

use super::feed::{LocalConsumer, QueuedTask};
use super::reports::Departure;
use super::started_attempts::Attempt;
use super::{DeliveredTask, Inner, QueueAddress, Tasks};
use crate::applications::liveness::{Liveness, worker_tolerance_ms};
use crate::applications::sessions::claim::{Claim, ClaimAttempt, ClaimOutcome};
use crate::applications::sessions::client::shutting_down;
use crate::applications::sessions::{HeldClaim, Session};
use crate::base::deadline::Deadline;
use crate::base::limits::{DELIVERY_RETRY, DELIVERY_ROOM_FACTOR, PREFETCH_ROOM_FACTOR};
use crate::base::rejections::unexpected_reply;
use crate::base::retry::{Backoff, is_transient};

/// A consumer. It lasts as long as its stream.
pub struct Consumer {
    /// The tasks delivered to it.
    pub tasks: mpsc::UnboundedReceiver<QueuedTask>,
    /// The tasks before those, which wait for room, for their values or for a keep-alive.
    held_back: VecDeque<QueuedTask>,
    session: Session,
    guard: ConsumerGuard,
    _silence_watch: Option<DropGuard>,
}

impl Consumer {
    /// Returns the next task, or `None` once the session is lost, the queue is gone or the application was silent.
    ///
    /// A task waits until the budget for deliveries has room. Past the session's deadline it also waits for a keep-alive,
    /// because another consumer may have run it by then.
    pub async fn next(&mut self) -> Option<DeliveredTask> {
        let Self { tasks, held_back, session, guard, _silence_watch: _ } = self;
        let delivery = async {
            let _room = loop {
                if held_back.is_empty() {
                    held_back.push_back(tasks.recv().await?);
                }
                let room = guard.reserve(held_back[0].value_bytes, || held_back.len() + tasks.len()).await;
                if held_back[0].copy.is_some() {
                    break room;
                }

                held_back.extend(std::iter::from_fn(|| tasks.try_recv().ok()));
                Box::pin(guard.read_values(held_back)).await?;
                if held_back[0].copy.is_some() {
                    break room;
                }
                Box::pin(guard.skip(held_back[0].attempt())).await;
                held_back.pop_front();
            };

            let clock = &guard.tasks.0.env.clock;
            session.status().wait_for(|status| status.valid_until_ms > clock.monotonic_ms()).await.ok()?;
            // The tasks of an ended consumer go to others.
            held_back.pop_front().filter(|_| !tasks.is_closed()).map(|queued| queued.task)
        };
        tokio::select! {
            biased;
            _ = session.lost() => None,
            delivery = delivery => delivery,
        }
    }
}

/// Owns a consumer in the partition. Dropping it disconnects the consumer.
struct ConsumerGuard {
    tasks: Tasks,
    address: QueueAddress,
    consumer: ConsumerId,
    tag: Option<Uuid>,
    _held: HeldClaim,
}

impl ConsumerGuard {
    /// Waits for room for the first of the consumer's `unsent` tasks.
    ///
    /// A consumer that is at work may leave the task unread until it is done. So it leaves more room for the others, on
    /// whose tasks its work may depend.
    async fn reserve(&self, bytes: usize, unsent: impl Fn() -> usize) -> Charge {
        let deliveries = &self.tasks.0.env.budgets.deliveries;
        let fits = || {
            deliveries.can_spare(PREFETCH_ROOM_FACTOR * bytes)
                || deliveries.can_spare(DELIVERY_ROOM_FACTOR * bytes) && self.open_count() <= unsent()
        };
        while !fits() {
            Box::pin(tokio::time::sleep(DELIVERY_RETRY)).await;
        }
        deliveries.charge(bytes)
    }

    fn open_count(&self) -> usize {
        let feeds = self.tasks.feeds();
        feeds
            .get(&self.address)
            .and_then(|feed| feed.consumers.get(&self.consumer))
            .map_or(0, LocalConsumer::open_count)
    }

    /// Reads the value of the first task again, if the consumer still holds that attempt. The other tasks get theirs from the
    /// same page, as far as there is room. Returns `None` if the sidecar stops.
    async fn read_values(&self, queued: &mut VecDeque<QueuedTask>) -> Option<()> {
        let Inner { env, stopping, .. } = &*self.tasks.0;
        let (before, mut backoff) = (TaskId(queued[0].attempt().0.0 - 1), Backoff::default());
        let page = loop {
            match self.tasks.read_held(&self.address, self.consumer, before, Deadline::for_request(env)).await {
                Ok(page) => break page.map(|(_, page)| page).unwrap_or_default(),
                Err(_) if stopping.is_cancelled() => return None,
                Err(rejection) => tracing::debug!(queue = %self.address.queue, %rejection, "read of a task failed"),
            }
            backoff.wait(stopping).await;
        };

        // The page is in the order of delivery, which need not be that of the IDs.
        let mut values: BTreeMap<_, _> = page.into_iter().map(|(it, _)| ((it.task, it.attempt), it.value)).collect();
        for (index, task) in queued.iter_mut().enumerate().filter(|(_, task)| task.copy.is_none()) {
            match values.remove(&task.attempt()) {
                Some(value) if index == 0 => task.keep(value, &env.budgets.task_copies),
                Some(value) => task.keep_if_room(value, &env.budgets.task_copies),
                None => {}
            }
        }
        Some(())
    }

    /// Settles an attempt that has ended before the application saw it. It would use the consumer's credit for good.
    async fn skip(&self, (task, attempt): Attempt) {
        let Inner { env, router, stopping, .. } = &*self.tasks.0;
        let mut backoff = Backoff::default();
        loop {
            let settle = QueueOp::Settle { task, attempt, settlement: Settlement::Requeued };
            match self.tasks.write(&self.address, router.mint(), settle, Deadline::for_request(env)).await {
                Err(rejection) if is_transient(rejection.code) && !stopping.is_cancelled() => {
                    backoff.wait(stopping).await;
                }
                _ => return self.tasks.mark_settled(&self.address, task, attempt),
            }
        }
    }
}

impl Drop for ConsumerGuard {
    fn drop(&mut self) {
        self.tasks.end_consumer(&self.address, self.consumer, self.tag);
    }
}

/// A request to consume as a claim on the session.
struct ConsumerClaim {
    tasks: Tasks,
    address: QueueAddress,
    member: Option<MemberId>,
    tag: Option<Uuid>,
}

impl Claim for ConsumerClaim {
    type Guard = (Session, ConsumerGuard);

    fn partition(&self) -> &PartitionId {
        &self.address.partition
    }

    async fn propose(&self, attempt: &ClaimAttempt, deadline: Deadline) -> ClaimOutcome {
        let (router, session, member) = (&self.tasks.0.router, attempt.session.id(), self.member);
        let command = self.address.command(QueueOp::ConsumeWithDetails { session, member });
        router.write(attempt.request, self.partition(), command, deadline).await
    }

    fn accept(&self, attempt: ClaimAttempt, _: Revision, reply: Reply) -> Result<Option<Self::Guard>, Rejection> {
        let Reply::Consumer { consumer, session: _ } = reply else {
            return Err(unexpected_reply("registering a consumer"));
        };
        let (tasks, address, held) =
            (self.tasks.clone(), self.address.clone(), attempt.session.hold((&self.address.queue).into()));
        let guard = ConsumerGuard { tasks, address, consumer, tag: self.tag, _held: held };
        Ok(Some((attempt.session, guard)))
    }

    fn abandon(self, _: ClaimAttempt, outcome: ClaimOutcome) {
        if let Ok((_, Reply::Consumer { consumer, session: _ })) = outcome {
            self.tasks.report_departure(&self.address, consumer, Departure::default());
        }
    }
}

impl Tasks {
    /// Registers a consumer that holds at most `credit` tasks at once. It also gets the tasks addressed to `member`.
    /// `tag` names it in [`Tasks::heartbeat`] and [`Tasks::drain`]. A `confirm_timeout_ms` of 0 is the default.
    ///
    /// # Errors
    /// Any rejection from the partition.
    pub async fn consume(
        &self,
        address: &QueueAddress,
        member: Option<MemberId>,
        credit: u32,
        tag: Option<Uuid>,
        confirm_timeout_ms: Option<u64>,
        deadline: Deadline,
    ) -> Result<Consumer, Rejection> {
        loop {
            let claim = ConsumerClaim { tasks: self.clone(), address: address.clone(), member, tag };
            let (session, guard) = self.0.sessions.claim(claim, None, deadline).await.map_err(|rejection| {
                let is_closed = rejection.code == ErrorCode::SessionUnknown && self.0.stopping.is_cancelled();
                if is_closed { shutting_down() } else { rejection }
            })?;
            let (sender, tasks) = mpsc::unbounded_channel();
            let consumer = guard.consumer;
            let mut local = LocalConsumer::new(sender, session.status(), tag);
            let silence_watch = confirm_timeout_ms.map(|timeout_ms| self.watch_silence(&guard, &mut local, timeout_ms));
            self.with_feed(address, Revision(consumer.0), |feed| feed.consumers.insert(consumer, local));

            match self.set_first_credit(&guard, credit, deadline).await {
                Ok(()) => {
                    return Ok(Consumer {
                        tasks,
                        held_back: VecDeque::new(),
                        session,
                        guard,
                        _silence_watch: silence_watch,
                    });
                }
                // The session ended between the two writes.
                Err(rejection) if rejection.code == ErrorCode::ConsumerUnknown && !deadline.passed(&self.0.env) => {}
                Err(rejection) => return Err(rejection),
            }
        }
    }

    /// Watches a consumer's confirmations until the result is dropped.
    fn watch_silence(&self, guard: &ConsumerGuard, local: &mut LocalConsumer, timeout_ms: u64) -> DropGuard {
        let tolerance_ms = if timeout_ms == 0 { worker_tolerance_ms(self.0.sessions.ttl_ms()) } else { timeout_ms };
        let liveness = local.liveness.insert(Arc::new(Liveness::new(&self.0.env.clock, tolerance_ms)));

        let ended = self.0.stopping.child_token();
        let watch = self.clone().end_after_silence(guard.address.clone(), guard.consumer, Arc::clone(liveness));
        let watch = ended.clone().run_until_cancelled_owned(watch);
        self.spawn("consumer-silence", async move { _ = watch.await });
        ended.drop_guard()
    }

    /// Ends a consumer's stream, and gives its tasks to others.
    pub(super) fn end_consumer(&self, address: &QueueAddress, consumer: ConsumerId, tag: Option<Uuid>) {
        let departure = self.feeds().get_mut(address).and_then(|feed| {
            let started = feed.consumers.remove(&consumer)?.started.unreported();
            Some(Departure { received: feed.delivered_through, started })
        });
        let departure = match self.is_drained(tag) {
            true => Departure::default(),
            false => departure.unwrap_or(Departure { received: Revision::MAX, started: None }),
        };
        self.report_departure(address, consumer, departure);
    }

    /// Gives a new consumer its credit, unless it is drained.
    async fn set_first_credit(&self, guard: &ConsumerGuard, credit: u32, deadline: Deadline) -> Result<(), Rejection> {
        let set = |credit| {
            let op = QueueOp::Credit { consumer: guard.consumer, credit };
            self.write(&guard.address, self.0.router.mint(), op, deadline)
        };
        if !self.is_drained(guard.tag) {
            set(credit).await?;
        }
        // In an election, the write of a drain can overtake the one above.
        if self.is_drained(guard.tag) {
            set(0).await?;
        }
        Ok(())
    }
}
