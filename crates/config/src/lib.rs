//! Settings from a TOML file, the environment and flags.
//!
//! Each component has one struct, and each default is in one place.
//!
//! Every value has its unit in its name. All problems are reported at once, each with the key,
//! where it was set, and what is allowed. An unknown key is refused, so that a misspelt limit is
//! never silently ignored. The error suggests the nearest known key.
//!
//! `docs/reference/configuration.md` is generated from the declarations in here.

#![expect(missing_docs, reason = "only the broker's own crates use it")]

mod advertised;
mod auth;
mod check;
mod cluster;
mod compaction;
mod effective;
mod error;
mod exposure;
mod from_table;
mod groups;
mod keys;
mod layers;
mod live;
mod log_level;
mod named_listener;
mod otlp;
mod raft;
mod reference;
mod remote;
mod requests;
mod schemas;
mod scrub;
mod server;
mod setting;
mod tls;
mod transactions;
mod upkeep;
mod web;

use std::path::PathBuf;

pub use auth::{AuditConfig, AuthConfig, TokenConfig};
pub use auth::{AuthMethod, is_loopback_url, safe_url};
use check::Check;
pub use cluster::{Balancing, ClusterConfig, Seed};
pub use compaction::CompactionConfig;
pub use effective::Effective;
pub use error::{Error, Problem, Source};
pub use groups::GroupsConfig;
pub use layers::Layers;
pub use live::{LiveConfig, ValueInForce, live_key};
pub use log_level::LogLevel;
pub use named_listener::NamedListener;
pub use named_listener::{CLIENT_LISTENER, default_listener};
pub use otlp::OtlpConfig;
pub use reference::reference;
pub use remote::{Cloud, Location, RemoteConfig};
pub use requests::{AdminConfig, FetchConfig, OffsetsConfig, ProduceConfig, RequestsConfig};
pub use schemas::SchemasConfig;
pub use scrub::ScrubConfig;
pub use server::{
    AUDIT_TARGET, Http2Config, HttpListenerConfig, KafkaListenerConfig, ListenerConfig, LogConfig,
    LogFormat, PeerListenerConfig, ServerConfig,
};
use setting::settings;
pub use tls::TlsConfig;
pub use transactions::TransactionsConfig;
pub use upkeep::{ShardsConfig, StorageConfig, TopicsConfig, UpkeepConfig};
pub use web::{WEB_LISTENER, WebListenerConfig};

settings! {
    /// The whole configuration of a broker.
    pub struct Config {
        /// Directory that holds everything the broker stores. Only one broker process can use the
        /// directory at a time.
        pub data_dir: PathBuf = PathBuf::from("highwater-data");
        /// Allows listeners on addresses that other machines can reach, without TLS or
        /// authentication. Use this only on trusted networks.
        pub insecure: bool = false;
        /// Id of this broker. The id is stored in the data directory at the first start, so that
        /// the directory can never be started under another broker's id.
        pub broker_id: u32 = 1, in 1..=u64::from(u32::MAX);
        /// Rack or zone of this broker, as shown in metadata. If empty, the broker has no rack.
        pub rack: String = String::new();
        /// How this broker finds the other brokers, detects their failures, and moves replicas.
        pub cluster: ClusterConfig = ClusterConfig::default();
        /// The broker's diagnostic log, which is written to stderr.
        pub log: LogConfig = LogConfig::default();
        /// Export of request traces to an OpenTelemetry collector. This requires a broker that was
        /// built with the feature `otlp`.
        pub otlp: OtlpConfig = OtlpConfig::default();
        /// Settings that are not specific to one listener.
        pub server: ServerConfig = ServerConfig::default();
        /// Authentication and authorization of clients. These settings apply to every client
        /// listener.
        pub auth: AuthConfig = AuthConfig::default();
        /// The audit log, which records logins, denied operations and changes.
        pub audit: AuditConfig = AuditConfig::default();
        /// Limits that apply to all requests.
        pub requests: RequestsConfig = RequestsConfig::default();
        /// Limits of produce requests and streams.
        pub produce: ProduceConfig = ProduceConfig::default();
        /// Limits of fetch requests and subscriptions.
        pub fetch: FetchConfig = FetchConfig::default();
        /// Limits of offset queries.
        pub offsets: OffsetsConfig = OffsetsConfig::default();
        /// Limits of administrative and metadata requests.
        pub admin: AdminConfig = AdminConfig::default();
        /// Consumer groups and their offsets.
        pub groups: GroupsConfig = GroupsConfig::default();
        /// Limits and timeouts of transactions.
        pub transactions: TransactionsConfig = TransactionsConfig::default();
        /// Defaults and limits of topics.
        pub topics: TopicsConfig = TopicsConfig::default();
        /// Limits of the schema registry.
        pub schemas: SchemasConfig = SchemasConfig::default();
        /// Shards are the threads that own the partitions. Each shard serves many partitions.
        pub shards: ShardsConfig = ShardsConfig::default();
        /// Files and free space in the data directory. All partitions of a broker write to one
        /// journal, so that a single disk sync covers all of them.
        pub storage: StorageConfig = StorageConfig::default();
        /// Object storage, for uploaded records and backups.
        pub remote: RemoteConfig = RemoteConfig::default();
        /// Scrubbing reads all stored data in the background, to find and repair corruption early.
        pub scrub: ScrubConfig = ScrubConfig::default();
        /// The log cleaner, which compacts topics.
        pub compaction: CompactionConfig = CompactionConfig::default();
        /// Periodic maintenance tasks.
        pub upkeep: UpkeepConfig = UpkeepConfig::default();
    }
}

impl Config {
    /// Checks each value by itself and against the others.
    ///
    /// # Errors
    /// Everything that is wrong.
    pub fn validate(&self) -> Result<(), Error> {
        let mut check = Check::default();
        self.check(&mut check);
        Error::of(check.into_problems()).map_or(Ok(()), Err)
    }

    fn check(&self, check: &mut Check) {
        let table = keys::table_of(self);
        for key in keys::all() {
            if let Some((least, most)) = key.bounds {
                let value = keys::value(&table, key).as_integer().unwrap_or_default();
                check.within(key.name, value, least, most);
            }
        }
        let has_data_dir = !self.data_dir.as_os_str().is_empty();
        check.that("data_dir", "empty", has_data_dir, "the path of a directory");
        self.cluster.check(check);
        self.log.check(check);
        self.otlp.check(check);
        self.server.check(check);
        exposure::check(self, check);
        if self.server.kafka.is_on() && i32::try_from(self.broker_id).is_err() {
            let reason = "Kafka clients support broker ids only up to 2147483647: unset \
                 server.kafka.address";
            check.wrong("broker_id", self.broker_id, reason.to_owned());
        }
        self.auth.check(check, &self.server);
        self.requests.check(check);
        self.produce.check(check, &self.requests);
        self.fetch.check(check, &self.requests);
        self.admin.check(check, &self.requests);
        self.groups.check(check);
        self.topics.check(check);
        self.storage.check(check);
        self.remote.check(check, self.insecure);
    }
}

#[cfg(test)]
mod tests;
