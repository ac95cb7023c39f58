//! Transactions of the transactional id `x`, in both versions of the protocol.
//!
//! The coordinator's golden scripts pin the rules. These tests cover the translation.

mod recovery;

use highwater_broker::Broker;
use highwater_kafka::ErrorCode;
use highwater_kafka::messages::*;
use highwater_kit::eventually;
use highwater_proto::batch::{ProducerStamp, set_transactional};
use highwater_proto::{ProducerEpoch, ProducerId, Sequence};
use tokio::net::{TcpListener, TcpStream};

use crate::kafka::connection::Connection;
use crate::kafka::records::{self, batch, fetched, produce, produced};

struct Producer {
    client: Connection,
    id: i64,
    epoch: i16,
}

async fn start() -> (Broker, Producer) {
    let (broker, _) = records::start(records::builder(), &[]).await;
    let producer = Producer::new(&broker).await;
    (broker, producer)
}

impl Producer {
    async fn new(broker: &Broker) -> Self {
        let mut client = Connection::to(broker).await;
        let request = InitProducerIdRequest {
            transactional_id: Some("x".into()),
            transaction_timeout_ms: 600_000,
            ..Default::default()
        };
        let answer = eventually(async || {
            Some(client.ask(4, request.clone()).await)
                .filter(|one| one.error_code == ErrorCode::None)
        })
        .await;
        Self {
            client,
            id: answer.producer_id,
            epoch: answer.producer_epoch,
        }
    }

    async fn add(&mut self, version: i16, partitions: &[i32]) -> Vec<ErrorCode> {
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: "x".into(),
            v3_and_below_producer_id: self.id,
            v3_and_below_producer_epoch: self.epoch,
            v3_and_below_topics: vec![AddPartitionsToTxnTopic {
                name: "t".into(),
                partitions: partitions.to_vec(),
            }],
            ..Default::default()
        };
        let topics = self
            .client
            .ask(version, request)
            .await
            .results_by_topic_v3_and_below;
        topics[0]
            .results_by_partition
            .iter()
            .map(|one| one.partition_error_code)
            .collect()
    }

    fn produce(&self, sequence: i32) -> ProduceRequest {
        let stamp = ProducerStamp {
            id: ProducerId(self.id),
            epoch: ProducerEpoch(self.epoch),
            sequence: Sequence(sequence),
        };
        let mut bytes = batch(&[1]).to_vec();
        set_transactional(&mut bytes, stamp).unwrap();
        ProduceRequest {
            transactional_id: Some("x".into()),
            ..produce(bytes.into())
        }
    }

    async fn send(&mut self, version: i16, sequence: i32) -> Result<i64, ErrorCode> {
        produced(&self.client.ask(version, self.produce(sequence)).await)
    }

    fn ending(&self, committed: bool) -> EndTxnRequest {
        EndTxnRequest {
            transactional_id: "x".into(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            committed,
        }
    }

    /// Ends the transaction, and waits until it is complete.
    async fn end(&mut self, version: i16, committed: bool) {
        let answer = self.client.ask(version, self.ending(committed)).await;
        assert_eq!(answer.error_code, ErrorCode::None);
        self.epoch = self.epoch.max(answer.producer_epoch);
        eventually(async || {
            self.describe()
                .await
                .transaction_state
                .starts_with("Complete")
                .then_some(())
        })
        .await;
    }

    async fn describe(&mut self) -> DescribedTransaction {
        let request = DescribeTransactionsRequest {
            transactional_ids: vec!["x".into()],
        };
        self.client
            .ask(0, request)
            .await
            .transaction_states
            .remove(0)
    }

    async fn fetch(&mut self, offset: i64, isolation_level: i8) -> FetchResponsePartition {
        fetched(
            self.client
                .ask(
                    12,
                    FetchRequest {
                        isolation_level,
                        ..records::fetch(offset)
                    },
                )
                .await,
        )
    }

    async fn stage(&mut self, version: i16, committed_offset: i64) -> ErrorCode {
        let partitions = vec![TxnOffsetCommitRequestPartition {
            committed_offset,
            ..Default::default()
        }];
        let request = TxnOffsetCommitRequest {
            transactional_id: "x".into(),
            group_id: "g".into(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            topics: vec![TxnOffsetCommitRequestTopic {
                name: "t".into(),
                partitions,
                ..Default::default()
            }],
            ..Default::default()
        };
        eventually(async || {
            let answer = self.client.ask(version, request.clone()).await;
            Some(answer.topics[0].partitions[0].error_code).filter(|code| !code.is_retriable())
        })
        .await
    }

    async fn offset(&mut self, require_stable: bool) -> (ErrorCode, i64) {
        let topics = Some(vec![OffsetFetchRequestTopic {
            name: "t".into(),
            partition_indexes: vec![0, 1],
        }]);
        let request = OffsetFetchRequest {
            group_id: "g".into(),
            topics,
            require_stable,
            ..Default::default()
        };
        let found = &self.client.ask(7, request).await.topics[0].partitions;
        assert_eq!(found[1].error_code, ErrorCode::None, "nothing is staged");
        (found[0].error_code, found[0].committed_offset)
    }
}

#[tokio::test]
async fn fetch_stops_at_an_open_transaction_and_lists_the_aborted_ones() {
    let (_broker, mut producer) = start().await;
    for (offset, committed) in [(0, true), (1, false), (3, true)] {
        assert_eq!(producer.send(12, 0).await, Ok(offset));
        producer.end(5, committed).await;
    }
    producer.send(12, 0).await.unwrap();
    let (committed, all) = (producer.fetch(0, 1).await, producer.fetch(0, 0).await);
    assert_eq!(
        (committed.last_stable_offset, committed.high_watermark),
        (4, 5)
    );
    assert_eq!(
        committed.aborted_transactions,
        Some(vec![AbortedTransaction {
            producer_id: producer.id,
            first_offset: 1
        }])
    );
    assert_eq!(all.aborted_transactions, None);
    assert_eq!(
        producer.fetch(3, 1).await.aborted_transactions,
        Some(Vec::new())
    );
    // An abort marker has 78 bytes.
    let (one, bytes) = (
        batch(&[1]).len(),
        [committed, all].map(|found| found.records.0.concat().len()),
    );
    assert_eq!(bytes, [3 * one + 78, 4 * one + 78]);
}

#[tokio::test]
async fn a_bucket_holds_more_aborted_transactions_than_a_partition_may() {
    let bucket = tempfile::tempdir().unwrap();
    let builder = records::builder().configure(|config| {
        config.remote.url = bucket.path().to_str().unwrap().to_owned();
        (config.remote.check_ms, config.transactions.max_aborted) = (10, 4);
    });
    let (broker, _) = records::start(builder, &[]).await;
    let mut producer = Producer::new(&broker).await;
    for number in 0..12 {
        let offset = eventually(async || producer.send(12, 0).await.ok()).await;
        assert_eq!(offset, 2 * number);
        producer.end(5, false).await;
    }
    for first_offset in (0..24).step_by(2) {
        let found = producer.fetch(first_offset, 1).await;
        let first = found.aborted_transactions.unwrap().remove(0);
        assert_eq!(first.first_offset, first_offset);
    }
}

#[tokio::test]
async fn refusals_have_the_codes_of_their_versions() {
    use ErrorCode::*;
    let (broker, mut producer) = start().await;
    assert_eq!(
        producer.add(3, &[0, 99]).await,
        [OperationNotAttempted, UnknownTopicOrPartition]
    );
    assert_eq!(producer.send(10, 0).await, Err(InvalidTxnState));
    assert_eq!(producer.send(11, 0).await, Err(TransactionAbortable));
    assert_eq!(producer.add(3, &[0]).await, [None]);
    assert_eq!(producer.send(11, 0).await, Ok(0));
    let anonymous = ProduceRequest {
        transactional_id: Option::None,
        ..producer.produce(1)
    };
    assert_eq!(
        produced(&producer.client.ask(11, anonymous).await),
        Err(TransactionalIdAuthorizationFailed)
    );

    assert_eq!(Producer::new(&broker).await.epoch, producer.epoch + 2);
    assert_eq!(producer.send(11, 1).await, Err(InvalidProducerEpoch));
    assert_eq!(producer.add(1, &[0]).await, [InvalidProducerEpoch]);
    assert_eq!(producer.add(2, &[0]).await, [ProducerFenced]);
    producer.id += 1;
    assert_eq!(producer.send(12, 0).await, Err(InvalidProducerIdMapping));
}

#[tokio::test]
async fn a_later_batch_cannot_begin_a_transaction_of_version_2() {
    let (_broker, mut producer) = start().await;
    let refused = producer.send(12, 1).await;
    assert_eq!(refused, Err(ErrorCode::OutOfOrderSequenceNumber));
    assert_eq!(producer.send(12, 0).await, Ok(0));
}

#[tokio::test]
async fn the_batch_of_a_second_producer_id_in_one_request_is_refused() {
    let (_broker, mut producer) = start().await;
    let mut request = producer.produce(0);
    producer.id += 1;
    let foreign = producer.produce(0).topic_data.remove(0).partition_data;
    producer.id -= 1;
    request.topic_data[0].partition_data.extend(foreign);

    let answer = producer.client.ask(12, request).await;
    let partitions = answer.responses[0].partition_responses.iter();
    assert_eq!(
        Vec::from_iter(partitions.map(|one| one.error_code)),
        [ErrorCode::None, ErrorCode::InvalidProducerIdMapping]
    );
    producer.end(5, true).await;
    let read = producer.fetch(0, 1).await;
    assert_eq!((read.last_stable_offset, read.high_watermark), (1, 1));
}

#[tokio::test]
async fn a_batch_whose_coordinator_is_not_ready_gets_not_enough_replicas() {
    // The coordinators are created when a client first asks for one, and none has.
    let (_broker, client) = records::start(records::builder(), &[]).await;
    let mut producer = Producer {
        client,
        id: 0,
        epoch: 0,
    };
    for version in [10, 11, 12] {
        let answer = producer.client.ask(version, producer.produce(0)).await;
        assert_eq!(produced(&answer), Err(ErrorCode::NotEnoughReplicas));
        let message = &answer.responses[0].partition_responses[0].error_message;
        let message = message.as_deref().unwrap();
        assert!(
            message.contains("coordinator of x is not ready"),
            "{message}"
        );
    }
    assert_eq!(producer.fetch(0, 0).await.high_watermark, 0);
}

/// A TCP proxy for one connection, which holds back the client's bytes.
struct DelayingProxy {
    client: TcpStream,
    broker: Connection,
}

impl DelayingProxy {
    /// The proxy, and a connection through it.
    async fn to(broker: &Broker) -> (Self, Connection) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let connection = Connection::at(listener.local_addr().unwrap()).await;
        let (client, _) = listener.accept().await.unwrap();
        let broker = Connection::to(broker).await;
        (Self { client, broker }, connection)
    }

    /// Forwards all that the client sent before it hung up.
    async fn release(&mut self) {
        tokio::io::copy(&mut self.client, &mut self.broker.socket)
            .await
            .unwrap();
    }
}

/// A commit is stuck in a proxy. The client hangs up, aborts on another connection, and begins its
/// next transaction. Then the commit arrives.
#[tokio::test]
async fn a_late_end_reaches_the_next_transaction_only_in_version_1() {
    for (version, next_sequence, expected) in
        [(4, 1, ErrorCode::None), (5, 0, ErrorCode::ProducerFenced)]
    {
        let (broker, mut producer) = start().await;
        producer.send(12, 0).await.unwrap();
        let (mut proxy, mut old) = DelayingProxy::to(&broker).await;
        let late = old.send(version, producer.ending(true)).await;
        drop(old);
        producer.end(version, false).await;
        assert_eq!(producer.send(12, next_sequence).await, Ok(2));

        proxy.release().await;
        let answer: EndTxnResponse = proxy.broker.receive(&late).await;
        assert_eq!(answer.error_code, expected);
        let is_fenced = expected == ErrorCode::ProducerFenced;
        assert_eq!(
            producer.describe().await.transaction_state == "Ongoing",
            is_fenced
        );
        if is_fenced {
            producer.end(version, false).await;
        }
        // The client never asked to commit offset 2.
        let read = eventually(async || {
            Some(producer.fetch(2, 1).await).filter(|read| read.last_stable_offset > 2)
        });
        let aborted = read.await.aborted_transactions.unwrap();
        assert_eq!(aborted.iter().any(|one| one.first_offset == 2), is_fenced);
    }
}

#[tokio::test]
async fn offsets_are_unstable_until_their_transaction_ends() {
    let (_broker, mut producer) = start().await;
    assert_eq!(producer.stage(3, 7).await, ErrorCode::InvalidTxnState);
    let request = AddOffsetsToTxnRequest {
        transactional_id: "x".into(),
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        group_id: "g".into(),
    };
    assert_eq!(
        producer.client.ask(3, request).await.error_code,
        ErrorCode::None
    );
    assert_eq!(producer.stage(3, 7).await, ErrorCode::None);
    assert_eq!(producer.offset(false).await, (ErrorCode::None, -1));
    assert_eq!(
        producer.offset(true).await,
        (ErrorCode::UnstableOffsetCommit, -1)
    );
    producer.end(3, true).await;
    assert_eq!(producer.stage(5, 8).await, ErrorCode::None);
    producer.end(5, false).await;
    assert_eq!(producer.offset(true).await, (ErrorCode::None, 7));
}

#[tokio::test]
async fn tools_find_an_open_transaction() {
    let (_broker, mut producer) = start().await;
    producer.send(12, 0).await.unwrap();
    assert_eq!(
        producer.describe().await.topics,
        [TransactionTopic {
            topic: "t".into(),
            partitions: vec![0]
        }]
    );
    let client = &mut producer.client;
    for (state, pattern, count) in [("Ongoing", "x.*", 1), ("Empty", "", 0), ("Ongoing", "y", 0)] {
        let request = ListTransactionsRequest {
            state_filters: vec![state.into()],
            transactional_id_pattern: Some(pattern.into()),
            ..Default::default()
        };
        let listed = eventually(async || {
            Some(client.ask(2, request.clone()).await)
                .filter(|one| one.error_code == ErrorCode::None)
        });
        assert_eq!(listed.await.transaction_states.len(), count);
    }
    let topics = vec![DescribeProducersTopic {
        name: "t".into(),
        partition_indexes: vec![0],
    }];
    let described = client.ask(0, DescribeProducersRequest { topics }).await;
    assert_eq!(
        described.topics[0].partitions[0].active_producers[0].current_txn_start_offset,
        0
    );
}
