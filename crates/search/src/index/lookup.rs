//! Chooses the offsets that a search must read.

use std::ops::Range;

use highwater_filter::Hints;

use super::directory::IndexDirectory;
use super::file::{IndexFile, Invalid, MAX_BLOCKS};
use super::{UNDECODED_KEYS, UNKNOWN_KEYS};

/// The use of an index by one call of a search.
#[derive(Debug)]
pub struct Lookup {
    directory: IndexDirectory,
    hints: Hints,
    /// The offsets of the files that existed when the call began.
    files: Vec<Range<u64>>,
    /// The offsets of the file that was read last, and the ranges in it that may hold a match.
    current: Range<u64>,
    candidates: Vec<Range<u64>>,
}

impl Lookup {
    /// Lists the files of the index. `decodes` says whether the search decodes keys. Blocks.
    pub fn new(directory: IndexDirectory, mut hints: Hints, decodes: bool) -> Self {
        if let Some(hashes) = &mut hints.key_hashes {
            hashes.push(UNKNOWN_KEYS);
            if decodes {
                hashes.push(UNDECODED_KEYS);
            }
        }
        Self {
            // Without its files, the search scans.
            files: directory.files().unwrap_or_default(),
            directory,
            hints,
            current: 0..0,
            candidates: Vec::new(),
        }
    }

    /// The first of the offsets `left` that may hold a match, or the last if `is_backward`. The
    /// offsets that come before the result in that direction hold no match. An empty result only
    /// says where to go on, because one call reads at most one file. `left` must not be empty.
    /// Blocks.
    pub fn next_to_read(&mut self, left: Range<u64>, is_backward: bool) -> Range<u64> {
        let edge = if is_backward {
            left.end - 1
        } else {
            left.start
        };
        if !self.current.contains(&edge) {
            self.load(edge);
        }
        let clamp = |offset: u64| offset.clamp(left.start, left.end);
        let mut candidates = self.candidates.iter();
        let found = if is_backward {
            let last = candidates.rfind(|candidate| candidate.start <= edge);
            last.map_or(self.current.start..self.current.start, Range::clone)
        } else {
            let first = candidates.find(|candidate| candidate.end > edge);
            first.map_or(self.current.end..self.current.end, Range::clone)
        };
        clamp(found.start)..clamp(found.end)
    }

    /// Makes the file that covers `offset` the current one, or else the gap between two files.
    fn load(&mut self, offset: u64) {
        let mut candidates = None;
        if let Some(file) = self.files.iter().find(|file| file.contains(&offset)) {
            self.current = file.clone();
            let find = |opened: IndexFile| self.candidates_in(&opened, file.start);
            candidates = self.directory.read(file, find);
        } else {
            let ends = self.files.iter().map(|file| file.end);
            let starts = self.files.iter().map(|file| file.start);
            let start = ends.filter(|end| *end <= offset).max();
            let end = starts.filter(|start| *start > offset).min();
            self.current = start.unwrap_or(0)..end.unwrap_or(u64::MAX);
        }
        self.candidates = candidates.unwrap_or_else(|| vec![self.current.clone()]);
    }

    /// The blocks that may hold a match. Adjacent blocks are joined.
    fn candidates_in(&self, file: &IndexFile, mut start: u64) -> Result<Vec<Range<u64>>, Invalid> {
        let has_key = match &self.hints.key_hashes {
            Some(hashes) => file.blocks_with(hashes)?,
            None => [true; MAX_BLOCKS],
        };
        let times = &self.hints.timestamps_ms;
        let mut candidates: Vec<Range<u64>> = Vec::new();
        for (block, has_key) in file.blocks.iter().zip(has_key) {
            let has_time =
                block.min_timestamp_ms <= *times.end() && block.max_timestamp_ms >= *times.start();
            if has_key && has_time {
                match candidates.last_mut() {
                    Some(last) if last.end == start => last.end = block.end_offset,
                    _ => candidates.push(start..block.end_offset),
                }
            }
            start = block.end_offset;
        }
        Ok(candidates)
    }
}
