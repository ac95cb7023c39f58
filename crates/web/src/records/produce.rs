//! Produces the records of a body, and answers when they are durable.

use std::io::Write as _;

use futures::FutureExt as _;
use highwater_client::{Reason, RecordMetadata};
use highwater_commands::positions;
use highwater_formats::input::{self, InputOptions, Reader};
use highwater_formats::{Format, InputRecord};
use http::StatusCode;
use serde_json::{Value, json};

use crate::answer::Document;
use crate::api::Call;
use crate::clients::User;
use crate::error::Error;
use crate::memory::Paid;

const MAX_RECORDS: usize = 100_000;
/// The memory that a record takes beside its bytes, and that a field or a header does.
const RECORD_BYTES: usize = 256;
const FIELD_BYTES: usize = 64;
/// What the command line's words are called here.
const OPTIONS: [(&str, &str); 4] = [
    ("leave out --format json", "add ?format=text"),
    ("add --key-field NAME", "add ?key_field=NAME"),
    ("--key-field NAME", "?key_field=NAME"),
    ("--keep-partitions", "?keep_partitions=true"),
];

type Outcome = Result<RecordMetadata, Box<highwater_client::Error>>;

pub(crate) async fn produce(call: &Call<'_>, body: Vec<u8>) -> Result<Document, Error> {
    let (topic, admin) = (call.topic()?, call.user.client.admin());
    let (what, mut paid) = (format!("cannot produce to \"{topic}\""), Paid::default());
    let (records, notes) = decode(call, body, &mut paid)?;
    let (id, all) = positions::locate(&admin, &what, &topic, &[], "write").await?;
    let highest = records.iter().filter_map(|record| record.partition).max();
    if let Some(missing) = highest.filter(|it| !all.contains(it)) {
        positions::locate(&admin, &what, &topic, &[missing], "write").await?;
    }
    // Or a key would go to another partition than it does through other brokers.
    if (call.user.client.correct_topic(&topic, id, all.len())).await? {
        call.user.forget_producer();
    }
    let outcomes = send(&call.user, &topic, records).await?;
    if let Some(first) = outcomes.iter().find_map(|outcome| outcome.as_ref().err()) {
        call.user.forget_producer();
        return Err(partial(first, &what, &outcomes));
    }
    let mut json = b"{\"records\":[".to_vec();
    for (number, stored) in outcomes.iter().flatten().enumerate() {
        let (comma, partition) = (if number == 0 { "" } else { "," }, stored.partition);
        drop(match stored.known_offset() {
            Some(offset) => write!(
                json,
                r#"{comma}{{"partition":{partition},"offset":{offset}}}"#
            ),
            None => write!(json, r#"{comma}{{"partition":{partition},"offset":null}}"#),
        });
    }
    json.extend_from_slice(b"]}\n");
    Ok(Document {
        json,
        notes,
        total: None,
    })
}

/// Reads all records before one is sent, so that a malformed body stores nothing.
fn decode(
    call: &Call<'_>,
    body: Vec<u8>,
    paid: &mut Paid,
) -> Result<(Vec<InputRecord>, Vec<String>), Error> {
    let (format, options) = options(call)?;
    let memory = &call.api.memory;
    let cost = cost(&body, format);
    if cost + body.len() > memory.most_bytes() {
        return Err(too_many(
            "the body has more records and fields than fit in memory",
        ));
    }
    memory.pay(cost, paid)?;
    let (mut records, mut notes) = (Vec::new(), Vec::new());
    for chunk in Reader::new(&body[..], &options, format) {
        if let Some(error) = chunk.error {
            let why = match error {
                input::Error::Input(why) => why.to_string(),
                input::Error::Line(line, why) => format!("line {line}: {}", in_own_words(why)),
            };
            return Err(Error::new(
                Reason::InvalidRecord,
                format!("{why}; nothing was stored"),
            ));
        }
        records.extend(chunk.records.into_iter().map(|(_, record)| record));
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
    let (key, key_field) = (parameters.text("key")?, parameters.text("key_field")?);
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
    Ok((
        format,
        InputOptions::of_keys(key, key_field, keeps_partitions),
    ))
}

/// The most memory that reading and sending a body can take, without reading it.
fn cost(body: &[u8], format: Format) -> usize {
    let count = |byte| memchr::memchr_iter(byte, body).count();
    let parts = match format {
        Format::Json => RECORD_BYTES * count(b'{') + FIELD_BYTES * count(b','),
        _ => RECORD_BYTES * count(b'\n'),
    };
    3 * body.len() + parts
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
    let (producer, turn) = (user.producer()?, user.sending.lock().await);
    // This only closes the open batches. Its outcome is that of earlier requests.
    drop(producer.flush().now_or_never());
    let mut deliveries = Vec::with_capacity(records.len());
    for record in records {
        deliveries.push(
            producer
                .send(record.to_topic(topic))
                .await
                .map_err(Box::new),
        );
    }
    drop(turn);
    let mut outcomes = Vec::with_capacity(deliveries.len());
    for delivery in deliveries {
        outcomes.push(match delivery {
            Ok(delivery) => delivery.await.map_err(Box::new),
            Err(error) => Err(error),
        });
    }
    Ok(outcomes)
}

/// The error of the first record that failed, with the outcome of each.
fn partial(first: &highwater_client::Error, what: &str, outcomes: &[Outcome]) -> Error {
    let shown = |outcome: &Outcome| match outcome {
        Ok(stored) => json!({"partition": stored.partition, "offset": stored.known_offset()}),
        Err(error) => json!({"reason": error.reason().name(), "no_effect": error.is_definite()}),
    };
    let (failed, all) = (
        outcomes.iter().filter(|it| it.is_err()).count(),
        outcomes.len(),
    );
    let error = Error::new(
        first,
        format!("{what}: {first} ({failed} of {all} records)"),
    );
    let may_be_stored = |it: &Outcome| !it.as_ref().is_err_and(|error| error.is_definite());
    if !outcomes.iter().any(may_be_stored) {
        return error;
    }
    let done = json!({"records": Value::from_iter(outcomes.iter().map(shown))});
    error.perhaps_done(true).after(done)
}
