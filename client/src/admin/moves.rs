//! Which brokers hold the replicas of partitions, and which brokers there are.

use futures::future::join_all;
use highwater_proto::v1;
use v1::placement_service_client::PlacementServiceClient;

use super::Admin;
use crate::Error;
use crate::cluster::{MAX_RESPONSE_BYTES, Repeat};
use crate::{metadata, offsets};

/// New replicas for some partitions, for [`Admin::reassign`]. Either all of these moves start,
/// or none.
///
/// ```
/// # use highwater_client::Moves;
/// let moves = Moves::new().partition("orders", 0, &[1, 2, 4]).partition("orders", 1, &[2, 4, 1]);
/// ```
#[derive(Clone, Debug, Default, PartialEq)]
#[must_use]
pub struct Moves {
    pub(super) request: v1::MoveReplicasRequest,
}

impl Moves {
    /// No moves.
    pub fn new() -> Self {
        Self::default()
    }

    /// Moves the replicas of a partition to these brokers. The first one is the preferred leader.
    pub fn partition(mut self, topic: &str, partition: u32, brokers: &[u32]) -> Self {
        self.request.moves.push(v1::PartitionMove {
            partition: Some(named(topic, partition)),
            broker_ids: brokers.to_vec(),
        });
        self
    }

    /// Only checks whether the replicas could be moved.
    pub fn validate_only(mut self) -> Self {
        self.request.validate_only = true;
        self
    }
}

impl Admin {
    /// Lists moves as [`Admin::reassignments`] does, in the protocol's messages.
    ///
    /// # Errors
    /// The broker cannot be reached; `UNKNOWN_TOPIC_OR_PARTITION`.
    pub async fn moves(&self, topic: Option<&str>) -> Result<Vec<v1::Move>, Error> {
        let request = v1::ListMovesRequest {
            topic: topic.unwrap_or_default().to_owned(),
            as_known_here: false,
        };
        let answer = ask!(
            self,
            PlacementServiceClient.list_moves,
            request.clone(),
            Repeat::Safe
        )?;
        let mut moves = answer.moves;
        if moves.is_empty() {
            return Ok(moves);
        }
        let brokers = self.metadata(&[]).await?.brokers;
        let asked = brokers.iter().filter(|broker| broker.alive).map(|broker| {
            let request = request.clone();
            async move {
                let channel = self.cluster.channel(&metadata::address_of(broker)).ok()?;
                let mut client = PlacementServiceClient::new(channel)
                    .max_decoding_message_size(MAX_RESPONSE_BYTES);
                let request = self.cluster.short_request(request);
                let answer = client.list_moves(request).await.ok()?;
                Some(answer.into_inner().moves)
            }
        });
        for seen_there in join_all(asked).await.into_iter().flatten().flatten() {
            let mut here = moves.iter_mut();
            let here = here.find(|here| {
                (&here.topic, here.partition) == (&seen_there.topic, seen_there.partition)
            });
            if let Some(here) = here
                && seen_there.progress.is_some()
            {
                here.progress = seen_there.progress;
            }
        }
        Ok(moves)
    }

    /// The moves in one broker's local metadata, for one topic or all. The command line uses it
    /// while the controller has no leader.
    #[doc(hidden)]
    pub async fn moves_on(
        &self,
        broker: &v1::Broker,
        topic: Option<&str>,
    ) -> Result<Vec<v1::Move>, Error> {
        let request = v1::ListMovesRequest {
            topic: topic.unwrap_or_default().to_owned(),
            as_known_here: true,
        };
        let channel = self.cluster.channel(&metadata::address_of(broker))?;
        let mut client =
            PlacementServiceClient::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES);
        let request = self.cluster.short_request(request);
        Ok(client.list_moves(request).await?.into_inner().moves)
    }

    /// Makes another broker the leader of a partition: `to`, or the one whose replica is most up to
    /// date.
    ///
    /// # Errors
    /// `INVALID_REPLICA_ASSIGNMENT` if `to` has no replica of the partition; `NOT_ENOUGH_REPLICAS`
    /// if its replica is behind.
    pub async fn transfer_leader(
        &self,
        topic: &str,
        partition: u32,
        to: Option<u32>,
    ) -> Result<(), Error> {
        let request = v1::TransferLeaderRequest {
            partition: Some(named(topic, partition)),
            to_broker_id: to,
        };
        let transfer = |channel| {
            let request = self.cluster.request(request.clone());
            async move {
                let mut client = PlacementServiceClient::new(channel);
                client.transfer_leader(request).await?;
                Ok(())
            }
        };
        offsets::at_leader(&self.cluster, topic, partition, transfer).await
    }

    /// Allows a broker whose data directory is lost to start again with an empty one. With
    /// `validate_only`, only checks whether that is possible.
    ///
    /// # Errors
    /// `POLICY_VIOLATION` while the broker is up; `INVALID_REQUEST` if the cluster has no such
    /// broker.
    pub async fn replace_broker(&self, broker: u32, validate_only: bool) -> Result<(), Error> {
        let request = v1::ReplaceBrokerRequest {
            broker_id: broker,
            validate_only,
        };
        ask!(
            self,
            PlacementServiceClient.replace_broker,
            request,
            Repeat::Safe
        )
        .map(drop)
    }
}

fn named(topic: &str, partition: u32) -> v1::TopicPartition {
    v1::TopicPartition {
        topic: topic.to_owned(),
        partition,
        ..v1::TopicPartition::default()
    }
}
