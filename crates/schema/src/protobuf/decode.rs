//! A record as JSON: <https://protobuf.dev/programming-guides/json/>.
//!
//! Fields have the names of the schema, and those without presence are shown also when they are
//! zero or empty. Integers of 64 bits are numbers, as `serde` expects them.
//! Unknown fields are left out. A well-known type that its form cannot express, such
//! as a timestamp beyond the year 9999, is an ordinary object.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::file::Label;
use super::scalar::{Scalar, low_bits};
use super::types::{Form, Kind, Member, MessageType, Types, Values};
use super::validate::{Validator, check_depth, text};
use super::well_known::{self, NULL_VALUE};
use super::wire::Raw;
use crate::InvalidData;
use crate::limits::MAX_DECODED_BYTES;

type Result<T> = std::result::Result<T, InvalidData>;

pub(super) fn decode(types: &Types, message: &MessageType, bytes: &[u8]) -> Result<String> {
    let mut decoder = Decoder {
        types,
        out: String::new(),
    };
    decoder.validate(message, bytes, 0)?;
    decoder.message(
        message,
        &[Raw {
            bytes,
            ..Raw::default()
        }],
        0,
    )?;
    decoder.check_size()?;
    Ok(decoder.out)
}

struct Decoder<'a> {
    types: &'a Types,
    out: String,
}

impl Decoder<'_> {
    fn validate(&self, message: &MessageType, bytes: &[u8], depth: usize) -> Result<()> {
        Validator {
            types: self.types,
            allows_unknown_fields: true,
        }
        .message(message, bytes, depth)
    }

    fn message(&mut self, message: &MessageType, parts: &[Raw<'_>], depth: usize) -> Result<()> {
        check_depth(depth)?;
        let values = message.values(parts)?;
        let (seconds, nanos) = (
            last(&values, 0).bits.cast_signed(),
            low_bits(last(&values, 1).bits),
        );
        let string = match message.form {
            Form::Object => None,
            Form::Wrapper => return self.member(&message.members[0], all(&values, 0), depth),
            Form::Value => {
                let (index, raws) = values.into_iter().next().unwrap_or_default();
                return self.member(&message.members[index], &raws, depth);
            }
            Form::Any => return self.any(text(last(&values, 0))?, last(&values, 1), depth),
            Form::Timestamp => well_known::format_timestamp(seconds, nanos),
            Form::Duration => well_known::format_duration(seconds, nanos),
            Form::FieldMask => {
                let paths = all(&values, 0).iter().map(|path| text(*path));
                well_known::format_field_mask(&paths.collect::<Result<Vec<_>>>()?)
            }
        };
        if let Some(string) = string {
            self.string(&string);
            return Ok(());
        }
        self.out.push('{');
        self.fields(message, values, depth)?;
        self.out.push('}');
        Ok(())
    }

    fn fields(
        &mut self,
        message: &MessageType,
        mut values: Values<'_>,
        depth: usize,
    ) -> Result<()> {
        for index in &message.implicit {
            values.entry(*index).or_default();
        }
        for (index, raws) in values {
            let member = &message.members[index];
            self.key(&member.name)?;
            self.member(member, &raws, depth)
                .map_err(|error| error.in_field(&member.name))?;
        }
        Ok(())
    }

    /// A message that the schema does not have stays in base64.
    fn any(&mut self, url: &str, payload: Raw<'_>, depth: usize) -> Result<()> {
        self.out.push('{');
        if !url.is_empty() || !payload.is_zero() {
            self.key("@type")?;
            self.string(url);
            if let Some(message) = well_known::packed_type(self.types, url) {
                self.validate(message, payload.bytes, depth + 1)?;
                if message.form == Form::Object {
                    self.fields(message, message.values(&[payload])?, depth + 1)?;
                } else {
                    self.key("value")?;
                    self.message(message, &[payload], depth + 1)?;
                }
            } else {
                self.key("value")?;
                self.scalar(Scalar::Bytes, payload)?;
            }
        }
        self.out.push('}');
        Ok(())
    }

    fn member(&mut self, member: &Member, raws: &[Raw<'_>], depth: usize) -> Result<()> {
        if let Some(entry) = self.types.map_entry(member) {
            return self.map(entry, raws, depth + 1);
        }
        if member.label != Label::Repeated {
            return self.value(member.kind, raws, depth);
        }
        self.out.push('[');
        for (index, item) in member.items(raws).enumerate() {
            self.separate()?;
            self.value(member.kind, &[item?], depth)
                .map_err(|error| error.in_item(index))?;
        }
        self.out.push(']');
        Ok(())
    }

    /// Sorted by key. Of entries with the same key, the last counts.
    fn map(&mut self, entry: &MessageType, raws: &[Raw<'_>], depth: usize) -> Result<()> {
        let mut entries = BTreeMap::new();
        for raw in raws {
            let mut values = entry.values(&[*raw])?;
            let key = match entry.members[0].kind {
                Kind::Scalar(scalar) if scalar != Scalar::String => {
                    scalar.format(last(&values, 0).bits)
                }
                _ => text(last(&values, 0))?.to_owned(),
            };
            entries.insert(key, values.remove(&1).unwrap_or_default());
        }
        self.out.push('{');
        for (key, raws) in entries {
            self.key(&key)?;
            self.value(entry.members[1].kind, &raws, depth)?;
        }
        self.out.push('}');
        Ok(())
    }

    fn value(&mut self, kind: Kind, raws: &[Raw<'_>], depth: usize) -> Result<()> {
        let (types, raw) = (self.types, raws.last().copied().unwrap_or_default());
        match kind {
            Kind::Message(index) | Kind::Group(index) => {
                self.message(&types.messages[index], raws, depth + 1)?;
            }
            Kind::Scalar(scalar) => self.scalar(scalar, raw)?,
            Kind::Enum(_) if types.name_of(kind) == NULL_VALUE => self.out += "null",
            Kind::Enum(index) => match types.enums[index].names.get(&low_bits(raw.bits)) {
                Some(name) => self.string(name),
                None => self.scalar(Scalar::Int32, raw)?,
            },
        }
        Ok(())
    }

    fn scalar(&mut self, scalar: Scalar, raw: Raw<'_>) -> Result<()> {
        match (scalar, scalar.format(raw.bits).as_str()) {
            (Scalar::String, _) => self.string(text(raw)?),
            (Scalar::Bytes, _) => self.string(&STANDARD.encode(raw.bytes)),
            (_, "nan") => self.string("NaN"),
            (_, "inf") => self.string("Infinity"),
            (_, "-inf") => self.string("-Infinity"),
            (_, word) => self.out += word,
        }
        Ok(())
    }

    fn key(&mut self, key: &str) -> Result<()> {
        self.separate()?;
        self.string(key);
        self.out.push(':');
        Ok(())
    }

    /// Begins an item of an array or an object.
    fn separate(&mut self) -> Result<()> {
        if !self.out.ends_with(['{', '[']) {
            self.out.push(',');
        }
        self.check_size()
    }

    fn string(&mut self, text: &str) {
        self.out += &serde_json::to_string(text).expect("every string is JSON");
    }

    fn check_size(&self) -> Result<()> {
        match self.out.len() > MAX_DECODED_BYTES {
            true => Err(InvalidData::new(format!(
                "as JSON it has more than {MAX_DECODED_BYTES} bytes"
            ))),
            false => Ok(()),
        }
    }
}

fn all<'v, 'a>(values: &'v Values<'a>, index: usize) -> &'v [Raw<'a>] {
    values.get(&index).map_or(&[], Vec::as_slice)
}

fn last<'a>(values: &Values<'a>, index: usize) -> Raw<'a> {
    all(values, index).last().copied().unwrap_or_default()
}
