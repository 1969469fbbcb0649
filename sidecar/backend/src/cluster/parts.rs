//! The parts that many duties use: this sidecar, its replicas and its peers. State of one duty lives with that duty.

use std::sync::Arc;

use coterie_core::config::Config;
use coterie_core::registry::MemberKind;
use coterie_core::{ErrorCode, MemberName, NodeId, PartitionId, Rejection, Run};
use coterie_env::Env;
use coterie_replication::{Capacity, ConfigurationManager, InitialState, MemoryOptions, Options, Partition, Ticker};
use coterie_store::data_dir::Identity;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::applications::sessions::tracker::SessionTrackers;
use crate::base::identity::IdentityStore;
use crate::base::partitions::Partitions;
use crate::base::state::SidecarState;
use crate::base::versions::Versions;
use crate::membership::peer_monitor::PeerMonitor;
use crate::storage::Storage;
use crate::transport::client::Peers;
use crate::transport::issued::IssuedCertificate;

/// Why the process must exit.
#[derive(Clone)]
pub(crate) enum ExitReason {
    Failed(String),
    Restart(String),
}

/// This process: its configuration, its data directory and its state.
pub struct LocalSidecar {
    /// The clock, disk, network and randomness.
    pub env: Env,
    /// The validated configuration.
    pub config: Config,
    /// The versions that this binary supports.
    pub versions: Versions,
    /// The random ID of this process lifetime.
    pub(crate) run: u64,
    /// The timer that the replicas and the periodic duties share.
    pub(crate) ticker: Ticker,
    pub(crate) store: Option<Arc<Storage>>,
    pub(crate) identity_store: Arc<dyn IdentityStore>,
    pub(crate) issued: Option<Arc<IssuedCertificate>>,
    pub(crate) state: watch::Sender<SidecarState>,
    /// Knows whether peers refuse this sidecar, which overrides its state.
    pub(crate) refusals: PeerMonitor,
    pub(crate) stopping: CancellationToken,
    pub(crate) failed: watch::Sender<Option<ExitReason>>,
}

impl LocalSidecar {
    /// Returns this member's name.
    pub fn name(&self) -> &MemberName {
        &self.config.local.name
    }

    /// Returns whether this is a client sidecar.
    pub fn is_client(&self) -> bool {
        self.config.local.kind == MemberKind::Ephemeral
    }

    /// Returns the identity of the data directory.
    pub(crate) fn identity(&self) -> Identity {
        self.identity_store.identity()
    }

    /// Returns this member's name and node ID, as the registry lists a replica.
    pub(crate) fn own_replica(&self) -> (MemberName, NodeId) {
        (self.name().clone(), NodeId(self.identity().node_id))
    }

    /// Returns the storage, if this member has a volume.
    pub(crate) fn store(&self) -> Option<&Storage> {
        self.store.as_deref()
    }

    /// Returns when the certificate expires, in Unix seconds, if an operator issues it.
    pub fn certificate_expires_s(&self) -> Option<u64> {
        self.issued.as_ref()?.expires_s()
    }

    /// Returns the metrics token of a sidecar that runs under the operator.
    pub fn metrics_token(&self) -> Option<&str> {
        self.issued.as_ref()?.metrics_token()
    }

    /// Returns the members that the configuration lists for the management group.
    pub(crate) fn listed_voters(&self) -> &[MemberName] {
        self.config.management.as_ref().map_or(&[], |group| &group.members)
    }

    /// Returns the members that form the management group if none exists: the voters that the operator reports, or else
    /// the configured ones.
    pub(crate) fn founders(&self) -> Vec<MemberName> {
        let reported = self.issued.as_ref().map(|issued| issued.voters()).unwrap_or_default();
        if reported.is_empty() || self.config.management.is_none() { self.listed_voters().to_vec() } else { reported }
    }

    /// Runs a task.
    pub(crate) fn spawn(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        self.env.spawn.spawn(name, Box::pin(task));
    }

    /// Subscribes to the sidecar's state.
    pub fn state(&self) -> watch::Receiver<SidecarState> {
        self.state.subscribe()
    }

    /// Changes the state, unless the sidecar is refused permanently or is draining.
    pub(crate) fn set_state(&self, new: SidecarState) {
        let refused = self.is_refused();
        self.state.send_if_modified(|state| {
            let moves = !refused && *state != SidecarState::Draining && *state != new;
            if moves {
                tracing::info!(state = new.label(), reason = new.reason(), "state");
                *state = new;
            }
            moves
        });
    }

    /// Reports what this member waits for, or that a peer refuses it temporarily.
    pub(crate) fn set_waiting(&self, awaited: SidecarState) {
        self.set_state(self.refusals.temporary_refusal().map_or(awaited, SidecarState::Refused));
    }

    /// Returns whether the cluster has refused this data directory permanently.
    pub(crate) fn is_refused(&self) -> bool {
        self.refusals.refused().borrow().is_some()
    }

    /// Fails if this member must not answer requests of peers.
    pub(crate) fn serving(&self) -> Result<(), Rejection> {
        match &*self.state.borrow() {
            SidecarState::Refused(rejection) => Err(Rejection::new(ErrorCode::NoQuorum, rejection.message.clone())),
            _ => Ok(()),
        }
    }

    /// Returns a token that is cancelled when the process stops.
    pub fn stopping(&self) -> CancellationToken {
        self.stopping.clone()
    }

    /// Makes the process exit with an error.
    pub(crate) fn fail(&self, failure: String) {
        tracing::error!(failure, "fatal error, sidecar exits");
        self.failed.send_replace(Some(ExitReason::Failed(failure)));
    }

    /// Makes the process restart, without what it holds in memory. The caller logs why.
    pub(crate) fn restart(&self, why: &str) {
        self.failed.send_replace(Some(ExitReason::Restart(why.to_owned())));
    }
}

/// The local replicas, and what they run on.
pub struct ReplicaHost {
    /// The open replicas.
    pub partitions: Partitions,
    /// The session tracker of each.
    pub session_trackers: SessionTrackers,
    /// The memory and the volume that they share.
    pub capacity: Capacity,
    pub(crate) owner: Arc<LocalSidecar>,
    pub(crate) transport: Peers,
}

impl ReplicaHost {
    /// Returns the local replica of the management group, if one is open.
    pub(crate) fn management_replica(&self) -> Option<Partition> {
        self.partitions.get(&PartitionId::system())
    }

    /// Takes a local replica out of service and shuts it down.
    pub(crate) async fn close_replica(&self, id: &PartitionId, replica: Partition) {
        self.partitions.remove(id);
        self.session_trackers.remove(id);
        replica.shutdown().await;
    }

    /// Returns the options of a local Raft replica.
    pub(super) fn replica_options(&self, store: &Storage, id: &PartitionId, generation: u64) -> Options {
        Options {
            env: self.owner.env.clone(),
            id: id.clone(),
            node: NodeId(store.data_dir.identity().node_id),
            member: self.owner.name().clone(),
            generation,
            log: store.log.clone(),
            snapshots: store.snapshots.clone(),
            transport: Arc::new(self.transport.clone()),
            ticker: self.owner.ticker.clone(),
            capacity: self.capacity.clone(),
            snapshot_entries: store.sizes.snapshot_entries,
            machine_version: self.owner.versions.machine,
        }
    }

    /// Returns the default options of an in-memory replica: empty, synchronous, and allowed to serve alone.
    pub(super) fn memory_options(
        &self,
        id: &PartitionId,
        generation: u64,
        registry: Arc<dyn ConfigurationManager>,
    ) -> MemoryOptions {
        MemoryOptions {
            env: self.owner.env.clone(),
            id: id.clone(),
            node: NodeId(self.owner.identity().node_id),
            member: self.owner.name().clone(),
            run: Run(self.owner.run),
            generation,
            initial_state: InitialState::Empty,
            min_in_sync: 1,
            is_asynchronous: false,
            transport: Arc::new(self.transport.clone()),
            configuration_manager: registry,
            ticker: self.owner.ticker.clone(),
            capacity: self.capacity.clone(),
            machine_version: self.owner.versions.machine,
        }
    }
}

/// This sidecar's peers.
pub struct PeerNetwork {
    /// The client for calls to them.
    pub peers: Peers,
    /// Their identities and reachability.
    pub peer_monitor: PeerMonitor,
    pub(crate) own: Arc<LocalSidecar>,
}

impl PeerNetwork {
    /// Returns whether `member` is this sidecar, a reachable peer, or a client sidecar that is connected.
    pub(crate) fn is_up(&self, member: &MemberName) -> bool {
        self.is_accepted(member) || self.peers.has_reverse_link(member)
    }

    /// Returns whether `member` is this sidecar or a reachable peer. A refused client sidecar can still be connected.
    pub(crate) fn is_accepted(&self, member: &MemberName) -> bool {
        member == self.own.name() || self.peer_monitor.reachable(member)
    }

    /// Gives a peer without an address the one from the configuration, if that has any.
    pub(super) fn dial_as_configured(&self, member: &MemberName) {
        let address = self.own.config.members.get(member).and_then(|member| member.address.as_ref());
        if let Some(address) = address.filter(|_| member != self.own.name() && self.peers.client(member).is_err()) {
            self.peers.set_address(member, &address.to_string());
        }
    }
}
