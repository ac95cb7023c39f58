//! An app continues from the plan and the state logs that version 1 of the format wrote.

use std::collections::BTreeMap;

use highwater_client::{NewTopic, Offset, Record};
use highwater_streams::aggregate::{count, sum};
use highwater_streams::{
    Aggregate, App, Pattern, Retract, Session, Time, Topic, Tumbling, Within, at,
};
use highwater_streams_plan::envelope::Envelope;
use highwater_streams_plan::{PLAN_KEY, Plan};
use serde::Serialize;

use super::{Cluster, app, until};
use crate::fixture::{minutes, text};

const FILE: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/tests/streams/brokers/version_1.jsonl"
);

/// A line after the plan: topic, key and value.
type Entry = (String, String, Vec<u8>);

fn every_kind_of_state() -> App {
    let app = app();
    let events = app.stream(&text("in"));
    let report = |name: &'static str, results: highwater_streams::Stream<String, u64>| {
        results
            .key_by(move |_| name.to_owned())
            .to(&Topic::json("out"));
    };
    for (name, windows) in [
        ("tumbling", Tumbling::of(minutes(9))),
        ("session", Session::with_gap(minutes(9))),
    ] {
        report(
            name,
            events
                .window(windows)
                .count()
                .named(name)
                .map(|window| window.value),
        );
    }
    let pairs = events
        .join(&events, Within::after(minutes(9)))
        .inner(|_, _| ());
    report("pairs", pairs.count().changes().flat_map(|count| count));
    let found = events.find(Pattern::first("any", |_| true).times(3..));
    report(
        "pattern",
        found.map(|_, found| found.events().count() as u64),
    );
    app
}

#[tokio::test]
async fn state_of_version_1_is_read() {
    let (cluster, file) = (
        Cluster::new(1).await,
        std::fs::read_to_string(FILE).unwrap(),
    );
    let (admin, mut lines) = (cluster.client.admin(), file.lines());
    let mut plan: Plan = serde_json::from_str(lines.next().unwrap()).unwrap();
    plan.stages[0].inputs[0].id = admin.topic("in").await.unwrap().id.to_string();
    let plan: Entry = (
        "app-plan".into(),
        PLAN_KEY.into(),
        serde_json::to_vec(&plan).unwrap(),
    );
    let producer = cluster.client.producer().override_owner().build().unwrap();
    for (topic, key, value) in lines
        .map(|line| serde_json::from_str(line).unwrap())
        .chain([plan])
    {
        admin
            .ensure_topic(NewTopic::new(&topic).partitions(1).config("owner", "app"))
            .await
            .unwrap();
        producer
            .send(Record::to(&topic).key(&key).value(&value))
            .await
            .unwrap()
            .await
            .unwrap();
    }
    admin
        .set_group_offsets("app", &[("in".into(), 0, Offset(0))])
        .await
        .unwrap();

    cluster.send_to("in", "k", "c", at("10:02")).await;
    cluster.run(every_kind_of_state()).await;
    assert_eq!(
        cluster.shown("out").await,
        "pairs=6 pattern=3 session=3 tumbling=3"
    );
}

/// Both the events and the table pass a repartition topic.
fn looking_up() -> App {
    let app = app();
    let events = app.stream(&text("in")).key_by(String::clone);
    let rows = app.table(&text("rows").repartition().starts_empty());
    let found = events.with_table(&rows, |_, row| row.cloned());
    found.to(&text("out"));
    app
}

/// A cluster in which the lookup has run without any record, and its plan.
async fn cluster_with_lookup() -> (Cluster, Plan) {
    let cluster = Cluster::new(1).await;
    cluster.create("rows", 1).await;
    cluster.catch_up(looking_up()).await;
    let plan = serde_json::from_str(&cluster.table("app-plan").await[PLAN_KEY]).unwrap();
    (cluster, plan)
}

/// Writes to a topic of the app a value in a format, with what precedes it there.
async fn write_value(
    cluster: &Cluster,
    record: Record<'_>,
    head: impl Serialize,
    format: u32,
    value: impl Serialize,
) {
    let mut bytes = postcard::to_vec(&head).unwrap();
    bytes.extend(format.to_be_bytes());
    bytes.extend(postcard::to_vec(&value).unwrap());
    let producer = cluster.client.producer().override_owner().build().unwrap();
    let sent = producer.send(record.value(&bytes)).await.unwrap();
    sent.await.unwrap();
}

#[tokio::test]
async fn the_replaced_rows_of_a_lookup_are_read_from_one_entry_and_then_dropped() {
    const KEY: &str = "with_table/1/k";
    let (cluster, plan) = cluster_with_lookup().await;
    let format = *plan.state["with_table"].formats[1].first().unwrap();
    let entry = Record::to("app-with_table-state").key(KEY);
    let replaced_at = vec![at("10:05")];
    write_value(&cluster, entry, replaced_at, format, vec![Some("old")]).await;
    cluster.send_to("rows", "k", "new", at("10:00")).await;
    for (time, expected) in [("10:00", "k=old"), ("10:06", "k=new")] {
        cluster.send_to("in", "any", "k", at(time)).await;
        cluster.catch_up(looking_up()).await;
        assert_eq!(cluster.shown("out").await, expected);
    }
    let state = cluster.table("app-with_table-state").await;
    assert!(!state.contains_key(KEY));
}

#[tokio::test]
async fn repartitioned_changes_without_order_keys_keep_the_order_of_their_log() {
    let (cluster, plan) = cluster_with_lookup().await;
    let mut inputs = plan.stages.iter().flat_map(|stage| &stage.inputs);
    let input = inputs.find(|it| it.is_table && it.moved_format.is_some());
    let input = input.unwrap();
    let format = input.moved_format.unwrap();
    for (row, time) in [("first", "10:05"), ("last", "10:00")] {
        let time_ms = at(time).as_millis();
        let change = Record::to(&input.topic).key("k");
        let envelope = Envelope::Event { time_ms };
        write_value(&cluster, change, envelope, format, Some(row)).await;
    }
    cluster.send_to("in", "any", "k", at("10:10")).await;
    cluster.run(looking_up()).await;
    assert_eq!(cluster.shown("out").await, "k=last");
}

/// A sum of floats as 0.1.1 keeps it, without its terms.
struct PlainSum;

impl Aggregate<f64> for PlainSum {
    type State = f64;
    type Output = f64;

    fn start(&self) -> f64 {
        0.0
    }
    fn add(&self, state: &mut f64, value: &f64, _: Time) {
        *state += value;
    }
    fn merge(&self, state: &mut f64, later: f64) {
        *state += later;
    }
    fn finish(&self, state: &f64) -> f64 {
        *state
    }
}

impl Retract<f64> for PlainSum {
    fn remove(&self, state: &mut f64, value: &f64) {
        *state -= value;
    }
}

#[tokio::test]
async fn a_sum_of_floats_goes_on_with_and_without_its_terms() {
    let cluster = Cluster::new(1).await;
    for (has_terms, row, number, expected) in [
        (false, "a", "1.5", "all=1.5"),
        (true, "b", "1e3", "all=1001.5"),
        (false, "b", "2", "all=3.5"),
        (true, "b", "NaN", "all=NaN"),
        (true, "b", "0.25", "all=1.75"),
        (true, "b", "NaN", "all=NaN"),
        (false, "c", "10", "all=NaN"),
        // The terms lack `c`, and must not pass for the sum.
        (true, "b", "0.25", "all=NaN"),
    ] {
        let app = app();
        let rows = app.table(&text("in"));
        let groups = rows.regroup(|_, row| ("all".to_owned(), row.parse::<f64>().unwrap()));
        let sums = match has_terms {
            true => groups.aggregate(sum(f64::clone)),
            false => groups.aggregate(PlainSum),
        };
        sums.map(|_, sum| sum.to_string()).to(&text("out"));
        cluster.send_to("in", row, number, at("10:00")).await;
        cluster.run(app).await;
        assert_eq!(cluster.shown("out").await, expected);
    }
}

#[tokio::test]
async fn sums_that_an_upgrade_swaps_do_not_take_the_terms_of_each_other() {
    let cluster = Cluster::new(1).await;
    let groups = |app: &App| {
        let rows = app.table(&text("in"));
        rows.regroup(|_, row| ("all".to_owned(), row.parse::<f64>().unwrap()))
    };
    let (once, twice) = (|number: &f64| *number, |number: &f64| 2.0 * number);
    let old = app();
    let sums = groups(&old).aggregate((sum(once), sum(twice)));
    sums.map(|_, sums| format!("{sums:?}")).to(&text("out"));
    cluster.send(&["1", "NaN"]).await;
    cluster.run(old).await;

    let new = app();
    let sums = groups(&new).aggregate((sum(twice), sum(once), count()));
    let sums = sums.state_from(|(once, twice): (f64, f64)| (twice, once, 2_u64));
    sums.map(|_, sums| format!("{sums:?}")).to(&text("out"));
    cluster.send_to("in", "NaN", "0", at("10:00")).await;
    cluster.run(new).await;
    assert_eq!(cluster.shown("out").await, "all=(NaN, NaN, 2)");
}

#[tokio::test]
#[ignore = "writes the file for a new version of the format, unless it exists"]
async fn record() {
    let Ok(mut file) = std::fs::File::create_new(FILE) else {
        return;
    };
    let cluster = Cluster::new(1).await;
    cluster.send_to("in", "k", "a", at("10:00")).await;
    cluster.send_to("in", "k", "b", at("10:01")).await;
    let mut copy = cluster.start(every_kind_of_state()).await;
    until(&mut copy, |status| status.summary.records == 2).await;
    copy.stop().await.unwrap();

    let mut lines = cluster.table("app-plan").await[PLAN_KEY].clone() + "\n";
    let log = "app-tumbling-state";
    let records = cluster.records(log).await;
    for (key, value) in BTreeMap::from_iter(
        records
            .iter()
            .map(|record| (super::pair(record).0, &record.value)),
    ) {
        let entry: Option<Entry> = value
            .as_ref()
            .map(|value| (log.into(), key, value.to_vec()));
        lines.extend(entry.map(|entry| serde_json::to_string(&entry).unwrap() + "\n"));
    }
    std::io::Write::write_all(&mut file, lines.as_bytes()).unwrap();
}

#[test]
fn what_a_plan_knows_of_earlier_inputs_is_read_as_it_was_stored() {
    let input = serde_json::json!({
        "topic": "rows", "id": "", "partitions": 4, "moved_format": null, "starts": [7],
        "added_from": 3,
        "is_table": true, "has_grown": true, "joined_after": 2, "former_watermarks_ms": [5],
    });
    let stored = serde_json::json!({
        "version": 1, "stages": [], "state": {},
        "former_inputs": [input], "before_reset": [input],
    });
    let plan: highwater_streams_plan::Plan = serde_json::from_value(stored.clone()).unwrap();
    assert_eq!(serde_json::to_value(plan).unwrap(), stored);
    assert_eq!(highwater_streams_plan::INPUTS_KEY, "inputs");
}

#[test]
fn the_tables_that_a_reset_by_the_last_release_has_left_are_known_inputs() {
    let records = serde_json::json!({ "tables": ["rows"] });
    let plan = Plan::from_records(|key| records.get(key)).unwrap();
    assert!(plan.known_input("rows").unwrap().is_table);
    assert!(!plan.has_grown("rows", 4));
}

#[test]
fn a_fill_is_read_and_written_as_it_was_stored() {
    let with = r#"{"epoch":2,"steps":["a","b"],"with_history":["b"],"added":["a","app-b-moved"]}"#;
    let without = r#"{"epoch":2,"steps":["a"],"added":["a"]}"#;
    for (stored, with_history) in [(with, &["b"][..]), (without, &[])] {
        let fill: highwater_streams_plan::Fill = serde_json::from_str(stored).unwrap();
        assert!(fill.with_history.iter().eq(with_history));
        assert_eq!(serde_json::to_string(&fill).unwrap(), stored);
    }
}
