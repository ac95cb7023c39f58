//! Finds the right broker for a request, and keeps connections for reuse.

use std::cell::RefCell;
use std::collections::{BTreeMap, HashMap};
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use highwater_kafka::ClientRequest;
use highwater_kafka::messages::{MetadataRequest, MetadataRequestTopic, MetadataResponse};
use highwater_proto::{CollectTree as _, boxed};

use super::KafkaConfig;
use super::connection::Connection;
use crate::{Error, ErrorKind, Partition, Result};

/// How long one broker gets the requests that any can answer. One that is cut off from the
/// controller answers them without an error, but with what it knew before.
const TURN: Duration = Duration::from_secs(20);

pub(super) struct Brokers {
    config: KafkaConfig,
    known: RefCell<Known>,
    /// By address. There are at most as many to a broker as requests ran at once.
    idle: RefCell<HashMap<String, Vec<Connection>>>,
}

#[derive(Default)]
struct Known {
    cluster_id: Option<String>,
    /// By broker id.
    addresses: BTreeMap<i32, String>,
    /// Broker ids, by topic and partition.
    leaders: HashMap<String, HashMap<i32, i32>>,
    /// The address that last answered a request for any broker, and when its turn ends.
    responsive: Option<(String, Instant)>,
}

impl Brokers {
    pub(super) fn new(config: KafkaConfig) -> Self {
        Self {
            config,
            known: RefCell::default(),
            idle: RefCell::default(),
        }
    }

    /// Asks about some topics, or all, and remembers brokers and leaders. Creates no topics.
    #[boxed(?Send)]
    pub(super) async fn metadata(&self, topics: Option<&[&str]>) -> Result<MetadataResponse> {
        let named = |name: &&str| MetadataRequestTopic {
            name: Some((*name).into()),
            ..Default::default()
        };
        let request = MetadataRequest {
            topics: topics.map(|names| names.iter().map(named).collect()),
            allow_auto_topic_creation: false,
            ..Default::default()
        };
        let response = self.ask_any(4..=12, &request).await?;
        self.known.borrow_mut().update(&response)?;
        Ok(response)
    }

    /// Asks one broker after the other until one answers.
    pub(super) async fn ask_any<R: ClientRequest>(
        &self,
        versions: RangeInclusive<i16>,
        request: &R,
    ) -> Result<R::Response> {
        let mut last_error = Error::permanent("no Kafka broker is named");
        let (bootstrap, now) = (&self.config.bootstrap, Instant::now());
        let candidates = self.known.borrow().candidates(bootstrap, now);
        for address in candidates {
            match self.ask(&address, versions.clone(), request).await {
                Err(error) if error.kind == ErrorKind::Transient => last_error = error,
                response => {
                    self.known.borrow_mut().answered(address, Instant::now());
                    return response;
                }
            }
        }
        Err(last_error)
    }

    pub(super) async fn ask<R: ClientRequest>(
        &self,
        address: &str,
        versions: RangeInclusive<i16>,
        request: &R,
    ) -> Result<R::Response> {
        let mut connection = self.take(address).await?;
        let response = connection.ask(versions, request).await;
        self.release(address, connection, response)
    }

    /// Runs `call` on a connection to a partition's leader. After a failure the leader is looked up
    /// again.
    pub(super) async fn at_leader<T>(
        &self,
        partition: &Partition,
        call: impl AsyncFnOnce(&mut Connection) -> Result<T>,
    ) -> Result<T> {
        let address = self.leader(partition).await?;
        let result = match self.take(&address).await {
            Ok(mut connection) => {
                let result = call(&mut connection).await;
                self.release(&address, connection, result)
            }
            Err(error) => Err(error),
        };
        if result.is_err() {
            self.known.borrow_mut().leaders.remove(&*partition.topic);
        }
        result
    }

    /// The address of the broker that accepts changes to topics.
    pub(super) async fn controller(&self) -> Result<String> {
        let id = self.metadata(Some(&[])).await?.controller_id;
        let address = self.known.borrow().addresses.get(&id).cloned();
        address.ok_or_else(|| Error::transient("Kafka has no controller"))
    }

    async fn leader(&self, partition: &Partition) -> Result<String> {
        if let Some(address) = self.known.borrow().leader(partition) {
            return Ok(address);
        }
        self.metadata(Some(&[&partition.topic])).await?;
        let address = self.known.borrow().leader(partition);
        address.ok_or_else(|| Error::transient(format!("Kafka has no leader for {partition}")))
    }

    async fn take(&self, address: &str) -> Result<Connection> {
        if let Some(idle) = self.idle.borrow_mut().get_mut(address).and_then(Vec::pop) {
            return Ok(idle);
        }
        let mut connection = Connection::open(address, self.config.tls.as_ref()).await?;
        if let Some(sasl) = &self.config.sasl {
            sasl.log_in(&mut connection).await?;
        }
        Ok(connection)
    }

    fn release<T>(&self, address: &str, connection: Connection, result: Result<T>) -> Result<T> {
        let mut idle = self.idle.borrow_mut();
        let idle = idle.entry(address.to_owned()).or_default();
        match &result {
            Ok(_) => idle.push(connection),
            // If the broker has restarted, the other connections are broken too.
            Err(_) => idle.clear(),
        }
        result
    }
}

impl Known {
    /// The address that has its turn, the brokers that follow it in a circle, and the `bootstrap`.
    fn candidates(&self, bootstrap: &[String], now: Instant) -> Vec<String> {
        let (mut candidates, mut brokers) = (Vec::new(), Vec::from_iter(self.addresses.values()));
        if let Some((address, until)) = &self.responsive {
            candidates.extend((now < *until).then(|| address.clone()));
            let place = brokers.iter().position(|broker| *broker == address);
            brokers.rotate_left(place.map_or(0, |place| place + 1));
        }
        for address in brokers.into_iter().chain(bootstrap) {
            if !candidates.contains(address) {
                candidates.push(address.clone());
            }
        }
        candidates
    }

    /// Begins the turn of `address`, unless that runs already.
    fn answered(&mut self, address: String, now: Instant) {
        let runs = |(last, until): &(String, Instant)| *last == address && now < *until;
        if !self.responsive.as_ref().is_some_and(runs) {
            self.responsive = Some((address, now + TURN));
        }
    }

    fn update(&mut self, metadata: &MetadataResponse) -> Result<()> {
        if self.cluster_id.is_some() && self.cluster_id != metadata.cluster_id {
            let address = self.responsive.take().map(|it| it.0).unwrap_or_default();
            let problem = format!("Kafka at {address} belongs to another cluster than before");
            return Err(Error::transient(problem));
        }
        self.cluster_id.clone_from(&metadata.cluster_id);
        let brokers = metadata.brokers.iter();
        self.addresses = brokers
            .map(|broker| (broker.node_id, address(&broker.host, broker.port)))
            .collect_tree();
        for topic in &metadata.topics {
            let partitions = topic.partitions.iter();
            let leaders = partitions.map(|one| (one.partition_index, one.leader_id));
            let name = topic.name.clone().unwrap_or_default();
            self.leaders.insert(name, leaders.collect());
        }
        Ok(())
    }

    fn leader(&self, partition: &Partition) -> Option<String> {
        let leaders = self.leaders.get(&*partition.topic)?;
        let leader = leaders.get(&partition.index.cast_signed())?;
        self.addresses.get(leader).cloned()
    }
}

/// `HOST:PORT`, with an IPv6 address in brackets.
pub(super) fn address(host: &str, port: i32) -> String {
    if host.contains(':') && !host.starts_with('[') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_that_always_answers_is_left_after_its_turn() {
        let mut known = Known {
            addresses: (1..).zip(["a", "b", "c"].map(String::from)).collect(),
            ..Known::default()
        };
        let (bootstrap, start) = (["z", "a"].map(String::from), Instant::now());
        // Broker b is down.
        let asked = [0, 1, 2, 3, 4, 5, 6].map(|halves| {
            let now = start + TURN / 2 * halves;
            let candidates = known.candidates(&bootstrap, now);
            let first = candidates.iter().find(|it| *it != "b").unwrap();
            known.answered(first.clone(), now);
            candidates.concat()
        });
        let expected = ["abcz", "abcz", "bcaz", "cabz", "abcz", "abcz", "bcaz"];
        assert_eq!(asked, expected);
    }
}
