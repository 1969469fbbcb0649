//! The schedules of a queue.

use std::time::{Duration, SystemTime};

use coterie_client::{Missed, ScheduleOptions, SubmitOptions};
use coterie_conformance::{run, unique_name};
use futures_util::future::try_join_all;

use crate::connect::{client, code};

#[test]
fn a_schedule_needs_its_group() {
    run(async {
        let queue = client(0).await.group(unique_name("sdk-schedule")).queue("ticks");
        let hourly = ScheduleOptions::every(Duration::from_secs(3_600));
        assert_eq!(code(queue.set_schedule("tick", hourly, "").await), "group_unknown");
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
