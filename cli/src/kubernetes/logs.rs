//! `kubectl coterie logs`: the logs of all sidecars, or of the operator, as one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Result, ensure};
use futures_util::StreamExt as _;
use futures_util::stream::{self, FuturesUnordered};
use jiff::Timestamp;
use serde_json::Value;
use tokio::io::{AsyncBufReadExt as _, BufReader};

use self::line::{Level, LogLine};
use super::kubectl::{self, IN_FLIGHT_MAX, Kubectl, Options};
use super::object::{self, OPERATOR, SIDECAR};
use super::{Target, fetch};
use crate::output::{Format, log};
use crate::parse;

mod line;

/// The most lines that are read of one container's past. They are sorted in memory.
pub(super) const LINES_MAX: u32 = 20_000;
/// The lines that are read of each container without --tail and --since.
const LINES_DEFAULT: u32 = 200;
/// How often --follow looks for new pods and restarted containers.
const DISCOVERY_INTERVAL: Duration = Duration::from_secs(3);

/// Prints the logs of all members of a Cluster on Kubernetes, merged by time.
#[derive(clap::Args, Debug)]
pub struct Args {
    #[command(flatten)]
    target: Target,
    /// Prints the operator's logs instead.
    #[arg(long, conflicts_with = "cluster")]
    operator: bool,
    /// Keeps printing new lines until Ctrl-C, also those of pods that start later.
    #[arg(long, short)]
    follow: bool,
    /// Prints what restarted containers logged in their previous run.
    #[arg(long, short, conflicts_with = "follow")]
    previous: bool,
    /// Reads this many lines of each pod, at most 20000. Default: 200, or the most with -1, --since or --level.
    #[arg(long, value_name = "LINES", allow_negative_numbers = true)]
    #[arg(value_parser = clap::value_parser!(i32).range(-1..=i64::from(LINES_MAX)))]
    tail: Option<i32>,
    /// Reads only lines that are newer than this.
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    since: Option<Duration>,
    /// Hides lines below this level. A line without a level, such as a panic, is always shown.
    #[arg(long, ignore_case = true)]
    level: Option<Level>,
}

/// Reads a container's log, with these further flags of `kubectl logs`.
pub(super) async fn read(kubectl: &Kubectl, pod: &Value, container: &str, flags: &[&str]) -> Result<String> {
    kubectl.beside(pod).run(&[&["logs", object::name(pod), "--container", container], flags].concat()).await
}

/// Returns whether a container has the log of a previous run.
pub(super) fn has_previous(pod: &Value, container: &str) -> bool {
    object::container_status(pod, container)["lastState"]["terminated"].is_object()
}

pub(super) async fn run(args: Args, outer: &Options, format: Format) -> Result<()> {
    let kubectl = Kubectl::connect(&args.target.options, outer).await?;
    let (cluster, container) = match args.operator {
        true => (None, OPERATOR),
        false => (Some(fetch::cluster(&kubectl, args.target.cluster.as_deref()).await?), SIDECAR),
    };
    cluster.iter().for_each(fetch::warn_of_omitted_pods);
    let printer = LogPrinter { kubectl, cluster, container, args, format };
    let cursors = printer.print_past().await?;
    if printer.args.follow { printer.follow(cursors).await } else { Ok(()) }
}

/// For each pod, by UID, the time of the last line that was read. That is its node's time, so clocks may differ.
type Cursors = BTreeMap<String, Option<Timestamp>>;

struct LogPrinter {
    kubectl: Kubectl,
    /// `None` for the operator.
    cluster: Option<Value>,
    container: &'static str,
    args: Args,
    format: Format,
}

impl LogPrinter {
    async fn pods(&self) -> Result<Vec<Value>> {
        match &self.cluster {
            Some(cluster) => fetch::member_pods(&self.kubectl, cluster).await,
            None => fetch::operator(&self.kubectl, "pods").await,
        }
    }

    fn print(&self, line: &LogLine<'_>) -> Result<()> {
        line.render(self.args.level).map_or(Ok(()), |(text, json)| self.format.watch_event(text, &json))
    }

    /// Returns the flags of `kubectl logs` for the lines that the user asks for.
    fn flags(&self) -> Vec<String> {
        let Args { tail, since, level, previous, .. } = self.args;
        let default = if since.is_some() || level.is_some() { LINES_MAX } else { LINES_DEFAULT };
        let tail = tail.map_or(default, |tail| tail.try_into().unwrap_or(LINES_MAX));
        let since = since.map(|since| format!("--since={}s", since.as_secs().max(1)));
        [format!("--tail={tail}"), format!("--previous={previous}")].into_iter().chain(since).collect()
    }

    async fn print_past(&self) -> Result<Cursors> {
        let mut pods = self.pods().await?;
        ensure!(self.args.follow || !pods.is_empty(), "there are no pods; see `kubectl coterie check`");
        if self.args.previous {
            pods.retain(|pod| has_previous(pod, self.container));
            ensure!(!pods.is_empty(), "Kubernetes keeps no previous run of these containers; omit --previous");
        }
        let flags = self.flags();
        let flags: Vec<_> = flags.iter().map(String::as_str).chain(["--timestamps"]).collect();
        let logs = stream::iter(&pods).map(|pod| read(&self.kubectl, pod, self.container, &flags));
        let logs: Vec<_> = logs.buffered(IN_FLIGHT_MAX).collect().await;
        let (mut lines, mut cursors) = (Vec::new(), Cursors::new());
        for (pod, result) in pods.iter().zip(&logs) {
            match result {
                Ok(text) => {
                    let own: Vec<_> = text.lines().map(|line| LogLine::parse(object::name(pod), line)).collect();
                    cursors.insert(uid(pod), own.iter().filter_map(|line| line.time).max());
                    lines.extend(own);
                }
                Err(error) => log(format_args!("{}: {error:#}", object::name(pod))),
            }
        }
        ensure!(self.args.follow || !cursors.is_empty(), "no log could be read");
        lines.sort_by_key(|line| line.time);
        lines.iter().try_for_each(|line| self.print(line))?;
        Ok(cursors)
    }

    async fn follow(&self, mut cursors: Cursors) -> Result<()> {
        let (mut streams, mut followed) = (FuturesUnordered::new(), BTreeSet::new());
        let mut discoveries = std::pin::pin!(stream::unfold(Duration::ZERO, |delay| async move {
            tokio::time::sleep(delay).await;
            Some((self.pods().await, DISCOVERY_INTERVAL))
        }));
        loop {
            tokio::select! {
                Some(pods) = discoveries.next() => {
                    let Ok(pods) = pods.inspect_err(|error| log(format_args!("list pods: {error:#}"))) else { continue };
                    cursors.retain(|known, _| pods.iter().any(|pod| uid(pod) == *known));
                    let has_started = |pod: &Value| object::container_status(pod, self.container)["containerID"].is_string();
                    for pod in pods.into_iter().filter(|pod| has_started(pod) && followed.insert(uid(pod))) {
                        let cursor = cursors.get(&uid(&pod)).copied();
                        let flags = match cursor {
                            Some(Some(time)) => vec![format!("--since-time={time}")],
                            Some(None) => self.flags(),
                            None => vec![format!("--tail={LINES_MAX}")],
                        };
                        streams.push(self.stream(pod, flags, cursor.flatten()));
                    }
                }
                Some(ended) = streams.next() => {
                    let (pod, cursor) = ended?;
                    followed.remove(&pod);
                    cursors.insert(pod, cursor);
                }
            }
        }
    }

    /// Prints a pod's lines until its container or the connection ends. Returns the pod's UID and its new cursor.
    async fn stream(
        &self,
        pod: Value,
        flags: Vec<String>,
        after: Option<Timestamp>,
    ) -> Result<(String, Option<Timestamp>)> {
        let name = object::name(&pod);
        let mut args = vec!["logs", name, "--container", self.container, "--follow", "--timestamps"];
        args.extend(flags.iter().map(String::as_str));
        let mut child = self.kubectl.beside(&pod).spawn(&args)?;
        let (mut lines, mut cursor) = (BufReader::new(child.stdout.take().expect("it is piped")).split(b'\n'), after);
        while let Some(bytes) = lines.next_segment().await? {
            let text = String::from_utf8_lossy(&bytes);
            let line = LogLine::parse(name, &text);
            // Kubernetes rounds --since-time down to a second, so it repeats lines.
            if line.time > after {
                cursor = cursor.max(line.time);
                self.print(&line)?;
            }
        }
        if let Err(error) = kubectl::stdout(child).await {
            log(format_args!("{name}: {error:#}"));
        }
        Ok((uid(&pod), cursor))
    }
}

fn uid(pod: &Value) -> String {
    object::text(&pod["metadata"]["uid"]).to_owned()
}
