//! Ends the transactions whose commit or abort may be among the entries that a repair gives up.
//!
//! Left open, such a transaction would run into its producer's next one and share that outcome.
//! Often the rest of the log shows what happened. Where it does not, the transaction is *in doubt*:
//! if a lost offset may have held its abort, it is aborted unless the operator commits it.

use std::collections::BTreeMap;

use bytes::Bytes;
use highwater_proto::ProducerId;
use highwater_proto::batch::BatchHeader;
use highwater_proto::transaction::{Marker, Outcome, Producer};
use highwater_storage::{Frame, FrameKind, MissingFrames, Offset, RaftIndex};

use super::state::{BadSnapshot, State, decode_events};

/// A part of a damaged log.
#[derive(Clone, Debug)]
pub enum LogPart {
    /// An entry that can be read.
    Kept(Frame),
    /// All entries between two that can.
    Lost(MissingFrames),
}

/// What becomes of the transactions that are open at the losses of a log.
#[derive(Debug, Default)]
pub struct LostEnds {
    /// Those in doubt: their first offset, that of the loss, and their producer.
    pub in_doubt: BTreeMap<Offset, (Offset, ProducerId)>,
    /// The last entry at which one is ended or loses its number, and the snapshot after it.
    pub snapshot: Option<(RaftIndex, Bytes)>,
}

/// What an entry shows of a producer's transactions.
#[derive(Clone, Copy)]
enum Sign {
    Announcement(ProducerId),
    Batch(Producer),
    AbortBatch(Producer),
    End(Marker),
}

/// What the log says of a transaction that is open at a loss.
enum Verdict {
    /// Its producer's next end gives it the right outcome.
    GoesOn,
    Ended(Outcome),
    InDoubt {
        may_have_lost_abort: bool,
    },
}

impl LostEnds {
    /// Replays the `parts` that follow a snapshot, up to the first that does not fit. Of the
    /// transactions in doubt, it commits those for whose first offset `is_committed`.
    ///
    /// # Errors
    /// [`BadSnapshot`] when no known version wrote the snapshot.
    pub fn settle(
        snapshot: &[u8],
        parts: &[LogPart],
        is_committed: impl Fn(Offset) -> bool,
    ) -> Result<Self, BadSnapshot> {
        let (mut state, mut ends) = (State::decode(snapshot)?, Self::default());
        for (at, part) in parts.iter().enumerate() {
            let lost = match part {
                LogPart::Kept(frame) if state.apply_frame(frame).is_ok() => continue,
                LogPart::Lost(lost) if lost.to_offset >= state.next_offset => lost,
                _ => break,
            };
            let from = std::mem::replace(&mut state.next_offset, lost.to_offset);
            let (table, mut has_changed) = (&mut state.transactions, false);
            for open in table.view().open.clone() {
                let lowest_number = table.status(open.producer.id).fence.number;
                let outcome = match judge(open.producer, lowest_number, &parts[at..]) {
                    Verdict::GoesOn => None,
                    Verdict::Ended(outcome) => Some(outcome),
                    Verdict::InDoubt {
                        may_have_lost_abort,
                    } => {
                        ends.in_doubt
                            .insert(open.first_offset, (from, open.producer.id));
                        match is_committed(open.first_offset) {
                            true => Some(Outcome::Commit),
                            false => may_have_lost_abort.then_some(Outcome::Abort),
                        }
                    }
                };
                // An abort takes an offset, so it waits for a loss that has one.
                let fits = |it: &Outcome| *it == Outcome::Commit || from < lost.to_offset;
                if let Some(outcome) = outcome.filter(fits) {
                    table.end(open.producer.id, outcome, lost.to_offset);
                    has_changed = true;
                }
            }
            has_changed |= table.forget_announced(|id| may_go_on_as_another(id, &parts[at..]));
            if has_changed {
                ends.snapshot = Some((lost.to.previous(), state.encode()));
            }
        }
        Ok(ends)
    }
}

/// Whether a producer's batches after a loss may be of a transaction whose announcement is lost,
/// and which is still open when the log ends. Its marker must not abort them as an orphan.
fn may_go_on_as_another(id: ProducerId, rest: &[LogPart]) -> bool {
    let mut signs = (rest.iter().filter_map(|part| Sign::own(id, part))).peekable();
    signs.peek().is_some() && signs.all(|it| matches!(it, Sign::Batch(_)))
}

/// Judges a transaction by the `rest` of the log, which begins with a loss.
fn judge(producer: Producer, lowest_number: u64, rest: &[LogPart]) -> Verdict {
    let own_sign = |part| Sign::own(producer.id, part);
    let mut signs = rest.iter().filter_map(own_sign).peekable();
    let has_ended = signs.peek().is_some_and(|it| it.follows_end_of(producer));
    let next_end = signs.find_map(|sign| match sign {
        Sign::End(marker) => Some(marker),
        _ => None,
    });
    if next_end.is_some_and(|it| (it.producer, it.number) == (producer, lowest_number)) {
        return Verdict::GoesOn;
    }
    // A commit is an event. An abort is a batch and an event, or for an orphan only the batch.
    let (mut may_have_lost_commit, mut may_have_lost_abort) = (false, false);
    for part in rest.iter().take_while(|part| own_sign(part).is_none()) {
        if let LogPart::Lost(lost) = part {
            let has_batch = lost.from_offset < lost.to_offset;
            let may_have_event = !has_batch || lost.from.next() < lost.to;
            may_have_lost_commit |= may_have_event;
            may_have_lost_abort |= has_batch && (may_have_event || has_ended);
        }
    }
    // Two transactions that both commit may run into each other.
    let kept = rest[1..]
        .iter()
        .take_while(|it| matches!(it, LogPart::Kept(_)));
    let next = kept
        .filter_map(own_sign)
        .find(|it| !matches!(it, Sign::Batch(_)));
    let commits_next = matches!(next, Some(Sign::End(end)) if end.outcome == Outcome::Commit);
    match (may_have_lost_commit, may_have_lost_abort) {
        (false, false) => Verdict::GoesOn,
        (false, true) => Verdict::Ended(Outcome::Abort),
        (true, false) if has_ended => Verdict::Ended(Outcome::Commit),
        (true, false) if commits_next => Verdict::GoesOn,
        (true, _) => Verdict::InDoubt {
            may_have_lost_abort,
        },
    }
}

impl Sign {
    fn of(part: &LogPart) -> Option<Self> {
        let LogPart::Kept(frame) = part else {
            return None;
        };
        if frame.kind == FrameKind::Events {
            let events = decode_events(&frame.payload).ok()?;
            let announced = events
                .announced
                .map(|it| Self::Announcement(it.producer_id));
            return events.marker.map(Self::End).or(announced);
        }
        let header = BatchHeader::parse(&frame.payload).ok()?;
        let producer = header.producer?.into();
        Some(match header.control {
            true => Self::AbortBatch(producer),
            false => Self::Batch(producer),
        })
    }

    fn own(id: ProducerId, part: &LogPart) -> Option<Self> {
        Self::of(part).filter(|sign| match *sign {
            Self::Announcement(its) => its == id,
            Self::Batch(producer) | Self::AbortBatch(producer) => producer.id == id,
            Self::End(marker) => marker.producer.id == id,
        })
    }

    /// Whether it shows that the transaction which was open with this producer is over.
    fn follows_end_of(self, open: Producer) -> bool {
        match self {
            Self::Announcement(_) => true,
            Self::Batch(producer) | Self::AbortBatch(producer) => producer != open,
            Self::End(marker) => marker.producer != open,
        }
    }
}

#[cfg(test)]
mod tests;
