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
                "1 while the other broker is up, which means that heartbeats pass in both \
                 directions and that its disk and shards make progress",
                &["broker"],
            ),
            downs: catalog.counters(
                "highwater_peer_downs_total",
                "Times that another broker went down, by cause: silent (its heartbeats are \
                 missing), deaf (it misses this broker's heartbeats), restarted, disk (stalled), \
                 shard (stalled) or gone (no longer in the cluster)",
                &["broker", "cause"],
            ),
            clock_differences: catalog.gauges(
                "highwater_peer_clock_difference_seconds",
                "Seconds by which another broker's clock was ahead of this broker's at its last \
                 heartbeat; negative if behind. Beyond 300 in either direction, one of the two \
                 clocks is wrong: see the health finding CLOCK_SKEW",
                &["broker"],
            ),
            connects: catalog.counters(
                "highwater_peer_connects_total",
                "Connections made to another broker. A value above 1 means that a connection broke \
                 or that the other broker restarted",
                &["broker"],
            ),
            queue_messages: catalog.gauges(
                "highwater_peer_queue_messages",
                "Raft messages queued for another broker, by lane (control or data)",
                &["broker", "lane"],
            ),
            queue_bytes: catalog.gauges(
                "highwater_peer_queue_bytes",
                "Bytes of Raft messages queued for another broker (limit: \
                 cluster.send_queue_bytes)",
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
                "Raft messages that were not sent, by cause: queue (the queue was full, or there \
                 is no connection), route (the replica's broker is unknown) or form (the message \
                 cannot be encoded). Raft resends the messages that it needs",
                &["cause"],
            ),
            refused: catalog.counters(
                "highwater_peer_refused_messages_total",
                "Messages from other brokers that this broker rejected, by cause. A few `unknown` \
                 are normal while a broker starts or a topic is deleted; `damaged` indicates \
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
