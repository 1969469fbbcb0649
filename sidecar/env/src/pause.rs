//! Pauses simulated processes while time continues, like `SIGSTOP` or a frozen container.
//!
//! All simulated processes share a thread, so a process is paused by not polling its tasks. Each task is wrapped in
//! [`gated`], which checks the [`Gate`] of its process. Tasks that a library spawns inherit the gate of the spawning
//! task, if the library accepts a custom executor.

use std::future::{Future, poll_fn};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Waker, ready};

tokio::task_local! {
    static CURRENT_GATE: Gate;
}

/// Pauses and resumes one process. Clones control the same process.
#[derive(Clone, Debug, Default)]
pub struct Gate(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    is_closed: bool,
    /// The tasks that were polled during the pause.
    waiting: Vec<Waker>,
}

impl Gate {
    /// Pauses the process.
    pub fn close(&self) {
        self.state().is_closed = true;
    }

    /// Resumes the process.
    pub fn open(&self) {
        let waiting = {
            let mut state = self.state();
            state.is_closed = false;
            std::mem::take(&mut state.waiting)
        };
        waiting.into_iter().for_each(Waker::wake);
    }

    /// Returns whether the process is paused.
    pub fn is_closed(&self) -> bool {
        self.state().is_closed
    }

    /// Returns `Ready` while the process runs. Otherwise wakes the task when the process resumes.
    pub fn poll_open(&self, context: &Context<'_>) -> Poll<()> {
        let mut state = self.state();
        if !state.is_closed {
            return Poll::Ready(());
        }
        state.waiting.push(context.waker().clone());
        Poll::Pending
    }

    /// Wraps a task so that it pauses with this process.
    pub fn task<F: Future>(&self, task: F) -> impl Future<Output = F::Output> + use<F> {
        let (gate, mut task) = (self.clone(), Box::pin(task));
        let pausing = poll_fn(move |context| {
            ready!(gate.poll_open(context));
            task.as_mut().poll(context)
        });
        CURRENT_GATE.scope(self.clone(), pausing)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("the lock is not poisoned")
    }
}

/// Wraps a task so that it pauses with the process of the current task, if there is one.
pub fn gated<F: Future>(task: F) -> impl Future<Output = F::Output> + use<F> {
    // The default gate is never closed.
    CURRENT_GATE.try_with(Gate::clone).unwrap_or_default().task(task)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};
    use std::time::Duration;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn tasks_and_their_child_tasks_pause_and_resume_with_their_process() {
        let (gate, counted) = (Gate::default(), Arc::new(AtomicU64::new(0)));
        let count = {
            let counted = counted.clone();
            async move {
                let inner = tokio::spawn(gated(async move {
                    loop {
                        tokio::time::sleep(Duration::from_millis(10)).await; // plays a task that has something to do
                        counted.fetch_add(1, Ordering::Relaxed);
                    }
                }));
                inner.await
            }
        };
        let task = tokio::spawn(gate.task(count));
        let pass = || tokio::time::sleep(Duration::from_millis(105)); // plays the time
        pass().await;
        assert_eq!(counted.load(Ordering::Relaxed), 10);
        gate.close();
        pass().await;
        assert_eq!(counted.load(Ordering::Relaxed), 10);
        gate.open();
        tokio::task::yield_now().await;
        tokio::task::yield_now().await;
        assert_eq!(counted.load(Ordering::Relaxed), 11, "one timer has run out, however long ago");
        task.abort();
    }
}
