//! One subscription to one broker: which assignment it follows, and how many bytes the broker may
//! still send.

use std::time::Instant;

use highwater_proto::BrokerId;

/// Identifies a subscription. A later subscription to the same broker has a new id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct SubscriptionId(pub(crate) u64);

/// See the module.
#[derive(Debug)]
pub(super) struct BrokerSubscription {
    pub(super) id: SubscriptionId,
    pub(super) broker: BrokerId,
    pub(super) address: String,
    /// When the broker sent something last, or was first asked to.
    pub(super) heard_at: Instant,
    /// The last assignment sent to the broker; 0 before the first.
    assignment_id: u64,
    /// The partitions to read have changed since the last assignment was sent.
    is_stale: bool,
    /// Bytes that the broker may still send. Below 0 after a batch that was larger than the credit
    /// left.
    credit_bytes: i64,
}

impl BrokerSubscription {
    pub(super) fn new(id: SubscriptionId, broker: BrokerId, address: String, now: Instant) -> Self {
        Self {
            id,
            broker,
            address,
            heard_at: now,
            assignment_id: 0,
            is_stale: true,
            credit_bytes: 0,
        }
    }

    /// Records that the set of partitions, or the position in one of them, has changed.
    pub(super) fn set_stale(&mut self) {
        self.is_stale = true;
    }

    pub(super) fn is_stale(&self) -> bool {
        self.is_stale
    }

    /// The id of the assignment to send now. It supersedes earlier ones.
    pub(super) fn assign(&mut self) -> u64 {
        self.is_stale = false;
        self.assignment_id += 1;
        self.assignment_id
    }

    /// The broker has used credit.
    pub(super) fn spend(&mut self, bytes: u64) {
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        self.credit_bytes = self.credit_bytes.saturating_sub(bytes);
    }

    /// The credit needed to reach `level` bytes; `None` if too small to justify a message. Small
    /// amounts are sent only if the broker would otherwise stop.
    pub(super) fn credit_due(&self, level: u64, step: u64) -> Option<u64> {
        if level == 0 {
            return None;
        }
        let level = i64::try_from(level).unwrap_or(i64::MAX);
        let missing = u64::try_from(level.saturating_sub(self.credit_bytes)).unwrap_or(0);
        let has_stopped = self.credit_bytes <= 0;
        (has_stopped || missing >= step).then_some(missing)
    }

    /// Credit that was sent.
    pub(super) fn add_credit(&mut self, bytes: u64) {
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        self.credit_bytes = self.credit_bytes.saturating_add(bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn subscription() -> BrokerSubscription {
        BrokerSubscription::new(SubscriptionId(1), BrokerId(1), "b:1".into(), Instant::now())
    }

    #[test]
    fn credit_is_added_in_steps_and_at_once_where_there_is_none() {
        let mut subscription = subscription();
        assert_eq!(subscription.credit_due(100, 1_000), Some(100));
        subscription.add_credit(100);
        subscription.spend(40);
        assert_eq!(subscription.credit_due(100, 50), None);
        subscription.spend(20);
        assert_eq!(subscription.credit_due(100, 50), Some(60));
        assert_eq!(subscription.credit_due(0, 50), None);
    }

    #[test]
    fn a_batch_beyond_the_credit_is_paid_back_first() {
        let mut subscription = subscription();
        subscription.add_credit(100);
        subscription.spend(500);
        assert_eq!(subscription.credit_due(0, 50), None);
        assert_eq!(subscription.credit_due(30, 50), Some(430));
    }

    #[test]
    fn each_assignment_has_a_number_of_its_own() {
        let mut subscription = subscription();
        assert!(subscription.is_stale());
        let first = subscription.assign();
        assert!(!subscription.is_stale());
        subscription.set_stale();
        assert!(subscription.assign() > first);
    }
}
