//! tests/kube, whose nodes are network namespaces of this machine.

use std::fs::File;
use std::net::{SocketAddr, TcpStream};
use std::os::fd::AsFd as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, bail};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use crate::process;

fn script() -> Result<PathBuf> {
    Ok(super::repository()?.join("tests/kube/kube.sh"))
}

/// Runs a command of kube.sh, which logs to this process's standard error.
pub(super) fn run(args: &[&str]) -> Result<()> {
    let mut command = Command::new(script()?);
    let status =
        command.args(args).stdin(Stdio::null()).stdout(Stdio::null()).status().context("start tests/kube/kube.sh")?;
    if !status.success() {
        bail!("tests/kube/kube.sh {} exited with {status}", args.join(" "));
    }
    Ok(())
}

/// Starts the cluster, after building it if necessary.
pub(super) fn up(nodes: usize) -> Result<()> {
    run(&["up", &nodes.to_string()])
}

/// Returns the ID of a container's first process.
pub(super) fn process_of(container: &str) -> Result<i32> {
    let pid = process::run(Command::new(script()?).args(["pid", container]), None)?;
    pid.trim().parse().with_context(|| format!("{container} has no process: {pid}"))
}

/// A container's network namespace at the time of the lookup.
pub(crate) struct Network {
    /// The handle for entering the namespace.
    file: File,
    path: PathBuf,
    name: PathBuf,
}

impl Network {
    /// Looks up a container's network namespace.
    pub(super) fn of(container: &str) -> Result<Self> {
        let path = PathBuf::from(format!("/proc/{}/ns/net", process_of(container)?));
        let open = || Ok::<_, std::io::Error>((File::open(&path)?, std::fs::read_link(&path)?));
        let (file, name) = open().with_context(|| format!("open {}", path.display()))?;
        Ok(Self { file, path, name })
    }

    /// Connects to `address`. Returns `None` if the container is gone. The calling thread stays in the namespace.
    pub(super) fn connect(&self, address: SocketAddr) -> Result<Option<TcpStream>> {
        move_into_link_name_space(self.file.as_fd(), Some(LinkNameSpaceType::Network))?;
        match TcpStream::connect(address) {
            Err(_) if !std::fs::read_link(&self.path).is_ok_and(|now| now == self.name) => Ok(None),
            connected => Ok(Some(connected?)),
        }
    }
}

/// Returns the command that stops the cluster.
pub(super) fn down_command() -> Vec<String> {
    let script = script().map_or_else(|_| "true".to_owned(), |path| path.to_string_lossy().into_owned());
    vec![script, "down".to_owned()]
}

/// Returns the path of the cluster's kubeconfig, which may not exist yet.
pub(super) fn kubeconfig() -> Result<PathBuf> {
    query_path("kubeconfig")
}

/// Returns the directory of the cluster's kubectl and helm.
pub(super) fn bin() -> Result<PathBuf> {
    query_path("bin")
}

/// Returns a daemon's whole log.
pub(super) fn log(daemon: &str) -> Result<String> {
    process::run(Command::new(script()?).args(["logs", daemon]), None)
}

fn query_path(what: &str) -> Result<PathBuf> {
    Ok(PathBuf::from(process::run(Command::new(script()?).arg(what), None)?.trim()))
}
