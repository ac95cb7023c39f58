//! The shell around a coordinator's rules that a shard runs: the clocks that a leader has, and
//! waking who waits for a group.

use std::collections::{BTreeSet, HashMap};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use highwater_consensus::machine::{
    CommittedEntry, Decision, Machine, NewEntry, Role, Timestamp, Unlawful,
};
use highwater_storage::RaftIndex;
use tokio::sync::Notify;

use super::command::{Command, ExpiredMember, Heartbeat, Presence, Response};
use super::error::Error;
use super::heard::{Heard, News};
use super::machine::{CoordinatorMachine, Limits};
use super::member::Seat;
use super::observed::{Observed, RemovedMember};
use super::sessions::Sessions;
use super::snapshot::BadSnapshot;

/// Removed members that a description of their group holds.
const MAX_REMOVED_SHOWN: usize = 20;

/// Who waits for which group, each under a number of its own.
type Watchers = HashMap<Arc<str>, Vec<(u64, Arc<Notify>)>>;

/// What others see of a coordinator's replica without asking its shard.
#[derive(Debug, Default)]
pub struct CoordinatorView {
    groups: AtomicUsize,
    members: AtomicUsize,
    next_watch: AtomicU64,
    watchers: Mutex<Watchers>,
    /// The groups, for who asks while nobody leads.
    ids: Mutex<BTreeSet<Arc<str>>>,
}

impl CoordinatorView {
    /// Number of groups.
    pub fn groups(&self) -> usize {
        self.groups.load(Ordering::Relaxed)
    }

    /// Number of members of all groups.
    pub fn members(&self) -> usize {
        self.members.load(Ordering::Relaxed)
    }

    /// The groups that are known here, also while nobody leads: what was decided last may be
    /// missing.
    pub fn ids(&self) -> Vec<String> {
        let ids = self.ids.lock().unwrap_or_else(PoisonError::into_inner);
        ids.iter().map(ToString::to_string).collect()
    }

    /// Takes over whether each of these groups is there.
    fn show_groups<'a>(&self, groups: impl Iterator<Item = (&'a Arc<str>, bool)>) {
        let mut ids = self.ids.lock().unwrap_or_else(PoisonError::into_inner);
        for (group, is_there) in groups {
            if !is_there {
                ids.remove(group);
            } else if !ids.contains(group) {
                ids.insert(Arc::clone(group));
            }
        }
    }

    /// Wakes who waits on the answer after each change of the group or of who coordinates it. What
    /// changed before the call does not wake.
    pub fn watch(self: &Arc<Self>, group: &Arc<str>) -> GroupWatch {
        let id = self.next_watch.fetch_add(1, Ordering::Relaxed);
        let changed = Arc::new(Notify::new());
        let mut watchers = self.watchers();
        let of_group = watchers.entry(Arc::clone(group)).or_default();
        of_group.push((id, Arc::clone(&changed)));
        drop(watchers);
        GroupWatch {
            id,
            group: Arc::clone(group),
            changed,
            view: Arc::clone(self),
        }
    }

    fn wake(&self, groups: &[Arc<str>]) {
        let watchers = self.watchers();
        for group in groups {
            for (_, watcher) in watchers.get(group).into_iter().flatten() {
                watcher.notify_one();
            }
        }
    }

    fn wake_all(&self) {
        for (_, watcher) in self.watchers().values().flatten() {
            watcher.notify_one();
        }
    }

    fn watchers(&self) -> MutexGuard<'_, Watchers> {
        // Nobody leaves the map half changed.
        self.watchers.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Somebody who waits for a change of a group.
#[derive(Debug)]
pub struct GroupWatch {
    id: u64,
    group: Arc<str>,
    changed: Arc<Notify>,
    view: Arc<CoordinatorView>,
}

impl GroupWatch {
    /// Waits until something changed since the last time, or since the watch began.
    pub async fn changed(&self) {
        self.changed.notified().await;
    }
}

impl Drop for GroupWatch {
    fn drop(&mut self) {
        let mut watchers = self.view.watchers();
        if let Some(of_group) = watchers.get_mut(&self.group) {
            of_group.retain(|(id, _)| *id != self.id);
            if of_group.is_empty() {
                watchers.remove(&self.group);
            }
        }
    }
}

/// A coordinator's machine, the clocks of its leader, and the view that it publishes.
#[derive(Debug)]
pub struct CoordinatorReplica {
    machine: CoordinatorMachine,
    /// Soft state of a leader: whatever happens to it, no more than a member's time is at stake.
    sessions: Sessions,
    /// Likewise; nothing at all is at stake here.
    observed: Observed,
    /// The clocks begin again with the next command that brings a time.
    must_restart: bool,
    /// Whether the time of day can be trusted, as the last tick said.
    trusts_clock: bool,
    changed: Vec<Arc<str>>,
    view: Arc<CoordinatorView>,
}

impl CoordinatorReplica {
    /// The replica whose applied state is `snapshot`.
    ///
    /// # Errors
    /// [`BadSnapshot`] when no known version wrote the snapshot.
    pub fn new(
        snapshot: &[u8],
        limits: Limits,
        view: Arc<CoordinatorView>,
    ) -> Result<Self, BadSnapshot> {
        let replica = Self {
            machine: CoordinatorMachine::new(snapshot, limits)?,
            sessions: Sessions::default(),
            observed: Observed::default(),
            must_restart: true,
            trusts_clock: false,
            changed: Vec::new(),
            view,
        };
        replica.show_all();
        Ok(replica)
    }

    /// Shows what a snapshot holds.
    fn show_all(&self) {
        self.show_counts();
        let ids = self.machine.applied_groups().cloned().collect();
        *self.view.ids.lock().unwrap_or_else(PoisonError::into_inner) = ids;
    }

    fn show_counts(&self) {
        let (groups, members) = self.machine.counts();
        self.view.groups.store(groups, Ordering::Relaxed);
        self.view.members.store(members, Ordering::Relaxed);
    }

    /// Clocks by which every member has its whole session from `at` on.
    fn new_clocks(&self, at: Duration) -> Sessions {
        let mut sessions = Sessions::default();
        for (group, member, session_timeout_ms) in self.machine.sessions() {
            let session = Duration::from_millis(u64::from(session_timeout_ms));
            sessions.heard(&group, &member, at, session, None);
        }
        sessions
    }

    /// Has the clocks begin again with a command that came at `at`, if that is due.
    fn restart_clocks(&self, at: Duration, heard: &mut Heard) {
        if self.must_restart {
            heard.note(News::ClocksRestart(at));
        }
    }

    fn heartbeat(
        &self,
        heartbeat: Box<Heartbeat>,
        now: Timestamp,
        heard: &mut Heard,
    ) -> Result<Decision<Response>, Error> {
        self.restart_clocks(heartbeat.at, heard);
        let (group, member) = (Arc::clone(&heartbeat.group), Arc::clone(&heartbeat.member));
        let (presence, at) = (heartbeat.presence, heartbeat.at);
        let paused = heartbeat.paused.clone();
        let decision = self.machine.decide(Command::Heartbeat(heartbeat), now)?;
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
            heard.note(News::Heard {
                group,
                member,
                at,
                session: millis(*session_timeout_ms),
                revoke_within: revoke_within_ms.map(millis),
                paused,
            });
        } else if presence == Presence::Leave {
            heard.note(News::Gone { group, member });
        }
        Ok(decision)
    }

    /// The time by which commits and departures are dated. What a clock in doubt dates is not older
    /// than what is dated already: a clock that is behind for a while must not have it expire once
    /// it is set right.
    fn dating(&self, now: Timestamp, trusts_clock: bool) -> Timestamp {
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
        self.restart_clocks(at, heard);
        let mut expired = Vec::new();
        if !self.must_restart {
            expired = self.sessions.expired(at);
            heard.note(News::LookedAt(at));
        }
        expired.retain(|expired| {
            let seat = self.machine.seat(&expired.group, &expired.member);
            let group = Arc::clone(&expired.group);
            heard.note(match seat {
                Some(seat) => News::Removed {
                    group,
                    member: removed(expired, seat, now),
                },
                None => News::Gone {
                    group,
                    member: Arc::clone(&expired.member),
                },
            });
            seat.is_some()
        });
        self.machine.decide(Command::Expire(expired), now)
    }

    /// A group with what only its coordinator's leader knows.
    fn describe(
        &self,
        group: Arc<str>,
        at: Duration,
        now: Timestamp,
        heard: &mut Heard,
    ) -> Result<Decision<Response>, Error> {
        self.restart_clocks(at, heard);
        let mut decision = self.machine.decide(Command::Describe { group, at }, now)?;
        let (Decision::Answer { response, .. } | Decision::Propose { response, .. }) =
            &mut decision;
        if let Response::Group(group) = response {
            let begun = self.must_restart.then(|| self.new_clocks(at));
            let sessions = begun.as_ref().unwrap_or(&self.sessions);
            for member in &mut group.members {
                member.clock = sessions.clock(&group.id, &member.id, at);
                if !self.must_restart {
                    let assigned = &member.assigned;
                    member.paused = self.observed.paused(&group.id, &member.id, at, assigned);
                }
            }
            let is_member = |id: &Arc<str>| group.members.iter().any(|member| member.id == *id);
            let removed = self.observed.removed(&group.id);
            let gone = removed.filter(|removed| !is_member(&removed.id));
            group.removed = gone.take(MAX_REMOVED_SHOWN).cloned().collect();
        }
        Ok(decision)
    }
}

/// A member that is about to be removed, as it is remembered.
fn removed(expired: &ExpiredMember, seat: &Seat, now: Timestamp) -> RemovedMember {
    RemovedMember {
        id: Arc::clone(&seat.member.id),
        instance: seat.member.instance.clone(),
        client_id: seat.member.client_id.clone(),
        expiry: expired.expiry,
        at_ms: now.0,
        had: seat.held.partitions().collect(),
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
        let dated = self.dating(now, self.trusts_clock);
        match command {
            Command::Heartbeat(heartbeat) => self.heartbeat(heartbeat, dated, heard),
            Command::Tick { at, trusts_clock } => {
                heard.note(News::ClockIsTrusted(trusts_clock));
                self.tick(at, self.dating(now, trusts_clock), heard)
            }
            Command::Describe { group, at } => self.describe(group, at, now, heard),
            Command::ExpireOffsets { .. } => self.machine.decide(command, now),
            command => self.machine.decide(command, dated),
        }
    }

    fn heard(&mut self, heard: Heard) {
        for news in heard.into_news() {
            match news {
                News::ClocksRestart(at) => {
                    self.must_restart = false;
                    self.sessions = self.new_clocks(at);
                    self.observed.forget_paused();
                }
                News::ClockIsTrusted(is_trusted) => self.trusts_clock = is_trusted,
                News::Heard {
                    group,
                    member,
                    at,
                    session,
                    revoke_within,
                    paused,
                } => {
                    self.sessions
                        .heard(&group, &member, at, session, revoke_within);
                    self.observed.heard(&group, &member, at, &paused);
                }
                News::LookedAt(at) => self.sessions.look_later(at),
                News::Gone { group, member } => {
                    self.sessions.forget(&group, &member);
                    self.observed.forget(&group, &member);
                }
                News::Removed { group, member } => self.observed.remove(&group, member),
            }
        }
    }

    fn proposed(&mut self, index: RaftIndex, entry: &NewEntry) {
        self.machine.proposed(index, entry);
    }

    fn retract(&mut self, from: RaftIndex) {
        self.machine.retract(from);
    }

    fn apply(&mut self, entry: &CommittedEntry) -> Result<(), Unlawful> {
        let changed = self.machine.apply(entry)?;
        self.changed.extend(changed);
        Ok(())
    }

    fn snapshot(&self) -> Bytes {
        self.machine.snapshot()
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), String> {
        self.machine
            .restore(snapshot)
            .map_err(|error| error.to_string())?;
        self.show_all();
        Ok(())
    }

    fn snapshot_replaces_log(&self) -> bool {
        true
    }

    fn role_changed(&mut self, role: Role) {
        let serves = matches!(role, Role::Leader { serving: true, .. });
        self.must_restart = true;
        self.trusts_clock = false;
        if !serves {
            self.sessions = Sessions::default();
            self.observed = Observed::default();
        }
        self.view.wake_all();
    }

    fn publish(&mut self) {
        if self.changed.is_empty() {
            return;
        }
        self.show_counts();
        let changed = std::mem::take(&mut self.changed);
        let machine = &self.machine;
        let groups = changed
            .iter()
            .map(|group| (group, machine.has_applied(group)));
        self.view.show_groups(groups);
        self.view.wake(&changed);
    }
}
