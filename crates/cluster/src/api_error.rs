//! Turns errors of lower layers into API errors.

use std::time::Duration;

use highwater_consensus::machine::Refusal;
use highwater_controller as controller;
use highwater_coordinator as coordinator;
use highwater_machines as replica;
use highwater_partition as partition;
use highwater_proto::batch::{self, BadBatch};
use highwater_proto::{ApiError, Reason};
use highwater_storage as storage;
use highwater_topic::config_keys::ConfigError;

/// The error metadata key that names the removed broker that owned a refused data directory.
pub const REMOVED_BROKER: &str = "removed_broker_id";
/// The error metadata key that names an existing topic whose name differs only in `.` and `_`.
pub const COLLIDING_TOPIC: &str = "colliding_topic";
/// The suggested retry delay for brief conditions, such as an election or a full queue.
const RETRY_SOON: Duration = Duration::from_millis(50);
/// The suggested retry delay for errors that need an operator, such as a full disk.
const RETRY_LATER: Duration = Duration::from_secs(1);

/// The API's form of a refusal of the Raft layer.
pub fn of_raft(refusal: &Refusal) -> ApiError {
    match refusal {
        Refusal::NotLeader { .. } => ApiError::new(
            Reason::NotLeaderOrFollower,
            "this broker does not lead the partition at the moment: refresh the metadata and ask \
             its leader",
        )
        .retry_after(RETRY_SOON),
        Refusal::UnknownGroup => ApiError::new(
            Reason::UnknownTopicOrPartition,
            "the partition is not on this broker: its topic was deleted, or it moved",
        ),
        Refusal::Indefinite => ApiError::new(
            Reason::RequestTimedOut,
            "the outcome is not known: the leader changed, or did not respond in time. The request \
             may have been carried out, or may yet be",
        ),
        Refusal::Busy { limit } => ApiError::new(
            Reason::Throttled,
            format!("the broker has reached {limit}; nothing was written. Try again shortly"),
        )
        .with("limit", limit)
        .retry_after(RETRY_SOON),
        Refusal::NotEnoughReplicas {
            needed,
            in_sync,
            appended,
        } => not_enough_replicas(*needed, *in_sync, *appended),
        Refusal::DiskFull => ApiError::new(
            Reason::DiskFull,
            "the broker's disk is full down to its reserve, or those of too many replicas are: \
             nothing was written; free space, or delete or trim topics",
        )
        .retry_after(RETRY_LATER),
        Refusal::Failed { reason } => ApiError::new(
            Reason::StorageError,
            format!(
                "the partition's log failed and takes no more records ({reason}): see the broker's \
                 health"
            ),
        ),
    }
}

fn not_enough_replicas(needed: usize, in_sync: usize, appended: bool) -> ApiError {
    let (reason, outcome) = if appended {
        let outcome = "the records are appended and may be committed";
        (Reason::NotEnoughReplicasAfterAppend, outcome)
    } else {
        (Reason::NotEnoughReplicas, "nothing was written")
    };
    ApiError::new(
        reason,
        format!(
            "{in_sync} replicas are in sync but the topic's min.insync.replicas requires {needed}: \
             {outcome}"
        ),
    )
    .with("in_sync", in_sync)
    .with("needed", needed)
    .retry_after(RETRY_LATER)
}

/// The error for a request that a stopping broker cannot serve.
pub fn shutting_down() -> ApiError {
    ApiError::new(
        Reason::ShuttingDown,
        "the broker is stopping: connect to another one, or to this one when it is back",
    )
    .retry_after(RETRY_LATER)
}

/// The error for records whose timestamps this broker cannot check.
pub fn wrong_clock() -> ApiError {
    ApiError::new(
        Reason::BrokerNotAvailable,
        "this broker's clock is wrong, so it cannot check the records' timestamps. Another broker \
         takes over: try again shortly",
    )
    .retry_after(RETRY_LATER)
}

/// The API's form of a refusal by a Raft group's state machine.
pub fn of_replica(error: replica::Error) -> ApiError {
    match error {
        replica::Error::Partition(error) => of_partition(&error),
        replica::Error::Controller(error) => of_controller(&error),
        replica::Error::Coordinator(error) => of_coordinator(&error),
        replica::Error::Enlistment(error)
        | replica::Error::Forbidden(error)
        | replica::Error::Schema { error, .. } => *error,
        replica::Error::Batch(error) => of_batch(&error),
        replica::Error::Refused(refusal) => of_raft(&refusal),
    }
}

/// The API's form of what is wrong with a batch.
pub(crate) fn of_batch(error: &batch::Error) -> ApiError {
    let api = ApiError::from(error);
    match error {
        batch::Error::DecompressedTooLarge { most, .. } => api
            .with("limit", "produce.max_decompressed_bytes")
            .with("most", most),
        _ => api,
    }
}

/// The error for a batch that is intact and yet not what its header says: its producer built it
/// wrongly.
pub fn of_bad_batch(bad: &BadBatch) -> ApiError {
    ApiError::new(
        Reason::DataLoss,
        format!(
            "the batch at offset {} cannot be decoded ({}): its producer wrote it incorrectly. \
             Fetch batches instead of records, or continue after it",
            bad.offset, bad.source
        ),
    )
    .with("offset", bad.offset)
}

/// The API's form of the controller's refusal.
pub fn of_controller(error: &controller::Error) -> ApiError {
    use controller::Error;
    let api = ApiError::new(error.reason(), error.to_string());
    match error {
        Error::Refused(refusal) => of_raft_to_controller(refusal),
        Error::TooManyPartitions { limit, .. } => api.with("limit", limit),
        Error::TooManyConfiguredGroups { limit } => api
            .with("limit", "groups.max_configured")
            .with("most", limit),
        Error::InvalidReplicationFactor { brokers, .. } => api.with("brokers", brokers),
        Error::TopicAlreadyExists { name, existing } if name != existing => {
            api.with(COLLIDING_TOPIC, existing)
        }
        Error::OtherTopicId { actual, .. } => api.with("topic_id", actual),
        Error::DirectoryRetired { id } => api.with(REMOVED_BROKER, id),
        Error::Config(ConfigError::Unknown {
            suggestion: Some(suggestion),
            ..
        }) => api.with("suggestion", suggestion),
        Error::Config(ConfigError::Invalid { name, .. }) => api.with("config", name),
        _ => api,
    }
}

/// The API's form of a Raft refusal of a controller request.
pub(crate) fn of_raft_to_controller(refusal: &Refusal) -> ApiError {
    match refusal {
        Refusal::NotLeader { .. } | Refusal::UnknownGroup => ApiError::new(
            Reason::NotController,
            "this broker does not lead the controller at the moment: refresh the metadata and ask \
             its leader",
        )
        .retry_after(RETRY_SOON),
        Refusal::Failed { reason } => ApiError::new(
            Reason::StorageError,
            format!(
                "the controller's log failed and takes no more changes ({reason}): see the \
                broker's health"
            ),
        ),
        Refusal::Indefinite
        | Refusal::Busy { .. }
        | Refusal::DiskFull
        | Refusal::NotEnoughReplicas { .. } => of_raft(refusal),
    }
}

/// The API's form of a coordinator's refusal.
pub fn of_coordinator(error: &coordinator::Error) -> ApiError {
    use coordinator::Error;
    let api = ApiError::new(error.reason(), error.to_string());
    match error {
        Error::Refused(refusal) => of_raft_to_coordinator(refusal),
        Error::FencedEpoch { current, .. } => api.with("member_epoch", current),
        Error::StaleEpoch { since, .. } => api.with("since_epoch", since),
        Error::GroupFull { limit } => api.with("limit", "groups.max_members").with("most", limit),
        Error::TooManyGroups { limit } => {
            api.with("limit", "groups.max_groups").with("most", limit)
        }
        Error::NoRoom { bytes, limit } => api.with("bytes", bytes).with("most_bytes", limit),
        Error::NotEmpty { members } => api.with("members", members),
        Error::MetadataBehind | Error::UnreleasedInstance | Error::QueuesChanging => {
            api.retry_after(RETRY_SOON)
        }
        _ => api,
    }
}

/// The API's form of a Raft refusal of a coordinator request.
pub fn of_raft_to_coordinator(refusal: &Refusal) -> ApiError {
    match refusal {
        Refusal::NotLeader { .. } | Refusal::UnknownGroup => ApiError::new(
            Reason::NotCoordinator,
            "this broker does not coordinate the group at the moment: ask the one that does",
        )
        .retry_after(RETRY_SOON),
        Refusal::Failed { reason } => ApiError::new(
            Reason::StorageError,
            format!(
                "the coordinator's log failed and takes no more changes ({reason}): see the \
                 broker's health"
            ),
        ),
        Refusal::Indefinite
        | Refusal::Busy { .. }
        | Refusal::DiskFull
        | Refusal::NotEnoughReplicas { .. } => of_raft(refusal),
    }
}

/// The API's form of a partition's refusal.
pub(crate) fn of_partition(error: &partition::Error) -> ApiError {
    use partition::Error;
    let api = ApiError::new(error.reason(), error.to_string());
    match error {
        Error::Refused(refusal) => of_raft(refusal),
        Error::MessageTooLarge { limit_bytes, .. } => api
            .with("limit", "max.message.bytes")
            .with("most", limit_bytes),
        Error::InvalidTimestamp {
            limit_name,
            limit_ms,
            ..
        } => api.with("limit", limit_name).with("most", limit_ms),
        Error::OutOfOrderSequence { expected, .. } => api.with("expected_sequence", expected),
        Error::InvalidProducerEpoch { current, .. } => api.with("producer_epoch", current),
        Error::TooManyProducers(no_room) => api
            .with("limit", no_room.key())
            .with("most", no_room.remembered.most())
            .retry_after(RETRY_LATER),
        Error::OffsetOutOfRange {
            log_start,
            high_watermark,
            ..
        } => api
            .with("log_start_offset", log_start)
            .with("high_watermark", high_watermark),
        _ => api,
    }
}

/// The API's form of a failed partition read. If the local replica is damaged, the client is told
/// to retry, unless the damage is final: no other replica can repair or serve the records.
pub fn of_read(error: &partition::ReadError, is_damage_final: bool) -> ApiError {
    match error {
        partition::ReadError::Local(error) => of_local_read(error, is_damage_final),
        partition::ReadError::Tier(error) => of_tier(error),
    }
}

/// The error for a search of a log that failed.
pub fn of_search(error: &partition::SearchError, is_damage_final: bool) -> ApiError {
    match error {
        partition::SearchError::Read(error) => of_read(error, is_damage_final),
        partition::SearchError::Header(error) => ApiError::new(Reason::DataLoss, error.to_string()),
        partition::SearchError::Batch(bad) => of_bad_batch(bad),
    }
}

/// The API's form of a failed read from object storage. It is never "out of range".
pub fn of_tier(error: &partition::TierError) -> ApiError {
    match error {
        partition::TierError::Lost(offsets) => ApiError::new(
            Reason::DataLoss,
            format!(
                "{error}. Retrying does not help until the object is back; `highwater cluster \
                 health` names it"
            ),
        )
        .with("offset", offsets.start),
        partition::TierError::Loading | partition::TierError::Unavailable => ApiError::new(
            Reason::OffsetNotAvailable,
            format!("{error}: try again, and see `highwater cluster health` if it lasts"),
        )
        .retry_after(RETRY_LATER),
    }
}

fn of_local_read(error: &storage::Error, is_damage_final: bool) -> ApiError {
    use storage::Error;
    match error {
        Error::OffsetOutOfRange { start, end, .. } => {
            ApiError::new(Reason::OffsetOutOfRange, error.to_string())
                .with("log_start_offset", start)
                .with("high_watermark", end)
        }
        Error::Damaged { from_offset, .. } if !is_damage_final => ApiError::new(
            Reason::NotLeaderOrFollower,
            format!("{error}: it is repaired from another replica; refresh the metadata and retry"),
        )
        .with("offset", from_offset)
        .retry_after(RETRY_SOON),
        Error::Damaged { from_offset, .. } => ApiError::new(
            Reason::DataLoss,
            format!("{error}: records there cannot be read; see the broker's health"),
        )
        .with("offset", from_offset),
        _ => ApiError::new(
            Reason::BrokerNotAvailable,
            format!("the partition's log cannot be read: {error}"),
        )
        .retry_after(RETRY_LATER),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn not_enough(appended: bool) -> Refusal {
        Refusal::NotEnoughReplicas {
            needed: 3,
            in_sync: 2,
            appended,
        }
    }

    #[test]
    fn damaged_records_are_lost_only_where_no_other_replica_holds_them() {
        let damaged = partition::ReadError::Local(storage::Error::Damaged {
            log: storage::LogId(1),
            from: storage::RaftIndex(8),
            from_offset: storage::Offset(7),
            reason: "payload does not match its CRC".to_owned(),
        });
        let reason = |is_sole_replica| of_read(&damaged, is_sole_replica).reason;
        assert_eq!(reason(true), Reason::DataLoss);
        assert_eq!(reason(false), Reason::NotLeaderOrFollower);
        assert!(of_read(&damaged, false).is_retriable());
    }

    #[test]
    fn only_what_was_proposed_leaves_the_outcome_open() {
        let refusals = [
            (Refusal::NotLeader { leader: None }, true),
            (Refusal::UnknownGroup, true),
            (Refusal::Busy { limit: "x" }, true),
            (Refusal::DiskFull, true),
            (Refusal::Indefinite, false),
            (not_enough(false), true),
            (not_enough(true), false),
            (
                Refusal::Failed {
                    reason: "EIO".to_owned(),
                },
                false,
            ),
        ];
        for (refusal, definite) in refusals {
            assert_eq!(of_raft(&refusal).is_definite(), definite, "{refusal}");
        }
    }

    #[test]
    fn refusals_keep_their_reason_in_words_of_controller_and_partition() {
        for refusal in [
            Refusal::NotLeader { leader: None },
            Refusal::UnknownGroup,
            Refusal::Indefinite,
            Refusal::Busy { limit: "mailbox" },
            Refusal::DiskFull,
            not_enough(false),
            not_enough(true),
            Refusal::Failed {
                reason: "EIO".to_owned(),
            },
        ] {
            let error = controller::Error::from(refusal.clone());
            assert_eq!(of_controller(&error).reason, error.reason(), "{refusal}");
            let error = partition::Error::from(refusal.clone());
            assert_eq!(of_partition(&error).reason, error.reason(), "{refusal}");
        }
    }

    #[test]
    fn a_limit_that_is_reached_is_named_in_a_sentence() {
        let limit = "the limit of open files";
        assert_eq!(
            of_raft(&Refusal::Busy { limit }).message,
            "the broker has reached the limit of open files; nothing was written. Try again shortly"
        );
    }

    #[test]
    fn messages_of_refusals_say_what_to_do() {
        for (refusal, advice) in [
            (Refusal::NotLeader { leader: None }, "ask its leader"),
            (Refusal::Busy { limit: "mailbox" }, "Try again shortly"),
            (Refusal::DiskFull, "free space, or delete or trim topics"),
        ] {
            let error = of_raft(&refusal);
            assert!(error.message.ends_with(advice), "{error}");
            assert!(
                error.is_retriable() && error.retry_after.is_some(),
                "{error}"
            );
        }
    }
}
