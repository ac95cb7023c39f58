//! Writes structs, and text that needs no escapes, directly.

use std::cell::RefCell;
use std::io;

use serde::ser::{Serialize, SerializeStruct, Serializer};
use serde_json::ser::{CompactFormatter, Compound};
use serde_json::{Error, Result};

use super::needs_escape;

/// Appends the same bytes as `serde_json::to_writer`.
#[inline]
pub(crate) fn write<T: Serialize + ?Sized>(value: &T, out: &mut Vec<u8>) -> Result<()> {
    let out = Output(&RefCell::new(out));
    let general = &mut serde_json::Serializer::new(out);
    value.serialize(Writer { out, general })
}

/// The buffer, shared with `serde_json`'s serializer.
#[derive(Clone, Copy)]
struct Output<'o>(&'o RefCell<&'o mut Vec<u8>>);

impl io::Write for Output<'_> {
    #[inline]
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.borrow_mut().write(bytes)
    }

    #[inline]
    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.0.borrow_mut().write_all(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Looks at 16 bytes at a time without a branch, which compiles to vector instructions.
#[inline(always)]
fn has_escapes(text: &[u8]) -> bool {
    let any = |bytes: &[u8]| {
        bytes
            .iter()
            .fold(false, |any, byte| any | needs_escape(*byte))
    };
    match text.last_chunk::<16>() {
        Some(last) => any(last) || text.as_chunks::<16>().0.iter().any(|chunk| any(chunk)),
        None => any(text),
    }
}

/// Always inlined, so that a field's name is checked at compile time.
#[inline(always)]
fn write_text(text: &str, out: &mut Vec<u8>) -> Result<()> {
    if has_escapes(text.as_bytes()) {
        return serde_json::to_writer(out, text);
    }
    out.push(b'"');
    out.extend_from_slice(text.as_bytes());
    out.push(b'"');
    Ok(())
}

struct Writer<'a, 'o> {
    out: Output<'o>,
    general: &'a mut serde_json::Serializer<Output<'o>>,
}

type General<'a, 'o> = Compound<'a, Output<'o>, CompactFormatter>;
type Name = &'static str;

macro_rules! delegate {
    ($result:ty: $($method:ident($($name:ident: $type:ty),*))*) => {$(
        #[inline]
        fn $method(self, $($name: $type),*) -> Result<$result> {
            self.general.$method($($name),*)
        }
    )*};
}

impl<'a, 'o> Serializer for Writer<'a, 'o> {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = General<'a, 'o>;
    type SerializeTuple = General<'a, 'o>;
    type SerializeTupleStruct = General<'a, 'o>;
    type SerializeTupleVariant = General<'a, 'o>;
    type SerializeMap = General<'a, 'o>;
    type SerializeStruct = Fields<'a, 'o>;
    type SerializeStructVariant = General<'a, 'o>;

    delegate! { ():
        serialize_i8(value: i8) serialize_i16(value: i16) serialize_i32(value: i32)
        serialize_u8(value: u8) serialize_u16(value: u16) serialize_u32(value: u32)
        serialize_i64(value: i64) serialize_i128(value: i128) serialize_f32(value: f32)
        serialize_u64(value: u64) serialize_u128(value: u128) serialize_f64(value: f64)
        serialize_bool(value: bool) serialize_char(value: char) serialize_bytes(value: &[u8])
        serialize_none() serialize_unit() serialize_unit_struct(name: Name)
        serialize_unit_variant(name: Name, index: u32, variant: Name)
    }

    delegate! { General<'a, 'o>:
        serialize_seq(len: Option<usize>) serialize_map(len: Option<usize>)
        serialize_tuple(len: usize) serialize_tuple_struct(name: Name, len: usize)
        serialize_tuple_variant(name: Name, index: u32, variant: Name, len: usize)
        serialize_struct_variant(name: Name, index: u32, variant: Name, len: usize)
    }

    fn serialize_str(self, text: &str) -> Result<()> {
        write_text(text, &mut self.out.0.borrow_mut())
    }

    fn collect_str<T: std::fmt::Display + ?Sized>(self, value: &T) -> Result<()> {
        self.general.collect_str(value)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<()> {
        value.serialize(self)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: Name, value: &T) -> Result<()> {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        name: Name,
        index: u32,
        variant: Name,
        value: &T,
    ) -> Result<()> {
        self.general
            .serialize_newtype_variant(name, index, variant, value)
    }

    #[inline]
    fn serialize_struct(self, name: Name, len: usize) -> Result<Fields<'a, 'o>> {
        // `serde_json` passes its raw values and long numbers as structs with such names.
        if name.starts_with('$') {
            return self
                .general
                .serialize_struct(name, len)
                .map(Fields::General);
        }
        self.out.0.borrow_mut().push(b'{');
        Ok(Fields::Direct {
            out: self.out,
            is_first: true,
        })
    }
}

enum Fields<'a, 'o> {
    Direct { out: Output<'o>, is_first: bool },
    General(General<'a, 'o>),
}

impl SerializeStruct for Fields<'_, '_> {
    type Ok = ();
    type Error = Error;

    #[inline(always)]
    fn serialize_field<T: Serialize + ?Sized>(&mut self, name: Name, value: &T) -> Result<()> {
        match self {
            Self::General(fields) => fields.serialize_field(name, value),
            Self::Direct { out, is_first } => {
                let out = &mut **out.0.borrow_mut();
                if !std::mem::take(is_first) {
                    out.push(b',');
                }
                write_text(name, out)?;
                out.push(b':');
                write(value, out)
            }
        }
    }

    #[inline]
    fn end(self) -> Result<()> {
        match self {
            Self::General(fields) => fields.end()?,
            Self::Direct { out, .. } => out.0.borrow_mut().push(b'}'),
        }
        Ok(())
    }
}
