//! Which partitions a member gets, gives away and loses.

use std::sync::Arc;

use highwater_proto::TopicPartition;

use super::membership::Owned;

/// A partition of a topic: another name for [`TopicPartition`].
pub type GroupPartition = TopicPartition;

impl From<&Owned> for TopicPartition {
    fn from(owned: &Owned) -> Self {
        Self {
            topic: Arc::clone(&owned.topic),
            partition: owned.partition,
        }
    }
}

/// A change of the partitions that a member of a consumer group owns.
///
/// [`GroupConsumerBuilder::on_rebalance`](crate::GroupConsumerBuilder::on_rebalance) reports each
/// change to the program. Use it to load state for new partitions, and to store and commit it
/// before they go to another member:
///
/// ```
/// use highwater_client::Rebalance;
///
/// fn describe(rebalance: &Rebalance) -> String {
///     match rebalance {
///         Rebalance::Assigned(partitions) => format!("{} more to read", partitions.len()),
///         Rebalance::Revoked(partitions) => format!("{} to finish and commit", partitions.len()),
///         Rebalance::Lost(partitions) => format!("{} to forget", partitions.len()),
///     }
/// }
/// # assert_eq!(describe(&Rebalance::Assigned(vec![])), "0 more to read");
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Rebalance {
    /// The member starts to read these partitions, in addition to those it has.
    Assigned(Vec<GroupPartition>),
    /// The member is about to give these partitions away, because of a rebalance or because it is
    /// being closed. No other member reads them until the listener has returned and its commits,
    /// and the automatic commit, are done.
    ///
    /// If the group has already removed the member, those commits are refused, and
    /// [`Rebalance::Lost`] follows for the same partitions.
    Revoked(Vec<GroupPartition>),
    /// The group removed the member, and others may already read these partitions. Nothing can be
    /// committed for them any more; the new owners read again what was not committed.
    Lost(Vec<GroupPartition>),
}
