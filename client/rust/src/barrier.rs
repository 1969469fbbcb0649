//! Waits until a group has a number of members.

use crate::error::{CallKind, Error};
use crate::follow::GroupStates;
use crate::group::Group;
use crate::member::Member;
use crate::member::options::JoinOptions;
use crate::types::{GroupInfo, SessionState};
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
    /// Returns a handle that waits until the group has this many members. Sends no request.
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
        // The watch starts before the join, or it could miss the only moment at which the group is complete.
        self.group.create(None).await?;
        let mut states = GroupStates::new(&self.group, GroupPart::Whole);
        let timeout = self.group.client().options().timeout;
        tokio::time::timeout(timeout, states.next()).await.map_err(|_| Error::timeout(CallKind::Read))??;

        let member = self.group.join(options).await?;
        let mut session = member.session();
        let complete = async {
            loop {
                let info = states.next().await?;
                if info.members.len() >= self.members && info.member(member.id()).is_some() {
                    return Ok::<_, Error>(());
                }
            }
        };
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
        let mut states = GroupStates::new(&self.group, GroupPart::Whole);
        loop {
            let info = states.next().await?;
            if info.members.len() >= self.members {
                return Ok(info.clone());
            }
        }
    }
}
