//! Frames that only the journal has.
//!
//! If a segment cannot be synced, its log accepts no more writes, but its acknowledged frames are
//! still durable in the journal. To let old journal files be deleted anyway, each checkpoint
//! journals those frames again after its own start position. The next start finds them there, and
//! writes and syncs them like all frames beyond a durable end.
//!
//! They are synced before the checkpoint is written. Until the checkpoint has its final name, a
//! start replays from the older position and meets them twice, which is harmless. If they cannot be
//! read or written, the checkpoint is aborted and the journal is kept.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use super::Begun;
use crate::LogId;
use crate::directory::Directory;
use crate::error::Result;
use crate::journal::{Record, Start, scan_closed};
use crate::log::Frontier;
use crate::segment::Generation;

/// Bytes of records that are synced at once.
const TURN_BYTES: u64 = 4 << 20;

/// Records that were written again: log, generation and position of their frames.
pub(super) type Carried = HashSet<(LogId, Generation, u64)>;

impl Begun {
    /// Journals again the frames of `unsynced` segments that lie between `older` and this
    /// checkpoint and that no sync covers, with the hard states of their logs.
    ///
    /// # Errors
    /// If the journal cannot be read or written. Its files must then be kept.
    pub(super) fn carry(
        &mut self,
        directory: &Directory,
        older: Start,
        unsynced: &[Arc<Frontier>],
    ) -> Result<()> {
        let durable_positions: BTreeMap<_, _> = unsynced
            .iter()
            .map(|frontier| {
                let segment = (frontier.log().id(), frontier.generation());
                (segment, frontier.durable().position)
            })
            .collect();
        let logs: HashSet<LogId> = durable_positions.keys().map(|(log, _)| *log).collect();
        let journal = &directory.journal;
        let mut hard_states = BTreeMap::new();
        let mut turn = journal.turn();
        let mut turn_bytes = 0;
        let scanned = scan_closed(&*directory.fs, older, self.journal, &mut |mut group| {
            while let Some((record, _)) = group.next_record()? {
                if matches!(record, Record::HardStateSet { .. }) && logs.contains(&record.log()) {
                    hard_states.insert(record.log(), record);
                    continue;
                }
                let Record::FramesWritten {
                    log,
                    generation,
                    position,
                    frames,
                } = &record
                else {
                    continue;
                };
                let bytes = frames.len() as u64;
                let durable = durable_positions.get(&(*log, *generation));
                if durable.is_none_or(|durable| position + bytes <= *durable)
                    || !self.carried.insert((*log, *generation, *position))
                {
                    continue;
                }
                turn.add(&record);
                turn_bytes += bytes;
                self.covered_bytes += bytes;
                if turn_bytes >= TURN_BYTES {
                    journal.submit(std::mem::replace(&mut turn, journal.turn()));
                    journal.sync()?;
                    turn_bytes = 0;
                }
            }
            Ok(())
        });
        // The checkpoint's commit index covers only frames in segments, so the hard states follow
        // their frames here.
        hard_states.values().for_each(|record| turn.add(record));
        // Records that are marked as written again must be submitted in any case.
        journal.submit(turn);
        scanned?;
        journal.sync()?;
        Ok(())
    }
}
