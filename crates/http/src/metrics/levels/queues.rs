//! The shards' queues, and the memory of requests.

use highwater_net::metrics::Catalog;
use prometheus::{IntGauge, IntGaugeVec};

use super::{Sources, level};

#[derive(Debug)]
pub(super) struct QueueLevels {
    mailbox_messages: IntGaugeVec,
    mailbox_bytes: IntGaugeVec,
    memory_bytes: IntGauge,
    memory_limit: IntGauge,
}

impl QueueLevels {
    pub(super) fn new(catalog: &mut Catalog) -> Self {
        catalog.section("Queues and memory");
        Self {
            mailbox_messages: catalog.gauges(
                "highwater_shard_mailbox_messages",
                "Commands and messages queued for a shard",
                &["shard"],
            ),
            mailbox_bytes: catalog.gauges(
                "highwater_shard_mailbox_bytes",
                "Bytes of the commands and messages queued for a shard",
                &["shard"],
            ),
            memory_bytes: catalog.gauge(
                "highwater_request_memory_bytes",
                "Memory held by requests and responses",
            ),
            memory_limit: catalog.gauge(
                "highwater_request_memory_limit_bytes",
                "Limit on the memory held by requests and responses (requests.memory_bytes). At \
                 the limit, requests wait or are rejected",
            ),
        }
    }

    pub(super) fn read(&self, sources: &Sources) {
        for (number, mailbox) in sources.shards.mailboxes().enumerate() {
            let shard = number.to_string();
            let labels = &[shard.as_str()];
            let messages = self.mailbox_messages.with_label_values(labels);
            messages.set(level(mailbox.messages));
            let bytes = self.mailbox_bytes.with_label_values(labels);
            bytes.set(level(mailbox.bytes));
        }
        let budget = &sources.budget;
        let held = budget.total_bytes().saturating_sub(budget.free_bytes());
        self.memory_bytes.set(level(held));
        self.memory_limit.set(level(budget.total_bytes()));
    }
}
