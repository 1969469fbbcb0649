//! Signals as a stream.

use std::task::Poll;

use anyhow::Context as _;
use rustix::process::Signal;
use tokio::signal::unix::{self, SignalKind};

use crate::system;

/// The signals that ask a program to stop.
pub(crate) const SHUTDOWN: [Signal; 4] = [Signal::TERM, Signal::INT, Signal::HUP, Signal::QUIT];

/// Receives a set of signals. They lose their default action for the life of the process.
pub(crate) struct Signals(Vec<(Signal, unix::Signal)>);

impl Signals {
    pub(crate) fn listen(signals: &[Signal]) -> anyhow::Result<Self> {
        // Under nohup, a handler would end the ignoring of SIGHUP, for this process and its children.
        let wanted = signals.iter().filter(|signal| **signal != Signal::HUP || !system::may_ignore_hangup());
        let streams = wanted.map(|signal| Ok((*signal, unix::signal(SignalKind::from_raw(signal.as_raw()))?)));
        streams.collect::<std::io::Result<_>>().map(Self).context("listen for signals")
    }

    /// Waits for the next signal. Cancel safe.
    pub(crate) async fn next(&mut self) -> Signal {
        std::future::poll_fn(|context| {
            let ready =
                self.0.iter_mut().find_map(|(signal, stream)| stream.poll_recv(context).is_ready().then_some(*signal));
            ready.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}

/// Returns the exit status that a shell reports for a program that this signal killed.
pub(crate) fn exit_status(signal: i32) -> u8 {
    u8::try_from(128 + signal).unwrap_or(u8::MAX)
}
