//! The queues of a share group.

use highwater_client::{QueueDescription, QueueObstacle, QueueState};
use serde::Serialize;

use super::group::{Lag, seconds};
use crate::age::since;
use crate::count::Accuracy;

/// A share group's progress in one partition. It has neither `state` nor `error` until it is open.
#[derive(Debug, Serialize)]
pub struct Queue {
    pub topic: String,
    pub partition: u32,
    pub state: Option<State>,
    pub error: Option<String>,
}

/// Where a queue stands.
#[derive(Debug, Serialize)]
pub struct State {
    pub start_offset: u64,
    pub next_offset: u64,
    pub lag: u64,
    /// The age of the oldest record that is not done; 0 if there is none.
    pub lag_seconds: Option<f64>,
    pub oldest_delivery_count: u32,
    pub available: u64,
    pub locked: u64,
    pub waiting: u64,
    pub blocked: u64,
    pub dead: u64,
    pub dead_letters: u64,
    pub accepted: u64,
    pub rejected: u64,
    pub exhausted: u64,
    pub lost: u64,
    pub reads_committed: bool,
    pub obstacle: Option<Obstacle>,
}

/// What keeps a queue's records from being delivered or finished.
#[derive(Debug, Serialize)]
pub struct Obstacle {
    pub cause: &'static str,
    pub explanation: String,
    /// The record that blocks its key.
    pub offset: Option<u64>,
}

impl Queue {
    pub(super) fn new(group: &str, queue: QueueDescription, now_ms: i64) -> Self {
        let (state, error) = match queue.state {
            Ok(state) => (state, None),
            Err(error) => (None, Some(error.to_string())),
        };
        Self {
            topic: queue.topic,
            partition: queue.partition,
            state: state.map(|state| State::new(group, &state, now_ms)),
            error,
        }
    }

    pub(super) fn lag(&self) -> Lag<'_> {
        let state = self.state.as_ref();
        Lag {
            topic: &self.topic,
            records: state.map_or(0, |state| state.lag),
            accuracy: state.map_or(Accuracy::AtLeast, |_| Accuracy::Exact),
            seconds: state.and_then(|state| state.lag_seconds),
        }
    }
}

impl State {
    fn new(group: &str, state: &QueueState, now_ms: i64) -> Self {
        let age = |then_ms| seconds(since(then_ms, now_ms));
        let blocks_key = state.obstacle == Some(QueueObstacle::KeyBlocked);
        let obstacle = crate::queue::obstacle(group, state, now_ms).map(|diagnosis| Obstacle {
            cause: diagnosis.cause.name(),
            explanation: diagnosis.explanation,
            offset: blocks_key.then_some(state.blocking_offset),
        });
        Self {
            start_offset: state.start_offset,
            next_offset: state.next_offset,
            lag: state.lag(),
            lag_seconds: match state.lag() {
                0 => Some(0.0),
                _ => state.oldest_timestamp_ms.map(age),
            },
            oldest_delivery_count: state.oldest_delivery_count,
            available: state.available,
            locked: state.locked,
            waiting: state.waiting,
            blocked: state.blocked,
            dead: state.dead,
            dead_letters: state.dead_letters,
            accepted: state.accepted,
            rejected: state.rejected,
            exhausted: state.exhausted,
            lost: state.lost,
            reads_committed: state.reads_committed,
            obstacle,
        }
    }
}
