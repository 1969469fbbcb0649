//! Queries: reads of the applied state, which never enter the log.

use super::{Machine, group, validate};
use crate::code::Rejection;
use crate::command::{Answer, Query};
use crate::ids::Run;

impl Machine {
    /// Answers a query from what is applied.
    ///
    /// # Errors
    /// `group_unknown`; `invalid_argument` for the directory outside the management group, for primitives in it, and for
    /// fields that are wrong.
    pub fn query(&self, query: &Query) -> Result<Answer, Rejection> {
        match query {
            Query::Directory | Query::Run(_) | Query::Primitive(_) => self.check_directory_lives_here()?,
            Query::Revision => {}
            Query::Group(_)
            | Query::Groups
            | Query::Entry { .. }
            | Query::Entries { .. }
            | Query::Lock(_)
            | Query::LocksFree
            | Query::Queue(_)
            | Query::Task { .. }
            | Query::DeadLetters { .. }
            | Query::WaitingTasks { .. }
            | Query::Held { .. }
            | Query::Member { .. } => self.check_primitives_live_here()?,
        }
        match query {
            Query::Group(name) => {
                validate::name("group", name.as_str())?;
                let view = self.group(name).ok_or_else(|| group::unknown(name))?;
                Ok(Answer::Group(Box::new(view)))
            }
            Query::Held { queue, consumer, after } => Ok(Answer::Held(self.queues.held(queue, *consumer, *after))),
            Query::Member { group, member } => {
                validate::name("group", group.as_str())?;
                let of = self.groups.get(group).ok_or_else(|| group::unknown(group))?;
                let found = member.or(of.leader).and_then(|id| Some((id, of.members.get(&id)?.view.sidecar.clone())));
                Ok(Answer::Member(found))
            }
            Query::Groups => Ok(Answer::Groups(self.groups.values().map(|group| group.view(self.revision)).collect())),
            Query::Directory => Ok(Answer::Directory(Box::new(self.directory.clone()))),
            Query::Primitive(address) => Ok(Answer::Primitive(self.directory.primitives.get(address).copied())),
            Query::Run(member) => Ok(Answer::Run(self.directory.members.get(member).map(|record| Run(record.run)))),
            Query::Entry { map, key } => Ok(Answer::Entry(self.maps.entry(map, key))),
            Query::Entries { map, prefix, after, limit } => {
                validate::page(*limit)?;
                Ok(Answer::Entries(self.maps.page(map, prefix, after, *limit)))
            }
            Query::Lock(name) => Ok(Answer::Lock(Box::new(self.lock_view(name)))),
            Query::LocksFree => self.check_locks_free().map(|()| Answer::Revision(self.revision)),
            Query::Revision => Ok(Answer::Revision(self.revision)),
            Query::Queue(id) => Ok(Answer::Queue(self.queues.status(id))),
            Query::Task { queue, task } => Ok(Answer::Task(self.queues.task(queue, *task))),
            Query::WaitingTasks { queue, after, limit } => {
                validate::page(*limit)?;
                Ok(Answer::WaitingTasks(self.queues.waiting_tasks(queue, *after, *limit)))
            }
            Query::DeadLetters { queue, after, limit } => {
                validate::page(*limit)?;
                Ok(Answer::DeadLetters(self.queues.dead_letters(queue, *after, *limit)))
            }
        }
    }
}
