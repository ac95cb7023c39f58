//! `highwater app savepoint` and `restore`.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use highwater_client::{Client, Record};
use highwater_kit::until;
use highwater_streams::aggregate::count;
use highwater_streams::{App, Backend, Calendar, TableReader, Topic, Tumbling, Within, at};
use serde_json::Value;

use super::super::{client, run};
use crate::support::DevBroker;

const KEYS: u64 = 12;
/// A savepoint of [`app`] with `step` 1 after the first ten rounds, in version 1 of the file.
const GOLDEN: &str = include_str!("savepoint-1.jsonl");

/// Steps with many kinds of state. A bad release has another `step` than 1.
fn app(step: u64) -> App {
    let app = App::new("sums").workers(1).state(Backend::Memory);
    let input = Topic::<u64, u64>::json("in").idle_after(Duration::from_secs(1));
    let events = app.stream(&input);
    let total = events.fold(0, move |total, _| *total += step);
    total.to(&Topic::json("total"));
    let moved = events.rekey(|key, _| *key);
    let hours = moved.window(Tumbling::of(Duration::from_hours(1))).count();
    hours.map(|hour| hour.value).to(&Topic::json("hours"));
    let pairs = moved.join(&moved, Within::after(Duration::from_hours(1)));
    pairs.inner(|_, _| ()).count().to(&Topic::json("pairs"));
    let days = events.window(Calendar::days("UTC")).count().named("days");
    days.map(|day| day.value).to(&Topic::json("days"));
    let fours = events.sort_by_time().window_by_count(4, count());
    fours.count().named("fours").to(&Topic::json("fours"));
    let firsts = events.deduplicate(Duration::from_hours(1));
    firsts.count().named("firsts").to(&Topic::json("firsts"));
    let lasts = events.latest().expire_after(Duration::from_hours(1));
    let sums = total.join_on(&lasts, |_| 0, |total, last| Some(total + last?));
    sums.to(&Topic::json("sums"));
    app
}

struct Scene {
    broker: DevBroker,
    client: Client,
    folder: tempfile::TempDir,
}

impl Scene {
    /// With the first ten rounds.
    async fn new() -> Self {
        let scene = Self::empty().await;
        scene.send(0..10).await;
        scene
    }

    async fn empty() -> Self {
        let broker = DevBroker::ephemeral();
        run(broker.address(), &["topic", "create", "in", "-p", "2"]);
        Self {
            client: Client::connect(broker.address()).await.unwrap(),
            folder: tempfile::tempdir().unwrap(),
            broker,
        }
    }

    async fn send(&self, rounds: Range<u64>) {
        let producer = self.client.producer().build().unwrap();
        for (round, key) in rounds.flat_map(|round| (0..KEYS).map(move |key| (round, key))) {
            let (key, time) = (key.to_string(), at("10:00") + Duration::from_secs(round));
            let record = Record::to("in").key(&key).value("1");
            drop(
                producer
                    .send(record.timestamp_ms(time.as_millis()))
                    .await
                    .unwrap(),
            );
        }
        producer.close().await.unwrap();
    }

    /// Stops the app as soon as it has read the input, so that events are still on their way.
    async fn read(&self, app: App, rounds: u64) {
        let copy = app.start(&self.client).await.unwrap();
        let has_read = async || copy.status().summary.records == rounds * KEYS;
        until("the app reads its input", has_read).await;
        copy.stop().await.unwrap();
    }

    fn file(&self, name: &str) -> String {
        self.folder.path().join(name).display().to_string()
    }

    fn refusal(&self, words: &[&str]) -> String {
        let output = client(self.broker.address(), words).output().unwrap();
        assert!(!output.status.success(), "{output:?}");
        String::from_utf8(output.stderr).unwrap()
    }

    async fn assert_twenty_rounds(&self) {
        let summary = app(1).run_to_end_on(&self.client).await.unwrap();
        assert_eq!((summary.records, summary.late), (10 * KEYS, 0));
        for (topic, value) in [
            ("total", 20),
            ("hours", 20),
            ("pairs", 210),
            ("days", 20),
            ("fours", 5),
            ("firsts", 1),
            ("sums", 21),
        ] {
            let table = Topic::<u64, u64>::json(topic);
            let table = TableReader::open(&self.client, &table).await.unwrap();
            let expected = BTreeMap::from_iter((0..KEYS).map(|key| (key, value)));
            assert_eq!(
                BTreeMap::from_iter(table.rows().await.unwrap()),
                expected,
                "{topic}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_savepoint_undoes_a_bad_release_and_changes_the_number_of_tasks() {
    let scene = Scene::new().await;
    let (address, file) = (scene.broker.address(), scene.file("saved"));
    scene.read(app(1), 10).await;
    run(address, &["app", "savepoint", "sums", &file]);
    scene.send(10..20).await;
    scene.read(app(1000), 10).await;
    for tasks in ["2", "5", "1"] {
        run(
            address,
            &["app", "restore", "sums", &file, "--tasks", tasks],
        );
        scene.assert_twenty_rounds().await;
        let described = run(address, &["app", "describe", "sums", "--format", "json"]);
        let described: Value = serde_json::from_slice(&described.stdout).unwrap();
        let mut stages = described["stages"].as_array().unwrap().iter();
        let total = stages.find(|stage| stage["name"] == "fold").unwrap();
        assert_eq!(total["tasks"].to_string(), tasks);
    }
    run(address, &["app", "delete", "sums"]);
    run(address, &["app", "restore", "sums", &file]);
    scene.assert_twenty_rounds().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn events_that_one_task_had_not_read_are_not_late_for_other_tasks() {
    let scene = Scene::empty().await;
    let (address, file) = (scene.broker.address(), scene.file("saved"));
    app(1).run_to_end_on(&scene.client).await.unwrap();
    // The second task of the join can read nothing while this transaction is open.
    let other = scene.client.producer().override_owner();
    let other = other.transaction_timeout(Duration::from_mins(10));
    let other = other.transactional("other").await.unwrap();
    let open = other.transaction().await.unwrap();
    let record = Record::to("sums-window-moved").partition(1).value("");
    open.send(record).await.unwrap().await.unwrap();
    let copy = app(1).start(&scene.client).await.unwrap();
    // The first one stores a watermark with the state of the second half.
    for rounds in [0..5, 5..10] {
        let watermark = at("10:00") + Duration::from_secs(rounds.end - 2);
        scene.send(rounds).await;
        let has_reached = async || {
            let mut tasks = copy.status().tasks.into_iter();
            tasks.any(|it| it.stage == "window" && it.watermark_ms == Some(watermark.as_millis()))
        };
        until("the first task has read its events", has_reached).await;
    }
    let has_read = async || copy.status().summary.records == 10 * KEYS;
    until("the app reads its input", has_read).await;
    copy.stop().await.unwrap();
    open.abort().await.unwrap();
    run(address, &["app", "savepoint", "sums", &file]);
    scene.send(10..20).await;
    run(address, &["app", "restore", "sums", &file, "--tasks", "5"]);
    scene.assert_twenty_rounds().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_savepoint_that_does_not_fit_changes_nothing() {
    let scene = Scene::new().await;
    let (address, file, other) = (
        scene.broker.address(),
        scene.file("saved"),
        scene.file("other"),
    );
    scene.read(app(1), 10).await;
    run(address, &["app", "savepoint", "sums", &file]);
    assert!(
        scene
            .refusal(&["app", "savepoint", "sums", &file])
            .contains("exists")
    );
    assert!(
        scene
            .refusal(&["app", "restore", "else", &file])
            .contains(r#"is of app "sums""#)
    );
    let text = std::fs::read_to_string(&file).unwrap();
    for (changed, reason) in [
        (
            text[..text.trim_end().rfind('\n').unwrap()].to_owned(),
            "its end is missing",
        ),
        (
            text.replacen(r#""partition":0"#, r#""partition":1"#, 1),
            "its checksum is wrong",
        ),
        (text[..text.len() - 5].to_owned(), "its end is missing"),
        (text.replacen('\n', "\n{\n", 1), "line 2 cannot be read"),
        (text.repeat(2), "it goes on after its end"),
        ("words".to_owned(), "it is no savepoint"),
    ] {
        std::fs::write(&other, changed).unwrap();
        let refusal = scene.refusal(&["app", "restore", "sums", &other]);
        assert!(refusal.contains(reason), "{refusal}");
    }
    scene.send(10..20).await;
    scene.assert_twenty_rounds().await;
    scene
        .client
        .admin()
        .trim_partition("in", 0, None)
        .await
        .unwrap();
    let refusal = scene.refusal(&["app", "restore", "sums", &file]);
    assert!(refusal.contains("in/0 no longer has offset"), "{refusal}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_savepoint_of_version_1_is_restored() {
    let scene = Scene::new().await;
    let file = scene.file("golden");
    // A savepoint does not have the results that were written before it.
    scene.read(app(1), 10).await;
    // The input of this broker has another id, which the checksum covers.
    let id = scene
        .client
        .admin()
        .topic("in")
        .await
        .unwrap()
        .id
        .to_string();
    let mut lines = Vec::from_iter(GOLDEN.lines().map(String::from));
    let head: Value = serde_json::from_str(&lines[0]).unwrap();
    let saved_id = head["plan"]["stages"][0]["inputs"][0]["id"]
        .as_str()
        .unwrap();
    let end = |lines: &[String]| {
        format!(
            r#"{{"crc32":{}}}"#,
            crc32fast::hash(lines.concat().as_bytes())
        )
    };
    assert_eq!(lines.pop(), Some(end(&lines)));
    lines[0] = lines[0].replace(saved_id, &id);
    lines.push(end(&lines));
    std::fs::write(&file, lines.join("\r\n")).unwrap();
    scene.send(10..20).await;
    run(
        scene.broker.address(),
        &["app", "restore", "sums", &file, "--tasks", "3"],
    );
    scene.assert_twenty_rounds().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_step_that_returns_after_a_restore_does_not_read_its_input_again() {
    let scene = Scene::new().await;
    let (address, file) = (scene.broker.address(), scene.file("saved"));
    run(address, &["topic", "create", "other"]);
    let counting = |input: &str| {
        let app = App::new("sums").workers(1).state(Backend::Memory);
        let events = app.stream(&Topic::<u64, u64>::json(input));
        events.count().named(input);
        app.run_to_end_on(&scene.client)
    };
    assert_eq!(counting("in").await.unwrap().records, 10 * KEYS);
    counting("other").await.unwrap();
    run(address, &["app", "savepoint", "sums", &file]);
    run(address, &["app", "restore", "sums", &file]);
    assert_eq!(counting("in").await.unwrap().records, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_number_of_tasks_can_change_after_a_failed_backfill_unless_release_0_1_has_begun_it() {
    let scene = Scene::new().await;
    let (address, file) = (scene.broker.address(), scene.file("saved"));
    let counting = |has_bad_step: bool| {
        let app = App::new("sums").workers(1).state(Backend::Memory);
        let counts = app.stream(&Topic::<u64, u64>::json("in")).count();
        if has_bad_step {
            let rows = counts.regroup(|_, _| -> (u64, u64) { panic!("a bad release") });
            rows.aggregate(count());
        }
        app.run_to_end_on(&scene.client)
    };
    counting(false).await.unwrap();
    counting(true).await.unwrap_err();
    let earlier = scene.file("earlier");
    run(address, &["app", "savepoint", "sums", &earlier]);
    run(
        address,
        &["app", "restore", "sums", &earlier, "--tasks", "2"],
    );

    let text = std::fs::read_to_string(&earlier).unwrap();
    let mut head: Value = serde_json::from_str(text.lines().next().unwrap()).unwrap();
    run(address, &["app", "restore", "sums", &earlier]);
    head["plan"]["fills"] = serde_json::json!([{"epoch": 2, "steps": [], "added": []}]);
    let plan = head["plan"].to_string();
    let producer = scene.client.producer().override_owner().build().unwrap();
    let record = Record::to("sums-plan").key("plan").value(&plan);
    producer.send(record).await.unwrap().await.unwrap();
    run(address, &["app", "savepoint", "sums", &file]);
    let refusal = scene.refusal(&["app", "restore", "sums", &file, "--tasks", "3"]);
    assert!(refusal.contains("had yet to get old records"), "{refusal}");
    run(address, &["app", "restore", "sums", &file]);
}
