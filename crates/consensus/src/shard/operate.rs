//! How a shard carries operations out.

use std::collections::HashSet;
use std::panic::{AssertUnwindSafe, catch_unwind};

use highwater_storage::{Log, RecoveredLog};

use super::{Shard, message_of};
use crate::log_copy::SourceRefusal;
use crate::machine::Machine;
use crate::registry::Slot;
use crate::replica::{GroupReplica, Start, TurnContext};
use crate::request::{FoundLog, ShardOperation, Started};
use crate::{Error, GroupId, ReplicaId};

impl<M: Machine> Shard<M> {
    /// Carries out one operation. If the requester is gone, the answer is discarded.
    #[expect(clippy::too_many_lines, reason = "one arm for each kind")]
    pub(super) fn operate(&mut self, operation: ShardOperation<M>, context: &mut TurnContext<'_>) {
        match operation {
            ShardOperation::Start {
                group,
                replica,
                origin,
                build,
                answer,
            } => {
                let start = Start {
                    group,
                    replica,
                    origin,
                    build,
                    config: self.config.clone(),
                    seed: (self.random)(),
                    now: context.now,
                };
                drop(answer.send(self.start(start, context)));
            }
            ShardOperation::Stop { group, answer } => {
                let slot = self.slot(group);
                let stopped = slot.map(|slot| self.quarantine(slot, &Error::Stopped));
                drop(answer.send(stopped));
            }
            ShardOperation::Unload {
                group,
                replica,
                answer,
            } => {
                let released = self.release(replica);
                drop(answer.send(released.ok_or(Error::UnknownGroup(group))));
            }
            ShardOperation::Detach {
                replica, answer, ..
            } => {
                if let Some(slot) = self.replicas.slot_of_replica(replica) {
                    self.quarantine(slot, &Error::Stopped);
                    self.replicas.detach(slot);
                }
                if answer.send(()).is_err() {
                    tracing::debug!(replica = replica.0, "the requester of the detach is gone");
                }
            }
            ShardOperation::Reattach {
                group,
                replica,
                answer,
            } => drop(answer.send(self.reattach(group, replica))),
            ShardOperation::Delete {
                replica,
                found,
                answer,
                ..
            } => {
                let found = found.and_then(|found| found.take());
                match self.remove(replica).or(found.map(|found| found.log)) {
                    Some(log) => {
                        self.store.delete_log(&mut context.turn, log);
                        self.deleting.push(answer);
                    }
                    None => drop(answer.send(Ok(()))),
                }
            }
            ShardOperation::SetLogConfig {
                group,
                max_segment_bytes,
                write_caching,
                answer,
            } => {
                let set = self.slot(group).and_then(|slot| {
                    self.set_log_config(slot, max_segment_bytes, write_caching, context)
                });
                drop(answer.send(set));
            }
            ShardOperation::Roll { group } => self.with_group(group, |replica| {
                replica.log_mut().into_iter().for_each(Log::roll);
                Ok(())
            }),
            ShardOperation::TrimAhead { replica, below } => {
                if let Some(slot) = self.replicas.slot_of_replica(replica) {
                    self.with(slot, |replica| {
                        replica.trim_ahead(below);
                        Ok(())
                    });
                }
            }
            ShardOperation::Evict { replica, below } => {
                if let Some(slot) = self.replicas.slot_of_replica(replica) {
                    self.with(slot, |replica| replica.evict(below, &mut context.turn));
                }
            }
            ShardOperation::ElectIfNeeded { group } => {
                self.with_group(group, GroupReplica::elect_if_needed);
            }
            ShardOperation::Campaign { group } => {
                self.with_group(group, GroupReplica::campaign_if_leaderless);
            }
            ShardOperation::ReadIndex { group, answer } => match self.slot(group) {
                Ok(slot) => self.with(slot, |replica| {
                    replica.read_index(answer);
                    Ok(())
                }),
                Err(error) => drop(answer.send(Err(error))),
            },
            ShardOperation::ChangeMembers {
                group,
                term,
                changes,
                answer,
            } => match self.slot(group) {
                Ok(slot) => self.with(slot, |replica| {
                    replica.change_members(term, &changes, answer)
                }),
                Err(error) => drop(answer.send(Err(error))),
            },
            ShardOperation::TransferLeader { group, to } => {
                self.with_group(group, |replica| replica.transfer_leader(to));
            }
            ShardOperation::TransferAway { group, answer } => {
                let slots = match group {
                    Some(group) => self.replicas.slot(group).into_iter().collect(),
                    None => self.replicas.slots(),
                };
                self.transfer_away(slots, answer);
            }
            ShardOperation::LeaderLost { group } => {
                self.with_group(group, GroupReplica::leader_lost)
            }
            ShardOperation::LeadersLost { replicas } => {
                self.with_members(&replicas, |replica| replica.members_lost(&replicas));
            }
            ShardOperation::MembersBack { replicas } => {
                self.with_members(&replicas, |replica| replica.members_back(&replicas));
            }
            ShardOperation::Capture { logs, answer } => self.begin_capture(&logs, answer),
            ShardOperation::Fail { replica, reason } => {
                if let Some(slot) = self.replicas.slot_of_replica(replica) {
                    self.quarantine(slot, &Error::LogFailed { replica, reason });
                }
            }
            ShardOperation::FileCreated { group } => self.with_group(group, |_| Ok(())),
            ShardOperation::Fetched(read) => {
                self.with_group(read.group, |replica| replica.fetched(read));
            }
            ShardOperation::Stage {
                group,
                replica,
                from,
                answer,
            } => match self.slot(group) {
                Ok(slot) => self.with(slot, |log_copied| {
                    drop(answer.send(log_copied.stage(replica, from)));
                    Ok(())
                }),
                Err(error) => drop(answer.send(Err(error))),
            },
            ShardOperation::Restore { replica, beginning } => {
                if let Some(slot) = self.replicas.slot_of_replica(replica) {
                    self.with(slot, |replica| replica.restore(*beginning));
                }
            }
            ShardOperation::Rewrite { replica, step } => {
                if let Some(slot) = self.replicas.slot_of_replica(replica) {
                    self.with(slot, |replica| replica.rewrite(step, &mut context.turn));
                }
            }
            ShardOperation::Repair { replica, step } => {
                if let Some(slot) = self.replicas.slot_of_replica(replica) {
                    self.with(slot, |replica| replica.repair(step, &mut context.turn));
                }
            }
            ShardOperation::LogCopied(pulled) => {
                self.with_group(pulled.pull.group, |replica| replica.pulled(pulled));
            }
            ShardOperation::Source {
                group,
                replica,
                to,
                upto,
                offloaded,
                answer,
            } => {
                let slot = self.replicas.slot(group);
                let asked = slot.and_then(|slot| self.replicas.get(slot));
                let source = asked.map(|asked| asked.source(replica, to, upto, offloaded));
                drop(answer.send(source.unwrap_or(Err(SourceRefusal::NotHere))));
            }
            ShardOperation::LogCopyProgress {
                group,
                to,
                progress,
            } => self.with_group(group, |replica| replica.log_copy_progressed(to, progress)),
            ShardOperation::LogCopyFailed { group, to } => {
                self.with_group(group, |replica| replica.log_copy_failed(to));
            }
            ShardOperation::Snapshot { group, answer } => {
                let replica = self
                    .replicas
                    .slot(group)
                    .and_then(|slot| self.replicas.get(slot));
                drop(answer.send(replica.and_then(GroupReplica::applied_state)));
            }
            ShardOperation::StateWithTail { group, answer } => {
                let slot = self.replicas.slot(group);
                let replica = slot.and_then(|slot| self.replicas.get(slot));
                drop(answer.send(replica.and_then(GroupReplica::state_with_tail)));
            }
            ShardOperation::Status { group, answer } => {
                drop(answer.send(self.status(group)));
            }
        }
    }

    fn start(&mut self, start: Start<M>, context: &mut TurnContext<'_>) -> Result<Started, Error> {
        if let Some(reason) = self.failure.clone() {
            return Err(Error::DirectoryFailed { reason });
        }
        let (group, replica) = (start.group, start.replica);
        if self.replicas.is_taken(group, replica) {
            return Err(Error::AlreadyStarted { group, replica });
        }
        let turn = &mut context.turn;
        let started = catch_unwind(AssertUnwindSafe(|| start.run(&self.store, turn)));
        let (started, reader) = started.unwrap_or_else(|panic| {
            Err(Error::Panicked {
                replica,
                reason: message_of(panic.as_ref()),
            })
        })?;
        let slot = self.replicas.insert(started);
        if self.is_stalled {
            self.with(slot, |replica| replica.disk_stalled(true));
        }
        // Committed entries are applied before the replica becomes visible.
        self.drive_one(slot, context);
        self.with(slot, |_| Ok(()));
        Ok(Started { reader })
    }

    /// Passes an event to every replica whose group includes one of `members`.
    fn with_members(
        &mut self,
        members: &HashSet<ReplicaId>,
        event: impl Fn(&mut GroupReplica<M>) -> Result<(), Error>,
    ) {
        for slot in self.replicas.slots() {
            let replica = self.replicas.get(slot);
            if replica.is_some_and(|replica| replica.has_member_in(members)) {
                self.with(slot, &event);
            }
        }
    }

    fn remove(&mut self, replica: ReplicaId) -> Option<Log> {
        let slot = self.replicas.slot_of_replica(replica)?;
        self.ticking.remove(&slot);
        let (log, released) = self.replicas.remove(slot)?.stop();
        self.released.merge(released);
        log
    }

    fn reattach(&mut self, group: GroupId, replica: ReplicaId) -> Result<Option<FoundLog>, Error> {
        let slot = self.replicas.slot_of_replica(replica);
        let slot = slot.ok_or(Error::UnknownGroup(group))?;
        if self
            .replicas
            .get(slot)
            .is_some_and(GroupReplica::is_stopped)
        {
            return Ok(self.release(replica));
        }
        if self.replicas.reattach(slot) {
            return Ok(None);
        }
        Err(Error::AlreadyStarted { group, replica })
    }

    fn release(&mut self, replica: ReplicaId) -> Option<FoundLog> {
        let slot = self.replicas.slot_of_replica(replica)?;
        let applied = self.replicas.get(slot)?.captured().encoded();
        let log = self.remove(replica)?;
        Some(FoundLog::new(RecoveredLog {
            damage: log.damage().cloned(),
            log,
            applied,
        }))
    }

    fn slot(&self, group: GroupId) -> Result<Slot, Error> {
        self.replicas.slot(group).ok_or(Error::UnknownGroup(group))
    }

    fn set_log_config(
        &mut self,
        slot: Slot,
        max_segment_bytes: u64,
        write_caching: bool,
        context: &mut TurnContext<'_>,
    ) -> Result<(), Error> {
        let Some(log) = self.replicas.get_mut(slot).and_then(GroupReplica::log_mut) else {
            return Ok(());
        };
        log.set_max_segment_bytes(max_segment_bytes);
        if log.write_caching() == write_caching {
            return Ok(());
        }
        match log.set_write_caching(&mut context.turn, write_caching) {
            Ok(()) => Ok(()),
            // What is wanted can be asked for again.
            Err(error) if error.is_retriable() => Err(error.into()),
            Err(error) => {
                let error = Error::from(error);
                self.quarantine(slot, &error);
                Err(error)
            }
        }
    }
}
