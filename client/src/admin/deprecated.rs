//! Released methods that return the protocol's messages, as calls of their successors.

use futures::future::join_all;
use highwater_proto::v1;

use super::{Admin, Moves, PlannedMove, Reassignment};
use crate::{Error, metadata};

impl Admin {
    /// Describes a topic.
    ///
    /// # Errors
    /// As [`Admin::topic`].
    #[deprecated(note = "use `Admin::topic`")]
    pub async fn describe_topic(&self, name: &str) -> Result<v1::DescribeTopicResponse, Error> {
        self.raw().describe_topic(name).await
    }

    /// Describes a topic from the view of one broker.
    ///
    /// # Errors
    /// As [`Admin::topic_on`].
    #[deprecated(note = "use `Admin::topic_on`")]
    pub async fn describe_topic_on(
        &self,
        broker: &v1::Broker,
        name: &str,
    ) -> Result<v1::DescribeTopicResponse, Error> {
        self.raw().describe_topic_on(broker, name).await
    }

    /// Lists all topics.
    ///
    /// # Errors
    /// As [`Admin::topics`].
    #[deprecated(note = "use `Admin::topics`")]
    pub async fn list_topics(&self) -> Result<Vec<v1::TopicMetadata>, Error> {
        self.raw().list_topics().await
    }

    /// The brokers and topics, including every change acknowledged before the call.
    ///
    /// # Errors
    /// As [`Admin::linearizable_topology`].
    #[deprecated(note = "use `Admin::linearizable_topology`")]
    pub async fn linearizable_metadata(
        &self,
        topics: &[String],
    ) -> Result<v1::ClusterMetadata, Error> {
        self.raw().linearizable_metadata(topics).await
    }

    /// The brokers and topics, as one broker knows them.
    ///
    /// # Errors
    /// As [`Admin::topology`].
    #[deprecated(note = "use `Admin::topology`")]
    pub async fn metadata(&self, topics: &[String]) -> Result<v1::ClusterMetadata, Error> {
        self.raw().metadata(topics).await
    }

    /// Describes the cluster.
    ///
    /// # Errors
    /// As [`Admin::cluster`].
    #[deprecated(note = "use `Admin::cluster`")]
    pub async fn describe_cluster(&self) -> Result<v1::DescribeClusterResponse, Error> {
        self.raw().describe_cluster().await
    }

    /// Asks each broker about itself. A broker that fails to answer comes with its error.
    #[deprecated(note = "use `Admin::broker_status`")]
    pub async fn describe_brokers(
        &self,
        brokers: Vec<v1::Broker>,
    ) -> Vec<(v1::Broker, Result<v1::DescribeClusterResponse, Error>)> {
        let asked = brokers.into_iter().map(|broker| async move {
            let address = metadata::address_of(&broker);
            (broker, self.raw().describe_broker(&address).await)
        });
        join_all(asked).await
    }

    /// Lists all consumer groups.
    ///
    /// # Errors
    /// As [`Admin::groups`].
    #[deprecated(note = "use `Admin::groups`")]
    pub async fn list_groups(&self) -> Result<Vec<v1::ListedGroup>, Error> {
        self.raw().list_groups().await
    }

    /// Describes a consumer group.
    ///
    /// # Errors
    /// As [`Admin::group`].
    #[deprecated(note = "use `Admin::group`")]
    pub async fn describe_group(&self, group: &str) -> Result<v1::DescribedGroup, Error> {
        self.raw().describe_group(group).await
    }

    /// Lists the committed offsets of a group.
    ///
    /// # Errors
    /// As [`Admin::committed_offsets`].
    #[deprecated(note = "use `Admin::committed_offsets`")]
    pub async fn group_offsets(&self, group: &str) -> Result<Vec<v1::CommittedOffset>, Error> {
        self.raw().group_offsets(group).await
    }

    /// Lists the moves that are under way.
    ///
    /// # Errors
    /// As [`Admin::reassignments`].
    #[deprecated(note = "use `Admin::reassignments`")]
    pub async fn moves(&self, topic: Option<&str>) -> Result<Vec<v1::Move>, Error> {
        self.raw().moves(topic).await
    }

    /// Moves replicas to other brokers.
    ///
    /// # Errors
    /// As [`Admin::reassign`].
    #[deprecated(note = "use `Admin::reassign`")]
    pub async fn move_replicas(&self, moves: Moves) -> Result<Vec<v1::PlannedMove>, Error> {
        self.reassign(moves).await.map(messages)
    }

    /// Starts a [`Reassignment::replication_factor`].
    ///
    /// # Errors
    /// As [`Admin::reassign`].
    #[deprecated(note = "use `Admin::reassign`")]
    pub async fn set_replication_factor(
        &self,
        topic: &str,
        replicas: u32,
    ) -> Result<Vec<v1::PlannedMove>, Error> {
        let change = Reassignment::replication_factor(topic, replicas);
        self.reassign(change).await.map(messages)
    }

    /// Checks a [`Reassignment::replication_factor`], and changes nothing.
    ///
    /// # Errors
    /// As [`Admin::reassign`].
    #[deprecated(note = "use `Admin::reassign`")]
    pub async fn validate_replication_factor(
        &self,
        topic: &str,
        replicas: u32,
    ) -> Result<Vec<v1::PlannedMove>, Error> {
        let change = Reassignment::replication_factor(topic, replicas).validate_only();
        self.reassign(change).await.map(messages)
    }

    /// Starts a [`Reassignment::decommission`].
    ///
    /// # Errors
    /// As [`Admin::reassign`].
    #[deprecated(note = "use `Admin::reassign`")]
    pub async fn decommission_broker(&self, broker: u32) -> Result<Vec<v1::PlannedMove>, Error> {
        let change = Reassignment::decommission(broker);
        self.reassign(change).await.map(messages)
    }

    /// Checks a [`Reassignment::decommission`], and changes nothing.
    ///
    /// # Errors
    /// As [`Admin::reassign`].
    #[deprecated(note = "use `Admin::reassign`")]
    pub async fn validate_decommission(&self, broker: u32) -> Result<Vec<v1::PlannedMove>, Error> {
        let change = Reassignment::decommission(broker).validate_only();
        self.reassign(change).await.map(messages)
    }

    /// Cancels the moves of one partition, of a topic, or all.
    ///
    /// # Errors
    /// As [`Admin::cancel_reassignments`].
    #[deprecated(note = "use `Admin::cancel_reassignments`")]
    pub async fn cancel_moves(
        &self,
        topic: Option<&str>,
        partition: Option<u32>,
    ) -> Result<Vec<v1::PlannedMove>, Error> {
        self.cancel_reassignments(topic, partition)
            .await
            .map(messages)
    }

    /// Cancels the decommissioning of a broker.
    ///
    /// # Errors
    /// As [`Admin::recommission_broker`].
    #[deprecated(note = "use `Admin::recommission_broker`")]
    pub async fn cancel_decommission(&self, broker: u32) -> Result<Vec<v1::PlannedMove>, Error> {
        self.recommission_broker(broker).await.map(messages)
    }
}

fn messages(moves: Vec<PlannedMove>) -> Vec<v1::PlannedMove> {
    let message = |planned: PlannedMove| v1::PlannedMove {
        topic: planned.topic,
        partition: planned.partition,
        from_broker_ids: planned.from,
        to_broker_ids: planned.to,
    };
    moves.into_iter().map(message).collect()
}
