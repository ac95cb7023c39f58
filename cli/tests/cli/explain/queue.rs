//! Why the queues of share groups do or do not deliver.

use highwater_broker::Broker;
use highwater_client::{NewTopic, Offset, Record};
use highwater_kit::http_get;
use highwater_proto::v1;
use tonic::transport::Channel;
use v1::queues_service_client::QueuesServiceClient;

use super::stage::{Stage, of_group, run, seek};

const MEMBER: &str = "5d1f3c1e-7a52-4f0b-9a3e-2c6d8b4e1f70";

/// A member of the share group `g` that takes what it is told to from the first partition of `t`.
struct Worker(QueuesServiceClient<Channel>);

impl Worker {
    /// Gives the group these configs, and joins it. It sends no further heartbeat.
    async fn join(stage: &Stage, configs: &[(&str, &str)]) -> Self {
        let patient = [
            ("share.session.timeout.ms", "300000"),
            ("share.record.lock.duration.ms", "3600000"),
        ];
        let (admin, configs) = (&stage.admin, [&patient[..], configs].concat());
        admin.alter_group_configs("g", &configs, &[]).await.unwrap();
        let start = [("t".to_owned(), 0, Offset(0))];
        admin.reset_queues("g", &start).await.unwrap();
        let client = QueuesServiceClient::new(stage.channel().await);
        let request = v1::QueueHeartbeatRequest {
            group_id: "g".to_owned(),
            member_id: MEMBER.to_owned(),
            topics: vec!["t".to_owned()],
            ..Default::default()
        };
        seek(async || client.clone().heartbeat(request.clone()).await.ok()).await;
        Self(client)
    }

    /// Waits for one record.
    async fn take(&self) -> v1::Delivery {
        let request = v1::TakeRequest {
            group_id: "g".to_owned(),
            member_id: MEMBER.to_owned(),
            partitions: first_partition(Vec::new()),
            max_records: 1,
            max_wait_ms: 1_000,
            ..Default::default()
        };
        seek(async || {
            let answer = self.0.clone().take(request.clone()).await.unwrap();
            answer.into_inner().partitions.pop()?.deliveries.pop()
        })
        .await
    }

    async fn settle(&self, delivery: v1::Delivery, verdict: v1::Verdict) {
        let acknowledgement = v1::Acknowledgement {
            offset: delivery.record.unwrap().offset,
            grant: delivery.grant,
            verdict: verdict.into(),
            ..Default::default()
        };
        let request = v1::SettleRequest {
            group_id: "g".to_owned(),
            member_id: MEMBER.to_owned(),
            partitions: first_partition(vec![acknowledgement]),
        };
        let answer = self.0.clone().settle(request).await.unwrap().into_inner();
        let settled = &answer.partitions[0];
        assert!(settled.failed.is_empty(), "{settled:?}");
        assert_eq!(settled.settle_error, None);
    }
}

fn first_partition(acknowledgements: Vec<v1::Acknowledgement>) -> Vec<v1::QueuePartitionRequest> {
    let partition = v1::TopicPartition {
        topic: "t".to_owned(),
        ..Default::default()
    };
    vec![v1::QueuePartitionRequest {
        partition: Some(partition),
        acknowledgements,
    }]
}

#[tokio::test(flavor = "multi_thread")]
async fn members_hold_all_locks_and_then_a_record_backs_off() {
    let stage = Stage::with_topic(1, &["a", "b"]).await;
    let configs = [
        ("share.partition.max.record.locks", "1"),
        ("queue.retry.backoff.ms", "3600000"),
        ("queue.retry.backoff.max.ms", "3600000"),
    ];
    let (address, worker) = (stage.address(), Worker::join(&stage, &configs).await);
    of_group(&address, "g", 0, "consuming").await;

    let first = worker.take().await;
    let said = of_group(&address, "g", 0, "locks_full").await;
    assert!(said.contains("(1 available, 1 locked)"), "{said}");

    worker.settle(first, v1::Verdict::Release).await;
    let second = worker.take().await;
    worker.settle(second, v1::Verdict::Accept).await;
    let said = of_group(&address, "g", 0, "backing_off").await;
    assert!(said.contains("1 record is left (1 waiting)"), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_blocks_its_key() {
    let stage = Stage::with_topic(1, &[]).await;
    let producer = stage.client.producer().build().unwrap();
    for key in ["same", "same", "other"] {
        let record = Record::to("t").key(key).value("v");
        drop(producer.send(record).await.unwrap());
    }
    producer.close().await.unwrap();
    let worker = Worker::join(&stage, &[("queue.order", "key")]).await;
    worker.take().await;
    worker.take().await;
    let address = stage.address();
    let said = of_group(&address, "g", 0, "key_blocked").await;
    assert!(said.contains("for offset 0;"), "{said}");
    let described = run(&address, &["group", "describe", "g"]).await;
    let obstacle = &described[0]["queues"][0]["state"]["obstacle"];
    assert_eq!(obstacle["offset"], 0, "{described}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_letter_waits_for_its_topic() {
    let stage = Stage::with_topic(1, &["a"]).await;
    let configs = [("errors.deadletterqueue.topic.name", "failed")];
    let (address, worker) = (stage.address(), Worker::join(&stage, &configs).await);
    let delivery = worker.take().await;
    worker.settle(delivery, v1::Verdict::Reject).await;
    let said = of_group(&address, "g", 0, "dead_letter_blocked").await;
    assert!(said.contains("topic failed does not exist"), "{said}");

    let target = NewTopic::new("failed").config("errors.deadletterqueue.group.enable", true);
    stage.admin.create_topic(target).await.unwrap();
    of_group(&address, "g", 0, "caught_up").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_tool_shows_what_a_trim_has_left_of_a_queue() {
    let stage = Stage::start(Broker::builder().in_memory().http_address("127.0.0.1:0")).await;
    stage.create(1).await;
    stage.produce(&["a", "b", "c", "d", "e"]).await;
    Worker::join(&stage, &[]).await;
    let trimmed = stage.admin.trim_partition("t", 0, Some(Offset(3))).await;
    assert_eq!(trimmed.unwrap(), Offset(3));

    let address = stage.address();
    let said = of_group(&address, "g", 0, "records_lost").await;
    assert!(said.contains("deleted 3 records unfinished"), "{said}");
    let described = run(&address, &["group", "describe", "g"]).await;
    assert_eq!(described[0]["kind"], "share", "{described}");
    assert_eq!(described[0]["lag"], 2, "{described}");
    seek(async || {
        let top = run(&address, &["top", "-n", "1", "-i", "500ms"]).await;
        (top["groups"][0]["lag"] == 2).then_some(())
    })
    .await;
    let http = stage.broker.addresses().http.unwrap();
    let (_, page) = http_get(http, "/metrics/groups").await;
    for series in [
        r#"highwater_queue_records{group="g",partition="0",state="available",topic="t"} 2"#,
        r#"highwater_queue_outcomes_total{group="g",outcome="lost",partition="0",topic="t"} 3"#,
    ] {
        assert!(page.lines().any(|line| line == series), "{page}");
    }
}
