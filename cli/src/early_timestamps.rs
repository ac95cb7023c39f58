//! Detects implausibly small timestamps, usually seconds given instead of milliseconds.

use std::cell::Cell;

use highwater_terminal::counted;

use highwater_commands::offset_spec::EARLIEST_MS;

/// 2100-01-01T00:00:00Z in seconds since the Unix epoch: no time in seconds is larger.
const LATEST_SECONDS: i64 = 4_102_444_800;

/// The records with timestamps before 1980 that were met.
#[derive(Debug, Default)]
pub(crate) struct EarlyTimestamps {
    count: Cell<u64>,
    /// Line and timestamp of the first.
    first: Cell<Option<(u64, i64)>>,
}

impl EarlyTimestamps {
    /// Takes the timestamp of the record in a line.
    pub(crate) fn look_at(&self, line: u64, timestamp_ms: Option<i64>) {
        if let Some(timestamp_ms) = timestamp_ms.filter(|timestamp| *timestamp < EARLIEST_MS) {
            self.count.set(self.count.get() + 1);
            self.first
                .set(self.first.get().or(Some((line, timestamp_ms))));
        }
    }

    /// The note for the user, if any.
    pub(crate) fn note(&self) -> Option<String> {
        let (line, timestamp) = self.first.get()?;
        let records = counted(self.count.get(), "record");
        let looks = match timestamp {
            ..EARLIEST_SECONDS | LATEST_SECONDS.. => "",
            _ => ", which looks like seconds",
        };
        Some(format!(
            "{records} with a timestamp before 1980, first in line {line}: {timestamp}{looks}; \
             expected milliseconds"
        ))
    }
}

/// 1980-01-01T00:00:00Z in seconds since the Unix epoch.
const EARLIEST_SECONDS: i64 = EARLIEST_MS / 1_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seconds_are_told_from_milliseconds() {
        let early = EarlyTimestamps::default();
        early.look_at(1, None);
        early.look_at(2, Some(1_357_034_400_000));
        assert_eq!(early.note(), None);
        early.look_at(3, Some(1_797_552_000));
        early.look_at(4, Some(0));
        assert_eq!(
            early.note().unwrap(),
            "2 records with a timestamp before 1980, first in line 3: 1797552000, which looks like \
             seconds; expected milliseconds"
        );
        let early = EarlyTimestamps::default();
        early.look_at(1, Some(0));
        assert!(!early.note().unwrap().contains("seconds;"));
    }
}
