//! Keys and their bytes.

use std::hash::Hash;
use std::io::Write;

use bytes::Bytes;
use uuid::Uuid;

use crate::{BoxError, Time, Value};

/// What events are grouped and partitioned by.
///
/// | type | the record's key |
/// |---|---|
/// | `()` | ignored when read, null when written |
/// | `String`, `Bytes` | as it is |
/// | integers, `bool`, `Uuid`, [`Time`] (milliseconds) | as text, such as `42` |
/// | `Option<K>` | null for `None` |
/// | tuples | the parts joined by `,`, with `\` before a `,` or `\`, and `\N` for null |
///
/// Operators with state take keys of up to 16 KiB. A record with a longer one goes to the dead
/// topic.
///
/// Implement it for other encodings. Two keys must have equal bytes exactly if they are equal.
pub trait Key: Value + Eq + Hash {
    /// Whether producers put all records of a key into one partition. They do not for null keys.
    const DECIDES_PARTITION: bool = true;

    /// Appends the key's bytes. Returns false, and appends nothing, for a null key.
    fn write(&self, out: &mut Vec<u8>) -> bool;

    /// Reads what [`Key::write`] wrote.
    fn read(bytes: Option<&[u8]>) -> Result<Self, BoxError>;
}

/// The bytes of a key, in a buffer that is reused.
pub(crate) fn key_bytes<'a>(key: &impl Key, buffer: &'a mut Vec<u8>) -> Option<&'a [u8]> {
    buffer.clear();
    key.write(buffer).then_some(buffer)
}

#[inline]
fn required(bytes: Option<&[u8]>) -> Result<&[u8], BoxError> {
    bytes.ok_or_else(|| "it is null, which only the key types `()` and `Option` accept".into())
}

impl Key for () {
    const DECIDES_PARTITION: bool = false;

    fn write(&self, _: &mut Vec<u8>) -> bool {
        false
    }

    fn read(_: Option<&[u8]>) -> Result<Self, BoxError> {
        Ok(())
    }
}

impl Key for String {
    fn write(&self, out: &mut Vec<u8>) -> bool {
        out.extend_from_slice(self.as_bytes());
        true
    }

    fn read(bytes: Option<&[u8]>) -> Result<Self, BoxError> {
        Ok(str::from_utf8(required(bytes)?)?.to_owned())
    }
}

impl Key for Bytes {
    fn write(&self, out: &mut Vec<u8>) -> bool {
        out.extend_from_slice(self);
        true
    }

    fn read(bytes: Option<&[u8]>) -> Result<Self, BoxError> {
        required(bytes).map(Self::copy_from_slice)
    }
}

impl Key for Time {
    fn write(&self, out: &mut Vec<u8>) -> bool {
        self.as_millis().write(out)
    }

    fn read(bytes: Option<&[u8]>) -> Result<Self, BoxError> {
        i64::read(bytes).map(Self::from_millis)
    }
}

impl<K: Key> Key for Option<K> {
    const DECIDES_PARTITION: bool = false;

    fn write(&self, out: &mut Vec<u8>) -> bool {
        self.as_ref().is_some_and(|key| key.write(out))
    }

    fn read(bytes: Option<&[u8]>) -> Result<Self, BoxError> {
        bytes.map(|bytes| K::read(Some(bytes))).transpose()
    }
}

macro_rules! text_keys {
    ($write:ident: $($type:ty),*) => {$(
        impl Key for $type {
            fn write(&self, out: &mut Vec<u8>) -> bool {
                $write(*self, out)
            }

            #[inline]
            fn read(bytes: Option<&[u8]>) -> Result<Self, BoxError> {
                Ok(str::from_utf8(required(bytes)?)?.parse()?)
            }
        }
    )*};
}

text_keys!(write_integer: u8, u16, u32, u64, u128, usize, i8, i16, i32, i64, i128, isize);
text_keys!(write_displayed: bool, Uuid);

fn write_integer(key: impl itoa::Integer, out: &mut Vec<u8>) -> bool {
    out.extend_from_slice(itoa::Buffer::new().format(key).as_bytes());
    true
}

fn write_displayed(key: impl std::fmt::Display, out: &mut Vec<u8>) -> bool {
    write!(out, "{key}").is_ok()
}

macro_rules! tuple_key {
    ($count:literal: $($part:ident $index:tt),*) => {
        impl<$($part: Key),*> Key for ($($part,)*) {
            fn write(&self, out: &mut Vec<u8>) -> bool {
                $(write_part(&self.$index, out);)*
                out.pop();
                true
            }

            fn read(bytes: Option<&[u8]>) -> Result<Self, BoxError> {
                let parts = split_parts::<$count>(required(bytes)?)?;
                Ok(($($part::read(parts[$index].as_deref())?,)*))
            }
        }
    };
}

tuple_key!(2: A 0, B 1);
tuple_key!(3: A 0, B 1, C 2);
tuple_key!(4: A 0, B 1, C 2, D 3);

fn is_special(byte: &u8) -> bool {
    matches!(byte, b',' | b'\\')
}

/// The length of a key's bytes as a part of a tuple.
pub(crate) fn escaped_len(key: &[u8]) -> usize {
    key.len() + key.iter().filter(|byte| is_special(byte)).count()
}

/// Appends a part of a tuple and a comma.
fn write_part(part: &impl Key, out: &mut Vec<u8>) {
    let start = out.len();
    if !part.write(out) {
        out.extend_from_slice(b"\\N");
    } else if out[start..].iter().any(is_special) {
        for byte in out.split_off(start) {
            out.extend(is_special(&byte).then_some(b'\\'));
            out.push(byte);
        }
    }
    out.push(b',');
}

fn split_parts<const N: usize>(bytes: &[u8]) -> Result<[Option<Vec<u8>>; N], BoxError> {
    let malformed = || format!("expected {N} parts with commas between them");
    let mut parts = [const { Some(Vec::new()) }; N];
    let mut index = 0;
    let mut bytes = bytes.iter().copied();
    while let Some(byte) = bytes.next() {
        let part = parts.get_mut(index).ok_or_else(malformed)?;
        match (byte, part.as_mut()) {
            (b',', _) => index += 1,
            (b'\\', Some(text)) => match bytes.next() {
                Some(b'N') if text.is_empty() => *part = None,
                Some(escaped @ (b',' | b'\\')) => text.push(escaped),
                _ => return Err(malformed().into()),
            },
            (_, Some(text)) => text.push(byte),
            (_, None) => return Err(malformed().into()),
        }
    }
    if index + 1 == N {
        Ok(parts)
    } else {
        Err(malformed().into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tuples_keep_commas_backslashes_and_nulls() {
        let key = (-7, r"a,\N".to_owned(), None::<u8>, (String::new(), true));
        let mut buffer = Vec::new();
        let bytes = key_bytes(&key, &mut buffer);
        assert_eq!(bytes.unwrap(), br"-7,a\,\\N,\N,\,true");
        assert_eq!(key, Key::read(bytes).unwrap());
    }

    #[test]
    fn malformed_tuples_are_refused() {
        for text in ["", "1", "1,2,", "1,2,3", r"1,\", r"\N1,2"] {
            assert!(
                <(String, String)>::read(Some(text.as_bytes())).is_err(),
                "{text}"
            );
        }
    }
}
