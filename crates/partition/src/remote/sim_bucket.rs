//! A bucket in memory, for tests and the simulator.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use highwater_storage::Frame;
use highwater_storage::mutex::lock;
use highwater_storage::sync::Mutex;

use super::{Footer, Object, Span, decode_block};
use crate::{PartitionShared, Tier, TierError};

/// A [`Tier`] that answers at once, and keeps nothing between reads.
#[derive(Debug, Default)]
pub struct SimBucket(Mutex<Contents>);

#[derive(Debug, Default)]
struct Contents {
    objects: BTreeMap<String, Bytes>,
    is_down: bool,
    reads: u64,
}

impl SimBucket {
    /// Stores an object, or with `None` loses it. Returns what was there.
    pub fn set(&self, object: &Object, bytes: Option<Bytes>) -> Option<Bytes> {
        let objects = &mut lock(&self.0).objects;
        match bytes {
            Some(bytes) => objects.insert(object.to_string(), bytes),
            None => objects.remove(&object.to_string()),
        }
    }

    /// Reads or changes the objects by their paths; `None` while it is down.
    pub fn with_objects<T>(
        &self,
        work: impl FnOnce(&mut BTreeMap<String, Bytes>) -> T,
    ) -> Option<T> {
        let contents = &mut *lock(&self.0);
        (!contents.is_down).then(|| work(&mut contents.objects))
    }

    /// Makes reads fail, or work again.
    pub fn set_down(&self, is_down: bool) {
        lock(&self.0).is_down = is_down;
    }

    /// The reads that it has answered.
    pub fn reads(&self) -> u64 {
        lock(&self.0).reads
    }

    fn read<T>(
        &self,
        object: &Object,
        range: Range<u64>,
        decode: impl FnOnce(Bytes) -> Result<T, String>,
    ) -> Result<T, TierError> {
        let contents = &mut *lock(&self.0);
        if contents.is_down {
            return Err(TierError::Unavailable);
        }
        contents.reads += 1;
        let found = contents.objects.get(&object.to_string());
        let decoded = found.and_then(|bytes| decode(super::chunk::part(bytes, range)?).ok());
        decoded.ok_or_else(|| TierError::Lost(object.span.offsets.clone()))
    }
}

impl Tier for SimBucket {
    fn footer(&self, object: &Object, _: &Arc<PartitionShared>) -> Result<Arc<Footer>, TierError> {
        let decode = |bytes: Bytes| Footer::decode(object, &bytes).map(Arc::new);
        self.read(object, object.footer_range(), decode)
    }

    fn block(
        &self,
        chunk: &Object,
        block: &Span,
        _: &Arc<PartitionShared>,
    ) -> Result<Arc<[Frame]>, TierError> {
        let decode = |bytes| decode_block(chunk, block, bytes).map(Arc::from);
        self.read(chunk, chunk.range_of(block), decode)
    }
}
