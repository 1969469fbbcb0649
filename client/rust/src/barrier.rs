//! Waits until a group has a number of members.

use coterie_proto::v1;
use coterie_proto::v1::operation::Request;

use crate::clock::{DURATION_MAX, milliseconds};
use crate::error::Error;
use crate::follow::GroupStates;
use crate::group::Group;
use crate::member::Member;
use crate::member::options::JoinOptions;
use crate::member::presence::OnDrain;
use crate::types::{Consistency, GroupInfo, MemberId, SessionState};
use crate::watch::GroupPart;

/// A handle that waits until a group has a number of members, returned by [`Group::barrier`]. It is cheap to clone.
///
/// ```no_run
/// # async fn example(group: coterie_client::Group) -> Result<(), coterie_client::Error> {
/// let member = group.barrier(3).enter(Default::default()).await?;
/// println!("member {} is one of three", member.id());
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Barrier {
    group: Group,
    members: usize,
}

impl Group {
    /// Returns a handle that waits until the group has this many members. Sends no request. A barrier for 0 members is
    /// open.
    pub fn barrier(&self, members: usize) -> Barrier {
        Barrier { group: self.clone(), members }
    }
}

impl Barrier {
    /// Joins the group, and waits without a time limit until it has had enough members, including this one. Members that
    /// pass and leave at once do not hold up the others. Dropping the future leaves the group.
    ///
    /// # Errors
    /// `member_unknown` if the membership ends during the wait.
    pub async fn enter(&self, options: JoinOptions) -> Result<Member, Error> {
        let member = self.group.join_as(options, OnDrain::Stay).await?;
        if self.members <= 1 {
            return Ok(member);
        }

        let mut session = member.session();
        let complete = self.group.client().operations().wait(self.request(member.id()));
        tokio::select! {
            biased;
            complete = complete => complete?,
            _ = session.wait_for(|state| *state == SessionState::Lost) => {
                let message = format!("member {} left `{}` while it waited at the barrier", member.id(), self.group.name());
                return Err(Error::rejected("member_unknown", message));
            }
        }
        Ok(member)
    }

    /// Waits without joining and without a time limit, also for a group that does not exist yet. Returns the first
    /// state of the group that has enough members.
    pub async fn wait(&self) -> Result<GroupInfo, Error> {
        if self.members == 0 {
            let (name, partition_group) = self.group.address();
            return match self.group.get(Consistency::Linearizable).await {
                Err(error) if error.code() == "group_unknown" => {
                    Ok(v1::Group { name, partition_group, ..v1::Group::default() }.into())
                }
                found => found,
            };
        }

        // Only a watch has that state. After a wait in the sidecar, members may leave before a read.
        let mut states = GroupStates::new(&self.group, GroupPart::Whole);
        loop {
            let info = states.next().await?;
            if info.members.len() >= self.members {
                return Ok(info.clone());
            }
        }
    }

    fn request(&self, member: MemberId) -> Request {
        let (group, partition_group) = self.group.address();
        Request::WaitForMembers(v1::WaitForMembersRequest {
            group,
            partition_group,
            members: u32::try_from(self.members).unwrap_or(u32::MAX),
            member: member.0,
            wait_ms: milliseconds(DURATION_MAX),
        })
    }
}
