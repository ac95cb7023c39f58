//! The Rust samples of the manual that are whole programs and need a broker. Each is copied here,
//! and runs in a process of its own, because it prints or handles signals.

use std::process::{Child, Command, Stdio};

use highwater_broker::Broker;
use highwater_client::{Client, NewTopic, Record, StartOffset};
use highwater_kit::{in_time, until};
use highwater_streams::Windowed;
use rustix::process::{Pid, Signal, kill_process};

use super::{Outcome, first_record, samples_of, without_layout};

const PAGES: [&str; 4] = [
    include_str!("../../../docs/build/transactions.md"),
    include_str!("../../../docs/build/streams.md"),
    include_str!("../../../docs/build/streams-steps.md"),
    include_str!("../../../docs/build/streams-time.md"),
];
/// The test of the streams guide runs this example, as the guide tells its readers to.
const WORD_COUNT: &str = include_str!("../../../streams/examples/word_count.rs");
const HOUR_MS: i64 = 60 * 60 * 1000;

#[rustfmt::skip]
mod invoices {
    use highwater_client::{Client, Error, Record};

    pub(super) async fn main(address: &str) -> Result<(), Error> {
        let client = Client::connect(address).await?;
        let group = client.consumer().group("billing").topics(["orders"]);
        let mut consumer = group.exactly_once().build().await?;
        loop {
            let order = consumer.recv().await?;
            let invoice = format!("invoice for order {}/{}", order.partition, order.offset);
            consumer.commit_and_produce([Record::to("invoices").value(&invoice)]).await?;
        }
    }
}

#[rustfmt::skip]
mod transfer {
    use highwater_client::{Client, Error, Record};

    pub(super) async fn main(address: &str) -> Result<(), Error> {
        let client = Client::connect(address).await?;
        let producer = client.producer().transactional("teller-1").await?;
        let transaction = producer.transaction().await?;
        drop(transaction.send(Record::to("accounts").key("alice").value("-100")).await?);
        drop(transaction.send(Record::to("accounts").key("bob").value("+100")).await?);
        transaction.commit().await
    }
}

#[rustfmt::skip]
mod table_query {
    use highwater_streams::{Client, Error, TableReader, Topic};

    pub(super) async fn main(address: &str) -> Result<(), Error> {
        let client = Client::connect(address).await?;
        let bills = TableReader::open(&client, &Topic::<u64, String>::text("bills")).await?;
        println!("{:?}", bills.get(&7).await?);
        Ok(())
    }
}

#[rustfmt::skip]
mod chain {
    use std::time::Duration;
    use highwater_streams::aggregate::sum;
    use highwater_streams::{App, Client, Error, Topic, Tumbling, Windowed};

    pub(super) async fn main(address: &str) -> Result<(), Error> {
        let views = Topic::<String, String>::text("views");
        let minutes = Topic::<String, Windowed<u64>>::json("views-per-minute");

        let first = App::new("minutes");
        first.stream(&views).window(Tumbling::of(Duration::from_mins(1))).count().to(&minutes);

        let second = App::new("hours");
        second.stream(&minutes)
            .window(Tumbling::of(Duration::from_hours(1)))
            .aggregate(sum(|minute: &Windowed<u64>| minute.value))
            .to(&Topic::json("views-per-hour"));

        let client = Client::connect(address).await?;
        let (first, second) = (first.start(&client).await?, second.start(&client).await?);
        tokio::try_join!(first.until_signal(), second.until_signal()).map(drop)
    }
}

#[test]
fn every_sample_that_is_not_run_as_a_doctest_is_in_this_file() {
    let this_file = without_layout(include_str!("programs.rs"));
    for page in PAGES {
        for sample in samples_of(page, "rust,no_run") {
            let copy = sample
                .replace("#[tokio::main]\n", "pub(super) ")
                .replace("main()", "main(address: &str)")
                .replace("\"127.0.0.1:7410\"", "address");
            let is_run = this_file.contains(&without_layout(&copy)) || WORD_COUNT.contains(sample);
            assert!(is_run, "copy this sample to programs.rs:\n{copy}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a child process of other tests"]
async fn program() -> Outcome {
    let address = std::env::var("SAMPLE_BROKER")?;
    match std::env::var("SAMPLE")?.as_str() {
        "invoices" => invoices::main(&address).await?,
        "transfer" => transfer::main(&address).await?,
        "table_query" => table_query::main(&address).await?,
        "chain" => chain::main(&address).await?,
        other => panic!("there is no sample {other}"),
    }
    Ok(())
}

/// A running sample, which is killed when this is dropped.
struct Program(Child);

impl Program {
    fn start(sample: &str, broker: &Broker) -> Self {
        let child = Command::new(std::env::current_exe().unwrap())
            .args(["--ignored", "--exact", "samples::programs::program"])
            .arg("--nocapture")
            .env_clear()
            .env("SAMPLE", sample)
            .env("SAMPLE_BROKER", broker.address())
            .stdout(Stdio::piped())
            .spawn();
        Self(child.unwrap())
    }

    /// Waits for the program to succeed, and returns what it has printed.
    async fn output(mut self) -> String {
        let stdout = self.0.stdout.take().unwrap();
        let reading = tokio::task::spawn_blocking(|| std::io::read_to_string(stdout));
        let printed = in_time(reading).await.unwrap().unwrap();
        assert!(self.0.wait().unwrap().success(), "{printed}");
        printed
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

/// A broker with these topics and records.
async fn broker_with(topics: &[NewTopic], records: &[Record<'_>]) -> (Broker, Client) {
    let broker = Broker::builder().in_memory().start().await.unwrap();
    let client = Client::connect(broker.address()).await.unwrap();
    for topic in topics {
        let topic = topic.clone().partitions(1);
        client.admin().create_topic(topic).await.unwrap();
    }
    let producer = client.producer().build().unwrap();
    for record in records {
        drop(producer.send(*record).await.unwrap());
    }
    producer.close().await.unwrap();
    (broker, client)
}

#[tokio::test]
async fn an_invoice_is_committed_with_the_offset_of_its_order() {
    let topics = [NewTopic::new("orders"), NewTopic::new("invoices")];
    let (broker, client) = broker_with(&topics, &[Record::to("orders").value("a book")]).await;
    let _program = Program::start("invoices", &broker);
    let invoice = in_time(first_record(&client, "invoices")).await;
    assert_eq!(invoice.value.unwrap(), "invoice for order 0/0");
    let has_committed = async || {
        let offsets = client.admin().committed_offsets("billing").await.unwrap();
        offsets.values().any(|offset| offset.0 == 1)
    };
    until("the commit", has_committed).await;
}

#[tokio::test]
async fn both_sides_of_a_transfer_are_committed() {
    let (broker, client) = broker_with(&[NewTopic::new("accounts")], &[]).await;
    Program::start("transfer", &broker).output().await;
    let consumer = client.consumer().topic("accounts", StartOffset::Earliest);
    let mut consumer = consumer.build().await.unwrap();
    for (account, amount) in [("alice", "-100"), ("bob", "+100")] {
        let record = in_time(consumer.recv()).await.unwrap();
        assert_eq!(record.key.unwrap(), account);
        assert_eq!(record.value.unwrap(), amount);
    }
}

#[tokio::test]
async fn a_query_prints_the_current_row() {
    let bills = NewTopic::new("bills").config("cleanup.policy", "compact");
    let row = |value| Record::to("bills").key("7").value(value);
    let (broker, _) = broker_with(&[bills], &[row("100 to Ann"), row("250 to Ann")]).await;
    let printed = Program::start("table_query", &broker).output().await;
    assert!(printed.contains("Some(\"250 to Ann\")"), "{printed}");
}

#[tokio::test]
async fn the_second_app_sums_the_minutes_of_the_first() {
    let view = |time_ms| {
        let view = Record::to("views").key("/home").value("ann");
        view.timestamp_ms(time_ms)
    };
    // Three views in two minutes of one hour, and a later view that closes that hour.
    let views = [0, 1000, 61_000, 2 * HOUR_MS].map(|ms| view(HOUR_MS + ms));
    let topics = ["views", "views-per-minute", "views-per-hour"].map(NewTopic::new);
    let (broker, client) = broker_with(&topics, &views).await;
    let program = Program::start("chain", &broker);
    let hour = in_time(first_record(&client, "views-per-hour")).await;
    let hour: Windowed<u64> = serde_json::from_slice(&hour.value.unwrap()).unwrap();
    assert_eq!(hour.value, 3);
    kill_process(Pid::from_child(&program.0), Signal::TERM).unwrap();
    program.output().await;
}
