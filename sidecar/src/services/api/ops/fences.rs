//! Fences of writes to maps: checks them, and completes them for the state machine.

use coterie_core::command::{Command, Fence, FenceSource, MapOp, attempt_token};
use coterie_core::machine::is_attempt_before;
use coterie_core::{ErrorCode, GroupName, Primitive, PrimitiveKind, QueueId, Rejection, Revision, TaskId, validate};
use coterie_proto::v1;

use super::{Ops, Result, validate_shard};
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

    /// Like [`Ops::resolve_fence`], without asking a partition. If that would be needed, returns false and
    /// leaves the fence unchanged.
    pub(super) fn resolve_known_fence(&self, fence: &mut Option<v1::Fence>) -> Result<bool> {
        let Some(fence) = fence else { return Ok(true) };
        let source = self.source(fence)?;
        // The fence of a lock, a shard or a sequence needs only its partition group.
        let is_located = source.is_settled || !fence.lock.is_empty() || fence.shard.is_some() || names_sequence(fence);
        if is_located {
            self.complete_fence(fence, &source)?;
        }
        Ok(is_located)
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
            let problem =
                "has no token; give the term, the token of the lock, shard or sequence, or the task's attempt";
            return Err(invalid("fence", problem));
        }
        self.validate_shard_or_sequence(fence)?;
        self.locate(kind, source, &fence.partition_group)
    }

    fn validate_shard_or_sequence(&self, fence: &v1::Fence) -> Result<()> {
        let names_lock_or_task = !fence.lock.is_empty() || fence.task != 0;
        match (fence.shard, names_sequence(fence), names_lock_or_task) {
            (None, false, _) => Ok(()),
            (Some(shard), false, false) => Ok(validate_shard("fence", shard)?),
            (None, true, false) => {
                validate::name("fence.queue", &fence.queue)?;
                Ok(validate::sequence("fence.sequence", &fence.sequence)?)
            }
            _ => Err(invalid("fence", "names several sources; give one of `lock`, `task`, `shard` and `sequence`")),
        }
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
            let (task, attempt) = (fence.task, attempt.ok_or_else(wrong)?);
            let generation = self.generation_of(source);
            // In the current generation, the attempt would outrank later ones that the backup has.
            if is_attempt_before(generation, TaskId(task), attempt) {
                let message =
                    format!("fence: attempt {attempt} of task {task} began before a restore; stop working on it");
                return Err(Rejection::new(ErrorCode::StaleTerm, message));
            }
            fence.token = attempt_token(generation, attempt);
        }
        if source.primitive.kind == PrimitiveKind::Lock && self.is_share_id(source, fence.token) {
            return Err(invalid("fence", "has the ID of a share, which fences nothing; acquire the whole lock"));
        }
        fence.partition_group = source.partition.group.0.clone();
        Ok(())
    }

    /// Returns the generation of a primitive's tokens. A deleted partition group has none, and so no newer token.
    pub(super) fn generation_of(&self, location: &PrimitiveLocation) -> u64 {
        self.backend().cluster_view.generation(&location.partition).unwrap_or_default()
    }
}

/// Returns whether a map records this fence itself, and so exists afterwards. Its partition records that of a task.
pub(super) fn is_recorded_by_map(fence: Option<&v1::Fence>) -> bool {
    fence.is_some_and(|fence| fence.task == 0 && !names_sequence(fence))
}

fn names_sequence(fence: &v1::Fence) -> bool {
    !fence.queue.is_empty() || !fence.sequence.is_empty()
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

pub(super) fn require_synchronous(location: &PrimitiveLocation) -> Result<()> {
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

fn machine_fence(fence: v1::Fence) -> Fence {
    let v1::Fence { group, lock, partition_group, token, task, shard, queue, sequence } = fence;
    let partition_group = partition_group.as_str().into();

    let source = if let Some(shard) = shard {
        FenceSource::of_shard(partition_group, &GroupName(group), shard)
    } else if !queue.is_empty() {
        let queue = QueueId { group: GroupName(group), queue: queue.as_str().into() };
        FenceSource::of_sequence(partition_group, &queue, &sequence)
    } else {
        let (kind, name) = if lock.is_empty() { (PrimitiveKind::Group, group) } else { (PrimitiveKind::Lock, lock) };
        let task = Some(TaskId(task)).filter(|task| task.0 != 0);
        FenceSource { partition_group, primitive: Primitive { kind, name: name.into() }, task }
    };
    Fence { source, token }
}
