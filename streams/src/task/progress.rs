//! What is committed for an input partition: its offset, and the rest as the offset's [`Metadata`].

use std::time::Duration;

use highwater_streams_plan::progress::{FillPlace, Metadata};

use crate::Time;
use crate::time::{Known, Pace};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Progress {
    pub(crate) offset: u64,
    pub(crate) task_watermark: Time,
    pub(crate) known: Known,
    /// A stream time beyond that of its events, which the clock or its writers imply.
    pub(crate) reached: Time,
    pub(crate) epoch: u64,
    pub(super) fill: Option<FillPlace>,
    /// Records below this offset are gone. It is not committed.
    pub(super) earliest: u64,
    /// The input is new to the task, and says nothing about its time. It is not committed.
    pub(super) is_joining: bool,
}

impl Progress {
    /// `epoch` is the newest: new steps need nothing that the old ones have not read.
    pub(crate) fn start(offset: u64, epoch: u64) -> Self {
        Self {
            offset,
            task_watermark: Time::MIN,
            known: Known::NOTHING,
            reached: Time::MIN,
            epoch,
            fill: None,
            earliest: 0,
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
            fill: stored.fill,
            ..Self::start(offset, stored.epoch)
        })
    }

    /// Records below `earliest` are gone, so no fill begins there.
    pub(crate) fn fill_from(self, earliest: u64) -> Self {
        Self { earliest, ..self }
    }

    /// For an input that the task has yet to commit.
    pub(crate) fn joining(self) -> Self {
        Self {
            task_watermark: Time::MIN,
            is_joining: true,
            ..self
        }
    }

    /// Where the partition is read once more for the new steps of an upgrade.
    pub(super) fn in_fill(&self, epoch: u64) -> Self {
        let place = (self.fill).filter(|place| place.epoch.is_none_or(|own| own == epoch));
        let offset = place.map_or(0, |place| place.offset).max(self.earliest);
        let mut progress = Self::start(offset.min(self.offset), epoch);
        progress.known.watermark = place.map_or(Time::MIN, |it| Time::from_millis(it.watermark_ms));
        progress
    }

    /// The same, with a note that the partition is read once more up to `reached`.
    pub(super) fn with_fill(self, epoch: u64, reached: Self) -> Self {
        let fill = Some(FillPlace {
            epoch: Some(epoch),
            offset: reached.offset,
            watermark_ms: reached.known.watermark.as_millis(),
        });
        Self { fill, ..self }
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
            epoch: self.epoch,
            fill: self.fill,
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
            "w1 -5 9 false loading h20 e3 f4,-8",
            "w1 -5 9 false loading h20 e3 f4,-8,5",
        ] {
            assert_eq!(again(metadata).as_deref(), Some(metadata));
        }
        assert_eq!(again("w1 -5 9 true x").as_deref(), Some("w1 -5 9 true d0"));
        assert_eq!(again("set by hand"), None);
    }

    #[test]
    fn a_seek_keeps_the_fill_and_nothing_of_time() {
        use highwater_streams_plan::progress::after_seek;

        let expected = Progress {
            fill: Some(FillPlace {
                epoch: Some(5),
                offset: 4,
                watermark_ms: -8,
            }),
            ..Progress::start(7, 3)
        };
        let metadata = after_seek("w1 -5 9 false loading h20 e3 f4,-8,5");
        assert_eq!(Progress::parse(7, &metadata), Some(expected));
        assert_eq!(after_seek("set by hand"), "");
    }
}
