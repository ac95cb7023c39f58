//! Random programs, as data that both the app and the oracle are made from.

use std::fmt;

use rand::prelude::*;

/// The input topics. Streams and tables alternate, so that their ranks differ from their names.
pub(super) const TOPICS: [&str; 4] = ["a", "b", "c", "d"];

pub(super) fn is_table_topic(topic: usize) -> bool {
    topic % 2 == 1
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Aggregation {
    Count,
    Sum,
    Distinct,
    Top,
    Min,
    Max,
    Collect,
    Reduce,
    Fold,
}

impl Aggregation {
    const ALL: [Self; 9] = [
        Self::Count,
        Self::Sum,
        Self::Distinct,
        Self::Top,
        Self::Min,
        Self::Max,
        Self::Collect,
        Self::Reduce,
        Self::Fold,
    ];
    const RETRACTABLE: [Self; 4] = [Self::Count, Self::Sum, Self::Distinct, Self::Top];
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Shape {
    Fixed { size_ms: i64, every_ms: i64 },
    Session { gap_ms: i64 },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Window {
    pub(super) shape: Shape,
    pub(super) aggregation: Aggregation,
    pub(super) grace_ms: i64,
    pub(super) lateness_ms: i64,
    pub(super) has_early_results: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Join {
    pub(super) before_ms: i64,
    pub(super) after_ms: i64,
    pub(super) grace_ms: i64,
    pub(super) is_outer: bool,
}

/// A first event, and then a second one or its absence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Find {
    pub(super) within_ms: i64,
    pub(super) is_absence: bool,
    pub(super) is_overlapping: bool,
}

/// A further output of an operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Side {
    Late,
    LateRight,
    TimedOut,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operator {
    /// Reads the topic with this index.
    Source(usize),
    Filter,
    /// The second branch of a `split`.
    Split,
    FlatMap,
    /// The number selects one of several functions, so that a second `key_by` mixes keys again.
    KeyBy(i64),
    Merge,
    MapAsync,
    Deduplicate {
        span_ms: i64,
    },
    WindowByCount,
    Process {
        repeats_timers: bool,
    },
    SortByTime,
    Window(Window),
    Join(Join),
    Find(Find),
    Side(Side),
    Lookup,
    Changes,
    Latest,
    Aggregate(Aggregation, Option<ExpireAfter>),
    FilterRows,
    Expire(ExpireAfter),
    Versioned {
        history_ms: i64,
    },
    TableJoin {
        in_time_order: bool,
    },
    JoinOn {
        in_time_order: bool,
    },
    Regroup(Aggregation, InTimeOrder),
    /// The table of a window's results, summed by key.
    WindowTable(Window),
    AtMostEvery,
}

/// The span in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ExpireAfter(pub(super) i64);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct InTimeOrder(pub(super) bool);

impl Operator {
    /// The number of variants.
    pub(super) const COUNT: usize = 27;

    pub(super) fn gives_table(self) -> bool {
        match self {
            Self::Source(topic) => is_table_topic(topic),
            Self::Latest
            | Self::Aggregate(..)
            | Self::FilterRows
            | Self::Expire(_)
            | Self::Versioned { .. }
            | Self::TableJoin { .. }
            | Self::JoinOn { .. }
            | Self::Regroup(..)
            | Self::WindowTable(_)
            | Self::AtMostEvery => true,
            _ => false,
        }
    }

    /// The clock decides about its changes, so only its last rows can be compared.
    fn ends_chain(self) -> bool {
        matches!(self, Self::WindowTable(_) | Self::AtMostEvery)
    }

    fn sides(self) -> &'static [Side] {
        match self {
            Self::Window(_) => &[Side::Late],
            Self::Join(_) => &[Side::Late, Side::LateRight],
            Self::Find(_) => &[Side::Late, Side::TimedOut],
            _ => &[],
        }
    }

    fn expires_rows(self) -> bool {
        matches!(self, Self::Expire(_) | Self::Aggregate(_, Some(_)))
    }
}

#[derive(Debug)]
pub(super) struct Step {
    pub(super) operator: Operator,
    /// The indexes of earlier steps. Of two inputs the left one is first.
    pub(super) inputs: Vec<usize>,
    /// Whether the step's results are written to a topic with the step's name.
    pub(super) is_written: bool,
}

pub(super) fn step_name(index: usize) -> String {
    format!("step{index}")
}

#[derive(Clone, Copy, Debug)]
pub(super) struct TopicSettings {
    pub(super) partitions: u32,
    pub(super) disorder_ms: i64,
    pub(super) max_delay_ms: Option<i64>,
    pub(super) idle_after_ms: Option<i64>,
}

pub(super) struct Program {
    pub(super) topics: [TopicSettings; TOPICS.len()],
    pub(super) steps: Vec<Step>,
    pub(super) publishes_watermarks: bool,
}

impl Program {
    /// Only if it `may_idle` do topics have `idle_after`, which can make a delayed record late.
    pub(super) fn random(random: &mut StdRng, may_idle: bool) -> Self {
        let usual_partitions = random.random_range(1..=3);
        let topics = TOPICS.map(|_| TopicSettings {
            partitions: usual_partitions + u32::from(random.random_ratio(1, 6)),
            disorder_ms: pick(random, &[0, 0, 200, 1000]),
            max_delay_ms: pick(random, &[None, None, None, None, Some(1500)]),
            idle_after_ms: (may_idle && random.random_ratio(1, 3)).then_some(1000),
        });
        let mut program = Self {
            topics,
            steps: Vec::new(),
            publishes_watermarks: random.random(),
        };
        for _ in 0..random.random_range(1..=6) {
            program.grow(random);
        }
        for index in 0..program.steps.len() {
            let is_last = program.readers(index).next().is_none();
            if is_last && !program.steps[index].operator.ends_chain() && random.random() {
                program.hash_in_order(random, index);
            }
        }
        for index in 0..program.steps.len() {
            let is_last = program.readers(index).next().is_none();
            program.steps[index].is_written = is_last || random.random();
        }
        program
    }

    /// The indexes of the topics that the program reads.
    pub(super) fn sources(&self) -> Vec<usize> {
        let topics = self.steps.iter().filter_map(|step| match step.operator {
            Operator::Source(topic) => Some(topic),
            _ => None,
        });
        topics.collect()
    }

    /// The steps that have a step as an input.
    pub(super) fn readers(&self, index: usize) -> impl Iterator<Item = (usize, &Step)> {
        let steps = self.steps.iter().enumerate();
        steps.filter(move |(_, step)| step.inputs.contains(&index))
    }

    /// Whether the results depend on how far the frontier has come when the input ends.
    pub(super) fn depends_on_final_frontier(&self) -> bool {
        self.steps.iter().any(|step| match step.operator {
            Operator::Process { repeats_timers } => repeats_timers,
            operator => operator.expires_rows(),
        })
    }

    /// Adds an operator, and often one that uses a further output or each change of it.
    fn grow(&mut self, random: &mut StdRng) {
        let (operator, inputs) = if random.random_ratio(3, 5) {
            self.stream_operator(random)
        } else {
            self.table_operator(random)
        };
        let index = self.push(operator, inputs);
        for side in operator.sides() {
            if random.random_ratio(1, 3) {
                self.push(Operator::Side(*side), vec![index]);
            }
        }
        let has_changes = operator.gives_table() && !operator.ends_chain();
        if operator.expires_rows() || (has_changes && random.random_ratio(1, 4)) {
            self.push(Operator::Changes, vec![index]);
        }
    }

    /// Adds a `fold` across keys, whose rows show the order of all results of a step.
    fn hash_in_order(&mut self, random: &mut StdRng, mut index: usize) {
        if self.steps[index].operator.gives_table() {
            index = self.push(Operator::Changes, vec![index]);
        }
        index = self.key_by(random, index);
        self.push(Operator::Aggregate(Aggregation::Fold, None), vec![index]);
    }

    fn stream_operator(&mut self, random: &mut StdRng) -> (Operator, Vec<usize>) {
        let mut inputs = vec![self.input(random, false)];
        let operator = match random.random_range(0..20) {
            0 => pick(random, &[Operator::Filter, Operator::Split]),
            1 => Operator::FlatMap,
            2 => Operator::MapAsync,
            3 => Operator::Deduplicate {
                span_ms: span(random),
            },
            4 => Operator::WindowByCount,
            5 | 6 => Operator::Process {
                repeats_timers: random.random(),
            },
            7 => Operator::SortByTime,
            8..=10 => Operator::Window(window(random)),
            11 => Operator::Find(Find {
                within_ms: span(random),
                is_absence: random.random(),
                is_overlapping: random.random(),
            }),
            12 | 13 => {
                inputs.push(self.input(random, false));
                Operator::Merge
            }
            14 | 15 => {
                inputs.push(self.input(random, false));
                Operator::Join(Join {
                    before_ms: pick(random, &[0, 500]),
                    after_ms: pick(random, &[0, 300, 1000]),
                    grace_ms: grace(random),
                    is_outer: random.random(),
                })
            }
            _ => {
                inputs.push(self.input(random, true));
                Operator::Lookup
            }
        };
        (operator, inputs)
    }

    fn table_operator(&mut self, random: &mut StdRng) -> (Operator, Vec<usize>) {
        let kind = random.random_range(0..14);
        let mut inputs = vec![self.input(random, (5..13).contains(&kind))];
        let in_time_order = random.random_ratio(1, 3);
        let operator = match kind {
            0 | 1 => Operator::Latest,
            2 | 3 => Operator::Aggregate(pick(random, &Aggregation::ALL), None),
            4 => {
                let expiry = ExpireAfter(span(random));
                Operator::Aggregate(pick(random, &Aggregation::ALL), Some(expiry))
            }
            5 if !self.is_versioned(inputs[0]) => Operator::Expire(ExpireAfter(span(random))),
            5 | 6 => pick(random, &[Operator::FilterRows, Operator::AtMostEvery]),
            7 | 8 => Operator::Versioned {
                history_ms: pick(random, &[0, 500, 5000]),
            },
            9 => {
                let aggregation = pick(random, &Aggregation::RETRACTABLE);
                Operator::Regroup(aggregation, InTimeOrder(in_time_order))
            }
            10 => {
                inputs.push(self.input(random, true));
                Operator::TableJoin { in_time_order }
            }
            11 | 12 => {
                inputs.push(self.input(random, true));
                Operator::JoinOn { in_time_order }
            }
            _ => Operator::WindowTable(Window {
                aggregation: Aggregation::Sum,
                ..window(random)
            }),
        };
        (operator, inputs)
    }

    pub(super) fn is_versioned(&self, index: usize) -> bool {
        let step = &self.steps[index];
        match step.operator {
            Operator::Versioned { .. } => true,
            Operator::FilterRows => self.is_versioned(step.inputs[0]),
            _ => false,
        }
    }

    /// Chooses a stream or a table, most often the newest, so that chains become long. A stream
    /// often gets a new key, because repartitioning is what disturbs the order of arrival.
    fn input(&mut self, random: &mut StdRng, is_table: bool) -> usize {
        let fitting: Vec<usize> = (0..self.steps.len())
            .filter(|index| self.steps[*index].operator.gives_table() == is_table)
            .filter(|index| !self.steps[*index].operator.ends_chain())
            .collect();
        let chosen = match random.random_range(0..5) {
            0 => None,
            1 => fitting.choose(random),
            _ => fitting.last(),
        };
        let index = match chosen {
            Some(index) => *index,
            None => self.source(2 * random.random_range(0..2) + usize::from(is_table)),
        };
        match random.random_range(0..12) {
            0..3 if !is_table => self.key_by(random, index),
            3 if !is_table => self.scatter(random, index),
            _ => index,
        }
    }

    fn key_by(&mut self, random: &mut StdRng, index: usize) -> usize {
        self.push(Operator::KeyBy(random.random_range(1..100)), vec![index])
    }

    /// Sends the results of one event through different tasks, from which they meet again.
    fn scatter(&mut self, random: &mut StdRng, mut index: usize) -> usize {
        index = self.push(Operator::FlatMap, vec![index]);
        index = self.key_by(random, index);
        index = self.push(Operator::MapAsync, vec![index]);
        self.key_by(random, index)
    }

    fn source(&mut self, topic: usize) -> usize {
        let operator = Operator::Source(topic);
        let known = self.steps.iter().position(|step| step.operator == operator);
        known.unwrap_or_else(|| self.push(operator, Vec::new()))
    }

    fn push(&mut self, operator: Operator, inputs: Vec<usize>) -> usize {
        self.steps.push(Step {
            operator,
            inputs,
            is_written: false,
        });
        self.steps.len() - 1
    }
}

pub(super) fn pick<T: Copy>(random: &mut StdRng, choices: &[T]) -> T {
    *choices.choose(random).unwrap()
}

fn span(random: &mut StdRng) -> i64 {
    pick(random, &[300, 1000, 2500])
}

fn grace(random: &mut StdRng) -> i64 {
    pick(random, &[0, 0, 100, 1500])
}

fn window(random: &mut StdRng) -> Window {
    let span_ms = span(random);
    let mut aggregation = pick(random, &Aggregation::ALL);
    let shape = match random.random_range(1..=3) {
        3 => Shape::Session { gap_ms: span_ms },
        overlap => Shape::Fixed {
            size_ms: span_ms * overlap,
            every_ms: span_ms,
        },
    };
    // `fold` cannot merge sessions.
    if matches!(shape, Shape::Session { .. }) && aggregation == Aggregation::Fold {
        aggregation = Aggregation::Reduce;
    }
    Window {
        shape,
        aggregation,
        grace_ms: grace(random),
        lateness_ms: pick(random, &[0, 0, 0, 0, 500]),
        has_early_results: random.random_ratio(1, 6),
    }
}

impl fmt::Display for Program {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, step) in self.steps.iter().enumerate() {
            write!(f, "  {} = {:?}", step_name(index), step.operator)?;
            match step.operator {
                Operator::Source(topic) => write!(f, " {:?}", self.topics[topic])?,
                _ => write!(f, " of {:?}", step.inputs)?,
            }
            writeln!(f, "{}", if step.is_written { ", written" } else { "" })?;
        }
        write!(f, "  publishes watermarks: {}", self.publishes_watermarks)
    }
}
