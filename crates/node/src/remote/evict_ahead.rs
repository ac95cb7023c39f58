//! Lets the followers on a full disk evict the records that a point shows to be uploaded.
//!
//! The entry that records a chunk lies behind later records, so a follower that waits for room
//! never gets to it. A kept point has the leader's committed state, and with it the same chunks.
//!
//! The follower finds them in the bucket, and raises its log's start as for a trim. It shows that
//! start, also after a crash, until it has applied those entries. It serves as a leader only then.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_backup::{Entry, Root};
use highwater_consensus::{ReplicaId, ShardOperation};
use highwater_controller::backup::PointId;
use highwater_machines::HostedPartition;
use highwater_partition::{PartitionRole, PointState};
use highwater_proto::TopicIdPartition;
use tracing::debug;

use super::evict::{Proof, can_evict, kept_from};
use super::identity::Standing;
use super::{Jobs, operate};
use crate::tasks::every;

/// Looks from one round to the next.
const LOOKS_BETWEEN_ROUNDS: u32 = 5;

/// What a point has of the replicas that are here.
struct Known {
    point: PointId,
    entries: BTreeMap<TopicIdPartition, Entry>,
}

impl Jobs {
    /// Works until it is dropped.
    pub(super) async fn evict_ahead(&self) {
        let mut rounds = every(self.parts.period() * LOOKS_BETWEEN_ROUNDS);
        let mut known: Option<Known> = None;
        loop {
            rounds.tick().await;
            let Some(point) = self.point_for_room() else {
                known = None;
                continue;
            };
            if known.as_ref().is_none_or(|it| it.point != point) {
                known = self.read_point(point).await;
            }
            let hosted = self.parts.hosted.load();
            for here in hosted.iter() {
                if let Some(state) = known.as_ref().and_then(|it| it.state_of(here)) {
                    self.evict_by(here, state).await;
                }
            }
        }
    }

    /// The newest point, while the disk is full and the bucket answers.
    fn point_for_room(&self) -> Option<PointId> {
        let (parts, image) = (&self.parts, self.parts.cluster.image());
        let newest = image.backup().kept.last()?.id;
        let is_found = *parts.standing.borrow() == Standing::Found;
        (is_found && parts.health.store().space().refusing).then_some(newest)
    }

    async fn read_point(&self, point: PointId) -> Option<Known> {
        let groups = BTreeSet::from_iter(self.parts.hosted.load().iter().map(|it| it.group));
        let reading = self.bucket.work(None, move |objects| {
            Root::read(objects, point)?.entries(objects, |it| groups.contains(&it.group))
        });
        match reading.await {
            Ok(entries) => Some(Known { point, entries }),
            Err(error) => {
                debug!(%point, %error, "a full disk cannot learn what is uploaded");
                None
            }
        }
    }

    /// Evicts all that `state` records, if the replica has not got that far.
    async fn evict_by(&self, here: &Arc<HostedPartition>, state: &PointState) {
        let (shared, recorded) = (&here.shared, state.remote());
        let is_behind = matches!(shared.role(), PartitionRole::Following { .. })
            && shared.remote().end() < recorded.end();
        let from = kept_from(here).max(state.offsets().start);
        let below = recorded.end().min(shared.last_stable_offset());
        if !is_behind || from >= below || !can_evict(&self.parts, here) {
            return;
        }
        let mut found = from;
        let outcome = self
            .find(here, recorded, &mut found, below, Proof::Footer)
            .await;
        debug!(partition = ?here, %found, ?outcome, "a follower evicts ahead of its state");
        if found > from {
            let (replica, below) = (ReplicaId(here.reader.id().0), found);
            operate(here, ShardOperation::TrimAhead { replica, below });
        }
    }
}

impl Known {
    /// Under another group, the same offsets may hold other records.
    fn state_of(&self, here: &HostedPartition) -> Option<&PointState> {
        let entry = self.entries.get(&here.id())?;
        let records = entry.records().filter(|_| entry.group == here.group)?;
        Some(&records.state)
    }
}
