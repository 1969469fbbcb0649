//! How long the results of tasks are kept.

use bytes::Bytes;

use super::queues::{advance_time, id, queue, raised, submission};
use super::*;
use crate::capacity::WriteClass;
use crate::command::{Addressee, AwaitMode, QueueOp, Settlement, Submission, TaskResult, TaskStatus};
use crate::ids::{QueueName, TaskId};
use crate::limits::{
    PROTECTED_BYTES_MAX, PROTECTED_SUBMIT_BYTES_MAX, QUEUES_MAX, READ_RESULTS_KEPT, SMALL_REPLY_BYTES_MAX,
    UNREAD_EXPIRES_MS, UNREAD_KEPT_MS, UNREAD_SMALL_BYTES_MAX, VALUE_BYTES_MAX,
};

static ZEROS: [u8; VALUE_BYTES_MAX] = [0; VALUE_BYTES_MAX];

fn reply(task: TaskId, bytes: usize) -> Command {
    queue(QueueOp::Settle { task, attempt: 1, settlement: Settlement::Done(Some(Bytes::from_static(&ZEROS[..bytes]))) })
}

fn with_consumer() -> Partition {
    let (mut partition, session) = raised();
    let consumer = partition.consumer(session);
    partition.credit(consumer, 1);
    partition
}

fn complete(partition: &mut Partition, count: usize, bytes: usize) -> Vec<TaskId> {
    let tasks: Vec<TaskId> = (0..count).map(|_| partition.submit(submission("work"))).collect();
    for task in &tasks {
        partition.ok(reply(*task, bytes));
    }
    tasks
}

fn kept(partition: &Partition, tasks: &[TaskId]) -> usize {
    tasks.iter().filter(|task| matches!(partition.task(**task), TaskStatus::Settled(_))).count()
}

fn submit_to(number: usize) -> Command {
    let id = QueueId { queue: QueueName(format!("queue-{number}")), ..id() };
    Command::Queue { id, op: QueueOp::Submit(submission("work")) }
}

#[test]
fn unread_large_results_reject_submissions_until_they_are_read_or_abandoned() {
    let mut partition = with_consumer();
    let tasks = complete(&mut partition, PROTECTED_SUBMIT_BYTES_MAX / VALUE_BYTES_MAX, VALUE_BYTES_MAX);
    let submit = || queue(QueueOp::Submit(submission("work")));
    assert_limit_reached(&partition.rejected(submit()), PROTECTED_SUBMIT_BYTES_MAX);
    partition.ok(submit_to(1));
    partition.ok(queue(QueueOp::MarkRead([tasks[9]].into())));
    complete(&mut partition, 1, VALUE_BYTES_MAX);
    partition.submit(Submission { awaits: AwaitMode::Nothing, ..submission("work") });
    partition.now_ms += UNREAD_KEPT_MS - 1;
    assert_eq!(partition.rejected(submit()).code, ErrorCode::LimitReached);
    assert_eq!(kept(&partition, &tasks), tasks.len(), "the one that was read can be read again");
    partition.now_ms += 1;
    partition.ok(submit());
    assert_eq!(kept(&partition, &tasks), tasks.len() - 1);
}

#[test]
fn a_reply_that_cannot_be_kept_is_rejected_and_drops_no_other() {
    let mut partition = with_consumer();
    let count = PROTECTED_BYTES_MAX / VALUE_BYTES_MAX;
    let tasks: Vec<TaskId> = (0..=count).map(|_| partition.submit(submission("work"))).collect();
    for task in &tasks[..count] {
        partition.ok(reply(*task, VALUE_BYTES_MAX));
    }
    assert_limit_reached(&partition.rejected(reply(tasks[count], VALUE_BYTES_MAX)), PROTECTED_BYTES_MAX);
    partition.ok(queue(QueueOp::MarkRead([tasks[0]].into())));
    partition.ok(reply(tasks[count], VALUE_BYTES_MAX));
    assert_eq!(kept(&partition, &tasks), tasks.len());
}

#[test]
fn small_unread_results_block_no_producer_and_evict_no_large_result() {
    let mut partition = with_consumer();
    let large = complete(&mut partition, 1, SMALL_REPLY_BYTES_MAX + 1);
    let small = complete(&mut partition, UNREAD_SMALL_BYTES_MAX / SMALL_REPLY_BYTES_MAX, SMALL_REPLY_BYTES_MAX);
    complete(&mut partition, 1, 0);
    assert!((43_000..small.len()).contains(&kept(&partition, &small)));
    partition.ok(queue(QueueOp::MarkRead(small.iter().copied().collect())));
    assert_eq!((kept(&partition, &small), kept(&partition, &large)), (READ_RESULTS_KEPT, 1));
}

#[test]
fn a_queue_with_an_unread_large_result_is_not_evicted() {
    let mut partition = with_consumer();
    let tasks = complete(&mut partition, 1, VALUE_BYTES_MAX);
    let sessions = partition.machine.sessions().iter().map(|session| session.id).collect();
    partition.ok(Command::ExpireSessions(sessions));
    for number in 1..QUEUES_MAX {
        partition.ok(submit_to(number));
    }
    assert_eq!(partition.rejected(submit_to(0)).code, ErrorCode::LimitReached);
    partition.ok(queue(QueueOp::MarkRead([tasks[0]].into())));
    partition.ok(submit_to(0));
}

#[test]
fn a_cancelled_broadcast_task_has_a_result_and_frees_its_key() {
    let (mut partition, session) = raised();
    let members = [partition.join("g", session), partition.join("g", session)];
    let for_all = || Submission { to: Addressee::Everyone, key: "reload".into(), ..submission("work") };
    let (task, other) = (partition.submit(for_all()), partition.submit(submission("other")));
    assert_eq!(partition.ok(queue(QueueOp::Cancel(Some(task)))), Reply::Count(2));
    let TaskStatus::Settled(TaskResult::Members(results)) = partition.task(task) else { panic!("it has ended") };
    assert!(results.keys().eq(&members));
    assert_eq!(partition.task(other), TaskStatus::Ready);
    assert_ne!(partition.submit(for_all()), task);
}

#[test]
fn a_large_reply_needs_memory_and_frees_it_after_a_day() {
    let mut partition = with_consumer();
    let task = partition.submit(submission("work"));
    let class = |bytes| WriteClass::classify(&reply(task, bytes), &partition.machine);
    assert_eq!((class(2), class(VALUE_BYTES_MAX)), (WriteClass::Essential, WriteClass::Coordination));
    partition.ok(reply(task, VALUE_BYTES_MAX));
    advance_time(&mut partition, UNREAD_EXPIRES_MS - 1);
    assert_eq!(kept(&partition, &[task]), 1);
    advance_time(&mut partition, 1);
    assert_eq!(kept(&partition, &[task]), 0);
}

#[test]
fn small_requested_replies_are_kept_and_their_limit_rejects_the_submission() {
    let mut partition = with_consumer();
    let request = || Submission { awaits: AwaitMode::Reply, ..submission("work") };
    let complete_request = |partition: &mut Partition| {
        let task = partition.submit(request());
        partition.ok(reply(task, SMALL_REPLY_BYTES_MAX));
        task
    };
    let of_second_version = complete_request(&mut partition);
    partition.ok(Command::RaiseVersion(version::PROTECTED_REPLIES));
    let mut requested = vec![complete_request(&mut partition)];
    partition.machine = restore(&chunks(&partition.machine)).unwrap();
    complete(&mut partition, UNREAD_SMALL_BYTES_MAX / SMALL_REPLY_BYTES_MAX, SMALL_REPLY_BYTES_MAX);
    assert_eq!((kept(&partition, &[of_second_version]), kept(&partition, &requested)), (0, 1));

    let large = PROTECTED_SUBMIT_BYTES_MAX / VALUE_BYTES_MAX - 1;
    complete(&mut partition, large, VALUE_BYTES_MAX);
    // A result counts with its reply and 128 bytes.
    let fitting = (VALUE_BYTES_MAX - large * 128) / (SMALL_REPLY_BYTES_MAX + 128);
    requested.extend((0..fitting).map(|_| complete_request(&mut partition)));
    assert_eq!(partition.rejected(queue(QueueOp::Submit(request()))).code, ErrorCode::LimitReached);
    assert_eq!(kept(&partition, &requested), requested.len());
}

#[test]
fn a_cancelled_request_does_not_keep_its_queue_in_use() {
    let (mut partition, _) = raised();
    partition.ok(Command::RaiseVersion(version::PROTECTED_REPLIES));
    let task = partition.submit(Submission { awaits: AwaitMode::Reply, ..submission("work") });
    partition.ok(queue(QueueOp::Cancel(Some(task))));
    for number in 0..QUEUES_MAX {
        partition.ok(submit_to(number));
    }
    assert_eq!(kept(&partition, &[task]), 0);
}

#[test]
fn a_result_that_a_producer_has_waited_for_outlasts_those_that_nobody_asked_for() {
    let mut partition = with_consumer();
    partition.ok(Command::RaiseVersion(MACHINE_VERSION));
    let [ended, unasked] = complete(&mut partition, 2, 1)[..] else { panic!() };
    let running = partition.submit(submission("work"));
    partition.ok(queue(QueueOp::Await([ended, running].into())));
    partition.assert_restorable();
    partition.ok(reply(running, 1));

    complete(&mut partition, UNREAD_SMALL_BYTES_MAX / SMALL_REPLY_BYTES_MAX, SMALL_REPLY_BYTES_MAX);
    assert_eq!([ended, running, unasked].map(|task| kept(&partition, &[task])), [1, 1, 0]);

    partition.ok(Command::CloseSession(partition.machine.sessions()[0].id));
    for number in 1..QUEUES_MAX {
        partition.ok(submit_to(number));
    }
    assert_eq!(partition.rejected(submit_to(QUEUES_MAX)).code, ErrorCode::LimitReached, "the idle queue stays");
}

#[test]
fn large_results_that_nobody_asked_for_give_way_instead_of_causing_a_refusal() {
    let mut partition = with_consumer();
    partition.ok(Command::RaiseVersion(MACHINE_VERSION));
    let requested = partition.submit(Submission { awaits: AwaitMode::Reply, ..submission("work") });
    partition.ok(reply(requested, VALUE_BYTES_MAX));
    let awaited = complete(&mut partition, 1, VALUE_BYTES_MAX);
    partition.ok(queue(QueueOp::Await([awaited[0]].into())));

    let unasked = complete(&mut partition, PROTECTED_BYTES_MAX / VALUE_BYTES_MAX + 9, VALUE_BYTES_MAX);
    partition.submit(submission("work"));
    let fitting = PROTECTED_SUBMIT_BYTES_MAX / VALUE_BYTES_MAX - 3;
    let (oldest, newest) = unasked.split_at(unasked.len() - fitting);
    assert_eq!([oldest, newest, &awaited, &[requested]].map(|tasks| kept(&partition, tasks)), [0, fitting, 1, 1]);
}

#[test]
fn only_requested_results_refuse_a_reply_and_only_a_requested_one() {
    let mut partition = with_consumer();
    partition.ok(Command::RaiseVersion(MACHINE_VERSION));
    let count = PROTECTED_BYTES_MAX / VALUE_BYTES_MAX;
    let mut submit = |awaits| partition.submit(Submission { awaits, ..submission("work") });
    let requested: Vec<TaskId> = (0..count).map(|_| submit(AwaitMode::Reply)).collect();
    let [first, second, last] = [AwaitMode::Completion, AwaitMode::Completion, AwaitMode::Reply].map(submit);

    for task in requested.iter().chain([&first, &second]) {
        partition.ok(reply(*task, VALUE_BYTES_MAX));
    }
    assert_eq!((kept(&partition, &requested), kept(&partition, &[first])), (count, 0));
    assert_eq!(partition.rejected(reply(last, VALUE_BYTES_MAX)).code, ErrorCode::LimitReached);
}

#[test]
fn a_large_result_that_nobody_asked_for_refuses_no_new_queue() {
    let mut partition = with_consumer();
    partition.ok(Command::RaiseVersion(MACHINE_VERSION));
    let tasks = complete(&mut partition, 1, SMALL_REPLY_BYTES_MAX + 1);
    partition.assert_restorable();
    partition.ok(Command::CloseSession(partition.machine.sessions()[0].id));
    for number in 0..QUEUES_MAX {
        partition.ok(submit_to(number));
    }
    assert_eq!(kept(&partition, &tasks), 0);
}
