//! `highwater app late` and `highwater app dead`

use std::collections::VecDeque;
use std::fmt;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use clap::Args;
use highwater_client::{Client, ConsumedRecord, Error, StartOffset};
use highwater_streams_plan::headers;
use highwater_terminal::Table;
use serde::Serialize;

use super::stored::StoredApp;
use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;

/// Characters of a key or value in the table.
const SHOWN_CHARS: usize = 60;
/// Bytes of each field that are kept inside a broker. Base64 can be cut at a multiple of four.
const EMBEDDED_FIELD_BYTES: usize = 8 << 10;

/// Options of `highwater app late` and `highwater app dead`.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Name of the app
    pub(super) app: String,

    /// Show only this many, the most recent
    #[arg(short = 'n', long, value_name = "N", default_value_t = 100)]
    count: usize,
}

/// Where a record was read.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(super) struct Origin {
    pub(super) topic: String,
    pub(super) partition: u32,
    pub(super) offset: u64,
}

impl Origin {
    /// `None` for an event that the app computed.
    pub(super) fn of(record: &ConsumedRecord) -> Option<Self> {
        Some(Self {
            topic: header(record, headers::TOPIC)?,
            partition: header(record, headers::PARTITION)?.parse().ok()?,
            offset: header(record, headers::OFFSET)?.parse().ok()?,
        })
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}@{}", self.topic, self.partition, self.offset)
    }
}

/// A late or dead record, as JSON.
#[derive(Debug, Serialize)]
struct SetAside {
    from: Option<Origin>,
    step: String,
    reason: String,
    key: Option<String>,
    value: Option<String>,
    /// The bytes of a key or value that is not UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
    #[serde(skip)]
    is_cut: bool,
}

impl SetAside {
    fn cut(&mut self, bytes: usize) {
        let optional = [
            self.from.as_mut().map(|from| &mut from.topic),
            self.key.as_mut(),
            self.value.as_mut(),
            self.key_base64.as_mut(),
            self.value_base64.as_mut(),
        ];
        let fields = optional.into_iter().flatten();
        let fields = fields.chain([&mut self.step, &mut self.reason]);
        for field in fields.filter(|field| field.len() > bytes) {
            *field = field[..field.floor_char_boundary(bytes)].to_owned();
            self.is_cut = true;
        }
    }
}

pub(super) async fn run(
    options: Options,
    topic_of: fn(&str) -> String,
    context: &CommandContext,
) -> Result<(), Failure> {
    let topic = topic_of(&options.app);
    let what = format!("cannot read \"{topic}\"");
    let client = context.connect(&what).await?;
    let app = StoredApp::get(context, &client, &options.app, &what).await?;
    let field_bytes = match context.embedded {
        Some(_) => EMBEDDED_FIELD_BYTES,
        None => usize::MAX,
    };
    let found = match app.has_set_aside(&client.admin(), &topic).await {
        Ok(true) => read_last(&client, &topic, options.count, field_bytes).await,
        answer => answer.map(|_| Default::default()),
    };
    let (last, total) = found.map_err(|error| explain(&what, &error))?;
    if total > last.len() {
        context.note(&format!("the last {} of {total}; more with -n", last.len()));
    }
    if last.iter().any(|record| record.is_cut) {
        context.note("long fields are cut: `highwater app` shows them whole with --format json");
    }
    context.answer(|| text(&last), || &last)
}

async fn read_last(
    client: &Client,
    topic: &str,
    count: usize,
    field_bytes: usize,
) -> Result<(VecDeque<SetAside>, usize), Error> {
    let mut consumer = client
        .consumer()
        .topic(topic, StartOffset::Earliest)
        .build()
        .await?;
    let (mut last, mut total) = (VecDeque::new(), 0);
    while let Some(record) = consumer.next_until_end().await? {
        total += 1;
        let mut set_aside = SetAside {
            from: Origin::of(&record),
            step: header(&record, headers::STEP).unwrap_or_default(),
            reason: header(&record, headers::REASON).unwrap_or_default(),
            key: record.key.as_deref().map(lossy),
            value: header(&record, headers::JSON).or_else(|| record.value.as_deref().map(lossy)),
            key_base64: record.key.as_deref().and_then(base64_unless_text),
            value_base64: record.value.as_deref().and_then(base64_unless_text),
            is_cut: false,
        };
        set_aside.cut(field_bytes);
        last.push_back(set_aside);
        if last.len() > count {
            last.pop_front();
        }
        // Inside a broker, other requests share the thread.
        tokio::task::consume_budget().await;
    }
    Ok((last, total))
}

/// The last header of a name: the app's headers follow the record's own.
pub(super) fn header(record: &ConsumedRecord, name: &str) -> Option<String> {
    let named = record.headers.clone().filter(|header| header.key == name);
    named.last()?.value.as_deref().map(lossy)
}

fn lossy(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn base64_unless_text(bytes: &[u8]) -> Option<String> {
    let is_text = str::from_utf8(bytes).is_ok();
    (!is_text).then(|| BASE64_STANDARD.encode(bytes))
}

fn text(records: &VecDeque<SetAside>) -> String {
    let short = |text: Option<&str>| {
        let text = text.unwrap_or("-");
        match text.char_indices().nth(SHOWN_CHARS) {
            Some((end, _)) => format!("{}...", &text[..end]),
            None => text.to_owned(),
        }
    };
    let mut table = Table::new(["FROM", "STEP", "KEY", "VALUE", "REASON"]);
    for record in records {
        let from = record
            .from
            .as_ref()
            .map_or("computed".to_owned(), Origin::to_string);
        let (key, value) = (short(record.key.as_deref()), short(record.value.as_deref()));
        table.row([&from, &record.step, &key, &value, &record.reason]);
    }
    table.to_string()
}
