//! What `Delivery::AtLeastOnce` leaves of a commit that fails.

use highwater_client::{ConfigChanges, Record};
use highwater_streams::aggregate::count;
use highwater_streams::{App, Delivery, Topic, at};

use super::{Cluster, app, in_time, runs, until};
use crate::fixture::text;

/// More than the state log takes in [`fail_commit`].
fn large() -> String {
    "x".repeat(2 << 20)
}

/// Has the app end in the commit of a row of `in`, because `log` refuses its state.
async fn fail_commit(cluster: &Cluster, app: App, log: &str, (key, value): (&str, &str)) {
    let mut copy = cluster.start(app).await;
    until(&mut copy, |status| {
        !status.tasks.is_empty() && runs(status.tasks.len())(status)
    })
    .await;
    let admin = cluster.client.admin().override_owner();
    let limit = |bytes: u32| ConfigChanges::new().set("max.message.bytes", bytes);
    admin.alter_topic(log, limit(1 << 20)).await.unwrap();
    cluster.send_to("in", key, value, at("10:02")).await;
    in_time(copy.wait()).await.unwrap_err();
    admin.alter_topic(log, limit(8 << 20)).await.unwrap();
}

#[tokio::test]
async fn a_row_leaves_its_group_once() {
    let cluster = Cluster::new(1).await;
    let counting = || {
        let app = app().delivery(Delivery::AtLeastOnce);
        app.table(&text("in"))
            .regroup(|_, city| (city.clone(), large()))
            .aggregate(count())
            .to(&Topic::json("out"));
        app
    };
    for name in ["ann", "bob"] {
        cluster.send_to("in", name, "Oslo", at("10:00")).await;
    }
    cluster.run(counting()).await;
    let log = "app-regroup-rows-state";
    fail_commit(&cluster, counting(), log, ("ann", "Rome")).await;
    cluster.run(counting()).await;
    assert_eq!(cluster.shown("out").await, "Oslo=1 Rome=1");
}

#[tokio::test]
async fn a_join_leaves_no_row_that_it_does_not_know_of() {
    let cluster = Cluster::new(1).await;
    cluster.create("cities", 1).await;
    let joining = || {
        let app = app().delivery(Delivery::AtLeastOnce);
        app.table(&text("in"))
            .map(|_, _| large())
            .join(&app.table(&text("cities")), |_, city| city.clone())
            .to(&text("out"));
        app
    };
    cluster.send_to("cities", "ann", "Oslo", at("10:00")).await;
    cluster.run(joining()).await;
    fail_commit(&cluster, joining(), "app-table_join-state", ("ann", "x")).await;

    // The next run takes this first, so the two rows never meet.
    let delete = Record::to("cities").key("ann");
    let delete = delete.timestamp_ms(at("10:01").as_millis());
    cluster.producer.send(delete).await.unwrap().await.unwrap();
    cluster.run(joining()).await;
    assert_eq!(cluster.shown("out").await, "");
}
