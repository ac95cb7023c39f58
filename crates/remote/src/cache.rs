//! Loads footers and blocks for readers, and keeps them in memory. A cache on the disk would
//! compete with the journal.

use std::fmt;
use std::ops::Range;
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use highwater_partition::remote::{Footer, Object, Span, decode_block};
use highwater_partition::{PartitionShared, Tier, TierError};
use highwater_proto::task::spawn_on;
use highwater_storage::mutex::lock;
use highwater_storage::{Frame, Offset};
use tokio::runtime::Handle;
use tracing::debug;

use crate::bucket::{Bucket, Client, Error};
use crate::slots::{Part, Slots};

/// Footers get this fraction of the memory.
const FOOTERS_PART: u64 = 8;
/// So many footers fit, however large they are. A read needs those of all levels together.
const FOOTERS_AT_LEAST: u64 = 8;
/// The least that a footer and a block count, which bounds their number.
const LEAST_FOOTER_BYTES: u64 = 4 << 10;
const LEAST_BLOCK_BYTES: u64 = 64 << 10;
/// A decoded footer is at most about so many times as large as it is stored.
const FOOTER_GROWTH: u64 = 4;
/// How long a load is tried again before its readers get an error.
const PATIENCE: Duration = Duration::from_secs(30);
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const LONGEST_PAUSE: Duration = Duration::from_secs(2);
const TICK: Duration = Duration::from_secs(1);

/// See the module's documentation.
pub struct Cache {
    footers: Arc<Loader<FooterOf>>,
    blocks: Arc<Loader<BlockOf>>,
    most_footer_bytes: u64,
    /// The loads run on its threads.
    _bucket: Arc<Bucket>,
}

/// The parts of one kind.
struct Loader<P: Part> {
    slots: Mutex<Slots<P>>,
    client: Arc<Client>,
    handle: Handle,
}

/// A part of an object in the bucket.
trait Stored: Part<Key: Send, Value: Send, Reader = Reader> + Send + Sync + 'static {
    fn object(&self) -> &Object;
    fn range(&self) -> Range<u64>;
    fn decode(&self, bytes: Bytes) -> Result<Self::Value, String>;
}

/// The partition whose readers wait.
#[derive(Clone)]
struct Reader(Weak<PartitionShared>);

/// With the most that it counts.
#[derive(Clone)]
struct FooterOf(Object, u64);

#[derive(Clone)]
struct BlockOf(Object, Span);

impl Cache {
    /// A cache of `bytes` for `bucket`.
    pub fn new(bucket: Arc<Bucket>, bytes: u64) -> Self {
        let footers = Loader::new(&bucket, bytes / FOOTERS_PART);
        let blocks = Loader::new(&bucket, bytes - bytes / FOOTERS_PART);
        let ticking = (Arc::clone(&footers), Arc::clone(&blocks));
        spawn_on(&bucket.handle, async move {
            loop {
                tokio::time::sleep(TICK).await;
                wake(ticking.0.change(Slots::tick));
                wake(ticking.1.change(Slots::tick));
            }
        });
        Self {
            footers,
            blocks,
            most_footer_bytes: (bytes / FOOTERS_PART / FOOTERS_AT_LEAST).max(LEAST_FOOTER_BYTES),
            _bucket: bucket,
        }
    }
}

impl fmt::Debug for Cache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cache").finish_non_exhaustive()
    }
}

impl Tier for Cache {
    fn footer(
        &self,
        object: &Object,
        reader: &Arc<PartitionShared>,
    ) -> Result<Arc<Footer>, TierError> {
        let part = FooterOf(object.clone(), self.most_footer_bytes);
        self.footers.change(|slots, now| {
            let key = part.key();
            let footer = slots.ask(part, Reader(Arc::downgrade(reader)), now)?;
            slots.release(key, now);
            Ok(footer)
        })
    }

    fn block(
        &self,
        chunk: &Object,
        block: &Span,
        reader: &Arc<PartitionShared>,
    ) -> Result<Arc<[Frame]>, TierError> {
        let (part, reader) = (
            BlockOf(chunk.clone(), block.clone()),
            Arc::downgrade(reader),
        );
        (self.blocks).change(|slots, now| slots.ask(part, Reader(reader), now))
    }

    fn release(&self, chunk: &Object, block: &Span) {
        let key = BlockOf(chunk.clone(), block.clone()).key();
        self.blocks.change(|slots, now| slots.release(key, now));
    }

    fn prefetch(&self, chunk: &Object, block: &Span, reader: &Arc<PartitionShared>) -> bool {
        let part = BlockOf(chunk.clone(), block.clone());
        let reader = Reader(Arc::downgrade(reader));
        (self.blocks).change(|slots, now| slots.prefetch(part, reader, now))
    }
}

impl<P: Stored> Loader<P> {
    fn new(bucket: &Bucket, bytes: u64) -> Arc<Self> {
        Arc::new(Self {
            slots: Mutex::new(Slots::new(bytes)),
            client: Arc::clone(&bucket.client),
            handle: bucket.handle.clone(),
        })
    }

    /// Changes the slots, and begins the loads that are due then.
    fn change<T>(self: &Arc<Self>, change: impl FnOnce(&mut Slots<P>, Instant) -> T) -> T {
        let mut slots = lock(&self.slots);
        let (result, due) = (change(&mut slots, Instant::now()), slots.take_due());
        drop(slots);
        for part in due {
            spawn_on(&self.handle, Arc::clone(self).load(part));
        }
        result
    }

    async fn load(self: Arc<Self>, part: P) {
        let (outcome, lost) = match self.read(&part).await {
            Ok(value) => (Ok(value), None),
            Err(Error::Lost(lost)) => {
                let offsets = lost.object.span.offsets.clone();
                (Err(TierError::Lost(offsets)), Some(lost))
            }
            Err(error) => {
                debug!(object = %part.object(), %error, "a load from object storage failed");
                (Err(TierError::Unavailable), None)
            }
        };
        let readers = self.change(|slots, now| slots.finish(part.key(), outcome, now));
        if let Some(lost) = lost {
            for partition in readers.iter().filter_map(|reader| reader.0.upgrade()) {
                partition.set_lost_object(Some((*lost).clone()));
            }
        }
        wake(readers);
    }

    async fn read(&self, part: &P) -> Result<P::Value, Error> {
        let (client, range) = (&self.client, part.range());
        let (by, mut pause) = (Instant::now() + PATIENCE.min(client.timeout), FIRST_PAUSE);
        loop {
            let decode = |bytes: Bytes| {
                client.metrics.loaded_bytes.inc_by(bytes.len() as u64);
                part.decode(bytes)
            };
            let read = client
                .read(&client.loads, part.object(), range.clone(), decode)
                .await;
            let failure = match &read {
                Err(Error::Unavailable(reason)) => Some(reason.as_str()),
                _ => None,
            };
            client.note_load(part.object(), failure);
            match read {
                Err(Error::Unavailable(_)) if Instant::now() < by => {}
                ended => return ended,
            }
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(LONGEST_PAUSE);
        }
    }
}

fn wake(readers: Vec<Reader>) {
    for partition in readers.iter().filter_map(|reader| reader.0.upgrade()) {
        partition.wake_readers();
    }
}

impl PartialEq for Reader {
    fn eq(&self, other: &Self) -> bool {
        self.0.ptr_eq(&other.0)
    }
}

impl Part for FooterOf {
    type Key = (u64, Offset);
    type Value = Arc<Footer>;
    type Reader = Reader;

    fn key(&self) -> Self::Key {
        (self.0.name.random, self.0.span.offsets.start)
    }

    fn bytes(&self) -> u64 {
        let Range { start, end } = self.range();
        ((end - start) * FOOTER_GROWTH).clamp(LEAST_FOOTER_BYTES, self.1)
    }
}

impl Stored for FooterOf {
    fn object(&self) -> &Object {
        &self.0
    }

    fn range(&self) -> Range<u64> {
        self.0.footer_range()
    }

    fn decode(&self, bytes: Bytes) -> Result<Arc<Footer>, String> {
        Footer::decode(&self.0, &bytes).map(Arc::new)
    }
}

impl Part for BlockOf {
    type Key = (u64, Offset);
    type Value = Arc<[Frame]>;
    type Reader = Reader;

    fn key(&self) -> Self::Key {
        (self.0.name.random, self.1.offsets.start)
    }

    fn bytes(&self) -> u64 {
        (self.1.size() + self.1.frames * size_of::<Frame>() as u64).max(LEAST_BLOCK_BYTES)
    }
}

impl Stored for BlockOf {
    fn object(&self) -> &Object {
        &self.0
    }

    fn range(&self) -> Range<u64> {
        self.0.range_of(&self.1)
    }

    fn decode(&self, bytes: Bytes) -> Result<Arc<[Frame]>, String> {
        decode_block(&self.0, &self.1, bytes).map(Arc::from)
    }
}
