//! The entry point of `coterie`: parses the arguments, and runs the command.

use std::process::ExitCode;

use clap::{CommandFactory as _, FromArgMatches as _};
use coterie_cli::args::{Cli, Command};
use coterie_cli::lead::supervisor;
use coterie_cli::output::{Format, log};
use coterie_cli::status::Section;
use coterie_cli::{admin, backup, demo, group, invocation, lead, list, parse, probe, status, up};
use coterie_client::Client;

// One thread keeps `coterie probe` cheap on a node with many cores.
#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let cli = parse_arguments();
    let starts_cluster = matches!(cli.command, Command::Up(_) | Command::Demo(_));
    // A probe's broken pipe is a failed check.
    let is_probe = matches!(cli.command, Command::Probe(_));
    match Box::pin(run(cli)).await {
        Ok(status) => status.into(),
        Err(error) if !is_probe && is_broken_pipe(&error) => ExitCode::SUCCESS,
        Err(error) => {
            log(format_args!("{error:#}"));
            let is_unreachable = matches!(error.downcast_ref(), Some(coterie_client::Error::Unreachable { .. }));
            if is_unreachable && !starts_cluster {
                log(invocation::unreachable_hint());
            }
            ExitCode::FAILURE
        }
    }
}

fn parse_arguments() -> Cli {
    let command = Cli::command();
    let command = if invocation::is_plugin() { command.bin_name(invocation::PLUGIN_COMMAND) } else { command };
    Cli::from_arg_matches(&command.get_matches()).unwrap_or_else(|error| error.exit())
}

/// Returns whether the reader of the output has gone away, as in `coterie groups | head`.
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
        Command::Demo(args) => return demo::run(args, format).await,
        Command::Lead(args) => return Box::pin(lead::run(&client()?, args)).await,
        Command::Supervise(args) => return supervisor::run(args).await,
        Command::Probe(args) => probe::run(args, format).await?,
        Command::Status => status::run(&client()?, Section::All, format).await?,
        Command::Members => status::run(&client()?, Section::Members, format).await?,
        Command::Partitions => status::run(&client()?, Section::Partitions, format).await?,
        Command::Group(args) => group::run(&client()?, args, format).await?,
        Command::Groups(args) => list::groups(&client()?, args, format).await?,
        Command::Maps(args) => list::maps(&client()?, args, format).await?,
        Command::Locks(args) => list::locks(&client()?, args, format).await?,
        Command::Queues { group, args } => list::queues(&client()?, group, args, format).await?,
        Command::Backup(args) => Box::pin(backup::take(args, format)).await?,
        Command::Inspect(args) => Box::pin(backup::inspect(args, format)).await?,
        Command::Restore(args) => Box::pin(backup::restore(args, format)).await?,
        Command::Drain(args) => admin::drain(args, format).await?,
        Command::Transfer(args) => admin::transfer(args, format).await?,
        Command::Voters(args) => admin::voters(args, format).await?,
        Command::DefaultPartitionGroup(args) => admin::default_partition_group(args, format).await?,
        Command::DeletePartitionGroup(args) => admin::delete_partition_group(args, format).await?,
    }
    Ok(0)
}
