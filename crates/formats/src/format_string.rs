//! The output format of `consume -f`: text with fields (`%v`) and escapes (`\n`).
//!
//! | field | what |
//! |---|---|
//! | `%t` | topic |
//! | `%p` | partition |
//! | `%o` | offset |
//! | `%k` | key; nothing for null |
//! | `%v`, `%s` | value; nothing for null |
//! | `%h` | headers as `name=value`, with `,` between them |
//! | `%T` | timestamp, milliseconds since the Unix epoch |
//! | `%%` | a `%` |
//!
//! `%k` and `%v` take `{json}`, `{base64}` or `{hex}` after them, and `%h` takes `{json}`.

use std::io::Write;
use std::str::{Chars, FromStr};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use highwater_client::Header;
use highwater_terminal::visible;

use crate::record::Record;
use crate::{escape, json_record};

/// A parsed format.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FormatString {
    parts: Vec<Part>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Part {
    Literal(Vec<u8>),
    Topic,
    Partition,
    Offset,
    Key(Encoding),
    Value(Encoding),
    Headers,
    JsonHeaders,
    Timestamp,
}

/// How a key or value is printed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Encoding {
    Raw,
    Json,
    Base64,
    Hex,
}

/// Why a text is no format.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Error {
    /// `%` followed by a character that names no field.
    UnknownField(char),
    /// `%` at the end.
    Unfinished,
    /// An invalid escape.
    Escape(escape::Error),
}

impl std::fmt::Display for Error {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::UnknownField(character) => write!(f, "`%{character}` is no field")?,
            Self::Unfinished => write!(f, "it ends with a single `%`")?,
            Self::Escape(error) => return error.fmt(f),
        }
        write!(
            f,
            "; fields are %t topic, %p partition, %o offset, %k key, %v value, %h headers, %T \
             timestamp, and %% is a %"
        )
    }
}

impl std::error::Error for Error {}

impl FormatString {
    /// The format that prints each value on a line of its own.
    pub(crate) fn value_per_line() -> Self {
        Self {
            parts: vec![Part::Value(Encoding::Raw), Part::Literal(b"\n".to_vec())],
        }
    }

    /// Appends the record in this format to `out`.
    pub(crate) fn write(&self, record: &Record<'_>, out: &mut Vec<u8>) {
        for part in &self.parts {
            part.write(record, out);
        }
    }

    /// The same with the control characters of the record as escapes. Those of the format stay.
    pub(crate) fn write_visible(&self, record: &Record<'_>, out: &mut Vec<u8>) {
        for part in &self.parts {
            let start = out.len();
            part.write(record, out);
            if part.is_field() {
                let field = out.split_off(start);
                out.extend_from_slice(visible(&field).as_bytes());
            }
        }
    }

    pub(crate) fn shows_headers(&self) -> bool {
        let is_headers = |part: &Part| matches!(part, Part::Headers | Part::JsonHeaders);
        self.parts.iter().any(is_headers)
    }

    /// The text of a format that names no field.
    pub fn constant(&self) -> Option<&[u8]> {
        match &self.parts[..] {
            [Part::Literal(text)] => Some(text),
            _ => None,
        }
    }

    /// Whether records are printed without a separator.
    pub fn joins_records(&self) -> bool {
        [self.parts.first(), self.parts.last()]
            .iter()
            .all(|part| part.is_some_and(Part::is_field))
    }
}

impl Part {
    fn is_field(&self) -> bool {
        !matches!(self, Self::Literal(_))
    }

    fn write(&self, record: &Record<'_>, out: &mut Vec<u8>) {
        match self {
            Self::Literal(bytes) => out.extend_from_slice(bytes),
            Self::Topic => out.extend_from_slice(record.topic.as_bytes()),
            Self::Partition => write_number(out, record.partition),
            Self::Offset => write_number(out, record.offset),
            Self::Key(encoding) => encoding.write(record.key, out),
            Self::Value(encoding) => encoding.write(record.value, out),
            Self::Headers => write_headers(out, record.headers),
            Self::JsonHeaders => json_record::write_headers(record.headers, out),
            Self::Timestamp => write_number(out, record.timestamp_ms),
        }
    }
}

impl Encoding {
    fn parse(rest: &mut Chars<'_>) -> Self {
        let names = [
            ("{json}", Self::Json),
            ("{base64}", Self::Base64),
            ("{hex}", Self::Hex),
        ];
        let named = names.into_iter().find(|(name, _)| skip(rest, name));
        named.map_or(Self::Raw, |(_, encoding)| encoding)
    }

    fn write(self, field: Option<&[u8]>, out: &mut Vec<u8>) {
        let bytes = field.unwrap_or_default();
        match self {
            Self::Raw => out.extend_from_slice(bytes),
            Self::Json => json_record::write_bytes(field, out),
            Self::Base64 => out.extend_from_slice(BASE64_STANDARD.encode(bytes).as_bytes()),
            Self::Hex => {
                for byte in bytes {
                    write_number(out, format_args!("{byte:02x}"));
                }
            }
        }
    }
}

fn write_number(out: &mut Vec<u8>, number: impl std::fmt::Display) {
    write!(out, "{number}").expect("writing to a Vec cannot fail");
}

fn write_headers(out: &mut Vec<u8>, headers: &[Header]) {
    for (position, header) in headers.iter().enumerate() {
        if position > 0 {
            out.push(b',');
        }
        out.extend_from_slice(header.key.as_bytes());
        out.push(b'=');
        out.extend_from_slice(header.value.as_deref().unwrap_or_default());
    }
}

impl FromStr for FormatString {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let mut parts = Vec::new();
        let mut literal = Vec::new();
        let mut rest = text.chars();
        while let Some(character) = rest.next() {
            match character {
                '\\' => {
                    literal.push(escape::escaped_byte(&mut rest).map_err(Error::Escape)?);
                    continue;
                }
                '%' => {}
                other => {
                    literal.extend_from_slice(other.encode_utf8(&mut [0; 4]).as_bytes());
                    continue;
                }
            }
            let Some(field) = parse_field(&mut rest)? else {
                literal.push(b'%');
                continue;
            };
            if !literal.is_empty() {
                parts.push(Part::Literal(std::mem::take(&mut literal)));
            }
            parts.push(field);
        }
        if !literal.is_empty() {
            parts.push(Part::Literal(literal));
        }
        Ok(Self { parts })
    }
}

/// The field after a `%`; none for `%`, which stands for itself.
fn parse_field(rest: &mut Chars<'_>) -> Result<Option<Part>, Error> {
    Ok(Some(match rest.next().ok_or(Error::Unfinished)? {
        't' => Part::Topic,
        'p' => Part::Partition,
        'o' => Part::Offset,
        'k' => Part::Key(Encoding::parse(rest)),
        'v' | 's' => Part::Value(Encoding::parse(rest)),
        'h' if skip(rest, "{json}") => Part::JsonHeaders,
        'h' => Part::Headers,
        'T' => Part::Timestamp,
        '%' => return Ok(None),
        other => return Err(Error::UnknownField(other)),
    }))
}

/// Whether `text` comes next, which is then consumed.
fn skip(rest: &mut Chars<'_>, text: &str) -> bool {
    let Some(after) = rest.as_str().strip_prefix(text) else {
        return false;
    };
    *rest = after.chars();
    true
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    fn formatted(format: &str, record: &Record<'_>) -> String {
        let mut out = Vec::new();
        format
            .parse::<FormatString>()
            .unwrap()
            .write(record, &mut out);
        String::from_utf8(out).unwrap()
    }

    const RECORD: Record<'static> = Record {
        topic: "flights",
        partition: 3,
        offset: 42,
        key: Some(b"UA"),
        value: Some(b"EWR,IAH"),
        headers: &[],
        timestamp_ms: -5,
    };

    #[test]
    fn every_field_prints_its_part_of_the_record() {
        let header = |key: &str, value: Option<&'static [u8]>| Header {
            key: key.into(),
            value: value.map(Bytes::from_static),
        };
        let record = Record {
            headers: &[header("source", Some(b"faa")), header("note", None)],
            ..RECORD
        };
        assert_eq!(
            formatted(r"%t %p %o %k %v %h %T%%\n", &record),
            "flights 3 42 UA EWR,IAH source=faa,note= -5%\n"
        );
    }

    #[test]
    fn null_key_and_value_print_nothing() {
        let record = Record {
            key: None,
            value: None,
            ..RECORD
        };
        assert_eq!(formatted("[%k|%v|%h]", &record), "[||]");
    }

    #[test]
    fn the_default_is_the_value_and_a_line_end() {
        assert_eq!(
            FormatString::value_per_line(),
            r"%v\n".parse::<FormatString>().unwrap()
        );
    }

    #[test]
    fn values_that_are_not_utf8_pass_unchanged() {
        let record = Record {
            value: Some(&[0xff, 0x00]),
            ..RECORD
        };
        let mut out = Vec::new();
        FormatString::value_per_line().write(&record, &mut out);
        assert_eq!(out, [0xff, 0x00, b'\n']);
    }

    #[test]
    fn unknown_fields_and_escapes_are_refused() {
        assert_eq!("%q".parse::<FormatString>(), Err(Error::UnknownField('q')));
        assert_eq!("100%".parse::<FormatString>(), Err(Error::Unfinished));
        assert_eq!(
            r"%v\q".parse::<FormatString>(),
            Err(Error::Escape(escape::Error::Unknown('q')))
        );
    }
}
