//! Cuts chunks from a log, and reads their blocks.
//!
//! A chunk has the frames that take offsets, as a segment has them, salted with its name's random
//! number. It ignores the bounds of segments, which differ between replicas.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use highwater_storage::frame::{self, Decoded, HEADER_BYTES};
use highwater_storage::{Batches, Error, Frame, FrameKind, LogReader, Offset};

use super::object::{Name, Object, Span, size_of_frame};
use super::{Footer, Place};
use crate::{AbortedIndex, PartitionShared};

/// A block ends with the frame that takes it to this size, or to a quarter of a smaller chunk.
const BLOCK_BYTES: u64 = 4 << 20;
/// Bytes of the log that are read at a time.
const READ_BYTES: u64 = 1 << 20;
/// Room for a usual footer, so that appending it copies no frames.
const FOOTER_ROOM: usize = 4 << 10;

/// The frames of a chunk that is yet to be written. They still point into the log.
#[derive(Debug)]
pub struct Cut {
    frames: Vec<Frame>,
    blocks: Vec<Span>,
    aborted: AbortedIndex,
    span: Span,
    /// As [`Footer::end_bytes`].
    end_bytes: Option<u64>,
}

impl Cut {
    /// Reads from a place until it has `chunk_bytes`, or reaches `upto` or the last stable offset.
    /// `None` if no frame is there, or compaction has changed the log. Blocks.
    ///
    /// # Errors
    /// Those of [`LogReader::read`].
    pub fn read(
        shared: &PartitionShared,
        log: &LogReader,
        from: Place,
        upto: Offset,
        chunk_bytes: u64,
    ) -> Result<Option<Self>, Error> {
        let upto = upto.min(shared.last_stable_offset());
        let known = shared.transactions();
        let read = |from, max_bytes| log.read(from, upto, max_bytes);
        let cut = Self::of(read, &known.aborted, from, upto, chunk_bytes)?;
        // Last, because compaction also makes the state forget aborted transactions.
        Ok(cut.filter(|_| log.is_as_proposed(shared.log_start())))
    }

    /// The same with frames that `read` gives from an offset on, stable or not, and with these
    /// `aborted` transactions.
    ///
    /// # Errors
    /// Those of `read`.
    pub fn of(
        read: impl Fn(Offset, u64) -> Result<Batches, Error>,
        aborted: &AbortedIndex,
        from: Place,
        upto: Offset,
        chunk_bytes: u64,
    ) -> Result<Option<Self>, Error> {
        let (mut frames, mut next, mut size) = (Vec::new(), from.offset, 0);
        while next < upto && size < chunk_bytes {
            let found = read(next, READ_BYTES.min(chunk_bytes - size))?.frames;
            let before = next;
            for frame in found.into_iter().filter(|frame| frame.offset_count > 0) {
                if size < chunk_bytes {
                    let frame = without_offsets_below(frame, next);
                    (next, size) = (frame.next_offset(), size + size_of_frame(&frame));
                    frames.push(frame);
                }
            }
            if next == before {
                break;
            }
        }
        Ok(Self::of_frames(frames, aborted, from.bytes, chunk_bytes))
    }

    /// A chunk of all these frames, which begins at the running total `start_bytes`. `None` if
    /// there are none, or they do not follow each other.
    pub fn of_frames(
        frames: Vec<Frame>,
        aborted: &AbortedIndex,
        start_bytes: u64,
        chunk_bytes: u64,
    ) -> Option<Self> {
        let blocks = blocks(&frames, start_bytes, BLOCK_BYTES.min(chunk_bytes / 4))?;
        let span = Span::of_all(&blocks)?;
        Some(Self {
            aborted: aborted.part(span.offsets.clone()),
            frames,
            blocks,
            span,
            end_bytes: None,
        })
    }

    /// Makes the chunk's span end at the running total of the object that it stands for, although
    /// an erasure has changed the size of its frames. Does nothing unless it can end at `end`.
    #[must_use]
    pub fn ending_at(mut self, end: Place) -> Self {
        let least_bytes = self.span.bytes.start + self.span.frames * HEADER_BYTES as u64;
        let fits = self.span.offsets.end == end.offset && end.bytes >= least_bytes;
        if fits && end.bytes != self.span.bytes.end {
            self.end_bytes = Some(end.bytes);
        }
        self
    }

    /// What its frames hold and take.
    pub fn span(&self) -> &Span {
        &self.span
    }

    /// Copies the frames into an object, and checks the copy. Blocks.
    ///
    /// # Errors
    /// What is wrong with a frame.
    pub fn encode(self, name: Name) -> Result<(Object, Bytes), String> {
        let size = usize::try_from(self.span.size()).map_err(|error| error.to_string())?;
        let mut bytes = Vec::with_capacity(size + FOOTER_ROOM);
        for frame in self.frames {
            let base_offset = frame.base_offset;
            let encoded = frame::encode(&frame.into(), base_offset, name.random);
            for part in encoded.map_err(|error| error.to_string())?.parts() {
                bytes.extend_from_slice(part);
            }
        }
        let footer = Footer {
            blocks: self.blocks,
            aborted: Arc::new(self.aborted),
            objects: Vec::new(),
            end_bytes: self.end_bytes,
        };
        let (object, bytes) = footer.finish(name, bytes);
        object.verify(&bytes)?;
        Ok((object, bytes))
    }
}

impl Object {
    /// Checks the object's bytes up to the end of its footer.
    ///
    /// # Errors
    /// What is wrong with them.
    pub fn verify(&self, bytes: &Bytes) -> Result<(), String> {
        self.open(bytes).map(drop)
    }

    /// The frames and the footer in those bytes.
    ///
    /// # Errors
    /// What is wrong with them.
    pub fn open(&self, bytes: &Bytes) -> Result<(Vec<Frame>, Footer), String> {
        let part = |range| part(bytes, range).ok_or("it is too short");
        let footer = Footer::decode(self, &part(self.footer_range())?)?;
        let mut frames = Vec::new();
        for block in &footer.blocks {
            frames.extend(decode_block(self, block, part(self.range_of(block))?)?);
        }
        Ok((frames, footer))
    }
}

/// Those of the bytes, if there are so many.
pub fn part(bytes: &Bytes, range: Range<u64>) -> Option<Bytes> {
    let [start, end] = [range.start, range.end].map(|it| usize::try_from(it).ok());
    let (start, end) = (start?, end?);
    (end <= bytes.len()).then(|| bytes.slice(start..end))
}

/// The frames of a block, from the bytes at [`Object::range_of`]. They are slices of those.
///
/// # Errors
/// Why the bytes are not that block.
pub fn decode_block(chunk: &Object, block: &Span, mut bytes: Bytes) -> Result<Vec<Frame>, String> {
    let mut frames = Vec::new();
    while !bytes.is_empty() {
        let header = frame::decode_header(&bytes, chunk.name.random);
        let Decoded::Header(header) = header.map_err(|error| error.to_string())? else {
            break;
        };
        let size = usize::try_from(header.frame_bytes()).ok();
        let size = size.filter(|size| *size <= bytes.len() && header.offset_count > 0);
        let frame = bytes.split_to(size.ok_or("a frame does not fit into its block")?);
        let start = HEADER_BYTES as u64;
        let payload = part(&frame, start..start + u64::from(header.payload_len));
        let payload = payload.ok_or("a payload does not fit into its frame")?;
        (header.verify_payload(&payload)).map_err(|error| error.to_string())?;
        frames.push(header.with_payload(payload));
    }
    match blocks(&frames, block.bytes.start, u64::MAX) {
        Some(found) if found == std::slice::from_ref(block) => Ok(frames),
        _ => Err("its frames are not those that its footer names".to_owned()),
    }
}

/// Divides frames into blocks. `None` if they do not follow each other.
fn blocks(frames: &[Frame], mut bytes: u64, block_bytes: u64) -> Option<Vec<Span>> {
    let mut blocks: Vec<Span> = Vec::new();
    for frame in frames {
        let span = Span::of(frame, bytes);
        bytes = span.bytes.end;
        let span = match blocks.pop_if(|last| last.size() < block_bytes) {
            Some(last) => last.and(&span)?,
            None => span,
        };
        blocks.push(span);
    }
    Some(blocks)
}

/// A frame that stands for lost records may have other bounds than it had for the last leader.
fn without_offsets_below(mut frame: Frame, from: Offset) -> Frame {
    if frame.kind != FrameKind::Batch && frame.base_offset < from {
        let count = frame.next_offset().0 - from.0;
        frame.offset_count = u32::try_from(count).expect("it is a part of the count");
        frame.base_offset = from;
    }
    frame
}
