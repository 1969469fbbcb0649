//! Estimates of what collections allocate. They depend only on lengths, so all replicas get the same numbers.

use std::collections::BTreeMap;

/// What an allocator loses on average by rounding a small block up.
pub(crate) const BLOCK_BYTES: usize = 8;
/// The block and the counters of an `Arc`.
pub(crate) const ARC_BYTES: usize = 16 + BLOCK_BYTES;
/// The block of a `Bytes`, and the counter that its first clone allocates.
pub(crate) const VALUE_BYTES: usize = 16 + 2 * BLOCK_BYTES;
/// The items in a node of the standard library's B-trees.
const NODE_ITEMS: usize = 11;

/// Returns the size of a `String`'s block.
pub(crate) fn text(text: &str) -> usize {
    if text.is_empty() { 0 } else { text.len() + BLOCK_BYTES }
}

/// Returns the size of the nodes of a B-tree with so many items.
pub(crate) fn tree<Item>(len: usize) -> usize {
    match len {
        0 => 0,
        1..=NODE_ITEMS => NODE_ITEMS * size_of::<Item>() + ARC_BYTES,
        _ => (len + NODE_ITEMS / 2) * tree_slot::<Item>(),
    }
}

/// Returns one item's share of a large B-tree, whose nodes are little more than half full.
pub(crate) const fn tree_slot<Item>() -> usize {
    size_of::<Item>() * 7 / 4 + 5
}

/// Returns one item's share of a vector that grows by doubling.
pub(crate) const fn slot<Item>() -> usize {
    size_of::<Item>() * 7 / 5
}

/// Returns the size of a member's metadata: that of its texts, and what it allocates beside them.
pub(crate) fn metadata(pairs: &BTreeMap<String, String>) -> (usize, usize) {
    let texts = pairs.iter().map(|(key, value)| key.len() + value.len()).sum();
    (texts, tree::<(String, String)>(pairs.len()) + 2 * BLOCK_BYTES * pairs.len())
}
