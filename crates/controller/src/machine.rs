//! The controller's state machine.

mod assignment;
mod backup;
mod brokers;
mod cancelling;
mod draining;
mod erasure;
mod features;
mod group_configs;
mod limits;
mod moves;
mod policy;
mod recovery;
mod reports;
mod topics;
mod upkeep;

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use highwater_consensus::machine::{CommittedEntry, Decision, EntryKind, InvalidEntry, NewEntry};
use highwater_proto::{BrokerId, TopicId};
use highwater_storage::{LazySnapshot, RaftIndex};
use highwater_topic::TopicConfig;
use uuid::Uuid;

use super::balance::{Absence, Disks};
use super::command::{Command, Registration, Response};
use super::error::Error;
use super::event::{self, Event};
use super::image::new_cluster_id::retention_hold;
use super::image::{Broker, BrokerState, ClusterImage, FOUNDING_REPLICA, Topic};
use super::snapshot::{self, BadSnapshot};

pub(super) use assignment::new_partitions;
pub use limits::{Limits, default_replication_factor};
pub use moves::MOVES_UNDER_WAY;
pub use recovery::AWAY_AFTER;

/// Producer ids granted to a broker at a time. Those unused when it stops are lost, which is
/// harmless with 2^63 ids.
pub const PRODUCER_ID_BLOCK: u32 = 1_000;
/// Characters of a refused name that are repeated in the answer.
const SHOWN_CHARS: usize = 64;

/// The cluster: applied state, this term's proposals, and the rules.
///
/// Invariant: `projected` is `applied` with the events of `proposals`; it is there exactly when
/// there are proposals.
#[derive(Debug)]
pub struct ControllerMachine {
    applied: Arc<ClusterImage>,
    proposals: VecDeque<(RaftIndex, Vec<Event>)>,
    projected: Option<ClusterImage>,
    limits: Limits,
}

pub(super) type Decided = Result<Decision<Response>, Error>;

impl ControllerMachine {
    /// The machine whose applied state is `snapshot`; no bytes mean a cluster that begins.
    ///
    /// # Errors
    /// [`BadSnapshot`] when no known version wrote it.
    pub fn new(snapshot: &[u8], limits: Limits) -> Result<Self, BadSnapshot> {
        Ok(Self {
            applied: Arc::new(snapshot::decode(snapshot)?),
            proposals: VecDeque::new(),
            projected: None,
            limits,
        })
    }

    /// See [`Machine::restore`](highwater_consensus::machine::Machine::restore).
    ///
    /// # Errors
    /// [`BadSnapshot`] when no known version wrote it; the state stays.
    pub fn restore(&mut self, snapshot: &[u8]) -> Result<(), BadSnapshot> {
        *self = Self::new(snapshot, self.limits)?;
        Ok(())
    }

    /// The applied state, copied on write while it is shared.
    pub fn image(&self) -> &Arc<ClusterImage> {
        &self.applied
    }

    /// See [`Machine::decide`](highwater_consensus::machine::Machine::decide).
    ///
    /// # Errors
    /// Why the command is refused; nothing was written.
    pub fn decide(&self, command: Command) -> Decided {
        self.decide_within(command, &Disks::default())
    }

    fn decide_within(&self, command: Command, disks: &Disks) -> Decided {
        match command {
            Command::Within { disks, command } => self.decide_within(*command, &disks),
            Command::Found {
                cluster_id,
                feature_level,
                founder,
            } => self.found(cluster_id, feature_level, founder),
            _ if self.view().cluster_id().is_none() => Err(Error::NotFounded),
            Command::ChangeClusterId { cluster_id } => Ok(self.change_cluster_id(cluster_id)),
            Command::Fork { cluster_id } => Ok(self.fork(cluster_id)),
            Command::RegisterBroker(registration) => self.register_broker(registration),
            Command::RaiseFeatureLevel {
                level,
                capable_runs,
            } => self.raise_feature_level(level, &capable_runs),
            Command::CreateTopic(command) => self.create_topic(command, disks, Vec::new()),
            Command::AlterTopic(command) => self.alter_topic(command),
            Command::AlterGroupConfigs(command) => self.alter_group_configs(command),
            Command::AddPartitions(command) => self.add_partitions(&command, disks),
            Command::DeleteTopic(command) => self.delete_topic(&command),
            Command::CreateCoordinators {
                topic_id,
                count,
                avoid,
            } => self.create_coordinators(topic_id, count, &avoid, disks),
            Command::ReportDeletion { topic_id, broker } => {
                Ok(self.report_deletion(topic_id, broker))
            }
            Command::GrantProducerIds { broker } => self.grant_producer_ids(broker),
            Command::MoveReplicas(command) => self.move_replicas(&command),
            Command::SetReplicationFactor(command) => self.set_replication_factor(&command, disks),
            Command::ReplaceReplica {
                topic_id,
                partition,
                replica,
            } => self.replace_replica(topic_id, partition, replica),
            Command::CancelMoves(command) => self.cancel_moves(&command),
            Command::ReportMembers(report) => Ok(self.report_members(&report)),
            Command::ReportRemoval { replica, broker } => Ok(self.report_removal(replica, broker)),
            Command::RecoverPartition(command) => self.recover_partition(&command),
            Command::ReportRecovery(report) => Ok(self.report_recovery(&report)),
            Command::Decommission(command) => self.decommission(&command),
            Command::CancelDecommission { broker } => self.cancel_decommission(broker),
            Command::AllowReplacement {
                broker,
                avoid,
                validate_only,
            } => self.allow_replacement(broker, &avoid, validate_only),
            Command::ContinueMoves { avoid: down, dead } => {
                Ok(self.continue_moves(&Absence { down, dead }, disks))
            }
            Command::AlterPolicy {
                change,
                by,
                mask_key,
                expected_user,
            } => self.alter_policy(&change, by, &mask_key, &expected_user),
            Command::RemoveBroker { broker } => self.remove_broker(broker),
            Command::AlterClusterConfig { set, unset } => self.alter_cluster_config(set, unset),
            Command::SetMaintenance { broker, enabled } => self.set_maintenance(broker, enabled),
            Command::BindBucket { identity } => self.bind_bucket(identity),
            Command::Backup(command) => self.decide_backup(command, disks),
            Command::Erasure(command) => self.decide_erasure(command),
        }
    }

    /// The state including pending proposals.
    pub(super) fn view(&self) -> &ClusterImage {
        self.projected.as_ref().unwrap_or(&self.applied)
    }

    /// A response without a change. It waits until the proposals that it depends on are applied.
    pub(super) fn unchanged(&self, response: Response) -> Decision<Response> {
        let after = self.last_proposed();
        Decision::Answer { response, after }
    }

    /// The last entry that decisions take into account although it is not applied.
    pub(crate) fn last_proposed(&self) -> Option<RaftIndex> {
        self.proposals.back().map(|(index, _)| *index)
    }

    fn found(&self, cluster_id: Uuid, feature_level: u32, founder: Registration) -> Decided {
        let view = self.view();
        let mut events = Vec::new();
        match view.cluster_id() {
            None => events.push(Event::ClusterFounded {
                cluster_id,
                balances: true,
            }),
            Some(actual) if actual == cluster_id => {}
            Some(actual) => {
                return Err(Error::OtherCluster {
                    asked: cluster_id,
                    actual,
                });
            }
        }
        // An existing cluster keeps its level, so that a downgrade stays possible.
        if view.feature_level() == 0 {
            events.push(Event::FeatureLevelSet {
                level: feature_level,
            });
        }
        if view.brokers().len() == 0 {
            let founder = founder.with_replica(FOUNDING_REPLICA);
            events.push(Event::BrokerRegistered(founder));
        }
        if events.is_empty() {
            return Ok(self.unchanged(Response::Done));
        }
        Ok(propose(&events, Response::Done))
    }

    /// It may be asked for again after a crash.
    fn change_cluster_id(&self, cluster_id: Uuid) -> Decision<Response> {
        if self.view().cluster_id() == Some(cluster_id) {
            return self.unchanged(Response::Done);
        }
        let hold = Event::ClusterConfigAltered {
            set: retention_hold(),
            unset: Vec::new(),
        };
        propose(
            &[Event::ClusterSucceeded { cluster_id }, hold],
            Response::Done,
        )
    }

    fn grant_producer_ids(&self, broker: BrokerId) -> Decided {
        let view = self.view();
        if view.broker(broker).is_none() {
            return Err(Error::UnknownBroker { id: broker });
        }
        let (first, count) = (view.next.producer, PRODUCER_ID_BLOCK);
        if first.0.checked_add(i64::from(count)).is_none() {
            return Err(Error::ProducerIdsExhausted);
        }
        let granted = Event::ProducerIdsGranted {
            first,
            count,
            broker,
        };
        Ok(propose(&[granted], Response::ProducerIds { first, count }))
    }

    /// The topic of this name, which must have this id where one is given.
    fn find(&self, name: &str, id: Option<TopicId>) -> Result<&Arc<Topic>, Error> {
        check_found(self.view().topic_named(name), name, id)
    }

    /// The same, including internal topics.
    fn find_any(&self, name: &str, id: Option<TopicId>) -> Result<&Arc<Topic>, Error> {
        check_found(self.view().any_topic_named(name), name, id)
    }

    /// Whether a topic of `now` partitions may have `total`.
    pub(super) fn check_partitions(&self, now: u32, total: u32) -> Result<(), Error> {
        let invalid = |problem| {
            Err(Error::InvalidPartitions {
                asked: total,
                problem,
            })
        };
        let most = self.limits.max_partitions_per_topic;
        if total == 0 {
            return invalid("at least one is needed".to_owned());
        }
        if total <= now {
            return invalid(format!(
                "the topic has {now} already, and partitions cannot be taken away"
            ));
        }
        if total > most {
            return invalid(format!(
                "at most {most} are allowed (topics.max_partitions_per_topic)"
            ));
        }
        let asked = total - now;
        let room = self
            .limits
            .max_partitions
            .saturating_sub(self.view().partition_count());
        if usize::try_from(asked).is_ok_and(|asked| asked <= room) {
            return Ok(());
        }
        Err(Error::TooManyPartitions {
            asked,
            limit: self.limits.max_partitions,
        })
    }

    /// See [`Machine::proposed`](highwater_consensus::machine::Machine::proposed).
    pub fn proposed(&mut self, index: RaftIndex, entry: &NewEntry) {
        let events = event::decode(&entry.data).expect("decide proposes events of this version");
        let projected = self
            .projected
            .get_or_insert_with(|| self.applied.as_ref().clone());
        projected
            .apply(index, &events)
            .expect("decide proposes valid events");
        self.proposals.push_back((index, events));
    }

    /// See [`Machine::retract`](highwater_consensus::machine::Machine::retract).
    pub fn retract(&mut self, from: RaftIndex) {
        let before = self.proposals.len();
        while self
            .proposals
            .pop_back_if(|(index, _)| *index >= from)
            .is_some()
        {}
        if self.proposals.len() == before {
            return;
        }
        self.projected = None;
        if !self.proposals.is_empty() {
            let mut image = self.applied.as_ref().clone();
            for (index, events) in &self.proposals {
                image
                    .apply(*index, events)
                    .expect("they were valid without what followed them");
            }
            self.projected = Some(image);
        }
    }

    /// See [`Machine::apply`](highwater_consensus::machine::Machine::apply).
    ///
    /// # Errors [`InvalidEntry`] when no correct controller of a known version wrote the entry; the
    /// state is then unusable.
    pub fn apply(&mut self, entry: &CommittedEntry) -> Result<(), InvalidEntry> {
        let invalid = |reason| InvalidEntry {
            index: entry.index,
            reason,
        };
        if entry.kind != EntryKind::Events {
            return Err(invalid("the controller's log holds no records".to_owned()));
        }
        let events = event::decode(&entry.data).map_err(invalid)?;
        Arc::make_mut(&mut self.applied)
            .apply(entry.index, &events)
            .map_err(invalid)?;
        while self
            .proposals
            .pop_front_if(|(index, _)| *index <= entry.index)
            .is_some()
        {}
        if self.proposals.is_empty() {
            self.projected = None;
        }
        Ok(())
    }

    /// See [`Machine::snapshot`](highwater_consensus::machine::Machine::snapshot).
    pub fn snapshot(&self) -> Bytes {
        self.applied.snapshot()
    }

    /// See [`Machine::lazy_snapshot`](highwater_consensus::machine::Machine::lazy_snapshot).
    pub fn lazy_snapshot(&self) -> LazySnapshot {
        let image = Arc::clone(&self.applied);
        LazySnapshot::new(move || image.snapshot())
    }
}

pub(super) fn propose(events: &[Event], response: Response) -> Decision<Response> {
    let entry = NewEntry {
        kind: EntryKind::Events,
        data: event::encode(events),
    };
    Decision::Propose {
        entries: vec![entry],
        response,
    }
}

fn check_replication_factor(view: &ClusterImage, asked: u32) -> Result<(), Error> {
    let brokers = staying(view).count();
    if asked > 0 && usize::try_from(asked).is_ok_and(|asked| asked <= brokers) {
        return Ok(());
    }
    Err(Error::InvalidReplicationFactor { asked, brokers })
}

fn check_min_insync_replicas(config: &TopicConfig, replication_factor: u32) -> Result<(), Error> {
    let min_insync_replicas = config.min_insync_replicas;
    if min_insync_replicas <= replication_factor {
        return Ok(());
    }
    Err(Error::MinInsyncReplicas {
        min_insync_replicas,
        replication_factor,
    })
}

/// The result of a lookup by name, checked against the id if one is given.
fn check_found<'a>(
    found: Option<&'a Arc<Topic>>,
    name: &str,
    id: Option<TopicId>,
) -> Result<&'a Arc<Topic>, Error> {
    let Some(topic) = found else {
        let name = name.chars().take(SHOWN_CHARS).collect();
        return Err(Error::UnknownTopic { name });
    };
    match id {
        Some(asked) if asked != topic.id => Err(Error::OtherTopicId {
            name: topic.name.clone(),
            asked,
            actual: topic.id,
        }),
        _ => Ok(topic),
    }
}

/// The brokers that get replicas.
fn staying(view: &ClusterImage) -> impl Iterator<Item = &Arc<Broker>> {
    let stays = |broker: &&Arc<Broker>| broker.state == BrokerState::Active;
    view.brokers().filter(stays)
}

#[cfg(test)]
mod tests;
