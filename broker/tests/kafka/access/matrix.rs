//! Each API that the broker advertises, called without rights, with exactly those of its row, and
//! with all rights but one of those.

use std::collections::BTreeSet;
use std::fmt::Debug;

use highwater_access::Operation::*;
use highwater_access::{Effect, ResourceType};
use highwater_kafka::testing::TwoWay;
use highwater_kafka::{ApiKey, Request};
use highwater_proto::batch::{ProducerStamp, set_transactional};
use highwater_proto::{ProducerEpoch, ProducerId, Sequence};

use super::*;
use crate::kafka::share_groups::{ACCEPT, ack};

const CLUSTER: Resource<'_> = Resource::Cluster;
const SHARED: Resource<'_> = Resource::Group("s");
const TXN: Resource<'_> = Resource::TransactionalId("x");

struct Matrix {
    broker: Broker,
    /// One connection throughout, so each change must reach an open connection.
    ada: Connection,
    tested: BTreeSet<ApiKey>,
}

impl Matrix {
    /// An API without needs must leave out the topic and the group.
    async fn row<R>(&mut self, version: i16, needs: &[(Operation, Resource<'_>)], request: R)
    where
        R: Request<Response: TwoWay + Debug> + TwoWay + Clone,
    {
        self.tested.insert(R::API);
        for (rules, is_refused) in cases(needs) {
            set_rules(&self.broker, &rules).await;
            let said = format!("{:?}", self.ada.ask(version, request.clone()).await);
            assert_eq!(
                said.contains("AuthorizationFailed"),
                is_refused,
                "{rules:?}: {said}"
            );
            let has_names = [r#""t""#, r#""g""#, r#""x""#]
                .iter()
                .any(|name| said.contains(name));
            assert!(!(needs.is_empty() && has_names), "{said}");
        }
    }
}

/// Sets of rules, and whether a request with these needs is refused under each.
fn cases(needs: &[(Operation, Resource<'_>)]) -> Vec<(Vec<Rule>, bool)> {
    let rule = |(operation, resource)| allow("ada", operation, resource);
    let mut cases = vec![(Vec::new(), !needs.is_empty())];
    for need in needs {
        let denied = match *need {
            (Create, _) => vec![(Create, CLUSTER), (Create, TOPIC)],
            (Delete, Resource::Cluster) => vec![(Delete, CLUSTER), (Delete, TOPIC)],
            (IdempotentWrite, _) | (Write, Resource::Topic(_)) => {
                vec![(IdempotentWrite, CLUSTER), (Write, Resource::Topic("*"))]
            }
            other => vec![other],
        };
        let denied = denied.into_iter().map(|need| Rule {
            effect: Effect::Deny,
            ..rule(need)
        });
        let all = ResourceType::ALL
            .iter()
            .map(|kind| rule((All, kind.named("*"))));
        cases.push((all.chain(denied).collect(), true));
    }
    cases.push((needs.iter().copied().map(rule).collect(), false));
    cases
}

/// Each row is the needs, the version and the request.
macro_rules! rows {
    ($matrix:ident; $([$($operation:ident $resource:ident),*] $version:literal $body:expr;)+) => {
        $(Box::pin($matrix.row($version, &[$(($operation, $resource)),*], $body)).await;)+
    };
}

#[tokio::test(flavor = "multi_thread")]
async fn each_api_needs_exactly_the_rights_of_its_row() {
    let broker = start_closed(builder()).await;
    let ada = log_in(&broker, "ada").await;
    let tested = [ApiKey::SaslHandshake, ApiKey::SaslAuthenticate].into();
    let matrix = &mut Matrix {
        broker,
        ada,
        tested,
    };
    records(matrix).await;
    groups(matrix).await;
    share_groups(matrix).await;
    share_sessions(matrix).await;
    transactions(matrix).await;
    cluster(matrix).await;
    security(matrix).await;
    topics(matrix).await;
    let served = matrix
        .ada
        .ask(0, ApiVersionsRequest::default())
        .await
        .api_keys;
    let served = served.iter().map(|one| ApiKey::new(one.api_key).unwrap());
    let without_row: Vec<_> = served.filter(|api| !matrix.tested.contains(api)).collect();
    assert_eq!(without_row, []);
}

async fn records(matrix: &mut Matrix) {
    let listed = message!(ListOffsetsTopic {
        name: "t",
        partitions: [Default::default()]
    });
    let epochs = message!(OffsetForLeaderTopic {
        topic: "t",
        partitions: [Default::default()]
    });
    let deleted = message!(DeleteRecordsTopic {
        name: "t",
        partitions: [Default::default()]
    });
    let producers = message!(DescribeProducersTopic {
        name: "t",
        partition_indexes: [0]
    });
    let mut by_id = fetch(0);
    let metadata = log_in(&matrix.broker, "root").await.all_metadata().await;
    by_id.topics[0].topic.clear();
    by_id.topics[0].topic_id = metadata.topics[0].topic_id;
    rows! { matrix;
        [Write TOPIC] 12 produce(batch(&[1]));
        [Write TOPIC] 4 InitProducerIdRequest::default();
        [IdempotentWrite CLUSTER] 4 InitProducerIdRequest::default();
        [Read TOPIC] 12 fetch(0);
        [Read TOPIC] 17 by_id;
        [Describe TOPIC] 7 message!(ListOffsetsRequest { topics: [listed] });
        [Describe TOPIC] 4 message!(OffsetForLeaderEpochRequest { topics: [epochs] });
        [Delete TOPIC] 2 message!(DeleteRecordsRequest { topics: [deleted] });
        [Read TOPIC] 0 message!(DescribeProducersRequest { topics: [producers] });
    }
}

async fn groups(matrix: &mut Matrix) {
    let ids = || ["g".to_owned()];
    let fetched = message!(OffsetFetchRequestTopic {
        name: "t",
        partition_indexes: [0]
    });
    let deleted = message!(OffsetDeleteRequestTopic {
        name: "t",
        partitions: [Default::default()]
    });
    rows! { matrix;
        [Describe GROUP] 3 message!(FindCoordinatorRequest { key: "g" });
        [Read GROUP, Read TOPIC] 8 commit("", -1);
        [] 4 ListGroupsRequest::default();
        [Describe GROUP, Describe TOPIC] 7
            message!(OffsetFetchRequest { group_id: "g", topics: vec![fetched] });
        [Delete GROUP, Read TOPIC] 0
            message!(OffsetDeleteRequest { group_id: "g", topics: [deleted] });
        [Read GROUP, Read TOPIC] 1 consumer_join(&["t"], None);
        [Describe GROUP, Describe TOPIC] 0
            message!(ConsumerGroupDescribeRequest { group_ids: ids() });
        [Read GROUP] 5 classic_join();
        [Read GROUP] 3 message!(SyncGroupRequest { group_id: "g", member_id: "m" });
        [Read GROUP] 3 message!(HeartbeatRequest { group_id: "g", member_id: "m" });
        [Read GROUP] 2 message!(LeaveGroupRequest { group_id: "g", member_id: "m" });
        [Describe GROUP] 5 message!(DescribeGroupsRequest { groups: ids() });
        [Describe GROUP] 0 message!(ConsumerGroupDescribeRequest { group_ids: ids() });
        [Delete GROUP] 2 message!(DeleteGroupsRequest { groups_names: ids() });
    }
}

async fn share_groups(matrix: &mut Matrix) {
    let altered = message!(AlterShareGroupOffsetsRequestTopic {
        topic_name: "t",
        partitions: [Default::default()]
    });
    let asked = message!(DescribeShareGroupOffsetsRequestTopic {
        topic_name: "t",
        partitions: [0]
    });
    let asked = message!(DescribeShareGroupOffsetsRequestGroup {
        group_id: "s",
        topics: vec![asked]
    });
    let deleted = message!(DeleteShareGroupOffsetsRequestTopic { topic_name: "t" });
    let join = message!(ShareGroupHeartbeatRequest {
        group_id: "s",
        member_id: "m",
        subscribed_topic_names: vec!["t".to_owned()]
    });
    rows! { matrix;
        [Read SHARED, Read TOPIC] 0
            message!(AlterShareGroupOffsetsRequest { group_id: "s", topics: [altered] });
        [Describe SHARED, Describe TOPIC] 1
            message!(DescribeShareGroupOffsetsRequest { groups: [asked] });
        [Delete SHARED, Read TOPIC] 0
            message!(DeleteShareGroupOffsetsRequest { group_id: "s", topics: [deleted] });
        [Read SHARED, Read TOPIC] 1 join.clone();
    }
    eventually(async || {
        let assignment = matrix.ada.ask(1, join.clone()).await.assignment?;
        (!assignment.topic_partitions.is_empty()).then_some(())
    })
    .await;
    rows! { matrix;
        [Describe SHARED, Describe TOPIC] 1
            message!(ShareGroupDescribeRequest { group_ids: ["s".to_owned()] });
    }
}

async fn share_sessions(matrix: &mut Matrix) {
    let mut root = log_in(&matrix.broker, "root").await;
    let mut topics = root.all_metadata().await.topics.into_iter();
    let topic = topics.find(|it| it.name.as_deref() == Some("t")).unwrap();
    let mut topics = vec![ShareTopic {
        topic_id: topic.topic_id,
        partitions: vec![SharePartition::default()],
    }];
    let fetch = message!(ShareFetchRequest {
        group_id: "s".to_owned(),
        member_id: "m".to_owned(),
        topics: topics.clone()
    });
    topics[0].partitions[0].acknowledgement_batches = vec![ack(0, 0, &[ACCEPT])];
    let acknowledge = message!(ShareAcknowledgeRequest {
        group_id: "s".to_owned(),
        member_id: "m".to_owned(),
        share_session_epoch: 1,
        topics: topics
    });
    rows! { matrix;
        [Read SHARED, Read TOPIC] 2 fetch;
        [Read SHARED, Read TOPIC] 2 acknowledge;
    }
}

async fn transactions(matrix: &mut Matrix) {
    let init = message!(InitProducerIdRequest {
        transactional_id: "x".to_owned(),
        transaction_timeout_ms: 60_000
    });
    let added = message!(AddPartitionsToTxnTopic {
        name: "t",
        partitions: [0]
    });
    let add = message!(AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: "x",
        v3_and_below_topics: [added]
    });
    let mut root = log_in(&matrix.broker, "root").await;
    let producer = eventually(async || {
        Some(root.ask(4, init.clone()).await).filter(|one| one.error_code == ErrorCode::None)
    })
    .await;
    let (id, epoch) = (producer.producer_id, producer.producer_epoch);
    let add_group = message!(AddOffsetsToTxnRequest {
        transactional_id: "x",
        group_id: "g",
        producer_id: id,
        producer_epoch: epoch
    });
    let offsets = message!(TxnOffsetCommitRequestTopic {
        name: "t",
        partitions: [Default::default()]
    });
    let commit = message!(TxnOffsetCommitRequest {
        transactional_id: "x",
        group_id: "g",
        producer_id: id,
        producer_epoch: epoch,
        topics: [offsets]
    });
    let mut batch = batch(&[1]).to_vec();
    let stamp = ProducerStamp {
        id: ProducerId(id),
        epoch: ProducerEpoch(epoch),
        sequence: Sequence(0),
    };
    set_transactional(&mut batch, stamp).unwrap();
    let write = ProduceRequest {
        transactional_id: Some("x".to_owned()),
        ..produce(batch.into())
    };
    rows! { matrix;
        [Describe TXN] 3 message!(FindCoordinatorRequest { key: "x", key_type: 1_i8 });
        [Write TXN, Write TOPIC] 3 add;
        [Write TXN, Write TOPIC] 11 write;
        [Write TXN, Read GROUP] 3 add_group;
        [Write TXN, Read GROUP, Read TOPIC] 3 commit;
        [] 0 ListTransactionsRequest::default();
        [Describe TXN] 0
            message!(DescribeTransactionsRequest { transactional_ids: ["x".to_owned()] });
        [Write TXN] 3 message!(EndTxnRequest { transactional_id: "x" });
        [Write TXN] 4 init;
    }
}

async fn cluster(matrix: &mut Matrix) {
    let log = message!(QuorumRequestTopic {
        topic_name: "__cluster_metadata",
        partitions: [Default::default()]
    });
    let elected = message!(ElectLeadersTopic {
        topic: "t",
        partitions: [0]
    });
    let elect = |kind: i8| {
        message!(ElectLeadersRequest {
            election_type: kind,
            topic_partitions: vec![elected.clone()]
        })
    };
    let moved = message!(ReassignableTopic {
        name: "t",
        partitions: [Default::default()]
    });
    let replica = message!(AlterReplicaLogDirTopic {
        name: "t",
        partitions: [0]
    });
    let directory = message!(AlterReplicaLogDir { topics: [replica] });
    rows! { matrix;
        [] 0 ApiVersionsRequest::default();
        [] 1 DescribeClusterRequest::default();
        [Describe CLUSTER] 2 message!(DescribeQuorumRequest { topics: [log] });
        [Describe CLUSTER] 4 DescribeLogDirsRequest::default();
        [Describe CLUSTER] 0 ListPartitionReassignmentsRequest::default();
        [DescribeConfigs CLUSTER] 1 ListConfigResourcesRequest::default();
        [DescribeConfigs CLUSTER] 4 describe_configs(4, "1");
        [DescribeConfigs GROUP] 4 describe_configs(32, "g");
        [AlterConfigs GROUP] 1 edit_configs(32, "g");
        [AlterConfigs CLUSTER] 1 edit_configs(4, "1");
        [Alter CLUSTER] 2 elect(0);
        [Alter CLUSTER] 2 elect(1);
        [Alter CLUSTER] 2 ElectLeadersRequest::default();
        [Alter CLUSTER] 0 message!(AlterPartitionReassignmentsRequest { topics: [moved] });
        [Alter CLUSTER] 2 message!(AlterReplicaLogDirsRequest { dirs: [directory] });
    }
}

async fn security(matrix: &mut Matrix) {
    let deletion = message!(ScramCredentialDeletion {
        name: "eve",
        mechanism: 1_i8
    });
    rows! { matrix;
        [Describe CLUSTER] 3 administration::acls_for(1, None);
        [Alter CLUSTER] 3 message!(CreateAclsRequest { creations: [Default::default()] });
        [Alter CLUSTER] 3 message!(DeleteAclsRequest { filters: [Default::default()] });
        [Describe CLUSTER] 0 DescribeUserScramCredentialsRequest::default();
        [Alter CLUSTER] 0 message!(AlterUserScramCredentialsRequest { deletions: [deletion] });
        [DescribeConfigs CLUSTER] 1 DescribeClientQuotasRequest::default();
        [AlterConfigs CLUSTER] 1 quotas::request(&[("user", Some("eve"))], "request_rate", 1.0);
    }
}

async fn topics(matrix: &mut Matrix) {
    let named = message!(MetadataRequestTopic {
        name: "t".to_owned()
    });
    let described = message!(DescribeTopicPartitionsTopic { name: "t" });
    let replaced = message!(AlterConfigsResource {
        resource_type: 2_i8,
        resource_name: "t"
    });
    let grown = message!(CreatePartitionsTopic {
        name: "t",
        count: 2
    });
    let new = message!(CreatableTopic {
        name: "t",
        num_partitions: 1,
        replication_factor: 1_i16
    });
    rows! { matrix;
        [] 12 MetadataRequest::default();
        [] 0 DescribeTopicPartitionsRequest::default();
        [Describe TOPIC] 12 message!(MetadataRequest { topics: vec![named] });
        [Describe TOPIC] 0 message!(DescribeTopicPartitionsRequest { topics: [described] });
        [DescribeConfigs TOPIC] 4 describe_configs(2, "t");
        [AlterConfigs TOPIC] 2 message!(AlterConfigsRequest { resources: [replaced] });
        [AlterConfigs TOPIC] 1 edit_configs(2, "t");
        [Alter TOPIC] 3 message!(CreatePartitionsRequest { topics: [grown] });
        [Delete TOPIC] 5 message!(DeleteTopicsRequest { topic_names: ["t".to_owned()] });
        [Delete CLUSTER] 5 message!(DeleteTopicsRequest { topic_names: ["t".to_owned()] });
        [Create TOPIC, DescribeConfigs TOPIC] 7
            message!(CreateTopicsRequest { topics: [new.clone()], validate_only: true });
        [Create TOPIC] 4 message!(CreateTopicsRequest { topics: [new.clone()] });
        [Create CLUSTER] 7 message!(CreateTopicsRequest { topics: [new] });
    }
}

fn describe_configs(kind: i8, name: &str) -> DescribeConfigsRequest {
    let resource = message!(DescribeConfigsResource {
        resource_type: kind,
        resource_name: name
    });
    message!(DescribeConfigsRequest {
        resources: [resource]
    })
}

fn edit_configs(kind: i8, name: &str) -> IncrementalAlterConfigsRequest {
    let resource = message!(IncrementalAlterConfigsResource {
        resource_type: kind,
        resource_name: name
    });
    message!(IncrementalAlterConfigsRequest {
        resources: [resource]
    })
}
