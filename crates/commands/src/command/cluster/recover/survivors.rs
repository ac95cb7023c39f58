//! Verification of the replicas that a recovery would keep.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use highwater_client::{Admin, DamagedRange, Error, OfflinePartition, ScrubReport};

/// Topic, partition and broker.
type Replica = (String, u32, u32);

/// What the scrub of each of them has found.
#[derive(Default)]
pub(super) struct Survivors(BTreeMap<Replica, Result<ScrubReport, Error>>);

impl Survivors {
    /// Scrubs those that it has not yet. Says whether there were any: their brokers may now know of
    /// damage, which changes the plan.
    pub(super) async fn verify(&mut self, admin: &Admin, lost: &[OfflinePartition]) -> bool {
        let before = self.0.len();
        for replica in lost.iter().filter_map(survivor) {
            if let Entry::Vacant(unread) = self.0.entry(replica) {
                let (topic, index, broker) = unread.key();
                let report = admin.scrub(*broker, Some(topic), Some(*index)).await;
                unread.insert(report);
            }
        }
        self.0.len() > before
    }

    /// Tells of those that are damaged, or could not be read.
    pub(super) fn notes(&self, lost: &[OfflinePartition]) -> Vec<String> {
        lost.iter().filter_map(|lost| self.note(lost)).collect()
    }

    fn note(&self, lost: &OfflinePartition) -> Option<String> {
        let ((topic, index, broker), report) = self.0.get_key_value(&survivor(lost)?)?;
        let replica = format!("partition {index} of topic \"{topic}\" on broker {broker}");
        let report = match report {
            Ok(report) => report,
            Err(error) => return Some(format!("{replica} could not be verified: {error}")),
        };
        // What the scrub found may be repaired by now.
        if !lost.is_damaged {
            return None;
        }
        let offsets = |at: &DamagedRange| format!("{}..{}", at.start_offset, at.end_offset);
        let offsets: Vec<_> = report.damaged.iter().map(offsets).collect();
        let place = match offsets.is_empty() {
            true => String::new(),
            false => format!(" at offsets {}", offsets.join(", ")),
        };
        let is_left = |other: &u32| other != broker && !lost.lost.contains(other);
        let others = match lost.replicas.iter().any(is_left) {
            true => {
                " Other replicas remain, from which the broker tries to fetch these records: look \
                 again in a moment."
            }
            false => "",
        };
        Some(format!(
            "{replica} is corrupt{place}, which a recovery from it loses too.{others} After the \
             recovery, and before you add replicas, stop broker {broker} and run the `repair \
             --accept-loss` that `highwater cluster health` names"
        ))
    }
}

/// A failed one is read by its repair.
fn survivor(lost: &OfflinePartition) -> Option<Replica> {
    let broker = lost.survivor.as_ref()?.broker;
    (lost.failure.is_none()).then(|| (lost.topic.clone(), lost.partition, broker))
}
