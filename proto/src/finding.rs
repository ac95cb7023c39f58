//! The reasons of health findings, which travel as their names.

use std::fmt;

/// Declares the reasons: meaning, variant, name, state and remedy.
///
/// A test writes these texts into `docs/reference/diagnostics.md`. The meaning is also the
/// variant's doc, so only the remedy may have links, which are relative to that page.
macro_rules! finding_reasons {
    ($(
        $(#[doc = $meaning:literal])+
        $variant:ident $name:literal $state:literal $remedy:literal;
    )*) => {
        /// What a health finding is about. `docs/reference/diagnostics.md` has the remedies.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[non_exhaustive]
        pub enum FindingReason {
            $(
                #[doc = concat!("`", $name, "`:")]
                $(#[doc = $meaning])+
                $variant,
            )*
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

            /// Its state, meaning and remedy, as the manual gives them.
            #[cfg(test)]
            fn documentation(self) -> (&'static str, &'static str, &'static str) {
                match self {
                    $(Self::$variant => ($state, concat!($($meaning),+).trim(), $remedy),)*
                }
            }
        }
    };
}

finding_reasons! {
    /// A broker does not respond within two seconds. The message says whether the broker accepts
    /// connections, and how long ago the other brokers last heard from it. Each of its partitions
    /// continues on other brokers if a majority of that partition's replicas is up.
    BrokerUnreachable "BROKER_UNREACHABLE" "warning"
        "[Restart the broker](../run/runbook.md#a-broker-is-down), even if its process is still \
         running but hangs. The broker then catches up automatically.";

    /// Some partitions have no leader. If a partition cannot elect a leader without help, the
    /// message says why: either too few of its replicas can vote, or the replicas cannot reach each
    /// other. A replica cannot vote while it is down, quarantined, lost or being rebuilt.
    NoLeader "NO_LEADER" "critical"
        "Start the brokers that the message lists. If they are permanently lost, [recover the \
         partition](../run/runbook.md#a-partition-has-lost-its-majority).";

    /// The controller has lost the majority of its voters, so topics cannot be changed and no
    /// broker can join. Partitions that have a leader can still be written and read, but a new
    /// idempotent producer may have to wait for its id. Committing a transaction that is older than
    /// two seconds takes two seconds longer. If the coordinator's broker has missed a new
    /// partition, such a commit waits until the controller is back.
    NoController "NO_CONTROLLER" "critical"
        "Start the brokers that are down. If they are permanently lost, [recover the \
         controller](../run/runbook.md#the-controller-has-lost-its-majority).";

    /// Some partitions refuse records, because fewer replicas are in sync than
    /// `min.insync.replicas` requires.
    NotEnoughReplicas "NOT_ENOUGH_REPLICAS" "critical"
        "Start the brokers that are down.";

    /// Some group coordinators have had no leader for five seconds. The members of their consumer
    /// groups can neither join nor commit offsets.
    NoCoordinator "NO_COORDINATOR" "critical"
        "Start the brokers that the message lists. If they are permanently lost, [recover the \
         partitions](../run/runbook.md#a-partition-has-lost-its-majority) of `__consumer_groups`.";

    /// Some logs are due for compaction but keep growing, because compaction fails, is turned off,
    /// or is waiting for the rest of the cluster.
    CompactionStuck "COMPACTION_STUCK" "warning"
        "Fix the cause that the message reports. See [compaction codes](#compaction-codes) and \
         [the guide to compaction](../build/compaction.md#why-is-it-not-cleaned).";

    /// The setting `upkeep.retention` is false, so no records expire and the disk can fill up. A
    /// repair or recovery of the controller turns retention off.
    RetentionOff "RETENTION_OFF" "warning"
        "[Check the topic configs](../run/runbook.md#topics-users-and-acls) first. Then run \
         `highwater cluster config unset upkeep.retention`, or remove the setting from the \
         broker's own configuration.";

    /// A share group has given up on jobs within the past hour, or a queue has used half of its
    /// space for dead letters.
    QueueGaveUpJobs "QUEUE_GAVE_UP_JOBS" "warning"
        "List the [dead letters](../build/queues.md#dead-letters) with `highwater queue dead \
         GROUP`. Then add `--replay` to run them again, or `--discard` to drop them.";

    /// A queue cannot store its dead letters, or it has reached its limit of unfinished jobs and
    /// delivers no later jobs.
    QueueStalled "QUEUE_STALLED" "warning"
        "Read the message, or run `highwater group explain GROUP`, to find the \
         [cause](#causes-in-share-groups). See also [the limits of \
         queues](../build/queues.md#limits).";

    /// A topic keeps expired records, because retention waits for the unfinished jobs or dead
    /// letters of a queue.
    QueueHoldsRetention "QUEUE_HOLDS_RETENTION" "warning"
        "Let workers finish the jobs, and replay or discard the dead letters. If you no longer \
         need the queues, delete them with `highwater group offset-delete GROUP TOPIC`. See \
         [queues and retention](../build/queues.md#retention).";

    /// A queue that has unfinished jobs or dead letters has had no worker for half of the topic's
    /// `retention.ms`. After the full `retention.ms` without a worker, retention deletes those
    /// records.
    QueueUnattended "QUEUE_UNATTENDED" "warning"
        "Start a worker, or delete the group's queues with `highwater group offset-delete GROUP \
         TOPIC`.";

    /// Retention has deleted unfinished jobs or dead letters within the past hour.
    QueueLostJobs "QUEUE_LOST_JOBS" "warning"
        "Run more workers, or raise the topic's `retention.bytes` or `retention.ms`.";

    /// Within the past hour, a queue has delivered jobs without their delay, because it could not
    /// parse their due time.
    QueueInvalidDueTime "QUEUE_INVALID_DUE_TIME" "warning"
        "Correct the producer that writes the [due time](../build/queues.md#delay). The message \
         gives the offset of one such job.";

    /// The dead-letter topic `<app>-dead` of a streams app has new records, or spans 10,000 offsets
    /// or more. A record counts as new for between one and five hours.
    AppDeadLetters "APP_DEAD_LETTERS" "warning"
        "List the records with `highwater app dead APP`, and \
         [replay](../run/streams-operations.md#replay) them. Then discard them with the `topic \
         trim` command that the message shows.";

    /// The topic `<app>-late`, where a streams app puts late events, has new records, or spans
    /// 10,000 offsets or more. A record counts as new for between one and five hours.
    AppLateEvents "APP_LATE_EVENTS" "warning"
        "List the [late events](../build/streams.md#late-events) with `highwater app late APP`. \
         Raise `disorder` or `grace`, or handle such events with `late()`. Then discard them with \
         the `topic trim` command that the message shows.";

    /// Some partitions that this broker leads refuse new idempotent producers. The limit of
    /// producers is reached, and no known producer can be evicted at the moment.
    TooManyProducers "TOO_MANY_PRODUCERS" "warning"
        "Wait, reuse producers instead of creating new ones, or raise the setting that the message \
         reports.";

    /// Within the past hour, a group coordinator was nearly full and deleted the offsets of idle
    /// groups. The broker's log lists these groups.
    OffsetsEvicted "OFFSETS_EVICTED" "warning"
        "Delete unused groups, or raise `groups.max_groups`. See [how long offsets \
         stay](../run/groups.md#how-long-offsets-stay).";

    /// Some partitions that this broker leads have replicas that are not in sync, because their
    /// brokers are down or still catching up.
    UnderReplicated "UNDER_REPLICATED" "warning"
        "Start the brokers that are down. Lagging replicas catch up automatically. For details, \
         run `highwater topic explain TOPIC`.";

    /// The free space on the broker's disk has fallen to `storage.min_free_bytes`. The broker
    /// refuses records, and hands its leaderships to brokers that have space.
    DiskFull "DISK_FULL" "critical"
        "Free some space, for example by deleting or trimming topics. The broker then continues \
         without a restart. See [full disks](../run/runbook.md#a-disk-is-full).";

    /// The broker's journal is full. All writes have waited three seconds or more for a checkpoint
    /// to free space in it.
    JournalFull "JOURNAL_FULL" "warning"
        "Check the disk. Writes resume automatically, and [the slow \
         log](../run/monitor.md#when-it-was-slow) then shows the cause.";

    /// A sync of the broker's journal has been running for `cluster.stall_timeout_ms` or longer.
    /// The other brokers take over this broker's leaderships.
    DiskStalled "DISK_STALLED" "critical"
        "Check the disk, and what else is using it.";

    /// The broker's clock differs from the clocks of the other brokers, or has jumped. The message
    /// says by how much. While the clock is untrusted, nothing is deleted because of its age.
    ClockSkew "CLOCK_SKEW" "warning"
        "Set the clock, and check the time service. See [wrong \
         clocks](../run/runbook.md#a-clock-is-wrong).";

    /// A write or sync of the journal has failed, so this broker has stopped all writing.
    DirectoryFailed "DIRECTORY_FAILED" "critical"
        "Check the disk, then restart the broker.";

    /// A write or sync of one partition's log has failed, so this replica has stopped writing. The
    /// finding is a warning if the cluster rebuilds the replica automatically, and critical
    /// otherwise.
    LogFailed "LOG_FAILED" "warning or critical"
        "Nothing, if the message says that the replica is rebuilt from the others. Otherwise check \
         the disk, then restart the broker.";

    /// A replica cannot read a record that was safely on disk, or lacks records that it had
    /// acknowledged. The replica no longer takes part in replication. The finding is a warning if
    /// the cluster rebuilds the replica automatically, and critical otherwise.
    LogDamaged "LOG_DAMAGED" "warning or critical"
        "Nothing, if the message says that the replica is rebuilt. Otherwise look up the message \
         in [the runbook](../run/runbook.md).";

    /// A replica cannot read some of its old records, but it still votes and accepts writes. The
    /// finding is a warning if another replica can supply the records, and critical otherwise.
    SegmentDamaged "SEGMENT_DAMAGED" "warning or critical"
        "Follow the message, and check the disk. [The runbook](../run/runbook.md) has a procedure \
         for each case.";

    /// A replica was lost with its data directory, and the remaining replicas are not a majority.
    ReplicaLost "REPLICA_LOST" "critical"
        "[Recover the partition](../run/runbook.md#a-partition-has-lost-its-majority).";

    /// At startup, the broker could not use its copy of the controller's log, and a new replica
    /// took its place. The finding stays until the broker restarts.
    ControllerReplicaReplaced "CONTROLLER_REPLICA_REPLACED" "warning"
        "Check the disk.";

    /// The broker's replica of the controller has failed while the broker was running, so the
    /// broker receives no metadata changes. Once the broker hears from the leader of a new or
    /// recovered partition, its coordinators also stop committing transactions that are older than
    /// two seconds.
    ControllerFailed "CONTROLLER_FAILED" "critical"
        "Restart the broker, which gives it a new replica of the controller.";

    /// The cluster has removed this broker, or a broker with another data directory has taken its
    /// place. The process exits. A broker that is embedded in a program keeps running, but serves
    /// no requests.
    BrokerRemoved "BROKER_REMOVED" "critical"
        "No action is required. To [take the broker \
         out](../run/change-cluster.md#take-a-broker-out) permanently, delete its data directory.";

    /// Another process is running as this broker, on a copy of its data directory, and the other
    /// brokers talk to that process. This process exits. A broker that is embedded in a program
    /// keeps running without its peers.
    DuplicateBroker "DUPLICATE_BROKER" "critical"
        "Keep only one of the two processes. See [copying data \
         directories](../run/backup.md#copy-the-data-directories).";

    /// The broker was started on an old copy of its data directory, so its replicas are rebuilt.
    /// The finding stays until the broker restarts.
    DirectorySetBack "DIRECTORY_SET_BACK" "warning"
        "Nothing.";

    /// Brokers of two different clusters are contacting each other. The finding is critical if a
    /// broker of another cluster responds at the address of a peer. It is a warning if a broker of
    /// another cluster connects to this broker.
    OtherCluster "OTHER_CLUSTER" "warning or critical"
        "See [two clusters have formed](../run/runbook.md#two-clusters-have-formed).";

    /// A new replica is replacing a failed replica, and is copying the log from the partition's
    /// leader. The new replica cannot vote until the copy is complete. The finding is critical if
    /// the partition has no leader.
    ReplicaRebuilding "REPLICA_REBUILDING" "warning or critical"
        "Keep the other brokers running. The rebuild finishes automatically as long as the \
         partition has a leader.";

    /// Some partitions of a topic were recovered from a single replica. The message gives the
    /// offset from which records are lost. If any records may have been lost, new records get much
    /// higher offsets.
    PartitionRecovered "PARTITION_RECOVERED" "warning"
        "Restore the replication factor with `highwater topic alter TOPIC -r N`. The topic \
         `__consumer_groups` gets its replicas back automatically. See [offsets after a \
         loss](../run/runbook.md#offsets-and-consumers).";

    /// A replica of a topic with `write.caching` may have lost its last records in a power failure,
    /// and has not yet caught up with a leader.
    CacheLost "CACHE_LOST" "warning"
        "Start the brokers of all the partition's replicas. See [power \
         failures](../run/runbook.md#the-power-has-failed).";

    /// A partition of a topic with `write.caching` may have lost acknowledged records in a power
    /// failure. The message lists the offsets that the partition has skipped. The finding stays
    /// until the broker restarts, or until the partition's start offset has passed those offsets.
    OffsetsSkipped "OFFSETS_SKIPPED" "warning"
        "Produce the records again if you need them.";

    /// The broker could not start one of its replicas, and the message says why. The broker still
    /// serves its other replicas.
    ReplicaNotStarted "REPLICA_NOT_STARTED" "critical"
        "Fix the cause. The broker tries again within half a minute.";

    /// The broker found corruption in its journal at startup. The finding stays until the broker
    /// restarts.
    JournalDamaged "JOURNAL_DAMAGED" "critical"
        "Follow the findings about the individual logs.";

    /// The broker cannot read the keys that verify tokens, or none of the keys is usable. The
    /// finding is a warning while the broker can still use the keys that it read earlier. Without a
    /// usable key it is critical, because all tokens are refused.
    TokenKeysOld "TOKEN_KEYS_OLD" "warning or critical"
        "Check `auth.token.keys` and the issuer of the [tokens](logins.md#tokens).";

    /// Another broker has a different value of `auth.methods`, `auth.enforce`, `auth.super_users`
    /// or `auth.certificate_name`, or it accepts tokens with a different issuer, audience, type,
    /// scope or claim.
    AuthDiffers "AUTH_DIFFERS" "warning"
        "Give all brokers the same settings.";

    /// The broker has not confirmed its ACLs with the controller within `auth.max_rule_age_ms`, so
    /// it serves only administrators. This finding appears in `cluster health`.
    RulesOld "RULES_OLD" "critical"
        "Restore the broker's connection to the controller.";

    /// The broker's certificate expires within two weeks.
    CertificateExpires "CERTIFICATE_EXPIRES" "warning"
        "[Replace the certificate file](../run/security.md#tls). The broker reloads the file \
         automatically.";

    /// The broker's certificate has expired. Open connections continue, but new connections fail.
    CertificateExpired "CERTIFICATE_EXPIRED" "critical"
        "[Replace the certificate file](../run/security.md#tls). The broker reloads the file \
         automatically.";

    /// A TLS file has changed, but the broker keeps using the previous contents. The new file is
    /// unusable, lacks a revocation list that it had before, or has an older version of a list. The
    /// finding is critical for revocation lists, because a newly revoked certificate would still be
    /// accepted.
    TlsFileNotUsed "TLS_FILE_NOT_USED" "warning or critical"
        "Fix the [TLS file](../run/security.md#tls) as the message says.";

    /// There are revocation lists in the name of a certificate authority (CA) in `client_ca` or
    /// `peer_ca`, but that CA has signed none of them. The broker therefore refuses the CA's
    /// certificates.
    RevocationListUnverified "REVOCATION_LIST_UNVERIFIED" "warning"
        "Add a [revocation list](logins.md#certificates) that the CA has signed.";

    /// A revocation list is past its `nextUpdate` time. The broker still applies the list.
    RevocationListExpired "REVOCATION_LIST_EXPIRED" "warning"
        "Get a new [revocation list](logins.md#certificates) from the certificate authority.";

    /// Every user of the machine can read a key, a token, the data directory, or a directory that
    /// serves as the bucket.
    SecretExposed "SECRET_EXPOSED" "warning"
        "Run `chmod o-rwx` on the file or directory. In Kubernetes, set `defaultMode: 0440` and \
         `fsGroup`.";

    /// The data directory contains a directory that belongs to no log. The broker does not delete
    /// it.
    UnknownDirectory "UNKNOWN_DIRECTORY" "warning"
        "Delete the directory yourself if you do not need it.";

    /// At startup, the broker found segment files that it could neither use nor safely delete. It
    /// moved them to the folder `quarantine` in the data directory.
    FilesQuarantined "FILES_QUARANTINED" "warning"
        "If a partition lacks these records, [put the segment files \
         back](../run/runbook.md#a-segment-file-is-missing).";

    /// The data directory contains a replica that belongs to no topic of the cluster. The broker
    /// does not delete it.
    UnknownReplica "UNKNOWN_REPLICA" "warning"
        "If you do not need the replica, delete the directory that the message reports.";

    /// Some partitions, or the controller, would lose their majority if a single rack failed,
    /// although the cluster has enough racks to avoid that.
    RackExposed "RACK_EXPOSED" "warning"
        "Make sure that the brokers of all racks are up. A cluster with [automatic \
         balancing](../run/change-cluster.md#balancing) then moves the replicas. Otherwise, run \
         `highwater cluster balance`. The controller's voters always move automatically.";

    /// All the other brokers in this broker's `cluster.seeds` have been decommissioned.
    SeedsGone "SEEDS_GONE" "warning"
        "Set `cluster.seeds` to current members of the cluster, and restart the broker.";

    /// A broker keeps exiting within a minute of each start. The cluster therefore treats the
    /// broker as dead, even while it is up.
    CrashLoop "CRASH_LOOP" "warning"
        "Read the broker's log to find out why it exits. The finding disappears when the broker \
         has run for a minute. See [dead brokers](../run/change-cluster.md#dead-brokers).";

    /// Uploads to the bucket are behind: requests have failed for ten seconds, the bucket has hung
    /// for half a minute, or the backlog of records has grown for half a minute. The message gives
    /// the cause, and says when the disk will be full. This finding also appears when garbage
    /// collection cannot delete objects.
    RemoteBehind "REMOTE_BEHIND" "warning"
        "Fix the cause that the message reports. The brokers then catch up automatically. See \
         [when the bucket fails](../run/object-storage.md#when-the-bucket-fails).";

    /// The broker has no bucket, or a different bucket than the cluster. The finding is critical if
    /// the broker needs the cluster's bucket for records that are not on its disk.
    RemoteMismatch "REMOTE_MISMATCH" "warning or critical"
        "Correct the broker's `remote.url` or mount, or put the bucket's objects back. See [a \
         broker has the wrong bucket](../run/object-storage.md#a-broker-has-the-wrong-bucket).";

    /// An object in the bucket is missing or corrupt. The finding is critical if the broker no
    /// longer has the object's records on its disk.
    RemoteMissing "REMOTE_MISSING" "warning or critical"
        "Turn off any lifecycle rule of the bucket, and restore the object from an earlier version \
         or a copy. See [an object is missing or \
         corrupt](../run/object-storage.md#an-object-is-missing-or-corrupt).";

    /// The brokers have different values of `remote.enable_by_default`.
    RemoteConfigDiffers "REMOTE_CONFIG_DIFFERS" "warning"
        "Give all brokers the same value.";

    /// A partition keeps more on disk than its local retention limits allow. Its oldest records
    /// were once compacted, and eviction starts only when those records are gone.
    RemoteNotEvicting "REMOTE_NOT_EVICTING" "warning"
        "Wait for retention to delete the records, or trim the partition to the offset in the \
         message.";

    /// The newest consistent backup (an exact restore point) is three backup intervals old, or
    /// three attempts to take one have failed.
    RemotePointOld "REMOTE_POINT_OLD" "warning"
        "Fix the cause that the message reports. `highwater remote points` shows what each restore \
         point lacks.";

    /// Nothing is deleted from the bucket, because another cluster uses this cluster's objects.
    RemoteShared "REMOTE_SHARED" "warning"
        "Follow the message, which depends on what the other cluster is. See [copies on one \
         bucket](../run/backup.md#copies-on-one-bucket).";

    /// Deletion is frozen. After a restore, recovery, fork or upgrade, nothing is deleted from the
    /// bucket, and the records of a restored topic do not expire. This finding also appears while a
    /// new cluster waits for its restore.
    RemoteHeld "REMOTE_HELD" "warning"
        "Check your data, then [end the deletion freeze](../run/backup.md#end-a-deletion-freeze). \
         For a new cluster, [restore a backup or start \
         empty](../run/backup.md#start-empty-on-a-used-bucket).";

    /// A restore cannot continue. Either it cannot read an object that belongs to its restore
    /// point, or the controller was recovered during the restore.
    RemoteRestoreStuck "REMOTE_RESTORE_STUCK" "critical"
        "Put the object back, or [restore again](../run/backup.md#a-restore-does-not-finish).";

    /// Other brokers have a Kafka listener, but this broker has none. Kafka clients therefore
    /// cannot reach the partitions and groups that it leads.
    KafkaListenerMissing "KAFKA_LISTENER_MISSING" "warning"
        "Restart the broker with `--kafka-listen`.";

    /// All brokers run the new release, but the cluster is still at the feature level of the
    /// previous release.
    UpgradeUnfinished "UPGRADE_UNFINISHED" "warning"
        "Once you are sure that you will not downgrade, run [`highwater cluster \
         upgrade`](../run/upgrade.md#upgrade-a-cluster).";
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
    fn a_reason_is_found_by_its_name() {
        for reason in FindingReason::ALL {
            assert_eq!(FindingReason::from_name(reason.name()), Some(*reason));
        }
        assert_eq!(FindingReason::from_name("OF_A_NEWER_BROKER"), None);
    }

    /// A section for each reason, in alphabetical order.
    fn sections() -> String {
        let mut reasons = FindingReason::ALL.to_vec();
        reasons.sort_by_key(|reason| reason.name());
        let mut sections = String::new();
        for reason in reasons {
            let (state, meaning, remedy) = reason.documentation();
            sections += &format!("### `{reason}`\n\n");
            sections += &format!("**State:** {state}. {meaning}\n\n");
            sections += &format!("**What to do:** {remedy}\n\n");
        }
        sections
    }

    #[test]
    fn the_manual_explains_every_reason() {
        let page = "docs/reference/diagnostics.md";
        highwater_testscript::pages::assert_section(page, "findings", &sections());
    }
}
