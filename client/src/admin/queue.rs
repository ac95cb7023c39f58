//! The queues of share groups, and the configs of groups.

use highwater_proto::{Offset, lag, v1};

use super::Admin;
use crate::Error;
use crate::cluster::Repeat;
use crate::groups::named;
use crate::rpc::Route;

/// The progress of a share group in one partition, from [`Admin::describe_queues`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct QueueDescription {
    /// Name of the topic.
    pub topic: String,
    /// Number of the partition.
    pub partition: u32,
    /// `None` if the queue is not open yet. The error says why the partition's leader has not
    /// answered, or why the queue cannot be opened.
    pub state: Result<Option<QueueState>, Error>,
}

/// Where a queue stands. `lost`, `accepted`, `rejected` and `exhausted` count from its last reset.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueState {
    /// The first offset that is not done.
    pub start_offset: u64,
    /// The first offset that was never looked at.
    pub next_offset: u64,
    /// Records that can be delivered. All offsets from `next_offset` to the end count as such.
    pub available: u64,
    /// Records that a worker holds.
    pub locked: u64,
    /// Records that wait for their back-off or due time, or for the end of an open transaction.
    pub waiting: u64,
    /// Records that wait for an earlier one of their key.
    pub blocked: u64,
    /// Records that wait for their copy to the dead-letter topic.
    pub dead: u64,
    /// Dead letters that the queue keeps until they are replayed or discarded. They are not part of
    /// its [`lag`](Self::lag).
    pub dead_letters: u64,
    /// The offset at which the queue was opened or last reset. It has skipped earlier records.
    pub initial_offset: u64,
    /// Offsets that retention or a trim has removed before they were done.
    pub lost: u64,
    /// Records that were accepted.
    pub accepted: u64,
    /// Records that were rejected.
    pub rejected: u64,
    /// Records that reached the delivery limit.
    pub exhausted: u64,
    /// The timestamp of the oldest record that is not done, in milliseconds since the Unix epoch.
    /// `None` if there is none, or it is not on the leader's disk.
    pub oldest_timestamp_ms: Option<i64>,
    /// How often that record was delivered.
    pub oldest_delivery_count: u32,
    /// What keeps records from being delivered.
    pub obstacle: Option<QueueObstacle>,
    /// With [`QueueObstacle::KeyBlocked`], the record that the first blocked one waits for.
    pub blocking_offset: u64,
    /// When the next waiting record is due, in milliseconds since the Unix epoch.
    pub next_due_ms: Option<i64>,
    /// Why dead letters cannot be written.
    pub dead_letter_error: Option<String>,
    /// Whether it leaves out the records of open and aborted transactions.
    pub reads_committed: bool,
    /// The epoch of the leader that answered.
    pub leader_epoch: u64,
}

/// What keeps the records of a queue from being delivered or finished.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum QueueObstacle {
    /// Workers hold `share.partition.max.record.locks` records.
    LocksFull,
    /// It has too many unfinished records to look at further ones.
    QueueFull,
    /// Records wait for an earlier one of their key.
    KeyBlocked,
    /// Records wait for their back-off or due time.
    BackingOff,
    /// Dead letters cannot be written.
    DeadLetterBlocked,
    /// The broker named an obstacle that this version of the client does not know.
    Unknown,
}

/// A config of a group, from [`Admin::group_configs`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupConfig {
    /// Its name, such as `share.delivery.count.limit`.
    pub name: String,
    /// Its value. Empty for `share.auto.offset.reset`, `share.isolation.level` and
    /// `queue.retry.backoff.ms` unless they are set: their defaults depend on
    /// [`GroupDescription::is_native`](crate::GroupDescription::is_native).
    pub value: String,
    /// Whether the group sets it. Otherwise it has its default.
    pub is_set: bool,
    /// What it means.
    pub help: String,
}

impl QueueState {
    /// Number of records that are not done.
    #[must_use]
    pub fn lag(&self) -> u64 {
        lag::of_queue(&v1::QueueState {
            available: self.available,
            locked: self.locked,
            waiting: self.waiting,
            blocked: self.blocked,
            dead: self.dead,
            ..v1::QueueState::default()
        })
    }
}

impl Admin {
    /// The queues of a share group, by topic and partition. Topics that the user may not describe
    /// are left out.
    ///
    /// # Errors
    /// `GROUP_ID_NOT_FOUND`, also for a consumer group.
    pub async fn describe_queues(&self, group: &str) -> Result<Vec<QueueDescription>, Error> {
        let request = v1::DescribeQueuesRequest {
            group_id: group.to_owned(),
        };
        let answer = self
            .cluster
            .call(Route::Coordinator(group, Repeat::Safe), &request)
            .await?;
        Ok(answer.queues.into_iter().map(description).collect())
    }

    /// Lets queues (topic, partition, offset) of a share group without members begin again, and
    /// founds the group if there is none. Their locks and counts are forgotten, and dead letters
    /// before the offset are kept. An offset outside its partition is moved to the nearest end.
    ///
    /// # Errors
    /// `NON_EMPTY_GROUP`, `UNKNOWN_TOPIC_OR_PARTITION`, and `GROUP_ID_NOT_FOUND` for a consumer
    /// group. After `REQUEST_TIMED_OUT` the reset may still be made.
    pub async fn reset_queues(
        &self,
        group: &str,
        queues: &[(String, u32, Offset)],
    ) -> Result<(), Error> {
        let resets = queues
            .iter()
            .map(|(topic, partition, offset)| v1::QueueReset {
                partition: Some(named(topic, *partition)),
                offset: offset.0,
            });
        let request = v1::ResetQueuesRequest {
            group_id: group.to_owned(),
            queues: resets.collect(),
        };
        self.cluster
            .call(Route::Coordinator(group, Repeat::Unsafe), &request)
            .await?;
        Ok(())
    }

    /// Deletes the queues that a share group without members has in these topics.
    ///
    /// # Errors
    /// `GROUP_ID_NOT_FOUND`, `NON_EMPTY_GROUP`, `UNKNOWN_TOPIC_OR_PARTITION`.
    pub async fn delete_queues(&self, group: &str, topics: &[&str]) -> Result<(), Error> {
        let request = v1::DeleteQueuesRequest {
            group_id: group.to_owned(),
            topics: topics.iter().map(|&topic| topic.to_owned()).collect(),
        };
        self.cluster
            .call(Route::Coordinator(group, Repeat::Safe), &request)
            .await?;
        Ok(())
    }

    /// The configs of a group, by name. The group need not exist.
    ///
    /// # Errors
    /// `GROUP_AUTHORIZATION_FAILED`.
    pub async fn group_configs(&self, group: &str) -> Result<Vec<GroupConfig>, Error> {
        let request = v1::DescribeGroupConfigsRequest {
            group_id: group.to_owned(),
        };
        self.cluster
            .call(Route::Any(Repeat::Safe), &request)
            .await
            .map(configs)
    }

    /// Sets configs (name, value) of a group and returns others to their defaults, all or none.
    /// Returns its configs when all live brokers have the change. The group need not exist.
    ///
    /// # Errors
    /// `INVALID_CONFIG` names the config, `UNSUPPORTED` a broker that must be upgraded.
    pub async fn alter_group_configs(
        &self,
        group: &str,
        set: &[(&str, &str)],
        unset: &[&str],
    ) -> Result<Vec<GroupConfig>, Error> {
        self.send_alteration(alteration(group, set, unset)).await
    }

    /// Checks whether [`Admin::alter_group_configs`] would succeed, and changes nothing. Returns
    /// the configs that the group would have.
    ///
    /// # Errors
    /// As [`Admin::alter_group_configs`].
    pub async fn validate_group_configs(
        &self,
        group: &str,
        set: &[(&str, &str)],
        unset: &[&str],
    ) -> Result<Vec<GroupConfig>, Error> {
        let request = v1::AlterGroupConfigsRequest {
            validate_only: true,
            ..alteration(group, set, unset)
        };
        self.send_alteration(request).await
    }

    async fn send_alteration(
        &self,
        request: v1::AlterGroupConfigsRequest,
    ) -> Result<Vec<GroupConfig>, Error> {
        self.cluster
            .call(Route::Any(Repeat::Safe), &request)
            .await
            .map(configs)
    }
}

fn alteration(group: &str, set: &[(&str, &str)], unset: &[&str]) -> v1::AlterGroupConfigsRequest {
    let set = set.iter();
    let set = set.map(|&(name, value)| (name.to_owned(), value.to_owned()));
    v1::AlterGroupConfigsRequest {
        group_id: group.to_owned(),
        set: set.collect(),
        unset: unset.iter().map(|&name| name.to_owned()).collect(),
        validate_only: false,
    }
}

fn configs(answer: v1::GroupConfigs) -> Vec<GroupConfig> {
    let config = |config: v1::GroupConfig| GroupConfig {
        name: config.name,
        value: config.value,
        is_set: config.is_set,
        help: config.help,
    };
    answer.configs.into_iter().map(config).collect()
}

fn description(queue: v1::QueueDescription) -> QueueDescription {
    let place = queue.partition.unwrap_or_default();
    QueueDescription {
        topic: place.topic,
        partition: place.partition,
        state: match queue.error {
            Some(error) => Err(Error::Api(error.into())),
            None => Ok(queue.state.map(QueueState::from)),
        },
    }
}

impl From<v1::QueueState> for QueueState {
    fn from(state: v1::QueueState) -> Self {
        let obstacle = match v1::QueueObstacle::try_from(state.obstacle) {
            Ok(v1::QueueObstacle::Unspecified) => None,
            Ok(v1::QueueObstacle::LocksFull) => Some(QueueObstacle::LocksFull),
            Ok(v1::QueueObstacle::QueueFull) => Some(QueueObstacle::QueueFull),
            Ok(v1::QueueObstacle::KeyBlocked) => Some(QueueObstacle::KeyBlocked),
            Ok(v1::QueueObstacle::BackingOff) => Some(QueueObstacle::BackingOff),
            Ok(v1::QueueObstacle::DeadLetterBlocked) => Some(QueueObstacle::DeadLetterBlocked),
            Err(_) => Some(QueueObstacle::Unknown),
        };
        Self {
            start_offset: state.start_offset,
            next_offset: state.next_offset,
            available: state.available,
            locked: state.locked,
            waiting: state.waiting,
            blocked: state.blocked,
            dead: state.dead,
            dead_letters: state.dead_letters,
            initial_offset: state.initial_offset,
            lost: state.lost,
            accepted: state.accepted,
            rejected: state.rejected,
            exhausted: state.exhausted,
            oldest_timestamp_ms: state.oldest_timestamp_ms,
            oldest_delivery_count: state.oldest_delivery_count,
            obstacle,
            blocking_offset: state.blocking_offset,
            next_due_ms: state.next_due_ms,
            dead_letter_error: Some(state.dead_letter_error).filter(|text| !text.is_empty()),
            reads_committed: state.reads_committed,
            leader_epoch: state.leader_epoch,
        }
    }
}
