//! Reads the outermost struct, and its unescaped text and unsigned integers, directly.

use serde::de::value::BorrowedStrDeserializer;
use serde::de::{
    Deserialize, DeserializeSeed, Deserializer, Error as _, IgnoredAny, MapAccess, Visitor,
};
use serde_json::{Error, Result};

use super::needs_escape;

/// So many digits always fit a `u64`.
const MAX_DIGITS: usize = 19;

/// Gives the same value or error as `serde_json::from_str`.
#[inline]
pub(crate) fn read<'de, T: Deserialize<'de>>(text: &'de str) -> Result<T> {
    match read_directly(text) {
        Some(value) => Ok(value),
        None => serde_json::from_str(text),
    }
}

#[inline]
pub(super) fn read_directly<'de, T: Deserialize<'de>>(text: &'de str) -> Option<T> {
    let mut reader = Reader {
        text,
        at: 0,
        has_failed: false,
    };
    let value = T::deserialize(&mut reader).ok()?;
    (!reader.has_failed && reader.peek().is_none()).then_some(value)
}

/// The number of leading bytes that need no escape in a JSON string.
#[inline]
fn plain_len(text: &[u8]) -> usize {
    let repeated = |byte| u64::from_le_bytes([byte; 8]);
    // Sets the top bit of the first byte below `limit`, and of none before it.
    let below = |word: u64, limit| word.wrapping_sub(repeated(limit)) & !word & repeated(0x80);
    let (words, tail) = text.as_chunks::<8>();
    for (index, word) in words.iter().enumerate() {
        let word = u64::from_le_bytes(*word);
        let found =
            below(word, b' ') | below(word ^ repeated(b'"'), 1) | below(word ^ repeated(b'\\'), 1);
        if found != 0 {
            return index * 8 + found.trailing_zeros() as usize / 8;
        }
    }
    words.len() * 8 + tail.iter().take_while(|byte| !needs_escape(**byte)).count()
}

struct Reader<'de> {
    text: &'de str,
    at: usize,
    /// Remembered because a `Deserialize` implementation may ignore an error.
    has_failed: bool,
}

impl<'de> Reader<'de> {
    /// Skips white space and returns the next byte.
    #[inline]
    fn peek(&mut self) -> Option<u8> {
        loop {
            match self.text.as_bytes().get(self.at) {
                Some(b' ' | b'\n' | b'\r' | b'\t') => self.at += 1,
                next => return next.copied(),
            }
        }
    }

    #[inline]
    fn take(&mut self, byte: u8) -> bool {
        let is_next = self.text.as_bytes().get(self.at) == Some(&byte) || self.peek() == Some(byte);
        self.at += usize::from(is_next);
        is_next
    }

    #[inline(always)]
    fn plain_text(&mut self) -> Option<&'de str> {
        self.peek().filter(|next| *next == b'"')?;
        let (bytes, start) = (self.text.as_bytes(), self.at + 1);
        let end = start + plain_len(&bytes[start..]);
        bytes.get(end).filter(|next| **next == b'"')?;
        self.at = end + 1;
        self.text.get(start..end)
    }

    #[inline]
    fn unsigned(&mut self) -> Option<u64> {
        let first = self.peek()?;
        let rest = &self.text.as_bytes()[self.at..];
        let (mut value, mut digits) = (0_u64, 0);
        while let Some(digit @ b'0'..=b'9') = rest.get(digits) {
            value = value.wrapping_mul(10).wrapping_add(u64::from(digit - b'0'));
            digits += 1;
        }
        let most = if first == b'0' { 1 } else { MAX_DIGITS };
        if digits == 0 || digits > most || matches!(rest.get(digits), Some(b'.' | b'e' | b'E')) {
            return None;
        }
        self.at += digits;
        Some(value)
    }

    /// Lets `serde_json` read the next value.
    #[inline(never)]
    fn general<T>(&mut self, read: impl FnOnce(&mut General<'de>) -> Result<T>) -> Result<T> {
        let mut general = serde_json::Deserializer::from_str(&self.text[self.at..]);
        let value = read(&mut general).inspect_err(|_| self.has_failed = true)?;
        let end = self.at + general.into_iter::<IgnoredAny>().byte_offset();
        if !self.text.is_char_boundary(end) {
            return Err(self.fail());
        }
        self.at = end;
        Ok(value)
    }

    #[cold]
    fn fail(&mut self) -> Error {
        self.has_failed = true;
        Error::custom("the fast path does not apply")
    }
}

type General<'de> = serde_json::Deserializer<serde_json::de::StrRead<'de>>;
type Name = &'static str;

macro_rules! delegate {
    ($($method:ident($($name:ident: $type:ty),*))*) => {$(
        fn $method<V: Visitor<'de>>(self, $($name: $type,)* visitor: V) -> Result<V::Value> {
            self.general(|general| general.$method($($name,)* visitor))
        }
    )*};
}

macro_rules! try_directly {
    ($take:ident, $visit:ident: $($method:ident)*) => {$(
        #[inline]
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
            match self.$take() {
                Some(value) => visitor.$visit(value),
                None => self.general(|general| general.$method(visitor)),
            }
        }
    )*};
}

impl<'de> Deserializer<'de> for &mut Reader<'de> {
    type Error = Error;

    try_directly! { plain_text, visit_borrowed_str: deserialize_str deserialize_string }

    try_directly! { unsigned, visit_u64:
        deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64
        deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64
    }

    delegate! {
        deserialize_any() deserialize_bool() deserialize_char() deserialize_identifier()
        deserialize_i128() deserialize_u128() deserialize_f32() deserialize_f64()
        deserialize_bytes() deserialize_byte_buf() deserialize_option() deserialize_unit()
        deserialize_seq() deserialize_map() deserialize_tuple(len: usize)
        deserialize_unit_struct(name: Name) deserialize_newtype_struct(name: Name)
        deserialize_tuple_struct(name: Name, len: usize)
        deserialize_enum(name: Name, variants: &'static [Name])
    }

    #[inline]
    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        if self.plain_text().is_some() || self.unsigned().is_some() {
            return visitor.visit_unit();
        }
        self.general(|general| general.deserialize_ignored_any(visitor))
    }

    #[inline]
    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: Name,
        fields: &'static [Name],
        visitor: V,
    ) -> Result<V::Value> {
        // Inner structs go to `serde_json`, which limits the depth.
        if self.at > 0 || !self.take(b'{') {
            return self.general(|general| general.deserialize_struct(name, fields, visitor));
        }
        let value = visitor.visit_map(Fields {
            reader: self,
            is_first: true,
        });
        self.has_failed |= value.is_err() || !self.take(b'}');
        value
    }
}

struct Fields<'a, 'de> {
    reader: &'a mut Reader<'de>,
    is_first: bool,
}

impl<'de> MapAccess<'de> for Fields<'_, 'de> {
    type Error = Error;

    #[inline(always)]
    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>> {
        let has_next = if std::mem::take(&mut self.is_first) {
            self.reader.peek() != Some(b'}')
        } else {
            self.reader.take(b',')
        };
        if !has_next {
            return Ok(None);
        }
        match self.reader.plain_text() {
            Some(name) if self.reader.take(b':') => seed
                .deserialize(BorrowedStrDeserializer::new(name))
                .map(Some),
            _ => Err(self.reader.fail()),
        }
    }

    #[inline]
    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value> {
        seed.deserialize(&mut *self.reader)
    }
}
