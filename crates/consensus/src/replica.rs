//! One replica: its Raft state, its machine and its waiting callers.
//!
//! A shard passes it events ([`GroupReplica::message`], [`GroupReplica::command`] ...), then calls
//! [`drive`](GroupReplica::drive) to do this turn's work. Writes accumulate in the shard's journal
//! turn. The shard reports their ticket with [`GroupReplica::submitted`], and that they are durable
//! with [`GroupReplica::synced`].
//!
//! A replica whose log or machine failed is quarantined: it keeps its log and its applied state for
//! readers, takes no part in its group, and refuses every command.

mod acks;
mod capture;
mod change;
mod check;
mod damage;
mod decide;
mod execute;
mod fetch;
mod leadership;
mod log_copy;
mod loss;
mod next_file;
mod quarantine;
mod read;
mod restore;
mod rewrite;
mod snapshot;
mod start;
mod status;
mod unclean_recovery;

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use highwater_storage::{Log, Offset, RaftIndex, Term, Ticket, Turn};

use self::capture::Captured;
pub use self::restore::Beginning;
use super::catch_up_scheduler::CatchUpScheduler;
use super::counters::ShardCounters;
use super::disk_read::DiskRead;
use super::effects::{Effects, WriteNumber};
use super::event::{Event, Ignored};
use super::failure_kind::FailureKind;
use super::group::Group;
use super::log_copy::Pull;
use super::machine::{Machine, Refusal, Role, Timestamp};
use super::message::{Leadership, PeerMessage};
use super::request::Request;
use super::waiters::Waiters;
use super::{Error, GroupId, ReplicaId};

pub use self::capture::StateWithTail;
pub use self::damage::RepairStep;
pub use self::next_file::NewFile;
pub use self::rewrite::{Rewritable, RewriteStep};
pub(super) use self::start::Start;

/// One replica. See the module's documentation.
pub(super) struct GroupReplica<M: Machine> {
    group_id: GroupId,
    id: ReplicaId,
    machine: M,
    consensus: Consensus,
    role: Role,
    /// The no-op of the current term. Commands are decided once it is applied.
    serving_from: RaftIndex,
    /// Commands that wait to be decided.
    queue: VecDeque<Request<M>>,
    /// Messages that wait for this turn's drive, or for a segment file.
    messages: VecDeque<PeerMessage>,
    /// Callers whose entries are in flight.
    waiters: Waiters<M>,
    /// Pending read index requests.
    reads: read::Reads<M>,
    change: Option<change::PendingChange>,
    /// Entries for followers that are being read.
    disk_reads: fetch::DiskReads,
    /// The log copy in progress, if any.
    log_copy: Option<log_copy::LogCopy>,
    /// The last index of proposals that are in the log before Raft hands them out.
    written_ahead: Option<RaftIndex>,
    /// Effects whose write waits for disk space or a file handle. Raft is not polled meanwhile.
    blocked: Option<Box<Effects>>,
    /// Whether the last write was blocked.
    is_held_up: bool,
    /// The highest commit index that a peer named while a write was blocked. The log may end
    /// before it.
    heard_commit: RaftIndex,
    /// The newest write of this turn, whose ticket is not known yet.
    unsubmitted: Option<WriteNumber>,
    /// Writes whose ticket is not done, in order.
    unsynced: VecDeque<(Ticket, WriteNumber)>,
    /// The start offset last passed to the log.
    log_start: Offset,
    captured: Captured,
    /// Whether readers have not seen the newest applied state or role.
    is_unpublished: bool,
    /// The term and in-sync voters that were last announced.
    announced: (Term, Vec<ReplicaId>),
    /// Whether the in-sync voters may have changed since the last announcement.
    is_in_sync_stale: bool,
    /// Whether its shard has it on the list of those to drive.
    pub(super) is_active: bool,
}

/// The Raft state, or what remains after a failure.
enum Consensus {
    Running(Box<Group>),
    Quarantined {
        /// `None` once it is taken for deletion.
        log: Option<Box<Log>>,
        failure_kind: FailureKind,
        reason: String,
    },
}

/// State shared by the replicas during a turn.
pub(super) struct TurnContext<'a> {
    /// What the turn writes.
    pub(super) turn: Turn,
    /// The wall clock when the turn began.
    pub(super) now: Timestamp,
    /// Whether the disk is too full to accept records.
    pub(super) is_disk_full: bool,
    /// Messages to peers, in order.
    pub(super) outbox: Vec<PeerMessage>,
    /// Leaderships that began to serve.
    pub(super) leaderships: Vec<Leadership>,
    /// Schedules disk reads for lagging followers.
    pub(super) catch_up_scheduler: CatchUpScheduler<DiskRead>,
    /// Entries that have to be read elsewhere.
    pub(super) disk_reads: Vec<DiskRead>,
    /// Segment files that have to be created elsewhere.
    pub(super) new_files: Vec<NewFile>,
    /// Frames that have to come from another broker.
    pub(super) pulls: Vec<Pull>,
    /// How long each group may decide commands.
    pub(super) time_slice: Duration,
    /// Groups that have used up their time, and have commands left.
    pub(super) postponed: Vec<GroupId>,
    /// Commands and messages that were dealt with, and the bytes they held.
    pub(super) released: Released,
    pub(super) counters: &'a ShardCounters,
}

/// Capacity returned to a mailbox.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Released {
    pub(super) messages: usize,
    pub(super) bytes: usize,
}

impl Released {
    pub(super) fn add(&mut self, bytes: usize) {
        self.messages += 1;
        self.bytes += bytes;
    }

    pub(super) fn merge(&mut self, other: Self) {
        self.messages += other.messages;
        self.bytes += other.bytes;
    }
}

impl<M: Machine> GroupReplica<M> {
    /// Passes a peer's message to Raft. Misaddressed and invalid messages are dropped.
    fn step(&mut self, mut message: PeerMessage, released: &mut Released) -> Result<(), Error> {
        released.add(message.bytes());
        if self.blocked.is_some() {
            // Raft would hold them in memory until there is room. The leader sends them again.
            message.message.entries.clear();
            self.heard_commit = self.heard_commit.max(RaftIndex(message.message.commit));
        }
        let from = message.from();
        self.handle(Event::Message(message.message), |ignored| {
            tracing::debug!(from = from.0, ?ignored, "dropped a message");
        })
    }

    /// Queues a command for the machine. It always gets a response.
    pub(super) fn command(&mut self, request: Request<M>) {
        self.queue.push_back(request);
    }

    /// One tick went by.
    pub(super) fn tick(&mut self) -> Result<(), Error> {
        let is_awaited = self.waiters.await_holders() || self.change.is_some();
        if let Consensus::Running(group) = &mut self.consensus
            && is_awaited
        {
            group.wake();
        }
        self.handle(Event::Tick, |_| {})?;
        self.check_holders();
        self.is_in_sync_stale = true;
        Ok(())
    }

    /// The broker of the leader is gone.
    pub(super) fn leader_lost(&mut self) -> Result<(), Error> {
        self.handle(Event::LeaderLost, |_| {})
    }

    /// The brokers of some members are down, perhaps including the leader's.
    pub(super) fn members_lost(&mut self, lost: &Arc<HashSet<ReplicaId>>) -> Result<(), Error> {
        self.is_in_sync_stale = true;
        self.handle(Event::MembersLost(Arc::clone(lost)), |_| {})?;
        if self.leader().is_some_and(|leader| lost.contains(&leader)) {
            self.handle(Event::LeaderLost, |_| {})?;
        }
        Ok(())
    }

    /// The brokers of some of its group's members are back.
    pub(super) fn members_back(&mut self, back: &Arc<HashSet<ReplicaId>>) -> Result<(), Error> {
        self.is_in_sync_stale = true;
        self.handle(Event::MembersBack(Arc::clone(back)), |_| {})
    }

    /// Whether one of `replicas` is a member of its group. One without members knows its leader.
    pub(super) fn has_member_in(&self, replicas: &HashSet<ReplicaId>) -> bool {
        match &self.consensus {
            Consensus::Running(group) => {
                let mut known = group.members().all().chain(self.leader());
                known.any(|id| replicas.contains(&id))
            }
            Consensus::Quarantined { .. } => false,
        }
    }

    /// Transfers leadership if this replica is the leader.
    pub(super) fn transfer_leader(&mut self, to: ReplicaId) -> Result<(), Error> {
        if matches!(self.role, Role::Leader { .. }) {
            self.handle(Event::TransferLeader(to), |_| {})?;
        }
        Ok(())
    }

    /// Transfers leadership to the best successor. Returns true while it leads and has a successor
    /// whose broker is up.
    pub(super) fn transfer_away(&mut self) -> Result<bool, Error> {
        let Consensus::Running(group) = &self.consensus else {
            return Ok(false);
        };
        if !matches!(self.role, Role::Leader { .. }) {
            return Ok(false);
        }
        match group.successor().filter(|id| !group.is_gone(*id)) {
            Some(successor) if !group.is_handing_over() => {
                self.handle(Event::TransferLeader(successor), |_| {})?;
                Ok(true)
            }
            successor => Ok(successor.is_some()),
        }
    }

    /// Reports that the disk has stalled or recovered.
    pub(super) fn disk_stalled(&mut self, is_stalled: bool) -> Result<(), Error> {
        self.handle(Event::DiskStalled(is_stalled), |_| {})
    }

    /// Starts an election where no leader is known.
    pub(super) fn campaign_if_leaderless(&mut self) -> Result<(), Error> {
        if self.is_leaderless() {
            self.handle(Event::Campaign, |_| {})?;
        }
        Ok(())
    }

    /// Elects the only voter of an unstarted group.
    pub(super) fn elect_if_needed(&mut self) -> Result<(), Error> {
        let is_not_started = matches!(self.role, Role::Follower { .. });
        match &self.consensus {
            Consensus::Running(group) if is_not_started && group.is_sole_voter() => {
                self.handle(Event::Campaign, |_| {})
            }
            _ => Ok(()),
        }
    }

    /// Executes pending effects, commands and reads.
    ///
    /// # Errors
    /// Any error is fatal: the caller must quarantine the replica.
    pub(super) fn drive(&mut self, context: &mut TurnContext<'_>) -> Result<(), Error> {
        self.check_readers()?;
        self.take_copied()?;
        loop {
            let has_more = self.step_queued(context)?;
            if !self.carry_out_all(context)? {
                return Ok(());
            }
            self.publish();
            self.answer_acks();
            self.announce(context);
            if !(has_more | self.decide(context)? | self.ask_reads()?) {
                return Ok(());
            }
            // Raft must hand a proposal over before a message overrules it. It would not know
            // otherwise that the log has something to remove.
            if self.written_ahead.is_some() && !self.carry_out_all(context)? {
                return Ok(());
            }
        }
    }

    /// What [`GroupReplica::drive`] wrote was submitted as `ticket`. Returns the ticket to wait
    /// for, if any.
    pub(super) fn submitted(&mut self, ticket: Ticket) -> Option<Ticket> {
        let Consensus::Running(group) = &mut self.consensus else {
            return None;
        };
        let number = self.unsubmitted.take()?;
        let ticket = group.log_mut().ticket(ticket);
        self.unsynced.push_back((ticket, number));
        Some(ticket)
    }

    /// Everything up to `ticket` is durable.
    pub(super) fn synced(&mut self, ticket: Ticket) -> Result<(), Error> {
        let mut durable = None;
        while let Some((_, number)) = self.unsynced.pop_front_if(|(waited, _)| *waited <= ticket) {
            durable = Some(number);
        }
        match durable {
            Some(number) => self.handle(Event::Synced(number), |_| {}),
            None => Ok(()),
        }
    }

    /// Whether ticks matter to it.
    pub(super) fn wants_ticks(&self) -> bool {
        match &self.consensus {
            Consensus::Running(group) => group.wants_ticks(),
            Consensus::Quarantined { .. } => false,
        }
    }

    /// The leader that it follows.
    pub(super) fn leader(&self) -> Option<ReplicaId> {
        match self.role {
            Role::Follower { leader, .. } => leader,
            Role::Leader { .. } | Role::Quarantined => None,
        }
    }

    /// Whether it leads its group.
    pub(super) fn leads(&self) -> bool {
        matches!(self.role, Role::Leader { .. })
    }

    /// Whether all other live members are known to have the entry at `index`. Always true on a
    /// non-leader.
    pub(super) fn has_everywhere(&self, index: RaftIndex) -> bool {
        match &self.consensus {
            Consensus::Running(group) => !self.leads() || group.has_everywhere(index),
            Consensus::Quarantined { .. } => true,
        }
    }

    /// Whether it is a follower with no known leader.
    pub(super) fn is_leaderless(&self) -> bool {
        matches!(self.role, Role::Follower { leader: None, .. })
    }

    pub(super) fn id(&self) -> ReplicaId {
        self.id
    }

    pub(super) fn group_id(&self) -> GroupId {
        self.group_id
    }

    /// Stops the replica and returns its log. Proposed commands may still commit; queued commands
    /// are refused.
    pub(super) fn stop(mut self) -> (Option<Log>, Released) {
        let mut released = Released::default();
        self.drop_messages(&mut released);
        for request in self.queue.drain(..) {
            released.add(request.bytes);
            request.reply.refuse(Refusal::UnknownGroup);
        }
        self.waiters.abandon();
        self.reads.refuse(&Refusal::UnknownGroup);
        if let Some(change) = self.change.take() {
            change.answer(Err(Refusal::Indefinite.into()));
        }
        let log = match self.consensus {
            Consensus::Running(group) => Some(group.into_log()),
            Consensus::Quarantined { log, .. } => log.map(|log| *log),
        };
        (log, released)
    }

    /// The applied state as of the last checkpoint or compaction.
    pub(super) fn captured(&self) -> &Captured {
        &self.captured
    }

    /// Its log, for changes other than appends.
    pub(super) fn log_mut(&mut self) -> Option<&mut Log> {
        match &mut self.consensus {
            Consensus::Running(group) => Some(group.log_mut()),
            Consensus::Quarantined { log, .. } => log.as_deref_mut(),
        }
    }

    /// Returns false if a write is temporarily blocked.
    fn carry_out_all(&mut self, context: &mut TurnContext<'_>) -> Result<bool, Error> {
        while let Some(effects) = self.next_effects()? {
            if !self.carry_out(effects, context)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn next_effects(&mut self) -> Result<Option<Effects>, Error> {
        if let Some(blocked) = self.blocked.take() {
            return Ok(Some(*blocked));
        }
        match &mut self.consensus {
            Consensus::Running(group) => group.poll(),
            Consensus::Quarantined { .. } => Ok(None),
        }
    }

    /// Passes an event to Raft and handles any role change.
    fn handle(&mut self, event: Event, ignored: impl FnOnce(Ignored)) -> Result<(), Error> {
        let Consensus::Running(group) = &mut self.consensus else {
            return Ok(());
        };
        match group.handle(event) {
            Ok(()) => {}
            Err(Ignored::LostLog(reason)) => {
                return Err(Error::Damaged {
                    replica: self.id,
                    reason,
                });
            }
            Err(other) => ignored(other),
        }
        self.observe_role();
        self.watch_log_copy();
        Ok(())
    }

    fn publish(&mut self) {
        if std::mem::take(&mut self.is_unpublished) {
            self.machine.publish();
            if let Consensus::Running(group) = &mut self.consensus {
                group.set_has_offloaded(self.machine.offloaded() > highwater_storage::Offset(0));
            }
        }
    }
}
