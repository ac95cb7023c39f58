//! Runs a coordinator's state machine on a shard thread, keeps the Raft leader's timers, and wakes
//! requests that wait for a group to change.

mod description;
mod holds;
mod pause;
mod share;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_consensus::machine::{
    CommittedEntry, Decision, InvalidEntry, Machine, NewEntry, Role, Timestamp,
};
use highwater_storage::{LazySnapshot, RaftIndex};

use self::description::removed_classic;
pub use self::pause::PAUSE_LIMIT;
use super::classic::deadlines::Deadlines;
use super::classic::group::{Change as ClassicChange, ClassicGroup};
use super::classic::{self, Action};
use super::command::{Command, Expiry, Heartbeat, HeartbeatKind, KafkaCommit, Response};
use super::error::Error;
use super::event::{Change, Event};
use super::group::Kind;
use super::heard::{Heard, SoftUpdate};
use super::leader_notes::LeaderNotes;
use super::machine::{CoordinatorMachine, Limits};
use super::published::CoordinatorView;
use super::sessions::Sessions;
use super::snapshot::BadSnapshot;
use super::transaction::Answer;

/// One Raft replica of a coordinator: the state machine, the timers that it keeps while it is the
/// leader, and the view that it publishes to other threads.
#[derive(Debug)]
pub struct CoordinatorReplica {
    machine: CoordinatorMachine,
    /// The members' timers. They are not replicated; losing them only delays timeouts.
    sessions: Sessions,
    /// The rebalance deadlines of classic groups, which are not replicated either.
    deadlines: Deadlines,
    /// The latest arrival time of a command, on the monotonic clock.
    time: Duration,
    /// Diagnostics for group descriptions.
    notes: LeaderNotes,
    /// Whether the next command that carries a time restarts the timers.
    must_restart: bool,
    /// Whether the wall clock can be trusted, according to the last tick.
    trusts_clock: bool,
    /// Since when commits of transactions wait for a point.
    paused_since: Option<Duration>,
    /// Groups that changed since the last publication.
    changed: Vec<Arc<str>>,
    /// The share groups among them.
    changed_share_groups: BTreeSet<Arc<str>>,
    /// The group ids and transaction keys whose watchers the next publication wakes.
    to_wake: Vec<Arc<str>>,
    view: Arc<CoordinatorView>,
}

impl CoordinatorReplica {
    /// Restores a replica from `snapshot`.
    ///
    /// # Errors
    /// [`BadSnapshot`] if the snapshot is malformed or of an unknown version.
    pub fn new(
        snapshot: &[u8],
        limits: Limits,
        view: Arc<CoordinatorView>,
    ) -> Result<Self, BadSnapshot> {
        let replica = Self {
            machine: CoordinatorMachine::new(snapshot, limits)?,
            sessions: Sessions::default(),
            deadlines: Deadlines::new(limits.initial_rebalance_delay_ms),
            time: Duration::ZERO,
            notes: LeaderNotes::default(),
            must_restart: true,
            trusts_clock: false,
            paused_since: None,
            changed: Vec::new(),
            changed_share_groups: BTreeSet::new(),
            to_wake: Vec::new(),
            view,
        };
        replica.publish_all();
        Ok(replica)
    }

    #[cfg(test)]
    pub(crate) fn set_limits(&mut self, limits: Limits) {
        self.machine.limits = limits;
    }

    /// Publishes the state loaded from a snapshot.
    fn publish_all(&self) {
        self.view
            .transactions
            .publish_all(self.machine.applied_transactions());
        self.view.publish_counts(self.machine.counts());
        self.view.publish_repair_id(self.machine.repair_id());
        self.view
            .publish_ids(self.machine.applied_groups().cloned().collect());
        let published = self.view.controls.groups();
        self.publish_controls(self.machine.applied_groups().chain(&published));
    }

    /// Updates the rebalance deadline of every classic group to match its phase.
    fn follow_rebalances(&mut self) {
        for (id, group) in self.machine.classic_groups() {
            self.deadlines.follow(id, Some(group), self.time);
        }
    }

    /// Timers that give every member a full session starting at `at`.
    fn fresh_sessions(&self, at: Duration) -> Sessions {
        let mut sessions = Sessions::default();
        for (group, member, session_timeout_ms) in self.machine.sessions() {
            let session = Duration::from_millis(u64::from(session_timeout_ms));
            sessions.heard(&group, &member, at, session, None);
        }
        sessions
    }

    /// Gives a session to each member whose removal was retracted after its session was forgotten.
    fn resume_sessions(&mut self) {
        for (group, member, session_timeout_ms) in self.machine.sessions() {
            if self.sessions.clock(&group, &member, self.time).is_none() {
                let session = Duration::from_millis(u64::from(session_timeout_ms));
                self.sessions
                    .heard(&group, &member, self.time, session, None);
            }
        }
    }

    /// Records a command's arrival time, and restarts the timers if needed.
    fn note_time(&self, at: Duration, heard: &mut Heard) {
        heard.note(SoftUpdate::Time(at));
        if self.must_restart {
            heard.note(SoftUpdate::TimersRestarted(at));
        }
    }

    fn heartbeat(
        &self,
        heartbeat: Heartbeat,
        now: Timestamp,
        heard: &mut Heard,
    ) -> Result<Decision<Response>, Error> {
        self.note_time(heartbeat.at, heard);
        let (group, member) = (Arc::clone(&heartbeat.group), Arc::clone(&heartbeat.member));
        let (presence, at) = (heartbeat.presence, heartbeat.at);
        let paused = heartbeat.paused.clone();
        let (decision, hold) = self.decide_under_hold(heartbeat, now)?;
        let response = match &decision {
            Decision::Propose { response, .. } | Decision::Answer { response, .. } => response,
        };
        if let Response::Member {
            session_timeout_ms,
            revoke_within_ms,
            ..
        } = response
        {
            let millis = |ms: u32| Duration::from_millis(u64::from(ms));
            heard.note(SoftUpdate::Heard {
                group,
                member,
                at,
                session: millis(*session_timeout_ms),
                revoke_within: revoke_within_ms.map(millis),
                paused,
                hold,
            });
        } else if presence == HeartbeatKind::Leave {
            heard.note(SoftUpdate::MemberLeft { group, member });
        } else if presence == HeartbeatKind::LeaveForAWhile {
            // It has nothing left to revoke. Its session ends when it would have.
            heard.note(renewal(&group, &member, at, 0));
        }
        Ok(decision)
    }

    fn classic_request(
        &self,
        request: Box<classic::Request>,
        now: Timestamp,
        heard: &mut Heard,
    ) -> Result<Decision<Response>, Error> {
        self.note_time(request.at, heard);
        let (group, at) = (&request.group, request.at);
        let renewal = match &request.action {
            Action::Join(join) => {
                let profile = &join.profile;
                Some(renewal(group, &profile.id, at, profile.session_timeout_ms))
            }
            action => action
                .sender()
                .and_then(|id| self.renewal_of(group, id, at)),
        };
        let decision = self.machine.decide(Command::Classic(request), now)?;
        if let Some(renewal) = renewal {
            heard.note(renewal);
        }
        Ok(decision)
    }

    fn kafka_commit(
        &self,
        commit: KafkaCommit,
        now: Timestamp,
        heard: &mut Heard,
    ) -> Result<Decision<Response>, Error> {
        self.note_time(commit.at, heard);
        let renewal = self.renewal_of(&commit.group, &commit.identity.member, commit.at);
        let decision = self.machine.decide(Command::KafkaCommit(commit), now)?;
        if let Some(renewal) = renewal {
            heard.note(renewal);
        }
        Ok(decision)
    }

    /// The renewal of a member's session, if it speaks the classic protocol.
    fn renewal_of(&self, group: &Arc<str>, member: &Arc<str>, at: Duration) -> Option<SoftUpdate> {
        let record = match self.machine.kind(group)? {
            Kind::Classic(classic) => {
                return Some(renewal(
                    group,
                    member,
                    at,
                    classic.session_timeout_ms(member)?,
                ));
            }
            Kind::Consumer(mixed) => mixed.record(member).filter(|it| it.member.is_classic())?,
            Kind::Share(_) => return None,
        };
        let mut update = renewal(group, member, at, record.member.session_timeout_ms);
        if let SoftUpdate::Heard { revoke_within, .. } = &mut update {
            let timeout = Duration::from_millis(record.member.rebalance_timeout_ms.into());
            *revoke_within = (!record.held.revoking.is_empty()).then_some(timeout);
        }
        Some(update)
    }

    /// Whether a group has a member, counting pending proposals. A conversion between the two
    /// protocols removes each member and adds it again, so a removal need not be final.
    fn has_member(&self, group: &str, member: &str) -> bool {
        match self.machine.kind(group) {
            Some(Kind::Consumer(group)) => group.record(member).is_some(),
            Some(Kind::Classic(group)) => group.session_timeout_ms(member).is_some(),
            Some(Kind::Share(_)) | None => false,
        }
    }

    /// The timestamp for offset commits and member removals. With an untrusted clock it is never
    /// earlier than the existing ones, so that correcting a slow clock does not expire offsets.
    fn event_time(&self, now: Timestamp, trusts_clock: bool) -> Timestamp {
        if trusts_clock {
            return now;
        }
        now.max(Timestamp(self.machine.latest_ms()))
    }

    fn tick(
        &self,
        at: Duration,
        now: Timestamp,
        heard: &mut Heard,
    ) -> Result<Decision<Response>, Error> {
        self.note_time(at, heard);
        let (mut members, mut rebalances) = (Vec::new(), Vec::new());
        if !self.must_restart {
            members = self.sessions.expired(at);
            rebalances = self.deadlines.due(at);
            heard.note(SoftUpdate::TimersChecked(at));
        }
        for id in &rebalances {
            heard.note(SoftUpdate::RebalanceTimedOut(Arc::clone(id)));
            let group = self.machine.classic_group(id);
            for profile in group.into_iter().flat_map(ClassicGroup::overdue) {
                heard.note(SoftUpdate::Removed {
                    group: Arc::clone(id),
                    member: removed_classic(profile, Expiry::Rebalance, now),
                });
            }
        }
        members.retain(|expired| self.note_expiry(expired, now, heard));
        self.machine.decide(
            Command::Expire {
                members,
                rebalances,
            },
            now,
        )
    }
}

fn renewal(
    group: &Arc<str>,
    member: &Arc<str>,
    at: Duration,
    session_timeout_ms: u32,
) -> SoftUpdate {
    SoftUpdate::Heard {
        group: Arc::clone(group),
        member: Arc::clone(member),
        at,
        session: Duration::from_millis(u64::from(session_timeout_ms)),
        revoke_within: None,
        paused: BTreeSet::new(),
        hold: None,
    }
}

impl Machine for CoordinatorReplica {
    type Command = Command;
    type Response = Response;
    type Error = Error;
    type Heard = Heard;

    fn decide(
        &self,
        command: Command,
        _next_index: RaftIndex,
        now: Timestamp,
        heard: &mut Heard,
    ) -> Result<Decision<Response>, Error> {
        let dated = self.event_time(now, self.trusts_clock);
        match command {
            Command::Heartbeat(heartbeat) => self.heartbeat(*heartbeat, dated, heard),
            Command::Tick { at, trusts_clock } => {
                heard.note(SoftUpdate::ClockIsTrusted(trusts_clock));
                self.tick(at, self.event_time(now, trusts_clock), heard)
            }
            Command::Describe { group, at, catalog } => {
                self.describe(group, at, catalog, now, heard)
            }
            Command::Classic(request) => self.classic_request(request, dated, heard),
            Command::Share(request) => self.share_request(request, dated, heard),
            Command::KafkaCommit(commit) => self.kafka_commit(commit, dated, heard),
            Command::Point(step) => Ok(self.point_step(step, dated, heard)),
            Command::Transaction(command) if self.must_wait(&command) => {
                Err(crate::transaction::Error::Concurrent.into())
            }
            Command::ExpireOffsets { .. } => self.machine.decide(command, now),
            command => self.machine.decide(command, dated),
        }
    }

    fn may_be_stale(outcome: Result<&Response, &Error>) -> bool {
        // These rely on the absence of state.
        matches!(
            outcome,
            Ok(Response::Transaction(
                Answer::Refused(_)
                    | Answer::Claimed(_)
                    | Answer::Traced(_)
                    | Answer::Transactions(_)
            ))
        )
    }

    fn heard(&mut self, heard: Heard) {
        for update in heard.into_updates() {
            match update {
                SoftUpdate::TimersRestarted(at) => {
                    self.must_restart = false;
                    self.sessions = self.fresh_sessions(at);
                    self.notes.forget_paused();
                    self.follow_rebalances();
                }
                SoftUpdate::Time(at) => {
                    self.time = self.time.max(at);
                    self.set_paused(self.paused_since);
                }
                SoftUpdate::Paused(since) => self.set_paused(since),
                // If no member has rejoined, the group is unchanged and gets a new deadline.
                SoftUpdate::RebalanceTimedOut(id) => {
                    let group = self.machine.classic_group(&id);
                    self.deadlines.restart(&id, group, self.time);
                }
                SoftUpdate::ClockIsTrusted(is_trusted) => self.trusts_clock = is_trusted,
                SoftUpdate::Heard {
                    group,
                    member,
                    at,
                    session,
                    revoke_within,
                    paused,
                    hold,
                } => {
                    self.sessions
                        .heard(&group, &member, at, session, revoke_within);
                    if let Some(hold) = hold {
                        self.sessions.set_hold(&group, &member, hold);
                    }
                    self.notes.heard(&group, &member, at, &paused);
                }
                SoftUpdate::TimersChecked(at) => self.sessions.reschedule_due(at),
                SoftUpdate::MemberLeft { group, member } => {
                    self.sessions.forget(&group, &member);
                    self.notes.forget(&group, &member);
                }
                SoftUpdate::Removed { group, member } => self.notes.remove(&group, member),
            }
        }
    }

    fn proposed(&mut self, index: RaftIndex, entry: &NewEntry) {
        self.machine.proposed(index, entry);
        // The next transaction need not wait until the completion is durable.
        for owner in self.machine.last_completed_owners() {
            self.view.wake(&[owner.watch_key()]);
        }
        for id in self.machine.last_proposed_groups() {
            let group = self.machine.classic_group(id);
            self.deadlines.follow(id, group, self.time);
        }
    }

    fn retract(&mut self, from: RaftIndex) {
        self.machine.retract(from);
        if !self.must_restart {
            self.resume_sessions();
            self.follow_rebalances();
        }
    }

    fn apply(&mut self, entry: &CommittedEntry) -> Result<(), InvalidEntry> {
        for event in self.machine.apply(entry)? {
            self.view
                .transactions
                .show(&event, self.machine.applied_transactions());
            let Event { group, change } = event;
            if let Change::Classic { change, .. } = &change
                && let ClassicChange::Removed(member) = change
                && !self.has_member(&group, member)
            {
                self.sessions.forget(&group, member);
            }
            if matches!(change, Change::Share { .. }) {
                self.changed_share_groups.insert(Arc::clone(&group));
            }
            if let Some(owner) = change.idle_owner() {
                self.to_wake.push(owner.watch_key());
            }
            if change.wakes_watchers() && self.to_wake.last() != Some(&group) {
                self.to_wake.push(Arc::clone(&group));
            }
            if self.changed.last() != Some(&group) {
                self.changed.push(group);
            }
        }
        Ok(())
    }

    fn snapshot(&self) -> Bytes {
        self.machine.snapshot()
    }

    fn lazy_snapshot(&self) -> LazySnapshot {
        self.machine.lazy_snapshot()
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), String> {
        self.machine
            .restore(snapshot)
            .map_err(|error| error.to_string())?;
        self.publish_all();
        Ok(())
    }

    fn events_after_recovery(&self) -> Vec<Bytes> {
        self.machine.entries_after_loss()
    }

    fn check(&self) -> Result<(), String> {
        self.machine.check()
    }

    fn snapshot_replaces_log(&self) -> bool {
        true
    }

    fn role_changed(&mut self, role: Role) {
        let serves = matches!(role, Role::Leader { serving: true, .. });
        self.must_restart = true;
        self.trusts_clock = false;
        self.paused_since = None;
        self.deadlines.clear();
        if !serves {
            self.sessions = Sessions::default();
            self.notes = LeaderNotes::default();
        }
        self.view.wake_all();
    }

    fn publish(&mut self) {
        if self.changed.is_empty() {
            return;
        }
        self.view.publish_counts(self.machine.counts());
        let changed = std::mem::take(&mut self.changed);
        let machine = &self.machine;
        let groups = changed
            .iter()
            .map(|group| (group, machine.has_applied(group)));
        self.view.publish_groups(groups);
        self.publish_controls(self.changed_share_groups.iter());
        self.changed_share_groups.clear();
        self.view.wake(&std::mem::take(&mut self.to_wake));
    }
}
