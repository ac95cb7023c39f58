//! Values into frames.

use std::fmt;

use bytes::{BufMut, Bytes, BytesMut};
use uuid::Uuid;

use crate::schema::Field;

/// Slices from this size on are passed on, shorter ones copied: so many pointers cost more than so
/// few bytes.
const SHORTEST_SLICE: usize = 4096;

/// Why a response cannot be encoded in the client's version. The fault is the broker's.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum EncodeError {
    /// The version has no such field, and the client would misunderstand the response without it.
    NoSuchField {
        /// The struct and the field, as in `LeaveGroupResponse.members`.
        field: &'static str,
        /// The version of the request.
        version: i16,
    },
    /// More than the protocol can count.
    TooLong {
        /// The struct and the field, or empty for the whole response.
        field: &'static str,
    },
}

impl std::error::Error for EncodeError {}

impl fmt::Display for EncodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoSuchField { field, version } => {
                write!(f, "version {version} has no {field}, which is set")
            }
            Self::TooLong { field: "" } => write!(f, "the response is too long"),
            Self::TooLong { field } => write!(f, "{field} is too long"),
        }
    }
}

/// What a frame can hold. Errors stay with the writer.
pub trait Encode {
    fn encode(&self, writer: &mut Writer);
}

/// What can be null.
pub trait EncodeNullable: Encode + Default {
    fn encode_null(writer: &mut Writer);

    fn encode_present(&self, writer: &mut Writer) {
        self.encode(writer);
    }
}

/// A struct of the tables.
pub trait Struct: Encode + Default {}

/// A frame that is being written.
pub struct Writer {
    /// All but the slices. The first four bytes are for the frame's size.
    buffer: BytesMut,
    /// What is passed on without a copy, and before which byte of the buffer it belongs.
    slices: Vec<(usize, Bytes)>,
    version: i16,
    is_flexible: bool,
    /// Whether the field that is being written may be null in this version.
    may_be_null: bool,
    /// A tagged field is prefixed with its size, so it is written to a separate buffer.
    is_in_tagged_field: bool,
    field: &'static str,
    /// The first one. Later writes are discarded.
    error: Option<EncodeError>,
}

/// The tagged fields of a struct, until it is known how many they are.
#[derive(Default)]
pub(crate) struct TaggedFields {
    count: u32,
    bytes: BytesMut,
}

impl Writer {
    pub(crate) fn new(version: i16, is_flexible: bool) -> Self {
        let mut buffer = BytesMut::with_capacity(256);
        buffer.put_i32(0);
        Self {
            buffer,
            slices: Vec::new(),
            version,
            is_flexible,
            may_be_null: false,
            is_in_tagged_field: false,
            field: "",
            error: None,
        }
    }

    #[cfg(any(test, feature = "client"))]
    /// Headers keep the old form of the client's id in flexible versions.
    pub(crate) fn set_flexible(&mut self, is_flexible: bool) {
        self.is_flexible = is_flexible;
    }

    /// The frame with its size, in order.
    pub(crate) fn finish(mut self) -> Result<Vec<Bytes>, EncodeError> {
        if let Some(error) = self.error {
            return Err(error);
        }
        let slices: usize = self.slices.iter().map(|(_, slice)| slice.len()).sum();
        let size = i32::try_from(self.buffer.len() - 4 + slices)
            .map_err(|_| EncodeError::TooLong { field: "" })?;
        self.buffer[..4].copy_from_slice(&size.to_be_bytes());
        let mut rest = self.buffer.freeze();
        let mut frame = Vec::with_capacity(2 * self.slices.len() + 1);
        let mut written = 0;
        for (place, slice) in self.slices {
            if place > written {
                frame.push(rest.split_to(place - written));
                written = place;
            }
            frame.push(slice);
        }
        if !rest.is_empty() {
            frame.push(rest);
        }
        Ok(frame)
    }

    fn fail(&mut self, error: EncodeError) {
        self.error.get_or_insert(error);
    }

    /// Whether this version has the field. It fails if a value would be lost that matters.
    fn has<T: PartialEq>(&mut self, field: &'static Field, value: &T, default: &T) -> bool {
        if field.is_in(self.version) {
            self.field = field.name;
            self.may_be_null = field.may_be_null_in(self.version);
            return true;
        }
        if !field.is_ignorable && value != default {
            self.fail(EncodeError::NoSuchField {
                field: field.name,
                version: self.version,
            });
        }
        false
    }

    #[inline(never)]
    pub(crate) fn field<T: Encode + PartialEq>(
        &mut self,
        field: &'static Field,
        value: &T,
        default: &T,
    ) {
        if self.has(field, value, default) {
            value.encode(self);
        }
    }

    #[inline(never)]
    pub(crate) fn tagged_field<T: Encode + PartialEq>(
        &mut self,
        fields: &mut TaggedFields,
        tag: u32,
        field: &'static Field,
        value: &T,
        default: &T,
    ) {
        if value == default || !self.has(field, value, default) {
            return;
        }
        let outer_buffer = std::mem::take(&mut self.buffer);
        let was_in_tagged_field = std::mem::replace(&mut self.is_in_tagged_field, true);
        value.encode(self);
        self.is_in_tagged_field = was_in_tagged_field;
        let value = std::mem::replace(&mut self.buffer, outer_buffer);
        fields.count += 1;
        put_varint(&mut fields.bytes, tag);
        let size = u32::try_from(value.len()).unwrap_or_else(|_| {
            self.fail(EncodeError::TooLong { field: field.name });
            0
        });
        put_varint(&mut fields.bytes, size);
        fields.bytes.put_slice(&value);
    }

    pub(crate) fn end_of_struct(&mut self, tagged: &TaggedFields) {
        if self.is_flexible {
            put_varint(&mut self.buffer, tagged.count);
            self.buffer.put_slice(&tagged.bytes);
        }
    }

    /// A length, or `None` for null. Old versions spend two bytes on the length of a string and
    /// four on others.
    fn length(&mut self, length: Option<usize>, is_string: bool) {
        let longest = if is_string && !self.is_flexible {
            i32::from(i16::MAX)
        } else {
            i32::MAX - 1
        };
        let length = match length.map(i32::try_from) {
            None => -1,
            Some(Ok(length)) if length <= longest => length,
            Some(_) => {
                let field = self.field;
                self.fail(EncodeError::TooLong { field });
                0
            }
        };
        if self.is_flexible {
            put_varint(&mut self.buffer, (length + 1).cast_unsigned());
        } else if is_string {
            self.buffer.put_slice(&length.to_be_bytes()[2..]);
        } else {
            self.buffer.put_i32(length);
        }
    }

    fn slice(&mut self, slice: &Bytes) {
        if slice.len() < SHORTEST_SLICE || self.is_in_tagged_field {
            self.buffer.put_slice(slice);
        } else {
            self.slices.push((self.buffer.len(), slice.clone()));
        }
    }

    /// All `slices` as one field of bytes.
    pub(crate) fn slices(&mut self, slices: &[Bytes]) {
        self.length(Some(slices.iter().map(Bytes::len).sum()), false);
        for slice in slices {
            self.slice(slice);
        }
    }
}

/// Seven bits a byte, the lowest first; the highest bit says that more follow.
fn put_varint(buffer: &mut BytesMut, mut value: u32) {
    loop {
        let [lowest, ..] = value.to_le_bytes();
        value >>= 7;
        if value == 0 {
            buffer.put_u8(lowest);
            return;
        }
        buffer.put_u8(lowest | 0x80);
    }
}

macro_rules! numbers {
    ($($type:ty)*) => { $(
        impl Encode for $type {
            fn encode(&self, writer: &mut Writer) {
                writer.buffer.put_slice(&self.to_be_bytes());
            }
        }
    )* };
}

numbers! { i8 i16 u16 i32 i64 f64 }

impl Encode for bool {
    fn encode(&self, writer: &mut Writer) {
        writer.buffer.put_u8(u8::from(*self));
    }
}

impl Encode for Uuid {
    fn encode(&self, writer: &mut Writer) {
        writer.buffer.put_slice(self.as_bytes());
    }
}

impl Encode for String {
    fn encode(&self, writer: &mut Writer) {
        writer.length(Some(self.len()), true);
        writer.buffer.put_slice(self.as_bytes());
    }
}

impl Encode for Bytes {
    fn encode(&self, writer: &mut Writer) {
        writer.slices(std::slice::from_ref(self));
    }
}

impl<T: Encode> Encode for Vec<T> {
    fn encode(&self, writer: &mut Writer) {
        writer.length(Some(self.len()), false);
        for element in self {
            element.encode(writer);
        }
    }
}

/// In a version without null, it is written as the empty value.
impl<T: EncodeNullable> Encode for Option<T> {
    fn encode(&self, writer: &mut Writer) {
        match self {
            Some(value) => value.encode_present(writer),
            None if writer.may_be_null => T::encode_null(writer),
            None => T::default().encode(writer),
        }
    }
}

impl EncodeNullable for String {
    fn encode_null(writer: &mut Writer) {
        writer.length(None, true);
    }
}

impl EncodeNullable for Bytes {
    fn encode_null(writer: &mut Writer) {
        writer.length(None, false);
    }
}

impl<T: Encode> EncodeNullable for Vec<T> {
    fn encode_null(writer: &mut Writer) {
        writer.length(None, false);
    }
}

impl<T: Struct> EncodeNullable for T {
    fn encode_null(writer: &mut Writer) {
        writer.buffer.put_i8(-1);
    }

    fn encode_present(&self, writer: &mut Writer) {
        writer.buffer.put_i8(1);
        self.encode(writer);
    }
}
