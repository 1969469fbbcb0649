//! `coterie backup`, `coterie inspect` and `coterie restore`.

use std::io::Read as _;
use std::num::NonZeroUsize;
use std::path::PathBuf;

use anyhow::{Context as _, Result, anyhow, ensure};
use coterie_backup::{Contents, Passphrase, Restore};
use coterie_core::timeline::Timeline;
use serde_json::json;

use crate::admin::AdminAccess;
use crate::output::{Format, log};
use crate::signals::{SHUTDOWN, Signals};

mod names;
mod print;
mod store;

use store::{Location, Store};

/// Far more than any passphrase, so that a wrong file is not read whole.
const PASSPHRASE_BYTES_MAX: u64 = 4_096;

/// Takes a backup of the whole cluster while it serves.
///
/// The backup is one file with every write that was acknowledged before the command began. It appears only once it is
/// complete. Credentials for object storage come from the variables AWS_*, GOOGLE_* or AZURE_*.
#[derive(clap::Args, Debug)]
pub struct BackupArgs {
    /// A directory, `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX` or `az://CONTAINER/PREFIX`. The backup is named after the
    /// time and the cluster, unless this ends in `.backup`.
    destination: String,
    /// Afterwards deletes all but this many of the cluster's backups there. Backups that you have named stay.
    #[arg(long, value_name = "COUNT", value_parser = parse_count)]
    keep: Option<NonZeroUsize>,
    #[command(flatten)]
    encryption: Encryption,
    #[command(flatten)]
    access: AdminAccess,
}

/// Verifies a backup and shows what it holds, or lists the backups in a directory.
#[derive(clap::Args, Debug)]
pub struct InspectArgs {
    /// The path or URL of a backup, or of a directory of backups.
    backup: String,
    #[command(flatten)]
    encryption: Encryption,
}

/// Restores a backup into a new cluster.
///
/// The cluster must run and hold no data. Its members may have other names, and their number may differ. Sessions end,
/// and terms, tokens and revisions continue above all that the former cluster can have issued. Stop the former cluster's
/// applications first.
#[derive(clap::Args, Debug)]
pub struct RestoreArgs {
    /// The path or URL of a backup.
    backup: String,
    /// The timeline of the restored cluster, up to 1023. It must be above that of every earlier restore of this data.
    /// Default: the next one, which a file `timeline-NUMBER` beside the backup records.
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..=i64::from(Timeline::MAX.0)))]
    timeline: Option<u32>,
    #[command(flatten)]
    encryption: Encryption,
    #[command(flatten)]
    access: AdminAccess,
}

fn parse_count(text: &str) -> Result<NonZeroUsize, &'static str> {
    text.trim().parse().map_err(|_| "give the number of backups to keep, at least 1")
}

#[derive(clap::Args, Debug)]
struct Encryption {
    /// A file with the passphrase of an encrypted backup: one line of at least 16 characters.
    #[arg(long, env = "COTERIE_BACKUP_PASSPHRASE_FILE", value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
}

impl Encryption {
    fn passphrase(&self) -> Result<Option<Passphrase>> {
        let Some(path) = &self.passphrase_file else { return Ok(None) };
        let read = || {
            let mut bytes = Vec::new();
            std::fs::File::open(path)?.take(PASSPHRASE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
            ensure!(bytes.len() as u64 <= PASSPHRASE_BYTES_MAX, "it has more than {PASSPHRASE_BYTES_MAX} bytes");
            Passphrase::new(str::from_utf8(&bytes).ok().context("it is not text; save it with the encoding UTF-8")?)
        };
        read().map(Some).with_context(|| format!("--passphrase-file {}", path.display()))
    }
}

/// Runs `coterie backup`.
pub async fn take(args: BackupArgs, format: Format) -> Result<()> {
    let BackupArgs { destination, keep, encryption, access } = args;
    let (Location { store, name }, passphrase) = (Location::parse(&destination)?, encryption.passphrase()?);
    ensure!(keep.is_none() || name.is_none(), "--keep needs a directory as the destination, not a backup's name");
    let members = access.members();
    let status = members.status().await?;
    let name = name.unwrap_or_else(|| names::backup(status.now_ms, &status.cluster_id));
    let path = store.path(&name);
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
    let Some(keep) = keep else { return Ok(()) };
    let files = store.list().await.context("list the earlier backups")?;
    for old in names::expired(files.keys(), &name, keep) {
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
    let RestoreArgs { backup, timeline, encryption, access } = args;
    let Location { store, name } = Location::parse(&backup)?;
    let name =
        name.with_context(|| format!("{backup} is not a backup's name; `coterie inspect DIRECTORY` lists them"))?;
    let (members, passphrase) = (access.members(), encryption.passphrase()?);
    let run = async {
        let restore = Box::pin(Restore::prepare(&members, store.open(&name).await?, passphrase.as_ref())).await?;
        format.progress(format_args!("verified {backup}: {}", print::origin(restore.contents())))?;
        restore.warnings().iter().for_each(|warning| log(format_args!("warning: {warning}")));
        let timeline = match timeline {
            Some(number) => Timeline(number),
            None => claim_timeline(&store, &restore).await?,
        };
        anyhow::Ok((timeline, Box::pin(restore.run(store.open(&name).await?, timeline)).await?))
    };
    let (timeline, status) = run.await.with_context(|| format!("restore {backup}"))?;
    for group in status.partition_groups.iter().filter(|group| group.name != coterie_core::PartitionGroupName::SYSTEM) {
        format.progress(format_args!(
            "partition group {}: partitions {}, replicas {}",
            group.name, group.partitions, group.replicas
        ))?;
    }
    let result = json!({"backup": store.path(&name), "cluster_id": status.cluster_id, "timeline": timeline.0});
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
    ensure!(
        timeline <= Timeline::MAX,
        "all {} timelines are used; pass --timeline to reuse that of a trial",
        Timeline::MAX
    );
    let name = names::timeline(timeline);
    store.create_marker(&name).await.with_context(|| format!("create {} ({advice})", store.path(&name)))?;
    Ok(timeline)
}
