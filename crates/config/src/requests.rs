//! Limits of what clients may ask for.

use std::time::Duration;

use super::check::{Bound, Check};
use super::setting::settings;

/// The default of Kafka's `socket.request.max.bytes`, which clients rely on.
const KAFKA_REQUEST_BYTES: u32 = 100 << 20;
const DEFAULT_PRODUCE_BYTES: u32 = (16 << 20) + (64 << 10);

settings! {
    /// Limits that all requests share.
    pub struct RequestsConfig {
        /// Total memory for all requests in flight and their responses. A request that does not fit
        /// is rejected, and a stream that does not fit is paused.
        pub memory_bytes: u64 = 256 << 20;
        /// Maximum size of a request message, except for produce messages. These messages hold only
        /// names and numbers, so a larger message indicates a mistake.
        pub max_control_bytes: u32 = 4 << 20, in 1024..=1 << 30;
        /// Maximum size of a gRPC produce message, which is the largest batch plus the rest of the
        /// message. A value below the default also limits the batches of Kafka clients, regardless
        /// of the topic's `max.message.bytes`.
        pub max_produce_bytes: u32 = DEFAULT_PRODUCE_BYTES, in 1024..=1 << 30;
        /// Maximum number of nested messages and strings in one message. An element may take only
        /// two bytes on the wire but a few hundred when decoded, so the message size alone does not
        /// bound memory use.
        pub max_elements: u32 = 200_000, in 16..=1 << 24;
        /// The longest time that a unary (non-streaming) call may take, so that no call holds its
        /// memory indefinitely. A client may set a shorter deadline.
        pub timeout_ms: u32 = 60_000, in 100..=3_600_000;
        /// The longest time that a stream waits for memory before it is rejected, so that its
        /// client learns of the overload.
        pub memory_wait_ms: u32 = 10_000, in 1..=3_600_000;
    }
}

impl RequestsConfig {
    /// The longest time of a unary call.
    pub fn timeout(&self) -> Duration {
        Duration::from_millis(u64::from(self.timeout_ms))
    }

    /// The largest Produce request of Kafka's protocol. Its clients put batches for many partitions
    /// into one, and do not split it if it is refused.
    pub fn max_kafka_produce_bytes(&self) -> u32 {
        let affordable = u32::try_from(self.memory_bytes / 2).unwrap_or(u32::MAX);
        (affordable.min(KAFKA_REQUEST_BYTES)).max(self.max_produce_bytes)
    }

    /// The largest batch of any protocol and topic.
    pub fn max_batch_bytes(&self) -> u32 {
        match self.max_produce_bytes {
            ..DEFAULT_PRODUCE_BYTES => self.max_produce_bytes,
            _ => self.max_kafka_produce_bytes(),
        }
    }

    pub(super) fn check(&self, check: &mut Check) {
        let (key, largest) = if self.max_control_bytes > self.max_produce_bytes {
            ("requests.max_control_bytes", self.max_control_bytes)
        } else {
            ("requests.max_produce_bytes", self.max_produce_bytes)
        };
        check.within(
            "requests.memory_bytes",
            self.memory_bytes,
            Bound::derived("twice ", key, 2 * u64::from(largest)),
            1 << 40,
        );
    }
}

settings! {
    /// Limits of produce requests and streams.
    pub struct ProduceConfig {
        /// How long the broker waits for an acknowledgement if the request sets no timeout. The
        /// default is long enough for an election and a slow disk.
        pub default_timeout_ms: u32 = 30_000;
        /// The longest acknowledgement timeout that a request may ask for. Keep this below
        /// `requests.timeout_ms`, so that the response can still be sent.
        pub max_timeout_ms: u32 = 50_000;
        /// Maximum number of batches in one message. Each batch is accepted or rejected separately,
        /// and gets its own result.
        pub max_items: usize = 4_096, in 1..=1 << 20;
        /// Maximum unacknowledged bytes on one produce stream. Above this limit, the broker stops
        /// reading from the stream.
        pub max_stream_bytes: u64 = 32 << 20;
        /// Maximum unacknowledged bytes for one partition on one produce stream. Further batches
        /// for that partition are rejected, so that one stuck partition does not block the others.
        pub max_partition_bytes: u64 = 24 << 20;
        /// Maximum number of unacknowledged batches on one produce stream. Above this limit, the
        /// broker stops reading from the stream.
        pub max_stream_batches: usize = 16_384;
        /// Maximum number of records in one batch. A batch header can claim any count, and readers
        /// allocate memory according to that count.
        pub max_batch_records: u32 = 1 << 20, in 1..=1 << 24;
        /// Maximum size of a record's key, whether or not the batch is compressed. By default, only
        /// the batch size limits the key, as in Kafka.
        pub max_key_bytes: u32 = 1 << 30, in 1..=1 << 30;
        /// Maximum number of headers in one record, whether or not the batch is compressed. Each
        /// header uses memory in every client that decodes it. A whole batch is therefore also
        /// limited to as many headers as fit uncompressed into the topic's `max.message.bytes`, or
        /// to 1048576 if that is more.
        pub max_headers: u32 = 1 << 23, in 0..=1 << 23;
        /// Maximum total size of the headers of one record, whether or not the batch is compressed.
        /// By default, only the batch size limits the headers, as in Kafka.
        pub max_header_bytes: u32 = 1 << 30, in 0..=1 << 30;
        /// Maximum size of a batch's records after decompression. If `fetch.max_decompressed_bytes`
        /// is larger, that limit applies instead. By default, consumers accept at most 64 MiB, and
        /// a larger batch would block them.
        pub max_decompressed_bytes: u32 = 64 << 20, in 1..=1 << 30;
        /// Maximum number of compressed batches that the broker decompresses at the same time, to
        /// check that consumers can read them. Each check uses a core, and memory for a few pieces
        /// of the batch or for its largest record.
        pub check_threads: usize = 4, in 1..=512;
    }
}

impl ProduceConfig {
    pub(super) fn check(&self, check: &mut Check, requests: &RequestsConfig) {
        check.within(
            "produce.max_timeout_ms",
            self.max_timeout_ms,
            1,
            Bound::of("requests.timeout_ms", requests.timeout_ms),
        );
        check.within(
            "produce.default_timeout_ms",
            self.default_timeout_ms,
            1,
            Bound::of("produce.max_timeout_ms", self.max_timeout_ms),
        );
        check.within(
            "produce.max_stream_bytes",
            self.max_stream_bytes,
            Bound::of("requests.max_produce_bytes", requests.max_produce_bytes),
            Bound::of("requests.memory_bytes", requests.memory_bytes),
        );
        check.within(
            "produce.max_partition_bytes",
            self.max_partition_bytes,
            1,
            Bound::of("produce.max_stream_bytes", self.max_stream_bytes),
        );
        check.within(
            "produce.max_stream_batches",
            self.max_stream_batches,
            Bound::of("produce.max_items", self.max_items),
            1 << 24,
        );
    }
}

settings! {
    /// Limits of fetch requests and subscriptions.
    pub struct FetchConfig {
        /// Maximum bytes per partition in a response if the request sets no limit. This keeps one
        /// busy partition from filling the response.
        pub default_partition_bytes: u32 = 1 << 20;
        /// Maximum total size of the batches in one response. A request may ask for less. A single
        /// batch may exceed this limit.
        pub max_bytes: u32 = 50 << 20;
        /// The longest time that a request may ask to wait for new records. The default is shorter
        /// than the timeouts of proxies and load balancers.
        pub max_wait_ms: u32 = 30_000;
        /// How long a request waits for a partition to elect its leader, regardless of the
        /// request's own wait time. After a broker starts, a partition holds its election when it
        /// is first needed. A Kafka fetch that already has records from other partitions waits 200
        /// ms.
        pub leader_wait_ms: u32 = 2_000;
        /// Maximum number of partitions in one request or assignment. The broker has to look up and
        /// wait for each partition.
        pub max_partitions: usize = 100_000, in 1..=1 << 20;
        /// Memory for the fetch sessions of Kafka clients, at about 500 bytes per partition. One
        /// session may use half of the memory that the other sessions are not using. A client
        /// without a session sends full fetch requests, and the broker may use half of this memory
        /// to cache those requests. 0 disables both the sessions and this cache.
        pub session_memory_bytes: u64 = 128 << 20, in 0..=1 << 40;
        /// Maximum number of share sessions of Kafka clients on this broker. Each member of a share
        /// group that acquires records from this broker needs one session. Further members wait
        /// until a session is free. One authenticated user can take at most 75% of the sessions
        /// that other users are not using.
        pub max_share_sessions: usize = 10_000, in 1..=1 << 20;
        /// Memory for share sessions, at about 500 bytes per partition. A member whose session does
        /// not fit has to wait. The memory is divided among users in the same way as
        /// `max_share_sessions`.
        pub share_session_memory_bytes: u64 = 128 << 20, in 0..=1 << 40;
        /// Maximum size of a batch after the broker decompresses it for a client that asks for
        /// decoded records.
        pub max_decompressed_bytes: u32 = 64 << 20;
        /// Maximum number of concurrent disk reads. A higher value makes better use of a fast disk.
        /// Each read occupies a thread while it waits.
        pub read_threads: usize = 8, in 1..=512;
        /// Maximum number of disk reads that wait for a thread. Further reads are rejected, because
        /// their responses would come too late.
        pub max_queued_reads: usize = 1_024, in 1..=1 << 20;
        /// Maximum number of threads that test records for searches. Each keeps a core busy, so a
        /// higher value makes searches faster and leaves less CPU to producers and consumers.
        pub search_threads: usize = 2, in 1..=512;
        /// Maximum flow-control credit that one subscription may have outstanding. Credit is the
        /// number of bytes that the subscriber has promised to accept.
        pub max_credit_bytes: u64 = 1 << 30, in 1..=1 << 40;
        /// Maximum total size of the batches in one message pushed to a subscriber. This bounds the
        /// memory that a slow subscriber can make the broker hold.
        pub push_bytes: u32 = 1 << 20;
    }
}

impl FetchConfig {
    /// How long a request waits for a partition to elect its leader.
    pub fn leader_wait(&self) -> Duration {
        Duration::from_millis(u64::from(self.leader_wait_ms))
    }

    pub(super) fn check(&self, check: &mut Check, requests: &RequestsConfig) {
        let answer = Bound::derived(
            "half of ",
            "requests.memory_bytes",
            (requests.memory_bytes / 2).min(u64::from(u32::MAX)),
        );
        check.within("fetch.max_bytes", self.max_bytes, 1, answer);
        check.within(
            "fetch.default_partition_bytes",
            self.default_partition_bytes,
            1,
            Bound::of("fetch.max_bytes", self.max_bytes),
        );
        check.within(
            "fetch.max_wait_ms",
            self.max_wait_ms,
            0,
            Bound::derived("half of ", "requests.timeout_ms", requests.timeout_ms / 2),
        );
        check.within(
            "fetch.leader_wait_ms",
            self.leader_wait_ms,
            1,
            Bound::derived("half of ", "requests.timeout_ms", requests.timeout_ms / 2),
        );
        check.within(
            "fetch.max_decompressed_bytes",
            self.max_decompressed_bytes,
            1,
            answer,
        );
        check.within(
            "fetch.push_bytes",
            self.push_bytes,
            1,
            Bound::of("fetch.max_bytes", self.max_bytes),
        );
    }
}

settings! {
    /// Limits of offset queries.
    pub struct OffsetsConfig {
        /// Maximum number of offset lookups in one request. Each lookup by timestamp reads one
        /// batch.
        pub max_items: usize = 100_000, in 1..=1 << 20;
    }
}

settings! {
    /// Limits of administration and metadata.
    pub struct AdminConfig {
        /// Maximum number of topic names in one metadata request. The broker builds the whole
        /// response at once.
        pub max_names: usize = 10_000, in 1..=1 << 20;
        /// Maximum number of items in one administrative request, such as the partitions of a trim
        /// or a reassignment.
        pub max_items: usize = 10_000, in 1..=1 << 20;
        /// Maximum number of configs in one create or alter request. The default is more than the
        /// number of configs that a topic has.
        pub max_configs: usize = 256, in 1..=1 << 16;
        /// How long the creation of a topic waits for its partitions to have leaders, so that the
        /// client can produce immediately. The topic is created even if the wait times out. Its
        /// partitions then elect leaders as soon as they can.
        pub leader_wait_ms: u32 = 30_000;
        /// Maximum number of concurrent metadata watches. Each watch holds one version of the
        /// metadata in memory.
        pub max_watches: usize = 4_096, in 1..=1 << 20;
    }
}

impl AdminConfig {
    pub(super) fn check(&self, check: &mut Check, requests: &RequestsConfig) {
        check.within(
            "admin.leader_wait_ms",
            self.leader_wait_ms,
            1,
            Bound::of("requests.timeout_ms", requests.timeout_ms),
        );
    }
}
