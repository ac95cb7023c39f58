//! The binary encoding, without a schema: <https://protobuf.dev/programming-guides/encoding/>.

use crate::InvalidData;
use crate::varint;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum WireType {
    #[default]
    Varint = 0,
    Fixed64 = 1,
    Delimited = 2,
    Group = 3,
    GroupEnd = 4,
    Fixed32 = 5,
}

/// One value. The default reads as the zero of every type.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Raw<'a> {
    pub wire_type: WireType,
    /// Of a number.
    pub bits: u64,
    /// Of a delimited value or a group.
    pub bytes: &'a [u8],
}

#[derive(Clone, Copy, Debug, thiserror::Error)]
pub(super) enum Malformed {
    #[error("the data ends within a value")]
    Short,
    #[error("a number has more than 10 bytes")]
    LongVarint,
    #[error("the data is not Protobuf: it has an impossible field number or wire type")]
    Tag,
}

impl From<Malformed> for InvalidData {
    fn from(malformed: Malformed) -> Self {
        Self::new(malformed.to_string())
    }
}

impl Raw<'_> {
    pub(super) fn is_zero(&self) -> bool {
        self.bits == 0 && self.bytes.is_empty()
    }
}

/// The numbers and values of a message's fields. Ends after an error.
pub(super) fn fields(data: &[u8]) -> impl Iterator<Item = Result<(i32, Raw<'_>), Malformed>> {
    until_end(data, |rest| match take_tag(rest)? {
        (number, WireType::Group) => Ok((number, take_group(rest, number)?)),
        (number, wire_type) => Ok((number, take(rest, wire_type)?)),
    })
}

/// The values of `wire_type` in `raw`: several if it is packed, and otherwise itself.
pub(super) fn unpack(
    raw: Raw<'_>,
    wire_type: WireType,
) -> impl Iterator<Item = Result<Raw<'_>, Malformed>> {
    let (single, packed) = match raw.wire_type == wire_type {
        true => (Some(Ok(raw)), &[][..]),
        false => (None, raw.bytes),
    };
    let packed = until_end(packed, move |rest| take(rest, wire_type));
    single.into_iter().chain(packed)
}

fn until_end<'a, T>(
    mut rest: &'a [u8],
    take: impl Fn(&mut &'a [u8]) -> Result<T, Malformed>,
) -> impl Iterator<Item = Result<T, Malformed>> {
    std::iter::from_fn(move || {
        (!rest.is_empty()).then(|| take(&mut rest).inspect_err(|_| rest = &[]))
    })
}

fn take_tag(rest: &mut &[u8]) -> Result<(i32, WireType), Malformed> {
    let tag = u32::try_from(take_varint(rest)?).map_err(|_| Malformed::Tag)?;
    let wire_type = match tag & 7 {
        _ if tag >> 3 == 0 => return Err(Malformed::Tag),
        0 => WireType::Varint,
        1 => WireType::Fixed64,
        2 => WireType::Delimited,
        3 => WireType::Group,
        4 => WireType::GroupEnd,
        5 => WireType::Fixed32,
        _ => return Err(Malformed::Tag),
    };
    Ok(((tag >> 3).cast_signed(), wire_type))
}

fn take_group<'a>(rest: &mut &'a [u8], number: i32) -> Result<Raw<'a>, Malformed> {
    let (start, mut depth) = (*rest, 0_usize);
    loop {
        let bytes = &start[..start.len() - rest.len()];
        match take_tag(rest)? {
            (_, WireType::Group) => depth += 1,
            (_, WireType::GroupEnd) if depth > 0 => depth -= 1,
            (end, WireType::GroupEnd) if end == number => {
                return Ok(Raw {
                    wire_type: WireType::Group,
                    bits: 0,
                    bytes,
                });
            }
            (_, wire_type) => drop(take(rest, wire_type)?),
        }
    }
}

fn take<'a>(rest: &mut &'a [u8], wire_type: WireType) -> Result<Raw<'a>, Malformed> {
    let (bits, bytes) = match wire_type {
        WireType::Varint => (take_varint(rest)?, &[][..]),
        WireType::Fixed64 => (u64::from_le_bytes(take_array(rest)?), &[][..]),
        WireType::Fixed32 => (u32::from_le_bytes(take_array(rest)?).into(), &[][..]),
        WireType::Delimited => {
            let length = usize::try_from(take_varint(rest)?).map_err(|_| Malformed::Short)?;
            (0, rest.split_off(..length).ok_or(Malformed::Short)?)
        }
        WireType::Group | WireType::GroupEnd => return Err(Malformed::Tag),
    };
    Ok(Raw {
        wire_type,
        bits,
        bytes,
    })
}

fn take_array<const N: usize>(rest: &mut &[u8]) -> Result<[u8; N], Malformed> {
    let (array, after) = rest.split_first_chunk().ok_or(Malformed::Short)?;
    *rest = after;
    Ok(*array)
}

fn take_varint(rest: &mut &[u8]) -> Result<u64, Malformed> {
    let mut value = 0;
    for group in 0..10 {
        let [byte] = take_array(rest)?;
        value |= u64::from(byte & 0x7f) << (7 * group);
        if byte < 0x80 {
            return Ok(value);
        }
    }
    Err(Malformed::LongVarint)
}

fn put_tag(out: &mut Vec<u8>, number: i32, wire_type: WireType) {
    varint::put(
        out,
        u64::from(number.cast_unsigned()) << 3 | wire_type as u64,
    );
}

/// A number without its tag.
pub(super) fn put_bits(out: &mut Vec<u8>, wire_type: WireType, bits: u64) {
    match wire_type {
        WireType::Fixed64 => out.extend(bits.to_le_bytes()),
        WireType::Fixed32 => out.extend(&bits.to_le_bytes()[..4]),
        _ => varint::put(out, bits),
    }
}

/// A field with its tag.
pub(super) fn put(out: &mut Vec<u8>, number: i32, raw: Raw<'_>) {
    put_tag(out, number, raw.wire_type);
    match raw.wire_type {
        WireType::Delimited => varint::put(out, raw.bytes.len() as u64),
        WireType::Group => {}
        wire_type => return put_bits(out, wire_type, raw.bits),
    }
    out.extend(raw.bytes);
    if raw.wire_type == WireType::Group {
        put_tag(out, number, WireType::GroupEnd);
    }
}

pub(super) fn put_bytes(out: &mut Vec<u8>, number: i32, bytes: impl AsRef<[u8]>) {
    let (wire_type, bytes) = (WireType::Delimited, bytes.as_ref());
    put(
        out,
        number,
        Raw {
            wire_type,
            bits: 0,
            bytes,
        },
    );
}

pub(super) fn put_int(out: &mut Vec<u8>, number: i32, value: impl Into<i64>) {
    put_tag(out, number, WireType::Varint);
    varint::put(out, value.into().cast_unsigned());
}
