//! What this sidecar says about itself and its peers in a hello.

use std::sync::atomic::Ordering;

use coterie_proto::peer;
use coterie_store::data_dir::Identity;

use super::PeerMonitor;
use crate::base::versions::WireVersions;

impl PeerMonitor {
    /// Builds this member's hello.
    pub fn hello(&self) -> peer::HelloRequest {
        let identity = self.0.identity_store.identity();
        let WireVersions { oldest: wire_version, newest: newest_wire_version } = self.0.own.versions.wire;
        let (known, from) = (known(&identity), Some(self.describe(&identity)));
        peer::HelloRequest { wire_version, newest_wire_version, known, from, relayed: false }
    }

    pub(super) fn describe(&self, identity: &Identity) -> peer::Identity {
        let continuation = self.0.identity_store.continuation();
        let session_timeouts = *self.session_timeouts();
        peer::Identity {
            copy: self.0.identity_store.copy(),
            former_cluster_id: continuation
                .map(|it| it.former_cluster_id.to_be_bytes().to_vec().into())
                .unwrap_or_default(),
            timeline: continuation.map_or(0, |it| it.timeline),
            continued_generation: continuation.map_or(0, |it| it.generation),
            cluster: identity.cluster.clone(),
            cluster_id: identity.cluster_id.map(|id| id.to_be_bytes().to_vec().into()).unwrap_or_default(),
            member: identity.member.clone(),
            node_id: identity.node_id,
            start_counter: identity.start_counter,
            run: self.0.own.run,
            has_log: self.0.identity_store.has_log(),
            marks: self.0.own.marks.clone(),
            machine_version: self.0.own.versions.machine,
            address: self.0.own.address.clone(),
            zone: self.0.own.zone.clone(),
            voter: self.0.own.voter,
            formed: identity.formed,
            timing: self.0.own.timing.label().to_owned(),
            leaves: self.0.leaves.load(Ordering::Acquire),
            fork: self.0.fork.lock().expect("no panic while the lock is held").clone(),
            generation: self.0.generation.load(Ordering::Acquire),
            delays: None,
            session_timeout_ms: session_timeouts.direct_ms,
            heard_session_timeout_ms: session_timeouts.heard_ms,
        }
    }
}

fn known(identity: &Identity) -> Vec<peer::Known> {
    let others = identity.peers.iter().map(|(member, known)| peer::Known {
        member: member.clone(),
        node_id: known.node_id,
        start_counter: known.start_counter,
        run: known.run,
    });
    others.collect()
}
