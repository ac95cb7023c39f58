//! The values that configs take, and how they are read from text.

use std::fmt;

use highwater_proto::is_topic_name;

use crate::OffsetReset;

/// Longest value in bytes: the longest string that every version of Kafka's protocol can carry.
const MAX_VALUE_BYTES: usize = i16::MAX as usize;
/// Longest id of a consumer group, and longest name of a header.
const MAX_NAME_BYTES: usize = 249;

/// The type of a config, as Kafka's tools show it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValueType {
    /// `true` or `false`.
    Boolean,
    /// Text.
    String,
    /// A whole number of 32 bits.
    Int,
    /// A whole number of 64 bits.
    Long,
    /// A fraction.
    Double,
    /// Items separated by commas.
    List,
}

/// The items of a value of type [`ValueType::List`].
pub fn list_items(text: &str) -> impl Iterator<Item = &str> {
    text.split(',')
        .map(str::trim)
        .filter(|item| !item.is_empty())
}

/// The values that a config takes. Displays as the end of "it must be ...".
#[derive(Clone, Copy, Debug)]
pub(super) enum Kind {
    /// A whole number from the first to the second.
    Int(i32, i32),
    /// A whole number, at least this one.
    Long(i64),
    /// 1 to 9, or -1.
    GzipLevel,
    /// A fraction from 0 to 1.
    Ratio,
    Flag,
    OneOf(&'static [&'static str]),
    ListOf(&'static [&'static str]),
    /// `*`, or a list of `PARTITION:BROKER`.
    Replicas,
    /// The id of a consumer group, or nothing.
    GroupId,
    /// The name of a topic, or nothing.
    TopicName,
    /// The name of a record's header, or nothing.
    HeaderName,
    /// Any text.
    Text,
    /// Where a new queue begins.
    OffsetReset,
}

impl Kind {
    pub(super) fn value_type(self) -> ValueType {
        match self {
            Self::Int(..) | Self::GzipLevel => ValueType::Int,
            Self::Long(_) => ValueType::Long,
            Self::Ratio => ValueType::Double,
            Self::Flag => ValueType::Boolean,
            Self::OneOf(_)
            | Self::GroupId
            | Self::TopicName
            | Self::HeaderName
            | Self::Text
            | Self::OffsetReset => ValueType::String,
            Self::ListOf(_) | Self::Replicas => ValueType::List,
        }
    }

    pub(super) fn parse(self, text: &str) -> Option<Value> {
        if text.len() > MAX_VALUE_BYTES {
            return None;
        }
        let integer = |min: i64, max: i64| {
            let number = text.parse().ok()?;
            (min..=max)
                .contains(&number)
                .then_some(Value::Integer(number))
        };
        let list = || Value::Text(list_items(text).collect::<Vec<_>>().join(","));
        match self {
            Self::Int(min, max) => integer(min.into(), max.into()),
            Self::Long(min) => integer(min, i64::MAX),
            Self::GzipLevel => integer(1, 9).or_else(|| integer(-1, -1)),
            Self::Ratio => {
                let ratio: f64 = text.parse().ok()?;
                (0.0..=1.0).contains(&ratio).then(|| Value::text(text))
            }
            Self::Flag => text.to_ascii_lowercase().parse().ok().map(Value::Flag),
            Self::OneOf(words) => words.contains(&text).then(|| Value::text(text)),
            Self::ListOf(words) => list_items(text)
                .all(|item| words.contains(&item))
                .then(list),
            Self::Replicas => (text == "*" || list_items(text).all(is_replica)).then(list),
            Self::GroupId | Self::HeaderName => {
                let is_name = text.len() <= MAX_NAME_BYTES && !text.contains(char::is_control);
                is_name.then(|| Value::text(text))
            }
            Self::TopicName => (text.is_empty() || is_topic_name(text)).then(|| Value::text(text)),
            Self::Text => Some(Value::text(text)),
            Self::OffsetReset => OffsetReset::parse(text).map(|_| Value::text(text)),
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Int(min, max) => write!(f, "a whole number from {min} to {max}"),
            Self::Long(i64::MIN) => f.write_str("a whole number"),
            Self::Long(min) => write!(f, "a whole number, at least {min}"),
            Self::GzipLevel => f.write_str("a whole number from 1 to 9, or -1"),
            Self::Ratio => f.write_str("a number from 0 to 1"),
            Self::Flag => f.write_str("`true` or `false`"),
            Self::OneOf(words) => write!(f, "one of {}", words.join(", ")),
            Self::ListOf(words) => write!(f, "a list of any of {}", words.join(", ")),
            Self::GroupId => write!(f, "a group id of at most {MAX_NAME_BYTES} bytes"),
            Self::TopicName => f.write_str("the name of a topic, or empty"),
            Self::HeaderName => write!(f, "a header name of at most {MAX_NAME_BYTES} bytes"),
            Self::Text => write!(f, "text of at most {MAX_VALUE_BYTES} bytes"),
            Self::OffsetReset => f.write_str(
                "`earliest`, `latest`, or `by_duration:` and an ISO 8601 duration, such as \
                 `by_duration:PT1H30M`",
            ),
            Self::Replicas => write!(
                f,
                "`*`, or a list of PARTITION:BROKER of at most {MAX_VALUE_BYTES} bytes"
            ),
        }
    }
}

fn is_replica(item: &str) -> bool {
    let is_number = |text: &str| text.parse::<u32>().is_ok();
    item.split_once(':')
        .is_some_and(|(partition, broker)| is_number(partition) && is_number(broker))
}

/// A checked value. Displays as it is stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Value {
    Integer(i64),
    Flag(bool),
    Text(String),
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Integer(number) => number.fmt(f),
            Self::Flag(flag) => flag.fmt(f),
            Self::Text(text) => text.fmt(f),
        }
    }
}

impl Value {
    pub(super) fn text(text: &str) -> Self {
        Self::Text(text.to_owned())
    }

    pub(super) fn of(number: u64) -> Self {
        Self::Integer(i64::try_from(number).unwrap_or(i64::MAX))
    }

    pub(super) fn of_optional(number: Option<u64>) -> Self {
        number.map_or(Self::Integer(-1), Self::of)
    }

    /// Whether it is this word, or a list with it.
    pub(super) fn has(&self, word: &str) -> bool {
        matches!(self, Self::Text(text) if list_items(text).any(|item| item == word))
    }

    /// The text, unless it is empty.
    pub(super) fn name(&self) -> Option<String> {
        Some(self.to_string()).filter(|name| !name.is_empty())
    }

    /// A number of [`Kind::Int`] that is not negative.
    pub(super) fn small(&self) -> u32 {
        u32::try_from(self.natural()).expect("the table bounds it by i32::MAX")
    }

    pub(super) fn level(&self) -> i32 {
        self.to_string().parse().unwrap_or_default()
    }

    pub(super) fn ratio(&self) -> f64 {
        self.to_string()
            .parse()
            .expect("the table takes only numbers")
    }

    pub(super) fn natural(&self) -> u64 {
        self.optional()
            .expect("the table bounds it from below by 0")
    }

    /// A number, where a negative one stands for none.
    pub(super) fn optional(&self) -> Option<u64> {
        match self {
            Self::Integer(number) => u64::try_from(*number).ok(),
            other => unreachable!("the table gives {other:?} to a number"),
        }
    }
}
