//! A map whose clones share what has not changed.
//!
//! The entries lie in 256 buckets. A change copies one bucket, and two versions of a map are
//! compared only in the buckets that they do not share.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_proto::TopicId;

const BUCKETS: usize = 1 << u8::BITS;

/// A key of a [`SharedMap`].
pub trait Key: Ord {
    /// The same for a key and its borrowed form.
    fn bucket(&self) -> u8;
}

/// Ids are random. By their first byte, a map keeps them in order.
impl Key for TopicId {
    fn bucket(&self) -> u8 {
        self.as_bytes()[0]
    }
}

impl Key for str {
    fn bucket(&self) -> u8 {
        let mix = |sum: u8, byte| sum.wrapping_mul(31).wrapping_add(byte);
        self.bytes().fold(0, mix)
    }
}

impl Key for String {
    fn bucket(&self) -> u8 {
        self.as_str().bucket()
    }
}

/// See the module's documentation.
#[derive(Clone, PartialEq, Eq)]
pub struct SharedMap<K, V> {
    buckets: Arc<[Arc<BTreeMap<K, V>>; BUCKETS]>,
}

impl<K, V> Default for SharedMap<K, V> {
    fn default() -> Self {
        let empty = Arc::default();
        Self {
            buckets: Arc::new(std::array::from_fn(|_| Arc::clone(&empty))),
        }
    }
}

impl<K: std::fmt::Debug, V: std::fmt::Debug> std::fmt::Debug for SharedMap<K, V> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let entries = self.buckets.iter().flat_map(|bucket| bucket.iter());
        f.debug_map().entries(entries).finish()
    }
}

impl<K: Key + Clone, V: Clone> SharedMap<K, V> {
    /// The value of a key.
    pub fn get<Q: Key + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.buckets[usize::from(key.bucket())].get(key)
    }

    /// The same, to change it.
    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        self.bucket_mut(key).get_mut(key)
    }

    /// Returns the value that the key had.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        self.bucket_mut(&key).insert(key, value)
    }

    /// Returns the value that the key had.
    pub fn remove(&mut self, key: &K) -> Option<V> {
        self.bucket_mut(key).remove(key)
    }

    /// All values, bucket by bucket.
    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.buckets.iter().flat_map(|bucket| bucket.values())
    }

    /// Each entry that `other` may lack or have with another value, with its value there.
    pub fn unshared<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = (&'a V, Option<&'a V>)> {
        let pairs = self.buckets.iter().zip(other.buckets.iter());
        let apart = pairs.filter(|(own, other)| !Arc::ptr_eq(own, other));
        apart.flat_map(|(own, other)| own.iter().map(|(key, value)| (value, other.get(key))))
    }

    fn bucket_mut(&mut self, key: &K) -> &mut BTreeMap<K, V> {
        Arc::make_mut(&mut Arc::make_mut(&mut self.buckets)[usize::from(key.bucket())])
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    #[test]
    fn a_change_leaves_the_original_alone_and_shares_all_buckets_but_one() {
        let id = |number: u128| TopicId(Uuid::from_u128(number << 116));
        let mut old = SharedMap::default();
        for number in (0..4096).rev() {
            old.insert(id(number), number);
        }
        assert!(old.values().copied().eq(0..4096));
        let mut new = old.clone();
        assert_eq!(new.unshared(&old).count(), 0);
        assert_eq!(new.remove(&id(17)), Some(17));
        assert_eq!((old.get(&id(17)), new.get(&id(17))), (Some(&17), None));
        let apart = Vec::from_iter(old.unshared(&new));
        assert_eq!((apart.len(), apart[1]), (16, (&17, None)));
    }
}
