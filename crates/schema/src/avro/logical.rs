//! The JSON of values that JSON has no type for: logical types, and floats that are not finite.

use jiff::SignedDuration;
use jiff::civil::{DateTime, Time};
use jiff::fmt::temporal::Pieces;
use jiff::tz::Offset;
use serde_json::{Map, Value};

use super::decimal::{Decimal, from_hex, to_hex};
use super::model::{Kind, Properties};

const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);

// Units of time, in nanoseconds.
const MICROSECOND: i128 = 1000;
const MILLISECOND: i128 = 1000 * MICROSECOND;
const DAY: i128 = 86_400_000 * MILLISECOND;

/// A duration is these numbers, each of 4 bytes, little-endian.
const DURATION_PARTS: [&str; 3] = ["months", "days", "milliseconds"];

#[derive(Clone, Copy, Debug)]
pub(super) enum Logical {
    Temporal(Temporal),
    Binary(Binary),
}

impl Logical {
    /// None also if it is unknown or does not suit `kind`: the specification says to ignore those.
    pub(super) fn of(kind: &Kind, properties: &Properties) -> Option<Self> {
        let temporal = |form, unit_ns| Self::Temporal(Temporal { form, unit_ns });
        Some(match (properties.get("logicalType")?.as_str()?, kind) {
            ("date", Kind::Int) => temporal(Form::Date, DAY),
            ("time-millis", Kind::Int) => temporal(Form::Time, MILLISECOND),
            ("time-micros", Kind::Long) => temporal(Form::Time, MICROSECOND),
            ("timestamp-millis", Kind::Long) => temporal(Form::Instant, MILLISECOND),
            ("timestamp-micros", Kind::Long) => temporal(Form::Instant, MICROSECOND),
            ("timestamp-nanos", Kind::Long) => temporal(Form::Instant, 1),
            ("local-timestamp-millis", Kind::Long) => temporal(Form::Local, MILLISECOND),
            ("local-timestamp-micros", Kind::Long) => temporal(Form::Local, MICROSECOND),
            ("local-timestamp-nanos", Kind::Long) => temporal(Form::Local, 1),
            ("decimal", _) => Self::Binary(Binary::Decimal(Decimal::of(kind, properties)?)),
            ("uuid", Kind::Fixed(16)) => Self::Binary(Binary::Uuid),
            ("duration", Kind::Fixed(12)) => Self::Binary(Binary::Duration),
            _ => return None,
        })
    }
}

/// A count of units since 1970 or since midnight, shown as in ISO 8601.
#[derive(Clone, Copy, Debug)]
pub(super) struct Temporal {
    form: Form,
    unit_ns: i128,
}

#[derive(Clone, Copy, Debug)]
enum Form {
    Date,
    Time,
    Instant,
    Local,
}

impl Temporal {
    /// None if the count is beyond the calendar or the day.
    pub(super) fn show(self, count: i64) -> Option<String> {
        let nanoseconds = i128::from(count) * self.unit_ns;
        let since = SignedDuration::try_from_nanos_i128(nanoseconds)?;
        let moment = EPOCH.checked_add(since).ok()?;
        match self.form {
            Form::Date => Some(moment.date().to_string()),
            Form::Time => (0..DAY)
                .contains(&nanoseconds)
                .then(|| moment.time().to_string()),
            Form::Instant => Some(format!("{moment}Z")),
            Form::Local => Some(moment.to_string()),
        }
    }

    /// None also if `text` says more than the type can keep: an offset, or a finer unit.
    pub(super) fn read(self, text: &str) -> Option<i64> {
        let since = self.since_start(text)?;
        let count = i64::try_from(since.as_nanos() / self.unit_ns).ok()?;
        (since.as_nanos() % self.unit_ns == 0).then_some(count)
    }

    /// Not by way of `Timestamp`, which ends before 9999-12-31, the usual date for "never".
    fn since_start(self, text: &str) -> Option<SignedDuration> {
        if let Form::Time = self.form {
            let time: Time = text.parse().ok().filter(|_| !text.contains(['+', '-']))?;
            return Some(time.duration_since(EPOCH.time()));
        }
        let pieces = Pieces::parse(text).ok()?;
        let moment = pieces.date().to_datetime(pieces.time().unwrap_or_default());
        let since = moment.duration_since(EPOCH);
        match (self.form, pieces.to_numeric_offset()) {
            (Form::Instant, Some(offset)) => Some(since - offset.duration_since(Offset::UTC)),
            (Form::Date | Form::Local, None) => Some(since),
            _ => None,
        }
    }

    pub(super) fn expected(self) -> String {
        let (unit, fraction) = match self.unit_ns {
            DAY => ("days", ""),
            MILLISECOND => ("milliseconds", ".123"),
            MICROSECOND => ("microseconds", ".123456"),
            _ => ("nanoseconds", ".123456789"),
        };
        let example = match self.form {
            Form::Date => "2024-12-31".to_owned(),
            Form::Time => format!("23:59:00{fraction}"),
            Form::Instant => format!("2024-12-31T23:59:00{fraction}Z"),
            Form::Local => format!("2024-12-31T23:59:00{fraction}"),
        };
        format!("a value like {example:?} or a number of {unit}")
    }
}

/// A meaning of bytes.
#[derive(Clone, Copy, Debug)]
pub(super) enum Binary {
    Decimal(Decimal),
    Uuid,
    Duration,
}

impl Binary {
    /// `bytes` has the size that the type asks for.
    pub(super) fn show(self, bytes: &[u8]) -> Value {
        match self {
            Self::Decimal(decimal) => decimal.show(bytes).into(),
            Self::Uuid => {
                let groups = [0..4, 4..6, 6..8, 8..10, 10..16];
                groups.map(|group| to_hex(&bytes[group])).join("-").into()
            }
            Self::Duration => {
                let numbers = bytes
                    .as_chunks()
                    .0
                    .iter()
                    .map(|part| u32::from_le_bytes(*part));
                DURATION_PARTS.into_iter().zip(numbers).collect()
            }
        }
    }

    pub(super) fn read(self, value: &Value) -> Option<Vec<u8>> {
        match self {
            Self::Decimal(decimal) => decimal.read(value),
            Self::Uuid => {
                let text = value.as_str()?;
                let is_grouped = text.split('-').map(str::len).eq([8, 4, 4, 4, 12]);
                from_hex(&text.replace('-', "")).filter(|_| is_grouped)
            }
            Self::Duration => read_duration(value.as_object()?),
        }
    }

    pub(super) fn expected(self) -> String {
        match self {
            Self::Decimal(decimal) => decimal.expected(),
            Self::Uuid => "a UUID like \"123e4567-e89b-12d3-a456-426614174000\"".to_owned(),
            Self::Duration => {
                r#"a duration like {"months":1,"days":2,"milliseconds":3}"#.to_owned()
            }
        }
    }
}

fn read_duration(parts: &Map<String, Value>) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    for name in DURATION_PARTS {
        bytes.extend(
            u32::try_from(parts.get(name)?.as_u64()?)
                .ok()?
                .to_le_bytes(),
        );
    }
    (parts.len() == DURATION_PARTS.len()).then_some(bytes)
}

const NON_FINITE: [(&str, f64); 3] = [
    ("NaN", f64::NAN),
    ("Infinity", f64::INFINITY),
    ("-Infinity", f64::NEG_INFINITY),
];

/// The float of that name.
pub(super) fn non_finite(text: &str) -> Option<f64> {
    let found = NON_FINITE.into_iter().find(|(name, _)| *name == text);
    found.map(|(_, number)| number)
}

/// The name of a float that is not finite.
pub(super) fn name_of_non_finite(number: f64) -> Option<&'static str> {
    let is_it = |other: f64| other == number || other.is_nan() && number.is_nan();
    let found = NON_FINITE.into_iter().find(|(_, other)| is_it(*other));
    found.map(|(name, _)| name)
}
