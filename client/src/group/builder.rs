//! Making a member of a consumer group.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use highwater_proto::task::spawn_on;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::commits::{Asking, Requested};
use super::membership::{Membership, Settings};
use super::processed::Processed;
use super::start_lookup::StartLookup;
use super::starts::{StartCommit, Starts};
use super::task::{Shared, Task};
use super::{
    Commits, GroupConsumer, GroupMember, GroupPartition, Listener, MemberHandle, Rebalance, Stage,
};
use crate::cluster::Cluster;
use crate::{ConsumerBuilder, Error, OffsetReset, StartOffset};

/// Sets up a [`GroupConsumer`]. Made by [`ConsumerBuilder::group`].
#[must_use]
pub struct GroupConsumerBuilder {
    consumer: ConsumerBuilder,
    cluster: Arc<Cluster>,
    settings: Settings,
    reset: OffsetReset,
    auto_commit: Option<Duration>,
    commits_done: bool,
    listener: Option<Listener>,
    start_lookup: Option<StartLookup>,
    offset_label: Option<String>,
}

impl std::fmt::Debug for GroupConsumerBuilder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("GroupConsumerBuilder")
            .field("settings", &self.settings)
            .finish_non_exhaustive()
    }
}

impl GroupConsumerBuilder {
    pub(crate) fn new(
        consumer: ConsumerBuilder,
        cluster: Arc<Cluster>,
        group: &str,
        rack: Option<&str>,
        reset: OffsetReset,
    ) -> Self {
        Self {
            consumer,
            cluster,
            settings: Settings {
                group: group.to_owned(),
                member_id: uuid::Uuid::new_v4().to_string(),
                client_id: env!("CARGO_PKG_NAME").to_owned(),
                rack: rack.unwrap_or_default().to_owned(),
                ..Settings::default()
            },
            reset,
            auto_commit: Some(Duration::from_secs(5)),
            commits_done: false,
            listener: None,
            start_lookup: None,
            offset_label: None,
        }
    }

    pub(super) fn cluster(&self) -> &Arc<Cluster> {
        &self.cluster
    }

    /// Adds topics to read.
    pub fn topics<T: AsRef<str>>(mut self, topics: impl IntoIterator<Item = T>) -> Self {
        let topics = topics.into_iter().map(|topic| topic.as_ref().to_owned());
        self.settings.topics.extend(topics);
        self
    }

    /// Reads all topics whose whole name matches a regular expression, including topics created
    /// later.
    pub fn topic_regex(mut self, expression: &str) -> Self {
        expression.clone_into(&mut self.settings.topic_regex);
        self
    }

    /// Makes this a static member. If it restarts with the same id before its session times out, it
    /// keeps its partitions, and the group does not rebalance.
    ///
    /// While another process is alive with the same id, this member waits, and reports
    /// [`ProblemKind::InstanceIdInUse`](crate::ProblemKind::InstanceIdInUse).
    pub fn instance_id(mut self, id: &str) -> Self {
        id.clone_into(&mut self.settings.instance_id);
        self
    }

    /// The name that `group describe` shows; `highwater-client` unless set.
    pub fn client_id(mut self, id: &str) -> Self {
        id.clone_into(&mut self.settings.client_id);
        self
    }

    /// How the group distributes partitions: `uniform` or `range`. Unless set, the group decides.
    pub fn assignor(mut self, name: &str) -> Self {
        name.clone_into(&mut self.settings.assignor);
        self
    }

    /// Subscribes to the topics of these stages, with the assignor `task`. It gives one member the
    /// same partition number of all topics of a stage. A task with state moves from a live member
    /// only after its next owner [reports](MemberHandle::report) that it has caught up.
    pub fn stages(mut self, stages: impl IntoIterator<Item = Stage>) -> Self {
        for stage in stages {
            self.settings.topics.extend(stage.topics.iter().cloned());
            self.settings.stages.push(highwater_proto::v1::Stage {
                name: stage.name,
                topics: stage.topics,
                format: stage.format,
                keeps_state: stage.keeps_state,
            });
        }
        self.assignor("task")
    }

    /// With [`GroupConsumerBuilder::stages`]: how many other members keep a copy of each task's
    /// state. None unless set.
    pub fn standbys(mut self, count: u32) -> Self {
        self.settings.standbys = count;
        self
    }

    /// Commits only through [`GroupConsumer::commit_and_produce`], together with the results.
    pub fn exactly_once(mut self) -> Self {
        self.settings.is_transactional = true;
        self.commit_done().no_auto_commit()
    }

    /// Adds this line to the metadata of each offset that the member commits.
    #[doc(hidden)] // For our own tools.
    pub fn offset_label(mut self, label: &str) -> Self {
        self.offset_label = Some(label.to_owned());
        self
    }

    /// How long the group waits for a heartbeat before it removes the member and gives its
    /// partitions to others. The broker's default unless set.
    pub fn session_timeout(mut self, timeout: Duration) -> Self {
        self.settings.session_timeout = timeout;
        self
    }

    /// How long the group waits for the next call of [`GroupConsumer::recv`] when this member has
    /// to give partitions away. After that it removes the member, and all its partitions go to
    /// others. The broker's default, a minute, unless set.
    ///
    /// This corresponds to Kafka's `max.poll.interval.ms`, but applies only during a rebalance. At
    /// other times a handler may take any length of time, because heartbeats are sent in the
    /// background. A program that hangs therefore keeps its partitions, and their lag grows, until
    /// another member joins.
    pub fn rebalance_timeout(mut self, timeout: Duration) -> Self {
        self.settings.rebalance_timeout = timeout;
        self
    }

    /// Commits processed records at this interval, and before partitions are given away. Five
    /// seconds unless set.
    /// [`GroupConsumer`] explains which records count as processed.
    pub fn auto_commit(mut self, interval: Duration) -> Self {
        self.auto_commit = Some(interval);
        self
    }

    /// Commits only records that were marked with [`GroupConsumer::done`], and of each partition
    /// only those before its first unmarked record. Calling [`GroupConsumer::recv`] no longer marks
    /// the previous record, so a program may abandon a record at any point, or handle several at a
    /// time.
    ///
    /// A record that is never marked stops the commits of its partition. Reading continues; the
    /// partition's next owner starts at that record.
    pub fn commit_done(mut self) -> Self {
        self.commits_done = true;
        self
    }

    /// Turns automatic commits off. The program calls [`GroupConsumer::commit`], and commits
    /// revoked partitions in
    /// [`GroupConsumerBuilder::on_rebalance`].
    pub fn no_auto_commit(mut self) -> Self {
        self.auto_commit = None;
        self
    }

    /// Calls `listener` when partitions are assigned, revoked or lost. It runs inside
    /// [`GroupConsumer::recv`] and [`GroupConsumer::close`], and can commit offsets for revoked
    /// partitions before their next owners start to read.
    ///
    /// ```no_run
    /// # use std::collections::HashMap;
    /// # use std::sync::{Arc, Mutex};
    /// # use highwater_client::{Client, Error, GroupConsumer, GroupPartition, Offset, Rebalance};
    /// # async fn join(client: &Client) -> Result<GroupConsumer, Error> {
    /// // The next offset to process of each partition; updated where records are handled.
    /// let processed: Arc<Mutex<HashMap<GroupPartition, Offset>>> = Arc::default();
    /// client
    ///     .consumer()
    ///     .group("billing")
    ///     .topics(["orders"])
    ///     .no_auto_commit()
    ///     .on_rebalance(move |rebalance, commits| {
    ///         let mut processed = processed.lock().expect("not poisoned");
    ///         match rebalance {
    ///             Rebalance::Assigned(_) => {}
    ///             Rebalance::Revoked(partitions) => {
    ///                 let offsets = partitions.iter().filter_map(|p| processed.remove_entry(p));
    ///                 let committed = commits.commit(offsets).expect("still assigned");
    ///                 tokio::spawn(async move {
    ///                     if let Err(error) = committed.await {
    ///                         eprintln!("the next owner repeats some records: {error}");
    ///                     }
    ///                 });
    ///             }
    ///             Rebalance::Lost(partitions) => processed.retain(|p, _| !partitions.contains(p)),
    ///         }
    ///     })
    ///     .build()
    ///     .await
    /// # }
    /// ```
    pub fn on_rebalance(
        mut self,
        listener: impl FnMut(&Rebalance, &mut Commits<'_>) + Send + 'static,
    ) -> Self {
        self.listener = Some(Box::new(listener));
        self
    }

    /// Asks `lookup` where to start each time a partition is assigned, instead of starting at the
    /// group's committed offset. This is for programs that store offsets with their results. The
    /// member receives no records while a lookup runs. It still commits, so that its lag is shown.
    ///
    /// A member that was removed may handle a record at the same time as its successor. To store
    /// each result once, compare the offset inside the database's transaction, as the example
    /// `sqlite` does.
    ///
    /// ```no_run
    /// # use highwater_client::{Client, Error, GroupPartition, StartOffset};
    /// # async fn stored_offset(_: &GroupPartition) -> std::io::Result<Option<u64>> { Ok(None) }
    /// # async fn example(client: Client) -> Result<(), Error> {
    /// let group = client.consumer().group("ledger").topics(["payments"]);
    /// let group = group.start_at(|partition| async move {
    ///     let next = stored_offset(&partition).await;
    ///     next.map(|next| next.map_or(StartOffset::Earliest, StartOffset::at))
    /// });
    /// let mut consumer = group.build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn start_at<F, E>(
        mut self,
        lookup: impl Fn(GroupPartition) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<StartOffset, E>> + Send + 'static,
        E: Into<Box<dyn std::error::Error + Send + Sync>> + 'static,
    {
        self.start_lookup = Some(StartLookup::new(lookup, Arc::clone(&self.cluster.monitor)));
        // A missing commit must neither fail nor be filled in.
        self.reset = OffsetReset::Earliest;
        self
    }

    /// Makes the consumer, which starts to join the group. Must be called inside a Tokio runtime,
    /// which then runs it.
    ///
    /// # Errors
    /// [`Error::Config`] if no topic was named.
    pub async fn build(self) -> Result<GroupConsumer, Error> {
        let mut consumer = self.consumer.clone().build().await?;
        consumer.warns_if_empty = false;
        let GroupMember {
            handle,
            heartbeats,
            presence,
        } = self.start()?;
        Ok(GroupConsumer {
            consumer,
            cluster: self.cluster,
            shared: handle.shared,
            exactly_once: self.settings.is_transactional.then(Default::default),
            owned: BTreeMap::new(),
            auto_commit: self.auto_commit,
            committed_at: Instant::now(),
            listener: self.listener,
            processed: Processed::new(self.commits_done),
            committing: None,
            asking: Asking::default(),
            requested: Requested::default(),
            leaving: Vec::new(),
            departing: Vec::new(),
            start_lookup: self.start_lookup,
            commit_timer: Box::pin(tokio::time::sleep(Duration::ZERO)),
            heartbeats,
            presence,
        })
    }

    /// Joins the group without reading or committing anything; see [`GroupMember`]. Settings for
    /// those have no effect.
    ///
    /// # Errors
    /// As [`GroupConsumerBuilder::build`].
    pub fn join(mut self) -> Result<GroupMember, Error> {
        self.reset = OffsetReset::Earliest;
        self.exactly_once().start()
    }

    /// Starts the heartbeats.
    fn start(&self) -> Result<GroupMember, Error> {
        if self.settings.is_transactional && self.auto_commit.is_some() {
            return Err(Error::config("auto_commit", "contradicts `exactly_once`"));
        }
        if self.settings.topics.is_empty() && self.settings.topic_regex.is_empty() {
            return Err(Error::config(
                "topics",
                "name at least one, or an expression",
            ));
        }
        let runtime = crate::cluster::current_runtime()?;
        let membership = Membership::new(self.settings.clone());
        let shared = Arc::new(Shared::new(membership, self.offset_label.clone()));
        let task = Task {
            slot: self.cluster.member_slot(),
            shared: Arc::clone(&shared),
            cluster: Arc::clone(&self.cluster),
            starts: Starts::new(
                Arc::clone(&shared),
                Arc::clone(&self.cluster),
                self.reset,
                match self.settings.is_transactional {
                    true => StartCommit::Required,
                    false if self.auto_commit.is_some() => StartCommit::Attempted,
                    false => StartCommit::LeftToProgram,
                },
            ),
        };
        let stop = CancellationToken::new();
        let heartbeat_runtime = self.cluster.heartbeat_thread.runtime()?;
        let heartbeats = spawn_on(&heartbeat_runtime, task.run(stop.clone()));
        let stop = stop.drop_guard();
        let presence = spawn_on(&runtime, async move {
            let _stop = stop;
            std::future::pending().await
        });
        Ok(GroupMember {
            handle: MemberHandle {
                cluster: Arc::clone(&self.cluster),
                shared,
            },
            heartbeats,
            presence: AbortOnDropHandle::new(presence),
        })
    }
}
