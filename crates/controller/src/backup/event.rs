//! What the controller's log says of the backup.

use std::collections::BTreeMap;

use highwater_consensus::GroupId;
use highwater_proto::ProducerId;
use uuid::Uuid;

use super::{KeptPoint, TopicRestore};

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
