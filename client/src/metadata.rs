//! The client's metadata cache: topics, partitions, leaders and broker addresses.

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use highwater_proto::{ApiError, BrokerId, Reason, TopicId, v1};
use uuid::Uuid;

/// A partition's leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Leader {
    pub(crate) broker: BrokerId,
    pub(crate) epoch: u64,
}

impl Leader {
    /// The leader hint in the error of a broker that is not the leader.
    fn hinted(error: &ApiError) -> Option<Self> {
        let fact = |name| error.metadata.get(name);
        Some(Self {
            broker: BrokerId(fact("leader_broker_id")?.parse().ok()?),
            epoch: fact("leader_epoch")?.parse().ok()?,
        })
    }
}

/// A topic's cached metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Topic {
    pub(crate) id: TopicId,
    /// By partition; `None` while a partition has no leader.
    pub(crate) leaders: Vec<Option<Leader>>,
    /// By partition, the brokers that hold a replica.
    replicas: Vec<Vec<BrokerId>>,
    /// The largest batch that it takes, if the broker says so.
    pub(crate) max_message_bytes: Option<u64>,
    /// Version of the cluster's image that last named it.
    version: u64,
}

impl Topic {
    pub(crate) fn partitions(&self) -> u32 {
        u32::try_from(self.leaders.len()).unwrap_or(u32::MAX)
    }
}

/// The cluster's cached metadata.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Metadata {
    cluster_id: Bytes,
    /// The ids that this cluster had before controller recoveries.
    former_clusters: Vec<Bytes>,
    addresses: HashMap<BrokerId, String>,
    /// Version of the cluster's image that the addresses are from.
    addresses_version: u64,
    /// Racks of the brokers that are up and have one.
    racks: HashMap<BrokerId, String>,
    /// The brokers that are down.
    pub(crate) down: HashSet<BrokerId>,
    topics: HashMap<String, Arc<Topic>>,
    /// The names in the last answers that this client may not describe.
    unauthorized: HashSet<String>,
    /// Topics that this client deleted recently. Metadata that still lists one is stale.
    deleted: VecDeque<TopicId>,
}

/// How many deleted topics are remembered. Brokers learn of a deletion within milliseconds.
const REMEMBERED_DELETIONS: usize = 1_000;
/// More partitions than any cluster allows. A higher number is invalid.
const MAX_PARTITIONS: u32 = 1 << 20;

impl Metadata {
    /// `host:port` of a broker.
    pub(crate) fn address(&self, broker: BrokerId) -> Option<&str> {
        self.addresses.get(&broker).map(String::as_str)
    }

    /// The addresses of all brokers.
    pub(crate) fn addresses(&self) -> impl Iterator<Item = &str> {
        self.addresses.values().map(String::as_str)
    }

    pub(crate) fn topic(&self, name: &str) -> Option<&Topic> {
        self.topics.get(name).map(Arc::as_ref)
    }

    /// The same to keep. A copy would allocate for each partition.
    pub(crate) fn shared_topic(&self, name: &str) -> Option<Arc<Topic>> {
        self.topics.get(name).cloned()
    }

    /// Fails if the broker has said that this client may not describe the topic.
    pub(crate) fn check_authorized(&self, name: &str) -> Result<(), ApiError> {
        if !self.unauthorized.contains(name) {
            return Ok(());
        }
        let problem = format!(
            "this user has no permission on topic {name}: check the name, or have an \
             administrator grant it"
        );
        Err(ApiError::new(Reason::TopicAuthorizationFailed, problem))
    }

    /// The leader of a partition and its address, if both are known.
    pub(crate) fn leader(&self, topic: &str, partition: u32) -> Option<(Leader, &str)> {
        let leaders = &self.topics.get(topic)?.leaders;
        let leader = (*leaders.get(partition as usize)?)?;
        Some((leader, self.address(leader.broker)?))
    }

    /// A broker in the rack that holds a replica of the partition, and its address, unless the
    /// leader is in that rack.
    pub(crate) fn near(&self, topic: &str, partition: u32, rack: &str) -> Option<(BrokerId, &str)> {
        let (leader, _) = self.leader(topic, partition)?;
        let is_near = |broker: &BrokerId| self.racks.get(broker).is_some_and(|of| of == rack);
        if is_near(&leader.broker) {
            return None;
        }
        let replicas = self.topics.get(topic)?.replicas.get(partition as usize)?;
        let near = replicas.iter().copied().find(is_near)?;
        Some((near, self.address(near)?))
    }

    /// Applies the leader hint in a broker's error, unless newer metadata is cached. Returns the
    /// leader if it is new.
    pub(crate) fn hint(&mut self, topic: &str, partition: u32, error: &ApiError) -> Option<Leader> {
        let hinted = Leader::hinted(error)?;
        let leaders = &mut Arc::make_mut(self.topics.get_mut(topic)?).leaders;
        let known = leaders.get_mut(partition as usize)?;
        let is_news = known.is_none_or(|known| hinted.epoch > known.epoch);
        if !is_news || !self.addresses.contains_key(&hinted.broker) {
            return None;
        }
        *known = Some(hinted);
        Some(hinted)
    }

    /// Forgets a deleted topic, even if brokers still list it.
    pub(crate) fn forget(&mut self, name: &str, id: Option<TopicId>) {
        let known = self.topics.get(name).map(|topic| topic.id);
        if id.is_none() || known == id {
            self.topics.remove(name);
        }
        if let Some(id) = id.or(known) {
            if self.deleted.len() == REMEMBERED_DELETIONS {
                self.deleted.pop_front();
            }
            self.deleted.push_back(id);
        }
    }

    /// Checks that a response comes from the cached cluster or its successor. Controller recovery
    /// changes the cluster id but keeps the topics, and no other cluster has the same topic ids.
    pub(crate) fn check_cluster(
        &self,
        address: &str,
        answer: &v1::ClusterMetadata,
    ) -> Result<(), ApiError> {
        let (ours, theirs) = (&self.cluster_id, &answer.cluster_id);
        if ours.is_empty() || theirs.is_empty() || ours == theirs {
            return Ok(());
        }
        let is_known = |topic: &v1::TopicMetadata| {
            let known = self.topics.get(&topic.name);
            known.is_some_and(|known| known.id.as_bytes()[..] == topic.topic_id[..])
        };
        if !self.former_clusters.contains(theirs) && answer.topics.iter().any(is_known) {
            return Ok(());
        }
        let problem = format!(
            "the broker at {address} belongs to cluster {}, and this client to cluster {}: the \
             client ignores it until its own cluster has not responded for some seconds",
            name_of(theirs),
            name_of(ours)
        );
        Err(ApiError::new(Reason::InconsistentClusterId, problem).with("address", address))
    }

    /// Forgets the cluster, so that the next response may come from another one.
    pub(crate) fn forget_cluster(&mut self) {
        let gone = std::mem::take(&mut self.cluster_id);
        self.former_clusters
            .extend(Some(gone).filter(|id| !id.is_empty()));
        self.topics.clear();
    }

    /// Merges the response to a request for `topics`; empty means all. Requested topics that are
    /// missing from it were deleted, and are forgotten.
    ///
    /// Brokers learn at different times: a response older than a topic's cached metadata removes
    /// neither the topic nor its partitions. Older leaders and addresses are ignored.
    pub(crate) fn update(&mut self, topics: &[String], answer: v1::ClusterMetadata) {
        if answer.cluster_id != self.cluster_id && !answer.cluster_id.is_empty() {
            self.topics.clear();
            self.addresses_version = 0;
            let former = std::mem::replace(&mut self.cluster_id, answer.cluster_id);
            self.former_clusters
                .extend(Some(former).filter(|id| !id.is_empty()));
        }
        let down = answer.brokers.iter().filter(|broker| !broker.alive);
        self.down = down.map(|broker| BrokerId(broker.broker_id)).collect();
        let up = answer.brokers.iter().filter(|broker| broker.alive);
        self.racks = up
            .filter(|broker| !broker.rack.is_empty())
            .map(|broker| (BrokerId(broker.broker_id), broker.rack.clone()))
            .collect();
        let version = answer.image_version;
        if version >= self.addresses_version {
            let address = |broker: &v1::Broker| (BrokerId(broker.broker_id), address_of(broker));
            self.addresses = answer.brokers.iter().map(address).collect();
            self.addresses_version = version;
        }
        let named: HashSet<&String> = answer.topics.iter().map(|topic| &topic.name).collect();
        for name in topics.iter().chain(named.iter().copied()) {
            self.unauthorized.remove(name);
        }
        self.unauthorized.extend(answer.unauthorized_topics);
        // A topic whose access was revoked stays cached, so that its requests get the broker's
        // refusal.
        let stays = |name: &String, known: &Topic| {
            named.contains(name) || self.unauthorized.contains(name) || known.version > version
        };
        if topics.is_empty() {
            self.topics.retain(|name, known| stays(name, known));
        }
        for name in topics {
            if self
                .topics
                .get(name)
                .is_some_and(|known| !stays(name, known))
            {
                self.topics.remove(name);
            }
        }
        for topic in answer.topics {
            let Some(id) = TopicId::from_slice(&topic.topic_id) else {
                continue;
            };
            if self.deleted.contains(&id) {
                continue;
            }
            let before = self.topic(&topic.name);
            if before.is_some_and(|before| before.id != id && before.version > version) {
                continue;
            }
            let before = before.filter(|before| before.id == id);
            let newer = before.filter(|before| before.version > version);
            let learnt = Topic {
                id,
                leaders: leaders(&topic.partitions, before),
                replicas: replicas(&topic.partitions),
                max_message_bytes: newer.map_or(topic.max_message_bytes, |n| n.max_message_bytes),
                version: newer.map_or(version, |newer| newer.version),
            };
            self.topics.insert(topic.name, Arc::new(learnt));
        }
    }
}

/// A cluster id as text.
pub(crate) fn name_of(cluster_id: &[u8]) -> String {
    Uuid::from_slice(cluster_id).map_or_else(|_| format!("{cluster_id:?}"), |id| id.to_string())
}

/// `host:port` of a broker.
pub(crate) fn address_of(broker: &v1::Broker) -> String {
    highwater_proto::description::join_address(&broker.host, broker.port)
}

fn replicas(partitions: &[v1::PartitionMetadata]) -> Vec<Vec<BrokerId>> {
    let mut replicas = Vec::new();
    for partition in partitions.iter().filter(|p| p.partition < MAX_PARTITIONS) {
        let place = partition.partition as usize;
        if replicas.len() <= place {
            replicas.resize(place + 1, Vec::new());
        }
        let brokers = partition.replica_broker_ids.iter();
        replicas[place] = brokers.map(|broker| BrokerId(*broker)).collect();
    }
    replicas
}

fn leaders(partitions: &[v1::PartitionMetadata], before: Option<&Topic>) -> Vec<Option<Leader>> {
    let mut leaders = before.map_or_else(Vec::new, |before| before.leaders.clone());
    for partition in partitions {
        if partition.partition >= MAX_PARTITIONS {
            continue;
        }
        let place = partition.partition as usize;
        if leaders.len() <= place {
            leaders.resize(place + 1, None);
        }
        let heard = partition.leader_broker_id.map(|broker| Leader {
            broker: BrokerId(broker),
            epoch: partition.leader_epoch,
        });
        let known = before.and_then(|topic| topic.leaders.get(place).copied().flatten());
        leaders[place] = match (heard, known) {
            (_, Some(known)) if known.epoch > partition.leader_epoch => Some(known),
            (heard, _) => heard,
        };
    }
    leaders
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn topic(name: &str, id: u8, leaders: &[Option<(u32, u64)>]) -> v1::TopicMetadata {
        v1::TopicMetadata {
            name: name.into(),
            topic_id: Bytes::from(vec![id; 16]),
            partitions: leaders
                .iter()
                .zip(0..)
                .map(|(leader, partition)| v1::PartitionMetadata {
                    partition,
                    leader_broker_id: leader.map(|(broker, _)| broker),
                    leader_epoch: leader.map_or(0, |(_, epoch)| epoch),
                    replica_broker_ids: vec![1],
                })
                .collect(),
            max_message_bytes: None,
        }
    }

    fn answer(topics: Vec<v1::TopicMetadata>) -> v1::ClusterMetadata {
        let broker = |broker_id, host: &str| v1::Broker {
            broker_id,
            host: host.into(),
            port: 7410,
            ..v1::Broker::default()
        };
        v1::ClusterMetadata {
            brokers: vec![broker(1, "one"), broker(2, "::1")],
            topics,
            ..v1::ClusterMetadata::default()
        }
    }

    fn leader(metadata: &Metadata, partition: u32) -> Option<(u32, u64)> {
        let (leader, _) = metadata.leader("a", partition)?;
        Some((leader.broker.0, leader.epoch))
    }

    #[test]
    fn a_partition_is_led_where_the_answer_says() {
        let mut metadata = Metadata::default();
        metadata.update(
            &[],
            answer(vec![topic("a", 1, &[Some((1, 4)), Some((2, 5)), None])]),
        );
        assert_eq!(metadata.topic("a").unwrap().partitions(), 3);
        assert_eq!(metadata.leader("a", 0).unwrap().1, "one:7410");
        assert_eq!(metadata.leader("a", 1).unwrap().1, "[::1]:7410");
        assert_eq!(metadata.leader("a", 2), None);
        assert_eq!(metadata.leader("a", 3), None);
        assert_eq!(metadata.leader("b", 0), None);
    }

    #[test]
    fn an_older_leader_is_not_believed() {
        let mut metadata = Metadata::default();
        let asked = ["a".to_owned()];
        metadata.update(&asked, answer(vec![topic("a", 1, &[Some((1, 4))])]));
        metadata.update(&asked, answer(vec![topic("a", 1, &[Some((2, 3))])]));
        assert_eq!(leader(&metadata, 0), Some((1, 4)));
        metadata.update(&asked, answer(vec![topic("a", 1, &[Some((2, 5))])]));
        assert_eq!(leader(&metadata, 0), Some((2, 5)));
    }

    #[test]
    fn a_topic_made_again_starts_afresh() {
        let mut metadata = Metadata::default();
        let asked = ["a".to_owned()];
        metadata.update(&asked, answer(vec![topic("a", 1, &[Some((1, 9))])]));
        metadata.update(&asked, answer(vec![topic("a", 2, &[Some((2, 1))])]));
        assert_eq!(leader(&metadata, 0), Some((2, 1)));
    }

    #[test]
    fn only_topics_asked_for_are_forgotten() {
        let mut metadata = Metadata::default();
        metadata.update(&[], answer(vec![topic("a", 1, &[]), topic("b", 2, &[])]));
        metadata.update(&["b".to_owned(), "c".to_owned()], answer(vec![]));
        assert!(metadata.topic("a").is_some() && metadata.topic("b").is_none());
        metadata.update(&[], answer(vec![]));
        assert!(metadata.topic("a").is_none());
    }

    #[test]
    fn an_older_answer_takes_nothing_away() {
        let version = |image_version, topics| v1::ClusterMetadata {
            image_version,
            ..answer(topics)
        };
        let led = Some((1, 4));
        let mut metadata = Metadata::default();
        metadata.update(&[], version(7, vec![topic("a", 2, &[led, led])]));
        metadata.update(&[], version(5, vec![topic("a", 1, &[led])]));
        metadata.update(&[], version(6, vec![topic("a", 2, &[led])]));
        metadata.update(&[], version(4, vec![]));
        assert_eq!(metadata.topic("a").unwrap().partitions(), 2);
        metadata.update(&[], version(8, vec![]));
        assert!(metadata.topic("a").is_none());
    }

    #[test]
    fn only_a_new_cluster_takes_brokers_away_with_an_older_answer() {
        let mut metadata = Metadata::default();
        for (id, image_version, listed, known) in [(1, 7, 2, 2), (1, 6, 1, 2), (2, 1, 1, 1)] {
            let mut answer = answer(vec![]);
            answer.cluster_id = Bytes::from(vec![id; 16]);
            answer.image_version = image_version;
            answer.brokers.truncate(listed);
            metadata.update(&[], answer);
            assert_eq!(metadata.addresses().count(), known);
        }
    }

    #[test]
    fn another_cluster_is_refused_unless_it_goes_on_from_the_one_known() {
        let cluster = |id: &'static [u8], image_version, topics| v1::ClusterMetadata {
            cluster_id: Bytes::from_static(id),
            image_version,
            ..answer(topics)
        };
        let mut metadata = Metadata::default();
        let old = cluster(b"one", 90, vec![topic("a", 1, &[]), topic("b", 2, &[])]);
        metadata.check_cluster("one:1", &old).unwrap();
        metadata.update(&[], old.clone());
        for stranger in [
            cluster(b"two", 91, vec![]),
            cluster(b"two", 91, vec![topic("a", 3, &[])]),
        ] {
            let error = metadata.check_cluster("one:1", &stranger).unwrap_err();
            assert_eq!(error.reason, Reason::InconsistentClusterId);
            assert!(error.message.contains("one:1"), "{error}");
        }
        let successor = cluster(b"three", 2, vec![topic("a", 1, &[])]);
        metadata.check_cluster("one:1", &successor).unwrap();
        metadata.update(&[], successor);
        assert!(metadata.topic("a").is_some() && metadata.topic("b").is_none());
        // There is no way back.
        let refusal = metadata.check_cluster("one:1", &old).unwrap_err();
        assert_eq!(refusal.reason, Reason::InconsistentClusterId);
    }

    #[test]
    fn a_topic_that_was_deleted_from_here_stays_away_whoever_names_it() {
        let mut metadata = Metadata::default();
        metadata.update(&[], answer(vec![topic("a", 1, &[]), topic("b", 2, &[])]));
        let id = metadata.topic("a").unwrap().id;
        metadata.forget("a", Some(id));
        metadata.forget("b", None);
        metadata.update(&[], answer(vec![topic("a", 1, &[]), topic("b", 2, &[])]));
        assert!(metadata.topic("a").is_none() && metadata.topic("b").is_none());
        metadata.update(&[], answer(vec![topic("a", 3, &[])]));
        metadata.forget("a", Some(id));
        assert!(metadata.topic("a").is_some(), "that is another one");
    }

    #[test]
    fn whoever_refuses_to_lead_is_believed_about_a_newer_leader() {
        let hint = |broker: u32, epoch: u64| {
            ApiError::new(highwater_proto::Reason::NotLeaderOrFollower, "")
                .with("leader_broker_id", broker)
                .with("leader_epoch", epoch)
        };
        let mut metadata = Metadata::default();
        metadata.update(&[], answer(vec![topic("a", 1, &[Some((1, 4)), None])]));
        assert_eq!(metadata.hint("a", 0, &hint(2, 4)), None);
        assert_eq!(
            metadata.hint("a", 0, &hint(9, 6)),
            None,
            "nobody knows broker 9"
        );
        assert!(metadata.hint("a", 0, &hint(2, 5)).is_some());
        assert!(metadata.hint("a", 1, &hint(1, 1)).is_some());
        assert_eq!(metadata.hint("a", 2, &hint(1, 1)), None);
        assert_eq!(metadata.hint("b", 0, &hint(1, 1)), None);
        let asked = ["a".to_owned()];
        metadata.update(&asked, answer(vec![topic("a", 1, &[Some((1, 4)), None])]));
        assert_eq!(leader(&metadata, 0), Some((2, 5)));
    }

    #[test]
    fn a_replica_in_the_rack_is_near_while_it_is_up_and_the_leader_is_not_there() {
        let racks = |racks: [&str; 2], alive| {
            let mut answer = answer(vec![topic("a", 1, &[Some((1, 4))])]);
            answer.topics[0].partitions[0].replica_broker_ids = vec![1, 2];
            for (broker, rack) in answer.brokers.iter_mut().zip(racks) {
                broker.rack = rack.to_owned();
                broker.alive = alive;
            }
            let mut metadata = Metadata::default();
            metadata.update(&[], answer);
            metadata.near("a", 0, "x").map(|(broker, _)| broker.0)
        };
        assert_eq!(racks(["y", "x"], true), Some(2));
        assert_eq!(racks(["y", "x"], false), None);
        assert_eq!(racks(["x", "x"], true), None);
        assert_eq!(racks(["", ""], true), None);
    }

    #[test]
    fn an_absurd_partition_number_allocates_nothing() {
        let mut absurd = topic("a", 1, &[Some((1, 1))]);
        absurd.partitions[0].partition = u32::MAX;
        let mut metadata = Metadata::default();
        metadata.update(&[], answer(vec![absurd]));
        assert_eq!(metadata.topic("a").unwrap().partitions(), 0);
    }
}
