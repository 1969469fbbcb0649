//! A wrapper of kubectl with JSON input and output.

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use kube::api::ListParams;
use serde_json::{Value, json};

use crate::fixture::READY_TIMEOUT;
use crate::objects::Objects;
use crate::poll;
use crate::process;

/// kubectl for one cluster and a default namespace.
#[derive(Clone)]
pub(crate) struct Kubectl {
    program: PathBuf,
    kubeconfig: PathBuf,
    objects: Arc<Objects>,
    namespace: String,
}

/// One pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Pod {
    /// The pod's name, which is also its member's.
    pub(crate) name: String,
    /// Differs when a pod is recreated under the same name.
    pub(crate) uid: String,
    pub(crate) node: String,
    pub(crate) ip: String,
    /// The IDs of its containers, without sidecars. They differ after a restart, which may keep UID and address.
    pub(crate) containers: Vec<String>,
    /// Whether the pod is ready and not being deleted.
    pub(crate) ready: bool,
}

impl Kubectl {
    /// Uses the kubectl at `program` for the cluster of `kubeconfig`.
    pub(crate) fn new(program: PathBuf, kubeconfig: PathBuf) -> Result<Self> {
        let objects =
            Arc::new(Objects::connect(&kubeconfig).with_context(|| format!("read {}", kubeconfig.display()))?);
        Ok(Self { program, kubeconfig, objects, namespace: "default".to_owned() })
    }

    /// Returns the path of kubectl.
    pub(crate) fn program(&self) -> &Path {
        &self.program
    }

    /// Returns the path of the cluster's kubeconfig.
    pub(crate) fn kubeconfig(&self) -> &Path {
        &self.kubeconfig
    }

    /// Returns a copy for another namespace.
    pub(crate) fn namespaced(&self, namespace: &str) -> Self {
        Self { namespace: namespace.to_owned(), ..self.clone() }
    }

    /// Returns the namespace.
    pub(crate) fn namespace(&self) -> &str {
        &self.namespace
    }

    /// Returns the command without starting it.
    pub(crate) fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(&self.program);
        command.arg("--kubeconfig").arg(&self.kubeconfig).args(["--namespace", &self.namespace]).args(args);
        command
    }

    /// Runs kubectl, and returns its output.
    pub(crate) fn run(&self, args: &[&str]) -> Result<String> {
        process::run(&mut self.command(args), None)
    }

    /// Runs kubectl with `-o json`, and parses the output.
    pub(crate) fn json(&self, args: &[&str]) -> Result<Value> {
        let text = process::run(self.command(args).args(["-o", "json"]), None)?;
        serde_json::from_str(&text).with_context(|| format!("read what kubectl {} printed", args.join(" ")))
    }

    /// Applies YAML or JSON manifests with server-side apply.
    pub(crate) fn apply(&self, manifests: &impl Display) -> Result<String> {
        let mut apply = self.command(&["apply", "--server-side", "--field-manager=e2e", "-f", "-"]);
        process::run(&mut apply, Some(&manifests.to_string()))
    }

    /// Creates the namespace with these labels, unless it exists.
    pub(crate) fn create_namespace(&self, labels: Value) -> Result<()> {
        let metadata = json!({"name": self.namespace, "labels": labels});
        self.apply(&json!({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata})).map(drop)
    }

    /// Sets the namespace's Pod Security level.
    pub(crate) fn enforce_pod_security(&self, level: &str) -> Result<()> {
        let label = format!("pod-security.kubernetes.io/enforce={level}");
        self.run(&["label", "namespace", &self.namespace, "--overwrite", &label]).map(drop)
    }

    /// Evicts a pod, as a drain does.
    pub(crate) fn evict(&self, pod: &str) -> Result<()> {
        let path = format!("/api/v1/namespaces/{}/pods/{pod}/eviction", self.namespace);
        let eviction = json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}});
        process::run(&mut self.command(&["create", "--raw", &path, "-f", "-"]), Some(&eviction.to_string())).map(drop)
    }

    /// Applies a merge patch to one object.
    pub(crate) fn patch(&self, kind: &str, name: &str, change: &Value) -> Result<()> {
        self.run(&["patch", kind, name, "--type=merge", "-p", &change.to_string()]).map(drop)
    }

    /// Returns one object. Fails if it does not exist.
    pub(crate) fn get(&self, kind: &str, name: &str) -> Result<Value> {
        self.objects.get(&self.namespace, kind, name)?.with_context(|| format!("there is no {kind} {name}"))
    }

    /// Lists the objects of kinds such as `jobs,pods` that match a selector such as `a=b,c=d`. An empty selector matches all.
    pub(crate) fn list(&self, kinds: &str, labels: &str) -> Result<Vec<Value>> {
        let selectors = ListParams::default().labels(labels);
        let lists = kinds.split(',').map(|kind| self.objects.list(&self.namespace, kind, &selectors));
        Ok(lists.collect::<Result<Vec<_>>>()?.concat())
    }

    /// Lists the events that match a field selector.
    pub(crate) fn events(&self, fields: &str) -> Result<Vec<Value>> {
        self.objects.list(&self.namespace, "events", &ListParams::default().fields(fields))
    }

    /// Lists the pods that match a selector.
    pub(crate) fn pods(&self, labels: &str) -> Result<Vec<Pod>> {
        Ok(self.list("pods", labels)?.iter().map(Pod::read).collect())
    }

    /// Waits until a condition has this status for the object's current generation, and returns the condition.
    pub(crate) fn wait_condition(
        &self,
        object: (&str, &str),
        kind: &str,
        status: &str,
        timeout: Duration,
    ) -> Result<Value> {
        poll::until(&format!("{} {}: condition {kind}={status}", object.0, object.1), timeout, || {
            let seen = self.get(object.0, object.1)?;
            let current = condition(&seen, kind).filter(|c| c["status"] == status);
            let generation = &seen["metadata"]["generation"];
            match current {
                Some(found) if found["observedGeneration"].is_null() || &found["observedGeneration"] == generation => {
                    Ok(found.clone())
                }
                _ => Err(anyhow!("conditions: {}", seen["status"]["conditions"])),
            }
        })
    }

    /// Waits until the object is `Ready`.
    pub(crate) fn wait_ready(&self, kind: &str, name: &str) -> Result<()> {
        self.wait_condition((kind, name), "Ready", "True", READY_TIMEOUT).map(drop)
    }

    /// Waits until the field at a JSON pointer has this value, and returns the object.
    pub(crate) fn wait_field(
        &self,
        object: (&str, &str),
        pointer: &str,
        wanted: Value,
        timeout: Duration,
    ) -> Result<Value> {
        let (kind, name) = object;
        poll::until(&format!("{kind} {name}: {pointer} to be {wanted}"), timeout, || {
            let seen = self.get(kind, name)?;
            let found = seen.pointer(pointer);
            ensure!(found == Some(&wanted), "it is {found:?}, and the status is {}", seen["status"]);
            Ok(seen)
        })
    }

    /// Waits until so many pods match a selector.
    pub(crate) fn wait_pod_count(&self, labels: &str, count: usize, timeout: Duration) -> Result<()> {
        poll::until(&format!("{count} pods to match `{labels}`"), timeout, || {
            let pods = self.pods(labels)?;
            ensure!(pods.len() == count, "there are {pods:?}");
            Ok(())
        })
    }

    /// Waits for an event with this reason about the object, and returns its message.
    pub(crate) fn wait_event(&self, object: (&str, &str), reason: &str, timeout: Duration) -> Result<String> {
        let (kind, name) = object;
        poll::until(&format!("event {reason} about {kind} {name}"), timeout, || {
            let events = self.events(&format!("involvedObject.kind={kind},involvedObject.name={name}"))?;
            let found = events
                .iter()
                .find(|e| e["reason"] == reason)
                .map(|e| e["message"].as_str().unwrap_or_default().to_owned());
            found.ok_or_else(|| {
                anyhow!("reasons: {:?}", events.iter().map(|e| e["reason"].to_string()).collect::<Vec<_>>())
            })
        })
    }

    /// Waits until the object is deleted.
    pub(crate) fn wait_gone(&self, kind: &str, name: &str, timeout: Duration) -> Result<()> {
        poll::until(&format!("{kind} {name} to be gone"), timeout, || {
            match self.objects.get(&self.namespace, kind, name)? {
                None => Ok(()),
                Some(object) => bail!("it still exists, with the finalizers {}", object["metadata"]["finalizers"]),
            }
        })
    }
}

/// Returns the object's condition of this type.
pub(crate) fn condition<'a>(object: &'a Value, kind: &str) -> Option<&'a Value> {
    object["status"]["conditions"].as_array()?.iter().find(|c| c["type"] == kind)
}

impl Pod {
    fn read(object: &Value) -> Self {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let alive = object["metadata"]["deletionTimestamp"].is_null();
        let containers = object["status"]["containerStatuses"].as_array().into_iter().flatten();
        Self {
            name: text(&object["metadata"]["name"]),
            uid: text(&object["metadata"]["uid"]),
            node: text(&object["spec"]["nodeName"]),
            ip: text(&object["status"]["podIP"]),
            containers: containers.map(|container| text(&container["containerID"])).collect(),
            ready: alive && condition(object, "Ready").is_some_and(|c| c["status"] == "True"),
        }
    }
}
