//! How long the idempotency keys of tasks are kept.

use super::queues::{id, queue, submission};
use super::*;
use crate::command::{Addressee, AwaitMode, QueueOp, Settlement, Submission};
use crate::ids::{QueueName, TaskId};
use crate::limits::{KEY_KEPT_MS, KEYS_KEPT, KEYS_OF_PARTITION_BYTES_MAX, NAME_BYTES_MAX, QUEUES_MAX};

fn keyed(key: &str) -> Submission {
    Submission { key: key.into(), awaits: AwaitMode::Nothing, ..submission("work") }
}

/// A task for all members of a group without members ends at once.
fn ending_at_once(key: &str) -> Submission {
    Submission { to: Addressee::Everyone, ..keyed(key) }
}

fn submit_to(queue: usize, submission: Submission) -> Command {
    Command::Queue { id: QueueId { queue: QueueName(format!("job-{queue}")), ..id() }, op: QueueOp::Submit(submission) }
}

fn with_group(version: u32) -> Partition {
    let mut partition = Partition::new();
    partition.ok(Command::RaiseVersion(version));
    partition.ok(create("g"));
    partition
}

/// Returns whether a submission makes a task.
fn is_new(partition: &mut Partition, submission: Submission) -> bool {
    matches!(partition.unwitnessed(None, queue(QueueOp::Submit(submission))).unwrap(), Reply::Task(_))
}

/// Lets time pass, and fires the timers as the leader does.
fn pass(partition: &mut Partition, ms: u64) {
    partition.now_ms += ms;
    partition.machine.set_time(partition.now_ms);
    while partition.machine.queues.due(partition.now_ms).next().is_some() {
        partition.ok(queue(QueueOp::AdvanceTime));
    }
}

fn ack(partition: &mut Partition, task: TaskId) {
    partition.ok(queue(QueueOp::Settle { task, attempt: 1, settlement: Settlement::Done(None) }));
}

#[test]
fn a_waiting_task_keeps_its_key_in_a_queue_of_any_length_and_at_any_age() {
    let mut partition = with_group(MACHINE_VERSION);
    let keys = || (0..KEYS_KEPT + 1_000).map(|number| keyed(&format!("user-{number}")));
    assert!(keys().all(|task| is_new(&mut partition, task)));

    pass(&mut partition, 100 * KEY_KEPT_MS);
    assert!(!keys().any(|task| is_new(&mut partition, task)));
    partition.assert_restorable();
}

#[test]
fn a_key_outlives_its_task_for_the_stated_time_and_the_newest_keys_stay_beyond_it() {
    let mut partition = with_group(MACHINE_VERSION);
    let first = partition.submit(keyed("first"));
    pass(&mut partition, 2 * KEY_KEPT_MS);
    let session = partition.session("pod");
    let consumer = partition.consumer(session);
    partition.credit(consumer, 1);
    ack(&mut partition, first);
    assert!((0..KEYS_KEPT).all(|number| is_new(&mut partition, ending_at_once(&number.to_string()))));
    partition.assert_restorable();

    pass(&mut partition, KEY_KEPT_MS - 1);
    assert!(!is_new(&mut partition, keyed("first")));
    pass(&mut partition, 100 * KEY_KEPT_MS);
    assert!(!is_new(&mut partition, keyed("0")));
    assert!(is_new(&mut partition, keyed("first")));
    partition.assert_restorable();
}

#[test]
fn the_keys_from_before_an_upgrade_expire_only_if_their_tasks_have_ended() {
    let mut partition = with_group(version::LASTING_KEYS - 1);
    assert!(is_new(&mut partition, keyed("waiting")) && is_new(&mut partition, ending_at_once("ended")));
    partition.ok(Command::RaiseVersion(MACHINE_VERSION));
    assert!((0..KEYS_KEPT).all(|number| is_new(&mut partition, keyed(&number.to_string()))));

    pass(&mut partition, 2 * KEY_KEPT_MS);
    assert!(!is_new(&mut partition, keyed("waiting")) && is_new(&mut partition, keyed("ended")));
}

#[test]
fn a_queue_with_a_recent_key_is_not_evicted_for_a_new_one() {
    let mut partition = with_group(MACHINE_VERSION);
    for number in 0..QUEUES_MAX {
        partition.ok(submit_to(number, ending_at_once("once")));
    }
    let further = || submit_to(QUEUES_MAX, keyed(""));
    assert_limit_reached(&partition.rejected(further()), QUEUES_MAX);
    assert!(matches!(partition.ok(submit_to(0, keyed("once"))), Reply::DuplicateTask(_)));

    pass(&mut partition, KEY_KEPT_MS);
    partition.ok(further());
}

#[test]
fn at_the_limit_of_keys_a_new_one_is_rejected_until_an_old_one_expires() {
    let mut partition = with_group(MACHINE_VERSION);
    let long = |number: usize| ending_at_once(&format!("{number:0NAME_BYTES_MAX$}"));
    let fitting = KEYS_OF_PARTITION_BYTES_MAX / NAME_BYTES_MAX;
    assert!((0..fitting).all(|number| is_new(&mut partition, long(number))));

    assert_limit_reached(&partition.rejected(submit_to(1, long(fitting))), KEYS_OF_PARTITION_BYTES_MAX);
    assert!(!is_new(&mut partition, long(0)), "a duplicate needs no room");
    assert!(is_new(&mut partition, keyed("")), "nor does a task without a key");

    partition.now_ms += KEY_KEPT_MS;
    partition.ok(submit_to(1, long(fitting)));
}
