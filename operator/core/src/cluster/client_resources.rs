//! The requests and limits of an injected sidecar: the pod's annotations, then `spec.clients.resources`, then
//! `spec.sidecar.resources`.

use k8s_openapi::api::core::v1::LimitRange;
use serde_json::Value;

use super::validate::ValidatedCluster;
use crate::quantity::{self, thousandths_of};

/// No container starts with less memory. Such a limit lacks its unit, or has `m` for `Mi`.
const MEMORY_LIMIT_MIN: &str = "6Mi";

/// The resources that a pod can override, each with an example.
const RESOURCES: [(&str, &str); 2] = [("cpu", "50m"), ("memory", "128Mi")];
const BOUNDS: [&str; 2] = ["requests", "limits"];

/// Returns the annotation that overrides one amount, such as `coterie.dev/sidecar-memory-limit`.
fn annotation(resource: &str, bound: &str) -> String {
    format!("coterie.dev/sidecar-{resource}-{}", bound.trim_end_matches('s'))
}

fn fix(resource: &str, bound: &str) -> String {
    let annotation = annotation(resource, bound);
    format!("set the pod's annotation {annotation}, or the Cluster's spec.clients.resources.{bound}.{resource}")
}

/// Returns the resources of the sidecar in a pod with these annotations, in a namespace with these LimitRanges.
///
/// # Errors
/// Why Kubernetes would not admit or start the sidecar, and the fix.
pub(super) fn resolve(cluster: &ValidatedCluster, annotations: &Value, ranges: &[LimitRange]) -> Result<Value, String> {
    let mut resources = cluster.client_resources.as_ref().unwrap_or(&cluster.sidecar.resources).clone();
    for (resource, example) in RESOURCES {
        // Templates unset an annotation by leaving it empty.
        let own = |bound| annotations[annotation(resource, bound)].as_str().map(str::trim).filter(|it| !it.is_empty());
        for bound in BOUNDS {
            if let Some(amount) = own(bound) {
                resources[bound][resource] = amount.into();
            }
            let amount = &resources[bound][resource];
            let least = if (bound, resource) == ("limits", "memory") { MEMORY_LIMIT_MIN } else { "0" };
            // Kubernetes takes 0 as no limit.
            let is_usable = thousandths_of(amount) == Some(0) || thousandths_of(amount) >= quantity::thousandths(least);
            if !amount.is_null() && !is_usable {
                let fix = fix(resource, bound);
                return Err(format!(
                    "the sidecar's {bound}.{resource} is {amount}: {fix}, to an amount such as {example}"
                ));
            }
        }

        let [request, limit] = BOUNDS.map(|bound| resources[bound][resource].clone());
        if !limit.is_null() && thousandths_of(&request) > thousandths_of(&limit) {
            match BOUNDS.map(own) {
                [None, _] => resources["requests"][resource] = limit,
                [Some(_), None] => resources["limits"][resource] = request,
                [Some(_), Some(_)] => {
                    let [request, limit] = BOUNDS.map(|bound| annotation(resource, bound));
                    return Err(format!("the annotation {request} is above {limit}: lower it, or raise the limit"));
                }
            }
        }

        for range in ranges {
            check_range(&resources, resource, range)?;
        }
    }
    Ok(resources)
}

/// Checks what Kubernetes checks after the injection. Its own message names neither the container nor a fix.
fn check_range(resources: &Value, resource: &str, range: &LimitRange) -> Result<(), String> {
    let name = range.metadata.name.as_deref().unwrap_or_default();
    for rule in range.spec.iter().flat_map(|spec| &spec.limits).filter(|rule| rule.type_ == "Container") {
        let [min, max] = [&rule.min, &rule.max].map(|all| Some(all.as_ref()?.get(resource)?.0.as_str()));
        for bound in BOUNDS {
            let amount = &resources[bound][resource];
            let Some(value) = thousandths_of(amount) else { continue };
            let allowed = match (min, max) {
                (Some(min), _) if quantity::thousandths(min).is_some_and(|min| value < min) => {
                    format!("at least {min}")
                }
                (_, Some(max)) if quantity::thousandths(max).is_some_and(|max| value > max) => format!("at most {max}"),
                _ => continue,
            };
            let fix = fix(resource, bound);
            return Err(format!(
                "the sidecar's {bound}.{resource} is {amount}, and the LimitRange `{name}` demands {allowed}: {fix}"
            ));
        }

        let Some(ratio) = rule.max_limit_request_ratio.as_ref().and_then(|all| all.get(resource)) else { continue };
        let [request, limit] = BOUNDS.map(|bound| thousandths_of(&resources[bound][resource]));
        let highest =
            request.zip(quantity::thousandths(&ratio.0)).map(|(request, ratio)| request.saturating_mul(ratio));
        if limit.zip(highest).is_some_and(|(limit, highest)| limit.saturating_mul(1_000) > highest) {
            let (ratio, fix) = (&ratio.0, fix(resource, "requests"));
            return Err(format!(
                "the sidecar's limits.{resource} is more than {ratio} times its request, which the LimitRange `{name}` forbids: {fix}"
            ));
        }
    }
    Ok(())
}
