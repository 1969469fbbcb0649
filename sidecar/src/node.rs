//! The whole sidecar: its backend, the application API and the health port.

use std::net::SocketAddr;
use std::ops::Deref;
use std::path::PathBuf;

use coterie_core::config::Config;
use coterie_env::Env;
use coterie_sidecar_backend::node::{BackendNode, bind};
pub use coterie_sidecar_backend::node::{Error, Sizes};
use futures_util::future;

use crate::base::versions::Versions;
use crate::services::{api, health};

/// The inputs of a sidecar.
pub struct Options {
    /// The clock, disk, network and randomness.
    pub env: Env,
    /// The validated configuration.
    pub config: Config,
    /// The data directory. A member without a volume does not use it.
    pub data_directory: PathBuf,
    /// The path of the application API's Unix socket, if there is one.
    pub api_socket: Option<PathBuf>,
    /// The token that applications must present, if any.
    pub api_token: Option<String>,
    /// The token that scrapes must present to see names, in place of the default one.
    pub metrics_token: Option<String>,
}

/// A running sidecar. Cheap to clone.
#[derive(Clone)]
pub struct Node {
    backend: BackendNode,
    api_address: Option<SocketAddr>,
}

impl Node {
    /// Starts a sidecar: opens its data directory, listens, and starts to join or form its cluster. The application API
    /// answers from then on, whatever the state of the cluster.
    pub async fn start(options: Options) -> Result<Self, Error> {
        Self::start_with(options, Sizes::default(), Versions::default()).await
    }

    /// Starts a sidecar with other storage sizes and versions than the default.
    pub fn start_with(
        options: Options,
        sizes: Sizes,
        versions: Versions,
    ) -> future::BoxFuture<'static, Result<Self, Error>> {
        // An `async fn` is compiled in the crate that awaits it. Without the box, each test would compile the servers.
        Box::pin(Self::assemble_and_listen(options, sizes, versions))
    }

    async fn assemble_and_listen(options: Options, sizes: Sizes, versions: Versions) -> Result<Self, Error> {
        let Options { env, config, data_directory, api_socket, api_token, metrics_token } = options;
        let (backend, refusal) = BackendNode::open(env, config, data_directory, sizes, versions).await?;
        let (sidecar, shutdown, parts) = (backend.sidecar(), backend.shutdown(), backend.api_backend());
        let (env, config) = (&sidecar.env, &sidecar.config);
        let (sessions, presences) = (parts.sessions.clone(), parts.presences.clone());

        let listeners = bind(env, "applications", &config.api.sockets()).await?;
        let api_address = listeners.first().and_then(|listener| listener.local_addr().ok());
        let counters = api::serve(parts, config, shutdown, listeners, api_socket, api_token.as_deref())
            .map_err(|source| Error::Listen { what: "applications", address: "the Unix socket".to_owned(), source })?;

        let access = health::MetricsAccess::new(sidecar, metrics_token.as_deref(), api_token.as_deref());
        let sources = health::Sources { node: backend.clone(), sessions, presences, counters, access };
        health::serve(sources, bind(env, "health", &config.health.sockets()).await?, shutdown);

        backend.join(refusal);
        Ok(Self { backend, api_address })
    }

    /// Returns the first address on which the application API listens.
    pub fn api_address(&self) -> Option<SocketAddr> {
        self.api_address
    }
}

impl Deref for Node {
    type Target = BackendNode;

    fn deref(&self) -> &BackendNode {
        &self.backend
    }
}
