//! The Rust samples of the manual that are fragments, and so cannot be doctests without lines that
//! readers would see. Each is copied here word for word, and run against a broker.

mod programs;

use std::time::Duration;

use highwater_client::{ConsumedRecord, Job, Record, StartOffset};
use highwater_kit::{in_time, until};
use serde::{Deserialize, Serialize};

use crate::queues::stage::{Stage, record};

// The sample "Test against a real broker" is a whole test, with its imports.
use highwater_broker::Broker;
use highwater_client::{Client, NewTopic};

#[rustfmt::skip]
#[tokio::test]
async fn flights_are_stored() -> Result<(), Box<dyn std::error::Error>> {
    let broker = Broker::builder().in_memory().without_ports().start().await?;
    let client = Client::builder().connector(broker.connector()).connect(broker.address()).await?;
    client.admin().create_topic(NewTopic::new("flights")).await?;
    // ... what you want to test, given `client`
    broker.shutdown().await;
    Ok(())
}

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error>>;

const PAGES: [&str; 5] = [
    include_str!("../../docs/build/find.md"),
    include_str!("../../docs/build/programs.md"),
    include_str!("../../docs/build/queues.md"),
    include_str!("../../docs/build/schemas.md"),
    include_str!("../../docs/reference/queues.md"),
];

/// The code without indentation, and without the attribute that protects its layout.
fn without_layout(code: &str) -> String {
    let lines = code.lines().map(str::trim);
    let lines = lines.filter(|line| *line != "#[rustfmt::skip]");
    Vec::from_iter(lines).join("\n")
}

/// The blocks of a page whose kind begins with `kind`.
fn samples_of<'a>(page: &'a str, kind: &str) -> Vec<&'a str> {
    let mut samples = Vec::new();
    for rest in page.split(&format!("```{kind}")).skip(1) {
        let (_, rest) = rest.split_once('\n').unwrap();
        let (sample, _) = rest.split_once("```").unwrap();
        samples.push(sample);
    }
    assert!(!samples.is_empty(), "a page has no sample any more");
    samples
}

#[test]
fn every_rust_sample_of_the_pages_is_in_this_file() {
    let this_file = without_layout(include_str!("samples.rs"));
    for page in PAGES {
        for sample in samples_of(page, "rust") {
            // A test connects only to its own broker.
            let sample = sample.replace("\"127.0.0.1:7410\"", "address");
            let is_copied = this_file.contains(&without_layout(&sample));
            assert!(is_copied, "copy this sample to samples.rs:\n{sample}");
        }
    }
}

/// Replaces Tokio in the samples that wait for Ctrl-C. The real function would install a signal
/// handler, after which Ctrl-C would no longer stop the test program.
mod without_signals {
    pub(super) mod signal {
        pub(crate) async fn ctrl_c() {
            std::future::pending::<()>().await;
        }
    }
}

/// Runs a sample that never ends by itself, until it has had the expected effect.
async fn run_until<T>(sample: impl Future<Output = Outcome>, effect: impl Future<Output = T>) -> T {
    tokio::select! {
        ended = sample => panic!("the sample ended: {ended:?}"),
        effect = in_time(effect) => effect,
    }
}

async fn first_record(client: &Client, topic: &str) -> ConsumedRecord {
    let consumer = client.consumer().topic(topic, StartOffset::Earliest);
    let mut consumer = consumer.build().await.unwrap();
    consumer.recv().await.unwrap()
}

#[rustfmt::skip]
async fn produce_and_consume(address: &str) -> Outcome<ConsumedRecord> {
    use highwater_client::{Client, NewTopic, Record, StartOffset};

    let client = Client::connect(address).await?;
    client.admin().ensure_topic(NewTopic::new("flights").partitions(8)).await?;

    // `send` takes a record in; what it returns resolves when the record is safe on disk.
    let producer = client.producer().build()?;
    let delivery = producer.send(Record::to("flights").key("AA").value("JFK,MIA")).await?;
    let receipt = delivery.await?;
    println!("stored in partition {} at offset {}", receipt.partition, receipt.offset);
    producer.close().await?;

    let mut consumer = client
        .consumer()
        .assign("flights", receipt.partition, StartOffset::Earliest)
        .build()
        .await?;
    let record = consumer.recv().await?;
    println!("read {:?} at offset {}", record.value, record.offset);
    Ok(record)
}

#[tokio::test]
async fn the_first_program_reads_what_it_wrote() {
    let broker = Broker::builder().in_memory().start().await.unwrap();
    let read = in_time(produce_and_consume(broker.address())).await;
    assert_eq!(read.unwrap().value.as_deref(), Some(&b"JFK,MIA"[..]));
    broker.shutdown().await;
}

/// A broker whose topic `flights` has one record.
async fn with_a_flight() -> Stage {
    let stage = Stage::with(NewTopic::new("flights").partitions(1), &[]).await;
    let flight = Record::to("flights").value("JFK,MIA");
    stage.produce([flight]).await;
    stage
}

#[rustfmt::skip]
async fn group_member(client: &Client) -> Outcome {
    let mut consumer = client.consumer().group("billing").topics(["flights"]).build().await?;
    loop {
        let record = consumer.recv().await?;
        println!("{} {:?}", record.partition, record.value);
    }
}

#[tokio::test]
async fn the_group_member_commits_by_itself() {
    let stage = with_a_flight().await;
    let admin = stage.client.admin();
    let has_committed = async || {
        let offsets = admin.committed_offsets("billing").await.unwrap();
        offsets.values().any(|offset| offset.0 == 1)
    };
    let committed = until("the commit", has_committed);
    run_until(group_member(&stage.client), committed).await;
}

#[rustfmt::skip]
async fn group_worker(client: &Client) -> Outcome {
    use self::without_signals as tokio;
    let handler = |_: ConsumedRecord| async { Err::<(), _>("it always fails") };

    let group = client.consumer().group("billing").topics(["flights"]);
    group
        .run(50, handler)
        .retry(5, Duration::from_millis(200))
        .dead_letter("flights-failed")
        .until(tokio::signal::ctrl_c())
        .await?;
    Ok(())
}

#[tokio::test]
async fn the_group_worker_copies_a_failed_record() {
    let stage = with_a_flight().await;
    let client = &stage.client;
    let failed = NewTopic::new("flights-failed");
    client.admin().create_topic(failed).await.unwrap();
    let copied = first_record(client, "flights-failed");
    let copy = run_until(group_worker(client), copied).await;
    assert_eq!(copy.value.as_deref(), Some(&b"JFK,MIA"[..]));
}

async fn send_mail(_text: &[u8]) -> std::io::Result<()> {
    Ok(())
}

#[rustfmt::skip]
async fn queue_worker(client: &Client) -> Outcome {
    use self::without_signals as tokio;

    let mail = client.queue("mail").topics(["emails"]);
    let worker = mail.run(50, |job: Job| async move {
        match &job.record.value {
            Some(text) => send_mail(text).await?,
            None => job.reject("it has no text").await?,
        }
        anyhow::Ok(())
    });
    worker.until(tokio::signal::ctrl_c()).await?;
    Ok(())
}

#[tokio::test]
async fn the_queue_worker_rejects_only_the_job_without_text() {
    let stage = Stage::new(&[]).await;
    stage.produce([record(), Record::to("emails")]).await;
    let settled = stage.state_when(|state| state.accepted == 1 && state.rejected == 1);
    run_until(queue_worker(&stage.client), settled).await;
}

#[rustfmt::skip]
async fn receive_a_job(client: &Client) -> Outcome {
    let mut jobs = client.queue("mail").topics(["emails"]).build().await?;
    let job = jobs.recv().await?;
    println!("{:?}, delivery {}", job.record.value, job.delivery_count);
    job.accept().await?;
    jobs.close().await?;
    Ok(())
}

#[tokio::test]
async fn a_program_receives_and_accepts_a_job() {
    let stage = Stage::new(&[]).await;
    stage.fill(1).await;
    in_time(receive_a_job(&stage.client)).await.unwrap();
    assert_eq!(stage.finished().await.accepted, 1);
}

#[derive(Serialize, Deserialize)]
struct Order {
    id: i64,
}

#[rustfmt::skip]
async fn encode_and_decode(client: &Client, order: Order) -> Outcome<Order> {
    let text = r#"{"type":"record","name":"Order","fields":[{"name":"id","type":"long"}]}"#;
    let producer = client.producer().build()?;
    let mut consumer = client.consumer().topic("orders", StartOffset::Earliest).build().await?;

    use highwater_client::schemas::{Definition, Format};

    let schemas = client.schemas();
    let version = schemas.register("orders-value", &Definition::new(Format::Avro, text)).await?;
    let encoder = schemas.encoder(version.id).await?;
    let value = encoder.encode(&order)?;
    let delivery = producer.send(Record::to("orders").value(&value)).await?;
    delivery.await?;

    let decoder = schemas.decoder();
    let order: Order = decoder.value(&consumer.recv().await?).await?;
    Ok(order)
}

#[tokio::test]
async fn an_order_is_encoded_and_decoded_with_its_schema() {
    let stage = Stage::with(NewTopic::new("orders"), &[]).await;
    let decoded = in_time(encode_and_decode(&stage.client, Order { id: 7 })).await;
    assert_eq!(decoded.unwrap().id, 7);
}

#[rustfmt::skip]
#[tokio::test]
async fn a_program_searches() -> Outcome {
    let stage = Stage::with(NewTopic::new("orders").partitions(1), &[]).await;
    let client = &stage.client;
    let order = Record::to("orders").value(r#"{"total":120}"#);
    client.producer().build()?.send(order).await?.await?;

    let mut search = client.search("orders", 0).condition("total > 100").backward();
    while let Some(page) = search.next_page().await? {
        for record in page.records {
            println!("found offset {}", record.offset);
        }
    }
    for note in search.notes() {
        eprintln!("{note}");
    }
    assert_eq!(search.notes(), [""; 0]);
    Ok(())
}
