//! The producers that made room for others, and may still repeat a batch.
//!
//! A full table evicts its longest-silent producer however recently that one wrote. If its last
//! answer was lost, it sends the batch again. So how far it had got is kept for as long as clients
//! retry, and the repeated batch is recognized.

use std::collections::BTreeMap;

use highwater_consensus::machine::Timestamp;
use highwater_proto::internal::v1 as wire;
use highwater_proto::{ProducerEpoch, ProducerId, Sequence};

use super::producers::Progress;

/// How long an evicted producer is remembered: longer than any client retries a batch. It is no
/// setting, because all replicas must forget at the same entry.
pub(super) const REMEMBERED_MS: u64 = 15 * 60_000;
/// The most that a partition remembers at once. Each takes some 60 bytes of memory.
pub(super) const MAX_EVICTED: usize = 100_000;

/// The evicted producers of a partition, each with the first time noted after its eviction.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EvictedProducers(BTreeMap<ProducerId, (Progress, Option<Timestamp>)>);

impl EvictedProducers {
    pub(super) fn count(&self) -> usize {
        self.0.len()
    }

    pub(super) fn progress(&self, id: ProducerId) -> Option<Progress> {
        self.0.get(&id).map(|(progress, _)| *progress)
    }

    pub(super) fn insert(&mut self, id: ProducerId, progress: Progress) {
        self.0.insert(id, (progress, None));
    }

    /// Forgets a producer, and says how far it had got.
    pub(super) fn remove(&mut self, id: ProducerId) -> Option<Progress> {
        self.0.remove(&id).map(|(progress, _)| progress)
    }

    /// Whether a note of this time would date or forget a producer.
    pub(super) fn wants_time(&self, now: Timestamp) -> bool {
        let mut times = self.0.values().map(|(_, noted)| noted);
        times.any(|noted| noted.is_none_or(|noted| is_over(noted, now)))
    }

    pub(super) fn note_time(&mut self, now: Timestamp) {
        self.0
            .retain(|_, (_, noted)| !is_over(*noted.get_or_insert(now), now));
    }

    pub(super) fn encode(&self) -> Vec<wire::EvictedProducer> {
        let producers = self.0.iter();
        let encoded = producers.map(|(id, (progress, noted))| wire::EvictedProducer {
            producer_id: id.0,
            epoch: u32::from(progress.epoch.0.cast_unsigned()),
            next_sequence: progress.next.0.cast_unsigned(),
            records: progress.records,
            noted_ms: noted.map(|noted| noted.0),
        });
        encoded.collect()
    }

    /// Decodes them from a snapshot; the error names the invalid producer.
    pub(super) fn decode(producers: &[wire::EvictedProducer]) -> Result<Self, String> {
        let decode = |producer: &wire::EvictedProducer| {
            let id = ProducerId(producer.producer_id);
            let invalid = |_| format!("the state of evicted producer {id} is invalid");
            let progress = Progress {
                epoch: ProducerEpoch(i16::try_from(producer.epoch).map_err(invalid)?),
                next: Sequence(i32::try_from(producer.next_sequence).map_err(invalid)?),
                records: producer.records,
            };
            Ok((id, (progress, producer.noted_ms.map(Timestamp))))
        };
        let decoded: Result<_, String> = producers.iter().map(decode).collect();
        decoded.map(Self)
    }
}

fn is_over(noted: Timestamp, now: Timestamp) -> bool {
    noted.0 <= now.0.saturating_sub_unsigned(REMEMBERED_MS)
}
