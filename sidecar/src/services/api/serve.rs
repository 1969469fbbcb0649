//! Listeners and connections: HTTP/1.1 and HTTP/2 without TLS (by prior knowledge) on one port.

use std::convert::Infallible;
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::Request;
use coterie_env::{Budgets, Env, Listener};
use futures_util::FutureExt as _;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use hyper_util::service::TowerToHyperService;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::gate::Gate;
use crate::base::descriptors::Callers;
use crate::base::limits::{
    BACKOFF_MS_MAX, CONNECTION_BYTES, CONNECTION_END_MS_MAX, CONNECTIONS_MAX, HTTP_1_BUFFER_BYTES,
    OPERATIONS_STREAM_BYTES,
};
use crate::base::metering::evicting;
use crate::base::shutdown::Shutdown;

/// Every user may connect, because the containers of a pod run as different users.
const SOCKET_MODE: u32 = 0o666;

/// h2 closes a connection that has more than one small unread DATA frame for this many bytes of its window.
const WINDOW_BYTES_PER_STREAM: u32 = 512;

/// What a crowded connection's socket holds for a reader that has stopped. The kernel charges that to the sidecar, and
/// would take 200 KiB for a Unix socket, and megabytes for TCP.
const UNSENT_BYTES: u32 = 16 * 1024;
/// The connections that keep the kernel's larger buffers, which save wake-ups. An SDK has one or two.
const UNCROWDED_CONNECTIONS: usize = 8;
/// What an HTTP/2 stream buffers before it asks its response for more.
const HTTP_2_BUFFER_BYTES: usize = 64 * 1024;

/// The state that the connections of the TCP listeners, or of the Unix socket, have in common.
#[derive(Clone)]
struct Server {
    env: Env,
    gate: Gate,
    shutdown: Shutdown,
    connections: Arc<Semaphore>,
}

/// Runs each HTTP/2 stream as a task, which the simulator can pause together with its process.
#[derive(Clone)]
struct Executor(Arc<Budgets>);

impl<F: Future<Output: Send> + Send + 'static> hyper::rt::Executor<F> for Executor {
    fn execute(&self, task: F) {
        // An `async fn` would hold an unboxed task several times.
        let task = evicting(Arc::clone(&self.0), Box::pin(task));
        #[cfg(feature = "sim")]
        let task = coterie_env::pause::gated(task);
        tokio::spawn(task);
    }
}

/// Serves connections on these listeners until the process stops.
pub(crate) fn tcp(env: &Env, listeners: Vec<Box<dyn Listener>>, callers: Callers, gate: &Gate, shutdown: &Shutdown) {
    let server = Server::new(env, gate, shutdown);
    for listener in listeners {
        env.spawn.spawn("listen-tcp", Box::pin(accept(server.clone(), listener, callers)));
    }
}

/// Creates a Unix socket that is open to every user, and serves it. Replaces a socket that a dead process left behind.
///
/// # Errors
/// `AddrInUse` if another process serves the socket, or an error of the file system. A path that is too long for a socket
/// is only logged, because the loopback port serves the same API.
pub(crate) fn socket(env: &Env, path: &Path, gate: &Gate, shutdown: &Shutdown) -> io::Result<()> {
    if std::os::unix::net::UnixStream::connect(path).is_ok() {
        let message = format!("another process serves the socket {}", path.display());
        return Err(io::Error::new(io::ErrorKind::AddrInUse, message));
    }
    match std::fs::remove_file(path) {
        Ok(()) => {}
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => return Err(error),
    }
    let listener = match UnixListener::bind(path) {
        Ok(listener) => listener,
        Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
            tracing::warn!(path = %path.display(), %error, "Unix socket not created: its path is too long, choose a shorter one");
            return Ok(());
        }
        Err(error) => return Err(error),
    };
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(SOCKET_MODE))?;
    env.spawn
        .spawn("listen-socket", Box::pin(accept(Server::new(env, gate, shutdown), listener, Callers::Applications)));
    Ok(())
}

impl Server {
    fn new(env: &Env, gate: &Gate, shutdown: &Shutdown) -> Self {
        let connections = Arc::new(Semaphore::new(CONNECTIONS_MAX));
        Self { env: env.clone(), gate: gate.clone(), shutdown: shutdown.clone(), connections }
    }

    /// Waits for a permit for one more connection. Returns `None` when the process stops.
    async fn permit(&self) -> Option<OwnedSemaphorePermit> {
        tokio::select! {
            () = self.shutdown.stopping.cancelled() => None,
            permit = Arc::clone(&self.connections).acquire_owned() => permit.ok(),
        }
    }

    async fn back_off(&self, error: &io::Error) {
        tracing::debug!(%error, "HTTP listener failed to accept a connection");
        tokio::time::sleep(Duration::from_millis(BACKOFF_MS_MAX)).await;
    }

    fn spawn<S>(&self, stream: S, permit: OwnedSemaphorePermit)
    where
        S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    {
        let (server, charge) = (self.clone(), self.env.budgets.open.charge(CONNECTION_BYTES));
        let task = async move {
            evicting(Arc::clone(&server.env.budgets), Box::pin(serve_connection(&server, stream))).await;
            drop((permit, charge));
        };
        self.env.spawn.spawn("connection", Box::pin(self.shutdown.open.track_future(task)));
    }
}

/// A TCP or Unix listener.
trait Accept: Send {
    type Stream: AsyncRead + AsyncWrite + Send + Unpin + 'static;

    /// `unsent_bytes` limits what the connection's socket holds.
    fn accept(&mut self, unsent_bytes: Option<u32>) -> impl Future<Output = io::Result<Self::Stream>> + Send;
}

impl Accept for Box<dyn Listener> {
    type Stream = Box<dyn coterie_env::Stream>;

    async fn accept(&mut self, unsent_bytes: Option<u32>) -> io::Result<Self::Stream> {
        self.limit_unsent(unsent_bytes);
        (**self).accept().await.map(|(stream, _)| stream)
    }
}

impl Accept for UnixListener {
    type Stream = UnixStream;

    async fn accept(&mut self, unsent_bytes: Option<u32>) -> io::Result<Self::Stream> {
        let (stream, _) = UnixListener::accept(self).await?;
        unsent_bytes.map_or(Ok(()), |bytes| socket2::SockRef::from(&stream).set_send_buffer_size(bytes as usize))?;
        Ok(stream)
    }
}

async fn accept(server: Server, mut listener: impl Accept, callers: Callers) {
    while let Some(permit) = server.permit().await {
        let accepted = tokio::select! {
            () = server.shutdown.stopping.cancelled() => return,
            accepted = async {
                callers.wait_for_room(&server.env).await;
                let is_crowded = CONNECTIONS_MAX - server.connections.available_permits() > UNCROWDED_CONNECTIONS;
                listener.accept(is_crowded.then_some(UNSENT_BYTES)).await
            } => accepted,
        };
        match accepted {
            Ok(stream) => server.spawn(stream, permit),
            Err(error) => server.back_off(&error).await,
        }
    }
}

/// Serves one connection until the client closes it or the process stops. A closed connection drops its streams at once,
/// which ends the memberships that they hold.
async fn serve_connection<S>(server: &Server, stream: S)
where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    let mut builder = auto::Builder::new(Executor(Arc::clone(&server.env.budgets)));
    builder.http1().timer(TokioTimer::new()).max_buf_size(HTTP_1_BUFFER_BYTES);
    let streams = u32::try_from(CONNECTIONS_MAX).unwrap_or(u32::MAX);
    builder.http2().timer(TokioTimer::new()).max_concurrent_streams(streams);
    // By default h2 closes a connection after 20 calls that are cancelled before they are accepted, or after 1,024 stream errors
    // in its whole life. That would end the memberships on it, so a client may cancel as many calls as it may open.
    builder
        .http2()
        .max_pending_accept_reset_streams(CONNECTIONS_MAX)
        .max_local_error_reset_streams(None)
        .max_send_buf_size(HTTP_2_BUFFER_BYTES)
        .initial_stream_window_size(u32::try_from(OPERATIONS_STREAM_BYTES).expect("a window is far below 4 GiB"))
        .initial_connection_window_size(streams.saturating_mul(WINDOW_BYTES_PER_STREAM));
    let gate = server.gate.clone();
    let respond = move |request: Request<_>| gate.clone().respond(request.map(Body::new)).map(Ok::<_, Infallible>);
    let service = TowerToHyperService::new(tower::service_fn(respond));
    let served = builder.serve_connection(TokioIo::new(stream), service);
    tokio::pin!(served);
    let ended = tokio::select! {
        ended = served.as_mut() => ended,
        () = server.shutdown.stopping.cancelled() => {
            served.as_mut().graceful_shutdown();
            let limit = Duration::from_millis(CONNECTION_END_MS_MAX);
            tokio::time::timeout(limit, served.as_mut()).await.unwrap_or(Ok(()))
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "HTTP connection ended with an error");
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use axum::Router;
    use axum::body::Bytes;
    use axum::routing::get;
    use futures_util::StreamExt as _;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::sync::oneshot;

    use super::*;

    /// Sends a signal when it is dropped.
    struct DropSignal(Option<oneshot::Sender<()>>);
    impl Drop for DropSignal {
        fn drop(&mut self) {
            if let Some(sender) = self.0.take() {
                let _ = sender.send(());
            }
        }
    }

    /// Returns a route whose response never ends, and a receiver that completes when the response is dropped.
    fn endless() -> (Gate, oneshot::Receiver<()>) {
        let (sender, ended) = oneshot::channel();
        let signal = Arc::new(Mutex::new(Some(DropSignal(Some(sender)))));
        let handler = move || {
            let signal = signal.lock().unwrap().take();
            async move {
                let first = futures_util::stream::iter([Ok::<_, Infallible>(Bytes::from_static(b"first"))]);
                let rest = futures_util::stream::pending().map(move |item| {
                    let _held = &signal;
                    item
                });
                Body::from_stream(first.chain(rest))
            }
        };
        (Gate::open(Router::new().route("/", get(handler))), ended)
    }

    #[tokio::test]
    async fn d20_a_stream_ends_at_once_when_its_http_1_connection_is_closed() {
        let (routes, ended) = endless();
        let server = Server::new(&coterie_env::real::real(), &routes, &Shutdown::default());
        let (mut client, accepted) = tokio::io::duplex(4096);
        tokio::spawn(async move { serve_connection(&server, accepted).await });
        client.write_all(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n").await.unwrap();
        let mut seen = Vec::new();
        while !seen.ends_with(b"first\r\n") {
            seen.push(client.read_u8().await.unwrap());
        }
        drop(client);
        ended.await.unwrap();
    }

    #[tokio::test]
    async fn http_1_headers_beyond_their_limit_get_status_431() {
        let (routes, _) = endless();
        let server = Server::new(&coterie_env::real::real(), &routes, &Shutdown::default());
        let (mut client, accepted) = tokio::io::duplex(2 * HTTP_1_BUFFER_BYTES);
        tokio::spawn(async move { serve_connection(&server, accepted).await });

        let unfinished = format!("GET / HTTP/1.1\r\nHost: x\r\nNotes: {}", "x".repeat(HTTP_1_BUFFER_BYTES));
        client.write_all(unfinished.as_bytes()).await.unwrap();
        let mut response = String::new();
        client.read_to_string(&mut response).await.unwrap();
        assert!(response.starts_with("HTTP/1.1 431 Request Header Fields Too Large"), "{response}");
    }

    fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
        let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
        [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
    }

    #[tokio::test]
    async fn a_burst_of_cancelled_calls_leaves_the_other_streams_open() {
        let (data, headers, reset, settings, go_away) = (0, 1, 3, 4, 7);
        // HPACK's static entries for GET, http and /, with END_HEADERS.
        let request = |stream| frame(headers, 4, stream, &[0x82, 0x86, 0x84]);
        let (routes, mut ended) = endless();
        let server = Server::new(&coterie_env::real::real(), &routes, &Shutdown::default());
        let (mut client, accepted) = tokio::io::duplex(1 << 20);
        tokio::spawn(async move { serve_connection(&server, accepted).await });
        let mut bytes = [b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec(), frame(settings, 0, 0, &[])].concat();
        let mut streams = (1..).step_by(2);
        for cancelled in [0, 6_000, 6_000] {
            for stream in streams.by_ref().take(cancelled) {
                bytes.extend(
                    [request(stream), frame(data, 0, stream, b"x"), frame(reset, 0, stream, &[0, 0, 0, 8])].concat(),
                );
            }
            let last = streams.next().unwrap();
            bytes.extend(request(last));
            client.write_all(&std::mem::take(&mut bytes)).await.unwrap();
            let mut head = [0; 9];
            while head[5..] != last.to_be_bytes() {
                client.read_exact(&mut head).await.unwrap();
                let mut payload = vec![0; usize::from(u16::from_be_bytes([head[1], head[2]]))];
                client.read_exact(&mut payload).await.unwrap();
                assert_ne!(head[3], go_away, "{}", String::from_utf8_lossy(&payload));
            }
        }
        assert_eq!(ended.try_recv(), Err(oneshot::error::TryRecvError::Empty));
    }

    #[tokio::test]
    async fn a_socket_is_open_to_every_user_and_replaces_a_dead_one() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("coterie.sock");
        drop(std::os::unix::net::UnixListener::bind(&path).unwrap());
        let env = coterie_env::real::real();
        let shutdown = Shutdown::default();
        let routes = Gate::open(Router::new().route("/", get(|| async { "here" })));
        socket(&env, &path, &routes, &shutdown).unwrap();
        assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, SOCKET_MODE);
        let mut client = UnixStream::connect(&path).await.unwrap();
        client.write_all(b"GET / HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n").await.unwrap();
        let mut response = String::new();
        client.read_to_string(&mut response).await.unwrap();
        assert!(response.starts_with("HTTP/1.1 200") && response.ends_with("here"), "{response}");
        let again = socket(&env, &path, &routes, &shutdown).unwrap_err();
        assert_eq!(again.kind(), io::ErrorKind::AddrInUse);
    }

    #[tokio::test]
    async fn a_stopping_process_ends_its_connections() {
        let (routes, ended) = endless();
        let shutdown = Shutdown::default();
        let env = coterie_env::real::real();
        let listener = env.network.listen("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tcp(&env, vec![listener], Callers::Applications, &routes, &shutdown);
        let mut client = tokio::net::TcpStream::connect(address).await.unwrap();
        client.write_all(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n").await.unwrap();
        client.read_u8().await.unwrap();
        shutdown.stopping.cancel();
        let mut rest = Vec::new();
        client.read_to_end(&mut rest).await.unwrap();
        ended.await.unwrap();
    }
}
