//! What can go wrong, and whether trying again is safe.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use highwater_proto::batch;
use highwater_proto::{ApiError, Offset, Reason};

use crate::TlsProblem;

/// Why an operation failed, and whether to try it again.
///
/// The client retries until a timeout whenever that is safe, so the program does not see brief
/// failures. Three methods apply to every variant:
///
/// - [`Error::is_retriable`]: Can the same call succeed later?
/// - [`Error::is_definite`]: Did the call certainly have no effect, so that a second one does
///   nothing twice?
/// - [`Error::reason`]: Which of the documented reasons is it, such as `TOPIC_ALREADY_EXISTS`?
///
/// ```no_run
/// # async fn example(client: highwater_client::Client) -> Result<(), highwater_client::Error> {
/// use highwater_client::{NewTopic, Reason};
///
/// match client.admin().create_topic(NewTopic::new("orders")).await {
///     Ok(created) => println!("created with {} partitions", created.partitions),
///     Err(error) if error.reason() == Reason::TopicAlreadyExists => println!("already there"),
///     Err(error) if error.is_retriable() => println!("try again later: {error}"),
///     Err(error) => return Err(error),
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The broker refused the request, or the connection to it failed.
    #[error(transparent)]
    Api(#[from] ApiError),

    /// No broker could be reached.
    #[error(
        "cannot reach a broker at {addresses}: {problem}. Is one running there? `highwater dev` \
         starts one"
    )]
    Connect {
        /// The addresses tried, separated by commas.
        addresses: String,
        /// What went wrong at the last one.
        problem: String,
    },

    /// A broker was reached, but no TLS connection could be established.
    #[error("cannot talk to the broker at {addresses}: {problem}")]
    Tls {
        /// The addresses tried, separated by commas.
        addresses: String,
        /// What went wrong at the last one.
        problem: TlsProblem,
    },

    /// A record was not acknowledged within the producer's delivery timeout.
    #[error(
        "the record was not acknowledged within {} s ({})",
        waited.as_secs_f64(),
        if *maybe_stored { "it may be stored" } else { "it is not stored" }
    )]
    DeliveryTimeout {
        /// The delivery timeout.
        waited: Duration,
        /// Whether the record may be stored anyway, because the outcome of an attempt is unknown.
        maybe_stored: bool,
        /// Why the last attempt failed.
        #[source]
        last: Option<ApiError>,
    },

    /// The broker refused a record, and trying again cannot help.
    #[error(
        "the record was refused{}: {source}",
        if *maybe_stored { ", though an earlier attempt may have stored it" } else { "" }
    )]
    Delivery {
        /// Whether the record may be stored anyway, because the outcome of an earlier attempt is
        /// unknown.
        maybe_stored: bool,
        /// Why.
        source: ApiError,
    },

    /// The record cannot be put into a batch.
    #[error("the record cannot be sent: {0}")]
    Record(Arc<batch::Error>),

    /// A batch of records cannot be read: its producer encoded it wrongly, it is damaged, or it
    /// takes more memory than allowed. All records before `offset` were delivered. To continue
    /// after the batch, seek to the end of
    /// [`Error::unreadable`], or build the consumer with
    /// [`ConsumerBuilder::skip_unreadable`](crate::ConsumerBuilder::skip_unreadable).
    #[error("partition {partition} of topic {topic} cannot be read at offset {offset}: {problem}")]
    BadBatch {
        /// Topic.
        topic: Arc<str>,
        /// Partition.
        partition: u32,
        /// The first offset that cannot be read.
        offset: Offset,
        /// What is wrong with the batch.
        #[source]
        problem: Arc<batch::Error>,
    },

    /// The part of a request that concerns one partition failed.
    #[error("partition {partition} of topic {topic}: {source}")]
    Partition {
        /// Topic.
        topic: Arc<str>,
        /// Partition.
        partition: u32,
        /// Why.
        source: ApiError,
    },

    /// The transaction is aborted, for this cause. The producer can begin the next one.
    #[error("the transaction was aborted: {0}")]
    Aborted(Arc<Error>),

    /// A transactional producer cannot continue, usually because another one took over its id or
    /// its member was removed from the group. A commit that was in flight may have succeeded.
    #[error("the producer cannot run any more transactions: {0}")]
    Fenced(Arc<Error>),

    /// A setting is out of range, or contradicts another one.
    #[error("{name}: {problem}")]
    Config {
        /// Name of the setting.
        name: &'static str,
        /// What is wrong with it.
        problem: String,
    },

    /// The partition is not assigned to this consumer.
    #[error("partition {partition} of topic {topic} is not assigned to this consumer")]
    NotAssigned {
        /// Topic.
        topic: Arc<str>,
        /// Partition.
        partition: u32,
    },

    /// The producer or consumer was closed, or the Tokio runtime that built it has ended.
    #[error(
        "the producer or consumer was closed, or the Tokio runtime that built it has ended; build \
         a new one"
    )]
    Closed,

    /// [`Producer::try_send`](crate::Producer::try_send) found the buffer full.
    #[error("the producer's buffer is full, and the record was not sent; try again later")]
    BufferFull,

    /// A value cannot be turned into bytes.
    #[error("the value cannot be encoded: {0}")]
    Encode(#[source] Arc<dyn std::error::Error + Send + Sync>),

    /// A record does not hold what the program expects.
    #[error(
        "the record at offset {offset} of partition {partition} of topic {topic} cannot be \
         decoded: {source}"
    )]
    Decode {
        /// Topic.
        topic: Arc<str>,
        /// Partition.
        partition: u32,
        /// The offset of the record.
        offset: u64,
        /// Why.
        source: Arc<dyn std::error::Error + Send + Sync>,
    },

    /// The function given to [`start_at`](crate::GroupConsumerBuilder::start_at) failed. The next
    /// `recv` calls it again.
    #[error("cannot look up where to start in partition {partition} of topic {topic}: {source}")]
    StartLookup {
        /// Topic.
        topic: Arc<str>,
        /// Partition.
        partition: u32,
        /// The function's error.
        source: Arc<dyn std::error::Error + Send + Sync>,
    },
}

impl Error {
    /// Whether the same operation can succeed if it is tried again later.
    #[must_use]
    pub fn is_retriable(&self) -> bool {
        match self {
            Self::Api(error)
            | Self::Delivery { source: error, .. }
            | Self::Partition { source: error, .. } => error.is_retriable(),
            Self::Aborted(cause) => match cause.reason() {
                Reason::TransactionAbortable => true,
                // Running the transaction again does not correct a name.
                Reason::UnknownTopicOrPartition => false,
                _ => cause.is_retriable(),
            },
            Self::Fenced(_) => false,
            Self::Tls { problem, .. } => {
                matches!(problem, TlsProblem::NotYetValid | TlsProblem::Other(_))
            }
            Self::Connect { .. }
            | Self::DeliveryTimeout { .. }
            | Self::BufferFull
            | Self::StartLookup { .. } => true,
            Self::Encode(_)
            | Self::Decode { .. }
            | Self::Record(_)
            | Self::BadBatch { .. }
            | Self::Config { .. }
            | Self::NotAssigned { .. }
            | Self::Closed => false,
        }
    }

    /// Whether the operation certainly had no effect. If not, trying again may do it twice: store a
    /// record a second time, for example.
    #[must_use]
    pub fn is_definite(&self) -> bool {
        match self {
            Self::Api(error) | Self::Partition { source: error, .. } => error.is_definite(),
            Self::Aborted(_) => true,
            Self::Fenced(_) => false,
            Self::Delivery { maybe_stored, .. } | Self::DeliveryTimeout { maybe_stored, .. } => {
                !maybe_stored
            }
            Self::Closed => false,
            Self::Connect { .. }
            | Self::Tls { .. }
            | Self::Record(_)
            | Self::BadBatch { .. }
            | Self::Config { .. }
            | Self::BufferFull
            | Self::Encode(_)
            | Self::Decode { .. }
            | Self::StartLookup { .. }
            | Self::NotAssigned { .. } => true,
        }
    }

    /// The stable name of the cause. An error that arises in the client has the reason that a
    /// broker would give.
    #[must_use]
    pub fn reason(&self) -> Reason {
        match self {
            Self::Api(error)
            | Self::Delivery { source: error, .. }
            | Self::Partition { source: error, .. } => error.reason,
            Self::Aborted(cause) | Self::Fenced(cause) => cause.reason(),
            Self::Connect { .. } | Self::Tls { .. } => Reason::BrokerNotAvailable,
            Self::DeliveryTimeout { .. } => Reason::RequestTimedOut,
            Self::Record(error) => error.reason(),
            Self::BadBatch { .. } => Reason::DataLoss,
            Self::Config { .. } => Reason::InvalidConfig,
            Self::NotAssigned { .. } => Reason::InvalidRequest,
            Self::Closed => Reason::ShuttingDown,
            Self::BufferFull => Reason::Throttled,
            Self::Encode(_) | Self::Decode { .. } => Reason::InvalidRecord,
            Self::StartLookup { .. } => Reason::UnknownServerError,
        }
    }

    /// The offsets of the unreadable batch, for [`Error::BadBatch`]. A
    /// [`Consumer::seek`](crate::Consumer::seek) to the end of the range continues after the batch.
    #[must_use]
    pub fn unreadable(&self) -> Option<Range<Offset>> {
        match self {
            Self::BadBatch { problem, .. } => match **problem {
                batch::Error::Unreadable { first, next, .. } => Some(first..next),
                _ => None,
            },
            _ => None,
        }
    }

    pub(crate) fn config(name: &'static str, problem: impl Into<String>) -> Self {
        Self::Config {
            name,
            problem: problem.into(),
        }
    }
}

impl From<tonic::Status> for Error {
    fn from(status: tonic::Status) -> Self {
        Self::Api(ApiError::from(status))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timeout_says_whether_the_record_may_be_stored() {
        let timeout = |maybe_stored| Error::DeliveryTimeout {
            waited: Duration::from_secs(120),
            maybe_stored,
            last: None,
        };
        assert!(!timeout(true).is_definite() && timeout(false).is_definite());
        assert!(timeout(true).to_string().contains("may be stored"));
        assert!(timeout(false).to_string().contains("120 s"));
    }

    #[test]
    fn a_wrong_certificate_is_not_worth_another_try() {
        let tls = |problem| Error::Tls {
            addresses: "a:1".into(),
            problem,
        };
        assert!(!tls(TlsProblem::Untrusted).is_retriable());
        assert!(tls(TlsProblem::NotYetValid).is_retriable());
    }

    #[test]
    fn errors_of_brokers_keep_their_judgement() {
        for reason in Reason::ALL {
            let error = Error::from(ApiError::new(*reason, "x").into_status());
            assert_eq!(error.reason(), *reason);
            assert_eq!(error.is_retriable(), reason.is_retriable());
            assert_eq!(error.is_definite(), reason.is_definite());
        }
    }
}
