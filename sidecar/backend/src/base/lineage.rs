//! The lineage in an event ID, which tells a re-created partition from its predecessor.
//!
//! Events are ordered by the revision of their command. A re-created cluster or partition group counts revisions from
//! the start, so an old event ID would name a future revision, and a watch that resumed after it would skip every event
//! up to there. Each ID therefore carries a short hash of cluster, partition and generation. A watch that resumes with
//! another lineage receives a resync (D17).

use std::fmt;
use std::str::FromStr;

use coterie_core::hash::fnv1a_64;
use coterie_core::{EventId, PartitionId, Rejection, Revision};

use crate::base::rejections::invalid;

/// Identifies one generation of one partition. Two collide with a probability of 1 in 2^32.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lineage(u32);

impl Lineage {
    /// Returns the lineage of a partition in one cluster and one generation of its partition group.
    pub fn new(cluster_id: u128, partition: &PartitionId, generation: u64) -> Self {
        let PartitionId { group, index } = partition;
        let bytes = cluster_id.to_be_bytes().into_iter().chain(generation.to_be_bytes()).chain(index.to_be_bytes());
        let bytes = bytes.chain(group.as_str().bytes());
        let hash = fnv1a_64(bytes);
        Self(u32::try_from((hash >> 32) ^ (hash & u64::from(u32::MAX))).expect("both halves have 32 bits"))
    }

    /// Formats an event ID for applications, such as `42.1.9f3ac07e`.
    pub fn id(self, event: EventId) -> String {
        format!("{event}.{self}")
    }

    /// Returns an ID after which a watch resumes with a resync.
    pub fn void_id(self) -> String {
        Self(!self.0).id(EventId::default())
    }
}

impl fmt::Display for Lineage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}", self.0)
    }
}

/// Parses an event ID from an application. An ID without a lineage belongs to the current one.
///
/// # Errors
///
/// `invalid_argument`, naming `field`.
pub fn parse(field: &str, text: &str) -> Result<(EventId, Option<Lineage>), Rejection> {
    let parsed = || {
        let mut parts = text.split('.');
        let revision = Revision(number(parts.next()?)?);
        let ordinal = number(parts.next()?)?;
        let hash = |hash: &str| {
            u32::from_str_radix(hash, 16).ok().filter(|_| hash.len() == 8 && !hash.starts_with('+')).map(Lineage)
        };
        let lineage = match parts.next() {
            Some(text) => Some(hash(text)?),
            None => None,
        };
        parts.next().is_none().then_some((EventId { revision, ordinal }, lineage))
    };
    parsed().ok_or_else(|| {
        invalid(field, format_args!("`{text}` is not the id of an event, such as `17.0.9f3ac07e`; watch without it"))
    })
}

/// Parses digits only. `str::parse` would accept a sign too.
fn number<T: FromStr>(text: &str) -> Option<T> {
    text.bytes().all(|byte| byte.is_ascii_digit()).then(|| text.parse().ok())?
}

#[cfg(test)]
mod tests {
    use super::*;

    fn partition(group: &str, index: u32) -> PartitionId {
        PartitionId { group: group.into(), index }
    }

    #[test]
    fn event_ids_are_read_as_they_are_written() {
        let id = EventId { revision: Revision(17), ordinal: 3 };
        let lineage = Lineage::new(7, &partition("data", 1), 0);
        assert_eq!(parse("after", &lineage.id(id)), Ok((id, Some(lineage))));
        assert_eq!(parse("after", "17.3"), Ok((id, None)), "an ID without a lineage");
        assert_eq!(Lineage(0xa).id(id), "17.3.0000000a");
        for wrong in
            ["", "17", "17.", ".3", "17.3.", "17.3.5", "17.3.0000000g", "17.3.+000000a", "17.3.0000000a.1", "a.b"]
        {
            assert!(parse("after", wrong).unwrap_err().message.starts_with("after: "), "{wrong}");
        }
    }

    #[test]
    fn s34_d17_each_generation_of_each_partition_has_its_own_lineage() {
        let lineages = [
            Lineage::new(7, &partition("data", 1), 0),
            Lineage::new(8, &partition("data", 1), 0),
            Lineage::new(7, &partition("data", 1), 1),
            Lineage::new(7, &partition("data", 2), 0),
            Lineage::new(7, &partition("other", 1), 0),
        ];
        for (index, lineage) in lineages.iter().enumerate() {
            assert!(lineages[..index].iter().all(|other| other != lineage), "{index}");
        }
        assert_eq!(lineages[0], Lineage::new(7, &partition("data", 1), 0));
    }

    use proptest::prelude::*;

    proptest! {
        #[test]
        fn any_event_id_is_read_as_it_is_written_and_no_other_text_is_one(
            revision in any::<u64>(), ordinal in any::<u32>(), hash in any::<u32>(), text in "[0-9a-f.+ -]{0,40}", any in ".*",
        ) {
            let (id, lineage) = (EventId { revision: Revision(revision), ordinal }, Lineage(hash));
            prop_assert_eq!(parse("after", &lineage.id(id)), Ok((id, Some(lineage))));
            prop_assert_eq!(parse("after", &id.to_string()), Ok((id, None)));
            for text in [text, any] {
                if let Ok((id, lineage)) = parse("after", &text) {
                    let written = lineage.map_or_else(|| id.to_string(), |lineage| lineage.id(id));
                    prop_assert_eq!(parse("after", &written), Ok((id, lineage)));
                    prop_assert!(text.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'.'), "{}", text);
                }
            }
        }
    }
}
