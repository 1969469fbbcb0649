//! The tree of commands and options, with the tables and examples of `--help`.

use clap::{Parser, Subcommand};

use crate::lead::supervisor;
use crate::output::Format;
use crate::{
    admin, backup, completion, demo, group, kubernetes, lead, list, lock, map, own, probe, queue, recover, send,
    shards, up,
};

#[cfg(test)]
mod reference;

/// Runs local clusters, inspects and administers a cluster, uses its maps, locks and queues, and runs a command in one
/// place at a time.
///
/// In a pod with a sidecar, this program is `/run/coterie/bin/coterie`.
///
/// Under the name `kubectl-coterie`, it is the plugin `kubectl coterie`, with the same commands. Those that take
/// --namespace reach a Cluster on Kubernetes through `kubectl`. For the others to reach the sidecar of a pod, run
/// `kubectl port-forward POD 7300` in another terminal.
#[derive(Parser, Debug)]
#[command(name = "coterie", version, after_long_help = GENERAL_HELP)]
pub struct Cli {
    /// The sidecar: a URL, `host:port`, a port, or the path of its socket. Default: COTERIE_SOCKET, else
    /// COTERIE_ENDPOINT, else `http://127.0.0.1:7300`.
    #[arg(long, global = true)]
    pub endpoint: Option<String>,
    /// The output format.
    #[arg(long, short, global = true, default_value = "text", ignore_case = true)]
    pub output: Format,
    /// Short for `--output json`.
    #[arg(long, global = true)]
    pub json: bool,
    /// The options of a command for Kubernetes, if they precede its name. They are not global, because `lead` has `-n`.
    #[command(flatten)]
    pub kubernetes: kubernetes::Options,
    /// The command to run.
    #[command(subcommand)]
    pub command: Command,
}

/// A command. A variant without a doc comment takes its help from its arguments.
#[derive(Subcommand, Debug)]
#[expect(missing_docs, reason = "a doc comment would replace that help")]
pub enum Command {
    Up(up::Args),
    Demo(demo::Args),
    #[command(after_long_help = LEAD_HELP)]
    Lead(lead::Args),
    #[command(after_long_help = own::HELP)]
    Own(own::Args),
    #[command(name = supervisor::NAME, hide = true)]
    Supervise(supervisor::Args),
    #[command(after_long_help = PROBE_HELP)]
    Probe(probe::Args),
    /// Shows the cluster: members, partitions with their leaders and terms, and names that look alike.
    ///
    /// With CLUSTER, --namespace, --context or --kubeconfig, it shows a Cluster on Kubernetes: its quorum, pods,
    /// partitions and conditions. Otherwise it asks one sidecar. If none is named and none listens on the default port,
    /// `kubectl coterie status` turns to Kubernetes. In a namespace without a Cluster that you may read, it asks the
    /// client sidecar of a pod there.
    #[command(after_long_help = "Example:\n  $ coterie status")]
    Status(kubernetes::Target),
    /// Lists the cluster's members.
    #[command(after_long_help = "Example:\n  $ coterie members")]
    Members,
    /// Lists partitions with their leaders and replicas.
    #[command(after_long_help = "Example:\n  $ coterie partitions")]
    Partitions,
    #[command(after_long_help = "Example:\n  $ coterie group workers")]
    Group(group::Args),
    #[command(after_long_help = "Example:\n  $ coterie shards workers")]
    Shards(shards::Args),
    Send(send::Args),
    Map(map::Args),
    Lock(lock::Args),
    Queue(queue::Args),
    /// Lists groups with their leaders. The table also counts failing shards.
    #[command(after_long_help = "Example:\n  $ coterie groups")]
    Groups(list::Args),
    /// Lists maps with their sizes.
    #[command(after_long_help = "Example:\n  $ coterie maps --prefix set")]
    Maps(list::Args),
    /// Lists the locks that are held.
    #[command(after_long_help = "Example:\n  $ coterie locks")]
    Locks(list::Args),
    /// Lists task queues with their backlogs.
    #[command(after_long_help = "Example:\n  $ coterie queues workers")]
    Queues {
        /// Lists only the queues of this group. Default: all.
        group: Option<String>,
        #[command(flatten)]
        args: list::Args,
    },
    #[command(after_long_help = "Example:\n  $ coterie backup backups/first.backup")]
    Backup(backup::BackupArgs),
    #[command(after_long_help = "Example:\n  $ coterie inspect backups/first.backup")]
    Inspect(backup::InspectArgs),
    Restore(backup::RestoreArgs),
    Recover(recover::Args),
    #[command(after_long_help = "Example:\n  $ coterie drain member-3 --undo")]
    Drain(admin::Drain),
    #[command(after_long_help = "Example:\n  $ coterie transfer data/1")]
    Transfer(admin::Transfer),
    #[command(after_long_help = "Example:\n  $ coterie voters 3")]
    Voters(admin::Voters),
    #[command(after_long_help = "Example:\n  $ coterie default-partition-group data")]
    DefaultPartitionGroup(admin::DefaultPartitionGroup),
    #[command(after_long_help = "Example:\n  $ coterie move-namespace staging data")]
    MoveNamespace(admin::MoveNamespace),
    #[command(after_long_help = "Example:\n  $ coterie delete-partition-group data --force")]
    DeletePartitionGroup(admin::DeletePartitionGroup),
    Completion(completion::Args),
    #[command(flatten)]
    Kubernetes(kubernetes::Command),
}

const GENERAL_HELP: &str = "\
JSON output:
  Results go to standard output, and progress and errors to standard error. 64-bit numbers are
  strings, and lists are arrays. `up`, `demo`, `logs`, watches and `queue consume` print one object
  per line. `lead`, `own` and `lock run` leave standard output to their commands.
  A stored value is base64 in `value`, and also plain in `text` if it is UTF-8.

Durations:
  A number of seconds, or a value with units: 30, 500ms, 1h30m, 1d. A point starts a fraction.
  No number has a thousands separator, so 1,000s is refused.

Environment:
  COTERIE_SOCKET, COTERIE_ENDPOINT  the sidecar, unless --endpoint is given
  COTERIE_TOKEN                     the API token, if the sidecar requires one
  COTERIE_ADMIN_MEMBER              a member's peer address, for the administrative commands
  COTERIE_ADMIN_IDENTITY            the operator's certificate, for the administrative commands
  `coterie up` prints the last two.

Exit status:
  0   success, or the reader of a watch has gone away
  1   failure
  2   invalid arguments
  3   `map`, `queue`: the entry, task or schedule does not exist
  4   `map`: a condition does not hold, or a sum is out of range. Nothing was changed.
      `map import`: entries exist with other values. The rest was imported.
  5   `queue`: the awaited task has failed
  75  the lock is held, --timeout has passed, or `recover` cannot plan yet
  `lead` and `lock run` pass on the status of their command. Signal N ends `demo` and the commands
  for Kubernetes with 128 + N.";

const LEAD_HELP: &str = "\
Environment of the command:
  COTERIE_GROUP  the group's name
  COTERIE_TERM   the term. Use it as a fencing token: if the whole machine is frozen, the command
                 can outlast its leadership.
  COTERIE_FENCE  the same as a fence for `coterie map`: group/GROUP/TERM
  COTERIE_RUN    the run's key, with --once or --once-per

Signals:
  EVENT                          THE COMMAND GETS                          THEN `coterie lead`
  the command exits              its remaining processes get SIGTERM,      exits
                                 and SIGKILL after --grace
  SIGTERM, SIGINT, SIGQUIT;      SIGTERM, and SIGKILL after --grace        exits
  SIGHUP unless under nohup
  step-down, eviction or drain   the same, within the group's release      waits again
                                 timeout (5 s by default)
  leadership is lost             SIGKILL                                   waits again
  the command stays stopped      SIGKILL after --confirm-timeout           waits again
  `coterie lead` is frozen       SIGKILL before another member can lead    waits again
  `coterie lead` is killed       SIGKILL
  SIGUSR1, SIGUSR2               that signal                               continues

  A command that starts again has a higher term.

  On Linux, SIGTERM and SIGKILL reach all descendants, including daemons. A command that reads from
  the terminal gets the terminal, and from then on receives Ctrl-C itself. Ctrl-Z does not suspend,
  because a suspended leader would block its group.

  On macOS, they reach only the command's process group, so a daemon outlives the leadership. So does
  the command if its parent, `coterie supervise`, is killed. Behind a wrapper that ignores SIGTTIN,
  such as timeout(1), a command does not get the terminal there.

Exit status:
  the command's        the command exited, by itself or in response to a signal
  128 + N              signal N killed the command, or ended the wait
  0, or --skip-status  the command was skipped. With --once or --once-per, the default is the status
                       of the finished run.
  75                   with --no-wait: the cluster was unavailable for 10 s, or leadership ended
                       before the command did
  126, 127             the program is not executable, or not found. This is checked before joining.
  1, 2                 the cluster rejected a request, or the arguments are invalid";

const PROBE_HELP: &str = "\
Output and exit status:
  waiting   0  `coterie lead` is not running its command
  healthy   0  the check passed
  starting  0  the check failed within --start-period
            1  the check failed, or `coterie lead` did not respond within 2 s";
