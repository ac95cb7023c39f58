//! The values that the keys of the compacted topic may have.

use std::collections::BTreeMap;

use super::ledger::{Fate, Ledger};
use super::round::{Round, TABLE};
use crate::checker::{Rule, Violation};

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Table(BTreeMap<String, Key>);

#[derive(Debug, Default)]
struct Key {
    /// The last round that was judged and is certain to have written it.
    stored: Option<Round>,
    /// Rounds that are not judged yet.
    coming: Vec<Round>,
    /// Rounds of unknown outcome. They may arrive after a later one.
    unknown: Vec<Round>,
}

impl Table {
    pub(super) fn begin(&mut self, round: Round) {
        self.0.entry(round.key()).or_default().coming.push(round);
    }

    pub(super) fn decide(&mut self, round: Round, fate: Fate) {
        let key = self.0.entry(round.key()).or_default();
        key.coming.retain(|coming| *coming != round);
        match fate {
            Fate::Stored => key.stored = Some(round),
            Fate::Open => key.unknown.push(round),
            Fate::Absent => {}
        }
    }

    /// Checks the topic's content. Returns the number of keys.
    pub(super) fn judge(
        &mut self,
        values: &BTreeMap<String, u64>,
        ledger: &Ledger,
        violations: &mut Vec<Violation>,
    ) -> u64 {
        for name in values.keys().filter(|name| !self.0.contains_key(*name)) {
            violations.push(Rule::OnlyWhatWasSent.broken(format!("nobody wrote the key {name}")));
        }
        for (name, key) in &mut self.0 {
            let value = values.get(name).copied();
            let gives_it = |round: &Round| value == (!round.deletes()).then_some(round.number);
            let coming = key.coming.iter();
            let coming = coming.filter(|round| ledger.fate(**round, TABLE) != Fate::Absent);
            let mut possible = key.stored.iter().chain(&key.unknown).chain(coming);
            if !(possible.any(gives_it) || value.is_none() && key.stored.is_none()) {
                let what = format!("key {name} has the value {value:?}, of {key:?}");
                violations.push(Rule::KeyHasLastValue.broken(what));
            }
            let stored = key.stored;
            (key.unknown).retain(|round| Some(*round) > stored || gives_it(round));
        }
        self.0.len() as u64
    }
}
