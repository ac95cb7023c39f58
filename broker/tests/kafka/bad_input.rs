//! Broken and hostile frames cost their connection and nothing else.

use highwater_broker::{Broker, BrokerBuilder};
use highwater_kafka::ErrorCode;
use highwater_kafka::messages::*;
use highwater_kit::eventually;
use highwater_proto::batch::Compression;
use highwater_proto::v1;
use tokio::io::AsyncWriteExt as _;

use crate::kafka::connection::Connection;
use crate::kafka::records::*;

/// Memory for two of the largest requests.
fn small() -> BrokerBuilder {
    builder().configure(|config| {
        let (requests, produce, fetch) =
            (&mut config.requests, &mut config.produce, &mut config.fetch);
        (requests.memory_bytes, requests.memory_wait_ms) = (4 << 20, 120_000);
        (requests.max_produce_bytes, requests.max_control_bytes) = (2 << 20, 64 << 10);
        (produce.max_stream_bytes, produce.max_partition_bytes) = (4 << 20, 4 << 20);
        (fetch.max_bytes, fetch.max_decompressed_bytes) = (1 << 20, 1 << 20);
    })
}

/// A frame with a correlation id and without a client id.
fn frame(key: i16, version: i16, rest: &[u8]) -> Vec<u8> {
    let size = u32::try_from(10 + rest.len()).unwrap().to_be_bytes();
    [
        &size[..],
        &key.to_be_bytes(),
        &version.to_be_bytes(),
        b"\0\0\0\x01\xff\xff",
        rest,
    ]
    .concat()
}

async fn sending(broker: &Broker, bytes: &[u8]) -> Connection {
    let mut client = Connection::to(broker).await;
    client.socket.write_all(bytes).await.unwrap();
    client
}

async fn held_bytes(broker: &Broker) -> u64 {
    let mut cluster = v1::cluster_service_client::ClusterServiceClient::new(grpc(broker));
    let described = cluster
        .describe_cluster(v1::DescribeClusterRequest {})
        .await;
    described.unwrap().into_inner().request_memory_bytes
}

#[tokio::test]
async fn a_malformed_frame_closes_its_connection_and_gives_its_memory_back() {
    let (broker, mut good) = start(small(), &[]).await;
    let idle = held_bytes(&broker).await;
    for (what, bytes) in [
        ("a negative size", b"\xff\xff\xff\xff".to_vec()),
        ("2 GiB", b"\x7f\xff\xff\xff".to_vec()),
        ("no bytes", b"\0\0\0\0".to_vec()),
        ("half a header", b"\0\0\0\x03\0\x03\0".to_vec()),
        ("1 MiB of Metadata", b"\0\x10\0\0\0\x03".to_vec()),
        ("HTTP", b"GET / HTTP/1.1\r\n\r\n".to_vec()),
        ("TLS", b"\x16\x03\x01\x02\0".to_vec()),
        ("an unknown API", frame(999, 0, b"")),
        ("an unknown version", frame(3, 99, b"\0")),
        ("Produce 2", frame(0, 2, b"")),
        ("SASL", frame(36, 0, b"\0\0\0\0")),
        ("2^31 topics", frame(3, 1, b"\x7f\xff\xff\xff")),
        ("2^32 topics", frame(3, 12, b"\0\xff\xff\xff\xff\x0f")),
        ("2^32 tagged fields", frame(3, 12, b"\xff\xff\xff\xff\x0f")),
        ("an endless varint", frame(3, 12, &[0x80; 20])),
        ("a string past the end", frame(3, 1, b"\0\0\0\x01\x7f\xff")),
    ] {
        assert_eq!(sending(&broker, &bytes).await.frame().await, None, "{what}");
        good.append(batch(&[1])).await.unwrap();
    }
    eventually(async || (held_bytes(&broker).await == idle).then_some(())).await;
}

#[tokio::test]
async fn sizes_without_their_bytes_leave_the_memory_to_others() {
    let (broker, mut good) = start(small(), &[]).await;
    let mut silent = Vec::new();
    for _ in 0..50 {
        silent.push(sending(&broker, b"\0\x20\0\0\0\0").await);
    }
    eventually(async || (held_bytes(&broker).await >= 50 * (20 << 10)).then_some(())).await;
    let large = batch_of(&vec![7; 1_000_000], &[1], Compression::None, None);
    assert_eq!(good.append(large).await, Ok(0));
}

#[tokio::test]
async fn producers_that_send_more_than_the_memory_holds_wait_and_lose_nothing() {
    let (broker, mut client) = start(small(), &[]).await;
    let large = batch_of(&vec![7; 500_000], &[1], Compression::None, None);
    let producer = async |_| {
        let mut client = Connection::to(&broker).await;
        let mut headers = Vec::new();
        for _ in 0..5 {
            headers.push(client.send(12, produce(large.clone())).await);
        }
        for header in &headers {
            produced(&client.receive(header).await).unwrap();
        }
    };
    futures::future::join_all((0..12).map(producer)).await;
    assert_eq!(client.append(batch(&[1])).await, Ok(60));
}

#[tokio::test]
async fn a_request_may_exceed_the_largest_batch_and_the_window() {
    let roomy = small().configure(|config| config.requests.memory_bytes = 16 << 20);
    let (_broker, mut client) = start(roomy, &[]).await;
    let huge = batch_of(&vec![7; 5 << 20], &[1], Compression::None, None);
    assert_eq!(client.append(huge).await, Err(ErrorCode::MessageTooLarge));
    assert_eq!(client.append(batch(&[1])).await, Ok(0));
}

#[tokio::test]
async fn stalled_and_idle_connections_are_closed() {
    let impatient = builder().configure(|config| {
        (
            config.server.stall_timeout_ms,
            config.server.kafka.idle_timeout_ms,
        ) = (100, 100);
    });
    let broker = impatient.start().await.unwrap();
    let api_versions = frame(18, 0, b"");
    assert_eq!(
        sending(&broker, &api_versions[..8]).await.frame().await,
        None
    );
    let mut idle = sending(&broker, &api_versions).await;
    assert!(idle.frame().await.is_some());
    assert_eq!(idle.frame().await, None);
}

#[tokio::test]
async fn the_listener_has_its_own_limit_and_a_stop_answers_waiting_fetches() {
    let single = builder().configure(|config| config.server.kafka.max_connections = 1);
    let (broker, mut client) = start(single, &[]).await;
    let idle = held_bytes(&broker).await;
    let waiting = client.send(12, long_poll(0, 1)).await;
    eventually(async || (held_bytes(&broker).await > idle + 1000).then_some(())).await;
    assert_eq!(Connection::to(&broker).await.frame().await, None);
    broker.shutdown().await;
    assert!(
        fetched(client.receive(&waiting).await)
            .records
            .0
            .concat()
            .is_empty()
    );
    assert_eq!(client.frame().await, None);
}

#[tokio::test]
async fn a_small_request_cannot_multiply_its_work() {
    let few = builder().configure(|config| config.requests.max_elements = 100);
    let (broker, mut client) = start(few, &[]).await;
    let mut twice = fetch(0);
    twice.topics.push(twice.topics[0].clone());
    let response = client.ask(12, twice).await;
    assert_eq!(
        response.responses[0].partitions[1].error_code,
        ErrorCode::InvalidRequest
    );

    let partitions = vec![ListOffsetsPartition::default(); 2];
    let response = client.ask(9, list_offsets(partitions)).await;
    assert_eq!(
        response.topics[0].partitions[1].error_code,
        ErrorCode::InvalidRequest
    );

    let topic = MetadataRequestTopic {
        name: Some("t".to_owned()),
        ..Default::default()
    };
    let times = |count| MetadataRequest {
        topics: Some(vec![topic.clone(); count]),
        ..Default::default()
    };
    assert_eq!(client.ask(12, times(100)).await.topics.len(), 1);
    client.send(12, times(101)).await;
    assert_eq!(client.frame().await, None);

    // FindCoordinator with a key of 32,768 bytes.
    let long = [&b"\0\x81\x80\x02"[..], &[b'g'; 32_768], b"\0\0"].concat();
    assert_eq!(
        sending(&broker, &frame(10, 3, &long)).await.frame().await,
        None
    );
}
