//! Starts in-process clusters of one or three sidecars for tests.

#![allow(dead_code, unreachable_pub, reason = "each test file uses a part of this")]
#![allow(clippy::unwrap_used)] // helpers of tests

pub mod clock;
pub mod crowd;
pub mod operations;

use std::net::TcpListener;
use std::path::{Path, PathBuf};

use coterie_core::config::{Config, Overrides};
use coterie_env::Env;
use coterie_proto::v1::groups_client::GroupsClient;
use coterie_sidecar::base::state::SidecarState;
use coterie_sidecar::base::versions::Versions;
use coterie_sidecar::node::{Node, Options, Sizes};
use tonic::transport::Channel;

pub struct Sidecar {
    pub node: Node,
    pub port: u16,
    folder: tempfile::TempDir,
}

impl Sidecar {
    /// Starts a cluster of one and waits until it runs.
    pub async fn start() -> Self {
        Self::start_with(coterie_env::real()).await
    }

    /// Like `start`, with the given environment.
    pub async fn start_with(env: Env) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let (node, port) = begin(env, folder.path().join("data")).await;
        node.sidecar().state().wait_for(|state| *state == SidecarState::Running).await.unwrap();
        Self { node, port, folder }
    }

    pub fn data_directory(&self) -> PathBuf {
        self.folder.path().join("data")
    }

    pub async fn channel(&self) -> Channel {
        let endpoint = Channel::from_shared(format!("http://127.0.0.1:{}", self.port)).unwrap();
        endpoint.connect().await.unwrap()
    }

    /// Returns a client with its own connection.
    pub async fn groups(&self) -> GroupsClient<Channel> {
        groups_at(self.port).await
    }
}

/// Starts a cluster of one without waiting for it. Returns the node and its API port.
pub async fn begin(env: Env, data_directory: PathBuf) -> (Node, u16) {
    begin_with(env, data_directory, Versions::default()).await
}

/// Like `begin`, with the given versions.
pub async fn begin_with(env: Env, data_directory: PathBuf, versions: Versions) -> (Node, u16) {
    let ports = free_ports(3);
    let config = config(&["one"], &ports[..1], 0, &ports[1..]);
    let options = Options { env, config, data_directory, api_socket: None, api_token: None, metrics_token: None };
    (Node::start_with(options, Sizes::default(), versions).await.unwrap(), ports[1])
}

/// Starts three sidecars of one cluster in this process, and waits until they run.
pub async fn begin_three(folder: &Path) -> Vec<Node> {
    let nodes = begin_three_in(folder, [coterie_env::real(), coterie_env::real(), coterie_env::real()]).await;
    nodes.into_iter().map(|(node, _)| node).collect()
}

/// Starts three sidecars, each in its own environment, and waits until they run. Returns the nodes and their API ports.
pub async fn begin_three_in(folder: &Path, envs: [Env; 3]) -> Vec<(Node, u16)> {
    let (names, ports) = (["one", "two", "three"], free_ports(9));
    let mut nodes = Vec::new();
    for (index, env) in envs.into_iter().enumerate() {
        let own = &ports[3 + 2 * index..];
        let (config, data_directory) = (config(&names, &ports[..3], index, own), folder.join(names[index]));
        nodes.push((
            Node::start(Options {
                env,
                config,
                data_directory,
                api_socket: None,
                api_token: None,
                metrics_token: None,
            })
            .await
            .unwrap(),
            own[0],
        ));
    }
    for (node, _) in &nodes {
        node.sidecar().state().wait_for(|state| *state == SidecarState::Running).await.unwrap();
    }
    nodes
}

/// Starts a client sidecar of a member's cluster, and waits until it runs. Returns the node and its API port.
pub async fn begin_client(env: Env, name: &str, member: &Node, session_timeout_ms: u64) -> (Node, u16) {
    let (ports, member) = (free_ports(2), &member.sidecar().config.local);
    let text = format!(
        "cluster:\n  local-member: {{name: {name}}}\n  members: {{{}: {{type: persistent, address: \"{}\"}}}}\n\
         profiles: [client]\napi: {{port: {}}}\nhealth: {{port: {}}}\n",
        member.name,
        member.address.as_ref().unwrap(),
        ports[0],
        ports[1],
    );
    let config = Config { session_timeout_ms, ..Config::from_yaml(&text, &Overrides::default()).unwrap() };
    let options =
        Options { env, config, data_directory: PathBuf::new(), api_socket: None, api_token: None, metrics_token: None };
    let node = Node::start(options).await.unwrap();
    node.sidecar().state().wait_for(|state| *state == SidecarState::Running).await.unwrap();
    (node, ports[0])
}

/// Returns a client with its own connection to this API port.
pub async fn groups_at(port: u16) -> GroupsClient<Channel> {
    let endpoint = Channel::from_shared(format!("http://127.0.0.1:{port}")).unwrap();
    GroupsClient::new(endpoint.connect().await.unwrap())
}

fn free_ports(count: usize) -> Vec<u16> {
    let free: Vec<TcpListener> = (0..count).map(|_| TcpListener::bind("127.0.0.1:0").unwrap()).collect();
    free.iter().map(|listener| listener.local_addr().unwrap().port()).collect()
}

/// Returns the configuration of the member at `index`. The first two `own` ports are its API and health ports.
fn config(names: &[&str], peers: &[u16], index: usize, own: &[u16]) -> Config {
    let member = |(name, port)| format!("    {name}: {{type: persistent, address: \"localhost:{port}\"}}\n");
    let members: String = names.iter().zip(peers).map(member).collect();
    let text = format!(
        "cluster:\n  local-member: {{name: {}}}\n  members:\n{members}profiles: [consensus]\napi: {{port: {}}}\n\
         health: {{port: {}}}\n",
        names[index], own[0], own[1],
    );
    let mut config = Config::from_yaml(&text, &Overrides::default()).unwrap();
    // Several partitions, so that requests are routed. The recorded responses are those of three.
    config.partition_groups.values_mut().for_each(|group| group.partitions = Some(3));
    config
}
