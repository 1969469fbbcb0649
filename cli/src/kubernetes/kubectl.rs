//! Runs `kubectl` with the user's context and namespace.

use std::path::PathBuf;
use std::process::{Output, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::Value;
use tokio::io::AsyncWriteExt as _;
use tokio::process::{Child, Command};

use super::object::{self, text};

/// How long one call may take. kubectl's `--request-timeout` is not used, because it disables a pod's own credentials.
const TIMEOUT: Duration = Duration::from_secs(30);
/// How long the first call may take, in which a person may have to log in.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(180);
/// How many pods are read at a time. Each takes a kubectl process.
pub(super) const IN_FLIGHT_MAX: usize = 8;

/// The options that are passed on to kubectl.
#[derive(clap::Args, Clone, Debug, Default, PartialEq, Eq)]
pub struct Options {
    /// The Kubernetes namespace. Default: the context's.
    #[arg(long, short, value_parser = object::parse_name)]
    pub(super) namespace: Option<String>,
    /// The context of the kubeconfig. Default: the current one.
    #[arg(long)]
    context: Option<String>,
    /// The kubeconfig. Default: KUBECONFIG, else `~/.kube/config`.
    #[arg(long, value_name = "FILE")]
    kubeconfig: Option<PathBuf>,
}

impl Options {
    /// Returns whether the user gave any of these options.
    pub fn is_given(&self) -> bool {
        *self != Self::default()
    }
}

/// kubectl for one API server and namespace.
#[derive(Clone, Debug)]
pub(super) struct Kubectl {
    pub(super) options: Options,
    /// The API server's version, such as `v1.33.2-eks-1`.
    pub(super) server_version: String,
}

impl Kubectl {
    /// Reads the server's version. Only this call has the terminal, so that a credential plugin can prompt, once.
    pub(super) async fn connect(options: &Options, outer: &Options) -> Result<Self> {
        let (options, outer) = (options.clone(), outer.clone());
        let options = Options {
            namespace: options.namespace.or(outer.namespace),
            context: options.context.or(outer.context),
            kubeconfig: options.kubeconfig.or(outer.kubeconfig),
        };
        let kubectl = Self { options, server_version: String::new() };
        let mut command = kubectl.command(&["get", "--raw=/version"]);
        let output = finish(start(command.stdin(Stdio::inherit()).stderr(Stdio::inherit()))?, LOGIN_TIMEOUT).await?;
        ensure!(
            output.status.success(),
            "kubectl cannot call Kubernetes; check your login, --context and --kubeconfig"
        );
        let version: Value = serde_json::from_slice(&output.stdout).context("read the version of Kubernetes")?;
        Ok(Self { server_version: text(&version["gitVersion"]).to_owned(), ..kubectl })
    }

    /// Returns a copy for another namespace.
    pub(super) fn in_namespace(&self, namespace: &str) -> Self {
        let mut kubectl = self.clone();
        kubectl.options.namespace = Some(namespace.to_owned());
        kubectl
    }

    /// Returns a copy for the namespace of this object.
    pub(super) fn beside(&self, object: &Value) -> Self {
        self.in_namespace(object::namespace(object))
    }

    fn command(&self, args: &[&str]) -> Command {
        let Options { namespace, context, kubeconfig } = &self.options;
        let mut command = Command::new("kubectl");
        command.args(args).args(namespace.iter().map(|namespace| format!("--namespace={namespace}")));
        command.args(context.iter().map(|context| format!("--context={context}")));
        if let Some(path) = kubeconfig {
            command.arg("--kubeconfig").arg(path);
        }
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
        command
    }

    /// Starts kubectl with piped output. Dropping the child kills it.
    pub(super) fn spawn(&self, args: &[&str]) -> Result<Child> {
        start(&mut self.command(args))
    }

    /// Runs kubectl, and returns its output.
    pub(super) async fn run(&self, args: &[&str]) -> Result<String> {
        stdout(self.spawn(args)?).await
    }

    /// Runs kubectl, and returns the object that it prints.
    pub(super) async fn json(&self, args: &[&str]) -> Result<Value> {
        let output = self.run(&[args, &["--output=json"]].concat()).await?;
        serde_json::from_str(&output).with_context(|| format!("read the output of `kubectl {}`", args.join(" ")))
    }

    /// Passes an object to `kubectl create` or `kubectl apply`, and returns it as it was stored.
    pub(super) async fn send(&self, verb: &str, object: &Value) -> Result<Value> {
        let mut child =
            start(self.command(&[verb, "--filename=-", "--output=json", "--validate=strict"]).stdin(Stdio::piped()))?;
        let mut input = child.stdin.take().expect("the input is piped");
        // A kubectl that stops reading reports its own error.
        let (_, output) =
            tokio::join!(async move { input.write_all(object.to_string().as_bytes()).await }, stdout(child));
        serde_json::from_str(&output?).with_context(|| format!("read the output of `kubectl {verb}`"))
    }

    /// Lists the objects of a resource.
    pub(super) async fn list(&self, resource: &str, flags: &[&str]) -> Result<Vec<Value>> {
        let mut list = self.json(&[&["get", resource], flags].concat()).await?;
        serde_json::from_value(list["items"].take()).with_context(|| format!("read the list of {resource}"))
    }

    /// Returns whether the user has a permission in a namespace, or else in all.
    pub(super) async fn can(&self, verb: &str, resource: &str, namespace: Option<&str>) -> Result<bool> {
        let kubectl = namespace.map_or_else(|| self.clone(), |namespace| self.in_namespace(namespace));
        let scope = format!("--all-namespaces={}", namespace.is_none());
        let output = finish(kubectl.spawn(&["auth", "can-i", verb, resource, &scope])?, TIMEOUT).await?;
        ensure!(output.status.success() || output.stdout.starts_with(b"no"), failure(&output));
        Ok(output.status.success())
    }
}

fn start(command: &mut Command) -> Result<Child> {
    command.spawn().context("this command needs `kubectl` in PATH")
}

async fn finish(child: Child, timeout: Duration) -> Result<Output> {
    match tokio::time::timeout(timeout, child.wait_with_output()).await {
        Ok(output) => output.context("wait for kubectl"),
        Err(_) => bail!("kubectl got no response within {timeout:?}"),
    }
}

/// Waits for kubectl. Returns its remaining output, or its error message.
pub(super) async fn stdout(child: Child) -> Result<String> {
    let output = finish(child, TIMEOUT).await?;
    ensure!(output.status.success(), failure(&output));
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Returns kubectl's error message as one line.
fn failure(output: &Output) -> String {
    let message = String::from_utf8_lossy(&output.stderr).split_whitespace().collect::<Vec<_>>().join(" ");
    match message.trim_start_matches("error: ") {
        "" => format!("kubectl ended with {}", output.status),
        message => message.to_owned(),
    }
}
