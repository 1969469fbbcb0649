//! The entry point of `coterie`: parses the arguments, and runs the command.

use std::process::ExitCode;

use clap::error::ErrorKind;
use clap::{CommandFactory as _, FromArgMatches as _};
use coterie_cli::args::{Cli, Command};
use coterie_cli::lead::supervisor;
use coterie_cli::output::{Format, ReaderGone, log};
use coterie_cli::status::Section;
use coterie_cli::{
    admin, backup, completion, demo, exit, group, invocation, kubernetes, lead, list, lock, map, own, parse, probe,
    queue, recover, send, shards, status, up,
};
use coterie_client::Client;

// One thread keeps `coterie probe` cheap on a node with many cores.
#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let cli = parse_arguments();
    let starts_cluster = matches!(cli.command, Command::Up(_) | Command::Demo(_));
    match Box::pin(run(cli)).await {
        Ok(status) => status.into(),
        Err(error) if error.is::<ReaderGone>() => ExitCode::SUCCESS,
        Err(error) => {
            log(format_args!("{error:#}"));
            if is_unreachable(&error) && !starts_cluster {
                log(invocation::unreachable_hint());
            }
            exit::status(&error).into()
        }
    }
}

fn parse_arguments() -> Cli {
    let command = Cli::command();
    let mut command = if invocation::is_plugin() { command.bin_name(invocation::PLUGIN_COMMAND) } else { command };
    let matches = command.try_get_matches_from_mut(std::env::args_os()).unwrap_or_else(|error| match error.print() {
        Err(cause) if !error.use_stderr() && cause.kind() != std::io::ErrorKind::BrokenPipe => {
            log(format_args!("write to standard output: {cause}"));
            std::process::exit(1)
        }
        _ => std::process::exit(error.exit_code()),
    });
    let mut cli = Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    cli.command = match cli.command {
        Command::Status(target) if target.is_given() || cli.kubernetes.is_given() => {
            Command::Kubernetes(kubernetes::Command::Status(target))
        }
        other => other,
    };
    let on_kubernetes = match &cli.command {
        Command::Backup(args) => args.on_kubernetes(&cli.kubernetes),
        Command::Restore(args) => args.on_kubernetes(&cli.kubernetes),
        _ => Ok(None),
    };
    let on_kubernetes = on_kubernetes.unwrap_or_else(|cause| command.error(ErrorKind::ArgumentConflict, cause).exit());
    cli.command = on_kubernetes.map_or(cli.command, Command::Kubernetes);
    let conflict = match matches!(cli.command, Command::Kubernetes(_)) {
        true if cli.endpoint.is_some() => "--endpoint names one sidecar, but this is a command for Kubernetes; omit it",
        false if cli.kubernetes.is_given() => {
            "this command does not use Kubernetes; omit -n, --context and --kubeconfig"
        }
        _ => return cli,
    };
    command.error(ErrorKind::ArgumentConflict, conflict).exit()
}

fn is_unreachable(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(coterie_client::Error::Unreachable { .. }))
}

/// Returns whether the user has named a sidecar, with the option or in the environment.
fn names_sidecar(endpoint: Option<&str>) -> bool {
    let is_set = |name| std::env::var_os(name).is_some_and(|value| !value.is_empty());
    endpoint.is_some() || is_set("COTERIE_SOCKET") || is_set("COTERIE_ENDPOINT")
}

async fn run(Cli { endpoint, output, json, kubernetes: options, command }: Cli) -> anyhow::Result<u8> {
    let format = if json { Format::Json } else { output };
    let client = || match &endpoint {
        Some(endpoint) => Client::connect(&parse::endpoint(endpoint)),
        None => Client::from_env(),
    };
    // A person who looks at a cluster learns at once that the sidecar is missing. The SDK's calls would wait for it.
    let present = async || {
        let client = client()?;
        match client.status().await {
            Err(error @ coterie_client::Error::Unreachable { .. }) => Err(error),
            _ => Ok(client),
        }
    };
    match command {
        Command::Up(args) => up::run(args, format).await?,
        Command::Demo(args) => return demo::run(args, format).await,
        Command::Lead(args) => return Box::pin(lead::run(&client()?, args)).await,
        Command::Own(args) => return own::run(&client()?, args).await,
        Command::Supervise(args) => return supervisor::run(args).await,
        Command::Probe(args) => probe::run(args, format).await?,
        Command::Kubernetes(command) => return kubernetes::run(command, &options, format).await,
        Command::Status(target) => match status::run(&client()?, Section::All, format).await {
            Err(error) if is_unreachable(&error) && invocation::is_plugin() && !names_sidecar(endpoint.as_deref()) => {
                return kubernetes::run(kubernetes::Command::Status(target), &options, format).await;
            }
            result => result?,
        },
        Command::Members => status::run(&client()?, Section::Members, format).await?,
        Command::Partitions => status::run(&client()?, Section::Partitions, format).await?,
        Command::Group(args) => group::run(&present().await?, args, format).await?,
        Command::Shards(args) => shards::run(&present().await?, args, format).await?,
        Command::Send(args) => send::run(&client()?, args, format).await?,
        Command::Map(args) => Box::pin(map::run(&client()?, args, format)).await?,
        Command::Lock(args) => return Box::pin(lock::run(&client()?, args, format)).await,
        Command::Queue(args) => return Box::pin(queue::run(&client()?, args, format)).await,
        Command::Completion(args) => completion::run(&args, &Cli::command())?,
        Command::Groups(args) => list::groups(&present().await?, args, format).await?,
        Command::Maps(args) => list::maps(&present().await?, args, format).await?,
        Command::Locks(args) => list::locks(&present().await?, args, format).await?,
        Command::Queues { group, args } => list::queues(&present().await?, group, args, format).await?,
        Command::Backup(args) => Box::pin(backup::take(args, format)).await?,
        Command::Inspect(args) => Box::pin(backup::inspect(args, format)).await?,
        Command::Restore(args) => Box::pin(backup::restore(args, format)).await?,
        Command::Recover(args) => Box::pin(recover::run(args, format)).await?,
        Command::Drain(args) => admin::drain(args, format).await?,
        Command::Transfer(args) => admin::transfer(args, format).await?,
        Command::Voters(args) => admin::voters(args, format).await?,
        Command::MoveNamespace(args) => admin::move_namespace(args, format).await?,
        Command::DefaultPartitionGroup(args) => admin::default_partition_group(args, format).await?,
        Command::DeletePartitionGroup(args) => admin::delete_partition_group(args, format).await?,
    }
    Ok(0)
}
