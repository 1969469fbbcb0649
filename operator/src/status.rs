//! Writes the status of a custom resource, and logs and publishes what changed in it.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;

use coterie_crds::conditions::{ConditionStatus, ConditionType};
use coterie_crds::reason::Reason;
use coterie_operator_core::condition::{self, ConditionUpdate, Event};
use coterie_operator_core::names;
use jiff::Timestamp;
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::api::{ApiResource, DynamicObject, ListParams, Patch, PatchParams};
use kube::core::DeserializeGuard;
use kube::core::error_boundary::InvalidObject;
use kube::{Api, Client, Resource, ResourceExt as _};
use serde::Serialize;
use serde_json::{Value, json};

use crate::events::publish;
use crate::kube_api::is_status;

/// Writes a status if the object is unchanged since it was read, and only then publishes the changes. A reconciliation
/// from a stale cache thus repeats nothing, and the newer object triggers the next one.
pub(crate) async fn update<K>(
    client: &Client,
    object: &K,
    status: &impl Serialize,
    events: Vec<Event>,
) -> Result<(), kube::Error>
where
    K: Resource<DynamicType = ()> + Serialize,
{
    let object = serde_json::from_value(json!(object)).map_err(kube::Error::SerdeError)?;
    write(client, &ApiResource::erase::<K>(&()), &object, json!(status), events).await.map(drop)
}

/// Writes a status and returns the updated object, or `None` if the object has changed or is gone.
async fn write(
    client: &Client,
    resource: &ApiResource,
    object: &DynamicObject,
    status: Value,
    events: Vec<Event>,
) -> Result<Option<DynamicObject>, kube::Error> {
    if object.data["status"] == status {
        return Ok(Some(object.clone()));
    }
    let (kind, namespace, name) = (&resource.kind, object.namespace().unwrap_or_default(), object.name_any());
    let mut body = DynamicObject::new(&name, resource).data(json!({"status": status}));
    body.metadata.resource_version = object.resource_version();
    let api: Api<DynamicObject> = Api::namespaced_with(client.clone(), &namespace, resource);
    let written = match api.patch_status(&name, &PatchParams::apply(names::MANAGER).force(), &Patch::Apply(body)).await
    {
        Err(error) if is_status(&error, &[404, 409]) => return Ok(None),
        written => written?,
    };
    let (previous, next) = (conditions(&object.data["status"]), conditions(&status));
    // One cause often changes several conditions, and gets one line.
    let mut by_reason: BTreeMap<&str, (&str, Vec<String>)> = BTreeMap::new();
    for Condition { type_, status, reason, message, .. } in condition::transitions(&previous, &next) {
        by_reason.entry(reason.as_str()).or_insert((message.as_str(), Vec::new())).1.push(format!("{type_}={status}"));
    }
    for event in events {
        let changed = by_reason.remove(event.reason.as_str()).map(|(_, changed)| changed.join(","));
        publish(client, event, changed, &object.object_ref(resource)).await;
    }
    for (reason, (message, changed)) in by_reason {
        tracing::info!(kind, namespace, name, reason, conditions = changed.join(","), "{message}");
    }
    Ok(Some(written))
}

fn conditions(status: &Value) -> Vec<Condition> {
    let all = status["conditions"].as_array().into_iter().flatten();
    all.filter_map(|condition| serde_json::from_value(condition.clone()).ok()).collect()
}

/// Replaces one condition of a status. The other fields stay, because they include the scale and the cluster ID.
fn set_condition(status: &mut Value, replacement: ConditionUpdate, generation: Option<i64>) {
    let before = conditions(status);
    let mut all: Vec<Condition> = before.iter().filter(|it| it.type_ != replacement.kind).cloned().collect();
    all.extend(condition::conditions(vec![replacement], &before, generation, Timestamp::now()));
    if !status.is_object() {
        *status = json!({});
    }
    status["observedGeneration"] = json!(generation);
    status["conditions"] = json!(all);
}

/// Runs a reconciliation. If it fails, the status reports the failure instead of showing a stale state.
pub(crate) async fn report_failures<K, T, E>(
    client: Client,
    object: Arc<DeserializeGuard<K>>,
    reconciliation: impl Future<Output = Result<T, E>>,
) -> Result<T, E>
where
    K: Resource<DynamicType = ()> + Serialize,
    E: std::error::Error,
{
    let result = reconciliation.await;
    let (Err(error), Ok(object)) = (&result, &object.0) else { return result };
    let message = format!("a step failed and is retried: {}", causes(error));
    let mut next = json!(object)["status"].take();
    let has_failed_before = conditions(&next).iter().any(|condition| condition.reason == Reason::ReconcileFailed);
    let events = if has_failed_before { Vec::new() } else { vec![Event::warning(Reason::ReconcileFailed, &message)] };
    let generation = object.meta().generation;
    let failed = |kind, status| ConditionUpdate::new(kind, status, Reason::ReconcileFailed, &message);
    set_condition(&mut next, failed(ConditionType::Ready, ConditionStatus::Unknown), generation);
    // A Recovery or a Backup continues from its phase and its own condition, so those stay.
    if !["Recovery", "Backup"].contains(&K::kind(&()).as_ref()) {
        next["phase"] = json!("Unknown");
        // Alerts watch these two, and a single failure is no reason for one.
        if has_failed_before && K::kind(&()) != "ScheduledBackup" {
            set_condition(&mut next, failed(ConditionType::Available, ConditionStatus::Unknown), generation);
            set_condition(&mut next, failed(ConditionType::Degraded, ConditionStatus::True), generation);
        }
    }
    if let Err(error) = update(&client, object, &next, events).await {
        tracing::debug!(%error, "reporting a failed reconciliation failed");
    }
    result
}

/// Formats an error with its causes on one line.
pub(crate) fn causes(error: &dyn std::error::Error) -> String {
    let text = match error.source() {
        None => return error.to_string(),
        Some(cause) => match cause.downcast_ref() {
            Some(kube::Error::Api(status)) => status.message.clone(),
            _ => causes(cause),
        },
    };
    let own = error.to_string();
    // Some errors already end with their cause.
    if own.contains(text.trim_end_matches([' ', ':'])) { own } else { format!("{own}: {text}") }
}

/// Reports an object that this version cannot parse with a condition and an event, once per generation. The rest of its
/// status stays. Returns the object unless it is gone.
pub(crate) async fn report_unreadable<K>(
    client: &Client,
    invalid: &InvalidObject,
) -> Result<Option<DynamicObject>, kube::Error>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug,
{
    let InvalidObject { error, metadata } = invalid;
    let (namespace, name) = (metadata.namespace.clone().unwrap_or_default(), metadata.name.clone().unwrap_or_default());
    let resource = ApiResource::erase::<K>(&());
    let api: Api<DynamicObject> = Api::namespaced_with(client.clone(), &namespace, &resource);
    // The operator may list every kind, but may not get all of them.
    let found = api.list(&ListParams::default().fields(&format!("metadata.name={name}"))).await?;
    let Some(object) = found.items.into_iter().next() else { return Ok(None) };
    let mut next = object.data["status"].clone();
    let is_reported = next["phase"] == "Invalid" && next["observedGeneration"].as_i64() == metadata.generation;
    if is_reported {
        return Ok(Some(object));
    }
    let message =
        format!("this version of the operator cannot read the object: {error}; correct the field that it names");
    let not_ready = ConditionUpdate::new(ConditionType::Ready, false, Reason::InvalidSpec, &message);
    set_condition(&mut next, not_ready, metadata.generation);
    next["phase"] = json!("Invalid");
    write(client, &resource, &object, next, vec![Event::warning(Reason::InvalidSpec, message)]).await
}
