//! Installs Coterie: loads the image onto the nodes, and installs the chart.

use std::path::Path;
use std::process::Command;
use std::sync::{Mutex, PoisonError};

use anyhow::{Context as _, Result};
use serde_json::json;

use crate::context::LABEL;
use crate::environment::{Environment, repository};
use crate::fixture::{BACKUPS, CLUSTERS, PARTITION_GROUPS, RECOVERIES, SCHEDULES};
use crate::kube::Kubectl;
use crate::poll::{self, seconds};
use crate::process;

/// The namespace of the operator.
pub(crate) const NAMESPACE: &str = "coterie-system";
/// The name of the Helm release.
pub(crate) const RELEASE: &str = "coterie";
/// The value of [`LABEL`] on the operator's namespace.
pub(crate) const OPERATOR: &str = "operator";
/// The image that is built unless `COTERIE_E2E_IMAGE` names one.
const IMAGE: &str = "localhost/coterie:dev";

/// The image and the Helm release under test.
pub(crate) struct Installation<'a> {
    environment: &'a Environment,
    image: String,
}

impl<'a> Installation<'a> {
    /// Builds the image and loads it onto the nodes, unless `COTERIE_E2E_IMAGE` names one that they can pull.
    pub(crate) fn prepare(environment: &'a Environment) -> Result<Self> {
        if let Some(image) = std::env::var("COTERIE_E2E_IMAGE").ok().filter(|image| !image.is_empty()) {
            return Ok(Self { environment, image });
        }
        build_and_load(environment, Command::new(repository()?.join("tests/e2e/image.sh")).arg(IMAGE))?;
        Ok(Self { environment, image: IMAGE.to_owned() })
    }

    /// Returns the Kubernetes cluster.
    pub(crate) fn environment(&self) -> &'a Environment {
        self.environment
    }

    /// Returns the image with sidecar, operator, CLI and worker.
    pub(crate) fn image(&self) -> &str {
        &self.image
    }

    /// Builds and loads the same image under another name, for a rollout.
    pub(crate) fn renamed_image(&self) -> Result<String> {
        self.variant("again", &[])
    }

    /// Builds and loads an image whose binaries see a clock that is `seconds` ahead.
    pub(crate) fn image_with_clock_ahead(&self, seconds: u32) -> Result<String> {
        self.variant("ahead", &[("AHEAD", &seconds.to_string())])
    }

    /// Builds and loads an image of the programs in this directory.
    pub(crate) fn image_of_programs(&self, directory: &Path) -> Result<String> {
        self.variant("released", &[("COTERIE_PROGRAMS", &directory.to_string_lossy())])
    }

    fn variant(&self, name: &str, settings: &[(&str, &str)]) -> Result<String> {
        let image = format!("{}-{name}", self.image);
        let root = repository()?;
        let mut script = Command::new(root.join("tests/e2e/image.sh"));
        let script = script.arg(&image).env("COTERIE_E2E_DIR", root.join(format!("target/e2e-{name}")));
        build_and_load(self.environment, script.envs(settings.iter().copied()))?;
        Ok(image)
    }

    /// Builds an application's image with this script of tests/e2e, and loads it.
    pub(crate) fn load_image(&self, script: &str) -> Result<()> {
        build_and_load(self.environment, &mut Command::new(repository()?.join("tests/e2e").join(script)))
    }

    /// Returns the operator's namespace.
    pub(crate) fn namespace(&self) -> &'static str {
        NAMESPACE
    }

    /// Returns the selector of the operator's pods.
    pub(crate) fn operator_labels(&self) -> &'static str {
        "app.kubernetes.io/name=coterie,app.kubernetes.io/component=operator"
    }

    /// Returns kubectl for the operator's namespace.
    pub(crate) fn kubectl(&self) -> Kubectl {
        self.environment.kubectl().namespaced(NAMESPACE)
    }

    /// Installs or upgrades the repository's chart, waits for the operator, and returns helm's output.
    pub(crate) fn install(&self, settings: &[&str]) -> Result<String> {
        self.install_chart(&repository()?.join("charts/coterie"), &self.image, settings)
    }

    /// Like [`Installation::install`], with another chart and image.
    pub(crate) fn install_chart(&self, chart: &Path, image: &str, settings: &[&str]) -> Result<String> {
        let (repository, tag) = image.rsplit_once(':').unwrap_or((image, "latest"));
        // The operator must run under the strictest level too.
        let labels = json!({LABEL: OPERATOR, "pod-security.kubernetes.io/enforce": "restricted"});
        self.kubectl().create_namespace(labels)?;
        let mut helm = self.environment.helm();
        helm.args(["upgrade", "--install", RELEASE]).arg(chart).args(["--namespace", NAMESPACE]);
        helm.args(["--set", &format!("image.repository={repository},image.tag={tag},image.pullPolicy=IfNotPresent")]);
        for setting in settings {
            helm.args(["--set", setting]);
        }
        let output = process::run(helm.args(["--wait", "--timeout", "2m"]), None)?;
        poll::until("the operator to be ready", seconds(60), || {
            let pods = self.kubectl().pods(self.operator_labels())?;
            anyhow::ensure!(!pods.is_empty() && pods.iter().all(|pod| pod.ready), "pods: {pods:?}");
            Ok(())
        })?;
        Ok(output)
    }

    /// Installs the chart unless the release is deployed.
    pub(crate) fn ensure(&self) -> Result<()> {
        // Scenarios that start together must not all install it.
        static INSTALLING: Mutex<()> = Mutex::new(());
        let _installing = INSTALLING.lock().unwrap_or_else(PoisonError::into_inner);

        if self.status().is_ok_and(|status| status["info"]["status"] == "deployed") {
            Ok(())
        } else {
            self.install(&[]).map(drop)
        }
    }

    /// Returns helm's status of the release. Fails if it is not installed.
    pub(crate) fn status(&self) -> Result<serde_json::Value> {
        let output = process::run(
            self.environment.helm().args(["status", RELEASE, "--namespace", NAMESPACE, "-o", "json"]),
            None,
        )?;
        serde_json::from_str(&output).context("read helm's status")
    }

    /// Uninstalls the release, and deletes what that keeps: the operator's namespace, and the CRDs with all their resources.
    pub(crate) fn purge(&self) -> Result<()> {
        self.uninstall()?;
        self.kubectl().run(&["delete", "crd", CLUSTERS, PARTITION_GROUPS, RECOVERIES, BACKUPS, SCHEDULES])?;
        self.kubectl().run(&["delete", "namespace", NAMESPACE]).map(drop)
    }

    /// Uninstalls the release.
    pub(crate) fn uninstall(&self) -> Result<()> {
        process::run(self.environment.helm().args(["uninstall", RELEASE, "--namespace", NAMESPACE, "--wait"]), None)
            .map(drop)
    }
}

/// Runs a script that prints the path of an image's archive, and loads that onto the nodes.
fn build_and_load(environment: &Environment, script: &mut Command) -> Result<()> {
    // The scripts share sources and directories, and one build keeps the CPUs busy.
    static BUILDING: Mutex<()> = Mutex::new(());
    let _building = BUILDING.lock().unwrap_or_else(PoisonError::into_inner);

    let archive = process::run(script, None).context("build the image")?;
    environment.load(Path::new(archive.trim())).context("load the image onto the nodes")
}
