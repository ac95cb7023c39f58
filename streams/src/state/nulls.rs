//! Tells `Some` of a null value from `None` in MessagePack, which has one byte for both.
//!
//! Steps put a user's value into an `Option`, alone or in a list or a tuple, where `None` means
//! that there is no row. A value with such a `Some` is followed by a note, which 0.1.1 ignores:
//!
//! ```text
//! the indexes of those elements in postcard, or none for the value itself | 0xc1
//! ```

use std::fmt;

use serde::de::{DeserializeSeed, IgnoredAny, SeqAccess, Visitor};
use serde::ser::{Impossible, SerializeSeq, SerializeTuple};
use serde::{Deserialize, Deserializer, Serialize, Serializer, forward_to_deserialize_any};

use crate::BoxError;

const NOTE_END: u8 = 0xc1;

/// Appends the note of a value, if it needs one.
pub(super) fn write_note(value: &impl Serialize, out: &mut Vec<u8>) -> postcard::Result<()> {
    let indexes = match value.serialize(Probe::default()) {
        Ok(Outline::SomeNull) => Vec::new(),
        Ok(Outline::List(indexes)) if !indexes.is_empty() => indexes,
        _ => return Ok(()),
    };
    postcard::to_io(&indexes, &mut *out)?;
    out.push(NOTE_END);
    Ok(())
}

/// Reads a value in MessagePack, with its note if it has one.
pub(super) fn read<'de, T: Deserialize<'de>>(bytes: &'de [u8]) -> Result<T, BoxError> {
    let mut note = bytes;
    let has_note = bytes.ends_with(&[NOTE_END])
        && IgnoredAny::deserialize(&mut rmp_serde::Deserializer::new(&mut note)).is_ok()
        && !note.is_empty();
    let reader = &mut rmp_serde::Deserializer::from_read_ref(bytes).with_human_readable();
    if !has_note {
        return Ok(T::deserialize(reader)?);
    }
    Ok(match &postcard::from_bytes::<Vec<usize>>(note)?[..] {
        [] => T::deserialize(Present(reader))?,
        indexes => T::deserialize(Listed::new(reader, indexes))?,
    })
}

enum Outline {
    Null,
    SomeNull,
    /// With the indexes of the elements that are `SomeNull`.
    List(Vec<usize>),
}

/// Finds the outline of a value, and fails at once for a value that has none.
#[derive(Default)]
struct Probe {
    length: usize,
    indexes: Vec<usize>,
}

type Probed<T = Outline> = Result<T, fmt::Error>;
type Never = Impossible<Outline, fmt::Error>;

macro_rules! without_outline {
    ($result:ty: $($method:ident($($argument:ty),*))*) => {
        $(fn $method(self, $(_: $argument),*) -> Probed<$result> {
            Err(fmt::Error)
        })*
    };
}

impl Serializer for Probe {
    type Ok = Outline;
    type Error = fmt::Error;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Never;
    type SerializeTupleVariant = Never;
    type SerializeMap = Never;
    type SerializeStruct = Never;
    type SerializeStructVariant = Never;

    without_outline! { Outline:
        serialize_bool(bool) serialize_char(char) serialize_f32(f32) serialize_f64(f64)
        serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64)
        serialize_u8(u8) serialize_u16(u16) serialize_u32(u32) serialize_u64(u64)
        serialize_str(&str) serialize_bytes(&[u8]) serialize_unit_struct(&'static str)
        serialize_unit_variant(&'static str, u32, &'static str)
    }

    without_outline! { Never:
        serialize_map(Option<usize>)
        serialize_struct(&'static str, usize)
        serialize_tuple_struct(&'static str, usize)
        serialize_struct_variant(&'static str, u32, &'static str, usize)
        serialize_tuple_variant(&'static str, u32, &'static str, usize)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        _: u32,
        _: &'static str,
        _: &T,
    ) -> Probed {
        Err(fmt::Error)
    }

    fn serialize_unit(self) -> Probed {
        Ok(Outline::Null)
    }

    fn serialize_none(self) -> Probed {
        Ok(Outline::Null)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Probed {
        require_null(value).map(|()| Outline::SomeNull)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &'static str, value: &T) -> Probed {
        require_null(value).map(|()| Outline::Null)
    }

    fn serialize_seq(self, _: Option<usize>) -> Probed<Self> {
        Ok(self)
    }

    fn serialize_tuple(self, _: usize) -> Probed<Self> {
        Ok(self)
    }
}

fn require_null(value: &(impl Serialize + ?Sized)) -> Probed<()> {
    match value.serialize(Probe::default())? {
        Outline::Null | Outline::SomeNull => Ok(()),
        Outline::List(_) => Err(fmt::Error),
    }
}

impl SerializeSeq for Probe {
    type Ok = Outline;
    type Error = fmt::Error;

    fn serialize_element<T: Serialize + ?Sized>(&mut self, value: &T) -> Probed<()> {
        if matches!(value.serialize(Self::default()), Ok(Outline::SomeNull)) {
            self.indexes.push(self.length);
        }
        self.length += 1;
        Ok(())
    }

    fn end(self) -> Probed {
        Ok(Outline::List(self.indexes))
    }
}

impl SerializeTuple for Probe {
    type Ok = Outline;
    type Error = fmt::Error;

    fn serialize_element<T: Serialize + ?Sized>(&mut self, value: &T) -> Probed<()> {
        SerializeSeq::serialize_element(self, value)
    }

    fn end(self) -> Probed {
        SerializeSeq::end(self)
    }
}

/// Reads a null as `Some`, where an option is asked for.
struct Present<T>(T);

impl<'de, D: Deserializer<'de>> Deserializer<'de> for Present<D> {
    type Error = D::Error;

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        visitor.visit_some(self.0)
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        self.0.deserialize_any(visitor)
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf unit
        unit_struct newtype_struct seq tuple tuple_struct map struct enum identifier ignored_any
    }
}

impl<'de, S: DeserializeSeed<'de>> DeserializeSeed<'de> for Present<S> {
    type Value = S::Value;

    fn deserialize<D: Deserializer<'de>>(self, reader: D) -> Result<S::Value, D::Error> {
        self.0.deserialize(Present(reader))
    }
}

/// Reads a list of which some elements are [`Present`].
struct Listed<'a, T> {
    inner: T,
    indexes: &'a [usize],
    next: usize,
}

impl<'a, T> Listed<'a, T> {
    fn new(inner: T, indexes: &'a [usize]) -> Self {
        Self {
            inner,
            indexes,
            next: 0,
        }
    }
}

impl<'de, D: Deserializer<'de>> Deserializer<'de> for Listed<'_, D> {
    type Error = D::Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        (self.inner).deserialize_any(Listed::new(visitor, self.indexes))
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option
        unit unit_struct newtype_struct seq tuple tuple_struct map struct enum identifier
        ignored_any
    }
}

impl<'de, V: Visitor<'de>> Visitor<'de> for Listed<'_, V> {
    type Value = V::Value;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.expecting(formatter)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, elements: A) -> Result<V::Value, A::Error> {
        self.inner.visit_seq(Listed::new(elements, self.indexes))
    }
}

impl<'de, A: SeqAccess<'de>> SeqAccess<'de> for Listed<'_, A> {
    type Error = A::Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, A::Error> {
        let is_present = self.indexes.binary_search(&self.next).is_ok();
        self.next += 1;
        match is_present {
            true => self.inner.next_element_seed(Present(seed)),
            false => self.inner.next_element_seed(seed),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value::{self as Json, Null};

    use super::*;
    use crate::state::{Format, Stored};

    /// The bytes behind the format's id, once they have been read back.
    fn stored<T: Stored + PartialEq + fmt::Debug>(value: &T) -> Vec<u8> {
        let (format, mut bytes) = (Format::<T>::new(&[]), Vec::new());
        format.write(value, &mut bytes).unwrap();
        assert_eq!(format.read(&bytes).unwrap(), *value);
        bytes.split_off(4)
    }

    #[test]
    fn only_a_null_in_an_option_gets_a_note() {
        assert_eq!(stored(&None::<Json>), [0xc0]);
        assert_eq!(stored(&Some(Null)), [0xc0, 0, 0xc1]);
        let exchange = (None::<Json>, Some(Null));
        assert_eq!(stored(&exchange), [0x92, 0xc0, 0xc0, 1, 1, 0xc1]);
        assert_eq!(stored(&Some(Json::from(0xc1))), [0xcc, 0xc1]);
    }

    #[test]
    fn each_kind_of_null_is_read_back() {
        #[derive(Debug, PartialEq, Serialize, Deserialize)]
        struct Wrapped(Json);

        #[derive(Debug, PartialEq, Serialize, Deserialize)]
        #[serde(untagged)]
        enum Untagged {
            Nothing,
            List(Vec<Option<()>>),
        }

        stored(&Some(Wrapped(Null)));
        stored(&Some(Untagged::Nothing));
        stored(&vec![
            Some(None),
            None,
            Some(Some(Json::from(1))),
            Some(None),
        ]);
        let mut bytes = Vec::new();
        let format = Format::new(&[]);
        let inside = Untagged::List(vec![Some(())]);
        format.write(&inside, &mut bytes).unwrap();
        assert_eq!(format.read(&bytes).unwrap(), Untagged::List(vec![None]));
    }

    #[test]
    fn a_reader_that_knows_no_note_finds_none() {
        let read: Option<Json> = rmp_serde::from_slice(&stored(&Some(Null))).unwrap();
        assert_eq!(read, None);
    }
}
