//! Administering consumer groups and their offsets.

use std::sync::Arc;

use highwater_proto::{Offset, boxed, v1};

use crate::cluster::Repeat;
use crate::rpc::Route;
use crate::{Admin, Error};

/// Converts one partition's result to an error if it failed.
pub(crate) fn of_partition(
    partition: Option<&v1::TopicPartition>,
    error: Option<v1::Error>,
) -> Result<(), Error> {
    let Some(error) = error else {
        return Ok(());
    };
    let (topic, index) = partition.map_or(("", 0), |named| (&named.topic[..], named.partition));
    Err(Error::Partition {
        topic: Arc::from(topic),
        partition: index,
        source: error.into(),
    })
}

impl Admin {
    /// Sets committed offsets (topic, partition, offset) of a group without members. Members that
    /// join later start there.
    ///
    /// # Errors
    /// `NON_EMPTY_GROUP`; `OFFSET_OUT_OF_RANGE` for an offset beyond the end of its partition. The
    /// offsets listed before the one that failed are set.
    #[boxed]
    pub async fn set_group_offsets(
        &self,
        group: &str,
        offsets: &[(String, u32, Offset)],
    ) -> Result<(), Error> {
        let commits = offsets.iter().map(|(topic, partition, offset)| {
            let (topic, partition) = (topic.as_str().into(), *partition);
            (crate::TopicPartition { topic, partition }, *offset).into()
        });
        self.set_group_commits(group, &Vec::from_iter(commits))
            .await
    }

    /// Like [`Admin::set_group_offsets`], with the metadata of each offset.
    ///
    /// # Errors
    /// As [`Admin::set_group_offsets`].
    #[boxed]
    pub async fn set_group_commits(
        &self,
        group: &str,
        offsets: &[crate::OffsetCommit],
    ) -> Result<(), Error> {
        let to_commit = |commit: &crate::OffsetCommit| v1::OffsetToCommit {
            partition: Some(named(&commit.partition.topic, commit.partition.partition)),
            offset: commit.offset.0,
            metadata: commit.metadata.clone(),
            ..Default::default()
        };
        let request = v1::CommitOffsetsRequest {
            group_id: group.to_owned(),
            offsets: offsets.iter().map(to_commit).collect(),
            ..Default::default()
        };
        self.cluster.commit_offsets(request).await
    }

    /// Deletes committed offsets of partitions whose topics no member of the group subscribes to.
    ///
    /// # Errors
    /// `GROUP_ID_NOT_FOUND`, `GROUP_SUBSCRIBED_TO_TOPIC`.
    #[boxed]
    pub async fn delete_group_offsets(
        &self,
        group: &str,
        partitions: &[(String, u32)],
    ) -> Result<(), Error> {
        let request = v1::DeleteOffsetsRequest {
            group_id: group.to_owned(),
            partitions: partitions
                .iter()
                .map(|(topic, partition)| named(topic, *partition))
                .collect(),
        };
        let answer = self
            .call(Route::Coordinator(group, Repeat::Safe), &request)
            .await?;
        let mut results = answer.results.into_iter();
        results.try_for_each(|result| of_partition(result.partition.as_ref(), result.error))
    }

    /// Deletes a group without members, and all its committed offsets or queues.
    ///
    /// # Errors
    /// `GROUP_ID_NOT_FOUND`, `NON_EMPTY_GROUP`.
    #[boxed]
    pub async fn delete_group(&self, group: &str) -> Result<(), Error> {
        let request = v1::DeleteGroupRequest {
            group_id: group.to_owned(),
        };
        self.call(Route::Coordinator(group, Repeat::Unsafe), &request)
            .await?;
        Ok(())
    }
}

pub(crate) fn named(topic: &str, partition: u32) -> v1::TopicPartition {
    v1::TopicPartition {
        topic: topic.to_owned(),
        topic_id: bytes::Bytes::new(),
        partition,
    }
}
