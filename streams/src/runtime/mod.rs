//! Runs the tasks of an app on brokers.
//!
//! A copy of an app is a series of sessions. In each it is one member of the app's group, and its
//! worker threads read, process and commit the tasks that it is assigned. The client hides most
//! faults. One that gets through ends the session, with everything that is not committed, and the
//! next session continues from the committed offsets. So there is one way to recover.

mod assignment;
mod backfill;
mod bounded;
mod changelog;
mod commit;
mod deploying;
mod deployment;
mod disk;
mod draft;
mod everywhere;
mod expired_deletes;
mod first_records;
mod halt;
mod housekeeping;
mod http;
mod in_flight;
mod lease;
mod leftovers;
mod loads;
mod losses;
mod metrics;
mod misplaced;
mod offsets;
mod old_instances;
mod plan_topic;
mod plan_watch;
mod published;
mod reader;
mod retries;
mod running;
mod session;
mod set_aside;
mod settings;
mod status;
mod stores;
mod takeover;
mod topic_times;
mod watchdog;
mod worker;
mod written_topics;
mod young_tables;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use highwater_client::{Client, ProducerBuilder, TopicPartition};
use highwater_streams_plan::MAX_WRITE_BYTES;
use tokio_util::sync::CancellationToken;

#[cfg(test)]
pub(crate) use self::disk::Disk;
pub use self::reader::TableReader;
pub use self::running::Running;
pub(crate) use self::running::{Until, start};
pub(crate) use self::settings::Settings;
pub use self::settings::{Backend, Delivery};
use self::status::Board;
pub use self::status::{Status, StepStatus, Summary};
use crate::Time;
use crate::time::Now;
use crate::topology::Graph;

/// One running copy of an app.
struct Instance {
    client: Client,
    settings: Arc<Settings>,
    graph: Arc<Graph>,
    until: Until,
    started: Instant,
    /// Asks the copy to commit and leave.
    stop: CancellationToken,
    board: Mutex<Board>,
}

impl Instance {
    fn new(client: &Client, settings: Settings, graph: Graph, until: Until) -> Arc<Self> {
        Arc::new(Self {
            client: client.clone(),
            settings: Arc::new(settings),
            graph: Arc::new(graph),
            until,
            started: Instant::now(),
            stop: CancellationToken::new(),
            board: Mutex::default(),
        })
    }

    /// The instance that runs a backfill for this one. It has its own figures.
    fn for_backfill(&self) -> Arc<Self> {
        Arc::new(Self {
            client: self.client.clone(),
            settings: Arc::clone(&self.settings),
            graph: Arc::clone(&self.graph),
            until: Until::CaughtUp,
            started: self.started,
            stop: self.stop.clone(),
            board: Mutex::default(),
        })
    }

    fn now(&self) -> Now {
        Now {
            wall: wall_clock(),
            elapsed: self.started.elapsed(),
        }
    }

    fn board(&self) -> MutexGuard<'_, Board> {
        self.board.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn status(&self) -> Status {
        self.board().status(&self.settings.name)
    }

    fn producer(&self) -> ProducerBuilder {
        let producer = self.client.producer().max_batch_bytes(MAX_WRITE_BYTES);
        producer.compression(self.settings.compression)
    }

    /// Logs a warning, at most once a minute for each subject.
    fn warn(&self, subject: &str, message: impl std::fmt::Display) {
        if self.board().may_warn(subject, self.started.elapsed()) {
            crate::warning::warn(Some(&self.settings.name), message);
        }
    }
}

fn wall_clock() -> Time {
    Time::from_millis(jiff::Timestamp::now().as_millisecond())
}

fn partition_of(topic: &Arc<str>, partition: u32) -> TopicPartition {
    TopicPartition {
        topic: Arc::clone(topic),
        partition,
    }
}

/// The result of a spawned task. Its panic is passed on.
fn joined<T>(
    result: Result<Result<T, crate::Error>, tokio::task::JoinError>,
) -> Result<T, crate::Error> {
    result.unwrap_or_else(|error| match error.try_into_panic() {
        Ok(panic) => std::panic::resume_unwind(panic),
        Err(_) => Err(highwater_client::Error::Closed.into()),
    })
}
