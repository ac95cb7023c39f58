//! When a worker commits, and what follows from a commit.

use std::sync::Arc;
use std::time::Duration;

use tokio_util::task::AbortOnDropHandle;

use super::Worker;
use crate::error::Result;
use crate::runtime::commit::{Committer, StateOffsets};
use crate::runtime::joined;
use crate::task::{Announce, Commit, Task, TaskId};

/// This much output and changed state triggers an early commit.
pub(super) const COMMIT_BYTES: usize = 16 << 20;
/// A copy announces at most one watermark to one partition in this time, on average.
const TIME_PER_MARK: Duration = Duration::from_millis(1);

pub(super) struct Committed {
    committer: Committer,
    commits: Vec<(TaskId, Commit)>,
    state_offsets: StateOffsets,
    /// The tasks for which this was the last commit of a bounded run.
    finished: Vec<TaskId>,
}

impl Worker {
    /// Whether the tasks must commit before they continue.
    pub(super) fn is_full(&mut self) -> bool {
        self.slots.tasks().any(|task| task.has_skipped_poison())
            || self
                .slots
                .tasks()
                .map(Task::uncommitted_bytes)
                .sum::<usize>()
                >= COMMIT_BYTES
    }

    /// No other commit may be on its way.
    pub(super) fn begin_commit(&mut self) -> Result<()> {
        let (now, settings) = (self.now(), &self.session.instance.settings);
        self.next_commit = now.elapsed + settings.commit_interval;
        let announce = if now.elapsed >= self.next_announcement {
            Announce::Changes
        } else {
            Announce::Nothing
        };
        let (mut commits, mut finished, mut bytes) = (Vec::new(), Vec::new(), 0);
        for (id, slot) in &mut self.slots.by_task {
            if let Some((task, store)) = slot.running() {
                if bytes >= COMMIT_BYTES {
                    task.defer_timers();
                }
                if let Some(commit) = task.seal(store, now, announce)? {
                    bytes += commit.bytes();
                    commits.push((*id, commit));
                }
                if task.is_finished() {
                    finished.push(*id);
                    if self.session.deployment.backfill.is_none()
                        && let Some(advice) = task.advice_at_end()
                    {
                        self.session.instance.warn("time at the end", advice);
                    }
                }
            }
        }
        if commits.is_empty() {
            self.settle(finished);
            return Ok(());
        }
        if announce != Announce::Nothing {
            let marks: u32 = commits.iter().map(|(_, commit)| commit.counts.marks).sum();
            self.next_announcement =
                now.elapsed + (TIME_PER_MARK * marks).mul_f64(self.session.workers as f64);
        }
        let (session, lane, committer) =
            (Arc::clone(&self.session), self.lane, self.committer.take());
        self.in_flight = Some(AbortOnDropHandle::new(tokio::spawn(async move {
            let mut committer = match committer {
                Some(committer) => committer,
                None => Committer::new(&session, lane).await?,
            };
            let state_offsets = committer.commit(&mut commits).await?;
            Ok(Committed {
                committer,
                commits,
                state_offsets,
                finished,
            })
        })));
        Ok(())
    }

    pub(super) fn end_commit(&mut self, committed: Committed) {
        (self.in_flight, self.committer) = (None, Some(committed.committer));
        for (id, commit) in committed.commits {
            let slot = self
                .slots
                .by_task
                .get_mut(&id)
                .expect("a task stops only between commits");
            slot.committed(commit, committed.state_offsets.get(&id).copied());
        }
        self.settle(committed.finished);
    }

    /// All that was sealed is committed. That may be nothing, although timers have loaded state.
    fn settle(&mut self, finished: Vec<TaskId>) {
        let instance = &self.session.instance;
        let cached: usize = self.slots.tasks().map(Task::cached_bytes).sum();
        let evict = surplus(cached, instance.settings.cache_bytes);
        self.slots.tasks().for_each(|task| task.committed(evict));
        instance.board().finished.extend(finished);
    }

    pub(super) async fn await_commit(&mut self) -> Result<()> {
        if let Some(in_flight) = self.in_flight.take() {
            self.end_commit(joined(in_flight.await)?);
        }
        Ok(())
    }

    /// Commits everything that is processed.
    pub(super) async fn commit_now(&mut self) -> Result<()> {
        self.await_commit().await?;
        self.next_announcement = Duration::ZERO;
        self.begin_commit()?;
        self.await_commit().await
    }
}

/// The share to evict of caches with `bytes`. An eviction visits each entry, so it leaves a quarter
/// of the limit free.
fn surplus(bytes: usize, limit: usize) -> f64 {
    match bytes > limit {
        true => 1.0 - 0.75 * limit as f64 / bytes as f64,
        false => 0.0,
    }
}
