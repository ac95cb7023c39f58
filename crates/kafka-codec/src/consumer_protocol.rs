//! What consumers tell each other in JoinGroup and SyncGroup, where the protocol's type is
//! `consumer`.
//!
//! It is opaque to the broker but for the topics that a group reads: their offsets are neither
//! deleted nor forgotten. Later versions only add fields, so that the first ones are enough.

use bytes::Bytes;

use crate::decode::{Decode, DecodeError, DecodeNullable, Reader};
use crate::encode::{Encode, EncodeError, Writer};

/// The protocol type of groups of consumers.
pub const PROTOCOL_TYPE: &str = "consumer";

structs! {
    [all()] [all()]
    /// The metadata of a member that joins.
    ConsumerProtocolSubscription {
        /// Of this struct, beginning with 0.
        version: i16,
        /// What the member subscribes to.
        topics: Vec<String>,
    }
    /// A member's assignment.
    ConsumerProtocolAssignment {
        /// Of this struct, beginning with 0.
        version: i16,
        /// The partitions by their topics.
        assigned_partitions: Vec<ConsumerProtocolTopicPartitions>,
    }
    /// Partitions of a topic.
    ConsumerProtocolTopicPartitions {
        /// The topic's name.
        topic: String,
        /// The numbers of its partitions.
        partitions: Vec<i32>,
    }
}

impl ConsumerProtocolSubscription {
    /// The bytes of version 0 with these topics and without user data.
    ///
    /// # Errors
    /// If a name is too long for the protocol.
    pub fn bytes_of(topics: Vec<String>) -> Result<Bytes, EncodeError> {
        without_user_data(&Self { version: 0, topics })
    }

    /// Reads the beginning of a member's metadata, with `budget` bytes of memory.
    ///
    /// # Errors
    /// If that is malformed.
    pub fn decode_prefix(metadata: Bytes, budget: usize) -> Result<Self, DecodeError> {
        Self::decode(&mut Reader::new(metadata, 0, false, budget))
    }
}

/// What follows the topics in a member's metadata.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SubscriptionRest {
    /// What the member's assignor adds.
    pub user_data: Bytes,
    /// The partitions that it goes on reading during a rebalance; none before version 1.
    pub owned_partitions: Vec<ConsumerProtocolTopicPartitions>,
}

impl ConsumerProtocolSubscription {
    /// As [`decode_prefix`](Self::decode_prefix), with the fields that follow.
    ///
    /// # Errors
    /// If one is malformed.
    pub fn decode_with_rest(
        metadata: Bytes,
        budget: usize,
    ) -> Result<(Self, SubscriptionRest), DecodeError> {
        let reader = &mut Reader::new(metadata, 0, false, budget);
        let prefix = Self::decode(reader)?;
        let rest = SubscriptionRest {
            user_data: Bytes::decode_nullable(reader)?.unwrap_or_default(),
            owned_partitions: match prefix.version {
                ..1 => Vec::new(),
                _ => Vec::decode(reader)?,
            },
        };
        Ok((prefix, rest))
    }
}

impl ConsumerProtocolAssignment {
    /// The bytes of version 0 with these topics and without user data.
    ///
    /// # Errors
    /// If a name is too long for the protocol.
    pub fn bytes_of(topics: Vec<ConsumerProtocolTopicPartitions>) -> Result<Bytes, EncodeError> {
        without_user_data(&Self {
            version: 0,
            assigned_partitions: topics,
        })
    }

    /// Reads the beginning of a member's assignment, with `budget` bytes of memory.
    ///
    /// # Errors
    /// If that is malformed.
    pub fn decode_prefix(assignment: Bytes, budget: usize) -> Result<Self, DecodeError> {
        Self::decode(&mut Reader::new(assignment, 0, false, budget))
    }
}

fn without_user_data(prefix: &impl Encode) -> Result<Bytes, EncodeError> {
    let mut writer = Writer::new(0, false);
    prefix.encode(&mut writer);
    Bytes::new().encode(&mut writer);
    // The writer makes a frame, which starts with its size.
    Ok(Bytes::from(writer.finish()?.concat()).slice(size_of::<i32>()..))
}
