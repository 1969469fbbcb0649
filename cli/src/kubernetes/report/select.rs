//! Selects what concerns one Cluster from what it shares with others: events, nodes and the operator's log.

use serde_json::{Value, json};

use crate::kubernetes::object::{self, text};

/// Returns the events of these objects and of the former pods of their StatefulSets, oldest first.
pub(super) fn events(mut events: Vec<Value>, objects: &[&Value]) -> Vec<Value> {
    let has = |kind: &str, name: &str| objects.iter().any(|it| it["kind"] == kind && object::name(it) == name);
    events.retain(|event| {
        let (kind, name) = (text(&event["involvedObject"]["kind"]), text(&event["involvedObject"]["name"]));
        let set = name.rsplit_once('-').filter(|_| kind == "Pod" && object::ordinal(name).is_some());
        has(kind, name) || set.is_some_and(|(set, _)| has("StatefulSet", set))
    });
    events.sort_by_cached_key(|event| text(&event["metadata"]["creationTimestamp"]).to_owned());
    events
}

/// Returns the health of the nodes that run these pods. A whole Node also lists the images of other workloads.
pub(super) fn nodes(nodes: &[Value], objects: &[&Value]) -> Vec<Value> {
    let used = nodes.iter().filter(|node| objects.iter().any(|pod| pod["spec"]["nodeName"] == object::name(node)));
    let summary = |node: &Value| {
        let status = &node["status"];
        json!({
            "metadata": {"name": object::name(node), "labels": node["metadata"]["labels"]},
            "spec": {"taints": node["spec"]["taints"]},
            "status": {"conditions": status["conditions"], "allocatable": status["allocatable"], "nodeInfo": status["nodeInfo"]},
        })
    };
    used.map(summary).collect()
}

/// Drops the lines that are about an object of another namespace.
pub(super) fn log_lines(log: &str, namespace: &str) -> String {
    let is_foreign = |line: &str| {
        let record: Value = serde_json::from_str(line).unwrap_or_default();
        let fields = &record["fields"];
        (fields["name"].is_string() || fields["cluster"].is_string())
            && fields["namespace"].as_str().is_some_and(|other| other != namespace)
    };
    log.split_inclusive('\n').filter(|line| !is_foreign(line)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deleted_member_keeps_its_events_and_a_neighbour_has_none() {
        let event = |name| json!({"involvedObject": {"kind": "Pod", "name": name}});
        let set = json!({"kind": "StatefulSet", "metadata": {"name": "orders"}});
        assert_eq!(events(["orders-2", "orders-db-0", "orders-web"].map(event).into(), &[&set]), [event("orders-2")]);
    }

    #[test]
    fn the_operators_lines_about_other_namespaces_are_dropped() {
        let [own, other] =
            ["shop", "bank"].map(|namespace| json!({"fields": {"name": "orders", "namespace": namespace}}));
        assert_eq!(log_lines(&format!("{own}\n{other}\npanic\n"), "shop"), format!("{own}\npanic\n"));
    }
}
