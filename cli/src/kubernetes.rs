//! The commands for a Cluster on Kubernetes. They run the user's `kubectl`, and so have its contexts and credentials.
//!
//! | job | modules |
//! |---|---|
//! | commands | `status`, `check`, `report`, `leader`, `logs`, `hibernate`, `backup`, `restore` |
//! | fetch | `kubectl`, `forward` (to the ports of a pod), `fetch`, `access` (which sidecars to ask) |
//! | judge, without I/O | `object`, `observed`, `quorum`, and the children of `check`, `logs` and `report` |

use crate::output::Format;
use crate::signals::{self, Signals};

pub use kubectl::Options;

pub mod backup;
pub mod check;
pub mod hibernate;
pub mod leader;
pub mod logs;
pub mod report;
pub mod restore;

mod access;
mod fetch;
#[cfg(test)]
mod fixtures;
mod forward;
mod kubectl;
mod object;
mod observed;
mod quorum;
mod status;

/// The arguments that select a Cluster.
#[derive(clap::Args, Debug, Default)]
pub struct Target {
    /// The Cluster's name. Default: the namespace's only Cluster.
    #[arg(value_parser = object::parse_name)]
    cluster: Option<String>,
    #[command(flatten)]
    options: Options,
}

impl Target {
    /// Returns whether the user gave any of these arguments.
    pub fn is_given(&self) -> bool {
        self.cluster.is_some() || self.options.is_given()
    }
}

/// A command for Kubernetes. A variant without a doc comment takes its help from its arguments.
#[derive(clap::Subcommand, Debug)]
#[expect(missing_docs, reason = "a doc comment would replace that help")]
pub enum Command {
    /// Parsed as [`crate::args::Command::Status`], which also serves a local sidecar.
    #[command(skip)]
    Status(Target),
    /// Parsed as [`crate::args::Command::Backup`]. Holds the Cluster's name.
    #[command(skip)]
    Backup(Option<String>, backup::BackupOptions),
    /// Parsed as [`crate::args::Command::Restore`].
    #[command(skip)]
    Restore(restore::Source, restore::RestoreOptions),
    Check(check::Args),
    Report(report::Args),
    Leader(leader::Args),
    Logs(logs::Args),
    Hibernate(hibernate::Hibernate),
    /// Starts the pods of a hibernated Cluster on Kubernetes, and waits until it is Ready.
    #[command(long_about = None)]
    Resume(hibernate::Transition),
}

/// Runs a command, and returns its exit status. `outer` has the options that precede the command's name.
pub async fn run(command: Command, outer: &Options, format: Format) -> anyhow::Result<u8> {
    let mut signals = Signals::listen(&signals::SHUTDOWN)?;
    let work = Box::pin(async {
        match command {
            Command::Status(target) => status::run(target, outer, format).await?,
            Command::Backup(cluster, options) => backup::run(cluster, options, outer, format).await?,
            Command::Restore(source, options) => restore::run(source, options, outer, format).await?,
            Command::Check(args) => return check::run(args, outer, format).await,
            Command::Report(args) => report::run(args, outer, format).await?,
            Command::Leader(args) => leader::run(args, outer, format).await?,
            Command::Logs(args) => logs::run(args, outer, format).await?,
            Command::Hibernate(args) => hibernate::hibernate(args, outer, format).await?,
            Command::Resume(args) => hibernate::resume(args, outer, format).await?,
        }
        Ok(0)
    });
    // Dropping the work kills its kubectl processes. Otherwise a forwarded port would stay open.
    tokio::select! {
        result = work => result,
        signal = signals.next() => Ok(signals::exit_status(signal.as_raw())),
    }
}
