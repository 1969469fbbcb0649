//! Sends the API token and the trace context with each request.

use tonic::metadata::AsciiMetadataValue;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;

use crate::version_check::CheckedChannel;

/// A channel to the sidecar that adds the API token to each request.
pub(crate) type AuthChannel = InterceptedService<CheckedChannel, BearerToken>;

/// An API token. Its `Debug` does not show it.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct ApiToken(pub(crate) String);

impl std::fmt::Debug for ApiToken {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("ApiToken")
    }
}

/// Adds the `authorization` header, if a token is configured, and `traceparent`, if the call is traced.
/// It has no `Debug`, which would show the token.
#[derive(Clone)]
pub(crate) struct BearerToken(pub(crate) Option<AsciiMetadataValue>);

impl Interceptor for BearerToken {
    fn call(&mut self, mut request: tonic::Request<()>) -> Result<tonic::Request<()>, tonic::Status> {
        if let Some(token) = &self.0 {
            request.metadata_mut().insert("authorization", token.clone());
        }
        crate::traces::inject(&mut request);
        Ok(request)
    }
}
