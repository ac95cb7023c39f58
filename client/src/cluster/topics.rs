//! Looks up topics, and updates the metadata cache when one is created or deleted.

use std::sync::{Arc, PoisonError};
use std::time::Instant;

use highwater_proto::{ApiError, Reason, TopicId};

use super::{Cluster, PATIENCE_WITH_DETAILS, UNKNOWN_TOPIC_PATIENCE};
use crate::Error;
use crate::metadata::Topic;

impl Cluster {
    /// Forgets a deleted topic. Stale metadata that still lists it is ignored.
    pub(crate) fn forget_topic(&self, name: &str, id: Option<TopicId>) {
        let mut metadata = self
            .metadata
            .write()
            .unwrap_or_else(PoisonError::into_inner);
        Arc::make_mut(&mut metadata).forget(name, id);
    }

    /// Loads a new topic's metadata from the broker that answered last, which created it. Other
    /// brokers may not know it yet.
    pub(crate) async fn take_up_new_topic(&self, name: &str, id: Option<TopicId>) {
        if let Some(known) = self.metadata().topic(name).map(|topic| topic.id)
            && Some(known) != id
        {
            self.forget_topic(name, Some(known));
        }
        let Some(address) = self.addresses_to_ask().into_iter().next() else {
            return;
        };
        let topics = [name.to_owned()];
        let asked = self.ask_for_metadata(address, &topics);
        // Without an answer it is looked up when it is first used.
        let answer = tokio::time::timeout(PATIENCE_WITH_DETAILS, asked).await;
        if !matches!(answer, Ok(Ok(_))) {
            tracing::debug!(
                topic = name,
                "no metadata arrived for a newly created topic"
            );
        }
    }

    /// A topic, looked up again if it is known: it may have grown, or been created anew. What is
    /// known does if no broker answers soon.
    pub(crate) async fn current_topic(&self, name: &str) -> Result<Arc<Topic>, Error> {
        if self.metadata().topic(name).is_some() {
            let names = [name.to_owned()];
            drop(tokio::time::timeout(PATIENCE_WITH_DETAILS, self.refresh(&names)).await);
        }
        self.topic(name).await
    }

    /// A topic, looked up if it is not known yet.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC_OR_PARTITION` when no broker knows it after a second; see
    /// [`Cluster::refresh`] for others.
    pub(crate) async fn topic(&self, name: &str) -> Result<Arc<Topic>, Error> {
        if let Some(topic) = self.metadata().shared_topic(name) {
            return Ok(topic);
        }
        let give_up_at = Instant::now() + UNKNOWN_TOPIC_PATIENCE;
        for failures in 1.. {
            let metadata = self.refresh(&[name.to_owned()]).await?;
            if let Some(topic) = metadata.shared_topic(name) {
                return Ok(topic);
            }
            metadata.check_authorized(name)?;
            let wait = self
                .settings
                .backoff
                .wait(failures, crate::random::number());
            if Instant::now() + wait > give_up_at {
                break;
            }
            tokio::time::sleep(wait).await;
        }
        Err(Error::Api(ApiError::new(
            Reason::UnknownTopicOrPartition,
            format!("topic {name} does not exist"),
        )))
    }
}
