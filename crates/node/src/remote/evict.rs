//! A replica deletes the segments that its limits do not keep, once it has itself found their
//! records in the bucket.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use highwater_cluster::peer::BucketCheck;
use highwater_cluster::report_lost_chunk;
use highwater_consensus::{GroupId, ReplicaId, ShardOperation};
use highwater_machines::{HostedPartition, HostedPartitions};
use highwater_partition::remote::Object;
use highwater_partition::retention::{Appended, SegmentAges, new_log_start, should_roll};
use highwater_partition::{LostObject, PartitionRole};
use highwater_proto::SortIndirect as _;
use highwater_proto::task::join_all;
use highwater_remote::Error;
use highwater_storage::mutex::lock;
use highwater_storage::{DamageKind, LogId, Offset, SegmentInfo};
use tokio::time::Instant;
use tracing::{debug, info};

use super::{Jobs, Parts, operate};

/// Looks for which a segment stays open, however low `local.retention.ms` is.
const LOOKS_OF_A_SEGMENT: u64 = 10;
/// Footers of one partition that are read at a time.
const FOOTERS_AT_ONCE: usize = 32;
/// How long a log copy waits for its source to find the chunks that it leaves out.
const COPY_CHECK: Duration = Duration::from_secs(15);
/// A disk is short once less than this many times its floor is free.
const SHORT_AT_FLOORS: u64 = 2;

/// What shows that an object is in the bucket.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Proof {
    /// A read of its footer.
    Footer,
    /// Also that this broker has just read it back. For a replica whose records others have too:
    /// they read the footer before they do without them.
    ReadBack,
    /// A read of all its bytes, which alone finds damage among its records.
    Whole,
}

/// If the disk runs short, the offset below which each of the largest replicas should evict.
pub(super) fn for_room(parts: &Parts, hosted: &HostedPartitions) -> HashMap<LogId, Offset> {
    let space = parts.health.store().space();
    let wanted = (space.floor_bytes * SHORT_AT_FLOORS).saturating_sub(space.free_bytes);
    let wanted = if space.refusing {
        wanted.max(space.floor_bytes).max(1)
    } else {
        wanted
    };
    let mut chosen = HashMap::new();
    if wanted == 0 {
        return chosen;
    }
    // The more of its log follows a segment, the sooner it goes.
    let mut segments: Vec<(u64, LogId, SegmentInfo, bool)> = Vec::new();
    for here in hosted.iter().filter(|here| can_evict(parts, here)) {
        let (stable, uploaded) = (here.shared.last_stable_offset(), here.shared.remote().end());
        let mut bytes = 0;
        for segment in here.reader.segments().into_iter().rev() {
            bytes += segment.bytes;
            let is_uploaded = segment.next_offset <= uploaded;
            if segment.base_offset < segment.next_offset.min(stable) {
                segments.push((bytes, here.reader.id(), segment, is_uploaded));
            }
        }
    }
    segments.sort_indirect_by_key(|(bytes, ..)| std::cmp::Reverse(*bytes));
    // Segments whose upload may not come must not keep those that can leave now.
    let mut wanted = [wanted; 2];
    for (_, log, segment, is_uploaded) in segments {
        let wanted = &mut wanted[usize::from(is_uploaded)];
        if *wanted > 0 {
            chosen.insert(log, segment.next_offset);
            *wanted = wanted.saturating_sub(segment.bytes);
        }
    }
    chosen
}

/// The first offset that a replica has neither trimmed nor evicted.
pub(super) fn kept_from(here: &HostedPartition) -> Offset {
    here.shared.evicted_below().max(here.shared.log_start())
}

fn can_evict(parts: &Parts, here: &HostedPartition) -> bool {
    let shared = &here.shared;
    parts.can_upload(here)
        && shared.role() != PartitionRole::Quarantined
        && shared.lost_object().is_none()
}

/// The offset below which a replica should keep no segment: by its topic's local limits, because
/// of `for_room`, or because a segment is damaged. Closes the active segment if that is among them.
pub(super) fn unwanted(
    parts: &Parts,
    here: &HostedPartition,
    ages: &mut SegmentAges,
    for_room: Option<Offset>,
) -> Offset {
    let shared = &here.shared;
    let (config, uploaded) = (shared.config(), shared.remote().end());
    // Other replicas may have evicted what a repair would fetch from them.
    let damaged = here.reader.damaged_ranges().into_iter();
    let damaged = damaged.filter(|it| it.kind != DamageKind::Refilled);
    let damaged = damaged
        .map(|it| it.missing.to_offset)
        .filter(|end| *end <= uploaded)
        .max();
    let forced = damaged.max(for_room);
    if forced.is_none() && !config.tiering.has_local_limit() {
        return Offset(0);
    }
    let (committed, stable) = (shared.high_watermark(), shared.last_stable_offset());
    let (segments, now) = (here.reader.segments(), parts.peers.clock().now());
    if let Some(now) = now {
        ages.observe(&segments, committed, now);
    }
    let mut local = config.local();
    let least_ms = parts.config.remote.check_ms * LOOKS_OF_A_SEGMENT;
    local.segment_ms = local
        .retention_ms
        .map_or(u64::MAX, |limit| limit.max(least_ms));
    let marks = &shared.marks();
    let appended = Appended { ages, marks };
    let last_forced = forced.and_then(|end| segments.iter().rfind(|it| it.base_offset < end));
    if now.is_some_and(|now| should_roll(&segments, appended, &local, now))
        || last_forced.is_some_and(|last| !last.sealed)
    {
        operate(here, ShardOperation::Roll { group: here.group });
    }
    let by_limits = new_log_start(&segments, appended, &local, now, shared.log_start(), stable);
    let forced = forced.max(last_forced.map(|last| last.next_offset));
    by_limits.max(forced).unwrap_or_default().min(stable)
}

impl Jobs {
    /// Evicts below an offset, as far as the objects are in the bucket. Unless it `is_urgent`, it
    /// lets log copies finish first.
    pub(super) async fn evict(
        &self,
        here: &Arc<HostedPartition>,
        below: Offset,
        is_urgent: bool,
    ) -> Result<(), Error> {
        let shared = &here.shared;
        let from = kept_from(here);
        let mut lost = None;
        if let Some(known) = shared.lost_object() {
            match self.bucket.verify(&known.object).await {
                Ok(()) => shared.set_lost_object(None),
                Err(Error::Lost(_)) if self.is_replaced(here, &known.object).await => {
                    shared.set_lost_object(None);
                }
                Err(Error::Lost(_)) if self.write_again(here, &known.object).await => {}
                Err(Error::Lost(still)) => {
                    self.tell_others(here, &known.object).await;
                    lost = Some(still);
                }
                Err(error) => return Err(error),
            }
        }
        let blocking = lost.as_ref().map(|lost| &lost.object.span.offsets);
        let blocking = blocking.filter(|offsets| offsets.end > from);
        let below = blocking.map_or(below, |offsets| offsets.start.min(below));
        if from < below && (is_urgent || !is_copied(here).await) {
            let mut found = from;
            let proof = match here.is_sole_replica {
                true => Proof::Footer,
                false => Proof::ReadBack,
            };
            let outcome = self.find(here, &mut found, below, proof).await;
            if found > from {
                let (replica, below) = (ReplicaId(here.reader.id().0), found);
                debug!(partition = ?here, %below, "records are evicted");
                operate(here, ShardOperation::Evict { replica, below });
            }
            outcome?;
        }
        lost.map_or(Ok(()), |lost| Err(Error::Lost(lost)))
    }

    /// Looks for the recorded objects from `found` to `below`, and advances `found` over them up to
    /// the first that fails.
    async fn find(
        &self,
        here: &Arc<HostedPartition>,
        found: &mut Offset,
        below: Offset,
        proof: Proof,
    ) -> Result<(), Error> {
        let mut unread = here.shared.remote().objects().to_vec();
        loop {
            unread.retain(|it| it.span.overlaps(&(*found..below)));
            let Some(first) = unread.first() else {
                return Ok(());
            };
            if first.level > 0 {
                let listed = self.prove(here, first, proof).await?;
                unread.splice(..1, listed);
                continue;
            }
            let chunks = unread.iter().take_while(|it| it.level == 0);
            let reads = Vec::from_iter(
                chunks
                    .take(FOOTERS_AT_ONCE)
                    .map(|it| self.prove(here, it, proof)),
            );
            for (chunk, proven) in unread.iter().zip(join_all(reads).await) {
                proven?;
                *found = chunk.span.offsets.end.min(below);
            }
        }
    }

    /// Returns the objects that it lists.
    async fn prove(
        &self,
        here: &Arc<HostedPartition>,
        object: &Object,
        proof: Proof,
    ) -> Result<Vec<Object>, Error> {
        let known = lock(&self.read_back).listed_in(object, Instant::now());
        let reads_whole = match known {
            Some(listed) if proof == Proof::ReadBack => return Ok(listed),
            Some(_) => proof == Proof::Whole,
            // The leader keeps its records until it has seen them in the bucket, so that they
            // outlast those of the followers if a chunk is damaged.
            None => {
                proof == Proof::Whole || here.is_sole_replica || here.shared.role().is_serving()
            }
        };
        // A lost chunk is written again if it can be, and noted otherwise.
        match self.read(object, reads_whole).await {
            Err(Error::Lost(_)) if self.write_again(here, object).await => Ok(Vec::new()),
            Err(Error::Lost(lost)) => {
                here.shared.set_lost_object(Some(LostObject::clone(&lost)));
                Err(Error::Lost(lost))
            }
            other => other,
        }
    }

    /// Checks the footer of an object or all of it, and returns the objects that it lists.
    async fn read(&self, object: &Object, reads_whole: bool) -> Result<Vec<Object>, Error> {
        if object.level > 0 || !reads_whole {
            return Ok(self.bucket.footer(object).await?.objects);
        }
        let _memory = self.memory_for(object.span.size()).await?;
        self.bucket.verify(object).await.map(|()| Vec::new())
    }

    /// Whether the partition is known to name another object for the records of this one.
    async fn is_replaced(&self, here: &HostedPartition, lost: &Object) -> bool {
        let last = Offset(lost.span.offsets.end.0 - 1);
        let mut listed = here.shared.remote().objects().to_vec();
        while let Some(object) = listed.iter().find(|it| it.span.offsets.contains(&last)) {
            if object.level <= lost.level {
                return object.level == lost.level && object != lost;
            }
            match self.bucket.footer(object).await {
                Ok(footer) => listed = footer.objects,
                Err(_) => return false,
            }
        }
        false
    }

    /// Lets the other replicas write a lost chunk again, and the leader replace a lost page.
    async fn tell_others(&self, here: &HostedPartition, lost: &Object) {
        let (image, peers) = (self.parts.cluster.image(), &self.parts.peers);
        let placed = image.partition(here.topic.id, here.index);
        let Some(placed) = placed else {
            return;
        };
        let mut reports = Vec::new();
        for replica in &placed.replicas {
            if replica.broker != peers.me().broker {
                reports.push(report_lost_chunk(peers, replica.broker, here, lost));
            }
        }
        join_all(reports).await;
    }

    /// Writes a lost chunk again, if this replica's log gives the same bytes.
    async fn write_again(&self, here: &Arc<HostedPartition>, lost: &Object) -> bool {
        if lost.level > 0 || self.parts.cluster.image().backup().is_trial() {
            return false;
        }
        let Ok(Some(cut)) = self
            .cut(here, lost.span.start(), lost.span.offsets.end)
            .await
        else {
            return false;
        };
        let is_back = self.write(cut, lost.name.clone(), Some(lost)).await.is_ok();
        if is_back {
            info!(partition = ?here, object = %lost, "a lost object was written again");
            if here
                .shared
                .lost_object()
                .is_some_and(|known| known.object == *lost)
            {
                here.shared.set_lost_object(None);
            }
        }
        is_back
    }
}

impl BucketCheck for Jobs {
    fn found_below(self: Arc<Self>, group: GroupId, below: Offset) -> BoxFuture<'static, Offset> {
        Box::pin(async move {
            let hosted = self.parts.hosted.load();
            let here = hosted.iter().find(|it| it.group == group).cloned();
            let Some(here) = here.filter(|here| can_evict(&self.parts, here)) else {
                return Offset(0);
            };
            let mut found = kept_from(&here);
            // The new replica may take the place of the last one that has these records.
            let finding = self.find(&here, &mut found, below, Proof::Whole);
            // Whatever is not found in time is copied.
            drop(tokio::time::timeout(COPY_CHECK, finding).await);
            found.min(below)
        })
    }
}

/// Whether another replica copies this one's log. It would have to begin again.
async fn is_copied(here: &HostedPartition) -> bool {
    let status = here.shards.status(here.group).await.ok().flatten();
    status.is_some_and(|status| status.followers.iter().any(|it| it.log_copy.is_some()))
}
