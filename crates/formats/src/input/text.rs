//! Lines of text as records. Every byte is kept; what is probably not meant as data gets a note.

use bytes::Bytes;

use super::options::InputOptions;
use super::reader::{Chunk, Decoder, Error};
use crate::lines::Line;
use crate::record::InputRecord;
use crate::separator::Separator;

const BYTE_ORDER_MARK: &str = "begins with a byte-order mark, which is kept; --normalize drops it";
const UTF16: &str = "looks like UTF-16, and is taken as bytes; --normalize converts it";
const CARRIAGE_RETURN: &str = r"has a \r, which is kept; --normalize takes it as a line end";
const TABLE: &str = "looks like CSV or TSV, whose quotes -K keeps; --format csv and tsv read them";

/// A line is a value, or a key and a value.
pub(super) struct TextDecoder<'a> {
    separator: Option<&'a Separator>,
    key: Option<Bytes>,
    skips_blank_lines: bool,
    /// Each doubt is noted once.
    noted: Vec<&'static str>,
}

impl<'a> TextDecoder<'a> {
    pub(super) fn new(options: &'a InputOptions) -> Self {
        Self {
            separator: options.key_separator.as_ref(),
            key: options.key.clone().map(Bytes::from),
            skips_blank_lines: options.is_json && !options.empty_as_null,
            noted: Vec::new(),
        }
    }

    fn note(&mut self, doubt: &'static str, line: u64, chunk: &mut Chunk) {
        if !self.noted.contains(&doubt) {
            self.noted.push(doubt);
            chunk.notes.push(format!("line {line} {doubt}"));
        }
    }
}

impl Decoder for TextDecoder<'_> {
    fn decode(&mut self, line: Line, _: &str, chunk: &mut Chunk) -> Result<(), Error> {
        let Line { number, bytes } = line;
        match (number, &bytes[..]) {
            (1, [0xef, 0xbb, 0xbf, ..]) => self.note(BYTE_ORDER_MARK, number, chunk),
            (1, [0xff, 0xfe, ..] | [0xfe, 0xff, ..]) => self.note(UTF16, number, chunk),
            _ => {}
        }
        // If `\r` alone ends the lines, the whole input is line 1.
        if bytes.ends_with(b"\r") || (number == 1 && bytes.contains(&b'\r')) {
            self.note(CARRIAGE_RETURN, number, chunk);
        }
        if self.skips_blank_lines && bytes.trim_ascii().is_empty() {
            chunk.blank_lines += 1;
            return Ok(());
        }
        let (key, value) = match self
            .separator
            .map(|separator| (separator, separator.find(&bytes)))
        {
            None => (self.key.clone(), bytes),
            Some((_, Some((key_length, separator_length)))) => {
                let value = bytes.slice(key_length + separator_length..);
                if bytes.starts_with(b"\"")
                    || value.starts_with(b"\"")
                    || bytes.starts_with(b"sep=")
                {
                    self.note(TABLE, number, chunk);
                }
                (Some(bytes.slice(..key_length)), value)
            }
            Some(_) if bytes.trim_ascii().is_empty() => {
                chunk.blank_lines += 1;
                return Ok(());
            }
            Some((separator, None)) => return Err(Error::Line(number, missing(separator, &bytes))),
        };
        let record = InputRecord {
            key,
            value: Some(value),
            ..InputRecord::default()
        };
        chunk.records.push((number, record));
        Ok(())
    }
}

/// Says that `separator` is not in the line, and which usual one is.
fn missing(separator: &Separator, line: &[u8]) -> String {
    let other = b"\t;,|:".iter().find(|other| line.contains(other));
    let tip = other.map(|other| format!("; did you mean -K '{}'?", other.escape_ascii()));
    format!(
        "there is no separator {separator} in it{}",
        tip.unwrap_or_default()
    )
}
