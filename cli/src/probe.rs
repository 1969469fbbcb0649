//! `coterie probe`: the kubelet's four kinds of probe, for a container whose command runs only while it leads.

use std::ffi::OsString;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use reqwest::header::{CONNECTION, HOST, HeaderMap, HeaderName, HeaderValue, USER_AGENT};
use serde_json::json;
use tokio::net::TcpStream;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

use crate::lead::state::{self, LeadState};
use crate::output::Format;
use crate::{http, parse};

/// How long the body of a response is read. Servers log an error if a client hangs up sooner.
const DRAIN: Duration = Duration::from_millis(100);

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
    if http.is_some() {
        return check_http(&address, args).await.with_context(|| format!("GET {} at {address}", args.path));
    }
    TcpStream::connect(&address).await.map(drop).with_context(|| format!("connect to {address}"))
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

async fn check_http(address: &str, args: &Args) -> anyhow::Result<()> {
    let mut headers = HeaderMap::new();
    for header in &args.header {
        let (name, value) = header.split_once(':').context("write a header as `Name: value`")?;
        headers.append(HeaderName::try_from(name.trim())?, value.trim().parse()?);
    }
    // Applications keep probes out of their access logs by this user agent.
    for (name, value) in [(HOST, address), (USER_AGENT, "kube-probe/coterie"), (CONNECTION, "close")] {
        headers.entry(name).or_insert(HeaderValue::from_str(value)?);
    }

    let scheme = if args.tls { "https" } else { "http" };
    let url = format!("{scheme}://{address}/{}", args.path.strip_prefix('/').unwrap_or(&args.path));
    let sent = http::probe_client()?.get(url).headers(headers).send().await;
    let mut response = sent.map_err(reqwest::Error::without_url)?;
    let _ = tokio::time::timeout(DRAIN, async { while let Ok(Some(_)) = response.chunk().await {} }).await;

    let status = response.status().as_u16();
    ensure!(status < 400, "status {status}");
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use clap::{Args as _, FromArgMatches as _};
    use rustls::pki_types::PrivateKeyDer;
    use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};

    use super::*;

    #[tokio::test]
    async fn a_server_with_a_self_signed_certificate_gets_the_path_and_the_headers() {
        let issued = rcgen::generate_simple_self_signed(["shop.example".to_owned()]).unwrap();
        let key = PrivateKeyDer::Pkcs8(issued.signing_key.serialize_der().into());
        let config = rustls::ServerConfig::builder_with_provider(crate::crypto::provider().into());
        let config = config.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
        let config = config.with_single_cert(vec![issued.cert.der().clone()], key).unwrap();
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port().to_string();

        let serve = async {
            let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config));
            let mut stream = BufReader::new(acceptor.accept(listener.accept().await.unwrap().0).await.unwrap());
            let mut request = String::new();
            while stream.read_line(&mut request).await.unwrap() > "\r\n".len() {}
            stream.write_all(b"HTTP/1.1 103 Early Hints\r\n\r\nHTTP/1.1 204 No Content\r\n\r\n").await.unwrap();
            stream.shutdown().await.unwrap();
            request
        };
        let words = ["probe", "--http", &port, "--tls", "--path", "is up?deep=1", "--header", "host: shop"];
        let matches = Args::augment_args(clap::Command::new("probe")).get_matches_from(words);
        let args = Args::from_arg_matches(&matches).unwrap();

        let (request, checked) = tokio::join!(serve, check(&args));
        checked.unwrap();
        assert!(request.starts_with("GET /is%20up?deep=1 HTTP/1.1\r\n"), "{request}");
        assert!(request.contains("Host: shop\r\n") && request.contains("User-Agent: kube-probe/"), "{request}");
    }
}
