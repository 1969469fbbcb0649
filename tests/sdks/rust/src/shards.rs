//! Shards and their owners.

use std::sync::Arc;

use coterie_client::{Group, HandlerError, Message, Shard, ShardOwner, Shards, ShardsEvent, shard_of};
use serde_json::{Value, json};

use crate::call::{Call, Outcome, rejection, text};
use crate::request::duration;

pub(crate) async fn run(call: &Arc<Call>) -> Outcome {
    let request = &call.request;
    Ok(match request.call.as_str() {
        "shard.of" => json!(shard_of(&request.key, request.count)),
        "shard.is_held" => json!(call.object::<Shard>()?.is_held()),
        "shard.ready" => json!(call.object::<Shard>()?.ready()),
        "shard.contains" => json!(call.object::<Shard>()?.contains(&request.key)),
        "group.own_shards" => own(call.group()?, call).await?,
        "group.shards" => shards(&call.group()?.shards().await?),
        "group.owner" => owner(&call.group()?.owner(&request.key).await?),
        "group.watch_shards" => {
            let mut watch = call.group()?.watch_shards();
            while let Some(event) = watch.next().await.transpose()? {
                if let ShardsEvent::Owners(changed) = event {
                    call.send("event", shards(&changed));
                }
            }
            Value::Null
        }
        _ => return Err(rejection("call_unknown")),
    })
}

async fn own(group: Group, call: &Arc<Call>) -> Outcome {
    let (request, working, handling) = (&call.request, call.clone(), call.clone());
    let mut worker = group
        .own_shards(request.count, move |shard| work(working.clone(), shard))
        .max_shards(request.max_shards)
        .rebalance_delay(duration(request.rebalance_delay_ms));
    for (key, value) in &request.metadata {
        worker = worker.metadata(key, value);
    }
    if request.wait_for_ready {
        worker = worker.wait_for_ready();
    }
    if !request.name.is_empty() {
        worker = worker.receive(&request.name, move |shard, message| handle(handling.clone(), shard, message));
    }
    Ok(json!(worker.run_until(call.cancelled.cancelled()).await?))
}

async fn work(call: Arc<Call>, shard: Shard) -> Result<(), HandlerError> {
    tokio::select! {
        biased;
        answer = call.work(ownership(&call, &shard)) => answer.into_handled().map(drop),
        () = shard.cancelled() => Ok(()),
    }
}

async fn handle(call: Arc<Call>, shard: Shard, message: Message) -> Result<(), HandlerError> {
    let mut event = ownership(&call, &shard);
    event["key"] = message.key().into();
    event["value"] = text(message.value());
    match call.call_back(event).await.into_handled()? {
        Value::String(reply) => Ok(message.reply(reply).await?),
        _ => Ok(message.ack().await?),
    }
}

fn ownership(call: &Call, shard: &Shard) -> Value {
    let (fence, handle) = (call.keep(shard.fence()), call.keep(shard.clone()));
    json!({"index": shard.index(), "token": shard.token().0, "fence": fence, "handle": handle})
}

fn shards(shards: &Shards) -> Value {
    json!({
        "whole": shards.whole,
        "count": shards.count,
        "rebalance_delay_ms": shards.rebalance_delay.as_millis(),
        "owners": shards.owners.iter().map(owner).collect::<Value>(),
    })
}

fn owner(ShardOwner { shard, member, token, releasing, .. }: &ShardOwner) -> Value {
    let (member, metadata) = member.as_ref().map(|member| (member.id.0, member.metadata.clone())).unwrap_or_default();
    json!({"shard": shard, "member": member, "token": token.0, "releasing": releasing, "metadata": metadata})
}
