//! An in-memory API server with what the operator uses: names, resource versions and preconditions. An apply replaces
//! the whole object, and nothing is validated.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use axum::body::Bytes;
use axum::http::{Method, StatusCode, Uri};
use axum::{Json, Router};
use kube::Client;
use serde_json::{Value, json};

/// A handle through which a test reads and changes the server's objects.
#[derive(Clone, Default)]
pub(crate) struct Server(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    version: u64,
    objects: BTreeMap<String, Value>,
    /// Objects that are stored right after the next read of their path.
    next: BTreeMap<String, Value>,
    /// Requests for this path fail.
    broken: Option<String>,
    /// A dry run of an object with this text is refused.
    forbidden: Option<String>,
    /// The number of dry runs so far.
    dry_runs: usize,
    /// The dry run with this number is admitted in any case.
    admitted_dry_run: Option<usize>,
    /// The paths of all requests.
    requests: Vec<String>,
}

impl Server {
    /// Returns a client of this server.
    pub(crate) fn client(&self) -> Client {
        let server = self.clone();
        let handle = |method, uri, body| async move { server.handle(&method, &uri, &body) };
        Client::new(Router::new().fallback(handle), "default")
    }

    /// Stores an object, as another client would.
    pub(crate) fn put(&self, path: &str, object: Value) {
        self.state().put(path, object);
    }

    /// Stores an object right after the next read of its path.
    pub(crate) fn put_after_read(&self, path: &str, object: Value) {
        self.state().next.insert(path.to_owned(), object);
    }

    /// Makes requests for this path, and no other, fail with 500.
    pub(crate) fn break_path(&self, path: Option<&str>) {
        self.state().broken = path.map(str::to_owned);
    }

    /// Refuses dry runs of objects whose JSON has this text, as an admission policy would.
    pub(crate) fn forbid(&self, text: &str) {
        self.state().forbidden = Some(text.to_owned());
    }

    /// Admits one dry run, counted from 1, as a quota would that has room for a moment.
    pub(crate) fn admit_dry_run(&self, number: usize) {
        self.state().admitted_dry_run = Some(number);
    }

    /// Returns the number of requests for this path so far.
    pub(crate) fn requests(&self, path: &str) -> usize {
        self.state().requests.iter().filter(|requested| *requested == path).count()
    }

    /// Deletes an object.
    pub(crate) fn delete(&self, path: &str) {
        self.state().objects.remove(path);
    }

    /// Returns the object at this path.
    pub(crate) fn get(&self, path: &str) -> Option<Value> {
        self.state().objects.get(path).cloned()
    }

    /// Returns the paths of all objects except events.
    pub(crate) fn paths(&self) -> Vec<String> {
        self.state().objects.keys().filter(|path| !path.contains("/events/")).cloned().collect()
    }

    /// Returns the reasons of the published events.
    pub(crate) fn events(&self) -> Vec<String> {
        let state = self.state();
        let events = state.objects.iter().filter(|(path, _)| path.contains("/events/"));
        events.map(|(_, event)| event["reason"].as_str().unwrap_or_default().to_owned()).collect()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("no panic while the lock is held")
    }

    fn handle(&self, method: &Method, uri: &Uri, body: &Bytes) -> (StatusCode, Json<Value>) {
        let body = serde_json::from_slice(body).unwrap_or(Value::Null);
        let result = self.state().handle(method, uri, body);
        let failed = |code: StatusCode| {
            let reason = if code == StatusCode::NOT_FOUND { "NotFound" } else { "Conflict" };
            let message =
                if code == StatusCode::UNPROCESSABLE_ENTITY { "metadata.uid: field is immutable" } else { "no" };
            json!({
                "kind": "Status", "apiVersion": "v1", "status": "Failure",
                "code": code.as_u16(), "message": message, "reason": reason,
            })
        };
        result.map_or_else(|code| (code, Json(failed(code))), |object| (StatusCode::OK, Json(object)))
    }
}

impl State {
    fn put(&mut self, path: &str, mut object: Value) -> Value {
        self.version += 1;
        // As in etcd, the first version is 2.
        let version = self.version + 1;
        if object["metadata"]["uid"].is_null() {
            let old = self.objects.get(path).map(|old| old["metadata"]["uid"].clone());
            object["metadata"]["uid"] = old.unwrap_or_else(|| json!(format!("o-{version}")));
        }
        object["metadata"]["resourceVersion"] = json!(version.to_string());
        self.objects.insert(path.to_owned(), object.clone());
        object
    }

    fn handle(&mut self, method: &Method, uri: &Uri, body: Value) -> Result<Value, StatusCode> {
        let path = uri.path();
        self.requests.push(path.to_owned());
        if self.broken.as_deref() == Some(path) {
            return Err(StatusCode::INTERNAL_SERVER_ERROR);
        }
        let existing = self.objects.get(path.trim_end_matches("/status")).cloned();
        let differs = |wanted: &Value, field: &str| {
            !wanted.is_null() && existing.as_ref().is_some_and(|existing| existing["metadata"][field] != *wanted)
        };
        match method.as_str() {
            "GET" if path.split('/').count() % 2 == usize::from(path.starts_with("/apis/")) => {
                let within = format!("{path}/");
                let items = self.objects.iter().filter(|(other, _)| other.starts_with(&within));
                let items = items.filter(|(_, object)| is_selected(uri.query().unwrap_or_default(), object));
                let items: Vec<_> = items.map(|(_, object)| object.clone()).collect();
                Ok(json!({"metadata": {}, "items": items}))
            }
            "GET" => {
                if let Some(next) = self.next.remove(path) {
                    self.put(path, next);
                }
                existing.ok_or(StatusCode::NOT_FOUND)
            }
            // A test token has the form `NAMESPACE/POD/UID`.
            "POST" if path.ends_with("/tokenreviews") => {
                let token = body["spec"]["token"].as_str().unwrap_or_default();
                let [namespace, pod, uid] = token.split('/').collect::<Vec<_>>()[..] else { return Ok(body) };
                let extra = json!({"authentication.kubernetes.io/pod-name": [pod], "authentication.kubernetes.io/pod-uid": [uid]});
                let user = json!({"username": format!("system:serviceaccount:{namespace}:default"), "extra": extra});
                let status = json!({"authenticated": true, "audiences": body["spec"]["audiences"], "user": user});
                Ok(json!({"metadata": {}, "spec": body["spec"], "status": status}))
            }
            "POST" if uri.query().is_some_and(|query| query.contains("dryRun")) => {
                let is_forbidden = self.forbidden.as_ref().is_some_and(|text| body.to_string().contains(text));
                self.dry_runs += 1;
                if is_forbidden && self.admitted_dry_run != Some(self.dry_runs) {
                    Err(StatusCode::FORBIDDEN)
                } else {
                    Ok(body)
                }
            }
            "POST" => {
                let path = format!("{path}/{}", body["metadata"]["name"].as_str().unwrap_or_default());
                if self.objects.contains_key(&path) { Err(StatusCode::CONFLICT) } else { Ok(self.put(&path, body)) }
            }
            "PATCH" | "PUT" if differs(&body["metadata"]["resourceVersion"], "resourceVersion") => {
                Err(StatusCode::CONFLICT)
            }
            "PUT" => Ok(self.put(path, body)),
            "PATCH" if path.ends_with("/status") => {
                let path = path.trim_end_matches("/status");
                let mut object = self.objects.get(path).cloned().ok_or(StatusCode::NOT_FOUND)?;
                object["status"] = body["status"].clone();
                Ok(self.put(path, object))
            }
            "PATCH" if body["kind"].is_null() && differs(&body["metadata"]["uid"], "uid") => {
                Err(StatusCode::UNPROCESSABLE_ENTITY)
            }
            // Only an apply names the kind.
            "PATCH" if body["kind"].is_null() => {
                let mut object = existing.ok_or(StatusCode::NOT_FOUND)?;
                merge(&mut object, body);
                Ok(self.put(path, object))
            }
            "PATCH" => {
                let mut body = body;
                if let Some(existing) = existing {
                    // As with a status subresource, an apply keeps the status and counts changes of the spec.
                    let generation = existing["metadata"]["generation"].as_i64().unwrap_or(1);
                    let is_changed = existing["spec"] != body["spec"];
                    body["metadata"]["generation"] = json!(generation + i64::from(is_changed));
                    if !existing["status"].is_null() {
                        body["status"] = existing["status"].clone();
                    }
                }
                Ok(self.put(path, body))
            }
            "DELETE" if differs(&body["preconditions"]["uid"], "uid") => Err(StatusCode::CONFLICT),
            "DELETE" => self.objects.remove(path).ok_or(StatusCode::NOT_FOUND),
            _ => Err(StatusCode::METHOD_NOT_ALLOWED),
        }
    }
}

/// Applies a JSON merge patch.
fn merge(target: &mut Value, patch: Value) {
    let Value::Object(fields) = patch else { return *target = patch };
    for (key, value) in fields {
        merge(&mut target[key], value);
    }
    if let Value::Object(fields) = target {
        fields.retain(|_, value| !value.is_null());
    }
}

/// Returns whether an object matches a list's `labelSelector`. Supports `key=value` and `key`.
fn is_selected(query: &str, object: &Value) -> bool {
    let selector = query.split('&').find_map(|part| part.strip_prefix("labelSelector=")).unwrap_or_default();
    let selector = selector.replace("%3D", "=").replace("%2C", ",").replace("%2F", "/");
    let labels = &object["metadata"]["labels"];
    selector.split(',').filter(|wanted| !wanted.is_empty()).all(|wanted| match wanted.split_once('=') {
        Some((key, value)) => labels[key] == value,
        None => !labels[wanted].is_null(),
    })
}
