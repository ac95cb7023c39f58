//! What a task's steps produce besides events: records, counts, and late and dead letters.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_proto::batch::{Header, NewRecord, Record};
use highwater_streams_plan::headers;

use super::TaskId;
use super::chunk::Arrival;
use super::dead_letters::{DeadLetters, Loss};
use super::failures::is_dropped_at;
use super::input::{Input, NULL_VALUE};
use super::outbox::Outbox;
use super::retries::retry_header;
use crate::error::{Error, Result};
use crate::steps::moved;
use crate::topology::Plan;
use crate::{LateReason, OnUnreadable, Time};

/// The number of consecutive offsets in which dead records are counted.
const POISON_SPAN: u64 = 1000;
/// An error may quote a whole record.
const MAX_REASON_BYTES: usize = 1000;
/// How much of a key an error quotes.
const SHOWN_KEY_BYTES: usize = 100;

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
    /// The offsets that count towards the limit, by topic.
    recently_dead: BTreeMap<String, BTreeSet<u64>>,
}

#[derive(Default)]
pub(super) struct Panic {
    /// By the index of each operator that has panicked, the cause. Each branch may have one.
    pub(super) causes: BTreeMap<usize, String>,
    /// Where the record was dropped since the last rollback. Each place has a dead letter.
    losses: BTreeSet<Loss>,
    /// A commit of that is on its way.
    is_sealed: bool,
}

impl Quarantine {
    /// The indexes of the operators that a record has made panic.
    #[inline]
    pub(super) fn failed_steps(&self, arrival: &Arrival) -> impl Iterator<Item = usize> + use<'_> {
        let panic = self.panics.get(&(arrival.input, arrival.record.offset.0));
        panic.into_iter().flat_map(|it| it.causes.keys()).copied()
    }

    #[inline]
    pub(super) fn has_panicked(&self, arrival: &Arrival) -> bool {
        self.failed_steps(arrival).next().is_some()
    }

    /// Whether a dead letter for a panic is not committed yet.
    pub(super) fn has_skipped(&self) -> bool {
        self.panics.values().any(|panic| !panic.losses.is_empty())
    }

    pub(super) fn roll_back(&mut self) {
        for panic in self.panics.values_mut() {
            panic.losses.clear();
            panic.is_sealed = false;
        }
    }

    pub(super) fn seal(&mut self) {
        for panic in self.panics.values_mut() {
            panic.is_sealed = !panic.losses.is_empty();
        }
    }

    /// Forgets what no longer matters once an input is committed up to `offset`.
    pub(super) fn committed(&mut self, topic: &str, offset: u64) {
        self.panics.retain(|_, panic| !panic.is_sealed);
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
    pub(super) stage: usize,
    pub(super) partition: u32,
    pub(super) outbox: Outbox,
    pub(super) counts: Counts,
    pub(super) quarantine: Quarantine,
    pub(super) dead_letters: DeadLetters,
}

impl Effects {
    pub(super) fn new(plan: &Arc<Plan>, id: TaskId, quarantine: Quarantine) -> Self {
        Self {
            plan: Arc::clone(plan),
            stage: id.stage,
            partition: id.partition,
            outbox: Outbox::default(),
            counts: Counts::default(),
            quarantine,
            dead_letters: DeadLetters::new(&plan.stages[id.stage]),
        }
    }

    /// Drops a record that has caused a panic before any operator that sorts. Returns whether it
    /// is such a record.
    pub(super) fn drops_at_source(&mut self, input: &Input, arrival: &Arrival) -> Result<bool> {
        self.drop_poison(input, arrival, input.step, Loss::AtSource)
    }

    /// Gives a record a dead letter if a panic has it dropped at `step`, once for all its events.
    pub(super) fn drop_poison(
        &mut self,
        input: &Input,
        arrival: &Arrival,
        step: usize,
        loss: Loss,
    ) -> Result<bool> {
        let plan = Arc::clone(&self.plan);
        let steps = &plan.stages[self.stage].steps;
        let place = (arrival.input, arrival.record.offset.0);
        let Some(panic) = self.quarantine.panics.get_mut(&place) else {
            return Ok(false);
        };
        let mut causes = panic.causes.iter();
        let Some((&failed, cause)) = causes.find(|it| is_dropped_at(steps, step, *it.0)) else {
            return Ok(false);
        };
        let cause = cause.clone();
        // A source gets an offset a second time only as another retry, which needs its own letter.
        if panic.losses.insert(loss) || loss == Loss::AtSource {
            self.dead(
                &steps[failed].node.name,
                input,
                arrival.clone(),
                loss,
                &cause,
            )?;
        }
        Ok(true)
    }

    /// Gives a record that failed a dead letter, unless too many have.
    pub(super) fn dead(
        &mut self,
        step: &str,
        input: &Input,
        arrival: Arrival,
        loss: Loss,
        cause: &str,
    ) -> Result<()> {
        let record = &arrival.record;
        let cause = &cause[..cause.floor_char_boundary(MAX_REASON_BYTES)];
        let (topic, partition, offset) = (input.topic.to_string(), self.partition, record.offset.0);
        // No replay can put a change back in its place, and the next change may build on it.
        if input.is_moved() && input.is_table && moved::is_event(record) {
            let cause = format!(
                "{cause}. The event (key {:?}, offset {offset} of {topic}/{partition}) is a \
                 change of a table, so it cannot become a dead letter; it comes again at the next \
                 start",
                shown_key(record.key.as_deref())
            );
            return Err(Error::step(step, cause));
        }
        let in_step = || format!("operator `{step}`: {cause}");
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
        if !is_null && retry_header(record).is_none() {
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
        self.add_dead_letter(step, arrival, loss, cause);
        Ok(())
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
