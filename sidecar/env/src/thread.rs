//! Dedicated threads for blocking or slow work.

use std::future::Future;
use std::io;

use tokio::sync::{mpsc, oneshot};

use crate::Env;

/// Runs `work` on its own thread. An error means that the thread ended without a result.
pub async fn run_on_thread<T: Send + 'static>(
    env: &Env,
    name: &'static str,
    work: impl Future<Output = T> + Send + 'static,
) -> io::Result<T> {
    let (sender, receiver) = oneshot::channel();
    let task = async move {
        // The receiver is gone if the caller was cancelled meanwhile.
        let _ = sender.send(work.await);
    };
    env.spawn.dedicated(name, Box::pin(task));
    receiver.await.map_err(|_| ended())
}

fn ended() -> io::Error {
    io::Error::other("a dedicated thread ended without a result")
}

type Job<T> = Box<dyn FnOnce(&mut T) + Send>;

/// A value that lives on its own thread. It is dropped there once this handle is dropped and all jobs are done.
pub struct Worker<T> {
    jobs: mpsc::Sender<Job<T>>,
}

impl<T: Send + 'static> Worker<T> {
    /// Moves `value` to a new thread of this name.
    pub fn start(env: &Env, name: &'static str, mut value: T) -> Self {
        let (jobs, mut job_queue) = mpsc::channel::<Job<T>>(1);
        let task = async move {
            while let Some(job) = job_queue.recv().await {
                job(&mut value);
            }
        };
        env.spawn.dedicated(name, Box::pin(task));
        Self { jobs }
    }

    /// Runs `job` on the thread. Cancelling the call does not cancel the job.
    pub async fn run<R: Send + 'static>(&self, job: impl FnOnce(&mut T) -> R + Send + 'static) -> io::Result<R> {
        let (sender, receiver) = oneshot::channel();
        let job: Job<T> = Box::new(move |value| drop(sender.send(job(value))));
        self.jobs.send(job).await.map_err(|_| ended())?;
        receiver.await.map_err(|_| ended())
    }

    /// Runs a last job on the thread without waiting for it. No other job may be queued at that time.
    pub fn run_detached(self, job: impl FnOnce(&mut T) + Send + 'static) {
        // If the thread has ended, the job is dropped here.
        let _ = self.jobs.try_send(Box::new(job));
    }
}
