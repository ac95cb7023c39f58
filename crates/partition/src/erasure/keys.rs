//! A set of keys that holds only their digests, so that the keys themselves are never stored.

use bytes::Bytes;
use highwater_proto::description::ERASURE_DIGEST_BYTES;
use siphasher::sip128::SipHasher24;

/// See the module's documentation.
#[derive(Clone, Debug)]
pub struct Keys {
    hasher: SipHasher24,
    /// In ascending order.
    digests: Bytes,
}

impl Keys {
    /// The set of `keys`. `salt` must be random.
    pub fn new(salt: &[u8; 16], keys: impl IntoIterator<Item: AsRef<[u8]>>) -> Self {
        let hasher = SipHasher24::new_with_key(salt);
        let digest = |key: &[u8]| hasher.hash(key).as_bytes();
        let mut digests: Vec<_> = keys.into_iter().map(|key| digest(key.as_ref())).collect();
        digests.sort_unstable();
        digests.dedup();
        Self::from_digests(salt, digests.into_flattened().into())
    }

    /// The set with these [`digests`](Self::digests).
    pub fn from_digests(salt: &[u8; 16], digests: Bytes) -> Self {
        let hasher = SipHasher24::new_with_key(salt);
        Self { hasher, digests }
    }

    /// The stored form of the set.
    pub fn digests(&self) -> &Bytes {
        &self.digests
    }

    /// Whether `key` is in the set.
    pub fn contains(&self, key: &[u8]) -> bool {
        let (digests, _) = self.digests.as_chunks::<ERASURE_DIGEST_BYTES>();
        let digest = self.hasher.hash(key).as_bytes();
        digests.binary_search(&digest).is_ok()
    }
}
