//! How a leader decides its queued commands and proposes them together.

use highwater_storage::fs::Shortage;
use highwater_storage::{Error as StorageError, RaftIndex};

use super::{Consensus, GroupReplica, TurnContext};
use crate::Error;
use crate::entry::{self, Content};
use crate::event::{Event, Ignored};
use crate::machine::{Decision, EntryKind, Machine, NewEntry, Refusal, Role};
use crate::reply::Reply;
use crate::request::{Acks, Request};
use crate::time_slice::TimeSlice;
use crate::waiters::Until;

/// What a leader holds at most.
const UNCOMMITTED: &str = "the group's limit of uncommitted bytes";
/// What the system gives at most.
const OPEN_FILES: &str = "the limit of open files";
const MEMORY: &str = "the memory of the system";

/// The proposals of one turn.
struct Gathered {
    first: RaftIndex,
    next: RaftIndex,
    entries: Vec<NewEntry>,
    bytes: usize,
}

impl<M: Machine> GroupReplica<M> {
    /// Decides the queued commands, or refuses them, or lets them wait for a segment file, the
    /// election of an unstarted group, or the next turn. True when Raft has something to do, or
    /// more can be decided.
    pub(super) fn decide(&mut self, context: &mut TurnContext<'_>) -> Result<bool, Error> {
        if self.queue.is_empty() {
            return Ok(false);
        }
        match self.role {
            Role::Leader { serving: true, .. } => {}
            Role::Leader { serving: false, .. } => return Ok(false),
            Role::Follower { leader, .. } => return self.wake_or_refuse(leader, context),
            Role::Quarantined => {
                self.refuse_queue(&self.failed(), context);
                return Ok(false);
            }
        }
        let Consensus::Running(group) = &mut self.consensus else {
            return Ok(false);
        };
        // Commands wait until a leadership transfer ends.
        if !group.takes_proposals() || context.postponed.contains(&self.group_id) {
            return Ok(false);
        }
        let batches = (self.queue.iter()).map(|request| M::batch_bytes(&request.command));
        let count = match context.is_disk_full {
            true => self.queue.len(),
            false => context.with_room(self.group_id, group.log_mut(), batches),
        };
        let first = group.last_index().next();
        let mut gathered = Gathered {
            first,
            next: first,
            entries: Vec::with_capacity(count),
            bytes: 0,
        };
        let waiting = self.queue.len() - count;
        let slice = TimeSlice::of(context.time_slice);
        while self.queue.len() > waiting
            && let Some(request) = self.queue.pop_front()
        {
            context.released.add(request.bytes);
            self.decide_one(request, &mut gathered, context);
            if self.queue.len() > waiting && slice.is_over() {
                context.postponed.push(self.group_id);
                break;
            }
        }
        Ok(self.propose(gathered, context)? || (count > 0 && waiting > 0))
    }

    fn decide_one(
        &mut self,
        request: Request<M>,
        gathered: &mut Gathered,
        context: &TurnContext<'_>,
    ) {
        let Request {
            command,
            acks,
            reply,
            ..
        } = request;
        let mut heard = M::Heard::default();
        let decided = self
            .machine
            .decide(command, gathered.next, context.now, &mut heard);
        self.machine.heard(heard);
        match decided {
            Err(error) if M::may_be_stale(Err(&error)) => {
                self.confirm(self.machine.refuses_after(), reply, Err(error));
            }
            Ok(Decision::Answer { response, after }) if M::may_be_stale(Ok(&response)) => {
                self.confirm(after, reply, Ok(response));
            }
            Err(error) => match self.machine.refuses_after() {
                Some(index) => self.waiters.add(index, Until::Applied, reply, Err(error)),
                None => reply.answer(Err(error)),
            },
            Ok(Decision::Answer {
                response,
                after: Some(index),
            }) if index > self.applied_index() => self.wait(index, acks, reply, response),
            Ok(Decision::Answer { response, .. }) => reply.answer(Ok(response)),
            Ok(Decision::Propose { entries, response }) => {
                match self.admit(&entries, acks, gathered, context.is_disk_full) {
                    Ok(()) => {
                        self.gather(entries, gathered);
                        self.wait(gathered.next.previous(), acks, reply, response);
                    }
                    Err(refusal) => reply.refuse(refusal),
                }
            }
        }
    }

    /// Answers once the entry at `index` meets the caller's acknowledgement level.
    fn wait(&mut self, index: RaftIndex, acks: Acks, reply: Reply<M>, response: M::Response) {
        let until = match acks {
            Acks::None => return reply.answer(Ok(response)),
            Acks::Leader => Until::Synced,
            Acks::Quorum { min_in_sync } => match &self.consensus {
                Consensus::Running(group) if min_in_sync > group.quorum() => {
                    Until::Held(min_in_sync)
                }
                _ => Until::Applied,
            },
        };
        self.waiters.add(index, until, reply, Ok(response));
    }

    /// Whether there is room for `entries` in Raft's memory and on the disk, and whether the
    /// replicas that must store them are available. A full disk admits trims, deletes and aborts.
    fn admit(
        &self,
        entries: &[NewEntry],
        acks: Acks,
        gathered: &Gathered,
        is_disk_full: bool,
    ) -> Result<(), Refusal> {
        let bytes = entries.iter().map(|entry| entry.data.len()).sum();
        let Consensus::Running(group) = &self.consensus else {
            return Err(self.failed());
        };
        if let Acks::Quorum { min_in_sync } = acks
            && min_in_sync > 1
        {
            let in_sync = group.in_sync_count();
            if in_sync < min_in_sync {
                return Err(Refusal::NotEnoughReplicas {
                    needed: min_in_sync,
                    in_sync,
                    appended: false,
                });
            }
        }
        if !group.has_room(gathered.bytes, bytes) {
            return Err(Refusal::Busy { limit: UNCOMMITTED });
        }
        let has_records =
            |entry: &NewEntry| matches!(entry.kind, EntryKind::Batch(facts) if !facts.is_control);
        if is_disk_full && entries.iter().any(has_records) {
            return Err(Refusal::DiskFull);
        }
        Ok(())
    }

    fn gather(&mut self, entries: Vec<NewEntry>, gathered: &mut Gathered) {
        debug_assert!(!entries.is_empty(), "a proposal has at least one entry");
        for entry in entries {
            self.machine.proposed(gathered.next, &entry);
            gathered.bytes += entry.data.len();
            gathered.entries.push(entry);
            gathered.next = gathered.next.next();
        }
    }

    /// Proposes the gathered entries. They go into the log first, so a full disk refuses them
    /// before Raft sees them: Raft cannot retract a proposal.
    fn propose(
        &mut self,
        gathered: Gathered,
        context: &mut TurnContext<'_>,
    ) -> Result<bool, Error> {
        let Gathered { first, entries, .. } = gathered;
        if entries.is_empty() {
            return Ok(false);
        }
        if let Err(refusal) = self.write_ahead(first, &entries, context)? {
            self.take_back(first, &refusal);
            return Ok(false);
        }
        let mut was_dropped = false;
        self.handle(Event::Propose(entries), |_| was_dropped = true)?;
        if was_dropped {
            self.written_ahead = None;
            if let Some(log) = self.log_mut() {
                log.truncate_suffix(&mut context.turn, first)?;
            }
            self.take_back(first, &Refusal::Busy { limit: UNCOMMITTED });
        }
        Ok(!was_dropped)
    }

    /// Refuses the entries if the log temporarily cannot accept them.
    fn write_ahead(
        &mut self,
        first: RaftIndex,
        entries: &[NewEntry],
        context: &mut TurnContext<'_>,
    ) -> Result<Result<(), Refusal>, Error> {
        let Consensus::Running(group) = &mut self.consensus else {
            return Ok(Err(Refusal::UnknownGroup));
        };
        let term = group.term();
        let mut index = first;
        let mut frames = Vec::with_capacity(entries.len());
        for new in entries {
            let mut frame =
                entry::to_frame(&entry::from_proposal(new), Content::proposed(new.kind));
            (frame.index, frame.term) = (index, term);
            frames.push(frame);
            index = index.next();
        }
        match group.log_mut().append(&mut context.turn, &frames) {
            Ok(()) => {
                self.written_ahead = Some(index.previous());
                Ok(Ok(()))
            }
            Err(StorageError::NoSpace { .. }) => Ok(Err(Refusal::DiskFull)),
            Err(StorageError::Exhausted { shortage, reason }) => {
                tracing::debug!(group = self.group_id.0, reason, "refused new entries");
                Ok(Err(Refusal::Busy {
                    limit: limit_of(shortage),
                }))
            }
            Err(error) => Err(error.into()),
        }
    }

    fn take_back(&mut self, first: RaftIndex, refusal: &Refusal) {
        self.machine.retract(first);
        self.waiters.refuse_from(first, refusal);
    }

    /// A follower that can win an election alone does so; the commands wait. Any other refuses
    /// them.
    fn wake_or_refuse(
        &mut self,
        leader: Option<crate::ReplicaId>,
        context: &mut TurnContext<'_>,
    ) -> Result<bool, Error> {
        let Consensus::Running(group) = &self.consensus else {
            return Ok(false);
        };
        let mut ignored = None;
        if group.is_sole_voter() {
            self.handle(Event::Campaign, |why| ignored = Some(why))?;
            if ignored.is_none() {
                return Ok(true);
            }
            // The election can begin once the pending writes are synced.
            let waits = !self.unsynced.is_empty() || self.unsubmitted.is_some();
            if ignored == Some(Ignored::NotNow) && waits {
                return Ok(false);
            }
        }
        // A request needs the leader. If the leader is gone, this is how a quiescent follower finds
        // out.
        if let Consensus::Running(group) = &mut self.consensus {
            group.wake();
        }
        self.refuse_queue(&Refusal::NotLeader { leader }, context);
        Ok(false)
    }

    pub(super) fn refuse_queue(&mut self, refusal: &Refusal, context: &mut TurnContext<'_>) {
        for request in self.queue.drain(..) {
            context.released.add(request.bytes);
            request.reply.refuse(refusal.clone());
        }
    }

    pub(super) fn applied_index(&self) -> RaftIndex {
        match &self.consensus {
            Consensus::Running(group) => group.applied().0,
            Consensus::Quarantined { .. } => self.captured.index(),
        }
    }
}

fn limit_of(shortage: Shortage) -> &'static str {
    match shortage {
        Shortage::Memory => MEMORY,
        Shortage::Handles | Shortage::Space => OPEN_FILES,
    }
}
