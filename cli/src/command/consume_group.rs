//! `highwater consume -g`: records of this process's share of a topic, as a member of a consumer
//! group. `consume --queue` prints in the same way, from another [`Source`].
//!
//! A record is committed once the reader of stdout is done with it, as far as one can know:
//! [`reader`] has the rule.

mod reader;
mod writer;

use std::cell::RefCell;
use std::io;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use highwater_client::{
    Client, ConsumedRecord, Error as ClientError, GroupConsumer, Header, Isolation, OffsetReset,
    Reason, Rebalance,
};
use highwater_formats::filtering::RecordFilter;
use highwater_formats::printer::{Form, Printer};
use highwater_formats::schemas::Decoding;
use tokio::time::{sleep, timeout};

use self::reader::Reader;
use self::writer::Writer;
use super::printing::{check_printable, decode, explain_reading, print_record, tell_of_skipped};
use crate::group_backlog::Backlog;
use highwater_commands::context::{CommandContext, tell};
use highwater_commands::explain::explain;
use highwater_commands::failure::Failure;
use highwater_commands::interrupts::Interrupts;
use highwater_commands::offset_spec::OffsetSpec;
use highwater_commands::output_pipe::reader_gone;

/// What is read, and how.
pub(super) struct Job<'a> {
    pub(super) group: &'a str,
    pub(super) client_id: &'a str,
    pub(super) topic: &'a str,
    /// Where to start in partitions without a committed offset.
    pub(super) offset: OffsetSpec,
    /// Stop after this many records.
    pub(super) count: Option<u64>,
    /// Stop when the group has read what is there now.
    pub(super) exits_at_end: bool,
    pub(super) rack: Option<&'a str>,
    pub(super) isolation: Isolation,
    /// Whether to step over batches that cannot be read.
    pub(super) skips_unreadable: bool,
    /// Whether to step over records that were deleted before they were read.
    pub(super) skips_deleted: bool,
    pub(super) form: Form,
    pub(super) decoding: Option<Decoding>,
    /// Records that do not pass are committed without being printed. A queue has no filter.
    pub(super) filter: Option<RecordFilter>,
}

/// The size of one write, if enough records are ready.
const BATCH_BYTES: usize = 64 * 1024;
/// The most records between two writes, so that a filter that passes few does not hold them back.
const BATCH_RECORDS: usize = 1 << 16;
/// How often to check the pipe reader's progress while records are outstanding.
const LOOK_INTERVAL: Duration = Duration::from_millis(200);
/// How long to wait for the reader to take the last requested records. Most readers take them at
/// once; the wait detects a reader that exits without them.
const FETCH_TIME: Duration = Duration::from_secs(1);
/// How long an interrupted command waits for its current write. Only a stalled reader needs longer.
const FINISH_TIME: Duration = Duration::from_secs(1);

/// Why printing ended.
enum End {
    /// As many records as were asked for are written, and the reader is there, or has them all.
    Complete,
    /// The reader closed the pipe.
    ReaderGone,
    /// A signal asked the process to end.
    Interrupted,
}

/// Why printing failed.
enum Error {
    Read(Box<ClientError>),
    Write(io::Error),
    Unprintable(Failure),
}

impl From<ClientError> for Error {
    fn from(error: ClientError) -> Self {
        Self::Read(Box::new(error))
    }
}

/// Where records come from, and who hears that they are done.
pub(super) trait Source {
    /// Waits for the next record. Dropping the future loses nothing.
    async fn recv(&mut self) -> Result<ConsumedRecord, ClientError>;

    /// The next record, if it is ready.
    fn try_recv(&mut self) -> Result<Option<ConsumedRecord>, ClientError>;

    /// Without a filter, records are done in the order in which they came.
    fn done(&mut self, record: &ConsumedRecord);

    /// Whether [`Source::is_at_end`] is worth asking while no record comes.
    fn has_end(&self) -> bool;

    async fn is_at_end(&mut self) -> Result<bool, ClientError>;

    /// Leaves the group. The records that are not done come again.
    async fn close(self) -> Result<(), ClientError>;
}

/// A member of a consumer group.
struct Member<'a> {
    consumer: GroupConsumer,
    backlog: Option<Backlog<'a>>,
    is_leaving: Arc<AtomicBool>,
}

impl Source for Member<'_> {
    async fn recv(&mut self) -> Result<ConsumedRecord, ClientError> {
        self.consumer.recv().await
    }

    fn try_recv(&mut self) -> Result<Option<ConsumedRecord>, ClientError> {
        self.consumer.try_recv()
    }

    fn done(&mut self, record: &ConsumedRecord) {
        self.consumer.done(record);
    }

    fn has_end(&self) -> bool {
        self.backlog.is_some()
    }

    async fn is_at_end(&mut self) -> Result<bool, ClientError> {
        match &mut self.backlog {
            Some(backlog) => backlog.is_read(&self.consumer).await,
            None => Ok(false),
        }
    }

    async fn close(self) -> Result<(), ClientError> {
        // Do not report the revocations caused by the command's own exit.
        self.is_leaving.store(true, Ordering::Relaxed);
        // Closing commits the processed records, and spares other members the session timeout.
        self.consumer.close().await
    }
}

/// Joins the group, and prints its records.
pub(super) async fn run(
    job: Job<'_>,
    what: &str,
    client: &Client,
    context: &CommandContext,
) -> Result<(), Failure> {
    let mut backlog = None;
    if job.exits_at_end {
        let admin = client.admin().isolation(job.isolation);
        backlog = Some(Backlog::find(admin, job.group, job.topic, job.offset, what).await?);
    }
    let is_leaving = Arc::new(AtomicBool::new(false));
    let member = Member {
        consumer: join(&job, what, client, Arc::clone(&is_leaving)).await?,
        backlog,
        is_leaving,
    };
    let (topic, group) = (job.topic, job.group);
    let drained = drain(member, job, what, context).await;
    drained.map_err(|failure| match failure.cause().reason {
        Reason::GroupIdNotFound => failure.remedy(format!(
            "to read as a worker of a share group: highwater consume {topic} --queue {group}"
        )),
        _ => failure,
    })
}

/// Prints records until a limit is reached or stdout is closed, then closes their source.
pub(super) async fn drain(
    mut source: impl Source,
    job: Job<'_>,
    what: &str,
    context: &CommandContext,
) -> Result<(), Failure> {
    let mut interrupts = Interrupts::listen()?;
    let cannot_write = |error| Failure::new("cannot write to stdout", error);
    let mut output = Output::start(job.form, job.decoding).map_err(cannot_write)?;
    let filter = job.filter.as_ref();
    let mut ended = tokio::select! {
        ended = print(&mut source, job.count, filter, &mut output) => ended,
        status = interrupts.next() => {
            context.end_with(status);
            Ok(End::Interrupted)
        }
    };
    // Finish the write, so that the output ends with a whole record.
    if let Ok(Err(error)) = timeout(FINISH_TIME, output.writer.finish()).await {
        ended = ended.and_then(|_| end_of_writing(error));
    }
    output.settle(&mut source, matches!(ended, Ok(End::Complete)));
    let owed = output.reader.owes();
    if matches!(ended, Ok(End::ReaderGone)) && owed > 0 {
        context.note(&format!(
            "the reader closed the pipe and may not have used the last {owed} records: they are \
             not committed and will be delivered again; to read an exact number: -n COUNT"
        ));
    }
    for note in filter.into_iter().flat_map(RecordFilter::take_last_notes) {
        context.note(&note);
    }
    let closed = source.close().await.map_err(Error::from);
    match ended.and(closed) {
        Ok(()) => Ok(()),
        Err(Error::Read(error)) => Err(explain_reading(what.to_owned(), &error)),
        Err(Error::Write(error)) => Err(cannot_write(error)),
        Err(Error::Unprintable(failure)) => Err(failure),
    }
}

/// A closed pipe is not a failure: the reader has what it wanted.
fn end_of_writing(error: io::Error) -> Result<End, Error> {
    match error.kind() {
        io::ErrorKind::BrokenPipe => Ok(End::ReaderGone),
        _ => Err(Error::Write(error)),
    }
}

/// Where a group starts in partitions without a committed offset, by the option `-o`.
pub(super) fn offset_reset(
    start: OffsetSpec,
    group: &str,
    what: &str,
) -> Result<OffsetReset, Failure> {
    match start {
        OffsetSpec::Start => Ok(OffsetReset::Earliest),
        OffsetSpec::End => Ok(OffsetReset::Latest),
        OffsetSpec::Time(timestamp_ms) => Ok(OffsetReset::Timestamp(timestamp_ms)),
        _ => {
            let why = "a group resumes at its committed offset; -o start, end or @TIME applies \
                only to a new group";
            Err(Failure::misuse(what, why).remedy(format!(
                "to set its offsets: highwater group seek {group} --to OFFSET"
            )))
        }
    }
}

async fn join(
    job: &Job<'_>,
    what: &str,
    client: &Client,
    is_leaving: Arc<AtomicBool>,
) -> Result<GroupConsumer, Failure> {
    let reset = offset_reset(job.offset, job.group, what)?;
    let mut builder = client
        .consumer()
        .isolation(job.isolation)
        .offset_reset(reset);
    if let Some(rack) = job.rack {
        builder = builder.rack(rack);
    }
    if job.skips_unreadable {
        builder = builder.skip_unreadable(tell_of_skipped);
    }
    if job.skips_deleted {
        builder = builder.skip_deleted();
    }
    let group = job.group.to_owned();
    let consumer = builder
        .group(job.group)
        .topics([job.topic])
        .client_id(job.client_id)
        .commit_done()
        .on_rebalance(move |rebalance, _| {
            if !is_leaving.load(Ordering::Relaxed) {
                tell(&format!("{}\n", news(rebalance, &group)));
            }
        })
        .build()
        .await;
    consumer.map_err(|error| explain(what, &error))
}

/// What happened to this member's partitions, for the user.
fn news(rebalance: &Rebalance, group: &str) -> String {
    let (Rebalance::Assigned(partitions)
    | Rebalance::Revoked(partitions)
    | Rebalance::Lost(partitions)) = rebalance;
    let numbers: Vec<_> = partitions
        .iter()
        .map(|each| each.partition.to_string())
        .collect();
    let partitions = match &numbers[..] {
        [] => return "no partition is left for this member: it waits".to_owned(),
        [one] => format!("partition {one}"),
        many => format!("partitions {}", many.join(", ")),
    };
    match rebalance {
        Rebalance::Assigned(_) => format!("reading {partitions} as a member of group \"{group}\""),
        Rebalance::Revoked(_) => format!("gave {partitions} to another member"),
        Rebalance::Lost(_) => {
            format!("lost {partitions}: this member was removed from its group, and joins again")
        }
    }
}

/// Records being written to the reader of stdout.
struct Output {
    printer: Printer<Gathered>,
    decoding: Option<Decoding>,
    gathered: Gathered,
    headers: Vec<Header>,
    writer: Writer,
    reader: Reader,
}

/// Formatted output that is not written yet.
#[derive(Clone, Default)]
struct Gathered(Rc<RefCell<Vec<u8>>>);

impl io::Write for Gathered {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.borrow_mut().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Gathered {
    fn len(&self) -> usize {
        self.0.borrow().len()
    }
}

impl Output {
    fn start(form: Form, decoding: Option<Decoding>) -> io::Result<Self> {
        let gathered = Gathered::default();
        Ok(Self {
            printer: Printer::new(gathered.clone(), form),
            decoding,
            gathered,
            headers: Vec::new(),
            writer: Writer::start()?,
            reader: Reader::new(),
        })
    }

    async fn print(&mut self, record: &mut ConsumedRecord) -> Result<(), Error> {
        if let Some(decoding) = &self.decoding {
            decode(decoding, record).await?;
        }
        check_printable(record, &self.printer).map_err(Error::Unprintable)?;
        let before = self.gathered.len();
        print_record(record, &mut self.headers, &mut self.printer).map_err(Error::Write)?;
        self.printer.flush().map_err(Error::Write)?;
        self.reader.print(record, self.gathered.len() - before);
        Ok(())
    }

    async fn write(&mut self) -> io::Result<()> {
        let bytes = self.gathered.0.take();
        let mut ended = timeout(LOOK_INTERVAL, self.writer.write(bytes)).await;
        loop {
            match ended {
                Ok(ended) => return ended,
                // A slow reader progresses meanwhile; its finished records must not be redelivered.
                Err(_) => self.activity(false),
            }
            ended = timeout(LOOK_INTERVAL, self.writer.finish()).await;
        }
    }

    /// Marks the records that the reader has processed as done: all written ones if it
    /// `has_taken_all`.
    fn settle(&mut self, source: &mut impl Source, has_taken_all: bool) {
        self.activity(has_taken_all);
        for record in self.reader.take_done() {
            source.done(&record);
        }
    }

    fn activity(&mut self, has_taken_all: bool) {
        // The order matters: bytes written between the two calls count as unread.
        let written_bytes = self.writer.written_bytes();
        match self.writer.unread_bytes() {
            Some(unread_bytes) if !has_taken_all => {
                let now = Instant::now();
                self.reader.activity(now, written_bytes, unread_bytes);
            }
            _ => self.reader.arrived(written_bytes),
        }
    }
}

/// Prints records as they arrive, batching those that are ready.
async fn print(
    source: &mut impl Source,
    count: Option<u64>,
    filter: Option<&RecordFilter>,
    output: &mut Output,
) -> Result<End, Error> {
    let mut reader_gone = pin!(reader_gone());
    let mut remaining = count.unwrap_or(u64::MAX);
    while remaining > 0 && !source.is_at_end().await? {
        let must_look = output.reader.owes() > 0 || source.has_end();
        let received = tokio::select! {
            received = source.recv() => received.map_err(Error::from)?,
            () = &mut reader_gone => return Ok(End::ReaderGone),
            () = sleep(LOOK_INTERVAL), if must_look => {
                output.settle(source, false);
                continue;
            }
        };
        let gathered = gather(received, source, filter, output, &mut remaining).await;
        if let Err(error) = output.write().await {
            return end_of_writing(error);
        }
        output.settle(source, false);
        gathered?;
        if !source.has_end() {
            for note in filter.into_iter().flat_map(RecordFilter::take_new_notes) {
                tell(&format!("{note}\n"));
            }
        }
    }
    let give_up_at = Instant::now() + FETCH_TIME;
    while output.writer.unread_bytes().is_some_and(|bytes| bytes > 0) && Instant::now() < give_up_at
    {
        tokio::select! {
            () = &mut reader_gone => return Ok(End::ReaderGone),
            () = sleep(FETCH_TIME / 100) => {}
        }
    }
    // A reader that has closed the pipe before the end of its input has not used all that it read.
    // After `-n COUNT` records it may close it, because it has what it asked for.
    if remaining > 0 && timeout(FETCH_TIME / 100, reader_gone).await.is_ok() {
        return Ok(End::ReaderGone);
    }
    Ok(End::Complete)
}

/// Formats `first` and the records after it that are ready, up to the size of one write.
async fn gather(
    first: ConsumedRecord,
    source: &mut impl Source,
    filter: Option<&RecordFilter>,
    output: &mut Output,
    remaining: &mut u64,
) -> Result<(), Error> {
    let mut next = Some(first);
    let mut received_records = 0;
    while let Some(mut record) = next.take() {
        if let Some(filter) = filter
            && !filter.passes(&record).await?
        {
            source.done(&record);
        } else {
            output.print(&mut record).await?;
            *remaining -= 1;
        }
        received_records += 1;
        let is_full = output.gathered.len() >= BATCH_BYTES || received_records == BATCH_RECORDS;
        if *remaining > 0 && !is_full {
            next = source.try_recv()?;
        }
    }
    Ok(())
}
