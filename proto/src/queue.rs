//! What the coordinator of a share group tells the partitions about its queues, and how dead
//! letters are marked.

use std::sync::Arc;

use crate::internal::v1::{self as wire, queue_control};

/// The prefix of the headers that a broker adds to a dead letter, as in KIP-1191.
pub const DEAD_LETTER_PREFIX: &str = "__dlq.errors.";

/// Opens, resets or drops the queue of a group in a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Control {
    /// The share group.
    pub group: Arc<str>,
    /// Orders the controls of a group. One that is late or repeated changes nothing.
    pub generation: u64,
    /// Whether the group was created over gRPC, which decides the defaults of its configs.
    pub is_native: bool,
    /// What to do.
    pub action: Action,
}

/// What a [`Control`] does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Create the queue unless it exists.
    Open(Start),
    /// Create or replace it.
    Reset(Start),
    /// Delete it.
    Drop,
}

/// Where a queue begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// At this offset, or the nearest that the log has.
    Offset(u64),
    /// At the first record that is dated so or later, in milliseconds since the Unix epoch.
    Time(i64),
    /// At the end of the log.
    Latest,
}

/// A partition's answer to a [`Control`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Confirmation {
    /// The queue's generation. One above the control's means that this was ignored.
    pub generation: u64,
    /// The first offset that the queue is not done with; 0 without a queue.
    pub start: u64,
}

impl Start {
    /// At the first record.
    pub const EARLIEST: Self = Self::Offset(0);
}

impl Action {
    /// Where the queue begins, if the action can create it.
    #[must_use]
    pub fn start(self) -> Option<Start> {
        match self {
            Self::Open(start) | Self::Reset(start) => Some(start),
            Self::Drop => None,
        }
    }

    /// The same action with another start.
    #[must_use]
    pub fn starting(self, start: Start) -> Self {
        match self {
            Self::Open(_) => Self::Open(start),
            Self::Reset(_) => Self::Reset(start),
            Self::Drop => Self::Drop,
        }
    }
}

impl Control {
    /// Decodes a field that must be present.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn decode(control: Option<wire::QueueControl>) -> Result<Self, String> {
        let control = control.ok_or("the control of a queue is missing")?;
        let start = match control.start {
            Some(queue_control::Start::Offset(offset)) => Start::Offset(offset),
            Some(queue_control::Start::TimestampMs(time_ms)) => Start::Time(time_ms),
            None => Start::Latest,
        };
        let action = match control.action() {
            wire::QueueAction::Open => Action::Open(start),
            wire::QueueAction::Reset => Action::Reset(start),
            wire::QueueAction::Drop => Action::Drop,
            wire::QueueAction::Unspecified => {
                return Err(format!("action {} of a queue is not known", control.action));
            }
        };
        Ok(Self {
            group: control.group.into(),
            generation: control.generation,
            is_native: control.is_native,
            action,
        })
    }
}

impl From<&Control> for wire::QueueControl {
    fn from(control: &Control) -> Self {
        let action = match control.action {
            Action::Open(_) => wire::QueueAction::Open,
            Action::Reset(_) => wire::QueueAction::Reset,
            Action::Drop => wire::QueueAction::Drop,
        };
        Self {
            group: control.group.to_string(),
            generation: control.generation,
            action: action.into(),
            is_native: control.is_native,
            start: control.action.start().and_then(|start| match start {
                Start::Offset(offset) => Some(queue_control::Start::Offset(offset)),
                Start::Time(time_ms) => Some(queue_control::Start::TimestampMs(time_ms)),
                Start::Latest => None,
            }),
        }
    }
}
