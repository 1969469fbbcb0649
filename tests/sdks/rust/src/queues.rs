//! Queues, tasks, schedules and workers.

use std::sync::Arc;

use coterie_client::{
    CompleteWhen, HandlerError, MemberEnd, MemberId, Missed, Queue, QueueConfig, QueueSummary, Schedule,
    ScheduleOptions, SubmitOptions, Submitted, Task, To,
};
use serde_json::{Value, json};

use crate::call::{Call, Outcome, lowercase, rejection, text, unix_ms};
use crate::request::{Request, duration};

pub(crate) async fn run(call: &Arc<Call>) -> Outcome {
    let request = &call.request;
    let held = || call.object::<Task>().map(Arc::unwrap_or_clone);
    Ok(match request.call.as_str() {
        "submitted.end" => json!(call.object::<Submitted>()?.end().await?.map(text)),
        "submitted.ends" => call.object::<Submitted>()?.ends().await?.into_iter().map(member_end).collect(),
        "task.start" => json!(held()?.start().await?),
        "task.ack" => json!(held()?.ack().await?),
        "task.reply" => json!(held()?.reply(request.value()).await?),
        "task.fail" => json!(held()?.fail(request.reason()).await?),
        "task.requeue" => json!(match (duration(request.delay_ms), request.reason.as_deref()) {
            (Some(delay), _) => held()?.requeue_after(delay).await?,
            (None, Some(reason)) => held()?.requeue_because(reason).await?,
            (None, None) => held()?.requeue().await?,
        }),
        "task.extend" => json!(held()?.extend(duration(request.hold_ms)).await?.remaining().as_millis()),
        "worker.run" => work(call).await?,
        _ => {
            let queue = call.group()?.queue(&request.name).with_options(submit_options(request));
            run_on(request.sequence.as_ref().map(|name| queue.in_sequence(name)).unwrap_or(queue), call).await?
        }
    })
}

async fn run_on(queue: Queue, call: &Call) -> Outcome {
    let request = &call.request;
    let submitted = |task: Submitted| json!({"id": task.id(), "handle": call.keep(task)});
    Ok(match request.call.as_str() {
        "queue.submit" if request.key.is_empty() => submitted(queue.submit(request.value()).await?),
        "queue.submit" => submitted(queue.submit_once(&request.key, request.value()).await?),
        "queue.submitted" => submitted(queue.submitted(request.task.unwrap_or_default())),
        "queue.call" => queue.typed::<Value, Value>().call(&request.argument).await?,
        "queue.get" => {
            let QueueSummary { info, blocked, .. } = queue.summary().await?;
            json!({
                "ready": info.ready, "delayed": info.delayed, "held": info.held, "dead": info.dead,
                "consumers": info.consumers, "oldest_ms": unix_ms(info.oldest), "blocked": blocked,
            })
        }
        "queue.configure" => {
            json!(queue.configure(QueueConfig::default().halt_on_dead_letter(request.halt_on_dead_letter)).await?)
        }
        "queue.halted_sequences" => json!(queue.summary().await?.halted_sequences),
        "queue.consume" => {
            let mut consumer = match request.member {
                Some(member) => queue.consume_as(MemberId(member), request.count),
                None => queue.consume(request.count),
            };
            while let Some(task) = consumer.next().await.transpose()? {
                let mut event = delivery(call, &task, text(task.value()));
                event["handle"] = call.keep(task).into();
                call.send("event", event);
            }
            Value::Null
        }
        "queue.dead_letters" => {
            let (mut letters, mut listed) = (queue.dead_letters(), Vec::new());
            while let Some(dead) = letters.next().await.transpose()? {
                let value = text(dead.value);
                listed.push(json!({
                    "id": dead.id, "value": value, "attempts": dead.attempts, "reason": dead.reason,
                    "sequence": dead.sequence.unwrap_or_default(),
                }));
            }
            listed.into()
        }
        "queue.waiting_tasks" => {
            let (mut tasks, mut listed) = (queue.waiting_tasks(), Vec::new());
            while let Some(task) = tasks.next().await.transpose()? {
                let value = text(task.value);
                listed.push(json!({
                    "id": task.id, "value": value, "attempts": task.attempts, "delayed": task.delayed,
                    "sequence": task.sequence.unwrap_or_default(), "blocked": task.blocked,
                }));
            }
            listed.into()
        }
        "queue.redrive" if request.task.is_none() => json!(queue.redrive_all().await?),
        "queue.redrive" => json!(queue.redrive(request.task).await?),
        "queue.purge" if request.task.is_none() => json!(queue.purge_all().await?),
        "queue.purge" => json!(queue.purge(request.task).await?),
        "queue.cancel" => json!(queue.cancel(request.task.unwrap_or_default()).await?),
        "queue.purge_waiting" => json!(queue.purge_waiting().await?),
        "queue.set_schedule" => {
            let typed = queue.typed::<Value, Value>();
            schedule(&typed.set_schedule(&request.schedule, schedule_options(request), &request.argument).await?)
        }
        "queue.delete_schedule" => json!(queue.delete_schedule(&request.schedule).await?),
        "queue.schedules" => queue.schedules().await?.iter().map(schedule).collect(),
        _ => return Err(rejection("call_unknown")),
    })
}

async fn work(call: &Arc<Call>) -> Outcome {
    let request = &call.request;
    let mut worker = call.group()?.worker().grace(duration(request.grace_ms).unwrap_or_default());
    if let Some(retry) = &request.retry {
        worker = worker.retry(retry.policy());
    }
    for queue in &request.queues {
        let call = call.clone();
        worker = worker.handle(queue, request.count, move |value, task| handle(call.clone(), value, task));
    }
    Ok(json!(worker.run_until(call.cancelled.cancelled()).await?))
}

async fn handle(call: Arc<Call>, value: Value, task: Task) -> Result<Value, HandlerError> {
    let mut event = delivery(&call, &task, value);
    event["queue"] = task.queue().into();
    call.work(event).await.into_handled()
}

fn delivery(call: &Call, task: &Task, value: Value) -> Value {
    json!({
        "id": task.id(),
        "value": value,
        "attempt": task.attempt(),
        "attempts_used": task.attempts_used(),
        "max_attempts": task.max_attempts(),
        "schedule": task.schedule().unwrap_or_default(),
        "due_ms": unix_ms(task.due()),
        "sequence": task.sequence().unwrap_or_default(),
        "sequence_token": task.sequence_token().unwrap_or_default().0,
        "fence": call.keep(task.fence()),
    })
}

fn member_end((member, end): (MemberId, MemberEnd)) -> Value {
    match end {
        MemberEnd::Done(reply) => json!({"member": member.0, "status": "done", "reply": reply.map(text)}),
        MemberEnd::Failed(reason) => json!({"member": member.0, "status": "failed", "reason": reason}),
        MemberEnd::Left => json!({"member": member.0, "status": "left"}),
    }
}

fn submit_options(request: &Request) -> SubmitOptions {
    SubmitOptions {
        max_attempts: request.max_attempts,
        priority: request.priority,
        complete_when: match request.complete_when.as_str() {
            "accepted" => CompleteWhen::Accepted,
            "replied" => CompleteWhen::Replied,
            _ => CompleteWhen::Acknowledged,
        },
        delay: duration(request.delay_ms).unwrap_or_default(),
        retention: duration(request.retention_ms),
        hold: duration(request.hold_ms),
        to: if request.everyone { To::Everyone } else { request.member.map(MemberId).map_or(To::Anyone, To::Member) },
    }
}

fn schedule_options(request: &Request) -> ScheduleOptions {
    let mut options =
        duration(request.interval_ms).map_or_else(|| ScheduleOptions::cron(&request.cron), ScheduleOptions::every);
    options.time_zone.clone_from(&request.time_zone);
    options.missed = if request.missed == "none" { Missed::None } else { Missed::One };
    options.grace = duration(request.grace_ms);
    options.forbid_overlap = request.forbid_overlap;
    options
}

fn schedule(schedule: &Schedule) -> Value {
    let (times, tasks) = (&schedule.options, &schedule.task_options);
    json!({
        "name": schedule.name,
        "cron": times.cron.clone().unwrap_or_default(),
        "time_zone": times.time_zone.clone().unwrap_or_default(),
        "interval_ms": times.interval.unwrap_or_default().as_millis(),
        "missed": lowercase(times.missed),
        "grace_ms": times.grace.unwrap_or_default().as_millis(),
        "max_attempts": tasks.max_attempts,
        "priority": tasks.priority,
        "retention_ms": tasks.retention.unwrap_or_default().as_millis(),
        "hold_ms": tasks.hold.unwrap_or_default().as_millis(),
        "next_due_ms": unix_ms(schedule.next_due),
        "last_due_ms": unix_ms(schedule.last_due),
        "last_task": schedule.last_task.unwrap_or_default(),
    })
}
