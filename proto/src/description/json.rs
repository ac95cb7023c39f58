//! The types and fields whose documented JSON has another shape than their Rust type.

use serde::ser::SerializeStruct;
use serde::{Serialize, Serializer};

use super::{
    CompactionStatus, CopyProgress, GroupKind, GroupSummary, HealthState, MemberDescription,
    PartitionSet, ReplicaDescription, TransactionDescription,
};
use crate::loss::Losses;
use crate::wire::Wire;
use crate::{ApiError, Offset, TopicPartition};

impl Serialize for Offset {
    fn serialize<S: Serializer>(&self, json: S) -> Result<S::Ok, S::Error> {
        json.serialize_u64(self.0)
    }
}

impl Serialize for TopicPartition {
    fn serialize<S: Serializer>(&self, json: S) -> Result<S::Ok, S::Error> {
        let mut fields = json.serialize_struct("TopicPartition", 2)?;
        fields.serialize_field("topic", &*self.topic)?;
        fields.serialize_field("partition", &self.partition)?;
        fields.end()
    }
}

impl Serialize for PartitionSet {
    fn serialize<S: Serializer>(&self, json: S) -> Result<S::Ok, S::Error> {
        json.collect_seq(self)
    }
}

impl Serialize for GroupSummary {
    fn serialize<S: Serializer>(&self, json: S) -> Result<S::Ok, S::Error> {
        let is_classic = self.classic_protocol_type.is_some();
        let is_share = self.kind == GroupKind::Share;
        let count = 5 + usize::from(is_classic) + usize::from(is_share);
        let mut fields = json.serialize_struct("GroupSummary", count)?;
        fields.serialize_field("group", &self.id)?;
        fields.serialize_field("kind", self.kind.name())?;
        fields.serialize_field("state", self.state.name())?;
        if is_classic {
            fields.serialize_field("classic_protocol_type", &self.classic_protocol_type)?;
        }
        fields.serialize_field("members", &self.members)?;
        fields.serialize_field("committed_partitions", &self.committed_partitions)?;
        if is_share {
            fields.serialize_field("queues", &self.queues)?;
        }
        fields.end()
    }
}

/// The document of a group lists its partitions separately, so a member only has their number.
impl Serialize for MemberDescription {
    fn serialize<S: Serializer>(&self, json: S) -> Result<S::Ok, S::Error> {
        let mut fields = json.serialize_struct("MemberDescription", 7)?;
        fields.serialize_field("member", &self.id)?;
        fields.serialize_field("instance", &self.instance_id)?;
        fields.serialize_field("client", &self.client_id)?;
        fields.serialize_field("state", self.state.name())?;
        fields.serialize_field("epoch", &self.epoch)?;
        fields.serialize_field("partitions", &self.partitions.len())?;
        fields.serialize_field("host", &self.host)?;
        fields.end()
    }
}

impl Serialize for TransactionDescription {
    fn serialize<S: Serializer>(&self, json: S) -> Result<S::Ok, S::Error> {
        let age_ms: Option<u64> = self.age.encode();
        let timeout_ms: u64 = self.timeout.encode();
        let mut fields = json.serialize_struct("TransactionDescription", 8)?;
        fields.serialize_field("owner", &self.owner.to_string())?;
        fields.serialize_field("state", &self.state.to_string())?;
        fields.serialize_field("age_ms", &age_ms)?;
        fields.serialize_field("timeout_ms", &timeout_ms)?;
        fields.serialize_field("producer_id", &self.producer_id)?;
        fields.serialize_field("producer_epoch", &self.producer_epoch)?;
        fields.serialize_field("coordinator", &self.coordinator)?;
        fields.serialize_field("partitions", &self.partitions)?;
        fields.end()
    }
}

pub(super) fn message<S: Serializer>(error: &Option<ApiError>, json: S) -> Result<S::Ok, S::Error> {
    error.as_ref().map(|error| &error.message).serialize(json)
}

/// Each loss as its first skipped offset, and the offset at which the partition continued.
pub(super) fn losses<S: Serializer>(losses: &Losses, json: S) -> Result<S::Ok, S::Error> {
    #[derive(Serialize)]
    struct Skipped {
        start_offset: u64,
        end_offset: u64,
    }
    json.collect_seq(losses.iter().map(|loss| Skipped {
        start_offset: loss.offsets.start,
        end_offset: loss.offsets.end,
    }))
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
