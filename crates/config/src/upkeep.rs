//! Topics, shards, storage and periodic work.

use highwater_consensus as raft;

use super::check::{Bound, Check};
use super::setting::settings;

settings! {
    /// Defaults and limits of topics.
    pub struct TopicsConfig {
        /// Default number of partitions of a new topic. A single partition keeps all records in
        /// order.
        pub default_partitions: u32 = 1;
        /// Default replication factor of a new topic. 0 means three replicas, or one on each broker
        /// if the cluster has fewer than three brokers.
        pub default_replication_factor: u32 = 0, in 0..=15;
        /// Maximum number of partitions of one topic, so that a typo does not use up
        /// `max_partitions`.
        pub max_partitions_per_topic: u32 = 10_000;
        /// Maximum number of partitions of all topics together. Each partition uses memory and
        /// files on its brokers.
        pub max_partitions: u32 = 100_000, in 1..=1 << 24;
        /// Maximum number of topics. Each topic uses memory in the metadata of every broker and
        /// client.
        pub max_topics: u32 = 50_000, in 1..=1 << 24;
        /// Maximum number of idempotent producers that one partition tracks. Each producer uses
        /// about 300 bytes in memory and in every snapshot. At the limit, the producer that has
        /// been idle longest is evicted.
        pub max_producers: usize = 10_000, in 1..=1 << 24;
        /// Maximum number of idempotent producers that all replicas on a broker track, counting a
        /// producer once per partition. The broker also keeps entries for five times as many
        /// evicted producers. Both kinds together use about 600 bytes of memory per tracked
        /// producer. At the limit, a partition can grow only to an equal share of the limit, and
        /// then evicts producers as it does at `max_producers`.
        pub max_producers_per_broker: usize = 2_000_000, in 1..=1 << 32;
        /// Idle time after which a partition forgets an idempotent producer. The default is longer
        /// than any client retries a batch.
        pub producer_expiration_ms: u64 = 24 * 3_600_000, in 1..=365 * 86_400_000;
        /// Shorter idle time that replaces `producer_expiration_ms` when a partition is nearly
        /// full, so that short-lived producers free capacity for others. It applies while more than
        /// three quarters of `max_producers` is in use, or more than three quarters of the
        /// partition's share on a broker that has reached `max_producers_per_broker`.
        pub producer_expiration_min_ms: u64 = 15 * 60_000;
    }
}

impl TopicsConfig {
    pub(super) fn check(&self, check: &mut Check) {
        check.within(
            "topics.max_partitions_per_topic",
            self.max_partitions_per_topic,
            1,
            Bound::of("topics.max_partitions", self.max_partitions),
        );
        check.within(
            "topics.default_partitions",
            self.default_partitions,
            1,
            Bound::of(
                "topics.max_partitions_per_topic",
                self.max_partitions_per_topic,
            ),
        );
        check.within(
            "topics.producer_expiration_min_ms",
            self.producer_expiration_min_ms,
            1,
            Bound::of("topics.producer_expiration_ms", self.producer_expiration_ms),
        );
    }
}

settings! {
    /// The threads that own the partitions.
    pub struct ShardsConfig {
        /// Number of shard threads. 0 means one thread per two cores, at least 1 and at most 16.
        /// The other cores serve requests.
        pub threads: usize = 0, in 0..=256;
        /// Maximum number of requests queued for one shard. Further requests are rejected, because
        /// their clients would time out first.
        pub mailbox_requests: usize = 65_536, in 16..=1 << 24;
        /// Maximum total size of the requests queued for one shard. Further requests are rejected,
        /// because queued requests hold memory.
        pub mailbox_bytes: usize = 128 << 20, in 1 << 20..=1 << 40;
        /// Maximum bytes that one produce stream or Kafka connection may add to one disk sync, per
        /// shard, while other producers are also writing. A batch counts as at least 4 KiB. A lower
        /// value keeps the latency of the other producers lower. A higher value gives a fast
        /// producer more throughput on a disk with slow syncs.
        pub fair_share_bytes: usize = raft::Config::default().fair_share_bytes, in 4096..=1 << 40;
        /// Maximum time for which a shard collects batches of up to 32 KiB, so that they share a
        /// disk sync. This saves CPU time and disk writes. The shard collects only while such
        /// batches keep arriving, and for no longer than three syncs take. With 0, each batch is
        /// processed immediately.
        pub gather_ms: u32 = 2, in 0..=100;
        /// Maximum bytes that one partition may have proposed but not yet committed. Further
        /// batches are rejected until the disk, or a majority of the replicas, catches up.
        pub max_uncommitted_bytes: u64 = 64 << 20, in 1 << 20..=1 << 40;
        /// How far a replica may lag and still catch up entry by entry, provided that its leader
        /// has all the entries. A replica that lacks more than this, and more than half of the log,
        /// gets a full copy of the log instead, which writes each byte only
        /// once.
        pub seeding_bytes: u64 = 256 << 20, in 1..=1 << 50;
    }
}

impl ShardsConfig {
    /// Threads to start.
    #[must_use]
    pub fn thread_count(&self) -> usize {
        if self.threads > 0 {
            return self.threads;
        }
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        (cores / 2).clamp(1, 16)
    }
}

/// What sizes of files in the data directory are multiples of.
const BLOCK_BYTES: u64 = 4096;

settings! {
    /// The data directory.
    pub struct StorageConfig {
        /// Size of a journal file. Larger files are rolled less often. Each file is preallocated.
        pub journal_file_bytes: u64 = highwater_storage::Config::default().journal_file_bytes,
            in 16_384..=1 << 40;
        /// A storage checkpoint is due when this many bytes have been written since the last
        /// checkpoint. At twice this amount, writes wait. This setting bounds how long the broker
        /// takes to start.
        pub checkpoint_interval_bytes: u64 =
            highwater_storage::Config::default().checkpoint_interval_bytes, in 4096..=1 << 40;
        /// Whether a storage checkpoint writes only the logs that have changed since an earlier
        /// checkpoint. This is worthwhile when a broker has thousands of replicas.
        pub differential_checkpoints: bool = false;
        /// When one sync has at least this many bytes for one partition, the bytes are written only
        /// to the partition's segment, and not also to the journal. This needs a separate sync of
        /// the segment, but only half of the disk bandwidth. With 0, all bytes are written twice.
        pub write_once_bytes: u64 = highwater_storage::Config::default().write_once_bytes,
            in 0..=1 << 40;
        /// Free disk space below which produce requests are rejected. Reads, trims and deletes
        /// still work, so that you can free space. Files kept for reuse count as free space. At
        /// least a quarter of `reserve_bytes` or of `journal_file_bytes`, whichever is less, always
        /// stays free for checkpoints.
        pub min_free_bytes: u64 = highwater_storage::Config::default().min_free_bytes,
            in 0..=1 << 50;
        /// Disk space reserved at startup for the journal and checkpoints, so that deletes still
        /// work on a full disk.
        pub reserve_bytes: u64 = highwater_storage::Config::default().reserve_bytes, in 0..=1 << 40;
        /// Total size of the segment files that are kept for reuse, because writing into a recycled
        /// file is cheaper than growing a new file. Only the same topic reuses a file. The files
        /// are released when the disk runs low on free space.
        pub pool_bytes: u64 = highwater_storage::Config::default().pool_bytes, in 0..=1 << 50;
        /// Time within which the bytes of deleted, trimmed and compacted records leave this
        /// broker's files. A busy broker overwrites most of them within the default time, so a
        /// shorter time costs extra writes and checkpoints. With 0, the broker never purges, and
        /// any topic may reuse the segment files of another.
        pub purge_ms: u64 = 600_000, in 0..=30 * 86_400_000;
        /// If a segment holds both trimmed and live records, a purge copies the live records to a
        /// new file, unless they exceed about this size. The trimmed records then stay until more
        /// of the segment is removed. Retention often ends within a follower's segment, so a higher
        /// limit makes followers write more.
        pub purge_copy_bytes: u64 = 64 << 20, in 0..=1 << 40;
    }
}

impl StorageConfig {
    pub(super) fn check(&self, check: &mut Check) {
        let blocks = [
            ("storage.journal_file_bytes", self.journal_file_bytes),
            ("storage.reserve_bytes", self.reserve_bytes),
        ];
        for (key, bytes) in blocks {
            let is_whole = bytes.is_multiple_of(BLOCK_BYTES);
            check.that(
                key,
                bytes,
                is_whole,
                "a multiple of 4096, the size of a block",
            );
        }
    }

    /// The same for the storage layer.
    #[must_use]
    pub fn to_storage(&self) -> highwater_storage::Config {
        highwater_storage::Config {
            journal_file_bytes: self.journal_file_bytes,
            checkpoint_interval_bytes: self.checkpoint_interval_bytes,
            write_once_bytes: self.write_once_bytes,
            min_free_bytes: self.min_free_bytes,
            reserve_bytes: self.reserve_bytes,
            pool_bytes: self.pool_bytes,
            shares_segment_files: self.purge_ms == 0,
            ..highwater_storage::Config::default()
        }
    }
}

settings! {
    /// What happens by the clock.
    pub struct UpkeepConfig {
        /// Whether this broker deletes records and committed offsets through retention or
        /// compaction. A repair or recovery of the controller turns this setting off for the whole
        /// cluster, so that you can check the topic configs first.
        pub retention: bool = true;
        /// Interval between checks of retention and `segment.ms` on all partitions. Records may
        /// outlive their retention by up to three intervals, plus a twentieth of `retention.ms`.
        /// Data beyond `retention.bytes` is removed within a second.
        pub retention_check_ms: u32 = 60_000, in 10..=86_400_000;
        /// Interval between disk checks. When the disk becomes full or has free space again, a
        /// check logs the change and notifies the other brokers. A check also records when a
        /// failure began.
        pub disk_check_ms: u32 = 1_000, in 10..=3_600_000;
        /// Interval between checks for idle idempotent producers. An expired producer uses memory
        /// for up to this much longer.
        pub producer_check_ms: u32 = 600_000, in 10..=86_400_000;
    }
}
