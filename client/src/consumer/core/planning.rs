//! Plans offset lookups, and which subscriptions to open and close.

use std::sync::Arc;
use std::time::Instant;

use highwater_proto::BrokerId;

use super::Core;
use crate::consumer::broker_subscription::{BrokerSubscription, SubscriptionId};
use crate::consumer::partition::State;
use crate::consumer::plan::{Locate, Open, Plan};
use crate::metadata::Metadata;

impl Core {
    /// What to do now.
    pub(crate) fn poll(&mut self, now: Instant, metadata: &Metadata) -> Plan {
        let mut plan = Plan {
            wants_metadata: self.metadata_is_stale,
            ..Plan::default()
        };
        if std::mem::take(&mut self.topics_changed) {
            plan.watch = Some(self.topics());
        }
        for place in 0..self.partitions.len() {
            self.poll_partition(now, place, metadata, &mut plan);
        }
        self.close_subscriptions(&mut plan);
        self.share_out();
        self.probe_silent_leaders(now, &mut plan);
        let subscriptions = self.subscriptions.iter();
        plan.asks = subscriptions
            .filter(|subscription| {
                subscription.is_stale() || self.credit_due(subscription).is_some()
            })
            .map(|subscription| subscription.id)
            .collect();
        plan
    }

    /// Plans one partition's next step: an offset lookup, or joining a subscription.
    fn poll_partition(&mut self, now: Instant, place: usize, metadata: &Metadata, plan: &mut Plan) {
        let cursor = self.cursor(place);
        let partition = &mut self.partitions[place];
        let leader = metadata.leader(&partition.topic, partition.partition);
        if let Some((leader, _)) = leader
            && leader.epoch > partition.epoch
        {
            // A new leader has refused nothing yet.
            partition.epoch = leader.epoch;
            partition.avoids_near = false;
            partition.retry_at = None;
        }
        if let Some(at) = partition.retry_at.filter(|at| *at > now) {
            plan.wake_by(at);
            return;
        }
        if let State::ToLocate(start) = partition.state {
            partition.state = State::Locating(start);
            plan.locates.push(Locate {
                cursor,
                topic: Arc::clone(&partition.topic),
                partition: partition.partition,
                start,
            });
        }
        // A follower that is cut off refuses nothing, and gets no more records.
        if let State::Reading {
            leader: old,
            subscription,
            is_near,
            ..
        } = partition.state
            && let Some((new, _)) = leader
            && (new.epoch > old.epoch || (is_near && self.is_down(subscription, metadata)))
        {
            self.leave_subscription(place);
        }
        if self.partitions[place].state != State::ToRead {
            return;
        }
        let Some((leader, address)) = leader else {
            plan.wants_metadata = true;
            return;
        };
        let near = self.near(place, metadata);
        let (broker, address) = near.unwrap_or((leader.broker, address));
        let subscription = self.subscription_of(now, broker, address, plan);
        // The subscription's credit was granted without counting this partition.
        let is_full = self.quota().is_full(self.prefetched.bytes_at(place));
        self.partitions[place].state = State::Reading {
            subscription,
            assignment_id: None,
            leader,
            is_near: near.is_some(),
            is_full,
            since: now,
        };
    }

    /// Whether the broker of a subscription counts as down.
    fn is_down(&self, id: SubscriptionId, metadata: &Metadata) -> bool {
        let mut subscriptions = self.subscriptions.iter();
        subscriptions.any(|one| one.id == id && metadata.down.contains(&one.broker))
    }

    /// The follower to read a partition from, if there is a better one than the leader.
    fn near<'a>(&self, place: usize, metadata: &'a Metadata) -> Option<(BrokerId, &'a str)> {
        let partition = &self.partitions[place];
        let rack = self.rack.as_ref().filter(|_| !partition.avoids_near)?;
        metadata.near(&partition.topic, partition.partition, rack)
    }

    /// A broker's subscription, marked as needing a new assignment.
    fn subscription_of(
        &mut self,
        now: Instant,
        broker: BrokerId,
        address: &str,
        plan: &mut Plan,
    ) -> SubscriptionId {
        let at = |subscription: &&mut BrokerSubscription| {
            subscription.broker == broker && subscription.address == address
        };
        if let Some(subscription) = self.subscriptions.iter_mut().find(at) {
            subscription.set_stale();
            return subscription.id;
        }
        let id = SubscriptionId(self.next_subscription);
        self.next_subscription += 1;
        self.subscriptions
            .push(BrokerSubscription::new(id, broker, address.to_owned(), now));
        plan.opens.push(Open {
            subscription: id,
            address: address.to_owned(),
        });
        id
    }

    fn close_subscriptions(&mut self, plan: &mut Plan) {
        let partitions = &self.partitions;
        self.subscriptions.retain(|subscription| {
            let is_used = partitions
                .iter()
                .any(|partition| partition.is_in(subscription.id));
            if !is_used {
                plan.closes.push(subscription.id);
            }
            is_used
        });
    }

    /// Refreshes the metadata if a broker is silent. That broker may be frozen, and may also serve
    /// the metadata watch.
    fn probe_silent_leaders(&mut self, now: Instant, plan: &mut Plan) {
        let Some(heard_at) = self
            .subscriptions
            .iter()
            .map(|subscription| subscription.heard_at)
            .min()
        else {
            return;
        };
        match self.leader_probe.weigh(now, heard_at) {
            Some(at) => plan.wake_by(at),
            None => plan.leader_probes = true,
        }
    }
}
