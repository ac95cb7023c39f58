//! Records as they come, as server-sent events. The id of each is the cursor behind it.

use std::io::Write as _;
use std::rc::Rc;
use std::time::Duration;

use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use highwater_client::{ConsumedRecord, Consumer, OffsetReset, Reason, StartOffset};
use highwater_commands::offset_spec::OffsetSpec;
use highwater_commands::positions;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout_at};

use super::cursor::Cursor;
use super::decoding::Decoder;
use super::filter::Filter;
use super::{LOOKUPS_AT_ONCE, Selection, place};
use crate::answer::{self, Answer};
use crate::api::Call;
use crate::clients::User;
use crate::error::Error;
use crate::memory::Paid;
use crate::sessions::Visitor;
use crate::shares::{Share, Turn};

/// So that a cursor fits the headers that proxies take.
const MAX_PARTITIONS: usize = 256;
/// Proxies close a connection that is silent for longer.
const KEEPALIVE: Duration = Duration::from_secs(15);
const FETCH_BYTES: u32 = 512 << 10;
/// Events that are there already are sent together, up to this size.
const PIECE_BYTES: usize = 64 << 10;
/// How long a larger record waits for memory, and how often it looks.
const MEMORY_PATIENCE: Duration = Duration::from_secs(10);
const MEMORY_PAUSE: Duration = Duration::from_millis(50);

struct Tail {
    topic: String,
    consumer: Consumer,
    decoder: Decoder,
    filter: Filter,
    cursor: Cursor,
    /// What is to be sent next.
    events: Vec<u8>,
    /// For its large records.
    paid: Paid,
    user: Rc<User>,
    share: Rc<Share>,
    _place: Turn,
}

pub(crate) async fn tail(call: &Call<'_>) -> Result<Answer, Error> {
    let begun = Some((Tail::begin(call).await?, call.visitor.clone()));
    let pieces = stream::unfold(begun, async |state: Option<(Tail, Visitor)>| {
        let (mut tail, visitor) = state?;
        let failure = visitor.during_login(tail.gather()).await;
        let failure = failure.map_err(Error::without_effect);
        if let Err(error) = &failure {
            tail.tell("failure", &error.to_json());
        }
        let piece = std::mem::take(&mut tail.paid).holding(std::mem::take(&mut tail.events));
        Some((piece, failure.is_ok().then_some((tail, visitor))))
    });
    let stopping = call.api.sources.stop.clone().cancelled_owned();
    Ok(answer::events(pieces.take_until(stopping)))
}

impl Tail {
    async fn begin(call: &Call<'_>) -> Result<Self, Error> {
        let (filter, from) = (Filter::of(&call.parameters)?, place(call, "from")?);
        let _place = call.share.tails.try_take();
        let _place = _place.ok_or_else(|| Error::busy("tails", "server.web.max_tails"))?;
        let selection = Selection::of(call, MAX_PARTITIONS).await?;
        let resumed = match call.request.headers.get("last-event-id") {
            Some(id) => Some(String::from_utf8_lossy(id.as_bytes()).into_owned()),
            None => call.parameters.text("cursor")?,
        };
        let mut cursor = Cursor::of(resumed.as_deref(), selection.id)?;
        // A partition that the cursor does not have was added later.
        let from = match resumed {
            Some(_) => OffsetSpec::Start,
            None => from.unwrap_or(OffsetSpec::End),
        };
        let (client, topic) = (&call.user.client, selection.topic);
        let admin = client.admin();
        let lookups = selection.partitions.iter().map(|partition| {
            let resumed = cursor.offsets.get(partition).copied();
            positions::find_one(
                &admin,
                &topic,
                *partition,
                resumed.map_or(from, OffsetSpec::At),
            )
        });
        let found: Vec<_> = (stream::iter(lookups)
            .buffered(LOOKUPS_AT_ONCE)
            .try_collect())
        .await?;
        let mut builder = super::consumer(client, FETCH_BYTES).offset_reset(OffsetReset::Fail);
        for position in found {
            // One below the start is kept, so that the loss is told.
            let offset = position.offset.min(position.held.end);
            cursor.offsets.insert(position.partition, offset);
            builder = builder.assign(&topic, position.partition, StartOffset::at(offset));
        }
        if selection.is_whole {
            builder = builder.follow(&topic);
        }
        let mut tail = Self {
            consumer: builder.build().await?,
            topic,
            decoder: Decoder::of(call)?,
            filter,
            cursor,
            events: Vec::new(),
            paid: Paid::default(),
            user: Rc::clone(&call.user),
            share: Rc::clone(&call.share),
            _place,
        };
        tail.tell("begin", &json!({"partitions": selection.partitions}));
        Ok(tail)
    }

    /// Waits until there is something to send, and adds what else is there.
    async fn gather(&mut self) -> Result<(), Error> {
        let keepalive_at = Instant::now() + KEEPALIVE;
        while self.events.len() < PIECE_BYTES {
            // A filter may pass over a million records, and other requests share the thread.
            tokio::task::consume_budget().await;
            let received = match self.events.is_empty() {
                true if Instant::now() >= keepalive_at => None,
                true => timeout_at(keepalive_at, self.consumer.recv()).await.ok(),
                false => self.consumer.recv().now_or_never(),
            };
            match received {
                Some(Ok(record)) => self.add(record).await?,
                Some(Err(error)) => self.go_on_after(error).await?,
                None => break,
            }
        }
        if self.events.is_empty() {
            drop(write!(self.events, ": waiting\nid: {}\n\n", self.cursor));
        }
        Ok(())
    }

    /// Moves the cursor only when nothing is left to wait for.
    async fn add(&mut self, mut record: ConsumedRecord) -> Result<(), Error> {
        let decoded = self.decoder.apply(&mut record).await;
        let (partition, next) = (record.partition, record.offset + 1);
        if !self.filter.passes(&record) {
            self.cursor.offsets.insert(partition, next);
            return Ok(());
        }
        let render = || {
            let mut line = Vec::new();
            super::write(&record, decoded, &mut line);
            line
        };
        let mut line = render();
        let bytes = line.len();
        if bytes > self.share.memory.most_bytes() {
            self.skip(partition, next, Reason::MessageTooLarge);
            return Ok(());
        }
        if bytes > PIECE_BYTES && self.share.memory.pay(bytes, &mut self.paid).is_err() {
            drop(line);
            self.await_memory(bytes).await?;
            line = render();
        }
        self.cursor.offsets.insert(partition, next);
        drop(write!(self.events, "id: {}\ndata: ", self.cursor));
        self.events.reserve(bytes + 1);
        self.events.append(&mut line);
        self.events.push(b'\n');
        Ok(())
    }

    /// Waits outside the budget's queue, where it would hold up the broker's other clients.
    async fn await_memory(&mut self, bytes: usize) -> Result<(), Error> {
        let end = Instant::now() + MEMORY_PATIENCE;
        loop {
            sleep(MEMORY_PAUSE).await;
            let paid = self.share.memory.pay(bytes, &mut self.paid);
            if paid.is_ok() || Instant::now() >= end {
                return paid;
            }
        }
    }

    /// Tells of records that are gone or cannot be read, and goes on behind them.
    async fn go_on_after(&mut self, error: highwater_client::Error) -> Result<(), Error> {
        use highwater_client::Error::{BadBatch, Partition};
        let (partition, next) = match (&error, error.unreadable()) {
            (BadBatch { partition, .. }, Some(unreadable)) => (*partition, unreadable.end.0),
            (Partition { partition, .. }, _) if error.reason() == Reason::OffsetOutOfRange => {
                let at = self.cursor.offsets.get(partition).copied().unwrap_or(0);
                let (admin, at) = (self.user.client.admin(), OffsetSpec::At(at));
                let found = positions::find_one(&admin, &self.topic, *partition, at).await?;
                (*partition, found.nearest_held())
            }
            _ => return Err(error.into()),
        };
        (self.consumer).seek(&self.topic, partition, StartOffset::at(next))?;
        self.skip(partition, next, error.reason());
        Ok(())
    }

    fn skip(&mut self, partition: u32, next: u64, reason: Reason) {
        let from = self.cursor.offsets.insert(partition, next).unwrap_or(0);
        let reason = reason.name();
        let gap = json!({"partition": partition, "from": from, "to": next, "reason": reason});
        self.tell("gap", &gap);
    }

    fn tell(&mut self, event: &str, data: &Value) {
        let (events, id) = (&mut self.events, &self.cursor);
        drop(write!(events, "event: {event}\nid: {id}\ndata: {data}\n\n"));
    }
}
