//! The driver of one replica's Raft state: events in, effects out. It never writes, sends or waits.
//!
//! [`Group::handle`] takes an event; [`Group::poll`] returns the resulting effects until none
//! remain. The caller executes them in this order: write, send, apply. It reports
//! [`Event::Applied`] after applying and [`Event::Synced`] once the write is durable. Rules:
//!
//! - A follower sends a message once the state it reports is durable. A leader sends immediately,
//!   so that followers write in parallel, but only once the term's hard state is durable: a
//!   one-voter group wins its election in one step, so two different entries could otherwise share
//!   an index and term.
//! - A leader counts itself only after its own sync ([`Event::Synced`] reaches Raft before the
//!   deferred messages are sent).
//! - Several unsynced writes may be in flight. After a write that truncates, earlier writes count
//!   as complete only together with it.
//! - The journaled commit index is capped at the last locally durable index, so it never points
//!   beyond the log.
//! - A membership change takes effect when applied. If Raft does not leave a joint configuration
//!   automatically, the leader proposes to leave it.
//! - An idle group is quiescent: it needs no ticks until an event wakes it.
//! - A replica with a stalled disk steps down and does not campaign.
//! - The `raft` crate's election jitter is off; ours is seeded, so runs are reproducible.
//!
//! Left out: priorities.

mod check;
mod commit_notices;
mod heartbeats;
mod idle;
mod in_sync;
mod leadership;
mod log_copy;
mod lost_tail;
mod propose;
mod quiescence;
mod ready;
mod snapshot;
mod unapplied;

use std::collections::VecDeque;
use std::sync::Arc;

use highwater_storage::{AppliedState, Frame, HardState, Log, Offset, RaftIndex, Term};
use raft::eraftpb::{ConfChangeV2, ConfState, Message, MessageType};
use raft::{GetEntriesContext, RawNode, StateRole};

pub(super) use self::check::check_applied;
pub(super) use self::commit_notices::waive_commit_notices;
use super::config::Config;
use super::effects::{Effects, WriteNumber};
use super::election::ElectionClock;
use super::entry::{self, BadEntry};
use super::event::{Event, Ignored};
use super::membership::{self, Members};
use super::message;
use super::storage::LogStorage;
use super::{Error, GroupId, ReplicaId, logger};

/// The Raft state of one replica.
///
/// Invariants: `applied <= commit <= last index`; `unsynced` is ordered by number; no message of a
/// term above `durable_term` was sent.
pub(super) struct Group {
    replica: ReplicaId,
    config: Arc<Config>,
    node: RawNode<LogStorage>,
    clock: ElectionClock,
    unsynced: VecDeque<Unsynced>,
    /// The newest write that removed entries.
    truncated_by: WriteNumber,
    durable_term: u64,
    /// The hard state as last handed out for writing.
    written: HardState,
    /// The members as of `applied`.
    conf_state: ConfState,
    members: Members,
    /// The last membership change, or the replica's starting point if it has applied none.
    members_since: RaftIndex,
    /// The replica's starting point.
    opened_at: RaftIndex,
    /// The last index handed out for applying, and its term.
    applied: (RaftIndex, Term),
    /// The offset that the next applied record has.
    next_offset: Offset,
    unapplied: unapplied::Unapplied,
    followers: in_sync::Followers,
    heartbeat_timer: heartbeats::HeartbeatTimer,
    /// The followers that need not hear of each commit at once.
    waivers: Vec<u64>,
    quiescence: quiescence::Quiescence,
    /// Whether the disk has not finished a sync for too long.
    is_disk_stalled: bool,
    /// Whether it is the sole voter, and was asked to campaign when it could not.
    is_campaign_put_off: bool,
    /// Messages that are ready to send.
    outbox: Vec<Message>,
    /// Whether a snapshot is all that a replica of the group needs; the others need the entries
    /// before it, too.
    takes_snapshots: bool,
    /// The write that installs a snapshot, until it is durable.
    restoring: Option<WriteNumber>,
    /// A received snapshot that requires entries this replica lacks.
    offer: Option<Box<Message>>,
    log_copy: log_copy::LogCopy,
    lost_tails: lost_tail::LostTails,
}

/// A write that is not known to be durable, and the messages that wait for it.
struct Unsynced {
    number: WriteNumber,
    term: u64,
    messages: Vec<Message>,
}

/// A replica's Raft role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ElectionState {
    Leader,
    Follower { leader: Option<ReplicaId> },
    Candidate,
}

impl Group {
    /// Restores a replica from its log. On failure, returns the log with the error.
    /// `takes_snapshots` is true if a snapshot of the machine is enough to restore a replica.
    pub(super) fn open(
        group: GroupId,
        replica: ReplicaId,
        config: Arc<Config>,
        log: Log,
        applied: &AppliedState,
        takes_snapshots: bool,
        seed: u64,
    ) -> Result<Self, Box<(Log, Error)>> {
        let (hard_state, conf_state) = match check::check_log(replica, &log, applied) {
            Ok(states) => states,
            Err(error) => return Err(Box::new((log, error))),
        };
        let storage = LogStorage::new(log, hard_state, conf_state.clone());
        let next_offset = match storage.offset_at(applied.index.next()) {
            Ok(offset) => offset,
            Err(error) => return Err(Box::new((storage.into_log(), error.into()))),
        };
        let raft_config = config.of_replica(replica.0, applied.index.0);
        // The configuration and the log were validated, so a failure is a bug and stops the
        // replica.
        let node = RawNode::new(&raft_config, storage, &logger::of_group(group))
            .expect("the configuration and the log were checked");
        let mut members = Members::from_raft(&conf_state);
        members.voters.sort_unstable();
        let mut opened = Self {
            replica,
            clock: ElectionClock::new(&config, seed),
            config,
            node,
            unsynced: VecDeque::new(),
            truncated_by: WriteNumber::default(),
            durable_term: hard_state.term.0,
            written: hard_state,
            conf_state,
            members,
            members_since: applied.index,
            opened_at: applied.index,
            applied: (applied.index, applied.term),
            next_offset,
            unapplied: unapplied::Unapplied::default(),
            followers: in_sync::Followers::default(),
            heartbeat_timer: heartbeats::HeartbeatTimer::default(),
            waivers: Vec::new(),
            quiescence: quiescence::Quiescence::default(),
            is_disk_stalled: false,
            is_campaign_put_off: false,
            outbox: Vec::new(),
            takes_snapshots,
            restoring: None,
            offer: None,
            log_copy: log_copy::LogCopy::default(),
            lost_tails: lost_tail::LostTails::default(),
        };
        opened.leave_lost_term();
        Ok(opened)
    }

    /// Handles an event. [`Group::poll`] returns its effects.
    pub(super) fn handle(&mut self, event: Event) -> Result<(), Ignored> {
        if event.wakes() {
            self.wake();
        }
        match event {
            Event::Message(message) => self.step(message)?,
            Event::Tick => self.tick(),
            Event::Campaign => self.campaign()?,
            Event::Propose(entries) => self.propose_for_machine(&entries)?,
            Event::ChangeMembers(change) => self.change_members(&change)?,
            Event::TransferLeader(to) => self.node.transfer_leader(to.0),
            Event::ReadIndex(number) => self.node.read_index(number.encode()),
            Event::LeaderLost => self.forget_leader(),
            Event::MembersLost(lost) => self.members_lost(&lost),
            Event::MembersBack(back) => {
                self.members_back(&back);
                self.log_copies_lost(&back);
            }
            Event::DiskStalled(is_stalled) => self.disk_stalled(is_stalled),
            Event::Synced(number) => self.synced(number),
            Event::Applied => {
                self.advance_applied();
            }
            Event::Fetched(contexts, frames) => self.fetched(contexts, frames),
            Event::Snapshot {
                to,
                machine,
                log_start,
            } => self.send_snapshot(to, &machine, log_start),
            Event::LogCopied(offer) => self.log_copied(*offer),
            Event::Restored(state, term) => self.restore(*state, term),
            Event::LogCopyProgress(to, progress) => self.log_copy_progressed(to, progress),
            Event::LogCopyFailed(to) => self.log_copy_failed(to),
        }
        self.settle();
        Ok(())
    }

    /// The next thing to do, if there is one.
    ///
    /// # Errors
    /// [`Error::Damaged`] for an invalid entry, [`Error::Storage`] for an unreadable one. The
    /// replica must stop.
    pub(super) fn poll(&mut self) -> Result<Option<Effects>, Error> {
        self.check_reads()?;
        let mut effects = Effects {
            send: std::mem::take(&mut self.outbox),
            fetch: self.node.mut_store().take_fetches(),
            snapshots: self.node.mut_store().take_wanted(),
            offer: self.offer.take(),
            ..Effects::default()
        };
        if self.node.has_ready() {
            let ready = self.node.ready();
            self.check_reads()?;
            self.take(ready, &mut effects)?;
        }
        self.tell_skipped(&mut effects.send);
        effects.write.hard_state = self.hard_state_to_write();
        Ok((!effects.is_empty()).then_some(effects))
    }

    /// Fails if a read requested by Raft has failed since the last call.
    fn check_reads(&mut self) -> Result<(), Error> {
        let failure = self.node.mut_store().take_failure();
        failure.map_or(Ok(()), |error| Err(error.into()))
    }

    /// Whether this replica wins any election by itself.
    pub(super) fn is_sole_voter(&self) -> bool {
        self.members.is_sole_voter(self.replica)
    }

    pub(super) fn election_state(&self) -> ElectionState {
        let raft = &self.node.raft;
        match raft.state {
            StateRole::Leader => ElectionState::Leader,
            StateRole::Follower => ElectionState::Follower {
                leader: (raft.leader_id != raft::INVALID_ID).then_some(ReplicaId(raft.leader_id)),
            },
            StateRole::Candidate | StateRole::PreCandidate => ElectionState::Candidate,
        }
    }

    pub(super) fn term(&self) -> Term {
        Term(self.node.raft.term)
    }

    pub(super) fn commit(&self) -> RaftIndex {
        RaftIndex(self.node.raft.raft_log.committed)
    }

    /// The last index, including entries that Raft has not yet handed out for writing. The next
    /// proposal follows it.
    pub(super) fn last_index(&self) -> RaftIndex {
        RaftIndex(self.node.raft.raft_log.last_index())
    }

    /// The last applied index and its term.
    pub(super) fn applied(&self) -> (RaftIndex, Term) {
        self.applied
    }

    /// The offset after the last applied entry.
    pub(super) fn next_offset(&self) -> Offset {
        self.next_offset
    }

    pub(super) fn members(&self) -> &Members {
        &self.members
    }

    /// The index of the change that set the current members, or a later one.
    pub(super) fn members_since(&self) -> RaftIndex {
        self.members_since
    }

    /// Whether a membership change may be in progress. Only one is allowed at a time.
    pub(super) fn is_changing(&self) -> bool {
        self.node.raft.has_pending_conf() || !self.conf_state.voters_outgoing.is_empty()
    }

    /// The members as of [`Group::applied`], as storage keeps them.
    pub(super) fn conf_state(&self) -> Result<bytes::Bytes, Error> {
        membership::encode(&self.conf_state)
    }

    /// Whether Raft would take a proposal: not while leadership is handed over, nor from a leader
    /// that was removed.
    pub(super) fn takes_proposals(&self) -> bool {
        let raft = &self.node.raft;
        raft.state == StateRole::Leader
            && raft.lead_transferee.is_none()
            && raft.prs().get(self.replica.0).is_some()
    }

    /// Whether `bytes` more may be proposed after the `gathered` bytes. A single entry is always
    /// allowed.
    pub(super) fn has_room(&self, gathered: usize, bytes: usize) -> bool {
        let held = self.node.raft.uncommitted_size().saturating_add(gathered);
        let limit = usize::try_from(self.config.uncommitted_bytes).unwrap_or(usize::MAX);
        held == 0 || held.saturating_add(bytes) <= limit
    }

    /// Bytes of entries to keep for followers that are a little behind.
    pub(super) fn catchup_bytes(&self) -> u64 {
        self.config.catchup_bytes
    }

    pub(super) fn log(&self) -> &Log {
        self.node.store().log()
    }

    /// One past the last index that is both in the log and known to Raft.
    pub(super) fn log_end(&self) -> RaftIndex {
        let last = self.log().last_index().0;
        RaftIndex(last.min(self.node.raft.raft_log.last_index())).next()
    }

    pub(super) fn log_mut(&mut self) -> &mut Log {
        self.node.mut_store().log_mut()
    }

    pub(super) fn into_log(self) -> Log {
        self.node.raft.r.raft_log.store.into_log()
    }

    fn step(&mut self, mut message: Message) -> Result<(), Ignored> {
        let raft = &self.node.raft;
        message::check(&message, self.replica, raft.term, &self.config)
            .map_err(Ignored::Message)?;
        let last = raft.raft_log.last_index();
        if message.get_msg_type() == MessageType::MsgHeartbeat
            && message.term >= raft.term
            && message.commit > last
        {
            return Err(Ignored::LostLog(format!(
                "replica {} expects this log to hold entry {}, but it ends at {last}",
                message.from, message.commit
            )));
        }
        if message.get_msg_type() == MessageType::MsgTimeoutNow && !self.may_campaign() {
            return Err(Ignored::NotNow);
        }
        // The initial members are unknown here, so later changes of members cannot be applied.
        let begins_at_first =
            message.get_msg_type() == MessageType::MsgAppend && message.index == 0;
        if begins_at_first && self.members == Members::default() {
            self.ask_for_snapshot(&message);
            return Err(Ignored::NoMembers);
        }
        self.check_committed(&message)?;
        self.hear_skipped(&message);
        self.hear_waiver(&message);
        let agreed = self.hear(&mut message);
        if message.get_msg_type() == MessageType::MsgRequestPreVote {
            self.asked_before_vote(&message);
        }
        if self.is_offer(&message) {
            self.take_offer(message);
            return Ok(());
        }
        self.step_with_lost_tails(message);
        self.quiesce(agreed);
        Ok(())
    }

    fn tick(&mut self) {
        if self.is_quiescent() {
            return;
        }
        let leads = self.node.raft.state == StateRole::Leader;
        if leads && self.is_disk_stalled {
            // It was quiescent when the disk got stuck.
            self.disk_stalled(true);
            return;
        }
        if leads {
            self.tick_quiescence();
            self.tick_followers();
            self.tick_log_copies();
            self.tick_leader();
        } else if self.clock.tick(&mut self.node.raft) && self.may_campaign() {
            self.node.tick();
        }
    }

    fn advance_applied(&mut self) {
        let applied = self.applied.0.0;
        let last = self.node.raft.raft_log.last_index();
        self.node.mut_store().trim(applied);
        self.node.advance_apply_to(applied);
        // Raft appends the end of a joint configuration but does not send it until the next
        // heartbeat.
        if self.node.raft.raft_log.last_index() > last {
            self.node.raft.bcast_append();
        }
    }

    fn fetched(&mut self, contexts: Vec<GetEntriesContext>, frames: Vec<Frame>) {
        self.node.mut_store().note_lost(&frames, self.applied.0);
        let entries = frames.into_iter().map(entry::from_frame).collect();
        self.node.mut_store().set_fetched(entries);
        for context in contexts {
            self.node.on_entries_fetched(context);
        }
        self.node.mut_store().set_fetched(Vec::new());
    }

    /// Housekeeping that runs after every event.
    fn settle(&mut self) {
        self.resume_campaign();
        self.clock.observe(&mut self.node.raft);
        self.settle_lost_tails();
        let raft = &self.node.raft;
        if raft.state != StateRole::Leader {
            self.log_copy.clear();
            return;
        }
        let is_joint = !self.conf_state.voters_outgoing.is_empty();
        if is_joint && self.conf_state.auto_leave && !raft.has_pending_conf() {
            // Raft leaves automatically only if it was leader when the change was applied. A
            // rejected proposal is retried later.
            if self.propose_change(&ConfChangeV2::default()).is_ok() {
                tracing::debug!(
                    replica = self.replica.0,
                    "pushed the end of a joint configuration"
                );
            }
        } else if !is_joint && !raft.promotable() {
            let term = raft.term;
            self.node.raft.become_follower(term, raft::INVALID_ID);
        }
    }

    fn damaged(&self, bad: &BadEntry) -> Error {
        Error::Damaged {
            replica: self.replica,
            reason: bad.to_string(),
        }
    }
}
