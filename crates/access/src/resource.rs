//! The resources that rules protect, and the operations on them.

use std::fmt;

use crate::error::shown;
use crate::named_enum::named_enum;

named_enum! {
    /// What a client does with a resource.
    Operation as "operation" {
        /// In a rule: every operation.
        All = 2 "all",
        /// Read records, or be a member of a group.
        Read = 3 "read",
        /// Append records, or use a transactional id.
        Write = 4 "write",
        /// Create topics.
        Create = 5 "create",
        /// Delete topics, records, groups or offsets.
        Delete = 6 "delete",
        /// Add partitions, or administer the cluster.
        Alter = 7 "alter",
        /// See the resource and its state.
        Describe = 8 "describe",
        /// Stored for Kafka's tools. It allows nothing: brokers have certificates.
        ClusterAction = 9 "cluster-action",
        /// See configs or quotas.
        DescribeConfigs = 10 "describe-configs",
        /// Change configs or quotas.
        AlterConfigs = 11 "alter-configs",
        /// Get a producer id.
        IdempotentWrite = 12 "idempotent-write",
    }
}

impl Operation {
    /// The other operation that an allow rule for this one also allows.
    pub fn implied(self) -> Option<Self> {
        match self {
            Self::Read | Self::Write | Self::Delete | Self::Alter => Some(Self::Describe),
            Self::AlterConfigs => Some(Self::DescribeConfigs),
            _ => None,
        }
    }

    /// Whether this operation on the cluster allows it for topics as a whole. Records are not
    /// deleted that way.
    pub fn reaches_topics(self) -> bool {
        matches!(self, Self::Create | Self::Delete)
    }

    /// Whether this operation on the cluster holds even for a topic with a deny rule.
    pub fn overrides_topic_denial(self) -> bool {
        self == Self::Create
    }
}

named_enum! {
    /// The kinds of things that rules protect.
    ResourceType as "resource type" {
        /// Topics.
        Topic = 2 "topic",
        /// Consumer groups.
        Group = 3 "group",
        /// The cluster.
        Cluster = 4 "cluster",
        /// Transactional ids.
        TransactionalId = 5 "txn",
    }
}

impl ResourceType {
    /// The resource of this type with this name.
    pub fn named(self, name: &str) -> Resource<'_> {
        match self {
            Self::Topic => Resource::Topic(name),
            Self::Group => Resource::Group(name),
            Self::Cluster => Resource::Cluster,
            Self::TransactionalId => Resource::TransactionalId(name),
        }
    }

    /// Whether a rule for this operation means something for this type.
    pub fn has_operation(self, operation: Operation) -> bool {
        self.operations().contains(&operation)
            || self == Self::Cluster && operation.reaches_topics()
    }

    /// The operations that Kafka lists for this type (KIP-430). The cluster's lack Delete.
    pub fn operations(self) -> &'static [Operation] {
        use Operation::*;
        match self {
            Self::Topic => &[
                Read,
                Write,
                Create,
                Delete,
                Alter,
                Describe,
                DescribeConfigs,
                AlterConfigs,
            ],
            Self::Group => &[Read, Delete, Describe, DescribeConfigs, AlterConfigs],
            Self::Cluster => &[
                Create,
                Alter,
                Describe,
                ClusterAction,
                DescribeConfigs,
                AlterConfigs,
                IdempotentWrite,
            ],
            Self::TransactionalId => &[Write, Describe],
        }
    }
}

/// One thing that rules protect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource<'a> {
    /// The cluster as a whole.
    Cluster,
    /// A topic by its name.
    Topic(&'a str),
    /// A consumer group by its id.
    Group(&'a str),
    /// A transactional id.
    TransactionalId(&'a str),
}

impl<'a> Resource<'a> {
    /// Its type.
    pub fn kind(self) -> ResourceType {
        match self {
            Self::Cluster => ResourceType::Cluster,
            Self::Topic(_) => ResourceType::Topic,
            Self::Group(_) => ResourceType::Group,
            Self::TransactionalId(_) => ResourceType::TransactionalId,
        }
    }

    /// Its name. The cluster has the one that Kafka's tools use.
    pub fn name(self) -> &'a str {
        match self {
            Self::Cluster => "kafka-cluster",
            Self::Topic(name) | Self::Group(name) | Self::TransactionalId(name) => name,
        }
    }
}

/// Shortens and escapes the name, which may come from a request.
impl fmt::Display for Resource<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cluster => f.write_str("cluster"),
            _ => write!(f, "{} {}", self.kind(), shown(self.name())),
        }
    }
}
