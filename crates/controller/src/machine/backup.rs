//! The rules for points, restores and holds.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_proto::TopicId;
use highwater_storage::RaftIndex;
use uuid::Uuid;

use super::{
    ControllerMachine, Decided, check_replication_factor, erasure, new_partitions, propose, staying,
};
use crate::backup::{
    BackupCommand, BackupEvent, KeptPoint, RestoreCluster, RestoreTopic, Succession, TopicRestore,
};
use crate::balance::Disks;
use crate::command::{CreateTopic, RecoverPartition, Response};
use crate::coordinators::REPLICATION_FACTOR;
use crate::error::Error;
use crate::event::Event;
use crate::feature::Feature;
use crate::image::{ClusterImage, Topic};
use crate::name::SCHEMAS_TOPIC_ID;

impl ControllerMachine {
    pub(super) fn decide_backup(&self, command: BackupCommand, disks: &Disks) -> Decided {
        if !matches!(
            command,
            BackupCommand::RestoreCluster(_) | BackupCommand::RestoreTopic(_)
        ) {
            self.view().check_not_trial()?;
        }
        let event = match command {
            BackupCommand::RestoreCluster(restore) => return self.restore_cluster(&restore, disks),
            BackupCommand::RestoreTopic(restore) => return self.restore_topic(restore, disks),
            BackupCommand::RequestPoint if self.view().backup().is_requested => {
                return Ok(self.unchanged(Response::Done));
            }
            BackupCommand::RequestPoint => BackupEvent::PointRequested,
            BackupCommand::BeginPoint { tenure } => BackupEvent::PointBegun { tenure },
            BackupCommand::KeepPoint { point, window } => self.keep_point(point, window)?,
            BackupCommand::Release { adopted } => self.release(adopted)?,
            BackupCommand::ReportDamage(damage) => BackupEvent::DamageReported(damage),
            BackupCommand::Reset { identity } => BackupEvent::Reset { identity },
            BackupCommand::Prune { topics } => self.prune(topics)?,
        };
        self.view().check_feature_level(event.feature_level())?;
        Ok(propose(&[Event::Backup(event)], Response::Done))
    }

    /// A point names objects of the one before. Only that of the last one begun is sure to be kept.
    fn keep_point(&self, mut point: KeptPoint, window: u64) -> Result<BackupEvent, Error> {
        let backup = self.view().backup();
        let id = point.id;
        if id.number != backup.begun || backup.point(id.number).is_some() || !backup.owns(id) {
            return refuse(format!("{id} was overtaken by a later one"));
        }
        point.is_extra &= self.view().has_feature(Feature::SafeDefaults);
        let (point, mut dropped) = backup.keeping(point, window);
        dropped.extend(erasure::dropped_for(self.view(), &point));
        dropped.sort_unstable();
        dropped.dedup();
        Ok(BackupEvent::PointKept { point, dropped })
    }

    fn prune(&self, mut topics: BTreeSet<TopicId>) -> Result<BackupEvent, Error> {
        let view = self.view();
        view.check_prunable()?;
        topics.retain(|topic| view.may_prune(*topic));
        let dropped = view.backup().prunable();
        Ok(BackupEvent::Pruned { dropped, topics })
    }

    /// An exact point must show what the logs name after the hold began.
    fn release(&self, adopted: BTreeMap<Uuid, u64>) -> Result<BackupEvent, Error> {
        let backup = self.view().backup();
        let exact = backup.newest_exact().map(|it| it.id.number);
        match &backup.hold {
            Some(hold) if exact <= Some(hold.since) => refuse(
                "no consistent restore point was taken since the deletion freeze began: every \
                 partition needs a leader",
            ),
            _ => Ok(BackupEvent::HoldReleased { adopted }),
        }
    }

    fn restore_topic(&self, command: RestoreTopic, disks: &Disks) -> Decided {
        let backup = self.view().backup();
        let Some(point) = backup.point(command.point) else {
            return refuse(format!("restore point {} is no longer kept", command.point));
        };
        if backup.pruned_topics.contains_key(&command.source) {
            return refuse("highwater remote prune has given up the records of that topic");
        }
        let joining = erasure::join(self.view(), &command, point.time_ms);
        let restore = TopicRestore {
            topic: command.topic_id,
            source: command.source,
            partitions: command.partitions,
            point: command.point,
            since: backup.begun,
            with_groups: command.with_groups,
            holds_retention: command.holds_retention,
            later: command.later,
            started_ms: command.started_ms,
        };
        let create = CreateTopic {
            topic_id: command.topic_id,
            name: command.name,
            partitions: Some(command.partitions),
            replication_factor: Some(command.replication_factor),
            assignments: Vec::new(),
            configs: command.configs,
            avoid: command.avoid,
            validate_only: command.validate_only,
        };
        let restored = BackupEvent::TopicRestored(restore);
        self.view().check_feature_level(restored.feature_level())?;
        let mut following = vec![Event::Backup(restored)];
        following.extend(joining);
        self.create_topic(create, disks, following)
    }

    /// All is one entry, so no crash leaves a part of it.
    fn restore_cluster(&self, command: &RestoreCluster, disks: &Disks) -> Decided {
        let old = ClusterImage::decode(&command.image).or_else(|bad| refuse(bad.to_string()))?;
        if let Some(topic) = self.view().topics().next() {
            let what = match topic.is_internal() {
                true => "been asked for a group or a transaction".to_owned(),
                false => format!("the topic `{}`", topic.name),
            };
            return refuse(format!(
                "only an empty cluster can be restored, and this one has {what}. Start new \
                 brokers with empty data directories and the same remote.url, or restore a single \
                 topic of this cluster with --topic"
            ));
        }
        let own_id = self.view().cluster_id().unwrap_or_default();
        let succession = succession(&old, own_id, command)?;
        let mut events = vec![Event::Backup(BackupEvent::ClusterRestored(succession))];
        events.extend(self.settings_of(&old, command));
        let erasures = erasure::take_over(self.view(), &old, &command.erasures);
        if !erasures.is_empty() {
            self.view()
                .check_feature_level(Feature::SafeDefaults.level())?;
        }
        events.extend(erasures);
        let mut image = self.view().clone();
        let apply = |image: &mut ClusterImage, events: &[Event]| {
            image.apply(RaftIndex(0), events).or_else(refuse)
        };
        apply(&mut image, &events)?;
        let count = u32::try_from(old.partition_count()).unwrap_or(u32::MAX);
        if old.partition_count() > self.limits.max_partitions {
            let (asked, limit) = (count, self.limits.max_partitions);
            return Err(Error::TooManyPartitions { asked, limit });
        }
        for topic in old.topics() {
            let restored = restored_topic(&image, topic, command, disks)?;
            apply(&mut image, &restored)?;
            events.extend(restored);
        }
        if command.validate_only {
            return Ok(self.unchanged(Response::Done));
        }
        Ok(propose(&events, Response::Done))
    }

    /// Users, rules, quotas, and the configuration of brokers and groups. What the new cluster has
    /// stays: its administrator goes on with the password that they know.
    fn settings_of(&self, old: &ClusterImage, command: &RestoreCluster) -> Vec<Event> {
        let (view, mut delta) = (self.view(), Box::new(old.policy().snapshot()));
        (delta.users).retain(|user| view.policy().user(&user.name).is_none());
        let by = command.by.clone();
        let policy = (!delta.is_empty()).then_some(Event::PolicyChanged { delta, by });
        let mut set = old.cluster_config().as_ref().clone();
        set.retain(|key, _| !view.cluster_config().contains_key(key));
        let unset = Vec::new();
        let config = (!set.is_empty()).then_some(Event::ClusterConfigAltered { set, unset });
        let groups = (old.group_configs.iter())
            .filter(|(group, _)| view.group_configs.overrides(group).is_none())
            .map(|(group, overrides)| Event::GroupConfigsSet {
                group: group.clone(),
                overrides: overrides.clone(),
            });
        policy.into_iter().chain(config).chain(groups).collect()
    }
}

impl ClusterImage {
    /// A recovery from a replica that waits for its seed would lose all that the point has. Only a
    /// coordinator, which cannot be deleted, has no other way out.
    pub(super) fn check_seeded(
        &self,
        topic: &Topic,
        asked: &RecoverPartition,
    ) -> Result<(), String> {
        let is_restored = self
            .backup()
            .restore_of(topic.id, asked.partition)
            .is_some();
        if is_restored && asked.log_end_offset == 0 && !topic.is_internal() {
            let problem = "it is being restored, and this replica has nothing yet: wait for the \
                           restore, or delete the topic and restore it again";
            return Err(problem.to_owned());
        }
        Ok(())
    }

    /// Checks that garbage collection could delete what pruning gives up.
    ///
    /// # Errors
    /// [`Error::Backup`] says why it could not.
    pub fn check_prunable(&self) -> Result<(), Error> {
        if self.backup().hold.is_some() {
            return refuse(
                "nothing is deleted from the bucket during a deletion freeze: highwater cluster \
                 health says how to end it",
            );
        }
        if self.backup().newest_exact().is_none() {
            return refuse(
                "without a consistent restore point it is not known which objects are needed. \
                 Enlarge the bucket, or give the brokers another one and run highwater remote \
                 reset",
            );
        }
        Ok(())
    }

    /// Checks that the cluster may take points, and end its hold.
    ///
    /// # Errors
    /// [`Error::Backup`] in a trial restore.
    pub fn check_not_trial(&self) -> Result<(), Error> {
        match self.backup().is_trial() {
            true => refuse(
                "the cluster is a trial restore, which leaves the bucket as it is and cannot be \
                 released: stop it after the drill",
            ),
            false => Ok(()),
        }
    }
}

fn succession(
    old: &ClusterImage,
    own_id: Uuid,
    command: &RestoreCluster,
) -> Result<Succession, Error> {
    let (Some(bucket), Ok(next)) = (old.bucket(), old.next.far_beyond(own_id)) else {
        return refuse("the restore point's image is not that of a cluster with a bucket");
    };
    let inherited = old.backup().inherited.keys().copied();
    Ok(Succession {
        point: command.point,
        origins: inherited.chain([command.point.id.cluster]).collect(),
        bucket,
        next_group: next.group,
        next_producer: next.producer,
        is_trial: command.is_trial,
    })
}

/// The events that give a topic of the point its place in `image`.
fn restored_topic(
    image: &ClusterImage,
    old: &Topic,
    command: &RestoreCluster,
    disks: &Disks,
) -> Result<[Event; 2], Error> {
    let brokers = staying(image).count();
    let within = |most: usize| u32::try_from(most.min(brokers)).unwrap_or(u32::MAX);
    let asked = (old.replication_factor).min(command.max_replicas.unwrap_or(u32::MAX));
    // The brokers' own topics grow by themselves when brokers join.
    let factor = match old.is_internal() || old.id == SCHEMAS_TOPIC_ID {
        true => within(REPLICATION_FACTOR),
        false if command.is_trial => within(asked as usize),
        false => asked,
    };
    if check_replication_factor(image, factor).is_err() {
        return refuse(format!(
            "topic `{}` has {factor} replicas, and the cluster has {brokers} brokers: wait for \
             more to join, or restore it with fewer replicas",
            old.name
        ));
    }
    let partitions = u32::try_from(old.partitions.len()).unwrap_or(u32::MAX);
    let topic = Topic {
        id: old.id,
        name: old.name.clone(),
        replication_factor: factor,
        partitions: new_partitions(image, partitions, factor, &command.avoid, disks),
        overrides: old.overrides.clone(),
        config: Topic::config_of(&old.overrides, factor),
    };
    let restore = TopicRestore {
        topic: old.id,
        source: old.id,
        partitions,
        point: command.point.id.number,
        since: image.backup().begun,
        with_groups: false,
        holds_retention: false,
        later: Vec::new(),
        started_ms: image
            .has_feature(crate::Feature::SafeDefaults)
            .then_some(command.by.at_ms),
    };
    Ok([
        Event::TopicCreated(Arc::new(topic)),
        Event::Backup(BackupEvent::TopicRestored(restore)),
    ])
}

fn refuse<T>(problem: impl Into<String>) -> Result<T, Error> {
    let problem = problem.into();
    Err(Error::Backup { problem })
}
