//! The rules for what the leader's clock puts into the log.

use highwater_consensus::machine::{Decision, Timestamp};
use highwater_storage::Offset;
use highwater_topic::TopicConfig;

use super::{PartitionMachine, Response, answer_now, propose_events};
use crate::producer_limits::ProducerLimits;
use crate::state::Events;

impl PartitionMachine {
    pub(super) fn decide_note(&self, trusted: Timestamp, now: Timestamp) -> Decision<Response> {
        let marks = &self.state.marks;
        if !marks.is_behind(self.log_end()) || !now.is_soon_after(trusted) {
            return answer_now(Response::TimeNoted);
        }
        let events = Events {
            noted: Some(marks.not_before_last(now)),
            ..Events::default()
        };
        propose_events(&events, Response::TimeNoted)
    }

    pub(super) fn decide_cleaned(
        &self,
        config: &TopicConfig,
        clean_offset: Offset,
        trusted: Timestamp,
        now: Timestamp,
    ) -> Decision<Response> {
        let retention_ms = config.compaction.delete_retention_ms;
        let cleaning = self
            .state
            .delete_horizon
            .decide(clean_offset, now, retention_ms);
        if cleaning.is_none() || !now.is_soon_after(trusted) {
            return answer_now(Response::TimeNoted);
        }
        propose_events(
            &Events {
                cleaning,
                ..Events::default()
            },
            Response::TimeNoted,
        )
    }

    pub(super) fn decide_expiry(
        &self,
        limits: &ProducerLimits,
        trusted: Timestamp,
        now: Timestamp,
    ) -> Decision<Response> {
        if !now.is_soon_after(trusted) {
            return answer_now(Response::ProducersExpired { count: 0 });
        }
        let producers = &self.state.producers;
        let count = producers.len().max(self.state.transactions.fence_count());
        let crowded = count.saturating_mul(4) > limits.remembered.most().saturating_mul(3);
        let silence_ms = if crowded {
            self.limits.producer_expiration_min_ms
        } else {
            self.limits.producer_expiration_ms
        };
        let mut expired = self.idle_producers(now, silence_ms);
        expired.retain(|id| !self.pending.concerns(*id));
        let response = Response::ProducersExpired {
            count: expired.len(),
        };
        let wants_time = producers.wants_time()
            || self.state.transactions.wants_time()
            || self.state.evicted.wants_time(now);
        let noted = wants_time.then(|| self.state.marks.not_before_last(now));
        if expired.is_empty() && noted.is_none() {
            return answer_now(response);
        }
        let events = Events {
            expired,
            noted,
            ..Events::default()
        };
        propose_events(&events, response)
    }
}
