//! Finds where the copy of a partition stands, and checks that it can go on from there.

use std::collections::HashSet;
use std::ops::Range;
use std::rc::Rc;
use std::time::Instant;

use bytes::Bytes;
use highwater_proto::batch::{BatchHeader, Records};

use super::{PartitionCopy, Position};
use crate::checkpoint::Checkpoint;
use crate::context::Context;
use crate::likeness::{Likeness, compare};
use crate::offset_map::{Anchor, OffsetMap};
use crate::repack::{MAX_DECOMPRESSED_BYTES, find_record, find_record_in};
use crate::topic::{OF_ANOTHER_TOPIC, foreign_records, is_compacted, open_transaction};
use crate::way_back::{Origin, finished};
use crate::{Bounds, Error, ErrorKind, Fetched, Result};

impl PartitionCopy<'_> {
    /// Finds the position from what the target holds. Also returns the source's bounds.
    pub(super) async fn resume(&self) -> Result<(Position, Bounds)> {
        let asked_at = Instant::now();
        let source = self.context.source.bounds(&self.source).await?;
        self.source_end.set(source.stable_end);
        let (mut checkpoint, mut next_checkpoint_offset, target) = self.read_target().await?;
        let (last, at) = (checkpoint.as_ref(), next_checkpoint_offset);
        let was_finished = last.is_some_and(|last| last.is_final);
        let origins = self.origins.as_ref().filter(|_| self.has_target);
        let origin = Origin::find(&self.context, origins, [&self.source, &self.target], last);
        let origin = origin.await?;
        if let Some(origin) = &origin {
            origin.check_start(&self.context, &self.source).await?;
        }
        if let Some(opening) = self.opening(last, origin.as_ref(), target, at).await? {
            if !self.context.options.dry_run {
                self.log().append(&opening).await?;
            }
            (checkpoint, next_checkpoint_offset) = (Some(opening), at + 1);
        }
        let is_asked = self.context.options.keep_offsets;
        let if_new = self.context.keeps_offsets.get();
        let keeps_offsets = checkpoint.as_ref().map_or(if_new, |it| it.keeps_offsets);
        let next_source = match &checkpoint {
            Some(_) if is_asked && !keeps_offsets => {
                return Err(self.conflict("the copy was begun without --keep-offsets"));
            }
            Some(checkpoint) => {
                self.verify(checkpoint, target.end).await?;
                self.doubt_deleted(checkpoint, target, was_finished).await?;
                checkpoint.map.to_source(target.end)
            }
            None if target.start < target.end => return Err(foreign_records()),
            None if keeps_offsets && target.end > source.start => {
                return Err(self.conflict("the target has used offsets that the records must keep"));
            }
            None => source.start,
        };
        if next_source > source.end {
            self.check_source_reaches(next_source).await?;
        }
        let mut position = Position {
            next: Anchor {
                source: next_source,
                target: target.end,
            },
            is_contested: checkpoint.is_some(),
            verified_at: asked_at,
            source_epoch: None,
            reached_at: asked_at,
            keeps_offsets,
            checkpoint: checkpoint.map(Rc::new),
            next_checkpoint_offset,
            origin: origin.map(Rc::new),
        };
        // With nothing to copy, only a checkpoint tells later runs that offsets are kept.
        let is_unwritten = position.checkpoint.is_none() && source.end == target.end;
        if keeps_offsets && is_unwritten && !self.context.options.dry_run {
            let map = OffsetMap::new(Anchor::same(target.end));
            self.write_checkpoint(&mut position, &map, false).await?;
        }
        self.publish(&position, asked_at);
        Ok((position, source))
    }

    /// Tells the user if a run begins behind records that the source still has, in a `target` that
    /// has deleted all of its own: nothing shows whether those were copies. `--resume` promises to
    /// check that, so it needs a finish to go by.
    async fn doubt_deleted(
        &self,
        last: &Checkpoint,
        target: Bounds,
        was_finished: bool,
    ) -> Result<()> {
        if target.start < target.end || !self.has_checkpoints || self.position.borrow().is_some() {
            return Ok(());
        }
        let Some(open) = self.log().describing(last, target.end).await? else {
            return Ok(());
        };
        let (first, next) = (open.map.first().source, last.map.to_source(target.end));
        let held = self.context.source.rest(&self.source, first).await?;
        if held.is_empty() || held.start >= next {
            return Ok(());
        }
        let doubt = format!(
            "the target has deleted all of its records. If another producer wrote some of them, \
             as many of the source's records before offset {next} are not copied"
        );
        if self.context.options.resume && !was_finished {
            return Err(Error::permanent(doubt).remedy(
                "if none did, leave out --resume. Otherwise delete the target topic and start over",
            ));
        }
        self.context.note(format!("{}: {doubt}", self.source));
        Ok(())
    }

    /// The checkpoint at `offset` that begins the way back or resumes a finished copy, if this run
    /// does either.
    async fn opening(
        &self,
        last: Option<&Checkpoint>,
        origin: Option<&Origin>,
        target: Bounds,
        offset: u64,
    ) -> Result<Option<Checkpoint>> {
        let end = target.end;
        if let Some(origin) = origin
            && origin.is_after(last)?
        {
            // Its marker would take an offset among the copies.
            if target.stable_end < end {
                return Err(open_transaction(&self.target));
            }
            let opening = origin.opening(&self.context, [&self.source, &self.target], end, offset);
            return opening.await.map(Some);
        }
        let Some(last) = last.filter(|last| last.is_final) else {
            return Ok(None);
        };
        // A run that has resumed a copy does not resist the next finish.
        if !self.context.options.resume || self.position.borrow().is_some() {
            return Err(finished());
        }
        self.verify(last, end).await?;
        Ok(Some(Checkpoint {
            is_final: false,
            offset,
            source_topic: self.source.topic_id,
            ..last.clone()
        }))
    }

    /// The last checkpoint, the offset for the next one, and the target's bounds, as of one moment.
    async fn read_target(&self) -> Result<(Option<Checkpoint>, u64, Bounds)> {
        let bounds = async || self.context.target.bounds(&self.target).await;
        match (self.has_target, self.has_checkpoints) {
            (false, _) => return Ok(Default::default()),
            (true, false) => return Ok((None, 0, bounds().await?)),
            (true, true) => {}
        }
        let log = self.log();
        let (last, next_offset) = log.last().await?;
        let target = bounds().await?;
        if log.has(next_offset).await? {
            return Err(log.changed());
        }
        // If the target topic was deleted, the copy starts over.
        let last = last.filter(|last| last.target_topic == self.target.topic_id);
        Ok((last, next_offset, target))
    }

    /// Checks that what was `fetched` follows on the copies. With a new leader or after an outage,
    /// the source may have lost records and given their offsets to others.
    pub(super) async fn check_source_is_same(
        &self,
        position: &mut Position,
        fetched: &Fetched,
    ) -> Result<()> {
        self.context.source_has_answered();
        if fetched.next_offset <= position.next.source {
            return Ok(());
        }
        let mut is_in_doubt = position.verified_at < self.context.returned_at.get();
        for batch in &fetched.batches {
            let epoch = BatchHeader::parse(batch)?.leader_epoch;
            is_in_doubt |= position.source_epoch.replace(epoch) != Some(epoch);
        }
        if !is_in_doubt {
            return Ok(());
        }
        let now = Instant::now();
        if let Some(checkpoint) = &position.checkpoint {
            // If the target has grown meanwhile, compaction may have taken that copy.
            self.check_unchanged(position).await?;
            self.verify(checkpoint, position.next.target).await?;
        }
        self.check_passed_offsets(position).await?;
        position.verified_at = now;
        Ok(())
    }

    /// Checks that the target's records before `end` are those that `checkpoint` says, as far as
    /// both sides still hold them.
    pub(super) async fn verify(&self, checkpoint: &Checkpoint, end: u64) -> Result<()> {
        let first = checkpoint.map.first().target;
        if !checkpoint.is_from(self.source.topic_id) {
            return Err(self.conflict(OF_ANOTHER_TOPIC));
        }
        if end < first {
            return Err(self.conflict("the target has lost records that were copied"));
        }
        if end == first {
            return self.verify_earlier(checkpoint, end).await;
        }
        let fetched = match self
            .context
            .target
            .fetch_some(&self.target, end - 1, 1)
            .await
        {
            Err(error) if error.kind == ErrorKind::OffsetOutOfRange => {
                // Offsets behind a finish are no copies, also when their records are deleted.
                return match (checkpoint.is_final, checkpoint.keeps_offsets) {
                    (false, _) => Ok(()),
                    (true, false) => Err(foreign_records()),
                    (true, true) => self.check_source_has_gap(first..end).await,
                };
            }
            fetched => fetched?,
        };
        if fetched.stable_end < end {
            return Err(open_transaction(&self.target));
        }
        let copies = fetched.batches.into_iter().next();
        let is_own = match &copies {
            Some(batch) => {
                let header = BatchHeader::parse(batch)?;
                header.producer == Some(checkpoint.stamp(header.base_offset.0))
            }
            // Readers get nothing for markers, aborted records and gaps alike.
            None if is_compacted(self.context.target, &self.target.topic).await? => {
                let (gap, map) = (self.gap_before(first, end).await?, &checkpoint.map);
                let originals = map.to_source(gap)..map.to_source(end - 1).saturating_add(1);
                self.check_source_has_no_values(originals).await?;
                true
            }
            None if checkpoint.keeps_offsets => {
                let gap = self.gap_before(first, end).await?;
                self.check_source_has_gap(gap..end).await?;
                return Box::pin(self.verify(checkpoint, gap)).await;
            }
            None => false,
        };
        if !is_own {
            return Err(foreign_records());
        }
        self.check_likeness(checkpoint, end, copies).await
    }

    /// The same for a checkpoint that begins at `end`.
    async fn verify_earlier(&self, checkpoint: &Checkpoint, end: u64) -> Result<()> {
        if self.has_checkpoints
            && let Some(earlier) = self.log().describing(checkpoint, end).await?
        {
            return Box::pin(self.verify(&earlier, end)).await;
        }
        Ok(())
    }

    /// Compares the last copies with their originals. `copies` is the target's batch before `end`.
    async fn check_likeness(
        &self,
        checkpoint: &Checkpoint,
        end: u64,
        copies: Option<Bytes>,
    ) -> Result<()> {
        let differs = |offset| {
            self.conflict(&format!(
                "the source's record at offset {offset} differs from its copy"
            ))
        };
        let Context { source, target, .. } = *self.context;
        let (source, target) = ((source, &self.source), (target, &self.target));
        if let Likeness::Differs(offset) = compare(source, target, checkpoint, end).await? {
            return Err(differs(offset));
        }
        let find = |batch: Option<Bytes>, at| batch.map_or(Ok(None), |it| find_record(it, at));
        let (offset, has_batch) = (checkpoint.map.to_source(end - 1), copies.is_some());
        if find(copies, end - 1)?.is_some() {
            return Ok(());
        }
        let originals = self.context.source.batch_at(&self.source, offset).await?;
        // Compaction takes nothing but a tombstone from the end of a log.
        match find(originals, offset)?.and_then(|original| original.value) {
            None => Ok(()),
            Some(_) if has_batch => Err(differs(offset)),
            Some(_) => Err(foreign_records()),
        }
    }

    /// The offset after the target's last record in `first..end`, whose last offset has none.
    async fn gap_before(&self, first: u64, end: u64) -> Result<u64> {
        let target = self.context.target;
        let start = target.bounds(&self.target).await?.start;
        let mut unknown = first.max(start).min(end - 1)..end - 1;
        // Most gaps are short, so the search begins at the end.
        let mut reach = 1_u64;
        while !unknown.is_empty() {
            let middle = unknown.start.midpoint(unknown.end);
            let probe = middle.max(unknown.end.saturating_sub(reach));
            reach = reach.saturating_mul(2);
            match target.header_from(&self.target, probe).await? {
                Some(header) if header.next_offset().0 < end => {
                    unknown.start = header.next_offset().0;
                }
                _ => unknown.end = probe,
            }
        }
        Ok(unknown.start)
    }

    /// Checks that the source has no record in a `gap` of a target that keeps offsets.
    async fn check_source_has_gap(&self, gap: Range<u64>) -> Result<()> {
        let check = |batch: Bytes| match find_record_in(batch, gap.clone())? {
            Some(record) => Err(self.conflict(&format!(
                "the source's record at offset {} differs from its copy, which is a gap or an \
                 aborted transaction",
                record.offset
            ))),
            None => Ok(()),
        };
        self.scan_source(gap.clone(), check).await
    }

    /// Checks that the offsets which were passed after the last copy still hold nothing to copy.
    /// If they do, the next attempt begins behind that copy.
    async fn check_passed_offsets(&self, position: &Position) -> Result<()> {
        let (last, next) = (position.checkpoint.as_ref(), position.next);
        let passed = last.map_or(0, |last| last.map.to_source(next.target))..next.source;
        let check = |batch: Bytes| {
            let is_copy = (position.origin.as_ref()).is_some_and(|it| it.has_copied(&batch));
            if is_copy || find_record_in(batch, passed.clone())?.is_none() {
                return Ok(());
            }
            let problem = format!("{} has given offsets to other records", self.source);
            Err(Error::transient(problem))
        };
        self.scan_source(passed.clone(), check).await
    }

    /// Checks that compaction explains why the target shows no copy of these source `offsets`:
    /// each record is a tombstone, or followed by one.
    async fn check_source_has_no_values(&self, offsets: Range<u64>) -> Result<()> {
        let mut keys = HashSet::new();
        let collect = |batch: Bytes| -> Result<()> {
            for record in Records::open(batch, MAX_DECOMPRESSED_BYTES)? {
                let record = record?;
                if offsets.contains(&record.offset.0) {
                    let key = record.key.as_deref().map(<[u8]>::to_vec);
                    match record.value {
                        Some(_) => keys.insert(key),
                        None => keys.remove(&key),
                    };
                }
            }
            Ok(())
        };
        self.scan_source(offsets.clone(), collect).await?;
        match keys.is_empty() {
            true => Ok(()),
            false => Err(foreign_records()),
        }
    }

    /// Visits the batches that the source still has at these `offsets`. They may reach beyond them.
    async fn scan_source(
        &self,
        offsets: Range<u64>,
        mut visit: impl FnMut(Bytes) -> Result<()>,
    ) -> Result<()> {
        if offsets.is_empty() {
            return Ok(());
        }
        let source = self.context.source;
        let bounds = source.bounds(&self.source).await?;
        let mut offset = offsets.start.max(bounds.start);
        while offset < offsets.end.min(bounds.stable_end) {
            let fetched = match source.fetch_some(&self.source, offset, 1).await {
                Err(error) if error.kind == ErrorKind::OffsetOutOfRange => break,
                fetched => fetched?,
            };
            fetched.batches.into_iter().try_for_each(&mut visit)?;
            offset = fetched.next_offset.max(offset + 1);
        }
        Ok(())
    }
}
