//! The context of a scenario: its namespace, the Kubernetes cluster and its measurements.

use std::cell::RefCell;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use serde_json::json;

use crate::environment::Environment;
use crate::fixture::{CLUSTERS, PARTITION_GROUPS};
use crate::install::Installation;
use crate::kube::Kubectl;
use crate::output;
use crate::poll::{self, seconds};
use crate::progress::Progress;

/// The label of the namespaces that scenarios create.
pub(crate) const LABEL: &str = "e2e.coterie.dev/scenario";
/// The timeout for deleting a namespace.
const NAMESPACE_TIMEOUT: Duration = seconds(120);

/// The context of one scenario.
pub(crate) struct Context<'a> {
    pub(crate) environment: &'a Environment,
    pub(crate) installation: &'a Installation<'a>,
    /// kubectl in the scenario's namespace.
    pub(crate) kube: Kubectl,
    /// The progress of the run, if all other scenarios have run.
    pub(crate) full_run: Option<&'a Progress>,
    started: Instant,
    measurements: RefCell<Vec<String>>,
}

impl<'a> Context<'a> {
    /// Creates the namespace, with the Pod Security level `restricted`.
    pub(crate) fn new(
        installation: &'a Installation<'a>,
        scenario: &str,
        full_run: Option<&'a Progress>,
    ) -> Result<Self> {
        let environment = installation.environment();
        let namespace = format!("e2e-{}", scenario.replace('_', "-"));
        let kube = environment.kubectl().namespaced(&namespace);
        kube.run(&["delete", "namespace", &namespace, "--ignore-not-found", "--timeout=60s"])
            .context("remove an earlier namespace")?;
        kube.create_namespace(json!({LABEL: scenario, "pod-security.kubernetes.io/enforce": "restricted"}))?;
        environment.ensure_volumes().context("create volumes")?;
        Ok(Self {
            environment,
            installation,
            kube,
            full_run,
            started: Instant::now(),
            measurements: RefCell::default(),
        })
    }

    /// Prints a step with the time since the scenario started.
    pub(crate) fn step(&self, what: &str) {
        output::print(&format!("  [{:6.1} s] {what}", self.started.elapsed().as_secs_f64()));
    }

    /// Prints a measurement, and records it for the final table.
    pub(crate) fn measured(&self, what: String) {
        self.step(&what);
        self.measurements.borrow_mut().push(what);
    }

    /// Returns the recorded measurements.
    pub(crate) fn measurements(&self) -> Vec<String> {
        self.measurements.borrow().clone()
    }

    /// Deletes the namespace and everything in it, including data.
    pub(crate) fn clean_up(&self) -> Result<()> {
        for group in self.kube.list(PARTITION_GROUPS, "").unwrap_or_default() {
            let name = group["metadata"]["name"].as_str().unwrap_or_default();
            self.kube.patch(PARTITION_GROUPS, name, &json!({"spec": {"deletionPolicy": "Delete"}}))?;
        }
        let emptied = self.empty().context("empty the namespace");
        self.kube.run(&["delete", "namespace", self.kube.namespace(), "--wait=false"])?;
        // An empty namespace takes Kubernetes another 5 s, and disturbs no scenario. See `wait_namespaces_gone`.
        if emptied.is_err() && self.kube.wait_gone("namespace", self.kube.namespace(), NAMESPACE_TIMEOUT).is_err() {
            self.drop_finalizers();
        }
        emptied
    }

    /// Deletes the namespace's workloads and claims. If it still had any, the namespace controller would repeatedly
    /// wait for half of their longest grace period, even if they were gone at once.
    fn empty(&self) -> Result<()> {
        let delete = |kinds: &str| self.kube.run(&["delete", kinds, "--all", "--timeout=60s"]);
        delete(PARTITION_GROUPS)?;
        delete(&format!("{CLUSTERS},deployments,statefulsets,jobs"))?;
        // One request, because kubectl would delete thousands of pods one by one.
        let clients = format!("/api/v1/namespaces/{}/pods?labelSelector=coterie.dev/inject", self.kube.namespace());
        poll::until("the client pods to be deleted", seconds(300), || self.kube.run(&["delete", "--raw", &clients]))?;
        self.kube.wait_pod_count("", 0, seconds(60))?;
        delete("persistentvolumeclaims").map(drop)
    }

    /// Removes the finalizers that the operator left, so that the other scenarios can run.
    fn drop_finalizers(&self) {
        for group in self.kube.list(PARTITION_GROUPS, "").unwrap_or_default() {
            let name = group["metadata"]["name"].as_str().unwrap_or_default();
            let _ = self.kube.patch(PARTITION_GROUPS, name, &json!({"metadata": {"finalizers": null}}));
        }
    }
}

/// Waits until the namespaces that the scenarios have deleted are gone.
pub(crate) fn wait_namespaces_gone(environment: &Environment) -> Result<()> {
    poll::until("the deleted namespaces to be gone", NAMESPACE_TIMEOUT, || {
        for namespace in environment.kubectl().list("namespaces", LABEL)? {
            if namespace["status"]["phase"] == "Terminating" {
                bail!("{} has the status {}", namespace["metadata"]["name"], namespace["status"]);
            }
        }
        Ok(())
    })
}
