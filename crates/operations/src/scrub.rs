//! Scrubbing on request.

use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use highwater_cluster::Partitions;
use highwater_consensus::now_ms;
use highwater_machines::{HostedPartition, scrub_step, unknown_topic};
use highwater_net::access::{Caller, Permission, Resource};
use highwater_net::metrics;
use highwater_partition::PartitionRole;
use highwater_proto::description::DamagedRange;
use highwater_proto::{ApiError, PartitionIndex, Reason, SortIndirect as _, boxed};
use highwater_storage::{LogId, LogReader, Offset, RaftIndex};

/// How long one call reads, far below the time limit of any client.
const CALL_TIME: Duration = Duration::from_secs(1);
/// Ranges after which a call ends, so that its response stays small.
const ENOUGH_RANGES: usize = 1_000;

/// Reads the replicas of this broker through.
#[derive(Clone)]
pub struct Scrubbing {
    pub partitions: Partitions,
    pub metrics: metrics::Scrub,
}

/// What one call has done.
#[derive(Default)]
pub struct Scrubbed {
    pub read_bytes: u64,
    pub replica_count: u32,
    pub damaged: Vec<DamagedRange>,
    /// Where to continue; `None` if all is read.
    pub position: Option<(LogId, RaftIndex)>,
}

impl Scrubbing {
    /// Scrubs for a moment from `position` on: all replicas, those of a topic, or one of them.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC_OR_PARTITION`, `INVALID_REQUEST`; `BROKER_NOT_AVAILABLE` if a file cannot be
    /// opened.
    #[boxed]
    pub async fn scrub(
        &self,
        caller: &Caller,
        topic: &str,
        partition: Option<PartitionIndex>,
        position: (LogId, RaftIndex),
    ) -> Result<Scrubbed, ApiError> {
        caller.may(Permission::Alter, Resource::Cluster)?;
        let mut replicas = self.replicas(topic, partition)?;
        replicas.retain(|(_, reader)| reader.id() >= position.0);
        let (began, mut done) = (Instant::now(), Scrubbed::default());
        for (here, reader) in replicas {
            let log = reader.id();
            let from = if log == position.0 { position.1.0 } else { 0 };
            let mut scrub = reader.scrub(RaftIndex(from));
            note_damage(&here, &reader, &mut done.damaged);
            while let Some(index) = scrub.position() {
                let is_enough = began.elapsed() >= CALL_TIME || done.damaged.len() >= ENOUGH_RANGES;
                if is_enough && done.read_bytes > 0 {
                    done.position = Some((log, index));
                    return Ok(done);
                }
                let bytes;
                (scrub, bytes) = scrub_step(scrub).await.map_err(|why| {
                    let message = format!("the log of {here:?} cannot be read: {why}; try again");
                    ApiError::new(Reason::BrokerNotAvailable, message)
                })?;
                self.metrics.read_bytes.inc_by(bytes);
                done.read_bytes += bytes;
                // A repair may end the damage before this call does.
                note_damage(&here, &reader, &mut done.damaged);
            }
            done.replica_count += 1;
        }
        if topic.is_empty() {
            self.metrics.completed.set(now_ms() / 1000);
        }
        Ok(done)
    }

    /// The logs here that a request names, by their ids. For one partition, that is also the log
    /// that a rebuild replaces: a recovery may keep it.
    fn replicas(
        &self,
        name: &str,
        partition: Option<PartitionIndex>,
    ) -> Result<Vec<(Arc<HostedPartition>, LogReader)>, ApiError> {
        if name.is_empty() && partition.is_some() {
            let message = "a partition is given without a topic: name the topic";
            return Err(ApiError::new(Reason::InvalidRequest, message));
        }
        if !name.is_empty() {
            let image = self.partitions.cluster.image();
            let topic = image.any_topic_named(name);
            let topic = topic.ok_or_else(|| unknown_topic(name))?;
            if let Some(index) = partition.filter(|index| topic.partition(*index).is_none()) {
                let message = format!("topic {name} has no partition {index}");
                return Err(ApiError::new(Reason::UnknownTopicOrPartition, message));
            }
        }
        let hosted = self.partitions.hosted.load();
        let named = hosted.replicas().filter(|here| {
            (name.is_empty() || here.topic.name == name)
                && partition.is_none_or(|index| here.index == index)
        });
        let mut logs = Vec::new();
        for here in named {
            let replaced = partition.and_then(|index| hosted.replaced(here.topic.id, index));
            let replaced = replaced.and_then(|found| found.inspect(|it| it.log.reader()));
            let readers = replaced.into_iter().chain([here.reader.clone()]);
            logs.extend(readers.map(|reader| (Arc::clone(here), reader)));
        }
        logs.sort_indirect_by_key(|(_, reader)| reader.id());
        Ok(logs)
    }
}

/// Adds the damage that is known of a log of a partition.
fn note_damage(here: &HostedPartition, reader: &LogReader, damaged: &mut Vec<DamagedRange>) {
    let mut note = |offsets: Range<Offset>, reason: &str| {
        let found = DamagedRange {
            topic: here.topic.name.clone(),
            partition: here.index.0,
            start_offset: offsets.start.0,
            end_offset: offsets.end.0,
            reason: reason.to_owned(),
        };
        if !damaged.contains(&found) {
            damaged.push(found);
        }
    };
    let ranges = reader.damaged_ranges();
    for range in &ranges {
        let missing = range.missing;
        note(missing.from_offset..missing.to_offset, &range.reason);
    }
    // What a start found missing is in no file that could be read.
    if ranges.is_empty() && here.shared.role() == PartitionRole::Quarantined {
        let offsets = here.shared.log_start()..here.shared.high_watermark();
        note(offsets, "the replica has failed: see the broker's health");
    }
}
