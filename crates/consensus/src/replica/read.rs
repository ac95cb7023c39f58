//! Reads that must see everything acknowledged before they began.
//!
//! A leader may have been deposed without knowing. So it records its commit index, confirms its
//! leadership with a majority, and answers once it has applied that index (Ongaro: "Consensus:
//! Bridging Theory and Practice", 6.4). All reads of one turn share one such round. A lost round is
//! repeated with the next heartbeat.
//!
//! An answer that tells what the log lacks is such a read too: see [`Machine::may_be_stale`].

use std::collections::VecDeque;

use highwater_storage::RaftIndex;

use super::GroupReplica;
use crate::Error;
use crate::effects::ReadNumber;
use crate::event::Event;
use crate::machine::{Machine, Refusal, Role};
use crate::reply::{Outcome, Reply};
use crate::request::Answer;
use crate::waiters::Until;

/// Reads of one group that may wait at once. They wait for a round trip, or until leadership is
/// lost.
const MAX_READS: usize = 16 << 10;

type ReadAnswer = Answer<Result<RaftIndex, Error>>;

/// A caller that waits for the leadership to be confirmed.
enum Read<M: Machine> {
    /// It gets the index.
    Index(ReadAnswer),
    /// It gets the outcome of a command that has written nothing.
    Outcome(Reply<M>, Outcome<M>),
}

impl<M: Machine> Read<M> {
    fn answer(self, index: RaftIndex) {
        match self {
            // The caller may have stopped waiting.
            Self::Index(answer) => drop(answer.send(Ok(index))),
            Self::Outcome(reply, outcome) => reply.answer(outcome),
        }
    }

    fn refuse(self, refusal: Refusal) {
        match self {
            Self::Index(answer) => drop(answer.send(Err(refusal.into()))),
            Self::Outcome(reply, _) => reply.refuse(refusal),
        }
    }
}

/// Pending reads, by what they wait for.
///
/// Invariant: it is empty unless the replica is a serving leader.
pub(super) struct Reads<M: Machine> {
    count: usize,
    /// For the next round to begin.
    unasked: Vec<Read<M>>,
    /// For a majority, in order of number.
    asked: VecDeque<(ReadNumber, Vec<Read<M>>)>,
    /// Reads that wait for their index to be applied, ordered by index.
    confirmed: VecDeque<(RaftIndex, Vec<Read<M>>)>,
    last_number: ReadNumber,
}

impl<M: Machine> Reads<M> {
    pub(super) fn new() -> Self {
        Self {
            count: 0,
            unasked: Vec::new(),
            asked: VecDeque::new(),
            confirmed: VecDeque::new(),
            last_number: ReadNumber::default(),
        }
    }

    fn add(&mut self, read: Read<M>) {
        let most = match read {
            Read::Index(_) => MAX_READS,
            // A flood of refused commands leaves room for readers.
            Read::Outcome(..) => MAX_READS / 2,
        };
        if self.count >= most {
            return read.refuse(Refusal::Busy {
                limit: "the limit of reads that wait for a majority",
            });
        }
        self.count += 1;
        self.unasked.push(read);
    }

    /// A majority confirmed the round `number`, and with it all before it.
    fn confirm(&mut self, number: ReadNumber, index: RaftIndex) {
        while let Some((_, reads)) = self.asked.pop_front_if(|(asked, _)| *asked <= number) {
            self.confirmed.push_back((index, reads));
        }
    }

    /// Answers all whose index is applied.
    pub(super) fn applied(&mut self, applied: RaftIndex) {
        while let Some((index, reads)) = self.confirmed.pop_front_if(|(index, _)| *index <= applied)
        {
            self.count -= reads.len();
            for read in reads {
                read.answer(index);
            }
        }
    }

    /// Rejects all pending reads.
    pub(super) fn refuse(&mut self, refusal: &Refusal) {
        self.count = 0;
        let asked = self.asked.drain(..).flat_map(|(_, reads)| reads);
        let confirmed = self.confirmed.drain(..).flat_map(|(_, reads)| reads);
        for read in self.unasked.drain(..).chain(asked).chain(confirmed) {
            read.refuse(refusal.clone());
        }
    }
}

impl<M: Machine> GroupReplica<M> {
    /// Responds with the index that a linearizable read must wait for.
    pub(crate) fn read_index(&mut self, answer: ReadAnswer) {
        let read = Read::Index(answer);
        match self.role {
            Role::Leader { serving: true, .. } => self.reads.add(read),
            Role::Leader { .. } => read.refuse(Refusal::NotLeader { leader: None }),
            Role::Follower { leader, .. } => read.refuse(Refusal::NotLeader { leader }),
            Role::Quarantined => read.refuse(self.failed()),
        }
    }

    /// Gives `outcome` once `after` is applied and a majority has confirmed the leadership. The
    /// commit of `after` confirms nothing: followers may have stored it before the command came.
    pub(super) fn confirm(
        &mut self,
        after: Option<RaftIndex>,
        reply: Reply<M>,
        outcome: Outcome<M>,
    ) {
        let after = after.unwrap_or_default();
        self.waiters.add(after, Until::Confirmed, reply, outcome);
    }

    /// Starts a confirmation round for new reads. Returns true if Raft has work as a result.
    pub(super) fn ask_reads(&mut self) -> Result<bool, Error> {
        while let Some((reply, outcome)) = self.waiters.next_to_confirm(self.applied_index()) {
            self.reads.add(Read::Outcome(reply, outcome));
        }
        if self.reads.unasked.is_empty() {
            return Ok(false);
        }
        let number = ReadNumber(self.reads.last_number.0 + 1);
        self.reads.last_number = number;
        let reads = std::mem::take(&mut self.reads.unasked);
        self.reads.asked.push_back((number, reads));
        // Raft silently drops a read before the term's first commit, but a serving leader is past
        // that.
        self.handle(Event::ReadIndex(number), |_| {})?;
        Ok(true)
    }

    pub(super) fn reads_confirmed(&mut self, confirmed: Vec<(ReadNumber, RaftIndex)>) {
        if confirmed.is_empty() {
            return;
        }
        for (number, index) in confirmed {
            self.reads.confirm(number, index);
        }
        self.reads.applied(self.applied_index());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::machine::{WordError, Words};

    #[test]
    fn errors_that_wait_leave_room_for_reads() {
        let mut reads = Reads::<Words>::new();
        let refused = (0..MAX_READS).filter(|_| {
            let (reply, mut answered) = Reply::once();
            reads.add(Read::Outcome(reply, Err(WordError::Missing)));
            let answer = answered.try_recv();
            matches!(answer, Ok(Err(WordError::Refused(Refusal::Busy { .. }))))
        });
        assert_eq!(refused.count(), MAX_READS / 2);

        let (answer, mut answered) = tokio::sync::oneshot::channel();
        reads.add(Read::Index(answer));
        assert!(answered.try_recv().is_err(), "it waits for its round");
        assert_eq!(reads.count, MAX_READS / 2 + 1);
    }
}
