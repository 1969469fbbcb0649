//! Serves the streams that last: links, reverse links and watches. [`grpc_streams`] says why tonic does not.

use std::convert::Infallible;
use std::sync::Arc;

use bytes::Bytes;
use coterie_core::MemberName;
use coterie_core::rights::Action;
use coterie_proto::peer;
use coterie_proto::peer::frame::Body as FrameBody;
use futures_util::future::BoxFuture;
use futures_util::stream::{BoxStream, StreamExt as _, TryStreamExt as _};
use tonic::body::Body;
use tonic::codegen::http;
use tonic::service::Routes;
use tonic::{Request, Status};

use super::gate::PeerGate;
use super::watches;
use crate::base::grpc_status::to_status;
use crate::base::grpc_streams::{self, MessageReader, Messages, frame};
use crate::base::limits::PEER_MESSAGE_BYTES_MAX;
use crate::base::metering::{Meter, OnStall};
use crate::base::versions::WireVersions;
use crate::transport::connection::caller;
use crate::transport::link::server;
use crate::transport::{LINK_PATH, REACH_PATH, WATCH_PATH};

type Frames = BoxStream<'static, Result<Bytes, Status>>;
type Method = for<'a> fn(&'a PeerGate, Request<Body>, Meter) -> BoxFuture<'a, Result<Frames, Status>>;

/// Adds the streams to the routes of the peer port.
pub(super) fn add(routes: Routes, gate: &Arc<PeerGate>) -> Routes {
    let methods: [(_, Method); _] = [
        (LINK_PATH, |gate, request, _| Box::pin(link(gate, request))),
        (REACH_PATH, |gate, request, _| Box::pin(reach(gate, request))),
        (WATCH_PATH, |gate, request, meter| Box::pin(watch(gate, request, meter))),
    ];
    let router = methods.into_iter().fold(routes.into_axum_router(), |router, (path, method)| {
        let gate = Arc::clone(gate);
        let serve = move |request: http::Request<_>| respond(Arc::clone(&gate), method, request.map(Body::new));
        router.route_service(path, tower::service_fn(serve))
    });
    router.into()
}

async fn respond(
    gate: Arc<PeerGate>,
    method: Method,
    request: http::Request<Body>,
) -> Result<http::Response<Body>, Infallible> {
    let request = Request::from_http(request);
    let meter = Meter::new(caller(&request).answers);
    Ok(match method(&gate, request, meter.clone()).await {
        Ok(frames) => grpc_streams::respond(frames).map(|body| Body::new(meter.body(body, OnStall::Keep))),
        Err(status) => status.into_http(),
    })
}

fn messages<T: prost::Message + Default + 'static>(body: Body) -> Messages<T> {
    MessageReader::new(body, PEER_MESSAGE_BYTES_MAX).into_messages()
}

async fn link(gate: &PeerGate, request: Request<Body>) -> Result<Frames, Status> {
    let (service, caller) = gate.admit(&request, Action::Connect)?;
    Ok(server::serve(service, caller, messages(request.into_inner())).map_ok(|frames| frame(&frames)).boxed())
}

async fn reach(gate: &PeerGate, request: Request<Body>) -> Result<Frames, Status> {
    let (service, caller) = gate.admit(&request, Action::Connect)?;
    let mut answers = messages::<peer::Frames>(request.into_inner());
    let first = answers.try_next().await?.and_then(|first| Some((first.opening?, first.frames.into_iter().next()?)));
    let Some((opening, peer::Frame { id: _, body: Some(FrameBody::Reached(peer::Reached { member })) })) = first else {
        return Err(Status::invalid_argument("a reverse link must start with an opening and the name of its sidecar"));
    };

    let theirs = WireVersions::advertised(opening.version, opening.newest);
    service.network.peers.sender().wire.negotiate(theirs, "the caller").map_err(Status::failed_precondition)?;
    service.require_own_name(&caller, &member)?;
    let member = MemberName(member);
    if service.has_address(&member) {
        return Err(Status::permission_denied(format!("{member} is a member that others dial")));
    }

    caller.treat_as_client();
    let calls = service.network.peers.accept_reverse_link(member, opening.from_run, answers);
    Ok(calls.map(|frames| Ok(frame(&frames))).boxed())
}

async fn watch(gate: &PeerGate, request: Request<Body>, meter: Meter) -> Result<Frames, Status> {
    let (metadata, extensions, body) = request.into_parts();
    let wanted = messages::<peer::WatchRequest>(body).try_next().await?;
    let wanted = wanted.ok_or_else(|| Status::invalid_argument("a watch must start with its request"))?;
    let request = Request::from_parts(metadata, extensions, ());
    let (service, caller) =
        gate.admit_to(&request, Action::Watch, wanted.partition.as_ref(), || wanted.key.clone()).map_err(to_status)?;

    let (id, local) = service
        .local(wanted.partition.clone(), None)
        .map_err(|_| Status::unavailable("no replica of this partition answers here"))?;
    let frames = watches::serve(&service.sidecar, &service.network, &service.router, &caller, meter, local, wanted)?;

    // The caller opens the watch again, and learns the reason then.
    let withdrawal = service.withdrawals.wait(&service.authorizer, caller, Action::Watch, id.group);
    Ok(grpc_streams::coalesce(frames.take_until(withdrawal).boxed()).map(Ok).boxed())
}
