//! The input queue of a shard.

use std::sync::PoisonError;
use std::time::{Duration, Instant};

use super::gathering::{Gathering, Input, Source};
use super::machine::{Machine, Refusal};
use super::message::PeerMessage;
use super::refill::Refill;
use super::request::{Request, ShardOperation};
use super::{Config, Error};

use highwater_storage::sync::{Condvar, Mutex, MutexGuard};

/// A new topic brings thousands of starts and elections, which must not hold up requests.
const MAX_OPERATIONS_PER_TURN: usize = 256;

/// What a shard takes in one turn. Reused from turn to turn, so that taking allocates nothing.
pub struct Inbox<M: Machine> {
    /// Operations, carried out first.
    pub operations: Vec<ShardOperation<M>>,
    /// Ticks that went by.
    pub ticks: u32,
    /// Messages of peers.
    pub messages: Vec<PeerMessage>,
    /// Commands.
    pub requests: Vec<Request<M>>,
    /// When the first of the commands was sent.
    pub(super) queued_at: Option<Instant>,
    /// Whether the shard takes its input in rounds.
    pub(super) has_rounds: bool,
}

impl<M: Machine> Default for Inbox<M> {
    fn default() -> Self {
        Self {
            operations: Vec::new(),
            ticks: 0,
            messages: Vec::new(),
            requests: Vec::new(),
            queued_at: None,
            has_rounds: false,
        }
    }
}

/// Operations, messages and requests on their way to one shard, bounded by number and by bytes.
///
/// A request counts against the limits until it is decided, not just until it is dequeued, so
/// requests that wait inside the shard for an election still cause backpressure.
pub(super) struct Mailbox<M: Machine> {
    state: Mutex<State<M>>,
    came: Condvar,
    max_messages: usize,
    max_bytes: usize,
    max_operations: usize,
}

struct State<M: Machine> {
    waiting: Inbox<M>,
    gathering: Gathering,
    refill: Refill,
    held_messages: usize,
    held_bytes: usize,
    /// Whether the shard must run a turn even without input.
    is_woken: bool,
    is_parked: bool,
    is_closed: bool,
}

/// What a shard wants of its mailbox.
#[derive(Clone, Copy, Debug)]
pub(super) struct Take {
    /// Take only operations, because the journal is full.
    pub(super) operations_only: bool,
    /// Wait for input, but no longer than the timeout if there is one.
    pub(super) wait: Wait,
    /// How long a sync usually takes, which determines the length of a round.
    pub(super) sync_time: Duration,
}

/// How long to wait.
#[derive(Clone, Copy, Debug)]
pub(super) enum Wait {
    No,
    Until(Instant),
    ForEver,
}

/// The load that waits in a shard's mailbox, or inside the shard for an election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MailboxLevel {
    /// Commands and messages.
    pub messages: usize,
    /// Their bytes.
    pub bytes: usize,
}

impl<M: Machine> Mailbox<M> {
    /// How full it is.
    pub(super) fn level(&self) -> MailboxLevel {
        let state = self.state();
        MailboxLevel {
            messages: state.held_messages,
            bytes: state.held_bytes,
        }
    }

    pub(super) fn new(config: &Config) -> Self {
        Self {
            state: Mutex::new(State {
                waiting: Inbox::default(),
                gathering: Gathering::new(config.gathering, Instant::now()),
                refill: Refill::default(),
                held_messages: 0,
                held_bytes: 0,
                is_woken: false,
                is_parked: false,
                is_closed: false,
            }),
            came: Condvar::new(),
            max_messages: config.mailbox_messages,
            max_bytes: config.mailbox_bytes,
            max_operations: config.mailbox_operations,
        }
    }

    /// Queues a request, or answers it with [`Refusal::Busy`] if the mailbox is full.
    pub(super) fn send(&self, request: Request<M>) {
        let mut state = self.state();
        let refusal = if state.is_closed {
            Refusal::UnknownGroup
        } else if !self.hold(&mut state, request.bytes) {
            Refusal::Busy {
                limit: "the limit of requests that wait for a shard",
            }
        } else {
            let now = Instant::now();
            let batch = |sender| Input::Batch(Source::Client(sender), request.bytes);
            let input = request.sender.map_or(Input::Command, batch);
            state.waiting.queued_at.get_or_insert(now);
            state.waiting.requests.push(request);
            state.refill.arrived(input);
            self.gather(state, input, now);
            return;
        };
        drop(state);
        request.reply.refuse(refusal);
    }

    /// Queues a peer's message, or drops it if the mailbox is full; Raft retransmits.
    pub(super) fn send_message(&self, message: PeerMessage) {
        let mut state = self.state();
        // A snapshot may be larger than the mailbox. It is admitted while there is any room.
        let bytes = message.bytes();
        let beyond = if message.is_snapshot() { bytes } else { 0 };
        if !state.is_closed && self.hold(&mut state, bytes - beyond) {
            state.held_bytes += beyond;
            let input = match message.message.entries.is_empty() {
                true => Input::Message,
                false => Input::Batch(Source::Leader(message.group), bytes),
            };
            state.waiting.messages.push(message);
            self.gather(state, input, Instant::now());
        }
    }

    /// Sends an operation.
    ///
    /// # Errors
    /// [`Error::ShardBusy`] if the queue is full or the shard stopped; the operation is dropped.
    pub(super) fn operate(&self, operation: ShardOperation<M>) -> Result<(), Error> {
        self.operate_within(self.max_operations, operation)
    }

    /// Queues an operation regardless of the limit. For rare operations that must not be lost.
    ///
    /// # Errors
    /// [`Error::ShardBusy`] when the shard stopped; the operation is dropped.
    pub(super) fn operate_anyway(&self, operation: ShardOperation<M>) -> Result<(), Error> {
        self.operate_within(usize::MAX, operation)
    }

    fn operate_within(&self, limit: usize, operation: ShardOperation<M>) -> Result<(), Error> {
        let mut state = self.state();
        if state.is_closed || state.waiting.operations.len() >= limit {
            return Err(Error::ShardBusy);
        }
        state.waiting.operations.push(operation);
        self.notify(state);
        Ok(())
    }

    /// Wakes the shard for an event outside its mailbox.
    pub(super) fn wake(&self) {
        let mut state = self.state();
        state.is_woken = true;
        self.notify(state);
    }

    /// Rejects further input. The shard's thread ends after draining the mailbox.
    pub(super) fn close(&self) {
        let mut state = self.state();
        state.is_closed = true;
        self.notify(state);
    }

    /// Whether nothing is due.
    pub(super) fn is_empty(&self) -> bool {
        let state = self.state();
        !state.is_woken && !state.has_operations() && !state.has_work()
    }

    /// Releases capacity.
    pub(super) fn release(&self, messages: usize, bytes: usize) {
        if messages > 0 {
            let mut state = self.state();
            state.held_messages -= messages.min(state.held_messages);
            state.held_bytes -= bytes.min(state.held_bytes);
        }
    }

    /// Moves the input of one turn into the empty `inbox`. Returns false if the mailbox is closed
    /// and empty.
    pub(super) fn take(&self, inbox: &mut Inbox<M>, take: Take) -> bool {
        let mut state = self.state();
        state.gathering.set_sync_time(take.sync_time);
        let length = state.gathering.length();
        let mut now = Instant::now();
        state.refill.extend(now + length);
        loop {
            state.gathering.look(now);
            state.refill.look(now);
            let is_there = state.is_woken
                || state.has_operations()
                || (state.has_work() && !take.operations_only);
            let deadline = match take.wait {
                _ if is_there || state.is_closed => break,
                Wait::Until(deadline) if deadline > now => Some(deadline),
                Wait::No | Wait::Until(_) => break,
                Wait::ForEver => None,
            };
            state.is_parked = true;
            let holds = [state.gathering.holds_until(), state.refill.holds_until()];
            state = match holds.into_iter().chain([deadline]).flatten().min() {
                None => (self.came.wait(state)).unwrap_or_else(PoisonError::into_inner),
                Some(deadline) => {
                    let waited = self.came.wait_timeout(state, deadline - now);
                    waited.unwrap_or_else(PoisonError::into_inner).0
                }
            };
            now = Instant::now();
        }
        state.is_parked = false;
        state.is_woken = false;
        let count = match state.is_closed {
            true => state.waiting.operations.len(),
            false => state.waiting.operations.len().min(MAX_OPERATIONS_PER_TURN),
        };
        (inbox.operations).extend(state.waiting.operations.drain(..count));
        if (state.has_work() && !take.operations_only) || state.is_closed {
            std::mem::swap(&mut inbox.messages, &mut state.waiting.messages);
            if state.has_due_requests() || state.is_closed {
                std::mem::swap(&mut inbox.requests, &mut state.waiting.requests);
                inbox.queued_at = state.waiting.queued_at.take();
                let deadline = (!length.is_zero()).then(|| now + take.sync_time + length);
                state.refill.taken(deadline);
            }
            state.gathering.taken(now);
        }
        inbox.has_rounds = state.gathering.has_rounds();
        !state.is_closed || !inbox.is_empty()
    }

    fn hold(&self, state: &mut State<M>, bytes: usize) -> bool {
        let held_bytes = state.held_bytes.saturating_add(bytes);
        if state.held_messages >= self.max_messages || held_bytes > self.max_bytes {
            return false;
        }
        state.held_messages += 1;
        state.held_bytes = held_bytes;
        true
    }

    /// Wakes the shard for input that was queued, unless that waits for more.
    fn gather(&self, mut state: MutexGuard<'_, State<M>>, input: Input, now: Instant) {
        state.gathering.arrived(input, now);
        if state.has_work() {
            self.notify(state);
        }
    }

    fn notify(&self, mut state: MutexGuard<'_, State<M>>) {
        let was_parked = std::mem::take(&mut state.is_parked);
        drop(state);
        if was_parked {
            self.came.notify_one();
        }
    }

    /// A panic while the lock was held leaves the counts and lists whole: each is changed in one
    /// step.
    fn state(&self) -> MutexGuard<'_, State<M>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<M: Machine> State<M> {
    fn has_operations(&self) -> bool {
        !self.waiting.operations.is_empty()
    }

    /// Whether messages or requests are due.
    fn has_work(&self) -> bool {
        let has_input = !self.waiting.messages.is_empty() || self.has_due_requests();
        has_input && self.gathering.holds_until().is_none()
    }

    /// Messages do not wait for a refill, because the responses of followers let it begin.
    fn has_due_requests(&self) -> bool {
        !self.waiting.requests.is_empty() && self.refill.holds_until().is_none()
    }
}

impl<M: Machine> Inbox<M> {
    fn is_empty(&self) -> bool {
        self.operations.is_empty() && self.messages.is_empty() && self.requests.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot::Receiver;

    use super::*;
    use crate::reply::{Outcome, Reply};
    use crate::testing::machine::{Add, WordError, Words};
    use crate::{Acks, GroupId};

    const NOW: Take = Take {
        operations_only: false,
        wait: Wait::No,
        sync_time: Duration::from_hours(1),
    };

    fn mailbox(messages: usize, bytes: usize) -> Mailbox<Words> {
        Mailbox::new(&Config {
            mailbox_messages: messages,
            mailbox_bytes: bytes,
            mailbox_operations: 1,
            ..Config::default()
        })
    }

    fn request(bytes: usize, reply: Reply<Words>) -> Request<Words> {
        Request {
            group: GroupId(1),
            command: Add("a".to_owned()),
            bytes,
            sender: None,
            acks: Acks::default(),
            reply,
        }
    }

    fn send(mailbox: &Mailbox<Words>, bytes: usize) -> Receiver<Outcome<Words>> {
        let (reply, answered) = Reply::once();
        mailbox.send(request(bytes, reply));
        answered
    }

    fn is_refused(answered: &mut Receiver<Outcome<Words>>) -> bool {
        matches!(
            answered.try_recv(),
            Ok(Err(WordError::Refused(Refusal::Busy { .. })))
        )
    }

    #[test]
    fn a_request_counts_until_it_is_decided_not_until_it_is_taken() {
        for mailbox in [mailbox(2, 100), mailbox(10, 20)] {
            let mut inbox = Inbox::default();
            let [mut first, mut second] = [10, 10].map(|bytes| send(&mailbox, bytes));
            assert!(is_refused(&mut send(&mailbox, 10)));
            assert!(mailbox.take(&mut inbox, NOW));
            assert_eq!(inbox.requests.len(), 2);
            assert!(is_refused(&mut send(&mailbox, 10)));
            mailbox.release(1, 10);
            assert!(!is_refused(&mut send(&mailbox, 10)));
            assert!(!is_refused(&mut first) && !is_refused(&mut second));
        }
    }

    #[test]
    fn while_the_journal_has_no_room_only_operations_are_taken() {
        let mailbox = mailbox(10, 100);
        let mut inbox = Inbox::default();
        let _waits = send(&mailbox, 1);
        let roll = || ShardOperation::Roll { group: GroupId(1) };
        mailbox.operate(roll()).unwrap();
        assert!(matches!(mailbox.operate(roll()), Err(Error::ShardBusy)));
        mailbox.operate_anyway(roll()).unwrap();
        let take = Take {
            operations_only: true,
            wait: Wait::ForEver,
            ..NOW
        };
        assert!(mailbox.take(&mut inbox, take));
        assert_eq!((inbox.operations.len(), inbox.requests.len()), (2, 0));
        assert!(!mailbox.is_empty());
    }

    #[test]
    fn a_request_passes_a_backlog_of_operations() {
        let mailbox = mailbox(10, 100);
        for _ in 0..=MAX_OPERATIONS_PER_TURN {
            let roll = ShardOperation::Roll { group: GroupId(1) };
            mailbox.operate_anyway(roll).unwrap();
        }
        let _waits = send(&mailbox, 1);
        for taken in [(MAX_OPERATIONS_PER_TURN, 1), (1, 0)] {
            let mut inbox = Inbox::default();
            assert!(mailbox.take(&mut inbox, NOW));
            assert_eq!((inbox.operations.len(), inbox.requests.len()), taken);
        }
    }

    #[test]
    fn a_closed_mailbox_gives_out_what_it_has_and_refuses_the_rest() {
        let mailbox = mailbox(10, 100);
        let _waits = send(&mailbox, 1);
        mailbox.close();
        let refused = send(&mailbox, 1).try_recv();
        assert_eq!(refused, Ok(Err(WordError::Refused(Refusal::UnknownGroup))));
        let mut inbox = Inbox::default();
        assert!(mailbox.take(&mut inbox, NOW));
        assert_eq!(inbox.requests.len(), 1);
        assert!(!mailbox.take(&mut Inbox::default(), NOW));
    }

    #[test]
    fn small_batches_that_gather_go_with_the_next_other_request() {
        let length = Duration::from_hours(1);
        let mailbox = Mailbox::<Words>::new(&Config {
            gathering: length,
            ..Config::default()
        });
        let (batch, start) = (|| Some(crate::SenderId::default()), Instant::now());
        for number in 0..300 {
            let input = Input::Batch(Source::Leader(GroupId(number.into())), 1);
            (mailbox.state().gathering).arrived(input, start + length * number / 4);
        }
        let taken = [batch(), batch(), batch(), None].map(|sender| {
            mailbox.send(Request {
                sender,
                ..request(1, Reply::once().0)
            });
            let mut inbox = Inbox::default();
            mailbox.take(&mut inbox, NOW);
            inbox.requests.len()
        });
        assert_eq!(taken, [1, 0, 0, 3]);
    }

    #[test]
    fn batches_wait_for_a_refill_until_it_is_complete_or_another_request_comes() {
        let mailbox = mailbox(100, 1 << 20);
        let send_and_take = |batches: usize, bytes: usize| {
            for _ in 0..batches {
                mailbox.send(Request {
                    sender: Some(crate::SenderId::default()),
                    ..request(bytes, Reply::once().0)
                });
            }
            let mut inbox = Inbox::default();
            mailbox.take(&mut inbox, NOW);
            inbox.requests.len()
        };
        assert_eq!(send_and_take(2, 16 << 10), 2);
        assert_eq!(send_and_take(4, 16 << 10), 0);
        assert_eq!(send_and_take(1, 16 << 10), 5);
        assert_eq!(send_and_take(1, 16 << 10), 0);
        assert_eq!(send_and_take(1, 100), 2);
        assert_eq!(send_and_take(2, 16 << 10), 2);
        assert_eq!(send_and_take(1, 16 << 10), 0);
        mailbox.close();
        assert_eq!(send_and_take(0, 0), 1);
    }

    #[test]
    fn a_sender_wakes_a_shard_that_waits() {
        let mailbox = mailbox(10, 100);
        std::thread::scope(|scope| {
            let taken = scope.spawn(|| {
                let mut inbox = Inbox::default();
                let take = Take {
                    wait: Wait::ForEver,
                    ..NOW
                };
                mailbox.take(&mut inbox, take);
                inbox.requests.len()
            });
            let _waits = send(&mailbox, 1);
            assert_eq!(taken.join().unwrap(), 1);
        });
    }
}
