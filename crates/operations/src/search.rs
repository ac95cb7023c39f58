//! Searches the records of a partition that this broker leads.

mod call;
mod indexer;
mod tier_loads;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use highwater_filter::{Filter, Hints};
use highwater_machines::{HostedPartition, PartitionName};
use highwater_net::access::{Caller, Permission, QuotaKind};
use highwater_net::budget::Charge;
use highwater_proto::{ApiError, Reason, boxed, v1};
use highwater_search::index::{IndexDirectory, Lookup};
use highwater_search::{ScanSettings, Scanner};
use highwater_storage::fs::Fs;
pub use indexer::Indexer;
use tokio::time::Instant;

use self::call::Call;
use crate::offsets::ElectionWait;
use crate::read_pool::ReadPool;
use crate::reader::Reader;
use crate::schemas::{SchemaStore, SchemaView};
use crate::{named, position};

/// Bounds how long one call keeps a thread, and how long a revoked permission still works.
const MAX_TIME: Duration = Duration::from_secs(1);

/// Carries out searches.
pub struct Searcher {
    reader: Arc<Reader>,
    schemas: Arc<SchemaStore>,
    /// The data directory, which holds the indexes.
    fs: Arc<dyn Fs>,
    /// Separate from the threads of fetches, which must not wait behind a search.
    threads: ReadPool,
}

impl Searcher {
    pub fn new(reader: Arc<Reader>, schemas: Arc<SchemaStore>, fs: Arc<dyn Fs>) -> Self {
        let config = &reader.config.fetch;
        Self {
            threads: ReadPool::new(config.search_threads, config.max_queued_reads),
            reader,
            schemas,
            fs,
        }
    }

    /// Searches until the response is full or the time is up. Also returns the response's memory.
    ///
    /// # Errors
    /// An invalid filter, a missing permission, a partition that is not led here, or whatever keeps
    /// the first offsets from being read. A later failure only ends the response.
    #[boxed]
    pub async fn search<'a>(
        &'a self,
        caller: &'a Caller,
        name: PartitionName<'a>,
        request: &'a v1::SearchRequest,
    ) -> Result<(v1::SearchResponse, Charge), ApiError> {
        let partition = named::partition(&self.reader.partitions, caller, Permission::Read, name)?;
        let tests = request.filter.clone().unwrap_or_default();
        let filter = Filter::try_from(&tests)
            .map_err(|error| ApiError::new(Reason::InvalidRequest, error.to_string()))?;
        let offsets = self.offsets(&partition, request).await?;
        let settings = self.settings(&partition, request, tests);
        let lookup = self.lookup(&partition, filter.hints(), settings.decodes);
        let time = match Duration::from_millis(request.max_wait_ms.into()) {
            Duration::ZERO => MAX_TIME,
            wanted => wanted.min(MAX_TIME),
        };
        let call = Call {
            searcher: self,
            request,
            lookup: lookup.await?,
            partition,
            schemas: SchemaView::new(&self.schemas, Some(caller.clone())),
            deadline: Instant::now() + time,
            max_scanned_bytes: caller.fetch_allowance(),
            backward_span: request.max_records.max(1).into(),
        };
        let scanner = call.run(Scanner::new(filter, settings, offsets)).await?;
        let (response, bytes) = scanner.finish();
        // The records of a compressed batch can be larger than what was scanned.
        let records = response.records.iter();
        let contents = records.flat_map(|record| record.key.iter().chain(&record.value));
        let returned_bytes: u64 = contents.map(|part| part.len() as u64).sum();
        let used_bytes = response.scanned_bytes.max(returned_bytes);
        caller.charge(QuotaKind::Consume, used_bytes);
        let records = &self.reader.metrics.records;
        records.fetched(response.scanned_records, response.scanned_bytes);
        let budget = &self.reader.budget;
        let charge = budget.try_charge(bytes).ok_or_else(|| budget.exhausted())?;
        Ok((response, charge))
    }

    /// The offsets of the request that a committed reader may see.
    async fn offsets(
        &self,
        partition: &HostedPartition,
        request: &v1::SearchRequest,
    ) -> Result<Range<u64>, ApiError> {
        let wait = ElectionWait::default();
        self.reader.leader_epoch(partition, None, &wait).await?;
        let shared = &partition.shared;
        let wanted_end = request.end_offset.unwrap_or(u64::MAX);
        if wanted_end > shared.last_stable_offset().0 {
            position::check_not_replaced(&self.reader.partitions, partition, None).await?;
            position::check_end_is_known(shared)?;
        }
        let start = request.start_offset.unwrap_or(shared.log_start().0);
        let end = wanted_end.min(shared.last_stable_offset().0);
        Ok(start..end.max(start))
    }

    fn settings(
        &self,
        partition: &HostedPartition,
        request: &v1::SearchRequest,
        tests: v1::SearchFilter,
    ) -> ScanSettings {
        let config = &self.reader.config.fetch;
        let max_bytes = match request.max_bytes {
            0 => config.default_partition_bytes,
            wanted => wanted.min(config.max_bytes),
        };
        let limits = self.reader.decoding_limits(max_bytes.into());
        ScanSettings {
            partition: partition.index.0,
            is_backward: request.backward,
            decodes: tests.decode.unwrap_or(true),
            preferred_message: tests.preferred_message,
            skips_unreadable: request.skip_unreadable,
            max_records: match request.max_records {
                0 => usize::MAX,
                wanted => wanted as usize,
            },
            // The last record comes on top, and both together must fit into the memory budget.
            max_bytes: limits.wanted_bytes.min(limits.max_bytes / 4),
            max_record_bytes: limits.max_bytes,
            max_decompressed_bytes: limits.max_decompressed_bytes,
        }
    }

    /// `None` if the topic has no index, or the index cannot rule out any record.
    async fn lookup(
        &self,
        partition: &HostedPartition,
        hints: Hints,
        decodes: bool,
    ) -> Result<Option<Lookup>, ApiError> {
        if hints == Hints::NONE || !partition.shared.config().has_search_index {
            return Ok(None);
        }
        let directory = index_directory(&self.fs, partition);
        let open = move || Some(Lookup::new(directory, hints, decodes));
        self.threads.run(open).await
    }
}

fn index_directory(fs: &Arc<dyn Fs>, partition: &HostedPartition) -> IndexDirectory {
    let log = &partition.reader;
    IndexDirectory::new(
        Arc::clone(fs),
        partition.id(),
        log.id(),
        log.cleaned().version,
    )
}
