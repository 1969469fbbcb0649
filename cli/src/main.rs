//! `coterie`: the command line.

use std::process::ExitCode;

use clap::{Parser, Subcommand};
use coterie_cli::lead::supervisor;
use coterie_cli::output::{Format, log};
use coterie_cli::status::Part;
use coterie_cli::{admin, group, lead, list, parse, probe, status, up};
use coterie_client::Client;

/// Coordination for applications: who is here, who leads.
#[derive(Parser, Debug)]
#[command(name = "coterie", version)]
struct Cli {
    /// The sidecar: a URL, host:port, a port, or the path of its socket. Default: COTERIE_SOCKET, COTERIE_ENDPOINT,
    /// else http://127.0.0.1:7300.
    #[arg(long, global = true)]
    endpoint: Option<String>,
    /// The output format.
    #[arg(long, short, global = true, default_value = "text", ignore_case = true)]
    output: Format,
    /// Short for `--output json`.
    #[arg(long, global = true)]
    json: bool,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand, Debug)]
enum Command {
    Up(up::Args),
    Lead(lead::Args),
    #[command(name = supervisor::NAME, hide = true)]
    Supervise(supervisor::Args),
    Probe(probe::Args),
    /// Shows the cluster: members, partition groups, partitions, leaders and terms.
    Status,
    /// Lists the cluster's members.
    Members,
    /// Lists partitions with their leaders and replicas.
    Partitions,
    Group(group::Args),
    /// Lists groups with their leaders.
    Groups(list::Args),
    /// Lists maps with their sizes.
    Maps(list::Args),
    /// Lists the locks that are held.
    Locks(list::Args),
    /// Lists task queues with their backlogs.
    Queues {
        /// Only the queues of this group.
        group: Option<String>,
        #[command(flatten)]
        args: list::Args,
    },
    Drain(admin::Drain),
    Transfer(admin::Transfer),
    Voters(admin::Voters),
    DefaultPartitionGroup(admin::DefaultPartitionGroup),
    DeletePartitionGroup(admin::DeletePartitionGroup),
}

// One thread keeps `coterie probe` cheap on a node with many cores.
#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let cli = Cli::parse();
    // A probe's broken pipe is a failed check.
    let is_probe = matches!(cli.command, Command::Probe(_));
    match Box::pin(run(cli)).await {
        Ok(status) => status.into(),
        Err(error) if !is_probe && is_broken_pipe(&error) => ExitCode::SUCCESS,
        Err(error) => {
            log(format_args!("{error:#}"));
            ExitCode::FAILURE
        }
    }
}

/// Whoever read the output has seen enough.
fn is_broken_pipe(error: &anyhow::Error) -> bool {
    let broken = |error: &std::io::Error| error.kind() == std::io::ErrorKind::BrokenPipe;
    error.downcast_ref::<std::io::Error>().is_some_and(broken)
}

async fn run(Cli { endpoint, output, json, command }: Cli) -> anyhow::Result<u8> {
    let format = if json { Format::Json } else { output };
    let client = || match &endpoint {
        Some(endpoint) => Client::connect(&parse::endpoint(endpoint)),
        None => Client::from_env(),
    };
    match command {
        Command::Up(args) => up::run(args, format).await?,
        Command::Lead(args) => return Box::pin(lead::run(&client()?, args)).await,
        Command::Supervise(args) => return supervisor::run(args).await,
        Command::Probe(args) => probe::run(args, format).await?,
        Command::Status => status::run(&client()?, Part::All, format).await?,
        Command::Members => status::run(&client()?, Part::Members, format).await?,
        Command::Partitions => status::run(&client()?, Part::Partitions, format).await?,
        Command::Group(args) => group::run(&client()?, args, format).await?,
        Command::Groups(args) => list::groups(&client()?, args, format).await?,
        Command::Maps(args) => list::maps(&client()?, args, format).await?,
        Command::Locks(args) => list::locks(&client()?, args, format).await?,
        Command::Queues { group, args } => list::queues(&client()?, group, args, format).await?,
        Command::Drain(args) => admin::drain(args, format).await?,
        Command::Transfer(args) => admin::transfer(args, format).await?,
        Command::Voters(args) => admin::voters(args, format).await?,
        Command::DefaultPartitionGroup(args) => admin::default_partition_group(args, format).await?,
        Command::DeletePartitionGroup(args) => admin::delete_partition_group(args, format).await?,
    }
    Ok(0)
}
