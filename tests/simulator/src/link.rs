//! Clients that are written as futures, and their connection to the cluster.
//!
//! The world polls these actors. Their commands cross the simulated network to any broker that
//! believes that it leads, and some arrive a second time, much later.

use std::cell::{RefCell, RefMut};
use std::collections::BTreeMap;
use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use highwater_consensus::{GroupId, Outcome};
use highwater_controller as controller;
use highwater_coordinator::transaction::{self, Action, Protocol};
use highwater_coordinator::{self as coordinator, Dialect};
use highwater_machines::{Command, GroupMachine};
use highwater_partition as partition;
use tokio::sync::oneshot;

use super::attempt::Attempt;
use super::chance::Chance;
use super::counts::{Counter, Counts};
use super::plan::NodeId;
use super::process::Hosted;
use super::producer::AttemptId;
use super::schedule::{MS, SECOND, Time};
use super::violation::Checked;
use super::world::{Event, World};

/// Time between two polls of the actors, in microseconds.
const POLL: u64 = 10 * MS;
/// How long an actor waits for an answer, in microseconds.
const PATIENCE: u64 = 500 * MS;
/// How long it waits for something to be so, in microseconds.
const LONG_PATIENCE: u64 = 5 * SECOND;

/// Looks at the world for an actor. True if it is to look again.
type Look = Box<dyn FnMut(&mut World) -> bool>;

/// A client. It ends some time after the trouble, or with the promise that it saw broken.
pub(super) type Actor = Pin<Box<dyn Future<Output = Checked>>>;

/// A command of an actor.
#[derive(Clone, Debug)]
pub(super) enum Step {
    Coordinator(GroupId, Box<coordinator::Command>),
    Partition(GroupId, partition::Command),
    Controller(Box<controller::Command>),
}

/// The actors of a run.
pub(super) struct Actors {
    /// Each with what is missing while it runs.
    running: Vec<(&'static str, Actor)>,
    pub(super) link: Link,
    /// The call that each request belongs to.
    calls: BTreeMap<AttemptId, u64>,
}

/// The actors' connection to the world.
#[derive(Clone)]
pub(super) struct Link(Rc<RefCell<Shared>>);

struct Shared {
    chance: Chance,
    now: Time,
    is_calm: bool,
    next_id: u64,
    outbox: Vec<(u64, Step)>,
    looks: Vec<Look>,
    answers: BTreeMap<u64, Outcome<GroupMachine>>,
    counts: Counts,
}

impl Step {
    pub(super) fn group(&self) -> GroupId {
        match self {
            Self::Coordinator(group, _) | Self::Partition(group, _) => *group,
            Self::Controller(_) => controller::CONTROLLER_GROUP,
        }
    }

    /// The command as a broker makes it of a request that arrives `now`.
    pub(super) fn command(self, now: Time) -> Command {
        let mut command = match self {
            Self::Coordinator(_, command) => *command,
            Self::Partition(_, command) => return Command::Partition(command),
            Self::Controller(command) => return Command::Controller(*command),
        };
        let arrival = Duration::from_micros(now.0);
        match &mut command {
            coordinator::Command::Heartbeat(heartbeat) => heartbeat.at = arrival,
            coordinator::Command::Classic(request) => request.at = arrival,
            coordinator::Command::KafkaCommit(commit) => commit.at = arrival,
            coordinator::Command::Tick { at, .. }
            | coordinator::Command::Point(coordinator::PointStep::Pause { at }) => *at = arrival,
            _ => {}
        }
        Command::Coordinator(command)
    }

    /// Whether the protocol promises to cope with a late copy of it.
    fn may_be_late(&self) -> bool {
        let Self::Coordinator(_, command) = self else {
            return true;
        };
        match &**command {
            coordinator::Command::Transaction(command) => !matches!(&**command,
                transaction::Command::Act(_, Action::End(end)) if end.protocol == Protocol::V1),
            coordinator::Command::Heartbeat(heartbeat) => heartbeat.dialect == Dialect::Native,
            _ => false,
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Partition(group, command) => write!(f, "{command:?} of group {}", group.0),
            Self::Controller(command) => write!(f, "{command:?}"),
            Self::Coordinator(_, command) => match &**command {
                coordinator::Command::Heartbeat(it) => {
                    let owned = Vec::from_iter(it.owned.iter().map(|owned| owned.index.0));
                    write!(f, "{:?} of {} with {owned:?}", it.presence, it.member)
                }
                coordinator::Command::Classic(request) => write!(f, "{:?}", request.action),
                other => write!(f, "{other:?}"),
            },
        }
    }
}

impl Link {
    /// A number above all that were given out, which so tells what came first.
    pub(super) fn new_id(&self) -> u64 {
        let mut shared = self.0.borrow_mut();
        shared.next_id += 1;
        shared.next_id
    }

    pub(super) fn chance(&self) -> RefMut<'_, Chance> {
        RefMut::map(self.0.borrow_mut(), |shared| &mut shared.chance)
    }

    pub(super) fn percent(&self, percent: u64) -> bool {
        self.chance().percent(percent)
    }

    /// The time of the last poll.
    pub(super) fn now(&self) -> Time {
        self.0.borrow().now
    }

    /// Whether the trouble is over.
    pub(super) fn is_calm(&self) -> bool {
        self.0.borrow().is_calm
    }

    pub(super) fn count(&self, counter: Counter) {
        self.add(counter, 1);
    }

    pub(super) fn add(&self, counter: Counter, count: u64) {
        self.0.borrow_mut().counts.add(counter, count);
    }

    pub(super) fn counts(&self) -> Counts {
        self.0.borrow().counts
    }

    /// Sends a step at once. The future gives its outcome, if one comes in time.
    pub(super) fn send(&self, step: Step) -> impl Future<Output = Option<Outcome<GroupMachine>>> {
        self.answer(self.post(step))
    }

    /// Sends a step at once, and names the call.
    pub(super) fn post(&self, step: Step) -> u64 {
        let call = self.new_id();
        self.0.borrow_mut().outbox.push((call, step));
        call
    }

    /// The outcome of a call, if it has come.
    pub(super) fn answered(&self, call: u64) -> Option<Outcome<GroupMachine>> {
        self.0.borrow_mut().answers.remove(&call)
    }

    /// The outcome of a call, if one comes in time.
    pub(super) fn answer(&self, call: u64) -> impl Future<Output = Option<Outcome<GroupMachine>>> {
        let by = self.0.borrow().now.plus(PATIENCE);
        poll_fn(move |_| match self.answered(call) {
            None if self.now() < by => Poll::Pending,
            answer => Poll::Ready(answer),
        })
    }

    /// Lets `look` at the world after each poll until it finds something, for a few seconds.
    pub(super) async fn until<T: 'static>(
        &self,
        mut look: impl FnMut(&mut World) -> Option<T> + 'static,
    ) -> Option<T> {
        let by = self.0.borrow().now.plus(LONG_PATIENCE);
        let (answer, answered) = oneshot::channel();
        let mut answer = Some(answer);
        self.0.borrow_mut().looks.push(Box::new(move |world| {
            if let Some(found) = look(world)
                && let Some(answer) = answer.take()
            {
                drop(answer.send(found));
            }
            answer.is_some() && world.now() < by
        }));
        answered.await.ok()
    }

    /// Does `work` in the world after the next poll.
    pub(super) async fn once<T: 'static>(&self, work: impl FnOnce(&mut World) -> T + 'static) -> T {
        let mut work = Some(work);
        let done = self.until(move |world| work.take().map(|work| work(world)));
        done.await.expect("each look is made at least once")
    }

    pub(super) fn pause(&self) -> impl Future<Output = ()> {
        self.sleep(4 * POLL)
    }

    pub(super) fn sleep(&self, micros: u64) -> impl Future<Output = ()> {
        let until = self.0.borrow().now.plus(micros);
        poll_fn(move |_| {
            if self.0.borrow().now < until {
                Poll::Pending
            } else {
                Poll::Ready(())
            }
        })
    }
}

impl Actors {
    pub(super) fn new(chance: Chance) -> Self {
        let link = Link(Rc::new(RefCell::new(Shared {
            chance,
            now: Time::default(),
            is_calm: false,
            next_id: 0,
            outbox: Vec::new(),
            looks: Vec::new(),
            answers: BTreeMap::new(),
            counts: Counts::default(),
        })));
        Self {
            running: Vec::new(),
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
        let (missing, _) = self.running.first()?;
        Some((*missing).to_owned())
    }
}

impl World {
    /// Starts actors. Until all have ended, `missing` is what the cluster still lacks.
    pub(super) fn spawn(&mut self, missing: &'static str, actors: Vec<Actor>) {
        if self.actors.running.is_empty() {
            self.schedule.after(POLL, Event::PollActors);
        }
        let named = actors.into_iter().map(|actor| (missing, actor));
        self.actors.running.extend(named);
    }

    /// Polls the actors, and sends their steps.
    pub(super) fn poll_actors(&mut self) -> Checked {
        let Link(link) = self.actors.link.clone();
        link.borrow_mut().now = self.now();
        link.borrow_mut().is_calm = self.calm_since.is_some();
        let context = &mut Context::from_waker(Waker::noop());
        for (missing, mut actor) in std::mem::take(&mut self.actors.running) {
            match actor.as_mut().poll(context) {
                Poll::Ready(checked) => checked?,
                Poll::Pending => self.actors.running.push((missing, actor)),
            }
        }
        let mut looks = std::mem::take(&mut link.borrow_mut().looks);
        looks.retain_mut(|look| look(self));
        link.borrow_mut().looks = looks;
        let Shared { outbox, chance, .. } = &mut *link.borrow_mut();
        for (call, step) in outbox.drain(..) {
            self.send_step(call, &step, chance);
        }
        self.schedule.after(POLL, Event::PollActors);
        Ok(())
    }

    fn send_step(&mut self, call: u64, step: &Step, chance: &mut Chance) {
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
        let is_doubled =
            self.now().0 + late < self.plan.trouble && step.may_be_late() && chance.percent(10);
        for delay in [soon].into_iter().chain(is_doubled.then_some(late)) {
            self.call(call, NodeId(node), step, delay);
        }
    }

    /// Lets a step reach a broker after `delay`. Its outcome is that of `call`.
    pub(super) fn call(&mut self, call: u64, to: NodeId, step: &Step, delay: u64) {
        self.next_attempt += 1;
        self.actors.calls.insert(self.next_attempt, call);
        self.attempts
            .insert(self.next_attempt, Attempt::Step(step.clone()));
        self.schedule
            .after(delay, Event::Request(to, self.next_attempt));
    }

    pub(super) fn hosted_at(&self, node: usize, group: GroupId) -> Option<&Hosted> {
        self.nodes[node].process.as_ref()?.hosted().get(&group)
    }
}
