//! The clients that run in the benchmark's process, with one call for each operation. Each writes, or else reads
//! linearizably. Reading a missing key is an error.

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use coterie_proto::v1::maps_client::MapsClient;
use coterie_proto::v1::{Consistency, GetEntryRequest, PutRequest};
use http_body_util::{BodyExt as _, Full};
use hyper::client::conn::http1;
use hyper::header::{HOST, HeaderValue};
use hyper::{Method, Request};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tonic::transport::Channel;

use crate::load::{KEYS, Rng, Slot, Values, Workload};
use crate::system::SHARDS;
use crate::system::coterie::{channel, key, map, random_entry};

/// Returns slots that share one client of the Rust SDK.
pub(super) fn sdk(endpoint: &str, count: usize) -> Result<Vec<SdkSlot>> {
    let client = coterie_client::Client::connect(endpoint)?;
    let maps = (0..SHARDS).map(|shard| client.map(map(shard))).collect();
    Ok(vec![SdkSlot { maps }; count])
}

#[derive(Clone)]
pub(super) struct SdkSlot {
    maps: Vec<coterie_client::Map>,
}

impl Slot for SdkSlot {
    async fn operate(&mut self, work: Workload, values: &Values, rng: &mut Rng) -> Result<()> {
        let number = rng.below(KEYS);
        let (map, key) = (&self.maps[number as usize % SHARDS], key(number));
        if work == Workload::Write {
            map.put(&key, values.choose(rng)).await?;
        } else {
            map.get(&key).await?.context("a key is missing")?;
        }
        Ok(())
    }
}

/// Returns slots that share one HTTP/2 connection.
pub(super) async fn unary(endpoint: String, count: usize) -> Result<Vec<UnarySlot>> {
    Ok(vec![UnarySlot(MapsClient::new(channel(endpoint).await?)); count])
}

#[derive(Clone)]
pub(super) struct UnarySlot(MapsClient<Channel>);

impl Slot for UnarySlot {
    async fn operate(&mut self, work: Workload, values: &Values, rng: &mut Rng) -> Result<()> {
        let (map, key) = random_entry(rng);
        if work == Workload::Write {
            self.0.put(PutRequest { map, key, value: values.choose(rng), ..PutRequest::default() }).await?;
        } else {
            let consistency = Consistency::Linearizable.into();
            let found = self.0.get(GetEntryRequest { map, key, consistency, ..GetEntryRequest::default() }).await?;
            found.into_inner().entry.context("a key is missing")?;
        }
        Ok(())
    }
}

/// Returns slots with an HTTP/1.1 connection each.
pub(super) async fn http(endpoint: &str, count: usize) -> Result<Vec<HttpSlot>> {
    let address = endpoint.trim_start_matches("http://");
    let mut slots = Vec::new();
    for _ in 0..count {
        let socket = TcpStream::connect(address).await.with_context(|| format!("connect to {address}"))?;
        socket.set_nodelay(true)?;
        let (sender, connection) = http1::handshake(TokioIo::new(socket)).await?;
        // The task ends when the sender is dropped. A broken connection fails the sender's requests.
        tokio::spawn(connection);
        slots.push(HttpSlot { sender, host: HeaderValue::from_str(address)? });
    }
    Ok(slots)
}

pub(super) struct HttpSlot {
    sender: http1::SendRequest<Full<Bytes>>,
    host: HeaderValue,
}

impl Slot for HttpSlot {
    async fn operate(&mut self, work: Workload, values: &Values, rng: &mut Rng) -> Result<()> {
        let (map, key) = random_entry(rng);
        let (method, value) =
            if work == Workload::Write { (Method::PUT, values.choose(rng)) } else { (Method::GET, Bytes::new()) };
        let path = format!("/v1/maps/{map}/entries/{key}");
        let request = Request::builder().method(method).uri(path).header(HOST, &self.host).body(Full::new(value))?;

        self.sender.ready().await?;
        let (head, body) = self.sender.send_request(request).await?.into_parts();
        let body = body.collect().await?.to_bytes();
        ensure!(head.status.is_success(), "{}: {}", head.status, String::from_utf8_lossy(&body));
        Ok(())
    }
}
