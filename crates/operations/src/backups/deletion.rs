//! Takes a last point of a topic before it is deleted.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use highwater_backup::Root;
use highwater_cluster::{MAX_QUESTIONS, measure_lags, measure_lags_on};
use highwater_controller::Topic;
use highwater_controller::backup::{BackupCommand, PointId};
use highwater_proto::description::FinalBackup;
use highwater_proto::internal::v1 as wire;
use highwater_proto::task::join_all;
use highwater_proto::{BrokerId, CollectTree as _, PartitionIndex, TopicId, TopicIdPartition};
use tokio::time::{Instant, timeout_at};

use super::{Backups, of_bucket};

/// How long the last point may take to be read after the wait for it.
const READ_LIMIT: Duration = Duration::from_secs(5);

impl Backups {
    /// Waits for a point with the end of a topic, at most for `remote.delete_wait_ms` and for half
    /// of the time until `deadline`. `None` if the topic is empty or is not backed up.
    pub(crate) async fn back_up_end(
        &self,
        topic: &Topic,
        deadline: Option<Instant>,
    ) -> Option<FinalBackup> {
        let config = &self.config.remote;
        let image = self.partitions.cluster.image();
        let takes_points = image.bucket().is_some() || image.wants_bucket(config.enable_by_default);
        let is_backed_up =
            self.bucket.is_some() && topic.config.is_backed_up(config.enable_by_default);
        if !takes_points || !is_backed_up || image.backup().is_trial() || config.delete_wait_ms == 0
        {
            return None;
        }
        let within = |limit: Duration| {
            let now = Instant::now();
            now + deadline.map_or(limit, |it| limit.min(it.saturating_duration_since(now) / 2))
        };
        let by = within(Duration::from_millis(config.delete_wait_ms));
        let before = timeout_at(by, self.offsets_of(topic))
            .await
            .unwrap_or_default();
        if before.len() == topic.partitions.len() && before.values().all(Range::is_empty) {
            return None;
        }
        let taken = timeout_at(by, self.take_point()).await;
        let late = "no restore point was complete in time (remote.delete_wait_ms)";
        let mut failure = taken.unwrap_or_else(|_| Err(late.to_owned())).err();

        let newest = self
            .partitions
            .cluster
            .image()
            .backup()
            .kept
            .last()
            .map(|it| it.id);
        let reading = timeout_at(within(READ_LIMIT), self.ends_in(newest, topic.id)).await;
        let ends =
            reading.unwrap_or_else(|_| Err("the bucket does not respond in time".to_owned()));
        let ends = ends.unwrap_or_else(|reason| {
            failure.get_or_insert(reason);
            BTreeMap::new()
        });
        // Producers may have gone on meanwhile.
        let mut held = before;
        held.extend(
            timeout_at(within(READ_LIMIT), self.offsets_of(topic))
                .await
                .unwrap_or_default(),
        );
        let unsaved = held.into_iter().map(|(index, offsets)| {
            let saved = ends.get(&index).copied().unwrap_or(0);
            (index.0, offsets.start.max(saved)..offsets.end)
        });
        Some(FinalBackup {
            point: newest.map(|it| it.number).filter(|_| !ends.is_empty()),
            failure,
            unsaved: unsaved.filter(|(_, offsets)| !offsets.is_empty()).collect(),
        })
    }

    /// The error says why there is no exact point.
    async fn take_point(&self) -> Result<(), String> {
        let image = self
            .controller
            .image_to_change()
            .await
            .map_err(|it| it.message)?;
        let after = image.backup().begun;
        let request = self.controller.ask(BackupCommand::RequestPoint.into());
        request.await.map_err(|it| it.message)?;
        let mut images = self.partitions.cluster.watch();
        loop {
            let image = images.borrow_and_update().clone();
            let backup = image.backup();
            match backup.kept.last().filter(|it| it.id.number > after) {
                Some(point) if backup.is_restorable(point) => return Ok(()),
                Some(point) => {
                    let number = point.id.number;
                    return Err(format!(
                        "restore point {number} is inconsistent: highwater remote points says why"
                    ));
                }
                None => images
                    .changed()
                    .await
                    .map_err(|_| "the broker is stopping")?,
            }
        }
    }

    /// The offset after the last record that a point has of each partition of a topic.
    async fn ends_in(
        &self,
        point: Option<PointId>,
        topic: TopicId,
    ) -> Result<BTreeMap<PartitionIndex, u64>, String> {
        let Some(point) = point else {
            return Ok(BTreeMap::new());
        };
        let reading = self.work(move |objects| {
            let root = Root::read(objects, point).map_err(of_bucket)?;
            root.entries(objects, |it| it.partition.topic == topic)
                .map_err(of_bucket)
        });
        let entries = reading.await.map_err(|it| it.message)?;
        let ends = entries.values().filter_map(|entry| {
            let records = entry.records()?;
            Some((entry.partition.index, records.end().0))
        });
        Ok(ends.collect_tree())
    }

    /// The offsets of the partitions whose leaders answer.
    async fn offsets_of(&self, topic: &Topic) -> BTreeMap<PartitionIndex, Range<u64>> {
        let mut by_leader = BTreeMap::<BrokerId, Vec<PartitionIndex>>::new();
        for (index, _) in topic.numbered() {
            let place = TopicIdPartition {
                topic: topic.id,
                index,
            };
            let leader = self.partitions.leader_of_partition(place);
            by_leader
                .entry(leader.unwrap_or(self.partitions.me()))
                .or_default()
                .push(index);
        }
        let mut questions = Vec::new();
        for (leader, indexes) in &by_leader {
            for some in indexes.chunks(MAX_QUESTIONS) {
                questions.push(self.offsets_on(*leader, topic.id, some));
            }
        }
        join_all(questions)
            .await
            .into_iter()
            .flatten()
            .collect_tree()
    }

    async fn offsets_on(
        &self,
        leader: BrokerId,
        topic: TopicId,
        indexes: &[PartitionIndex],
    ) -> Vec<(PartitionIndex, Range<u64>)> {
        let question = |index: &PartitionIndex| wire::LagQuestion {
            topic_id: Bytes::copy_from_slice(topic.as_bytes()),
            partition: index.0,
            // No record is read for a position beyond the end.
            offset: u64::MAX,
        };
        let questions = indexes.iter().map(question).collect();
        let answers = if leader == self.partitions.me() {
            measure_lags(self.partitions.hosted.load(), questions).await
        } else {
            measure_lags_on(&self.peers, leader, questions).await
        };
        let measured = indexes.iter().zip(answers).filter_map(|(index, answer)| {
            let lag = answer.lag?;
            Some((*index, lag.log_start_offset..lag.high_watermark))
        });
        measured.collect()
    }
}
