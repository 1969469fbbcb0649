//! The routes of maps. An entry's value is the raw body of a PUT, and of the response to a GET.

use axum::http::{HeaderName, HeaderValue, header};
use axum::response::{IntoResponse as _, Response};
use coterie_core::{ErrorCode, Rejection};
use coterie_proto::v1;

use super::handler::{custom, streaming, unary};
use super::request::HttpRequest;
use super::route::{Parameter, Route};
use crate::base::rejections::invalid;
use crate::services::api::call::RequestMetadata;
use crate::services::api::ops::Ops;
use crate::services::api::{error, sse};

#[rustfmt::skip]
pub(super) static ROUTES: &[Route] = &[
    Route::new("GET", "/v1/maps", "listMaps", "Maps.ListMaps", unary!(list_maps))
        .nonzero(&["limit"]),
    Route::new("PUT", "/v1/maps/{map}", "createMap", "Maps.Create", unary!(create_map))
        .json_body("CreateReplicated", &["replication"]),
    Route::new("DELETE", "/v1/maps/{map}", "dropMap", "Maps.Drop", unary!(drop_map, decode_drop))
        .confirm("map")
        .fenced(),
    Route::new("GET", "/v1/maps/{map}/entries", "listEntries", "Maps.List", unary!(list_entries, decode_list))
        .fenced(),
    PUT_ENTRY,
    GET_ENTRY,
    GET_FENCED,
    DELETE_ENTRY,
    TOUCH_ENTRY,
    ADD_TO_ENTRY,
    // Clients resolve `.` and `..` in a path, and some decode `%2F`. A query carries any key.
    PUT_ENTRY.at("/v1/maps/{map}/entry", "putEntryByQuery"),
    GET_ENTRY.at("/v1/maps/{map}/entry", "getEntryByQuery"),
    GET_FENCED.at("/v1/maps/{map}/entry/get", "getFencedByQuery"),
    DELETE_ENTRY.at("/v1/maps/{map}/entry", "deleteEntryByQuery"),
    TOUCH_ENTRY.at("/v1/maps/{map}/entry/touch", "touchEntryByQuery"),
    ADD_TO_ENTRY.at("/v1/maps/{map}/entry/add", "addToEntryByQuery"),
    Route::new("POST", "/v1/maps/{map}/entry/take", "takePermits", "Maps.TakePermits", unary!(take_permits, decode_take))
        .json_body("Nothing", &[])
        .nonzero(&["permits"])
        .fenced(),
    Route::new("GET", "/v1/maps/{map}/entry/wait", "waitForNumber", "Maps.WaitForNumber", unary!(wait_for_number)),
    Route::new("POST", "/v1/maps/{map}/transaction", "transact", "Maps.Transact", unary!(transact, decode_transact))
        .json_body("Transaction", &["conditions", "changes"])
        .skip(&["fence", "owner"])
        .extra_parameters(FENCE),
    Route::new("GET", "/v1/maps/{map}/watch", "watchMap", "Maps.Watch", streaming!(watch_map, decode_watch))
        .fenced(),
];

const PUT_ENTRY: Route =
    Route::new("PUT", "/v1/maps/{map}/entries/{key}", "putEntry", "Maps.Put", unary!(put_entry, decode_put))
        .raw_body("value")
        .fenced();

const GET_ENTRY: Route =
    Route::new("GET", "/v1/maps/{map}/entries/{key}", "getEntry", "Maps.Get", custom!(get_entry)).fenced();

const GET_FENCED: Route =
    Route::new("POST", "/v1/maps/{map}/entries/{key}/get", "getFenced", "Maps.GetFenced", custom!(get_fenced))
        .json_body("Nothing", &[])
        .fenced();

const DELETE_ENTRY: Route = Route::new(
    "DELETE",
    "/v1/maps/{map}/entries/{key}",
    "deleteEntry",
    "Maps.Delete",
    unary!(write_entry, decode_delete),
)
.skip(&["fence", "if_absent"])
.extra_parameters(FENCE);

const TOUCH_ENTRY: Route =
    Route::new("POST", "/v1/maps/{map}/entries/{key}/touch", "touchEntry", "Maps.Touch", unary!(touch, decode_touch))
        .upkeep()
        .json_body("Nothing", &[])
        .fenced();

const ADD_TO_ENTRY: Route =
    Route::new("POST", "/v1/maps/{map}/entries/{key}/add", "addToEntry", "Maps.Add", unary!(add, decode_add))
        .json_body("Nothing", &[])
        .fenced();

impl Route {
    /// Takes the field `fence` from the query, in the forms that [`FENCE`] describes.
    const fn fenced(self) -> Self {
        self.skip(&["fence"]).extra_parameters(FENCE)
    }
}

const FENCE: &[Parameter] = &[
    Parameter {
        name: "fence",
        values: &[],
        description: "Shows that the caller leads a group (`group/NAME/TERM`), holds a lock (`lock/NAME/TOKEN`) or owns \
                      a shard (`shard/GROUP/SHARD/TOKEN`): the map records the token, and the request fails with \
                      `stale_term` once the map has seen a newer one. For an entry, the caller may also hold a task \
                      (`task/GROUP/TASK/ATTEMPT`, or `sequence/GROUP/QUEUE/SEQUENCE/TOKEN`): a write fails once a later \
                      attempt, or a later task of the sequence, has written the entry.",
    },
    Parameter {
        name: "fence-partition-group",
        values: &[],
        description: "The partition group of the fence's group or lock. Default: the cluster's default.",
    },
];

/// The response header with the revision of an entry's last change.
const REVISION: HeaderName = HeaderName::from_static("coterie-revision");
/// The response header with the end of an entry's time to live.
const EXPIRES: HeaderName = HeaderName::from_static("coterie-expires-ms");
/// The response header of an entry that ends with a session.
const EPHEMERAL: HeaderName = HeaderName::from_static("coterie-ephemeral");

async fn get_entry(ops: Ops, request: HttpRequest) -> Result<Response, Rejection> {
    let message = v1::GetEntryRequest { fence: decode_fence(&request)?, ..request.decode()? };
    let call = RequestMetadata::from_headers(&request.headers);
    Ok(entry_value(&request, ops.with_permit(request.permit.clone()).get_entry(call, message).await))
}

async fn get_fenced(ops: Ops, request: HttpRequest) -> Result<Response, Rejection> {
    let message = v1::GetFencedRequest { fence: decode_fence(&request)?, ..request.decode()? };
    let call = RequestMetadata::from_headers(&request.headers);
    Ok(entry_value(&request, ops.with_permit(request.permit.clone()).get_fenced(call, message).await))
}

/// Responds with an entry's value. Over HTTP, a missing entry is an error.
fn entry_value(request: &HttpRequest, response: Result<v1::GetEntryResponse, Rejection>) -> Response {
    let (map, key) = (request.path("map"), request.query("key").unwrap_or_else(|| request.path("key")));
    let unknown = || Rejection::new(ErrorCode::EntryUnknown, format!("map `{map}` has no entry `{key}`"));
    match response {
        Ok(v1::GetEntryResponse { entry: Some(entry), expires_ms, ephemeral, .. }) => {
            let content_type = (header::CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
            let expires = (expires_ms != 0).then(|| [(EXPIRES, HeaderValue::from(expires_ms))]);
            let ephemeral = ephemeral.then(|| [(EPHEMERAL, HeaderValue::from_static("true"))]);
            ([(REVISION, HeaderValue::from(entry.revision)), content_type], expires, ephemeral, entry.value)
                .into_response()
        }
        Ok(_) => error::problem(&unknown()),
        Err(rejection) => error::problem(&rejection),
    }
}

fn decode_list(request: &HttpRequest) -> Result<v1::ListEntriesRequest, Rejection> {
    let message = request.decode()?;
    Ok(v1::ListEntriesRequest { fence: decode_fence(request)?, ..message })
}

fn decode_put(request: &HttpRequest) -> Result<v1::PutRequest, Rejection> {
    let message = request.decode()?;
    Ok(v1::PutRequest { fence: decode_fence(request)?, ..message })
}

fn decode_delete(request: &HttpRequest) -> Result<v1::DeleteEntryRequest, Rejection> {
    let message = request.decode()?;
    Ok(v1::DeleteEntryRequest { fence: decode_fence(request)?, ..message })
}

fn decode_drop(request: &HttpRequest) -> Result<v1::DropMapRequest, Rejection> {
    let message = request.decode()?;
    Ok(v1::DropMapRequest { fence: decode_fence(request)?, ..message })
}

fn decode_touch(request: &HttpRequest) -> Result<v1::TouchRequest, Rejection> {
    let message = request.decode()?;
    Ok(v1::TouchRequest { fence: decode_fence(request)?, ..message })
}

fn decode_add(request: &HttpRequest) -> Result<v1::AddRequest, Rejection> {
    let message = request.decode()?;
    Ok(v1::AddRequest { fence: decode_fence(request)?, ..message })
}

fn decode_take(request: &HttpRequest) -> Result<v1::TakePermitsRequest, Rejection> {
    let message = request.decode()?;
    Ok(v1::TakePermitsRequest { fence: decode_fence(request)?, ..message })
}

fn decode_transact(request: &HttpRequest) -> Result<v1::TransactRequest, Rejection> {
    let message = request.decode()?;
    Ok(v1::TransactRequest { fence: decode_fence(request)?, ..message })
}

fn decode_watch(request: &HttpRequest) -> Result<v1::WatchMapRequest, Rejection> {
    let message: v1::WatchMapRequest = request.decode()?;
    let after = sse::last_event_id(&request.headers)?.unwrap_or(message.after);
    Ok(v1::WatchMapRequest { after, fence: decode_fence(request)?, ..message })
}

fn decode_fence(request: &HttpRequest) -> Result<Option<v1::Fence>, Rejection> {
    let Some(text) = request.query("fence") else { return Ok(None) };
    let partition_group = request.query("fence-partition-group").unwrap_or_default().to_owned();
    parse_fence(text, partition_group).map(Some).ok_or_else(|| {
        let forms = "group/workers/3, lock/nightly/17, task/workers/770048/2, shard/GROUP/SHARD/TOKEN or \
                     sequence/GROUP/QUEUE/SEQUENCE/TOKEN";
        invalid("fence", format_args!("is `{text}`; write {forms}"))
    })
}

/// Parses the forms that [`FENCE`] describes. Only a sequence may contain `/`.
fn parse_fence(text: &str, partition_group: String) -> Option<v1::Fence> {
    let (kind, rest) = text.split_once('/')?;
    let (name, token) = rest.rsplit_once('/')?;
    let fence = v1::Fence { partition_group, token: token.parse().ok()?, ..v1::Fence::default() };
    match kind {
        "group" => Some(v1::Fence { group: name.to_owned(), ..fence }),
        "lock" => Some(v1::Fence { lock: name.to_owned(), ..fence }),
        "task" => {
            let (group, task) = name.rsplit_once('/')?;
            let task = task.parse().ok().filter(|task| *task != 0)?;
            Some(v1::Fence { group: group.to_owned(), task, ..fence })
        }
        "shard" => {
            let (group, shard) = name.rsplit_once('/')?;
            Some(v1::Fence { group: group.to_owned(), shard: Some(shard.parse().ok()?), ..fence })
        }
        "sequence" => {
            let mut names = name.splitn(3, '/').filter(|name| !name.is_empty()).map(str::to_owned);
            Some(v1::Fence { group: names.next()?, queue: names.next()?, sequence: names.next()?, ..fence })
        }
        _ => None,
    }
}
