//! `highwater produce`: the lines of stdin, or of a file, become records.

mod limits;
mod outcome;

use std::collections::VecDeque;
use std::path::PathBuf;
use std::pin::pin;

use bytes::Bytes;
use clap::{Args, ValueEnum, ValueHint};
use futures::FutureExt;
use highwater_client::{
    Acks, Admin, Client, Compression, Delivery, Header, Producer, ProducerBuilder, Reason,
};
use highwater_formats::InputRecord;
use highwater_formats::input::{Chunk, InputOptions, Misuse};
use highwater_formats::schemas::{Encoding, SchemaOptions};
use highwater_terminal::{Progress, counted, parse_partition};
use tokio::sync::mpsc;

use self::limits::{LimitConfigs, TopicLimits};
use self::outcome::{Counts, Refusal};
use crate::broker_watch;
use crate::early_timestamps::EarlyTimestamps;
use crate::input::Input;
use highwater_commands::context::{CommandContext, explain_topic};
use highwater_commands::exit_status::ExitStatus;
use highwater_commands::explain::explain;
use highwater_commands::failure::Failure;
use highwater_commands::interrupts::Interrupts;
use highwater_commands::ownership::Ownership;
use highwater_commands::{pair, positions, topic_names};

/// The highest `max.message.bytes` that a topic can have.
pub(super) const BATCH_BYTES_MAX: usize = 16 << 20;
/// Records above this size have a batch of their own, and may be too large for the topic.
const LARGE_RECORD_BYTES: usize = 128 << 10;

/// Options of `highwater produce`.
#[derive(Debug, Args)]
#[command(after_help = "\
With --format json, csv or tsv, the input can be the output of `consume`, or any objects or rows.

Examples:
  # Send one record with a key and a header
  echo hello | highwater produce greetings -k me -H lang:en
  # Send each line of a file as a record
  highwater produce flights flights.log
  # Use the text before the first tab as the key
  highwater produce flights -K '\\t' < keyed.tsv
  # Send each row or object as a JSON value
  highwater produce flights flights.csv --format csv --key-column carrier
  highwater produce readings --format json --objects values < readings.json
  # Encode JSON or CSV with a schema from the registry
  highwater produce orders --schema orders-value < orders.jsonl
  highwater produce orders orders.csv --format csv --schema orders-value
  # Load a dump that `consume --format json` has written
  highwater produce orders dump.jsonl --format json")]
pub(crate) struct Options {
    /// Name of the topic
    #[arg(value_name = "TOPIC", add = topic_names::completer())]
    topic: String,

    /// File to read; - for stdin [default: stdin]
    #[arg(value_name = "FILE", value_hint = ValueHint::FilePath)]
    file: Option<PathBuf>,

    #[command(flatten)]
    input: InputOptions,

    #[command(flatten)]
    schemas: SchemaOptions,

    /// Add a header to all records; may be repeated
    #[arg(
        short = 'H',
        long = "header",
        value_name = "NAME:VALUE",
        value_parser = pair::parse_header
    )]
    headers: Vec<(String, String)>,

    /// Send to this partition [default: chosen by key; records without a key go to another
    /// partition after each batch]
    #[arg(short, long, allow_hyphen_values = true, value_parser = parse_partition)]
    #[arg(conflicts_with = "keep_partitions")]
    partition: Option<u32>,

    /// Compression codec for batches
    #[arg(short = 'z', long, value_name = "CODEC", default_value = "none")]
    compression: Codec,

    /// When a record is acknowledged. With less than quorum, records can be lost or stored twice
    #[arg(
        long,
        value_name = "WHEN",
        default_value = "quorum",
        allow_negative_numbers = true
    )]
    acks: When,

    #[command(flatten)]
    ownership: Ownership,
}

/// When a record counts as acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum When {
    /// On disk on a majority of the replicas
    #[value(aliases = ["all", "-1"])]
    Quorum,
    /// On the leader's disk
    #[value(alias = "1")]
    Leader,
    /// Received by the leader
    #[value(alias = "0")]
    None,
}

impl From<When> for Acks {
    fn from(when: When) -> Self {
        match when {
            When::Quorum => Self::Quorum,
            When::Leader => Self::Leader,
            When::None => Self::None,
        }
    }
}

/// Compressions, as they are called on the command line.
#[derive(Debug, Clone, Copy, ValueEnum)]
pub(super) enum Codec {
    None,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

impl From<Codec> for Compression {
    fn from(codec: Codec) -> Self {
        match codec {
            Codec::None => Self::None,
            Codec::Gzip => Self::Gzip,
            Codec::Snappy => Self::Snappy,
            Codec::Lz4 => Self::Lz4,
            Codec::Zstd => Self::Zstd,
        }
    }
}

/// Sends the lines.
pub(crate) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    let what = format!("cannot produce to topic \"{}\"", options.topic);
    options.input.check(context.format).map_err(misused)?;
    let input = Input::open(options.file.as_deref())?;
    let client = context.connect(&what).await?;
    let admin = client.admin();
    let wanted = options.partition.as_slice();
    let partitions = positions::partitions(&admin, &what, &options.topic, wanted, "write").await?;
    let encoding = fetch_encoding(&client, &options.schemas, &what, context).await?;
    let producer = (options.producer(&client).build()).map_err(|error| explain(&what, &error))?;
    note_how_input_is_read(&options, &input, context);
    let progress = input.progress();
    let input_name = input.name().to_owned();
    let chunks = start_reading(&options, input, encoding, &admin, &partitions, context).await?;
    let interrupts = Interrupts::listen()?;

    let counts = Counts::after(options.input.skip_records);
    let mut sending = Sending {
        producer,
        topic: &options.topic,
        partition: options.partition,
        headers: options.headers(),
        chunk_ends: VecDeque::new(),
        largest_bytes: LARGE_RECORD_BYTES,
        unacknowledged: VecDeque::new(),
        counts: &counts,
        progress: &progress,
        early: EarlyTimestamps::default(),
        is_sent_whole: false,
    };
    let activity = || counts.activity();
    let ending = tokio::select! {
        ending = sending.run(chunks, interrupts, context) => ending,
        never = broker_watch::keep(context, &client, &options.topic, &progress, activity) => {
            match never {}
        }
    };
    progress.finish();
    let (refusal, interrupted) = match ending {
        Ending::Complete => (None, None),
        Ending::Refused(refusal) => (Some(refusal), None),
        Ending::Interrupted(status) => (None, Some(status)),
    };
    let acknowledged = counted(counts.acknowledged.get(), "record");
    if counts.acknowledged.get() > 0 || refusal.is_none() {
        context.note(&format!("{acknowledged} produced"));
    }
    if let Some(note) = sending.early.note() {
        context.note(&note);
    }
    if let Some(status) = interrupted {
        context.note(&counts.where_it_stopped(sending.is_sent_whole));
        context.end_with(status);
    }
    match refusal {
        None => Ok(()),
        Some(Refusal::Record(_, error)) if error.reason() == Reason::UnknownTopicOrPartition => {
            Err(explain_topic(&admin, what, &options.topic, &error).await)
        }
        Some(refusal) => Err(refusal.explain(what, &input_name, &options.topic, &counts)),
    }
}

/// `partitions` are all that the topic has, unless `--partition` is given.
async fn start_reading(
    options: &Options,
    input: Input,
    encoding: Encoding,
    admin: &Admin,
    partitions: &[u32],
    context: &CommandContext,
) -> Result<mpsc::Receiver<Chunk>, Failure> {
    let mut limits = TopicLimits {
        topic: options.topic.clone(),
        partitions: partitions.len(),
        compression: options.compression.into(),
        headers: options.headers(),
        configs: LimitConfigs::default(),
    };
    if input.is_file() {
        limits.configs = LimitConfigs::of(admin, &options.topic).await;
    }
    let reading = (options.input.clone()).for_json(options.schemas.schema.is_some());
    let check = move |record: &InputRecord| limits.check(record);
    input.read_ahead(reading, context.format, encoding, check)
}

/// Fetches the schemas that the options name, and passes their warning on to the user.
pub(super) async fn fetch_encoding(
    client: &Client,
    options: &SchemaOptions,
    what: &str,
    context: &CommandContext,
) -> Result<Encoding, Failure> {
    let encoding = Encoding::new(&client.schemas(), options).await;
    let encoding = encoding.map_err(|error| explain(what, &error))?;
    if let Some(warning) = encoding.warning() {
        context.note(&warning);
    }
    Ok(encoding)
}

fn note_how_input_is_read(options: &Options, input: &Input, context: &CommandContext) {
    if input.is_typed() {
        context.note("reading records from the terminal, one per line; Ctrl-D ends them");
    }
    // With a schema, a header row is refused.
    if let Some(extension) = input.table_extension()
        && options.input.sends_whole_lines(context.format)
        && options.schemas.schema.is_none()
    {
        context.note(&format!(
            "each line is sent as it is, including a header row; to read rows and columns, add \
             --format {extension}"
        ));
    }
}

fn misused(Misuse { why, remedy }: Misuse) -> Failure {
    Failure::misuse("cannot read records", why).remedy(remedy)
}

impl Options {
    fn producer(&self, client: &Client) -> ProducerBuilder {
        (self.ownership.producer(client))
            .max_batch_bytes(BATCH_BYTES_MAX)
            .compression(self.compression.into())
            .acks(self.acks.into())
            .enable_idempotence(self.acks == When::Quorum)
    }

    fn headers(&self) -> Vec<Header> {
        self.headers
            .iter()
            .map(|(name, value)| Header {
                key: name.clone(),
                value: Some(Bytes::copy_from_slice(value.as_bytes())),
            })
            .collect()
    }
}

/// How producing ended.
#[derive(Debug)]
enum Ending {
    /// Every line is stored.
    Complete,
    /// With the refusal of the first line that was refused.
    Refused(Refusal),
    /// By the user; nothing was refused.
    Interrupted(ExitStatus),
}

/// Lines on their way to a topic.
struct Sending<'a> {
    producer: Producer,
    topic: &'a str,
    partition: Option<u32>,
    /// For all records, before their own.
    headers: Vec<Header>,
    /// For each chunk that is not stored yet: the records up to its end, and its bytes of input.
    chunk_ends: VecDeque<(u64, u64)>,
    /// The size up to which the topic is taken to accept records.
    largest_bytes: usize,
    /// Deliveries that are not known to be over, with the numbers of their lines, which ascend.
    unacknowledged: VecDeque<(u64, Delivery)>,
    counts: &'a Counts,
    progress: &'a Progress,
    early: EarlyTimestamps,
    /// Whether the input came to its end.
    is_sent_whole: bool,
}

impl Sending<'_> {
    /// Sends lines until the end, the first known refusal or an interrupt, then waits for the
    /// records in flight. The first interrupt never abandons those; a second one does.
    async fn run(
        &mut self,
        chunks: mpsc::Receiver<Chunk>,
        mut interrupts: Interrupts,
        context: &CommandContext,
    ) -> Ending {
        let (counts, progress) = (self.counts, self.progress);
        let tell = || {
            let outstanding = counts.outstanding();
            if outstanding > 0 {
                let outstanding = counted(outstanding, "record");
                let note = format!(
                    "interrupted: waiting for the acknowledgement of {outstanding}; Ctrl-C again \
                     does not wait"
                );
                progress.aside(|| context.note(&note));
            }
        };
        let (sent, mut interrupted) = tokio::select! {
            sent = self.send(chunks, context) => (sent, None),
            status = interrupts.next() => {
                tell();
                (Ok(()), Some(status))
            }
        };
        let mut finishing = pin!(self.finish());
        let finished = loop {
            tokio::select! {
                finished = &mut finishing => break finished,
                status = interrupts.next() => {
                    if interrupted.replace(status).is_some() {
                        break Ok(());
                    }
                    tell();
                }
            }
        };
        let first_refusal = [sent, finished]
            .into_iter()
            .filter_map(Result::err)
            .min_by_key(Refusal::line);
        match (first_refusal, interrupted) {
            (Some(refusal), _) => Ending::Refused(refusal),
            (None, Some(status)) => Ending::Interrupted(status),
            (None, None) => Ending::Complete,
        }
    }

    async fn send(
        &mut self,
        mut chunks: mpsc::Receiver<Chunk>,
        context: &CommandContext,
    ) -> Result<(), Refusal> {
        loop {
            let chunk = tokio::select! {
                biased;
                refusal = self.next_refusal() => return Err(refusal),
                chunk = chunks.recv() => chunk,
            };
            let Some(chunk) = chunk else {
                self.is_sent_whole = true;
                return Ok(());
            };
            for note in &chunk.notes {
                self.progress.aside(|| context.note(note));
            }
            let end = self.counts.sent.get() + chunk.records.len() as u64;
            self.chunk_ends.push_back((end, chunk.bytes));
            for (line, record) in chunk.records {
                self.send_record(line, record).await?;
            }
            if let Some(error) = chunk.error {
                return Err(Refusal::Input(error));
            }
        }
    }

    async fn send_record(&mut self, line: u64, mut record: InputRecord) -> Result<(), Refusal> {
        self.early.look_at(line, record.timestamp_ms);
        record.partition = record.partition.or(self.partition);
        if !self.headers.is_empty() {
            record.headers.splice(..0, self.headers.iter().cloned());
        }
        let sent = self.producer.send(record.to_topic(self.topic)).await;
        let delivery = sent.map_err(|error| Refusal::Record(line, error))?;
        self.unacknowledged.push_back((line, delivery));
        self.counts.count_sent(line);
        if record.bytes() <= self.largest_bytes {
            return Ok(());
        }
        // If the topic refuses it, nothing after it is stored, and the user can continue here.
        self.largest_bytes = record.bytes();
        self.settle().await.map_or(Ok(()), Err)
    }

    /// Waits for the acknowledgements in the order of the lines, until one is refused; forever if
    /// none is.
    async fn next_refusal(&mut self) -> Refusal {
        match self.settle().await {
            Some(refusal) => refusal,
            None => std::future::pending().await,
        }
    }

    /// The same, but ends when there is nothing more to wait for.
    async fn settle(&mut self) -> Option<Refusal> {
        while let Some((line, delivery)) = self.unacknowledged.front_mut() {
            let (line, result) = (*line, delivery.await);
            self.unacknowledged.pop_front();
            self.counts.count_answer(&result);
            if let Err(error) = result {
                return Some(Refusal::Record(line, error));
            }
            let stored = self.counts.acknowledged.get();
            while let Some((_, bytes)) = self.chunk_ends.pop_front_if(|(end, _)| *end <= stored) {
                self.progress.advance(bytes);
            }
        }
        None
    }

    /// Waits until everything sent is acknowledged or refused; returns the first refusal.
    async fn finish(&mut self) -> Result<(), Refusal> {
        // One poll is enough: it sends the buffered records, and the deliveries report the results.
        let _ = self.producer.flush().now_or_never();
        let mut first_refusal = None;
        while let Some(refusal) = self.settle().await {
            first_refusal.get_or_insert(refusal);
        }
        first_refusal.map_or(Ok(()), Err)
    }
}
