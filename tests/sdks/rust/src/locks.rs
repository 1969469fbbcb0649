//! Locks, semaphores and read-write locks.

use std::time::Duration;

use coterie_client::{Consistency, Error, LockGuard, LockSummary, Share};
use serde_json::{Value, json};

use crate::call::{Call, Outcome, rejection};
use crate::request::duration;

enum Guard {
    Whole(LockGuard),
    Share(Share),
}

pub(crate) async fn run(call: &Call) -> Outcome {
    Ok(match call.request.call.as_str() {
        "lock.get" => lock(&call.client()?.lock(&call.request.name).summary(Consistency::Linearizable).await?),
        "lock.acquire" => match acquire(call).await?.ok_or_else(|| rejection("lock_held"))? {
            Guard::Whole(guard) => {
                let (token, fence) = (guard.token().0, call.keep(guard.fence()));
                json!({"token": token, "fence": fence, "handle": call.keep(Guard::Whole(guard))})
            }
            share => json!({"token": 0, "fence": 0, "handle": call.keep(share)}),
        },
        // A guard that `release` has consumed holds nothing.
        "guard.is_held" => json!(call.object::<Guard>().is_ok_and(|guard| match &*guard {
            Guard::Whole(guard) => guard.is_held(),
            Guard::Share(share) => share.is_held(),
        })),
        "guard.lost" => {
            match &*call.object::<Guard>()? {
                Guard::Whole(guard) => guard.lost().await,
                Guard::Share(share) => share.lost().await,
            };
            Value::Null
        }
        "guard.release" => json!(match call.take::<Guard>()? {
            Guard::Whole(guard) => guard.release().await?,
            Guard::Share(share) => share.release().await?,
        }),
        _ => return Err(rejection("call_unknown")),
    })
}

async fn acquire(call: &Call) -> Result<Option<Guard>, Error> {
    let (client, request) = (call.client()?, &call.request);
    let (mut lock, mut shared) = (client.lock(&request.name), client.read_write_lock(&request.name));
    let (mut semaphore, permits) = (client.semaphore(&request.name, request.limit), request.permits);
    if let Some(ttl) = duration(request.ttl_ms) {
        (lock, shared, semaphore) = (lock.with_lease(ttl), shared.with_lease(ttl), semaphore.with_lease(ttl));
    }

    Ok(match (request.kind.as_str(), duration(request.wait_ms)) {
        ("semaphore", None) => Some(Guard::Share(semaphore.acquire(permits).await?)),
        ("semaphore", Some(Duration::ZERO)) => semaphore.try_acquire(permits).await?.map(Guard::Share),
        ("semaphore", Some(wait)) => semaphore.acquire_within(permits, wait).await?.map(Guard::Share),
        ("read", None) => Some(Guard::Share(shared.read().await?)),
        ("read", Some(Duration::ZERO)) => shared.try_read().await?.map(Guard::Share),
        ("read", Some(wait)) => shared.read_within(wait).await?.map(Guard::Share),
        ("write", None) => Some(Guard::Whole(shared.write().await?)),
        ("write", Some(Duration::ZERO)) => shared.try_write().await?.map(Guard::Whole),
        ("write", Some(wait)) => shared.write_within(wait).await?.map(Guard::Whole),
        (_, None) => Some(Guard::Whole(lock.acquire().await?)),
        (_, Some(Duration::ZERO)) => lock.try_acquire().await?.map(Guard::Whole),
        (_, Some(wait)) => lock.acquire_within(wait).await?.map(Guard::Whole),
    })
}

pub(crate) fn lock(lock: &LockSummary) -> Value {
    json!({
        "name": lock.name,
        "token": lock.info.token.unwrap_or_default().0,
        "waiting": lock.info.waiting,
        "shares": lock.shares,
        "permits": lock.permits,
    })
}
