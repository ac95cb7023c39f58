//! How far compaction has come in one log.

use super::encoding::put_numbers;
use crate::cursor::Cursor;
use crate::{Offset, RaftIndex};

const NO_TOMBSTONE: u64 = u64::MAX;

/// The compaction state of a log. It is stored and copied together with the frames that it
/// describes. The default is [`Cleaned::NEVER`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cleaned {
    /// A random number drawn for each rewrite. Frames of different versions must not be mixed:
    /// one may have an old value whose tombstone the other has dropped.
    pub version: u64,
    /// Entries below this index may differ from what was proposed, and cannot be applied.
    pub rewritten_below: RaftIndex,
    /// Compaction has changed only entries below this index. Those from here to `rewritten_below`
    /// have only lost erased records, so chunks can still stand for them.
    pub compacted_below: RaftIndex,
    /// The applied index of the state by which records were removed.
    pub as_of: RaftIndex,
    /// Below this offset no key occurs twice and no record is aborted.
    pub clean_offset: Offset,
    /// The first tombstone or abort marker below `clean_offset`.
    pub first_tombstone: Option<Offset>,
}

impl Cleaned {
    /// The state of a log that was never rewritten.
    pub const NEVER: Self = Self {
        version: 0,
        rewritten_below: RaftIndex(0),
        compacted_below: RaftIndex(0),
        as_of: RaftIndex(0),
        clean_offset: Offset(0),
        first_tombstone: None,
    };

    /// Whether the log was ever rewritten.
    pub fn is_rewritten(&self) -> bool {
        self.rewritten_below > RaftIndex(0)
    }

    /// Appends five u64 to the end of a record, and a sixth after an erasure. A log that was never
    /// rewritten adds nothing, so that its records stay in format 1.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        if self.is_rewritten() {
            let tombstone = self.first_tombstone.map_or(NO_TOMBSTONE, u64::from);
            put_numbers(out, &[self.version, self.rewritten_below.0, self.as_of.0]);
            put_numbers(out, &[self.clean_offset.0, tombstone]);
        }
        if self.compacted_below != self.rewritten_below {
            put_numbers(out, &[self.compacted_below.0]);
        }
    }

    pub(crate) fn decode(rest: &mut Cursor) -> Option<Self> {
        if rest.remaining() == 0 {
            return Some(Self::default());
        }
        let version = rest.u64()?;
        let rewritten_below = RaftIndex(rest.u64()?);
        let mut cleaned = Self {
            version,
            rewritten_below,
            compacted_below: rewritten_below,
            as_of: RaftIndex(rest.u64()?),
            clean_offset: Offset(rest.u64()?),
            first_tombstone: Some(Offset(rest.u64()?)).filter(|first| first.0 != NO_TOMBSTONE),
        };
        if rest.remaining() > 0 {
            cleaned.compacted_below = RaftIndex(rest.u64()?);
        }
        let is_valid = cleaned.is_rewritten() && cleaned.compacted_below <= rewritten_below;
        is_valid.then_some(cleaned)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_are_pinned() {
        let compacted = [1, 2, 3, 4, u64::MAX];
        let erased = [1, 2, 3, 4, u64::MAX, 0];
        for (compacted_below, numbers) in [(2, &compacted[..]), (0, &erased[..])] {
            let cleaned = Cleaned {
                version: 1,
                rewritten_below: RaftIndex(2),
                compacted_below: RaftIndex(compacted_below),
                as_of: RaftIndex(3),
                clean_offset: Offset(4),
                first_tombstone: None,
            };
            let mut bytes = vec![];
            cleaned.encode(&mut bytes);
            let expected: Vec<_> = numbers.iter().flat_map(|it| it.to_le_bytes()).collect();
            assert_eq!(bytes, expected);
            assert_eq!(
                Cleaned::decode(&mut Cursor::new(bytes.into())),
                Some(cleaned)
            );
        }
    }
}
