//! The records in a plan topic with which an instance replaces the topology of its app.
//!
//! The instance stores a [`Request`], and removes it in the batch that has the new plan. It writes
//! a [`Heartbeat`] meanwhile. If those end, any other instance removes the request.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// The key of the [`Request`].
pub const REQUEST_KEY: &str = "takeover";

/// The key of the [`Heartbeat`].
pub const HEARTBEAT_KEY: &str = "takeover/heartbeat";

/// Asks the running instances to give up the app.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    /// Tells this attempt from all others.
    pub id: String,
    /// How far the takeover has come.
    pub phase: Phase,
    /// The stateful operators that the new topology lacks. While the app drains, they pass on the
    /// events that wait for the frontier.
    pub removed: BTreeSet<String>,
    /// The request is abandoned after this long without a heartbeat.
    pub timeout_ms: u64,
}

/// What the instances of the stored topology do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    /// They stop reading the inputs, and process what the repartition topics hold.
    Draining,
    /// They commit and leave the group, and none starts a task.
    Closed,
}

/// Shows that the instance which takes over is alive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Heartbeat {
    /// The [`Request::id`].
    pub id: String,
    /// Rises with each heartbeat.
    pub number: u64,
    /// A sentence about what the instance is doing.
    pub note: String,
}
