//! What is committed for an input partition: its offset, and the rest as the offset's metadata.
//!
//! ```text
//! w1 <the task's watermark> <the partition's watermark> <whether the partition is live>
//! ```
//!
//! Any of these words may follow. A reader skips those that it does not know.
//!
//! ```text
//! d<ms>                  the delay of a live partition
//! loading                old events are being written to it
//! h<ms>                  the clock when the last such event was
//! e<epoch>               the last upgrade whose new steps it has filled
//! f<offset>,<watermark>  how far it has filled those of the next
//! ```

use std::time::Duration;

use crate::Time;
use crate::time::{Known, Pace};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Progress {
    pub(crate) offset: u64,
    pub(super) task_watermark: Time,
    pub(crate) known: Known,
    pub(crate) epoch: u64,
    /// The offset and the partition's watermark in the records that are read once more.
    pub(super) fill: (u64, Time),
}

impl Progress {
    /// `epoch` is the newest: new steps need nothing that the old ones have not read.
    pub(crate) fn start(offset: u64, epoch: u64) -> Self {
        Self {
            offset,
            task_watermark: Time::MIN,
            known: Known::NOTHING,
            epoch,
            fill: Self::NOT_FILLING,
        }
    }

    pub(super) const NOT_FILLING: (u64, Time) = (0, Time::MIN);

    /// `None` for an offset that a tool has set without such metadata.
    pub(crate) fn parse(offset: u64, metadata: &str) -> Option<Self> {
        let time = |text: &str| text.parse().ok().map(Time::from_millis);
        let mut words = metadata.strip_prefix("w1 ")?.split(' ');
        let mut progress = Self {
            task_watermark: time(words.next()?)?,
            ..Self::start(offset, 0)
        };
        progress.known.watermark = time(words.next()?)?;
        let live = |ms| Pace::Live {
            delay: Duration::from_millis(ms),
        };
        if words.next()?.parse().ok()? {
            progress.known.pace = live(0);
        } else if progress.known.watermark > Time::MIN {
            progress.known.pace = Pace::Old;
        }
        for word in words {
            match word.split_at_checked(1)? {
                ("d", ms) => progress.known.pace = live(ms.parse().ok()?),
                ("h", ms) => progress.known.loaded_at = time(ms)?,
                ("e", epoch) => progress.epoch = epoch.parse().ok()?,
                ("f", place) => {
                    let (offset, watermark) = place.split_once(',')?;
                    progress.fill = (offset.parse().ok()?, time(watermark)?);
                }
                _ if word == "loading" => progress.known.pace = Pace::Loading,
                _ => {}
            }
        }
        Some(progress)
    }

    /// Records below `offset` are gone, so a fill begins there at the earliest.
    pub(crate) fn fill_from(mut self, offset: u64) -> Self {
        self.fill.0 = self.fill.0.max(offset);
        self
    }

    pub(crate) fn metadata(&self) -> String {
        let (task, own) = (
            self.task_watermark.as_millis(),
            self.known.watermark.as_millis(),
        );
        let pace = match self.known.pace {
            Pace::Live { delay } => format!("true d{}", delay.as_millis()),
            Pace::Loading => "false loading".to_owned(),
            Pace::Unknown | Pace::Old => "false".to_owned(),
        };
        let mut words = vec![format!("w1 {task} {own} {pace}")];
        let loaded_at = Some(self.known.loaded_at).filter(|at| *at > Time::MIN);
        words.extend(loaded_at.map(|at| format!("h{}", at.as_millis())));
        words.extend((self.epoch > 0).then(|| format!("e{}", self.epoch)));
        let (offset, watermark) = self.fill;
        words.extend((offset > 0).then(|| format!("f{offset},{}", watermark.as_millis())));
        words.join(" ")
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
            "w1 -5 9 false loading h20 e3 f4,-8",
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
            fill: (4, Time::from_millis(-8)),
            ..Progress::start(7, 3)
        };
        let metadata = after_seek("w1 -5 9 false loading h20 e3 f4,-8");
        assert_eq!(Progress::parse(7, &metadata), Some(expected));
        assert_eq!(after_seek("set by hand"), "");
    }
}
