//! The Kubernetes cluster that the scenarios run on.
//!
//! | provider | used when | runs the scenarios that need |
//! |---|---|---|
//! | external | `KUBECONFIG` is set, and is not that of the two below | only the operator |
//! | kind | `kind` is installed, and Docker or Podman responds | also control of the nodes |
//! | local | otherwise: tests/kube, which needs root | also routes to the pods, or the audit log |
//!
//! The [`watchdog`] stops whatever is started here, however this process exits.

mod kind;
mod local;
mod watchdog;

use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, bail};
use rustix::process::{Pid, Signal, kill_process};

use crate::context::LABEL;
use crate::install::{NAMESPACE, OPERATOR, RELEASE};
use crate::kube::Kubectl;
use crate::process;
use kind::Kind;
use watchdog::Watchdog;

/// The number of nodes that the scenarios need.
const NODES: usize = 3;
/// The data directory of a sidecar.
const DATA: &str = "/var/lib/coterie";
/// The number of free volumes at the start of a scenario. It may use nine, and so may each one that runs beside it.
const VOLUMES_MIN: usize = 9 * crate::JOBS_MAX as usize;

/// A running Kubernetes cluster.
pub(crate) struct Environment {
    kubectl: Kubectl,
    helm: PathBuf,
    provider: Provider,
    watchdog: Option<Watchdog>,
}

/// What provides the nodes.
#[derive(Clone, Copy)]
pub(crate) enum Provider {
    /// Another party, so the nodes cannot be controlled.
    External,
    /// Containers of Docker or Podman.
    Kind(Kind),
    /// Network namespaces of this machine.
    Local,
}

impl Provider {
    /// Looks up a container's network namespace.
    pub(crate) fn network(self, node: &str, container: &str) -> Result<Network> {
        match self {
            Self::External => bail!("the networks of pods cannot be entered here"),
            Self::Kind(kind) => kind.network(node, container).map(Network::Kind),
            Self::Local => local::Network::of(container).map(Network::Local),
        }
    }
}

/// A container's network namespace.
pub(crate) enum Network {
    /// One inside a node of kind.
    Kind(kind::Network),
    /// One of this machine.
    Local(local::Network),
}

impl Network {
    /// Connects to `address`. Returns `None` if the container is gone. The calling thread may stay in the namespace.
    pub(crate) fn connect(&self, address: SocketAddr) -> Result<Option<TcpStream>> {
        match self {
            Self::Kind(network) => Ok(network.connect(address)),
            Self::Local(network) => network.connect(address),
        }
    }
}

/// A prepared SIGKILL. The slow lookups are done, so that a scenario can time the kill.
pub(crate) enum Kill {
    /// A process of this machine.
    Process(Pid),
    /// A command that kills the process on its node.
    Command(Command),
}

impl Kill {
    /// Sends the signal.
    pub(crate) fn send(self) -> Result<()> {
        match self {
            Self::Process(process) => kill_process(process, Signal::KILL).context("kill a container's process"),
            Self::Command(mut command) => process::run(&mut command, None).map(drop),
        }
    }
}

impl Environment {
    /// Uses the cluster of `KUBECONFIG`, or starts one.
    pub(crate) fn start(keep: bool) -> Result<Self> {
        link_plugin().context("link kubectl-coterie")?;
        let external = std::env::var_os("KUBECONFIG").filter(|value| !value.is_empty()).map(PathBuf::from);
        let local = local::kubeconfig()?;
        match (external, Kind::find()) {
            (Some(kubeconfig), _) if kubeconfig == local => Self::local(kubeconfig, None),
            (Some(kubeconfig), Some(kind)) if kubeconfig == kind::kubeconfig() => Self::kind(kind, true),
            (Some(kubeconfig), _) => Self::external(kubeconfig, keep),
            (None, Some(kind)) => Self::kind(kind, keep),
            (None, None) => {
                let watchdog = if keep { None } else { Some(Watchdog::start(&local::down_command())?) };
                local::up(NODES)?;
                Self::local(local, watchdog)
            }
        }
    }

    fn kind(kind: Kind, keep: bool) -> Result<Self> {
        let (kubectl, helm) = (require_program("kubectl")?, require_program("helm")?);
        let watchdog = if keep { None } else { Some(Watchdog::start(&kind.down_command())?) };
        kind.up().context("start a kind cluster")?;
        Ok(Self { kubectl: Kubectl::new(kubectl, kind::kubeconfig())?, helm, provider: Provider::Kind(kind), watchdog })
    }

    fn local(kubeconfig: PathBuf, watchdog: Option<Watchdog>) -> Result<Self> {
        let bin = local::bin()?;
        let kubectl = Kubectl::new(bin.join("kubectl"), kubeconfig)?;
        Ok(Self { kubectl, helm: bin.join("helm"), provider: Provider::Local, watchdog })
    }

    fn external(kubeconfig: PathBuf, keep: bool) -> Result<Self> {
        let (kubectl, helm) = (require_program("kubectl")?, require_program("helm")?);
        let watchdog = if keep { None } else { Some(Watchdog::start(&cleanup_command(&kubeconfig))?) };
        Ok(Self { kubectl: Kubectl::new(kubectl, kubeconfig)?, helm, provider: Provider::External, watchdog })
    }

    /// Describes the cluster in one line.
    pub(crate) fn describe(&self) -> String {
        let kind = match self.provider {
            Provider::External => "an external cluster",
            Provider::Kind(_) => "kind",
            Provider::Local => "tests/kube",
        };
        format!("{kind}, KUBECONFIG={}", self.kubeconfig().display())
    }

    /// Returns kubectl for the cluster.
    pub(crate) fn kubectl(&self) -> Kubectl {
        self.kubectl.clone()
    }

    /// Returns the path of the cluster's kubeconfig.
    pub(crate) fn kubeconfig(&self) -> &Path {
        self.kubectl.kubeconfig()
    }

    /// Returns helm for the cluster.
    pub(crate) fn helm(&self) -> Command {
        let mut command = Command::new(&self.helm);
        command.arg("--kubeconfig").arg(self.kubeconfig());
        command
    }

    /// Returns a shell that runs `script`, with `kubectl`, `kubectl coterie` and `helm` set to this namespace.
    pub(crate) fn shell(&self, namespace: &str, script: &str) -> Command {
        // kubectl accepts no option before the name of a plugin.
        let tools = r#"
            PATH=$PLUGINS:$(dirname "$(command -v "$KUBECTL")"):$PATH
            kubectl() {
                if [ "$1" = coterie ]; then command "$KUBECTL" coterie --namespace "$HELM_NAMESPACE" "${@:2}"
                else command "$KUBECTL" --namespace "$HELM_NAMESPACE" "$@"; fi
            }
            helm() { command "$HELM" "$@"; }"#;
        let mut command = Command::new("bash");
        command.args(["-euc", &format!("{tools}\n{script}")]).env("HELM_NAMESPACE", namespace);
        command.envs([("KUBECONFIG", self.kubeconfig()), ("KUBECTL", self.kubectl.program()), ("HELM", &self.helm)]);
        command.env("PLUGINS", plugin_directory());
        command
    }

    /// Returns whether nodes and containers can be killed.
    pub(crate) fn controls_nodes(&self) -> bool {
        !matches!(self.provider, Provider::External)
    }

    /// Loads an image (a docker-archive) onto every node.
    pub(crate) fn load(&self, archive: &Path) -> Result<()> {
        match self.provider {
            Provider::External => {
                bail!("an external cluster pulls its images: push the image and name it with COTERIE_E2E_IMAGE")
            }
            Provider::Kind(kind) => kind.load(archive),
            Provider::Local => local::run(&["load", &archive.to_string_lossy()]),
        }
    }

    /// Powers a node off.
    pub(crate) fn kill_node(&self, node: &str) -> Result<()> {
        match self.provider {
            Provider::External => bail!("nodes cannot be killed here"),
            Provider::Kind(kind) => kind.kill_node(node),
            Provider::Local => local::run(&["kill", node]),
        }
    }

    /// Powers a node on, unless it is running.
    pub(crate) fn start_node(&self, node: &str) -> Result<()> {
        match self.provider {
            Provider::External => bail!("nodes cannot be started here"),
            Provider::Kind(kind) => kind.start_node(node),
            Provider::Local => local::run(&["start", node]),
        }
    }

    /// Disconnects a node from the network. The node keeps running.
    pub(crate) fn cut_node(&self, node: &str) -> Result<()> {
        match self.provider {
            Provider::External => bail!("nodes cannot be cut off here"),
            Provider::Kind(kind) => kind.cut(node),
            Provider::Local => local::run(&["cut", node]),
        }
    }

    /// Reconnects a node.
    pub(crate) fn heal_node(&self, node: &str) -> Result<()> {
        match self.provider {
            Provider::External => bail!("nodes cannot be reconnected here"),
            Provider::Kind(kind) => kind.heal(node),
            Provider::Local => local::run(&["heal", node]),
        }
    }

    /// Disconnects the API server and DNS. All nodes and pods keep running.
    pub(crate) fn cut_control_plane(&self) -> Result<()> {
        self.cut_node(self.control_plane())
    }

    /// Reconnects the API server and DNS.
    pub(crate) fn heal_control_plane(&self) -> Result<()> {
        self.heal_node(self.control_plane())
    }

    fn control_plane(&self) -> &'static str {
        if self.is_local() { "control" } else { kind::CONTROL_PLANE }
    }

    /// Returns whether the cluster is that of tests/kube.
    pub(crate) fn is_local(&self) -> bool {
        matches!(self.provider, Provider::Local)
    }

    /// Returns what provides the nodes.
    pub(crate) fn provider(&self) -> Provider {
        self.provider
    }

    /// Runs a script on a node, as root.
    pub(crate) fn run_on_node(&self, node: &str, script: &str) -> Result<String> {
        match self.provider {
            Provider::External => bail!("nodes cannot be entered here"),
            Provider::Kind(kind) => process::run(&mut kind.shell(node, script), None),
            Provider::Local => process::run(Command::new("bash").args(["-euc", script]), None),
        }
    }

    /// Returns the ID that a container's first process has on its node.
    fn process_of(&self, node: &str, container: &str) -> Result<i32> {
        match self.provider {
            Provider::External => bail!("processes cannot be reached here"),
            Provider::Kind(kind) => kind.process_of(node, container),
            Provider::Local => local::process_of(container),
        }
    }

    /// Prepares the kill of a container's first process.
    pub(crate) fn kill_container(&self, node: &str, container: &str) -> Result<Kill> {
        let process = self.process_of(node, container)?;
        match self.provider {
            Provider::Kind(kind) => Ok(Kill::Command(kind.shell(node, &format!("kill -9 {process}")))),
            Provider::External | Provider::Local => {
                Pid::from_raw(process).map(Kill::Process).context("no process is 0")
            }
        }
    }

    /// Sends a signal, such as `STOP`, to a container's first process.
    pub(crate) fn signal_container(&self, node: &str, container: &str, signal: &str) -> Result<()> {
        self.run_on_node(node, &format!("kill -{signal} {}", self.process_of(node, container)?)).map(drop)
    }

    /// Lets a container's first process run for only a tenth of the time, for about a minute.
    pub(crate) fn throttle_container(&self, node: &str, container: &str) -> Result<()> {
        let process = self.process_of(node, container)?;
        let period = format!("kill -STOP {process}; sleep 0.36; kill -CONT {process}; sleep 0.04");
        self.run_on_node(node, &format!("for _ in $(seq 150); do {period}; done")).map(drop)
    }

    /// Exhausts a container's memory from another process, so that the kernel kills the container's first process.
    pub(crate) fn exhaust_memory(&self, node: &str, container: &str) -> Result<()> {
        let process = self.process_of(node, container)?;
        // In cgroup v1 each controller has its own hierarchy, and only v2 has no name (cgroups(7)).
        let script = format!(
            r#"group=$(sed -n 's|^[0-9]*:memory:|/sys/fs/cgroup/memory|p' /proc/{process}/cgroup)
            group=${{group:-$(sed -n 's|^0::|/sys/fs/cgroup|p' /proc/{process}/cgroup)}}
            echo 1000 > /proc/{process}/oom_score_adj
            (echo $BASHPID > "$group/cgroup.procs" && exec tail /dev/zero) || [ $? = 137 ]"#
        );
        self.run_on_node(node, &script).map(drop).context("exhaust the container's memory")
    }

    /// Starts enforcing NetworkPolicies.
    pub(crate) fn enforce_policies(&self) -> Result<()> {
        match self.provider {
            Provider::External => bail!("policy enforcement cannot be controlled here"),
            // kindnet always enforces them.
            Provider::Kind(_) => Ok(()),
            Provider::Local => local::run(&["enforce"]),
        }
    }

    /// Creates one volume of this size on each node, as a file system that can fill up. A claim of that size binds it.
    pub(crate) fn create_small_volumes(&self, size: &str) -> Result<()> {
        match self.provider {
            Provider::External => bail!("volumes cannot be created here"),
            Provider::Kind(kind) => self.kubectl().apply(&kind.create_small_volumes(size)?).map(drop),
            Provider::Local => local::run(&["volumes", size]),
        }
    }

    /// Fills the small volume of a sidecar's container with a file, and returns the file's path on the node.
    pub(crate) fn fill_volume(&self, node: &str, container: &str) -> Result<String> {
        let filler = format!("/proc/{}/root{DATA}/filler", self.process_of(node, container)?);
        let fill = format!("LC_ALL=C head --bytes 1G /dev/zero 2>&1 >{filler} | grep 'No space left'");
        self.run_on_node(node, &fill).context("the volume did not fill up")?;
        Ok(filler)
    }

    /// Makes a program of this machine available on every node, and returns its path there.
    pub(crate) fn share_program(&self, program: &Path) -> Result<PathBuf> {
        match self.provider {
            Provider::External => bail!("files cannot be copied to the nodes here"),
            Provider::Kind(kind) => kind.copy_program(program),
            Provider::Local => Ok(program.to_owned()),
        }
    }

    /// Returns the API server's audit log of the operator's requests, one JSON object per line.
    pub(crate) fn audit_log(&self) -> Result<String> {
        match self.provider {
            Provider::Local => local::log("audit"),
            Provider::External | Provider::Kind(_) => bail!("the audit log can be read in tests/kube only"),
        }
    }

    /// Creates volumes if too few are free for a scenario.
    pub(crate) fn ensure_volumes(&self) -> Result<()> {
        if !self.is_local() {
            return Ok(());
        }
        let volumes = self.kubectl().list("persistentvolumes", "")?;
        let mut free = std::collections::BTreeMap::new();
        for volume in volumes.iter().filter(|v| v["status"]["phase"] == "Available") {
            let affinity =
                &volume["spec"]["nodeAffinity"]["required"]["nodeSelectorTerms"][0]["matchExpressions"][0]["values"][0];
            *free.entry(affinity.to_string()).or_insert(0) += 1;
        }
        if free.len() < NODES || free.values().any(|count| count * NODES < VOLUMES_MIN) {
            local::run(&["volumes"])
        } else {
            Ok(())
        }
    }

    /// Stops what was started, and waits for that.
    pub(crate) fn stop(mut self) -> Result<()> {
        self.watchdog.take().map_or(Ok(()), Watchdog::stop)
    }
}

/// Returns the command that removes the scenarios' objects from an external cluster. The CRDs stay, as after any `helm
/// uninstall`.
fn cleanup_command(kubeconfig: &Path) -> Vec<String> {
    let text = format!(
        "kubectl delete namespace -l '{LABEL},{LABEL}!={OPERATOR}'; \
         helm uninstall {RELEASE} --namespace {NAMESPACE}; kubectl delete namespace -l {LABEL}"
    );
    ["env", &format!("KUBECONFIG={}", kubeconfig.display()), "sh", "-c", &text].map(str::to_owned).to_vec()
}

fn plugin_directory() -> PathBuf {
    std::env::current_exe().expect("this program has a path").with_file_name("kubectl-plugins")
}

/// Links the `coterie` beside this program under the plugin's name, as krew does.
fn link_plugin() -> std::io::Result<()> {
    let link = plugin_directory().join("kubectl-coterie");
    std::fs::create_dir_all(plugin_directory())?;
    if link.is_symlink() { Ok(()) } else { std::os::unix::fs::symlink("../coterie", link) }
}

fn require_program(program: &str) -> Result<PathBuf> {
    if !process::is_installed(program) {
        bail!("{program} is missing: install it, or use tests/kube, which brings its own");
    }
    Ok(PathBuf::from(program))
}

/// Returns the root of the repository.
pub(crate) fn repository() -> Result<PathBuf> {
    let here = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    here.canonicalize().with_context(|| format!("find the repository at {}", here.display()))
}
