use highwater_proto::batch;
use highwater_storage::Term;

use super::*;
use crate::state::Events;
use crate::testing::{batch, stamp};
use crate::transactions::Announcement;

/// What tells a producer's transactions apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Apart {
    Epochs,
    Announcements,
    /// As in the log of a broker that announces nothing.
    MarkersAlone,
}

/// The log of one producer, and for each of its records whether it was committed.
#[derive(Debug, Default)]
struct History {
    frames: Vec<Frame>,
    records: BTreeMap<Offset, bool>,
    /// The number of each record's transaction.
    numbers: BTreeMap<Offset, u64>,
}

impl History {
    /// Transactions whose numbers are `step` apart. Each has two entries before its end.
    fn new(commits: [bool; 3], apart: Apart, step: u64) -> Self {
        let (mut history, ends_epoch) = (Self::default(), apart == Apart::Epochs);
        for (count, commits) in (0_u8..).zip(commits) {
            let epoch = if ends_epoch { count.into() } else { 0 };
            let (producer, number) = (Producer::new(7, epoch), u64::from(count) * step);
            let mut sequences = 2 * count..2 * count + 2;
            if apart == Apart::Announcements {
                let producer_id = producer.id;
                let events = Events {
                    announced: Some(Announcement {
                        producer_id,
                        number,
                    }),
                    ..Events::default()
                };
                history.push(FrameKind::Events, events.encode());
                sequences = count..count + 1;
            }
            for sequence in sequences {
                let stamp = stamp(7, epoch, sequence.into());
                let mut bytes = batch(stamp, 1, 0).0.to_vec();
                batch::set_transactional(&mut bytes, stamp.unwrap()).unwrap();
                let offset = history.push(FrameKind::Batch, bytes.into());
                history.records.insert(offset, commits);
                history.numbers.insert(offset, number);
            }
            let mut outcome = Outcome::Commit;
            if !commits {
                history.push(FrameKind::Batch, batch::abort_marker(producer));
                outcome = Outcome::Abort;
            }
            let events = Events {
                marker: Some(Marker {
                    producer,
                    number,
                    outcome,
                    ends_epoch,
                }),
                ..Events::default()
            };
            history.push(FrameKind::Events, events.encode());
        }
        history
    }

    fn push(&mut self, kind: FrameKind, payload: Bytes) -> Offset {
        let base_offset = self.frames.last().map_or(Offset(0), Frame::next_offset);
        self.frames.push(Frame {
            index: RaftIndex(self.frames.len() as u64 + 1),
            term: Term(1),
            kind,
            base_offset,
            offset_count: (kind == FrameKind::Batch).into(),
            max_timestamp_ms: 0,
            payload,
        });
        base_offset
    }

    /// Repairs the log without the entries whose bits are set in `lost`, and starts from it.
    /// Returns the transactions in doubt, and for each record that is left whether it shows.
    fn without(&self, lost: u32, is_told: bool) -> (LostEnds, Vec<(Offset, bool)>) {
        let is_lost = |frame: &Frame| lost >> (frame.index.0 - 1) & 1 == 1;
        let runs = self.frames.chunk_by(|a, b| is_lost(a) && is_lost(b));
        let parts = Vec::from_iter(runs.map(|run| match (&run[0], &run[run.len() - 1]) {
            (first, last) if is_lost(first) => LogPart::Lost(MissingFrames {
                from: first.index,
                to: last.index.next(),
                from_offset: first.base_offset,
                to_offset: last.next_offset(),
            }),
            (frame, _) => LogPart::Kept(frame.clone()),
        }));
        let ends = LostEnds::settle(&[], &parts, |first| is_told && self.records[&first]).unwrap();
        let (applied, snapshot) = ends.snapshot.clone().unwrap_or_default();
        let mut state = State::decode(&snapshot).unwrap();
        for frame in self.frames.iter().filter(|it| it.index > applied) {
            match is_lost(frame) {
                true => state.next_offset = frame.next_offset(),
                false => state.apply_frame(frame).unwrap(),
            }
        }
        for open in &state.transactions.view().open {
            let kept = self.frames.iter().filter(|it| !is_lost(it));
            let mut batches = kept.filter(|it| it.kind == FrameKind::Batch);
            let is_alone = batches.all(|it| it.base_offset <= open.first_offset);
            let is_its = |number| self.numbers[&open.first_offset] == number && is_alone;
            assert!(open.number.is_none_or(is_its), "{open:?} without {lost:b}");
        }
        let aborted = &state.transactions.view().aborted;
        let shows = |offset: Offset| {
            offset < state.last_stable_offset()
                && aborted.overlapping(offset..offset.plus(1)).is_empty()
        };
        let kept = (self.frames.iter()).filter(|it| it.kind == FrameKind::Batch && !is_lost(it));
        let offsets = kept.map(|it| it.base_offset);
        let records = offsets.filter(|it| self.records.contains_key(it));
        (ends, records.map(|it| (it, shows(it))).collect())
    }
}

/// Calls `check` for each history with each set of lost entries.
fn with_every_loss(check: impl Fn(&History, u32, &str)) {
    for case in 0..48_u8 {
        let [a, b, c, skips] = [0, 1, 2, 3].map(|bit| case >> bit & 1 == 1);
        let apart = [Apart::Epochs, Apart::Announcements, Apart::MarkersAlone];
        let apart = apart[usize::from(case >> 4)];
        let history = History::new([a, b, c], apart, 1 + u64::from(skips));
        for lost in 0..1 << history.frames.len() {
            check(&history, lost, &format!("case {case:b}, lost {lost:b}"));
        }
    }
}

#[test]
fn no_aborted_record_shows_and_no_committed_one_is_hidden_unannounced() {
    with_every_loss(|history, lost, case| {
        let (ends, records) = history.without(lost, false);
        for (offset, shows) in records {
            let is_named = (ends.in_doubt.range(..=offset)).any(|(_, (end, _))| offset < *end);
            let is_right = shows == history.records[&offset];
            assert!(is_right || is_named && !shows, "{case}: {offset}");
        }
    });
}

#[test]
fn an_operator_who_knows_the_outcomes_gets_them_all() {
    with_every_loss(|history, lost, case| {
        for (offset, shows) in history.without(lost, true).1 {
            assert_eq!(shows, history.records[&offset], "{case}: {offset}");
        }
    });
}

#[test]
fn one_lost_batch_raises_no_doubt() {
    with_every_loss(|history, lost, case| {
        let first = history.frames.get(lost.trailing_zeros() as usize);
        if lost.is_power_of_two() && first.is_some_and(|it| it.kind == FrameKind::Batch) {
            assert!(history.without(lost, false).0.in_doubt.is_empty(), "{case}");
        }
    });
}
