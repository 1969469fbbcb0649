//! Follows the log of one container in each of a set of pods, because a log disappears with its pod.
//!
//! All nodes share this machine's clock, so the times in the logs of different pods are comparable.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader};
use std::process::{Child, Stdio};
use std::sync::mpsc::{Receiver, Sender, channel};

use anyhow::{Context as _, Result};

use crate::kube::Kubectl;
use crate::manifests::{CLUSTER, CONTAINER};

/// The logs of the pods that match a label selector.
pub(crate) struct PodLogs<'a> {
    kube: &'a Kubectl,
    selector: String,
    container: &'static str,
    /// The kubectl processes, by container ID.
    followers: BTreeMap<String, Child>,
    sender: Sender<(String, String)>,
    lines: Receiver<(String, String)>,
}

impl<'a> PodLogs<'a> {
    /// Returns the application's logs in the pods with this label `app`.
    pub(crate) fn of_application(kube: &'a Kubectl, application: &str) -> Self {
        Self::new(kube, format!("app={application}"), CONTAINER)
    }

    /// Returns the logs of the sidecars in the fixture's Cluster.
    pub(crate) fn of_sidecars(kube: &'a Kubectl) -> Self {
        Self::new(kube, format!("coterie.dev/cluster={CLUSTER}"), "coterie")
    }

    /// Follows nothing until the first read.
    fn new(kube: &'a Kubectl, selector: String, container: &'static str) -> Self {
        let (sender, lines) = channel();
        Self { kube, selector, container, followers: BTreeMap::new(), sender, lines }
    }

    /// Returns the pod and the text of each new line. Containers that have become ready are followed from their start.
    pub(crate) fn read(&mut self) -> Result<Vec<(String, String)>> {
        self.follow_new_containers()?;
        Ok(self.lines.try_iter().collect())
    }

    fn follow_new_containers(&mut self) -> Result<()> {
        for pod in self.kube.pods(&self.selector)? {
            let Some(id) = pod.containers.first().filter(|id| pod.ready && !self.followers.contains_key(*id)) else {
                continue;
            };
            let mut command = self.kube.command(&["logs", &pod.name, "-c", self.container, "--follow"]);
            let mut follower = command.stdout(Stdio::piped()).spawn().context("start kubectl")?;
            let output = BufReader::new(follower.stdout.take().context("kubectl has no output")?);
            self.followers.insert(id.clone(), follower);

            let sender = self.sender.clone();
            std::thread::spawn(move || {
                output.lines().map_while(Result::ok).try_for_each(|line| sender.send((pod.name.clone(), line)))
            });
        }
        Ok(())
    }
}

impl Drop for PodLogs<'_> {
    fn drop(&mut self) {
        for follower in self.followers.values_mut() {
            let _ = follower.kill();
            let _ = follower.wait();
        }
    }
}
