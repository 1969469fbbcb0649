//! Calls back when a group's leader changes.

use std::panic::{AssertUnwindSafe, catch_unwind};

use tokio_util::task::AbortOnDropHandle;

use crate::error::{Error, panic_message};
use crate::follow::GroupStates;
use crate::group::Group;
use crate::types::{MemberId, Term};
use crate::watch::GroupPart;

/// A running callback, returned by [`Group::on_leader`]. Dropping it stops the calls.
#[derive(Debug)]
#[must_use = "dropping a subscription stops its calls"]
pub struct Subscription(AbortOnDropHandle<Error>);

impl Group {
    /// Calls `callback` with the current leader and term, and again at each change, in order. The leader is `None`
    /// while the group has none. The subscription waits for a group that does not exist yet, and outlasts its deletion.
    /// If more than 32 sidecars subscribe to a group, elections in quick succession may arrive as one change.
    ///
    /// The calls only inform: to act as leader, use [`crate::Member::lead`]. They come from a Tokio task, so `callback`
    /// must not block. If it panics, the SDK logs that, and the calls continue. Must be called within a Tokio runtime.
    ///
    /// ```no_run
    /// # async fn example(group: coterie_client::Group) {
    /// let subscription = group.on_leader(|leader, term| println!("{leader:?} leads in term {term}"));
    /// subscription.stop().await;
    /// # }
    /// ```
    pub fn on_leader(&self, mut callback: impl FnMut(Option<MemberId>, Term) + Send + 'static) -> Subscription {
        let (mut states, group) = (GroupStates::new(self, GroupPart::Election), self.name().to_owned());
        Subscription(AbortOnDropHandle::new(tokio::spawn(async move {
            let mut reported = None;
            loop {
                let (leader, term) = match states.next().await {
                    Ok(info) => (info.leader, info.term),
                    Err(error) => return error,
                };
                // A term starts just before its election, which is no second vacancy.
                let is_repeated =
                    reported.is_some_and(|(known, since)| known == leader && (leader.is_none() || since == term));
                if !is_repeated {
                    reported = Some((leader, term));
                    if let Err(panic) = catch_unwind(AssertUnwindSafe(|| callback(leader, term))) {
                        tracing::warn!(group, cause = panic_message(&*panic), "leader callback panicked");
                    }
                }
            }
        })))
    }
}

impl Subscription {
    /// Stops the calls, and waits until none is running.
    pub async fn stop(self) {
        self.0.abort();
        // The task was cancelled, or had ended before.
        let _ = self.0.await;
    }

    /// Keeps the calls coming until a permanent error ends them, and returns that error.
    pub async fn failed(self) -> Error {
        self.0.await.unwrap_or_else(|cancelled| Error::Disconnected { message: cancelled.to_string() })
    }
}
