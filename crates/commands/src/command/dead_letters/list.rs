//! `highwater queue dead` without `--replay`

use std::collections::BTreeMap;

use highwater_client::{Client, Error, StartOffset};
use highwater_terminal::Table;
use serde::Serialize;

use super::letter::Letter;
use super::{Options, creation_of};
use crate::context::{CommandContext, topics_without};
use crate::dead_record::{Origin, base64_unless_text, lossy, short};
use crate::explain::explain;
use crate::failure::Failure;

/// A dead letter, as JSON.
#[derive(Debug, Serialize)]
struct Shown {
    from: Origin,
    delivery_count: Option<u32>,
    reason: String,
    /// When it was given up.
    timestamp_ms: i64,
    key: Option<String>,
    value: Option<String>,
    /// The bytes of a key or value that is not UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
}

impl From<Letter> for Shown {
    fn from(letter: Letter) -> Self {
        let (key, value) = (letter.record.key.as_deref(), letter.record.value.as_deref());
        Self {
            from: letter.origin.clone(),
            delivery_count: letter.delivery_count(),
            reason: letter.reason(),
            timestamp_ms: letter.record.timestamp_ms,
            key: key.map(lossy),
            value: value.map(lossy),
            key_base64: key.and_then(base64_unless_text),
            value_base64: value.and_then(base64_unless_text),
        }
    }
}

pub(super) async fn run(
    client: &Client,
    options: &Options,
    topic: &str,
    what: &str,
    context: &CommandContext,
) -> Result<(), Failure> {
    let (last, total) = match read_last(client, options, topic).await {
        Ok(found) => found,
        Err(error)
            if topics_without(&client.admin(), topic, &error)
                .await
                .is_some() =>
        {
            let why = format!("its dead-letter topic \"{topic}\" does not exist");
            let creation = format!("create it: {}", creation_of(topic));
            return Err(Failure::new(what, why).because(&error).remedy(creation));
        }
        Err(error) => return Err(explain(what, &error)),
    };
    if total > last.len() {
        context.note(&format!("the last {} of {total}; more with -n", last.len()));
    }
    context.answer(|| text(&last), || &last)
}

/// The most recent letters of all partitions, the oldest first, and how many there are.
async fn read_last(
    client: &Client,
    options: &Options,
    topic: &str,
) -> Result<(Vec<Shown>, usize), Error> {
    let consumer = client.consumer().topic(topic, StartOffset::Earliest);
    let mut consumer = consumer.build().await?;
    let (mut last, mut total) = (BTreeMap::new(), 0);
    while let Some(record) = consumer.next_until_end().await? {
        let order = (record.timestamp_ms, record.partition, record.offset);
        if let Some(letter) = Letter::of(record, &options.group) {
            total += 1;
            last.insert(order, Shown::from(letter));
        }
        if last.len() > options.count {
            last.pop_first();
        }
    }
    Ok((last.into_values().collect(), total))
}

fn text(letters: &[Shown]) -> String {
    let mut table = Table::new(["FROM", "DELIVERIES", "KEY", "VALUE", "REASON"]);
    for letter in letters {
        let count = (letter.delivery_count).map_or("-".to_owned(), |count| count.to_string());
        let (key, value) = (short(letter.key.as_deref()), short(letter.value.as_deref()));
        table.row([&letter.from, &count, &key, &value, &letter.reason]);
    }
    table.to_string()
}
