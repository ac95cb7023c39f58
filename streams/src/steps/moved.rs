//! Both ends of a moved topic, which takes events to the partitions of their keys.
//!
//! A record has the event's key. Its value is an `Envelope` in postcard, followed for an event by
//! the value as `Format` writes it. `highwater_streams_plan::moved_format` knows this layout too.
//! A mark is followed by the sender's frontier and by its [`Provisional`] watermark. The last is
//! left out if there is none, and then the frontier too if it is `Time::MAX`.

use std::marker::PhantomData;
use std::sync::Arc;

use highwater_client::partition_of_key;
use highwater_proto::batch::Record;
use serde::{Deserialize, Serialize};

use super::source::source;
use crate::error::{Error, Result};
use crate::state::{Format, RoundTrips};
use crate::task::{Announce, Decoded, Occasion, Pass, Step, TopicWriter, check_state_key};
use crate::time::{Mark, Provisional};
use crate::topic::key_bytes;
use crate::topology::Mover;
use crate::{BoxError, Key, Stored, Time, Value};

#[derive(Serialize, Deserialize)]
enum Envelope {
    Event(Time),
    Mark { sender: u16, mark: Mark },
}

pub(crate) fn mover<K: Key, V: Value + Stored>(is_table: bool) -> Mover {
    Mover {
        sink: Arc::new(move |_| {
            Ok(Box::new(Sender::<K, V> {
                format: Format::new(&[]),
                round_trips: RoundTrips::default(),
                is_table,
                sent: Vec::new(),
                watermark: Time::MIN,
                provisional: None,
                frontier: Time::MIN,
                key: PhantomData,
            }))
        }),
        source: Arc::new(|setup| {
            let format = Format::<V>::new(setup.upgrades);
            source::<K, V>(move |record, head| {
                decode(&format, record, head).map_err(|error| {
                    Error::Incompatible(format!("an event in a moved topic is unreadable: {error}"))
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
    matches!(
        record.value.as_deref().map(postcard::from_bytes),
        Some(Ok(Envelope::Event(_)))
    )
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
    match envelope {
        Envelope::Mark { sender, mark } => {
            let (frontier, rest) = postcard::take_from_bytes(value).unwrap_or((Time::MAX, &[]));
            Ok(Decoded::Mark {
                sender,
                mark,
                frontier,
                provisional: postcard::from_bytes(rest).ok(),
            })
        }
        Envelope::Event(time) => {
            let key = K::read(record.key.as_deref())?;
            match format.read(value) {
                Ok(value) => *head = Some((key, value)),
                // The type is right, so only this value is at fault.
                Err(error) if value.starts_with(&format.id.to_be_bytes()) => {
                    return Ok(Decoded::Unreadable(error.to_string()));
                }
                Err(error) => return Err(error),
            }
            Ok(Decoded::Event(time))
        }
    }
}

struct Sender<K, V> {
    format: Format<V>,
    round_trips: RoundTrips,
    is_table: bool,
    /// The last report that this instance of the task sent to each partition.
    sent: Vec<Option<Report>>,
    /// The watermark that holds in later runs too.
    watermark: Time,
    provisional: Option<Provisional>,
    /// The task's frontier before this chunk.
    frontier: Time,
    key: PhantomData<K>,
}

/// What the receivers need to know.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Report {
    mark: Mark,
    frontier: Time,
    provisional: Option<Provisional>,
}

impl Report {
    /// The watermark in this run.
    fn watermark(self) -> Time {
        (self.provisional).map_or(self.mark.watermark, |it| it.watermark)
    }
}

fn write_mark(
    writer: &mut TopicWriter,
    sender: u32,
    partition: u32,
    report: Report,
    now: Time,
) -> Result<(), BoxError> {
    let mut value = postcard::to_stdvec(&Envelope::Mark {
        sender: sender.try_into()?,
        mark: report.mark,
    })?;
    if let Some(provisional) = report.provisional {
        postcard::to_io(&(report.frontier, provisional), &mut value)?;
    } else if report.frontier < Time::MAX {
        postcard::to_io(&report.frontier, &mut value)?;
    }
    writer.write(partition, now, None, Some(&value), &[])
}

impl<K: Key, V: Value + Stored> Sender<K, V> {
    /// `None` if the receivers need no marks.
    fn report(&self, pass: &Pass<'_>, is_idle: bool) -> Option<Report> {
        let needs = pass.step().needs;
        let mark = needs.carries_time().then_some(Mark {
            watermark: self.watermark,
            is_idle,
        });
        let frontier = needs.is_ordered().then_some(self.frontier);
        (mark.is_some() || frontier.is_some()).then(|| Report {
            mark: mark.unwrap_or(Mark::START),
            frontier: frontier.unwrap_or(Time::MAX),
            provisional: mark.and(self.provisional),
        })
    }

    fn send_events(&mut self, pass: &mut Pass<'_>) -> Result<()> {
        let (now, sender, report) = (pass.now.wall, pass.partition(), self.report(pass, false));
        let (mut key, mut value) = (Vec::new(), Vec::new());
        let events = pass.take::<K, V>(0);
        pass.write_each(pass.target(), &events, |writer, count, event, headers| {
            let key = key_bytes(&event.key, &mut key);
            // The receiver cannot skip a change, and no correction could shorten its key there.
            if self.is_table {
                check_state_key(key)?;
            }
            let partition = key.map_or(0, |key| partition_of_key(key, count));
            // The receiver must know that this task is active, and whether the event may be late.
            let sent = &mut self.sent[partition as usize];
            if let Some(report) = report
                && sent.is_none_or(|sent| {
                    let is_behind = event.time < report.watermark();
                    sent.mark.is_idle || (is_behind && sent.watermark() != report.watermark())
                })
            {
                write_mark(writer, sender, partition, report, now)?;
                *sent = Some(report);
            }
            value.clear();
            postcard::to_io(&Envelope::Event(event.time), &mut value)?;
            let start = value.len();
            self.format.write(&event.value, &mut value)?;
            // The receiver reports an event that it cannot read.
            drop((self.round_trips).note(&self.format, &event.value, &value[start..]));
            writer.write(partition, now, key, Some(&value), headers)
        })
    }

    fn announce(&mut self, pass: &mut Pass<'_>) -> Result<(), BoxError> {
        let Some(report) = self.report(pass, pass.is_idle) else {
            return Ok(());
        };
        let (now, sender, topic) = (pass.now.wall, pass.partition(), pass.target());
        // Each idle mark lets later stages advance, so the inputs must have confirmed it.
        let repeats = report.mark.is_idle && report.watermark() < Time::MAX;
        if repeats && pass.occasion != Occasion::Commit(Announce::ChangesAndIdleness) {
            return Ok(());
        }
        for (partition, sent) in (0..).zip(&mut self.sent) {
            if sent.replace(report) != Some(report) || repeats {
                write_mark(pass.writer(topic).0, sender, partition, report, now)?;
                pass.count_mark();
            }
        }
        Ok(())
    }
}

impl<K: Key, V: Value + Stored> Step for Sender<K, V> {
    fn run(&mut self, pass: &mut Pass<'_>) -> Result<()> {
        if self.sent.is_empty() {
            self.sent = vec![None; pass.writer(pass.target()).1 as usize];
        }
        self.send_events(pass)?;
        self.watermark = pass.watermark.min(pass.reached);
        self.provisional = (pass.watermark > pass.reached).then(|| Provisional {
            run: pass.run(),
            watermark: pass.watermark,
        });
        self.frontier = pass.frontier;
        if matches!(pass.occasion, Occasion::Commit(what) if what != Announce::Nothing) {
            self.announce(pass)
                .map_err(|error| Error::step("move", error))?;
        }
        Ok(())
    }
}
