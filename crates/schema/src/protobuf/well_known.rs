//! The types of `google.protobuf` that have a JSON form of their own.

use jiff::SignedDuration;
use jiff::civil::{DateTime, date};
use jiff::fmt::temporal::Pieces;

use super::file::{Label, camel_case};
use super::types::{Form, Kind, MessageType, Types};

const EPOCH: DateTime = date(1970, 1, 1).at(0, 0, 0, 0);
const NANOS_PER_SECOND: u32 = 1_000_000_000;
/// Of `Value`, the well-known type with the most.
const MOST_FIELDS: i32 = 6;
/// 10,000 years.
const MAX_DURATION_SECONDS: u64 = 315_576_000_000;

pub(super) const NULL_VALUE: &str = "google.protobuf.NullValue";

/// A schema may declare anything under these names, so the fields must be the usual ones too.
pub(super) fn form(types: &Types, message: &MessageType) -> Form {
    let Some(name) = message.name.strip_prefix("google.protobuf.") else {
        return Form::Object;
    };
    let fields = (1..=MOST_FIELDS + 1)
        .zip(&message.members)
        .map(|(number, member)| match member.label {
            _ if member.number != number => "?".to_owned(),
            Label::Repeated => format!("{}*", types.name_of(member.kind)),
            _ => types.name_of(member.kind).to_owned(),
        });
    let fields = fields
        .collect::<Vec<_>>()
        .join(" ")
        .replace("google.protobuf.", "");
    match (name, fields.as_str()) {
        ("Any", "string bytes") => Form::Any,
        ("Timestamp", "int64 int32") => Form::Timestamp,
        ("Duration", "int64 int32") => Form::Duration,
        ("FieldMask", "string*") => Form::FieldMask,
        ("Value", "NullValue double string bool Struct ListValue") => Form::Value,
        ("Struct", "Struct.FieldsEntry*") | ("ListValue", "Value*") => Form::Wrapper,
        (_, "") => Form::Object,
        (_, scalar) if name.eq_ignore_ascii_case(&format!("{scalar}Value")) => Form::Wrapper,
        _ => Form::Object,
    }
}

/// Whether JSON's `null` is a value of `kind`, rather than the lack of one.
pub(super) fn takes_null(types: &Types, kind: Kind) -> bool {
    match kind {
        Kind::Message(index) => types.messages[index].form == Form::Value,
        _ => types.name_of(kind) == NULL_VALUE,
    }
}

/// The message that an `Any` with this URL holds, if the schema has it.
pub(super) fn packed_type<'a>(types: &'a Types, url: &str) -> Option<&'a MessageType> {
    let index = types.by_name.get(url.rsplit('/').next()?)?;
    Some(&types.messages[*index])
}

pub(super) fn format_timestamp(seconds: i64, nanos: i32) -> Option<String> {
    let time = EPOCH.checked_add(SignedDuration::from_secs(seconds)).ok()?;
    let fraction = fraction(nanos.try_into().ok()?)?;
    (time.year() >= 1).then(|| format!("{time}{fraction}Z"))
}

pub(super) fn parse_timestamp(text: &str) -> Option<(i64, i32)> {
    let pieces = Pieces::parse(text).ok()?;
    let (time, offset) = (pieces.time()?, pieces.to_numeric_offset()?);
    let whole = pieces
        .date()
        .at(time.hour(), time.minute(), time.second(), 0);
    let seconds = whole.duration_since(EPOCH).as_secs() - i64::from(offset.seconds());
    format_timestamp(seconds, 0).map(|_| (seconds, time.subsec_nanosecond()))
}

pub(super) fn format_duration(seconds: i64, nanos: i32) -> Option<String> {
    let sign = if seconds < 0 || nanos < 0 { "-" } else { "" };
    let (whole, fraction) = (seconds.unsigned_abs(), fraction(nanos.unsigned_abs())?);
    let is_valid = whole <= MAX_DURATION_SECONDS && seconds.signum() * i64::from(nanos) >= 0;
    is_valid.then(|| format!("{sign}{whole}{fraction}s"))
}

pub(super) fn parse_duration(text: &str) -> Option<(i64, i32)> {
    let text = text.strip_suffix('s')?;
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    if fraction.len() > 9 || !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let (seconds, nanos): (i64, i32) =
        (whole.parse().ok()?, format!("{fraction:0<9}").parse().ok()?);
    let nanos = if text.starts_with('-') { -nanos } else { nanos };
    format_duration(seconds, nanos).map(|_| (seconds, nanos))
}

/// With 0, 3, 6 or 9 digits.
fn fraction(nanos: u32) -> Option<String> {
    let digits = format!(".{nanos:09}");
    (nanos < NANOS_PER_SECOND).then(|| {
        digits
            .trim_end_matches("000")
            .trim_end_matches('.')
            .to_owned()
    })
}

/// Only if the paths can be read back.
pub(super) fn format_field_mask(paths: &[&str]) -> Option<String> {
    let text = camel_case(&paths.join(","));
    parse_field_mask(&text)
        .eq(paths.iter().copied())
        .then_some(text)
}

pub(super) fn parse_field_mask(text: &str) -> impl Iterator<Item = String> {
    text.split_terminator(',').map(|path| {
        let mut snake = String::new();
        for letter in path.chars() {
            snake.extend(letter.is_ascii_uppercase().then_some('_'));
            snake.push(letter.to_ascii_lowercase());
        }
        snake
    })
}
