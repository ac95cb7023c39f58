//! JSON objects as records: one on each line, spread over lines, or in an array.
//!
//! Either all objects describe records, or each is a value. Unless the user says which, the first
//! object decides, and an object that would lose a field as a record is refused.

use bytes::Bytes;
use serde::de::IgnoredAny;

use super::options::{InputOptions, Objects};
use super::reader::{Chunk, Decoder, Error, utf8};
use crate::json_record;
use crate::json_text::JsonText;
use crate::lines::{LINE_BYTES_MAX, Line};
use crate::record::InputRecord;

const NOT_CLOSED: &str = "the object that begins here is not closed";

/// An object is a record.
pub(super) struct JsonDecoder<'a> {
    options: &'a InputOptions,
    /// The object so far, without the white space between its tokens.
    object: String,
    object_line: u64,
    depth: usize,
    /// The line in which the array around the objects began.
    array_line: Option<u64>,
    /// What the user has stated, or else what the first object looks like.
    objects: Option<Objects>,
}

impl<'a> JsonDecoder<'a> {
    pub(super) fn new(options: &'a InputOptions) -> Self {
        Self {
            options,
            object: String::new(),
            object_line: 0,
            depth: 0,
            array_line: None,
            objects: options.stated_objects(),
        }
    }

    fn between_objects(&mut self, token: &str, line: u64) -> Result<(), String> {
        self.object_line = line;
        match token {
            "{" => {
                token.clone_into(&mut self.object);
                self.depth = 1;
            }
            "[" if self.array_line.is_none() => self.array_line = Some(line),
            "]" if self.array_line.is_some() => self.array_line = None,
            "," => {}
            _ => {
                return Err(format!(
                    "a record is an object such as {{\"key\":\"k\",\"value\":\"v\"}}, not \
                     `{token:.20}`; to send lines as they are, leave out --format json"
                ));
            }
        }
        Ok(())
    }

    fn in_object(&mut self, token: &str, chunk: &mut Chunk) -> Result<(), String> {
        let follows_value = !self.object.ends_with(['{', '[', ':', ',']);
        match token {
            _ if self.object.len() > LINE_BYTES_MAX => return Err(NOT_CLOSED.into()),
            "{" if follows_value => return Err(NOT_CLOSED.into()),
            "{" | "[" => self.depth += 1,
            "}" | "]" if self.object.ends_with(',') => {
                return Err(format!("JSON allows no comma before `{token}`"));
            }
            "}" | "]" => self.depth -= 1,
            ":" | "," => {}
            _ if follows_value => {
                return Err(format!("JSON needs `,` or `:` before `{token:.20}`"));
            }
            _ => {}
        }
        self.object.push_str(token);
        if self.depth == 0 {
            let record = self.record(chunk)?;
            chunk.records.push((self.object_line, record));
        }
        Ok(())
    }

    fn record(&mut self, chunk: &mut Chunk) -> Result<InputRecord, String> {
        if let Err(error) = serde_json::from_str::<IgnoredAny>(&self.object) {
            let at = self
                .object
                .floor_char_boundary(error.column().saturating_sub(1));
            let error = error.to_string();
            let why = error.split(" at line ").next().unwrap_or_default();
            return Err(format!(
                "it is not valid JSON: {why} at `{:.20}`",
                &self.object[at..]
            ));
        }
        let names_field = self.options.key_column.is_some() || self.options.value_column.is_some();
        let fields = if self.objects == Some(Objects::Values) && !names_field {
            // The object is sent whole, so nothing looks at its fields.
            Vec::new()
        } else {
            JsonText(&self.object).fields()?
        };
        let objects = *self.objects.get_or_insert_with(|| {
            if json_record::looks_like_record(&fields) {
                return Objects::Records;
            }
            let note = "each object is sent whole as a value; for keys: --key-field NAME";
            chunk.notes.push(note.to_owned());
            Objects::Values
        });
        if objects == Objects::Records {
            if self.options.objects.is_none()
                && let Some(doubt) = json_record::doubt(&fields, self.options.keep_partitions)
            {
                return Err(format!(
                    "the object could be a value or a record, and {doubt}; to store each object \
                     whole, add --objects values; to read key, value, headers and timestamp from \
                     it, add --objects records"
                ));
            }
            return json_record::read(&fields);
        }
        let field = |wanted: &String| match fields.iter().find(|(name, _)| name == wanted) {
            Some((_, value)) => json_record::read_bytes(*value),
            None => Err(format!("the object has no field {wanted:?}")),
        };
        let whole = || Ok(Some(Bytes::from(self.object.clone())));
        Ok(InputRecord {
            key: self.options.key_column.as_ref().map_or(Ok(None), field)?,
            value: self
                .options
                .value_column
                .as_ref()
                .map_or_else(whole, field)?,
            ..InputRecord::default()
        })
    }
}

impl Decoder for JsonDecoder<'_> {
    fn decode(&mut self, line: Line, _: &str, chunk: &mut Chunk) -> Result<(), Error> {
        // Files that were joined have a byte-order mark each.
        let mut rest = utf8(&line)?.trim_start_matches('\u{feff}').trim_ascii();
        chunk.blank_lines += u64::from(rest.is_empty() && self.depth == 0);
        while !rest.is_empty() {
            let unclosed = || Error::Line(line.number, "a string is not closed".into());
            let (token, after) = rest.split_at(token_length(rest).ok_or_else(unclosed)?);
            rest = after.trim_ascii_start();
            let taken = match self.depth {
                0 => self.between_objects(token, line.number),
                _ => self.in_object(token, chunk),
            };
            taken.map_err(|why| Error::Line(self.object_line, why))?;
        }
        Ok(())
    }

    fn finish(&self) -> Result<(), Error> {
        match self.array_line {
            _ if self.depth > 0 => Err(Error::Line(self.object_line, NOT_CLOSED.into())),
            Some(line) => Err(Error::Line(
                line,
                "the array that begins here is not closed".into(),
            )),
            None => Ok(()),
        }
    }
}

/// The length of the string, word or sign at the start of `text`; none if a string has no end.
fn token_length(text: &str) -> Option<usize> {
    let bytes = text.as_bytes();
    if !text.starts_with('"') {
        let end = bytes.iter().position(|byte| {
            matches!(
                byte,
                b'{' | b'}' | b'[' | b']' | b':' | b',' | b'"' | b' ' | b'\t'
            )
        });
        return Some(end.unwrap_or(bytes.len()).max(1));
    }
    let mut at = 1;
    loop {
        at += memchr::memchr2(b'"', b'\\', bytes.get(at..)?)?;
        if bytes[at] == b'"' {
            return Some(at + 1);
        }
        at += 2;
    }
}
