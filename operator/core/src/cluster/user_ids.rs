//! The user and groups of the sidecar and of Jobs.
//!
//! | pod | user |
//! |---|---|
//! | with a client sidecar | the application's, because the sidecar keeps no files |
//! | of a Cluster | 65532, which owns the files on its volume, whatever user the application has |
//! | of a Cluster with `status.assignedIds` | the application's |
//!
//! Where the application names no user, the platform assigns one, or else the image's applies.

use coterie_crds::cluster::AssignedIds;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::{Map, Value, json};

use super::json::object;
use crate::names;

type Object = Map<String, Value>;

const USER_FIELDS: [&str; 2] = ["runAsUser", "runAsGroup"];

/// Returns the security context with which a container meets the `restricted` Pod Security level. With `is_fixed` it
/// runs as 65532, and otherwise as the application with this pod spec and these containers.
pub(super) fn container_context(is_fixed: bool, spec: &Object, containers: &[Object]) -> Value {
    let mut context = json!({
        "runAsNonRoot": true, "allowPrivilegeEscalation": false, "privileged": false, "readOnlyRootFilesystem": true,
        "capabilities": {"drop": ["ALL"]}, "seccompProfile": {"type": "RuntimeDefault"},
    });
    for field in USER_FIELDS {
        let id = if is_fixed { Some(names::USER) } else { application_id(field, spec, containers) };
        match id {
            // The sidecar never runs as root.
            Some(0) if field == "runAsUser" => context[field] = names::USER.into(),
            Some(id) => context[field] = id.into(),
            None => {}
        }
    }
    context
}

/// Returns the ID that a pod names, or else the one that all its containers name.
fn application_id(field: &str, spec: &Object, containers: &[Object]) -> Option<i64> {
    let id = |of: &Object| of.get("securityContext")?[field].as_i64();
    let shared = || id(containers.first()?).filter(|first| containers.iter().all(|it| id(it) == Some(*first)));
    id(spec).or_else(shared)
}

/// Returns a pod's security context with only the IDs of the application.
pub(super) fn inherited(spec: &Object, containers: &[Object]) -> Value {
    let fields = USER_FIELDS.into_iter().chain(["fsGroup"]);
    fields.filter_map(|field| Some((field, application_id(field, spec, containers)?))).collect()
}

/// Gives a pod the group through which it writes to its volumes, unless it has one or the platform assigns one.
pub(super) fn add_fs_group(assigned: Option<AssignedIds>, spec: &mut Object) {
    let context = object(spec, "securityContext");
    if assigned != Some(AssignedIds::UserAndFsGroup) {
        context.entry("fsGroup").or_insert(names::USER.into());
    }
    // An assigned user may change. The default policy makes the former user's files writable for the group.
    if assigned.is_none() {
        context.entry("fsGroupChangePolicy").or_insert("OnRootMismatch".into());
    }
}

/// Records on a StatefulSet the IDs that it leaves to the platform. Its template cannot tell, because a webhook may have
/// changed the IDs in it.
pub(super) fn record(assigned: Option<AssignedIds>, set: &mut ObjectMeta) {
    if let Value::String(name) = json!(assigned) {
        set.annotations.get_or_insert_default().insert(names::ASSIGNED_IDS_ANNOTATION.to_owned(), name);
    }
}

/// Returns what [`record`] has recorded.
pub(super) fn recorded(set: &ObjectMeta) -> Option<AssignedIds> {
    let name = set.annotations.as_ref()?.get(names::ASSIGNED_IDS_ANNOTATION)?;
    serde_json::from_value(json!(name)).ok()
}
