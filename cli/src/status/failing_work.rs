//! The section of `coterie status` on failing shards and halted sequences.

use std::time::Duration;

use coterie_client::{Client, ListOptions, Status};
use serde_json::{Value, json};

use crate::list;

/// Unlike the rest of the status, this section needs the partitions' leaders, and must not hold up the rest.
const READ_TIME_MAX: Duration = Duration::from_secs(3);

/// The groups with failing shards, and the queues with halted sequences.
#[derive(serde::Serialize)]
pub(super) struct FailingWork {
    groups: Vec<Value>,
    queues: Vec<Value>,
}

/// Returns `None` if the cluster cannot tell in time.
pub(super) async fn read(client: &Client, status: &Status) -> Option<FailingWork> {
    let mut partitions = status.partition_groups.iter().flat_map(|group| &group.partitions);
    if status.state != "running" || !partitions.all(|partition| partition.has_quorum) {
        return None;
    }

    let reads = async { tokio::join!(failing_groups(client), halted_queues(client)) };
    let (groups, queues) = tokio::time::timeout(READ_TIME_MAX, reads).await.ok()?;
    Some(FailingWork { groups: groups?, queues: queues? })
}

async fn failing_groups(client: &Client) -> Option<Vec<Value>> {
    let mut groups = client.list_group_outlines(&ListOptions::default()).await.ok()?;
    groups.retain(|group| !group.members.is_empty());
    let failures: Vec<_> = list::shard_failures(client, &groups).await.into_iter().collect::<Option<_>>()?;

    let rows = groups.iter().zip(&failures).filter_map(|(group, failures)| {
        let last = failures.iter().max_by_key(|failure| failure.failed)?;
        Some(json!({
            "group": group.name, "partition_group": group.partition_group,
            "failing_shards": failures.len(), "last_error": last.error,
        }))
    });
    Some(rows.collect())
}

async fn halted_queues(client: &Client) -> Option<Vec<Value>> {
    let queues = client.list_queues(None, &ListOptions::default()).await.ok()?;
    let rows = queues.iter().filter(|queue| queue.halted_sequences > 0).map(|queue| {
        json!({
            "queue": queue.name, "group": queue.group, "partition_group": queue.partition_group,
            "halted_sequences": queue.halted_sequences.to_string(),
        })
    });
    Some(rows.collect())
}

/// Returns a table for each kind that has a row.
pub(super) fn render(work: Option<&FailingWork>) -> Vec<String> {
    let Some(FailingWork { groups, queues }) = work else {
        return vec![
            "failing shards and halted sequences: unknown; try `coterie groups` and `coterie queues`".to_owned(),
        ];
    };

    let tables = [
        (["GROUP", "PARTITION GROUP", list::FAILING_SHARDS, "LAST ERROR"], groups),
        (["QUEUE", "GROUP", "PARTITION GROUP", list::HALTED_SEQUENCES], queues),
    ];
    tables.iter().filter(|(_, rows)| !rows.is_empty()).map(|(header, rows)| list::render(header, rows)).collect()
}
