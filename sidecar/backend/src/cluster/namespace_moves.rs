//! Moves a namespace to its next default partition group, so that its terms and tokens rise.
//!
//! ```text
//!   ReserveGeneration ─► RaiseTerms in each partition of the new group ─► MoveNamespace
//! ```
//!
//! The namespace keeps its partition group until the last step, so the caller can repeat a move that fails.

use std::time::Duration;

use coterie_core::command::listing::{ListItem, ListKind, ListQuery};
use coterie_core::command::{Command, Query, QueryResult, RegistryOp, Reply};
use coterie_core::limits::PAGE_ENTRIES_MAX;
use coterie_core::registry::ClusterRegistry;
use coterie_core::{ErrorCode, PartitionGroupName, PartitionId, QueueId, Rejection, routing};
use coterie_replication::ReadKind;
use futures_util::future::try_join_all;

use crate::base::deadline::Deadline;
use crate::base::limits;
use crate::base::rejections::{invalid, unexpected_reply};
use crate::routing::cluster_view::ClusterView;
use crate::routing::router::Router;

/// Moves a namespace at an administrator's request.
pub(crate) async fn move_namespace(
    router: &Router,
    namespace: &str,
    to: &PartitionGroupName,
    leave_tasks: bool,
    deadline: Deadline,
) -> Result<(), Rejection> {
    let view = router.cluster_view().view()?;
    view.check_serving()?;
    if namespace.is_empty() {
        return Err(invalid("namespace", "is empty; name the namespace to move"));
    }
    routing::resolve(&view.registry, None, Some(to))?;
    view.registry.check_move(namespace, to)?;
    let Some(from) = view.registry.held_defaults.get(namespace) else { return Ok(()) };
    if !leave_tasks
        && from != to
        && let Some(QueueId { group, queue }) = unattended_queue(router, from, deadline).await?
    {
        let message = format!(
            "the queue `{queue}` of the group `{group}` has tasks or schedules and no consumer, and they would stay behind in \
             `{from}`: let the tasks finish and delete the schedules, or confirm with the annotation \
             `coterie.dev/leave-tasks: \"true\"` or with --leave-tasks"
        );
        return Err(Rejection::new(ErrorCode::NotEmpty, message));
    }

    let generation = raise_terms(router, to, deadline).await?;
    let op = RegistryOp::MoveNamespace { namespace: namespace.to_owned(), to: to.clone(), generation };
    router.write_registry(op, deadline).await?;
    tracing::info!(namespace, from = from.as_str(), to = to.as_str(), "namespace moved");
    wait_for_view(router.cluster_view(), |registry| !registry.held_defaults.contains_key(namespace)).await
}

/// Returns a queue of a partition group that has work and no consumer.
///
/// Namespaces that share a partition group share its queues, so none has an owner. But the namespace that moves has no
/// sidecar, so a queue that only it has consumed is among these.
async fn unattended_queue(
    router: &Router,
    group: &PartitionGroupName,
    deadline: Deadline,
) -> Result<Option<QueueId>, Rejection> {
    let partitions = partitions_of(router.cluster_view(), group)?;
    for partition in &partitions {
        let (kind, limit) = (ListKind::Queues(None), PAGE_ENTRIES_MAX);
        let mut query = ListQuery { kind, prefix: String::new(), after: Default::default(), limit };
        loop {
            let page = router.list_partition(partition, query.clone(), deadline).await?;
            for item in page.items {
                let ListItem::Queue(queue, status, _) = item else { return Err(unexpected_reply("a listing")) };
                let has_tasks = status.delayed + status.ready + status.blocked + status.held + status.dead > 0;
                if status.consumers == 0 && (has_tasks || has_schedules(router, partition, &queue, deadline).await?) {
                    return Ok(Some(queue));
                }
                query.after = (queue.group.to_string(), queue.queue.to_string());
            }
            if !page.more {
                break;
            }
        }
    }
    Ok(None)
}

async fn has_schedules(
    router: &Router,
    partition: &PartitionId,
    queue: &QueueId,
    deadline: Deadline,
) -> Result<bool, Rejection> {
    let query = Query::Schedules { queue: queue.clone(), after: String::new(), limit: 1 };
    match router.read(partition, query, ReadKind::Leased, deadline).await?.answer {
        QueryResult::Schedules(page) => Ok(!page.schedules.is_empty()),
        _ => Err(unexpected_reply("listing schedules")),
    }
}

/// Raises the later terms and tokens of a partition group above all that the cluster has issued, and returns their
/// generation. Partitions that are created afterwards start there by themselves.
pub(super) async fn raise_terms(
    router: &Router,
    group: &PartitionGroupName,
    deadline: Deadline,
) -> Result<u64, Rejection> {
    // Generations are finite. This changes nothing, and keeps the retries for an unavailable group from using them up.
    raise_to(router, group, 0, deadline).await?;

    let reserved = router.write_registry(RegistryOp::ReserveGeneration, deadline).await?;
    let (_, Reply::Count(generation)) = reserved else { return Err(unexpected_reply("reserving a generation")) };
    wait_for_view(router.cluster_view(), |registry| registry.ended_generations >= generation).await?;
    raise_to(router, group, generation, deadline).await?;
    Ok(generation)
}

fn partitions_of(cluster_view: &ClusterView, group: &PartitionGroupName) -> Result<Vec<PartitionId>, Rejection> {
    let view = cluster_view.view()?;
    Ok(view.registry.partitions().map(|(id, ..)| id).filter(|id| id.group == *group).collect())
}

async fn raise_to(
    router: &Router,
    group: &PartitionGroupName,
    generation: u64,
    deadline: Deadline,
) -> Result<(), Rejection> {
    let partitions = partitions_of(router.cluster_view(), group)?;
    let raises = partitions.iter().map(|id| {
        router.retry_while_outdated(deadline, move || {
            router.write_as(None, id, Command::RaiseTerms(generation), deadline)
        })
    });
    try_join_all(raises).await.map(drop)
}

pub(super) async fn wait_for_view(
    cluster_view: &ClusterView,
    is_shown: impl Fn(&ClusterRegistry) -> bool,
) -> Result<(), Rejection> {
    let shown = cluster_view.wait_for(|view| is_shown(&view.registry));
    let shown = tokio::time::timeout(Duration::from_millis(limits::STALL_MS), shown).await;
    shown.map(drop).map_err(|_| Rejection::new(ErrorCode::Unknown, "the change has not reached this member yet; retry"))
}
