//! How a cluster continues under a new cluster id, or without lost entries.

use std::sync::Arc;

use highwater_consensus::{GroupId, ReplicaId};
use highwater_proto::ProducerId;
use highwater_topic::config_keys::Overrides;
use uuid::Uuid;

use super::{ClusterImage, NextIds};
use crate::feature::Feature;

/// How many ids are skipped: more than the lost entries can have issued.
const LEFT_OUT: u64 = 1_000_000_000;
/// Producer ids skip a further random distance below this one. Several clusters can continue from
/// the same image, for example when a backup is restored twice, and a producer that still runs
/// brings its id from one of them to the next.
const PRODUCER_SPREAD: u64 = 1 << 44;

/// The cluster setting with which a controller continues if it may have lost entries. One of them
/// may have raised a retention, so nothing is deleted until an operator unsets it.
pub(crate) fn retention_hold() -> Overrides {
    Overrides::from([("upkeep.retention".to_owned(), "false".to_owned())])
}

impl NextIds {
    /// Ids that the cluster cannot have reached by now. `random` chooses the producer ids.
    pub(crate) fn far_beyond(self, random: Uuid) -> Result<Self, String> {
        let exhausted = || "ids are exhausted".to_owned();
        let after = |id: u64| id.checked_add(LEFT_OUT).ok_or_else(exhausted);
        let distance = LEFT_OUT + random.as_u64_pair().1 % PRODUCER_SPREAD;
        let producer = self.producer.0.checked_add_unsigned(distance);
        Ok(Self {
            group: GroupId(after(self.group.0)?),
            replica: ReplicaId(after(self.replica.0)?),
            producer: ProducerId(producer.ok_or_else(exhausted)?),
        })
    }
}

impl ClusterImage {
    /// Whether the cluster continues a state that may lack later changes: it was restored or
    /// forked, or its controller was recovered or repaired.
    pub fn has_skipped_ids(&self) -> bool {
        self.next.group.0 >= LEFT_OUT
    }

    /// Whether the cluster has skipped producer ids since it granted `id`.
    pub fn has_skipped_ids_since(&self, id: ProducerId) -> bool {
        self.next.producer.0.abs_diff(id.0) >= LEFT_OUT
    }

    /// The image with which a cluster of one broker goes on, under its id, if later entries may be
    /// lost. It gives none of their ids again, and deletes no objects or records that they may
    /// have kept. `None` if ids are exhausted.
    pub fn after_lost_entries(&self, random: Uuid) -> Option<Self> {
        let mut image = self.clone();
        image.next = self.next.far_beyond(random).ok()?;
        image.hold_after_recovery();
        Arc::make_mut(&mut image.cluster_config).extend(retention_hold());
        Some(image)
    }

    /// Continues the cluster under a new id, with the state of this image. Later entries may be
    /// lost.
    /// - Ids that those gave to groups, replicas or producers are in use, and are never given
    ///   again.
    /// - Replicas may have been moved away and their logs deleted. One that is placed here again
    ///   must not begin as a founder of its group, as if nothing had been in it: it begins without
    ///   members, and waits for a leader that takes it in.
    pub(super) fn change_cluster_id(&mut self, cluster_id: Uuid) -> Result<(), String> {
        if self.cluster_id.is_none() || self.cluster_id == Some(cluster_id) {
            return Err(format!("there is no cluster that {cluster_id} succeeds"));
        }
        // Brokers of the previous release apply this event with a fixed distance.
        let random = if self.has_feature(Feature::SafeDefaults) {
            cluster_id
        } else {
            Uuid::nil()
        };
        self.next = self.next.far_beyond(random)?;
        self.hold_before_new_id();
        self.cluster_id = Some(cluster_id);
        let topics: Vec<_> = self.topics().map(|topic| topic.id).collect();
        for topic in topics {
            self.change_topic(topic, |topic| {
                for partition in &mut topic.partitions {
                    partition.founders.clear();
                    partition.epoch = partition.epoch.saturating_add(1);
                }
            })?;
        }
        Ok(())
    }
}
