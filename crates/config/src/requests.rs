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
        /// Bytes that all requests in flight and the answers to them may hold at once. A request
        /// that does not fit is refused; a stream that does not fit is paused.
        pub memory_bytes: u64 = 256 << 20;
        /// Largest message of any method but the produce ones. Such messages hold names and
        /// numbers, so a larger one is a mistake.
        pub max_control_bytes: u32 = 4 << 20, in 1024..=1 << 30;
        /// Largest gRPC produce message: the largest batch plus room for the rest of the message.
        /// Below its default it also limits the batches of Kafka's clients, whatever the
        /// `max.message.bytes` of their topic.
        pub max_produce_bytes: u32 = DEFAULT_PRODUCE_BYTES, in 1024..=1 << 30;
        /// Messages and strings inside one message. Each takes up to some hundred bytes when
        /// decoded, but may take only two when sent, so the size alone does not bound the memory.
        pub max_elements: u32 = 200_000, in 16..=1 << 24;
        /// Longest time a unary call may take, so that none holds its memory for ever; a client's
        /// own deadline may be shorter.
        pub timeout_ms: u32 = 60_000, in 100..=3_600_000;
        /// Longest time a stream waits for memory before it is refused, so that its client learns
        /// of the overload.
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
        /// How long to wait for an acknowledgement if the request sets no timeout. Long enough for
        /// an election and a slow disk.
        pub default_timeout_ms: u32 = 30_000;
        /// Longest wait for an acknowledgement that a request may name. Below
        /// `requests.timeout_ms`, so that the answer still gets out.
        pub max_timeout_ms: u32 = 50_000;
        /// Batches in one message. Each is decided and answered by itself.
        pub max_items: usize = 4_096, in 1..=1 << 20;
        /// Bytes that a stream has sent and that are not acknowledged yet; the stream is read no
        /// further above that.
        pub max_stream_bytes: u64 = 32 << 20;
        /// The same for one partition of a stream; further batches to it are refused, so that one
        /// stuck partition does not hold up the others.
        pub max_partition_bytes: u64 = 24 << 20;
        /// Batches of a stream that are not acknowledged yet; the stream is read no further above
        /// that.
        pub max_stream_batches: usize = 16_384;
        /// Records in one batch. A header can claim any count, and readers allocate memory by it.
        pub max_batch_records: u32 = 1 << 20, in 1..=1 << 24;
        /// Bytes of a record's key, compressed or not. By default only the batch limits it, as in
        /// Kafka.
        pub max_key_bytes: u32 = 1 << 30, in 1..=1 << 30;
        /// Headers of one record, compressed or not. Each takes memory in every client that decodes
        /// it, so a whole batch may have no more than fit into its topic's `max.message.bytes`
        /// uncompressed, or 1048576 if that is more.
        pub max_headers: u32 = 1 << 23, in 0..=1 << 23;
        /// Bytes of all headers of one record, compressed or not. By default only the batch limits
        /// them, as in Kafka.
        pub max_header_bytes: u32 = 1 << 30, in 0..=1 << 30;
        /// Bytes that the records of a batch may take when they are decompressed. If
        /// `fetch.max_decompressed_bytes` is larger, that limit applies. By default consumers
        /// accept at most 64 MiB, and a larger batch would block them.
        pub max_decompressed_bytes: u32 = 64 << 20, in 1..=1 << 30;
        /// Compressed batches that are decompressed at once, to check that consumers can read them.
        /// Each takes a core, and memory for a few chunks of the batch or for its largest record.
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
        /// Bytes of one partition in an answer if the request sets no limit. Keeps one busy
        /// partition from filling the answer.
        pub default_partition_bytes: u32 = 1 << 20;
        /// Most bytes of batches that one answer may hold; a request may ask for less. One batch
        /// may be larger.
        pub max_bytes: u32 = 50 << 20;
        /// Longest wait for new records that a request may name. Shorter than what proxies and load
        /// balancers cut off.
        pub max_wait_ms: u32 = 30_000;
        /// How long a request waits for a partition to elect its leader, regardless of the
        /// request's own wait time. After a start, a partition holds its election when it is first
        /// needed. A Kafka fetch that has records of other partitions waits 200 ms.
        pub leader_wait_ms: u32 = 2_000;
        /// Partitions in one request or assignment. Each is looked up and waited for.
        pub max_partitions: usize = 100_000, in 1..=1 << 20;
        /// Memory for the fetch sessions of Kafka's clients, which take about 500 bytes for each
        /// partition. One may take half of what the others leave; a client without one sends full
        /// requests. Half of it may go to remembering those. 0 turns both off.
        pub session_memory_bytes: u64 = 128 << 20, in 0..=1 << 40;
        /// Share sessions of Kafka's clients on this broker: one for each member of a share group
        /// that takes records here. Further members wait for a place. A user who has logged in gets
        /// three quarters of what the others leave.
        pub max_share_sessions: usize = 10_000, in 1..=1 << 20;
        /// Memory for share sessions, which take about 500 bytes for each partition. A member whose
        /// session does not fit waits too. It is divided among users in the same way.
        pub share_session_memory_bytes: u64 = 128 << 20, in 0..=1 << 40;
        /// Bytes that a batch may take when the broker decompresses it for a client that wants
        /// plain records.
        pub max_decompressed_bytes: u32 = 64 << 20;
        /// Reads from disk at once. More keeps more of a fast disk busy; each holds a thread while
        /// it waits.
        pub read_threads: usize = 8, in 1..=512;
        /// Reads from disk waiting for a thread; further ones are refused, since they would be
        /// answered too late.
        pub max_queued_reads: usize = 1_024, in 1..=1 << 20;
        /// Credit in bytes that one subscription may have outstanding: what a subscriber has
        /// promised to take.
        pub max_credit_bytes: u64 = 1 << 30, in 1..=1 << 40;
        /// Bytes of batches in one pushed message: what a subscriber that reads slowly can make the
        /// broker hold.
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
        /// Offset lookups in one request. Each lookup by time reads one batch.
        pub max_items: usize = 100_000, in 1..=1 << 20;
    }
}

settings! {
    /// Limits of administration and metadata.
    pub struct AdminConfig {
        /// Names in one metadata request, which is answered at one go.
        pub max_names: usize = 10_000, in 1..=1 << 20;
        /// Partitions in one trim request, each of which is a write of its own.
        pub max_items: usize = 10_000, in 1..=1 << 20;
        /// Configs in one create or alter request. The default is more than a topic has.
        pub max_configs: usize = 256, in 1..=1 << 16;
        /// Longest wait until the partitions of a new topic have leaders, so that its creator can
        /// produce at once. The topic is created even if the wait runs out; its partitions then
        /// elect leaders as soon as they can.
        pub leader_wait_ms: u32 = 30_000;
        /// Metadata watches at once; each holds one version of the metadata.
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
