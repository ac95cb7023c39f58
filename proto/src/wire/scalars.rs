//! The protobuf types of numbers, text, bytes, ids and durations.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use uuid::Uuid;

use super::{Wire, integers};
use crate::{BrokerId, Offset, PartitionIndex, ProducerId, ReplicaId, Sequence, TopicId};

macro_rules! unchanged {
    ($($value:ty),+) => {$(
        impl Wire<Self> for $value {
            #[inline]
            fn encode(&self) -> Self {
                Clone::clone(self)
            }

            #[inline]
            fn decode(field: Self) -> Result<Self, String> {
                Ok(field)
            }
        }
    )+};
}

unchanged!(bool, i32, i64, u32, u64, f64, String, Bytes);

integers!(
    BrokerId(u32),
    Offset(u64),
    PartitionIndex(u32),
    ProducerId(i64),
    ReplicaId(u64),
    Sequence(i32)
);

impl Wire<String> for Arc<str> {
    fn encode(&self) -> String {
        String::from(&**self)
    }

    fn decode(text: String) -> Result<Self, String> {
        Ok(text.into())
    }
}

impl Wire<Bytes> for Vec<u8> {
    fn encode(&self) -> Bytes {
        Bytes::copy_from_slice(self)
    }

    fn decode(bytes: Bytes) -> Result<Self, String> {
        Ok(bytes.to_vec())
    }
}

impl Wire<Bytes> for Uuid {
    fn encode(&self) -> Bytes {
        Bytes::copy_from_slice(self.as_bytes())
    }

    fn decode(bytes: Bytes) -> Result<Self, String> {
        Self::from_slice(&bytes).map_err(|_| format!("a UUID has {} bytes", bytes.len()))
    }
}

impl Wire<Bytes> for TopicId {
    fn encode(&self) -> Bytes {
        self.0.encode()
    }

    fn decode(bytes: Bytes) -> Result<Self, String> {
        Self::from_slice(&bytes).ok_or_else(|| format!("a topic id has {} bytes", bytes.len()))
    }
}

/// Whole milliseconds. A longer duration than the field can hold is written as its maximum.
impl Wire<u64> for Duration {
    fn encode(&self) -> u64 {
        self.as_millis().try_into().unwrap_or(u64::MAX)
    }

    fn decode(ms: u64) -> Result<Self, String> {
        Ok(Self::from_millis(ms))
    }
}

/// As for `u64`.
impl Wire<u32> for Duration {
    fn encode(&self) -> u32 {
        self.as_millis().try_into().unwrap_or(u32::MAX)
    }

    fn decode(ms: u32) -> Result<Self, String> {
        Ok(Self::from_millis(ms.into()))
    }
}
