//! The entries of a map, in a copy-on-write collection (see [`crate::chunks`]).

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::fence::Fence;
use crate::chunks::ChunkedMap;
use crate::ids::Revision;

/// An entry of a map. Cheap to clone: the value is shared.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// The value.
    pub value: Bytes,
    /// The revision of its last change.
    pub revision: Revision,
    /// The last task attempt that wrote it.
    pub task: Option<Arc<Fence>>,
}

impl Entry {
    /// Returns the approximate size of the entry and its key.
    pub(crate) fn bytes(&self, key: &str) -> usize {
        let task = self.task.as_deref().map_or(0, |fence| {
            size_of::<Fence>() + fence.source.partition_group.as_str().len() + fence.source.primitive.name.len()
        });
        key.len() + self.value.len() + task
    }
}

/// The precondition of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Condition {
    /// None.
    Always,
    /// The key has no entry.
    Absent,
    /// The entry was last changed at this revision.
    At(Revision),
}

/// Entries by key.
pub type Entries = ChunkedMap<Arc<str>, Entry>;

impl Entries {
    /// Iterates, in key order, over the entries whose keys start with `prefix` and follow `after`. An empty `after`
    /// selects all.
    pub fn range<'a>(&'a self, prefix: &'a str, after: &'a str) -> impl Iterator<Item = (&'a Arc<str>, &'a Entry)> {
        self.iter_from(prefix.max(after))
            .skip_while(move |(key, _)| !after.is_empty() && ***key == *after)
            .take_while(move |(key, _)| key.starts_with(prefix))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    fn entry(revision: u64) -> Entry {
        Entry { value: revision.to_be_bytes().to_vec().into(), revision: Revision(revision), task: None }
    }

    fn key(number: u16) -> String {
        format!("{}/{number:04}", if number.is_multiple_of(3) { "a" } else { "b" })
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 64, failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn a_range_selects_keys_with_the_prefix_after_the_cursor(
            numbers in proptest::collection::btree_set(0..1_500_u16, 0..1_000),
            prefix in "a?/?0?",
            after in 0..1_500_u16,
        ) {
            let model: BTreeMap<String, u64> = numbers.iter().map(|number| (key(*number), u64::from(*number))).collect();
            let entries: Entries = model.iter().map(|(key, number)| (key.as_str().into(), entry(*number))).collect();
            for (prefix, after) in [("", ""), (&*prefix, ""), ("", &*key(after)), (&*prefix, &*key(after))] {
                let found: Vec<_> = entries.range(prefix, after).map(|(key, _)| key.to_string()).collect();
                let expected = model.keys().filter(|key| key.starts_with(prefix) && (after.is_empty() || key.as_str() > after));
                prop_assert_eq!(found, expected.cloned().collect::<Vec<_>>());
            }
        }
    }
}
