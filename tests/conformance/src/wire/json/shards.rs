//! The JSON of shards.

use coterie_proto::v1;
use serde_json::{Value, json};

use super::{field, flag, list, number, session, text};
use crate::wire::shards::{ShardParams, ShardsEvent};

/// Reads the index or the count of shards, which is a plain number.
pub(in crate::wire) fn index(value: &Value) -> u32 {
    serde_json::from_value(value.clone()).unwrap_or_else(|error| panic!("{error} in {value}"))
}

/// Encodes the parameters for a request, omitting unset fields.
pub(in crate::wire) fn from_params(ShardParams { count, max, delay_ms }: ShardParams) -> Value {
    let mut value = json!({ "shards": count });
    if let Some(max) = max {
        value["max_shards"] = json!(max);
    }
    if let Some(delay_ms) = delay_ms {
        value["rebalance_delay_ms"] = json!(delay_ms.to_string());
    }
    value
}

pub(in crate::wire) fn owned_shards(value: &Value) -> v1::OwnedShards {
    v1::OwnedShards {
        cursor: number(value, "cursor"),
        whole: flag(value, "whole"),
        shards: list(value, "shards", |value| v1::OwnedShard {
            shard: index(field(value, "shard")),
            token: number(value, "token"),
            releasing: flag(value, "releasing"),
            release_ms: number(value, "release_ms"),
        }),
        lost: list(value, "lost", index),
        valid_ms: number(value, "valid_ms"),
        session: session(field(value, "session")).into(),
        starts: value.get("starts").filter(|starts| !starts.is_null()).map(index),
    }
}

pub(in crate::wire) fn owners(value: &Value) -> v1::Shards {
    v1::Shards {
        count: index(field(value, "count")),
        rebalance_delay_ms: number(value, "rebalance_delay_ms"),
        whole: flag(value, "whole"),
        owners: list(value, "owners", |value| v1::ShardOwner {
            shard: index(field(value, "shard")),
            member: number(value, "member"),
            token: number(value, "token"),
            releasing: flag(value, "releasing"),
        }),
        members: list(value, "members", |value| v1::OwningMember {
            id: number(value, "id"),
            sidecar: text(value, "sidecar"),
            metadata: serde_json::from_value(field(value, "metadata").clone()).expect("metadata is a map of strings"),
        }),
        revision: number(value, "revision"),
        stale_ms: number(value, "stale_ms"),
        failures: list(value, "failures", |value| v1::ShardFailure {
            shard: index(field(value, "shard")),
            member: number(value, "member"),
            sidecar: text(value, "sidecar"),
            error: text(value, "error"),
            count: index(field(value, "count")),
            failed_ms: number(value, "failed_ms"),
        }),
    }
}

pub(in crate::wire) fn event(name: &str, _: &str, data: &Value) -> ShardsEvent {
    match name {
        "shards" => ShardsEvent::Shards(owners(data)),
        "owned_shards" => ShardsEvent::OwnedShards(owned_shards(data)),
        "connection" => ShardsEvent::Connection(v1::Connection { state: session(field(data, "state")).into() }),
        "deleted" => ShardsEvent::Deleted(v1::Deleted {}),
        other => panic!("unknown event of shards {other:?}"),
    }
}
