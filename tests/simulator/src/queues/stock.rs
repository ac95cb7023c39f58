//! The records of one replica, as a share group sees them.

use std::collections::BTreeMap;
use std::ops::Range;

use highwater_partition::PartitionLog;
use highwater_partition::queue::{Demand, Draft, Holder, Offer, Offered, Take};
use highwater_proto::batch::{BatchHeader, Record};
use highwater_storage::{Frame, FrameKind, Offset};
use highwater_topic::ShareConfig;

use crate::compaction::records;
use crate::durable::READ_BYTES;
use crate::process::Hosted;
use crate::violation::{Check, Checked, broken};
use crate::world::World;

/// Records by their offsets.
type Found = BTreeMap<u64, Record>;

/// See the module's documentation.
pub(super) struct Stock<'a> {
    log: PartitionLog,
    hosted: &'a Hosted,
    config: &'a ShareConfig,
}

/// A record that is granted.
pub(super) struct Job {
    pub(super) record: Record,
    /// How often it was delivered, this time included.
    pub(super) deliveries: u32,
}

impl Job {
    pub(super) fn offset(&self) -> Offset {
        Offset(self.record.offset.0)
    }
}

impl<'a> Stock<'a> {
    pub(super) fn new(world: &World, hosted: &'a Hosted, config: &'a ShareConfig) -> Self {
        Self {
            log: world.log_of(hosted),
            hosted,
            config,
        }
    }

    /// Offers the draft what it wants below `end`, for a holder that asks for `most` records.
    pub(super) fn serve(
        &self,
        draft: &mut Draft<'_>,
        holder: Holder,
        most: u64,
        end: Offset,
    ) -> Checked<Vec<Job>> {
        let (mut take, mut offered) = (Take::new(holder), Found::new());
        let mut demand = Demand {
            records: most,
            bytes: u64::MAX,
            is_empty: true,
            is_of_batches: holder.in_session,
            ends_batches: holder.in_session && most.is_multiple_of(2),
        };
        draft.end_waits();
        while let Some(from) = draft.wanted(&take).filter(|_| !demand.is_met()) {
            let Some((next, found)) = self.read(from..end, 1)? else {
                break;
            };
            draft.serve(&mut take, &mut demand, &self.offer(from..next, &found));
            offered.extend(found);
        }
        let mut jobs = Vec::new();
        for granted in take.granted {
            for offset in granted.offsets.start.0..granted.offsets.end.0 {
                let Some(record) = offered.remove(&offset) else {
                    let detail = format!("a queue grants offset {offset}, which has no record");
                    return broken(Check::NoPhantom, detail);
                };
                let deliveries = granted.deliveries;
                jobs.push(Job { record, deliveries });
            }
        }
        Ok(jobs)
    }

    /// All records at these offsets; `None` if some cannot be read now.
    pub(super) fn read_all(&self, mut offsets: Range<Offset>) -> Checked<Option<Found>> {
        let mut all = Found::new();
        while !offsets.is_empty() {
            let Some((next, found)) = self.read(offsets.clone(), READ_BYTES)? else {
                return Ok(None);
            };
            offsets.start = next;
            all.extend(found);
        }
        Ok(Some(all))
    }

    fn offer(&self, offsets: Range<Offset>, found: &Found) -> Offer {
        let is_dense = found.len() as u64 == offsets.end.0 - offsets.start.0;
        let open = |record| Offered::of(record, 1, self.config);
        let records = match is_dense && !self.config.looks_at_records() {
            true => vec![Offered::unopened(offsets.clone())],
            false => found.values().map(open).collect(),
        };
        Offer {
            offsets,
            records,
            batch_bytes: 1,
        }
    }

    /// The records of one read, and the offset after it. Other checks judge a log that cannot be
    /// read.
    fn read(&self, offsets: Range<Offset>, bytes: u64) -> Checked<Option<(Offset, Found)>> {
        let read = self.log.read(offsets.start, offsets.end, bytes);
        let frames = read.unwrap_or_default().frames;
        let Some(next) = frames.last().map(Frame::next_offset) else {
            return Ok(None);
        };
        let view = self.hosted.shared.transactions();
        let aborted = view.aborted.overlapping(frames[0].base_offset..next);
        let is_shown = |frame: &Frame| {
            let header = BatchHeader::parse(&frame.payload);
            let is_aborted = header.is_ok_and(|header| aborted.contains(&header));
            frame.kind == FrameKind::Batch && !(is_aborted && self.config.reads_committed(false))
        };
        let shown = frames.into_iter().filter(is_shown);
        let batches = shown.map(|frame| (frame.base_offset.0, frame.payload));
        Ok(Some((next, records(batches, offsets.start)?)))
    }
}
