//! `coterie group`: shows, watches or waits for one group, and changes it.

use std::collections::BTreeMap;
use std::time::Duration;

use coterie_client::{Client, Consistency, Event, EventKind, Group, GroupInfo, MemberId, TermRecord};

use crate::escape;
use crate::output::Format;
use crate::table::{or_dash, table};
use crate::{exit, parse, value};

pub(crate) mod json;

/// Shows a group's members, leader and term and why its last terms ended, or changes its leader.
///
/// With --create, --step-down, --promote or --evict, it makes the change and then shows the group. `coterie groups`
/// lists all groups.
#[derive(clap::Args, Debug)]
pub struct Args {
    /// The group's name.
    name: String,
    /// Prints every change as a line, until Ctrl-C.
    #[arg(long, short)]
    watch: bool,
    /// The partition group. Default: the cluster's.
    #[arg(long)]
    partition_group: Option<String>,
    /// Reads from the nearest replica. This works without a quorum.
    #[arg(long, conflicts_with = "watch")]
    stale: bool,
    /// Waits until the group exists and has this many members, without joining it. Then shows the group.
    #[arg(long, value_name = "MEMBERS", conflicts_with_all = ["watch", "stale", "Change"])]
    wait_for: Option<usize>,
    /// Ends --wait-for with status 75 after this time. Default: no limit.
    #[arg(long, requires = "wait_for", value_parser = parse::duration, value_name = "DURATION")]
    timeout: Option<Duration>,
    #[command(flatten)]
    change: Change,
    /// The reason for the change. Watchers of the group see it in the event.
    #[arg(long, requires = "Change", default_value = "")]
    reason: String,
}

/// The change to make, if any.
#[derive(clap::Args, Debug)]
#[group(multiple = false, conflicts_with_all = ["watch", "stale"])]
struct Change {
    /// Asks the leader to release leadership. The next member is then elected.
    #[arg(long)]
    step_down: bool,
    /// Makes this member the next leader. MEMBER is an ID or the name of its sidecar.
    #[arg(long, value_name = "MEMBER")]
    promote: Option<String>,
    /// Removes this member. A leader or an owner of shards is first asked to release. MEMBER is an ID or the name
    /// of its sidecar.
    #[arg(long, value_name = "MEMBER")]
    evict: Option<String>,
    /// Creates the group if it does not exist. A queue needs its group.
    #[arg(long)]
    create: bool,
    /// Deletes the group, with its memberships, queues and schedules.
    #[arg(long)]
    delete: bool,
}

/// Runs `coterie group`.
pub async fn run(client: &Client, args: Args, format: Format) -> anyhow::Result<()> {
    let group = client.group(args.name).in_partition_group(args.partition_group.as_deref().unwrap_or_default());
    if args.watch {
        return watch(&group, format).await;
    }
    if let Some(members) = args.wait_for {
        // A watch waits for a missing sidecar as well, which would hide a wrong address.
        client.status().await?;
        let missing = format!("{} has fewer than {members} members", group.name());
        let info = exit::within(args.timeout, &missing, group.barrier(members).wait()).await??;
        return Ok(format.result(render(&info), &json::group(&info))?);
    }
    let info = match &args.change {
        Change { delete: true, .. } => {
            group.delete().await?;
            return Ok(format.result(format_args!("deleted {}", group.name()), &serde_json::json!({}))?);
        }
        Change { create: true, .. } => group.create(None).await?,
        Change { step_down: true, .. } => group.step_down(None, &args.reason).await?,
        Change { promote: Some(member), .. } => group.promote(find_member(&group, member).await?, &args.reason).await?,
        Change { evict: Some(member), .. } => group.evict(find_member(&group, member).await?, &args.reason).await?,
        _ if args.stale => group.get(Consistency::Stale).await?,
        _ => return show(&group, format).await,
    };
    Ok(format.result(render(&info), &json::group(&info))?)
}

/// Prints the group with its recent terms.
async fn show(group: &Group, format: Format) -> anyhow::Result<()> {
    let info = match group.get(Consistency::Linearizable).await {
        Err(error) if error.code() == "group_unknown" && matches!(group.name(), "list" | "ls") => {
            anyhow::bail!("{error}; `coterie groups` lists all groups")
        }
        read => read?,
    };
    let terms = group.terms().await?;

    let mut json = json::group(&info);
    json["terms"] = terms.iter().map(json::term).collect();
    Ok(format.result(render(&info) + &render_ended_terms(&terms), &json)?)
}

/// Formats the terms that have ended as a further table, if there are any.
fn render_ended_terms(terms: &[TermRecord]) -> String {
    if terms.iter().all(|record| record.ended.is_none()) {
        return String::new();
    }
    let mut table = table(&["TERM", "LEADER", "SIDECAR", "ELECTED", "ENDED", "CAUSE", "REASON"]);
    for record in terms.iter().filter(|record| record.ended.is_some()) {
        table.add_row([
            record.term.to_string(),
            record.leader.to_string(),
            record.sidecar.clone(),
            value::time(Some(record.elected)),
            value::time(record.ended),
            record.cause.clone(),
            or_dash(&record.reason).to_owned(),
        ]);
    }
    format!("\n\n{}", table.trim_fmt())
}

/// Finds a member by its ID, or by the name of its sidecar, which in Kubernetes is the name of its pod.
async fn find_member(group: &Group, name: &str) -> anyhow::Result<MemberId> {
    if let Ok(id) = name.parse() {
        return Ok(MemberId(id));
    }
    let mut members = group.members().await?;
    members.retain(|member| member.sidecar == name);
    let (count, group) = (members.len(), group.name());
    anyhow::ensure!(
        count == 1,
        "{count} members of {group} have the sidecar `{name}`; use an ID from `coterie group {group}`"
    );
    Ok(members[0].id)
}

async fn watch(group: &Group, format: Format) -> anyhow::Result<()> {
    let mut watch = group.watch();
    while let Some(event) = watch.next().await {
        let event = event?;
        format.watch_event(escape::line(&event_line(&event)), &json::event(&event))?;
    }
    Ok(())
}

/// Formats the group as a headline and a table.
fn render(info: &GroupInfo) -> String {
    if info.members.is_empty() {
        return headline(info);
    }
    let mut table = table(&["ID", "LEADER", "SIDECAR", "PRESENCE", "ZONE", "METADATA", "SUSPENSION"]);
    if info.members.iter().all(|member| member.suspension.is_none()) {
        table.hide_column("SUSPENSION");
    }
    for member in &info.members {
        let suspension = member.suspension.as_deref();
        let leads = match info.leader == Some(member.id) {
            true => "*",
            false if member.candidate => "",
            false if suspension.is_some() => "suspended",
            false => "declines",
        };
        table.add_row(vec![
            member.id.to_string(),
            leads.to_owned(),
            or_dash(&member.sidecar).to_owned(),
            json::presence(member).to_owned(),
            or_dash(&member.zone).to_owned(),
            or_dash(&pairs(&member.metadata)).to_owned(),
            suspension.unwrap_or("-").to_owned(),
        ]);
    }
    format!("{}\n{}", headline(info), table.trim_fmt().trim_end())
}

fn headline(info: &GroupInfo) -> String {
    let stale = match info.consistency {
        Consistency::Linearizable | Consistency::Leased => String::new(),
        Consistency::Stale => format!(", stale by {} ms", info.stale_for.as_millis()),
    };
    format!(
        "{} in {}: term {}, leader {}{}, {} member{}, revision {}{stale}",
        info.name,
        info.partition_group,
        info.term,
        info.leader.map_or("-".to_owned(), |id| id.to_string()),
        if info.releasing { " (releasing)" } else { "" },
        info.members.len(),
        if info.members.len() == 1 { "" } else { "s" },
        info.revision,
    )
}

fn pairs(metadata: &BTreeMap<String, String>) -> String {
    metadata.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(",")
}

/// Formats an event as one line.
fn event_line(Event { id, revision: _, kind }: &Event) -> String {
    let what = match kind {
        EventKind::Snapshot(info) => format!("snapshot   {}", headline(info)),
        EventKind::Resync(info) => format!("resync     {}", headline(info)),
        EventKind::Joined(member) => {
            format!("joined     {} on {} {}", member.id, member.sidecar, pairs(&member.metadata))
        }
        EventKind::Updated(member) => format!("updated    {} {}", member.id, pairs(&member.metadata)),
        EventKind::Left { member, reason } => format!("left       {member} ({reason:?})"),
        EventKind::Promoted { member, reason } => format!("promoted   {member} leads next ({reason})"),
        EventKind::Term(term) => format!("term       {term}"),
        EventKind::Elected { term, leader } => format!("elected    {leader} leads in term {term}"),
        EventKind::Vacated { term, leader } => format!("vacated    {leader} stopped leading in term {term}"),
        EventKind::Releasing { term, leader, timeout, reason } => {
            format!("releasing  {leader} in term {term} within {} ms ({reason})", timeout.as_millis())
        }
        EventKind::Config { config, revision } => format!("config     {config:?} at {revision}"),
        EventKind::Deleted => "deleted".to_owned(),
        EventKind::Connection(state) => format!("connection {state:?}"),
    };
    format!("{:<12} {}", or_dash(id), what.trim_end())
}
