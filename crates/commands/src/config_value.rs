//! Values of configs as people write and read them: times and sizes with their unit. Brokers know
//! plain numbers only.

use clap_complete::ArgValueCandidates;
use highwater_client::age::span;
use highwater_terminal::{Size, human_bytes};
use highwater_topic::config_keys::Configuration;
use highwater_topic::{ShareConfig, TopicConfig};
use jiff::SpanRelativeTo;

/// What a config counts, by its name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Unit {
    Milliseconds,
    Bytes,
}

fn unit_of(name: &str) -> Option<Unit> {
    match name.rsplit_once('.') {
        Some((_, "ms")) => Some(Unit::Milliseconds),
        Some((_, "bytes")) => Some(Unit::Bytes),
        _ => None,
    }
}

/// The value as brokers take it: `7d` of `retention.ms` is `604800000`. Other values are left
/// unchanged for the broker to validate.
pub(crate) fn plain(name: &str, value: &str) -> String {
    let is_number = value.trim().parse::<i64>().is_ok();
    let number = match unit_of(name) {
        Some(Unit::Milliseconds) if !is_number => milliseconds(value.trim()),
        Some(Unit::Bytes) if !is_number => value.trim().parse().ok().map(|Size(bytes)| bytes),
        _ => None,
    };
    number.map_or_else(|| value.to_owned(), |number| number.to_string())
}

fn milliseconds(text: &str) -> Option<u64> {
    let span: jiff::Span = text.parse().ok()?;
    let time = span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
    u64::try_from(time.as_millis()).ok()
}

/// The value with what it means: `604800 (10 min)`.
pub(crate) fn with_meaning(name: &str, value: &str) -> String {
    let meaning = match (unit_of(name), value.trim().parse::<i64>()) {
        (Some(_), Ok(-1 | i64::MAX)) => "no limit".to_owned(),
        (Some(unit), Ok(number)) => match (unit, u64::try_from(number)) {
            (_, Err(_)) => return value.to_owned(),
            (Unit::Milliseconds, Ok(number)) => span(number),
            (Unit::Bytes, Ok(number)) => human_bytes(number),
        },
        _ => return value.to_owned(),
    };
    format!("{value} ({meaning})")
}

/// Completes the names of topic configs, with `suffix` after each.
pub(crate) fn completer(suffix: &'static str) -> ArgValueCandidates {
    completer_of::<TopicConfig>(suffix)
}

/// The same for the configs of groups.
pub(crate) fn group_completer(suffix: &'static str) -> ArgValueCandidates {
    completer_of::<ShareConfig>(suffix)
}

fn completer_of<C: Configuration>(suffix: &'static str) -> ArgValueCandidates {
    ArgValueCandidates::new(move || {
        let keys = C::keys().filter(|key| key.is_honoured());
        keys.map(|key| format!("{}{suffix}", key.name).into())
            .collect()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn units_are_taken_where_a_config_has_one() {
        for (name, value, expected) in [
            ("retention.ms", "7d", "604800000"),
            ("retention.ms", "1h30m", "5400000"),
            ("retention.ms", "500ms", "500"),
            ("retention.bytes", "1GiB", "1073741824"),
            ("segment.bytes", "2MB", "2000000"),
            ("retention.ms", "604800", "604800"),
            ("retention.ms", "-1", "-1"),
            // What these are is for the broker to say.
            ("retention.ms", "-7d", "-7d"),
            ("retention.ms", "a week", "a week"),
            ("retention.ms", "1mo", "1mo"),
            ("retention.ms", "", ""),
            ("retention.bytes", "7d", "7d"),
            ("compression.type", "7d", "7d"),
        ] {
            assert_eq!(plain(name, value), expected, "{name}={value}");
        }
    }

    #[test]
    fn a_number_is_shown_with_what_it_means() {
        for (name, value, shown) in [
            ("retention.ms", "604800", "604800 (10 min)"),
            ("retention.ms", "604800000", "604800000 (7 d)"),
            ("retention.ms", "-1", "-1 (no limit)"),
            ("retention.bytes", "1073741824", "1073741824 (1.00 GiB)"),
            (
                "message.timestamp.before.max.ms",
                "9223372036854775807",
                "9223372036854775807 (no limit)",
            ),
            ("min.insync.replicas", "2", "2"),
            ("retention.ms", "-7", "-7"),
            ("retention.ms", "soon", "soon"),
        ] {
            assert_eq!(with_meaning(name, value), shown);
        }
    }
}
