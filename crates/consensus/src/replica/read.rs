//! Reads that must see everything acknowledged before they began.
//!
//! A leader may have been deposed without knowing. So it records its commit index, confirms its
//! leadership with a majority, and answers once it has applied that index (Ongaro: "Consensus:
//! Bridging Theory and Practice", 6.4). All reads of one turn share one such round. A lost round is
//! repeated with the next heartbeat.

use std::collections::VecDeque;

use highwater_storage::RaftIndex;

use super::GroupReplica;
use crate::Error;
use crate::effects::ReadNumber;
use crate::event::Event;
use crate::machine::{Machine, Refusal, Role};
use crate::request::Answer;

/// Reads of one group that may wait at once. They wait for a round trip, or until leadership is
/// lost.
const MAX_READS: usize = 16 << 10;

type ReadAnswer = Answer<Result<RaftIndex, Error>>;

/// Pending reads, by what they wait for.
///
/// Invariant: it is empty unless the replica is a serving leader.
#[derive(Debug, Default)]
pub(super) struct Reads {
    count: usize,
    /// For the next round to begin.
    unasked: Vec<ReadAnswer>,
    /// For a majority, in order of number.
    asked: VecDeque<(ReadNumber, Vec<ReadAnswer>)>,
    /// Reads that wait for their index to be applied, ordered by index.
    confirmed: VecDeque<(RaftIndex, Vec<ReadAnswer>)>,
    last_number: ReadNumber,
}

impl Reads {
    /// A majority confirmed the round `number`, and with it all before it.
    fn confirm(&mut self, number: ReadNumber, index: RaftIndex) {
        while let Some((_, answers)) = self.asked.pop_front_if(|(asked, _)| *asked <= number) {
            self.confirmed.push_back((index, answers));
        }
    }

    /// Answers all whose index is applied.
    pub(super) fn applied(&mut self, applied: RaftIndex) {
        while let Some((index, answers)) =
            self.confirmed.pop_front_if(|(index, _)| *index <= applied)
        {
            self.count -= answers.len();
            for answer in answers {
                // The caller may have stopped waiting.
                drop(answer.send(Ok(index)));
            }
        }
    }

    /// Rejects all pending reads.
    pub(super) fn refuse(&mut self, refusal: &Refusal) {
        self.count = 0;
        let asked = self.asked.drain(..).flat_map(|(_, answers)| answers);
        let confirmed = self.confirmed.drain(..).flat_map(|(_, answers)| answers);
        for answer in self.unasked.drain(..).chain(asked).chain(confirmed) {
            drop(answer.send(Err(refusal.clone().into())));
        }
    }
}

impl<M: Machine> GroupReplica<M> {
    /// Responds with the index that a linearizable read must wait for.
    pub(crate) fn read_index(&mut self, answer: ReadAnswer) {
        let refusal = match self.role {
            Role::Leader { serving: true, .. } if self.reads.count < MAX_READS => {
                self.reads.count += 1;
                self.reads.unasked.push(answer);
                return;
            }
            Role::Leader { serving: true, .. } => Refusal::Busy {
                limit: "the limit of reads that wait for a majority",
            },
            Role::Leader { .. } => Refusal::NotLeader { leader: None },
            Role::Follower { leader, .. } => Refusal::NotLeader { leader },
            Role::Quarantined => self.failed(),
        };
        drop(answer.send(Err(refusal.into())));
    }

    /// Starts a confirmation round for new reads. Returns true if Raft has work as a result.
    pub(super) fn ask_reads(&mut self) -> Result<bool, Error> {
        if self.reads.unasked.is_empty() {
            return Ok(false);
        }
        let number = ReadNumber(self.reads.last_number.0 + 1);
        self.reads.last_number = number;
        let answers = std::mem::take(&mut self.reads.unasked);
        self.reads.asked.push_back((number, answers));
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
