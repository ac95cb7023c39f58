//! Sends log frames to a replica on another broker that copies the log.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::{StreamExt as _, stream};
use highwater_consensus::{GroupId, LogCopyProgress, ReplicaId, Source, SourceRefusal};
use highwater_proto::internal::v1::{CleanedLog, SeedBeginning, SeedRequest, SeedResponse};
use highwater_proto::task::{spawn, spawn_blocking};
use highwater_storage::{Error as StorageError, Offset, RaftIndex};
use raft::eraftpb::Entry;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio_stream::Stream;
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;
use tracing::{debug, warn};

use crate::peer::shared::{Groups, Shared};
use crate::peer::wire;

/// Payload bytes read and sent at once; a larger frame goes alone.
const PIECE_BYTES: u64 = 2 << 20;
/// Pieces that are read while others are sent.
const PIECES_AHEAD: usize = 2;
/// Interval at which the leader learns that its follower is still copying the log, however slowly.
/// Well below the leader's timeout for a log copy.
const SIGN_INTERVAL: Duration = Duration::from_secs(1);

/// The response stream.
pub(in crate::peer) type Given = Pin<Box<dyn Stream<Item = Result<SeedResponse, Status>> + Send>>;

/// The sender's state of one log copy.
struct Giving {
    shared: Arc<Shared>,
    groups: Arc<dyn Groups>,
    group: GroupId,
    asked: ReplicaId,
    to: ReplicaId,
    next: RaftIndex,
    upto: RaftIndex,
    offloaded: Offset,
    source: Source,
    has_begun: bool,
    /// Bytes that the other broker has or was sent.
    done_bytes: Arc<AtomicU64>,
    _signs: AbortOnDropHandle<()>,
    _permit: OwnedSemaphorePermit,
}

/// The requested frames. The requester has already been checked.
///
/// # Errors
/// UNAVAILABLE if a retry here or elsewhere may succeed; OUT_OF_RANGE if the log starts after the
/// requested frames, so that a later snapshot is needed; PERMISSION_DENIED, INVALID_ARGUMENT.
pub(in crate::peer) async fn give(
    shared: Arc<Shared>,
    groups: Arc<dyn Groups>,
    request: SeedRequest,
    permit: OwnedSemaphorePermit,
) -> Result<Given, Status> {
    let (group, asked, to) = (
        GroupId(request.group_id),
        ReplicaId(request.from_replica_id),
        ReplicaId(request.to_replica_id),
    );
    let upto = RaftIndex(request.upto_index);
    if upto.0 == 0 || upto.0 == u64::MAX || request.next_index > upto.0 + 1 {
        return Err(Status::invalid_argument("there are no such indexes"));
    }
    let offloaded = Offset(request.offloaded_below);
    let mut source = find(&*groups, group, asked, to, upto, offloaded).await?;
    let done_bytes = Arc::new(AtomicU64::new(request.staged_bytes));
    let signs_of = |source: &Source| {
        let (groups, done_bytes) = (Arc::clone(&groups), Arc::clone(&done_bytes));
        let giving = give_signs(groups, (group, to), done_bytes, source.total_bytes());
        AbortOnDropHandle::new(spawn(giving))
    };
    if request.reads_bucket && offloaded > source.begins().offset {
        let _signs = signs_of(&source);
        let tail = shared.bucket.found_below(group, offloaded).await;
        let skipping = spawn_blocking(move || source.without_offloaded(tail));
        source = (skipping.await).map_err(|_| Status::internal("reading the log panicked"))?;
    }
    let signs = signs_of(&source);
    let begins = source.begins();
    let resumes = request.cleaned_version == begins.cleaned.version;
    let giving = Giving {
        shared,
        next: RaftIndex(if resumes { request.next_index } else { 0 }).max(begins.index),
        groups,
        group,
        asked,
        to,
        upto,
        offloaded,
        source,
        has_begun: false,
        done_bytes,
        _signs: signs,
        _permit: permit,
    };
    Ok(ahead(stream::try_unfold(giving, Giving::next_piece)))
}

/// Reads pieces ahead.
fn ahead(pieces: impl Stream<Item = Result<SeedResponse, Status>> + Send + 'static) -> Given {
    let (ready, given) = mpsc::channel(PIECES_AHEAD);
    let reading = spawn(async move {
        let mut pieces = std::pin::pin!(pieces);
        while let Some(piece) = pieces.next().await {
            if ready.send(piece).await.is_err() {
                return;
            }
        }
    });
    let reading = AbortOnDropHandle::new(reading);
    Box::pin(stream::unfold(
        (given, reading),
        |(mut given, reading)| async {
            let piece = given.recv().await?;
            Some((piece, (given, reading)))
        },
    ))
}

/// Lets the leader know, as long as the other broker is connected, that its follower is copying the
/// log.
async fn give_signs(
    groups: Arc<dyn Groups>,
    (group, to): (GroupId, ReplicaId),
    done_bytes: Arc<AtomicU64>,
    total_bytes: u64,
) {
    let mut interval = tokio::time::interval(SIGN_INTERVAL);
    loop {
        interval.tick().await;
        let done_bytes = done_bytes.load(Ordering::Relaxed);
        let progress = LogCopyProgress {
            done_bytes,
            total_bytes: total_bytes.max(done_bytes),
        };
        groups.log_copy_progressed(group, to, progress);
    }
}

async fn find(
    groups: &dyn Groups,
    group: GroupId,
    asked: ReplicaId,
    to: ReplicaId,
    upto: RaftIndex,
    offloaded: Offset,
) -> Result<Source, Status> {
    let found = groups.source(group, asked, to, upto, offloaded).await;
    let refusal = match found {
        Ok(Ok(source)) => return Ok(source),
        Ok(Err(refusal)) => refusal,
        Err(_) => SourceRefusal::NotHere,
    };
    let reason = refusal.to_string();
    Err(match refusal {
        SourceRefusal::NotHere | SourceRefusal::NotYet => Status::unavailable(reason),
        SourceRefusal::NoMember => Status::permission_denied(reason),
        SourceRefusal::Past => {
            groups.log_copy_failed(group, to);
            Status::out_of_range(reason)
        }
    })
}

impl Giving {
    async fn next_piece(mut self) -> Result<Option<(SeedResponse, Self)>, Status> {
        if !self.has_begun {
            self.has_begun = true;
            return Ok(Some((self.beginning(), self)));
        }
        if self.next > self.upto {
            return Ok(None);
        }
        let (source, next) = (self.source, self.next);
        let read = spawn_blocking(move || {
            let read = source.read(next, PIECE_BYTES);
            (source, read)
        });
        let (source, read) = read
            .await
            .map_err(|_| Status::internal("reading the log panicked"))?;
        self.source = source;
        match read {
            Ok(entries) => {
                let bytes = entries.iter().map(|entry| entry.data.len()).sum();
                let piece = self.piece(entries, bytes)?;
                self.make_way(bytes).await;
                Ok(Some((piece, self)))
            }
            Err(StorageError::Compacted { .. }) => self.begin_later().await,
            Err(error) => {
                warn!(
                    group = self.group.0,
                    %error,
                    "frames for a replica copy cannot be read"
                );
                Err(Status::unavailable("the frames cannot be read here"))
            }
        }
    }

    /// Continues from the new log start after a concurrent trim.
    async fn begin_later(mut self) -> Result<Option<(SeedResponse, Self)>, Status> {
        let (group, asked, to) = (self.group, self.asked, self.to);
        self.source = find(&*self.groups, group, asked, to, self.upto, self.offloaded).await?;
        let begins = self.source.begins().index;
        if begins <= self.next {
            // The log was compacted, or lacks them. The other broker asks again.
            return Err(Status::unavailable("the frames are not here"));
        }
        debug!(group = group.0, index = %begins, "a replica copy skips to the new log start");
        self.next = begins;
        Ok(Some((self.beginning(), self)))
    }

    fn beginning(&self) -> SeedResponse {
        let begins = self.source.begins();
        let cleaned = begins.cleaned;
        SeedResponse {
            beginning: Some(SeedBeginning {
                index: begins.index.0,
                offset: begins.offset.0,
                term_before: begins.term_before.0,
                log_bytes: self.source.total_bytes(),
                cleaned: cleaned.is_rewritten().then(|| CleanedLog {
                    version: cleaned.version,
                    rewritten_below: cleaned.rewritten_below.0,
                    compacted_below: Some(cleaned.compacted_below.0),
                    as_of: cleaned.as_of.0,
                    clean_offset: cleaned.clean_offset.0,
                    first_tombstone: cleaned.first_tombstone.map(u64::from),
                }),
            }),
            first_index: self.next.0,
            entries: Vec::new(),
        }
    }

    /// Throttles the copy, to leave disk and CPU for other writes.
    async fn make_way(&self, bytes: usize) {
        let written_bytes = self.groups.written_bytes();
        self.shared.giving.make_way(bytes, written_bytes).await;
    }

    fn piece(&mut self, entries: Vec<Entry>, bytes: usize) -> Result<SeedResponse, Status> {
        let Some(last) = entries.last().map(|entry| entry.index) else {
            return Err(Status::unavailable("the frames are not here"));
        };
        let first_index = self.next.0;
        let entries = wire::encode_entries(entries)
            .ok_or_else(|| Status::internal("a log entry cannot be encoded"))?;
        self.next = RaftIndex(last).next();
        self.done_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        Ok(SeedResponse {
            beginning: None,
            first_index,
            entries,
        })
    }
}
