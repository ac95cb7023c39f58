//! `highwater copy`: filters and reshapes the records of one topic into another, exactly once.

mod copier;
mod topics;
mod transform;

use std::cell::Cell;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueHint};
use highwater_client::{Client, GroupConsumer};
use highwater_commands::context::CommandContext;
use highwater_commands::explain::explain;
use highwater_commands::failure::Failure;
use highwater_commands::interrupts::Interrupts;
use highwater_commands::offset_spec::{self, OffsetSpec};
use highwater_commands::{group_names, topic_names};
use highwater_filter::{Part, Projection};
use highwater_formats::schemas::SchemaOptions;
use highwater_proto::v1::SearchFilter;
use highwater_terminal::Progress;

use self::copier::Copier;
use self::topics::Topics;
use self::transform::Transform;
use super::consume_group::offset_reset;
use super::printing::parse_where;
use super::produce::{BATCH_BYTES_MAX, Codec, fetch_encoding};
use crate::broker_watch;
use crate::group_backlog::Backlog;

/// A shorter secret could be guessed, and then so could the values behind the hashes.
const MIN_SECRET_BYTES: usize = 16;
/// How long an interrupted copy waits for the outcome of its transaction.
const FINISH_TIME: Duration = Duration::from_secs(5);

/// Options of `highwater copy`.
#[derive(Debug, Args)]
#[command(after_help = "\
Each record is copied exactly once, also if the command is killed and started again. Processes \
with the same group share the work.

Examples:
  # Copy the existing records, then exit
  highwater copy orders orders-archive -e
  # Keep copying the records that match a condition
  highwater copy orders orders-eu --where \"region = 'EU'\"
  # Keep two fields, and replace a third by its hash
  highwater copy orders reports --select 'id, total, hmac(email) AS user' --secret-file hmac.key
  # Use a field as the key
  highwater copy orders orders-by-customer --select 'customer.id AS _key, _value'")]
pub(crate) struct Options {
    /// Topic to read
    #[arg(value_name = "SOURCE", add = topic_names::completer())]
    source: String,

    /// Topic to write, which must exist
    #[arg(value_name = "DESTINATION", add = topic_names::completer())]
    destination: String,

    /// Copy only records that match this SQL condition. In a compacted destination, the others
    /// become tombstones
    #[arg(long = "where", value_name = "CONDITION", allow_hyphen_values = true)]
    condition: Option<String>,

    /// Build each value as a JSON object of these fields, separated by commas. `... AS _key` sets
    /// the key, and `NULL AS _headers` drops the headers [default: copy the bytes unchanged]
    #[arg(long, value_name = "LIST")]
    select: Option<String>,

    /// File with the secret for hmac() in --select; - for stdin
    #[arg(long, value_name = "FILE", requires = "select", value_hint = ValueHint::FilePath)]
    secret_file: Option<PathBuf>,

    #[command(flatten)]
    schemas: SchemaOptions,

    /// Compression codec for the copies, whatever the source uses
    #[arg(short = 'z', long, value_name = "CODEC", default_value = "none")]
    compression: Codec,

    /// Write records that cannot be decoded, or that the destination refuses, unchanged to this
    /// topic [default: stop at such a record]
    #[arg(long, value_name = "TOPIC", add = topic_names::completer())]
    dead_letter: Option<String>,

    /// Consumer group that stores how far the copy is [default: copy.SOURCE.DESTINATION]
    #[arg(short, long, value_name = "GROUP", add = group_names::completer())]
    group: Option<String>,

    /// Where a new group starts: start, end or @TIME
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

    /// Exit at the current end of the source
    #[arg(short, long)]
    exit: bool,

    /// If records were deleted before they were copied, skip them with a warning instead of failing
    #[arg(long)]
    skip_deleted: bool,
}

/// Copies until the end of the source, an interrupt, or a record that cannot be copied.
pub(crate) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    let what = format!(
        "cannot copy topic \"{}\" to \"{}\"",
        options.source, options.destination
    );
    options.check_topics_differ(&what)?;
    let filter = parse_where(&SearchFilter {
        condition: options.condition.clone(),
        ..SearchFilter::default()
    })?;
    let projection = options.projection(context)?;
    let client = context.connect(&what).await?;
    let topics = Topics::look_up(client.admin(), &options, &what).await?;
    let encoding = fetch_encoding(&client, &options.schemas, &what, context).await?;
    let decoder = client.schemas().decoder();
    let transform = Transform::new(filter, projection, decoder, encoding, topics.is_compacted);
    let transform = transform.map_err(|why| Failure::misuse(&what, why))?;
    let group = &topics.group;
    if topics.has_progress().await? {
        context.note(&format!("continuing at the offsets of group \"{group}\""));
    }
    let mut backlog = None;
    if options.exit {
        let admin = client.admin();
        backlog = Some(Backlog::find(admin, group, &options.source, options.offset, &what).await?);
    }
    let mut interrupts = Interrupts::listen()?;
    let consumer = options.join(&client, &topics, &what).await?;
    let progress = Progress::open_ended();
    let is_stopping = Cell::new(false);
    let mut copier = Copier::new(consumer, &topics, &transform, &progress);
    let interrupted = async {
        context.end_with(interrupts.next().await);
        is_stopping.set(true);
        tokio::select! {
            () = tokio::time::sleep(FINISH_TIME) => {}
            _ = interrupts.next() => {}
        }
    };
    let copied = tokio::select! {
        copied = copier.run(backlog, &is_stopping) => copied,
        () = interrupted => {
            context.note("the last transaction may be committed or not; a new run finds out");
            Ok(())
        }
        never = broker_watch::relay_problems(context, &client) => match never {},
    };
    progress.finish();
    let counts = copier.counts;
    copier.leave().await;
    for note in transform.take_last_notes() {
        context.note(&note);
    }
    context.note(&counts.summary());
    copied
}

impl Options {
    fn group(&self) -> String {
        match &self.group {
            Some(group) => group.clone(),
            None => format!("copy.{}.{}", self.source, self.destination),
        }
    }

    fn check_topics_differ(&self, what: &str) -> Result<(), Failure> {
        if self.source == self.destination {
            let why = "source and destination are the same topic, so the copy would never end";
            return Err(Failure::misuse(what, why).remedy("create another topic for the copy"));
        }
        if let Some(topic) = &self.dead_letter
            && [&self.source, &self.destination].contains(&topic)
        {
            let why = "--dead-letter names the source or the destination";
            return Err(Failure::misuse(what, why).remedy("create a topic for the dead letters"));
        }
        Ok(())
    }

    /// Parses `--select`, and checks the options that depend on it.
    fn projection(&self, context: &CommandContext) -> Result<Option<Projection>, Failure> {
        let what = "cannot use --select";
        let projection = self.select.as_deref().map(Projection::parse).transpose();
        let mut projection = projection.map_err(|error| Failure::misuse(what, error))?;
        let replaces = |part: Part| projection.as_ref().is_some_and(|list| list.replaces(part));
        if self.schemas.schema.is_some() && !replaces(Part::Value) {
            let why = "it encodes only a value that --select builds";
            let failure = Failure::misuse("cannot use --schema", why);
            return Err(failure.remedy("name the fields of the new value: --select 'id, total'"));
        }
        if self.schemas.key_schema.is_some() && !replaces(Part::Key) {
            let why = "it encodes only a key that --select builds";
            let failure = Failure::misuse("cannot use --key-schema", why);
            return Err(failure.remedy("name the new key: --select 'id AS _key, _value'"));
        }
        let with_hmac = projection.as_mut().filter(|list| list.needs_secret());
        let make_secret = "make a secret: (umask 077; openssl rand -hex 32 > hmac.key)";
        match (with_hmac, &self.secret_file) {
            (None, None) => {}
            (None, Some(_)) => {
                let why = "--secret-file is given, but no item calls hmac(), so nothing is hashed";
                return Err(Failure::misuse(what, why).remedy("hash a field: hmac(email) AS user"));
            }
            (Some(_), None) => {
                let why = "hmac() needs --secret-file";
                return Err(Failure::misuse(what, why).remedy(make_secret));
            }
            (Some(projection), Some(path)) => {
                let secret = context.read_secret(path);
                let secret = secret.map_err(|failure| failure.remedy(make_secret))?;
                if secret.len() < MIN_SECRET_BYTES {
                    let what = format!("cannot use the secret in {}", path.display());
                    let why = format!("it has fewer than {MIN_SECRET_BYTES} bytes");
                    return Err(Failure::misuse(what, why).remedy(make_secret));
                }
                projection.set_secret(secret.as_bytes());
            }
        }
        Ok(projection)
    }

    async fn join(
        &self,
        client: &Client,
        topics: &Topics<'_>,
        what: &str,
    ) -> Result<GroupConsumer, Failure> {
        let group = &topics.group;
        let reset = offset_reset(self.offset, group, what)?;
        let mut consumer = client.consumer().offset_reset(reset);
        if self.skip_deleted {
            consumer = consumer.skip_deleted();
        }
        let member = consumer
            .group(group)
            .topics([&self.source])
            .client_id("highwater-copy")
            .offset_label(&topics.offset_label())
            .exactly_once();
        let mut member = member
            .build()
            .await
            .map_err(|error| explain(what, &error))?;
        let producer = client.producer().max_batch_bytes(BATCH_BYTES_MAX);
        member.produce_with(producer.compression(self.compression.into()));
        Ok(member)
    }
}
