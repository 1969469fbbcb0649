//! A TCP proxy that cuts connections while both ends keep running.

use std::net::SocketAddr;

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

/// Forwards connections to a member.
pub(crate) struct Proxy {
    address: SocketAddr,
    cut: watch::Sender<u64>,
    is_open: watch::Sender<bool>,
    _accepts: AbortOnDropHandle<()>,
}

impl Proxy {
    /// Starts a proxy for a member's API.
    pub(crate) async fn start(endpoint: &str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind");
        let address = listener.local_addr().expect("the listener is bound");
        let target = endpoint.trim_start_matches("http://").to_owned();
        let cut = watch::Sender::new(0);
        let cuts = cut.clone();
        let (is_open, mut opened) = watch::channel(true);
        let accepts = tokio::spawn(async move {
            loop {
                let (inner, _) = listener.accept().await.expect("accept");
                opened.wait_for(|is_open| *is_open).await.expect("the proxy outlives this task");
                let (target, mut cut) = (target.clone(), cuts.subscribe());
                tokio::spawn(async move { pass(inner, &target, &mut cut).await });
            }
        });
        Self { address, cut, is_open, _accepts: AbortOnDropHandle::new(accepts) }
    }

    pub(crate) fn endpoint(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Closes all open connections. New connections are forwarded.
    pub(crate) fn cut(&self) {
        self.cut.send_modify(|cuts| *cuts += 1);
    }

    /// Closes all open connections, and holds new ones back until `outage` completes.
    pub(crate) async fn cut_during<T>(&self, outage: impl Future<Output = T>) -> T {
        self.is_open.send_replace(false);
        self.cut();
        let result = outage.await;
        self.is_open.send_replace(true);
        result
    }
}

async fn pass(mut inner: TcpStream, target: &str, cut: &mut watch::Receiver<u64>) {
    let Ok(mut outer) = TcpStream::connect(target).await else { return };
    tokio::select! {
        _ = tokio::io::copy_bidirectional(&mut inner, &mut outer) => {}
        _ = cut.changed() => {}
    }
}
