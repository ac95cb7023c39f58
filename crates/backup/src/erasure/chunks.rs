//! Rewrites the chunks that hold selected records, and the pages above them.

use std::collections::HashSet;

use highwater_partition::erasure::Selection;
use highwater_partition::remote::{Cut, Name, Object, page};
use highwater_proto::batch::{Compression, Compressor};
use highwater_storage::Offset;

use crate::entry::Piece;
use crate::objects::{Error, Objects};

/// One turn of an erasure in the recorded objects of a partition.
pub struct ChunkErasure<'a> {
    /// The bucket.
    pub objects: &'a dyn Objects,
    /// The records to remove.
    pub selection: &'a Selection,
    /// Gives the name of each new object.
    pub names: &'a mut dyn FnMut() -> Name,
    /// The start of the log.
    pub log_start: Offset,
    /// `remote.chunk_bytes`.
    pub chunk_bytes: u64,
    /// The random numbers in the names of the objects that are known to hold no selected record. A
    /// name never gets other bytes, so the set stays true for later turns.
    pub clean: &'a mut HashSet<u64>,
    /// The bytes that the turn may still read, so that uploads need not wait for a whole erasure.
    pub budget_bytes: u64,
}

impl ChunkErasure<'_> {
    /// Whether an object is known to need no replacement.
    pub fn is_clean(&self, object: &Object) -> bool {
        let offsets = &object.span.offsets;
        offsets.start >= self.selection.end
            || offsets.end <= self.log_start
            || self.clean.contains(&object.name.random)
    }

    /// Reads an object and what it lists, as far as the budget allows. Returns its replacement, if
    /// it needs one. The caller records that in the partition's log.
    ///
    /// # Errors
    /// Those of the bucket, also for a batch that cannot be read.
    pub fn erase(&mut self, object: &Object) -> Result<Option<Object>, Error> {
        if self.budget_bytes == 0 || self.is_clean(object) {
            return Ok(None);
        }
        if object.level == 0 {
            self.erase_chunk(object)
        } else {
            self.erase_page(object)
        }
    }

    fn erase_page(&mut self, old: &Object) -> Result<Option<Object>, Error> {
        let mut listed = Piece::of(old.clone()).footer(self.objects)?.objects;
        listed.retain(|object| object.span.offsets.end > self.log_start);
        let mut has_changed = false;
        for object in &mut listed {
            if let Some(replacement) = self.erase(object)? {
                *object = replacement;
                has_changed = true;
            }
        }
        let mut replacement = None;
        if has_changed {
            let (new, bytes) = page((self.names)(), &listed);
            self.objects.put(&new.to_string(), bytes)?;
            replacement = Some(new);
        }
        if listed.iter().all(|object| self.is_clean(object)) {
            self.note_clean(replacement.as_ref().unwrap_or(old));
        }
        Ok(replacement)
    }

    fn erase_chunk(&mut self, old: &Object) -> Result<Option<Object>, Error> {
        let (mut frames, footer) = Piece::of(old.clone()).open(self.objects)?;
        self.budget_bytes = self.budget_bytes.saturating_sub(old.span.size());
        let unusable =
            |why: String| Error::Unavailable(format!("{old} cannot be rewritten: {why}"));
        let mut compressor = Compressor::new(Compression::None);
        let mut has_changed = false;
        for frame in &mut frames {
            let erased = self.selection.erase(frame, &mut compressor);
            has_changed |= erased.map_err(|error| unusable(error.to_string()))?;
        }
        if !has_changed {
            self.note_clean(old);
            return Ok(None);
        }
        let start_bytes = old.span.bytes.start;
        let cut = Cut::of_frames(frames, &footer.aborted, start_bytes, self.chunk_bytes);
        let cut = cut.ok_or_else(|| unusable("its frames have gaps".to_owned()))?;
        let encoded = cut.ending_at(old.span.end()).encode((self.names)());
        let (new, bytes) = encoded.map_err(unusable)?;
        self.objects.put(&new.to_string(), bytes)?;
        self.note_clean(&new);
        Ok(Some(new))
    }

    fn note_clean(&mut self, object: &Object) {
        self.clean.insert(object.name.random);
    }
}
