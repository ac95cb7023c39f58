//! Programs and topics that change between runs.

use highwater_client::Record;
use highwater_streams::aggregate::sum;
use highwater_streams::{Topic, Tumbling};

use super::{Cluster, app, runs, until, word_count, words};
use crate::fixture::{minutes, text};

#[tokio::test]
async fn a_new_copy_with_one_more_step_takes_over_and_renames_nothing() {
    let cluster = Cluster::new(1).await;
    cluster.send(&["a"]).await;
    let old = cluster.start(word_count(app())).await;
    cluster.await_output("a=1").await;

    let new = app();
    let words = words(&new).filter(|word| word != "the");
    words.count().named("added").to(&Topic::json("added"));
    words.count().to(&Topic::json("out"));
    let mut new = cluster.start(new).await;
    until(&mut new, |status| {
        status.tasks.iter().any(|task| task.stage == "count")
    })
    .await;
    old.stop().await.unwrap();
    cluster.send(&["the a"]).await;
    cluster.await_output("a=2").await;
    new.stop().await.unwrap();
    assert_eq!(cluster.shown("added").await, "a=1");
    let topics = cluster.client.admin().topics().await.unwrap();
    assert!(
        topics
            .iter()
            .all(|topic| !topic.name.starts_with("app-added"))
    );
}

#[tokio::test]
async fn the_state_of_a_step_that_is_left_out_is_kept_for_its_return() {
    let cluster = Cluster::new(1).await;
    for has_step in [true, false, true] {
        let app = app();
        let events = app.stream(&text("in"));
        events.count().to(&Topic::json("out"));
        if has_step {
            events.count().named("other").to(&Topic::json("other"));
        }
        cluster.send(&["a"]).await;
        cluster.run(app).await;
    }
    assert_eq!(cluster.shown("out").await, "a=3");
    assert_eq!(cluster.shown("other").await, "a=2");
}

#[tokio::test]
async fn state_of_another_type_is_refused_unless_it_is_converted() {
    let cluster = Cluster::new(1).await;
    cluster.send(&["abc"]).await;
    let old = app();
    old.stream(&text("in")).aggregate(sum(String::len));
    cluster.run(old).await;

    cluster.send(&["abc"]).await;
    let halves =
        |app: &highwater_streams::App| app.stream(&text("in")).aggregate(sum(|_: &String| 0.5));
    let (careless, other, careful) = (app(), app(), app());
    halves(&careless);
    cluster
        .assert_refused(careless, "step `aggregate` has stored another type")
        .await;
    other
        .stream(&text("in"))
        .window(Tumbling::of(minutes(1)))
        .count()
        .named("aggregate");
    cluster
        .assert_refused(other, "was \"aggregate\" and is \"windows of 60000 ms")
        .await;
    halves(&careful)
        .state_from(|old: usize| old as f64)
        .to(&Topic::json("out"));
    cluster.run(careful).await;
    assert_eq!(cluster.shown("out").await, "abc=3.5");
}

#[tokio::test]
async fn an_input_may_grow() {
    let direct = || {
        let app = highwater_streams::App::new("direct").state(highwater_streams::Backend::Memory);
        app.stream(&text("in")).count().to(&Topic::json("direct"));
        app
    };
    let cluster = Cluster::new(1).await;
    cluster.send(&["a"]).await;
    cluster.run(direct()).await;
    let mut copy = cluster.start(word_count(app())).await;
    cluster.await_output("a=1").await;
    cluster
        .client
        .admin()
        .add_partitions("in", 2)
        .await
        .unwrap();
    until(&mut copy, runs(3)).await;
    cluster
        .producer
        .send(Record::to("in").partition(1).value("a"))
        .await
        .unwrap()
        .await
        .unwrap();
    cluster.await_output("a=2").await;
    copy.stop().await.unwrap();
    let elsewhere = Record::to("in").partition(1).key("a").value("a");
    cluster
        .producer
        .send(elsewhere)
        .await
        .unwrap()
        .await
        .unwrap();
    cluster.run(direct()).await;
    assert_eq!(cluster.shown("direct").await, "a=2");
}
