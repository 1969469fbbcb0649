//! The routes of a group's shards.

use super::handler::{custom, streaming, unary};
use super::route::Route;

#[rustfmt::skip]
pub(super) static ROUTES: &[Route] = &[
    Route::new("PUT", "/v1/groups/{group}/members/{member}/shards", "takeShards", "Groups.TakeShards",
        unary!(take_shards))
        .upkeep()
        .json_body("TakeShards", &["shards", "max_shards", "rebalance_delay_ms"])
        .required(&["shards"]),
    Route::new("GET", "/v1/groups/{group}/members/{member}/shards", "getOwnedShards", "Groups.SelfShards",
        unary!(self_shards))
        .renewal(),
    Route::new("POST", "/v1/groups/{group}/members/{member}/shards/release", "releaseShards", "Groups.ReleaseShards",
        unary!(release_shards))
        .upkeep()
        .json_body("ReleaseShards", &["shards"])
        .required(&["shards"]),
    Route::new("POST", "/v1/groups/{group}/members/{member}/shards/fail", "failShard", "Groups.FailShard",
        unary!(fail_shard))
        .upkeep()
        .json_body("FailShard", &["shard", "token", "error"])
        .required(&["shard", "token"]),
    Route::new("GET", "/v1/groups/{group}/shards", "getShards", "Groups.GetShards", unary!(get_shards)),
    Route::new("GET", "/v1/groups/{group}/shards/watch", "watchShards", "Groups.WatchShards", streaming!(watch_shards))
        .nonzero(&["member"]),
    Route::new("POST", "/v1/groups/{group}/shards/messages/{connection}", "sendToOwner", "Messages.SendToOwner",
        unary!(send_to_owner))
        .raw_body("value"),
];
