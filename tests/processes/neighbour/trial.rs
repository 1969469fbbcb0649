//! One cluster with both tenants, and the verdict on each burst.

use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures_util::future::join_all;
use tokio::time::{sleep, timeout};

use crate::bursts::{Burst, Load, Reader};
use crate::cluster::{LimitedCluster, MEMBERS, NEIGHBOUR, TENANT, Terms};
use crate::load::{Generator, Tally};
use crate::report::Row;
use crate::request::Wire;
use crate::scene::Scene;
use crate::tenant::{Observations, Tenant};

/// The longest that a load runs outside a rollout, and that a busy sidecar may take for one call.
const LOAD_TIME_MAX: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) struct Trial {
    tenant: Tenant,
    cluster: LimitedCluster,
    /// The terms and the balancing transfers at the last check.
    terms: Terms,
    transfers: u64,
}

impl Trial {
    pub(crate) async fn start(folder: &Path, sidecar: Option<PathBuf>, has_limits: bool) -> Result<Self> {
        let cluster = LimitedCluster::start(folder, sidecar, has_limits).await?;
        let tenant = Tenant::start(cluster.local.endpoint(TENANT)).await.context("start the other tenant")?;
        let terms = cluster.calm_terms().await?;
        Ok(Self { tenant, transfers: cluster.balancing_transfers(), cluster, terms })
    }

    /// Runs a burst. Its primitives' names begin with `prefix`.
    pub(crate) async fn run(&mut self, burst: &Burst, prefix: &str) -> Row {
        let mut row = Row { name: burst.name.clone(), ..Row::default() };
        let mut generators = Vec::new();
        let outcome = tokio::select! {
            outcome = Box::pin(self.play(burst, prefix, &mut generators)) => outcome,
            () = self.wait_for_death() => Ok(()),
        };
        row.member_kib = (0..MEMBERS).map(|index| self.cluster.peaks.take_kib(index)).max().unwrap_or(0);
        row.neighbour_kib = self.cluster.peaks.take_kib(NEIGHBOUR);
        let mut tallies = generators.into_iter().map(|generator| generator.tally.into_inner());
        row.loads = burst.loads.iter().map(|load| (*load, tallies.next().unwrap_or_default())).collect();

        // A death explains whatever else has failed. A broken connection can be seen before the exit.
        if outcome.is_err() {
            sleep(POLL_INTERVAL).await;
        }
        row.failures = self.cluster.deaths();
        if row.failures.is_empty() {
            match outcome {
                Ok(()) => {
                    row.failures.extend(row.loads.iter().filter_map(|(load, tally)| without_success(load, tally)))
                }
                Err(error) => row.failures.push(format!("{error:#}")),
            }
            row.failures.extend(self.check_terms(burst.has_rollout).await.err().map(|error| format!("{error:#}")));
        }
        add(&mut row, self.tenant.observe());
        row
    }

    /// Makes the last checks, and adds them to the row of the last burst.
    pub(crate) async fn finish(mut self, row: &mut Row) {
        add(row, self.tenant.finish().await);
        row.failures.extend(self.cluster.deaths());
        row.failures.extend(self.check_terms(false).await.err().map(|error| format!("{error:#}")));
    }

    async fn play(&self, burst: &Burst, prefix: &str, generators: &mut Vec<Generator>) -> Result<()> {
        let sidecar = self.cluster.local.member(NEIGHBOUR);
        let port = sidecar.api_port;
        Scene::wait_for_room(port, format!("{prefix}-room"), &burst.loads[0]).await?;

        let mut scenes = Vec::new();
        for (index, load) in burst.loads.iter().enumerate() {
            let scene = Scene::set_up(port, format!("{prefix}-{index}"), load).await?;
            let generator = Generator::new(sidecar.clone(), *load, &scene.variables)?;
            // Such a load may see no success at all, so one call goes ahead to show that its request is valid.
            if load.reader != Reader::Prompt || burst.loads.len() > 1 {
                timeout(LOAD_TIME_MAX, generator.call_once()).await.context("a single call got no answer")?;
            }
            generators.push(generator);
            scenes.push(scene);
        }

        if burst.has_rollout {
            let rollout = async {
                let peaks = generators.iter().map(|generator| wait_for_peak(generator, burst.hold));
                let _ = timeout(LOAD_TIME_MAX / 2, join_all(peaks)).await;
                self.cluster.roll_out().await
            };
            tokio::select! {
                outcome = rollout => outcome.context("the rollout failed")?,
                _ = join_all(generators.iter().map(repeat)) => {}
            }
        } else {
            join_all(generators.iter().map(|generator| run_once(generator, burst.hold))).await;
        }

        for scene in scenes {
            scene.clean_up(port).await.context("clean up")?;
        }
        Ok(())
    }

    async fn wait_for_death(&self) {
        while (0..=TENANT).all(|index| self.cluster.local.exit_status(index).is_none()) {
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn check_terms(&mut self, may_rise: bool) -> Result<()> {
        if !may_rise && self.cluster.terms().await? == self.terms {
            return Ok(());
        }
        let terms = self.cluster.calm_terms().await?;
        let transfers = self.cluster.balancing_transfers();

        let explained = self.terms.values().sum::<u64>() + transfers - self.transfers;
        let is_expected = may_rise || terms.values().sum::<u64>() <= explained;
        ensure!(is_expected, "a Raft election followed: the terms rose from {:?} to {terms:?}", self.terms);
        (self.terms, self.transfers) = (terms, transfers);
        Ok(())
    }
}

/// Runs a load until it ends, or has been held at its peak.
async fn run_once(generator: &Generator, hold: Duration) {
    tokio::select! {
        () = generator.run() => {}
        () = wait_for_peak(generator, hold), if generator.is_endless() => {}
        () = sleep(LOAD_TIME_MAX) => {}
    }
}

/// Waits until a call has succeeded, and no further one has for `hold`. A slow machine gets the same load.
async fn wait_for_peak(generator: &Generator, hold: Duration) {
    let (mut successes, mut since) = (0, Instant::now());
    while successes == 0 || since.elapsed() < hold {
        sleep(POLL_INTERVAL).await;
        let latest = generator.tally.borrow().successes;
        // A slow reader would take minutes to see all of its answers.
        if latest > successes && (successes == 0 || generator.load.reader != Reader::Slow) {
            (successes, since) = (latest, Instant::now());
        }
    }
}

async fn repeat(generator: &Generator) -> Infallible {
    loop {
        generator.run().await;
        sleep(POLL_INTERVAL).await;
    }
}

fn without_success(load: &Load, tally: &Tally) -> Option<String> {
    // The stream of operations carries no result above about 3 MiB, so it rightly refuses every read of a larger group.
    let may_be_too_large =
        load.wire == Wire::Stream && load.call.method.starts_with("Groups.") && load.sizes.state_bytes > 2 << 20;
    if may_be_too_large && tally.refusals.contains_key("too_large") {
        return None;
    }

    let cause = tally.first_refusal.as_deref().unwrap_or("no answer");
    (tally.successes == 0).then(|| format!("no {} over {:?} succeeded: {cause}", load.call.name, load.wire))
}

fn add(row: &mut Row, Observations { cycles_ns, writes, losses }: Observations) {
    row.cycles_ns.extend(cycles_ns);
    row.writes += writes;
    row.failures.extend(losses);
}
