//! Ownership of the objects whose names the operator uses. The operator changes and deletes only a Cluster's own
//! objects.
//!
//! | existing object | ownership | action |
//! |---|---|---|
//! | none | [`Absent`](Ownership::Absent) | create it, if it is still absent |
//! | controlled by this Cluster's UID | [`Owned`](Ownership::Owned) | update it, if it is unchanged since it was read |
//! | controlled by a deleted Cluster of the same name | [`LeftOver`](Ownership::LeftOver) | wait for garbage collection |
//! | anything else | [`Foreign`](Ownership::Foreign) | leave it alone, and name it in a condition |

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};

use crate::apply_result::ApplyResult;
use crate::names;

/// The resource version that makes a server-side apply create an object or fail. The API server compares the version
/// with an existing object's, no object has this one (etcd's first write has version 2), and the version is ignored if
/// there is no object. That last part is undocumented behaviour: see docs/design/operator.md.
pub const CREATE_ONLY_VERSION: &str = "1";

/// The identity of a Cluster, for owner references. It is known even if the spec is invalid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Owner {
    /// The Cluster's name.
    pub name: String,
    /// The Cluster's namespace.
    pub namespace: String,
    /// The Cluster's UID.
    pub uid: String,
}

impl From<&ObjectMeta> for Owner {
    /// Takes the identity from a Cluster's metadata.
    fn from(metadata: &ObjectMeta) -> Self {
        let text = |value: &Option<String>| value.clone().unwrap_or_default();
        Self { name: text(&metadata.name), namespace: text(&metadata.namespace), uid: text(&metadata.uid) }
    }
}

impl Owner {
    /// Returns whether this Cluster controls the object with this metadata.
    pub fn owns(&self, object: &ObjectMeta) -> bool {
        classify(self, Some(object)) == Ownership::Owned
    }
}

/// The relation of an object to a Cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ownership {
    /// The object does not exist.
    Absent,
    /// The Cluster controls the object.
    Owned,
    /// A deleted Cluster of the same name controls the object.
    LeftOver,
    /// The object belongs to something else. Holds its controller, if it has one.
    Foreign(Option<String>),
}

/// Returns the ownership of the object with this metadata.
pub fn classify(owner: &Owner, existing: Option<&ObjectMeta>) -> Ownership {
    let Some(metadata) = existing else { return Ownership::Absent };
    let references = metadata.owner_references.as_deref().unwrap_or_default();
    let Some(controller) = references.iter().find(|reference| reference.controller == Some(true)) else {
        return Ownership::Foreign(None);
    };
    if controller.uid == owner.uid {
        Ownership::Owned
    } else if is_cluster(controller) && controller.name == owner.name {
        Ownership::LeftOver
    } else {
        Ownership::Foreign(Some(format!("{} {}", controller.kind, controller.name)))
    }
}

fn is_cluster(reference: &OwnerReference) -> bool {
    let group = reference.api_version.split('/').next().unwrap_or_default();
    reference.kind == "Cluster" && group == coterie_crds::GROUP
}

/// Returns the resource version that an apply must name.
///
/// # Errors
/// The result to report if the object belongs to something else.
pub fn apply_version(
    owner: &Owner,
    kind: &str,
    name: &str,
    existing: Option<&ObjectMeta>,
) -> Result<String, ApplyResult> {
    match classify(owner, existing) {
        Ownership::Absent => Ok(CREATE_ONLY_VERSION.to_owned()),
        Ownership::Owned => Ok(existing.and_then(|metadata| metadata.resource_version.clone()).unwrap_or_default()),
        Ownership::LeftOver => Err(ApplyResult::NameNotFreeYet(format!("{kind} {name}"))),
        Ownership::Foreign(controlled_by) => {
            let controlled_by =
                controlled_by.map(|controlled_by| format!(" but by {controlled_by}")).unwrap_or_default();
            Err(ApplyResult::NameTaken(format!(
                "{kind} {name} exists and is not owned by this Cluster{controlled_by}; rename one or delete it"
            )))
        }
    }
}

/// Returns the reference that makes Kubernetes delete an object with its Cluster.
fn reference(owner: &Owner) -> OwnerReference {
    OwnerReference {
        api_version: format!("{}/{}", coterie_crds::GROUP, coterie_crds::VERSION),
        kind: "Cluster".to_owned(),
        name: owner.name.clone(),
        uid: owner.uid.clone(),
        controller: Some(true),
        block_owner_deletion: Some(true),
    }
}

/// Returns the reference that makes Kubernetes delete an object with an owner of one of Coterie's kinds. It does not
/// block the owner's deletion, which would take a further permission.
pub(crate) fn controlled_by(kind: &str, owner: &Owner) -> OwnerReference {
    OwnerReference { kind: kind.to_owned(), block_owner_deletion: None, ..reference(owner) }
}

/// Returns the metadata for an object of this Cluster.
pub fn metadata(owner: &Owner, name: String) -> ObjectMeta {
    ObjectMeta {
        name: Some(name),
        namespace: Some(owner.namespace.clone()),
        labels: Some(names::labels(&owner.name)),
        owner_references: Some(vec![reference(owner)]),
        ..ObjectMeta::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn owner() -> Owner {
        Owner { name: "orders".to_owned(), namespace: "shop".to_owned(), uid: "u-1".to_owned() }
    }

    /// Returns an object with one owner reference: API version, kind, name, UID.
    fn controlled_by([api_version, kind, name, uid]: [&str; 4], controller: Option<bool>) -> ObjectMeta {
        let reference = OwnerReference {
            api_version: api_version.to_owned(),
            kind: kind.to_owned(),
            name: name.to_owned(),
            uid: uid.to_owned(),
            controller,
            block_owner_deletion: None,
        };
        let version = Some("42".to_owned());
        ObjectMeta { owner_references: Some(vec![reference]), resource_version: version, ..ObjectMeta::default() }
    }

    fn check(existing: Option<ObjectMeta>, expected: Result<&str, ApplyResult>) {
        let version = apply_version(&owner(), "ConfigMap", "orders-configuration", existing.as_ref());
        assert_eq!(version, expected.map(str::to_owned), "{existing:?}");
    }

    #[test]
    fn only_owned_objects_are_applied_and_only_at_the_version_that_was_read() {
        check(None, Ok(CREATE_ONLY_VERSION));
        check(Some(controlled_by(["coterie.dev/v1alpha1", "Cluster", "orders", "u-1"], Some(true))), Ok("42"));
    }

    #[test]
    fn a_foreign_object_is_reported_with_the_fix() {
        let taken = |controlled_by: &str| {
            Err(ApplyResult::NameTaken(format!(
                "ConfigMap orders-configuration exists and is not owned by this Cluster{controlled_by}; rename one or delete it"
            )))
        };
        check(Some(ObjectMeta::default()), taken(""));
        // The Cluster is an owner but not the controller.
        check(Some(controlled_by(["coterie.dev/v1alpha1", "Cluster", "orders", "u-1"], None)), taken(""));
        check(
            Some(controlled_by(["apps/v1", "Deployment", "web", "u-7"], Some(true))),
            taken(" but by Deployment web"),
        );
        check(
            Some(controlled_by(["coterie.dev/v1alpha1", "Cluster", "other", "u-7"], Some(true))),
            taken(" but by Cluster other"),
        );
        check(
            Some(controlled_by(["other.dev/v1", "Cluster", "orders", "u-7"], Some(true))),
            taken(" but by Cluster orders"),
        );
    }

    #[test]
    fn an_object_of_a_deleted_cluster_of_the_same_name_is_waited_for() {
        let leaving = Err(ApplyResult::NameNotFreeYet("ConfigMap orders-configuration".to_owned()));
        check(Some(controlled_by(["coterie.dev/v1alpha1", "Cluster", "orders", "u-0"], Some(true))), leaving);
    }
}
