//! The headers of dead letters, as `highwater queue dead` reads them. Whoever may write the
//! dead-letter topic can choose them.
//!
//! The reader is private to `highwater-commands`, so its file is compiled here.

#[path = "../../../crates/commands/src/command/dead_letters/letter.rs"]
mod letter;

use highwater_client::ConsumedRecord;
use highwater_proto::batch::Header;
use highwater_proto::queue::DEAD_LETTER_PREFIX;

use self::letter::Letter;
use crate::parts;

const GROUP: &str = "g";

/// The parts of the input are the name and the value of each header. The last may have no value.
pub(crate) fn dead_letter(input: &[u8]) -> bool {
    let header = |pair: &[&[u8]]| Header {
        key: String::from_utf8_lossy(pair[0]).into_owned(),
        value: pair.get(1).map(|value| value.to_vec().into()),
    };
    let headers = Vec::from_iter(parts::split(input).chunks(2).map(header));
    let Some(letter) = Letter::of(record(headers.clone()), GROUP) else {
        return false;
    };
    let of_group = (letter.record.headers).get(&format!("{DEAD_LETTER_PREFIX}group"));
    assert_eq!(of_group.as_deref(), Some(GROUP.as_bytes()));
    let mut own = headers.clone();
    own.retain(|header| !header.key.starts_with(DEAD_LETTER_PREFIX));
    assert_eq!(letter.own_headers(), own);

    // A broker's headers come last, and no earlier ones can stand in for them.
    let later = [headers, facts()].concat();
    let later = Letter::of(record(later), GROUP).expect("a broker wrote it");
    assert_eq!(later.origin.to_string(), "t/1@2");
    assert_eq!(later.delivery_count(), Some(3));
    assert_eq!(later.reason(), "bad");
    letter.delivery_count().is_some() && !letter.reason().is_empty()
}

fn record(headers: Vec<Header>) -> ConsumedRecord {
    ConsumedRecord {
        topic: "dead".into(),
        partition: 0,
        offset: 0,
        timestamp_ms: 0,
        key: None,
        value: None,
        headers: headers.into_iter().collect(),
    }
}

fn facts() -> Vec<Header> {
    let facts = [
        ("topic", "t"),
        ("partition", "1"),
        ("offset", "2"),
        ("group", GROUP),
        ("delivery.count", "3"),
        ("message", "bad"),
    ];
    let header =
        |(name, value): (&str, &str)| Header::new(format!("{DEAD_LETTER_PREFIX}{name}"), value);
    Vec::from(facts.map(header))
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let headers = std::iter::once(Header::new("own", "x")).chain(facts());
    let pair = |it: Header| [it.key.into_bytes(), it.value.unwrap_or_default().to_vec()];
    vec![parts::join(headers.flat_map(pair))]
}
