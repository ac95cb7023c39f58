//! What log copies and leaderships need to know of this broker's object storage.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use futures::future::BoxFuture;
use highwater_consensus::GroupId;
use highwater_proto::BrokerId;
use highwater_storage::Offset;

use super::Peers;

/// Looks into the bucket for the source of a log copy.
pub trait BucketCheck: Send + Sync {
    /// The offset, `below` at most, up to which the bucket is found to have the records that this
    /// broker's replica has. A copy may leave them out. Takes 15 seconds at most.
    fn found_below(self: Arc<Self>, group: GroupId, below: Offset) -> BoxFuture<'static, Offset>;
}

/// How this broker stands to the cluster's bucket.
#[derive(Debug, Default)]
pub(super) struct BucketState {
    pub(super) is_readable: AtomicBool,
    pub(super) is_lacking: AtomicBool,
    check: OnceLock<Weak<dyn BucketCheck>>,
}

impl BucketState {
    /// See [`BucketCheck::found_below`].
    pub(super) async fn found_below(&self, group: GroupId, below: Offset) -> Offset {
        match self.check.get().and_then(Weak::upgrade) {
            Some(check) => check.found_below(group, below).await,
            None => Offset(0),
        }
    }
}

impl Peers {
    /// Lets copies of this broker's logs leave out what `check` finds.
    pub fn set_bucket_check(&self, check: Weak<dyn BucketCheck>) {
        self.shared.bucket.check.get_or_init(|| check);
    }

    /// Says whether this broker can read the cluster's bucket, so that its new replicas can do
    /// without what is there, and others that cannot hand it their leaderships.
    pub fn set_reads_bucket(&self, reads: bool) {
        (self.shared.bucket.is_readable).store(reads, Ordering::Relaxed);
    }

    /// Whether this broker's last check has found the cluster's bucket.
    pub fn reads_bucket(&self) -> bool {
        self.shared.bucket.is_readable.load(Ordering::Relaxed)
    }

    /// The same of another broker, by its last report.
    pub fn peer_reads_bucket(&self, broker: BrokerId) -> bool {
        self.shared.liveness().reads_bucket(broker)
    }

    /// Tells the other brokers whether this one cannot serve evicted records, so that they hand it
    /// no leadership.
    pub fn set_lacks_bucket(&self, lacks: bool) {
        (self.shared.bucket.is_lacking).store(lacks, Ordering::Relaxed);
    }

    /// Whether this broker has another bucket or none, and lacks records that are in the cluster's.
    pub fn lacks_bucket(&self) -> bool {
        self.shared.bucket.is_lacking.load(Ordering::Relaxed)
    }
}
