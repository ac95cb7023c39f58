//! Start offsets of newly assigned partitions: the group's last commit, or else the offset chosen
//! by [`beginning`], which is committed before reading.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures::{StreamExt, TryStreamExt, stream};
use highwater_proto::{ApiError, CollectTree as _, Offset, Reason, SortIndirect as _, TopicId, v1};
use tokio::time::{Instant, timeout, timeout_at};

use super::beginning::{self, Partitions};
use super::commit;
use super::membership::{Owned, is_removal};
use super::task::{Shared, named};
use crate::cluster::Cluster;
use crate::{Admin, Error, Isolation, OffsetReset, StartOffset, offsets};

/// The timeout of an optional step before reading starts. Two may run in a row, and no heartbeat is
/// sent meanwhile.
const PATIENCE: Duration = Duration::from_secs(5);
/// The maximum number of concurrent offset lookups.
const LOOKUPS_AT_ONCE: usize = 32;

/// Whether a member commits the offsets at which its group begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StartCommit {
    LeftToProgram,
    /// If it fails, reading starts anyway and a later commit covers it.
    Attempted,
    /// If it fails, the member joins anew: arriving late, it would undo a transaction's commit.
    Required,
}

/// See the module.
pub(super) struct Starts {
    shared: Arc<Shared>,
    cluster: Arc<Cluster>,
    reset: OffsetReset,
    commit: StartCommit,
    /// The topics that existed before the member joined: "from now on" means the join, not the
    /// assignment. `None` if not needed, or if the lookup failed.
    when_joined: Option<Partitions>,
}

impl Starts {
    pub(super) fn new(
        shared: Arc<Shared>,
        cluster: Arc<Cluster>,
        reset: OffsetReset,
        commit: StartCommit,
    ) -> Self {
        Self {
            shared,
            cluster,
            reset,
            commit,
            when_joined: None,
        }
    }

    /// Finds out which topics there are, before the member joins.
    pub(super) async fn look_around(&mut self) {
        if beginning::skips_what_is_there(self.reset) {
            let looking = look_around(Arc::clone(&self.shared), Arc::clone(&self.cluster));
            self.when_joined = looking.await;
        }
    }

    /// The start offset of each of these partitions.
    ///
    /// # Errors
    /// The committed offsets cannot be read; nothing is committed and the reset policy is `Fail`;
    /// a required commit fails.
    pub(super) async fn of(
        &mut self,
        taken: Vec<Owned>,
    ) -> Result<Vec<(Owned, StartOffset)>, Error> {
        let committed = committed(&self.cluster, &self.shared, &taken).await?;
        if beginning::skips_what_is_there(self.reset) {
            let patience = self.patience();
            match timeout(patience, self.learn_beginnings(&taken)).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => tracing::debug!(%error, "cannot tell which partitions are new"),
                Err(_) => tracing::debug!("timed out looking up which partitions are new"),
            }
        }
        let (mut starts, mut begun) = (Vec::new(), Vec::new());
        for (owned, committed) in taken.into_iter().zip(committed) {
            match committed {
                Some(offset) => starts.push((owned, StartOffset::Offset(Offset(offset)))),
                None => begun.push(self.begin(owned)?),
            }
        }
        if self.commits_by_itself() && beginning::skips_what_is_there(self.reset) {
            begun = self.settle(begun).await?;
        }
        starts.extend(begun);
        starts.sort_indirect_by(|(one, _), (other, _)| one.cmp(other));
        Ok(starts)
    }

    fn commits_by_itself(&self) -> bool {
        self.commit != StartCommit::LeftToProgram
    }

    fn patience(&self) -> Duration {
        PATIENCE.min(self.shared.membership().session() / 4)
    }

    fn begin(&self, owned: Owned) -> Result<(Owned, StartOffset), Error> {
        let at_first = self.shared.at_first().get(&owned.topic_id).copied();
        match beginning::start(self.reset, owned.partition, at_first, now_ms()) {
            Some(start) => Ok((owned, start)),
            None => {
                let problem =
                    "the partition has no committed offset, and offset_reset says to fail";
                Err(Error::Partition {
                    topic: owned.topic,
                    partition: owned.partition,
                    source: ApiError::new(Reason::OffsetOutOfRange, problem),
                })
            }
        }
    }

    /// Finds out how many partitions each topic had when the group began with it, unless this
    /// member knows already.
    async fn learn_beginnings(&mut self, taken: &[Owned]) -> Result<(), Error> {
        let mut unknown: BTreeSet<TopicId> =
            taken.iter().map(|owned| owned.topic_id).collect_tree();
        unknown.retain(|topic_id| !self.shared.at_first().contains_key(topic_id));
        if unknown.is_empty() {
            return Ok(());
        }
        if self.when_joined.is_none() {
            self.look_around().await;
        }
        let Some(when_joined) = &self.when_joined else {
            return Ok(());
        };
        let group = self.shared.membership().group().to_owned();
        let admin = Admin::new(Arc::clone(&self.cluster));
        let all = admin.group_offsets(&group).await?;
        for topic_id in unknown {
            let committed = all.iter().filter_map(|offset| {
                let named = offset.partition.as_ref()?;
                let is_of_topic = named.topic_id == topic_id.as_bytes()[..];
                (is_of_topic && offset.offset.is_some())
                    .then_some((named.partition, offset.metadata.as_str()))
            });
            // A topic that was not there is new, and so are all of its partitions.
            let when_joined = when_joined.get(&topic_id).copied().unwrap_or_default();
            let at_first =
                beginning::partitions_at_first(committed, when_joined, self.commits_by_itself());
            self.shared.at_first().insert(topic_id, at_first);
        }
        Ok(())
    }

    /// Commits the start offsets, so that no records are skipped if the member crashes or leaves
    /// before receiving any.
    async fn settle(
        &self,
        begun: Vec<(Owned, StartOffset)>,
    ) -> Result<Vec<(Owned, StartOffset)>, Error> {
        if begun.is_empty() {
            return Ok(begun);
        }
        let deadline = Instant::now() + self.patience();
        let finding = find(Arc::clone(&self.cluster), begun.clone());
        // A partition without a leader must not hold up the others.
        let found = match timeout_at(deadline, finding).await {
            Ok(Ok(found)) => found,
            failed => {
                tracing::debug!(?failed, "the group's start offsets will be looked up later");
                return Ok(begun);
            }
        };
        let committing = commit::commit(&self.cluster, &self.shared, &found);
        match timeout_at(deadline, committing).await {
            Ok(Ok(())) => {}
            failed if self.commit != StartCommit::Required => {
                tracing::debug!(?failed, "the group's start offsets will be committed later");
            }
            Ok(Err(error)) if !is_removal(error.reason()) => return Err(error),
            Ok(Err(_)) | Err(_) => {
                let problem = "the group's start offsets could not be committed";
                return Err(ApiError::new(Reason::RequestTimedOut, problem).into());
            }
        }
        let start = |(owned, offset)| (owned, StartOffset::Offset(offset));
        Ok(found.into_iter().map(start).collect())
    }
}

/// Looks up the start offsets.
async fn find(
    cluster: Arc<Cluster>,
    begun: Vec<(Owned, StartOffset)>,
) -> Result<Vec<(Owned, Offset)>, Error> {
    let lookups = begun.into_iter().map(|(owned, start)| {
        let cluster = Arc::clone(&cluster);
        async move {
            let found = offsets::find(
                &cluster,
                &owned.topic,
                owned.partition,
                start,
                Isolation::Committed,
            )
            .await?;
            Ok::<_, Error>((owned, found.offset))
        }
    });
    let lookups: Vec<_> = lookups.collect();
    let lookups = stream::iter(lookups).buffered(LOOKUPS_AT_ONCE);
    lookups.try_collect().await
}

/// The member's topics and their partition counts, read linearizably: an isolated broker's stale
/// metadata would make old partitions look new. `None` if the read fails.
async fn look_around(shared: Arc<Shared>, cluster: Arc<Cluster>) -> Option<Partitions> {
    let topics = shared.membership().named_topics();
    let admin = Admin::new(cluster);
    let asked = timeout(PATIENCE, admin.linearizable_metadata(&topics)).await;
    let topics = asked.ok()?.ok()?.topics.into_iter();
    let partitions = topics.filter_map(|topic| {
        let partitions = u32::try_from(topic.partitions.len()).ok()?;
        Some((TopicId::from_slice(&topic.topic_id)?, partitions))
    });
    Some(partitions.collect())
}

/// Milliseconds since 1970.
fn now_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    i64::try_from(since.unwrap_or_default().as_millis()).unwrap_or(i64::MAX)
}

/// The committed offsets of these partitions.
async fn committed(
    cluster: &Cluster,
    shared: &Shared,
    partitions: &[Owned],
) -> Result<Vec<Option<u64>>, Error> {
    let group = shared.membership().group().to_owned();
    let answer = cluster.fetch_offsets(&group, partitions.iter().map(named).collect());
    let offsets = answer.await?.offsets.into_iter().zip(partitions);
    let offset = |(found, owned): (v1::CommittedOffset, &Owned)| match found.error {
        None => Ok(found.offset),
        Some(error) => Err(Error::Partition {
            topic: Arc::clone(&owned.topic),
            partition: owned.partition,
            source: error.into(),
        }),
    };
    offsets.map(offset).collect()
}
