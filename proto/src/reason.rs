//! The closed list of reasons for which a request fails.

use std::fmt;
use std::str::FromStr;

use tonic::Code;

/// Whether trying the same request again can help.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Retry {
    Yes,
    No,
}

/// What is known of the effect of the failed request.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Effect {
    /// Definitely no effect: the request is not in the log and never will be.
    None,
    /// It may have happened, or may still happen.
    Unknown,
}

struct Entry {
    name: &'static str,
    code: Code,
    retry: Retry,
    effect: Effect,
    help: &'static str,
}

/// Declares the reasons: variant, name on the wire, gRPC code, retry, effect, help. The help is the
/// variant's doc too.
macro_rules! reasons {
    ($($variant:ident $name:literal $code:ident $retry:ident $effect:ident $help:literal)*) => {
        /// Why a request failed: a stable name that programs may compare, with what it implies.
        ///
        /// The names are Kafka's where Kafka has one for the case.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        #[non_exhaustive]
        pub enum Reason {
            $(#[doc = $help] $variant,)*
        }

        impl Reason {
            /// Every reason.
            pub const ALL: &'static [Self] = &[$(Self::$variant,)*];

            fn entry(self) -> &'static Entry {
                match self {
                    $(Self::$variant => &Entry {
                        name: $name,
                        code: Code::$code,
                        retry: Retry::$retry,
                        effect: Effect::$effect,
                        help: $help,
                    },)*
                }
            }
        }
    };
}

reasons! {
    // The cluster and the way to it.
    UnknownServerError "UNKNOWN_SERVER_ERROR" Internal No Unknown
        "The broker hit an unexpected error; its log says more."
    NetworkException "NETWORK_EXCEPTION" Unavailable Yes Unknown
        "The connection failed before a response came; the request may have been carried out."
    RequestTimedOut "REQUEST_TIMED_OUT" DeadlineExceeded Yes Unknown
        "No response in time; the request may still be carried out."
    ShuttingDown "SHUTTING_DOWN" Unavailable Yes None
        "The broker is stopping and did not carry out the request; try again, another broker will \
         lead."
    BrokerNotAvailable "BROKER_NOT_AVAILABLE" Unavailable Yes None
        "The broker is not ready to serve; try again shortly."
    InconsistentClusterId "INCONSISTENT_CLUSTER_ID" FailedPrecondition Yes None
        "The broker at this address belongs to another cluster than the client; ask another \
         address."
    NotController "NOT_CONTROLLER" Unavailable Yes None
        "This broker is not the active controller; ask the metadata for the one that is."
    InvalidRequest "INVALID_REQUEST" InvalidArgument No None
        "The request contradicts itself or lacks a field; the message says which."
    Unsupported "UNSUPPORTED" Unimplemented No None
        "This version of the broker does not support what was asked."
    Throttled "THROTTLED" ResourceExhausted Yes None
        "A shared limit of the broker is used up for now; slow down and try again."
    LimitExceeded "LIMIT_EXCEEDED" ResourceExhausted No None
        "The request is larger than a limit of the broker; make it smaller or raise the limit \
         named."
    PolicyViolation "POLICY_VIOLATION" FailedPrecondition No None
        "A rule of the cluster forbids this."
    AuthenticationFailed "AUTHENTICATION_FAILED" Unauthenticated No None
        "The client is not authenticated; check the credentials."
    SessionExpired "SESSION_EXPIRED" Unavailable Yes Unknown
        "The login has ended, or the broker no longer knows it; log in again and repeat the call."
    TopicAuthorizationFailed "TOPIC_AUTHORIZATION_FAILED" PermissionDenied No None
        "The principal may not do this with the topic."
    GroupAuthorizationFailed "GROUP_AUTHORIZATION_FAILED" PermissionDenied No None
        "The principal may not do this with the group."
    ClusterAuthorizationFailed "CLUSTER_AUTHORIZATION_FAILED" PermissionDenied No None
        "The principal may not do this with the cluster."
    ResourceNotFound "RESOURCE_NOT_FOUND" NotFound No None
        "There is no such user, credential, subject or schema."
    DuplicateResource "DUPLICATE_RESOURCE" AlreadyExists No None
        "A user of this name, or another schema with this id, exists already."

    // Leaders.
    NotLeaderOrFollower "NOT_LEADER_OR_FOLLOWER" Unavailable Yes None
        "The broker does not lead the partition; refresh the metadata and ask the leader."
    LeaderNotAvailable "LEADER_NOT_AVAILABLE" Unavailable Yes None
        "The partition has no leader at the moment; an election is under way."
    FencedLeaderEpoch "FENCED_LEADER_EPOCH" FailedPrecondition Yes None
        "The request names an older leader epoch; refresh the metadata."
    UnknownLeaderEpoch "UNKNOWN_LEADER_EPOCH" Unavailable Yes None
        "The request names a leader epoch that the broker has not reached yet; try again."
    NotEnoughReplicas "NOT_ENOUGH_REPLICAS" Unavailable Yes None
        "Too few replicas are up to keep the record safe; nothing was appended."
    NotEnoughReplicasAfterAppend "NOT_ENOUGH_REPLICAS_AFTER_APPEND" Unavailable Yes Unknown
        "The record is appended, but too few replicas are up to keep it as safe as the topic \
         requires."

    // Topics and partitions.
    UnknownTopicOrPartition "UNKNOWN_TOPIC_OR_PARTITION" NotFound Yes None
        "No such topic or partition, or not known here yet; check the name, or create the topic."
    UnknownTopicId "UNKNOWN_TOPIC_ID" NotFound Yes None
        "No topic has this id, or it is not known here yet; it may have been deleted and made \
         again."
    TopicAlreadyExists "TOPIC_ALREADY_EXISTS" AlreadyExists No None
        "A topic of this name, or of one that differs only in '.' and '_', exists."
    InvalidTopic "INVALID_TOPIC" InvalidArgument No None
        "Topic names have 1 to 249 of the characters a-z A-Z 0-9 . _ - and are not '.' or '..'."
    InvalidPartitions "INVALID_PARTITIONS" InvalidArgument No None
        "The partition count is zero, above the limit, or lower than it already is."
    InvalidReplicationFactor "INVALID_REPLICATION_FACTOR" InvalidArgument No None
        "The replication factor is zero or larger than the number of brokers."
    InvalidReplicaAssignment "INVALID_REPLICA_ASSIGNMENT" InvalidArgument No None
        "A partition cannot have its replicas on these brokers; the message says why."
    ReassignmentInProgress "REASSIGNMENT_IN_PROGRESS" FailedPrecondition No None
        "The partition's replicas are being changed already; wait until that is over, or cancel it."
    NoReassignmentInProgress "NO_REASSIGNMENT_IN_PROGRESS" FailedPrecondition No None
        "No change of replicas is under way."
    InvalidConfig "INVALID_CONFIG" InvalidArgument No None
        "A config name is unknown or its value is out of range."

    // Producing.
    CorruptMessage "CORRUPT_MESSAGE" DataLoss Yes None
        "The batch arrived corrupt: its length or checksum does not fit its bytes."
    InvalidRecord "INVALID_RECORD" InvalidArgument No None
        "The batch or one of its records breaks a rule; the message says which."
    MessageTooLarge "MESSAGE_TOO_LARGE" ResourceExhausted No None
        "The batch or a part of a record is larger than allowed; see max.message.bytes."
    InvalidTimestamp "INVALID_TIMESTAMP" InvalidArgument No None
        "A timestamp is too far in the future, or not what the batch declares."
    OutOfOrderSequenceNumber "OUT_OF_ORDER_SEQUENCE_NUMBER" FailedPrecondition No None
        "The batch does not follow the producer's last batch in the partition; an earlier one is \
         missing."
    DuplicateSequenceNumber "DUPLICATE_SEQUENCE_NUMBER" AlreadyExists No Unknown
        "The batch was appended before, so long ago that its offset is no longer known."
    InvalidProducerEpoch "INVALID_PRODUCER_EPOCH" FailedPrecondition No None
        "A newer producer has taken over this producer id."
    UnknownProducerId "UNKNOWN_PRODUCER_ID" FailedPrecondition No None
        "The partition has forgotten this producer; its state expired."
    StorageError "STORAGE_ERROR" Unavailable Yes Unknown
        "The broker's disk failed; the record may or may not have been written."
    DiskFull "DISK_FULL" ResourceExhausted Yes None
        "The broker's disk is full down to its reserve; free space, or delete or trim topics."

    // Fetching.
    OffsetOutOfRange "OFFSET_OUT_OF_RANGE" OutOfRange No None
        "The offset lies before the first or after the last record of the partition."
    OffsetNotAvailable "OFFSET_NOT_AVAILABLE" Unavailable Yes None
        "The offset is not committed yet; try again."
    DataLoss "DATA_LOSS" DataLoss No None
        "Records at these offsets are corrupt and cannot be read; the message names the range."

    // Groups.
    CoordinatorNotAvailable "COORDINATOR_NOT_AVAILABLE" Unavailable Yes None
        "The group's coordinator is not available yet; try again."
    CoordinatorLoadInProgress "COORDINATOR_LOAD_IN_PROGRESS" Unavailable Yes None
        "The group's coordinator is still loading; try again."
    NotCoordinator "NOT_COORDINATOR" Unavailable Yes None
        "This broker does not coordinate the group; ask for the one that does."
    GroupIdNotFound "GROUP_ID_NOT_FOUND" NotFound No None
        "No group has this id."
    InvalidGroupId "INVALID_GROUP_ID" InvalidArgument No None
        "Group ids have 1 to 4,096 bytes and no control characters."
    NonEmptyGroup "NON_EMPTY_GROUP" FailedPrecondition No None
        "The group has members; stop them first."
    GroupMaxSizeReached "GROUP_MAX_SIZE_REACHED" ResourceExhausted No None
        "The group has reached its member limit."
    GroupSubscribedToTopic "GROUP_SUBSCRIBED_TO_TOPIC" FailedPrecondition No None
        "The group is subscribed to the topic; its offsets cannot be deleted."
    UnknownMemberId "UNKNOWN_MEMBER_ID" NotFound No None
        "The group does not know the member; join again."
    FencedMemberEpoch "FENCED_MEMBER_EPOCH" FailedPrecondition No None
        "The member's epoch is not the one the group gave it; join again."
    StaleMemberEpoch "STALE_MEMBER_EPOCH" FailedPrecondition Yes None
        "The member does not know its new epoch yet; send a heartbeat and try again."
    FencedInstanceId "FENCED_INSTANCE_ID" FailedPrecondition No None
        "Another member uses this instance id."
    UnreleasedInstanceId "UNRELEASED_INSTANCE_ID" FailedPrecondition Yes None
        "The member that used this instance id has not left yet."
    UnsupportedAssignor "UNSUPPORTED_ASSIGNOR" InvalidArgument No None
        "No such server-side assignor; use uniform, range or task."
    InvalidSessionTimeout "INVALID_SESSION_TIMEOUT" InvalidArgument No None
        "The session timeout is outside the bounds of the broker."
    OffsetMetadataTooLarge "OFFSET_METADATA_TOO_LARGE" ResourceExhausted No None
        "The text kept with a committed offset is longer than allowed."
    InconsistentGroupProtocol "INCONSISTENT_GROUP_PROTOCOL" FailedPrecondition No None
        "The group's members use another protocol; use theirs, stop them, or choose another group."
    IllegalGeneration "ILLEGAL_GENERATION" FailedPrecondition No None
        "The classic group is in another generation than the member; join again."
    RebalanceInProgress "REBALANCE_IN_PROGRESS" FailedPrecondition No None
        "The classic group is rebalancing; join again."

    // Queues.
    InvalidRecordState "INVALID_RECORD_STATE" FailedPrecondition No None
        "The member does not hold the record: its lock has ended, and it may be delivered again."
    QueueNotOpen "QUEUE_NOT_OPEN" Unavailable Yes None
        "The share group has no queue in this partition; join the group, and take from the \
         partitions that it assigns."

    // Schemas.
    InvalidSchema "INVALID_SCHEMA" InvalidArgument No None
        "The text is not a schema of its format, or what it refers to does not exist."
    IncompatibleSchema "INCOMPATIBLE_SCHEMA" FailedPrecondition No None
        "The schema may not follow the versions of its subject; the message says why."

    // Transactions.
    ConcurrentTransactions "CONCURRENT_TRANSACTIONS" Unavailable Yes None
        "The producer's previous transaction is still being completed; try again."
    ProducerFenced "PRODUCER_FENCED" FailedPrecondition No None
        "The producer's epoch is over: a newer producer took over, or the coordinator aborted its \
         transaction."
    TransactionAbortable "TRANSACTION_ABORTABLE" Aborted No None
        "The transaction cannot commit; abort it and run it again."
    InvalidTxnState "INVALID_TXN_STATE" FailedPrecondition No None
        "The request does not fit the state of the transaction; the message says why."
    InvalidProducerIdMapping "INVALID_PRODUCER_ID_MAPPING" FailedPrecondition No None
        "The producer id does not belong to this transactional id, or has expired; initialize the \
         producer again."
    InvalidTransactionTimeout "INVALID_TRANSACTION_TIMEOUT" InvalidArgument No None
        "The transaction timeout is outside the bounds of the broker."
    TransactionalIdNotFound "TRANSACTIONAL_ID_NOT_FOUND" NotFound No None
        "The coordinator knows no such transactional id or member."
    TransactionalIdAuthorizationFailed "TRANSACTIONAL_ID_AUTHORIZATION_FAILED"
        PermissionDenied No None
        "The principal may not use the transactional id."
    UnstableOffsetCommit "UNSTABLE_OFFSET_COMMIT" Unavailable Yes None
        "A transaction that commits this offset is not complete yet; try again."
}

impl Reason {
    /// The name on the wire, such as `NOT_LEADER_OR_FOLLOWER`.
    #[must_use]
    pub fn name(self) -> &'static str {
        self.entry().name
    }

    /// The gRPC status code that goes with it.
    #[must_use]
    pub fn code(self) -> Code {
        self.entry().code
    }

    /// Whether the same request can succeed when tried again, perhaps at another broker or after a
    /// wait.
    ///
    /// This says nothing of doing harm: an indefinite failure may only be retried by an idempotent
    /// producer.
    #[must_use]
    pub fn is_retriable(self) -> bool {
        self.entry().retry == Retry::Yes
    }

    /// Whether the request definitely had no effect: it is not in the log and never will be.
    #[must_use]
    pub fn is_definite(self) -> bool {
        self.entry().effect == Effect::None
    }

    /// One sentence for a person: what happened, or what to do.
    #[must_use]
    pub fn help(self) -> &'static str {
        self.entry().help
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A reason name that this version does not know.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("unknown error reason {0:?}")]
pub struct UnknownReason(pub String);

impl FromStr for Reason {
    type Err = UnknownReason;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        Self::ALL
            .iter()
            .copied()
            .find(|reason| reason.name() == name)
            .ok_or_else(|| UnknownReason(name.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn names_are_unique_stable_and_fit_error_info() {
        let names: HashSet<_> = Reason::ALL.iter().map(|reason| reason.name()).collect();
        assert_eq!(names.len(), Reason::ALL.len());
        for reason in Reason::ALL {
            let name = reason.name();
            assert!(name.len() <= 63, "{name}");
            assert!(
                name.bytes().all(|b| b.is_ascii_uppercase() || b == b'_'),
                "{name}"
            );
            assert_eq!(name.parse(), Ok(*reason));
            let camel_case = format!("{reason:?}").to_uppercase();
            assert_eq!(name.replace('_', ""), camel_case);
        }
        assert!("NO_SUCH_REASON".parse::<Reason>().is_err());
    }

    #[test]
    fn help_is_one_sentence() {
        for reason in Reason::ALL {
            let help = reason.help();
            assert!(help.starts_with(char::is_uppercase), "{reason}: {help}");
            assert!(help.ends_with('.') && help.len() < 120, "{reason}: {help}");
        }
    }

    /// A generic gRPC client retries on the code alone, so code and reason must not disagree.
    #[test]
    fn codes_agree_with_retry_and_effect() {
        for reason in Reason::ALL {
            match reason.code() {
                Code::Unavailable | Code::DeadlineExceeded => {
                    assert!(reason.is_retriable(), "{reason}");
                }
                Code::InvalidArgument
                | Code::PermissionDenied
                | Code::Unauthenticated
                | Code::Unimplemented
                | Code::OutOfRange => {
                    assert!(!reason.is_retriable() && reason.is_definite(), "{reason}");
                }
                Code::Ok | Code::Unknown | Code::Cancelled => panic!("{reason}"),
                _ => {}
            }
        }
    }

    #[test]
    fn exactly_these_leave_the_effect_unknown() {
        let unknown: Vec<_> = Reason::ALL
            .iter()
            .filter(|reason| !reason.is_definite())
            .map(|reason| reason.name())
            .collect();
        assert_eq!(
            unknown,
            [
                "UNKNOWN_SERVER_ERROR",
                "NETWORK_EXCEPTION",
                "REQUEST_TIMED_OUT",
                "SESSION_EXPIRED",
                "NOT_ENOUGH_REPLICAS_AFTER_APPEND",
                "DUPLICATE_SEQUENCE_NUMBER",
                "STORAGE_ERROR",
            ]
        );
    }

    fn table() -> String {
        let mut table = "| reason | gRPC status | try again? | surely no effect? | what it means \
            |\n|---|---|---|---|---|\n"
            .to_owned();
        let or_no = |is_so| if is_so { "yes" } else { "no" };
        for reason in Reason::ALL {
            let row = [
                format!("`{reason}`"),
                format!("{:?}", reason.code()),
                or_no(reason.is_retriable()).to_owned(),
                or_no(reason.is_definite()).to_owned(),
                reason.help().to_owned(),
            ];
            table += &format!("| {} |\n", row.join(" | "));
        }
        table
    }

    #[test]
    fn the_documentation_lists_every_reason() {
        highwater_testscript::pages::assert_section(
            "docs/reference/protocol.md",
            "reasons",
            &table(),
        );
    }
}
