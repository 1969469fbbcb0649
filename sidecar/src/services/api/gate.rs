//! The checks of every request before its route, and the additions to every response after it.
//!
//! They are plain calls around the router. A layer of axum would clone and box the services below it for each request.

use std::sync::Arc;

use axum::Router;
use axum::body::{Body, HttpBody as _};
use axum::extract::Request;
use axum::response::Response;
use coterie_env::Budgets;
use coterie_env::budget::SMALL_BYTES;
use tower::ServiceExt as _;

use super::error;
use super::origin::OriginPolicy;
use super::token::Token;
use crate::base::metering::{Meter, OnStall};

/// Routes with their checks. Cheap to clone.
#[derive(Clone)]
pub struct Gate {
    routes: Router,
    origins: Option<Arc<OriginPolicy>>,
    token: Option<Token>,
    answers: Meter,
    deliveries: Meter,
}

impl Gate {
    /// Returns a gate that lets every request pass.
    pub fn open(routes: Router) -> Self {
        Self { routes, origins: None, token: None, answers: Meter::default(), deliveries: Meter::default() }
    }

    /// Charges the responses to their budgets.
    pub(super) fn with_budgets(self, budgets: &Budgets) -> Self {
        Self {
            answers: Meter::new(budgets.answers.clone()),
            deliveries: Meter::new(budgets.deliveries.clone()),
            ..self
        }
    }

    pub(super) fn with_token(self, token: Option<&str>) -> Self {
        Self { token: token.map(Token::new), ..self }
    }

    pub(super) fn with_origins(self, origins: OriginPolicy) -> Self {
        Self { origins: Some(Arc::new(origins)), ..self }
    }

    /// Serves a request. The origin is checked before the token, because a CORS preflight carries no token.
    pub async fn respond(self, request: Request) -> Response {
        let cors = match self.origins.as_ref().map(|origins| origins.admit(&request)) {
            Some(Err(rejection)) => return error::reject(request.headers(), rejection),
            Some(Ok(cors)) => cors,
            None => None,
        };

        let preflight = cors.as_ref().and_then(|cors| cors.preflight(&request));
        let mut response = match preflight.or_else(|| self.token?.reject(&request)) {
            Some(response) => response,
            None => {
                let Ok(response) = self.routes.oneshot(request).await;
                error::annotate_tonic_error(metered(response, &self.answers, &self.deliveries))
            }
        };
        if let Some(cors) = cors {
            cors.allow(response.headers_mut());
        }
        response
    }
}

/// Meters a stream, which names what may happen if it stalls, and a large answer.
fn metered(response: Response, answers: &Meter, deliveries: &Meter) -> Response {
    let is_large = || response.body().size_hint().lower() > SMALL_BYTES as u64;
    match response.extensions().get().copied().or_else(|| is_large().then_some(OnStall::Evict)) {
        Some(on_stall) => {
            let meter = if on_stall == OnStall::KeepDelivering { deliveries } else { answers };
            response.map(|body| Body::new(meter.body(body, on_stall)))
        }
        None => response,
    }
}
