//! Apps whose state may be wrong, and the records that an app must keep.

use highwater_client::{ConfigChanges, Record};
use highwater_kit::{embedded, in_time};
use highwater_streams::{App, Backend, Error, Topic};
use highwater_streams_plan::HALT_KEY;

use super::past::{attempt, change_plan, command, reset};
use super::{Cluster, app, runs, until};
use crate::fixture::text;

fn counting() -> App {
    let app = app();
    app.stream(&text("in")).count().to(&Topic::json("out"));
    app
}

/// Runs `counting` for two events, and then recovers `topic` from a replica that has missed the
/// second. Also returns the other brokers, which must keep running.
async fn cluster_after_recovery_of(topic: &str) -> (Cluster, embedded::Cluster) {
    let (mut cluster, mut others) = cluster_with_stale_replica_of(topic).await;
    recover(&mut cluster, &mut others, topic).await;
    (cluster, others)
}

async fn cluster_with_stale_replica_of(topic: &str) -> (Cluster, embedded::Cluster) {
    let mut others = embedded::Cluster::new(5, 3, |_, config| config.groups.coordinators = 1);
    let first = others.builder(1).start();
    let (first, ()) = tokio::join!(first, others.start_all(&[2, 3]));
    let cluster = Cluster::of(vec![first.unwrap()], 1).await;
    cluster.send(&["a"]).await;
    cluster.run(counting()).await;

    others.start_all(&[4, 5]).await;
    let line = format!("cluster move {topic} 0 --to 4,5,3 --wait");
    let is_moved = async || attempt(&cluster, &line).await.failures.is_empty();
    highwater_kit::until("the move", is_moved).await;
    others.stop(3).await;
    cluster.send(&["a"]).await;
    cluster.run(counting()).await;
    (cluster, others)
}

async fn recover(cluster: &mut Cluster, others: &mut embedded::Cluster, topic: &str) {
    others.stop_all(&[4, 5]).await;
    others.restart(3).await;
    let admin = cluster.client.admin();
    for lost in [4, 5] {
        let is_replaced = async || admin.replace_broker(lost, false).await.is_ok();
        highwater_kit::until("the broker to count as lost", is_replaced).await;
    }
    let line = format!("cluster recover {topic} --yes");
    let is_recovered = async || {
        let outcome = attempt(cluster, &line).await;
        outcome.failures.is_empty() && outcome.json.is_some_and(|json| json.contains(topic))
    };
    highwater_kit::until("the recovery", is_recovered).await;
    // The old producer would fail, because its last record is gone.
    cluster.producer = cluster.client.producer().build().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_app_skips_no_record_after_the_recovery_of_its_input() {
    let (cluster, _others) = cluster_after_recovery_of("in").await;
    cluster.send(&["a", "a"]).await;
    assert_eq!(cluster.run(counting()).await.records, 2);
    // The state still has the record that the input has lost.
    assert_eq!(cluster.shown("out").await, "a=4");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_app_halts_after_the_recovery_of_its_output() {
    let (cluster, _others) = cluster_after_recovery_of("out").await;
    // The command returns before the kept replica has skipped its offsets.
    let admin = cluster.client.admin();
    let shows_loss = async || admin.losses("out", 0).await.is_ok_and(|it| !it.is_empty());
    highwater_kit::until("the loss", shows_loss).await;
    let cause = "halted because out/0 may have lost records";
    cluster.assert_refused(counting(), cause).await;
    reset(&cluster, "earliest").await;
    assert_eq!(cluster.run(counting()).await.records, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_app_halts_after_the_recovery_of_its_offsets() {
    let (cluster, _others) = cluster_after_recovery_of("__consumer_groups").await;
    let cause = "halted because a recovery or a repair may have set back its offsets";
    let notes = attempt(&cluster, "app describe app").await.notes.concat();
    assert!(notes.contains(cause), "{notes}");
    cluster.assert_refused(counting(), cause).await;
    reset(&cluster, "earliest").await;
    assert_eq!(cluster.run(counting()).await.records, 2);
    assert_eq!(cluster.run(counting()).await.records, 0);

    // An app that starts after the loss has lost nothing.
    let later = || {
        let app = App::new("later").state(Backend::Memory);
        app.stream(&text("in")).to(&text("copies"));
        app
    };
    assert_eq!(cluster.run(later()).await.records, 2);
    assert_eq!(cluster.run(later()).await.records, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_app_halts_after_the_recovery_of_its_offsets() {
    let (mut cluster, mut others) = cluster_with_stale_replica_of("__consumer_groups").await;
    let mut instance = cluster.start(counting()).await;
    until(&mut instance, runs(1)).await;
    recover(&mut cluster, &mut others, "__consumer_groups").await;
    cluster.send(&["a"]).await;
    let error = in_time(instance.wait()).await.unwrap_err();
    assert!(
        error.to_string().contains("set back its offsets"),
        "{error}"
    );
    assert_eq!(cluster.shown("out").await, "a=2");
}

#[tokio::test]
async fn a_running_instance_ends_when_the_app_is_halted_and_starts_after_a_resume() {
    let cluster = Cluster::new(1).await;
    let mut instance = cluster.start(counting()).await;
    until(&mut instance, runs(1)).await;
    let producer = cluster.client.producer().override_owner().build().unwrap();
    let record = Record::to("app-plan").key(HALT_KEY).value(r#""of a test""#);
    producer.send(record).await.unwrap().await.unwrap();
    let error = in_time(instance.wait()).await.unwrap_err();
    assert!(
        matches!(&error, Error::Halted { cause, .. } if cause == "of a test"),
        "{error}"
    );

    command(&cluster, "app resume app").await;
    cluster.send(&["a"]).await;
    cluster.run(counting()).await;
    assert_eq!(cluster.shown("out").await, "a=1");
}

#[tokio::test]
async fn dead_letters_expire_only_if_the_user_has_chosen_that() {
    const WEEK: &str = "604800000";
    let failing = || {
        let app = app();
        let events = app.stream(&text("in"));
        events
            .try_map(|_| Err::<String, _>("a bug"))
            .to(&text("out"));
        app
    };
    let cluster = Cluster::new(1).await;
    let admin = cluster.client.admin().override_owner();
    let retention = async || admin.topic("app-dead").await.unwrap().configs["retention.ms"].clone();
    cluster.send(&["a"]).await;
    cluster.run(failing()).await;
    assert_eq!(retention().await, "-1");
    let notes = async || attempt(&cluster, "app describe app").await.notes.concat();
    let discard = "topic trim app-dead --before end --override-owner";
    assert!(notes().await.contains(discard));
    command(&cluster, &format!("{discard} --yes")).await;
    assert_eq!(notes().await, "");

    for (chosen, is_upgrade, expected) in [
        (WEEK, true, "-1"),
        (WEEK, false, WEEK),
        ("86400000", true, "86400000"),
    ] {
        let changes = ConfigChanges::new().set("retention.ms", chosen);
        admin.alter_topic("app-dead", changes).await.unwrap();
        change_plan(&cluster, |plan| plan.version -= u32::from(is_upgrade)).await;
        cluster.run(failing()).await;
        assert_eq!(retention().await, expected);
    }
}
