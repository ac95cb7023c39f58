//! Entries that Raft needs again for a follower that is behind.

use std::sync::{Arc, Weak};

use highwater_storage::{Error as StorageError, Frame, RaftIndex};
use raft::GetEntriesContext;

use super::{Consensus, GroupReplica, TurnContext};
use crate::Error;
use crate::disk_read::{DiskRead, FinishedRead};
use crate::event::Event;
use crate::machine::Machine;
use crate::storage::Fetch;

/// The most reads in flight for one group.
const MAX_READS: usize = 4;
/// Followers that may wait for one of them.
const MAX_WAITERS: usize = 8;

/// Reads in flight. Reads beyond the limit are dropped; Raft asks again.
#[derive(Debug, Default)]
pub(super) struct DiskReads(Vec<Waiting>);

/// A read, and for what Raft wants it.
#[derive(Debug)]
struct Waiting {
    from: RaftIndex,
    /// Dead when the read was lost.
    ticket: Weak<()>,
    contexts: Vec<GetEntriesContext>,
}

impl DiskReads {
    /// Records that Raft wants entries from `from` on. Returns a ticket if that needs a new read.
    fn wait(&mut self, from: RaftIndex, context: GetEntriesContext) -> Option<Arc<()>> {
        self.0.retain(|waiting| waiting.ticket.strong_count() > 0);
        if let Some(waiting) = self.0.iter_mut().find(|waiting| waiting.from == from) {
            if waiting.contexts.len() < MAX_WAITERS {
                waiting.contexts.push(context);
            }
            return None;
        }
        if self.0.len() >= MAX_READS {
            return None;
        }
        let ticket = Arc::new(());
        self.0.push(Waiting {
            from,
            ticket: Arc::downgrade(&ticket),
            contexts: vec![context],
        });
        Some(ticket)
    }

    /// The contexts that waited for a read; none if an earlier incarnation started the read.
    fn finish(&mut self, ticket: &Arc<()>) -> Vec<GetEntriesContext> {
        let is_it = |waiting: &mut Waiting| waiting.ticket.ptr_eq(&Arc::downgrade(ticket));
        let finished = self.0.extract_if(.., is_it);
        finished.flat_map(|waiting| waiting.contexts).collect()
    }
}

impl<M: Machine> GroupReplica<M> {
    /// Gives Raft the entries that are in memory, and schedules disk reads for the rest.
    pub(super) fn fetch(
        &mut self,
        fetch: Fetch,
        context: &mut TurnContext<'_>,
    ) -> Result<(), Error> {
        let Consensus::Running(group) = &self.consensus else {
            return Ok(());
        };
        let reader = group.log().reader();
        let waits_for_nobody = group.moves_without_laggards();
        let ticket = self.disk_reads.wait(fetch.from, fetch.context);
        if !waits_for_nobody {
            // The group may now need a read that was still waiting for its turn.
            for read in context.catch_up_scheduler.withdraw(self.group_id) {
                self.read(read, context)?;
            }
        }
        let Some(ticket) = ticket else {
            return Ok(());
        };
        let read = DiskRead {
            group: self.group_id,
            replica: self.id,
            reader,
            from: fetch.from,
            to: fetch.to,
            max_bytes: fetch.max_bytes,
            ticket,
        };
        let upto = read.to.previous();
        if waits_for_nobody && !context.catch_up_scheduler.admit(self.group_id, upto) {
            context.catch_up_scheduler.wait(self.group_id, upto, read);
            return Ok(());
        }
        self.read(read, context)
    }

    /// Reads entries for followers: immediately if they are in memory, otherwise on a disk thread.
    pub(crate) fn read(
        &mut self,
        mut read: DiskRead,
        context: &mut TurnContext<'_>,
    ) -> Result<(), Error> {
        let Consensus::Running(group) = &self.consensus else {
            return Ok(());
        };
        // There may be more than when Raft asked, or less if another replica leads by now.
        read.to = group.log_end();
        if read.from >= read.to {
            return Ok(());
        }
        let cached = match group.log().read_cached(read.from, read.to, read.max_bytes) {
            // The read on a disk thread may succeed where this one failed.
            Err(error) if error.is_retriable() => Ok(None),
            Err(StorageError::Damaged { .. }) => Ok(None),
            cached => cached,
        };
        match or_gone(cached)? {
            Some(frames) => self.fetched(FinishedRead {
                group: read.group,
                replica: read.replica,
                frames: Ok(frames),
                ticket: read.ticket,
            }),
            None => {
                context.disk_reads.push(read);
                Ok(())
            }
        }
    }

    /// Handles a finished read. If the log start has advanced, Raft detects that itself.
    ///
    /// # Errors
    /// A read error stops the replica, unless it is transient or damage that is being repaired.
    /// Raft then asks again at the follower's next message.
    pub(crate) fn fetched(&mut self, finished: FinishedRead) -> Result<(), Error> {
        if finished.replica != self.id {
            return Ok(());
        }
        let contexts = self.disk_reads.finish(&finished.ticket);
        if contexts.is_empty() {
            return Ok(());
        }
        let is_damaged = matches!(finished.frames, Err(StorageError::Damaged { .. }));
        if is_damaged {
            self.check_readers()?;
        }
        if let Err(error) = &finished.frames
            && (error.is_retriable() || is_damaged && self.machine.tolerates_damage())
        {
            tracing::debug!(
                group = self.group_id.0,
                %error,
                "postponed a read for a follower"
            );
            return Ok(());
        }
        let mut frames = or_gone(finished.frames)?;
        // Compaction may have overtaken the read.
        if let Some((log, first)) = self.log_mut().zip(frames.first())
            && first.index < log.cleaned().rewritten_below
        {
            frames.clear();
        }
        self.handle(Event::Fetched(contexts, frames), |_| {})
    }
}

/// The entries that were read; none if the log start has passed them since Raft asked.
fn or_gone<T: From<Vec<Frame>>>(read: Result<T, StorageError>) -> Result<T, StorageError> {
    match read {
        Err(StorageError::Compacted { .. }) => Ok(T::from(vec![])),
        read => read,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn context() -> GetEntriesContext {
        GetEntriesContext::empty(true)
    }

    #[test]
    fn followers_at_one_place_share_a_read() {
        let mut reads = DiskReads::default();
        let ticket = reads.wait(RaftIndex(5), context()).unwrap();
        assert!(reads.wait(RaftIndex(5), context()).is_none());
        assert_eq!(reads.finish(&ticket).len(), 2);
        assert_eq!(reads.finish(&ticket).len(), 0, "once");
    }

    #[test]
    fn reads_are_bounded_and_a_lost_one_makes_room() {
        let mut reads = DiskReads::default();
        let tickets: Vec<_> = (0..9)
            .filter_map(|from| reads.wait(RaftIndex(from), context()))
            .collect();
        assert_eq!(tickets.len(), MAX_READS);
        for _ in 0..20 {
            reads.wait(RaftIndex(0), context());
        }
        assert_eq!(reads.finish(&tickets[0]).len(), MAX_WAITERS);
        drop(tickets);
        let again = reads.wait(RaftIndex(3), context()).unwrap();
        assert_eq!(reads.finish(&again).len(), 1);
    }
}
