//! `kubectl coterie`, run through kubectl on a Cluster with an API token. The scenario prints what the commands print.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::process::{Child, Command};

use anyhow::{Context as _, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::clients;
use super::manual::ensure_shows;
use crate::context::Context;
use crate::fixture::{self, ELECTION_TIMEOUT, PARTITION_GROUPS, READY_TIMEOUT};
use crate::manifests::{self, CLUSTER, PARTITION_GROUP};
use crate::page::Page;
use crate::poll::{self, seconds};
use crate::process;

/// A part of every credential in this scenario.
const SECRET: &str = "sesame";
/// What the commands say once two members are gone.
const LOST: &str = "quorum is lost in system/1, data/1; unreachable: orders-1, orders-2";

pub(super) fn kubectl_plugin(context: &Context<'_>) -> Result<()> {
    let user = User::new(context)?;
    user.shows(1, "kubectl coterie status", &["has no Cluster"])?;
    create_cluster(context)?;
    healthy(&user)?;
    with_few_permissions(&user)?;
    hibernation(&user)?;
    without_quorum(&user)
}

pub(super) fn kubectl_plugin_dead_nodes(context: &Context<'_>) -> Result<()> {
    let user = User::new(context)?;
    create_cluster(context)?;
    let pods = context.kube.pods("")?;
    let (survivor, lost) = pods.split_first().context("there is no pod")?;
    context.step("the nodes of two members lose power, and Kubernetes still lists their pods as running");
    let seen = lost.iter().try_for_each(|pod| context.environment.kill_node(&pod.node)).and_then(|()| {
        poll::until("the survivor to miss both", seconds(60), || {
            ensure_shows(&user.output("kubectl coterie status")?, &[LOST])
        })?;
        user.page_shows(0, "See the status", &[LOST])?;
        user.page_shows(1, "Check a Cluster", &[LOST])
    });
    lost.iter().try_for_each(|pod| context.environment.start_node(&pod.node))?;
    seen?;
    poll::until("every check to pass", READY_TIMEOUT, || user.output("kubectl coterie check --strict"))?;

    context.step("a sidecar crashes");
    let sidecar = fixture::container(&context.kube, &survivor.name, "coterie")?;
    context.environment.kill_container(&survivor.node, &sidecar)?.send()?;
    poll::until("the log of its previous run", seconds(60), || {
        ensure_shows(&user.output("kubectl coterie logs --previous --level warn")?, &["orders-0 WARN  quorum lost"])
    })?;
    user.page_shows(0, "Write a support archive", &["/members/orders-0/previous.log"])
}

pub(super) fn kubectl_plugin_for_teams(context: &Context<'_>) -> Result<()> {
    let team = Context::new(context.installation, "plugin_team", None)?;
    ask_as_team(context, &team).and(team.clean_up())
}

fn ask_as_team(context: &Context<'_>, team: &Context<'_>) -> Result<()> {
    let user = User::new(team)?;
    clients::create_cluster(context)?;
    fixture::patch_spec(context, json!({"clients": {"namespaces": [team.kube.namespace()]}}))?;

    let rules = json!([
        {"apiGroups": [""], "resources": ["pods"], "verbs": ["get", "list"]},
        {"apiGroups": [""], "resources": ["pods/portforward"], "verbs": ["get", "create"]},
    ]);
    let role = json!({
        "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "Role", "metadata": {"name": "team"}, "rules": rules,
    });
    team.kube.apply(&role)?;
    user.write_kubeconfig("team", "--role=team")?;
    user.shows(1, "kubectl coterie status --kubeconfig team", &["no pod with its client sidecar"])?;

    clients::start(team, &clients::tenant_pod(context, "web"))?;
    user.wait_leader(0)?;
    user.shows(0, "kubectl coterie status --kubeconfig team", &["orders-0"])?;
    user.shows(0, "kubectl coterie leader --kubeconfig team", &["workers", &format!("web.{}", team.kube.namespace())])
}

/// Runs commands in a directory of its own.
struct User<'a> {
    context: &'a Context<'a>,
    page: Page,
    home: TempDir,
}

impl<'a> User<'a> {
    fn new(context: &'a Context<'a>) -> Result<Self> {
        Ok(Self { context, page: Page::read("docs/operations/kubectl-plugin.md")?, home: TempDir::new()? })
    }

    fn shell(&self, line: &str) -> Command {
        let mut shell = self.context.environment.shell(self.context.kube.namespace(), line);
        shell.current_dir(&self.home).env_remove("COTERIE_TOKEN");
        shell
    }

    /// Runs commands, and checks their exit status and that their output has these words.
    fn shows(&self, status: i32, lines: &str, words: &[&str]) -> Result<()> {
        let output = process::output(&mut self.shell(&format!("exec 2>&1\n{lines}")), None)?;
        let text = String::from_utf8_lossy(&output.stdout);
        crate::output::print(&format!("$ {}\n{text}[{}]\n", lines.trim().replace('\n', "\n  "), output.status));
        ensure!(output.status.code() == Some(status), "`{lines}` ended with {}", output.status);
        ensure_shows(&text, words)
    }

    fn page_shows(&self, status: i32, heading: &str, words: &[&str]) -> Result<()> {
        self.shows(status, &self.page.script(heading)?, words)
    }

    fn output(&self, line: &str) -> Result<String> {
        process::run(&mut self.shell(line), None)
    }

    /// Creates a ServiceAccount with this role, and a kubeconfig of the same name for it.
    fn write_kubeconfig(&self, name: &str, role: &str) -> Result<()> {
        let kube = &self.context.kube;
        kube.run(&["create", "serviceaccount", name])?;
        kube.run(&["create", "rolebinding", name, role, &format!("--serviceaccount={}:{name}", kube.namespace())])?;

        let mut config = kube.json(&["config", "view", "--minify", "--flatten"])?;
        config["users"][0]["user"] = json!({"token": kube.run(&["create", "token", name])?.trim()});
        config["contexts"][0]["context"]["namespace"] = kube.namespace().into();
        Ok(fs::write(self.home.path().join(name), config.to_string())?)
    }

    /// Waits for a leader in a term above this one, and returns its pod and term.
    fn wait_leader(&self, above: u64) -> Result<(String, u64)> {
        poll::until("a leader", ELECTION_TIMEOUT, || {
            let group: Value = self.output("kubectl coterie leader --group workers -o json")?.parse()?;
            let term: u64 = group["term"].as_str().context("no term")?.parse()?;
            ensure!(term > above, "the group is {group}");
            Ok((group["pod"].as_str().context("no pod")?.to_owned(), term))
        })
    }

    /// Checks that the archive has these words and no credential, and deletes it.
    fn report_has(&self, words: &[&str]) -> Result<()> {
        let content = self.output("tar -xzOf report.tar.gz && rm report.tar.gz")?;
        let leak = content.lines().find(|line| line.contains(SECRET) || line.contains(r#""kind": "Secret""#));
        ensure!(leak.is_none(), "the report has a credential: {leak:?}");
        words
            .iter()
            .try_for_each(|word| content.find(word).map(drop).with_context(|| format!("the report lacks {word}")))
    }
}

fn create_cluster(context: &Context<'_>) -> Result<()> {
    let kube = &context.kube;
    kube.run(&["create", "secret", "generic", "orders-token", &format!("--from-literal=token={SECRET}-token\n")])?;
    let mut cluster = manifests::cluster(CLUSTER, context.installation.image());
    cluster["spec"]["security"] = json!({"apiTokenSecret": "orders-token"});
    let template = &mut cluster["spec"]["template"];
    template["metadata"]["annotations"] = json!({"example.com/key": format!("{SECRET}-annotation")});
    let env = template["spec"]["containers"][0]["env"].as_array_mut().context("no env")?;
    env.push(json!({"name": "DATABASE_URL", "value": format!("{SECRET}-variable")}));
    // A client-side apply copies the manifest into an annotation.
    process::run(&mut kube.command(&["apply", "-f", "-"]), Some(&cluster.to_string()))?;
    kube.apply(&manifests::partition_group(PARTITION_GROUP, CLUSTER))?;
    kube.wait_ready(PARTITION_GROUPS, PARTITION_GROUP)?;
    fixture::wait_ready(context)
}

fn healthy(user: &User<'_>) -> Result<()> {
    user.context.step("a healthy Cluster");
    let (leader, _) = user.wait_leader(0)?;
    user.shows(0, "kubectl exec orders-0 -c coterie -- /coterie groups", &[&format!("on {leader}")])?;
    user.page_shows(0, "Find a leader", &["workers", &leader])?;
    user.shows(1, "kubectl coterie leader --group nobody", &["coterie: group_unknown"])?;
    user.page_shows(0, "See the status", &["a leader with a quorum\n", "orders-2", "data/1"])?;
    user.page_shows(0, "Check a Cluster", &["3 of 3 sidecars", "the fullest volume"])?;
    user.page_shows(0, "Check before an installation or an upgrade", &["is installed", "machine version stays"])?;
    user.page_shows(0, "Read the logs", &["orders-0 INFO", "orders-1 INFO", "orders-2 INFO"])?;
    user.page_shows(0, "Write a support archive", &["/members/orders-2/status.json"])?;
    user.shows(1, "kubectl coterie report --file report.tar.gz", &["exists"])?;
    user.report_has(&["DATABASE_URL", "last-applied", "coterie_has_quorum 1", "operator started", "Scheduled"])?;
    user.shows(1, "kubectl coterie status order", &["no such Cluster"])?;
    user.shows(1, "kubectl coterie status --context elsewhere", &["elsewhere"])
}

fn with_few_permissions(user: &User<'_>) -> Result<()> {
    user.context.step("with the role view, and with the page's Role");
    user.page.run(user.context, "Permissions")?;
    user.write_kubeconfig("viewer", "--clusterrole=view")?;
    user.write_kubeconfig("support", "--role=coterie-support")?;
    user.shows(0, "kubectl coterie status --kubeconfig viewer", &["as the operator last reported", "portforward"])?;
    user.shows(1, "kubectl coterie check --before install --kubeconfig viewer", &["you may not create"])?;
    user.shows(0, "kubectl coterie report -f report.tar.gz --kubeconfig viewer", &["missing resources/nodes.json"])?;
    user.report_has(&["DATABASE_URL"])?;
    // `command` skips the shell function that adds --namespace, so these use the context's.
    user.shows(1, "command kubectl coterie check --strict --kubeconfig support", &["3 of 3 sidecars", " 0 failed"])?;
    user.shows(0, "command kubectl coterie leader --kubeconfig support", &["workers"])?;
    user.shows(0, "command kubectl coterie logs --tail 1 --kubeconfig support", &["Z orders-2"])?;
    user.shows(1, "COTERIE_TOKEN=wrong kubectl coterie leader", &["API token"])
}

/// A process that gets SIGTERM when this is dropped.
struct Background(Child);

impl Drop for Background {
    fn drop(&mut self) {
        let _ = kill_process(Pid::from_child(&self.0), Signal::TERM);
        let _ = self.0.wait();
    }
}

fn hibernation(user: &User<'_>) -> Result<()> {
    user.context.step("hibernation, while the logs are followed");
    let ((_, term), log) = (user.wait_leader(0)?, user.home.path().join("followed"));
    let follow = format!("exec kubectl coterie logs --follow -o json -n {}", user.context.kube.namespace());
    let _follower = Background(user.shell(&follow).stdout(File::create(&log)?).spawn()?);
    wait_followed(user)?;
    user.shows(0, "kubectl coterie hibernate orders", &["is hibernated"])?;
    ensure!(user.context.kube.pods("")?.is_empty(), "pods remain");
    user.page_shows(0, "See the status", &["the Cluster is hibernated"])?;
    user.page_shows(0, "Check a Cluster", &["kubectl coterie resume orders"])?;
    user.page_shows(0, "Hibernate and resume", &["is ready"])?;
    ensure!(user.context.kube.pods("")?.iter().filter(|pod| pod.ready).count() == 3, "not all pods are ready");
    user.wait_leader(term)?;
    wait_followed(user)
}

/// Waits until the follower has printed each line of the current pods exactly once.
fn wait_followed(user: &User<'_>) -> Result<()> {
    let expected = user.output("kubectl coterie logs -o json --tail 50")?;
    ensure_shows(&expected, &[r#""pod":"orders-2""#])?;
    poll::until("the followed log to have every line once", seconds(30), || {
        let (followed, mut seen) = (fs::read_to_string(user.home.path().join("followed"))?, BTreeSet::new());
        let repeated = followed.lines().find(|line| !seen.insert(line.to_string()));
        let missing = expected.lines().find(|line| !seen.contains(*line));
        ensure!(repeated.or(missing).is_none(), "repeated: {repeated:?}; missing: {missing:?}");
        Ok(())
    })
}

fn without_quorum(user: &User<'_>) -> Result<()> {
    user.context.step("two of three members are gone, and a quota keeps them from returning");
    let kube = &user.context.kube;
    kube.run(&["create", "quota", "one-pod", "--hard=pods=1"])?;
    kube.run(&["wait", "quota/one-pod", "--for=jsonpath={.status.hard.pods}=1"])?;
    kube.run(&["delete", "pod", "orders-1", "orders-2"])?;
    fixture::wait_reason(user.context, "Available", "PartitionsWithoutQuorum")?;
    poll::until("the survivor to miss both", seconds(30), || {
        ensure_shows(&user.output("kubectl coterie status")?, &[LOST])
    })?;
    user.page_shows(0, "See the status", &[LOST, "there is no pod"])?;
    user.page_shows(1, "Check a Cluster", &[LOST, "fix: Bring the members back"])?;
    user.shows(1, "kubectl coterie leader orders", &["no member can name a leader"])?;
    user.shows(0, "kubectl coterie logs orders --level warn | grep 'quorum lost'", &["orders-0 WARN"])?;
    user.page_shows(0, "Write a support archive", &["/members/orders-0/status.json"])?;
    user.report_has(&[LOST, "coterie_has_quorum 0", "exceeded quota"])?;
    kube.apply(&manifests::partition_group_in_memory("cache", CLUSTER))?;
    user.shows(1, "kubectl coterie hibernate orders", &["(cache)", "--force"])?;
    user.shows(0, "kubectl coterie hibernate orders --force", &["is hibernated"])?;
    user.shows(1, "kubectl coterie resume orders --timeout 2s", &["after 2s"])?;
    // Without a quorum, a PartitionGroup can be deleted only after its Cluster.
    kube.run(&["delete", fixture::CLUSTERS, CLUSTER]).map(drop)
}
