//! The ScheduledBackup controller.

use std::sync::Arc;
use std::time::Duration;

use coterie_crds::{Backup, Cluster, ScheduledBackup};
use coterie_operator_core::names;
use coterie_operator_core::scheduled_backup::{ScheduleDecision, decide};
use jiff::Timestamp;
use kube::api::{DeleteParams, ListParams, PostParams};
use kube::core::DeserializeGuard;
use kube::runtime::controller::Action;
use kube::{Client, ResourceExt as _};

use crate::kube_api::{ClientExt as _, get_readable, ignore_status, list_readable};
use crate::reconcile_error::Error;
use crate::status;

/// The longest requeue interval. The Cluster is polled, not watched.
const REQUEUE_MAX: Duration = Duration::from_secs(30);

/// Creates the Backup that is due, deletes those that have expired, and reports the status.
pub(crate) async fn reconcile(
    object: Arc<DeserializeGuard<ScheduledBackup>>,
    client: Arc<Client>,
) -> Result<Action, Error> {
    let schedule = match &object.0 {
        Ok(schedule) if schedule.metadata.deletion_timestamp.is_some() => return Ok(Action::await_change()),
        Ok(schedule) => schedule,
        Err(invalid) => {
            status::report_unreadable::<ScheduledBackup>(&client, invalid).await.map_err(Error::WriteStatus)?;
            return Ok(Action::await_change());
        }
    };
    let namespace = schedule.namespace().unwrap_or_default();
    let cluster =
        get_readable::<Cluster>(&client, &namespace, &schedule.spec.cluster_ref.name).await.map_err(Error::Cluster)?;
    // A cache could lack the Backup that was just created, and two would overlap.
    let own = ListParams::default().labels(&format!("{}={}", names::SCHEDULE_LABEL, schedule.name_any()));
    let backups = list_readable(&client, &namespace, &own).await.map_err(|error| Error::Backups("list", error))?;
    let ScheduleDecision { create, delete, status: next, events } =
        decide(schedule, cluster.as_ref(), &backups, Timestamp::now());
    let api = client.api::<Backup>(&namespace);
    for name in delete {
        let deleted = api.delete(&name, &DeleteParams::background()).await;
        ignore_status(deleted, &[404]).map_err(|error| Error::Backups("delete", error))?;
    }
    if let Some(backup) = create {
        let created = api.create(&PostParams::default(), &backup).await;
        ignore_status(created, &[409]).map_err(|error| Error::Backups("create", error))?;
    }
    status::update(&client, schedule, &next, events).await.map_err(Error::WriteStatus)?;
    let until_next = next
        .next_schedule_time
        .map(|time| Duration::try_from(time.0.duration_since(Timestamp::now())).unwrap_or_default());
    Ok(Action::requeue(until_next.unwrap_or(REQUEUE_MAX).min(REQUEUE_MAX)))
}
