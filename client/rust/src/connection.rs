//! The connection to one sidecar: the [`Client`] type, its options and unary calls. Every handle builds on this module.

use std::future::Future;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use coterie_proto::v1;
use coterie_proto::v1::locks_client::LocksClient;
use coterie_proto::v1::maps_client::MapsClient;
use coterie_proto::v1::messages_client::MessagesClient;
use coterie_proto::v1::operations_client::OperationsClient;
use coterie_proto::v1::tasks_client::TasksClient;
use futures_util::FutureExt as _;
use tokio::time::Instant;
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::Endpoint;
use uuid::Uuid;

use crate::auth::{ApiToken, AuthChannel, BearerToken};
use crate::client_id_slots::ClientIdSlots;
use crate::clock::sidecar_timeout_ms;
use crate::entry_owner::EntryOwner;
use crate::error::{CallKind, Error};
use crate::operations::Operations;
use crate::request_id::RequestId;
use crate::resend;
use crate::traces::CallSpan;
use crate::version_check::CheckedChannel;

/// The sidecar's default address.
const DEFAULT_ENDPOINT: &str = "http://127.0.0.1:7300";
/// The HTTP/2 keep-alive interval, and the timeout of each ping. Together they exceed the default session timeout,
/// because closing the connection ends the memberships that it holds.
const KEEP_ALIVE: Duration = Duration::from_secs(10);
/// The largest response. A listing of the largest group stays below it.
const RESPONSE_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The unread bytes that one stream may buffer. Further events for a slow watcher stay in the sidecar.
const STREAM_WINDOW_BYTES: u32 = 128 * 1024;
/// The unread bytes that the connection may buffer: the largest window of HTTP/2 (RFC 9113, section 6.9.1). It exceeds
/// the windows of all 10,000 streams that a sidecar accepts, so an unread stream never blocks another.
const CONNECTION_WINDOW_BYTES: u32 = (1 << 31) - 1;
const _: () = assert!(10_000 * (STREAM_WINDOW_BYTES as u64) < CONNECTION_WINDOW_BYTES as u64);

/// The environment variable with the API token. If it is set, the client sends it with every request.
const TOKEN_VARIABLE: &str = "COTERIE_TOKEN";

/// The settings of one client. They are local and never replicated.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClientOptions {
    /// The client ID, which the cluster uses to deduplicate writes. Default: a new ID. To retry a write after a restart
    /// of your process, reuse both this ID and the write's [`RequestId`].
    pub id: Uuid,
    /// The timeout of each call, at most 60 s. Default: 5 s.
    pub timeout: Duration,
    token: Option<ApiToken>,
}

impl Default for ClientOptions {
    fn default() -> Self {
        Self { id: Uuid::now_v7(), timeout: Duration::from_secs(5), token: None }
    }
}

impl ClientOptions {
    /// Sets the client ID.
    #[must_use]
    pub fn id(self, id: Uuid) -> Self {
        Self { id, ..self }
    }

    /// Sets the timeout of each call.
    #[must_use]
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// Sets the API token, in place of `COTERIE_TOKEN`. An empty token is not sent.
    #[must_use]
    pub fn token(self, token: impl Into<String>) -> Self {
        Self { token: Some(ApiToken(token.into())), ..self }
    }
}

pub(crate) type GroupsApi = v1::groups_client::GroupsClient<AuthChannel>;

/// A gRPC call in flight, whose response is an `A`.
pub(crate) trait Call<A>: Future<Output = Result<tonic::Response<A>, tonic::Status>> {}

impl<A, F: Future<Output = Result<tonic::Response<A>, tonic::Status>>> Call<A> for F {}

/// A connection to one sidecar. It connects on first use and reconnects automatically. Clones share the connection.
///
/// ```no_run
/// # async fn example() -> Result<(), coterie_client::Error> {
/// let client = coterie_client::Client::connect("unix:/run/coterie/coterie.sock")?;
/// for group in client.groups().await? {
///     println!("{}: term {}, {} members", group.name, group.term, group.members.len());
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Client {
    channel: AuthChannel,
    endpoint: Arc<str>,
    options: Arc<ClientOptions>,
    slots: ClientIdSlots,
    /// The shared stream, started on first use.
    operations: Arc<OnceLock<Operations>>,
    entry_owner: Arc<EntryOwner>,
}

impl Client {
    /// Creates a client for the sidecar at `http://host:port` or `unix:/path`, with default options. Does not wait for
    /// the sidecar. Must be called within a Tokio runtime.
    ///
    /// If `COTERIE_TOKEN` is set, the client sends it with every request.
    ///
    /// # Errors
    /// [`Error::Endpoint`] if the endpoint or the token is malformed.
    pub fn connect(endpoint: &str) -> Result<Self, Error> {
        Self::connect_with(endpoint, ClientOptions::default())
    }

    /// Creates a client like [`Client::connect`], with the given options.
    pub fn connect_with(endpoint: &str, options: ClientOptions) -> Result<Self, Error> {
        let invalid = |reason: String| Error::Endpoint { endpoint: endpoint.to_owned(), reason };
        let settings = |uri: &str| -> Result<Endpoint, Error> {
            Ok(Endpoint::from_shared(uri.to_owned())
                .map_err(|error| invalid(error.to_string()))?
                .connect_timeout(options.timeout)
                .tcp_nodelay(true)
                .initial_stream_window_size(STREAM_WINDOW_BYTES)
                .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
                // Each dropped watch with an event in flight counts as an error, and 1,024 would close the connection.
                .http2_max_local_error_reset_streams(None)
                .http2_keep_alive_interval(KEEP_ALIVE)
                .keep_alive_timeout(KEEP_ALIVE)
                .keep_alive_while_idle(true))
        };
        let channel = if let Some(path) = endpoint.strip_prefix("unix:") {
            let path = PathBuf::from(path.strip_prefix("//").unwrap_or(path));
            settings("http://localhost")?.connect_with_connector_lazy(tower::service_fn(move |_| {
                let path = path.clone();
                async move { tokio::net::UnixStream::connect(path).await.map(hyper_util::rt::TokioIo::new) }
            }))
        } else if endpoint.starts_with("http://") {
            settings(endpoint)?.connect_lazy()
        } else {
            return Err(invalid("it must start with http:// or unix:".to_owned()));
        };
        let from_env = || std::env::var(TOKEN_VARIABLE).unwrap_or_default();
        let token = options.token.clone().map_or_else(from_env, |token| token.0);
        let token = Some(token.trim()).filter(|token| !token.is_empty());
        let token = token.map(|token| AsciiMetadataValue::try_from(format!("Bearer {token}").into_bytes())).transpose();
        let token = token.map_err(|_| {
            invalid(format!("the API token ({TOKEN_VARIABLE}) has characters that are not allowed in an HTTP header"))
        })?;
        let channel = AuthChannel::new(CheckedChannel::new(channel), BearerToken(token));
        let slots = ClientIdSlots::new(options.id);
        let (options, entry_owner) = (Arc::new(options), Arc::new(EntryOwner::new()));
        Ok(Self { channel, endpoint: endpoint.into(), options, slots, operations: Arc::default(), entry_owner })
    }

    /// Creates a client for this pod's sidecar, like [`Client::connect`]. The address is the socket path in
    /// `COTERIE_SOCKET`, else `COTERIE_ENDPOINT`, else `http://127.0.0.1:7300`.
    pub fn from_env() -> Result<Self, Error> {
        let set = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
        match (set("COTERIE_SOCKET"), set("COTERIE_ENDPOINT")) {
            (Some(path), _) => Self::connect(&format!("unix:{}", path.trim_start_matches("unix:"))),
            (None, Some(endpoint)) => Self::connect(&endpoint),
            (None, None) => Self::connect(DEFAULT_ENDPOINT),
        }
    }

    /// Makes one attempt, because callers use the status to find out whether a sidecar is there.
    pub(crate) async fn read_status(&self) -> Result<v1::StatusResponse, Error> {
        let mut api = v1::cluster_info_client::ClusterInfoClient::new(self.channel.clone());
        self.read_once(|request| api.status(request), v1::StatusRequest {}).await
    }

    /// Returns this client's ID and timeout.
    pub fn options(&self) -> &ClientOptions {
        &self.options
    }

    /// Returns the address of this client's sidecar.
    pub fn endpoint(&self) -> &str {
        &self.endpoint
    }

    pub(crate) fn groups_api(&self) -> GroupsApi {
        GroupsApi::new(self.channel.clone()).max_decoding_message_size(RESPONSE_BYTES_MAX)
    }

    pub(crate) fn maps_api(&self) -> MapsClient<AuthChannel> {
        MapsClient::new(self.channel.clone()).max_decoding_message_size(RESPONSE_BYTES_MAX)
    }

    pub(crate) fn locks_api(&self) -> LocksClient<AuthChannel> {
        LocksClient::new(self.channel.clone())
    }

    pub(crate) fn tasks_api(&self) -> TasksClient<AuthChannel> {
        TasksClient::new(self.channel.clone()).max_decoding_message_size(RESPONSE_BYTES_MAX)
    }

    pub(crate) fn messages_api(&self) -> MessagesClient<AuthChannel> {
        MessagesClient::new(self.channel.clone()).max_decoding_message_size(RESPONSE_BYTES_MAX)
    }

    /// Returns the stream that maps, locks, queues and messages share.
    pub(crate) fn operations(&self) -> &Operations {
        self.operations.get_or_init(|| {
            let api = OperationsClient::new(self.channel.clone()).max_decoding_message_size(RESPONSE_BYTES_MAX);
            Operations::start(api, self.endpoint.clone(), self.slots.clone(), self.options.timeout)
        })
    }

    /// Keeps this client's ephemeral entries until its last clone is dropped, and returns the name of their owner.
    pub(crate) fn keep_entries(&self) -> String {
        self.entry_owner.keep(self.maps_api())
    }

    pub(crate) fn error(&self, status: &tonic::Status, kind: CallKind) -> Error {
        Error::from_status(status, kind, &self.endpoint)
    }

    /// Builds the request of a write, with its client ID and request ID. Reads carry no IDs, because the cluster does
    /// not deduplicate them.
    pub(crate) fn with_ids<T>(&self, message: T, id: RequestId) -> tonic::Request<T> {
        let mut request = tonic::Request::new(message);
        let client = id.client_id_in_epoch(self.options.id);
        for (key, value) in [("coterie-client-id", client), ("coterie-request-id", id.0)] {
            request.metadata_mut().insert(key, value.to_string().parse().expect("a UUID is ASCII"));
        }
        request
    }

    /// Returns the deadline of a call that starts now.
    pub(crate) fn deadline(&self) -> Instant {
        Instant::now() + self.options.timeout
    }

    /// Sends a read, with the SDK's own retries.
    pub(crate) async fn read<Q: Clone, A, F: Call<A>>(
        &self,
        call: impl Fn(tonic::Request<Q>) -> F,
        message: Q,
    ) -> Result<A, Error> {
        let deadline = self.deadline();
        let attempt = || Box::pin(self.send(&call, tonic::Request::new(message.clone()), CallKind::Read, deadline));
        resend::until(deadline, attempt).await
    }

    /// Sends a read without retries, for a caller that acts on the first failure.
    pub(crate) async fn read_once<Q, A, F: Call<A>>(
        &self,
        call: impl FnOnce(tonic::Request<Q>) -> F,
        message: Q,
    ) -> Result<A, Error> {
        self.send(call, tonic::Request::new(message), CallKind::Read, self.deadline()).await
    }

    /// Sends a write with the given request ID or a new one, and with the SDK's own retries.
    pub(crate) async fn write<Q: Clone, A, F: Call<A>>(
        &self,
        call: impl Fn(tonic::Request<Q>) -> F,
        message: Q,
        id: Option<RequestId>,
    ) -> Result<A, Error> {
        let (deadline, call, message) = (self.deadline(), &call, &message);
        let write = |id| {
            let attempt = move || self.send(call, self.with_ids(message.clone(), id), CallKind::Write(id), deadline);
            Box::pin(resend::until(deadline, attempt))
        };
        match id {
            Some(id) => write(id).await.map_err(resend::with_fixed_id),
            None => resend::with_new_ids(|| write(RequestId::numbered())).await,
        }
    }

    /// Waits for a response, or until a server stream is open, at most for the client's timeout.
    pub(crate) fn response<A>(&self, call: impl Call<A>, kind: CallKind) -> impl Future<Output = Result<A, Error>> {
        self.response_by(call, kind, self.deadline())
    }

    /// Waits like [`Client::response`], at most until `deadline`.
    pub(crate) fn response_by<A>(
        &self,
        call: impl Call<A>,
        kind: CallKind,
        deadline: Instant,
    ) -> impl Future<Output = Result<A, Error>> {
        let (span, call) = CallSpan::around(call);
        // An `async fn` would store the large `call` twice.
        tokio::time::timeout_at(deadline, call).map(move |result| {
            let result = match result {
                Ok(Ok(response)) => Ok(response.into_inner()),
                Ok(Err(status)) => Err(self.error(&status, kind)),
                Err(_) => Err(Error::timeout(kind)),
            };
            span.finish(result.as_ref().err().map(Error::code));
            result
        })
    }

    async fn send<Q, A, F: Call<A>>(
        &self,
        call: impl FnOnce(tonic::Request<Q>) -> F,
        mut request: tonic::Request<Q>,
        kind: CallKind,
        deadline: Instant,
    ) -> Result<A, Error> {
        let timeout_ms = sidecar_timeout_ms(deadline.saturating_duration_since(Instant::now()));
        request.metadata_mut().insert("coterie-timeout-ms", timeout_ms.into());
        self.response_by(call(request), kind, deadline).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_endpoint_without_a_scheme_is_rejected_with_an_example() {
        let error = Client::connect("localhost:7300").expect_err("no scheme");
        assert_eq!(error.code(), "endpoint_invalid");
        assert!(error.to_string().contains("http://127.0.0.1:7300"), "{error}");
    }

    #[tokio::test]
    async fn debug_output_does_not_show_the_token() {
        let client = Client::connect_with(DEFAULT_ENDPOINT, ClientOptions::default().token("secret")).expect("valid");
        assert!(!format!("{:?}", client.lock("nightly")).contains("secret"));
    }
}
