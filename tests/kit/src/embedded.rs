//! Clusters whose brokers run in the test's process.

use std::collections::BTreeMap;
use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;

use futures::future::{join_all, try_join_all};
use highwater_broker::{Broker, BrokerBuilder, Config, Error};
use tempfile::TempDir;

use crate::network::Network;
use crate::{ReservedPort, in_time};

/// Starts brokers 1 to `count` as one cluster, each from the builder for its id. For brokers that
/// are never started again, such as those in memory.
pub async fn start_brokers(count: u32, builder: impl Fn(u32) -> BrokerBuilder) -> Vec<Broker> {
    let listen = |id| (id, TcpListener::bind("127.0.0.1:0").unwrap());
    let listeners: Vec<_> = (1..=count).map(listen).collect();
    let seeds = seed_list(listeners.iter().map(|(_, at)| at.local_addr().unwrap()));
    let starts = listeners.into_iter().map(|(id, listener)| {
        let broker = builder(id).broker_id(id).peer_listener(listener);
        broker.seeds(&seeds).start()
    });
    in_time(try_join_all(starts)).await.unwrap()
}

/// The value of `cluster.seeds` for brokers 1, 2 and so on at these addresses.
pub fn seed_list(addresses: impl IntoIterator<Item = SocketAddr>) -> String {
    let seeds = addresses.into_iter().zip(1..);
    let seeds: Vec<_> = seeds.map(|(at, id)| format!("{id}@{at}")).collect();
    seeds.join(",")
}

/// Brokers with the ids 1, 2 and so on, which keep their ports and directories while they are down.
pub struct Cluster {
    running: BTreeMap<u32, Broker>,
    hosts: BTreeMap<u32, Host>,
    seeds: usize,
    settings: fn(u32, &mut Config),
}

struct Host {
    /// Where its broker listens for the others.
    port: ReservedPort,
    /// Where they are told that it is.
    advertised: SocketAddr,
    directory: TempDir,
}

impl Cluster {
    /// Brokers of which the first `seeds` are the seeds. None runs. At each start, `settings` gets
    /// the broker's id and its configuration.
    pub fn new(brokers: u32, seeds: u32, settings: fn(u32, &mut Config)) -> Self {
        let host = |id| {
            let port = ReservedPort::new();
            let host = Host {
                advertised: port.address(),
                port,
                directory: tempfile::tempdir().unwrap(),
            };
            (id, host)
        };
        Self {
            running: BTreeMap::new(),
            hosts: (1..=brokers).map(host).collect(),
            seeds: seeds as usize,
            settings,
        }
    }

    /// Three brokers that serve, with one coordinator for all groups.
    pub async fn start() -> Self {
        Self::start_with(|_, _| ()).await
    }

    /// The same, with a change to the configuration of their first start.
    pub async fn start_with(change: impl Fn(u32, &mut Config)) -> Self {
        let mut cluster = Self::of_three();
        cluster.start_all_with(&[1, 2, 3], change).await.unwrap();
        cluster
    }

    /// As [`Cluster::start`], with [`Cluster::network`].
    pub async fn start_with_passages() -> (Self, Network) {
        let mut cluster = Self::of_three();
        let network = cluster.network();
        cluster.start_all(&[1, 2, 3]).await;
        (cluster, network)
    }

    fn of_three() -> Self {
        Self::new(3, 3, |_, config| config.groups.coordinators = 1)
    }

    /// Makes brokers that have not run yet reach each other through a network. Dropping it leaves
    /// each of them alone; clients reach them directly.
    pub fn network(&mut self) -> Network {
        let ports = self.hosts.iter();
        let ports = ports.map(|(id, host)| (*id, host.port.address())).collect();
        let network = Network::new(&ports).unwrap();
        for (id, host) in &mut self.hosts {
            host.advertised = network.door(*id);
        }
        network
    }

    /// What a broker is started from.
    pub fn builder(&self, id: u32) -> BrokerBuilder {
        let seeds = self.hosts.values().take(self.seeds);
        Broker::builder()
            .broker_id(id)
            .data_dir(self.data_dir(id))
            .peer_address(self.hosts[&id].port.address())
            .seeds(seed_list(seeds.map(|host| host.advertised)))
            .http_address("127.0.0.1:0")
            .configure(|config| {
                config.server.peer.advertised = self.hosts[&id].advertised.to_string();
                // A busy machine must not move leaders.
                config.cluster.missed_heartbeats = 15;
                config.shards.threads = 1;
                config.storage.journal_file_bytes = 1 << 20;
                config.storage.checkpoint_interval_bytes = 4 << 20;
                config.storage.reserve_bytes = 0;
                config.storage.min_free_bytes = 0;
                (self.settings)(id, config);
            })
    }

    /// Starts these brokers together and waits until all of them serve.
    pub async fn start_all(&mut self, ids: &[u32]) {
        self.start_all_with(ids, |_, _| ()).await.unwrap();
    }

    /// The same, with a change to the configuration of this start.
    ///
    /// # Errors
    /// That of the first broker that fails, at once: the others would wait for it.
    pub async fn start_all_with(
        &mut self,
        ids: &[u32],
        change: impl Fn(u32, &mut Config),
    ) -> Result<(), Error> {
        let builder = |id| self.builder(id).configure(|config| change(id, config));
        let starts = ids.iter().map(|id| builder(*id).start());
        let started = in_time(try_join_all(starts)).await?;
        self.running.extend(ids.iter().copied().zip(started));
        Ok(())
    }

    /// Starts a broker that is down.
    pub async fn restart(&mut self, id: u32) {
        self.start_all(&[id]).await;
    }

    /// Stops a broker that runs.
    pub async fn stop(&mut self, id: u32) {
        in_time(self.running.remove(&id).unwrap().shutdown()).await;
    }

    /// Stops those of these brokers that run, together.
    pub async fn stop_all(&mut self, ids: &[u32]) {
        let stopping = ids.iter().filter_map(|id| self.running.remove(id));
        in_time(join_all(stopping.map(Broker::shutdown))).await;
    }

    /// The brokers that run, by id.
    pub fn brokers(&self) -> &BTreeMap<u32, Broker> {
        &self.running
    }

    /// Where clients find the brokers that run.
    pub fn addresses(&self) -> String {
        self.addresses_of(&Vec::from_iter(self.running.keys().copied()))
    }

    /// The same, of these brokers.
    pub fn addresses_of(&self, ids: &[u32]) -> String {
        let running = ids.iter().filter_map(|id| self.running.get(id));
        Vec::from_iter(running.map(Broker::address)).join(",")
    }

    /// Of the HTTP listeners of the brokers that run.
    pub fn http_addresses(&self) -> Vec<SocketAddr> {
        let running = self.running.values();
        running.filter_map(|one| one.addresses().http).collect()
    }

    /// Where a broker keeps everything.
    pub fn data_dir(&self, id: u32) -> PathBuf {
        self.hosts[&id].directory.path().join("data")
    }

    /// Gives a stopped broker an empty disk.
    pub fn lose_disk(&mut self, id: u32) {
        assert!(!self.running.contains_key(&id), "broker {id} runs");
        self.hosts.get_mut(&id).unwrap().directory = tempfile::tempdir().unwrap();
    }
}
