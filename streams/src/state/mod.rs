//! The state of operators: typed caches over one store of bytes for each task.
//!
//! Uncommitted changes exist only in the caches. A commit writes them to the stage's changelog, and
//! the store applies those records once they are committed. So the store holds nothing that the log
//! lacks, and dropping the caches is a rollback.

mod cache;
mod earlier;
mod format;
mod nulls;
mod outline;
pub(crate) mod parts;
mod round_trip;
mod shape;
mod store;

pub(crate) use self::cache::{Cache, Persist};
pub use self::format::Stored;
pub(crate) use self::format::{Format, Upgrade};
pub(crate) use self::round_trip::RoundTrips;
pub(crate) use self::store::{Change, Checkpoint, Landmark, Store, Update, Visit};

pub(crate) type HashMap<K, V> = std::collections::HashMap<K, V, foldhash::fast::RandomState>;
