//! Applies metadata to the topics in use: new partitions, new leaders and deletions.

use std::sync::Arc;

use highwater_proto::{ApiError, Reason, TopicId};

use super::{Core, Presence, Topic};
use crate::Error;
use crate::metadata::{Leader, Metadata};
use crate::producer::accumulator::Lane;
use crate::producer::partitioner::Sticky;
use crate::producer::pipeline::Pipeline;
use crate::producer::plan::Resolutions;

impl Core {
    /// Applies a topic's metadata and watches the topic. New partitions become usable. If the topic
    /// was recreated, buffered batches go to the new one, and fail only if it lacks their
    /// partition.
    pub(crate) fn learn(
        &mut self,
        name: &str,
        id: TopicId,
        partitions: u32,
        max_message_bytes: Option<u64>,
    ) -> Resolutions {
        let sizes = self.rules.gathering.sizes(max_message_bytes);
        let mut resolutions = Resolutions::default();
        let place = match self.names.get(name) {
            Some(place) => *place,
            None => {
                let name: Arc<str> = name.into();
                let place = self.topics.len();
                self.names.insert(Arc::clone(&name), place);
                self.topics.push(Topic {
                    name,
                    id,
                    presence: Presence::There,
                    partitions: 0,
                    sticky: Sticky::default(),
                    sizes,
                    pipelines: Vec::new(),
                });
                place
            }
        };
        self.topics[place].presence = Presence::There;
        if self.topics[place].id != id {
            self.begin_anew(place, id, partitions, &mut resolutions);
        }
        let topic = &mut self.topics[place];
        topic.sizes = sizes;
        self.topics_changed |= topic.partitions == 0;
        topic.partitions = topic.partitions.max(partitions);
        if topic.pipelines.len() < partitions as usize {
            topic
                .pipelines
                .resize_with(partitions as usize, || Pipeline::new(self.rules.numbering));
        }
        self.accumulator.set_partitions(place, partitions);
        resolutions
    }

    /// Switches to a recreated topic, with a new id and partition count.
    fn begin_anew(
        &mut self,
        place: usize,
        id: TopicId,
        partitions: u32,
        resolutions: &mut Resolutions,
    ) {
        let topic = &mut self.topics[place];
        (topic.id, topic.partitions) = (id, 0);
        topic.pipelines.iter_mut().for_each(Pipeline::begin_anew);
        let lanes = (partitions..).take(topic.pipelines.len().saturating_sub(partitions as usize));
        for partition in lanes {
            let problem = format!(
                "topic {} was deleted and recreated with {partitions} partitions",
                self.topics[place].name
            );
            let error = Error::Api(ApiError::new(Reason::UnknownTopicOrPartition, problem));
            let lane = Lane {
                topic: place,
                partition,
            };
            self.abandon_lane(lane, &error, resolutions);
        }
    }

    /// The names of all topics in use.
    pub(crate) fn topics(&self) -> Vec<String> {
        self.topics
            .iter()
            .filter(|topic| topic.partitions > 0)
            .map(|topic| topic.name.to_string())
            .collect()
    }

    /// The same, for a metadata request. Pass the response to [`Core::answered`].
    pub(crate) fn question(&mut self) -> Vec<String> {
        for topic in &mut self.topics {
            if topic.presence == Presence::Missed {
                topic.presence = Presence::AskedAgain;
            }
        }
        self.topics()
    }

    /// Applies the response to the last metadata request. A topic that is missing for the second
    /// time was deleted: its batches fail, and it must be looked up before further use.
    pub(crate) fn answered(&mut self, metadata: &Metadata) -> Resolutions {
        let mut resolutions = self.learn_all(metadata);
        let is_gone = |topic: &&Topic| {
            let is_missing = metadata.topic(&topic.name).is_none();
            topic.partitions > 0 && topic.presence == Presence::AskedAgain && is_missing
        };
        let gone = self.topics.iter().filter(is_gone);
        let gone: Vec<Arc<str>> = gone.map(|topic| Arc::clone(&topic.name)).collect();
        for name in gone {
            self.forget(&name, &mut resolutions);
        }
        // Deleted topics need no further request.
        let is_missed = |topic: &Topic| topic.partitions > 0 && topic.presence != Presence::There;
        self.metadata_is_stale = self.topics.iter().any(is_missed);
        resolutions
    }

    /// Applies new metadata to the topics in use. A missing topic triggers a refresh.
    pub(crate) fn learn_all(&mut self, metadata: &Metadata) -> Resolutions {
        let mut resolutions = Resolutions::default();
        self.metadata_is_stale = false;
        for name in self.topics() {
            match metadata.topic(&name) {
                Some(topic) => {
                    let learnt =
                        self.learn(&name, topic.id, topic.partitions(), topic.max_message_bytes);
                    resolutions.extend(learnt);
                    let led = topic.leaders.iter().zip(0..);
                    for (leader, partition) in led.filter_map(|(l, p)| Some(((*l)?, p))) {
                        self.led(&name, partition, leader);
                    }
                }
                None => self.miss(&name),
            }
        }
        resolutions
    }

    fn miss(&mut self, name: &str) {
        let topic = self.names.get(name).map(|place| &mut self.topics[*place]);
        if let Some(topic) = topic
            && topic.presence == Presence::There
        {
            topic.presence = Presence::Missed;
        }
        self.metadata_is_stale = true;
    }

    /// Records a partition's leader.
    pub(crate) fn led(&mut self, topic: &str, partition: u32, leader: Leader) {
        let place = self.names.get(topic).copied();
        let topic = place.and_then(|place| self.topics.get_mut(place));
        if let Some(pipeline) = topic.and_then(|topic| topic.pipelines.get_mut(partition as usize))
        {
            pipeline.led_in(leader.epoch);
        }
    }

    fn forget(&mut self, name: &str, resolutions: &mut Resolutions) {
        let Some(place) = self.names.get(name).copied() else {
            return;
        };
        self.topics[place].partitions = 0;
        self.topics_changed = true;
        let problem = format!("topic {name} was deleted");
        let error = ApiError::new(Reason::UnknownTopicOrPartition, problem);
        self.abandon_topic(place, &Error::Api(error), resolutions);
    }
}
