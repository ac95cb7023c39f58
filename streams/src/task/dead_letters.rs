//! Notes in each dead letter which destinations have missed its record.
//!
//! That is known only at the end of a pass. A record can have several events, as after a
//! `flat_map`, and a destination that has taken one of them must not get the record again.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_proto::batch::Header;
use highwater_streams_plan::{headers, topics};

use super::Input;
use super::chunk::{Arrival, Chunk, Origin};
use super::effects::{Effects, Letter, header};
use super::retries::retry_of;
use crate::Time;
use crate::error::Result;
use crate::topology::{Names, Routes, Stage, remembers};

/// The JSON of a repartitioned record is only for reading, and must leave room for the record.
const MAX_JSON_BYTES: usize = 64 << 10;

/// Where the event of a failed record has ended.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Loss {
    AtSource,
    /// It was dropped before an operator took it.
    Before {
        step: usize,
        input: usize,
    },
    /// The operator with this index has returned an error for it.
    In(usize),
}

/// The failures of one pass.
pub(super) struct DeadLetters {
    pending: Vec<Failure>,
    /// Whether several events of one record can reach the same destination in this stage.
    has_siblings: bool,
    /// If so, the step and the input at which each event has reached one, or has left the stage.
    taken: Vec<(usize, usize, Origin)>,
    /// By the index of the source. Found when one of its records first fails or is retried.
    routes: BTreeMap<usize, Routes>,
}

struct Failure {
    arrival: Arrival,
    loss: Loss,
    operator: String,
    cause: String,
}

/// What the failures of one try of a record have in common.
#[derive(Default)]
struct Outcome {
    missed: Names,
    /// A destination that would get the record twice if it were retried.
    kept_by: Option<String>,
    /// By step: the events that it has taken, less those that it has failed for.
    delivered: BTreeMap<(usize, usize), isize>,
}

/// The input and the offset of a record, and the dead letter that it was retried for.
type Try = (usize, u64, Option<u64>);

fn try_of(arrival: &Arrival) -> Try {
    let letter = retry_of(&arrival.record).map(|retry| retry.letter);
    (arrival.input, arrival.record.offset.0, letter)
}

impl DeadLetters {
    pub(super) fn new(stage: &Stage) -> Self {
        let mut kinds = stage.steps.iter().map(|step| step.node.kind.as_str());
        Self {
            pending: Vec::new(),
            has_siblings: kinds.any(|kind| matches!(kind, "flat_map" | "merge")),
            taken: Vec::new(),
            routes: BTreeMap::new(),
        }
    }
}

impl Effects {
    pub(super) fn routes(&mut self, input: &Input) -> &Routes {
        let known = self.dead_letters.routes.entry(input.step);
        known.or_insert_with(|| Routes::new(&self.plan, self.stage, input.step))
    }

    /// A step has taken these events at one of its inputs.
    #[inline]
    pub(super) fn note_taken(
        &mut self,
        step: usize,
        input: usize,
        origins: impl Iterator<Item = Origin>,
    ) {
        if !self.dead_letters.has_siblings {
            return;
        }
        let node = &self.plan.stages[self.stage].steps[step].node;
        // Only a sink can fail for some events of a record after it has taken them all.
        let may_matter = node.target.is_some()
            || (!self.dead_letters.pending.is_empty() && remembers(node, input));
        if may_matter {
            let taken = origins.map(|origin| (step, input, origin));
            self.dead_letters.taken.extend(taken);
        }
    }

    /// Adds a dead letter, which is written at the end of the pass.
    pub(super) fn add_dead_letter(
        &mut self,
        operator: &str,
        arrival: Arrival,
        loss: Loss,
        cause: &str,
    ) {
        self.counts.dead += 1;
        self.dead_letters.pending.push(Failure {
            arrival,
            loss,
            operator: operator.to_owned(),
            cause: cause.to_owned(),
        });
    }

    pub(super) fn write_dead_letters(
        &mut self,
        chunk: &Chunk,
        inputs: &[Input],
        now: Time,
    ) -> Result<()> {
        if self.dead_letters.pending.is_empty() {
            self.dead_letters.taken.clear();
            return Ok(());
        }
        let failures = std::mem::take(&mut self.dead_letters.pending);
        let outcomes = self.outcomes(&failures, chunk, inputs);
        let target = topics::dead(&self.plan.app);
        for failure in failures {
            let input = &inputs[failure.arrival.input];
            let record = &failure.arrival.record;
            let this_try @ (_, _, earlier_letter) = try_of(&failure.arrival);
            let mut notes = vec![outcomes[&this_try].note()];
            notes.extend(earlier_letter.map(|offset| header(headers::RETRY_OF, offset)));
            if input.is_moved() {
                let placement = serde_json::json!(self.plan.placement(&input.topic));
                notes.push(header(headers::PLACEMENT, placement));
            }
            let json = input.json_of(record);
            let json = json.filter(|json| json.len() <= MAX_JSON_BYTES);
            notes.extend(json.map(|json| header(headers::JSON, json)));
            let letter = Letter::Read { input, record };
            self.set_aside(
                &target,
                &failure.operator,
                letter,
                &failure.cause,
                notes,
                now,
            )?;
        }
        Ok(())
    }

    fn outcomes(
        &mut self,
        failures: &[Failure],
        chunk: &Chunk,
        inputs: &[Input],
    ) -> BTreeMap<Try, Outcome> {
        let plan = Arc::clone(&self.plan);
        let stage = &plan.stages[self.stage];
        let mut outcomes = BTreeMap::<Try, Outcome>::new();
        for failure in failures {
            let input = &inputs[failure.arrival.input];
            let outcome = outcomes.entry(try_of(&failure.arrival)).or_default();
            outcome.add(failure, input, stage, self.routes(input));
        }
        for (step, input, origin) in self.dead_letters.taken.drain(..) {
            let arrival = chunk.arrival(origin);
            if let Some(outcome) = arrival.and_then(|it| outcomes.get_mut(&try_of(it))) {
                *outcome.delivered.entry((step, input)).or_default() += 1;
            }
        }
        for ((input, ..), outcome) in &mut outcomes {
            // A row may come twice, because it only replaces itself.
            if !inputs[*input].is_table {
                outcome.find_delivered_siblings(self.routes(&inputs[*input]));
            }
        }
        outcomes
    }
}

impl Outcome {
    fn add(&mut self, failure: &Failure, input: &Input, stage: &Stage, routes: &Routes) {
        let retried_for = retry_of(&failure.arrival.record).and_then(|retry| retry.missed);
        let (passed, mut missed) = match failure.loss {
            Loss::AtSource => {
                let all = || routes.after(&stage.steps, input.step);
                self.missed.extend(retried_for.unwrap_or_else(all));
                return;
            }
            Loss::Before { step, input } => {
                let from = stage.steps[step].node.inputs[input].from.node;
                (routes.passed(from), routes.ahead(step, input).clone())
            }
            Loss::In(step) => {
                *self.delivered.entry((step, 0)).or_default() -= 1;
                (routes.passed(step), routes.ahead(step, 0).clone())
            }
        };
        if let Some(passed) = passed.filter(|names| !names.is_empty()) {
            if input.is_table {
                missed.clone_from(passed);
            } else {
                self.kept_by = passed.first().cloned();
            }
        }
        missed.retain(|name| {
            retried_for
                .as_ref()
                .is_none_or(|names| names.contains(name))
        });
        let is_panic = matches!(failure.loss, Loss::Before { .. });
        let mut uncertain = missed
            .iter()
            .filter(|it| routes.may_get_siblings_apart(it, is_panic));
        if let Some(name) = uncertain.next() {
            self.kept_by = Some(name.clone());
        }
        self.missed.extend(missed);
    }

    fn find_delivered_siblings(&mut self, routes: &Routes) {
        for ((step, input), count) in &self.delivered {
            let mut both = routes.ahead(*step, *input).intersection(&self.missed);
            if *count > 0
                && let Some(name) = both.next()
            {
                self.kept_by = Some(name.clone());
            }
        }
    }

    fn note(&self) -> Header {
        match &self.kept_by {
            Some(destination) => header(headers::KEPT, destination),
            None => header(headers::MISSED, serde_json::json!(self.missed)),
        }
    }
}
