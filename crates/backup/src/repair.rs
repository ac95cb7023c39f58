//! Checks the recorded objects of a partition, and writes the lost ones again from its log.
//!
//! A chunk is written under its old name if the log gives the same bytes, which also repairs the
//! older points. That is impossible for a page, because the names in it are lost with it, and for
//! a chunk whose first records are trimmed. These get a replacement under a new name, and so does
//! each page above them. The caller records the outermost one in the partition's log.

use std::ops::Range;

use highwater_partition::LostObject;
use highwater_partition::remote::{Cut, Name, Object, PAGE_OBJECTS, Place, page};
use highwater_storage::Offset;

use crate::entry::Piece;
use crate::objects::{Error, Objects};

/// The repair of one partition.
pub struct Repair<'a> {
    /// The bucket.
    pub objects: &'a dyn Objects,
    /// Cuts a chunk from a place up to an offset, of at most about so many bytes. `None` if the log
    /// lacks those records.
    pub cut: &'a dyn Fn(Place, Offset, u64) -> Option<Cut>,
    /// Gives the name of each new object. `None`: no replacement may be recorded.
    pub names: Option<&'a mut dyn FnMut() -> Name>,
    /// The start of the log.
    pub log_start: Offset,
    /// The first offset from which on the replica has both the records and their aborted
    /// transactions.
    pub complete_from: Offset,
    /// `remote.chunk_bytes`.
    pub chunk_bytes: u64,
    /// Only the objects with these offsets are checked.
    pub offsets: &'a [Range<Offset>],
    /// Whether every byte is read, and not only the footer of each object.
    pub reads: bool,
    /// Collects the lost objects that the log cannot give.
    pub lost: Vec<LostObject>,
    /// Counts the lost objects that were written again or replaced.
    pub repaired: u64,
}

impl Repair<'_> {
    /// Checks an object and all that it lists. Returns its replacement, if it needs one.
    ///
    /// # Errors
    /// [`Error::Unavailable`].
    pub fn repair(&mut self, object: &Object) -> Result<Option<Object>, Error> {
        let is_wanted = self.offsets.iter().any(|it| object.span.overlaps(it));
        if !is_wanted || object.span.offsets.end <= self.log_start {
            return Ok(None);
        }
        let piece = Piece::of(object.clone());
        let footer = if self.reads {
            piece.open(self.objects).map(|(_, footer)| footer)
        } else {
            piece.footer(self.objects)
        };
        let reason = match footer {
            Ok(footer) => return self.repair_listed(footer.objects),
            Err(Error::Lost { reason, .. }) => reason,
            Err(error) => return Err(error),
        };
        if self.write_same_bytes(object)? {
            self.repaired += 1;
            return Ok(None);
        }
        let replacement = self.replace(object)?;
        if replacement.is_some() {
            self.repaired += 1;
        } else {
            let object = object.clone();
            self.lost.push(LostObject { object, reason });
        }
        Ok(replacement)
    }

    /// Returns a new page if one of the objects in a page was replaced.
    fn repair_listed(&mut self, mut listed: Vec<Object>) -> Result<Option<Object>, Error> {
        listed.retain(|it| it.span.offsets.end > self.log_start);
        let mut has_changed = false;
        for object in &mut listed {
            if let Some(replacement) = self.repair(object)? {
                *object = replacement;
                has_changed = true;
            }
        }
        if !has_changed {
            return Ok(None);
        }
        self.write_page(&listed).map(Some)
    }

    fn write_same_bytes(&self, lost: &Object) -> Result<bool, Error> {
        if lost.level > 0 {
            return Ok(false);
        }
        let cut = (self.cut)(lost.span.start(), lost.span.offsets.end, self.chunk_bytes);
        match cut.map(|cut| cut.ending_at(lost.span.end()).encode(lost.name.clone())) {
            Some(Ok((chunk, bytes))) if chunk == *lost => {
                self.objects.put(&chunk.to_string(), bytes)?;
                Ok(true)
            }
            _ => Ok(false),
        }
    }

    /// Writes an object of the same level with the retained records of a lost one.
    fn replace(&mut self, lost: &Object) -> Result<Option<Object>, Error> {
        let end = lost.span.offsets.end;
        // A chunk is replaced by one chunk, whatever the configured size is by now.
        let chunk_bytes = match lost.level {
            0 => self.chunk_bytes.max(lost.span.size()),
            _ => self.chunk_bytes,
        };
        let Some(mut place) = self.start_of_replacement(lost, chunk_bytes) else {
            return Ok(None);
        };
        let mut written = Vec::new();
        while place.offset < end {
            let Some(cut) = (self.cut)(place, end, chunk_bytes) else {
                return Ok(None);
            };
            let cut = cut.ending_at(lost.span.end());
            let (chunk, bytes) = cut.encode(self.next_name()).map_err(Error::Unavailable)?;
            self.objects.put(&chunk.to_string(), bytes)?;
            place = chunk.span.end();
            written.push(chunk);
        }
        for level in 1..=lost.level {
            let count = if level == lost.level {
                written.len()
            } else {
                PAGE_OBJECTS
            };
            let pages = written.chunks(count).map(|run| self.write_page(run));
            written = pages.collect::<Result<_, _>>()?;
        }
        match written.as_slice() {
            [only] if only.span.end() == lost.span.end() => Ok(Some(only.clone())),
            _ => Ok(None),
        }
    }

    /// Where a replacement begins. After a trim, that is so far on that it ends at the same running
    /// total of bytes as the lost object. `None` if there can be none.
    fn start_of_replacement(&self, lost: &Object, chunk_bytes: u64) -> Option<Place> {
        let span = &lost.span;
        let offset = span.offsets.start.max(self.log_start);
        if self.names.is_none() || offset < self.complete_from {
            return None;
        }
        let mut measured = Place { offset, bytes: 0 };
        while measured.offset < span.offsets.end {
            measured = (self.cut)(measured, span.offsets.end, chunk_bytes)?
                .span()
                .end();
        }
        let bytes = if offset > span.offsets.start {
            span.bytes.end.saturating_sub(measured.bytes)
        } else {
            span.bytes.start
        };
        (measured.offset == span.offsets.end).then_some(Place { offset, bytes })
    }

    fn write_page(&mut self, run: &[Object]) -> Result<Object, Error> {
        let (page, bytes) = page(self.next_name(), run);
        self.objects.put(&page.to_string(), bytes)?;
        Ok(page)
    }

    fn next_name(&mut self) -> Name {
        let names = self.names.as_mut();
        names.expect("a replacement is begun only with names")()
    }
}
