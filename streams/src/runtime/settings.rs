//! How one instance of an app runs.

use std::panic::AssertUnwindSafe;
use std::time::Duration;

use crate::error::{Error, Result};
use crate::task::Tolerance;
use crate::{Client, Compression, Credentials, OnUnreadable, Tls};

const MAX_WORKERS: usize = 256;

/// Where an instance keeps the state of its tasks. The changelog on the brokers always has all of
/// it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Backend {
    /// In a folder with the app's name inside this one, which only one instance can use at a time.
    /// State may be larger than memory, and a restart reads only the end of the changelog.
    Disk(std::path::PathBuf),
    /// In memory. Each start reads the whole changelog.
    Memory,
}

/// What a failure can do to results and state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delivery {
    /// Results, state and input offsets are committed in one transaction.
    ExactlyOnce,
    /// A stage without state writes its results and repartitioned events before the transaction, so
    /// their readers do not wait for it. After a failure they may repeat, and state behind a
    /// repartition topic may hold an event twice. Nothing fences those of an instance that has
    /// frozen: when it wakes, they can follow the newer ones of its successor. A stage with state
    /// works as with `ExactlyOnce`.
    AtLeastOnce,
}

pub(crate) struct Settings {
    pub(crate) name: String,
    pub(crate) workers: usize,
    pub(crate) backend: Option<Backend>,
    pub(crate) cache_bytes: usize,
    pub(crate) standbys: u32,
    pub(crate) commit_interval: Duration,
    pub(crate) session_timeout: Duration,
    pub(crate) instance_id: Option<String>,
    pub(crate) delivery: Delivery,
    pub(crate) tolerance: Tolerance,
    pub(crate) max_call_time: Duration,
    pub(crate) compression: Compression,
    pub(crate) http: Option<String>,
    /// These are only cloned, so they need not take `UnwindSafe` from an `App`.
    pub(crate) tls: Option<AssertUnwindSafe<Tls>>,
    pub(crate) credentials: Option<AssertUnwindSafe<Credentials>>,
}

impl Settings {
    pub(crate) fn new(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            workers: std::thread::available_parallelism()
                .map_or(1, usize::from)
                .min(MAX_WORKERS),
            backend: None,
            cache_bytes: 256 << 20,
            standbys: 0,
            commit_interval: Duration::from_millis(100),
            session_timeout: Duration::from_secs(10),
            instance_id: None,
            delivery: Delivery::ExactlyOnce,
            tolerance: Tolerance {
                on_unreadable: OnUnreadable::Dead,
                max_dead_per_thousand: 500,
                allows_late_after_end: false,
                leaves_failed_out: false,
            },
            max_call_time: Duration::from_mins(1),
            compression: Compression::None,
            http: None,
            tls: None,
            credentials: None,
        }
    }

    pub(crate) async fn connect(&self, brokers: &str) -> Result<Client> {
        let mut client = Client::builder();
        if let Some(AssertUnwindSafe(tls)) = &self.tls {
            client = client.tls(tls.clone());
        }
        if let Some(AssertUnwindSafe(credentials)) = &self.credentials {
            client = client.credentials(credentials.clone());
        }
        Ok(client.connect(brokers).await?)
    }

    pub(super) fn validate(&self) -> Result<()> {
        if !(1..=MAX_WORKERS).contains(&self.workers) {
            return Err(Error::Invalid(format!(
                "`workers` must be 1 to {MAX_WORKERS}"
            )));
        }
        if !(Duration::from_millis(1)..=Duration::from_hours(1)).contains(&self.commit_interval) {
            return Err(Error::Invalid(
                "`commit_every` must be 1 ms to 1 hour".to_owned(),
            ));
        }
        Ok(())
    }
}
