//! The fields whose documented JSON has another shape than their Rust type.

use serde::ser::SerializeStruct;
use serde::{Serialize, Serializer};

use super::{CompactionStatus, CopyProgress, HealthState, ReplicaDescription};
use crate::{ApiError, Offset};

impl Serialize for Offset {
    fn serialize<S: Serializer>(&self, json: S) -> Result<S::Ok, S::Error> {
        json.serialize_u64(self.0)
    }
}

pub(super) fn message<S: Serializer>(error: &Option<ApiError>, json: S) -> Result<S::Ok, S::Error> {
    error.as_ref().map(|error| &error.message).serialize(json)
}

fn compaction_of(replica: &Option<ReplicaDescription>) -> Option<&CompactionStatus> {
    replica.as_ref()?.compaction.as_ref()
}

pub(super) fn lacks_compaction(replica: &Option<ReplicaDescription>) -> bool {
    compaction_of(replica).is_none()
}

pub(super) fn compaction<S: Serializer>(
    replica: &Option<ReplicaDescription>,
    json: S,
) -> Result<S::Ok, S::Error> {
    compaction_of(replica).serialize(json)
}

pub(super) fn severity<S: Serializer>(is_critical: &bool, json: S) -> Result<S::Ok, S::Error> {
    json.serialize_str(HealthState::of_finding(*is_critical).name())
}

pub(super) fn config_source<S: Serializer>(is_set: &bool, json: S) -> Result<S::Ok, S::Error> {
    json.serialize_str(super::queue::config_source(*is_set))
}

/// Both fields are `null` while the progress is not known.
pub(super) fn progress<S: Serializer>(
    progress: &Option<CopyProgress>,
    json: S,
) -> Result<S::Ok, S::Error> {
    let mut fields = json.serialize_struct("CopyProgress", 2)?;
    fields.serialize_field("entries_copied", &progress.map(|it| it.entries_copied))?;
    fields.serialize_field("entries", &progress.map(|it| it.entries))?;
    fields.end()
}
