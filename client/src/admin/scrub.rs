//! Verifying what brokers have stored.

use highwater_proto::v1;

use super::Admin;
use crate::Error;
use crate::rpc::Route;

/// What [`Admin::scrub`] has read on one broker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ScrubReport {
    /// The number of replicas.
    pub replicas: u64,
    /// Their bytes.
    pub bytes: u64,
    /// What is damaged in them. The broker repairs it from other replicas where it can.
    pub damaged: Vec<DamagedRange>,
}

/// Stored entries that one replica cannot read.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DamagedRange {
    /// Topic.
    pub topic: String,
    /// Partition.
    pub partition: u32,
    /// The first offset.
    pub start_offset: u64,
    /// The offset after the last. Equal to the first if the entries hold no records.
    pub end_offset: u64,
    /// What was found, for a person.
    pub reason: String,
}

impl Admin {
    /// Has a broker verify the checksums of all that it stores, of one topic, or of one partition
    /// of it. That takes as long as its disk needs to read the data. Dropping the future stops it.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC_OR_PARTITION`; `INVALID_REQUEST` if the cluster has no such broker, or for a
    /// partition without a topic.
    pub async fn scrub(
        &self,
        broker: u32,
        topic: Option<&str>,
        partition: Option<u32>,
    ) -> Result<ScrubReport, Error> {
        let address = self.address_of(broker).await?;
        let (mut report, mut position) = (ScrubReport::default(), None);
        loop {
            let request = v1::ScrubRequest {
                topic: topic.unwrap_or_default().to_owned(),
                partition,
                position,
            };
            let done = self.cluster.call(Route::Broker(&address), &request).await?;
            report.replicas += u64::from(done.replica_count);
            report.bytes += done.read_bytes;
            for range in done.damaged.into_iter().map(decode) {
                if !report.damaged.contains(&range) {
                    report.damaged.push(range);
                }
            }
            position = done.position;
            if position.is_none() {
                return Ok(report);
            }
        }
    }
}

fn decode(range: v1::DamagedRange) -> DamagedRange {
    DamagedRange {
        topic: range.topic,
        partition: range.partition,
        start_offset: range.start_offset,
        end_offset: range.end_offset,
        reason: range.reason,
    }
}
