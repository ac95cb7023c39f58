//! Maps Rust values to protobuf messages and back.
//!
//! [`Wire<M>`](Wire) says that a value is written as the protobuf type `M`. This module implements
//! it for scalars, ids, durations and collections. Other types get both directions from one row of
//! a table:
//!
//! | macro | Rust | protobuf |
//! |---|---|---|
//! | [`records!`] | struct | message |
//! | [`variants!`] | enum with data | `oneof` |
//! | [`enumerations!`] | enum without data | enum |
//! | [`integers!`] | newtype over an integer | that integer |
//!
//! A type whose message has another shape, or needs validation, implements [`Wire`] by hand.

mod collections;
mod required;
mod scalars;
mod tables;
#[cfg(test)]
mod tests;

pub use collections::Pair;

#[doc(inline)]
pub use crate::{enumerations, integers, records, variants};

/// A value that is written as the protobuf type `M`. A value may have several such types.
pub trait Wire<M>: Sized {
    /// Converts the value to its protobuf type.
    fn encode(&self) -> M;

    /// Converts the protobuf type to a value.
    ///
    /// # Errors
    /// A text that says which field is missing or malformed.
    fn decode(message: M) -> Result<Self, String>;
}

/// A field adapter for a nested message that counts as empty if it is absent.
pub mod or_default {
    use super::Wire;

    /// Always writes the message.
    pub fn encode<T: Wire<M>, M>(value: &T) -> Option<M> {
        Some(value.encode())
    }

    /// Decodes the message, or an empty message if it is absent.
    pub fn decode<T: Wire<M>, M: Default>(message: Option<M>) -> Result<T, String> {
        T::decode(message.unwrap_or_default())
    }
}

/// A field adapter for a nested message that is left out while the value is the default.
pub mod omit_default {
    use super::Wire;

    pub use super::or_default::decode;

    /// Writes the message unless the value is the default.
    pub fn encode<T: Wire<M> + Default + PartialEq, M>(value: &T) -> Option<M> {
        if *value == T::default() {
            return None;
        }
        Some(value.encode())
    }
}

/// A field adapter for an `Option` whose `None` is written as zero, empty text or empty bytes.
pub mod zero_as_none {
    use super::Wire;

    /// Writes `None` as the default of the protobuf type.
    pub fn encode<T: Wire<M>, M: Default>(value: &Option<T>) -> M {
        match value {
            Some(value) => value.encode(),
            None => M::default(),
        }
    }

    /// Reads the default of the protobuf type as `None`.
    pub fn decode<T: Wire<M>, M: Default + PartialEq>(field: M) -> Result<Option<T>, String> {
        if field == M::default() {
            return Ok(None);
        }
        Ok(Some(T::decode(field)?))
    }
}

/// A field adapter for a newtype of a crate that does not know [`Wire`], such as the offsets and
/// terms of storage. It converts with `From`.
pub mod newtype {
    /// Unwraps the value.
    pub fn encode<T: Copy + Into<M>, M>(value: &T) -> M {
        (*value).into()
    }

    /// Wraps the field, which never fails.
    pub fn decode<T: From<M>, M>(field: M) -> Result<T, String> {
        Ok(field.into())
    }
}

/// An adapter for a partition that its message holds in two fields: the topic id and the number.
pub mod flat_partition {
    use bytes::Bytes;

    use super::Wire;
    use crate::{PartitionIndex, TopicId, TopicIdPartition};

    /// Returns both fields.
    pub fn encode(partition: &TopicIdPartition) -> (Bytes, u32) {
        (partition.topic.encode(), partition.index.0)
    }

    /// Fails if the topic id does not have 16 bytes.
    pub fn decode(topic_id: Bytes, index: u32) -> Result<TopicIdPartition, String> {
        Ok(TopicIdPartition {
            topic: TopicId::decode(topic_id)?,
            index: PartitionIndex(index),
        })
    }
}
