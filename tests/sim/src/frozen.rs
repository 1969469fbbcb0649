//! The scenario of frozen applications: their claims must move in time, and no two promises of a claim may overlap.
//!
//! ```text
//! nothing moves -> each holder freezes -> random freezes and faults -> all but one pod freeze
//! ```

mod applications;

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use coterie_core::limits::SESSION_TTL_MS_DEFAULT;
use coterie_workloads::checkers::leaders::{self, LeaderClaim};
use coterie_workloads::rng::SeededRng;

use crate::cluster::{Cluster, Release, StorageMode};
use crate::history::History;
use crate::slow_network::{ConnectionState, SlowNetwork};
use crate::world::CLIENT_HOSTS;

/// The limit on simulated time.
const SIMULATED_TIME_MAX: Duration = Duration::from_secs(600);
/// How much longer than its tolerance a claim may take to move.
const MARGIN_MS: u64 = 2_000;
const CONFIRM_TIMEOUT_MS_MIN: u64 = 1_000;
const WORKER_TOLERANCE_MS: u64 = 15_000;
/// The number of steps with random freezes. Each lasts up to a session timeout.
const RANDOM_STEPS: usize = 16;

/// What the pods compete for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Claim {
    Lead,
    /// A lead whose confirm timeout is shorter than what the session could promise.
    ImpatientLead,
    Shard,
    Lock,
    Task,
}

impl Claim {
    const ALL: [Self; 5] = [Self::Lead, Self::ImpatientLead, Self::Shard, Self::Lock, Self::Task];

    /// Returns the name of its group or its lock.
    fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }

    /// Returns within what time it moves after a freeze.
    fn bound_ms(self) -> u64 {
        let tolerance_ms = match self {
            Self::Lead | Self::Lock => SESSION_TTL_MS_DEFAULT,
            Self::ImpatientLead => CONFIRM_TIMEOUT_MS_MIN,
            Self::Shard => WORKER_TOLERANCE_MS + SESSION_TTL_MS_DEFAULT,
            Self::Task => WORKER_TOLERANCE_MS,
        };
        tolerance_ms + MARGIN_MS
    }
}

/// What the driver and the applications share. A pod is an index of [`CLIENT_HOSTS`].
#[derive(Debug, Default)]
pub(crate) struct Freezes {
    frozen_until_ms: BTreeMap<(Claim, usize), u64>,
    /// Each promise, with its pod as the member and its token as the term.
    promises: Vec<LeaderClaim>,
    holders: BTreeMap<Claim, Holder>,
}

/// The pod that was last promised a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Holder {
    pod: usize,
    token: u64,
    since_ms: u64,
}

/// Runs the scenario. Returns its trace, and each claim's time to move beside its bound.
pub fn run(seed: u64) -> Result<(String, String)> {
    let network = SlowNetwork::default();
    let mut cluster =
        Cluster::start_with_defaults(network.clone(), seed, SIMULATED_TIME_MAX, StorageMode::OnDisk, drop);
    cluster.add_clients(seed, Release::Older, applications::start);
    let history = cluster.history.clone();
    let outcome = Driver { cluster, history: history.clone(), network, rng: SeededRng::new(seed, "freezes") }.run();

    // A violation of safety matters more than a missed bound.
    let safety = leaders::check(&history.observations().freezes.promises);
    let trace = history.clients.observations().trace.clone();
    let outcome = safety.context("two promises overlap, or a token does not rise").and(outcome);
    let measures = outcome.inspect_err(|_| print!("{trace}"))?;
    Ok((trace, measures))
}

struct Driver<'a> {
    cluster: Cluster<'a>,
    history: History,
    network: SlowNetwork,
    rng: SeededRng,
}

impl Driver<'_> {
    fn run(&mut self) -> Result<String> {
        let history = self.history.clone();
        let are_all_held = || history.observations().freezes.holders.len() == Claim::ALL.len();
        self.cluster.wait_for("a holder of each claim", are_all_held)?;

        let first = self.holders();
        self.cluster.advance(self.rng.millis(Claim::Shard.bound_ms(), Claim::Shard.bound_ms() + MARGIN_MS))?;
        ensure!(self.holders() == first, "a living application lost its claim: {first:?}, then {:?}", self.holders());

        let measures = self.freeze_holders()?;
        self.freeze_at_random()?;
        self.freeze_all_but(first[&Claim::Lead].pod)?;
        Ok(measures)
    }

    fn freeze_holders(&mut self) -> Result<String> {
        let (frozen, frozen_ms, longest_ms) = (self.holders(), self.history.now_ms(), Claim::Shard.bound_ms());
        for (claim, holder) in &frozen {
            self.freeze(*claim, holder.pod, longest_ms);
        }
        self.cluster.advance(Duration::from_millis(longest_ms))?;

        let mut measures = Vec::new();
        for (claim, holder) in self.holders() {
            let (took_ms, bound_ms) = (holder.since_ms.saturating_sub(frozen_ms), claim.bound_ms());
            let has_moved = holder.pod != frozen[&claim].pod;
            ensure!(has_moved && took_ms <= bound_ms, "{claim:?} did not move within {bound_ms} ms of its freeze");
            measures.push(format!("{claim:?} {took_ms}/{bound_ms} ms"));
        }
        Ok(measures.join(", "))
    }

    /// Lets applications wake before, during and after their replacement, while a sidecar has a fault.
    fn freeze_at_random(&mut self) -> Result<()> {
        let hosts: Vec<&str> = self.cluster.hosts().collect();
        for _ in 0..RANDOM_STEPS {
            for (claim, holder) in self.holders() {
                if self.rng.below(3) == 0 {
                    let pod = self.rng.choose(&[holder.pod, holder.pod, (holder.pod + 1) % CLIENT_HOSTS.len()]);
                    self.freeze(claim, pod, claim.bound_ms() / 3 + self.rng.below(claim.bound_ms() * 2 / 3));
                }
            }

            let host = self.rng.choose(&hosts);
            let fault = self.rng.choose(&[None, Some(ConnectionState::Reset), Some(ConnectionState::Silent)]);
            if let Some(state) = fault {
                self.history.note(host, &format!("CONNECTIONS {state:?}"));
                self.network.set_connections(self.cluster.sim.lookup(host), state);
            } else {
                self.history.note(host, "PAUSE");
                self.cluster.sim_host(host).process.gate().close();
            }
            self.cluster.advance(self.rng.millis(1, SESSION_TTL_MS_DEFAULT))?;
            self.cluster.sim_host(host).process.gate().open();
        }
        Ok(())
    }

    /// Demands that a pod which was frozen before gets every claim. Each may first go to both frozen pods.
    fn freeze_all_but(&mut self, living: usize) -> Result<()> {
        let bound_ms = 2 * Claim::Shard.bound_ms() + 2 * SESSION_TTL_MS_DEFAULT;
        for claim in Claim::ALL {
            (0..CLIENT_HOSTS.len()).for_each(|pod| self.freeze(claim, pod, if pod == living { 0 } else { bound_ms }));
        }
        self.history.observations().freezes.holders.clear();

        let has_all =
            |it: &Freezes| it.holders.values().filter(|holder| holder.pod == living).count() == Claim::ALL.len();
        self.cluster.advance_until(Duration::from_millis(bound_ms), |seen| has_all(&seen.freezes))?;
        let freezes = &self.history.observations().freezes;
        ensure!(has_all(freezes), "a claim did not move to the only living pod {living}: {:?}", freezes.holders);
        Ok(())
    }

    fn freeze(&self, claim: Claim, pod: usize, ms: u64) {
        self.history.note(CLIENT_HOSTS[pod], &format!("FREEZE {claim:?} for {ms} ms"));
        let until_ms = self.history.now_ms() + ms;
        self.history.observations().freezes.frozen_until_ms.insert((claim, pod), until_ms);
    }

    fn holders(&self) -> BTreeMap<Claim, Holder> {
        self.history.observations().freezes.holders.clone()
    }
}
