//! The routes of locks.

use super::handler::{custom, unary};
use super::route::Route;

#[rustfmt::skip]
pub(super) static ROUTES: &[Route] = &[
    Route::new("GET", "/v1/locks", "listLocks", "Locks.ListLocks", unary!(list_locks))
        .nonzero(&["limit"]),
    Route::new("PUT", "/v1/locks/{lock}", "createLock", "Locks.Create", unary!(create_lock))
        .json_body("CreateReplicated", &["replication"]),
    Route::new("GET", "/v1/locks/{lock}", "getLock", "Locks.Get", unary!(get_lock)),
    Route::new("POST", "/v1/locks/{lock}/acquire", "acquireLock", "Locks.Acquire", unary!(acquire))
        .json_body("Acquire", &["wait_ms", "ttl_ms", "permits", "of"])
        .skip(&["ends_with_stream"])
        .nonzero(&["permits", "of"])
        .zero_advice("give 1 or more, or leave it out for all"),
    Route::new("POST", "/v1/locks/{lock}/renew", "renewLock", "Locks.Renew", unary!(renew_lock))
        .renewal()
        .json_body("WithToken", &["token", "share"]),
    Route::new("POST", "/v1/locks/{lock}/release", "releaseLock", "Locks.Release", unary!(release_lock))
        .upkeep()
        .json_body("WithToken", &["token", "share"]),
];
