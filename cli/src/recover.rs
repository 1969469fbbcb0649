//! `coterie recover`. It carries out the same [`RecoveryPlan`] as the operator, and stores it in a directory.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use coterie_core::recovery_plan::{NoPlan, RecoveryPlan, RecoveryProgress, ResumePartition, list};
use jiff::Timestamp;
use serde_json::json;

use crate::admin::POLL_INTERVAL;
use crate::output::Format;
use crate::{exit, parse};

mod print;
mod records;
mod survey;

use records::{RecordDirectory, RecoveryRecord};
use survey::{ClusterSurvey, Survivors};

/// Recovers a cluster that has lost a majority of its data directories for good.
///
/// Without --confirm, it shows a plan and changes nothing in the cluster. With --confirm, each partition resumes from its
/// most complete surviving replica, and writes that only the lost members had are gone. The command then waits until you
/// have started the lost members on empty data directories. If it is interrupted, run it again.
///
/// On Kubernetes, create a Recovery instead.
#[derive(clap::Args, Debug)]
pub struct Args {
    #[command(flatten)]
    survivors: Survivors,
    /// The directory that records the cluster's recoveries. Keep it apart from the members' disks, and give the same one
    /// to every later recovery: its numbers keep terms and tokens from repeating.
    #[arg(long, value_name = "DIRECTORY")]
    records: PathBuf,
    /// Carries out the plan of this name. This cannot be undone. A plan that is not confirmed lapses after 15 minutes.
    #[arg(long, value_name = "PLAN")]
    confirm: Option<String>,
    /// Stops waiting for a confirmed recovery after this time. Default: no limit.
    #[arg(long, value_name = "DURATION", value_parser = parse::duration, requires = "confirm")]
    timeout: Option<Duration>,
}

/// Runs `coterie recover`.
pub async fn run(Args { survivors, records, confirm, timeout }: Args, format: Format) -> Result<()> {
    let cluster = survivors.survey(&[]).await?;
    let mut directory = RecordDirectory::open(&records, &cluster.cluster_id)?;
    let cluster = cluster.without_discarded(&directory.records.plans());

    let Some(name) = confirm else {
        return match propose(&cluster, &mut directory)? {
            Some(record) => Ok(print::plan(&record, directory.records.unfinished(), &cluster, format)?),
            None => Ok(format.result(NoPlan::NotNeeded, &json!({"phase": "NotNeeded"}))?),
        };
    };

    if directory.records.unfinished().is_none_or(|record| record.name != name) {
        let Some(record) = propose(&cluster, &mut directory)? else {
            return match directory.records.confirmed.last().filter(|record| record.name == name) {
                Some(record) => {
                    Ok(format.result(NoPlan::NotNeeded, &json!({"phase": "NotNeeded", "plan": record.name}))?)
                }
                None => Err(NoPlan::NotNeeded.into()),
            };
        };
        ensure!(
            record.name == name,
            "--confirm: `{name}` is not the current plan, which may have changed or lapsed; run the command without \
             --confirm to see the plan"
        );
        directory.update(|records| records.confirm(record))?;
    }

    let work = Box::pin(carry_out(&survivors, &mut directory, format));
    let plan = exit::within(timeout, "run the command again: the recovery is not complete", work).await??;
    let text = format!("the cluster has resumed without the data of {}", list(plan.lost.values()));
    Ok(format.result(text, &json!({"phase": "Recovered", "plan": name}))?)
}

/// Returns the plan to confirm, or `None` if every partition has a majority.
fn propose(cluster: &ClusterSurvey, directory: &mut RecordDirectory) -> Result<Option<RecoveryRecord>> {
    let surveys = cluster.surveys();
    let plan = match RecoveryPlan::propose(&surveys, &directory.records.plans()) {
        Ok(plan) => plan,
        Err(NoPlan::NotNeeded) => return directory.update(|records| records.end_outage()).map(|()| None),
        Err(cause @ NoPlan::Unreported(_)) => return Err(exit::with(exit::TEMPORARY_FAILURE, cause.to_string())),
    };
    if let Some(cause) = cluster.sign_of_life(&plan) {
        return Err(exit::with(exit::TEMPORARY_FAILURE, cause));
    }
    directory.update(|records| Some(records.propose(plan, Timestamp::now())))
}

/// Repeats the requests of the confirmed plan until no partition needs a lost member. A survivor that restarts before
/// then has forgotten them.
async fn carry_out(survivors: &Survivors, directory: &mut RecordDirectory, format: Format) -> Result<RecoveryPlan> {
    let mut others = directory.records.plans();
    let mut plan = others.pop().expect("a plan is confirmed");
    let mut shown = String::new();
    loop {
        let waiting = match survivors.survey(&directory.records.plans()).await {
            Ok(cluster) => step(&cluster, &mut plan, &others, directory).await?,
            Err(error) => Some(format!("{error:#}")),
        };
        let Some(waiting) = waiting else { return directory.update(|records| records.end_outage()).map(|()| plan) };
        if waiting != shown {
            format.progress(&waiting);
            shown = waiting;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Sends one round of requests. Returns what the recovery waits for, or `None` once it is complete.
async fn step(
    cluster: &ClusterSurvey,
    plan: &mut RecoveryPlan,
    others: &[RecoveryPlan],
    directory: &mut RecordDirectory,
) -> Result<Option<String>> {
    if let Some(cause) = cluster.sign_of_life(plan) {
        return Ok(Some(cause));
    }

    // A number is on disk before any member learns it.
    let surveys = cluster.surveys();
    plan.extend(&surveys, others);
    directory.update(|records| records.amend(plan))?;
    if let Err(error) = cluster.request_recovery(plan).await {
        return Ok(Some(format!("{error:#}")));
    }

    let lost = list(plan.lost.values());
    Ok(match plan.progress(&surveys, cluster.registered_partitions()) {
        RecoveryProgress::Recovered => None,
        RecoveryProgress::AwaitsReplacements => {
            Some(format!("waiting for {lost} to rejoin: start each on an empty data directory"))
        }
        RecoveryProgress::WithoutReplica(partitions) => Some(format!(
            "no member has a replica of {} yet; if all of its members were lost, run `coterie delete-partition-group`",
            list(partitions)
        )),
        RecoveryProgress::SourceSilent(ResumePartition { partition_group, partition, source, .. }) => bail!(
            "{source} does not respond, and {partition_group}/{partition} must resume from its replica; start that member \
             and run the command again, or if it is lost too, run the command without --confirm for a new plan"
        ),
    })
}
