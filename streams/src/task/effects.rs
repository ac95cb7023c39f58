//! What a task's steps produce besides events: records, counts, and late and dead letters.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_proto::batch::{Header, NewRecord, Record};
use highwater_streams_plan::{headers, topics};

use super::outbox::Outbox;
use crate::error::{Error, Result};
use crate::topology::Plan;
use crate::{LateReason, OnUnreadable, Time};

/// The app ends if more than half of this many consecutive offsets are dead.
const POISON_SPAN: u64 = 1000;
/// An error may quote a whole record.
const MAX_REASON_BYTES: usize = 1000;

#[derive(Default)]
pub(crate) struct Counts {
    /// Records of the program's input topics.
    pub(crate) records: u64,
    pub(crate) late: BTreeMap<LateReason, u64>,
    pub(crate) dead: u64,
    /// Watermarks written to moved topics at the commit.
    pub(crate) marks: u32,
    /// For each step that wrote to the late or dead topic, that topic and the first reason.
    pub(crate) set_aside: BTreeMap<String, (String, String)>,
}

/// What a task remembers of failed records when it is rolled back.
#[derive(Default)]
pub(crate) struct Quarantine {
    /// The step and the message for each record that made a step panic, by input and offset.
    pub(super) panics: BTreeMap<(usize, u64), (String, String)>,
    recently_dead: BTreeMap<String, BTreeSet<u64>>,
}

/// What goes to the late or the dead topic.
pub(super) enum Letter<'a> {
    Read {
        topic: &'a str,
        record: &'a Record,
    },
    Computed {
        key: Option<&'a [u8]>,
        json: Option<&'a [u8]>,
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
    pub(super) fn dead(
        &mut self,
        step: &str,
        letter: &Letter<'_>,
        cause: &str,
        now: Time,
    ) -> Result<()> {
        let cause = &cause[..cause.floor_char_boundary(MAX_REASON_BYTES)];
        let must_stop = self.plan.on_unreadable == OnUnreadable::Stop;
        if let Letter::Read { topic, record } = *letter {
            let (topic, cause) = (topic.to_owned(), format!("step `{step}`: {cause}"));
            let (partition, offset) = (self.partition, record.offset.0);
            if must_stop {
                return Err(Error::Poison {
                    topic,
                    partition,
                    offset,
                    cause,
                });
            }
            let recent = self
                .quarantine
                .recently_dead
                .entry(topic.clone())
                .or_default();
            recent.insert(offset);
            *recent = recent.split_off(&(offset + 1).saturating_sub(POISON_SPAN));
            if recent.len() as u64 > POISON_SPAN / 2 {
                return Err(Error::MostlyPoison {
                    topic,
                    partition,
                    offset,
                    cause,
                });
            }
        } else if must_stop {
            return Err(Error::step(step, cause));
        }
        self.counts.dead += 1;
        self.set_aside(
            &topics::dead(&self.plan.app),
            step,
            letter,
            cause,
            Vec::new(),
            now,
        )
    }

    pub(super) fn set_aside(
        &mut self,
        target: &str,
        step: &str,
        letter: &Letter<'_>,
        reason: &str,
        mut notes: Vec<Header>,
        now: Time,
    ) -> Result<()> {
        notes.extend([header(headers::REASON, reason), header(headers::STEP, step)]);
        let mut all = Vec::new();
        let (key, value, time) = match *letter {
            Letter::Computed { key, json, time } => (key, json, time),
            Letter::Read { topic, record } => {
                all.extend(
                    record
                        .headers
                        .iter()
                        .filter(|own| !own.key.starts_with(headers::PREFIX))
                        // With the notes that is too many already, so the rest need no memory.
                        .take(super::outbox::MAX_HEADERS),
                );
                all.extend([
                    header(headers::TOPIC, topic),
                    header(headers::PARTITION, self.partition),
                    header(headers::OFFSET, record.offset.0),
                ]);
                (
                    record.key.as_deref(),
                    record.value.as_deref(),
                    Time::from_millis(record.timestamp_ms),
                )
            }
        };
        all.extend_from_slice(&notes);
        let first = self.counts.set_aside.entry(step.to_owned());
        first.or_insert_with(|| (target.to_owned(), reason.to_owned()));

        let writer = self.outbox.topic(&self.plan, target);
        let timestamp_ms = writer.timestamp(time, now).as_millis();
        if writer
            .append(
                0,
                &NewRecord {
                    timestamp_ms,
                    key,
                    value,
                    headers: &all,
                },
            )
            .is_ok()
        {
            return Ok(());
        }
        let note = match *letter {
            Letter::Read { topic, record } => format!(
                "\"too large to copy: offset {} of {topic}/{}\"",
                record.offset, self.partition
            ),
            Letter::Computed { .. } => "\"too large to copy\"".to_owned(),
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

pub(super) fn header(key: &str, value: impl ToString) -> Header {
    Header {
        key: key.to_owned(),
        value: Some(value.to_string().into()),
    }
}
