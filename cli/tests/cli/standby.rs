//! A standby between two Highwater clusters, from the first copy to the failback.

use std::io::Write;
use std::ops::Range;
use std::process::{Output, Stdio};

use highwater_client::{Client, Reason, Record};
use highwater_proto::loss::UNKNOWN_END_DISTANCE;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::{DevBroker, highwater};

/// Two clusters with the profiles `east` and `west`.
struct Sites {
    east: DevBroker,
    west: DevBroker,
    home: TempDir,
}

impl Sites {
    /// East has the topic `orders`, with one partition.
    fn new() -> Self {
        let sites = Self {
            east: DevBroker::ephemeral(),
            west: DevBroker::ephemeral(),
            home: tempfile::tempdir().unwrap(),
        };
        for (name, broker) in [("east", &sites.east), ("west", &sites.west)] {
            sites.run(&format!(
                "profile create {name} --brokers {}",
                broker.address()
            ));
        }
        sites.run("--profile east topic create orders -p 1");
        sites
    }

    fn attempt(&self, line: &str, input: &str) -> Output {
        let mut command = highwater();
        command.env("XDG_CONFIG_HOME", self.home.path());
        command.env_remove("HIGHWATER_PROFILE");
        command.args(line.split_whitespace()).stdin(Stdio::piped());
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut process = command.spawn().unwrap();
        let mut stdin = process.stdin.take().unwrap();
        // A command that fails may not read its input.
        let _ = stdin.write_all(input.as_bytes());
        drop(stdin);
        process.wait_with_output().unwrap()
    }

    #[track_caller]
    fn run(&self, line: &str) -> String {
        let output = self.attempt(line, "");
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    #[track_caller]
    fn json(&self, line: &str) -> Value {
        self.run(&format!("{line} --format json")).parse().unwrap()
    }

    #[track_caller]
    fn assert_fails(&self, line: &str, expected: &str) {
        let output = self.attempt(line, "a line\n");
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(stderr.contains(expected), "{stderr}");
        assert_eq!(output.status.code(), Some(1), "{stderr}");
    }

    #[track_caller]
    fn produce(&self, site: &str, numbers: Range<u64>) {
        let lines: Vec<_> = numbers.map(|number| format!("{number}\n")).collect();
        let output = self.attempt(&format!("--profile {site} produce orders"), &lines.concat());
        assert!(output.status.success(), "{output:?}");
    }

    #[track_caller]
    fn consume(&self, site: &str, options: &str) -> Vec<u64> {
        let lines = self.run(&format!("--profile {site} consume orders -e {options}"));
        lines.lines().map(|line| line.parse().unwrap()).collect()
    }
}

fn numbers(range: Range<u64>) -> Vec<u64> {
    range.collect()
}

#[test]
fn no_group_skips_a_record_in_a_drill_a_failover_and_a_failback() {
    let sites = Sites::new();
    sites.produce("east", 0..100);
    sites.run("--profile east topic trim orders --before 10");
    sites.run("--profile east group seek billing --to 20 --topics orders");
    sites.run("--profile west import --from profile:east orders");
    assert_eq!(sites.consume("west", "-p 0 -o 90"), numbers(90..100));
    assert_eq!(sites.consume("west", "-g billing"), numbers(20..100));

    // These records stay behind.
    sites.produce("east", 100..130);
    let ending = &sites.json("--profile west import --finish orders")[0];
    assert_eq!(ending["source_offset"], 100);
    let own_from = ending["target_offset"].as_u64().unwrap();
    assert!(own_from > 100 + UNKNOWN_END_DISTANCE, "{ending}");
    sites.produce("west", 200..205);
    let unread = [numbers(20..100), numbers(200..205)].concat();
    assert_eq!(sites.consume("west", "-g billing"), unread);
    // So does a reader that has stored east's last offset by itself.
    assert_eq!(sites.consume("west", "-p 0 -o 130"), numbers(200..205));

    let failback = "--profile east import --from profile:west orders";
    assert_eq!(sites.json(&format!("{failback} --dry-run"))[0]["lag"], 5);
    let ending = &sites.json(&format!("{failback} --finish"))[0];
    assert_eq!(ending["target_offset"], own_from + 5);
    assert_eq!(ending["missing"], 0);
    let unread = [numbers(100..130), numbers(200..205)].concat();
    assert_eq!(sites.consume("east", "-g billing"), unread);

    sites.produce("east", 300..302);
    sites.run("--profile west import --from profile:east orders");
    for site in ["east", "west"] {
        let last = sites.consume(site, &format!("-p 0 -o {}", own_from + 4));
        assert_eq!(last, [204, 300, 301]);
    }
    assert_eq!(sites.consume("west", "-g billing"), [300, 301]);
}

#[test]
fn a_standby_refuses_other_writers_until_it_is_promoted() {
    let sites = Sites::new();
    sites.produce("east", 0..3);
    sites.run("--profile west import --from profile:east orders");
    let refusal = "is a copy that follows another cluster";
    sites.assert_fails("--profile west produce orders", refusal);
    sites.assert_fails("--profile west topic trim orders --before 1", refusal);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(async {
        let client = Client::connect(sites.west.address()).await.unwrap();
        let producer = client.producer().transactional("teller").await.unwrap();
        let transaction = producer.transaction().await.unwrap();
        let sent = transaction.send(Record::to("orders").value("early")).await;
        let error = sent.unwrap().await.unwrap_err();
        assert_eq!(error.reason(), Reason::PolicyViolation);
    });

    // An export writes over Kafka's protocol.
    sites.produce("east", 3..4);
    let kafka = sites.west.kafka_address();
    let export = format!("--profile east export --to kafka://{kafka} orders");
    sites.assert_fails(&export, refusal);

    let finish = "--profile west import --from profile:east orders --finish";
    assert_eq!(sites.json(finish)[0]["target_offset"], 4);
    sites.produce("west", 4..5);
    assert_eq!(sites.consume("west", "-p 0 -o 3"), [3, 4]);
}

#[test]
fn another_cluster_at_the_sources_address_changes_nothing() {
    let sites = Sites::new();
    sites.run("--profile east grant ada read topic orders");
    let from_east = format!("kafka://{}", sites.east.kafka_address());
    sites.run(&format!(
        "--profile west import --from {from_east} orders --access"
    ));
    // The id is the same over both protocols.
    sites.run("--profile west import --from profile:east orders");

    let stranger = DevBroker::ephemeral();
    let import = format!(
        "--profile west import --from kafka://{}",
        stranger.kafka_address()
    );
    sites.run(&format!(
        "--brokers {} topic create canary",
        stranger.address()
    ));
    let canary = format!("{import} --regex .* --access --prune");
    sites.assert_fails(&canary, "does not follow this source");
    sites.run(&format!(
        "--brokers {} topic create orders",
        stranger.address()
    ));
    sites.assert_fails(&format!("{import} --regex .*"), "is another cluster");
    assert!(!sites.run("--profile west topic list").contains("canary"));
    assert_eq!(
        sites.json("--profile west rules"),
        sites.json("--profile east rules")
    );
}

#[test]
fn a_revoked_right_leaves_the_standby_and_a_deny_rule_stays() {
    let sites = Sites::new();
    let principals = || {
        let rules = sites.json("--profile west rules");
        let rules = rules.as_array().unwrap().iter();
        json!(rules.map(|rule| &rule["principal"]).collect::<Vec<_>>())
    };
    sites.run("--profile east grant ada read topic orders");
    sites.run("--profile west grant bob read topic orders");
    sites.run("--profile west grant eve read topic orders --deny");
    let from = sites.east.kafka_address();
    let import = format!("--profile west import --from kafka://{from} orders --access");
    sites.assert_fails(&import, "the target has grants that the source lacks");
    sites.run(&format!("{import} --merge"));
    sites.assert_fails(&import, "User:bob");
    assert_eq!(principals().as_array().unwrap().len(), 3);

    sites.run("--profile west revoke bob read topic orders");
    sites.run(&import);
    sites.run("--profile east revoke ada read topic orders");
    sites.run(&import);
    assert_eq!(principals(), json!(["User:eve"]));

    sites.run("--profile west import --finish orders");
    sites.run("--profile west grant bob read topic orders");
    sites.assert_fails(&format!("{import} --prune"), "its copy was finished");
    assert_eq!(principals().as_array().unwrap().len(), 2);
}
