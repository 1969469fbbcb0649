//! Follows the log of each of an application's containers, because a log disappears with its pod.
//!
//! All nodes share this machine's clock, so the times in the logs of different pods are comparable.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader};
use std::process::{Child, Stdio};
use std::sync::mpsc::{Receiver, Sender, channel};

use anyhow::{Context as _, Result};

use crate::kube::Kubectl;
use crate::manifests::CONTAINER;

/// The logs of the pods with one label `app`.
pub(crate) struct ApplicationLogs<'a> {
    kube: &'a Kubectl,
    application: &'a str,
    /// The kubectl processes, by container ID.
    followers: BTreeMap<String, Child>,
    sender: Sender<(String, String)>,
    lines: Receiver<(String, String)>,
}

impl<'a> ApplicationLogs<'a> {
    /// Follows nothing until the first read.
    pub(crate) fn new(kube: &'a Kubectl, application: &'a str) -> Self {
        let (sender, lines) = channel();
        Self { kube, application, followers: BTreeMap::new(), sender, lines }
    }

    /// Returns the pod and the text of each new line. Containers that have become ready are followed from their start.
    pub(crate) fn read(&mut self) -> Result<Vec<(String, String)>> {
        self.follow_new_containers()?;
        Ok(self.lines.try_iter().collect())
    }

    fn follow_new_containers(&mut self) -> Result<()> {
        for pod in self.kube.pods(&format!("app={}", self.application))? {
            let Some(id) = pod.containers.first().filter(|id| pod.ready && !self.followers.contains_key(*id)) else {
                continue;
            };
            let mut command = self.kube.command(&["logs", &pod.name, "-c", CONTAINER, "--follow"]);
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

impl Drop for ApplicationLogs<'_> {
    fn drop(&mut self) {
        for follower in self.followers.values_mut() {
            let _ = follower.kill();
            let _ = follower.wait();
        }
    }
}
