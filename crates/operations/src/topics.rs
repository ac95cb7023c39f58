//! Topic operations. The controller decides, and this broker responds once it has applied the
//! decision.

mod configs;
mod describe;
mod skip;
mod subject_strategies;
mod trim;
mod unknown_outcome;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

pub use configs::{ConfigEdit, ConfigEdits};
use highwater_cluster::{ControllerClient, Evictions, Partitions, unexpected};
use highwater_config::Config;
use highwater_controller::{
    self as controller, AddPartitions, AlterTopic, ClusterImage, Command, CreateTopic, DeleteTopic,
};
use highwater_machines::{unknown_topic, unknown_topic_id};
use highwater_net::access::{Caller, Permission, QuotaKind, Resource};
use highwater_net::audit::{Event, audited};
use highwater_net::health::Health;
use highwater_proto::description::FinalBackup;
use highwater_proto::task::join_all;
use highwater_proto::{ApiError, BrokerId, TopicId, boxed};
use highwater_topic::TopicConfig;
use highwater_topic::config_keys::{Configuration, Overrides};
use tokio::sync::watch;
use tokio::time::Instant;
use tracing::{info, warn};
use uuid::Uuid;

use self::unknown_outcome::create_with_retries;
use super::backups::Backups;
use super::confirmation::{confirm, confirm_by};
use super::limits::within;
use super::ownership::Ownership;

/// Makes, changes, describes and deletes topics.
#[derive(Clone)]
pub struct Topics {
    pub backups: Backups,
    pub config: Arc<Config>,
    pub controller: ControllerClient,
    pub evictions: Evictions,
    pub health: Arc<Health>,
    pub partitions: Partitions,
    pub reconciled: watch::Receiver<Arc<ClusterImage>>,
}

/// A request to create a topic.
#[derive(Clone, Debug, Default)]
pub struct NewTopic {
    pub name: String,
    /// `None`: the cluster's default.
    pub partitions: Option<u32>,
    /// `None`: the cluster's default.
    pub replication_factor: Option<u32>,
    /// The brokers of each partition. Empty: the controller places the replicas.
    pub assignments: Vec<Vec<BrokerId>>,
    pub configs: Overrides,
    /// Check only.
    pub validate_only: bool,
}

/// A topic that was created or only validated.
#[derive(Clone, Copy, Debug)]
pub struct CreatedTopic {
    /// `None`: it was only checked.
    pub id: Option<TopicId>,
    pub partitions: u32,
    pub replication_factor: u32,
}

/// A topic that was deleted.
#[derive(Debug)]
pub struct DeletedTopic {
    pub id: TopicId,
    /// `None`: it was empty, or is not backed up.
    pub backup: Option<FinalBackup>,
}

impl Topics {
    /// Creates a topic, and waits for its leaders on this broker.
    ///
    /// # Errors
    /// What the controller refuses.
    #[boxed]
    pub async fn create(&self, caller: &Caller, topic: NewTopic) -> Result<CreatedTopic, ApiError> {
        let may = || caller.may_for_whole_topic(Permission::Create, &topic.name);
        confirm_by(&self.controller, caller, may).await?;
        self.check_subject_strategies(&topic.configs)?;
        self.check_configs(topic.configs.len())?;
        let command = |topic_id, validate_only| {
            Command::CreateTopic(CreateTopic {
                topic_id,
                name: topic.name.clone(),
                partitions: topic.partitions,
                replication_factor: topic.replication_factor,
                assignments: topic.assignments.clone(),
                configs: topic.configs.clone(),
                avoid: BTreeSet::new(),
                validate_only,
            })
        };
        // Only a valid request counts, and only the controller knows its number of partitions.
        if !topic.validate_only && caller.has_quota(QuotaKind::Mutations) {
            let check = command(TopicId(Uuid::new_v4()), true);
            let planned = created_in(&self.controller.ask(check).await?)?;
            let partitions = planned.partitions.into();
            caller.spend(QuotaKind::Mutations, partitions).await?;
        }
        let deadline = self.in_force_by(caller);
        let audit = (!topic.validate_only).then(|| {
            caller.change("topic_created", |event| {
                let event = event.with("topic", &topic.name);
                with_configs::<TopicConfig>(
                    event.with_some("partitions", topic.partitions),
                    &topic.configs,
                    &[],
                )
            })
        });
        let create = |id| self.controller.ask(command(id, topic.validate_only));
        let timeout = self.config.requests.timeout();
        let retry_until = wait_deadline(Instant::now(), timeout, caller.deadline());
        let creating = create_with_retries(retry_until, create, |id| self.creation_of(id));
        let created = created_in(&audited(audit, creating).await?)?;
        if let Some(id) = created.id {
            let partitions = created.partitions;
            self.wait_until(deadline, |image| image.topic(id).is_some())
                .await;
            self.wait_for_leaders(id, deadline).await;
            info!(topic = topic.name, %id, partitions, "topic created");
        }
        Ok(created)
    }

    /// The controller's response to the creation of a topic, if this broker knows the topic. It
    /// catches up whenever the controller says that a topic exists.
    fn creation_of(&self, id: TopicId) -> Option<controller::Response> {
        let image = self.partitions.cluster.image();
        let topic = image.topic(id)?;
        Some(controller::Response::TopicCreated {
            topic_id: Some(id),
            partitions: topic.partitions.len().try_into().ok()?,
            replication_factor: topic.replication_factor,
        })
    }

    /// Changes configs of a topic.
    ///
    /// # Errors
    /// What the controller refuses.
    #[boxed]
    pub async fn alter(
        &self,
        caller: &Caller,
        change: AlterTopic,
        ownership: Ownership,
    ) -> Result<(), ApiError> {
        let deadline = self.in_force_by(caller);
        let topic = Resource::Topic(&change.name);
        confirm(&self.controller, caller, Permission::AlterConfigs, topic).await?;
        self.alter_confirmed(caller, change, ownership, deadline)
            .await
    }

    async fn alter_confirmed(
        &self,
        caller: &Caller,
        change: AlterTopic,
        ownership: Ownership,
        deadline: Instant,
    ) -> Result<(), ApiError> {
        self.check_owner(&change.name, ownership)?;
        self.check_subject_strategies(&change.set)?;
        self.check_configs(change.set.len())?;
        self.check_configs(change.unset.len())?;
        self.check_compaction(&change).await?;
        let audit = (!change.validate_only).then(|| {
            caller.change("topic_altered", |event| {
                with_configs::<TopicConfig>(
                    event.with("topic", &change.name),
                    &change.set,
                    &change.unset,
                )
            })
        });
        let command = Command::AlterTopic(change.clone());
        audited(audit, self.controller.ask(command)).await?;
        if !change.validate_only {
            let version = self.partitions.cluster.image().version();
            self.wait_until(deadline, |image| image.version() >= version)
                .await;
            info!(topic = change.name, "topic altered");
        }
        Ok(())
    }

    /// Backs up the end of a topic, and deletes it, also if that backup fails.
    ///
    /// # Errors
    /// What the controller refuses.
    #[boxed]
    pub async fn delete(
        &self,
        caller: &Caller,
        topic: DeleteTopic,
        ownership: Ownership,
    ) -> Result<DeletedTopic, ApiError> {
        let may = || caller.may_for_whole_topic(Permission::Delete, &topic.name);
        confirm_by(&self.controller, caller, may).await?;
        self.check_owner(&topic.name, ownership)?;
        let name = topic.name.clone();
        if caller.has_quota(QuotaKind::Mutations) {
            self.catch_up().await;
            let partitions = self.partition_count(&name);
            caller.spend(QuotaKind::Mutations, partitions).await?;
        }
        let backup = self.back_up_end(caller, &topic).await;
        let deadline = self.in_force_by(caller);
        let audit = caller.change("topic_deleted", |event| event.with("topic", &name));
        let deleting = audited([audit], self.controller.ask(Command::DeleteTopic(topic)));
        let controller::Response::TopicDeleted { topic_id } = deleting.await? else {
            return Err(unexpected());
        };
        self.wait_until(deadline, |image| image.topic(topic_id).is_none())
            .await;
        info!(topic = name, id = %topic_id, "topic deleted");
        if let Some(FinalBackup {
            failure, unsaved, ..
        }) = &backup
            && (failure.is_some() || !unsaved.is_empty())
        {
            warn!(
                topic = name,
                failure,
                ?unsaved,
                "the backup lacks records of a deleted topic"
            );
        }
        Ok(DeletedTopic {
            id: topic_id,
            backup,
        })
    }

    async fn back_up_end(&self, caller: &Caller, asked: &DeleteTopic) -> Option<FinalBackup> {
        self.backups.bucket.as_ref()?;
        self.catch_up().await;
        let topic = self
            .partitions
            .cluster
            .image()
            .topic_named(&asked.name)
            .cloned();
        let topic = topic.filter(|it| asked.topic_id.is_none_or(|id| id == it.id))?;
        self.backups.back_up_end(&topic, caller.deadline()).await
    }

    /// The name of a topic that is to be deleted by its id.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC_ID`, also for a topic that the caller may neither see nor delete.
    pub fn name_to_delete(&self, caller: &Caller, id: TopicId) -> Result<String, ApiError> {
        let image = self.partitions.cluster.image();
        let topic = image.topic(id).filter(|topic| {
            let is_known = caller.can_through_cluster(Permission::Delete, &topic.name)
                || caller.can(Permission::Describe, Resource::Topic(&topic.name));
            is_known && !topic.is_internal()
        });
        Ok(topic.ok_or_else(|| unknown_topic_id(id))?.name.clone())
    }

    /// Adds partitions to a topic, and waits for its leaders on this broker.
    ///
    /// # Errors
    /// What the controller refuses.
    #[boxed]
    pub async fn add_partitions(
        &self,
        caller: &Caller,
        add: AddPartitions,
        ownership: Ownership,
    ) -> Result<(), ApiError> {
        let topic = Resource::Topic(&add.name);
        confirm(&self.controller, caller, Permission::Alter, topic).await?;
        self.check_owner(&add.name, ownership)?;
        let (name, total) = (add.name.clone(), add.total);
        if add.validate_only || caller.has_quota(QuotaKind::Mutations) {
            let planned = AddPartitions {
                validate_only: true,
                ..add.clone()
            };
            self.controller.ask(Command::AddPartitions(planned)).await?;
        }
        if add.validate_only {
            return Ok(());
        }
        let added = u64::from(total).saturating_sub(self.partition_count(&name));
        caller.spend(QuotaKind::Mutations, added).await?;
        let deadline = self.in_force_by(caller);
        let audit = caller.change("partitions_added", |event| {
            event.with("topic", &name).with("partitions", total)
        });
        audited([audit], self.controller.ask(Command::AddPartitions(add))).await?;
        let id = {
            let image = self.partitions.cluster.image();
            let topic = image.topic_named(&name);
            topic.ok_or_else(|| unknown_topic(&name))?.id
        };
        self.wait_until(deadline, |image| {
            image
                .topic(id)
                .is_none_or(|topic| topic.partitions.len() >= total as usize)
        })
        .await;
        self.wait_for_leaders(id, deadline).await;
        info!(topic = name, partitions = total, "partitions added");
        Ok(())
    }

    /// The number of a topic's partitions; 0 if it does not exist.
    pub fn partition_count(&self, name: &str) -> u64 {
        let image = self.partitions.cluster.image();
        image
            .topic_named(name)
            .map_or(0, |topic| topic.partitions.len() as u64)
    }

    fn check_owner(&self, name: &str, ownership: Ownership) -> Result<(), ApiError> {
        let image = self.partitions.cluster.image();
        image.topic_named(name).map_or(Ok(()), |it| {
            ownership.check((name, it.id), &it.config, None)
        })
    }

    fn check_configs(&self, count: usize) -> Result<(), ApiError> {
        let most = self.config.admin.max_configs;
        within(count, "configs", "admin.max_configs", most)
    }

    /// The deadline for this broker to apply a caller's change.
    fn in_force_by(&self, caller: &Caller) -> Instant {
        let wait = Duration::from_millis(self.config.admin.leader_wait_ms.into());
        wait_deadline(Instant::now(), wait, caller.deadline())
    }

    /// Waits until this broker has applied the image, as judged by `is_in`, and the others know it:
    /// the client may ask any of them next.
    async fn wait_until(&self, deadline: Instant, is_in: impl FnMut(&Arc<ClusterImage>) -> bool) {
        let mut reconciled = self.reconciled.clone();
        let waiting = tokio::time::timeout_at(deadline, reconciled.wait_for(is_in));
        if waiting.await.is_err() {
            warn!("a change of topics is durable but not in force on this broker yet");
        }
        self.controller.propagate(Some(deadline)).await;
    }

    /// Waits until this broker leads each partition of a topic that it should lead.
    async fn wait_for_leaders(&self, topic: TopicId, deadline: Instant) {
        let partitions = self.partitions.hosted.load().of_topic(topic);
        let waiting = partitions
            .iter()
            .map(|partition| partition.await_leader(deadline));
        if join_all(waiting).await.contains(&None) {
            warn!(%topic, "the topic is durable but not all of its partitions have leaders yet");
        }
    }
}

fn created_in(response: &controller::Response) -> Result<CreatedTopic, ApiError> {
    match *response {
        controller::Response::TopicCreated {
            topic_id,
            partitions,
            replication_factor,
        } => Ok(CreatedTopic {
            id: topic_id,
            partitions,
            replication_factor,
        }),
        _ => Err(unexpected()),
    }
}

/// Adds each config as a field of its own, so that a long value cannot hide another config.
pub(crate) fn with_configs<C: Configuration>(
    mut event: Event,
    set: &Overrides,
    unset: &[String],
) -> Event {
    let unset = unset.iter().map(|name| (name, "default"));
    for (name, value) in set
        .iter()
        .map(|(name, value)| (name, &**value))
        .chain(unset)
    {
        if let Ok(key) = C::key(name) {
            event = event.with(key.name, value);
        }
    }
    event
}

/// The deadline for waiting until a durable change is applied. It is well before the call's
/// deadline, because the caller must learn that the change was made.
fn wait_deadline(now: Instant, wait: Duration, call: Option<Instant>) -> Instant {
    let left = call.map_or(wait, |call| call.saturating_duration_since(now) / 4 * 3);
    now + wait.min(left)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_is_answered_before_its_caller_gives_up() {
        let now = Instant::now();
        let wait = Duration::from_secs(30);
        let in_seconds = |seconds| Some(now + Duration::from_secs(seconds));
        assert_eq!(wait_deadline(now, wait, None), now + wait);
        assert_eq!(wait_deadline(now, wait, in_seconds(60)), now + wait);
        let soon = wait_deadline(now, wait, in_seconds(4));
        assert_eq!(soon, now + Duration::from_secs(3));
    }
}
