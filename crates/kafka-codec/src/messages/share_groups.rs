//! Share groups (KIP-932): their members, the records that these take, and their progress.
//!
//! Kafka has withdrawn version 0 of the first four APIs, so their tables begin with version 1.

use uuid::Uuid;

use super::{Assignment, DescribedAssignment, LeaderIdAndEpoch, NodeEndpoint};
use crate::{ErrorCode, RecordBatches};

requests! {
    /// Joins, stays in or leaves a share group. A null field is unchanged from the last heartbeat.
    ShareGroupHeartbeatRequest {
        group_id: String,
        member_id: String,
        /// 0 joins, -1 leaves.
        member_epoch: i32,
        rack_id: Option<String>,
        subscribed_topic_names: Option<Vec<String>>,
    }
}

responses! {
    ShareGroupHeartbeatResponse {
        throttle_time_ms: i32,
        error_code: ErrorCode,
        error_message: Option<String>,
        member_id: Option<String>,
        member_epoch: i32,
        heartbeat_interval_ms: i32,
        assignment: Option<Assignment>,
    }
}

requests! {
    /// Asks for the state and the members of share groups.
    ShareGroupDescribeRequest {
        group_ids: Vec<String>,
        include_authorized_operations: bool,
    }
}

responses! {
    ShareGroupDescribeResponse {
        throttle_time_ms: i32,
        groups: Vec<DescribedShareGroup>,
    }
    DescribedShareGroup {
        error_code: ErrorCode,
        error_message: Option<String>,
        group_id: String,
        group_state: String,
        group_epoch: i32,
        assignment_epoch: i32,
        assignor_name: String,
        members: Vec<DescribedShareGroupMember>,
        authorized_operations: i32 = i32::MIN,
    }
    DescribedShareGroupMember {
        member_id: String,
        rack_id: Option<String>,
        member_epoch: i32,
        client_id: String,
        client_host: String,
        subscribed_topic_names: Vec<String>,
        assignment: DescribedAssignment,
    }
}

requests! {
    /// Acknowledges records, and locks and reads further ones from the partitions of a session.
    ShareFetchRequest {
        group_id: Option<String>,
        member_id: Option<String>,
        /// 0 opens a session, -1 closes it. Each other request has the next number.
        share_session_epoch: i32,
        max_wait_ms: i32,
        min_bytes: i32,
        max_bytes: i32 = i32::MAX,
        max_records: i32,
        batch_size: i32,
        /// 0: whole batches, even beyond `max_records`; 1: no more than that (KIP-1206).
        share_acquire_mode: i8 [2.., ignorable],
        /// Whether it renews locks (KIP-1222). It then takes no records.
        is_renew_ack: bool [2..],
        /// They join the session.
        topics: Vec<ShareTopic>,
        forgotten_topics_data: Vec<ForgottenShareTopic>,
    }
    ShareTopic {
        topic_id: Uuid,
        partitions: Vec<SharePartition>,
    }
    SharePartition {
        partition_index: i32,
        acknowledgement_batches: Vec<AcknowledgementBatch>,
    }
    AcknowledgementBatch {
        first_offset: i64,
        last_offset: i64,
        /// One for all offsets, or one for each. 0: gap; 1: accept; 2: release; 3: reject;
        /// 4: renew.
        acknowledge_types: Vec<i8>,
    }
    ForgottenShareTopic {
        topic_id: Uuid,
        partitions: Vec<i32>,
    }
}

responses! {
    ShareFetchResponse {
        throttle_time_ms: i32,
        error_code: ErrorCode,
        error_message: Option<String>,
        acquisition_lock_timeout_ms: i32,
        responses: Vec<ShareFetchableTopicResponse>,
        node_endpoints: Vec<NodeEndpoint>,
    }
    ShareFetchableTopicResponse {
        topic_id: Uuid,
        partitions: Vec<ShareFetchResponsePartition>,
    }
    ShareFetchResponsePartition {
        partition_index: i32,
        error_code: ErrorCode,
        error_message: Option<String>,
        acknowledge_error_code: ErrorCode,
        acknowledge_error_message: Option<String>,
        current_leader: LeaderIdAndEpoch,
        records: RecordBatches,
        /// Which of the batches' records are locked for the member.
        acquired_records: Vec<AcquiredRecords>,
    }
    AcquiredRecords {
        first_offset: i64,
        last_offset: i64,
        delivery_count: i16,
    }
}

requests! {
    /// Acknowledges records, and takes none.
    ShareAcknowledgeRequest {
        group_id: Option<String>,
        member_id: Option<String>,
        share_session_epoch: i32,
        is_renew_ack: bool [2..],
        topics: Vec<ShareTopic>,
    }
}

responses! {
    ShareAcknowledgeResponse {
        throttle_time_ms: i32,
        error_code: ErrorCode,
        error_message: Option<String>,
        acquisition_lock_timeout_ms: i32 [2.., ignorable],
        responses: Vec<ShareAcknowledgeTopicResponse>,
        node_endpoints: Vec<NodeEndpoint>,
    }
    ShareAcknowledgeTopicResponse {
        topic_id: Uuid,
        partitions: Vec<ShareAcknowledgeResponsePartition>,
    }
    ShareAcknowledgeResponsePartition {
        partition_index: i32,
        error_code: ErrorCode,
        error_message: Option<String>,
        current_leader: LeaderIdAndEpoch,
    }
}

requests! {
    /// Asks how far share groups are.
    DescribeShareGroupOffsetsRequest {
        groups: Vec<DescribeShareGroupOffsetsRequestGroup>,
    }
    DescribeShareGroupOffsetsRequestGroup {
        group_id: String,
        /// Null: all in which the group has a start offset.
        topics: Option<Vec<DescribeShareGroupOffsetsRequestTopic>>,
    }
    DescribeShareGroupOffsetsRequestTopic {
        topic_name: String,
        partitions: Vec<i32>,
    }
}

responses! {
    DescribeShareGroupOffsetsResponse {
        throttle_time_ms: i32,
        groups: Vec<DescribeShareGroupOffsetsResponseGroup>,
    }
    DescribeShareGroupOffsetsResponseGroup {
        group_id: String,
        topics: Vec<DescribeShareGroupOffsetsResponseTopic>,
        error_code: ErrorCode,
        error_message: Option<String>,
    }
    DescribeShareGroupOffsetsResponseTopic {
        topic_name: String,
        topic_id: Uuid,
        partitions: Vec<DescribeShareGroupOffsetsResponsePartition>,
    }
    DescribeShareGroupOffsetsResponsePartition {
        partition_index: i32,
        /// The first offset that is not done; -1: the group has none here.
        start_offset: i64,
        leader_epoch: i32,
        lag: i64 [1.., ignorable] = -1,
        error_code: ErrorCode,
        error_message: Option<String>,
    }
}

requests! {
    /// Lets a share group without members begin again at other offsets.
    AlterShareGroupOffsetsRequest {
        group_id: String,
        topics: Vec<AlterShareGroupOffsetsRequestTopic>,
    }
    AlterShareGroupOffsetsRequestTopic {
        topic_name: String,
        partitions: Vec<AlterShareGroupOffsetsRequestPartition>,
    }
    AlterShareGroupOffsetsRequestPartition {
        partition_index: i32,
        start_offset: i64,
    }
}

responses! {
    AlterShareGroupOffsetsResponse {
        throttle_time_ms: i32,
        error_code: ErrorCode,
        error_message: Option<String>,
        responses: Vec<AlterShareGroupOffsetsResponseTopic>,
    }
    AlterShareGroupOffsetsResponseTopic {
        topic_name: String,
        topic_id: Uuid,
        partitions: Vec<AlterShareGroupOffsetsResponsePartition>,
    }
    AlterShareGroupOffsetsResponsePartition {
        partition_index: i32,
        error_code: ErrorCode,
        error_message: Option<String>,
    }
}

requests! {
    /// Deletes the progress that a share group without members has in some topics.
    DeleteShareGroupOffsetsRequest {
        group_id: String,
        topics: Vec<DeleteShareGroupOffsetsRequestTopic>,
    }
    DeleteShareGroupOffsetsRequestTopic {
        topic_name: String,
    }
}

responses! {
    DeleteShareGroupOffsetsResponse {
        throttle_time_ms: i32,
        error_code: ErrorCode,
        error_message: Option<String>,
        responses: Vec<DeleteShareGroupOffsetsResponseTopic>,
    }
    DeleteShareGroupOffsetsResponseTopic {
        topic_name: String,
        topic_id: Uuid,
        error_code: ErrorCode,
        error_message: Option<String>,
    }
}
