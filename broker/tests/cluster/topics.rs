//! Topics that are created while the controller changes or a broker stops.

use std::cell::Cell;

use futures::future::join_all;
use highwater_kit::embedded::Cluster;
use highwater_kit::{eventually, until};

use super::brokers::Clients;

#[tokio::test(flavor = "multi_thread")]
async fn topics_are_created_although_the_controller_loses_its_majority_meanwhile() {
    let (cluster, network) = Cluster::start_with_passages().await;
    let leader = eventually(async || cluster.client(1).metadata().await.controller_broker_id).await;
    let (client, is_over) = (cluster.client(leader), Cell::new(false));
    let create = async |creator: u32| {
        let mut created = Vec::new();
        while !is_over.get() {
            let name = format!("t-{creator}-{}", created.len());
            let id = client.create(&name, 1, 1).await.unwrap().topic_id;
            created.push((name, id));
        }
        created
    };
    let interrupt = async {
        until("topics", async || client.metadata().await.topics.len() > 20).await;
        network.set_stalled(true);
        until("the controller to step down", async || {
            client.metadata().await.controller_broker_id != Some(leader)
        })
        .await;
        is_over.set(true);
        network.set_stalled(false);
    };
    let (created, ()) = tokio::join!(join_all((0..16).map(&create)), interrupt);
    for (name, id) in created.concat() {
        assert_eq!(client.describe(&name).await.unwrap().topic_id, id);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_that_has_just_stopped_gets_no_replicas() {
    // It counts as up for ten seconds more.
    let mut cluster = Cluster::start_with(|_, config| config.cluster.missed_heartbeats = 100).await;
    for id in 1..=3 {
        cluster.until_up(id).await;
    }
    cluster.stop(3).await;
    let client = cluster.client(1);
    client.create("orders", 3, 2).await.unwrap();
    for partition in 0..3 {
        let replicas = client.replicas("orders", partition).await;
        assert!(!replicas.contains(&3), "{replicas:?}");
    }
}
