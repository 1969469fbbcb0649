//! Connections between processes. TLS is layered on top, and the simulator runs without it.

use std::io;
use std::net::SocketAddr;

use tokio::io::{AsyncRead, AsyncWrite};

/// A connected byte stream.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin + 'static {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin + 'static> Stream for T {}

/// A network.
#[async_trait::async_trait]
pub trait Network: Send + Sync + 'static {
    /// Connects to `host:port`. Resolves the name on every call, because pod addresses change.
    async fn connect(&self, address: &str) -> io::Result<Box<dyn Stream>>;
    /// Looks up the addresses of `host:port`, by default with the resolver of this machine.
    async fn resolve(&self, address: &str) -> io::Result<Vec<SocketAddr>> {
        Ok(tokio::net::lookup_host(address).await?.collect())
    }
    /// Listens on `host:port`.
    async fn listen(&self, address: &str) -> io::Result<Box<dyn Listener>>;
    /// Returns the state of the file descriptors, if connections share them with files.
    fn descriptors(&self) -> Option<Descriptors> {
        None
    }
}

/// The file descriptors of a process.
#[derive(Clone, Copy, Debug)]
pub struct Descriptors {
    /// The number that the next file or connection gets.
    pub lowest_free: u64,
    /// All numbers are below this.
    pub limit: u64,
}

/// A listening socket.
#[async_trait::async_trait]
pub trait Listener: Send + 'static {
    /// Waits for the next connection, and returns it with the peer's address.
    async fn accept(&mut self) -> io::Result<(Box<dyn Stream>, SocketAddr)>;
    /// Limits the unsent bytes that the sockets of the connections accepted from now on hold, where the system can.
    fn limit_unsent(&mut self, _bytes: Option<u32>) {}
    /// Returns the local address, with the assigned port if port 0 was requested.
    fn local_addr(&self) -> io::Result<SocketAddr>;
}
