//! Which batches may leave by `sendfile`. Their segment files cannot be recycled afterwards.

use bytes::Bytes;
use highwater_proto::ApiError;
use highwater_storage::fs::FileRegion;
use highwater_topic::TopicConfig;

use super::long_poll::Polled;
use super::reader::{Found, PartitionReader, Reader};

const DAY_MS: u64 = 24 * 60 * 60 * 1000;

impl Reader {
    /// Makes the large batches that `readers` found sendable. Waits once for each mapped file.
    pub async fn prepare_sendfile(
        &self,
        readers: &[Result<PartitionReader, ApiError>],
        polled: &[Polled],
    ) {
        let mut unmarked: Vec<Bytes> = Vec::new();
        for (reader, polled) in readers.iter().zip(polled) {
            if let (Ok(reader), Ok(read)) = (reader, &polled.outcome)
                && let Found::Batches(batches) = &read.found
                && !recycles_soon(&reader.partition.shared.config())
                && !reader.partition.shared.needs_remote()
            {
                unmarked.extend(batches.iter().filter(|batch| needs_mark(batch)).cloned());
            }
        }
        if unmarked.is_empty() {
            return;
        }
        let marking = self.reads.run(move || {
            for region in unmarked.iter().filter_map(|batch| FileRegion::of(batch)) {
                region.mark();
            }
        });
        if let Err(error) = marking.await {
            tracing::debug!(
                error = error.message,
                "the batches of this fetch are copied"
            );
        }
    }
}

fn needs_mark(batch: &[u8]) -> bool {
    FileRegion::of(batch).is_some_and(|region| region.needs_mark())
}

/// Whether files may be reused while they are still cached, which saves more than `sendfile` does.
fn recycles_soon(config: &TopicConfig) -> bool {
    config.cleanup.compact
        || config.size_limit_bytes().is_some()
        || config.age_limit_ms().is_some_and(|limit| limit < DAY_MS)
}
