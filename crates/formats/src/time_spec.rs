//! Times as people and programs write them, in milliseconds since the Unix epoch.
//!
//! A time without a zone is local time. A date alone is midnight in UTC. Dates that mean different
//! days in different countries (01/02/2026) are refused.

use highwater_terminal::parse_digits;
use jiff::civil::{Date, DateTime, Time};
use jiff::fmt::strtime;
use jiff::tz::TimeZone;
use jiff::{Span, Timestamp, ZonedDateTime};

/// Layouts besides ISO 8601, without their zone: of `date`, mail and HTTP, Apache, nginx and Go.
const LAYOUTS: &[&str] = &[
    "%a %b %e %H:%M:%S %Y",
    "%a %b %e %I:%M:%S %p %Y",
    "%a %e %b %H:%M:%S %Y",
    "%a %e %b %Y %H:%M:%S",
    "%a %e %b %Y %I:%M:%S %p",
    "%a, %e %b %Y %H:%M:%S",
    "%d/%b/%Y:%H:%M:%S",
    "%Y/%m/%d %H:%M:%S%.f",
];

/// Reads any time. `now` also says which zone is the local one.
pub fn parse_ms(text: &str, now: &ZonedDateTime) -> Option<i64> {
    let text = text.trim();
    absolute_ms(text, now.time_zone())
        .or_else(|| Some(relative(text, now)?.timestamp().as_millisecond()))
}

/// Reads a time that does not depend on when it is read.
pub(crate) fn absolute_ms(text: &str, local: &TimeZone) -> Option<i64> {
    if text
        .bytes()
        .all(|byte| byte.is_ascii_digit() || byte == b'.')
    {
        return number_ms(text);
    }
    let time = match (text.parse::<Timestamp>(), text.parse::<Date>()) {
        (Ok(time), _) => time,
        _ if text.ends_with(']') => text.parse::<ZonedDateTime>().ok()?.timestamp(),
        (_, Ok(date)) if !text.contains(['T', 't', ' ']) => {
            date.to_zoned_datetime(TimeZone::UTC).ok()?.timestamp()
        }
        _ => in_words(text, local)?,
    };
    Some(time.as_millisecond())
}

/// The size of a number tells its unit: those of this century have 10 digits in seconds, 13 in
/// milliseconds, and 16 and 19 in the units below.
fn number_ms(text: &str) -> Option<i64> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let number: i64 = parse_digits(whole)?;
    match whole.len() {
        10 => Some(number * 1_000 + parse_digits::<i64>(&format!("{fraction:0<3.3}"))?),
        13 => Some(number),
        16 => Some(number / 1_000),
        19 => Some(number / 1_000_000),
        _ => (whole == text).then_some(number),
    }
}

/// A date and time whose zone, if it has one, is a word of its own: `+0100`, `UTC`, `CET`.
fn in_words(text: &str, local: &TimeZone) -> Option<Timestamp> {
    let (mut offset, mut name, mut rest) = (None, None, Vec::new());
    for word in text.split_whitespace() {
        if word.starts_with(['+', '-']) {
            let parse = |layout| strtime::parse(layout, word).ok()?.offset();
            offset = Some(["%z", "%:::z"].into_iter().find_map(parse)?);
        } else if word.bytes().all(|byte| byte.is_ascii_uppercase()) && !matches!(word, "AM" | "PM")
        {
            name = Some(word);
        } else {
            rest.push(word);
        }
    }
    let rest = rest.join(" ");
    if let Ok(time) = rest.parse() {
        return Some(time);
    }
    let by_layout = || {
        LAYOUTS
            .iter()
            .find_map(|layout| DateTime::strptime(layout, &rest).ok())
    };
    let civil: DateTime = rest.parse().ok().or_else(by_layout)?;
    match (offset, name) {
        (Some(offset), _) => offset.to_timestamp(civil).ok(),
        (None, Some("UTC" | "GMT" | "Z")) => TimeZone::UTC.to_timestamp(civil).ok(),
        (None, None) => local.to_timestamp(civil).ok(),
        // Abbreviations are ambiguous, so only that of the local zone is understood.
        (None, Some(name)) => {
            let times = local.to_ambiguous_timestamp(civil);
            let mut times = [times.earlier(), times.later()].into_iter().flatten();
            times.find(|time| local.to_offset_info(*time).abbreviation() == name)
        }
    }
}

/// A time that counts from `now`. One without its day or year is the last such time.
fn relative(text: &str, now: &ZonedDateTime) -> Option<ZonedDateTime> {
    match text {
        "now" => return Some(now.clone()),
        "today" => return now.start_of_day().ok(),
        "yesterday" => return now.yesterday().ok()?.start_of_day().ok(),
        _ => {}
    }
    let past = |civil: DateTime| {
        civil
            .to_zoned_datetime(now.time_zone().clone())
            .ok()
            .filter(|time| time <= now)
    };
    if let Ok(time) = Time::strptime("%H:%M", text).or_else(|_| Time::strptime("%H:%M:%S%.f", text))
    {
        let days = [now.date(), now.date().yesterday().ok()?];
        return days.into_iter().find_map(|day| past(day.to_datetime(time)));
    }
    if let Ok(span) = text.parse::<Span>()
        && !text.starts_with('+')
    {
        // In UTC every day has 24 hours.
        return now
            .with_time_zone(TimeZone::UTC)
            .checked_sub(span.abs())
            .ok();
    }
    let of_syslog = |year| DateTime::strptime("%Y %b %e %H:%M:%S%.f", format!("{year} {text}"));
    [now.year(), now.year() - 1]
        .into_iter()
        .find_map(|year| past(of_syslog(year).ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// As understood in central Europe, at noon on Friday, 18 December 2026.
    fn understood(text: &str) -> Option<String> {
        let zone = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        let now = "2026-12-18T11:00:00Z"
            .parse::<Timestamp>()
            .unwrap()
            .to_zoned_datetime(zone);
        parse_ms(text, &now).map(|ms| Timestamp::from_millisecond(ms).unwrap().to_string())
    }

    #[test]
    fn one_time_is_read_in_every_spelling() {
        for text in [
            "2026-12-18T09:00:00Z",
            "2026-12-18T10:00:00",
            "2026-12-18 10:00",
            "2026-12-18 10:00:00,000",
            "2026-12-18 10:00:00.000000",
            "2026-12-18 11:00:00+02",
            "2026-12-18 11:00:00 +02:00",
            "2026-12-18 09:00:00 UTC",
            "2026-12-18 04:00:00 -0500 EST",
            "2026/12/18 10:00:00",
            "20261218T090000Z",
            "Fri Dec 18 10:00:00 CET 2026",
            "Fri Dec 18 09:00:00 AM UTC 2026",
            "Fri Dec 18 06:00:00 -03 2026",
            "Fri 18 Dec 2026 10:00:00 AM CET",
            "Fri, 18 Dec 2026 09:00:00 GMT",
            "18/Dec/2026:10:00:00 +0100",
            "Dec 18 10:00:00",
            "10:00",
            "10:00:00",
            "-2h",
            "2h",
            "2 hours ago",
            "1797584400",
            "1797584400.0",
            "1797584400000.5",
            "1797584400000000",
        ] {
            assert_eq!(
                understood(text).as_deref(),
                Some("2026-12-18T09:00:00Z"),
                "{text}"
            );
        }
    }

    #[test]
    fn what_is_left_out_is_filled_in() {
        for (text, time) in [
            ("now", "2026-12-18T11:00:00Z"),
            ("today", "2026-12-17T23:00:00Z"),
            ("yesterday", "2026-12-16T23:00:00Z"),
            ("23:00", "2026-12-17T22:00:00Z"),
            ("Dec 31 10:00:00", "2025-12-31T09:00:00Z"),
            ("2026-12-18", "2026-12-18T00:00:00Z"),
            ("2026-07-01 10:00", "2026-07-01T08:00:00Z"),
            ("2026-10-25 02:30 CET", "2026-10-25T01:30:00Z"),
            ("-1mo", "2026-11-18T11:00:00Z"),
            ("-1y", "2025-12-18T11:00:00Z"),
            ("1797584400.12", "2026-12-18T09:00:00.12Z"),
        ] {
            assert_eq!(understood(text).as_deref(), Some(time), "{text}");
        }
    }

    #[test]
    fn what_is_ambiguous_is_refused() {
        for text in [
            "",
            "01/02/2026",
            "1.2.2026",
            "2026-12-18 10:00 IST",
            "10:00+05",
            "+1h",
            "1.5",
        ] {
            assert_eq!(understood(text), None, "{text}");
        }
    }
}
