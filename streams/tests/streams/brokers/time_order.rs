//! Upgrades that give a step `in_time_order`.

use highwater_client::Record;
use highwater_streams::aggregate::sum;
use highwater_streams::{App, OnUnreadable, Topic, at};

use super::{Cluster, app};
use crate::fixture::text;

fn joining(is_sorted: bool) -> App {
    let app = app();
    let right = app.table(&text("right"));
    let joined = (app.table(&text("in"))).join(&right, |left, right| format!("{left}{right}"));
    if is_sorted {
        joined.in_time_order();
    }
    joined.to(&text("out"));
    app
}

#[tokio::test]
async fn a_join_that_begins_to_sort_deletes_the_rows_that_it_has_given_and_cannot_go_back() {
    let cluster = Cluster::new(1).await;
    cluster.create("right", 1).await;
    for key in ["gone", "stays"] {
        cluster.send_to("right", key, "1", at("10:00")).await;
        cluster.send_to("in", key, "a", at("10:10")).await;
    }
    cluster.run(joining(false)).await;
    assert_eq!(cluster.shown("out").await, "gone=a1 stays=a1");

    // In the order of time, the joined row has never been there.
    let delete = Record::to("right").key("gone");
    let delete = delete.timestamp_ms(at("10:05").as_millis());
    cluster.producer.send(delete).await.unwrap().await.unwrap();
    cluster.send_to("right", "stays", "2", at("10:06")).await;
    cluster.run(joining(true)).await;
    assert_eq!(cluster.shown("out").await, "stays=a2");
    let reason = r#"was "table_join, in time order""#;
    cluster.assert_refused(joining(false), reason).await;
}

fn summing(is_sorted: bool, works: bool) -> App {
    let app = app();
    let groups = (app.table(&text("in"))).regroup(|_, row| ("all".to_owned(), row.clone()));
    let sums = groups.aggregate(sum(move |row: &String| {
        assert!(works, "a bad release");
        row.parse::<f64>().unwrap()
    }));
    if is_sorted {
        sums.in_time_order();
    }
    sums.to(&Topic::json("out"));
    app.unreadable(OnUnreadable::Stop)
}

#[tokio::test]
async fn changes_whose_times_may_fall_are_read_before_a_step_begins_to_sort() {
    let cluster = Cluster::new(1).await;
    cluster.send_to("in", "k", "1", at("10:10")).await;
    cluster.send_to("in", "k", "2", at("10:00")).await;
    let bad = summing(false, false);
    cluster.assert_refused(bad, "a bad release").await;
    let reason = "gives operator `regroup` behind it `in_time_order`";
    cluster.assert_refused(summing(true, true), reason).await;

    cluster.run(summing(false, true)).await;
    cluster.send_to("in", "k", "5", at("09:50")).await;
    cluster.run(summing(true, true)).await;
    assert_eq!(cluster.shown("out").await, "all=5.0");
}
