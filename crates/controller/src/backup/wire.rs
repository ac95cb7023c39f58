//! The backup's state, events and commands as messages.

use highwater_proto::internal::v1 as wire;
use highwater_proto::wire::{Wire, enumerations, records, variants};
use wire::backup_command::Command as WireCommand;
use wire::backup_event::Event as WireEvent;

use super::{
    Backup, BackupCommand, BackupEvent, Damage, Hold, HoldCause, KeptPoint, PointId,
    RestoreCluster, RestoreTopic, Succession, Suspect, TopicRestore,
};

records! {
    PointId as wire::PointId { cluster: cluster_id, number, tenure }
    KeptPoint as wire::KeptPoint {
        id else "a restore point has no name",
        time_ms,
        is_exact,
        ordinal,
        is_extra
    }
    Hold as wire::Hold { cause, since, points }
    Suspect as wire::SuspectPartition { since, reports, reads; ignoring group_id }
    Backup as wire::BackupState {
        begun,
        is_requested,
        tenures,
        kept,
        inherited,
        hold,
        restores with restores,
        damaged,
        suspects,
        pruned_topics,
        retention_holds,
        prunings
    }
    TopicRestore as wire::TopicRestore {
        topic: topic_id,
        source: source_topic_id,
        partitions,
        point,
        since,
        with_groups,
        holds_retention,
        later,
        started_ms
    }
    Damage as wire::DamageReported { points, groups: group_ids, reads }
    Succession as wire::ClusterRestored {
        point else "a restore point is missing",
        origins,
        bucket: bucket_identity,
        next_group: next_group_id,
        next_producer: next_producer_id,
        is_trial
    }
    RestoreCluster as wire::RestoreClusterCommand {
        point else "a restore point is missing",
        image,
        max_replicas,
        is_trial,
        erasures,
        by else "Actor is missing",
        validate_only;
        without avoid
    }
    RestoreTopic as wire::RestoreTopicCommand {
        point,
        source: source_topic_id,
        topic_id,
        name,
        partitions,
        replication_factor,
        configs,
        with_groups,
        holds_retention,
        later,
        started_ms,
        erasable,
        validate_only;
        without avoid
    }
}

variants! {
    BackupEvent as WireEvent {
        PointRequested {} as wire::PointRequested;
        PointBegun { tenure } as wire::PointBegun;
        PointKept { point else "a restore point is missing", dropped } as wire::PointKept;
        ClusterRestored(succession);
        TopicRestored(restore);
        HoldReleased { adopted } as wire::HoldReleased;
        DamageReported(damage);
        Reset { identity: bucket_identity } as wire::BackupReset;
        Pruned { dropped, topics: topic_ids } as wire::BackupPruned;
    } else "it holds an event of an unknown kind"
}

variants! {
    BackupCommand as WireCommand {
        RequestPoint {} as wire::PointRequested;
        RestoreCluster(restore);
        RestoreTopic(restore);
        Release { adopted } as wire::HoldReleased;
        ReportDamage(damage);
        Reset { identity: bucket_identity } as wire::BackupReset;
        Prune { topics: topic_ids } as wire::PruneBackupCommand;
        !BeginPoint;
        !KeepPoint;
    } else "the command is not known"
}

enumerations! {
    HoldCause as wire::HoldCause { Upgrade, Recovery, NewClusterId, Restore, Trial }
        else |_| Err("a deletion freeze has an unknown cause".to_owned());
}

impl From<PointId> for wire::PointId {
    fn from(id: PointId) -> Self {
        id.encode()
    }
}

impl TryFrom<Option<wire::PointId>> for PointId {
    type Error = String;

    fn try_from(id: Option<wire::PointId>) -> Result<Self, String> {
        Self::decode(id.ok_or("a restore point has no name")?)
    }
}

/// A field adapter for the restores, which are stored as a list and indexed by their topics.
mod restores {
    use std::collections::BTreeMap;

    use highwater_proto::TopicId;

    use super::{TopicRestore, Wire, wire};

    pub(super) fn encode(restores: &BTreeMap<TopicId, TopicRestore>) -> Vec<wire::TopicRestore> {
        restores.values().map(TopicRestore::encode).collect()
    }

    pub(super) fn decode(
        messages: Vec<wire::TopicRestore>,
    ) -> Result<BTreeMap<TopicId, TopicRestore>, String> {
        let mut restores = BTreeMap::new();
        for message in messages {
            let restore = TopicRestore::decode(message)?;
            restores.insert(restore.topic, restore);
        }
        Ok(restores)
    }
}
