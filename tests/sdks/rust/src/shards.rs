//! Shards and their owners.

use std::sync::Arc;

use coterie_client::{Group, HandlerError, Message, Shard, ShardOwner, Shards, ShardsEvent, shard_of};
use serde_json::{Value, json};
use tokio::runtime::Handle;

use crate::call::{Call, Outcome, rejection, text};
use crate::request::duration;

pub(crate) async fn run(call: &Arc<Call>) -> Outcome {
    let request = &call.request;
    let group = || call.client().map(|client| client.group(&request.group));
    Ok(match request.call.as_str() {
        "shard.of" => json!(shard_of(&request.key, request.count)),
        "shard.is_held" => json!(call.object::<Shard>()?.is_held()),
        "shard.contains" => json!(call.object::<Shard>()?.contains(&request.key)),
        "group.own_shards" => own(group()?, call).await?,
        "group.shards" => shards(&group()?.shards().await?),
        "group.owner" => owner(&group()?.owner(&request.key).await?),
        "group.watch_shards" => {
            let mut watch = group()?.watch_shards();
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
    if !request.name.is_empty() {
        worker = worker.receive(&request.name, move |shard, message| handle(handling.clone(), shard, message));
    }
    Ok(json!(worker.run_until(call.cancelled.cancelled()).await?))
}

async fn work(call: Arc<Call>, shard: Shard) -> Result<(), HandlerError> {
    let event = ownership(&call, &shard);
    let answer = if call.request.lingers {
        // Only work that blocks its thread can outlast the loss of its shard.
        tokio::task::block_in_place(|| Handle::current().block_on(call.call_back_past(event, shard.cancelled())))
    } else {
        tokio::select! {
            biased;
            answer = call.call_back(event) => answer,
            () = shard.cancelled() => return Ok(()),
        }
    };
    answer.into_handled().map(drop)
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
