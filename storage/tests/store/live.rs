//! What a workload does to one log.

use std::ops::Range;

use highwater_storage::{
    AppliedState, FileOrder, Frame, FrameKind, HardState, Log, LogId, NewFrame, Offset, RaftIndex,
    Result, StagedFrom, Term, Ticket, Turn,
};
use rand::RngExt;
use rand::rngs::StdRng;

use crate::model::{Base, Change, Contents, LogModel, expected, new_batch, new_frame};

/// A log as its shard knows it.
pub(crate) struct Live {
    pub(crate) log: Log,
    pub(crate) contents: Contents,
    applied: RaftIndex,
    /// The last index whose ticket is done.
    durable: RaftIndex,
    may_cache: bool,
    /// Changes since their turn began: they have no ticket yet.
    pub(crate) unsubmitted: Vec<Change>,
    pub(crate) appended: Vec<(Ticket, RaftIndex)>,
    orders: Vec<FileOrder>,
    /// What was let go since the turn began.
    pub(crate) leaving: Vec<(Offset, RaftIndex)>,
}

impl Live {
    /// A log as it was created or found.
    pub(crate) fn new(log: Log, model: &LogModel, may_cache: bool) -> Self {
        Self {
            log,
            contents: model.found.clone(),
            applied: model.initial.index,
            durable: model.found.last_index(),
            may_cache,
            unsubmitted: Vec::new(),
            appended: Vec::new(),
            orders: Vec::new(),
            leaving: Vec::new(),
        }
    }

    pub(crate) fn note_durable(&mut self, done: Ticket) {
        let durable = self
            .appended
            .iter()
            .filter(|(ticket, _)| *ticket <= done)
            .map(|(_, index)| *index)
            .max();
        self.durable = self
            .durable
            .max(durable.unwrap_or_default())
            .min(self.contents.last_index());
        self.appended.retain(|(ticket, _)| *ticket > done);
    }

    pub(crate) fn change(&mut self, turn: &mut Turn, random: &mut StdRng) -> Result<()> {
        match random.random_range(0..23) {
            0..10 => self.append(turn, random)?,
            10..13 => self.elect(turn, random),
            13..16 => self.commit(turn, random),
            16 => self.truncate(turn, random)?,
            17..19 => self.reconfigure(turn, random)?,
            19 => self.install(turn, random)?,
            20 => self.rewrite()?,
            _ => self.trim(random),
        }
        Ok(())
    }

    fn reconfigure(&mut self, turn: &mut Turn, random: &mut StdRng) -> Result<()> {
        match random.random_range(0..4) {
            0 if self.may_cache => {
                let caching = !self.log.write_caching();
                let set = self.log.set_write_caching(turn, caching);
                self.record(Change::Caching(caching));
                set?;
            }
            1 => self
                .log
                .set_max_segment_bytes(random.random_range(2..10) * 4096),
            _ => self.log.roll(),
        }
        Ok(())
    }

    fn append(&mut self, turn: &mut Turn, random: &mut StdRng) -> Result<()> {
        let mut new = Vec::new();
        let mut added = Vec::new();
        let mut next_offset = self.contents.next_offset();
        for _ in 0..random.random_range(1..4) {
            let index = RaftIndex(self.contents.last_index().0 + 1 + added.len() as u64);
            let frame = self.new_frame(index, random);
            added.push(expected(&frame, next_offset));
            next_offset = next_offset.plus(frame.offset_count);
            new.push(frame);
        }
        self.prepare(&new, random);
        let appended = self.log.append(turn, &new);
        self.record(Change::Append(added));
        appended
    }

    /// Files are created ahead of their appends, by orders that may be late.
    fn prepare(&mut self, new: &[NewFrame], random: &mut StdRng) {
        let sizes = new.iter().map(|frame| frame.payload.len());
        self.orders.extend(self.log.prepare_append(sizes).order);
        if random.random_ratio(2, 3) {
            self.orders.drain(..).for_each(FileOrder::run);
        }
    }

    fn new_frame(&self, index: RaftIndex, random: &mut StdRng) -> NewFrame {
        let term = self.contents.hard_state.term.max(self.contents.last_term());
        match random.random_range(0..8) {
            0 => new_frame(index, term, FrameKind::NoOp, 0, Vec::new()),
            1 => new_frame(
                index,
                term,
                FrameKind::Events,
                0,
                vec![7; random.random_range(0..300)],
            ),
            2 => new_frame(
                index,
                term,
                FrameKind::ConfChange,
                0,
                vec![9; random.random_range(1..50)],
            ),
            _ => new_batch(
                index,
                term,
                random.random_range(1..5),
                random.random_range(61..3000),
                random.random(),
            ),
        }
    }

    /// A new term, sometimes with a vote.
    fn elect(&mut self, turn: &mut Turn, random: &mut StdRng) {
        let term = Term(self.contents.hard_state.term.0 + random.random_range(0..3));
        let vote = if term > self.contents.hard_state.term || self.contents.hard_state.vote == 0 {
            random.random_range(0..4)
        } else {
            self.contents.hard_state.vote
        };
        self.set_hard_state(
            turn,
            HardState {
                term,
                vote,
                ..self.contents.hard_state
            },
        );
    }

    fn commit(&mut self, turn: &mut Turn, random: &mut StdRng) {
        let present = self.contents.hard_state.commit.0;
        // A follower may learn that something is committed before its own sync ends.
        let highest = if random.random_ratio(1, 3) {
            self.contents.last_index()
        } else {
            self.durable
        };
        if highest.0 > present {
            let commit = RaftIndex(random.random_range(present + 1..=highest.0));
            self.set_hard_state(
                turn,
                HardState {
                    commit,
                    ..self.contents.hard_state
                },
            );
        }
        let applicable = self.contents.hard_state.commit.min(self.durable);
        if applicable > self.applied {
            self.applied = RaftIndex(random.random_range(self.applied.0..=applicable.0));
        }
    }

    fn set_hard_state(&mut self, turn: &mut Turn, hard_state: HardState) {
        self.log.advance_hard_state(turn, hard_state).unwrap();
        if hard_state == self.contents.hard_state {
            // Nothing is written, so nothing is promised.
            return;
        }
        let floor = if self.log.write_caching() {
            RaftIndex(0)
        } else {
            hard_state.commit.min(self.durable)
        };
        self.record(Change::HardState(hard_state, floor));
    }

    fn truncate(&mut self, turn: &mut Turn, random: &mut StdRng) -> Result<()> {
        let lowest = self.contents.hard_state.commit.0 + 1;
        let last = self.contents.last_index().0;
        if lowest > last {
            return Ok(());
        }
        let first_removed = RaftIndex(random.random_range(lowest..=last));
        self.log.truncate_suffix(turn, first_removed)?;
        self.record(Change::Truncate(first_removed));
        self.durable = self.durable.min(first_removed.previous());
        self.appended.retain_mut(|(_, index)| {
            *index = (*index).min(first_removed.previous());
            true
        });
        Ok(())
    }

    /// Sometimes the log begins anew after a snapshot, somewhere above what is committed.
    fn install(&mut self, turn: &mut Turn, random: &mut StdRng) -> Result<()> {
        if random.random_ratio(2, 3) {
            return Ok(());
        }
        let lowest = self.contents.hard_state.commit.0 + 1;
        let index = RaftIndex(random.random_range(lowest..lowest + 12));
        let start = self.log.log_start();
        let term = self.contents.hard_state.term;
        let applied = applied_state(self.log.id(), index, term);
        if random.random_ratio(1, 2) {
            let offset = start.0.max(self.contents.base.offset.0) + random.random_range(0..20);
            let offset = Offset(offset);
            self.log
                .install_snapshot(turn, applied.clone(), offset, start)?;
            let base = Base {
                index,
                term,
                offset,
            };
            self.record(Change::Install(applied, base, vec![]));
        } else {
            let base = Base {
                index: RaftIndex(random.random_range(0..index.0)),
                term,
                offset: start,
            };
            let frames = self.seed(turn, base, &applied, random)?;
            self.record(Change::Install(applied, base, frames));
        }
        (self.applied, self.durable) = (index, index);
        self.appended.clear();
        Ok(())
    }

    /// Takes over the frames from `base` to `applied`, now and then after trying in vain.
    fn seed(
        &mut self,
        turn: &mut Turn,
        base: Base,
        applied: &AppliedState,
        random: &mut StdRng,
    ) -> Result<Vec<Frame>> {
        let from = StagedFrom {
            index: RaftIndex(base.index.0 + 1),
            offset: base.offset,
            term_before: base.term,
            cleaned: highwater_storage::Cleaned::NEVER,
        };
        if random.random_ratio(1, 3) {
            let new = self.new_frame(from.index, random);
            self.log.stage(from)?.append(&[new])?;
        }
        let mut staging = self.log.stage(from)?;
        let mut frames = Vec::new();
        for index in from.index.0..=applied.index.0 {
            let new = NewFrame {
                term: base.term,
                ..self.new_frame(RaftIndex(index), random)
            };
            frames.push(expected(&new, staging.next_offset()));
            staging.append(&[new])?;
        }
        let (staged, start) = (staging.finish()?, base.offset);
        self.log
            .install_staged(turn, staged, applied.clone(), start)?;
        Ok(frames)
    }

    /// Replaces an applied segment by a copy. It holds only batches, so that no frame changes.
    fn rewrite(&mut self) -> Result<()> {
        let is_kept_whole = |indexes: &Range<RaftIndex>| {
            let mut frames = self.contents.frames.iter();
            indexes.end <= self.applied.next()
                && frames.all(|it| it.kind == FrameKind::Batch || !indexes.contains(&it.index))
        };
        let sealed = self.log.segments().into_iter().filter(|it| it.sealed);
        let mut sealed = sealed.map(|it| it.first_index..it.next_index);
        let Some(indexes) = sealed.rfind(is_kept_whole) else {
            return Ok(());
        };
        let mut rewrite = self.log.begin_rewrite(indexes)?;
        while !rewrite.is_complete() {
            rewrite.copy(u64::MAX, |_| -> Result<_> { Ok(true) })?;
        }
        let rewritten = rewrite.finish(self.applied, Offset(0), None)?;
        self.log.install_rewritten(rewritten)
    }

    /// Lets applied frames go, by offset as retention does or by index as an event log does.
    fn trim(&mut self, random: &mut StdRng) {
        let applied = self
            .contents
            .frames
            .iter()
            .find(|frame| frame.index == self.applied);
        let Some(next_offset) = applied.map(Frame::next_offset) else {
            return;
        };
        if random.random_ratio(1, 2) {
            let lowest = self.log.log_start().0;
            let offset = Offset(random.random_range(lowest..=next_offset.0.max(lowest)));
            self.log.set_log_start(offset);
            self.leaving.push((offset, RaftIndex(0)));
        } else {
            // Also above what is applied: those stay until a checkpoint holds a state that does not
            // need them.
            let end = self.contents.last_index().next();
            let below = RaftIndex(random.random_range(0..=2 * end.0)).min(end);
            self.log.compact(below);
            self.leaving.push((Offset(0), below));
        }
    }

    fn record(&mut self, change: Change) {
        self.contents.apply(&change);
        self.unsubmitted.push(change);
    }

    pub(crate) fn applied_state(&self, id: LogId) -> AppliedState {
        let base = self.contents.base;
        let frame = self
            .contents
            .frames
            .iter()
            .find(|frame| frame.index == self.applied);
        applied_state(
            id,
            self.applied,
            frame.map_or(base.term, |frame| frame.term),
        )
    }
}

/// The state of a machine that has applied up to `index`: as long as it is far, so that some need a
/// file of their own.
pub(crate) fn applied_state(id: LogId, index: RaftIndex, term: Term) -> AppliedState {
    let snapshot = vec![index.0.to_le_bytes()[0]; usize::try_from(index.0 * 2).expect("small")];
    AppliedState {
        index,
        term,
        conf_state: format!("voters of {id} at {index}").into(),
        snapshot: snapshot.into(),
    }
}
