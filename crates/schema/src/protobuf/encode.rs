//! JSON as a record: all that `decode` writes, and what else Protobuf's JSON mapping allows.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use serde_json::{Map, Value};

use super::file::{Label, quoted};
use super::scalar::Scalar;
use super::types::{Form, Kind, Member, MessageType, Types};
use super::validate::{check_depth, check_required};
use super::{well_known, wire};
use crate::InvalidData;

type Result<T> = std::result::Result<T, InvalidData>;

/// Up to here, a float that is a whole number is exactly the number that was written.
const MAX_EXACT_FLOAT: f64 = ((1_u64 << 53) - 1) as f64;

pub(super) struct Encoder<'a>(pub &'a Types);

impl Encoder<'_> {
    pub(super) fn message(
        &self,
        message: &MessageType,
        value: &Value,
        depth: usize,
        out: &mut Vec<u8>,
    ) -> Result<()> {
        check_depth(depth)?;
        match (message.form, value) {
            (Form::Wrapper, _) => self.member(&message.members[0], value, depth, out),
            (Form::Value, _) => {
                let index = match value {
                    Value::Null => 0,
                    Value::Number(_) => 1,
                    Value::String(_) => 2,
                    Value::Bool(_) => 3,
                    Value::Object(_) => 4,
                    Value::Array(_) => 5,
                };
                self.member(&message.members[index], value, depth, out)
            }
            (Form::Any, Value::Object(object)) => self.any(object, depth, out),
            (_, Value::Object(object)) => self.fields(message, object.iter(), depth, out),
            (Form::Timestamp, _) => {
                let time = value.as_str().and_then(well_known::parse_timestamp);
                put_time(
                    out,
                    time.ok_or_else(|| expected("a time such as \"2024-05-17T09:30:00Z\"", value))?,
                );
                Ok(())
            }
            (Form::Duration, _) => {
                let time = value.as_str().and_then(well_known::parse_duration);
                put_time(
                    out,
                    time.ok_or_else(|| expected("a duration such as \"1.5s\"", value))?,
                );
                Ok(())
            }
            (Form::FieldMask, Value::String(text)) => {
                well_known::parse_field_mask(text).for_each(|path| wire::put_bytes(out, 1, path));
                Ok(())
            }
            _ => Err(expected(&format!("an object for {}", message.name), value)),
        }
    }

    /// In the order of their numbers, so that equal keys give equal bytes.
    fn fields<'v>(
        &self,
        message: &MessageType,
        object: impl Iterator<Item = (&'v String, &'v Value)>,
        depth: usize,
        out: &mut Vec<u8>,
    ) -> Result<()> {
        let (mut values, mut chosen) = (BTreeMap::new(), BTreeMap::new());
        for (key, value) in object {
            let index = *message.by_name.get(key).ok_or_else(|| {
                InvalidData::new(format!("{} has no field {}", message.name, quoted(key)))
            })?;
            let member = &message.members[index];
            let takes_null =
                member.label != Label::Repeated && well_known::takes_null(self.0, member.kind);
            if value.is_null() && !takes_null {
                continue;
            }
            if values.insert(index, value).is_some() {
                return Err(InvalidData::new("it is given under both its names").in_field(key));
            }
            if let Some(other) = member.oneof.and_then(|oneof| chosen.insert(oneof, key)) {
                let problem = format!("{other} is given too, and both are in one oneof");
                return Err(InvalidData::new(problem).in_field(key));
            }
        }
        for (index, value) in &values {
            let member = &message.members[*index];
            self.member(member, value, depth, out)
                .map_err(|error| error.in_field(&member.name))?;
        }
        check_required(message, values.into_keys().collect())
    }

    fn any(&self, object: &Map<String, Value>, depth: usize, out: &mut Vec<u8>) -> Result<()> {
        if object.is_empty() {
            return Ok(());
        }
        let url = object.get("@type").and_then(Value::as_str);
        let url = url.ok_or_else(|| InvalidData::new("an Any needs a string \"@type\""))?;
        let inner = object.get("value").filter(|_| object.len() == 2);
        let mut payload = Vec::new();
        match (well_known::packed_type(self.0, url), inner) {
            (Some(message), _) if message.form == Form::Object => {
                check_depth(depth + 1)?;
                let fields = object.iter().filter(|field| field.0 != "@type");
                self.fields(message, fields, depth + 1, &mut payload)?;
            }
            (Some(message), Some(inner)) => {
                self.message(message, inner, depth + 1, &mut payload)?
            }
            (Some(message), None) => {
                let problem = format!(
                    "an Any with {} has only \"@type\" and \"value\"",
                    message.name
                );
                return Err(InvalidData::new(problem));
            }
            (None, _) => {
                payload = inner.and_then(bytes).ok_or_else(|| {
                    InvalidData::new(format!(
                        "the schema does not have {}: give the message in base64 as \"value\"",
                        quoted(url)
                    ))
                })?;
            }
        }
        wire::put_bytes(out, 1, url);
        if !payload.is_empty() {
            wire::put_bytes(out, 2, payload);
        }
        Ok(())
    }

    fn member(
        &self,
        member: &Member,
        value: &Value,
        depth: usize,
        out: &mut Vec<u8>,
    ) -> Result<()> {
        if let Some(entry) = self.0.map_entry(member) {
            return self.map(member, entry, value, depth + 1, out);
        }
        if member.label != Label::Repeated {
            let (bits, bytes) = self.value(member.kind, value, depth)?;
            if member.label != Label::None || bits != 0 || !bytes.is_empty() {
                member.put(out, bits, &bytes);
            }
            return Ok(());
        }
        let items = value
            .as_array()
            .ok_or_else(|| expected("an array", value))?;
        let mut packed = Vec::new();
        for (index, item) in items.iter().enumerate() {
            let (bits, bytes) = self
                .value(member.kind, item, depth)
                .map_err(|error| error.in_item(index))?;
            match member.is_packed {
                true => wire::put_bits(&mut packed, member.kind.wire_type(), bits),
                false => member.put(out, bits, &bytes),
            }
        }
        if !packed.is_empty() {
            wire::put_bytes(out, member.number, packed);
        }
        Ok(())
    }

    fn map(
        &self,
        member: &Member,
        entry: &MessageType,
        value: &Value,
        depth: usize,
        out: &mut Vec<u8>,
    ) -> Result<()> {
        let object = value
            .as_object()
            .ok_or_else(|| expected("an object", value))?;
        for (key, value) in object.iter().collect::<BTreeMap<_, _>>() {
            check_depth(depth)?;
            let mut encoded = Vec::new();
            for (part, value) in entry
                .members
                .iter()
                .zip([&Value::from(key.as_str()), value])
            {
                let blame = |error: InvalidData| error.in_field(&format!("[{}]", quoted(key)));
                let (bits, bytes) = self.value(part.kind, value, depth).map_err(blame)?;
                part.put(&mut encoded, bits, &bytes);
            }
            member.put(out, 0, &encoded);
        }
        Ok(())
    }

    /// The bits of a number, or the bytes of anything else.
    fn value(&self, kind: Kind, value: &Value, depth: usize) -> Result<(u64, Vec<u8>)> {
        let wrong = || expected(&format!("a value of {}", self.0.name_of(kind)), value);
        let (mut bits, mut data) = (0, Vec::new());
        match kind {
            Kind::Message(index) | Kind::Group(index) => {
                self.message(&self.0.messages[index], value, depth + 1, &mut data)?;
            }
            Kind::Scalar(Scalar::String) => data.extend(value.as_str().ok_or_else(wrong)?.bytes()),
            Kind::Scalar(Scalar::Bytes) => {
                data = bytes(value).ok_or_else(|| expected("bytes in base64", value))?;
            }
            Kind::Scalar(scalar) => {
                bits = number(value, |word| scalar.parse(word)).ok_or_else(wrong)?
            }
            Kind::Enum(_) if value.is_null() && well_known::takes_null(self.0, kind) => {}
            Kind::Enum(index) => {
                bits = number(value, |word| self.0.enums[index].parse(word)).ok_or_else(wrong)?;
            }
        }
        Ok((bits, data))
    }
}

/// A number may be in quotes, and a whole one may be written as `1.0` or `1e3`.
fn number(value: &Value, parse: impl Fn(&str) -> Option<u64>) -> Option<u64> {
    let word = match value {
        Value::String(word) => word,
        Value::Number(_) | Value::Bool(_) => &value.to_string(),
        _ => return None,
    };
    parse(word).or_else(|| {
        let float: f64 = word.parse().ok()?;
        parse(&float.to_string()).filter(|_| float.abs() <= MAX_EXACT_FLOAT)
    })
}

/// In either alphabet, with or without padding.
fn bytes(value: &Value) -> Option<Vec<u8>> {
    let text = value.as_str()?.trim_end_matches('=');
    STANDARD_NO_PAD
        .decode(text.replace('-', "+").replace('_', "/"))
        .ok()
}

fn put_time(out: &mut Vec<u8>, (seconds, nanos): (i64, i32)) {
    for (number, value) in [(1, seconds), (2, nanos.into())] {
        if value != 0 {
            wire::put_int(out, number, value);
        }
    }
}

fn expected(what: &str, found: &Value) -> InvalidData {
    let found = match found {
        Value::String(text) => quoted(text),
        Value::Array(_) => "an array".to_owned(),
        Value::Object(_) => "an object".to_owned(),
        _ => found.to_string(),
    };
    InvalidData::new(format!("expected {what}, but found {found}"))
}
