//! A Highwater cluster, reached over gRPC.

use std::collections::BTreeMap;
use std::ops::Range;

use async_trait::async_trait;
use bytes::Bytes;
use highwater_client::access::{RuleFilter, User};
use highwater_client::{Admin, Client, ConfigChanges, RawClient, StartOffset};
use highwater_proto::loss::{Losses, UNKNOWN_END_DISTANCE};
use highwater_proto::{CollectTree as _, Offset, ProducerEpoch, ProducerId, Reason, v1};

use crate::{
    Access, Bounds, Cluster, Commit, Commits, Config, Error, ErrorKind, Fetched, NewTopic,
    Partition, Producer, Result, Topic,
};

/// The most offsets that a broker skips in one request.
const MAX_SKIPPED: u64 = 4 * UNKNOWN_END_DISTANCE;

/// A Highwater cluster as source or target. It needs no Kafka listener.
pub struct HighwaterCluster {
    client: Client,
    admin: Admin,
    raw: RawClient,
}

impl HighwaterCluster {
    /// Shares the connections of `client`.
    pub fn new(client: &Client) -> Self {
        Self {
            client: client.clone(),
            admin: client.admin().override_owner(),
            raw: RawClient::new(client).override_owner(),
        }
    }

    pub(crate) fn admin(&self) -> &Admin {
        &self.admin
    }

    /// The name of the user that is logged in.
    pub(crate) async fn user(&self) -> Result<String> {
        let principal = self.client.who_am_i().await?.principal;
        Ok(principal
            .strip_prefix("User:")
            .unwrap_or(&principal)
            .to_owned())
    }

    pub(crate) async fn access_with(&self, with_users: bool) -> Result<Access> {
        let users = match with_users {
            true => Some(self.users().await?),
            false => None,
        };
        let rules = self.admin.rules(&RuleFilter::default()).await?;
        let quotas = self.admin.quotas(None).await?.into_iter();
        Ok(Access {
            rules: Some(rules.into_iter().collect_tree()),
            quotas: quotas
                .map(|quota| (quota.entity, quota.limits))
                .collect_tree(),
            users,
            left_out: Vec::new(),
        })
    }

    async fn users(&self) -> Result<BTreeMap<String, User>> {
        let users = self.admin.users_with_keys().await.map_err(|error| {
            let remedy = "users are copied by an administrator of both clusters; ACLs and quotas \
                          alone are copied from kafka://HOST:PORT";
            match error.reason() {
                Reason::ClusterAuthorizationFailed => Error::from(error).remedy(remedy),
                _ => error.into(),
            }
        })?;
        let mut verifiers = users.iter().flat_map(|user| &user.verifiers);
        if verifiers.any(|verifier| verifier.stored_key.is_empty()) {
            return Err(
                Error::permanent("a broker is too old to tell its users' keys")
                    .remedy("upgrade both clusters"),
            );
        }
        Ok(users
            .into_iter()
            .map(|it| (it.name.clone(), it))
            .collect_tree())
    }
}

#[async_trait(?Send)]
impl Cluster for HighwaterCluster {
    async fn id(&self) -> Result<String> {
        // Without a name, the response would describe all topics.
        let topology = self.admin.topology(&["_mirror".into()]).await?;
        Ok(topology.cluster_id)
    }

    fn is_native(&self) -> bool {
        true
    }

    async fn topic_names(&self) -> Result<Vec<String>> {
        let topics = self.admin.topics().await?;
        Ok(topics.into_iter().map(|topic| topic.name).collect())
    }

    async fn topic(&self, name: &str) -> Result<Option<Topic>> {
        let mut topology = self.admin.linearizable_topology(&[name.into()]).await?;
        Ok(topology.topics.pop().map(|found| Topic {
            name: name.into(),
            cluster: topology.cluster_id,
            id: found.id,
            partitions: u32::try_from(found.partitions.len()).unwrap_or(u32::MAX),
        }))
    }

    async fn configs(&self, name: &str) -> Result<BTreeMap<String, Config>> {
        let topic = self.admin.topic_with_configs(name).await?;
        let configs = topic.configs.iter().map(|(name, value)| {
            let (value, is_override) = (value.clone(), topic.overrides(name));
            (name.clone(), Config { value, is_override })
        });
        Ok(configs.collect_tree())
    }

    async fn create_topic(&self, topic: &NewTopic) -> Result<()> {
        let mut new = highwater_client::NewTopic::new(&topic.name).partitions(topic.partitions);
        if let Some(replicas) = topic.replicas {
            new = new.replication_factor(replicas);
        }
        for (name, value) in &topic.configs {
            new = new.config(name, value);
        }
        if topic.validate_only {
            new = new.validate_only();
        }
        self.admin.create_topic(new).await?;
        Ok(())
    }

    async fn set_configs(&self, topic: &str, changes: &[(&str, Option<&str>)]) -> Result<()> {
        let mut change = ConfigChanges::new();
        for &(name, value) in changes {
            change = match value {
                Some(value) => change.set(name, value),
                None => change.unset(name),
            };
        }
        Ok(self.admin.alter_topic(topic, change).await?)
    }

    async fn add_partitions(&self, name: &str, total: u32) -> Result<()> {
        Ok(self.admin.add_partitions(name, total).await?)
    }

    async fn bounds(&self, partition: &Partition) -> Result<Bounds> {
        let Partition { topic, index, .. } = partition;
        let find = |start| self.admin.find_offset(topic, *index, start);
        let start = find(StartOffset::Earliest).await?.offset.0;
        // In this order, records that arrive in between do not look like an open transaction.
        let end = self.end(partition).await?;
        let stable_end = find(StartOffset::Latest).await?.offset.0.min(end);
        Ok(Bounds {
            start,
            stable_end,
            end,
        })
    }

    async fn end(&self, partition: &Partition) -> Result<u64> {
        let Partition { topic, index, .. } = partition;
        Ok(self.admin.high_watermark(topic, *index).await?.0)
    }

    async fn losses(&self, partition: &Partition) -> Result<Losses> {
        Ok(self.admin.losses(&partition.topic, partition.index).await?)
    }

    async fn skip(&self, partition: &Partition, mut offsets: Range<u64>) -> Result<bool> {
        let Partition { topic, index, .. } = partition;
        while !offsets.is_empty() {
            let end = offsets.end.min(offsets.start.saturating_add(MAX_SKIPPED));
            match self
                .admin
                .skip_offsets(topic, *index, offsets.start..end)
                .await
            {
                Ok(()) => offsets.start = end,
                Err(error) if error.reason() == Reason::Unsupported => return Ok(false),
                Err(error) if error.reason() == Reason::OffsetOutOfRange => {
                    return Err(Error::transient(format!("Highwater: {error}")));
                }
                Err(error) => return Err(error.into()),
            }
        }
        Ok(true)
    }

    async fn fetch(&self, partition: &Partition, offset: u64, max_bytes: u32) -> Result<Fetched> {
        let from = to_message(partition);
        let fetched = self.raw.fetch(&from, Offset(offset), max_bytes).await?;
        Ok(Fetched {
            batches: match fetched.data {
                Some(v1::fetched_partition::Data::RecordBatches(data)) => data.batches,
                _ => Vec::new(),
            },
            next_offset: fetched.next_offset,
            stable_end: fetched.last_stable_offset.unwrap_or(fetched.high_watermark),
            end: fetched.high_watermark,
        })
    }

    async fn new_producer(&self) -> Result<Producer> {
        let response = self.raw.init_producer_id().await?;
        let epoch = i16::try_from(response.producer_epoch)
            .map_err(|_| Error::permanent("Highwater returned an invalid producer epoch"))?;
        Ok(Producer {
            id: ProducerId(response.producer_id),
            epoch: ProducerEpoch(epoch),
        })
    }

    async fn append(&self, partition: &Partition, batch: Bytes) -> Result<u64> {
        Ok(self.raw.produce(&to_message(partition), batch).await?.0)
    }

    async fn trim(&self, partition: &Partition, before: u64) -> Result<()> {
        let Partition { topic, index, .. } = partition;
        let before = Some(Offset(before));
        self.admin.trim_partition(topic, *index, before).await?;
        Ok(())
    }

    async fn groups(&self) -> Result<Vec<String>> {
        let groups = self.admin.groups().await?;
        Ok(groups.into_iter().map(|group| group.id).collect())
    }

    async fn commits(&self, group: &str) -> Result<Commits> {
        let commits = self.admin.commits(group).await?.offsets.into_iter();
        let commits = commits.map(|(name, commit)| {
            let (offset, metadata) = (commit.offset.0, commit.metadata);
            (name, Commit { offset, metadata })
        });
        Ok(commits.collect_tree())
    }

    async fn commit(&self, group: &str, commits: &Commits) -> Result<()> {
        let offsets = commits.iter().map(|(name, commit)| v1::OffsetToCommit {
            partition: Some(v1::TopicPartition {
                topic: name.topic.to_string(),
                partition: name.partition,
                ..Default::default()
            }),
            offset: commit.offset,
            metadata: commit.metadata.clone(),
            ..Default::default()
        });
        let request = v1::CommitOffsetsRequest {
            group_id: group.into(),
            offsets: offsets.collect(),
            ..Default::default()
        };
        Ok(self.raw.commit_offsets(request).await?)
    }

    async fn access(&self) -> Result<Access> {
        self.access_with(true).await
    }
}

fn to_message(partition: &Partition) -> v1::TopicPartition {
    v1::TopicPartition {
        topic: partition.topic.to_string(),
        topic_id: Bytes::copy_from_slice(partition.topic_id.as_bytes()),
        partition: partition.index,
    }
}

impl From<highwater_client::Error> for Error {
    fn from(error: highwater_client::Error) -> Self {
        let kind = match error.reason() {
            Reason::OffsetOutOfRange => ErrorKind::OffsetOutOfRange,
            Reason::UnknownProducerId => ErrorKind::UnknownProducer,
            Reason::InvalidConfig | Reason::Unsupported => ErrorKind::InvalidConfig,
            Reason::MessageTooLarge => ErrorKind::TooLarge,
            Reason::NonEmptyGroup | Reason::UnknownMemberId => ErrorKind::GroupActive,
            Reason::TopicAlreadyExists
            | Reason::DuplicateResource
            | Reason::OutOfOrderSequenceNumber
            | Reason::DuplicateSequenceNumber
            | Reason::UnknownServerError => ErrorKind::Transient,
            _ if error.is_retriable() => ErrorKind::Transient,
            _ => ErrorKind::Permanent,
        };
        Self::new(kind, format!("Highwater: {error}"))
    }
}
