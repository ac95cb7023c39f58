//! `highwater queue dead` without `--replay`

use std::collections::BTreeMap;

use highwater_client::{Client, ConsumedRecord, Error, StartOffset};
use highwater_proto::{CollectTree as _, SortIndirect as _};
use highwater_terminal::Table;
use serde::Serialize;

use super::letter::Letter;
use super::originals::{self, Comparison};
use super::{Keeper, Options, Places, creation_of};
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
    /// Why it may not be the record that `from` names.
    #[serde(skip_serializing_if = "Option::is_none")]
    warning: Option<&'static str>,
}

impl Shown {
    /// One whose record has not been found yet.
    fn new(from: Origin, delivery_count: Option<u32>, reason: String, timestamp_ms: i64) -> Self {
        Self {
            from,
            delivery_count,
            reason,
            timestamp_ms,
            key: None,
            value: None,
            key_base64: None,
            value_base64: None,
            warning: Some("the record is gone"),
        }
    }

    fn show(&mut self, record: &ConsumedRecord) {
        self.key = record.key.as_deref().map(lossy);
        self.value = record.value.as_deref().map(lossy);
        self.key_base64 = record.key.as_deref().and_then(base64_unless_text);
        self.value_base64 = record.value.as_deref().and_then(base64_unless_text);
        self.warning = None;
    }
}

pub(super) async fn run(
    client: &Client,
    options: &Options,
    places: &Places,
    what: &str,
    context: &CommandContext,
) -> Result<(), Failure> {
    let kept = read_kept(client, options, &places.queues).await;
    let mut last = kept.map_err(|error| explain(what, &error))?;
    let mut total: u64 = places.queues.iter().map(|queue| queue.count).sum();
    if let Some(topic) = &places.topic {
        match read_topic(client, options, topic).await {
            Ok((copies, count)) => {
                last.extend(copies);
                total += count;
            }
            Err(error) if (topics_without(&client.admin(), topic, &error).await).is_some() => {
                let why = format!("its dead-letter topic \"{topic}\" does not exist");
                let creation = format!("create it: {}", creation_of(topic));
                return Err(Failure::new(what, why).because(&error).remedy(creation));
            }
            Err(error) => return Err(explain(what, &error)),
        }
    }
    keep_last(&mut last, options.count);
    if total > last.len() as u64 {
        context.note(&format!("the last {} of {total}; more with -n", last.len()));
    }
    context.answer(|| text(&last), || &last)
}

/// Keeps the most recent, the oldest first.
fn keep_last(letters: &mut Vec<Shown>, count: usize) {
    letters.sort_indirect_by_key(|letter| letter.timestamp_ms);
    letters.drain(..letters.len().saturating_sub(count));
}

/// The most recent dead letters that these queues keep.
async fn read_kept(
    client: &Client,
    options: &Options,
    queues: &[Keeper],
) -> Result<Vec<Shown>, Error> {
    let admin = client.admin();
    let mut last = Vec::new();
    for queue in queues {
        let listing =
            admin.dead_letters(&options.group, &queue.topic, queue.partition, options.count);
        for letter in listing.await? {
            let from = Origin {
                topic: queue.topic.clone(),
                partition: queue.partition,
                offset: letter.offset,
            };
            let deliveries = Some(letter.delivery_count);
            last.push(Shown::new(
                from,
                deliveries,
                letter.reason,
                letter.timestamp_ms,
            ));
        }
        keep_last(&mut last, options.count);
    }
    let places: BTreeMap<Origin, usize> = last
        .iter()
        .map(|it| it.from.clone())
        .zip(0..)
        .collect_tree();
    let show = |origin: &Origin, record: ConsumedRecord| last[places[origin]].show(&record);
    originals::read(client, places.keys().collect_tree(), show).await?;
    Ok(last)
}

/// The most recent dead letters of the group in a topic, the oldest first, and how many there are.
async fn read_topic(
    client: &Client,
    options: &Options,
    topic: &str,
) -> Result<(Vec<Shown>, u64), Error> {
    let consumer = client
        .consumer()
        .skip_deleted()
        .topic(topic, StartOffset::Earliest);
    let mut consumer = consumer.build().await?;
    let mut last = BTreeMap::new();
    let mut total = 0;
    while let Some(record) = consumer.next_until_end().await? {
        let order = (record.timestamp_ms, record.partition, record.offset);
        if let Some(letter) = Letter::of(record, &options.group) {
            total += 1;
            last.insert(order, letter);
        }
        if last.len() > options.count {
            last.pop_first();
        }
    }
    let letters: Vec<_> = last.values().collect();
    let comparisons = originals::compare(client, &letters).await?;
    let show = |(letter, comparison): (&Letter, Comparison)| {
        let record = &letter.record;
        let deliveries = letter.delivery_count();
        let mut shown = Shown::new(
            letter.origin.clone(),
            deliveries,
            letter.reason(),
            record.timestamp_ms,
        );
        shown.show(record);
        shown.warning = match comparison {
            Comparison::Same => None,
            // A group can ask for dead letters without the record.
            _ if record.key.is_none() && record.value.is_none() => None,
            Comparison::Different => Some("not a copy of that record"),
            Comparison::Unverified => Some("unverified"),
        };
        shown
    };
    let shown = letters.into_iter().zip(comparisons).map(show);
    Ok((shown.collect(), total))
}

fn text(letters: &[Shown]) -> String {
    let mut table = Table::new(["FROM", "DELIVERIES", "KEY", "VALUE", "REASON"]);
    for letter in letters {
        let count = (letter.delivery_count).map_or("-".to_owned(), |count| count.to_string());
        let (key, value) = (short(letter.key.as_deref()), short(letter.value.as_deref()));
        let reason = match letter.warning {
            Some(warning) => format!("({warning}) {}", letter.reason),
            None => letter.reason.clone(),
        };
        table.row([&letter.from, &count, &key, &value, &reason]);
    }
    table.to_string()
}
