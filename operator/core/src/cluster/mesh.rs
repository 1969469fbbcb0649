//! The sidecar's probes beside Istio's proxy.
//!
//! Istio rewrites the HTTP probes of all containers to go through its proxy. Unless that proxy is a native sidecar, it
//! starts only after our startup probe has passed, so the pod never starts. Istio leaves exec probes alone. They cost a
//! process each, so only the pods that need them get them:
//!
//! | pod | gets exec probes |
//! |---|---|
//! | a client, Istio's webhook first | with its sidecar, which goes before the proxy |
//! | a client, our webhook first | when the API server calls ours again, after Istio's change |
//! | a member | from the StatefulSet's template, once a pod was [`SidecarProbes::Blocked`] |

use k8s_openapi::api::core::v1::PodSpec;
use serde_json::{Value, json};

use super::json::named;
use crate::names;

/// The `coterie` binary in the sidecar's image.
const CLI: &str = "/coterie";
const PROXY: &str = "istio-proxy";
/// The prefix of the paths at which the proxy answers the probes of other containers.
const REWRITTEN_PATH: &str = "/app-health/";
const PROBES: [(&str, &str); 3] =
    [("startupProbe", "/startupz"), ("livenessProbe", "/livez"), ("readinessProbe", "/readyz")];

/// How the kubelet probes a sidecar.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SidecarProbes {
    /// Over HTTP, directly or through a proxy that runs.
    #[default]
    Http,
    /// Through a proxy that waits for the sidecar, so they never pass.
    Blocked,
    /// With `coterie probe`.
    Exec,
}

impl SidecarProbes {
    pub(super) fn of(spec: &PodSpec) -> Self {
        let mut before_proxy = spec.init_containers.iter().flatten().take_while(|it| it.name != PROXY);
        let sidecar = before_proxy.find(|it| it.name == names::CONTAINER);
        let Some(probe) = sidecar.and_then(|it| it.startup_probe.as_ref()) else { return Self::Http };

        let path = probe.http_get.as_ref().and_then(|http| http.path.as_ref());
        let program = probe.exec.as_ref().and_then(|exec| exec.command.as_ref()?.first());
        if path.is_some_and(|path| path.starts_with(REWRITTEN_PATH)) {
            Self::Blocked
        } else if program.is_some_and(|program| program == CLI) {
            Self::Exec
        } else {
            Self::Http
        }
    }
}

pub(super) fn has_proxy(spec: &Value) -> bool {
    named(&spec["containers"], PROXY).or(named(&spec["initContainers"], PROXY)).is_some()
}

/// Gives the native sidecar of a pod's spec exec probes, with the periods of its HTTP probes.
pub(super) fn use_exec_probes(spec: &mut Value) {
    let mut init = spec.get_mut("initContainers").and_then(Value::as_array_mut).into_iter().flatten();
    let Some(sidecar) = init.find(|container| container["name"] == names::CONTAINER) else { return };

    for (kind, path) in PROBES {
        let Some(probe) = sidecar.get_mut(kind).and_then(Value::as_object_mut) else { continue };
        let timeout = probe.get("timeoutSeconds").and_then(Value::as_u64).unwrap_or(1);
        let command = format!("{CLI} probe --timeout={timeout} --http={} --path={path}", names::HEALTH_PORT);
        probe.remove("httpGet");
        probe.insert("exec".to_owned(), json!({"command": Vec::from_iter(command.split(' '))}));
    }
}

/// Returns the JSON patch for a pod that has its sidecar. It is empty unless the sidecar's probes are blocked.
pub fn patch(pod: &Value) -> Vec<Value> {
    let is_blocked = |spec: PodSpec| SidecarProbes::of(&spec) == SidecarProbes::Blocked;
    if !(has_proxy(&pod["spec"]) && serde_json::from_value(pod["spec"].clone()).is_ok_and(is_blocked)) {
        return Vec::new();
    }

    let mut spec = pod["spec"].clone();
    use_exec_probes(&mut spec);
    vec![json!({"op": "add", "path": "/spec/initContainers", "value": spec["initContainers"]})]
}
