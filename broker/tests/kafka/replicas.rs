//! Kafka's clients and a partition on several brokers.

use highwater_broker::{Broker, BrokerBuilder};
use highwater_kafka::ErrorCode;
use highwater_kafka::messages::*;
use highwater_kit::embedded;
use highwater_kit::eventually;
use highwater_proto::batch::Compression;
use highwater_proto::v1;

use crate::kafka::connection::Connection;
use crate::kafka::records::*;

/// So many brokers, each in the rack of its number.
pub(crate) async fn start_brokers(
    count: u32,
    adapt: impl Fn(BrokerBuilder) -> BrokerBuilder,
) -> Vec<Broker> {
    embedded::start_brokers(count, |id| {
        adapt(builder()).configure(|config| config.rack = id.to_string())
    })
    .await
}

/// Three brokers that know each other, with the topic.
pub(crate) async fn cluster() -> Vec<Broker> {
    let brokers = start_brokers(3, |builder| builder).await;
    for broker in &brokers {
        let mut client = Connection::to(broker).await;
        until_up(&mut client, 3).await;
    }
    create(&brokers[0], &[]).await;
    brokers
}

#[tokio::test(flavor = "multi_thread")]
async fn followers_send_clients_to_the_leader_and_the_leader_to_the_replica_in_their_rack() {
    let brokers = cluster().await;
    let broker = |id: i32| &brokers[usize::try_from(id - 1).unwrap()];
    // An election in between spoils a round.
    eventually(async || {
        let metadata = Connection::to(broker(1)).await.all_metadata().await;
        let leader = Some(metadata.topics[0].partitions[0].leader_id).filter(|id| *id > 0)?;
        let follower = leader % 3 + 1;
        let mut at_leader = Connection::to(broker(leader)).await;
        let mut at_follower = Connection::to(broker(follower)).await;
        let offset = at_leader.append(batch(&[1])).await.ok()?;

        let refused = at_follower.ask(12, produce(batch(&[1]))).await;
        let hint = refused
            .node_endpoints
            .first()
            .filter(|hint| hint.node_id == leader)?;
        assert_eq!(produced(&refused), Err(ErrorCode::NotLeaderOrFollower));
        assert_eq!(hint.port, i32::from(broker(leader).kafka_address()?.port()));

        let near = FetchRequest {
            rack_id: follower.to_string(),
            ..long_poll(offset, 1)
        };
        let redirected = fetched(at_leader.ask(12, near.clone()).await);
        let read = fetched(at_follower.ask(12, near).await);
        let without_rack = fetched(at_follower.ask(12, fetch(offset)).await);
        (redirected.preferred_read_replica == follower
            && redirected.records.0.concat().is_empty()
            && !read.records.0.concat().is_empty()
            && without_rack.error_code == ErrorCode::NotLeaderOrFollower)
            .then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_replica_describes_its_producers() {
    let brokers = cluster().await;
    let batch = batch_of(b"value", &[1], Compression::None, Some(0));
    eventually(async || {
        for broker in &brokers {
            if let Ok(offset) = Connection::to(broker).await.append(batch.clone()).await {
                return Some(offset);
            }
        }
        None
    })
    .await;
    for broker in &brokers {
        let mut client = Connection::to(broker).await;
        let producer_id = eventually(async || {
            let topics = vec![DescribeProducersTopic {
                name: "t".into(),
                partition_indexes: vec![0],
            }];
            let response = client.ask(0, DescribeProducersRequest { topics }).await;
            let producers = &response.topics[0].partitions[0].active_producers;
            Some(producers.first()?.producer_id)
        })
        .await;
        assert_eq!(producer_id, 7);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fetch_that_has_records_names_the_partition_without_a_majority() {
    let mut brokers = cluster().await;
    let request = v1::CreateTopicRequest {
        name: "sole".to_owned(),
        replication_factor: 1,
        ..Default::default()
    };
    let mut admin = v1::admin_service_client::AdminServiceClient::new(grpc(&brokers[0]));
    admin.create_topic(request).await.unwrap();
    let mut append = produce(batch(&[1]));
    append.topic_data[0].name = "sole".to_owned();
    let (holder, mut client) = eventually(async || {
        for (place, broker) in brokers.iter().enumerate() {
            let mut client = Connection::to(broker).await;
            if produced(&client.ask(12, append.clone()).await).is_ok() {
                return Some((place, client));
            }
        }
        None
    })
    .await;
    let holder = brokers.remove(holder);
    drop(brokers);
    let mut admin = v1::admin_service_client::AdminServiceClient::new(grpc(&holder));
    eventually(async || {
        let request = v1::DescribeTopicRequest {
            name: "t".to_owned(),
            as_known_here: true,
            ..Default::default()
        };
        let described = admin.describe_topic(request).await.ok()?.into_inner();
        let standing = described.partitions[0].replica.as_ref()?.standing();
        (standing == v1::ReplicaStanding::Leaderless).then_some(())
    })
    .await;
    let mut both = long_poll(0, 1);
    both.topics.push(FetchTopic {
        topic: "sole".to_owned(),
        ..both.topics[0].clone()
    });
    let topics = client.ask(12, both).await.responses;
    let [without, sole] = [0, 1].map(|place| &topics[place].partitions[0]);
    assert!(!sole.records.0.concat().is_empty(), "{sole:?}");
    assert_eq!(without.error_code, ErrorCode::NotLeaderOrFollower);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_that_is_down_stays_listed_for_a_while() {
    let mut brokers = cluster().await;
    let mut client = Connection::to(&brokers[0]).await;
    let stopping = tokio::spawn(brokers.remove(2).shutdown());
    until_up(&mut client, 2).await;
    let metadata = client.all_metadata().await;
    assert_eq!(metadata.brokers.len(), 3);
    eventually(async || (client.all_metadata().await.brokers.len() == 2).then_some(())).await;
    stopping.await.unwrap();
}

pub(crate) async fn until_up(client: &mut Connection, count: usize) {
    eventually(async || {
        let cluster = client.ask(0, DescribeClusterRequest::default()).await;
        (cluster.brokers.len() == count).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_majority_a_request_that_has_no_timeout_is_answered_too() {
    let mut brokers = start_brokers(3, |builder| {
        builder.configure(|config| {
            config.requests.timeout_ms = 10_000;
            config.produce.max_timeout_ms = 10_000;
            config.produce.default_timeout_ms = 10_000;
            config.fetch.max_wait_ms = 5_000;
            config.admin.leader_wait_ms = 10_000;
        })
    })
    .await;
    let mut client = Connection::to(&brokers[0]).await;
    until_up(&mut client, 3).await;
    create(&brokers[0], &[]).await;
    brokers.truncate(1);
    let resource = IncrementalAlterConfigsResource {
        resource_type: 2,
        resource_name: "t".to_owned(),
        configs: vec![IncrementallyAlterableConfig {
            name: "retention.ms".to_owned(),
            config_operation: 0,
            value: Some("1000".to_owned()),
        }],
    };
    let request = IncrementalAlterConfigsRequest {
        resources: vec![resource],
        validate_only: false,
    };
    // Dropped brokers take a moment to stop.
    eventually(async || {
        let response = client.ask(1, request.clone()).await;
        (response.responses[0].error_code == ErrorCode::NotController).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_that_hears_no_others_sends_clients_on_and_answers_the_next() {
    let mut brokers = cluster().await;
    let mut client = Connection::to(&brokers[0]).await;
    for other in brokers.split_off(1) {
        other.shutdown().await;
    }
    eventually(async || {
        client.send(12, MetadataRequest::default()).await;
        client.frame().await.is_none().then_some(())
    })
    .await;
    let metadata = Connection::to(&brokers[0]).await.all_metadata().await;
    assert_eq!(metadata.brokers.len(), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_controllers_side_leaves_dead_brokers_out_however_many_they_are() {
    let mut brokers = start_brokers(3, |builder| {
        builder.configure(|config| config.cluster.controller_voters = 1)
    })
    .await;
    let mut client = Connection::to(&brokers[0]).await;
    until_up(&mut client, 3).await;
    assert_eq!(client.all_metadata().await.controller_id, 1);
    for other in brokers.split_off(1) {
        other.shutdown().await;
    }
    eventually(async || (client.all_metadata().await.brokers.len() == 1).then_some(())).await;
}
