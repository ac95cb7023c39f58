//! What the connections of Kafka's listeners share, beside the operations.

use std::sync::Arc;

use highwater_net::budget::Budget;
use highwater_operations::Operations;

use super::offsets_topic::OffsetsTopic;
use super::share_sessions::ShareSessions;

pub(super) struct Port {
    /// The memory for fetch sessions.
    pub(super) sessions: Budget,
    pub(super) share_sessions: Arc<ShareSessions>,
    pub(super) offsets_topic: OffsetsTopic,
}

impl Port {
    pub(super) fn new(operations: &Operations) -> Self {
        Self {
            sessions: Budget::new(operations.config.fetch.session_memory_bytes),
            share_sessions: Arc::new(ShareSessions::new(operations)),
            offsets_topic: OffsetsTopic::default(),
        }
    }
}
