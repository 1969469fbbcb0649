//! Elections while the thread of Raft's core is preempted, so that the other tasks get ahead of its metrics.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod common;

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use common::{Cluster, within};
use coterie_replication::Timing;
use tracing::span::{Attributes, Id};
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::layer::{Context, Layer};
use tracing_subscriber::prelude::*;

/// Long enough for another thread to apply an entry, and far shorter than a lease.
const PREEMPTION: Duration = Duration::from_millis(10);
const ELECTIONS: usize = 3;

static PREEMPTIONS: AtomicU32 = AtomicU32::new(0);

/// Stalls the task that opens a span.
struct Preemption;

impl<S: tracing::Subscriber> Layer<S> for Preemption {
    fn on_new_span(&self, _: &Attributes<'_>, _: &Id, _: Context<'_, S>) {
        PREEMPTIONS.fetch_add(1, Ordering::Relaxed);
        // plays a thread that has lost its core
        tokio::task::block_in_place(|| std::thread::sleep(PREEMPTION));
    }
}

/// A leader without a quorum pauses its sessions' timeouts, which delays the release of a crashed holder's locks.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_leader_reports_its_quorum_together_with_its_leadership() {
    let before_metrics = filter_fn(|span| span.name() == "flush_metrics");
    tracing_subscriber::registry().with(Preemption.with_filter(before_metrics)).init();
    let mut cluster = Cluster::formed_with(3, Timing::SLOW).await;

    for _ in 0..ELECTIONS {
        let old = cluster.leader().await;
        cluster.crash(old).await;

        let elections = cluster.nodes().into_iter().filter(|node| *node != old).map(|node| {
            let mut leadership = cluster.replica(node).leadership();
            Box::pin(async move { leadership.wait_for(|now| now.leading).await.unwrap().clone() })
        });
        let (elected, ..) = within(futures_util::future::select_all(elections)).await;
        assert!(elected.has_quorum, "{elected:?}");

        cluster.start(old).await;
    }
    assert!(PREEMPTIONS.load(Ordering::Relaxed) > 0, "openraft has renamed the span");
}
