//! Notices segment files that were cut, removed or changed while the store was closed.
//!
//! Readers find such damage among the frames that a checkpoint or the journal knows. But only the
//! file knows where a cached log ends, so damage there must not pass for that end.

use std::sync::Arc;

use super::{Rebuilder, of_new_file};
use crate::RaftIndex;
use crate::config::BLOCK_BYTES;
use crate::error::Result;
use crate::log::MissingFrames;
use crate::recovery::build::Build;
use crate::run_mark::RunMark;
use crate::segment::{Segment, SegmentSpec, path_of};

/// How a start found the file of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Found {
    /// With its size, or without any frame that counts.
    AsExpected,
    /// With another size. It has the right one again.
    Cut,
    /// Missing, or too short for a frame.
    Gone,
}

impl Rebuilder<'_> {
    /// Saves the frames of a file that has another size, which would count as missing and be
    /// removed.
    pub(super) fn look_at(
        &self,
        build: &Build,
        spec: SegmentSpec,
        has_durable: bool,
    ) -> Result<Found> {
        let is_in_cache = self.evidence.has_kept_cache(build);
        let len = self.fs.len(&path_of(&build.directory, spec.generation))?;
        if len == Some(spec.file_bytes) || !(has_durable || is_in_cache) {
            return Ok(Found::AsExpected);
        }
        if is_in_cache {
            // If this start does not end, the next one finds a file of the right size.
            RunMark::set_lost(self.fs)?;
        }
        if len.is_none_or(|len| len <= BLOCK_BYTES) {
            return Ok(Found::Gone);
        }
        let found = (self.files).sealed(build.log, &build.directory, spec, spec.start());
        let restored = found.segment().restore_size();
        restored.map_err(|error| of_new_file(build, error))?;
        Ok(Found::Cut)
    }

    /// Notes what a segment lacks, once it has all the frames that could be found.
    pub(super) fn note_altered(
        &self,
        build: &mut Build,
        found: Found,
        segment: &Arc<Segment>,
        limit: RaftIndex,
    ) -> Result<()> {
        let end = segment.end().next_index;
        let may_go_on = self.evidence.has_kept_cache(build) && end < limit;
        if found == Found::Cut {
            note_cut_frames(build, segment, limit)?;
        }
        let has_later_frame =
            || (segment.has_frame_past_end()).map_err(|error| of_new_file(build, error));
        if may_go_on && (found != Found::AsExpected || has_later_frame()?) {
            let path = segment.path();
            tracing::warn!(path = %path.display(), index = %end, "cached frames are corrupt");
            build.broken_below = limit;
        }
        Ok(())
    }
}

/// Notes what a file has lost that was cut short.
fn note_cut_frames(build: &mut Build, segment: &Arc<Segment>, limit: RaftIndex) -> Result<()> {
    let reason = format!("{} had another size", segment.path().display());
    tracing::warn!(log = %build.log, "{reason}; its intact frames are kept");
    let lost = segment.find_lost();
    let mut lost = lost.map_err(|error| of_new_file(build, error))?;
    lost.retain(|lost| lost.hole.from < limit);
    let holes = lost.iter().map(|lost| MissingFrames::from(lost.hole));
    build.missing.extend(holes);
    if !lost.is_empty() {
        build.reasons.push(reason);
    }
    Ok(())
}
