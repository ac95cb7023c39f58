//! The method and the response of each request.

use bytes::Bytes;
use highwater_proto::v1;
use prost::Message;
use tonic::Status;

use super::Rpc;

/// Implements [`Rpc`] for the requests of services, written as in their `.proto` files.
macro_rules! methods {
    ($($(#[$condition:meta])? $service:ident {
        $($method:ident($request:ident) -> $response:ident;)+
    })+) => {
        $($(#[$condition])? const _: () = {$(
            impl Rpc for v1::$request {
                type Response = v1::$response;

                const PATH: &'static str =
                    concat!("/highwater.v1.", stringify!($service), "/", stringify!($method));

                fn to_bytes(&self) -> Bytes {
                    self.encode_to_vec().into()
                }

                fn parse_response(bytes: Bytes) -> Result<v1::$response, Status> {
                    Message::decode(bytes).map_err(malformed)
                }
            }
        )+};)+

        /// Service, method, request and response.
        #[cfg(test)]
        const METHODS: &[[&str; 4]] = &[$($([
            stringify!($service),
            stringify!($method),
            stringify!($request),
            stringify!($response),
        ],)+)+];
    };
}

fn malformed(error: prost::DecodeError) -> Status {
    Status::internal(error.to_string())
}

methods! {
    AccessService {
        DescribeUsers(DescribeUsersRequest) -> DescribeUsersResponse;
        AlterUser(AlterUserRequest) -> AlterAccessResponse;
        DescribeRules(DescribeRulesRequest) -> DescribeRulesResponse;
        AlterRules(AlterRulesRequest) -> AlterAccessResponse;
        ExplainAccess(ExplainAccessRequest) -> ExplainAccessResponse;
        DescribeQuotas(DescribeQuotasRequest) -> DescribeQuotasResponse;
        AlterQuota(AlterQuotaRequest) -> AlterAccessResponse;
    }
    AdminService {
        CreateTopic(CreateTopicRequest) -> CreateTopicResponse;
        DescribeTopic(DescribeTopicRequest) -> DescribeTopicResponse;
        AlterTopic(AlterTopicRequest) -> AlterTopicResponse;
        DeleteTopic(DeleteTopicRequest) -> DeleteTopicResponse;
        AddPartitions(AddPartitionsRequest) -> AddPartitionsResponse;
        TrimPartitions(TrimPartitionsRequest) -> TrimPartitionsResponse;
    }
    #[cfg(feature = "tools")]
    ClockService {
        TrustClock(TrustClockRequest) -> TrustClockResponse;
    }
    ClusterService {
        GetMetadata(GetMetadataRequest) -> GetMetadataResponse;
        DescribeCluster(DescribeClusterRequest) -> DescribeClusterResponse;
    }
    #[cfg(feature = "tools")]
    ConnectionsService {
        ListConnections(ListConnectionsRequest) -> ListConnectionsResponse;
    }
    GroupsService {
        FetchOffsets(FetchOffsetsRequest) -> FetchOffsetsResponse;
        DeleteOffsets(DeleteOffsetsRequest) -> DeleteOffsetsResponse;
        DescribeGroups(DescribeGroupsRequest) -> DescribeGroupsResponse;
        ListGroups(ListGroupsRequest) -> ListGroupsResponse;
        DeleteGroup(DeleteGroupRequest) -> DeleteGroupResponse;
    }
    OffsetsService {
        ListOffsets(ListOffsetsRequest) -> ListOffsetsResponse;
    }
    #[cfg(feature = "tools")]
    PlacementService {
        MoveReplicas(MoveReplicasRequest) -> MoveReplicasResponse;
        SetReplicationFactor(SetReplicationFactorRequest) -> SetReplicationFactorResponse;
        CancelMoves(CancelMovesRequest) -> CancelMovesResponse;
        ListMoves(ListMovesRequest) -> ListMovesResponse;
        TransferLeader(TransferLeaderRequest) -> TransferLeaderResponse;
        DecommissionBroker(DecommissionBrokerRequest) -> DecommissionBrokerResponse;
        CancelDecommission(CancelDecommissionRequest) -> CancelDecommissionResponse;
        ReplaceBroker(ReplaceBrokerRequest) -> ReplaceBrokerResponse;
    }
    QueuesService {
        Describe(DescribeQueuesRequest) -> DescribeQueuesResponse;
        Reset(ResetQueuesRequest) -> ResetQueuesResponse;
        Delete(DeleteQueuesRequest) -> DeleteQueuesResponse;
        ListDeadLetters(ListDeadLettersRequest) -> ListDeadLettersResponse;
        ResolveDeadLetters(ResolveDeadLettersRequest) -> ResolveDeadLettersResponse;
        DescribeConfigs(DescribeGroupConfigsRequest) -> GroupConfigs;
        AlterConfigs(AlterGroupConfigsRequest) -> GroupConfigs;
    }
    RecoveryService {
        DescribeLeaderless(DescribeLeaderlessRequest) -> DescribeLeaderlessResponse;
        RecoverPartition(RecoverPartitionRequest) -> RecoverPartitionResponse;
    }
    #[cfg(feature = "tools")]
    RemoteService {
        DescribeRemote(DescribeRemoteRequest) -> DescribeRemoteResponse;
        ListPoints(ListPointsRequest) -> ListPointsResponse;
        RequestPoint(RequestPointRequest) -> RequestPointResponse;
        VerifyPoint(VerifyPointRequest) -> VerifyPointResponse;
        Restore(RestoreRequest) -> RestoreResponse;
        ReleaseHold(ReleaseHoldRequest) -> ReleaseHoldResponse;
        ResetBackup(ResetBackupRequest) -> ResetBackupResponse;
        PruneBackup(PruneBackupRequest) -> PruneBackupResponse;
    }
    #[cfg(feature = "schemas")]
    SchemaService {
        RegisterSchema(RegisterSchemaRequest) -> RegisterSchemaResponse;
        FindSchema(FindSchemaRequest) -> FindSchemaResponse;
        CheckSchema(CheckSchemaRequest) -> CheckSchemaResponse;
        GetSchema(GetSchemaRequest) -> GetSchemaResponse;
        GetSchemaVersion(GetSchemaVersionRequest) -> GetSchemaVersionResponse;
        ListSchemaVersions(ListSchemaVersionsRequest) -> ListSchemaVersionsResponse;
        DeleteSchemaVersions(DeleteSchemaVersionsRequest) -> DeleteSchemaVersionsResponse;
        GetSchemaSettings(GetSchemaSettingsRequest) -> GetSchemaSettingsResponse;
        AlterSchemaSettings(AlterSchemaSettingsRequest) -> AlterSchemaSettingsResponse;
        FinishSchemaImport(FinishSchemaImportRequest) -> FinishSchemaImportResponse;
    }
    #[cfg(feature = "tools")]
    ScrubService {
        Scrub(ScrubRequest) -> ScrubResponse;
    }
    #[cfg(feature = "tools")]
    SlowLogService {
        ListSlowOperations(ListSlowOperationsRequest) -> ListSlowOperationsResponse;
    }
    TransactionsService {
        ListTransactions(ListTransactionsRequest) -> ListTransactionsResponse;
        DescribeTransaction(DescribeTransactionRequest) -> DescribeTransactionResponse;
        AbortTransaction(AbortTransactionRequest) -> AbortTransactionResponse;
    }
    #[cfg(feature = "tools")]
    UpkeepService {
        Balance(BalanceRequest) -> BalanceResponse;
        CheckStop(CheckStopRequest) -> CheckStopResponse;
        SetMaintenance(SetMaintenanceRequest) -> SetMaintenanceResponse;
        CountLeaderships(CountLeadershipsRequest) -> CountLeadershipsResponse;
        DescribeBrokerConfig(DescribeBrokerConfigRequest) -> DescribeBrokerConfigResponse;
        AlterClusterConfig(AlterClusterConfigRequest) -> AlterClusterConfigResponse;
        UpgradeCluster(UpgradeClusterRequest) -> UpgradeClusterResponse;
        ReadRecentLog(ReadRecentLogRequest) -> ReadRecentLogResponse;
    }
}

#[cfg(test)]
mod tests {
    use prost_types::FileDescriptorSet;

    use super::*;

    #[test]
    fn each_method_is_declared_as_in_its_proto_file() {
        let files = FileDescriptorSet::decode(highwater_proto::FILE_DESCRIPTOR_SET).unwrap();
        let mut declared = Vec::new();
        for service in files.file.iter().flat_map(|file| &file.service) {
            for method in &service.method {
                declared.push([
                    service.name(),
                    method.name(),
                    method.input_type().trim_start_matches(".highwater.v1."),
                    method.output_type().trim_start_matches(".highwater.v1."),
                ]);
            }
        }
        for method in METHODS {
            assert!(declared.contains(method), "{method:?}");
        }
    }
}
