//! `coterie backup`, `coterie inspect` and `coterie restore`.

use std::num::NonZeroUsize;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use coterie_backup::{Contents, Members, Passphrase, Restore, Restored};
use coterie_core::timeline::Timeline;
use coterie_core::{generation, validate};
use jiff::{SignedDuration, Timestamp};
use serde_json::json;

use crate::kubernetes::restore::Source;
use crate::output::{Format, log};
use crate::signals::{SHUTDOWN, Signals};

mod args;
mod bucket;
mod maps;
mod names;
mod print;
mod store;
mod timelines;
mod variables;

pub(crate) use args::Encryption;
pub use args::{BackupArgs, InspectArgs, RestoreArgs};
pub(crate) use maps::read_map;
use store::{Location, Store, is_denial};
use timelines::Marker;

/// Kubernetes cuts a termination message at 4,096 bytes, and a character takes up to six in JSON.
const WARNING_CHARS_MAX: usize = 500;
/// How far the clocks of this machine and of the members may differ in a restore.
const CLOCK_DIFFERENCE_MAX: SignedDuration = SignedDuration::from_hours(1);

/// Runs `coterie backup`.
pub async fn take(args: BackupArgs, format: Format) -> Result<()> {
    let BackupArgs { destination, keep, series, encryption, access, .. } = args;
    let (Location { mut store, name }, passphrase) =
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
    let mut shutdown = Signals::listen(&SHUTDOWN)?;
    let written = store.write(async |store| write(&members, store, &name, passphrase.as_ref(), &mut shutdown).await);
    let contents = Box::pin(written).await.with_context(|| format!("back up to {path}"))?;
    let printed = print::contents(&path, &contents, passphrase.is_some(), format);
    // Members of an earlier release report no generation.
    let generation = if status.generation == 0 { contents.timeline().first_generation() } else { status.generation };
    let marker = Marker { timeline: contents.timeline(), generation };
    let recorded = async { anyhow::Ok(timelines::record_if_missing(&store, marker).await) };
    if let Err(error) = until_signal(&mut shutdown, recorded).await? {
        log(format_args!("warning: create {}: {error:#}", store.path(&marker.name())));
    }
    let mut warnings: Vec<String> = Vec::new();
    if let Some(keep) = keep
        && let Err(error) = until_signal(&mut shutdown, prune(&store, &name, keep, format)).await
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
    }))?;
    Ok(printed?)
}

/// Takes a backup, and publishes it under `name`.
async fn write(
    members: &Members,
    store: &Store,
    name: &str,
    passphrase: Option<&Passphrase>,
    shutdown: &mut Signals,
) -> Result<Contents> {
    let mut upload = until_signal(shutdown, store.create(name)).await?;
    let taken = until_signal(shutdown, Box::pin(coterie_backup::take(members, &mut upload, passphrase))).await;
    match &taken {
        Ok(_) => until_signal(shutdown, upload.publish()).await?,
        Err(_) => upload.discard().await,
    }
    taken
}

async fn until_signal<T>(shutdown: &mut Signals, work: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::select! {
        result = work => result,
        _ = shutdown.next() => Err(anyhow!("a signal interrupted it")),
    }
}

/// Deletes the backups that exceed `keep`.
async fn prune(store: &Store, taken: &str, keep: NonZeroUsize, format: Format) -> Result<()> {
    let files = store.list().await.context("list the earlier backups")?;
    for old in names::expired(files.keys(), taken, keep) {
        store.delete(old).await.with_context(|| format!("delete {}", store.path(old)))?;
        format.progress(format_args!("deleted {}", store.path(old)));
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
    let RestoreArgs { source, encryption, access, .. } = args;
    let Source { backup, latest, timeline, trial, accept_clock, keep_expired } = source;
    let Location { mut store, name } = Location::parse(&backup)?;
    let name = if latest {
        ensure!(name.is_none(), "--latest needs a directory, not a backup's name");
        let files = store.list().await.with_context(|| format!("list {backup}"))?;
        names::latest(files.keys()).with_context(|| format!("find the latest backup in {backup}"))?.to_owned()
    } else {
        name.with_context(|| format!("{backup} is not a backup's name; `coterie inspect DIRECTORY` lists them"))?
    };
    let backup = store.path(&name);
    let (members, passphrase) = (access.members()?, encryption.passphrase()?);
    let mut warnings: Vec<String> = Vec::new();
    let mut warn = |warning: String| {
        log(format_args!("warning: {warning}"));
        warnings.push(warning.chars().take(WARNING_CHARS_MAX).collect());
    };

    let run = async {
        let mut restore = Box::pin(Restore::prepare(&members, store.open(&name).await?, passphrase.as_ref())).await?;
        if keep_expired {
            restore.keep_overdue_entries();
        }
        format.progress(format_args!("verified {backup}: {}", print::origin(restore.contents())));
        restore.warnings().iter().cloned().for_each(&mut warn);

        let mut earlier = timelines::read(&store, restore.timeline_min()).await?;
        if !accept_clock {
            check_clock(restore.members_ms(), restore.contents(), earlier)?;
        }
        if let Some(given) = timeline.map(Timeline) {
            validate::timeline(given, restore.timeline_min())?;
            let version = restore.contents().partitions.last().map_or(0, |management| management.machine_version);
            earlier = earlier.join(Marker { generation: given.generation_of_predecessor(version), ..earlier });
        }

        let next = earlier.timeline.next().min(Timeline::MAX).max(restore.timeline_min());
        let timeline = timeline.map_or(next, Timeline);
        anyhow::Ok((timeline, Box::pin(restore.run(store.open(&name).await?, timeline, earlier.generation)).await?))
    };
    let (timeline, Restored { status, overdue_entries }) = run.await.with_context(|| format!("restore {backup}"))?;

    let marker = Marker { timeline, generation: status.generation }.name();
    if !trial
        && let Err(error) = store.write(async |store| store.create_marker(&marker).await).await
        && !is_denial(&error)
    {
        warn(format!("create {}: {error:#}", store.path(&marker)));
    }
    if overdue_entries > 0 {
        let fate = if keep_expired { "kept" } else { "dropped" };
        format.progress(format_args!("entries that have expired since the backup, and were {fate}: {overdue_entries}"));
    }
    for group in status.partition_groups.iter().filter(|group| group.name != coterie_core::PartitionGroupName::SYSTEM) {
        format.progress(format_args!(
            "partition group {}: partitions {}, replicas {}",
            group.name, group.partitions, group.replicas
        ));
    }
    access.write_summary(
        &json!({"file": name, "cluster_id": status.cluster_id, "timeline": timeline.0, "warnings": warnings}),
    )?;
    let result = json!({"backup": backup, "cluster_id": status.cluster_id, "timeline": timeline.0, "expired_entries": overdue_entries.to_string()});
    Ok(format.result(format_args!("restored into cluster {}, timeline {timeline}", status.cluster_id), &result)?)
}

/// Checks the members' clock, from which the restored terms and tokens follow.
fn check_clock(members_ms: u64, backup: &Contents, earlier: Marker) -> Result<()> {
    let shown = names::time(members_ms);
    let problem = match generation::check_clock(members_ms, backup.manifest.started_ms, earlier.generation) {
        Err(wrong) => wrong.to_string(),
        Ok(()) if shown.duration_since(Timestamp::now()).abs() > CLOCK_DIFFERENCE_MAX => {
            "differs from this machine's by more than an hour".to_owned()
        }
        Ok(()) => return Ok(()),
    };
    bail!(
        "the members' clock shows {shown:.0}, which {problem}, so terms and tokens could repeat; correct the wrong clock, or \
         override this check (--accept-clock, or `acceptClock: true`)"
    )
}
