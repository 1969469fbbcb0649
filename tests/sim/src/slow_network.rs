//! A network with lasting delay, limited bandwidth and slow lookups. turmoil only opens its connections.
//!
//! Each direction of a connection is a pipe, whose bytes stay in order:
//!
//! ```text
//! write -> send buffer -(a fair share of the link's bandwidth)-> in flight -(the link's delay)-> readable -> read
//! ```

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use turmoil::net::TcpStream;

/// The unsent bytes at which a write blocks. Linux grows a send buffer to at most 4 MiB by default.
const SEND_BUFFER_BYTES: usize = 1 << 20;
/// How long a resolver waits for a dead name server.
const RESOLVER_TIMEOUT: Duration = Duration::from_secs(5);
/// The bytes that 1 Mbit/s carries in a millisecond.
pub const BYTES_PER_MBIT_MS: u64 = 125;

/// The path between two hosts.
#[derive(Clone, Copy, Debug, Default)]
pub struct Link {
    /// Each direction takes half of it, and at least a millisecond.
    pub round_trip_ms: u64,
    /// The bandwidth of each direction, if it is limited.
    pub mbit: Option<u64>,
}

/// How the name server answers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Dns {
    /// At once.
    #[default]
    Healthy,
    /// After this many milliseconds.
    Slow(u64),
    /// Never.
    Dead,
}

/// The state of a connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ConnectionState {
    /// It carries bytes.
    #[default]
    Working,
    /// Nothing arrives, not even its end, as when a NAT has forgotten it.
    Silent,
    /// Both ends get errors.
    Reset,
}

/// The network of all hosts. Clones share it.
#[derive(Clone, Default)]
pub struct SlowNetwork(Arc<Mutex<NetworkState>>);

#[derive(Default)]
struct NetworkState {
    now_ms: u64,
    dns: Dns,
    /// By source and destination, like `pipes`.
    links: BTreeMap<(IpAddr, IpAddr), Link>,
    pipes: BTreeMap<(SocketAddr, SocketAddr), Pipe>,
}

#[derive(Default)]
struct Pipe {
    state: ConnectionState,
    /// The readable bytes, then those in flight, then the unsent ones.
    bytes: VecDeque<u8>,
    readable: usize,
    /// The arrival time and length of each segment. An empty segment is the FIN.
    in_flight: VecDeque<(u64, usize)>,
    unsent: usize,
    fin: Fin,
    is_writer_dropped: bool,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

/// How far the end of a pipe has travelled.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Fin {
    #[default]
    NotWritten,
    Unsent,
    InFlight,
    Arrived,
}

impl Pipe {
    fn send(&mut self, len: usize, arrival_ms: u64) {
        if len > 0 {
            self.unsent -= len;
            self.in_flight.push_back((arrival_ms, len));
        }
        if self.unsent == 0 && self.fin == Fin::Unsent {
            self.fin = Fin::InFlight;
            self.in_flight.push_back((arrival_ms, 0));
        }
    }

    /// Returns the reader, if something has arrived for it.
    fn deliver(&mut self, now_ms: u64) -> Option<Waker> {
        let arrived = self.in_flight.iter().take_while(|(arrival_ms, _)| *arrival_ms <= now_ms).count();
        for (_, len) in self.in_flight.drain(..arrived) {
            self.readable += len;
            if len == 0 {
                self.fin = Fin::Arrived;
            }
        }
        self.reader.take_if(|_| arrived > 0)
    }

    fn close(&mut self) {
        self.fin = self.fin.max(Fin::Unsent);
    }
}

impl NetworkState {
    /// Moves the bytes of one millisecond, and returns the tasks that can continue.
    fn tick(&mut self) -> Vec<Waker> {
        let mut senders: BTreeMap<_, Vec<&mut Pipe>> = BTreeMap::new();
        for ((from, to), pipe) in &mut self.pipes {
            if pipe.state == ConnectionState::Working && (pipe.unsent > 0 || pipe.fin == Fin::Unsent) {
                senders.entry((from.ip(), to.ip())).or_default().push(pipe);
            }
        }

        let mut woken = Vec::new();
        for (hosts, mut pipes) in senders {
            let link = self.links.get(&hosts).copied().unwrap_or_default();
            let mut budget = link.mbit.map_or(usize::MAX, |mbit| (mbit * BYTES_PER_MBIT_MS) as usize);
            // The shortest queue goes first, so that the others share what it leaves.
            pipes.sort_by_key(|pipe| pipe.unsent);
            for (sharers, pipe) in (1..=pipes.len()).rev().zip(pipes) {
                let len = pipe.unsent.min(budget / sharers);
                budget -= len;
                pipe.send(len, self.now_ms + link.round_trip_ms / 2);
                // Like Linux, wake a writer once a third of the buffer is free.
                woken.extend(pipe.writer.take_if(|_| pipe.unsent <= SEND_BUFFER_BYTES * 2 / 3));
            }
        }

        self.now_ms += 1;
        let working = self.pipes.values_mut().filter(|pipe| pipe.state == ConnectionState::Working);
        woken.extend(working.filter_map(|pipe| pipe.deliver(self.now_ms)));
        woken
    }

    fn pipe(&mut self, from: SocketAddr, to: SocketAddr) -> &mut Pipe {
        self.pipes.entry((from, to)).or_default()
    }
}

impl SlowNetwork {
    /// Sets both directions of the path between two hosts.
    pub fn set_link(&self, one: IpAddr, other: IpAddr, link: Link) {
        self.state().links.extend([((one, other), link), ((other, one), link)]);
    }

    /// Sets how the name server answers.
    pub fn set_dns(&self, dns: Dns) {
        self.state().dns = dns;
    }

    /// Puts the open connections of a host into this state. New connections work.
    pub fn set_connections(&self, host: IpAddr, state: ConnectionState) {
        let mut woken = Vec::new();
        for ((from, to), pipe) in &mut self.state().pipes {
            if from.ip() == host || to.ip() == host {
                pipe.state = state;
                woken.extend(pipe.reader.take().into_iter().chain(pipe.writer.take()));
            }
        }
        woken.into_iter().for_each(Waker::wake);
    }

    /// Lets a millisecond pass.
    pub(crate) fn tick(&self) {
        let woken = self.state().tick();
        woken.into_iter().for_each(Waker::wake);
    }

    /// Waits for the name server's answer.
    pub(crate) async fn ask_dns(&self) -> io::Result<()> {
        let dns = self.state().dns;
        match dns {
            Dns::Healthy => {}
            Dns::Slow(ms) => tokio::time::sleep(Duration::from_millis(ms)).await,
            Dns::Dead => {
                tokio::time::sleep(RESOLVER_TIMEOUT).await;
                return Err(io::Error::other("temporary failure in name resolution"));
            }
        }
        Ok(())
    }

    /// Opens a connection, which takes a round trip.
    pub(crate) async fn connect(&self, from: IpAddr, to: SocketAddr) -> io::Result<SlowStream> {
        let link = self.state().links.get(&(from, to.ip())).copied().unwrap_or_default();
        tokio::time::sleep(Duration::from_millis(link.round_trip_ms)).await;
        self.attach(TcpStream::connect(to).await?)
    }

    /// Takes over one end of a new connection.
    pub(crate) fn attach(&self, stream: TcpStream) -> io::Result<SlowStream> {
        Ok(SlowStream { network: self.clone(), local: stream.local_addr()?, peer: stream.peer_addr()?, _port: stream })
    }

    /// No waker may be dropped under this lock: a task's last waker drops its connections, which take the lock.
    fn state(&self) -> MutexGuard<'_, NetworkState> {
        self.0.lock().expect("no panic while the lock is held")
    }
}

/// One end of a connection.
pub(crate) struct SlowStream {
    network: SlowNetwork,
    local: SocketAddr,
    peer: SocketAddr,
    /// Keeps turmoil from assigning the port again.
    _port: TcpStream,
}

impl Drop for SlowStream {
    fn drop(&mut self) {
        let mut state = self.network.state();
        let outgoing = state.pipe(self.local, self.peer);
        outgoing.close();
        outgoing.is_writer_dropped = true;

        if state.pipe(self.peer, self.local).is_writer_dropped {
            let _removed = [(self.local, self.peer), (self.peer, self.local)].map(|ends| state.pipes.remove(&ends));
            drop(state);
        }
    }
}

impl AsyncRead for SlowStream {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let mut state = self.network.state();
        let pipe = state.pipe(self.peer, self.local);
        if pipe.state == ConnectionState::Reset {
            return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
        }
        if pipe.readable == 0 && pipe.fin != Fin::Arrived {
            let _replaced = pipe.reader.replace(context.waker().clone());
            drop(state);
            return Poll::Pending;
        }

        let (oldest, _) = pipe.bytes.as_slices();
        let len = oldest.len().min(pipe.readable).min(buffer.remaining());
        buffer.put_slice(&oldest[..len]);
        pipe.bytes.drain(..len);
        pipe.readable -= len;
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for SlowStream {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let mut state = self.network.state();
        let pipe = state.pipe(self.local, self.peer);
        if pipe.state == ConnectionState::Reset || pipe.fin != Fin::NotWritten {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        if pipe.unsent == SEND_BUFFER_BYTES {
            let _replaced = pipe.writer.replace(context.waker().clone());
            drop(state);
            return Poll::Pending;
        }

        let len = bytes.len().min(SEND_BUFFER_BYTES - pipe.unsent);
        pipe.bytes.extend(&bytes[..len]);
        pipe.unsent += len;
        Poll::Ready(Ok(len))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.network.state().pipe(self.local, self.peer).close();
        Poll::Ready(Ok(()))
    }
}
