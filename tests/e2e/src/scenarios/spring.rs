//! The Spring Boot example, whose scheduled method logs at least ten lines a second while it runs.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use super::examples::start_demo_cluster;
use crate::api::Api;
use crate::context::Context;
use crate::environment::repository;
use crate::fixture::container;
use crate::kube::{Kubectl, Pod};
use crate::logs::PodLogs;
use crate::poll::{self, seconds};

/// The name of the Deployment, and of its group.
const APPLICATION: &str = "billing";
const REPLICAS: usize = 3;
/// It covers the start of three JVMs on a busy machine.
const TIMEOUT: Duration = seconds(300);

/// What happens to the pod that runs the method.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    DeletePod,
    ForceDeletePod,
    KillApplication,
    KillSidecar,
}

pub(super) fn spring_job_runs_in_one_pod(context: &Context<'_>) -> Result<()> {
    deploy(context)?;
    let mut logs = JobLogs::new(&context.kube);

    for fault in [Fault::DeletePod, Fault::ForceDeletePod, Fault::KillApplication, Fault::KillSidecar] {
        let (leader, current) = wait_all_joined(context, &mut logs)?;
        inject(context, fault, &leader)?;

        let next = logs.wait_term_above(current.term)?;
        if matches!(fault, Fault::DeletePod | Fault::KillSidecar) {
            logs.wait("the interrupted method to return", |spans| {
                spans.iter().find(|span| span.term == current.term && span.returned).cloned()
            })?;
        }
        context.step(&format!("{fault:?} {}: the method runs in {}, in term {}", leader.name, next.pod, next.term));
    }

    wait_all_joined(context, &mut logs)?;
    let spans = logs.spans()?;
    ensure!(overlap(&spans).is_none(), "the method ran in two pods at once: {:?}", overlap(&spans));
    ensure!(spans.is_sorted_by(|a, b| a.term < b.term), "the terms do not rise: {spans:?}");
    let lines: usize = spans.iter().map(|span| span.lines).sum();
    context.measured(format!("{lines} log lines of the method in {} terms: no two pods overlap", spans.len()));

    // The control: with a group for each pod, the same check must find an overlap.
    context.kube.run(&["set", "env", "deployment", APPLICATION, "COTERIE_LEADER_GROUP=${random.uuid}"])?;
    let (first, second) = logs.wait("pods in different groups to overlap", overlap)?;
    context.step(&format!("control: in different groups, {} and {} overlap", first.pod, second.pod));
    Ok(())
}

fn deploy(context: &Context<'_>) -> Result<()> {
    context.installation.load_image("spring.sh")?;
    start_demo_cluster(context)?;
    context.kube.apply(&std::fs::read_to_string(repository()?.join("examples/spring/deployment.yaml"))?).map(drop)
}

/// Waits until every replica is a candidate, and the leader runs the method.
fn wait_all_joined(context: &Context<'_>, logs: &mut JobLogs<'_>) -> Result<(Pod, JobSpan)> {
    poll::until("every replica to join", TIMEOUT, || {
        let pods = context.kube.pods(&format!("app={APPLICATION}"))?;
        ensure!(pods.len() == REPLICAS && pods.iter().all(|pod| pod.ready), "the pods are {pods:?}");
        let group = Api::open(&context.kube, &pods[0].name)?.group(APPLICATION)?;
        ensure!(group.members.len() == REPLICAS, "the group is {}", group.raw);

        let span = logs.spans()?.into_iter().find(|span| span.term == group.term).context("the leader is idle")?;
        let leader = pods.into_iter().find(|pod| pod.name == span.pod).context("the leader's pod is gone")?;
        Ok((leader, span))
    })
}

fn inject(context: &Context<'_>, fault: Fault, pod: &Pod) -> Result<()> {
    let kube = &context.kube;
    let kill = |name| context.environment.kill_container(&pod.node, &container(kube, &pod.name, name)?)?.send();
    match fault {
        Fault::DeletePod => kube.run(&["delete", "pod", &pod.name, "--wait=false"]).map(drop),
        Fault::ForceDeletePod => kube.run(&["delete", "pod", &pod.name, "--force", "--grace-period=0"]).map(drop),
        Fault::KillApplication => kill("app"),
        Fault::KillSidecar => kill("coterie"),
    }
}

/// The time from the first to the last line that the method logged in one pod and term.
#[derive(Clone, Debug)]
struct JobSpan {
    pod: String,
    term: u64,
    /// The digits of date and time, down to milliseconds.
    first: u64,
    last: u64,
    lines: usize,
    /// Whether the last line is the one at the method's end.
    returned: bool,
}

/// Finds two spans that overlap, among spans in the order of their starts.
fn overlap(spans: &[JobSpan]) -> Option<(JobSpan, JobSpan)> {
    spans.windows(2).find(|pair| pair[1].first < pair[0].last).map(|pair| (pair[0].clone(), pair[1].clone()))
}

/// The method's spans in the logs of all pods.
struct JobLogs<'a> {
    logs: PodLogs<'a>,
    spans: BTreeMap<(String, u64), JobSpan>,
}

impl<'a> JobLogs<'a> {
    fn new(kube: &'a Kubectl) -> Self {
        Self { logs: PodLogs::of_application(kube, APPLICATION), spans: BTreeMap::new() }
    }

    fn wait_term_above(&mut self, term: u64) -> Result<JobSpan> {
        self.wait("the method to run in a new term", |spans| spans.iter().find(|span| span.term > term).cloned())
    }

    fn wait<T>(&mut self, what: &str, find: impl Fn(&[JobSpan]) -> Option<T>) -> Result<T> {
        poll::until(what, TIMEOUT, || {
            let spans = self.spans()?;
            find(&spans).with_context(|| format!("the logs show {spans:?}"))
        })
    }

    /// Returns the spans so far, in the order of their starts.
    fn spans(&mut self) -> Result<Vec<JobSpan>> {
        for (pod, line) in self.logs.read()? {
            let Some((time, event, term)) = parse_line(&line) else { continue };
            let empty = JobSpan { pod: pod.clone(), term, first: time, last: time, lines: 0, returned: false };
            let span = self.spans.entry((pod, term)).or_insert(empty);
            span.last = time;
            span.lines += 1;
            span.returned = event == "returned";
        }

        let mut spans: Vec<JobSpan> = self.spans.values().cloned().collect();
        spans.sort_by_key(|span| span.first);
        Ok(spans)
    }
}

/// Parses `TIME EVENT in term TERM`.
fn parse_line(line: &str) -> Option<(u64, &str, u64)> {
    let (time, message) = line.split_once(' ')?;
    let (event, term) = message.rsplit_once(" in term ")?;
    Some((time.parse().ok()?, event, term.parse().ok()?))
}
