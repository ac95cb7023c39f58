//! The ports of `highwater dev` for Kafka's clients.

use std::net::{SocketAddr, TcpListener};

use clap::Args;
use highwater_broker::{Broker, BrokerBuilder};

use super::{CANNOT_START, DEFAULT_LISTEN, resolve};
use highwater_commands::context;
use highwater_commands::failure::Failure;

/// The default port of Kafka clients.
const DEFAULT_PORT: u16 = 9092;

#[derive(Debug, Args)]
#[group(skip)]
pub(super) struct Options {
    /// Address of the Kafka listener [default: 127.0.0.1:9092; with --listen, a free port]
    #[arg(long, value_name = "HOST:PORT")]
    kafka_listen: Option<String>,

    /// Do not open the Kafka listener
    #[arg(long, conflicts_with = "kafka_listen")]
    no_kafka: bool,
}

impl Options {
    /// Gives all brokers a port for Kafka's clients, or none. `listen` is the address for gRPC.
    pub(super) async fn open(
        &self,
        listen: SocketAddr,
        builders: Vec<BrokerBuilder>,
    ) -> Result<Vec<BrokerBuilder>, Failure> {
        let address = match &self.kafka_listen {
            _ if self.no_kafka => return Ok(builders),
            Some(address) => resolve(address).await?,
            None if listen.to_string() == DEFAULT_LISTEN => (listen.ip(), DEFAULT_PORT).into(),
            None => (listen.ip(), 0).into(),
        };
        let mut first = match TcpListener::bind(address) {
            Ok(socket) => Some(socket),
            Err(error) => {
                let why = format!("cannot listen for Kafka clients at {address}: {error}");
                let remedy = "take any free port: --kafka-listen 127.0.0.1:0";
                if self.kafka_listen.is_some() {
                    return Err(Failure::new(CANNOT_START, why).remedy(remedy));
                }
                context::tell(&format!("{why}\ngoing on without them; or {remedy}\n"));
                return Ok(builders);
            }
        };
        let open = |builder: BrokerBuilder| {
            let builder = builder.configure(|config| {
                config.server.kafka.auto_create_topics = true;
                config.groups.initial_rebalance_delay_ms = 0;
            });
            match first.take() {
                Some(socket) => builder.kafka_listener(socket),
                None => builder.kafka_address(SocketAddr::new(address.ip(), 0)),
            }
        };
        Ok(builders.into_iter().map(open).collect())
    }
}

/// The line that tells users where Kafka clients connect; empty if they cannot.
pub(super) fn bootstrap_servers(brokers: &[Broker]) -> String {
    let addresses = brokers.iter().filter_map(Broker::kafka_address);
    let addresses: Vec<_> = addresses.map(|address| address.to_string()).collect();
    if addresses.is_empty() {
        return String::new();
    }
    format!(
        "Kafka clients connect with bootstrap.servers={}\n",
        addresses.join(",")
    )
}
