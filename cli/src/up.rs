//! `coterie up`: a local cluster in the foreground.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use coterie_backup::Restore;
use coterie_core::config::builder::Profile;
use coterie_core::config::log_level;
use coterie_core::timeline::Timeline;
use futures_util::future::join_all;
use serde_json::json;

use crate::invocation::{self, quote};
use crate::local::{ApiPorts, HomeDir, LocalCluster, Plan, READY_TIMEOUT, STOP_GRACE, find_working_sidecar};
use crate::output::Format;
use crate::parse;
use crate::signals::{SHUTDOWN, Signals};
use crate::table::table;

mod restart;

/// Runs a cluster of real sidecar processes on this machine until Ctrl-C.
///
/// It prints the members' addresses and process IDs, and commands to try. At the end it deletes the data, unless you
/// pass --dir or --keep.
///
/// Kill a member to see a failover. The other members keep running, and the killed one restarts with its data after
/// --restart-delay. For a member that keeps failing, the delay doubles up to 30 s. Each member logs to `sidecar.log` in
/// its directory.
#[derive(clap::Args, Debug)]
pub struct Args {
    /// The number of members, 1 to 32. The first ones are voters: an odd number, at most five.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=32))]
    members: u16,
    /// The number of client sidecars, 0 to 32. Like those injected into pods, they have no replica. They use free ports.
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u16).range(0..=32))]
    clients: u16,
    /// The API port of the first member. Each next member's port is ten higher. 0 picks free ports.
    #[arg(long, default_value_t = 7300)]
    api_port: u16,
    /// The directory for the cluster's files. It is kept, and a cluster that it already contains resumes. Default: a
    /// temporary directory.
    #[arg(long)]
    dir: Option<PathBuf>,
    /// Keeps the temporary directory.
    #[arg(long)]
    keep: bool,
    /// The sidecar binary. Default: COTERIE_SIDECAR, else the one next to this binary, else the one in PATH.
    #[arg(long)]
    sidecar: Option<PathBuf>,
    /// How long a member stays down after it was killed.
    #[arg(long, default_value = "3s", value_parser = parse::duration, value_name = "DURATION")]
    restart_delay: Duration,
    /// The members' log level: off, error, warn, info, debug or trace, or a list of TARGET=LEVEL. An unknown level is
    /// rejected.
    #[arg(long, alias = "log", env = "COTERIE_LOG", value_name = "LEVEL")]
    log_level: Option<String>,
    /// Starts a new cluster with terms and tokens above 2^53, as after a restore by an earlier release. A store that
    /// compares them as floating-point numbers then fails in development.
    #[arg(long)]
    large_terms: bool,
}

/// Runs until a shutdown signal arrives.
pub async fn run(args: Args, format: Format) -> anyhow::Result<()> {
    args.log_level.as_deref().map_or(Ok(()), log_level::check).context("--log-level or COTERIE_LOG")?;
    let sidecar = find_working_sidecar(args.sidecar.as_deref()).await?;
    let mut shutdown = Signals::listen(&SHUTDOWN)?;
    let start = Instant::now();
    let mut cluster = LocalCluster::prepare(&plan(&args, sidecar))?;
    if let Some(level) = &args.log_level {
        cluster.set_variable("COTERIE_LOG", level);
    }
    tokio::select! {
        started = Box::pin(start_sidecars(&cluster, &args)) => started?,
        _ = shutdown.next() => return stop(&cluster, args.members, format).await,
    }
    print(&cluster, &args, start, format)?;
    tokio::select! {
        _ = shutdown.next() => {}
        () = restart::run(&cluster, args.restart_delay, format) => {}
    }
    stop(&cluster, args.members, format).await
}

async fn start_sidecars(cluster: &LocalCluster, args: &Args) -> anyhow::Result<()> {
    cluster.start_all().await?;
    if args.large_terms {
        raise_terms(cluster).await.context("--large-terms needs a new cluster; omit it, or use an empty --dir")?;
    }

    let mut started = Vec::new();
    for name in (1..=args.clients).map(|number| format!("client-{number}")) {
        let index = cluster.add(&name, &name, |_, builder| builder.profile(Profile::Client))?;
        cluster.spawn(index)?;
        started.push(index);
    }
    for index in started {
        cluster.wait_member(index, READY_TIMEOUT).await?;
    }
    Ok(())
}

/// Restores an unused cluster from its own backup, unless it has been restored before.
async fn raise_terms(cluster: &LocalCluster) -> anyhow::Result<()> {
    let (members, mut backup) = (cluster.access(0).members(), Vec::new());
    if coterie_backup::take(&members, &mut backup, None).await?.timeline() == Timeline::default() {
        let restore = Restore::prepare(&members, &*backup, None).await?;
        restore.run(&*backup, restore.timeline_min(), Timeline(1).first_generation()).await?;
    }
    cluster.wait_ready(READY_TIMEOUT).await
}

fn plan(args: &Args, sidecar: PathBuf) -> Plan {
    let home = match (&args.dir, args.keep) {
        (Some(path), _) => HomeDir::At(path.clone()),
        (None, true) => HomeDir::TemporaryKept,
        (None, false) => HomeDir::Temporary,
    };
    let api_ports = if args.api_port == 0 { ApiPorts::Free } else { ApiPorts::From(args.api_port) };
    Plan { home, api_ports, sidecar: Some(sidecar), ..Plan::new(args.members.into()) }
}

fn print(cluster: &LocalCluster, args: &Args, start: Instant, format: Format) -> std::io::Result<()> {
    let mut table = table(&["MEMBER", "API", "SOCKET", "PEERS", "HEALTH", "DATA", "PID"]);
    let mut members = Vec::new();
    for (index, member) in cluster.members().iter().enumerate() {
        let (api, peers, pid) = (member.endpoint(), member.peer_address(), cluster.pid(index).unwrap_or_default());
        let [socket, data, log] =
            [member.socket(), member.data_directory(), member.log_file()].map(|path| path.display().to_string());
        let health = format!("http://127.0.0.1:{}", member.health_port);
        members.push(json!({
            "name": member.name, "api": api, "socket": socket, "peers": peers, "health": health, "data": data,
            "log": log, "pid": pid,
        }));
        table.add_row([member.name.clone(), api, socket, peers, health, data, pid.to_string()]);
    }
    let (home, access) = (cluster.home().to_string_lossy(), cluster.access(0));
    let (member, identity) = (&access.member, access.identity.to_string_lossy());
    let mut lines = vec![table.trim_fmt()];
    lines.extend((args.keep || args.dir.is_some()).then(|| format!("data is kept in {home}")));
    let suggestions = suggestions(&cluster.endpoint(0));
    lines.extend(
        has_token().then(|| "the API requires the token: set the same COTERIE_TOKEN in other terminals".to_owned()),
    );
    lines.extend(suggestions.iter().map(|command| format!("try: {command}")));
    lines.extend([
        format!("for `coterie backup`, `restore`, `drain`, `transfer` and `voters`: export COTERIE_ADMIN_MEMBER={member} COTERIE_ADMIN_IDENTITY={}", quote(&identity)),
        format!("ready after {} ms", start.elapsed().as_millis()),
    ]);
    let ready = json!({
        "event": "ready", "members": members, "directory": home, "admin_member": member, "admin_identity": identity,
        "try": suggestions,
    });
    format.event(lines.join("\n"), &ready)
}

/// Returns shell commands that work in another terminal: one shows the cluster, and one wins an election.
fn suggestions(endpoint: &str) -> [String; 2] {
    let header = if has_token() { r#" -H "Authorization: Bearer $COTERIE_TOKEN""# } else { "" };
    let coterie = invocation::command();
    [
        format!("curl -s {endpoint}/v1/status{header}"),
        format!("{coterie} lead hello --endpoint {endpoint} -- sh -c 'echo leading in term $COTERIE_TERM'"),
    ]
}

/// Returns whether the members inherit an API token.
fn has_token() -> bool {
    std::env::var("COTERIE_TOKEN").is_ok_and(|token| !token.trim().is_empty())
}

async fn stop(cluster: &LocalCluster, members: u16, format: Format) -> anyhow::Result<()> {
    // Stop the members even if the output is closed.
    let _ = format.event("stopping", &json!({"event": "stopping"}));
    let start = Instant::now();

    // Clients need the members to close their sessions.
    let clients = (members.into()..cluster.members().len()).map(|index| cluster.stop(index));
    join_all(clients).await.into_iter().try_for_each(|stopped| stopped.map(drop))?;

    let count = cluster.stop_all().await?.len();
    let forced = if start.elapsed() > STOP_GRACE { " (members that did not stop in time were killed)" } else { "" };
    let text = format!("stopped {count} members after {} ms{forced}", start.elapsed().as_millis());
    let _ = format.event(text, &json!({"event": "stopped"}));
    Ok(())
}
