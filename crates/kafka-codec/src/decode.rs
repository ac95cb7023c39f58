//! Values out of frames.

use std::fmt;

use bytes::Bytes;
use uuid::Uuid;

use crate::ApiKey;
use crate::schema::Field;

/// Upper bound on the overhead of one allocation, which dominates for thousands of short names.
const ALLOCATION: usize = 32;

/// Why a frame is not a request that the broker can read. The connection must be closed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DecodeError {
    /// The struct and the field, as in `MetadataRequest.topics`, or the API if the error is not in
    /// a field.
    pub field: &'static str,
    /// What is wrong with it.
    pub problem: Problem,
}

/// What is wrong with a field.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Problem {
    /// The frame's size is negative or above the limit.
    FrameSize {
        /// The frame's size prefix.
        claimed: i32,
        /// What is allowed.
        limit: usize,
    },
    /// No API of the codec has this key.
    UnknownApi(i16),
    /// The API is known, but not in this version.
    UnsupportedVersion(ApiKey, i16),
    /// The bytes end inside the field.
    Ends,
    /// A length, or a number of elements, that is negative or more than what remains can hold.
    Length {
        /// What the peer says.
        claimed: i64,
        /// How many bytes remain.
        remaining: usize,
    },
    /// A string of more than 32,767 bytes, or more elements in all lists than are allowed.
    TooLong,
    /// Null where this version has no null.
    Null,
    /// A number of variable length that does not end within 32 bits.
    Varint,
    /// A tag that is not above the one before it.
    TagOrder(u32),
    /// An error code that Kafka does not have.
    UnknownErrorCode(i16),
    /// The request takes more memory than its budget.
    Budget,
    /// So many bytes follow the value.
    Trailing(usize),
}

impl DecodeError {
    pub(crate) fn new(field: &'static str, problem: Problem) -> Self {
        Self { field, problem }
    }

    /// The innermost name stays.
    pub(crate) fn within(mut self, name: &'static str) -> Self {
        if self.field.is_empty() {
            self.field = name;
        }
        self
    }
}

impl From<Problem> for DecodeError {
    fn from(problem: Problem) -> Self {
        Self::new("", problem)
    }
}

impl std::error::Error for DecodeError {}

impl fmt::Display for DecodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let field = self.field;
        match &self.problem {
            Problem::FrameSize { claimed, limit } => {
                write!(f, "a frame of {claimed} bytes is outside 0 to {limit}")
            }
            Problem::UnknownApi(key) => write!(f, "no API has the key {key}"),
            Problem::UnsupportedVersion(api, version) => {
                write!(
                    f,
                    "{api:?} has no version {version} here: the client is too old, or too new"
                )
            }
            Problem::Ends => write!(f, "{field}: the bytes end inside it"),
            Problem::Length { claimed, remaining } => {
                write!(f, "{field}: a length of {claimed} in {remaining} bytes")
            }
            Problem::TooLong => write!(f, "{field} is longer than allowed"),
            Problem::Null => write!(f, "{field} cannot be null in this version"),
            Problem::Varint => write!(f, "{field}: a number has more than 32 bits"),
            Problem::TagOrder(tag) => write!(f, "{field}: tag {tag} is out of order"),
            Problem::UnknownErrorCode(code) => write!(f, "{field}: there is no error {code}"),
            Problem::Budget => write!(f, "{field}: the request takes too much memory"),
            Problem::Trailing(bytes) => write!(f, "{field}: {bytes} bytes too many"),
        }
    }
}

/// What a frame can hold.
pub trait Decode: Sized {
    /// The fewest bytes that a value takes in any version, at least one.
    const SMALLEST: usize;

    fn decode(reader: &mut Reader) -> Result<Self, DecodeError>;
}

/// A type whose own encoding says whether it is null.
pub trait DecodeNullable: Sized {
    fn decode_nullable(reader: &mut Reader) -> Result<Option<Self>, DecodeError>;
}

/// A struct of the tables.
pub trait Struct: Decode {}

/// `size`, but for what takes nothing: a list of it could have any length.
pub(crate) const fn at_least_one(size: usize) -> usize {
    if size == 0 { 1 } else { size }
}

/// A position in a frame.
///
/// `at <= end <= frame.len()`. After an error it is unusable.
pub struct Reader {
    frame: Bytes,
    at: usize,
    /// Where the frame, or the tagged field that is being read, ends.
    end: usize,
    version: i16,
    is_flexible: bool,
    /// Whether the field that is being read may be null in this version.
    may_be_null: bool,
    /// How much memory the message may still take.
    budget: usize,
    /// Elements that lists may still have.
    pub(crate) elements: usize,
}

impl Reader {
    pub(crate) fn new(frame: Bytes, version: i16, is_flexible: bool, budget: usize) -> Self {
        Self {
            at: 0,
            end: frame.len(),
            frame,
            version,
            is_flexible,
            may_be_null: false,
            budget,
            elements: usize::MAX,
        }
    }

    /// Headers keep the old form of the client's id in flexible versions.
    pub(crate) fn set_flexible(&mut self, is_flexible: bool) {
        self.is_flexible = is_flexible;
    }

    fn remaining(&self) -> usize {
        self.end - self.at
    }

    /// What was not read.
    pub(crate) fn rest(self) -> Bytes {
        self.frame.slice(self.at..self.end)
    }

    /// Reads the field into `value` if this version has it, and says whether it has.
    #[inline(never)]
    pub(crate) fn field<T: Decode>(
        &mut self,
        field: &'static Field,
        value: &mut T,
    ) -> Result<bool, DecodeError> {
        if !field.is_in(self.version) {
            return Ok(false);
        }
        self.may_be_null = field.may_be_null_in(self.version);
        *value = T::decode(self).map_err(|error| error.within(field.name))?;
        Ok(true)
    }

    /// The end of a struct. `known` reads a field with the given tag, or reports an unknown tag,
    /// which is skipped.
    pub(crate) fn tagged_fields(
        &mut self,
        known: &mut dyn FnMut(&mut Self, u32) -> Result<bool, DecodeError>,
    ) -> Result<(), DecodeError> {
        if !self.is_flexible {
            return Ok(());
        }
        let mut previous = None;
        for _ in 0..self.varint()? {
            let tag = self.varint()?;
            if previous >= Some(tag) {
                return Err(Problem::TagOrder(tag).into());
            }
            previous = Some(tag);
            let size = i64::from(self.varint()?);
            let end = self.at + self.fitting(size, 1)?;
            let outer_end = std::mem::replace(&mut self.end, end);
            if !known(self, tag)? {
                self.at = end;
            }
            if self.at < end {
                return Err(Problem::Trailing(end - self.at).into());
            }
            self.end = outer_end;
        }
        Ok(())
    }

    fn take(&mut self, size: usize) -> Result<&[u8], DecodeError> {
        if size > self.remaining() {
            return Err(Problem::Ends.into());
        }
        let from = self.at;
        self.at += size;
        Ok(&self.frame[from..self.at])
    }

    fn array<const SIZE: usize>(&mut self) -> Result<[u8; SIZE], DecodeError> {
        let bytes = self.take(SIZE)?;
        Ok(bytes.try_into().expect("as many as were asked for"))
    }

    /// Seven bits a byte, the lowest first; the highest bit says that more follow.
    fn varint(&mut self) -> Result<u32, DecodeError> {
        let mut value = 0;
        for shift in (0..35).step_by(7) {
            let [byte] = self.array()?;
            let bits = u64::from(byte & 0x7f) << shift;
            value |= bits;
            if byte < 0x80 {
                return u32::try_from(value).map_err(|_| Problem::Varint.into());
            }
        }
        Err(Problem::Varint.into())
    }

    /// `claimed` as a length, if so many elements of at least `smallest` bytes can follow.
    fn fitting(&self, claimed: i64, smallest: usize) -> Result<usize, DecodeError> {
        let remaining = self.remaining();
        usize::try_from(claimed)
            .ok()
            .filter(|length| *length <= remaining / smallest)
            .ok_or_else(|| Problem::Length { claimed, remaining }.into())
    }

    /// A length before elements of at least `smallest` bytes, or `None` for null. Old versions
    /// spend two bytes on the length of a string and four on others.
    fn length(&mut self, is_string: bool, smallest: usize) -> Result<Option<usize>, DecodeError> {
        let claimed = if self.is_flexible {
            i64::from(self.varint()?) - 1
        } else if is_string {
            i64::from(i16::decode(self)?)
        } else {
            i64::from(i32::decode(self)?)
        };
        if claimed == -1 {
            return Ok(None);
        }
        self.fitting(claimed, smallest).map(Some)
    }

    /// Takes an allocation of `bytes` from the budget.
    fn charge(&mut self, bytes: usize) -> Result<(), DecodeError> {
        if bytes > 0 {
            let taken = bytes.saturating_add(ALLOCATION);
            self.budget = self.budget.checked_sub(taken).ok_or(Problem::Budget)?;
        }
        Ok(())
    }
}

macro_rules! numbers {
    ($($type:ty)*) => { $(
        impl Decode for $type {
            const SMALLEST: usize = size_of::<$type>();

            fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
                reader.array().map(Self::from_be_bytes)
            }
        }
    )* };
}

numbers! { i8 i16 u16 i32 i64 f64 }

impl Decode for bool {
    const SMALLEST: usize = 1;

    fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        Ok(i8::decode(reader)? != 0)
    }
}

impl Decode for Uuid {
    const SMALLEST: usize = 16;

    fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        reader.array().map(Self::from_bytes)
    }
}

impl DecodeNullable for String {
    fn decode_nullable(reader: &mut Reader) -> Result<Option<Self>, DecodeError> {
        let Some(length) = reader.length(true, 1)? else {
            return Ok(None);
        };
        i16::try_from(length).map_err(|_| Problem::TooLong)?;
        reader.charge(length)?;
        // As in Kafka, other bytes than UTF-8 become U+FFFD. That is longer, and the text must
        // still fit a response.
        let mut text = String::from_utf8_lossy(reader.take(length)?).into_owned();
        text.truncate(text.floor_char_boundary(i16::MAX as usize));
        reader.charge(text.capacity().saturating_sub(length))?;
        Ok(Some(text))
    }
}

impl DecodeNullable for Bytes {
    fn decode_nullable(reader: &mut Reader) -> Result<Option<Self>, DecodeError> {
        let Some(length) = reader.length(false, 1)? else {
            return Ok(None);
        };
        let from = reader.at;
        reader.at += length;
        Ok(Some(reader.frame.slice(from..reader.at)))
    }
}

impl<T: Decode> DecodeNullable for Vec<T> {
    fn decode_nullable(reader: &mut Reader) -> Result<Option<Self>, DecodeError> {
        let Some(length) = reader.length(false, T::SMALLEST)? else {
            return Ok(None);
        };
        reader.elements = reader
            .elements
            .checked_sub(length)
            .ok_or(Problem::TooLong)?;
        reader.charge(length.saturating_mul(size_of::<T>()))?;
        let mut elements = Self::with_capacity(length);
        for _ in 0..length {
            elements.push(T::decode(reader)?);
        }
        Ok(Some(elements))
    }
}

impl<T: Struct> DecodeNullable for T {
    fn decode_nullable(reader: &mut Reader) -> Result<Option<Self>, DecodeError> {
        if i8::decode(reader)? < 0 {
            return Ok(None);
        }
        T::decode(reader).map(Some)
    }
}

macro_rules! not_null {
    ($([$($parameter:tt)*] $type:ty;)*) => { $(
        impl<$($parameter)*> Decode for $type {
            const SMALLEST: usize = 1;

            fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
                Self::decode_nullable(reader)?.ok_or(Problem::Null.into())
            }
        }
    )* };
}

not_null! {
    [] String;
    [] Bytes;
    [T: Decode] Vec<T>;
}

impl<T: DecodeNullable> Decode for Option<T> {
    const SMALLEST: usize = 1;

    fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        let may_be_null = reader.may_be_null;
        match T::decode_nullable(reader)? {
            None if !may_be_null => Err(Problem::Null.into()),
            value => Ok(value),
        }
    }
}
