//! Streams a group's leader to the operator.

use std::time::Duration;

use coterie_core::command::{EventKind, GroupEvent, GroupView, WatchScope};
use coterie_core::{GroupName, PartitionId, Rejection, validate};
use coterie_proto::admin::Leader;
use futures_util::Stream;
use futures_util::stream::unfold;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::base::limits;
use crate::routing::router::Router;
use crate::routing::router::group_reads::MemberSelection;
use crate::routing::watch::{Watch, WatchUpdate};

/// Streams the current leader and every change, until the process stops. A group that does not exist has no leader.
pub(super) fn watch(
    router: Router,
    stopping: CancellationToken,
    group: &str,
    partition_group: &str,
) -> Result<impl Stream<Item = Leader> + use<>, Rejection> {
    validate::name("group", group)?;
    let group = GroupName::from(group);
    let partition = router.locate(Some(partition_group), &(&group).into())?.partition;
    let watching = LeaderWatch {
        router,
        stopping,
        partition_group: partition_group.to_owned(),
        partition,
        group,
        watch: None,
        last_sent: None,
    };
    Ok(unfold(watching, |mut watching| async move {
        let stop = watching.stopping.clone();
        let next = tokio::select! {
            next = watching.next() => next,
            () = stop.cancelled() => return None,
        };
        Some((next, watching))
    }))
}

struct LeaderWatch {
    router: Router,
    stopping: CancellationToken,
    /// As requested; empty for the default, which may change.
    partition_group: String,
    partition: PartitionId,
    group: GroupName,
    watch: Option<Watch>,
    last_sent: Option<Leader>,
}

impl LeaderWatch {
    async fn next(&mut self) -> Leader {
        loop {
            let default = self.router.cluster_view().view().ok().and_then(|view| view.registry.default_group.clone());
            if let Ok(location) = self.router.locate(Some(&self.partition_group), &(&self.group).into())
                && location.partition != self.partition
            {
                (self.partition, self.watch) = (location.partition, None);
            }
            // Read from the partition's leader after each event, because the watched replica may lag.
            let read = self.router.find_group(&self.partition, &self.group, MemberSelection::Leader).await;
            let is_known = matches!(read, Ok(Some(_)));
            if let Ok(read) = read {
                let leader = read.map(|read| leader_of(&read.view)).unwrap_or_default();
                if self.last_sent.as_ref() != Some(&leader) {
                    self.last_sent = Some(leader.clone());
                    return leader;
                }
            }
            let cluster_view = self.router.cluster_view().clone();
            let is_changed = is_known
                && tokio::select! {
                    is_changed = self.changed() => is_changed,
                    _ = cluster_view.wait_for(|view| view.registry.default_group != default) => true,
                };
            if !is_changed {
                self.watch = None;
                sleep(Duration::from_millis(limits::HELLO_INTERVAL_MS)).await;
            }
        }
    }

    /// Waits for an event that may change the leader. Returns false if the watch fails.
    async fn changed(&mut self) -> bool {
        if self.watch.is_none() {
            let watch = self.router.watch(&self.partition, &(&self.group).into(), WatchScope::Whole, None).await;
            self.watch = watch.ok();
        }
        let Some(watch) = &mut self.watch else { return false };
        while let Some(item) = watch.next().await {
            match item {
                WatchUpdate::Event(event) if !may_change_leader(&event.kind) => {}
                WatchUpdate::Connection(_) => {}
                WatchUpdate::Event(_)
                | WatchUpdate::Snapshot(_)
                | WatchUpdate::Resync(_)
                | WatchUpdate::NewLineage(_) => return true,
            }
        }
        false
    }
}

fn leader_of(view: &GroupView) -> Leader {
    let member = view.members.iter().find(|member| Some(member.id) == view.leader);
    Leader { member: member.map(|member| member.sidecar.0.clone()).unwrap_or_default(), term: view.term.0 }
}

fn may_change_leader(kind: &EventKind) -> bool {
    let changes = |event: &GroupEvent| {
        matches!(event, GroupEvent::Elected { .. } | GroupEvent::Vacated { .. } | GroupEvent::Deleted)
    };
    matches!(kind, EventKind::Group(event) if changes(event))
}
