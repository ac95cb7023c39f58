//! The values of operands, and how they compare.

use std::borrow::Cow;
use std::cmp::Ordering;

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Value<'a> {
    Null,
    Boolean(bool),
    /// A number as JSON text, so that a projection keeps all its digits.
    Number(Cow<'a, str>),
    Text(Cow<'a, str>),
    /// Nanoseconds since the Unix epoch.
    Time(i128),
    /// An object or an array, as JSON text.
    Structure(&'a str),
    /// Bytes that are not text.
    Binary(Cow<'a, [u8]>),
}

/// The type of a value that is not NULL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Boolean,
    Number,
    Text,
    Time,
    Structure,
    Binary,
}

impl Kind {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Boolean => "true or false",
            Self::Number => "a number",
            Self::Text => "text",
            Self::Time => "a time",
            Self::Structure => "an object or an array",
            Self::Binary => "binary data",
        }
    }
}

impl<'a> Value<'a> {
    /// `json` must be one valid JSON value, without white space around it.
    pub(crate) fn from_json(json: &'a str) -> Self {
        match json.as_bytes() {
            [b'n', ..] => Self::Null,
            [b't', ..] => Self::Boolean(true),
            [b'f', ..] => Self::Boolean(false),
            [b'{' | b'[', ..] => Self::Structure(json),
            [b'"', content @ .., b'"'] if !content.contains(&b'\\') => {
                Self::Text(json[1..json.len() - 1].into())
            }
            [b'"', ..] => match serde_json::from_str::<String>(json) {
                Ok(text) => Self::Text(text.into()),
                // JSON allows half of a surrogate pair, which is not text.
                Err(_) => Self::Binary(json.as_bytes().into()),
            },
            _ => Self::Number(json.into()),
        }
    }

    pub(crate) fn from_bytes(bytes: &'a [u8]) -> Self {
        match str::from_utf8(bytes) {
            Ok(text) => Self::Text(text.into()),
            Err(_) => Self::Binary(bytes.into()),
        }
    }

    /// The same value without a copy of its text.
    pub(crate) fn borrowed(&self) -> Value<'_> {
        match self {
            Self::Number(number) => Value::Number(Cow::Borrowed(number)),
            Self::Text(text) => Value::Text(Cow::Borrowed(text)),
            other => other.clone(),
        }
    }

    /// `None` for NULL.
    pub(crate) fn kind(&self) -> Option<Kind> {
        match self {
            Self::Null => None,
            Self::Boolean(_) => Some(Kind::Boolean),
            Self::Number(_) => Some(Kind::Number),
            Self::Text(_) => Some(Kind::Text),
            Self::Time(_) => Some(Kind::Time),
            Self::Structure(_) => Some(Kind::Structure),
            Self::Binary(_) => Some(Kind::Binary),
        }
    }

    /// Orders two values. Text is parsed if the other value is a number or a time. `None` if one
    /// value is NULL, or if the two cannot be compared. `is_about_order` is false for a test of
    /// equality.
    pub(crate) fn compare(&self, other: &Value<'_>, is_about_order: bool) -> Option<Ordering> {
        match (self, other) {
            (Self::Text(left), Value::Text(right)) => {
                Some(compare_texts(left, right, is_about_order))
            }
            (Self::Number(left) | Self::Text(left), Value::Number(right) | Value::Text(right)) => {
                compare_numbers(left, right)
            }
            (Self::Time(left), Value::Time(right)) => Some(left.cmp(right)),
            (Self::Time(left), Value::Text(right)) => Some(left.cmp(&parse_time(right)?)),
            (Self::Text(left), Value::Time(right)) => Some(parse_time(left)?.cmp(right)),
            (Self::Boolean(left), Value::Boolean(right)) => Some(left.cmp(right)),
            _ => None,
        }
    }

    /// The bytes of the value as a key or as the input of a hash: text without its quotes, and
    /// other values as in JSON. `None` for NULL.
    pub(crate) fn to_bytes(&self) -> Option<Cow<'_, [u8]>> {
        match self {
            Self::Null => None,
            Self::Boolean(boolean) => Some(boolean.to_string().into_bytes().into()),
            Self::Number(text) | Self::Text(text) => Some(text.as_bytes().into()),
            Self::Time(nanoseconds) => Some(format_time(*nanoseconds)?.into_bytes().into()),
            Self::Structure(json) => Some(json.as_bytes().into()),
            Self::Binary(bytes) => Some(Cow::Borrowed(bytes)),
        }
    }
}

/// JSON has no types for times and exact decimals, so schemas decode both to text. Such texts are
/// ordered by what they spell. Digits are equal only if they are the same text, because `007` and
/// `7` may be different ids.
fn compare_texts(left: &str, right: &str, is_about_order: bool) -> Ordering {
    if begins_with_date(left)
        && begins_with_date(right)
        && let Some(left) = parse_time(left)
        && let Some(right) = parse_time(right)
    {
        return left.cmp(&right);
    }
    if is_about_order
        && is_decimal(left)
        && is_decimal(right)
        && let Some(ordering) = compare_numbers(left, right)
    {
        return ordering;
    }
    left.cmp(right)
}

/// Whether the text has the hyphens of `2026-01-01`.
pub(crate) fn begins_with_date(text: &str) -> bool {
    matches!(text.as_bytes(), [_, _, _, _, b'-', _, _, b'-', _, _, ..])
}

/// Leaves out the other spellings of floats, because `inf` is also a word and `12e4` a hash.
fn is_decimal(text: &str) -> bool {
    text.bytes()
        .all(|byte| matches!(byte, b'0'..=b'9' | b'-' | b'.'))
}

/// Orders two numbers that are written as text. Integers compare exactly, also with floats.
pub(crate) fn compare_numbers(left: &str, right: &str) -> Option<Ordering> {
    let left = left.trim_ascii();
    let right = right.trim_ascii();
    match (left.parse::<i128>(), right.parse::<i128>()) {
        (Ok(left), Ok(right)) => Some(left.cmp(&right)),
        (Ok(left), Err(_)) => compare_integer_with_float(left, right.parse().ok()?),
        (Err(_), Ok(right)) => {
            compare_integer_with_float(right, left.parse().ok()?).map(Ordering::reverse)
        }
        (Err(_), Err(_)) => left.parse::<f64>().ok()?.partial_cmp(&right.parse().ok()?),
    }
}

fn compare_integer_with_float(integer: i128, float: f64) -> Option<Ordering> {
    // Rounding keeps the order of unequal numbers, but may make them equal.
    let rounded = (integer as f64).partial_cmp(&float)?;
    #[allow(clippy::cast_possible_truncation, reason = "only used if it is whole")]
    let whole_float = float as i128;
    Some(rounded.then(integer.cmp(&whole_float)))
}

/// Reads a date or a time in ISO 8601, as nanoseconds since the Unix epoch. A time without an
/// offset is in UTC, so that a condition means the same on every machine.
pub(crate) fn parse_time(text: &str) -> Option<i128> {
    let text = text.trim_ascii();
    let time = match text.parse::<Timestamp>() {
        Ok(time) => time,
        // A civil time would ignore the name of a zone, as in `[Europe/Berlin]`.
        Err(_) if text.ends_with(']') => return None,
        Err(_) => {
            let civil: DateTime = text.parse().ok()?;
            TimeZone::UTC.to_timestamp(civil).ok()?
        }
    };
    Some(time.as_nanosecond())
}

/// `None` for a time beyond the year 9999.
pub(crate) fn format_time(nanoseconds: i128) -> Option<String> {
    let range = Timestamp::MIN.as_nanosecond()..=Timestamp::MAX.as_nanosecond();
    if !range.contains(&nanoseconds) {
        return None;
    }
    Some(Timestamp::from_nanosecond(nanoseconds).ok()?.to_string())
}
