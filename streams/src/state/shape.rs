//! Finds the serialized shape of a type by deserializing sample values of it.
//!
//! The shape has the names of fields and variants and the primitive types, but no type names, so
//! renaming a type keeps it. Its hash is stored with every value: a change to this file's output
//! makes all stored state unreadable.

use std::collections::BTreeSet;

use serde::de::value::{Error, StrDeserializer, U32Deserializer};
use serde::de::{self, DeserializeSeed, Deserializer, Error as _, Visitor};

use super::Stored;

/// Options and collections are filled down to this depth, which ends recursive types.
const MAX_FILLED: u32 = 5;
/// Ends recursion through enums.
const MAX_ENUM_DEPTH: u32 = 16;

/// Types with more fields are not searched, and do not use postcard.
const MAX_FIELDS: u32 = 256;

/// A struct misses a field only after it has read the others, so the search for optional fields
/// tries texts that timestamps, dates, numbers and URLs accept.
const TEXTS: [&str; 6] = [
    "",
    "2000-01-01T00:00:00Z",
    "2000-01-01T00:00:00",
    "2000-01-01",
    "0",
    "a://a",
];

/// What the samples of a type have shown.
pub(super) struct Traced {
    pub(super) shape: String,
    /// Postcard reads back all samples.
    pub(super) fits_postcard: bool,
    /// The type has parts below [`MAX_FILLED`] options and collections, and is not just recursive.
    pub(super) is_too_deep: bool,
    /// The type may change without a change of its shape.
    pub(super) has_hidden_parts: bool,
}

pub(super) fn trace<T: Stored>() -> Traced {
    let mut tracer = Tracer::default();
    let mut fits_postcard = true;
    let mut has_failed = false;
    tracer.sample::<T>(|round, sample| {
        has_failed |= sample.is_err();
        fits_postcard = fits_postcard
            && sample.is_ok_and(|sample| round_trips(&sample))
            && !round.is_some_and(has_optional_field::<T>);
    });
    Traced {
        fits_postcard,
        is_too_deep: tracer.is_too_deep,
        has_hidden_parts: has_failed || tracer.is_too_deep || tracer.shape.contains("any;"),
        shape: tracer.shape,
    }
}

/// A field of a struct: the names of all its fields, and this one's.
pub(super) type Field = (Names, &'static str);

/// The shape that `T` would have without some fields.
pub(super) fn trace_without<T: Stored>(absent: &[Field]) -> String {
    let mut tracer = Tracer::without(absent);
    tracer.sample::<T>(|_, _| {});
    tracer.shape
}

/// The fields, at any depth, that a value of `T` can be read without.
pub(super) fn optional_fields<T: Stored>() -> Vec<Field> {
    let mut tracer = Tracer::default();
    tracer.sample::<T>(|_, _| {});
    tracer.seen.retain(|field| {
        let (missing, mut is_optional) = (Error::missing_field(field.1), true);
        for text in TEXTS {
            let mut without = Tracer {
                text,
                ..Tracer::without(&[*field])
            };
            without.sample::<T>(|_, sample| {
                is_optional &= sample.err().is_none_or(|error| error != missing);
            });
        }
        is_optional
    });
    tracer.seen
}

/// Those of a struct's fields that are not absent.
pub(super) fn present(fields: Names, absent: &[Field]) -> Vec<&'static str> {
    let is_present = |name: &&str| !absent.iter().any(|it| it.0 == fields && it.1 == *name);
    fields.iter().copied().filter(is_present).collect()
}

/// Whether some field has a default. It may then be skipped for values that no sample has.
fn has_optional_field<T: Stored>(choice: u32) -> bool {
    for omitted in 1..=MAX_FIELDS {
        let mut tracer = Tracer {
            filled: MAX_FILLED,
            choice,
            omitted,
            ..Tracer::default()
        };
        if T::deserialize(&mut tracer).is_ok() {
            return tracer.fields >= omitted;
        }
    }
    true
}

fn round_trips<T: Stored>(sample: &T) -> bool {
    postcard::to_vec(sample).is_ok_and(|bytes| {
        postcard::take_from_bytes::<T>(&bytes).is_ok_and(|(_, rest)| rest.is_empty())
    })
}

#[derive(Default)]
struct Tracer {
    shape: String,
    /// The sample of a string. It is empty wherever the shape is used.
    text: &'static str,
    /// How many more levels of options and collections get an element.
    filled: u32,
    /// The number of struct fields visited, and which of them to leave out, counted from 1.
    fields: u32,
    omitted: u32,
    enum_depth: u32,
    round: u32,
    /// Enough rounds to visit each variant of each enum seen so far.
    rounds: u32,
    /// The digits of `round` that the enclosing enums have not used to choose their variants.
    choice: u32,
    /// The product of the enclosing enums' numbers of variants, less one.
    combinations: u32,
    /// The fields that it has met, and those that it leaves out.
    seen: Vec<Field>,
    absent: Vec<Field>,
    /// The types of the options and collections that it is in.
    enclosing: Vec<&'static str>,
    is_too_deep: bool,
}

impl Tracer {
    const MAX_ROUNDS: u32 = 256;

    fn without(absent: &[Field]) -> Self {
        Self {
            absent: absent.to_vec(),
            ..Self::default()
        }
    }

    /// Makes all samples. The last of each round comes with the round's number.
    fn sample<T: Stored>(&mut self, mut visit: impl FnMut(Option<u32>, Result<T, Error>)) {
        self.rounds = 1;
        while self.round < self.rounds {
            for filled in 0..=MAX_FILLED {
                (self.filled, self.enum_depth, self.choice) = (filled, 0, self.round);
                let round = (filled == MAX_FILLED).then_some(self.round);
                visit(round, T::deserialize(&mut *self));
            }
            self.round += 1;
        }
    }

    fn nested<T>(&mut self, label: &str, left: usize, visit: impl FnOnce(Items<'_>) -> T) -> T {
        self.shape.extend([label, "("]);
        let value = visit(Items {
            tracer: self,
            left,
            are_fields: false,
        });
        self.shape.push(')');
        value
    }

    fn collection<T>(&mut self, label: &str, visit: impl FnOnce(Items<'_>) -> T) -> T {
        let filled = self.filled;
        self.filled = filled.saturating_sub(1);
        self.enclosing.push(std::any::type_name::<T>());
        if self.enclosing.len() > MAX_FILLED as usize {
            let distinct: BTreeSet<_> = self.enclosing.iter().collect();
            self.is_too_deep |= distinct.len() == self.enclosing.len();
        }
        let value = self.nested(label, usize::from(filled > 0), visit);
        self.enclosing.pop();
        self.filled = filled;
        value
    }
}

macro_rules! primitives {
    ($($method:ident $label:literal $visit:ident($($sample:expr)?);)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            self.shape.push_str(concat!($label, ";"));
            visitor.$visit($($sample)?)
        }
    )*};
}

pub(super) type Names = &'static [&'static str];

impl<'de> Deserializer<'de> for &mut Tracer {
    type Error = Error;

    primitives! {
        deserialize_bool "bool" visit_bool(false);
        deserialize_i8 "i8" visit_i8(0);
        deserialize_i16 "i16" visit_i16(0);
        deserialize_i32 "i32" visit_i32(0);
        deserialize_i64 "i64" visit_i64(0);
        deserialize_i128 "i128" visit_i128(0);
        deserialize_u8 "u8" visit_u8(0);
        deserialize_u16 "u16" visit_u16(0);
        deserialize_u32 "u32" visit_u32(0);
        deserialize_u64 "u64" visit_u64(0);
        deserialize_u128 "u128" visit_u128(0);
        deserialize_f32 "f32" visit_f32(0.0);
        deserialize_f64 "f64" visit_f64(0.0);
        deserialize_char "char" visit_char('a');
        deserialize_bytes "bytes" visit_bytes(&[0; 16]);
        deserialize_byte_buf "bytes" visit_bytes(&[0; 16]);
        deserialize_unit "unit" visit_unit();
        deserialize_any "any" visit_unit();
        deserialize_identifier "any" visit_unit();
        deserialize_ignored_any "any" visit_unit();
    }

    fn is_human_readable(&self) -> bool {
        false
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.shape.push_str("str;");
        visitor.visit_str(self.text)
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_str(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.collection("option", |items| match items.left {
            0 => visitor.visit_none(),
            _ => visitor.visit_some(items.tracer),
        })
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.collection("seq", |items| visitor.visit_seq(items))
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.collection("map", |items| visitor.visit_map(items))
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, Error> {
        self.nested("", len, |items| visitor.visit_seq(items))
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _: &str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_unit(visitor)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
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
        for name in fields {
            if !self.seen.contains(&(fields, name)) {
                self.seen.push((fields, name));
            }
        }
        let names = present(fields, &self.absent);
        if names.len() < fields.len() {
            return self.nested(&names.join(","), 0, |items| {
                visitor.visit_map(Named {
                    names: names.iter(),
                    values: items.tracer,
                })
            });
        }
        self.nested(&fields.join(","), fields.len(), |items| {
            visitor.visit_seq(Items {
                are_fields: true,
                ..items
            })
        })
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &str,
        variants: Names,
        visitor: V,
    ) -> Result<V::Value, Error> {
        let count = u32::try_from(variants.len()).map_err(Error::custom)?;
        if count == 0 || self.enum_depth == MAX_ENUM_DEPTH {
            return Err(Error::custom("the enum has no finite sample"));
        }
        self.shape.push_str(&variants.join("|"));
        let outer = (self.choice, self.combinations, self.enum_depth);
        let combinations = ((self.combinations + 1) * count).min(Tracer::MAX_ROUNDS);
        let index = self.choice % count;
        self.rounds = self.rounds.max(combinations);
        self.choice /= count;
        self.combinations = combinations - 1;
        self.enum_depth += 1;
        let value = visitor.visit_enum(Variant {
            tracer: self,
            index,
        });
        (self.choice, self.combinations, self.enum_depth) = outer;
        value
    }
}

struct Items<'a> {
    tracer: &'a mut Tracer,
    left: usize,
    are_fields: bool,
}

impl<'de> de::SeqAccess<'de> for Items<'_> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        if self.left == 0 {
            return Ok(None);
        }
        self.left -= 1;
        self.tracer.fields += u32::from(self.are_fields);
        if self.are_fields && self.tracer.fields == self.tracer.omitted {
            return Ok(None);
        }
        seed.deserialize(&mut *self.tracer).map(Some)
    }
}

impl<'de> de::MapAccess<'de> for Items<'_> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        de::SeqAccess::next_element_seed(self, seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        seed.deserialize(&mut *self.tracer)
    }
}

/// The fields of a struct by name, so that it notices which are absent.
pub(super) struct Named<'a, D> {
    pub(super) names: std::slice::Iter<'a, &'static str>,
    pub(super) values: &'a mut D,
}

impl<'de, D, E: de::Error> de::MapAccess<'de> for Named<'_, D>
where
    for<'a> &'a mut D: Deserializer<'de, Error = E>,
{
    type Error = E;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, E> {
        let name = self.names.next().copied().map(StrDeserializer::new);
        name.map(|name| seed.deserialize(name)).transpose()
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, E> {
        seed.deserialize(&mut *self.values)
    }
}

struct Variant<'a> {
    tracer: &'a mut Tracer,
    index: u32,
}

impl<'de> de::EnumAccess<'de> for Variant<'_> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self), Error> {
        Ok((
            seed.deserialize(U32Deserializer::<Error>::new(self.index))?,
            self,
        ))
    }
}

impl<'de> de::VariantAccess<'de> for Variant<'_> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        Ok(())
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Error> {
        seed.deserialize(self.tracer)
    }

    fn tuple_variant<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, Error> {
        self.tracer.deserialize_tuple(len, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, fields: Names, visitor: V) -> Result<V::Value, Error> {
        self.tracer.deserialize_struct("", fields, visitor)
    }
}
