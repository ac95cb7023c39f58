//! The rules for what goes into the log about queues.

use highwater_consensus::machine::{Decision, Timestamp};
use highwater_proto::queue::{Action, Confirmation, Control, Start};

use super::{PartitionMachine, Response, answer_now, propose_events};
use crate::error::Error;
use crate::queue::{Event, MAX_QUEUES, Queue, Step};
use crate::state::Events;

impl PartitionMachine {
    /// A control is compared with the queue's generation again when it is applied, so it need not
    /// wait for a step that is in flight.
    pub(super) fn decide_control(
        &self,
        mut control: Control,
        now: Timestamp,
    ) -> Result<Decision<Response>, Error> {
        let queues = &self.state.queues;
        let generation = queues.generation(&control.group);
        let present = queues.get(&control.group).map(|queue| queue.start().0);
        let confirm = |generation, start: Option<u64>| {
            let start = start.unwrap_or(0);
            Response::QueueControlled(Confirmation { generation, start })
        };
        if control.generation <= generation {
            // A group that is founded again can repeat the generation of its drop. Such a control
            // is ignored, which only a higher generation says.
            let contradicts = present.is_some() != control.action.start().is_some();
            let is_other = contradicts && control.generation == generation;
            let generation = generation.saturating_add(u64::from(is_other));
            return Ok(answer_now(confirm(generation, present)));
        }
        let mut begins = None;
        if let Some(start) = control.action.start() {
            let is_new = |group: &&str| queues.get(group).is_none();
            let opening = self.pending.queues().filter(is_new).count();
            if present.is_none() && queues.count() + opening >= MAX_QUEUES {
                return Err(Error::TooManyQueues);
            }
            let end = self.state.next_offset.0;
            let offset = match start {
                Start::Offset(offset) => offset,
                // The caller has looked a time up, and found no later record.
                Start::Time(_) | Start::Latest => end,
            };
            control.action = control.action.starting(Start::Offset(offset));
            let kept = present.filter(|_| matches!(control.action, Action::Open(_)));
            begins = kept.or(Some(offset.min(end)));
        }
        let (response, at_ms) = (confirm(control.generation, begins), now.0);
        Ok(propose(Event::Controlled { control, at_ms }, response))
    }

    pub(super) fn decide_step(&self, step: Step) -> Result<Decision<Response>, Error> {
        let version = self.state.queues.get(&step.group).map(Queue::version);
        let is_in_flight = self.pending.queues().any(|group| *group == *step.group);
        if is_in_flight || version != Some(step.version) {
            return Err(Error::QueueChanged);
        }
        step.check(self.state.next_offset)
            .map_err(|reason| Error::Malformed { reason })?;
        Ok(propose(Event::Stepped(step), Response::QueueStepped))
    }
}

fn propose(event: Event, response: Response) -> Decision<Response> {
    let events = Events {
        queue: Some(event),
        ..Events::default()
    };
    propose_events(&events, response)
}
