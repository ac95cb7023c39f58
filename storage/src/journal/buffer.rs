//! Encoded records on their way to the journal. Large payloads are referred to, not copied.

use bytes::Bytes;

use super::record::ALIGNMENT;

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

    /// Takes back the records that were added after `copied` had this length.
    pub(super) fn truncate(&mut self, copied_len: usize) {
        self.copied.truncate(copied_len);
        // A record begins with a copied header, so a part at exactly this position belongs to an
        // earlier record.
        self.shared.retain(|(at, _)| *at <= copied_len);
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
}
