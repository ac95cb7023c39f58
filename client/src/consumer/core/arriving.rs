//! Converts a partition's fetched data into batches, gaps and failures for the consumer.

use std::sync::Arc;

use bytes::Bytes;
use highwater_proto::batch::{self, BatchHeader};
use highwater_proto::{BrokerId, Offset};

use super::{Core, State};
use crate::Error;
use crate::consumer::plan::Fetched;
use crate::consumer::prefetched::{Batch, Content, Item};

impl Core {
    /// Buffers a partition's fetched batches. Reading continues at the broker's next offset, which
    /// skips any gap after the last batch.
    pub(super) fn take_up(&mut self, place: usize, broker: BrokerId, fetched: Fetched) {
        self.partitions[place].is_well();
        let mut batches = fetched.batches.into_iter();
        while let Some(bytes) = batches.next() {
            match BatchHeader::parse(&bytes) {
                Ok(header) => self.take_up_batch(place, broker, header.next_offset(), bytes),
                Err(problem) => {
                    // Only the next batch shows where this one ends.
                    let behind = batches.find_map(|bytes| BatchHeader::parse(&bytes).ok());
                    let next = behind.map_or(fetched.next_offset, |header| header.base_offset);
                    return self.cannot_take_up(place, next, problem);
                }
            }
        }
        if fetched.next_offset > self.partitions[place].offset {
            self.move_on(place, fetched.next_offset, Content::Gap);
        }
        if let Some(high_watermark) = fetched.at_end {
            self.move_on(place, self.partitions[place].offset, |offset| {
                Content::End {
                    offset,
                    has_open_transaction: offset < high_watermark,
                }
            });
        }
    }

    /// Whether a partition is in a subscription, with no failure since its broker last answered.
    pub(crate) fn is_connected(&self, place: usize) -> bool {
        let partition = &self.partitions[place];
        matches!(partition.state, State::Reading { .. }) && partition.failures == 0
    }

    fn take_up_batch(&mut self, place: usize, broker: BrokerId, next: Offset, bytes: Bytes) {
        let partition = &self.partitions[place];
        let from = partition.offset;
        if next <= from {
            // Already read: the broker answered from an earlier offset than requested.
            return;
        }
        let batch = Batch {
            topic: Arc::clone(&partition.topic),
            partition: partition.partition,
            from,
            bytes,
            broker,
        };
        self.move_on(place, next, |_| Content::Batch(batch));
    }

    /// Queues an item that ends at `next` for the consumer, and continues reading there.
    fn move_on(&mut self, place: usize, next: Offset, content: impl FnOnce(Offset) -> Content) {
        self.partitions[place].offset = next;
        self.prefetched.push(Item {
            cursor: self.cursor(place),
            content: content(next),
        });
    }

    /// Stops reading a partition at an invalid batch. `next` is the offset after it, if known.
    fn cannot_take_up(&mut self, place: usize, next: Offset, problem: batch::Error) {
        let partition = &self.partitions[place];
        let from = partition.offset;
        let content = Content::Failure(Error::BadBatch {
            topic: Arc::clone(&partition.topic),
            partition: partition.partition,
            offset: from,
            problem: Arc::new(match next > from {
                true => batch::Error::unreadable(from, next, problem),
                false => problem,
            }),
        });
        self.leave_subscription(place);
        self.partitions[place].state = State::Halted;
        let cursor = self.cursor(place);
        self.prefetched.push(Item { cursor, content });
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::StartOffset;
    use crate::consumer::core::tests::{batch, core};

    proptest! {
        /// This holds even if a broker repeats batches or returns an earlier next offset.
        #[test]
        fn what_the_consumer_takes_out_leads_on_without_going_back(
            answers in prop::collection::vec((0..60_u64, 0..5_u32, 0..70_u64), 1..30),
        ) {
            let mut core = core(&[StartOffset::Offset(Offset(5))]);
            let mut position = Offset(5);
            for (base_offset, records, next_offset) in answers {
                let batches = match records {
                    0 => Vec::new(),
                    records => vec![batch(base_offset, records, 10)],
                };
                let next_offset = Offset(next_offset);
                core.take_up(0, BrokerId(1), Fetched { batches, next_offset, at_end: None });
                while let Some(item) = core.take(|_| true) {
                    let next = match item.content {
                        Content::Batch(batch) => {
                            prop_assert_eq!(batch.from, position);
                            BatchHeader::parse(&batch.bytes).unwrap().next_offset()
                        }
                        Content::Gap(next) => next,
                        other => panic!("{other:?}"),
                    };
                    prop_assert!(next > position);
                    position = next;
                }
                prop_assert_eq!(core.partitions[0].offset, position);
            }
        }
    }
}
