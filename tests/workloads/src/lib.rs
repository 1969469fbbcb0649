//! Client workloads for fault tests, and checkers of the history that they record. The simulator (`tests/sim`), the
//! process tests (`tests/processes`) and the Kubernetes scenarios (`tests/e2e`) all use them.
//!
//! Each workload module starts its clients for one sidecar. The clients record their observations in one
//! [`History`](history::History), and the pure functions in [`checkers`] judge it. A new primitive adds one workload
//! and one checker.

use std::collections::BTreeMap;

use anyhow::{Result, bail};

use crate::checkers::linearizability;
use crate::checkers::watches::segments;
use crate::checkers::{election_events, elections, exactly_once, identities, leaders, terms};
use crate::context::ClientContext;
use crate::history::Observations;

#[cfg(feature = "real")]
pub mod availability;
pub mod broadcasts;
mod call;
pub mod checkers;
pub mod context;
mod fences;
pub mod groups;
pub mod history;
#[cfg(feature = "real")]
pub mod http;
pub mod lifetimes;
pub mod locks;
pub mod messages;
pub mod progress;
#[cfg(feature = "real")]
pub mod real;
pub mod registers;
pub mod removals;
pub mod restores;
mod retries;
pub mod rng;
pub mod schedules;
#[cfg(feature = "real")]
mod sdk;
pub mod sequences;
pub mod shards;
pub mod tasks;
pub mod totals;
pub mod transactions;
pub mod watches;

/// The maps of the clients. None of them may lose an acknowledged write.
pub const MAPS: [&str; 4] = [registers::MAP, transactions::MAP, lifetimes::MAP, fences::MAP];

/// Starts the clients of one sidecar, as tasks of the current runtime. A test adds those of [`removals`], [`shards`] and
/// [`sequences`] by itself.
pub fn start(context: &ClientContext) {
    registers::start(context);
    locks::start(context);
    groups::start(context);
    watches::start(context);
    tasks::start(context);
    messages::start(context);
    broadcasts::start(context);
    transactions::start(context);
    lifetimes::start(context);
    schedules::start(context);
}

/// Checks the observations of a whole run.
///
/// # Errors
/// The first violation.
pub fn check(observations: &Observations) -> Result<()> {
    if let Some(violation) = observations.violations.first() {
        bail!("{violation}");
    }
    let operations = observations.known_operations();
    linearizability::check(&operations)?;
    exactly_once::check(&observations.repeated)?;
    checkers::transactions::check(observations.transactions.iter().flatten())?;
    checkers::lifetimes::check(&observations.lifetimes)?;
    checkers::schedules::check(&observations.schedules)?;
    checkers::locks::check(&observations.holds)?;
    leaders::check(&observations.claims)?;
    checkers::fences::check(&observations.fenced)?;
    checkers::sessions::check(&observations.sessions)?;
    checkers::tasks::check(&observations.tasks)?;
    checkers::messages::check(&observations.messages)?;
    checkers::broadcasts::check(&observations.broadcasts)?;
    for (primitive, records) in &observations.watch_records {
        let segments = segments(primitive, records)?;
        let acknowledged = match primitive.as_str() {
            registers::MAP => watches::acknowledged(&operations),
            transactions::MAP => transactions::acknowledged(observations.transactions.iter().flatten()),
            _ => BTreeMap::new(),
        };
        checkers::watches::check(primitive, &segments, &acknowledged)?;
        let mut all = BTreeMap::new();
        for segment in &segments {
            let events = election_events::from_segment(segment, groups::parse);
            elections::check(primitive, &events)?;
            all.extend(events);
        }
        terms::check(primitive, &all)?;
        identities::check(primitive, &all)?;
    }
    checkers::shards::check(&observations.shards)?;
    checkers::sequences::check(&observations.sequences)
}
