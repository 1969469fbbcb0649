//! Watches one lease membership, so that joins of other members cost it nothing.

use coterie_proto::v1;
use coterie_proto::v1::group_event::Kind as Change;
use tonic::Streaming;

use super::holder::Said;
use crate::error::{Error, Kind};
use crate::group::Group;
use crate::resume::{Meaning, Source};
use crate::types::{MemberId, SessionState};

pub(super) struct LeaseWatch {
    pub(super) group: Group,
    pub(super) member: MemberId,
}

impl Source for LeaseWatch {
    type Wire = v1::GroupEvent;
    type Event = Said;

    async fn open(&self, after: String) -> Result<Streaming<v1::GroupEvent>, Error> {
        crate::watch::open(&self.group, after, Some(self.member)).await
    }

    fn read(&mut self, event: v1::GroupEvent) -> Result<Said, Error> {
        Ok(match event.kind {
            Some(Change::SelfState(state)) => Said::Itself(state),
            // An older sidecar ignores `member` and sends the events of the whole group.
            Some(Change::Left(left)) if left.member == self.member.0 => Said::Over,
            Some(Change::Deleted(_)) => Said::Over,
            Some(Change::Joined(_) | Change::Updated(_) | Change::Left(_)) | None => Said::Nothing,
            Some(_) => Said::Changed,
        })
    }

    fn broken(&self, status: &tonic::Status) -> Error {
        self.group.client().error(status, Kind::Read)
    }

    fn meaning(_: &Said) -> Meaning<'_> {
        // Every watch begins with the present state, so there is nothing to resume.
        Meaning::Change("")
    }

    fn connection(_: SessionState) -> Said {
        Said::Changed
    }
}
