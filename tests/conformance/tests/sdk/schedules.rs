//! The schedules of a queue.

use std::time::{Duration, SystemTime};

use coterie_client::{Missed, ScheduleOptions, SubmitOptions};
use coterie_conformance::{run, unique_name};
use futures_util::future::try_join_all;

use crate::connect::{client, code, in_time};

#[test]
fn a_schedule_submits_one_task_for_each_due_time() {
    run(async {
        let group = client(0).await.group(unique_name("sdk-schedule"));
        let (queue, interval) = (group.queue("ticks"), Duration::from_millis(100));
        let options = ScheduleOptions::every(interval).grace(Duration::from_secs(600));
        assert_eq!(code(queue.set_schedule("tick", options.clone(), "").await), "group_unknown");
        group.create(None).await.expect("create");
        let first = queue.set_schedule("tick", options, "now").await.expect("set").next_due.expect("a due time");

        let mut consumer = queue.consume(1);
        for count in 0..3 {
            let task = in_time("a task", consumer.next()).await.expect("a task").expect("no error");
            assert_eq!(
                (task.schedule(), task.due(), &task.value()[..]),
                (Some("tick"), Some(first + interval * count), &b"now"[..])
            );
            task.ack().await.expect("ack");
        }
        assert!(queue.schedules().await.expect("list")[0].last_due >= Some(first + interval * 2));
        assert!(queue.delete_schedule("tick").await.expect("delete"));
        assert!(!queue.delete_schedule("tick").await.expect("delete"));
    });
}

#[test]
fn schedules_are_listed_with_their_options_beyond_one_page() {
    run(async {
        let group = client(1).await.group(unique_name("sdk-schedules"));
        group.create(None).await.expect("create");
        let hold = Some(Duration::from_secs(9));
        let task_options = SubmitOptions { max_attempts: Some(2), priority: 7, hold, ..SubmitOptions::default() };
        let queue = group.queue("reports").with_options(task_options);
        let options = ScheduleOptions::cron("30 2 29 2 *").time_zone("Europe/Berlin").missed(Missed::None);
        let names: Vec<_> = (0..101).map(|number| format!("{number:03}")).collect();
        try_join_all(names.iter().map(|name| queue.set_schedule(name, options.clone(), ""))).await.expect("set");

        let schedules = queue.schedules().await.expect("list");
        assert!(schedules.iter().map(|schedule| &schedule.name).eq(&names));
        assert_eq!((&schedules[0].options, schedules[0].task_options), (&options, task_options));
        assert!(schedules[0].next_due > Some(SystemTime::now()) && schedules[0].last_task.is_none());

        assert_eq!(code(queue.set_schedule("a", ScheduleOptions::cron("soon"), "").await), "invalid_argument");
        let delayed = queue.with_options(SubmitOptions { delay: Duration::from_secs(1), ..SubmitOptions::default() });
        assert_eq!(code(delayed.set_schedule("a", options, "").await), "invalid_argument");
    });
}

#[test]
fn a_typed_queue_encodes_the_value_of_a_schedule() {
    run(async {
        let group = client(2).await.group(unique_name("sdk-typed-schedule"));
        group.create(None).await.expect("create");
        let (queue, options) = (group.queue("ticks"), ScheduleOptions::every(Duration::from_millis(100)));
        queue.typed::<_, ()>().set_schedule("tick", options, &"all").await.expect("set");
        let task = in_time("a task", queue.consume(1).next()).await.expect("a task").expect("no error");
        assert_eq!(&task.value()[..], br#""all""#);
        queue.delete_schedule("tick").await.expect("delete");
    });
}
