//! Schedules of queues, with the steps that a leader decides.

use super::queues::{id as queue, settle};
use super::*;
use crate::command::{
    DeadLetterSelection, MissedPolicy, QueueOp, QueueSettings, Recurrence, ScheduleSpec, Settlement, TaskTimes,
};
use crate::due_times;
use crate::ids::TaskId;
use crate::limits::SCHEDULES_MAX;

fn set(recurrence: Recurrence, missed: MissedPolicy, grace_ms: u64) -> Command {
    let (value, times) = ("report".into(), TaskTimes::default());
    let spec = ScheduleSpec {
        recurrence,
        missed,
        grace_ms,
        value,
        priority: 0,
        attempts_max: 5,
        times,
        forbids_overlap: false,
    };
    Command::Schedule { queue: queue(), name: "s".into(), op: ScheduleOp::Set(Box::new(spec)) }
}

/// Sets a schedule at 1,000, and lets leaders look at it at these times. Each step is proposed twice. Returns the due times
/// of the tasks.
fn due_times_of(set: &Command, clock: &[u64]) -> Vec<u64> {
    let mut partition = Partition::newest();
    partition.ok(create("g"));
    partition.ok(set.clone());
    for &now_ms in clock {
        partition.now_ms = now_ms;
        partition.ok(set.clone());
        loop {
            let Some((_, schedule)) = partition.machine.schedules_due(now_ms).next() else { break };
            let op = ScheduleOp::Advance {
                if_revision: schedule.revision,
                step: due_times::step(schedule, now_ms).unwrap(),
            };
            let command = Command::Schedule { queue: queue(), name: "s".into(), op };
            partition.ok(command.clone());
            partition.ok(command);
        }
        partition.assert_restorable();
    }
    let tasks = partition.machine.queues.waiting_tasks(&queue(), TaskId(0), 100).tasks;
    let due_of = |task| partition.machine.queues.all().get(&queue()).unwrap().due_times.get(&task).unwrap().due_ms;
    let due_ms = tasks.iter().map(|it| due_of(it.task)).collect();
    partition.ok(op("g", GroupOp::Delete));
    assert!(partition.machine.schedules_due(u64::MAX).next().is_none(), "a schedule goes with its group");
    due_ms
}

#[test]
fn a_clock_that_steps_back_repeats_no_due_time() {
    let every_second = set(Recurrence::Interval(1_000), MissedPolicy::One, 0);
    assert_eq!(due_times_of(&every_second, &[1_999, 2_000, 3_010, 1_500, 2_000, 3_000, 4_000]), [2_000, 3_000, 4_000]);
}

#[test]
fn a_schedule_goes_on_after_a_leap_and_skips_only_the_due_times_that_have_had_a_task() {
    let every_minute = set(Recurrence::Interval(60_000), MissedPolicy::One, 0);
    let in_minutes = |clock: &[u64]| {
        let clock: Vec<u64> = clock.iter().map(|minute| minute * 60_000).collect();
        Vec::from_iter(due_times_of(&every_minute, &clock).into_iter().map(|due_ms| due_ms / 60_000))
    };
    assert_eq!(in_minutes(&[1, 5, 6, 2, 3, 4, 5, 6, 7]), [1, 5, 6, 2, 3, 4, 7]);
    assert_eq!(in_minutes(&[1, 90, 2, 50, 3, 50, 51, 90, 91]), [1, 90, 2, 50, 3, 51, 91]);
}

#[test]
fn an_outage_gets_one_task_or_none_and_a_delay_within_the_grace_gets_all() {
    let after_outage =
        |missed, grace_ms| due_times_of(&set(Recurrence::Interval(1_000), missed, grace_ms), &[4_500, 5_000]);
    assert_eq!(after_outage(MissedPolicy::One, 0), [4_000, 5_000]);
    assert_eq!(after_outage(MissedPolicy::None, 0), [5_000]);
    assert_eq!(after_outage(MissedPolicy::None, 3_000), [2_000, 3_000, 4_000, 5_000]);
}

#[test]
fn a_cron_expression_follows_its_time_zone() {
    let cron = Recurrence::Cron { expression: "30 0 6 * * *".to_owned(), time_zone: "Asia/Kolkata".to_owned() };
    assert_eq!(due_times_of(&set(cron, MissedPolicy::None, 0), &[1_829_999, 1_830_020]), [1_830_000]);
}

#[test]
fn a_schedule_that_forbids_overlap_skips_due_times_while_a_run_is_unfinished() {
    skips_due_times_and_passes_a_dead_letter(None);
}

#[test]
fn a_schedule_does_not_halt_in_a_queue_that_was_set_to_halt() {
    skips_due_times_and_passes_a_dead_letter(Some(QueueSettings { halts_on_dead_letter: true }));
}

fn skips_due_times_and_passes_a_dead_letter(settings: Option<QueueSettings>) {
    let of_schedule = |op| Command::Schedule { queue: queue(), name: "s".into(), op };
    let next_due_time = |partition: &mut Partition| {
        partition.now_ms += 1_000;
        partition.assert_restorable();
        let (_, schedule) = partition.machine.schedules_due(partition.now_ms).next().unwrap();
        let step = due_times::step(schedule, partition.now_ms).unwrap();
        partition.deliveries(of_schedule(ScheduleOp::Advance { if_revision: schedule.revision, step })).pop()
    };

    let (mut partition, overlapping) = (Partition::newest(), set(Recurrence::Interval(1_000), MissedPolicy::One, 0));
    partition.ok(create("g"));
    if let Some(settings) = settings {
        partition.ok(Command::Queue { id: queue(), op: QueueOp::Configure(settings) });
    }
    partition.ok(overlapping.clone());
    let session = partition.session("pod");
    let consumer = partition.consumer(session);
    partition.credit(consumer, 9);
    let mut running = next_due_time(&mut partition).unwrap();

    let Command::Schedule { op: ScheduleOp::Set(spec), .. } = overlapping else { panic!("it sets a schedule") };
    partition.ok(of_schedule(ScheduleOp::SetExclusive(spec)));
    for ending in [Settlement::Done(None), Settlement::Failed("broken".to_owned())] {
        assert_eq!(next_due_time(&mut partition), None);
        assert_eq!(partition.deliveries(settle(&running, ending)), [], "the skipped due time has no task");
        running = next_due_time(&mut partition).unwrap();
    }

    let redrive = Command::Queue { id: queue(), op: QueueOp::Redrive(DeadLetterSelection::All) };
    assert_eq!(partition.deliveries(redrive), []);
    assert_eq!(partition.deliveries(settle(&running, Settlement::Done(None))).len(), 1);
    assert_eq!(next_due_time(&mut partition), None);
}

#[test]
fn schedules_of_a_partition_are_bounded() {
    let mut partition = Partition::newest();
    partition.ok(create("g"));
    let Command::Schedule { op, .. } = set(Recurrence::Interval(1_000), MissedPolicy::One, 0) else { unreachable!() };
    let mut set_numbered = |number: usize| {
        let name = number.to_string().into();
        partition.unwitnessed(None, Command::Schedule { queue: queue(), name, op: op.clone() })
    };
    for number in 0..SCHEDULES_MAX {
        set_numbered(number).unwrap();
    }

    assert_limit_reached(&set_numbered(SCHEDULES_MAX).unwrap_err(), SCHEDULES_MAX);
    set_numbered(0).expect("existing schedules stay usable");
}
