//! Reads Avro's binary encoding, to check it or to show it as JSON.

use base64::prelude::{BASE64_STANDARD, Engine};
use serde::Serialize;

use super::encode::Encoder;
use super::logical::{Logical, name_of_non_finite};
use super::model::{Field, Kind, Members, Model, Type, TypeId};
use super::wording::cut;
use crate::InvalidData;
use crate::limits::{MAX_DECODED_BYTES, MAX_DEPTH};

/// Nulls and records take no bytes, so a few bytes can announce any number of them. Data may hold
/// this many values for each of its bytes, and [`FREE_VALUES`] more.
const VALUES_PER_BYTE: usize = 16;
const FREE_VALUES: usize = 1024;

/// Allocates only for an error.
pub(super) fn validate(model: &Model, data: &[u8]) -> Result<(), InvalidData> {
    Decoder::new(model, data, None).whole()
}

pub(super) fn decode(model: &Model, data: &[u8]) -> Result<String, InvalidData> {
    let mut json = Vec::new();
    Decoder::new(model, data, Some(&mut json)).whole()?;
    Ok(String::from_utf8(json).expect("JSON is UTF-8"))
}

/// The depth inside a record, array or map that lies at `depth`.
pub(super) fn deeper(depth: usize) -> Result<usize, InvalidData> {
    if depth == MAX_DEPTH {
        return Err(InvalidData::new(format!(
            "it is nested more than {MAX_DEPTH} levels deep"
        )));
    }
    Ok(depth + 1)
}

struct Decoder<'a> {
    model: &'a Model,
    input: Input<'a>,
    /// None while validating.
    json: Option<&'a mut Vec<u8>>,
    values_left: usize,
    /// Says how the bare value of a union would be read back.
    encoder: Encoder<'a>,
}

impl<'a> Decoder<'a> {
    fn new(model: &'a Model, data: &'a [u8], json: Option<&'a mut Vec<u8>>) -> Self {
        Self {
            model,
            input: Input(data),
            json,
            values_left: FREE_VALUES + VALUES_PER_BYTE * data.len(),
            encoder: Encoder::new(model),
        }
    }

    fn whole(mut self) -> Result<(), InvalidData> {
        self.value(self.model.root, 0)?;
        match self.input.0.len() {
            0 => Ok(()),
            1 => Err(InvalidData::new("a byte follows the end of the value")),
            left => Err(InvalidData::new(format!(
                "{left} bytes follow the end of the value"
            ))),
        }
    }

    fn value(&mut self, id: TypeId, depth: usize) -> Result<(), InvalidData> {
        let left = self.values_left.checked_sub(1);
        self.values_left =
            left.ok_or_else(|| InvalidData::new("it has too many values for its size"))?;
        let read = &self.model[id];
        match &read.kind {
            Kind::Union(branches) => self.union(branches, depth)?,
            Kind::Record { fields, .. } => self.record(fields, deeper(depth)?)?,
            Kind::Array(items) => self.array(*items, deeper(depth)?)?,
            Kind::Map(values) => self.map(*values, deeper(depth)?)?,
            _ => self.scalar(read)?,
        }
        if self.json_bytes() > MAX_DECODED_BYTES {
            return Err(InvalidData::new(format!(
                "it has more than {MAX_DECODED_BYTES} bytes as JSON"
            )));
        }
        Ok(())
    }

    fn scalar(&mut self, read: &Type) -> Result<(), InvalidData> {
        let input = &mut self.input;
        match &read.kind {
            Kind::Boolean => match input.array()? {
                [byte @ (0 | 1)] => self.show(byte == 1),
                [byte] => return Err(InvalidData::new(format!("{byte} is not a boolean"))),
            },
            Kind::Int => input.int().map(|number| self.show_integer(read, number))?,
            Kind::Long => input.long().map(|number| self.show_integer(read, number))?,
            Kind::Float => input
                .array()
                .map(|bits| self.show_float(f32::from_le_bytes(bits)))?,
            Kind::Double => input
                .array()
                .map(|bits| self.show_float(f64::from_le_bytes(bits)))?,
            Kind::Bytes => input.bytes().map(|bytes| self.show_bytes(read, bytes))?,
            Kind::Fixed(size) => input
                .take(*size)
                .map(|bytes| self.show_bytes(read, bytes))?,
            Kind::String => input.string().map(|text| self.show(text))?,
            Kind::Enum { symbols, .. } => {
                let position = input.position("symbol", symbols)?;
                self.show(&symbols.all()[position]);
            }
            _ => self.show(()),
        }
        Ok(())
    }

    fn union(&mut self, branches: &Members<TypeId>, depth: usize) -> Result<(), InvalidData> {
        let position = self.input.position("branch", branches)?;
        let (id, start) = (branches.all()[position], self.json_bytes());
        self.value(id, depth)?;
        if let Some(json) = &mut self.json
            && !self
                .encoder
                .surely_chooses(branches, position, &json[start..])
        {
            // A label has nothing to escape.
            json.splice(
                start..start,
                format!("{{\"{}\":", self.model[id].label()).bytes(),
            );
            json.push(b'}');
        }
        Ok(())
    }

    fn record(&mut self, fields: &Members<Field>, depth: usize) -> Result<(), InvalidData> {
        self.punctuate(b'{');
        for (index, field) in fields.all().iter().enumerate() {
            self.separate(index);
            self.entry(&field.name, field.type_id, depth)?;
        }
        self.punctuate(b'}');
        Ok(())
    }

    fn array(&mut self, items: TypeId, depth: usize) -> Result<(), InvalidData> {
        self.punctuate(b'[');
        self.blocks(|this, index| {
            this.value(items, depth)
                .map_err(|error| error.in_item(index))
        })?;
        self.punctuate(b']');
        Ok(())
    }

    fn map(&mut self, values: TypeId, depth: usize) -> Result<(), InvalidData> {
        self.punctuate(b'{');
        self.blocks(|this, _| {
            let key = this.input.string()?;
            this.entry(key, values, depth)
        })?;
        self.punctuate(b'}');
        Ok(())
    }

    fn entry(&mut self, key: &str, id: TypeId, depth: usize) -> Result<(), InvalidData> {
        self.show(key);
        self.punctuate(b':');
        self.value(id, depth)
            .map_err(|error| error.in_field(&cut(key)))
    }

    /// Each block is a count and as many items, until a count of 0. Behind a negative count stands
    /// the size of the items, by which readers skip them.
    fn blocks(
        &mut self,
        item: impl Fn(&mut Self, usize) -> Result<(), InvalidData>,
    ) -> Result<(), InvalidData> {
        let mut index = 0;
        loop {
            let count = self.input.long()?;
            if count == 0 {
                return Ok(());
            }
            let size = (count < 0).then(|| self.input.length()).transpose()?;
            let before = self.input.0.len();
            for _ in 0..count.unsigned_abs() {
                self.separate(index);
                item(self, index)?;
                index += 1;
            }
            if size.is_some_and(|size| size != before - self.input.0.len()) {
                return Err(InvalidData::new(
                    "a block does not have the size that it announces",
                ));
            }
        }
    }

    fn show_integer(&mut self, read: &Type, number: i64) {
        if self.json.is_some()
            && let Some(Logical::Temporal(temporal)) = read.logical
            && let Some(text) = temporal.show(number)
        {
            return self.show(text);
        }
        self.show(number);
    }

    fn show_float(&mut self, number: impl Serialize + Into<f64> + Copy) {
        match name_of_non_finite(number.into()) {
            Some(name) => self.show(name),
            None => self.show(number),
        }
    }

    fn show_bytes(&mut self, read: &Type, bytes: &[u8]) {
        match read.logical {
            _ if self.json.is_none() => {}
            Some(Logical::Binary(binary)) => self.show(binary.show(bytes)),
            _ => self.show(BASE64_STANDARD.encode(bytes)),
        }
    }

    fn show(&mut self, value: impl Serialize) {
        if let Some(json) = &mut self.json {
            serde_json::to_writer(&mut **json, &value).expect("memory takes any JSON");
        }
    }

    fn separate(&mut self, index: usize) {
        if index > 0 {
            self.punctuate(b',');
        }
    }

    fn punctuate(&mut self, mark: u8) {
        if let Some(json) = &mut self.json {
            json.push(mark);
        }
    }

    fn json_bytes(&self) -> usize {
        self.json.as_ref().map_or(0, |json| json.len())
    }
}

/// The bytes that are not yet read.
struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    fn take(&mut self, size: usize) -> Result<&'a [u8], InvalidData> {
        self.0.split_off(..size).ok_or_else(ends_early)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], InvalidData> {
        let (bytes, rest) = self.0.split_first_chunk().ok_or_else(ends_early)?;
        self.0 = rest;
        Ok(*bytes)
    }

    fn int(&mut self) -> Result<i64, InvalidData> {
        self.zigzag(i32::BITS)
    }

    fn long(&mut self) -> Result<i64, InvalidData> {
        self.zigzag(i64::BITS)
    }

    /// Seven bits in each byte, the lowest first. The very lowest is the sign.
    fn zigzag(&mut self, bits: u32) -> Result<i64, InvalidData> {
        let mut number = 0_u64;
        for shift in (0..bits).step_by(7) {
            let [byte] = self.array()?;
            if bits - shift < 7 && byte >> (bits - shift) != 0 {
                break;
            }
            number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok((number >> 1).cast_signed() ^ -(number & 1).cast_signed());
            }
        }
        Err(InvalidData::new(format!(
            "a number has more than {bits} bits"
        )))
    }

    fn length(&mut self) -> Result<usize, InvalidData> {
        let length = self.long()?;
        usize::try_from(length).map_err(|_| InvalidData::new(format!("{length} is not a length")))
    }

    fn bytes(&mut self) -> Result<&'a [u8], InvalidData> {
        self.length().and_then(|length| self.take(length))
    }

    fn string(&mut self) -> Result<&'a str, InvalidData> {
        str::from_utf8(self.bytes()?).map_err(|_| InvalidData::new("a string is not UTF-8"))
    }

    fn position<T>(&mut self, what: &str, members: &Members<T>) -> Result<usize, InvalidData> {
        let (number, count) = (self.int()?, members.all().len());
        let position = usize::try_from(number)
            .ok()
            .filter(|position| *position < count);
        position.ok_or_else(|| {
            InvalidData::new(format!(
                "there is no {what} number {number}: the schema has {count}"
            ))
        })
    }
}

fn ends_early() -> InvalidData {
    InvalidData::new("the data ends too early")
}
