//! The one table from reasons to Kafka's error codes.
//!
//! Most reasons have a code of their name. But clients treat a code that they do not expect from an
//! API as fatal, so each API has a row: the codes that it may answer, and the fallbacks for the
//! rest.

use highwater_kafka::ApiKey as Api;
use highwater_kafka::ErrorCode::{self, *};
use highwater_proto::Reason;

/// How an API reports errors.
struct Row {
    /// Codes that its clients know.
    expected: &'static [ErrorCode],
    /// The fallback for transient errors.
    retriable: ErrorCode,
    /// The fallback for permanent errors.
    permanent: ErrorCode,
}

const PRODUCE: Row = Row {
    expected: &[
        CorruptMessage,
        DuplicateSequenceNumber,
        InvalidProducerEpoch,
        InvalidProducerIdMapping,
        InvalidRecord,
        InvalidRequest,
        InvalidTimestamp,
        InvalidTxnState,
        KafkaStorageError,
        MessageTooLarge,
        NotEnoughReplicas,
        NotEnoughReplicasAfterAppend,
        OutOfOrderSequenceNumber,
        RequestTimedOut,
        TopicAuthorizationFailed,
        TransactionAbortable,
        TransactionalIdAuthorizationFailed,
        UnknownServerError,
        UnknownTopicId,
        UnknownTopicOrPartition,
    ],
    retriable: NotLeaderOrFollower,
    permanent: InvalidRecord,
};

const TRANSACTIONS: Row = Row {
    expected: &[
        ClusterAuthorizationFailed,
        ConcurrentTransactions,
        CoordinatorNotAvailable,
        FencedInstanceId,
        GroupAuthorizationFailed,
        IllegalGeneration,
        InvalidGroupId,
        InvalidProducerIdMapping,
        InvalidRequest,
        InvalidTransactionTimeout,
        InvalidTxnState,
        NotCoordinator,
        OffsetMetadataTooLarge,
        ProducerFenced,
        TopicAuthorizationFailed,
        TransactionAbortable,
        TransactionalIdAuthorizationFailed,
        TransactionalIdNotFound,
        UnknownMemberId,
        UnknownTopicOrPartition,
    ],
    retriable: CoordinatorLoadInProgress,
    permanent: UnknownServerError,
};

const READ: Row = Row {
    expected: &[
        CorruptMessage,
        FencedLeaderEpoch,
        InvalidRequest,
        KafkaStorageError,
        OffsetNotAvailable,
        OffsetOutOfRange,
        TopicAuthorizationFailed,
        UnknownLeaderEpoch,
        UnknownTopicId,
        UnknownTopicOrPartition,
    ],
    retriable: NotLeaderOrFollower,
    permanent: UnknownServerError,
};

/// For the records of a partition. Any other code makes the `poll` of Java's consumer throw.
const SHARE_FETCH: Row = Row {
    expected: &[
        CorruptMessage,
        KafkaStorageError,
        OffsetNotAvailable,
        TopicAuthorizationFailed,
        UnknownTopicId,
        UnknownTopicOrPartition,
    ],
    retriable: NotLeaderOrFollower,
    permanent: UnknownServerError,
};

/// Also for the acknowledgements in a ShareFetch, and for that as a whole. After
/// `NOT_LEADER_OR_FOLLOWER` clients report the acknowledgements as failed, and do not repeat them.
const SHARE_ACKNOWLEDGE: Row = Row {
    expected: &[
        GroupAuthorizationFailed,
        InvalidRecordState,
        KafkaStorageError,
        TopicAuthorizationFailed,
        UnknownServerError,
        UnknownTopicId,
        UnknownTopicOrPartition,
    ],
    retriable: NotLeaderOrFollower,
    permanent: InvalidRequest,
};

const METADATA: Row = Row {
    expected: &[
        InvalidPartitions,
        InvalidReplicationFactor,
        InvalidRequest,
        InvalidTopicException,
        PolicyViolation,
        TopicAuthorizationFailed,
        UnknownTopicId,
        UnknownTopicOrPartition,
    ],
    retriable: LeaderNotAvailable,
    permanent: UnknownServerError,
};

const GROUPS: Row = Row {
    expected: &[
        CoordinatorLoadInProgress,
        FencedInstanceId,
        FencedMemberEpoch,
        GroupAuthorizationFailed,
        GroupIdNotFound,
        GroupMaxSizeReached,
        GroupSubscribedToTopic,
        IllegalGeneration,
        InconsistentGroupProtocol,
        InvalidGroupId,
        InvalidRegularExpression,
        InvalidRequest,
        InvalidSessionTimeout,
        MemberIdRequired,
        NonEmptyGroup,
        NotCoordinator,
        OffsetMetadataTooLarge,
        RebalanceInProgress,
        StaleMemberEpoch,
        TopicAuthorizationFailed,
        TransactionalIdAuthorizationFailed,
        UnknownMemberId,
        UnknownTopicOrPartition,
        UnreleasedInstanceId,
        UnstableOffsetCommit,
        UnsupportedAssignor,
        UnsupportedVersion,
    ],
    retriable: CoordinatorNotAvailable,
    permanent: UnknownServerError,
};

/// Administrators' clients show any code to their users.
const ADMINISTRATION: Row = Row {
    expected: ErrorCode::ALL,
    retriable: RequestTimedOut,
    permanent: UnknownServerError,
};

fn row(api: Api) -> &'static Row {
    match api {
        Api::Produce => &PRODUCE,
        Api::InitProducerId
        | Api::AddPartitionsToTxn
        | Api::AddOffsetsToTxn
        | Api::TxnOffsetCommit
        | Api::EndTxn
        | Api::ListTransactions
        | Api::DescribeTransactions => &TRANSACTIONS,
        Api::Fetch | Api::ListOffsets | Api::OffsetForLeaderEpoch => &READ,
        Api::ShareFetch => &SHARE_FETCH,
        Api::ShareAcknowledge => &SHARE_ACKNOWLEDGE,
        Api::Metadata | Api::DescribeTopicPartitions => &METADATA,
        Api::FindCoordinator
        | Api::JoinGroup
        | Api::SyncGroup
        | Api::Heartbeat
        | Api::LeaveGroup
        | Api::OffsetCommit
        | Api::OffsetFetch
        | Api::OffsetDelete
        | Api::ListGroups
        | Api::DescribeGroups
        | Api::DeleteGroups
        | Api::ConsumerGroupHeartbeat
        | Api::ConsumerGroupDescribe
        | Api::ShareGroupHeartbeat
        | Api::ShareGroupDescribe
        | Api::DescribeShareGroupOffsets
        | Api::AlterShareGroupOffsets
        | Api::DeleteShareGroupOffsets => &GROUPS,
        _ => &ADMINISTRATION,
    }
}

/// The code with which `api` reports `reason`.
pub(super) fn of(api: Api, reason: Reason) -> ErrorCode {
    let row = row(api);
    match (api, reason) {
        // Producers retry this one without asking for metadata.
        (Api::Produce, Reason::Throttled | Reason::ConcurrentTransactions) => NotEnoughReplicas,
        // Only a transaction's coordinator uses these codes.
        (Api::Produce | Api::TxnOffsetCommit, Reason::ProducerFenced) => InvalidProducerEpoch,
        (Api::TxnOffsetCommit, Reason::ConcurrentTransactions) => CoordinatorLoadInProgress,
        // Producers know only the codes of classic groups.
        (Api::TxnOffsetCommit, Reason::FencedMemberEpoch | Reason::StaleMemberEpoch) => {
            IllegalGeneration
        }
        // An earlier batch of the producer was refused. UNKNOWN_PRODUCER_ID would stop librdkafka.
        (Api::Produce, Reason::UnknownProducerId) => OutOfOrderSequenceNumber,
        // The only refusal of transactions that all clients report instead of retrying.
        (Api::InitProducerId, Reason::Unsupported) => TransactionalIdAuthorizationFailed,
        // Clients take UNSUPPORTED_VERSION to mean that the whole API is missing.
        (
            Api::CreateTopics | Api::AlterConfigs | Api::IncrementalAlterConfigs,
            Reason::Unsupported,
        ) => InvalidConfig,
        (Api::CreateTopics | Api::CreatePartitions, Reason::LimitExceeded) => PolicyViolation,
        (Api::CreateTopics | Api::CreatePartitions | Api::DeleteTopics, Reason::Throttled) => {
            ThrottlingQuotaExceeded
        }
        // Only heartbeats fence a member.
        (Api::OffsetCommit | Api::OffsetFetch, Reason::FencedMemberEpoch) => StaleMemberEpoch,
        (Api::OffsetCommit, Reason::LimitExceeded) => InvalidCommitOffsetSize,
        // Kafka's answer when it may not convert a classic group.
        (Api::ConsumerGroupHeartbeat, Reason::InconsistentGroupProtocol) => GroupIdNotFound,
        // Nothing was settled, and Java's consumer sends the acknowledgements again.
        (Api::ShareAcknowledge, Reason::Throttled) => RequestTimedOut,
        _ => match counterpart(reason) {
            Some(code) if row.expected.contains(&code) => code,
            _ if reason.is_retriable() => row.retriable,
            _ => row.permanent,
        },
    }
}

/// Replaces a code that is newer than the request's version.
pub(super) fn for_version(api: Api, version: i16, code: ErrorCode) -> ErrorCode {
    match (code, api, version) {
        (ProducerFenced, Api::InitProducerId, ..4) | (ProducerFenced, _, ..2) => {
            InvalidProducerEpoch
        }
        (TransactionAbortable, Api::Produce, ..11) | (TransactionAbortable, _, ..4) => {
            InvalidTxnState
        }
        (ThrottlingQuotaExceeded, ..) if !knows_quota_error(api, version) => RequestTimedOut,
        _ => code,
    }
}

/// Whether the sender of a request knows `THROTTLING_QUOTA_EXCEEDED` (KIP-599).
pub(super) fn knows_quota_error(api: Api, version: i16) -> bool {
    matches!(
        (api, version),
        (Api::CreateTopics, 6..) | (Api::CreatePartitions, 3..) | (Api::DeleteTopics, 5..)
    )
}

/// Kafka's code for the same thing, where it has one.
fn counterpart(reason: Reason) -> Option<ErrorCode> {
    match reason {
        Reason::AuthenticationFailed => Some(SaslAuthenticationFailed),
        Reason::DataLoss => Some(CorruptMessage),
        Reason::DiskFull | Reason::StorageError => Some(KafkaStorageError),
        Reason::InvalidTopic => Some(InvalidTopicException),
        Reason::LimitExceeded | Reason::InvalidSchema | Reason::IncompatibleSchema => {
            Some(InvalidRequest)
        }
        // Kafka's clients fetch again after it, and by then the queue may be open.
        Reason::QueueNotOpen => Some(NotLeaderOrFollower),
        Reason::Unsupported => Some(UnsupportedVersion),
        // Kafka's clients do not retry the codes of these names.
        Reason::BrokerNotAvailable | Reason::InconsistentClusterId => Option::None,
        _ => ErrorCode::ALL
            .iter()
            .copied()
            .find(|code| code.name() == reason.name()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_permanent_reason_has_a_code_of_its_own() {
        for reason in Reason::ALL.iter().filter(|reason| !reason.is_retriable()) {
            assert!(counterpart(*reason).is_some(), "{reason}");
        }
    }

    #[test]
    fn each_api_has_a_code_for_each_reason_and_clients_retry_what_passes() {
        // The group protocol says itself what a member does about these.
        let of_members = [
            "STALE_MEMBER_EPOCH",
            "UNRELEASED_INSTANCE_ID",
            "REBALANCE_IN_PROGRESS",
        ];
        for api in Api::ALL {
            for reason in Reason::ALL {
                let code = of(*api, *reason);
                assert_ne!(code, ErrorCode::None);
                if reason.is_retriable() && !of_members.contains(&reason.name()) {
                    assert!(code.is_retriable(), "{api:?} answers {reason} with {code}");
                }
            }
        }
    }

    #[test]
    fn share_consumers_get_only_codes_that_they_handle() {
        for (reason, of_records, of_acknowledgements) in [
            (
                Reason::QueueNotOpen,
                NotLeaderOrFollower,
                NotLeaderOrFollower,
            ),
            (
                Reason::RequestTimedOut,
                NotLeaderOrFollower,
                NotLeaderOrFollower,
            ),
            (Reason::Throttled, NotLeaderOrFollower, RequestTimedOut),
            (Reason::InvalidRequest, UnknownServerError, InvalidRequest),
            (
                Reason::InvalidRecordState,
                UnknownServerError,
                InvalidRecordState,
            ),
        ] {
            assert_eq!(of(Api::ShareFetch, reason), of_records, "{reason}");
            assert_eq!(of(Api::ShareAcknowledge, reason), of_acknowledgements);
        }
    }

    #[test]
    fn a_batch_that_may_be_stored_is_never_called_refused() {
        for reason in Reason::ALL.iter().filter(|reason| !reason.is_definite()) {
            assert_ne!(of(Api::Produce, *reason), InvalidRecord, "{reason}");
        }
    }
}
