//! Reads MessagePack, and puts each null back into its `Some`s.

use std::cell::Cell;
use std::fmt;
use std::marker::PhantomData;

use serde::de::{self, DeserializeSeed, Visitor};
use serde::{Deserializer, forward_to_deserialize_any};

/// Wraps a deserializer, and all that the deserializer and its visitor hand to each other.
pub(super) struct Restoring<'a, T> {
    inner: T,
    /// The depths of the nulls that are yet to be read.
    depths: &'a Cell<&'a [u32]>,
}

impl<'a, T> Restoring<'a, T> {
    pub(super) fn new(inner: T, depths: &'a Cell<&'a [u32]>) -> Self {
        Self { inner, depths }
    }

    fn next_depth(&self) -> u32 {
        let Some((depth, rest)) = self.depths.get().split_first() else {
            return 0;
        };
        self.depths.set(rest);
        *depth
    }
}

type Name = &'static str;

macro_rules! with_visitor {
    ($($method:ident($($name:ident: $argument:ty),*))*) => {$(
        fn $method<V: Visitor<'de>>(
            self,
            $($name: $argument,)*
            visitor: V,
        ) -> Result<V::Value, Self::Error> {
            self.inner.$method($($name,)* Restoring::new(visitor, self.depths))
        }
    )*};
}

impl<'de, D: Deserializer<'de>> Deserializer<'de> for Restoring<'_, D> {
    type Error = D::Error;

    with_visitor! {
        deserialize_any() deserialize_option() deserialize_i128() deserialize_u128()
        deserialize_unit_struct(name: Name) deserialize_newtype_struct(name: Name)
        deserialize_enum(name: Name, variants: &'static [Name])
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf unit seq tuple
        tuple_struct map struct identifier ignored_any
    }
}

macro_rules! scalars {
    ($($method:ident($value:ty))*) => {$(
        fn $method<E: de::Error>(self, value: $value) -> Result<V::Value, E> {
            self.inner.$method(value)
        }
    )*};
}

macro_rules! containers {
    ($($method:ident($access:ident))*) => {$(
        fn $method<A: de::$access<'de>>(self, access: A) -> Result<V::Value, A::Error> {
            self.inner.$method(Restoring::new(access, self.depths))
        }
    )*};
}

impl<'de, V: Visitor<'de>> Visitor<'de> for Restoring<'_, V> {
    type Value = V::Value;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.expecting(formatter)
    }

    scalars! {
        visit_bool(bool) visit_i64(i64) visit_i128(i128) visit_u64(u64) visit_u128(u128)
        visit_f32(f32) visit_f64(f64) visit_str(&str) visit_borrowed_str(&'de str)
        visit_bytes(&[u8]) visit_borrowed_bytes(&'de [u8])
    }

    containers! {
        visit_some(Deserializer) visit_newtype_struct(Deserializer) visit_seq(SeqAccess)
        visit_map(MapAccess) visit_enum(EnumAccess)
    }

    fn visit_none<E: de::Error>(self) -> Result<V::Value, E> {
        Null::new(self.next_depth()).deserialize_option(self.inner)
    }

    fn visit_unit<E: de::Error>(self) -> Result<V::Value, E> {
        Null::new(self.next_depth()).deserialize_any(self.inner)
    }
}

impl<'de, S: DeserializeSeed<'de>> DeserializeSeed<'de> for Restoring<'_, S> {
    type Value = S::Value;

    fn deserialize<D: Deserializer<'de>>(self, reader: D) -> Result<S::Value, D::Error> {
        self.inner.deserialize(Restoring::new(reader, self.depths))
    }
}

macro_rules! with_seed {
    ($method:ident -> $value:ty) => {
        fn $method<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<$value, Self::Error> {
            self.inner.$method(Restoring::new(seed, self.depths))
        }
    };
}

impl<'de, A: de::SeqAccess<'de>> de::SeqAccess<'de> for Restoring<'_, A> {
    type Error = A::Error;

    with_seed!(next_element_seed -> Option<S::Value>);
}

impl<'de, A: de::MapAccess<'de>> de::MapAccess<'de> for Restoring<'_, A> {
    type Error = A::Error;

    with_seed!(next_key_seed -> Option<S::Value>);
    with_seed!(next_value_seed -> S::Value);
}

impl<'a, 'de, A: de::EnumAccess<'de>> de::EnumAccess<'de> for Restoring<'a, A> {
    type Error = A::Error;
    type Variant = Restoring<'a, A::Variant>;

    fn variant_seed<S: DeserializeSeed<'de>>(
        self,
        seed: S,
    ) -> Result<(S::Value, Self::Variant), A::Error> {
        let (name, variant) = self.inner.variant_seed(seed)?;
        Ok((name, Restoring::new(variant, self.depths)))
    }
}

impl<'de, A: de::VariantAccess<'de>> de::VariantAccess<'de> for Restoring<'_, A> {
    type Error = A::Error;

    with_visitor! { tuple_variant(length: usize) struct_variant(fields: &'static [Name]) }

    fn unit_variant(self) -> Result<(), A::Error> {
        self.inner.unit_variant()
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, A::Error> {
        let seed = Restoring::new(seed, self.depths);
        self.inner.newtype_variant_seed(seed)
    }
}

/// A null inside `depth` `Some`s.
struct Null<E> {
    depth: u32,
    error: PhantomData<E>,
}

impl<E> Null<E> {
    fn new(depth: u32) -> Self {
        Self {
            depth,
            error: PhantomData,
        }
    }
}

impl<'de, E: de::Error> Deserializer<'de> for Null<E> {
    type Error = E;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, E> {
        match self.depth {
            0 => visitor.visit_unit(),
            _ => self.deserialize_option(visitor),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, E> {
        match self.depth {
            0 => visitor.visit_none(),
            depth => visitor.visit_some(Self::new(depth - 1)),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: Name,
        visitor: V,
    ) -> Result<V::Value, E> {
        visitor.visit_newtype_struct(self)
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf unit
        unit_struct seq tuple tuple_struct map struct enum identifier ignored_any
    }
}
