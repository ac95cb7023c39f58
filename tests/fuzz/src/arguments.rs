//! The small languages of the command line: times, amounts, output formats and configs.

use std::fmt::Debug;

use highwater_formats::format_string::FormatString;
use highwater_formats::printer::{Form, Printer};
use highwater_formats::{Record, time_spec};
use highwater_terminal::{Size, Time, visible};
use highwater_topic::config_keys::{self, Configuration, Overrides};
use highwater_topic::{ShareConfig, TopicConfig};
use jiff::Timestamp;
use jiff::tz::{TimeZone, offset};

/// The input is an argument, which is tried as each of them.
pub(crate) fn argument(input: &[u8]) -> bool {
    assert!(is_harmless(&visible(input)));
    let Ok(text) = str::from_utf8(input) else {
        return false;
    };
    let size = text.parse::<Size>().map(|size| {
        assert_eq!(size.0.to_string().parse(), Ok(size));
    });
    let span = text.parse::<Time>().map(|time| {
        assert_eq!(format!("{}ms", time.0.as_millis()).parse(), Ok(time));
    });
    let config = config::<TopicConfig>(text).or(config::<ShareConfig>(text));
    let taken = [time(text), format(text), config, size.or(span).ok()];
    taken.iter().any(Option::is_some)
}

fn is_harmless(text: &str) -> bool {
    !text.contains(|it: char| it.is_control() && !matches!(it, '\t' | '\n'))
}

fn time(text: &str) -> Option<()> {
    let now = Timestamp::from_second(1_700_000_000).expect("a time");
    let now = now.to_zoned_datetime(TimeZone::fixed(offset(2)));
    let time_ms = time_spec::parse_ms(text, &now)?;
    if let Ok(time) = Timestamp::from_millisecond(time_ms) {
        assert_eq!(time_spec::parse_ms(&time.to_string(), &now), Some(time_ms));
    }
    Some(())
}

/// On a terminal, only the format itself can send control characters.
fn format(text: &str) -> Option<()> {
    let print = |bytes: &[u8]| {
        let form = Form::Text(text.parse::<FormatString>().ok()?);
        let mut out = Vec::new();
        let mut printer = Printer::new(&mut out, Form::Visible(Box::new(form)));
        let printed = printer.print(&Record {
            topic: "t",
            partition: 1,
            offset: 2,
            key: Some(bytes),
            value: Some(bytes),
            headers: &[highwater_proto::batch::Header::new("h", bytes)],
            timestamp_ms: 3,
        });
        printed.and(printer.flush()).expect("memory takes it");
        Some(is_harmless(&String::from_utf8_lossy(&out)))
    };
    assert_eq!(print(b"a")?, print(b"\x1b\xc2\x9b\x7f")?);
    text.contains('%').then_some(())
}

/// The controller stores what the check returns, and every broker reads that again.
fn config<C: Configuration + Debug + PartialEq>(text: &str) -> Option<()> {
    let pair = |line: &str| Some(line.split_once('=')?).map(|(k, v)| (k.into(), v.into()));
    let given: Overrides = text.lines().map(pair).collect::<Option<_>>()?;
    let stored = C::check(&given).ok()?;
    assert_eq!(C::check(&stored).ok().as_ref(), Some(&stored));
    assert_eq!(C::resolve(&stored), C::resolve(&given));
    Some(())
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let written = [
        "64KiB",
        "500ms",
        "2026-01-01",
        "2026-01-01T10:00:00.5+02:00",
        "2026/01/02 03:04:05.6",
        "Thu, 1 Jan 2026 10:00:00 GMT",
        "01/Jan/2026:10:00:00 +0100",
        "2 hours ago",
        "-1h30m",
        "yesterday",
        "1767225600000",
        r"%t/%p@%o %T %k{hex}\t%v{json} %s{base64} %h{json} %h %%\x41\n",
        "cleanup.policy=compact,delete\nretention.ms=60000",
        "share.auto.offset.reset=by_duration:P1DT2H3M4.5S\nqueue.order=key",
        "errors.deadletterqueue.topic.name=dead\nqueue.delay.header=due",
    ];
    let defaults = config_keys::own().map(|key| format!("{}={}", key.name, key.default_value()));
    let of_groups = ShareConfig::keys().map(|key| format!("{}={}", key.name, key.default_value()));
    let all = written.map(String::from).into_iter();
    let all = all.chain(defaults).chain(of_groups);
    all.map(String::into_bytes).collect()
}
