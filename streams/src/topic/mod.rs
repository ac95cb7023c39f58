//! How the records of a topic become events, and events become records.

mod codec;
mod key;

use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_proto::batch::Record;

pub use self::codec::Codec;
pub use self::key::Key;
pub(crate) use self::key::key_bytes;
use crate::{Stored, Time};

/// What an event can carry. Implemented for every type with these bounds.
pub trait Value: Clone + Send + Sync + 'static {}

impl<V: Clone + Send + Sync + 'static> Value for V {}

/// Where an app begins in a topic that it has not read before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// At the oldest record.
    Earliest,
    /// After the records that exist when the app first starts.
    Latest,
    /// At the first record with this timestamp or a later one.
    At(Time),
}

/// Which clock gives events their time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Clock {
    Event,
    Ingestion,
    Processing,
}

/// The part of a [`Topic`] that does not depend on its types.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TopicSettings {
    pub(crate) name: Arc<str>,
    pub(crate) clock: Clock,
    pub(crate) is_timed_by_value: bool,
    pub(crate) disorder: Duration,
    pub(crate) skips_nulls: bool,
    pub(crate) start: Start,
    pub(crate) partitions: Option<u32>,
}

impl TopicSettings {
    pub(crate) fn new(name: &str) -> Self {
        Self {
            name: name.into(),
            clock: Clock::Event,
            is_timed_by_value: false,
            disorder: Duration::from_secs(1),
            skips_nulls: false,
            start: Start::Earliest,
            partitions: None,
        }
    }
}

type EventTime<V> = Arc<dyn Fn(&V) -> Time + Send + Sync>;

/// A topic with keys of type `K` and values of type `V`.
///
/// An event's time is its record's timestamp unless another is chosen here.
#[derive(Clone)]
#[must_use]
pub struct Topic<K, V> {
    pub(crate) settings: TopicSettings,
    pub(crate) codec: Arc<dyn Codec<V>>,
    pub(crate) event_time: Option<EventTime<V>>,
    key: PhantomData<K>,
}

impl<K: Key> Topic<K, String> {
    /// A topic whose values are UTF-8 text.
    pub fn text(name: &str) -> Self {
        Self::with_codec(name, codec::Text)
    }
}

impl<K: Key> Topic<K, Bytes> {
    /// A topic whose values are passed on as they are, without a copy.
    pub fn bytes(name: &str) -> Self {
        Self::with_codec(name, codec::Raw)
    }
}

impl<K: Key, V: Value> Topic<K, V> {
    /// A topic whose values are JSON.
    pub fn json(name: &str) -> Self
    where
        V: Stored,
    {
        Self::with_codec(name, codec::Json)
    }

    /// A topic whose values have any other encoding.
    pub fn with_codec(name: &str, codec: impl Codec<V>) -> Self {
        Self {
            settings: TopicSettings::new(name),
            codec: Arc::new(codec),
            event_time: None,
            key: PhantomData,
        }
    }

    /// The topic's name.
    pub fn name(&self) -> &str {
        &self.settings.name
    }

    /// Takes each event's time from its value. A delete has its record's timestamp, and does not
    /// move the watermark.
    pub fn event_time(self, time: impl Fn(&V) -> Time + Send + Sync + 'static) -> Self {
        self.timed_by(Clock::Event, Some(Arc::new(time)))
    }

    /// Uses the time at which the broker stored the record. The app starts only if the topic has
    /// `message.timestamp.type=LogAppendTime`.
    pub fn ingestion_time(self) -> Self {
        self.timed_by(Clock::Ingestion, None)
    }

    /// Uses the clock of the copy that handles the record.
    pub fn processing_time(self) -> Self {
        self.timed_by(Clock::Processing, None)
    }

    fn timed_by(mut self, clock: Clock, event_time: Option<EventTime<V>>) -> Self {
        self.settings.clock = clock;
        self.settings.is_timed_by_value = event_time.is_some();
        self.event_time = event_time;
        self
    }

    /// How far the events of one partition may be out of order. The watermark stays this far behind
    /// the newest event. One second unless set.
    pub fn disorder(mut self, disorder: Duration) -> Self {
        self.settings.disorder = disorder;
        self
    }

    /// Lets [`App::stream`](crate::App::stream) leave out records whose value is null, such as the
    /// tombstones of a change-capture topic. Otherwise they go to the dead topic. A table takes
    /// them as deletes in either case.
    pub fn skip_nulls(mut self) -> Self {
        self.settings.skips_nulls = true;
        self
    }

    /// Where a new app begins. [`Start::Earliest`] unless set.
    pub fn from(mut self, start: Start) -> Self {
        self.settings.start = start;
        self
    }

    /// The number of partitions of an output topic that the app has to create. Unless set, it gets
    /// one for each task that writes to it.
    pub fn partitions(mut self, partitions: u32) -> Self {
        self.settings.partitions = Some(partitions);
        self
    }

    #[inline]
    pub(crate) fn decode(&self, record: &Record) -> Result<(K, Option<V>), String> {
        let key = K::read(record.key.as_deref());
        let key = key.map_err(|error| format!("the key cannot be read: {error}"))?;
        let value = record.value.as_ref().map(|bytes| self.codec.decode(bytes));
        let value = value
            .transpose()
            .map_err(|error| format!("the value cannot be read: {error}"))?;
        Ok((key, value))
    }

    /// Whether this is `other` or an unchanged clone of it.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        let time = |topic: &Self| {
            topic
                .event_time
                .as_ref()
                .map(|time| Arc::as_ptr(time).addr())
        };
        self.settings == other.settings
            && Arc::ptr_eq(&self.codec, &other.codec)
            && time(self) == time(other)
    }
}
