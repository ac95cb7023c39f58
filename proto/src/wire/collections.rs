//! The protobuf types of options, pointers, lists, sets and maps.
//!
//! These functions are compiled once for each element type. They use plain loops, because
//! collecting an iterator into a `Result` generates several times as much code.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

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

/// A message of two fields, which is a tuple or an entry of a map in Rust.
pub trait Pair {
    /// The type of the first field.
    type Key;
    /// The type of the second field.
    type Value;

    /// Builds the message from its fields.
    fn join(key: Self::Key, value: Self::Value) -> Self;

    /// Takes the message apart.
    fn split(self) -> (Self::Key, Self::Value);
}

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
    internal::ConfigValue { name: String, value: String }
}
