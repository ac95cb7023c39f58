//! The method and the response of each request.

use highwater_proto::rpc::Unary;
use highwater_proto::v1;

use super::Rpc;

/// Implements [`Rpc`] for the requests of services. Each row is `METHOD(Request) -> Response;`.
macro_rules! methods {
    ($($(#[$condition:meta])? $service:ident {
        $($method:ident($request:ident) -> $response:ident;)+
    })+) => {$(
        $(#[$condition])? const _: () = {$(
            impl Rpc for v1::$request {
                type Response = v1::$response;

                fn method() -> &'static Unary<Self, v1::$response> {
                    &v1::$service::$method
                }
            }
        )+};
    )+};
}

methods! {
    access_service {
        DESCRIBE_USERS(DescribeUsersRequest) -> DescribeUsersResponse;
        ALTER_USER(AlterUserRequest) -> AlterAccessResponse;
        DESCRIBE_RULES(DescribeRulesRequest) -> DescribeRulesResponse;
        ALTER_RULES(AlterRulesRequest) -> AlterAccessResponse;
        EXPLAIN_ACCESS(ExplainAccessRequest) -> ExplainAccessResponse;
        DESCRIBE_QUOTAS(DescribeQuotasRequest) -> DescribeQuotasResponse;
        ALTER_QUOTA(AlterQuotaRequest) -> AlterAccessResponse;
    }
    admin_service {
        CREATE_TOPIC(CreateTopicRequest) -> CreateTopicResponse;
        DESCRIBE_TOPIC(DescribeTopicRequest) -> DescribeTopicResponse;
        DESCRIBE_TOPICS(DescribeTopicsRequest) -> DescribeTopicsResponse;
        ALTER_TOPIC(AlterTopicRequest) -> AlterTopicResponse;
        DELETE_TOPIC(DeleteTopicRequest) -> DeleteTopicResponse;
        ADD_PARTITIONS(AddPartitionsRequest) -> AddPartitionsResponse;
        TRIM_PARTITIONS(TrimPartitionsRequest) -> TrimPartitionsResponse;
    }
    #[cfg(feature = "tools")]
    clock_service {
        TRUST_CLOCK(TrustClockRequest) -> TrustClockResponse;
    }
    cluster_service {
        GET_METADATA(GetMetadataRequest) -> GetMetadataResponse;
        DESCRIBE_CLUSTER(DescribeClusterRequest) -> DescribeClusterResponse;
    }
    #[cfg(feature = "tools")]
    connections_service {
        LIST_CONNECTIONS(ListConnectionsRequest) -> ListConnectionsResponse;
    }
    groups_service {
        FETCH_OFFSETS(FetchOffsetsRequest) -> FetchOffsetsResponse;
        DELETE_OFFSETS(DeleteOffsetsRequest) -> DeleteOffsetsResponse;
        DESCRIBE_GROUPS(DescribeGroupsRequest) -> DescribeGroupsResponse;
        LIST_GROUPS(ListGroupsRequest) -> ListGroupsResponse;
        DELETE_GROUP(DeleteGroupRequest) -> DeleteGroupResponse;
    }
    offsets_service {
        LIST_OFFSETS(ListOffsetsRequest) -> ListOffsetsResponse;
    }
    #[cfg(feature = "tools")]
    placement_service {
        MOVE_REPLICAS(MoveReplicasRequest) -> MoveReplicasResponse;
        SET_REPLICATION_FACTOR(SetReplicationFactorRequest) -> SetReplicationFactorResponse;
        CANCEL_MOVES(CancelMovesRequest) -> CancelMovesResponse;
        LIST_MOVES(ListMovesRequest) -> ListMovesResponse;
        TRANSFER_LEADER(TransferLeaderRequest) -> TransferLeaderResponse;
        DECOMMISSION_BROKER(DecommissionBrokerRequest) -> DecommissionBrokerResponse;
        CANCEL_DECOMMISSION(CancelDecommissionRequest) -> CancelDecommissionResponse;
        REPLACE_BROKER(ReplaceBrokerRequest) -> ReplaceBrokerResponse;
    }
    queues_service {
        DESCRIBE(DescribeQueuesRequest) -> DescribeQueuesResponse;
        RESET(ResetQueuesRequest) -> ResetQueuesResponse;
        DELETE(DeleteQueuesRequest) -> DeleteQueuesResponse;
        LIST_DEAD_LETTERS(ListDeadLettersRequest) -> ListDeadLettersResponse;
        RESOLVE_DEAD_LETTERS(ResolveDeadLettersRequest) -> ResolveDeadLettersResponse;
        DESCRIBE_CONFIGS(DescribeGroupConfigsRequest) -> GroupConfigs;
        ALTER_CONFIGS(AlterGroupConfigsRequest) -> GroupConfigs;
    }
    recovery_service {
        DESCRIBE_LEADERLESS(DescribeLeaderlessRequest) -> DescribeLeaderlessResponse;
        RECOVER_PARTITION(RecoverPartitionRequest) -> RecoverPartitionResponse;
        SKIP_OFFSETS(SkipOffsetsRequest) -> SkipOffsetsResponse;
    }
    #[cfg(feature = "tools")]
    remote_service {
        DESCRIBE_REMOTE(DescribeRemoteRequest) -> DescribeRemoteResponse;
        LIST_POINTS(ListPointsRequest) -> ListPointsResponse;
        REQUEST_POINT(RequestPointRequest) -> RequestPointResponse;
        VERIFY_POINT(VerifyPointRequest) -> VerifyPointResponse;
        RESTORE(RestoreRequest) -> RestoreResponse;
        RELEASE_HOLD(ReleaseHoldRequest) -> ReleaseHoldResponse;
        RESET_BACKUP(ResetBackupRequest) -> ResetBackupResponse;
        PRUNE_BACKUP(PruneBackupRequest) -> PruneBackupResponse;
    }
    #[cfg(feature = "schemas")]
    schema_service {
        REGISTER_SCHEMA(RegisterSchemaRequest) -> RegisterSchemaResponse;
        FIND_SCHEMA(FindSchemaRequest) -> FindSchemaResponse;
        CHECK_SCHEMA(CheckSchemaRequest) -> CheckSchemaResponse;
        GET_SCHEMA(GetSchemaRequest) -> GetSchemaResponse;
        GET_SCHEMA_VERSION(GetSchemaVersionRequest) -> GetSchemaVersionResponse;
        LIST_SCHEMA_VERSIONS(ListSchemaVersionsRequest) -> ListSchemaVersionsResponse;
        DELETE_SCHEMA_VERSIONS(DeleteSchemaVersionsRequest) -> DeleteSchemaVersionsResponse;
        GET_SCHEMA_SETTINGS(GetSchemaSettingsRequest) -> GetSchemaSettingsResponse;
        ALTER_SCHEMA_SETTINGS(AlterSchemaSettingsRequest) -> AlterSchemaSettingsResponse;
        FINISH_SCHEMA_IMPORT(FinishSchemaImportRequest) -> FinishSchemaImportResponse;
    }
    #[cfg(feature = "tools")]
    erasure_service {
        ERASE(EraseRequest) -> EraseResponse;
        LIST_COMPANION_TOPICS(ListCompanionTopicsRequest) -> ListCompanionTopicsResponse;
        DESCRIBE_ERASURES(DescribeErasuresRequest) -> DescribeErasuresResponse;
        VERIFY_ERASURE(VerifyErasureRequest) -> VerifyErasureResponse;
    }
    #[cfg(feature = "tools")]
    scrub_service {
        SCRUB(ScrubRequest) -> ScrubResponse;
    }
    search_service {
        SEARCH(SearchRequest) -> SearchResponse;
    }
    #[cfg(feature = "tools")]
    slow_log_service {
        LIST_SLOW_OPERATIONS(ListSlowOperationsRequest) -> ListSlowOperationsResponse;
    }
    transactions_service {
        LIST_TRANSACTIONS(ListTransactionsRequest) -> ListTransactionsResponse;
        DESCRIBE_TRANSACTION(DescribeTransactionRequest) -> DescribeTransactionResponse;
        ABORT_TRANSACTION(AbortTransactionRequest) -> AbortTransactionResponse;
    }
    #[cfg(feature = "tools")]
    upkeep_service {
        BALANCE(BalanceRequest) -> BalanceResponse;
        CHECK_STOP(CheckStopRequest) -> CheckStopResponse;
        SET_MAINTENANCE(SetMaintenanceRequest) -> SetMaintenanceResponse;
        COUNT_LEADERSHIPS(CountLeadershipsRequest) -> CountLeadershipsResponse;
        DESCRIBE_BROKER_CONFIG(DescribeBrokerConfigRequest) -> DescribeBrokerConfigResponse;
        ALTER_CLUSTER_CONFIG(AlterClusterConfigRequest) -> AlterClusterConfigResponse;
        UPGRADE_CLUSTER(UpgradeClusterRequest) -> UpgradeClusterResponse;
        READ_RECENT_LOG(ReadRecentLogRequest) -> ReadRecentLogResponse;
    }
}
