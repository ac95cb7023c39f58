//! Looks a topic up when the producer knows too little of it for a record.

use super::Producer;
use super::plan::{NotAppended, Resolutions};
use crate::Error;

impl Producer {
    /// Removes the cause of a refusal, or returns it as an error.
    pub(super) async fn overcome(&self, refusal: NotAppended, topic: &str) -> Result<(), Error> {
        match refusal {
            NotAppended::UnknownTopic => self.look_up(topic).await,
            NotAppended::UnknownPartition(partition) => {
                self.look_up(topic).await?;
                self.shared.core().check_partition(topic, partition)
            }
            NotAppended::Full { .. } => Err(Error::BufferFull),
            NotAppended::Failed(error) => Err(*error),
        }
    }

    pub(super) async fn look_up(&self, name: &str) -> Result<(), Error> {
        self.cluster.current_topic(name).await?;
        // Metadata that is read under the core's lock is never older than the core's topic.
        self.shared.settle(|core| {
            let metadata = self.cluster.metadata();
            let topic = metadata.topic(name);
            topic.map_or_else(Resolutions::default, |topic| {
                core.learn(name, topic.id, topic.partitions(), topic.max_message_bytes)
            })
        });
        Ok(())
    }
}
