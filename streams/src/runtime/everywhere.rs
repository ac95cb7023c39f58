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
    /// Returns when the tables have all records that exist now. No task may be running.
    ///
    /// The rows of an earlier session go, since the topic may be another one or have dropped their
    /// deletes. They stay if it is trimmed, which may have removed rows that are current.
    pub(super) async fn load(instance: &'a Instance, deployment: &Deployment) -> Result<Self> {
        let mut reader = Self {
            instance,
            consumer: instance
                .client
                .consumer()
                .skip_deleted()
                .build_batches()
                .await?,
        };
        let topics: BTreeSet<_> = instance
            .graph
            .everywhere
            .iter()
            .map(|table| &table.topic.name)
            .collect();
        let mut ends = BTreeMap::new();
        for topic in topics {
            let (admin, mut is_trimmed) = (instance.client.admin(), false);
            for partition in 0..deployment.topics[&**topic].1 {
                let start = admin.find_offset(topic, partition, StartOffset::Earliest);
                is_trimmed |= start.await?.offset.0 > 0;
                let end = admin.high_watermark(topic, partition).await?;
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
            if !is_trimmed {
                instance.graph.clear_everywhere(topic);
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
        let (partition, position) = self.apply_next().await?;
        let mut board = self.instance.board();
        board.everywhere.insert(partition.clone(), position);
        Ok((partition, position))
    }

    async fn apply_next(&mut self) -> Result<(TopicPartition, u64)> {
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

#[cfg(test)]
mod tests {
    use highwater_broker::Broker;
    use highwater_client::{Client, NewTopic, Record};
    use highwater_kit::in_time;

    use super::*;
    use crate::runtime::{Settings, Until};
    use crate::{App, Topic};

    /// The keys of a table that is loaded with `a`, and again after `change` and a write of `b`.
    async fn keys_after(change: impl AsyncFnOnce(&Client)) -> Vec<String> {
        let broker = Broker::builder().in_memory().configure(|config| {
            config.compaction.check_ms = 50;
            config.compaction.active_segment_ms = 1;
        });
        let broker = broker.start().await.unwrap();
        let (client, app) = (
            Client::connect(broker.address()).await.unwrap(),
            App::new("app"),
        );
        let [input, rows, output] = ["in", "rows", "out"].map(Topic::<String, _>::text);
        let table = app.table_everywhere(&rows);
        app.stream(&input)
            .with_everywhere(&table, String::clone, |_, row| row.cloned())
            .to(&output);
        let instance = Instance::new(
            &client,
            Settings::new("app"),
            app.take_graph(),
            Until::Stopped,
        );
        let load_with = async |key| {
            for name in ["in", "rows"] {
                let topic = NewTopic::new(name).partitions(1);
                let topic = topic.config("cleanup.policy", "compact");
                let topic = topic.config("min.cleanable.dirty.ratio", 0);
                let topic = topic.config("delete.retention.ms", 0);
                client.admin().ensure_topic(topic).await.unwrap();
            }
            send(&client, Record::to("rows").key(key).value("row")).await;
            let deployment = crate::runtime::deploying::deploy_for_test(&instance)
                .await
                .unwrap();
            let loading = EverywhereReader::load(&instance, &deployment);
            in_time(loading).await.unwrap();
        };
        load_with("a").await;
        in_time(change(&client)).await;
        load_with("b").await;
        let keys = BTreeSet::from_iter(table.rows.read().keys().cloned());
        Vec::from_iter(keys)
    }

    async fn send(client: &Client, record: Record<'_>) {
        let producer = client.producer().build().unwrap();
        producer.send(record).await.unwrap().await.unwrap();
    }

    #[tokio::test]
    async fn the_rows_of_a_topic_that_is_created_anew_go() {
        let delete = async |client: &Client| {
            client.admin().delete_topic("rows", None).await.unwrap();
        };
        assert_eq!(keys_after(delete).await, ["b"]);
    }

    #[tokio::test]
    async fn a_row_whose_delete_has_expired_goes() {
        let delete = async |client: &Client| {
            send(client, Record::to("rows").key("a")).await;
            send(client, Record::to("rows").key("b").value("row")).await;
            let first_offset = async || {
                let consumer = client.consumer().topic("rows", StartOffset::Earliest);
                let mut consumer = consumer.build().await.unwrap();
                consumer.recv().await.unwrap().offset
            };
            while first_offset().await < 2 {}
        };
        assert_eq!(keys_after(delete).await, ["b"]);
    }

    #[tokio::test]
    async fn the_rows_that_a_trim_has_removed_stay() {
        let trim = async |client: &Client| {
            let policy = highwater_client::ConfigChanges::default().set("cleanup.policy", "delete");
            client.admin().alter_topic("rows", policy).await.unwrap();
            client
                .admin()
                .trim_partition("rows", 0, None)
                .await
                .unwrap();
        };
        assert_eq!(keys_after(trim).await, ["a", "b"]);
    }
}
