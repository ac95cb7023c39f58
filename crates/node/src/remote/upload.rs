//! A leader cuts chunks from its log, writes them, reads them back, and records them in order.
//!
//! A crash or a lost term before the record is committed leaves an object that nothing names. The
//! next attempt begins at the recorded end, under new names.

use std::sync::Arc;
use std::time::Duration;

use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use highwater_backup::partition_folder;
use highwater_cluster::api_error;
use highwater_machines::HostedPartition;
use highwater_partition::remote::{self, Cut, Name, Object, PAGE_OBJECTS, Place};
use highwater_partition::{Command, PartitionRole, TrimTo};
use highwater_proto::task::spawn_blocking;
use highwater_remote::{Error, Pace};
use highwater_storage::mutex::lock;
use highwater_storage::{Offset, Term};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use super::{Jobs, Parts, unavailable};
use crate::upkeep::{may_lead, tell};

/// Chunks of one partition that are on their way at a time.
const CHUNKS_AT_ONCE: usize = 4;
/// Chunks that a partition uploads before others get their turn.
const CHUNKS_IN_TURN: usize = 16;

/// The stable records of a leader that are not uploaded yet.
#[derive(Debug, Default)]
pub(super) struct Waiting {
    /// Their estimated bytes.
    bytes: u64,
    /// Since when the records below an offset wait.
    since: Option<(Instant, Offset)>,
    rest: Option<Rest>,
}

/// What an upload has left because it was less than a chunk. It corrects the estimate.
#[derive(Debug)]
pub(super) struct Rest(remote::Span);

impl Waiting {
    /// Looks at a replica, and returns the bytes that wait.
    pub(super) fn observe(&mut self, here: &HostedPartition) -> u64 {
        let shared = &here.shared;
        let from = shared.remote().next_place(shared.log_start()).offset;
        let end = shared.last_stable_offset();
        if from >= end || !may_lead(here) {
            *self = Self::default();
            return 0;
        }
        self.since = self.since.filter(|(_, below)| from < *below);
        self.since.get_or_insert_with(|| (Instant::now(), end));
        self.rest.take_if(|rest| !rest.0.offsets.contains(&from));
        let rest = self.rest.as_ref();
        let (known, from) = rest.map_or((0, from), |rest| (rest.0.size(), rest.0.offsets.end));
        self.bytes = known + here.reader.estimated_bytes(from..end);
        self.bytes
    }

    pub(super) fn note(&mut self, rest: Option<Rest>) {
        self.rest = rest.or(self.rest.take());
    }

    /// If an upload is due, the offset below which records must go even in a chunk that is not
    /// full. Those below `unwanted` are to leave the disk.
    pub(super) fn due(
        &self,
        parts: &Parts,
        here: &HostedPartition,
        unwanted: Offset,
    ) -> Option<Offset> {
        let (config, shared) = (&parts.config, &here.shared);
        let (since, overdue) = self.since?;
        let is_overdue = since.elapsed() >= Duration::from_millis(config.remote.upload_interval_ms);
        let is_crowded =
            (shared.transactions().aborted).is_crowded(config.transactions.max_aborted);
        let below = if is_overdue || is_crowded {
            overdue
        } else {
            Offset(0)
        };
        let below = below.max(unwanted);
        let from = shared.remote().next_place(shared.log_start()).offset;
        let is_due = below > from || self.bytes >= config.remote.chunk_bytes;
        (is_due && parts.can_upload(here)).then_some(below)
    }
}

/// A chunk that is cut, with the memory to write it and read it back.
pub(super) struct Taken {
    cut: Cut,
    _memory: OwnedSemaphorePermit,
}

/// The names of one attempt.
pub(super) struct Names {
    next: Name,
}

impl Names {
    pub(super) fn new(parts: &Parts, here: &HostedPartition, term: Term) -> Self {
        let cluster = parts.cluster.image().cluster_id().unwrap_or_default();
        let next = Name {
            folder: partition_folder(cluster, here.id()).into(),
            group: here.group,
            term,
            number: here.shared.remote().next_number(term),
            random: 0,
        };
        Self { next }
    }

    pub(super) fn next_number(&self) -> u64 {
        self.next.number
    }

    pub(super) fn take(&mut self) -> Name {
        let random = rand::random();
        let name = Name {
            random,
            ..self.next.clone()
        };
        self.next.number += 1;
        name
    }
}

impl Jobs {
    /// Uploads the full chunks that wait, and a smaller one for records below `due`.
    pub(super) async fn upload(
        self: Arc<Self>,
        here: Arc<HostedPartition>,
        due: Offset,
    ) -> Result<Option<Rest>, Error> {
        loop {
            let _turn = self.turns.acquire().await.map_err(unavailable)?;
            let PartitionRole::Serving { term } = here.shared.role() else {
                here.elect_if_needed();
                return Ok(None);
            };
            let mut names = Names::new(&self.parts, &here, term);
            let before = here.shared.remote().end();
            let (count, rest) = self.upload_chunks(&here, &mut names, due).await?;
            while let Some(run) = here.shared.remote().full_run(PAGE_OBJECTS) {
                let (page, bytes) = remote::page(names.take(), run);
                self.bucket.upload(&page, bytes).await?;
                lock(&self.read_back).note(&page, run.to_vec(), Instant::now());
                if !record_new(&here, page).await? {
                    break;
                }
            }
            let is_tiered = self.parts.is_tiered(&here);
            if count < CHUNKS_IN_TURN || here.shared.remote().end() == before || !is_tiered {
                return Ok(rest);
            }
        }
    }

    /// Returns how many it has recorded, and what it has left.
    async fn upload_chunks(
        &self,
        here: &Arc<HostedPartition>,
        names: &mut Names,
        due: Offset,
    ) -> Result<(usize, Option<Rest>), Error> {
        let first = here.shared.remote().next_place(here.shared.log_start());
        let (mut rest, mut count) = (None, 0);
        let writes = stream::try_unfold(
            (first, names, &mut rest),
            |(from, names, rest)| async move {
                let taken = match self.cut(here, from, Offset(u64::MAX)).await {
                    Ok(Some(taken)) => taken,
                    // Unless retention has overtaken the upload. Earlier chunks are recorded first.
                    Err(error) if from == first && from.offset >= here.shared.log_start() => {
                        return Err(error);
                    }
                    Ok(None) | Err(_) => return Ok(None),
                };
                let span = taken.cut.span().clone();
                if span.size() < self.parts.config.remote.chunk_bytes && from.offset >= due {
                    *rest = Some(Rest(span));
                    return Ok(None);
                }
                let write = self.write(taken, names.take(), None);
                Ok(Some((write, (span.end(), names, rest))))
            },
        );
        let mut written = (writes.take(CHUNKS_IN_TURN).try_buffered(CHUNKS_AT_ONCE)).boxed();
        while let Some(chunk) = written.try_next().await? {
            if !record_new(here, chunk).await? {
                break;
            }
            count += 1;
        }
        drop(written);
        Ok((count, rest))
    }

    /// Waits for memory, and cuts the next chunk.
    pub(super) async fn cut(
        &self,
        here: &Arc<HostedPartition>,
        from: Place,
        upto: Offset,
    ) -> Result<Option<Taken>, Error> {
        let (config, here) = (&self.parts.config.remote, Arc::clone(here));
        let chunk_bytes = config.chunk_bytes;
        let permits = |size: u64| kib((2 * size).min(config.upload_memory_bytes));
        let mut memory = self.memory_for(2 * chunk_bytes).await?;
        let read = move || Cut::read(&here.shared, &here.reader, from, upto, chunk_bytes);
        let cut = spawn_blocking(read).await.map_err(unavailable)?;
        Ok(cut.map_err(unavailable)?.map(|cut| {
            let needed = memory.split(permits(cut.span().size()) as usize);
            let _memory = needed.unwrap_or(memory);
            Taken { cut, _memory }
        }))
    }

    /// Waits for so many bytes of `remote.upload_memory_bytes`, or for all of them.
    pub(super) async fn memory_for(&self, bytes: u64) -> Result<OwnedSemaphorePermit, Error> {
        let permits = kib(bytes.min(self.parts.config.remote.upload_memory_bytes));
        let memory = Arc::clone(&self.memory).acquire_many_owned(permits);
        memory.await.map_err(unavailable)
    }

    /// Applies `remote.upload_bytes_per_second` to work that blocks.
    pub(super) fn pace(self: &Arc<Self>) -> Pace {
        let jobs = Arc::clone(self);
        Box::new(move |bytes| {
            let jobs = Arc::clone(&jobs);
            async move { jobs.make_way(bytes).await }.boxed()
        })
    }

    /// Waits until `remote.upload_bytes_per_second` allows so many more.
    async fn make_way(&self, bytes: usize) {
        let written_bytes = self.parts.health.store().written_bytes();
        self.throttle.make_way(bytes, written_bytes).await;
    }

    /// Writes a chunk and reads it back. One that is written again must come out as `expected`.
    pub(super) async fn write(
        &self,
        Taken { cut, _memory }: Taken,
        name: Name,
        expected: Option<&Object>,
    ) -> Result<Object, Error> {
        let cut = match expected {
            Some(lost) => cut.ending_at(lost.span.end()),
            None => cut,
        };
        let size = usize::try_from(cut.span().size()).unwrap_or(usize::MAX);
        self.make_way(size).await;
        let encoded = spawn_blocking(|| cut.encode(name))
            .await
            .map_err(unavailable)?;
        let (chunk, bytes) = encoded.map_err(unavailable)?;
        if expected.is_some_and(|expected| *expected != chunk) {
            return Err(unavailable("the log gives another chunk than the lost one"));
        }
        self.bucket.upload(&chunk, bytes).await?;
        lock(&self.read_back).note(&chunk, Vec::new(), Instant::now());
        Ok(chunk)
    }
}

async fn record_new(here: &HostedPartition, object: Object) -> Result<bool, Error> {
    let command = Command::RecordObject(Box::new(object.clone()));
    record(here, &object, command).await
}

/// Proposes an object with `command`. Returns whether the state has it then.
pub(super) async fn record(
    here: &HostedPartition,
    object: &Object,
    command: Command,
) -> Result<bool, Error> {
    let (shared, term) = (&here.shared, object.name.term);
    let answer = tell(here, command).await;
    let log_start = shared.log_start();
    if shared.remote().objects().contains(object) {
        return Ok(true);
    }
    if shared.role() != (PartitionRole::Serving { term }) || object.span.offsets.end <= log_start {
        return Ok(false);
    }
    answer.map_err(|error| unavailable(api_error::of_replica(error).message))?;
    // After an unclean recovery, the state may lack a trim that this replica has carried out.
    let to = TrimTo::Offset(log_start);
    drop(tell(here, Command::Trim { to }).await);
    Err(unavailable(format!(
        "{object} does not follow the recorded objects"
    )))
}

/// The permits of [`Jobs::memory`] for so many bytes.
pub(super) fn kib(bytes: u64) -> u32 {
    u32::try_from(bytes.div_ceil(1 << 10)).expect("remote.upload_memory_bytes is at most 2^40")
}
