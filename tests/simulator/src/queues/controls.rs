//! Stands in for the coordinator of the group, which repeats each control until it is confirmed.
//!
//! It opens the queue again and again, as one does that is not sure, or that has a newer generation
//! and another start. In some runs it also resets the queue, or drops it and opens it anew, while
//! the workers go on; and it sends controls of long ago once more. The link adds late copies.

use std::rc::Rc;

use highwater_machines::Response;
use highwater_partition::{self as partition, Command};
use highwater_proto::queue::{Action, Control, Start};
use highwater_storage::Offset;

use super::eras::Beginning;
use super::{GROUP, Work};
use crate::counts::Counter;
use crate::link::Step;
use crate::schedule::{MS, SECOND};
use crate::violation::{Check, Checked, broken};

/// See the module's documentation.
pub(super) struct Controls {
    work: Rc<Work>,
    /// The newest control.
    control: Control,
    /// Those that have made or dropped a queue.
    past: Vec<Control>,
}

impl Controls {
    pub(super) fn new(work: Rc<Work>) -> Self {
        let control = Control {
            group: GROUP.into(),
            generation: 1,
            is_native: false,
            action: Action::Open(Start::EARLIEST),
        };
        Self {
            work,
            past: vec![control.clone()],
            control,
        }
    }

    pub(super) async fn run(mut self) -> Checked {
        let work = Rc::clone(&self.work);
        let link = &work.link;
        while self.deliver().await? {
            if self.control.generation > 1 && matches!(self.control.action, Action::Open(_)) {
                link.count(Counter::RepeatedOpens);
            }
            if work.resets && work.is_unlucky(40) {
                self.send_late(Counter::LateControls).await;
            }
            let pause = link.chance().within(MS..=SECOND);
            link.sleep(pause).await;
            if work.resets && work.is_unlucky(15) {
                work.is_changing.set(true);
                self.begin_era().await?;
                work.is_changing.set(false);
            } else if work.is_unlucky(50) {
                let start = *link.chance().pick(&[Start::EARLIEST, Start::Latest]);
                self.control.generation += 1;
                self.control.action = Action::Open(start);
            }
        }
        Ok(())
    }

    /// Resets the queue, or drops it and opens another.
    async fn begin_era(&mut self) -> Checked {
        let (work, looker) = (Rc::clone(&self.work), Rc::clone(&self.work));
        let link = &work.link;
        let end = link.once(move |world| looker.take_stock(world)).await?;
        let (old, drops) = (self.control.generation, link.percent(40));
        if drops {
            self.change(old + 1, Action::Drop).await?;
            work.eras.borrow_mut().end(old, link.now());
            self.send_late(Counter::LateControlsAfterDrops).await;
            let pause = link.chance().within(0..=SECOND);
            link.sleep(pause).await;
        }
        let within = link.chance().within(0..=end.0);
        let starts = [
            (Start::EARLIEST, Beginning::At(Offset(0))),
            (Start::Offset(within), Beginning::At(Offset(within))),
            (Start::Latest, Beginning::AtEnd(end)),
        ];
        let (start, beginning) = *link.chance().pick(&starts);
        let (action, counter) = match drops {
            true => (Action::Open(start), Counter::ReopenedQueues),
            false => (Action::Reset(start), Counter::ResetQueues),
        };
        let generation = work.eras.borrow_mut().begin_after(old, beginning);
        self.change(generation, action).await?;
        work.eras.borrow_mut().end(old, link.now());
        link.count(counter);
        Ok(())
    }

    /// The queue is not drained meanwhile, so this ends with the confirmation.
    async fn change(&mut self, generation: u64, action: Action) -> Checked {
        (self.control.generation, self.control.action) = (generation, action);
        self.past.push(self.control.clone());
        self.deliver().await.map(drop)
    }

    /// Sends the newest control until it is confirmed. False if the queue is drained first.
    async fn deliver(&self) -> Checked<bool> {
        let (link, generation) = (&self.work.link, self.control.generation);
        let confirms = |answer: &partition::Response| match answer {
            partition::Response::QueueControlled(it) => it.generation == generation,
            _ => false,
        };
        while !self.work.is_drained.get() {
            match link.send(self.step(&self.control)).await {
                Some(Ok(Response::Partition(answer))) if confirms(&answer) => return Ok(true),
                Some(Ok(other)) => {
                    let detail = format!("{:?} is the newest, and gets {other:?}", self.control);
                    return broken(Check::ControlsHold, detail);
                }
                _ => link.pause().await,
            }
        }
        Ok(false)
    }

    /// Sends a control that a later one has replaced, and counts it if a leader answers.
    async fn send_late(&self, counter: Counter) {
        let (link, newest) = (&self.work.link, self.control.generation);
        let replaced = self.past.partition_point(|it| it.generation < newest);
        if replaced == 0 {
            return;
        }
        let step = self.step(link.chance().pick(&self.past[..replaced]));
        if let Some(Ok(_)) = link.send(step).await {
            link.count(counter);
        }
    }

    fn step(&self, control: &Control) -> Step {
        Step::Partition(self.work.source, Command::ControlQueue(control.clone()))
    }
}
