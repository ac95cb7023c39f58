//! The last offset of each key, in a fixed amount of memory.
//!
//! Keys are represented by their 128-bit SipHash. Two keys with one hash would lose a record, so
//! the hash is keyed with a secret: a collision cannot be crafted, and among a billion keys one
//! happens by chance less than once in 10^20 passes.

use highwater_storage::Offset;
use siphasher::sip128::SipHasher13;

/// Bytes of a hash without its tag.
const REST_BYTES: usize = 15;
/// The tag of a free slot.
const FREE: u8 = 0;
/// Slots that are loaded ahead of a lookup: as many as fit into a cache line.
const PREFETCHED_SLOTS: usize = 3;

/// A hash table with linear probing. At least a fifth of its slots stay free.
pub(super) struct KeyMap {
    hasher: SipHasher13,
    /// One byte of each slot's hash. Probing reads these, which mostly stay in the CPU's cache.
    tags: Vec<u8>,
    slots: Vec<Slot>,
    len: usize,
    first: Option<Offset>,
}

#[derive(Clone, Copy, Default)]
struct Slot {
    rest: [u8; REST_BYTES],
    /// From the first offset of the map. Bytes need no padding.
    distance: [u8; 4],
}

/// What stands for a key in one map.
#[derive(Clone, Copy, Debug)]
pub(super) struct KeyHash(u128);

/// The map has no room for a key or its offset.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Full;

impl KeyMap {
    /// A map for `keys` keys, or as many as fit into `max_bytes`, but at least one.
    pub(super) fn new(keys: u64, max_bytes: usize, secret: u128) -> Self {
        let wanted = usize::try_from(keys.saturating_mul(2)).unwrap_or(usize::MAX);
        let slots = wanted.min(max_bytes / (1 + size_of::<Slot>())).max(2);
        Self {
            hasher: SipHasher13::new_with_key(&secret.to_le_bytes()),
            tags: vec![FREE; slots],
            slots: vec![Slot::default(); slots],
            len: 0,
            first: None,
        }
    }

    pub(super) fn hash(&self, key: &[u8]) -> KeyHash {
        KeyHash(self.hasher.hash(key).as_u128())
    }

    /// Loads the slots of some keys into the CPU's cache. The loads do not depend on each other,
    /// so their cache misses overlap, whereas each lookup would wait for its own.
    pub(super) fn prefetch(&self, keys: impl Iterator<Item = KeyHash>) {
        let loaded = keys.fold(0, |loaded, key| {
            let place = self.home(key);
            let later = (place + PREFETCHED_SLOTS).min(self.slots.len() - 1);
            loaded ^ self.tags[place] ^ self.slots[place].rest[0] ^ self.slots[later].rest[0]
        });
        std::hint::black_box(loaded);
    }

    /// Notes a key's offset, which is above all before. Returns the offset that it replaces.
    pub(super) fn insert(&mut self, key: KeyHash, offset: Offset) -> Result<Option<Offset>, Full> {
        let first = *self.first.get_or_insert(offset);
        let distance = u32::try_from(offset.0 - first.0)
            .map_err(|_| Full)?
            .to_le_bytes();
        let (place, tag, rest) = self.find(key);
        let replaced = self.offset_at(place);
        if replaced.is_none() {
            if self.len == self.slots.len() * 4 / 5 {
                return Err(Full);
            }
            self.len += 1;
        }
        self.tags[place] = tag;
        self.slots[place] = Slot { rest, distance };
        Ok(replaced)
    }

    /// The last offset of a key.
    pub(super) fn get(&self, key: KeyHash) -> Option<Offset> {
        self.offset_at(self.find(key).0)
    }

    pub(super) fn clear(&mut self) {
        self.tags.fill(FREE);
        (self.len, self.first) = (0, None);
    }

    fn offset_at(&self, place: usize) -> Option<Offset> {
        let first = self.first.filter(|_| self.tags[place] != FREE)?;
        Some(first.plus(u32::from_le_bytes(self.slots[place].distance)))
    }

    /// Where probing for a key begins.
    fn home(&self, key: KeyHash) -> usize {
        // Scales the upper half of the hash to the table without a division.
        let scaled = ((key.0 >> 64) * self.tags.len() as u128) >> 64;
        usize::try_from(scaled).expect("below a length")
    }

    /// The slot that has a key or would take it, and both parts of the key's hash.
    #[inline]
    fn find(&self, key: KeyHash) -> (usize, u8, [u8; REST_BYTES]) {
        let [tag, rest @ ..] = key.0.to_le_bytes();
        let tag = tag.max(FREE + 1);
        let mut place = self.home(key);
        loop {
            let found = self.tags[place];
            if found == FREE || found == tag && self.slots[place].rest == rest {
                return (place, tag, rest);
            }
            place += 1;
            if place == self.tags.len() {
                place = 0;
            }
        }
    }
}

impl std::fmt::Debug for KeyMap {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("KeyMap")
            .field("len", &self.len)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_map_takes_known_keys_only_and_does_not_grow() {
        let mut map = KeyMap::new(u64::MAX, 2000, 7);
        let taken = (0..).take_while(|key: &u64| {
            map.insert(map.hash(&key.to_le_bytes()), Offset(*key))
                .is_ok()
        });
        assert_eq!(taken.count(), 80);
        assert_eq!(map.tags.len() + size_of_val(&map.slots[..]), 2000);
        for key in 0..100_u64 {
            assert_eq!(
                map.get(map.hash(&key.to_le_bytes())),
                (key < 80).then_some(Offset(key))
            );
        }
        let known = map.hash(&[0; 8]);
        assert_eq!(map.insert(known, Offset(500)), Ok(Some(Offset(0))));
        assert!(
            map.insert(known, Offset(1 << 32)).is_err(),
            "too far from the first offset"
        );
        assert_eq!(map.get(known), Some(Offset(500)));
    }
}
