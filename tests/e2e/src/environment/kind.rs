//! kind, whose nodes are containers of Docker or Podman.
//!
//! Commands reach a node through the engine's `exec`, and tunnels through a relay at the node's address. Neither needs root
//! here, but this machine has no route to the nodes of a rootless engine.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result};
use serde_json::json;

use crate::process;

const NAME: &str = "coterie-e2e";
/// The node with the API server and DNS.
pub(super) const CONTROL_PLANE: &str = "coterie-e2e-control-plane";
/// The nodes that run pods.
const WORKERS: [&str; 3] = ["coterie-e2e-worker", "coterie-e2e-worker2", "coterie-e2e-worker3"];
/// The image of the nodes, unless `COTERIE_KIND_IMAGE` names another.
const NODE_IMAGE: &str = include_str!("../../../../examples/kind/node-image");
/// Where a node's containerd keeps a directory for each running container.
const TASKS: &str = "/run/containerd/io.containerd.runtime.v2.task/k8s.io";
/// The port of each node's relay, which stays reachable while the node is cut off.
const RELAY_PORT: u16 = 7399;
const RELAY_CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// kind with one container engine.
#[derive(Clone, Copy)]
pub(crate) struct Kind {
    engine: &'static str,
}

impl Kind {
    /// Returns kind if it is installed and an engine responds.
    pub(super) fn find() -> Option<Self> {
        let chosen = std::env::var("KIND_EXPERIMENTAL_PROVIDER").unwrap_or_default();
        let engines = ["docker", "podman"].into_iter().filter(|engine| chosen.is_empty() || chosen == *engine);
        engines.filter(|_| process::is_installed("kind")).find_map(|engine| {
            let info = process::run(Command::new(engine).arg("info"), None).ok()?;
            // The package podman-docker installs Podman as `docker`.
            Some(Self { engine: if info.contains("buildahVersion") { "podman" } else { engine } })
        })
    }

    fn kind(self, args: &[&str]) -> Command {
        let mut kind = Command::new("kind");
        kind.env("KIND_EXPERIMENTAL_PROVIDER", self.engine).args(args).args(["--name", NAME]);
        kind
    }

    /// Creates the cluster unless it exists. Of an existing one, starts the nodes that an interrupted run has killed.
    pub(super) fn up(self) -> Result<()> {
        if !process::run(&mut self.kind(&["get", "nodes"]), None)?.trim().is_empty() {
            std::iter::once(CONTROL_PLANE).chain(WORKERS).try_for_each(|node| self.start_node(node))?;
            return process::run(self.kind(&["export", "kubeconfig"]).arg("--kubeconfig").arg(kubeconfig()), None)
                .map(drop);
        }

        let image = std::env::var("COTERIE_KIND_IMAGE").unwrap_or_else(|_| NODE_IMAGE.trim().to_owned());
        let worker =
            |zone| json!({"role": "worker", "labels": {"topology.kubernetes.io/zone": format!("zone-{zone}")}});
        let nodes =
            Vec::from_iter(std::iter::once(json!({"role": "control-plane"})).chain((0..WORKERS.len()).map(worker)));
        let config = json!({"kind": "Cluster", "apiVersion": "kind.x-k8s.io/v1alpha4", "nodes": nodes});

        let mut create = self.kind(&["create", "cluster", "--image", &image, "--wait", "3m", "--config", "-"]);
        process::run(create.arg("--kubeconfig").arg(kubeconfig()), Some(&config.to_string())).map(drop)
    }

    /// Returns the command that deletes the cluster.
    pub(super) fn down_command(self) -> Vec<String> {
        let engine = format!("KIND_EXPERIMENTAL_PROVIDER={}", self.engine);
        let kubeconfig = format!("--kubeconfig={}", kubeconfig().display());
        ["env", &engine, "kind", "delete", "cluster", "--name", NAME, &kubeconfig].map(str::to_owned).to_vec()
    }

    /// Loads an image onto the nodes that run pods.
    pub(super) fn load(self, archive: &Path) -> Result<()> {
        process::run(self.kind(&["load", "image-archive", "--nodes", &WORKERS.join(",")]).arg(archive), None).map(drop)
    }

    /// Returns a shell that runs `script` on a node, as root.
    pub(super) fn shell(self, node: &str, script: &str) -> Command {
        let mut shell = Command::new(self.engine);
        shell.args(["exec", node, "bash", "-euc", script]);
        shell
    }

    fn run(self, node: &str, script: &str) -> Result<String> {
        process::run(&mut self.shell(node, script), None)
    }

    /// Kills the node's container. It is cut off first, so that no peer sees a socket close.
    pub(super) fn kill_node(self, node: &str) -> Result<()> {
        self.cut(node)?;
        process::run(Command::new(self.engine).args(["kill", node]), None).map(drop)
    }

    /// Starts the node's container, in a new network namespace that is not cut off.
    pub(super) fn start_node(self, node: &str) -> Result<()> {
        process::run(Command::new(self.engine).args(["start", node]), None).map(drop)
    }

    /// Drops a node's packets, except those of its relay. Setting its link down would delete its routes for good.
    pub(super) fn cut(self, node: &str) -> Result<()> {
        self.change_drop_rules(node, "--insert")
    }

    /// Reverts [`Kind::cut`].
    pub(super) fn heal(self, node: &str) -> Result<()> {
        self.change_drop_rules(node, "--delete")
    }

    fn change_drop_rules(self, node: &str, action: &str) -> Result<()> {
        let rules = format!(
            "for tables in iptables ip6tables; do
               $tables --wait --table mangle {action} PREROUTING --in-interface eth0 --jump DROP
               $tables --wait --table mangle {action} POSTROUTING --out-interface eth0 --jump DROP
               $tables --wait --table mangle {action} PREROUTING --protocol tcp --dport {RELAY_PORT} --jump ACCEPT
               $tables --wait --table mangle {action} POSTROUTING --protocol tcp --sport {RELAY_PORT} --jump ACCEPT
             done"
        );
        self.run(node, &rules).map(drop)
    }

    /// Returns the ID that a container's first process has on its node.
    pub(super) fn process_of(self, node: &str, container: &str) -> Result<i32> {
        let pid = self.run(node, &format!("cat {TASKS}/{container}/init.pid"))?;
        pid.trim().parse().with_context(|| format!("{container} has no process: {pid}"))
    }

    /// Returns a container's network namespace, and starts its node's relay if necessary. An `exec` for each connection
    /// would take longer than clients wait, and their retries would overload the machine.
    pub(super) fn network(self, node: &str, container: &str) -> Result<Network> {
        // The relay reads a container and an address, and sends one byte if the container runs.
        let start = format!(
            r#"cat >/run/relay.new <<'END'
            read -r container ip port
            exec nsenter --net="/proc/$(cat "{TASKS}/$container/init.pid")/ns/net" bash -c '
                printf +; exec 3<>"/dev/tcp/$0/$1" || exit
                cat <&3 & cat <&0 >&3 &
                wait -n; kill $(jobs -p)' "$ip" "$port"
END
            mv /run/relay.new /run/relay
            systemctl --quiet is-active relay ||
                systemd-run --quiet --unit relay systemd-socket-activate --inetd --accept --listen {RELAY_PORT} bash /run/relay
            ip -4 -oneline address show eth0 | awk -F '[ /]+' '{{ print $4 }}'"#
        );
        let ip = self.run(node, &start)?.trim().parse().context("read the node's address")?;
        Ok(Network { relay: SocketAddr::new(ip, RELAY_PORT), container: container.to_owned() })
    }

    /// Creates one volume of this size on each node, and returns their manifests.
    pub(super) fn create_small_volumes(self, size: &str) -> Result<String> {
        let create = |node: &str| {
            let bytes = size.trim_end_matches('i');
            let mount =
                format!("path=$(mktemp -d /var/small-XXXXXX); mount -t tmpfs -o size={bytes} volume $path; echo $path");
            let path = self.run(node, &mount)?.trim().to_owned();

            let name = format!("{node}-{}", path.trim_start_matches("/var/").to_lowercase());
            let here = json!({"key": "kubernetes.io/hostname", "operator": "In", "values": [node]});
            let spec = json!({
                "capacity": {"storage": size}, "accessModes": ["ReadWriteOnce"], "storageClassName": "standard",
                "local": {"path": path}, "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [here]}]}},
            });
            Ok(json!({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name}, "spec": spec})
                .to_string())
        };
        WORKERS.into_iter().map(create).collect()
    }

    /// Copies a program of this machine to the nodes, and returns its path there.
    pub(super) fn copy_program(self, program: &Path) -> Result<PathBuf> {
        let path = Path::new("/var").join(program.file_name().context("a program has a name")?);
        for node in WORKERS {
            let target = format!("{node}:{}", path.display());
            process::run(Command::new(self.engine).arg("cp").arg(program).arg(target), None)?;
        }
        Ok(path)
    }
}

/// A container's network namespace, behind the relay of its node.
pub(crate) struct Network {
    relay: SocketAddr,
    container: String,
}

impl Network {
    /// Connects to `address`. Returns `None` if the container or its node is gone. A refused connection closes at once.
    pub(super) fn connect(&self, address: SocketAddr) -> Option<TcpStream> {
        let mut relay = TcpStream::connect_timeout(&self.relay, RELAY_CONNECT_TIMEOUT).ok()?;
        relay.write_all(format!("{} {} {}\n", self.container, address.ip(), address.port()).as_bytes()).ok()?;
        relay.read_exact(&mut [0]).ok()?;
        Some(relay)
    }
}

/// Returns the path of the cluster's kubeconfig, which may not exist yet.
pub(super) fn kubeconfig() -> PathBuf {
    std::env::temp_dir().join(format!("{NAME}.kubeconfig"))
}
