//! Stands in for the task that makes the steps of a queue at its partition's leader.

use std::mem;
use std::sync::Arc;
use std::time::Duration;

use highwater_cluster::queue_end;
use highwater_consensus::Outcome;
use highwater_consensus::machine::Refusal;
use highwater_machines::{Error, GroupMachine};
use highwater_partition::queue::{
    self, Acknowledgement, Deadlines, Draft, Holder, Moment, Queue, Unsettled,
};
use highwater_partition::{self as partition, Command, PartitionRole};
use highwater_storage::Term;
use tokio::sync::oneshot;

use super::post::Post;
use super::stock::{Job, Stock};
use super::story::Stamp;
use super::{GROUP, Work, refusal};
use crate::bug::Bug;
use crate::counts::Counter;
use crate::link::Step;
use crate::plan::NodeId;
use crate::process::Hosted;
use crate::violation::Checked;
use crate::world::World;

/// The pause before the locks are looked through again after a step has failed.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// The time that a step takes to reach the shard, in microseconds.
const WAY_TO_SHARD: u64 = 30;

/// The feeder of one queue in one process.
#[derive(Default)]
pub(super) struct Feeder {
    /// What waits for the next step.
    pub(super) calls: Vec<Call>,
    /// The sessions that have ended since the last one.
    pub(super) closed: Vec<Holder>,
    /// That of its process; `None` while the broker is down.
    life: Option<u64>,
    /// The term in which it leads.
    term: Option<Term>,
    /// Names its deadlines, which it forgets when it loses the lead.
    tenure: u64,
    deadlines: Deadlines,
    post: Post,
    flight: Option<Flight>,
}

/// A worker's request. If that fails, the reply is dropped.
pub(super) struct Call {
    pub(super) holder: Holder,
    pub(super) acknowledgements: Vec<Acknowledgement>,
    /// How many it takes.
    pub(super) records: u64,
    pub(super) reply: oneshot::Sender<Answer>,
}

/// What a worker is told.
pub(super) struct Answer {
    pub(super) stamp: Stamp,
    pub(super) unsettled: Vec<(usize, Unsettled)>,
    pub(super) jobs: Vec<Job>,
}

type Answers = Vec<(oneshot::Sender<Answer>, Answer)>;

/// A step that is proposed, and the answers that wait for it.
struct Flight {
    call: u64,
    grant: u64,
    answers: Answers,
}

impl Feeder {
    /// Whether it believes that it leads. One that hangs goes on believing it.
    pub(super) fn leads(&self) -> bool {
        self.term.is_some()
    }

    /// Answers for the step in flight, and makes the next one.
    pub(super) fn turn(&mut self, node: NodeId, world: &mut World, work: &Work) -> Checked {
        let broker = &world.nodes[node.0];
        let life = broker.process.as_ref().map(|_| broker.life);
        if life != self.life {
            *self = Self {
                life,
                ..Self::default()
            };
        }
        if world.is_paused(node) {
            return Ok(());
        }
        let hosted = world.hosted_at(node.0, work.source).cloned();
        let queues = hosted.as_ref().map(|it| it.shared.queues());
        let queue = queues.as_ref().and_then(|it| it.get(GROUP));
        if let Some(flight) = self.flight.take() {
            let Some(outcome) = work.link.answered(flight.call) else {
                self.flight = Some(flight);
                return Ok(());
            };
            self.land(flight, outcome, queue, work)?;
        }
        let term = match hosted.as_ref().map(|it| it.shared.role()) {
            Some(PartitionRole::Serving { term }) => Some(term),
            _ => None,
        };
        let is_new = mem::replace(&mut self.term, term) != term;
        if is_new {
            self.tenure = work.link.new_id();
            (self.deadlines, self.post) = (Deadlines::default(), Post::default());
        }
        let (Some(hosted), Some(queue), Some(_)) = (&hosted, queue, term) else {
            self.calls.clear();
            self.closed.clear();
            return Ok(());
        };
        if is_new && queue.unfinished().any(|run| run.lock().is_some()) {
            work.link.count(Counter::InheritedLocks);
        }
        let moment = Moment {
            end: queue_end(&hosted.shared, &work.rules.config, false),
            now_ms: world.trusted_ms(node),
            at: monotonic(work),
            has_safe_defaults: true,
            max_entries: u64::MAX,
        };
        match self.draft(world, hosted, queue, moment, work)? {
            (Some(step), answers) => self.propose(step, answers, node, world, work),
            (None, answers) => reply(answers),
        }
        Ok(())
    }

    /// The step for all that has gathered, in the order of the product's feeder.
    fn draft(
        &mut self,
        world: &World,
        hosted: &Hosted,
        queue: &Queue,
        moment: Moment,
        work: &Work,
    ) -> Checked<(Option<queue::Step>, Answers)> {
        let (queues, config) = (hosted.shared.queues(), &work.rules.config);
        let stamp = Stamp {
            version: queue.version(),
            tenure: self.tenure,
            log_start: hosted.shared.log_start(),
            is_trusted: moment.now_ms.is_some(),
        };
        let log = stamp.log_start..hosted.shared.high_watermark();
        work.eras.borrow_mut().seen(stamp.version, log);
        let (report, calls) = (self.post.turn(queue, work)?, mem::take(&mut self.calls));
        let is_due = self.deadlines.earliest().is_some_and(|it| it <= moment.at);
        if !is_due && report.is_none() && calls.is_empty() && self.closed.is_empty() {
            return Ok((None, Vec::new()));
        }
        let standing = (moment.end.0.saturating_sub(queue.next().0), moment.now_ms);
        let state = queues.describe(queue, config, standing, false, moment.max_entries);
        for (counter, is_reached) in [
            (Counter::DraftsWithBlocked, state.blocked > 0),
            (Counter::DraftsWithWaiting, state.waiting > 0),
            (Counter::DraftsInDoubt, !stamp.is_trusted),
        ] {
            if is_reached {
                work.link.count(counter);
            }
        }
        let supply = queues.supply(queue, config, moment.end, || moment.now_ms);
        let group = Arc::<str>::from(GROUP);
        let draft = Draft::new(&queues, &group, config, moment, &mut self.deadlines);
        let mut draft = draft.expect("the partition has the queue");
        if let Some(report) = report {
            report.tell(&mut draft);
        }
        for holder in self.closed.drain(..) {
            draft.release_all(holder);
        }
        let settle = |call: &Call| draft.settle(call.holder, &call.acknowledgements);
        let unsettled = Vec::from_iter(calls.iter().map(settle));
        draft.expire();
        let (stock, mut answers) = (Stock::new(world, hosted, config), Vec::new());
        for (call, unsettled) in calls.into_iter().zip(unsettled) {
            let is_of_use = supply.records > 0 || !call.acknowledgements.is_empty();
            let jobs = match is_of_use && !call.reply.is_closed() {
                true => stock.serve(&mut draft, call.holder, call.records, moment.end)?,
                false => Vec::new(),
            };
            let mut eras = work.eras.borrow_mut();
            let judge = eras.judge(stamp.version);
            judge.said(call.holder, &call.acknowledgements);
            judge.drafted(&jobs);
            let answer = Answer {
                stamp,
                unsettled,
                jobs,
            };
            answers.push((call.reply, answer));
        }
        Ok((draft.finish(), answers))
    }

    fn propose(
        &mut self,
        step: queue::Step,
        mut answers: Answers,
        node: NodeId,
        world: &mut World,
        work: &Work,
    ) {
        if work.bug == Some(Bug::AnswerBeforeCommit) {
            reply(mem::take(&mut answers));
        }
        let (call, grant) = (work.link.new_id(), step.grant());
        let step = Step::Partition(work.source, Command::StepQueue(Box::new(step)));
        world.call(call, node, &step, WAY_TO_SHARD);
        self.flight = Some(Flight {
            call,
            grant,
            answers,
        });
    }

    fn land(
        &mut self,
        flight: Flight,
        outcome: Outcome<GroupMachine>,
        queue: Option<&Queue>,
        work: &Work,
    ) -> Checked {
        let Err(error) = outcome else {
            let until = monotonic(work) + Duration::from_micros(work.rules.lock());
            if let Some(queue) = queue {
                self.deadlines.applied(flight.grant, queue, until);
            }
            reply(flight.answers);
            return Ok(());
        };
        self.deadlines.failed(monotonic(work) + RETRY_PAUSE);
        if matches!(error, Error::Partition(partition::Error::QueueChanged)) {
            work.link.count(Counter::StepsBehindOpens);
        } else if refusal(error)? == Refusal::Indefinite {
            work.link.count(Counter::IndefiniteSteps);
        }
        Ok(())
    }
}

fn reply(answers: Answers) {
    for (reply, answer) in answers {
        // A worker may have stopped waiting.
        drop(reply.send(answer));
    }
}

fn monotonic(work: &Work) -> Duration {
    Duration::from_micros(work.link.now().0)
}
