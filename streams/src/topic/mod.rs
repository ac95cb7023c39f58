//! How the records of a topic become events, and events become records.

mod codec;
mod key;
#[cfg(feature = "schemas")]
mod schema;

use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_proto::batch::Record;
pub(crate) use highwater_streams_plan::pattern;

pub use self::codec::{Codec, Fetch};
pub use self::key::Key;
pub(crate) use self::key::{escaped_len, key_bytes};
use crate::time::TimeSettings;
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
    pub(crate) time: TimeSettings,
    pub(crate) follows_writers: bool,
    pub(crate) publishes_watermark: bool,
    pub(crate) is_loaded_first: bool,
    pub(crate) starts_empty: bool,
    pub(crate) is_repartitioned: bool,
    pub(crate) checks_keys: bool,
    /// A table is written to it.
    pub(crate) is_compacted: bool,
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
            time: TimeSettings::default(),
            follows_writers: true,
            publishes_watermark: true,
            is_loaded_first: false,
            starts_empty: false,
            is_repartitioned: false,
            checks_keys: true,
            is_compacted: false,
            skips_nulls: false,
            start: Start::Earliest,
            partitions: None,
        }
    }

    /// With what follows from the clock that gives events their time.
    pub(crate) fn time(&self) -> TimeSettings {
        let is_stamped = self.clock == Clock::Ingestion;
        let of_brokers = is_stamped.then_some(Duration::from_secs(1));
        TimeSettings {
            is_stamped,
            max_delay: self.time.max_delay.or(of_brokers),
            ..self.time
        }
    }
}

type EventTime<V> = Arc<dyn Fn(&V) -> Time + Send + Sync>;

/// A topic with keys of type `K` and values of type `V`.
///
/// An event's time is its record's timestamp unless another is chosen here.
///
/// A `*` in the name stands for any text. An app reads all topics that match, including those that
/// are created while it runs. To write to such a name, see
/// [`Stream::to_each`](crate::Stream::to_each).
#[derive(Clone)]
#[must_use]
pub struct Topic<K, V> {
    pub(crate) settings: TopicSettings,
    pub(crate) codec: Arc<dyn Codec<V>>,
    /// Whether the codec may make values that share the memory of their batch.
    may_share: bool,
    pub(crate) event_time: Option<EventTime<V>>,
    key: PhantomData<K>,
}

impl<K: Key> Topic<K, String> {
    /// A topic whose values are UTF-8 text.
    pub fn text(name: &str) -> Self {
        Self {
            may_share: false,
            ..Self::with_codec(name, codec::Text)
        }
    }
}

impl<K: Key> Topic<K, Bytes> {
    /// A topic whose values are passed on as they are. They are copied only for a table or an
    /// operator with state.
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
        Self {
            may_share: false,
            ..Self::with_codec(name, codec::Json)
        }
    }

    /// A topic whose values have any other encoding.
    pub fn with_codec(name: &str, codec: impl Codec<V>) -> Self {
        Self {
            settings: TopicSettings::new(name),
            codec: Arc::new(codec),
            may_share: true,
            event_time: None,
            key: PhantomData,
        }
    }

    /// The topic's name.
    pub fn name(&self) -> &str {
        &self.settings.name
    }

    /// Takes each event's time from its value. A delete in a table has the time of the newest row
    /// before it.
    pub fn event_time(self, time: impl Fn(&V) -> Time + Send + Sync + 'static) -> Self {
        self.timed_by(Clock::Event, Some(Arc::new(time)))
    }

    /// Uses the time at which the broker stored the record. The app starts only if the topic has
    /// `message.timestamp.type=LogAppendTime`.
    pub fn ingestion_time(self) -> Self {
        self.timed_by(Clock::Ingestion, None)
    }

    /// Uses the clock of the instance that handles the record.
    pub fn processing_time(self) -> Self {
        self.timed_by(Clock::Processing, None)
    }

    fn timed_by(mut self, clock: Clock, event_time: Option<EventTime<V>>) -> Self {
        self.settings.clock = clock;
        self.settings.follows_writers &= clock == Clock::Event;
        self.settings.is_timed_by_value = event_time.is_some();
        self.event_time = event_time;
        self
    }

    /// How far the events of one partition may be out of order. The watermark stays this far behind
    /// the newest event, and whether an event is late depends only on the events before it in its
    /// partition. One second unless set.
    pub fn disorder(mut self, disorder: Duration) -> Self {
        self.settings.time.disorder = disorder;
        self
    }

    /// The longest that an event takes to reach the topic, pauses of its producer included. While a
    /// live partition is quiet, its watermark follows the clock at this distance and the disorder,
    /// so that the last window closes. With `Duration::MAX` only events move time.
    ///
    /// Unless set, it is two minutes more than the partition's newest event took.
    ///
    /// It also replaces the second for which an operator that depends on order waits beside a quiet
    /// partition.
    pub fn max_delay(mut self, delay: Duration) -> Self {
        self.settings.time.max_delay = Some(delay);
        self
    }

    /// Lets time go on without a partition that has had nothing to read for this long, at least a
    /// second, and does not follow the clock. Events that it gets afterwards may be late.
    ///
    /// Unless set, time waits for a partition that is empty or has only old events.
    pub fn idle_after(mut self, silence: Duration) -> Self {
        self.settings.time.idle_after = Some(silence);
        self
    }

    /// An event that is further ahead of the clock is processed, but does not move the watermark.
    /// So a producer with a wrong clock makes no other events late. One second unless set.
    pub fn max_lead(mut self, lead: Duration) -> Self {
        self.settings.time.max_lead = lead;
        self
    }

    /// Takes time from the topic's events, although apps write it. Unless set, the topic has the
    /// watermark of those apps, less its disorder. Use it if other producers write the topic too.
    pub fn ignore_writers(mut self) -> Self {
        self.settings.follows_writers = false;
        self
    }

    /// Whether an app that writes this topic publishes its watermark for the apps that read it. It
    /// does unless set, which costs a small topic, and a commit each second while the app is idle.
    pub fn publish_watermark(mut self, publishes: bool) -> Self {
        self.settings.publishes_watermark = publishes;
        self
    }

    /// Lets the rows of this table go before all events that look them up, whatever their times.
    /// [`Stream::with_table`](crate::Stream::with_table) then gives old events the current value.
    ///
    /// The app fails if old events find the table empty, unless it has [`Topic::starts_empty`] too.
    pub fn load_first(mut self) -> Self {
        self.settings.is_loaded_first = true;
        self
    }

    /// States that this table really had no rows before its first record, so that it is right for
    /// older events to find none.
    ///
    /// Without this or [`Topic::load_first`], an app fails if the first event of a lookup is more
    /// than a second older than the first record of a table that it has yet to read. Without
    /// this it also fails if that event is old and finds the table empty.
    pub fn starts_empty(mut self) -> Self {
        self.settings.starts_empty = true;
        self
    }

    /// Repartitions the records by key before an operator works by key. An app does that by itself
    /// once it finds a key outside the partition that murmur2 gives for it. This call saves the
    /// change of plan where such keys are expected, as from librdkafka's default partitioner.
    pub fn repartition(mut self) -> Self {
        self.settings.is_repartitioned = true;
        self
    }

    /// Keeps the app from repartitioning this topic when keys are not where murmur2 puts them.
    /// Results are right only if each key is in one partition, and in the same one of each topic
    /// that this is joined with. A topic that the app repartitions already stays so until a reset.
    pub fn trust_partitioning(mut self) -> Self {
        self.settings.checks_keys = false;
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

    /// The same topic for a reader that keeps values. A slice would keep its whole batch in memory.
    pub(crate) fn for_keeping(&self) -> Self {
        let mut topic = self.clone();
        if std::mem::take(&mut topic.may_share) {
            topic.codec = Arc::new(codec::Copied(topic.codec));
        }
        topic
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
