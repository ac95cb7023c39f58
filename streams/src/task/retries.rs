//! Reads the records that a replay has written to retry topics.
//!
//! A retried record takes the place of its original: it has the same input and offset, and goes
//! through the same source. It moves no time, and only goes towards the destinations that its dead
//! letter has named. A record that the app cannot take safely becomes a new dead letter.

use std::collections::{BTreeMap, HashSet};
use std::sync::{Arc, mpsc};

use futures::future::BoxFuture;
use highwater_proto::Offset;
use highwater_proto::batch::{Header, Record};
use highwater_streams_plan::headers;
use highwater_streams_plan::retry::{Destinations, Retry, assess};

use super::chunk::{Arrival, Event, Origin};
use super::dead_letters::Loss;
use super::{Decoded, Input, Opening, Pass, Progress, Task};
use crate::error::{Error, Result};
use crate::host::{Host, Job};
use crate::time::{Now, order_at};

/// By topic, an offset for each partition.
pub(crate) type Offsets = BTreeMap<String, Vec<u64>>;
/// The keys of the records from some offsets on. `None` if some of those records are gone.
pub(crate) type ChangedKeys = Option<HashSet<Option<Vec<u8>>>>;

/// What the tasks of an app with retry topics need.
pub(crate) struct Retrying {
    /// By input.
    pub(crate) destinations: BTreeMap<String, Destinations>,
    pub(crate) find_changed_keys:
        Box<dyn Fn(Offsets) -> BoxFuture<'static, Result<ChangedKeys>> + Send + Sync>,
}

/// One partition of a retry topic.
pub(super) struct RetryInput {
    pub(super) partition: Input,
    /// The index of the input that its records are from.
    original: usize,
    /// Holds only while the task reads nothing else.
    scan: Option<Scan>,
}

/// Looks for the keys that have changed since a replay has checked its rows.
struct Scan {
    from: Offsets,
    _job: Job,
    answer: mpsc::Receiver<Result<ChangedKeys>>,
    keys: Option<ChangedKeys>,
}

enum Admission {
    Take,
    Refuse(String),
    /// A scan is under way.
    Wait,
}

/// What a replay has noted in a record.
pub(super) fn retry_of(record: &Record) -> Option<Retry> {
    serde_json::from_slice(&retry_header(record)?.value?).ok()
}

pub(super) fn retry_header(record: &Record) -> Option<Header> {
    record.headers.iter().find(|it| it.key == headers::REPLAYED)
}

impl RetryInput {
    /// `opening` has the progress of the task's `inputs`, and `progress` that of its retry topics.
    pub(super) fn open_all(
        opening: &Opening<'_>,
        inputs: &[Input],
        progress: &[Progress],
    ) -> Result<Vec<Self>> {
        let stage = &opening.plan.stages[opening.id.stage];
        let mut all = Vec::new();
        for (topic, committed) in stage.retries_of(opening.id.partition).zip(progress) {
            let original = inputs.iter().position(|input| input.step == topic.source);
            let original = original.expect("a retry topic is no wider than its input");
            let reading = stage.steps[topic.source].node.reading();
            let reading = reading.expect("a retry topic belongs to a source");
            let mut progress = opening.progress[original];
            progress.offset = committed.offset;
            let partition = Input::open(opening, topic.source, reading, progress)?;
            all.push(Self {
                partition: partition.into_retry(&topic.name),
                original,
                scan: None,
            });
        }
        Ok(all)
    }

    fn admit(
        &mut self,
        retrying: &Retrying,
        host: &Arc<Host>,
        input: &str,
        record: &Record,
        retry: &Retry,
    ) -> Result<Admission> {
        let effect = match assess(&retrying.destinations[input], retry.missed.as_ref()) {
            Ok(effect) => effect,
            Err(refusal) => return Ok(Admission::Refuse(refusal.to_string())),
        };
        if !effect
            .row_inputs
            .iter()
            .all(|it| retry.checked.contains_key(it))
        {
            let why =
                "the record is a row now, and the replay has not checked that it is the newest";
            return Ok(Admission::Refuse(why.to_owned()));
        }
        if retry.checked.is_empty() {
            return Ok(Admission::Take);
        }
        self.scan.take_if(|scan| scan.from != retry.checked);
        let scan = self.scan.get_or_insert_with(|| {
            let (sender, answer) = mpsc::channel();
            Scan {
                from: retry.checked.clone(),
                _job: host.spawn((retrying.find_changed_keys)(retry.checked.clone()), &sender),
                answer,
                keys: None,
            }
        });
        if scan.keys.is_none() {
            scan.keys = match scan.answer.try_recv() {
                Ok(keys) => Some(keys?),
                Err(mpsc::TryRecvError::Empty) => None,
                Err(_) => {
                    return Err(Error::step(
                        "read",
                        "the check of retried rows has panicked",
                    ));
                }
            };
        }
        let why = match &scan.keys {
            None => return Ok(Admission::Wait),
            Some(None) => "the input has lost records since the replay, which may have been newer",
            Some(Some(keys)) if keys.contains(&record.key.as_deref().map(Vec::from)) => {
                "the key has a newer record"
            }
            Some(Some(_)) => return Ok(Admission::Take),
        };
        Ok(Admission::Refuse(why.to_owned()))
    }
}

impl Task {
    /// Fills the chunk with up to `most` retried records, and returns how many it has consumed.
    /// `None` if there are none, and the other inputs may be read.
    pub(super) fn gather_retries(&mut self, most: usize, now: Now) -> Result<Option<usize>> {
        let retrying = self.effects.plan.retrying.as_ref();
        let Some(retrying) = retrying.filter(|_| !self.retries.is_empty()).cloned() else {
            return Ok(None);
        };
        let mut consumed = 0;
        let mut is_waiting = false;
        for index in 0..self.retries.len() {
            if self.is_paused && !self.retries[index].partition.is_moved() {
                continue;
            }
            loop {
                let input = &mut self.retries[index];
                input.partition.peek(now)?;
                let Some(record) = input.partition.head().cloned() else {
                    input.scan = None;
                    // Records that were replayed to a stopped app come before time moves on.
                    is_waiting |= input.partition.is_starting();
                    break;
                };
                let retry = retry_of(&record).unwrap_or_default();
                let topic = &self.inputs[input.original].topic;
                let refusal = match input.admit(&retrying, &self.host, topic, &record, &retry)? {
                    Admission::Wait => return Ok(Some(consumed)),
                    Admission::Refuse(why) => Some(why),
                    Admission::Take => None,
                };
                let has_panicked = self.consume_retried(index, retry.offset, refusal)?;
                consumed += 1;
                if has_panicked || consumed >= most {
                    return Ok(Some(consumed));
                }
            }
        }
        Ok((consumed > 0 || is_waiting).then_some(consumed))
    }

    /// Returns whether the record is one that made an operator panic.
    fn consume_retried(
        &mut self,
        index: usize,
        offset: u64,
        refusal: Option<String>,
    ) -> Result<bool> {
        self.host.beat();
        let retry_input = &mut self.retries[index];
        let (mut record, decoded) = retry_input.partition.pop();
        record.offset = Offset(offset);
        let arrival = Arrival {
            input: retry_input.original,
            record,
        };
        let input = &self.inputs[arrival.input];
        self.effects.counts.records += u64::from(!input.is_moved());
        if let Some(why) = refusal {
            self.effects
                .add_dead_letter("read", arrival, Loss::AtSource, &why);
            return Ok(false);
        }
        let time = match decoded {
            Decoded::Event(time) | Decoded::OrderedEvent(time, _) => time,
            Decoded::Unreadable(cause) => {
                self.effects
                    .dead("read", input, arrival, Loss::AtSource, &cause)?;
                return Ok(false);
            }
            Decoded::Mark { .. } | Decoded::Skipped => return Ok(false),
        };
        input.check_placement(&arrival.record)?;
        let has_panicked = self.effects.quarantine.has_panicked(&arrival);
        if !self.effects.drops_at_source(input, &arrival)? {
            let mut order = order_at(input.position_of_retried());
            self.place_straggler(arrival.input, &mut order);
            let origin = self.chunk.add(arrival);
            let source = &mut self.retries[index].partition.source;
            source.accept(time, order, origin);
        }
        Ok(has_panicked)
    }
}

impl Pass<'_> {
    /// Drops the events of retried records that are not on their way to what has missed them.
    #[cold]
    pub(super) fn route_retried<K, V>(&mut self, input: usize, events: &mut Vec<Event<K, V>>) {
        let from = self.step().node.inputs[input].from.node;
        events.retain(|event| {
            let Some(arrival) = self.chunk.arrival(event.origin) else {
                return true;
            };
            let Some(missed) = self.chunk.missed(event.origin) else {
                return true;
            };
            let routes = self.effects.routes(&self.inputs[arrival.input]);
            !routes.is_direct(from) || !routes.ahead(self.index, input).is_disjoint(missed)
        });
    }

    /// The header that takes a retried event to its destinations in the next stage, if this step
    /// writes a repartition topic.
    pub(super) fn header_for_next_stage(&mut self, origin: Origin) -> Option<Header> {
        if !self.chunk.has_retried() || !self.step().node.is_move {
            return None;
        }
        let arrival = self.chunk.arrival(origin)?;
        let header = retry_header(&arrival.record)?;
        let routes = self.effects.routes(&self.inputs[arrival.input]);
        routes.is_direct(self.index).then_some(header)
    }

    pub(super) fn is_retried(&self, origin: Origin) -> bool {
        let arrival = self.chunk.arrival(origin);
        arrival.is_some_and(|arrival| retry_header(&arrival.record).is_some())
    }
}

#[cfg(test)]
mod tests {
    use highwater_streams_plan::retry::Destination;

    use super::*;

    #[test]
    fn retries_and_destinations_keep_their_stored_forms() {
        let json = r#"{"letter":7,"offset":3,"missed":["topic out"],"checked":{"in":[4,0]}}"#;
        let retry: Retry = serde_json::from_str(json).unwrap();
        assert_eq!(serde_json::to_string(&retry).unwrap(), json);
        let json = r#"{"row_inputs":["in"],"is_timed":true,"refusal":"timed_result"}"#;
        let destination: Destination = serde_json::from_str(json).unwrap();
        assert_eq!(serde_json::to_string(&destination).unwrap(), json);
    }
}
