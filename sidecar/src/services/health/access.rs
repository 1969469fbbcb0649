//! Decides which scrapes see names: those of partition groups, and with them of groups, queues and leaders.
//!
//! A member stores the data of all tenants, and its health port is open to the network. So once the cluster has rules, or
//! the member an API token, names need the *metrics token*. A client sidecar knows only what its own pod may read.
//!
//! On Kubernetes each member draws its own token. The operator puts that into an annotation of the pod, which Prometheus
//! learns from the API server together with the pod's address.
//! A shared secret would be weaker: Prometheus sends it to every pod with the right labels, so any tenant could collect it.

use std::collections::BTreeMap;

use axum::extract::{Query, Request};
use coterie_core::config::Security;
use coterie_sidecar_backend::node::BackendNode;

use crate::cluster::parts::LocalSidecar;
use crate::services::api::token::Token;

/// What a scrape must present.
#[derive(Clone, Copy)]
pub(crate) struct MetricsAccess {
    /// `None` matches no scrape.
    token: Option<Token>,
    has_api_token: bool,
}

impl MetricsAccess {
    /// Takes `metrics_token` if there is one. The API token is no default on Kubernetes, where tenants may have the same.
    pub(crate) fn new(sidecar: &LocalSidecar, metrics_token: Option<&str>, api_token: Option<&str>) -> Self {
        let token = metrics_token.map(Token::new).or_else(|| match &sidecar.config.security {
            Security::Issued(_) => sidecar.metrics_token().map(Token::new),
            _ => api_token.map(Token::new),
        });
        Self { token, has_api_token: api_token.is_some() }
    }

    /// Returns whether the answer to a scrape must leave out names.
    pub(super) fn withholds_names(&self, node: &BackendNode, request: &Request) -> bool {
        let has_rules = || node.router().cluster_view().view().is_ok_and(|view| view.registry.has_rules());
        !node.sidecar().is_client() && (self.has_api_token || has_rules()) && !self.is_presented(request)
    }

    /// Prometheus can set a parameter for each target, but a header only for all of them.
    fn is_presented(&self, request: &Request) -> bool {
        let Query(parameters) = Query::<BTreeMap<String, String>>::try_from_uri(request.uri()).unwrap_or_default();
        self.token.is_some_and(|token| {
            token.matches(request.headers()) || parameters.get("token").is_some_and(|it| token.is(it.as_bytes()))
        })
    }
}
