//! Operations on the schedules of a queue.

use coterie_core::command::{
    Command, MissedPolicy, Query, QueryResult, Recurrence, Reply, Schedule, ScheduleOp, ScheduleSpec, TaskTimes,
};
use coterie_core::due_times::DueTimes;
use coterie_core::limits::ATTEMPTS_DEFAULT;
use coterie_core::validate;
use coterie_proto::v1;
use coterie_replication::ReadKind;

use super::submissions::{attempts_max, priority};
use super::{Caller, OperationClass, Ops, Result, page_limit, unexpected_reply};
use crate::applications::tasks::QueueAddress;
use crate::base::rejections::invalid;
use crate::services::api::call::ParsedMetadata;

impl Ops {
    /// Creates or replaces a schedule.
    pub async fn set_schedule(&self, call: ParsedMetadata, request: v1::SetScheduleRequest) -> Result<v1::Schedule> {
        self.run("set_schedule", call, OperationClass::Ordinary, async |caller| {
            let (spec, forbid_overlap) = (Box::new(spec(&request)?), request.forbid_overlap);
            let op = if forbid_overlap { ScheduleOp::SetExclusive(spec) } else { ScheduleOp::Set(spec) };

            let address = self.locate_queue(&request.group, &request.partition_group, &request.queue, &caller).await?;
            let router = &self.backend().router;
            router.check_queue_name(&address.partition, &address.queue, caller.deadline).await?;
            router.check_schedule_name(&address.partition, &address.queue, &request.schedule, caller.deadline).await?;
            match self.change_schedule(&caller, address, &request.schedule, op).await? {
                Reply::Schedule(schedule) => {
                    Ok(v1::Schedule { forbid_overlap, ..to_wire(request.schedule, *schedule) })
                }
                _ => Err(unexpected_reply()),
            }
        })
        .await
    }

    /// Creates or replaces a schedule that forbids overlap.
    pub async fn set_exclusive_schedule(
        &self,
        call: ParsedMetadata,
        request: v1::SetScheduleRequest,
    ) -> Result<v1::Schedule> {
        self.set_schedule(call, v1::SetScheduleRequest { forbid_overlap: true, ..request }).await
    }

    /// Deletes a schedule.
    pub async fn delete_schedule(
        &self,
        call: ParsedMetadata,
        request: v1::DeleteScheduleRequest,
    ) -> Result<v1::DeleteScheduleResponse> {
        self.run("delete_schedule", call, OperationClass::Ordinary, async |caller| {
            let address = self.locate_queue(&request.group, &request.partition_group, &request.queue, &caller).await?;
            match self.change_schedule(&caller, address, &request.schedule, ScheduleOp::Delete).await? {
                Reply::Count(count) => Ok(v1::DeleteScheduleResponse { deleted: count > 0 }),
                _ => Err(unexpected_reply()),
            }
        })
        .await
    }

    /// Lists one page of a queue's schedules.
    pub async fn list_schedules(
        &self,
        call: ParsedMetadata,
        request: v1::ListSchedulesRequest,
    ) -> Result<v1::ListSchedulesResponse> {
        self.run("list_schedules", call, OperationClass::Ordinary, async |caller| {
            validate::label("after", &request.after)?;
            let address = self.locate_queue(&request.group, &request.partition_group, &request.queue, &caller).await?;
            let query =
                Query::Schedules { queue: address.queue, after: request.after, limit: page_limit(request.limit)? };
            let router = &self.backend().router;
            let read = router.read(&address.partition, query, ReadKind::Linearizable, caller.deadline).await?;
            let QueryResult::Schedules(page) = read.answer else { return Err(unexpected_reply()) };
            let schedules = page.schedules.into_iter().map(|(name, schedule)| to_wire(name.to_string(), schedule));
            Ok(v1::ListSchedulesResponse { schedules: schedules.collect(), more: page.more })
        })
        .await
    }

    async fn change_schedule(&self, caller: &Caller, queue: QueueAddress, name: &str, op: ScheduleOp) -> Result<Reply> {
        validate::name("schedule", name)?;
        let command = Command::Schedule { queue: queue.queue, name: name.into(), op };
        Ok(self.backend().router.write(caller.request, &queue.partition, command, caller.deadline).await?.1)
    }
}

/// Validates a request and returns its schedule.
fn spec(request: &v1::SetScheduleRequest) -> Result<ScheduleSpec> {
    let missed = match v1::Missed::try_from(request.missed) {
        Ok(v1::Missed::Unspecified | v1::Missed::One) => MissedPolicy::One,
        Ok(v1::Missed::None) => MissedPolicy::None,
        Err(_) => return Err(invalid("missed", format_args!("is {}; choose one or none", request.missed))),
    };
    let spec = ScheduleSpec {
        recurrence: recurrence(request)?,
        missed,
        grace_ms: request.grace_ms,
        value: request.value.clone(),
        priority: priority(request.priority)?,
        attempts_max: attempts_max(request.max_attempts, ATTEMPTS_DEFAULT)?,
        times: TaskTimes { delay_ms: 0, retention_ms: request.retention_ms, hold_ms: request.hold_ms },
        forbids_overlap: request.forbid_overlap,
    };
    validate::schedule(&spec)?;
    DueTimes::parse_new(&spec.recurrence)?;
    Ok(spec)
}

fn recurrence(request: &v1::SetScheduleRequest) -> Result<Recurrence> {
    // A line of a crontab may have tabs, several spaces and a line end.
    let words: Vec<&str> = request.cron.trim_start_matches('\u{feff}').split_whitespace().collect();
    match (words.is_empty(), request.interval_ms, request.time_zone.trim()) {
        (true, 0, _) => Err(invalid("cron", "is missing; give it, as in `0 2 * * SAT`, or give interval_ms")),
        (true, interval_ms, "") => Ok(Recurrence::Interval(interval_ms)),
        (true, _, _) => {
            Err(invalid("time_zone", "applies only to cron; leave it out, or use cron instead of interval_ms"))
        }
        (false, 0, zone) => {
            let time_zone = if zone.is_empty() { "UTC" } else { zone };
            Ok(Recurrence::Cron { expression: words.join(" "), time_zone: time_zone.to_owned() })
        }
        (false, _, _) => Err(invalid("interval_ms", "excludes cron; send one of them")),
    }
}

fn to_wire(name: String, schedule: Schedule) -> v1::Schedule {
    let ScheduleSpec { recurrence, missed, grace_ms, value, priority, attempts_max, times, forbids_overlap } =
        schedule.spec;
    let next_due_ms = DueTimes::parse(&recurrence).map_or(0, |times| times.next_after(schedule.handled_ms));
    let (cron, time_zone, interval_ms) = match recurrence {
        Recurrence::Interval(interval_ms) => (String::new(), String::new(), interval_ms),
        Recurrence::Cron { expression, time_zone } => (expression, time_zone, 0),
    };
    let missed = match missed {
        MissedPolicy::One => v1::Missed::One,
        MissedPolicy::None => v1::Missed::None,
    };
    let (last_task, last_due_ms) = schedule.last.map_or((0, 0), |(task, due_ms)| (task.0, due_ms));
    v1::Schedule {
        name,
        cron,
        time_zone,
        interval_ms,
        missed: missed.into(),
        grace_ms,
        value,
        max_attempts: attempts_max,
        priority: priority.into(),
        retention_ms: times.retention_ms,
        hold_ms: times.hold_ms,
        next_due_ms,
        last_due_ms,
        last_task,
        forbid_overlap: forbids_overlap,
    }
}
