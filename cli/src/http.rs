//! The HTTP client of health checks and of the reading of metrics.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use http_body_util::{BodyExt as _, Limited};
use reqwest::{Body, Client, Error, redirect};

/// The largest response of [`get`]. The metrics of thousands of queues stay below it.
const PAGE_BYTES_MAX: usize = 32 << 20;
/// How long [`get`] may take.
const PAGE_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns a client that uses no proxy and follows no redirect. Like the kubelet, it accepts any certificate, because none
/// is issued for a pod's address.
pub(crate) fn probe_client() -> Result<Client, Error> {
    let _ = crate::crypto::provider().install_default();
    let builder = Client::builder().no_proxy().redirect(redirect::Policy::none());
    builder.http1_only().http1_title_case_headers().tls_danger_accept_invalid_certs(true).build()
}

/// Returns the body of a page. An error leaves out the query, which may hold a token.
pub(crate) async fn get(address: SocketAddr, path: &str) -> anyhow::Result<String> {
    let read = async {
        let response = probe_client()?.get(format!("http://{address}{path}")).timeout(PAGE_TIMEOUT).send().await;
        let response = response.and_then(|response| response.error_for_status()).map_err(Error::without_url)?;
        let page =
            Limited::new(Body::from(response), PAGE_BYTES_MAX).collect().await.map_err(|error| anyhow!(error))?;
        anyhow::Ok(String::from_utf8(page.to_bytes().into())?)
    };
    read.await.with_context(|| format!("GET {}", path.split('?').next().unwrap_or(path)))
}
