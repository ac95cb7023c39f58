//! Consumer lag metrics for the groups that this broker coordinates.
//!
//! Lag is measured on demand, with no leader-local state, so it stays correct across leader
//! changes. Partition leaders report their offsets and the age of the first record that the
//! group has not committed. If a leader does not answer, nothing is reported for its partition,
//! rather than a stale value.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use highwater_cluster::{MAX_QUESTIONS, measure_lags, measure_lags_on};
use highwater_coordinator::{self as coordinator, Command};
use highwater_proto::internal::v1 as wire;
use highwater_proto::task::join_all;
use highwater_proto::{BrokerId, PartitionIndex, TopicId, TopicIdPartition, boxed, lag};
use tokio::sync::Mutex;

use super::Coordinators;
use super::LocalCoordinator;

/// How far a group is behind in one partition.
#[derive(Clone, Debug, PartialEq)]
pub struct PartitionLag {
    pub group: String,
    pub topic: String,
    pub partition: u32,
    /// Records that are there and unread. It is a difference of offsets, so those that were
    /// aborted, compacted or skipped before the last record count too.
    pub records: u64,
    /// The age of the oldest of them, or 0 if there is none. `None` if it has no timestamp or
    /// cannot be read.
    pub seconds: Option<f64>,
}

/// The groups whose coordinators are led here.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MeasuredGroups {
    pub lags: Vec<PartitionLag>,
    /// How many members each has.
    pub members: BTreeMap<String, usize>,
}

/// Measures lag on demand, one measurement at a time.
pub struct GroupLags {
    coordinators: Coordinators,
    turn: Mutex<()>,
}

/// An offset that a group has committed, or 0 if it has none in this partition.
struct Committed {
    group: Arc<str>,
    partition: TopicIdPartition,
    offset: u64,
}

impl GroupLags {
    pub fn new(coordinators: Coordinators) -> Self {
        Self {
            coordinators,
            turn: Mutex::new(()),
        }
    }

    /// The groups now.
    #[boxed]
    pub async fn measure(&self) -> MeasuredGroups {
        let _turn = self.turn.lock().await;
        self.coordinators.measure_group_lags().await
    }
}

impl Coordinators {
    async fn measure_group_lags(&self) -> MeasuredGroups {
        let mut by_leader: BTreeMap<BrokerId, Vec<Committed>> = BTreeMap::new();
        let (all_committed, members) = self.groups_here().await;
        let uncommitted = self.uncommitted(&all_committed);
        for committed in all_committed.into_iter().chain(uncommitted) {
            if let Some(leader) = self.partitions.leader_of_partition(committed.partition) {
                by_leader.entry(leader).or_default().push(committed);
            }
        }
        let asked = by_leader.into_iter().map(|(leader, committed)| async move {
            let mut lags = Vec::new();
            for part in committed.chunks(MAX_QUESTIONS) {
                let answers = self.ask_lags(leader, part).await;
                let told = part.iter().zip(answers);
                lags.extend(
                    told.filter_map(|(committed, answer)| self.lag(committed, answer.lag?)),
                );
            }
            lags
        });
        let lags = join_all(asked).await;
        MeasuredGroups {
            lags: lags.into_iter().flatten().collect(),
            members,
        }
    }

    /// The other partitions of the topics in which groups have committed. Clients commit only where
    /// they have read, so all records of these partitions are unread.
    fn uncommitted(&self, all_committed: &[Committed]) -> Vec<Committed> {
        let mut read: BTreeMap<(&Arc<str>, TopicId), BTreeSet<PartitionIndex>> = BTreeMap::new();
        for committed in all_committed {
            let key = (&committed.group, committed.partition.topic);
            read.entry(key)
                .or_default()
                .insert(committed.partition.index);
        }
        let image = self.partitions.cluster.image();
        let mut uncommitted = Vec::new();
        for ((group, topic), indexes) in read {
            let count = image.topic(topic).map_or(0, |it| it.partitions.len());
            let all = (0..).map(PartitionIndex).take(count);
            for index in all.filter(|index| !indexes.contains(index)) {
                uncommitted.push(Committed {
                    group: Arc::clone(group),
                    partition: TopicIdPartition { topic, index },
                    offset: 0,
                });
            }
        }
        uncommitted
    }

    /// The committed offsets and member counts of the groups whose coordinators this broker
    /// certainly leads.
    async fn groups_here(&self) -> (Vec<Committed>, BTreeMap<String, usize>) {
        let (mut all, mut members) = (Vec::new(), BTreeMap::new());
        let hosted = self.partitions.hosted.load();
        for coordinator in hosted.coordinators() {
            if !coordinator.partition.shared.role().is_serving() {
                continue;
            }
            let place = LocalCoordinator {
                index: coordinator.partition.index,
                coordinator: coordinator.clone(),
            };
            if self.confirm_leadership(&place).await.is_err() {
                continue;
            }
            let answer = self.ask(&place, Command::ListOffsets, 0).await;
            if let Ok(coordinator::Response::AllOffsets(offsets)) = answer {
                let offsets = offsets.into_iter();
                all.extend(offsets.map(|(group, partition, at)| Committed {
                    group,
                    partition,
                    offset: at.offset,
                }));
            }
            let answer = self.ask(&place, Command::List, 0).await;
            if let Ok(coordinator::Response::Groups(groups)) = answer {
                let groups = groups.into_iter();
                members.extend(groups.map(|group| (group.id.to_string(), group.members)));
            }
        }
        (all, members)
    }

    /// A leader's answers, in order; empty if it does not respond.
    async fn ask_lags(&self, leader: BrokerId, committed: &[Committed]) -> Vec<wire::LagAnswer> {
        let question = |committed: &Committed| wire::LagQuestion {
            topic_id: bytes::Bytes::copy_from_slice(committed.partition.topic.as_bytes()),
            partition: committed.partition.index.0,
            offset: committed.offset,
        };
        let questions: Vec<_> = committed.iter().map(question).collect();
        if leader == self.partitions.me() {
            return measure_lags(self.partitions.hosted.load(), questions).await;
        }
        measure_lags_on(&self.peers, leader, questions).await
    }

    /// The lag computed from an answer; `None` for a deleted topic.
    fn lag(&self, committed: &Committed, measured: wire::MeasuredLag) -> Option<PartitionLag> {
        let image = self.partitions.cluster.image();
        let topic = image.topic(committed.partition.topic)?;
        let held = measured.log_start_offset..measured.high_watermark;
        let unread = lag::unread(Some(committed.offset), held);
        let records = (unread.end - unread.start).saturating_sub(measured.skipped_offsets);
        let seconds = match (records, measured.next_timestamp_ms) {
            (0, _) => Some(0.0),
            (_, then_ms) => then_ms.map(seconds_since),
        };
        Some(PartitionLag {
            group: committed.group.to_string(),
            topic: topic.name.clone(),
            partition: committed.partition.index.0,
            records,
            seconds,
        })
    }
}

/// Seconds since a time in milliseconds since the Unix epoch; 0 for a future time.
fn seconds_since(then_ms: i64) -> f64 {
    let then = Duration::from_millis(u64::try_from(then_ms).unwrap_or(0));
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    now.unwrap_or_default().saturating_sub(then).as_secs_f64()
}
