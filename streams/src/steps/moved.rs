//! Both ends of a moved topic, which takes events to the partitions of their keys.
//!
//! `highwater_streams_plan::envelope` has the format of its records.

use std::marker::PhantomData;
use std::sync::Arc;

use highwater_client::partition_of_key;
use highwater_proto::batch::Record;
use highwater_streams_plan::envelope::Envelope;

use super::source::source;
use crate::error::{Error, Result};
use crate::state::{Format, RoundTrips};
use crate::task::{Announce, Decoded, Event, Occasion, Pass, Step, check_state_key};
use crate::time::{Mark, Position, order_at};
use crate::topic::key_bytes;
use crate::topology::{Mover, Needs};
use crate::{BoxError, Key, Stored, Time, Value};

/// A partition whose receiver sorts gets a mark after this many events, and not only at the commit.
/// Otherwise the receiver would hold all events of a commit, and store most of them meanwhile.
const EVENTS_PER_MARK: usize = 256;

pub(crate) fn mover<K: Key, V: Value + Stored>(is_table: bool) -> Mover {
    Mover {
        sink: Arc::new(move |_| {
            Ok(Box::new(Sender::<K, V> {
                format: Format::new(&[]),
                round_trips: RoundTrips::default(),
                is_table,
                receivers: Vec::new(),
                key: PhantomData,
            }))
        }),
        source: Arc::new(|setup| {
            let format = Format::<V>::new(setup.upgrades);
            source::<K, V>(move |record, head| {
                decode(&format, record, head).map_err(|error| {
                    Error::Incompatible(format!(
                        "an event in a repartition topic is unreadable: {error}"
                    ))
                })
            })
        }),
        to_json: to_json::<V>,
        format: Format::<V>::new(&[]).id,
        reads_format: |id| Format::<V>::new(&[]).reads(id),
        is_table,
    }
}

pub(crate) fn is_event(record: &Record) -> bool {
    let envelope = record
        .value
        .as_deref()
        .map(postcard::from_bytes::<Envelope>);
    matches!(envelope, Some(Ok(envelope)) if envelope.event_time_ms().is_some())
}

fn to_json<V: Stored>(record: &Record) -> Option<String> {
    let (_, value) = postcard::take_from_bytes::<Envelope>(record.value.as_deref()?).ok()?;
    serde_json::to_string(&Format::<V>::new(&[]).read(value).ok()?).ok()
}

fn decode<K: Key, V: Stored>(
    format: &Format<V>,
    record: &Record,
    head: &mut Option<(K, V)>,
) -> Result<Decoded, BoxError> {
    let Ok((envelope, value)) = postcard::take_from_bytes(record.value.as_deref().unwrap_or(&[]))
    else {
        return Ok(Decoded::Unreadable(
            "the app did not write this record".to_owned(),
        ));
    };
    let decoded = match envelope {
        Envelope::Event { time_ms } => Decoded::Event(Time::from_millis(time_ms)),
        Envelope::OrderedEvent { time_ms, order } => {
            Decoded::OrderedEvent(Time::from_millis(time_ms), order)
        }
        Envelope::Watermark {
            sender,
            watermark_ms,
        } => return Ok(decoded_mark(sender, watermark_ms, Position::MIN, false)),
        Envelope::Mark {
            sender,
            watermark_ms,
            frontier,
            has_lag,
        } => return Ok(decoded_mark(sender, watermark_ms, frontier, has_lag)),
    };
    let key = K::read(record.key.as_deref())?;
    match format.read(value) {
        Ok(value) => *head = Some((key, value)),
        // The type is right, so only this value is at fault.
        Err(error) if value.starts_with(&format.id.to_be_bytes()) => {
            return Ok(Decoded::Unreadable(error.to_string()));
        }
        Err(error) => return Err(error),
    }
    Ok(decoded)
}

fn decoded_mark(sender: u16, watermark_ms: i64, frontier: Position, has_lag: bool) -> Decoded {
    let mark = Mark {
        watermark: Time::from_millis(watermark_ms),
        frontier,
    };
    Decoded::Mark {
        sender,
        mark,
        has_lag,
    }
}

/// The shortest envelope that has what later operators need of an event's order key.
#[inline]
fn envelope<K, V>(event: &Event<K, V>, needs: Needs) -> Envelope {
    let time_ms = event.time.as_millis();
    let position = event.order.position;
    if needs.order {
        let order = event.order.clone();
        return Envelope::OrderedEvent { time_ms, order };
    }
    let is_implied = position.time_ms == time_ms && !position.by_clock;
    if is_implied || !needs.stream_times {
        return Envelope::Event { time_ms };
    }
    let order = order_at(Position {
        partition: 0,
        offset: 0,
        ..position
    });
    Envelope::OrderedEvent { time_ms, order }
}

struct Sender<K, V> {
    format: Format<V>,
    round_trips: RoundTrips,
    is_table: bool,
    /// By partition.
    receivers: Vec<Receiver>,
    key: PhantomData<K>,
}

/// What a task has sent to one partition since it opened.
#[derive(Clone, Default)]
struct Receiver {
    /// The last mark, and whether the task had lag.
    mark: Option<(Mark, bool)>,
    events_since_mark: usize,
}

impl<K: Key, V: Value + Stored> Sender<K, V> {
    fn send_events(&mut self, pass: &mut Pass<'_>) -> Result<()> {
        let now = pass.now.wall;
        let needs = pass.step().needs;
        let (mut key, mut value) = (Vec::new(), Vec::new());
        let events = pass.take::<K, V>(0);
        pass.write_each(pass.target(), &events, |writer, count, event, headers| {
            let key = key_bytes(&event.key, &mut key);
            // The receiver cannot skip a change, and no correction could shorten its key there.
            if self.is_table {
                check_state_key(key)?;
            }
            let partition = key.map_or(0, |key| partition_of_key(key, count));
            self.receivers[partition as usize].events_since_mark += 1;
            value.clear();
            postcard::to_extend(&envelope(event, needs), &mut value)?;
            let start = value.len();
            self.format.write(&event.value, &mut value)?;
            // The receiver reports an event that it cannot read.
            drop((self.round_trips).note(&self.format, &event.value, &value[start..]));
            writer.write(partition, now, key, Some(&value), headers)
        })
    }

    /// Sends the bounds that the receivers need, if they have changed and a mark is due.
    fn announce(&mut self, pass: &mut Pass<'_>) -> Result<(), BoxError> {
        let needs = pass.step().needs;
        let is_for_all = pass.occasion == Occasion::Commit(Announce::Changes);
        // A task that waits for a load takes the sender's committed offsets as the sign that it has
        // ended. So each commit must say whether the sender still holds changes.
        let is_load = pass.occasion != Occasion::Chunk && pass.step().loading.goes_first();
        if !is_for_all && !is_load && !needs.order {
            return Ok(());
        }
        let has_events = pass.partition() < pass.step().partitions;
        if !has_events || !(needs.carries_time() || needs.frontier) {
            return Ok(());
        }
        let mut mark = Mark::START;
        if needs.carries_time() {
            mark.watermark = pass.watermark();
        }
        if needs.frontier {
            mark.frontier = pass.mark().frontier;
        }
        let report = Some((mark, pass.has_lag));
        let value = postcard::to_vec(&Envelope::Mark {
            sender: pass.partition().try_into()?,
            watermark_ms: mark.watermark.as_millis(),
            frontier: mark.frontier,
            has_lag: pass.has_lag,
        })?;
        let now = pass.now.wall;
        for (partition, receiver) in (0..).zip(&mut self.receivers) {
            let has_new_frontier = receiver
                .mark
                .is_none_or(|(it, _)| it.frontier != mark.frontier);
            let is_due = is_for_all
                || (is_load && has_new_frontier)
                || (needs.order && receiver.events_since_mark >= EVENTS_PER_MARK);
            if !is_due || receiver.mark == report {
                continue;
            }
            receiver.mark = report;
            receiver.events_since_mark = 0;
            let (writer, _) = pass.writer(pass.target());
            writer.write(partition, now, None, Some(&value), &[])?;
            // This count delays the next announcement, which the marks among events must not do.
            if is_for_all {
                pass.count_mark();
            }
        }
        Ok(())
    }
}

impl<K: Key, V: Value + Stored> Step for Sender<K, V> {
    fn run(&mut self, pass: &mut Pass<'_>) -> Result<()> {
        if self.receivers.is_empty() {
            self.receivers = vec![Receiver::default(); pass.writer(pass.target()).1 as usize];
        }
        self.send_events(pass)?;
        self.announce(pass)
            .map_err(|error| Error::step("move", error))
    }
}
