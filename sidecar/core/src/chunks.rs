//! An ordered copy-on-write map.
//!
//! Entries are stored in chunks of at most [`CHUNK_MAX`]. A clone shares all chunks, and a write copies only the chunk
//! that it touches, if that chunk is still shared. So a snapshot of a large partition, or the first view of a watch,
//! blocks nothing for long.
//!
//! ```text
//!   (a) ─► [ a  b  f ]      a chunk holds the keys from its lower bound up to the next chunk's;
//!    g  ─► [ g  h ]         the first chunk holds all smaller keys, and its lower bound is ignored
//! ```
//! Put a large value, or a collection, behind an `Arc` or in a `ChunkedMap` of its own. Copying a chunk then stays
//! cheap.
//!
//! A lookup finds an existing key in its chunk by fingerprint. Fingerprints are contiguous in memory, while each key
//! comparison may be a cache miss. Only an insertion uses binary search.
//!
//! Chunk boundaries depend on the order of writes and are not observable: two maps with the same entries are equal and
//! encode to the same bytes.

use std::borrow::Borrow;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::marker::PhantomData;
use std::sync::Arc;

use serde::de::{Error as _, SeqAccess, Visitor};
use serde::ser::SerializeSeq as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::hash::words;
use crate::heap;

/// Keys per chunk. Copying a chunk takes microseconds, and the list of chunks stays short enough to copy.
pub(crate) const CHUNK_MAX: usize = 256;

/// An ordered copy-on-write map. See the module documentation.
#[derive(Clone)]
pub struct ChunkedMap<K, V> {
    chunks: Vec<Chunk<K, V>>,
    len: usize,
}

/// A range of keys with their values. Never empty.
#[derive(Clone)]
struct Chunk<K, V> {
    /// At most the first key, and greater than the last key of the previous chunk.
    lower_bound: K,
    items: Arc<Items<K, V>>,
}

/// The keys and values of a chunk, in order.
#[derive(Clone)]
struct Items<K, V> {
    pairs: Vec<(K, V)>,
    /// The fingerprint of each key.
    fingerprints: Vec<u16>,
}

/// Fingerprints that are compared in one branch-free block.
const FINGERPRINT_BLOCK: usize = 32;
/// So few keys are compared sooner than a fingerprint is computed.
const COMPARED_DIRECTLY_MAX: usize = 4;

impl<K, V> Items<K, V> {
    /// Returns the index of `key`, or the index at which to insert it.
    fn search<Q: Ord + ?Sized>(&self, key: &Q) -> Result<usize, usize>
    where
        K: Borrow<Q>,
    {
        // Tasks, results and timers arrive in ascending order.
        if self.pairs.last().is_some_and(|(last, _)| last.borrow() < key) {
            return Err(self.pairs.len());
        }
        self.pairs.binary_search_by(|(existing, _)| existing.borrow().cmp(key))
    }

    /// Returns the index of `key`, found by its fingerprint.
    fn find<Q: Eq + Hash + ?Sized>(&self, key: &Q) -> Option<usize>
    where
        K: Borrow<Q>,
    {
        if self.pairs.len() <= COMPARED_DIRECTLY_MAX {
            return self.pairs.iter().position(|(existing, _)| existing.borrow() == key);
        }
        let wanted = fingerprint(key);
        let is_at = |at: &usize| self.fingerprints[*at] == wanted && self.pairs[*at].0.borrow() == key;
        for (block_index, block) in self.fingerprints.chunks(FINGERPRINT_BLOCK).enumerate() {
            let first = block_index * FINGERPRINT_BLOCK;
            if block.iter().fold(false, |any, other| any | (*other == wanted))
                && let Some(at) = (first..first + block.len()).find(is_at)
            {
                return Some(at);
            }
        }
        None
    }
}

impl<K: Hash, V> Items<K, V> {
    fn new(pairs: Vec<(K, V)>) -> Self {
        let fingerprints = pairs.iter().map(|(key, _)| fingerprint(key)).collect();
        Self { pairs, fingerprints }
    }

    fn insert(&mut self, at: usize, key: K, value: V) {
        self.fingerprints.insert(at, fingerprint(&key));
        self.pairs.insert(at, (key, value));
    }

    fn remove(&mut self, at: usize) -> V {
        self.fingerprints.remove(at);
        let (_, value) = self.pairs.remove(at);

        // A few entries that outlive their neighbours must not each keep the memory of a full chunk.
        if self.pairs.capacity() > 4 && self.pairs.len() < self.pairs.capacity() * 2 / 5 {
            let capacity = (self.pairs.len() * 3 / 2).max(4);
            self.pairs.shrink_to(capacity);
            self.fingerprints.shrink_to(capacity);
        }
        value
    }

    fn split_off(&mut self, at: usize) -> Self {
        Self { pairs: self.pairs.split_off(at), fingerprints: self.fingerprints.split_off(at) }
    }
}

/// Returns a hash of `key` that is the same for every borrowed form. It is never persisted.
fn fingerprint<Q: Hash + ?Sized>(key: &Q) -> u16 {
    let mut hasher = FxHasher(0);
    key.hash(&mut hasher);
    (hasher.0 >> 48) as u16
}

/// A multiply-and-rotate hash in the style of FxHash. Short keys take nanoseconds.
struct FxHasher(u64);

impl FxHasher {
    fn word(&mut self, word: u64) {
        self.0 = (self.0.rotate_left(5) ^ word).wrapping_mul(0x517c_c1b7_2722_0a95);
    }
}

impl Hasher for FxHasher {
    fn write(&mut self, bytes: &[u8]) {
        words(bytes).for_each(|word| self.word(word));
    }

    fn write_u8(&mut self, value: u8) {
        self.word(value.into());
    }

    fn write_u32(&mut self, value: u32) {
        self.word(value.into());
    }

    fn write_u64(&mut self, value: u64) {
        self.word(value);
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

impl<K, V> Default for ChunkedMap<K, V> {
    fn default() -> Self {
        Self { chunks: Vec::new(), len: 0 }
    }
}

impl<K, V> ChunkedMap<K, V> {
    /// Returns the number of entries.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Returns whether the map has no entries.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Estimates the size of the chunks, without what the keys and values point to.
    pub(crate) fn heap_bytes(&self) -> usize {
        let chunk = size_of::<Chunk<K, V>>() + size_of::<Items<K, V>>() + heap::ARC_BYTES + 3 * heap::BLOCK_BYTES;
        match self.len {
            0 => 0,
            len => chunk + len * (heap::slot::<(K, V)>() + heap::slot::<u16>()),
        }
    }

    /// Iterates over the entries in key order.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.chunks.iter().flat_map(|chunk| chunk.items.pairs.iter()).map(|(key, value)| (key, value))
    }

    /// Iterates over the keys in order.
    pub fn keys(&self) -> impl Iterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }

    /// Iterates over the values in key order.
    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    /// Returns how many chunks this map shares with `other`.
    #[cfg(test)]
    pub(crate) fn shared_with(&self, other: &Self) -> usize {
        let is_shared = |chunk: &Chunk<K, V>| other.chunks.iter().any(|other| Arc::ptr_eq(&chunk.items, &other.items));
        self.chunks.iter().filter(|chunk| is_shared(chunk)).count()
    }

    /// Returns the number of chunks.
    #[cfg(test)]
    pub(crate) fn chunks(&self) -> usize {
        self.chunks.len()
    }
}

impl<K: Ord + Hash + Clone, V: Clone> ChunkedMap<K, V> {
    /// Returns the index of the chunk that covers `key`; 0 if there are no chunks.
    fn chunk_of<Q: Ord + ?Sized>(&self, key: &Q) -> usize
    where
        K: Borrow<Q>,
    {
        self.chunks.get(1..).map_or(0, |later| later.partition_point(|chunk| chunk.lower_bound.borrow() <= key))
    }

    /// Iterates over the keys that `other` lacks or maps to another value. Chunks that both share cost nothing.
    pub fn keys_differing_from<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a K>
    where
        V: PartialEq,
    {
        let unshared = self.chunks.iter().map(|chunk| &chunk.items).filter(|items| {
            let theirs = other.chunks.get(other.chunk_of(&items.pairs[0].0));
            theirs.is_none_or(|theirs| !Arc::ptr_eq(&theirs.items, items))
        });
        unshared.flat_map(|items| &items.pairs).filter(|(key, value)| other.get(key) != Some(value)).map(|(key, _)| key)
    }

    /// Returns a map that shares the chunks from that of `first` on, while they start within a range. It has all keys of
    /// the range from `first` on, and perhaps some neighbours.
    pub(crate) fn share_range<Q: Ord + ?Sized>(&self, first: &Q, is_within: impl Fn(&K) -> bool) -> Self
    where
        K: Borrow<Q>,
    {
        let from_first = &self.chunks[self.chunk_of(first)..];
        let later = from_first.iter().skip(1).take_while(|chunk| is_within(&chunk.lower_bound));
        let chunks: Vec<_> = from_first.first().into_iter().chain(later).cloned().collect();
        Self { len: chunks.iter().map(|chunk| chunk.items.pairs.len()).sum(), chunks }
    }

    /// Removes the chunks before that of `first`.
    pub fn release_before<Q: Ord + ?Sized>(&mut self, first: &Q)
    where
        K: Borrow<Q>,
    {
        let released = self.chunks.drain(..self.chunk_of(first));
        self.len -= released.map(|chunk| chunk.items.pairs.len()).sum::<usize>();
    }

    /// Estimates, from a sample, the memory that this map keeps alive beside `other`. `own_bytes` gets a key, its value
    /// and its value in `other`, and returns what they point to and do not share.
    pub(crate) fn bytes_beside(&self, other: &Self, own_bytes: impl Fn(&K, &V, Option<&V>) -> usize) -> usize {
        /// The chunks of the sample, and the keys of each.
        const SAMPLED: usize = 16;
        let of_chunk = |chunk: &Chunk<K, V>| {
            let (pairs, theirs) = (&chunk.items.pairs, other.chunks.get(other.chunk_of(&chunk.items.pairs[0].0)));
            if theirs.is_some_and(|theirs| Arc::ptr_eq(&theirs.items, &chunk.items)) {
                return 0;
            }
            let step = pairs.len().div_ceil(SAMPLED);
            let sampled = pairs.iter().step_by(step).map(|(key, value)| own_bytes(key, value, other.get(key)));
            pairs.len() * heap::slot::<(K, V)>() + step * sampled.sum::<usize>()
        };

        let step = self.chunks.len().div_ceil(SAMPLED).max(1);
        let sampled_bytes: usize = self.chunks.iter().step_by(step).map(of_chunk).sum();
        self.chunks.capacity() * size_of::<Chunk<K, V>>() + step * sampled_bytes
    }

    /// Returns the index of the chunk that holds `key`, and the key's index in it.
    fn position_of<Q: Ord + Hash + ?Sized>(&self, key: &Q) -> Option<(usize, usize)>
    where
        K: Borrow<Q>,
    {
        let chunk_index = self.chunk_of(key);
        let chunk = self.chunks.get(chunk_index)?;
        Some((chunk_index, chunk.items.find(key)?))
    }

    fn at_mut(&mut self, (chunk_index, at): (usize, usize)) -> &mut V {
        &mut Arc::make_mut(&mut self.chunks[chunk_index].items).pairs[at].1
    }

    /// Returns the value of `key`.
    pub fn get<Q: Ord + Hash + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.position_of(key).map(|(chunk_index, at)| &self.chunks[chunk_index].items.pairs[at].1)
    }

    /// Returns the map's own copy of `key`.
    pub(crate) fn stored_key(&self, key: &K) -> Option<&K> {
        self.position_of(key).map(|(chunk_index, at)| &self.chunks[chunk_index].items.pairs[at].0)
    }

    /// Returns whether the map contains `key`.
    pub fn contains_key<Q: Ord + Hash + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.get(key).is_some()
    }

    /// Returns the value of `key` for writing. Copies its chunk if that is shared.
    pub fn get_mut<Q: Ord + Hash + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let position = self.position_of(key)?;
        Some(self.at_mut(position))
    }

    /// Iterates over the values for writing. Copies the chunks that are shared.
    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        self.chunks.iter_mut().flat_map(|chunk| &mut Arc::make_mut(&mut chunk.items).pairs).map(|(_, value)| value)
    }

    /// Returns the value of `key`, after inserting one if it is missing.
    pub fn get_or_insert_with(&mut self, key: &K, create: impl FnOnce() -> V) -> &mut V {
        let position = self.position_of(key).unwrap_or_else(|| {
            self.insert(key.clone(), create());
            self.position_of(key).expect("the key was just inserted")
        });
        self.at_mut(position)
    }

    /// Sets the value of `key` to the result of `change`, and returns the previous value. If `change` fails, the map is
    /// unchanged.
    pub fn replace<E>(&mut self, key: &K, change: impl FnOnce(Option<&V>) -> Result<V, E>) -> Result<Option<V>, E> {
        match self.position_of(key) {
            Some((chunk_index, at)) => {
                let value = change(Some(&self.chunks[chunk_index].items.pairs[at].1))?;
                Ok(Some(std::mem::replace(self.at_mut((chunk_index, at)), value)))
            }
            None => {
                let value = change(None)?;
                Ok(self.insert(key.clone(), value))
            }
        }
    }

    /// Inserts a value and returns the previous one.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        let chunk_index = self.chunk_of(&key);
        let Some(chunk) = self.chunks.get_mut(chunk_index) else {
            self.chunks.reserve_exact(1);
            self.chunks.push(Chunk { lower_bound: key.clone(), items: Arc::new(Items::new(vec![(key, value)])) });
            self.len = 1;
            return None;
        };
        let items = Arc::make_mut(&mut chunk.items);
        let at = match items.search(&key) {
            Ok(at) => return Some(std::mem::replace(&mut items.pairs[at].1, value)),
            Err(at) => at,
        };
        items.insert(at, key, value);
        self.len += 1;
        if items.pairs.len() > CHUNK_MAX {
            // Keys that are inserted in ascending order fill their chunks completely.
            let cut = if at + 1 == items.pairs.len() { CHUNK_MAX } else { CHUNK_MAX / 2 };
            let upper = items.split_off(cut);
            // The insertion has doubled the capacity, to four times what a half keeps.
            items.pairs.shrink_to_fit();
            self.chunks
                .insert(chunk_index + 1, Chunk { lower_bound: upper.pairs[0].0.clone(), items: Arc::new(upper) });
        }
        None
    }

    /// Appends a key that is greater than all others. Returns false, and does nothing, if it is not.
    #[must_use]
    pub fn push(&mut self, key: K, value: V) -> bool {
        let last = self.chunks.last().and_then(|chunk| chunk.items.pairs.last());
        let follows = last.is_none_or(|(last, _)| *last < key);
        if follows {
            self.insert(key, value);
        }
        follows
    }

    /// Removes `key` and returns its value.
    pub fn remove<Q: Ord + Hash + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let chunk_index = self.chunk_of(key);
        let chunk = self.chunks.get_mut(chunk_index)?;
        let at = chunk.items.find(key)?;
        let items = Arc::make_mut(&mut chunk.items);
        let value = items.remove(at);
        self.len -= 1;
        if items.pairs.is_empty() {
            self.chunks.remove(chunk_index);
        } else if items.pairs.len() < CHUNK_MAX / 4 {
            self.merge(chunk_index);
        }
        Some(value)
    }

    /// Merges a small chunk into the previous one if the result is at most half full.
    fn merge(&mut self, chunk_index: usize) {
        let Some(before) = chunk_index.checked_sub(1) else { return };
        if self.chunks[before].items.pairs.len() + self.chunks[chunk_index].items.pairs.len() > CHUNK_MAX / 2 {
            return;
        }
        let chunk = self.chunks.remove(chunk_index);
        let items = Arc::make_mut(&mut self.chunks[before].items);
        items.pairs.extend_from_slice(&chunk.items.pairs);
        items.fingerprints.extend_from_slice(&chunk.items.fingerprints);
    }

    /// Removes the entries for which `keep` returns false.
    pub fn retain(&mut self, keep: impl Fn(&K, &V) -> bool) {
        for chunk in &mut self.chunks {
            if !chunk.items.pairs.iter().all(|(key, value)| keep(key, value)) {
                let kept = chunk.items.pairs.iter().filter(|(key, value)| keep(key, value));
                chunk.items = Arc::new(Items::new(kept.cloned().collect()));
            }
        }
        self.chunks.retain(|chunk| !chunk.items.pairs.is_empty());
        self.len = self.chunks.iter().map(|chunk| chunk.items.pairs.len()).sum();
    }

    /// Iterates over the entries from `key` on, in order.
    pub fn iter_from<'a, Q: Ord + ?Sized>(&'a self, key: &Q) -> impl Iterator<Item = (&'a K, &'a V)> + use<'a, K, V, Q>
    where
        K: Borrow<Q>,
    {
        let chunk_index = self.chunk_of(key);
        let before = self.chunks.get(chunk_index).map_or(0, |chunk| chunk.items.search(key).unwrap_or_else(|at| at));
        let chunks = self.chunks.get(chunk_index..).unwrap_or_default();
        chunks.iter().flat_map(|chunk| chunk.items.pairs.iter()).skip(before).map(|(key, value)| (key, value))
    }
}

impl<K: Ord + Hash + Clone, V: Clone> FromIterator<(K, V)> for ChunkedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(items: I) -> Self {
        let mut chunks = Self::default();
        chunks.extend(items);
        chunks
    }
}

impl<K: Ord + Hash + Clone, V: Clone> Extend<(K, V)> for ChunkedMap<K, V> {
    fn extend<I: IntoIterator<Item = (K, V)>>(&mut self, items: I) {
        for (key, value) in items {
            self.insert(key, value);
        }
    }
}

impl<K: PartialEq, V: PartialEq> PartialEq for ChunkedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        // A clone shares its chunks, so comparing it with an unchanged original visits no key.
        let is_shared = |(a, b): &(&Chunk<K, V>, &Chunk<K, V>)| Arc::ptr_eq(&a.items, &b.items);
        let shared = self.chunks.iter().zip(&other.chunks).take_while(is_shared).count();
        let [ours, theirs] = [self, other].map(|map| map.chunks[shared..].iter().flat_map(|chunk| &chunk.items.pairs));
        self.len == other.len && ours.eq(theirs)
    }
}

impl<K: Eq, V: Eq> Eq for ChunkedMap<K, V> {}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for ChunkedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

impl<K: Serialize, V: Serialize> Serialize for ChunkedMap<K, V> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let mut list = to.serialize_seq(Some(self.len))?;
        for item in self.iter() {
            list.serialize_element(&item)?;
        }
        list.end()
    }
}

impl<'de, K, V> Deserialize<'de> for ChunkedMap<K, V>
where
    K: Deserialize<'de> + Ord + Hash + Clone,
    V: Deserialize<'de> + Clone,
{
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        struct List<K, V>(PhantomData<(K, V)>);
        impl<'de, K, V> Visitor<'de> for List<K, V>
        where
            K: Deserialize<'de> + Ord + Hash + Clone,
            V: Deserialize<'de> + Clone,
        {
            type Value = ChunkedMap<K, V>;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("keys and values, in the order of the keys")
            }
            fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Self::Value, A::Error> {
                let mut chunks = ChunkedMap::default();
                while let Some((key, value)) = list.next_element()? {
                    if !chunks.push(key, value) {
                        return Err(A::Error::custom("keys are not in ascending order"));
                    }
                }
                Ok(chunks)
            }
        }
        from.deserialize_seq(List(PhantomData))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn scattered_survivors_keep_little_memory() {
        let keys = 0..100 * CHUNK_MAX;
        let mut map: ChunkedMap<usize, ()> = keys.clone().map(|key| (key, ())).collect();
        for key in keys.rev().filter(|key| !key.is_multiple_of(CHUNK_MAX)) {
            map.remove(&key);
        }

        let capacity: usize = map.chunks.iter().map(|chunk| chunk.items.pairs.capacity()).sum();
        assert!(capacity <= map.len() * CHUNK_MAX / 8, "{capacity} slots for {} keys", map.len());
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 64, failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn a_chunked_map_behaves_like_a_btree_map(
            changes in proptest::collection::vec((0..1_500_u16, 0..4_u8), 0..4_000),
            from in 0..1_600_u16,
        ) {
            let (mut chunks, mut model) = (ChunkedMap::default(), BTreeMap::new());
            let mut copies = Vec::new();
            for ((key, change), number) in changes.iter().zip(1_u32..) {
                match change {
                    0 => prop_assert_eq!(chunks.remove(key), model.remove(key)),
                    1 => *chunks.get_or_insert_with(key, || 0) = *model.entry(*key).and_modify(|value| *value = number).or_insert(0),
                    _ => prop_assert_eq!(chunks.insert(*key, number), model.insert(*key, number)),
                }
                if let Some(value) = chunks.get_mut(key) {
                    *value = number;
                    model.insert(*key, number);
                }
                prop_assert_eq!(chunks.len(), model.len());
                if number % 500 == 0 {
                    copies.push((chunks.clone(), model.clone()));
                }
                if number % 1_000 == 0 {
                    chunks.retain(|key, _| key % 3 > 0);
                    model.retain(|key, _| key % 3 > 0);
                }
            }
            copies.push((chunks, model));
            for (chunks, model) in copies {
                prop_assert!(chunks.iter().eq(&model));
                prop_assert!(chunks.iter_from(&from).eq(model.range(from..)));
                prop_assert!((0..1_500).all(|key| chunks.get(&key) == model.get(&key)));
                let bytes = postcard::to_vec(&chunks).unwrap();
                prop_assert_eq!(&bytes, &postcard::to_vec(&model).unwrap());
                let back: ChunkedMap<u16, u32> = postcard::from_bytes(&bytes).unwrap();
                prop_assert_eq!(back, chunks);
            }
        }
    }

    #[test]
    fn a_clone_shares_unchanged_chunks() {
        let mut chunks: ChunkedMap<u32, u32> = (0..2_000).map(|key| (key, 1)).collect();
        let copy = chunks.clone();
        chunks.insert(700, 2);
        assert_eq!(chunks.shared_with(&copy), chunks.chunks() - 1);
        assert_eq!((copy.get(&700), chunks.get(&700)), (Some(&1), Some(&2)));
        // Looking up a missing key copies nothing.
        assert_eq!(chunks.get_mut(&5_000), None);
        assert_eq!(chunks.shared_with(&copy), chunks.chunks() - 1);
    }

    #[test]
    fn decoding_rejects_keys_that_are_out_of_order() {
        for list in [[(2_u8, 0_u8), (1, 0)], [(2, 0), (2, 0)]] {
            let bytes = postcard::to_vec(&list.as_slice()).unwrap();
            assert!(postcard::from_bytes::<ChunkedMap<u8, u8>>(&bytes).is_err());
        }
    }

    #[test]
    fn the_difference_of_two_maps_names_the_added_changed_and_removed_keys() {
        let before: ChunkedMap<u32, u32> = (0..2_000).map(|key| (2 * key, 0)).collect();
        let mut after = before.clone();
        after.extend([(7, 0), (1_000, 1), (2_000, 0)]);
        after.remove(&3_998);
        assert_eq!(Vec::from_iter(after.keys_differing_from(&before)), [&7, &1_000]);
        assert_eq!(Vec::from_iter(before.keys_differing_from(&after)), [&1_000, &3_998]);
        assert_eq!(before.keys_differing_from(&ChunkedMap::default()).count(), 2_000);
    }
}
