//! How a resource names its Cluster.

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

/// A reference to a Cluster.
#[derive(Clone, Debug, PartialEq, KubeSchema, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClusterRef {
    /// The Cluster's name.
    #[schemars(length(min = 1, max = 48))]
    pub name: String,
}
