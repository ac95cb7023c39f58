//! Drives one pass between a blocking thread and the replica's shard.

use highwater_consensus::{self as raft, RewriteStep, ShardOperation};
use highwater_controller::erasure::Erasure;
use highwater_machines::HostedPartition;
use highwater_partition::erasure::{Pass, Step};
use highwater_proto::description::ErasureStep;
use highwater_proto::task::spawn_blocking;
use highwater_storage::{Offset, Rewrite, SegmentInfo};
use tokio_util::sync::CancellationToken;

use super::{Eraser, Obstacle, to_obstacle};

/// Bytes of rewritten segments after which a checkpoint is requested.
const BYTES_BETWEEN_CHECKPOINTS: u64 = 128 << 20;

/// How a pass has ended.
pub(super) enum Outcome {
    /// The log has no selected record.
    Clean,
    /// It has one, and the round is one that only confirms.
    Match,
}

impl Eraser {
    /// Keeps `position` current, so that another pass can go on after an obstacle.
    pub(super) async fn run_pass(
        &self,
        erasure: &Erasure,
        here: &HostedPartition,
        mut pass: Pass,
        position: &mut Offset,
        stop: &CancellationToken,
    ) -> Result<Outcome, Obstacle> {
        let mut unfreed_bytes = 0;
        loop {
            let step;
            let stepping = spawn_blocking(move || (pass.step(), pass));
            (step, pass) = stepping.await.map_err(to_obstacle)?;
            *position = pass.position();
            match step.map_err(to_obstacle)? {
                Step::Done => return Ok(Outcome::Clean),
                Step::Read(bytes) => self.charge(erasure, bytes, stop).await?,
                Step::Match(_) if erasure.progress.step == ErasureStep::Confirm => {
                    return Ok(Outcome::Match);
                }
                Step::Match(segment) => {
                    unfreed_bytes += segment.bytes;
                    pass.begun(begin(here, segment).await?);
                }
                Step::Install(rewritten) => {
                    let install = |answer| RewriteStep::Install(rewritten, answer);
                    here.rewrite(install).await.flatten().map_err(refused)?;
                    // Frees the originals as it goes, so that no log needs room for a full copy.
                    if unfreed_bytes >= BYTES_BETWEEN_CHECKPOINTS {
                        unfreed_bytes = 0;
                        self.shards.request_checkpoint();
                    }
                }
            }
        }
    }

    /// Counts bytes that were read, and waits if the throttle asks for that.
    async fn charge(
        &self,
        erasure: &Erasure,
        bytes: u64,
        stop: &CancellationToken,
    ) -> Result<(), Obstacle> {
        self.hosted.erasure_notes().update(erasure, |note| {
            note.read_bytes += bytes;
            note.on_disk = None;
        });
        let bytes = usize::try_from(bytes).unwrap_or(usize::MAX);
        let waiting = self.throttle.make_way(bytes, self.store.written_bytes());
        if stop.run_until_cancelled(waiting).await.is_none() || stop.is_cancelled() {
            return Err("the broker is stopping".to_owned());
        }
        Ok(())
    }
}

async fn begin(here: &HostedPartition, segment: SegmentInfo) -> Result<Rewrite, Obstacle> {
    if !segment.sealed {
        let roll = ShardOperation::Roll { group: here.group };
        here.shards.operate(here.group, roll).map_err(refused)?;
        return Err("its active segment is being closed".to_owned());
    }
    let indexes = segment.first_index..segment.next_index;
    let begun = here.rewrite(|answer| RewriteStep::BeginErasure(indexes, answer));
    begun.await.flatten().map_err(refused)
}

fn refused(error: raft::Error) -> Obstacle {
    match error {
        raft::Error::EntriesNeeded => "a follower is still catching up".to_owned(),
        other => format!("a segment cannot be rewritten now: {other}"),
    }
}
