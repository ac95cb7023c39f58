//! Maps the controller's values to the protobuf messages of its log, snapshots and peer requests.
//!
//! One table defines both directions ([`records!`], [`variants!`]). Lists are sorted, so that equal
//! values give equal bytes.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use highwater_consensus::{GroupId, ReplicaId};
use highwater_proto::internal::v1 as wire;
use highwater_proto::{BrokerId, PartitionIndex, ProducerId, TopicId};
use highwater_topic::config_keys::Overrides;
use uuid::Uuid;

use super::encoding::{
    decode_broker, decode_overrides, decode_partition, decode_recovery, decode_replicas,
    decode_state, decode_topic, decode_uuid, encode_broker, encode_overrides, encode_partition,
    encode_recovery, encode_replicas, encode_state, encode_topic, encode_uuid,
};
use super::image::{Broker, BrokerState, Topic};
use super::partition::{Partition, Recovery, ReplicaAssignment};

/// A value with its form in messages.
pub(super) trait Codec: Sized {
    /// Its type in the message.
    type Wire;

    fn encode(&self) -> Self::Wire;

    /// The error says what is wrong with it.
    fn decode(wire: Self::Wire) -> Result<Self, String>;
}

/// Structs: each field of ours with the message's name for it. Fields after `without` are not sent,
/// and are empty when decoded.
macro_rules! records {
    ($($record:ident as $message:ident {
        $($field:ident: $name:ident),* $(; without $($absent:ident),+)?
    })+) => {$(
        impl $crate::codec::Codec for $record {
            type Wire = wire::$message;

            fn encode(&self) -> wire::$message {
                wire::$message {
                    $($name: $crate::codec::Codec::encode(&self.$field),)*
                }
            }

            fn decode(message: wire::$message) -> Result<Self, String> {
                Ok(Self {
                    $($field: $crate::codec::Codec::decode(message.$name)?,)*
                    $($($absent: Default::default(),)+)?
                })
            }
        }
    )+};
}

/// Enums: each variant with its message of the same name. `as` names the message of a variant with
/// fields; one with a single value has the message of that. `!` marks what is not sent.
macro_rules! variants {
    ($kind:ident as $wire:ident {
        $($variant:ident
            $({ $($field:ident: $name:ident),* $(; without $($absent:ident),+)? }
                as $message:ident)?
            $(($value:ident))?
        ;)+
        $(!$unsent:ident;)*
    }) => {
        impl $kind {
            /// Its message; `None` for what is not sent.
            #[allow(unreachable_pub, reason = "only some of the types are exported")]
            pub fn encode(&self) -> Option<$wire> {
                Some(match self {
                    $(Self::$variant $({ $($field,)* .. })? $(($value))? => $wire::$variant(
                        $(wire::$message {
                            $($name: $crate::codec::Codec::encode($field),)*
                        })?
                        $($crate::codec::Codec::encode($value))?
                    ),)+
                    $(Self::$unsent { .. } => return None,)*
                })
            }

            /// What a message says. The error says what is wrong with it.
            #[allow(unreachable_pub, reason = "only some of the types are exported")]
            pub fn decode(message: $wire) -> Result<Self, String> {
                Ok(match message {
                    $($wire::$variant(message) => {
                        $(
                            let wire::$message { $($name,)* } = message;
                            Self::$variant {
                                $($field: $crate::codec::Codec::decode($name)?,)*
                                $($($absent: Default::default(),)+)?
                            }
                        )?
                        $(
                            let $value = $crate::codec::Codec::decode(message)?;
                            Self::$variant($value)
                        )?
                    })+
                })
            }
        }
    };
}

pub(super) use {records, variants};

/// Values that need no conversion.
macro_rules! plain {
    ($($value:ty),+) => {$(
        impl Codec for $value {
            type Wire = Self;

            fn encode(&self) -> Self {
                self.clone()
            }

            fn decode(wire: Self) -> Result<Self, String> {
                Ok(wire)
            }
        }
    )+};
}

plain!(
    bool,
    Bytes,
    u32,
    u64,
    String,
    Vec<String>,
    Vec<u64>,
    Option<u32>,
    Option<String>
);

/// Numbers that are ids, alone and in lists.
macro_rules! ids {
    ($($id:ident($number:ty)),+) => {$(
        impl Codec for $id {
            type Wire = $number;

            fn encode(&self) -> $number {
                self.0
            }

            fn decode(wire: $number) -> Result<Self, String> {
                Ok(Self(wire))
            }
        }

        impl Codec for Vec<$id> {
            type Wire = Vec<$number>;

            fn encode(&self) -> Vec<$number> {
                self.iter().map(|id| id.0).collect()
            }

            fn decode(wire: Vec<$number>) -> Result<Self, String> {
                Ok(wire.into_iter().map($id).collect())
            }
        }

        impl Codec for BTreeSet<$id> {
            type Wire = Vec<$number>;

            fn encode(&self) -> Vec<$number> {
                self.iter().map(|id| id.0).collect()
            }

            fn decode(wire: Vec<$number>) -> Result<Self, String> {
                Ok(wire.into_iter().map($id).collect())
            }
        }
    )+};
}

ids!(
    BrokerId(u32),
    PartitionIndex(u32),
    ReplicaId(u64),
    GroupId(u64),
    ProducerId(i64)
);

/// Values that are put into their form by functions of [`encoding`](super::encoding), some of which
/// may fail.
macro_rules! by_functions {
    ($($value:ty as $wire:ty: $encode:expr, $decode:expr;)+) => {$(
        impl Codec for $value {
            type Wire = $wire;

            fn encode(&self) -> $wire {
                $encode(self)
            }

            fn decode(wire: $wire) -> Result<Self, String> {
                $decode(wire)
            }
        }
    )+};
}

by_functions! {
    Uuid as Bytes: |id: &Uuid| encode_uuid(*id), |bytes: Bytes| decode_uuid(&bytes);
    TopicId as Bytes:
        |id: &TopicId| encode_uuid(id.0),
        |bytes: Bytes| decode_uuid(&bytes).map(TopicId);
    Option<TopicId> as Bytes: encode_optional, decode_optional;
    Option<PartitionIndex> as Option<u32>:
        |index: &Option<PartitionIndex>| index.map(|index| index.0),
        |index: Option<u32>| Ok(index.map(PartitionIndex));
    Overrides as Vec<wire::ConfigValue>: encode_overrides, |configs| Ok(decode_overrides(configs));
    BrokerState as i32: |state: &BrokerState| encode_state(*state).into(), decode_state;
    Broker as wire::Broker: encode_broker, decode_broker;
    Arc<Topic> as wire::Topic:
        |topic: &Arc<Topic>| encode_topic(topic),
        |topic| decode_topic(topic).map(Arc::new);
    Recovery as Option<wire::Recovery>:
        |recovery: &Recovery| Some(encode_recovery(recovery)),
        |recovery: Option<_>| Ok(decode_recovery(recovery.unwrap_or_default()));
    Vec<Partition> as Vec<wire::Partition>:
        |partitions: &Vec<Partition>| partitions.iter().map(encode_partition).collect(),
        |partitions: Vec<_>| Ok(partitions.into_iter().map(decode_partition).collect());
    Vec<ReplicaAssignment> as Vec<wire::Replica>:
        |replicas: &Vec<ReplicaAssignment>| encode_replicas(replicas),
        |replicas| Ok(decode_replicas(replicas));
}

/// Empty bytes mean no id.
fn encode_optional(id: &Option<TopicId>) -> Bytes {
    id.map(|id| encode_uuid(id.0)).unwrap_or_default()
}

fn decode_optional(bytes: Bytes) -> Result<Option<TopicId>, String> {
    match bytes.is_empty() {
        true => Ok(None),
        false => Codec::decode(bytes).map(Some),
    }
}
