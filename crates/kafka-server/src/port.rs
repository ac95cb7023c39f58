//! What the connections of Kafka's listeners share, beside the operations.

use highwater_config::Config;
use highwater_net::budget::Budget;

use super::offsets_topic::OffsetsTopic;

pub(super) struct Port {
    /// The memory for fetch sessions.
    pub(super) sessions: Budget,
    pub(super) offsets_topic: OffsetsTopic,
}

impl Port {
    pub(super) fn new(config: &Config) -> Self {
        Self {
            sessions: Budget::new(config.fetch.session_memory_bytes),
            offsets_topic: OffsetsTopic::default(),
        }
    }
}
