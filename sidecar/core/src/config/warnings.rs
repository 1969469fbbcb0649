//! Warnings about settings that are valid but probably unintended.

use super::builder::{Builder, Profile, Security};
use super::error::Problem;
use super::keys;
use crate::names;

pub(super) fn collect(builder: &Builder) -> Vec<Problem> {
    undeclared_member(builder).into_iter().chain(unused_partitions(builder)).collect()
}

/// Names each line with a character that editors hide and YAML takes for a letter. Text from web pages has them.
pub(super) fn hidden_characters(text: &str) -> impl Iterator<Item = Problem> {
    (1..).zip(text.lines()).filter_map(|(number, line)| {
        // Emoji and some scripts need such characters.
        let content = line.split('#').next().filter(|content| names::canonical(content).is_ascii())?;
        let cause = names::hidden_character(content)?;
        Some(Problem::invalid("", cause, "type the line again").at(number))
    })
}

fn unused_partitions(builder: &Builder) -> Option<Problem> {
    let is_used = builder.profiles.iter().any(|profile| *profile != Profile::Client);
    let cause = "has no effect, because no profile creates a partition group";
    let fix = "set `partition-groups.<name>.partitions` instead";
    builder.profile_partitions.filter(|_| !is_used).map(|_| Problem::invalid("profile-partitions", cause, fix))
}

fn undeclared_member(builder: &Builder) -> Option<Problem> {
    let name = builder.local_member.as_deref()?;
    let declared: Vec<&str> = builder.members.iter().map(|member| member.name.as_str()).collect();
    // The operator starts the pods beyond `dataMembers` as clients from the members' file.
    let is_intended = builder.profiles.contains(&Profile::Client) || matches!(builder.security, Security::Issued(_));
    if is_intended || declared.is_empty() || declared.contains(&name) {
        return None;
    }
    let cause = format!(
        "the local member `{name}` is not under `cluster.members`, so this sidecar is a client, which stores nothing and does not vote"
    );
    let fix = format!("{} (a client's file says `profiles: [client]`)", keys::suggest(name, &declared));
    Some(Problem::invalid("", cause, fix))
}
