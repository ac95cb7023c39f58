//! Transactions on one broker. All records go to the topic `t`, which has two partitions.

use highwater_proto::batch::{ProducerStamp, set_transactional};
use highwater_proto::{ApiError, ProducerEpoch, ProducerId, Reason, Sequence, v1};
use tonic::transport::Channel;
use v1::groups_service_client::GroupsServiceClient;
use v1::transaction_owner::Owner;
use v1::transactions_service_client::TransactionsServiceClient;

use crate::grpc::subscription::{Subscriber, credit};
use crate::grpc::test_broker::{TestBroker, batch, fetch_from, named, outcome, values_of};

/// Longer than any test.
const TIMEOUT_MS: u32 = 600_000;

#[derive(Clone)]
struct Producer {
    channel: Channel,
    owner: Option<v1::TransactionOwner>,
    identity: v1::ProducerIdentity,
}

impl Producer {
    async fn new(broker: &TestBroker, owner: Owner, transaction_timeout_ms: u32) -> Self {
        let mut request = v1::InitProducerIdRequest {
            transaction_timeout_ms,
            ..Default::default()
        };
        match owner.clone() {
            Owner::TransactionalId(id) => request.transactional_id = id,
            Owner::Member(lane) => request.member = Some(lane),
        }
        let answer =
            retried(async || broker.producer().init_producer_id(request.clone()).await).await;
        let v1::InitProducerIdResponse {
            producer_id,
            producer_epoch,
        } = answer.unwrap();
        Self {
            channel: broker.channel.clone(),
            owner: Some(v1::TransactionOwner { owner: Some(owner) }),
            identity: v1::ProducerIdentity {
                producer_id,
                producer_epoch,
            },
        }
    }

    fn service(&self) -> TransactionsServiceClient<Channel> {
        TransactionsServiceClient::new(self.channel.clone())
    }

    fn item(&self, partition: u32, sequence: i32, value: &str) -> v1::ProduceItem {
        let stamp = ProducerStamp {
            id: ProducerId(self.identity.producer_id),
            epoch: ProducerEpoch(self.identity.producer_epoch.try_into().unwrap()),
            sequence: Sequence(sequence),
        };
        let mut bytes = batch(&[value]).to_vec();
        set_transactional(&mut bytes, stamp).unwrap();
        v1::ProduceItem {
            partition: Some(named("t", partition)),
            payload: Some(v1::produce_item::Payload::RecordBatch(bytes.into())),
        }
    }

    /// Sends the transaction's first record of a partition.
    async fn send(&self, partition: u32, value: &str) -> Result<u64, Reason> {
        let request = v1::ProduceRequest {
            items: vec![self.item(partition, 0, value)],
            transaction: self.owner.clone(),
            ..Default::default()
        };
        let mut client =
            v1::produce_service_client::ProduceServiceClient::new(self.channel.clone());
        retried(async || {
            let mut answer = client.produce(request.clone()).await?.into_inner();
            Ok(tonic::Response::new(
                outcome(answer.outcomes.remove(0))?.base_offset,
            ))
        })
        .await
    }

    async fn end(
        &mut self,
        commit: bool,
        offsets: Option<v1::CommitOffsetsRequest>,
    ) -> Result<(), Reason> {
        let request = v1::EndTransactionRequest {
            owner: self.owner.clone(),
            producer: Some(self.identity),
            commit,
            offsets,
        };
        let answer =
            retried(async || self.service().end_transaction(request.clone()).await).await?;
        self.identity = answer.next.unwrap();
        Ok(())
    }

    async fn commit_with(
        &mut self,
        items: Vec<v1::ProduceItem>,
        offsets: Option<v1::CommitOffsetsRequest>,
    ) -> Result<(), Reason> {
        let request = v1::CommitAndProduceRequest {
            owner: self.owner.clone(),
            producer: Some(self.identity),
            items,
            offsets,
            ..Default::default()
        };
        let answer =
            retried(async || self.service().commit_and_produce(request.clone()).await).await?;
        self.identity = answer.next.unwrap();
        Ok(())
    }
}

/// Repeats a call that fails for a passing reason. The broker has waited before each such failure.
async fn retried<T>(
    mut call: impl AsyncFnMut() -> Result<tonic::Response<T>, tonic::Status>,
) -> Result<T, Reason> {
    for _ in 0..50 {
        match call().await.map_err(ApiError::from) {
            Err(error) if error.is_retriable() => {}
            done => {
                return done
                    .map(tonic::Response::into_inner)
                    .map_err(|error| error.reason);
            }
        }
    }
    panic!("the call keeps failing");
}

async fn start() -> TestBroker {
    let broker = TestBroker::start().await;
    broker.create("t", 2).await;
    broker
}

fn id(name: &str) -> Owner {
    Owner::TransactionalId(name.to_owned())
}

async fn subscribe(broker: &TestBroker, partition: u32, isolation: v1::Isolation) -> Subscriber {
    let assign = v1::subscribe_request::Request::Assign(v1::SubscribeAssign {
        partitions: vec![fetch_from("t", partition, 0)],
        isolation: isolation.into(),
        accepts_gaps: true,
        report_end: true,
        ..Default::default()
    });
    Subscriber::open(broker, vec![assign, credit(1 << 20)]).await
}

/// The values that come until the subscription has reached the high watermark.
async fn drain(mut subscriber: Subscriber) -> String {
    let mut values = String::new();
    loop {
        let item = subscriber.next().await.unwrap().partitions.remove(0);
        values.extend(values_of(&item));
        if item.next_offset == item.high_watermark {
            return values;
        }
    }
}

/// The committed values of a partition, once no transaction is open there.
async fn committed(broker: &TestBroker, partition: u32) -> String {
    drain(subscribe(broker, partition, v1::Isolation::Unspecified).await).await
}

/// A heartbeat of the member `m` of the group `g`. Returns its epoch.
async fn beat(broker: &TestBroker, member_epoch: i64) -> i64 {
    let request = v1::HeartbeatRequest {
        group_id: "g".into(),
        member_id: "m".into(),
        member_epoch,
        session_timeout_ms: TIMEOUT_MS,
        subscription: Some(v1::Subscription {
            topics: vec!["t".into()],
            ..Default::default()
        }),
        ..Default::default()
    };
    let mut groups = GroupsServiceClient::new(broker.channel.clone());
    retried(async || groups.heartbeat(request.clone()).await)
        .await
        .unwrap()
        .member_epoch
}

fn lane() -> Owner {
    Owner::Member(v1::MemberLane {
        group_id: "g".into(),
        member_id: "m".into(),
        lane: 0,
    })
}

fn offset(member_epoch: i64, offset: u64) -> v1::CommitOffsetsRequest {
    let offsets = vec![v1::OffsetToCommit {
        partition: Some(named("t", 1)),
        offset,
        ..Default::default()
    }];
    v1::CommitOffsetsRequest {
        group_id: "g".into(),
        member_id: "m".into(),
        member_epoch,
        offsets,
    }
}

async fn committed_offset(broker: &TestBroker) -> Option<u64> {
    let request = v1::FetchOffsetsRequest {
        group_id: "g".into(),
        partitions: vec![named("t", 1)],
        ..Default::default()
    };
    let mut groups = GroupsServiceClient::new(broker.channel.clone());
    retried(async || groups.fetch_offsets(request.clone()).await)
        .await
        .unwrap()
        .offsets[0]
        .offset
}

#[tokio::test(flavor = "multi_thread")]
async fn readers_wait_for_the_commit_and_never_see_an_abort() {
    let broker = start().await;
    let mut producer = Producer::new(&broker, id("x"), TIMEOUT_MS).await;
    assert_eq!(producer.send(0, "a").await, Ok(0));
    broker.append_values("t", 0, &["b"]).await;
    let mut waiting = subscribe(&broker, 0, v1::Isolation::Committed).await;
    let report = waiting.next().await.unwrap().partitions.remove(0);
    assert_eq!(
        (
            report.data,
            report.last_stable_offset,
            report.high_watermark
        ),
        (None, Some(0), 2)
    );
    producer.end(true, None).await.unwrap();
    assert_eq!(drain(waiting).await, "ab");

    assert_eq!(producer.send(0, "X").await, Ok(2));
    producer.end(false, None).await.unwrap();
    assert_eq!(producer.send(0, "c").await, Ok(4));
    let broker = broker.restart().await;
    producer.channel = broker.channel.clone();
    assert_eq!(broker.values("t", 0, 0).await, ["a", "b"]);
    assert_eq!(
        drain(subscribe(&broker, 0, v1::Isolation::Uncommitted).await).await,
        "abXc"
    );
    producer.end(true, None).await.unwrap();
    assert_eq!(committed(&broker, 0).await, "abc");
}

#[tokio::test(flavor = "multi_thread")]
async fn abandoned_transactions_are_aborted() {
    let broker = start().await;
    beat(&broker, 0).await;
    let mut producers = Vec::new();
    for owner in [id("replaced"), id("stopped"), lane()] {
        let producer = Producer::new(&broker, owner, TIMEOUT_MS).await;
        producer.send(0, "X").await.unwrap();
        producers.push(producer);
    }
    let mut service = producers[0].service();
    let open = service
        .list_transactions(v1::ListTransactionsRequest { open_only: true })
        .await
        .unwrap()
        .into_inner()
        .transactions;
    assert_eq!((open.len(), &*open[0].partitions[0].topic), (3, "t"));

    Producer::new(&broker, id("replaced"), TIMEOUT_MS).await;
    let request = v1::AbortTransactionRequest {
        owner: producers[1].owner.clone(),
        producer: None,
    };
    assert!(
        service
            .abort_transaction(request)
            .await
            .unwrap()
            .into_inner()
            .aborted
    );
    beat(&broker, -1).await;
    // The timeout may overtake the batch.
    let slow = Producer::new(&broker, id("slow"), 1).await;
    assert!(matches!(
        slow.send(0, "X").await,
        Ok(_) | Err(Reason::InvalidProducerEpoch)
    ));
    producers.push(slow);

    assert_eq!(committed(&broker, 0).await, "");
    for mut producer in producers {
        producer.send(1, "X").await.unwrap_err();
        assert_eq!(producer.end(true, None).await, Err(Reason::ProducerFenced));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn offsets_and_records_are_committed_together_or_not_at_all() {
    for owner in [id("x"), lane()] {
        let broker = start().await;
        broker.append_values("t", 1, &["1", "2", "3"]).await;
        let epoch = beat(&broker, 0).await;
        let at = |next| Some(offset(epoch, next));
        let mut producer = Producer::new(&broker, owner, TIMEOUT_MS).await;
        producer.send(0, "a").await.unwrap();
        assert_eq!(
            producer.end(true, at(9)).await,
            Err(Reason::OffsetOutOfRange)
        );
        assert_eq!(
            producer.end(true, Some(offset(epoch + 1, 1))).await,
            Err(Reason::FencedMemberEpoch)
        );
        producer.end(true, at(1)).await.unwrap();
        assert_eq!(committed_offset(&broker).await, Some(1));

        let items = vec![producer.item(0, 0, "b")];
        producer
            .clone()
            .commit_with(items.clone(), at(2))
            .await
            .unwrap();
        assert_eq!(committed_offset(&broker).await, Some(2));
        producer.commit_with(items, at(2)).await.unwrap();

        let items = vec![producer.item(1, 0, "X"), producer.item(0, 7, "X")];
        assert_eq!(
            producer.commit_with(items, at(3)).await,
            Err(Reason::OutOfOrderSequenceNumber)
        );
        producer.end(false, None).await.unwrap();
        assert_eq!(committed_offset(&broker).await, Some(2));
        assert_eq!(
            [committed(&broker, 0).await, committed(&broker, 1).await],
            ["ab", "123"]
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_topic_does_not_block_the_next_transaction() {
    let broker = start().await;
    let mut producer = Producer::new(&broker, id("x"), TIMEOUT_MS).await;
    producer.send(0, "X").await.unwrap();
    let request = v1::DeleteTopicRequest {
        name: "t".into(),
        ..Default::default()
    };
    broker.admin().delete_topic(request).await.unwrap();
    broker.create("t", 2).await;
    producer.end(true, None).await.unwrap();
    assert_eq!(producer.send(0, "a").await, Ok(0));
}
