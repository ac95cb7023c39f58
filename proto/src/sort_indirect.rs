//! Sorts slices with little generated code.
//!
//! The compiler generates a whole sorting algorithm for each call of `sort_by` in the source. An
//! indirect sort orders the positions of the items with one shared copy of the algorithm, and then
//! moves the items. It allocates, and compares through a pointer, so code that runs for each record
//! or batch uses the sorts of the standard library.

use std::cmp::Ordering;

/// Adds stable indirect sorts to slices.
pub trait SortIndirect<T> {
    /// Like `sort_by`.
    fn sort_indirect_by(&mut self, compare: impl FnMut(&T, &T) -> Ordering);

    /// Like `sort_by_key`.
    fn sort_indirect_by_key<K: Ord>(&mut self, mut key: impl FnMut(&T) -> K) {
        self.sort_indirect_by(|a, b| key(a).cmp(&key(b)));
    }

    /// Like `sort`.
    fn sort_indirect(&mut self)
    where
        T: Ord,
    {
        self.sort_indirect_by(T::cmp);
    }
}

impl<T> SortIndirect<T> for [T] {
    fn sort_indirect_by(&mut self, mut compare: impl FnMut(&T, &T) -> Ordering) {
        let order = sorted_positions(self.len(), &mut |a, b| compare(&self[a], &self[b]));
        permute(order, &mut |a, b| self.swap(a, b));
    }
}

#[inline(never)]
fn sorted_positions(len: usize, compare: &mut dyn FnMut(usize, usize) -> Ordering) -> Vec<usize> {
    let mut order: Vec<usize> = (0..len).collect();
    order.sort_by(|a, b| compare(*a, *b));
    order
}

/// Moves the item at `order[position]` to each `position`, one cycle of the permutation at a time.
#[inline(never)]
fn permute(mut order: Vec<usize>, swap: &mut dyn FnMut(usize, usize)) {
    for start in 0..order.len() {
        // The item that began at `start` is always at `position`.
        let mut position = start;
        while order[position] != start {
            let source = order[position];
            swap(position, source);
            order[position] = position;
            position = source;
        }
        order[position] = position;
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_result_is_that_of_a_stable_sort(pairs: Vec<(u8, u8)>) {
            let mut expected = pairs.clone();
            let mut actual = pairs;
            expected.sort_by_key(|pair| pair.0 % 4);
            actual.sort_indirect_by_key(|pair| pair.0 % 4);
            prop_assert_eq!(&actual, &expected);

            expected.sort_unstable();
            actual.sort_indirect();
            prop_assert_eq!(actual, expected);
        }
    }
}
