//! Schedules, which submit a task for each due time.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use coterie_proto::v1;
use coterie_proto::v1::operation::Request;
use coterie_proto::v1::result::Response;
use serde::Serialize;

use super::{CompleteWhen, Queue, SubmitOptions, To};
use crate::clock::{limit_from_ms, limit_ms, time_from_ms};
use crate::error::Error;

/// When a schedule is due. Start with [`ScheduleOptions::cron`] or [`ScheduleOptions::every`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct ScheduleOptions {
    /// The cron expression; `None` if the schedule has an interval.
    pub cron: Option<String>,
    /// The IANA time zone of the cron expression. `None`: UTC.
    pub time_zone: Option<String>,
    /// The interval; `None` if the schedule has a cron expression.
    pub interval: Option<Duration>,
    /// What the schedule does about the due times of an outage.
    pub missed: Missed,
    /// How late a task may be submitted before the delay counts as an outage, up to an hour. `None`: until the following
    /// due time, at most a minute.
    pub grace: Option<Duration>,
    /// Whether a due time is skipped while an earlier task of the schedule waits or is held.
    pub forbid_overlap: bool,
}

/// What a schedule does about the due times of an outage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub enum Missed {
    /// It submits one task for all of them, with the last due time.
    #[default]
    One,
    /// It submits no task for them.
    None,
}

impl ScheduleOptions {
    const UNSET: Self =
        Self { cron: None, time_zone: None, interval: None, missed: Missed::One, grace: None, forbid_overlap: false };

    /// Due by a cron expression: minute, hour, day, month and weekday, as in `30 2 * * MON-FRI`, or a name such as
    /// `@daily`. With six fields, the first is the second.
    pub fn cron(expression: impl Into<String>) -> Self {
        Self { cron: Some(expression.into()), ..Self::UNSET }
    }

    /// Due at each multiple of `interval` in Unix time, 100 ms to 366 days.
    pub fn every(interval: Duration) -> Self {
        Self { interval: Some(interval), ..Self::UNSET }
    }

    /// Sets the time zone of the cron expression, such as `Europe/Berlin`.
    #[must_use]
    pub fn time_zone(self, time_zone: impl Into<String>) -> Self {
        Self { time_zone: Some(time_zone.into()), ..self }
    }

    /// Sets what happens after an outage.
    #[must_use]
    pub fn missed(self, missed: Missed) -> Self {
        Self { missed, ..self }
    }

    /// Sets how late a task may be submitted before the delay counts as an outage.
    #[must_use]
    pub fn grace(self, grace: Duration) -> Self {
        Self { grace: Some(grace), ..self }
    }

    /// Skips a due time while an earlier task waits or is held. The tasks are then in the sequence of the schedule's name.
    #[must_use]
    pub fn forbid_overlap(self) -> Self {
        Self { forbid_overlap: true, ..self }
    }
}

/// A schedule of a queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Schedule {
    /// The schedule's name.
    pub name: String,
    /// When it is due.
    pub options: ScheduleOptions,
    /// The payload of each task.
    pub value: Bytes,
    /// The attempts, priority, retention and hold time of each task.
    pub task_options: SubmitOptions,
    /// The next due time; `None` if there is none.
    pub next_due: Option<SystemTime>,
    /// The due time of the last task that it submitted; `None` before the first.
    pub last_due: Option<SystemTime>,
    /// The ID of that task.
    pub last_task: Option<u64>,
}

impl From<v1::Schedule> for Schedule {
    fn from(schedule: v1::Schedule) -> Self {
        let given = |text: String| Some(text).filter(|text| !text.is_empty());
        let missed = match schedule.missed() {
            v1::Missed::Unspecified | v1::Missed::One => Missed::One,
            v1::Missed::None => Missed::None,
        };
        Self {
            name: schedule.name,
            options: ScheduleOptions {
                cron: given(schedule.cron),
                time_zone: given(schedule.time_zone),
                interval: limit_from_ms(schedule.interval_ms),
                missed,
                grace: limit_from_ms(schedule.grace_ms),
                forbid_overlap: schedule.forbid_overlap,
            },
            value: schedule.value,
            task_options: SubmitOptions {
                max_attempts: Some(schedule.max_attempts),
                priority: u8::try_from(schedule.priority).unwrap_or(u8::MAX),
                retention: limit_from_ms(schedule.retention_ms),
                hold: limit_from_ms(schedule.hold_ms),
                ..SubmitOptions::default()
            },
            next_due: time_from_ms(schedule.next_due_ms),
            last_due: time_from_ms(schedule.last_due_ms),
            last_task: (schedule.last_task != 0).then_some(schedule.last_task),
        }
    }
}

impl Queue {
    /// Creates or replaces a schedule, which submits `value`, up to 64 KiB, at most once for each due time. Setting it
    /// again with the same times neither repeats nor skips a due time, so every process may set it when it starts.
    ///
    /// The tasks get the attempts, priority, retention and hold time of [`Queue::with_options`].
    ///
    /// ```no_run
    /// # async fn example(queue: coterie_client::Queue) -> Result<(), coterie_client::Error> {
    /// let nightly = coterie_client::ScheduleOptions::cron("30 2 * * *").time_zone("Europe/Berlin");
    /// queue.set_schedule("report", nightly, "all customers").await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// `group_unknown` if the group does not exist. `invalid_argument` if this handle's options have a delay or a
    /// recipient, or demand a reply.
    pub async fn set_schedule(
        &self,
        name: &str,
        options: ScheduleOptions,
        value: impl Into<Bytes>,
    ) -> Result<Schedule, Error> {
        let SubmitOptions { max_attempts, priority, complete_when, delay, retention, hold, to } = self.options;
        if !delay.is_zero() || to != To::Anyone || complete_when == CompleteWhen::Replied || self.sequence.is_some() {
            return Err(Error::invalid(
                "options",
                "the tasks of a schedule have no delay, recipient, sequence or required reply",
            ));
        }
        let ScheduleOptions { cron, time_zone, interval, missed, grace, forbid_overlap } = options;
        let missed = match missed {
            Missed::One => v1::Missed::One,
            Missed::None => v1::Missed::None,
        };
        let ((group, partition_group, queue), value) = (self.address(), value.into());
        let bytes = value.len();
        let request = v1::SetScheduleRequest {
            group,
            partition_group,
            queue,
            schedule: name.to_owned(),
            cron: cron.unwrap_or_default(),
            time_zone: time_zone.unwrap_or_default(),
            interval_ms: limit_ms(interval),
            missed: missed.into(),
            grace_ms: limit_ms(grace),
            value,
            max_attempts: max_attempts.unwrap_or_default(),
            priority: priority.into(),
            retention_ms: limit_ms(retention),
            hold_ms: limit_ms(hold),
            forbid_overlap,
        };

        match self.write(Request::SetSchedule(request), bytes).await? {
            Response::SetSchedule(schedule) => Ok((*schedule).into()),
            _ => Err(Error::Protocol { missing: "schedule" }),
        }
    }

    /// Deletes a schedule, and returns whether it existed. The tasks that it has submitted stay.
    pub async fn delete_schedule(&self, name: &str) -> Result<bool, Error> {
        let (group, partition_group, queue) = self.address();
        let request = v1::DeleteScheduleRequest { group, partition_group, queue, schedule: name.to_owned() };
        match self.write(Request::DeleteSchedule(request), 0).await? {
            Response::DeleteSchedule(response) => Ok(response.deleted),
            _ => Err(Error::Protocol { missing: "deleted" }),
        }
    }

    /// Lists the queue's schedules, sorted by name.
    pub async fn schedules(&self) -> Result<Vec<Schedule>, Error> {
        let mut schedules: Vec<Schedule> = Vec::new();
        loop {
            let (group, partition_group, queue) = self.address();
            let after = schedules.last().map(|last| last.name.clone()).unwrap_or_default();
            let request =
                Request::ListSchedules(v1::ListSchedulesRequest { group, partition_group, queue, after, limit: 0 });
            let Response::ListSchedules(page) = self.group.client().operations().read(request).await? else {
                return Err(Error::Protocol { missing: "page" });
            };
            schedules.extend(page.schedules.into_iter().map(Into::into));
            if !page.more {
                return Ok(schedules);
            }
        }
    }
}
