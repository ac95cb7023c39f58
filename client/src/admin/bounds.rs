//! The start and end offsets of many partitions, with one request for each leader.

use std::collections::HashMap;

use highwater_proto::task::join_all;
use highwater_proto::{boxed, v1};
use v1::offset_spec::Spec;

use super::{Admin, decode, id_bytes};
use crate::rpc::Route;
use crate::{Error, Losses, Offset, StartOffset, offsets};

/// Two offsets are asked for each, and brokers limit the offsets of a request.
const PARTITIONS_PER_REQUEST: usize = 256;

/// Which offsets a partition holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bounds {
    /// The first offset.
    pub start: Offset,
    /// The end, as [`Admin::find_offset`] finds it.
    pub end: Offset,
    /// The offsets that the partition has skipped.
    pub losses: Losses,
}

impl Admin {
    /// The bounds of one partition.
    ///
    /// # Errors
    /// As [`Admin::find_offset`].
    #[boxed]
    pub async fn bounds(&self, topic: &str, partition: u32) -> Result<Bounds, Error> {
        let start = self.find_offset(topic, partition, StartOffset::Earliest);
        let start = start.await?.offset;
        let end = offsets::end_and_losses(&self.cluster, topic, partition, self.isolation);
        let (end, losses) = end.await?;
        Ok(Bounds { start, end, losses })
    }

    /// The bounds of those partitions whose leader is known and responds at the first attempt. For
    /// the others, call [`Admin::bounds`], which retries and reports errors.
    #[boxed]
    pub async fn available_bounds(&self, topic: &str, partitions: &[u32]) -> HashMap<u32, Bounds> {
        let is_known = self.cluster.metadata().topic(topic).is_some();
        if !is_known && self.cluster.refresh(&[topic.to_owned()]).await.is_err() {
            return HashMap::new();
        }
        let mut requests = Vec::new();
        let metadata = self.cluster.metadata();
        let topic_id = id_bytes(metadata.topic(topic).map(|known| known.id));
        let mut by_leader: HashMap<&str, Vec<u32>> = HashMap::new();
        for &partition in partitions {
            if let Some((_, address)) = metadata.leader(topic, partition) {
                by_leader.entry(address).or_default().push(partition);
            }
        }
        for (address, led) in by_leader {
            for some in led.chunks(PARTITIONS_PER_REQUEST) {
                let named = some.iter().map(|&partition| v1::TopicPartition {
                    topic: topic.to_owned(),
                    topic_id: topic_id.clone(),
                    partition,
                });
                requests.push(self.ask_for_bounds(address.to_owned(), named.collect()));
            }
        }
        // While the metadata is held, each update would copy all topics.
        drop(metadata);
        join_all(requests).await.into_iter().flatten().collect()
    }

    async fn ask_for_bounds(
        &self,
        address: String,
        partitions: Vec<v1::TopicPartition>,
    ) -> Vec<(u32, Bounds)> {
        let mut request = v1::ListOffsetsRequest {
            items: Vec::new(),
            isolation: v1::Isolation::from(self.isolation).into(),
            accepts_gaps: true,
        };
        for partition in &partitions {
            let earliest = Spec::Earliest(v1::EarliestOffset {});
            let latest = Spec::Latest(v1::LatestOffset {});
            for spec in [earliest, latest] {
                request.items.push(v1::ListOffsetsItem {
                    partition: Some(partition.clone()),
                    spec: Some(v1::OffsetSpec { spec: Some(spec) }),
                });
            }
        }
        let Ok(response) = self.call(Route::BrokerBriefly(&address), &request).await else {
            return Vec::new();
        };
        let (pairs, _) = response.offsets.as_chunks();
        let mut found = Vec::new();
        for (named, [earliest, latest]) in partitions.iter().zip(pairs) {
            // The two lookups run concurrently, so a trim between them can put the start last.
            if let (Some(start), Some(end)) = (earliest.offset, latest.offset)
                && start <= end
                && let Ok(losses) = decode(latest.losses.clone())
            {
                let start = Offset(start);
                let end = Offset(end);
                found.push((named.partition, Bounds { start, end, losses }));
            }
        }
        found
    }
}
