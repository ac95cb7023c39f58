//! Finds the last record that both sides of a partition have, whichever side wrote it.
//!
//! A checkpoint can be further ahead: it opens a round, or its batch was never stored. It then
//! tells only what the source held when it was written.

use std::ops::Range;

use crate::checkpoint::Checkpoint;
use crate::checkpoint_log::CheckpointLog;
use crate::likeness::{Likeness, Side, compare};
use crate::topic::checkpoint_topic;
use crate::way_back::unless_refused;
use crate::{Partition, Result};

/// What follows that record in the source.
pub(crate) struct Common {
    /// The offsets that stayed behind at earlier failovers. All later ones are to be copied.
    pub(crate) stayed: Range<u64>,
    /// The source's last checkpoint, if that says where they end.
    pub(crate) origin: Option<Checkpoint>,
}

impl Common {
    /// As of the `last` checkpoint in the target's `log`, whose copies end at `end`. `None` if the
    /// record is of an earlier round, and a side has lost it. Callers compare those of this round.
    pub(crate) async fn find(
        log: &CheckpointLog<'_>,
        last: &Checkpoint,
        end: u64,
        source: Side<'_>,
        target: &Partition,
    ) -> Result<Option<Self>> {
        let copy = log.before_source(last, u64::MAX, end).await?;
        let from = copy.as_ref().map_or(0, |it| it.at.source.saturating_add(1));
        let at = |offset| Self {
            stayed: offset..offset,
            origin: None,
        };
        match &copy {
            Some(copy) if copy.checkpoint.round == last.round => return Ok(Some(at(from))),
            None if log.offsets().await?.start > 0 => return Ok(Some(at(last.map.to_source(end)))),
            _ => {}
        }
        let (mut common, target) = (at(from), (log.cluster, target));
        let mut compared = copy.map(|copy| (source, target, log.partition.clone(), copy));
        if let Some((partition, origin)) = origin_of(last, source).await? {
            let (cluster, partition) = (source.0, &partition);
            let (origins, start) = (
                CheckpointLog { cluster, partition },
                origin.map.first().target,
            );
            let back = origins.before_target(&origin, start).await?;
            if let Some(back) = back.filter(|back| back.at.target >= from) {
                common.stayed.start = back.next.target;
                compared = Some((target, source, partition.clone(), back));
            }
            common.stayed.end = start.max(common.stayed.start);
            common.origin = Some(origin);
        }
        if let Some((from, to, checkpoints, copy)) = compared {
            let (cluster, partition, end) = (to.0, &checkpoints, copy.next.target);
            let (log, newest) = (CheckpointLog { cluster, partition }, copy.closing.as_ref());
            let likeness = compare(from, to, &copy.checkpoint, end).await?;
            if matches!(likeness, Likeness::Differs(_) | Likeness::Shorter)
                || log
                    .has_lost_before(newest.unwrap_or(&copy.checkpoint), to.1, end)
                    .await?
            {
                return Ok(None);
            }
        }
        Ok(Some(common))
    }
}

/// The `source`'s checkpoints and the last of them, if that is of a round before `own`.
async fn origin_of(
    own: &Checkpoint,
    (cluster, source): Side<'_>,
) -> Result<Option<(Partition, Checkpoint)>> {
    if own.round == 0 {
        return Ok(None);
    }
    let topic = unless_refused(cluster.topic(&checkpoint_topic(&source.topic)).await)?;
    let Some(topic) = topic.filter(|it| source.index < it.partitions) else {
        return Ok(None);
    };
    let partition = &topic.partition(source.index);
    let last = unless_refused(CheckpointLog { cluster, partition }.last().await)?.0;
    let last = last.filter(|it| {
        it.round < own.round && it.target_topic == source.topic_id && it.is_from(own.target_topic)
    });
    Ok(last.map(|last| (partition.clone(), last)))
}
