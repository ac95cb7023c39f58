//! The values of `share.auto.offset.reset`.

use std::fmt;

/// Longest text in bytes. Only leading zeros make a duration longer.
const MAX_BYTES: usize = 64;

/// Where a new queue begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetReset {
    /// At the first record.
    Earliest,
    /// After the last.
    Latest,
    /// At the first record that is at most this many milliseconds old.
    ByDuration(u64),
}

impl OffsetReset {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        match text {
            "earliest" => Some(Self::Earliest),
            "latest" => Some(Self::Latest),
            _ if text.len() > MAX_BYTES => None,
            _ => duration_ms(text.strip_prefix("by_duration:")?).map(Self::ByDuration),
        }
    }
}

impl fmt::Display for OffsetReset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Earliest => f.write_str("earliest"),
            Self::Latest => f.write_str("latest"),
            Self::ByDuration(ms) => write!(f, "by_duration:PT{}.{:03}S", ms / 1_000, ms % 1_000),
        }
    }
}

/// Reads `PnDTnHnMn.nS` of ISO 8601, in which each part but one may be missing.
fn duration_ms(text: &str) -> Option<u64> {
    let text = text.to_ascii_uppercase();
    let parts = text.strip_prefix('P')?;
    let (mut date, mut time) = parts.split_once('T').unwrap_or((parts, ""));
    let days = take(&mut date, 'D');
    let [hours, minutes, seconds] = ['H', 'M', 'S'].map(|unit| take(&mut time, unit));
    let (seconds, fraction) = seconds.split_once('.').unwrap_or((seconds, ""));
    let is_whole = date.is_empty() && time.is_empty() && parts.ends_with(['D', 'H', 'M', 'S']);
    if !is_whole || !is_digits(fraction) {
        return None;
    }
    let millis = format!("{fraction:0<3.3}");
    let counts: [(&str, u64); 5] = [
        (days, 86_400_000),
        (hours, 3_600_000),
        (minutes, 60_000),
        (seconds, 1_000),
        (millis.as_str(), 1),
    ];
    counts.into_iter().try_fold(0u64, |sum, (count, unit_ms)| {
        let count: u64 = count.parse().ok().filter(|_| is_digits(count))?;
        sum.checked_add(count.checked_mul(unit_ms)?)
    })
}

/// Takes the count of a unit from the front of `text`; 0 if the unit is not there.
fn take<'a>(text: &mut &'a str, unit: char) -> &'a str {
    let whole: &'a str = text;
    let (count, rest) = whole.split_once(unit).unwrap_or(("0", whole));
    *text = rest;
    count
}

fn is_digits(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn durations_are_those_of_iso_8601() {
        for (text, ms) in [
            ("PT1H", 3_600_000),
            ("P2D", 172_800_000),
            ("p1dt1h1m1s", 90_061_000),
            ("PT90M", 5_400_000),
            ("PT0.5S", 500),
            ("PT1.23456S", 1_234),
            ("PT0S", 0),
        ] {
            assert_eq!(duration_ms(text), Some(ms), "{text}");
        }
    }

    #[test]
    fn other_durations_are_refused() {
        let too_long = "P999999999999999D";
        let malformed = [
            "", "P", "PT", "P1DT", "1h", "PT1", "PTH", "PT1S1H", "PT1.5H",
        ];
        let others = ["P1M", "P1W", "-PT1H", "PT-1H", "PT+1H", "PT1.éS", too_long];
        for text in malformed.into_iter().chain(others) {
            assert_eq!(duration_ms(text), None, "{text}");
        }
    }

    proptest! {
        #[test]
        fn what_is_shown_is_read_again(ms in any::<u64>()) {
            let reset = OffsetReset::ByDuration(ms);
            prop_assert_eq!(OffsetReset::parse(&reset.to_string()), Some(reset));
        }
    }
}
