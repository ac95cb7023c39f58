//! How large a batch becomes, and how long it waits.

use std::time::Duration;

/// Size and time limits for batching.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Gathering {
    /// Bytes at which a batch is sent. A single larger record makes a batch of its own.
    pub(crate) batch_bytes: usize,
    /// The largest batch, and so the largest record.
    pub(crate) max_batch_bytes: usize,
    /// How long an open batch waits for more records.
    pub(crate) linger: Duration,
    /// Bytes of all batches that are not acknowledged.
    pub(crate) buffer_bytes: usize,
    pub(crate) is_compressed: bool,
}

/// How much of its limit of batches in flight a partition has used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Load {
    Low,
    /// A batch waits until it is complete, or an acknowledgement makes room. The limit is a number
    /// of batches, so only large ones keep up the rate while acknowledgements are slow.
    High,
}

impl Load {
    /// High from half of the limit on. Small limits are not divided.
    pub(crate) fn of(in_flight: usize, max_in_flight: usize) -> Self {
        match in_flight >= max_in_flight.min(8).max(max_in_flight / 2) {
            true => Self::High,
            false => Self::Low,
        }
    }
}

/// How many times its usual size a batch may reach.
const GROWTH: usize = 4;
/// Half of the default `max.message.bytes`.
const MAX_GROWN_BYTES: usize = 512 << 10;

/// The sizes at which a topic's batches are complete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BatchSizes {
    pub(crate) usual: usize,
    /// For [`Load::High`].
    pub(crate) grown: usize,
}

impl Gathering {
    /// For a topic with this `max.message.bytes`. Batches do not grow if it is unknown.
    pub(crate) fn sizes(&self, max_message_bytes: Option<u64>) -> BatchSizes {
        let (usual, grown) = (self.batch_bytes, self.batch_bytes * GROWTH);
        let Some(limit) = max_message_bytes.and_then(|bytes| usize::try_from(bytes).ok()) else {
            let grown = usual;
            return BatchSizes { usual, grown };
        };
        // Compression makes random bytes a little larger.
        let margin = if self.is_compressed { limit / 16 } else { 0 };
        let most = (limit - margin).min(self.max_batch_bytes);
        BatchSizes {
            usual: usual.min(most),
            grown: grown.min(MAX_GROWN_BYTES).max(usual).min(most),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batches_stay_within_the_limits_of_topic_and_producer() {
        for (batch_kib, max_batch_kib, topic_kib, expected_kib) in [
            (64, 8192, Some(1024), (64, 256)),
            (256, 8192, Some(1024), (256, 512)),
            (2048, 8192, Some(16_384), (2048, 2048)),
            (64, 100, Some(1024), (64, 100)),
            (64, 8192, Some(160), (64, 150)),
            (128, 8192, Some(16), (15, 15)),
            (64, 8192, None, (64, 64)),
        ] {
            let gathering = Gathering {
                batch_bytes: batch_kib << 10,
                max_batch_bytes: max_batch_kib << 10,
                linger: Duration::ZERO,
                buffer_bytes: 64 << 20,
                is_compressed: true,
            };
            let BatchSizes { usual, grown } = gathering.sizes(topic_kib.map(|kib: u64| kib << 10));
            assert_eq!((usual >> 10, grown >> 10), expected_kib);
        }
    }
}
