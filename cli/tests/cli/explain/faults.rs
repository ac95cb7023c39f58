//! What disks and networks keep from moving.

use std::sync::Arc;

use highwater_broker::Broker;
use highwater_client::{Client, FindingReason, Moves, NewTopic, Offset};
use highwater_proto::v1;
use highwater_storage::fs::{CrashMode, Fault, FsOperation, SimFs};
use tonic::transport::Endpoint;
use v1::fetch_service_client::FetchServiceClient;
use v1::produce_service_client::ProduceServiceClient;
use v1::subscribe_request::Request as Asked;

use super::stage::{Cluster, Member, Stage, attempt, of_group, of_topic, run, seek, topics, until};

#[tokio::test(flavor = "multi_thread")]
async fn a_disk_that_fails_under_one_log_or_under_all() {
    // Which writes fail, and what is said then.
    for (operation, file, cause, words) in [
        (
            FsOperation::Write,
            ".segment",
            "log_failed",
            "its replica on broker 1 has taken no records for ",
        ),
        (
            FsOperation::SyncData,
            "journal",
            "directory_failed",
            ": the data directory failed: ",
        ),
    ] {
        let disk = SimFs::new(1);
        let builder = Broker::builder().file_system(Arc::new(disk.clone()));
        let stage = Stage::start(builder).await;
        stage.create(1).await;
        stage.produce(&["before"]).await;
        of_topic(&stage.address(), 0, "serving").await;
        disk.inject(Fault::new(operation, file).lasting());
        assert!(!is_stored(&stage, b"while").await);
        let said = of_topic(&stage.address(), 0, cause).await;
        assert!(said.contains(words), "{said}");
    }
}

/// Tries once to append a record to the first partition of `t`.
pub(super) async fn is_stored(stage: &Stage, value: &[u8]) -> bool {
    let record = v1::Record {
        value: Some(value.to_vec().into()),
        ..Default::default()
    };
    let records = v1::Records {
        records: vec![record],
    };
    let partition = v1::TopicPartition {
        topic: "t".to_owned(),
        ..Default::default()
    };
    let item = v1::ProduceItem {
        partition: Some(partition),
        payload: Some(v1::produce_item::Payload::Records(records)),
    };
    let request = v1::ProduceRequest {
        items: vec![item],
        ..Default::default()
    };
    let answer = ProduceServiceClient::new(stage.channel().await)
        .produce(request)
        .await;
    answer.is_ok_and(|answer| {
        let outcome = answer.into_inner().outcomes.remove(0).outcome;
        matches!(outcome, Some(v1::produce_outcome::Outcome::Ack(_)))
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_cannot_be_reached_from_here() {
    let nowhere = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let advertised = nowhere.local_addr().unwrap().to_string();
    drop(nowhere);
    let mut cluster = Cluster::start_with(|broker, config| {
        if broker == 3 {
            config.server.client.advertised.clone_from(&advertised);
        }
    })
    .await;
    let addresses = cluster.addresses_of(&[1, 2]);
    run(&addresses, &["topic", "create", "t", "-p", "3", "-r", "3"]).await;
    let led = seek(async || {
        let described = run(&addresses, &["topic", "describe", "t"]).await;
        let partitions = described[0]["partitions"].as_array().unwrap();
        let led = partitions.iter().find(|one| one["leader"] == 3);
        if led.is_none() {
            // It lost its first election, or was not heard when the topic was placed.
            attempt(
                &addresses,
                &["cluster", "transfer-leader", "t", "0", "--to", "3"],
            )
            .await;
        }
        led?["partition"].as_u64()
    })
    .await;
    let place = (Some("t"), Some(led));
    let said = until(
        &addresses,
        &["topic", "explain", "t"],
        place,
        "leader_unreachable",
    )
    .await;
    assert!(
        said.starts_with("broker 3 leads it and does not respond here ("),
        "{said}"
    );
    for broker in 1..=3 {
        cluster.stop(broker).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn replicas_that_do_not_hear_each_other() {
    let (cluster, network) = Cluster::start_with_passages().await;
    let addresses = cluster.addresses();
    run(&addresses, &["topic", "create", "t", "-p", "1", "-r", "3"]).await;
    of_topic(&addresses, 0, "serving").await;
    // A broker that is cut off before it knows the topic never tells of it.
    let admin = Client::connect(&addresses).await.unwrap().admin();
    for broker in admin.topology(&[]).await.unwrap().brokers {
        seek(async || admin.topic_on(&broker, "t").await.ok()).await;
    }
    drop(network);
    let said = of_topic(&addresses, 0, "election_overdue").await;
    assert!(said.contains("they have elected no leader for "), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn records_that_were_committed_and_lost() {
    let disk = SimFs::new(1);
    let builder = Broker::builder().file_system(Arc::new(disk.clone()));
    let stage = Stage::start(builder).await;
    let topic = NewTopic::new("t").config("write.caching", "true");
    stage.admin.create_topic(topic).await.unwrap();
    stage.produce(&["a"]).await;
    let before = disk.files();
    stage.produce(&["b", "c"]).await;
    let offsets = [("t".to_owned(), 0, Offset(3))];
    stage.admin.set_group_offsets("g", &offsets).await.unwrap();
    // After a power loss the offsets would be skipped. This loss is one that nothing notices.
    let disk = disk.crash(CrashMode::Process, 1);
    drop(stage);
    for (path, earlier) in before.iter().filter(|(path, _)| path.starts_with("topics")) {
        disk.corrupt(path, |bytes| bytes.copy_from_slice(earlier));
    }
    let stage = Stage::start(Broker::builder().file_system(Arc::new(disk))).await;
    let _member = Member::join(&stage, "m", topics(&["t"])).await;
    let said = of_group(&stage.address(), "g", 0, "committed_beyond_end").await;
    assert!(
        said.contains("the group committed 3 and the partition ends at 1"),
        "{said}"
    );
    assert!(said.contains("highwater group seek g --to end"), "{said}");
}

/// A subscription to `t` that has pushed something and of which nobody reads it.
async fn unread(stage: &Stage) -> tonic::Streaming<v1::SubscribeResponse> {
    let assign = v1::SubscribeAssign {
        partitions: vec![v1::FetchPartition {
            partition: Some(v1::TopicPartition {
                topic: "t".to_owned(),
                ..Default::default()
            }),
            max_bytes: 1 << 20,
            ..Default::default()
        }],
        ..Default::default()
    };
    let credit = v1::SubscribeCredit { bytes: 1 << 20 };
    let requests = [Asked::Assign(assign), Asked::Credit(credit)];
    let requests = requests.map(|request| v1::SubscribeRequest {
        request: Some(request),
    });
    let requests = futures::stream::iter(requests);
    // The transport reads ahead only as far as this.
    let endpoint = Endpoint::from_shared(format!("http://{}", stage.address())).unwrap();
    let endpoint = endpoint.initial_stream_window_size(64 << 10);
    let mut client = FetchServiceClient::new(endpoint.connect_lazy());
    client.subscribe(requests).await.unwrap().into_inner()
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_that_do_not_read_what_they_subscribed_to() {
    let builder = Broker::builder().in_memory().configure(|config| {
        config.requests.memory_bytes = 4 << 20;
        config.requests.max_control_bytes = 64 << 10;
        config.requests.max_produce_bytes = (1 << 20) + (64 << 10);
        config.produce.max_stream_bytes = 2 << 20;
        config.produce.max_partition_bytes = 2 << 20;
        config.fetch.max_bytes = 2 << 20;
        config.fetch.max_decompressed_bytes = 2 << 20;
    });
    let stage = Stage::start(builder).await;
    stage.create(1).await;
    stage.produce(&[&"x".repeat(960 << 10)]).await;
    let address = stage.address();
    of_topic(&address, 0, "serving").await;
    // What is left of the memory suffices for those who ask why.
    let mut subscriptions = Vec::new();
    for _ in 0..4 {
        subscriptions.push(unread(&stage).await);
    }
    let said = of_topic(&address, 0, "throttled").await;
    assert!(
        said.contains("93 % of its memory for requests is in use"),
        "{said}"
    );
    drop(subscriptions);
    of_topic(&address, 0, "serving").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn programs_and_all_commands_agree_that_a_partition_on_a_stopped_broker_has_no_leader() {
    let mut cluster = Cluster::start().await;
    let admin = Client::connect(&cluster.addresses()).await.unwrap().admin();
    // Each broker holds one partition.
    let topic = NewTopic::new("t").partitions(3).replication_factor(1);
    seek(async || admin.ensure_topic(topic.clone()).await.ok()).await;
    let placed = admin.topic("t").await.unwrap().partitions;
    let lost = placed.iter().position(|one| one.replicas == [3]).unwrap();
    cluster.stop(3).await;

    let expected = [
        (Some(FindingReason::NoLeader), None),
        (Some(FindingReason::BrokerUnreachable), Some(3)),
    ];
    seek(async || {
        // A server can await it in a task of its own.
        let admin = admin.clone();
        let health = tokio::spawn(async move { admin.health().await });
        let findings = health.await.unwrap().ok()?.findings;
        let found = findings.iter().map(|one| (one.known_reason(), one.broker));
        found.take(2).eq(expected).then_some(())
    })
    .await;
    let address = cluster.addresses_of(&[1]);
    let described = seek(async || {
        let described = run(&address, &["topic", "describe", "t"]).await;
        let partition = described[0]["partitions"][lost].clone();
        partition["leader"].is_null().then_some(partition)
    })
    .await;
    assert_eq!(described["error"], "broker 3, which led it, is down");
    let top = run(&address, &["top", "-n", "1", "-i", "500ms"]).await;
    assert_eq!(top["topics"][0]["leaderless"], 1, "{top}");
    of_topic(&address, lost as u64, "no_quorum").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sole_replica_on_a_failed_directory_is_described_by_its_broker() {
    let (mut cluster, disk) = (Cluster::new(4, 3, |_, _| ()), SimFs::new(1));
    cluster.start_all(&[1, 2, 3]).await;
    let builder = cluster.builder(4).file_system(Arc::new(disk.clone()));
    let builder = builder.configure(|config| config.storage.min_free_bytes = 0);
    let _failing = builder.start().await.unwrap();
    let admin = Client::connect(&cluster.addresses()).await.unwrap().admin();
    let topic = |name: &str| NewTopic::new(name).partitions(1).replication_factor(1);
    seek(async || admin.ensure_topic(topic("t")).await.ok()).await;
    let moves = || Moves::new().partition("t", 0, &[4]);
    seek(async || admin.reassign(moves()).await.ok()).await;
    seek(async || admin.reassignments(None).await.ok().filter(Vec::is_empty)).await;

    disk.inject(Fault::new(FsOperation::SyncData, "journal").lasting());
    // Every broker writes a new topic into its replica of the controller.
    seek(async || admin.ensure_topic(topic("u")).await.ok()).await;
    seek(async || (!admin.topology(&[]).await.ok()?.is_up(4)).then_some(())).await;
    let described = admin.topic("t").await.unwrap();
    assert_eq!(described.partitions[0].leader, Some(4));
}
