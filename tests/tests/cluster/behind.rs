//! A broker that was down for so long that the others have deleted the entries it needs to catch
//! up.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use highwater_client::Client;
use highwater_kit::{PATIENCE, quick_or_thorough, wait_for};
use highwater_proto::v1::groups_service_client::GroupsServiceClient;
use highwater_proto::{ApiError, Offset, v1};
use highwater_tests::checker::Circumstances;
use highwater_tests::stamp::Place;
use highwater_tests::workload::Load;
use highwater_tests::workload::router::Router;
use tonic::{Response, Status};

use crate::cluster::scene::{BROKERS, Scene, wait_for_acks_in};

fn earliest(scene: &Scene, router: &mut Router, place: Place) -> Option<Offset> {
    scene.runtime.block_on(router.earliest(place)).ok()
}

fn latest(scene: &Scene, router: &mut Router, place: Place) -> Option<Offset> {
    let asked = async {
        let leader = router.leader(place).await;
        leader.latest(place).await
    };
    let latest = scene.runtime.block_on(asked);
    if latest.is_err() {
        router.failed(place);
    }
    latest.ok()
}

/// Waits until nothing is left of what the partitions hold now.
fn wait_until_all_has_expired(scene: &Scene, load: &Load, places: &[Place]) {
    let mut router = scene.router();
    for place in places {
        let end = wait_for("a high watermark", || latest(scene, &mut router, *place));
        wait_for("retention", || {
            load.hurry();
            earliest(scene, &mut router, *place).filter(|start| *start > end)
        });
    }
}

#[test]
fn a_broker_that_missed_more_than_the_others_keep_catches_up_and_counts() {
    let mut scene = Scene::new();
    let places = scene.topic_with("events", 2, BROKERS, &[("retention.bytes", "131072")]);
    let load = scene.bulk_load(places.clone());
    // The broker that was away is needed when another one is gone after that.
    for away in 1..=quick_or_thorough(1, BROKERS) {
        wait_for_acks_in(&load, &places, 20);
        scene.cluster.kill(away).unwrap();
        wait_until_all_has_expired(&scene, &load, &places);
        scene.cluster.start(away).unwrap();
        let other = away % BROKERS + 1;
        scene.cluster.kill(other).unwrap();
        wait_for_acks_in(&load, &places, 20);
        scene.cluster.start(other).unwrap();
    }
    wait_for_acks_in(&load, &places, 20);
    let circumstances = Circumstances {
        expiring: places.into_iter().collect(),
        ..Circumstances::default()
    };
    load.judge(&circumstances);
}

const GROUP: &str = "billing";
/// Metadata of one offset: large, so that few commits are more than a leader's log keeps for those
/// that are behind.
const METADATA_BYTES: usize = 4_000;
/// Offsets in each commit, for the same reason.
const PARTITIONS: u32 = 24;
/// So many that their entries are several times as long as that.
const COMMITS: u64 = 50;
/// Before another try.
const PAUSE: Duration = Duration::from_millis(20);

/// Whether offsets are committed; if not, that is worth another try.
fn has_committed(answered: Result<Response<v1::CommitOffsetsResponse>, Status>) -> bool {
    let error = match answered {
        Ok(answer) => {
            let mut results = answer.into_inner().results.into_iter();
            results.find_map(|result| result.error).map(ApiError::from)
        }
        Err(status) => Some(ApiError::from_status(&status)),
    };
    if let Some(error) = &error {
        assert!(error.is_retriable(), "{error}");
    }
    error.is_none()
}

/// Commits offset 0 of so many partitions of `orders` so many times, the last time with `word`
/// beside it. What may not have been done is done again: it says the same.
pub(crate) async fn commit(
    addresses: &[String],
    group: &str,
    partitions: u32,
    commits: u64,
    word: &str,
) {
    let connect = |address: &String| {
        let channel = tonic::transport::Endpoint::from_shared(format!("http://{address}"));
        GroupsServiceClient::new(channel.unwrap().connect_lazy())
    };
    // On a busy machine another broker may take over at any time.
    let mut brokers: VecDeque<_> = addresses.iter().map(connect).collect();
    for number in 1..=commits {
        let give_up_at = Instant::now() + PATIENCE;
        let metadata = if number == commits {
            word.to_owned()
        } else {
            "x".repeat(METADATA_BYTES)
        };
        let offsets = (0..partitions).map(|partition| v1::OffsetToCommit {
            partition: Some(v1::TopicPartition {
                topic: "orders".to_owned(),
                partition,
                ..Default::default()
            }),
            metadata: metadata.clone(),
            ..Default::default()
        });
        let request = v1::CommitOffsetsRequest {
            group_id: group.to_owned(),
            offsets: offsets.collect(),
            ..Default::default()
        };
        while !has_committed(brokers[0].commit_offsets(request.clone()).await) {
            assert!(Instant::now() < give_up_at, "no broker commits");
            brokers.rotate_left(1);
            tokio::time::sleep(PAUSE).await;
        }
    }
}

#[test]
fn a_coordinator_that_missed_more_than_the_log_keeps_takes_a_snapshot_and_counts() {
    let mut scene = Scene::new();
    scene.topic("orders", PARTITIONS);
    let addresses = scene.cluster.addresses();
    let addresses: Vec<_> = addresses.iter().map(ToString::to_string).collect();
    let connecting = addresses.join(",");
    let client = scene
        .runtime
        .block_on(Client::connect(&connecting))
        .unwrap();
    let admin = client.admin();
    let first = [("orders".to_owned(), 0, Offset(0))];
    let begun = admin.set_group_offsets(GROUP, &first);
    scene.runtime.block_on(begun).unwrap();
    let coordinator = |scene: &Scene| {
        wait_for("a coordinator", || {
            let described = scene.runtime.block_on(admin.group(GROUP));
            Some(described.ok()?.coordinator)
        })
    };
    let leads = coordinator(&scene);
    let away = leads % BROKERS + 1;
    let other = away % BROKERS + 1;
    scene.cluster.kill(away).unwrap();
    let committing = commit(&addresses, GROUP, PARTITIONS, COMMITS, "away");
    scene.runtime.block_on(committing);
    scene.cluster.start(away).unwrap();
    wait_for("a snapshot", || {
        let log = scene.cluster.broker(away).log();
        log.contains("restarted after a snapshot").then_some(())
    });
    // Nothing is committed now without the one that was away.
    scene.cluster.kill(other).unwrap();
    let committing = commit(&addresses, GROUP, PARTITIONS, 1, "back");
    scene.runtime.block_on(committing);
    scene.cluster.start(other).unwrap();
    // With that state it can take over when the first is gone.
    scene.cluster.kill(leads).unwrap();
    coordinator(&scene);
    let offsets = wait_for("the offsets", || {
        scene.runtime.block_on(admin.commits(GROUP)).ok()
    });
    assert_eq!(offsets.offsets.values().next().unwrap().metadata, "back");
}
