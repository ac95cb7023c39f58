//! What the controller's log says of the backup.

use std::collections::{BTreeMap, BTreeSet};

use highwater_consensus::GroupId;
use highwater_proto::{ProducerId, TopicId};
use uuid::Uuid;

use super::{Damage, KeptPoint, TopicRestore};
use crate::feature::Feature;

/// A change of the backup's state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum BackupEvent {
    /// The next point is to be taken now.
    PointRequested,
    /// A point with the next number is begun.
    PointBegun { tenure: u64 },
    /// It is complete, and displaces the points with these numbers.
    PointKept { point: KeptPoint, dropped: Vec<u64> },
    /// The cluster takes the place of another. The events that create its topics follow.
    ClusterRestored(Succession),
    /// A topic that was just created is restored.
    TopicRestored(TopicRestore),
    /// The hold ends.
    HoldReleased { adopted: BTreeMap<Uuid, u64> },
    /// The bucket has lost objects.
    DamageReported(Damage),
    /// The backup begins again, in the bucket with this identity.
    Reset { identity: Uuid },
    /// These points are given up, and the uploaded records of these deleted topics.
    Pruned {
        dropped: Vec<u64>,
        topics: BTreeSet<TopicId>,
    },
}

impl BackupEvent {
    /// The feature level that a broker must have to apply the event.
    pub(crate) fn feature_level(&self) -> u32 {
        let is_new = match self {
            Self::DamageReported(_) | Self::Reset { .. } | Self::Pruned { .. } => true,
            Self::PointKept { point, .. } => point.is_extra,
            Self::TopicRestored(restored) => {
                restored.with_groups
                    || restored.holds_retention
                    || !restored.later.is_empty()
                    || restored.started_ms.is_some()
            }
            _ => false,
        };
        if is_new {
            Feature::SafeDefaults.level()
        } else {
            crate::feature::BACKUP_FEATURE_LEVEL
        }
    }
}

/// What a restored cluster takes over from the one that took the point.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Succession {
    pub(crate) point: KeptPoint,
    /// The clusters whose objects the point may name.
    pub(crate) origins: Vec<Uuid>,
    /// The identity of their bucket.
    pub(crate) bucket: Uuid,
    /// The first ids that the other cluster cannot have used.
    pub(crate) next_group: GroupId,
    pub(crate) next_producer: ProducerId,
    pub(crate) is_trial: bool,
}
