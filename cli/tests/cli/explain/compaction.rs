//! What `topic describe` and `topic explain` say of the cleaner.

use highwater_broker::{Broker, Config};
use highwater_client::{NewTopic, Record};
use serde_json::Value;

use super::stage::{Stage, run, seek, until_says};
use crate::support::highwater;

/// A broker with three records of one key in the compacted topic `t`.
async fn stage_with(change: impl FnOnce(&mut Config)) -> Stage {
    let builder = Broker::builder().in_memory().configure(change);
    let stage = Stage::start(builder.configure(|config| config.compaction.check_ms = 10)).await;
    let topic = NewTopic::new("t")
        .config("cleanup.policy", "compact")
        .config("min.cleanable.dirty.ratio", "0.01");
    stage.admin.create_topic(topic).await.unwrap();
    let producer = stage.client.producer().build().unwrap();
    for value in ["1", "2", "3"] {
        let record = Record::to("t").key("k").value(value);
        producer.send(record).await.unwrap().await.unwrap();
    }
    stage
}

/// The cleaner's state in the description, once `holds` is true of it.
async fn described(stage: &Stage, holds: impl Fn(&Value) -> bool) -> Value {
    seek(async || {
        let topic = run(&stage.address(), &["topic", "describe", "t"]).await;
        Some(topic[0]["partitions"][0]["compaction"].clone()).filter(&holds)
    })
    .await
}

async fn await_explanation(stage: &Stage, words: &str) {
    let (arguments, place) = (["topic", "explain", "t"], (Some("t"), Some(0)));
    until_says(&stage.address(), &arguments, place, "serving", &[words]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn dirty_records_are_shown_with_what_the_cleaner_waits_for() {
    let stage = stage_with(|_| ()).await;
    let state = described(&stage, |state| state["code"] == "ACTIVE_SEGMENT").await;
    assert_eq!(state["clean_offset"], 0);
    assert!(state["dirty_bytes"].as_u64().unwrap() > 0, "{state}");
    let words = "bytes are dirty and compaction waits for the active segment to close";
    await_explanation(&stage, words).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cleaned_partition_is_shown_as_up_to_date() {
    let stage = stage_with(|config| config.compaction.active_segment_ms = 1).await;
    let is_clean = |state: &Value| state["code"] == "CLEAN" && state["clean_offset"] == 3;
    assert_eq!(described(&stage, is_clean).await["dirty_bytes"], 0);
    await_explanation(&stage, "0 bytes are dirty and compaction is up to date").await;

    let mut command = highwater();
    command.args(["--brokers", &stage.address(), "topic", "describe", "t"]);
    let output = tokio::task::spawn_blocking(move || command.output().unwrap());
    let text = String::from_utf8(output.await.unwrap().stdout).unwrap();
    let words = Vec::from_iter(text.split_whitespace()).join(" ");
    let section = "PARTITION CLEAN BELOW DIRTY STATE DETAIL \
                   0 3 0 B CLEAN compaction is up to date";
    assert!(words.contains(section), "{text}");
    assert!(words.contains("RECORDS at most 3"), "{text}");

    let address = stage.address();
    run(
        &address,
        &["group", "seek", "g", "--to", "start", "--topics", "t"],
    )
    .await;
    let group = run(&address, &["group", "describe", "g"]).await;
    assert_eq!(group[0]["lag"], 3);
    assert_eq!(group[0]["lag_accuracy"], "at_most");
}
