//! How the events of the backup change the image.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_proto::{CollectTree as _, TopicId};
use uuid::Uuid;

use super::{ClusterImage, FIRST_PARTITION_GROUP, no_topic};
use crate::backup::{Backup, BackupEvent, Damage, HoldCause, KeptPoint, Succession};
use crate::feature::BACKUP_FEATURE_LEVEL;

impl ClusterImage {
    /// Points, holds and restores.
    pub fn backup(&self) -> &Backup {
        &self.backup
    }

    /// Whether a client's topic asks for the bucket. `by_default` holds for one that does not say.
    pub fn wants_bucket(&self, by_default: bool) -> bool {
        (self.client_topics()).any(|it| it.config.tiering.is_uploaded(by_default))
    }

    /// Whether the cluster has never had a topic or a coordinator, and was not restored.
    pub fn is_unused(&self) -> bool {
        self.next.group == FIRST_PARTITION_GROUP
    }

    fn backup_mut(&mut self) -> &mut Backup {
        Arc::make_mut(&mut self.backup)
    }

    pub(super) fn apply_to_backup(&mut self, event: &BackupEvent) -> Result<(), String> {
        match event {
            BackupEvent::PointRequested => self.backup_mut().is_requested = true,
            BackupEvent::PointBegun { tenure } => self.backup_mut().begin(*tenure),
            BackupEvent::PointKept { point, dropped } => self.keep_point(*point, dropped)?,
            BackupEvent::ClusterRestored(succession) => self.succeed(succession),
            BackupEvent::TopicRestored(restore) => {
                self.topic(restore.topic)
                    .ok_or_else(|| no_topic(restore.topic))?;
                let backup = self.backup_mut();
                backup.restores.insert(restore.topic, restore.clone());
                if restore.holds_retention {
                    backup.retention_holds.insert(restore.topic);
                }
            }
            BackupEvent::HoldReleased { adopted } => {
                let backup = self.backup_mut();
                (backup.hold, backup.is_requested) = (None, true);
                backup.retention_holds.clear();
                for (cluster, below) in adopted {
                    let known = backup.inherited.entry(*cluster).or_default();
                    *known = (*below).max(*known);
                    // The collector waits for a point above those.
                    backup.begun = backup.begun.max(*below);
                }
            }
            BackupEvent::DamageReported(damage) => self.backup_mut().note_damage(damage),
            BackupEvent::Reset { identity } => self.reset_backup(*identity),
            BackupEvent::Pruned { dropped, topics } => self.prune_backup(dropped, topics),
        }
        Ok(())
    }

    fn reset_backup(&mut self, identity: Uuid) {
        self.bucket = Some(identity);
        let partitions = self
            .topics()
            .filter(|it| !it.is_internal())
            .flat_map(|it| &it.partitions);
        let damage = Damage {
            points: self.backup.kept.iter().map(|it| it.id.number).collect(),
            groups: partitions.map(|it| it.group).collect_tree(),
            reads: true,
        };
        let backup = self.backup_mut();
        backup.abandon_point();
        backup.drop_points(&backup.dropped_by_reset());
        backup.note_damage(&damage);
    }

    /// The point that is under way may have captured the topics before they were deleted.
    fn prune_backup(&mut self, dropped: &[u64], topics: &BTreeSet<TopicId>) {
        let backup = self.backup_mut();
        backup.abandon_point();
        backup.drop_points(dropped);
        backup.prunings = backup.prunings.saturating_add(1);
        for topic in topics {
            backup.pruned_topics.insert(*topic, backup.begun);
        }
        if !topics.is_empty() {
            backup
                .damaged
                .extend(backup.kept.iter().map(|it| it.id.number));
        }
    }

    /// Whether pruning may give up the uploaded records of a topic: it is deleted, and no restore
    /// reads it.
    pub fn may_prune(&self, topic: TopicId) -> bool {
        let mut restores = self.backup.restores.values();
        self.topic(topic).is_none() && restores.all(|restore| restore.source != topic)
    }

    /// An exact point shows that a majority of each restored group has begun. From then on its
    /// replicas get their log from the leader, and none founds the group.
    fn keep_point(&mut self, point: KeptPoint, dropped: &[u64]) -> Result<(), String> {
        let backup = self.backup_mut();
        if (backup.kept.last()).is_some_and(|last| last.id.number >= point.id.number) {
            return Err(format!("{} is kept out of order", point.id));
        }
        backup.keep(point, dropped);
        let ended = (backup.restores).extract_if(.., |_, restore| {
            point.is_exact && restore.since < point.id.number
        });
        for (topic, restore) in Vec::from_iter(ended) {
            self.change_topic(topic, |topic| {
                let restored = topic
                    .partitions
                    .iter_mut()
                    .take(restore.partitions as usize);
                restored.for_each(|partition| partition.founders.clear());
            })?;
        }
        Ok(())
    }

    /// The points that the cluster has taken of its own emptiness are dropped.
    fn succeed(&mut self, succession: &Succession) {
        self.bucket.get_or_insert(succession.bucket);
        self.next.group = self.next.group.max(succession.next_group);
        self.next.producer = self.next.producer.max(succession.next_producer);
        let backup = self.backup_mut();
        // No point that is under way is kept.
        backup.begun = (backup.begun.saturating_add(1)).max(succession.point.id.number);
        backup.kept = vec![succession.point];
        backup.damaged.clear();
        backup.pruned_topics.clear();
        for origin in &succession.origins {
            backup.inherited.entry(*origin).or_default();
        }
        backup.hold(match succession.is_trial {
            true => HoldCause::Trial,
            false => HoldCause::Restore,
        });
    }

    /// A log may have gone back, so the last points may have records that no replica has.
    pub(super) fn hold_after_recovery(&mut self) {
        if !self.backup.kept.is_empty() {
            self.backup_mut().hold(HoldCause::Recovery);
        }
    }

    /// The cluster is about to rise to a feature level.
    pub(super) fn hold_before_level(&mut self, level: u32) {
        let gains_collector =
            self.feature_level < BACKUP_FEATURE_LEVEL && level >= BACKUP_FEATURE_LEVEL;
        if gains_collector && self.bucket.is_some() {
            self.backup_mut().hold(HoldCause::Upgrade);
        }
    }

    /// The cluster is about to change its id. It keeps the objects of the present one.
    pub(super) fn hold_before_new_id(&mut self) {
        let has_points = self.bucket.is_some() && self.feature_level >= BACKUP_FEATURE_LEVEL;
        if let Some(old) = self.cluster_id.filter(|_| has_points) {
            let backup = self.backup_mut();
            backup.inherited.entry(old).or_default();
            backup.hold(HoldCause::NewClusterId);
        }
    }

    pub(super) fn forget_restore(&mut self, topic: TopicId) {
        if self.backup.restores.contains_key(&topic) {
            self.backup_mut().restores.remove(&topic);
        }
        if self.backup.retention_holds.contains(&topic) {
            self.backup_mut().retention_holds.remove(&topic);
        }
    }
}
