//! Takes back segment files that were missing at an earlier start.
//!
//! That start recorded a hole and forgot the file's name. If the operator puts the file back, it
//! is used only if its frames are provably those of the hole: it was written for this log, it lies
//! inside the hole, and each frame has a valid checksum and the term that the checkpoint knows for
//! its index. In Raft, an index and a term identify an entry.

use std::path::Path;

use super::{Rebuilder, of_new_file, salvage};
use crate::error::Result;
use crate::log::{LostTail, MissingFrames};
use crate::recovery::build::Build;
use crate::recovery::replay::{LogReplay, SegmentReplay};
use crate::segment::{self, SegmentEnd, SegmentSpec};
use crate::{FrameKind, RaftIndex};

impl Rebuilder<'_> {
    /// Adds the files that fill known holes to the log's segments, and shrinks those holes.
    pub(super) fn take_back_files(&mut self, replay: &mut LogReplay) -> Result<()> {
        if holes(replay).next().is_none() {
            return Ok(());
        }
        let build = Build::new(replay, false);
        // Of two files with the same entries, the newer one is the result of a compaction.
        for spec in salvage::specs_on_disk(self.fs, &build)?.into_iter().rev() {
            let Some(hole) = holes(replay).find(|hole| begins_in(&spec, hole)) else {
                continue;
            };
            // A generation that the log has not used yet belongs to an unfinished refill or repair.
            let was_used = spec.generation < replay.next_generation;
            if !was_used || replay.segments.contains_key(&spec.generation) {
                continue;
            }
            let verified = self.verify(&build, spec, hole, replay.cleaned.rewritten_below);
            let Some(end) = verified.map_err(|error| of_new_file(&build, error))? else {
                continue;
            };
            if overlaps_a_segment(replay, &spec, end) {
                continue;
            }
            let path = segment::path_of(Path::new(&replay.spec.directory), spec.generation);
            tracing::info!(path = %path.display(), "a missing segment is back and is used");
            let mut segment = SegmentReplay::new(spec, None);
            segment.durable = end;
            segment.limit = end.next_index;
            replay.segments.insert(spec.generation, segment);
            shrink(replay, hole, &spec, end);
        }
        Ok(())
    }

    /// The end of the file's intact frames inside the hole; `None` if they are not the hole's.
    /// The log is not compacted from `rewritten_below` on, so no file of it has a filler there.
    fn verify(
        &mut self,
        build: &Build,
        spec: SegmentSpec,
        hole: MissingFrames,
        rewritten_below: RaftIndex,
    ) -> segment::Result<Option<SegmentEnd>> {
        let mut file = self
            .files
            .reopen(build.log, &build.directory, spec, spec.start())?;
        while file.end().next_index < hole.to {
            let Some(frame) = file.recover_frame()? else {
                break;
            };
            let known = build
                .known_terms
                .iter()
                .rfind(|(first, _)| *first <= frame.index);
            if known.is_none_or(|(_, term)| *term != frame.term) {
                return Ok(None);
            }
            if frame.kind == FrameKind::Filler && frame.index >= rewritten_below {
                return Ok(None);
            }
        }
        let end = file.end();
        let ends_with_hole = end.next_index == hole.to && end.next_offset == hole.to_offset;
        let ends_in_hole = end.next_index < hole.to && end.next_offset <= hole.to_offset;
        if end.next_index == spec.first_index || !(ends_with_hole || ends_in_hole) {
            return Ok(None);
        }
        // The operator's copy may be in the page cache only.
        self.seal(build, file)?;
        Ok(Some(end))
    }
}

fn holes(replay: &LogReplay) -> impl Iterator<Item = MissingFrames> {
    let missing = replay.damage.iter().flat_map(|damage| &damage.missing);
    missing
        .copied()
        .filter(|hole| !LostTail::is_stored_as(hole))
}

fn begins_in(spec: &SegmentSpec, hole: &MissingFrames) -> bool {
    if spec.first_index == hole.from {
        return spec.base_offset == hole.from_offset;
    }
    (hole.from..hole.to).contains(&spec.first_index) && spec.base_offset >= hole.from_offset
}

/// A hole can also lie inside a segment that is still part of the log.
fn overlaps_a_segment(replay: &LogReplay, spec: &SegmentSpec, end: SegmentEnd) -> bool {
    replay.segments.values().any(|segment| {
        let segment_end = segment.durable.next_index.min(segment.limit);
        segment.spec.first_index < end.next_index && spec.first_index < segment_end
    })
}

/// Replaces a hole by its parts before and after a file.
fn shrink(replay: &mut LogReplay, hole: MissingFrames, spec: &SegmentSpec, end: SegmentEnd) {
    let Some(damage) = &mut replay.damage else {
        return;
    };
    let before = MissingFrames {
        to: spec.first_index,
        to_offset: spec.base_offset,
        ..hole
    };
    let after = MissingFrames {
        from: end.next_index,
        from_offset: end.next_offset,
        ..hole
    };
    damage.missing.retain(|known| *known != hole);
    for part in [before, after] {
        if part.from < part.to {
            damage.missing.push(part);
        }
    }
    MissingFrames::sort(&mut damage.missing);
}
