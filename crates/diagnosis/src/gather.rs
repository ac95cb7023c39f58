//! Asking for the facts.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{SystemTime, UNIX_EPOCH};

use futures::future::join_all;
use highwater_client::election::Election;
use highwater_client::protocol::{
    Broker, DescribeClusterResponse, DescribeTopicResponse, DescribedGroup, FencedMember,
    FetchOffsetsResponse, GroupMember, GroupState, HealthFinding, HealthState, MemberState, Move,
    PartitionDescription, PartitionMetadata, PausedPartition, RemovalReason, ReplicaStanding,
    TopicMetadata, TopicPartitions,
};
use highwater_client::{Admin, Error, Offset, Reason, TopicPartition, TransactionDescription};

use crate::facts::{
    CommittedFacts, FencedFacts, Finding, GroupFacts, Leaderless, MemberFacts, Moving,
    PartitionFacts, ReplicaFacts, ReplicaHealth, RequestMemory,
};
use crate::question::{self, ANSWER_LIMIT, Silence};

/// The brokers of the cluster, and the current activity among them.
#[derive(Debug)]
pub struct Brokers {
    /// Each broker's status or, if it did not answer, the health of its replicas.
    brokers: Vec<(Broker, Result<DescribeClusterResponse, ReplicaHealth>)>,
    /// The topics, as one of them knows them.
    topics: Vec<TopicMetadata>,
    moves: Vec<Move>,
    open_transactions: Vec<TransactionDescription>,
    elections: BTreeMap<TopicPartition, Election>,
}

/// Each broker's description of a topic or, if it did not answer, the health of its replicas.
type Said = BTreeMap<u32, Result<DescribeTopicResponse, ReplicaHealth>>;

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
        let metadata = admin.raw().metadata(&[]).await?;
        let (brokers, elections) = futures::join!(
            question::describe_brokers(admin, &metadata.brokers),
            question::elections(admin, &metadata.brokers)
        );
        let brokers: Vec<_> = brokers?
            .into_iter()
            .map(|(broker, said)| (broker, said.map_err(ReplicaHealth::from)))
            .collect();
        let mut answers = brokers.iter().filter_map(|(_, said)| said.as_ref().ok());
        let (mut moves, mut open_transactions) = (Vec::new(), Vec::new());
        if answers.any(|answer| answer.controller_broker_id.is_some()) {
            // These details are left out if they take long.
            let (asked, open) = futures::join!(
                tokio::time::timeout(ANSWER_LIMIT, admin.raw().moves(None)),
                tokio::time::timeout(ANSWER_LIMIT, admin.open_transactions())
            );
            open_transactions = open.ok().and_then(Result::ok).unwrap_or_default();
            moves = asked.ok().and_then(Result::ok).unwrap_or_default();
        }
        Ok(Self {
            brokers,
            topics: metadata.topics,
            moves,
            open_transactions,
            elections,
        })
    }

    /// The partitions of a topic; `None` if no broker knows the topic.
    pub(crate) async fn topic(&self, admin: &Admin, name: &str) -> Option<Vec<PartitionFacts>> {
        let answering = self.brokers.iter().filter(|(_, said)| said.is_ok());
        let asked = answering.map(|(broker, _)| async move {
            let described = async {
                match admin.raw().describe_topic_on(broker, name).await {
                    Err(error) if error.reason() == Reason::UnknownTopicOrPartition => Ok(None),
                    described => described.map(Some),
                }
            };
            let said = question::ask(broker, described).await;
            let said = said.map_err(ReplicaHealth::from).transpose()?;
            Some((broker.broker_id, said))
        });
        let said = join_all(asked).await.into_iter().flatten().collect();
        self.combine(name, &said)
    }

    fn combine(&self, name: &str, said: &Said) -> Option<Vec<PartitionFacts>> {
        let answers: Vec<_> = said
            .iter()
            .filter_map(|(broker, said)| Some((*broker, said.as_ref().ok()?)))
            .collect();
        let most = answers
            .iter()
            .max_by_key(|(_, answer)| answer.partitions.len());
        let Some((_, any)) = most else {
            return self.without_answers(name, said);
        };
        let min_in_sync = any
            .configs
            .iter()
            .find(|config| config.name == "min.insync.replicas")
            .and_then(|config| config.value.parse().ok());
        let one = |partition: &PartitionDescription| {
            let number = partition.partition;
            let views = answers.iter().filter_map(|(broker, answer)| {
                let mut partitions = answer.partitions.iter();
                let seen = partitions.find(|seen| seen.partition == number)?;
                Some((*broker, seen))
            });
            let mut facts = self.partition(name, partition, &views.collect::<Vec<_>>(), said);
            facts.min_in_sync = min_in_sync.unwrap_or(1);
            let place = TopicPartition {
                topic: name.into(),
                partition: number,
            };
            facts.election = self.elections.get(&place).cloned();
            facts
        };
        Some(any.partitions.iter().map(one).collect())
    }

    /// The partitions from the metadata alone, if no broker describes them; `None` if a broker
    /// reports that the topic does not exist.
    fn without_answers(&self, name: &str, said: &Said) -> Option<Vec<PartitionFacts>> {
        let answering = self.brokers.iter().filter(|(_, said)| said.is_ok());
        if answering.count() > said.len() {
            return None;
        }
        let topic = self.topics.iter().find(|topic| topic.name == name)?;
        let one = |partition: &PartitionMetadata| {
            let partition = PartitionDescription {
                partition: partition.partition,
                leader_broker_id: partition.leader_broker_id,
                leader_epoch: partition.leader_epoch,
                replica_broker_ids: partition.replica_broker_ids.clone(),
                ..Default::default()
            };
            self.partition(name, &partition, &[], said)
        };
        Some(topic.partitions.iter().map(one).collect())
    }

    /// One partition, as these brokers see it; `any` is what one of them said.
    fn partition(
        &self,
        topic: &str,
        any: &PartitionDescription,
        views: &[(u32, &PartitionDescription)],
        said: &Said,
    ) -> PartitionFacts {
        // The view with the newest term has the best placement; a leader's view is certain.
        let newest = views.iter().max_by_key(|(broker, seen)| {
            let leads = seen.leader_broker_id == Some(*broker);
            (seen.leader_epoch, leads, seen.leader_broker_id.is_some())
        });
        // A broker that knows a topic knows the replicas of each partition, and there is at least
        // one.
        let newest = newest.map_or(any, |(_, newest)| *newest);
        let view_of = |broker| {
            let mut views = views.iter();
            views.find(|(of, _)| *of == broker).map(|(_, seen)| *seen)
        };
        let replicas: Vec<_> = newest
            .replica_broker_ids
            .iter()
            .map(|broker| ReplicaFacts {
                broker: *broker,
                health: self.standing(*broker, view_of(*broker), said),
            })
            .collect();
        let leader = newest.leader_broker_id;
        // Offsets are those of the leader, or of the replica that knows most.
        let by_leader = leader.and_then(view_of);
        let told: Vec<_> = match by_leader {
            Some(seen) => vec![seen],
            None => views.iter().map(|(_, seen)| *seen).collect(),
        };
        let newest_ms = told.iter().filter_map(|seen| seen.replica.as_ref());
        let leaderless = views.iter().filter_map(|(broker, seen)| {
            let for_ms = seen.replica.as_ref()?.leaderless_ms?;
            let broker = *broker;
            Some(Leaderless { broker, for_ms })
        });
        let leading = leader.and_then(|leader| self.described(leader));
        let followers = replicas.iter().filter(|one| Some(one.broker) != leader);
        let of_followers = followers.flat_map(|ReplicaFacts { broker, .. }| {
            self.findings(*broker).map(|finding| (*broker, finding))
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
            in_sync: newest.in_sync_broker_ids.clone(),
            min_in_sync: 1,
            start: told
                .iter()
                .map(|seen| seen.log_start_offset)
                .max()
                .unwrap_or(0),
            end: told
                .iter()
                .map(|seen| seen.high_watermark)
                .max()
                .unwrap_or(0),
            newest_ms: newest_ms.filter_map(|one| one.newest_timestamp_ms).max(),
            leader_findings: leader.iter().flat_map(|id| self.findings(*id)).collect(),
            leader_memory: leading.map_or_else(RequestMemory::default, |described| RequestMemory {
                held: described.request_memory_bytes,
                limit: described.request_memory_limit_bytes,
            }),
            moving: self.moving(topic, newest.partition),
            open_transaction: crate::transaction::oldest_in(
                &self.open_transactions,
                topic,
                newest.partition,
            ),
            compaction: by_leader.and_then(compaction),
        }
    }

    fn described(&self, broker: u32) -> Option<&DescribeClusterResponse> {
        let mut brokers = self.brokers.iter();
        let (_, said) = brokers.find(|(one, _)| one.broker_id == broker)?;
        said.as_ref().ok()
    }

    fn findings(&self, broker: u32) -> impl Iterator<Item = Finding> {
        let described = self.described(broker).into_iter();
        described.flat_map(|described| described.findings.iter().map(Finding::from))
    }

    fn standing(
        &self,
        broker: u32,
        seen: Option<&PartitionDescription>,
        said: &Said,
    ) -> ReplicaHealth {
        let of_broker = self.brokers.iter().find(|(one, _)| one.broker_id == broker);
        match of_broker {
            None => return ReplicaHealth::Down,
            Some((one, Err(ReplicaHealth::Silent(_)))) if !one.alive => return ReplicaHealth::Down,
            Some((_, Err(unanswered))) => return unanswered.clone(),
            Some((_, Ok(_))) => {}
        }
        if let Some(Err(unanswered)) = said.get(&broker) {
            return unanswered.clone();
        }
        let Some(replica) = seen.and_then(|seen| seen.replica.as_ref()) else {
            return ReplicaHealth::Starting;
        };
        // A damaged log may still be readable, but refuses writes.
        let takes_none = |finding: &&HealthFinding| {
            matches!(finding.reason.as_str(), "LOG_DAMAGED" | "LOG_FAILED")
        };
        if let Some(finding) = replica.finding.as_ref().filter(takes_none) {
            return ReplicaHealth::Failed(Finding::from(finding));
        }
        match replica.standing() {
            ReplicaStanding::Leading => ReplicaHealth::Leads,
            ReplicaStanding::Opening | ReplicaStanding::Following | ReplicaStanding::Leaderless => {
                ReplicaHealth::Votes
            }
            ReplicaStanding::Failed => {
                let finding = replica.finding.as_ref();
                ReplicaHealth::Failed(finding.map(Finding::from).unwrap_or_default())
            }
            ReplicaStanding::Starting | ReplicaStanding::Unspecified => {
                let mut findings = self.findings(broker);
                let failed = findings.find(|one| one.reason == "REPLICA_NOT_STARTED");
                failed.map_or(ReplicaHealth::Starting, ReplicaHealth::Failed)
            }
        }
    }

    fn moving(&self, topic: &str, partition: u32) -> Option<Moving> {
        let mut moves = self.moves.iter();
        let found = moves.find(|one| one.topic == topic && one.partition == partition)?;
        let progress = found.progress;
        let is_down = |id: &u32| {
            let mut brokers = self.brokers.iter();
            brokers.any(|(broker, said)| broker.broker_id == *id && !broker.alive && said.is_err())
        };
        Some(Moving {
            down: found
                .to_broker_ids
                .iter()
                .copied()
                .filter(is_down)
                .collect(),
            to: found.to_broker_ids.clone(),
            copied: progress.map(|progress| (progress.entries_copied, progress.entries)),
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
            Silence::Mute | Silence::Forbidden(_) | Silence::Failed(_) => Self::Silent(why),
        }
    }
}

impl From<&HealthFinding> for Finding {
    fn from(finding: &HealthFinding) -> Self {
        Self {
            reason: finding.reason.clone(),
            message: finding.message.clone(),
            since_ms: finding.since_ms,
            is_critical: finding.state() == HealthState::Critical,
        }
    }
}

impl GroupFacts {
    /// Converts the coordinator's response at `now_ms`. A member with records to read is expected
    /// to commit within the given milliseconds. Also returns the number of partitions with offsets
    /// whose topic was deleted.
    pub(crate) fn new(
        described: DescribedGroup,
        offsets: FetchOffsetsResponse,
        now_ms: i64,
        commits_within_ms: u64,
    ) -> (Self, usize) {
        let mut committed = BTreeMap::new();
        let mut gone = 0;
        for offset in offsets.offsets {
            let (Some(named), Some(at)) = (offset.partition, offset.offset) else {
                continue;
            };
            if named.topic.is_empty() {
                gone += 1;
                continue;
            }
            let facts = CommittedFacts {
                offset: at,
                at_ms: offset.committed_at_ms,
                next_record_ms: None,
            };
            let place = TopicPartition {
                topic: named.topic.into(),
                partition: named.partition,
            };
            committed.insert(place, facts);
        }
        let facts = Self {
            is_rebalancing: described.state() == GroupState::Reconciling,
            classic_protocol_type: described.classic_protocol_type,
            group: described.group_id,
            now_ms,
            commits_within_ms,
            members: described.members.into_iter().map(Into::into).collect(),
            empty_since_ms: described.empty_since_ms,
            fenced: described.fenced.into_iter().map(Into::into).collect(),
            committed,
            unstable: places(&offsets.unstable),
        };
        (facts, gone)
    }

    /// Topics that the group has to do with, by name.
    pub(crate) fn topics(&self) -> BTreeSet<String> {
        let of_members = self.members.iter().flat_map(|member| {
            let places = member.assigned.iter().chain(&member.target);
            places.chain(&member.revoking)
        });
        let of_fenced = self.fenced.iter().flat_map(|fenced| &fenced.had);
        let places = self.committed.keys().chain(of_members).chain(of_fenced);
        let mut topics: BTreeSet<_> = places.map(|place| place.topic.to_string()).collect();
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
            (is_readable && committed.offset < facts.end).then_some((place, committed))
        });
        let asked = lagging.map(|(place, committed)| async move {
            let offset = Offset(committed.offset);
            let found = admin.record_at(&place.topic, place.partition, offset).await;
            committed.next_record_ms = found.ok().flatten().and_then(|found| found.timestamp_ms);
        });
        join_all(asked).await;
    }
}

impl From<GroupMember> for MemberFacts {
    fn from(member: GroupMember) -> Self {
        let clock = member.clock;
        let is_away = member.state() == MemberState::Away;
        let subscription = member.subscription.unwrap_or_default();
        Self {
            id: member.member_id,
            instance: some(member.instance_id),
            client: member.client_id,
            topics: subscription.topics.into_iter().collect(),
            regex: some(subscription.topic_regex),
            is_away,
            id_is_shared: member.id_is_shared,
            assigned: places(&member.assigned),
            revoking: places(&member.revoking),
            target: places(&member.target),
            paused: paused(&member.paused, &member.paused_for),
            session_timeout_ms: u64::from(member.session_timeout_ms),
            rebalance_timeout_ms: u64::from(member.rebalance_timeout_ms),
            heard_ms_ago: clock.map(|clock| clock.heard_ms_ago),
            session_ends_in_ms: clock.map(|clock| clock.session_ends_in_ms),
            revoke_ends_in_ms: clock.and_then(|clock| clock.revoke_ends_in_ms),
        }
    }
}

impl From<FencedMember> for FencedFacts {
    fn from(fenced: FencedMember) -> Self {
        Self {
            was_slow: fenced.reason() == RemovalReason::Rebalance,
            had: places(&fenced.had),
            id: fenced.member_id,
            instance: some(fenced.instance_id),
            client: fenced.client_id,
            at_ms: fenced.fenced_at_ms,
        }
    }
}

fn paused(
    partitions: &[TopicPartitions],
    told: &[PausedPartition],
) -> BTreeMap<TopicPartition, Option<u64>> {
    let partitions = places(partitions).into_iter();
    let mut paused: BTreeMap<_, _> = partitions.map(|place| (place, None)).collect();
    for one in told {
        let Some(named) = &one.partition else {
            continue;
        };
        let place = TopicPartition {
            topic: named.topic.as_str().into(),
            partition: named.partition,
        };
        paused.insert(place, Some(one.told_ms_ago));
    }
    paused
}

fn some(text: String) -> Option<String> {
    (!text.is_empty()).then_some(text)
}

fn places(topics: &[TopicPartitions]) -> BTreeSet<TopicPartition> {
    let places = topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|&partition| TopicPartition {
            topic: topic.topic.as_str().into(),
            partition,
        })
    });
    places.collect()
}

fn replica_finding(seen: &PartitionDescription) -> Option<Finding> {
    seen.replica.as_ref()?.finding.as_ref().map(Finding::from)
}

fn compaction(seen: &PartitionDescription) -> Option<(u64, String)> {
    let status = seen.replica.as_ref()?.compaction.as_ref()?;
    Some((status.dirty_bytes, status.message.clone()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cause::{Cause, Verdict};
    use crate::partition;

    const WORDS: &str = "as the broker says";

    /// Two brokers, of which the second says this of itself; it leads the only partition of `t`.
    fn brokers(second: Result<DescribeClusterResponse, ReplicaHealth>) -> Brokers {
        let broker = |broker_id| Broker {
            broker_id,
            alive: true,
            ..Default::default()
        };
        let partition = PartitionMetadata {
            leader_broker_id: Some(2),
            replica_broker_ids: vec![1, 2],
            ..Default::default()
        };
        Brokers {
            brokers: vec![
                (broker(1), Ok(DescribeClusterResponse::default())),
                (broker(2), second),
            ],
            topics: vec![TopicMetadata {
                name: "t".to_owned(),
                partitions: vec![partition],
                ..Default::default()
            }],
            moves: Vec::new(),
            open_transactions: Vec::new(),
            elections: BTreeMap::new(),
        }
    }

    /// What the first broker says of `t`.
    fn described() -> DescribeTopicResponse {
        let partition = PartitionDescription {
            leader_broker_id: Some(2),
            replica_broker_ids: vec![1, 2],
            ..Default::default()
        };
        DescribeTopicResponse {
            partitions: vec![partition],
            ..Default::default()
        }
    }

    fn verdict(brokers: &Brokers, said: Said) -> Verdict {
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
            let of_itself = verdict(
                &brokers(Err(unanswered())),
                Said::from([(1, Ok(described()))]),
            );
            let well = brokers(Ok(DescribeClusterResponse::default()));
            let of_topic = [(1, Ok(described())), (2, Err(unanswered()))];
            let of_topic = verdict(&well, Said::from(of_topic));
            let nobody = [(1, Err(unanswered())), (2, Err(unanswered()))];
            let nobody = verdict(&well, Said::from(nobody));
            for verdict in [of_itself, of_topic, nobody] {
                assert_eq!(verdict.cause, cause, "{}", verdict.explanation);
                assert!(verdict.explanation.contains(WORDS));
            }
        }
    }

    #[test]
    fn a_topic_that_a_broker_does_not_know_is_unknown_where_nobody_else_does() {
        let well = brokers(Ok(DescribeClusterResponse::default()));
        let refused = ReplicaHealth::Refusing(WORDS.to_owned());
        assert_eq!(well.combine("t", &Said::from([(2, Err(refused))])), None);
    }
}
