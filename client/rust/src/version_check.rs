//! Keeps requests from a sidecar of an earlier release, which would skip the fields that it does not know.
//!
//! Such a sidecar lacks `Maps.EndEphemeral`. A current one answers that call by itself if the owner has no entries.

use std::sync::Arc;
use std::task::{Context, Poll};

use coterie_proto::v1;
use coterie_proto::v1::maps_client::MapsClient;
use futures_util::TryFutureExt as _;
use futures_util::future::{BoxFuture, Either, ErrInto};
use tokio::sync::OnceCell;
use tonic::body::Body;
use tonic::codegen::http::{HeaderValue, Request, Response, header};
use tonic::transport::Channel;
use tonic::transport::channel::ResponseFuture;
use tower::{BoxError, Service, ServiceExt as _};

/// The call that needs no check, because tools read the status of a cluster before its upgrade.
const STATUS_PATH: &str = "/coterie.v1.ClusterInfo/Status";

/// A channel whose requests wait until the check has passed once. No failure is remembered, so the next request checks
/// again. Operations queue meanwhile, and so keep their order.
#[derive(Clone, Debug)]
pub(crate) struct CheckedChannel {
    channel: Channel,
    passed: Arc<OnceCell<()>>,
}

impl CheckedChannel {
    pub(crate) fn new(channel: Channel) -> Self {
        Self { channel, passed: Arc::default() }
    }

    async fn call_after_check(self, request: Request<Body>) -> Result<Response<Body>, BoxError> {
        let token = request.headers().get(header::AUTHORIZATION).cloned();
        self.passed.get_or_try_init(|| check(self.channel.clone(), token)).await?;
        Ok(self.channel.oneshot(request).await?)
    }
}

impl Service<Request<Body>> for CheckedChannel {
    type Response = Response<Body>;
    type Error = BoxError;
    type Future = Either<ErrInto<ResponseFuture, BoxError>, BoxFuture<'static, Result<Response<Body>, BoxError>>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        self.channel.poll_ready(context).map_err(Into::into)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        if self.passed.initialized() || request.uri().path() == STATUS_PATH {
            return Either::Left(self.channel.call(request).err_into());
        }

        // This gives back the place that `poll_ready` has reserved in the channel's buffer. The check may need it.
        self.channel = self.channel.clone();
        Either::Right(Box::pin(self.clone().call_after_check(request)))
    }
}

async fn check(channel: Channel, token: Option<HeaderValue>) -> Result<(), tonic::Status> {
    let mut request = tonic::Request::new(v1::EphemeralOwner { owner: "version-check".to_owned() });
    request.metadata_mut().as_mut().extend(token.map(|token| (header::AUTHORIZATION, token)));
    MapsClient::new(channel).end_ephemeral(request).await.map(drop)
}
