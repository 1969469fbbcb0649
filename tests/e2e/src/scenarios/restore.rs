//! A backup under load that is restored in another namespace, checked against the histories of both Clusters.

use anyhow::{Context as _, Result, ensure};
use coterie_workloads::history::History;
use coterie_workloads::restores;
use serde_json::json;
use tokio::runtime::Runtime;
use tonic::transport::Endpoint;

use super::clients;
use super::histories::Workload;
use crate::api::Api;
use crate::context::Context;
use crate::fixture::{self, BACKUPS, CLUSTERS, Fixture, PARTITION_GROUPS, READY_TIMEOUT};
use crate::manifests::{self, CLUSTER, PARTITION_GROUP};
use crate::object_storage::{ObjectStorage, SECRET};
use crate::page::Page;
use crate::poll;
use crate::tunnel::Tunnel;

/// A Raft group on a dedicated pod.
const DEDICATED: &str = "ledger";
const ENTRY: &str = "/v1/maps/kept/entries/key?partition-group=ledger";

pub(super) fn restore_repeated(context: &Context<'_>) -> Result<()> {
    clients::create_cluster(context)?;
    clients::back_up(context, CLUSTER)?;

    let mut last = 0;
    for (is_trial, words) in [(false, "as timeline 1"), (true, "as timeline 2"), (false, "as timeline 2")] {
        context.kube.run(&["delete", CLUSTERS, CLUSTER, "--cascade=foreground"])?;
        context.kube.run(&["delete", "persistentvolumeclaims", "--selector=coterie.dev/cluster"])?;

        let mut cluster = manifests::single_member(CLUSTER);
        cluster["spec"]["bootstrap"] = json!({"backup": {"name": "saved", "trial": is_trial}});
        context.kube.apply(&cluster)?;
        let message = fixture::wait_reason(context, "Restored", "Restored")?;
        ensure!(message.contains(words), "{message}");

        let api = Api::open(&context.kube, &format!("{CLUSTER}-0"))?;
        let granted = api.request("POST", "/v1/locks/restored/acquire", Some(&json!({})))?.ok()?;
        let token: u64 = granted["token"].as_str().context("the grant has no token")?.parse()?;
        ensure!(token > last && token < 1 << 53, "token {token} follows {last}");
        last = token;
    }
    Ok(())
}

pub(super) fn restored_elsewhere(context: &Context<'_>) -> Result<()> {
    let server = Context::new(context.installation, "object_storage", None)?;
    let former = Context::new(context.installation, "backed_up", None)?;
    let result = ObjectStorage::start(&server).and_then(|storage| back_up_and_restore(&former, context, &storage));
    result.and(former.clean_up()).and(server.clean_up())
}

fn back_up_and_restore(former: &Context<'_>, context: &Context<'_>, storage: &ObjectStorage) -> Result<()> {
    storage.admit(former).and(storage.admit(context))?;
    Fixture::apply(former)?;
    apply_dedicated(former)?;
    former.kube.wait_ready(PARTITION_GROUPS, DEDICATED)?;
    Api::open(&former.kube, "orders-0")?.request("PUT", ENTRY, Some(&json!("value")))?.ok()?;

    let workload = start_clients(former)?;
    let history = workload.clients.history();
    let started = history.next();
    former.step(&Page::read("docs/operations/backup-and-recovery.md")?.run(former, "Use object storage")?);
    let interval = started..history.next();
    // The restored counters must also exceed those that the backup does not know.
    wait_for_counters(history)?;
    workload.check_histories()?;
    drop(workload.runtime);
    let backup = former.kube.list(BACKUPS, "")?.pop().context("there is no Backup")?;
    former.step(&former.kube.run(&["delete", &format!("{CLUSTERS},persistentvolumeclaims"), "--all"])?);

    restore(context, storage, backup["status"]["file"].as_str().context("the Backup names no file")?)?;
    let id = context.kube.get(CLUSTERS, CLUSTER)?["status"]["clusterId"].take();
    ensure!(id != backup["status"]["clusterId"], "the restored Cluster has the former ID {id}");
    let endpoint = Endpoint::from_shared(Tunnel::to_sidecar(context, "orders-0")?.endpoint())?;
    let check = async { restores::check_registers(history, interval, endpoint.connect_lazy()).await };
    let found = Runtime::new()?.block_on(check)?;
    ensure!(found > 0, "no register has a value");
    context.measured(format!("every register is as it was during the backup, and {found} have a value"));
    let later = start_clients(context)?;
    context.measured(restores::check_counters(history, later.clients.history())?);
    Ok(())
}

/// Creates the Cluster together with its PartitionGroups. The file is first cut, then damaged, and then whole.
fn restore(context: &Context<'_>, storage: &ObjectStorage, file: &str) -> Result<()> {
    let key = format!("orders/{file}");
    let whole = storage.read(&key)?;
    let mut damaged = whole.clone();
    damaged[whole.len() / 2] ^= 1;
    storage.write(&key, &whole[..whole.len() / 2])?;
    // In this order the oldest PartitionGroup is not the backup's default.
    apply_dedicated(context)?;
    let mut cluster = manifests::cluster(CLUSTER, context.installation.image());
    cluster["spec"]["bootstrap"] =
        json!({"backup": {"storage": {"url": "s3://backups/orders", "credentialsSecret": SECRET}}});
    context.kube.apply(&cluster)?;
    context.kube.apply(&manifests::partition_group(PARTITION_GROUP, CLUSTER))?;

    let cut = fixture::wait_reason(context, "Ready", "RestoreFailed")?;
    let events = fixture::events(context, "reason=RestoreFailed")?;
    ensure!(cut.contains(file) && events.iter().any(|event| event.contains(file)), "{file} is not named: {events:?}");
    let api = Api::open(&context.kube, "orders-0")?;
    let response = api.request("PUT", "/v1/maps/early/entries/key", Some(&json!(1)))?;
    ensure!(response.status == 503, "before the restore, a write gets {response:?}");
    context.step(&format!("a write gets {response:?}\n{}", context.kube.run(&["get", "coterie,jobs,pods"])?));

    storage.write(&key, &damaged)?;
    context.kube.run(&["delete", "jobs", "--all"])?;
    context.step(&poll::until("the damage to be reported", READY_TIMEOUT, || {
        let restored = context.kube.wait_condition((CLUSTERS, CLUSTER), "Restored", "False", READY_TIMEOUT)?;
        let message = restored["message"].as_str().filter(|message| *message != cut && message.contains(file));
        message.map(str::to_owned).with_context(|| restored.to_string())
    })?);

    storage.write(&key, &whole)?;
    context.kube.run(&["delete", "jobs", "--all"])?;
    context.step(&context.kube.wait_event(("Cluster", CLUSTER), "Restored", READY_TIMEOUT)?);
    Fixture::applied(context)?;
    context.kube.wait_ready(PARTITION_GROUPS, DEDICATED)?;
    api.request("GET", ENTRY, None)?.ok()?;
    ensure!(api.partition_leader(DEDICATED, 1)? == "orders-ledger-0", "the dedicated group is on another pod");
    Ok(())
}

fn apply_dedicated(context: &Context<'_>) -> Result<()> {
    context.kube.apply(&manifests::dedicated_group(DEDICATED, json!({"members": 1}))).map(drop)
}

/// Starts clients in every pod, and waits until they have been given each kind of counter.
fn start_clients<'a>(context: &'a Context<'a>) -> Result<Workload<'a>> {
    let workload = Workload::start(context, (0..3).map(|index| format!("{CLUSTER}-{index}")))?;
    workload.wait_for_writes("at the beginning")?;
    wait_for_counters(workload.clients.history())?;
    Ok(workload)
}

fn wait_for_counters(history: &History) -> Result<()> {
    let before = restores::counts(history);
    poll::until("a new term, token and revision", READY_TIMEOUT, || {
        ensure!(restores::has_issued_since(history, before), "there are {:?}", restores::counts(history));
        Ok(())
    })
}
