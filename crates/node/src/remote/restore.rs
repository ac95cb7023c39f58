//! Gives the first replicas of restored partitions and coordinators what their point has of them.
//!
//! The controller's log says what is restored, and a replica is blank until it has all of it. So
//! after a crash the work simply begins again.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use futures::{StreamExt as _, stream};
use highwater_backup::{Contents, Entry, Error, Root, Seed, later};
use highwater_consensus::{self as consensus, Beginning, Members, ReplicaId, ShardOperation};
use highwater_controller::backup::{KeptPoint, PointId, TopicRestore};
use highwater_controller::{ClusterImage, Partition};
use highwater_machines::HostedPartition;
use highwater_partition::{PartitionRole, RestoreGap};
use highwater_proto::loss::LossCause;
use highwater_proto::{CollectTree as _, PartitionIndex, TopicIdPartition};
use highwater_storage::mutex::lock;
use highwater_storage::{StagedFrom, Staging};
use tokio::time::sleep;
use tracing::{debug, warn};

use super::identity::Standing;
use super::{Jobs, operate};
use crate::tasks::every;

/// Replicas that load their frames at a time.
const AT_ONCE: usize = 8;
/// Looks until those that have failed are tried again.
const LOOKS_AFTER_FAILURE: u32 = 10;

/// A replica that waits for its beginning.
struct Blank {
    here: Arc<HostedPartition>,
    is_coordinator: bool,
    voters: Vec<ReplicaId>,
    /// What it is in the point.
    source: TopicIdPartition,
    keeps_queues: bool,
    /// The offsets of the chunks after the point, if the replica gets only those.
    later: Option<Range<u64>>,
    gap: Option<RestoreGap>,
}

/// Why a restore cannot go on, and what to do.
#[derive(Clone, Debug, thiserror::Error)]
pub(super) enum Stuck {
    #[error(
        "{0}. The broker keeps trying. highwater remote verify names all lost objects: put them \
         back, or use another restore point. To use another, delete a restored topic, or give a \
         restored cluster empty data directories"
    )]
    Unreadable(String),
    #[error(
        "the controller was recovered or forked before partition {index} of topic {topic} had \
         its records here. Unless a replica that has them comes to lead, restore again: delete a \
         restored topic first, or give a restored cluster empty data directories"
    )]
    Orphaned {
        topic: String,
        index: PartitionIndex,
    },
}

impl Jobs {
    /// Works until it is dropped.
    pub(super) async fn restore(self: &Arc<Self>) {
        let mut looks = every(self.parts.period());
        let mut images = self.parts.cluster.watch();
        loop {
            tokio::select! {
                _ = looks.tick() => {}
                // Consumers that wait for the topic ask for their offsets as soon as it exists.
                () = self.until_offsets_are_due(&mut images) => {}
            }
            let mut failure = None;
            if *self.parts.standing.borrow() == Standing::Found {
                failure = self.restore_offsets().await.err().map(Stuck::Unreadable);
                let (all, orphaned) = self.blanks(&self.parts.cluster.image()).await;
                for (point, blanks) in all {
                    let restored = self.restore_all(point, blanks).await;
                    failure = restored.err().map(Stuck::Unreadable).or(failure);
                }
                failure = failure.or(orphaned);
            }
            lock(&self.restore_failure).clone_from(&failure);
            if let Some(failure) = failure {
                warn!(%failure, "a restore cannot go on");
                sleep(self.parts.period() * LOOKS_AFTER_FAILURE).await;
            }
        }
    }

    /// The blank replicas by their points, and one that may not begin. Has the others elect their
    /// first leader.
    async fn blanks(&self, image: &ClusterImage) -> (BTreeMap<PointId, Vec<Blank>>, Option<Stuck>) {
        let mut orphaned = None;
        let (hosted, mut blanks) = (self.parts.hosted.load(), BTreeMap::<_, Vec<_>>::new());
        for restore in image.backup().restores.values() {
            let Some((topic, point)) = image
                .topic(restore.topic)
                .zip(image.backup().point(restore.point))
            else {
                continue;
            };
            for (index, placed) in topic.numbered().take(restore.partitions as usize) {
                let here = hosted.replica(topic.id, index);
                let Some(here) = here.filter(|here| has_no_leader(here)) else {
                    continue;
                };
                let status = here.shards.status(here.group).await.ok().flatten();
                let Some(status) = status else {
                    continue;
                };
                let is_blank = status.members == Members::default();
                let was_led = self.parts.peers.leaders().get(placed.group).is_some();
                if is_blank && !was_led && is_orphan(placed, status.replica) {
                    let topic = topic.name.clone();
                    orphaned = Some(Stuck::Orphaned { topic, index });
                } else if is_blank && placed.founders.contains(&status.replica) {
                    blanks.entry(point.id).or_default().push(Blank {
                        here: Arc::clone(here),
                        is_coordinator: topic.is_internal(),
                        voters: placed.founders.clone(),
                        source: TopicIdPartition {
                            topic: restore.source,
                            index,
                        },
                        keeps_queues: restore.source == restore.topic || restore.with_groups,
                        later: restore.later.get(index.0 as usize).cloned(),
                        gap: gap_of(restore, point).filter(|_| !topic.is_internal()),
                    });
                } else if placed.founders.first() == Some(&status.replica) {
                    operate(here, ShardOperation::Campaign { group: here.group });
                }
            }
        }
        (blanks, orphaned)
    }

    /// The error says what one of them lacks.
    async fn restore_all(&self, point: PointId, blanks: Vec<Blank>) -> Result<(), String> {
        let wanted: BTreeSet<_> = blanks.iter().map(|blank| blank.source).collect_tree();
        let reading = self.bucket.work(None, move |objects| {
            Root::read(objects, point)?.entries(objects, |it| wanted.contains(&it.partition))
        });
        let entries = reading.await;
        let entries = entries.map_err(|error| format!("{point} cannot be read: {error}"))?;
        let restore = async |blank: Blank| {
            let (here, mut entry) = (Arc::clone(&blank.here), entries.get(&blank.source).cloned());
            if let Some(Contents::Records(records)) = entry.as_mut().map(|it| &mut it.contents)
                && !blank.keeps_queues
            {
                records.state.forget_queues();
            }
            let restored = self.restore_one(blank, point, entry).await;
            let (index, topic) = (here.index, &here.topic.name);
            restored.map_err(|error| format!("partition {index} of topic {topic}: {error}"))
        };
        let restores = stream::iter(Vec::from_iter(blanks.into_iter().map(restore)));
        let outcomes = restores.buffer_unordered(AT_ONCE).collect::<Vec<_>>().await;
        outcomes.into_iter().collect()
    }

    async fn restore_one(
        &self,
        blank: Blank,
        point: PointId,
        mut entry: Option<Entry>,
    ) -> Result<(), Error> {
        let Blank { here, voters, .. } = blank;
        // Another founder may have been faster, and fills this one.
        if !has_no_leader(&here) {
            return Ok(());
        }
        if let Some(offsets) = blank.later
            && let Some(in_point) = entry.take()
        {
            let finding = self.bucket.work(None, move |objects| {
                later::entry(objects, point.cluster, &in_point, &offsets)
            });
            entry = Some(finding.await?);
        }
        let mut staging = match blank.is_coordinator {
            true => None,
            false => match stage(&here, Seed::of(entry.as_ref()).begins()).await {
                Err(consensus::Error::NotCopyingLog { .. }) => return Ok(()),
                staging => Some(staging.map_err(failed)?),
            },
        };
        let mut gap = blank.gap;
        let records = entry.as_ref().and_then(Entry::records);
        if let Some(gap) = &mut gap
            && records.is_none_or(|records| records.is_left_out)
        {
            // The point lacks records that the offsets of groups and other topics count on.
            gap.cause = LossCause::Failure;
        }
        let loading = self.bucket.work(None, move |objects| {
            let sown = Seed::of(entry.as_ref()).sow(objects, gap, |frames| {
                let appended = staging.as_mut().map(|staging| staging.append(frames));
                appended.transpose().map(drop).map_err(failed)
            })?;
            Ok(Beginning {
                voters,
                staged: staging.map(Staging::finish).transpose().map_err(failed)?,
                index: sown.index,
                term: sown.term,
                last_term: sown.last_term,
                offsets: sown.offsets,
                snapshot: sown.snapshot,
            })
        });
        let (replica, beginning) = (ReplicaId(here.reader.id().0), Box::new(loading.await?));
        let restore = ShardOperation::Restore { replica, beginning };
        here.shards.operate(here.group, restore).map_err(failed)?;
        debug!(partition = ?here, "a replica is restored");
        Ok(())
    }
}

/// The offsets that the partitions of a restored topic skip. A topic keeps its id only if it comes
/// back with its cluster.
fn gap_of(restore: &TopicRestore, point: &KeptPoint) -> Option<RestoreGap> {
    let cause = if restore.source == restore.topic && point.is_exact {
        LossCause::ClusterRestore
    } else {
        LossCause::Failure
    };
    Some(RestoreGap {
        started_ms: restore.started_ms?,
        cause,
    })
}

/// Whether a new cluster id has taken a first replica's right to begin the group. The controller
/// may have lost the entries that moved the group elsewhere, so a seed could found it twice.
fn is_orphan(placed: &Partition, replica: ReplicaId) -> bool {
    let is_placed = placed.replicas.iter().any(|at| at.id == replica);
    is_placed && placed.founders.is_empty() && placed.recovery.is_none()
}

fn has_no_leader(here: &HostedPartition) -> bool {
    matches!(
        here.shared.role(),
        PartitionRole::Following { leader: None, .. }
    )
}

async fn stage(here: &HostedPartition, from: StagedFrom) -> Result<Staging, consensus::Error> {
    let (group, replica) = (here.group, ReplicaId(here.reader.id().0));
    let staging = here.shards.perform(group, |answer| ShardOperation::Stage {
        group,
        replica,
        from,
        answer,
    });
    staging.await
}

fn failed(error: impl ToString) -> Error {
    Error::Unavailable(error.to_string())
}

#[cfg(test)]
mod tests {
    use highwater_consensus::GroupId;
    use highwater_controller::ReplicaAssignment;
    use highwater_proto::BrokerId;

    use super::*;

    #[test]
    fn a_first_replica_without_founders_is_an_orphan_and_one_that_joins_is_not() {
        let (id, broker) = (ReplicaId(7), BrokerId(1));
        let mut placed = Partition::new(GroupId(3), vec![ReplicaAssignment { id, broker }]);
        assert!(!is_orphan(&placed, id));
        placed.founders.clear();
        assert!(is_orphan(&placed, id) && !is_orphan(&placed, ReplicaId(8)));
    }
}
