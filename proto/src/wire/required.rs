//! The nested messages of transactions and queues. Each type maps to its message, and also to an
//! `Option` of the message for a field that must be present.

use super::Wire;
use crate::TopicIdPartition;
use crate::internal::v1 as wire;
use crate::queue::Control;
use crate::transaction::{Marker, Producer, decode_partition};

macro_rules! required {
    ($($value:ty as $message:ty: $encode:expr, $decode:expr;)+) => {$(
        impl Wire<$message> for $value {
            fn encode(&self) -> $message {
                let encode: fn(&Self) -> $message = $encode;
                encode(self)
            }

            fn decode(message: $message) -> Result<Self, String> {
                $decode(Some(message))
            }
        }

        impl Wire<Option<$message>> for $value {
            fn encode(&self) -> Option<$message> {
                Some(Wire::<$message>::encode(self))
            }

            fn decode(message: Option<$message>) -> Result<Self, String> {
                $decode(message)
            }
        }
    )+};
}

required! {
    Control as wire::QueueControl: |control| control.into(), Control::decode;
    Marker as wire::TransactionMarker: |&marker| marker.into(), Marker::decode;
    Producer as wire::TransactionProducer: |&producer| producer.into(), Producer::decode;
    TopicIdPartition as wire::PartitionOfTopic: |&partition| partition.into(), decode_partition;
}
