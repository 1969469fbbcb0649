//! The export of traces by the sidecars of a Cluster.

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

/// Where the sidecars export OpenTelemetry traces.
#[derive(Clone, Debug, PartialEq, Eq, KubeSchema, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Traces {
    /// The collector's receiver of OTLP over gRPC, for example `http://collector.monitoring:4317`. With `https`, the
    /// sidecar trusts the public authorities of its image.
    #[schemars(length(min = 1, max = 512))]
    pub endpoint: String,
}
