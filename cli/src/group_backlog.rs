//! The end of `consume -g -e` and `copy -e`: the group has read what the topic held when the
//! command started.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use highwater_client::{Admin, Error, GroupConsumer};
use highwater_proto::CollectTree as _;

use highwater_commands::explain::explain;
use highwater_commands::failure::Failure;
use highwater_commands::offset_spec::OffsetSpec;
use highwater_commands::positions::{self, Position};

/// How often to ask how far the other members are.
const LOOK_INTERVAL: Duration = Duration::from_millis(200);

/// The partitions that the group has not read to their ends yet.
pub(crate) struct Backlog<'a> {
    admin: Admin,
    group: &'a str,
    topic: &'a str,
    ends: BTreeMap<u32, u64>,
    asked_at: Instant,
}

impl<'a> Backlog<'a> {
    pub(crate) async fn find(
        admin: Admin,
        group: &'a str,
        topic: &'a str,
        start: OffsetSpec,
        what: &str,
    ) -> Result<Self, Failure> {
        let found = positions::find(&admin, what, topic, &[], OffsetSpec::End).await?;
        let overtaken = overtaken(&admin, group, topic, &found).await;
        let overtaken = overtaken.map_err(|error| explain(what, &error))?;
        // A group that starts at the end must get to commit that, even in an empty partition.
        let is_open = |at: &&Position| {
            at.held.start < at.held.end
                || start == OffsetSpec::End
                || overtaken.contains(&at.partition)
        };
        Ok(Self {
            admin,
            group,
            topic,
            ends: found
                .iter()
                .filter(is_open)
                .map(|at| (at.partition, at.held.end))
                .collect_tree(),
            asked_at: Instant::now(),
        })
    }

    /// Whether each partition was read to its end here, or committed by another member. So the
    /// partitions of a member that died are waited for.
    pub(crate) async fn is_read(&mut self, consumer: &GroupConsumer) -> Result<bool, Error> {
        let position = |partition: &u32| consumer.position(self.topic, *partition);
        self.ends
            .retain(|partition, end| position(partition).is_none_or(|at| at.0 < *end));
        let depends_on_others = self
            .ends
            .keys()
            .any(|partition| position(partition).is_none());
        if depends_on_others && self.asked_at.elapsed() >= LOOK_INTERVAL {
            for (at, offset) in self.admin.committed_offsets(self.group).await? {
                if *at.topic == *self.topic && self.ends.get(&at.partition) <= Some(&offset.0) {
                    self.ends.remove(&at.partition);
                }
            }
            self.asked_at = Instant::now();
        }
        Ok(self.ends.is_empty())
    }
}

/// The partitions whose records were all deleted before the group had read them to the end. They
/// have nothing to print, but the member must still find that out.
async fn overtaken(
    admin: &Admin,
    group: &str,
    topic: &str,
    found: &[Position],
) -> Result<BTreeSet<u32>, Error> {
    let emptied: BTreeMap<_, _> = found
        .iter()
        .filter(|at| at.held.start > 0 && at.held.start == at.held.end)
        .map(|at| (at.partition, at.held.start))
        .collect_tree();
    let mut overtaken = BTreeSet::new();
    if emptied.is_empty() {
        return Ok(overtaken);
    }
    for (at, offset) in admin.committed_offsets(group).await? {
        let is_behind = emptied
            .get(&at.partition)
            .is_some_and(|start| offset.0 < *start);
        if *at.topic == *topic && is_behind {
            overtaken.insert(at.partition);
        }
    }
    Ok(overtaken)
}
