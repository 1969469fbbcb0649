//! The Kubernetes cluster that the scenarios run on.
//!
//! | kind | used when | nodes can be killed |
//! |---|---|---|
//! | external | `KUBECONFIG` is set | no, unless it is that of tests/kube |
//! | kind | `kind` and `docker` are installed | yes |
//! | local | otherwise: tests/kube, which needs root | yes |
//!
//! The [`watchdog`] stops whatever is started here, however this process exits.

mod kind;
mod local;
mod watchdog;

pub(crate) use local::{Network, network};

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, bail};
use rustix::process::{Pid, Signal, kill_process};

use crate::context::LABEL;
use crate::install::{NAMESPACE, OPERATOR, RELEASE};
use crate::kube::Kubectl;
use crate::process;
use watchdog::Watchdog;

/// The number of nodes that the scenarios need.
const NODES: usize = 3;
/// The name of the control plane's network link in tests/kube.
const CONTROL_PLANE: &str = "control";
/// The number of free volumes that a scenario may use.
const VOLUMES_MIN: usize = 9;

/// A running Kubernetes cluster.
pub(crate) struct Environment {
    kubeconfig: PathBuf,
    kubectl: PathBuf,
    helm: PathBuf,
    provider: Provider,
    watchdog: Option<Watchdog>,
}

/// What provides the nodes.
enum Provider {
    /// Another party, so the nodes cannot be controlled.
    External,
    /// Docker containers.
    Kind,
    /// Network namespaces of this machine.
    Local,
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
        match external {
            Some(kubeconfig) if kubeconfig == local => Self::local(kubeconfig, None),
            Some(kubeconfig) => Self::external(kubeconfig, keep),
            None if process::is_installed("kind") && process::is_installed("docker") => {
                let kubeconfig = kind::up()?;
                let watchdog = if keep { None } else { Some(Watchdog::start(&kind::down_command())?) };
                Ok(Self {
                    kubeconfig,
                    kubectl: require_program("kubectl")?,
                    helm: require_program("helm")?,
                    provider: Provider::Kind,
                    watchdog,
                })
            }
            None => {
                let watchdog = if keep { None } else { Some(Watchdog::start(&local::down_command())?) };
                local::up(NODES)?;
                Self::local(local, watchdog)
            }
        }
    }

    fn local(kubeconfig: PathBuf, watchdog: Option<Watchdog>) -> Result<Self> {
        let bin = local::bin()?;
        Ok(Self {
            kubeconfig,
            kubectl: bin.join("kubectl"),
            helm: bin.join("helm"),
            provider: Provider::Local,
            watchdog,
        })
    }

    fn external(kubeconfig: PathBuf, keep: bool) -> Result<Self> {
        let (kubectl, helm) = (require_program("kubectl")?, require_program("helm")?);
        let watchdog = if keep { None } else { Some(Watchdog::start(&cleanup_command(&kubeconfig))?) };
        Ok(Self { kubeconfig, kubectl, helm, provider: Provider::External, watchdog })
    }

    /// Describes the cluster in one line.
    pub(crate) fn describe(&self) -> String {
        let kind = match self.provider {
            Provider::External => "an external cluster",
            Provider::Kind => "kind",
            Provider::Local => "tests/kube",
        };
        format!("{kind}, KUBECONFIG={}", self.kubeconfig.display())
    }

    /// Returns kubectl for the cluster.
    pub(crate) fn kubectl(&self) -> Kubectl {
        Kubectl::new(&self.kubectl, &self.kubeconfig)
    }

    /// Returns the path of the cluster's kubeconfig.
    pub(crate) fn kubeconfig(&self) -> &Path {
        &self.kubeconfig
    }

    /// Returns helm for the cluster.
    pub(crate) fn helm(&self) -> Command {
        let mut command = Command::new(&self.helm);
        command.arg("--kubeconfig").arg(&self.kubeconfig);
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
        command.envs([("KUBECONFIG", &self.kubeconfig), ("KUBECTL", &self.kubectl), ("HELM", &self.helm)]);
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
            Provider::Kind => kind::load(archive),
            Provider::Local => local::run(&["load", &archive.to_string_lossy()]),
        }
    }

    /// Powers a node off.
    pub(crate) fn kill_node(&self, node: &str) -> Result<()> {
        match self.provider {
            Provider::External => bail!("nodes cannot be killed here"),
            Provider::Kind => kind::kill_node(node),
            Provider::Local => local::run(&["kill", node]),
        }
    }

    /// Powers a node on, unless it is running.
    pub(crate) fn start_node(&self, node: &str) -> Result<()> {
        match self.provider {
            Provider::External => bail!("nodes cannot be started here"),
            Provider::Kind => kind::start_node(node),
            Provider::Local => local::run(&["start", node]),
        }
    }

    /// Disconnects a node from the network. The node keeps running.
    pub(crate) fn cut_node(&self, node: &str) -> Result<()> {
        self.set_link("cut", node)
    }

    /// Reconnects a node.
    pub(crate) fn heal_node(&self, node: &str) -> Result<()> {
        self.set_link("heal", node)
    }

    /// Disconnects the API server and DNS. All nodes and pods keep running.
    pub(crate) fn cut_control_plane(&self) -> Result<()> {
        self.set_link("cut", CONTROL_PLANE)
    }

    /// Reconnects the API server and DNS.
    pub(crate) fn heal_control_plane(&self) -> Result<()> {
        self.set_link("heal", CONTROL_PLANE)
    }

    fn set_link(&self, action: &str, node: &str) -> Result<()> {
        match self.provider {
            Provider::External | Provider::Kind => bail!("nodes cannot be cut off here"),
            Provider::Local => local::run(&[action, node]),
        }
    }

    /// Returns whether this process can enter the network namespaces of pods.
    pub(crate) fn can_enter_pod_networks(&self) -> bool {
        matches!(self.provider, Provider::Local)
    }

    /// Prepares the kill of a container's first process.
    pub(crate) fn kill_container(&self, node: &str, container: &str) -> Result<Kill> {
        match self.provider {
            Provider::External => bail!("processes cannot be killed here"),
            Provider::Kind => kind::kill_container(node, container).map(Kill::Command),
            Provider::Local => local::process_of(container).map(Kill::Process),
        }
    }

    /// Exhausts a container's memory from another process, so that the kernel kills the container's first process.
    pub(crate) fn exhaust_memory(&self, container: &str) -> Result<()> {
        match self.provider {
            Provider::Local => local::exhaust_memory(local::process_of(container)?),
            Provider::External | Provider::Kind => bail!("memory can be exhausted in tests/kube only"),
        }
    }

    /// Starts enforcing NetworkPolicies.
    pub(crate) fn enforce_policies(&self) -> Result<()> {
        match self.provider {
            Provider::Local => local::run(&["enforce"]),
            Provider::External | Provider::Kind => bail!("policy enforcement can be controlled in tests/kube only"),
        }
    }

    /// Creates one volume of this size on each node, as a file system that can fill up. A claim of that size binds it.
    pub(crate) fn create_small_volumes(&self, size: &str) -> Result<()> {
        match self.provider {
            Provider::Local => local::run(&["volumes", size]),
            Provider::External | Provider::Kind => bail!("volumes can be created in tests/kube only"),
        }
    }

    /// Returns the host path of a file in a running container.
    pub(crate) fn path_in(&self, container: &str, path: &str) -> Result<PathBuf> {
        match self.provider {
            Provider::Local => local::path_in(local::process_of(container)?, path),
            Provider::External | Provider::Kind => bail!("container files can be reached in tests/kube only"),
        }
    }

    /// Returns the API server's audit log of the operator's requests, one JSON object per line.
    pub(crate) fn audit_log(&self) -> Result<String> {
        match self.provider {
            Provider::Local => local::log("audit"),
            Provider::External | Provider::Kind => bail!("the audit log can be read in tests/kube only"),
        }
    }

    /// Creates volumes if too few are free for a scenario.
    pub(crate) fn ensure_volumes(&self) -> Result<()> {
        if !matches!(self.provider, Provider::Local) {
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
        bail!("{program} is missing: install it, or unset KUBECONFIG to use tests/kube, which brings its own");
    }
    Ok(PathBuf::from(program))
}

/// Returns the root of the repository.
pub(crate) fn repository() -> Result<PathBuf> {
    let here = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    here.canonicalize().with_context(|| format!("find the repository at {}", here.display()))
}
