//! How the parts of a sidecar know each other.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use coterie_core::Run;
use coterie_core::command::MemberKind;
use coterie_core::config::{Config, Security};
use coterie_env::Env;
use coterie_replication::{Capacity, Ticker, Timing};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::{Inner, Node};
use crate::api::serve::Ending;
use crate::directory::Directory;
use crate::greetings::{Greetings, Own};
use crate::identities::Identities;
use crate::locks::Locks;
use crate::messages::{self, Messages};
use crate::partitions::Partitions;
use crate::peers::client::{Peers, Sender};
use crate::peers::issued::Issued;
use crate::peers::reach::Ways;
use crate::peers::tls::Tls;
use crate::presence::Presences;
use crate::registry::Management;
use crate::router::{Declared, Router};
use crate::sessions::holder;
use crate::sessions::keeper::Keepers;
use crate::state::State;
use crate::tasks::Tasks;
use crate::versions::Versions;
use crate::volume::Store;

/// What a sidecar is made of.
pub(super) struct Assembly {
    pub(super) env: Env,
    pub(super) config: Config,
    pub(super) run: u64,
    pub(super) versions: Versions,
    pub(super) store: Option<Arc<Store>>,
    pub(super) identities: Arc<dyn Identities>,
    pub(super) tls: Option<Arc<Tls>>,
    pub(super) issued: Option<Arc<Issued>>,
}

/// Puts the parts together; nothing runs yet but the timers of the ticker and the capacity.
pub(super) fn assemble(assembly: Assembly) -> Inner {
    let Assembly { env, config, run, versions, store, identities, tls, issued } = assembly;
    let sender = Sender { node: identities.identity().node_id, run, wire: versions.wire };
    let partitions = Partitions::default();
    let ticker = Ticker::start(&env, Timing::from(config.timing));
    let capacity = Capacity::start(&env, store.as_ref().map(|store| store.log.clone()));
    let own = Own {
        run,
        versions,
        address: config.local.address.as_ref().map(ToString::to_string).unwrap_or_default(),
        zone: config.local.zone.clone(),
        voter: config.local.kind == MemberKind::Persistent,
        timing: config.timing,
        seats: config.management.as_ref().map(|group| group.members.clone()).unwrap_or_default(),
        marks: store.as_ref().map(|store| store.marks.clone()).unwrap_or_default(),
        partitions: partitions.clone(),
    };
    let plaintext = config.security == Security::PlaintextAnywhere;
    let stopping = CancellationToken::new();
    let peers = Peers::new(&env, tls, plaintext, sender, &stopping);
    let greetings = Greetings::new(&env, own, identities.clone());
    let (directory, keepers) = (Directory::default(), Keepers::default());
    let router = Router::new(
        &env,
        config.local.name.clone(),
        Declared {
            default: crate::cluster::default_group::of_file(&config),
            names: config.partition_groups.keys().cloned().collect(),
        },
        partitions.clone(),
        peers.clone(),
        directory.clone(),
    );
    let registry = Arc::new(Management::new(&env, config.local.name.clone(), Run(run), router.clone()));
    let sessions = holder::Sessions::new(holder::Parts {
        env: env.clone(),
        own: config.local.name.clone(),
        incarnation: run,
        ttl_ms: config.session_timeout_ms,
        router: router.clone(),
        directory: directory.clone(),
        partitions: partitions.clone(),
        keepers: keepers.clone(),
        peers: peers.clone(),
        stopping: stopping.clone(),
    });
    let presences = Presences::new(&env, router.clone(), sessions.clone(), &stopping);
    let locks = Locks::new(&env, router.clone(), sessions.clone(), &stopping);
    let messages = Messages::new(messages::Parts {
        env: env.clone(),
        own: config.local.name.clone(),
        run,
        router: router.clone(),
        presences: presences.clone(),
        peers: peers.clone(),
        stopping: stopping.clone(),
    });
    let tasks = Tasks::new(&env, router.clone(), sessions.clone(), &stopping);
    Inner {
        env,
        config,
        run,
        versions,
        store,
        identities,
        state: watch::Sender::new(State::Starting),
        issued,
        peers,
        greetings,
        directory,
        partitions,
        ticker,
        capacity,
        keepers,
        router,
        registry,
        sessions,
        presences,
        locks,
        tasks,
        messages,
        ways: Ways::default(),
        ending: Ending { stopping, ..Ending::default() },
        failed: watch::Sender::new(None),
        ready: AtomicBool::new(false),
        seen_groups: std::sync::Mutex::default(),
        draining: tokio::sync::Mutex::new(false),
        stopped: AtomicBool::new(false),
    }
}

impl Node {
    /// The memory and the volume that all replicas share.
    pub(crate) fn capacity(&self) -> &Capacity {
        &self.0.capacity
    }
}
