//! Gives back the memory that a burst leaves in a long-lived queue.

use std::collections::VecDeque;

/// A queue of this many items is too small to be worth a new allocation.
const ITEMS_KEPT: usize = 16;

/// Fits an empty queue to the batch that was just taken from it. A queue under steady load keeps its capacity.
pub fn trim_drained<T>(queue: &mut VecDeque<T>, batch_len: usize) {
    if queue.is_empty() && queue.capacity() > 4 * batch_len.max(ITEMS_KEPT) {
        queue.shrink_to(batch_len.max(ITEMS_KEPT));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_queue_keeps_its_capacity_until_a_much_smaller_batch_empties_it() {
        for (items_left, batch_len, is_kept) in [(0, 1_000, true), (0, 300, true), (1, 1, true), (0, 1, false)] {
            let mut queue = VecDeque::with_capacity(1_000);
            queue.resize(items_left, 0_u8);

            trim_drained(&mut queue, batch_len);

            assert_eq!(queue.capacity() >= 1_000, is_kept, "{items_left} items are left after a batch of {batch_len}");
        }
    }
}
