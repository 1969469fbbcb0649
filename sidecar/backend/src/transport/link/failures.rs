//! Rejections as responses on a link.

use coterie_core::{ErrorCode, Rejection};
use coterie_proto::peer;
use coterie_proto::peer::frame::Body;

use crate::base::limits;

/// Rejects a call because its link has too many in flight.
pub(super) fn too_busy(call: &Body) -> Option<Body> {
    let rejection = Rejection::new(
        ErrorCode::Overloaded,
        format!("{} requests from one sidecar are in flight here already; retry later", limits::LINK_CALLS_MAX),
    );
    match call {
        Body::Propose(request) => Some(Body::Proposed(not_proposed(request.bodies.len(), &rejection))),
        Body::Query(_) => Some(Body::Queried(not_queried(&rejection))),
        Body::Message(_) => Some(Body::Messaged(not_delivered(&rejection))),
        _ => None,
    }
}

pub(crate) fn not_delivered(rejection: &Rejection) -> peer::Messaged {
    peer::Messaged { result: Some(peer::messaged::Result::Failure(failure(rejection))) }
}

pub(crate) fn not_proposed(count: usize, rejection: &Rejection) -> peer::ProposeResponse {
    let result = Some(peer::proposed::Result::Failure(failure(rejection)));
    peer::ProposeResponse { answers: vec![peer::Proposed { result, ..Default::default() }; count] }
}

pub(crate) fn not_queried(rejection: &Rejection) -> peer::QueryResponse {
    let result = Some(peer::query_response::Result::Failure(failure(rejection)));
    peer::QueryResponse { result, revision: 0, stale_ms: 0 }
}

pub(crate) fn failure(rejection: &Rejection) -> peer::Failure {
    peer::Failure { code: rejection.code.label().to_owned(), message: rejection.message.clone() }
}
