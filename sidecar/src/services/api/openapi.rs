//! Generates `sidecar/openapi.json` from the table of routes and from `coterie.proto` with its comments.
//!
//! Only tests compile this module; the sidecar serves the committed file. To rewrite the file, run
//! `UPDATE=1 cargo test --workspace --lib openapi`.

use serde_json::{Value, json};

use super::http::route::{BodyFormat, CONFIRM, Route, query_name};
use super::{error, http, sse};

mod descriptors;
mod schemas;

use descriptors::{Api, Message, Rpc};
use schemas::{Schemas, is_needed, merge, reference};

/// Operations other than GET that ignore request IDs, because the partition does not deduplicate them.
const WITHOUT_REQUEST_IDS: [&str; 10] = [
    "renewMember",
    "renewLock",
    "startTask",
    "heartbeat",
    "takePermits",
    "sendMessage",
    "sendToOwner",
    "replyMessage",
    "releaseShards",
    "failShard",
];

/// The description of a key in a path. A key in a query has the comment of its field.
const KEY_IN_PATH: &str = "The key of the entry. In the URL, `/` is `%2F`. Clients resolve `.` and `..` in a path, so \
                           pass a key that comes from a user in the query of `/v1/maps/{map}/entry`.";

fn document() -> Value {
    let api = Api::load();
    let (mut schemas, mut paths) = (Schemas::new(&api), json!({}));
    for route in http::routes() {
        paths[route.path][route.method.to_lowercase()] = operation(&api, &mut schemas, route);
    }
    let bearer =
        json!({"type": "http", "scheme": "bearer", "description": "The sidecar's `COTERIE_TOKEN`, if it has one."});
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Coterie",
            "version": "1",
            "summary": "Membership, leader election with fencing terms, shards, task queues, messages, maps and locks, on localhost.",
            "description": "The same operations as the gRPC services in coterie.v1, on the same port. 64-bit numbers, such \
                            as revisions, terms, tokens, IDs and times, are decimal strings.",
            "license": {"name": "Apache-2.0", "identifier": "Apache-2.0"},
        },
        "servers": [{"url": "http://127.0.0.1:7300"}],
        // The empty requirement makes the token optional.
        "security": [{}, {"bearer": []}],
        "paths": paths,
        "components": {"parameters": headers(), "schemas": schemas.finish(), "securitySchemes": {"bearer": bearer}},
    })
}

/// Returns the request headers that operations refer to.
fn headers() -> Value {
    let header = |name: &str, schema: Value, description: &str| json!({"name": name, "in": "header", "schema": schema, "description": description});
    // With `format: uuid`, openapi-python-client passes a `UUID` object as the header's value, which httpx rejects.
    let uuid = json!({"type": "string"});
    json!({
        "client-id": header("Coterie-Client-Id", uuid.clone(),
            "A UUID for the client instance. Send it together with Coterie-Request-Id, or send neither."),
        "request-id": header("Coterie-Request-Id", uuid,
            "A UUID of version 7. A write that is retried with the same two IDs is applied once."),
        "timeout-ms": header("Coterie-Timeout-Ms", schemas::decimal(),
            "How long the caller waits. Default: 5,000. A timeout above 60,000 is reduced to that."),
        "last-event-id": header("Last-Event-ID", json!({"type": "string"}),
            "Resumes after the event with this `id`. Takes precedence over `after`."),
    })
}

fn operation(api: &Api, schemas: &mut Schemas<'_>, route: &Route) -> Value {
    let mut operation = match route.operation_id {
        "drainSidecar" => json!({
            "summary": "Transfers the leaderships of this sidecar and ends its memberships.",
            "description": "Responds when the drain is complete.",
            "responses": {"200": json_response("The sidecar is drained.", reference("Empty"))},
        }),
        "getOpenApi" => json!({
            "summary": "Returns this document.",
            "responses": {"200": json_response("OpenAPI 3.1.", json!({"type": "object"}))},
        }),
        _ => rpc_operation(api, schemas, route),
    };
    operation["operationId"] = json!(route.operation_id);
    let problem = json!({error::PROBLEM_JSON: {"schema": reference("Problem")}});
    operation["responses"]["default"] = json!({"description": "An error.", "content": problem});
    operation
}

fn rpc_operation(api: &Api, schemas: &mut Schemas<'_>, route: &Route) -> Value {
    let rpc = &api.rpcs[route.rpc];
    let (request, response) = (&api.messages[&rpc.request], &api.messages[&rpc.response]);
    for name in [route.required, route.nonzero, route.skipped].concat() {
        request.field(name);
    }
    let mut operation = match rpc.comment.split_once(". ") {
        Some((summary, description)) => json!({"summary": format!("{summary}."), "description": description}),
        None => json!({"summary": rpc.comment}),
    };
    operation["parameters"] = parameters(schemas, route, rpc, request);
    match route.body {
        BodyFormat::Ignored => {}
        BodyFormat::Json { schema: _, fields: [] } if route.method == "DELETE" || route.rpc.starts_with("Maps.") => {}
        BodyFormat::Json { schema, fields } => {
            let needed = fields.iter().copied().filter(|field| is_needed(&request.name, field));
            let required: Vec<&str> = route.required.iter().copied().chain(needed).collect();
            let schema = schemas.request_body(schema, request, fields, &required);
            operation["requestBody"] = json!({"content": {"application/json": {"schema": schema}}});
            if !required.is_empty() {
                operation["requestBody"]["required"] = json!(true);
            }
        }
        BodyFormat::Raw { field } => operation["requestBody"] = raw_body(&request.field(field).comment),
    }
    operation["responses"][route.status.as_str()] = if rpc.is_streaming {
        event_stream(schemas, response)
    } else if matches!(route.rpc, "Maps.Get" | "Maps.GetFenced") {
        let revision =
            json!({"description": "The revision of the last change to the entry.", "schema": schemas::decimal()});
        let expires = "When the entry's time to live ends, in Unix milliseconds. Missing if it has none.";
        let expires = json!({"description": expires, "schema": schemas::decimal()});
        let ephemeral = json!({"description": "Set if the entry ends with a session.", "schema": {"type": "boolean"}});
        merge(
            raw_body("The value. A missing key is the error `entry_unknown`."),
            json!({"headers": {"coterie-revision": revision, "coterie-expires-ms": expires, "coterie-ephemeral": ephemeral}}),
        )
    } else {
        json_response(&response.comment, schemas.response(response, route.omitted))
    };
    if route.operation_id == "joinGroup" {
        operation["responses"]["200"] = event_stream(schemas, &api.messages["JoinStreamResponse"]);
    }
    operation
}

fn parameters(schemas: &mut Schemas<'_>, route: &Route, rpc: &Rpc, request: &Message) -> Value {
    let mut parameters = Vec::new();
    for name in route.path_parameters() {
        let mut parameter = schemas.parameter(request, request.field(name));
        if parameter["schema"]["maxLength"].is_number() {
            parameter["schema"]["minLength"] = json!(1);
        }
        if name == "key" {
            parameter["description"] = json!(KEY_IN_PATH);
        }
        parameters.push(merge(parameter, json!({"name": name, "in": "path", "required": true})));
    }
    for field in request.fields.iter().filter(|field| route.is_query_field(&field.name)) {
        let mut parameter = schemas.parameter(request, field);
        if route.nonzero.contains(&field.name.as_str()) && parameter["schema"]["type"] == "integer" {
            parameter["schema"]["minimum"] = json!(1);
        }
        if is_needed(&request.name, &field.name) {
            parameter["required"] = json!(true);
        }
        parameters.push(merge(parameter, json!({"name": query_name(&field.name).collect::<String>(), "in": "query"})));
    }
    for extra in route.extra_parameters {
        let mut schema = json!({"type": "string"});
        if !extra.values.is_empty() {
            schema["enum"] = json!(extra.values);
        }
        parameters.push(json!({"name": extra.name, "in": "query", "description": extra.description, "schema": schema}));
    }
    if let Some(kind) = route.confirmed {
        let description = format!("The name of the {kind} once more, so that no shortened path deletes it.");
        let parameter = json!({"name": CONFIRM, "in": "query", "required": true, "schema": {"type": "string"}});
        parameters.push(merge(parameter, json!({"description": description})));
    }
    let is_write = route.method != "GET" || route.rpc == "Groups.JoinStream";
    let has_request_ids = is_write && !WITHOUT_REQUEST_IDS.contains(&route.operation_id);
    let headers = [
        ("last-event-id", rpc.is_streaming && route.rpc.ends_with(".Watch")),
        ("client-id", has_request_ids),
        ("request-id", has_request_ids),
        ("timeout-ms", route.operation_id != "getStatus"),
    ];
    let headers = headers.into_iter().filter(|(_, applies)| *applies);
    parameters.extend(headers.map(|(name, _)| json!({"$ref": format!("#/components/parameters/{name}")})));
    parameters.into()
}

fn json_response(description: &str, schema: Value) -> Value {
    json!({"description": description, "content": {"application/json": {"schema": schema}}})
}

fn raw_body(description: &str) -> Value {
    let schema = json!({"type": "string", "format": "binary"});
    json!({"description": description, "content": {"application/octet-stream": {"schema": schema}}})
}

/// Describes the events of a stream in words, because OpenAPI 3.1 has no schemas for them. Follows the rules of `sse.rs`.
fn event_stream(schemas: &mut Schemas<'_>, message: &Message) -> Value {
    let description = format!("Server-sent events, with the schema of their data: {}.", schemas.events(message));
    json!({"description": description, "content": {sse::EVENT_STREAM: {"schema": {"type": "string"}}}})
}

#[test]
fn the_committed_document_is_fresh() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/openapi.json");
    let generated = format!("{:#}\n", document());
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(path, &generated).unwrap();
    }
    let is_fresh = std::fs::read_to_string(path).unwrap() == generated;
    assert!(is_fresh, "sidecar/openapi.json is stale; run `UPDATE=1 cargo test --workspace --lib openapi`");
}

#[test]
fn every_reference_resolves() {
    let document = document();
    let text = document.to_string();
    let references: Vec<&str> =
        text.split(r##""$ref":"#"##).skip(1).filter_map(|rest| rest.split('"').next()).collect();
    assert!(!references.is_empty());
    for reference in references {
        assert!(document.pointer(reference).is_some(), "{reference}");
    }
}

#[test]
fn every_route_has_its_own_operation_id_and_a_summary() {
    let (document, mut ids) = (document(), std::collections::BTreeSet::new());
    for route in http::routes() {
        let operation = &document["paths"][route.path][route.method.to_lowercase()];
        assert!(operation["operationId"] == route.operation_id && ids.insert(route.operation_id), "{route:?}");
        assert!(operation["summary"].as_str().is_some_and(|summary| !summary.is_empty()), "{route:?}");
    }
}

#[test]
fn every_grpc_method_has_a_route() {
    // Over HTTP, every sidecar rejects a parameter that it does not know, so `Tasks.Submit` serves sequences too.
    // An ephemeral entry that is put over HTTP has no owner.
    let only_grpc = [
        "Maps.EndEphemeral",
        "Maps.KeepEphemeral",
        "Operations.Stream",
        "Tasks.SetExclusiveSchedule",
        "Tasks.SubmitInSequence",
    ];
    for name in Api::load().rpcs.keys().filter(|name| !only_grpc.contains(&name.as_str())) {
        assert!(http::routes().any(|route| route.rpc == name), "add a route for {name} in services/api/http");
    }
}

#[test]
fn every_message_and_field_has_a_comment() {
    for message in Api::load().messages.values() {
        assert!(!message.comment.is_empty(), "describe {} in coterie.proto", message.name);
        for field in &message.fields {
            assert!(!field.comment.is_empty(), "describe {}.{} in coterie.proto", message.name, field.name);
        }
    }
}
