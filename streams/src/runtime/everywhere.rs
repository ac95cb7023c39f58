//! Reads the topics that each copy holds whole.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;

use highwater_client::{Assignment, BatchConsumer, BatchEvent, StartOffset, TopicPartition};

use super::deployment::Deployment;
use super::{Instance, partition_of};
use crate::error::Result;
use crate::task::read_records;

pub(super) struct EverywhereReader<'a> {
    instance: &'a Instance,
    consumer: BatchConsumer,
}

impl<'a> EverywhereReader<'a> {
    /// Returns when the tables have all records that exist now.
    pub(super) async fn load(instance: &'a Instance, deployment: &Deployment) -> Result<Self> {
        let mut reader = Self {
            instance,
            consumer: instance.client.consumer().build_batches().await?,
        };
        let topics: BTreeSet<_> = instance
            .graph
            .everywhere
            .iter()
            .map(|(topic, _)| &topic.name)
            .collect();
        let mut ends = BTreeMap::new();
        for topic in topics {
            for partition in 0..deployment.topics[&**topic].1 {
                let end = instance
                    .client
                    .admin()
                    .high_watermark(topic, partition)
                    .await?;
                ends.insert(partition_of(topic, partition), end.0);
                reader
                    .consumer
                    .add(Assignment {
                        topic: topic.to_string(),
                        partition,
                        start: StartOffset::Earliest,
                    })
                    .await?;
            }
        }
        while !ends.is_empty() {
            let (partition, position) = reader.read().await?;
            if ends.get(&partition).is_some_and(|end| position >= *end) {
                ends.remove(&partition);
            }
        }
        Ok(reader)
    }

    pub(super) async fn follow(&mut self) -> Result<Infallible> {
        loop {
            self.read().await?;
            tokio::task::yield_now().await;
        }
    }

    /// Applies the next batch, and returns how far its partition is read.
    async fn read(&mut self) -> Result<(TopicPartition, u64)> {
        let Instance {
            graph, settings, ..
        } = self.instance;
        match self.consumer.recv_batch().await? {
            BatchEvent::AtEnd {
                topic,
                partition,
                offset,
                ..
            } => Ok((partition_of(&topic, partition), offset.0)),
            BatchEvent::Batch {
                topic,
                partition,
                from,
                bytes,
            } => {
                let next = read_records(&topic, bytes, |record| {
                    if record.offset >= from
                        && let Some(cause) = graph.update_everywhere(
                            &topic,
                            partition,
                            &record,
                            settings.tolerance.on_unreadable,
                        )?
                    {
                        let offset = record.offset;
                        self.instance.warn(
                            &topic,
                            format_args!(
                                "offset {offset} of {topic}/{partition} is skipped: {cause}"
                            ),
                        );
                    }
                    Ok(())
                })?;
                Ok((partition_of(&topic, partition), next))
            }
        }
    }
}
