//! Which printed records the reader of stdout is done with. Pure.
//!
//! Output to a file or terminal counts as delivered. Output to a pipe may still be in the pipe, or
//! be read but unused: `head -1` reads thousands of lines, prints one and exits. So the group
//! consumer's rule applies: a reader that asks for more has processed what it read before. Its last
//! read counts only once the pipe has stayed empty and open long enough to assume that the reader
//! is waiting for more.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use highwater_client::{ConsumedRecord, Headers};

/// After the pipe has been empty for this long, the reader is assumed to have processed all its
/// input.
const IDLE: Duration = Duration::from_secs(10);

/// See the module.
///
/// Invariants: `printed` is in the order of its ends; `done_bytes <= read_bytes`.
#[derive(Debug)]
pub(super) struct Reader {
    /// Records that the reader may not be done with, each with its end position in bytes.
    printed: VecDeque<(u64, ConsumedRecord)>,
    printed_bytes: u64,
    /// The bytes read at the last check, and since when the pipe has been empty and idle.
    read_bytes: u64,
    idle_since: Option<Instant>,
    done_bytes: u64,
}

impl Reader {
    pub(super) fn new() -> Self {
        Self {
            printed: VecDeque::new(),
            printed_bytes: 0,
            read_bytes: 0,
            idle_since: None,
            done_bytes: 0,
        }
    }

    /// Registers a record that takes `bytes` of output.
    pub(super) fn print(&mut self, record: &ConsumedRecord, bytes: usize) {
        self.printed_bytes += bytes as u64;
        // Its place is all that is needed: the rest would keep whole batches in memory.
        let place = ConsumedRecord {
            topic: record.topic.clone(),
            partition: record.partition,
            offset: record.offset,
            timestamp_ms: record.timestamp_ms,
            key: None,
            value: None,
            headers: Headers::default(),
        };
        self.printed.push_back((self.printed_bytes, place));
    }

    /// The number of records that the reader may not have processed.
    pub(super) fn owes(&self) -> usize {
        self.printed.len()
    }

    /// Marks the first `written_bytes` as safely delivered.
    pub(super) fn arrived(&mut self, written_bytes: u64) {
        self.read_bytes = self.read_bytes.max(written_bytes);
        self.done_bytes = self.read_bytes;
    }

    /// Records how many bytes were written to a pipe, and how many are still unread.
    pub(super) fn activity(&mut self, now: Instant, written_bytes: u64, unread_bytes: u64) {
        let read_bytes = written_bytes.saturating_sub(unread_bytes);
        if read_bytes > self.read_bytes {
            self.done_bytes = self.read_bytes;
            self.read_bytes = read_bytes;
            self.idle_since = None;
        }
        if unread_bytes > 0 {
            self.idle_since = None;
            return;
        }
        let idle_since = *self.idle_since.get_or_insert(now);
        if now.saturating_duration_since(idle_since) >= IDLE {
            self.done_bytes = self.read_bytes;
        }
    }

    /// Removes and returns the records that the reader has processed.
    pub(super) fn take_done(&mut self) -> impl Iterator<Item = ConsumedRecord> + '_ {
        std::iter::from_fn(|| {
            let done_bytes = self.done_bytes;
            let (_, record) = self.printed.pop_front_if(|(end, _)| *end <= done_bytes)?;
            Some(record)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A reader for whom five records of ten bytes were printed, all of them written.
    fn reader() -> Reader {
        let mut reader = Reader::new();
        for offset in 0..5 {
            let record = ConsumedRecord {
                topic: "t".into(),
                partition: 0,
                offset,
                timestamp_ms: 0,
                key: None,
                value: None,
                headers: Headers::default(),
            };
            reader.print(&record, 10);
        }
        reader
    }

    fn done(reader: &mut Reader) -> Vec<u64> {
        reader.take_done().map(|record| record.offset).collect()
    }

    #[test]
    fn what_is_whole_in_a_file_is_done() {
        let mut reader = reader();
        reader.arrived(25);
        assert_eq!(done(&mut reader), [0, 1], "the third is cut");
        reader.arrived(50);
        assert_eq!((done(&mut reader), reader.owes()), (vec![2, 3, 4], 0));
    }

    #[test]
    fn who_takes_more_from_a_pipe_is_done_with_what_it_had() {
        let (mut reader, now) = (reader(), Instant::now());
        reader.activity(now, 50, 50);
        assert!(done(&mut reader).is_empty());
        reader.activity(now, 50, 20);
        assert!(
            done(&mut reader).is_empty(),
            "it may use one of the three and go"
        );
        reader.activity(now, 50, 20);
        assert!(done(&mut reader).is_empty());
        reader.activity(now, 50, 5);
        assert_eq!(done(&mut reader), [0, 1, 2]);
    }

    #[test]
    fn who_left_something_in_the_pipe_is_busy_and_who_did_not_is_idle_after_a_while() {
        let (mut reader, now) = (reader(), Instant::now());
        reader.activity(now, 50, 10);
        reader.activity(now + 10 * IDLE, 50, 10);
        assert!(done(&mut reader).is_empty());
        reader.activity(now + 10 * IDLE, 50, 0);
        assert_eq!(done(&mut reader), [0, 1, 2, 3]);
        reader.activity(now + 11 * IDLE, 50, 0);
        assert_eq!(done(&mut reader), [4]);
    }
}
