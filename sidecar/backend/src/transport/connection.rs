//! Accepts connections from peers and identifies their callers.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use coterie_core::certificate::CertificateSubject;
use coterie_core::tenancy::ClientIdentity;
use coterie_env::{Budget, Budgets, Env, Listener};
use rustls::pki_types::CertificateDer;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::{Notify, Semaphore, mpsc};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::transport::server::Connected;

use crate::base::descriptors::Callers;
use crate::base::limits;
use crate::transport::tls::{self, Roles, Tls};
use crate::transport::turns::Turns;

/// A caller is sent a receipt once it has sent this many bytes, for this long, without being sent anything.
const RECEIPT_BYTES: usize = 8 * 1024;
const RECEIPT_INTERVAL: Duration = Duration::from_millis(200);

/// The other end of an accepted connection. The default is an unknown caller without any role.
#[derive(Clone, Debug, Default)]
pub struct Caller {
    /// What its certificate allows.
    pub roles: Roles,
    /// Becomes false when the connection ends.
    pub open: Arc<AtomicBool>,
    /// Its IP address.
    pub from: Option<IpAddr>,
    /// Its part of the budget for answers.
    pub(crate) answers: Budget,
    /// Its part of the budget for views.
    pub(crate) views: Budget,
    /// The watches that it is always served, as a part of the budget for what is open.
    pub(crate) watches: Budget,
    certificate: Option<Arc<PeerCertificate>>,
    takes_turns: Arc<AtomicBool>,
    pub(super) receipt_due: Arc<Notify>,
}

/// A verified certificate. It is parsed once, because every lock request and ack needs its name.
#[derive(Debug)]
struct PeerCertificate {
    der: CertificateDer<'static>,
    /// The start of its SHA-256 digest.
    fingerprint: u64,
    is_bound: bool,
    subject: CertificateSubject,
}

impl PeerCertificate {
    fn parse(der: CertificateDer<'static>) -> Arc<Self> {
        let digest = ring::digest::digest(&ring::digest::SHA256, &der);
        let fingerprint = u64::from_be_bytes(*digest.as_ref().first_chunk().expect("a digest has 32 bytes"));
        Arc::new(Self { fingerprint, is_bound: tls::is_bound(&der), subject: tls::subject(&der), der })
    }

    fn may_be(&self, member: &str) -> bool {
        match &self.subject.sidecar {
            Some(sidecar) => sidecar.eq_ignore_ascii_case(member),
            None => !self.is_bound || tls::may_be(&self.der, member),
        }
    }
}

impl Caller {
    /// Returns the other end of a reverse link. This process has dialled it, and so has verified it as a member.
    pub(crate) fn dialled_member() -> Self {
        Self { roles: Roles { member: true, client: true, operator: false, backup: false }, ..Self::default() }
    }

    #[cfg(test)]
    pub(super) fn with_certificate(der: &'static [u8]) -> Self {
        Self { certificate: Some(PeerCertificate::parse(der.into())), ..Self::default() }
    }

    /// Returns the one sidecar to which the caller's certificate is bound.
    pub(crate) fn sidecar(&self) -> Option<&str> {
        self.certificate.as_ref()?.subject.sidecar.as_deref()
    }

    /// Returns the namespace and the ServiceAccount in the caller's certificate.
    pub fn identity(&self) -> Option<&ClientIdentity> {
        self.certificate.as_ref()?.subject.identity.as_ref()
    }

    /// Makes the connection take turns with those of client sidecars, whatever its certificate.
    pub(crate) fn treat_as_client(&self) {
        self.takes_turns.store(true, Ordering::Relaxed);
    }

    /// Returns a number that tells the caller's certificate from others, or 0 if it presented none.
    pub(super) fn certificate_fingerprint(&self) -> u64 {
        self.certificate.as_ref().map_or(0, |certificate| certificate.fingerprint)
    }

    /// Returns whether the caller's certificate allows it to act as this member.
    pub fn may_be(&self, member: &str) -> bool {
        self.certificate.as_ref().is_none_or(|certificate| certificate.may_be(member))
    }
}

/// An accepted connection, with or without TLS.
pub struct Connection {
    stream: Box<dyn coterie_env::Stream>,
    caller: Caller,
    /// The time of the first read since the last write, and the bytes read since.
    unanswered: Option<(Instant, usize)>,
}

impl Connection {
    fn new(stream: Box<dyn coterie_env::Stream>, caller: Caller) -> Self {
        Self { stream, caller, unanswered: None }
    }

    fn note_read(&mut self, bytes: usize) {
        let (since, total) = self.unanswered.get_or_insert_with(|| (Instant::now(), 0));
        *total += bytes;
        if *total >= RECEIPT_BYTES && since.elapsed() >= RECEIPT_INTERVAL {
            self.unanswered = None;
            self.caller.receipt_due.notify_one();
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.caller.open.store(false, Ordering::Release);
    }
}

impl Connected for Connection {
    type ConnectInfo = Caller;

    fn connect_info(&self) -> Caller {
        self.caller.clone()
    }
}

impl AsyncRead for Connection {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        let polled = Pin::new(&mut self.stream).poll_read(cx, buf);
        if let bytes @ 1.. = buf.filled().len() - before {
            self.note_read(bytes);
        }
        polled
    }
}

impl AsyncWrite for Connection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.unanswered = None;
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.unanswered = None;
        Pin::new(&mut self.stream).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}

/// Returns the caller of a request.
pub(crate) fn caller<T>(request: &tonic::Request<T>) -> Caller {
    request.extensions().get::<Caller>().cloned().unwrap_or_default()
}

/// Accepts connections until the process stops, and passes on those that complete their handshake.
pub(crate) async fn accept(
    env: Env,
    stop: CancellationToken,
    mut listener: Box<dyn Listener>,
    tls: Option<Arc<Tls>>,
    plaintext: bool,
    connections: mpsc::Sender<io::Result<Connection>>,
) {
    let handshakes = Arc::new(Semaphore::new(limits::HANDSHAKES_MAX));
    let turns = Turns::new();
    env.spawn.spawn("turns", Box::pin(Arc::clone(&turns).run(stop.clone())));
    loop {
        let permit = handshakes.clone().acquire_owned().await.expect("the semaphore is never closed");
        let (stream, from) = tokio::select! {
            accepted = async {
                Callers::Peers.wait_for_room(&env).await;
                listener.accept().await
            } => match accepted {
                Ok(accepted) => accepted,
                Err(error) => {
                    tracing::warn!(%error, "accepting a peer connection failed");
                    tokio::time::sleep(Duration::from_millis(limits::BACKOFF_MS_MAX)).await;
                    continue;
                }
            },
            () = stop.cancelled() => return,
        };
        let (tls, connections, turns) = (tls.clone(), connections.clone(), Arc::clone(&turns));
        let budgets = Arc::clone(&env.budgets);
        let handshake = async move {
            let limit = Duration::from_millis(limits::HANDSHAKE_MS_MAX);
            match tokio::time::timeout(limit, handshake(stream, from, tls.as_deref(), plaintext, &turns, &budgets))
                .await
            {
                // A full queue applies backpressure. A closed one means that the process stops.
                Ok(Ok(connection)) => drop(connections.send(Ok(connection)).await),
                Ok(Err(error)) => tracing::debug!(%from, %error, "peer handshake failed"),
                Err(_) => tracing::debug!(%from, "peer handshake timed out"),
            }
            drop(permit);
        };
        env.spawn.spawn("handshake", Box::pin(handshake));
    }
}

async fn handshake(
    stream: Box<dyn coterie_env::Stream>,
    from: SocketAddr,
    tls: Option<&Tls>,
    plaintext: bool,
    turns: &Arc<Turns>,
    budgets: &Budgets,
) -> io::Result<Connection> {
    let from = from.ip().to_canonical();
    // Until its certificate is known, a caller may be one of a fleet.
    let (open, takes_turns) = (Arc::new(AtomicBool::new(true)), Arc::new(AtomicBool::new(true)));
    let stream = Box::new(turns.pace(stream, Arc::clone(&takes_turns)));
    let caller = |roles: Roles, certificate| {
        takes_turns.store(!roles.member, Ordering::Relaxed);
        let answers = budgets.peer_answers.part(limits::CALLER_ANSWERS_BYTES_MAX);
        let views = budgets.views.part(limits::CALLER_VIEWS_BYTES_MAX);
        let watches = budgets.open.part(limits::ASSURED_WATCHES * limits::SERVED_WATCH_BYTES);
        Caller {
            roles,
            open,
            from: Some(from),
            answers,
            views,
            watches,
            certificate,
            takes_turns,
            receipt_due: Arc::default(),
        }
    };

    let Some(tls) = tls else {
        if !plaintext && !from.is_loopback() {
            return Err(io::Error::other("plain text is for loopback addresses only: set `security`"));
        }
        return Ok(Connection::new(stream, caller(Roles::ALL, None)));
    };
    let acceptor = tokio_rustls::TlsAcceptor::from(tls.current().server);
    let stream = acceptor.accept(stream).await?;
    let certificate = stream.get_ref().1.peer_certificates().unwrap_or_default().first().cloned();
    let certificate = certificate.map(CertificateDer::into_owned);
    let roles = certificate.as_ref().map(tls::roles).unwrap_or_default();
    Ok(Connection::new(Box::new(stream), caller(roles, certificate.map(PeerCertificate::parse))))
}
