//! The routes of groups.

use axum::http::StatusCode;
use axum::response::Response;
use coterie_core::Rejection;
use coterie_proto::v1;

use super::handler::{custom, prepare, respond, streaming, unary};
use super::request::HttpRequest;
use super::route::{Parameter, Route};
use crate::base::metering::OnStall;
use crate::base::rejections::invalid;
use crate::services::api::ops::Ops;
use crate::services::api::{error, sse};

#[rustfmt::skip]
pub(super) static ROUTES: &[Route] = &[
    Route::new("GET", "/v1/groups", "listGroups", "Groups.List", unary!(list))
        .nonzero(&["limit"]),
    Route::new("PUT", "/v1/groups/{group}", "createGroup", "Groups.Create", unary!(create))
        .json_body("CreateGroup", &["config", "replication"]),
    Route::new("GET", "/v1/groups/{group}", "getGroup", "Groups.Get", unary!(get)),
    Route::new("PATCH", "/v1/groups/{group}", "configureGroup", "Groups.Configure", unary!(configure))
        .json_body("ConfigureGroup", &["config", "if_config_revision", "if_term"])
        .nonzero(&["if_config_revision", "if_term"]),
    Route::new("DELETE", "/v1/groups/{group}", "deleteGroup", "Groups.Delete", unary!(delete))
        .confirm("group"),
    Route::new("POST", "/v1/groups/{group}/members", "joinGroup", "Groups.Join", custom!(join))
        .json_body("Join", &[
            "metadata", "zone", "ttl_ms", "candidate", "shards", "max_shards", "rebalance_delay_ms", "confirm_timeout_ms",
            "outlasts_drain",
        ])
        .nonzero(&["shards"])
        .extra_parameters(&[POST_PRESENCE])
        .status(StatusCode::CREATED),
    Route::new("GET", "/v1/groups/{group}/members", "joinGroupWithEventSource", "Groups.JoinStream",
        streaming!(join_stream, decode_join_by_get))
        .skip(&["ttl_ms"])
        .nonzero(&["shards"])
        .extra_parameters(&[GET_PRESENCE]),
    Route::new("DELETE", "/v1/groups/{group}/members/{member}", "leaveGroup", "Groups.Leave", unary!(leave))
        .upkeep(),
    Route::new("POST", "/v1/groups/{group}/members/{member}/renew", "renewMember", "Groups.Renew", unary!(renew))
        .renewal(),
    Route::new("PUT", "/v1/groups/{group}/members/{member}/metadata", "setMetadata", "Groups.SetMetadata",
        unary!(set_metadata))
        .json_body("SetMetadata", &["metadata", "if_term"])
        .required(&["metadata"])
        .nonzero(&["if_term"]),
    Route::new("PUT", "/v1/groups/{group}/members/{member}/candidate", "setCandidate", "Groups.SetCandidate",
        unary!(set_candidate))
        .json_body("SetCandidate", &["candidate"])
        .required(&["candidate"]),
    Route::new("POST", "/v1/groups/{group}/members/{member}/promote", "promote", "Groups.Promote", unary!(promote))
        .json_body("Reason", &["reason"]),
    Route::new("POST", "/v1/groups/{group}/members/{member}/evict", "evict", "Groups.Evict", unary!(evict))
        .json_body("Reason", &["reason"]),
    Route::new("POST", "/v1/groups/{group}/step-down", "stepDown", "Groups.StepDown", unary!(step_down))
        .json_body("StepDown", &["if_term", "reason"])
        .nonzero(&["if_term"]),
    Route::new("POST", "/v1/groups/{group}/release", "release", "Groups.Release", unary!(release))
        .upkeep()
        .json_body("Release", &["term"]),
    Route::new("GET", "/v1/groups/{group}/watch", "watchGroup", "Groups.Watch", streaming!(watch, decode_watch))
        .nonzero(&["member"]),
    Route::new("GET", "/v1/groups/{group}/self", "getSelf", "Groups.Self", unary!(self_state))
        .nonzero(&["member"]),
    Route::new("GET", "/v1/groups/{group}/terms", "listTerms", "Groups.ListTerms", unary!(list_terms)),
    Route::new("GET", "/v1/groups/{group}/wait", "waitForMembers", "Groups.WaitForMembers", unary!(wait_for_members))
        .nonzero(&["members", "member"])
        .zero_advice("choose 1 or more"),
];

const POST_PRESENCE: Parameter = Parameter {
    name: "presence",
    values: &["lease", "stream"],
    description: "`stream` responds with server-sent events, and holds the membership while the request is open. \
                  Default: `stream` if the request accepts `text/event-stream`, else `lease`.",
};

const GET_PRESENCE: Parameter = Parameter {
    name: "presence",
    values: &["stream"],
    description: "Required unless the request accepts `text/event-stream`, so that a plain GET cannot join a group.",
};

/// Joins with a lease or with a stream.
async fn join(ops: Ops, request: HttpRequest) -> Result<Response, Rejection> {
    let (route, message) = (request.route, request.decode()?);
    let is_stream = match request.query("presence") {
        None => sse::is_accepted(&request.headers),
        Some("lease") => false,
        Some("stream") => true,
        Some(other) => return Err(invalid("presence", format_args!("is `{other}`; choose lease or stream"))),
    };
    let (ops, call, _) = prepare(ops, request);
    if !is_stream {
        return Ok(respond(route, ops.join(call, message).await));
    }
    Ok(ops
        .join_stream(call, message)
        .await
        .map_or_else(|rejection| error::problem(&rejection), |messages| sse::respond(messages, OnStall::Keep)))
}

/// Decodes a join from a client that can only GET, such as a browser's `EventSource`.
fn decode_join_by_get(request: &HttpRequest) -> Result<v1::JoinRequest, Rejection> {
    let message = request.decode()?;
    if !request.query("presence").map_or_else(|| sse::is_accepted(&request.headers), |presence| presence == "stream") {
        let advice = "must be `stream` to join with GET; members are listed by GET /v1/groups/{group}";
        return Err(invalid("presence", advice));
    }
    Ok(message)
}

fn decode_watch(request: &HttpRequest) -> Result<v1::WatchRequest, Rejection> {
    let message: v1::WatchRequest = request.decode()?;
    Ok(v1::WatchRequest { after: sse::last_event_id(&request.headers)?.unwrap_or(message.after), ..message })
}
