//! The health of a cluster, from the answers of all brokers.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_proto::description::{BrokerDescription, BrokerStatus, Finding, HealthState};
use highwater_proto::election::Election;
use highwater_proto::task::join_all;
use highwater_proto::{FindingReason, TopicPartition, boxed};
use tokio::time::timeout;

use super::question::{self, Silence, as_others_see_it};
use super::{Admin, Topology, prevailing_view};
use crate::Error;

/// The internal topic whose partitions are the coordinators of consumer groups.
pub const GROUPS_TOPIC: &str = "__consumer_groups";

/// A controller that is elected in this time is not missing.
const CONTROLLER_PATIENCE: Duration = Duration::from_secs(4);

/// What needs attention in a cluster, from [`Admin::health`].
///
/// ```no_run
/// # async fn example(admin: highwater_client::Admin) -> Result<(), highwater_client::Error> {
/// use highwater_client::FindingReason;
///
/// for finding in admin.health().await?.findings {
///     if finding.is(FindingReason::NoLeader) {
///         println!("{}", finding.message);
///     }
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClusterHealth {
    /// The findings of each broker, after those that follow from comparing their answers:
    /// `NO_CONTROLLER`, `NO_LEADER`, `NO_COORDINATOR` and `BROKER_UNREACHABLE`.
    pub findings: Vec<Finding>,
    /// The brokers by id, each with its answer.
    pub brokers: Vec<BrokerReport>,
    /// The brokers and topics, with the leaders that the answers confirm.
    pub topology: Topology,
}

/// A broker with its answer to [`Admin::health`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct BrokerReport {
    /// The broker, as the cluster knows it.
    pub broker: BrokerDescription,
    /// What it says of itself, or why it did not answer.
    pub status: Result<BrokerStatus, Silence>,
}

/// What is known of each partition without a leader.
type Elections = BTreeMap<TopicPartition, Election>;

impl Admin {
    /// Asks all brokers what needs attention, as `highwater cluster health` does. It works without
    /// a controller, and waits two seconds for a broker that does not answer.
    ///
    /// # Errors
    /// No broker can be reached; `CLUSTER_AUTHORIZATION_FAILED`.
    #[boxed]
    pub async fn health(&self) -> Result<ClusterHealth, Error> {
        let newest = timeout(CONTROLLER_PATIENCE, self.linearizable_topology(&[]));
        let topology = match newest.await {
            Ok(Ok(topology)) => topology,
            _ => self.topology(&[]).await?,
        };
        self.health_of(topology).await
    }

    /// As [`Admin::health`], for the brokers and topics of a topology that is at hand.
    ///
    /// # Errors
    /// `CLUSTER_AUTHORIZATION_FAILED`.
    #[boxed]
    pub async fn health_of(&self, mut topology: Topology) -> Result<ClusterHealth, Error> {
        let views = topology.brokers.iter().map(|broker| async move {
            let known = question::ask(broker, self.metadata_on(&broker.address)).await;
            Some((broker.id, Topology::try_from(known.ok()?).ok()?))
        });
        let (brokers, elections, views) = futures::join!(
            question::describe_brokers(self, &topology.brokers),
            question::elections(self, &topology.brokers),
            join_all(views)
        );
        let views: Vec<_> = views.into_iter().flatten().collect();
        confirm_leaders(&mut topology, &views, &elections);
        Ok(ClusterHealth::new(topology, brokers?, &elections))
    }
}

impl ClusterHealth {
    fn new(topology: Topology, brokers: Vec<BrokerReport>, elections: &Elections) -> Self {
        let mut health = Self {
            findings: Vec::new(),
            brokers,
            topology,
        };
        // The named broker has the last word on itself.
        let named = health.topology.controller;
        let itself = health.answers().find(|answer| Some(answer.id) == named);
        health.topology.controller = itself.map_or(named, |itself| itself.cluster.controller);
        let told = health.answers().flat_map(|answer| &answer.cluster.findings);
        let mut findings = health.missing_leaders(elections);
        findings.extend(health.unreachable().chain(told.cloned()));
        Self { findings, ..health }
    }

    /// The state of the worst finding.
    #[must_use]
    pub fn state(&self) -> HealthState {
        HealthState::of(&self.findings)
    }

    /// The answers of the brokers that could be reached.
    pub fn answers(&self) -> impl Iterator<Item = &BrokerStatus> {
        let reports = self.brokers.iter();
        reports.filter_map(|report| report.status.as_ref().ok())
    }

    /// The findings about the controller, partitions and coordinators that have no leader.
    fn missing_leaders(&self, elections: &Elections) -> Vec<Finding> {
        let mut findings = Vec::new();
        let mut add = |reason: FindingReason, message| {
            findings.push(Finding {
                is_critical: true,
                reason: reason.name().to_owned(),
                message,
                ..Finding::default()
            });
        };
        if self.topology.controller.is_none() {
            let message = "no broker leads the controller: topics cannot be changed until a \
                           majority of its voters is up";
            add(FindingReason::NoController, message.to_owned());
        }
        let (coordinators, stuck): (Vec<_>, Vec<_>) = question::stuck(elections)
            .into_iter()
            .partition(|(place, _)| &*place.topic == GROUPS_TOPIC);
        let leaderless = self.topology.topics.iter().flat_map(|topic| {
            let partitions = topic.partitions.iter().filter(|one| one.leader.is_none());
            partitions.map(|one| (&topic.name, one.partition))
        });
        if let Some((topic, partition)) = leaderless.clone().next() {
            let count = counted(leaderless.count(), "partition");
            let example = match stuck.first() {
                Some((place, why)) => format!("{}-{}: {why}", place.topic, place.partition),
                None => format!("{topic}-{partition}: neither written nor read"),
            };
            let message = format!("{count} without a leader, such as {example}");
            add(FindingReason::NoLeader, message);
        }
        let mut told = self.answers().flat_map(|answer| &answer.cluster.findings);
        if let Some((_, why)) = coordinators.first()
            && !told.any(|finding| finding.is(FindingReason::NoCoordinator))
        {
            let count = counted(coordinators.len(), "coordinator");
            let message =
                format!("{count} of consumer groups without a leader. Of the first: {why}");
            add(FindingReason::NoCoordinator, message);
        }
        findings
    }

    /// A finding for each broker that did not answer, with the other brokers' view of it.
    fn unreachable(&self) -> impl Iterator<Item = Finding> {
        self.brokers.iter().filter_map(|report| {
            let (broker, silence) = (&report.broker, report.status.as_ref().err()?);
            let seen = as_others_see_it(broker.id, silence, self.answers());
            Some(Finding {
                reason: FindingReason::BrokerUnreachable.name().to_owned(),
                message: format!("{} {silence}{seen}", broker.address),
                broker: Some(broker.id),
                ..Finding::default()
            })
        })
    }
}

/// Gives each partition the leader that the brokers' own `views` confirm. A partition whose
/// election is stuck has none, even if its last leader has yet to notice.
fn confirm_leaders(topology: &mut Topology, views: &[(u32, Topology)], elections: &Elections) {
    let mut by_topic: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (broker, view) in views {
        for topic in &view.topics {
            by_topic.entry(topic.id).or_default().push((*broker, topic));
        }
    }
    let mut topics = std::mem::take(&mut topology.topics);
    for topic in &mut topics {
        let seen = by_topic.remove(&topic.id).unwrap_or_default();
        for (number, partition) in topic.partitions.iter_mut().enumerate() {
            let views = seen
                .iter()
                .filter_map(|(broker, topic)| Some((Some(*broker), topic.partitions.get(number)?)));
            let views = views.chain([(None, &*partition)]);
            if let Some(view) = prevailing_view(views, |broker| topology.is_up(broker)) {
                *partition = view;
            }
            let place = TopicPartition {
                topic: topic.name.as_str().into(),
                partition: partition.partition,
            };
            if elections.get(&place).is_some_and(Election::is_stuck) {
                partition.leader = None;
            }
        }
    }
    topology.topics = topics;
}

fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use highwater_proto::v1;

    use super::*;

    /// The partition of `t` has this leader. Brokers 1 and 2 are up, and 1 leads the controller.
    fn topology(leader_broker_id: Option<u32>) -> Topology {
        let broker = |broker_id| v1::Broker {
            broker_id,
            alive: broker_id < 3,
            ..Default::default()
        };
        let topic = v1::TopicMetadata {
            name: "t".to_owned(),
            topic_id: vec![1; 16].into(),
            partitions: vec![v1::PartitionMetadata {
                leader_broker_id,
                ..Default::default()
            }],
            ..Default::default()
        };
        let metadata = v1::ClusterMetadata {
            brokers: (1..=3).map(broker).collect(),
            controller_broker_id: Some(1),
            topics: vec![topic],
            ..Default::default()
        };
        metadata.try_into().unwrap()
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
            let mut known = topology(named);
            let seen = views.iter().map(|(id, leader)| (*id, topology(*leader)));
            confirm_leaders(&mut known, &seen.collect::<Vec<_>>(), &Elections::new());
            let leader = known.topics[0].partitions[0].leader;
            assert_eq!(leader.is_some(), is_led, "{named:?} {views:?}");
        }
    }

    #[test]
    fn what_no_broker_reports_is_found_by_comparing_their_answers() {
        let known = topology(None);
        // Broker 1 is named as the controller and denies it.
        let status = v1::DescribeClusterResponse {
            broker_id: 1,
            findings: vec![v1::HealthFinding {
                reason: "CLOCK_SKEW".to_owned(),
                ..Default::default()
            }],
            ..Default::default()
        };
        let statuses = [
            Ok(crate::admin::decode(status).unwrap()),
            Err(Silence::Mute),
        ];
        let reports = known.brokers.iter().cloned().zip(statuses);
        let reports = reports.map(|(broker, status)| BrokerReport { broker, status });
        let reports = reports.collect();
        let health = ClusterHealth::new(known, reports, &Elections::new());
        let found = health.findings.iter();
        let found = found.map(|one| (one.known_reason().unwrap(), one.broker, one.is_critical));
        let expected = [
            (FindingReason::NoController, None, true),
            (FindingReason::NoLeader, None, true),
            (FindingReason::BrokerUnreachable, Some(2), false),
            (FindingReason::ClockSkew, Some(1), false),
        ];
        assert_eq!(found.collect::<Vec<_>>(), expected);
        assert_eq!(health.state(), HealthState::Critical);
    }
}
