//! Produces the records of a body, and answers when they are durable.

mod idempotent;

use std::io::Write as _;
use std::rc::Rc;

use futures::FutureExt as _;
use highwater_client::Reason;
use highwater_commands::positions;
use highwater_formats::input::{self, InputOptions, Objects, Reader};
use highwater_formats::schemas::{Encoding, SchemaOptions};
use highwater_formats::{Format, InputRecord};
use http::StatusCode;
use serde_json::json;
use tokio::task::spawn_local;

use self::idempotent::IdempotentRequest;
use crate::answer::Document;
use crate::api::Call;
use crate::clients::User;
use crate::error::Error;
use crate::memory::{Memory, Paid};

const MAX_RECORDS: usize = 100_000;
/// The memory that a record takes beside its bytes, and that a field or a header does.
const RECORD_BYTES: usize = 256;
const FIELD_BYTES: usize = 64;
/// How often the bytes of a record are in memory: as a record, and in its batch.
const COPIES: usize = 2;
/// What the command line's words are called here.
const OPTIONS: [(&str, &str); 6] = [
    ("--objects values", "?objects=values"),
    ("--objects records", "?objects=records"),
    ("leave out --format json", "add ?format=text"),
    ("add --key-field NAME", "add ?key_field=NAME"),
    ("--key-field NAME", "?key_field=NAME"),
    ("--keep-partitions", "?keep_partitions=true"),
];

type Outcome = Result<Stored, Rc<Refusal>>;

/// Where a record is stored.
#[derive(Clone, Copy)]
struct Stored {
    partition: u32,
    /// `None` if the partition only remembers that it has the record.
    offset: Option<u64>,
}

/// Why a record was not acknowledged.
struct Refusal {
    error: highwater_client::Error,
    /// Whether the record is certainly not stored.
    no_effect: bool,
    /// Replaces the HTTP status that belongs to the error's reason.
    status: Option<StatusCode>,
}

impl From<highwater_client::Error> for Refusal {
    fn from(error: highwater_client::Error) -> Self {
        Self {
            no_effect: error.is_definite(),
            error,
            status: None,
        }
    }
}

/// `paid` is the memory of `body`.
pub(crate) async fn produce(
    call: &Call<'_>,
    body: Vec<u8>,
    mut paid: Paid,
) -> Result<Document, Error> {
    let topic = call.topic()?;
    let admin = call.user.client.admin();
    let what = format!("cannot produce to \"{topic}\"");
    let idempotent = IdempotentRequest::of(call, &body)?;
    let encoding = Encoding::new(&call.user.client.schemas(), &schema_options(call)?).await?;
    let (records, notes) = decode(call, body, &encoding, &mut paid).await?;
    let (id, all) = positions::locate(&admin, &what, &topic, &[], "write").await?;
    let highest = records.iter().filter_map(|record| record.partition).max();
    if let Some(missing) = highest.filter(|it| !all.contains(it)) {
        positions::locate(&admin, &what, &topic, &[missing], "write").await?;
    }
    call.user.note_topic(&topic, id, all.len());
    // The producer keeps the records of a request that has ended, so they must stay paid for.
    let user = Rc::clone(&call.user);
    let sending = spawn_local(async move {
        let outcomes = match idempotent {
            Some(request) => Ok(request.send(&user.client, &topic, &all, &records).await),
            None => send(&user, &topic, records).await,
        };
        (outcomes, paid)
    });
    let (outcomes, _paid) = sending.await.map_err(|why| {
        Error::new(Reason::UnknownServerError, format!("{what}: {why}")).perhaps_done(true)
    })?;
    let outcomes = outcomes?;
    let mut json = b"{\"records\":[".to_vec();
    for (number, outcome) in outcomes.iter().enumerate() {
        json.extend_from_slice(if number == 0 { b"" } else { b"," });
        drop(write_outcome(outcome, &mut json));
    }
    json.extend_from_slice(b"]}\n");
    if let Some(first) = outcomes.iter().find_map(|outcome| outcome.as_ref().err()) {
        call.user.forget_producer();
        return Err(partial(first, &what, &outcomes, &json));
    }
    Ok(Document {
        json,
        notes,
        total: None,
    })
}

/// Without a tree of values, because there may be 100,000.
fn write_outcome(outcome: &Outcome, out: &mut Vec<u8>) -> std::io::Result<()> {
    match outcome {
        Ok(stored) => {
            let partition = stored.partition;
            let offset = json!(stored.offset);
            write!(out, r#"{{"partition":{partition},"offset":{offset}}}"#)
        }
        Err(refusal) => {
            let reason = refusal.error.reason();
            let no_effect = refusal.no_effect;
            write!(out, r#"{{"reason":"{reason}","no_effect":{no_effect}}}"#)
        }
    }
}

fn schema_options(call: &Call<'_>) -> Result<SchemaOptions, Error> {
    let options = SchemaOptions {
        schema: call.parameters.text("schema")?,
        key_schema: call.parameters.text("key_schema")?,
        message: call.parameters.text("message")?,
        key_message: call.parameters.text("key_message")?,
    };
    if options.key_message.is_some() && options.key_schema.is_none() {
        return Err(Error::invalid("`key_message` needs `key_schema`"));
    }
    match options.message.is_some() && options.schema.is_none() {
        true => Err(Error::invalid("`message` needs `schema`")),
        false => Ok(options),
    }
}

/// Reads all records before one is sent, so that a malformed body stores nothing.
async fn decode(
    call: &Call<'_>,
    body: Vec<u8>,
    encoding: &Encoding,
    paid: &mut Paid,
) -> Result<(Vec<InputRecord>, Vec<String>), Error> {
    let (format, options) = options(call)?;
    let options = options.for_json(call.parameters.text("schema")?.is_some());
    let memory = &call.share.memory;
    // The parameter `key` is repeated in the record of each line.
    let key_bytes = call.parameters.text("key")?.map_or(0, |key| key.len());
    let mut unused_bytes = body.len() + key_bytes * (count(&body, b'\n') + 1);
    pay(
        memory,
        COPIES * unused_bytes + overhead(&body, format),
        paid,
    )
    .await?;
    let mut records = Vec::new();
    let mut notes: Vec<String> = encoding.warning().into_iter().collect();
    let refused = |why| Error::new(Reason::InvalidRecord, format!("{why}; nothing was stored"));
    for chunk in Reader::new(&body[..], &options, format) {
        if let Some(error) = chunk.error {
            return Err(refused(match error {
                input::Error::Input(why) => why.to_string(),
                input::Error::Line(line, why) => format!("line {line}: {}", in_own_words(why)),
            }));
        }
        for (line, mut record) in chunk.records {
            let encoded = encoding.apply(&mut record, format);
            encoded.map_err(|why| refused(format!("line {line}: {why}")))?;
            // The defaults of a schema, or a key that is copied from the value, can make the
            // records larger than the body.
            let unpaid_bytes = record.bytes().saturating_sub(unused_bytes);
            unused_bytes = unused_bytes.saturating_sub(record.bytes());
            if unpaid_bytes > 0 {
                pay(memory, COPIES * unpaid_bytes, paid).await?;
            }
            records.push(record);
        }
        notes.extend(chunk.notes.into_iter().map(in_own_words));
        if records.len() > MAX_RECORDS {
            return Err(too_many(&format!(
                "the body has more than {MAX_RECORDS} records"
            )));
        }
    }
    Ok((records, notes))
}

fn options(call: &Call<'_>) -> Result<(Format, InputOptions), Error> {
    let parameters = &call.parameters;
    let key = parameters.text("key")?;
    let key_field = parameters.text("key_field")?;
    let keeps_partitions = parameters.flag("keep_partitions")?;
    let format = match parameters.text("format")?.as_deref() {
        None | Some("json") if key.is_none() => Format::Json,
        Some("text") if key_field.is_none() && !keeps_partitions => Format::Text,
        _ => {
            return Err(Error::invalid(
                "`format` must be json, which takes `key_field` and `keep_partitions`, or text, \
                 which takes `key`",
            ));
        }
    };
    let objects = match parameters.text("objects")?.as_deref() {
        None => None,
        Some("values") if format == Format::Json => Some(Objects::Values),
        Some("records") if format == Format::Json && key_field.is_none() => Some(Objects::Records),
        Some(_) => {
            return Err(Error::invalid(
                "`objects` is for JSON, and must be values or records; `key_field` implies values",
            ));
        }
    };
    let options = InputOptions::of_keys(key, key_field, keeps_partitions);
    Ok((format, options.with_objects(objects)))
}

/// The most memory that reading a body can take beside the bytes of its records.
fn overhead(body: &[u8], format: Format) -> usize {
    let parts = match format {
        Format::Json => RECORD_BYTES * count(body, b'{') + FIELD_BYTES * count(body, b','),
        _ => RECORD_BYTES * count(body, b'\n'),
    };
    body.len() + parts
}

fn count(body: &[u8], byte: u8) -> usize {
    memchr::memchr_iter(byte, body).count()
}

/// A request that can never fit gets 413, so that its client does not try again.
async fn pay(memory: &Memory, bytes: usize, paid: &mut Paid) -> Result<(), Error> {
    if paid.bytes() + bytes > memory.most_bytes() {
        return Err(too_many(
            "the records of the request, with their keys and fields, do not fit in memory",
        ));
    }
    memory.pay_in_order(bytes, paid).await
}

fn too_many(why: &str) -> Error {
    let message = format!("{why}: send fewer at a time; nothing was stored");
    Error::new(Reason::LimitExceeded, message).with_status(StatusCode::PAYLOAD_TOO_LARGE)
}

fn in_own_words(text: String) -> String {
    (OPTIONS.iter()).fold(text, |text, (theirs, ours)| text.replace(theirs, ours))
}

async fn send(user: &User, topic: &str, records: Vec<InputRecord>) -> Result<Vec<Outcome>, Error> {
    // A broker refuses a batch as a whole, so none may hold the records of two requests.
    let producer = user.producer()?;
    let turn = user.sending.lock().await;
    // This only closes the open batches. Its outcome is that of earlier requests.
    drop(producer.flush().now_or_never());
    let mut deliveries = Vec::with_capacity(records.len());
    for record in records {
        let sent = producer.send(record.to_topic(topic)).await;
        deliveries.push(sent.map_err(|error| Rc::new(Refusal::from(error))));
    }
    drop(turn);
    let mut outcomes = Vec::with_capacity(deliveries.len());
    for delivery in deliveries {
        outcomes.push(match delivery {
            Ok(delivery) => match delivery.await {
                Ok(stored) => Ok(Stored {
                    partition: stored.partition,
                    offset: stored.known_offset(),
                }),
                Err(error) => Err(Rc::new(error.into())),
            },
            Err(refusal) => Err(refusal),
        });
    }
    Ok(outcomes)
}

/// The error of the first record that failed, with the outcome of each.
fn partial(first: &Refusal, what: &str, outcomes: &[Outcome], json: &[u8]) -> Error {
    let failed = outcomes.iter().filter(|it| it.is_err()).count();
    let all = outcomes.len();
    let message = format!("{what}: {} ({failed} of {all} records)", first.error);
    let mut error = Error::new(&first.error, message);
    if let Some(status) = first.status {
        error = error.with_status(status);
    }
    let may_be_stored = |it: &Outcome| !it.as_ref().is_err_and(|refusal| refusal.no_effect);
    if !outcomes.iter().any(may_be_stored) {
        return error;
    }
    let done = serde_json::from_slice(json).unwrap_or_default();
    error.perhaps_done(true).after(done)
}
