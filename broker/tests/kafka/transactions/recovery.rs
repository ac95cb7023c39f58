//! The recovery of a coordinator in which a transaction has staged offsets. Only Kafka's protocol
//! lets a client stop between staging and deciding.

use std::collections::BTreeMap;

use futures::future::join_all;
use highwater_broker::Broker;
use highwater_kafka::ErrorCode;
use highwater_kafka::messages::*;
use highwater_kit::eventually;
use highwater_proto::v1;
use v1::TransactionFate;
use v1::admin_service_client::AdminServiceClient;
use v1::placement_service_client::PlacementServiceClient;
use v1::recovery_service_client::RecoveryServiceClient;

use super::Producer;
use crate::kafka::connection::Connection;
use crate::kafka::records::{create, grpc};
use crate::kafka::replicas::{start_brokers, until_up};

/// The first partition of this topic coordinates `g`. If there is a second, that coordinates `x`.
const COORDINATORS: &str = "__consumer_groups";
const GROUP_KEY: (i8, &str) = (0, "g");
const TRANSACTION_KEY: (i8, &str) = (1, "x");

/// Five controllers, of which two are lost after `x` has staged offset 7 in `g`. They were the
/// majority of the group's coordinator, and of no other.
struct Scene {
    brokers: BTreeMap<u32, Broker>,
    survivor: u32,
    lost: Vec<u32>,
    producer: Producer,
}

impl Scene {
    async fn with_coordinators(count: u32) -> Self {
        let brokers = start_brokers(5, |builder| {
            builder.configure(|config| {
                config.shards.threads = 1;
                config.groups.coordinators = count;
                config.cluster.controller_voters = 5;
                // A busy machine must not move leaders.
                config.cluster.missed_heartbeats = 15;
            })
        })
        .await;
        for broker in &brokers {
            until_up(&mut Connection::to(broker).await, 5).await;
        }
        create(&brokers[0], &[]).await;
        let mut brokers = BTreeMap::from_iter((1..).zip(brokers));
        let owner = coordinator(&brokers, TRANSACTION_KEY).await;
        let mut producer = Producer::new(&brokers[&owner]).await;
        let survivor = coordinator(&brokers, GROUP_KEY).await;
        producer.client = Connection::to(&brokers[&survivor]).await;
        assert_eq!(producer.stage(5, 7).await, ErrorCode::None);

        let request = v1::DescribeTopicRequest {
            name: COORDINATORS.to_owned(),
            ..Default::default()
        };
        let mut admin = AdminServiceClient::new(grpc(&brokers[&survivor]));
        let described = admin.describe_topic(request).await.unwrap().into_inner();
        let mut lost = described.partitions[0].replica_broker_ids.clone();
        lost.retain(|id| *id != survivor);
        assert_eq!(lost.len(), 2);
        join_all(lost.iter().map(|id| brokers.remove(id).unwrap().shutdown())).await;
        Self {
            brokers,
            survivor,
            lost,
            producer,
        }
    }

    /// What the survivor says of the group's coordinator, if that has no leader.
    async fn leaderless(&self) -> Option<v1::LeaderlessPartition> {
        let request = v1::DescribeLeaderlessRequest {
            topics: vec![COORDINATORS.to_owned()],
            with_transactions: true,
        };
        let mut recovery = RecoveryServiceClient::new(grpc(&self.brokers[&self.survivor]));
        let answer = recovery.describe_leaderless(request).await.unwrap();
        let mut partitions = answer.into_inner().partitions.into_iter();
        partitions.find(|one| one.partition.as_ref().unwrap().partition == 0)
    }

    /// Asserts that a recovery would cut the transaction of `x`, with this fate, and no other.
    async fn assert_listed(&self, fate: TransactionFate) {
        let listed = eventually(async || {
            let listed = self.leaderless().await?.transactions;
            // The owner's coordinator may be electing a leader.
            let is_known = |one: &v1::InterruptedTransaction| one.owner.is_some();
            listed.iter().all(is_known).then_some(listed)
        });
        let listed = listed.await.into_iter().map(|one| {
            let (fate, id) = (one.fate(), one.producer.unwrap().producer_id);
            (one.owner.unwrap().owner, id, one.first_offset, fate)
        });
        let owner = v1::transaction_owner::Owner::TransactionalId("x".to_owned());
        let expected = (Some(owner), self.producer.id, None, fate);
        assert_eq!(Vec::from_iter(listed), [expected]);
    }

    async fn recover(&self) {
        let channel = grpc(&self.brokers[&self.survivor]);
        for &broker_id in &self.lost {
            let request = v1::ReplaceBrokerRequest {
                broker_id,
                validate_only: false,
            };
            let mut placement = PlacementServiceClient::new(channel.clone());
            eventually(async || placement.replace_broker(request).await.ok()).await;
        }
        let offline = eventually(async || self.leaderless().await).await;
        let replica = offline.replica.unwrap();
        let request = v1::RecoverPartitionRequest {
            partition: offline.partition,
            epoch: offline.epoch,
            replica_id: replica.replica_id,
            lost_broker_ids: self.lost.clone(),
            log_end_offset: replica.log_end_offset,
            is_lossless: false,
        };
        let mut recovery = RecoveryServiceClient::new(channel);
        // It is refused until the brokers have been silent for long enough.
        eventually(async || recovery.recover_partition(request.clone()).await.ok()).await;
    }

    /// The offset of `g`, once none is staged.
    async fn stable_offset(&self) -> i64 {
        let request = OffsetFetchRequest {
            group_id: "g".into(),
            topics: Some(vec![OffsetFetchRequestTopic {
                name: "t".into(),
                partition_indexes: vec![0],
            }]),
            require_stable: true,
            ..Default::default()
        };
        eventually(async || {
            let mut client = self.connect(GROUP_KEY).await;
            let answer = client.ask(7, request.clone()).await;
            let found = answer.topics.first()?.partitions.first()?;
            let is_stable = [answer.error_code, found.error_code] == [ErrorCode::None; 2];
            is_stable.then_some(found.committed_offset)
        })
        .await
    }

    async fn connect(&self, key: (i8, &str)) -> Connection {
        Connection::to(&self.brokers[&coordinator(&self.brokers, key).await]).await
    }
}

/// Which of these brokers coordinates a group or a transactional id.
async fn coordinator(brokers: &BTreeMap<u32, Broker>, (key_type, key): (i8, &str)) -> u32 {
    let mut client = Connection::to(brokers.values().next().unwrap()).await;
    let request = FindCoordinatorRequest {
        key: key.into(),
        key_type,
        ..Default::default()
    };
    eventually(async || {
        let found = client.ask(1, request.clone()).await;
        let id = u32::try_from(found.node_id).ok()?;
        (found.error_code == ErrorCode::None && brokers.contains_key(&id)).then_some(id)
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recovered_coordinator_names_its_open_transaction_and_drops_the_staged_offsets() {
    let scene = Scene::with_coordinators(1).await;
    scene.assert_listed(TransactionFate::Forgotten).await;
    scene.recover().await;
    assert_eq!(scene.stable_offset().await, -1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_that_only_the_kept_coordinator_has_stored_ends_as_it_is_listed() {
    let mut scene = Scene::with_coordinators(1).await;
    // Its leader steps down soon, so the commit may come too late.
    let commit = scene.producer.ending(true);
    let answer = scene.producer.client.ask(5, commit).await;
    assert_ne!(answer.error_code, ErrorCode::None);
    let offline = eventually(async || scene.leaderless().await).await;
    let is_committed = offline.transactions[0].fate() == TransactionFate::Committed;
    scene.recover().await;
    assert_eq!(
        scene.stable_offset().await,
        if is_committed { 7 } else { -1 }
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn an_undecided_transaction_with_a_group_of_the_recovered_coordinator_is_aborted() {
    let scene = Scene::with_coordinators(2).await;
    scene.assert_listed(TransactionFate::Open).await;
    scene.recover().await;
    assert_eq!(scene.stable_offset().await, -1);
}

#[tokio::test(flavor = "multi_thread")]
async fn offsets_that_another_coordinators_transaction_has_staged_are_named_and_follow_it() {
    let scene = Scene::with_coordinators(2).await;
    scene.assert_listed(TransactionFate::Open).await;
    eventually(async || {
        let mut client = scene.connect(TRANSACTION_KEY).await;
        let answer = client.ask(5, scene.producer.ending(true)).await;
        (answer.error_code == ErrorCode::None).then_some(())
    })
    .await;
    scene.assert_listed(TransactionFate::Committed).await;
    scene.recover().await;
    assert_eq!(scene.stable_offset().await, 7);
}
