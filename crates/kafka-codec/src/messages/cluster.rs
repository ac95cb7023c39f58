//! Messages about a cluster's composition and its brokers' capabilities.

use uuid::Uuid;

use crate::ErrorCode;

requests! {
    /// Asks which APIs the broker serves in which versions. Most clients begin with it.
    ApiVersionsRequest {
        client_software_name: String [3..],
        client_software_version: String [3..],
        cluster_id: Option<String> [5..],
        node_id: i32 [5..] = -1,
    }
}

responses! {
    ApiVersionsResponse {
        error_code: ErrorCode,
        api_keys: Vec<ApiVersion>,
        throttle_time_ms: i32 [1.., ignorable],
        0 => supported_features: Vec<SupportedFeatureKey> [3.., ignorable],
        1 => finalized_features_epoch: i64 [3.., ignorable] = -1,
        2 => finalized_features: Vec<FinalizedFeatureKey> [3.., ignorable],
        3 => zk_migration_ready: bool [3.., ignorable],
    }
    ApiVersion {
        api_key: i16,
        min_version: i16,
        max_version: i16,
    }
    SupportedFeatureKey {
        name: String,
        min_version: i16,
        max_version: i16,
    }
    FinalizedFeatureKey {
        name: String,
        max_version_level: i16,
        min_version_level: i16,
    }
}

requests! {
    /// Asks for the brokers and for the leaders of topics' partitions.
    MetadataRequest {
        /// Null, and in version 0 the empty list, means all topics.
        topics: Option<Vec<MetadataRequestTopic>> [null 1..],
        allow_auto_topic_creation: bool [4..] = true,
        include_cluster_authorized_operations: bool [8..=10],
        include_topic_authorized_operations: bool [8..],
    }
    MetadataRequestTopic {
        topic_id: Uuid [10..],
        name: Option<String> [null 10..],
    }
}

responses! {
    MetadataResponse {
        throttle_time_ms: i32 [3.., ignorable],
        brokers: Vec<MetadataResponseBroker>,
        cluster_id: Option<String> [2.., ignorable],
        controller_id: i32 [1.., ignorable] = -1,
        topics: Vec<MetadataResponseTopic>,
        cluster_authorized_operations: i32 [8..=10, ignorable] = i32::MIN,
        error_code: ErrorCode [13.., ignorable],
    }
    MetadataResponseBroker {
        node_id: i32,
        host: String,
        port: i32,
        rack: Option<String> [1.., ignorable],
    }
    MetadataResponseTopic {
        error_code: ErrorCode,
        name: Option<String> [null 12..],
        topic_id: Uuid [10.., ignorable],
        is_internal: bool [1.., ignorable],
        partitions: Vec<MetadataResponsePartition>,
        topic_authorized_operations: i32 [8.., ignorable] = i32::MIN,
    }
    MetadataResponsePartition {
        error_code: ErrorCode,
        partition_index: i32,
        leader_id: i32,
        leader_epoch: i32 [7.., ignorable] = -1,
        replica_nodes: Vec<i32>,
        isr_nodes: Vec<i32>,
        offline_replicas: Vec<i32> [5.., ignorable],
    }
}

requests! {
    /// Asks for the partitions of topics, page by page.
    DescribeTopicPartitionsRequest {
        topics: Vec<DescribeTopicPartitionsTopic>,
        response_partition_limit: i32 = 2000,
        cursor: Option<DescribeTopicPartitionsCursor>,
    }
    DescribeTopicPartitionsTopic {
        name: String,
    }
    DescribeTopicPartitionsCursor {
        topic_name: String,
        partition_index: i32,
    }
}

responses! {
    DescribeTopicPartitionsResponse {
        throttle_time_ms: i32,
        topics: Vec<DescribeTopicPartitionsResponseTopic>,
        next_cursor: Option<DescribeTopicPartitionsNextCursor>,
    }
    DescribeTopicPartitionsResponseTopic {
        error_code: ErrorCode,
        name: Option<String>,
        topic_id: Uuid,
        is_internal: bool,
        partitions: Vec<DescribeTopicPartitionsResponsePartition>,
        topic_authorized_operations: i32 = i32::MIN,
    }
    DescribeTopicPartitionsResponsePartition {
        error_code: ErrorCode,
        partition_index: i32,
        leader_id: i32,
        leader_epoch: i32 = -1,
        replica_nodes: Vec<i32>,
        isr_nodes: Vec<i32>,
        eligible_leader_replicas: Option<Vec<i32>>,
        last_known_elr: Option<Vec<i32>>,
        offline_replicas: Vec<i32>,
    }
    DescribeTopicPartitionsNextCursor {
        topic_name: String,
        partition_index: i32,
    }
}

requests! {
    /// Asks for the brokers and the controller.
    DescribeClusterRequest {
        include_cluster_authorized_operations: bool,
        endpoint_type: i8 [1..] = 1,
        include_fenced_brokers: bool [2..],
    }
}

responses! {
    DescribeClusterResponse {
        throttle_time_ms: i32,
        error_code: ErrorCode,
        error_message: Option<String>,
        endpoint_type: i8 [1.., ignorable] = 1,
        cluster_id: String,
        controller_id: i32 = -1,
        brokers: Vec<DescribeClusterBroker>,
        cluster_authorized_operations: i32 = i32::MIN,
    }
    DescribeClusterBroker {
        broker_id: i32,
        host: String,
        port: i32,
        rack: Option<String>,
        is_fenced: bool [2.., ignorable],
    }
}

requests! {
    /// Asks how far the voters and observers of the metadata's log are.
    DescribeQuorumRequest {
        topics: Vec<QuorumRequestTopic>,
    }
    QuorumRequestTopic {
        topic_name: String,
        partitions: Vec<QuorumRequestPartition>,
    }
    QuorumRequestPartition {
        partition_index: i32,
    }
}

responses! {
    DescribeQuorumResponse {
        error_code: ErrorCode,
        error_message: Option<String> [2.., ignorable],
        topics: Vec<QuorumResponseTopic>,
        nodes: Vec<QuorumNode> [2.., ignorable],
    }
    QuorumResponseTopic {
        topic_name: String,
        partitions: Vec<QuorumResponsePartition>,
    }
    QuorumResponsePartition {
        partition_index: i32,
        error_code: ErrorCode,
        error_message: Option<String> [2.., ignorable],
        leader_id: i32,
        leader_epoch: i32,
        high_watermark: i64,
        current_voters: Vec<QuorumReplicaState>,
        observers: Vec<QuorumReplicaState>,
    }
    QuorumReplicaState {
        replica_id: i32,
        replica_directory_id: Uuid [2.., ignorable],
        log_end_offset: i64,
        last_fetch_timestamp: i64 [1.., ignorable] = -1,
        last_caught_up_timestamp: i64 [1.., ignorable] = -1,
    }
    QuorumNode {
        node_id: i32,
        listeners: Vec<QuorumListener>,
    }
    QuorumListener {
        name: String,
        host: String,
        port: u16,
    }
}

requests! {
    /// Raises or lowers the levels of the cluster's features.
    UpdateFeaturesRequest {
        timeout_ms: i32 = 60000,
        feature_updates: Vec<FeatureUpdateKey>,
        validate_only: bool [1..],
    }
    FeatureUpdateKey {
        feature: String,
        max_version_level: i16,
        allow_downgrade: bool [0..=0],
        upgrade_type: i8 [1..] = 1,
    }
}

responses! {
    UpdateFeaturesResponse {
        throttle_time_ms: i32,
        error_code: ErrorCode,
        error_message: Option<String>,
        results: Vec<UpdatableFeatureResult> [0..=1, ignorable],
    }
    UpdatableFeatureResult {
        feature: String,
        error_code: ErrorCode,
        error_message: Option<String>,
    }
}

requests! {
    /// Removes a permanently stopped broker from the cluster.
    UnregisterBrokerRequest {
        broker_id: i32,
    }
}

responses! {
    UnregisterBrokerResponse {
        throttle_time_ms: i32,
        error_code: ErrorCode,
        error_message: Option<String>,
    }
}
