//! The metadata of a request: its client ID, its request ID, its timeout and its trace. gRPC metadata and HTTP headers
//! use the same keys.

use axum::http::{HeaderMap, HeaderName, HeaderValue};
use coterie_core::limits::{DEADLINE_MS_DEFAULT, DEADLINE_MS_MAX};
use coterie_core::{Rejection, RequestId, numbers};
use uuid::Uuid;

use crate::base::rejections::invalid;
use crate::base::traces::SpanContext;

/// The header with the client instance's UUID (D11).
pub const CLIENT_ID: HeaderName = HeaderName::from_static("coterie-client-id");
/// The header with the request's UUID, of version 7 (D11).
pub const REQUEST_ID: HeaderName = HeaderName::from_static("coterie-request-id");
/// The header with the caller's timeout in milliseconds.
pub const TIMEOUT_MS: HeaderName = HeaderName::from_static("coterie-timeout-ms");
/// gRPC's own header for the timeout.
pub const GRPC_TIMEOUT: HeaderName = HeaderName::from_static("grpc-timeout");
/// The header of W3C Trace Context.
pub const TRACEPARENT: HeaderName = HeaderName::from_static("traceparent");

/// The request ID, the timeout and the trace of one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestMetadata {
    /// `None` if the caller sent no ID; the sidecar then generates one.
    pub request: Option<RequestId>,
    /// From 1 to [`DEADLINE_MS_MAX`].
    pub timeout_ms: u64,
    /// The caller's span, if the request belongs to a sampled trace.
    pub trace: Option<SpanContext>,
}

/// Returns `invalid_argument` for a header or a query parameter that is not a whole number.
pub fn not_a_number(field: &str, text: &str) -> Rejection {
    invalid(field, format_args!("is `{text}`; {}", numbers::advice(field, text)))
}

/// The metadata of a request, or the reason why it is malformed. The operation returns that error, so that it is counted
/// under the operation's name.
pub type ParsedMetadata = Result<RequestMetadata, Rejection>;

impl RequestMetadata {
    /// Parses the metadata from headers.
    ///
    /// # Errors
    /// `invalid_argument`, naming the header.
    pub fn from_headers(headers: &HeaderMap) -> Result<Self, Rejection> {
        Ok(Self { request: parse_request_id(headers)?, timeout_ms: timeout_ms(headers)?, trace: trace(headers) })
    }

    /// Parses the IDs and the timeout from the fields of an operation on a stream.
    ///
    /// # Errors
    /// `invalid_argument`, naming the field.
    pub fn from_fields(client: &[u8], request: &[u8], timeout_ms: u64) -> Result<Self, Rejection> {
        let timeout_ms = if timeout_ms == 0 { DEADLINE_MS_DEFAULT } else { timeout_ms.min(DEADLINE_MS_MAX) };
        if client.is_empty() && request.is_empty() {
            return Ok(Self { request: None, timeout_ms, trace: None });
        }
        let uuid = |field: &str, bytes: &[u8]| {
            let length = bytes.len();
            Uuid::from_slice(bytes).map_err(|_| invalid(field, format_args!("has {length} bytes; a UUID has 16")))
        };
        let (client, request) = (uuid("client_id", client)?, uuid("request_id", request)?);
        Ok(Self { request: Some(validate_ids(["client_id", "request_id"], client, request)?), timeout_ms, trace: None })
    }
}

/// A malformed `traceparent` is ignored, and so is a repeated one.
fn trace(headers: &HeaderMap) -> Option<SpanContext> {
    let mut values = headers.get_all(TRACEPARENT).into_iter();
    SpanContext::from_traceparent(values.next()?.as_bytes()).filter(|_| values.next().is_none())
}

fn parse_request_id(headers: &HeaderMap) -> Result<Option<RequestId>, Rejection> {
    match (uuid_header(headers, &CLIENT_ID)?, uuid_header(headers, &REQUEST_ID)?) {
        (None, None) => Ok(None),
        (Some(_), None) => Err(invalid(REQUEST_ID.as_str(), "is missing; send it together with coterie-client-id")),
        (None, Some(_)) => Err(invalid(CLIENT_ID.as_str(), "is missing; send it together with coterie-request-id")),
        (Some(client), Some(request)) => {
            validate_ids([CLIENT_ID.as_str(), REQUEST_ID.as_str()], client, request).map(Some)
        }
    }
}

/// Validates a client ID and a request ID. Errors use the given field names.
fn validate_ids([client_id, request_id]: [&str; 2], client: Uuid, request: Uuid) -> Result<RequestId, Rejection> {
    if client.is_nil() {
        return Err(invalid(client_id, "is the nil UUID; generate a random one"));
    }
    if request.get_version_num() != 7 {
        let version = request.get_version_num();
        return Err(invalid(request_id, format_args!("is a UUID of version {version}; generate one of version 7")));
    }
    Ok(RequestId { client: client.as_u128(), request: request.as_u128() })
}

fn uuid_header(headers: &HeaderMap, name: &HeaderName) -> Result<Option<Uuid>, Rejection> {
    text_header(headers, name)?.map(|text| parse_uuid(name.as_str(), text)).transpose()
}

/// Parses the UUID in a field or header.
pub(super) fn parse_uuid(field: &str, text: &str) -> Result<Uuid, Rejection> {
    Uuid::try_parse(text).map_err(|_| invalid(field, format_args!("`{text}` is not a UUID")))
}

/// Returns the shorter of the two timeout headers, capped at [`DEADLINE_MS_MAX`]: an earlier response is always allowed.
fn timeout_ms(headers: &HeaderMap) -> Result<u64, Rejection> {
    let coterie = text_header(headers, &TIMEOUT_MS)?.map(parse_timeout_ms).transpose()?;
    let grpc = match text_header(headers, &GRPC_TIMEOUT)? {
        Some(text) => Some(parse_grpc_timeout(text).ok_or_else(|| {
            invalid(GRPC_TIMEOUT.as_str(), format_args!("`{text}` is not a gRPC timeout, such as `250m`"))
        })?),
        None => None,
    };
    let requested = coterie.into_iter().chain(grpc).min();
    Ok(requested.unwrap_or(DEADLINE_MS_DEFAULT).clamp(1, DEADLINE_MS_MAX))
}

fn parse_timeout_ms(text: &str) -> Result<u64, Rejection> {
    match text.parse() {
        Ok(0) => Err(invalid(TIMEOUT_MS.as_str(), "is 0; choose 1 or more, or leave it out")),
        parsed => parsed.map_err(|_| not_a_number(TIMEOUT_MS.as_str(), text)),
    }
}

/// Parses up to eight digits and a unit, as "gRPC over HTTP2" specifies, and rounds up to milliseconds.
fn parse_grpc_timeout(text: &str) -> Option<u64> {
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    if digits.is_empty() || digits.len() > 8 || !digits.bytes().all(|digit| digit.is_ascii_digit()) {
        return None;
    }
    let number: u64 = digits.parse().ok()?;
    match unit {
        "H" => Some(number * 3_600_000),
        "M" => Some(number * 60_000),
        "S" => Some(number * 1_000),
        "m" => Some(number),
        "u" => Some(number.div_ceil(1_000)),
        "n" => Some(number.div_ceil(1_000_000)),
        _ => None,
    }
}

/// Returns a header's value, or `invalid_argument` if it is not ASCII text.
pub(super) fn text_header<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Result<Option<&'a str>, Rejection> {
    let text = headers.get(name).map(HeaderValue::to_str);
    text.transpose().map_err(|_| invalid(name.as_str(), "is not ASCII text"))
}

#[cfg(test)]
mod tests {
    use coterie_core::ErrorCode;

    use super::*;

    const V7: &str = "01930000-0000-7000-8000-000000000001";
    const V4: &str = "2f1b1a2e-8f0a-4d3c-9a63-52a5d7a0c1aa";

    fn read(pairs: &[(&'static str, &str)]) -> Result<RequestMetadata, Rejection> {
        let headers = pairs.iter().map(|(name, value)| (HeaderName::from_static(name), value.parse().unwrap()));
        RequestMetadata::from_headers(&headers.collect())
    }

    fn error_message(pairs: &[(&'static str, &str)]) -> String {
        let rejection = read(pairs).unwrap_err();
        assert_eq!(rejection.code, ErrorCode::InvalidArgument);
        rejection.message
    }

    #[test]
    fn a_request_without_headers_gets_the_default_deadline_and_no_id() {
        assert_eq!(read(&[]), Ok(RequestMetadata { request: None, timeout_ms: DEADLINE_MS_DEFAULT, trace: None }));
    }

    #[test]
    fn d11_client_and_request_id_come_together_or_not_at_all() {
        let call = read(&[("coterie-client-id", V4), ("coterie-request-id", V7)]).unwrap();
        assert_eq!(call.request.unwrap().request, Uuid::parse_str(V7).unwrap().as_u128());
        assert!(error_message(&[("coterie-client-id", V4)]).starts_with("coterie-request-id: is missing"));
        assert!(error_message(&[("coterie-request-id", V7)]).starts_with("coterie-client-id: is missing"));
    }

    #[test]
    fn d11_a_request_id_that_is_not_version_7_is_rejected_by_name() {
        let message = error_message(&[("coterie-client-id", V4), ("coterie-request-id", V4)]);
        assert_eq!(message, "coterie-request-id: is a UUID of version 4; generate one of version 7");
        assert!(
            error_message(&[("coterie-client-id", "me"), ("coterie-request-id", V7)]).contains("`me` is not a UUID")
        );
    }

    #[test]
    fn d12_the_shorter_of_the_two_timeouts_counts_and_long_ones_are_capped() {
        let timeout = |pairs| read(pairs).unwrap().timeout_ms;
        assert_eq!(timeout(&[("coterie-timeout-ms", "250")]), 250);
        assert_eq!(timeout(&[("grpc-timeout", "2S")]), 2_000);
        assert_eq!(timeout(&[("grpc-timeout", "1500000u")]), 1_500);
        assert_eq!(timeout(&[("grpc-timeout", "1n")]), 1);
        assert_eq!(timeout(&[("grpc-timeout", "2S"), ("coterie-timeout-ms", "300")]), 300);
        assert_eq!(timeout(&[("grpc-timeout", "8H")]), DEADLINE_MS_MAX);
        assert!(error_message(&[("coterie-timeout-ms", "0")]).starts_with("coterie-timeout-ms:"));
        assert!(error_message(&[("grpc-timeout", "123456789S")]).starts_with("grpc-timeout:"));
        assert!(error_message(&[("grpc-timeout", "S")]).starts_with("grpc-timeout:"));
        assert!(error_message(&[("grpc-timeout", "+2S")]).starts_with("grpc-timeout:"));
    }

    use proptest::collection::vec;
    use proptest::option;
    use proptest::prelude::*;

    /// Generates a header value that is nearly valid, or arbitrary bytes.
    fn value() -> impl Strategy<Value = Option<HeaderValue>> {
        let near = "[0-9]{0,22}[HMSmun]?|[0-9a-f]{8}-[0-9a-f]{4}-7[0-9a-f]{3}-[0-9a-f]{4}-[0-9a-f]{12}"
            .prop_map(String::into_bytes);
        option::of(prop_oneof![near, vec(any::<u8>(), 0..40)])
            .prop_map(|value| value.and_then(|value| HeaderValue::from_bytes(&value).ok()))
    }

    proptest! {
        #[test]
        fn headers_of_any_kind_are_rejected_or_give_a_deadline_within_bounds(values in [value(), value(), value(), value()]) {
            let names = [CLIENT_ID, REQUEST_ID, TIMEOUT_MS, GRPC_TIMEOUT];
            let headers: HeaderMap = names.into_iter().zip(values).filter_map(|(name, value)| Some((name, value?))).collect();
            match RequestMetadata::from_headers(&headers) {
                Err(rejection) => prop_assert_eq!(rejection.code, ErrorCode::InvalidArgument),
                Ok(call) => {
                    prop_assert!((1..=DEADLINE_MS_MAX).contains(&call.timeout_ms));
                    prop_assert_eq!(call.request.is_some(), headers.contains_key(REQUEST_ID));
                }
            }
        }

        #[test]
        fn fields_of_any_kind_are_rejected_or_give_a_deadline_within_bounds(
            client in vec(any::<u8>(), 0..20), request in vec(any::<u8>(), 0..20), timeout_ms in any::<u64>(),
        ) {
            for request in [request, vec![0x71; 16]] {
                if let Ok(call) = RequestMetadata::from_fields(&client, &request, timeout_ms) {
                    prop_assert!((1..=DEADLINE_MS_MAX).contains(&call.timeout_ms));
                    prop_assert!(call.request.is_none_or(|request| request.client != 0));
                }
            }
        }
    }
}
