//! The manifest of the guide to Patroni: three PostgreSQL pods with injected client sidecars.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use super::examples::start_demo_cluster;
use crate::context::Context;
use crate::kube::Kubectl;
use crate::page::Page;
use crate::poll::{self, seconds};

/// The guide's connection string.
const PRIMARY: &str = "host=postgres-0.postgres,postgres-1.postgres,postgres-2.postgres target_session_attrs=primary";
const TIMEOUT: Duration = seconds(180);

pub(super) fn patroni(context: &Context<'_>) -> Result<()> {
    let kube = &context.kube;
    deploy(context)?;
    // With this TTL, a standby leads in time only if the primary releases its key through the terminating sidecar.
    exec(kube, "patronictl edit-config --force --quiet --set ttl=3600 --pg work_mem=7MB")?;
    poll::until("the primary to apply the new settings", TIMEOUT, || {
        let work_mem = query(kube, "SHOW work_mem")?;
        ensure!(work_mem == "7MB", "work_mem is {work_mem}");
        Ok(())
    })?;
    let before = wait_healthy(kube)?;
    query(kube, "CREATE TABLE orders AS SELECT 1 AS id")?;

    kube.run(&["delete", "pod", &before.primary])?;
    let after = wait_healthy(kube)?;
    ensure!(after.primary == before.standby, "the roles were {before:?}, and are {after:?}");
    context.step(&format!("{} has taken over, and {} streams from it", after.primary, before.primary));

    query(kube, "INSERT INTO orders VALUES (2)")?;
    let rows = query(kube, "SELECT id FROM orders ORDER BY id")?;
    ensure!(rows == "1\n2", "the new primary has the rows {rows}");
    Ok(())
}

fn deploy(context: &Context<'_>) -> Result<()> {
    context.installation.load_image("patroni.sh")?;
    start_demo_cluster(context)?;

    let output = Page::read("docs/guides/patroni.md")?.run(context, "Run it on Kubernetes")?;
    ensure!(output.contains("Leader"), "the page's commands print {output}");
    Ok(())
}

#[derive(Debug)]
struct Roles {
    primary: String,
    /// The synchronous standby.
    standby: String,
}

fn wait_healthy(kube: &Kubectl) -> Result<Roles> {
    poll::until("a primary with two standbys", TIMEOUT, || {
        // Asking PostgreSQL first saves starting Python for each attempt.
        let standbys = query(kube, "SELECT sync_state FROM pg_stat_replication ORDER BY 1")?;
        ensure!(standbys == "async\nsync", "the standbys are {standbys}");

        let members: Vec<Value> = serde_json::from_str(&exec(kube, "patronictl list --format json")?)?;
        let name_of = |role: &str| {
            let name =
                members.iter().find(|member| member["Role"] == role).and_then(|member| member["Member"].as_str());
            name.map(str::to_owned).with_context(|| format!("there is no {role} in {members:?}"))
        };
        Ok(Roles { primary: name_of("Leader")?, standby: name_of("Sync Standby")? })
    })
}

fn query(kube: &Kubectl, sql: &str) -> Result<String> {
    let psql = "PGPASSWORD=$PATRONI_SUPERUSER_PASSWORD PGCONNECT_TIMEOUT=5 psql --no-align --tuples-only";
    exec(kube, &format!("{psql} --command '{sql}' '{PRIMARY}'"))
}

fn exec(kube: &Kubectl, script: &str) -> Result<String> {
    let output = kube.run(&["exec", "postgres-0", "--container", "patroni", "--", "sh", "-c", script])?;
    Ok(output.trim().to_owned())
}
