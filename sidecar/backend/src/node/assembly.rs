//! Builds the parts of a sidecar, from the lowest layer up.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use coterie_core::config::{Config, Security};
use coterie_core::registry::MemberKind;
use coterie_core::{Rejection, Run};
use coterie_env::Env;
use coterie_replication::{Capacity, Ticker, Timing};
use coterie_store::data_dir::Volume;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::Inner;
use crate::applications::locks::Locks;
use crate::applications::messages::{self, Messages};
use crate::applications::presence::Presences;
use crate::applications::rate_limiters::RateLimiters;
use crate::applications::sessions::client;
use crate::applications::sessions::tracker::SessionTrackers;
use crate::applications::tasks::Tasks;
use crate::base::error::Error;
use crate::base::identity::{EphemeralIdentity, IdentityStore};
use crate::base::partitions::Partitions;
use crate::base::shutdown::Shutdown;
use crate::base::state::SidecarState;
use crate::base::traces::Tracer;
use crate::base::versions::Versions;
use crate::cluster::copies::AwaitedCopies;
use crate::cluster::declared_rules::Declarations;
use crate::cluster::diagnosis::Diagnosis;
use crate::cluster::parts::{LocalSidecar, PeerNetwork, ReplicaHost};
use crate::cluster::readiness::Probes;
use crate::cluster::status::StatusCollector;
use crate::cluster::tenancy::RulesLease;
use crate::cluster::topology::TopologyPublisher;
use crate::membership::peer_monitor::{LocalMember, PeerMonitor};
use crate::routing::cluster_view::ClusterView;
use crate::routing::management_client::ManagementClient;
use crate::routing::router::{DeclaredPartitionGroups, Router};
use crate::services::rights::Authorizer;
use crate::storage::{self, Sizes};
use crate::transport::client::{Peers, Sender};
use crate::transport::issued::IssuedCertificate;
use crate::transport::liveness::RouteTimers;
use crate::transport::reverse_links::ReverseLinks;
use crate::transport::tls::Tls;

/// Opens the data directory, gets the certificates and builds the parts. Only the timers of the ticker and of the
/// capacity monitor start. Also returns why the data directory is unusable, if it is.
pub(super) async fn assemble(
    env: Env,
    config: Config,
    data_directory: &Path,
    sizes: Sizes,
    versions: Versions,
) -> Result<(Inner, Option<Rejection>), Error> {
    let run = env.random.next_u64();
    let (store, refusal) = storage::open(&env, &config, data_directory, sizes).await?;
    let identity_store: Arc<dyn IdentityStore> = match &store {
        Some(store) => store.clone(),
        None => Arc::new(EphemeralIdentity::new(&config.cluster, &config.local.name)),
    };
    let issued = IssuedCertificate::from_config(&env, &config, data_directory);
    if let Some(issued) = &issued {
        let is_empty = store.is_some() && identity_store.identity().cluster_id.is_none();
        issued.wait_for_first(is_empty).await.map_err(Error::NoCertificate)?;
    }
    if let Some(store) = &store {
        store.origin.check(match &issued {
            Some(issued) => {
                issued.identify_volume(&store.origin.recorded.volume).await.map_err(Error::UnknownVolume)?
            }
            None => {
                let named = Some(config.volume_id.clone()).filter(|id| !id.is_empty());
                let id = named.unwrap_or_else(|| store.origin.unnamed_volume_id());
                Volume { id, min_timeline: config.min_timeline, ..Volume::default() }
            }
        });
    }
    let tls = Tls::from_config(&env, &config.security, issued.as_deref().map(IssuedCertificate::files))
        .map_err(Error::ReadCertificates)?;
    let sender = Sender { node: identity_store.identity().node_id, run, wire: versions.wire };
    let partitions = Partitions::default();
    let (is_client, timing) = (config.local.kind == MemberKind::Ephemeral, Timing::from(config.timing));
    let ticker = if is_client { Ticker::without_ticks(timing) } else { Ticker::start(&env, timing) };
    let capacity = match is_client {
        true => Capacity::unmonitored(),
        false => Capacity::start(&env, ticker.clone(), store.as_ref().map(|store| store.log.clone())),
    };
    capacity.refresh(&env);
    let own = LocalMember {
        run,
        versions,
        address: config.local.address.as_ref().map(ToString::to_string).unwrap_or_default(),
        zone: config.local.zone.clone(),
        voter: config.local.kind == MemberKind::Persistent,
        timing: config.timing,
        session_timeout_ms: config.session_timeout_ms,
        voters: config.management.as_ref().map(|group| group.members.clone()).unwrap_or_default(),
        marks: store.as_ref().map(|store| store.marks.clone()).unwrap_or_default(),
        partitions: partitions.clone(),
    };
    let plaintext = config.security == Security::PlaintextAnywhere;
    let stopping = CancellationToken::new();
    let timers = if is_client { RouteTimers::of_client(config.session_timeout_ms) } else { RouteTimers::MEMBER };
    let peers = Peers::new(&env, tls.clone(), plaintext, sender, timers, &stopping);
    let peer_monitor = PeerMonitor::new(&env, own, identity_store.clone());
    let (cluster_view, session_trackers) = (ClusterView::default(), SessionTrackers::default());
    let name = &config.local.name;
    let declared = DeclaredPartitionGroups {
        default: crate::cluster::default_group::from_config(&config),
        names: config.partition_groups.keys().cloned().collect(),
        awaits_restore: config.awaits_restore,
    };
    let tracer = if config.collector.is_some() { Tracer::recording(&env) } else { Tracer::default() };
    let router =
        Router::new(&env, name.clone(), declared, partitions.clone(), peers.clone(), cluster_view.clone(), tracer);
    let management_client = Arc::new(ManagementClient::new(Run(run), router.clone()));
    let sessions = client::Sessions::new(client::SessionsParts {
        env: env.clone(),
        own: name.clone(),
        incarnation: run,
        ttl_ms: config.session_timeout_ms,
        router: router.clone(),
        cluster_view: cluster_view.clone(),
        partitions: partitions.clone(),
        trackers: session_trackers.clone(),
        peers: peers.clone(),
        stopping: stopping.clone(),
    });
    let presences = Presences::new(&env, router.clone(), sessions.clone(), &stopping);
    let locks = Locks::new(&env, router.clone(), sessions.clone(), &stopping);
    let messages = Messages::new(messages::MessagesParts {
        env: env.clone(),
        own: name.clone(),
        run,
        router: router.clone(),
        presences: presences.clone(),
        peers: peers.clone(),
        stopping: stopping.clone(),
    });
    let tasks = Tasks::new(&env, router.clone(), sessions.clone(), &stopping);
    let rate_limiters = RateLimiters::new(&env, router.clone(), peers.clone());
    let sidecar = Arc::new(LocalSidecar {
        env,
        config,
        versions,
        run,
        ticker,
        store,
        identity_store,
        issued,
        state: watch::Sender::new(SidecarState::Starting),
        refusals: peer_monitor.clone(),
        stopping: stopping.clone(),
        failed: watch::Sender::new(None),
    });
    let (owner, transport) = (sidecar.clone(), peers.clone());
    let host = Arc::new(ReplicaHost { partitions: partitions.clone(), session_trackers, capacity, owner, transport });
    let network = Arc::new(PeerNetwork { peers, peer_monitor, own: sidecar.clone() });

    let declarations = Arc::new(Declarations::new(sidecar.clone(), router.clone()));
    let rules_lease = Arc::new(RulesLease {
        sidecar: sidecar.clone(),
        host: host.clone(),
        cluster_view: cluster_view.clone(),
        declarations: declarations.clone(),
        valid_until_ms: Default::default(),
    });
    let authorizer = Arc::new(Authorizer { rules_lease: rules_lease.clone(), partitions, router: router.clone() });

    let (diagnosis, awaited_copies) = (Arc::<Diagnosis>::default(), Arc::<AwaitedCopies>::default());
    let status = Arc::new(StatusCollector {
        sidecar: sidecar.clone(),
        host: host.clone(),
        network: network.clone(),
        cluster_view: cluster_view.clone(),
        diagnosis: diagnosis.clone(),
        awaited_copies: awaited_copies.clone(),
    });
    let probes = Probes {
        sidecar: sidecar.clone(),
        host: host.clone(),
        network: network.clone(),
        cluster_view,
        declarations: declarations.clone(),
        awaited_copies: awaited_copies.clone(),
        was_ready: Default::default(),
        caught_up_ms: Default::default(),
    };

    let inner = Inner {
        sidecar,
        host,
        network,
        router,
        management_client,
        declarations,
        rules_lease,
        authorizer,
        diagnosis,
        awaited_copies,
        staging: Arc::default(),
        sent_views: Arc::default(),
        status,
        probes,
        reverse_links: is_client.then(ReverseLinks::default),
        topology: TopologyPublisher::default(),
        sessions,
        presences,
        locks,
        tasks,
        messages,
        rate_limiters,
        tls,
        shutdown: Shutdown { stopping, ..Shutdown::default() },
        draining: tokio::sync::Mutex::new(false),
        stopped: AtomicBool::new(false),
    };
    Ok((inner, refusal))
}
