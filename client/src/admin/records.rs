//! Finding offsets and trimming partitions.

use std::time::Duration;

use highwater_proto::{ApiError, Offset, Reason, boxed, v1};

use super::Admin;
use crate::offsets::{self, FoundOffset, StartOffset};
use crate::rpc;
use crate::{Error, Isolation, Losses};

impl Admin {
    /// A consumer with this admin's connections and isolation.
    #[cfg(feature = "tools")]
    pub fn consumer(&self) -> crate::ConsumerBuilder {
        crate::ConsumerBuilder::new(self.cluster.clone()).isolation(self.isolation)
    }

    /// The offset after a partition's last record, including those of open transactions.
    ///
    /// # Errors
    /// As [`Admin::find_offset`].
    #[boxed]
    pub async fn high_watermark(&self, topic: &str, partition: u32) -> Result<Offset, Error> {
        let admin = self.isolation(Isolation::Uncommitted);
        Ok(admin
            .find_offset(topic, partition, StartOffset::Latest)
            .await?
            .offset)
    }

    /// The offsets that a partition has skipped because their records may be lost, as its leader
    /// knows them. A program that keeps results of its records compares the [`Losses::epoch`].
    ///
    /// # Errors
    /// As [`Admin::find_offset`].
    #[boxed]
    pub async fn losses(&self, topic: &str, partition: u32) -> Result<Losses, Error> {
        let found = offsets::end_and_losses(&self.cluster, topic, partition, self.isolation);
        Ok(found.await?.1)
    }

    /// Waits until the transactions that are open in a partition have ended there. One may be
    /// committed already, while its records are still hidden from readers of committed ones.
    ///
    /// # Errors
    /// As [`Admin::high_watermark`].
    #[boxed]
    pub async fn await_transactions(&self, topic: &str, partition: u32) -> Result<(), Error> {
        const INTERVAL: Duration = Duration::from_millis(50);
        let end = self.high_watermark(topic, partition).await?;
        let stable = || self.find_offset(topic, partition, StartOffset::Latest);
        while stable().await?.offset < end {
            tokio::time::sleep(INTERVAL).await;
        }
        Ok(())
    }

    /// Deletes the records of a partition before an offset, or all committed records if it is
    /// `None`. Returns the offset at which the partition then starts.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC_OR_PARTITION`, `OFFSET_OUT_OF_RANGE`.
    #[boxed]
    pub async fn trim_partition(
        &self,
        topic: &str,
        partition: u32,
        before: Option<Offset>,
    ) -> Result<Offset, Error> {
        let request = v1::TrimPartitionsRequest {
            items: vec![v1::TrimItem {
                partition: Some(v1::TopicPartition {
                    topic: topic.to_owned(),
                    partition,
                    ..v1::TopicPartition::default()
                }),
                before_offset: before.map(u64::from),
            }],
            override_owner: self.override_owner,
        };
        let trim = |channel| {
            let request = self.cluster.request(request.clone());
            async move {
                let answer = rpc::send(channel, request).await?;
                match answer.into_inner().outcomes.into_iter().next() {
                    Some(v1::TrimOutcome {
                        error: Some(error), ..
                    }) => Err(error.into()),
                    Some(outcome) => Ok(Offset(outcome.log_start_offset)),
                    None => Err(ApiError::new(
                        Reason::UnknownServerError,
                        "the broker returned nothing for the partition",
                    )),
                }
            }
        };
        offsets::at_leader(&self.cluster, topic, partition, trim).await
    }

    /// Has a partition whose log ends at the first of `offsets` continue after them, as after a
    /// loss. It succeeds if they are skipped already.
    ///
    /// # Errors
    /// `OFFSET_OUT_OF_RANGE` if the log ends elsewhere; `INVALID_REQUEST` for more than 4 * 10^12
    /// offsets; those of a write to the topic.
    #[cfg(feature = "tools")]
    #[boxed]
    pub async fn skip_offsets(
        &self,
        topic: &str,
        partition: u32,
        offsets: std::ops::Range<u64>,
    ) -> Result<(), Error> {
        let request = v1::SkipOffsetsRequest {
            partition: Some(v1::TopicPartition {
                topic: topic.to_owned(),
                partition,
                ..v1::TopicPartition::default()
            }),
            start_offset: offsets.start,
            end_offset: offsets.end,
            override_owner: self.override_owner,
        };
        let skip = |channel| {
            let request = self.cluster.request(request.clone());
            async move {
                rpc::send(channel, request).await?;
                Ok(())
            }
        };
        offsets::at_leader(&self.cluster, topic, partition, skip).await
    }

    /// Finds an offset of a partition: its first, its next, or the first at or after a time.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC_OR_PARTITION`, or the partition's leader cannot be reached.
    #[boxed]
    pub async fn find_offset(
        &self,
        topic: &str,
        partition: u32,
        start: StartOffset,
    ) -> Result<FoundOffset, Error> {
        offsets::find(&self.cluster, topic, partition, start, self.isolation).await
    }

    /// Checks the `read` permission on a topic, for a caller that may find nothing to read.
    ///
    /// # Errors
    /// `TOPIC_AUTHORIZATION_FAILED`, or the topic's metadata is not available.
    #[cfg(feature = "tools")]
    #[boxed]
    pub async fn check_may_read(&self, topic: &str) -> Result<(), Error> {
        crate::RawClient::check_may_read(&self.cluster, topic).await
    }

    /// Finds the offset below which records may have been appended more than `age_ms` ago. With
    /// that `retention.ms`, at most those records are expired now. Their timestamps play no part.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC_OR_PARTITION`, or the partition's leader cannot be reached. A broker of 0.1.2
    /// answers with `INVALID_REQUEST`.
    #[cfg(feature = "tools")]
    #[boxed]
    pub async fn end_of_older(
        &self,
        topic: &str,
        partition: u32,
        age_ms: u64,
    ) -> Result<Offset, Error> {
        offsets::end_of_older(&self.cluster, topic, partition, age_ms).await
    }

    /// Finds the first record at or after an offset, with its timestamp if it has one. `None` if no
    /// such record is committed yet.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC_OR_PARTITION`, or the partition's leader cannot be reached.
    #[boxed]
    pub async fn record_at(
        &self,
        topic: &str,
        partition: u32,
        offset: Offset,
    ) -> Result<Option<FoundOffset>, Error> {
        offsets::record_at(&self.cluster, topic, partition, offset).await
    }
}
