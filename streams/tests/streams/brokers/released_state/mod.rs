//! An app continues from what highwater-streams 0.1.2 has stored, with events in each of its
//! buffers, and loses none of them.
//!
//! The files of this folder are savepoints without their last line and without the ids of topics.
//! The release's `app savepoint` wrote them, after its library had run on a broker.
//!
//! `replaced_rows` and `provisional_watermarks` need a stop between two particular commits. Their
//! records are those of the release's tasks in its in-memory simulation, which can stop there.

mod cases;

use highwater_streams::at;
use serde_json::Value;

use self::cases::{Case, Expected};
use super::past::command;
use super::savepoints::Savepoint;
use super::{Cluster, app, pair};

const FOLDER: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/tests/streams/brokers/released_state"
);

async fn send(cluster: &Cluster, records: &[&str]) {
    for record in records {
        let words: Vec<_> = record.split(' ').collect();
        let [topic, key, value, time] = words[..] else {
            panic!("{record:?} is not TOPIC KEY VALUE TIME");
        };
        cluster.send_to(topic, key, value, at(time)).await;
    }
}

/// The savepoint of a case, with the ids that its inputs have in this cluster.
async fn savepoint(cluster: &Cluster, case: &Case) -> Savepoint {
    let text = std::fs::read_to_string(format!("{FOLDER}/{}.jsonl", case.name)).unwrap();
    let mut lines: Vec<_> = text.lines().map(String::from).collect();
    let mut head: Value = serde_json::from_str(&lines[0]).unwrap();
    for stage in head["plan"]["stages"].as_array_mut().unwrap() {
        for input in stage["inputs"].as_array_mut().unwrap() {
            if input["moved_format"].is_null() {
                let admin = cluster.client.admin();
                let topic = admin.topic(input["topic"].as_str().unwrap()).await.unwrap();
                input["id"] = topic.id.to_string().into();
            }
        }
    }
    lines[0] = head.to_string();
    Savepoint::of_lines(lines)
}

/// How the app gets from the savepoint to its last run.
#[derive(Clone, Copy, Debug)]
enum Course {
    Direct,
    /// It converts its state and stops before further records arrive.
    Restarted,
    /// The savepoint is restored with another number of tasks.
    Rescaled,
}

async fn check(case: &Case, course: Course) {
    let cluster = Cluster::new(case.partitions).await;
    cluster.create("other", case.partitions).await;
    send(&cluster, case.before).await;
    let saved = savepoint(&cluster, case).await;
    let program = || {
        let app = app();
        (case.program)(&app);
        app
    };
    let mut restore = saved.line("restore");
    if matches!(course, Course::Rescaled) {
        restore += " --tasks 3";
    }
    command(&cluster, &restore).await;
    if matches!(course, Course::Restarted) {
        assert_eq!(cluster.catch_up(program()).await.records, 0);
    }

    send(&cluster, case.after).await;
    let summary = cluster.run(program()).await;
    let (found, expected) = match case.expected {
        Expected::Events(expected) => (events(&cluster).await, expected),
        Expected::Rows(expected) => (cluster.shown("out").await, expected),
    };
    assert_eq!(found, expected, "{course:?}");
    assert_eq!((summary.late, summary.dead), (0, 0), "{course:?}");
}

/// The records of `out`, sorted by key.
async fn events(cluster: &Cluster) -> String {
    let mut records: Vec<_> = cluster.records("out").await.iter().map(pair).collect();
    records.sort_by(|(one, _), (other, _)| one.cmp(other));
    let shown = records.iter().map(|(key, value)| format!("{key}={value}"));
    shown.collect::<Vec<_>>().join(" ")
}

macro_rules! tests {
    ($($name:ident: $case:ident,)*) => {$(
        #[tokio::test]
        async fn $name() {
            for course in [Course::Direct, Course::Restarted, Course::Rescaled] {
                check(&cases::$case, course).await;
            }
        }
    )*};
}

tests! {
    events_that_wait_in_sort_by_time_keep_their_order_and_places: SORT_BY_TIME,
    events_that_wait_for_a_pattern_match: FIND,
    events_that_wait_for_a_versioned_lookup_find_their_versions: VERSIONED_LOOKUP,
    changes_that_wait_in_a_join_of_tables_are_joined_in_order: TABLE_JOIN,
    changes_that_wait_in_join_on_are_joined: JOIN_ON,
    changes_that_wait_in_regroup_are_counted: REGROUP,
    events_find_the_rows_that_a_lookup_has_replaced: REPLACED_ROWS,
    events_in_a_join_of_streams_pair_once_or_end_unmatched: STREAM_JOIN,
    deduplicate_remembers_its_events: DEDUPLICATE,
    open_calls_are_made_again_in_order: MAP_ASYNC,
    events_in_a_repartition_topic_reach_their_windows: REPARTITION_TOPIC,
    provisional_watermarks_make_no_event_late: PROVISIONAL_WATERMARKS,
    open_sessions_go_on: SESSIONS,
    latest_begins_without_state: LATEST,
    rows_expire_at_their_stored_times: EXPIRING_ROWS,
}
