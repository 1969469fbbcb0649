//! Registers a consumer, and ends it with its stream.

use std::sync::Arc;

use coterie_core::command::{QueueOp, Reply};
use coterie_core::{ConsumerId, ErrorCode, MemberId, PartitionId, Rejection, Revision, version};
use coterie_env::Clock;
use tokio::sync::mpsc;
use tokio_util::sync::DropGuard;
use uuid::Uuid;

use super::feed::LocalConsumer;
use super::reports::Departure;
use super::{DeliveredTask, QueueAddress, Tasks};
use crate::applications::liveness::{Liveness, worker_tolerance_ms};
use crate::applications::sessions::claim::{Claim, ClaimAttempt, ClaimOutcome};
use crate::applications::sessions::client::shutting_down;
use crate::applications::sessions::{HeldClaim, Session};
use crate::base::deadline::Deadline;
use crate::base::rejections::unexpected_reply;

/// A consumer. It lasts as long as its stream.
pub struct Consumer {
    /// The tasks delivered to it.
    pub tasks: mpsc::UnboundedReceiver<DeliveredTask>,
    /// The task that waits for a keep-alive.
    held_back: Option<DeliveredTask>,
    clock: Arc<dyn Clock>,
    session: Session,
    _guard: ConsumerGuard,
    _silence_watch: Option<DropGuard>,
}

impl Consumer {
    /// Returns the next task, or `None` once the session is lost, the queue is gone or the application was silent.
    ///
    /// Past the session's deadline, a task waits for a keep-alive, because another consumer may have run it by then.
    pub async fn next(&mut self) -> Option<DeliveredTask> {
        let delivery = async {
            if self.held_back.is_none() {
                self.held_back = Some(self.tasks.recv().await?);
            }
            self.session.status().wait_for(|status| status.valid_until_ms > self.clock.monotonic_ms()).await.ok()?;
            // The tasks of an ended consumer go to others.
            self.held_back.take().filter(|_| !self.tasks.is_closed())
        };
        tokio::select! {
            biased;
            _ = self.session.lost() => None,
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
        let write = |op| router.write(attempt.request, self.partition(), self.address.command(op), deadline);
        if router.machine_version() >= version::DELIVERY_DETAILS {
            match write(QueueOp::ConsumeWithDetails { session, member }).await {
                // The partition lags behind the management group.
                Err(rejection) if rejection.code == ErrorCode::NotInThisVersion => {}
                outcome => return outcome,
            }
        }
        write(QueueOp::Consume { session, member }).await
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
                    let (held_back, clock) = (None, Arc::clone(&self.0.env.clock));
                    return Ok(Consumer {
                        tasks,
                        held_back,
                        clock,
                        session,
                        _guard: guard,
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
