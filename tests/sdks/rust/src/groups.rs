//! Groups, members, barriers and messages.

use std::sync::Arc;

use coterie_client::{
    Consistency, Event, EventKind, Group, GroupConfig, GroupInfo, JoinOptions, LeaveReason, Member, MemberId,
    MemberInfo, Message, Term,
};
use serde_json::{Value, json};

use crate::call::{Call, Outcome, failure, lowercase, rejection, text};
use crate::request::duration;

pub(crate) async fn run(call: &Arc<Call>) -> Outcome {
    let request = &call.request;
    match request.call.as_str() {
        // A member that `leave` has consumed does not lead.
        "member.guard" => {
            return Ok(json!(call.object::<Member>().ok().and_then(|member| member.guard()).map(|t| t.0)));
        }
        "member.fence" => {
            let fence = call.object::<Member>().ok().and_then(|member| member.fence());
            return Ok(json!(fence.map(|fence| call.keep(fence))));
        }
        "member.lead" => {
            let member = call.object::<Member>()?;
            let answer = member.lead(|term| call.work(json!({"term": term.0}))).await?;
            return answer.error.map_or(Ok(answer.result), |_| Err(rejection("callback_failed")));
        }
        "group.own_shards" | "group.shards" | "group.owner" | "group.watch_shards" => {
            return crate::shards::run(call).await;
        }
        "member.set_metadata" => {
            return Ok(member(&call.object::<Member>()?.set_metadata(request.metadata.clone(), None).await?));
        }
        "member.release" => call.object::<Member>()?.release(Term(request.term)).await?,
        "member.leave" => call.take::<Member>()?.leave().await?,
        "member.ended" => {
            let mut leadership = call.object::<Member>()?.leadership();
            while leadership.changed().await.is_ok() {}
        }
        "message.reply" => match request.value.clone() {
            Some(value) => call.take::<Message>()?.reply(value).await?,
            None => call.take::<Message>()?.ack().await?,
        },
        _ => return run_on(call.group()?, call).await,
    }
    Ok(Value::Null)
}

async fn run_on(handle: Group, call: &Arc<Call>) -> Outcome {
    let request = &call.request;
    let id = MemberId(request.member.unwrap_or_default());
    let (barrier, messages) = (handle.barrier(request.count as usize), handle.messages(&request.name));
    let options = JoinOptions {
        metadata: request.metadata.clone(),
        zone: request.zone.clone(),
        declines: !request.candidate,
        ..JoinOptions::default()
    };
    let joined = |joined: Member| json!({"id": joined.id().0, "handle": call.keep(joined)});

    Ok(match request.call.as_str() {
        "group.create" => {
            let release_timeout = duration(request.release_timeout_ms);
            let config = request.max_members.map(|most| GroupConfig { release_timeout, max_members: Some(most) });
            group(&handle.create(config).await?)
        }
        "group.configure" => {
            let config = GroupConfig { max_members: request.max_members, release_timeout: None };
            group(&handle.configure(config, None, None).await?)
        }
        "group.terms" => json!(handle.terms().await?),
        "group.get" => group(&handle.get(Consistency::Linearizable).await?),
        "group.delete" => json!(handle.delete().await?),
        "group.step_down" => group(&handle.step_down(None, request.reason()).await?),
        "group.promote" => group(&handle.promote(id, request.reason()).await?),
        "group.evict" => group(&handle.evict(id, request.reason()).await?),
        "group.set_candidate" => member(&handle.set_candidate(id, request.candidate).await?),
        "group.join" => joined(handle.join(options).await?),
        "group.watch" => {
            let mut watch = if request.after.is_empty() { handle.watch() } else { handle.watch_after(&request.after) };
            while let Some(next) = watch.next().await {
                call.send("event", event(next?));
            }
            Value::Null
        }
        "group.on_leader" => {
            let call = call.clone();
            let subscription = handle.on_leader(move |leader, term| {
                call.send("event", json!({"leader": leader.unwrap_or_default().0, "term": term.0}));
                assert!(!call.request.panics, "the callback panics");
            });
            return Err(subscription.failed().await);
        }
        "group.lead" => {
            let answer = handle.lead(options, |term| call.work(json!({"term": term.0}))).await?;
            return answer.error.map_or(Ok(answer.result), |_| Err(rejection("callback_failed")));
        }
        "barrier.enter" => joined(barrier.enter(options).await?),
        "barrier.wait" => json!(barrier.wait().await.map(drop)?),
        "messages.send" => json!(messages.send(id, request.value()).await?.map(text)),
        "messages.send_to_leader" => json!(messages.send_to_leader(request.value()).await?.map(text)),
        "messages.send_to_owner" => json!(messages.send_to_owner(&request.key, request.value()).await?.map(text)),
        "messages.send_to_all" => {
            let answers = messages.send_to_all(request.value()).await?.into_iter();
            let answers = answers.map(|(member, answer)| match answer {
                Ok(reply) => json!({"member": member.0, "reply": reply.map(text)}),
                Err(error) => json!({"member": member.0, "error": failure(&error)}),
            });
            answers.collect()
        }
        "messages.receive" => {
            let mut receiver = messages.receive(id);
            while let Some(message) = receiver.next().await.transpose()? {
                call.send("event", json!({"value": text(message.value()), "handle": call.keep(message)}));
            }
            Value::Null
        }
        _ => return Err(rejection("call_unknown")),
    })
}

pub(crate) fn group(info: &GroupInfo) -> Value {
    json!({
        "name": info.name,
        "term": info.term.0,
        "leader": info.leader.unwrap_or_default().0,
        "releasing": info.releasing,
        "members": info.members.iter().map(member).collect::<Value>(),
        "max_members": info.config.max_members,
        "release_timeout_ms": info.config.release_timeout.map(|timeout| timeout.as_millis()),
    })
}

fn member(info: &MemberInfo) -> Value {
    json!({"id": info.id.0, "metadata": info.metadata, "zone": info.zone, "candidate": info.candidate})
}

fn event(event: Event) -> Value {
    let mut change = match event.kind {
        EventKind::Snapshot(info) => json!({"kind": "snapshot", "group": group(&info)}),
        EventKind::Resync(info) => json!({"kind": "resync", "group": group(&info)}),
        EventKind::Joined(info) => json!({"kind": "joined", "member": member(&info)}),
        EventKind::Updated(info) => json!({"kind": "updated", "member": member(&info)}),
        EventKind::Left { member, reason } => {
            json!({"kind": "left", "member": member.0, "reason": leave_reason(&reason)})
        }
        EventKind::Term(term) => json!({"kind": "term", "term": term.0}),
        EventKind::Elected { term, leader } => json!({"kind": "elected", "term": term.0, "leader": leader.0}),
        EventKind::Vacated { term, leader } => json!({"kind": "vacated", "term": term.0, "leader": leader.0}),
        EventKind::Promoted { member, reason } => json!({"kind": "promoted", "member": member.0, "reason": reason}),
        EventKind::Releasing { leader, reason, .. } => {
            json!({"kind": "releasing", "leader": leader.0, "reason": reason})
        }
        EventKind::Config { .. } => json!({"kind": "config"}),
        EventKind::Deleted => json!({"kind": "deleted"}),
        EventKind::Connection(state) => json!({"kind": "connection", "state": lowercase(state)}),
    };
    change["position"] = event.id.into();
    change
}

fn leave_reason(reason: &LeaveReason) -> &str {
    match reason {
        LeaveReason::Left => "left",
        LeaveReason::SessionExpired => "session_expired",
        LeaveReason::SessionClosed => "session_closed",
        LeaveReason::GroupDeleted => "group_deleted",
        LeaveReason::Evicted(_) => "evicted",
        LeaveReason::Other(reason) => reason,
    }
}
