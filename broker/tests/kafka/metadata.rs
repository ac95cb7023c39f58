//! What clients learn of the cluster, and the cluster of its clients.

use highwater_kafka::ErrorCode;
use highwater_kafka::messages::*;
use highwater_kit::eventually;
use highwater_proto::v1;

use crate::kafka::records::*;

pub(crate) fn about(name: &str, allow_auto_topic_creation: bool) -> MetadataRequest {
    let topic = MetadataRequestTopic {
        name: Some(name.to_owned()),
        ..Default::default()
    };
    MetadataRequest {
        topics: Some(vec![topic]),
        allow_auto_topic_creation,
        ..Default::default()
    }
}

#[tokio::test]
async fn each_version_names_the_advertised_address_and_the_leader() {
    let advertised =
        builder().configure(|config| config.server.kafka.advertised = "kafka.example:19".into());
    let (_broker, mut client) = start(advertised, &[]).await;
    for version in 0..=13 {
        let metadata = client.ask(version, about("t", true)).await;
        assert_eq!(
            (&*metadata.brokers[0].host, metadata.brokers[0].port),
            ("kafka.example", 19)
        );
        let partition = &metadata.topics[0].partitions[0];
        assert_eq!(
            (partition.leader_id, &partition.isr_nodes[..]),
            (1, &[1][..])
        );

        let unnamed = MetadataRequest {
            topics: Some(Vec::new()),
            ..Default::default()
        };
        assert_eq!(
            client.ask(version, unnamed).await.topics.len(),
            usize::from(version == 0)
        );
    }
    assert_eq!(client.all_metadata().await.cluster_id.unwrap().len(), 22);
}

#[tokio::test]
async fn a_topic_is_created_only_if_broker_and_client_allow_it() {
    let unknown = ErrorCode::UnknownTopicOrPartition;
    let (_broker, mut client) = start(builder(), &[]).await;
    assert_eq!(
        client.ask(12, about("new", true)).await.topics[0].error_code,
        unknown
    );

    let creating = builder().configure(|config| config.server.kafka.auto_create_topics = true);
    let (_broker, mut client) = start(creating, &[]).await;
    let mut code =
        async |name, allow| client.ask(12, about(name, allow)).await.topics[0].error_code;
    assert_eq!(code("new", false).await, unknown);
    assert_eq!(
        code("no/name", true).await,
        ErrorCode::InvalidTopicException
    );
    eventually(async || (code("new", true).await == ErrorCode::None).then_some(())).await;
}

#[tokio::test]
async fn a_client_from_the_future_learns_the_versions() {
    let (_broker, mut client) = start(builder(), &[]).await;
    let mut header = client.send(99, ApiVersionsRequest::default()).await;
    header.version = 0;
    let response: ApiVersionsResponse = client.receive(&header).await;
    assert_eq!(response.error_code, ErrorCode::UnsupportedVersion);
    assert_eq!(
        response.api_keys,
        client.ask(0, ApiVersionsRequest::default()).await.api_keys
    );
    let nameless = client.ask(3, ApiVersionsRequest::default()).await;
    assert_eq!(nameless.error_code, ErrorCode::InvalidRequest);
}

#[tokio::test]
async fn a_client_is_listed_with_its_traffic_until_it_leaves() {
    let (broker, mut client) = start(builder(), &[]).await;
    client.append(batch(&[1; 100])).await.unwrap();
    let mut service = v1::connections_service_client::ConnectionsServiceClient::new(grpc(&broker));
    let mut listed = async || {
        let page = service
            .list_connections(v1::ListConnectionsRequest::default())
            .await
            .unwrap();
        page.into_inner()
            .connections
            .into_iter()
            .find(|one| one.protocol == "kafka")
    };
    let one = listed().await.unwrap();
    assert_eq!(one.address, client.socket.local_addr().unwrap().to_string());
    assert_eq!((&*one.client_id, &*one.produces_to.concat()), ("test", "t"));
    assert!(
        one.bytes_in > 1000 && (1..100).contains(&one.bytes_out),
        "{one:?}"
    );
    client.send(12, long_poll(100, 1)).await;
    drop(client);
    eventually(async || listed().await.is_none().then_some(())).await;
}
