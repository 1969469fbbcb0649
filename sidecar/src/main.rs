//! `coterie-sidecar`: runs a sidecar, also for development, drains one, or checks a configuration.

use std::convert::Infallible;
use std::io::IsTerminal as _;
use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroUsize;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, bail};
use clap::{Args, Parser, Subcommand};
use coterie_core::config::{Collector, CollectorEndpoint, Config, Overrides, log_level};
use coterie_core::timeline::Timeline;
use coterie_core::version::OLDEST_SERVED;
use coterie_sidecar::Node;
use coterie_sidecar::base::versions::Versions;
use coterie_sidecar::node::{Options, Sizes};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::signal::unix::{SignalKind, signal};
use tracing_subscriber::EnvFilter;

mod dev;
mod log_fields;

// Operations allocate and free in batches, which overflow the small caches of glibc's allocator
// (docs/design/transport.md).
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const THREADS_MAX: usize = 64;

/// Coordination for applications in Kubernetes: the sidecar.
#[derive(Parser)]
#[command(name = "coterie-sidecar", version)]
struct Cli {
    #[command(subcommand)]
    command: Action,
}

#[derive(Subcommand)]
enum Action {
    /// Run until SIGTERM or SIGINT.
    Run(Box<Run>),
    /// Run a cluster of one member without a configuration file, for development and tests.
    Dev(dev::Args),
    /// Check a configuration file, and print every problem with its line and key.
    Check(Box<ConfigSource>),
    /// Transfer a running sidecar's leaderships and end its group memberships; returns when that is done.
    Drain {
        /// The running sidecar's Unix socket.
        #[arg(long, env = "COTERIE_SOCKET", default_value = "/run/coterie/coterie.sock")]
        socket: PathBuf,
    },
}

#[derive(Args)]
struct ConfigSource {
    /// The configuration file.
    #[arg(long, env = "COTERIE_CONFIG")]
    config: PathBuf,
    /// This member's name; overrides `cluster.local-member.name`.
    #[arg(long, env = "COTERIE_LOCAL_MEMBER")]
    local_member: Option<String>,
    /// This member's failure domain; overrides the zone in the file.
    #[arg(long, env = "COTERIE_ZONE")]
    zone: Option<String>,
    /// The data directory; overrides `data-directory`.
    #[arg(long, env = "COTERIE_DATA_DIRECTORY")]
    data_directory: Option<String>,
    /// The application API's port; overrides `api.port`.
    // Not from the environment: a Service named `coterie-api` would set the variable to `tcp://…`.
    #[arg(long)]
    api_port: Option<u16>,
    /// The application API's Unix socket; overrides `api.socket`.
    #[arg(long, env = "COTERIE_API_SOCKET")]
    api_socket: Option<String>,
    /// Further host names that the API accepts, separated by commas; overrides `api.allowed-hosts`.
    #[arg(long, env = "COTERIE_API_ALLOWED_HOSTS")]
    api_allowed_hosts: Option<String>,
    /// Origins of web pages that may call the API, separated by commas; overrides `api.allowed-origins`.
    #[arg(long, env = "COTERIE_API_ALLOWED_ORIGINS")]
    api_allowed_origins: Option<String>,
    /// The address of the probes and metrics; overrides `health.address`.
    #[arg(long, env = "COTERIE_HEALTH_ADDRESS")]
    health_address: Option<IpAddr>,
    /// The port of the probes and metrics; overrides `health.port`.
    #[arg(long)]
    health_port: Option<u16>,
    /// The address on which peers connect; overrides `peer.bind`.
    #[arg(long, env = "COTERIE_PEER_BIND")]
    peer_bind: Option<SocketAddr>,
}

#[derive(Args)]
struct Run {
    #[command(flatten)]
    source: ConfigSource,
    /// The log level, or `tracing` directives. openraft logs only errors unless a directive names it, because it logs
    /// every message and every unreachable peer.
    #[arg(long, env = "COTERIE_LOG", default_value = log_level::DEFAULT)]
    log: String,
    /// `text` or `json`.
    #[arg(long, env = "COTERIE_LOG_FORMAT", default_value = "text", value_parser = ["text", "json"])]
    log_format: String,
    /// Export traces to this receiver of OTLP over gRPC, such as `http://collector:4317`, or `off`. Empty:
    /// OTEL_EXPORTER_OTLP_ENDPOINT decides.
    #[arg(long, env = "COTERIE_TRACES_ENDPOINT", default_value = "")]
    traces_endpoint: String,
    /// The PEM file with the authorities of an `https` collector. Empty: /etc/ssl/certs/ca-certificates.crt.
    #[arg(long, env = "COTERIE_TRACES_CA", default_value = "")]
    traces_ca: String,
    /// Copy the `coterie` binary from beside this one to this path, for the application's containers.
    #[arg(long)]
    install_cli: Option<PathBuf>,
    /// The parent of the data directory, if neither the file nor the command line names one.
    #[arg(long, env = "COTERIE_HOME")]
    home: Option<PathBuf>,
    /// In a new cluster, serve nothing and stay unready until `coterie restore` has finished. Set it on every member.
    #[arg(long, env = "COTERIE_AWAIT_RESTORE", value_parser = clap::builder::FalseyValueParser::new())]
    await_restore: bool,
    /// Any text that identifies the volume, such as its disk's serial number. A data directory that was on another
    /// volume counts as a copy.
    #[arg(long, env = "COTERIE_VOLUME_ID", default_value = "")]
    volume_id: String,
    /// The lowest timeline in which copied volumes continue. Raising it declares the data directory a copy.
    #[arg(long, env = "COTERIE_MIN_TIMELINE", value_parser = parse_timeline, default_value = "")]
    min_timeline: u32,
    /// Keep the cluster at or below this machine version, so that it can go back to an earlier release. Empty: no cap.
    #[arg(long, env = "COTERIE_MAX_MACHINE_VERSION", value_parser = parse_cap, default_value = "")]
    max_machine_version: Cap,
    /// The threads that serve requests, from 1 to 64. Empty: one with up to two cores, and otherwise two.
    #[arg(long, env = "COTERIE_THREADS", value_parser = parse_threads, default_value = "")]
    threads: NonZeroUsize,
    /// Close the loopback ports of the API and the metrics to other users, except root. `coterie up` sets it.
    #[arg(long, hide = true, env = "COTERIE_API_OWN_USER", value_parser = clap::builder::FalseyValueParser::new())]
    api_own_user: bool,
}

/// The cap on the machine version, if there is one.
#[derive(Clone, Copy)]
struct Cap(Option<u32>);

/// Templates unset a variable by leaving it empty.
fn parse_cap(text: &str) -> Result<Cap, String> {
    match Some(text.trim()).filter(|text| !text.is_empty()).map(str::parse).transpose() {
        Ok(cap) if cap.is_none_or(|cap| cap >= OLDEST_SERVED) => Ok(Cap(cap)),
        _ => Err(format!(
            "give this option or COTERIE_MAX_MACHINE_VERSION a machine version of {OLDEST_SERVED} or more, or leave it empty"
        )),
    }
}

fn parse_threads(text: &str) -> Result<NonZeroUsize, String> {
    // Beside an application on two cores, a second thread costs more in wake-ups than it gains
    // (docs/design/transport.md).
    let default = || if std::thread::available_parallelism().is_ok_and(|cores| cores.get() > 2) { 2 } else { 1 };
    let threads = if text.trim().is_empty() { Some(default()) } else { text.trim().parse().ok() };
    let threads = threads.filter(|threads| *threads <= THREADS_MAX).and_then(NonZeroUsize::new);
    threads.ok_or_else(|| {
        format!("give this option or COTERIE_THREADS a number from 1 to {THREADS_MAX}, or leave it empty")
    })
}

fn parse_timeline(text: &str) -> Result<u32, String> {
    let number = if text.trim().is_empty() { Some(0) } else { text.trim().parse().ok() };
    number.filter(|number| Timeline(*number) <= Timeline::MAX).ok_or_else(|| {
        format!("give this option or COTERIE_MIN_TIMELINE a number up to {}, or leave it empty", Timeline::MAX)
    })
}

fn main() -> ExitCode {
    let cli = Cli::parse();
    let runtime = match &cli.command {
        Action::Run(run) if run.threads.get() > 1 => {
            tokio::runtime::Builder::new_multi_thread().worker_threads(run.threads.get()).enable_all().build()
        }
        _ => tokio::runtime::Builder::new_current_thread().enable_all().build(),
    };
    let done = runtime.context("start the runtime").and_then(|runtime| {
        runtime.block_on(async {
            match cli.command {
                Action::Run(run) => self::run(*run).await,
                Action::Dev(args) => develop(args).await,
                Action::Check(source) => check(&source),
                Action::Drain { socket } => drain(&socket, api_token().as_deref()).await,
            }
        })
    });
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("coterie-sidecar: {error:#}");
            ExitCode::FAILURE
        }
    }
}

impl ConfigSource {
    fn read(&self) -> anyhow::Result<Config> {
        let path = self.config.display();
        let bytes = std::fs::read(&self.config).with_context(|| format!("read {path}"))?;
        let text = str::from_utf8(&bytes).map_err(|error| {
            let line = bytes[..error.valid_up_to()].split(|byte| *byte == b'\n').count();
            anyhow::anyhow!("{path}: line {line}: is not UTF-8; save the file with the encoding UTF-8")
        })?;
        let overrides = Overrides {
            local_member: self.local_member.clone(),
            zone: self.zone.clone(),
            data_directory: self.data_directory.clone(),
            api_port: self.api_port,
            api_socket: self.api_socket.clone(),
            api_allowed_hosts: self.api_allowed_hosts.clone(),
            api_allowed_origins: self.api_allowed_origins.clone(),
            health_address: self.health_address,
            health_port: self.health_port,
            peer_bind: self.peer_bind,
        };
        Config::from_yaml(text, &overrides).map_err(|error| anyhow::anyhow!("{path}: {error}"))
    }
}

fn check(source: &ConfigSource) -> anyhow::Result<()> {
    let config = source.read()?;
    for warning in &config.warnings {
        eprintln!("warning: {warning}");
    }
    println!("{} is right: member {} of the cluster {}", source.config.display(), config.local.name, config.cluster);
    Ok(())
}

fn log_filter(level: &str) -> anyhow::Result<EnvFilter> {
    // These two modules log each call that meets a replica which has stopped. A failure is logged where it happens.
    let openraft = "openraft=error,openraft::raft::stream_append=off,openraft::raft::raft_inner=off";

    // A target such as `coterie_sidecar::routing` selects that module in either of the sidecar's crates.
    let filter = log_level::normalize(level)?;
    let backend = filter.replace("coterie_sidecar::", "coterie_sidecar_backend::");
    Ok(EnvFilter::try_new(format!("{openraft},{filter},{backend}"))?)
}

/// Starts logging. An invalid level must not keep a member from starting.
fn start_logging(level: &str, format: &str) -> anyhow::Result<()> {
    let (filter, error) = match log_filter(level) {
        Ok(filter) => (filter, None),
        Err(error) => (log_filter(log_level::DEFAULT)?, Some(error)),
    };
    // The report of a failed write would go to standard error too, and panic.
    let mut subscriber =
        tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr).log_internal_errors(false);
    if !std::io::stderr().is_terminal() {
        // Colours would keep grep from finding `group=`.
        subscriber = subscriber.with_ansi(false);
    }
    if format == "json" {
        subscriber.json().init();
    } else {
        subscriber.fmt_fields(log_fields::QuotedFields).init();
    }
    if let Some(error) = error {
        tracing::warn!(%error, "unknown log level in --log or COTERIE_LOG, using {}", log_level::DEFAULT);
    }
    Ok(())
}

/// Returns where to export traces. An unusable setting, which may be meant for another program, must not keep a member
/// from starting.
fn collector(run: &Run) -> Option<Collector> {
    let chosen = CollectorEndpoint::choose(&run.traces_endpoint, &|name| std::env::var(name).ok());
    let endpoint = chosen.inspect_err(|error| tracing::warn!(%error, "unusable setting, traces are off")).ok()??;
    let ca = if run.traces_ca.is_empty() { "/etc/ssl/certs/ca-certificates.crt" } else { &run.traces_ca };
    if endpoint.is_tls
        && let Err(error) = std::fs::File::open(ca)
    {
        tracing::warn!(file = ca, %error, "cannot read the collector's CA file, trace exports fail");
    }
    Some(Collector { endpoint, ca: ca.into() })
}

async fn run(run: Run) -> anyhow::Result<()> {
    start_logging(&run.log, &run.log_format)?;
    tracing::debug!(threads = tokio::runtime::Handle::current().metrics().num_workers(), "runtime started");
    let config = Config {
        awaits_restore: run.await_restore,
        volume_id: run.volume_id.trim().to_owned(),
        min_timeline: run.min_timeline,
        collector: collector(&run),
        ..run.source.read()?
    };
    for warning in &config.warnings {
        tracing::warn!("{warning}");
    }
    raise_open_files_limit();
    // Install the CLI before the API answers, because the application starts then and may run it at once.
    if let Some(to) = &run.install_cli
        && let Err(error) = install_cli(to)
    {
        tracing::error!("installing the CLI at {} failed: {error:#}", to.display());
    }
    let data_directory = match &config.data_directory {
        Some(directory) => directory.clone(),
        None => config.default_data_directory(&home(run.home)?),
    };
    let api_socket = config.api_socket_in(&data_directory);
    if let Some(folder) = api_socket.parent() {
        std::fs::create_dir_all(folder).with_context(|| format!("create {}", folder.display()))?;
    }
    let mut terminate = signal(SignalKind::terminate()).context("listen for SIGTERM")?;
    let mut interrupt = signal(SignalKind::interrupt()).context("listen for SIGINT")?;
    let member = config.local.name.clone();
    let (api_socket, api_token) = (Some(api_socket), required_token()?);
    let metrics_token = std::env::var("COTERIE_METRICS_TOKEN").ok().filter(|token| !token.trim().is_empty());
    let env = match (run.api_own_user, &api_token) {
        (false, _) => coterie_env::real(),
        // The token decides who may call the API, so a program of another user can be given it.
        (true, Some(_)) => coterie_env::real::with_private_ports(vec![config.health.port()]),
        (true, None) => coterie_env::real::with_private_ports(vec![config.api.port(), config.health.port()]),
    };
    let options = Options { env, config, data_directory, api_socket, api_token, metrics_token };
    let node = tokio::select! {
        node = Node::start_with(options, Sizes::default(), versions(run.max_machine_version)) => node?,
        // The start may wait long, for example for a certificate.
        _ = terminate.recv() => return Ok(()),
        _ = interrupt.recv() => return Ok(()),
    };
    tracing::info!(%member, version = env!("CARGO_PKG_VERSION"), "sidecar started");
    tokio::select! {
        ended = node.wait() => match ended {
            Err(coterie_sidecar::node::Error::Restart(_)) => return Err(restart_process()),
            ended => ended?,
        },
        _ = terminate.recv() => node.stop().await,
        _ = interrupt.recv() => node.stop().await,
        never = return_free_memory() => match never {},
    }
    tracing::info!(%member, "sidecar stopped");
    Ok(())
}

async fn develop(args: dev::Args) -> anyhow::Result<()> {
    start_logging(args.log_level(), "text")?;
    raise_open_files_limit();
    dev::run(args, required_token()?).await
}

fn raise_open_files_limit() {
    if let Err(error) = coterie_env::real::raise_open_files_limit() {
        tracing::warn!(%error, "raising the limit of open files failed");
    }
}

/// Returns the token of the application API. It is no option, because other users can read a command line.
fn api_token() -> Option<String> {
    std::env::var("COTERIE_TOKEN").ok().filter(|token| !token.trim().is_empty())
}

/// Returns the token that callers must present. An empty one must not open an API that was meant to be closed.
fn required_token() -> anyhow::Result<Option<String>> {
    let token = api_token();
    if token.is_none() && std::env::var_os("COTERIE_TOKEN").is_some() {
        bail!("COTERIE_TOKEN is set and empty: give it a token, or do not set it");
    }
    Ok(token)
}

/// Returns freed memory to the system: at once what opening the log has read, and later what departed pods have left. An idle
/// process allocates too little for mimalloc to do that by itself.
async fn return_free_memory() -> Infallible {
    const INTERVAL: Duration = Duration::from_secs(60);
    loop {
        mimalloc::collect(true);
        tokio::time::sleep(INTERVAL).await;
    }
}

fn versions(Cap(cap): Cap) -> Versions {
    let supported = Versions::default();
    let Some(cap) = cap else { return supported };
    tracing::warn!(
        cap,
        supported = supported.machine,
        "machine version capped; unset COTERIE_MAX_MACHINE_VERSION or --max-machine-version to finish an upgrade, or if \
         this member is refused as too old"
    );
    supported.capped(cap)
}

/// Replaces this process with a new run of the same binary. Returns only on failure.
fn restart_process() -> anyhow::Error {
    let started = std::env::current_exe()
        .map(|program| std::process::Command::new(program).args(std::env::args_os().skip(1)).exec());
    match started {
        Ok(error) | Err(error) => anyhow::Error::new(error).context("restart the process"),
    }
}

fn install_cli(to: &Path) -> anyhow::Result<()> {
    let own = std::env::current_exe().context("find this binary")?.with_file_name("coterie");
    if let Some(folder) = to.parent() {
        std::fs::create_dir_all(folder).with_context(|| format!("create {}", folder.display()))?;
    }
    // Rename into place, because a copy from before this container's restart may be running.
    let new = to.with_extension("new");
    std::fs::copy(&own, &new).with_context(|| format!("copy {} to {}", own.display(), new.display()))?;
    std::fs::rename(&new, to).with_context(|| format!("rename {} to {}", new.display(), to.display()))
}

fn home(given: Option<PathBuf>) -> anyhow::Result<PathBuf> {
    if let Some(home) = given {
        return Ok(home);
    }
    let Some(home) = std::env::var_os("HOME") else {
        bail!("no data directory is known: set --data-directory, or COTERIE_HOME, or HOME");
    };
    Ok(Path::new(&home).join(".local/share/coterie"))
}

/// Sends one request over the Unix socket, without a client library: a preStop hook should be small.
async fn drain(socket: &Path, token: Option<&str>) -> anyhow::Result<()> {
    let path = socket.display();
    let mut stream =
        tokio::net::UnixStream::connect(socket).await.with_context(|| format!("connect to the sidecar at {path}"))?;
    let auth = token.map(|token| format!("Authorization: Bearer {}\r\n", token.trim())).unwrap_or_default();
    let request = format!(
        "POST /v1/sidecar/drain HTTP/1.1\r\nHost: localhost\r\n{auth}Content-Length: 0\r\nConnection: close\r\n\r\n"
    );
    stream.write_all(request.as_bytes()).await.context("send the drain request")?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.context("wait for the drain")?;
    let status = answer.lines().next().unwrap_or("nothing");
    if status.split_whitespace().nth(1).is_some_and(|code| code.starts_with('2')) {
        return Ok(());
    }
    bail!("the drain failed: the sidecar answered {status}")
}

#[cfg(test)]
mod tests {
    use tracing::{Level, enabled};
    use tracing_subscriber::layer::SubscriberExt as _;

    use super::*;

    #[test]
    fn the_log_targets_of_the_sidecar_cover_its_backend() {
        let filter = log_filter("error,coterie_sidecar=info,coterie_sidecar::routing=debug").unwrap();
        let _default = tracing::subscriber::set_default(tracing_subscriber::registry().with(filter));

        assert!(enabled!(target: "coterie_sidecar_backend::routing::router", Level::DEBUG));
        assert!(enabled!(target: "coterie_sidecar_backend::transport", Level::INFO));
        assert!(!enabled!(target: "coterie_sidecar_backend::transport", Level::DEBUG));
    }
}
