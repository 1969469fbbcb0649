//! Work that waits for a maintenance window, with the commands of its page.

use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use super::upgrade::{field, wait_upgraded};
use crate::context::Context;
use crate::fixture::{CLUSTERS, READY_TIMEOUT, patch_spec, wait_ready};
use crate::manifests::{self, CLUSTER};
use crate::page::Page;
use crate::poll;

pub(super) fn upgrade_waits_for_window(context: &Context<'_>) -> Result<()> {
    let result = wait_and_upgrade(context);
    // The other scenarios need the operator's own image.
    let restored = context.installation.install(&[]);
    result.and(restored.map(drop))
}

fn wait_and_upgrade(context: &Context<'_>) -> Result<()> {
    let page = Page::read("docs/operations/maintenance-windows.md")?;
    let mut cluster = manifests::sidecars_alone(CLUSTER);
    (cluster["spec"]["replicas"], cluster["spec"]["managementVoters"]) = (json!(1), json!(1));
    context.kube.apply(&cluster)?;
    page.run(context, "Set a window")?;
    wait_ready(context)?;
    open_window_in(context, 12 * 3600)?;
    let pods = context.kube.pods("")?;

    // This stands for a release of the operator that builds another template.
    let template = json!({"spec": {"template": {"metadata": {"annotations": {"e2e.coterie.dev/release": "next"}}}}});
    context.kube.patch("statefulset", CLUSTER, &template)?;
    let image = context.installation.renamed_image()?;
    let (_, tag) = image.rsplit_once(':').context("the image has no tag")?;
    context.installation.install(&[&format!("sidecar.image.tag={tag}")])?;
    poll::until("the upgrade to wait for the window", READY_TIMEOUT, || {
        let cluster = context.kube.get(CLUSTERS, CLUSTER)?;
        let message = field(&cluster, "Upgraded", "message");
        ensure!(message.contains("maintenance window opens at"), "the message is `{message}`");
        Ok(())
    })?;
    let waiting = page.run(context, "See what waits")?;
    context.step(&waiting);
    ensure!(waiting.contains(&image) && waiting.contains("template"), "the status is {waiting}");
    ensure!(context.kube.pods("")? == pods, "a pod was replaced outside the window");

    let opening = open_window_in(context, 15)?;
    wait_upgraded(context, &image)?;
    let created = context.kube.get("pod", &pods[0].name)?["metadata"]["creationTimestamp"].take();
    context.step(&format!("the window opened at {opening}, and the pod was replaced at {created}"));
    ensure!(opening.is_string() && created.as_str() >= opening.as_str(), "the pod was replaced too early");
    Ok(())
}

/// Sets a daily window that opens at the first full minute after so many seconds. Returns `nextWindow` of the status.
fn open_window_in(context: &Context<'_>, seconds: u64) -> Result<Value> {
    let minutes = (SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs() + seconds).div_ceil(60);
    // Tokyo is nine hours ahead of UTC all year.
    let schedule = format!("{} {} * * *", minutes % 60, (minutes / 60 + 9) % 24);
    let window = json!({"schedule": schedule, "durationMinutes": 10, "timeZone": "Asia/Tokyo"});
    patch_spec(context, json!({"maintenanceWindows": [window]}))?;
    wait_ready(context)?;
    Ok(context.kube.get(CLUSTERS, CLUSTER)?["status"]["maintenance"]["nextWindow"].take())
}
