//! `coterie status`, `members` and `partitions`: the cluster as one sidecar sees it.

mod failing_work;

use coterie_client::{Client, LookAlikeNames, QuotaUsage, SlowPart, Status, StatusPartition, WrongClock};
use coterie_core::quota::format_bytes;
use serde_json::{Value, json};

use crate::output::Format;
use crate::table::{or_dash, table};

/// The section of the status to show.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Section {
    /// Everything.
    All,
    /// The members.
    Members,
    /// The partitions.
    Partitions,
}

/// Prints a section of the cluster's status.
pub async fn run(client: &Client, section: Section, format: Format) -> anyhow::Result<()> {
    let status = client.status().await?;
    let mut json = to_json(&status);
    let (text, json) = match section {
        Section::All => {
            let (names, default, usage, slow, clocks) = tokio::try_join!(
                client.look_alike_names(),
                client.default_partition_group(),
                client.quotas(),
                client.slow_parts(),
                client.wrong_clocks()
            )?;
            let warnings = [headline(&status)].into_iter().chain(slow.iter().map(describe_slow_part));
            let warnings = warnings.chain(clocks.iter().map(describe_wrong_clock));
            let headline =
                format!("{}\ndefault partition group: {}", Vec::from_iter(warnings).join("\n"), or_dash(&default));
            json["default_partition_group"] = default.into();
            json["look_alike_names"] = names.iter().map(look_alike_json).collect();
            json["quotas"] = usage.iter().map(quota_json).collect();
            json["slow_parts"] = slow.iter().map(slow_part_json).collect();
            json["wrong_clocks"] = clocks.iter().map(wrong_clock_json).collect();

            let failing = failing_work::read(client, &status).await;
            json["failing_work"] = json!(failing);

            let mut sections =
                vec![headline, members(&status), partitions(&status), quotas(&usage), look_alikes(&names)];
            sections.extend(failing_work::render(failing.as_ref()));
            sections.retain(|section| !section.is_empty());
            (sections.join("\n\n"), &json)
        }
        Section::Members => (members(&status), &json["members"]),
        Section::Partitions => (partitions(&status), &json["partition_groups"]),
    };
    Ok(format.result(text.trim_end(), json)?)
}

fn members(status: &Status) -> String {
    let mut members =
        table(&["MEMBER", "TYPE", "VOTER", "REACHABLE", "ADDRESS", "ZONE", "VERSION", "RETIRED", "REFUSED"]);
    for member in &status.members {
        members.add_row(vec![
            member.name.as_str(),
            &member.kind,
            yes_no(member.voter),
            yes_no(member.reachable),
            or_dash(&member.address),
            or_dash(&member.zone),
            or_dash(&member.version),
            yes_no(member.retired),
            or_dash(&member.refused),
        ]);
    }
    members.trim_fmt()
}

fn partitions(status: &Status) -> String {
    let mut partitions = table(&[
        "PARTITION",
        "TYPE",
        "STATE",
        "LEADER",
        "TERM",
        "QUORUM",
        "REPLICAS",
        "LEAVING",
        "IN SYNC",
        "APPLIED",
        "READ-ONLY",
        "LOSSES",
    ]);
    for group in &status.partition_groups {
        for partition in &group.partitions {
            // Without a quorum, the last known leader may be dead.
            let leader = partition.leader.as_deref().filter(|_| partition.has_quorum);
            partitions.add_row(vec![
                format!("{}/{}", group.name, partition.index),
                group.kind.clone(),
                group.state.clone(),
                or_dash(leader.unwrap_or_default()).to_owned(),
                partition.term.to_string(),
                yes_no(partition.has_quorum).to_owned(),
                partition.replicas.join(","),
                or_dash(&partition.leaving.join(",")).to_owned(),
                or_dash(&partition.in_sync.join(",")).to_owned(),
                if partition.local { partition.applied.to_string() } else { "-".to_owned() },
                or_dash(&partition.read_only).to_owned(),
                partition.data_losses.to_string(),
            ]);
        }
    }
    partitions.trim_fmt()
}

/// Formats the quotas. Returns an empty string if there are none.
fn quotas(usage: &[QuotaUsage]) -> String {
    if usage.is_empty() {
        return String::new();
    }
    let mut table = table(&["PARTITION GROUP", "QUOTA", "USED", "LIMIT", "REACHED"]);
    for QuotaUsage { partition_group, resource, used, limit, .. } in usage {
        let amount = |value: u64| if resource == "memory" { format_bytes(value) } else { value.to_string() };
        table.add_row([partition_group, resource, &amount(*used), &amount(*limit), yes_no(used >= limit)]);
    }
    table.trim_fmt()
}

fn quota_json(QuotaUsage { partition_group, resource, used, limit, .. }: &QuotaUsage) -> Value {
    let [used, limit] = [used, limit].map(u64::to_string);
    json!({"partition_group": partition_group, "resource": resource, "used": used, "limit": limit})
}

pub(crate) fn describe_slow_part(SlowPart { member, part, delay, .. }: &SlowPart) -> String {
    format!("the {part} of {member} is slow: {} ms", delay.as_millis())
}

fn describe_wrong_clock(WrongClock { member, ahead_seconds, .. }: &WrongClock) -> String {
    let side = if *ahead_seconds < 0 { "behind" } else { "ahead of" };
    format!("the clock of {member} is {} s {side} the majority", ahead_seconds.unsigned_abs())
}

fn wrong_clock_json(WrongClock { member, ahead_seconds, .. }: &WrongClock) -> Value {
    json!({"member": member, "ahead_seconds": ahead_seconds.to_string()})
}

fn slow_part_json(SlowPart { member, part, delay, .. }: &SlowPart) -> Value {
    json!({"member": member, "part": part, "delay_ms": delay.as_millis().to_string()})
}

/// Formats the names that look alike. Returns an empty string if there are none.
fn look_alikes(names: &[LookAlikeNames]) -> String {
    if names.is_empty() {
        return String::new();
    }
    let mut table = table(&["KIND", "PARTITION GROUP", "GROUP", "NAMES"]);
    for alike in names {
        table.add_row([&alike.kind, &alike.partition_group, or_dash(&alike.group), &alike.escaped.join(", ")]);
    }
    format!("names that look like another name but differ in their bytes (percent-encoded):\n{}", table.trim_fmt())
}

fn headline(status: &Status) -> String {
    let id = or_dash(&status.cluster_id);
    let head = format!("cluster {} ({id}) as seen by {}: {}", status.cluster, status.member, status.state);
    let head = if status.reason.is_empty() { head } else { format!("{head}: {}", status.reason) };
    head + &quorum_warning(status)
}

/// Returns a further line for the headline, or an empty string if every partition has a quorum.
fn quorum_warning(status: &Status) -> String {
    let (mut lost, mut hosts) = (Vec::new(), Vec::new());
    for group in &status.partition_groups {
        for partition in group.partitions.iter().filter(|partition| !partition.has_quorum) {
            lost.push(format!("{}/{}", group.name, partition.index));
            hosts.extend(&partition.replicas);
        }
    }
    if lost.is_empty() {
        return String::new();
    }
    let unreachable = status.members.iter().filter(|member| !member.reachable && hosts.contains(&&member.name));
    let unreachable: Vec<_> = unreachable.map(|member| member.name.as_str()).collect();
    format!("\nno quorum in {}; unreachable: {}", lost.join(", "), or_dash(&unreachable.join(", ")))
}

pub(crate) fn yes_no(flag: bool) -> &'static str {
    if flag { "yes" } else { "no" }
}

fn look_alike_json(LookAlikeNames { kind, partition_group, group, names, escaped, .. }: &LookAlikeNames) -> Value {
    json!({"kind": kind, "partition_group": partition_group, "group": group, "names": names, "escaped": escaped})
}

pub(crate) fn to_json(status: &Status) -> Value {
    let members = status.members.iter().map(|member| {
        json!({
            "name": member.name, "type": member.kind, "address": member.address, "zone": member.zone,
            "voter": member.voter, "reachable": member.reachable, "version": member.version, "refused": member.refused,
            "retired": member.retired,
        })
    });
    let partition = |partition: &StatusPartition| {
        json!({
            "partition": partition.index, "leader": partition.leader, "term": partition.term.to_string(),
            "replicas": partition.replicas, "applied": partition.applied.to_string(), "local": partition.local,
            "has_quorum": partition.has_quorum, "read_only": partition.read_only,
            "in_sync": partition.in_sync, "data_losses": partition.data_losses.to_string(),
            "leaving": partition.leaving,
        })
    };
    let groups = status.partition_groups.iter().map(|group| {
        json!({
            "name": group.name, "type": group.kind, "state": group.state,
            "partitions": group.partitions.iter().map(partition).collect::<Vec<_>>(),
        })
    });
    json!({
        "member": status.member, "cluster": status.cluster, "cluster_id": status.cluster_id, "state": status.state,
        "reason": status.reason, "version": status.version, "start_counter": status.start_counter.to_string(),
        "members": members.collect::<Vec<_>>(), "partition_groups": groups.collect::<Vec<_>>(),
    })
}

#[cfg(test)]
mod tests {
    use coterie_proto::v1;

    use super::*;

    #[test]
    fn the_headline_names_partitions_without_a_quorum_and_their_unreachable_members() {
        let second_line = |has_quorum| {
            let member =
                |name: &str| v1::ClusterMember { name: name.into(), reachable: name == "a", ..Default::default() };
            let replicas = ["a", "b", "c"].map(String::from).into();
            let partitions = vec![v1::PartitionStatus { partition: 1, replicas, has_quorum, ..Default::default() }];
            let status = v1::StatusResponse {
                members: ["a", "b", "c", "client"].map(member).into(),
                partition_groups: vec![v1::PartitionGroupStatus {
                    name: "data".into(),
                    partitions,
                    ..Default::default()
                }],
                ..Default::default()
            };
            headline(&status.into()).lines().nth(1).map(str::to_owned)
        };
        assert_eq!(second_line(false).as_deref(), Some("no quorum in data/1; unreachable: b, c"));
        assert_eq!(second_line(true), None);
    }

    #[test]
    fn a_partition_without_a_quorum_shows_no_leader() {
        let shows_leader = |has_quorum| {
            let partition = v1::PartitionStatus { leader: "member-2".into(), has_quorum, ..Default::default() };
            let group = v1::PartitionGroupStatus { partitions: vec![partition], ..Default::default() };
            let status = v1::StatusResponse { partition_groups: vec![group], ..Default::default() };
            partitions(&status.into()).contains("member-2")
        };
        assert_eq!([true, false].map(shows_leader), [true, false]);
    }

    #[test]
    fn a_quota_shows_its_usage_and_whether_it_is_reached() {
        let usage = [("memory", 3 << 19, 32 << 20), ("names", 2_000, 2_000)].map(|(resource, used, limit)| {
            v1::QuotaUsage { partition_group: "shop".into(), resource: resource.into(), used, limit }.into()
        });
        let words = quotas(&usage).split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(words.ends_with("shop memory 1.5 MiB 32 MiB no shop names 2000 2000 yes"), "{words}");
        assert_eq!(quota_json(&usage[0])["used"], "1572864");
        assert_eq!(quotas(&[]), "");
    }

    #[test]
    fn look_alike_names_are_shown_so_that_they_differ() {
        let escaped = vec!["%C3%BC".to_owned(), "u%CC%88".to_owned()];
        let names = [v1::LookAlikeNames { escaped, ..Default::default() }.into()];
        assert!(look_alikes(&names).ends_with("%C3%BC, u%CC%88"));
        assert_eq!(look_alike_json(&names[0])["escaped"][1], "u%CC%88");
        assert_eq!(look_alikes(&[]), "");
    }
}
