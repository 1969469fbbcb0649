//! Fences of writes to maps: checks them, and completes them for the state machine.

use coterie_core::command::{Command, Fence, FenceSource, MapOp, attempt_token};
use coterie_core::{Primitive, PrimitiveKind, Revision, TaskId};
use coterie_proto::v1;

use super::{Ops, Result};
use crate::base::deadline::Deadline;
use crate::base::rejections::invalid;
use crate::routing::location::PrimitiveLocation;

impl Ops {
    /// Validates a fence and fills in the partition group of its group or lock. For a task, the token becomes that of
    /// its attempt in the partition's current generation ([`attempt_token`]).
    pub(super) async fn resolve_fence(&self, fence: &mut Option<v1::Fence>, deadline: Deadline) -> Result<()> {
        if self.resolve_known_fence(fence)? {
            return Ok(());
        }
        let Some(fence) = fence else { return Ok(()) };
        let source = self.backend().router.confirm_location(self.source(fence)?, deadline).await?;
        self.complete_fence(fence, &source)
    }

    /// Like [`Ops::resolve_fence`], without asking the management group. If that would be needed, returns false and
    /// leaves the fence unchanged.
    pub(super) fn resolve_known_fence(&self, fence: &mut Option<v1::Fence>) -> Result<bool> {
        let Some(fence) = fence else { return Ok(true) };
        let source = self.source(fence)?;
        // The fence of a lock needs only its partition group.
        let is_known = source.is_settled || source.primitive.kind == PrimitiveKind::Lock;
        if is_known {
            self.complete_fence(fence, &source)?;
        }
        Ok(is_known)
    }

    /// Validates a fence and locates its group or lock.
    fn source(&self, fence: &v1::Fence) -> Result<PrimitiveLocation> {
        let (kind, source) = match (fence.group.is_empty(), fence.lock.is_empty()) {
            (false, true) => (PrimitiveKind::Group, &fence.group),
            (true, false) => (PrimitiveKind::Lock, &fence.lock),
            _ => {
                let problem =
                    "names neither, or both; give the `group` that is led, or whose `task` is held, or the `lock`";
                return Err(invalid("fence", problem));
            }
        };
        if fence.token == 0 {
            let problem = "has no token; give the term, the token of the lock, or the attempt of the task";
            return Err(invalid("fence", problem));
        }
        self.locate(kind, source, &fence.partition_group)
    }

    fn complete_fence(&self, fence: &mut v1::Fence, source: &PrimitiveLocation) -> Result<()> {
        if fence.task != 0 {
            let attempt = u32::try_from(fence.token).ok().filter(|_| TaskId(fence.task).revision() != Revision(0));
            let wrong = || {
                let problem = format_args!(
                    "names task {} and attempt {}, which cannot exist; give the task first, then the attempt",
                    fence.task, fence.token
                );
                invalid("fence", problem)
            };
            // A deleted partition group has no generation, and so no newer token.
            let generation = self.backend().cluster_view.generation(&source.partition).unwrap_or_default();
            fence.token = attempt_token(generation, attempt.ok_or_else(wrong)?);
        }
        fence.partition_group = source.partition.group.0.clone();
        Ok(())
    }
}

/// Rejects a fence on a map that may lose it.
pub(super) fn check_fence(location: &PrimitiveLocation, command: Command) -> Result<Command> {
    if matches!(command, Command::FencedMap { .. }) {
        require_synchronous(location)?;
    }
    Ok(command)
}

/// Returns a fence that [`Ops::resolve_fence`] has completed, unless the map may lose it.
pub(super) fn checked_fence(location: &PrimitiveLocation, fence: v1::Fence) -> Result<Fence> {
    require_synchronous(location).map(|()| machine_fence(fence))
}

fn require_synchronous(location: &PrimitiveLocation) -> Result<()> {
    if location.is_asynchronous {
        let problem = "has no effect, because the map is replicated asynchronously and may lose the newest fence; \
                       leave it out, or use a synchronous map";
        return Err(invalid("fence", problem));
    }
    Ok(())
}

/// Returns the command for `op`, with a fence that [`Ops::resolve_fence`] has completed.
pub(super) fn map_command(location: &PrimitiveLocation, fence: Option<v1::Fence>, op: MapOp) -> Command {
    let name = location.map_name();
    match fence {
        Some(fence) => Command::FencedMap { name, fence: machine_fence(fence), op },
        None => Command::Map { name, op },
    }
}

fn machine_fence(v1::Fence { group, lock, partition_group, token, task }: v1::Fence) -> Fence {
    let (kind, source) = if lock.is_empty() { (PrimitiveKind::Group, group) } else { (PrimitiveKind::Lock, lock) };
    let primitive = Primitive { kind, name: source.into() };
    let task = Some(TaskId(task)).filter(|task| task.0 != 0);
    let source = FenceSource { partition_group: partition_group.as_str().into(), primitive, task };
    Fence { source, token }
}
