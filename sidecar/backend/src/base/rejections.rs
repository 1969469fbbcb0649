//! Rejections that several layers return.

use coterie_core::{ErrorCode, Rejection};

/// Returns `invalid_argument` for one field.
pub fn invalid(field: &str, problem: impl std::fmt::Display) -> Rejection {
    Rejection::new(ErrorCode::InvalidArgument, format!("{field}: {problem}"))
}

/// Returns `internal` for a reply of the wrong kind. `action` names the request, such as "reading a group".
pub fn unexpected_reply(action: &str) -> Rejection {
    Rejection::new(ErrorCode::Internal, format!("{action} returned an unexpected reply"))
}
