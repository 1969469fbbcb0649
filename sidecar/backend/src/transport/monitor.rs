//! Watches the bytes of a route's connections, and breaks the connections when the route closes.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll};
use std::time::Duration;

use coterie_env::Stream;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

use crate::base::limits;

/// A connection that moves this many bytes within the window carries bulk. On a link of 1 Mbit/s they delay a heartbeat
/// by more than a lease.
const BULK_BYTES: usize = 48 * 1024;
const BULK_WINDOW: Duration = Duration::from_secs(1);
/// How long the kernel and the network may still hold those bytes.
const BULK_LINGER: Duration = Duration::from_secs(10);

/// What a route's connections have shown. Clones share it.
#[derive(Clone, Default)]
pub(super) struct Monitor {
    observed: Arc<Observations>,
    pub(super) closed: CancellationToken,
}

#[derive(Default)]
struct Observations {
    traffic: Mutex<Traffic>,
    read: Notify,
}

#[derive(Default)]
struct Traffic {
    last_read: Option<Instant>,
    /// The time of the first request since the last read.
    awaited_since: Option<Instant>,
    round_trip: Duration,
    /// The start of the current window, and the bytes that have moved in it.
    window: Option<(Instant, usize)>,
    last_bulk: Option<Instant>,
}

impl Traffic {
    fn count(&mut self, bytes: usize, now: Instant) {
        let (start, before) = self.window.filter(|(start, _)| now < *start + BULK_WINDOW).unwrap_or((now, 0));
        self.window = Some((start, before + bytes));
        if before + bytes >= BULK_BYTES {
            self.last_bulk = Some(now);
        }
    }
}

impl Observations {
    fn traffic(&self) -> MutexGuard<'_, Traffic> {
        self.traffic.lock().expect("no panic while the lock is held")
    }

    fn note_read(&self, bytes: usize) {
        let (mut traffic, now) = (self.traffic(), Instant::now());
        (traffic.last_read, traffic.awaited_since) = (Some(now), None);
        traffic.count(bytes, now);
        drop(traffic);
        self.read.notify_waiters();
    }

    fn note_write(&self, polled: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if let Poll::Ready(Ok(bytes)) = polled {
            self.traffic().count(bytes, Instant::now());
        }
        polled
    }
}

impl Monitor {
    pub(super) fn last_read(&self) -> Option<Instant> {
        self.observed.traffic().last_read
    }

    /// Notes a request, and returns how long requests have been waiting for any byte.
    pub(super) fn note_request(&self) -> Duration {
        self.observed.traffic().awaited_since.get_or_insert_with(Instant::now).elapsed()
    }

    pub(super) fn carries_bulk(&self) -> bool {
        self.observed.traffic().last_bulk.is_some_and(|at| at.elapsed() < BULK_LINGER)
    }

    pub(super) fn round_trip(&self) -> Duration {
        self.observed.traffic().round_trip
    }

    /// Records the duration of an exchange that the peer answers at once.
    pub(super) fn set_round_trip(&self, measured: Duration) {
        self.observed.traffic().round_trip = measured.min(Duration::from_millis(limits::ROUND_TRIP_MS_MAX));
    }

    /// Records the duration of any other exchange, which includes a round trip.
    pub(super) fn bound_round_trip(&self, measured: Duration) {
        let mut traffic = self.observed.traffic();
        traffic.round_trip = traffic.round_trip.min(measured);
    }

    /// Extends a timer that is meant for a fast network by two round trips.
    pub(super) fn with_round_trips(&self, timer: Duration) -> Duration {
        timer + 2 * self.round_trip()
    }

    /// Waits until bytes have arrived after `since`.
    pub(super) async fn read_after(&self, since: Instant) {
        loop {
            let read = self.observed.read.notified();
            if self.last_read() > Some(since) {
                return;
            }
            read.await;
        }
    }

    /// Waits until nothing has arrived for `limit` and two round trips. Calls `ping` in time for a peer that is only busy,
    /// or has just become distant, to answer.
    pub(super) async fn silence(&self, limit: Duration, ping: impl Fn()) {
        let mut since = Instant::now();
        loop {
            sleep_until(since + limit * 2 / 5).await;
            if self.last_read() <= Some(since) {
                ping();
                // A new connection learns its round trip meanwhile.
                sleep_until(since + limit).await;
                _ = tokio::time::timeout_at(since + self.with_round_trips(limit), self.read_after(since)).await;
            }
            let Some(read) = self.last_read().filter(|read| *read > since) else { return };
            since = read;
        }
    }

    /// Returns a monitor for a further connection, which closes with the route but does not prove it alive.
    pub(super) fn secondary(&self) -> Self {
        Self { observed: Arc::default(), closed: self.closed.clone() }
    }

    /// Monitors the connection that `connecting` makes.
    pub(super) async fn attach(
        self,
        connecting: impl Future<Output = io::Result<Box<dyn Stream>>>,
    ) -> io::Result<MonitoredStream> {
        let stream = self.closed.run_until_cancelled(connecting).await.ok_or_else(route_closed)??;
        Ok(MonitoredStream { stream, observed: self.observed, closed: Box::pin(self.closed.cancelled_owned()) })
    }
}

fn route_closed() -> io::Error {
    io::Error::new(io::ErrorKind::ConnectionAborted, "the route to this peer has changed")
}

/// A connection under a [`Monitor`].
pub(super) struct MonitoredStream {
    stream: Box<dyn Stream>,
    observed: Arc<Observations>,
    closed: Pin<Box<WaitForCancellationFutureOwned>>,
}

impl MonitoredStream {
    /// Polls the connection. An operation that has to wait fails once the route is closed.
    fn poll_io<T>(
        &mut self,
        cx: &mut Context<'_>,
        operation: impl FnOnce(Pin<&mut Box<dyn Stream>>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        match operation(Pin::new(&mut self.stream), cx) {
            Poll::Pending => self.closed.as_mut().poll(cx).map(|()| Err(route_closed())),
            ready => ready,
        }
    }
}

impl AsyncRead for MonitoredStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        let polled = self.poll_io(cx, |stream, cx| stream.poll_read(cx, buf));
        if let bytes @ 1.. = buf.filled().len() - before {
            self.observed.note_read(bytes);
        }
        polled
    }
}

impl AsyncWrite for MonitoredStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let polled = self.poll_io(cx, |stream, cx| stream.poll_write(cx, buf));
        self.observed.note_write(polled)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_io(cx, |stream, cx| stream.poll_flush(cx))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_io(cx, |stream, cx| stream.poll_shutdown(cx))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let polled = self.poll_io(cx, |stream, cx| stream.poll_write_vectored(cx, bufs));
        self.observed.note_write(polled)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn a_peer_is_silent_only_once_it_ignores_a_ping_for_its_round_trips() {
        let (monitor, start) = (Monitor::default(), Instant::now());
        monitor.set_round_trip(SECOND);
        let answer_for_a_minute = || {
            if start.elapsed() <= 60 * SECOND {
                monitor.observed.note_read(1);
            }
        };
        monitor.silence(SECOND, answer_for_a_minute).await;
        assert_eq!(start.elapsed(), 63 * SECOND);
    }

    #[tokio::test(start_paused = true)]
    async fn a_burst_is_bulk_for_a_while_and_a_trickle_never_is() {
        let monitor = Monitor::default();
        for _ in 0..10 {
            monitor.observed.note_read(BULK_BYTES / 2);
            tokio::time::advance(BULK_WINDOW).await;
        }
        assert!(!monitor.carries_bulk());

        monitor.observed.note_read(BULK_BYTES);
        assert!(monitor.carries_bulk());
        tokio::time::advance(BULK_LINGER).await;
        assert!(!monitor.carries_bulk());
    }
}
