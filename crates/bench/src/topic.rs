//! The topic that a benchmark writes to and reads from.

use clap::Args;
use highwater_client::{Client, NewTopic};
use highwater_terminal::Size;
use serde::Serialize;
use uuid::Uuid;

use crate::error::Error;
use crate::target::Target;

/// The topic to use, and its settings if it has to be created.
#[derive(Debug, Clone, Args, Serialize)]
#[group(id = "topic_options")]
#[command(next_help_heading = "Topic")]
pub(crate) struct Options {
    /// Topic to use. If it does not exist, the benchmark creates it and deletes it at the end
    /// [default: a random name]
    #[arg(long)]
    #[serde(skip)]
    topic: Option<String>,

    /// Do not delete the topic that the benchmark created
    #[arg(long)]
    #[serde(skip)]
    keep_topic: bool,

    /// Number of partitions
    #[arg(
        short,
        long,
        value_name = "COUNT",
        default_value_t = 1,
        value_parser = clap::value_parser!(u32).range(1..)
    )]
    #[serde(skip)]
    partitions: u32,

    /// Replication factor
    #[arg(
        short,
        long,
        value_name = "COUNT",
        default_value_t = 1,
        value_parser = clap::value_parser!(u32).range(1..)
    )]
    replicas: u32,

    /// Acknowledge writes before they are synced to disk (write.caching=true)
    #[arg(long)]
    pub(crate) write_caching: bool,

    /// Limit each partition to this size (retention.bytes), so that segments are recycled
    #[arg(long, value_name = "BYTES")]
    retention_bytes: Option<Size>,

    /// Size of a segment (segment.bytes)
    #[arg(long, value_name = "BYTES")]
    segment_bytes: Option<Size>,
}

/// A topic that is there.
#[derive(Debug, Clone)]
pub struct Topic {
    /// Its name.
    pub(crate) name: String,
    /// How many partitions it has.
    pub(crate) partitions: u32,
    /// Whether it was made here.
    pub(crate) is_new: bool,
    /// Whether it is deleted at the end.
    is_temporary: bool,
}

impl Topic {
    /// Finds or makes the topic.
    pub(crate) async fn new(client: &Client, options: &Options) -> Result<Self, Error> {
        let admin = client.admin();
        let name = options
            .topic
            .clone()
            .unwrap_or_else(|| format!("bench-{}", Uuid::new_v4().simple()));
        let what = format!("cannot create topic \"{name}\"");
        let ensured = admin.ensure_topic(options.new_topic(&name)).await;
        let is_new = ensured.map_err(|error| Error::broker(what, error))?;
        let partitions = if is_new {
            options.partitions
        } else {
            let what = format!("cannot describe topic \"{name}\"");
            let found = admin.topic(&name).await;
            let found = found.map_err(|error| Error::broker(what, error))?;
            u32::try_from(found.partitions.len()).unwrap_or(u32::MAX)
        };
        Ok(Self {
            name,
            partitions,
            is_new,
            is_temporary: is_new && !options.keep_topic,
        })
    }

    /// Deletes the topic if it was made here, and is not to be kept.
    ///
    /// # Errors
    /// The broker refuses, or cannot be reached.
    pub async fn remove(&self, target: &Target) -> Result<(), Error> {
        if !self.is_temporary {
            return Ok(());
        }
        let deleted = target.client.admin().delete_topic(&self.name, None).await;
        deleted
            .map_err(|error| Error::broker(format!("cannot delete topic \"{}\"", self.name), error))
    }
}

impl Options {
    fn new_topic(&self, name: &str) -> NewTopic {
        let mut topic = NewTopic::new(name)
            .partitions(self.partitions)
            .replication_factor(self.replicas);
        if self.write_caching {
            topic = topic.config("write.caching", true);
        }
        for (config, size) in [
            ("retention.bytes", self.retention_bytes),
            ("segment.bytes", self.segment_bytes),
        ] {
            if let Some(Size(bytes)) = size {
                topic = topic.config(config, bytes);
            }
        }
        topic
    }
}
