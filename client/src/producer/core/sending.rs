//! Plans a producer's next step: the batches to send on each connection, those that expire, and the
//! next wake-up time.

use std::sync::Arc;
use std::time::{Duration, Instant};

use highwater_proto::{ApiError, BrokerId, Reason};

use super::Core;
use crate::Error;
use crate::metadata::Metadata;
use crate::producer::accumulator::Lane;
use crate::producer::gathering::Load;
use crate::producer::pipeline::{ConnectionId, First};
use crate::producer::plan::{Body, Plan, Send};

/// How long to wait for a response from a partition's former leader.
const LEAVE_OLD_LEADER_AFTER: Duration = Duration::from_secs(1);

impl Core {
    /// Plans the next step. `connect` returns the connection to a broker, or `None` while that
    /// connection is full.
    pub(crate) fn poll(
        &mut self,
        now: Instant,
        metadata: &Metadata,
        connect: &mut dyn FnMut(BrokerId, &str) -> Option<ConnectionId>,
    ) -> Plan {
        let mut plan = Plan {
            wants_metadata: self.metadata_is_stale,
            ..Plan::default()
        };
        if std::mem::take(&mut self.topics_changed) {
            plan.watch = Some(self.topics());
        }
        let lanes: Vec<Lane> = self.active.iter().copied().collect();
        for lane in lanes {
            self.expire(now, lane, &mut plan);
            self.check_attempts(now, lane, &mut plan);
            self.leave_old_leader(now, lane, metadata, &mut plan);
            self.poll_lane(now, lane, metadata, connect, &mut plan);
        }
        self.probe_silent_leaders(now, &mut plan);
        plan
    }

    /// Fails batches that have exceeded the delivery timeout.
    fn expire(&mut self, now: Instant, lane: Lane, plan: &mut Plan) {
        let timeout = self.rules.delivery_timeout;
        let Some(opened_by) = now.checked_sub(timeout) else {
            return;
        };
        loop {
            let finished = self.pipeline(lane).expire(opened_by, timeout);
            if finished.is_empty() {
                break;
            }
            self.finish(finished, None, &mut plan.resolutions);
        }
        while self.pipeline(lane).is_empty()
            && let Some(batch) = self.accumulator.take_expired(lane, opened_by)
        {
            let error = Error::DeliveryTimeout {
                waited: timeout,
                maybe_stored: false,
                last: None,
            };
            self.fail_gathered(batch, error, &mut plan.resolutions);
        }
    }

    /// Reports a connection on which an answer is overdue.
    fn check_attempts(&mut self, now: Instant, lane: Lane, plan: &mut Plan) {
        if let Some((since, connection)) = self.pipeline(lane).oldest_attempt() {
            let overdue_at = since + self.rules.request_timeout;
            if now >= overdue_at {
                plan.hung.push(connection);
            } else {
                plan.wake_by(overdue_at);
            }
        }
    }

    /// Refreshes the metadata if a response is slow. The broker may be frozen, and may also serve
    /// the metadata watch.
    fn probe_silent_leaders(&mut self, now: Instant, plan: &mut Plan) {
        let lanes = self.active.iter();
        let attempts = lanes.filter_map(|lane| {
            let pipelines = &self.topics[lane.topic].pipelines;
            pipelines[lane.partition as usize].oldest_attempt()
        });
        let Some(oldest) = attempts.map(|(since, _)| since).min() else {
            return;
        };
        match self.leader_probe.weigh(now, oldest) {
            Some(at) => plan.wake_by(at),
            None => plan.wants_metadata = true,
        }
    }

    /// Stops waiting for a former leader that does not answer for its batches: it is frozen or
    /// isolated.
    fn leave_old_leader(&mut self, now: Instant, lane: Lane, metadata: &Metadata, plan: &mut Plan) {
        let Some((since, connection)) = self.pipeline(lane).oldest_attempt() else {
            return;
        };
        let topic = &self.topics[lane.topic].name;
        let leader = metadata.leader(topic, lane.partition);
        let asked = self.brokers.get(&connection);
        let moved = leader.is_some_and(|(leader, _)| asked.is_some_and(|b| *b != leader.broker));
        if !moved {
            return;
        }
        let leave_at = since + LEAVE_OLD_LEADER_AFTER;
        if now < leave_at {
            plan.wake_by(leave_at);
            return;
        }
        let error = ApiError::new(
            Reason::NetworkException,
            "another broker leads the partition now, and the previous leader has not responded",
        );
        let pipeline = self.pipeline(lane);
        let finished = pipeline.disconnected(connection, &error, true, now);
        self.finish(finished, None, &mut plan.resolutions);
    }

    /// Sends what the lane may send, and says when it may send more.
    fn poll_lane(
        &mut self,
        now: Instant,
        lane: Lane,
        metadata: &Metadata,
        connect: &mut dyn FnMut(BrokerId, &str) -> Option<ConnectionId>,
        plan: &mut Plan,
    ) {
        let oldest = self
            .pipeline(lane)
            .oldest()
            .or(self.accumulator.oldest(lane));
        let Some(oldest) = oldest else {
            self.active.remove(&lane);
            return;
        };
        plan.wake_by(oldest + self.rules.delivery_timeout);
        let due_at = self.accumulator.due_at(lane, self.load(lane));
        let is_due = due_at.is_some_and(|at| now >= at);
        let adopted = self.adopt_identity(lane, is_due, plan);
        let max_in_flight = self.rules.max_in_flight;
        let pipeline = self.pipeline(lane);
        let again = pipeline.may_send_again(now);
        let new = pipeline.may_send_new(now, max_in_flight);
        if let Some(at) = pipeline.retry_at().filter(|at| *at > now) {
            plan.wake_by(at);
        }
        if (new || !adopted)
            && let Some(at) = due_at.filter(|at| *at > now)
        {
            plan.wake_by(at);
        }
        let sends = again || new && is_due;
        if !adopted || !sends {
            return;
        }
        let topic = &self.topics[lane.topic];
        let Some((leader, address)) = metadata.leader(&topic.name, lane.partition) else {
            plan.wants_metadata = true;
            return;
        };
        let Some(connection) = connect(leader.broker, address) else {
            return;
        };
        self.brokers.insert(connection, leader.broker);
        if again {
            self.send_again(now, lane, connection, plan);
        }
        self.send_new(now, lane, connection, plan);
    }

    fn load(&self, lane: Lane) -> Load {
        let pipeline = &self.topics[lane.topic].pipelines[lane.partition as usize];
        Load::of(pipeline.len(), self.rules.max_in_flight)
    }

    /// Ensures that the lane has an identity to send with.
    fn adopt_identity(&mut self, lane: Lane, is_due: bool, plan: &mut Plan) -> bool {
        let identity = self.identity;
        let pipeline = self.pipeline(lane);
        if !pipeline.wants_identity() {
            return true;
        }
        if !is_due && pipeline.is_empty() {
            return false;
        }
        if identity.is_some_and(|identity| pipeline.adopt(identity)) {
            return true;
        }
        plan.wants_identity = true;
        false
    }

    fn send_again(&mut self, now: Instant, lane: Lane, connection: ConnectionId, plan: &mut Plan) {
        for again in self.pipeline(lane).send_again(now, connection) {
            let body = match again.new_stamp {
                Some(stamp) => Body::Restamp(again.payload, stamp),
                None => Body::Encoded(again.payload),
            };
            plan.sends
                .push(self.send(lane, connection, again.correlation, body));
        }
        plan.wake_by(now + self.rules.request_timeout);
    }

    fn send_new(&mut self, now: Instant, lane: Lane, connection: ConnectionId, plan: &mut Plan) {
        let max_in_flight = self.rules.max_in_flight;
        while self.pipeline(lane).may_send_new(now, max_in_flight) {
            let load = self.load(lane);
            let Some(gathered) = self.accumulator.take(now, lane, load) else {
                if let Some(at) = self.accumulator.due_at(lane, load) {
                    plan.wake_by(at);
                }
                break;
            };
            let correlation = self.next_correlation;
            self.next_correlation += 1;
            self.correlations.insert(correlation, lane);
            let first = First {
                correlation,
                record_count: gathered.builder.record_count(),
                buffered_bytes: gathered.buffered_bytes,
                outcome: gathered.outcome,
                opened_at: gathered.opened_at,
            };
            let stamp = self.pipeline(lane).send_new(now, connection, first);
            let body = Body::Gathered(gathered.builder, stamp);
            plan.sends
                .push(self.send(lane, connection, correlation, body));
            plan.wake_by(now + self.rules.request_timeout);
            self.move_on(lane);
        }
    }

    /// Moves records without a key to another partition once their batch is sent.
    fn move_on(&mut self, lane: Lane) {
        let random = (self.random)();
        let topic = &mut self.topics[lane.topic];
        let partitions = topic.partitions;
        topic
            .sticky
            .batch_completed(lane.partition, partitions, random);
    }

    fn send(&self, lane: Lane, connection: ConnectionId, correlation: u64, body: Body) -> Send {
        let topic = &self.topics[lane.topic];
        Send {
            connection,
            correlation,
            topic: Arc::clone(&topic.name),
            topic_id: topic.id,
            partition: lane.partition,
            body,
        }
    }
}
