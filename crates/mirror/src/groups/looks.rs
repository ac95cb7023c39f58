//! What one round of copying commits has to know of the partitions. Each is asked once.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::StreamExt;
use highwater_proto::TopicPartition;

use super::Partitions;
use crate::context::Context;
use crate::partition::PartitionCopy;
use crate::{Error, Result};

/// What was found out about partitions. It holds for the commits that were read before.
#[derive(Default)]
pub(super) struct Looks {
    are_same: RefCell<BTreeMap<TopicPartition, bool>>,
    starts: RefCell<BTreeMap<TopicPartition, u64>>,
}

impl Looks {
    /// Looks side by side at the partitions in which a group has `moved` or is `behind`, and leaves
    /// half of the permits to the records.
    pub(super) async fn at(
        context: &Context<'_>,
        partitions: &Partitions<'_>,
        moved: BTreeSet<TopicPartition>,
        behind: BTreeSet<TopicPartition>,
    ) -> Self {
        let looks = Self::default();
        let all = moved.union(&behind).map(async |name| {
            let look = async || {
                if moved.contains(name) {
                    looks.is_same(context, &partitions[name]).await?;
                }
                if behind.contains(name) {
                    looks.start(context, &partitions[name]).await?;
                }
                Ok(())
            };
            // A group that needs it tries again, and reports what is wrong.
            drop(context.retry.run_within(Some(Duration::ZERO), look).await);
        });
        let parallel = context.options.parallel.div_ceil(2);
        let all = futures::stream::iter(all).buffer_unordered(parallel);
        all.collect::<()>().await;
        looks
    }

    /// Whether offsets still mean what the checkpoints say. Commits name a topic without its id, so
    /// they may belong to its successor, or to records that took the place of lost ones.
    pub(super) async fn is_same(
        &self,
        context: &Context<'_>,
        copy: &PartitionCopy<'_>,
    ) -> Result<bool> {
        let (source, name) = (&copy.source, &copy.source.topic);
        if let Some(is_same) = self.are_same.borrow().get(&source.name()) {
            return Ok(*is_same);
        }
        // A broker that has just started may not know it yet.
        let unknown = || Error::transient(format!("the source has no topic \"{name}\""));
        let topic = context.source.topic(name).await?.ok_or_else(unknown)?;
        let is_same = topic.id == source.topic_id && copy.is_as_known().await?;
        self.are_same.borrow_mut().insert(source.name(), is_same);
        Ok(is_same)
    }

    /// Where the target's log begins.
    pub(super) async fn start(
        &self,
        context: &Context<'_>,
        copy: &PartitionCopy<'_>,
    ) -> Result<u64> {
        let name = copy.source.name();
        if let Some(start) = self.starts.borrow().get(&name) {
            return Ok(*start);
        }
        let start = context.target.bounds(&copy.target).await?.start;
        self.starts.borrow_mut().insert(name, start);
        Ok(start)
    }
}
