//! The Rust SDK's driver for the suite of all SDKs. It translates JSON lines to the SDK's public API, and decides nothing.
//! `docs/design/sdk-authors.md` has the protocol.

mod call;
mod groups;
mod locks;
mod maps;
mod queues;
mod request;
mod shards;

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::{Duration, UNIX_EPOCH};

use coterie_client::{Client, ClientOptions, Error, ListOptions, Refusal, RequestId, Retry};
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use crate::call::{Call, Callback, Objects, Outcome, rejection};
use crate::request::Request;

fn main() -> std::io::Result<()> {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let objects = Arc::new(Objects::default());

    let mut running: HashMap<u64, Weak<Call>> = HashMap::new();
    for line in std::io::stdin().lines() {
        let request: Request = serde_json::from_str(&line?)?;
        running.retain(|_, call| call.strong_count() > 0);
        if request.call != "cancel" {
            let call = Arc::new(Call { request, cancelled: CancellationToken::new(), objects: objects.clone() });
            running.insert(call.request.id, Arc::downgrade(&call));
            runtime.spawn(respond(call));
        } else if let Some(call) = running.get(&request.id).and_then(Weak::upgrade) {
            call.cancelled.cancel();
        }
    }
    runtime.shutdown_background();
    Ok(())
}

async fn respond(call: Arc<Call>) {
    // A worker takes the cancellation as its signal to stop. Every other call is dropped.
    let is_worker = matches!(call.request.call.as_str(), "worker.run" | "group.own_shards");
    let outcome = tokio::select! {
        biased;
        outcome = Box::pin(dispatch(&call)) => outcome,
        () = call.cancelled.cancelled(), if !is_worker => Err(rejection("cancelled")),
    };
    match outcome {
        Ok(result) => call.send("result", result),
        Err(error) => call.send("error", call::failure(&error)),
    }
}

async fn dispatch(call: &Arc<Call>) -> Outcome {
    match call.request.call.split('.').next().unwrap_or_default() {
        "group" | "member" | "barrier" | "messages" | "message" => groups::run(call).await,
        "map" | "counter" | "limiter" | "latch" => maps::run(call).await,
        "shard" => shards::run(call).await,
        "lock" | "guard" => locks::run(call).await,
        "queue" | "submitted" | "task" | "worker" => queues::run(call).await,
        _ => run(call).await,
    }
}

async fn run(call: &Arc<Call>) -> Outcome {
    let request = &call.request;
    let listed = ListOptions { prefix: request.prefix.clone(), ..ListOptions::default() };
    Ok(match request.call.as_str() {
        "client.connect" => {
            let options = ClientOptions::default().timeout(Duration::from_millis(request.timeout_ms));
            json!(call.keep(Client::connect_with(&request.endpoint, options)?))
        }
        "client.close" => {
            call.take::<Client>()?;
            Value::Null
        }
        "client.status" => json!(call.client()?.status().await?),
        "client.groups" => call.client()?.list_groups(&listed).await?.iter().map(groups::group).collect(),
        "client.maps" => {
            let maps = call.client()?.list_maps(&listed).await?;
            maps.iter().map(|map| json!({"name": map.name, "entries": map.entries})).collect()
        }
        "client.locks" => call.client()?.list_locks(&listed).await?.iter().map(locks::lock).collect(),
        "client.queues" => {
            let queues = call.client()?.list_queues(Some(&request.group), &listed).await?;
            queues.iter().map(|queue| json!({"name": queue.name, "ready": queue.info.ready})).collect()
        }
        "policy.run" => {
            let attempt = || async {
                let answer = call.call_back(json!({})).await;
                if answer.code.is_empty() { Ok(answer.result.clone()) } else { Err(sdk_error(answer)) }
            };
            request.retry.clone().unwrap_or_default().policy().run(attempt).await?
        }
        "clock.now" => json!(UNIX_EPOCH.elapsed().unwrap_or_default().as_millis()),
        "handle.forget" => {
            call.forget();
            Value::Null
        }
        "callback.return" => {
            let _ = call.take::<Callback>()?.send(request.clone());
            Value::Null
        }
        _ => return Err(rejection("call_unknown")),
    })
}

fn sdk_error(answer: Request) -> Error {
    let retry = match answer.advice.as_str() {
        "now" => Retry::Now,
        "later" => Retry::Later,
        _ => Retry::Never,
    };
    match answer.code.as_str() {
        "unknown" => Error::Unknown { request: RequestId::mint(), message: String::new() },
        _ => Error::Refused(Refusal { code: answer.code, message: String::new(), retry }),
    }
}
