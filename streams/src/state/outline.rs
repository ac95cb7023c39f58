//! What a value in MessagePack holds, whatever its type.

use std::collections::BTreeSet;
use std::fmt;

use serde::de::{self, Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};

#[derive(Default)]
pub(super) struct Outline {
    pub(super) nulls: usize,
    /// The number of scalars other than null, zero, false and empty texts.
    filled: usize,
    /// The names of all fields, and those of the fields that hold such a scalar.
    fields: BTreeSet<String>,
    filled_fields: BTreeSet<String>,
    /// The value itself, if it is a text.
    text: Option<String>,
}

impl Outline {
    /// A field whose content `later` lacks. A field that has only got another name does not count.
    pub(super) fn field_lost_in<'a>(&'a self, later: &'a Self) -> Option<&'a String> {
        if later.filled >= self.filled {
            return None;
        }
        self.filled_fields.difference(&later.fields).next()
    }

    fn scalar(is_filled: bool) -> Self {
        Self {
            filled: usize::from(is_filled),
            ..Self::default()
        }
    }

    fn add(&mut self, part: Self) {
        self.nulls += part.nulls;
        self.filled += part.filled;
        self.fields.extend(part.fields);
        self.filled_fields.extend(part.filled_fields);
    }
}

impl<'de> Deserialize<'de> for Outline {
    fn deserialize<D: Deserializer<'de>>(reader: D) -> Result<Self, D::Error> {
        reader.deserialize_any(Self::default())
    }
}

macro_rules! scalars {
    ($($method:ident($value:ty))*) => {$(
        fn $method<E: de::Error>(self, value: $value) -> Result<Self, E> {
            Ok(Self::scalar(value != <$value>::default()))
        }
    )*};
}

impl<'de> Visitor<'de> for Outline {
    type Value = Self;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("any value")
    }

    scalars! { visit_bool(bool) visit_i64(i64) visit_u64(u64) visit_f64(f64) visit_bytes(&[u8]) }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Self, E> {
        Ok(Self {
            text: Some(text.to_owned()),
            ..Self::scalar(!text.is_empty())
        })
    }

    fn visit_unit<E: de::Error>(self) -> Result<Self, E> {
        Ok(Self { nulls: 1, ..self })
    }

    /// A null whose depth was noted.
    fn visit_some<D: Deserializer<'de>>(self, reader: D) -> Result<Self, D::Error> {
        reader.deserialize_any(self)
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut elements: A) -> Result<Self, A::Error> {
        while let Some(element) = elements.next_element()? {
            self.add(element);
        }
        Ok(self)
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut entries: A) -> Result<Self, A::Error> {
        while let Some((key, value)) = entries.next_entry::<Self, Self>()? {
            self.nulls += key.nulls;
            if let Some(name) = key.text {
                if value.filled > 0 {
                    self.filled_fields.insert(name.clone());
                }
                self.fields.insert(name);
            }
            self.add(value);
        }
        Ok(self)
    }
}
