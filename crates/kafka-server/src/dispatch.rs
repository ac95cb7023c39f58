//! Which handler answers which API.

use bytes::Bytes;
use futures::future::BoxFuture;
use highwater_kafka::{ApiKey, ErrorCode, RequestHeader, Throttled as _};
use highwater_operations::Operations;

use super::api_versions;
use super::call::Call;
use super::frames::{Disconnect, Response};

/// A request that is not decoded yet.
pub(super) struct Request {
    pub(super) header: RequestHeader,
    pub(super) body: Bytes,
    /// Memory that it may take when it is decoded.
    pub(super) decoded_bytes: usize,
    pub(super) max_elements: usize,
    /// Whether its connection can use `sendfile`.
    pub(super) sends_files: bool,
    pub(super) call: Call,
}

impl Request {
    pub(super) fn decode<R: highwater_kafka::Request>(&self) -> Result<R, Disconnect> {
        Ok(self
            .header
            .request_within(self.body.clone(), self.decoded_bytes, self.max_elements)?)
    }
}

/// The response to a request, once it is there.
pub(super) type Answering<'a> = BoxFuture<'a, Result<Response, Disconnect>>;

macro_rules! handlers {
    ($( $api:ident => $module:ident::$handler:ident($($operation:ident),*); )*) => {
        /// The APIs that are advertised. Records and logins take separate paths.
        pub(super) const SERVED: &[ApiKey] = &[
            ApiKey::Produce,
            ApiKey::Fetch,
            ApiKey::SaslHandshake,
            ApiKey::SaslAuthenticate,
            ApiKey::ShareFetch,
            ApiKey::ShareAcknowledge,
            $(ApiKey::$api),*
        ];

        /// Each handler is boxed alone, so that no request takes the memory of the largest.
        fn by_table(operations: &Operations, request: Request) -> Answering<'_> {
            match request.header.api {
                $( ApiKey::$api => Box::pin(async move {
                    let (call, body) = (&request.call, request.decode()?);
                    let answer = super::$module::$handler($(&operations.$operation,)* call, body);
                    let mut response = answer.await;
                    response.set_throttle_time(call.version, call.throttle());
                    Response::of(&request.header, &response, &operations.budget)
                }), )*
                api => Box::pin(std::future::ready(Err(Disconnect::NotServed(api as i16)))),
            }
        }
    };
}

handlers! {
    ApiVersions => api_versions::list();
    Metadata => metadata::describe(cluster, topics);
    ListOffsets => list_offsets::list(reader, groups);
    OffsetForLeaderEpoch => list_offsets::epoch_ends(reader);

    // Groups.
    FindCoordinator => find_coordinator::find(transactions);
    JoinGroup => classic_groups::join(groups);
    SyncGroup => classic_groups::sync(groups);
    Heartbeat => classic_groups::heartbeat(groups);
    LeaveGroup => classic_groups::leave(groups);
    ConsumerGroupHeartbeat => consumer_groups::heartbeat(groups);
    OffsetCommit => group_offsets::commit(groups);
    OffsetFetch => group_offsets::fetch(groups);
    OffsetDelete => group_offsets::delete(groups);
    ListGroups => group_administration::list(groups);
    DescribeGroups => group_administration::describe(groups);
    ConsumerGroupDescribe => group_administration::describe_consumers(groups);
    DeleteGroups => group_administration::delete(groups);

    // Share groups.
    ShareGroupHeartbeat => share_groups::heartbeat(groups);
    ShareGroupDescribe => group_administration::describe_shares(groups);
    DescribeShareGroupOffsets => share_groups::describe_offsets(groups);
    AlterShareGroupOffsets => share_groups::alter_offsets(groups);
    DeleteShareGroupOffsets => share_groups::delete_offsets(groups);

    // Transactions.
    InitProducerId => transactions::init_producer_id(transactions);
    AddPartitionsToTxn => transactions::add_partitions(transactions);
    AddOffsetsToTxn => transactions::add_offsets(transactions);
    TxnOffsetCommit => transactions::commit_offsets(transactions);
    EndTxn => transactions::end(transactions);
    ListTransactions => transaction_administration::list(transactions);
    DescribeTransactions => transaction_administration::describe(transactions);

    // Administration.
    CreateTopics => topics::create(topics);
    CreatePartitions => topics::add_partitions(topics);
    DeleteTopics => topics::delete(topics);
    DeleteRecords => topics::delete_records(topics);
    DescribeConfigs => configs::describe(cluster, topics, groups);
    AlterConfigs => configs::replace(cluster, topics, groups);
    IncrementalAlterConfigs => configs::edit(cluster, topics, groups);
    ListConfigResources => configs::list_resources(cluster, topics, groups);
    DescribeTopicPartitions => partitions::describe(cluster, topics);
    DescribeLogDirs => log_dirs::describe(topics);
    AlterReplicaLogDirs => log_dirs::alter(topics);
    DescribeProducers => partitions::producers(topics);
    AlterPartitionReassignments => reassignments::alter(placement);
    ListPartitionReassignments => reassignments::list(placement);
    ElectLeaders => reassignments::elect_leaders(cluster, placement);
    DescribeCluster => cluster::describe(cluster);
    DescribeQuorum => cluster::describe_quorum(cluster);

    // Users, access rules and quotas.
    DescribeAcls => acls::describe(access);
    CreateAcls => acls::create(access);
    DeleteAcls => acls::delete(access);
    DescribeClientQuotas => client_quotas::describe(access);
    AlterClientQuotas => client_quotas::alter(access);
    DescribeUserScramCredentials => scram_credentials::describe(access);
    AlterUserScramCredentials => scram_credentials::alter(access);
}

/// Answers any request but those about records, which need the state of their connection.
pub(super) fn answer(operations: &Operations, request: Request) -> Answering<'_> {
    match request.header.api {
        ApiKey::ApiVersions if !request.header.is_supported() => Box::pin(async move {
            let versions = api_versions::response(ErrorCode::UnsupportedVersion);
            Response::of(&request.header, &versions, &operations.budget)
        }),
        // These wait for the other members of their group.
        ApiKey::JoinGroup | ApiKey::SyncGroup => by_table(operations, request),
        _ => Box::pin(async move {
            let longest = operations.config.requests.timeout();
            let answered = tokio::time::timeout(longest, by_table(operations, request)).await;
            answered.map_err(|_| Disconnect::TimedOut)?
        }),
    }
}

/// The metric labels of the served APIs, in order.
pub fn method_names() -> impl Iterator<Item = String> {
    SERVED.iter().map(|api| format!("kafka.{}", api.name()))
}
