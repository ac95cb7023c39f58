//! Checks that both sides still hold what the checkpoints of a partition say.

use std::collections::HashSet;
use std::ops::Range;
use std::time::Instant;

use bytes::Bytes;
use highwater_proto::batch::{BatchHeader, Records};

use super::{PartitionCopy, Position};
use crate::checkpoint::Checkpoint;
use crate::common_record::Common;
use crate::configs::is_compacted;
use crate::context::Context;
use crate::likeness::{Likeness, compare};
use crate::repack::{MAX_DECOMPRESSED_BYTES, find_record, find_record_in};
use crate::topic::{OF_ANOTHER_TOPIC, foreign_records, open_transaction};
use crate::way_back::Origin;
use crate::{Error, ErrorKind, Fetched, Result};

impl PartitionCopy<'_> {
    /// Tells the user if the target has deleted the copy of the source's first own record.
    pub(super) async fn note_expired_copies(&self, position: &Position) -> Result<()> {
        let (source, target) = (self.context.source, self.context.target);
        let start = match self.has_target {
            true => target.bounds(&self.target).await?.start,
            false => 0,
        };
        if start == 0 {
            return Ok(());
        }
        let own_from = position.origin.as_ref().map_or(0, |it| it.start());
        let first = source.rest(&self.source, own_from).await?.start;
        if first < position.next.source && self.place(position, first + 1).await? <= start {
            self.context.note(format!(
                "{}: the target has deleted its offsets below {start}, and the source still has \
                 some of those records. Groups that have not read them miss them; to keep them, \
                 start over with more retention (-c)",
                self.target
            ));
        }
        Ok(())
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
            self.check_nothing_is_passed(checkpoint, position.next.target)
                .await?;
        }
        self.check_passed_offsets(position).await?;
        position.verified_at = now;
        Ok(())
    }

    /// Whether both sides still hold what the position says. The copy itself notices a change only
    /// with its next records.
    pub(crate) async fn is_as_known(&self) -> Result<bool> {
        let Some(position) = self.known_position() else {
            return Ok(false);
        };
        let Some(last) = position.checkpoint.filter(|_| self.has_checkpoints) else {
            return Ok(true);
        };
        let (log, end) = (self.log(), position.next.target);
        if let Some(open) = log.describing(&last, end).await? {
            let Context { source, target, .. } = *self.context;
            let likeness = compare((source, &self.source), (target, &self.target), &open, end);
            if matches!(likeness.await?, Likeness::Differs(_) | Likeness::Shorter) {
                return Ok(false);
            }
        }
        Ok(!log.has_lost_before(&last, &self.target, end).await?
            && self.passed(&last, end).await?.is_some())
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
        match self.own_record_in(gap, None).await? {
            Some(offset) => Err(self.conflict(&format!(
                "the source's record at offset {offset} differs from its copy, which is a gap or \
                 an aborted transaction"
            ))),
            None => Ok(()),
        }
    }

    /// Checks that kept offsets between the `last`, final checkpoint and the target's `end` are a
    /// gap of the source, and not the target's own aborted transaction.
    pub(super) async fn check_gap_is_copy(&self, last: &Checkpoint, end: u64) -> Result<()> {
        let gap = last.map.first().target..end;
        if !last.keeps_offsets || gap.is_empty() {
            return Ok(());
        }
        let source = self.context.source;
        // A batch that arrived behind the finish is a copy.
        let first = self
            .context
            .target
            .rest(&self.target, gap.start)
            .await?
            .start;
        match first >= end && source.rest(&self.source, gap.start).await?.start < end {
            true => Err(foreign_records()),
            false => Ok(()),
        }
    }

    /// Checks that a copy at the target offset `end` passes over no record of the source, except
    /// those that stayed behind. Nothing shows whether these have changed, so a note names them.
    pub(super) async fn check_nothing_is_passed(&self, last: &Checkpoint, end: u64) -> Result<()> {
        let Some(stayed) = self.passed(last, end).await? else {
            return Err(self.conflict(
                "a side has lost records or checkpoints: the copy would pass over the source's",
            ));
        };
        if let Some(first) = self.own_record_in(stayed.clone(), None).await? {
            self.context.note(format!(
                "{}: the source's offsets {first} to {} stayed behind at an earlier failover, and \
                 are not copied",
                self.source,
                stayed.end - 1
            ));
        }
        Ok(())
    }

    /// The source offsets that stayed behind, between the last record that both sides have and the
    /// next one to copy. `None` if other records lie there too.
    async fn passed(&self, last: &Checkpoint, end: u64) -> Result<Option<Range<u64>>> {
        if !self.has_checkpoints || end < last.map.first().target {
            return Ok(Some(0..0));
        }
        let source = (self.context.source, &self.source);
        let common = Common::find(&self.log(), last, end, source, &self.target).await?;
        let Some(Common { stayed, origin }) = common else {
            return Ok(None);
        };
        let passed = stayed.end..last.map.to_source(end);
        let record = self.own_record_in(passed, origin.as_ref()).await?;
        Ok(record.is_none().then_some(stayed))
    }

    /// The offset of a record among these `offsets` of the source that is no copy from the target.
    async fn own_record_in(
        &self,
        offsets: Range<u64>,
        origin: Option<&Checkpoint>,
    ) -> Result<Option<u64>> {
        let mut found = None;
        let look = |batch: Bytes| {
            let header = BatchHeader::parse(&batch)?;
            if !origin.is_some_and(|it| it.has_written(&header)) {
                found = find_record_in(batch, offsets.clone())?.map(|it| it.offset.0);
            }
            Ok(found.is_none())
        };
        self.scan_source(offsets.clone(), look).await?;
        Ok(found)
    }

    /// Checks that the offsets which were passed after the last copy still hold nothing to copy.
    /// If they do, the next attempt begins behind that copy.
    async fn check_passed_offsets(&self, position: &Position) -> Result<()> {
        let (last, next) = (position.checkpoint.as_ref(), position.next);
        let passed = last.map_or(0, |last| last.map.to_source(next.target))..next.source;
        if self
            .own_record_in(passed, position.origin.as_deref().map(Origin::last))
            .await?
            .is_none()
        {
            return Ok(());
        }
        let problem = format!("{} has given offsets to other records", self.source);
        Err(Error::transient(problem))
    }

    /// Checks that compaction explains why the target shows no copy of these source `offsets`:
    /// each record is a tombstone, or followed by one.
    async fn check_source_has_no_values(&self, offsets: Range<u64>) -> Result<()> {
        let mut keys = HashSet::new();
        let collect = |batch: Bytes| -> Result<bool> {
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
            Ok(true)
        };
        self.scan_source(offsets.clone(), collect).await?;
        match keys.is_empty() {
            true => Ok(()),
            false => Err(foreign_records()),
        }
    }

    /// Visits the batches that the source still has at these `offsets`, while `visit` returns
    /// true. They may reach beyond them.
    async fn scan_source(
        &self,
        offsets: Range<u64>,
        mut visit: impl FnMut(Bytes) -> Result<bool>,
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
            for batch in fetched.batches {
                if !visit(batch)? {
                    return Ok(());
                }
            }
            offset = fetched.next_offset.max(offset + 1);
        }
        Ok(())
    }
}
