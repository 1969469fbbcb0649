//! The parts of a Cluster's status that describe an upgrade of its sidecars.

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

/// How many outdated client sidecars a status lists. A workload may have thousands, and a status must stay small.
pub const LISTED_CLIENTS_MAX: usize = 20;

/// The image that the Cluster's sidecars get.
#[derive(Clone, Debug, Default, PartialEq, Eq, KubeSchema, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SidecarStatus {
    /// The image of new members and new client sidecars. It differs from the operator's while an upgrade is pending.
    pub image: String,
    /// The image before the last upgrade.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous_image: Option<String>,
    /// The active machine version when the last upgrade began. Above it, the Cluster cannot return to `previousImage`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous_machine_version: Option<i64>,
    /// The value of `wrapsProbes` for `previousImage`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub previous_wraps_probes: bool,
    /// Whether the image is known to have `coterie probe`, so that probes around `coterie lead` are wrapped.
    #[serde(default)]
    pub wraps_probes: bool,
}

/// The client sidecars that run another image than the Cluster's. They change only when their pods are recreated.
#[derive(Clone, Debug, Default, PartialEq, Eq, KubeSchema, Serialize, Deserialize)]
pub struct OutdatedClients {
    /// The number of such pods.
    pub count: i32,
    /// The first 20 of them, by name.
    pub pods: Vec<ClientPod>,
}

/// A pod with a client sidecar.
#[derive(Clone, Debug, Default, PartialEq, Eq, KubeSchema, Serialize, Deserialize)]
pub struct ClientPod {
    /// The pod's name, or `NAMESPACE/NAME` outside the Cluster's namespace.
    pub name: String,
    /// The image of its sidecar.
    pub image: String,
}
