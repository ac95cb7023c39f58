//! Why a broker does not start.

use highwater_cluster::startup::Refusal;
use highwater_config as config;
use highwater_config::Config;
use highwater_consensus as raft;
use highwater_net::health::repair_command;
use highwater_net::tls;
use highwater_proto::ApiError;

/// Why a broker does not start. The message says what to do about it.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The configuration is refused.
    #[error("the configuration cannot be used: {0}")]
    Config(#[from] config::Error),
    /// Certificates or keys cannot be used.
    #[error(transparent)]
    Tls(#[from] tls::Error),
    /// A file that the configuration names cannot be used.
    #[error("cannot use {path} ({key}): {source}")]
    File {
        /// The key that names it.
        key: &'static str,
        /// Its path.
        path: String,
        /// What is wrong with it.
        source: std::io::Error,
    },
    /// The configured object storage cannot be used.
    #[error(transparent)]
    Remote(#[from] highwater_remote::Unusable),
    /// A listener cannot be bound.
    #[error(transparent)]
    Listen(std::io::Error),
    /// The data directory cannot be opened.
    #[error("cannot open the data directory {data_dir}: {source}{}", open_hint(.source))]
    Open {
        /// Path of the data directory.
        data_dir: String,
        /// The storage error.
        source: highwater_storage::Error,
    },
    /// The data directory belongs to another broker.
    #[error(
        "the data directory belongs to broker {found}, and this is configured as broker \
         {configured}: set broker_id to {found}, or choose another data directory"
    )]
    OtherBroker {
        /// In the data directory.
        found: u64,
        /// Configured.
        configured: u32,
    },
    /// The controller's log is not there or cannot be used.
    #[error(
        "the controller's log in {data_dir} cannot be used, so the cluster's metadata is unknown: \
         {reason}"
    )]
    Controller {
        /// Path of the data directory.
        data_dir: String,
        /// What is wrong, and what to do about it.
        reason: String,
    },
    /// The controller's log is damaged, and no other broker has it.
    #[error(
        "the controller's log in {data_dir} is corrupt, so the cluster's metadata is unknown: \
         {reason}. No other broker can have it. To accept the loss, run `{}`",
        repair_command(.data_dir)
    )]
    ControllerDamaged {
        /// Path of the data directory.
        data_dir: String,
        /// What is lost.
        reason: String,
    },
    /// The cluster refuses this broker.
    #[error("the cluster refused this broker: {0}")]
    Join(ApiError),
    /// The cluster has removed this broker, or another data directory took its place.
    #[error(
        "this broker was removed from the cluster, or replaced by another data directory. \
         {data_dir} is no longer valid and can be deleted; to join again, start with an empty data \
         directory"
    )]
    Removed {
        /// Path of the data directory.
        data_dir: String,
    },
    /// The broker runs as another process, on a copy of the data directory or on the original.
    #[error(
        "broker {broker} is already running at {address}, so its data directory or {data_dir} is a \
         copy, and only one of them can run. If this is the original, stop that process. To try a \
         copy, make it a cluster of its own first: see `highwater-broker fork --help`"
    )]
    Duplicate {
        /// The broker's id.
        broker: u32,
        /// Where the other process listens for brokers.
        address: String,
        /// Path of the data directory.
        data_dir: String,
    },
    /// The data directory and the seeds mix a cluster with copies of it.
    #[error("the data directory {data_dir} cannot start with these seeds: {reason}")]
    MixedWithCopies {
        /// Path of the data directory.
        data_dir: String,
        /// What was found, and what to do about it.
        reason: String,
    },
    /// Storage failed while the broker started.
    #[error("the data directory failed: {0}")]
    Storage(#[from] highwater_storage::Error),
    /// The Raft layer failed while the broker started.
    #[error(transparent)]
    Raft(#[from] raft::Error),
    /// A part of the start panicked.
    #[error("{what} failed: {reason}")]
    Panicked {
        /// Which part.
        what: &'static str,
        /// The panic message.
        reason: String,
    },
}

impl Error {
    pub fn file(key: &'static str, path: &std::path::Path, source: std::io::Error) -> Self {
        let path = path.display().to_string();
        Self::File { key, path, source }
    }

    /// The broker with this configuration runs at `address` as another process.
    pub fn duplicate(config: &Config, address: String) -> Self {
        Self::Duplicate {
            broker: config.broker_id,
            address,
            data_dir: config.data_dir.display().to_string(),
        }
    }

    /// The start of the broker with this configuration is refused.
    pub(crate) fn refused(config: &Config, refusal: Refusal) -> Self {
        let data_dir = config.data_dir.display().to_string();
        match refusal {
            Refusal::Duplicate { address } => Self::duplicate(config, address.to_string()),
            Refusal::Copies(conflict) => Self::MixedWithCopies {
                data_dir,
                reason: conflict.to_string(),
            },
            Refusal::OtherBroker { owner } => Self::OtherBroker {
                found: owner,
                configured: config.broker_id,
            },
            Refusal::ControllerDamaged { damage } => Self::ControllerDamaged {
                data_dir,
                reason: damage,
            },
            Refusal::NoControllerLog => Self::Controller {
                data_dir,
                reason: "the data directory holds logs and has no controller log".to_owned(),
            },
            Refusal::NothingToRecover => Self::Controller {
                data_dir,
                reason: "there is no log to recover from".to_owned(),
            },
            Refusal::OtherCluster {
                unusable,
                peer,
                cluster_id,
            } => Self::Controller {
                data_dir,
                reason: format!(
                    "{unusable}, and seed {peer} belongs to another cluster, {cluster_id}"
                ),
            },
        }
    }

    /// The cluster has removed the broker with this configuration.
    pub fn removed(config: &Config) -> Self {
        let data_dir = config.data_dir.display().to_string();
        Self::Removed { data_dir }
    }
}

/// What to do about a data directory that cannot be opened, to append to the error.
pub fn open_hint(error: &highwater_storage::Error) -> &'static str {
    use highwater_storage::Error;
    match error {
        Error::Locked { .. } => ": stop that process first, or choose another data directory",
        Error::NoSpace { .. } => ": free some space first",
        Error::Exhausted { .. } => ": try again when there is some",
        _ if error.is_loss_of_checkpoints() => {
            ". No whole checkpoint is left, and `repair` does not help: treat it as a lost disk"
        }
        _ => "",
    }
}
