//! Turns the ordeal's orders into writes for the load generator, and prints their outcomes.

use futures::future::BoxFuture;
use highwater_client::RecordMetadata;
use highwater_proto::{PartitionIndex, TopicId};
use highwater_tests::checker::incremental::{PARTITIONS, TABLE};
use highwater_tests::history::SendOutcome;
use highwater_tests::stamp::{Parts, Place};
use highwater_tests::workload::now_ms;
use highwater_tests::workload::source::{Encoding, NO_TIMESTAMP, Source, Write};
use tokio::sync::mpsc::Receiver;

use super::lines::Order;

/// The orders that a writer's process reads from its stdin.
pub(super) struct Orders {
    pub(super) received: Receiver<Order>,
    /// The topic that all write to.
    pub(super) topic: TopicId,
    /// The compacted topic.
    pub(super) table: TopicId,
    /// If not, records get the time of the broker, whose clock may be wrong.
    pub(super) sets_timestamps: bool,
}

impl Source for Orders {
    fn next_request(&mut self) -> BoxFuture<'_, Option<Vec<Write>>> {
        Box::pin(async move {
            let order = self.received.recv().await?;
            Some(self.writes(&order))
        })
    }
}

impl Orders {
    /// One write for each partition, and one for the compacted topic.
    pub(super) fn writes(&self, order: &Order) -> Vec<Write> {
        let timestamp_ms = if self.sets_timestamps {
            now_ms()
        } else {
            NO_TIMESTAMP
        };
        let record = |key: Option<String>, value: Option<String>| Parts {
            timestamp_ms,
            key: key.map(Into::into),
            value: value.map(Into::into),
            headers: Vec::new(),
        };
        let mut writes = Vec::new();
        for slot in 0..PARTITIONS {
            let records = order.values(slot).map(|value| record(None, Some(value)));
            let place = place(self.topic, slot as u64);
            writes.push(write(order, slot, place, records.collect()));
        }
        let row = record(Some(order.round.key()), order.value());
        let place = place(self.table, order.round.key_partition());
        writes.push(write(order, TABLE, place, vec![row]));
        writes
    }
}

fn place(topic: TopicId, partition: u64) -> Place {
    let partition = u32::try_from(partition).expect("there are few partitions");
    Place {
        topic,
        partition: PartitionIndex(partition),
    }
}

fn write(order: &Order, slot: usize, place: Place, records: Vec<Parts>) -> Write {
    let round = order.round.number;
    let count = records.len() as u64;
    Write {
        place,
        records,
        encoding: Encoding::Records,
        recorder: Box::new(move |outcome| println!("{}", line(round, slot, count, &outcome))),
    }
}

/// The line that reports the outcome of a write of `count` records.
fn line(round: u64, slot: usize, count: u64, outcome: &SendOutcome) -> String {
    match outcome {
        SendOutcome::Acked { base_offset, .. } => match base_offset.0 {
            RecordMetadata::UNKNOWN_OFFSET => format!("acked {round} {slot} -1 -1"),
            first => format!("acked {round} {slot} {first} {}", first + count - 1),
        },
        SendOutcome::Refused { reason } => format!("refused {round} {slot} {reason}"),
        SendOutcome::Unknown { reason } => format!("failed {round} {slot} {reason}"),
    }
}

#[cfg(test)]
mod tests {
    use highwater_proto::Offset;
    use highwater_tests::checker::incremental::Outcome;

    use super::*;
    use crate::lines::Said;

    #[test]
    fn each_outcome_reaches_the_checker() {
        let acked = |offset| SendOutcome::Acked {
            base_offset: Offset(offset),
            log_start: Offset(0),
        };
        for (outcome, expected, reason) in [
            (acked(7), Outcome::Acked(Some((7, 9))), None),
            (
                acked(RecordMetadata::UNKNOWN_OFFSET),
                Outcome::Acked(None),
                None,
            ),
            (SendOutcome::failed("X", true), Outcome::Refused, Some("X")),
            (SendOutcome::failed("X", false), Outcome::Unknown, Some("X")),
        ] {
            let line = line(4, 1, 3, &outcome);
            let said = Said::parse(&line).unwrap();
            assert_eq!(said, Said::Answer(4, 1, expected, reason));
        }
    }
}
