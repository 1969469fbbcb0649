//! One sidecar, put together: what it owns, and how it starts, serves and stops.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use coterie_core::command::MemberKind;
use coterie_core::config::Config;
use coterie_core::{ErrorCode, MemberName, PartitionId, Rejection};
use coterie_env::Env;
use coterie_proto::peer;
use coterie_replication::{Capacity, Partition, Ticker};
use coterie_store::directory::Identity;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::api::serve::Ending;
use crate::deadline::Deadline;
use crate::directory::Directory;
use crate::greetings::Greetings;
use crate::identities::{Ephemeral, Identities};
use crate::locks::Locks;
use crate::messages::Messages;
use crate::partitions::Partitions;
use crate::peers::client::Peers;
use crate::peers::issued::Issued;
use crate::peers::reach::Ways;
use crate::peers::tls::Tls;
use crate::presence::Presences;
use crate::registry::Management;
use crate::router::Router;
use crate::sessions::holder;
use crate::sessions::keeper::Keepers;
use crate::state::State;
use crate::tasks::Tasks;
use crate::versions::{self, Versions};
use crate::volume::{self, Store};
use crate::{api, cluster, formation, health, limits, peers, status};

mod assembly;
mod error;

use assembly::{Assembly, assemble};

pub use self::error::Error;
pub use crate::volume::Sizes;

/// What a sidecar is started with.
pub struct Options {
    /// The world.
    pub env: Env,
    /// Validated.
    pub config: Config,
    /// Where durable bytes go. Not used by members without a volume.
    pub data_directory: PathBuf,
    /// Where the Unix socket of the local API is; `None`: no socket.
    pub api_socket: Option<PathBuf>,
    /// What applications have to show.
    pub api_token: Option<String>,
}

/// Why a sidecar does not go on.
#[derive(Clone)]
enum End {
    Failed(String),
    BeginsAnew(String),
}

/// A running sidecar. Cheap to clone.
#[derive(Clone)]
pub struct Node(Arc<Inner>);

struct Inner {
    env: Env,
    config: Config,
    run: u64,
    versions: Versions,
    store: Option<Arc<Store>>,
    identities: Arc<dyn Identities>,
    state: watch::Sender<State>,
    issued: Option<Arc<Issued>>,
    peers: Peers,
    greetings: Greetings,
    directory: Directory,
    partitions: Partitions,
    ticker: Ticker,
    capacity: Capacity,
    keepers: Keepers,
    router: Router,
    registry: Arc<Management>,
    sessions: holder::Sessions,
    presences: Presences,
    locks: Locks,
    tasks: Tasks,
    messages: Messages,
    ways: Ways,
    ending: Ending,
    failed: watch::Sender<Option<End>>,
    ready: AtomicBool,
    seen_groups: Mutex<cluster::Seen>,
    draining: tokio::sync::Mutex<bool>,
    stopped: AtomicBool,
}

impl Node {
    /// Starts a sidecar: opens its directory, listens, and begins to find or form its cluster. It answers on its local
    /// API from then on, whatever the state of the cluster.
    pub async fn start(options: Options) -> Result<Self, Error> {
        Self::start_with(options, Sizes::default(), Versions::default()).await
    }

    /// The same, with other sizes and as a program of other versions: for simulations.
    pub async fn start_with(options: Options, sizes: Sizes, versions: Versions) -> Result<Self, Error> {
        let Options { env, config, data_directory, api_socket, api_token } = options;
        let run = env.random.next_u64();
        let (store, wrong) = volume::open(&env, &config, &data_directory, sizes).await?;
        let identities: Arc<dyn Identities> = match &store {
            Some(store) => store.clone(),
            None => Arc::new(Ephemeral::new(&config.cluster, &config.local.name)),
        };
        let issued = Issued::of(&env, &config, &data_directory);
        if let Some(issued) = &issued {
            let is_empty = store.is_some() && identities.identity().cluster_id.is_none();
            issued.begin(is_empty).await.map_err(Error::NoCertificate)?;
        }
        let tls = Tls::of(&env, &config.security, issued.as_deref()).map_err(Error::ReadCertificates)?;
        let assembly = Assembly { env, config, run, versions, store, identities, tls: tls.clone(), issued };
        let node = Self(Arc::new(assemble(assembly)));
        for (name, member) in &node.config().members {
            // Whoever comes later is known once it is there.
            let is_known = member.is_initial && *name != node.config().local.name;
            if let Some(address) = member.address.as_ref().filter(|_| is_known) {
                node.peers().set_address(name, &address.to_string());
            }
        }
        node.listen(tls, api_socket, api_token.as_deref()).await?;
        if let Some(issued) = &node.0.issued {
            node.env().spawn.spawn("certificate", Box::pin(Arc::clone(issued).run(node.stopping())));
        }
        match wrong {
            Some(rejection) => node.greetings().refuse_self(rejection),
            None => node.join_cluster(),
        }
        node.follow_refusal();
        node.follow_failures();
        Ok(node)
    }

    async fn listen(
        &self,
        tls: Option<Arc<Tls>>,
        api_socket: Option<PathBuf>,
        api_token: Option<&str>,
    ) -> Result<(), Error> {
        if let Some(listen) = self.config().peer {
            let listener = bind(self.env(), "peers", &listen.sockets()).await?;
            for listener in listener {
                let (node, tls) = (self.clone(), tls.clone());
                let serving = async move {
                    if let Err(error) = peers::server::serve(node.clone(), listener, tls).await {
                        node.fail(format!("serve peers: {error}"));
                    }
                };
                self.env().spawn.spawn("peers", Box::pin(serving));
            }
        }
        let listeners = bind(self.env(), "applications", &self.config().api.sockets()).await?;
        let counters = api::serve(self.clone(), listeners, api_socket, api_token).map_err(|source| Error::Listen {
            what: "applications",
            address: "the Unix socket".to_owned(),
            source,
        })?;
        let listeners = bind(self.env(), "health", &self.config().health.sockets()).await?;
        health::serve(self.clone(), listeners, counters);
        Ok(())
    }

    fn join_cluster(&self) {
        let spawn = &self.env().spawn;
        let (greetings, peers, stop) = (self.greetings().clone(), self.peers().clone(), self.stopping());
        spawn.spawn("greetings", Box::pin(greetings.run(peers, stop)));
        if self.is_reaching() {
            spawn.spawn("reach", Box::pin(peers::reach::run(self.clone())));
        }
        let (registry, stop) = (self.registry().clone(), self.stopping());
        spawn.spawn("vouching", Box::pin(async move { registry.follow(stop).await }));
        spawn.spawn("cluster", Box::pin(cluster::run(self.clone())));
    }

    /// A refused directory takes this member out of everything at once, and for good.
    fn follow_refusal(&self) {
        let node = self.clone();
        let following = async move {
            let mut refused = node.greetings().refused();
            let stop = node.stopping();
            loop {
                let rejection = refused.borrow_and_update().clone();
                if let Some(rejection) = rejection {
                    node.0.state.send_replace(State::Refused(rejection));
                    for (id, partition) in node.partitions().all() {
                        node.partitions().remove(&id);
                        node.keepers().remove(&id);
                        partition.shutdown().await;
                    }
                    return;
                }
                tokio::select! {
                    changed = refused.changed() => if changed.is_err() { return },
                    () = stop.cancelled() => return,
                }
            }
        };
        self.env().spawn.spawn("refusal", Box::pin(following));
    }

    /// A disk that fails ends the process: what it acknowledged is on a majority, what it did not is unknown. A replica that
    /// only a newer program can read takes this one out of everything.
    fn follow_failures(&self) {
        let node = self.clone();
        let following = async move {
            let stop = node.stopping();
            loop {
                if let Err(rejection) = versions::check_replicas(&node) {
                    node.greetings().refuse_self(rejection);
                }
                if let Err(failure) = node.live() {
                    node.fail(failure);
                    return;
                }
                tokio::select! {
                    () = tokio::time::sleep(Duration::from_millis(limits::GREETING_MS)) => {}
                    () = stop.cancelled() => return,
                }
            }
        };
        self.env().spawn.spawn("failures", Box::pin(following));
    }

    /// Ends the process with an error.
    pub(crate) fn fail(&self, failure: String) {
        tracing::error!(failure, "this sidecar cannot go on");
        self.0.failed.send_replace(Some(End::Failed(failure)));
    }

    /// Ends the process, which is to be started again.
    pub(crate) fn begin_anew(&self, why: &str) {
        tracing::warn!(why, "this sidecar drops all that it has, and begins anew");
        self.0.failed.send_replace(Some(End::BeginsAnew(why.to_owned())));
    }

    /// Waits until the sidecar has stopped, or cannot go on.
    pub async fn wait(&self) -> Result<(), Error> {
        let mut failed = self.0.failed.subscribe();
        let stop = self.stopping();
        tokio::select! {
            failed = failed.wait_for(Option::is_some) => match failed {
                Ok(end) => match &*end {
                    Some(End::Failed(failure)) => Err(Error::LogFailed(failure.clone())),
                    Some(End::BeginsAnew(why)) => Err(Error::BeginsAnew(why.clone())),
                    None => Ok(()),
                },
                Err(_) => Ok(()),
            },
            () = stop.cancelled() => Ok(()),
        }
    }

    /// Hands over what this sidecar leads: its applications' leaderships first, then the partitions'. Returns when that
    /// is done or [`limits::DRAIN_MS_MAX`] have passed. Asked again, it waits for the first time's end.
    pub async fn drain(&self) {
        let mut done = self.0.draining.lock().await;
        if std::mem::replace(&mut *done, true) {
            return;
        }
        self.0.state.send_if_modified(|state| {
            let drains = !matches!(state, State::Refused(_));
            if drains {
                *state = State::Draining;
            }
            drains
        });
        self.greetings().leave();
        let handing_over = async {
            self.presences().drain().await;
            let transfers = self.handed_over().map(|(id, partition)| async move {
                let leading = partition.leadership().borrow().leading;
                let alone = self.peers().members().is_empty();
                if leading && !alone && !partition.transfer_away().await {
                    tracing::warn!(partition = %id, "the leadership could not be handed over");
                }
            });
            futures_util::future::join_all(transfers).await;
        };
        if tokio::time::timeout(Duration::from_millis(limits::DRAIN_MS_MAX), handing_over).await.is_err() {
            tracing::warn!("handing over took too long");
        }
    }

    /// The replicas whose lead others can take over from this one. A management group in memory has a successor once it has ended here.
    fn handed_over(&self) -> impl Iterator<Item = (PartitionId, Partition)> {
        let is_kept = cluster::is_in_memory(self);
        self.partitions().all().into_iter().filter(move |(id, _)| !(is_kept && id.group.is_system()))
    }

    /// Stops in good order: drains, waits out what leaders and holders of locks and tasks were told, ends sessions, closes the log.
    pub async fn stop(&self) {
        if self.0.stopped.swap(true, Ordering::AcqRel) {
            return;
        }
        self.drain().await;
        tokio::join!(self.presences().wait_out(), self.locks().wait_out(), self.tasks().wait_out());
        let deadline = Deadline::after_ms(self.env(), limits::TRY_MS_MAX);
        self.sessions().close(deadline).await;
        if self.config().local.kind == MemberKind::Ephemeral {
            cluster::forget(self, self.config().local.name.clone(), deadline).await;
        }
        let leaving = self.handed_over().map(|(_, partition)| async move { partition.leave().await });
        let leaving = futures_util::future::join_all(leaving);
        if tokio::time::timeout(Duration::from_millis(limits::TRY_MS_MAX), leaving).await.is_err() {
            tracing::info!("others find out by silence that the replicas have ended here");
        }
        for partition in self.partitions().close() {
            partition.shutdown().await;
        }
        if let Some(store) = &self.0.store {
            store.log.close().await;
        }
        self.0.ending.stopping.cancel();
        self.0.ending.wait().await;
    }

    /// The world.
    pub fn env(&self) -> &Env {
        &self.0.env
    }

    /// What it was started with.
    pub fn config(&self) -> &Config {
        &self.0.config
    }

    /// The random number of this process.
    pub fn run(&self) -> u64 {
        self.0.run
    }

    /// What its program knows.
    pub fn versions(&self) -> Versions {
        self.0.versions
    }

    /// Its state, followed.
    pub fn state(&self) -> watch::Receiver<State> {
        self.0.state.subscribe()
    }

    /// Moves to another state, unless it is refused for good or going down.
    pub(crate) fn set_state(&self, new: State) {
        let refused = self.is_refused();
        self.0.state.send_if_modified(|state| {
            let moves = !refused && *state != State::Draining && *state != new;
            if moves {
                tracing::info!(state = new.label(), reason = new.reason(), "state");
                *state = new;
            }
            moves
        });
    }

    /// Whether this directory is refused for good.
    pub(crate) fn is_refused(&self) -> bool {
        self.greetings().refused().borrow().is_some()
    }

    /// Whether requests from peers are answered here.
    pub(crate) fn serving(&self) -> Result<(), Rejection> {
        match &*self.0.state.borrow() {
            State::Refused(rejection) => Err(Rejection::new(ErrorCode::NoQuorum, rejection.message.clone())),
            _ => Ok(()),
        }
    }

    /// Routes requests to partitions.
    pub fn router(&self) -> &Router {
        &self.0.router
    }

    /// What replicas in memory need of the management group.
    pub(crate) fn registry(&self) -> &Arc<Management> {
        &self.0.registry
    }

    /// This sidecar's sessions.
    pub fn sessions(&self) -> &holder::Sessions {
        &self.0.sessions
    }

    /// The memberships of the applications beside this sidecar.
    pub fn presences(&self) -> &Presences {
        &self.0.presences
    }

    /// The locks of the applications beside this sidecar.
    pub fn locks(&self) -> &Locks {
        &self.0.locks
    }

    /// The consumers beside this sidecar, and the producers that wait.
    pub fn tasks(&self) -> &Tasks {
        &self.0.tasks
    }

    /// Messages to the members beside this sidecar, and of the applications there.
    pub fn messages(&self) -> &Messages {
        &self.0.messages
    }

    /// How this sidecar is called if it has no address.
    pub fn ways(&self) -> &Ways {
        &self.0.ways
    }

    /// Whether this sidecar opens ways to members itself, as no address of it is in the directory.
    pub fn is_reaching(&self) -> bool {
        self.config().local.kind == MemberKind::Ephemeral
    }

    /// Whether a sidecar of this name has an address, so that others dial it.
    pub fn is_dialled(&self, member: &MemberName) -> bool {
        let declared = self.config().members.get(member).is_some_and(|member| member.address.is_some());
        let view = self.directory().view();
        declared || view.is_ok_and(|view| view.directory.members.get(member).is_some_and(|it| !it.address.is_empty()))
    }

    /// What is known of the cluster.
    pub fn directory(&self) -> &Directory {
        &self.0.directory
    }

    /// What times the local replicas.
    pub(crate) fn ticker(&self) -> &Ticker {
        &self.0.ticker
    }

    /// When this sidecar's certificate ends, in Unix seconds, where an operator issues it.
    pub(crate) fn certificate_expires_s(&self) -> Option<u64> {
        self.0.issued.as_ref()?.expires_s()
    }

    /// Local replicas.
    pub fn partitions(&self) -> &Partitions {
        &self.0.partitions
    }

    /// Whom this member has met.
    pub(crate) fn greetings(&self) -> &Greetings {
        &self.0.greetings
    }

    /// Calls to peers.
    pub fn peers(&self) -> &Peers {
        &self.0.peers
    }

    /// The timers of local replicas.
    pub fn keepers(&self) -> &Keepers {
        &self.0.keepers
    }

    /// Who is to form the management group if there is none: those that are configured, or that have it, as the operator says.
    pub(crate) fn founders(&self) -> Vec<MemberName> {
        let told = self.0.issued.as_ref().map(|issued| issued.voters()).unwrap_or_default();
        match &self.0.config.management {
            Some(management) if told.is_empty() => management.members.clone(),
            Some(_) => told,
            None => Vec::new(),
        }
    }

    /// The data directory, on members that have one.
    pub(crate) fn store(&self) -> Option<&Store> {
        self.0.store.as_deref()
    }

    /// The declared partition groups that this process has seen.
    pub(crate) fn seen_groups(&self) -> MutexGuard<'_, cluster::Seen> {
        self.0.seen_groups.lock().expect("no panic while the lock is held")
    }

    /// The identity of its data directory.
    pub(crate) fn identity(&self) -> Identity {
        self.0.identities.identity()
    }

    /// The cluster as this sidecar sees it.
    pub fn status(&self) -> coterie_proto::v1::StatusResponse {
        status::of(self)
    }

    /// Cancelled when the process stops.
    pub fn stopping(&self) -> CancellationToken {
        self.0.ending.stopping.clone()
    }

    /// How connections of applications end.
    pub fn ending(&self) -> Ending {
        self.0.ending.clone()
    }

    /// Whether the log makes progress. Never a matter of quorum.
    pub fn live(&self) -> Result<(), String> {
        if let Some(store) = &self.0.store
            && let Some(failure) = store.log.failure()
        {
            return Err(failure);
        }
        for (id, partition) in self.0.partitions.all() {
            if let Some(failure) = partition.failed() {
                return Err(format!("partition {id}: {failure}"));
            }
        }
        Ok(())
    }

    /// False from the start until its replicas have caught up once, then true until it stops. Losing quorum or
    /// leadership changes nothing.
    pub fn ready(&self) -> Result<(), String> {
        let state = self.0.state.borrow().clone();
        if state == State::Draining {
            return Err("draining".to_owned());
        }
        if self.0.ready.load(Ordering::Acquire) {
            return Ok(());
        }
        if state != State::Running {
            return Err(format!("{}: {}", state.label(), state.reason()));
        }
        let view = self.directory().view().map_err(|rejection| rejection.message)?;
        if let Some(missing) = cluster::unmade(self, &view.directory) {
            return Err(format!("partition group {missing} is not formed yet"));
        }
        if let Some(conflict) = cluster::conflict(self) {
            return Err(conflict);
        }
        for id in cluster::replicas_of(self) {
            let Some(partition) = self.0.partitions.get(&id) else {
                return Err(format!("the replica of partition {id} is not open yet"));
            };
            if partition.silent_ms() > limits::STALE_MS {
                return Err(format!("the replica of partition {id} has not heard of a leader yet"));
            }
            if !partition.is_in_sync() || partition.machine_version() < versions::expected(self, &view) {
                return Err(format!("the replica of partition {id} does not have everything yet"));
            }
        }
        self.0.ready.store(true, Ordering::Release);
        Ok(())
    }

    /// Records a proposed formation, if it may be.
    pub(crate) fn take_formation(&self, proposal: peer::Formation) -> Result<(), Rejection> {
        let (Some(store), Some(_)) = (&self.0.store, &self.0.config.management) else {
            return Err(Rejection::new(
                ErrorCode::ExistsDifferently,
                format!("{} is not configured as a member of the management group", self.0.config.local.name),
            ));
        };
        let own = store.directory.identity();
        let has_log = store.has_log();
        let formation = formation::acceptable(&own, has_log, &self.founders(), &proposal)?;
        cluster::record_formation(store, formation)?;
        self.greetings().touch();
        Ok(())
    }
}

/// Listens on all of these that the machine has; one is enough.
async fn bind(
    env: &Env,
    what: &'static str,
    sockets: &[std::net::SocketAddr],
) -> Result<Vec<Box<dyn coterie_env::Listener>>, Error> {
    let mut listeners = Vec::new();
    let mut failed = None;
    for socket in sockets {
        match env.network.listen(&socket.to_string()).await {
            Ok(listener) => listeners.push(listener),
            Err(source) => {
                failed = failed.or(Some(Error::Listen { what, address: socket.to_string(), source }));
            }
        }
    }
    match failed {
        Some(error) if listeners.is_empty() => Err(error),
        _ => Ok(listeners),
    }
}
