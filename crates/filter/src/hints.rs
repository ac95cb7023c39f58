//! What a filter requires of keys and timestamps, so that an index can rule records out.

use std::ops::RangeInclusive;

use xxhash_rust::xxh3::xxh3_64;

use crate::record::Part;
use crate::tree::{Comparison, Condition, Operand, Test};
use crate::value::{Value, begins_with_date, parse_time};

const NANOSECONDS_PER_MS: i128 = 1_000_000;

/// Properties of every record that passes a filter. A record that has them may still fail.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hints {
    /// The [`key_hash`] of the key is one of these. `None` if any key may pass.
    pub key_hashes: Option<Vec<u32>>,
    /// The timestamp is in this range.
    pub timestamps_ms: RangeInclusive<i64>,
}

impl Hints {
    /// Rules out no record.
    pub const NONE: Self = Self {
        key_hashes: None,
        timestamps_ms: i64::MIN..=i64::MAX,
    };

    pub(crate) fn of_all(conditions: &[Condition]) -> Self {
        conditions.iter().map(Self::of).fold(Self::NONE, Self::and)
    }

    fn of(condition: &Condition) -> Self {
        match condition {
            Condition::And(all) => Self::of_all(all),
            Condition::Or(any) => Self::of_any(any.iter().map(Self::of)),
            Condition::HasKey(key) => Self::of_key(key),
            Condition::Test { operand, test, .. } => Self::of_test(operand, test),
            _ => Self::NONE,
        }
    }

    fn of_any(alternatives: impl Iterator<Item = Self>) -> Self {
        alternatives.reduce(Self::or).unwrap_or(Self::NONE)
    }

    fn of_test(operand: &Operand, test: &Test) -> Self {
        let compare = |comparison: Comparison, other: &Operand| match (operand, other) {
            (_, Operand::Constant(constant)) => Self::of_comparison(operand, comparison, constant),
            (Operand::Constant(constant), _) => {
                Self::of_comparison(other, comparison.reversed(), constant)
            }
            _ => Self::NONE,
        };
        match test {
            Test::Compare(comparison, other) => compare(*comparison, other),
            Test::Between(low, high) => {
                let above = compare(Comparison::GreaterOrEqual, low);
                above.and(compare(Comparison::LessOrEqual, high))
            }
            Test::In(list) => {
                Self::of_any(list.iter().map(|item| compare(Comparison::Equal, item)))
            }
            Test::Like(_) | Test::IsNull | Test::IsTrue => Self::NONE,
        }
    }

    fn of_comparison(operand: &Operand, comparison: Comparison, constant: &Value<'_>) -> Self {
        match (operand, comparison, constant) {
            (
                Operand::Whole(Part::Key),
                Comparison::Equal,
                Value::Text(key) | Value::Number(key),
            ) => Self::of_key(key.as_bytes()),
            (Operand::Timestamp, _, Value::Time(time)) => Self::of_time(comparison, *time),
            (Operand::Timestamp, _, Value::Text(text)) => {
                parse_time(text).map_or(Self::NONE, |time| Self::of_time(comparison, time))
            }
            _ => Self::NONE,
        }
    }

    fn of_key(key: &[u8]) -> Self {
        Self {
            key_hashes: Some(vec![key_hash(key)]),
            ..Self::NONE
        }
    }

    fn of_time(comparison: Comparison, nanoseconds: i128) -> Self {
        let Ok(ms) = i64::try_from(nanoseconds.div_euclid(NANOSECONDS_PER_MS)) else {
            return Self::NONE;
        };
        let timestamps_ms = match comparison {
            Comparison::Equal => ms..=ms,
            Comparison::Less | Comparison::LessOrEqual => i64::MIN..=ms,
            Comparison::Greater | Comparison::GreaterOrEqual => ms..=i64::MAX,
            Comparison::NotEqual => return Self::NONE,
        };
        Self {
            key_hashes: None,
            timestamps_ms,
        }
    }

    fn and(self, other: Self) -> Self {
        let start = *self.timestamps_ms.start().max(other.timestamps_ms.start());
        let end = *self.timestamps_ms.end().min(other.timestamps_ms.end());
        Self {
            key_hashes: self.key_hashes.or(other.key_hashes),
            timestamps_ms: start..=end,
        }
    }

    fn or(self, other: Self) -> Self {
        let start = *self.timestamps_ms.start().min(other.timestamps_ms.start());
        let end = *self.timestamps_ms.end().max(other.timestamps_ms.end());
        let both = self.key_hashes.zip(other.key_hashes);
        Self {
            key_hashes: both.map(|(left, right)| [left, right].concat()),
            timestamps_ms: start..=end,
        }
    }
}

/// The hash of a key as it is stored, or of the JSON that it is decoded to.
///
/// Keys that a condition can treat as equal have the same hash: `7`, `007` and `7.0`, two spellings
/// of one instant, and a text with and without JSON's quotes. Index files hold these hashes, so a
/// change of this function needs a new version of those files.
pub fn key_hash(key: &[u8]) -> u32 {
    let hash = if may_have_other_spellings(key)
        && let Ok(text) = str::from_utf8(key)
    {
        text_hash(text)
    } else {
        xxh3_64(key)
    };
    (hash >> 32) as u32
}

/// Whether a key may be quoted, a number or a time. Most keys are not, and need no parsing.
fn may_have_other_spellings(key: &[u8]) -> bool {
    const FLOAT_WORDS: [&[u8]; 3] = [b"inf", b"infinity", b"nan"];
    let key = key.trim_ascii();
    let begins_with_letter = key.first().is_some_and(u8::is_ascii_alphabetic);
    !begins_with_letter || FLOAT_WORDS.iter().any(|it| key.eq_ignore_ascii_case(it))
}

fn text_hash(text: &str) -> u64 {
    // Each level of quotes doubles the escapes, so the depth is logarithmic in the length.
    if text.starts_with('"')
        && let Ok(content) = serde_json::from_str::<String>(text)
    {
        return text_hash(&content);
    }
    if let Some(number) = number_identity(text) {
        return xxh3_64(&number.to_le_bytes());
    }
    if begins_with_date(text)
        && let Some(time) = parse_time(text)
    {
        return xxh3_64(&time.to_le_bytes());
    }
    xxh3_64(text.as_bytes())
}

/// A value that is the same for all texts which spell the same number.
fn number_identity(text: &str) -> Option<i128> {
    let text = text.trim_ascii();
    if let Ok(integer) = text.parse() {
        return Some(integer);
    }
    let float: f64 = text.parse().ok()?;
    if float.fract() == 0.0 {
        #[allow(clippy::cast_possible_truncation, reason = "as in comparisons")]
        return Some(float as i128);
    }
    Some(float.to_bits().into())
}

#[cfg(test)]
mod tests {
    use highwater_proto::batch::Headers;

    use super::*;
    use crate::{Content, Filter, Record};

    fn filter(condition: &str) -> Filter {
        let mut filter = Filter::default();
        filter.require(condition).unwrap();
        filter
    }

    #[test]
    fn hints_never_rule_out_a_key_that_passes() {
        let keys = [
            "ada",
            r#""ada""#,
            r#""\u0061da""#,
            r#""\"ada\"""#,
            "7",
            "007",
            " 7.0 ",
            "+7",
            "0.7e1",
            r#""7""#,
            "0",
            "-0.0",
            "0.5",
            ".50",
            "9007199254740992",
            "9007199254740992.0",
            "9007199254740993",
            "1e40",
            "10000000000000000000000000000000000000000",
            "2026-01-01",
            "2026-01-01T01:00+01:00",
            r#""2026-01-01 00:00""#,
            r#"{"id":7}"#,
        ];
        let mut filters = Vec::new();
        for key in keys {
            filters.push(filter(&format!("_key = '{key}'")));
            let mut by_key = Filter::default();
            by_key.require_key(key.into());
            filters.push(by_key);
        }
        filters.extend(["7", "0", "0.5", "1e40"].map(|it| filter(&format!("{it} = _key"))));
        let mut matches = 0;
        for (filter, key) in filters.iter().flat_map(|it| keys.map(|key| (it, key))) {
            let mut contents = vec![Content::Stored(key.as_bytes())];
            if key.trim() == key && serde_json::from_str::<serde_json::Value>(key).is_ok() {
                contents.push(Content::Decoded(key.as_bytes()));
            }
            for content in contents {
                let record = Record {
                    key: content,
                    value: Content::Null,
                    headers: &Headers::default(),
                    timestamp_ms: 0,
                    partition: 0,
                    offset: 0,
                };
                if filter.passes(&record) {
                    matches += 1;
                    let hashes = filter.hints().key_hashes.unwrap();
                    assert_eq!(hashes, [key_hash(key.as_bytes())], "{key}: {filter:?}");
                }
            }
        }
        assert!(matches > 3 * keys.len(), "{matches}");
    }

    #[test]
    fn only_what_every_match_has_is_a_hint() {
        let keys = |condition: &str| filter(condition).hints().key_hashes;
        let a = key_hash(b"a");
        let b = key_hash(b"b");
        assert_eq!(keys("total > 1 AND _key IN ('a', 'b')"), Some(vec![a, b]));
        assert_eq!(keys("_key = 'a' OR _key = 'b'"), Some(vec![a, b]));
        for any_key in [
            "_key = 'a' OR total > 1",
            "_key IN ('a', name)",
            "NOT _key = 'a'",
            "_key <> 'a'",
            "_key NOT IN ('a')",
            "_key >= 'a'",
            "_key.id = 'a'",
            "lower(_key) = 'a'",
            "_key = DATE '2026-01-01'",
        ] {
            assert_eq!(keys(any_key), None, "{any_key}");
        }
        let times = |condition: &str| filter(condition).hints().timestamps_ms;
        let first = "'1970-01-01 00:00:01'";
        let second = "TIMESTAMP '1970-01-01 00:00:02'";
        let between = format!("_timestamp BETWEEN {first} AND {second}");
        assert_eq!(times(&between), 1000..=2000);
        assert_eq!(times(&format!("{first} < _timestamp")), 1000..=i64::MAX);
        assert_eq!(times(&format!("NOT {between}")), i64::MIN..=i64::MAX);
        assert_eq!(times(&format!("{between} OR paid")), i64::MIN..=i64::MAX);
    }

    #[test]
    fn a_key_that_is_not_parsed_has_the_hash_that_parsing_gives() {
        for key in [
            "N123",
            " a ",
            "NaN",
            " -inf",
            "Infinity ",
            "e5",
            "abcd-01-01",
            "",
        ] {
            assert_eq!(u64::from(key_hash(key.as_bytes())), text_hash(key) >> 32);
        }
    }

    #[test]
    fn hashes_are_pinned_because_index_files_hold_them() {
        let keys: [&[u8]; 4] = [b"ada", b"7", b"2026-01-01", b"\xff"];
        assert_eq!(
            keys.map(key_hash),
            [1_763_525_731, 1_205_014_937, 3_154_223_469, 3_602_705_468]
        );
    }
}
