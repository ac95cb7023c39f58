//! Many groups, one turn at a time.
//!
//! A turn is one iteration of the event loop. It takes the pending input (operations, messages,
//! commands, finished syncs), drives every replica that has work, and submits their writes to the
//! journal together. It never syncs or sleeps, and reads a clock only for [`Config::time_slice`].
//! The caller (a thread, a test, the simulator) supplies the time, sends the resulting messages,
//! and runs [`Store::sync`] while [`TurnReport::needs_sync`].

mod capture;
mod leaving;
mod operate;
mod stall;

use std::any::Any;
use std::collections::{BTreeSet, VecDeque};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use highwater_storage::{Store, Ticket};

use self::capture::Capture;
use self::leaving::Leaving;
use self::stall::StallClock;
use super::catch_up_scheduler::CatchUpScheduler;
use super::counters::ShardCounters;
use super::disk_read::DiskRead;
use super::log_copy::Pull;
use super::machine::{Machine, Refusal, Timestamp};
use super::mailbox::Inbox;
use super::message::{Leadership, PeerMessage};
use super::registry::{Registry, Slot};
use super::replica::{GroupReplica, NewFile, Released, TurnContext};
use super::request::Answer;
use super::status::ReplicaStatus;
use super::{Config, Error, GroupId};

/// How long a turn relies on free disk space that an earlier one has measured. Records go into
/// files that are allocated, and each new file is checked against the floor by itself.
const SPACE_CHECK_MS: u64 = 100;

/// The groups of one thread. See the module's documentation.
pub struct Shard<M: Machine> {
    store: Arc<Store>,
    config: Arc<Config>,
    /// Seeds for the jitter of elections.
    random: Box<dyn FnMut() -> u64 + Send>,
    replicas: Registry<M>,
    /// Replicas with something to do in this turn, each once.
    active: Vec<Slot>,
    /// Groups with commands for which the last turn had no time.
    postponed: Vec<GroupId>,
    /// What a checkpoint waits for.
    capture: Option<Capture>,
    /// Replicas whose writes become durable with a ticket, in order of ticket.
    unsynced: VecDeque<(Ticket, Slot)>,
    /// Deletions that become durable with a ticket, in order of ticket.
    deleted: VecDeque<(Ticket, Answer<Result<(), Error>>)>,
    /// Deletions of this turn, whose ticket is not known yet.
    deleting: Vec<Answer<Result<(), Error>>>,
    /// Messages to the successors of leaders that failed since the last report.
    step_down_notices: Vec<PeerMessage>,
    /// Pending leadership transfers.
    leaving: Vec<Leaving>,
    /// Schedules disk reads for lagging followers.
    catch_up_scheduler: CatchUpScheduler<DiskRead>,
    stall: StallClock,
    /// Whether the disk counts as stuck.
    is_stalled: bool,
    /// When the disk was last seen to have room.
    had_room_at: Option<Timestamp>,
    /// Replicas that need ticks.
    ticking: BTreeSet<Slot>,
    /// Requests that left the shard since the last report.
    released: Released,
    counters: Arc<ShardCounters>,
    /// Why the data directory failed, once it did.
    failure: Option<Arc<str>>,
}

/// The output of a turn.
#[derive(Debug, Default)]
pub struct TurnReport {
    /// Messages to peers. They can be sent immediately: the writes they depend on are durable.
    pub messages: Vec<PeerMessage>,
    /// Leaders that began to serve, or whose in-sync voters changed, for
    /// [`PeerTransport::announce`](super::PeerTransport::announce).
    pub leaderships: Vec<Leadership>,
    /// Reads to run outside the shard. Put the operation that [`DiskRead::run`] returns into the
    /// mailbox.
    pub disk_reads: Vec<DiskRead>,
    /// Files to create outside the shard. Put the operation that [`NewFile::run`] returns into the
    /// mailbox.
    pub new_files: Vec<NewFile>,
    /// Frames that are to be pulled from other brokers: [`Pull`] says how.
    pub pulls: Vec<Pull>,
    /// Requests that no longer wait in the shard.
    pub released_messages: usize,
    /// The bytes those requests held.
    pub released_bytes: usize,
    /// Whether writes are waiting for [`Store::sync`]. More turns may run meanwhile.
    pub needs_sync: bool,
    /// Whether the shard waits for a ticket. It then needs a turn after the next sync completes,
    /// even if `needs_sync` is false because that sync already includes its writes.
    pub awaits_sync: bool,
    /// Whether any group here needs ticks.
    pub wants_ticks: bool,
    /// Whether work was left for the next turn, which must follow even without input.
    pub has_more: bool,
}

impl<M: Machine> Shard<M> {
    /// A shard without replicas. `random` seeds the jitter of elections.
    pub fn new(
        store: Arc<Store>,
        config: Arc<Config>,
        random: Box<dyn FnMut() -> u64 + Send>,
    ) -> Self {
        Self {
            catch_up_scheduler: CatchUpScheduler::new(config.catch_ups),
            store,
            config,
            random,
            replicas: Registry::new(),
            active: Vec::new(),
            postponed: Vec::new(),
            capture: None,
            unsynced: VecDeque::new(),
            deleted: VecDeque::new(),
            deleting: Vec::new(),
            step_down_notices: Vec::new(),
            leaving: Vec::new(),
            stall: StallClock::default(),
            is_stalled: false,
            had_room_at: None,
            ticking: BTreeSet::new(),
            released: Released::default(),
            counters: Arc::default(),
            failure: None,
        }
    }

    /// What the shard did since it started.
    pub fn counters(&self) -> Arc<ShardCounters> {
        Arc::clone(&self.counters)
    }

    /// Runs one turn, processing everything in `inbox`.
    pub fn turn(&mut self, inbox: &mut Inbox<M>, now: Timestamp) -> TurnReport {
        self.counters.turned();
        let counters = Arc::clone(&self.counters);
        // Commands that waited for their file go on after an operation.
        let may_decide = !(inbox.requests.is_empty()
            && inbox.operations.is_empty()
            && self.postponed.is_empty());
        let mut context = TurnContext {
            turn: self.store.turn(),
            now,
            is_disk_full: may_decide && self.is_disk_full(now),
            outbox: Vec::new(),
            leaderships: Vec::new(),
            catch_up_scheduler: std::mem::take(&mut self.catch_up_scheduler),
            disk_reads: Vec::new(),
            new_files: Vec::new(),
            pulls: Vec::new(),
            time_slice: self.config.time_slice,
            postponed: Vec::new(),
            released: Released::default(),
            counters: &counters,
        };
        if inbox.has_rounds {
            context.turn.mark_patient();
        }
        self.synced();
        for group in std::mem::take(&mut self.postponed) {
            self.with_group(group, |_| Ok(()));
        }
        self.take_input(inbox, &mut context);
        self.go_on_leaving();
        self.drive(&mut context);
        self.go_on_catching_up(&mut context);
        self.answer_leaving();
        self.answer_capture();
        context.outbox.append(&mut self.step_down_notices);
        self.catch_up_scheduler = context.catch_up_scheduler;
        self.postponed = context.postponed;
        let mut released = std::mem::take(&mut self.released);
        released.merge(context.released);
        let wants_ticks = !(self.ticking.is_empty() && self.leaving.is_empty()) || self.is_stalled;
        self.counters.set_ticking(wants_ticks);
        TurnReport {
            messages: context.outbox,
            leaderships: context.leaderships,
            disk_reads: context.disk_reads,
            new_files: context.new_files,
            pulls: context.pulls,
            released_messages: released.messages,
            released_bytes: released.bytes,
            needs_sync: self.failure.is_none() && self.store.has_unsynced(),
            awaits_sync: !self.unsynced.is_empty() || !self.deleted.is_empty(),
            wants_ticks,
            has_more: !self.postponed.is_empty() || self.capture.is_some(),
        }
    }

    fn is_disk_full(&mut self, now: Timestamp) -> bool {
        let is_recent = |then: Timestamp| now.0.abs_diff(then.0) < SPACE_CHECK_MS;
        if self.store.was_refusing() || !self.had_room_at.is_some_and(is_recent) {
            self.had_room_at = (!self.store.space().refusing).then_some(now);
        }
        self.had_room_at.is_none()
    }

    /// Carries out the operations, and passes everything else to its replica.
    fn take_input(&mut self, inbox: &mut Inbox<M>, context: &mut TurnContext<'_>) {
        for operation in inbox.operations.drain(..) {
            self.operate(operation, context);
        }
        self.go_on_capturing(context);
        for _ in 0..std::mem::take(&mut inbox.ticks) {
            self.tick();
            context.catch_up_scheduler.tick();
        }
        for message in inbox.messages.drain(..) {
            let released = &mut context.released;
            match self.replicas.slot(message.group) {
                Some(slot) => self.with(slot, |replica| replica.message(message, released)),
                None => released.add(message.bytes()),
            }
        }
        for request in inbox.requests.drain(..) {
            match self.replicas.slot(request.group) {
                Some(slot) => self.with(slot, |replica| {
                    replica.command(request);
                    Ok(())
                }),
                None => {
                    context.released.add(request.bytes);
                    request.reply.refuse(Refusal::UnknownGroup);
                }
            }
        }
    }

    /// The status of the replica of `group`.
    pub fn status(&self, group: GroupId) -> Option<ReplicaStatus> {
        self.replicas.get(self.replicas.slot(group)?)?.status()
    }

    /// All frames in the log of `group`.
    #[cfg(test)]
    pub(super) fn frames(&mut self, group: GroupId) -> Option<Vec<highwater_storage::Frame>> {
        let slot = self.replicas.slot(group)?;
        let log = self.replicas.get_mut(slot)?.log_mut()?;
        let (first, end) = (log.first_index(), log.last_index().next());
        Some(if first < end {
            log.read(first, end, u64::MAX).unwrap()
        } else {
            vec![]
        })
    }

    /// The data directory failed, so no pending write will become durable. Quarantines every
    /// replica.
    pub fn fail(&mut self, reason: &Arc<str>) {
        if self.failure.is_some() {
            return;
        }
        self.failure = Some(Arc::clone(reason));
        self.unsynced.clear();
        self.deleted.clear();
        for slot in self.replicas.slots() {
            let reason = Arc::clone(reason);
            self.quarantine(slot, &Error::DirectoryFailed { reason });
        }
    }

    /// Drives the active replicas until none is left, submitting once per round. A second round
    /// follows only if a write needs no sync.
    fn drive(&mut self, context: &mut TurnContext<'_>) {
        loop {
            let active = std::mem::take(&mut self.active);
            for slot in &active {
                self.drive_one(*slot, context);
            }
            self.submit(&active, context);
            self.synced();
            if self.active.is_empty() {
                return;
            }
        }
    }

    /// Starts reads for the next groups, in place of those whose followers have caught up.
    fn go_on_catching_up(&mut self, context: &mut TurnContext<'_>) {
        let replicas = &self.replicas;
        context.catch_up_scheduler.end(|group, upto| {
            let replica = replicas.slot(group).and_then(|slot| replicas.get(slot));
            replica.is_none_or(|replica| replica.has_everywhere(upto))
        });
        while let Some((group, read)) = context.catch_up_scheduler.next() {
            self.with_group(group, |replica| replica.read(read, context));
        }
        if !self.active.is_empty() {
            self.drive(context);
        }
    }

    fn drive_one(&mut self, slot: Slot, context: &mut TurnContext<'_>) {
        let Some(replica) = self.replicas.get_mut(slot) else {
            return;
        };
        replica.is_active = false;
        if let Err(error) = contained(replica, |replica| replica.drive(context)) {
            self.quarantine(slot, &error);
            return;
        }
        if replica.wants_ticks() {
            self.ticking.insert(slot);
        } else {
            self.ticking.remove(&slot);
        }
    }

    /// Submits the writes and records which replicas wait for them.
    fn submit(&mut self, active: &[Slot], context: &mut TurnContext<'_>) {
        let written = std::mem::replace(&mut context.turn, self.store.turn());
        let submitted = self.store.submit(written);
        for slot in active {
            let Some(replica) = self.replicas.get_mut(*slot) else {
                continue;
            };
            if let Some(ticket) = replica.submitted(submitted) {
                // A log that skips the journal may wait for an earlier ticket than its neighbours.
                let place = self.unsynced.partition_point(|(other, _)| *other <= ticket);
                self.unsynced.insert(place, (ticket, *slot));
            }
        }
        let deleting = self.deleting.drain(..);
        self.deleted
            .extend(deleting.map(|answer| (submitted, answer)));
    }

    /// Notifies the replicas and callers whose writes have become durable.
    fn synced(&mut self) {
        let synced = self.store.synced();
        while let Some((_, slot)) = self.unsynced.pop_front_if(|(ticket, _)| *ticket <= synced) {
            self.with(slot, |replica| replica.synced(synced));
        }
        while let Some((_, answer)) = self.deleted.pop_front_if(|(ticket, _)| *ticket <= synced) {
            drop(answer.send(Ok(())));
        }
    }

    fn tick(&mut self) {
        self.tick_stall();
        self.tick_leaving();
        for slot in self.ticking.clone() {
            self.with(slot, GroupReplica::tick);
        }
    }

    fn with_group(
        &mut self,
        group: GroupId,
        event: impl FnOnce(&mut GroupReplica<M>) -> Result<(), Error>,
    ) {
        if let Some(slot) = self.replicas.slot(group) {
            self.with(slot, event);
        }
    }

    /// Passes an event to a replica and marks it active. A failure quarantines only that replica.
    fn with(&mut self, slot: Slot, event: impl FnOnce(&mut GroupReplica<M>) -> Result<(), Error>) {
        let Some(replica) = self.replicas.get_mut(slot) else {
            return;
        };
        if let Err(error) = contained(replica, event) {
            self.quarantine(slot, &error);
            return;
        }
        if !std::mem::replace(&mut replica.is_active, true) {
            self.active.push(slot);
        }
    }

    fn quarantine(&mut self, slot: Slot, error: &Error) {
        self.ticking.remove(&slot);
        if let Some(replica) = self.replicas.get_mut(slot) {
            let (released, step_down_notice) = replica.quarantine(error);
            self.released.merge(released);
            self.step_down_notices.extend(step_down_notice);
        }
    }
}

/// Isolates replicas from each other by converting a panic into an error.
fn contained<M: Machine, T>(
    replica: &mut GroupReplica<M>,
    work: impl FnOnce(&mut GroupReplica<M>) -> Result<T, Error>,
) -> Result<T, Error> {
    let id = replica.id();
    match catch_unwind(AssertUnwindSafe(|| work(replica))) {
        Ok(done) => done,
        Err(panic) => Err(Error::Panicked {
            replica: id,
            reason: message_of(panic.as_ref()),
        }),
    }
}

fn message_of(panic: &(dyn Any + Send)) -> String {
    if let Some(message) = panic.downcast_ref::<&str>() {
        (*message).to_owned()
    } else if let Some(message) = panic.downcast_ref::<String>() {
        message.clone()
    } else {
        "a panic without a message".to_owned()
    }
}
