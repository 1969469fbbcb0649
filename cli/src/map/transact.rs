//! `coterie map transact`.

use std::str::FromStr;

use coterie_client::{Change, Condition, Map, Revision};
use serde_json::{Value, json};

use super::{Lifetime, Limits};
use crate::exit;
use crate::fence::FenceOptions;
use crate::output::Format;

pub(super) const EXAMPLE: &str =
    "Example:\n  $ coterie map transact stock --if-absent order/17 --put order/17 placed --add apples -1 --min 0";

/// Makes several changes at once if all conditions hold. Otherwise it makes none, and exits with status 4.
///
/// Conditions and changes may be repeated, and each change needs another key. --ttl and --ephemeral apply to every
/// --put and --add, and --min and --max to every --add. It prints the revision, and the sum of each --add.
#[derive(clap::Args, Debug)]
#[command(group(clap::ArgGroup::new("changes").required(true).multiple(true)))]
pub(super) struct Args {
    /// The map's name.
    pub(super) map: String,
    /// Requires that the entry does not exist.
    #[arg(long, value_name = "KEY")]
    if_absent: Vec<String>,
    /// Requires that the entry exists.
    #[arg(long, value_name = "KEY")]
    if_present: Vec<String>,
    /// Requires that the entry was last changed at this revision.
    #[arg(long, num_args = 2, value_names = ["KEY", "REVISION"])]
    if_revision: Vec<String>,
    /// Requires that the entry has this value.
    #[arg(long, num_args = 2, value_names = ["KEY", "VALUE"], allow_negative_numbers = true)]
    if_value: Vec<String>,
    /// Sets the entry.
    #[arg(long, group = "changes", num_args = 2, value_names = ["KEY", "VALUE"], allow_negative_numbers = true)]
    put: Vec<String>,
    /// Adds to the number in the entry.
    #[arg(long, group = "changes", num_args = 2, value_names = ["KEY", "NUMBER"], allow_negative_numbers = true)]
    add: Vec<String>,
    /// Deletes the entry, if it exists.
    #[arg(long, group = "changes", value_name = "KEY")]
    delete: Vec<String>,
    #[command(flatten)]
    lifetime: Lifetime,
    #[command(flatten)]
    limits: Limits,
    #[command(flatten)]
    pub(super) fence: FenceOptions,
}

pub(super) async fn run(map: Map, args: Args, format: Format) -> anyhow::Result<()> {
    if args.add.is_empty() && args.limits.min.or(args.limits.max).is_some() {
        return Err(exit::with(exit::USAGE, "--min and --max need an --add"));
    }
    let mut conditions: Vec<_> = args.if_absent.iter().map(Condition::absent).collect();
    conditions.extend(args.if_present.iter().map(Condition::present));
    for [key, revision] in pairs(&args.if_revision) {
        conditions.push(Condition::revision(key, Revision(number("--if-revision", revision)?)));
    }
    conditions.extend(pairs(&args.if_value).map(|[key, value]| Condition::value(key, value.clone())));

    let mut changes: Vec<_> = pairs(&args.put).map(|[key, value]| (key, Change::put(key, value.clone()))).collect();
    for [key, by] in pairs(&args.add) {
        changes.push((key, Change::add_within(key, number("--add", by)?, args.limits.range())));
    }
    changes.extend(args.delete.iter().map(|key| (key, Change::delete(key))));
    let (keys, changes): (Vec<_>, Vec<_>) = changes.into_iter().unzip();

    let transacted = args.lifetime.apply(map)?.transact(conditions, changes).await?;
    let (mut text, mut results) = (format!("revision {}", transacted.revision), Vec::<Value>::new());
    for (key, result) in keys.into_iter().zip(transacted.results) {
        let mut json = json!({"key": key, "previous_revision": result.previous.unwrap_or_default().to_string()});
        if let Some(sum) = result.sum {
            text += &format!("\n{key} {sum}");
            json["sum"] = sum.to_string().into();
        }
        results.push(json);
    }
    Ok(format.result(text, &json!({"revision": transacted.revision.to_string(), "results": results}))?)
}

/// Iterates over the occurrences of an option that takes two values.
fn pairs(values: &[String]) -> impl Iterator<Item = &[String; 2]> {
    values.as_chunks().0.iter()
}

fn number<T: FromStr>(option: &str, text: &str) -> anyhow::Result<T> {
    text.parse().map_err(|_| exit::with(exit::USAGE, format!("{option} takes a key and a whole number, not `{text}`")))
}
