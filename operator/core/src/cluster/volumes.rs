//! Brings the members' claims to `storage.size`.
//!
//! | claim | action |
//! |---|---|
//! | bound, requests less | raise the request |
//! | bound, requests more, and its volume is smaller than the size | lower the request, which cancels a failed expansion |
//! | bound, requests more, and its volume has the size | none: Kubernetes rejects a request at or below the capacity |
//! | never bound, requests more | delete it with its pod: it is immutable, and holds no data |

use super::observed::{ObservedState, VolumeClaim};
use super::validate::ValidatedCluster;
use crate::condition::Warning;
use crate::{names, quantity};
use coterie_crds::reason::Reason;

/// A change of volume size. A StatefulSet's claim template is immutable, so the operator changes the claims, deletes
/// the StatefulSet without its pods, and creates a new one that adopts them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resize {
    /// The bound claims whose request changes.
    pub claims: Vec<String>,
    /// The pods to delete together with their unbound claims.
    pub recreate: Vec<String>,
    /// The size to request.
    pub size: String,
    /// Whether the StatefulSet must be recreated.
    pub is_set_outdated: bool,
}

fn amount(size: Option<&String>) -> Option<u128> {
    quantity::thousandths(size?)
}

pub(super) fn resize(cluster: &ValidatedCluster, observed: &ObservedState) -> Option<Resize> {
    let wanted = quantity::thousandths(&cluster.storage.size)?;
    let is_smaller = |size: &Option<String>| amount(size.as_ref()).is_some_and(|size| size < wanted);
    let is_larger = |size: &Option<String>| amount(size.as_ref()).is_some_and(|size| size > wanted);
    let set = observed.stateful_set.as_ref().filter(|set| !set.is_deleted)?;
    // Until its pods exist again, only the StatefulSet knows how many members a resuming Cluster needs.
    if set.hibernated_replicas.is_some()
        || (cluster.is_resuming && set.replicas > cluster.replicas && observed.pods.len() < set.replicas as usize)
    {
        return None;
    }
    let is_set_outdated = is_smaller(&set.claim_size) || is_larger(&set.claim_size);
    let claims = select(observed, |it| is_smaller(&it.size) || (is_larger(&it.size) && is_smaller(&it.capacity)));
    let is_stuck = |pod: &&String| {
        observed.claims.get(&names::claim(pod)).is_some_and(|claim| claim.is_unprovisioned && is_larger(&claim.size))
    };
    // An outdated StatefulSet would create the same claim again.
    let recreate: Vec<String> = observed.pods.keys().filter(|pod| !is_set_outdated && is_stuck(pod)).cloned().collect();
    let is_needed = is_set_outdated || !claims.is_empty() || !recreate.is_empty();
    is_needed.then(|| Resize { claims, recreate, size: cluster.storage.size.clone(), is_set_outdated })
}

/// Returns the names of the bound claims that match.
fn select(observed: &ObservedState, matches: impl Fn(&VolumeClaim) -> bool) -> Vec<String> {
    observed.claims.iter().filter(|(_, claim)| claim.is_bound && matches(claim)).map(|(name, _)| name.clone()).collect()
}

/// Warns of volumes that do not have the size of the spec.
pub(super) fn warning(cluster: &ValidatedCluster, observed: &ObservedState) -> Option<Warning> {
    let size = &cluster.storage.size;
    let mut short =
        select(observed, |it| it.capacity.is_some() && amount(it.capacity.as_ref()) < amount(it.size.as_ref()));
    // A file system grows only while a pod mounts it.
    short.retain(|claim| observed.pods.keys().any(|pod| names::claim(pod) == *claim));
    if !short.is_empty() {
        let fix =
            "see `kubectl describe pvc`; to cancel the expansion, set spec.storage.size just above their capacity";
        return Some((
            Reason::VolumeResizePending,
            format!("volumes have not reached the requested size ({}): {fix}", short.join(", ")),
        ));
    }
    let larger = select(observed, |claim| amount(claim.size.as_ref()) > amount(Some(size))).join(", ");
    let message = format!(
        "volumes cannot shrink to {size} ({larger}), and a new member would get a smaller one than the others: raise spec.storage.size again"
    );
    (!larger.is_empty()).then_some((Reason::VolumesCannotShrink, message))
}
