//! The file of a log's next segment, created on another thread.
//!
//! Creating, allocating or renaming a file can wait for the file system, and the writer's thread
//! serves many logs. So the writer orders the file, another thread puts it under its final name,
//! and the append only opens it.
//!
//! This is optional: an append that finds no such file creates its own, and only that attempt
//! reports errors. Nothing references the file before the append, so a start removes it.

use std::collections::VecDeque;
use std::iter::Peekable;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::{Arc, Weak};

use super::log::Log;
use crate::config::BLOCK_BYTES;
use crate::directory::Directory;
use crate::frame::frame_bytes;
use crate::fs::Fs;
use crate::mutex::lock;
use crate::purge::{Epoch, Leftovers, UnsyncedRemovals};
use crate::segment::{Generation, SegmentSpec, next_file_bytes, path_of};
use crate::sync::{AtomicBool, Mutex, Ordering};

/// The next file is ordered when this part of the active one is left.
const LAST_PART: u64 = 16;

/// What [`Log::prepare_append`] found.
#[derive(Debug)]
pub struct Preparation {
    /// To be run on another thread.
    pub order: Option<FileOrder>,
    /// How many of the batches fit into the files that are there.
    pub fitting: usize,
    /// Whether an order, this or an earlier one, has yet to run.
    pub is_pending: bool,
}

/// A segment file to create.
#[derive(Debug)]
pub struct FileOrder {
    directory: Arc<Directory>,
    next: Arc<NextFile>,
    generation: Generation,
    file_bytes: u64,
}

/// What a log shares with its order.
#[derive(Debug)]
pub(crate) struct NextFile {
    path: PathBuf,
    /// Whether a [`FileOrder`] exists. Not in the state, because the writer must not wait for it.
    is_ordered: AtomicBool,
    unsynced_removals: Arc<UnsyncedRemovals>,
    /// Locked while a file is created or removed.
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The log has let go of it: an order that is left does nothing.
    is_withdrawn: bool,
    /// The generation of the last order that ran, and whether it succeeded.
    tried: Option<(Generation, bool)>,
    /// The file on disk, and its size.
    placed: Option<(Generation, u64)>,
    /// Those of the file on disk, if it is a recycled one.
    leftovers: Leftovers,
}

/// How far the next file is.
enum Ordered {
    /// With the order, if it is new.
    Pending(Option<FileOrder>),
    /// With its size.
    Placed(u64),
    LeftToAppend,
}

/// The files that were created ahead, so that those of logs that fell idle can be removed.
#[derive(Debug, Default)]
pub(crate) struct NextFiles(Mutex<Listed>);

#[derive(Debug, Default)]
struct Listed {
    oldest_first: VecDeque<Weak<NextFile>>,
    /// How many were there at the last [`NextFiles::remove_unused`].
    old: usize,
}

impl FileOrder {
    /// The size of the file.
    pub fn file_bytes(&self) -> u64 {
        self.file_bytes
    }

    /// Creates the file, in place of an earlier one that was not used. Blocks.
    pub fn run(self) {
        let (directory, next) = (&self.directory, &self.next);
        let mut state = lock(&next.state);
        if state.is_withdrawn {
            return;
        }
        next.remove(&*directory.fs, &mut state);
        let placed = directory.place_segment(&next.path, self.generation, self.file_bytes);
        state.tried = Some((self.generation, placed.is_ok()));
        match placed {
            Ok(leftovers) => state.leftovers = leftovers,
            Err(error) => {
                return tracing::debug!(%error, "the next segment file is left to the append");
            }
        }
        state.placed = Some((self.generation, self.file_bytes));
        let mut listed = lock(&directory.next_files.0);
        listed.oldest_first.push_back(Arc::downgrade(next));
    }
}

impl Drop for FileOrder {
    fn drop(&mut self) {
        self.next.is_ordered.store(false, Ordering::Release);
    }
}

impl NextFile {
    /// Withdraws the order, or removes its file.
    pub(crate) fn give_up(&self, fs: &dyn Fs) {
        let mut state = lock(&self.state);
        state.is_withdrawn = true;
        self.remove(fs, &mut state);
    }

    /// False if there was no file.
    fn remove(&self, fs: &dyn Fs, state: &mut State) -> bool {
        let Some((generation, _)) = state.placed.take() else {
            return false;
        };
        if let Err(error) = fs.remove_file(&path_of(&self.path, generation)) {
            tracing::warn!(%error, "an unused segment file stays until the next start");
        }
        if !state.leftovers.is_empty() {
            self.unsynced_removals.add(&self.path);
            state.leftovers = Leftovers::default();
        }
        true
    }
}

impl NextFiles {
    /// Removes the files that were there at the last call already.
    pub(crate) fn remove_unused(&self, fs: &dyn Fs) {
        let unused: Vec<_> = {
            let Listed { oldest_first, old } = &mut *lock(&self.0);
            let count = std::mem::replace(old, oldest_first.len() - *old);
            oldest_first.drain(..count).collect()
        };
        for next in unused.iter().filter_map(Weak::upgrade) {
            next.remove(fs, &mut lock(&next.state));
        }
    }

    /// Removes the recycled files with bytes that the purge of `epoch` must remove.
    pub(crate) fn remove_due(&self, fs: &dyn Fs, epoch: Epoch) {
        let listed = lock(&self.0).oldest_first.clone();
        for next in listed.iter().filter_map(Weak::upgrade) {
            let mut state = lock(&next.state);
            if state.leftovers.has_due(epoch) {
                next.remove(fs, &mut state);
            }
        }
    }

    /// Gives the space of the oldest file back to the disk; false when there is none.
    pub(crate) fn give_back(&self, fs: &dyn Fs) -> bool {
        let oldest = || {
            let mut listed = lock(&self.0);
            listed.old = listed.old.saturating_sub(1);
            listed.oldest_first.pop_front()
        };
        let mut files = std::iter::from_fn(oldest).filter_map(|next| next.upgrade());
        files.any(|next| next.remove(fs, &mut lock(&next.state)))
    }
}

impl Log {
    /// Orders the next file if batches of these sizes need it, or the active segment is nearly
    /// full.
    pub fn prepare_append(&mut self, batch_bytes: impl IntoIterator<Item = usize>) -> Preparation {
        let frames = batch_bytes.into_iter();
        let frames = frames.map(|bytes| frame_bytes(u32::try_from(bytes).unwrap_or(u32::MAX)));
        let mut frames = frames.peekable();
        let active = self.active.as_ref().map(|active| &active.segment);
        let active_bytes = active.map(|active| active.spec().file_bytes);
        let mut left = active.map_or(0, |active| active.spec().file_bytes - active.end().position);
        let mut preparation = Preparation {
            order: None,
            fitting: fill(&mut left, &mut frames),
            is_pending: false,
        };
        let beyond: Vec<_> = frames.collect();
        let first = beyond.first().copied();
        if first.is_none() && active_bytes.is_none_or(|bytes| left >= bytes / LAST_PART) {
            return preparation;
        }
        let start = BLOCK_BYTES + self.head_bytes();
        let all = (start + beyond.iter().sum::<u64>()).next_power_of_two();
        let file_bytes = next_file_bytes(
            active_bytes.or_else(|| self.last_file_bytes()),
            self.directory.config.first_segment_bytes.max(all),
            self.spec.max_segment_bytes,
            first.unwrap_or(0),
        );
        match self.order_file(file_bytes, first) {
            Ordered::Pending(order) => (preparation.order, preparation.is_pending) = (order, true),
            Ordered::Placed(size) => {
                let (mut left, beyond) = (size.saturating_sub(start), beyond.into_iter());
                preparation.fitting += fill(&mut left, &mut beyond.peekable());
            }
            Ordered::LeftToAppend => preparation.fitting += beyond.len(),
        }
        preparation
    }

    /// `needed_for` is the size of the frame that does not fit into the active segment.
    fn order_file(&mut self, file_bytes: u64, needed_for: Option<u64>) -> Ordered {
        let generation = self.next_generation;
        let sizes = needed_for.map(|frame_bytes| self.usable_sizes(frame_bytes, file_bytes));
        let next = self.next_file.get_or_insert_with(|| {
            Arc::new(NextFile {
                path: PathBuf::from(&self.spec.directory),
                is_ordered: AtomicBool::new(false),
                unsynced_removals: Arc::clone(&self.directory.unsynced_removals),
                state: Mutex::default(),
            })
        });
        if next.is_ordered.load(Ordering::Acquire) {
            return Ordered::Pending(None);
        }
        let State { tried, placed, .. } = *lock(&next.state);
        match (tried.filter(|(of, _)| *of == generation), sizes, placed) {
            (Some((_, true)), Some(sizes), Some((_, size))) if sizes.contains(&size) => {
                return Ordered::Placed(size);
            }
            // After a failure, and ahead of need, one attempt is enough.
            (Some((_, false)), ..) | (Some(_), None, _) => return Ordered::LeftToAppend,
            _ => {}
        }
        next.is_ordered.store(true, Ordering::Release);
        Ordered::Pending(Some(FileOrder {
            directory: Arc::clone(&self.directory),
            next: Arc::clone(next),
            generation,
            file_bytes,
        }))
    }

    /// The size and the leftovers of the prepared file, if the segment `wanted` can use it for a
    /// first frame of `frame_bytes`. No order touches the segment's name afterwards: one that runs
    /// is waited for.
    pub(super) fn take_prepared(
        &mut self,
        wanted: &SegmentSpec,
        frame_bytes: u64,
    ) -> Option<(u64, Leftovers)> {
        let next = self.next_file.take()?;
        let sizes = self.usable_sizes(frame_bytes, wanted.file_bytes);
        let mut state = lock(&next.state);
        state.is_withdrawn = true;
        let taken =
            (state.placed).take_if(|(of, size)| *of == wanted.generation && sizes.contains(size));
        next.remove(&*self.directory.fs, &mut state);
        taken.map(|(_, size)| (size, std::mem::take(&mut state.leftovers)))
    }

    fn usable_sizes(&self, frame_bytes: u64, wanted_bytes: u64) -> RangeInclusive<u64> {
        let largest = self.spec.max_segment_bytes.next_multiple_of(BLOCK_BYTES);
        BLOCK_BYTES + frame_bytes..=largest.max(wanted_bytes)
    }
}

/// Takes the frames that fit into the bytes that are `left`, and counts them.
fn fill(left: &mut u64, frames: &mut Peekable<impl Iterator<Item = u64>>) -> usize {
    let mut count = 0;
    while let Some(bytes) = frames.next_if(|bytes| bytes <= left) {
        *left -= bytes;
        count += 1;
    }
    count
}
