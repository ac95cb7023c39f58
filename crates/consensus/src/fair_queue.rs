//! Keeps one fast sender from delaying all others.
//!
//! An acknowledgement waits for everything that entered the journal ahead of it. So requests enter
//! in *rounds*. Each sender has a share of bytes in a round, and the rest of its requests wait
//! here, in order. At most two rounds are not durable: one is synced while the next gathers.
//!
//! A sender that is alone is not limited, because large groups make the most of a slow disk. All
//! shards write to one journal, so a sender is alone only if no shard has another.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use highwater_storage::{SlowKind, SlowLog, Ticket};

use super::machine::Machine;
use super::request::Request;

/// A sender counts as alone when no other was seen for this long.
const ALONE_AFTER: Duration = Duration::from_secs(2);
/// The same for a sender that is newer than the other, and so may be its successor.
const SUCCESSOR_ALONE_AFTER: Duration = Duration::from_millis(100);
/// The longest round. Requests must reach their groups to be refused when the disk is stuck.
const MAX_ROUND: Duration = Duration::from_millis(100);
/// A smaller request counts as this large. Each costs the shard a write and a step of Raft, and a
/// share would otherwise hold thousands.
const LEAST_COST_BYTES: usize = 4 << 10;
/// The least time between two entries in the slow log: each request of a fast sender waits.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// A connection or stream whose requests keep their order and share a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SenderId(u64);

impl Default for SenderId {
    /// An id above that of every earlier sender.
    fn default() -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        Self(NEXT.fetch_add(1, Ordering::Relaxed))
    }
}

/// How far the journal is.
#[derive(Clone, Copy, Debug)]
pub(super) struct JournalProgress {
    pub(super) submitted: Ticket,
    pub(super) synced: Ticket,
}

/// Whether several senders write to the journal. Each shard has a clone.
#[derive(Clone, Default)]
pub(super) struct Contention(Arc<Mutex<RecentSenders>>);

#[derive(Default)]
struct RecentSenders {
    /// The most recent sender, and when it sent.
    last: Option<(SenderId, Instant)>,
    contended_until: Option<Instant>,
}

impl Contention {
    /// Notes the senders that have just sent, and says whether there are several.
    fn observe(&self, senders: impl Iterator<Item = SenderId>, now: Instant) -> bool {
        let mut recent = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        for sender in senders {
            let until = match recent.last.replace((sender, now)) {
                Some((other, seen)) if sender < other => seen + ALONE_AFTER,
                Some((other, seen)) if sender > other => seen + SUCCESSOR_ALONE_AFTER,
                _ => continue,
            };
            recent.contended_until = recent.contended_until.max(Some(until));
        }
        recent.contended_until.is_some_and(|until| now < until)
    }
}

/// The requests of one shard that exceed their senders' shares.
pub(super) struct FairQueue<M: Machine> {
    share_bytes: usize,
    /// Those who sent in this round.
    senders: BTreeMap<SenderId, Sender<M>>,
    /// The last ticket of the round before.
    previous_round: Ticket,
    round_ends: Instant,
    contention: Contention,
    slow_log: SlowLog,
    next_report: Instant,
}

struct Sender<M: Machine> {
    spent_bytes: usize,
    /// With the time of their arrival.
    held: VecDeque<(Request<M>, Instant)>,
}

impl<M: Machine> Sender<M> {
    fn spend(&mut self, request: &Request<M>) {
        self.spent_bytes += request.bytes.max(LEAST_COST_BYTES);
    }
}

impl<M: Machine> FairQueue<M> {
    pub(super) fn new(
        share_bytes: usize,
        contention: Contention,
        slow_log: SlowLog,
        now: Instant,
    ) -> Self {
        Self {
            share_bytes,
            senders: BTreeMap::new(),
            previous_round: Ticket::default(),
            round_ends: now,
            contention,
            slow_log,
            next_report: now,
        }
    }

    /// Replaces the requests that have arrived with those that go into the next turn.
    pub(super) fn admit(
        &mut self,
        requests: &mut Vec<Request<M>>,
        journal: JournalProgress,
        now: Instant,
    ) {
        let share_bytes = self.share(requests, now);
        let mut resumed = Vec::new();
        if journal.synced >= self.previous_round || now >= self.round_ends {
            (self.previous_round, self.round_ends) = (journal.submitted, now + MAX_ROUND);
            resumed = self.resume(share_bytes, now);
        }
        if share_bytes == usize::MAX && self.senders.is_empty() {
            return;
        }
        let arrived = requests.drain(..);
        resumed.extend(arrived.filter_map(|request| self.pass_or_hold(request, share_bytes, now)));
        requests.append(&mut resumed);
    }

    /// Takes all held requests, for the last turn.
    pub(super) fn drain(&mut self) -> Vec<Request<M>> {
        let senders = std::mem::take(&mut self.senders).into_values();
        let held = senders.flat_map(|sender| sender.held);
        held.map(|(request, _)| request).collect()
    }

    /// The latest time at which held requests can proceed; `None` if there are none. The end of a
    /// sync can make that earlier.
    pub(super) fn due(&self, synced: Ticket, now: Instant) -> Option<Instant> {
        let holds = self.senders.values().any(|sender| !sender.held.is_empty());
        let is_over = synced >= self.previous_round;
        holds.then_some(if is_over { now } else { self.round_ends })
    }

    /// A sender's share of a round in bytes, given the recent senders.
    fn share(&self, arrived: &[Request<M>], now: Instant) -> usize {
        let senders = arrived.iter().filter_map(|request| request.sender);
        if self.contention.observe(senders, now) {
            self.share_bytes
        } else {
            usize::MAX
        }
    }

    /// Gives each sender a new share, and takes the held requests that it covers.
    fn resume(&mut self, share_bytes: usize, now: Instant) -> Vec<Request<M>> {
        let (mut resumed, mut oldest) = (Vec::new(), now);
        self.senders.retain(|_, sender| !sender.held.is_empty());
        for sender in self.senders.values_mut() {
            sender.spent_bytes = 0;
            while sender.spent_bytes < share_bytes
                && let Some((request, arrived)) = sender.held.pop_front()
            {
                sender.spend(&request);
                oldest = oldest.min(arrived);
                resumed.push(request);
            }
        }
        if now >= self.next_report && now - oldest >= SlowLog::SHORTEST {
            self.next_report = now + REPORT_INTERVAL;
            let detail = || format!("senders above their share: {}", self.senders.len());
            self.slow_log.record(SlowKind::Share, now - oldest, detail);
        }
        resumed
    }

    fn pass_or_hold(
        &mut self,
        request: Request<M>,
        share_bytes: usize,
        now: Instant,
    ) -> Option<Request<M>> {
        let Some(id) = request.sender else {
            return Some(request);
        };
        let sender = self.senders.entry(id).or_insert_with(|| Sender {
            spent_bytes: 0,
            held: VecDeque::new(),
        });
        if sender.held.is_empty() && sender.spent_bytes < share_bytes {
            sender.spend(&request);
            return Some(request);
        }
        sender.held.push_back((request, now));
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::machine::{Add, Words};
    use crate::{Acks, GroupId, Reply};

    /// A share holds two small requests, or one that ends with `!`. The first letter of a request
    /// is its sender; `_` is none.
    struct Turns {
        queue: FairQueue<Words>,
        submitted: u64,
        now: Instant,
    }

    impl Turns {
        fn new() -> Self {
            let now = Instant::now();
            Self {
                queue: FairQueue::new(
                    2 * LEAST_COST_BYTES,
                    Contention::default(),
                    SlowLog::default(),
                    now,
                ),
                submitted: 0,
                now,
            }
        }

        fn turn(&mut self, synced: u64, arrived: &str) -> String {
            let request = |word: &str| Request {
                group: GroupId(1),
                command: Add(word.to_owned()),
                bytes: if word.ends_with('!') { 1 << 20 } else { 10 },
                sender: (word != "_").then(|| SenderId(word.as_bytes()[0].into())),
                acks: Acks::default(),
                reply: Reply::once().0,
            };
            let mut requests = arrived.split_whitespace().map(request).collect();
            let journal = JournalProgress {
                submitted: Ticket(self.submitted),
                synced: Ticket(synced),
            };
            self.queue.admit(&mut requests, journal, self.now);
            self.submitted += u64::from(!requests.is_empty());
            let words: Vec<_> = requests.into_iter().map(|one| one.command.0).collect();
            words.join(" ")
        }
    }

    #[test]
    fn a_sender_that_is_alone_is_not_held() {
        assert_eq!(Turns::new().turn(0, "a1 a2 _ a3 a4"), "a1 a2 _ a3 a4");
    }

    #[test]
    fn a_sender_is_not_held_for_one_that_has_left() {
        let mut turns = Turns::new();
        turns.turn(0, "a1");
        turns.now += SUCCESSOR_ALONE_AFTER;
        assert_eq!(turns.turn(1, "b1 b2 b3"), "b1 b2 b3");
        turns.now += ALONE_AFTER;
        assert_eq!(turns.turn(2, "a2 a3 a4"), "a2 a3 a4");
    }

    #[test]
    fn a_fast_sender_has_two_shares_in_the_journal_and_others_pass_it() {
        let mut turns = Turns::new();
        assert_eq!(turns.turn(0, "a1 a2 a3 a4 a5 b1"), "a1 a2 b1");
        assert_eq!(turns.queue.due(Ticket(0), turns.now), Some(turns.now));
        assert_eq!(turns.turn(0, ""), "a3 a4");
        assert_eq!(turns.turn(0, "a6 b2 _"), "b2 _");
        assert_eq!(turns.turn(1, "a7"), "a5 a6");
        assert_eq!(turns.turn(3, "a8"), "a7 a8");
        assert_eq!(turns.queue.due(Ticket(3), turns.now), None);
    }

    #[test]
    fn a_large_request_takes_a_whole_share() {
        assert_eq!(Turns::new().turn(0, "a1! a2 b1 b2 b3"), "a1! b1 b2");
    }

    #[test]
    fn a_sender_is_held_for_one_on_another_shard() {
        let (mut turns, mut other) = (Turns::new(), Turns::new());
        other.queue.contention = turns.queue.contention.clone();
        other.now = turns.now;
        assert_eq!(other.turn(0, "b1"), "b1");
        assert_eq!(turns.turn(0, "a1 a2 a3 a4"), "a1 a2");
    }

    #[test]
    fn waits_for_a_share_are_in_the_slow_log_once_a_second() {
        let mut turns = Turns::new();
        turns.turn(0, "b1 a1 a2 a3 a4 a5 a6 a7");
        for (synced, later) in [(1, MAX_ROUND), (2, MAX_ROUND), (3, REPORT_INTERVAL)] {
            turns.now += later;
            turns.turn(synced, "");
        }
        let entries = turns.queue.slow_log.after(0).into_iter();
        let waits: Vec<_> = entries.map(|entry| entry.duration).collect();
        assert_eq!(waits, [MAX_ROUND, 2 * MAX_ROUND + REPORT_INTERVAL]);
    }

    #[test]
    fn the_last_turn_gets_all_that_is_held() {
        let mut turns = Turns::new();
        turns.turn(0, "b1 a1 a2 a3 a4 a5");
        assert_eq!(turns.queue.drain().len(), 3);
        assert_eq!(turns.queue.due(Ticket(0), turns.now), None);
    }

    #[test]
    fn held_requests_go_on_in_order_when_no_sync_ends() {
        let mut turns = Turns::new();
        turns.turn(0, "b1 a1 a2 a3 a4 a5 a6 a7 a8");
        assert_eq!(turns.turn(0, ""), "a3 a4");
        turns.now = turns.queue.due(Ticket(0), turns.now).unwrap();
        assert_eq!(turns.turn(0, ""), "a5 a6");
        turns.now += ALONE_AFTER;
        assert_eq!(turns.turn(0, "a9"), "a7 a8 a9");
    }
}
