//! What health, `topic explain` and the metrics say of a partition that refuses new producers.

use std::time::Duration;

use highwater_broker::Broker;
use highwater_client::Record;
use serde_json::json;

use super::stage::{Member, Stage, metric, of_group, of_topic, run, topics};

#[tokio::test(flavor = "multi_thread")]
async fn short_lived_producers_close_only_the_partition_that_exceeds_its_share() {
    let builder = Broker::builder().in_memory().http_address("127.0.0.1:0");
    let builder = builder.configure(|config| config.topics.max_producers_per_broker = 4);
    let stage = Stage::start(builder).await;
    stage.create(2).await;
    let address = stage.address();
    // Each call is a new producer. The broker remembers 4, and keeps 20 evicted ones.
    for _ in 0..23 {
        stage.produce(&["once"]).await;
    }
    assert_eq!(run(&address, &["cluster", "health"]).await["health"], "ok");
    stage.produce(&["once"]).await;

    let why = "the partition has reached its limit of 2 idempotent producers (its share of \
        topics.max_producers_per_broker) and none can be evicted: 10 others were evicted lately, \
        which is the most that a partition of this broker keeps. That ends within 15 minutes and \
        two checks (upkeep.producer_check_ms). Try again later, reuse producers, or raise \
        topics.max_producers_per_broker";
    assert_eq!(
        of_topic(&address, 0, "too_many_producers").await,
        format!("broker 1 leads it and refuses new producers as THROTTLED: {why}")
    );
    let message = format!(
        "1 of the partitions that this broker leads refuse new producers as THROTTLED, such as \
         t-0: {why}"
    );
    let finding = json!({
        "broker": 1, "state": "warning", "reason": "TOO_MANY_PRODUCERS", "message": message,
    });
    let health = run(&address, &["cluster", "health"]).await;
    assert_eq!(health["findings"], json!([finding]));

    let producer = stage.client.producer().build().unwrap();
    let record = Record::to("t").partition(1).value("elsewhere");
    producer.send(record).await.unwrap().await.unwrap();
    of_topic(&address, 1, "serving").await;
    let http = stage.broker.addresses().http.unwrap();
    for (state, count) in [("remembered", 5), ("evicted", 20)] {
        let series = format!("highwater_idempotent_producers{{state=\"{state}\"}}");
        assert_eq!(metric(http, &series).await, count, "{state}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partition_whose_producers_are_all_in_transactions_opens_when_one_ends() {
    let builder = Broker::builder().in_memory();
    let stage = Stage::start(builder.configure(|config| config.topics.max_producers = 1)).await;
    stage.create(1).await;
    let address = stage.address();
    let producer = stage.client.producer();
    let producer = producer.transaction_timeout(Duration::from_mins(10));
    let producer = producer.transactional("teller").await.unwrap();
    let transaction = producer.transaction().await.unwrap();
    let sent = transaction.send(Record::to("t").value("open")).await;
    sent.unwrap().await.unwrap();

    let said = of_topic(&address, 0, "too_many_producers").await;
    let why = "(topics.max_producers) and none can be evicted: all are writing or in a transaction";
    assert!(said.contains(why), "{said}");
    let health = run(&address, &["cluster", "health"]).await;
    assert_eq!(health["findings"][0]["reason"], "TOO_MANY_PRODUCERS");
    // Readers are held back by the transaction, not by the limit.
    let _member = Member::join(&stage, "m", topics(&["t"])).await;
    of_group(&address, "g", 0, "open_transaction").await;

    run(&address, &["transaction", "abort", "teller"]).await;
    of_topic(&address, 0, "serving").await;
    assert_eq!(run(&address, &["cluster", "health"]).await["health"], "ok");
    stage.produce(&["admitted"]).await;
}
