//! What the controller knows of erasures: which records go, and how far the brokers have come.
//!
//! An erasure proceeds in rounds, each of which every broker must finish. In a `Rewrite` round, the
//! brokers take the records out of their logs. A repair or a new replica may meanwhile copy them
//! from a broker that has yet to do so. So a `Confirm` round reads all logs again, and only counts
//! if no broker finds a record and no replica was added or removed.

mod wire;

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use highwater_proto::description::{ERASURE_DIGEST_BYTES, ErasureStep};
use highwater_proto::{BrokerId, TopicId, TopicIdPartition};
use uuid::Uuid;

use crate::SCHEMAS_TOPIC;

/// A request to erase the records with certain keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Erasure {
    /// Counts the requests of the cluster.
    pub id: u64,
    /// When it was requested, in milliseconds since the Unix epoch.
    pub requested_ms: i64,
    /// Random. It salts the digests, and tells a repeated request from a new one.
    pub salt: Uuid,
    /// The digests of the keys.
    pub digests: Bytes,
    /// In the order of their ids. Without any, only the bytes of removed records are erased.
    pub topics: Arc<Vec<ErasedTopic>>,
    /// Whether older restore points are dropped instead of waited for.
    pub drops_backups: bool,
    /// Whether the request was for all topics.
    pub is_of_all_topics: bool,
    /// How far it has come.
    pub progress: Progress,
}

/// A topic from which keys are erased.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ErasedTopic {
    /// Its id.
    pub id: TopicId,
    /// Its name, which outlasts the topic's deletion.
    pub name: String,
    /// For each partition, the offset below which records are erased.
    pub end_offsets: Vec<u64>,
}

/// The part of an erasure that changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The current step.
    pub step: ErasureStep,
    /// Counts the steps that were begun.
    pub round: u64,
    /// A number that changes whenever a replica of the topics is added or removed, as of the start
    /// of the round.
    pub placement: u64,
    /// The brokers that have finished the round.
    pub reported: BTreeSet<BrokerId>,
    /// In the `Backups` step: points up to this number may hold erased records.
    pub last_old_point: u64,
    /// When it was completed, in milliseconds since the Unix epoch.
    pub completed_ms: Option<i64>,
}

/// A broker's result of a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Report {
    /// The erasure.
    pub id: u64,
    /// The round.
    pub round: u64,
    /// The broker.
    pub broker: BrokerId,
    /// Whether it still has a record that must be erased.
    pub has_match: bool,
    /// Its time, in milliseconds since the Unix epoch.
    pub at_ms: i64,
}

/// All pending erasures, and the newest complete ones.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Erasures {
    pub(crate) last_id: u64,
    /// In the order of their ids.
    pub(crate) all: Vec<Erasure>,
}

/// A request about erasures.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ErasureCommand {
    /// Begin an erasure. The controller sets its id and its progress.
    Request(Erasure),
    /// A broker has finished a round, or has found a record while confirming.
    Report(Report),
    /// The bucket holds no erased record.
    Complete {
        /// The erasure.
        id: u64,
        /// The round in which the bucket was checked.
        round: u64,
        /// The time, in milliseconds since the Unix epoch.
        at_ms: i64,
    },
}

/// A change of the [`Erasures`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ErasureEvent {
    Requested(Erasure),
    Advanced {
        id: u64,
        progress: Progress,
    },
    /// A topic that is being restored joins an erasure.
    Extended {
        id: u64,
        topic: ErasedTopic,
    },
    Forgotten {
        id: u64,
    },
}

impl Erasure {
    /// The number of its keys.
    pub fn key_count(&self) -> usize {
        self.digests.len() / ERASURE_DIGEST_BYTES
    }

    /// Whether any step is left.
    pub fn is_pending(&self) -> bool {
        self.progress.step != ErasureStep::Complete
    }

    /// Whether the brokers are still working on their logs and disks.
    pub fn is_on_brokers(&self) -> bool {
        self.progress.step <= ErasureStep::Confirm
    }

    /// Names the current round among those of all erasures, also of other clusters.
    pub fn round_id(&self) -> u64 {
        let (high, low) = self.salt.as_u64_pair();
        high ^ low ^ self.progress.round
    }

    /// The topic with this id, if keys are erased from it.
    pub fn topic(&self, id: TopicId) -> Option<&ErasedTopic> {
        let found = self.topics.binary_search_by_key(&id, |topic| topic.id);
        self.topics.get(found.ok()?)
    }

    /// Whether the request would have named a topic of the restore point that was begun at
    /// `point_ms`, if the topic had not been deleted in between.
    pub fn has_missed(&self, topic: &ErasedTopic, point_ms: i64) -> bool {
        if point_ms > self.requested_ms || self.topic(topic.id).is_some() {
            return false;
        }
        let is_named = self.topics.iter().any(|it| it.name == topic.name);
        is_named || (self.is_of_all_topics && topic.name != SCHEMAS_TOPIC)
    }

    /// Adds a topic that it does not have yet.
    pub fn include(&mut self, topic: ErasedTopic) {
        let topics = Arc::make_mut(&mut self.topics);
        let position = topics.partition_point(|other| other.id < topic.id);
        topics.insert(position, topic);
    }

    /// The offset below which a partition's records are erased. `None` if it has none to erase.
    pub fn end_offset(&self, partition: TopicIdPartition) -> Option<u64> {
        let ends = &self.topic(partition.topic)?.end_offsets;
        let end = *ends.get(partition.index.0 as usize)?;
        (end > 0).then_some(end)
    }

    /// About the bytes that it takes in a snapshot.
    pub(crate) fn size(&self) -> usize {
        let size = |topic: &ErasedTopic| 16 + topic.name.len() + 8 * topic.end_offsets.len();
        self.digests.len() + self.topics.iter().map(size).sum::<usize>()
    }
}

impl Progress {
    /// The start of the next round.
    #[must_use]
    pub fn next(&self, step: ErasureStep, placement: u64) -> Self {
        Self {
            step,
            round: self.round.saturating_add(1),
            placement,
            ..Self::default()
        }
    }

    /// The progress after a report, if all these `brokers` must finish each round. `None` if the
    /// report changes nothing.
    pub fn after(
        &self,
        report: &Report,
        brokers: &BTreeSet<BrokerId>,
        placement: u64,
    ) -> Option<Self> {
        if report.round != self.round || self.step > ErasureStep::Confirm {
            return None;
        }
        if report.has_match {
            return Some(self.next(ErasureStep::Rewrite, placement));
        }
        let mut progress = self.clone();
        let is_new = progress.reported.insert(report.broker);
        if !brokers.is_subset(&progress.reported) {
            return is_new.then_some(progress);
        }
        // A replica that has left may have passed records on before its broker looked at it.
        if self.step == ErasureStep::Confirm && placement == self.placement {
            return Some(self.next(ErasureStep::Backups, placement));
        }
        Some(self.next(ErasureStep::Confirm, placement))
    }
}

impl Erasures {
    /// In the order of their ids.
    pub fn all(&self) -> &[Erasure] {
        &self.all
    }

    /// The erasure with this id, unless it is forgotten.
    pub fn get(&self, id: u64) -> Option<&Erasure> {
        self.all.iter().find(|erasure| erasure.id == id)
    }

    /// Those that are not complete.
    pub fn pending(&self) -> impl Iterator<Item = &Erasure> {
        self.all.iter().filter(|erasure| erasure.is_pending())
    }

    /// Those that wait for the backups.
    pub fn in_backups(&self) -> impl Iterator<Item = &Erasure> {
        self.pending().filter(|erasure| !erasure.is_on_brokers())
    }

    /// The number of the last point whose pieces of `topic` may hold erased records.
    pub fn last_old_point_of(&self, topic: TopicId) -> Option<u64> {
        let concerns = |it: &&Erasure| it.topics.is_empty() || it.topic(topic).is_some();
        let concerned = self.in_backups().filter(concerns);
        concerned.map(|it| it.progress.last_old_point).max()
    }

    /// The same for any topic.
    pub fn last_old_point(&self) -> Option<u64> {
        self.in_backups().map(|it| it.progress.last_old_point).max()
    }

    pub(crate) fn apply(&mut self, event: &ErasureEvent) -> Result<(), String> {
        match event {
            ErasureEvent::Requested(erasure) => {
                if erasure.id <= self.last_id {
                    return Err(format!("erasure {} is requested out of order", erasure.id));
                }
                self.last_id = erasure.id;
                self.all.push(erasure.clone());
            }
            ErasureEvent::Advanced { id, progress } => {
                self.get_mut(*id)?.progress.clone_from(progress);
            }
            ErasureEvent::Extended { id, topic } => self.get_mut(*id)?.include(topic.clone()),
            ErasureEvent::Forgotten { id } => self.all.retain(|erasure| erasure.id != *id),
        }
        Ok(())
    }

    fn get_mut(&mut self, id: u64) -> Result<&mut Erasure, String> {
        let found = self.all.iter_mut().find(|erasure| erasure.id == id);
        found.ok_or_else(|| format!("there is no erasure {id}"))
    }
}

impl From<ErasureCommand> for crate::Command {
    fn from(command: ErasureCommand) -> Self {
        Self::Erasure(command)
    }
}
