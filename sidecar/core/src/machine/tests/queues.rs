//! Task queues.

use std::collections::BTreeSet;

use bytes::Bytes;
use proptest::prelude::*;

use super::*;
use crate::command::{
    Addressee, AttemptError, AwaitMode, DeadLetterSelection, Delivery, QueueEvent, QueueOp, QueueStatus, RetryPolicy,
    Settlement, Submission, TaskResult, TaskStatus, TaskTimes,
};
use crate::ids::{ConsumerId, QueueId, QueueName, TaskId};
use crate::limits::{
    CREDIT_MAX, DELIVERIES_PER_COMMAND_MAX, HELD_BYTES_MAX, KEYS_KEPT, QUEUES_MAX, READ_RESULTS_KEPT, TASK_TIME_MS_MAX,
    VALUE_BYTES_MAX,
};
use crate::machine::before_13::V1_PARTITION_RESULTS_BYTES_MAX;

pub(super) fn id() -> QueueId {
    QueueId { group: "g".into(), queue: "mail".into() }
}

pub(super) fn queue(op: QueueOp) -> Command {
    Command::Queue { id: id(), op }
}

pub(super) fn submission(value: &'static str) -> Submission {
    let (times, key) = (TaskTimes::default(), "".into());
    let (to, awaits) = (Addressee::Anyone, AwaitMode::Completion);
    Submission { to, value: value.into(), priority: 0, attempts_max: 3, awaits, times, key }
}

pub(super) fn settle(delivery: &Delivery, settlement: Settlement) -> Command {
    queue(QueueOp::Settle { task: delivery.task, attempt: delivery.attempt, settlement })
}

/// Returns a partition with a group, and sessions of three sidecars.
pub(super) fn partition() -> (Partition, [SessionId; 3]) {
    let mut partition = Partition::new();
    let sessions = ["pod-1", "pod-2", "pod-3"].map(|pod| partition.session(pod));
    partition.ok(create("g"));
    (partition, sessions)
}

/// Returns such a partition at machine version 2, and one of its sessions.
pub(super) fn raised() -> (Partition, SessionId) {
    let (mut partition, [session, ..]) = partition();
    partition.ok(Command::RaiseVersion(version::BEGUN_TASKS));
    (partition, session)
}

impl Partition {
    pub(super) fn submit(&mut self, submission: Submission) -> TaskId {
        match self.ok(queue(QueueOp::Submit(submission))) {
            Reply::Task(task) | Reply::DuplicateTask(task) => task,
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn consumer(&mut self, session: SessionId) -> ConsumerId {
        match self.ok(queue(QueueOp::Consume { session, member: None })) {
            Reply::Consumer { consumer, session: _ } => consumer,
            other => panic!("{other:?}"),
        }
    }

    /// Applies a command and returns its deliveries.
    pub(super) fn deliveries(&mut self, command: Command) -> Vec<Delivery> {
        let applied = self.send(command);
        applied.outcome.unwrap();
        let delivered = |event: Event| match event.kind {
            EventKind::Queue(
                QueueEvent::Delivered(delivery)
                | QueueEvent::DeliveredOnSchedule(delivery, _)
                | QueueEvent::DeliveredWithDetails(delivery, _),
            ) => Some(delivery),
            _ => None,
        };
        applied.events.into_iter().filter_map(delivered).collect()
    }

    pub(super) fn credit(&mut self, consumer: ConsumerId, credit: u32) -> Vec<Delivery> {
        self.deliveries(queue(QueueOp::Credit { consumer, credit }))
    }

    pub(super) fn status(&self) -> QueueStatus {
        self.machine.queues.status(&id(), self.machine.version)
    }

    pub(super) fn task(&self, task: TaskId) -> TaskStatus {
        self.machine.queues.task(&id(), task)
    }
}

/// Fills a queue with every kind of state, for snapshot tests.
pub(super) fn fill(partition: &mut Partition, session: SessionId) {
    let consumer = partition.consumer(session);
    for value in ["a", "b", "c", "d"] {
        partition.submit(Submission { attempts_max: 1, ..submission(value) });
    }
    let times = TaskTimes { delay_ms: 1_000, retention_ms: 9, hold_ms: 5_000 };
    for key in ["one", "other"] {
        partition.submit(Submission { times, key: key.into(), ..submission("later") });
    }
    for _ in 0..2 {
        partition.join("g", session);
    }
    partition.submit(Submission { to: Addressee::Everyone, ..submission("for all") });
    let delivered = partition.credit(consumer, 3);
    partition.ok(settle(&delivered[0], Settlement::Done(Some("answer".into()))));
    partition.ok(settle(&delivered[1], Settlement::Failed("broken".to_owned())));
}

#[test]
fn s56_a_task_is_delivered_to_one_consumer_and_is_done_only_when_it_acks() {
    let (mut partition, [one, two, _]) = partition();
    let (first, second) = (partition.consumer(one), partition.consumer(two));
    partition.credit(first, 1);
    partition.credit(second, 1);
    let delivered = partition.deliveries(queue(QueueOp::Submit(submission("work"))));
    assert_eq!(delivered.len(), 1);
    let delivery = &delivered[0];
    assert_eq!((delivery.consumer, &delivery.value[..], delivery.attempt), (first, b"work".as_slice(), 1));
    assert_eq!(partition.task(delivery.task), TaskStatus::Held);
    let done = Settlement::Done(Some("answer".into()));
    partition.ok(settle(delivery, done.clone()));
    assert_eq!(partition.task(delivery.task), TaskStatus::Settled(TaskResult::Done(Some("answer".into()))));
    assert_eq!(partition.rejected(settle(delivery, done)).code, ErrorCode::TaskUnknown, "it is done once");
}

#[test]
fn d8_tasks_wait_for_consumers_and_go_to_the_least_loaded() {
    let (mut partition, [one, two, _]) = partition();
    let tasks: Vec<TaskId> = (0..4).map(|_| partition.submit(submission("work"))).collect();
    assert_eq!(partition.status().ready, 4);
    let (first, second) = (partition.consumer(one), partition.consumer(two));
    let delivered = partition.credit(first, 2);
    assert_eq!(delivered.iter().map(|it| it.task).collect::<Vec<_>>(), tasks[..2], "in the order of submission");
    assert_eq!(partition.credit(second, 10).len(), 2);
    partition.ok(settle(&delivered[0], Settlement::Done(None)));
    let next = partition.deliveries(queue(QueueOp::Submit(submission("work"))));
    assert_eq!(next[0].consumer, first, "it holds fewer");
}

#[test]
fn higher_priorities_are_delivered_first() {
    let (mut partition, [one, ..]) = partition();
    let order: Vec<TaskId> =
        [1, 9, 1, 200].map(|priority| partition.submit(Submission { priority, ..submission("work") })).into();
    let consumer = partition.consumer(one);
    let delivered: Vec<TaskId> = partition.credit(consumer, 4).into_iter().map(|it| it.task).collect();
    assert_eq!(delivered, [order[3], order[1], order[0], order[2]]);
}

#[test]
fn s11_a_consumers_tasks_are_redelivered_at_once_when_its_session_ends() {
    let (mut partition, [one, two, _]) = partition();
    let (first, second) = (partition.consumer(one), partition.consumer(two));
    partition.credit(first, 5);
    let held = partition.deliveries(queue(QueueOp::Submit(submission("work"))));
    partition.credit(second, 5);
    let again = partition.deliveries(Command::ExpireSessions(vec![one]));
    assert_eq!((again[0].consumer, again[0].task, again[0].attempt), (second, held[0].task, 2));
    let late = partition.rejected(settle(&held[0], Settlement::Done(None)));
    assert_eq!(late.code, ErrorCode::TaskUnknown, "another consumer holds the task: {late}");
    partition.ok(settle(&again[0], Settlement::Done(None)));
    assert_eq!(partition.status().consumers, 1);
}

#[test]
fn d8_after_its_last_attempt_a_task_is_a_dead_letter_and_its_result_is_published() {
    let (mut partition, [one, ..]) = partition();
    let consumer = partition.consumer(one);
    partition.credit(consumer, 1);
    let mut delivered = partition.deliveries(queue(QueueOp::Submit(submission("work"))));
    for attempt in 1..3 {
        assert_eq!(delivered[0].attempt, attempt);
        delivered = partition.deliveries(settle(&delivered[0], Settlement::Requeued));
    }
    let applied = partition.send(settle(&delivered[0], Settlement::Requeued));
    let [Event { kind: EventKind::Queue(QueueEvent::Settled { task, result }), .. }] = &applied.events[..] else {
        panic!("{applied:?}")
    };
    let TaskResult::Failed(reason) = result else { panic!("{result:?}") };
    assert!(reason.contains("3 times"), "{reason}");
    let page = partition.machine.queues.dead_letters(&id(), TaskId(0), 10);
    assert_eq!((page.letters[0].task, page.letters[0].attempts, page.more), (*task, 3, false));
    let again = partition.deliveries(queue(QueueOp::Redrive(DeadLetterSelection::All)));
    assert_eq!((again[0].task, again[0].attempt), (*task, 4), "attempts never repeat");
    let late = partition.rejected(settle(&delivered[0], Settlement::Done(None)));
    assert_eq!(late.code, ErrorCode::TaskUnknown, "an earlier attempt cannot settle the task");
    let again = partition.deliveries(settle(&again[0], Settlement::Requeued));
    assert_eq!(again[0].attempt, 5, "it has as many attempts as before");
    let published = partition.send(settle(&again[0], Settlement::Done(None))).events;
    assert!(
        matches!(&published[..], [Event { kind: EventKind::Queue(QueueEvent::Settled { .. }), .. }]),
        "{published:?}"
    );
    assert_eq!(partition.task(*task), TaskStatus::Settled(TaskResult::Done(None)), "the result is stored");
}

#[test]
fn the_results_of_all_queues_share_a_limit() {
    let (mut partition, [one, ..]) = partition();
    let in_queue =
        |number: usize, op| Command::Queue { id: QueueId { queue: QueueName(format!("q-{number}")), ..id() }, op };
    let answer = Bytes::from(vec![0; VALUE_BYTES_MAX]);
    let queues = V1_PARTITION_RESULTS_BYTES_MAX / VALUE_BYTES_MAX + 2;
    let mut tasks = Vec::new();
    for number in 0..queues {
        let consume = in_queue(number, QueueOp::Consume { session: one, member: None });
        let Reply::Consumer { consumer, session: _ } = partition.ok(consume) else { panic!("expected a consumer") };
        partition.ok(in_queue(number, QueueOp::Credit { consumer, credit: 1 }));
        let delivered = partition.deliveries(in_queue(number, QueueOp::Submit(submission("work"))));
        let settlement = Settlement::Done(Some(answer.clone()));
        partition.ok(in_queue(number, QueueOp::Settle { task: delivered[0].task, attempt: 1, settlement }));
        tasks.push(delivered[0].task);
    }
    let status = |number: usize| {
        partition.machine.queues.task(&QueueId { queue: QueueName(format!("q-{number}")), ..id() }, tasks[number])
    };
    assert_eq!((status(0), status(1)), (TaskStatus::Unknown, TaskStatus::Unknown), "the first ones are forgotten");
    assert!((3..queues).all(|number| status(number) != TaskStatus::Unknown));
}

#[test]
fn s60_a_failed_task_is_not_redelivered() {
    let (mut partition, [one, ..]) = partition();
    let consumer = partition.consumer(one);
    partition.credit(consumer, 9);
    let delivered = partition.deliveries(queue(QueueOp::Submit(submission("work"))));
    assert_eq!(partition.deliveries(settle(&delivered[0], Settlement::Failed("no such address".to_owned()))), []);
    let failed = TaskStatus::Settled(TaskResult::Failed("no such address".to_owned()));
    assert_eq!((partition.task(delivered[0].task), partition.status().dead), (failed, 1));
    assert_eq!(partition.ok(queue(QueueOp::Purge(DeadLetterSelection::One(delivered[0].task)))), Reply::Count(1));
    assert_eq!(partition.status().dead, 0);
    assert_eq!(partition.ok(queue(QueueOp::Purge(DeadLetterSelection::All))), Reply::Count(0));
}

#[test]
fn s48_a_task_that_asks_for_a_reply_cannot_be_acked_without_one() {
    let (mut partition, [one, ..]) = partition();
    let consumer = partition.consumer(one);
    partition.credit(consumer, 1);
    let delivered =
        partition.deliveries(queue(QueueOp::Submit(Submission { awaits: AwaitMode::Reply, ..submission("work") })));
    let without = partition.rejected(settle(&delivered[0], Settlement::Done(None)));
    assert!(without.message.starts_with("reply: "), "{without}");
    partition.ok(settle(&delivered[0], Settlement::Done(Some("answer".into()))));
}

#[test]
fn the_bytes_that_a_consumer_holds_are_bounded_per_consumer() {
    let (mut partition, [one, two, _]) = partition();
    let (first, second) = (partition.consumer(one), partition.consumer(two));
    let value = Bytes::from(vec![1; VALUE_BYTES_MAX]);
    let full = HELD_BYTES_MAX / VALUE_BYTES_MAX;
    for _ in 0..2 * full + 1 {
        partition.submit(Submission { value: value.clone(), ..submission("") });
    }
    let delivered = partition.credit(first, CREDIT_MAX);
    assert_eq!(delivered.len(), full);
    assert_eq!(partition.credit(second, CREDIT_MAX).len(), full);
    assert_eq!(partition.deliveries(settle(&delivered[0], Settlement::Done(None))).len(), 1);
}

#[test]
fn a_requeued_task_goes_to_another_consumer_if_there_is_one() {
    let (mut partition, [one, two, _]) = partition();
    let (first, second) = (partition.consumer(one), partition.consumer(two));
    partition.credit(second, 2);
    partition.submit(submission("keeps the second busy"));
    partition.credit(first, 1);
    let delivered = partition.deliveries(queue(QueueOp::Submit(submission("work"))));
    assert_eq!(delivered[0].consumer, first);
    let again = partition.deliveries(settle(&delivered[0], Settlement::Requeued));
    assert_eq!((again[0].consumer, again[0].attempt), (second, 2));
}

#[test]
fn a_requeued_task_waits_for_another_consumer_that_is_busy() {
    let (mut partition, [one, two, _]) = partition();
    let (first, second) = (partition.consumer(one), partition.consumer(two));
    partition.credit(second, 1);
    let busy = partition.deliveries(queue(QueueOp::Submit(submission("keeps the second busy"))));
    partition.credit(first, 1);
    let delivered = partition.deliveries(queue(QueueOp::Submit(submission("work"))));
    assert_eq!(
        partition.deliveries(settle(&delivered[0], Settlement::Requeued)),
        [],
        "not to the consumer that requeued it"
    );
    let other = partition.deliveries(queue(QueueOp::Submit(submission("other work"))));
    assert_eq!(other[0].consumer, first, "that consumer gets the next task");
    let again = partition.deliveries(settle(&busy[0], Settlement::Done(None)));
    assert_eq!((again[0].consumer, again[0].task, again[0].attempt), (second, delivered[0].task, 2));
    partition.ok(settle(&other[0], Settlement::Done(None)));
    assert_eq!(partition.deliveries(settle(&again[0], Settlement::Requeued))[0].consumer, first, "the other way round");
}

#[test]
fn s11_consumers_that_leave_together_do_not_receive_each_others_tasks() {
    let (mut partition, [one, two, _]) = partition();
    let dying: Vec<ConsumerId> = (0..10).map(|_| partition.consumer(one)).collect();
    dying.iter().for_each(|consumer| _ = partition.credit(*consumer, 4));
    let held = partition.deliveries(queue(QueueOp::Submit(submission("work"))));
    let alive = partition.consumer(two);
    partition.credit(alive, 1);
    let again = partition.deliveries(queue(QueueOp::Leave(dying.into_iter().collect())));
    assert_eq!(again.len(), 1);
    assert_eq!((again[0].consumer, again[0].task, again[0].attempt), (alive, held[0].task, 2));
}

#[test]
fn the_deliveries_of_one_command_fit_a_watchers_queue_and_the_rest_follow() {
    let (mut partition, [one, ..]) = partition();
    let count = 2 * DELIVERIES_PER_COMMAND_MAX + 1;
    for _ in 0..count {
        partition.submit(submission("work"));
    }
    let consumers: Vec<ConsumerId> = (0..=count / CREDIT_MAX as usize).map(|_| partition.consumer(one)).collect();
    let first = partition.credit(consumers[0], CREDIT_MAX);
    let mut delivered = first.len();
    for consumer in &consumers[1..] {
        delivered += partition.credit(*consumer, CREDIT_MAX).len();
    }
    assert_eq!(delivered, count);
    // Redeliver everything at once to other consumers, which have capacity for all of it.
    let others: Vec<ConsumerId> = consumers.iter().map(|_| partition.consumer(one)).collect();
    others.iter().for_each(|consumer| _ = partition.credit(*consumer, CREDIT_MAX));
    let mut again = partition.deliveries(queue(QueueOp::Leave(consumers.into_iter().collect())));
    assert_eq!(again.len(), DELIVERIES_PER_COMMAND_MAX);
    while partition.status().ready > 0 {
        let done = again.pop().expect("a consumer holds a task");
        again.extend(partition.deliveries(settle(&done, Settlement::Done(None))));
    }
}

#[test]
fn an_unused_queue_is_evicted_for_a_new_one() {
    let (mut partition, [one, ..]) = partition();
    let queue_id = |number: usize| QueueId { group: "g".into(), queue: format!("queue-{number}").as_str().into() };
    let submit = |number| Command::Queue { id: queue_id(number), op: QueueOp::Submit(submission("work")) };
    for number in 0..QUEUES_MAX - 1 {
        partition.ok(submit(number));
    }
    let consumer = partition.consumer(one);
    assert_eq!(partition.credit(consumer, 1), [], "it has no task");
    let rejected = partition.rejected(submit(QUEUES_MAX));
    assert_eq!(rejected.code, ErrorCode::LimitReached, "all are used: {rejected}");
    partition.ok(queue(QueueOp::Leave([consumer].into())));
    let applied = partition.send(submit(QUEUES_MAX));
    assert!(
        matches!(&applied.events[..], [Event { primitive: of, kind: EventKind::Queue(QueueEvent::Deleted), .. }] if *of == (&id()).into())
    );
    assert_eq!(partition.machine.queues.all().len(), QUEUES_MAX);
}

#[test]
fn a_queue_belongs_to_a_group_and_is_deleted_with_it() {
    let (mut partition, [one, ..]) = partition();
    let elsewhere = QueueId { group: "other".into(), queue: "mail".into() };
    let lost = Command::Queue { id: elsewhere, op: QueueOp::Submit(submission("work")) };
    assert_eq!(partition.rejected(lost).code, ErrorCode::GroupUnknown);
    fill(&mut partition, one);
    let applied = partition.send(op("g", GroupOp::Delete));
    assert_eq!(applied.events.iter().filter(|event| event.kind == EventKind::Queue(QueueEvent::Deleted)).count(), 1);
    assert_eq!(partition.machine.queues, Queues::default());
    partition.ok(Command::CloseSession(one));
}

#[test]
fn results_are_kept_up_to_a_number() {
    let (mut partition, [one, ..]) = partition();
    let consumer = partition.consumer(one);
    partition.credit(consumer, 1);
    let mut first = None;
    for _ in 0..=READ_RESULTS_KEPT {
        let delivered = partition.deliveries(queue(QueueOp::Submit(submission("work"))));
        first.get_or_insert(delivered[0].task);
        partition.ok(settle(&delivered[0], Settlement::Done(None)));
    }
    assert_eq!(partition.task(first.unwrap()), TaskStatus::Unknown);
}

#[test]
fn bad_submissions_name_the_field() {
    let (mut partition, [one, ..]) = partition();
    let consumer = partition.consumer(one);
    let none = partition.rejected(queue(QueueOp::Submit(Submission { attempts_max: 0, ..submission("") })));
    assert!(none.message.starts_with("max_attempts: "), "{none}");
    let much = partition.rejected(queue(QueueOp::Credit { consumer, credit: CREDIT_MAX + 1 }));
    assert_eq!(much, Rejection::new(ErrorCode::InvalidArgument, "credit: is 257; choose up to 256"));
    let gone = partition.rejected(queue(QueueOp::Credit { consumer: ConsumerId(1_000), credit: 1 }));
    assert_eq!(gone.code, ErrorCode::ConsumerUnknown);
}

/// Advances the time by `ms` and returns the deliveries.
pub(super) fn advance_time(partition: &mut Partition, ms: u64) -> Vec<Delivery> {
    partition.now_ms += ms;
    let due: Vec<QueueId> = partition.machine.queues_due(partition.now_ms).cloned().collect();
    due.into_iter().flat_map(|id| partition.deliveries(Command::Queue { id, op: QueueOp::AdvanceTime })).collect()
}

fn with_times(times: TaskTimes) -> Command {
    queue(QueueOp::Submit(Submission { times, ..submission("work") }))
}

#[test]
fn d8_a_delayed_task_is_delivered_when_its_delay_ends() {
    let (mut partition, [one, ..]) = partition();
    let consumer = partition.consumer(one);
    partition.credit(consumer, 1);
    assert_eq!(partition.deliveries(with_times(TaskTimes { delay_ms: 1_000, ..TaskTimes::default() })), []);
    assert_eq!((partition.status().delayed, partition.status().ready, partition.status().held), (1, 0, 0));
    assert_eq!(advance_time(&mut partition, 999), []);
    assert_eq!(advance_time(&mut partition, 1).len(), 1);
    assert_eq!((partition.status().delayed, partition.status().held), (0, 1));
    assert_eq!(partition.machine.queues_due(u64::MAX).count(), 0, "no timer is left");
}

#[test]
fn d8_a_task_that_outlives_its_retention_is_a_dead_letter_and_can_be_redriven() {
    let (mut partition, [one, ..]) = partition();
    let times = TaskTimes { delay_ms: 100, retention_ms: 50, ..TaskTimes::default() };
    let Reply::Task(task) = partition.ok(with_times(times)) else { panic!("expected a task") };
    advance_time(&mut partition, 100);
    assert_eq!(partition.task(task), TaskStatus::Ready);
    advance_time(&mut partition, 50);
    let TaskStatus::Settled(TaskResult::Failed(reason)) = partition.task(task) else { panic!("it has failed") };
    assert!(reason.contains("retention"), "{reason}");
    partition.ok(queue(QueueOp::Redrive(DeadLetterSelection::All)));
    advance_time(&mut partition, 49);
    let consumer = partition.consumer(one);
    let delivered = partition.credit(consumer, 1);
    assert_eq!(delivered[0].task, task, "it has its retention again");
    assert_eq!(advance_time(&mut partition, 1_000), [], "retention does not apply to a held task");
    partition.ok(queue(QueueOp::Credit { consumer, credit: 0 }));
    partition.ok(settle(&delivered[0], Settlement::Requeued));
    advance_time(&mut partition, 49);
    assert_eq!(partition.status().ready, 1, "it waits as long again");
}

#[test]
fn d8_a_retried_extension_is_rejected_once_another_consumer_holds_the_task() {
    let (mut partition, [one, two, _]) = partition();
    let first = partition.consumer(one);
    partition.credit(first, 1);
    let held = partition.deliveries(with_times(TaskTimes { hold_ms: 1_000, ..TaskTimes::default() })).remove(0);
    let op = QueueOp::Extend { task: held.task, attempt: held.attempt, hold_ms: 5_000 };
    let extend = Envelope { request: Some(request(1, 1_000, 1)), command: queue(op) };
    for _ in 0..2 {
        assert!(matches!(partition.apply(&extend).outcome, Ok(Reply::HoldExtended { left_ms: 5_000, .. })));
    }
    let second = partition.consumer(two);
    partition.credit(second, 1);
    partition.ok(settle(&held, Settlement::Requeued));
    assert_eq!(partition.apply(&extend).outcome.unwrap_err().code, ErrorCode::TaskUnknown);
}

#[test]
fn d8_a_consumer_loses_a_task_after_its_hold_time_unless_it_extends_it() {
    let (mut partition, [one, two, _]) = partition();
    let (first, second) = (partition.consumer(one), partition.consumer(two));
    partition.credit(first, 1);
    let delivered = partition.deliveries(with_times(TaskTimes { hold_ms: 1_000, ..TaskTimes::default() }));
    partition.credit(second, 1);
    let extend = |delivery: &Delivery, hold_ms| {
        queue(QueueOp::Extend { task: delivery.task, attempt: delivery.attempt, hold_ms })
    };
    advance_time(&mut partition, 999);
    partition.ok(extend(&delivered[0], 0));
    assert_eq!(advance_time(&mut partition, 999), []);
    partition.ok(extend(&delivered[0], 5_000));
    partition.ok(extend(&delivered[0], 1_000));
    assert_eq!(advance_time(&mut partition, 4_999), [], "an extension never shortens the hold");
    let again = advance_time(&mut partition, 1);
    assert_eq!((again[0].consumer, again[0].attempt), (second, 2));
    assert_eq!(
        partition.rejected(extend(&delivered[0], 0)).code,
        ErrorCode::TaskUnknown,
        "another consumer holds the task"
    );
    let other = partition.submit(submission("other work"));
    assert_eq!(partition.task(other), TaskStatus::Ready, "the overdue attempt still uses the credit");
    let applied = partition.send(settle(&delivered[0], Settlement::Done(None)));
    assert!(matches!(applied.outcome, Ok(Reply::SettledTooLate(why)) if why.code == ErrorCode::TaskUnknown));
    assert_eq!(partition.task(other), TaskStatus::Held, "the late settlement freed the credit");
    partition.ok(settle(&again[0], Settlement::Done(None)));
}

#[test]
fn two_submissions_under_one_key_are_one_task_also_when_it_has_ended() {
    let (mut partition, [one, ..]) = partition();
    let keyed = |key: &str| Submission { key: key.into(), ..submission("work") };
    let first = partition.submit(keyed("order-17"));
    assert_ne!(partition.submit(keyed("order-18")), first);
    assert_ne!(partition.submit(submission("no key")), partition.submit(submission("no key")));
    let consumer = partition.consumer(one);
    let delivered = partition.credit(consumer, 1);
    assert_eq!(partition.submit(keyed("order-17")), first);
    let unasked = partition.submit(Submission { awaits: AwaitMode::Nothing, ..keyed("order-16") });
    assert_eq!(partition.submit(keyed("order-16")), unasked);
    partition.ok(settle(&delivered[0], Settlement::Done(Some("answer".into()))));
    assert_eq!(partition.submit(keyed("order-17")), first);
    assert_eq!(partition.task(first), TaskStatus::Settled(TaskResult::Done(Some("answer".into()))));
    let dead = partition.submit(Submission { attempts_max: 1, ..keyed("order-19") });
    let delivered: Vec<Delivery> = (0..5).flat_map(|_| partition.credit(consumer, 9)).collect();
    let delivered = delivered.iter().find(|delivery| delivery.task == dead).unwrap();
    partition.ok(settle(delivered, Settlement::Failed("no".to_owned())));
    assert_eq!(partition.submit(keyed("order-19")), dead, "it can be redriven");
    partition.ok(queue(QueueOp::Purge(DeadLetterSelection::All)));
    assert_ne!(partition.submit(keyed("order-19")), dead, "a purge frees the key");
    for number in 0..KEYS_KEPT {
        partition.submit(keyed(&number.to_string()));
    }
    assert_ne!(partition.submit(keyed("order-17")), first, "newer keys evicted it");
}

#[test]
fn times_out_of_range_name_the_field() {
    let (mut partition, _) = partition();
    for (times, field) in [
        (
            TaskTimes { delay_ms: TASK_TIME_MS_MAX + 1, ..TaskTimes::default() },
            "delay_ms: is 31622400001; choose up to 31622400000",
        ),
        (TaskTimes { retention_ms: u64::MAX, ..TaskTimes::default() }, "retention_ms: "),
        (TaskTimes { hold_ms: 999, ..TaskTimes::default() }, "hold_ms: is 999; choose 1000 or more"),
    ] {
        let rejected = partition.rejected(with_times(times));
        assert_eq!(rejected.code, ErrorCode::InvalidArgument);
        assert!(rejected.message.starts_with(field), "{rejected}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, failure_persistence: None, ..ProptestConfig::default() })]

    /// For any operations: no task is lost, none is ready while a consumer could take it, and a snapshot holds the
    /// whole state. The witness checks that each completes once.
    #[test]
    fn no_task_is_lost_and_none_waits_in_vain(
        steps in proptest::collection::vec((0..20_u8, 0..200_usize), 1..200),
        raised_at in 0..60_usize,
    ) {
        let (mut partition, sessions) = partition();
        let (mut consumers, mut delivered, mut open) = (Vec::new(), Vec::new(), BTreeSet::new());
        for (index, (step, at)) in steps.into_iter().enumerate() {
            if index == raised_at {
                partition.ok(Command::RaiseVersion(MACHINE_VERSION));
            }
            let pick = |count: usize| at % count.max(1);
            let command = match step {
                0..=4 => {
                    let attempts_max = u32::try_from(at % 3 + 1).unwrap();
                    let priority = u8::try_from(at % 2).unwrap();
                    let ms = |one: usize| u64::try_from(at / one % 3).unwrap() * 1_000;
                    let times = TaskTimes { delay_ms: ms(6), retention_ms: ms(18), hold_ms: ms(54) };
                    QueueOp::Submit(Submission { priority, attempts_max, times, ..submission("work") })
                }
                5 => QueueOp::Consume { session: sessions[at % 3], member: None },
                6 if !consumers.is_empty() => {
                    QueueOp::Credit { consumer: consumers[pick(consumers.len())], credit: u32::try_from(at % 5).unwrap() }
                }
                7 if !consumers.is_empty() => QueueOp::Leave([consumers.swap_remove(pick(consumers.len()))].into()),
                8..=10 if !delivered.is_empty() => {
                    let Delivery { task, attempt, .. } = delivered.swap_remove(pick(delivered.len()));
                    let settlement = [Settlement::Done(None), Settlement::Requeued, Settlement::Failed("no".to_owned())];
                    QueueOp::Settle { task, attempt, settlement: settlement[at % 3].clone() }
                }
                11 | 12 => {
                    partition.now_ms += u64::try_from(at).unwrap() * 10;
                    QueueOp::AdvanceTime
                }
                13 if !delivered.is_empty() => {
                    let Delivery { task, attempt, .. } = delivered[pick(delivered.len())];
                    QueueOp::Extend { task, attempt, hold_ms: 0 }
                }
                14 if index >= raised_at && !open.is_empty() => QueueOp::Cancel(open.iter().nth(pick(open.len())).copied()),
                16 | 17 if index >= raised_at && !delivered.is_empty() => {
                    let Delivery { consumer, task, attempt, .. } = delivered[pick(delivered.len())];
                    QueueOp::Working { consumer, attempts: [(task, attempt)].into() }
                }
                18 if index >= raised_at && !delivered.is_empty() => {
                    let Delivery { task, attempt, .. } = delivered.swap_remove(pick(delivered.len()));
                    let retry = (at % 2 == 0).then_some(RetryPolicy { attempts_max: 2, ..RetryPolicy::fixed(0) });
                    let settlement = Settlement::Errored(Box::new(AttemptError { reason: "x".repeat(at % 3), retry }));
                    QueueOp::Settle { task, attempt, settlement }
                }
                _ => QueueOp::Redrive(DeadLetterSelection::All),
            };
            let applied = partition.send(queue(command.clone()));
            match applied.outcome {
                Ok(Reply::Task(task)) => _ = open.insert(task),
                Ok(Reply::Consumer { consumer, .. }) => consumers.push(consumer),
                Ok(Reply::Done) => {
                    if let QueueOp::Settle { task, settlement: Settlement::Done(_), .. } = command {
                        prop_assert!(open.remove(&task), "{} was done before", task);
                    }
                }
                Ok(Reply::Count(1)) => open.retain(|task| command != QueueOp::Cancel(Some(*task))),
                Ok(Reply::Count(_) | Reply::SettledTooLate(_) | Reply::HoldExtended { .. } | Reply::LostAttempts(_)) => {}
                other => prop_assert!(matches!(&other, Err(why) if why.code == ErrorCode::TaskUnknown), "{:?}", other),
            }
            for event in applied.events {
                if let EventKind::Queue(QueueEvent::Delivered(delivery)) = event.kind {
                    delivered.push(delivery);
                }
            }
            let QueueStatus { ready, delayed, held, dead, .. } = partition.status();
            prop_assert_eq!(ready + delayed + held + dead, open.len() as u64);
            let queue = partition.machine.queues.all().get(&id()).cloned().unwrap_or_default();
            prop_assert!(!queue.has_deliverable_task(), "{} wait", ready);
        }
        prop_assert_eq!(restore(&chunks(&partition.machine)).unwrap(), partition.machine);
    }
}

#[test]
fn a_delivery_concerns_only_the_sidecar_of_its_consumer() {
    let (mut partition, [session, ..]) = partition();
    let consumer = partition.consumer(session);
    partition.ok(queue(QueueOp::Credit { consumer, credit: 1 }));
    let delivered = partition.send(queue(QueueOp::Submit(submission("a")))).events.remove(0);
    let EventKind::Queue(QueueEvent::Delivered(delivery)) = &delivered.kind else { panic!("{delivered:?}") };
    let settled = partition.send(settle(delivery, Settlement::Done(None))).events.remove(0);
    let is_elsewhere = |event, sidecar: &str| partition.machine.is_delivered_elsewhere(event, &sidecar.into());
    assert!(!is_elsewhere(&delivered, "pod-1"));
    assert!(is_elsewhere(&delivered, "pod-2"));
    assert!(!is_elsewhere(&settled, "pod-2"), "a producer on any sidecar may wait for the result");
}

#[test]
fn the_time_since_a_backup_counts_against_delays_and_retentions() {
    const MINUTE_MS: u64 = 60_000;
    let mut partition = Partition::newest();
    partition.ok(create("g"));
    let timed = |delay_minutes, retention_minutes| {
        let (delay_ms, retention_ms) = (delay_minutes * MINUTE_MS, retention_minutes * MINUTE_MS);
        Submission { times: TaskTimes { delay_ms, retention_ms, ..TaskTimes::default() }, ..submission("code") }
    };
    for task in [timed(0, 5), timed(0, 15), timed(5, 0), timed(15, 0), timed(0, 0)] {
        partition.submit(task);
    }

    let mut backup = partition.machine;
    backup.age_entries(partition.now_ms + 10 * MINUTE_MS, true);
    let QueueStatus { dead, ready, delayed, .. } = Partition::with(restored_at(backup, TODAY_MS)).status();
    assert_eq!((dead, ready, delayed), (1, 3, 1));
}
