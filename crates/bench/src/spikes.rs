//! The slowest record of each stall, and the part that the benchmark's own clients had in it.

use std::ops::Range;
use std::time::{Duration, Instant};

use highwater_terminal::human_bytes;
use serde::Serialize;

/// Records that take less are no spike. Brokers record operations of half this length.
pub(crate) const SPIKE: Duration = Duration::from_millis(10);
/// Smaller backlogs are in flight at once, with the default size of batches.
const SHOWN_BACKLOG_BYTES: usize = 1 << 20;

/// The slowest record of each stall: from when it was due until it was done, and facts about it.
#[derive(Debug, Clone, Default)]
pub(crate) struct Spikes<T>(Vec<(Range<Instant>, T)>);

impl<T> Spikes<T> {
    /// Takes the records in the order in which they were done.
    pub(crate) fn record(&mut self, took: Range<Instant>, facts: T) {
        if length(&took) < SPIKE {
            return;
        }
        match self.0.last_mut() {
            Some(last) if took.start < last.0.end => {
                if length(&took) > length(&last.0) {
                    *last = (took, facts);
                }
            }
            _ => self.0.push((took, facts)),
        }
    }

    /// Adds those of another generator.
    pub(crate) fn add(&mut self, other: Self) {
        self.0.extend(other.0);
    }

    pub(crate) fn spans(&self) -> impl Iterator<Item = &Range<Instant>> {
        self.0.iter().map(|(took, _)| took)
    }
}

/// How a record was handed to the producer.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Sending {
    /// The time from when it was due until the producer had taken it.
    pub(crate) late: Duration,
    /// The producer's unacknowledged bytes at that moment.
    pub(crate) backlog_bytes: usize,
}

impl Spikes<Sending> {
    /// The clients' part in a spike from producer to consumer, judged by the slowest
    /// acknowledgement of that time.
    pub(crate) fn delays_of(&self, spike: &Range<Instant>) -> ClientDelays {
        let during = (self.0.iter()).filter(|(took, _)| !overlap(took, spike).is_empty());
        let slowest = during
            .map(|(took, sending)| (length(took), *sending))
            .max_by_key(|(took, _)| *took);
        let (acknowledged, sending) = slowest.unwrap_or((SPIKE, Sending::default()));
        ClientDelays {
            generator_late_us: sending.late.as_micros(),
            producer_backlog_bytes: sending.backlog_bytes,
            consumer_behind_us: length(spike).saturating_sub(acknowledged).as_micros(),
        }
    }
}

/// Waits that no broker can see, as JSON.
#[derive(Debug, Serialize)]
pub(crate) struct ClientDelays {
    generator_late_us: u128,
    producer_backlog_bytes: usize,
    /// A lower bound.
    consumer_behind_us: u128,
}

impl ClientDelays {
    /// Those that matter, for people.
    pub(crate) fn lines(&self) -> impl Iterator<Item = String> {
        let millis = |micros: u128| (micros >= SPIKE.as_micros() / 2).then_some(micros / 1000);
        let late = millis(self.generator_late_us).map(|ms| format!("generator: sent {ms} ms late"));
        let backlog = (self.producer_backlog_bytes >= SHOWN_BACKLOG_BYTES).then(|| {
            let bytes = human_bytes(self.producer_backlog_bytes as u64);
            format!("producer: queued behind {bytes}")
        });
        let behind = millis(self.consumer_behind_us)
            .map(|ms| format!("consumer: {ms} ms behind the acknowledgements"));
        [late, backlog, behind].into_iter().flatten()
    }
}

pub(crate) fn length(span: &Range<Instant>) -> Duration {
    span.end.saturating_duration_since(span.start)
}

pub(crate) fn overlap(one: &Range<Instant>, other: &Range<Instant>) -> Range<Instant> {
    one.start.max(other.start)..one.end.min(other.end)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_spike_without_a_slow_broker_is_laid_to_generator_producer_or_consumer() {
        let (start, ms) = (Instant::now(), Duration::from_millis);
        let span = |from, to| start + ms(from)..start + ms(to);
        let mut acknowledgements = Spikes::default();
        for (due, late, backlog_bytes) in [(0, 30, 1_000), (100, 0, 8 << 20)] {
            let late = ms(late);
            acknowledgements.record(
                span(due, due + 40),
                Sending {
                    late,
                    backlog_bytes,
                },
            );
        }
        let lines = |spike| Vec::from_iter(acknowledgements.delays_of(&spike).lines());
        assert_eq!(lines(span(0, 41)), ["generator: sent 30 ms late"]);
        assert_eq!(lines(span(100, 141)), ["producer: queued behind 8.00 MiB"]);
        assert_eq!(
            lines(span(200, 260)),
            ["consumer: 50 ms behind the acknowledgements"]
        );
    }
}
