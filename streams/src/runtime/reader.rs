//! Reads the rows of a table from outside its tasks.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use highwater_client::{
    BatchEvent, Client, Offset, OffsetReset, StartOffset, TopicId, partition_of_key,
};
use highwater_proto::batch::Record;
use tokio::sync::Mutex;

use super::wall_clock;
use crate::error::{Error, Result};
use crate::state::{HashMap, Landmark};
use crate::task::read_records;
use crate::topic::key_bytes;
use crate::{Key, Time, Topic, Value};

/// No delete is written, compacted and dropped within this.
const MOMENT: Duration = Duration::from_secs(1);

/// Looks up rows in a topic that [`Table::to`](crate::Table::to) writes, from any instance of the
/// app or any other program.
///
/// An answer has every change that readers of committed records could see when it was asked for.
/// The first question about a partition reads all of it into memory, and later ones read what is
/// new. A topic that is created again or grows is read again.
///
/// A partition is also read again if it has lost the last record that was read of it, as after the
/// restore of a backup.
pub struct TableReader<K, V> {
    client: Client,
    topic: Topic<K, V>,
    known: Mutex<Arc<Partitions>>,
}

/// What was read of one topic with one number of partitions.
struct Partitions {
    id: TopicId,
    rows: Vec<Mutex<Option<Rows>>>,
}

impl Partitions {
    fn new(id: TopicId, count: usize) -> Arc<Self> {
        let rows = (0..count).map(|_| Mutex::default()).collect();
        Arc::new(Self { id, rows })
    }

    fn count(&self) -> u32 {
        u32::try_from(self.rows.len()).unwrap_or(u32::MAX)
    }
}

struct Rows {
    /// Shared with the questions for all rows, which decode them without the partition's lock. Only
    /// a change that comes meanwhile makes a copy.
    values: Arc<HashMap<Option<Bytes>, (u64, Bytes)>>,
    position: u64,
    last: Option<Landmark>,
    began_at: Instant,
    /// The position and the clock at the last answer, or at the beginning. An `Instant` would not
    /// count a machine's sleep.
    answered: (u64, Time),
}

impl<K: Key, V: Value> TableReader<K, V> {
    /// The topic must exist, as it does once the app has started.
    pub async fn open(client: &Client, topic: &Topic<K, V>) -> Result<Self, Error> {
        let found = client.admin().topic(topic.name()).await?;
        Ok(Self {
            client: client.clone(),
            topic: topic.clone(),
            known: Mutex::new(Partitions::new(found.id, found.partitions.len())),
        })
    }

    /// The row of a key. A null key is looked for in each partition.
    pub async fn get(&self, key: &K) -> Result<Option<V>, Error> {
        let key = key_bytes(key, &mut Vec::new()).map(Bytes::copy_from_slice);
        let partitions = self.partitions().await?;
        let count = partitions.count();
        let home = key.as_deref().map(|key| partition_of_key(key, count));
        for partition in home.map_or(0..count, |home| home..home + 1) {
            let found = self.read(&partitions, partition, |rows| {
                rows.values.get(&key).cloned()
            });
            if let Some((offset, value)) = found.await? {
                return self.decode(partition, offset, &value).await.map(Some);
            }
        }
        Ok(None)
    }

    /// All rows, in any order. Partitions are read one after the other.
    pub async fn rows(&self) -> Result<Vec<(K, V)>, Error> {
        let (partitions, mut read, mut all) = (self.partitions().await?, Vec::new(), Vec::new());
        for partition in 0..partitions.count() {
            let values = self.read(&partitions, partition, |it| Arc::clone(&it.values));
            read.push(values.await?);
        }
        for (partition, values) in (0..).zip(&read) {
            for (key, (offset, value)) in values.iter() {
                // A key that added partitions have moved leaves its old row behind.
                let home = |key: &[u8]| partition_of_key(key, partitions.count());
                let home = key.as_deref().map_or(partition, home);
                if home != partition && read[home as usize].contains_key(key) {
                    continue;
                }
                let key = K::read(key.as_deref());
                let key = key.map_err(|error| self.unreadable(partition, *offset, &error))?;
                all.push((key, self.decode(partition, *offset, value).await?));
            }
        }
        Ok(all)
    }

    async fn decode(&self, partition: u32, offset: u64, value: &Bytes) -> Result<V> {
        let codec = &self.topic.codec;
        let decoded = match codec.decode(value).map_err(|it| (it, codec.fetch(value))) {
            Ok(value) => Ok(value),
            Err((_, Some(fetch))) => fetch.await.and_then(|()| codec.decode(value)),
            Err((error, None)) => Err(error),
        };
        decoded.map_err(|error| self.unreadable(partition, offset, &error))
    }

    fn unreadable(&self, partition: u32, offset: u64, error: &crate::BoxError) -> Error {
        Error::Invalid(format!(
            "the row at offset {offset} of {}/{partition} cannot be read: {error}. Check the \
             topic's codec and its key and value types",
            self.topic.name()
        ))
    }

    /// Forgets all rows if the topic is another one now, or has grown.
    async fn partitions(&self) -> Result<Arc<Partitions>> {
        let names = [self.topic.name().to_owned()];
        let topology = self.client.admin().topology(&names).await?;
        let mut known = self.known.lock().await;
        if let Some(topic) = topology.topics.first()
            && (topic.id != known.id || topic.partitions.len() > known.rows.len())
        {
            *known = Partitions::new(topic.id, topic.partitions.len());
        }
        Ok(Arc::clone(&known))
    }

    async fn end(&self, partition: u32) -> Result<u64> {
        let (topic, admin) = (self.topic.name(), self.client.admin());
        let found = admin.find_offset(topic, partition, StartOffset::Latest);
        Ok(found.await?.offset.0)
    }

    /// A log from a backup has other records at the offsets that were read.
    async fn has(&self, partition: u32, record: Option<Landmark>) -> Result<bool> {
        let (Some(record), admin) = (record, self.client.admin()) else {
            return Ok(true);
        };
        let offset = Offset(record.offset);
        let found = admin
            .record_at(self.topic.name(), partition, offset)
            .await?;
        let is_same_time = |timestamp_ms| timestamp_ms == record.timestamp_ms;
        Ok(found.is_some_and(|it| it.offset == offset && it.timestamp_ms.is_none_or(is_same_time)))
    }

    async fn read<T>(
        &self,
        partitions: &Partitions,
        partition: u32,
        look: impl FnOnce(&Rows) -> T,
    ) -> Result<T> {
        let place = &partitions.rows[partition as usize];
        let asked_at = Instant::now();
        let known = place.lock().await.as_ref().map(|it| (it.position, it.last));
        let (position, last) = known.unwrap_or_default();
        let (end, has_last) = tokio::try_join!(self.end(partition), self.has(partition, last))?;
        let is_same_log = has_last && position <= end;
        let mut place = place.lock().await;
        place.take_if(|rows| !rows.can_go_on(asked_at, is_same_log));
        let rows = place.get_or_insert_with(Rows::new);
        let answer = (self.catch_up(rows, partition, end).await).map(|()| look(rows));
        answer.inspect_err(|_| *place = None)
    }

    async fn catch_up(&self, rows: &mut Rows, partition: u32, end: u64) -> Result<()> {
        self.read_until(rows, partition, end).await?;
        if self.may_have_missed_deletes(rows, partition).await? {
            *rows = Rows::new();
            self.read_until(rows, partition, end).await?;
        }
        rows.answered = (rows.position, wall_clock());
        Ok(())
    }

    /// Whether deletes may have expired among the records that were read since the last answer.
    async fn may_have_missed_deletes(&self, rows: &Rows, partition: u32) -> Result<bool> {
        let (from, _) = rows.answered;
        if from == rows.position || rows.has_answered_within(MOMENT) {
            return Ok(false);
        }
        let topic = self.client.admin().topic(self.topic.name()).await?;
        if from > 0 {
            let described = topic.partitions.get(partition as usize);
            return Ok(described.is_some_and(|it| it.may_miss_deletes(Offset(from))));
        }
        // A first read, which a dropped question may have begun, needs only those since it began.
        let retention = topic.configs.get("delete.retention.ms");
        let retention = retention.and_then(|ms| ms.parse().ok().map(Duration::from_millis));
        Ok(retention.is_some_and(|span| !rows.has_answered_within(span)))
    }

    /// A consumer that stayed would fetch ahead: without a limit in all, and past the next check.
    async fn read_until(&self, rows: &mut Rows, partition: u32, end: u64) -> Result<()> {
        if rows.position >= end {
            return Ok(());
        }
        let start = match rows.last {
            None => StartOffset::Earliest,
            Some(_) => StartOffset::at(rows.position),
        };
        let consumer = self.client.consumer().offset_reset(OffsetReset::Fail);
        let consumer = consumer.assign(self.topic.name(), partition, start);
        let mut consumer = consumer.build_batches().await?;
        while rows.position < end {
            rows.position = match consumer.recv_batch().await? {
                BatchEvent::AtEnd { offset, .. } => offset.0,
                BatchEvent::Batch { topic, bytes, .. } => read_records(&topic, bytes, |record| {
                    rows.apply(record);
                    Ok(())
                })?,
            };
        }
        Ok(())
    }
}

impl Rows {
    fn new() -> Self {
        Self {
            values: Arc::default(),
            position: 0,
            last: None,
            began_at: Instant::now(),
            answered: (0, wall_clock()),
        }
    }

    /// `is_same_log` is what a question has found about the rows that were known at `asked_at`. It
    /// does not apply to those that another question has begun since.
    fn can_go_on(&self, asked_at: Instant, is_same_log: bool) -> bool {
        self.began_at > asked_at || is_same_log
    }

    fn has_answered_within(&self, span: Duration) -> bool {
        let (_, at) = self.answered;
        (at..at + span).contains(&wall_clock())
    }

    fn apply(&mut self, record: Record) {
        self.last = Some(Landmark::of(&record));
        // Copies, because a slice would keep its whole batch in memory.
        let [key, value] =
            [record.key, record.value].map(|bytes| bytes.as_deref().map(Bytes::copy_from_slice));
        let values = Arc::make_mut(&mut self.values);
        match value {
            Some(value) => values.insert(key, (record.offset.0, value)),
            None => values.remove(&key),
        };
    }
}

#[cfg(test)]
mod tests {
    use highwater_broker::Broker;
    use highwater_client::{NewTopic, Record};
    use highwater_kit::in_time;

    use super::*;

    #[tokio::test]
    async fn rows_are_kept_only_while_the_log_has_the_last_record_that_was_read() {
        let broker = Broker::builder().in_memory().start().await.unwrap();
        let client = Client::connect(broker.address()).await.unwrap();
        let topic = NewTopic::new("rows").partitions(1);
        client.admin().create_topic(topic).await.unwrap();
        let producer = client.producer().build().unwrap();
        let write = async || {
            let record = Record::to("rows").key("key").value("row").timestamp_ms(7);
            producer.send(record).await.unwrap().await.unwrap();
        };
        write().await;
        let topic = Topic::<String, String>::text("rows");
        let reader = TableReader::open(&client, &topic).await.unwrap();
        reader.rows().await.unwrap();

        // As if it had read a further row, from a log that was longer or had another last record.
        // With one further offset, the log ends where the reader stands.
        for (further, timestamp_ms, rows_left) in [(0, 7, 2), (0, 8, 1), (1, 8, 1), (2, 7, 1)] {
            let partitions = reader.partitions().await.unwrap();
            let mut place = partitions.rows[0].lock().await;
            let rows = place.as_mut().unwrap();
            Arc::make_mut(&mut rows.values).insert(Some("lost".into()), (0, "row".into()));
            rows.position += further;
            rows.last.as_mut().unwrap().timestamp_ms = timestamp_ms;
            drop(place);
            write().await;
            assert_eq!(reader.rows().await.unwrap().len(), rows_left);
        }
    }

    #[tokio::test]
    async fn a_topic_that_is_created_anew_amid_a_question_is_read_from_its_start() {
        let broker = Broker::builder().in_memory().start().await.unwrap();
        let client = Client::connect(broker.address()).await.unwrap();
        // Its requests do not tell the reader's client of the new topic.
        let other = Client::connect(broker.address()).await.unwrap();
        let create_with = async |key: &'static str, timestamp_ms: i64| {
            let topic = NewTopic::new("rows").partitions(1);
            other.admin().create_topic(topic).await.unwrap();
            let producer = other.producer().build().unwrap();
            let record = Record::to("rows").key(key).value("row");
            let sent = producer.send(record.timestamp_ms(timestamp_ms)).await;
            sent.unwrap().await.unwrap();
        };
        create_with("old", 7).await;
        let topic = Topic::<String, String>::text("rows");
        let reader = TableReader::open(&client, &topic).await.unwrap();
        assert_eq!(reader.rows().await.unwrap().len(), 1);

        let partitions = reader.partitions().await.unwrap();
        other.admin().delete_topic("rows", None).await.unwrap();
        create_with("new", 8).await;
        let keys = reader.read(&partitions, 0, |it| {
            Vec::from_iter(it.values.keys().cloned())
        });
        assert_eq!(keys.await.unwrap(), [Some(Bytes::from("new"))]);
    }

    #[tokio::test]
    async fn a_row_goes_although_its_delete_has_expired_between_two_questions() {
        let broker = Broker::builder().in_memory().configure(|config| {
            config.compaction.check_ms = 50;
            config.compaction.active_segment_ms = 1;
        });
        let broker = broker.start().await.unwrap();
        let client = Client::connect(broker.address()).await.unwrap();
        let topic = NewTopic::new("rows").partitions(1);
        let topic = topic.config("cleanup.policy", "compact");
        let topic = topic.config("min.cleanable.dirty.ratio", 0);
        let topic = topic.config("delete.retention.ms", 0);
        client.admin().create_topic(topic).await.unwrap();
        let producer = client.producer().build().unwrap();
        let write = async |record| producer.send(record).await.unwrap().await.unwrap().offset;
        let row = |key| Record::to("rows").key(key).value("row");
        write(row("deleted")).await;
        write(row("last")).await;
        let topic = Topic::<String, String>::text("rows");
        let open = async || {
            let reader = TableReader::open(&client, &topic).await.unwrap();
            assert_eq!(reader.rows().await.unwrap().len(), 2);
            reader
        };
        // The second is as if its first question was dropped.
        let readers = [(open().await, 2), (open().await, 0)];

        let delete = Offset(write(Record::to("rows").key("deleted")).await);
        write(row("later")).await;
        let is_gone = async || {
            let found = client.admin().record_at("rows", 0, delete).await.unwrap();
            found.is_some_and(|it| it.offset > delete)
        };
        in_time(async { while !is_gone().await {} }).await;
        for (reader, position) in readers {
            let partitions = reader.partitions().await.unwrap();
            let mut place = partitions.rows[0].lock().await;
            place.as_mut().unwrap().answered = (position, wall_clock() - MOMENT);
            drop(place);
            assert_eq!(reader.get(&"deleted".into()).await.unwrap(), None);
        }
    }
}
