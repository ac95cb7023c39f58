//! What is written to partitions and read from them.

use bytes::Bytes;
use uuid::Uuid;

use crate::{ErrorCode, RecordBatches};

requests! {
    /// Appends one record batch to each of some partitions. With `acks` 0 there is no response.
    ProduceRequest {
        transactional_id: Option<String>,
        /// 0: no response; 1: the leader has written it; -1: all replicas in sync have.
        acks: i16,
        timeout_ms: i32,
        topic_data: Vec<TopicProduceData>,
    }
    TopicProduceData {
        name: String [0..=12],
        topic_id: Uuid [13..],
        partition_data: Vec<PartitionProduceData>,
    }
    PartitionProduceData {
        index: i32,
        records: Option<Bytes>,
    }
}

responses! {
    ProduceResponse {
        responses: Vec<TopicProduceResponse>,
        throttle_time_ms: i32,
        0 => node_endpoints: Vec<NodeEndpoint> [10.., ignorable],
    }
    TopicProduceResponse {
        name: String [0..=12, ignorable],
        topic_id: Uuid [13.., ignorable],
        partition_responses: Vec<PartitionProduceResponse>,
    }
    PartitionProduceResponse {
        index: i32,
        error_code: ErrorCode,
        base_offset: i64,
        log_append_time_ms: i64 = -1,
        log_start_offset: i64 [5.., ignorable] = -1,
        record_errors: Vec<BatchIndexAndErrorMessage> [8.., ignorable],
        error_message: Option<String> [8.., ignorable],
        0 => current_leader: LeaderIdAndEpoch [10.., ignorable],
    }
    BatchIndexAndErrorMessage {
        batch_index: i32,
        batch_index_error_message: Option<String>,
    }
    LeaderIdAndEpoch {
        leader_id: i32 = -1,
        leader_epoch: i32 = -1,
    }
    NodeEndpoint {
        node_id: i32,
        host: String,
        port: i32,
        rack: Option<String>,
    }
}

requests! {
    /// Reads record batches from partitions, and waits for them if told to.
    FetchRequest {
        replica_id: i32 [0..=14] = -1,
        max_wait_ms: i32,
        min_bytes: i32,
        max_bytes: i32 = i32::MAX,
        /// 0: all records; 1: no records of open or aborted transactions.
        isolation_level: i8,
        session_id: i32 [7..],
        /// 0 opens a session, -1 closes it or goes without.
        session_epoch: i32 [7..] = -1,
        topics: Vec<FetchTopic>,
        forgotten_topics_data: Vec<ForgottenTopic> [7..],
        rack_id: String [11..],
        0 => cluster_id: Option<String> [12..],
        1 => replica_state: FetchRequestReplicaState [15..],
    }
    FetchRequestReplicaState {
        replica_id: i32 = -1,
        replica_epoch: i64 = -1,
    }
    FetchTopic {
        topic: String [0..=12],
        topic_id: Uuid [13..],
        partitions: Vec<FetchPartition>,
    }
    FetchPartition {
        partition: i32,
        /// The epoch that the client believes in, or -1 for no check.
        current_leader_epoch: i32 [9..] = -1,
        fetch_offset: i64,
        last_fetched_epoch: i32 [12..] = -1,
        log_start_offset: i64 [5..] = -1,
        partition_max_bytes: i32,
        0 => replica_directory_id: Uuid [17..],
        1 => high_watermark: i64 [18..] = i64::MAX,
    }
    ForgottenTopic {
        topic: String [7..=12],
        topic_id: Uuid [13..],
        partitions: Vec<i32>,
    }
}

responses! {
    FetchResponse {
        throttle_time_ms: i32,
        error_code: ErrorCode [7.., ignorable],
        /// 0: there is no session, and the next request must be whole again.
        session_id: i32 [7..],
        responses: Vec<FetchableTopicResponse>,
        0 => node_endpoints: Vec<NodeEndpoint> [16.., ignorable],
    }
    FetchableTopicResponse {
        topic: String [0..=12, ignorable],
        topic_id: Uuid [13.., ignorable],
        partitions: Vec<FetchResponsePartition>,
    }
    FetchResponsePartition {
        partition_index: i32,
        error_code: ErrorCode,
        high_watermark: i64,
        last_stable_offset: i64 = -1,
        log_start_offset: i64 [5.., ignorable] = -1,
        aborted_transactions: Option<Vec<AbortedTransaction>>,
        preferred_read_replica: i32 [11..] = -1,
        records: RecordBatches,
        0 => diverging_epoch: DivergingEpoch [12..],
        1 => current_leader: LeaderIdAndEpoch [12.., ignorable],
        2 => snapshot_id: FetchSnapshotId [12..],
    }
    DivergingEpoch {
        epoch: i32 = -1,
        end_offset: i64 = -1,
    }
    FetchSnapshotId {
        end_offset: i64 = -1,
        epoch: i32 = -1,
    }
    AbortedTransaction {
        producer_id: i64,
        first_offset: i64,
    }
}

requests! {
    /// Asks for the offset that belongs to a time, or for the ends of partitions.
    ListOffsetsRequest {
        replica_id: i32,
        /// 0: all records; 1: no records of open or aborted transactions.
        isolation_level: i8 [2..],
        topics: Vec<ListOffsetsTopic>,
        timeout_ms: i32 [10..],
    }
    ListOffsetsTopic {
        name: String,
        partitions: Vec<ListOffsetsPartition>,
    }
    ListOffsetsPartition {
        partition_index: i32,
        current_leader_epoch: i32 [4..] = -1,
        /// -1: the end; -2: the beginning; -3: the record with the largest timestamp; -4 and -5: of
        /// tiered storage.
        timestamp: i64,
        max_num_offsets: i32 [0..=0] = 1,
    }
}

responses! {
    ListOffsetsResponse {
        throttle_time_ms: i32 [2.., ignorable],
        topics: Vec<ListOffsetsTopicResponse>,
    }
    ListOffsetsTopicResponse {
        name: String,
        partitions: Vec<ListOffsetsPartitionResponse>,
    }
    ListOffsetsPartitionResponse {
        partition_index: i32,
        error_code: ErrorCode,
        old_style_offsets: Vec<i64> [0..=0],
        timestamp: i64 [1.., ignorable] = -1,
        offset: i64 [1.., ignorable] = -1,
        leader_epoch: i32 [4.., ignorable] = -1,
    }
}

requests! {
    /// Asks where the records of a leader's epoch end, to find out whether a log was truncated.
    OffsetForLeaderEpochRequest {
        replica_id: i32 [3..] = -2,
        topics: Vec<OffsetForLeaderTopic>,
    }
    OffsetForLeaderTopic {
        topic: String,
        partitions: Vec<OffsetForLeaderPartition>,
    }
    OffsetForLeaderPartition {
        partition: i32,
        current_leader_epoch: i32 = -1,
        leader_epoch: i32,
    }
}

responses! {
    OffsetForLeaderEpochResponse {
        throttle_time_ms: i32,
        topics: Vec<OffsetForLeaderTopicResult>,
    }
    OffsetForLeaderTopicResult {
        topic: String,
        partitions: Vec<EpochEndOffset>,
    }
    EpochEndOffset {
        error_code: ErrorCode,
        partition: i32,
        leader_epoch: i32 = -1,
        end_offset: i64 = -1,
    }
}

requests! {
    /// Deletes the records before an offset.
    DeleteRecordsRequest {
        topics: Vec<DeleteRecordsTopic>,
        timeout_ms: i32,
    }
    DeleteRecordsTopic {
        name: String,
        partitions: Vec<DeleteRecordsPartition>,
    }
    DeleteRecordsPartition {
        partition_index: i32,
        offset: i64,
    }
}

responses! {
    DeleteRecordsResponse {
        throttle_time_ms: i32,
        topics: Vec<DeleteRecordsTopicResult>,
    }
    DeleteRecordsTopicResult {
        name: String,
        partitions: Vec<DeleteRecordsPartitionResult>,
    }
    DeleteRecordsPartitionResult {
        partition_index: i32,
        low_watermark: i64,
        error_code: ErrorCode,
    }
}
