//! An app that reads what another one writes.

use highwater_streams::{App, Backend, Client, Time, Topic, Tumbling, at};

use super::past::{attempt, command};
use super::{Cluster, until};
use crate::fixture::{minutes, patient, seconds, text};

fn copier(input: &Topic<String, String>) -> App {
    let app = App::new("first").workers(1).state(Backend::Memory);
    app.stream(input)
        .rekey(|_, _| "all".to_owned())
        .to(&text("between"));
    app
}

fn counter(between: &Topic<String, String>, span: std::time::Duration) -> App {
    let app = App::new("second").workers(1).state(Backend::Memory);
    let counts = app.stream(between).window(Tumbling::of(span)).count();
    let by_start = counts.rekey(|_, window| window.start.as_millis() / 60_000 % 60);
    by_start.map(|window| window.value).to(&Topic::json("out"));
    app
}

/// The tasks of the first app write their histories one after the other into one partition.
#[tokio::test]
async fn history_that_the_first_app_reorders_is_not_late_in_the_second() {
    let cluster = Cluster::new(2).await;
    cluster.create("between", 1).await;
    let mut second = cluster
        .start(counter(&patient("between"), minutes(1)))
        .await;
    let mut first = cluster.start(copier(&patient("in"))).await;
    for (records, partition) in [(3, 0), (6, 1)] {
        for time in ["10:00", "10:01", "10:02"] {
            let record = highwater_client::Record::to("in")
                .partition(partition)
                .key("k")
                .value("v");
            let sent = cluster
                .producer
                .send(record.timestamp_ms(at(time).as_millis()))
                .await;
            sent.unwrap().await.unwrap();
        }
        until(&mut first, |status| status.summary.records == records).await;
    }
    cluster.await_output("0=2 1=2").await;
    until(&mut second, |status| status.summary.records == 6).await;
    assert_eq!(second.stop().await.unwrap().late, 0);
    first.stop().await.unwrap();
}

#[tokio::test]
async fn the_second_app_waits_while_the_first_is_stopped_and_says_so() {
    let cluster = Cluster::new(1).await;
    let now = Time::from_millis(jiff::Timestamp::now().as_millisecond());
    // The first app lets no time pass by itself, and the second would after a second.
    let input = patient("in").max_delay(std::time::Duration::MAX);
    cluster.send_to("in", "k", "v", now).await;
    cluster.run(copier(&input)).await;
    let mut second = cluster.start(counter(&text("between"), seconds(1))).await;
    let names_the_first = |note: &String| note.contains("has the watermark of the app first");
    until(&mut second, |status| {
        status.notes.iter().any(names_the_first)
    })
    .await;

    cluster.send_to("in", "k", "v", now).await;
    cluster.send_to("in", "k", "v", now + seconds(1)).await;
    cluster.run(copier(&input)).await;
    cluster
        .await_output(&format!("{}=2", now.as_millis() / 60_000 % 60))
        .await;
    assert_eq!(second.stop().await.unwrap().late, 0);
}

/// As the manual advises it.
#[tokio::test]
async fn a_chain_that_is_trimmed_and_reset_computes_the_same_again() {
    let cluster = Cluster::new(1).await;
    for time in ["10:00", "10:00", "10:01"] {
        cluster.send_to("in", "k", "v", at(time)).await;
    }
    for results in [2, 4] {
        cluster.run(copier(&patient("in"))).await;
        cluster.run(counter(&patient("between"), minutes(1))).await;
        assert_eq!(cluster.shown("out").await, "0=2 1=1");
        assert_eq!(cluster.records("out").await.len(), results);
        command(&cluster, "topic trim between --before end").await;
        for (app, is_trimmed) in [("first", false), ("second", true)] {
            let reset = attempt(&cluster, &format!("app reset {app} --to earliest")).await;
            assert!(reset.failures.is_empty(), "{:?}", reset.failures);
            let mut notes = reset.notes.iter();
            assert_eq!(
                notes.any(|it| it.contains("its oldest records")),
                is_trimmed
            );
        }
    }
}

/// `highwater app reset` and `restore` delete the watermarks, and the next start creates them.
#[tokio::test]
async fn the_second_app_follows_watermarks_that_are_created_anew() {
    let cluster = Cluster::new(1).await;
    cluster.send_to("in", "k", "v", at("10:00")).await;
    cluster.run(copier(&patient("in"))).await;
    let mut second = cluster
        .start(counter(&patient("between"), minutes(1)))
        .await;
    until(&mut second, |status| {
        status.tasks.iter().any(|it| it.watermark_ms.is_some())
    })
    .await;
    let other = Client::connect(cluster.brokers[0].address()).await.unwrap();
    let admin = other.admin().override_owner();
    admin
        .delete_topic("first-watermarks.between", None)
        .await
        .unwrap();
    cluster.send_to("in", "k", "v", at("10:01")).await;
    copier(&patient("in")).run_to_end_on(&other).await.unwrap();
    cluster.await_output("0=1").await;
    second.stop().await.unwrap();
}

#[tokio::test]
async fn an_output_that_is_dropped_or_no_longer_published_loses_its_watermarks() {
    let cluster = Cluster::new(1).await;
    let has_watermarks = async || {
        let topics = cluster.client.admin().topics().await.unwrap();
        topics
            .iter()
            .any(|it| it.name == "first-watermarks.between")
    };
    cluster.run(copier(&text("in"))).await;
    assert!(has_watermarks().await);
    let other = App::new("first");
    other.stream(&text("in")).to(&text("other"));
    cluster.run(other).await;
    assert!(!has_watermarks().await);
    for publishes in [true, false] {
        let app = App::new("first").workers(1).state(Backend::Memory);
        let output = text("between").publish_watermark(publishes);
        app.stream(&text("in")).to(&output);
        cluster.run(app).await;
        assert_eq!(has_watermarks().await, publishes);
    }
}

#[tokio::test]
async fn a_lookup_does_not_wait_for_the_table_of_a_quiet_app() {
    let cluster = Cluster::new(1).await;
    cluster.create("orders", 1).await;
    cluster.send_to("in", "k", "row", at("10:00")).await;
    let first = App::new("first").workers(1).state(Backend::Memory);
    first.table(&patient("in")).to(&patient("between"));
    cluster.catch_up(first).await;

    let second = App::new("second").workers(1).state(Backend::Memory);
    let rows = second.table(&patient("between"));
    let orders = second.stream(&patient("orders"));
    let found = orders.with_table(&rows, |_, row| row.cloned());
    found.to(&text("out"));
    let second = cluster.start(second).await;
    cluster.send_to("orders", "k", "order", at("11:00")).await;
    cluster.await_output("k=row").await;
    second.stop().await.unwrap();
}

#[tokio::test]
async fn a_merge_does_not_wait_for_the_stream_of_a_quiet_app() {
    let cluster = Cluster::new(2).await;
    cluster.create("orders", 1).await;
    cluster.create("between", 1).await;
    cluster.send_to("in", "k", "a", at("10:00")).await;
    let mut first = cluster.start(copier(&patient("in"))).await;
    until(&mut first, |status| status.summary.records == 1).await;

    let second = App::new("second").workers(1).state(Backend::Memory);
    let orders = second.stream(&patient("orders"));
    let both = orders.merge(&second.stream(&patient("between")));
    let texts = both.fold(String::new(), |text, value| text.push_str(value));
    texts.to(&text("out"));
    let second = cluster.start(second).await;
    cluster.send_to("orders", "all", "b", at("11:00")).await;
    cluster.await_output("all=ab").await;
    second.stop().await.unwrap();
    first.stop().await.unwrap();
}
