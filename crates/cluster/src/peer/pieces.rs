//! Large snapshots, which cross the network in pieces.
//!
//! Appends of other groups pass between the pieces. A smaller snapshot is one message, which is all
//! that older brokers read.

use bytes::{Bytes, BytesMut};
use highwater_proto::internal::v1::RaftMessage;

use super::wire::Refused;

/// The largest snapshot that is sent as one message.
pub(super) const WHOLE_BYTES: usize = 32 << 20;
const PIECE_BYTES: usize = 1 << 20;

/// The snapshot that one stream is sending.
#[derive(Debug, Default)]
pub(super) struct Pieces {
    /// The next piece, without its data.
    next: RaftMessage,
    rest: Bytes,
}

impl Pieces {
    /// Takes large snapshots out of `messages`, and adds the next piece. A new snapshot displaces
    /// one that is on its way; Raft sends that again if it is still needed.
    pub(super) fn exchange(&mut self, messages: &mut Vec<RaftMessage>) {
        let is_large = |it: &mut RaftMessage| {
            (it.snapshot.as_ref()).is_some_and(|snapshot| snapshot.data.len() > WHOLE_BYTES)
        };
        for mut message in messages.extract_if(.., is_large) {
            let snapshot = message.snapshot.get_or_insert_default();
            self.rest = std::mem::take(&mut snapshot.data);
            snapshot.total_bytes = self.rest.len() as u64;
            self.next = message;
        }
        if self.is_sending() {
            let data = self.rest.split_to(PIECE_BYTES.min(self.rest.len()));
            let mut piece = self.next.clone();
            self.next.snapshot.get_or_insert_default().position += data.len() as u64;
            piece.snapshot.get_or_insert_default().data = data;
            messages.push(piece);
        }
        if !self.is_sending() {
            // An empty slice would keep the whole snapshot in memory.
            self.rest = Bytes::new();
        }
    }

    pub(super) fn is_sending(&self) -> bool {
        !self.rest.is_empty()
    }
}

/// The snapshot that one stream is receiving.
#[derive(Debug, Default)]
pub(super) struct Assembly(BytesMut);

impl Assembly {
    /// Returns a whole message at once, and a snapshot with its last piece. Pieces of different
    /// snapshots fail the checksum later.
    ///
    /// # Errors
    /// A piece is out of place, or its snapshot has more than `max_bytes`.
    pub(super) fn take(
        &mut self,
        mut message: RaftMessage,
        max_bytes: usize,
    ) -> Result<Option<RaftMessage>, Refused> {
        let Some(piece) = message.snapshot.as_mut().filter(|it| it.total_bytes > 0) else {
            return Ok(Some(message));
        };
        let mut data = std::mem::take(&mut self.0);
        if piece.position == 0 {
            data.clear();
        }
        let end = (data.len() + piece.data.len()) as u64;
        let fits = end <= piece.total_bytes && piece.total_bytes <= max_bytes as u64;
        if piece.position != data.len() as u64 || !fits {
            return Err(Refused::Snapshot);
        }
        data.extend_from_slice(&piece.data);
        if end < piece.total_bytes {
            self.0 = data;
            return Ok(None);
        }
        piece.data = data.freeze();
        Ok(Some(message))
    }
}

#[cfg(test)]
mod tests {
    use highwater_proto::internal::v1::RaftSnapshot;

    use super::*;

    #[test]
    fn a_piece_that_is_out_of_place_or_too_much_is_refused_and_ends_its_snapshot() {
        let mut assembly = Assembly::default();
        let mut take = |position, data: &'static str, total_bytes| {
            let snapshot = RaftSnapshot {
                data: data.into(),
                position,
                total_bytes,
                ..RaftSnapshot::default()
            };
            let message = RaftMessage {
                snapshot: Some(snapshot),
                ..RaftMessage::default()
            };
            let taken = assembly.take(message, 8);
            taken.map(|whole| whole.map(|it| it.snapshot.unwrap().data))
        };
        let refused = Err(Refused::Snapshot);
        assert_eq!(take(0, "ab", 9), refused);
        assert_eq!(take(0, "ab", 4), Ok(None));
        assert_eq!(take(3, "d", 4), refused);
        assert_eq!(take(2, "cd", 4), refused);
        assert_eq!(take(0, "xy", 4), Ok(None));
        assert_eq!(take(2, "cde", 4), refused);
        assert_eq!(take(0, "xy", 4), Ok(None));
        assert_eq!(take(0, "ab", 4), Ok(None));
        assert_eq!(take(2, "cd", 4), Ok(Some("abcd".into())));
    }
}
