//! Asks the other replicas for the frames of a damaged range, and learns how they stand.

use highwater_cluster::{exported, fetch_range};
use highwater_controller::{Partition, ReplicaAssignment};
use highwater_machines::HostedPartition;
use highwater_partition::Command;
use highwater_proto::BrokerId;
use highwater_storage::{ExportedFrames, MissingFrames, RaftIndex};
use tracing::debug;

use super::{Progress, RangeRepairs, SegmentRepair, Setback, Source, on_disk};
use crate::upkeep::tell;

impl RangeRepairs {
    /// Fetches what `repair` lacks. The repair is lost with the outer error only.
    pub(super) async fn fetch_all(
        &self,
        here: &HostedPartition,
        partition: &Partition,
        mut repair: SegmentRepair,
        commit: RaftIndex,
        progress: &mut Progress,
    ) -> Result<(SegmentRepair, Result<(), Setback>), Setback> {
        let (mut fetched, mut passed_over) = (Ok(()), Ok(()));
        while fetched.is_ok()
            && let Some(wanted) = repair.wanted()
        {
            (repair, fetched) = if wanted.to <= commit.next() {
                self.fetch(here, partition, repair, wanted, progress)
                    .await?
            } else {
                let why = "they are not committed yet".to_owned();
                (repair, Err(Setback::Here(why)))
            };
            // What no replica has must not hold up the segment's other damage: an operator who
            // accepts the loss would give that up too.
            if let SegmentRepair::Patch(patch) = &mut repair
                && fetched.as_ref().is_err_and(Setback::has_no_source)
            {
                patch.pass_over();
                passed_over = passed_over.and(std::mem::replace(&mut fetched, Ok(())));
            }
        }
        Ok((repair, passed_over.and(fetched)))
    }

    /// Asks one replica after the other for the next piece. The repair is lost with the outer
    /// error only.
    async fn fetch(
        &self,
        here: &HostedPartition,
        partition: &Partition,
        mut repair: SegmentRepair,
        wanted: MissingFrames,
        progress: &mut Progress,
    ) -> Result<(SegmentRepair, Result<(), Setback>), Setback> {
        let mut sources = Vec::new();
        let mut misfit = None;
        // A replica that has accepted a loss counts only once all have answered: another may still
        // have the records. What a cached log has lost, all of its replicas lack.
        let (mut with_loss, is_cached) = (Vec::new(), here.shared.config().write_caching);
        for other in self.others(partition) {
            let (source, frames) = self.ask(here, partition, other, wanted).await;
            match frames {
                Some(frames) if !is_cached && frames.has_lost_frames() => with_loss.push(frames),
                Some(frames) => {
                    (repair, misfit) = offer(repair, frames, progress).await?;
                    if misfit.is_none() {
                        return Ok((repair, Ok(())));
                    }
                }
                None => {}
            }
            sources.push((other.broker, source));
        }
        if !with_loss.is_empty() && sources.iter().any(|(_, at)| *at == Source::Unreachable) {
            // Nor is this replica rebuilt from it meanwhile.
            sources.retain(|(_, at)| *at != Source::Whole);
            with_loss.clear();
        }
        for frames in with_loss {
            (repair, misfit) = offer(repair, frames, progress).await?;
            if misfit.is_none() {
                begin_loss_epoch(here).await;
                return Ok((repair, Ok(())));
            }
        }
        let setback = Setback::Sources {
            sources,
            is_misfit: misfit.is_some(),
            why: misfit.unwrap_or_else(|| "no other replica sent them".to_owned()),
        };
        Ok((repair, Err(setback)))
    }

    /// Finds out how the other replicas stand at one `index` of a range, without taking frames.
    pub(super) async fn survey(
        &self,
        here: &HostedPartition,
        partition: &Partition,
        missing: MissingFrames,
        index: RaftIndex,
    ) -> Vec<(BrokerId, Source)> {
        let probe = MissingFrames {
            from: index,
            to: index.next(),
            ..missing
        };
        let mut sources = Vec::new();
        for other in self.others(partition) {
            let (source, _) = self.ask(here, partition, other, probe).await;
            sources.push((other.broker, source));
        }
        sources
    }

    /// The replicas on other brokers that hold the partition, or are being filled with it.
    fn others(&self, partition: &Partition) -> Vec<ReplicaAssignment> {
        let brokers = partition.one_per_broker().map(|at| at.broker);
        let others = brokers.filter(|broker| *broker != self.replicas.me);
        let others = others.filter_map(|broker| partition.replica_on(broker).copied());
        others.collect()
    }

    /// How another replica stands, and its frames.
    async fn ask(
        &self,
        here: &HostedPartition,
        partition: &Partition,
        other: ReplicaAssignment,
        wanted: MissingFrames,
    ) -> (Source, Option<ExportedFrames>) {
        let peers = &self.replicas.peers;
        let is_up = peers.liveness().borrow().contains(&other.broker);
        if !is_up {
            return (Source::Unreachable, None);
        }
        let asking = fetch_range(peers, other.broker, here, wanted);
        let answer = self.stop.run_until_cancelled(asking).await;
        let keeps_up = self.keeps_up(partition, other.id);
        let whole_if = |is_whole| match is_whole {
            true => Source::Whole,
            false => Source::Partial,
        };
        match answer {
            Some(Ok(answer)) if answer.is_range_damaged => (Source::Damaged, None),
            Some(Ok(answer)) => {
                let is_damaged = answer.is_damaged;
                let frames = exported(answer);
                let is_whole = !is_damaged && (keeps_up || frames.is_some());
                (whole_if(is_whole), frames)
            }
            Some(Err(status)) => {
                debug!(partition = ?here, broker = %other.broker, %status, "no range was fetched");
                (Source::Unreachable, None)
            }
            None => (Source::Unreachable, None),
        }
    }
}

/// Has a leader that takes over another replica's loss skip one offset. That changes the loss
/// epoch, which tells those who depend on the partition's records.
async fn begin_loss_epoch(here: &HostedPartition) {
    if here.shared.role().is_serving()
        && let Err(error) = tell(here, Command::NoteLoss).await
    {
        debug!(partition = ?here, ?error, "a loss is left to the next leader");
    }
}

/// Gives frames to a repair, and says why they do not fit, if so.
async fn offer(
    mut repair: SegmentRepair,
    frames: ExportedFrames,
    progress: &mut Progress,
) -> Result<(SegmentRepair, Option<String>), Setback> {
    let taking = move || match repair.take(&frames) {
        Ok(()) => Ok((repair, None)),
        Err(highwater_storage::Error::Invalid { reason }) => Ok((repair, Some(reason))),
        Err(error) => Err(error),
    };
    on_disk(progress, taking).await
}
