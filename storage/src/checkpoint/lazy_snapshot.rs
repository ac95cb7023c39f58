//! Lets a checkpoint's thread encode a large state, so that no shard waits for that.

use std::fmt;
use std::sync::{Arc, LazyLock};

use bytes::Bytes;

type Encode = Box<dyn FnOnce() -> Bytes + Send>;

/// A machine's state at one moment. The first thread that needs its bytes encodes it, for all
/// clones.
#[derive(Clone)]
pub struct LazySnapshot(Arc<LazyLock<Bytes, Encode>>);

impl LazySnapshot {
    /// `encode` owns a copy of the state.
    pub fn new(encode: impl FnOnce() -> Bytes + Send + 'static) -> Self {
        Self(Arc::new(LazyLock::new(Box::new(encode))))
    }

    /// The encoded state. Blocks while it is encoded.
    pub fn bytes(&self) -> Bytes {
        Bytes::clone(&self.0)
    }
}

impl From<Bytes> for LazySnapshot {
    fn from(encoded: Bytes) -> Self {
        Self::new(move || encoded)
    }
}

impl fmt::Debug for LazySnapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LazySnapshot").finish_non_exhaustive()
    }
}
