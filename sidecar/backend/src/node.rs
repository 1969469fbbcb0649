//! Starts, drains and stops the parts of the backend.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use coterie_core::config::Config;
use coterie_core::{PartitionId, Rejection};
use coterie_env::Env;
use coterie_env::spawn::BoxFuture;
use coterie_proto::v1;
use coterie_replication::Partition;
use futures_util::{TryFutureExt as _, future};

use crate::api_backend::{Backend, Lifecycle};
use crate::applications::locks::Locks;
use crate::applications::messages::Messages;
use crate::applications::presence::Presences;
use crate::applications::rate_limiters::RateLimiters;
use crate::applications::sessions::Sessions;
use crate::applications::tasks::Tasks;
use crate::base::limits;
use crate::base::shutdown::Shutdown;
use crate::base::state::SidecarState;
use crate::base::versions::Versions;
use crate::cluster::copies::AwaitedCopies;
use crate::cluster::declared_rules::Declarations;
use crate::cluster::diagnosis::Diagnosis;
use crate::cluster::parts::{ExitReason, LocalSidecar, PeerNetwork, ReplicaHost};
use crate::cluster::readiness::Probes;
use crate::cluster::registry_changes::SentViews;
use crate::cluster::staging::Staging;
use crate::cluster::status::StatusCollector;
use crate::cluster::tenancy::RulesLease;
use crate::cluster::topology::{TopologyPublisher, TopologySource};
use crate::cluster::{self, versions};
use crate::routing::management_client::ManagementClient;
use crate::routing::router::Router;
use crate::services::rights::Authorizer;
use crate::services::{admin, backups, peer};
use crate::transport::otlp;
use crate::transport::reverse_links::ReverseLinks;
use crate::transport::tls::Tls;

mod assembly;
mod duties;

pub use crate::base::error::Error;
pub use crate::storage::Sizes;

/// A running sidecar, apart from its application API and its health port. Cheap to clone.
#[derive(Clone)]
pub struct BackendNode(Arc<Inner>);

struct Inner {
    sidecar: Arc<LocalSidecar>,
    host: Arc<ReplicaHost>,
    network: Arc<PeerNetwork>,
    router: Router,
    management_client: Arc<ManagementClient>,
    declarations: Arc<Declarations>,
    rules_lease: Arc<RulesLease>,
    authorizer: Arc<Authorizer>,
    diagnosis: Arc<Diagnosis>,
    awaited_copies: Arc<AwaitedCopies>,
    staging: Arc<Staging>,
    sent_views: Arc<SentViews>,
    status: Arc<StatusCollector>,
    probes: Probes,
    sessions: Sessions,
    presences: Presences,
    locks: Locks,
    tasks: Tasks,
    messages: Messages,
    rate_limiters: RateLimiters,
    tls: Option<Arc<Tls>>,
    /// Present on a sidecar without an address, which opens reverse links itself.
    reverse_links: Option<ReverseLinks>,
    topology: TopologyPublisher,
    shutdown: Shutdown,
    draining: tokio::sync::Mutex<bool>,
    stopped: AtomicBool,
}

impl Inner {
    fn spawn_until_stop(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        self.network.peers.spawn_until_stop(name, Box::pin(task));
    }
}

impl BackendNode {
    /// Opens the data directory and serves peers. Also returns why that directory is unusable, for [`Self::join`].
    pub fn open(
        env: Env,
        config: Config,
        data_directory: PathBuf,
        sizes: Sizes,
        versions: Versions,
    ) -> future::BoxFuture<'static, Result<(Self, Option<Rejection>), Error>> {
        // An `async fn` is compiled in the crate that awaits it. The box keeps the peer services in this one.
        Box::pin(async move {
            let (inner, refusal) = Box::pin(assembly::assemble(env, config, &data_directory, sizes, versions)).await?;
            let node = Self(Arc::new(inner));
            let Inner { sidecar, network, .. } = &*node.0;
            for (name, member) in &sidecar.config.members {
                // A member that is not initial becomes known when it connects.
                if let Some(address) = member.address.as_ref().filter(|_| member.is_initial && name != sidecar.name()) {
                    network.peers.set_address(name, &address.to_string());
                }
            }
            node.serve_peers().await?;
            Ok((node, refusal))
        })
    }

    /// Starts to join or form the cluster, unless there is a refusal.
    pub fn join(&self, refusal: Option<Rejection>) {
        let Inner { sidecar, network, router, .. } = &*self.0;
        otlp::start(&sidecar.env, &sidecar.config, router.tracer(), &self.0.shutdown);
        if let (Some(issued), Some(tls)) = (&sidecar.issued, &self.0.tls) {
            sidecar.spawn("certificate", Arc::clone(issued).run(Arc::clone(tls), sidecar.stopping()));
        }
        match refusal {
            Some(rejection) => network.peer_monitor.refuse_self(rejection),
            None => self.join_cluster(),
        }
        sidecar.spawn("refusal", self.clone().watch_refusal());
        if !sidecar.is_client() {
            sidecar.spawn("failures", self.clone().watch_failures());
        }
    }

    async fn serve_peers(&self) -> Result<(), Error> {
        let Inner { sidecar, tls, .. } = &*self.0;
        let (env, config) = (&sidecar.env, &sidecar.config);
        let Some(listen) = config.peer else { return Ok(()) };

        for listener in bind(env, "peers", &listen.sockets()).await? {
            let serving =
                peer::serve(self.peer_service(), self.admin_service(), self.backup_service(), listener, tls.clone());
            let failing = sidecar.clone();
            sidecar.spawn("peers", serving.unwrap_or_else(move |error| failing.fail(format!("serve peers: {error}"))));
        }
        Ok(())
    }

    fn join_cluster(&self) {
        let Inner { sidecar, host, network, router, diagnosis, .. } = &*self.0;
        if let Some(links) = self.0.reverse_links.clone() {
            self.0.spawn_until_stop("reverse-links", peer::reverse_links::run(self.peer_service(), links));
        } else {
            let (peers, ticker) = (network.peers.clone(), sidecar.ticker.clone());
            sidecar.spawn("peer-monitor", network.peer_monitor.clone().run(peers, ticker, sidecar.stopping()));
            let source = TopologySource {
                sidecar: sidecar.clone(),
                host: host.clone(),
                network: network.clone(),
                cluster_view: router.cluster_view().clone(),
                diagnosis: diagnosis.clone(),
            };
            self.0.spawn_until_stop("topology", source.run(self.0.topology.clone()));
        }

        self.0.spawn_until_stop("route-order", network.peers.clone().forget_silent_senders());
        let (management_client, stop) = (self.0.management_client.clone(), sidecar.stopping());
        sidecar.spawn("confirmations", async move { management_client.run_confirmations(stop).await });
        sidecar.spawn("cluster", duties::run(self.0.clone()));
    }

    /// Closes all replicas as soon as the data directory is refused.
    async fn watch_refusal(self) {
        let Inner { sidecar, host, network, .. } = &*self.0;
        let (mut refused, stop) = (network.peer_monitor.refused(), sidecar.stopping());
        if !sidecar.is_refused() {
            tokio::select! {
                _ = refused.changed() => {}
                () = stop.cancelled() => return,
            }
        }
        let Some(rejection) = refused.borrow().clone() else { return };
        sidecar.state.send_replace(SidecarState::Refused(rejection));
        for (id, partition) in host.partitions.all() {
            host.close_replica(&id, partition).await;
        }
    }

    /// Checks the local replicas periodically. A disk failure ends the process: acknowledged writes are on a majority,
    /// and the others are unknown. State that only a newer binary can read makes this member refuse itself.
    async fn watch_failures(self) {
        let Inner { sidecar, host, network, .. } = &*self.0;
        let stop = sidecar.stopping();
        loop {
            if let Err(rejection) = versions::check_replicas(host) {
                network.peer_monitor.refuse_self(rejection);
            }
            if let Err(failure) = self.live() {
                sidecar.fail(failure);
                return;
            }
            tokio::select! {
                () = sidecar.ticker.next_multiple(Duration::from_millis(limits::HELLO_INTERVAL_MS)) => {}
                () = stop.cancelled() => return,
            }
        }
    }

    /// Waits until the sidecar has stopped or failed.
    pub async fn wait(&self) -> Result<(), Error> {
        let mut failed = self.sidecar().failed.subscribe();
        let stop = self.sidecar().stopping();
        tokio::select! {
            reason = failed.wait_for(Option::is_some) => match reason.as_deref() {
                Ok(Some(ExitReason::Failed(failure))) => Err(Error::Fatal(failure.clone())),
                Ok(Some(ExitReason::Restart(why))) => Err(Error::Restart(why.clone())),
                Ok(None) | Err(_) => Ok(()),
            },
            () = stop.cancelled() => Ok(()),
        }
    }

    /// Hands over the work of the local applications, then the leaderships of the partitions. Returns when that is done or
    /// after [`limits::DRAIN_MS_MAX`]. A second call waits for the first.
    pub async fn drain(&self) {
        let mut done = self.0.draining.lock().await;
        if std::mem::replace(&mut *done, true) {
            return;
        }
        self.sidecar().state.send_if_modified(|state| {
            let drains = !matches!(state, SidecarState::Refused(_));
            if drains {
                *state = SidecarState::Draining;
            }
            drains
        });
        self.network().peer_monitor.announce_stop();
        let transfers_done = async {
            future::join(self.0.tasks.drain_all(), self.0.presences.drain()).await;
            let transfers = self.transferable().map(|(id, partition)| async move {
                let alone = self.network().peers.members().is_empty();
                if partition.is_leading() && !alone && !partition.transfer_leadership().await {
                    tracing::warn!(partition = %id, "leadership transfer failed during drain");
                }
            });
            future::join_all(transfers).await;
        };
        if tokio::time::timeout(Duration::from_millis(limits::DRAIN_MS_MAX), transfers_done).await.is_err() {
            tracing::warn!("drain timed out");
        }
    }

    /// Returns the replicas whose leadership can be transferred. An in-memory management group picks a successor only
    /// after its leader has stopped.
    fn transferable(&self) -> impl Iterator<Item = (PartitionId, Partition)> {
        let is_kept = cluster::voters::is_in_memory(self.sidecar(), self.router().cluster_view());
        self.host().partitions.all().into_iter().filter(move |(id, _)| !(is_kept && id.group.is_system()))
    }

    /// Stops gracefully: drains, waits until the leases of local leaders, lock holders and consumers expire, closes the
    /// sessions and closes the log.
    pub fn stop(&self) -> future::BoxFuture<'_, ()> {
        Box::pin(self.stop_parts())
    }

    async fn stop_parts(&self) {
        if self.0.stopped.swap(true, Ordering::AcqRel) {
            return;
        }
        self.drain().await;
        tokio::join!(self.0.presences.wait_out(), self.0.locks.wait_out(), self.0.tasks.wait_out());
        let deadline = self.router().attempt_deadline();
        self.0.sessions.close(deadline).await;
        if self.sidecar().is_client() {
            cluster::clients::unregister(self.router(), self.sidecar().name().clone(), deadline).await;
        }
        let leaving = self.transferable().map(|(_, partition)| async move { partition.leave().await });
        let leaving = future::join_all(leaving);
        if tokio::time::timeout(self.network().peers.with_round_trips(limits::ATTEMPT_MS_MAX), leaving).await.is_err() {
            tracing::info!("leaving the in-sync sets timed out, peers will detect the stop by timeout");
        }
        for partition in self.host().partitions.close() {
            partition.shutdown().await;
        }
        if let Some(store) = &self.sidecar().store {
            store.log.close().await;
        }
        cluster::copies::renew_origin(self.sidecar()).await;
        self.0.shutdown.stopping.cancel();
        self.0.shutdown.wait().await;
    }

    /// Returns who this sidecar is, and its state.
    pub fn sidecar(&self) -> &LocalSidecar {
        &self.0.sidecar
    }

    /// Returns the local replicas.
    pub fn host(&self) -> &ReplicaHost {
        &self.0.host
    }

    /// Returns the peers.
    pub fn network(&self) -> &PeerNetwork {
        &self.0.network
    }

    /// Returns the router.
    pub fn router(&self) -> &Router {
        &self.0.router
    }

    /// Returns what builds the status and its parts.
    pub fn status_collector(&self) -> &StatusCollector {
        &self.0.status
    }

    /// Returns the certificates for peers, unless they use plaintext.
    pub fn tls(&self) -> Option<&Arc<Tls>> {
        self.0.tls.as_ref()
    }

    /// Returns the signal and the tasks of a graceful stop.
    pub fn shutdown(&self) -> &Shutdown {
        &self.0.shutdown
    }

    /// Returns the locks that the applications of this sidecar hold or wait for.
    pub fn locks(&self) -> &Locks {
        &self.0.locks
    }

    /// Returns the cluster as this sidecar sees it.
    pub fn status(&self) -> v1::StatusResponse {
        self.0.status.collect()
    }

    /// Answers the liveness probe.
    pub fn live(&self) -> Result<(), String> {
        self.0.probes.live()
    }

    /// Answers the readiness probe.
    pub fn ready(&self) -> Result<(), String> {
        self.0.probes.ready()
    }

    /// Collects the parts that the application API runs on.
    pub fn api_backend(&self) -> Backend {
        let Inner { sidecar, router, presences, sessions, locks, tasks, messages, reverse_links, .. } = &*self.0;
        Backend {
            env: sidecar.env.clone(),
            router: router.clone(),
            cluster_view: router.cluster_view().clone(),
            presences: presences.clone(),
            sessions: sessions.clone(),
            locks: locks.clone(),
            tasks: tasks.clone(),
            messages: messages.clone(),
            rate_limiters: self.0.rate_limiters.clone(),
            reverse_links: reverse_links.clone(),
            session_timeout_ms: sidecar.config.session_timeout_ms,
            state: sidecar.state(),
            stopping: sidecar.stopping(),
            lifecycle: Arc::new(self.clone()),
        }
    }

    fn peer_service(&self) -> peer::Service {
        let node = &*self.0;
        peer::Service {
            sidecar: node.sidecar.clone(),
            host: node.host.clone(),
            network: node.network.clone(),
            router: node.router.clone(),
            rules_lease: node.rules_lease.clone(),
            authorizer: node.authorizer.clone(),
            diagnosis: node.diagnosis.clone(),
            sent_views: node.sent_views.clone(),
            messages: node.messages.clone(),
            rate_limiters: node.rate_limiters.clone(),
            topology: node.topology.clone(),
            withdrawals: Default::default(),
        }
    }

    fn admin_service(&self) -> admin::Service {
        let node = &*self.0;
        admin::Service {
            sidecar: node.sidecar.clone(),
            host: node.host.clone(),
            network: node.network.clone(),
            router: node.router.clone(),
            authorizer: node.authorizer.clone(),
            diagnosis: node.diagnosis.clone(),
            status: node.status.clone(),
            presences: node.presences.clone(),
        }
    }

    fn backup_service(&self) -> backups::Service {
        let node = &*self.0;
        backups::Service {
            sidecar: node.sidecar.clone(),
            host: node.host.clone(),
            network: node.network.clone(),
            router: node.router.clone(),
            declarations: node.declarations.clone(),
            authorizer: node.authorizer.clone(),
            staging: node.staging.clone(),
            exports: Arc::new(tokio::sync::Semaphore::new(limits::EXPORTS_MAX)),
        }
    }
}

impl Lifecycle for BackendNode {
    fn status(&self) -> future::BoxFuture<'_, v1::StatusResponse> {
        Box::pin(self.0.status.collect_with_peers())
    }

    fn drain(&self) -> BoxFuture {
        let node = self.clone();
        Box::pin(async move { Self::drain(&node).await })
    }
}

/// Binds every address that this machine has. One is enough, unless another program has the port on IPv4's loopback,
/// where the SDKs would call it.
pub async fn bind(
    env: &Env,
    what: &'static str,
    sockets: &[SocketAddr],
) -> Result<Vec<Box<dyn coterie_env::Listener>>, Error> {
    let mut listeners = Vec::new();
    let mut failed = None;
    for socket in sockets {
        let error = |source| Error::Listen { what, address: socket.to_string(), source };
        match env.network.listen(&socket.to_string()).await {
            Ok(listener) => listeners.push(listener),
            Err(source) if source.kind() == io::ErrorKind::AddrInUse && socket.ip() == Ipv4Addr::LOCALHOST => {
                let advice = format!("{source}; stop the program that has it, or choose another port");
                return Err(error(io::Error::new(source.kind(), advice)));
            }
            Err(source) => failed = failed.or(Some(error(source))),
        }
    }
    match failed {
        Some(error) if listeners.is_empty() => Err(error),
        _ => Ok(listeners),
    }
}
