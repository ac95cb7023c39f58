//! The last offset of each key, in a fixed amount of memory.
//!
//! Keys are represented by their 128-bit SipHash. Two keys with one hash would lose a record, so
//! the hash is keyed with a secret: nobody can prepare a collision, and among a billion keys one
//! happens by chance less than once in 10^20 passes.

use highwater_storage::Offset;
use siphasher::sip128::SipHasher13;

const HASH_BYTES: usize = 16;
const SLOT_BYTES: usize = HASH_BYTES + 4;

/// A hash, then the distance of its offset from the first one plus 1. Zeros: free.
type Slot = [u8; SLOT_BYTES];

/// A hash table with linear probing. At least a fifth of its slots stay free.
pub(super) struct KeyMap {
    hasher: SipHasher13,
    slots: Vec<Slot>,
    /// How many more keys fit.
    room: usize,
    first: Option<Offset>,
}

impl KeyMap {
    /// A map for `keys` keys, or as many as fit into `max_bytes`, but at least one.
    pub(super) fn new(keys: u64, max_bytes: usize, secret: u128) -> Self {
        let wanted = usize::try_from(keys.saturating_mul(2)).unwrap_or(usize::MAX);
        let slots = wanted.min(max_bytes / SLOT_BYTES).max(2);
        Self {
            hasher: SipHasher13::new_with_key(&secret.to_le_bytes()),
            slots: vec![[0; SLOT_BYTES]; slots],
            room: slots - slots.div_ceil(5),
            first: None,
        }
    }

    /// Notes a key's offset, which is above all before. False if the map is full.
    pub(super) fn insert(&mut self, key: &[u8], offset: Offset) -> bool {
        let first = *self.first.get_or_insert(offset);
        let Ok(stored) = u32::try_from(offset.0 - first.0 + 1) else {
            return false;
        };
        let (hash, place) = self.find(key);
        let slot = &mut self.slots[place];
        if distance(slot).is_none() {
            if self.room == 0 {
                return false;
            }
            self.room -= 1;
            slot[..HASH_BYTES].copy_from_slice(&hash);
        }
        slot[HASH_BYTES..].copy_from_slice(&stored.to_le_bytes());
        true
    }

    /// The last offset of a key.
    pub(super) fn get(&self, key: &[u8]) -> Option<Offset> {
        let first = self.first?;
        let (_, place) = self.find(key);
        Some(first.plus(distance(&self.slots[place])?))
    }

    /// The hash of a key, and the slot that has it or would take it.
    fn find(&self, key: &[u8]) -> ([u8; HASH_BYTES], usize) {
        let hash = self.hasher.hash(key);
        let mut place = usize::try_from(hash.h1 % self.slots.len() as u64).expect("below a length");
        let hash = hash.as_bytes();
        while distance(&self.slots[place]).is_some() && !self.slots[place].starts_with(&hash) {
            place = if place + 1 == self.slots.len() {
                0
            } else {
                place + 1
            };
        }
        (hash, place)
    }
}

impl std::fmt::Debug for KeyMap {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("KeyMap")
            .field("room", &self.room)
            .finish_non_exhaustive()
    }
}

fn distance(&[.., a, b, c, d]: &Slot) -> Option<u32> {
    u32::from_le_bytes([a, b, c, d]).checked_sub(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_map_takes_known_keys_only_and_does_not_grow() {
        let mut map = KeyMap::new(u64::MAX, 2000, 7);
        let taken = (0..).take_while(|key: &u64| map.insert(&key.to_le_bytes(), Offset(*key)));
        assert_eq!(taken.count(), 80);
        assert_eq!(size_of_val(&map.slots[..]), 2000);
        for key in 0..100_u64 {
            assert_eq!(
                map.get(&key.to_le_bytes()),
                (key < 80).then_some(Offset(key))
            );
        }
        assert!(map.insert(&[0; 8], Offset(500)));
        assert!(
            !map.insert(&[0; 8], Offset(1 << 32)),
            "too far from the first offset"
        );
        assert_eq!(map.get(&[0; 8]), Some(Offset(500)));
    }
}
