//! Runs the workloads in real time, against local processes or against pods on local nodes.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use coterie_env::Clock;
use tonic::transport::Endpoint;

use crate::availability::Writers;
use crate::context::ClientContext;
use crate::history::History;
use crate::progress::Activity;
use crate::totals::Totals;
use crate::{removals, sdk};

/// How many acknowledged writes for each member show that the cluster works.
const WRITES_MIN: usize = 20;
/// The timeout of every wait.
const WAIT_TIMEOUT: Duration = Duration::from_secs(90);
const POLL: Duration = Duration::from_millis(20);

/// The machine's clock, with monotonic time counted from the start of the run.
struct SinceStart {
    clock: Arc<dyn Clock>,
    start_ms: u64,
}

impl Clock for SinceStart {
    fn monotonic_ms(&self) -> u64 {
        self.clock.monotonic_ms() - self.start_ms
    }

    fn wall_ms(&self) -> u64 {
        self.clock.wall_ms()
    }
}

/// The running clients of all members.
pub struct Clients {
    members: Vec<(String, String)>,
    contexts: Vec<ClientContext>,
    history: History,
}

impl Clients {
    /// Starts clients for each member, given as its name and API endpoint (`http://host:port`), as tasks of the current
    /// runtime. The seed decides the requests, but not their timing.
    ///
    /// # Errors
    /// An invalid endpoint.
    pub fn start(seed: u64, members: &[(String, String)]) -> Result<Self> {
        let clock = coterie_env::real().clock;
        let clock: Arc<dyn Clock> = Arc::new(SinceStart { start_ms: clock.monotonic_ms(), clock });
        let trace_clock = clock.clone();
        let history = History::new(move || trace_clock.monotonic_ms());
        let mut contexts = Vec::new();
        for (member, endpoint) in members {
            let api = Endpoint::from_shared(endpoint.clone())?.connect_timeout(Duration::from_secs(1));
            let connect = Arc::new(move || api.connect_lazy());
            let (clock, history) = (clock.clone(), history.clone());
            let context = ClientContext { member: member.clone(), run: 0, seed, clock, connect, history };
            crate::start(&context);
            sdk::start(&context, endpoint)?;
            contexts.push(context);
        }
        Ok(Self { members: members.to_vec(), contexts, history })
    }

    /// Starts the clients that remove each other's claims by force, for the members with these indexes.
    pub fn start_removals(&self, members: impl IntoIterator<Item = usize>) {
        members.into_iter().for_each(|member| removals::start(&self.contexts[member]));
    }

    /// Waits until each of these activities has taken place anew through every member.
    ///
    /// # Errors
    /// A timeout.
    pub async fn wait_for_progress(&self, activities: &[Activity]) -> Result<()> {
        self.history.observations().progress.clear();
        for member in self.members() {
            for activity in activities {
                self.until(&format!("{activity:?} on {member}"), || self.history.has_progressed(member, *activity))
                    .await?;
            }
        }
        Ok(())
    }

    /// Starts to measure for how long writes through each member fail. From then on, the clients back off while writes are slow.
    ///
    /// # Errors
    /// See [`Writers::start`].
    pub fn start_writers(&self) -> Result<Writers> {
        Writers::start(&self.members, &self.history)
    }

    /// Returns the history. The test driver may add lines to its trace.
    pub fn history(&self) -> &History {
        &self.history
    }

    /// Waits until the clients of every member have had new writes acknowledged.
    ///
    /// # Errors
    /// A timeout, with the counts so far.
    pub async fn wait_for_writes(&self) -> Result<()> {
        let members = self.members();
        let before = self.history.observations().acknowledged_writes.clone();
        self.until("acknowledged writes through every member", || {
            self.history.have_acknowledged_writes(&members, WRITES_MIN, &before)
        })
        .await
    }

    /// Finishes the run after all faults have healed: waits for new writes, stops the clients, reads every key once
    /// more, and checks the history.
    ///
    /// # Errors
    /// The first violation, a timeout, or a run with too little activity to prove anything.
    pub async fn finish(&self) -> Result<Totals> {
        self.history.note("all", "PEACE");
        self.wait_for_writes().await?;
        self.history.stop_clients();
        self.wait_for_task_results().await?;

        let members = self.members();
        for (what, holds) in crate::history::END_CONDITIONS {
            self.until(what, || holds(&self.history.observations(), &members)).await?;
        }
        let observations = self.history.observations();
        crate::check(&observations)?;
        let totals = Totals::from_observations(&observations);
        if totals.grants == 0 || totals.terms < 2 || totals.events == 0 || totals.tasks == 0 || totals.messages == 0 {
            bail!("the run had too little activity: {totals}");
        }
        Ok(totals)
    }

    /// Waits for as long as results arrive. The slower the run was, the more of them the clients have yet to read.
    async fn wait_for_task_results(&self) -> Result<()> {
        let count_open = || self.history.observations().tasks.open().len();
        while let open @ 1.. = count_open() {
            self.until(&format!("one of {open} tasks to finish"), || count_open() < open).await?;
        }
        Ok(())
    }

    fn members(&self) -> Vec<&str> {
        self.members.iter().map(|(member, _)| member.as_str()).collect()
    }

    async fn until(&self, what: &str, reached: impl Fn() -> bool) -> Result<()> {
        let started = Instant::now();
        while !reached() {
            if started.elapsed() > WAIT_TIMEOUT {
                let changed = self.history.observations().acknowledged_writes.clone();
                bail!("waited {WAIT_TIMEOUT:?} for {what}; acknowledged so far: {changed:?}");
            }
            tokio::time::sleep(POLL).await; // waits for a condition
        }
        Ok(())
    }
}
