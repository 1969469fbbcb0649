//! TCP.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::{AsFd as _, AsRawFd as _};

use rustix::process::{Resource, getrlimit};
use tokio::net::{TcpListener, TcpSocket, TcpStream, lookup_host};

use super::socket_owner;
use crate::network::{Descriptors, Listener, Network, Stream};

/// Connections that the kernel has accepted and the process has not.
const BACKLOG: u32 = 1024;

/// The network of this machine.
#[derive(Default)]
pub(super) struct SystemNetwork {
    /// The ports that only this process's user and root may call from this machine.
    pub(super) private_ports: Vec<u16>,
}

#[async_trait::async_trait]
impl Network for SystemNetwork {
    async fn connect(&self, address: &str) -> io::Result<Box<dyn Stream>> {
        // This resolves the name on every call, and tries each of its addresses.
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        Ok(Box::new(stream))
    }

    async fn listen(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        let mut failed = None;
        for address in lookup_host(address).await? {
            match bind(address) {
                Ok(listener) => {
                    // Only a kernel that names the user of this socket can name those of the callers.
                    let is_private = self.private_ports.contains(&address.port())
                        && address.ip().is_loopback()
                        && socket_owner::user(address, address).is_ok();
                    return Ok(Box::new(SystemListener { listener, is_private, unsent_bytes: None }));
                }
                Err(error) => failed = Some(error),
            }
        }
        Err(failed.unwrap_or_else(|| {
            io::Error::new(io::ErrorKind::AddrNotAvailable, format!("{address} resolves to no address"))
        }))
    }

    fn descriptors(&self) -> Option<Descriptors> {
        let limit = getrlimit(Resource::Nofile).current?;
        // POSIX gives out the lowest free number.
        let probe = io::stderr().as_fd().try_clone_to_owned();
        Some(Descriptors { lowest_free: probe.map_or(limit, |probe| probe.as_raw_fd().unsigned_abs().into()), limit })
    }
}

/// Listens on one address. `[::]` also accepts IPv4, and falls back to `0.0.0.0` on a machine without IPv6.
fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    match bind_exactly(address) {
        Err(error) if address.ip().is_unspecified() && address.is_ipv6() && no_ipv6(&error) => {
            bind_exactly(SocketAddr::from((Ipv4Addr::UNSPECIFIED, address.port())))
        }
        other => other,
    }
}

fn bind_exactly(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv6() { TcpSocket::new_v6()? } else { TcpSocket::new_v4()? };
    if address.is_ipv6() && address.ip().is_unspecified() {
        rustix::net::sockopt::set_ipv6_v6only(&socket, false)?;
    }
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

fn no_ipv6(error: &io::Error) -> bool {
    let code = error.raw_os_error();
    [rustix::io::Errno::AFNOSUPPORT, rustix::io::Errno::ADDRNOTAVAIL].iter().any(|no| code == Some(no.raw_os_error()))
}

struct SystemListener {
    listener: TcpListener,
    is_private: bool,
    #[cfg_attr(not(target_os = "linux"), expect(dead_code, reason = "only Linux has memory limits"))]
    unsent_bytes: Option<u32>,
}

/// Fails unless a connection from this machine belongs to this process's user or to root.
fn require_own_user(stream: &TcpStream, from: SocketAddr) -> io::Result<()> {
    const REFUSAL: &[u8] = b"HTTP/1.1 403 Forbidden\r\nconnection: close\r\n\r\n\
        this cluster belongs to another user; to share its API, start it with COTERIE_TOKEN\n";

    let user = socket_owner::user(from, stream.local_addr()?)?;
    if [0, rustix::process::geteuid().as_raw()].contains(&user) {
        return Ok(());
    }
    rustix::net::send(stream, REFUSAL, rustix::net::SendFlags::empty())?;
    Err(io::Error::new(io::ErrorKind::PermissionDenied, format!("it belongs to user {user}")))
}

#[async_trait::async_trait]
impl Listener for SystemListener {
    async fn accept(&mut self) -> io::Result<(Box<dyn Stream>, SocketAddr)> {
        let (stream, from) = loop {
            let (stream, from) = self.listener.accept().await?;
            // A dual-stack listener reports an IPv4 peer as ::ffff:a.b.c.d, but loopback checks must see 127.0.0.1.
            let from = SocketAddr::new(from.ip().to_canonical(), from.port());
            match self.is_private.then(|| require_own_user(&stream, from)) {
                Some(Err(error)) => {
                    tracing::warn!(%from, %error, "connection of another user refused; COTERIE_TOKEN shares the API")
                }
                Some(Ok(())) | None => break (stream, from),
            }
        };
        // On macOS this fails if the peer has already reset the connection. That is no failure of the listener.
        let _ = stream.set_nodelay(true);
        #[cfg(target_os = "linux")]
        if let Some(bytes) = self.unsent_bytes {
            socket2::SockRef::from(&stream).set_tcp_notsent_lowat(bytes)?;
        }
        Ok((Box::new(stream), from))
    }

    #[cfg(target_os = "linux")]
    fn limit_unsent(&mut self, bytes: Option<u32>) {
        self.unsent_bytes = bytes;
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test that cannot go on has failed")]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    async fn echo_once(listen: &str, connect: &str) {
        let mut listener = SystemNetwork::default().listen(listen).await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let server = tokio::spawn(async move {
            let (mut stream, from) = listener.accept().await.unwrap();
            let mut byte = [0];
            stream.read_exact(&mut byte).await.unwrap();
            stream.write_all(&byte).await.unwrap();
            from
        });
        let mut stream = SystemNetwork::default().connect(&format!("{connect}:{port}")).await.unwrap();
        stream.write_all(b"x").await.unwrap();
        let mut byte = [0];
        stream.read_exact(&mut byte).await.unwrap();
        assert_eq!(&byte, b"x");
        assert!(server.await.unwrap().ip().is_loopback());
    }

    #[tokio::test]
    async fn a_name_is_resolved_and_bytes_flow_both_ways() {
        echo_once("127.0.0.1:0", "localhost").await;
    }

    #[tokio::test]
    #[cfg(target_os = "linux")]
    async fn the_kernel_names_the_user_of_an_open_connection_only() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (from, to) = (stream.local_addr().unwrap(), stream.peer_addr().unwrap());
        assert_eq!(socket_owner::user(from, to).unwrap(), rustix::process::geteuid().as_raw());
        drop(stream);
        assert!(socket_owner::user(from, to).is_err());
    }

    #[tokio::test]
    async fn the_wildcard_address_accepts_ipv4_too() {
        echo_once("[::]:0", "127.0.0.1").await;
    }
}
