//! Moves records in transactions, each of which also commits the offsets of its input.
//!
//! A broker that refuses a transaction does not say which record was at fault. So the transactions
//! are halved until the refused one has a single record.

use std::cell::Cell;
use std::time::Duration;

use highwater_client::{
    ConsumedRecord, DEAD_LETTER_PREFIX, Error, GroupConsumer, Header, Reason, Record,
};
use highwater_commands::context::tell;
use highwater_commands::explain::{explain, explain_for_topic};
use highwater_commands::failure::Failure;
use highwater_terminal::{Progress, counted};
use tokio::time::{sleep, timeout};

use super::topics::{Topic, Topics};
use super::transform::{Outcome, Transform};
use crate::command::printing::SKIP_DELETED;
use crate::group_backlog::Backlog;

/// The input of one transaction.
const MAX_RECORDS: u64 = 1 << 14;
const MAX_BYTES: usize = 4 << 20;
/// How long to wait for a record before looking at the end, the topics and interrupts.
const IDLE: Duration = Duration::from_millis(250);
/// How long to wait before asking the schema registry again.
const REGISTRY_PAUSE: Duration = Duration::from_secs(1);
/// How long leaving the group may take. Otherwise the member's session expires.
const LEAVE_TIME: Duration = Duration::from_secs(5);

/// What has been committed, or what one transaction holds.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Counts {
    read: u64,
    copied: u64,
    tombstones: u64,
    dead_letters: u64,
}

impl Counts {
    fn add(&mut self, other: Self) {
        self.read += other.read;
        self.copied += other.copied;
        self.tombstones += other.tombstones;
        self.dead_letters += other.dead_letters;
    }

    pub(super) fn summary(self) -> String {
        let read = counted(self.read, "record");
        let mut parts = vec![format!("{read} read, {} copied", self.copied)];
        if self.tombstones > 0 {
            parts.push(counted(self.tombstones, "tombstone"));
        }
        if self.dead_letters > 0 {
            parts.push(counted(self.dead_letters, "dead letter"));
        }
        parts.join(", ")
    }
}

/// A record to write.
struct Output<'a> {
    topic: &'a Topic<'a>,
    record: ConsumedRecord,
    /// Follow the record's own headers.
    extra_headers: Vec<Header>,
}

impl Output<'_> {
    fn to_record(&self) -> Record<'_> {
        let record = Record::to(self.topic.name).copy_of(&self.record);
        let record = record.headers(&self.extra_headers);
        match self.record.key {
            Some(_) => record,
            None => record.partition(self.topic.partition_for(self.record.partition)),
        }
    }
}

/// The contents of one transaction.
#[derive(Default)]
struct Batch<'a> {
    outputs: Vec<Output<'a>>,
    counts: Counts,
    /// Of the inputs and the outputs.
    bytes: usize,
    last_input: Option<ConsumedRecord>,
    /// The bad record after this batch, which ends the copy once the batch is committed.
    failure: Option<Failure>,
}

impl<'a> Batch<'a> {
    fn push(&mut self, topic: &'a Topic<'a>, record: ConsumedRecord, extra_headers: Vec<Header>) {
        self.bytes += size(&record);
        self.outputs.push(Output {
            topic,
            record,
            extra_headers,
        });
    }
}

fn size(record: &ConsumedRecord) -> usize {
    let parts = [&record.key, &record.value].into_iter().flatten();
    parts.map(|bytes| bytes.len()).sum::<usize>() + record.headers.encoded_bytes()
}

/// One process of a copy.
pub(super) struct Copier<'a> {
    consumer: GroupConsumer,
    topics: &'a Topics<'a>,
    transform: &'a Transform,
    progress: &'a Progress,
    pub(super) counts: Counts,
    /// The most input records of the next transaction.
    limit: u64,
    /// So many of the next input records include one that the destination refuses.
    suspects: u64,
}

impl<'a> Copier<'a> {
    pub(super) fn new(
        consumer: GroupConsumer,
        topics: &'a Topics<'a>,
        transform: &'a Transform,
        progress: &'a Progress,
    ) -> Self {
        Self {
            consumer,
            topics,
            transform,
            progress,
            counts: Counts::default(),
            limit: MAX_RECORDS,
            suspects: 0,
        }
    }

    /// Copies until `backlog` is read, if there is one, or until `is_stopping` is set.
    pub(super) async fn run(
        &mut self,
        mut backlog: Option<Backlog<'_>>,
        is_stopping: &Cell<bool>,
    ) -> Result<(), Failure> {
        while !is_stopping.get() {
            if let Some(backlog) = &mut backlog {
                let is_read = backlog.is_read(&self.consumer).await;
                if is_read.map_err(|error| self.explain_reading(&error))? {
                    return self.commit(Batch::default()).await;
                }
            }
            let mut batch = Batch::default();
            let mut gathered = Ok(());
            if let Ok(first) = timeout(IDLE, self.consumer.recv()).await {
                gathered = self.gather(first, &mut batch).await;
            }
            // Also without a record: the positions may have passed markers and aborted records,
            // and other members may be waiting for the group to reach the end.
            self.commit(batch).await?;
            gathered.map_err(|error| self.explain_reading(&error))?;
            if backlog.is_none() {
                for note in self.transform.take_new_notes() {
                    self.tell(&note);
                }
            }
            self.progress.draw(self.counts.summary());
        }
        Ok(())
    }

    /// Leaves the group, so that the next process need not wait for this one's session to expire.
    pub(super) async fn leave(self) {
        // Closing commits nothing here, so its failure loses nothing.
        drop(timeout(LEAVE_TIME, self.consumer.close()).await);
    }

    /// Transforms `first`, and the records after it that have been fetched already. After an error,
    /// `batch` has the records before it.
    async fn gather(
        &mut self,
        first: Result<ConsumedRecord, Error>,
        batch: &mut Batch<'a>,
    ) -> Result<(), Error> {
        let mut next = Some(first?);
        while let Some(record) = next {
            if let Err(failure) = self.add(&record, batch).await {
                self.consumer.put_back(&record);
                batch.failure = Some(failure);
                break;
            }
            batch.counts.read += 1;
            batch.bytes += size(&record);
            batch.last_input = Some(record);
            if batch.counts.read >= self.limit || batch.bytes >= MAX_BYTES {
                break;
            }
            next = self.consumer.try_recv()?;
        }
        Ok(())
    }

    async fn add(&self, record: &ConsumedRecord, batch: &mut Batch<'a>) -> Result<(), Failure> {
        let destination = &self.topics.destination;
        match self.outcome(record).await? {
            Outcome::Skip => {}
            Outcome::Copy(output) => {
                batch.counts.copied += 1;
                batch.push(destination, output, Vec::new());
            }
            Outcome::Tombstone(output) => {
                batch.counts.tombstones += 1;
                batch.push(destination, output, Vec::new());
            }
            Outcome::Bad(why) => self.add_dead_letter(record, &why, batch)?,
        }
        Ok(())
    }

    /// Waits for the registry, because a record must not be judged without its schema.
    async fn outcome(&self, record: &ConsumedRecord) -> Result<Outcome, Failure> {
        let mut has_told = false;
        loop {
            match self.transform.apply(record).await {
                Ok(outcome) => return Ok(outcome),
                Err(error) if !error.is_retriable() => {
                    return Err(explain(self.topics.what, &error));
                }
                Err(_) if has_told => {}
                Err(error) => self.tell(&format!("waiting for the schema registry: {error}")),
            }
            has_told = true;
            sleep(REGISTRY_PAUSE).await;
        }
    }

    /// Fails if the copy has no topic for dead letters.
    fn add_dead_letter(
        &self,
        record: &ConsumedRecord,
        why: &str,
        batch: &mut Batch<'a>,
    ) -> Result<(), Failure> {
        let Some(topic) = &self.topics.dead_letters else {
            let failure = self.bad_record(record, why);
            return Err(failure.remedy("to go on past such records: --dead-letter TOPIC"));
        };
        let headers = [
            ("topic", record.topic.to_string()),
            ("partition", record.partition.to_string()),
            ("offset", record.offset.to_string()),
            ("group", self.topics.group.clone()),
            ("message", why.to_owned()),
        ];
        let headers =
            headers.map(|(name, value)| Header::new(format!("{DEAD_LETTER_PREFIX}{name}"), value));
        batch.counts.dead_letters += 1;
        batch.push(topic, record.clone(), headers.into());
        Ok(())
    }

    /// Commits a batch. Input that is not committed is received again.
    async fn commit(&mut self, mut batch: Batch<'a>) -> Result<(), Failure> {
        self.topics.check_unchanged().await?;
        if batch.counts.read == 0 && !self.consumer.has_uncommitted() {
            return batch.failure.map_or(Ok(()), Err);
        }
        loop {
            let records = batch.outputs.iter().map(Output::to_record);
            match self.consumer.commit_and_produce(records).await {
                Ok(true) => break,
                // A rebalance or a failover. A bad record comes again, here or at another member.
                Ok(false) => return Ok(()),
                Err(error) if !is_about_a_record(&error) => {
                    self.topics.check_unchanged().await?;
                    return Err(self.explain_writing(&error));
                }
                Err(_) if batch.counts.read > 1 => {
                    self.suspects = batch.counts.read;
                    self.limit = batch.counts.read / 2;
                    return Ok(());
                }
                Err(error) => batch = self.replace_refused(batch, &error)?,
            }
        }
        self.counts.add(batch.counts);
        self.progress.advance(batch.counts.read);
        self.suspects = self.suspects.saturating_sub(batch.counts.read);
        if self.suspects == 0 {
            self.limit = (2 * self.limit).min(MAX_RECORDS);
        }
        batch.failure.map_or(Ok(()), Err)
    }

    /// Turns a refused batch of one record into the batch of its dead letter.
    fn replace_refused(&mut self, refused: Batch<'a>, error: &Error) -> Result<Batch<'a>, Failure> {
        let (Some(record), Some(output)) = (&refused.last_input, refused.outputs.first()) else {
            return Err(self.explain_writing(error));
        };
        let why = format!(
            "topic \"{}\" refuses it: {}",
            output.topic.name,
            refusal(error)
        );
        let advise = |failure: Failure| match error.reason() {
            Reason::MessageTooLarge => failure.remedy("to compress the copies: -z zstd"),
            _ => failure,
        };
        if refused.counts.dead_letters > 0 {
            return Err(advise(self.bad_record(record, &why)));
        }
        let mut batch = Batch::default();
        self.add_dead_letter(record, &why, &mut batch)
            .map_err(advise)?;
        batch.counts.read = 1;
        batch.last_input = refused.last_input;
        batch.failure = refused.failure;
        self.suspects = 0;
        Ok(batch)
    }

    fn bad_record(&self, record: &ConsumedRecord, why: &str) -> Failure {
        let ConsumedRecord {
            topic,
            partition,
            offset,
            ..
        } = record;
        let why = format!("stopped at offset {offset} of partition {partition}, because {why}");
        Failure::new(self.topics.what, why)
            .because(Reason::InvalidRecord)
            .remedy(format!(
                "to see the record: highwater consume {topic} -p {partition} -o {offset} -n 1"
            ))
    }

    fn explain_reading(&self, error: &Error) -> Failure {
        let failure = explain_for_topic(self.topics.what, self.topics.source.name, error);
        if error.reason() == Reason::OffsetOutOfRange {
            return failure.remedy(SKIP_DELETED);
        }
        failure
    }

    fn explain_writing(&self, error: &Error) -> Failure {
        explain_for_topic(self.topics.what, self.topics.destination.name, cause(error))
    }

    fn tell(&self, note: &str) {
        self.progress.aside(|| tell(&format!("{note}\n")));
    }
}

/// Whether a topic has refused a record for its contents, and so might take the other records.
fn is_about_a_record(error: &Error) -> bool {
    let is_refusal = matches!(
        error.reason(),
        Reason::InvalidRecord | Reason::InvalidTimestamp | Reason::MessageTooLarge
    );
    is_refusal && error.is_definite()
}

/// The error behind an aborted transaction.
fn cause(error: &Error) -> &Error {
    match error {
        Error::Aborted(cause) => cause,
        _ => error,
    }
}

/// The broker's own words, if it is the broker that has refused.
fn refusal(error: &Error) -> String {
    match cause(error) {
        Error::Delivery { source, .. } => source.to_string(),
        cause => cause.to_string(),
    }
}
