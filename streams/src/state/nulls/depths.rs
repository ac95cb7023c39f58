//! Finds out how many `Some`s enclose each null of a value.

use std::fmt;

use serde::{Serialize, Serializer, ser};

/// For each null of the value's MessagePack, in order, the number of `Some`s directly around it.
pub(super) fn of(value: &impl Serialize) -> Result<Vec<u32>, fmt::Error> {
    let mut walk = Walk::default();
    value.serialize(&mut walk)?;
    Ok(walk.depths)
}

/// Its result says whether the value that it was given is a null.
#[derive(Default)]
struct Walk {
    depths: Vec<u32>,
}

type Walked<T = bool> = Result<T, fmt::Error>;
type Name = &'static str;

macro_rules! without_nulls {
    ($($method:ident($($argument:ty),*))*) => {
        $(fn $method(self, $(_: $argument),*) -> Walked {
            Ok(false)
        })*
    };
}

macro_rules! containers {
    ($($kind:ident $method:ident($($argument:ty),*))*) => {$(
        type $kind = Self;

        fn $method(self, $(_: $argument),*) -> Walked<Self> {
            Ok(self)
        }
    )*};
}

impl Serializer for &mut Walk {
    type Ok = bool;
    type Error = fmt::Error;

    without_nulls! {
        serialize_bool(bool) serialize_char(char) serialize_f32(f32) serialize_f64(f64)
        serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64)
        serialize_u8(u8) serialize_u16(u16) serialize_u32(u32) serialize_u64(u64)
        serialize_i128(i128) serialize_u128(u128) serialize_str(&str) serialize_bytes(&[u8])
        serialize_unit_struct(Name) serialize_unit_variant(Name, u32, Name)
    }

    containers! {
        SerializeSeq serialize_seq(Option<usize>)
        SerializeTuple serialize_tuple(usize)
        SerializeTupleStruct serialize_tuple_struct(Name, usize)
        SerializeTupleVariant serialize_tuple_variant(Name, u32, Name, usize)
        SerializeMap serialize_map(Option<usize>)
        SerializeStruct serialize_struct(Name, usize)
        SerializeStructVariant serialize_struct_variant(Name, u32, Name, usize)
    }

    fn collect_str<T: fmt::Display + ?Sized>(self, _: &T) -> Walked {
        Ok(false)
    }

    fn serialize_unit(self) -> Walked {
        self.depths.push(0);
        Ok(true)
    }

    fn serialize_none(self) -> Walked {
        self.serialize_unit()
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Walked {
        let is_null = value.serialize(&mut *self)?;
        if is_null && let Some(depth) = self.depths.last_mut() {
            *depth += 1;
        }
        Ok(is_null)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: Name, value: &T) -> Walked {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: Name,
        _: u32,
        _: Name,
        value: &T,
    ) -> Walked {
        value.serialize(self)?;
        Ok(false)
    }
}

macro_rules! parts {
    ($($kind:ident: $($method:ident($($argument:ty)?))*;)*) => {$(
        impl ser::$kind for &mut Walk {
            type Ok = bool;
            type Error = fmt::Error;

            $(fn $method<T>(&mut self, $(_: $argument,)? part: &T) -> Walked<()>
            where
                T: Serialize + ?Sized,
            {
                part.serialize(&mut **self).map(drop)
            })*

            fn end(self) -> Walked {
                Ok(false)
            }
        }
    )*};
}

parts! {
    SerializeSeq: serialize_element();
    SerializeTuple: serialize_element();
    SerializeTupleStruct: serialize_field();
    SerializeTupleVariant: serialize_field();
    SerializeMap: serialize_key() serialize_value();
    SerializeStruct: serialize_field(Name);
    SerializeStructVariant: serialize_field(Name);
}
