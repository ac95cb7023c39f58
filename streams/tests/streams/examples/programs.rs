//! The examples as programs, run as docs/build/streams-examples.md says.
//!
//! `cargo test` builds them unless it is told which tests to build. Where they are missing these
//! tests are skipped, and say so.

use std::collections::BTreeMap;
use std::process::Command;

use highwater_broker::Broker;
use highwater_client::Client;
use highwater_streams::Windowed;

use super::{Finished, Rows, assert_documented, dashboard};

/// The topic `output` after `--feed` and `--to-end`. `None` if the example is not built.
async fn output_of(example: &str, output: &str) -> Option<Rows> {
    let program = highwater_kit::example_or_skip(example)?;
    let broker = Broker::builder().in_memory().start().await.unwrap();
    let cache = tempfile::tempdir().unwrap();
    for (argument, printed) in [("--feed", ""), ("--to-end", "Summary { records: ")] {
        let mut command = Command::new(&program);
        command
            .arg(argument)
            .env("HIGHWATER_BROKERS", broker.address())
            .env("XDG_CACHE_HOME", cache.path());
        let running = tokio::task::spawn_blocking(move || command.output());
        let ended = running.await.unwrap().unwrap();
        assert!(ended.status.success(), "{ended:?}");
        assert!(ended.stdout.starts_with(printed.as_bytes()), "{ended:?}");
    }
    let finished = Finished {
        client: Client::connect(broker.address()).await.unwrap(),
        _broker: broker,
    };
    Some(finished.rows(output).await)
}

#[tokio::test]
async fn fraud_writes_the_documented_alerts() {
    if let Some(rows) = output_of("fraud", "alerts").await {
        assert_documented(rows);
    }
}

#[tokio::test]
async fn iot_writes_the_documented_reports() {
    if let Some(rows) = output_of("iot", "sensor-reports").await {
        assert_documented(rows);
    }
}

#[tokio::test]
async fn logs_writes_the_documented_counts() {
    if let Some(rows) = output_of("logs", "errors-per-minute").await {
        assert_documented(rows);
    }
}

#[tokio::test]
async fn recommend_writes_the_documented_table() {
    if let Some(changes) = output_of("recommend", "recommendations").await {
        assert_documented(BTreeMap::from_iter(changes).into_iter().collect());
    }
}

#[tokio::test]
async fn dashboard_counts_each_view_once() {
    if let Some(rows) = output_of("dashboard", dashboard::COUNTS).await {
        let windows = rows
            .iter()
            .map(|(_, json)| serde_json::from_str::<Windowed<u64>>(json).unwrap());
        let finals = windows.filter(|window| window.is_final);
        assert_eq!(finals.map(|window| window.value).sum::<u64>(), 10_000);
    }
}
