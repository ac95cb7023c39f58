//! Where reading or trimming begins in each partition of a topic.

use std::collections::HashMap;
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _};
use highwater_client::{
    Admin, Bounds, Error, Losses, Offset, Reason, StartOffset, TopicId, Topology,
};
use highwater_proto::SortIndirect as _;
use tokio::time::timeout;

use crate::context::{PATIENCE, explain_topic, no_such_topic};
use crate::explain::explain;
use crate::failure::{Cause, Failure};
use crate::last_records;
use crate::offset_spec::{HeldOffsets, OffsetSpec};

/// Thousands at once would flood the brokers, above all when each retries during a failover.
pub(crate) const LOOKUPS_AT_ONCE: usize = 128;
/// How long to wait for the bounds of all partitions, before asking for each on its own. A
/// partition that is down must not hold up the others.
const PATIENCE_WITH_ALL: Duration = Duration::from_millis(200);

/// The bounds of several partitions of a topic, which take one request for each leader.
pub struct TopicBounds<'a> {
    admin: &'a Admin,
    topic: &'a str,
    available: HashMap<u32, Bounds>,
}

impl<'a> TopicBounds<'a> {
    /// Asks the leaders of `partitions`. A leader that fails is asked again in [`Self::of`].
    pub async fn fetch(admin: &'a Admin, topic: &'a str, partitions: &[u32]) -> Self {
        let fetching = admin.available_bounds(topic, partitions);
        let available = timeout(PATIENCE_WITH_ALL, fetching).await;
        Self {
            admin,
            topic,
            available: available.unwrap_or_default(),
        }
    }

    /// The bounds of one partition. Unless they were fetched, this retries and reports errors as
    /// [`Admin::bounds`] does.
    pub async fn of(&self, partition: u32) -> Result<Bounds, Error> {
        match self.available.get(&partition) {
            Some(bounds) => Ok(bounds.clone()),
            None => self.admin.bounds(self.topic, partition).await,
        }
    }
}

/// A place in a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Position {
    /// Number of the partition.
    pub partition: u32,
    /// What it held when it was asked.
    pub held: HeldOffsets,
    /// The offset meant, which the partition need not hold.
    pub offset: u64,
    /// The offsets that it has skipped, which count as no records.
    pub losses: Losses,
}

impl Position {
    /// The offset, or the nearest one that can be read from.
    pub fn nearest_held(&self) -> u64 {
        self.offset.clamp(self.held.start, self.held.end)
    }
}

/// Finds `spec` in the `wanted` partitions of `topic`, or in all when none is named; in order to do
/// `what`. The result is ordered by partition.
pub async fn find(
    admin: &Admin,
    what: &str,
    topic: &str,
    wanted: &[u32],
    spec: OffsetSpec,
) -> Result<Vec<Position>, Failure> {
    let mut found = find_without_reading(admin, what, topic, wanted, spec).await?;
    let OffsetSpec::FromEnd(count) = spec else {
        return Ok(found);
    };
    let consumer = admin.consumer().skip_deleted();
    let unreadable = last_records::extend_over_gaps(&consumer, topic, &mut found, count).await;
    if let Some(partition) = unreadable.first() {
        let why = format!("the last records of partition {partition} cannot be read to count them");
        return Err(Failure::new(what, why).remedy(format!(
            "give an offset or a time, or see the cause: highwater consume {topic} -p {partition} \
             -o -{count} -e"
        )));
    }
    Ok(found)
}

/// As [`find`], but `-N` counts offsets, of which some may hold no record.
pub async fn find_without_reading(
    admin: &Admin,
    what: &str,
    topic: &str,
    wanted: &[u32],
    spec: OffsetSpec,
) -> Result<Vec<Position>, Failure> {
    let partitions = partitions(admin, what, topic, wanted, "read").await?;
    let bounds = &TopicBounds::fetch(admin, topic, &partitions).await;
    let positions = partitions.into_iter().map(|partition| async move {
        find_within(admin, topic, partition, bounds.of(partition).await?, spec).await
    });
    let found = futures::stream::iter(positions).buffered(LOOKUPS_AT_ONCE);
    match found.try_collect().await {
        Ok(positions) => Ok(positions),
        Err(error) => Err(explain_topic(admin, what, topic, &error).await),
    }
}

/// The `wanted` partitions of `topic`, or all when none is named. They must exist. `permission`
/// is the one that `what` needs.
pub async fn partitions(
    admin: &Admin,
    what: &str,
    topic: &str,
    wanted: &[u32],
    permission: &str,
) -> Result<Vec<u32>, Failure> {
    Ok(locate(admin, what, topic, wanted, permission).await?.1)
}

/// The same with the topic's id.
pub async fn locate(
    admin: &Admin,
    what: &str,
    topic: &str,
    wanted: &[u32],
    permission: &str,
) -> Result<(TopicId, Vec<u32>), Failure> {
    let names = [topic.to_owned()];
    let select_from = |topology: Topology| {
        let found = topology.topics.first()?;
        let partitions = found.partitions.iter();
        let existing: Vec<u32> = partitions.map(|partition| partition.partition).collect();
        Some(select(&existing, wanted).map(|selected| (found.id, selected)))
    };
    let known = admin.topology(&names).await;
    let mut selected = select_from(known.map_err(|error| explain(what, &error))?);
    // They may have been created a moment ago, through another broker.
    if !matches!(selected, Some(Ok(_)))
        && let Ok(Ok(newest)) = timeout(PATIENCE, admin.linearizable_topology(&names)).await
    {
        selected = select_from(newest);
    }
    let Some(selected) = selected else {
        return Err(no_such_topic(admin, what, topic, permission).await);
    };
    selected.map_err(|why| {
        let cause = Cause {
            is_retriable: false,
            ..Reason::UnknownTopicOrPartition.into()
        };
        Failure::new(what, why)
            .because(cause)
            .remedy(format!("see: highwater topic describe {topic}"))
    })
}

/// The wanted partitions without repetitions, which must exist; all when none is named.
fn select(existing: &[u32], wanted: &[u32]) -> Result<Vec<u32>, String> {
    if wanted.is_empty() {
        return Ok(existing.to_vec());
    }
    if let Some(missing) = wanted.iter().find(|wanted| !existing.contains(wanted)) {
        return Err(match existing.len() {
            1 => format!("there is no partition {missing}, only partition 0"),
            count => format!("there is no partition {missing}, only 0 to {}", count - 1),
        });
    }
    let mut partitions = wanted.to_vec();
    partitions.sort_indirect();
    partitions.dedup();
    Ok(partitions)
}

/// Finds `spec` in one partition.
pub async fn find_one(
    admin: &Admin,
    topic: &str,
    partition: u32,
    spec: OffsetSpec,
) -> Result<Position, Error> {
    let bounds = admin.bounds(topic, partition).await?;
    find_within(admin, topic, partition, bounds, spec).await
}

/// Finds `spec` in a partition whose bounds have just been looked up.
pub async fn find_within(
    admin: &Admin,
    topic: &str,
    partition: u32,
    bounds: Bounds,
    spec: OffsetSpec,
) -> Result<Position, Error> {
    let Bounds { start, end, losses } = bounds;
    let held = HeldOffsets {
        start: start.0,
        end: end.0,
    };
    let at_time = match spec {
        OffsetSpec::Time(timestamp_ms) => {
            let found = admin.find_offset(topic, partition, StartOffset::Timestamp(timestamp_ms));
            Some(found.await?.offset.0)
        }
        _ => None,
    };
    let end = match spec {
        OffsetSpec::FromEnd(_) => behind_last_record(admin, topic, partition, held).await,
        _ => held.end,
    };
    Ok(Position {
        partition,
        held,
        offset: spec.resolve(HeldOffsets { end, ..held }, &losses, at_time),
        losses,
    })
}

/// The offset to count back from: the end, unless a repair dropped the last records.
async fn behind_last_record(admin: &Admin, topic: &str, partition: u32, held: HeldOffsets) -> u64 {
    // The last record is in `from..to`, usually at the very end.
    let (mut from, mut to) = (held.start, held.end);
    let mut probe = to.saturating_sub(1);
    while from < to {
        match admin.record_at(topic, partition, Offset(probe)).await {
            Ok(Some(found)) if found.offset.0 < to => from = found.offset.0 + 1,
            Ok(_) => to = probe,
            // Leave read errors for the consumer to report.
            Err(_) => return held.end,
        }
        probe = from + (to - from) / 2;
    }
    to
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_partitions_unless_some_are_named() {
        assert_eq!(select(&[0, 1, 2], &[]), Ok(vec![0, 1, 2]));
        assert_eq!(select(&[0, 1, 2], &[2, 0, 2]), Ok(vec![0, 2]));
    }

    #[test]
    fn a_partition_that_does_not_exist_is_refused() {
        assert_eq!(
            select(&[0, 1, 2], &[1, 7]),
            Err("there is no partition 7, only 0 to 2".into())
        );
        assert_eq!(
            select(&[0], &[1]),
            Err("there is no partition 1, only partition 0".into())
        );
    }
}
