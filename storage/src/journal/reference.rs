//! Large writes, which the journal names instead of holding them.
//!
//! If a group has many bytes for one segment, a sync of that segment costs less than writing them a
//! second time. Each of their records then gives way to a [`Record::SegmentSynced`].
//!
//! - The segment and its name are durable before the group is written. A crash in between leaves
//!   frames that nothing names, and a start does not look at them.
//! - A log's earlier segments are synced first. A checkpoint may capture the log before the group
//!   is written, and must not find durable frames behind others that are not.
//! - The first frame of a term is always in the journal, so a start need not read the others.
//! - If any step fails, the frames stay in the group. So a ticket means the same either way.
//! - The identity is marked first, because earlier releases could lose the frames that follow a
//!   reference in a power loss. A start and a clean stop sync everything, and remove the mark.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::buffer::Buffer;
use super::record::Record;
use crate::fs::{self, Fs};
use crate::identity::Identity;
use crate::log::{Frontier, sync_or_poison};
use crate::mutex::lock;
use crate::segment::SegmentEnd;
use crate::sync::Mutex;

/// Frames of one record that are in their segment as well.
#[derive(Debug)]
pub(crate) struct Written {
    pub(crate) frontier: Arc<Frontier>,
    /// Where the segment ended after them.
    pub(crate) end: SegmentEnd,
    pub(crate) bytes: u64,
    /// The log's earlier segments that were not durable then.
    pub(crate) earlier: Vec<Arc<Frontier>>,
}

/// Decides which frames are written once.
#[derive(Debug)]
pub(crate) struct References {
    pub(crate) identity: Arc<Mutex<Identity>>,
    /// [`Config::write_once_bytes`](crate::Config::write_once_bytes).
    pub(crate) least_bytes: u64,
}

impl References {
    /// Syncs the segments for which `turns` have enough bytes, and replaces their frames. Returns
    /// the bytes that the journal is spared.
    pub(super) fn replace_frames(&self, fs: &dyn Fs, turns: &mut [Buffer]) -> u64 {
        let mut chosen = self.choose(turns);
        if chosen.is_empty() || self.mark(fs).is_err() {
            return 0;
        }
        sync(fs, chosen.iter().flat_map(|written| &written.earlier));
        chosen.retain(|written| written.earlier.iter().all(|earlier| earlier.is_done()));
        sync(fs, chosen.iter().map(|written| &written.frontier));
        let mut spared = 0;
        for turn in turns {
            turn.replace_frames(|written| {
                let is_durable = written.frontier.durable().position >= written.end.position;
                spared += if is_durable { written.bytes } else { 0 };
                is_durable.then(|| Record::SegmentSynced {
                    log: written.frontier.log().id(),
                    generation: written.frontier.generation(),
                    end: written.end,
                })
            });
        }
        spared
    }

    /// The first frames for each segment that has enough, unless they are a burst among small
    /// writes. Those have gathered behind a stall, which a sync of all the others would prolong.
    fn choose<'a>(&self, turns: &'a [Buffer]) -> Vec<&'a Written> {
        let mut sums = BTreeMap::new();
        for written in turns.iter().flat_map(Buffer::written) {
            let segment = (written.frontier.log().id(), written.frontier.generation());
            let (_, bytes, end) = sums.entry(segment).or_insert((written, 0, 0));
            (*bytes, *end) = (*bytes + written.bytes, written.end.position);
        }
        let large = sums.into_values().filter(|(first, bytes, end)| {
            *bytes >= self.least_bytes && first.frontier.count_large_write(*bytes, *end)
        });
        large.map(|(first, ..)| first).collect()
    }

    fn mark(&self, fs: &dyn Fs) -> fs::Result<()> {
        lock(&self.identity).set_has_references(fs, true)
    }
}

/// What counts is how far each segment is durable afterwards, so there is no error.
fn sync<'a>(fs: &dyn Fs, segments: impl Iterator<Item = &'a Arc<Frontier>>) {
    let segments = Vec::from_iter(segments.map(Arc::clone));
    if segments.len() > 1 {
        segments.iter().for_each(|segment| segment.begin_sync());
    }
    drop(sync_or_poison(fs, &segments));
}
