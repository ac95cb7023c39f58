//! Transactions over two partitions of their own, in runs with a coordinator.
//!
//! The `actors` are futures that this module polls. Their commands cross the simulated network, and
//! some arrive a second time, much later. At the end, every replica of both partitions must show
//! the same transactions, among them all that were acknowledged. Where the partitions are
//! compacted, each key must also have kept its last committed record.
//!
//! Left out: offsets in transactions, and the search for orphans.

mod actors;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use highwater_consensus::{GroupId, Outcome};
use highwater_coordinator::transaction;
use highwater_machines::{self as replica, GroupMachine};
use highwater_partition as partition;
use highwater_proto::batch::BatchHeader;
use highwater_storage::Offset;

use super::attempt::Attempt;
use super::chance::Chance;
use super::durable::READ_BYTES;
use super::plan::{COORDINATOR_GROUP, NodeId, TRANSACTIONAL_GROUPS};
use super::process::Hosted;
use super::producer::AttemptId;
use super::schedule::{MS, SECOND, Time};
use super::violation::{Check, Checked, broken};
use super::world::{Event, World};

/// Time between two polls of the actors, in microseconds.
const POLL: u64 = 10 * MS;
/// How long an actor waits for an answer, in microseconds.
const PATIENCE: u64 = 500 * MS;

/// A command of an actor.
#[derive(Clone, Debug)]
pub(super) enum Step {
    Coordinator(Box<transaction::Command>),
    Partition(GroupId, partition::Command),
}

/// The actors of a run.
pub(super) struct Transactions {
    actors: Vec<Pin<Box<dyn Future<Output = ()>>>>,
    link: Link,
    /// The call that each request belongs to.
    calls: BTreeMap<AttemptId, u64>,
}

/// The actors' connection to the world.
#[derive(Clone)]
struct Link(Rc<RefCell<Shared>>);

struct Shared {
    chance: Chance,
    now: Time,
    is_calm: bool,
    next_id: u64,
    outbox: Vec<(u64, Step)>,
    answers: BTreeMap<u64, Outcome<GroupMachine>>,
    /// Transactions whose commit was asked for, and those for which it was acknowledged.
    asked: BTreeSet<u64>,
    acknowledged: BTreeSet<u64>,
    /// Producers that have not committed since the trouble ended.
    producing: usize,
}

impl Step {
    pub(super) fn group(&self) -> GroupId {
        match self {
            Self::Coordinator(_) => GroupId(COORDINATOR_GROUP),
            Self::Partition(group, _) => *group,
        }
    }

    pub(super) fn command(self) -> replica::Command {
        match self {
            Self::Coordinator(command) => replica::Command::Coordinator((*command).into()),
            Self::Partition(_, command) => replica::Command::Partition(command),
        }
    }
}

impl Link {
    fn new_id(&self) -> u64 {
        let mut shared = self.0.borrow_mut();
        shared.next_id += 1;
        shared.next_id
    }

    fn percent(&self, percent: u64) -> bool {
        self.0.borrow_mut().chance.percent(percent)
    }

    /// Sends a step at once. The future gives its outcome, if one comes in time.
    fn send(&self, step: Step) -> impl Future<Output = Option<Outcome<GroupMachine>>> {
        let (call, by) = (self.new_id(), self.0.borrow().now.plus(PATIENCE));
        self.0.borrow_mut().outbox.push((call, step));
        poll_fn(move |_| {
            let mut shared = self.0.borrow_mut();
            match shared.answers.remove(&call) {
                None if shared.now < by => Poll::Pending,
                answer => Poll::Ready(answer),
            }
        })
    }

    fn pause(&self) -> impl Future<Output = ()> {
        let until = self.0.borrow().now.plus(4 * POLL);
        poll_fn(move |_| {
            if self.0.borrow().now < until {
                Poll::Pending
            } else {
                Poll::Ready(())
            }
        })
    }
}

impl Transactions {
    pub(super) fn new(chance: Chance) -> Self {
        let link = Link(Rc::new(RefCell::new(Shared {
            chance,
            now: Time::default(),
            is_calm: false,
            next_id: 0,
            outbox: Vec::new(),
            answers: BTreeMap::new(),
            asked: BTreeSet::new(),
            acknowledged: BTreeSet::new(),
            producing: 0,
        })));
        Self {
            actors: Vec::new(),
            link,
            calls: BTreeMap::new(),
        }
    }

    pub(super) fn answered(&mut self, attempt: AttemptId, outcome: Outcome<GroupMachine>) {
        if let Some(call) = self.calls.remove(&attempt) {
            self.link.0.borrow_mut().answers.insert(call, outcome);
        }
    }

    /// What has not come back yet.
    pub(super) fn missing(&self) -> Option<String> {
        (!self.actors.is_empty()).then(|| "transactions are not complete".to_owned())
    }

    pub(super) fn acknowledged(&self) -> u64 {
        self.link.0.borrow().acknowledged.len() as u64
    }
}

impl World {
    pub(super) fn begin_transactions(&mut self) {
        if !self.plan.transactional.is_empty() {
            self.transactions.actors = actors::all(&self.transactions.link);
            self.schedule.after(POLL, Event::Transact);
        }
    }

    /// Polls the actors, and sends their steps to brokers that believe they lead.
    pub(super) fn transact(&mut self) {
        let Link(link) = self.transactions.link.clone();
        link.borrow_mut().now = self.now();
        link.borrow_mut().is_calm = self.calm_since.is_some();
        let context = &mut Context::from_waker(Waker::noop());
        self.transactions
            .actors
            .retain_mut(|actor| actor.as_mut().poll(context).is_pending());
        let Shared { outbox, chance, .. } = &mut *link.borrow_mut();
        for (call, step) in outbox.drain(..) {
            let leads = |at: &usize| {
                self.hosted_at(*at, step.group())
                    .is_some_and(|one| one.shared.role().is_serving())
            };
            let leaders: Vec<_> = (0..self.plan.nodes).filter(leads).collect();
            let node = if leaders.is_empty() {
                chance.place(self.plan.nodes)
            } else {
                *chance.pick(&leaders)
            };
            let (soon, late) = (chance.within(30..=POLL), chance.within(MS..=2 * SECOND));
            let is_doubled = self.now().0 + late < self.plan.trouble
                && actors::may_be_late(&step)
                && chance.percent(10);
            for delay in [soon].into_iter().chain(is_doubled.then_some(late)) {
                self.next_attempt += 1;
                self.transactions.calls.insert(self.next_attempt, call);
                self.attempts
                    .insert(self.next_attempt, Attempt::Transaction(step.clone()));
                self.schedule
                    .after(delay, Event::Request(NodeId(node), self.next_attempt));
            }
        }
        self.schedule.after(POLL, Event::Transact);
    }

    pub(super) fn check_transactions(&self) -> Checked {
        let shared = self.transactions.link.0.borrow();
        let mut expected = None;
        for placed in self
            .placed
            .iter()
            .filter(|one| TRANSACTIONAL_GROUPS.contains(&one.group) && !one.is_removed)
        {
            let Some(hosted) = self.hosted_at(placed.node.0, placed.group) else {
                continue;
            };
            let found = committed(hosted)?;
            let torn = found
                .symmetric_difference(expected.get_or_insert_with(|| found.clone()))
                .next();
            let lost = shared.acknowledged.difference(&found).next();
            let aborted = found.difference(&shared.asked).next();
            if torn.or(lost).or(aborted).is_some() {
                let replica = placed.replica.0;
                let detail =
                    format!("replica {replica}: torn {torn:?}, lost {lost:?}, aborted {aborted:?}");
                return broken(Check::Atomicity, detail);
            }
        }
        Ok(())
    }

    fn hosted_at(&self, node: usize, group: GroupId) -> Option<&Hosted> {
        self.nodes[node].process.as_ref()?.hosted().get(&group)
    }
}

/// The transactions that a reader of committed records finds in a replica.
fn committed(Hosted { shared, reader, .. }: &Hosted) -> Checked<BTreeSet<u64>> {
    let (mut next, end, view) = (Offset(0), shared.high_watermark(), shared.transactions());
    if shared.last_stable_offset() != end {
        return broken(Check::NoHangingTransaction, format!("{:?}", view.open));
    }
    let (mut found, mut last_of_key) = (BTreeSet::new(), BTreeMap::new());
    while next < end {
        let frames = reader
            .read(next, end, READ_BYTES)
            .unwrap_or_default()
            .frames;
        let Some(last) = frames.last() else {
            return broken(Check::NoAckedLoss, format!("nothing can be read at {next}"));
        };
        let aborted = view.aborted.overlapping(next..last.next_offset());
        next = last.next_offset();
        for header in frames
            .iter()
            .flat_map(|frame| BatchHeader::parse(&frame.payload))
        {
            let id = header.base_timestamp_ms.unsigned_abs();
            if header.control || aborted.contains(&header) {
                continue;
            }
            last_of_key.insert(actors::shared_key(id), (id, header.record_count));
            if !found.insert(id) {
                return broken(
                    Check::StoredOnce,
                    format!("transaction {id} is there twice"),
                );
            }
        }
    }
    if let Some((id, _)) = last_of_key
        .values()
        .find(|(_, records)| *records != actors::RECORDS)
    {
        let detail = format!("transaction {id} lost a record that no committed one replaces");
        return broken(Check::LastValueKept, detail);
    }
    Ok(found)
}
