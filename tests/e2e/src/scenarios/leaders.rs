//! The Kubernetes objects that publish a group's leader.

use std::io::{BufRead as _, BufReader};
use std::process::{Child, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};
use serde_json::json;

use crate::api::number;
use crate::context::Context;
use crate::fixture::{CLUSTER_KIND, CLUSTERS, Fixture, patch_spec};
use crate::http::Client;
use crate::manifests::{CLUSTER, GROUP};
use crate::poll::{self, seconds};
use crate::tunnel::Tunnel;

/// The name of the Service, the EndpointSlice and the Lease.
const SERVICE: &str = "boss";
/// The Service's port.
const PORT: u16 = 80;
/// The number of leader changes. The bounds apply to the median.
const CHANGES: usize = 5;
/// The longest time from a sidecar's election event until the EndpointSlice has the leader's pod.
const SHOWN_MAX: Duration = Duration::from_millis(200);
/// The longest time from that event until a new connection to the Service reaches the leader.
const REACHED_MAX: Duration = Duration::from_millis(1_500);

pub(super) fn leader_has_a_service(context: &Context<'_>) -> Result<()> {
    let fixture = Fixture::apply(context)?;
    let leaders = json!([{"service": SERVICE, "group": GROUP, "ports": [{"port": PORT, "targetPort": 8080}]}]);
    patch_spec(context, json!({"leaders": leaders}))?;
    let slice = EndpointSliceWatch::watch(context)?;
    let (mut shown, mut reached) = (Vec::new(), Vec::new());
    let mut view = fixture.wait_complete(0)?;
    poll::until("the first leader to be shown", seconds(30), || slice.wait(view.leader.as_deref()).map(drop))?;
    let address = context.kube.get("service", SERVICE)?["spec"]["clusterIP"].as_str().unwrap_or_default().to_owned();
    let address = format!("{address}:{PORT}").parse().context("read the Service's address")?;
    for round in 0..CHANGES {
        if round == CHANGES / 2 {
            // A paused Cluster still publishes its leaders.
            patch_spec(context, json!({"paused": true}))?;
            context.kube.wait_condition((CLUSTERS, CLUSTER), "ReconciliationPaused", "True", seconds(30))?;
        }
        let leader = view.leader.clone().ok_or_else(|| anyhow!("the group has no leader"))?;
        let others = fixture.others(&leader)?;
        let from = Tunnel::to_address(context, others[0].pod(), address)?;
        let watch = others[0].watch(GROUP)?;
        let requested = Instant::now();
        others[1].request("POST", &format!("/v1/groups/{GROUP}/step-down"), None)?.ok()?;
        let (elected, next) = watch.wait_elected(view.term, requested, seconds(15))?;
        let reaches = reached_leader(&from, next.term)?;
        view = fixture.wait_complete(view.term)?;
        let at = slice.wait(view.leader.as_deref())?;
        shown.push(at.saturating_duration_since(elected));
        reached.push(reaches.saturating_duration_since(elected));
    }
    shown.sort();
    reached.sort();
    context.measured(format!(
        "{CHANGES} changes of the leader: the EndpointSlice followed after {shown:?}, new connections after {reached:?}"
    ));
    ensure!(shown[CHANGES / 2] <= SHOWN_MAX, "the EndpointSlice followed after {shown:?}");
    ensure!(reached[CHANGES / 2] <= REACHED_MAX, "new connections reached the leader after {reached:?}");
    let leader = view.leader.unwrap_or_default();
    poll::until("Lease, label and event to report the leader", seconds(15), || {
        let lease = context.kube.get("lease", SERVICE)?;
        let term = &lease["metadata"]["annotations"]["coterie.dev/term"];
        ensure!(lease["spec"]["holderIdentity"] == *leader && number(term) == Some(view.term), "the Lease is {lease}");
        let labelled = context.kube.pods(&format!("leads.coterie.dev/{SERVICE}=true"))?;
        ensure!(labelled.len() == 1 && labelled[0].name == leader, "labelled: {labelled:?}");
        Ok(())
    })?;
    let message = context.kube.wait_event((CLUSTER_KIND.1, CLUSTER), "GroupLeaderChanged", seconds(15))?;
    context.step(&format!("an event says: {message}"));
    patch_spec(context, json!({"leaders": null, "paused": false}))?;
    for kind in ["service", "endpointslice", "lease"] {
        context.kube.wait_gone(kind, SERVICE, seconds(30))?;
    }
    Ok(())
}

/// Returns when a new connection to the Service first reached the leader of `term`.
fn reached_leader(from: &Tunnel, term: u64) -> Result<Instant> {
    poll::until("a new connection to reach the leader", seconds(15), || {
        let response = Client::new(from.port(), seconds(1)).request("GET", "/leader", None)?.ok()?;
        ensure!(
            response["leads"] == json!(true) && number(&response["term"]) == Some(term),
            "the response is {response}"
        );
        Ok(Instant::now())
    })
}

/// A watch of the EndpointSlice.
struct EndpointSliceWatch {
    watching: Child,
    seen: Receiver<(Instant, String)>,
}

impl EndpointSliceWatch {
    fn watch(context: &Context<'_>) -> Result<Self> {
        poll::until("the EndpointSlice", seconds(30), || context.kube.get("endpointslice", SERVICE))?;
        let print = "jsonpath={.endpoints[0].targetRef.name}{\"\\n\"}";
        let mut command = context.kube.command(&["get", "endpointslice", SERVICE, "--watch", "-o", print]);
        let mut watching = command.stdout(Stdio::piped()).spawn().context("start kubectl")?;
        let lines = watching.stdout.take().ok_or_else(|| anyhow!("kubectl has no output"))?;
        let (sender, seen) = channel();
        std::thread::spawn(move || {
            for pod in BufReader::new(lines).lines().map_while(Result::ok) {
                if sender.send((Instant::now(), pod)).is_err() {
                    return;
                }
            }
        });
        Ok(Self { watching, seen })
    }

    /// Waits until the EndpointSlice has this pod, and returns when it did.
    fn wait(&self, pod: Option<&str>) -> Result<Instant> {
        let mut last = None;
        while let Ok((at, shown)) = self.seen.recv_timeout(seconds(15)) {
            if Some(shown.as_str()) == pod {
                return Ok(at);
            }
            last = Some(shown);
        }
        Err(anyhow!("the EndpointSlice has {last:?}, and not {pod:?}"))
    }
}

impl Drop for EndpointSliceWatch {
    fn drop(&mut self) {
        let _ = self.watching.kill();
        let _ = self.watching.wait();
    }
}
