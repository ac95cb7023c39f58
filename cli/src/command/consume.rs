//! `highwater consume`: records are printed as they come.

mod output;
mod search;
mod source;

use std::io::{self, IsTerminal};

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, ValueEnum};
use highwater_client::{Client, ConsumerBuilder, Isolation, Offset, Reason, Search, StartOffset};
use highwater_formats::Format;
use highwater_formats::filtering::RecordFilter;
use highwater_formats::format_string::FormatString;
use highwater_formats::printer::{Form, Printer};
use highwater_formats::schemas::Decoding;
use highwater_proto::v1::{SearchFilter, SearchNotes};
use highwater_terminal::{Progress, counted, parse_count, parse_partition};
use jiff::Timestamp;

use self::output::{Output, Selection};
use self::search::{PartitionSearch, Searches};
use self::source::Source;
use super::consume_group::{self, Job};
use super::consume_queue;
use super::printing::{SKIP_DELETED, explain_reading, parse_where, tell_of_skipped};
use crate::broker_watch::{self, Activity};
use crate::consume_limits::ConsumeLimits;
use crate::key_table::{KeyScan, KeyTable};
use crate::last_value::LastValue;
use highwater_commands::context::CommandContext;
use highwater_commands::explain::explain;
use highwater_commands::failure::Failure;
use highwater_commands::group_names;
use highwater_commands::interrupts::Interrupts;
use highwater_commands::last_records;
use highwater_commands::offset_spec::{self, OffsetSpec};
use highwater_commands::output_pipe::is_stdout_a_pipe;
use highwater_commands::positions::{self, Position};
use highwater_commands::topic_names;

/// Options of `highwater consume`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Print all existing records, then exit
  highwater consume flights -e
  # Print only new records, until Ctrl-C
  highwater consume flights -o end
  # Print the last 10 records of partition 3
  highwater consume flights -o -10 -n 10 -p 3
  # Print the last hour, with timestamps and keys
  highwater consume flights -o @-1h -f '%T %k %v\\n'
  # Print one JSON object per record
  highwater consume flights -e --format json
  # Search yesterday's records by their fields
  highwater consume flights -o @yesterday --until @today --where \"carrier = 'UA' AND delay >= 15\"
  # Print the latest value of one key
  highwater consume orders --key ada --last
  # Read as a member of the consumer group billing
  highwater consume flights -g billing
  # Acquire and accept one record from a queue
  highwater consume emails --queue mail -n 1")]
pub(crate) struct Options {
    /// Name of the topic
    #[arg(value_name = "TOPIC", add = topic_names::completer())]
    topic: String,

    /// Where to start: start, end, N, +N (after the start), -N (before the end) or @TIME
    #[arg(
        short,
        long,
        value_name = "OFFSET",
        default_value = "start",
        allow_hyphen_values = true
    )]
    #[arg(value_parser = OffsetSpec::parse_option)]
    #[arg(add = offset_spec::completer())]
    offset: OffsetSpec,

    /// Where to stop, in the same forms as --offset. The record there is not printed. Implies -e
    #[arg(long, value_name = "OFFSET", allow_hyphen_values = true)]
    #[arg(conflicts_with_all = ["group", "queue", "table"])]
    #[arg(value_parser = OffsetSpec::parse_option)]
    until: Option<OffsetSpec>,

    /// Print only records that match this SQL condition on the fields of the value, or on _key,
    /// _value, _timestamp, _offset, _partition_id and header('NAME')
    #[arg(long = "where", value_name = "CONDITION", allow_hyphen_values = true)]
    #[arg(conflicts_with = "queue")]
    condition: Option<String>,

    /// Print only records with this key
    #[arg(
        long,
        value_name = "KEY",
        allow_hyphen_values = true,
        conflicts_with = "queue"
    )]
    key: Option<String>,

    /// Print only the latest value of --key, or nothing if the key is deleted. Implies -e
    #[arg(long, requires = "key")]
    #[arg(conflicts_with_all = ["group", "table", "count", "condition"])]
    last: bool,

    /// Read as a member of this consumer group, and commit the printed records. -o start, end or
    /// @TIME applies only to partitions without a committed offset
    #[arg(
        short,
        long,
        value_name = "GROUP",
        add = group_names::completer(),
        conflicts_with_all = ["partitions"]
    )]
    group: Option<String>,

    /// Read as a worker of this share group, and accept the printed records. The group's configs
    /// set the start position and the isolation level
    #[arg(
        long,
        value_name = "GROUP",
        add = group_names::completer(),
        conflicts_with_all = [
            "group", "offset", "partitions", "table", "skip_unreadable", "isolation", "rack"
        ]
    )]
    queue: Option<String>,

    /// With --queue, allow stdout to be a pipe. A record is accepted once the next program has read
    /// it, even if that program then fails. `queue work` accepts only jobs that succeed
    #[arg(long, requires = "queue")]
    accept_printed: bool,

    /// Client id, which appears in `group describe` and `cluster clients` and selects quotas
    #[arg(long, value_name = "NAME")]
    client_id: Option<String>,

    /// Stop after this many records
    #[arg(
        short = 'n',
        long,
        value_name = "COUNT",
        allow_hyphen_values = true,
        value_parser = parse_count
    )]
    count: Option<u64>,

    /// Read only these partitions, separated by commas [default: all]
    #[arg(short, long, value_name = "LIST", value_delimiter = ',', value_parser = parse_partition)]
    partitions: Vec<u32>,

    /// Exit at the current end of the topic
    #[arg(short, long)]
    exit: bool,

    /// Print the latest value of each key, then each change; the default template is '%k\t%v\n'
    #[arg(long, conflicts_with = "group")]
    table: bool,

    /// Print keys and values that have a schema id as JSON
    #[arg(long)]
    decode: bool,

    /// The Protobuf message type to use when --decode finds a record ambiguous
    #[arg(long, value_name = "NAME", requires = "decode")]
    message: Option<String>,
    /// CSV, TSV: do not put a ' in front of cells that a spreadsheet would run as a formula
    #[arg(long)]
    exact: bool,

    /// Skip unreadable batches with a warning instead of failing
    #[arg(long)]
    skip_unreadable: bool,

    /// If records were deleted before they were read, skip them with a warning instead of failing
    #[arg(long, conflicts_with = "queue")]
    skip_deleted: bool,

    /// With `uncommitted`, also print the records of open and aborted transactions
    #[arg(long, value_name = "LEVEL", default_value = "committed", value_parser = isolation())]
    isolation: Isolation,

    /// Read from replicas in this rack, if there are any, instead of from leaders
    #[arg(long, value_name = "RACK")]
    rack: Option<String>,

    /// Output template: %t topic, %p partition, %o offset, %k key, %v value, %h headers, %T
    /// timestamp, %% and escapes such as \n. %v{json}, %v{base64} and %v{hex} encode the value. To
    /// save records, use --format json instead [default: '%v\n']
    #[arg(short = 'f', long = "template", value_name = "TEMPLATE")]
    template: Option<FormatString>,
}

/// Prints records until a limit or the end is reached, or stdout is closed.
pub(crate) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    let topic = &options.topic;
    let what = format!("cannot consume topic \"{topic}\"");
    let form = options.form(context)?;
    options.check_output_for_queue(&what)?;
    options.check_filter_for_table(&what)?;
    let filter = parse_where(&options.tests())?;
    let named = (options.client_id.iter()).fold(context.client(), |it, id| it.client_id(id));
    let client = context.connect_by(named, &what).await?;
    let mut decoder = client.schemas().decoder();
    if let Some(name) = &options.message {
        decoder = decoder.prefer_message(name);
    }
    let filter = RecordFilter::new(filter, decoder.clone());
    let decoding = options.decode.then(|| Decoding::new(decoder));
    if let Some(group) = options.group.as_ref().or(options.queue.as_ref()) {
        let job = options.job(group, form, decoding, filter);
        return options.read_as_member(job, &what, &client, context).await;
    }
    let mut positions = options.ranges(&client, &what, context).await?;
    let table = options.table(&client, &mut positions, &what).await?;
    let mut limits = ConsumeLimits::new(&positions, options.count, options.has_end());
    let follows = options.partitions.is_empty() && !options.has_end();
    if follows {
        limits = limits.and_new_partitions();
    }
    if limits.is_satisfied() {
        if options.last || options.until.is_some() {
            context.note("there are no records between the start and the end of this read");
        }
        let checked = client.admin().check_may_read(topic).await;
        return checked.map_err(|error| explain(&what, &error));
    }
    let mut source = options.source(&client, &positions, &limits, follows);
    let mut selection = Selection {
        limits,
        table,
        filter,
        last_value: options.last.then(LastValue::default),
    };
    let (progress, has_total) = selection.progress();
    let mut interrupts = Interrupts::listen_even_if_blocked()?;
    let printer = Printer::new(io::stdout().lock(), form);
    let mut output = Output::new(printer, decoding, &selection, &progress);
    let activity = || activity(&progress, has_total);
    let printed = tokio::select! {
        printed = source.print_all(topic, &mut selection, &mut output, &progress) => printed,
        status = interrupts.next() => {
            context.end_with(status);
            Ok(())
        }
        never = broker_watch::keep(context, &client, topic, &progress, activity) => {
            match never {}
        }
    };
    progress.finish();
    // What was read is worth printing, whatever ended the reading.
    let flushed = output.flush();
    for note in source.last_notes(&selection) {
        context.note(&note);
    }
    let printed = printed.and(flushed.map(|_reader| ()));
    printed.map_err(|error| error.explain(what))
}

fn activity(progress: &Progress, has_total: bool) -> Activity {
    Activity {
        done: progress.position(),
        owed: None,
        message: match has_total {
            true => "records".into(),
            false => counted(progress.position(), "record"),
        },
    }
}

fn isolation() -> impl TypedValueParser<Value = Isolation> {
    PossibleValuesParser::new(["committed", "uncommitted"]).map(|level| match level.as_str() {
        "committed" => Isolation::Committed,
        _ => Isolation::Uncommitted,
    })
}

impl Options {
    fn form(&self, context: &CommandContext) -> Result<Form, Failure> {
        let mut form = match (&self.template, context.format) {
            (None, Format::Text) if self.table => {
                Form::Text(r"%k\t%v\n".parse().expect("the template is valid"))
            }
            (None, format) => format.into(),
            (Some(template), Format::Text) => self.form_of_template(template, context),
            (Some(_), _) => {
                let why = "-f and --format both set the output format";
                return Err(
                    Failure::misuse("cannot print records", why).remedy("leave out one of them")
                );
            }
        };
        if let Form::Row { is_exact, .. } = &mut form {
            *is_exact = self.exact;
        }
        Ok(match io::stdout().is_terminal() {
            true => Form::Visible(Box::new(form)),
            false => form,
        })
    }

    /// A pipe cannot report whether its reader has done a job, so a failed job would be lost.
    fn check_output_for_queue(&self, what: &str) -> Result<(), Failure> {
        let Some(group) = &self.queue else {
            return Ok(());
        };
        if self.accept_printed || !is_stdout_a_pipe() {
            return Ok(());
        }
        let why = "stdout is a pipe, so jobs would be accepted even if its reader fails";
        Err(Failure::misuse(what, why)
            .remedy(format!(
                "to accept only jobs that succeed: highwater queue work {group} {} -- COMMAND",
                self.topic
            ))
            .remedy("to accept every record that the reader has read: --accept-printed"))
    }

    /// `-f json` means `--format json`. Other templates are taken as they are, even odd ones.
    fn form_of_template(&self, template: &FormatString, context: &CommandContext) -> Form {
        if let Some(text) = template.constant() {
            match Format::from_str(&String::from_utf8_lossy(text), true) {
                Ok(format) => return format.into(),
                Err(_) => context.note(r"the template names no field; for values: -f '%v\n'"),
            }
        } else if template.joins_records() && self.count != Some(1) {
            context.note(r"the template puts nothing between records; for lines, end it with \n");
        }
        Form::Text(template.clone())
    }

    /// A row that stops matching would get no line, so the printed table would keep its old value.
    fn check_filter_for_table(&self, what: &str) -> Result<(), Failure> {
        if !self.table || self.condition.is_none() || self.exit {
            return Ok(());
        }
        let why = "with --table, --where would hide the change that takes a row out of the result";
        Err(Failure::misuse(what, why)
            .remedy("to print the rows that match now: -e")
            .remedy("to follow them, copy them into a compacted topic: highwater copy --where"))
    }

    /// Whether the command ends when it has read the records that exist now.
    fn has_end(&self) -> bool {
        self.exit || self.last || self.until.is_some()
    }

    fn job<'a>(
        &'a self,
        group: &'a str,
        form: Form,
        decoding: Option<Decoding>,
        filter: Option<RecordFilter>,
    ) -> Job<'a> {
        Job {
            group,
            client_id: self.client_id.as_deref().unwrap_or("highwater"),
            topic: &self.topic,
            offset: self.offset,
            count: self.count,
            exits_at_end: self.exit,
            rack: self.rack.as_deref(),
            isolation: self.isolation,
            skips_unreadable: self.skip_unreadable,
            skips_deleted: self.skip_deleted,
            form,
            decoding,
            filter,
        }
    }

    async fn read_as_member(
        &self,
        job: Job<'_>,
        what: &str,
        client: &Client,
        context: &CommandContext,
    ) -> Result<(), Failure> {
        let reading = async move {
            match self.queue.is_some() {
                true => consume_queue::run(job, what, client, context).await,
                false => consume_group::run(job, what, client, context).await,
            }
        };
        tokio::select! {
            biased;
            never = broker_watch::relay_problems(context, client) => match never {},
            ended = reading => ended,
        }
    }

    /// Refuses to begin at an offset whose record is deleted, unless such records may be skipped.
    fn check_not_deleted(&self, position: &Position, what: &str) -> Result<(), Failure> {
        if self.skip_deleted || position.losses.next_used(position.offset) >= position.held.start {
            return Ok(());
        }
        let why = format!(
            "offsets {} to {} of partition {} were deleted",
            position.offset,
            position.held.start - 1,
            position.partition
        );
        Err(Failure::new(what, why)
            .because(Reason::OffsetOutOfRange)
            .remedy(SKIP_DELETED))
    }

    /// Where reading begins in each partition. `--until` moves the ends of what they hold.
    async fn ranges(
        &self,
        client: &Client,
        what: &str,
        context: &CommandContext,
    ) -> Result<Vec<Position>, Failure> {
        if let Some(remark) = self.offset.remark(Timestamp::now()) {
            context.note(&remark);
        }
        let mut starts = self.positions(client, what, self.offset).await?;
        for start in &starts {
            self.check_not_deleted(start, what)?;
            note_what_is_not_held(context, &self.topic, start);
        }
        let Some(until) = self.until else {
            return Ok(starts);
        };
        if let Some(remark) = until.remark_as_end(Timestamp::now()) {
            context.note(&remark);
        }
        let ends = self.positions(client, what, until).await?;
        for (start, end) in starts.iter_mut().zip(ends) {
            start.held.end = end.offset.clamp(start.held.start, start.held.end);
        }
        Ok(starts)
    }

    /// Finds `spec` in each selected partition.
    async fn positions(
        &self,
        client: &Client,
        what: &str,
        spec: OffsetSpec,
    ) -> Result<Vec<Position>, Failure> {
        let (admin, topic) = (client.admin().isolation(self.isolation), &self.topic);
        let mut found =
            positions::find_without_reading(&admin, what, topic, &self.partitions, spec).await?;
        if let OffsetSpec::FromEnd(count) = spec {
            let mut consumer = self.consumer_in_rack(client).skip_deleted();
            if self.skip_unreadable {
                consumer = consumer.skip_unreadable(|_reported_when_printing| {});
            }
            // The consumer that prints reports why a partition cannot be read.
            last_records::extend_over_gaps(&consumer, topic, &mut found, count).await;
        }
        Ok(found)
    }

    /// With `--table`, finds the last record of each key, and moves the ends of `positions` to
    /// where it has stopped.
    async fn table(
        &self,
        client: &Client,
        positions: &mut [Position],
        what: &str,
    ) -> Result<Option<KeyTable>, Failure> {
        if !self.table {
            return Ok(None);
        }
        let mut scan = KeyScan::default();
        let mut read = async |positions: &[Position]| {
            let limits = ConsumeLimits::new(positions, None, true);
            let consumer = self.consumer(client, positions, &limits, false);
            let read = scan.read(consumer, &self.topic, positions).await;
            read.map_err(|error| explain_reading(what.to_owned(), &error))
        };
        read(positions).await?;
        // Compaction may have removed a key's value meanwhile, for one that lies beyond the end.
        let admin = client.admin().isolation(self.isolation);
        let partitions: Vec<_> = positions.iter().map(|one| one.partition).collect();
        let mut rest =
            positions::find(&admin, what, &self.topic, &partitions, OffsetSpec::End).await?;
        for (rest, whole) in rest.iter_mut().zip(&mut *positions) {
            rest.offset = whole.offset.max(whole.held.end);
            whole.held.end = rest.held.end;
        }
        read(&rest).await?;
        Ok(Some(scan.into_table(positions)))
    }

    fn tests(&self) -> SearchFilter {
        SearchFilter {
            condition: self.condition.clone(),
            key: self.key.clone().map(Into::into),
            preferred_message: self.message.clone(),
            ..SearchFilter::default()
        }
    }

    /// The leaders search if they can: they see only committed records, and know no table.
    fn source<'a>(
        &self,
        client: &Client,
        positions: &'a [Position],
        limits: &ConsumeLimits,
        follows: bool,
    ) -> Source<'a> {
        let has_filter = self.condition.is_some() || self.key.is_some();
        let is_for_leaders = self.isolation == Isolation::Committed && self.rack.is_none();
        if !has_filter || !self.has_end() || self.table || !is_for_leaders {
            return Source::Consumer(self.consumer(client, positions, limits, follows));
        }
        let searches = positions.iter().map(|position| {
            let search = self.search(client, position.partition);
            PartitionSearch::new(search, position)
        });
        Source::Searches(Searches {
            partitions: searches.collect(),
            count: self.count,
            last_value: self.last.then(LastValue::default),
            notes: SearchNotes::default(),
        })
    }

    fn search(&self, client: &Client, partition: u32) -> Search {
        let mut search = client.search(&self.topic, partition).filter(self.tests());
        if self.last {
            search = search.backward().page_records(1);
        }
        if let Some(count) = self.count {
            search = search.page_records(u32::try_from(count).unwrap_or(u32::MAX));
        }
        if self.skip_deleted {
            search = search.skip_deleted();
        }
        if self.skip_unreadable {
            search = search.skip_unreadable();
        }
        search
    }

    fn consumer_in_rack(&self, client: &Client) -> ConsumerBuilder {
        let consumer = client.consumer().isolation(self.isolation);
        match &self.rack {
            Some(rack) => consumer.rack(rack),
            None => consumer,
        }
    }

    /// A consumer of the selected partitions, from these positions; with `follows` also partitions
    /// that the topic gets later.
    fn consumer(
        &self,
        client: &Client,
        positions: &[Position],
        limits: &ConsumeLimits,
        follows: bool,
    ) -> ConsumerBuilder {
        let mut consumer = self.consumer_in_rack(client);
        if self.skip_unreadable {
            consumer = consumer.skip_unreadable(tell_of_skipped);
        }
        if self.skip_deleted {
            consumer = consumer.skip_deleted();
        }
        if follows {
            consumer = consumer.follow(&self.topic);
        }
        for position in positions
            .iter()
            .filter(|position| limits.reads(position.partition))
        {
            let start = StartOffset::Offset(Offset(position.nearest_held()));
            consumer = consumer.assign(&self.topic, position.partition, start);
        }
        consumer
    }
}

/// Tells the user if a numeric offset is outside the partition's range.
fn note_what_is_not_held(context: &CommandContext, topic: &str, position: &Position) {
    let Position {
        partition,
        held,
        offset,
        ..
    } = position;
    if *offset < held.start {
        context.note(&format!(
            "{topic}/{partition}: records below offset {} are gone; reading from there",
            held.start
        ));
    } else if *offset > held.end {
        context.note(&format!(
            "{topic}/{partition}: offset {offset} does not exist yet; the next offset is {}",
            held.end
        ));
    }
}
