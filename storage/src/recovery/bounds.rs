//! What no store writes. A checksum shows that bytes are as they were written, not that a store
//! wrote them, and recovery computes with their numbers and removes their directories.

use crate::checkpoint::LogEntry;
use crate::frame::INDEX_LIMIT;
use crate::journal::Record;
use crate::segment::{Generation, SegmentEnd, SegmentSpec};

/// Whether `directory` names something inside of the data directory.
pub(super) fn is_inside(directory: &str) -> bool {
    let mut names = directory.split('/');
    names.all(|name| !matches!(name, "" | "." | ".."))
}

/// Whether indexes, offsets, positions and the numbers of groups leave room to add to them.
pub(super) fn are_small(numbers: &[u64]) -> bool {
    numbers.iter().all(|number| *number <= INDEX_LIMIT)
}

fn holds_generation(generation: Generation) -> bool {
    generation.0 <= u32::MAX / 2
}

pub(super) fn holds_spec(spec: &SegmentSpec) -> bool {
    are_small(&[spec.first_index.0, spec.base_offset.0, spec.file_bytes])
        && holds_generation(spec.generation)
        && (spec.is_head() || spec.start().position <= spec.file_bytes)
}

fn holds_end(end: &SegmentEnd) -> bool {
    are_small(&[end.position, end.next_index.0, end.next_offset.0])
}

fn holds_segment(spec: &SegmentSpec, end: &SegmentEnd) -> bool {
    let is_in_file = (spec.start().position..=spec.file_bytes).contains(&end.position);
    holds_spec(spec)
        && holds_end(end)
        && end.can_follow(&spec.start())
        && (spec.is_head() || is_in_file)
}

/// Whether a store can have written this entry of a checkpoint.
pub(super) fn holds_entry(entry: &LogEntry) -> bool {
    let mut segments = entry.segments.iter();
    is_inside(&entry.spec.directory)
        && entry.applied.index.0 < INDEX_LIMIT
        && holds_generation(entry.next_generation)
        && are_small(&[entry.start.index.0, entry.start.offset.0])
        && segments.all(|segment| holds_segment(&segment.spec, &segment.end))
}

/// Whether a store can have written this record of the journal.
pub(super) fn holds_record(record: &Record) -> bool {
    match record {
        Record::LogOpened { spec, applied, .. } => {
            is_inside(&spec.directory) && applied.index.0 < INDEX_LIMIT
        }
        Record::SegmentOpened { segment, .. } => holds_spec(segment),
        Record::FramesWritten { position, .. } => are_small(&[*position]),
        Record::SegmentSynced { end, .. } => holds_end(end),
        Record::SnapshotInstalled {
            applied,
            next_offset,
            ..
        } => applied.index.0 < INDEX_LIMIT && are_small(&[next_offset.0]),
        Record::LogCopied {
            applied,
            start,
            segments,
            ..
        } => {
            applied.index.0 < INDEX_LIMIT
                && are_small(&[start.index.0, start.offset.0])
                && segments.iter().all(|(spec, end)| holds_segment(spec, end))
        }
        Record::Truncated { next, .. } => holds_generation(*next),
        Record::LogDeleted { .. } | Record::HardStateSet { .. } | Record::SpecChanged { .. } => {
            true
        }
    }
}
