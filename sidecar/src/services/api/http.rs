//! The HTTP/JSON API: turns requests into the protobuf messages of gRPC, and response messages into JSON.
//!
//! Each subject has a table of [`Route`]s. The router and the OpenAPI document are both built from [`routes`].

use axum::Router;
use axum::extract::State;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, Uri, header};
use axum::response::Response;
use axum::routing::get;
use coterie_core::{ErrorCode, Rejection};

use super::ops::Ops;
use super::{error, page};

mod groups;
mod handler;
mod locks;
mod maps;
mod messages;
mod request;
pub mod route;
mod shards;
mod sidecar;
mod tasks;

use route::Route;

/// Returns all routes. The routes of one path are adjacent.
pub fn routes() -> impl Iterator<Item = &'static Route> {
    [groups::ROUTES, shards::ROUTES, tasks::ROUTES, messages::ROUTES, maps::ROUTES, locks::ROUTES, sidecar::ROUTES]
        .into_iter()
        .flatten()
}

/// Returns the router, with the status page and error responses for unknown paths and methods.
pub fn router(ops: Ops) -> Router {
    let router = routes().fold(Router::new(), |router, route| router.route(route.path, (route.handler)(route)));
    let router = router.route(page::PATH, get(async || page::response()).fallback(unknown_path));
    router.method_not_allowed_fallback(wrong_method).fallback(unknown_path).with_state(ops)
}

async fn unknown_path(State(ops): State<Ops>, uri: Uri, headers: HeaderMap) -> Response {
    let message = format!("there is no `{}`; {}; all: /openapi.json", uri.path(), path_advice(uri.path()));
    let rejection = Rejection::new(ErrorCode::NotFound, message);
    ops.count_rejection(&rejection);
    if error::is_grpc(&headers) { error::grpc_unimplemented(&rejection) } else { error::problem(&rejection) }
}

async fn wrong_method(State(ops): State<Ops>, method: Method, uri: Uri) -> Response {
    let methods = methods_of(uri.path()).join(", ");
    let message = format!("`{}` takes {methods}, not {method}", uri.path());
    let rejection = Rejection::new(ErrorCode::NotFound, message);
    ops.count_rejection(&rejection);
    let mut response = error::problem_with_status(&rejection, StatusCode::METHOD_NOT_ALLOWED.as_u16());
    if let Ok(methods) = HeaderValue::from_str(&methods) {
        response.headers_mut().insert(header::ALLOW, methods);
    }
    response
}

/// Returns the fix for an unknown path. A stray slash is an error, not ignored: it often comes from an empty variable,
/// and the shorter path names another resource.
fn path_advice(path: &str) -> String {
    let normalized: String = path.split('/').filter(|part| !part.is_empty()).flat_map(|part| ["/", part]).collect();
    if let Some((map, key)) = path.strip_prefix("/v1/maps/").and_then(|rest| rest.split_once("/entries/"))
        && normalized == path
        && !map.contains('/')
    {
        let is_action = |last: &str| !methods_of(&format!("/v1/maps/{map}/entries/key/{last}")).is_empty();
        let escaped = match key.rsplit_once('/') {
            Some((key, last)) if is_action(last) => format!("{}/{last}", key.replace('/', "%2F")),
            _ => key.replace('/', "%2F"),
        };
        return format!("write each `/` of a key as `%2F` (`{escaped}`); nearest: {}", nearest(path).join(", "));
    }
    if normalized == path || methods_of(&normalized).is_empty() {
        return format!("nearest: {}", nearest(path).join(", "));
    }
    let slash = if path.ends_with('/') { "trailing" } else { "doubled" };
    format!("remove the {slash} slash (`{normalized}`), or fill in the name that is missing there")
}

/// Returns the methods of the routes that match a path.
fn methods_of(path: &str) -> Vec<&'static str> {
    routes().filter(|route| matches(route.path, path)).map(|route| route.method).collect()
}

fn matches(pattern: &str, path: &str) -> bool {
    pattern.split('/').count() == path.split('/').count()
        && pattern.split('/').zip(path.split('/')).all(|(part, given)| part.starts_with('{') || part == given)
}

/// How many similar paths the error for an unknown path suggests.
const SUGGESTIONS: usize = 3;

/// Returns the paths that are most similar to an unknown one, best first. The unknown path may lack `/v1`.
fn nearest(path: &str) -> Vec<&'static str> {
    let given: Vec<&str> = path.split('/').filter(|part| !part.is_empty()).collect();
    let versioned: Vec<&str> = ["v1"].into_iter().chain(given.iter().copied()).collect();
    let rank = |pattern| distance(pattern, &given).min(distance(pattern, &versioned) + 1);
    let mut ranked: Vec<(usize, &str)> = routes().map(|route| (rank(route.path), route.path)).collect();
    ranked.dedup();
    ranked.sort_by_key(|(distance, _)| *distance);
    ranked.into_iter().take(SUGGESTIONS).map(|(_, pattern)| pattern).collect()
}

/// Returns how many characters must change, segment by segment. A path parameter matches any segment.
fn distance(pattern: &str, given: &[&str]) -> usize {
    let parts: Vec<&str> = pattern.split('/').filter(|part| !part.is_empty()).collect();
    let segment = |index: usize| match (parts.get(index), given.get(index)) {
        (Some(part), Some(_)) if part.starts_with('{') => 0,
        // The cut bounds the work for a long unknown path.
        (Some(part), Some(given)) => strsim::levenshtein(part, &given[..given.floor_char_boundary(64)]),
        (Some(part), None) => part.len(),
        (None, Some(given)) => given.len(),
        (None, None) => 0,
    };
    (0..parts.len().max(given.len())).map(segment).sum()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn an_unknown_path_gets_the_nearest_paths_as_suggestions() {
        assert_eq!(nearest("/v1/group")[0], "/v1/groups");
        assert_eq!(nearest("/v1/groups/workers/wach")[0], "/v1/groups/{group}/watch");
        assert_eq!(nearest("/status")[0], "/v1/status");
    }

    #[test]
    fn a_wrong_method_gets_the_allowed_methods() {
        assert_eq!(methods_of("/v1/groups/workers"), ["PUT", "GET", "PATCH", "DELETE"]);
        assert_eq!(methods_of("/v1/groups/workers/members/7/renew"), ["POST"]);
        assert!(methods_of("/nowhere").is_empty());
    }

    /// Returns what is left of a path once a client has resolved `.` or `..` in one of its parameters.
    fn shortened_paths(pattern: &str) -> Vec<String> {
        let parts: Vec<&str> = pattern.split('/').collect();
        let parameters = (0..parts.len()).filter(|index| parts[*index].starts_with('{'));
        let without = |first: usize, last: usize| [&parts[..first], &parts[last + 1..]].concat().join("/");
        parameters.flat_map(|index| [without(index, index), without(index - 1, index)]).collect()
    }

    #[test]
    fn a_write_whose_path_is_shortened_reaches_no_wider_write() {
        let mut reached = Vec::new();
        for meant in routes().filter(|route| route.method != "GET") {
            let unconfirmed = || routes().filter(|other| other.method == meant.method && other.confirmed.is_none());
            for path in shortened_paths(meant.path) {
                let others = unconfirmed().filter(|other| matches(other.path, &path));
                reached.extend(others.map(|other| (meant.operation_id, other.operation_id)));
            }
        }

        // Configuring a group needs a field that a queue's request lacks, and a put creates its map too.
        let harmless =
            [("configureQueue", "configureGroup"), ("putEntry", "createMap"), ("putEntryByQuery", "createMap")];
        assert_eq!(reached, harmless);
    }

    proptest! {
        #[test]
        fn any_path_gets_suggestions(path in "(/[a-zA-Z0-9%._{}~:-]{0,12}){0,6}") {
            prop_assert_eq!(nearest(&path).len(), SUGGESTIONS);
            methods_of(&path);
        }
    }
}
