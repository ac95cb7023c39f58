//! The heartbeat state machine of a consumer group member.
//!
//! Pure. The shell sends [`Membership::request`], reports the response or failure, and acts on the
//! result. A partition is owned from the response that assigns it until the consumer releases it.
//! No other member may read a partition that a heartbeat reports as owned.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_proto::{ApiError, Reason, TopicId, TopicPartition, v1};

use super::TaskId;

/// The epoch of a consumer that has not joined yet.
const JOINING: i64 = 0;
/// The epoch with which a member leaves.
const LEAVING: i64 = -1;
/// The epoch with which a static member leaves temporarily.
const LEAVING_FOR_A_WHILE: i64 = -2;

/// The settings that a member sends to the coordinator.
#[derive(Clone, Debug, Default)]
pub(crate) struct Settings {
    pub(crate) group: String,
    pub(crate) member_id: String,
    pub(crate) instance_id: String,
    pub(crate) rack: String,
    pub(crate) client_id: String,
    pub(crate) rebalance_timeout: Duration,
    pub(crate) session_timeout: Duration,
    pub(crate) topics: BTreeSet<String>,
    pub(crate) topic_regex: String,
    pub(crate) assignor: String,
    pub(crate) stages: Vec<v1::Stage>,
    pub(crate) standbys: u32,
    /// Whether it may commit in transactions.
    pub(crate) is_transactional: bool,
}

/// A partition by the id of its topic.
pub(crate) type Key = (TopicId, u32);

/// A partition that a member owns.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Owned {
    pub(crate) topic: Arc<str>,
    pub(crate) topic_id: TopicId,
    pub(crate) partition: u32,
}

impl Owned {
    pub(crate) fn key(&self) -> Key {
        (self.topic_id, self.partition)
    }

    pub(crate) fn is(&self, topic: &str, partition: u32) -> bool {
        *self.topic == *topic && self.partition == partition
    }
}

/// The changes caused by a heartbeat response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct News {
    /// The member has just joined. Others may have to release its partitions first; the next
    /// heartbeat waits for that.
    pub(crate) has_joined: bool,
    /// Owned from now on.
    pub(crate) taken: Vec<Owned>,
    /// Partitions to release.
    pub(crate) leaving: Vec<Owned>,
    /// All standby tasks, if they have changed.
    pub(crate) standbys: Option<Vec<TaskId>>,
}

/// The effect of a failed heartbeat.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Setback {
    /// The failure is transient: the heartbeat is retried after a wait.
    Passing,
    /// The member was removed: it has lost these partitions and joins again.
    Fenced { lost: Vec<Owned> },
    /// The failure is permanent.
    Final,
}

/// A member.
#[derive(Clone, Debug)]
pub(crate) struct Membership {
    settings: Settings,
    epoch: i64,
    owned: BTreeMap<Key, Owned>,
    leaving: BTreeSet<Key>,
    /// The owned partitions that the caller has paused.
    paused: BTreeSet<Key>,
    task_states: Vec<v1::TaskState>,
    standbys: Vec<TaskId>,
    /// How often it has changed its id.
    incarnation: u64,
    interval: Duration,
    session: Duration,
}

impl Membership {
    pub(crate) fn new(settings: Settings) -> Self {
        let session = settings.session_timeout;
        Self {
            settings,
            epoch: JOINING,
            owned: BTreeMap::new(),
            leaving: BTreeSet::new(),
            paused: BTreeSet::new(),
            task_states: Vec::new(),
            standbys: Vec::new(),
            incarnation: 0,
            interval: Duration::ZERO,
            session,
        }
    }

    pub(crate) fn settings(&self) -> &Settings {
        &self.settings
    }

    pub(crate) fn owns_nothing(&self) -> bool {
        self.owned.is_empty()
    }

    pub(crate) fn group(&self) -> &str {
        &self.settings.group
    }

    /// The topics subscribed by name; empty if the member also reads others.
    pub(crate) fn named_topics(&self) -> Vec<String> {
        match self.settings.topic_regex.is_empty() {
            true => self.settings.topics.iter().cloned().collect(),
            false => Vec::new(),
        }
    }

    pub(crate) fn member_id(&self) -> String {
        self.id_of(self.incarnation)
    }

    fn id_of(&self, incarnation: u64) -> String {
        match incarnation {
            0 => self.settings.member_id.clone(),
            number => format!("{}-{number}", self.settings.member_id),
        }
    }

    pub(crate) fn find(&self, named: &TopicPartition) -> Option<&Owned> {
        self.owned
            .values()
            .find(|owned| owned.is(&named.topic, named.partition))
    }

    pub(crate) fn report(&mut self, task_states: Vec<v1::TaskState>) {
        self.task_states = task_states;
    }

    /// The member and its epoch, for commits; `None` before it has joined.
    pub(crate) fn identity(&self) -> Option<(String, i64)> {
        (self.epoch > JOINING).then(|| (self.member_id(), self.epoch))
    }

    /// How long to wait between two heartbeats.
    pub(crate) fn interval(&self) -> Duration {
        self.interval
    }

    /// The session timeout. After this time without a response, the member must assume that it was
    /// removed.
    pub(crate) fn session(&self) -> Duration {
        self.session
    }

    /// Whether it is a member.
    pub(crate) fn has_joined(&self) -> bool {
        self.epoch > JOINING
    }

    /// Whether partitions remain to be released. The coordinator then waits for this member, so a
    /// long poll is pointless.
    pub(crate) fn is_leaving_some(&self) -> bool {
        !self.leaving.is_empty()
    }

    /// Whether the member owns the partition and may keep it.
    pub(crate) fn keeps(&self, key: Key) -> bool {
        self.owned.contains_key(&key) && !self.leaving.contains(&key)
    }

    /// The next heartbeat. The coordinator may wait for news up to an interval, unless it waits for
    /// this member.
    pub(crate) fn request(&self) -> v1::HeartbeatRequest {
        let joins = self.epoch == JOINING;
        let millis = |time: Duration| u32::try_from(time.as_millis()).unwrap_or(u32::MAX);
        let settings = &self.settings;
        let waits = !joins && !self.is_leaving_some();
        v1::HeartbeatRequest {
            group_id: settings.group.clone(),
            member_id: self.member_id(),
            member_epoch: self.epoch,
            instance_id: settings.instance_id.clone(),
            rack: settings.rack.clone(),
            client_id: settings.client_id.clone(),
            rebalance_timeout_ms: millis(settings.rebalance_timeout),
            session_timeout_ms: millis(settings.session_timeout),
            subscription: joins.then(|| v1::Subscription {
                topics: settings.topics.iter().cloned().collect(),
                topic_regex: settings.topic_regex.clone(),
                stages: settings.stages.clone(),
                standbys: settings.standbys,
            }),
            assignor: settings.assignor.clone(),
            owned: by_topic(self.owned.values()),
            paused: by_topic(self.paused.iter().filter_map(|key| self.owned.get(key))),
            max_wait_ms: if waits { millis(self.interval) } else { 0 },
            task_states: self.task_states.clone(),
        }
    }

    /// The heartbeat that says that the member leaves.
    pub(crate) fn farewell(&self) -> v1::HeartbeatRequest {
        let returns = !self.settings.instance_id.is_empty();
        v1::HeartbeatRequest {
            member_epoch: if returns {
                LEAVING_FOR_A_WHILE
            } else {
                LEAVING
            },
            owned: Vec::new(),
            paused: Vec::new(),
            subscription: None,
            max_wait_ms: 0,
            ..self.request()
        }
    }

    /// The same under the id that it has given up last. The coordinator may still have that member,
    /// if only its responses were lost.
    pub(crate) fn former_farewell(&self) -> Option<v1::HeartbeatRequest> {
        Some(v1::HeartbeatRequest {
            member_id: self.id_of(self.incarnation.checked_sub(1)?),
            ..self.farewell()
        })
    }

    /// Records that the caller paused or resumed a partition. The next heartbeat reports it.
    pub(crate) fn pause(&mut self, topic: &str, partition: u32, is_paused: bool) {
        let is_it = |owned: &&Owned| *owned.topic == *topic && owned.partition == partition;
        for key in self.owned.values().filter(is_it).map(Owned::key) {
            if is_paused {
                self.paused.insert(key);
            } else {
                self.paused.remove(&key);
            }
        }
    }

    /// The coordinator answered.
    pub(crate) fn answered(&mut self, answer: v1::HeartbeatResponse) -> News {
        let was_member = self.has_joined();
        self.epoch = answer.member_epoch;
        let mut news = News {
            has_joined: !was_member && self.has_joined(),
            ..News::default()
        };
        self.interval = Duration::from_millis(u64::from(answer.heartbeat_interval_ms));
        self.session = Duration::from_millis(u64::from(answer.session_timeout_ms));
        let standbys = answer.standbys.into_iter();
        let standbys: Vec<_> = standbys
            .map(|v1::Task { stage, partition }| TaskId { stage, partition })
            .collect();
        if standbys != self.standbys {
            self.standbys.clone_from(&standbys);
            news.standbys = Some(standbys);
        }
        let Some(assignment) = answer.assignment else {
            return news;
        };
        let mut assigned = BTreeSet::new();
        for of_topic in assignment.partitions {
            let Some(topic_id) = TopicId::from_slice(&of_topic.topic_id) else {
                continue;
            };
            let topic: Arc<str> = of_topic.topic.into();
            for partition in of_topic.partitions {
                let owned = Owned {
                    topic: Arc::clone(&topic),
                    topic_id,
                    partition,
                };
                assigned.insert(owned.key());
                if let Entry::Vacant(vacant) = self.owned.entry(owned.key()) {
                    vacant.insert(owned.clone());
                    news.taken.push(owned);
                }
            }
        }
        for (key, owned) in &self.owned {
            if !assigned.contains(key) && self.leaving.insert(*key) {
                news.leaving.push(owned.clone());
            }
        }
        news
    }

    /// Records that the consumer has released these partitions.
    pub(crate) fn let_go(&mut self, partitions: &[Owned]) {
        for partition in partitions {
            self.owned.remove(&partition.key());
            self.leaving.remove(&partition.key());
            self.paused.remove(&partition.key());
        }
    }

    /// The heartbeat failed.
    pub(crate) fn failed(&mut self, error: &ApiError) -> Setback {
        match error.reason {
            // A join founds a group that is missing, so the id names a share group.
            Reason::GroupIdNotFound if !self.has_joined() => Setback::Final,
            reason if is_removal(reason) => Setback::Fenced {
                lost: self.give_up(),
            },
            Reason::UnreleasedInstanceId => Setback::Passing,
            _ if error.is_retriable() => Setback::Passing,
            _ => Setback::Final,
        }
    }

    /// Assumes that the member was removed and returns its partitions, which may have new owners.
    pub(crate) fn give_up(&mut self) -> Vec<Owned> {
        // A commit may still be in flight. Under a new id, the member gets its partitions back only
        // after the coordinator has removed the old one, which fences that commit.
        if self.settings.is_transactional && self.has_joined() {
            self.incarnation += 1;
        }
        self.standbys.clear();
        self.epoch = JOINING;
        self.leaving.clear();
        self.paused.clear();
        std::mem::take(&mut self.owned).into_values().collect()
    }
}

/// Whether an error means that the member was removed from the group.
pub(super) fn is_removal(reason: Reason) -> bool {
    matches!(
        reason,
        Reason::UnknownMemberId | Reason::FencedMemberEpoch | Reason::GroupIdNotFound
    )
}

/// Partitions by their topics.
fn by_topic<'a>(partitions: impl Iterator<Item = &'a Owned>) -> Vec<v1::TopicPartitions> {
    let mut topics: BTreeMap<TopicId, v1::TopicPartitions> = BTreeMap::new();
    for owned in partitions {
        let of_topic = topics
            .entry(owned.topic_id)
            .or_insert_with(|| v1::TopicPartitions {
                topic: owned.topic.to_string(),
                topic_id: Bytes::copy_from_slice(owned.topic_id.as_bytes()),
                partitions: Vec::new(),
            });
        of_topic.partitions.push(owned.partition);
    }
    topics.into_values().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id() -> TopicId {
        TopicId::from_slice(&[7; 16]).unwrap()
    }

    fn answer(epoch: i64, partitions: Option<&[u32]>) -> v1::HeartbeatResponse {
        v1::HeartbeatResponse {
            warning: String::new(),
            member_epoch: epoch,
            heartbeat_interval_ms: 3_000,
            session_timeout_ms: 30_000,
            assignment: partitions.map(|partitions| v1::Assignment {
                partitions: vec![v1::TopicPartitions {
                    topic: "t".to_owned(),
                    topic_id: Bytes::copy_from_slice(id().as_bytes()),
                    partitions: partitions.to_vec(),
                }],
            }),
            ..Default::default()
        }
    }

    fn numbers(owned: &[Owned]) -> Vec<u32> {
        owned.iter().map(|owned| owned.partition).collect()
    }

    fn owned(membership: &Membership) -> Vec<u32> {
        let topics = membership.request().owned.into_iter();
        topics.flat_map(|of_topic| of_topic.partitions).collect()
    }

    fn member() -> Membership {
        Membership::new(Settings {
            group: "g".to_owned(),
            member_id: "m".to_owned(),
            topics: BTreeSet::from(["t".to_owned()]),
            ..Settings::default()
        })
    }

    #[test]
    fn having_joined_is_news_once_whatever_is_assigned() {
        let mut member = member();
        assert!(member.answered(answer(2, Some(&[]))).has_joined);
        assert_eq!(member.answered(answer(2, None)), News::default());
        member.give_up();
        assert!(member.answered(answer(3, None)).has_joined);
    }

    #[test]
    fn what_is_given_is_owned_until_it_is_let_go() {
        let mut member = member();
        assert_eq!(member.request().member_epoch, 0);
        assert_eq!(member.request().max_wait_ms, 0);
        assert_eq!(member.identity(), None);
        let news = member.answered(answer(2, Some(&[0, 1, 2])));
        assert_eq!(
            (numbers(&news.taken), numbers(&news.leaving)),
            (vec![0, 1, 2], vec![])
        );
        assert_eq!(
            (member.request().member_epoch, owned(&member)),
            (2, vec![0, 1, 2])
        );
        assert_eq!(member.request().max_wait_ms, 3_000);
        assert_eq!(member.request().subscription, None);

        let news = member.answered(answer(2, Some(&[0])));
        assert_eq!(
            (numbers(&news.taken), numbers(&news.leaving)),
            (vec![], vec![1, 2])
        );
        assert_eq!(owned(&member), [0, 1, 2], "the consumer still reads them");
        assert_eq!(
            member.request().max_wait_ms,
            0,
            "the coordinator waits for this member"
        );
        assert!(member.keeps((id(), 0)) && !member.keeps((id(), 1)));
        let again = member.answered(answer(2, Some(&[0])));
        assert_eq!(again, News::default(), "it is told once");
        member.let_go(&news.leaving);
        assert_eq!(owned(&member), [0]);
        assert_eq!(member.answered(answer(2, None)), News::default());
    }

    #[test]
    fn who_is_fenced_owns_nothing_and_joins_again() {
        let mut member = member();
        member.answered(answer(2, Some(&[0, 1])));
        for reason in [Reason::UnknownMemberId, Reason::FencedMemberEpoch] {
            let Setback::Fenced { lost } = member.failed(&ApiError::new(reason, "gone")) else {
                panic!("{reason} is not taken for what it is");
            };
            assert_eq!(numbers(&lost), [0, 1]);
            assert_eq!((member.request().member_epoch, owned(&member)), (0, vec![]));
            assert!(member.request().subscription.is_some());
            member.answered(answer(5, Some(&[0, 1])));
        }
    }

    #[test]
    fn a_group_that_is_not_found_is_final_only_for_a_join() {
        let (mut member, error) = (member(), ApiError::new(Reason::GroupIdNotFound, "no"));
        member.answered(answer(2, Some(&[0])));
        assert!(matches!(member.failed(&error), Setback::Fenced { .. }));
        assert_eq!(member.failed(&error), Setback::Final);
    }

    #[test]
    fn what_is_paused_is_told_while_it_is_owned() {
        let paused = |member: &Membership| {
            let topics = member.request().paused.into_iter();
            topics
                .flat_map(|topic| topic.partitions)
                .collect::<Vec<_>>()
        };
        let mut member = member();
        let news = member.answered(answer(2, Some(&[0, 1])));
        member.pause("t", 0, true);
        member.pause("t", 1, true);
        member.pause("t", 7, true);
        member.pause("other", 0, true);
        assert_eq!(paused(&member), [0, 1]);
        member.pause("t", 1, false);
        assert_eq!(paused(&member), [0]);
        member.let_go(&news.taken);
        assert!(paused(&member).is_empty());
    }

    #[test]
    fn what_passes_is_waited_for() {
        let mut member = member();
        for reason in [
            Reason::NotCoordinator,
            Reason::RequestTimedOut,
            Reason::UnreleasedInstanceId,
        ] {
            assert_eq!(
                member.failed(&ApiError::new(reason, "wait")),
                Setback::Passing
            );
        }
        for reason in [
            Reason::InvalidRequest,
            Reason::GroupMaxSizeReached,
            Reason::FencedInstanceId,
        ] {
            assert_eq!(member.failed(&ApiError::new(reason, "no")), Setback::Final);
        }
    }

    #[test]
    fn a_static_member_says_that_it_will_be_back() {
        let mut settings = member().settings;
        assert_eq!(
            Membership::new(settings.clone()).farewell().member_epoch,
            LEAVING
        );
        settings.instance_id = "i".to_owned();
        assert_eq!(
            Membership::new(settings).farewell().member_epoch,
            LEAVING_FOR_A_WHILE
        );
    }
}
