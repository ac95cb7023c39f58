//! The thread of one shard: waits for input, runs a turn, sends its messages and arranges the sync.

use std::sync::Arc;
use std::time::{Duration, Instant};

use highwater_storage::sync::{AtomicBool, Ordering};
use highwater_storage::{Pressure, SlowKind, Store};

use super::checkpoint::CheckpointSignal;
use super::disk_read::DiskRead;
use super::fair_queue::{FairQueue, JournalProgress};
use super::instruments::Instruments;
use super::journal::{Journal, SyncWaiter};
use super::machine::{Machine, Timestamp};
use super::mailbox::{Inbox, Mailbox, Take, Wait};
use super::message::PeerTransport;
use super::replica::NewFile;
use super::shard::{Shard, TurnReport};
use super::workers::{Priority, Workers};
use crate::Clock;

/// Disk reads that wait for a thread. Further ones are dropped.
const MAX_WAITING_READS: usize = 256;
/// Files from this size on are for logs that are written fast. They do not wait behind the first
/// files of a new topic with thousands of partitions.
const LARGE_FILE_BYTES: u64 = 1 << 20;

/// What the outside knows of a shard's thread.
pub(super) struct ShardPort<M: Machine> {
    pub(super) mailbox: Mailbox<M>,
    /// Whether something in the shard waits for a sync.
    awaits_sync: AtomicBool,
}

impl<M: Machine> ShardPort<M> {
    pub(super) fn new(mailbox: Mailbox<M>) -> Self {
        Self {
            mailbox,
            awaits_sync: AtomicBool::new(false),
        }
    }
}

impl<M: Machine> SyncWaiter for ShardPort<M> {
    fn sync_ended(&self) {
        if self.awaits_sync.load(Ordering::Acquire) {
            self.mailbox.wake();
        }
    }

    fn journal_failed(&self) {
        self.mailbox.wake();
    }
}

/// Closes the mailbox when the thread ends, even by a panic, so that no caller waits for a shard
/// that is gone.
struct Closing<M: Machine>(Arc<ShardPort<M>>);

impl<M: Machine> Drop for Closing<M> {
    fn drop(&mut self) {
        self.0.mailbox.close();
        let take = Take {
            operations_only: false,
            wait: Wait::No,
            sync_time: Duration::ZERO,
        };
        // Dropping late requests answers them.
        self.0.mailbox.take(&mut Inbox::default(), take);
    }
}

/// The loop of one shard's thread.
pub(super) struct ShardThread<M: Machine> {
    pub(super) shard: Shard<M>,
    pub(super) fair_queue: FairQueue<M>,
    pub(super) port: Arc<ShardPort<M>>,
    pub(super) store: Arc<Store>,
    pub(super) journal: Arc<Journal>,
    pub(super) checkpoints: Arc<CheckpointSignal>,
    pub(super) transport: Box<dyn PeerTransport>,
    pub(super) readers: Arc<Workers>,
    pub(super) file_creators: Arc<Workers>,
    pub(super) instruments: Instruments,
    pub(super) clock: Clock,
    pub(super) tick_interval: Duration,
}

impl<M: Machine> ShardThread<M> {
    /// Runs until the mailbox is closed.
    pub(super) fn run(mut self) {
        let _closing = Closing(Arc::clone(&self.port));
        let mut inbox = Inbox::default();
        let mut ticks = Ticks::new(self.tick_interval);
        let mut wait = Wait::ForEver;
        let (mut was_waiting, mut has_more) = (false, false);
        loop {
            let operations_only = self.must_wait();
            if std::mem::replace(&mut was_waiting, operations_only) && !operations_only {
                // The fair queue was left alone meanwhile.
                wait = Wait::No;
            }
            let take = Take {
                operations_only,
                wait,
                sync_time: self.journal.usual_sync_time(),
            };
            if !self.port.mailbox.take(&mut inbox, take) {
                inbox.requests = self.fair_queue.drain();
                if inbox.requests.is_empty() && !has_more {
                    return;
                }
            } else if !operations_only || !inbox.requests.is_empty() {
                let journal = JournalProgress {
                    submitted: self.store.submitted(),
                    synced: self.store.synced(),
                };
                self.fair_queue
                    .admit(&mut inbox.requests, journal, Instant::now());
            }
            let began = Instant::now();
            let commands = inbox.requests.len();
            let others = inbox.messages.len() + inbox.operations.len();
            let work = || format!("{commands} requests, {others} other messages");
            let slow_log = self.store.slow_log();
            if let Some(queued_at) = inbox.queued_at.take() {
                slow_log.record(SlowKind::Queue, began - queued_at, work);
            }
            inbox.ticks = ticks.passed(began);
            if let Some(reason) = self.journal.failure() {
                self.shard.fail(reason);
            }
            // A sync that ends from here on wakes this shard, whether or not the turn already saw
            // its end.
            self.port.awaits_sync.store(true, Ordering::Release);
            let report = self.shard.turn(&mut inbox, Timestamp(self.clock.now_ms()));
            let took = began.elapsed();
            self.instruments.turned(took, commands);
            slow_log.record(SlowKind::Turn, took, work);
            let held_until = self.fair_queue.due(self.store.synced(), began);
            // The checkpoint that makes room wakes the shard.
            let held_until = held_until.filter(|_| !operations_only);
            has_more = report.has_more;
            wait = self.after_turn(report, &mut ticks, held_until);
        }
    }

    /// Whether the journal is full. Only the checkpoint that frees space proceeds then.
    fn must_wait(&self) -> bool {
        let pressure = self.store.checkpoint_pressure();
        if pressure > Pressure::None && self.journal.failure().is_none() {
            self.checkpoints.request();
        }
        pressure == Pressure::TurnsMustWait
    }

    /// Sends the messages, runs or requests the sync, and returns how long to wait for the next
    /// turn.
    fn after_turn(
        &mut self,
        report: TurnReport,
        ticks: &mut Ticks,
        held_until: Option<Instant>,
    ) -> Wait {
        if !report.messages.is_empty() {
            self.transport.send(report.messages);
        }
        if !report.leaderships.is_empty() {
            self.transport.announce(report.leaderships);
        }
        if !report.pulls.is_empty() {
            self.transport.pull(report.pulls);
        }
        for read in report.disk_reads {
            self.read_aside(read);
        }
        for file in report.new_files {
            self.create_aside(file);
        }
        let mailbox = &self.port.mailbox;
        mailbox.release(report.released_messages, report.released_bytes);
        if report.needs_sync && (held_until.is_some() || report.has_more || !mailbox.is_empty()) {
            self.journal.request();
        } else if report.needs_sync {
            if self.journal.sync_here() {
                return Wait::No;
            }
        } else if !report.awaits_sync && held_until.is_none() {
            self.port.awaits_sync.store(false, Ordering::Release);
        }
        ticks.run(report.wants_ticks);
        let next = ticks.next.into_iter().chain(held_until).min();
        match report.has_more {
            true => Wait::No,
            false => next.map_or(Wait::ForEver, Wait::Until),
        }
    }

    fn read_aside(&self, read: DiskRead) {
        if self.readers.waiting() >= MAX_WAITING_READS {
            return;
        }
        let port = Arc::clone(&self.port);
        self.readers.submit(Priority::Normal, move || {
            if port.mailbox.operate(read.run()).is_err() {
                tracing::debug!("a shard refused a disk read; it will ask again");
            }
        });
    }

    /// The queue needs no limit: a log orders one file for a segment at a time.
    fn create_aside(&self, file: NewFile) {
        let priority = match file.bytes() {
            LARGE_FILE_BYTES.. => Priority::High,
            _ => Priority::Normal,
        };
        let port = Arc::clone(&self.port);
        self.file_creators.submit(priority, move || {
            let _has_stopped = port.mailbox.operate_anyway(file.run());
        });
    }
}

/// Counts ticks while somebody needs them.
struct Ticks {
    interval: Duration,
    next: Option<Instant>,
}

impl Ticks {
    fn new(interval: Duration) -> Self {
        Self {
            interval,
            next: None,
        }
    }

    /// The elapsed ticks. A pause of the whole process counts as one tick, so it causes no
    /// elections.
    fn passed(&mut self, now: Instant) -> u32 {
        match self.next {
            Some(next) if next <= now => {
                self.next = Some(now + self.interval);
                1
            }
            _ => 0,
        }
    }

    fn run(&mut self, wanted: bool) {
        match (wanted, self.next) {
            (true, None) => self.next = Some(Instant::now() + self.interval),
            (false, Some(_)) => self.next = None,
            _ => {}
        }
    }
}
