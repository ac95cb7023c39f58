//! A cluster that speaks Kafka's protocol, from Kafka 2.4 on.

mod access;
mod brokers;
mod committed;
mod connection;
mod groups;
mod records;
mod response;
mod sasl;
mod tls;
mod topics;

use std::collections::BTreeMap;

use async_trait::async_trait;
use bytes::Bytes;

use self::brokers::Brokers;
pub use self::sasl::{Mechanism, Sasl};
pub use self::tls::KafkaTls;
use crate::{
    Access, Bounds, Cluster, Commits, Config, Fetched, NewTopic, Partition, Producer, Result, Topic,
};

/// How a Kafka cluster is reached.
#[derive(Default)]
pub struct KafkaConfig {
    /// Some of its brokers, as `HOST:PORT`.
    pub bootstrap: Vec<String>,
    /// `None` for plain text.
    pub tls: Option<KafkaTls>,
    /// `None` if the listener needs no login.
    pub sasl: Option<Sasl>,
}

/// A Kafka cluster, or the Kafka listeners of a Highwater cluster, as source or target.
pub struct KafkaCluster {
    brokers: Brokers,
}

impl KafkaCluster {
    /// Connects and learns the cluster's brokers.
    ///
    /// # Errors
    /// If no bootstrap broker answers, or TLS or the login fails.
    pub async fn connect(config: KafkaConfig) -> Result<Self> {
        let is_anonymous = config.sasl.is_none();
        let brokers = Brokers::new(config);
        brokers.metadata(Some(&[])).await.map_err(|mut error| {
            // A listener with SASL answers ApiVersions, and hangs up on anything else.
            let remedy =
                "if the listener requires authentication, add --kafka-sasl and --kafka-user";
            if is_anonymous {
                error.remedy.get_or_insert_with(|| remedy.into());
            }
            error
        })?;
        Ok(Self { brokers })
    }
}

#[async_trait(?Send)]
impl Cluster for KafkaCluster {
    async fn id(&self) -> Result<String> {
        let metadata = self.brokers.metadata(Some(&[])).await?;
        Ok(topics::cluster_id(metadata.cluster_id))
    }

    fn is_native(&self) -> bool {
        false
    }

    async fn topic_names(&self) -> Result<Vec<String>> {
        topics::names(&self.brokers).await
    }

    async fn topic(&self, name: &str) -> Result<Option<Topic>> {
        topics::describe(&self.brokers, name).await
    }

    async fn configs(&self, name: &str) -> Result<BTreeMap<String, Config>> {
        topics::configs(&self.brokers, name).await
    }

    async fn create_topic(&self, topic: &NewTopic) -> Result<()> {
        topics::create(&self.brokers, topic).await
    }

    async fn set_configs(&self, topic: &str, changes: &[(&str, Option<&str>)]) -> Result<()> {
        topics::set_configs(&self.brokers, topic, changes).await
    }

    async fn add_partitions(&self, name: &str, total: u32) -> Result<()> {
        topics::add_partitions(&self.brokers, name, total).await
    }

    async fn bounds(&self, partition: &Partition) -> Result<Bounds> {
        records::bounds(&self.brokers, partition).await
    }

    async fn end(&self, partition: &Partition) -> Result<u64> {
        records::end(&self.brokers, partition).await
    }

    async fn fetch(&self, partition: &Partition, offset: u64, max_bytes: u32) -> Result<Fetched> {
        records::fetch(&self.brokers, partition, offset, max_bytes).await
    }

    async fn new_producer(&self) -> Result<Producer> {
        records::new_producer(&self.brokers).await
    }

    async fn append(&self, partition: &Partition, batch: Bytes) -> Result<u64> {
        records::append(&self.brokers, partition, batch).await
    }

    async fn trim(&self, partition: &Partition, before: u64) -> Result<()> {
        records::trim(&self.brokers, partition, before).await
    }

    async fn groups(&self) -> Result<Vec<String>> {
        groups::list(&self.brokers).await
    }

    async fn commits(&self, group: &str) -> Result<Commits> {
        groups::commits(&self.brokers, group).await
    }

    async fn commit(&self, group: &str, commits: &Commits) -> Result<()> {
        groups::commit(&self.brokers, group, commits).await
    }

    async fn access(&self) -> Result<Access> {
        access::describe(&self.brokers).await
    }
}
