//! Where to begin reading (`-o`): `start`, `end`, `N`, `+N`, `-N`, `@time`.

use clap_complete::ArgValueCandidates;
use highwater_client::Losses;
use highwater_formats::time_spec;
use highwater_terminal::parse_digits;
use jiff::Timestamp;
use jiff::tz::TimeZone;

/// A place in a partition, as a person writes it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OffsetSpec {
    /// `start`: the first record held.
    Start,
    /// `end`: after the last record.
    End,
    /// `N`: this offset.
    At(u64),
    /// `+N`: this many records after the start.
    FromStart(u64),
    /// `-N`: this many records before the end.
    FromEnd(u64),
    /// `@time`: the first record of this time or later, in milliseconds since the Unix epoch.
    Time(i64),
}

/// A text that is not an offset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Error {
    text: String,
    /// Whether it would be a time with `@` in front.
    is_time: bool,
}

impl std::fmt::Display for Error {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.text.as_str() {
            text if self.is_time => write!(f, "for a time, write @{text}"),
            "json" => f.write_str("this option takes an offset; for JSON: --format json"),
            text if text.starts_with('@') => write!(
                f,
                "`{text}` is not a time; use @2026-01-01T10:00 (local), @2026-01-01T10:00+01:00, \
                 @2026-01-01 (UTC), @-1h, @today or @SECONDS since 1970"
            ),
            text => write!(
                f,
                "`{text}` is not an offset; use start, end, N, +N (after the start), -N (before \
                 the end) or @TIME"
            ),
        }
    }
}

impl std::error::Error for Error {}

/// The offsets that a partition holds: `start` to `end`, exclusive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HeldOffsets {
    /// Log start offset.
    pub start: u64,
    /// High watermark.
    pub end: u64,
}

/// Why a time may not be the one that was meant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Doubt {
    /// It predates timestamped records: usually a number that is not a time.
    Early,
    /// It is in the future.
    Future,
}

/// 1980-01-01T00:00:00Z, in milliseconds since the Unix epoch. Times before it are mostly numbers
/// in another unit.
pub const EARLIEST_MS: i64 = 315_532_800_000;
/// The tolerated clock skew between machines, in milliseconds.
const CLOCKS_DIFFER_MS: i64 = 60_000;

impl OffsetSpec {
    /// The parsed time as text, for the user to check; `None` if this is not a time.
    pub(crate) fn time_text(self) -> Option<String> {
        let Self::Time(time_ms) = self else {
            return None;
        };
        let time = Timestamp::from_millisecond(time_ms);
        // What no calendar holds is far away in any case.
        Some(time.map_or_else(
            |_| format!("{time_ms} ms after 1970"),
            |time| time.to_string(),
        ))
    }

    /// Whether a time is likely to be a mistake.
    pub(crate) fn doubt(self, now: Timestamp) -> Option<Doubt> {
        match self {
            Self::Time(time_ms) if time_ms < EARLIEST_MS => Some(Doubt::Early),
            Self::Time(time_ms) if time_ms > now.as_millisecond() + CLOCKS_DIFFER_MS => {
                Some(Doubt::Future)
            }
            _ => None,
        }
    }

    /// A note for reading from a time: how the time was parsed, and whether it may be a mistake.
    pub fn remark(self, now: Timestamp) -> Option<String> {
        let time = self.time_text()?;
        let doubt = match self.doubt(now) {
            None => "",
            Some(Doubt::Early) => {
                ", before there were records: a number of seconds has 10 digits, one of \
                 milliseconds 13"
            }
            Some(Doubt::Future) => ", which is in the future, so at the end",
        };
        Some(format!("from {time} on{doubt}"))
    }

    /// The same for the time at which reading stops.
    pub fn remark_as_end(self, now: Timestamp) -> Option<String> {
        let time = self.time_text()?;
        let doubt = match self.doubt(now) {
            None => "",
            Some(Doubt::Early) => ", before there were records",
            Some(Doubt::Future) => ", which is in the future, so until the current end",
        };
        Some(format!("until {time}{doubt}"))
    }

    /// Reads the value of a command's option, in which `@-1h` counts from the current time.
    pub fn parse_option(text: &str) -> Result<Self, Error> {
        Self::parse(text, Timestamp::now())
    }

    /// Reads an offset; `now` is what `@-1h` counts from.
    pub fn parse(text: &str, now: Timestamp) -> Result<Self, Error> {
        let time_ms = |text| time_spec::parse_ms(text, &now.to_zoned_datetime(TimeZone::system()));
        let parsed = match text {
            "start" | "beginning" | "earliest" | "oldest" => Some(Self::Start),
            "end" | "latest" | "newest" => Some(Self::End),
            _ => match text.split_at_checked(1) {
                Some(("+", digits)) => parse_digits(digits).map(Self::FromStart),
                Some(("-", digits)) => parse_digits(digits).map(Self::FromEnd),
                Some(("@", time)) => time_ms(time).map(Self::Time),
                _ => parse_digits(text).map(Self::At),
            },
        };
        parsed.ok_or_else(|| Error {
            text: text.into(),
            is_time: time_ms(text).is_some(),
        })
    }

    /// The offset meant in a partition that holds `held`. `at_time` is the first offset at the time
    /// asked for, none when every record is older; it is only looked at for [`OffsetSpec::Time`].
    ///
    /// `N` is taken as it is, even where the partition does not hold it: the caller says so to the
    /// user.
    pub fn resolve(self, held: HeldOffsets, losses: &Losses, at_time: Option<u64>) -> u64 {
        match self {
            Self::Start => held.start,
            Self::End => held.end,
            Self::At(offset) => offset,
            Self::FromStart(records) => losses.after(held.start, records).min(held.end),
            Self::FromEnd(records) => losses.before(held.end, records).max(held.start),
            Self::Time(_) => at_time.unwrap_or(held.end),
        }
    }
}

/// Completes the offsets that are words.
pub fn completer() -> ArgValueCandidates {
    ArgValueCandidates::new(|| vec!["start".into(), "end".into()])
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2026-01-01T00:00:00Z.
    const NEW_YEAR_MS: i64 = 1_767_225_600_000;

    fn parse(text: &str) -> Result<OffsetSpec, Error> {
        OffsetSpec::parse(text, Timestamp::from_millisecond(NEW_YEAR_MS).unwrap())
    }

    #[test]
    fn every_form_is_read() {
        for (text, spec) in [
            ("start", OffsetSpec::Start),
            ("end", OffsetSpec::End),
            ("0", OffsetSpec::At(0)),
            ("18446744073709551615", OffsetSpec::At(u64::MAX)),
            ("+7", OffsetSpec::FromStart(7)),
            ("-7", OffsetSpec::FromEnd(7)),
            ("@2026-01-01T00:00:00Z", OffsetSpec::Time(NEW_YEAR_MS)),
            ("@2026-01-01T01:00:00+01:00", OffsetSpec::Time(NEW_YEAR_MS)),
            (
                "@2026-01-01T00:00:00.250Z",
                OffsetSpec::Time(NEW_YEAR_MS + 250),
            ),
            ("@2026-01-01", OffsetSpec::Time(NEW_YEAR_MS)),
            ("@1767225600000", OffsetSpec::Time(NEW_YEAR_MS)),
            ("@1767225600", OffsetSpec::Time(NEW_YEAR_MS)),
            ("@1767225600000001", OffsetSpec::Time(NEW_YEAR_MS)),
            ("@1767225600000000001", OffsetSpec::Time(NEW_YEAR_MS)),
            ("@946684800000", OffsetSpec::Time(946_684_800_000)),
            ("@20261218", OffsetSpec::Time(20_261_218)),
            ("@-1h", OffsetSpec::Time(NEW_YEAR_MS - 3_600_000)),
            ("@-1h30m", OffsetSpec::Time(NEW_YEAR_MS - 5_400_000)),
            ("@-2d", OffsetSpec::Time(NEW_YEAR_MS - 172_800_000)),
            ("@-500ms", OffsetSpec::Time(NEW_YEAR_MS - 500)),
        ] {
            assert_eq!(parse(text), Ok(spec), "{text}");
        }
    }

    #[test]
    fn times_that_nobody_means_are_in_doubt() {
        let now = Timestamp::from_millisecond(NEW_YEAR_MS).unwrap();
        for (text, doubt) in [
            ("@20261218", Some(Doubt::Early)),
            ("@2026", Some(Doubt::Early)),
            ("@0", Some(Doubt::Early)),
            ("@1980-01-01", None),
            ("@-1h", None),
            ("@2026-01-01T00:00:30Z", None),
            ("@2026-01-02", Some(Doubt::Future)),
            // Neither milliseconds nor the next smaller unit.
            ("@17672256000000", Some(Doubt::Future)),
            ("start", None),
            ("5", None),
        ] {
            assert_eq!(parse(text).unwrap().doubt(now), doubt, "{text}");
        }
    }

    #[test]
    fn who_reads_from_a_time_on_hears_of_a_likely_mistake() {
        let now = Timestamp::from_millisecond(NEW_YEAR_MS).unwrap();
        let remark = |text| parse(text).unwrap().remark(now).unwrap();
        assert_eq!(remark("@-1h"), "from 2025-12-31T23:00:00Z on");
        assert!(remark("@2026").contains("10 digits"));
        assert!(remark("@2027-01-01").contains("in the future"));
    }

    #[test]
    fn a_time_is_said_as_it_was_understood() {
        let text = |text| parse(text).unwrap().time_text();
        assert_eq!(text("@1767225600").unwrap(), "2026-01-01T00:00:00Z");
        assert_eq!(text("end"), None);
        assert_eq!(
            text("@999999999999999999").unwrap(),
            "999999999999999999 ms after 1970"
        );
    }

    #[test]
    fn everything_else_is_refused() {
        for text in [
            "",
            "+",
            "-",
            "@",
            "+-1",
            "++1",
            "1.5",
            "0x10",
            "18446744073709551616",
            "@2026-13-01",
            "@-1",
            "ü",
        ] {
            assert!(parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn the_error_says_what_can_be_written() {
        assert_eq!(
            parse("first").unwrap_err().to_string(),
            "`first` is not an offset; use start, end, N, +N (after the start), -N (before the \
             end) or @TIME"
        );
        assert!(
            parse("@noon")
                .unwrap_err()
                .to_string()
                .contains("is not a time")
        );
    }

    #[test]
    fn relative_offsets_stay_within_what_is_held() {
        let held = HeldOffsets { start: 10, end: 20 };
        for (spec, offset) in [
            (OffsetSpec::Start, 10),
            (OffsetSpec::End, 20),
            (OffsetSpec::FromStart(3), 13),
            (OffsetSpec::FromStart(u64::MAX), 20),
            (OffsetSpec::FromEnd(3), 17),
            (OffsetSpec::FromEnd(u64::MAX), 10),
        ] {
            assert_eq!(
                spec.resolve(held, &Losses::default(), None),
                offset,
                "{spec:?}"
            );
        }
    }

    #[test]
    fn an_absolute_offset_is_taken_as_it_is() {
        let held = HeldOffsets { start: 10, end: 20 };
        assert_eq!(OffsetSpec::At(5).resolve(held, &Losses::default(), None), 5);
        assert_eq!(
            OffsetSpec::At(25).resolve(held, &Losses::default(), None),
            25
        );
    }

    #[test]
    fn a_time_after_the_last_record_is_the_end() {
        let held = HeldOffsets { start: 10, end: 20 };
        assert_eq!(
            OffsetSpec::Time(0).resolve(held, &Losses::default(), Some(12)),
            12
        );
        assert_eq!(
            OffsetSpec::Time(0).resolve(held, &Losses::default(), None),
            20
        );
    }
}
