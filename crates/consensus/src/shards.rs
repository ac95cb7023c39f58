//! All shards of a broker: which one owns a group, and their threads.

use std::cell::Cell;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::{Duration, Instant};

use highwater_storage::sync::thread::{self, JoinHandle};
use highwater_storage::{SlowLog, Store};
use tokio::sync::oneshot;

use super::checkpoint::{CheckpointSignal, Checkpointer};
use super::counters::ShardCounters;
use super::fair_queue::{Contention, FairQueue};
use super::instruments::Instruments;
use super::journal::{Journal, SyncClock, SyncWaiter};
use super::machine::{Machine, Refusal};
use super::mailbox::{Mailbox, MailboxLevel};
use super::message::{PeerMessage, PeerTransport};
use super::reply::{Outcome, Reply};
use super::request::{Acks, Answer, Request, ShardOperation};
use super::shard::Shard;
use super::status::ReplicaStatus;
use super::thread::{ShardPort, ShardThread};
use super::workers::Workers;
use super::{Config, Error, GroupId};
use crate::Clock;

/// Threads that create segment files. With two, one slow file holds up no other log.
const FILE_THREADS: usize = 2;

/// A handle to all groups of a broker. Clones share the same shards.
pub struct Shards<M: Machine> {
    ports: Arc<[Arc<ShardPort<M>>]>,
    counters: Arc<[Arc<ShardCounters>]>,
    checkpoints: Arc<CheckpointSignal>,
    sync_clock: Arc<SyncClock>,
    slow_log: SlowLog,
}

/// The threads behind [`Shards`].
pub struct ShardThreads<M: Machine> {
    shards: Shards<M>,
    journal: Arc<Journal>,
    shard_threads: Vec<JoinHandle<()>>,
    journal_threads: [JoinHandle<()>; 3],
    checkpoint_thread: JoinHandle<()>,
    workers: [Arc<Workers>; 2],
    worker_threads: Vec<JoinHandle<()>>,
}

/// What [`Shards::start`] needs.
pub struct ShardsSpec<'a> {
    /// The data directory.
    pub store: Arc<Store>,
    /// The limits.
    pub config: Config,
    /// How many shards, which is how many threads.
    pub count: NonZeroUsize,
    /// A seed for each shard.
    pub seed: &'a mut dyn FnMut() -> u64,
    /// Creates each shard's transport to the peers.
    pub transport: &'a mut dyn FnMut() -> Box<dyn PeerTransport>,
    /// Where the threads record what they measure.
    pub instruments: Instruments,
    /// Where they read the time of day.
    pub clock: Clock,
}

impl<M: Machine> Clone for Shards<M> {
    fn clone(&self) -> Self {
        Self {
            ports: Arc::clone(&self.ports),
            counters: Arc::clone(&self.counters),
            checkpoints: Arc::clone(&self.checkpoints),
            sync_clock: Arc::clone(&self.sync_clock),
            slow_log: self.slow_log.clone(),
        }
    }
}

impl<M: Machine> Shards<M> {
    /// Starts the threads.
    ///
    /// # Errors
    /// [`Error::Config`]; [`Error::Thread`] if a thread cannot be started.
    pub fn start(spec: ShardsSpec<'_>) -> Result<(Self, ShardThreads<M>), Error> {
        spec.config.validate()?;
        let config = Arc::new(spec.config);
        let ports: Vec<_> = (0..spec.count.get())
            .map(|_| Arc::new(ShardPort::new(Mailbox::new(&config))))
            .collect();
        let waiters = ports.iter().map(|port| port.clone() as Arc<dyn SyncWaiter>);
        let slow_log = spec.store.slow_log().clone();
        let journal = Arc::new(Journal::new(
            Arc::clone(&spec.store),
            waiters.collect(),
            spec.instruments.clone(),
        ));
        let checkpoints = Arc::new(CheckpointSignal::default());
        let (readers, file_creators) = (Arc::<Workers>::default(), Arc::<Workers>::default());
        let (contention, now) = (Contention::default(), Instant::now());

        let (mut counters, mut shard_threads) = (Vec::new(), Vec::new());
        for (number, port) in ports.iter().enumerate() {
            let mut seeds = highwater_storage::SplitMix64::new((spec.seed)());
            let random = Box::new(move || seeds.next_u64());
            let shard = Shard::new(Arc::clone(&spec.store), Arc::clone(&config), random);
            counters.push(shard.counters());
            let thread = ShardThread {
                shard,
                fair_queue: FairQueue::new(
                    config.fair_share_bytes,
                    contention.clone(),
                    slow_log.clone(),
                    now,
                ),
                port: Arc::clone(port),
                store: Arc::clone(&spec.store),
                journal: Arc::clone(&journal),
                checkpoints: Arc::clone(&checkpoints),
                transport: (spec.transport)(),
                readers: Arc::clone(&readers),
                file_creators: Arc::clone(&file_creators),
                instruments: spec.instruments.clone(),
                clock: spec.clock.clone(),
                tick_interval: Duration::from_millis(config.tick_interval_ms),
            };
            shard_threads.push(spawn(format!("shard-{number}"), move || thread.run())?);
        }
        let checkpointer = Checkpointer {
            store: spec.store,
            journal: Arc::clone(&journal),
            ports: ports.clone(),
            signal: Arc::clone(&checkpoints),
            instruments: spec.instruments,
            last: Cell::new((now, 0)),
        };
        let shards = Self {
            ports: ports.into(),
            counters: counters.into(),
            checkpoints,
            sync_clock: journal.clock(),
            slow_log,
        };
        let threads = ShardThreads {
            shards: shards.clone(),
            journal_threads: spawn_journal(&journal)?,
            journal,
            shard_threads,
            checkpoint_thread: spawn("checkpoint".to_owned(), move || checkpointer.run())?,
            worker_threads: spawn_workers("reader", &readers, config.reader_threads)
                .chain(spawn_workers("segment-files", &file_creators, FILE_THREADS))
                .collect::<Result<_, _>>()?,
            workers: [readers, file_creators],
        };
        Ok((shards, threads))
    }

    /// Sends a command to its group. It always gets an answer, an immediate [`Refusal::Busy`] if
    /// the shard's mailbox is full.
    ///
    /// [`Refusal::Busy`]: super::machine::Refusal::Busy
    pub fn send(&self, request: Request<M>) {
        self.port(request.group).mailbox.send(request);
    }

    /// Delivers a peer's message, or drops it if the mailbox is full.
    pub fn send_message(&self, message: PeerMessage) {
        self.port(message.group).mailbox.send_message(message);
    }

    /// Sends an operation to the shard of `group`, which is the group the operation names.
    ///
    /// # Errors
    /// [`Error::ShardBusy`] if the queue is full or the shards stopped; the operation is dropped.
    pub fn operate(&self, group: GroupId, operation: ShardOperation<M>) -> Result<(), Error> {
        self.port(group).mailbox.operate(operation)
    }

    /// Sends a command of `bytes` bytes to its group and waits for the outcome.
    ///
    /// # Errors
    /// The group's refusal, or [`Refusal::Indefinite`] if no response arrives before `by`: the
    /// command may still take effect.
    pub async fn execute(
        &self,
        group: GroupId,
        command: M::Command,
        bytes: usize,
        by: tokio::time::Instant,
    ) -> Outcome<M> {
        let (reply, answer) = Reply::once();
        self.send(Request {
            group,
            command,
            bytes,
            sender: None,
            acks: Acks::default(),
            reply,
        });
        match tokio::time::timeout_at(by, answer).await {
            Ok(Ok(outcome)) => outcome,
            Ok(Err(_)) | Err(_) => Err(Refusal::Indefinite.into()),
        }
    }

    /// Sends an operation that is answered, and waits for the answer.
    ///
    /// # Errors
    /// [`Error::ShardBusy`] if the queue is full or the shards stopped.
    pub async fn ask<T>(
        &self,
        group: GroupId,
        operation: impl FnOnce(Answer<T>) -> ShardOperation<M>,
    ) -> Result<T, Error> {
        let (answer, answered) = oneshot::channel();
        self.operate(group, operation(answer))?;
        answered.await.map_err(|_| Error::ShardBusy)
    }

    /// The same for an operation that may fail.
    ///
    /// # Errors
    /// As [`ask`](Self::ask), and why the operation failed.
    pub async fn perform<T>(
        &self,
        group: GroupId,
        operation: impl FnOnce(Answer<Result<T, Error>>) -> ShardOperation<M>,
    ) -> Result<T, Error> {
        self.ask(group, operation).await.flatten()
    }

    /// The status of a group's local replica, if there is one.
    ///
    /// # Errors
    /// As [`ask`](Self::ask).
    pub async fn status(&self, group: GroupId) -> Result<Option<ReplicaStatus>, Error> {
        self.ask(group, |answer| ShardOperation::Status { group, answer })
            .await
    }

    /// Makes sure that this broker leads a group and has applied everything that was acknowledged
    /// before the call.
    ///
    /// # Errors
    /// Those of [`ShardOperation::ReadIndex`]; [`Refusal::NotLeader`] also if no majority answered
    /// before `by`.
    pub async fn confirm_leadership(
        &self,
        group: GroupId,
        by: tokio::time::Instant,
    ) -> Result<(), Error> {
        let asked = self.perform(group, |answer| ShardOperation::ReadIndex { group, answer });
        match tokio::time::timeout_at(by, asked).await {
            Ok(answered) => answered.map(drop),
            Err(_) => Err(Error::Refused(Refusal::NotLeader { leader: None })),
        }
    }

    /// Sends an operation to every shard, ignoring the mailbox limit.
    ///
    /// # Errors
    /// [`Error::ShardBusy`] when one or more of them stopped; the others took it.
    pub fn broadcast(&self, mut operation: impl FnMut() -> ShardOperation<M>) -> Result<(), Error> {
        let sent = self
            .ports
            .iter()
            .map(|port| port.mailbox.operate_anyway(operation()));
        // Each is tried.
        sent.fold(Ok(()), Result::and)
    }

    /// Transfers all leaderships of this broker, a few at a time, for example before a shutdown.
    /// Ends at most two election timeouts after the last successful transfer, and returns the
    /// number of groups that this broker still leads.
    pub async fn transfer_all_away(&self) -> usize {
        let mut answers = Vec::new();
        let sent = self.broadcast(|| {
            let (answer, answered) = oneshot::channel();
            answers.push(answered);
            ShardOperation::TransferAway {
                group: None,
                answer,
            }
        });
        if let Err(error) = sent {
            tracing::warn!(%error, "not every shard hands its leaderships over");
        }
        let mut staying = 0;
        for answered in answers {
            // A shard that refused the operation, or stopped, drops the answer.
            staying += answered.await.unwrap_or(0);
        }
        staying
    }

    /// How long the current sync has been running, if there is one.
    pub fn sync_age(&self) -> Option<Duration> {
        self.sync_clock.age()
    }

    /// The same, or how long ago the data directory failed: it finishes no sync from then on. Peers
    /// should not rely on a broker for which this is long.
    pub fn stalled_for(&self) -> Option<Duration> {
        self.sync_age().max(self.sync_clock.failed_for())
    }

    /// Waits until a checkpoint covers the current state of every group. Returns false if the disk
    /// failed or the shards are stopping. Cancel-safe.
    pub async fn checkpointed(&self) -> bool {
        self.checkpoints.make().await
    }

    /// The same, and false also when that takes longer than `patience`.
    pub async fn checkpointed_within(&self, patience: Duration) -> bool {
        tokio::time::timeout(patience, self.checkpointed()).await == Ok(true)
    }

    /// Asks for a checkpoint, which is made some time later.
    pub fn request_checkpoint(&self) {
        self.checkpoints.request();
    }

    /// What each shard did since the start.
    pub fn counters(&self) -> &[Arc<ShardCounters>] {
        &self.counters
    }

    /// The queue depth of each shard.
    pub fn mailboxes(&self) -> impl Iterator<Item = MailboxLevel> {
        self.ports.iter().map(|port| port.mailbox.level())
    }

    /// The slow log of the data directory.
    pub fn slow_log(&self) -> &SlowLog {
        &self.slow_log
    }

    /// The controller numbers groups sequentially, so the id modulo the shard count spreads them.
    fn port(&self, group: GroupId) -> &ShardPort<M> {
        let count = self.ports.len() as u64;
        let place = usize::try_from(group.0 % count).unwrap_or(0);
        &self.ports[place]
    }
}

impl<M: Machine> ShardThreads<M> {
    /// Stops everything: makes a last checkpoint, ends the shards, which answer their pending
    /// requests, and syncs the remaining data. Blocks.
    pub fn stop(self) {
        let Self {
            shards,
            journal,
            shard_threads,
            journal_threads,
            checkpoint_thread,
            workers,
            worker_threads,
        } = self;
        shards.checkpoints.stop();
        join(checkpoint_thread);
        for port in shards.ports.iter() {
            port.mailbox.close();
        }
        for thread in shard_threads {
            join(thread);
        }
        workers.iter().for_each(|workers| workers.stop());
        worker_threads.into_iter().for_each(join);
        journal.request();
        journal.stop();
        journal_threads.into_iter().for_each(join);
    }
}

fn spawn_journal(journal: &Arc<Journal>) -> Result<[JoinHandle<()>; 3], Error> {
    let thread = |name: &str, work: fn(&Journal)| {
        let journal = Arc::clone(journal);
        spawn(name.to_owned(), move || work(&journal))
    };
    Ok([
        thread("journal", Journal::run)?,
        thread("journal-files", Journal::prepare_files)?,
        thread("journal-pauses", Journal::watch_pauses)?,
    ])
}

fn spawn_workers(
    name: &str,
    workers: &Arc<Workers>,
    count: usize,
) -> impl Iterator<Item = Result<JoinHandle<()>, Error>> {
    (0..count).map(move |number| {
        let workers = Arc::clone(workers);
        spawn(format!("{name}-{number}"), move || workers.run())
    })
}

fn spawn(name: String, work: impl FnOnce() + Send + 'static) -> Result<JoinHandle<()>, Error> {
    thread::Builder::new()
        .name(name)
        .spawn(work)
        .map_err(Error::Thread)
}

fn join(thread: JoinHandle<()>) {
    let name = thread.thread().name().unwrap_or_default().to_owned();
    if thread.join().is_err() {
        tracing::error!(thread = name, "a thread panicked");
    }
}
