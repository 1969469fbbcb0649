//! Tracks a link's *uploads*: the large writes that its peer has not answered, even if their callers have given up.

use coterie_core::command::{self, Envelope, Outcome};
use coterie_core::limits::RESULTS_PER_CLIENT_MAX;
use coterie_proto::peer::frame::Body;
use coterie_proto::peer::{ProposeRequest, proposed};
use coterie_replication::large_command;
use tokio::sync::watch;

#[derive(Debug, Default)]
pub(in crate::transport) struct Uploads(Vec<Upload>);

#[derive(Debug)]
struct Upload {
    frame_id: u64,
    request: ProposeRequest,
    /// The later writes with the same client ID.
    passed_by: usize,
    /// Closes when the upload ends.
    ended: watch::Sender<()>,
}

impl Uploads {
    pub(super) fn insert(&mut self, frame_id: u64, request: ProposeRequest) {
        self.0.push(Upload { frame_id, request, passed_by: 0, ended: watch::Sender::default() });
    }

    pub(super) fn remove(&mut self, frame_id: u64) {
        self.0.retain(|upload| upload.frame_id != frame_id);
    }

    pub(in crate::transport) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the frame ID of the upload that this one retries.
    pub(super) fn retried_by(&self, retry: &ProposeRequest) -> Option<u64> {
        Envelope::request_of(&retry.bodies[0])?;
        let is_same = |it: &&Upload| it.request.partition == retry.partition && it.request.bodies == retry.bodies;
        self.0.iter().find(is_same).map(|upload| upload.frame_id)
    }

    /// Counts writes that are about to pass the uploads. If so many would make an upload's request ID expire, returns a
    /// channel that closes when that upload ends.
    pub(in crate::transport) fn pass(&mut self, writes: &ProposeRequest) -> Option<watch::Receiver<()>> {
        let client_of = |body: &[u8]| Envelope::request_of(body).map(|request| request.client);
        self.0.iter_mut().filter(|upload| upload.request.partition == writes.partition).find_map(|upload| {
            let client = client_of(&upload.request.bodies[0])?;
            let count = writes.bodies.iter().filter(|body| client_of(body) == Some(client)).count();
            upload.passed_by += count;
            (count > 0 && upload.passed_by >= RESULTS_PER_CLIENT_MAX).then(|| upload.ended.subscribe())
        })
    }
}

/// Returns the request if it is one write that is too large to share a batch.
pub(in crate::transport) fn as_upload(body: &Body) -> Option<&ProposeRequest> {
    let Body::Propose(request) = body else { return None };
    large_command(&request.bodies).map(|_| request)
}

/// Returns whether another attempt may have had a different outcome since this response was sent.
pub(super) fn may_be_outdated(response: &Body) -> bool {
    let Body::Proposed(response) = response else { return false };
    response.answers.iter().any(|answer| match &answer.result {
        Some(proposed::Result::Outcome(bytes)) => {
            command::decode::<Outcome>("outcome", bytes).is_ok_and(|it| command::may_change_on_retry(&it))
        }
        _ => false,
    })
}

#[cfg(test)]
mod tests {
    use coterie_core::RequestId;
    use coterie_core::command::Command;

    use super::*;

    fn writes(client: u128, count: usize) -> ProposeRequest {
        let (request, command) = (Some(RequestId { client, request: 1 }), Command::ExpireSessions(Vec::new()));
        ProposeRequest { bodies: vec![Envelope { request, command }.encode().into(); count], ..Default::default() }
    }

    #[test]
    fn writes_wait_for_an_upload_before_they_would_expire_its_request_id() {
        let mut uploads = Uploads::default();
        uploads.insert(5, writes(1, 1));
        assert!(uploads.pass(&writes(1, RESULTS_PER_CLIENT_MAX - 1)).is_none());

        let ended = uploads.pass(&writes(1, 1)).unwrap();
        assert!(uploads.pass(&writes(2, RESULTS_PER_CLIENT_MAX)).is_none(), "another client passes");
        assert!(ended.has_changed().is_ok());

        uploads.remove(5);
        assert!(ended.has_changed().is_err());
    }
}
