//! The types that are neither messages nor enums, and their values as the bits on the wire.

use super::wire::WireType;

/// The discriminants are those of `FieldDescriptorProto.Type`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scalar {
    Double = 1,
    Float = 2,
    Int64 = 3,
    Uint64 = 4,
    Int32 = 5,
    Fixed64 = 6,
    Fixed32 = 7,
    Bool = 8,
    String = 9,
    Bytes = 12,
    Uint32 = 13,
    Sfixed32 = 15,
    Sfixed64 = 16,
    Sint32 = 17,
    Sint64 = 18,
}

pub(super) const SCALARS: [(&str, Scalar); 15] = [
    ("double", Scalar::Double),
    ("float", Scalar::Float),
    ("int64", Scalar::Int64),
    ("uint64", Scalar::Uint64),
    ("int32", Scalar::Int32),
    ("fixed64", Scalar::Fixed64),
    ("fixed32", Scalar::Fixed32),
    ("bool", Scalar::Bool),
    ("string", Scalar::String),
    ("bytes", Scalar::Bytes),
    ("uint32", Scalar::Uint32),
    ("sfixed32", Scalar::Sfixed32),
    ("sfixed64", Scalar::Sfixed64),
    ("sint32", Scalar::Sint32),
    ("sint64", Scalar::Sint64),
];

impl Scalar {
    pub(super) fn name(self) -> &'static str {
        let row = SCALARS.iter().find(|row| row.1 == self);
        row.expect("the table has every scalar").0
    }

    pub(super) fn wire_type(self) -> WireType {
        match self {
            Self::Double | Self::Fixed64 | Self::Sfixed64 => WireType::Fixed64,
            Self::Float | Self::Fixed32 | Self::Sfixed32 => WireType::Fixed32,
            Self::String | Self::Bytes => WireType::Delimited,
            _ => WireType::Varint,
        }
    }

    pub(super) fn is_map_key(self) -> bool {
        !matches!(self, Self::Double | Self::Float | Self::Bytes)
    }

    /// Reads `true`, `false`, or a decimal number, which must be in the type's range.
    pub(super) fn parse(self, word: &str) -> Option<u64> {
        let zigzag = |value: i64| (value << 1) ^ (value >> 63);
        let is_overflow =
            |is_finite: bool| !is_finite && word.contains(|c: char| c.is_ascii_digit());
        let signed = match self {
            Self::Double => {
                let value = word.parse::<f64>().ok()?;
                return (!is_overflow(value.is_finite())).then_some(value.to_bits());
            }
            Self::Float => {
                let value = word.parse::<f32>().ok()?;
                return (!is_overflow(value.is_finite())).then_some(value.to_bits().into());
            }
            Self::Uint64 | Self::Fixed64 => return word.parse().ok(),
            Self::String | Self::Bytes => return None,
            Self::Bool => word.parse::<bool>().ok()?.into(),
            Self::Uint32 | Self::Fixed32 => word.parse::<u32>().ok()?.into(),
            Self::Int32 | Self::Sfixed32 => word.parse::<i32>().ok()?.into(),
            Self::Int64 | Self::Sfixed64 => word.parse().ok()?,
            Self::Sint32 => zigzag(word.parse::<i32>().ok()?.into()),
            Self::Sint64 => zigzag(word.parse().ok()?),
        };
        Some(signed.cast_unsigned())
    }

    /// The shortest word that `parse` reads as these bits. Floats may be `inf`, `-inf` or `nan`.
    pub(super) fn format(self, bits: u64) -> String {
        let unzigzag = |bits: u64| (bits >> 1).cast_signed() ^ -(bits & 1).cast_signed();
        let low = low_bits(bits).cast_unsigned();
        match self {
            Self::Double => format!("{:?}", f64::from_bits(bits)).to_lowercase(),
            Self::Float => format!("{:?}", f32::from_bits(low)).to_lowercase(),
            Self::Uint64 | Self::Fixed64 => bits.to_string(),
            Self::String | Self::Bytes => String::new(),
            Self::Bool => (bits != 0).to_string(),
            Self::Uint32 | Self::Fixed32 => low.to_string(),
            Self::Int32 | Self::Sfixed32 => low.cast_signed().to_string(),
            Self::Int64 | Self::Sfixed64 => bits.cast_signed().to_string(),
            Self::Sint32 => unzigzag(low.into()).to_string(),
            Self::Sint64 => unzigzag(bits).to_string(),
        }
    }
}

/// A varint as an `int32` or an enum.
#[expect(clippy::cast_possible_truncation, reason = "Protobuf reads it so")]
pub(super) fn low_bits(bits: u64) -> i32 {
    bits as i32
}
