//! Follows a group through every state that it has. A [`crate::View`] shows only the latest.

use crate::backoff::Backoff;
use crate::error::Error;
use crate::group::Group;
use crate::types::{Event, EventKind, GroupInfo};
use crate::watch::{GroupPart, Watch};

/// The states of a group in order. It waits for a group that does not exist yet, or does not exist any more.
pub(crate) struct GroupStates {
    group: Group,
    part: GroupPart,
    watch: Watch,
    info: Option<GroupInfo>,
    backoff: Backoff,
}

impl GroupStates {
    pub(crate) fn new(group: &Group, part: GroupPart) -> Self {
        Self {
            group: group.clone(),
            part,
            watch: group.watch_part(part, String::new()),
            info: None,
            backoff: Backoff::default(),
        }
    }

    /// Returns the current state first, and then the state after each change. A deleted group has no members.
    pub(crate) async fn next(&mut self) -> Result<&GroupInfo, Error> {
        loop {
            match self.watch.next().await {
                Some(Ok(Event { kind: EventKind::Connection(_), .. })) => {}
                Some(Ok(Event { kind: EventKind::Snapshot(info) | EventKind::Resync(info), .. })) => {
                    self.backoff = Backoff::default();
                    return Ok(self.info.insert(*info));
                }
                Some(Ok(event)) => {
                    let info = self.info.as_mut().ok_or(Error::Protocol { missing: "snapshot" })?;
                    apply(info, event);
                    return Ok(info);
                }
                Some(Err(error)) if error.code() != "group_unknown" => return Err(error),
                // A missing group cannot be watched.
                Some(Err(_)) | None => {
                    if let Some(mut info) =
                        self.info.take().filter(|info| info.leader.is_some() || !info.members.is_empty())
                    {
                        // It was deleted while the watch was disconnected. The ended watch leads here again.
                        mark_deleted(&mut info);
                        return Ok(self.info.insert(info));
                    }
                    self.backoff.wait().await;
                    self.watch = self.group.watch_part(self.part, String::new());
                }
            }
        }
    }
}

/// Applies an event to a copy of the group.
pub(crate) fn apply(info: &mut GroupInfo, event: Event) {
    info.revision = event.revision.max(info.revision);
    match event.kind {
        EventKind::Snapshot(now) | EventKind::Resync(now) => *info = *now,
        EventKind::Joined(member) | EventKind::Updated(member) => {
            match info.members.iter_mut().find(|known| known.id == member.id) {
                Some(known) => *known = member,
                None => info.members.push(member),
            }
        }
        EventKind::Left { member, .. } => info.members.retain(|known| known.id != member),
        EventKind::Term(term) => {
            info.term = term;
            info.leader = None;
        }
        EventKind::Elected { term, leader } => {
            info.term = term;
            info.leader = Some(leader);
            info.releasing = false;
        }
        EventKind::Vacated { .. } => {
            info.leader = None;
            info.releasing = false;
        }
        EventKind::Releasing { .. } => info.releasing = true,
        EventKind::Config { config, revision } => {
            info.config = config;
            info.config_revision = revision;
        }
        EventKind::Deleted => mark_deleted(info),
        EventKind::Promoted { .. } | EventKind::Connection(_) => {}
    }
}

fn mark_deleted(info: &mut GroupInfo) {
    info.members.clear();
    info.leader = None;
}
