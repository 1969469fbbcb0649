//! A client sidecar whose large value is slow to reach the member.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use coterie_env::{Env, Listener, Network, Stream};
use coterie_proto::v1;
use coterie_proto::v1::maps_client::MapsClient;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tonic::Request;

use crate::broken_link::until;
use crate::common::{Sidecar, begin_client};

const VALUE_BYTES: usize = 1_000_000;
/// Less than a slow connection needs for the value.
const LIMIT: Duration = Duration::from_secs(25);

/// A network whose connections each send 32 kB a second while it is slow.
#[derive(Clone, Default)]
struct ThinNetwork {
    is_slow: Arc<AtomicBool>,
    sent_bytes: Arc<AtomicUsize>,
}

#[async_trait::async_trait]
impl Network for ThinNetwork {
    async fn connect(&self, address: &str) -> io::Result<Box<dyn Stream>> {
        let (incoming, mut outgoing) = tokio::io::split(coterie_env::real().network.connect(address).await?);
        let ((near, mut far), network) = (tokio::io::duplex(4 << 10), self.clone());
        tokio::spawn(async move {
            let mut packet = [0; 1_600];
            while let Ok(bytes @ 1..) = far.read(&mut packet).await {
                network.sent_bytes.fetch_add(bytes, Ordering::Relaxed);
                outgoing.write_all(&packet[..bytes]).await?;
                if network.is_slow.load(Ordering::Relaxed) {
                    tokio::time::sleep(Duration::from_millis(50)).await; // plays a thin link
                }
            }
            io::Result::Ok(())
        });
        Ok(Box::new(tokio::io::join(incoming, near)))
    }

    async fn listen(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        coterie_env::real().network.listen(address).await
    }
}

fn put(bytes: usize, timeout_ms: u64) -> Request<v1::PutRequest> {
    let (key, value) = (bytes.to_string(), vec![7; bytes].into());
    let mut request = Request::new(v1::PutRequest { map: "files".into(), key, value, ..Default::default() });
    request.metadata_mut().insert("coterie-timeout-ms", timeout_ms.into());
    request
}

#[tokio::test]
async fn small_writes_pass_a_slow_upload_and_its_retries_do_not_send_it_again() {
    let scenario = async {
        let (member, network) = (Sidecar::start().await, ThinNetwork::default());
        let env = Env { network: Arc::new(network.clone()), ..coterie_env::real() };
        let (client, port) = begin_client(env, "pod", &member.node, 5_000).await;
        until(|| client.ready().is_ok()).await;
        let mut maps = MapsClient::connect(format!("http://127.0.0.1:{port}")).await.unwrap();
        maps.put(put(1, 20_000)).await.unwrap();

        let id = client.router().mint();
        let large = || {
            let mut request = put(VALUE_BYTES, 1_000);
            request.metadata_mut().insert("coterie-client-id", format!("{:032x}", id.client).parse().unwrap());
            request.metadata_mut().insert("coterie-request-id", format!("{:032x}", id.request).parse().unwrap());
            request
        };
        network.is_slow.store(true, Ordering::Relaxed);
        maps.put(put(10_000, 20_000)).await.unwrap();
        for _ in 0..3 {
            let error = maps.put(large()).await.unwrap_err();
            assert_eq!(error.metadata().get("coterie-code").unwrap(), "unknown", "{error}");
        }
        maps.put(put(2, 20_000)).await.unwrap();

        // This write is large too, so it follows whatever the retries have sent.
        network.is_slow.store(false, Ordering::Relaxed);
        maps.put(put(VALUE_BYTES / 3, 20_000)).await.unwrap();
        assert_eq!(network.sent_bytes.load(Ordering::Relaxed) / VALUE_BYTES, 1);
    };
    tokio::time::timeout(LIMIT, Box::pin(scenario)).await.unwrap();
}
