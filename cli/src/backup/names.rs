//! The names of the files in a directory of backups.

use std::num::NonZeroUsize;

use coterie_core::timeline::Timeline;
use jiff::Timestamp;

const SUFFIX: &str = ".backup";
const TIMELINE_PREFIX: &str = "timeline-";
/// The time in a name, with every digit as 0.
const TIME_PATTERN: &str = "00000000T000000.000Z";
/// The end of a cluster's ID is random, and its start is a time.
const CLUSTER_DIGITS: usize = 12;

pub(super) fn is_backup(name: &str) -> bool {
    name.to_ascii_lowercase().ends_with(SUFFIX)
}

pub(super) fn time(unix_ms: u64) -> Timestamp {
    i64::try_from(unix_ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok()).unwrap_or(Timestamp::MAX)
}

/// Returns the name of a new backup. Names sort by time.
pub(super) fn backup(now_ms: u64, cluster_id: &str) -> String {
    let digits: String = cluster_id.chars().filter(char::is_ascii_hexdigit).collect();
    let cluster = &digits[digits.len().saturating_sub(CLUSTER_DIGITS)..];
    format!("{}-{cluster}{SUFFIX}", time(now_ms).strftime("%Y%m%dT%H%M%S%.3fZ"))
}

/// Returns the backups of the same cluster as `taken` that exceed `keep`. `taken` stays, even if the clock was set back.
pub(super) fn expired<'a>(files: impl Iterator<Item = &'a String>, taken: &str, keep: NonZeroUsize) -> Vec<&'a String> {
    let is_sibling = |name: &&String| {
        name.split_once('-').is_some_and(|(time, cluster)| {
            time.replace(|c: char| c.is_ascii_digit(), "0") == TIME_PATTERN
                && taken.split_once('-').is_some_and(|own| own.0 != time && own.1 == cluster)
        })
    };
    let mut siblings: Vec<_> = files.filter(is_sibling).collect();
    siblings.sort();
    siblings.truncate(siblings.len().saturating_sub(keep.get() - 1));
    siblings
}

/// Returns the name of the file that marks a timeline as used.
pub(super) fn timeline(timeline: Timeline) -> String {
    format!("{TIMELINE_PREFIX}{timeline}")
}

/// Returns the timeline after all that these files mark as used.
pub(super) fn next_timeline<'a>(files: impl Iterator<Item = &'a String>) -> Timeline {
    let used = files.filter_map(|name| name.strip_prefix(TIMELINE_PREFIX)?.parse().ok());
    Timeline(used.max().unwrap_or_default()).next()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retention_spares_the_new_backup_other_clusters_and_named_files() {
        let [taken, older, newer] = [1_000, 2_000, 3_000].map(|now_ms| backup(now_ms, "0199-aaaabbbbcccc"));
        assert_eq!(taken, "19700101T000001.000Z-aaaabbbbcccc.backup");
        let named = "0before-aaaabbbbcccc.backup".to_owned();
        let files = [&newer, &older, &taken, &named, &backup(0, "0199-aaaabbbbdddd"), &timeline(Timeline(1))];
        let expired = |keep| expired(files.into_iter(), &taken, NonZeroUsize::new(keep).expect("it is not zero"));
        assert_eq!([1, 2, 3].map(expired), [vec![&older, &newer], vec![&older], vec![]]);
    }

    #[test]
    fn the_next_timeline_follows_the_highest_number() {
        let files = ["timeline-10", "timeline-9", "timeline-x", "a.backup"].map(str::to_owned);
        assert_eq!((next_timeline(files.iter()), next_timeline(files[2..].iter())), (Timeline(11), Timeline(1)));
    }
}
