//! What the last release offered by name, as lists: the reasons of errors, the keys of the
//! configuration with their defaults, the metrics, the broker's flags, its HTTP paths and the
//! versions of Kafka's APIs. Every line is still there.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use bytes::Buf as _;
use highwater_broker::Broker;
use highwater_proto::Reason;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::releases::{assert_kept, assert_kept_or};

#[test]
fn every_released_reason_means_the_same() {
    assert_kept("reasons.txt", &reasons());
}

#[test]
fn every_released_metric_is_still_there() {
    assert_kept("metrics.txt", &rows_of("docs/reference/metrics.md"));
}

#[test]
fn every_released_setting_keeps_its_default_unless_a_limit_rises() {
    let today = rows_of("docs/reference/configuration.md");
    let has_risen = |released: &str| {
        let mut limits = today.iter().filter_map(|line| limit(line));
        limit(released).is_some_and(|(key, was)| limits.any(|now| now.0 == key && now.1 > was))
    };
    assert_kept_or("configuration.txt", &today, has_risen);
}

#[test]
fn every_released_flag_of_the_broker_is_still_taken() {
    let mut lines = BTreeSet::new();
    add_flags(&mut lines, &[]);
    assert_kept("broker-options.txt", &lines);
}

#[tokio::test]
async fn every_released_http_path_still_answers() {
    let builder = Broker::builder().in_memory().http_address("127.0.0.1:0");
    let broker = builder.start().await.unwrap();
    let address = broker.addresses().http.unwrap();
    let mut lines = BTreeSet::new();
    for (path, _) in table_rows("docs/reference/metrics.md") {
        if path.starts_with('/') {
            let request = format!("GET {path} HTTP/1.0\r\n\r\n");
            let mut answer = String::new();
            let mut connection = sent(address, request.as_bytes()).await;
            connection.read_to_string(&mut answer).await.unwrap();
            lines.insert(format!("{path} {}", answer.split(' ').nth(1).unwrap()));
        }
    }
    assert_kept("http.txt", &lines);
}

#[tokio::test]
async fn every_released_version_of_a_kafka_api_is_still_offered() {
    // Length, ApiVersions, version 0, correlation id, no client id.
    const REQUEST: [u8; 14] = [0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 0, 0xff, 0xff];
    let builder = Broker::builder().in_memory().kafka_address("127.0.0.1:0");
    let broker = builder.start().await.unwrap();
    let mut connection = sent(broker.kafka_address().unwrap(), &REQUEST).await;
    let mut answer = vec![0; connection.read_u32().await.unwrap() as usize];
    connection.read_exact(&mut answer).await.unwrap();

    let mut answer = answer.as_slice();
    assert_eq!((answer.get_i32(), answer.get_i16()), (0, 0));
    let mut lines = BTreeSet::new();
    for _ in 0..answer.get_i32() {
        let (key, oldest, newest) = (answer.get_i16(), answer.get_i16(), answer.get_i16());
        lines.extend((oldest..=newest).map(|version| format!("key {key:02} version {version:02}")));
    }
    assert_kept("kafka.txt", &lines);
}

async fn sent(address: SocketAddr, request: &[u8]) -> TcpStream {
    let mut connection = TcpStream::connect(address).await.unwrap();
    connection.write_all(request).await.unwrap();
    connection
}

/// The key and the default in a line of the settings, if it is that of a limit.
fn limit(line: &str) -> Option<(&str, u64)> {
    let mut words = line.split(' ');
    let key = words.next().filter(|key| key.contains(".max_"))?;
    Some((key, words.next()?.parse().ok()?))
}

/// A command of `highwater-broker`, its flags, and those of the commands below it.
fn add_flags(lines: &mut BTreeSet<String>, command: &[&str]) {
    let mut program = Command::new(env!("CARGO_BIN_EXE_broker-under-test"));
    let help = program.args(command).arg("-h").output().unwrap().stdout;
    let help = String::from_utf8(help).unwrap();
    let path = [&["highwater-broker"], command].concat().join(" ");
    let mut heading = "";
    for line in help.lines() {
        let indentation = line.len() - line.trim_start().len();
        // Two spaces part a name from its description.
        let name = line.trim_start().split("  ").next().unwrap();
        match (heading, indentation) {
            (_, 0) => heading = line,
            ("Commands:", 2) if name != "help" => add_flags(lines, &[command, &[name]].concat()),
            ("Options:", 2 | 6) => {
                let value = if name.contains('<') { " VALUE" } else { "" };
                let flags = name.split([',', ' ']).filter(|word| word.starts_with('-'));
                lines.extend(flags.map(|flag| format!("{path} {flag}{value}")));
            }
            _ => {}
        }
    }
    lines.insert(path);
}

/// Programs act on all four words.
fn reasons() -> BTreeSet<String> {
    let line = |reason: &Reason| {
        format!(
            "{reason} {:?} retriable={} definite={}",
            reason.code(),
            reason.is_retriable(),
            reason.is_definite()
        )
    };
    Reason::ALL.iter().map(line).collect()
}

/// The name and what stands beside it, of each table row of a page that its own test holds to the
/// code.
fn rows_of(page: &str) -> BTreeSet<String> {
    let rows = table_rows(page).into_iter();
    // The pages of the HTTP listener have a table with sentences.
    let rows = rows.filter(|(name, _)| !name.starts_with('/'));
    rows.map(|(name, next)| format!("{name} {next}")).collect()
}

fn table_rows(page: &str) -> Vec<(String, String)> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(page);
    let text = std::fs::read_to_string(path).unwrap();
    let rows = text.lines().filter_map(|line| {
        let mut cells = line.strip_prefix("| `")?.split(" | ");
        let name = cells.next()?.trim_end_matches('`');
        Some((name.to_owned(), cells.next()?.to_owned()))
    });
    rows.collect()
}
