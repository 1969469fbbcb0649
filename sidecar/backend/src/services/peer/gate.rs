//! The only way from a call to the peer service. The field is private, so a new call compiles only once it names its
//! [`Action`]. A new frame of a link needs its arm in [`refuse_frame`].

use coterie_core::Rejection;
use coterie_core::rights::Action;
use coterie_proto::peer;
use coterie_proto::peer::frame::Body;
use tonic::{Request, Status};

use super::{Service, raft_answer};
use crate::base::grpc_status::to_status;
use crate::services::rights::Rights;
use crate::transport::connection::{Caller, caller};
use crate::transport::link::failures::not_delivered;

/// The peer service, as the peer port sees it.
pub(super) struct PeerGate(Service);

impl PeerGate {
    pub(super) fn new(service: Service) -> Self {
        Self(service)
    }

    /// Admits a call that concerns no partition group.
    pub(super) fn admit<T>(&self, request: &Request<T>, action: Action) -> Result<(&Service, Caller), Status> {
        let caller = caller(request);
        Rights::new(&self.0.authorizer, &caller).authorize(action, String::new).map_err(to_status)?;
        Ok((&self.0, caller))
    }

    /// Admits a call to a partition. `target` names its primitive.
    pub(super) fn admit_to<T>(
        &self,
        request: &Request<T>,
        action: Action,
        partition: Option<&peer::Partition>,
        target: impl FnOnce() -> String,
    ) -> Result<(&Service, Caller), Rejection> {
        let caller = caller(request);
        self.0.authorize_in(&caller, action, partition, target)?;
        Ok((&self.0, caller))
    }
}

/// Returns the response to a frame that the caller may not send.
#[deny(clippy::wildcard_enum_match_arm)]
pub(super) fn refuse_frame(service: &Service, by: &Caller, frame: &Body) -> Option<Body> {
    match frame {
        Body::Raft(_) => {
            let rejection = service.rights(by).authorize(Action::Replicate, String::new).err()?;
            Some(Body::RaftAnswer(raft_answer(Err(rejection.message))))
        }
        // The first member checks, because a relayed message names no sender.
        Body::Message(peer::Message { partition, group, .. }) => {
            let checked =
                service.authorize_in(by, Action::SendMessage, partition.as_ref(), || format!("group/{group}"));
            Some(Body::Messaged(not_delivered(&checked.err()?)))
        }
        // Each item of these batches has its own verdict.
        Body::Propose(_) | Body::Query(_) | Body::KeepAlive(_) => None,
        // An append stream is checked when it gets its replica.
        Body::AppendStreamOpened(_) | Body::Append(_) | Body::AppendStreamClosed(_) => None,
        // These are not calls, and are ignored.
        Body::RaftAnswer(_)
        | Body::Proposed(_)
        | Body::Queried(_)
        | Body::KeptAlive(_)
        | Body::Messaged(_)
        | Body::Reached(_) => None,
    }
}
