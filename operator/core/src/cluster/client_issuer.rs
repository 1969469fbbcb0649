//! Finds client sidecars that know only an earlier installation of the operator, and so cannot renew their certificates.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Pod;

use crate::issue::IssuerEndpoint;
use crate::{condition, names};

/// What a client pod has of an earlier operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StaleIssuer {
    /// Its CA, in an annotation. The sidecar reads that for each request, so the operator updates it in place.
    Authority,
    /// Its address. The sidecar reads that only when it starts.
    Address,
}

impl StaleIssuer {
    pub(super) fn of(pod: &Pod, issuer: &IssuerEndpoint) -> Option<Self> {
        let annotation = |name: &str| pod.metadata.annotations.as_ref()?.get(name);

        if annotation(names::ISSUER_ANNOTATION).is_some_and(|address| *address != issuer.address) {
            return Some(Self::Address);
        }

        let volumes = pod.spec.as_ref()?.volumes.as_ref()?;
        let mounts_annotations =
            volumes.iter().any(|it| it.name == names::CONFIGURATION_VOLUME && it.downward_api.is_some());
        let is_current = annotation(names::OPERATOR_AUTHORITY_ANNOTATION) == Some(&issuer.authority);
        (mounts_annotations && !is_current).then_some(Self::Authority)
    }
}

/// Names the pods that cannot renew, with the cause and the fix.
pub(super) fn describe(stranded: &BTreeMap<String, StaleIssuer>) -> Option<String> {
    let texts = [
        (StaleIssuer::Address, "call the address", "recreate these pods"),
        (StaleIssuer::Authority, "trust only the CA", "the operator updates these pods; if this lasts, recreate them"),
    ];
    texts.into_iter().find_map(|(stale, cause, fix)| {
        let pods = stranded.iter().filter(|(_, it)| **it == stale).map(|(pod, _)| pod);
        let listed = condition::list_some(pods, ", ")?;
        Some(format!(
            "client sidecars {cause} of an earlier operator, and cannot renew their certificates ({listed}): {fix}"
        ))
    })
}
