//! Injects faults into the sidecar processes while the workloads run.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use coterie_cli::local::{HomeDir, LocalCluster, Plan, sharded_groups};
use coterie_client::Client;
use coterie_core::config::builder::Profile;
use coterie_workloads::groups::GROUPS;
use coterie_workloads::progress::Activity;
use coterie_workloads::real::Clients;
use coterie_workloads::rng::SeededRng;

use crate::faults::FaultKind;
use crate::links::{self, ClientLinks, Cut};
use crate::volume::Volume;

const MEMBERS: usize = 3;
/// The client sidecars, whose indexes follow those of the members.
const CLIENTS: [&str; 2] = ["client-1", "client-2"];
/// The seed picks one of these session timeouts.
const SESSION_TIMEOUTS_MS: [u64; 2] = [2_000, 5_000];
/// How long the driver looks for the leader of a group.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(20);
/// How long a started member may take to become ready.
const READY_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs `rounds` rounds of faults, with data and logs in `folder`.
///
/// # Errors
/// The first violated guarantee or timeout, with the path of the trace.
pub(crate) async fn run(seed: u64, rounds: usize, folder: &Path) -> Result<()> {
    let rng = SeededRng::new(seed, "faults");
    let session_timeout_ms = rng.choose(&SESSION_TIMEOUTS_MS);
    let names: Vec<String> = (1..=MEMBERS).map(|number| format!("member-{number}")).collect();
    let plan = Plan { home: HomeDir::At(folder.to_owned()), ..Plan::new(MEMBERS) }
        .configure(move |_, builder| sharded_groups(&names, builder).session_timeout_ms(session_timeout_ms));
    let cluster = LocalCluster::prepare(&plan)?;
    let volumes: Vec<Volume> =
        cluster.members().iter().map(|local| Volume::mount(local.data_directory())).collect::<Result<_>>()?;

    let mut links = BTreeMap::new();
    for name in CLIENTS {
        let index = cluster
            .add(name, name, |_, builder| builder.profile(Profile::Client).session_timeout_ms(session_timeout_ms))?;
        links.insert(index, ClientLinks::open(&cluster, MEMBERS, index).await?);
    }
    links::declare_members_by_name(&cluster)?;

    (0..MEMBERS).try_for_each(|index| cluster.spawn(index))?;
    links.iter().try_for_each(|(index, links)| cluster.spawn_with(*index, links.program()))?;
    cluster.wait_ready(READY_TIMEOUT).await?;

    let endpoints: Vec<_> = cluster.members().iter().map(|local| (local.name.clone(), local.endpoint())).collect();
    let clients = Clients::start(seed, &endpoints)?;
    clients.start_removals(0..endpoints.len());
    let mut driver = Driver { rng, cluster, volumes, links, clients };
    let ran = driver.run(rounds).await;
    let trace = folder.join("trace");
    fs::write(&trace, &driver.clients.history().observations().trace).context("write the trace")?;
    ran.with_context(|| format!("the trace is {}, and the sidecars' logs are in the same folder", trace.display()))
}

struct Driver {
    rng: SeededRng,
    cluster: LocalCluster,
    volumes: Vec<Volume>,
    /// By the index of the client sidecar.
    links: BTreeMap<usize, ClientLinks>,
    clients: Clients,
}

impl Driver {
    async fn run(&mut self, rounds: usize) -> Result<()> {
        self.clients.wait_for_writes().await?;
        self.links.values().try_for_each(ClientLinks::check_in_use)?;

        let started = Instant::now();
        for kind in FaultKind::schedule(&self.rng, rounds) {
            self.inject(kind).await.with_context(|| format!("{kind:?}"))?;
            tokio::time::sleep(self.rng.millis(200, 3_000)).await; // plays a world in which something fails now and then
        }
        for index in 0..MEMBERS + CLIENTS.len() {
            self.wait_until_ready(index).await?;
        }
        self.clients.wait_for_progress(&Activity::ALL).await?;
        let totals = self.clients.finish().await?;
        println!(
            "{} faults in {:.0} s; {totals}",
            rounds * FaultKind::schedule(&self.rng, 1).len(),
            started.elapsed().as_secs_f64()
        );
        for status in self.cluster.stop_all().await? {
            if !status.success() {
                bail!("a sidecar exited with {status} after SIGTERM");
            }
        }
        Ok(())
    }

    async fn inject(&mut self, kind: FaultKind) -> Result<()> {
        let duration = kind.duration(&self.rng);
        let index = match kind {
            FaultKind::KillLeader | FaultKind::StopLeader => self.leader().await?,
            FaultKind::Kill | FaultKind::KillAll | FaultKind::Stop | FaultKind::Terminate | FaultKind::FullDisk => {
                self.below(MEMBERS)
            }
            FaultKind::KillClient
            | FaultKind::TerminateClient
            | FaultKind::IsolateClient
            | FaultKind::OneWayClient
            | FaultKind::CutClient => MEMBERS + self.below(CLIENTS.len()),
        };
        let indexes = if kind == FaultKind::KillAll { 0..MEMBERS } else { index..index + 1 };
        self.note(index, &format!("FAULT {kind:?} for {duration:?}"));
        for index in indexes.clone() {
            match kind {
                FaultKind::Kill | FaultKind::KillLeader | FaultKind::KillAll | FaultKind::KillClient => {
                    self.cluster.kill(index)?
                }
                FaultKind::Stop | FaultKind::StopLeader => self.cluster.pause(index)?,
                FaultKind::Terminate | FaultKind::TerminateClient => {
                    let ended = self.cluster.stop(index).await?;
                    if !ended.is_some_and(|status| status.success()) {
                        bail!("{} exited with {ended:?} after SIGTERM", self.cluster.member(index).name);
                    }
                }
                FaultKind::FullDisk => self.volumes[index].fill()?,
                FaultKind::IsolateClient => self.links[&index].set(0..MEMBERS, Cut::BOTH),
                FaultKind::CutClient => self.links[&index].set([self.below(MEMBERS)], Cut::BOTH),
                FaultKind::OneWayClient => {
                    let to_member = self.below(2) == 0;
                    self.links[&index].set(0..MEMBERS, Cut { to_member, to_client: !to_member });
                }
            }
        }
        tokio::time::sleep(duration).await; // plays a fault that lasts
        for index in indexes {
            self.note(index, &format!("{kind:?} ENDS"));
            match kind {
                FaultKind::Stop | FaultKind::StopLeader => self.cluster.resume(index)?,
                FaultKind::FullDisk => {
                    self.volumes[index].free()?;
                    self.restart_if_exited(index)?;
                }
                FaultKind::Kill
                | FaultKind::KillLeader
                | FaultKind::KillAll
                | FaultKind::Terminate
                | FaultKind::KillClient
                | FaultKind::TerminateClient => {
                    let program = self.links.get(&index).map_or(self.cluster.sidecar(), ClientLinks::program);
                    self.cluster.spawn_with(index, program)?;
                }
                FaultKind::IsolateClient | FaultKind::OneWayClient | FaultKind::CutClient => {
                    self.links[&index].set(0..MEMBERS, Cut::default());
                }
            }
        }
        Ok(())
    }

    /// Restarts a sidecar if it has exited because its disk was full.
    fn restart_if_exited(&self, index: usize) -> Result<()> {
        if let Some(status) = self.cluster.exit_status(index) {
            self.note(index, &format!("the sidecar had exited with {status}"));
            self.cluster.spawn(index)?;
        }
        Ok(())
    }

    /// Waits until a sidecar is ready. Fails if it has exited by itself.
    async fn wait_until_ready(&self, index: usize) -> Result<()> {
        if let Some(status) = self.cluster.exit_status(index) {
            bail!("{} exited by itself with {status}", self.cluster.member(index).name);
        }
        self.cluster.wait_member(index, READY_TIMEOUT).await
    }

    /// Returns the index of the sidecar through which the leader of a group has joined.
    async fn leader(&self) -> Result<usize> {
        let started = Instant::now();
        loop {
            let (group, observer) = (self.rng.choose(&GROUPS), self.below(MEMBERS));
            let api = self.cluster.endpoint(observer);
            let found = Client::connect(&api)?.group(group).leader().await;
            if let Ok(Some(leader)) = &found {
                let members = self.cluster.members();
                return members
                    .iter()
                    .position(|local| local.name == leader.sidecar)
                    .context("no member has that name");
            }
            if started.elapsed() > WAIT_TIMEOUT {
                bail!("no group has a leader after {WAIT_TIMEOUT:?}: {found:?}");
            }
            tokio::time::sleep(POLL).await; // waits for a condition
        }
    }

    fn below(&self, bound: usize) -> usize {
        usize::try_from(self.rng.below(bound as u64)).expect("a small number")
    }

    fn note(&self, index: usize, what: &str) {
        self.clients.history().note(&self.cluster.member(index).name, what);
    }
}
