//! Faults of a running sidecar process.
//!
//! | fault | mechanism |
//! |---|---|
//! | pause | its tasks are not polled ([`Gate`]) and its connections neither read nor write; time and applications continue |
//! | slow disk | each task with a dedicated disk thread waits before every step, as it would for a flush |
//! | slow flushes | each flush of such a task takes a fixed time ([`FlushTime`]) |
//! | connection reset | each connection to another host breaks at random, and both ends find it closed |
//!
//! A pause does not stop the tasks that the gRPC server and client spawn for a connection. They wait for the paused
//! connection, but their timers run, so a silent connection may be closed during a pause instead of after it.

use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use coterie_env::Stream;
use coterie_env::pause::Gate;
use coterie_env::spawn::BoxFuture;
use coterie_workloads::rng::SeededRng;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Sleep;

use crate::slow_disk::FlushTime;

/// The fault state of one host's successive processes. Clones share it.
#[derive(Clone)]
pub struct Process(Arc<Inner>);

struct Inner {
    gate: Gate,
    rng: SeededRng,
    /// The maximum latency of a disk step; 0 means none.
    disk_ms: AtomicU64,
    flush_time: FlushTime,
    connections: Mutex<Connections>,
}

/// The connections to other hosts.
#[derive(Default)]
struct Connections {
    /// The last connection number assigned.
    last: u64,
    /// For each connection number, whether it is broken and the tasks that wait on it.
    open: BTreeMap<u64, (bool, Vec<Waker>)>,
}

impl Process {
    /// Creates the state for a host.
    pub fn new(seed: u64, host: &str) -> Self {
        let rng = SeededRng::new(seed, &format!("process of {host}"));
        Self(Arc::new(Inner {
            gate: Gate::default(),
            rng,
            disk_ms: AtomicU64::new(0),
            flush_time: FlushTime::default(),
            connections: Mutex::default(),
        }))
    }

    /// Returns the gate that pauses the process while it is closed.
    pub fn gate(&self) -> &Gate {
        &self.0.gate
    }

    /// Makes each disk step take up to `most_ms`.
    pub fn slow_disk(&self, most_ms: u64) {
        self.0.disk_ms.store(most_ms, Ordering::Relaxed);
    }

    /// Returns the time of each flush.
    pub fn flush_time(&self) -> &FlushTime {
        &self.0.flush_time
    }

    /// Breaks about half of the connections to other hosts, and returns their number.
    pub fn reset(&self) -> usize {
        let mut woken = Vec::new();
        let mut broken = 0;
        for (is_broken, waiting) in self.connections().open.values_mut().filter(|(is_broken, _)| !is_broken) {
            if self.0.rng.below(2) == 0 {
                *is_broken = true;
                broken += 1;
                woken.append(waiting);
            }
        }
        // Wake without the lock: dropping a finished task's last waker drops its connections, which take the lock.
        woken.into_iter().for_each(Waker::wake);
        broken
    }

    /// Wraps a task so that it pauses with the process.
    pub fn task<F: Future>(&self, task: F) -> impl Future<Output = F::Output> + use<F> {
        self.0.gate.task(task)
    }

    /// Wraps a task that would have a dedicated thread for disk I/O.
    pub fn with_disk(&self, task: BoxFuture) -> impl Future<Output = ()> + use<> {
        let task = Box::pin(self.0.flush_time.clone().run(task));
        self.task(WithDisk { process: self.clone(), task, step: None })
    }

    /// Wraps a connection to another host.
    pub fn connection(&self, stream: impl Stream) -> Connection {
        let mut connections = self.connections();
        connections.last += 1;
        let number = connections.last;
        connections.open.insert(number, (false, Vec::new()));
        Connection { process: self.clone(), number: Some(number), stream: Box::new(stream) }
    }

    /// Wraps a connection to a local application, which never breaks.
    pub fn local_connection(&self, stream: impl Stream) -> Connection {
        Connection { process: self.clone(), number: None, stream: Box::new(stream) }
    }

    fn connections(&self) -> MutexGuard<'_, Connections> {
        self.0.connections.lock().expect("no panic while the lock is held")
    }
}

/// A task whose every step is delayed by the disk's latency.
struct WithDisk {
    process: Process,
    task: BoxFuture,
    /// The delay before the next step.
    step: Option<Pin<Box<Sleep>>>,
}

impl Future for WithDisk {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let Inner { rng, disk_ms, .. } = &*self.process.0;
        let most_ms = disk_ms.load(Ordering::Relaxed);
        if most_ms > 0 && self.step.is_none() {
            let takes = Duration::from_millis(rng.below(most_ms) + 1);
            self.step = Some(Box::pin(tokio::time::sleep(takes)));
        }
        if let Some(step) = &mut self.step {
            ready!(step.as_mut().poll(context));
            self.step = None;
        }
        self.task.as_mut().poll(context)
    }
}

/// A connection that can be paused and reset.
pub struct Connection {
    process: Process,
    /// `None` for a local connection.
    number: Option<u64>,
    stream: Box<dyn Stream>,
}

impl Connection {
    /// Waits while the process is paused. Fails once the connection is broken.
    fn poll_usable(&self, context: &Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.process.0.gate.poll_open(context));
        let Some(number) = self.number else { return Poll::Ready(Ok(())) };
        let mut connections = self.process.connections();
        let (is_broken, waiting) = connections.open.get_mut(&number).expect("an open connection is registered");
        if *is_broken {
            return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
        }
        // Wake a blocked task when the connection breaks.
        if !waiting.iter().any(|waker| waker.will_wake(context.waker())) {
            waiting.push(context.waker().clone());
        }
        Poll::Ready(Ok(()))
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        let Some(number) = self.number else { return };
        // Dropped after the lock is released, because that may drop other connections.
        let _last = self.process.connections().open.remove(&number);
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(self.poll_usable(context))?;
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.poll_usable(context))?;
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_usable(context))?;
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_usable(context))?;
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
