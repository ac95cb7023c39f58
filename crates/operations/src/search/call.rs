//! One call of a search: reads the log piece by piece, and gives the pieces to the scanner.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use highwater_cluster::api_error;
use highwater_machines::{HostedPartition, unknown_topic};
use highwater_proto::batch::BadBatch;
use highwater_proto::{ApiError, Reason, v1};
use highwater_search::index::{BLOCK_BYTES, Lookup};
use highwater_search::{Interruption, Scanner};
use highwater_storage::Offset;
use tokio::time::Instant;

use super::Searcher;
use super::tier_loads::TierLoads;
use crate::isolation::{FilteredBy, Isolation};
use crate::schemas::SchemaView;
use crate::stored_batches::{StoredBatches, stored_header};

/// How long a call that has not advanced waits for object storage or the schema registry.
const PATIENCE: Duration = Duration::from_secs(5);

pub(super) struct Call<'a> {
    pub(super) searcher: &'a Searcher,
    pub(super) request: &'a v1::SearchRequest,
    pub(super) partition: Arc<HostedPartition>,
    pub(super) lookup: Option<Lookup>,
    pub(super) schemas: SchemaView,
    /// No step begins after this time, unless the call has not advanced yet.
    pub(super) deadline: Instant,
    /// What the caller's quota allows.
    pub(super) max_scanned_bytes: u64,
    /// A guess of how many offsets one read covers, since a log can only be read forward.
    pub(super) backward_span: u64,
}

/// Batches that come next in the direction of the search, and the offsets that they stand for.
struct Piece {
    stored: StoredBatches,
    offsets: Range<u64>,
}

impl Call<'_> {
    pub(super) async fn run(mut self, mut scanner: Scanner) -> Result<Scanner, ApiError> {
        let whole = scanner.left();
        let mut wait_until = Instant::now() + PATIENCE;
        while !scanner.left().is_empty() && !scanner.is_full() {
            if scanner.left() != whole {
                let is_over_quota = scanner.scanned_bytes() >= self.max_scanned_bytes;
                if is_over_quota || Instant::now() >= self.deadline {
                    break;
                }
                wait_until = self.deadline;
            }
            let outcome = match self.next_piece(&mut scanner, wait_until).await {
                Ok(Some(piece)) => {
                    let interruption;
                    (scanner, interruption) = self.scan(scanner, piece).await?;
                    self.handle(interruption, wait_until).await
                }
                Ok(None) => Ok(()),
                Err(error) => Err(error),
            };
            match outcome {
                Ok(()) => {}
                // The next call begins at this failure, and reports it if it persists.
                Err(_) if scanner.left() != whole => break,
                Err(error) => return Err(error),
            }
        }
        Ok(scanner)
    }

    /// Searches one piece on the search threads, which take the scanner and give it back.
    async fn scan(
        &self,
        mut scanner: Scanner,
        piece: Piece,
    ) -> Result<(Scanner, Option<Interruption>), ApiError> {
        let schemas = self.schemas.clone();
        let deadline = self.deadline.into_std();
        let scan = move || {
            let is_late = || std::time::Instant::now() >= deadline;
            let scanned = scanner.scan(piece.stored.batches, piece.offsets, &schemas, is_late);
            (scanner, scanned.err())
        };
        self.searcher.threads.run(scan).await
    }

    /// Succeeds if the search can go on.
    async fn handle(
        &mut self,
        interruption: Option<Interruption>,
        wait_until: Instant,
    ) -> Result<(), ApiError> {
        match interruption {
            None => Ok(()),
            Some(Interruption::StaleSchemas) => self.schemas.update(wait_until).await,
            Some(Interruption::BadBatch(bad)) => Err(unreadable(&bad)),
            Some(Interruption::TooLarge(offset)) => Err(too_large(offset)),
        }
    }

    /// `None` if the scanner has passed offsets that need no reading, or if the log has changed.
    async fn next_piece(
        &mut self,
        scanner: &mut Scanner,
        wait_until: Instant,
    ) -> Result<Option<Piece>, ApiError> {
        self.pass_deleted(scanner)?;
        if scanner.left().is_empty() {
            return Ok(None);
        }
        let wanted = self.next_to_read(scanner.left()).await?;
        scanner.advance_to(&wanted);
        let reading = if self.request.backward {
            self.read_last(wanted.clone(), wait_until).await
        } else {
            self.read_first(wanted.clone(), wait_until).await
        };
        match reading {
            Ok(piece) if !piece.offsets.is_empty() => Ok(Some(piece)),
            Ok(_) if wanted.is_empty() => Ok(None),
            // Records were deleted during the read. The next step passes them.
            _ if self.partition.log.start().0 > wanted.start => Ok(None),
            Ok(_) => Err(ApiError::new(
                Reason::OffsetNotAvailable,
                "the partition is changing, and cannot be read at the moment: try again",
            )),
            Err(error) => Err(error),
        }
    }

    fn pass_deleted(&self, scanner: &mut Scanner) -> Result<(), ApiError> {
        let shared = &self.partition.shared;
        if shared.is_deleted() {
            return Err(unknown_topic(&self.partition.topic.name));
        }
        let left = scanner.left();
        let log_start = shared.log_start().0;
        let deleted = left.start..log_start.min(left.end);
        if !self.request.backward && shared.losses().records_in(deleted.clone()) > 0 {
            let message = format!(
                "partition {}: offsets {} to {} are deleted",
                self.partition.index,
                deleted.start,
                deleted.end - 1
            );
            if !self.request.skip_deleted {
                let error = ApiError::new(Reason::OffsetOutOfRange, message);
                return Err(error.with("log_start_offset", log_start));
            }
            scanner.note(message);
        }
        scanner.skip_deleted(log_start);
        Ok(())
    }

    /// See [`Lookup::next_to_read`].
    async fn next_to_read(&mut self, left: Range<u64>) -> Result<Range<u64>, ApiError> {
        let Some(mut lookup) = self.lookup.take() else {
            return Ok(left);
        };
        let is_backward = self.request.backward;
        let look_up = move || (lookup.next_to_read(left, is_backward), lookup);
        let (wanted, lookup) = self.searcher.threads.run(look_up).await?;
        self.lookup = Some(lookup);
        Ok(wanted)
    }

    /// Reads the first batches of `offsets`, and waits if they are in object storage.
    async fn read_first(&self, offsets: Range<u64>, by: Instant) -> Result<Piece, ApiError> {
        if offsets.is_empty() {
            let stored = StoredBatches::default();
            return Ok(Piece { stored, offsets });
        }
        let loads = TierLoads::watch(&self.partition);
        loop {
            let reading = self.searcher.reader.read_isolated(
                &self.partition,
                Offset(offsets.start)..Offset(offsets.end),
                BLOCK_BYTES,
                (Isolation::Committed, FilteredBy::Broker),
            );
            if let Some((stored, _)) = reading.await? {
                let offsets = offsets.start..stored.next_offset.0.min(offsets.end);
                return Ok(Piece { stored, offsets });
            }
            let waited = loads.wait(by).await;
            waited.map_err(|error| api_error::of_tier(&error))?;
        }
    }

    /// Reads the last batches of `offsets`, by trying later starts until a read reaches their end.
    async fn read_last(&mut self, offsets: Range<u64>, by: Instant) -> Result<Piece, ApiError> {
        let end = offsets.end;
        let mut from = end.saturating_sub(self.backward_span).max(offsets.start);
        self.backward_span = self.backward_span.saturating_mul(2);
        loop {
            let mut piece = self.read_first(from..end, by).await?;
            if piece.offsets.is_empty() {
                return Ok(piece);
            }
            if piece.offsets.end == end {
                // The first batch was read whole, although it may begin before `from`.
                let first = piece.stored.batches.first();
                if let Some(header) = first.and_then(|batch| stored_header(batch)) {
                    piece.offsets.start = header.base_offset.0.clamp(offsets.start, from);
                }
                return Ok(piece);
            }
            self.backward_span = ((end - from) / 2).max(1);
            from = piece.offsets.end.max(end - self.backward_span);
        }
    }
}

fn unreadable(bad: &BadBatch) -> ApiError {
    let why = &bad.source;
    let message = format!("{bad}: {why}. A search can be told to skip unreadable batches");
    ApiError::new(Reason::DataLoss, message)
        .with("offset", bad.offset)
        .with("record_offset", bad.record_offset)
}

fn too_large(offset: u64) -> ApiError {
    let message = format!(
        "the record at offset {offset} matches, but takes more memory than requests.memory_bytes \
         allows. Fetch its batch instead, or set `skip_unreadable`"
    );
    ApiError::new(Reason::LimitExceeded, message)
        .with("limit", "requests.memory_bytes")
        .with("offset", offset)
}
