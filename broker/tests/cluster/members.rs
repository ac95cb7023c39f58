//! Brokers leave, and are replaced.

use highwater_kit::embedded::Cluster;
use highwater_kit::{eventually, in_time, until};
use highwater_proto::{ApiError, Reason, v1};
use serde_json::Value;

use crate::cluster::brokers::{Client, Clients as _, running};

pub(super) async fn decommission(
    client: &Client,
    broker_id: u32,
) -> Result<Vec<v1::PlannedMove>, ApiError> {
    let request = v1::DecommissionBrokerRequest {
        broker_id,
        validate_only: false,
    };
    let answer = client.placement().decommission_broker(request).await?;
    Ok(answer.into_inner().moves)
}

async fn brokers(client: &Client) -> Vec<u32> {
    let brokers = client.metadata().await.brokers;
    brokers.iter().map(|broker| broker.broker_id).collect()
}

pub(super) async fn until_gone(client: &Client, broker: u32) {
    until("the broker to be gone", async || {
        !brokers(client).await.contains(&broker)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_decommissioned_broker_leaves_nothing_behind() {
    // The one that leads the controller, one that follows, and one that is down.
    for (leaving, is_up) in [(1, true), (4, true), (2, false)] {
        let mut cluster = running(4).await;
        let other = cluster.client(3);
        other.create("t", 4, 3).await.unwrap();
        for partition in 0..4 {
            cluster.produce("t", partition, "a").await;
        }
        if !is_up {
            cluster.stop_all(&[leaving]).await;
            cluster.until_down(leaving).await;
        }
        let moves = decommission(&other, leaving).await.unwrap();
        assert_eq!(moves.len(), 3);
        until_gone(&other, leaving).await;
        for partition in 0..4 {
            assert!(!other.replicas("t", partition).await.contains(&leaving));
        }
        if is_up {
            cluster.stop_all(&[leaving]).await;
        }
        // Those that are left are a whole cluster, which outlives any one of them.
        let left: Vec<_> = (1..=4).filter(|id| *id != leaving).collect();
        let refused = decommission(&other, left[0]).await.unwrap_err();
        assert_eq!(refused.reason, Reason::PolicyViolation);
        let lost = if leaving == 4 { 1 } else { 4 };
        cluster.stop_all(&[lost]).await;
        for partition in 0..4 {
            assert_eq!(cluster.produce("t", partition, "b").await, 1);
            assert_eq!(cluster.values("t", partition).await, ["a", "b"]);
        }
        let left: Vec<_> = left.into_iter().filter(|id| *id != lost).collect();
        cluster.stop_all(&left).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_voter_leads_the_controller_when_its_leader_is_decommissioned() {
    let (mut cluster, mut left) = (running(3).await, vec![1, 2, 3]);
    while left.len() > 1 {
        let asked = cluster.client(left[0]);
        let leader = eventually(async || asked.metadata().await.controller_broker_id).await;
        left.retain(|id| *id != leader);
        let other = cluster.client(left[0]);
        decommission(&other, leader).await.unwrap();
        until_gone(&other, leader).await;
        cluster.stop_all(&[leader]).await;
    }
    cluster.client(left[0]).create("t", 1, 1).await.unwrap();
    cluster.stop_all(&left).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wiped_broker_is_replaced_where_that_was_asked_for_and_nobody_else_is() {
    let mut cluster = running(3).await;
    let first = cluster.client(1);
    first.create("t", 2, 3).await.unwrap();
    for partition in 0..2 {
        cluster.produce("t", partition, "a").await;
    }
    let before = first.replicas("t", 0).await;
    let replace = || v1::ReplaceBrokerRequest {
        broker_id: 3,
        validate_only: false,
    };
    let up = first.placement().replace_broker(replace()).await;
    let up = ApiError::from_status(&up.unwrap_err());
    assert_eq!(up.reason, Reason::PolicyViolation);

    cluster.stop_all(&[3]).await;
    cluster.lose_disk(3);
    let refused = cluster.start_all_with(&[3], |_, _| ()).await.unwrap_err();
    let message = refused.to_string();
    let source = std::error::Error::source(&refused).map(ToString::to_string);
    let said = format!("{message} {}", source.unwrap_or_default());
    assert!(said.contains("highwater cluster replace 3"), "{said}");

    // What was refused may still be on its way out of that directory.
    cluster.lose_disk(3);
    cluster.until_down(3).await;
    first.placement().replace_broker(replace()).await.unwrap();
    cluster.start_all(&[3]).await;
    first.until_moved().await;
    until("all replicas to be in sync", async || {
        let described = first.describe("t").await.unwrap();
        let whole =
            |partition: &v1::PartitionDescription| partition.in_sync_broker_ids == [1, 2, 3];
        described.partitions.iter().all(whole)
    })
    .await;
    assert_eq!(first.replicas("t", 0).await, before);
    // What it has now counts: any other may be lost.
    cluster.stop_all(&[2]).await;
    for partition in 0..2 {
        assert_eq!(cluster.produce("t", partition, "b").await, 1);
        assert_eq!(cluster.values("t", partition).await, ["a", "b"]);
    }
    cluster.stop_all(&[1, 3]).await;
    cluster.start_all(&[1, 2, 3]).await;
    for partition in 0..2 {
        assert_eq!(cluster.produce("t", partition, "c").await, 2);
    }
    cluster.stop_all(&[1, 2, 3]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_and_a_decommissioning_name_their_user_in_the_audit_log() {
    let mut cluster = running(4).await;
    let file = tempfile::NamedTempFile::new().unwrap();
    cluster.stop_all(&[3]).await;
    let audited = cluster.builder(3);
    let audited = audited.configure(|config| config.audit.file = file.path().to_owned());
    let audited = in_time(audited.start()).await.unwrap();
    let client = Client::of(&audited);
    cluster.until_up(3).await;
    client.create("t", 1, 3).await.unwrap();
    cluster.produce("t", 0, "a").await;
    let mut wanted = client.replicas("t", 0).await;
    wanted[2] = (1..=4).find(|id| !wanted.contains(id)).unwrap();
    client.move_to("t", 0, &wanted).await.unwrap();
    until("the end of the move", async || {
        client.moves().await.unwrap().is_empty()
    })
    .await;
    decommission(&client, 4).await.unwrap();
    drop(client);
    in_time(audited.shutdown()).await;

    let text = std::fs::read_to_string(&file).unwrap();
    let lines = Vec::from_iter(text.lines().map(|line| line.parse::<Value>().unwrap()));
    for (event, field, value) in [
        ("move_started", "topic", "t"),
        ("decommission_started", "broker", "4"),
    ] {
        let line = lines.iter().find(|line| line["event"] == event);
        let line = line.expect(event);
        assert_eq!(line["principal"], "User:ANONYMOUS");
        assert_eq!(line[field], value);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_that_was_only_cut_off_is_replaceable_no_more_when_it_is_back() {
    let (mut cluster, network) = Cluster::start_with_passages().await;
    let first = cluster.client(1);
    let is = async |state: v1::BrokerState| {
        let brokers = first.metadata().await.brokers;
        (brokers.iter()).any(|it| it.broker_id == 3 && it.state() == state)
    };
    network.close(&[3]);
    let request = || v1::ReplaceBrokerRequest {
        broker_id: 3,
        validate_only: false,
    };
    until("the replacement to be allowed", async || {
        first.placement().replace_broker(request()).await.is_ok()
            && is(v1::BrokerState::Replaceable).await
    })
    .await;
    network.close(&[]);
    until("the broker to be active", async || {
        is(v1::BrokerState::Active).await
    })
    .await;
    cluster.stop_all(&[1, 2, 3]).await;
}
