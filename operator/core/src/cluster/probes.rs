//! Probes of containers that run `coterie lead`. Their command runs only in the leader's pod, so each probe is wrapped in
//! `coterie probe`, which passes while the pod waits and runs the original check while the command runs.

use coterie_crds::reason::Reason;
use k8s_openapi::api::core::v1::{ExecAction, PodSpec, Probe};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use serde_json::{Map, Value, json};

use super::json::{array, push_unless_named};
use super::validate::{Template, ValidatedCluster};
use crate::condition::Warning;
use crate::names;

type Container = Map<String, Value>;

const STARTUP: &str = "startupProbe";
const LIVENESS: &str = "livenessProbe";
const READINESS: &str = "readinessProbe";
const ALL: [&str; 3] = [STARTUP, LIVENESS, READINESS];
/// Added to a probe's timeout for starting a process in the container.
const EXEC_SECONDS: i32 = 2;
/// The variable with the pod's address, which every container with a wrapped probe gets.
const HOST_VARIABLE: &str = "COTERIE_PROBE_HOST";

/// Returns the template of a Cluster's pods with wrapped probes.
pub(super) fn wrap_for_member(cluster: &ValidatedCluster, template: &Template) -> Template {
    wrap_template(cluster, template, |_| &ALL)
}

/// Returns another workload's pod with wrapped probes. A readiness probe with its own target stays unwrapped: it kills
/// nothing, and may route a Service to the leader.
pub(super) fn wrap_for_client(cluster: &ValidatedCluster, template: &Template) -> Template {
    wrap_template(cluster, template, |container| {
        let is_shared = [STARTUP, LIVENESS].iter().any(|kind| target(container, kind) == target(container, READINESS));
        if is_shared { &ALL } else { &[STARTUP, LIVENESS] }
    })
}

/// Returns whether a pod has wrapped probes.
pub(super) fn are_wrapped(pod: &PodSpec) -> bool {
    let containers = pod.init_containers.iter().flatten().chain(&pod.containers);
    containers.flat_map(|it| it.env.iter().flatten()).any(|variable| variable.name == HOST_VARIABLE)
}

/// Returns the port or the command that a probe checks.
fn target<'a>(container: &'a Container, kind: &str) -> Option<&'a Value> {
    let probe = container.get(kind)?;
    ["/httpGet/port", "/tcpSocket/port", "/grpc/port", "/exec/command"].iter().find_map(|path| probe.pointer(path))
}

/// Returns whether the members have probes that are wrapped only because the image is known to have `coterie probe`.
pub(super) fn are_wrapped_by_default(cluster: &ValidatedCluster) -> bool {
    !cluster.sidecar.is_pinned && container_to_wrap(cluster).is_some()
}

/// Returns a container that runs `coterie lead` and has probes, unless an annotation decides about them.
fn container_to_wrap(cluster: &ValidatedCluster) -> Option<&Container> {
    let template = cluster.template.as_ref().filter(|it| setting(it).is_none())?;
    template.containers.iter().find(|it| runs_lead(it) && has_any(it, &ALL))
}

/// Warns of probes that stay unwrapped because a pinned sidecar image may lack `coterie probe`.
pub(super) fn warning(cluster: &ValidatedCluster) -> Option<Warning> {
    // A pending upgrade wraps them without anyone's help.
    let stays_pinned = cluster.sidecar.is_pinned && cluster.sidecar.pending_image.is_none();
    let container = container_to_wrap(cluster).filter(|_| stays_pinned)?;
    let message = format!(
        "the probes of container {} fail while `coterie lead` waits: remove spec.sidecar.image and the chart's sidecar.image.tag, or annotate spec.template with {}: \"true\" if that image has `coterie probe`",
        name(container),
        names::LEAD_PROBES_ANNOTATION
    );
    Some((Reason::LeadProbesNotWrapped, message))
}

fn wrap_template(
    cluster: &ValidatedCluster,
    template: &Template,
    by_default: fn(&Container) -> &'static [&'static str],
) -> Template {
    // `coterie lead` may be inside a script. Without `coterie lead`, `coterie probe` only runs the check.
    let is_hidden = !template.containers.iter().chain(&template.init_containers).any(runs_lead);
    let mut wrapped = template.clone();
    for container in wrapped.containers.iter_mut().chain(&mut wrapped.init_containers) {
        let kinds: &[&str] = match setting(template) {
            Some(true) if is_hidden || runs_lead(container) => &ALL,
            None if !cluster.sidecar.is_pinned && runs_lead(container) => by_default(container),
            _ => &[],
        };
        if has_any(container, kinds) {
            wrap_container(container, kinds);
        }
    }
    wrapped
}

fn setting(template: &Template) -> Option<bool> {
    template.metadata.get("annotations")?[names::LEAD_PROBES_ANNOTATION].as_str()?.parse().ok()
}

fn name(container: &Container) -> &str {
    container.get("name").and_then(Value::as_str).unwrap_or_default()
}

fn has_any(container: &Container, probes: &[&str]) -> bool {
    probes.iter().any(|probe| container.get(*probe).is_some_and(Value::is_object))
}

fn runs_lead(container: &Container) -> bool {
    let arguments = ["command", "args"].into_iter().filter_map(|key| container.get(key)?.as_array()).flatten();
    calls(arguments.filter_map(Value::as_str), "lead")
}

/// Returns whether a command line calls this subcommand of `coterie`, also inside `sh -c`.
fn calls<'a>(arguments: impl Iterator<Item = &'a str>, subcommand: &str) -> bool {
    let mut words = arguments.flat_map(str::split_whitespace).map(|word| word.trim_matches(['"', '\'']));
    words.any(|word| word.rsplit('/').next() == Some("coterie")) && words.any(|word| word == subcommand)
}

fn wrap_container(container: &mut Container, kinds: &[&str]) {
    for &kind in kinds {
        if let Some(probe) = wrap_probe(container, kind) {
            container.insert(kind.to_owned(), json!(probe));
        }
    }
    let socket = format!("{}/lead-{}.sock", names::RUN_DIRECTORY, name(container));
    let env = array(container, "env");
    push_unless_named(env, json!({"name": "COTERIE_LEAD_SOCKET", "value": socket}));
    push_unless_named(env, json!({"name": HOST_VARIABLE, "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}}));
}

/// Returns the wrapped probe, or `None` if it is already wrapped or is malformed, which Kubernetes reports.
fn wrap_probe(container: &Container, kind: &str) -> Option<Probe> {
    let read = |kind: &str| serde_json::from_value::<Probe>(container.get(kind)?.clone()).ok();
    // Kubernetes takes 0 for "not set".
    let or_default = |value: Option<i32>, default| value.filter(|value| *value > 0).unwrap_or(default);
    let probe = read(kind)?;
    let timeout = or_default(probe.timeout_seconds, 1);
    let mut command = vec![names::CLI.to_owned(), "probe".to_owned(), format!("--timeout={timeout}")];
    if kind == LIVENESS {
        // The kubelet's allowance for a slow start is spent by the time a waiting pod is elected.
        let delay = |probe: &Probe| i64::from(or_default(probe.initial_delay_seconds, 0));
        let startup = read(STARTUP).map_or(0, |it| {
            delay(&it) + i64::from(or_default(it.period_seconds, 10)) * i64::from(or_default(it.failure_threshold, 3))
        });
        command.push(format!("--start-period={}", delay(&probe) + startup));
    }
    command.extend(check(container, &probe)?);
    Some(Probe {
        exec: Some(ExecAction { command: Some(command) }),
        http_get: None,
        tcp_socket: None,
        grpc: None,
        timeout_seconds: Some(timeout.saturating_add(EXEC_SECONDS)),
        ..probe
    })
}

/// Returns the arguments of `coterie probe` that run the probe's original check.
fn check(container: &Container, probe: &Probe) -> Option<Vec<String>> {
    let flag = |name: &str, value: &Option<String>| {
        value.as_ref().filter(|value| !value.is_empty()).map(|value| format!("--{name}={value}"))
    };
    let mut arguments = Vec::new();
    if let Some(http) = &probe.http_get {
        arguments.push(format!("--http={}", port(container, &http.port)?));
        arguments.extend(flag("path", &http.path));
        arguments.extend(flag("host", &http.host));
        arguments.extend((http.scheme.as_deref() == Some("HTTPS")).then(|| "--tls".to_owned()));
        arguments.extend(http.http_headers.iter().flatten().map(|it| format!("--header={}: {}", it.name, it.value)));
    } else if let Some(tcp) = &probe.tcp_socket {
        arguments.push(format!("--tcp={}", port(container, &tcp.port)?));
        arguments.extend(flag("host", &tcp.host));
    } else if let Some(grpc) = &probe.grpc {
        arguments.push(format!("--grpc={}", grpc.port));
        arguments.extend(flag("service", &grpc.service));
    } else {
        let command = probe.exec.as_ref()?.command.clone();
        arguments.push("--".to_owned());
        arguments.extend(command.filter(|command| !calls(command.iter().map(String::as_str), "probe"))?);
    }
    Some(arguments)
}

fn port(container: &Container, port: &IntOrString) -> Option<i64> {
    match port {
        IntOrString::Int(number) => Some(i64::from(*number)),
        IntOrString::String(name) => {
            container.get("ports")?.as_array()?.iter().find(|port| port["name"] == *name)?["containerPort"].as_i64()
        }
    }
}
