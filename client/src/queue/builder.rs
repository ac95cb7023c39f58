//! Making a worker of a share group.

use std::sync::Arc;
use std::time::Duration;

use highwater_proto::SortIndirect as _;
use tokio::sync::watch;

use super::member::Member;
use super::task::Task;
use super::{Jobs, Shared};
use crate::Error;
use crate::cluster::Cluster;

const DEFAULT_PREFETCH: usize = 10;
const DEFAULT_MAX_PROCESSING: Duration = Duration::from_secs(15 * 60);

/// Sets up [`Jobs`] or a [`QueueWorker`](crate::QueueWorker). Made by
/// [`Client::queue`](crate::Client::queue).
#[must_use]
pub struct QueueBuilder {
    cluster: Arc<Cluster>,
    settings: Settings,
    prefetch: usize,
}

/// What does not change while a worker runs.
#[derive(Debug)]
pub(super) struct Settings {
    pub(super) group: String,
    /// It names the holder of locks, so it stays when the worker joins again.
    pub(super) member_id: String,
    pub(super) client_id: String,
    pub(super) topics: Vec<String>,
    pub(super) max_processing: Duration,
}

impl Settings {
    /// How problems name the worker.
    pub(super) fn subject(&self) -> String {
        format!("group {}", self.group)
    }
}

impl std::fmt::Debug for QueueBuilder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("QueueBuilder")
            .field("settings", &self.settings)
            .finish_non_exhaustive()
    }
}

impl QueueBuilder {
    pub(crate) fn new(cluster: Arc<Cluster>, group: &str) -> Self {
        Self {
            cluster,
            settings: Settings {
                group: group.to_owned(),
                member_id: uuid::Uuid::new_v4().to_string(),
                client_id: env!("CARGO_PKG_NAME").to_owned(),
                topics: Vec::new(),
                max_processing: DEFAULT_MAX_PROCESSING,
            },
            prefetch: DEFAULT_PREFETCH,
        }
    }

    /// Adds topics to take records from.
    pub fn topics<T: AsRef<str>>(mut self, topics: impl IntoIterator<Item = T>) -> Self {
        let topics = topics.into_iter().map(|topic| topic.as_ref().to_owned());
        self.settings.topics.extend(topics);
        self
    }

    /// The name that `group describe` shows; `highwater-client` unless set.
    pub fn client_id(mut self, id: &str) -> Self {
        id.clone_into(&mut self.settings.client_id);
        self
    }

    /// How many records [`Jobs::recv`] takes beyond the one that it returns; 10 unless set. Each
    /// take waits for a commit, so short jobs need some hundred to go fast.
    ///
    /// Those that the program has not asked for after a second go back to the other workers, and
    /// their deliveries do not count. [`QueueBuilder::run`] takes only for its free handlers.
    pub fn prefetch(mut self, records: usize) -> Self {
        self.prefetch = records;
        self
    }

    /// How long the lock of a job is renewed; 15 minutes unless set. After that it ends within the
    /// group's `share.record.lock.duration.ms`, so a job that hangs goes to another worker.
    pub fn max_processing(mut self, time: Duration) -> Self {
        self.settings.max_processing = time;
        self
    }

    /// Joins the group, which is created if it does not exist. No record is taken before the first
    /// [`Jobs::recv`].
    ///
    /// # Errors
    /// [`Error::Config`] if no topic was named; `UNKNOWN_TOPIC_OR_PARTITION`; `GROUP_ID_NOT_FOUND`
    /// if the id is that of a consumer group; `UNSUPPORTED` if the brokers are too old; or no
    /// coordinator answers within the request timeout.
    pub async fn build(self) -> Result<Jobs, Error> {
        let (cluster, mut settings) = (self.cluster, self.settings);
        settings.topics.sort_indirect();
        settings.topics.dedup();
        if settings.topics.is_empty() {
            return Err(Error::config("topics", "name at least one"));
        }
        for topic in &settings.topics {
            cluster.topic(topic).await?;
        }
        let (runtime, settings) = (cluster.heartbeat_thread.runtime()?, Arc::new(settings));
        let (assign, assignment) = watch::channel(Vec::new());
        let member = Member::join(Arc::clone(&cluster), Arc::clone(&settings), assign).await?;
        let shared = Arc::<Shared>::default();
        let task = Task::new(cluster, settings, Arc::clone(&shared), assignment);
        Ok(Jobs {
            shared,
            prefetch: self.prefetch,
            task: runtime.spawn(task.run(member)),
        })
    }
}
