//! The rules for a producer that is not in the table: whether it may write, and who makes room.

use highwater_consensus::machine::NewEntry;
use highwater_proto::batch::ProducerStamp;
use highwater_proto::transaction::{Marker, Outcome, Producer};
use highwater_proto::{ProducerId, Sequence};

use super::{FirstSequence, PartitionMachine, events_entry};
use crate::error::Error;
use crate::evicted::MAX_EVICTED;
use crate::producers::Progress;
use crate::state::Events;

impl PartitionMachine {
    /// How far a producer had got when it was evicted.
    pub(super) fn evicted_progress(&self, id: ProducerId) -> Option<Progress> {
        match self.pending.is_evicted(id) {
            true => self.state.producers.progress(id),
            false => self.state.evicted.progress(id),
        }
    }

    /// The entries that make room for a producer, if it needs any.
    pub(super) fn make_room(&self, stamp: &ProducerStamp) -> Result<Vec<NewEntry>, Error> {
        let producers = &self.state.producers;
        // One whose expiry is pending reuses its own slot.
        let has_slot = self.progress(stamp).is_some()
            || producers.contains(stamp.id) && !self.pending.is_evicted(stamp.id);
        if has_slot {
            return Ok(Vec::new());
        }
        let arriving = self.pending.new_producers(|id| producers.contains(id));
        let limit = self.limits.max_producers;
        if producers.len() + arriving < limit {
            return Ok(Vec::new());
        }
        let is_idle = |id| !self.pending.concerns(id) && self.status(id).open.is_none();
        let may_evict = self.state.evicted.count() + arriving < MAX_EVICTED;
        let evicted = may_evict.then(|| producers.longest_silent(is_idle));
        let evicted = evicted.flatten().ok_or(Error::TooManyProducers { limit })?;
        Ok(self.eviction_of(evicted))
    }

    fn eviction_of(&self, id: ProducerId) -> Vec<NewEntry> {
        let mut entries = vec![events_entry(&Events {
            expired: vec![id],
            are_evicted: true,
            ..Events::default()
        })];
        // That event also removes the fence, which must go on refusing the late batches of ended
        // transactions. A marker without an open transaction sets only the fence.
        let fence = self.status(id).fence;
        if let Some(number) = fence.number.checked_sub(1) {
            let epoch = fence.epoch;
            let marker = Marker {
                producer: Producer { id, epoch },
                number,
                outcome: Outcome::Commit,
                ends_epoch: false,
            };
            entries.push(events_entry(&Events {
                marker: Some(marker),
                ..Events::default()
            }));
        }
        entries
    }
}

/// Checks whether a producer of which nothing is remembered may begin with this batch.
pub(super) fn check_first(stamp: &ProducerStamp, first: FirstSequence) -> Result<(), Error> {
    if first == FirstSequence::Zero && stamp.sequence != Sequence(0) {
        return Err(Error::UnknownProducerId {
            producer_id: stamp.id,
            sequence: stamp.sequence,
        });
    }
    Ok(())
}
