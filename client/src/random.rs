//! Random numbers for jitter and for the choice of a partition. They are not for secrets.

use std::hash::{BuildHasher, RandomState};

/// Each `RandomState` has different keys, which the operating system seeds. This spares programs
/// the build of a random number library.
pub(crate) fn number() -> u64 {
    RandomState::new().hash_one(())
}
