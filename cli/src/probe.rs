//! `coterie probe`: the kubelet's four kinds of probe, for a container whose command runs only while it leads.

use std::ffi::OsString;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::json;
use tokio::net::TcpStream;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

use crate::lead::state::{self, LeadState};
use crate::output::Format;
use crate::{http, parse};

mod tls;

/// Passes while `coterie lead` waits, and checks the command's health while it runs.
///
/// Both commands need the same COTERIE_LEAD_SOCKET. The operator sets it, and wraps a container's probes in this
/// command.
#[derive(clap::Args, Debug)]
pub struct Args {
    #[command(flatten)]
    check: Check,
    /// The host to connect to.
    #[arg(long, env = "COTERIE_PROBE_HOST", default_value = "127.0.0.1")]
    host: String,
    /// The path for --http.
    #[arg(long, default_value = "/")]
    path: String,
    /// A header for --http. May be repeated.
    #[arg(long, value_name = "NAME: VALUE")]
    header: Vec<String>,
    /// Uses HTTPS for --http. Like the kubelet, it does not verify the certificate.
    #[arg(long)]
    tls: bool,
    /// The service for --grpc.
    #[arg(long, default_value = "")]
    service: String,
    /// How long the check may take.
    #[arg(long, default_value = "1s", value_parser = parse::duration, value_name = "DURATION")]
    timeout: Duration,
    /// For this long after each start of the command, a failed check passes.
    #[arg(long, default_value = "0s", value_parser = parse::duration, value_name = "DURATION")]
    start_period: Duration,
}

#[derive(clap::Args, Debug)]
#[group(required = true, multiple = false)]
struct Check {
    /// Expects a status from 200 to 399 for a GET.
    #[arg(long, value_name = "PORT")]
    http: Option<u16>,
    /// Expects a connection.
    #[arg(long, value_name = "PORT")]
    tcp: Option<u16>,
    /// Expects SERVING from the gRPC health service.
    #[arg(long, value_name = "PORT")]
    grpc: Option<u16>,
    /// Expects exit status 0 from this command.
    #[arg(last = true)]
    command: Vec<OsString>,
}

/// Runs `coterie probe`. Returns an error if the probe fails.
pub async fn run(args: Args, format: Format) -> anyhow::Result<()> {
    let state = probe(&args).await?;
    Ok(format.result(state, &json!({"state": state}))?)
}

async fn probe(args: &Args) -> anyhow::Result<&'static str> {
    if state::query().await? == Some(LeadState::Waiting) {
        return Ok("waiting");
    }
    let checked = tokio::time::timeout(args.timeout, check(args)).await;
    let Err(error) = checked.with_context(|| format!("no response within {:?}", args.timeout)).flatten() else {
        return Ok("healthy");
    };
    // Leadership may have ended during the check.
    match state::query().await? {
        Some(LeadState::Waiting) => Ok("waiting"),
        Some(LeadState::Running { uptime }) if uptime < args.start_period => Ok("starting"),
        _ => Err(error),
    }
}

async fn check(args: &Args) -> anyhow::Result<()> {
    let Check { http, tcp, grpc, command } = &args.check;
    let Some(port) = http.or(*tcp).or(*grpc) else { return check_command(command).await };
    let host = &args.host;
    let address = if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
    if grpc.is_some() {
        return check_grpc(&address, &args.service).await.with_context(|| format!("check gRPC health at {address}"));
    }
    let stream = TcpStream::connect(&address).await.with_context(|| format!("connect to {address}"))?;
    if http.is_some() {
        check_http(stream, &address, args).await.with_context(|| format!("GET {} at {address}", args.path))?;
    }
    Ok(())
}

async fn check_command(command: &[OsString]) -> anyhow::Result<()> {
    let (program, arguments) = command.split_first().context("there is no command after `--`")?;
    let mut command = tokio::process::Command::new(program);
    let status = command.args(arguments).stdout(std::io::stderr()).kill_on_drop(true).status().await;
    let status = status.with_context(|| format!("run {}", program.display()))?;
    ensure!(status.success(), "{} ended with {status}", program.display());
    Ok(())
}

async fn check_grpc(address: &str, service: &str) -> anyhow::Result<()> {
    let channel = tonic::transport::Endpoint::from_shared(format!("http://{address}"))?.connect().await?;
    let response = HealthClient::new(channel).check(HealthCheckRequest { service: service.to_owned() }).await?;
    let status = response.into_inner().status();
    ensure!(status == ServingStatus::Serving, "status {}", status.as_str_name());
    Ok(())
}

async fn check_http(stream: TcpStream, address: &str, args: &Args) -> anyhow::Result<()> {
    let mut headers = args.header.clone();
    // Applications keep probes out of their access logs by this user agent.
    for (name, value) in [("Host", address), ("User-Agent", "kube-probe/coterie"), ("Accept", "*/*")] {
        if !headers
            .iter()
            .filter_map(|header| header.split_once(':'))
            .any(|(given, _)| given.eq_ignore_ascii_case(name))
        {
            headers.push(format!("{name}: {value}"));
        }
    }
    let status = match args.tls {
        true => http::status(tls::connect(stream, &args.host).await?, &args.path, &headers).await?,
        false => http::status(stream, &args.path, &headers).await?,
    };
    ensure!(status < 400, "status {status}");
    Ok(())
}
