//! What a task's steps produce besides events: records, counts, and late and dead letters.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use highwater_proto::batch::{Header, NewRecord, Record};
use highwater_streams_plan::{headers, topics};

use super::chunk::Arrival;
use super::input::{Input, NULL_VALUE};
use super::outbox::Outbox;
use crate::error::{Error, Result};
use crate::steps::moved;
use crate::topology::Plan;
use crate::{LateReason, OnUnreadable, Time};

/// The number of consecutive offsets in which dead records are counted.
const POISON_SPAN: u64 = 1000;
/// How many committed dead letters of panics a task remembers.
const REMEMBERED_LETTERS: usize = 1000;
/// An error may quote a whole record.
const MAX_REASON_BYTES: usize = 1000;
/// How much of a key an error quotes.
const SHOWN_KEY_BYTES: usize = 100;
/// The JSON of a moved record is only for reading, and must leave room for the record.
const MAX_JSON_BYTES: usize = 64 << 10;

/// Which failed records an app goes on after.
#[derive(Clone, Copy)]
pub(crate) struct Tolerance {
    pub(crate) on_unreadable: OnUnreadable,
    pub(crate) max_dead_per_thousand: usize,
    /// An event for a result that `run_to_end` has closed is late, and does not end the app.
    pub(crate) allows_late_after_end: bool,
    /// A failed record gets no dead letter, because the app has processed it before.
    pub(crate) leaves_failed_out: bool,
}

#[derive(Default)]
pub(crate) struct Counts {
    /// Records of the program's input topics.
    pub(crate) records: u64,
    pub(crate) late: BTreeMap<LateReason, u64>,
    pub(crate) dead: u64,
    /// Events that came too late to be handled in their order.
    pub(crate) stragglers: u64,
    /// Watermarks written to moved topics at the commit.
    pub(crate) marks: u32,
    /// For each step that wrote to the late or dead topic, that topic and the first reason.
    pub(crate) set_aside: BTreeMap<String, (String, String)>,
    /// A sentence about the first old record that has failed in a backfill.
    pub(crate) left_out: Option<String>,
    /// By the index of the step: the events that it has taken, and the time that it has run.
    pub(crate) steps: Vec<(u64, Duration)>,
}

impl Counts {
    pub(super) fn ran(&mut self, step: usize, events: usize, time: Duration) {
        if self.steps.len() <= step {
            self.steps.resize(step + 1, (0, Duration::ZERO));
        }
        self.steps[step].0 += events as u64;
        self.steps[step].1 += time;
    }
}

/// What a task remembers of failed records when it is rolled back.
#[derive(Default)]
pub(crate) struct Quarantine {
    /// The records that made a step panic, by input and offset.
    pub(super) panics: BTreeMap<(usize, u64), Panic>,
    /// The last of them whose dead letters are committed. Another branch may still hold the record,
    /// and needs no second letter if it panics too.
    with_letter: VecDeque<(usize, u64)>,
    /// The offsets that count towards the limit, by topic.
    recently_dead: BTreeMap<String, BTreeSet<u64>>,
}

pub(super) struct Panic {
    /// The indexes of the operators that have panicked, since each branch may have one.
    pub(super) failed_steps: BTreeSet<usize>,
    /// The name of the first of them.
    step: String,
    cause: String,
    /// It was dropped since the last rollback.
    is_skipped: bool,
    /// That has written a dead letter.
    has_letter: bool,
    /// A commit of that is on its way.
    is_sealed: bool,
}

impl Panic {
    pub(super) fn new(step: &str, cause: String) -> Self {
        Self {
            failed_steps: BTreeSet::new(),
            step: step.to_owned(),
            cause,
            is_skipped: false,
            has_letter: false,
            is_sealed: false,
        }
    }
}

impl Quarantine {
    /// The indexes of the operators that a record has made panic.
    #[inline]
    pub(super) fn failed_steps(&self, arrival: &Arrival) -> impl Iterator<Item = usize> + use<'_> {
        let panic = self.panics.get(&(arrival.input, arrival.record.offset.0));
        panic.into_iter().flat_map(|it| &it.failed_steps).copied()
    }

    /// Whether a dead letter for a panic is not committed yet.
    pub(super) fn has_skipped(&self) -> bool {
        self.panics.values().any(|panic| panic.is_skipped)
    }

    pub(super) fn roll_back(&mut self) {
        for panic in self.panics.values_mut() {
            panic.is_skipped = false;
            panic.is_sealed = false;
        }
    }

    pub(super) fn seal(&mut self) {
        for panic in self.panics.values_mut() {
            panic.is_sealed = panic.is_skipped;
        }
    }

    /// Forgets what no longer matters once an input is committed up to `offset`.
    pub(super) fn committed(&mut self, topic: &str, offset: u64) {
        for (place, panic) in self.panics.extract_if(.., |_, panic| panic.is_sealed) {
            if panic.has_letter {
                self.with_letter.push_front(place);
            }
        }
        self.with_letter.truncate(REMEMBERED_LETTERS);
        if let Some(dead) = self.recently_dead.get_mut(topic) {
            *dead = dead.split_off(&offset.saturating_sub(POISON_SPAN));
        }
    }
}

/// The end of a span around `offset` with more than `most` dead records. Records do not fail in the
/// order of their offsets: each step takes a whole chunk, and a rollback goes back.
fn crowded_span(dead: &BTreeSet<u64>, offset: u64, most: usize) -> Option<u64> {
    if dead.len() <= most || most as u64 >= POISON_SPAN {
        return None;
    }
    let near = dead.range(offset.saturating_sub(POISON_SPAN - 1)..offset + POISON_SPAN);
    let mut spans = near.clone().zip(near.skip(most));
    spans.find_map(|(first, last)| (last - first < POISON_SPAN).then_some(*last))
}

/// What goes to the late or the dead topic.
#[derive(Clone, Copy)]
pub(super) enum Letter<'a> {
    Read {
        input: &'a Input,
        record: &'a Record,
    },
    /// Only late events: a dead one must have a record that can be sent back.
    Computed {
        key: Option<&'a [u8]>,
        value: &'a [u8],
        time: Time,
    },
}

pub(crate) struct Effects {
    pub(super) plan: Arc<Plan>,
    pub(super) partition: u32,
    pub(super) outbox: Outbox,
    pub(super) counts: Counts,
    pub(super) quarantine: Quarantine,
}

impl Effects {
    /// Sends a record that has caused a panic to the dead topic, once for all its events.
    pub(super) fn skip_poison(
        &mut self,
        input: &Input,
        arrival: &Arrival,
        notes: Vec<Header>,
        now: Time,
    ) -> Result<()> {
        let place = (arrival.input, arrival.record.offset.0);
        let panic = self.quarantine.panics.get_mut(&place);
        let Some(panic) = panic.filter(|panic| !panic.is_skipped) else {
            return Ok(());
        };
        panic.is_skipped = true;
        if self.quarantine.with_letter.contains(&place) {
            return Ok(());
        }
        panic.has_letter = !self.plan.tolerance.leaves_failed_out;
        let step = panic.step.clone();
        let cause = panic.cause.clone();
        self.dead(&step, input, &arrival.record, &cause, notes, now)
    }

    /// Sends a record that failed to the dead topic, unless too many have.
    pub(super) fn dead(
        &mut self,
        step: &str,
        input: &Input,
        record: &Record,
        cause: &str,
        mut notes: Vec<Header>,
        now: Time,
    ) -> Result<()> {
        let cause = &cause[..cause.floor_char_boundary(MAX_REASON_BYTES)];
        let (topic, partition, offset) = (input.topic.to_string(), self.partition, record.offset.0);
        // No replay can put a change back in its place, and the next change may build on it.
        if input.is_moved() && input.is_table && moved::is_event(record) {
            let cause = format!(
                "{cause}. The event (key {:?}, offset {offset} of {topic}/{partition}) is a change \
                 of a table, so it cannot be set aside; it comes again at the next start",
                shown_key(record.key.as_deref())
            );
            return Err(Error::step(step, cause));
        }
        let in_step = || format!("step `{step}`: {cause}");
        let tolerance = self.plan.tolerance;
        if tolerance.on_unreadable == OnUnreadable::Stop {
            return Err(Error::Poison {
                topic,
                partition,
                offset,
                cause: in_step(),
            });
        }
        // Change-capture topics have long runs of null values, and a replay puts failed records in
        // a row. Neither says anything about the program.
        let is_null = record.value.is_none() && cause == NULL_VALUE;
        let is_replayed = record
            .headers
            .iter()
            .any(|own| own.key == headers::REPLAYED);
        if !is_null && !is_replayed {
            let recent = self.quarantine.recently_dead.entry(topic.clone());
            let recent = recent.or_default();
            recent.insert(offset);
            if let Some(offset) = crowded_span(recent, offset, tolerance.max_dead_per_thousand) {
                return Err(Error::MostlyPoison {
                    topic,
                    partition,
                    offset,
                    cause: in_step(),
                });
            }
        }
        if tolerance.leaves_failed_out {
            self.counts.left_out.get_or_insert_with(|| {
                format!(
                    "new operators lack the old record at offset {offset} of {topic}/{partition}, \
                     and any other that fails on its way to them: {}",
                    in_step()
                )
            });
            return Ok(());
        }
        self.counts.dead += 1;
        let json = input.json_of(record);
        let json = json.filter(|json| json.len() <= MAX_JSON_BYTES);
        notes.extend(json.map(|json| header(headers::JSON, json)));
        let (target, letter) = (topics::dead(&self.plan.app), Letter::Read { input, record });
        self.set_aside(&target, step, letter, cause, notes, now)
    }

    /// Writes a letter. One that does not fit ends the app, unless its input topic still has it.
    pub(super) fn set_aside(
        &mut self,
        target: &str,
        step: &str,
        letter: Letter<'_>,
        reason: &str,
        mut notes: Vec<Header>,
        now: Time,
    ) -> Result<()> {
        notes.extend([header(headers::REASON, reason), header(headers::STEP, step)]);
        let mut all = Vec::new();
        let (key, value, time) = match letter {
            Letter::Computed { key, value, time } => (key, Some(value), time),
            Letter::Read { input, record } => {
                let own = record.headers.iter();
                let own = own.filter(|own| !own.key.starts_with(headers::PREFIX));
                // With the notes that is too many already, so the rest need no memory.
                all.extend(own.take(super::outbox::MAX_HEADERS));
                all.extend([
                    header(headers::TOPIC, &input.topic),
                    header(headers::PARTITION, self.partition),
                    header(headers::OFFSET, record.offset.0),
                ]);
                let time = Time::from_millis(record.timestamp_ms);
                (record.key.as_deref(), record.value.as_deref(), time)
            }
        };
        all.extend_from_slice(&notes);
        let first = self.counts.set_aside.entry(step.to_owned());
        first.or_insert_with(|| (target.to_owned(), reason.to_owned()));

        let writer = self.outbox.topic(&self.plan, target);
        let timestamp_ms = writer.timestamp(time, now).as_millis();
        let mut append_copy = |headers: &[Header]| {
            let copy = NewRecord {
                timestamp_ms,
                key,
                value,
                headers,
            };
            writer.append(0, &copy)
        };
        let mut appended = append_copy(&all);
        // The JSON is only for reading, so it gives way to the record.
        if appended.is_err() && notes.iter().any(|note| note.key == headers::JSON) {
            all.retain(|header| header.key != headers::JSON);
            appended = append_copy(&all);
        }
        let Err(error) = appended else {
            return Ok(());
        };
        let note = match letter {
            Letter::Read { input, record } if !input.is_moved() => format!(
                "\"too large to copy: offset {} of {}/{}\"",
                record.offset, input.topic, self.partition
            ),
            _ => {
                let cause = format!("an event cannot be kept in {target} ({reason}): {error}");
                return Err(Error::step(step, cause));
            }
        };
        let record = NewRecord {
            timestamp_ms,
            key: None,
            value: Some(note.as_bytes()),
            headers: &notes,
        };
        writer
            .append(0, &record)
            .map_err(|error| Error::step(step, error))
    }
}

pub(super) fn shown_key(key: Option<&[u8]>) -> Cow<'_, str> {
    let key = key.unwrap_or_default();
    String::from_utf8_lossy(&key[..key.len().min(SHOWN_KEY_BYTES)])
}

pub(super) fn header(key: &str, value: impl ToString) -> Header {
    Header {
        key: key.to_owned(),
        value: Some(value.to_string().into()),
    }
}
