//! Checks that a Cluster's NetworkPolicy opens no port that another policy closes. Policies only add up.

use serde_json::Value;

use super::finding::{Finding, Outcome};
use crate::kubernetes::object::{self, items, text};
use crate::kubernetes::observed::ObservedCluster;

const ID: &str = "network-policy";

/// Judges a Cluster whose policy opens ports, by the other policies of its namespace.
pub(super) fn judge(observed: &ObservedCluster) -> Option<Finding> {
    Some(match observed.network_policies.as_ref()? {
        Ok(policies) => judge_beside(observed, policies),
        Err(cause) => Finding::unlisted(ID, "networkpolicies", cause),
    })
}

fn judge_beside(observed: &ObservedCluster, policies: &[Value]) -> Finding {
    let restricts_members = |policy: &&Value| {
        let spec = &policy["spec"];
        object::name(policy) != object::name(&observed.cluster)
            && items(&spec["policyTypes"]).iter().any(|kind| kind == "Ingress")
            && observed.members.iter().any(|member| selects(&spec["podSelector"], &member.pod["metadata"]["labels"]))
    };
    let overridden: Vec<&str> = policies.iter().filter(restricts_members).map(object::name).collect();
    if overridden.is_empty() {
        return Finding::ok(ID, "no other NetworkPolicy restricts the ports that spec.security.networkPolicy opens");
    }

    let message = format!(
        "spec.security.networkPolicy opens all ports of the members' pods but 7301 to every source, despite {}",
        overridden.join(", ")
    );
    let fix = "Admit the application's callers and Prometheus in your own policy, then set `spec.security.strictNetworkPolicy`.";
    Finding::problem(ID, Outcome::Warning, message, fix)
}

fn selects(selector: &Value, labels: &Value) -> bool {
    let holds = |requirement: &Value| {
        let value = &labels[text(&requirement["key"])];
        match text(&requirement["operator"]) {
            "In" => items(&requirement["values"]).contains(value),
            "NotIn" => !items(&requirement["values"]).contains(value),
            "Exists" => !value.is_null(),
            _ => value.is_null(),
        }
    };
    selector["matchLabels"].as_object().into_iter().flatten().all(|(key, value)| labels[key] == *value)
        && items(&selector["matchExpressions"]).iter().all(holds)
}
