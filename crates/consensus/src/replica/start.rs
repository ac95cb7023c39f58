//! How a replica begins.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use highwater_storage::{
    AppliedState, Damage, HardState, Log, LogId, LogReader, RaftIndex, RecoveredLog, Store, Term,
    Turn,
};

use super::damage::resume;
use super::fetch::DiskReads;
use super::read::Reads;
use super::unclean_recovery::recover_as_sole_voter;
use super::{Captured, Consensus, GroupReplica, loss};
use crate::entry::{self, Committed};
use crate::group::Group;
use crate::machine::{Machine, Role, Timestamp};
use crate::request::{BuildMachine, FoundLog, LogSource};
use crate::waiters::Waiters;
use crate::{Config, Error, GroupId, ReplicaId};

/// What is needed to start a replica.
pub(crate) struct Start<M: Machine> {
    pub(crate) group: GroupId,
    pub(crate) replica: ReplicaId,
    pub(crate) origin: LogSource,
    pub(crate) build: BuildMachine<M>,
    pub(crate) config: Arc<Config>,
    /// For the jitter of elections.
    pub(crate) seed: u64,
    pub(crate) now: Timestamp,
}

impl<M: Machine> Start<M> {
    /// Creates or takes over the log, builds the machine, joins the group. Damage that it cannot
    /// continue with makes a quarantined replica, which readers can still use. What is known to be
    /// committed is applied by the first [`drive`](GroupReplica::drive).
    ///
    /// # Errors
    /// [`Error::Storage`] when the log cannot be created, [`Error::Members`], [`Error::Machine`]
    /// when the machine cannot be built.
    pub(crate) fn run(
        self,
        store: &Store,
        turn: &mut Turn,
    ) -> Result<(GroupReplica<M>, LogReader), Error> {
        let (found, recovery) = match &self.origin {
            LogSource::Recovered(found) => (Some(found.clone()), None),
            LogSource::UncleanRecovery { found, is_lossy } => {
                (Some(found.clone()), Some(*is_lossy))
            }
            LogSource::New { .. } => (None, None),
        };
        let (mut log, mut applied, damage) = open_log(self.replica, self.origin, store, turn)?;
        let reader = log.reader();
        let build = self.build;
        let built = catch_unwind(AssertUnwindSafe(|| build(reader.clone(), &applied)))
            .unwrap_or_else(|_| Err("building it panicked".to_owned()));
        let mut machine = match built {
            Ok(machine) => machine,
            Err(reason) => {
                give_back((log, applied, damage), found, store, turn);
                return Err(Error::Machine {
                    replica: self.replica,
                    reason,
                });
            }
        };
        machine.log_opened(log.log_start());
        let mut damage = damage.filter(|_| !resume(&machine, &mut log, &applied));
        if recovery.is_none() {
            damage = damage.or_else(|| loss::out_of_group(&log));
        }
        let damaged = |reason| Error::Damaged {
            replica: self.replica,
            reason,
        };
        let recovered = if recovery.is_some() && damage.is_none() {
            recover_as_sole_voter(&mut machine, &mut log, &applied, self.replica, turn).map(Some)
        } else {
            Ok(None)
        };
        let opened = match (&damage, recovered) {
            (Some(damage), _) => Err(Box::new((log, damaged(damage.reason.clone())))),
            (None, Err(Error::Storage(error))) if error.is_retriable() => {
                give_back((log, applied, None), found, store, turn);
                return Err(error.into());
            }
            (None, Err(error)) => Err(Box::new((log, error))),
            (None, Ok(recovered)) => {
                applied = recovered.unwrap_or(applied);
                loss::plan_skip(&machine, &mut log, recovery == Some(true), self.now);
                Group::open(
                    self.group,
                    self.replica,
                    self.config,
                    log,
                    &applied,
                    machine.snapshot_replaces_log(),
                    self.seed,
                )
            }
        };
        let consensus = match opened {
            Ok(group) => Consensus::Running(Box::new(group)),
            Err(failed) => quarantined(self.group, *failed),
        };
        let mut replica =
            GroupReplica::begin(self.group, self.replica, machine, consensus, applied);
        replica.show_first_state(damage.as_ref());
        Ok((replica, reader))
    }
}

fn quarantined(group: GroupId, (log, error): (Log, Error)) -> Consensus {
    tracing::error!(group = group.0, %error, "a replica is quarantined from the start");
    Consensus::Quarantined {
        log: Some(Box::new(log)),
        failure_kind: (&error).into(),
        reason: error.to_string(),
    }
}

/// Puts the log back if the replica fails to start.
fn give_back(
    (log, applied, damage): (Log, AppliedState, Option<Damage>),
    found: Option<FoundLog>,
    store: &Store,
    turn: &mut Turn,
) {
    match found {
        Some(found) => found.put_back(RecoveredLog {
            log,
            applied,
            damage,
        }),
        // It will never be captured, so it must not block checkpoints.
        None => store.delete_log(turn, log),
    }
}

impl<M: Machine> GroupReplica<M> {
    /// A replica that has done nothing yet; `captured` is the state that its machine was made from.
    fn begin(
        group_id: GroupId,
        id: ReplicaId,
        machine: M,
        consensus: Consensus,
        captured: AppliedState,
    ) -> Self {
        Self {
            group_id,
            id,
            log_start: machine.log_start(),
            captured: Captured::of(captured, &machine),
            machine,
            consensus,
            role: Role::Quarantined,
            serving_from: RaftIndex(0),
            queue: VecDeque::new(),
            waiters: Waiters::new(),
            reads: Reads::new(),
            change: None,
            unsubmitted: None,
            unsynced: VecDeque::new(),
            disk_reads: DiskReads::default(),
            log_copy: None,
            written_ahead: None,
            messages: VecDeque::new(),
            blocked: None,
            is_held_up: false,
            heard_commit: RaftIndex(0),
            is_unpublished: true,
            announced: (Term(0), Vec::new()),
            is_in_sync_stale: false,
            is_active: false,
        }
    }

    /// Tells readers the role with which the replica starts, and what a damaged one holds.
    fn show_first_state(&mut self, damage: Option<&Damage>) {
        if matches!(self.consensus, Consensus::Running(_)) {
            self.observe_role();
        } else {
            let is_whole = self.replay(damage);
            self.show_quarantine(!is_whole);
        }
    }

    /// Applies what a damaged log holds of the committed entries, up to its first hole, so that
    /// readers see it. Returns whether that is known to be all that the log ever held.
    fn replay(&mut self, damage: Option<&Damage>) -> bool {
        let Consensus::Quarantined { log: Some(log), .. } = &self.consensus else {
            return false;
        };
        let mut next = self.captured.index().next();
        let (commit, last) = (log.hard_state().commit, log.last_index());
        // What a sole voter has on its disk is committed, whether or not it noted that.
        let mut end = match self.captured.members().is_sole_voter(self.id) {
            true => last.next(),
            false => commit.min(last).next(),
        };
        for hole in damage.iter().flat_map(|damage| &damage.missing) {
            if hole.to > next {
                end = end.min(hole.from);
            }
        }
        for frame in log.frames(next..end) {
            let Ok(frame) = frame else {
                return false;
            };
            let index = frame.index;
            next = index.next();
            let applied = match entry::frame_to_committed(frame) {
                Ok(Committed::ForMachine(entry)) => self.machine.apply(&entry).is_ok(),
                Ok(Committed::NoOp) => true,
                Ok(Committed::MembersChanged) => end <= commit.next(),
                Ok(Committed::Lost {
                    base_offset,
                    offset_count,
                }) => (self.machine.apply_lost(index, base_offset, offset_count)).is_ok(),
                Err(_) => false,
            };
            if !applied {
                return false;
            }
        }
        next > last && log.lost_tail().is_none() && damage.is_none_or(|found| !found.unknown_tail)
    }
}

fn open_log(
    replica: ReplicaId,
    origin: LogSource,
    store: &Store,
    turn: &mut Turn,
) -> Result<(Log, AppliedState, Option<Damage>), Error> {
    match origin {
        LogSource::Recovered(found) | LogSource::UncleanRecovery { found, .. } => {
            let RecoveredLog {
                log,
                applied,
                damage,
            } = *found.take().ok_or(Error::LogTaken { replica })?;
            Ok((log, applied, damage))
        }
        LogSource::New {
            spec,
            members,
            snapshot,
            term,
        } => {
            let applied = AppliedState {
                conf_state: members.encode()?,
                snapshot,
                ..AppliedState::default()
            };
            let mut log = store.create_log(turn, LogId(replica.0), spec, applied.clone())?;
            if term > Term(0) {
                let hard_state = HardState {
                    term,
                    ..HardState::default()
                };
                log.advance_hard_state(turn, hard_state)?;
            }
            Ok((log, applied, None))
        }
    }
}
