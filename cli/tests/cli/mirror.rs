//! `import` and `export` between two clusters, of which one is reached by its Kafka listener.

use std::io::{BufRead, BufReader, Lines, Write};
use std::ops::Range;
use std::process::{Child, ChildStdout, Command, Stdio};

use crate::support::{DevBroker, highwater};
use highwater_broker::Broker;
use serde_json::{Value, json};

/// The command that copies from the first cluster to the second.
type Direction = fn(&DevBroker, &DevBroker, &str) -> Command;

fn import(source: &DevBroker, target: &DevBroker, arguments: &str) -> Command {
    let from = source.kafka_address();
    command(target, &format!("import --from kafka://{from} {arguments}"))
}

fn export(source: &DevBroker, target: &DevBroker, arguments: &str) -> Command {
    let to = target.kafka_address();
    command(source, &format!("export --to kafka://{to} {arguments}"))
}

fn command(broker: &DevBroker, line: &str) -> Command {
    let mut command = highwater();
    command.args(line.split_whitespace());
    command.args(["--brokers", broker.address(), "--format", "json"]);
    command
}

/// The JSON documents that a successful command prints.
fn documents(mut command: Command) -> Vec<Value> {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {output:?}");
    let documents = serde_json::Deserializer::from_slice(&output.stdout).into_iter();
    documents.map(Result::unwrap).collect()
}

fn run(broker: &DevBroker, line: &str) -> Vec<Value> {
    documents(command(broker, line))
}

#[track_caller]
fn assert_fails(mut command: Command, status: i32, expected: &str) {
    let output = command.output().unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(stderr.contains(expected), "{stderr}");
    assert_eq!(output.status.code(), Some(status), "{stderr}");
}

/// Sends records with null, empty and binary parts, and timestamps that go backwards.
fn produce(broker: &DevBroker, options: &str, numbers: Range<usize>) {
    let parts = [json!(null), json!(""), json!({"base64": "/wA="})];
    let mut producer = command(broker, &format!("produce orders {options}"));
    producer.stdin(Stdio::piped()).stderr(Stdio::null());
    let mut producer = producer.spawn().unwrap();
    for n in numbers {
        let record = json!({
            "key": parts[n % 3],
            "value": parts[n / 3 % 3],
            "headers": [{"key": "n", "value": n.to_string()}, {"key": "n", "value": null}],
            "timestamp": 1_500_000_000_000 - n as u64,
        });
        let line = format!("{record}\n");
        let stdin = producer.stdin.as_mut().unwrap();
        stdin.write_all(line.as_bytes()).unwrap();
    }
    assert!(producer.wait().unwrap().success());
}

/// What a consumer reads, by partition and without offsets.
fn consume(broker: &DevBroker) -> Vec<Value> {
    let mut records = run(broker, "consume orders -e");
    records.sort_by_key(|record| record["partition"].as_u64());
    for record in &mut records {
        record["offset"].take();
    }
    records
}

#[track_caller]
fn assert_same(source: &DevBroker, target: &DevBroker, count: usize) {
    let copies = consume(target);
    assert_eq!(copies.len(), count);
    assert!(copies == consume(source), "the records differ");
}

/// The offsets of the group `billing`, by partition.
fn committed(broker: &DevBroker) -> Vec<Value> {
    let described = run(broker, "group describe billing");
    let partitions = described[0][0]["partitions"].as_array().unwrap().iter();
    partitions.map(|one| one["committed"].clone()).collect()
}

/// A copy with `--follow`; killed with SIGKILL when dropped.
struct Follower {
    process: Child,
    lines: Lines<BufReader<ChildStdout>>,
}

impl Follower {
    fn start(mut command: Command) -> Self {
        command.args(["--follow", "--interval", "50ms"]);
        let mut process = command.stdout(Stdio::piped()).spawn().unwrap();
        let lines = BufReader::new(process.stdout.take().unwrap()).lines();
        Self { process, lines }
    }

    /// Reads lag reports until the first topic's is as wanted.
    #[track_caller]
    fn wait_until(&mut self, is_wanted: impl Fn(&Value) -> bool) {
        const MAX_REPORTS: usize = 3000;
        let lines = self.lines.by_ref().take(MAX_REPORTS);
        let mut reports = lines.map(|line| line.unwrap().parse::<Value>().unwrap());
        assert!(reports.any(|report| is_wanted(&report[0])));
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        // Fails only when the process has ended already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[test]
fn an_import_keeps_each_offset() {
    let (source, target) = (DevBroker::ephemeral(), DevBroker::ephemeral());
    run(&source, "topic create orders -p 2");
    produce(&source, "-p 0", 0..20);
    produce(&source, "-p 1", 0..10);
    run(&source, "topic trim orders --before 10");
    run(&source, "group seek billing --to 10 --topics orders");
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let abort = || {
        runtime.block_on(async {
            let client = highwater_client::Client::connect(source.address())
                .await
                .unwrap();
            let producer = client.producer().transactional("teller").await.unwrap();
            let transaction = producer.transaction().await.unwrap();
            let record = highwater_client::Record::to("orders")
                .partition(0)
                .value("aborted");
            transaction.send(record).await.unwrap().await.unwrap();
            transaction.abort().await.unwrap();
            // This waits until the abort is in the partition.
            client.producer().transactional("teller").await.unwrap();
        });
    };
    abort();
    produce(&source, "-p 0 --compression zstd", 20..25);
    abort();
    let bounds = |broker| {
        let partitions = run(broker, "topic describe orders")[0][0]["partitions"].take();
        let of = |it: &Value| [&it["log_start_offset"], &it["high_watermark"]].map(Value::as_u64);
        Vec::from_iter(partitions.as_array().unwrap().iter().map(of))
    };
    for (arguments, records) in [("orders", 15), ("orders --keep-offsets", 3)] {
        let result = documents(import(&source, &target, arguments));
        assert_eq!(result[0][0]["records"], records);
        assert!(run(&target, "consume orders -e") == run(&source, "consume orders -e"));
        assert_eq!(bounds(&target), bounds(&source));
        assert_eq!(committed(&target), [10, 10]);
        produce(&source, "-p 0", 25..28);
    }

    // So does a topic that a later run begins.
    run(&source, "topic create orders2");
    let mut producer = command(&source, "produce orders2");
    let mut producer = producer.stdin(Stdio::piped()).spawn().unwrap();
    let lines = b"{\"value\": \"first\"}\n{\"value\": \"second\"}\n";
    producer.stdin.take().unwrap().write_all(lines).unwrap();
    assert!(producer.wait().unwrap().success());
    run(&source, "topic trim orders2 --before 1");
    documents(import(&source, &target, "--regex orders.*"));
    assert!(run(&target, "consume orders2 -e") == run(&source, "consume orders2 -e"));

    documents(import(
        &source,
        &target,
        "orders --prefix dense. --renumber",
    ));
    let again = import(&source, &target, "orders --prefix dense. --keep-offsets");
    assert_fails(again, 1, "the copy has renumbered offsets");
}

#[test]
fn a_standby_gets_later_topics_and_changed_configs() {
    for copy in [import, export] {
        let (source, target) = (DevBroker::ephemeral(), DevBroker::ephemeral());
        run(&source, "topic create other");
        let mut follower = Follower::start(copy(&source, &target, "--regex o.*"));
        follower.wait_until(|first| first["lag"] == 0);
        run(&source, "topic create orders");
        produce(&source, "", 0..5);
        follower.wait_until(|first| first["topic"] == "orders" && first["records"] == 5);
        run(&source, "topic alter orders -c retention.ms=2592000000");
        follower.wait_until(|_| {
            let described = run(&target, "topic describe orders");
            let mut configs = described[0][0]["configs"].as_array().unwrap().iter();
            configs.any(|it| it["name"] == "retention.ms" && it["value"] == "2592000000")
        });
    }
}

#[test]
fn a_finish_counts_a_partition_that_the_copy_never_saw() {
    let (source, target) = (DevBroker::ephemeral(), DevBroker::ephemeral());
    run(&source, "topic create orders -p 1");
    produce(&source, "", 0..5);
    documents(import(&source, &target, "orders --finish"));
    run(&source, "topic add-partitions orders -p 3");
    produce(&source, "-p 2", 0..4);
    let again = import(&source, &target, "orders --finish");
    assert_fails(again, 1, "the source has 4 offsets more");
    documents(import(&source, &target, "orders --finish --resume"));
    assert_same(&source, &target, 9);
}

#[test]
fn a_finish_tells_what_a_new_partition_has_deleted_between_two_runs() {
    let (source, target) = (DevBroker::ephemeral(), DevBroker::ephemeral());
    run(&source, "topic create orders -p 1");
    produce(&source, "", 0..5);
    run(&source, "topic trim orders --before 2");
    documents(import(&source, &target, "orders"));
    run(&source, "topic add-partitions orders -p 2");
    produce(&source, "-p 1", 0..4);
    run(&source, "topic trim orders -p 1 --before 3");
    let finished = documents(import(&source, &target, "orders --finish"));
    let endings = finished.last().unwrap().as_array().unwrap().iter();
    let deleted = Vec::from_iter(endings.map(|it| it["deleted"].to_string()));
    assert_eq!(deleted, ["null", "[0,2]"]);
}

#[test]
fn a_finish_with_a_mistyped_topic_ends_nothing() {
    let (source, target) = (DevBroker::ephemeral(), DevBroker::ephemeral());
    run(&source, "topic create orders");
    documents(import(&source, &target, "orders"));
    for finish in [
        import(&source, &target, "orders paymnets --finish"),
        command(&target, "import orders paymnets --finish"),
    ] {
        assert_fails(finish, 1, "nothing was changed");
        documents(import(&source, &target, "orders"));
    }
}

#[test]
fn a_standby_writes_its_lag_to_a_file() {
    let (source, target) = (DevBroker::ephemeral(), DevBroker::ephemeral());
    run(&source, "topic create orders");
    produce(&source, "", 0..5);
    let directory = tempfile::tempdir().unwrap();
    let with_file = |name: &str| {
        let mut command = import(&source, &target, "orders");
        command.arg("--metrics-file");
        command.arg(directory.path().join(name));
        command
    };
    let mut nowhere = with_file("missing/lag.prom");
    nowhere.arg("--follow");
    assert_fails(nowhere, 1, "cannot write the metrics to");

    let mut follower = Follower::start(with_file("lag.prom"));
    follower.wait_until(|topic| topic["records"] == 5 && topic["lag"] == 0);
    let page = std::fs::read_to_string(directory.path().join("lag.prom")).unwrap();
    for sample in [
        "records_total{topic=\"orders\"} 5",
        "lag_offsets{topic=\"orders\"} 0",
    ] {
        assert!(
            page.contains(&format!("\nhighwater_mirror_{sample}\n")),
            "{page}"
        );
    }
}

fn copies_records_configs_and_groups(copy: Direction, group_offset: u64) {
    let (source, target) = (DevBroker::ephemeral(), DevBroker::ephemeral());
    run(
        &source,
        "topic create orders -p 5 -c retention.ms=123456789",
    );
    for (partition, codec) in ["none", "gzip", "snappy", "lz4", "zstd"].iter().enumerate() {
        let options = format!("-p {partition} --compression {codec}");
        produce(&source, &options, 0..30);
    }
    run(&source, "topic trim orders --before 10");
    run(&source, "group seek billing --to 26 --topics orders");

    let plan = documents(copy(&source, &target, "orders --dry-run"));
    assert_eq!(plan[0][0]["lag"], 100);
    assert_eq!(run(&target, "topic list"), [json!([])]);

    for records in [100, 0] {
        let mut result = documents(copy(&source, &target, "--regex ord.*"));
        assert!(result[0][0]["behind_ms"].take().is_u64());
        let expected = json!([{
            "topic": "orders", "partitions": 5, "records": records,
            "lag": 0, "behind_ms": null, "groups": ["billing"],
        }]);
        assert_eq!(result, [expected]);
    }
    assert_same(&source, &target, 100);
    assert_eq!(committed(&target), [group_offset; 5]);
    let described = run(&target, "topic describe orders")[0].to_string();
    assert!(described.contains("123456789"), "{described}");
}

fn continues_after_kill(copy: Direction) {
    let (source, target) = (DevBroker::ephemeral(), DevBroker::ephemeral());
    run(&source, "topic create orders -p 2");
    for round in 0..4 {
        produce(&source, "", round * 100..(round + 1) * 100);
        // With tiny batches, the kill comes in the middle of the work.
        let command = copy(&source, &target, "orders -c max.message.bytes=200");
        Follower::start(command).wait_until(|topic| topic["records"].as_u64() > Some(0));
    }
    documents(copy(&source, &target, "orders"));
    assert_same(&source, &target, 400);
}

fn follows_through_leader_changes_and_restarts(copy: Direction) {
    let directories = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let start = |side: usize, grpc: &str, kafka: &str| {
        let directory = directories[side].path().to_str().unwrap();
        let ports = ["--listen", grpc, "--kafka-listen", kafka];
        DevBroker::start(&[["-n", "2", "--data-dir", directory], ports].concat())
    };
    let restart = |side, broker: DevBroker| {
        let (grpc, kafka) = (broker.address().to_owned(), broker.kafka_address());
        broker.kill();
        start(side, &grpc, &kafka)
    };
    let [source, target] = [0, 1].map(|side| start(side, "127.0.0.1:0", "127.0.0.1:0"));
    run(&source, "topic create orders -p 1 -r 2");
    let mut follower = Follower::start(copy(&source, &target, "orders -r 2"));
    produce(&source, "", 0..10);
    follower.wait_until(|topic| topic["records"] == 10);

    run(&source, "cluster transfer-leader orders 0");
    run(&target, "cluster transfer-leader orders 0");
    produce(&source, "", 10..20);
    follower.wait_until(|topic| topic["records"] == 20);

    let source = restart(0, source);
    produce(&source, "", 20..30);
    let target = restart(1, target);
    run(&source, "topic add-partitions orders -p 2");
    produce(&source, "-p 1", 30..40);
    follower.wait_until(|topic| topic["records"] == 40 && topic["lag"] == 0);

    run(&source, "group seek billing --to=-3 --topics orders");
    follower.wait_until(|topic| topic["groups"] == json!(["billing"]));
    drop(follower);
    assert_same(&source, &target, 40);
    assert_eq!(committed(&target), [27, 7]);
}

#[test]
fn import_copies_records_configs_and_groups() {
    copies_records_configs_and_groups(import, 26);
}

#[test]
fn export_copies_records_configs_and_groups() {
    copies_records_configs_and_groups(export, 16);
}

#[test]
fn import_continues_after_kill() {
    continues_after_kill(import);
}

#[test]
fn export_continues_after_kill() {
    continues_after_kill(export);
}

#[test]
fn import_follows_through_leader_changes_and_restarts() {
    follows_through_leader_changes_and_restarts(import);
}

#[test]
fn export_follows_through_leader_changes_and_restarts() {
    follows_through_leader_changes_and_restarts(export);
}

#[test]
fn mistakes_are_explained() {
    let broker = DevBroker::ephemeral();
    run(&broker, "topic create orders -p 1");
    run(&broker, "topic create wide.orders -p 2");
    produce(&broker, "", 0..1);
    let copy = |arguments| import(&broker, &broker, arguments);
    assert_fails(copy("ordres"), 1, "did you mean orders?");
    assert_fails(copy("--regex x.*"), 1, "the source has no such topic");
    assert_fails(copy("orders"), 1, "the same topic");
    assert_fails(copy("orders --prefix wide."), 1, "has 2 partitions");
    assert_fails(copy("orders --prefix a. -c nope=1"), 1, "-c NAME=VALUE");
    assert_fails(copy("orders --kafka-sasl GSSAPI"), 2, "only PLAIN");
    assert_eq!(run(&broker, "topic list")[0].as_array().unwrap().len(), 2);
}

#[test]
fn a_plain_password_is_sent_without_tls_only_on_request() {
    let broker = DevBroker::ephemeral();
    for direction in [import, export] {
        let copy = |more: &str| {
            let arguments = format!("orders --kafka-sasl PLAIN --kafka-user ada {more}");
            let mut command = direction(&broker, &broker, &arguments);
            command.env("HIGHWATER_KAFKA_PASSWORD", "secret");
            command
        };
        assert_fails(copy(""), 2, "--kafka-insecure");
        assert_fails(
            copy("--kafka-insecure"),
            1,
            "does not accept authentication",
        );
    }
}

#[test]
fn a_listener_with_tls_needs_its_authority_and_a_client_certificate() {
    let directory = tempfile::tempdir().unwrap();
    let source = DevBroker::ephemeral();
    let in_directory = |line: &str| {
        let mut command = command(&source, line);
        command.current_dir(&directory);
        command
    };
    documents(in_directory("tls dev-ca ."));
    let builder = Broker::builder().in_memory().kafka_address("127.0.0.1:0");
    let builder = builder.configure(|config| {
        config.server.kafka.tls = true;
        config.server.tls.certificate = directory.path().join("broker-1.pem");
        config.server.tls.key = directory.path().join("broker-1.key");
        config.server.tls.client_ca = directory.path().join("ca.pem");
    });
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let secured = runtime.block_on(builder.start()).unwrap();
    run(&source, "topic create orders");
    produce(&source, "", 0..5);

    let plain = format!(
        "export orders --to kafka://{}",
        secured.kafka_address().unwrap()
    );
    assert_fails(in_directory(&plain), 1, "add --kafka-tls\n");
    assert_fails(
        in_directory(&format!("{plain} --kafka-tls")),
        1,
        "UnknownIssuer",
    );
    let trusting = format!("{plain} --kafka-tls-ca ca.pem");
    assert_fails(in_directory(&trusting), 1, "--kafka-tls-certificate");
    let known = format!("{trusting} --kafka-tls-certificate client.pem --kafka-tls-key client.key");
    assert_eq!(documents(in_directory(&known))[0][0]["records"], 5);
    runtime.block_on(secured.shutdown());
}
