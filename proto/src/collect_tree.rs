//! Collects items into a `BTreeMap` or a `BTreeSet` with little generated code.
//!
//! `collect` sorts the items and then builds the tree in bulk. That is faster for large inputs, but
//! the compiler generates a whole sorting algorithm for each call in the source. Most trees here
//! have a few entries, such as the brokers of a cluster, so their items are inserted one by one.

use std::collections::{BTreeMap, BTreeSet};

/// Adds [`collect_tree`](Self::collect_tree) to iterators and collections.
pub trait CollectTree: IntoIterator + Sized {
    /// Like `collect`, by insertion. Use `collect` for trees that are large and kept for long,
    /// because it also fills their nodes better.
    fn collect_tree<C: Tree<Self::Item>>(self) -> C {
        let mut tree = C::default();
        for item in self {
            tree.insert_item(item);
        }
        tree
    }
}

impl<I: IntoIterator> CollectTree for I {}

/// A `BTreeMap` or a `BTreeSet` that takes items of type `T`.
pub trait Tree<T>: Default {
    /// Inserts an item. In a map, it replaces the value of an equal key.
    fn insert_item(&mut self, item: T);
}

impl<K: Ord, V> Tree<(K, V)> for BTreeMap<K, V> {
    fn insert_item(&mut self, (key, value): (K, V)) {
        self.insert(key, value);
    }
}

impl<T: Ord> Tree<T> for BTreeSet<T> {
    fn insert_item(&mut self, item: T) {
        self.insert(item);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_result_is_that_of_collect(pairs: Vec<(u8, u8)>) {
            let map: BTreeMap<_, _> = pairs.iter().copied().collect();
            prop_assert_eq!(pairs.iter().copied().collect_tree::<BTreeMap<_, _>>(), map);
            let set: BTreeSet<_> = pairs.iter().collect();
            prop_assert_eq!(pairs.iter().collect_tree::<BTreeSet<_>>(), set);
        }
    }
}
