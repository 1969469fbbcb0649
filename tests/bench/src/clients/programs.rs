//! Builds and runs the load generators in `generators/`, which are written in other languages than Rust.
//!
//! A generator connects, prints [`READY`], and starts its warm-up. After the measured time it prints each latency in
//! nanoseconds, and exits. It exits with an error as soon as an operation fails.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use tokio::io::AsyncReadExt as _;
use tokio::process::Child;

use super::{Caller, Client, ClientLoad};
use crate::load::{Samples, Window};
use crate::measure::{self, Settings};
use crate::options::Options;
use crate::results::Run;
use crate::system::go_binary::go;
use crate::system::{Cluster, READY_TIMEOUT};

const GENERATORS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/generators");
const REPOSITORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");
const READY: &str = "ready\n";

/// The generators of the selected callers.
pub struct Programs(BTreeMap<(Client, bool), Program>);

/// A generator that has been built.
pub struct Program {
    path: PathBuf,
    arguments: Vec<OsString>,
}

impl Programs {
    /// Builds the generators that the options need, each with the SDK of its source tree.
    pub fn build(options: &Options) -> Result<Self> {
        let mut programs = BTreeMap::new();
        for caller @ Caller { client, is_baseline, .. } in options.callers() {
            let build = match client {
                _ if programs.contains_key(&(client, is_baseline)) => continue,
                Client::GoStream | Client::Go | Client::EtcdGo => build_go,
                Client::Python => install_python,
                Client::Java | Client::TypeScript => build_with_script,
                Client::Stream | Client::Rust | Client::Unary | Client::Http => continue,
            };
            let (name, tree) = match &options.baseline {
                Some(tree) if is_baseline => ("baseline", tree.as_path()),
                Some(_) | None => ("current", Path::new(REPOSITORY)),
            };
            let tree = tree.canonicalize().with_context(|| format!("find {}", tree.display()))?;
            let directory = std::path::absolute(options.directory.join("generators").join(name))?;

            eprintln!("building the generator of {} …", caller.name());
            let program = build(client, &tree, &directory);
            let program = program.with_context(|| format!("build the generator of {}", caller.name()))?;
            programs.insert((client, is_baseline), program);
        }
        Ok(Self(programs))
    }

    pub(super) fn get(&self, caller: Caller) -> Option<&Program> {
        self.0.get(&(caller.client, caller.is_baseline))
    }
}

/// Builds a copy of the module, because its `go.mod` names the SDK's directory.
fn build_go(client: Client, tree: &Path, directory: &Path) -> Result<Program> {
    let module = directory.join("go");
    std::fs::create_dir_all(&module).with_context(|| format!("create {}", module.display()))?;
    for file in ["go.mod", "go.sum", "main.go", "stream.go"] {
        std::fs::copy(format!("{GENERATORS}/go/{file}"), module.join(file)).with_context(|| format!("copy {file}"))?;
    }

    go(&module, &["mod", "edit", "-replace", &format!("coterie.dev/client/go={}/client/go", tree.display())])?;
    go(&module, &["build", "-mod=mod", "-buildvcs=false", "-o", "generator", "."])?;
    Ok(Program { path: module.join("generator"), arguments: vec!["--client".into(), client.label().into()] })
}

/// Installs the SDK into a virtual environment. pip installs a directory again even if its version is the same.
fn install_python(_: Client, tree: &Path, directory: &Path) -> Result<Program> {
    let environment = directory.join("python");
    let pip = environment.join("bin/pip");
    if !pip.is_file() {
        run(Command::new("python3").args(["-m", "venv"]).arg(&environment))?;
    }
    run(Command::new(pip).args(["install", "--quiet", "--disable-pip-version-check"]).arg(tree.join("client/python")))?;

    // With `-I`, PYTHONPATH cannot select another SDK.
    let arguments = vec!["-I".into(), format!("{GENERATORS}/python/generator.py").into()];
    Ok(Program { path: environment.join("bin/python"), arguments })
}

/// Builds a generator that has the scripts `build.sh` and `run.sh`.
fn build_with_script(client: Client, tree: &Path, _: &Path) -> Result<Program> {
    let scripts = tree.join("tests/bench/generators").join(client.label());
    run(&mut Command::new(scripts.join("build.sh")))?;
    Ok(Program { path: scripts.join("run.sh"), arguments: Vec::new() })
}

fn run(command: &mut Command) -> Result<()> {
    let status = command.status().with_context(|| format!("start {command:?}"))?;
    ensure!(status.success(), "{command:?} failed: {status}");
    Ok(())
}

impl Program {
    /// Builds the Go SDK's generator in `directory`, with the SDK of a source tree.
    pub fn go(tree: &Path, directory: &Path) -> Result<Self> {
        build_go(Client::Go, &std::path::absolute(tree)?, directory)
    }

    /// Starts the generator, and waits until it has connected. Its input and output are pipes.
    pub async fn start(&self, options: &[String], endpoints: &[String]) -> Result<Child> {
        let mut command = tokio::process::Command::new(&self.path);
        command.args(&self.arguments).args(options).args(endpoints);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
        let mut child = command.spawn().with_context(|| format!("start {}", self.path.display()))?;

        let mut line = [0; READY.len()];
        let ready = child.stdout.as_mut().context("the generator has no output")?.read_exact(&mut line);
        let ready = tokio::time::timeout(READY_TIMEOUT, ready).await.context("the generator did not start in time")?;
        ensure!(ready.is_ok() && line == READY.as_bytes(), "the generator failed at its start; its error is above");
        Ok(child)
    }

    /// Measures a load with one connection for each of `endpoints`.
    pub(super) async fn measure(
        &self,
        cluster: &dyn Cluster,
        load: ClientLoad,
        endpoints: &[String],
        settings: &Settings,
    ) -> Result<Run> {
        let options = [
            format!("--operation={}", load.op.label()),
            format!("--in-flight={}", load.in_flight),
            format!("--warm-up={}", settings.warm_up.as_secs_f64()),
            format!("--seconds={}", settings.length.as_secs_f64()),
            format!("--seed={}", settings.seed),
        ];
        let child = self.start(&options, endpoints).await?;
        let pid = child.id().context("the generator has no process ID")?;

        // This reaps the process, and runs only after its CPU time has been read.
        let samples = async {
            let output = child.wait_with_output().await.context("wait for the generator")?;
            ensure!(output.status.success(), "the generator failed ({}); its error is above", output.status);
            let nanos: Result<Vec<u64>, _> = String::from_utf8_lossy(&output.stdout).lines().map(str::parse).collect();
            Ok(Samples::from_nanos(nanos.context("read the generator's latencies")?))
        };
        measure::observe(cluster, settings, Window::after(settings.warm_up, settings.length), pid, samples).await
    }
}

#[cfg(test)]
mod tests {
    use crate::system::etcd;

    #[test]
    fn the_go_client_of_etcd_has_the_version_of_the_server() {
        let required = format!("go.etcd.io/etcd/client/v3 v{}\n", etcd::BINARY.version);
        assert!(include_str!("../../generators/go/go.mod").contains(&required), "go.mod lacks {required}");
    }
}
