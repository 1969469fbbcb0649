//! Compares the operator's RBAC permissions with the requests that it has made.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use crate::context::Context;
use crate::progress::Permission;

/// Must run after all other scenarios, whose requests it reads from the audit log.
pub(super) fn rights_are_needed(context: &Context<'_>) -> Result<()> {
    let (mut used, denied) = used_and_denied(&context.environment.audit_log()?);
    ensure!(!used.is_empty(), "the audit log has no request of the operator");
    ensure!(denied.is_empty(), "the operator was denied these permissions: {denied:?}");

    let Some(progress) = context.full_run else {
        context.measured("nothing was denied; only a run of all scenarios shows unused permissions".to_owned());
        return Ok(());
    };
    used.extend(progress.used.iter().cloned());
    let denied = &progress.denied - &used;
    ensure!(denied.is_empty(), "the operator was denied these permissions in an earlier run: {denied:?}");

    let granted = granted(context)?;
    // An admission plugin may check this permission when the operator names a Cluster as an owner. No request shows it.
    let unseen = ("update".to_owned(), "clusters/finalizers".to_owned());
    let unused: Vec<&Permission> = granted.difference(&used).filter(|right| **right != unseen).collect();
    context.measured(format!(
        "the operator has {} permissions and has used {}",
        granted.len(),
        granted.len() - unused.len()
    ));
    ensure!(unused.is_empty(), "the operator never used these permissions: {unused:?}");
    Ok(())
}

/// Returns the permissions that the operator has used, and those that it was always denied.
pub(crate) fn used_and_denied(audit_log: &str) -> (BTreeSet<Permission>, BTreeSet<Permission>) {
    let (mut used, mut denied) = (BTreeSet::new(), BTreeSet::new());
    for request in audit_log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok()) {
        // Admission control also responds with 403, to requests that the operator has the permission for.
        if request["responseStatus"]["code"] != 403 {
            used.extend(rights(&request));
        } else if request["annotations"]["authorization.k8s.io/decision"] != "allow" {
            denied.extend(rights(&request));
        }
    }
    denied.retain(|permission| !used.contains(permission));
    (used, denied)
}

/// Returns the permissions that an audited request needed.
fn rights(event: &Value) -> Vec<Permission> {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let about = &event["objectRef"];
    let resource = match about["subresource"].as_str() {
        Some(part) => format!("{}/{part}", text(&about["resource"])),
        None => text(&about["resource"]),
    };
    let mut rights = vec![(text(&event["verb"]), resource.clone())];
    // An apply that creates the object also needs `create`.
    if event["verb"] == "patch" && event["responseStatus"]["code"] == 201 {
        rights.push(("create".to_owned(), resource));
    }
    rights
}

/// Returns the permissions of the chart's roles.
fn granted(context: &Context<'_>) -> Result<BTreeSet<Permission>> {
    let mut granted = BTreeSet::new();
    for kind in ["clusterroles", "roles"] {
        // Exclude the aggregated roles for people.
        let people = ["view", "edit"].map(|role| format!("!rbac.authorization.k8s.io/aggregate-to-{role}")).join(",");
        let chart = &format!("app.kubernetes.io/name=coterie,app.kubernetes.io/managed-by=Helm,{people}");
        let roles = context.kube.json(&["get", kind, "--all-namespaces", "--selector", chart, "--output=json"])?;
        for rule in
            roles["items"].as_array().context("a list has items")?.iter().flat_map(|role| role["rules"].as_array())
        {
            for rule in rule {
                let texts =
                    |key: &str| rule[key].as_array().into_iter().flatten().filter_map(Value::as_str).map(str::to_owned);
                let resources: Vec<String> = texts("resources").collect();
                granted
                    .extend(texts("verbs").flat_map(|verb| resources.iter().map(move |it| (verb.clone(), it.clone()))));
            }
        }
    }
    Ok(granted)
}
