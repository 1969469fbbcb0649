//! The SDK's error type, and its conversion from gRPC statuses.

use std::any::Any;
use std::error::Error as _;

use coterie_proto::v1;
use serde::Serialize;

use crate::request_id::RequestId;

/// The message for a call that was sent and timed out.
const NO_RESPONSE: &str = "no response within the client's timeout";

/// The reason why a call failed. Match on [`Error::code`] for a specific cause, and check [`Error::retry`] before you
/// retry.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    /// The sidecar's address is malformed.
    #[error(
        "{endpoint:?} is not a valid endpoint: {reason}; use http://127.0.0.1:7300 or unix:/run/coterie/coterie.sock"
    )]
    Endpoint {
        /// The address as given.
        endpoint: String,
        /// What is wrong with the address.
        reason: String,
    },
    /// The client cannot connect to the sidecar. Nothing was applied.
    #[error("no connection to the sidecar at {endpoint}: {reason}")]
    Unreachable {
        /// The sidecar's address.
        endpoint: String,
        /// Why the connection failed.
        reason: String,
    },
    /// The sidecar or the cluster rejected the request. Nothing was applied, except with the code `incomplete`: there
    /// a write to a large group is applied, and reading the group afterwards failed.
    #[error("{}: {}", .0.code, .0.message)]
    Refused(Refusal),
    /// A write was sent, but its outcome is unknown: it may have been applied, or may still be.
    ///
    /// To have it applied exactly once, retry it with the same request ID, through `with_request` of its handle
    /// ([`crate::Group`], [`crate::Map`], [`crate::Lock`]). The SDK has already retried it in this way until the
    /// timeout.
    #[error("the outcome of the write is unknown: {message}")]
    Unknown {
        /// The request ID to retry with.
        request: RequestId,
        /// A description of the failure.
        message: String,
    },
    /// The submitted task is a dead letter: a consumer failed it, or no consumer completed it.
    #[error("the task failed: {reason}")]
    TaskFailed {
        /// Why the task failed.
        reason: String,
    },
    /// No response arrived within the timeout.
    #[error("timed out: {message}")]
    DeadlineExceeded {
        /// A description of the failure.
        message: String,
    },
    /// The connection broke during a read or a watch.
    #[error("the connection to the sidecar broke: {message}")]
    Disconnected {
        /// A description of the failure.
        message: String,
    },
    /// The sidecar's response lacks a required field.
    #[error("the sidecar's response has no {missing}")]
    Protocol {
        /// The missing field.
        missing: &'static str,
    },
}

/// A request that the sidecar or the cluster rejected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Refusal {
    /// The stable error code, for example `group_unknown`.
    pub code: String,
    /// The cause and its fix, for people. The wording may change between releases.
    pub message: String,
    /// Whether a retry can succeed.
    pub retry: Retry,
}

/// Whether a failed call is worth retrying.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum Retry {
    /// An immediate retry with the same request ID may succeed.
    Now,
    /// A retry with the same request ID may succeed after a backoff.
    Later,
    /// A retry fails in the same way.
    Never,
}

impl Retry {
    pub(crate) fn parse(advice: &str) -> Self {
        match advice {
            "now" => Self::Now,
            "later" => Self::Later,
            _ => Self::Never,
        }
    }
}

/// Whether a call has side effects. This decides which error a missing response becomes.
#[derive(Clone, Copy, Debug)]
pub(crate) enum CallKind {
    /// A read changes nothing.
    Read,
    /// A write without a response may have been applied.
    Write(RequestId),
}

impl Error {
    /// Returns the stable error code: the sidecar's, or one of `endpoint_invalid`, `unreachable`, `unknown`,
    /// `incomplete`, `task_failed`, `deadline_exceeded`, `disconnected` and `protocol`.
    pub fn code(&self) -> &str {
        match self {
            Self::Endpoint { .. } => "endpoint_invalid",
            Self::Unreachable { .. } => "unreachable",
            Self::Refused(refusal) => &refusal.code,
            Self::Unknown { .. } => "unknown",
            Self::TaskFailed { .. } => "task_failed",
            Self::DeadlineExceeded { .. } => "deadline_exceeded",
            Self::Disconnected { .. } => "disconnected",
            Self::Protocol { .. } => "protocol",
        }
    }

    /// Returns whether a retry can succeed.
    pub fn retry(&self) -> Retry {
        match self {
            Self::Endpoint { .. } | Self::Protocol { .. } | Self::TaskFailed { .. } => Retry::Never,
            Self::Refused(refusal) => refusal.retry,
            Self::Unreachable { .. }
            | Self::Unknown { .. }
            | Self::DeadlineExceeded { .. }
            | Self::Disconnected { .. } => Retry::Later,
        }
    }

    /// Returns whether a call on a task failed because its consumer does not hold it.
    pub(crate) fn is_task_lost(&self) -> bool {
        matches!(self.code(), "task_unknown" | "group_unknown")
    }

    /// Returns whether a member's call failed because the membership has ended.
    pub(crate) fn is_member_gone(&self) -> bool {
        matches!(self.code(), "member_unknown" | "group_unknown")
    }

    /// Returns whether an attempt was not applied because its number is too low, and may be sent under a new ID.
    pub(crate) fn needs_higher_number(&self) -> bool {
        self.code() == "expired" && self.retry() == Retry::Now
    }

    /// Converts the sidecar's rejection, and raises the numbers of later requests if it says so.
    pub(crate) fn from_failure(v1::Failure { code, message, retry, next_number }: v1::Failure) -> Self {
        let mut retry = Retry::parse(&retry);
        if next_number > 0 {
            RequestId::raise_numbers(next_number);
            retry = Retry::Now;
        }
        Self::Refused(Refusal { code, message, retry })
    }

    /// Builds a permanent rejection that originates in the SDK.
    pub(crate) fn rejected(code: &str, message: String) -> Self {
        Self::Refused(Refusal { code: code.to_owned(), message, retry: Retry::Never })
    }

    /// Builds the rejection of an argument that the SDK checks itself.
    pub(crate) fn invalid(field: &str, problem: impl std::fmt::Display) -> Self {
        Self::rejected("invalid_argument", format!("{field}: {problem}"))
    }

    pub(crate) fn from_status(status: &tonic::Status, kind: CallKind, endpoint: &str) -> Self {
        let header = |key: &str| status.metadata().get(key).and_then(|value| value.to_str().ok());
        let message = status.message().to_owned();
        match (header("coterie-code"), kind) {
            (Some("unknown"), CallKind::Write(request)) => Self::Unknown { request, message },
            _ if message.is_empty() && status.code() == tonic::Code::Unimplemented => {
                let cause = format!("the sidecar at {endpoint} is of an earlier release than this SDK");
                Self::rejected("not_in_this_version", format!("{cause}: upgrade the sidecar before the SDK"))
            }
            (Some(code), _) => Self::from_failure(v1::Failure {
                code: code.to_owned(),
                message,
                retry: header("coterie-retry").unwrap_or_default().to_owned(),
                next_number: header("coterie-next-number").and_then(|text| text.parse().ok()).unwrap_or_default(),
            }),
            (None, _) if never_connected(status) => {
                Self::Unreachable { endpoint: endpoint.to_owned(), reason: root_cause(status) }
            }
            (None, CallKind::Write(request)) => Self::Unknown { request, message },
            (None, CallKind::Read) if is_timeout(status) => Self::DeadlineExceeded { message },
            (None, CallKind::Read) => Self::Disconnected { message: root_cause(status) },
        }
    }

    pub(crate) fn timeout(kind: CallKind) -> Self {
        let message = NO_RESPONSE.to_owned();
        match kind {
            CallKind::Read => Self::DeadlineExceeded { message },
            CallKind::Write(request) => Self::Unknown { request, message },
        }
    }
}

/// Returns the message of a caught panic.
pub(crate) fn panic_message(panic: &dyn Any) -> &str {
    panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref::<&str>().copied()).unwrap_or("no message")
}

fn sources(status: &tonic::Status) -> impl Iterator<Item = &(dyn std::error::Error + 'static)> {
    std::iter::successors(status.source(), |&error| error.source())
}

fn never_connected(status: &tonic::Status) -> bool {
    sources(status).any(|error| error.is::<tonic::ConnectError>())
}

fn is_timeout(status: &tonic::Status) -> bool {
    status.code() == tonic::Code::DeadlineExceeded || sources(status).any(|error| error.is::<tonic::TimeoutExpired>())
}

/// Returns the innermost cause. The outer ones only say "transport error".
fn root_cause(status: &tonic::Status) -> String {
    sources(status).last().map_or_else(|| status.message().to_owned(), ToString::to_string)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(code: &str, retry: &str) -> tonic::Status {
        let mut status = tonic::Status::unavailable("the cause");
        status.metadata_mut().insert("coterie-code", code.parse().expect("ascii"));
        status.metadata_mut().insert("coterie-retry", retry.parse().expect("ascii"));
        status
    }

    #[test]
    fn a_rejection_keeps_its_code_and_retry_advice() {
        let error = Error::from_status(&status("no_quorum", "later"), CallKind::Read, "here");
        assert_eq!(error.code(), "no_quorum");
        assert_eq!(error.retry(), Retry::Later);
        assert_eq!(error.to_string(), "no_quorum: the cause");
    }

    #[test]
    fn d11_a_write_without_a_response_is_unknown_and_never_failed() {
        let request = RequestId::mint();
        for status in [tonic::Status::cancelled("Timeout expired"), status("unknown", "later")] {
            let error = Error::from_status(&status, CallKind::Write(request), "here");
            assert!(matches!(error, Error::Unknown { request: id, .. } if id == request), "{error:?}");
        }
        assert_eq!(Error::timeout(CallKind::Write(request)).code(), "unknown");
    }

    #[test]
    fn a_read_without_a_response_reports_a_timeout_or_a_disconnect() {
        assert_eq!(Error::timeout(CallKind::Read).code(), "deadline_exceeded");
        let broken = Error::from_status(&tonic::Status::unavailable("broken pipe"), CallKind::Read, "here");
        assert_eq!(broken.code(), "disconnected");
    }
}
