//! Finds the right broker for a request, and keeps connections for reuse.

use std::cell::RefCell;
use std::collections::{BTreeMap, HashMap};
use std::ops::RangeInclusive;

use highwater_kafka::ClientRequest;
use highwater_kafka::messages::{MetadataRequest, MetadataRequestTopic, MetadataResponse};

use super::KafkaConfig;
use super::connection::Connection;
use crate::{Error, ErrorKind, Partition, Result};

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
    /// The address that last answered a request for any broker.
    responsive: Option<String>,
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
        for address in self.candidates() {
            match self.ask(&address, versions.clone(), request).await {
                Err(error) if error.kind == ErrorKind::Transient => last_error = error,
                response => {
                    self.known.borrow_mut().responsive = Some(address);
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

    fn candidates(&self) -> Vec<String> {
        let known = self.known.borrow();
        let mut candidates = Vec::from_iter(known.responsive.clone());
        for address in known.addresses.values().chain(&self.config.bootstrap) {
            if !candidates.contains(address) {
                candidates.push(address.clone());
            }
        }
        candidates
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
    fn update(&mut self, metadata: &MetadataResponse) -> Result<()> {
        if self.cluster_id.is_some() && self.cluster_id != metadata.cluster_id {
            let address = self.responsive.take().unwrap_or_default();
            let problem = format!("Kafka at {address} belongs to another cluster than before");
            return Err(Error::transient(problem));
        }
        self.cluster_id.clone_from(&metadata.cluster_id);
        let brokers = metadata.brokers.iter();
        self.addresses = brokers
            .map(|broker| (broker.node_id, address(&broker.host, broker.port)))
            .collect();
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
