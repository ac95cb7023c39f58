//! The load generator: writers and readers that keep going whatever happens to the brokers, and
//! record what they see.
//!
//! A writer sends what a [`source::Source`] gives it, and reports the outcome of each write. There
//! are two sources. A [`Load`] runs in a test's process, generates random stamped records and keeps
//! a [`History`]. The ordeal's client processes run the same writers on the rounds that the ordeal
//! orders from clients in all languages, and print the outcomes.
//!
//! Writers on the bare protocol are unary or streaming, plain or idempotent. A plain writer sends
//! each batch once and takes any failure as final; an idempotent one sends the same batch, with the
//! same sequences, until it knows what became of it. Readers follow from the first offset on, by
//! long polls or by subscription. They all use [`api`], so that a bug of the client crate cannot
//! hide one of the broker. [`client_writer`] and [`client_reader`] use the client crate.
//!
//! The writers of a [`Load`] follow a [`Pace`].

pub mod api;
mod batch;
pub mod client_reader;
pub mod client_writer;
mod generator;
#[cfg(test)]
mod model_broker;
mod pace;
mod page;
mod reader;
pub mod router;
pub mod source;
mod stream_writer;
mod unary_writer;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use highwater_client::{Client, Compression};
use highwater_kit::PATIENCE;
use highwater_proto::{Offset, PartitionIndex, TopicId, v1};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::checker::{Circumstances, FinalLog, Summary, judge};
use crate::history::{History, Ledger, ReadOutcome};
use crate::stamp::Place;
use api::Failure;
pub use batch::now_ms;
use client_reader::WholeTopicReader;
use client_writer::TopicNames;
use generator::Generator;
pub use pace::Pace;
use page::read_page;
pub use reader::ReaderKind;
use router::Router;
pub use unary_writer::write_plain;

/// Pause of a client whose request failed.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// How long stopped writers keep trying to learn the outcome of their batches.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(20);
/// How long the last reader takes empty answers: it gets them while a slow bucket is asked.
const LOADING_TIMEOUT: Duration = Duration::from_secs(20);
/// Number of the reader that reads everything at the end.
const AUDITOR: u32 = u32::MAX;

/// How a writer sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriterKind {
    /// A request at a time, each batch once.
    UnaryPlain,
    /// A request at a time, each batch until its fate is known.
    UnaryIdempotent,
    /// Many batches in flight on a stream, each once.
    StreamPlain,
    /// Up to five batches per partition in flight on a stream, each until its fate is known.
    StreamIdempotent,
}

impl WriterKind {
    /// All of them.
    pub const ALL: [Self; 4] = [
        Self::UnaryPlain,
        Self::UnaryIdempotent,
        Self::StreamPlain,
        Self::StreamIdempotent,
    ];
}

/// What writers send.
#[derive(Clone, Copy, Debug)]
pub struct Sizes {
    /// Most records in a batch.
    pub max_batch_records: u64,
    /// Most bytes of filler in a record.
    pub max_filler_bytes: usize,
}

impl Sizes {
    /// One record at a time, so that the client crate's producer fills the batches.
    pub const SINGLE_RECORDS: Self = Self {
        max_batch_records: 1,
        max_filler_bytes: 200,
    };
}

impl Default for Sizes {
    fn default() -> Self {
        Self {
            max_batch_records: 8,
            max_filler_bytes: 300,
        }
    }
}

/// What all clients of a load share.
#[derive(Debug)]
struct Shared {
    addresses: Vec<SocketAddr>,
    places: Vec<Place>,
    sizes: Sizes,
    history: Arc<History>,
    stop: watch::Receiver<bool>,
    pace: Pace,
    notes: Mutex<Notes>,
}

/// What clients met besides what the history says.
#[derive(Debug, Default)]
struct Notes {
    /// How often each reason was given.
    failures: BTreeMap<String, u64>,
    /// Things that no broker may do and the history cannot show.
    surprises: Vec<String>,
}

impl Shared {
    /// Whether the load has finished or was dropped.
    fn is_stopped(&self) -> bool {
        *self.stop.borrow() || self.stop.has_changed().is_err()
    }

    /// The partitions in groups that have one leader each whatever happens: with one broker it is
    /// that, with several each partition may be led by another.
    fn groups(&self) -> Vec<Vec<Place>> {
        match self.addresses.len() {
            1 => vec![self.places.clone()],
            _ => self.places.iter().map(|place| vec![*place]).collect(),
        }
    }

    /// Waits until a writer whose last request was at `last` may send the next.
    async fn next_turn(&self, last: Instant) {
        tokio::select! {
            () = self.pace.next_turn(last) => {}
            () = self.stopped() => {}
        }
    }

    async fn stopped(&self) {
        let mut stop = self.stop.clone();
        // An error means that the load itself is gone, which stops its clients as well.
        let _ = stop.wait_for(|stopped| *stopped).await;
    }

    fn failed(&self, failure: &Failure) {
        self.count_failure(&failure.reason);
    }

    fn count_failure(&self, reason: &str) {
        let mut notes = self.notes.lock().expect("nobody panics with the lock");
        *notes.failures.entry(reason.to_owned()).or_default() += 1;
    }

    fn surprise(&self, what: String) {
        let mut notes = self.notes.lock().expect("nobody panics with the lock");
        notes.surprises.push(what);
    }
}

/// Running writers and readers.
#[derive(Debug)]
pub struct Load {
    shared: Arc<Shared>,
    stop: watch::Sender<bool>,
    runtime: Handle,
    writers: Vec<JoinHandle<()>>,
    readers: Vec<JoinHandle<()>>,
    client_reader: Option<WholeTopicReader>,
    numbers: u32,
}

impl Load {
    /// A load without clients on some partitions of the brokers at `addresses`.
    #[must_use]
    pub fn new(
        runtime: &Handle,
        addresses: Vec<SocketAddr>,
        places: Vec<Place>,
        sizes: Sizes,
    ) -> Self {
        let (stop, stopped) = watch::channel(false);
        Self {
            shared: Arc::new(Shared {
                addresses,
                places,
                sizes,
                history: Arc::default(),
                stop: stopped,
                pace: Pace::default(),
                notes: Mutex::default(),
            }),
            stop,
            runtime: runtime.clone(),
            writers: Vec::new(),
            readers: Vec::new(),
            client_reader: None,
            numbers: 0,
        }
    }

    /// Starts a writer on all partitions of the load.
    #[must_use]
    pub fn writer(mut self, kind: WriterKind) -> Self {
        let number = self.next_number();
        let shared = Arc::clone(&self.shared);
        self.writers.push(match kind {
            WriterKind::UnaryPlain => self.runtime.spawn(async move {
                let mut generator = Generator::new(&shared, number, 0);
                write_plain(Router::new(&shared.addresses), &mut generator).await;
            }),
            WriterKind::UnaryIdempotent => self
                .runtime
                .spawn(unary_writer::write_idempotent(shared, number)),
            WriterKind::StreamPlain | WriterKind::StreamIdempotent => {
                let idempotent = kind == WriterKind::StreamIdempotent;
                self.runtime
                    .spawn(stream_writer::run(shared, number, idempotent))
            }
        });
        self
    }

    /// Starts a producer and a consumer of the client crate. All partitions of the load must belong
    /// to `topic`. [`Load::finish`] checks that the consumer received exactly their logs. Blocks.
    ///
    /// # Errors
    /// When no broker can be reached.
    pub fn client_crate(mut self, topic: &str) -> Result<Self> {
        let number = self.next_number();
        let shared = Arc::clone(&self.shared);
        let addresses: Vec<_> = shared.addresses.iter().map(ToString::to_string).collect();
        let client = self
            .runtime
            .block_on(Client::connect(&addresses.join(",")))?;
        let producer = {
            let _context = self.runtime.enter();
            client
                .producer()
                .linger(Duration::from_millis(2))
                .batch_bytes(2_000)
                .compression(Compression::Lz4)
                .build()?
        };
        let reader = WholeTopicReader::start(&self.runtime, &shared.places, &client, topic);
        self.client_reader = Some(reader);
        let mut topics = TopicNames::new();
        topics.insert(shared.places[0].topic, topic.to_owned());
        self.writers.push(self.runtime.spawn(async move {
            let mut generator = Generator::new(&shared, number, 0);
            if let Err(error) = client_writer::write(producer, &topics, &mut generator).await {
                shared.surprise(format!("writer {number}: {error}"));
            }
        }));
        Ok(self)
    }

    /// Starts a reader that follows all partitions of the load.
    #[must_use]
    pub fn reader(mut self, kind: ReaderKind) -> Self {
        let (number, shared) = (self.next_number(), self.shared.clone());
        self.readers
            .push(self.runtime.spawn(reader::run(shared, number, kind)));
        self
    }

    /// A writer of each kind and a reader of each kind.
    #[must_use]
    pub fn everything(self) -> Self {
        let load = WriterKind::ALL.into_iter().fold(self, Self::writer);
        ReaderKind::ALL.into_iter().fold(load, Self::reader)
    }

    fn next_number(&mut self) -> u32 {
        self.numbers += 1;
        self.numbers
    }

    /// What the clients saw.
    #[must_use]
    pub fn history(&self) -> &Arc<History> {
        &self.shared.history
    }

    /// How often each reason for a failure was given.
    #[must_use]
    pub fn failures(&self) -> BTreeMap<String, u64> {
        let notes = self.shared.notes.lock();
        notes.expect("nobody panics with the lock").failures.clone()
    }

    /// Waits until `records` more records are acknowledged. Blocks.
    ///
    /// # Errors
    /// When they are not within [`PATIENCE`].
    pub fn wait_for_acks(&self, records: u64) -> Result<()> {
        let wanted = self.history().note(|ledger| ledger.acked_records()) + records;
        self.wait_for(&format!("{records} more acknowledged records"), |ledger| {
            ledger.acked_records() >= wanted
        })
    }

    /// Waits until each partition has acknowledged `records` more than were sent to it so far. So
    /// each partition has a leader, and its writers have found it. Only for writers that deliver
    /// every record. Blocks.
    ///
    /// # Errors
    /// When that takes longer than [`PATIENCE`].
    pub fn wait_for_deliveries(&self, records: u64) -> Result<()> {
        let mut wanted = BTreeMap::new();
        for place in &self.shared.places {
            wanted.insert(*place, records);
        }
        self.history().note(|ledger| {
            for send in &ledger.sends {
                *wanted.entry(send.place).or_default() += send.record_count();
            }
        });
        let what = format!("{records} new records in each partition");
        self.wait_for(&what, |ledger| {
            let mut wanted = wanted.iter();
            wanted.all(|(place, count)| ledger.acked_records_of(*place) >= *count)
        })
    }

    /// Waits until the history fulfils a condition. Blocks.
    ///
    /// # Errors
    /// When it does not within [`PATIENCE`].
    pub fn wait_for(&self, what: &str, condition: impl FnMut(&Ledger) -> bool) -> Result<()> {
        let deadline = Instant::now() + PATIENCE;
        let waited = self.hurry_during(|| self.history().wait_for(what, deadline, condition));
        waited.map_err(|error| error.context(format!("failures so far: {:?}", self.failures())))
    }

    /// Has writers hurry for a moment, as they do while [`Load::wait_for`] waits.
    pub fn hurry(&self) {
        self.shared.pace.hurry();
    }

    /// Has writers hurry during a fault that takes a while, such as an orderly stop.
    pub fn hurry_during<T>(&self, action: impl FnOnce() -> T) -> T {
        self.shared.pace.hurry_during(action)
    }

    /// Stops the clients, waits until writers know what became of what they sent, and reads every
    /// partition. Blocks.
    ///
    /// # Errors
    /// When a client met something that no broker may do, or a partition cannot be read.
    pub fn finish(self) -> Result<Vec<FinalLog>> {
        self.stop.send_replace(true);
        let mut router = self
            .runtime
            .block_on(async { Router::new(&self.shared.addresses) });
        self.runtime.block_on(async {
            for client in self.writers.into_iter().chain(self.readers) {
                client.await?;
            }
            anyhow::Ok(())
        })?;
        let surprises = {
            let mut notes = self
                .shared
                .notes
                .lock()
                .expect("nobody panics with the lock");
            std::mem::take(&mut notes.surprises)
        };
        ensure!(surprises.is_empty(), "surprises: {surprises:#?}");
        self.runtime.block_on(router.ask_everybody());
        let mut finals = Vec::new();
        for place in &self.shared.places {
            let reading = read_all(&mut router, *place, &self.shared.history);
            finals.push(self.runtime.block_on(reading)?);
        }
        if let Some(reader) = self.client_reader {
            self.runtime.block_on(reader.compare_with(&finals))?;
        }
        Ok(finals)
    }

    /// Finishes, and judges what the clients saw. Blocks.
    ///
    /// # Panics
    /// When it cannot finish, or a promise was broken.
    pub fn judge(self, circumstances: &Circumstances) -> (Summary, Vec<FinalLog>) {
        println!("failures: {:?}", self.failures());
        let history = self.history().clone();
        let finals = self.finish().expect("the load finishes");
        (judge(&history, &finals, circumstances), finals)
    }
}

/// The partitions of a topic.
#[must_use]
pub fn places(topic: TopicId, partitions: u32) -> Vec<Place> {
    (0..partitions)
        .map(|partition| Place {
            topic,
            partition: PartitionIndex(partition),
        })
        .collect()
}

/// Makes a call again as long as it fails with a retriable error.
///
/// # Errors
/// The call's, if it is not retriable or lasts longer than [`PATIENCE`].
pub async fn patiently<T, F>(mut call: impl FnMut() -> F) -> Result<T, Failure>
where
    F: Future<Output = Result<T, Failure>>,
{
    let deadline = Instant::now() + PATIENCE;
    loop {
        match call().await {
            Err(failure) if failure.retriable && Instant::now() < deadline => {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            result => return result,
        }
    }
}

/// Reads a partition from its first to its last record.
///
/// # Errors
/// When no answer arrives within [`PATIENCE`], or says that something is wrong.
pub async fn read_all(router: &mut Router, place: Place, history: &History) -> Result<FinalLog> {
    let from = earliest(router, place).await?;
    read_from(router, place, from, history).await
}

/// Reads a partition from an offset to its last record.
///
/// # Errors
/// As [`read_all`].
pub async fn read_from(
    router: &mut Router,
    place: Place,
    mut from: Offset,
    history: &History,
) -> Result<FinalLog> {
    let mut deadline = Instant::now() + PATIENCE;
    let mut advanced_at = Instant::now();
    let mut log: Option<FinalLog> = None;
    loop {
        ensure!(Instant::now() < deadline, "reading {place} takes too long");
        let id = history.note(|ledger| ledger.begin_read(place, AUDITOR, from));
        let outcome = read_page(router, place, from, v1::RecordFormat::Batches, 0).await;
        history.note(|ledger| ledger.end_read(id, outcome.clone()));
        let page = match outcome {
            ReadOutcome::Records(page) => page,
            // Retention overtook the reader: begin again.
            ReadOutcome::OutOfRange => {
                (log, from) = (None, earliest(router, place).await?);
                continue;
            }
            ReadOutcome::Failed { retriable, .. } if retriable => {
                tokio::time::sleep(RETRY_PAUSE).await;
                continue;
            }
            ReadOutcome::Failed { reason, .. } => {
                anyhow::bail!("reading {place} at {from}: {reason}")
            }
        };
        let log = log.get_or_insert_with(|| FinalLog {
            place,
            log_start: from,
            high_watermark: from,
            records: Vec::new(),
        });
        deadline = Instant::now() + PATIENCE;
        log.high_watermark = page.high_watermark;
        let is_empty = page.next_offset == from;
        if !is_empty {
            advanced_at = Instant::now();
        }
        from = page.next_offset;
        log.records.extend(page.records);
        if from >= log.high_watermark || advanced_at.elapsed() > LOADING_TIMEOUT {
            return Ok(expired_dropped(log.clone(), page.log_start));
        }
        if is_empty {
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
}

/// Reads once from a partition, without waiting for anything to be there.
pub async fn read_once(router: &mut Router, place: Place, from: Offset) -> ReadOutcome {
    read_page(router, place, from, v1::RecordFormat::Batches, 0).await
}

/// Asks for the first offset that a partition holds until there is an answer.
async fn earliest(router: &mut Router, place: Place) -> Result<Offset, Failure> {
    let deadline = Instant::now() + PATIENCE;
    loop {
        match router.earliest(place).await {
            Err(failure) if failure.retriable && Instant::now() < deadline => {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            result => return result,
        }
    }
}

/// The log without what expired while it was read.
fn expired_dropped(mut log: FinalLog, log_start: Offset) -> FinalLog {
    log.log_start = log.log_start.max(log_start);
    log.records.retain(|record| record.offset >= log.log_start);
    log
}

#[cfg(test)]
mod tests;
