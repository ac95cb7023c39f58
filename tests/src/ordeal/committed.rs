//! The group's committed offsets, as an operator sees them. They never go back.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, ensure};

use super::members::GROUP;
use super::operator::Operator;
use super::stage::{PATIENCE, TOPIC};

/// The committed offsets that were seen last, by partition.
#[derive(Debug, Default)]
pub(super) struct Committed(BTreeMap<u64, u64>);

impl Committed {
    /// Looks again.
    pub(super) fn go_on(&mut self, operator: &Operator) -> Result<()> {
        let described = operator.insist(&["group", "describe", GROUP], PATIENCE)?;
        let partitions = described[0]["partitions"].as_array();
        for row in partitions.into_iter().flatten() {
            let partition = row["partition"].as_u64().context("a partition")?;
            let Some(offset) = row["committed"].as_u64() else {
                let before = self.0.get(&partition);
                ensure!(
                    before.is_none(),
                    "{TOPIC}-{partition}: {before:?} is forgotten"
                );
                continue;
            };
            let before = self.0.insert(partition, offset).unwrap_or(0);
            ensure!(
                before <= offset,
                "committed offsets went back: {TOPIC}-{partition} from {before} to {offset}"
            );
        }
        Ok(())
    }

    /// A recovery said that offsets may be older than what was committed.
    pub(super) fn forget(&mut self) {
        self.0.clear();
    }

    /// The committed offset of a partition.
    pub(super) fn of(&self, partition: u32) -> Option<u64> {
        self.0.get(&u64::from(partition)).copied()
    }
}
