//! Requests to erase keys, and their status.

mod verify;

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use highwater_backup::erasure::announce;
use highwater_cluster::{ControllerClient, Partitions, api_error};
use highwater_consensus::now_ms;
use highwater_controller::erasure::{ErasedTopic, Erasure, ErasureCommand};
use highwater_controller::{ClusterImage, Feature, SCHEMAS_TOPIC};
use highwater_machines::{unknown_topic, unknown_topic_id};
use highwater_net::access::{Caller, Permission, Resource};
use highwater_net::audit::audited;
use highwater_partition::erasure::Keys;
use highwater_proto::description::{ErasureStatus, ErasureStep};
use highwater_proto::{ApiError, Reason, TopicId, boxed, v1};
use highwater_remote::Bucket;
use tracing::warn;
use uuid::Uuid;

use crate::confirmation::confirm_by;
use crate::ownership::Ownership;

/// The most keys of one request. The controller keeps 16 bytes for each.
const MAX_KEYS: usize = 50_000;
/// How long a request waits for the bucket.
const ANNOUNCE_TIME: Duration = Duration::from_secs(5);
const FROZEN: &str = "nothing is deleted from the bucket during a deletion freeze: highwater \
                      cluster health says how to end it";

/// Begins erasures, describes them and verifies them.
#[derive(Clone)]
pub struct Erasures {
    pub controller: ControllerClient,
    pub partitions: Partitions,
    /// `None` without a `remote.url`.
    pub bucket: Option<Arc<Bucket>>,
}

impl Erasures {
    /// Begins an erasure, and returns its id. Returns 0 if the request is only to be validated.
    ///
    /// # Errors
    /// A missing permission, an unknown topic, one with an owner, or a limit.
    #[boxed]
    pub async fn erase(&self, caller: &Caller, request: v1::EraseRequest) -> Result<u64, ApiError> {
        confirm_by(&self.controller, caller, || authorize(caller, &request)).await?;
        let image = self.controller.image_to_change().await?;
        let is_possible = image.check_feature_level(Feature::SafeDefaults.level());
        let is_possible = is_possible.and_then(|()| image.check_not_trial());
        is_possible.map_err(|error| api_error::of_controller(&error))?;
        let topics = find_topics(&image, &request)?;
        if request.all_topics {
            authorize_all_topics(caller, &image)?;
        }
        if request.validate_only {
            return Ok(0);
        }
        check_keys(&request)?;
        let salt = Uuid::new_v4();
        let erasure = Erasure {
            requested_ms: now_ms(),
            salt,
            digests: Keys::new(salt.as_bytes(), &request.keys).digests().clone(),
            topics: Arc::new(topics),
            drops_backups: request.drop_backups,
            is_of_all_topics: request.all_topics,
            ..Erasure::default()
        };
        let audit = caller.change("erasure_requested", |event| {
            event
                .with_all("topic", erasure.topics.iter().map(|topic| &topic.name))
                .with("keys", erasure.key_count())
                .with("drop_backups", erasure.drops_backups)
        });
        let command = ErasureCommand::Request(erasure);
        audited([audit], self.controller.ask(command.into())).await?;
        let image = self.controller.read_barrier().await?;
        let mut all = image.erasures().all().iter();
        let logged = all.find(|erasure| erasure.salt == salt);
        let logged = logged.ok_or_else(highwater_cluster::unexpected)?;
        self.announce(&image, logged).await;
        Ok(logged.id)
    }

    /// Lets a restore from an older point know of the erasure. If the bucket is down, the active
    /// controller's broker does it later.
    async fn announce(&self, image: &ClusterImage, erasure: &Erasure) {
        let Some(bucket) = self.bucket.as_ref().filter(|_| image.bucket().is_some()) else {
            return;
        };
        let cluster = image.cluster_id().unwrap_or_default();
        let pending = erasure.clone();
        let writing = bucket.work(None, move |objects| announce(objects, cluster, &pending));
        if !matches!(
            tokio::time::timeout(ANNOUNCE_TIME, writing).await,
            Ok(Ok(()))
        ) {
            warn!(
                id = erasure.id,
                "an erasure cannot be listed in the bucket yet"
            );
        }
    }

    /// The erasures that the caller may see.
    #[boxed]
    pub async fn describe(&self, caller: &Caller) -> Vec<ErasureStatus> {
        self.controller.catch_up().await;
        let image = self.partitions.cluster.image();
        let all = image.erasures().all().iter();
        all.filter(|erasure| may_see(caller, erasure))
            .map(|erasure| self.status(&image, erasure))
            .collect()
    }

    fn status(&self, image: &ClusterImage, erasure: &Erasure) -> ErasureStatus {
        let step = erasure.progress.step;
        let note = self.partitions.hosted.erasure_notes().of(erasure);
        let mut obstacles = Vec::from_iter(note.on_disk.into_iter().chain(note.in_bucket));
        let mut old_points = 0;
        if step == ErasureStep::Backups {
            old_points = image.old_points_of(erasure) as u64;
            if image.backup().hold.is_some() {
                obstacles = vec![FROZEN.to_owned()];
            }
        }
        let mut topics = Vec::from_iter(erasure.topics.iter().map(|topic| topic.name.clone()));
        topics.sort_unstable();
        // A restored topic can have the name of its deleted original.
        topics.dedup();
        ErasureStatus {
            id: erasure.id,
            requested_ms: erasure.requested_ms,
            completed_ms: erasure.progress.completed_ms,
            topics,
            key_count: erasure.key_count() as u64,
            step,
            awaited_brokers: image.awaited_by(erasure).iter().map(|id| id.0).collect(),
            old_points,
            read_bytes: note.read_bytes,
            obstacles,
        }
    }
}

fn authorize(caller: &Caller, request: &v1::EraseRequest) -> Result<(), ApiError> {
    if request.topics.is_empty() || request.drop_backups {
        caller.may(Permission::Alter, Resource::Cluster)?;
    }
    for topic in &request.topics {
        caller.may(Permission::Delete, Resource::Topic(&topic.name))?;
    }
    Ok(())
}

/// Whether the caller can find a topic that it has not named, and may erase from that topic.
pub(crate) fn may_erase_from(caller: &Caller, topic: &str) -> bool {
    caller.can(Permission::Describe, Resource::Topic(topic))
        && caller.can(Permission::Delete, Resource::Topic(topic))
}

/// The error names no topic, because the caller may not be allowed to know of it.
fn authorize_all_topics(caller: &Caller, image: &ClusterImage) -> Result<(), ApiError> {
    let mut topics = image.client_topics().filter(|it| it.name != SCHEMAS_TOPIC);
    if topics.all(|topic| may_erase_from(caller, &topic.name)) {
        return Ok(());
    }
    let problem = "you may not describe and delete every topic: name the topics to erase from";
    Err(ApiError::new(Reason::TopicAuthorizationFailed, problem))
}

/// Whether the caller could have requested the erasure.
fn may_see(caller: &Caller, erasure: &Erasure) -> bool {
    let may_delete = |it: &ErasedTopic| caller.can(Permission::Delete, Resource::Topic(&it.name));
    if erasure.topics.is_empty() {
        return caller.can(Permission::Alter, Resource::Cluster);
    }
    erasure.topics.iter().all(may_delete)
}

fn check_keys(request: &v1::EraseRequest) -> Result<(), ApiError> {
    let count = request.keys.len();
    if count > MAX_KEYS {
        let message = format!("the request has {count} keys: split it, {MAX_KEYS} are allowed");
        return Err(ApiError::new(Reason::LimitExceeded, message));
    }
    if request.keys.is_empty() != request.topics.is_empty() {
        return Err(invalid("an erasure needs both topics and keys, or neither"));
    }
    Ok(())
}

fn find_topics(
    image: &ClusterImage,
    request: &v1::EraseRequest,
) -> Result<Vec<ErasedTopic>, ApiError> {
    let mut topics = Vec::new();
    let mut seen = HashSet::new();
    for asked in &request.topics {
        let name = &asked.name;
        let topic = image.topic_named(name).ok_or_else(|| unknown_topic(name))?;
        if let Some(id) = TopicId::from_slice(&asked.topic_id).filter(|id| *id != topic.id) {
            return Err(unknown_topic_id(id));
        }
        let ownership = Ownership::overridden_if(asked.override_owner);
        ownership.check((name, topic.id), &topic.config, None)?;
        if !seen.insert(topic.id) {
            return Err(invalid(format!("topic {name} is named twice")));
        }
        let partitions = topic.partitions.len();
        if !request.validate_only && asked.end_offsets.len() != partitions {
            return Err(invalid(format!(
                "topic {name} has {partitions} partitions: give an end offset for each"
            )));
        }
        topics.push(ErasedTopic {
            id: topic.id,
            name: name.clone(),
            end_offsets: asked.end_offsets.clone(),
        });
    }
    Ok(topics)
}

fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(Reason::InvalidRequest, message)
}
