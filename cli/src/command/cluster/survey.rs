//! The combined reports of all brokers.

use std::collections::{BTreeMap, HashMap};

use futures::future::join_all;
use highwater_client::election::Election;
use highwater_client::protocol::{Broker, ClusterMetadata, DescribeClusterResponse};
use highwater_client::{Admin, TopicPartition};
use highwater_diagnosis::question::{self, Silence, as_others_see_it, join_address};

use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;

/// The cluster, as all of its brokers together describe it.
pub(super) struct Cluster {
    /// The current metadata, or one broker's view if the controller has no leader.
    pub(super) metadata: ClusterMetadata,
    /// Each broker's status, or why it did not answer.
    pub(super) brokers: Vec<(Broker, Result<DescribeClusterResponse, Silence>)>,
    /// The partition leaders as seen by each reachable broker.
    views: HashMap<u32, Leaders>,
    /// The partitions whose replicas all say that they have no leader.
    elections: Elections,
}

/// What is known of each partition without a leader.
type Elections = BTreeMap<TopicPartition, Election>;

/// The leader of each partition.
type Leaders = HashMap<TopicPartition, Option<u32>>;

impl Cluster {
    /// Asks each broker, in order to do `what`.
    pub(super) async fn describe(context: &CommandContext, what: &str) -> Result<Self, Failure> {
        let admin = context.connect_soon(what).await?.admin();
        let metadata = context.overview(&admin, what).await?;
        let brokers = question::describe_brokers(&admin, &metadata.brokers);
        let elections = question::elections(&admin, &metadata.brokers);
        let views = views(&admin, &metadata.brokers);
        let (brokers, views, elections) = futures::join!(brokers, views, elections);
        Ok(Self {
            metadata,
            brokers: brokers.map_err(|error| explain(what, &error))?,
            views,
            elections,
        })
    }

    /// The responses of the reachable brokers.
    pub(super) fn answers(&self) -> impl Iterator<Item = &DescribeClusterResponse> {
        self.brokers
            .iter()
            .filter_map(|(_, described)| described.as_ref().ok())
    }

    /// The unreachable brokers, each with its error and the other brokers' view of it.
    pub(super) fn silent(&self) -> impl Iterator<Item = (u32, String)> {
        self.brokers.iter().filter_map(|(broker, described)| {
            let silence = described.as_ref().err()?;
            let address = join_address(&broker.host, broker.port);
            let seen = as_others_see_it(broker.broker_id, silence, self.answers());
            Some((broker.broker_id, format!("{address} {silence}{seen}")))
        })
    }

    /// Prints a note about silent brokers, for output that has no field for them.
    pub(super) fn note_silent(&self, context: &CommandContext) {
        for (broker, what) in self.silent() {
            context.note(&format!("broker {broker} at {what}"));
        }
    }

    /// The broker that leads the controller.
    pub(super) fn controller(&self) -> Option<u32> {
        let named = self.metadata.controller_broker_id?;
        let mut answers = self.answers();
        let itself = answers.find(|answer| answer.broker_id == named);
        // The named broker's own view is authoritative.
        itself.map_or(Some(named), |itself| itself.controller_broker_id)
    }

    /// The partitions without a leader, each as `TOPIC-NUMBER`.
    pub(super) fn leaderless(&self) -> Vec<String> {
        let topics = self.metadata.topics.iter();
        let partitions = topics.flat_map(|topic| {
            let partitions = topic.partitions.iter();
            partitions.map(|one| (&topic.name, one.partition, one.leader_broker_id))
        });
        partitions
            .filter(|(topic, partition, leader)| !self.is_led(topic, *partition, *leader))
            .map(|(topic, partition, _)| format!("{topic}-{partition}"))
            .collect()
    }

    /// The partitions that get no leader by themselves, each with why and what helps.
    pub(super) fn stuck(&self) -> Vec<(&TopicPartition, String)> {
        stuck(&self.elections)
    }

    /// Whether a partition really has a leader, given that the metadata lists `named`.
    fn is_led(&self, topic: &str, partition: u32, named: Option<u32>) -> bool {
        let place = TopicPartition {
            topic: topic.into(),
            partition,
        };
        if self.elections.get(&place).is_some_and(Election::is_stuck) {
            return false;
        }
        let leader_seen_by = |view: &Leaders| view.get(&place).copied().flatten();
        if let Some(named) = named {
            match self.views.get(&named) {
                // It may have stepped down, which is not announced to other brokers.
                Some(its_own) if leader_seen_by(its_own).is_some() => return true,
                Some(_) => {}
                // Either it is up, or it is listed only because it has the sole replica.
                None => return self.is_up(named),
            }
        }
        let mut views = self.views.iter();
        views.any(|(broker, view)| leader_seen_by(view) == Some(*broker))
    }

    fn is_up(&self, broker: u32) -> bool {
        let mut brokers = self.metadata.brokers.iter();
        brokers.any(|one| one.broker_id == broker && one.alive)
    }
}

/// The partitions without a leader, as far as brokers answer. It serves commands that have another
/// job, which they do even if this is not known.
pub(super) async fn elections(admin: &Admin) -> Elections {
    let metadata = admin.raw().metadata(&[]).await.unwrap_or_default();
    question::elections(admin, &metadata.brokers).await
}

/// Those that get no leader by themselves, each with why and what helps.
pub(super) fn stuck(elections: &Elections) -> Vec<(&TopicPartition, String)> {
    let all = elections.iter();
    all.filter_map(|(place, election)| Some((place, election.why_stuck(&place.topic)?)))
        .collect()
}

/// What each of the brokers that answer knows of leaders.
async fn views(admin: &Admin, brokers: &[Broker]) -> HashMap<u32, Leaders> {
    let asked = brokers.iter().map(|broker| async move {
        let known = question::ask(broker, admin.raw().metadata_on(broker))
            .await
            .ok()?;
        Some((broker.broker_id, leaders(known)))
    });
    join_all(asked).await.into_iter().flatten().collect()
}

fn leaders(metadata: ClusterMetadata) -> Leaders {
    let topics = metadata.topics.into_iter();
    let partitions = topics.flat_map(|topic| {
        let name = topic.name;
        let partitions = topic.partitions.into_iter();
        partitions.map(move |one| {
            let place = TopicPartition {
                topic: name.as_str().into(),
                partition: one.partition,
            };
            (place, one.leader_broker_id)
        })
    });
    partitions.collect()
}

#[cfg(test)]
mod tests {
    use highwater_client::protocol::{PartitionMetadata, TopicMetadata};

    use super::*;

    /// A cluster whose partition of `t` is led by these brokers, as the first that was asked says
    /// and as those say that answer. Brokers 1 and 2 are up.
    fn cluster(named: Option<u32>, views: &[(u32, Option<u32>)]) -> Cluster {
        let topic = |leader_broker_id| TopicMetadata {
            name: "t".to_owned(),
            partitions: vec![PartitionMetadata {
                leader_broker_id,
                ..PartitionMetadata::default()
            }],
            ..TopicMetadata::default()
        };
        let metadata = |leader| ClusterMetadata {
            brokers: (1..=3)
                .map(|broker_id| Broker {
                    broker_id,
                    alive: broker_id < 3,
                    ..Broker::default()
                })
                .collect(),
            topics: vec![topic(leader)],
            ..ClusterMetadata::default()
        };
        let views = views.iter();
        let views = views.map(|(broker, leader)| (*broker, leaders(metadata(*leader))));
        Cluster {
            metadata: metadata(named),
            brokers: Vec::new(),
            views: views.collect(),
            elections: Elections::new(),
        }
    }

    #[test]
    fn a_partition_has_a_leader_where_that_says_so_itself_or_is_heard() {
        for (named, views, is_led) in [
            (Some(1), &[(1, Some(1)), (2, Some(1))][..], true),
            // It stepped down, and the other has not heard of it.
            (Some(1), &[(1, None), (2, Some(1))], false),
            // Another one leads already.
            (Some(1), &[(1, Some(2)), (2, Some(1))], true),
            (Some(1), &[(1, None), (2, Some(2))], true),
            (None, &[(1, Some(1))], true),
            (None, &[(1, None), (2, Some(1))], false),
            // It does not answer here: up, and down with the only replica.
            (Some(2), &[(1, Some(2))], true),
            (Some(3), &[(1, Some(3))], false),
        ] {
            let leaderless = cluster(named, views).leaderless();
            assert_eq!(leaderless.is_empty(), is_led, "{named:?} {views:?}");
        }
    }
}
