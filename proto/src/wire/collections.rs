//! The protobuf types of options, pointers, lists, sets and maps.
//!
//! These functions are compiled once for each element type. They use plain loops, because
//! collecting an iterator into a `Result` generates several times as much code.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::Wire;
use crate::internal::v1 as internal;

impl<T: Wire<M>, M> Wire<Option<M>> for Option<T> {
    fn encode(&self) -> Option<M> {
        self.as_ref().map(T::encode)
    }

    fn decode(message: Option<M>) -> Result<Self, String> {
        match message {
            Some(message) => Ok(Some(T::decode(message)?)),
            None => Ok(None),
        }
    }
}

impl<T: Wire<M>, M> Wire<M> for Arc<T> {
    fn encode(&self) -> M {
        T::encode(self)
    }

    fn decode(message: M) -> Result<Self, String> {
        Ok(Self::new(T::decode(message)?))
    }
}

impl<T: Wire<M>, M> Wire<M> for Box<T> {
    fn encode(&self) -> M {
        T::encode(self)
    }

    fn decode(message: M) -> Result<Self, String> {
        Ok(Self::new(T::decode(message)?))
    }
}

impl<T: Wire<M>, M> Wire<Vec<M>> for Vec<T> {
    fn encode(&self) -> Vec<M> {
        let mut messages = Vec::with_capacity(self.len());
        for value in self {
            messages.push(value.encode());
        }
        messages
    }

    fn decode(messages: Vec<M>) -> Result<Self, String> {
        let mut values = Self::with_capacity(messages.len());
        for message in messages {
            values.push(T::decode(message)?);
        }
        Ok(values)
    }
}

/// A sorted list, so that equal sets give equal bytes.
impl<T: Wire<M> + Ord, M> Wire<Vec<M>> for BTreeSet<T> {
    fn encode(&self) -> Vec<M> {
        let mut messages = Vec::with_capacity(self.len());
        for value in self {
            messages.push(value.encode());
        }
        messages
    }

    fn decode(messages: Vec<M>) -> Result<Self, String> {
        let mut values = Self::new();
        for message in messages {
            values.insert(T::decode(message)?);
        }
        Ok(values)
    }
}

/// A list of entries, sorted by key. If a key is repeated, its last value counts.
impl<K, V, M> Wire<Vec<M>> for BTreeMap<K, V>
where
    K: Wire<M::Key> + Ord,
    V: Wire<M::Value>,
    M: Pair,
{
    fn encode(&self) -> Vec<M> {
        let mut entries = Vec::with_capacity(self.len());
        for (key, value) in self {
            entries.push(M::join(key.encode(), value.encode()));
        }
        entries
    }

    fn decode(entries: Vec<M>) -> Result<Self, String> {
        let mut map = Self::new();
        for entry in entries {
            let (key, value) = entry.split();
            map.insert(K::decode(key)?, V::decode(value)?);
        }
        Ok(map)
    }
}

/// A protobuf `map`. Its order is random, so stored messages use lists of entries instead.
impl Wire<HashMap<String, String>> for BTreeMap<String, String> {
    fn encode(&self) -> HashMap<String, String> {
        self.clone().into_iter().collect()
    }

    fn decode(map: HashMap<String, String>) -> Result<Self, String> {
        Ok(map.into_iter().collect())
    }
}

impl<K: Wire<M::Key>, V: Wire<M::Value>, M: Pair> Wire<M> for (K, V) {
    fn encode(&self) -> M {
        M::join(self.0.encode(), self.1.encode())
    }

    fn decode(entry: M) -> Result<Self, String> {
        let (key, value) = entry.split();
        Ok((K::decode(key)?, V::decode(value)?))
    }
}

impl Wire<internal::LaterChunks> for Range<u64> {
    fn encode(&self) -> internal::LaterChunks {
        internal::LaterChunks {
            start_offset: self.start,
            end_offset: self.end,
        }
    }

    fn decode(chunks: internal::LaterChunks) -> Result<Self, String> {
        Ok(chunks.start_offset..chunks.end_offset)
    }
}

/// A message that consists of a key and a value. In Rust it is a tuple or an entry of a map.
pub trait Pair {
    /// The type of the key.
    type Key;
    /// The type of the value.
    type Value;

    /// Builds the message from its key and value.
    fn join(key: Self::Key, value: Self::Value) -> Self;

    /// Takes the message apart.
    fn split(self) -> (Self::Key, Self::Value);
}

/// Messages of two fields: the key and the value.
macro_rules! pairs {
    ($($message:path { $key:ident: $key_type:ty, $value:ident: $value_type:ty })+) => {$(
        impl Pair for $message {
            type Key = $key_type;
            type Value = $value_type;

            #[inline]
            fn join($key: $key_type, $value: $value_type) -> Self {
                Self { $key, $value }
            }

            #[inline]
            fn split(self) -> ($key_type, $value_type) {
                (self.$key, self.$value)
            }
        }
    )+};
}

pairs! {
    crate::v1::DroppedPoints { cluster_id: String, count: u64 }
    internal::AwaitedBatch { partition: Option<internal::PartitionOfTopic>, next_sequence: i32 }
    internal::ClassicAssignment { member_id: String, assignment: Bytes }
    internal::ClassicPendingId { member_id: String, session_timeout_ms: u32 }
    internal::ConfigValue { name: String, value: String }
    internal::Inheritance { cluster_id: Bytes, owned_below: u64 }
    internal::OpenInPartition {
        producer: Option<internal::TransactionProducer>,
        partition: Option<internal::PartitionOfTopic>
    }
    internal::PrunedTopic { topic_id: Bytes, since: u64 }
    internal::RetiredDirectory { incarnation_id: Bytes, broker_id: u32 }
    internal::SeenTopic { topic_id: Bytes, partitions: u32 }
    internal::StateCopy { partition: u32, lag_class: u32 }
    internal::Tenure { first_number: u64, tenure: u64 }
}

/// Messages with one field for the key. The value is the rest of the message, so its row in
/// [`records!`](super::records) ignores that field.
macro_rules! keyed {
    ($($message:path { $key:ident: $key_type:ty })+) => {$(
        impl Pair for $message {
            type Key = $key_type;
            type Value = Self;

            #[inline]
            fn join(key: $key_type, mut value: Self) -> Self {
                value.$key = key;
                value
            }

            #[inline]
            fn split(mut self) -> ($key_type, Self) {
                (std::mem::take(&mut self.$key), self)
            }
        }
    )+};
}

keyed! {
    internal::DroppedQueue { group: String }
    internal::MemberHeldSet { member_id: String }
    internal::MemberStage { name: String }
    internal::RemovedReplica { replica_id: u64 }
    internal::SuspectPartition { group_id: u64 }
}

/// The key is the partition. The value is the rest of the message, as for the messages above.
impl Pair for internal::KeptOffset {
    type Key = internal::PartitionOfTopic;
    type Value = Self;

    #[inline]
    fn join(key: Self::Key, value: Self) -> Self {
        Self {
            topic_id: key.topic_id,
            partition: key.partition,
            ..value
        }
    }

    #[inline]
    fn split(mut self) -> (Self::Key, Self) {
        let key = internal::PartitionOfTopic {
            topic_id: std::mem::take(&mut self.topic_id),
            partition: self.partition,
        };
        (key, self)
    }
}

/// The key is the partition, and the value is the epoch in which the member got it.
impl Pair for internal::HeldPartition {
    type Key = internal::PartitionOfTopic;
    type Value = u64;

    #[inline]
    fn join(key: Self::Key, since_epoch: u64) -> Self {
        Self {
            topic_id: key.topic_id,
            partition: key.partition,
            since_epoch,
        }
    }

    #[inline]
    fn split(self) -> (Self::Key, u64) {
        let key = internal::PartitionOfTopic {
            topic_id: self.topic_id,
            partition: self.partition,
        };
        (key, self.since_epoch)
    }
}
