//! What the promise covers: the events of streams, the last rows of tables, and the late events.

use std::collections::{BTreeMap, BTreeSet};

use highwater_proto::batch::Record;
use highwater_streams_plan::{headers, topics};

use super::input::START_MS;
use super::program::{Program, step_name};
use crate::Topic;
use crate::testing::simulation::Simulation;

/// Times count from the start of the run, to be readable in a report.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Fact {
    Event {
        time_ms: i64,
        key: u32,
        value: i64,
    },
    Row {
        key: u32,
        value: i64,
    },
    Late {
        time_ms: i64,
        watermark_ms: i64,
        reason: String,
    },
}

#[derive(Default)]
pub(super) struct Outcome {
    /// How often each step has given each event or late event.
    counts: BTreeMap<(usize, Fact), usize>,
    /// By step and key.
    rows: BTreeMap<(usize, u32), Option<i64>>,
}

impl Outcome {
    /// Takes all that the app has written.
    pub(super) fn read(program: &Program, simulation: &mut Simulation) -> Self {
        let mut outcome = Self::default();
        let late = simulation.take(&topics::late("app"));
        for (index, step) in program.steps.iter().enumerate() {
            let name = step_name(index);
            let topic = Topic::<u32, i64>::json(&name);
            for record in simulation.take(&name) {
                let (key, value) = topic.decode(&record).unwrap();
                if step.operator.gives_table() {
                    outcome.change_row(index, key, value);
                } else {
                    outcome.add_event(index, key, value.unwrap(), record.timestamp_ms);
                }
            }
        }
        for record in late {
            let step = header(&record, headers::STEP);
            outcome.add_late(
                step.trim_start_matches("step").parse().unwrap(),
                &header(&record, headers::REASON),
                header(&record, headers::TIME).parse().unwrap(),
                header(&record, headers::WATERMARK).parse().unwrap(),
            );
        }
        outcome
    }

    pub(super) fn add_event(&mut self, step: usize, key: u32, value: i64, time_ms: i64) {
        let event = Fact::Event {
            time_ms: time_ms.saturating_sub(START_MS),
            key,
            value,
        };
        *self.counts.entry((step, event)).or_default() += 1;
    }

    pub(super) fn add_late(&mut self, step: usize, reason: &str, time_ms: i64, watermark_ms: i64) {
        let late = Fact::Late {
            time_ms: time_ms.saturating_sub(START_MS),
            watermark_ms: watermark_ms.saturating_sub(START_MS),
            reason: reason.to_owned(),
        };
        *self.counts.entry((step, late)).or_default() += 1;
    }

    pub(super) fn change_row(&mut self, step: usize, key: u32, row: Option<i64>) {
        self.rows.insert((step, key), row);
    }

    fn facts(&self) -> BTreeMap<(usize, Fact), usize> {
        let mut facts = self.counts.clone();
        for (&(step, key), row) in &self.rows {
            if let Some(value) = *row {
                facts.insert((step, Fact::Row { key, value }), 1);
            }
        }
        facts
    }

    /// Describes the first differences from the oracle's outcome, if there are any.
    pub(super) fn difference(&self, expected: &Self) -> Option<String> {
        let found = self.facts();
        let expected = expected.facts();
        let all: BTreeSet<_> = found.keys().chain(expected.keys()).collect();
        let differing = all
            .into_iter()
            .filter(|id| found.get(id) != expected.get(id));
        let lines = differing.take(8).map(|id| {
            format!(
                "\n  {}: {:?} occurs {} times, and {} times in the oracle",
                step_name(id.0),
                id.1,
                found.get(id).unwrap_or(&0),
                expected.get(id).unwrap_or(&0)
            )
        });
        Some(lines.collect::<String>()).filter(|text| !text.is_empty())
    }
}

fn header(record: &Record, name: &str) -> String {
    let mut headers = record.headers.iter();
    let value = headers.find(|header| header.key == name).unwrap().value;
    String::from_utf8(value.unwrap().into()).unwrap()
}
