//! Has the controller record the plan of a restore. The brokers carry that out by themselves.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_access::Actor;
use highwater_backup::{Error, Root, collector, erasure};
use highwater_consensus::now_ms;
use highwater_controller::backup::{BackupCommand, PointId, RestoreCluster, RestoreTopic};
use highwater_controller::{ClusterImage, Feature, SCHEMAS_TOPIC, Topic};
use highwater_net::access::Caller;
use highwater_net::audit::audited;
use highwater_proto::description::{RestorePlan, RestoredTopic};
use highwater_proto::{ApiError, Reason, TopicId, boxed};
use highwater_remote::Bucket;
use highwater_topic::TopicConfig;
use highwater_topic::config_keys::{self, OWNER, Overrides};
use uuid::Uuid;

use super::restore_plan::{Chosen, Losses, choose, note_on_readers};
use super::{Backups, candidates, numbered, of_bucket, refused};
use crate::limits::within;
use crate::topics::with_configs;

/// What is to be restored: a cluster or a topic.
pub struct Restore {
    pub cluster: Option<Uuid>,
    pub topic: Option<String>,
    /// `None`: the newest that has it, which must be exact.
    pub point: Option<u64>,
    pub new_name: Option<String>,
    pub configs: Overrides,
    pub max_replicas: Option<u32>,
    pub is_trial: bool,
    /// Only the records of the topic that were uploaded after the point.
    pub after_point: bool,
    pub validate_only: bool,
}

impl Backups {
    /// Begins a restore, and returns its plan.
    ///
    /// # Errors
    /// `POLICY_VIOLATION` says why it cannot be made; those of creating a topic, and of
    /// [`points`](Self::points).
    #[boxed]
    pub async fn restore(&self, caller: &Caller, asked: Restore) -> Result<RestorePlan, ApiError> {
        let image = self.admit(caller).await?;
        asked.check(&image)?;
        let most = self.config.admin.max_configs;
        within(asked.configs.len(), "configs", "admin.max_configs", most)?;
        let own = image.cluster_id().unwrap_or_default();
        let mut chosen = self.choose(Arc::clone(&image), &asked).await?;
        // The logs in the backup may hold any form of its feature level.
        let current = self.controller.read_barrier().await?;
        let has_level = current.check_feature_level(chosen.image.feature_level());
        has_level.map_err(|error| highwater_cluster::api_error::of_controller(&error))?;
        let checking = asked.command(caller, &image, &chosen, true);
        if let BackupCommand::RestoreTopic(command) = &checking {
            explain_topic(&mut chosen, command, &image);
        }
        self.controller.ask(checking.into()).await?;
        if asked.cluster.is_some() {
            self.check_identity(&chosen, &asked).await?;
        }
        if asked.validate_only {
            return Ok(chosen.into_plan());
        }
        let id = chosen.root.id;
        let audit = caller.change("restore_started", |event| {
            let event = event.with("cluster", id.cluster).with("point", id.number);
            let event = event.with_some("topic", asked.topic.as_ref());
            let event = event.with_some("as", asked.new_name.as_ref());
            let event = event.with_some("after_point", asked.after_point.then_some(true));
            with_configs::<TopicConfig>(event.with("trial", asked.is_trial), &asked.configs, &[])
        });
        let restoring = async {
            if asked.cluster.is_some() && !asked.is_trial {
                let origins = chosen.image.backup().inherited.keys().copied();
                self.claim(own, origins.chain([id.cluster]).collect(), id)
                    .await?;
            }
            let command = asked.command(caller, &image, &chosen, false);
            self.controller.ask(command.into()).await
        };
        audited([audit], restoring).await?;
        Ok(chosen.into_plan())
    }

    /// Chooses the point, and refuses one that would not restore.
    async fn choose(&self, image: Arc<ClusterImage>, asked: &Restore) -> Result<Chosen, ApiError> {
        let Restore {
            cluster,
            point,
            validate_only,
            after_point,
            ..
        } = *asked;
        let topic = asked.topic.clone();
        let choosing = self.work(move |objects| {
            let all = candidates(objects, &image, cluster)?;
            let ids = numbered(all.clone(), point)?;
            let mut chosen = choose(objects, &ids, topic.as_deref(), point.is_some())?;
            if topic.is_some() && image.has_feature(Feature::SafeDefaults) {
                chosen.erasable_topic = chosen.erasable(objects).map_err(of_bucket)?.pop();
            }
            if after_point {
                chosen.take_later_records(objects)?;
                return Ok((chosen, Losses::default()));
            }
            if let Some(cluster) = cluster {
                let clusters = collector::lineage(cluster, chosen.image.backup());
                let pending = erasure::announced(objects, &clusters).map_err(of_bucket)?;
                chosen.take_erasures(objects, pending).map_err(of_bucket)?;
            }
            let losses = chosen.check(objects, image.backup()).map_err(of_bucket)?;
            if validate_only && point.is_none() {
                chosen.note_alternatives(objects, &all);
            }
            // An operator who names an older point wants to be without what came later.
            if validate_only && (point.is_none() || all.last() == Some(&chosen.root.id)) {
                chosen.note_later_records(objects);
            }
            Ok((chosen, losses))
        });
        let (mut chosen, losses) = choosing.await?;
        let id = chosen.root.id;
        if !losses.lost.is_empty() {
            self.report_lost(id, &losses.lost, losses.reads).await;
        }
        chosen.judge(&losses.lost, point.is_some())?;
        let has_nothing = |it: &RestoredTopic| !it.is_backed_up && it.bytes == 0;
        if asked.topic.is_some() && chosen.topics.iter().all(has_nothing) {
            return Err(refused(format!(
                "that topic was not uploaded, so {id} has none of its records"
            )));
        }
        Ok(chosen)
    }

    /// Without the identity of the old cluster, the brokers would take the bucket for another one.
    /// The point shows that it is the right one, so a lost identity is written again.
    async fn check_identity(&self, chosen: &Chosen, asked: &Restore) -> Result<(), ApiError> {
        let identity = chosen.image.bucket().unwrap_or_default();
        let path = Bucket::identity_path(identity);
        let found = self
            .work(move |objects| Ok(objects.get(&path, None)))
            .await?;
        match found {
            Ok(_) => Ok(()),
            Err(error @ Error::Unavailable(_)) => Err(of_bucket(error)),
            Err(error) if asked.is_trial => Err(refused(format!(
                "{error}. A trial writes nothing to the bucket: create that object, with any text"
            ))),
            Err(_) if asked.validate_only => Ok(()),
            Err(_) => {
                let writing = self
                    .bucket()?
                    .write_identity(identity, chosen.root.id.cluster);
                writing
                    .await
                    .map_err(|error| of_bucket(Error::Unavailable(error.to_string())))
            }
        }
    }

    /// A collector that still runs sees the claims, or has deleted the root already.
    async fn claim(&self, own: Uuid, origins: Vec<Uuid>, point: PointId) -> Result<(), ApiError> {
        self.work(move |objects| {
            collector::claim(objects, own, origins).map_err(of_bucket)?;
            Root::read(objects, point).map(drop).map_err(of_bucket)
        })
        .await
    }
}

impl Restore {
    fn check(&self, image: &ClusterImage) -> Result<(), ApiError> {
        let is_for_topic = self.new_name.is_some() || !self.configs.is_empty();
        let problem = match (self.cluster, &self.topic) {
            (Some(_), Some(_)) | (None, None) => "name either a cluster or a topic",
            (Some(_), None) if is_for_topic => "only a topic can get another name or other configs",
            (Some(_), None) if self.after_point => {
                "the records after a restore point are restored one topic at a time: restore the \
                 cluster first"
            }
            (Some(_), None) if self.cluster == image.cluster_id() => {
                "that is this cluster. Restore it into a new one, or restore its topics one by one"
            }
            (None, Some(_)) if self.is_trial => {
                "only a cluster can be restored as a trial: give the topic another name instead"
            }
            (None, Some(topic)) if self.new_name.as_ref().unwrap_or(topic) == SCHEMAS_TOPIC => {
                "the schema registry comes back only with its cluster: give the topic another name"
            }
            _ => return Ok(()),
        };
        Err(ApiError::new(Reason::InvalidRequest, problem))
    }

    fn command(
        &self,
        caller: &Caller,
        image: &ClusterImage,
        chosen: &Chosen,
        validate_only: bool,
    ) -> BackupCommand {
        let Some(old) = &chosen.topic else {
            let login = caller.login();
            return BackupCommand::RestoreCluster(RestoreCluster {
                point: chosen.root.kept(),
                image: chosen.image_bytes.clone(),
                max_replicas: self.max_replicas,
                is_trial: self.is_trial,
                erasures: Arc::new(chosen.erasures.clone()),
                by: Actor {
                    principal: login.principal.to_string(),
                    address: login.address.map(|ip| ip.to_string()).unwrap_or_default(),
                    at_ms: now_ms(),
                },
                avoid: BTreeSet::new(),
                validate_only,
            });
        };
        let name = self.new_name.as_ref().unwrap_or(&old.name);
        let mut configs = old.overrides.clone();
        // A copy is no part of an app.
        configs.retain(|key, _| key != OWNER.name || *name == old.name);
        configs.extend(self.configs.clone());
        let has_level = image.has_feature(Feature::SafeDefaults);
        let is_retention_given = self.configs.contains_key("retention.ms");
        BackupCommand::RestoreTopic(RestoreTopic {
            point: chosen.root.id.number,
            source: old.id,
            erasable: chosen.erasable_topic.clone().map(Box::new),
            topic_id: TopicId(Uuid::new_v4()),
            name: name.clone(),
            partitions: count(old),
            replication_factor: (old.replication_factor).min(self.max_replicas.unwrap_or(u32::MAX)),
            with_groups: has_level && *name == old.name && !self.after_point,
            later: chosen.later.clone(),
            started_ms: has_level.then(now_ms),
            holds_retention: has_level && expires(&configs) && !is_retention_given,
            configs,
            avoid: BTreeSet::new(),
            validate_only,
        })
    }
}

/// Whether the records of a topic with these configs expire by age.
fn expires(configs: &Overrides) -> bool {
    config_keys::resolve(configs).age_limit_ms().is_some()
}

/// Makes the plan say what the restore of one topic does beside bringing its records back.
fn explain_topic(chosen: &mut Chosen, command: &RestoreTopic, image: &ClusterImage) {
    let Chosen { topics, notes, .. } = chosen;
    let Some(topic) = topics.first_mut() else {
        return;
    };
    let is_renamed = command.name != topic.name;
    if is_renamed {
        notes.extend(note_on_readers(image.policy(), &topic.name, &command.name));
        topic.name.clone_from(&command.name);
    }
    let has_groups = !topic.groups.is_empty() || !topic.queues.is_empty();
    if has_groups && !command.with_groups {
        let condition = if is_renamed {
            "under the topic's own name"
        } else {
            "after highwater cluster upgrade"
        };
        notes.push(format!(
            "no group has offsets or queues in the restored topic: they come back only {condition}"
        ));
        topic.groups.clear();
        topic.queues.clear();
    }
    if command.holds_retention {
        notes.push(
            "no record of the topic expires by age until: highwater remote release".to_owned(),
        );
    } else if expires(&command.configs) {
        notes.push(
            "records that are older than retention.ms are deleted at once: -c retention.ms=-1 \
             keeps them"
                .to_owned(),
        );
    }
}

fn count(topic: &Topic) -> u32 {
    u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX)
}
