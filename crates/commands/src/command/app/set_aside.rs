//! `highwater app late` and `highwater app dead`

use std::collections::VecDeque;

use clap::Args;
use highwater_client::{Client, ConsumedRecord, Error, StartOffset};
use highwater_streams_plan::headers;
use highwater_terminal::Table;
use serde::Serialize;

use super::stored::StoredApp;
use crate::context::CommandContext;
use crate::dead_record::{Origin, base64_unless_text, header, lossy, short};
use crate::explain::explain;
use crate::failure::Failure;

/// Bytes of each field that are kept inside a broker. Base64 can be cut at a multiple of four.
const EMBEDDED_FIELD_BYTES: usize = 8 << 10;

/// Options of `highwater app late` and `highwater app dead`.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Name of the app
    pub(super) app: String,

    /// Show only the most recent N records
    #[arg(short = 'n', long, value_name = "N", default_value_t = 100)]
    count: usize,
}

impl Origin {
    /// `None` for an event that the app computed.
    pub(super) fn of(record: &ConsumedRecord) -> Option<Self> {
        Self::in_headers(
            record,
            [headers::TOPIC, headers::PARTITION, headers::OFFSET],
        )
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
        .skip_deleted()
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

fn text(records: &VecDeque<SetAside>) -> String {
    let mut table = Table::new(["FROM", "OPERATOR", "KEY", "VALUE", "REASON"]);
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
