//! Brings the stored outcome of a retried request up to date.

use crate::command::{Command, GroupOp, LockRequestView, Outcome, QueueOp, Reply, ScheduleOp};
use crate::machine::Machine;

impl Machine {
    /// Updates the stored outcome of a retried request with the current state.
    pub(in crate::machine) fn refresh(&self, command: &Command, outcome: Outcome) -> Outcome {
        match outcome {
            Ok(Reply::Joined(joined)) => {
                let (member, stored) = (joined.0, &joined.1);
                // A member that has left is shown as it was at its join, so that the caller finds itself and then sees
                // that it left.
                let group = self.groups.get(&stored.name).filter(|group| group.members.contains_key(&member));
                let is_brief = matches!(command, Command::Group { name: _, op: GroupOp::JoinBrief { .. } });
                Ok(group.map_or(Reply::Joined(joined), |group| {
                    group.join_reply(member, is_brief, self.version, self.revision)
                }))
            }
            Ok(Reply::Group(stored)) => {
                let now = self.groups.get(&stored.name).map(|group| match command {
                    Command::Group {
                        name: _,
                        op: GroupOp::SetMetadata { member, .. } | GroupOp::SetCandidate { member, .. },
                    } => group.member_view(*member, self.revision),
                    _ => group.bounded_view(self.version, self.revision),
                });
                Ok(Reply::Group(now.map_or(stored, Box::new)))
            }
            Ok(Reply::LockRequest(stored)) => {
                let state = self.lock_request_state(&stored.lock, stored.token);
                Ok(Reply::LockRequest(LockRequestView { state, ..stored }))
            }
            Ok(Reply::HoldExtended { until_ms, left_ms: _ }) => {
                // Another consumer may hold the task by now.
                if let Command::Queue { id, op: QueueOp::Extend { task, attempt, hold_ms: _ } } = command {
                    self.queues.check_held(id, *task, *attempt)?;
                }
                Ok(Reply::HoldExtended { until_ms, left_ms: until_ms.saturating_sub(self.time_ms) })
            }
            Ok(Reply::Schedule(mut stored)) => {
                if let Command::Schedule { op: ScheduleOp::Set(spec) | ScheduleOp::SetExclusive(spec), .. } = command {
                    stored.spec.value = spec.value.clone();
                }
                Ok(Reply::Schedule(stored))
            }
            Ok(
                Reply::Done
                | Reply::Session(_)
                | Reply::PartitionGroup(_)
                | Reply::Primitive(_)
                | Reply::Written { .. }
                | Reply::Task(_)
                | Reply::DuplicateTask(_)
                | Reply::SettledTooLate(_)
                | Reply::Consumer { .. }
                | Reply::Count(_)
                | Reply::LostAttempts(_)
                | Reply::Refused(_)
                | Reply::Transacted(_)
                | Reply::Configuration(_),
            )
            | Err(_) => outcome,
        }
    }
}
