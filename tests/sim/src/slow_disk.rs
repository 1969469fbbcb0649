//! Flushes that take a fixed simulated time.
//!
//! A flush is a blocking call in the middle of a poll, so a task cannot wait for it. While a disk is slow, each poll of a
//! dedicated task therefore runs on a real thread, which [`flush`] blocks while simulated time passes. That thread and
//! the simulation take turns and never run together, so a seed still decides everything.

use std::cell::{Cell, OnceCell};
use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, Receiver, Sender};
use std::task::{Context, Poll, Waker};
use std::thread::JoinHandle;
use std::time::Duration;

use coterie_env::spawn::BoxFuture;

thread_local! {
    /// On the thread of a poll: announces a flush, and receives the time at which it ends.
    static FLUSHES: OnceCell<(Sender<Turn>, Receiver<Duration>)> = const { OnceCell::new() };
    /// On the thread of a poll: the simulated time, which turmoil tells only its own thread.
    static ELAPSED: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// Returns the time since the start of the simulation, on any thread of a host.
pub(crate) fn elapsed() -> Duration {
    turmoil::sim_elapsed().unwrap_or_else(|| ELAPSED.get())
}

/// Blocks for the time of a flush, if the caller is a dedicated task on a slow disk. Fails if the host crashes meanwhile.
pub(crate) fn flush() -> io::Result<()> {
    FLUSHES.with(|flushes| {
        let Some((turns, ends)) = flushes.get() else { return Ok(()) };
        let end = turns.send(Turn::Flushing).ok().and_then(|()| ends.recv().ok());
        ELAPSED.set(end.ok_or_else(|| io::Error::other("the host crashed during a flush"))?);
        Ok(())
    })
}

/// How long each flush of one disk takes. Clones share it.
#[derive(Clone, Default)]
pub struct FlushTime(Arc<AtomicU64>);

impl FlushTime {
    /// Sets the time of the flushes that start from here on.
    pub fn set_ms(&self, ms: u64) {
        self.0.store(ms, Ordering::Relaxed);
    }

    fn get(&self) -> Duration {
        Duration::from_millis(self.0.load(Ordering::Relaxed))
    }

    /// Runs a dedicated task whose flushes take this time.
    pub(crate) async fn run(self, mut task: BoxFuture) {
        loop {
            let until_slow = poll_fn(|context| {
                if self.get().is_zero() {
                    task.as_mut().poll(context).map(|()| None)
                } else {
                    Poll::Ready(Some(context.waker().clone()))
                }
            });
            let Some(waker) = until_slow.await else { return };

            let thread = PollThread::start(task, waker);
            let mut has_flushed = false;
            task = loop {
                let turn = thread.turns.recv().expect("a dedicated task does not panic");
                match turn {
                    Turn::Finished => return,
                    Turn::Pending(task) => break task,
                    Turn::Flushing => tokio::time::sleep(self.get()).await,
                }
                has_flushed = true;
                thread.end_flush();
            };
            drop(thread);

            // The wait for a flush may have consumed a wake-up that was meant for the task.
            let mut is_woken = has_flushed;
            poll_fn(|_| if std::mem::replace(&mut is_woken, true) { Poll::Ready(()) } else { Poll::Pending }).await;
        }
    }
}

/// Why the thread of a poll hands control back to the simulation.
enum Turn {
    Flushing,
    Pending(BoxFuture),
    Finished,
}

/// A thread that polls a task once. Dropping it fails its flushes, and waits for its end.
struct PollThread {
    turns: Receiver<Turn>,
    running: Option<(Sender<Duration>, JoinHandle<()>)>,
}

impl PollThread {
    fn start(mut task: BoxFuture, waker: Waker) -> Self {
        let ((turn_sender, turns), (end_sender, ends)) = (mpsc::channel(), mpsc::channel());
        let (runtime, now) = (tokio::runtime::Handle::current(), elapsed());

        let thread = std::thread::spawn(move || {
            // Gives the task tokio's simulated clock, with which it measures its flushes.
            let _runtime = runtime.enter();
            ELAPSED.set(now);
            FLUSHES.with(|flushes| drop(flushes.set((turn_sender.clone(), ends))));

            let is_finished = task.as_mut().poll(&mut Context::from_waker(&waker)).is_ready();
            drop(turn_sender.send(if is_finished { Turn::Finished } else { Turn::Pending(task) }));
        });
        Self { turns, running: Some((end_sender, thread)) }
    }

    fn end_flush(&self) {
        let (ends, _) = self.running.as_ref().expect("only the drop takes it");
        ends.send(elapsed()).expect("the thread waits in a flush");
    }
}

impl Drop for PollThread {
    fn drop(&mut self) {
        let Some((ends, thread)) = self.running.take() else { return };
        drop(ends);
        drop(thread.join());
    }
}
