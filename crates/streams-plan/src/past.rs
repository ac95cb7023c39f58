//! What an app knows of the inputs and the programs that it has or had.

use std::collections::BTreeSet;

use serde::{Deserialize, Deserializer};

use crate::{INPUTS_KEY, Input, PLAN_KEY, Plan, TABLES_KEY};

impl Plan {
    /// The keys that [`Plan::from_records`] may ask for.
    pub const KEYS: &[&str] = &[PLAN_KEY, INPUTS_KEY, TABLES_KEY];

    /// The plan in an app's plan topic, where `value_of` gives the last value of a key. After a
    /// reset it has only [`Plan::before_reset`].
    pub fn from_records<'de, D: Deserializer<'de>>(
        value_of: impl Fn(&str) -> Option<D>,
    ) -> Result<Self, D::Error> {
        if let Some(plan) = value_of(PLAN_KEY) {
            return Self::deserialize(plan);
        }
        let before_reset = match value_of(INPUTS_KEY) {
            Some(inputs) => Vec::deserialize(inputs)?,
            None => value_of(TABLES_KEY).map(tables).unwrap_or_default(),
        };
        Ok(Self {
            before_reset,
            ..Self::default()
        })
    }

    /// The input with this topic, also if only an earlier program has read it.
    pub fn input_ever(&self, topic: &str) -> Option<&Input> {
        let former = || self.former_inputs.iter().find(|input| input.topic == topic);
        self.input(topic).or_else(former)
    }

    /// All inputs that the app has or had, also before a reset, each as it was known last.
    pub fn known_inputs(&self) -> impl Iterator<Item = &Input> {
        let mut seen = BTreeSet::new();
        (self.entries()).filter(move |input| seen.insert(input.topic.clone()))
    }

    /// What is known of an input, also from before a reset.
    pub fn known_input(&self, topic: &str) -> Option<&Input> {
        self.entries().find(|input| input.topic == topic)
    }

    /// Whether the app has read a topic, which has `partitions` now, when it had another number.
    /// Its older records are then not in the partitions of their keys.
    pub fn has_grown(&self, topic: &str, partitions: u32) -> bool {
        self.known_input(topic)
            .is_some_and(|input| input.has_grown || ![0, partitions].contains(&input.partitions))
    }

    /// The names of the stateful operators that the program has.
    pub fn used_operators(&self) -> BTreeSet<String> {
        let used = self.state.iter().filter(|(_, state)| state.is_used);
        used.map(|(name, _)| name.clone()).collect()
    }

    /// Whether `next` has the stateful operators of the program that this plan's has replaced.
    pub fn is_rolled_back_by(&self, next: &Self) -> bool {
        self.previous_operators == Some(next.used_operators())
    }

    /// The newest come first.
    fn entries(&self) -> impl Iterator<Item = &Input> {
        let last = self.stages.iter().flat_map(|stage| &stage.inputs);
        last.chain(&self.former_inputs).chain(&self.before_reset)
    }
}

impl Input {
    /// Where a partition is read from until an offset is committed. `None` is its earliest record.
    /// One that was added while the app read the topic is read whole, or it has a gap.
    pub fn start(&self, partition: u32) -> Option<u64> {
        let is_added = (1..=partition).contains(&self.first_added_partition());
        let chosen = self.starts.get(partition as usize).copied();
        chosen.or(is_added.then_some(0))
    }

    /// Whether the task's watermark in the offset of a partition is that of an earlier program, so
    /// that it says nothing about the present steps. See [`Input::former_watermarks_ms`].
    pub fn is_former_watermark(&self, partition: u32, watermark_ms: i64) -> bool {
        watermark_ms > i64::MIN
            && self.former_watermarks_ms.get(partition as usize) == Some(&watermark_ms)
    }

    /// It need not exist yet. 0 if it is not known.
    pub fn first_added_partition(&self) -> u32 {
        self.added_from.unwrap_or(self.partitions)
    }
}

/// A reset by 0.1.1 leaves only the names of the tables.
fn tables<'de>(names: impl Deserializer<'de>) -> Vec<Input> {
    let names = Vec::<String>::deserialize(names).unwrap_or_default();
    Vec::from_iter(names.into_iter().map(|topic| Input {
        topic,
        is_table: true,
        ..Input::default()
    }))
}
