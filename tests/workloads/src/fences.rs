//! Fenced writes of leaders, owners of shards and holders of tasks.

use std::sync::Arc;

use coterie_proto::v1;
use coterie_proto::v1::maps_client::MapsClient;
use tonic::transport::Channel;

use crate::call::{TIMEOUT, pace, request};
use crate::checkers::fences::Fenced;
use crate::context::Actor;

/// The map, with one key for each source of tokens.
pub(crate) const MAP: &str = "fenced";

/// Writes in the background, possibly long after the fence's token has been superseded.
pub(crate) fn write_later(actor: &Arc<Actor>, mut maps: MapsClient<Channel>, source: String, fence: v1::Fence) {
    let (actor, token, delay) = (actor.clone(), fence.token, actor.rng.millis(0, 3_000));
    let (map, key, value) = (MAP.to_owned(), source.clone(), token.to_string().into_bytes().into());
    let message = v1::PutRequest { map, key, value, fence: Some(fence), ..v1::PutRequest::default() };

    tokio::spawn(async move {
        pace(delay).await;
        let what = format!("write for {source} token={token}");
        if let Some(written) = actor.call(&what, TIMEOUT, maps.put(request(message, TIMEOUT))).await {
            let v1::PutResponse { revision, .. } = written;
            actor.note(&format!("wrote for {source} token={token} at {revision}"));
            actor.observations().fenced.push(Fenced { source, token, revision });
        }
    });
}
