//! The reasons of health findings, which travel as their names.

use std::fmt;

/// Declares the reasons, each with its name.
macro_rules! finding_reasons {
    ($($variant:ident $name:literal)*) => {
        /// What a health finding is about. `docs/reference/diagnostics.md` explains each reason.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[non_exhaustive]
        pub enum FindingReason {
            $(#[doc = concat!("`", $name, "`")] $variant,)*
        }

        impl FindingReason {
            /// Every reason that this version knows.
            pub const ALL: &[Self] = &[$(Self::$variant,)*];

            /// Its stable name, such as `DISK_FULL`.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }
        }
    };
}

finding_reasons! {
    BrokerUnreachable "BROKER_UNREACHABLE"
    NoLeader "NO_LEADER"
    NoController "NO_CONTROLLER"
    NotEnoughReplicas "NOT_ENOUGH_REPLICAS"
    NoCoordinator "NO_COORDINATOR"
    CompactionStuck "COMPACTION_STUCK"
    RetentionOff "RETENTION_OFF"
    QueueGaveUpJobs "QUEUE_GAVE_UP_JOBS"
    QueueStalled "QUEUE_STALLED"
    QueueHoldsRetention "QUEUE_HOLDS_RETENTION"
    QueueUnattended "QUEUE_UNATTENDED"
    QueueLostJobs "QUEUE_LOST_JOBS"
    QueueInvalidDueTime "QUEUE_INVALID_DUE_TIME"
    AppDeadLetters "APP_DEAD_LETTERS"
    AppLateEvents "APP_LATE_EVENTS"
    TooManyProducers "TOO_MANY_PRODUCERS"
    OffsetsEvicted "OFFSETS_EVICTED"
    UnderReplicated "UNDER_REPLICATED"
    DiskFull "DISK_FULL"
    JournalFull "JOURNAL_FULL"
    DiskStalled "DISK_STALLED"
    ClockSkew "CLOCK_SKEW"
    DirectoryFailed "DIRECTORY_FAILED"
    LogFailed "LOG_FAILED"
    LogDamaged "LOG_DAMAGED"
    SegmentDamaged "SEGMENT_DAMAGED"
    ReplicaLost "REPLICA_LOST"
    ControllerReplicaReplaced "CONTROLLER_REPLICA_REPLACED"
    ControllerFailed "CONTROLLER_FAILED"
    BrokerRemoved "BROKER_REMOVED"
    DuplicateBroker "DUPLICATE_BROKER"
    DirectorySetBack "DIRECTORY_SET_BACK"
    OtherCluster "OTHER_CLUSTER"
    ReplicaRebuilding "REPLICA_REBUILDING"
    PartitionRecovered "PARTITION_RECOVERED"
    CacheLost "CACHE_LOST"
    OffsetsSkipped "OFFSETS_SKIPPED"
    ReplicaNotStarted "REPLICA_NOT_STARTED"
    JournalDamaged "JOURNAL_DAMAGED"
    TokenKeysOld "TOKEN_KEYS_OLD"
    AuthDiffers "AUTH_DIFFERS"
    RulesOld "RULES_OLD"
    CertificateExpires "CERTIFICATE_EXPIRES"
    CertificateExpired "CERTIFICATE_EXPIRED"
    TlsFileNotUsed "TLS_FILE_NOT_USED"
    RevocationListUnverified "REVOCATION_LIST_UNVERIFIED"
    RevocationListExpired "REVOCATION_LIST_EXPIRED"
    SecretExposed "SECRET_EXPOSED"
    UnknownDirectory "UNKNOWN_DIRECTORY"
    FilesQuarantined "FILES_QUARANTINED"
    UnknownReplica "UNKNOWN_REPLICA"
    RackExposed "RACK_EXPOSED"
    SeedsGone "SEEDS_GONE"
    CrashLoop "CRASH_LOOP"
    RemoteBehind "REMOTE_BEHIND"
    RemoteMismatch "REMOTE_MISMATCH"
    RemoteMissing "REMOTE_MISSING"
    RemoteConfigDiffers "REMOTE_CONFIG_DIFFERS"
    RemoteNotEvicting "REMOTE_NOT_EVICTING"
    RemotePointOld "REMOTE_POINT_OLD"
    RemoteShared "REMOTE_SHARED"
    RemoteHeld "REMOTE_HELD"
    RemoteRestoreStuck "REMOTE_RESTORE_STUCK"
    KafkaListenerMissing "KAFKA_LISTENER_MISSING"
    UpgradeUnfinished "UPGRADE_UNFINISHED"
}

impl FindingReason {
    /// The reason with this name; `None` if this version does not know it.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|one| one.name() == name)
    }
}

impl fmt::Display for FindingReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manual_lists_exactly_these_reasons() {
        let page = include_str!("../../docs/reference/diagnostics.md");
        let (_, table) = page.split_once("## Health findings").unwrap();
        let (table, _) = table.split_once("\n## ").unwrap();
        let rows = table.lines().filter_map(|row| row.strip_prefix("| `"));
        let listed = rows.map(|row| FindingReason::from_name(row.split_once('`')?.0));
        let mut listed: Vec<_> = listed.collect();
        listed.sort();
        let all: Vec<_> = FindingReason::ALL.iter().copied().map(Some).collect();
        assert_eq!(listed, all);
        assert_eq!(FindingReason::from_name("OF_A_NEWER_BROKER"), None);
    }
}
