//! Reads a topic as events.

use std::sync::Arc;

use highwater_proto::batch::Record;

use super::stateless;
use crate::error::Result;
use crate::task::{Decoded, Event, Events, NULL_VALUE, Origin, Source};
use crate::time::OrderKey;
use crate::topic::pattern;
use crate::topology::{BuildSource, Node, Reading, Work};
use crate::{Key, Time, Topic, Value};

/// A source whose `decode` leaves the key and value of an event in its second argument.
pub(super) fn source<K: Key, V: Value>(
    decode: impl Fn(&Record, &mut Option<(K, V)>) -> Result<Decoded> + Send + 'static,
) -> Box<dyn Source> {
    Box::new(Decoder {
        decode,
        head: None,
        chunk: Vec::new(),
    })
}

struct Decoder<K, V, F> {
    decode: F,
    head: Option<(K, V)>,
    chunk: Vec<Event<K, V>>,
}

impl<K: Key, V: Value, F> Source for Decoder<K, V, F>
where
    F: Fn(&Record, &mut Option<(K, V)>) -> Result<Decoded> + Send,
{
    fn decode(&mut self, record: &Record) -> Result<Decoded> {
        (self.decode)(record, &mut self.head)
    }

    fn accept(&mut self, time: Time, order: OrderKey, origin: Origin) {
        let (key, value) = self.head.take().expect("an event was decoded");
        self.chunk.push(Event {
            key,
            value,
            time,
            order,
            origin,
        });
    }

    fn take(&mut self, previous: Option<Events>) -> Option<Events> {
        if self.chunk.is_empty() {
            return None;
        }
        let previous = previous.and_then(|events| events.downcast().ok());
        let mut events: Box<Vec<Event<K, V>>> = previous.unwrap_or_default();
        events.clear();
        events.reserve_exact(self.chunk.len());
        std::mem::swap(&mut *events, &mut self.chunk);
        Some(events)
    }
}

pub(crate) fn stream<K: Key, V: Value>(topic: &Topic<K, V>) -> Node {
    node(topic, false, |value| value)
}

pub(crate) fn stream_with_nulls<K: Key, V: Value>(topic: &Topic<K, V>) -> Node {
    node(topic, false, Some)
}

pub(crate) fn table<K: Key, V: Value>(topic: &Topic<K, V>) -> Node {
    node(topic, true, Some)
}

fn node<K: Key, V: Value, W: Value>(
    topic: &Topic<K, V>,
    is_table: bool,
    accept: impl Fn(Option<V>) -> Option<W> + Value,
) -> Node {
    let (settings, codec, topic) = (topic.settings.clone(), topic.codec.clone(), topic.clone());
    let decode = move |topic: &Topic<K, V>, record: &Record, head: &mut Option<(K, W)>| {
        if record.value.is_none() && topic.settings.skips_nulls && accept(None).is_none() {
            return Ok(Decoded::Skipped);
        }
        let (key, value) = match topic.decode(record) {
            Ok(decoded) => decoded,
            Err(cause) => return Ok(Decoded::Unreadable(cause)),
        };
        let time = match (&topic.event_time, &value) {
            (Some(time), Some(value)) => time(value),
            _ => Time::from_millis(record.timestamp_ms),
        };
        *head = accept(value).map(|value| (key, value));
        Ok(match head {
            Some(_) => Decoded::Event(time),
            None => Decoded::Unreadable(NULL_VALUE.into()),
        })
    };
    let source: BuildSource = Arc::new(move |setup| {
        let topic = match is_table || setup.feeds_state {
            true => topic.for_keeping(),
            false => topic.clone(),
        };
        let decode = decode.clone();
        source(move |record, head| decode(&topic, record, head))
    });
    let scatters_keys = !K::DECIDES_PARTITION || settings.is_repartitioned;
    let reading = Reading {
        merge: pattern::is_pattern(&settings.name).then(stateless::merge_all::<K, W>),
        topic: settings,
        source,
        is_table,
        moved_format: None,
        to_json: None,
        reads_format: |_| false,
        fetch: Some(Arc::new(move |bytes| codec.fetch(bytes))),
    };
    Node {
        scatters_keys,
        ..Node::new("read", Work::Read(reading), Vec::new())
    }
}
