//! Shows the plan of a recovery.

use std::collections::BTreeSet;
use std::io;

use coterie_core::recovery_plan::list;
use serde_json::{Value, json};

use super::records::RecoveryRecord;
use super::survey::ClusterSurvey;
use crate::output::Format;
use crate::table::table;

pub(super) fn plan(
    RecoveryRecord { name, plan }: &RecoveryRecord,
    unfinished: Option<&RecoveryRecord>,
    cluster: &ClusterSurvey,
    format: Format,
) -> io::Result<()> {
    let mut rows = table(&["PARTITION", "RESUMES FROM", "LAST TERM", "LAST INDEX", "LOST"]);
    let mut partitions: Vec<Value> = Vec::new();
    for planned in &plan.partitions {
        let (source, (term, index)) = planned.survivors.first().expect("a survivor has reported the partition");
        let (partition, term, index) = (planned.partition.to_string(), term.to_string(), index.to_string());
        rows.add_row([&partition, &source.0, &term, &index, &list(&planned.lost)]);
        partitions.push(json!({
            "partition": partition, "source": source, "last_term": term, "last_index": index, "lost": planned.lost,
        }));
    }

    let responding: BTreeSet<_> = cluster.surveys().into_iter().map(|survey| survey.member).collect();
    let lost: BTreeSet<_> = plan.lost.values().collect();
    let mut lines = vec![
        rows.trim_fmt() + "\n",
        format!("Members that respond: {}", list(&responding)),
        format!("The plan discards the writes that only {} had, and ends all sessions.", list(&lost)),
    ];
    if plan.includes_management_group() {
        lines.push("In-memory partition groups restart empty.".to_owned());
        lines.push("Partitions that are not open yet join the plan if they lost only the same members.".to_owned());
    }

    // A recovery that awaits its replacements still lacks a majority, so it looks like an outage that needs a plan.
    let begun = unfinished.filter(|begun| plan.lost.keys().all(|node| begun.plan.lost.contains_key(node)));
    let begun = begun.map(|begun| &begun.name);
    lines.push(match begun {
        None => format!("If those members are lost for good, run the command again with --confirm {name}"),
        Some(begun) => format!(
            "A recovery from this loss is already confirmed. The plan above, {name}, would recover a second time.\n\
             To finish the confirmed recovery, run the command again with --confirm {begun}"
        ),
    });

    let result = json!({
        "phase": "Planned", "plan": name, "unfinished_plan": begun, "lost": lost, "responding": responding,
        "partitions": partitions,
    });
    format.result(lines.join("\n"), &result)
}
