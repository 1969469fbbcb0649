//! Three members and the client sidecars of two tenants, each in its own memory cgroup.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use coterie_cli::local::{HomeDir, LocalCluster, Plan, READY_TIMEOUT};
use coterie_client::Client;
use coterie_core::config::builder::Group;
use coterie_core::tenancy::{Access, ClientIdentity, ClientRule, Quota};

use crate::cgroup::Cgroup;
use crate::memory::MemoryPeaks;

pub(crate) const MEMBERS: usize = 3;
/// The indexes of the client sidecars.
pub(crate) const NEIGHBOUR: usize = MEMBERS;
pub(crate) const TENANT: usize = MEMBERS + 1;
/// The namespaces of the client sidecars, and the names of their partition groups.
const NAMESPACES: [&str; 2] = ["neighbour", "tenant"];

const MEMBER_LIMIT_BYTES: u64 = 256 << 20;
const CLIENT_LIMIT_BYTES: u64 = 128 << 20;
const QUOTA: Quota = Quota { memory_bytes: Some(32 << 20), names: None, client_sidecars: None };
/// The members have spread their leaderships once no term rises for so long.
const CALM: Duration = Duration::from_secs(3);
const BALANCING_LOG_LINE: &str = "leadership transferred to balance the members";

/// The Raft term of each partition.
pub(crate) type Terms = BTreeMap<String, u64>;

pub(crate) struct LimitedCluster {
    // It is dropped first, because only an empty cgroup can be removed.
    pub(crate) local: LocalCluster,
    /// By index. Empty without limits.
    cgroups: Vec<Cgroup>,
    pub(crate) peaks: MemoryPeaks,
}

impl LimitedCluster {
    pub(crate) async fn start(folder: &Path, sidecar: Option<PathBuf>, has_limits: bool) -> Result<Self> {
        let plan = Plan { sidecar, home: HomeDir::At(folder.to_owned()), ..Plan::new(MEMBERS) };
        let voters = plan.members.clone();
        let plan = plan.configure(move |_, builder| {
            let [neighbour, tenant] = NAMESPACES;
            let group = |namespace: &str| {
                let rule = ClientRule { is_default: true, ..ClientRule::new(namespace, Access::Administer) };
                Group::raft(&voters).clients(vec![rule])
            };
            builder
                .management_group(Group::raft(&voters))
                .partition_group(neighbour, group(neighbour).quota(QUOTA))
                .partition_group(tenant, group(tenant))
                .default_partition_group(tenant)
        });

        let mut cluster =
            Self { local: LocalCluster::prepare(&plan)?, cgroups: Vec::new(), peaks: MemoryPeaks::start(TENANT + 1) };
        for namespace in NAMESPACES {
            cluster.local.add_client(namespace, &ClientIdentity::new(namespace, "default"), |builder| builder)?;
        }
        for (index, member) in cluster.local.members().iter().enumerate().filter(|_| has_limits) {
            let limit_bytes = if index < MEMBERS { MEMBER_LIMIT_BYTES } else { CLIENT_LIMIT_BYTES };
            cluster.cgroups.push(Cgroup::create(&member.name, limit_bytes)?);
        }

        for indexes in [0..MEMBERS, NEIGHBOUR..TENANT + 1] {
            indexes.into_iter().try_for_each(|index| cluster.spawn(index))?;
            cluster.local.wait_ready(READY_TIMEOUT).await?;
        }
        Ok(cluster)
    }

    fn spawn(&self, index: usize) -> Result<()> {
        self.local.spawn_with(index, &self.launcher(index)?)?;
        self.peaks.follow(index, self.local.pid(index).context("a started sidecar has no process")?);
        Ok(())
    }

    /// Returns a script that enters the cgroup and becomes the sidecar, so the limit holds from the first allocation.
    fn launcher(&self, index: usize) -> Result<PathBuf> {
        let Some(cgroup) = self.cgroups.get(index) else { return Ok(self.local.sidecar().to_owned()) };
        let launcher = self.local.member(index).directory.join("launch.sh");
        if !launcher.exists() {
            let quoted = |path: &Path| format!("'{}'", path.to_string_lossy().replace('\'', r"'\''"));
            let (processes, sidecar) = (quoted(&cgroup.processes_file()), quoted(self.local.sidecar()));
            fs::write(&launcher, format!("#!/bin/sh\necho $$ > {processes} && exec {sidecar} \"$@\"\n"))?;
            fs::set_permissions(&launcher, fs::Permissions::from_mode(0o700))?;
        }
        Ok(launcher)
    }

    /// Stops and starts each member in turn.
    pub(crate) async fn roll_out(&self) -> Result<()> {
        for index in 0..MEMBERS {
            let status = self.local.stop(index).await?.context("a member is not running")?;
            ensure!(status.success(), "{} did not stop gracefully: {status}", self.local.member(index).name);
            self.spawn(index)?;
            self.local.wait_member(index, READY_TIMEOUT).await?;
        }
        Ok(())
    }

    /// Describes each sidecar that has exited or was killed.
    pub(crate) fn deaths(&self) -> Vec<String> {
        let death = |index: usize| {
            let name = &self.local.member(index).name;
            if self.cgroups.get(index).is_some_and(Cgroup::has_killed) {
                return Some(format!("the sidecar {name} was OOM-killed"));
            }
            self.local.exit_status(index).map(|status| format!("the sidecar {name} exited: {status}"))
        };
        (0..=TENANT).filter_map(death).collect()
    }

    /// Returns the highest term that any member knows for each partition.
    pub(crate) async fn terms(&self) -> Result<Terms> {
        let mut terms = Terms::new();
        for index in 0..MEMBERS {
            let status = Client::connect(&self.local.endpoint(index))?.status().await.context("read the terms")?;
            for group in status.partition_groups {
                for partition in group.partitions {
                    let term = terms.entry(format!("{}/{}", group.name, partition.index)).or_default();
                    *term = partition.term.max(*term);
                }
            }
        }
        Ok(terms)
    }

    /// Returns how often members have transferred a leadership to balance their work. They do so every five minutes,
    /// whatever the load, and each transfer begins a term.
    pub(crate) fn balancing_transfers(&self) -> u64 {
        (0..MEMBERS).map(|index| self.local.logs(index).matches(BALANCING_LOG_LINE).count() as u64).sum()
    }

    /// Waits until the transfers that follow a start or a rollout are over, and returns the terms.
    pub(crate) async fn calm_terms(&self) -> Result<Terms> {
        let start = Instant::now();
        let (mut terms, mut since) = (self.terms().await?, start);
        while since.elapsed() < CALM {
            ensure!(start.elapsed() < READY_TIMEOUT, "the terms keep rising without load: {terms:?}");
            tokio::time::sleep(CALM / 10).await; // waits for a condition
            let latest = self.terms().await?;
            if latest != terms {
                (terms, since) = (latest, Instant::now());
            }
        }
        Ok(terms)
    }
}
