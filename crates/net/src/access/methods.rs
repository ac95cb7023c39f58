//! What each method of the API for clients needs. The gate lets no call pass to a method that has
//! no row here.
//!
//! Operations check it, because only they know the names: before any lookup, and per item if a
//! request has several. Peer requests use a separate listener, which takes only brokers.

use super::Permission::{
    self, Alter, AlterConfigs, Create, Delete, Describe, DescribeConfigs, IdempotentWrite, Read,
    Write,
};

/// What a caller needs for a method.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Nothing: it shows nothing of the cluster.
    Open,
    /// Nothing for the call; the answer leaves out the topics and groups that the caller may not
    /// describe.
    Filtered,
    /// A permission on the cluster.
    Cluster(Permission),
    /// A permission on each topic that the request names, also by a subject or a schema.
    Topic(Permission),
    /// A permission on each group that the request names, and for [`Read`] and [`Delete`] also
    /// [`Read`] on the topics.
    Group(Permission),
    /// A permission on the transactional id. For a member's transaction it is needed on the group,
    /// with [`Read`] in place of [`Write`].
    Transaction(Permission),
}

use Access::{Cluster, Filtered, Group, Open, Topic, Transaction};

/// Each method by its path, in order.
pub const METHODS: &[(&str, Access)] = &[
    ("/grpc.health.v1.Health/Check", Open),
    ("/grpc.health.v1.Health/Watch", Open),
    (
        "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
        Open,
    ),
    (
        "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo",
        Open,
    ),
    (
        "/highwater.v1.AccessService/AlterQuota",
        Cluster(AlterConfigs),
    ),
    ("/highwater.v1.AccessService/AlterRules", Cluster(Alter)),
    ("/highwater.v1.AccessService/AlterUser", Cluster(Alter)),
    (
        "/highwater.v1.AccessService/DescribeQuotas",
        Cluster(DescribeConfigs),
    ),
    (
        "/highwater.v1.AccessService/DescribeRules",
        Cluster(Describe),
    ),
    (
        "/highwater.v1.AccessService/DescribeUsers",
        Cluster(Describe),
    ),
    (
        "/highwater.v1.AccessService/ExplainAccess",
        Cluster(Describe),
    ),
    ("/highwater.v1.AdminService/AddPartitions", Topic(Alter)),
    ("/highwater.v1.AdminService/AlterTopic", Topic(AlterConfigs)),
    ("/highwater.v1.AdminService/CreateTopic", Topic(Create)),
    ("/highwater.v1.AdminService/DeleteTopic", Topic(Delete)),
    ("/highwater.v1.AdminService/DescribeTopic", Topic(Describe)),
    ("/highwater.v1.AdminService/DescribeTopics", Filtered),
    ("/highwater.v1.AdminService/TrimPartitions", Topic(Delete)),
    ("/highwater.v1.AuthService/Login", Open),
    ("/highwater.v1.AuthService/WhoAmI", Open),
    ("/highwater.v1.ClockService/TrustClock", Cluster(Alter)),
    (
        "/highwater.v1.ClusterService/DescribeCluster",
        Cluster(Describe),
    ),
    ("/highwater.v1.ClusterService/GetMetadata", Filtered),
    ("/highwater.v1.ClusterService/WatchMetadata", Filtered),
    (
        "/highwater.v1.ConnectionsService/ListConnections",
        Cluster(Describe),
    ),
    ("/highwater.v1.ErasureService/DescribeErasures", Filtered),
    ("/highwater.v1.ErasureService/Erase", Topic(Delete)),
    (
        "/highwater.v1.ErasureService/ListCompanionTopics",
        Topic(Delete),
    ),
    ("/highwater.v1.ErasureService/VerifyErasure", Filtered),
    ("/highwater.v1.FetchService/Fetch", Topic(Read)),
    ("/highwater.v1.FetchService/Subscribe", Topic(Read)),
    ("/highwater.v1.GroupsService/CommitOffsets", Group(Read)),
    ("/highwater.v1.GroupsService/DeleteGroup", Group(Delete)),
    ("/highwater.v1.GroupsService/DeleteOffsets", Group(Delete)),
    (
        "/highwater.v1.GroupsService/DescribeGroups",
        Group(Describe),
    ),
    ("/highwater.v1.GroupsService/FetchOffsets", Group(Describe)),
    ("/highwater.v1.GroupsService/Heartbeat", Group(Read)),
    ("/highwater.v1.GroupsService/ListGroups", Filtered),
    ("/highwater.v1.OffsetsService/ListOffsets", Topic(Describe)),
    (
        "/highwater.v1.PlacementService/CancelDecommission",
        Cluster(Alter),
    ),
    ("/highwater.v1.PlacementService/CancelMoves", Cluster(Alter)),
    (
        "/highwater.v1.PlacementService/DecommissionBroker",
        Cluster(Alter),
    ),
    (
        "/highwater.v1.PlacementService/ListMoves",
        Cluster(Describe),
    ),
    (
        "/highwater.v1.PlacementService/MoveReplicas",
        Cluster(Alter),
    ),
    (
        "/highwater.v1.PlacementService/ReplaceBroker",
        Cluster(Alter),
    ),
    (
        "/highwater.v1.PlacementService/SetReplicationFactor",
        Cluster(Alter),
    ),
    (
        "/highwater.v1.PlacementService/TransferLeader",
        Cluster(Alter),
    ),
    (
        "/highwater.v1.ProduceService/InitProducerId",
        Cluster(IdempotentWrite),
    ),
    ("/highwater.v1.ProduceService/Produce", Topic(Write)),
    ("/highwater.v1.ProduceService/ProduceStream", Topic(Write)),
    (
        "/highwater.v1.QueuesService/AlterConfigs",
        Group(AlterConfigs),
    ),
    ("/highwater.v1.QueuesService/Delete", Group(Delete)),
    ("/highwater.v1.QueuesService/Describe", Group(Describe)),
    (
        "/highwater.v1.QueuesService/DescribeConfigs",
        Group(DescribeConfigs),
    ),
    ("/highwater.v1.QueuesService/Heartbeat", Group(Read)),
    ("/highwater.v1.QueuesService/ListDeadLetters", Group(Read)),
    ("/highwater.v1.QueuesService/Reset", Group(Read)),
    (
        "/highwater.v1.QueuesService/ResolveDeadLetters",
        Group(Read),
    ),
    ("/highwater.v1.QueuesService/Settle", Group(Read)),
    ("/highwater.v1.QueuesService/Take", Group(Read)),
    (
        "/highwater.v1.RecoveryService/DescribeLeaderless",
        Cluster(Describe),
    ),
    (
        "/highwater.v1.RecoveryService/RecoverPartition",
        Cluster(Alter),
    ),
    ("/highwater.v1.RecoveryService/SkipOffsets", Topic(Write)),
    (
        "/highwater.v1.RemoteService/DescribeRemote",
        Cluster(Describe),
    ),
    ("/highwater.v1.RemoteService/ListPoints", Cluster(Alter)),
    ("/highwater.v1.RemoteService/PruneBackup", Cluster(Alter)),
    ("/highwater.v1.RemoteService/ReleaseHold", Cluster(Alter)),
    ("/highwater.v1.RemoteService/RequestPoint", Cluster(Alter)),
    ("/highwater.v1.RemoteService/ResetBackup", Cluster(Alter)),
    ("/highwater.v1.RemoteService/Restore", Cluster(Alter)),
    ("/highwater.v1.RemoteService/VerifyPoint", Cluster(Alter)),
    (
        "/highwater.v1.SchemaService/AlterSchemaSettings",
        Topic(Alter),
    ),
    ("/highwater.v1.SchemaService/CheckSchema", Topic(Describe)),
    (
        "/highwater.v1.SchemaService/DeleteSchemaVersions",
        Topic(Alter),
    ),
    ("/highwater.v1.SchemaService/FindSchema", Topic(Describe)),
    (
        "/highwater.v1.SchemaService/FinishSchemaImport",
        Cluster(Alter),
    ),
    ("/highwater.v1.SchemaService/GetSchema", Topic(Describe)),
    (
        "/highwater.v1.SchemaService/GetSchemaSettings",
        Topic(Describe),
    ),
    (
        "/highwater.v1.SchemaService/GetSchemaVersion",
        Topic(Describe),
    ),
    (
        "/highwater.v1.SchemaService/ListSchemaVersions",
        Topic(Describe),
    ),
    ("/highwater.v1.SchemaService/RegisterSchema", Topic(Write)),
    ("/highwater.v1.ScrubService/Scrub", Cluster(Alter)),
    ("/highwater.v1.SearchService/Search", Topic(Read)),
    (
        "/highwater.v1.SlowLogService/ListSlowOperations",
        Cluster(Describe),
    ),
    (
        "/highwater.v1.TransactionsService/AbortTransaction",
        Transaction(Write),
    ),
    (
        "/highwater.v1.TransactionsService/CommitAndProduce",
        Transaction(Write),
    ),
    (
        "/highwater.v1.TransactionsService/DescribeTransaction",
        Transaction(Describe),
    ),
    (
        "/highwater.v1.TransactionsService/EndTransaction",
        Transaction(Write),
    ),
    (
        "/highwater.v1.TransactionsService/ListTransactions",
        Filtered,
    ),
    (
        "/highwater.v1.UpkeepService/AlterClusterConfig",
        Cluster(AlterConfigs),
    ),
    ("/highwater.v1.UpkeepService/Balance", Cluster(Alter)),
    ("/highwater.v1.UpkeepService/CheckStop", Cluster(Describe)),
    (
        "/highwater.v1.UpkeepService/CountLeaderships",
        Cluster(Describe),
    ),
    (
        "/highwater.v1.UpkeepService/DescribeBrokerConfig",
        Cluster(DescribeConfigs),
    ),
    ("/highwater.v1.UpkeepService/ReadRecentLog", Cluster(Alter)),
    ("/highwater.v1.UpkeepService/SetMaintenance", Cluster(Alter)),
    ("/highwater.v1.UpkeepService/UpgradeCluster", Cluster(Alter)),
];

/// The name of the method at a path; `None` if it has no row.
pub(crate) fn method_at(path: &str) -> Option<&'static str> {
    let at = METHODS.binary_search_by_key(&path, |(path, _)| path).ok()?;
    METHODS[at].0.rsplit('/').next()
}

/// Whether the requests of the method with this name carry records.
pub(crate) fn carries_records(method: &str) -> bool {
    matches!(method, "Produce" | "ProduceStream" | "CommitAndProduce")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use prost::Message as _;
    use prost_types::FileDescriptorSet;

    use super::*;

    /// The paths of all methods in compiled protos that clients can call.
    fn compiled(descriptors: &[u8]) -> Vec<String> {
        let files = FileDescriptorSet::decode(descriptors).unwrap().file;
        let client = files
            .iter()
            .filter(|file| !file.package().contains(".internal."));
        let mut paths = Vec::new();
        for file in client {
            for service in &file.service {
                for method in &service.method {
                    paths.push(format!(
                        "/{}.{}/{}",
                        file.package(),
                        service.name(),
                        method.name()
                    ));
                }
            }
        }
        paths
    }

    #[test]
    fn each_method_has_one_row_and_each_row_a_method() {
        let rows: BTreeSet<_> = METHODS.iter().map(|(path, _)| (*path).to_owned()).collect();
        let mut methods: BTreeSet<_> = compiled(highwater_proto::FILE_DESCRIPTOR_SET)
            .into_iter()
            .chain(compiled(tonic_health::pb::FILE_DESCRIPTOR_SET))
            .collect();
        for version in ["v1", "v1alpha"] {
            methods.insert(format!(
                "/grpc.reflection.{version}.ServerReflection/ServerReflectionInfo"
            ));
        }
        assert_eq!(rows, methods);
    }

    #[test]
    fn rows_are_in_order_so_that_each_is_found() {
        assert!(METHODS.is_sorted_by(|(a, _), (b, _)| a < b));
        for (path, _) in METHODS {
            assert!(path.ends_with(method_at(path).unwrap()));
        }
        assert_eq!(method_at("/highwater.v1.FetchService/Nothing"), None);
    }
}
