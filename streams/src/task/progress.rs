//! What is committed for an input partition: its offset, and the rest as the offset's [`Metadata`].

use std::time::Duration;

use highwater_streams_plan::progress::Metadata;

use crate::Time;
use crate::time::{Known, Pace};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Progress {
    pub(crate) offset: u64,
    pub(crate) task_watermark: Time,
    pub(crate) known: Known,
    /// A stream time beyond that of its events, which the clock or its writers imply.
    pub(crate) reached: Time,
    /// The input is new to the task, and says nothing about its time. It is not committed.
    pub(super) is_joining: bool,
}

impl Progress {
    pub(crate) fn start(offset: u64) -> Self {
        Self {
            offset,
            task_watermark: Time::MIN,
            known: Known::NOTHING,
            reached: Time::MIN,
            is_joining: false,
        }
    }

    /// `None` for an offset that a tool has set without such metadata.
    pub(crate) fn parse(offset: u64, metadata: &str) -> Option<Self> {
        let stored = Metadata::parse(metadata)?;
        let pace = match stored.delay_ms.map(Duration::from_millis) {
            Some(delay) => Pace::Live { delay },
            None if stored.is_loading => Pace::Loading,
            None if stored.watermark_ms > i64::MIN => Pace::Old,
            None => Pace::Unknown,
        };
        Some(Self {
            task_watermark: Time::from_millis(stored.task_watermark_ms),
            known: Known {
                watermark: Time::from_millis(stored.watermark_ms),
                stream_time: Time::from_millis(stored.stream_time_ms),
                pace,
                loaded_at: Time::from_millis(stored.loaded_at_ms),
            },
            reached: Time::from_millis(stored.reached_ms),
            ..Self::start(offset)
        })
    }

    /// For an input that the task has yet to commit.
    pub(crate) fn joining(self) -> Self {
        Self {
            task_watermark: Time::MIN,
            is_joining: true,
            ..self
        }
    }

    pub(crate) fn metadata(&self) -> String {
        let delay_ms = match self.known.pace {
            Pace::Live { delay } => Some(u64::try_from(delay.as_millis()).unwrap_or(u64::MAX)),
            _ => None,
        };
        let stored = Metadata {
            task_watermark_ms: self.task_watermark.as_millis(),
            watermark_ms: self.known.watermark.as_millis(),
            stream_time_ms: self.known.stream_time.as_millis(),
            reached_ms: self.reached.as_millis(),
            delay_ms,
            is_loading: self.known.pace == Pace::Loading,
            loaded_at_ms: self.known.loaded_at.as_millis(),
            ..Metadata::NOTHING
        };
        stored.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metadata_is_stable_and_foreign_metadata_is_ignored() {
        let again = |metadata| Progress::parse(7, metadata).map(|at| at.metadata());
        for metadata in [
            "w1 -5 9 false",
            "w1 -5 9 true d15000",
            "w1 -5 9 true d15000 s1009 r2000",
            "w1 -5 9 false loading h20",
        ] {
            assert_eq!(again(metadata).as_deref(), Some(metadata));
        }
        assert_eq!(again("w1 -5 9 true x").as_deref(), Some("w1 -5 9 true d0"));
        assert_eq!(again("set by hand"), None);
    }

    #[test]
    fn a_seek_keeps_the_backfill_of_version_1_and_nothing_of_time() {
        use highwater_streams_plan::progress::after_seek;

        let expected = Progress::start(7);
        let metadata = after_seek("w1 -5 9 false loading h20 e3 f4,-8,5");
        assert!(metadata.ends_with(" false e3 f4,-8,5"), "{metadata}");
        assert_eq!(Progress::parse(7, &metadata), Some(expected));
        assert_eq!(after_seek("set by hand"), "");
    }
}
