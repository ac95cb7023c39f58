//! Records as they come, as server-sent events. The id of each is the cursor behind it.

use std::io::Write as _;
use std::mem::take;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use highwater_client::{ConsumedRecord, Reason};
use highwater_commands::offset_spec::OffsetSpec;
use highwater_commands::positions::{self, TopicBounds};
use highwater_filter::Filter;
use highwater_formats::filtering::filter_input;
use highwater_formats::schemas::Decoded;
use serde_json::{Value, json};
use tokio::sync::{mpsc, oneshot};
use tokio::task::spawn_local;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::task::AbortOnDropHandle;

use super::cursor::Cursor;
use super::decoding::Decoder;
use super::feed::{Feed, MEMORY_PAUSE};
use super::{LOOKUPS_AT_ONCE, Selection, filter, place};
use crate::answer::{self, Answer};
use crate::api::Call;
use crate::error::Error;
use crate::memory::Paid;
use crate::sessions::Visitor;
use crate::turns::Turn;

/// So that a cursor fits the headers that proxies take.
const MAX_PARTITIONS: usize = 256;
/// Proxies close a connection that is silent for longer.
const KEEPALIVE: Duration = Duration::from_secs(15);
/// Events that are there already are sent together, up to this size.
const PIECE_BYTES: usize = 64 << 10;
/// After this time without a record, a tail gives back the memory of its large batches.
const IDLE: Duration = Duration::from_secs(2);

struct Tail {
    feed: Feed,
    decoder: Decoder,
    filter: Filter,
    cursor: Cursor,
    /// What is to be sent next.
    events: Vec<u8>,
    /// For its large records.
    paid: Paid,
    _place: Turn,
}

/// The connection has room for the next piece.
type Demand = oneshot::Sender<Bytes>;

pub(crate) async fn tail(call: &Call<'_>) -> Result<Answer, Error> {
    let (tail, (demand, demands)) = (Tail::begin(call).await?, mpsc::channel(1));
    // A task, because batches also arrive while the client reads nothing.
    let task = AbortOnDropHandle::new(spawn_local(tail.run(call.visitor.clone(), demands)));
    let pieces = stream::unfold((demand, task), async |(demand, task)| {
        let (reply, piece) = oneshot::channel();
        demand.send(reply).await.ok()?;
        Some((piece.await.ok()?, (demand, task)))
    });
    let stopping = call.api.sources.stop.clone().cancelled_owned();
    Ok(answer::events(pieces.take_until(stopping)))
}

impl Tail {
    async fn begin(call: &Call<'_>) -> Result<Self, Error> {
        let (_, filter) = filter::from_parameters(&call.parameters)?;
        let from = place(call, "from")?;
        let _place = call.share.tails.try_take();
        let _place = _place.ok_or_else(|| Error::busy("tails", "server.web.max_tails"))?;
        let selection = Selection::of(call, MAX_PARTITIONS).await?;
        selection.check_may_read(call).await?;
        let last_id = call.request.headers.get("last-event-id");
        let resumed = match last_id.filter(|id| !id.is_empty()) {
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
        let bounds = &TopicBounds::fetch(&admin, &topic, &selection.partitions).await;
        let lookups = selection.partitions.iter().map(|partition| {
            let resumed = cursor.offsets.get(partition).copied();
            let from = resumed.map_or(from, OffsetSpec::At);
            let admin = &admin;
            let topic = &topic;
            async move {
                let bounds = bounds.of(*partition).await?;
                super::find_start(admin, topic, *partition, bounds, from).await
            }
        });
        let found: Vec<_> = (stream::iter(lookups)
            .buffered(LOOKUPS_AT_ONCE)
            .try_collect())
        .await?;
        if selection.is_whole {
            (cursor.offsets).retain(|partition, _| selection.partitions.contains(partition));
        }
        let mut lost = Vec::new();
        for position in found {
            // One below the start is kept, so that the loss is told.
            let offset = position.offset.min(position.held.end);
            let known = cursor.offsets.insert(position.partition, offset);
            lost.extend(known.filter(|known| *known > offset).map(|_| position));
        }
        let named = (!selection.is_whole).then(|| selection.partitions.clone());
        let mut tail = Self {
            feed: Feed::new(call, (topic, selection.id), named),
            decoder: Decoder::of(call)?,
            filter,
            cursor,
            events: Vec::new(),
            paid: Paid::default(),
            _place,
        };
        tail.feed.consumer(&tail.cursor).await?;
        tail.tell("begin", &json!({"partitions": selection.partitions}));
        for it in lost {
            tail.tell_gap(
                it.partition,
                it.offset,
                it.held.end,
                Reason::OffsetOutOfRange,
            );
        }
        Ok(tail)
    }

    async fn run(mut self, visitor: Visitor, mut demands: mpsc::Receiver<Demand>) {
        loop {
            let reply = match timeout(MEMORY_PAUSE, demands.recv()).await {
                Ok(Some(reply)) => reply,
                Ok(None) => return,
                Err(_) => {
                    self.feed.settle();
                    continue;
                }
            };
            let outcome = visitor.during_login(self.gather()).await;
            let failure = outcome.map_err(Error::without_effect).err();
            if let Some(error) = &failure {
                self.tell("failure", &error.to_json());
            }
            let piece = take(&mut self.paid).holding(take(&mut self.events));
            if reply.send(piece).is_err() || failure.is_some() {
                return;
            }
        }
    }

    /// Waits until there is something to send, and adds what else is there.
    async fn gather(&mut self) -> Result<(), Error> {
        let keepalive_at = Instant::now() + KEEPALIVE;
        while self.events.len() < PIECE_BYTES && Instant::now() < keepalive_at {
            // A filter may pass over a million records, and other requests share the thread.
            tokio::task::consume_budget().await;
            let has_events = !self.events.is_empty();
            if has_events && !self.feed.is_open() {
                break;
            }
            let consumer = self.feed.consumer(&self.cursor).await?;
            let idle_at = keepalive_at.min(Instant::now() + IDLE);
            let received = match has_events {
                true => consumer.recv().now_or_never(),
                false => timeout_at(idle_at, consumer.recv()).await.ok(),
            };
            match received {
                Some(Ok(mut record)) if self.feed.settle() => {
                    let decoded = self.decoder.apply(&mut record).await?;
                    for message in self.decoder.take_filter_notes() {
                        self.tell("note", &json!({"message": message}));
                    }
                    self.add(&record, decoded);
                    for message in self.filter.take_new_notes() {
                        self.tell("note", &json!({"message": message}));
                    }
                }
                Some(Ok(_)) => {}
                Some(Err(error)) => self.go_on_after(error).await?,
                None if has_events => break,
                None if self.feed.has_paid() => self.feed.close(0),
                None => {}
            }
        }
        if self.events.is_empty() {
            drop(write!(self.events, ": waiting\nid: {}\n\n", self.cursor));
        }
        Ok(())
    }

    /// Leaves the cursor before a record for which there is no memory.
    fn add(&mut self, record: &ConsumedRecord, decoded: Decoded) {
        let (partition, next) = (record.partition, record.offset + 1);
        if !self.filter.passes(&filter_input(record, &decoded)) {
            self.cursor.offsets.insert(partition, next);
            return;
        }
        let mut line = Vec::new();
        super::write(record, decoded, &mut line);
        let (bytes, share) = (line.len(), Rc::clone(&self.feed.share));
        if bytes > share.memory.most_bytes() {
            return self.skip(partition, next, Reason::MessageTooLarge);
        }
        if bytes > PIECE_BYTES && share.memory.pay(bytes, &mut self.paid).is_err() {
            // It may fit in the place of the batches.
            self.feed.close(0);
            if share.memory.pay(bytes, &mut self.paid).is_err() {
                return self.feed.close(bytes);
            }
        }
        self.cursor.offsets.insert(partition, next);
        drop(write!(self.events, "id: {}\ndata: ", self.cursor));
        self.events.reserve(bytes + 1);
        self.events.append(&mut line);
        self.events.push(b'\n');
    }

    /// Tells of records that are gone or cannot be read, and goes on behind them.
    async fn go_on_after(&mut self, error: highwater_client::Error) -> Result<(), Error> {
        use highwater_client::Error::{BadBatch, Partition};
        let (partition, next) = match (&error, error.unreadable()) {
            (BadBatch { partition, .. }, Some(unreadable)) => (*partition, unreadable.end.0),
            (Partition { partition, .. }, _) if error.reason() == Reason::OffsetOutOfRange => {
                let at = self.cursor.offsets.get(partition).copied().unwrap_or(0);
                let (admin, at) = (self.feed.user.client.admin(), OffsetSpec::At(at));
                let found = positions::find_one(&admin, &self.feed.topic, *partition, at).await?;
                (*partition, found.nearest_held())
            }
            _ => return Err(error.into()),
        };
        self.feed.seek(partition, next)?;
        self.skip(partition, next, error.reason());
        Ok(())
    }

    fn skip(&mut self, partition: u32, next: u64, reason: Reason) {
        let from = self.cursor.offsets.insert(partition, next).unwrap_or(0);
        self.tell_gap(partition, from, next, reason);
    }

    fn tell_gap(&mut self, partition: u32, from: u64, to: u64, reason: Reason) {
        let reason = reason.name();
        let gap = json!({"partition": partition, "from": from, "to": to, "reason": reason});
        self.tell("gap", &gap);
    }

    fn tell(&mut self, event: &str, data: &Value) {
        let (events, id) = (&mut self.events, &self.cursor);
        drop(write!(events, "event: {event}\nid: {id}\ndata: {data}\n\n"));
    }
}
