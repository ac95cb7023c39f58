//! Metrics of the traffic between brokers.

use prometheus::{IntCounter, IntCounterVec, IntGaugeVec};

use super::catalog::Catalog;

/// Metrics of the connections to other brokers.
#[derive(Clone, Debug)]
pub struct Peers {
    /// Whether a broker is up, by its number.
    pub up: IntGaugeVec,
    /// How often it was up and then down, by its number and the cause.
    pub downs: IntCounterVec,
    /// Seconds that a broker's clock is ahead of this one's, by its number.
    pub clock_differences: IntGaugeVec,
    /// Connections made, by broker.
    pub connects: IntCounterVec,
    /// Messages that wait to be sent, by broker and lane.
    pub queue_messages: IntGaugeVec,
    /// Bytes of them.
    pub queue_bytes: IntGaugeVec,
    /// Messages sent, by lane.
    pub sent: IntCounterVec,
    /// Messages received and given to the shards.
    pub received: IntCounter,
    /// Messages that were not sent, by cause.
    pub lost: IntCounterVec,
    /// Received messages that were refused, by cause.
    pub refused: IntCounterVec,
}

impl Peers {
    /// Removes the gauges of a broker that has left the cluster.
    pub fn forget(&self, broker: &str, lanes: &[&str]) {
        // A gauge that was never set is not there.
        for gauges in [&self.up, &self.clock_differences] {
            drop(gauges.remove_label_values(&[broker]));
        }
        for gauges in [&self.queue_messages, &self.queue_bytes] {
            for lane in lanes {
                drop(gauges.remove_label_values(&[broker, lane]));
            }
        }
    }

    pub(super) fn new(catalog: &mut Catalog) -> Self {
        catalog.section("Other brokers");
        Self {
            up: catalog.gauges(
                "highwater_peer_up",
                "1 while the broker is up: heartbeats pass both ways, its disk and shards make \
                 progress",
                &["broker"],
            ),
            downs: catalog.counters(
                "highwater_peer_downs_total",
                "How often a broker that was up was found down, by cause: silent, deaf, restarted, \
                 disk, shard, gone",
                &["broker", "cause"],
            ),
            clock_differences: catalog.gauges(
                "highwater_peer_clock_difference_seconds",
                "Seconds that a broker's clock is ahead of this one's, as its last heartbeat \
                 said; negative if it is behind. More than 300 either way: one of the two is \
                 wrong, see CLOCK_SKEW",
                &["broker"],
            ),
            connects: catalog.counters(
                "highwater_peer_connects_total",
                "Connections made to a broker. More than one: the connection broke, or the broker \
                 restarted",
                &["broker"],
            ),
            queue_messages: catalog.gauges(
                "highwater_peer_queue_messages",
                "Raft messages that wait to be sent to a broker",
                &["broker", "lane"],
            ),
            queue_bytes: catalog.gauges(
                "highwater_peer_queue_bytes",
                "Bytes of those messages (limit: cluster.send_queue_bytes)",
                &["broker", "lane"],
            ),
            sent: catalog.counters(
                "highwater_peer_sent_messages_total",
                "Raft messages sent to other brokers",
                &["lane"],
            ),
            received: catalog.counter(
                "highwater_peer_received_messages_total",
                "Raft messages received from other brokers",
            ),
            lost: catalog.counters(
                "highwater_peer_lost_messages_total",
                "Raft messages that were not sent, by cause: queue (it was full, or there is no \
                 connection), route (the replica's broker is unknown), form (it cannot be \
                 encoded). Raft resends the messages that it needs",
                &["cause"],
            ),
            refused: catalog.counters(
                "highwater_peer_refused_messages_total",
                "Messages from other brokers that this broker rejected, by cause. A few `unknown` \
                 are normal while a broker starts or a topic is deleted; `damaged` points to \
                 faulty network or memory",
                &["cause"],
            ),
        }
    }
}

#[cfg(any(test, feature = "testing"))]
impl Default for Peers {
    /// Metrics that are not exported.
    fn default() -> Self {
        Self::new(&mut Catalog::default())
    }
}
