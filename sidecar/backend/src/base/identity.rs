//! This member's identity, with or without a data directory.

use std::collections::BTreeMap;
use std::io;
use std::sync::Mutex;

use coterie_core::MemberName;
use coterie_proto::peer;
use coterie_store::data_dir::{Continuation, Identity, KnownPeer};

/// The identities of peers, by their names.
pub type PeerRecords = BTreeMap<String, KnownPeer>;

/// Reads and updates this member's identity and its records of peers.
pub trait IdentityStore: Send + Sync + 'static {
    /// Returns the current identity.
    fn identity(&self) -> Identity;
    /// Returns whether this member has a log or a vote of the management group.
    fn has_log(&self) -> bool;
    /// Changes the records of peers. With a data directory, this blocks until the change is durable.
    fn update_peers(&self, change: &dyn Fn(&mut PeerRecords)) -> io::Result<()>;
    /// Returns the replica of the management group while the data directory is a copy that has not joined a cluster.
    fn copy(&self) -> Option<peer::StoredReplica> {
        None
    }
    /// Returns how the cluster has continued from copied volumes, if this data directory was one of them.
    fn continuation(&self) -> Option<Continuation> {
        None
    }
}

/// The identity of a member without a volume. It has no node ID and lasts as long as the process.
pub struct EphemeralIdentity(Mutex<Identity>);

impl EphemeralIdentity {
    /// Creates the identity of `member`.
    pub fn new(cluster: &str, member: &MemberName) -> Self {
        Self(Mutex::new(Identity {
            version: 1,
            cluster: cluster.to_owned(),
            cluster_id: None,
            member: member.0.clone(),
            node_id: 0,
            start_counter: 0,
            formation: None,
            formed: false,
            peers: BTreeMap::new(),
        }))
    }
}

impl IdentityStore for EphemeralIdentity {
    fn identity(&self) -> Identity {
        self.0.lock().expect("no panic while the lock is held").clone()
    }

    fn has_log(&self) -> bool {
        false
    }

    fn update_peers(&self, change: &dyn Fn(&mut PeerRecords)) -> io::Result<()> {
        change(&mut self.0.lock().expect("no panic while the lock is held").peers);
        Ok(())
    }
}
