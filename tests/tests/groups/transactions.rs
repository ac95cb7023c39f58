//! Transactions, as producers, consumers and operators see them.

use std::time::Duration;

use futures::FutureExt;
use highwater_client::{
    BatchBuilder, BatchConsumer, BatchEvent, Error, Isolation, NewRecord, Offset, OffsetReset,
    Reason, Record, StartOffset, TopicPartition, Transaction, TransactionOwner, TransactionState,
    TransactionalProducer,
};
use highwater_kit::{until, wait_on};

use crate::groups::stage::{GROUP, Stage, TOPIC, places, receive, turn_until};

const OUTPUT: &str = "invoices";

impl Stage {
    async fn teller(&self) -> TransactionalProducer {
        self.client
            .producer()
            .transactional("teller")
            .await
            .unwrap()
    }

    /// The values that can be read now, separated by spaces.
    async fn read(&self, topic: &str, isolation: Isolation) -> String {
        let consumer = self.client.consumer().isolation(isolation);
        let mut consumer = consumer
            .topic(topic, StartOffset::Earliest)
            .build()
            .await
            .unwrap();
        let mut values = Vec::new();
        while let Some(record) = wait_on("the end", consumer.next_until_end()).await.unwrap() {
            values.push(String::from_utf8(record.value.unwrap().to_vec()).unwrap());
        }
        values.join(" ")
    }

    /// The committed values, once no transaction is open.
    pub(crate) async fn settled(&self, topic: &str) -> String {
        let admin = self.client.admin();
        until("transactions to end", async || {
            admin.open_transactions().await.unwrap().is_empty()
        })
        .await;
        self.read(topic, Isolation::Committed).await
    }
}

/// Begins a transaction with one stored record.
pub(crate) async fn open(producer: &TransactionalProducer, value: &str) -> Transaction {
    let transaction = producer.transaction().await.unwrap();
    let delivery = transaction
        .send(Record::to(TOPIC).value(value))
        .await
        .unwrap();
    delivery.await.unwrap();
    transaction
}

#[tokio::test]
async fn readers_skip_aborted_records_and_wait_at_open_ones() {
    let stage = Stage::new(1).await;
    let producer = stage.teller().await;
    open(&producer, "a").await.commit().await.unwrap();
    open(&producer, "aborted").await.abort().await.unwrap();
    open(&producer, "b").await.commit().await.unwrap();
    let dropped = open(&producer, "dropped").await;
    stage.produce(0, &["plain"]).await;
    assert_eq!(stage.read(TOPIC, Isolation::Committed).await, "a b");
    assert_eq!(
        stage.read(TOPIC, Isolation::Uncommitted).await,
        "a aborted b dropped x"
    );
    drop(dropped);
    assert_eq!(stage.settled(TOPIC).await, "a b x");
}

#[tokio::test]
async fn offsets_are_committed_with_the_records_or_not_at_all() {
    let stage = Stage::filled(1, &["a", "b"]).await;
    let producer = stage.teller().await;
    let at = |offset| {
        [(
            TopicPartition {
                topic: TOPIC.into(),
                partition: 0,
            },
            Offset(offset),
        )]
    };
    let mut transaction = open(&producer, "first").await;
    transaction.commit_offsets(GROUP, at(1));
    transaction.commit().await.unwrap();
    let mut transaction = open(&producer, "second").await;
    transaction.commit_offsets(GROUP, at(99));
    let error = transaction.commit().await.unwrap_err();
    assert!(
        matches!(error, Error::Aborted(_)) && !error.is_retriable(),
        "{error}"
    );
    assert_eq!(stage.settled(TOPIC).await, "x x first");
    assert_eq!(stage.committed().await, [(0, 1)]);
    producer
        .transaction()
        .await
        .unwrap()
        .commit()
        .await
        .unwrap();
}

#[tokio::test]
async fn a_refused_record_aborts_its_transaction_and_no_other() {
    let stage = Stage::new(1).await;
    let producer = stage.teller().await;
    let transaction = open(&producer, "lost").await;
    let large = vec![0; 2 << 20];
    let delivery = transaction
        .send(Record::to(TOPIC).value(&large))
        .await
        .unwrap();
    delivery.await.unwrap_err();
    drop(transaction.send(Record::to(TOPIC).value("also lost")).await);
    assert_eq!(
        transaction.commit().await.unwrap_err().reason(),
        Reason::MessageTooLarge
    );
    open(&producer, "kept").await.commit().await.unwrap();
    assert_eq!(stage.settled(TOPIC).await, "kept");
}

fn offset_in(partition: u32, offset: u64) -> [(TopicPartition, Offset); 1] {
    let topic = TOPIC.into();
    [(TopicPartition { topic, partition }, Offset(offset))]
}

#[tokio::test]
async fn every_offset_that_was_added_is_committed() {
    let stage = Stage::new(2).await;
    for partition in 0..2 {
        stage.produce(partition, &["a", "b"]).await;
    }
    let mut transaction = stage.teller().await.transaction().await.unwrap();
    transaction.commit_offsets(GROUP, offset_in(0, 2));
    transaction.commit_offsets(GROUP, offset_in(1, 1));
    transaction.commit_offsets(GROUP, offset_in(1, 2));
    transaction.commit_offsets("none", offset_in(0, 0).into_iter().take(0));
    transaction.commit().await.unwrap();
    assert_eq!(stage.committed().await, [(0, 2), (1, 2)]);
}

#[tokio::test]
async fn offsets_of_a_second_group_abort_the_transaction() {
    let stage = Stage::filled(1, &["a"]).await;
    let mut transaction = open(&stage.teller().await, "lost").await;
    transaction.commit_offsets(GROUP, offset_in(0, 1));
    transaction.commit_offsets("second", offset_in(0, 1));
    let error = transaction.commit().await.unwrap_err();
    assert!(matches!(error, Error::Aborted(_)), "{error}");
    assert!(error.to_string().contains("of one group"), "{error}");
    assert_eq!(stage.settled(TOPIC).await, "x");
}

#[tokio::test]
async fn a_failed_send_aborts_its_transaction_unless_it_is_skipped() {
    let stage = Stage::new(1).await;
    let (producer, large) = (stage.teller().await, vec![0; 20 << 20]);
    for record in [Record::to(TOPIC).value(&large), Record::to("missing")] {
        let transaction = open(&producer, "half").await;
        let refused = transaction.send(record).await.unwrap_err();
        let error = transaction.commit().await.unwrap_err();
        assert!(matches!(error, Error::Aborted(_)), "{error}");
        assert_eq!(error.reason(), refused.reason());
    }
    let transaction = open(&producer, "half").await;
    let refused = transaction.send_batch(TOPIC, 0, BatchBuilder::new()).await;
    let error = transaction.commit().await.unwrap_err();
    assert_eq!(error.reason(), refused.unwrap_err().reason());

    let mut transaction = open(&producer, "kept").await;
    let refused = transaction.send(Record::to(TOPIC).value(&large)).await;
    assert_eq!(refused.unwrap_err().reason(), Reason::MessageTooLarge);
    transaction.skip_failed_sends();
    transaction.commit().await.unwrap();
    assert_eq!(stage.settled(TOPIC).await, "kept");
}

#[tokio::test]
async fn a_cancelled_send_aborts_its_transaction_unless_it_is_skipped() {
    let stage = Stage::new(1).await;
    let (producer, large) = (stage.teller().await, vec![0; 512 << 10]);
    let assert_cancelled = |error: Error| {
        assert!(matches!(error, Error::Aborted(_)), "{error}");
        assert!(error.is_retriable(), "{error}");
        assert!(error.to_string().contains("was cancelled"), "{error}");
    };
    let transaction = open(&producer, "half").await;
    // The producer's task cannot run meanwhile, so the buffer fills.
    let record = || Record::to(TOPIC).value(&large);
    while let Some(sent) = transaction.send(record()).now_or_never() {
        drop(sent.unwrap());
    }
    assert_cancelled(transaction.commit().await.unwrap_err());

    // As `select!` does if another branch is ready first.
    let transaction = open(&producer, "half").await;
    drop(transaction.send(Record::to(TOPIC).value("never polled")));
    assert_cancelled(transaction.commit().await.unwrap_err());

    // These wait for the topic to be looked up.
    let transaction = open(&producer, "half").await;
    let sent = transaction.send_batch("missing", 0, BatchBuilder::new());
    assert!(sent.now_or_never().is_none());
    assert_cancelled(transaction.commit().await.unwrap_err());

    let mut named = stage.client.producer().named("tailer").await.unwrap();
    named.send(Record::to(TOPIC).value("half")).await.unwrap();
    assert!(named.send(Record::to("missing")).now_or_never().is_none());
    assert_cancelled(named.commit("2").await.unwrap_err());
    assert_eq!(named.last_stored().await.unwrap(), None);
    drop(named.send(Record::to(TOPIC).value("never polled")));
    assert_cancelled(named.commit("1").await.unwrap_err());

    let mut transaction = open(&producer, "kept").await;
    let sent = transaction.send(Record::to("missing"));
    assert!(sent.now_or_never().is_none());
    transaction.skip_failed_sends();
    transaction.commit().await.unwrap();
    assert_eq!(stage.settled(TOPIC).await, "kept");
}

#[tokio::test]
async fn a_transaction_with_an_unknown_topic_or_partition_is_not_worth_another_try() {
    let stage = Stage::new(1).await;
    let producer = stage.teller().await;
    let assert_final = |error: Error| {
        assert!(matches!(error, Error::Aborted(_)), "{error}");
        assert_eq!(error.reason(), Reason::UnknownTopicOrPartition);
        assert!(!error.is_retriable(), "{error}");
    };
    for (topic, partition) in [("missing", 0), (TOPIC, 7)] {
        let transaction = open(&producer, "lost").await;
        let record = Record::to(topic).partition(partition);
        transaction.send(record).await.unwrap_err();
        assert_final(transaction.commit().await.unwrap_err());

        let mut transaction = open(&producer, "lost").await;
        let topic = topic.into();
        transaction.commit_offsets(GROUP, [(TopicPartition { topic, partition }, Offset(0))]);
        assert_final(transaction.commit().await.unwrap_err());
    }
}

#[tokio::test]
async fn a_new_producer_fences_the_old_one() {
    let stage = Stage::new(1).await;
    let old = stage.teller().await;
    let transaction = open(&old, "old").await;
    let new = stage.teller().await;
    assert!(matches!(transaction.commit().await, Err(Error::Fenced(_))));
    assert!(matches!(old.transaction().await, Err(Error::Fenced(_))));
    open(&new, "new").await.commit().await.unwrap();
    assert_eq!(stage.settled(TOPIC).await, "new");
}

#[tokio::test]
async fn a_producer_continues_after_an_operator_aborted_its_transaction() {
    let stage = Stage::new(1).await;
    let (producer, admin) = (stage.teller().await, stage.client.admin());
    let transaction = open(&producer, "stuck").await;
    let stuck = admin
        .transaction(&TransactionOwner::Id("teller".into()))
        .await
        .unwrap();
    assert_eq!(stuck.state, TransactionState::Open);
    let partitions: Vec<_> = stuck.partitions.iter().cloned().collect();
    assert_eq!(
        partitions,
        [TopicPartition {
            topic: TOPIC.into(),
            partition: 0
        }]
    );
    assert!(admin.abort_transaction(&stuck).await.unwrap());
    assert!(transaction.commit().await.unwrap_err().is_retriable());
    let transaction = open(&producer, "next").await;
    assert!(!admin.abort_transaction(&stuck).await.unwrap());
    transaction.commit().await.unwrap();
    assert_eq!(stage.settled(TOPIC).await, "next");
}

#[tokio::test]
async fn a_transaction_that_times_out_can_be_run_again() {
    let stage = Stage::new(1).await;
    let producer = stage
        .client
        .producer()
        .transaction_timeout(Duration::from_millis(300));
    let producer = producer.transactional("slow").await.unwrap();
    let transaction = producer.transaction().await.unwrap();
    drop(
        transaction
            .send(Record::to(TOPIC).value("late"))
            .await
            .unwrap()
            .await,
    );
    assert_eq!(stage.settled(TOPIC).await, "");
    assert!(transaction.commit().await.unwrap_err().is_retriable());
    producer
        .transaction()
        .await
        .unwrap()
        .commit()
        .await
        .unwrap();
}

#[tokio::test]
async fn a_cancelled_commit_leaves_the_producer_usable() {
    let stage = Stage::new(1).await;
    let producer = stage.teller().await;
    let commit = open(&producer, "a").await.commit();
    assert!(futures::FutureExt::now_or_never(commit).is_none());
    open(&producer, "b").await.commit().await.unwrap();
    assert_eq!(stage.settled(TOPIC).await, "a b");
}

#[tokio::test]
async fn commit_and_produce_commits_input_and_output_together() {
    let stage = Stage::filled(1, &["a", "b", "c"]).await;
    stage.topic(OUTPUT, 1).await;
    let mut consumer = stage.group().exactly_once().build().await.unwrap();
    receive(&mut consumer, 2).await;
    let large = vec![0; 2 << 20];
    let refused = consumer
        .commit_and_produce([Record::to(OUTPUT).value(&large)])
        .await;
    assert_eq!(refused.unwrap_err().reason(), Reason::MessageTooLarge);
    assert_eq!(stage.committed().await, []);
    assert!(
        consumer
            .commit_and_produce([Record::to(OUTPUT).value("ab")])
            .await
            .unwrap()
    );
    receive(&mut consumer, 1).await;
    consumer.close().await.unwrap();
    assert_eq!(stage.settled(OUTPUT).await, "ab");
    assert_eq!(stage.committed().await, [(0, 2)]);
}

#[tokio::test]
async fn the_output_is_visible_once_the_consumer_is_closed() {
    let values = ["a"; 10];
    let stage = Stage::filled(1, &values).await;
    stage.topic(OUTPUT, 1).await;
    let admin = stage.client.admin();
    for count in 1..=values.len() as u64 {
        let mut consumer = stage.group().exactly_once().build().await.unwrap();
        receive(&mut consumer, 1).await;
        let output = [Record::to(OUTPUT).value("b")];
        assert!(consumer.commit_and_produce(output).await.unwrap());
        consumer.close().await.unwrap();
        let end = admin.find_offset(OUTPUT, 0, StartOffset::Latest).await;
        assert_eq!(end.unwrap().offset, Offset(count));
    }
}

#[tokio::test]
async fn a_loop_that_ignores_an_error_gets_the_same_input_again() {
    let stage = Stage::filled(1, &["a", "b"]).await;
    stage.topic(OUTPUT, 1).await;
    let mut consumer = stage.group().exactly_once().build().await.unwrap();
    let mut offsets = Vec::new();
    for fits in [false, true, true] {
        let input = consumer.recv().await.unwrap();
        offsets.push(input.offset);
        let output = if fits {
            input.key.unwrap().to_vec()
        } else {
            vec![0; 2 << 20]
        };
        let committed = consumer
            .commit_and_produce([Record::to(OUTPUT).value(&output)])
            .await;
        assert_eq!(committed.ok(), fits.then_some(true));
    }
    consumer.close().await.unwrap();
    assert_eq!(offsets, [0, 0, 1]);
    assert_eq!(stage.settled(OUTPUT).await, "a b");
}

#[tokio::test]
async fn no_call_commits_the_input_of_one_that_was_dropped_before_its_first_poll() {
    let stage = Stage::filled(1, &["a", "b"]).await;
    stage.topic(OUTPUT, 1).await;
    let mut consumer = stage.group().exactly_once().build().await.unwrap();
    receive(&mut consumer, 1).await;
    drop(consumer.commit_and_produce([Record::to(OUTPUT).value("a")]));
    receive(&mut consumer, 1).await;
    let next = consumer.commit_and_produce([Record::to(OUTPUT).value("b")]);
    let refusal = next.await.unwrap_err().to_string();
    assert!(refusal.contains("an earlier call is unknown"), "{refusal}");
    consumer.close().await.unwrap();
    assert_eq!(stage.committed().await, []);
}

#[tokio::test]
async fn results_of_a_partition_that_was_revoked_meanwhile_are_not_committed() {
    let stage = Stage::filled(2, &["a"]).await;
    stage.topic(OUTPUT, 1).await;
    let mut first = stage.group().exactly_once().build().await.unwrap();
    for record in receive(&mut first, 2).await {
        first.done(&record);
    }
    first.seek(TOPIC, 0, StartOffset::Latest).unwrap_err();
    let mut second = stage.group().exactly_once().build().await.unwrap();
    let moved = tokio::select! {
        records = receive(&mut second, 1) => records[0].partition,
        record = first.recv() => panic!("there is nothing to receive: {record:?}"),
    };
    assert!(
        !first
            .commit_and_produce([Record::to(OUTPUT).value("both")])
            .await
            .unwrap()
    );
    assert_eq!(places(&receive(&mut first, 1).await), [(1 - moved, 0)]);
    assert!(
        first
            .commit_and_produce([Record::to(OUTPUT).value("one")])
            .await
            .unwrap()
    );
    assert_eq!(stage.settled(OUTPUT).await, "one");
}

#[tokio::test]
async fn uncommitted_input_comes_again_in_a_group_that_began_at_the_end() {
    let stage = Stage::filled(1, &["old"]).await;
    let member = || {
        let consumer = stage.client.consumer().offset_reset(OffsetReset::Latest);
        consumer.group(GROUP).topics([TOPIC]).exactly_once().build()
    };
    let mut first = member().await.unwrap();
    turn_until(&mut first, "the start to be committed", async || {
        stage.committed().await == [(0, 1)]
    })
    .await;
    stage.produce(0, &["new"]).await;
    receive(&mut first, 1).await;
    first.close().await.unwrap();
    let mut second = member().await.unwrap();
    assert_eq!(places(&receive(&mut second, 1).await), [(0, 1)]);
}

#[tokio::test]
async fn a_deleted_input_topic_interrupts_a_commit_like_a_rebalance() {
    let stage = Stage::filled(1, &["a"]).await;
    stage.topic(OUTPUT, 1).await;
    let mut consumer = stage.group().exactly_once().build().await.unwrap();
    receive(&mut consumer, 1).await;
    let admin = stage.client.admin();
    admin.delete_topic(TOPIC, None).await.unwrap();
    let output = [Record::to(OUTPUT).value("a")];
    assert!(!consumer.commit_and_produce(output).await.unwrap());
}

/// Counts batches until the consumer reports this end.
async fn batches_until(consumer: &mut BatchConsumer, end: u64, is_open: bool) -> usize {
    let mut batches = 0;
    loop {
        match wait_on("the end", consumer.recv_batch()).await.unwrap() {
            BatchEvent::Batch { .. } => batches += 1,
            BatchEvent::AtEnd {
                offset,
                has_open_transaction,
                ..
            } => {
                if (offset.0, has_open_transaction) == (end, is_open) {
                    return batches;
                }
            }
        }
    }
}

#[tokio::test]
async fn a_batch_consumer_hears_of_each_end() {
    let stage = Stage::new(1).await;
    let consumer = stage.client.consumer().topic(TOPIC, StartOffset::Earliest);
    let mut consumer = consumer.build_batches().await.unwrap();
    assert_eq!(batches_until(&mut consumer, 0, false).await, 0);
    let producer = stage.teller().await;
    let transaction = open(&producer, "a").await;
    assert_eq!(batches_until(&mut consumer, 0, true).await, 0);
    let mut batch = BatchBuilder::new();
    batch.append(&NewRecord::default()).unwrap();
    let delivery = transaction.send_batch(TOPIC, 0, batch).await.unwrap();
    transaction.commit().await.unwrap();
    assert_eq!(delivery.await.unwrap().offset, 1);
    assert_eq!(batches_until(&mut consumer, 2, false).await, 2);
    open(&producer, "aborted").await.abort().await.unwrap();
    assert_eq!(batches_until(&mut consumer, 4, false).await, 0);
}
