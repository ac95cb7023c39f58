//! Encoded records on their way to the journal. Large payloads are referred to, not copied.

use std::ops::Range;

use bytes::Bytes;

use super::record::{ALIGNMENT, Record};
use super::reference::Written;

/// A shorter payload is cheaper to copy than to hand to the kernel as a slice of its own.
const MIN_SHARED_BYTES: usize = 2048;

/// A sequence of bytes, some copied and some shared.
#[derive(Debug, Default)]
pub(super) struct Buffer {
    /// Everything but the shared parts. Those are multiples of [`ALIGNMENT`] long, so this is
    /// aligned whenever the whole is.
    pub(super) copied: Vec<u8>,
    /// Each shared part, with the number of copied bytes before it.
    shared: Vec<(usize, Bytes)>,
    /// The records that a reference may replace, each with its part of `copied`.
    written: Vec<(Range<usize>, Written)>,
}

impl Buffer {
    pub(super) fn put_payload(&mut self, payload: &Bytes) {
        let mut shared = 0;
        if payload.len() >= MIN_SHARED_BYTES {
            shared = payload.len() / ALIGNMENT * ALIGNMENT;
            let part = payload.slice(..shared);
            self.shared.push((self.copied.len(), part));
        }
        self.copied.extend_from_slice(&payload[shared..]);
    }

    /// Notes that the last record, which begins at `start` of `copied`, holds these frames.
    pub(super) fn note_written(&mut self, start: usize, written: Written) {
        self.written.push((start..self.copied.len(), written));
    }

    pub(super) fn written(&self) -> impl Iterator<Item = &Written> {
        self.written.iter().map(|(_, written)| written)
    }

    /// Replaces each noted record for which `reference` gives another. Forgets all notes.
    pub(super) fn replace_frames(&mut self, mut reference: impl FnMut(&Written) -> Option<Record>) {
        // From the back, so that the ranges of the others stay true.
        while let Some((range, written)) = self.written.pop() {
            if let Some(record) = reference(&written) {
                let mut bytes = Vec::new();
                record.encode(&mut bytes);
                self.replace(range, bytes);
            }
        }
    }

    /// Replaces whole records.
    fn replace(&mut self, range: Range<usize>, bytes: Vec<u8>) {
        let [first, after] = [range.start, range.end]
            .map(|position| self.shared.partition_point(|(at, _)| *at <= position));
        self.shared.drain(first..after);
        for (at, _) in &mut self.shared[first..] {
            *at = *at - range.len() + bytes.len();
        }
        self.copied.splice(range, bytes);
    }

    /// Takes back the records that were added after `copied` had this length.
    pub(super) fn truncate(&mut self, copied_len: usize) {
        self.copied.truncate(copied_len);
        // A record begins with a copied header, so a part at exactly this position belongs to an
        // earlier record.
        self.shared.retain(|(at, _)| *at <= copied_len);
        self.written.retain(|(range, _)| range.end <= copied_len);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.copied.is_empty()
    }

    /// All bytes, in order.
    pub(super) fn slices(&self) -> impl Iterator<Item = &[u8]> {
        let mut from = 0;
        let pairs = self.shared.iter().flat_map(move |(at, part)| {
            [&self.copied[std::mem::replace(&mut from, *at)..*at], part]
        });
        let last = self.shared.last().map_or(0, |(at, _)| *at);
        pairs.chain([&self.copied[last..]])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn holds_what_was_added_and_not_taken_back() {
        let (mut buffer, mut expected, mut marks) = (Buffer::default(), vec![], vec![]);
        for len in [5, 2048, 2051, 0, 4096] {
            marks.push((buffer.copied.len(), expected.len()));
            let payload: Bytes = (0..251).cycle().take(len).collect();
            buffer.copied.push(255);
            buffer.put_payload(&payload);
            expected.push(255);
            expected.extend(payload);
        }
        marks.push((buffer.copied.len(), expected.len()));
        assert_eq!(buffer.copied.len(), 13);
        for (mark, len) in marks.into_iter().rev() {
            buffer.truncate(mark);
            let slices: Vec<_> = buffer.slices().collect();
            assert_eq!(slices.concat(), expected[..len]);
        }
    }

    #[test]
    fn a_replaced_record_takes_its_shared_parts_along_and_leaves_the_others() {
        let records = [2048, 4096, 5, 2051].map(|len| vec![u8::try_from(len % 251).unwrap(); len]);
        for replaced in 0..records.len() {
            let (mut buffer, mut ranges) = (Buffer::default(), vec![]);
            for record in &records {
                let start = buffer.copied.len();
                buffer.copied.push(record[0]);
                buffer.put_payload(&record.clone().into());
                ranges.push(start..buffer.copied.len());
            }
            buffer.replace(ranges[replaced].clone(), vec![255; 3]);
            let mut expected = records
                .clone()
                .map(|record| [&record[..1], &record].concat());
            expected[replaced] = vec![255; 3];
            assert_eq!(Vec::from_iter(buffer.slices()).concat(), expected.concat());
        }
    }
}
