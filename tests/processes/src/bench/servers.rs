//! The members and client sidecars of a run. The launcher starts a script for each node, so it also runs etcd.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write as _;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result};
use coterie_bench::authority::Authority;
use coterie_cli::local::{HomeDir, LocalCluster, PARTITION_GROUP, Plan, standard_groups};
use coterie_core::config::builder::{Builder, Profile};
use reqwest::RequestBuilder;
use serde_json::Value;
use tokio::runtime::Runtime;

use super::network::{MEMBERS, NODES, PODS, address, host, name, on_node};
use super::{Run, System};

const ETCD_CLIENT_PORT: u16 = 2379;
const ETCD_PEER_PORT: u16 = 2380;
/// Where this process reads metrics, and etcd's status, without TLS.
const HEALTH_PORT: u16 = 7302;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// What a member reports of the Raft group that holds the data.
pub(super) struct RaftState {
    pub(super) is_leader: bool,
    pub(super) term: u64,
    pub(super) applied: u64,
}

pub(super) struct Servers {
    pub(super) cluster: LocalCluster,
    system: System,
    runtime: Runtime,
}

impl Servers {
    /// Writes the certificates, configuration files and scripts.
    pub(super) fn prepare(run: &Run) -> Result<Self> {
        let home = HomeDir::At(run.folder.clone());
        let plan = Plan { home, sidecar: Some(run.program.clone()), ..Plan::new(MEMBERS.len()) }
            .configure(|local, builder| standard_groups(&MEMBERS.map(name), configure(&local.name, builder)));
        let cluster = LocalCluster::prepare(&plan)?;
        for pod in PODS.map(name) {
            cluster.add(&pod, &pod, |_, builder| configure(&pod, builder).profile(Profile::Client))?;
        }
        symlink(&run.program, format!("/run/{}", run.system.name()))?;

        let authority = Authority::create()?;
        for node in NODES {
            let directory = directory(node);
            fs::create_dir(&directory)?;
            let line = match run.system {
                System::Coterie => {
                    declare_members_by_host(&cluster, node)?;
                    r#"/run/coterie "$@""#.to_owned()
                }
                System::Etcd => {
                    // With the address in a peer's certificate, etcd accepts the peer without a lookup.
                    authority.issue_for(vec![host(node), address(node).to_string()], Path::new(&directory))?;
                    etcd_line(node)
                }
            };

            let line = if MEMBERS.contains(&node) { on_disk(node, &line) } else { line };
            fs::write(script(node), format!("#!/bin/sh\nexec {}\n", on_node(node, &line)))?;
            fs::set_permissions(script(node), fs::Permissions::from_mode(0o755))?;
        }
        Ok(Self { cluster, system: run.system, runtime: Runtime::new()? })
    }

    /// Starts a node's server, unless it runs. With etcd, a pod has none.
    pub(super) fn start(&self, node: usize) -> Result<()> {
        if self.cluster.pid(node).is_none() && (self.system == System::Coterie || MEMBERS.contains(&node)) {
            self.cluster.spawn_with(node, &script(node))?;
        }
        Ok(())
    }

    /// Returns the command line of a pod's application.
    pub(super) fn application(&self, pod: usize) -> String {
        let members = MEMBERS.map(|member| format!("https://{}:{ETCD_CLIENT_PORT}", host(member))).join(",");
        let target = match self.system {
            System::Coterie => format!("unix:{}/socket", directory(pod)),
            System::Etcd => format!("{members} {}", directory(pod)),
        };
        on_node(pod, &format!("/run/tools/pod {} {} {target}", self.system.name(), name(pod)))
    }

    /// Returns `None` if the member does not respond, or has no replica yet.
    pub(super) fn raft_state(&self, member: usize) -> Option<RaftState> {
        let get = |request: Result<RequestBuilder>| self.runtime.block_on(fetch(request.ok()?)).ok();
        if self.system == System::Etcd {
            let status: Value = serde_json::from_str(&get(self.status_request(member))?).ok()?;
            let number = |field: &str| status[field].as_str()?.parse::<u64>().ok();
            let is_leader = status["leader"] == status["header"]["member_id"];
            return Some(RaftState { is_leader, term: number("raftTerm")?, applied: number("raftAppliedIndex")? });
        }

        let (metrics, label) = (get(metrics_request(member))?, format!("partition_group=\"{PARTITION_GROUP}\""));
        let gauge = |name: &str| {
            let prefix = format!("coterie_partition_{name}{{");
            let line = metrics.lines().find(|line| line.starts_with(&prefix) && line.contains(&label))?;
            line.rsplit(' ').next()?.parse::<u64>().ok()
        };
        Some(RaftState { is_leader: gauge("leader")? == 1, term: gauge("term")?, applied: gauge("applied")? })
    }

    /// Saves what an operator could see now. It does so in the background, so that a slow server prolongs no fault.
    pub(super) fn save_status(&self) -> Result<()> {
        for node in NODES.into_iter().filter(|node| self.cluster.pid(*node).is_some()) {
            let requests = [("status.json", self.status_request(node)?), ("metrics.txt", metrics_request(node)?)];
            for (file, request) in requests {
                let path = self.cluster.member(node).directory.join(file);
                self.runtime.spawn(async move {
                    fs::write(path, fetch(request).await.unwrap_or_else(|error| format!("{error:#}")))
                });
            }
        }
        Ok(())
    }

    /// Returns how many seconds each thread of the servers has waited for a core.
    pub(super) fn core_waits_s(&self) -> BTreeMap<PathBuf, f64> {
        let pids = NODES.into_iter().filter_map(|node| self.cluster.pid(node));
        let threads = pids.filter_map(|pid| fs::read_dir(format!("/proc/{pid}/task")).ok()).flatten().flatten();
        let wait = |thread: fs::DirEntry| {
            let times_ns = fs::read_to_string(thread.path().join("schedstat")).ok()?;
            Some((thread.path(), times_ns.split(' ').nth(1)?.parse::<f64>().ok()? / 1e9))
        };
        threads.filter_map(wait).collect()
    }

    fn status_request(&self, node: usize) -> Result<RequestBuilder> {
        let http = coterie_workloads::http::builder();
        Ok(match self.system {
            System::Coterie => {
                http.unix_socket(Path::new(&directory(node)).join("socket")).build()?.get("http://localhost/v1/status")
            }
            System::Etcd => http.build()?.post(format!("{}/v3/maintenance/status", health_url(node))).body("{}"),
        })
    }
}

/// Sets how long the flushes of some nodes take, including the flushes that have begun.
pub(super) fn delay_flushes(nodes: &[usize], delay_ms: f64) -> Result<()> {
    for node in nodes {
        // One write of a fixed length, so that `slowdisk` never reads an empty file.
        let path = format!("{}/flush-ms", directory(*node));
        let mut file = fs::File::options().create(true).write(true).truncate(false).open(path)?;
        file.write_all(format!("{delay_ms:<30.3}").as_bytes()).context("set the time of a flush")?;
    }
    Ok(())
}

/// Returns the command line that runs `line` with the flushes of a member.
pub(super) fn on_disk(member: usize, line: &str) -> String {
    format!("/run/tools/slowdisk {}/flush-ms {line}", directory(member))
}

/// Returns the directory of a node's files in memory.
fn directory(node: usize) -> String {
    format!("/run/{}", name(node))
}

fn script(node: usize) -> PathBuf {
    Path::new(&directory(node)).join("start")
}

fn configure(member: &str, builder: Builder) -> Builder {
    let node = NODES.into_iter().find(|node| name(*node) == member).expect("sidecars have the names of their nodes");
    builder
        .data_directory(format!("{}/data", directory(node)))
        .api_socket(format!("{}/socket", directory(node)))
        .health_address(address(node).into())
        .health_port(HEALTH_PORT)
}

fn declare_members_by_host(cluster: &LocalCluster, node: usize) -> Result<()> {
    let file = cluster.member(node).config_file();
    let mut config = fs::read_to_string(&file)?;
    for member in MEMBERS {
        let local = cluster.member(member);
        config = config.replace(&local.peer_address(), &format!("{}:{}", host(member), local.peer_port));
    }
    Ok(fs::write(file, config)?)
}

fn etcd_line(node: usize) -> String {
    let peer_url = |member| format!("https://{}:{ETCD_PEER_PORT}", host(member));
    let members = MEMBERS.map(|member| format!("{}={}", name(member), peer_url(member))).join(",");
    let (name, ip, files, health, peer) =
        (name(node), address(node), directory(node), health_url(node), peer_url(node));
    let tls = ["--", "--peer-"].map(|prefix| {
        format!(
            "{prefix}client-cert-auth {prefix}trusted-ca-file {files}/ca.pem \
             {prefix}cert-file {files}/tls.pem {prefix}key-file {files}/tls.key"
        )
    });
    format!(
        "/run/etcd --name {name} --data-dir {files}/data --initial-cluster {members} \
         --listen-client-urls https://{ip}:{ETCD_CLIENT_PORT},{health} \
         --advertise-client-urls https://{ip}:{ETCD_CLIENT_PORT} \
         --listen-peer-urls https://{ip}:{ETCD_PEER_PORT} --initial-advertise-peer-urls {peer} {}",
        tls.join(" ")
    )
}

fn health_url(node: usize) -> String {
    format!("http://{}:{HEALTH_PORT}", address(node))
}

fn metrics_request(node: usize) -> Result<RequestBuilder> {
    Ok(coterie_workloads::http::builder().build()?.get(format!("{}/metrics", health_url(node))))
}

async fn fetch(request: RequestBuilder) -> Result<String> {
    Ok(request.timeout(REQUEST_TIMEOUT).send().await?.text().await?)
}
