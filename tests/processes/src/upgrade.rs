//! A rolling upgrade under load, and the way back. Three members are replaced one at a time, in three passes:
//!
//! | pass | from | to | machine version |
//! |---|---|---|---|
//! | upgrade | the earlier release | this build; the last member is capped | stays |
//! | way back | this build | the earlier release | stays |
//! | final upgrade | the earlier release | this build | stays while a client sidecar runs the earlier release |
//!
//! Then that client is replaced too. The machine version rises, and the earlier release is refused as a member and as a client. If both
//! have the same machine version, the earlier release stays welcome.
//!
//! Clients and members mix until the version rises. So a second client sidecar runs this build from the start.
//!
//! After each step the replicas are compared. A stale read comes from the local replica and names its revision, so two
//! responses with the same revision must be equal, whichever release returned them.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use coterie_cli::local::{HomeDir, LocalCluster, PARTITION_GROUP, Plan};
use coterie_client::{Client, ClientOptions};
use coterie_core::config::builder::{Group, Profile};
use coterie_core::version::MACHINE_VERSION;
use coterie_workloads::progress::Activity;
use coterie_workloads::real::Clients;
use serde_json::Value;

const MEMBERS: usize = 3;
/// The index of the client sidecar that starts with the earlier release. It follows the members.
const CLIENT: usize = MEMBERS;
/// The index of the client sidecar that always runs this build.
const NEW_CLIENT: usize = CLIENT + 1;
/// What must reach a client sidecar from members of another release, beside responses.
const DELIVERIES: [Activity; 2] = [Activity::MessageReceived, Activity::TaskReceived];
const WAIT_TIMEOUT: Duration = Duration::from_secs(90);
const POLL: Duration = Duration::from_millis(20);
/// The resources that the workloads change.
const RESOURCES: [&str; 7] = [
    "maps/registers/entries",
    "locks/lock-0",
    "locks/kept",
    "groups/crew",
    "groups/watch",
    "groups/team/queues/jobs",
    "groups/club/queues/errands",
];
/// The log line of a leader that has raised the machine version of its partition.
const RAISED: &str = "machine version raised";
/// The advice of a release that is older than its data.
const TOO_OLD: &str = "run a newer version";

/// A cluster under load.
struct Upgrade<'a> {
    cluster: &'a LocalCluster,
    clients: &'a Clients,
    http: reqwest::Client,
    /// At how many revisions all members must agree on each resource after each step.
    revisions: usize,
    started: Instant,
}

/// Runs the three passes, with data and logs in `folder`.
///
/// # Errors
/// Replicas differ, the machine version rises too early or never, writes fail for too long, or the history violates a
/// guarantee.
pub(crate) async fn run(seed: u64, released: &Path, folder: &Path, in_memory: bool, revisions: usize) -> Result<()> {
    let released = released.canonicalize().with_context(|| format!("find {}", released.display()))?;
    let plan = Plan { home: HomeDir::At(folder.to_owned()), ..Plan::new(MEMBERS) };
    let cluster = LocalCluster::prepare(&if in_memory { with_primary_backup(plan) } else { plan })?;
    cluster.add("client", "client", |_, builder| builder.profile(Profile::Client))?;
    (0..=CLIENT).try_for_each(|member| cluster.spawn_with(member, &released))?;
    cluster.wait_ready(WAIT_TIMEOUT).await?;

    let http = coterie_workloads::http::builder().timeout(WAIT_TIMEOUT).build()?;
    cluster.add("new-client", "new-client", |_, builder| builder.profile(Profile::Client))?;
    cluster.restart(NEW_CLIENT).await?;

    let endpoints: Vec<_> = cluster.members().iter().map(|local| (local.name.clone(), local.endpoint())).collect();
    let clients = Clients::start(seed, &endpoints)?;
    let upgrade = Upgrade { cluster: &cluster, clients: &clients, http, revisions, started: Instant::now() };
    let upgraded = upgrade.run(&released).await;
    std::fs::write(folder.join("trace"), &clients.history().observations().trace).context("write the trace")?;
    upgraded.with_context(|| format!("the trace and the logs are in {}", folder.display()))
}

/// Returns a gauge of the first member, or `None` if its release lacks that gauge.
async fn read_gauge(http: &reqwest::Client, cluster: &LocalCluster, name: &str) -> Result<Option<u32>> {
    let url = format!("http://127.0.0.1:{}/metrics", cluster.member(0).health_port);
    let metrics = http.get(url).send().await?.text().await?;
    let value = metrics.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    Ok(value.map(str::parse).transpose()?)
}

/// Keeps the data in memory, with a replica on every member.
fn with_primary_backup(plan: Plan) -> Plan {
    let members = plan.members.clone();
    plan.configure(move |_, builder| {
        let data = Group::primary_backup().backups(2).partitions(3);
        builder.management_group(Group::raft(&members)).partition_group(PARTITION_GROUP, data)
    })
}

impl Upgrade<'_> {
    async fn run(self, released: &Path) -> Result<()> {
        let (current, last) = (self.cluster.sidecar(), MEMBERS - 1);
        let writers = self.clients.start_writers()?;
        self.clients.wait_for_writes().await?;
        // A new cluster starts at the first machine version, and rises to that of the earlier release.
        let at_start = self.count_in_logs(RAISED);
        let raised = || self.count_in_logs(RAISED) - at_start;
        let partitions = self.count_partitions().await?;

        // The released client sidecar does not notice a forced release.
        self.clients.start_removals([0, NEW_CLIENT]);
        self.clients.wait_for_progress(&DELIVERIES).await?;
        self.report("a client of this build works with members of the earlier release");

        for member in 0..last {
            self.replace(member, current, "this build").await?;
        }
        let version = self.machine_version().await?;
        let capped = self.write_capped_program(version)?;
        self.replace(last, &capped, &format!("this build, capped at machine version {version}")).await?;
        for member in 0..MEMBERS {
            self.replace(member, released, "the earlier release").await?;
        }
        for member in 0..MEMBERS {
            self.replace(member, current, "this build").await?;
        }
        ensure!(raised() == 0, "the machine version rose before every sidecar supported it");
        self.replace(CLIENT, current, "this build").await?;
        let rises = version < MACHINE_VERSION;
        if rises {
            self.wait_until("every partition to raise its machine version", || raised() >= partitions).await?;
            self.report(&format!("the machine version rose from {version} to {}", self.machine_version().await?));
        }

        if rises {
            for sidecar in [CLIENT, 0] {
                self.expect_refusal(sidecar, released).await?;
                self.cluster.spawn_with(sidecar, current)?;
                self.check_started(sidecar, "this build").await?;
            }
        } else {
            self.replace(0, released, "the earlier release, which has the same machine version").await?;
        }

        println!("{}", writers.finish().await?);
        println!("{}", self.clients.finish().await?);
        Ok(())
    }

    /// Restarts a member with another program, and compares the replicas.
    async fn replace(&self, member: usize, program: &Path, description: &str) -> Result<()> {
        self.restart(member, program).await?;
        self.check_started(member, description).await
    }

    /// Waits until a member that has just started serves, and compares the replicas.
    async fn check_started(&self, member: usize, description: &str) -> Result<()> {
        self.cluster.wait_member(member, WAIT_TIMEOUT).await?;
        self.clients.wait_for_writes().await?;
        for resource in RESOURCES {
            self.compare(resource).await.with_context(|| format!("compare the replicas of {resource}"))?;
        }
        self.report(&format!("{} runs {description}; replicas agree", self.cluster.member(member).name));
        Ok(())
    }

    async fn restart(&self, member: usize, program: &Path) -> Result<()> {
        let ended = self.cluster.stop(member).await?;
        ensure!(ended.is_some_and(|status| status.success()), "a member exited with {ended:?}");
        self.cluster.spawn_with(member, program)
    }

    /// Starts a program that is older than the member's data, and waits until it says what to do.
    async fn expect_refusal(&self, member: usize, program: &Path) -> Result<()> {
        let known = self.cluster.logs(member).len();
        self.restart(member, program).await?;
        let refusal =
            || self.cluster.logs(member)[known..].lines().find(|line| line.contains(TOO_OLD)).map(str::to_owned);
        self.wait_until(&format!("the earlier release to log `{TOO_OLD}`"), || refusal().is_some()).await?;
        let url = format!("http://127.0.0.1:{}/readyz", self.cluster.member(member).health_port);
        let is_ready = self.http.get(url).send().await.is_ok_and(|response| response.status().is_success());
        ensure!(!is_ready, "the earlier release is ready on newer data");
        self.report(&format!("the earlier release is refused: {}", refusal().unwrap_or_default()));
        self.cluster.kill(member)
    }

    async fn wait_until(&self, what: &str, condition: impl Fn() -> bool) -> Result<()> {
        let started = Instant::now();
        while !condition() {
            ensure!(started.elapsed() < WAIT_TIMEOUT, "waited in vain for {what}");
            tokio::time::sleep(POLL).await; // waits for a condition
        }
        Ok(())
    }

    /// Writes a script that runs this build with a cap, and returns its path.
    fn write_capped_program(&self, version: u32) -> Result<PathBuf> {
        let (script, link) = (self.cluster.home().join("capped"), self.cluster.home().join("capped.program"));
        std::os::unix::fs::symlink(self.cluster.sidecar().canonicalize()?, link)?;
        std::fs::write(
            &script,
            format!("#!/bin/sh\nCOTERIE_MAX_MACHINE_VERSION={version} exec \"$0.program\" \"$@\"\n"),
        )?;
        std::fs::set_permissions(&script, std::fs::Permissions::from_mode(0o755))?;
        Ok(script)
    }

    /// Returns the active machine version, while the first member runs this build.
    async fn machine_version(&self) -> Result<u32> {
        read_gauge(&self.http, self.cluster, "coterie_machine_version")
            .await?
            .context("the metrics have no machine version")
    }

    /// Counts the partitions of all groups, including the management group. The default differs between releases.
    async fn count_partitions(&self) -> Result<usize> {
        let client = Client::connect_with(&self.cluster.endpoint(0), ClientOptions::default())?;
        Ok(client.status().await?.partition_groups.iter().map(|group| group.partitions.len()).sum())
    }

    fn count_in_logs(&self, text: &str) -> usize {
        (0..MEMBERS).map(|member| self.cluster.logs(member).matches(text).count()).sum()
    }

    fn report(&self, event: &str) {
        println!("[{:5.1} s] {event}", self.started.elapsed().as_secs_f64());
    }

    /// Reads a resource from each replica in turn, until all of them have responded at enough common revisions.
    async fn compare(&self, resource: &str) -> Result<()> {
        let mut responses: BTreeMap<String, (Value, BTreeSet<usize>)> = BTreeMap::new();
        let started = Instant::now();
        while responses.values().filter(|(_, members)| members.len() == MEMBERS).count() < self.revisions {
            ensure!(
                started.elapsed() < WAIT_TIMEOUT,
                "too few of {} revisions were read on all members",
                responses.len()
            );
            for member in 0..MEMBERS {
                let url = format!("{}/v1/{resource}?consistency=stale", self.cluster.endpoint(member));
                let mut response: Value = self.http.get(url).send().await?.error_for_status()?.json().await?;
                // These fields come from the member's clock, and from the random ID of a listing.
                response["stale_ms"].take();
                response["view"].take();
                let revision = response["revision"].as_str().context("the response has no revision")?.to_owned();
                let (first, members) = responses.entry(revision).or_insert_with(|| (response.clone(), BTreeSet::new()));
                ensure!(agree(first, &response), "members {members:?} and {member} differ:\n{first}\n{response}");
                members.insert(member);
            }
        }
        Ok(())
    }
}

/// Returns whether two responses are equal, apart from the fields that only the newer release sends in them or their lists.
fn agree(one: &Value, other: &Value) -> bool {
    let Some(fields) = one.as_object() else { return one == other };
    fields.iter().all(|(name, value)| match (value, other.get(name)) {
        (Value::Array(items), Some(Value::Array(others))) => {
            items.len() == others.len() && items.iter().zip(others).all(|(item, other)| agree(item, other))
        }
        (_, other) => other.is_none_or(|other| other == value),
    })
}
