//! `coterie backup`, `coterie inspect` and `coterie restore`.

use std::num::NonZeroUsize;

use anyhow::{Context as _, Result, anyhow, ensure};
use coterie_backup::{Contents, Restore};
use coterie_core::timeline::Timeline;
use coterie_core::validate;
use serde_json::json;

use crate::output::{Format, log};
use crate::signals::{SHUTDOWN, Signals};

mod args;
mod names;
mod print;
mod store;

pub use args::{BackupArgs, InspectArgs, RestoreArgs};
use store::{Location, Store};

/// Kubernetes cuts a termination message at 4,096 bytes, and a character takes up to six in JSON.
const WARNING_CHARS_MAX: usize = 500;

/// Runs `coterie backup`.
pub async fn take(args: BackupArgs, format: Format) -> Result<()> {
    let BackupArgs { destination, keep, series, encryption, access, .. } = args;
    let (Location { store, name }, passphrase) =
        (Location::parse(&destination.unwrap_or_default())?, encryption.passphrase()?);
    ensure!(keep.is_none() || name.is_none(), "--keep needs a directory as the destination, not a backup's name");
    ensure!(series.is_none() || name.is_none(), "--series needs a directory as the destination, not a backup's name");
    let members = access.members()?;
    let status = members.status().await?;
    let name = name.unwrap_or_else(|| names::backup(status.now_ms, &status.cluster_id, series.as_deref()));
    let path = store.path(&name);
    if series.is_some()
        && let Err(error) = store.delete_abandoned(&name).await
    {
        log(format_args!("warning: delete the partial files of earlier runs: {error:#}"));
    }
    let write = async {
        let mut upload = store.create(&name).await?;
        let mut shutdown = Signals::listen(&SHUTDOWN)?;
        let taken: Result<Contents> = tokio::select! {
            taken = Box::pin(coterie_backup::take(&members, &mut upload, passphrase.as_ref())) => taken,
            _ = shutdown.next() => Err(anyhow!("a signal interrupted it")),
        };
        match &taken {
            Ok(_) => upload.publish().await?,
            Err(_) => upload.discard().await,
        }
        taken
    };
    let contents = write.await.with_context(|| format!("back up to {path}"))?;
    print::contents(&path, &contents, passphrase.is_some(), format)?;
    if let Err(error) = record_timeline(&store, contents.timeline()).await {
        log(format_args!("warning: create {}: {error:#}", store.path(&names::timeline(contents.timeline()))));
    }
    let mut warnings: Vec<String> = Vec::new();
    if let Some(keep) = keep
        && let Err(error) = prune(&store, &name, keep, format).await
    {
        // The operator learns the name of the file only from a success.
        if access.summary_file.is_none() {
            return Err(error);
        }
        log(format_args!("warning: {error:#}"));
        warnings.push(format!("{error:#}").chars().take(WARNING_CHARS_MAX).collect());
    }
    let (bytes, timeline) = (contents.bytes.to_string(), contents.timeline().0);
    access.write_summary(&json!({
        "file": name, "cluster_id": status.cluster_id, "timeline": timeline, "bytes": bytes, "warnings": warnings,
    }))
}

/// Deletes the backups that exceed `keep`.
async fn prune(store: &Store, taken: &str, keep: NonZeroUsize, format: Format) -> Result<()> {
    let files = store.list().await.context("list the earlier backups")?;
    for old in names::expired(files.keys(), taken, keep) {
        store.delete(old).await.with_context(|| format!("delete {}", store.path(old)))?;
        format.progress(format_args!("deleted {}", store.path(old)))?;
    }
    Ok(())
}

/// Runs `coterie inspect`.
pub async fn inspect(InspectArgs { backup, encryption }: InspectArgs, format: Format) -> Result<()> {
    let Location { store, name } = Location::parse(&backup)?;
    let Some(name) = name else {
        let files = store.list().await.with_context(|| format!("list {backup}"))?;
        let backups = files.into_iter().filter(|(name, _)| names::is_backup(name));
        return Ok(print::listing(backups.map(|(name, bytes)| (store.path(&name), bytes)), format)?);
    };
    let passphrase = encryption.passphrase()?;
    let verify = async { anyhow::Ok(coterie_backup::verify(store.open(&name).await?, passphrase.as_ref()).await?) };
    let contents = verify.await.with_context(|| format!("inspect {backup}"))?;
    Ok(print::contents(&store.path(&name), &contents, passphrase.is_some(), format)?)
}

/// Runs `coterie restore`.
pub async fn restore(args: RestoreArgs, format: Format) -> Result<()> {
    let RestoreArgs { backup, latest, timeline, encryption, access, .. } = args;
    let Location { store, name } = Location::parse(&backup)?;
    let name = if latest {
        ensure!(name.is_none(), "--latest needs a directory, not a backup's name");
        let files = store.list().await.with_context(|| format!("list {backup}"))?;
        names::latest(files.keys()).with_context(|| format!("find the latest backup in {backup}"))?.to_owned()
    } else {
        name.with_context(|| format!("{backup} is not a backup's name; `coterie inspect DIRECTORY` lists them"))?
    };
    let backup = store.path(&name);
    let (members, passphrase) = (access.members()?, encryption.passphrase()?);
    let run = async {
        let restore = Box::pin(Restore::prepare(&members, store.open(&name).await?, passphrase.as_ref())).await?;
        format.progress(format_args!("verified {backup}: {}", print::origin(restore.contents())))?;
        restore.warnings().iter().for_each(|warning| log(format_args!("warning: {warning}")));
        let timeline = match timeline {
            Some(number) => Timeline(number),
            None => claim_timeline(&store, &restore).await?,
        };
        anyhow::Ok((
            timeline,
            restore.warnings().to_vec(),
            Box::pin(restore.run(store.open(&name).await?, timeline)).await?,
        ))
    };
    let (timeline, warnings, status) = run.await.with_context(|| format!("restore {backup}"))?;
    for group in status.partition_groups.iter().filter(|group| group.name != coterie_core::PartitionGroupName::SYSTEM) {
        format.progress(format_args!(
            "partition group {}: partitions {}, replicas {}",
            group.name, group.partitions, group.replicas
        ))?;
    }
    access.write_summary(
        &json!({"file": name, "cluster_id": status.cluster_id, "timeline": timeline.0, "warnings": warnings}),
    )?;
    let result = json!({"backup": backup, "cluster_id": status.cluster_id, "timeline": timeline.0});
    Ok(format.result(format_args!("restored into cluster {}, timeline {timeline}", status.cluster_id), &result)?)
}

/// Marks a running cluster's timeline as used, in case its restore could not, or the file is lost.
async fn record_timeline(store: &Store, timeline: Timeline) -> Result<()> {
    if timeline > Timeline::default() && timeline >= names::next_timeline(store.list().await?.keys()) {
        store.create_marker(&names::timeline(timeline)).await?;
    }
    Ok(())
}

/// Takes a timeline above those of all earlier restores from this directory, and records that.
async fn claim_timeline(store: &Store, restore: &Restore<'_>) -> Result<Timeline> {
    let advice = "without access to the directory, pass a --timeline above that of every earlier restore";
    let files = store.list().await.with_context(|| format!("list the used timelines ({advice})"))?;
    let timeline = names::next_timeline(files.keys()).max(restore.timeline_min());
    if let Some(unfinished) = restore.unfinished_timeline().filter(|unfinished| unfinished.next() == timeline) {
        return Ok(unfinished);
    }
    // No --timeline helps if the backup itself is of the last one.
    validate::timeline(Timeline::MAX, restore.timeline_min())?;
    ensure!(
        timeline <= Timeline::MAX,
        "all {} timelines are used; pass --timeline to reuse that of a trial",
        Timeline::MAX
    );
    let name = names::timeline(timeline);
    store.create_marker(&name).await.with_context(|| format!("create {} ({advice})", store.path(&name)))?;
    Ok(timeline)
}
