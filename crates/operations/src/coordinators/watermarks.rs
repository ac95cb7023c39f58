//! No offset is committed beyond what a partition holds.
//!
//! Offsets up to the locally known high watermark are accepted. For higher ones the partition's
//! leader is asked, because followers lag. Only a rejection by the leader is final.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_cluster::high_watermark;
use highwater_coordinator::CommitItem;
use highwater_partition::PartitionRole;
use highwater_proto::internal::v1 as wire;
use highwater_proto::task::join_all;
use highwater_proto::{ApiError, BrokerId, Reason};
use highwater_storage::Offset;
use wire::watermark_service_client::WatermarkServiceClient;

use super::Coordinators;
use super::items::Items;

/// How long a partition's leader may take to answer.
const LEADER_LIMIT: Duration = Duration::from_secs(10);

/// Offsets whose partition another broker leads.
type Elsewhere = BTreeMap<BrokerId, Vec<(usize, CommitItem)>>;

impl Coordinators {
    /// Refuses items whose offset is above the partition's high watermark or cannot be verified
    /// now.
    pub(crate) async fn check_watermarks(&self, items: &mut Items) {
        let hosted = self.partitions.hosted.load();
        let mut elsewhere = Elsewhere::new();
        let mut verdicts = Vec::new();
        for (at, item) in items.each_valid() {
            let here = hosted.get(item.partition.topic, item.partition.index);
            let expected = Offset(item.offset);
            if here.is_some_and(|here| here.shared.high_watermark() >= expected) {
                continue;
            }
            let leads = |role| {
                !matches!(
                    role,
                    PartitionRole::Following {
                        leader: Some(_),
                        ..
                    }
                )
            };
            if let Some(here) = here.filter(|here| leads(here.shared.role())) {
                verdicts.push((at, judge(high_watermark(here, expected).await, item)));
                continue;
            }
            let leader = self.partitions.leader_of_partition(item.partition);
            match leader.filter(|leader| *leader != self.partitions.me()) {
                Some(leader) => elsewhere
                    .entry(leader)
                    .or_default()
                    .push((at, item.clone())),
                None => verdicts.push((at, judge(None, item))),
            }
        }
        let asked = elsewhere
            .into_iter()
            .map(|(leader, items)| self.ask_leader(leader, items));
        verdicts.extend(join_all(asked).await.into_iter().flatten());
        for (at, error) in verdicts {
            if let Some(error) = error {
                items.set(at, Err(error));
            }
        }
    }

    async fn ask_leader(
        &self,
        leader: BrokerId,
        items: Vec<(usize, CommitItem)>,
    ) -> Vec<(usize, Option<ApiError>)> {
        let question = |(_, item): &(usize, CommitItem)| wire::WatermarkQuestion {
            topic_id: bytes::Bytes::copy_from_slice(item.partition.topic.as_bytes()),
            partition: item.partition.index.0,
            expected: item.offset,
        };
        let cluster_id = self.peers.cluster_id().unwrap_or_default();
        let request = wire::GetHighWatermarksRequest {
            cluster_id: bytes::Bytes::copy_from_slice(cluster_id.as_bytes()),
            partitions: items.iter().map(question).collect(),
            asking_broker_id: self.partitions.me().0,
        };
        let calling = async {
            let channel = self.peers.channel(leader).ok()?;
            let answered = WatermarkServiceClient::new(channel)
                .get_high_watermarks(request)
                .await;
            Some(answered.ok()?.into_inner().partitions)
        };
        let answers = tokio::time::timeout(LEADER_LIMIT, calling)
            .await
            .ok()
            .flatten()
            .unwrap_or_default();
        let verdict = |(place, (at, item)): (usize, (usize, CommitItem))| {
            let high_watermark = answers.get(place).and_then(|answer| answer.high_watermark);
            (at, judge(high_watermark.map(Offset), &item))
        };
        items.into_iter().enumerate().map(verdict).collect()
    }
}

/// Why an offset cannot be committed, given the high watermark if it is known.
fn judge(high_watermark: Option<Offset>, item: &CommitItem) -> Option<ApiError> {
    match high_watermark {
        Some(high_watermark) if Offset(item.offset) <= high_watermark => None,
        Some(high_watermark) => Some(
            ApiError::new(
                Reason::OffsetOutOfRange,
                format!(
                    "offset {} is beyond the end of the partition, which is {high_watermark}",
                    item.offset
                ),
            )
            .with("high_watermark", high_watermark),
        ),
        None => Some(ApiError::new(
            Reason::LeaderNotAvailable,
            "the partition has no leader at the moment that could confirm the offset: try again",
        )),
    }
}
