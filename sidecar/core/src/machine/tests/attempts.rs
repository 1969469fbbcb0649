//! Which deliveries use up a task's attempts and hold time, and the backoff between attempts.

use std::collections::VecDeque;

use super::queues::{advance_time, id, partition, queue, settle, submission};
use super::*;
use crate::command::{Delivery, QueueOp, Settlement, Submission, TaskResult, TaskStatus, TaskTimes};
use crate::ids::{ConsumerId, TaskId};
use crate::limits::{
    ISOLATION_MS, PARKED_MS, REQUEUE_BACKOFF_MS_MAX, STRANDED_HOLDS_UNTIL_MOVED, STRANDED_HOLDS_UNTIL_REPEATED,
};

const HOLD_MS: u64 = 1_000;

fn raised() -> (Partition, SessionId) {
    at_version(MACHINE_VERSION)
}

fn at_version(version: u32) -> (Partition, SessionId) {
    let (mut partition, [session, ..]) = partition();
    partition.ok(Command::RaiseVersion(version));
    (partition, session)
}

fn submit(partition: &mut Partition, count: usize, attempts_max: u32, hold_ms: u64) -> Vec<TaskId> {
    let times = TaskTimes { hold_ms, ..TaskTimes::default() };
    (0..count).map(|_| partition.submit(Submission { attempts_max, times, ..submission("work") })).collect()
}

fn start(partition: &mut Partition, session: SessionId, credit: u32) -> (ConsumerId, VecDeque<Delivery>) {
    let consumer = partition.consumer(session);
    (consumer, partition.credit(consumer, credit).into())
}

fn stop(partition: &mut Partition, consumer: ConsumerId) {
    partition.ok(queue(QueueOp::Leave([consumer].into())));
}

fn ack(partition: &mut Partition, delivery: &Delivery) -> Vec<Delivery> {
    partition.machine.queues.check_held(&id(), delivery.task, delivery.attempt).expect("the ack is in time");
    partition.deliveries(settle(delivery, Settlement::Done(None)))
}

fn dead(partition: &Partition) -> Vec<TaskId> {
    partition.machine.queues.dead_letters(&id(), TaskId(0), 100).letters.iter().map(|letter| letter.task).collect()
}

#[test]
fn graceful_restarts_use_no_attempt() {
    for credit in [1, 10] {
        let (mut partition, session) = raised();
        for (round, task) in (1..).zip(submit(&mut partition, 10, 1, 0)) {
            let (consumer, delivered) = start(&mut partition, session, credit);
            assert_eq!((delivered[0].task, delivered[0].attempt), (task, round.min(credit + 1)), "the fence rises");
            ack(&mut partition, &delivered[0]);
            stop(&mut partition, consumer);
        }
        assert_eq!(dead(&partition), []);
    }
}

/// Starts `count` consumers, and returns the task that each works on.
fn busy_workers(partition: &mut Partition, session: SessionId, count: usize) -> Vec<Delivery> {
    submit(partition, count, 1, 0);
    (0..count).map(|_| start(partition, session, 1).1[0].clone()).collect()
}

fn finish_and_stop(partition: &mut Partition, working: &[Delivery]) {
    for delivery in working {
        ack(partition, delivery);
        stop(partition, delivery.consumer);
    }
}

#[test]
fn many_graceful_stops_cause_no_dead_letter_from_version_4_on() {
    for (version, waiting, expected) in
        [(version::PARKED_TASKS, 1, 0), (version::PARKED_TASKS, 40, 0), (version::PARKED_TASKS - 1, 40, 20)]
    {
        let (mut partition, session) = at_version(version);
        let working = busy_workers(&mut partition, session, 60);
        submit(&mut partition, waiting, 1, 0);
        finish_and_stop(&mut partition, &working);
        assert_eq!(dead(&partition).len(), expected);
        assert_eq!(restore(&chunks(&partition.machine)).unwrap(), partition.machine);
        assert_eq!(start(&mut partition, session, 40).1.len(), waiting - expected, "a new consumer does not wait");
    }
}

#[test]
fn the_idle_consumer_that_requeued_a_task_does_not_keep_it_from_being_parked() {
    let (mut partition, session) = raised();
    let working = busy_workers(&mut partition, session, 30);
    submit(&mut partition, 1, 5, 0);
    let (_, delivered) = start(&mut partition, session, 1);
    partition.ok(settle(&delivered[0], Settlement::Delayed { delay_ms: 0 }));
    finish_and_stop(&mut partition, &working);
    assert_eq!((dead(&partition), advance_time(&mut partition, PARKED_MS).len()), (vec![], 1));
}

#[test]
fn a_parked_task_that_crashes_a_new_consumer_becomes_a_dead_letter() {
    let (mut partition, session) = raised();
    let working = busy_workers(&mut partition, session, 3);
    let tasks = submit(&mut partition, 5, 3, 0);
    finish_and_stop(&mut partition, &working);
    let (consumer, _) = start(&mut partition, session, 10);
    stop(&mut partition, consumer);
    assert_eq!(dead(&partition), tasks[..1]);
}

#[test]
fn a_task_that_crashes_only_busy_consumers_becomes_a_dead_letter_in_the_end() {
    let (mut partition, session) = raised();
    let working = busy_workers(&mut partition, session, 23);
    let tasks = submit(&mut partition, 5, 5, 0);
    for worker in working.chunks(1) {
        assert_eq!(dead(&partition), []);
        finish_and_stop(&mut partition, worker);
        advance_time(&mut partition, PARKED_MS);
    }
    assert_eq!(dead(&partition), tasks[..1]);
}

#[test]
fn a_new_consumer_does_not_shorten_the_requeue_delay_of_a_task_that_was_parked() {
    let (mut partition, session) = raised();
    let working = busy_workers(&mut partition, session, 3);
    submit(&mut partition, 1, 5, 0);
    finish_and_stop(&mut partition, &working);
    let (_, delivered) = start(&mut partition, session, 1);
    partition.ok(settle(&delivered[0], Settlement::Delayed { delay_ms: 400 }));
    assert_eq!(start(&mut partition, session, 1).1, []);
}

#[test]
fn only_the_task_that_crashes_its_consumers_becomes_a_dead_letter() {
    for (is_parallel, attempts_max, expected_crashes) in [(false, 5, 5), (false, 1, 2), (true, 5, 7), (true, 2, 4)] {
        let (mut partition, session) = raised();
        let poison = submit(&mut partition, 10, attempts_max, 0)[6];
        let mut crashes = 0;
        while partition.status().ready > 0 && crashes < 20 {
            let (consumer, mut delivered) = start(&mut partition, session, 10);
            while let Some(next) = delivered.pop_front() {
                if next.task == poison || (is_parallel && delivered.iter().any(|other| other.task == poison)) {
                    crashes += 1;
                    break;
                }
                delivered.extend(ack(&mut partition, &next));
            }
            stop(&mut partition, consumer);
            advance_time(&mut partition, REQUEUE_BACKOFF_MS_MAX);
        }
        assert_eq!((dead(&partition), crashes), (vec![poison], expected_crashes), "parallel: {is_parallel}");
    }
}

#[test]
fn a_task_that_takes_down_the_sidecar_too_becomes_a_dead_letter() {
    let (mut partition, _) = raised();
    let tasks = submit(&mut partition, 3, 1, 0);
    for _ in 0..3 {
        assert_eq!(dead(&partition), []);
        let session = partition.session("worker");
        start(&mut partition, session, 10);
        partition.ok(Command::ExpireSessions(vec![session]));
    }
    assert_eq!(dead(&partition), tasks[..1]);
}

#[test]
fn isolation_delays_a_consumer_of_batches_only_briefly() {
    let (mut partition, session) = raised();
    submit(&mut partition, 4, 5, 0);
    for _ in 0..2 {
        let (consumer, delivered) = start(&mut partition, session, 4);
        assert_eq!(delivered.len(), 4);
        stop(&mut partition, consumer);
    }
    assert_eq!(partition.status().delayed, 1, "the task that lost two attempts backs off");
    assert_eq!(start(&mut partition, session, 4).1.len(), 1);
    assert_eq!(restore(&chunks(&partition.machine)).unwrap(), partition.machine);
    assert_eq!(advance_time(&mut partition, ISOLATION_MS).len(), 3);
}

#[test]
fn a_delivery_to_a_consumer_that_had_ended_does_not_count() {
    let (mut partition, session) = raised();
    let (consumer, _) = start(&mut partition, session, 1);
    let received = partition.machine.revision();
    submit(&mut partition, 1, 1, 0);
    partition.ok(queue(QueueOp::Disconnect([(consumer, received)].into())));
    assert_eq!(partition.status().ready, 1);
}

#[test]
fn a_slow_task_costs_the_tasks_behind_it_nothing() {
    let (mut partition, session) = raised();
    let tasks = submit(&mut partition, 5, 1, HOLD_MS);
    let (_, delivered) = start(&mut partition, session, 5);
    for _ in 0..10 {
        assert_eq!(advance_time(&mut partition, HOLD_MS), []);
    }
    advance_time(&mut partition, HOLD_MS - 1);
    assert!(matches!(partition.ok(settle(&delivered[0], Settlement::Done(None))), Reply::SettledTooLate(_)));
    for delivery in delivered.range(1..) {
        advance_time(&mut partition, HOLD_MS - 1);
        ack(&mut partition, delivery);
    }
    assert_eq!(dead(&partition), tasks[..1]);
}

#[test]
fn tasks_behind_a_hung_one_move_to_a_responsive_consumer_with_all_their_attempts() {
    let (mut partition, session) = raised();
    let tasks = submit(&mut partition, 5, 1, HOLD_MS);
    start(&mut partition, session, 10);
    let (other, _) = start(&mut partition, session, 10);
    for _ in 0..STRANDED_HOLDS_UNTIL_MOVED {
        assert_eq!(advance_time(&mut partition, HOLD_MS), []);
    }
    let moved = advance_time(&mut partition, HOLD_MS);
    assert_eq!(moved.iter().map(|it| (it.consumer, it.attempt)).collect::<Vec<_>>(), [(other, 2); 4]);
    assert_eq!(dead(&partition), tasks[..1]);
}

#[test]
fn a_task_that_hangs_its_only_consumer_becomes_a_dead_letter() {
    let (mut partition, session) = raised();
    start(&mut partition, session, 10);
    for _ in 0..2 {
        let task = submit(&mut partition, 1, 3, HOLD_MS)[0];
        let quick = partition.deliveries(queue(QueueOp::Submit(submission("quick"))));
        ack(&mut partition, &quick[0]);
        for _ in 0..3 {
            advance_time(&mut partition, HOLD_MS);
        }
        assert_eq!(dead(&partition).last(), Some(&task));
    }
}

#[test]
fn the_attempt_after_a_late_ack_has_its_whole_hold_time() {
    let (mut partition, session) = raised();
    submit(&mut partition, 1, 2, HOLD_MS);
    let (_, delivered) = start(&mut partition, session, 10);
    let again = advance_time(&mut partition, HOLD_MS);
    advance_time(&mut partition, HOLD_MS - 1);
    partition.ok(settle(&delivered[0], Settlement::Done(None)));
    advance_time(&mut partition, HOLD_MS - 1);
    ack(&mut partition, &again[0]);
}

#[test]
fn extending_a_task_starts_its_hold_time_and_that_of_earlier_ones() {
    let (mut partition, session) = raised();
    let tasks = submit(&mut partition, 5, 1, HOLD_MS);
    start(&mut partition, session, 5);
    let extended = partition.ok(queue(QueueOp::Extend { task: tasks[2], attempt: 1, hold_ms: 0 }));
    assert!(matches!(extended, Reply::HoldExtended { left_ms: HOLD_MS, .. }));
    advance_time(&mut partition, HOLD_MS);
    assert_eq!(dead(&partition), tasks[..3]);
}

#[test]
fn tasks_held_at_version_1_keep_their_timers_and_their_attempts() {
    let (mut partition, [session, ..]) = partition();
    submit(&mut partition, 2, 1, 0);
    let timed = submit(&mut partition, 1, 1, HOLD_MS);
    let (consumer, _) = start(&mut partition, session, 3);
    partition.ok(Command::RaiseVersion(version::BEGUN_TASKS));
    advance_time(&mut partition, HOLD_MS);
    stop(&mut partition, consumer);
    assert_eq!(dead(&partition), timed);
}

#[test]
fn the_requeue_backoff_doubles_unless_the_consumer_chooses_a_delay() {
    let (mut partition, session) = raised();
    let times = TaskTimes { retention_ms: 100, ..TaskTimes::default() };
    partition.submit(Submission { attempts_max: 100, times, ..submission("work") });
    let mut held = start(&mut partition, session, 1).1[0].clone();
    let backoffs = (0..70).map(|used: u32| (Settlement::Requeued, (250 << used.min(20)).min(REQUEUE_BACKOFF_MS_MAX)));
    for (settlement, pause_ms) in backoffs.chain([(Settlement::Delayed { delay_ms: 400 }, 400)]) {
        assert_eq!(partition.deliveries(settle(&held, settlement)), []);
        assert_eq!(advance_time(&mut partition, pause_ms - 1), []);
        held = advance_time(&mut partition, 1).remove(0);
    }
    assert_eq!(partition.deliveries(settle(&held, Settlement::Delayed { delay_ms: 0 })).len(), 1);
}

#[test]
fn tasks_that_the_only_consumer_dropped_are_delivered_again() {
    let (mut partition, session) = raised();
    let tasks = submit(&mut partition, 2, 5, HOLD_MS);
    start(&mut partition, session, 20);
    advance_time(&mut partition, HOLD_MS);
    for _ in 0..=STRANDED_HOLDS_UNTIL_REPEATED {
        for delivery in advance_time(&mut partition, HOLD_MS) {
            ack(&mut partition, &delivery);
        }
    }
    assert!(tasks.iter().all(|task| partition.task(*task) == TaskStatus::Settled(TaskResult::Done(None))));
}
