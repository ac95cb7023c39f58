//! Verifying what brokers have stored.

use highwater_proto::description::DamagedRange;
use highwater_proto::v1;

use super::{Admin, decode};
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
            let done = self.call(Route::Broker(&address), &request).await?;
            report.replicas += u64::from(done.replica_count);
            report.bytes += done.read_bytes;
            let damaged: Vec<DamagedRange> = decode(done.damaged)?;
            for range in damaged {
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
