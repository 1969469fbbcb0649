//! `coterie lock`: its commands, and those that show locks.

use coterie_client::{Client, Consistency};

use crate::list;
use crate::output::Format;

mod run;

const HEADER: [&str; 7] = ["NAME", "PARTITION GROUP", "TOKEN", "SHARES", "PERMITS", "WAITING", "SIDECAR"];

/// Runs a command under a lock or a semaphore, and shows the holders of locks.
#[derive(clap::Args, Debug)]
pub struct Args {
    /// The partition group. Default: the cluster's, and all for a list.
    #[arg(long, global = true)]
    partition_group: Option<String>,
    #[command(subcommand)]
    command: Command,
}

#[derive(clap::Subcommand, Debug)]
enum Command {
    #[command(after_long_help = run::HELP)]
    Run(run::Args),
    /// Shows a lock's holder or shares, and its number of waiters. A free lock has token 0 and no shares.
    #[command(after_long_help = "Example:\n  $ coterie lock get nightly")]
    Get {
        /// The lock's name.
        lock: String,
        /// Reads from the nearest replica. This works without a quorum.
        #[arg(long)]
        stale: bool,
    },
    /// Lists the locks that are held, with their shares.
    #[command(visible_alias = "ls", after_long_help = "Example:\n  $ coterie lock list")]
    List {
        /// Lists only names that start with this prefix.
        #[arg(long)]
        prefix: Option<String>,
    },
}

/// Runs `coterie lock`, and returns the exit status.
pub async fn run(client: &Client, Args { partition_group, command }: Args, format: Format) -> anyhow::Result<u8> {
    match command {
        Command::Run(args) => return run::run(client, &partition_group.unwrap_or_default(), args).await,
        Command::Get { lock, stale } => {
            let lock = client.lock(lock).in_partition_group(&partition_group.unwrap_or_default());
            let item =
                list::lock(&lock.summary(if stale { Consistency::Stale } else { Consistency::Linearizable }).await?);
            format.result(list::render(&HEADER, std::slice::from_ref(&item)), &item)?;
        }
        Command::List { prefix } => {
            let locks = client.list_locks(&list::Args { partition_group, prefix }.into()).await?;
            list::print(format, &HEADER, locks.iter().map(list::lock).collect())?;
        }
    }
    Ok(0)
}
