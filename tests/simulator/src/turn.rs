//! One turn of a broker's shard, and what the world does with all that came out of it.

use highwater_consensus::{PeerMessage, ReplicaId};
use highwater_partition::PartitionRole;

use super::bug::Bug;
use super::caching::CACHED_GROUP;
use super::clones::Origin;
use super::counts::Counter;
use super::plan::NodeId;
use super::process::Turned;
use super::replica_repair;
use super::violation::{Check, Checked, broken};
use super::world::{Event, World};

impl World {
    /// Lets the shard have a turn soon, together with what comes until then.
    pub(super) fn plan_turn(&mut self, id: NodeId) {
        let node = &mut self.nodes[id.0];
        let Some(process) = &mut node.process else {
            return;
        };
        if !std::mem::replace(&mut process.is_turn_planned, true) {
            let soon = self.jitter.within(5..=60);
            self.schedule.after(soon, Event::Turn(id, node.life));
        }
    }

    pub(super) fn turn(&mut self, id: NodeId) -> Checked {
        let now = self.now();
        let node = &mut self.nodes[id.0];
        let clock = node.clock(now);
        let Some(process) = &mut node.process else {
            return Ok(());
        };
        let Turned {
            report,
            mut answers,
            notes,
            failed_starts,
        } = process.turn(clock);
        let mut hosted = process.hosted().values();
        let leads = hosted.any(|hosted| hosted.shared.role().is_serving());
        node.disk.activate(Bug::LeaderCountsItself, leads);
        let is_syncing = process.sync.is_some();
        let wants_checkpoint = process.wants_checkpoint();
        if let Some((replica, reason)) = failed_starts.first()
            && node.is_full
        {
            // Its next process tries again.
            node.is_excused = true;
            self.trace.note(
                now,
                format_args!("{id} has no room for replica {}: {reason}", replica.0),
            );
        } else if let Some((replica, reason)) = failed_starts.first()
            && !node.is_excused
        {
            let detail = format!("{id} cannot start replica {}: {reason}", replica.0);
            return broken(Check::HealthyReplicasGoOn, detail);
        }
        self.counts += notes.counts;
        for state in notes.states {
            let is_compared = self.witness.applied(state)?;
            self.counts.add(Counter::ComparedStates, is_compared.into());
        }
        self.plant_in_answers(&mut answers, notes.early);
        self.look_at_replicas(id)?;
        self.check_ages(id)?;
        for message in report.messages {
            self.send(id, message)?;
        }
        for read in report.disk_reads {
            self.begin_disk_read(id, read);
        }
        for file in report.new_files {
            self.begin_new_file(id, file);
        }
        for pull in report.pulls {
            self.begin_pull(id, pull);
        }
        for (tag, outcome) in answers {
            self.caching.answered(tag, &outcome)?;
            self.answered(id, tag, outcome)?;
        }
        if report.needs_sync && !is_syncing {
            self.begin_sync(id)?;
        }
        if report.has_more {
            self.plan_turn(id);
        }
        if wants_checkpoint {
            self.plan_checkpoint(id);
        }
        Ok(())
    }

    /// What the replicas of a broker show after a turn.
    fn look_at_replicas(&mut self, id: NodeId) -> Checked {
        let node = &self.nodes[id.0];
        let Some(process) = &node.process else {
            return Ok(());
        };
        let mut news = Vec::new();
        for (group, hosted) in process.hosted() {
            let shared = &hosted.shared;
            match shared.role() {
                PartitionRole::Serving { term } => {
                    if self.witness.leads(*group, term, hosted.replica)? {
                        news.push((*group, hosted.replica, term));
                    }
                    let marks = (shared.high_watermark(), shared.log_start());
                    self.witness.showed(*group, term, marks)?;
                }
                PartitionRole::Opening { term } => {
                    if self.witness.leads(*group, term, hosted.replica)? {
                        news.push((*group, hosted.replica, term));
                    }
                }
                PartitionRole::Quarantined if !node.is_excused => {
                    let status = process.shard.status(*group);
                    let failure = status.and_then(|status| status.failure);
                    if self.damaged.contains(&hosted.replica)
                        && failure.as_ref().is_some_and(replica_repair::is_of_damage)
                    {
                        continue;
                    }
                    let reason = failure.map_or_else(String::new, |failure| failure.reason);
                    return broken(
                        Check::HealthyReplicasGoOn,
                        format!("{id} quarantined replica {}: {reason}", hosted.replica.0),
                    );
                }
                PartitionRole::Following { .. } | PartitionRole::Quarantined => {}
            }
        }
        for (group, replica, term) in news {
            self.note(format_args!(
                "{id} group {} replica {} leads term {term}",
                group.0, replica.0
            ));
            if group == CACHED_GROUP {
                self.check_cached_leader(id, term)?;
            }
        }
        Ok(())
    }

    fn send(&mut self, from: NodeId, mut message: PeerMessage) -> Checked {
        self.witness.said(&message)?;
        let Some(to) = self.node_of(message.to()) else {
            return Ok(());
        };
        let raft = &message.message;
        self.trace.note(
            self.schedule.now(),
            format_args!(
                "{from} says {:?} {}->{} term {} at {}/{} commit {} +{}{}",
                raft.get_msg_type(),
                raft.from,
                raft.to,
                raft.term,
                raft.index,
                raft.log_term,
                raft.commit,
                raft.entries.len(),
                if raft.reject { " no" } else { "" }
            ),
        );
        self.keep_for_backlog(from, &message);
        self.plant_in_message(to, &mut message);
        self.transmit(self.origin(from), to, &message);
        Ok(())
    }

    /// Hands a message to the network.
    pub(super) fn transmit(&mut self, from: Origin, to: NodeId, message: &PeerMessage) {
        for delay in self.network.delays(from.node, to) {
            let copy = Box::new(message.clone());
            self.schedule.after(delay, Event::Deliver(to, from, copy));
        }
    }

    /// The broker of a replica.
    pub(super) fn node_of(&self, replica: ReplicaId) -> Option<NodeId> {
        let placed = self.placed.iter().find(|placed| placed.replica == replica);
        let node = placed.map(|placed| placed.node);
        node.or_else(|| self.management.node_of(replica))
    }
}
