//! Maps, and the counters, rate limiters and latches in their entries.

use std::time::Duration;

use coterie_client::{Change, Condition, Consistency, Entry, Error, Fence, Map, MapBatch, MapEventKind, Revision};
use serde_json::{Value, json};

use crate::call::{Call, Outcome, lowercase, rejection, text, unix_ms};
use crate::request::{Request, duration};

pub(crate) async fn run(call: &Call) -> Outcome {
    let request = &call.request;
    let (map, key, revision) = (open(call)?, request.key.as_str(), request.if_revision.map(Revision));
    let limiter = || map.rate_limiter(key, request.limit, Duration::from_millis(request.period_ms));
    let mismatch = || rejection("revision_mismatch");

    Ok(match request.call.as_str() {
        "map.get" => json!(map.get(key).await?.as_ref().map(entry)),
        "map.get_fenced" => json!(map.get_fenced(key).await?.as_ref().map(entry)),
        "map.expiry" => {
            let (found, expiry) = map.read_with_expiry(key, Consistency::Linearizable).await?;
            json!(found.entry.map(|_| json!({"at_ms": unix_ms(expiry.at), "ephemeral": expiry.ephemeral})))
        }
        "map.put" => {
            let changed = match revision {
                None => Some(map.put(key, request.value()).await?),
                Some(Revision(0)) => map.put_if_absent(key, request.value()).await?,
                Some(revision) => map.put_if(key, request.value(), revision).await?,
            };
            json!(changed.ok_or_else(mismatch)?.revision.0)
        }
        "map.delete" => {
            match revision {
                None => map.delete(key).await?,
                Some(revision) => map.delete_if(key, revision).await?.ok_or_else(mismatch)?,
            };
            Value::Null
        }
        "map.drop" => json!(map.drop_map().await.map(drop)?),
        "map.touch" => {
            let touched = match revision {
                None => map.touch(key, duration(request.ttl_ms)).await?,
                Some(revision) => map.touch_if(key, duration(request.ttl_ms), revision).await?.ok_or_else(mismatch)?,
            };
            json!(touched.ttl.as_millis())
        }
        "map.add" => {
            let added = map.add_within(key, request.by, request.bounds()).await?;
            json!({"sum": added.value, "revision": added.revision.0, "ttl_ms": added.ttl.unwrap_or_default().as_millis()})
        }
        "map.list" => map.list(&request.prefix).all().await?.iter().map(entry).collect(),
        "map.transact" => {
            let conditions: Vec<_> = request.conditions.iter().map(condition).collect();
            let changes: Vec<_> = request.changes.iter().map(change).collect();
            let done = map.transact(conditions, changes).await?;
            let results = done.results.iter().map(
                |result| json!({"previous": result.previous.unwrap_or_default().0, "sum": result.sum.unwrap_or_default()}),
            );
            json!({"revision": done.revision.0, "results": results.collect::<Value>()})
        }
        "map.watch" => {
            let (prefix, after) = (&request.prefix, &request.after);
            let mut watch = if after.is_empty() { map.watch(prefix) } else { map.watch_after(prefix, after) };
            while let Some(batch) = watch.next_batch().await {
                call.send("event", events(&batch?));
            }
            Value::Null
        }
        "counter.add" => json!(map.counter(key).within(request.bounds()).add(request.by).await?),
        "counter.get" => json!(map.counter(key).get().await?),
        "counter.reserve" => json!(map.counter(key).reserve(request.count).await?.into_inner()),
        "counter.reset" => json!(map.counter(key).reset().await?),
        "limiter.try_acquire" => json!(limiter().try_acquire(request.permits).await?),
        "limiter.acquire" => json!(limiter().acquire(request.permits).await?),
        "latch.count_down" => json!(map.latch(key, request.count).count_down().await?),
        "latch.remaining" => json!(map.latch(key, request.count).remaining().await?),
        "latch.wait" => json!(map.latch(key, request.count).wait().await?),
        _ => return Err(rejection("call_unknown")),
    })
}

fn open(call: &Call) -> Result<Map, Error> {
    let request = &call.request;
    let mut map = call.client()?.map(&request.name);
    if let Some(fence) = request.fence {
        map = map.fenced(Fence::clone(&*call.find(fence)?));
    }
    if let Some(ttl) = duration(request.ttl_ms) {
        map = map.with_ttl(ttl);
    }
    Ok(if request.ephemeral { map.ephemeral() } else { map })
}

fn condition(part: &Request) -> Condition {
    match part.kind.as_str() {
        "absent" => Condition::absent(&part.key),
        "present" => Condition::present(&part.key),
        "value" => Condition::value(&part.key, part.value()),
        _ => Condition::revision(&part.key, Revision(part.if_revision.unwrap_or_default())),
    }
}

fn change(part: &Request) -> Change {
    match part.kind.as_str() {
        "put" => Change::put(&part.key, part.value()),
        "add" => Change::add_within(&part.key, part.by, part.bounds()),
        _ => Change::delete(&part.key),
    }
}

fn entry(entry: &Entry) -> Value {
    json!({"key": entry.key, "value": text(&entry.value), "revision": entry.revision.0})
}

fn events(batch: &MapBatch) -> Value {
    let events = batch.events.iter().map(|event| {
        let mut change = match &event.kind {
            MapEventKind::Snapshot(part) | MapEventKind::Resync(part) => {
                let entries: Value = part.entries.iter().map(entry).collect();
                json!({"kind": "entries", "entries": entries, "first": part.first, "last": part.last})
            }
            MapEventKind::Put(put) => json!({"kind": "put", "entry": entry(put)}),
            MapEventKind::Deleted(key) => {
                json!({"kind": "deleted", "key": key, "expired": batch.expired.contains(key)})
            }
            MapEventKind::Dropped => json!({"kind": "dropped"}),
            MapEventKind::Connection(state) => json!({"kind": "connection", "state": lowercase(state)}),
        };
        change["position"] = event.id.clone().into();
        change["revision"] = event.revision.0.into();
        change
    });
    events.collect()
}
