//! The records of a repartition topic.
//!
//! A record's value begins with an [`Envelope`] in postcard. For an event, the record has the
//! event's key, and the event's value follows the envelope: the id of its format, then the value.

use serde::{Deserialize, Serialize};

use crate::order::{OrderKey, Position};

/// What a record of a repartition topic is. The order of the variants is part of the format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Envelope {
    /// An event whose order no operator needs, and whose stream time is its event time. Plans of
    /// version 1 wrote all events in this form.
    Event {
        /// The event time in milliseconds since 1970.
        time_ms: i64,
    },
    /// A sender's watermark as plans of version 1 wrote it. Readers ignore the bytes after it.
    Watermark {
        /// The partition number of the sending task.
        sender: u16,
        /// The watermark in milliseconds since 1970.
        watermark_ms: i64,
    },
    /// An event with its order key.
    OrderedEvent {
        /// The event time in milliseconds since 1970.
        time_ms: i64,
        /// The order key.
        order: OrderKey,
    },
    /// What a sender promises about the events that it writes to this partition afterwards.
    Mark {
        /// The partition number of the sending task.
        sender: u16,
        /// Its watermark in milliseconds since 1970.
        watermark_ms: i64,
        /// No later event has a lower position.
        frontier: Position,
        /// Whether the sender has input that it has not processed yet.
        has_lag: bool,
    },
}

impl Envelope {
    /// The time of an event. `None` for any other record.
    pub fn event_time_ms(&self) -> Option<i64> {
        match self {
            Self::Event { time_ms } | Self::OrderedEvent { time_ms, .. } => Some(*time_ms),
            Self::Watermark { .. } | Self::Mark { .. } => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const POSITION: Position = Position {
        time_ms: 3,
        input: 1,
        partition: 2,
        offset: 300,
        by_clock: false,
    };

    #[test]
    fn each_envelope_keeps_its_stored_form() {
        let event = Envelope::Event { time_ms: 2 };
        let watermark = Envelope::Watermark {
            sender: 5,
            watermark_ms: -1,
        };
        let ordered_event = Envelope::OrderedEvent {
            time_ms: 2,
            order: OrderKey {
                position: POSITION,
                path: [9].into(),
            },
        };
        let mark = Envelope::Mark {
            sender: 5,
            watermark_ms: -1,
            frontier: POSITION,
            has_lag: true,
        };
        for (envelope, bytes) in [
            (event, &b"\x00\x04"[..]),
            (watermark, b"\x01\x05\x01"),
            (ordered_event, b"\x02\x04\x06\x01\x02\xac\x02\x00\x01\x09"),
            (mark, b"\x03\x05\x01\x06\x01\x02\xac\x02\x00\x01"),
        ] {
            assert_eq!(postcard::to_vec(&envelope).unwrap(), bytes);
            assert_eq!(postcard::from_bytes(bytes), Ok(envelope));
        }
    }
}
