//! A shard that does everything a shard may do, by chance.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use highwater_storage::fs::SimFs;
use highwater_storage::{
    Frame, FrameKind, LogId, LogSpec, Opened, Pressure, RaftIndex, Result, Store, Term, Ticket,
    Turn,
};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::live::{Live, applied_state};
use crate::model::{Capture, Change, Contents, LogModel, Model, Stamp};
use crate::recovery;

const MAX_LOGS: usize = 4;
/// How many frames slow readers hold.
const MAX_HELD: usize = 12;

/// A store at work.
pub(crate) struct Workload {
    pub(crate) fs: SimFs,
    pub(crate) store: Arc<Store>,
    pub(crate) model: Model,
    random: StdRng,
    logs: BTreeMap<LogId, Live>,
    next_id: u64,
    last_ticket: Ticket,
    may_cache: bool,
    /// What readers have not let go of yet, and what they saw.
    held: VecDeque<(Bytes, Vec<u8>)>,
}

impl Workload {
    /// An empty store.
    pub(crate) fn new(seed: u64) -> Self {
        Self::with(seed, true)
    }

    /// An empty store whose logs are all journaled.
    pub(crate) fn without_caching(seed: u64) -> Self {
        Self::with(seed, false)
    }

    fn with(seed: u64, may_cache: bool) -> Self {
        let fs = SimFs::new(seed);
        let opened = recovery::open(&fs, seed).expect("an empty disk");
        assert!(opened.logs.is_empty());
        opened.store.set_differential_checkpoints(seed % 3 == 1);
        Self {
            fs,
            store: opened.store,
            model: Model::default(),
            random: StdRng::seed_from_u64(seed),
            logs: BTreeMap::new(),
            next_id: 1,
            last_ticket: Ticket(0),
            may_cache,
            held: VecDeque::new(),
        }
    }

    /// Goes on with the store that was `opened` on `fs`. The model begins anew with what it shows.
    pub(crate) fn resume(&mut self, fs: SimFs, opened: Opened) -> Result<()> {
        self.logs.clear();
        self.model = Model::default();
        self.last_ticket = Ticket(0);
        (self.fs, self.store) = (fs, opened.store);
        for recovered in opened.logs {
            let id = recovered.log.id();
            let model = LogModel::recovered(&recovered, recovery::contents_of(&recovered.log));
            let live = Live::new(recovered.log, &model, self.may_cache);
            self.logs.insert(id, live);
            self.model.logs.insert(id, model);
        }
        let is_differential = self.random.random_ratio(1, 3);
        self.store.set_differential_checkpoints(is_differential);
        Ok(())
    }

    /// Stops cleanly.
    pub(crate) fn close(&mut self) -> Result<()> {
        self.store.close()?;
        self.note_synced(self.store.synced());
        Ok(())
    }

    /// What each log holds.
    pub(crate) fn contents(&self) -> Vec<(LogId, Contents)> {
        self.logs
            .iter()
            .map(|(id, live)| (*id, live.contents.clone()))
            .collect()
    }

    /// The frames of all logs, but for the trimmed ones.
    pub(crate) fn live_frames(&self) -> Vec<Frame> {
        let mut all = Vec::new();
        for live in self.logs.values() {
            let mut frames = recovery::frames_of(&live.log);
            frames.retain(|frame| frame.next_offset() > live.log.log_start());
            all.append(&mut frames);
        }
        all
    }

    /// The batches that were deleted, trimmed or truncated since the store was opened.
    pub(crate) fn removed_batches(&self) -> Vec<Frame> {
        let live = self.live_frames();
        let appended = self.model.logs.values().flat_map(LogModel::appended);
        let is_removed = |frame: &Frame| frame.kind == FrameKind::Batch && !live.contains(frame);
        appended.filter(is_removed).collect()
    }

    /// Does `turns` turns, with what goes on between them; up to the first error of the disk.
    pub(crate) fn run(&mut self, turns: usize) -> Result<()> {
        for _ in 0..turns {
            self.turn()?;
            match self.random.random_range(0..12) {
                0..8 => self.sync()?,
                8 => self.heartbeat()?,
                9 => self.checkpoint()?,
                _ => {}
            }
            if self.store.checkpoint_pressure() == Pressure::TurnsMustWait {
                self.checkpoint()?;
            }
        }
        self.sync()
    }

    fn turn(&mut self) -> Result<()> {
        let step = self.fs.steps();
        let mut turn = self.store.turn();
        let mut created = None;
        let mut deleted = None;
        if self.logs.is_empty() || (self.logs.len() < MAX_LOGS && self.random.random_ratio(1, 6)) {
            created = Some(self.create(&mut turn)?);
        } else if self.logs.len() > 1 && self.random.random_ratio(1, 25) {
            deleted = Some(self.delete(&mut turn));
        }
        self.forget_lost_tails();
        let changed = self.change_logs(&mut turn);
        self.read_slowly();
        // Nothing of a turn that failed was promised; what of it the log wrote may show.
        let ticket = if changed.is_ok() {
            self.store.submit(turn)
        } else {
            Ticket(u64::MAX - 1)
        };
        self.stamp(step, ticket, changed.is_ok(), created, deleted);
        changed
    }

    /// Forgets so seldom that many lost tails see another start.
    fn forget_lost_tails(&mut self) {
        for (id, live) in &mut self.logs {
            if live.log.lost_tail().is_some() && self.random.random_ratio(1, 8) {
                live.log.forget_lost_tail();
                let model = self.model.logs.get_mut(id).expect("both have all");
                model.forgotten = Some(self.fs.steps());
            }
        }
    }

    /// A reader takes a frame and keeps it for a while, whatever becomes of its segment.
    fn read_slowly(&mut self) {
        let at = self.random.random_range(0..self.logs.len().max(1));
        let Some(log) = self.logs.values().nth(at).map(|live| &live.log) else {
            return;
        };
        if log.first_index() <= log.last_index() {
            let index = self
                .random
                .random_range(log.first_index().0..=log.last_index().0);
            let read = log
                .read(RaftIndex(index), RaftIndex(index + 1), 1)
                .expect("it is there");
            self.held.extend(
                read.into_iter()
                    .map(|frame| (frame.payload.clone(), frame.payload.to_vec())),
            );
        }
        if self.held.len() > MAX_HELD {
            let (slice, seen) = self.held.pop_front().expect("longer than the limit");
            assert_eq!(slice, seen, "bytes change below a reader");
        }
    }

    fn change_logs(&mut self, turn: &mut Turn) -> Result<()> {
        for live in self.logs.values_mut() {
            for _ in 0..self.random.random_range(0..3) {
                live.change(turn, &mut self.random)?;
            }
        }
        Ok(())
    }

    /// Writes down what the turn did, with the ticket that promises it.
    fn stamp(
        &mut self,
        step: u64,
        ticket: Ticket,
        is_submitted: bool,
        created: Option<LogId>,
        deleted: Option<LogId>,
    ) {
        let is_new = ticket > self.last_ticket;
        let answered = self.fs.steps();
        self.last_ticket = ticket;
        for (id, live) in &mut self.logs {
            let model = self.model.logs.get_mut(id).expect("both have all");
            let own = if is_submitted {
                live.log.ticket(ticket)
            } else {
                ticket
            };
            for change in live.unsubmitted.drain(..) {
                // What needs no sync goes with the next that does.
                let promise = match change {
                    Change::Append(_) => own,
                    _ if is_new => ticket,
                    _ => Ticket(ticket.0 + 1),
                };
                if let Change::Append(frames) = &change {
                    live.appended
                        .push((promise, frames.last().expect("not empty").index));
                }
                model.changes.push((
                    Stamp {
                        step,
                        answered,
                        ticket: promise,
                    },
                    change,
                ));
            }
            model.may_leave.extend(
                live.leaving
                    .drain(..)
                    .map(|(offset, index)| (step, offset, index)),
            );
            live.note_durable(self.store.synced());
        }
        if let Some(id) = created {
            self.model
                .logs
                .get_mut(&id)
                .expect("created")
                .created
                .ticket = ticket;
        }
        if let Some(id) = deleted {
            self.model.logs.get_mut(&id).expect("deleted").deleted = Some(Stamp {
                step,
                answered,
                ticket,
            });
        }
    }

    pub(crate) fn sync(&mut self) -> Result<()> {
        let ticket = self.store.sync()?;
        self.note_synced(ticket);
        // Some journal files are prepared, others are created when they are needed.
        if ticket.0.is_multiple_of(5) {
            self.store.prepare_journal_file()?;
        }
        Ok(())
    }

    pub(crate) fn heartbeat(&mut self) -> Result<()> {
        self.store.heartbeat_journal()?;
        let ticket = self.store.synced();
        self.note_synced(ticket);
        Ok(())
    }

    fn note_synced(&mut self, ticket: Ticket) {
        self.model.note_done(self.fs.steps(), ticket);
        self.logs
            .values_mut()
            .for_each(|live| live.note_durable(ticket));
    }

    fn create(&mut self, turn: &mut Turn) -> Result<LogId> {
        let id = LogId(self.next_id);
        self.next_id += 1;
        let caching = self.may_cache && self.random.random_ratio(1, 4);
        let spec = LogSpec {
            directory: format!("topics/t/{id}"),
            max_segment_bytes: [8192, 16384, 32768][self.random.random_range(0..3)],
            write_caching: caching,
        };
        let initial = applied_state(id, RaftIndex(0), Term(0));
        let log = self
            .store
            .create_log(turn, id, spec, initial.clone())
            .expect("a new id and directory");
        let step = self.fs.steps();
        let model = LogModel {
            created_caching: caching,
            created: Stamp {
                step,
                answered: step,
                ticket: Ticket(u64::MAX),
            },
            initial,
            ..LogModel::default()
        };
        self.logs.insert(id, Live::new(log, &model, self.may_cache));
        self.model.logs.insert(id, model);
        Ok(id)
    }

    fn delete(&mut self, turn: &mut Turn) -> LogId {
        let at = self.random.random_range(0..self.logs.len());
        let id = *self.logs.keys().nth(at).expect("in range");
        let live = self.logs.remove(&id).expect("listed");
        self.store.delete_log(turn, live.log);
        id
    }

    /// What goes on between two steps of a checkpoint.
    fn meanwhile(&mut self) -> Result<()> {
        while self.random.random_ratio(2, 5) {
            self.turn()?;
            if self.random.random_ratio(1, 3) {
                self.sync()?;
            }
        }
        Ok(())
    }

    pub(crate) fn checkpoint(&mut self) -> Result<()> {
        self.attempt_checkpoint(true)
    }

    /// Captures the logs, and then finishes the checkpoint or gives it up.
    pub(crate) fn attempt_checkpoint(&mut self, finishes: bool) -> Result<()> {
        let begun = self.fs.steps();
        let mut checkpoint = self.store.begin_checkpoint()?;
        self.meanwhile()?;
        checkpoint.sync_segments()?;
        self.meanwhile()?;
        let (mut captured, mut ids) = (Vec::new(), Vec::new());
        let changed = checkpoint.changed().to_vec();
        let only_changed = self.random.random_ratio(1, 2);
        for (id, live) in &mut self.logs {
            if only_changed && !changed.contains(id) {
                continue;
            }
            let applied = live.applied_state(*id);
            let model = self.model.logs.get_mut(id).expect("both have all");
            model.captures.push(Capture {
                begun,
                finished: None,
                applied: applied.clone(),
            });
            captured.push(live.log.capture(applied));
            ids.push(*id);
        }
        self.meanwhile()?;
        if !finishes {
            return Ok(());
        }
        checkpoint.finish(captured)?;
        // A checkpoint drops the capture of a log that was deleted meanwhile.
        ids.retain(|id| self.logs.contains_key(id));
        for id in ids {
            let captures = &mut self.model.logs.get_mut(&id).expect("models stay").captures;
            captures.last_mut().expect("pushed above").finished = Some(self.fs.steps());
        }
        Ok(())
    }
}
