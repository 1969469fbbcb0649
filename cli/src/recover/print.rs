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
    lines.push(format!("If those members are lost for good, run the command again with --confirm {name}"));

    let result =
        json!({"phase": "Planned", "plan": name, "lost": lost, "responding": responding, "partitions": partitions});
    format.result(lines.join("\n"), &result)
}
