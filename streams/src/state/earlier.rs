//! Reads values that were stored before their type gained optional fields.
//!
//! A stored value has only the hash of its shape. So this leaves out sets of the optional fields
//! until the rest has that hash. Postcard has no names, and is then read as the fields that are
//! left.

use std::convert::Infallible;

use postcard::de_flavors::Slice;
use postcard::{DeserializerError, UnexpectedEnd};
use serde::Deserialize;
use serde::de::value::U32Deserializer;
use serde::de::{self, DeserializeSeed, Deserializer, Visitor};

use super::Stored;
use super::format::id_of;
use super::shape::{self, Field, Named, Names};

type Error = DeserializerError<UnexpectedEnd, Infallible>;

/// Enough for any set of 13 optional fields, or for three of 35.
const MAX_GUESSES: usize = 8192;

/// A type without some of its fields.
pub(super) struct Earlier {
    absent: Vec<Field>,
    pub(super) is_postcard: bool,
}

impl Earlier {
    /// Tries all optional fields, and then small sets of them before larger ones.
    pub(super) fn find<T: Stored>(id: u32) -> Option<Self> {
        let optional = shape::optional_fields::<T>();
        let mut sets = vec![Vec::new()];
        let mut next = 0;
        while next < sets.len() && sets.len() < MAX_GUESSES {
            let smaller: Vec<usize> = sets[next].clone();
            let added = smaller.last().map_or(0, |last| last + 1)..optional.len();
            sets.extend(added.map(|field| [&smaller[..], &[field]].concat()));
            next += 1;
        }
        sets.insert(0, Vec::from_iter(0..optional.len()));
        sets.into_iter().find_map(|set| {
            let absent = Vec::from_iter(set.into_iter().map(|field| optional[field]));
            let shape = shape::trace_without::<T>(&absent);
            let mut encodings = [true, false].into_iter();
            Some(Self {
                is_postcard: encodings.find(|is_postcard| id_of(&shape, *is_postcard) == id)?,
                absent,
            })
        })
    }

    pub(super) fn read_postcard<T: Stored>(&self, bytes: &[u8]) -> Result<T, Error> {
        T::deserialize(&mut Reader {
            postcard: postcard::Deserializer::from_bytes(bytes),
            absent: &self.absent,
        })
    }
}

/// Leaves single values to postcard, and reads the containers itself to reach the structs in them.
struct Reader<'de> {
    postcard: postcard::Deserializer<'de, Slice<'de>>,
    absent: &'de [Field],
}

impl<'de> Reader<'de> {
    fn counted(&mut self) -> Result<Items<'_, 'de>, Error> {
        let left = usize::deserialize(&mut self.postcard)?;
        Ok(Items { reader: self, left })
    }
}

macro_rules! single_values {
    ($($method:ident)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            self.postcard.$method(visitor)
        }
    )*};
}

impl<'de> Deserializer<'de> for &mut Reader<'de> {
    type Error = Error;

    single_values! {
        deserialize_bool deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64
        deserialize_i128 deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64
        deserialize_u128 deserialize_f32 deserialize_f64 deserialize_char deserialize_str
        deserialize_string deserialize_bytes deserialize_byte_buf deserialize_unit deserialize_any
        deserialize_identifier deserialize_ignored_any
    }

    fn is_human_readable(&self) -> bool {
        false
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match bool::deserialize(&mut self.postcard)? {
            true => visitor.visit_some(self),
            false => visitor.visit_none(),
        }
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_seq(self.counted()?)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_map(self.counted()?)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, left: usize, v: V) -> Result<V::Value, Error> {
        v.visit_seq(Items { reader: self, left })
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: &str, v: V) -> Result<V::Value, Error> {
        v.visit_unit()
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &str, v: V) -> Result<V::Value, Error> {
        v.visit_newtype_struct(self)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &str,
        len: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_tuple(len, visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &str,
        fields: Names,
        visitor: V,
    ) -> Result<V::Value, Error> {
        let names = shape::present(fields, self.absent);
        if names.len() == fields.len() {
            return self.deserialize_tuple(fields.len(), visitor);
        }
        visitor.visit_map(Named {
            names: names.iter(),
            values: self,
        })
    }

    fn deserialize_enum<V: Visitor<'de>>(self, _: &str, _: Names, v: V) -> Result<V::Value, Error> {
        v.visit_enum(self)
    }
}

struct Items<'a, 'de> {
    reader: &'a mut Reader<'de>,
    left: usize,
}

impl<'de> de::SeqAccess<'de> for Items<'_, 'de> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        let Some(left) = self.left.checked_sub(1) else {
            return Ok(None);
        };
        self.left = left;
        seed.deserialize(&mut *self.reader).map(Some)
    }
}

impl<'de> de::MapAccess<'de> for Items<'_, 'de> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, s: S) -> Result<Option<S::Value>, Error> {
        de::SeqAccess::next_element_seed(self, s)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        seed.deserialize(&mut *self.reader)
    }
}

impl<'de> de::EnumAccess<'de> for &mut Reader<'de> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self), Error> {
        let index = U32Deserializer::<Error>::new(u32::deserialize(&mut self.postcard)?);
        Ok((seed.deserialize(index)?, self))
    }
}

impl<'de> de::VariantAccess<'de> for &mut Reader<'de> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        Ok(())
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Error> {
        seed.deserialize(self)
    }

    fn tuple_variant<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_tuple(len, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, fields: Names, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_struct("", fields, visitor)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde::{Deserialize, Serialize};

    use crate::Stored;
    use crate::state::Format;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Change<T> {
        Gone,
        Rows { by_name: BTreeMap<String, Vec<T>> },
    }

    #[derive(Serialize, Deserialize)]
    struct First {
        id: u64,
        price: Option<f64>,
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Second {
        id: u64,
        #[serde(default)]
        tags: Vec<String>,
        price: Option<f64>,
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Third {
        note: Option<String>,
        id: u64,
        #[serde(default)]
        tags: Vec<String>,
        price: Option<f64>,
    }

    fn upgrade<Old: Stored, New: Stored>(old: Old) -> Result<New, String> {
        let nested = Some(Change::Rows {
            by_name: [("a".to_owned(), vec![old])].into(),
        });
        let mut bytes = Vec::new();
        Format::new(&[]).write(&nested, &mut bytes).unwrap();
        match Format::new(&[]).read(&bytes).map_err(|it| it.to_string())? {
            Some(Change::Rows { mut by_name }) => Ok(by_name.remove("a").unwrap().remove(0)),
            _ => panic!("another variant"),
        }
    }

    #[test]
    fn values_of_each_earlier_form_are_read() {
        let (id, price) = (300, Some(1.5));
        let third = |tags| Third {
            note: None,
            id,
            tags,
            price,
        };
        assert_eq!(upgrade(First { id, price }), Ok(third(Vec::new())));
        let tags = vec!["x".to_owned()];
        let second = Second {
            id,
            tags: tags.clone(),
            price,
        };
        assert_eq!(upgrade(second), Ok(third(tags)));
    }

    #[test]
    fn a_required_field_is_noticed_beside_one_that_rejects_an_empty_text() {
        #[derive(Serialize, Deserialize)]
        #[serde(try_from = "String")]
        struct Number(String);
        impl TryFrom<String> for Number {
            type Error = std::num::ParseIntError;
            fn try_from(text: String) -> Result<Self, Self::Error> {
                text.parse::<u8>().map(|_| Self(text))
            }
        }
        #[derive(Serialize, Deserialize)]
        struct Old {
            number: Number,
        }
        #[derive(Serialize, Deserialize)]
        struct New<T> {
            number: Number,
            owner: T,
        }
        let old = Format::<Old>::new(&[]).id;
        assert!(Format::<New<Option<u8>>>::new(&[]).reads(old));
        assert!(!Format::<New<u8>>::new(&[]).reads(old));
    }

    #[test]
    fn a_new_required_field_is_another_type() {
        #[derive(Debug, Serialize, Deserialize)]
        struct Strict {
            id: u64,
            price: Option<f64>,
            owner: String,
        }
        let error = upgrade::<_, Strict>(First { id: 1, price: None }).unwrap_err();
        assert!(error.contains("written as another type"), "{error}");
    }
}
