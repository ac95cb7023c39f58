//! With default settings and no ordering call, ordinary programs give what a plain loop over the
//! records computes: in a backlog, live, and with a restart.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_streams::{App, Stream, Table, Time, Topic, Tumbling, at};
use rand::prelude::*;

use super::{Cluster, app, in_time, pair, until};

const PARTITIONS: u32 = 2;
const RECORDS: u32 = 240;
const USERS: u32 = 12;
const TEAMS: u32 = 3;
/// The time between two records.
const GAP: Duration = Duration::from_millis(25);
/// Of windows, duplicates and expiring rows.
const SPAN: Duration = Duration::from_secs(1);
/// The default of a topic.
const DISORDER: Duration = Duration::from_secs(1);

/// `clicks` has values such as `user3:17` under other keys, `members` has the team of each user,
/// `teams` the name of each team, and `probes` has events of users that look rows up.
const INPUTS: [&str; 4] = ["clicks", "members", "teams", "probes"];

struct Input {
    topic: &'static str,
    key: String,
    value: String,
    time: Time,
}

/// For each output topic, the last value of each key. A stream has a key for each of its results.
type Outputs = BTreeMap<&'static str, BTreeMap<String, String>>;

/// Records in the order of their times. These are old, so that no watermark follows the clock
/// however long the test takes.
fn inputs() -> Vec<Input> {
    let mut random = StdRng::seed_from_u64(1);
    let mut inputs = Vec::new();
    for number in 0..RECORDS {
        let user = format!("user{}", random.random_range(0..USERS));
        let team = format!("team{}", random.random_range(0..TEAMS));
        let (topic, key, value) = match random.random_range(0..10) {
            0 => ("teams", team, format!("name{number}")),
            1 | 2 => ("members", user, team),
            3..6 => ("probes", user, number.to_string()),
            _ => ("clicks", number.to_string(), format!("{user}:{number}")),
        };
        inputs.push(Input {
            topic,
            key,
            value,
            time: at("10:00") + GAP * number,
        });
    }
    inputs
}

fn user_of(click: &str) -> String {
    click.split_once(':').unwrap().0.to_owned()
}

fn or_none(row: Option<&impl ToString>) -> String {
    row.map_or("none".to_owned(), ToString::to_string)
}

/// Writes the row that each event finds, under the event's value.
fn look_up(events: &Stream<String, String>, table: &Table<String, String>, output: &str) {
    let found = events.with_table(table, |event, row| Some((event, or_none(row))));
    let by_event = found.named(output).key_by(|(event, _)| event.clone());
    by_event.map(|(_, row)| row).to(&Topic::text(output));
}

fn programs() -> App {
    // Each commit sends marks through a dozen repartition topics, which would take most of the CPU.
    let app = app().commit_every(Duration::from_millis(200));
    let clicks = app.stream(&Topic::<String, String>::text("clicks"));
    let probes = app.stream(&Topic::text("probes"));
    let members = app.table(&Topic::<String, String>::text("members"));
    let teams = app.table(&Topic::<String, String>::text("teams"));
    let by_user = || clicks.key_by(|click| user_of(click));

    by_user().latest().to(&Topic::text("latest"));

    let reduced = by_user().reduce(|all, one| all + &one);
    reduced.to(&Topic::text("reduced"));

    let windows = by_user().window(Tumbling::of(SPAN)).reduce(|_, last| last);
    let windows = windows.rekey(|user, window| format!("{user} {}", window.start));
    windows.map(|it| it.value).to(&Topic::text("windows"));

    let recent = by_user().count().named("recent").expire_after(SPAN);
    recent.to(&Topic::json("recent"));

    let distinct = by_user().deduplicate(SPAN).key_by(String::clone);
    distinct.to(&Topic::text("distinct"));

    let counts = by_user().count().map(|_, count| count.to_string());
    look_up(&probes, &counts, "count-found");
    let versions = counts.versioned(Duration::from_hours(1)).named("counts");
    look_up(&probes, &versions, "count-version-found");

    let names = members.join_on(&teams, String::clone, |_, name| name.cloned());
    look_up(&probes, &names, "name-found");
    let versions = names.versioned(Duration::from_hours(1)).named("names");
    look_up(&probes, &versions, "name-version-found");

    look_up(&by_user(), &members, "team-found");
    app
}

/// The same programs as one loop.
#[derive(Default)]
struct Reference {
    outputs: Outputs,
    members: BTreeMap<String, String>,
    teams: BTreeMap<String, String>,
    counts: BTreeMap<String, u64>,
    /// For each user, the count that has not expired, and the time of its last event.
    recent: BTreeMap<String, (u64, Time)>,
    /// For each user, the time of the last event that was no duplicate.
    passed: BTreeMap<String, Time>,
    newest_click: Option<Time>,
}

impl Reference {
    fn outputs_of(inputs: &[Input]) -> Outputs {
        let mut reference = Self::default();
        for input in inputs {
            let key = input.key.clone();
            let value = input.value.clone();
            match input.topic {
                "members" => drop(reference.members.insert(key, value)),
                "teams" => drop(reference.teams.insert(key, value)),
                "probes" => reference.probe(&key, &value),
                _ => reference.click(&value, input.time),
            }
        }
        for (user, (count, time)) in std::mem::take(&mut reference.recent) {
            if Some(time + SPAN + DISORDER) > reference.newest_click {
                reference.write("recent", &user, count.to_string());
            }
        }
        reference.outputs
    }

    fn write(&mut self, topic: &'static str, key: &str, value: String) {
        let rows = self.outputs.entry(topic).or_default();
        rows.insert(key.to_owned(), value);
    }

    fn probe(&mut self, user: &str, probe: &str) {
        let count = or_none(self.counts.get(user));
        self.write("count-found", probe, count.clone());
        self.write("count-version-found", probe, count);
        let name = or_none(self.members.get(user).and_then(|team| self.teams.get(team)));
        self.write("name-found", probe, name.clone());
        self.write("name-version-found", probe, name);
    }

    fn click(&mut self, click: &str, time: Time) {
        let user = user_of(click);
        self.newest_click = Some(time);
        self.write("latest", &user, click.to_owned());
        let reduced = self.outputs.entry("reduced").or_default();
        reduced.entry(user.clone()).or_default().push_str(click);
        let start = Time::from_millis(time.as_millis() / 1000 * 1000);
        self.write("windows", &format!("{user} {start}"), click.to_owned());
        self.write("team-found", click, or_none(self.members.get(&user)));

        let is_alive = |(_, last): &&(u64, Time)| time < *last + SPAN;
        let before = self.recent.get(&user).filter(is_alive);
        let count = before.map_or(1, |(count, _)| count + 1);
        self.recent.insert(user.clone(), (count, time));

        if self.passed.get(&user).is_none_or(|it| time >= *it + SPAN) {
            self.passed.insert(user.clone(), time);
            self.write("distinct", click, click.to_owned());
        }
        *self.counts.entry(user).or_default() += 1;
    }
}

async fn cluster() -> Cluster {
    let cluster = Cluster::new(PARTITIONS).await;
    for topic in INPUTS {
        cluster.create(topic, PARTITIONS).await;
    }
    cluster
}

/// Each record is acknowledged before the next is sent, so none can be a straggler.
async fn send(cluster: &Cluster, inputs: &[Input]) {
    for it in inputs {
        cluster.send_to(it.topic, &it.key, &it.value, it.time).await;
    }
}

/// How many of the first inputs it takes to include a row of each table.
fn rows_of_both_tables(inputs: &[Input]) -> usize {
    let first_row = |table| inputs.iter().position(|it| it.topic == table).unwrap();
    first_row("members").max(first_row("teams")) + 1
}

/// Closes the last windows, and compares all outputs with those of the loop.
async fn finish_and_check(cluster: &Cluster, inputs: &[Input]) {
    let summary = cluster.run(programs()).await;
    assert_eq!((summary.late, summary.stragglers), (0, 0));
    let outputs = Reference::outputs_of(inputs);
    assert_eq!(outputs.len(), 10);
    for (topic, expected) in outputs {
        assert_eq!(cluster.table(topic).await, expected, "{topic}");
    }
}

#[tokio::test]
async fn a_backlog_gives_the_results_of_a_plain_loop() {
    let cluster = cluster().await;
    let inputs = inputs();
    send(&cluster, &inputs).await;
    finish_and_check(&cluster, &inputs).await;
}

#[tokio::test]
async fn a_live_run_with_a_restart_gives_the_results_of_a_plain_loop() {
    let cluster = cluster().await;
    let inputs = inputs();
    for half in inputs.chunks(inputs.len() / 2) {
        // An app exits if it commits old events while their table is still empty. So both tables
        // get a row before the app starts.
        let (backlog, live) = half.split_at(rows_of_both_tables(half));
        send(&cluster, backlog).await;
        let mut instance = cluster.start(programs()).await;
        let mut sent = backlog.len() as u64;
        for few in live.chunks(30) {
            send(&cluster, few).await;
            sent += few.len() as u64;
            until(&mut instance, |status| status.summary.records == sent).await;
        }
        let summary = instance.stop().await.unwrap();
        assert_eq!((summary.late, summary.stragglers), (0, 0));
    }
    finish_and_check(&cluster, &inputs).await;
}

/// The events are old, so no watermark follows the clock, and only the frontier can release them.
#[tokio::test]
async fn operators_answer_beside_an_empty_partition() {
    let cluster = Cluster::new(2).await;
    cluster.create("rows", 2).await;
    cluster.send_to("rows", "a", "row", at("09:00")).await;
    let app = app();
    let events = app.stream(&Topic::<String, String>::text("in"));
    let by_value = || events.key_by(String::clone);
    by_value().count().to(&Topic::json("count"));
    by_value().latest().to(&Topic::text("latest"));
    let reduced = by_value().reduce(|all, one| all + &one);
    reduced.to(&Topic::text("reduce"));
    look_up(&by_value(), &app.table(&Topic::text("rows")), "lookup");
    let instance = cluster.start(app).await;

    cluster.send_to("in", "k", "a", at("10:00")).await;
    let answers = [
        ("count", "1"),
        ("latest", "a"),
        ("reduce", "a"),
        ("lookup", "row"),
    ];
    for (topic, answer) in answers {
        let record = in_time(cluster.follow(topic).await.recv()).await.unwrap();
        assert_eq!(pair(&record), ("a".to_owned(), answer.to_owned()));
    }
    assert_eq!(instance.stop().await.unwrap().stragglers, 0);
}

#[tokio::test]
async fn a_straggler_finds_the_change_that_its_own_record_has_caused() {
    let counting = || {
        let app = app();
        let events = app.stream(&Topic::<String, String>::text("in"));
        let all = events.key_by(|_| "all".to_owned());
        let counts = all.count().map(|_, count| count.to_string());
        look_up(&all, &counts, "out");
        app
    };
    let cluster = Cluster::new(2).await;
    cluster.send_to("in", "a", "w", at("10:05")).await;
    cluster.catch_up(counting()).await;
    for value in ["x", "y", "z"] {
        // This key is in the other partition.
        cluster.send_to("in", "d", value, at("10:00")).await;
    }
    assert!(cluster.catch_up(counting()).await.stragglers > 0);
    assert_eq!(cluster.shown("out").await, "w=1 x=2 y=3 z=4");
}
