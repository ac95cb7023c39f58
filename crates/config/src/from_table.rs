//! Makes the typed configuration from a table whose values have been checked.
//!
//! The deserializer of `toml` would also compile code that reads each section from an array and
//! from a date. A configuration has only sections, switches, numbers and texts.

use serde::de::value::{Error, MapDeserializer, StringDeserializer};
use serde::de::{Deserialize as _, Deserializer, Error as _, IntoDeserializer, Visitor};
use toml::{Table, Value};

use super::Config;

/// Fails only if a key is undeclared, or its value is not of the declared kind.
pub(super) fn config_of(table: Table) -> Result<Config, Error> {
    Config::deserialize(PlainValue(Value::Table(table)))
}

struct PlainValue(Value);

type Entries<'de> = MapDeserializer<'de, std::vec::IntoIter<(String, PlainValue)>, Error>;

impl PlainValue {
    fn into_entries<'de>(self) -> Result<Entries<'de>, Error> {
        let Value::Table(table) = self.0 else {
            return Err(self.unexpected());
        };
        let entries: Vec<_> = table
            .into_iter()
            .map(|(key, value)| (key, Self(value)))
            .collect();
        Ok(MapDeserializer::new(entries.into_iter()))
    }

    fn unexpected(&self) -> Error {
        Error::custom(format!("unexpected {}", self.0.type_str()))
    }
}

impl<'de> Deserializer<'de> for PlainValue {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.0 {
            Value::Boolean(switch) => visitor.visit_bool(switch),
            Value::Integer(number) => visitor.visit_i64(number),
            Value::String(text) => visitor.visit_string(text),
            _ => Err(self.unexpected()),
        }
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        _fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_map(self.into_entries()?)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _name: &'static str,
        _variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        match self.0 {
            Value::String(word) => visitor.visit_enum(StringDeserializer::<Error>::new(word)),
            _ => Err(self.unexpected()),
        }
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit
        unit_struct newtype_struct seq tuple tuple_struct map identifier ignored_any
    }
}

impl IntoDeserializer<'_, Error> for PlainValue {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}
