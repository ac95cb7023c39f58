//! Asking for the facts.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{SystemTime, UNIX_EPOCH};

use highwater_client::election::Election;
use highwater_client::question::{self, ANSWER_LIMIT};
use highwater_client::{
    Admin, BrokerReport, BrokerStatus, CommittedOffset, Error, Finding, FindingReason,
    GroupCommits, GroupDescription, GroupState, Offset, OngoingMove, PartitionDescription,
    PartitionPlacement, QueueDescription, Reason, ReplicaState, Silence, TopicDescription,
    TopicPartition, Topology, TransactionDescription, merge_topic_views,
};
use highwater_proto::CollectTree as _;
use highwater_proto::task::join_all;

use crate::age::millis;
use crate::facts::{
    CommittedFacts, GroupFacts, Leaderless, Moving, PartitionFacts, QueueFacts, ReplicaFacts,
    ReplicaHealth, RequestMemory,
};
use crate::transaction::{HeldBack, oldest_in};

/// The brokers of the cluster, and the current activity among them.
#[derive(Debug)]
pub struct Brokers {
    /// Each broker's status, or why it did not answer.
    statuses: BTreeMap<u32, Result<BrokerStatus, Silence>>,
    /// The brokers and topics, as one of them knows them.
    topology: Topology,
    moves: Vec<OngoingMove>,
    open_transactions: Vec<TransactionDescription>,
    elections: BTreeMap<TopicPartition, Election>,
}

/// Each broker's description of a topic or, if it did not answer, the health of its replicas.
type Said = BTreeMap<u32, Result<TopicDescription, ReplicaHealth>>;

/// Now, in milliseconds since the Unix epoch.
pub fn now_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    let since = since.map_or(0, |since| since.as_millis());
    i64::try_from(since).unwrap_or(i64::MAX)
}

impl Brokers {
    /// Asks all brokers.
    ///
    /// # Errors
    /// None answers, or the user may not describe the cluster.
    pub async fn ask(admin: &Admin) -> Result<Self, Error> {
        let topology = admin.topology(&[]).await?;
        let (reports, elections) = futures::join!(
            question::describe_brokers(admin, &topology.brokers),
            question::elections(admin, &topology.brokers)
        );
        let by_id = |report: BrokerReport| (report.broker.id, report.status);
        let statuses: BTreeMap<_, _> = reports?.into_iter().map(by_id).collect_tree();
        let (mut moves, mut open_transactions) = (Vec::new(), Vec::new());
        if (statuses.values().flatten()).any(|status| status.cluster.controller.is_some()) {
            // These details are left out if they take long.
            let (asked, open) = futures::join!(
                tokio::time::timeout(ANSWER_LIMIT, admin.reassignments(None)),
                tokio::time::timeout(ANSWER_LIMIT, admin.open_transactions())
            );
            open_transactions = open.ok().and_then(Result::ok).unwrap_or_default();
            moves = asked.ok().and_then(Result::ok).unwrap_or_default();
        }
        Ok(Self {
            statuses,
            topology,
            moves,
            open_transactions,
            elections,
        })
    }

    /// The partitions of a topic; `None` if no broker knows the topic.
    pub(crate) async fn topic(&self, admin: &Admin, name: &str) -> Option<Vec<PartitionFacts>> {
        let brokers = self.topology.brokers.iter();
        let answering = brokers.filter(|broker| self.described(broker.id).is_some());
        let asked = answering.map(|broker| async move {
            let described = async {
                match admin.topic_on(broker, name).await {
                    Err(error) if error.reason() == Reason::UnknownTopicOrPartition => Ok(None),
                    described => described.map(Some),
                }
            };
            let said = question::ask(broker, described).await;
            let said = said.map_err(ReplicaHealth::from).transpose()?;
            Some((broker.id, said))
        });
        let said = join_all(asked).await.into_iter().flatten().collect_tree();
        self.combine(name, &said)
    }

    fn combine(&self, name: &str, said: &Said) -> Option<Vec<PartitionFacts>> {
        let answers: Vec<_> = said
            .iter()
            .filter_map(|(broker, said)| Some((*broker, said.as_ref().ok()?)))
            .collect();
        let Some(topic) = merge_topic_views(&answers, |id| self.topology.is_up(id)) else {
            return self.without_answers(name, said);
        };
        let min_in_sync = topic.configs.get("min.insync.replicas");
        let min_in_sync = min_in_sync.and_then(|value| value.parse().ok());
        let one = |partition: &PartitionDescription| {
            let number = partition.partition;
            let views = answers.iter().filter_map(|(broker, answer)| {
                Some((*broker, answer.partitions.get(number as usize)?))
            });
            let mut facts = self.partition(name, partition, &views.collect::<Vec<_>>(), said);
            facts.min_in_sync = min_in_sync
                .unwrap_or(1)
                .min(topic.replication_factor as usize);
            let place = TopicPartition {
                topic: name.into(),
                partition: number,
            };
            facts.election = self.elections.get(&place).cloned();
            facts
        };
        Some(topic.partitions.iter().map(one).collect())
    }

    /// The partitions from the metadata alone, if no broker describes them; `None` if a broker
    /// reports that the topic does not exist.
    fn without_answers(&self, name: &str, said: &Said) -> Option<Vec<PartitionFacts>> {
        if self.statuses.values().flatten().count() > said.len() {
            return None;
        }
        let topic = self
            .topology
            .topics
            .iter()
            .find(|topic| topic.name == name)?;
        let one =
            |placed: &PartitionPlacement| self.partition(name, &placed.clone().into(), &[], said);
        Some(topic.partitions.iter().map(one).collect())
    }

    /// One partition, as these brokers see it; `newest` is the view that prevails.
    fn partition(
        &self,
        topic: &str,
        newest: &PartitionDescription,
        views: &[(u32, &PartitionDescription)],
        said: &Said,
    ) -> PartitionFacts {
        let view_of = |broker| {
            let mut views = views.iter();
            views.find(|(of, _)| *of == broker).map(|(_, seen)| *seen)
        };
        let replicas: Vec<_> = newest
            .replicas
            .iter()
            .map(|broker| ReplicaFacts {
                broker: *broker,
                health: self.standing(*broker, view_of(*broker), said),
            })
            .collect();
        let leader = newest.leader;
        let by_leader = leader.and_then(view_of);
        let leaderless = views.iter().filter_map(|(broker, seen)| {
            let for_ms = millis(seen.replica.as_ref()?.leaderless_for?);
            let broker = *broker;
            Some(Leaderless { broker, for_ms })
        });
        let leading = leader.and_then(|leader| self.described(leader));
        let followers = replicas.iter().filter(|one| Some(one.broker) != leader);
        let of_followers = followers.flat_map(|ReplicaFacts { broker, .. }| {
            self.findings(*broker).map(|finding| (*broker, finding))
        });
        let held_back = by_leader.and_then(|it| {
            let replica = it.replica.as_ref()?;
            Some(HeldBack {
                offset: replica.last_stable_offset?.0,
                producer_id: replica.blocking_producer_id,
            })
        });
        PartitionFacts {
            topic: topic.to_owned(),
            partition: newest.partition,
            leader,
            epoch: newest.leader_epoch,
            leaderless: leaderless.max_by_key(|one| one.for_ms),
            follower_findings: of_followers.collect(),
            leading_replica_finding: by_leader.and_then(replica_finding),
            replicas,
            election: None,
            in_sync: newest.in_sync_replicas.clone(),
            min_in_sync: 1,
            start: newest.start.0,
            end: newest.end.0,
            trailing_gap: newest.end.0.saturating_sub(newest.end_of_records().0),
            clean_offset: newest.compaction().map_or(0, |it| it.clean_offset.0),
            losses: newest.losses.clone(),
            evicted_below: by_leader
                .and_then(|seen| seen.remote)
                .map_or(0, |remote| remote.local_start.0),
            newest_ms: newest
                .replica
                .as_ref()
                .and_then(|one| one.newest_timestamp_ms),
            leader_findings: leader.iter().flat_map(|id| self.findings(*id)).collect(),
            leader_memory: leading.map_or_else(RequestMemory::default, |described| RequestMemory {
                held: described.request_memory_bytes,
                limit: described.request_memory_limit_bytes,
            }),
            moving: self.moving(topic, newest.partition),
            open_transaction: oldest_in(
                &self.open_transactions,
                (topic, newest.partition),
                held_back,
            ),
            held_back,
            compaction: by_leader.and_then(compaction),
        }
    }

    fn described(&self, broker: u32) -> Option<&BrokerStatus> {
        self.statuses.get(&broker)?.as_ref().ok()
    }

    fn findings(&self, broker: u32) -> impl Iterator<Item = Finding> {
        let described = self.described(broker).into_iter();
        described.flat_map(|described| described.cluster.findings.iter().cloned())
    }

    fn standing(
        &self,
        broker: u32,
        seen: Option<&PartitionDescription>,
        said: &Said,
    ) -> ReplicaHealth {
        match self.statuses.get(&broker) {
            Some(Ok(_)) => {}
            Some(Err(silence))
                if self.topology.is_up(broker) || matches!(silence, Silence::Refusing(_)) =>
            {
                return silence.clone().into();
            }
            Some(Err(_)) | None => return ReplicaHealth::Down,
        }
        if let Some(Err(unanswered)) = said.get(&broker) {
            return unanswered.clone();
        }
        let Some(replica) = seen.and_then(|seen| seen.replica.as_ref()) else {
            return ReplicaHealth::Starting;
        };
        // A damaged log may still be readable, but refuses writes.
        let takes_none = |finding: &Finding| {
            finding.is(FindingReason::LogDamaged) || finding.is(FindingReason::LogFailed)
        };
        if replica.state == ReplicaState::Failed || replica.finding.as_ref().is_some_and(takes_none)
        {
            return ReplicaHealth::Failed(replica.finding.clone().unwrap_or_default());
        }
        match replica.state {
            ReplicaState::Leading => ReplicaHealth::Leads,
            ReplicaState::Opening | ReplicaState::Following | ReplicaState::Leaderless => {
                ReplicaHealth::Votes
            }
            _ => {
                let mut findings = self.findings(broker);
                let failed = findings.find(|one| one.is(FindingReason::ReplicaNotStarted));
                failed.map_or(ReplicaHealth::Starting, ReplicaHealth::Failed)
            }
        }
    }

    fn moving(&self, topic: &str, partition: u32) -> Option<Moving> {
        let mut moves = self.moves.iter();
        let found = moves.find(|one| one.topic == topic && one.partition == partition)?;
        let is_silent = |id: &u32| self.statuses.get(id).is_some_and(Result::is_err);
        let is_down = |id: &u32| is_silent(id) && !self.topology.is_up(*id);
        Some(Moving {
            down: found.to.iter().copied().filter(is_down).collect(),
            to: found.to.clone(),
            copied: found
                .progress
                .map(|done| (done.entries_copied, done.entries)),
            is_cancelled: found.is_cancelled,
        })
    }
}

/// The health of the replicas on a broker that did not answer.
impl From<Silence> for ReplicaHealth {
    fn from(silence: Silence) -> Self {
        let why = silence.why().to_owned();
        match silence {
            Silence::Refusing(_) => Self::Refusing(why),
            _ => Self::Silent(why),
        }
    }
}

impl GroupFacts {
    /// The coordinator's answers at `now_ms`. A member with records to read is expected to commit
    /// within the given milliseconds.
    pub(crate) fn new(
        described: GroupDescription,
        commits: GroupCommits,
        now_ms: i64,
        commits_within_ms: u64,
    ) -> Self {
        let facts = |commit: CommittedOffset| CommittedFacts {
            offset: commit.offset.0,
            at_ms: commit.committed_at_ms,
            next_record_ms: None,
        };
        let committed = commits.offsets.into_iter();
        Self {
            is_rebalancing: described.state == GroupState::Reconciling,
            classic_protocol_type: described.classic_protocol_type,
            group: described.id,
            now_ms,
            commits_within_ms,
            members: described.members,
            empty_since_ms: described.empty_since_ms,
            fenced: described.fenced,
            committed: committed
                .map(|(at, commit)| (at, facts(commit)))
                .collect_tree(),
            unstable: commits.unstable,
            queues: None,
        }
    }

    /// Adds the queues of a share group.
    pub(crate) fn set_queues(&mut self, queues: Vec<QueueDescription>) {
        let facts = |queue: QueueDescription| {
            let place = TopicPartition {
                topic: queue.topic.into(),
                partition: queue.partition,
            };
            let facts = match queue.state {
                Ok(Some(state)) => QueueFacts::Open(state),
                Ok(None) => QueueFacts::Opening,
                Err(error) => QueueFacts::Unavailable(error.to_string()),
            };
            (place, facts)
        };
        self.queues = Some(queues.into_iter().map(facts).collect_tree());
    }

    /// Topics that the group has to do with, by name.
    pub(crate) fn topics(&self) -> BTreeSet<String> {
        let of_members = self.members.iter().flat_map(|member| {
            let places = member.partitions.iter().chain(&member.target);
            places.chain(&member.revoking)
        });
        let of_fenced = self.fenced.iter().flat_map(|fenced| &fenced.partitions);
        let of_queues = self.queues.iter().flat_map(BTreeMap::keys);
        let places = self.committed.keys().chain(of_queues);
        let places = places.chain(of_members).chain(of_fenced);
        let mut topics: BTreeSet<_> = places.map(|place| place.topic.to_string()).collect_tree();
        let subscribed = self.members.iter().flat_map(|member| &member.topics);
        topics.extend(subscribed.cloned());
        // What members had of topics that were deleted since.
        topics.remove("");
        topics
    }

    /// Looks up the age of the group's next records, if there are any.
    pub(crate) async fn look_at_next_records(&mut self, admin: &Admin, of: &[PartitionFacts]) {
        let lagging = self.committed.iter_mut().filter_map(|(place, committed)| {
            let mut partitions = of.iter();
            let facts = partitions.find(|facts| place.is(&facts.topic, facts.partition))?;
            let leads = |replica: &ReplicaFacts| replica.health == ReplicaHealth::Leads;
            let is_readable = facts.replicas.iter().any(leads);
            (is_readable && committed.offset < facts.held().end).then_some((place, committed))
        });
        let asked = lagging.map(|(place, committed)| async move {
            let offset = Offset(committed.offset);
            let found = admin.record_at(&place.topic, place.partition, offset).await;
            committed.next_record_ms = found.ok().flatten().and_then(|found| found.timestamp_ms);
        });
        join_all(asked).await;
    }
}

fn replica_finding(seen: &PartitionDescription) -> Option<Finding> {
    seen.replica.as_ref()?.finding.clone()
}

fn compaction(seen: &PartitionDescription) -> Option<(u64, String)> {
    let status = seen.compaction()?;
    Some((status.dirty_bytes, status.message.clone()))
}

#[cfg(test)]
mod tests {
    use highwater_proto::v1;
    use highwater_proto::wire::Wire;

    use super::*;
    use crate::cause::{Cause, Diagnosis};
    use crate::partition;

    const WORDS: &str = "as the broker says";

    /// Two brokers, of which the second says this of itself; it leads the only partition of `t`.
    fn brokers(second: Result<BrokerStatus, Silence>) -> Brokers {
        let broker = |broker_id| v1::Broker {
            broker_id,
            alive: true,
            ..Default::default()
        };
        let partition = v1::PartitionMetadata {
            leader_broker_id: Some(2),
            replica_broker_ids: vec![1, 2],
            ..Default::default()
        };
        let metadata = v1::ClusterMetadata {
            brokers: vec![broker(1), broker(2)],
            topics: vec![v1::TopicMetadata {
                name: "t".to_owned(),
                topic_id: vec![1; 16].into(),
                partitions: vec![partition],
                ..Default::default()
            }],
            ..Default::default()
        };
        Brokers {
            statuses: [(1, Ok(status())), (2, second)].into(),
            topology: metadata.try_into().unwrap(),
            moves: Vec::new(),
            open_transactions: Vec::new(),
            elections: BTreeMap::new(),
        }
    }

    fn status() -> BrokerStatus {
        Wire::decode(v1::DescribeClusterResponse::default()).unwrap()
    }

    /// What a broker says of `t` that names this leader.
    fn naming(leader: u32, leader_epoch: u64) -> TopicDescription {
        let partition = v1::PartitionDescription {
            leader_broker_id: Some(leader),
            leader_epoch,
            replica_broker_ids: vec![1, 2],
            ..Default::default()
        };
        let topic = v1::DescribeTopicResponse {
            topic_id: vec![1; 16].into(),
            partitions: vec![partition],
            ..Default::default()
        };
        Wire::decode(topic).unwrap()
    }

    /// What the first broker says of `t`.
    fn described() -> TopicDescription {
        naming(2, 0)
    }

    #[test]
    fn explain_and_describe_name_the_same_leader_where_two_brokers_claim_to_lead() {
        let (deposed, elected) = (naming(1, 4), naming(2, 5));
        let merged = merge_topic_views(&[(1, &deposed), (2, &elected)], |_| true);
        let shown = crate::view::topic::Topic::from(merged.unwrap());
        let said = Said::from([(1, Ok(deposed)), (2, Ok(elected))]);
        let facts = brokers(Ok(status())).combine("t", &said).unwrap();
        assert_eq!([shown.partitions[0].leader, facts[0].leader], [Some(2); 2]);
    }

    fn diagnosis(brokers: &Brokers, said: Said) -> Diagnosis {
        let facts = brokers.combine("t", &said).unwrap();
        partition::explain(&facts[0], 0)
    }

    #[test]
    fn a_leader_that_refuses_the_question_is_not_taken_for_one_that_is_silent() {
        for (silence, cause) in [
            (Silence::Refusing(WORDS.to_owned()), Cause::Throttled),
            (Silence::Failed(WORDS.to_owned()), Cause::LeaderUnreachable),
        ] {
            let unanswered = || ReplicaHealth::from(silence.clone());
            // It says nothing of itself, or nothing of the topic, or nobody does.
            let of_itself = diagnosis(
                &brokers(Err(silence.clone())),
                Said::from([(1, Ok(described()))]),
            );
            let well = brokers(Ok(status()));
            let of_topic = [(1, Ok(described())), (2, Err(unanswered()))];
            let of_topic = diagnosis(&well, Said::from(of_topic));
            let nobody = [(1, Err(unanswered())), (2, Err(unanswered()))];
            let nobody = diagnosis(&well, Said::from(nobody));
            for diagnosis in [of_itself, of_topic, nobody] {
                assert_eq!(diagnosis.cause, cause, "{}", diagnosis.explanation);
                assert!(diagnosis.explanation.contains(WORDS));
            }
        }
    }

    #[test]
    fn a_topic_that_a_broker_does_not_know_is_unknown_where_nobody_else_does() {
        let well = brokers(Ok(status()));
        let refused = ReplicaHealth::Refusing(WORDS.to_owned());
        assert_eq!(well.combine("t", &Said::from([(2, Err(refused))])), None);
    }
}
