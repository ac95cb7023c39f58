//! A program on the client crate as release `a34dbf8` offered it: it compiles against every later
//! one, and does the same. New variants of an enum that programs may match on break it as much as a
//! changed signature.

#![allow(deprecated, reason = "the program is older than their successors")]

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, StreamExt as _};
use highwater_broker::Broker;
use highwater_client::protocol as v1;
use highwater_client::{
    Acks, Admin, ApiError, Assignment, Client, ClientBuilder, Commits, Compression, ConfigChanges,
    ConsumedRecord, Consumer, CreatedTopic, Delivery, Error, FoundOffset, GroupConsumer,
    GroupPartition, Header, Headers, LostPartition, Moves, NewTopic, Offset, OffsetReset,
    Processed, ProcessingError, Producer, Reason, Rebalance, Receipt, Record, Start, Survivor, Tls,
    TlsProblem, TopicId,
};

const TOPIC: &str = "orders";

#[tokio::test]
async fn a_program_of_the_first_release_runs() {
    let broker = Broker::builder().in_memory().start().await.unwrap();
    let builder: ClientBuilder = Client::builder()
        .connect_timeout(Duration::from_secs(20))
        .request_timeout(Duration::from_secs(60));
    let client: Client = builder.connect(broker.address()).await.unwrap();
    topics(&client.admin()).await.unwrap();
    produce(&client).await.unwrap();
    consume(&client).await.unwrap();
    read_as_a_group(&client).await.unwrap();
    groups(&client.admin()).await.unwrap();
    configure(&client.admin()).await.unwrap();
    drop(client);
    broker.shutdown().await;
}

async fn topics(admin: &Admin) -> Result<(), Error> {
    let topic = NewTopic::new(TOPIC)
        .partitions(2)
        .replication_factor(1)
        .config("retention.ms", -1);
    let checked: CreatedTopic = admin.create_topic(topic.clone().validate_only()).await?;
    assert_eq!(checked.id, None);
    let created = admin.create_topic(topic).await?;
    let id: Option<TopicId> = created.id;
    assert!(id.is_some());
    assert_eq!((created.partitions, created.replication_factor), (2, 1));
    let described: v1::DescribeTopicResponse = admin.describe_topic(TOPIC).await?;
    assert_eq!(described.partitions.len(), 2);
    let metadata: v1::ClusterMetadata = admin.metadata(&[TOPIC.to_owned()]).await?;
    let there = admin.describe_topic_on(&metadata.brokers[0], TOPIC).await?;
    assert_eq!(there.partitions.len(), 2);
    let listed: Vec<v1::TopicMetadata> = admin.list_topics().await?;
    assert_eq!(listed.len(), 1);
    admin.linearizable_metadata(&[]).await?;
    let cluster: v1::DescribeClusterResponse = admin.describe_cluster().await?;
    assert!(cluster.feature_level >= 1);
    let asked = admin.describe_brokers(metadata.brokers).await;
    assert!(asked.iter().all(|(_, answer)| answer.is_ok()));
    admin.validate_partitions(TOPIC, 3).await?;
    admin.add_partitions(TOPIC, 3).await
}

async fn produce(client: &Client) -> Result<(), Error> {
    let producer: Producer = client
        .producer()
        .linger(Duration::from_millis(1))
        .batch_bytes(16 << 10)
        .max_batch_bytes(1 << 20)
        .buffer_bytes(4 << 20)
        .compression(Compression::Lz4)
        .acks(Acks::Quorum)
        .enable_idempotence(true)
        .delivery_timeout(Duration::from_secs(60))
        .request_timeout(Duration::from_secs(30))
        .max_in_flight(4)
        .build()?;
    let headers = [Header {
        key: "trace".into(),
        value: Some(Bytes::from_static(b"7")),
    }];
    let record = Record::to(TOPIC)
        .partition(0)
        .key("ada")
        .value("lamp")
        .headers(&headers)
        .timestamp_ms(1_000_000_000_000);
    let delivery: Delivery = producer.send(record).await?;
    let receipt: Receipt = delivery.await?;
    let place: (u32, u64) = (receipt.partition, receipt.offset);
    assert_eq!(place, (0, 0));
    let _buffered: usize = producer.buffered_bytes();
    for number in 1..10 {
        let key = [number];
        let record = Record::to(TOPIC).partition(0).key(&key);
        drop(producer.send(record.value(&number.to_string())).await?);
    }
    producer.flush().await?;
    producer.close().await
}

async fn consume(client: &Client) -> Result<(), Error> {
    let mut consumer: Consumer = client
        .consumer()
        .assign(TOPIC, 0, Start::Earliest)
        .offset_reset(OffsetReset::Earliest)
        .rack("a")
        .buffer_bytes(8 << 20)
        .partition_buffer_bytes(1 << 20)
        .partition_fetch_bytes(1 << 20)
        .max_decompressed_bytes(64 << 20)
        .build()
        .await?;
    let record = consumer.recv().await?;
    let ConsumedRecord {
        topic,
        partition,
        offset,
        timestamp_ms,
        key,
        value,
        headers,
    } = record;
    let (topic, offset): (Arc<str>, u64) = (topic, offset);
    assert_eq!((&*topic, partition, offset), (TOPIC, 0, 0));
    assert_eq!(timestamp_ms, 1_000_000_000_000);
    assert_eq!(
        (key.as_deref(), value.as_deref()),
        (Some(&b"ada"[..]), Some(&b"lamp"[..]))
    );
    let headers: Headers = headers;
    let headers: Vec<Header> = headers.iter().collect();
    assert_eq!(headers[0].key, "trace");
    consumer.pause(TOPIC, 0)?;
    consumer.resume(TOPIC, 0)?;
    consumer.seek(TOPIC, 0, Start::Offset(Offset(5)))?;
    assert_eq!(consumer.position(TOPIC, 0), Some(Offset(5)));
    let next = consumer.next().await.expect("a consumer has no end")?;
    assert_eq!(next.offset, 5);
    let from = Assignment {
        topic: TOPIC.to_owned(),
        partition: 0,
        start: Start::Timestamp(0),
    };
    consumer.assign(vec![from]).await?;
    let mut work = consumer.process_by_key(4, |_record| async { Ok::<(), std::io::Error>(()) });
    let done: Result<Processed, ProcessingError<std::io::Error>> = work.next().await;
    let Processed {
        topic,
        partition,
        offset,
    } = done.expect("the handler succeeds");
    assert_eq!((&*topic, partition), (TOPIC, 0));
    assert!(offset <= Offset(10));
    Ok(())
}

async fn read_as_a_group(client: &Client) -> Result<(), Error> {
    let mut member: GroupConsumer = client
        .consumer()
        .offset_reset(OffsetReset::Earliest)
        .group("billing")
        .topics([TOPIC])
        .client_id("program")
        .assignor("uniform")
        .session_timeout(Duration::from_secs(30))
        .rebalance_timeout(Duration::from_secs(60))
        .auto_commit(Duration::from_secs(5))
        .on_rebalance(
            |rebalance: &Rebalance, commits: &mut Commits<'_>| match rebalance {
                Rebalance::Assigned(partitions)
                | Rebalance::Revoked(partitions)
                | Rebalance::Lost(partitions) => {
                    let _: Option<Offset> = partitions.iter().find_map(|one| commits.position(one));
                }
            },
        )
        .build()
        .await?;
    for offset in 0..4 {
        assert_eq!(member.recv().await?.offset, offset);
    }
    member.commit().await?;
    member.commit_async();
    let own: Vec<GroupPartition> = member.assignment().into_iter().collect();
    assert!(
        own.iter()
            .any(|one| &*one.topic == TOPIC && one.partition == 0)
    );
    assert_eq!(member.position(TOPIC, 0), Some(Offset(4)));
    let lag: BTreeMap<GroupPartition, u64> = member.lag().await?;
    assert!(!lag.is_empty());
    member.pause(TOPIC, 0)?;
    member.resume(TOPIC, 0)?;
    member.seek(TOPIC, 0, Start::Offset(Offset(4)))?;
    {
        let mut records = std::pin::pin!(member.stream());
        let record = next_of(&mut records).await?;
        assert_eq!(record.offset, 4);
    }
    let mut work = member.process_by_key(2, |_record| async { Ok::<(), std::io::Error>(()) });
    work.next().await.expect("the handler succeeds");
    work.commit().await?;
    work.commit_async();
    drop(work);
    member.close().await
}

async fn next_of(
    records: &mut (impl Stream<Item = Result<ConsumedRecord, Error>> + Unpin),
) -> Result<ConsumedRecord, Error> {
    records
        .next()
        .await
        .expect("a member's records have no end")
}

async fn groups(admin: &Admin) -> Result<(), Error> {
    let groups: Vec<v1::ListedGroup> = admin.list_groups().await?;
    assert_eq!(groups.len(), 1);
    let group: v1::DescribedGroup = admin.describe_group("billing").await?;
    assert!(group.members.is_empty());
    let offsets: Vec<v1::CommittedOffset> = admin.group_offsets("billing").await?;
    assert!(!offsets.is_empty());
    let to = (TOPIC.to_owned(), 0, Offset(2));
    admin.set_group_offsets("billing", &[to]).await?;
    admin
        .delete_group_offsets("billing", &[(TOPIC.to_owned(), 0)])
        .await?;
    admin.delete_group("billing").await
}

async fn configure(admin: &Admin) -> Result<(), Error> {
    let changes = ConfigChanges::new()
        .set("retention.ms", 1_000_000_000)
        .unset("segment.ms");
    admin
        .alter_topic(TOPIC, changes.clone().validate_only())
        .await?;
    admin.alter_topic(TOPIC, changes).await?;
    let found: FoundOffset = admin.find_offset(TOPIC, 0, Start::Latest).await?;
    assert_eq!((found.offset, found.timestamp_ms), (Offset(10), None));
    assert!(admin.record_at(TOPIC, 0, Offset(3)).await?.is_some());
    assert_eq!(
        admin.trim_partition(TOPIC, 0, Some(Offset(3))).await?,
        Offset(3)
    );
    assert_eq!(admin.trim_partition(TOPIC, 0, None).await?, Offset(10));
    let moves = Moves::new().partition(TOPIC, 0, &[1]).validate_only();
    admin.move_replicas(moves).await?;
    admin.validate_replication_factor(TOPIC, 1).await?;
    admin.set_replication_factor(TOPIC, 1).await?;
    assert!(admin.moves(Some(TOPIC)).await?.is_empty());
    let nothing = admin.cancel_moves(Some(TOPIC), None).await;
    let nothing = nothing.expect_err("no replica moves");
    assert_eq!(nothing.reason(), Reason::NoReassignmentInProgress);
    let lost: Vec<LostPartition> = admin.lost_partitions(&[]).await?;
    assert!(lost.is_empty());
    let missing = admin
        .describe_topic("orders-2")
        .await
        .expect_err("there is none");
    assert_eq!(missing.reason(), Reason::UnknownTopicOrPartition);
    assert!(missing.is_definite());
    admin.delete_topic(TOPIC, None).await
}

/// What needs a cluster, certificates or a fault to be called, so that it is compiled only.
#[allow(dead_code)]
async fn compiled_only(admin: &Admin, lost: &LostPartition) -> Result<(), Error> {
    admin.transfer_leader(TOPIC, 0, Some(2)).await?;
    admin.validate_decommission(2).await?;
    admin.decommission_broker(2).await?;
    admin.cancel_decommission(2).await?;
    admin.recover_partition(lost).await?;
    let LostPartition {
        topic,
        partition,
        replicas,
        lost,
        survivor,
        ..
    } = lost;
    let _: (&String, &u32, &Vec<u32>, &Vec<u32>) = (topic, partition, replicas, lost);
    let _: &Option<Survivor> = survivor;
    let tls = Tls::new()
        .ca_pem("")
        .ca_file("ca.pem")?
        .identity_pem("", "");
    let tls = tls.identity_files("client.pem", "client.key")?;
    let client = Client::builder().tls(tls).connect("localhost:7410").await?;
    let member = client.consumer().group("billing").topic_regex("ord.*");
    member.instance_id("1").no_auto_commit().build().await?;
    Ok(())
}

/// Which errors programs tell apart.
#[allow(dead_code)]
fn told_apart(error: &Error) -> String {
    match error {
        Error::Api(error) => {
            let error: &ApiError = error;
            error.to_string()
        }
        Error::Tls { problem, .. } => match problem {
            TlsProblem::Needed | TlsProblem::NotSpoken | TlsProblem::Untrusted => {
                "other side".into()
            }
            TlsProblem::Expired | TlsProblem::NotYetValid => "time".into(),
            TlsProblem::OtherHost(name) => name.clone(),
            TlsProblem::CertificateWanted | TlsProblem::CertificateRefused => "own".into(),
            TlsProblem::Other(text) => text.clone(),
            _ => "new".into(),
        },
        Error::Connect { .. }
        | Error::DeliveryTimeout { .. }
        | Error::Delivery { .. }
        | Error::Record(_)
        | Error::BadBatch { .. }
        | Error::Partition { .. }
        | Error::Config { .. }
        | Error::NotAssigned { .. } => "known".into(),
        Error::Closed => "closed".into(),
        _ => "new".into(),
    }
}
