//! The arguments of the commands for backups.

use std::io::Read as _;
use std::num::NonZeroUsize;
use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use coterie_backup::{Members, Passphrase};
use serde_json::Value;

use crate::admin::AdminAccess;
use crate::{invocation, kubernetes};

/// Far more than any passphrase, so that a wrong file is not read whole.
const PASSPHRASE_BYTES_MAX: u64 = 4_096;

/// Takes a backup of the whole cluster while it serves.
///
/// The backup is one file with every write that was acknowledged before the command began. It appears only once it is
/// complete. Credentials for object storage come from the variables AWS_*, GOOGLE_* or AZURE_*.
///
/// With an option for Kubernetes, or as `kubectl coterie backup` without --member, it creates a Backup and waits for it.
#[derive(clap::Args, Debug)]
pub struct BackupArgs {
    /// A directory, `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX` or `az://CONTAINER/PREFIX`. The backup is named after the
    /// time and the cluster, unless this ends in `.backup`. On Kubernetes: the Cluster's name, by default that of the only one.
    pub(super) destination: Option<String>,
    /// Afterwards deletes all but this many of the cluster's backups there. Backups that you have named stay.
    #[arg(long, value_name = "COUNT", value_parser = parse_count)]
    pub(super) keep: Option<NonZeroUsize>,
    /// Adds this word to the backup's name. --keep counts each series apart, so schedules can share a directory.
    /// Runs of one series must not overlap: each deletes the partial files of the others.
    #[arg(long, value_name = "NAME", value_parser = parse_series)]
    pub(super) series: Option<String>,
    #[command(flatten)]
    pub(super) encryption: Encryption,
    #[command(flatten)]
    pub(super) access: DirectAccess,
    #[command(flatten)]
    kubernetes: kubernetes::backup::BackupOptions,
}

/// Verifies a backup and shows what it holds, or lists the backups in a directory.
#[derive(clap::Args, Debug)]
pub struct InspectArgs {
    /// The path or URL of a backup, or of a directory of backups.
    pub(super) backup: String,
    #[command(flatten)]
    pub(super) encryption: Encryption,
}

/// Restores a backup into a new cluster.
///
/// The cluster must run and hold no data. Its members may have other names, and their number may differ. Sessions end,
/// and terms, tokens and revisions continue above all that the former cluster can have issued. Stop the former cluster's
/// applications first.
///
/// On Kubernetes, it creates the Cluster of --filename with `spec.bootstrap.backup`, and waits until that is Ready.
#[derive(clap::Args, Debug)]
pub struct RestoreArgs {
    #[command(flatten)]
    pub(super) source: kubernetes::restore::Source,
    /// Leaves out the entries whose time to live has passed since the backup, by the wall clock. This is the default.
    #[arg(long, conflicts_with = "keep_expired")]
    drop_expired: bool,
    #[command(flatten)]
    pub(super) encryption: Encryption,
    #[command(flatten)]
    pub(super) access: DirectAccess,
    #[command(flatten)]
    kubernetes: kubernetes::restore::RestoreOptions,
}

fn parse_series(text: &str) -> Result<String, &'static str> {
    let name = text.trim().to_lowercase();
    let is_valid =
        (1..=63).contains(&name.len()) && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
    is_valid.then_some(name).ok_or("give up to 63 letters, digits, `-`, `_` or `.`")
}

fn parse_count(text: &str) -> Result<NonZeroUsize, &'static str> {
    text.trim().parse().map_err(|_| "give the number of backups to keep, at least 1")
}

#[derive(clap::Args, Debug)]
pub(crate) struct Encryption {
    /// A file with the passphrase of an encrypted backup: one line of at least 16 characters.
    #[arg(long, env = "COTERIE_BACKUP_PASSPHRASE_FILE", value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
}

impl Encryption {
    pub(super) fn passphrase(&self) -> Result<Option<Passphrase>> {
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

/// The options of a command that calls the members itself.
#[derive(clap::Args, Debug)]
pub(super) struct DirectAccess {
    /// The peer address of any member, as `host:port`. Required without Kubernetes.
    #[arg(long, env = "COTERIE_ADMIN_MEMBER")]
    member: Option<String>,
    /// The directory with `ca.pem`, `tls.pem` and `tls.key`. The certificate must be for `operator.coterie.internal`, or
    /// for `backup.coterie.internal` if you only take a backup. For a local cluster, this is `tls` in the cluster's
    /// directory. Required without Kubernetes.
    #[arg(long, env = "COTERIE_ADMIN_IDENTITY")]
    identity: Option<PathBuf>,
    /// Gets a short result as JSON after a success. The operator reads it as the termination message of its Job.
    #[arg(long, hide = true)]
    pub(super) summary_file: Option<PathBuf>,
}

const NO_ACCESS: &str = "--member and --identity are required; for a Cluster on Kubernetes, give --namespace instead";

impl DirectAccess {
    pub(super) fn members(&self) -> Result<Members> {
        let (member, identity) = self.member.clone().zip(self.identity.clone()).context(NO_ACCESS)?;
        Ok(AdminAccess { member, identity }.members())
    }

    pub(super) fn write_summary(&self, summary: &Value) -> Result<()> {
        let Some(path) = &self.summary_file else { return Ok(()) };
        std::fs::write(path, summary.to_string()).with_context(|| format!("write {}", path.display()))
    }

    /// Returns whether the command is for Kubernetes. Its options win over the variables of a local cluster.
    fn uses_kubernetes(&self, has_its_options: bool, encryption: &Encryption) -> Result<bool, &'static str> {
        let uses = has_its_options || (invocation::is_plugin() && self.member.is_none());
        match uses {
            true if encryption.passphrase_file.is_some() => {
                Err("a Job on Kubernetes cannot read --passphrase-file; give --passphrase-secret instead")
            }
            false if self.member.is_none() || self.identity.is_none() => Err(NO_ACCESS),
            _ => Ok(uses),
        }
    }
}

impl BackupArgs {
    /// Returns the command for Kubernetes, if the arguments ask for that. `outer` has the options that precede them.
    pub fn on_kubernetes(&self, outer: &kubernetes::Options) -> Result<Option<kubernetes::Command>, &'static str> {
        let has_options = outer.is_given() || self.kubernetes != Default::default();
        match self.access.uses_kubernetes(has_options, &self.encryption)? {
            true if self.keep.is_some() || self.series.is_some() => {
                Err("on Kubernetes, only a ScheduledBackup deletes old backups; omit --keep and --series")
            }
            true => Ok(Some(kubernetes::Command::Backup(self.destination.clone(), self.kubernetes.clone()))),
            false if self.destination.is_none() => Err("DESTINATION is required: name a directory or a URL"),
            false => Ok(None),
        }
    }
}

impl RestoreArgs {
    /// Like [`BackupArgs::on_kubernetes`].
    pub fn on_kubernetes(&self, outer: &kubernetes::Options) -> Result<Option<kubernetes::Command>, &'static str> {
        let has_options = outer.is_given() || self.kubernetes != Default::default();
        let command = kubernetes::Command::Restore(self.source.clone(), self.kubernetes.clone());
        Ok(self.access.uses_kubernetes(has_options, &self.encryption)?.then_some(command))
    }
}
