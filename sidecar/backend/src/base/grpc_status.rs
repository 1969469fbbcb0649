//! Encodes a rejection as a gRPC status, with its code and retry advice.

use coterie_core::code::Retry;
use coterie_core::{ErrorCode, Rejection};
use tonic::codegen::http::{HeaderMap, HeaderName, HeaderValue};

/// The metadata key and header of the stable error code.
pub const CODE: HeaderName = HeaderName::from_static("coterie-code");
/// The metadata key and header of the retry advice: `later` or `never`.
pub const RETRY: HeaderName = HeaderName::from_static("coterie-retry");

/// The result of a gRPC method.
pub type RpcResult<T> = Result<tonic::Response<T>, tonic::Status>;

/// Returns the retry advice of a code: `later` or `never`.
pub fn retry_advice(code: ErrorCode) -> &'static str {
    match code.retry() {
        Retry::Later => "later",
        Retry::Never => "never",
    }
}

/// Adds the code and the retry advice as headers.
pub fn annotate(headers: &mut HeaderMap, code: ErrorCode) {
    headers.insert(CODE, HeaderValue::from_static(code.label()));
    headers.insert(RETRY, HeaderValue::from_static(retry_advice(code)));
}

/// Returns a rejection as a gRPC status.
pub fn to_status(rejection: Rejection) -> tonic::Status {
    let mut headers = HeaderMap::new();
    annotate(&mut headers, rejection.code);
    let metadata = tonic::metadata::MetadataMap::from_headers(headers);
    tonic::Status::with_metadata(tonic::Code::from_i32(rejection.code.grpc()), rejection.message, metadata)
}
