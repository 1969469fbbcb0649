//! Lets the connections of client sidecars take turns, so that a burst of them does not delay replication.
//!
//! The runtime runs tasks in the order in which they wake. A heartbeat passes through several tasks, and would queue
//! behind the whole fleet at each. Its followers would then start an election, which causes the next burst. So only a
//! few connections read and write in one round of the runtime, and the others wait here in order.
//!
//! A turn is a wake-up and not a permit, so a stalled connection delays no other.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll, ready};

use coterie_env::Stream;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::{Notify, Semaphore};
use tokio_util::sync::{CancellationToken, PollSemaphore};

/// Turns that start before the runtime polls its sockets and timers again.
const TURNS_PER_ROUND: usize = 8;
/// The rounds that a turn lasts: enough to read a request and to write its response.
const ROUNDS_PER_TURN: u64 = 4;

/// The queue of turns. A round ends only when its turns are used up, so a few busy connections never wait.
pub(super) struct Turns {
    available: Arc<Semaphore>,
    used_up: Notify,
    round: AtomicU64,
}

impl Turns {
    pub(super) fn new() -> Arc<Self> {
        let available = Arc::new(Semaphore::new(TURNS_PER_ROUND));
        Arc::new(Self { available, used_up: Notify::new(), round: AtomicU64::default() })
    }

    /// Starts one round after another, until the process stops. Connections then close without waiting.
    pub(super) async fn run(self: Arc<Self>, stop: CancellationToken) {
        while stop.run_until_cancelled(self.used_up.notified()).await.is_some() {
            while self.available.available_permits() == 0 {
                tokio::task::yield_now().await;
                self.round.fetch_add(1, Ordering::Relaxed);
                self.available.add_permits(TURNS_PER_ROUND);
            }
        }
        self.available.close();
    }

    /// Makes a connection wait for its turn while `takes_turns` is set.
    pub(super) fn pace(self: &Arc<Self>, stream: Box<dyn Stream>, takes_turns: Arc<AtomicBool>) -> PacedStream {
        let queue = PollSemaphore::new(Arc::clone(&self.available));
        PacedStream { stream, takes_turns, turns: Arc::clone(self), queue, until_round: 0, is_waiting: false }
    }
}

/// A connection that takes turns. One task reads and writes it.
pub(super) struct PacedStream {
    stream: Box<dyn Stream>,
    takes_turns: Arc<AtomicBool>,
    turns: Arc<Turns>,
    queue: PollSemaphore,
    /// The first round after its last turn.
    until_round: u64,
    /// It keeps its place in the queue until its turn comes.
    is_waiting: bool,
}

impl PacedStream {
    fn poll_turn(&mut self, cx: &mut Context<'_>) -> Poll<Pin<&mut Box<dyn Stream>>> {
        let round = self.turns.round.load(Ordering::Relaxed);
        if self.is_waiting || round >= self.until_round && self.takes_turns.load(Ordering::Relaxed) {
            let turn = self.queue.poll_acquire(cx);
            self.is_waiting = turn.is_pending();
            if self.turns.available.available_permits() == 0 {
                self.turns.used_up.notify_one();
            }
            if let Some(turn) = ready!(turn) {
                turn.forget();
            }
            self.until_round = round + ROUNDS_PER_TURN;
        }
        Poll::Ready(Pin::new(&mut self.stream))
    }
}

impl AsyncRead for PacedStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_turn(cx)).poll_read(cx, buf)
    }
}

impl AsyncWrite for PacedStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.poll_turn(cx)).poll_write(cx, buf)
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
        ready!(self.poll_turn(cx)).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a failed unwrap fails the test")]
mod tests {
    use std::sync::Mutex;

    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::task::JoinSet;

    use super::*;

    const CLIENTS: usize = 1_000;

    #[tokio::test]
    async fn a_member_is_read_before_a_burst_of_clients_and_the_clients_in_order() {
        let (turns, order, mut readers) = (Turns::new(), Arc::<Mutex<Vec<usize>>>::default(), JoinSet::new());
        tokio::spawn(Arc::clone(&turns).run(CancellationToken::new()));
        for number in 0..=CLIENTS {
            let (mut near, far) = tokio::io::duplex(1);
            near.write_u8(0).await.unwrap();
            let (mut far, order) = (turns.pace(Box::new(far), Arc::new((number < CLIENTS).into())), Arc::clone(&order));
            readers.spawn(async move {
                far.read_u8().await.unwrap();
                order.lock().unwrap().push(number);
            });
        }
        readers.join_all().await;

        let mut order = order.lock().unwrap().clone();
        let before_member = order.iter().position(|number| *number == CLIENTS).unwrap();
        assert!(before_member < CLIENTS / 4, "{before_member} clients came first");
        order.remove(before_member);
        assert!(order.is_sorted(), "{order:?}");
    }

    #[tokio::test]
    async fn a_few_busy_connections_never_wait() {
        // Nothing starts a second round.
        let (near, far) = tokio::io::duplex(1);
        let turns = Turns::new();
        let [mut near, mut far] = [near, far].map(|stream| turns.pace(Box::new(stream), Arc::new(true.into())));
        for byte in 0..100 {
            near.write_u8(byte).await.unwrap();
            assert_eq!(far.read_u8().await.unwrap(), byte);
        }
    }
}
