//! An instance never runs beside one with a plan of version 1, which cannot read what it writes.

use highwater_client::{GroupMember, Stage};
use highwater_kit::{PATIENCE, http_get};
use highwater_streams::{App, Running, Status, Topic};
use highwater_streams_plan::{PLAN_KEY, Plan, VERSION};
use serde::Deserialize;

use super::commands::joining_after;
use super::past::{change_plan, command};
use super::savepoints::Savepoint;
use super::{Cluster, app, in_time, until};
use crate::fixture::text;

/// The part of a plan that highwater-streams 0.1 must parse each time that it joins its group.
#[derive(Debug, Deserialize)]
struct OldPlan {
    version: u32,
}

fn counting() -> App {
    let app = app();
    app.stream(&text("in")).count().to(&Topic::json("out"));
    app
}

/// A cluster in which the app has counted one event, and whose plan has this version.
async fn cluster_with_plan(version: u32) -> Cluster {
    let cluster = Cluster::new(1).await;
    cluster.send(&["a"]).await;
    cluster.catch_up(counting()).await;
    change_plan(&cluster, |plan| plan.version = version).await;
    cluster
}

async fn stored_plan(cluster: &Cluster) -> String {
    cluster.table("app-plan").await[PLAN_KEY].clone()
}

async fn stored_version(cluster: &Cluster) -> u32 {
    let plan: Plan = serde_json::from_str(&stored_plan(cluster).await).unwrap();
    plan.version
}

/// Joins the app's group as an instance built with highwater-streams 0.1 does.
async fn join_as_old_instance(cluster: &Cluster) -> GroupMember {
    let stage = Stage {
        name: "count".to_owned(),
        topics: vec!["in".to_owned()],
        format: 1,
        keeps_state: true,
    };
    let group = cluster.client.consumer().group("app");
    let group = group.client_id("highwater-streams").stages([stage]);
    let mut member = group.session_timeout(PATIENCE).join().unwrap();
    in_time(member.next()).await.unwrap();
    member
}

fn stands_by(status: &Status) -> bool {
    status.notes.iter().any(|note| note.contains("stands by"))
}

/// Version 2 beside an old instance is what remains if that one joins while the plan is replaced.
#[tokio::test]
async fn an_instance_stands_by_until_the_last_old_one_has_left() {
    for version in [1, VERSION] {
        let cluster = cluster_with_plan(version).await;
        let old = join_as_old_instance(&cluster).await;
        cluster.send(&["a"]).await;

        let mut new = cluster.start(counting().http("127.0.0.1:0")).await;
        until(&mut new, stands_by).await;
        let (status, _) = http_get(new.http_address().unwrap(), "/readyz").await;
        assert_eq!(status, 200);
        assert_eq!(stored_version(&cluster).await, version);
        let group = cluster.client.admin().group("app").await.unwrap();
        assert_eq!(group.members.len(), 1);

        old.close().await;
        cluster.await_output("a=2").await;
        assert!(!stands_by(&new.status()));
        assert_eq!(stored_version(&cluster).await, VERSION);
    }
}

#[tokio::test]
async fn an_instance_that_stands_by_can_be_stopped() {
    let cluster = cluster_with_plan(1).await;
    let _old = join_as_old_instance(&cluster).await;
    let mut new = cluster.start(counting()).await;
    until(&mut new, stands_by).await;
    assert_eq!(in_time(new.stop()).await.unwrap().records, 0);
}

/// Otherwise a rolling deployment would replace all old instances before the new ones fail.
#[tokio::test]
async fn a_program_that_does_not_fit_the_state_fails_instead_of_standing_by() {
    let cluster = cluster_with_plan(1).await;
    let _old = join_as_old_instance(&cluster).await;
    let other = app();
    let texts = other.stream(&text("in")).reduce(|_, last| last);
    texts.named("count");
    let error = other.start(&cluster.client).await.err().unwrap();
    assert!(error.to_string().contains("another type"), "{error}");
}

#[tokio::test]
async fn a_bounded_run_does_not_start_beside_an_old_instance() {
    let cluster = cluster_with_plan(1).await;
    let _old = join_as_old_instance(&cluster).await;
    let expected = "an instance built with highwater-streams 0.1 is a member";
    cluster.assert_refused(counting(), expected).await;
    assert_eq!(stored_version(&cluster).await, 1);
}

#[tokio::test]
async fn an_instance_that_was_out_of_the_group_does_not_run_on_a_plan_of_version_1() {
    let cluster = cluster_with_plan(VERSION).await;
    let go_back = async {
        change_plan(&cluster, |plan| plan.version = 1).await;
        cluster.send(&["a"]).await;
    };
    let read = async |mut new: Running| {
        until(&mut new, |status| status.summary.records == 1).await;
        new.stop().await.map(drop)
    };
    let ended = joining_after(&cluster, counting(), go_back, read).await;
    ended.unwrap();
    assert_eq!(stored_version(&cluster).await, VERSION);
}

#[tokio::test]
async fn an_old_instance_can_parse_only_a_plan_of_version_1() {
    let cluster = cluster_with_plan(1).await;
    let old_savepoint = Savepoint::make(&cluster).await;
    assert_eq!(old_savepoint.head()["savepoint"], 1);

    cluster.run(counting()).await;
    let error = serde_json::from_str::<OldPlan>(&stored_plan(&cluster).await).unwrap_err();
    let expected = r#"invalid type: string "2 (needs Highwater 0.2 or later)""#;
    assert!(error.to_string().starts_with(expected), "{error}");
    assert_eq!(Savepoint::make(&cluster).await.head()["savepoint"], 2);

    command(&cluster, &old_savepoint.line("restore")).await;
    let plan: OldPlan = serde_json::from_str(&stored_plan(&cluster).await).unwrap();
    assert_eq!(plan.version, 1);
}

#[tokio::test]
async fn an_app_of_either_version_is_described_and_reset() {
    for version in [1, VERSION] {
        let cluster = cluster_with_plan(version).await;
        command(&cluster, "app describe app").await;
        command(&cluster, "app reset app --to earliest").await;
        assert_eq!(cluster.run(counting()).await.records, 1);
    }
}
