//! The arguments and results of creating and altering topics.

use std::collections::BTreeMap;

use highwater_proto::{TopicId, v1};

/// A topic to create with [`Admin::create_topic`](super::Admin::create_topic).
///
/// ```
/// # use highwater_client::NewTopic;
/// let topic = NewTopic::new("flights").partitions(8).config("retention.ms", "86400000");
/// ```
#[derive(Clone, Debug, PartialEq)]
#[must_use]
pub struct NewTopic {
    pub(super) request: v1::CreateTopicRequest,
}

impl NewTopic {
    /// A topic with the broker's default partitions, replicas and configs.
    pub fn new(name: &str) -> Self {
        Self {
            request: v1::CreateTopicRequest {
                name: name.to_owned(),
                ..v1::CreateTopicRequest::default()
            },
        }
    }

    /// Sets the number of partitions.
    pub fn partitions(mut self, partitions: u32) -> Self {
        self.request.partitions = partitions;
        self
    }

    /// Sets the number of replicas of each partition.
    pub fn replication_factor(mut self, replicas: u32) -> Self {
        self.request.replication_factor = replicas;
        self
    }

    /// Sets a topic config. Names and values are those of Kafka, such as `retention.ms`.
    pub fn config(mut self, name: &str, value: impl ToString) -> Self {
        self.request
            .configs
            .insert(name.to_owned(), value.to_string());
        self
    }

    /// Sets several topic configs, each like [`config`](Self::config).
    pub fn configs<'a>(mut self, configs: impl IntoIterator<Item = (&'a str, String)>) -> Self {
        for (name, value) in configs {
            self = self.config(name, value);
        }
        self
    }

    /// Only checks whether the topic could be created.
    pub fn validate_only(mut self) -> Self {
        self.request.validate_only = true;
        self
    }
}

/// What [`Admin::create_topic`](super::Admin::create_topic) created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreatedTopic {
    /// The id of the topic. `None` after [`NewTopic::validate_only`].
    pub id: Option<TopicId>,
    /// Number of partitions.
    pub partitions: u32,
    /// Number of replicas of each partition.
    pub replication_factor: u32,
}

/// Changes to the configs of a topic, for [`Admin::alter_topic`](super::Admin::alter_topic).
///
/// ```
/// # use highwater_client::ConfigChanges;
/// let changes = ConfigChanges::new().set("retention.ms", 3_600_000).unset("retention.bytes");
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[must_use]
pub struct ConfigChanges {
    pub(super) set: BTreeMap<String, String>,
    pub(super) unset: Vec<String>,
    pub(super) validate_only: bool,
}

impl ConfigChanges {
    /// No change.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets a config.
    pub fn set(mut self, name: &str, value: impl ToString) -> Self {
        self.set.insert(name.to_owned(), value.to_string());
        self
    }

    /// Returns a config to its default.
    pub fn unset(mut self, name: &str) -> Self {
        self.unset.push(name.to_owned());
        self
    }

    /// Only checks whether the changes could be made.
    pub fn validate_only(mut self) -> Self {
        self.validate_only = true;
        self
    }
}
