//! Rejections that several layers return.

use coterie_core::limits::ANSWER_BYTES_MAX;
use coterie_core::{ErrorCode, Rejection};
use coterie_env::Budget;

/// Returns `invalid_argument` for one field.
pub fn invalid(field: &str, problem: impl std::fmt::Display) -> Rejection {
    Rejection::new(ErrorCode::InvalidArgument, format!("{field}: {problem}"))
}

/// Returns `internal` for a reply of the wrong kind. `action` names the request, such as "reading a group".
pub fn unexpected_reply(action: &str) -> Rejection {
    Rejection::new(ErrorCode::Internal, format!("{action} returned an unexpected reply"))
}

/// Returns `overloaded` for a budget that is used up. `what` names its contents.
pub fn no_room(what: &str, budget: &Budget) -> Rejection {
    let message = format!(
        "the {what} in flight fill the {} MiB that this sidecar's memory limit allows them; retry later, or make fewer calls \
         at once",
        budget.size() >> 20
    );
    Rejection::new(ErrorCode::Overloaded, message)
}

/// Returns the rejection of one more watch or wait.
pub fn no_room_to_open(code: ErrorCode, open: &Budget) -> Rejection {
    let message = format!(
        "connections, watches and waits fill the {} MiB that the sidecar's memory limit allows them; end some, or raise the \
         limit",
        open.size() >> 20
    );
    Rejection::new(code, message)
}

/// Checks that an answer may pass through a sidecar with this budget.
///
/// # Errors
/// `too_large`.
pub(crate) fn check_answer_size(bytes: usize, answers: &Budget) -> Result<(), Rejection> {
    let bytes_max = ANSWER_BYTES_MAX.min(2 * answers.size());
    if bytes <= bytes_max {
        return Ok(());
    }

    let message = format!(
        "the answer takes {} MiB, and a sidecar on its way allows {} MiB, which is at most an eighth of its memory limit; read \
         in pages, or give the group's members less metadata",
        bytes.div_ceil(1 << 20),
        bytes_max >> 20
    );
    Err(Rejection::new(ErrorCode::TooLarge, message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_beyond_its_limit_is_too_large() {
        let unbounded = Budget::default();
        check_answer_size(ANSWER_BYTES_MAX, &unbounded).unwrap();

        let rejection = check_answer_size(ANSWER_BYTES_MAX + 1, &unbounded).unwrap_err();
        assert_eq!(rejection.code, ErrorCode::TooLarge);
        assert!(rejection.message.contains("allows 64 MiB"), "{rejection}");
    }
}
