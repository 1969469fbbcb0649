//! Schedules of a queue. `tests/cluster/schedules.rs` has their failovers and outages.

use coterie_conformance::wait::unix_ms;
use coterie_conformance::wire::queues::Queue;
use coterie_conformance::{Wire, all_wires, eventually};
use coterie_proto::v1;
use coterie_proto::v1::SetScheduleRequest;

use crate::tasks::create_queue;

const MINUTE_MS: u64 = 60_000;
const HOUR_MS: u64 = 60 * MINUTE_MS;
const DAY_MS: u64 = 24 * HOUR_MS;

/// Gives a schedule so much grace that a busy machine misses no due time.
fn patient(request: SetScheduleRequest) -> SetScheduleRequest {
    SetScheduleRequest { grace_ms: HOUR_MS, ..request }
}

async fn names<W: Wire>(wire: &W, queue: &Queue, after: &str, limit: u32) -> (Vec<String>, bool) {
    let page = wire.schedules(queue, after, limit).await.expect("list");
    (page.schedules.into_iter().map(|schedule| schedule.name).collect(), page.more)
}

/// Waits until the only schedule of a queue has submitted a task that is due after `time_ms`.
async fn until_submitted<W: Wire>(wire: &W, queue: &Queue, time_ms: u64) -> v1::Schedule {
    eventually("the schedule submits a task", || async {
        let schedule = wire.schedules(queue, "", 0).await.expect("list").schedules.remove(0);
        if schedule.last_due_ms > time_ms { Ok(schedule) } else { Err(format!("{schedule:?}")) }
    })
    .await
}

all_wires! {
    async fn s154_s156_an_interval_submits_one_task_at_each_of_its_multiples<W: Wire>() {
        let ([a, b, c], queue) = create_queue::<W>().await;
        let mut tasks = b.consume(&queue, 4).await.expect("consume");
        let before_ms = unix_ms();
        let set = a.set_schedule(SetScheduleRequest { value: "tick".into(), ..patient(queue.every("often", 150)) }).await;
        let first_ms = set.expect("set").next_due_ms;
        assert!(first_ms.is_multiple_of(150) && (before_ms..=unix_ms() + 150).contains(&first_ms), "{first_ms}");
        for due_ms in (first_ms..).step_by(150).take(4) {
            let task = tasks.task().await;
            assert_eq!((task.schedule.as_str(), task.due_ms, &task.value[..]), ("often", due_ms, &b"tick"[..]));
            assert!(unix_ms() >= due_ms, "the task is early: {task:?}");
        }
        assert!(c.delete_schedule(&queue, "often").await.expect("delete"));
    }

    async fn s155_a_cron_expression_is_due_in_its_time_zone<W: Wire>() {
        let ([a, b, _], queue) = create_queue::<W>().await;
        // None of these zones has daylight saving time, so each is due at one time of the UTC day all year.
        let cases = [
            ("30 9 * * *", "", 9 * HOUR_MS + 30 * MINUTE_MS),
            ("30 9 * * *", "Asia/Tokyo", 30 * MINUTE_MS),
            ("15 30 9 * * *", "Asia/Kathmandu", 3 * HOUR_MS + 45 * MINUTE_MS + 15_000),
            ("@daily", "Pacific/Honolulu", 10 * HOUR_MS),
        ];
        for (cron, zone, of_day_ms) in cases {
            let before_ms = unix_ms();
            let set = a.set_schedule(SetScheduleRequest { time_zone: zone.to_owned(), ..queue.cron("daily", cron) }).await;
            let set = set.expect("set");
            assert_eq!((set.cron.as_str(), set.time_zone.as_str()), (cron, if zone.is_empty() { "UTC" } else { zone }));
            assert_eq!(set.next_due_ms % DAY_MS, of_day_ms, "{set:?}");
            assert!((before_ms..=unix_ms() + DAY_MS).contains(&set.next_due_ms), "{set:?}");
        }
        // Each second of this hour and the next in Tokyo, which is 9 hours ahead. In UTC, they are hours away.
        let (queue, hour) = (Queue { name: "tokyo".to_owned(), ..queue }, unix_ms() / HOUR_MS + 9);
        let cron = queue.cron("now", &format!("* * {},{} * * *", hour % 24, (hour + 1) % 24));
        let set = a.set_schedule(SetScheduleRequest { time_zone: "Asia/Tokyo".to_owned(), ..patient(cron) }).await.expect("set");
        assert_eq!(b.consume(&queue, 1).await.expect("consume").task().await.due_ms, set.next_due_ms);
        a.delete(&queue.group).await.expect("delete");
    }

    async fn s158_a_replaced_schedule_repeats_no_due_time_and_a_deleted_one_leaves_its_tasks<W: Wire>() {
        let ([a, b, c], queue) = create_queue::<W>().await;
        let with = |value: &'static str| SetScheduleRequest { value: value.into(), ..patient(queue.every("job", 100)) };
        let first_ms = a.set_schedule(with("old")).await.expect("set").next_due_ms;
        until_submitted(&b, &queue, 0).await;
        b.set_schedule(with("old")).await.expect("set again");
        let replaced = c.set_schedule(with("new")).await.expect("replace");
        let last = until_submitted(&a, &queue, replaced.last_due_ms).await;
        assert!(b.delete_schedule(&queue, "job").await.expect("delete"));
        assert!(!c.delete_schedule(&queue, "job").await.expect("a missing schedule is no error"));
        let submitted = a.queue(&queue).await.expect("get").ready;
        // Another schedule of the same partition shows that further due times have passed.
        let clock = Queue { name: "clock".to_owned(), ..queue.clone() };
        let later_ms = a.set_schedule(clock.every("clock", 100)).await.expect("set").next_due_ms;
        until_submitted(&a, &clock, later_ms).await;
        assert_eq!(a.queue(&queue).await.expect("get").ready, submitted, "a deleted schedule submits nothing");
        assert!(first_ms + submitted * 100 > last.last_due_ms, "{submitted} tasks are left of {last:?}");
        let mut tasks = b.consume(&queue, 1).await.expect("consume");
        for due_ms in (0..submitted).map(|index| first_ms + index * 100) {
            let task = tasks.task().await;
            let value = if due_ms <= replaced.last_due_ms { "old" } else { "new" };
            assert_eq!((task.due_ms, &task.value[..]), (due_ms, value.as_bytes()));
            assert_eq!(task.task == last.last_task, due_ms == last.last_due_ms, "{task:?}, {last:?}");
            b.ack(&queue, &task, None).await.expect("ack");
        }
        a.delete(&queue.group).await.expect("delete");
    }

    async fn s158_schedules_are_listed_by_name_and_end_with_their_group<W: Wire>() {
        let ([a, b, _], queue) = create_queue::<W>().await;
        let missed = v1::Missed::None.into();
        let options = SetScheduleRequest { missed, max_attempts: 2, priority: 7, ..patient(queue.cron("b", "0 0 29 2 *")) };
        let set = a.set_schedule(SetScheduleRequest { retention_ms: 9_000, hold_ms: 8_000, ..options }).await.expect("set");
        assert_eq!((set.missed, set.grace_ms, set.max_attempts, set.priority), (missed, HOUR_MS, 2, 7));
        assert_eq!((set.retention_ms, set.hold_ms, set.last_due_ms, set.last_task), (9_000, 8_000, 0, 0));
        assert_eq!(b.schedules(&queue, "", 0).await.expect("list").schedules, [set]);
        let other = Queue { name: "other".to_owned(), ..queue.clone() };
        for request in [queue.every("c", DAY_MS), queue.every("a", DAY_MS), other.every("d", DAY_MS)] {
            assert_eq!(a.set_schedule(request).await.expect("set").missed(), v1::Missed::One);
        }
        assert_eq!(names(&b, &queue, "", 2).await, (vec!["a".to_owned(), "b".to_owned()], true));
        assert_eq!(names(&b, &queue, "b", 2).await, (vec!["c".to_owned()], false));
        a.delete(&queue.group).await.expect("delete");
        assert_eq!(b.set_schedule(queue.every("a", DAY_MS)).await.expect_err("the group is gone").code, "group_unknown");
        a.create(&queue.group, None).await.expect("create");
        for queue in [&queue, &other] {
            assert_eq!(names(&b, queue, "", 0).await, (Vec::new(), false));
        }
    }

    async fn bad_input_about_schedules_is_rejected_with_field_cause_and_fix<W: Wire>() {
        let ([a, ..], queue) = create_queue::<W>().await;
        let (daily, often) = (queue.cron("s", "@daily"), queue.every("s", 1_000));
        let in_zone = |zone: &str, request: &SetScheduleRequest| SetScheduleRequest { time_zone: zone.to_owned(), ..request.clone() };
        let cases = [
            (queue.cron("s", ""), "cron", ["is missing", "or give interval_ms"]),
            (queue.cron("s", "61 * * * *"), "cron", ["is `61 * * * *`", "give minute, hour, day, month and weekday"]),
            (queue.cron("s", "0 25 * * *"), "cron", ["is `0 25 * * *`", "ranges are 0-59, 0-23"]),
            (queue.cron("s", "@every 5m"), "cron", ["is an interval", "give the schedule an interval"]),
            (queue.cron("s", "every day"), "cron", ["is `every day`", "give minute, hour, day, month and weekday"]),
            (queue.cron("s", "0 0 30 2 *"), "cron", ["matches no date", "correct its day or month"]),
            (in_zone("Mars/Olympus", &daily), "time_zone", ["not an IANA time zone", "such as `Europe/Berlin`"]),
            (in_zone("UTC", &often), "time_zone", ["applies only to cron", "leave it out"]),
            (SetScheduleRequest { interval_ms: 1_000, ..daily.clone() }, "interval_ms", ["excludes cron", "send one of them"]),
            (queue.every("s", 99), "interval_ms", ["is 99", "choose 100 to"]),
            (SetScheduleRequest { grace_ms: HOUR_MS + 1, ..daily.clone() }, "grace_ms", ["is 3600001", "choose 0 to 3600000"]),
            (SetScheduleRequest { priority: 256, ..daily.clone() }, "priority", ["is 256", "choose 0 to 255"]),
            (SetScheduleRequest { max_attempts: 1_001, ..daily.clone() }, "max_attempts", ["is 1001", "choose 1 to 1000"]),
        ];
        for (request, field, phrases) in cases {
            a.set_schedule(request).await.expect_err("the input is invalid").assert_rejects("invalid_argument", field, &phrases);
        }
        let large = SetScheduleRequest { value: vec![0; 65_537].into(), ..daily };
        let failure = a.set_schedule(large).await.expect_err("the value is too large");
        failure.assert_rejects("too_large", "value", &["has 65537 bytes", "keep it within 65536"]);
        assert_eq!(names(&a, &queue, "", 0).await, (Vec::new(), false), "nothing was applied");
    }

    async fn s187_a_schedule_that_forbids_overlap_skips_the_due_times_of_an_unfinished_run<W: Wire>() {
        const INTERVAL_MS: u64 = 100;
        let ([a, b, _], queue) = create_queue::<W>().await;
        let request = SetScheduleRequest { forbid_overlap: true, ..patient(queue.every("report", INTERVAL_MS)) };
        assert!(a.set_schedule(request).await.expect("set").forbid_overlap);
        let mut tasks = b.consume(&queue, 9).await.expect("consume");
        let first = tasks.task().await;

        let schedule = eventually("due times pass", || async {
            let schedule = a.schedules(&queue, "", 0).await.expect("list").schedules.remove(0);
            if schedule.next_due_ms > first.due_ms + 3 * INTERVAL_MS { Ok(schedule) } else { Err(format!("{schedule:?}")) }
        })
        .await;
        assert_eq!((schedule.last_task, schedule.forbid_overlap), (first.task, true));

        b.ack(&queue, &first, None).await.expect("ack");
        assert!(tasks.task().await.due_ms >= schedule.next_due_ms);
        a.delete_schedule(&queue, "report").await.expect("delete");
    }
}
